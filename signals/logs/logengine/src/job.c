#include "job_private.h"

#include "range/leaf_private.h"

#include "tide/base/clock.h"
#include "tide/logengine/read_ops.h"
#include "tide/model/tenant_federation.h"

/* Parses the request's query. Returns its selector, or NULL and an error. */
static const struct tide_logql_log *parse(struct tide__job *job, enum tide_err *err)
{
    const struct tide__request *request = job->request;
    struct tide_arena *arena = job->memory.arena;
    struct tide__leaf leaf;

    if (request->kind != TIDE__AGGREGATE) {
        *err = tide_logql_parse_log(request->expr, TIDE_LOGQL_ANY_MATCHERS, job->limits, arena,
                                    &job->query, job->diag);
        return *err == TIDE_OK ? &job->query.root->u.log : NULL;
    }
    *err = tide_logql_parse(request->expr, job->limits, arena, &job->query, job->diag);
    if (*err != TIDE_OK)
        return NULL;
    if (tide__leaf_of(job->query.root, &leaf))
        return &leaf.range->log;
    *err = tide_diag_err(job->diag, TIDE_ERR_UNSUPPORTED, "the query is no range aggregation");
    return NULL;
}

/* Sets job->select. Returns TIDE_END if a matcher excludes the tenant. This is the only place that
 * decides which streams a restricted user sees. */
static enum tide_err select_streams(struct tide__job *job, const struct tide_logql_log *log)
{
    const struct tide__request *request = job->request;
    struct tide_policy_selector allowed = {NULL, 0};
    struct tide_matcher *matchers;
    enum tide_err err = tide_policy_init(&job->policy, request->tenant, job->diag);

    if (err != TIDE_OK)
        return err;
    if (job->policy.selector_count > 1)
        return tide_diag_err(job->diag, TIDE_ERR_CORRUPT,
                             "the request has several policy selectors");
    if (job->policy.restricts)
        allowed = job->policy.selectors[0];
    matchers = tide_query_memory_array(&job->memory, allowed.matcher_count + log->matcher_count,
                                       sizeof(*matchers), &err);
    if (matchers == NULL)
        return err;
    tide_copy(matchers, allowed.matchers, allowed.matcher_count * sizeof(*matchers));
    job->select = (struct tide_logs_select){.tenant = tide_policy_tenant_name(request->tenant),
                                            .shards = request->shards,
                                            .shard_count = request->shard_count,
                                            .matchers = matchers,
                                            .matcher_count = allowed.matcher_count,
                                            .start_ns = request->start_ns,
                                            .end_ns = request->end_ns,
                                            .misses_late_entries = &job->misses_late_entries,
                                            .reads_expired = request->kind == TIDE__MATCHES,
                                            .limits = job->limits};
    for (size_t i = 0; i < log->matcher_count; i++) {
        const struct tide_matcher *matcher = &log->matchers[i];

        if (!request->is_federated || !tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_TENANT)))
            matchers[job->select.matcher_count++] = *matcher;
        else if (!tide_matcher_match(matcher, job->select.tenant))
            return TIDE_END;
    }
    return TIDE_OK;
}

static enum tide_err run(struct tide__job *job)
{
    enum tide_err err;
    const struct tide_logql_log *log = parse(job, &err);

    if (log != NULL)
        err = select_streams(job, log);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    switch (job->request->kind) {
    case TIDE__HITS:
        return tide__job_hits(job);
    case TIDE__AGGREGATE:
        return tide__job_aggregate(job);
    case TIDE__VOLUMES:
        return tide__job_volumes(job);
    case TIDE__MATCHES:
        return tide__job_matches(job);
    case TIDE__PATTERNS:
        return tide__job_patterns(job);
    default:
        return tide__job_labels(job);
    }
}

static enum tide_err send_stats(const struct tide__job *job, int64_t clock_ms)
{
    struct tide_buf record = {0};
    enum tide_err err;

    tide_buf_byte(&record, TIDE__RECORD_STATS);
    tide_buf_uvarint(&record, job->stats.parts);
    tide_buf_uvarint(&record, job->stats.lines);
    tide_buf_uvarint(&record, job->stats.bytes);
    tide_buf_uvarint(&record, job->stats.matches);
    tide_buf_uvarint(&record, (uint64_t)clock_ms);
    tide_buf_uvarint(&record, job->stats.estimated_lines);
    tide_buf_byte(&record, job->misses_late_entries);
    err = tide_record_send(job->sink, &record);
    tide_buf_deinit(&record);
    return err;
}

enum tide_err tide__log_job_run(void *context, const struct tide_job *shared)
{
    const struct tide__task *task = context;
    const int64_t clock_ms = tide_clock_wall_ms();
    struct tide__request request = *task->request;
    struct tide__job job = {
        .local = task->local,
        .request = &request,
        .shared = shared,
        .limits = shared->limits,
        .sink = shared->sink,
        .diag = shared->diag,
        .threads = tide_scan_threads(
            tide_thread_pool_threads(tide_engine_pool(task->local->engine)), request.threads_max)};
    enum tide_err err = tide_query_memory_init(&job.memory, job.limits);

    request.tenant = shared->tenant;
    request.shards = shared->shards;
    request.shard_count = shared->shard_count;
    if (err == TIDE_OK)
        err = run(&job);
    if (err == TIDE_OK)
        err = send_stats(&job, clock_ms);
    if (err == TIDE_ERR_LIMIT)
        tide_diag_set(job.diag, "query exceeded the memory limit");
    tide_logql_release(&job.query);
    tide_policy_deinit(&job.policy);
    tide_query_memory_deinit(&job.memory);
    return err;
}

static enum tide_err serve(const void *source, const struct tide_read_request *read,
                           struct tide_read_cursor *out, struct tide_diag *diag)
{
    struct tide__request request;
    struct tide__task task = {source, &request};
    const enum tide_err err = tide__request_read(read->message, read->arena, &request);

    out->operation = "read logs";
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "cannot read the request for logs: %s", tide_err_text(err));
    return tide_job_serve(read, (struct tide_job_runner){tide__log_job_run, &task}, diag);
}

const struct tide_read_ops tide_logs_read_ops = {.open = serve};
