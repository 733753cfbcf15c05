#include "job_private.h"

#include "range/leaf_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/logengine/read_ops.h"
#include "tide/model/tenant_federation.h"
#include "tide/promql/logs.h"

#include <pthread.h>

enum tide_err tide__job_stream(const struct tide__job *job, struct tide_arena *scratch,
                               struct tide_labels *stream)
{
    if (!job->request->is_federated)
        return TIDE_OK;
    tide_arena_reset(scratch);
    return tide_tenant_federation_labels(*stream, job->request->tenant, scratch, stream);
}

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

/* Sets job->select. Returns TIDE_END if a matcher excludes the tenant. */
static enum tide_err select_streams(struct tide__job *job, const struct tide_logql_log *log)
{
    const struct tide__request *request = job->request;
    enum tide_err err = TIDE_OK;
    struct tide_matcher *matchers =
        tide__memory_array(&job->memory, log->matcher_count, sizeof(*matchers), &err);

    if (matchers == NULL)
        return err;
    job->select = (struct tide_logs_select){.tenant = request->tenant,
                                            .shards = request->shards,
                                            .shard_count = request->shard_count,
                                            .matchers = matchers,
                                            .start_ns = request->start_ns,
                                            .end_ns = request->end_ns,
                                            .limits = job->limits};
    for (size_t i = 0; i < log->matcher_count; i++) {
        const struct tide_matcher *matcher = &log->matchers[i];

        if (!request->is_federated || !tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_TENANT)))
            matchers[job->select.matcher_count++] = *matcher;
        else if (!tide_matcher_match(matcher, request->tenant))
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
    err = tide__record_send(job->sink, &record);
    tide_buf_deinit(&record);
    return err;
}

static enum tide_err attempt(struct tide__job job)
{
    const int64_t clock_ms = tide_clock_wall_ms();
    enum tide_err err = tide__memory_init(&job.memory, job.limits);

    if (err == TIDE_OK)
        err = run(&job);
    if (err == TIDE_OK)
        err = send_stats(&job, clock_ms);
    if (err == TIDE_ERR_LIMIT)
        tide_diag_set(job.diag, "query exceeded the memory limit");
    tide_logql_release(&job.query);
    tide__memory_deinit(&job.memory);
    return err;
}

/* ---- Missing shards ---- */

/* A source may report a shard after it has passed some of its entries, if a block cannot be read.
 */
struct tide__lost_shards {
    struct tide__sink sink; /* The caller's, like the next two. */
    void (*missing)(void *context, uint32_t shard, enum tide_err why, const char *detail);
    void *missing_context;
    atomic_bool is_stale; /* A shard of this attempt was lost. Relaxed: it orders nothing. */

    pthread_mutex_t lock; /* Guards the members below, and the calls of `missing`. */
    uint32_t *left;       /* The shards that are not lost. */
    size_t left_count;
};

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct tide__lost_shards *lost = context;
    size_t kept = 0;

    pthread_mutex_lock(&lost->lock);
    for (size_t i = 0; i < lost->left_count; i++)
        if (lost->left[i] != shard)
            lost->left[kept++] = lost->left[i];
    if (kept < lost->left_count) {
        atomic_store_explicit(&lost->is_stale, true, memory_order_relaxed);
        lost->missing(lost->missing_context, shard, why, detail);
    }
    lost->left_count = kept;
    pthread_mutex_unlock(&lost->lock);
}

static bool is_stale(struct tide__lost_shards *lost)
{
    return lost != NULL && atomic_load_explicit(&lost->is_stale, memory_order_relaxed);
}

enum tide_err tide__job_check_shards(const struct tide__job *job)
{
    return is_stale(job->lost) ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

static enum tide_err pass_unless_stale(void *context, struct tide_slice record)
{
    struct tide__lost_shards *lost = context;

    return is_stale(lost) ? TIDE_ERR_UNAVAILABLE : lost->sink.take(lost->sink.context, record);
}

/* Starts the job again, with fewer shards, until none goes missing. */
static enum tide_err attempt_until_complete(struct tide__job job)
{
    struct tide__request request = *job.request;
    struct tide_diag why, *diag = job.diag;
    uint32_t *shards = tide_mem_array(2 * request.shard_count, sizeof(*shards));
    struct tide__lost_shards lost = {.sink = job.sink,
                                     .missing = job.limits->missing,
                                     .missing_context = job.limits->missing_context,
                                     .left_count = request.shard_count};
    enum tide_err err;

    if (shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    lost.left = shards + request.shard_count;
    memcpy(lost.left, request.shards, request.shard_count * sizeof(*shards));
    request.shards = shards;
    job.request = &request;
    job.lost = &lost;
    job.sink = (struct tide__sink){pass_unless_stale, &lost};
    job.diag = &why;
    job.limits->missing = on_missing;
    job.limits->missing_context = &lost;
    pthread_mutex_init(&lost.lock, NULL);
    do {
        request.shard_count = lost.left_count;
        memcpy(shards, lost.left, lost.left_count * sizeof(*shards));
        lost.is_stale = false;
        why.text[0] = '\0';
        err = request.shard_count == 0 ? TIDE_OK : attempt(job);
    } while (is_stale(&lost));
    pthread_mutex_destroy(&lost.lock);
    job.limits->missing = lost.missing;
    job.limits->missing_context = lost.missing_context;
    tide_mem_free(shards);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

enum tide_err tide__job_execute(const struct tide_logs_local *local,
                                const struct tide__request *request,
                                struct tide_query_limits *limits, struct tide__sink sink,
                                struct tide_diag *diag)
{
    struct tide__job job = {.local = local,
                            .request = request,
                            .limits = limits,
                            .sink = sink,
                            .diag = diag,
                            .threads = tide_engine_threads(local->engine)};

    if (request->threads_max > 0 && request->threads_max < job.threads)
        job.threads = request->threads_max;
    if (job.threads > TIDE__THREADS_MAX)
        job.threads = TIDE__THREADS_MAX;
    return request->shards != NULL && limits->missing != NULL ? attempt_until_complete(job)
                                                              : attempt(job);
}

/* ---- Requests of other processes ---- */

static enum tide_err send_result(void *context, struct tide_slice record)
{
    const struct tide_read_request *read = context;

    tide__result_write(record, read->results);
    return read->flush(read->context);
}

/* Implements tide_query_limits.stalled. The querier repeats the request, which meanwhile holds none
 * of the threads that queries over metrics need. */
static bool give_up(void *context)
{
    (void)context;
    return false;
}

static enum tide_err serve(const void *source, const struct tide_read_request *read,
                           struct tide_read_cursor *out, struct tide_diag *diag)
{
    struct tide_read_request responder = *read;
    struct tide__request request;
    const enum tide_err err = tide__request_read(read->message, read->arena, &request);

    out->operation = "read logs";
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "cannot read the request for logs: %s", tide_err_text(err));
    request.tenant = read->tenant;
    request.shards = read->shards;
    request.shard_count = read->shard_count;
    read->limits->stalled = give_up;
    return tide__job_execute(source, &request, read->limits,
                             (struct tide__sink){send_result, &responder}, diag);
}

const struct tide_read_ops tide_logs_read_ops = {.open = serve};
