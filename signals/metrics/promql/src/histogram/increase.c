/* The increase of a counter between two histograms with the same bounds. Nearly all rates are such,
 * and they need no lists of indexes. */
#include "hist_private.h"

static bool begins_hidden(const struct tide_histogram *h, const struct tide_bucket_span *spans,
                          uint32_t span_count)
{
    return span_count > 0 && tide_histogram_bound(h, spans[0].offset) <= h->zero_threshold;
}

bool tide__hist_has_hidden_buckets(const struct tide_histogram *h)
{
    return !tide_histogram_is_custom(h) &&
           (begins_hidden(h, h->positive_spans, h->positive_span_count) ||
            begins_hidden(h, h->negative_spans, h->negative_span_count));
}

static double increase(double first, double last, double factor)
{
    return (last - first) * factor + 0.0; /* A sum never gives -0. */
}

static void side_increase(const double *first, const double *last, size_t count, double factor,
                          double *restrict out)
{
    for (size_t i = 0; i < count; i++)
        out[i] = increase(first[i], last[i], factor);
}

/* Removes the empty buckets of one sign from `counts`, and makes spans for the others. */
static bool side_compact(const struct tide_bucket_span **spans, uint32_t *span_count,
                         double *counts, uint32_t *count, struct tide_arena *arena)
{
    struct tide_buckets kept = {.counts = counts};
    int64_t index = 0;

    if (*count > 0 && (kept.spans = tide_arena_alloc(arena, *count * sizeof(**spans))) == NULL)
        return false;
    for (uint32_t i = 0; i < *span_count; i++) {
        index += (*spans)[i].offset;
        for (uint32_t k = 0; k < (*spans)[i].length; k++, index++, counts++)
            if (*counts != 0)
                tide_buckets_add(&kept, index, *counts);
    }
    *spans = kept.spans;
    *span_count = kept.span_count;
    *count = kept.count;
    return true;
}

/* Gets the buckets of `part` at the places that they have in `whole`, or NULL if some have none. */
static bool spread(const struct tide_histogram *part, const struct tide_histogram *whole,
                   struct tide_arena *arena, const double **out)
{
    uint32_t *places = tide_arena_alloc(
        arena, ((size_t)part->positive_count + part->negative_count) * sizeof(*places));
    double *counts = tide_arena_new_array(
        arena, (size_t)whole->positive_count + whole->negative_count, sizeof(*counts));

    *out = NULL;
    if (places == NULL || counts == NULL)
        return false;
    if (!tide_histogram_places(part, whole, places))
        return true;
    for (size_t i = 0; i < part->positive_count; i++)
        counts[*places++] = part->positive[i];
    for (size_t i = 0; i < part->negative_count; i++)
        counts[*places++] = part->negative[i];
    *out = counts;
    return true;
}

bool tide__hist_increase(const struct tide_histogram *first, const struct tide_histogram *last,
                         double factor, enum tide__buckets_wanted wanted, struct tide_arena *arena,
                         const struct tide_histogram **out)
{
    const size_t count =
        wanted == TIDE__BUCKETS_NONE ? 0 : (size_t)last->positive_count + last->negative_count;
    const double *positive = first->positive, *negative = first->negative;
    struct tide_histogram *h;
    double *counts;

    *out = NULL;
    if (wanted != TIDE__BUCKETS_NONE && !tide_histogram_spans_eq(first, last)) {
        if (!spread(first, last, arena, &positive))
            return false;
        if (positive == NULL)
            return true;
        negative = positive + last->positive_count;
    }
    *out = h = tide_arena_alloc(arena, sizeof(*h) + count * sizeof(*counts));
    if (h == NULL)
        return false;
    *h = *last;
    h->reset = TIDE_RESET_GAUGE;
    h->continues = false;
    h->count = increase(first->count, last->count, factor);
    h->sum = increase(first->sum, last->sum, factor);
    if (wanted == TIDE__BUCKETS_NONE) {
        h->zero_count = 0;
        h->positive_span_count = h->negative_span_count = h->positive_count = h->negative_count = 0;
        return true;
    }
    h->zero_count = increase(first->zero_count, last->zero_count, factor);
    h->positive = counts = (void *)(h + 1);
    h->negative = counts + last->positive_count;
    side_increase(positive, last->positive, last->positive_count, factor, counts);
    side_increase(negative, last->negative, last->negative_count, factor,
                  counts + last->positive_count);
    return wanted == TIDE__BUCKETS_ANY ||
           (side_compact(&h->positive_spans, &h->positive_span_count, counts, &h->positive_count,
                         arena) &&
            side_compact(&h->negative_spans, &h->negative_span_count, counts + last->positive_count,
                         &h->negative_count, arena));
}
