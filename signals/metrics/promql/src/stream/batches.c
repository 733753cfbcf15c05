/* Computes the rows of a stream in batches of series, on several threads. */
#include "functions/range_eval_private.h"
#include "functions/range_histograms_private.h"
#include "range_windows_private.h"
#include "row_stats_private.h"
#include "stream_histograms_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Number of timestamp arrays whose windows a worker caches, about one for each scrape target.
 * Windows that are not cached are computed again. */
#define WINDOW_CACHE_SLOTS_MIN 16u
#define WINDOW_CACHE_SLOTS_MAX 2048u
/* Number of slots that are tried for one array. */
#define WINDOW_CACHE_PROBES 8u
/* The cache is cleared if it exceeds this size, or the query's memory limit divided by this. */
#define WINDOW_CACHE_BYTES (48u << 20)
#define WINDOW_CACHE_PART 16
/* A row with this many steps takes milliseconds. Only subqueries have such rows. */
#define LONG_ROW_STEPS 65536u

struct window_slot {
    const int64_t *times_ms;
    const uint32_t *weights;
    size_t count;
    const struct tide__windows *windows;
    uint64_t epoch; /* The worker's epoch when the entry was made. */
};

struct tide__stream_worker {
    struct tide_batch batch;
    const struct tide__stream_part *part; /* The batch has read from this one last. */
    struct tide_query_memory memory;      /* Owns the arena of the batch, and `stats`. */
    size_t read_end;                      /* Number of series in the batch that were read. */
    size_t read_from;                     /* The first series of the last read. */
    size_t row_samples; /* Samples of each series in the last read. 0 before the first read. */
    uint64_t scrape_ms; /* The shortest distance of samples that was seen. 0: none. */
    bool times_kept;    /* Whether the last read kept its timestamps. */
    struct tide_query_memory shared; /* Cached windows. */
    uint64_t epoch;                  /* Increases when the cache is cleared. */
    size_t hits;   /* Windows that were found in it since then, other than the recent ones. */
    size_t cached; /* Windows that were cached since then. */
    struct tide_query_memory private; /* Memory for one series. Reset for each series. */
    struct window_slot *cache;
    size_t slot_count;
    const struct window_slot *recent; /* The entry that was used last, or NULL. */
    double *values;                   /* The values of one row. */
    uint64_t *present;
    struct tide__row_stats stats;
    /* Scratch memory for functions. */
    void *scratch;
    size_t scratch_bytes;
};

/* The samples of one series in the form that functions need. */
struct stream_samples {
    struct tide_series_samples samples;
    bool shared_times; /* Other series in this batch may have the same timestamps. */
};

static void worker_free(struct tide__stream_worker *worker)
{
    if (worker == NULL)
        return;
    tide_batch_end(&worker->batch);
    tide_query_memory_deinit(&worker->memory);
    tide_query_memory_deinit(&worker->shared);
    tide_query_memory_deinit(&worker->private);
    tide_mem_free(worker->cache);
    tide_mem_free(worker->values);
    tide_mem_free(worker->present);
    tide_mem_free(worker->scratch);
    tide_mem_free(worker);
}

static struct tide__stream_worker *worker_new(const struct tide__stream *stream)
{
    struct tide__stream_worker *worker = tide_mem_new(sizeof(*worker));

    if (worker == NULL)
        return NULL;
    worker->memory.limits = worker->shared.limits = stream->eval->limits;
    worker->batch.arena = worker->memory.arena = tide_arena_new(0);
    worker->batch.keeps = true;
    worker->shared.arena = tide_arena_new(0);
    worker->private = tide__memory_new(stream->eval);
    /* Clearing a large cache would take longer than a query of a few series. */
    worker->slot_count = WINDOW_CACHE_SLOTS_MIN;
    while (worker->slot_count < WINDOW_CACHE_SLOTS_MAX &&
           worker->slot_count < 2 * stream->series_count)
        worker->slot_count *= 2;
    /* Avoid zeroed memory here: a page that is read before it is written causes two page faults. */
    worker->cache = tide_mem_alloc(worker->slot_count * sizeof(*worker->cache));
    worker->values = tide_mem_array(stream->grid->step_count, sizeof(double));
    worker->present = tide_mem_array(stream->grid->word_count, sizeof(uint64_t));
    if (worker->batch.arena == NULL || worker->shared.arena == NULL ||
        worker->private.arena == NULL || worker->cache == NULL || worker->values == NULL ||
        worker->present == NULL ||
        tide__row_stats_begin(&worker->stats, stream, &worker->memory) != TIDE_OK) {
        worker_free(worker);
        return NULL;
    }
    memset(worker->cache, 0, worker->slot_count * sizeof(*worker->cache));
    return worker;
}

/* ---- Samples of a series ---- */

/* Converts the points of a subquery's row to samples. */
static enum tide_err row_samples(const struct tide__stream *stream,
                                 struct tide__stream_worker *worker, size_t i,
                                 struct stream_samples *out)
{
    const struct tide__grid *grid = stream->rows_grid;
    const struct tide__row *row = &stream->rows->rows[i];
    const struct tide_histogram **histograms = NULL;
    struct tide__run run = {0, 0};
    size_t count;
    int64_t *times;
    double *values;

    if (stream->rows->is_sparse) {
        *out = (struct stream_samples){{.times_ms = row->times_ms,
                                        .values = row->values,
                                        .histograms = row->histograms,
                                        .count = row->point_count},
                                       true};
        return TIDE_OK;
    }
    count = tide__bits_count(row->present, grid->word_count);
    (void)tide__next_run(row->present, grid->step_count, &run);
    if (count == run.end - run.first) { /* The row has no gaps. */
        *out = (struct stream_samples){
            {.times_ms = grid->times_ms + run.first,
             .values = row->values + run.first,
             .histograms = row->histograms == NULL ? NULL : row->histograms + run.first,
             .count = count},
            true};
        return TIDE_OK;
    }
    times = tide_arena_alloc(worker->private.arena, count * sizeof(*times));
    values = tide_arena_alloc(worker->private.arena, count * sizeof(*values));
    if (row->histograms != NULL)
        histograms =
            tide_arena_alloc(worker->private.arena, count * sizeof(struct tide_histogram *));
    if (times == NULL || values == NULL || (row->histograms != NULL && histograms == NULL))
        return TIDE_ERR_NO_MEMORY;
    count = 0;
    do {
        for (size_t s = run.first; s < run.end; s++, count++) {
            if (histograms != NULL)
                histograms[count] = row->histograms[s];
            times[count] = grid->times_ms[s];
            values[count] = row->values[s];
        }
    } while (tide__next_run(row->present, grid->step_count, &run));
    *out = (struct stream_samples){
        {.times_ms = times, .values = values, .histograms = histograms, .count = count}, false};
    return TIDE_OK;
}

static enum tide_err without_stale(struct tide__stream_worker *worker, struct stream_samples *out)
{
    size_t count = out->samples.count;
    int64_t *times;
    int64_t *starts = NULL;
    uint32_t *weights = NULL;
    double *values;
    size_t kept = 0;

    if (out->samples.no_nan || !tide__have_stale(out->samples.values, count))
        return TIDE_OK;
    /* A series that has ended has one marker, at its end. It continues sharing its timestamps. */
    if (!tide__have_stale(out->samples.values, count - 1)) {
        out->samples.count--;
        return TIDE_OK;
    }
    times = tide_arena_alloc(worker->private.arena, count * sizeof(*times));
    values = tide_arena_alloc(worker->private.arena, count * sizeof(*values));
    if (out->samples.starts_ms != NULL)
        starts = tide_arena_alloc(worker->private.arena, count * sizeof(*starts));
    if (out->samples.weights != NULL)
        weights = tide_arena_alloc(worker->private.arena, count * sizeof(*weights));
    if (times == NULL || values == NULL || (out->samples.starts_ms != NULL && starts == NULL) ||
        (out->samples.weights != NULL && weights == NULL))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        if (tide_value_is_stale(out->samples.values[i]))
            continue; /* A marker stands for no other sample. */
        if (starts != NULL)
            starts[kept] = out->samples.starts_ms[i];
        if (weights != NULL)
            weights[kept] = out->samples.weights[i];
        times[kept] = out->samples.times_ms[i];
        values[kept++] = out->samples.values[i];
    }
    *out = (struct stream_samples){{.times_ms = times,
                                    .values = values,
                                    .count = kept,
                                    .starts_ms = starts,
                                    .weights = weights},
                                   false};
    return TIDE_OK;
}

/* Returns whether an entry that is in use has the windows of these samples. */
static bool is_of(const struct window_slot *slot, const struct tide__stream_worker *worker,
                  const struct tide_series_samples *samples)
{
    return slot->times_ms == samples->times_ms && slot->count == samples->count &&
           slot->weights == samples->weights && slot->epoch == worker->epoch;
}

static enum tide_err windows_of(const struct tide__stream *stream,
                                struct tide__stream_worker *worker, const struct stream_samples *s,
                                const struct tide__windows **out)
{
    const struct tide_series_samples *samples = &s->samples;
    size_t at = (size_t)(((uintptr_t)samples->times_ms >> 4) * 0x9e3779b97f4a7c15ULL >> 40);
    struct window_slot *slot = NULL; /* After the loop: the slot for new windows. */
    struct tide__windows *windows;

    if (s->shared_times && worker->recent != NULL && is_of(worker->recent, worker, samples)) {
        *out = worker->recent->windows;
        return TIDE_OK;
    }
    for (size_t i = 0; s->shared_times && i < WINDOW_CACHE_PROBES; i++) {
        slot = &worker->cache[(at + i) & (worker->slot_count - 1)];
        if (slot->windows == NULL || slot->epoch != worker->epoch)
            break;
        if (is_of(slot, worker, samples)) {
            worker->recent = slot;
            worker->hits++;
            *out = slot->windows;
            return TIDE_OK;
        }
    }
    windows = tide__windows_make(stream, samples,
                                 s->shared_times ? worker->shared.arena : worker->private.arena);
    if (windows == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (s->shared_times) {
        *slot = (struct window_slot){samples->times_ms, samples->weights, samples->count, windows,
                                     worker->epoch};
        worker->recent = slot;
        worker->cached++;
    }
    *out = windows;
    return TIDE_OK;
}

static enum tide_err scratch_for(struct tide__stream_worker *worker, size_t count)
{
    size_t bytes = 32 * count + 64;
    void *scratch;

    if (bytes <= worker->scratch_bytes)
        return TIDE_OK;
    bytes *= 2;
    scratch = tide_mem_alloc(bytes);
    if (scratch == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_mem_free(worker->scratch);
    worker->scratch = scratch;
    worker->scratch_bytes = bytes;
    return TIDE_OK;
}

/* ---- Rows ---- */

static enum tide_err check_counter(struct tide__stream *stream, size_t i)
{
    struct tide_slice name;
    const enum tide_err err = tide__stream_metric(stream, i, &name);

    if (stream->counter_one_name)
        atomic_store_explicit(&stream->counter_check, false, memory_order_relaxed);
    if (err == TIDE_OK && !tide__is_counter_name(name))
        tide__annotate(stream->eval, true, stream->counter_pos,
                       "metric might not be a counter, name does not end in "
                       "_total/_sum/_count/_bucket: \"%.*s\"",
                       TIDE_SLICE_ARGS(name));
    return err;
}

static bool any_float(const uint64_t *present, const struct tide_histogram *const *picked,
                      size_t step_count)
{
    for (size_t s = 0; s < step_count; s++)
        if (tide__bit(present, s) && picked[s] == NULL)
            return true;
    return false;
}

static bool is_delta(const struct tide__stream *stream, size_t i)
{
    return stream->deltas.set != NULL && i >= stream->deltas.first;
}

/* A tide__range_kernel for series without histograms. */
static bool floats_alone(const struct tide__function *function, const struct tide__range_args *args)
{
    function->range(args);
    return true;
}

/* Applies the function of a stream to series i. */
static enum tide_err run_function(const struct tide__stream *stream, size_t i,
                                  const struct tide__range_args *args)
{
    const struct tide__delta_function *of_deltas =
        is_delta(stream, i) ? stream->function->of_deltas : NULL;
    const struct tide__function *function = of_deltas != NULL ? &of_deltas->code : stream->function;
    const tide__range_kernel mixed = function->mixed != NULL ? function->mixed : tide__range_floats;
    const enum tide_err err =
        tide__range_run(function, args->histograms != NULL ? mixed : floats_alone, args);

    if (err != TIDE_OK || of_deltas == NULL)
        return err;
    return tide__deltas_divide(of_deltas, args) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* Returns whether the function of a stream gets the start timestamps of its samples. */
static bool sees_starts(const struct tide__stream *stream)
{
    if (stream->kind != TIDE__STREAM_RANGE)
        return !stream->extended;
    switch (tide_call_properties(stream->call.expr)->reads) {
    case TIDE_READS_COUNTER:
    case TIDE_READS_RESETS:
        return stream->eval->settings.use_start_timestamps;
    default:
        return false;
    }
}

/* Finds the windows of a series, and begins its row with their steps and without points. */
static enum tide_err row_begin(const struct tide__batch_run *run, const struct stream_samples *s,
                               const struct tide__windows **windows, struct tide__segment *row)
{
    struct tide__stream_worker *worker = run->worker;
    const enum tide_err err = windows_of(run->stream, worker, s, windows);

    if (err != TIDE_OK)
        return err;
    row->first = (*windows)->first_step;
    row->count = (*windows)->step_count;
    memset(worker->present, 0, (*windows)->word_count * sizeof(*worker->present));
    if (worker->stats.loaded != NULL && run->stream->kind == TIDE__STREAM_RANGE)
        tide__row_stats_windows(&worker->stats, *windows, s->samples.histograms);
    return TIDE_OK;
}

/* Computes a row from samples that include histograms. */
static enum tide_err mixed_row(struct tide__batch_run *run, size_t k, struct stream_samples *s,
                               struct tide__segment *row)
{
    struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;
    double *out = worker->values;
    uint64_t *out_present = worker->present;
    const struct tide__windows *windows;
    const struct tide_histogram **picked;
    struct tide__call_steps room;
    struct tide__range_args args = {
        .out = out, .out_present = out_present, .arena = worker->private.arena};
    const struct tide__mixed_options options = {
        .drop_stale = stream->kind == TIDE__STREAM_RANGE || stream->smoothed,
        .finds_resets = stream->finds_resets && !is_delta(stream, run->first + k),
    };
    bool dropped = false;
    bool ok;
    size_t steps;
    enum tide_err err;

    if (!tide__mixed_samples(&s->samples, &options, worker->private.arena, &dropped))
        return tide__arena_no_memory(stream->eval, worker->private.arena);
    s->shared_times = s->shared_times && !dropped;
    if (s->samples.count == 0)
        return TIDE_OK;
    err = row_begin(run, s, &windows, row);
    if (err != TIDE_OK || row->count == 0)
        return err;
    steps = row->count;
    picked =
        tide_arena_new_array(worker->private.arena, steps, sizeof(const struct tide_histogram *));
    err = picked == NULL ? TIDE_ERR_NO_MEMORY : scratch_for(worker, s->samples.count);
    if (err == TIDE_OK)
        err = tide__stream_metric(stream, run->first + k, &args.name);
    if (err != TIDE_OK)
        return err;
    args.call = tide__call_narrow(&stream->call, row->first, steps, &room);
    args.out_histograms = picked;
    args.omits_buckets = options.finds_resets;
    args.keeps_empty_buckets = stream->is_summed && stream->op_count == 0;
    args.windows = windows;
    args.values = s->samples.values;
    args.histograms = s->samples.histograms;
    args.starts_ms = sees_starts(stream) ? s->samples.starts_ms : NULL;
    args.scratch = worker->scratch;
    if (stream->kind == TIDE__STREAM_RANGE) {
        err = run_function(stream, run->first + k, &args);
        if (err != TIDE_OK && err != TIDE_ERR_NO_MEMORY)
            return err;
        ok = err == TIDE_OK;
        if (ok && atomic_load_explicit(&stream->counter_check, memory_order_relaxed) &&
            any_float(out_present, picked, steps))
            err = check_counter(stream, run->first + k);
        if (ok && err != TIDE_OK)
            return err;
    } else if (stream->smoothed) {
        ok = tide__pick_smoothed_mixed(stream->eval, stream->counter_pos, &args);
    } else {
        tide__pick_last_mixed(windows, &s->samples, out, out_present, picked);
        ok = true;
    }
    if (!ok)
        return tide__arena_no_memory(stream->eval, worker->private.arena);
    if (stream->kind == TIDE__STREAM_TIMESTAMP) {
        for (size_t i = 0; stream->floats_only && i < steps; i++)
            if (tide__bit(out_present, i) && picked[i] != NULL)
                return tide__eval_fail(stream->eval, TIDE_ERR_EXECUTION,
                                       "info sample should be float");
        for (size_t i = 0; i < steps; i++)
            if (tide__bit(out_present, i))
                out[i] = (double)windows->times_ms[windows->hi[i] - 1] / 1000;
        return TIDE_OK;
    }
    if (stream->kind == TIDE__STREAM_START) {
        tide__pick_start(windows, s->samples.starts_ms, out, out_present);
        return TIDE_OK;
    }
    for (size_t i = 0; i < steps; i++)
        if (picked[i] != NULL)
            out[i] = 0;
    row->histograms = picked;
    return TIDE_OK;
}

static uint64_t cache_bytes(const struct tide__eval *eval)
{
    uint64_t part = eval->limits->memory_bytes_max / WINDOW_CACHE_PART;

    return part > 0 && part < WINDOW_CACHE_BYTES ? part : WINDOW_CACHE_BYTES;
}

static void forget_windows(struct tide__stream_worker *worker)
{
    tide_arena_reuse(worker->shared.arena);
    worker->epoch++;
    worker->cached = worker->hits = 0;
}

static void track_scrape_interval(struct tide__stream_worker *worker,
                                  const struct tide_series_samples *samples)
{
    uint64_t distance_ms;

    if (samples->count < 2)
        return;
    distance_ms =
        ((uint64_t)samples->times_ms[samples->count - 1] - (uint64_t)samples->times_ms[0]) /
            (tide_samples_all(samples) - 1) +
        1;
    if (worker->scrape_ms == 0 || distance_ms < worker->scrape_ms)
        worker->scrape_ms = distance_ms;
}

/* Returns what a series counts in the size of a read. Histograms count by their size only if this
 * process has decoded them for a rate. Others may come from another node, in responses that each
 * small read would decode again. */
static size_t read_weight(const struct tide_series_samples *s)
{
    /* The last one may begin a chunk. */
    for (size_t i = s->count; s->histograms != NULL && i > 0 && i + 2 > s->count; i--)
        if (s->histograms[i - 1] != NULL && s->histograms[i - 1]->continues)
            return tide_samples_weight(s);
    return tide_samples_all(s);
}

/* Reads the next series of the batch, as many as fit in the cache together with their results. The
 * size of a read does not affect the results. */
static enum tide_err read_more(struct tide__batch_run *run)
{
    struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;
    struct tide_batch *batch = &worker->batch;
    const size_t first = run->first + worker->read_end;
    const struct tide__stream_part *part =
        is_delta(stream, first) ? &stream->deltas : &stream->ordinary;
    const size_t left =
        tide_min_u64(run->count - worker->read_end, part->first + part->set->count - first);
    size_t count = left, samples = worker->row_samples;
    enum tide_err err;

    TIDE_ASSERT(left > 0);
    if (worker->part != part) {
        tide_batch_end(batch);
        worker->times_kept = false;
        worker->part = part;
    }
    if (samples == 0 && stream->maxt_ms > stream->mint_ms)
        samples = tide__stream_samples(stream);
    if (samples > tide_knobs.query_read_samples / left)
        count =
            samples >= tide_knobs.query_read_samples ? 1 : tide_knobs.query_read_samples / samples;
    TIDE_ASSERT(count > 0);
    batch->ahead = worker->read_end == 0 ? left - count : 0;
    batch->times_kept = false;
    batch->edges = part->edges.count > 0 ? &part->edges : NULL;
    err = tide__read(stream->eval, part->set, first - part->first, count, stream->mint_ms,
                     stream->maxt_ms, batch);
    if (err != TIDE_OK)
        return err;
    /* If series do not share their timestamps, a small cache at least stays in that of the CPU. */
    if (worker->cached > worker->slot_count && worker->hits < worker->cached / 8)
        worker->slot_count = WINDOW_CACHE_SLOTS_MIN;
    /* With more windows than slots, the arena would fill with windows that cannot be found. */
    if (!batch->times_kept || !worker->times_kept || worker->cached > 2 * worker->slot_count ||
        tide_arena_bytes(worker->shared.arena) > cache_bytes(stream->eval))
        forget_windows(worker);
    worker->times_kept = batch->times_kept;
    samples = 0;
    for (size_t i = 0; i < count; i++)
        samples += read_weight(&batch->series[i]); /* The next series may need all. */
    tide__row_stats_read(&worker->stats, batch);
    worker->row_samples = samples / count + 1;
    track_scrape_interval(worker, &batch->series[count - 1]);
    worker->read_from = worker->read_end;
    worker->read_end += count;
    return tide_query_memory_charge(&worker->memory, 0);
}

/* Computes a row from samples, into the arrays of the worker. */
static enum tide_err sample_row(struct tide__batch_run *run, size_t k, struct tide__segment *row)
{
    struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;
    double *out = worker->values;
    uint64_t *out_present = worker->present;
    struct tide__call_steps room;
    struct stream_samples s;
    struct tide__range_args args;
    const struct tide__windows *windows = NULL;
    enum tide_err err = TIDE_OK;

    if (stream->set != NULL && k >= worker->read_end)
        err = read_more(run);
    if (err != TIDE_OK)
        return err;
    if (stream->set != NULL) {
        s.samples = worker->batch.series[k - worker->read_from];
        s.shared_times = true;
    } else {
        err = row_samples(stream, worker, run->first + k, &s);
    }
    if (err == TIDE_OK && s.samples.histograms != NULL)
        return mixed_row(run, k, &s, row);
    if (err == TIDE_OK && (stream->kind == TIDE__STREAM_RANGE || stream->smoothed))
        err = without_stale(worker, &s);
    if (err == TIDE_OK && s.samples.count > 0)
        err = row_begin(run, &s, &windows, row);
    if (err != TIDE_OK || row->count == 0)
        return err;
    if (stream->kind == TIDE__STREAM_RANGE) {
        TIDE_ASSERT(windows != NULL); /* Only row_begin() gives a row its steps. */
        err = scratch_for(worker, windows->count);
        if (err != TIDE_OK)
            return err;
        args = (struct tide__range_args){
            .call = tide__call_narrow(&stream->call, row->first, row->count, &room),
            .windows = windows,
            .values = s.samples.values,
            .scratch = worker->scratch,
            .out = out,
            .out_present = out_present,
        };
        if (s.samples.starts_ms != NULL && sees_starts(stream)) {
            args.starts_ms = s.samples.starts_ms;
            err = tide__stream_metric(stream, run->first + k, &args.name);
        }
        if (err == TIDE_OK)
            err = run_function(stream, run->first + k, &args);
        if (err != TIDE_OK)
            return err;
        if (atomic_load_explicit(&stream->counter_check, memory_order_relaxed) &&
            tide__segment_has_points(row))
            return check_counter(stream, run->first + k);
    } else if (stream->smoothed) {
        tide__pick_smoothed(windows, s.samples.values, out, out_present);
    } else if (stream->kind == TIDE__STREAM_TIMESTAMP) {
        tide__pick_time(windows, s.samples.values, out, out_present);
    } else {
        tide__pick_last(windows, s.samples.values, out, out_present);
        if (stream->kind == TIDE__STREAM_START)
            tide__pick_start(windows, s.samples.starts_ms, out, out_present);
    }
    return TIDE_OK;
}

static void negate_row(size_t step_count, double *values)
{
    for (size_t s = 0; s < step_count; s++)
        values[s] = -values[s];
}

/* Applies a function to a row that has only floats. */
static void map_floats(const struct tide__row_op *op, size_t word_count, double *values,
                       uint64_t *present)
{
    if (op->function->map != NULL)
        op->function->map(&op->call, values, present);
    else
        memset(present, 0, word_count * sizeof(*present));
}

/* Counts the points of a row after its samples were used (i = 0), or after operation i - 1. */
static void tally(const struct tide__batch_run *run, size_t i, const struct tide__segment *row)
{
    struct tide__row_stats *stats = &run->worker->stats;

    if (stats->counts_nodes)
        tide__row_stats_row(stats, i, row);
    if (stats->loaded != NULL && i == 0 && run->stream->kind != TIDE__STREAM_RANGE)
        tide__row_stats_points(stats, row);
}

static void apply_to_floats(struct tide__eval *eval, const struct tide__row_op *op, size_t count,
                            double *values, uint64_t *present)
{
    switch (op->kind) {
    case TIDE__ROW_MAP:
        map_floats(op, tide__word_count(count), values, present);
        break;
    case TIDE__ROW_BINARY:
        if (tide__is_trim(op->op))
            tide__trim_floats(eval, op, tide__word_count(count), present);
        else
            tide__binary_row(op->op, op->return_bool, op->swapped, op->scalar, count, values,
                             present);
        break;
    case TIDE__ROW_NEGATE:
        negate_row(count, values);
        break;
    }
}

/* Applies the operations of the stream to a row that is in the arrays of the worker. */
static enum tide_err apply_ops(struct tide__batch_run *run, struct tide__segment *row)
{
    const struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;

    for (size_t i = 0; i < stream->op_count && row->count > 0; i++) {
        struct tide__row_op op = stream->ops[i];
        struct tide__call_steps room;

        if (op.kind == TIDE__ROW_MAP)
            op.call = *tide__call_narrow(&stream->ops[i].call, row->first, row->count, &room);
        else if (op.kind == TIDE__ROW_BINARY)
            op.scalar += row->first;
        if (row->histograms == NULL)
            apply_to_floats(stream->eval, &op, row->count, worker->values, worker->present);
        else if (!tide__row_op_mixed(stream->eval, &op, worker->private.arena, row->count,
                                     worker->values, worker->present, &row->histograms))
            return tide__arena_no_memory(stream->eval, worker->private.arena);
        tally(run, i + 1, row);
    }
    return TIDE_OK;
}

/* For long rows, does what is otherwise done once for each batch. */
static enum tide_err long_row_begin(struct tide__batch_run *run)
{
    if (tide_arena_bytes(run->worker->shared.arena) > cache_bytes(run->stream->eval))
        forget_windows(run->worker);
    return tide__eval_check(run->stream->eval);
}

/* Returns the larger arena, which is more likely to have reached its limit. */
static const struct tide_arena *fuller(const struct tide__stream_worker *worker)
{
    return tide_arena_bytes(worker->shared.arena) > tide_arena_bytes(worker->private.arena)
               ? worker->shared.arena
               : worker->private.arena;
}

enum tide_err tide__stream_row(struct tide__batch_run *run, size_t k, struct tide__segment *out)
{
    const struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;
    enum tide_err err = TIDE_OK;

    if (worker->stats.counts_nodes)
        tide__row_stats_time(&worker->stats, stream->op_count + 1);
    tide_arena_reset(worker->private.arena);
    if (stream->kind == TIDE__STREAM_ROWS) {
        *out = tide__row_segment(&stream->rows->rows[run->first + k], stream->grid->step_count);
        if (stream->op_count == 0)
            return TIDE_OK;
        out->values = memcpy(worker->values, out->values, out->count * sizeof(double));
        out->present =
            memcpy(worker->present, out->present, tide__word_count(out->count) * sizeof(uint64_t));
    } else {
        *out = (struct tide__segment){.values = worker->values, .present = worker->present};
        if (stream->grid->step_count >= LONG_ROW_STEPS)
            err = long_row_begin(run);
        if (err == TIDE_OK)
            err = sample_row(run, k, out);
        if (err == TIDE_ERR_NO_MEMORY)
            err = tide__arena_no_memory(stream->eval, fuller(worker));
        if (err != TIDE_OK)
            return err;
        tally(run, 0, out);
    }
    err = apply_ops(run, out);
    /* Histograms may be large, so charge them after each row. */
    if (err == TIDE_OK && out->histograms != NULL)
        err = tide_query_memory_charge(&worker->private, 0);
    return err;
}

enum tide_err tide__stream_metric(const struct tide__stream *stream, size_t i,
                                  struct tide_slice *out)
{
    if (stream->set != NULL)
        return tide_series_label_values(stream->set, i, 1, TIDE_SLICE(TIDE_LABEL_METRIC), out);
    *out = tide_labels_get(stream->rows->rows[i].labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    return TIDE_OK;
}

bool tide__stream_drops_name(const struct tide__stream *stream, size_t i)
{
    return stream->drop_name || (stream->rows != NULL && stream->rows->rows[i].drop_name);
}

enum tide_err tide__stream_labels_in(const struct tide__stream *stream, struct tide_arena *arena,
                                     size_t i, struct tide_labels *out)
{
    if (stream->set != NULL)
        return stream->set->ops->labels(stream->set, i, arena, out);
    *out = stream->rows->rows[i].labels;
    return TIDE_OK;
}

enum tide_err tide__stream_labels(const struct tide__stream *stream, unsigned slot, size_t i,
                                  struct tide_labels *out)
{
    struct tide_arena *arena = tide__slot_arena(stream->eval, slot);

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide__stream_labels_in(stream, arena, i, out);
}

/* ---- Batches in several threads ---- */

struct stream_job {
    struct tide__stream *stream;
    void *context;
    enum tide_err (*consume)(void *context, struct tide__batch_run *run);
    unsigned threads;
    struct tide_node_stats *consumer; /* NULL: nodes are not counted. */

    pthread_mutex_t lock; /* Protects the members below. No other lock is taken while it is held. */
    size_t next;          /* The first series that is in no batch yet. */
    enum tide_err err;
};

static enum tide_err batch_begin(struct tide__batch_run *run)
{
    struct tide__stream *stream = run->stream;
    struct tide__stream_worker *worker = run->worker;
    enum tide_err err = tide__eval_check(stream->eval);

    worker->read_from = worker->read_end = 0;
    if (stream->set == NULL)
        forget_windows(worker);
    return err;
}

static enum tide_err job_batch(const struct stream_job *job, struct tide__batch_run *run)
{
    struct tide__eval *eval = run->stream->eval;
    enum tide_err err;

    err = batch_begin(run);
    if (err == TIDE_OK)
        err = job->consume(job->context, run);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&run->worker->shared, 0);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&run->worker->private, 0);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&eval->slot_memory[run->slot], 0);
    return err;
}

/* Returns how many series a worker takes next. Few of them are left for other threads at the end.
 */
static size_t next_batch_locked(const struct stream_job *job,
                                const struct tide__stream_worker *worker)
{
    const struct tide__stream *stream = job->stream;
    const size_t left = stream->series_count - job->next;
    uint64_t count = 0;

    if (worker->scrape_ms > 0)
        count = tide_knobs.query_batch_samples /
                (((uint64_t)stream->maxt_ms - (uint64_t)stream->mint_ms) / worker->scrape_ms + 1);
    if (count > stream->batch_series)
        count = stream->batch_series;
    if (count > left / job->threads)
        count = left / job->threads;
    if (count < stream->batch_series_min)
        count = stream->batch_series_min;
    return count < left ? (size_t)count : left;
}

static bool job_run(void *context, size_t slot)
{
    struct stream_job *job = context;
    struct tide__stream_worker *worker = worker_new(job->stream);

    (void)pthread_mutex_lock(&job->lock);
    if (worker == NULL && job->err == TIDE_OK)
        job->err = TIDE_ERR_NO_MEMORY;
    while (worker != NULL && job->err == TIDE_OK && job->next < job->stream->series_count) {
        struct tide__batch_run run = {.stream = job->stream,
                                      .worker = worker,
                                      .slot = (unsigned)slot,
                                      .first = job->next,
                                      .count = next_batch_locked(job, worker)};
        enum tide_err err;

        job->next += run.count;
        (void)pthread_mutex_unlock(&job->lock);
        err = job_batch(job, &run);
        (void)pthread_mutex_lock(&job->lock);
        if (err != TIDE_OK && job->err == TIDE_OK)
            job->err = err;
    }
    if (worker != NULL)
        tide__row_stats_end(&worker->stats, job->stream, job->consumer);
    (void)pthread_mutex_unlock(&job->lock);
    worker_free(worker);
    return false; /* No series is left, or a batch has failed. */
}

enum tide_err tide__stream_run(struct tide__stream *stream, void *context,
                               enum tide_err (*consume)(void *context, struct tide__batch_run *run))
{
    const size_t batches =
        (stream->series_count + stream->batch_series_min - 1) / stream->batch_series_min;
    struct stream_job job = {
        .stream = stream,
        .context = context,
        .consume = consume,
        .threads =
            batches < stream->eval->slot_count ? (unsigned)batches : stream->eval->slot_count,
    };
    enum tide_err err = tide__stream_stats_begin(stream);

    if (err != TIDE_OK || batches == 0)
        return err;
    (void)pthread_mutex_init(&job.lock, NULL);
    job.consumer = tide__node_enter(stream->eval, NULL);
    tide_thread_parallel_for(stream->eval->pool, job.threads, job_run, &job);
    tide__node_leave(stream->eval, job.consumer);
    (void)pthread_mutex_destroy(&job.lock);
    return job.err;
}
