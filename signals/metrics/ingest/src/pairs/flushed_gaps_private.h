/* Decides whether the sample of an HA replica fills a gap in the blocks. They have one sample for
 * each scrape, and do not say of which replica. This is pure. */
#ifndef TIDE_INGEST_PAIRS_FLUSHED_GAPS_PRIVATE_H
#define TIDE_INGEST_PAIRS_FLUSHED_GAPS_PRIVATE_H

#include "tide/head/head.h"

/* Returns how far from a late sample stored ones matter. */
int64_t tide__gap_context_ms(bool is_frequent);

struct tide__late_sample {
    int64_t ts_ms;
    double value; /* For a histogram, this is its count. */
    bool is_stale;
    bool is_counter;
    int64_t distance_ms; /* That to another late sample of its replica. 0: none is known. */
};

bool tide__fills_gap(const struct tide_series_samples *stored,
                     const struct tide__late_sample *sample);

#endif
