/* Reads the parts of a scan on the worker threads of the PromQL engine. */
#include "job_private.h"

#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/model/tenant_federation.h"
#include "tide/promql/logs.h"

#include <pthread.h>

TIDE_COUNTER(lines_total, "tide_logs_query_lines_total", "",
             "Log lines that queries read in this process.");
TIDE_COUNTER(bytes_total, "tide_logs_query_bytes_total", "",
             "Bytes of the log lines that queries read in this process.");

struct scan {
    struct tide__job *job;
    struct tide__consumer consumer;
    struct tide_logs_scan source;
    atomic_bool has_failed; /* Relaxed: it only makes the other threads stop early. */

    pthread_mutex_t lock; /* Guards the members below, source.next, and the job's stats and diag. */
    bool has_ended;
    enum tide_err err; /* The first error. */
};

struct reader {
    struct scan *scan;
    struct tide__worker worker;
    struct tide_arena *arena;
    void *scratch;
    struct tide_logs_stats stats;
};

enum tide_err tide__scan_compile(struct tide__job *job, const struct tide_logql_log *log,
                                 const struct tide_logql_output *output)
{
    struct tide_logs_hints *hints = &job->select.hints;
    const enum tide_err err =
        tide_logql_pipeline_new(log, output, job->memory.arena, &job->pipeline);

    if (err != TIDE_OK)
        return err;
    *hints = tide_logql_pipeline_hints(job->pipeline);
    /* The source does not know the label of the tenant. */
    for (size_t i = 0; job->request->is_federated && i < hints->pair_count; i++)
        if (tide_slice_ends(hints->pairs[i].name, TIDE_SLICE(TIDE_LABEL_TENANT)))
            hints->pair_count = 0;
    return TIDE_OK;
}

size_t tide__batch_search(const struct tide_logs_batch *batch, int64_t time_ns)
{
    size_t low = 0, high = batch->count;

    TIDE_SEARCH(low, high, middle, batch->times_ns[middle] < time_ns);
    return low;
}

static enum tide_err take_batch(void *context, const struct tide_logs_batch *stored)
{
    struct reader *reader = context;
    const struct scan *scan = reader->scan;
    struct tide_logs_batch batch = *stored;
    enum tide_err err;

    if (atomic_load_explicit(&scan->has_failed, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    if (batch.count == 0)
        return TIDE_OK;
    reader->stats.lines += batch.count;
    reader->stats.bytes += batch.line_offsets[batch.count] - batch.line_offsets[0] - batch.count;
    err = tide__job_stream(scan->job, reader->arena, &batch.stream);
    return err == TIDE_OK ? scan->consumer.take(scan->consumer.context, &reader->worker, &batch)
                          : err;
}

/* Gets the next part that is needed, or returns TIDE_END. */
static enum tide_err next_part(struct reader *reader, struct tide_logs_part *part)
{
    struct scan *scan = reader->scan;
    const struct tide__consumer *consumer = &scan->consumer;
    enum tide_err err = tide_query_check(scan->job->limits);

    if (err == TIDE_OK)
        err = tide__job_check_shards(scan->job);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&scan->lock);
    err = scan->has_ended ? TIDE_END
                          : scan->source.next(scan->source.state, part, &reader->worker.diag);
    if (err == TIDE_OK && consumer->is_done != NULL &&
        consumer->is_done(consumer->context, part->bound_ns)) {
        (void)scan->source.read(scan->source.state, part, &reader->scratch, NULL, NULL, NULL);
        err = TIDE_END;
    }
    scan->has_ended = err != TIDE_OK;
    pthread_mutex_unlock(&scan->lock);
    return err;
}

static void reader_finish(struct reader *reader, enum tide_err err)
{
    struct scan *scan = reader->scan;
    struct tide__job *job = scan->job;

    if (err != TIDE_END && reader->worker.runner != NULL)
        tide_logql_runner_explain(reader->worker.runner, &reader->worker.diag);
    pthread_mutex_lock(&scan->lock);
    job->stats.parts += reader->stats.parts;
    job->stats.lines += reader->stats.lines;
    job->stats.bytes += reader->stats.bytes;
    job->stats.matches += reader->worker.matches;
    scan->has_ended = true;
    if (err != TIDE_END && scan->err == TIDE_OK) {
        scan->err = err;
        atomic_store_explicit(&scan->has_failed, true, memory_order_relaxed);
        tide_diag_set(job->diag, "%s", reader->worker.diag.text);
    }
    pthread_mutex_unlock(&scan->lock);
    tide_metric_add(&lines_total, (int64_t)reader->stats.lines);
    tide_metric_add(&bytes_total, (int64_t)reader->stats.bytes);
    scan->source.scratch_free(reader->scratch);
    tide_logql_runner_free(reader->worker.runner);
    tide_arena_free(reader->arena);
    for (size_t i = 0; i < sizeof(reader->worker.buffers) / sizeof(struct tide_buf); i++)
        tide_buf_deinit(&reader->worker.buffers[i]);
}

static void read_parts(void *context, unsigned slot)
{
    struct scan *scan = context;
    struct reader reader = {.scan = scan, .worker.slot = slot, .arena = tide_arena_new(0)};
    enum tide_err err =
        reader.arena == NULL
            ? TIDE_ERR_NO_MEMORY
            : tide_logql_runner_new(scan->job->pipeline, scan->job->limits, &reader.worker.runner);

    while (err == TIDE_OK) {
        struct tide_logs_part part;

        err = next_part(&reader, &part);
        if (err != TIDE_OK)
            break;
        reader.stats.parts++;
        err = scan->source.read(scan->source.state, &part, &reader.scratch, take_batch, &reader,
                                &reader.worker.diag);
    }
    reader_finish(&reader, err);
}

enum tide_err tide__scan(struct tide__job *job, struct tide__consumer consumer)
{
    const struct tide_logs_source *source = job->local->source;
    struct scan scan = {.job = job, .consumer = consumer};
    const enum tide_err err = source->scan(source->context, &job->select, &scan.source, job->diag);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_init(&scan.lock, NULL);
    tide_engine_run_job(job->local->engine, job->threads, read_parts, &scan);
    pthread_mutex_destroy(&scan.lock);
    scan.source.close(scan.source.state);
    return scan.err;
}
