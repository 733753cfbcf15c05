/* The calls over series and labels. Each takes any number of match[] selectors and responds with
 * all that they select together. */
#include "metric_usage_private.h"
#include "series_list_private.h"

#include "tide/base/hex.h"
#include "tide/base/integer.h"
#include "tide/base/utf8.h"

/* A limit cuts a list of up to so many items after its first ones. Of a longer list it takes any,
 * because finding the first would cost as much as listing all. */
#define SORTED_ITEMS_MAX 256u

/* Returns how many items to gather, or 0 for all. One more shows that the response is truncated. */
static size_t gathered_for(uint64_t limit)
{
    return limit == 0 || limit >= UINT32_MAX ? 0 : tide_max_u64(limit + 1, SORTED_ITEMS_MAX);
}

enum tide_err tide__selection_begin(struct call *call, size_t *at, int64_t start_ms, int64_t end_ms,
                                    bool required, struct selection *out)
{
    const bool first = *at == 0;
    struct tide_slice text;
    enum tide_err err = tide_query_check(&call->limits);

    *out = (struct selection){
        .select = {
            .tenant = call->tenant, .mint_ms = start_ms, .maxt_ms = end_ms, .present = true}};
    if (err != TIDE_OK)
        return err;
    if (!tide_http_param_next(call->x, "match[]", at, &text)) {
        if (!first)
            return TIDE_END;
        *at = SIZE_MAX;
        return required
                   ? tide_diag_err(&call->diag, TIDE_ERR_INVALID, "no match[] parameter provided")
                   : TIDE_OK;
    }
    err = tide_promql_parse_selector(text, call->memory.arena, &out->query, &call->diag);
    if (err != TIDE_OK) {
        struct tide_diag cause = call->diag;

        call->diag.text[0] = '\0';
        return tide_diag_err(&call->diag, err, "invalid parameter \"match[]\": %s", cause.text);
    }
    out->select.matchers = out->query.root->u.selector.matchers;
    out->select.matcher_count = out->query.root->u.selector.matcher_count;
    return TIDE_OK;
}

void tide__selection_end(struct selection *selection)
{
    tide_promql_release(&selection->query);
}

/* The variables of dashboards read metrics only through these calls. Editors search metrics with
 * regular expressions, so only a metric that is named counts as used. */
static void record_use(struct call *call, const struct tide_select *select)
{
    for (size_t i = 0; !call->is_browsing && i < select->matcher_count; i++) {
        const struct tide_matcher *matcher = &select->matchers[i];

        if (matcher->op != TIDE_MATCH_EQ ||
            !tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            continue;
        tide__metric_usage_record(call->querier->options.usage, call->tenant, select->matchers,
                                  select->matcher_count);
        return;
    }
}

/* ---- series ---- */

/* Adds the series of a selection. Copies their labels, because the set is freed before the response
 * is written. */
static enum tide_err gather_series(struct series_list *series, const struct tide_select *select)
{
    struct call *call = series->call;
    const struct tide_source *source = call->querier->options.source;
    struct tide_series_set *set;
    enum tide_err err = source->select(source->context, select, &call->limits, &set, &call->diag);

    if (err != TIDE_OK)
        return err;
    if (set->count > 0)
        record_use(call, select);
    err = tide__series_list_add(series, set);
    set->ops->free(set);
    return err;
}

static void write_series(struct series_list *series, uint64_t limit)
{
    const size_t count = limit > 0 && limit < series->count ? (size_t)limit : series->count;
    struct response response;

    tide__response_begin(&response, series->call);
    tide_json_array_begin(&response.json);
    for (size_t i = 0; i < count; i++) {
        tide__series_list_write(series, i, &response.json);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide__response_end(&response, &TIDE__TRUNCATED, count < series->count ? 1 : 0, NULL, 0);
}

/* Gathers the series of all selections. Returns TIDE_END when that went well. */
static enum tide_err gather_all(int64_t start_ms, int64_t end_ms, uint64_t limit,
                                struct series_list *series)
{
    struct selection selection;
    enum tide_err err = TIDE_OK;
    size_t at = 0;

    tide__series_list_deinit(series); /* A call may be evaluated again. */
    while (err == TIDE_OK) {
        err = tide__selection_begin(series->call, &at, start_ms, end_ms, true, &selection);
        if (err == TIDE_OK) {
            selection.select.any_order = true; /* They are sorted by their labels. */
            selection.select.limit = gathered_for(limit);
            err = gather_series(series, &selection.select);
            tide__selection_end(&selection);
        }
    }
    return err;
}

void tide__handle_series(void *context, struct tide_http_exchange *x)
{
    struct call call;
    struct series_list series = {.call = &call, .memory.limits = &call.limits};
    int64_t start_ms, end_ms;
    uint64_t limit = 0;
    enum tide_err err;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    err = tide__param_range(&call, false, &start_ms, &end_ms);
    if (err == TIDE_OK)
        err = tide_http_api_param_limit(x, "limit", &limit, &call.diag);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(x, "browse", &call.is_browsing, &call.diag);
    if (err == TIDE_OK)
        err = tide__call_partial(&call);
    if (err == TIDE_OK) {
        do
            err = gather_all(start_ms, end_ms, limit, &series);
        while (tide__call_retry(&call, &err, &call.diag));
    }
    if (err == TIDE_END)
        err = tide__series_list_sort(&series);
    if (err == TIDE_OK)
        err = tide__series_list_encode(&series);
    if (err == TIDE_OK)
        write_series(&series, limit);
    else
        tide__call_fail(&call, err);
    tide__series_list_deinit(&series);
    tide__call_finish(&call);
}

/* ---- labels and label values ---- */

static void write_strings(struct list *strings, uint64_t limit)
{
    const struct tide_slice *items = tide__list_sort_texts(strings);
    const size_t count = limit > 0 && limit < strings->count ? (size_t)limit : strings->count;
    struct response response;

    tide__response_begin(&response, strings->call);
    tide_json_array_begin(&response.json);
    for (size_t i = 0; i < count; i++) {
        tide_json_string(&response.json, items[i]);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide__response_end(&response, &TIDE__TRUNCATED, count < strings->count ? 1 : 0, NULL, 0);
}

/* Gathers the values of the label name, or all label names when it is empty, of all selections.
 * Returns TIDE_END when that went well. */
static enum tide_err gather_strings(struct tide_slice name, int64_t start_ms, int64_t end_ms,
                                    uint64_t limit, struct list *strings)
{
    struct selection selection;
    enum tide_err err = TIDE_OK;
    size_t at = 0;

    tide__list_empty(strings);
    while (err == TIDE_OK) {
        err = tide__selection_begin(strings->call, &at, start_ms, end_ms, false, &selection);
        if (err != TIDE_OK)
            break;
        err = tide__list_fetch(strings,
                               &(struct tide_source_request){.kind = TIDE_REQUEST_LABELS,
                                                             .select = selection.select,
                                                             .name = name,
                                                             .text_limit = gathered_for(limit)},
                               tide__take_text);
        if (err == TIDE_OK && name.len > 0 && strings->count > 0)
            record_use(strings->call, &selection.select);
        tide__selection_end(&selection);
    }
    return err;
}

static void respond_strings(struct call *call, struct tide_slice name)
{
    struct list strings = {.call = call, .item_bytes = sizeof(struct tide_slice)};
    int64_t start_ms, end_ms;
    uint64_t limit = 0;
    enum tide_err err = tide__param_range(call, false, &start_ms, &end_ms);

    if (err == TIDE_OK)
        err = tide_http_api_param_limit(call->x, "limit", &limit, &call->diag);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "browse", &call->is_browsing, &call->diag);
    if (err == TIDE_OK)
        err = tide__call_partial(call);
    if (err == TIDE_OK) {
        /* Clients complete queries from the lists of all times, which one block must not fail. */
        do
            err = gather_strings(name, start_ms, end_ms, limit, &strings);
        while (tide__call_retry(call, &err, &call->diag) ||
               (tide__param_text(call, "start").len == 0 && tide__call_retry_partial(call, err)));
    }
    if (err == TIDE_END)
        write_strings(&strings, limit);
    else
        tide__call_fail(call, err);
    tide__list_deinit(&strings);
}

void tide__handle_labels(void *context, struct tide_http_exchange *x)
{
    struct call call;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    respond_strings(&call, (struct tide_slice){NULL, 0});
    tide__call_finish(&call);
}

/* Decodes a label name in a path. A name that is not [a-zA-Z_][a-zA-Z0-9_]* is written as U__ and
 * escapes: __ for _, and _HEX_ for a code point. Any other name is returned as it is. Source:
 * Prometheus documentation, "UTF-8 in Prometheus". */
static struct tide_slice unescape(struct call *call, struct tide_slice name)
{
    struct tide_buf out = {0};
    struct tide_slice plain = name;
    size_t i = 3;
    bool good = tide_slice_starts(name, TIDE_SLICE("U__"));

    while (good && i < name.len) {
        uint32_t point = 0;
        size_t j = i + 1;

        if (name.ptr[i] != '_') {
            tide_buf_byte(&out, name.ptr[i++]);
            continue;
        }
        while (j < name.len && j < i + 8 && tide_hex_digit(name.ptr[j]) >= 0)
            point = point * 16 + (uint32_t)tide_hex_digit(name.ptr[j++]);
        good = j < name.len && name.ptr[j] == '_' && point <= 0x10ffff;
        if (point >= 0xd800 && point <= 0xdfff)
            tide_buf_byte(&out, 0xff); /* A surrogate makes the name invalid UTF-8. */
        else
            tide_utf8_append(&out, j == i + 1 ? '_' : point);
        i = j + 1;
    }
    if (good && tide_buf_ok(&out) == TIDE_OK)
        plain = tide_arena_copy(call->memory.arena, tide_buf_view(&out));
    tide_buf_deinit(&out);
    return plain;
}

void tide__handle_label_values(void *context, struct tide_http_exchange *x)
{
    struct tide_slice name;
    struct call call;

    if (tide__query_begin(&call, context, x) != TIDE_OK)
        return;
    name = unescape(&call, tide_http_path_arg(x));
    if (name.len == 0 || !tide_slice_is_utf8(name)) {
        tide_diag_set(&call.diag, "invalid label name: \"%.*s\"",
                      (int)(name.len > 200 ? 200 : name.len), (const char *)name.ptr);
        tide__call_fail(&call, TIDE_ERR_INVALID);
    } else {
        respond_strings(&call, name);
    }
    tide__call_finish(&call);
}
