/* The side of the process that has the data. */
#include "tide/scatter/scatter.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include "read.pb-c.h"

#include <pthread.h>

enum tide_err tide_record_send(struct tide_record_sink sink, struct tide_buf *record)
{
    enum tide_err err = tide_buf_ok(record);

    if (err == TIDE_OK)
        err = sink.take(sink.context, tide_buf_view(record));
    tide_buf_reset(record);
    return err;
}

/* ---- Missing shards ---- */

/* A source may report a shard after it has passed some of its items, if a block cannot be read.
 */
struct tide__lost_shards {
    struct tide_record_sink sink; /* The caller's, like the next two. */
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

enum tide_err tide_job_check_shards(const struct tide_job *job)
{
    return is_stale(job->lost) ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

static enum tide_err pass_unless_stale(void *context, struct tide_slice record)
{
    struct tide__lost_shards *lost = context;

    return is_stale(lost) ? TIDE_ERR_UNAVAILABLE : lost->sink.take(lost->sink.context, record);
}

/* Starts the job again, with fewer shards, until none goes missing. */
static enum tide_err run_until_complete(struct tide_job job, struct tide_job_runner runner)
{
    struct tide_diag why, *diag = job.diag;
    uint32_t *shards = tide_mem_array(2 * job.shard_count, sizeof(*shards));
    struct tide__lost_shards lost = {.sink = job.sink,
                                     .missing = job.limits->missing,
                                     .missing_context = job.limits->missing_context,
                                     .left_count = job.shard_count};
    enum tide_err err;

    if (shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    lost.left = shards + job.shard_count;
    memcpy(lost.left, job.shards, job.shard_count * sizeof(*shards));
    job.shards = shards;
    job.lost = &lost;
    job.sink = (struct tide_record_sink){pass_unless_stale, &lost};
    job.diag = &why;
    job.limits->missing = on_missing;
    job.limits->missing_context = &lost;
    pthread_mutex_init(&lost.lock, NULL);
    do {
        job.shard_count = lost.left_count;
        memcpy(shards, lost.left, lost.left_count * sizeof(*shards));
        lost.is_stale = false;
        why.text[0] = '\0';
        err = job.shard_count == 0 ? TIDE_OK : runner.run(runner.context, &job);
        /* Each repetition has fewer shards, so the loop ends. */
        TIDE_ASSERT(is_stale(&lost) == (lost.left_count < job.shard_count));
    } while (is_stale(&lost));
    pthread_mutex_destroy(&lost.lock);
    job.limits->missing = lost.missing;
    job.limits->missing_context = lost.missing_context;
    tide_mem_free(shards);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

enum tide_err tide_job_execute(const struct tide_job *job, struct tide_job_runner runner)
{
    return job->shards != NULL && job->limits->missing != NULL ? run_until_complete(*job, runner)
                                                               : runner.run(runner.context, job);
}

/* ---- Requests of other processes ---- */

static enum tide_err send_result(void *context, struct tide_slice record)
{
    const struct tide_read_request *read = context;
    Read__Record result;

    read__record__init(&result);
    result.record = tide_proto_bytes(record);
    tide_proto_write_sized(&result, read->results);
    return read->flush(read->context);
}

/* A request gives up when the object store has stalled, so that it holds none of the threads that
 * queries over metrics need. It reports TIDE_ERR_OVERLOADED, and the querier repeats it. */
struct serving {
    atomic_bool has_given_up; /* Relaxed: it orders nothing. */
    void (*missing)(void *context, uint32_t shard, enum tide_err why, const char *detail);
    void *missing_context;
};

/* Implements tide_query_limits.stalled. */
static bool give_up(void *context)
{
    struct serving *serving = context;

    atomic_store_explicit(&serving->has_given_up, true, memory_order_relaxed);
    return false;
}

static enum tide_err reason_of(const struct serving *serving, enum tide_err err)
{
    return err == TIDE_ERR_UNAVAILABLE &&
                   atomic_load_explicit(&serving->has_given_up, memory_order_relaxed)
               ? TIDE_ERR_OVERLOADED
               : err;
}

static void report_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    const struct serving *serving = context;

    serving->missing(serving->missing_context, shard, reason_of(serving, why), detail);
}

enum tide_err tide_job_serve(const struct tide_read_request *read, struct tide_job_runner runner,
                             struct tide_diag *diag)
{
    struct tide_query_limits *limits = read->limits;
    struct serving serving = {false, limits->missing, limits->missing_context};
    struct tide_read_request responder = *read;
    const struct tide_job job = {.tenant = read->tenant,
                                 .shards = read->shards,
                                 .shard_count = read->shard_count,
                                 .limits = limits,
                                 .sink = {send_result, &responder},
                                 .diag = diag};
    enum tide_err err;

    limits->stalled = give_up;
    limits->stalled_context = &serving;
    limits->missing = serving.missing != NULL ? report_missing : NULL;
    limits->missing_context = &serving;
    err = tide_job_execute(&job, runner);
    limits->stalled = NULL;
    limits->missing = serving.missing;
    limits->missing_context = serving.missing_context;
    return reason_of(&serving, err);
}
