/* /federate: the newest samples of the selected series, for a Prometheus that scrapes them. It gets
 * the text format, or protobuf messages if it requests them. Only protobuf carries exponential
 * histograms. Those with custom buckets are sent as classic ones in both formats. */
#include "federate_protobuf_private.h"
#include "metric_usage_private.h"
#include "series_list_private.h"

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
    int64_t ts_ms;
    double value;
    const struct tide_histogram *histogram; /* NULL: the sample is a float. */
    /* These are set once the series are sorted. */
    size_t rank;              /* That of its series. SIZE_MAX: another selector has it, too. */
    struct tide_slice family; /* The name of its metric, as it is written. */
    /* And these only while it is written. */
    struct tide_labels labels;
    bool may_need_quotes;
};

struct federation {
    struct list items;         /* struct latest */
    struct series_list series; /* Their origins are the numbers of the items. */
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
    const bool is_same = x->family.ptr == y->family.ptr && x->family.len == y->family.len;
    const int order = is_same ? 0 : tide_slice_cmp(x->family, y->family);

    return order != 0 ? order : is_classic(x) - is_classic(y);
}

static int compare(const void *a, const void *b)
{
    const struct latest *x = a, *y = b;
    const int order = compare_families(x, y);

    return order != 0 ? order : (x->rank > y->rank) - (x->rank < y->rank);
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

/* Adds the newest sample of series i of a batch, unless the series has ended. */
static enum tide_err add_latest(struct federation *f, struct tide_series_set *set, size_t i,
                                const struct tide_series_samples *samples, struct tide_arena *arena)
{
    struct call *call = f->items.call;
    const size_t last = samples->count - 1;
    const struct tide_histogram *histogram =
        samples->count == 0 || samples->histograms == NULL ? NULL : samples->histograms[last];
    struct latest item = {.rank = SIZE_MAX};
    struct tide_labels labels;
    enum tide_err err;

    if (samples->count == 0 || (histogram == NULL ? tide_value_is_stale(samples->values[last])
                                                  : !is_sent(call, histogram)))
        return TIDE_OK;
    err = set->ops->labels(set, i, arena, &labels);
    if (err == TIDE_ERR_NO_MEMORY)
        return tide__call_over_memory(call);
    if (err != TIDE_OK || tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)).len == 0)
        return err;
    if (histogram != NULL)
        err = copy_histogram(call, histogram, &item.histogram);
    if (err == TIDE_OK)
        err = tide__series_list_add_one(&f->series, labels, f->items.count);
    if (err != TIDE_OK)
        return err;
    item.ts_ms = samples->times_ms[last];
    item.value = samples->values[last];
    return tide__list_add(&f->items, &item) ? TIDE_OK : f->items.err;
}

static enum tide_err read_set(struct federation *f, struct tide_series_set *set, int64_t start_ms,
                              int64_t end_ms)
{
    struct tide_batch batch = {.arena = tide_arena_new(f->items.call->limits.memory_bytes_max),
                               .diag = &f->items.call->diag,
                               .keeps = true};
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t at = 0; err == TIDE_OK && at < set->count; at += READ_SERIES) {
        const size_t count = set->count - at < READ_SERIES ? set->count - at : READ_SERIES;

        err = set->ops->read(set, at, count, start_ms, end_ms, &batch);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            err = add_latest(f, set, at + i, &batch.series[i], batch.arena);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return err;
}

static enum tide_err gather(struct federation *f, struct tide_select *select)
{
    struct call *call = f->items.call;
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
    err = read_set(f, set, select->mint_ms, select->maxt_ms);
    set->ops->free(set);
    return err;
}

/* Gathers the newest samples of all selections. Returns TIDE_END when that went well. */
static enum tide_err gather_all(struct federation *f)
{
    struct call *call = f->items.call;
    const int64_t now_ms = tide_clock_wall_ms();
    struct selection selection;
    enum tide_err err = TIDE_OK;
    size_t at = 0;

    tide__list_empty(&f->items);
    tide__series_list_deinit(&f->series);
    while (err == TIDE_OK) {
        err = tide__selection_begin(call, &at, now_ms - call->bounds.lookback_ms + 1, now_ms, true,
                                    &selection);
        if (err == TIDE_OK) {
            err = gather(f, &selection.select);
            tide__selection_end(&selection);
        }
    }
    return err;
}

/* Orders the items by their families and labels, and keeps one for each series. */
static enum tide_err sort_items(struct federation *f, enum escaping escaping)
{
    struct call *call = f->items.call;
    struct latest *items = f->items.items;
    struct tide_slice metric = {}, family = {};
    size_t kept = 0;
    enum tide_err err = tide__series_list_sort(&f->series);

    for (size_t rank = 0; err == TIDE_OK && rank < f->series.count; rank++) {
        struct latest *item = &items[tide__series_list_origin(&f->series, rank)];
        struct tide_labels labels;

        err = tide__series_list_get(&f->series, rank, &labels);
        if (err != TIDE_OK)
            break;
        const struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));

        if (!tide_slice_eq(name, metric))
            family = escape(metric = name, true, escaping, call->memory.arena);
        if (family.ptr == NULL)
            err = tide__call_over_memory(call);
        item->rank = rank;
        item->family = family;
    }
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < f->items.count; i++)
        if (items[i].rank != SIZE_MAX)
            items[kept++] = items[i];
    f->items.count = kept;
    tide__list_sort(&f->items, compare, false);
    return TIDE_OK;
}

/* ---- The text format. Its samples have escaped labels. ---- */

static bool is_metric_name(struct tide_label label)
{
    return tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC));
}

static bool needs_quotes(const struct latest *item, struct tide_slice name, bool colons)
{
    return item->may_need_quotes && !tide_is_identifier(name, colons);
}

/* Writes a name and a plain suffix. */
static void put_name(struct tide_slice name, const char *suffix, bool is_quoted,
                     struct tide_buf *out)
{
    if (!is_quoted) {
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
    const bool quoted = needs_quotes(item, item->family, true);
    bool needs_comma = quoted, has_instance = false;

    if (quoted)
        tide_buf_byte(out, '{');
    put_name(item->family, suffix, quoted, out);
    if (!quoted)
        tide_buf_byte(out, '{');
    for (size_t i = 0; i < item->labels.count; i++) {
        const struct tide_label label = item->labels.pairs[i];

        if (is_metric_name(label))
            continue;
        if (needs_comma)
            tide_buf_byte(out, ',');
        put_name(label.name, "", needs_quotes(item, label.name, false), out);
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
        put_name(item->family, "", needs_quotes(item, item->family, true), out);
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

static void response(struct federation *f, enum escaping escaping)
{
    const struct list *items = &f->items;
    struct tide_http_exchange *x = items->call->x;
    const bool families = takes_families(x);
    const struct latest *all = items->items;
    struct tide_arena *arena = tide_arena_new(0); /* For one sample at a time. */
    struct tide_buf out = {0};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    tide_http_begin(x, 200, content_type(families, escaping));
    for (size_t i = 0; err == TIDE_OK && i < items->count; i++) {
        struct latest item = all[i];

        tide_arena_reuse(arena);
        item.may_need_quotes = escaping == UTF8;
        err = tide__series_list_get(&f->series, item.rank, &item.labels);
        if (err == TIDE_OK)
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
    struct federation f = {.items = {.call = &call, .item_bytes = sizeof(struct latest)},
                           .series = {.call = &call, .memory.limits = &call.limits}};
    const enum escaping escaping = escaping_of(x);
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    do {
        err = gather_all(&f);
        if (err == TIDE_END && tide__call_require_complete(&call) != TIDE_OK)
            err = TIDE_ERR_UNAVAILABLE;
    } while (tide__call_retry_unless_replaying(&call, &err));
    if (err == TIDE_END)
        err = sort_items(&f, escaping);
    if (err == TIDE_OK)
        response(&f, escaping);
    else
        tide__call_fail(&call, err);
    tide__list_deinit(&f.items);
    tide__series_list_deinit(&f.series);
    tide__call_finish(&call);
}
