/* Reads the parts of a scan on the worker threads of the PromQL engine. */
#include "job_private.h"

#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/model/tenant_federation.h"
#include "tide/promql/logs.h"

TIDE_COUNTER(lines_total, "tide_logs_query_lines_total", "",
             "Log lines that queries read in this process.");
TIDE_COUNTER(bytes_total, "tide_logs_query_bytes_total", "",
             "Bytes of the log lines that queries read in this process.");

struct scan {
    struct tide__job *job;
    struct tide__consumer consumer;
    struct tide_logs_scan source;
    struct tide_scan shared; /* Its lock guards source.next and the job's stats. */
};

struct reader {
    struct scan *scan;
    struct tide__worker worker;
    struct tide_arena *arena;
    struct tide_logs_part part;
    void *scratch;
    struct tide_logs_stats stats;
};

static bool names_tenant(const struct tide_predicate *leaf)
{
    return tide_slice_ends(leaf->name, TIDE_SLICE(TIDE_LABEL_TENANT));
}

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
    if (job->request->is_federated && tide_predicate_has_leaf(hints->predicate, names_tenant))
        hints->predicate = NULL;
    return TIDE_OK;
}

void tide__scan_allow_groups(struct tide__job *job, bool needs_lengths)
{
    struct tide_logs_hints hints = job->select.hints;

    tide_logql_pipeline_allow_groups(job->pipeline, needs_lengths, &hints);
    /* The source would not know that the label of the tenant takes the place of a field. */
    for (size_t i = 0;
         job->request->is_federated && hints.uses != NULL && i < hints.metadata_name_count; i++)
        if (hints.uses[i].convert != NULL &&
            tide_slice_ends(hints.metadata_names[i], TIDE_SLICE(TIDE_LABEL_TENANT)))
            return;
    job->select.hints = hints;
}

size_t tide__batch_search(const struct tide_logs_batch *batch, int64_t time_ns)
{
    size_t low = 0, high = batch->count;

    TIDE_SEARCH(low, high, middle, batch->times_ns[middle] < time_ns);
    return low;
}

static uint64_t line_bytes(const struct tide_logs_batch *batch)
{
    return batch->line_offsets[batch->count] - batch->line_offsets[0] - batch->count;
}

static enum tide_err take_batch(void *context, const struct tide_logs_batch *stored)
{
    struct reader *reader = context;
    const struct scan *scan = reader->scan;
    struct tide_logs_batch batch = *stored;
    enum tide_err err;

    if (tide_scan_has_failed(&scan->shared))
        return TIDE_ERR_CANCELED;
    if (batch.count == 0)
        return TIDE_OK;
    if (batch.counts != NULL) {
        for (size_t i = 0; i < batch.count; i++)
            reader->stats.lines += batch.counts[i];
        reader->stats.bytes += batch.undecided == NULL ? 0 : line_bytes(batch.undecided);
    } else {
        reader->stats.lines += batch.count;
        reader->stats.bytes += line_bytes(&batch);
    }
    err = tide__job_stream(scan->job, reader->arena, &batch.stream);
    return err == TIDE_OK ? scan->consumer.take(scan->consumer.context, &reader->worker, &batch)
                          : err;
}

static enum tide_err next_part(void *context)
{
    struct reader *reader = context;
    const struct tide_logs_scan *source = &reader->scan->source;
    const struct tide__consumer *consumer = &reader->scan->consumer;
    const enum tide_err err =
        consumer->next != NULL
            ? consumer->next(consumer->context, &reader->worker, source, &reader->part)
            : source->next(source->state, &reader->part, &reader->worker.diag);

    if (err != TIDE_OK || consumer->is_done == NULL ||
        !consumer->is_done(consumer->context, reader->part.bound_ns))
        return err;
    (void)source->read(source->state, &reader->part, &reader->scratch, NULL, NULL, NULL);
    return TIDE_END;
}

static enum tide_err read_part(void *context)
{
    struct reader *reader = context;
    const struct tide_logs_scan *source = &reader->scan->source;

    reader->stats.parts++;
    return source->read(source->state, &reader->part, &reader->scratch, take_batch, reader,
                        &reader->worker.diag);
}

static void finish_reader(void *context, enum tide_err err)
{
    struct reader *reader = context;
    struct tide_logs_stats *stats = &reader->scan->job->stats;

    if (err != TIDE_END && reader->worker.runner != NULL)
        tide_logql_runner_explain(reader->worker.runner, &reader->worker.diag);
    stats->parts += reader->stats.parts;
    stats->lines += reader->stats.lines;
    stats->bytes += reader->stats.bytes;
    stats->matches += reader->worker.matches;
}

static bool read_parts(void *context, size_t slot)
{
    struct scan *scan = context;
    struct reader reader = {
        .scan = scan, .worker.slot = (unsigned)slot, .arena = tide_arena_new(0)};
    const enum tide_err err =
        reader.arena == NULL
            ? TIDE_ERR_NO_MEMORY
            : tide_logql_runner_new(scan->job->pipeline, scan->job->limits, &reader.worker.runner);

    tide_scan_work(&scan->shared, &reader, err, &reader.worker.diag);
    tide_metric_add(&lines_total, (int64_t)reader.stats.lines);
    tide_metric_add(&bytes_total, (int64_t)reader.stats.bytes);
    scan->source.scratch_free(reader.scratch);
    tide_logql_runner_free(reader.worker.runner);
    tide_arena_free(reader.arena);
    for (size_t i = 0; i < sizeof(reader.worker.buffers) / sizeof(struct tide_buf); i++)
        tide_buf_deinit(&reader.worker.buffers[i]);
    return false; /* The scan has ended. */
}

enum tide_err tide__scan(struct tide__job *job, struct tide__consumer consumer)
{
    static const struct tide_scan_ops ops = {next_part, read_part, finish_reader};
    const struct tide_logs_source *source = job->local->source;
    struct scan scan = {.job = job, .consumer = consumer};
    const enum tide_err err = source->scan(source->context, &job->select, &scan.source, job->diag);

    if (err != TIDE_OK)
        return err;
    tide_scan_init(&scan.shared, job->shared, &ops);
    tide_thread_parallel_for(tide_engine_pool(job->local->engine), job->threads, read_parts, &scan);
    scan.source.close(scan.source.state);
    return tide_scan_finish(&scan.shared);
}

enum tide_err tide__job_stream(const struct tide__job *job, struct tide_arena *scratch,
                               struct tide_labels *stream)
{
    if (!job->request->is_federated)
        return TIDE_OK;
    tide_arena_reset(scratch);
    return tide_tenant_federation_labels(*stream, job->select.tenant, scratch, stream);
}
