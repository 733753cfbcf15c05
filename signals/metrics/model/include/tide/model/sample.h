/* Samples, exemplars and metric metadata. */
#ifndef TIDE_MODEL_SAMPLE_H
#define TIDE_MODEL_SAMPLE_H

#include "tide/labels/labels.h"

/* The NaN that marks a series as stale. Values are stored and copied as bits, because a signalling
 * NaN may not survive a float register. Source: Prometheus model/value/value.go. */
#define TIDE_STALE_BITS 0x7ff0000000000002ULL
/* The NaN that results from arithmetic. */
#define TIDE_NAN_BITS 0x7ff8000000000001ULL

/* Each sample of a series with this label is a delta: what was counted since the sample before. */
#define TIDE_LABEL_TEMPORALITY "__temporality__"
#define TIDE_TEMPORALITY_DELTA "delta"

static inline uint64_t tide_value_bits(double v)
{
    uint64_t bits;
    memcpy(&bits, &v, sizeof(bits));
    return bits;
}
static inline double tide_value(uint64_t bits)
{
    double v;
    memcpy(&v, &bits, sizeof(v));
    return v;
}
static inline bool tide_value_is_stale(double v)
{
    return tide_value_bits(v) == TIDE_STALE_BITS;
}

/* A sample that replaces another one has a revision in place of its start timestamp, because the
 * other one may be in a block, which does not change. Of two samples with one timestamp, that with
 * the higher revision stays. No real sample starts this early; the range below it is that of
 * TIDE_DOWNSAMPLE_COUNT_BASE. */
#define TIDE_REVISION_BASE (INT64_MIN + (INT64_C(1) << 40))
#define TIDE_REVISION_MAX (INT64_C(1) << 46)
/* Returns the revision that a start timestamp stands for, or 0. */
static inline int64_t tide_sample_revision(int64_t start_ms)
{
    return start_ms > TIDE_REVISION_BASE && start_ms <= TIDE_REVISION_BASE + TIDE_REVISION_MAX
               ? start_ms - TIDE_REVISION_BASE
               : 0;
}
/* Returns whether a start timestamp is in one of these two ranges, and so is no time. */
static inline bool tide_start_is_reserved(int64_t start_ms)
{
    return start_ms <= TIDE_REVISION_BASE + TIDE_REVISION_MAX;
}

/* Returns whether a metric name is that of a counter, by its ending. */
bool tide_metric_is_counter(struct tide_slice name);

struct tide_sample {
    int64_t ts_ms;
    uint64_t bits; /* float64 bits. */
};

/* Adds the values that are not NaN to *sum. Returns whether they are natural numbers and *sum stays
 * below 2^52. Then no sum of some of them is rounded, whatever their order. */
bool tide_values_add_exactly(const double *values, size_t count, double *sum);

/* What a reader needs of the floats in a window, besides their number. All but the first allow the
 * summaries of blocks. */
enum tide_window_summary {
    TIDE_WINDOW_SAMPLES,           /* The last one; with start_ms the same as for RESETS. */
    TIDE_WINDOW_COUNT,             /* The first and the last one. */
    TIDE_WINDOW_RESETS,            /* These, and the samples before and after each fall. */
    TIDE_WINDOW_RESETS_AND_STARTS, /* The same, and all start timestamps. */
    TIDE_WINDOW_MIN,
    TIDE_WINDOW_MAX,
    TIDE_WINDOW_SUM /* Only if tide_values_add_exactly() holds for the series. */
};

/* Describes which samples a reader uses, for long ranges of which it needs only those at the edges
 * of its windows. */
struct tide_window_edges {
    const int64_t *end_ms; /* The last sample up to each of these times is needed. */
    /* If not NULL, the reader has the windows (start, end]. It needs what `summary` says of each,
     * and all NaNs and staleness markers. */
    const int64_t *start_ms;
    size_t count;                     /* Length of both arrays. Neither of them decreases. */
    enum tide_window_summary summary; /* Other values than the first need start_ms. */
    /* Only the counts and sums of a counter's histograms are needed. A histogram may lack its
     * buckets if both it and the next one have tide_histogram.continues set. */
    bool omits_buckets;
};
/* Returns whether the reader needs only the minimum, maximum or sum of each window. */
static inline bool tide_window_edges_reduce(const struct tide_window_edges *edges)
{
    return edges->summary == TIDE_WINDOW_MIN || edges->summary == TIDE_WINDOW_MAX ||
           edges->summary == TIDE_WINDOW_SUM;
}
/* Returns whether the reader looks for the resets of a counter. */
static inline bool tide_window_edges_find_resets(const struct tide_window_edges *edges)
{
    return edges->start_ms != NULL && edges->summary != TIDE_WINDOW_COUNT &&
           !tide_window_edges_reduce(edges);
}

/* Returns whether a counter was reset between two samples, judged only by their start timestamps (0
 * if unknown). Source: Prometheus 3.16, promql/functions.go (extrapolatedRate with start
 * timestamps). */
bool tide_start_resets(int64_t start_before_ms, int64_t before_ms, int64_t start_ms, int64_t at_ms);

struct tide_exemplar {
    struct tide_labels labels; /* Sorted by name. May be empty. */
    int64_t ts_ms;
    uint64_t bits;
};

/* Compares two struct tide_exemplar, as for qsort(): by time, value and labels. The order is total.
 */
int tide_exemplar_cmp(const void *a, const void *b);

enum tide_metric_kind {
    TIDE_KIND_UNKNOWN,
    TIDE_KIND_COUNTER,
    TIDE_KIND_GAUGE,
    TIDE_KIND_HISTOGRAM,
    TIDE_KIND_GAUGE_HISTOGRAM,
    TIDE_KIND_SUMMARY,
    TIDE_KIND_INFO,
    TIDE_KIND_STATESET,
    TIDE_KIND_COUNT
};
/* Returns the name of a kind in the Prometheus metadata API, such as "counter" or
 * "gaugehistogram". */
const char *tide_metric_kind_text(enum tide_metric_kind kind);

struct tide_metadata {
    struct tide_slice metric; /* Name of the metric family. */
    enum tide_metric_kind kind;
    struct tide_slice help;
    struct tide_slice unit;
};

#endif
