/* Metrics as a client library holds them, together with the scrapes that have not been sent yet.
 * Threads: one at a time. */
#ifndef TIDE_DEMO_REGISTRY_PRIVATE_H
#define TIDE_DEMO_REGISTRY_PRIVATE_H

#include "tide/base/map.h"
#include "tide/loadgen/service_graph.h"

#define FAMILY_LABELS_MAX 5
#define FAMILY_BOUNDS_MAX 13

struct family {
    const char *name;
    const char *labels[FAMILY_LABELS_MAX]; /* Names. The unused ones are NULL. */
    /* A histogram has these bounds, rising. The unused ones are 0. */
    double bounds_s[FAMILY_BOUNDS_MAX];
};

/* The values of a family's labels. They are told apart by their addresses, and borrowed as long as
 * the registry lives. NULL leaves a label out. */
struct label_values {
    const char *items[FAMILY_LABELS_MAX];
};

/* Zeroed at first, except for scraped_ms. */
struct registry {
    struct tide_map metrics;
    int64_t scraped_ms; /* The time of the last scrape. New counters begin with a 0 there. */
    bool failed;        /* There was no memory. tide__registry_export() reports it. */
};
void tide__registry_deinit(struct registry *registry);

/* Sets a gauge, adds to a counter, or adds the duration of a span to a histogram. The slowest span
 * of each minute becomes an exemplar. */
void tide__registry_set(struct registry *registry, const struct family *family,
                        struct label_values labels, double value);
void tide__registry_add(struct registry *registry, const struct family *family,
                        struct label_values labels, double increase);
void tide__registry_observe(struct registry *registry, const struct family *family,
                            struct label_values labels, const struct tide_simulated_span *span);

/* Takes a sample of each series. */
void tide__registry_scrape(struct registry *registry, int64_t time_ms);
/* Appends the scrapes as an uncompressed body of remote write 1.0, and forgets them.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__registry_export(struct registry *registry,
                                                      struct tide_buf *out);

#endif
