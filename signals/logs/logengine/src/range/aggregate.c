#include "aggregate_private.h"

#include <math.h>

/* Bytes of a label set that an error shows. */
#define SERIES_SHOWN_BYTES 200

/* The rows of one batch on their way into a table. */
struct adder {
    const struct tide__windows *windows;
    struct tide__range_table *table;
    struct tide__worker *worker;
    const struct tide_logs_batch *batch;
    struct tide__sample sample;
    struct tide__pane pane; /* These three are those of the previous row. */
    struct tide__series *series;
    struct tide__cell *cell;
};

static enum tide_err fail_for_row(struct tide__worker *worker, const struct tide_logql_row *row)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(worker->runner);
    struct tide_buf *text = &worker->buffers[0];

    tide_buf_reset(text);
    tide_labels_print((struct tide_labels){labels.pairs, labels.count}, text);
    if (text->failed)
        return TIDE_ERR_NO_MEMORY;
    return tide_diag_err(
        &worker->diag, TIDE_ERR_INVALID,
        "pipeline error: '%.*s' for series: '%.*s'. Skip such lines with | __error__=\"\"",
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(row->error, SERIES_SHOWN_BYTES / 2)),
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_buf_view(text), SERIES_SHOWN_BYTES)));
}

static enum tide_err find_series(struct adder *adder)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(adder->worker->runner);
    struct tide_buf *key = &adder->worker->buffers[0];

    tide_buf_reset(key);
    tide_labels_pack((struct tide_labels){labels.pairs, labels.count}, key);
    if (key->failed)
        return TIDE_ERR_NO_MEMORY;
    if (adder->series != NULL && tide_slice_eq(adder->series->node.key, tide_buf_view(key)))
        return TIDE_OK;
    adder->cell = NULL;
    return tide__range_table_series(adder->table, tide_buf_view(key), &adder->series,
                                    &adder->worker->diag);
}

/* Adds an entry to adder->series. */
static inline enum tide_err add_sample(struct adder *adder, size_t index, size_t line_bytes,
                                       double value)
{
    struct tide__range_table *table = adder->table;
    const int64_t time_ns = adder->batch->times_ns[index];
    enum tide_err err = TIDE_OK;

    if (time_ns >= adder->pane.to_ns) {
        adder->pane = tide__pane_at(adder->windows, time_ns);
        adder->cell = NULL;
    }
    if (adder->cell == NULL)
        err = tide__range_table_cell(table, adder->series, adder->pane.number, &adder->cell);
    if (err != TIDE_OK)
        return err;
    adder->sample.value = table->state == TIDE__STATE_BYTES ? (double)line_bytes : value;
    adder->sample.time_ns = time_ns;
    adder->sample.row = index;
    adder->worker->matches++;
    return tide__cell_add(adder->cell, table->state, &adder->sample, &table->memory);
}

/* Gets the next row of the runner, and sets adder->series for it. */
static inline enum tide_err next_row(struct adder *adder, struct tide_logql_row *row)
{
    const enum tide_err err = tide_logql_runner_next(adder->worker->runner, row);

    if (err != TIDE_OK)
        return err;
    if (row->error.len > 0)
        return fail_for_row(adder->worker, row);
    return row->same_labels && adder->series != NULL ? TIDE_OK : find_series(adder);
}

static enum tide_err add_rows(struct adder *adder, size_t from, size_t to)
{
    struct tide_logql_runner *runner = adder->worker->runner;
    enum tide_err err = tide_logql_runner_begin(runner, adder->batch, from, to, false);

    while (err == TIDE_OK) {
        struct tide_logql_row row;

        err = next_row(adder, &row);
        if (err == TIDE_OK)
            err = add_sample(adder, row.index, row.line.len, row.value);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Batches with groups. The pipeline runs once for each group. ---- */

struct group {
    bool is_evaluated;
    struct tide__series *series; /* NULL if the pipeline drops its entries. */
    double value;
};

static enum tide_err evaluate(struct adder *adder, size_t number, struct group *group)
{
    struct tide_logs_batch batch = *adder->batch->representatives;
    struct tide_logql_row row;
    enum tide_err err;

    batch.stream = adder->batch->stream;
    group->is_evaluated = true;
    err = tide_logql_runner_begin(adder->worker->runner, &batch, number, number + 1, false);
    if (err == TIDE_OK)
        err = next_row(adder, &row);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    group->series = adder->series;
    group->value = row.value;
    return TIDE_OK;
}

static enum tide_err add_groups(struct adder *adder, struct group *groups, size_t from, size_t to)
{
    const struct tide_logs_batch *batch = adder->batch;
    enum tide_err err = TIDE_OK;

    for (size_t i = from; err == TIDE_OK && i < to; i++) {
        struct group *group = &groups[batch->groups[i]];
        const bool has_own_value = batch->values != NULL && !isnan(batch->values[i]);

        if (!group->is_evaluated)
            err = evaluate(adder, batch->groups[i], group);
        if (group->series == NULL)
            continue;
        if (adder->series != group->series)
            adder->cell = NULL;
        adder->series = group->series;
        err = add_sample(adder, i, batch->counts != NULL ? 0 : tide_logs_line_bytes(batch, i),
                         has_own_value ? batch->values[i] : group->value);
        if (err == TIDE_OK && batch->counts != NULL) {
            adder->cell->count += batch->counts[i] - 1;
            adder->worker->matches += batch->counts[i] - 1;
        }
    }
    return err;
}

/* Returns the groups of a batch, or NULL if there is no memory. They stay evaluated while the
 * representatives and the needed labels of the stream are the same, as for the pods of a service.
 */
static struct group *groups_of(struct tide__worker *worker, const struct tide_logs_hints *hints,
                               const struct tide_logs_batch *batch)
{
    const size_t bytes = batch->representatives->count * sizeof(struct group);
    struct tide_buf *key = &worker->buffers[0], *last_key = &worker->buffers[2];
    void *groups = tide_buf_reserve(&worker->buffers[1], bytes);

    tide_buf_reset(key);
    tide_buf_u64(key, batch->representatives->sequence);
    for (size_t i = 0; i < hints->metadata_name_count; i++)
        tide_buf_bytes(key, tide_labels_get(batch->stream, hints->metadata_names[i]));
    if (groups == NULL || key->failed)
        return NULL;
    if (tide_slice_eq(tide_buf_view(key), tide_buf_view(last_key)))
        return groups;
    tide_buf_reset(last_key);
    tide_buf_slice(last_key, tide_buf_view(key));
    return last_key->failed ? NULL : memset(groups, 0, bytes);
}

static int64_t pane_end_ns(const void *windows, int64_t time_ns)
{
    return tide__pane_at(windows, time_ns).to_ns;
}

/* ---- Scans ---- */

struct tide__range_table *tide__aggregation_table(struct tide__aggregation *aggregation,
                                                  unsigned slot, enum tide_err *err)
{
    struct tide__range_table *table = &aggregation->tables[slot];

    *err = table->memory.arena != NULL
               ? TIDE_OK
               : tide__range_table_init(table, aggregation->leaf.range, &aggregation->windows,
                                        aggregation->job->limits);
    return *err == TIDE_OK ? table : NULL;
}

static enum tide_err add_batch(struct tide__aggregation *aggregation, struct tide__worker *worker,
                               const struct tide_logs_batch *batch)
{
    const struct tide_logs_select *select = &aggregation->job->select;
    const struct tide__windows *windows = &aggregation->windows;
    const size_t end = tide__batch_search(batch, select->end_ns);
    struct group *groups = batch->groups == NULL ? NULL : groups_of(worker, &select->hints, batch);
    enum tide_err err;
    struct adder adder = {.windows = windows,
                          .table = tide__aggregation_table(aggregation, worker->slot, &err),
                          .worker = worker,
                          .batch = batch,
                          .sample.sequence = batch->sequence};

    if (adder.table == NULL)
        return err;
    if (batch->groups != NULL && groups == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (tide__state_is_ordered(adder.table->state))
        adder.sample.stream = tide_labels_fingerprint(batch->stream, 0);
    for (size_t from = tide__batch_search(batch, select->start_ns), to;
         err == TIDE_OK && from < end; from = to) {
        adder.pane = tide__pane_at(windows, batch->times_ns[from]);
        adder.cell = NULL;
        /* The entries between windows do not go through the pipeline. */
        to = windows->range_ns < windows->step_ns ? tide__batch_search(batch, adder.pane.to_ns)
                                                  : end;
        to = to < end ? to : end;
        if (adder.pane.is_used)
            err =
                groups != NULL ? add_groups(&adder, groups, from, to) : add_rows(&adder, from, to);
    }
    return err == TIDE_OK ? tide_query_memory_charge(&adder.table->memory, 0) : err;
}

static enum tide_err take_batch(void *aggregation, struct tide__worker *worker,
                                const struct tide_logs_batch *batch)
{
    const enum tide_err err = add_batch(aggregation, worker, batch);
    struct tide_logs_batch undecided;

    if (err != TIDE_OK || batch->undecided == NULL)
        return err;
    undecided = *batch->undecided;
    undecided.stream = batch->stream;
    undecided.sequence = batch->sequence;
    return add_batch(aggregation, worker, &undecided);
}

enum tide_err tide__aggregation_scan(struct tide__aggregation *aggregation, int64_t from_ns,
                                     int64_t to_ns)
{
    struct tide__job *job = aggregation->job;

    if (to_ns <= 0)
        return TIDE_OK;
    job->select.start_ns = from_ns > 0 ? from_ns : 0;
    job->select.end_ns = to_ns;
    return tide__scan(job, (struct tide__consumer){.take = take_batch, .context = aggregation});
}

enum tide_err tide__aggregation_send(struct tide__aggregation *aggregation,
                                     struct tide_record_sink sink)
{
    enum tide_err err;
    struct tide__merge merge = {.table = tide__aggregation_table(aggregation, 0, &err),
                                .diag = aggregation->job->diag};

    for (unsigned slot = 1; err == TIDE_OK && slot < aggregation->job->threads; slot++) {
        err = tide__range_table_drain(&aggregation->tables[slot],
                                      (struct tide_record_sink){tide__merge_take, &merge});
        tide__range_table_deinit(&aggregation->tables[slot]);
    }
    return err == TIDE_OK ? tide__range_table_drain(merge.table, sink) : err;
}

/* Empties the tables. */
static void aggregation_clear(struct tide__aggregation *aggregation)
{
    for (unsigned slot = 0; slot < aggregation->job->threads; slot++)
        tide__range_table_deinit(&aggregation->tables[slot]);
}

static enum tide_err run(struct tide__aggregation *aggregation)
{
    struct tide__job *job = aggregation->job;
    const struct tide__request *request = job->request;
    const struct tide__leaf *leaf = &aggregation->leaf;
    const struct tide_logql_output output = {.grouping = leaf->grouping};
    struct tide__windows *windows = &aggregation->windows;
    enum tide_err err = tide__windows_init(windows, leaf->range, request->start_ns,
                                           request->step_ns, request->step_count, job->diag);

    if (err == TIDE_OK)
        err = tide__scan_compile(job, &leaf->range->log, &output);
    if (err != TIDE_OK)
        return err;
    tide__scan_allow_groups(job, tide__state_of(leaf->range) == TIDE__STATE_BYTES);
    if (tide__state_of(leaf->range) == TIDE__STATE_COUNT) {
        job->select.hints.step_end_ns = pane_end_ns;
        job->select.hints.steps = windows;
    }
    if (tide__aggregation_is_cacheable(aggregation))
        return tide__aggregation_run_cached(aggregation);
    err = tide__aggregation_scan(aggregation, windows->start_ns + 1, windows->end_ns);
    return err == TIDE_OK ? tide__aggregation_send(aggregation, job->sink) : err;
}

enum tide_err tide__job_aggregate(struct tide__job *job)
{
    struct tide__aggregation aggregation = {.job = job};
    const enum tide_err err =
        tide__leaf_of(job->query.root, &aggregation.leaf) ? run(&aggregation) : TIDE_ERR_INTERNAL;

    aggregation_clear(&aggregation);
    return err;
}
