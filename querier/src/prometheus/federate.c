/* /federate: the newest samples of the selected series, for a Prometheus that scrapes them. It gets
 * the text format, or protobuf messages if it requests them. Only protobuf carries native
 * histograms. */
#include "federate_protobuf_private.h"
#include "metric_usage_private.h"
#include "querier_private.h"

#include "tide/base/ascii.h"
#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"

/* Series that are read together. */
#define READ_SERIES 64u
#define FLUSH_BYTES (128u << 10)
#define FAMILIES_TYPE                                                                              \
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"

struct latest {
    struct tide_labels labels;
    int64_t ts_ms;
    double value;
    const struct tide_histogram *histogram; /* NULL: the sample is a float. */
};

/* Returns whether the client accepts protobuf messages. Prometheus requests them only if it scrapes
 * native histograms. */
static bool takes_families(const struct tide_http_exchange *x)
{
    return tide_slice_find(tide_http_header(x, "Accept"),
                           TIDE_SLICE("application/vnd.google.protobuf")) != SIZE_MAX;
}

static struct tide_slice metric_of(const struct latest *item)
{
    return tide_labels_get(item->labels, TIDE_SLICE(TIDE_LABEL_METRIC));
}

/* ---- Names ---- */

static bool is_plain(uint8_t c, size_t at, bool colons)
{
    return tide_is_alpha(c) || c == '_' || (colons && c == ':') || (at > 0 && tide_is_digit(c));
}

/* Returns the next character of a name in which each character that is not plain is an underscore.
 * Returns -1 at the end. */
static int next_plain(struct tide_slice name, bool colons, size_t *at)
{
    const size_t i = *at;

    if (i >= name.len)
        return -1;
    do
        ++*at;
    while (*at < name.len &&
           tide_utf8_is_continuation(name.ptr[*at])); /* The rest of a character. */
    return is_plain(name.ptr[i], i, colons) ? name.ptr[i] : '_';
}

/* Compares two names after such replacement. */
static int compare_plain(struct tide_slice a, struct tide_slice b, bool colons)
{
    size_t at_a = 0, at_b = 0;
    int x, y;

    do {
        x = next_plain(a, colons, &at_a);
        y = next_plain(b, colons, &at_b);
    } while (x == y && x >= 0);
    return x - y;
}

/* Orders by the metric name first, because all series of a metric must stand together, whether its
 * name is written as it is or with underscores. */
static int compare(const void *a, const void *b)
{
    const struct latest *x = a, *y = b;
    int order = compare_plain(metric_of(x), metric_of(y), true);

    if (order == 0)
        order = tide_slice_cmp(metric_of(x), metric_of(y));
    return order != 0 ? order : tide_labels_cmp(x->labels, y->labels);
}

/* ---- Reading ---- */

/* Returns whether a client gets a histogram. The messages have no custom buckets. */
static bool is_sent(const struct call *call, const struct tide_histogram *histogram)
{
    return takes_families(call->x) && !tide_histogram_is_stale(histogram) &&
           histogram->schema != TIDE_HISTOGRAM_SCHEMA_CUSTOM;
}

static enum tide_err copy_histogram(struct call *call, const struct tide_histogram *from,
                                    const struct tide_histogram **out)
{
    struct tide_histogram *copy = tide_arena_new_array(call->memory.arena, 1, sizeof(*copy));

    if (copy == NULL || tide_histogram_copy(call->memory.arena, from, copy) != TIDE_OK)
        return tide__call_over_memory(call);
    *out = copy;
    return TIDE_OK;
}

/* Adds the newest sample of series i, unless the series has ended. */
static enum tide_err add_latest(struct list *items, struct tide_series_set *set, size_t i,
                                const struct tide_series_samples *samples)
{
    const size_t last = samples->count - 1;
    const struct tide_histogram *histogram =
        samples->count == 0 || samples->histograms == NULL ? NULL : samples->histograms[last];
    struct latest item = {.histogram = NULL};
    enum tide_err err;

    if (samples->count == 0 || (histogram == NULL ? tide_value_is_stale(samples->values[last])
                                                  : !is_sent(items->call, histogram)))
        return TIDE_OK;
    err = set->ops->labels(set, i, items->call->memory.arena, &item.labels);
    if (err == TIDE_ERR_NO_MEMORY)
        return tide__call_over_memory(items->call);
    if (err != TIDE_OK || tide_labels_get(item.labels, TIDE_SLICE(TIDE_LABEL_METRIC)).len == 0)
        return err;
    if (histogram != NULL)
        err = copy_histogram(items->call, histogram, &item.histogram);
    if (err != TIDE_OK)
        return err;
    item.labels = tide__list_labels(items, item.labels); /* The set goes before the response. */
    item.ts_ms = samples->times_ms[last];
    item.value = samples->values[last];
    return tide__list_add(items, &item) ? TIDE_OK : items->err;
}

static enum tide_err read_set(struct list *items, struct tide_series_set *set, int64_t start_ms,
                              int64_t end_ms)
{
    struct tide_batch batch = {.arena = tide_arena_new(items->call->limits.memory_bytes_max),
                               .diag = &items->call->diag,
                               .keeps = true};
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t at = 0; err == TIDE_OK && at < set->count; at += READ_SERIES) {
        const size_t count = set->count - at < READ_SERIES ? set->count - at : READ_SERIES;

        err = set->ops->read(set, at, count, start_ms, end_ms, &batch);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            err = add_latest(items, set, at + i, &batch.series[i]);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return err;
}

static enum tide_err gather(struct list *items, struct tide_select *select)
{
    struct call *call = items->call;
    const struct tide_source *source = call->querier->options.source;
    struct tide_series_set *set;
    enum tide_err err;

    select->present = false;
    select->any_order = true; /* The response is sorted later. */
    err = source->select(source->context, select, &call->limits, &set, &call->diag);
    if (err != TIDE_OK)
        return err;
    if (set->count > 0)
        tide__metric_usage_record(call->querier->options.usage, call->tenant, select->matchers,
                                  select->matcher_count);
    err = read_set(items, set, select->mint_ms, select->maxt_ms);
    set->ops->free(set);
    return err;
}

/* Gathers the newest samples of all selections. Returns TIDE_END when that went well. */
static enum tide_err gather_all(struct list *items)
{
    const int64_t now_ms = tide_clock_wall_ms();
    struct selection selection;
    enum tide_err err = TIDE_OK;
    size_t at = 0;

    tide__list_empty(items);
    while (err == TIDE_OK) {
        err = tide__selection_begin(items->call, &at, now_ms - items->call->bounds.lookback_ms + 1,
                                    now_ms, true, &selection);
        if (err == TIDE_OK) {
            err = gather(items, &selection.select);
            tide__selection_end(&selection);
        }
    }
    return err;
}

/* ---- Writing ---- */

static void put_quoted(struct tide_slice text, struct tide_buf *out)
{
    tide_buf_byte(out, '"');
    tide_buf_escaped(out, text);
    tide_buf_byte(out, '"');
}

/* Writes a name, with underscores instead of other characters than [a-zA-Z0-9_:] unless the client
 * reads them. */
static void spell(struct tide_slice name, bool colons, bool utf8, struct tide_buf *out)
{
    size_t at = 0;

    if (utf8)
        tide_buf_slice(out, name);
    for (int c; !utf8 && (c = next_plain(name, colons, &at)) >= 0;)
        tide_buf_byte(out, (uint8_t)c);
}

/* Does the same for the text format, in which such characters need quotation marks. */
static void put_name(struct tide_slice name, bool colons, bool utf8, struct tide_buf *out)
{
    if (utf8 && !tide_is_identifier(name, colons))
        put_quoted(name, out);
    else
        spell(name, colons, utf8, out);
}

/* Returns whether a label before number i, or the metric name, is written with the same name. */
static bool is_repeated(struct tide_labels labels, size_t i)
{
    const struct tide_slice name = labels.pairs[i].name;

    for (size_t k = 0; k < i; k++)
        if (compare_plain(labels.pairs[k].name, name, false) == 0)
            return true;
    return compare_plain(TIDE_SLICE(TIDE_LABEL_METRIC), name, false) == 0;
}

/* Returns whether label i is not written: it is the metric name, or joined to another label. */
static bool is_left_out(struct tide_labels labels, size_t i, bool utf8)
{
    return tide_slice_eq(labels.pairs[i].name, TIDE_SLICE(TIDE_LABEL_METRIC)) ||
           (!utf8 && is_repeated(labels, i));
}

/* Writes the value of label i with put(). If others become the same name without UTF-8, their
 * values are joined, as OTLP translation does. */
static void put_value(struct tide_labels labels, size_t i, bool utf8,
                      void (*put)(struct tide_buf *, struct tide_slice), struct tide_buf *out)
{
    put(out, labels.pairs[i].value);
    for (size_t k = i + 1; !utf8 && k < labels.count; k++)
        if (compare_plain(labels.pairs[k].name, labels.pairs[i].name, false) == 0) {
            tide_buf_byte(out, ';');
            put(out, labels.pairs[k].value);
        }
}

/* ---- The text format ---- */

/* A scraper sets the label instance of series that have none, unless it is there and empty. */
static void put_labels(const struct latest *item, bool utf8, struct tide_buf *out)
{
    const struct tide_slice metric = metric_of(item);
    const bool quoted = utf8 && !tide_is_identifier(metric, true);
    const char *before = quoted ? "," : "";

    if (!quoted)
        put_name(metric, true, utf8, out);
    tide_buf_byte(out, '{');
    if (quoted)
        put_quoted(metric, out);
    for (size_t i = 0; i < item->labels.count; i++) {
        if (is_left_out(item->labels, i, utf8))
            continue;
        tide_buf_str(out, before);
        put_name(item->labels.pairs[i].name, false, utf8, out);
        tide_buf_str(out, "=\"");
        put_value(item->labels, i, utf8, tide_buf_escaped, out);
        tide_buf_byte(out, '"');
        before = ",";
    }
    if (tide_labels_get(item->labels, TIDE_SLICE("instance")).len == 0)
        tide_buf_printf(out, "%sinstance=\"\"", before);
    tide_buf_byte(out, '}');
}

static void put_sample(const struct latest *item, bool utf8, struct tide_buf *out)
{
    put_labels(item, utf8, out);
    tide_buf_byte(out, ' ');
    tide_buf_number(out, item->value, tide_number_format_g);
    tide_buf_printf(out, " %lld\n", (long long)item->ts_ms);
}

/* Returns whether two samples are written with the same metric name. */
static bool same_metric(const struct latest *a, const struct latest *b, bool utf8)
{
    return utf8 ? tide_slice_eq(metric_of(a), metric_of(b))
                : compare_plain(metric_of(a), metric_of(b), true) == 0;
}

/* Writes a sample, after the type of its metric if the sample before has another one. */
static void put_line(const struct latest *before, const struct latest *item, bool utf8,
                     struct tide_buf *out)
{
    if (before == NULL || !same_metric(before, item, utf8)) {
        tide_buf_str(out, "# TYPE ");
        put_name(metric_of(item), true, utf8, out);
        tide_buf_str(out, " untyped\n");
    }
    put_sample(item, utf8, out);
}

/* ---- Protobuf messages ---- */

static void put_family(const struct latest *item, bool utf8, struct tide_buf *out)
{
    struct tide_buf metric = {0}, name = {0}, value = {0};

    for (size_t i = 0; i < item->labels.count; i++) {
        if (is_left_out(item->labels, i, utf8))
            continue;
        tide_buf_reset(&name);
        tide_buf_reset(&value);
        spell(item->labels.pairs[i].name, false, utf8, &name);
        put_value(item->labels, i, utf8, tide_buf_slice, &value);
        tide__metric_family_label(&metric, tide_buf_view(&name), tide_buf_view(&value));
    }
    if (tide_labels_get(item->labels, TIDE_SLICE("instance")).len == 0)
        tide__metric_family_label(&metric, TIDE_SLICE("instance"), (struct tide_slice){NULL, 0});
    tide_buf_reset(&name);
    spell(metric_of(item), true, utf8, &name);
    tide__metric_family_write(tide_buf_view(&name), &metric, item->ts_ms, item->value,
                              item->histogram, out);
    out->failed = out->failed || metric.failed || name.failed || value.failed;
    tide_buf_deinit(&metric);
    tide_buf_deinit(&name);
    tide_buf_deinit(&value);
}

/* ---- The response ---- */

static const char *content_type(bool families, bool utf8)
{
    if (families)
        return utf8 ? FAMILIES_TYPE "; escaping=allow-utf-8" : FAMILIES_TYPE;
    return utf8 ? "text/plain; version=1.0.0; charset=utf-8; escaping=allow-utf-8"
                : "text/plain; version=0.0.4; charset=utf-8";
}

/* Sends the samples, which are sorted. */
static void response(const struct list *items)
{
    struct tide_http_exchange *x = items->call->x;
    const bool utf8 = tide_slice_find(tide_http_header(x, "Accept"),
                                      TIDE_SLICE("escaping=allow-utf-8")) != SIZE_MAX;
    const bool families = takes_families(x);
    const struct latest *all = items->items;
    struct tide_buf out = {0};
    enum tide_err err = TIDE_OK;

    tide_http_begin(x, 200, content_type(families, utf8));
    for (size_t i = 0; err == TIDE_OK && i < items->count; i++) {
        if (families)
            put_family(&all[i], utf8, &out);
        else
            put_line(i == 0 ? NULL : &all[i - 1], &all[i], utf8, &out);
        err = tide_buf_ok(&out);
        if (err == TIDE_OK && (out.len >= FLUSH_BYTES || i + 1 == items->count)) {
            err = tide_http_write(x, tide_buf_view(&out));
            tide_buf_reset(&out);
        }
    }
    tide_buf_deinit(&out);
    tide__response_count(err == TIDE_OK);
    tide_http_end(x, err == TIDE_OK);
}

void tide__handle_federate(void *context, struct tide_http_exchange *x)
{
    struct call call;
    struct list items = {.call = &call, .item_bytes = sizeof(struct latest)};
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    do {
        err = gather_all(&items);
        if (err == TIDE_END && tide__call_require_complete(&call) != TIDE_OK)
            err = TIDE_ERR_UNAVAILABLE;
    } while (tide__call_retry_unless_replaying(&call, &err));
    if (err == TIDE_END) {
        tide__list_sort(&items, compare, true);
        response(&items);
    } else {
        tide__call_fail(&call, err);
    }
    tide__list_deinit(&items);
    tide__call_finish(&call);
}
