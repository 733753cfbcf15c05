/* Whole traces: they travel as chunks, like spans everywhere else. The lookup by id. */
#include "engine_private.h"

#include "tide/tracechunk/builder.h"

/* A record must fit into a message between processes, so a larger trace is cut. */
#define RECORD_BYTES_MAX ((size_t)56 << 20)

enum tide_err tide__traces_spans_write(struct tide__traces_worker *worker,
                                       const struct tide_trace *trace, struct tide_buf *out)
{
    const struct tide_span *const end = trace->spans + trace->span_count;
    struct tide_trace piece = {.id = trace->id, .spans = trace->spans};

    if (worker->encoder == NULL && (worker->encoder = tide_traces_encoder_new()) == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; piece.spans < end && out->len < RECORD_BYTES_MAX; piece.spans += piece.span_count) {
        const struct tide_span *span = piece.spans;
        struct tide_traces_chunk chunk;
        enum tide_err err;

        for (size_t bytes = 0; span < end && bytes < TIDE_TRACES_CHUNK_BYTES_TARGET; span++)
            bytes += tide_span_bytes(span) + tide_span_resource_bytes(span->resource) +
                     tide_span_scope_bytes(span->scope);
        piece.span_count = (size_t)(span - piece.spans);
        err = tide_query_check(worker->memory.limits);
        if (err == TIDE_OK)
            err = tide_traces_encode(worker->encoder, &piece, 1, TIDE_FRAME_FAST, &chunk);
        if (err != TIDE_OK)
            return err;
        tide_buf_bytes(out, chunk.table);
        tide_buf_bytes(out, chunk.columns);
    }
    tide_buf_bytes(out, TIDE_SLICE(""));
    tide_buf_byte(out, trace->is_truncated || piece.spans < end);
    return tide_buf_ok(out);
}

static enum tide_err read_chunk(struct tide__traces_result *result, struct tide_trace_id id,
                                struct tide_traces_chunk chunk)
{
    const size_t before = tide_traces_builder_bytes(result->builder);
    struct tide_trace piece = {0};
    enum tide_err err = tide_traces_decoder_open(result->decoder, chunk, result->diag);

    if (err == TIDE_OK)
        err = tide_traces_decoder_check(result->decoder, result->diag);
    if (err == TIDE_OK)
        err = tide_traces_decoder_trace(result->decoder, 0, TIDE_SPAN_COLUMNS_ALL, &piece,
                                        result->diag);
    for (size_t i = 0; err == TIDE_OK && i < piece.span_count; i++)
        err = tide_traces_builder_add(result->builder, id, &piece.spans[i]);
    /* A builder takes about twice the size of its spans. */
    return err == TIDE_OK
               ? tide_query_memory_charge(&result->memory,
                                          2 * (tide_traces_builder_bytes(result->builder) - before))
               : err;
}

enum tide_err tide__traces_spans_read(struct tide__traces_result *result, struct tide_trace_id id,
                                      struct tide_reader *in, bool *is_truncated)
{
    struct tide_traces_chunk chunk = {.table = tide_get_bytes(in)};
    enum tide_err err = chunk.table.len > 0 ? TIDE_OK : TIDE_ERR_CORRUPT;

    if ((result->builder == NULL && (result->builder = tide_traces_builder_new()) == NULL) ||
        (result->decoder == NULL && (result->decoder = tide_traces_decoder_new()) == NULL))
        return TIDE_ERR_NO_MEMORY;
    for (; err == TIDE_OK && chunk.table.len > 0; chunk.table = tide_get_bytes(in)) {
        chunk.columns = tide_get_bytes(in);
        err = read_chunk(result, id, chunk);
    }
    *is_truncated |= tide_get_kind(in, 1) != 0;
    return err == TIDE_OK ? tide_get_end(in) : err;
}

/* ---- Lookup ---- */

static enum tide_err write_trace(void *context, const struct tide_trace *trace)
{
    struct tide__traces_job *job = context;
    struct tide_buf *record = &job->workers[0].buffers[0];
    enum tide_err err;

    tide__traces_stats_count(&job->stats, trace);
    tide_buf_byte(record, TIDE__RECORD_TRACE);
    err = tide__traces_spans_write(&job->workers[0], trace, record);
    return err == TIDE_OK ? tide_query_memory_charge(&job->memory, record->capacity) : err;
}

enum tide_err tide__traces_job_lookup(struct tide__traces_job *job)
{
    const struct tide_traces_source *source = job->local->source;
    struct tide_buf *record = &job->workers[0].buffers[0];
    enum tide_err err;

    job->select.hints.columns = TIDE_SPAN_COLUMNS_ALL;
    err = source->lookup(source->context, &job->select, job->request->id, write_trace, job,
                         job->shared->diag);
    return err == TIDE_OK && record->len > 0 ? tide_record_send(job->shared->sink, record) : err;
}

struct lookup {
    struct tide__traces_result *result;
    bool is_truncated;
};

static enum tide_err take_trace(void *context, struct tide_slice record)
{
    struct lookup *lookup = context;
    struct tide_reader in = tide_reader(record);

    return tide_get_byte(&in) == TIDE__RECORD_TRACE
               ? tide__traces_spans_read(lookup->result, lookup->result->request.id, &in,
                                         &lookup->is_truncated)
               : TIDE_ERR_CORRUPT;
}

enum tide_err tide_traces_lookup(struct tide_traces_engine *engine,
                                 const struct tide_traces_params *params, struct tide_trace_id id,
                                 struct tide_query_limits *limits, struct tide_traces_result **out,
                                 struct tide_diag *diag)
{
    struct lookup lookup = {0};
    struct tide__traces_result *result;
    struct tide_trace *trace;
    enum tide_err err = tide__traces_begin(engine, params, TIDE__LOOKUP, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    lookup.result = result;
    result->request.id = id;
    result->request.start_ns = 0;
    result->request.end_ns = INT64_MAX;
    err = tide__traces_fetch(result, (struct tide_record_sink){take_trace, &lookup});
    if (err == TIDE_OK && result->builder != NULL)
        err = tide_traces_builder_finish(result->builder, &result->base.traces,
                                         &result->base.trace_count);
    trace = tide_query_memory_array(&result->memory, 1, sizeof(*trace), &err);
    if (trace != NULL && result->base.trace_count > 0) {
        *trace = result->base.traces[0];
        trace->is_truncated = lookup.is_truncated;
        result->base.traces = trace;
    }
    return tide__traces_end(result, err, out);
}
