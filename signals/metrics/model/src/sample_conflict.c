/* Decides which of two samples with the same timestamp is kept. The order is total, so the result
 * does not depend on the order in which inputs are merged. */
#include "tide/model/histogram.h"
#include "tide/model/sample.h"

/* Maps floats to integers with the same order. Every NaN is less than all numbers, as in max(). */
static uint64_t rank(double value)
{
    const uint64_t bits = tide_value_bits(value);
    const uint64_t positive_nans = ((uint64_t)1 << 52) - 1;

    /* The addition wraps the NaNs above +Inf around to the lowest ranks. */
    return ((bits >> 63) != 0 ? ~bits : bits | (uint64_t)1 << 63) + positive_nans;
}

static int compare_u64(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* Compares arrays, first by length, then bytewise. */
static int compare_bytes(const void *a, const void *b, uint32_t a_count, uint32_t b_count,
                         size_t size)
{
    if (a_count != b_count || a_count == 0)
        return compare_u64(a_count, b_count);
    return memcmp(a, b, a_count * size);
}

static int compare_histograms(const struct tide_histogram *a, const struct tide_histogram *b)
{
    const int orders[] = {
        compare_u64(rank(a->count), rank(b->count)),
        compare_u64(rank(a->sum), rank(b->sum)),
        compare_u64(rank(a->zero_count), rank(b->zero_count)),
        compare_u64(rank(a->zero_threshold), rank(b->zero_threshold)),
        compare_u64((uint32_t)a->schema, (uint32_t)b->schema),
        compare_u64((uint64_t)a->reset, (uint64_t)b->reset),
        compare_bytes(a->positive_spans, b->positive_spans, a->positive_span_count,
                      b->positive_span_count, sizeof(*a->positive_spans)),
        compare_bytes(a->negative_spans, b->negative_spans, a->negative_span_count,
                      b->negative_span_count, sizeof(*a->negative_spans)),
        compare_bytes(a->positive, b->positive, a->positive_count, b->positive_count,
                      sizeof(*a->positive)),
        compare_bytes(a->negative, b->negative, a->negative_count, b->negative_count,
                      sizeof(*a->negative)),
        compare_bytes(a->custom_values, b->custom_values, a->custom_count, b->custom_count,
                      sizeof(*a->custom_values)),
    };

    for (size_t i = 0; i < sizeof(orders) / sizeof(orders[0]); i++)
        if (orders[i] != 0)
            return orders[i];
    return 0;
}

bool tide_sample_wins(double a, const struct tide_histogram *a_histogram, double b,
                      const struct tide_histogram *b_histogram)
{
    const bool a_stale =
        a_histogram != NULL ? tide_histogram_is_stale(a_histogram) : tide_value_is_stale(a);
    const bool b_stale =
        b_histogram != NULL ? tide_histogram_is_stale(b_histogram) : tide_value_is_stale(b);

    if (a_stale != b_stale)
        return b_stale;
    if (a_histogram == NULL && b_histogram == NULL)
        return rank(a) > rank(b);
    if (a_histogram == NULL || b_histogram == NULL)
        return a_histogram != NULL;
    return !a_stale && compare_histograms(a_histogram, b_histogram) > 0;
}

int tide_exemplar_cmp(const void *a, const void *b)
{
    const struct tide_exemplar *x = a, *y = b;

    if (x->ts_ms != y->ts_ms)
        return x->ts_ms < y->ts_ms ? -1 : 1;
    if (x->bits != y->bits)
        return compare_u64(rank(tide_value(x->bits)), rank(tide_value(y->bits)));
    return tide_labels_cmp(x->labels, y->labels);
}
