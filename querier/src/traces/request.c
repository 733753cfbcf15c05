/* Requests to the engine for traces: their parameters, the limits of tenants, and retries. */
#include "traces_private.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"

#include <ctype.h>

TIDE_HISTOGRAM_SECONDS(lookup_seconds, "tide_querier_query_duration_seconds",
                       "kind=\"trace_by_id\"",
                       "Duration of query evaluation, excluding sending the response.");
TIDE_HISTOGRAM_SECONDS(search_seconds, "tide_querier_query_duration_seconds",
                       "kind=\"trace_search\"",
                       "Duration of query evaluation, excluding sending the response.");
TIDE_HISTOGRAM_SECONDS(metrics_seconds, "tide_querier_query_duration_seconds",
                       "kind=\"traceql_metrics\"",
                       "Duration of query evaluation, excluding sending the response.");
TIDE_COUNTER(spans_read, "tide_querier_spans_read_total", "", "Spans that queries read.");

/* ---- Parameters ---- */

enum tide_err tide__traces_limit(struct call *call, const char *name, uint32_t fallback,
                                 uint32_t *out)
{
    const uint64_t own = call->bounds.traces_max;
    const uint64_t max = own > 0 && own < TIDE_TRACES_LIMIT_MAX ? own : TIDE_TRACES_LIMIT_MAX;
    uint64_t limit = 0;
    enum tide_err err = tide_http_api_param_limit(call->x, name, &limit, &call->diag);

    if (err != TIDE_OK)
        return err;
    if (limit > max) {
        call->refused_by = "max_search_limit";
        return tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                             "the search asks for %llu traces, and the limit is %llu "
                             "(max_search_limit in traces or limits.tenants)",
                             (unsigned long long)limit, (unsigned long long)max);
    }
    *out = (uint32_t)(limit > 0 ? limit : fallback < max ? fallback : max);
    return TIDE_OK;
}

static enum tide_err read_duration(struct call *call, const char *name, int64_t *ns)
{
    const struct tide_slice text = tide__param_text(call, name);

    *ns = 0;
    if (text.len > 0 && (!tide_units_parse_duration(text, ns) || *ns < 0))
        return tide__param_invalid(call, name, "a duration such as 1.5s or 100ms");
    return TIDE_OK;
}

enum tide_err tide__traces_durations(struct call *call, const char *min_name, const char *max_name,
                                     int64_t *min_ns, int64_t *max_ns)
{
    enum tide_err err = read_duration(call, min_name, min_ns);

    if (err == TIDE_OK)
        err = read_duration(call, max_name, max_ns);
    if (err == TIDE_OK && *max_ns > 0 && *max_ns < *min_ns)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "%s must not be less than %s", max_name,
                             min_name);
    return err;
}

void tide__regex_literal(struct tide_slice text, struct tide_buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < 0x80 && ispunct(text.ptr[i]))
            tide_buf_byte(out, '\\');
        tide_buf_byte(out, text.ptr[i]);
    }
}

/* ---- Running ---- */

static enum tide_err admit(struct call *call, const struct traces_request *request)
{
    const struct tide_traces_params *params = &request->params;
    enum tide_err err = TIDE_OK;

    /* Without its shard, a trace would look as if it did not exist. */
    if (request->kind == TIDE__TRACES_LOOKUP)
        return TIDE_OK;
    if (request->kind != TIDE__TRACES_OPERATIONS) /* They come from indexes. */
        err = tide__range_check(call, (params->end_ns - params->start_ns) / TIDE_NS_PER_MS);
    if (err == TIDE_OK && params->expr.len > 0 && tide__blocks_some(call))
        err = tide__blocked_check(call, params->expr);
    return err == TIDE_OK ? tide__call_partial(call) : err;
}

static enum tide_err run_once(struct call *call, const struct traces_request *request,
                              struct tide_traces_result **out, struct tide_diag *diag)
{
    struct tide_traces_engine *engine = call->querier->options.traces;
    const struct tide_traces_params *params = &request->params;
    struct tide_query_limits *limits = &call->limits;

    switch (request->kind) {
    case TIDE__TRACES_LOOKUP:
        return tide_traces_lookup(engine, params, request->id, limits, out, diag);
    case TIDE__TRACES_OPERATIONS:
        return tide_traces_operations(engine, params, request->name, limits, out, diag);
    case TIDE__TRACES_SEARCH:
        return tide_traces_search(engine, params, &request->search, limits, out, diag);
    case TIDE__TRACES_TAG_NAMES:
        return tide_traces_tag_names(engine, params, request->scopes, request->limit, limits, out,
                                     diag);
    case TIDE__TRACES_TAG_VALUES:
        return tide_traces_tag_values(engine, params, request->name, request->limit, limits, out,
                                      diag);
    case TIDE__TRACES_DEPENDENCIES:
        return tide_traces_dependencies(engine, params, limits, out, diag);
    case TIDE__TRACES_METRICS:
    default:
        return tide_traces_metrics(engine, params, &request->metrics, limits, out, diag);
    }
}

static void observe(const struct traces_request *request, const struct tide_traces_result *result,
                    int64_t ns)
{
    tide_metric_add(&spans_read, (int64_t)result->stats.spans);
    if (request->kind == TIDE__TRACES_LOOKUP)
        tide_metric_observe(&lookup_seconds, (double)ns / 1e9);
    else if (request->kind == TIDE__TRACES_SEARCH)
        tide_metric_observe(&search_seconds, (double)ns / 1e9);
    else if (request->kind == TIDE__TRACES_METRICS)
        tide_metric_observe(&metrics_seconds, (double)ns / 1e9);
}

enum tide_err tide__traces_run(struct call *call, struct traces_request *request,
                               struct tide_traces_result **out)
{
    const int64_t begun_ns = tide_clock_mono_ns();
    struct tide_diag diag = {{0}};
    enum tide_err err = admit(call, request);

    if (err != TIDE_OK)
        return err;
    request->params.tenant = call->tenant;
    request->params.threads_max = tide__call_threads(call);
    request->params.per_trace = call->bounds.per_trace;
    do {
        diag.text[0] = '\0';
        err = run_once(call, request, out, &diag);
    } while (tide__call_retry(call, &err, &diag));
    if (err != TIDE_OK)
        return tide__evaluation_error(call, err, &diag);
    observe(request, *out, tide_clock_mono_ns() - begun_ns);
    return TIDE_OK;
}

enum tide_err tide__traces_lookup(struct call *call, struct tide_slice text,
                                  struct tide_traces_result **out)
{
    struct traces_request request = {.kind = TIDE__TRACES_LOOKUP, .params.end_ns = INT64_MAX};

    if (!tide_trace_id_parse(text, &request.id))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "\"%.*s\" is not a trace id of up to 32 hexadecimal digits",
                             TIDE_SLICE_ARGS(tide_slice_cut_utf8(text, 100)));
    return tide__traces_run(call, &request, out);
}

enum tide_err tide__traces_get(struct call *call, struct tide_traces_result **out)
{
    enum tide_err err = tide__traces_lookup(call, tide_http_path_arg(call->x), out);

    if (err != TIDE_OK || (*out)->trace_count > 0)
        return err;
    tide_traces_result_free(*out);
    *out = NULL;
    err = tide__call_require_complete(call);
    return err != TIDE_OK ? err : tide_diag_err(&call->diag, TIDE_ERR_NOT_FOUND, "trace not found");
}

const char *tide__trace_why_partial(const struct call *call, const struct tide_trace *trace)
{
    if (trace != NULL && trace->is_truncated)
        return TIDE__TRACE_TRUNCATED;
    return atomic_load(&call->limits.is_incomplete) ? TIDE__STILL_REPLAYING : NULL;
}

void tide__traces_response_end(struct response *response, const struct tide_traces_result *result)
{
    /* A truncated trace may also be missing from a search, for the spans that it has lost. */
    bool is_truncated = result->stats.truncated > 0;

    for (size_t i = 0; i < result->trace_count; i++)
        is_truncated |= result->traces[i].is_truncated;
    for (size_t i = 0; i < result->summary_count; i++)
        is_truncated |= result->summaries[i].is_truncated;
    if (result->stats.damaged_blocks > 0)
        tide__response_end(
            response,
            &TIDE_SLICE("some blocks are damaged or lost: names that only they have are missing"),
            1, NULL, 0);
    else
        tide__response_end(response, &TIDE_SLICE(TIDE__TRACES_TRUNCATED), is_truncated, NULL, 0);
}
