/* /federate: the newest samples of the selected series, for a Prometheus that scrapes them. It gets
 * the text format, or protobuf messages if it requests them. Only protobuf carries exponential
 * histograms. Those with custom buckets are sent as classic ones in both formats. */
#include "federate_protobuf_private.h"
#include "metric_usage_private.h"
#include "querier_private.h"

#include "tide/base/ascii.h"
#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"

#include <math.h>
#include <stdio.h>

/* Series that are read together. */
#define READ_SERIES 64u
#define FLUSH_BYTES (128u << 10)
#define TEXT_TYPE "text/plain; version=0.0.4; charset=utf-8"
#define FAMILIES_TYPE                                                                              \
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"

/* How names with other characters than [a-zA-Z0-9_:] are written. Source: Prometheus'
 * documentation, "UTF-8 metric and label name escaping schemes". */
enum escaping { UNDERSCORES, UTF8, DOTS, VALUES };

struct latest {
    struct tide_labels labels;
    int64_t ts_ms;
    double value;
    const struct tide_histogram *histogram; /* NULL: the sample is a float. */
    enum escaping escaping;                 /* That of the response, on which its order depends. */
};

/* Returns whether the client accepts protobuf messages. Prometheus requests them only if it scrapes
 * native histograms. */
static bool takes_families(const struct tide_http_exchange *x)
{
    return tide_slice_find(tide_http_header(x, "Accept"),
                           TIDE_SLICE("application/vnd.google.protobuf")) != SIZE_MAX;
}

/* Returns the first scheme that the client names. */
static enum escaping escaping_of(const struct tide_http_exchange *x)
{
    const struct tide_slice accept = tide_http_header(x, "Accept"), key = TIDE_SLICE("escaping=");
    const size_t at = tide_slice_find(accept, key);

    if (at == SIZE_MAX)
        return UNDERSCORES;
    const struct tide_slice value = tide_slice_from(accept, at + key.len);

    return tide_slice_starts(value, TIDE_SLICE("allow-utf-8")) ? UTF8
           : tide_slice_starts(value, TIDE_SLICE("dots"))      ? DOTS
           : tide_slice_starts(value, TIDE_SLICE("values"))    ? VALUES
                                                               : UNDERSCORES;
}

static bool is_classic(const struct latest *item)
{
    return item->histogram != NULL && tide_histogram_is_custom(item->histogram);
}

static struct tide_slice metric_of(const struct latest *item)
{
    return tide_labels_get(item->labels, TIDE_SLICE(TIDE_LABEL_METRIC));
}

/* ---- Names ---- */

static bool is_plain(uint32_t c, size_t at, bool colons)
{
    return c < 0x80 && (tide_is_alpha((uint8_t)c) || c == '_' || (colons && c == ':') ||
                        (at > 0 && tide_is_digit((uint8_t)c)));
}

/* Reads a name as it is written, byte by byte. So names are compared without memory for copies. */
struct spelling {
    struct tide_slice name;
    size_t at;
    bool colons;
    enum escaping escaping;
    char piece[sizeof("_ffffffff_")]; /* What the last character has become. */
    size_t piece_at;
};

static struct spelling spelling_of(struct tide_slice name, bool colons, enum escaping escaping)
{
    struct spelling s = {.name = name, .colons = colons, .escaping = escaping};

    if (escaping != UTF8 && tide_is_identifier(name, colons)) /* No scheme changes these. */
        s.escaping = UTF8;
    if (s.escaping == VALUES)
        memcpy(s.piece, "U__", sizeof("U__"));
    return s;
}

/* Returns the next byte, or -1 at the end. */
static int next_byte(struct spelling *s)
{
    if (s->piece[s->piece_at] != '\0')
        return s->piece[s->piece_at++];
    if (s->at >= s->name.len)
        return -1;
    if (s->escaping == UTF8)
        return s->name.ptr[s->at++];
    const size_t at = s->at;
    const uint32_t c = tide_utf8_decode(s->name, &s->at);

    if (c != '_' && is_plain(c, at, s->colons))
        return (int)c;
    if (s->escaping == UNDERSCORES)
        return '_';
    if (s->escaping == VALUES && c != '_')
        (void)snprintf(s->piece, sizeof(s->piece), "_%x_", c);
    else
        (void)snprintf(s->piece, sizeof(s->piece), "%s", c == '.' ? "_dot_" : "__");
    s->piece_at = 1;
    return s->piece[0];
}

/* Compares two names as they are written. */
static int compare_names(struct tide_slice a, struct tide_slice b, bool colons,
                         enum escaping escaping)
{
    if (tide_slice_eq(a, b))
        return 0;
    struct spelling of_a = spelling_of(a, colons, escaping),
                    of_b = spelling_of(b, colons, escaping);
    int x, y;

    do {
        x = next_byte(&of_a);
        y = next_byte(&of_b);
    } while (x == y && x >= 0);
    return x - y;
}

/* Orders by what makes a family: the name as it is written, and the type. All series of a family
 * must stand together. */
static int compare_families(const struct latest *x, const struct latest *y)
{
    const int order = compare_names(metric_of(x), metric_of(y), true, x->escaping);

    return order != 0 ? order : is_classic(x) - is_classic(y);
}

static int compare(const void *a, const void *b)
{
    const struct latest *x = a, *y = b;
    int order = compare_families(x, y);

    if (order == 0)
        order = tide_slice_cmp(metric_of(x), metric_of(y));
    return order != 0 ? order : tide_labels_cmp(x->labels, y->labels);
}

/* ---- Reading ---- */

/* Returns whether a client gets a histogram. */
static bool is_sent(const struct call *call, const struct tide_histogram *histogram)
{
    return !tide_histogram_is_stale(histogram) &&
           (tide_histogram_is_custom(histogram) || takes_families(call->x));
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

static void spell(struct tide_slice name, bool colons, enum escaping escaping, struct tide_buf *out)
{
    struct spelling s = spelling_of(name, colons, escaping);

    if (s.escaping == UTF8)
        tide_buf_slice(out, name);
    for (int c; s.escaping != UTF8 && (c = next_byte(&s)) >= 0;)
        tide_buf_byte(out, (uint8_t)c);
}

static bool needs_quotes(struct tide_slice name, bool colons, enum escaping escaping)
{
    return escaping == UTF8 && !tide_is_identifier(name, colons);
}

/* Writes a name and a plain suffix for the text format. */
static void put_name(struct tide_slice name, const char *suffix, bool colons,
                     enum escaping escaping, struct tide_buf *out)
{
    if (needs_quotes(name, colons, escaping)) {
        tide_buf_byte(out, '"');
        tide_buf_escaped(out, name);
        tide_buf_printf(out, "%s\"", suffix);
    } else {
        spell(name, colons, escaping, out);
        tide_buf_str(out, suffix);
    }
}

/* Returns the name of label i. The buckets of a classic histogram need `le` for themselves. */
static struct tide_slice label_name(const struct latest *item, size_t i)
{
    const struct tide_slice name = item->labels.pairs[i].name;

    return is_classic(item) && tide_slice_eq(name, TIDE_SLICE("le")) ? TIDE_SLICE("exported_le")
                                                                     : name;
}

static bool is_same_label(const struct latest *item, struct tide_slice a, struct tide_slice b)
{
    /* No scheme changes a letter at the start, so most names differ at once. */
    if (item->escaping != VALUES && a.len > 0 && b.len > 0 && a.ptr[0] != b.ptr[0] &&
        (tide_is_alpha(a.ptr[0]) || tide_is_alpha(b.ptr[0])))
        return false;
    return compare_names(a, b, false, item->escaping) == 0;
}

/* Returns whether label i is not written: it is the metric name, or joined to an earlier label. */
static bool is_left_out(const struct latest *item, size_t i)
{
    for (size_t k = 0; k < i; k++)
        if (is_same_label(item, label_name(item, k), label_name(item, i)))
            return true;
    return is_same_label(item, TIDE_SLICE(TIDE_LABEL_METRIC), label_name(item, i));
}

/* Writes the value of label i with put(). If others are written with the same name, their values
 * are joined, as OTLP translation does. */
static void put_value(const struct latest *item, size_t i,
                      void (*put)(struct tide_buf *, struct tide_slice), struct tide_buf *out)
{
    put(out, item->labels.pairs[i].value);
    for (size_t k = i + 1; k < item->labels.count; k++)
        if (is_same_label(item, label_name(item, k), label_name(item, i))) {
            tide_buf_byte(out, ';');
            put(out, item->labels.pairs[k].value);
        }
}

/* ---- The text format ---- */

/* Writes a series up to its closing brace. A scraper sets the label instance of series that have
 * none, unless it is there and empty. So there is always a label. */
static void put_labels(const struct latest *item, const char *suffix, struct tide_buf *out)
{
    const bool quoted = needs_quotes(metric_of(item), true, item->escaping);
    const char *before = quoted ? "," : "";

    if (quoted)
        tide_buf_byte(out, '{');
    put_name(metric_of(item), suffix, true, item->escaping, out);
    if (!quoted)
        tide_buf_byte(out, '{');
    for (size_t i = 0; i < item->labels.count; i++) {
        if (is_left_out(item, i))
            continue;
        tide_buf_str(out, before);
        put_name(label_name(item, i), "", false, item->escaping, out);
        tide_buf_str(out, "=\"");
        put_value(item, i, tide_buf_escaped, out);
        tide_buf_byte(out, '"');
        before = ",";
    }
    if (tide_labels_get(item->labels, TIDE_SLICE("instance")).len == 0)
        tide_buf_printf(out, "%sinstance=\"\"", before);
}

/* Writes a line. It has the label le unless `bound` is NaN. */
static void put_sample(const struct latest *item, const char *suffix, double bound, double value,
                       struct tide_buf *out)
{
    put_labels(item, suffix, out);
    if (!isnan(bound)) {
        tide_buf_str(out, ",le=\"");
        tide_buf_number(out, bound, tide_number_format_g);
        tide_buf_byte(out, '"');
    }
    tide_buf_str(out, "} ");
    tide_buf_number(out, value, tide_number_format_g);
    tide_buf_printf(out, " %lld\n", (long long)item->ts_ms);
}

/* Writes a sample, after the type of its family if the sample before has another one. */
static void put_lines(const struct latest *before, const struct latest *item, struct tide_buf *out)
{
    struct tide__classic_bucket bucket = {};

    if (before == NULL || compare_families(before, item) != 0) {
        tide_buf_str(out, "# TYPE ");
        put_name(metric_of(item), "", true, item->escaping, out);
        tide_buf_str(out, is_classic(item) ? " histogram\n" : " untyped\n");
    }
    if (!is_classic(item)) {
        put_sample(item, "", NAN, item->value, out);
        return;
    }
    while (tide__classic_bucket_next(item->histogram, &bucket))
        put_sample(item, "_bucket", bucket.bound, bucket.count, out);
    put_sample(item, "_sum", NAN, item->histogram->sum, out);
    put_sample(item, "_count", NAN, bucket.count, out);
}

/* ---- Protobuf messages ---- */

static void put_family(const struct latest *item, struct tide_buf *out)
{
    struct tide_buf metric = {0}, name = {0}, value = {0};

    for (size_t i = 0; i < item->labels.count; i++) {
        if (is_left_out(item, i))
            continue;
        tide_buf_reset(&name);
        tide_buf_reset(&value);
        spell(label_name(item, i), false, item->escaping, &name);
        put_value(item, i, tide_buf_slice, &value);
        tide__metric_family_label(&metric, tide_buf_view(&name), tide_buf_view(&value));
    }
    if (tide_labels_get(item->labels, TIDE_SLICE("instance")).len == 0)
        tide__metric_family_label(&metric, TIDE_SLICE("instance"), (struct tide_slice){NULL, 0});
    tide_buf_reset(&name);
    spell(metric_of(item), true, item->escaping, &name);
    tide__metric_family_write(tide_buf_view(&name), &metric, item->ts_ms, item->value,
                              item->histogram, out);
    out->failed = out->failed || metric.failed || name.failed || value.failed;
    tide_buf_deinit(&metric);
    tide_buf_deinit(&name);
    tide_buf_deinit(&value);
}

/* ---- The response ---- */

static const char *content_type(bool families, enum escaping escaping)
{
    static const char *const types[][2] = {
        [UNDERSCORES] = {TEXT_TYPE, FAMILIES_TYPE},
        [UTF8] = {"text/plain; version=1.0.0; charset=utf-8; escaping=allow-utf-8",
                  FAMILIES_TYPE "; escaping=allow-utf-8"},
        [DOTS] = {TEXT_TYPE "; escaping=dots", FAMILIES_TYPE "; escaping=dots"},
        [VALUES] = {TEXT_TYPE "; escaping=values", FAMILIES_TYPE "; escaping=values"},
    };

    return types[escaping][families];
}

/* Sorts the samples, and sends them. */
static void response(struct list *items)
{
    struct tide_http_exchange *x = items->call->x;
    const enum escaping escaping = escaping_of(x);
    const bool families = takes_families(x);
    struct latest *all = items->items;
    struct tide_buf out = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < items->count; i++)
        all[i].escaping = escaping;
    tide__list_sort(items, compare, true);
    all = items->items;
    tide_http_begin(x, 200, content_type(families, escaping));
    for (size_t i = 0; err == TIDE_OK && i < items->count; i++) {
        if (families)
            put_family(&all[i], &out);
        else
            put_lines(i == 0 ? NULL : &all[i - 1], &all[i], &out);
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
    if (err == TIDE_END)
        response(&items);
    else
        tide__call_fail(&call, err);
    tide__list_deinit(&items);
    tide__call_finish(&call);
}
