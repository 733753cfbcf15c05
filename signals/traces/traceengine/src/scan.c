/* Reads the parts of a scan on the threads of a pool. */
#include "job_private.h"

#include "tide/scatter/scan.h"

struct scan {
    struct tide__traces_job *job;
    struct tide__traces_consumer consumer;
    struct tide_traces_scan source;
    struct tide_scan shared; /* Its lock guards source.next and the job's stats. */
};

struct reader {
    struct scan *scan;
    struct tide__traces_worker *worker;
    struct tide_traces_part part;
    void *scratch;
    struct tide_traces_stats stats;
};

static uint64_t text_bytes(const struct tide_trace *trace)
{
    uint64_t bytes = 0;

    for (const struct tide_span *span = trace->spans; span < trace->spans + trace->span_count;
         span++)
        bytes += span->name.len + span->attributes.len + span->events.len + span->links.len;
    return bytes;
}

void tide__traces_stats_count(struct tide_traces_stats *stats, const struct tide_trace *trace)
{
    stats->traces++;
    stats->spans += trace->span_count;
    stats->truncated += trace->is_truncated;
    stats->bytes += text_bytes(trace);
}

static enum tide_err take_trace(void *context, const struct tide_trace *trace)
{
    struct reader *reader = context;
    const struct tide__traces_consumer *consumer = &reader->scan->consumer;
    enum tide_err err;

    if (tide_scan_has_failed(&reader->scan->shared))
        return TIDE_ERR_CANCELED;
    tide__traces_stats_count(&reader->stats, trace);
    tide_traceql_load(reader->worker->evaluator, trace);
    err = consumer->take(consumer->context, reader->worker, trace);
    return err == TIDE_OK ? tide_traceql_evaluator_error(reader->worker->evaluator) : err;
}

static enum tide_err take_batch(void *context, const struct tide_span_batch *batch)
{
    struct reader *reader = context;
    const struct tide__traces_consumer *consumer = &reader->scan->consumer;
    enum tide_err err;

    reader->stats.traces += batch->trace_count;
    reader->stats.bytes += text_bytes(&batch->representatives);
    for (size_t i = 0; i < batch->trace_count; i++)
        reader->stats.spans += batch->traces[i].end_row - batch->traces[i].first_row;
    tide_traceql_load(reader->worker->evaluator, &batch->representatives);
    err = consumer->take_batch(consumer->context, reader->worker, batch);
    return err == TIDE_OK ? tide_traceql_evaluator_error(reader->worker->evaluator) : err;
}

static enum tide_err take_attribute(void *context, enum tide_attribute_place place,
                                    const struct tide_attribute *attribute)
{
    const struct reader *reader = context;
    const struct tide__traces_consumer *consumer = &reader->scan->consumer;

    return consumer->take_attribute(consumer->context, reader->worker, place, attribute);
}

static enum tide_err next_part(void *context)
{
    struct reader *reader = context;
    const struct scan *scan = reader->scan;
    const enum tide_err err =
        scan->source.next(scan->source.state, &reader->part, &reader->worker->diag);

    if (err == TIDE_OK && scan->consumer.is_done != NULL &&
        scan->consumer.is_done(scan->consumer.context, reader->part.bound_ns)) {
        (void)scan->source.read(scan->source.state, &reader->part, &reader->scratch, NULL, NULL,
                                NULL);
        return TIDE_END;
    }
    reader->stats.parts += err == TIDE_OK;
    return err;
}

static enum tide_err read_part(void *context)
{
    struct reader *reader = context;

    return reader->scan->source.read(reader->scan->source.state, &reader->part, &reader->scratch,
                                     take_trace, reader, &reader->worker->diag);
}

static void add_stats(void *context, enum tide_err err)
{
    const struct reader *reader = context;
    struct tide_traces_stats *stats = &reader->scan->job->stats;

    (void)err;
    stats->parts += reader->stats.parts;
    stats->traces += reader->stats.traces;
    stats->spans += reader->stats.spans;
    stats->bytes += reader->stats.bytes;
    stats->truncated += reader->stats.truncated;
}

static bool read_parts(void *context, size_t slot)
{
    struct scan *scan = context;
    struct reader reader = {.scan = scan, .worker = &scan->job->workers[slot]};

    tide_scan_work(&scan->shared, &reader, TIDE_OK, &reader.worker->diag);
    scan->source.scratch_free(reader.scratch);
    return false; /* The scan has ended. */
}

static enum tide_err take_if_selected(void *context, const struct tide_trace *trace)
{
    struct reader *reader = context;

    for (size_t i = 0; i < trace->span_count; i++)
        if (tide__starts_in(&trace->spans[i], &reader->scan->job->select))
            return take_trace(reader, trace);
    return TIDE_OK;
}

/* Reads the only traces that can match. */
static enum tide_err look_up(struct scan *scan, const struct tide_traceql_ids *ids)
{
    struct tide__traces_job *job = scan->job;
    const struct tide_traces_source *source = job->local->source;
    struct reader reader = {.scan = scan, .worker = &job->workers[0]};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < ids->count; i++)
        err = source->lookup(source->context, &job->select, ids->items[i], take_if_selected,
                             &reader, job->shared->diag);
    job->stats = reader.stats;
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(job->shared->diag, err, "%s", reader.worker->diag.text);
}

enum tide_err tide__traces_scan(struct tide__traces_job *job, struct tide__traces_consumer consumer)
{
    static const struct tide_scan_ops ops = {next_part, read_part, add_stats};
    const struct tide_traces_source *source = job->local->source;
    struct scan scan = {.job = job, .consumer = consumer};
    struct tide_traceql_ids ids = {.are_known = false};
    enum tide_err err = TIDE_OK;

    if (consumer.query != NULL)
        err = tide_traceql_hints(consumer.query, job->shared->limits, job->memory.arena,
                                 &job->select.hints, &ids);
    job->select.hints.columns |= consumer.columns;
    job->select.hints.batch_parts = consumer.batch_parts;
    job->select.hints.batch_sink = consumer.take_batch != NULL ? take_batch : NULL;
    job->select.hints.dictionaries = consumer.dictionaries;
    job->select.hints.attribute_sink = consumer.take_attribute != NULL ? take_attribute : NULL;
    if (err != TIDE_OK || job->select.start_ns >= job->select.end_ns)
        return err;
    if (ids.are_known)
        return look_up(&scan, &ids);
    err = source->scan(source->context, &job->select, &scan.source, job->shared->diag);
    if (err != TIDE_OK)
        return err;
    tide_scan_init(&scan.shared, job->shared, &ops);
    tide_thread_parallel_for(job->local->pool, job->threads, read_parts, &scan);
    scan.source.close(scan.source.state);
    return tide_scan_finish(&scan.shared);
}
