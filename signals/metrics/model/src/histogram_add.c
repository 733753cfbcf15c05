/* Adds native histograms, exactly as long as their counts are integers. */
#include "tide/model/histogram.h"

#include "tide/model/sample.h"

void tide_buckets_add(struct tide_buckets *buckets, int64_t index, double count)
{
    if (buckets->count > 0 && index == buckets->last) {
        buckets->counts[buckets->count - 1] += count;
        return;
    }
    if (buckets->count > 0 && index == buckets->last + 1)
        buckets->spans[buckets->span_count - 1].length++;
    else
        buckets->spans[buckets->span_count++] = (struct tide_bucket_span){
            (int32_t)(buckets->count > 0 ? index - buckets->last - 1 : index), 1};
    buckets->counts[buckets->count++] = count;
    buckets->last = index;
}

/* Walks through the buckets of one sign. */
struct walk {
    const struct tide_bucket_span *spans;
    const double *counts;
    uint32_t left;    /* Buckets that follow. */
    uint32_t in_span; /* The same in this span. */
    int64_t index;    /* The index of the next bucket. */
    unsigned shift;   /* 2^shift buckets become one. */
};

static struct walk walk_of(const struct tide_bucket_span *spans, const double *counts,
                           uint32_t count, unsigned shift)
{
    return (struct walk){.spans = spans, .counts = counts, .left = count, .shift = shift};
}

/* Returns the index that the next bucket has in the sum, or INT64_MAX after the last one. */
static int64_t peek(struct walk *w)
{
    if (w->left == 0)
        return INT64_MAX;
    while (w->in_span == 0) {
        w->index += w->spans->offset;
        w->in_span = w->spans->length;
        w->spans++;
    }
    return w->shift == 0 ? w->index : ((w->index - 1) >> w->shift) + 1;
}

static double take(struct walk *w)
{
    w->index++;
    w->in_span--;
    w->left--;
    return *w->counts++;
}

static bool merge(struct walk a, struct walk b, struct tide_arena *arena, struct tide_buckets *out)
{
    const size_t room = (size_t)a.left + b.left;

    *out = (struct tide_buckets){.spans = tide_arena_alloc(arena, room * sizeof(*out->spans)),
                                 .counts = tide_arena_alloc(arena, room * sizeof(*out->counts))};
    if (out->spans == NULL || out->counts == NULL)
        return false;
    for (;;) {
        const int64_t a_index = peek(&a), b_index = peek(&b);

        if (a_index == INT64_MAX && b_index == INT64_MAX)
            return true;
        if (a_index <= b_index)
            tide_buckets_add(out, a_index, take(&a));
        else
            tide_buckets_add(out, b_index, take(&b));
    }
}

static bool have_same_bounds(const struct tide_histogram *a, const struct tide_histogram *b)
{
    if (a->custom_count != b->custom_count || a->zero_threshold != b->zero_threshold ||
        (a->schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM) != (b->schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM))
        return false;
    for (uint32_t i = 0; i < a->custom_count; i++)
        if (a->custom_values[i] != b->custom_values[i])
            return false;
    return true;
}

bool tide_histogram_add(const struct tide_histogram *a, const struct tide_histogram *b,
                        struct tide_arena *arena, struct tide_histogram *out)
{
    const int32_t schema = a->schema < b->schema ? a->schema : b->schema;
    const unsigned a_shift = (unsigned)(a->schema - schema),
                   b_shift = (unsigned)(b->schema - schema);
    struct tide_buckets positive, negative;

    if (!have_same_bounds(a, b))
        return false;
    *out = (struct tide_histogram){.reset = b->reset,
                                   .schema = schema,
                                   .zero_threshold = a->zero_threshold,
                                   .zero_count = a->zero_count + b->zero_count,
                                   .count = a->count + b->count,
                                   .sum = a->sum + b->sum,
                                   .custom_values = a->custom_values,
                                   .custom_count = a->custom_count};
    if (!merge(walk_of(a->positive_spans, a->positive, a->positive_count, a_shift),
               walk_of(b->positive_spans, b->positive, b->positive_count, b_shift), arena,
               &positive) ||
        !merge(walk_of(a->negative_spans, a->negative, a->negative_count, a_shift),
               walk_of(b->negative_spans, b->negative, b->negative_count, b_shift), arena,
               &negative))
        return true;
    if (positive.count + negative.count > TIDE_HISTOGRAM_BUCKETS_MAX)
        return false;
    out->positive_spans = positive.spans;
    out->positive_span_count = positive.span_count;
    out->positive = positive.counts;
    out->positive_count = positive.count;
    out->negative_spans = negative.spans;
    out->negative_span_count = negative.span_count;
    out->negative = negative.counts;
    out->negative_count = negative.count;
    return true;
}
