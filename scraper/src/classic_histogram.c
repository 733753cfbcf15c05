/* convert_classic_histograms_to_nhcb: joins the buckets, sum and count of a histogram into a native
 * one with custom buckets. Exporters that merge the numbers of several processes mix the lines of
 * their histograms, so all of a family are collected until it ends. */
#include "append_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"

#include <math.h>

struct bucket {
    double bound, count;
};

struct histogram {
    struct tide_map_node node;
    struct tide_buf buckets; /* Items are struct bucket, with cumulative counts. */
    double sum, count;
    int64_t ts_ms;
    bool has_sum, has_count, has_last_bucket, has_time;
};

static int compare_bounds(const void *a, const void *b)
{
    const double x = ((const struct bucket *)a)->bound, y = ((const struct bucket *)b)->bound;

    return (x > y) - (x < y);
}

/* Returns a sample of the series of a histogram that has this suffix, and this bound unless that is
 * NaN. Its text is valid until the next call, and only if a->classic.series has not failed. */
static struct tide_exposition_item item_of(struct tide__appender *a, const struct histogram *c,
                                           const char *suffix, double bound)
{
    struct tide_buf *out = &a->classic.series;

    tide_buf_reset(out);
    tide_buf_str(out, "{\"");
    tide_buf_escaped(out, a->family.metric);
    tide_buf_str(out, suffix);
    tide_buf_slice(out, c->node.key);
    if (!isnan(bound)) {
        tide_buf_str(out, ",\"le\"=\"");
        tide_buf_number(out, bound, tide_number_format_g);
        tide_buf_byte(out, '"');
    }
    tide_buf_byte(out, '}');
    return (struct tide_exposition_item){
        .series = tide_buf_view(out), .ts_ms = c->ts_ms, .has_time = c->has_time};
}

static enum tide_err append_native(struct tide__appender *a, struct histogram *c)
{
    const struct tide_exposition_item item = item_of(a, c, "", NAN);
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

    bounds = a->classic.series.failed ? NULL : tide_mem_array(2 * count + 1, sizeof(*bounds));
    if (bounds == NULL)
        return TIDE_ERR_NO_MEMORY;
    h.custom_values = bounds;
    h.positive = counts = bounds + count;
    tide_sort(buckets, count, sizeof(*buckets), compare_bounds);
    h.count = c->has_count ? c->count : buckets[count - 1].count;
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

static enum tide_err append_float(struct tide__appender *a, const struct histogram *c,
                                  const char *suffix, double bound, double value)
{
    struct tide_exposition_item item = item_of(a, c, suffix, bound);

    item.bits = tide_value_bits(value);
    return a->classic.series.failed ? TIDE_ERR_NO_MEMORY : tide__append_sample(a, &item, NULL);
}

/* Appends the lines of a histogram as the series that they are without conversion. */
static enum tide_err append_classic(struct tide__appender *a, const struct histogram *c)
{
    const struct bucket *buckets = (const void *)c->buckets.ptr;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < c->buckets.len / sizeof(*buckets); i++)
        err = append_float(a, c, "_bucket", buckets[i].bound, buckets[i].count);
    if (err == TIDE_OK && c->has_sum)
        err = append_float(a, c, "_sum", NAN, c->sum);
    if (err == TIDE_OK && c->has_count)
        err = append_float(a, c, "_count", NAN, c->count);
    return err;
}

/* Returns whether a native histogram needs no value that the target has not sent. The count and the
 * last bucket stand for each other. Only OpenMetrics has histograms without a sum. */
static bool is_whole(const struct tide__appender *a, const struct histogram *c)
{
    return c->buckets.len > 0 && (c->has_count || c->has_last_bucket) &&
           (c->has_sum || (a->syntax == TIDE_EXPOSITION_OPENMETRICS && !c->has_count));
}

static void histogram_free(void *entry)
{
    tide_buf_deinit(&((struct histogram *)entry)->buckets);
    tide_mem_free(entry);
}

void tide__classic_clear(struct tide__classic_histograms *c)
{
    tide_map_clear(&c->all, histogram_free);
    c->bytes = 0;
}

enum tide_err tide__classic_flush(struct tide__appender *a)
{
    enum tide_err err = TIDE_OK;

    for (struct histogram *c = tide_map_first(&a->classic.all); c != NULL && err == TIDE_OK;
         c = tide_map_next(c)) {
        if (is_whole(a, c))
            err = append_native(a, c);
        else if (!a->in.settings.always_classic) /* Otherwise they are appended already. */
            err = append_classic(a, c);
    }
    tide__classic_clear(&a->classic);
    return err;
}

/* Writes the text of a series from the quotation mark that ends its name up to the closing brace.
 */
static void write_labels(struct tide_labels labels, struct tide_buf *out)
{
    tide_buf_reset(out);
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
    tide_buf_byte(out, '"');
}

/* Returns the histogram of a line, which is added if it is new. NULL: there is no memory. */
static struct histogram *histogram_of(struct tide__classic_histograms *classic,
                                      struct tide_labels labels,
                                      const struct tide_exposition_item *item)
{
    struct histogram *c;

    write_labels(labels, &classic->labels);
    if (classic->labels.failed)
        return NULL;
    c = tide_map_get(&classic->all, tide_buf_view(&classic->labels));
    if (c != NULL)
        return c;
    c = tide_map_add(&classic->all, tide_buf_view(&classic->labels), sizeof(*c));
    if (c == NULL)
        return NULL;
    c->ts_ms = item->ts_ms;
    c->has_time = item->has_time;
    classic->bytes += sizeof(*c) + classic->labels.len;
    return c;
}

enum tide_err tide__classic_add(struct tide__appender *a, const struct tide_exposition_item *item)
{
    struct histogram *c;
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
    c = histogram_of(&a->classic, labels, item);
    if (c == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->has_sum |= is_sum;
    c->has_count |= is_count;
    c->has_last_bucket |= bucket.bound == INFINITY;
    a->classic.bytes -= c->buckets.capacity;
    if (is_sum || is_count)
        *(is_sum ? &c->sum : &c->count) = bucket.count;
    else
        tide_buf_add(&c->buckets, &bucket, sizeof(bucket));
    a->classic.bytes += c->buckets.capacity;
    err = c->buckets.failed ? TIDE_ERR_NO_MEMORY
                            : tide__append_count_work(a, item->series.len + sizeof(bucket));
    if (err != TIDE_OK || item->exemplar.len == 0)
        return err;
    exemplar.series = item_of(a, c, "", NAN).series;
    return a->classic.series.failed ? TIDE_ERR_NO_MEMORY : tide__append_exemplar(a, &exemplar);
}
