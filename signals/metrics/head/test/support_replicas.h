/* Writes the samples of HA replicas to a head, and reads what is chosen. Failures end the test. */
#ifndef TIDE_HEAD_SUPPORT_REPLICAS_H
#define TIDE_HEAD_SUPPORT_REPLICAS_H

#include "tide/head/head.h"

#define REPLICAS_SAMPLES_MAX 1024u

struct replica_sample {
    uint32_t replica; /* 0: it has no name. */
    int64_t ts_ms;
    uint64_t bits; /* The count of a histogram, as a double. */
    bool is_histogram;
    int64_t start_ms;
};

/* Samples by rising time. The replica of a chosen sample is not known, and is 0. */
struct replica_samples {
    struct replica_sample items[REPLICAS_SAMPLES_MAX];
    size_t count;
};

/* Creates a series of a scrape target. `le` may be NULL. */
uint32_t replicas_series(struct tide_head *head, const char *name, const char *le);
/* Appends a sample, and returns what tide_head_replica_samples.whys says of it. */
enum tide_err replicas_append(struct tide_head *head, uint32_t ref, struct replica_sample sample,
                              int64_t sealed_ms);
/* Selects all series, and appends the samples of one in a time range to *out. With a sealed_ms
 * other than INT64_MIN, it reads as the flush with that cut. */
void replicas_read(struct tide_head *head, uint32_t ref, int64_t mint_ms, int64_t maxt_ms,
                   int64_t sealed_ms, struct replica_samples *out);
/* Ends a flush. Deferred samples stay if they are after all runs of their series. */
void replicas_truncate(struct tide_head *head, int64_t cut_ms);
void replicas_assert_equal(const struct replica_samples *a, const struct replica_samples *b);

#endif
