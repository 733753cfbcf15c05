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
#include "tide/labels/symbols.h"

#include <math.h>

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
    struct tide_slice family;               /* The name of its metric, as it is written. */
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

/* ---- Names ---- */

static bool is_plain(uint32_t c, size_t at, bool colons)
{
    return c < 0x80 && (tide_is_alpha((uint8_t)c) || c == '_' || (colons && c == ':') ||
                        (at > 0 && tide_is_digit((uint8_t)c)));
}

static bool stays(struct tide_slice name, bool colons, enum escaping escaping)
{
    return escaping == UTF8 || tide_is_identifier(name, colons);
}

/* Returns a name as it is written, or a NULL pointer if there is no memory. */
static struct tide_slice escape(struct tide_slice name, bool colons, enum escaping escaping,
                                struct tide_arena *arena)
{
    struct tide_buf out = {0};

    if (stays(name, colons, escaping))
        return name;
    if (escaping == VALUES)
        tide_buf_str(&out, "U__");
    for (size_t next = 0; next < name.len;) {
        const size_t at = next;
        const uint32_t c = tide_utf8_decode(name, &next);

        if (c != '_' && is_plain(c, at, colons))
            tide_buf_byte(&out, (uint8_t)c);
        else if (escaping == UNDERSCORES)
            tide_buf_byte(&out, '_');
        else if (escaping == VALUES && c != '_')
            tide_buf_printf(&out, "_%x_", c);
        else
            tide_buf_str(&out, c == '.' ? "_dot_" : "__");
    }
    name = out.failed ? (struct tide_slice){} : tide_arena_copy(arena, tide_buf_view(&out));
    tide_buf_deinit(&out);
    return name;
}

/* Returns the name of label i. The buckets of a classic histogram need `le` for themselves. */
static struct tide_slice label_name(const struct latest *item, size_t i)
{
    const struct tide_slice name = item->labels.pairs[i].name;

    return is_classic(item) && tide_slice_eq(name, TIDE_SLICE("le")) ? TIDE_SLICE("exported_le")
                                                                     : name;
}

/* Returns a NULL pointer if there is no memory. */
static struct tide_slice join(struct tide_slice first, struct tide_slice second,
                              struct tide_arena *arena)
{
    uint8_t *text = tide_arena_alloc(arena, first.len + 1 + second.len);

    if (text == NULL)
        return (struct tide_slice){};
    tide_copy(text, first.ptr, first.len);
    text[first.len] = ';';
    tide_copy(text + first.len + 1, second.ptr, second.len);
    return (struct tide_slice){text, first.len + 1 + second.len};
}

/* Gives a sample the labels that are written. The values of those whose names become equal are
 * joined, as OTLP translation does. */
static enum tide_err escape_labels(struct latest *item, enum escaping escaping,
                                   struct tide_arena *arena)
{
    struct tide_symbols names = {};
    struct tide_label *pairs;
    bool all_stay = !is_classic(item);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; all_stay && i < item->labels.count; i++)
        all_stay = stays(item->labels.pairs[i].name, false, escaping);
    if (all_stay)
        return TIDE_OK;
    pairs = tide_arena_new_array(arena, item->labels.count, sizeof(*pairs));
    for (size_t i = 0; err == TIDE_OK && i < item->labels.count; i++) {
        const struct tide_slice name = escape(label_name(item, i), false, escaping, arena);
        const struct tide_slice value = item->labels.pairs[i].value;
        uint32_t at;

        err = pairs == NULL || name.ptr == NULL ? TIDE_ERR_NO_MEMORY
                                                : tide_symbols_add(&names, name, &at);
        if (err != TIDE_OK)
            break;
        pairs[at] = (struct tide_label){
            name, pairs[at].name.ptr == NULL ? value : join(pairs[at].value, value, arena)};
        if (pairs[at].value.ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    item->labels = (struct tide_labels){pairs, names.count};
    tide_symbols_deinit(&names);
    return err;
}

/* Orders by what makes a family: the name as it is written, and the type. All series of a family
 * must stand together. */
static int compare_families(const struct latest *x, const struct latest *y)
{
    const int order = tide_slice_cmp(x->family, y->family);

    return order != 0 ? order : is_classic(x) - is_classic(y);
}

static int compare(const void *a, const void *b)
{
    const struct latest *x = a, *y = b;
    const int order = compare_families(x, y);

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
                                const struct tide_series_samples *samples, enum escaping escaping)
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
    item.family = escape(tide_labels_get(item.labels, TIDE_SLICE(TIDE_LABEL_METRIC)), true,
                         escaping, items->call->memory.arena);
    if (items->err == TIDE_OK && item.family.ptr == NULL)
        return tide__call_over_memory(items->call);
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
    const enum escaping escaping = escaping_of(items->call->x);
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t at = 0; err == TIDE_OK && at < set->count; at += READ_SERIES) {
        const size_t count = set->count - at < READ_SERIES ? set->count - at : READ_SERIES;

        err = set->ops->read(set, at, count, start_ms, end_ms, &batch);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            err = add_latest(items, set, at + i, &batch.series[i], escaping);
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

/* ---- The text format. Its samples have escaped labels. ---- */

static bool is_metric_name(struct tide_label label)
{
    return tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC));
}

/* Writes a name and a plain suffix. */
static void put_name(struct tide_slice name, const char *suffix, bool colons, struct tide_buf *out)
{
    if (tide_is_identifier(name, colons)) {
        tide_buf_slice(out, name);
        tide_buf_str(out, suffix);
    } else {
        tide_buf_byte(out, '"');
        tide_buf_escaped(out, name);
        tide_buf_printf(out, "%s\"", suffix);
    }
}

/* Writes a series up to its closing brace. A scraper sets the label instance of series that have
 * none, unless it is there and empty. So there is always a label. */
static void put_labels(const struct latest *item, const char *suffix, struct tide_buf *out)
{
    const bool quoted = !tide_is_identifier(item->family, true);
    bool needs_comma = quoted, has_instance = false;

    if (quoted)
        tide_buf_byte(out, '{');
    put_name(item->family, suffix, true, out);
    if (!quoted)
        tide_buf_byte(out, '{');
    for (size_t i = 0; i < item->labels.count; i++) {
        const struct tide_label label = item->labels.pairs[i];

        if (is_metric_name(label))
            continue;
        if (needs_comma)
            tide_buf_byte(out, ',');
        put_name(label.name, "", false, out);
        tide_buf_slice(out, TIDE_SLICE("=\""));
        tide_buf_escaped(out, label.value);
        tide_buf_byte(out, '"');
        needs_comma = true;
        has_instance = has_instance || tide_slice_eq(label.name, TIDE_SLICE("instance"));
    }
    if (!has_instance)
        tide_buf_str(out, needs_comma ? ",instance=\"\"" : "instance=\"\"");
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
        put_name(item->family, "", true, out);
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
    struct tide_buf metric = {0};
    bool has_instance = false;

    for (size_t i = 0; i < item->labels.count; i++) {
        const struct tide_label label = item->labels.pairs[i];

        if (!is_metric_name(label))
            tide__metric_family_label(&metric, label.name, label.value);
        has_instance = has_instance || tide_slice_eq(label.name, TIDE_SLICE("instance"));
    }
    if (!has_instance)
        tide__metric_family_label(&metric, TIDE_SLICE("instance"), (struct tide_slice){NULL, 0});
    tide__metric_family_write(item->family, &metric, item->ts_ms, item->value, item->histogram,
                              out);
    out->failed = out->failed || metric.failed;
    tide_buf_deinit(&metric);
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
    const struct latest *all = items->items;
    struct tide_arena *arena = tide_arena_new(0); /* For one sample at a time. */
    struct tide_buf out = {0};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    tide__list_sort(items, compare, true);
    tide_http_begin(x, 200, content_type(families, escaping));
    for (size_t i = 0; err == TIDE_OK && i < items->count; i++) {
        struct latest item = all[i];

        tide_arena_reuse(arena);
        err = escape_labels(&item, escaping, arena);
        if (err != TIDE_OK)
            break;
        if (families)
            put_family(&item, &out);
        else
            put_lines(i == 0 ? NULL : &all[i - 1], &item, &out);
        err = tide_buf_ok(&out);
        if (err == TIDE_OK && (out.len >= FLUSH_BYTES || i + 1 == items->count)) {
            err = tide_http_write(x, tide_buf_view(&out));
            tide_buf_reset(&out);
        }
    }
    tide_buf_deinit(&out);
    tide_arena_free(arena);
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
