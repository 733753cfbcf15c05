/* Stores the /metrics of this process as if Prometheus had scraped them: with the
 * labels job="tidemark" and instance, the series `up`, and staleness markers at the end. It all
 * belongs to the tenant TIDE_TENANT_INTERNAL. */
#ifndef TIDE_RULER_SELF_SCRAPE_H
#define TIDE_RULER_SELF_SCRAPE_H

#include "tide/model/push.h"

struct tide_self_scrape;

struct tide_self_scrape_options {
    const struct tide_push_sink *sink; /* Borrowed until free. */
    uint64_t identity_seed;
    int64_t interval_ms;
    const char *instance; /* The label's value. Copied. */
    /* Returns false while disk space is short. Then nothing is stored. */
    bool (*has_room)(void *context);
    void *context;
};

/* Starts a thread that stores all metrics now and after each interval. It never has more than one
 * write in flight: while that takes longer than the interval, samples are skipped. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_self_scrape_new(const struct tide_self_scrape_options *options,
                                                     struct tide_self_scrape **out);
/* Ends all series with staleness markers. Does not wait for that. NULL is allowed. */
void tide_self_scrape_end(struct tide_self_scrape *own);
/* Waits until the sink has completed the write in flight. NULL is allowed. */
void tide_self_scrape_free(struct tide_self_scrape *own);

#endif
