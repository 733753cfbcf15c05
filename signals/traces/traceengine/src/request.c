#include "request_private.h"

#include "tide/proto/proto.h"

#include "traces.pb-c.h"

#include <stdckdint.h>

static bool has_whole_steps(const struct tide__traces_request *request)
{
    int64_t length_ns;

    /* Widening the range adds up to two steps. */
    return request->step_ns > 0 && request->start_ns > -request->step_ns &&
           !ckd_sub(&length_ns, request->end_ns, request->start_ns) && length_ns > 0 &&
           length_ns % request->step_ns == 0 &&
           length_ns / request->step_ns <= TIDE_TRACES_STEPS_MAX + 2;
}

enum tide_err tide__traces_request_check(const struct tide__traces_request *request,
                                         struct tide_diag *diag)
{
    const enum tide__traces_kind kind = request->kind;
    const bool needs_limit =
        kind == TIDE__SEARCH || kind == TIDE__TAG_NAMES || kind == TIDE__TAG_VALUES;

    if ((kind != TIDE__MATCHES && request->limit > TIDE_TRACES_LIMIT_MAX) ||
        (needs_limit && request->limit == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the limit must be from 1 to %u",
                             TIDE_TRACES_LIMIT_MAX);
    if (kind == TIDE__METRIC ? !has_whole_steps(request)
                             : request->start_ns < 0 || request->end_ns < request->start_ns)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the start must not be before 1970, nor the end before the start");
    if (request->per_trace.spans_max == 0 || request->per_trace.bytes_max == 0 ||
        !tide_attributes_are_valid(request->tags))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the request is incomplete");
    return TIDE_OK;
}

enum tide_err tide__traces_request_write(const struct tide__traces_request *request,
                                         struct tide_buf *out)
{
    Traces__Query query;

    traces__query__init(&query);
    query.kind = (Traces__Query__Kind)request->kind;
    query.expr = tide_proto_bytes(request->expr);
    query.start_ns = request->start_ns;
    query.end_ns = request->end_ns;
    query.threads_max = request->threads_max;
    query.spans_per_trace_max = request->per_trace.spans_max;
    query.bytes_per_trace_max = request->per_trace.bytes_max;
    query.reads_expired = request->reads_expired;
    query.id_high = request->id.hi;
    query.id_low = request->id.lo;
    query.limit = request->limit;
    query.spans_per_set_max = request->spans_per_set_max;
    query.whole_traces = request->whole_traces;
    query.has_filter = request->has_filter;
    query.service = tide_proto_bytes(request->service);
    query.name = tide_proto_bytes(request->name);
    query.duration_min_ns = request->duration_min_ns;
    query.duration_max_ns = request->duration_max_ns;
    query.tags = tide_proto_bytes(request->tags);
    query.scopes = request->scopes;
    query.tag = tide_proto_bytes(request->tag);
    query.fine_quantiles = request->fine_quantiles;
    query.extrapolates = request->extrapolates;
    query.metric_index = request->metric_index;
    query.step_ns = request->step_ns;
    tide_proto_write(&query, out);
    return tide_buf_ok(out);
}

enum tide_err tide__traces_request_read(struct tide_slice message, struct tide_arena *arena,
                                        struct tide__traces_request *out)
{
    enum tide_err err;
    const Traces__Query *query = tide_proto_read(&traces__query__descriptor, message, arena, &err);

    if (query == NULL)
        return err;
    if ((unsigned)query->kind > TIDE__MATCHES)
        return TIDE_ERR_UNSUPPORTED;
    *out = (struct tide__traces_request){
        .kind = (enum tide__traces_kind)query->kind,
        .expr = tide_proto_slice(query->expr),
        .start_ns = query->start_ns,
        .end_ns = query->end_ns,
        .threads_max = query->threads_max,
        .per_trace = {query->spans_per_trace_max, query->bytes_per_trace_max},
        .reads_expired = query->reads_expired != 0,
        .id = {query->id_high, query->id_low},
        .limit = query->limit,
        .spans_per_set_max = query->spans_per_set_max,
        .whole_traces = query->whole_traces != 0,
        .has_filter = query->has_filter != 0,
        .service = tide_proto_slice(query->service),
        .name = tide_proto_slice(query->name),
        .duration_min_ns = query->duration_min_ns,
        .duration_max_ns = query->duration_max_ns,
        .tags = tide_proto_slice(query->tags),
        .scopes = query->scopes,
        .tag = tide_proto_slice(query->tag),
        .fine_quantiles = query->fine_quantiles != 0,
        .extrapolates = query->extrapolates != 0,
        .metric_index = query->metric_index,
        .step_ns = query->step_ns};
    return tide__traces_request_check(out, NULL) == TIDE_OK ? TIDE_OK : TIDE_ERR_CORRUPT;
}
