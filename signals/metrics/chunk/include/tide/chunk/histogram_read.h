/* A read of some histograms of a chunk, in any of its encodings. */
#ifndef TIDE_CHUNK_HISTOGRAM_READ_H
#define TIDE_CHUNK_HISTOGRAM_READ_H

#include "tide/model/histogram.h"
#include "tide/model/sample.h"

struct tide_histogram_read {
    int64_t mint_ms, maxt_ms; /* Both are included. */
    /* The samples that are needed, as in tide_batch.edges. Must be NULL if the series has floats
     * between the samples of the chunk, or if their start timestamps differ. */
    const struct tide_window_edges *edges;
    struct tide_arena *arena; /* Receives the histograms. */

    /* The result: `count` samples, from index `first` of the chunk on. The caller provides both
     * arrays, with room for all samples of the chunk. */
    int64_t *times_ms;
    const struct tide_histogram **histograms;
    size_t first, count;
};

/* Finds the samples that a read needs within a run, in which a counter only grows. The first and
 * the last sample of a run are always needed, with their buckets. */
struct tide_histogram_picker {
    const struct tide_window_edges *edges; /* NULL: all are needed. */
    size_t start, end;                     /* The first edges that were not passed. */
    bool marks;                            /* Whether to set tide_histogram.continues. */
    bool omits_buckets;
};
struct tide_histogram_picker tide_histogram_picker(const struct tide_histogram_read *read);
/* Returns whether the sample at times_ms[0] is needed. Its neighbours are at times_ms[-1] and
 * times_ms[1]. Samples must be asked for in their order. */
bool tide_histogram_picker_needs(struct tide_histogram_picker *picker, const int64_t *times_ms);

/* Chunks store the counts of a histogram as a row: its count, the zero bucket unless the bounds are
 * custom, the positive buckets, the negative ones. Returns how many precede the positive buckets.
 */
static inline size_t tide_histogram_row_totals(const struct tide_histogram *h)
{
    return tide_histogram_is_custom(h) ? 1 : 2;
}

static inline size_t tide_histogram_row_length(const struct tide_histogram *h)
{
    return tide_histogram_row_totals(h) + h->positive_count + h->negative_count;
}

/* Completes a histogram that has its layout with a row, which it borrows. */
static inline void tide_histogram_set_row(struct tide_histogram *h, const double *row)
{
    h->count = row[0];
    h->zero_count = tide_histogram_is_custom(h) ? 0 : row[1];
    h->positive = row + tide_histogram_row_totals(h);
    h->negative = h->positive + h->positive_count;
}

/* Completes it with only its count, and removes its spans. */
static inline void tide_histogram_set_count(struct tide_histogram *h, double count)
{
    h->count = count;
    h->positive_span_count = h->negative_span_count = h->positive_count = h->negative_count = 0;
}

/* Notes that a histogram is not the first of its run. */
static inline void tide_histogram_picker_mark(const struct tide_histogram_picker *picker,
                                              struct tide_histogram *h)
{
    if (picker->marks) {
        h->continues = true;
        h->reset = TIDE_RESET_NO;
    }
}

#endif
