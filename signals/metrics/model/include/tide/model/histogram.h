/* Native histograms: exponential buckets (schema -4 to 8) and custom buckets (schema -53), float or
 * integer on the wire, float in memory. Source: Prometheus documentation, "Native Histograms"
 * specification; prompb/types.proto (Histogram). */
#ifndef TIDE_MODEL_HISTOGRAM_H
#define TIDE_MODEL_HISTOGRAM_H

#include "tide/base/slice.h"

#define TIDE_HISTOGRAM_SCHEMA_MIN (-4)
#define TIDE_HISTOGRAM_SCHEMA_MAX 8
#define TIDE_HISTOGRAM_SCHEMA_CUSTOM (-53)
/* Limit for one histogram: positive and negative buckets together, without the gaps between
 * spans. */
#define TIDE_HISTOGRAM_BUCKETS_MAX 10000u
/* A double represents all integers up to this one exactly. */
#define TIDE_HISTOGRAM_INTEGER_MAX (UINT64_C(1) << 53)

enum tide_counter_reset {
    /* The series is a gauge histogram, whose counts may fall without a reset. */
    TIDE_RESET_UNKNOWN,
    TIDE_RESET_YES,
    TIDE_RESET_NO,
    TIDE_RESET_GAUGE
};

struct tide_bucket_span {
    /* First span: index of its first bucket. Later spans: number of buckets skipped since the
     * previous span. */
    int32_t offset;
    uint32_t length;
};

/* One histogram. It borrows its arrays. */
struct tide_histogram {
    enum tide_counter_reset reset;
    int32_t schema;
    double zero_threshold;
    double zero_count;
    double count;
    /* TIDE_STALE_BITS marks the series as stale; the other fields then have no meaning. */
    double sum;
    const struct tide_bucket_span *positive_spans;
    const struct tide_bucket_span *negative_spans;
    uint32_t positive_span_count;
    uint32_t negative_span_count;
    const double *positive; /* Absolute counts, one for each bucket of the spans. */
    const double *negative;
    uint32_t positive_count;
    uint32_t negative_count;
    const double *custom_values; /* Schema CUSTOM only: increasing upper bounds, without +Inf. */
    uint32_t custom_count;
    /* Only from a read for the windows of a counter (tide_window_edges): the sample before this one
     * is a histogram with the same bounds, and no count has fallen since. False has no meaning. */
    bool continues;
};

/* Checks a histogram from a client: the schema is known, span lengths add up to the number of
 * buckets, bucket indexes are in [-2^30, 2^30], bounds rise, and counts are not negative. Whether
 * the buckets add up to count is checked only for integers, by tide_write_histogram(). Errors:
 * TIDE_ERR_INVALID, with the reason in diag. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_check(const struct tide_histogram *h,
                                                     struct tide_diag *diag);
/* Reads a histogram in the notation of Prometheus' tests, such as
 * {{schema:1 count:4 sum:5 offset:-1 buckets:[1 2 1]}}, with the fields counter_reset_hint,
 * z_bucket, z_bucket_w, n_buckets, n_offset and custom_values, too. Does not check it. Returns NULL
 * if it is written in another way, or if there is no memory. Source: Prometheus documentation,
 * "Unit testing for rules". */
const struct tide_histogram *tide_histogram_parse(struct tide_slice text, struct tide_arena *arena);
/* Returns whether all meaningful fields have the same bits. */
bool tide_histogram_eq(const struct tide_histogram *a, const struct tide_histogram *b);
/* Returns whether two lists of spans have the same offsets and lengths. */
bool tide_bucket_spans_eq(const struct tide_bucket_span *a, uint32_t a_count,
                          const struct tide_bucket_span *b, uint32_t b_count);
/* Returns whether equal indexes mean equal buckets: the schema, the zero threshold and the custom
 * bounds have the same bits. */
bool tide_histogram_bounds_eq(const struct tide_histogram *a, const struct tide_histogram *b);
/* Returns whether the positive and the negative spans are equal. */
bool tide_histogram_spans_eq(const struct tide_histogram *a, const struct tide_histogram *b);
/* Returns whether each span of `part` lies within one of `whole`. If so, places has for each bucket
 * of `part` its position among those of `whole`. In both, positive buckets precede negative ones.
 */
bool tide_histogram_places(const struct tide_histogram *part, const struct tide_histogram *whole,
                           uint32_t *places);
bool tide_histogram_is_stale(const struct tide_histogram *h);
/* Decides which of two samples of a series with the same timestamp is kept; returns true if it is
 * the first. A sample is a histogram, or a float if its histogram is NULL. Swapping the arguments
 * does not change the winner: anything wins against a stale marker, histograms against floats,
 * larger values against smaller ones. Returns false if the samples are equal. */
bool tide_sample_wins(double a, const struct tide_histogram *a_histogram, double b,
                      const struct tide_histogram *b_histogram);
/* Returns whether count is an integer from 0 to TIDE_HISTOGRAM_INTEGER_MAX. -0 is not. */
bool tide_histogram_is_integer(double count);
/* Returns whether that is true of all values. */
bool tide_histogram_are_integers(const double *values, uint32_t count);
/* Returns whether that is true of the count and of all buckets. */
bool tide_histogram_has_integers(const struct tide_histogram *h);
/* Returns the upper bound of the positive bucket with this index; its lower bound is the upper
 * bound of index - 1. Negative buckets have the same bounds with the sign reversed. With schema
 * CUSTOM, index is from -1 to custom_count. The bucket with the largest finite numbers ends at the
 * largest of them. Source: specification as above, "Schema". */
double tide_histogram_bound(const struct tide_histogram *h, int64_t index);

/* Appends the stored form: compact, self-delimiting, and identical for equal histograms. Layout:
 * docs/format/histogram.md. */
void tide_histogram_encode(const struct tide_histogram *h, struct tide_buf *out);
/* Decodes the stored form. Arrays are allocated in arena; if arena is NULL, the bytes are checked
 * and skipped, and the arrays of *out are not set. The result passes tide_histogram_check(), except
 * that counts may be negative. Errors, after which *out is undefined: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_histogram_decode(struct tide_reader *r, struct tide_arena *arena, struct tide_histogram *out);
/* Checks that the stored form of a histogram can be decoded. That of a computed one may have too
 * many buckets. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_check_storable(const struct tide_histogram *h);
/* Encode and decode only the first part of the stored form, which many histograms share: schema,
 * zero threshold, spans and custom values. Not for stale markers. Decoding also sets the numbers of
 * buckets, and sets all counts to 0. */
void tide_histogram_encode_layout(const struct tide_histogram *h, struct tide_buf *out);
TIDE_CHECK_RESULT enum tide_err tide_histogram_decode_layout(struct tide_reader *r,
                                                             struct tide_arena *arena,
                                                             struct tide_histogram *out);
/* Buckets of one sign under construction, in the form of struct tide_histogram. */
struct tide_buckets {
    struct tide_bucket_span *spans; /* The caller makes room for as many of both as are added. */
    double *counts;
    uint32_t span_count;
    uint32_t count;
    int64_t last; /* Index of the last bucket. */
};
/* Adds a bucket, or adds to the last one if it has the same index. Indexes rise, within 2^30 of
 * 0. */
void tide_buckets_add(struct tide_buckets *buckets, int64_t index, double count);
/* Adds two histograms. Exponential ones get the coarser schema of both. Returns false if they
 * cannot be added: their zero thresholds or their custom bounds differ, only one has custom ones,
 * or the sum would have too many buckets. Otherwise the sum is in arena; out->positive is NULL if
 * there is no memory. */
bool tide_histogram_add(const struct tide_histogram *a, const struct tide_histogram *b,
                        struct tide_arena *arena, struct tide_histogram *out);
/* Copies h with its arrays into arena. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_copy(struct tide_arena *arena,
                                                    const struct tide_histogram *h,
                                                    struct tide_histogram *out);

/* Returns whether the buckets have custom bounds. */
static inline bool tide_histogram_is_custom(const struct tide_histogram *h)
{
    return h->schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM;
}

#endif
