/* Counts the entries and bytes of streams in steps of time. A run within one step is counted from
 * the index. Only the others are decoded, without their lines. */
#include "scan_private.h"

struct counter {
    const struct tide_logs_select *select;
    tide_logs_stream_sink sink;
    void *context;
};

/* Returns the last time of the step of a selected time. */
static int64_t step_last_ns(const struct tide_logs_select *select, int64_t time_ns)
{
    const uint64_t passed_ns =
        ((uint64_t)time_ns - (uint64_t)select->steps_from_ns) % (uint64_t)select->step_ns;
    const int64_t left_ns = select->step_ns - (int64_t)passed_ns;

    return (left_ns < select->end_ns - time_ns ? time_ns + left_ns : select->end_ns) - 1;
}

static bool is_in_one_step(const struct tide_logs_select *select, const struct tide__run *run)
{
    return run->whole.min_ns == run->span.min_ns &&
           run->whole.max_ns <= step_last_ns(select, run->whole.min_ns);
}

static bool crosses_steps(void *context, const struct tide__chunk *chunk)
{
    const struct counter *c = context;

    for (size_t i = 0; i < chunk->run_count; i++)
        if (!is_in_one_step(c->select, &chunk->runs[i]))
            return true;
    return false;
}

static enum tide_err count_run(void *context, const struct tide__chunk *chunk,
                               const struct tide__run *run, struct tide_labels stream)
{
    const struct counter *c = context;
    const struct tide_logs_stream_stats stats = {stream, run->whole.min_ns, run->whole.max_ns,
                                                 1,      run->count,        run->bytes};

    (void)chunk;
    return is_in_one_step(c->select, run) ? c->sink(c->context, &stats) : TIDE_END;
}

static enum tide_err count_batch(void *context, uint32_t key, const struct tide_logs_batch *batch)
{
    const struct counter *c = context;
    enum tide_err err = TIDE_OK;

    (void)key;
    for (size_t first = 0, end; err == TIDE_OK && first < batch->count; first = end) {
        const int64_t last_ns = step_last_ns(c->select, batch->times_ns[first]);
        struct tide_logs_stream_stats stats = {
            .stream = batch->stream, .min_ns = batch->times_ns[first], .chunks = first == 0};

        for (end = first + 1; end < batch->count && batch->times_ns[end] <= last_ns;)
            end++;
        stats.max_ns = batch->times_ns[end - 1];
        stats.entries = end - first;
        stats.bytes = batch->line_offsets[end] - batch->line_offsets[first] - stats.entries;
        if (batch->metadata_offsets != NULL)
            stats.bytes += batch->metadata_offsets[end] - batch->metadata_offsets[first];
        err = c->sink(c->context, &stats);
    }
    return err;
}

enum tide_err tide__view_statistics(struct tide_logs_view *view, tide_logs_stream_sink sink,
                                    void *context, struct tide_diag *diag)
{
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(view->select.limits));
    struct counter counter = {.select = &view->select, .sink = sink, .context = context};
    const struct tide__part_sink to = {
        .context = &counter, .batch = count_batch, .run = count_run, .decodes = crosses_steps};
    struct tide__part_reader *reader = NULL;
    struct tide__scan *scan = NULL;
    struct tide__part *part = NULL;
    enum tide_err err;

    view->select.hints = (struct tide_logs_hints){.needs_all_metadata = true};
    tide__pushes_prune_by_streams(view, false);
    err = tide__scan_new(view, tide__view_span(view), false, &scan);
    while (err == TIDE_OK && (err = tide__scan_next(scan, &part, diag)) == TIDE_OK) {
        err = tide__part_read(tide__scan_read(scan), part, &view->select.hints, &reader, &to, diag);
        tide__part_free(part);
    }
    tide__part_reader_free(reader);
    tide__scan_free(scan);
    tide_logs_view_free(view);
    tide_waiter_set(before);
    return err == TIDE_END ? TIDE_OK : err;
}
