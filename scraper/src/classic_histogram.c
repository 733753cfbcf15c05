/* convert_classic_histograms_to_nhcb: joins the adjacent buckets, sum and count of a histogram into
 * a native one with custom buckets. */
#include "append_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"

#include <math.h>

struct bucket {
    double bound, count;
};

static int compare_bounds(const void *a, const void *b)
{
    const double x = ((const struct bucket *)a)->bound, y = ((const struct bucket *)b)->bound;

    return (x > y) - (x < y);
}

enum tide_err tide__classic_flush(struct tide__appender *a)
{
    struct tide__classic_histogram *c = &a->classic;
    const struct tide_exposition_item item = {
        .series = tide_buf_view(&c->series), .ts_ms = c->ts_ms, .has_time = c->has_time};
    struct bucket *buckets = (void *)c->buckets.ptr;
    const size_t count = c->buckets.len / sizeof(*buckets);
    struct tide_bucket_span span = {0, 0};
    struct tide_histogram h = {.schema = TIDE_HISTOGRAM_SCHEMA_CUSTOM,
                               .sum = c->sum,
                               .positive_spans = &span,
                               .positive_span_count = 1};
    double *bounds, *counts, below = 0;
    enum tide_err err = TIDE_OK;
    bool is_consistent = true;

    if (c->series.len == 0)
        return TIDE_OK;
    c->series.len = 0;
    bounds = c->buckets.failed ? NULL : tide_mem_array(2 * count + 1, sizeof(*bounds));
    if (bounds == NULL)
        return TIDE_ERR_NO_MEMORY;
    h.custom_values = bounds;
    h.positive = counts = bounds + count;
    tide_sort(buckets, count, sizeof(*buckets), compare_bounds);
    h.count = c->has_count || count == 0 ? c->count : buckets[count - 1].count;
    for (size_t i = 0; i < count; i++) {
        if (buckets[i].bound == INFINITY) {
            is_consistent = buckets[i].count == h.count;
        } else if (i == 0 || buckets[i].bound > buckets[i - 1].bound) {
            bounds[h.custom_count] = buckets[i].bound + 0.0; /* -0 becomes 0. */
            counts[h.custom_count++] = buckets[i].count - below;
            below = buckets[i].count;
        }
    }
    counts[h.custom_count] = h.count - below;
    h.positive_count = span.length = h.custom_count + 1;
    /* Exporters count without locks, so a histogram that does not add up costs only its own sample.
     */
    if (is_consistent && tide_histogram_check(&h, NULL) == TIDE_OK)
        err = tide__append_sample(a, &item, &h);
    tide_mem_free(bounds);
    return err;
}

static void write_series(struct tide_slice family, struct tide_labels labels, struct tide_buf *out)
{
    tide_buf_reset(out);
    tide_buf_str(out, "{\"");
    tide_buf_escaped(out, family);
    for (size_t i = 0; i < labels.count; i++) {
        const struct tide_label label = labels.pairs[i];

        if (tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC)) ||
            tide_slice_eq(label.name, TIDE_SLICE("le")))
            continue;
        tide_buf_str(out, "\",\"");
        tide_buf_escaped(out, label.name);
        tide_buf_str(out, "\"=\"");
        tide_buf_escaped(out, label.value);
    }
    tide_buf_str(out, "\"}");
}

enum tide_err tide__classic_add(struct tide__appender *a, const struct tide_exposition_item *item)
{
    struct tide__classic_histogram *c = &a->classic;
    struct bucket bucket = {.count = tide_value(item->bits)};
    struct tide_exposition_item exemplar = *item;
    struct tide_labels labels = {0};
    struct tide_slice suffix;
    bool is_sum, is_count;
    enum tide_err err;

    tide_arena_reset(a->arena);
    err = tide__append_parse_labels(a, item->series, &labels);
    suffix = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    if (err != TIDE_OK || !tide_slice_starts(suffix, a->family.metric))
        return err == TIDE_OK ? TIDE_END : err;
    suffix = tide_slice_from(suffix, a->family.metric.len);
    is_sum = tide_slice_eq(suffix, TIDE_SLICE("_sum"));
    is_count = tide_slice_eq(suffix, TIDE_SLICE("_count"));
    if (!is_sum && !is_count &&
        (!tide_slice_eq(suffix, TIDE_SLICE("_bucket")) ||
         !tide_number_parse(tide_labels_get(labels, TIDE_SLICE("le")), &bucket.bound) ||
         isnan(bucket.bound)))
        return TIDE_END;
    write_series(a->family.metric, labels, &c->next_series);
    if (c->next_series.failed)
        return TIDE_ERR_NO_MEMORY;
    if (!tide_slice_eq(tide_buf_view(&c->series), tide_buf_view(&c->next_series))) {
        err = tide__classic_flush(a);
        tide_buf_reset(&c->buckets);
        *c = (struct tide__classic_histogram){.series = c->next_series,
                                              .next_series = c->series,
                                              .buckets = c->buckets,
                                              .ts_ms = item->ts_ms,
                                              .has_time = item->has_time};
    }
    c->has_count |= is_count;
    if (is_sum || is_count)
        *(is_sum ? &c->sum : &c->count) = bucket.count;
    else
        tide_buf_add(&c->buckets, &bucket, sizeof(bucket));
    exemplar.series = tide_buf_view(&c->series);
    return err == TIDE_OK && item->exemplar.len > 0 ? tide__append_exemplar(a, &exemplar) : err;
}
