#include "job_private.h"

#include "tide/scatter/scan.h"
#include "tide/tracechunk/chunk.h"
#include "tide/traceengine/read_ops.h"

/* The evaluator counts spans in 32 bits. */
#define SPANS_PER_TRACE_MAX ((size_t)1 << 29)

enum tide_err tide__traces_job_parse(struct tide__traces_job *job)
{
    const enum tide_err err = tide_traceql_parse(job->request->expr, job->shared->limits,
                                                 job->memory.arena, &job->query, job->shared->diag);

    if (err == TIDE_OK &&
        (job->request->kind == TIDE__METRIC ? job->request->metric_index >= job->query.metric_count
                                            : job->query.metric_count > 0))
        return tide_diag_err(job->shared->diag, TIDE_ERR_INVALID,
                             "the query does not fit the request");
    return err == TIDE_OK ? tide_query_memory_charge(&job->memory, 0) : err;
}

static enum tide_err send_stats(const struct tide__traces_job *job)
{
    struct tide_buf *record = &job->workers[0].buffers[0];

    tide_buf_reset(record);
    tide_buf_byte(record, TIDE__RECORD_STATS);
    tide_buf_uvarint(record, job->stats.parts);
    tide_buf_uvarint(record, job->stats.traces);
    tide_buf_uvarint(record, job->stats.spans);
    tide_buf_uvarint(record, job->stats.bytes);
    tide_buf_uvarint(record, job->stats.truncated);
    tide_buf_byte(record, job->is_partial);
    tide_buf_uvarint(record, job->stats.damaged_blocks);
    return tide_record_send(job->shared->sink, record);
}

static enum tide_err job_init(struct tide__traces_job *job)
{
    const struct tide__traces_request *request = job->request;
    const struct tide_job *shared = job->shared;
    enum tide_err err = tide_query_memory_init(&job->memory, shared->limits);

    job->select =
        (struct tide_traces_select){.tenant = shared->tenant,
                                    .shards = shared->shards,
                                    .shard_count = shared->shard_count,
                                    .start_ns = request->start_ns < 0 ? 0 : request->start_ns,
                                    .end_ns = request->end_ns,
                                    .per_trace = request->per_trace,
                                    .reads_expired = request->reads_expired,
                                    .limits = shared->limits};
    if (job->select.per_trace.spans_max > SPANS_PER_TRACE_MAX)
        job->select.per_trace.spans_max = SPANS_PER_TRACE_MAX;
    job->threads =
        request->kind == TIDE__SEARCH || request->kind >= TIDE__TAG_NAMES
            ? tide_scan_threads(tide_thread_pool_threads(job->local->pool), request->threads_max)
            : 1;
    job->workers = tide_query_memory_array(&job->memory, job->threads, sizeof(*job->workers), &err);
    for (unsigned i = 0; job->workers != NULL && err == TIDE_OK && i < job->threads; i++) {
        err = tide_query_memory_init(&job->workers[i].memory, shared->limits);
        if (err == TIDE_OK)
            err = tide_traceql_evaluator_new(shared->limits, &job->workers[i].evaluator);
    }
    return err;
}

static void job_deinit(struct tide__traces_job *job)
{
    for (unsigned i = 0; job->workers != NULL && i < job->threads; i++) {
        struct tide__traces_worker *worker = &job->workers[i];

        tide_traceql_evaluator_free(worker->evaluator);
        tide_map_clear(&worker->table, NULL);
        tide_query_memory_deinit(&worker->memory);
        tide_buf_deinit(&worker->buffers[0]);
        tide_buf_deinit(&worker->buffers[1]);
        tide_traces_encoder_free(worker->encoder);
    }
    tide_traceql_release(&job->query);
    tide_query_memory_deinit(&job->memory);
}

enum tide_err tide__traces_job_run(void *context, const struct tide_job *shared)
{
    static enum tide_err (*const kinds[])(struct tide__traces_job *) = {
        [TIDE__LOOKUP] = tide__traces_job_lookup,
        [TIDE__SEARCH] = tide__traces_job_search,
        [TIDE__OPERATIONS] = tide__traces_job_operations,
        [TIDE__TAG_NAMES] = tide__traces_job_tags,
        [TIDE__TAG_VALUES] = tide__traces_job_tags,
        [TIDE__DEPENDENCIES] = tide__traces_job_dependencies,
        [TIDE__METRIC] = tide__traces_job_metric,
        [TIDE__MATCHES] = tide__traces_job_matches};
    const struct tide__traces_task *task = context;
    struct tide__traces_job job = {
        .local = task->local, .request = task->request, .shared = shared};
    enum tide_err err = job_init(&job);

    if (err == TIDE_OK)
        err = kinds[job.request->kind](&job);
    if (err == TIDE_OK)
        err = send_stats(&job);
    if (err == TIDE_ERR_LIMIT)
        tide_diag_set(shared->diag, "query exceeded the memory limit");
    job_deinit(&job);
    return err;
}

static enum tide_err serve(const void *source, const struct tide_read_request *read,
                           struct tide_read_cursor *out, struct tide_diag *diag)
{
    struct tide__traces_request request;
    struct tide__traces_task task = {source, &request};
    const enum tide_err err = tide__traces_request_read(read->message, read->arena, &request);

    out->operation = "read traces";
    return err == TIDE_OK
               ? tide_job_serve(read, (struct tide_job_runner){tide__traces_job_run, &task}, diag)
               : tide_diag_err(diag, err, "cannot read the request for traces: %s",
                               tide_err_text(err));
}

const struct tide_read_ops tide_traces_read_ops = {.open = serve};
