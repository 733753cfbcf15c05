/* The endpoint search, with TraceQL or with the older tags. */
#include "tempo_private.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"
#include "tide/base/unicode.h"

/* Tempo's defaults. */
#define LIMIT 20u
#define SPANS_PER_SET 3u
#define SUMMARY_CUT "a trace has too many span sets, spans or attributes to list them all"

/* ---- Tags, which are translated to TraceQL ---- */

static bool is_word(struct tide_slice text, const char *word)
{
    return tide_slice_eq(text, tide_slice_str(word));
}

static void print_field(struct tide_slice key, struct tide_buf *out)
{
    if (is_word(key, "name")) {
        tide_buf_str(out, "name");
    } else if (is_word(key, "root.name")) {
        tide_buf_str(out, "trace:rootName");
    } else if (is_word(key, "root.service.name")) {
        tide_buf_str(out, "trace:rootService");
    } else {
        tide_buf_byte(out, '.');
        tide_print_quoted(out, key);
    }
}

/* A value matches the strings that contain it in any case, and an equal integer or boolean. */
static void print_tag(struct tide_slice key, struct tide_slice value, struct tide_buf *out)
{
    const bool is_boolean = is_word(value, "true") || is_word(value, "false");
    struct tide_buf regex = {0};
    int64_t integer;

    if (is_word(key, "error") && is_boolean) {
        tide_buf_str(out, is_word(value, "true") ? "status = error" : "status != error");
        return;
    }
    if (is_word(key, "status.code") &&
        (is_word(value, "ok") || is_word(value, "error") || is_word(value, "unset"))) {
        tide_buf_printf(out, "status = %.*s", TIDE_SLICE_ARGS(value));
        return;
    }
    tide_buf_str(&regex, "(?is).*");
    tide__regex_literal(value, &regex);
    tide_buf_str(&regex, ".*");
    print_field(key, out);
    tide_buf_str(out, " =~ ");
    tide_print_quoted(out, tide_buf_view(&regex));
    out->failed |= regex.failed;
    tide_buf_deinit(&regex);
    if ((is_boolean || tide_number_parse_i64(value, &integer)) && !is_word(key, "name") &&
        !tide_slice_starts(key, TIDE_SLICE("root."))) {
        tide_buf_str(out, " || ");
        print_field(key, out);
        tide_buf_printf(out, " = %.*s", TIDE_SLICE_ARGS(value));
    }
}

/* Reads the value at the start of logfmt text: a word, or a string in quotes. */
static enum tide_err read_value(struct call *call, struct tide_reader *r, struct tide_slice *out)
{
    const struct tide_slice text = r->rest;
    size_t len = 1;

    if (!tide_slice_starts(text, TIDE_SLICE("\""))) {
        len = tide_slice_find(text, TIDE_SLICE(" "));
        *out = tide_get_slice(r, len < text.len ? len : text.len);
        return TIDE_OK;
    }
    while (len < text.len && text.ptr[len] != '"')
        len += text.ptr[len] == '\\' ? 2 : 1;
    if (len >= text.len)
        return TIDE_ERR_INVALID;
    return tide_unicode_unquote(tide_get_slice(r, len + 1), call->memory.arena, out);
}

/* Prints a span filter for each tag, so different spans of a trace may have them. */
static enum tide_err print_tags(struct call *call, struct tide_buf *out)
{
    struct tide_reader r = tide_reader(tide_slice_trim(tide__param_text(call, "tags")));

    while (r.rest.len > 0) {
        const size_t equals = tide_slice_find(r.rest, TIDE_SLICE("="));
        const struct tide_slice key = tide_get_slice(&r, equals);
        struct tide_slice value;

        if (tide_get_byte(&r) != '=' || key.len == 0 ||
            tide_slice_find(key, TIDE_SLICE(" ")) != SIZE_MAX ||
            read_value(call, &r, &value) != TIDE_OK)
            return tide__param_invalid(call, "tags", "logfmt, such as a=b c=\"d e\"");
        tide_buf_str(out, out->len > 0 ? " && { " : "{ ");
        print_tag(key, value, out);
        tide_buf_str(out, " }");
        r.rest = tide_slice_trim(r.rest);
    }
    return TIDE_OK;
}

/* Translates the parameters tags, minDuration and maxDuration. */
static enum tide_err translate(struct call *call, struct tide_buf *out)
{
    int64_t min_ns = 0, max_ns = 0;
    enum tide_err err =
        tide__traces_durations(call, "minDuration", "maxDuration", &min_ns, &max_ns);

    if (err == TIDE_OK)
        err = print_tags(call, out);
    if (min_ns > 0)
        tide_buf_printf(out, "%s{ trace:duration >= %lldns }", out->len > 0 ? " && " : "",
                        (long long)min_ns);
    if (max_ns > 0)
        tide_buf_printf(out, "%s{ trace:duration <= %lldns }", out->len > 0 ? " && " : "",
                        (long long)max_ns);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Responses ---- */

static void write_set(struct response *response, const struct tide_traces_span_set *set)
{
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide_json_field_array(json, "spans");
    for (size_t i = 0; i < set->span_count; i++) {
        const struct tide_traces_set_span *span = &set->spans[i];

        tide_json_object_begin(json);
        tide__json_span_id(json, "spanID", span->id);
        tide_json_field_string(json, "name", span->name);
        tide__json_field_int64(json, "startTimeUnixNano", span->start_ns);
        tide__json_field_int64(json, "durationNanos", span->duration_ns);
        tide__otlp_write_attributes(response, "attributes", span->attributes);
        tide_json_object_end(json);
        tide__response_flush(response);
    }
    tide_json_array_end(json);
    tide_json_field_u64(json, "matched", set->matched);
    tide__otlp_write_attributes(response, "attributes", set->attributes);
    tide_json_object_end(json);
}

static void write_summary(struct response *response, const struct tide_traces_summary *summary)
{
    const int64_t duration_ms = summary->duration_ns / TIDE_NS_PER_MS;
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide__json_trace_id(json, "traceID", summary->id, false);
    tide_json_field_string(json, "rootServiceName",
                           summary->has_root ? summary->root_service
                                             : TIDE_SLICE("<root span not yet received>"));
    tide_json_field_string(json, "rootTraceName", summary->root_name);
    tide__json_field_int64(json, "startTimeUnixNano", summary->start_ns);
    tide_json_field_i64(json, "durationMs", duration_ms < UINT32_MAX ? duration_ms : UINT32_MAX);
    /* For older clients. Grafana ignores spanSets if this is there. */
    if (summary->set_count == 1) {
        tide_json_key_str(json, "spanSet");
        write_set(response, summary->sets);
    }
    tide_json_field_array(json, "spanSets");
    for (size_t i = 0; i < summary->set_count; i++)
        write_set(response, &summary->sets[i]);
    tide_json_array_end(json);
    tide_json_field_object(json, "serviceStats");
    for (size_t i = 0; i < summary->service_count; i++) {
        tide_json_key(json, summary->services[i].service);
        tide_json_object_begin(json);
        tide_json_field_u64(json, "spanCount", summary->services[i].span_count);
        tide_json_field_u64(json, "errorCount", summary->services[i].error_count);
        tide_json_object_end(json);
    }
    tide_json_object_end(json);
    tide_json_object_end(json);
    tide__response_flush(response);
}

static enum tide_err search(struct call *call, struct tide_buf *translated,
                            struct tide_traces_result **out)
{
    struct traces_request request = {.kind = TIDE__TRACES_SEARCH,
                                     .search.spans_per_set_max = SPANS_PER_SET};
    enum tide_err err = tide__tempo_params(call, &request.params);

    if (err == TIDE_OK)
        err = tide__traces_limit(call, "limit", LIMIT, &request.search.limit);
    if (err == TIDE_OK)
        err = tide__tempo_count(call, "spss", &request.search.spans_per_set_max);
    if (request.search.spans_per_set_max == 0) /* As in Tempo, this means no limit. */
        request.search.spans_per_set_max = TIDE_TRACES_LIMIT_MAX;
    if (err == TIDE_OK && request.params.expr.len > 0 && tide__blocks_some(call))
        err = tide__blocked_check(call, request.params.expr); /* Before durations change it. */
    if (err == TIDE_OK)
        err = translate(call, translated);
    if (err != TIDE_OK)
        return err;
    if (request.params.expr.len > 0 && tide__param_text(call, "tags").len > 0)
        return tide_diag_err(
            &call->diag, TIDE_ERR_INVALID,
            "the parameter q cannot be combined with tags: put their conditions into the query");
    /* A condition on the trace passes all of its spans to the query, or none. */
    if (request.params.expr.len > 0 && translated->len > 0)
        tide_buf_str(translated, " | ");
    tide_buf_slice(translated, request.params.expr);
    request.params.expr = tide_buf_view(translated);
    return translated->failed ? TIDE_ERR_NO_MEMORY : tide__traces_run(call, &request, out);
}

enum tide_err tide__tempo_search(struct call *call)
{
    struct tide_traces_result *result = NULL;
    struct tide_buf translated = {0};
    struct response response;
    enum tide_err err = search(call, &translated, &result);

    tide_buf_deinit(&translated);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(result != NULL);
    tide__tempo_response_begin(&response, call, result, SUMMARY_CUT);
    tide_json_field_array(&response.json, "traces");
    for (size_t i = 0; i < result->summary_count; i++)
        write_summary(&response, &result->summaries[i]);
    tide_json_array_end(&response.json);
    return tide__tempo_response_end(&response, result);
}
