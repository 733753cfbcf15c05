/* --verify: compares the sets of samples of both sides, one window of time after the other.
 *
 * The sides come in different orders, and need not fit into memory, so they cannot be sorted and
 * compared. Sums of hashes do not depend on the order, and need no memory for each sample:
 *
 * 1. Each sample belongs to one cell of a fixed table, by its series and its hour. The first pass
 *    adds a hash of each sample of the source to its cell, and subtracts those of Tidemark. If all
 *    cells are 0 afterwards, the sides agree, and that is the usual end. Different samples would
 *    cancel each other with a probability of 2^-64.
 * 2. A cell that is not 0 has a difference, or only a sample that the source has returned twice.
 *    To find out, another pass reads both sides again, and collects the samples of as many such
 *    cells as fit into memory. The first pass has counted how much each cell needs.
 * 3. The collected samples are sorted by series and time. Each time of a series must come from both
 *    sides, and with a single value. The first pass that finds a difference ends the window.
 *    Otherwise step 2 continues with the next cells.
 *
 * Each resolution is compared by itself. In downsampled data, each aggregate of a series counts as
 * a series, and so do the numbers of samples. Tidemark may have downsampled raw samples itself, so
 * aggregates that only it has are no difference. */
#include "import_private.h"

#include "tide/base/compare.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

#include <inttypes.h>
#include <math.h>

#define CELLS (1u << 17)
/* A series moves to the next cell after about an hour, so that a long one does not fill its cell.
 */
#define CELL_MS_BITS 22
#define SERIES_PRINTED_MAX 20

/* A request for downsampled data covers as many intervals as one for raw samples covers minutes. */
#define RAW_INTERVAL_MS 60000

enum side { SOURCE = 1, TARGET = 2 };

/* The numbers of samples are read like one more aggregate. */
static const char count_name[] = "count";

/* A time range of one tenant and resolution, with the tasks that may overlap it. */
struct window {
    struct tide_import_range range;
    size_t first_task, end_task;
};

struct verification {
    struct import *import;
    struct window *windows;
    size_t window_count;
    atomic_uint differing_windows, differing_series;
};

struct cell {
    uint64_t sum;
    uint64_t bytes; /* What collecting its samples would take at most. */
};

struct entry {
    const struct tide_map_node *series; /* Its key is the printed labels. */
    int64_t time_ms;
    uint64_t hash;
    enum side side;
};

struct comparison {
    struct import_sink sink;
    struct verification *verification;
    const struct window *window;
    const char *tenant;
    struct cell *cells;
    size_t first_cell, end_cell; /* Those that this pass collects. Both are 0 in the first. */
    struct tide_map names;
    struct entry *entries;
    size_t entry_count, entry_capacity;
    uint64_t samples; /* Tidemark has so many samples. */

    int64_t resolution_ms;
    const char *aggregate;    /* The one that is being read. NULL for raw samples. */
    struct tide_arena *arena; /* For the aggregates of one series of the source. */

    struct tide_buf name; /* The current series, and after label_bytes its aggregate. */
    size_t label_bytes;
    uint64_t name_hash;
    size_t last_cell;
    enum side side;
};

/* ---- Hashes ---- */

/* Protocols keep neither the sign of a zero nor the bits of a NaN. */
static uint64_t hash_number(uint64_t seed, int64_t place, double v)
{
    const uint64_t words[] = {seed, (uint64_t)place,
                              v == 0                                ? 0
                              : isnan(v) && !tide_value_is_stale(v) ? TIDE_NAN_BITS
                                                                    : tide_value_bits(v)};

    return tide_hash64(TIDE_MAP_KEY(words), 0);
}

/* Leaves out empty buckets, which chunks add. */
static uint64_t hash_buckets(uint64_t hash, const struct tide_bucket_span *spans,
                             uint32_t span_count, const double *counts)
{
    int64_t index = 0;

    for (uint32_t i = 0; i < span_count; i++) {
        index += spans[i].offset;
        for (uint32_t k = 0; k < spans[i].length; k++, index++, counts++)
            if (*counts != 0)
                hash = hash_number(hash, index, *counts);
    }
    return hash;
}

static uint64_t hash_sample(uint64_t series, const struct tide_series_samples *run, size_t i)
{
    const struct tide_histogram *h = run->histograms != NULL ? run->histograms[i] : NULL;
    uint64_t hash = hash_number(series, run->times_ms[i], h != NULL ? h->sum : run->values[i]);

    if (h == NULL || tide_histogram_is_stale(h))
        return hash;
    hash = hash_number(hash, h->schema, h->count);
    hash = hash_buckets(hash, h->positive_spans, h->positive_span_count, h->positive);
    hash = hash_number(hash, h->reset == TIDE_RESET_GAUGE, h->zero_count);
    hash = hash_buckets(hash, h->negative_spans, h->negative_span_count, h->negative);
    for (uint32_t k = 0; k < h->custom_count; k++)
        hash = hash_number(hash, k, h->custom_values[k]);
    return hash_number(hash, 0, h->zero_threshold);
}

/* ---- One pass ---- */

/* Completes the name of the current series with that of the current aggregate. */
static enum tide_err name_finish(struct comparison *c)
{
    c->name.len = c->label_bytes;
    if (c->aggregate != NULL)
        tide_buf_printf(&c->name, " (%s of %s)", c->aggregate,
                        tide__import_duration_text((double)c->resolution_ms).text);
    c->name_hash = tide_hash64(tide_buf_view(&c->name), 0);
    c->last_cell = CELLS;
    return tide_buf_ok(&c->name);
}

static enum tide_err on_series(struct import_sink *sink, struct tide_labels labels,
                               struct tide_diag *diag)
{
    struct comparison *c = (struct comparison *)sink;
    const struct tide_import_selectors *only = &c->verification->import->options->verify_match;

    (void)diag;
    if (only->texts.count > 0 && !tide__import_selects(only, only->texts.count, labels))
        return TIDE_END;
    c->name.len = 0;
    tide_labels_print(labels, &c->name);
    c->label_bytes = c->name.len;
    return name_finish(c);
}

static enum tide_err collect(struct comparison *c, const struct tide_series_samples *run, size_t i,
                             struct tide_diag *diag)
{
    const struct tide_map_node *series = tide_map_get(&c->names, tide_buf_view(&c->name));

    TIDE_ASSERT(c->entry_count <= c->entry_capacity);
    /* The first pass has counted fewer samples, so one side has changed since. */
    if (c->entry_count == c->entry_capacity)
        return tide_diag_err(
            diag, IMPORT_INTERRUPTED,
            "samples arrive in the time range that is verified: set an earlier --to");
    if (series == NULL)
        series = tide_map_add(&c->names, tide_buf_view(&c->name), sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->entries[c->entry_count++] =
        (struct entry){series, run->times_ms[i], hash_sample(c->name_hash, run, i), c->side};
    return TIDE_OK;
}

static enum tide_err on_samples(struct import_sink *sink, const struct tide_series_samples *run,
                                struct tide_diag *diag)
{
    struct comparison *c = (struct comparison *)sink;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < run->count; i++) {
        const size_t at = (c->name_hash + ((uint64_t)run->times_ms[i] >> CELL_MS_BITS)) % CELLS;
        struct cell *cell = &c->cells[at];

        if (c->end_cell == 0) {
            const uint64_t hash = hash_sample(c->name_hash, run, i);

            cell->sum += c->side == SOURCE ? hash : 0 - hash;
            cell->bytes += sizeof(struct entry) +
                           (at == c->last_cell ? 0 : sizeof(struct tide_map_node) + c->name.len);
            c->last_cell = at;
            c->samples += c->side == TARGET && (c->aggregate == NULL || c->aggregate == count_name);
        } else if (at >= c->first_cell && at < c->end_cell && cell->sum != 0) {
            err = collect(c, run, i, diag);
        }
    }
    return err;
}

static enum tide_err take_aggregate(struct comparison *c, const char *name,
                                    const struct tide_series_samples *samples,
                                    struct tide_diag *diag)
{
    enum tide_err err;

    c->aggregate = name;
    err = name_finish(c);
    return err == TIDE_OK ? on_samples(&c->sink, samples, diag) : err;
}

static enum tide_err on_windows(struct import_sink *sink, const struct import_windows *windows,
                                struct tide_diag *diag)
{
    struct comparison *c = (struct comparison *)sink;
    struct tide_series_samples samples = {.count = 0};
    double *counts;
    enum tide_err err = TIDE_OK;

    static_assert(TIDE_DOWNSAMPLE_SUM + 1 == TIDE_DOWNSAMPLE_AGGREGATES,
                  "the counts get the times of the last aggregate");
    tide_arena_reset(c->arena);
    for (enum tide_downsample_aggregate a = 0; err == TIDE_OK && a < TIDE_DOWNSAMPLE_AGGREGATES;
         a++) {
        err = tide__import_aggregate(windows, a, c->arena, &samples);
        if (err == TIDE_OK)
            err = take_aggregate(c, tide_downsample_aggregate_name(a), &samples, diag);
    }
    if (err != TIDE_OK)
        return err;
    counts = tide_arena_new_array(c->arena, windows->count, sizeof(*counts));
    if (counts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < windows->count; i++)
        counts[i] = (double)windows->items[i].count;
    samples.values = counts;
    samples.histograms = NULL;
    return take_aggregate(c, count_name, &samples, diag);
}

/* Reads the current aggregate, or the raw samples, of all series of Tidemark that the import could
 * have written, not only of those of the source. */
static enum tide_err read_target(struct comparison *c, double share, struct tide_diag *diag)
{
    struct import *import = c->verification->import;
    const struct tide_import_options *options = import->options;
    struct tide_import_range all = c->window->range;
    int64_t step_ms = tide_min_i64(options->step_ms, TIDE_IMPORT_READ_STEP_MS);
    char path[96] = "/api/v1/read?resolution=0";
    struct tide_import_remote target = {.client = options->target,
                                        .path = path,
                                        .selectors = options->verify_match.texts.count > 0 ||
                                                             options->relabel != NULL
                                                         ? &options->verify_match
                                                         : &options->match,
                                        .response_bytes_max = options->remote.response_bytes_max};
    enum tide_err err = TIDE_OK;

    target.client.tenant = c->tenant[0] != '\0' ? c->tenant : NULL;
    c->side = TARGET;
    if (c->aggregate != NULL) {
        all = tide__import_intervals_of(all, c->resolution_ms);
        step_ms = tide_max_i64(step_ms / RAW_INTERVAL_MS, 1) * c->resolution_ms;
        snprintf(path, sizeof(path), "/api/v1/read?resolution=%" PRId64 "&aggregate=%s",
                 c->resolution_ms / 1000, c->aggregate);
    }
    for (int64_t at_ms = all.start_ms; err == TIDE_OK && at_ms < all.end_ms; at_ms += step_ms) {
        const struct tide_import_range range = {at_ms, tide_min_i64(at_ms + step_ms, all.end_ms)};

        err = tide__import_read_remote(&target, range, &c->sink, diag);
        tide__import_progress(
            import, share * (double)(range.end_ms - at_ms) / (double)(all.end_ms - all.start_ms),
            false);
    }
    return err;
}

static enum tide_err read_both(struct comparison *c, struct tide_diag *diag)
{
    struct import *import = c->verification->import;
    const struct window *w = c->window;
    double share = 0;
    enum tide_err err = TIDE_OK;

    c->side = SOURCE;
    for (size_t i = w->first_task; err == TIDE_OK && i < w->end_task; i++) {
        const struct import_task *task = &import->plan.tasks[i];
        struct import_reading r = {.import = import,
                                   .task = task,
                                   .range = {tide_max_i64(task->range.start_ms, w->range.start_ms),
                                             tide_min_i64(task->range.end_ms, w->range.end_ms)}};

        if (r.range.start_ms >= r.range.end_ms)
            continue;
        if (c->end_cell == 0) /* Each side is half of the work. */
            r.share = task->share / 2 * (double)(r.range.end_ms - r.range.start_ms) /
                      (double)(task->range.end_ms - task->range.start_ms);
        share += r.share;
        err = tide__import_read(&r, &c->sink, diag);
    }
    if (c->resolution_ms == 0)
        return err == TIDE_OK ? read_target(c, share, diag) : err;
    for (enum tide_downsample_aggregate a = 0; err == TIDE_OK && a <= TIDE_DOWNSAMPLE_AGGREGATES;
         a++) {
        c->aggregate =
            a < TIDE_DOWNSAMPLE_AGGREGATES ? tide_downsample_aggregate_name(a) : count_name;
        err = read_target(c, share / (TIDE_DOWNSAMPLE_AGGREGATES + 1), diag);
    }
    return err;
}

/* ---- Differences ---- */

static int compare_entries(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;

    if (x->series != y->series)
        return tide_slice_cmp(x->series->key, y->series->key);
    return x->time_ms != y->time_ms ? tide_compare_i64(&x->time_ms, &y->time_ms)
                                    : tide_compare_u64(&x->hash, &y->hash);
}

/* Prints the first difference of each collected series. Returns whether there is one. */
static bool report_differences(struct comparison *c)
{
    const struct tide_map_node *reported = NULL;

    tide_sort(c->entries, c->entry_count, sizeof(*c->entries), compare_entries);
    for (size_t first = 0, end = 0; first < c->entry_count; first = end) {
        const struct entry *e = &c->entries[first];
        unsigned sides = 0;

        while (end < c->entry_count && c->entries[end].series == e->series &&
               c->entries[end].time_ms == e->time_ms)
            sides |= c->entries[end++].side;
        TIDE_ASSERT(end > first);
        /* The hashes of one time are sorted, so they are all equal if the first and last are. */
        if (e->series == reported || (sides == TARGET && c->resolution_ms > 0) ||
            (sides == (SOURCE | TARGET) && c->entries[end - 1].hash == e->hash))
            continue;
        reported = e->series;
        if (c->verification->differing_series++ < SERIES_PRINTED_MAX)
            printf("%s%s%.*s at %s: %s\n", c->tenant, c->tenant[0] != '\0' ? ": " : "",
                   (int)e->series->key.len, (const char *)e->series->key.ptr,
                   tide__import_time_text(e->time_ms).text,
                   sides == SOURCE   ? "missing in Tidemark"
                   : sides == TARGET ? "only in Tidemark"
                                     : "the values differ");
    }
    return reported != NULL;
}

/* Chooses the cells of the next pass. Returns false if none is left. */
static bool choose_cells(struct comparison *c)
{
    /* Sorting takes the other half. */
    const uint64_t bytes_max =
        TIDE_IMPORT_BUFFER_BYTES / 2 / c->verification->import->options->threads;
    uint64_t bytes = 0;

    TIDE_ASSERT(c->names.count == 0); /* The last pass has freed what it collected. */
    for (c->first_cell = c->end_cell; c->end_cell < CELLS && bytes < bytes_max; c->end_cell++)
        bytes += c->cells[c->end_cell].sum != 0 ? c->cells[c->end_cell].bytes : 0;
    c->entry_count = 0;
    c->entry_capacity = bytes / sizeof(struct entry);
    return bytes > 0;
}

static enum tide_err verify_window(void *context, size_t index, struct tide_diag *diag)
{
    struct verification *v = context;
    const struct window *w = &v->windows[index];
    struct comparison c = {.sink = {on_series, on_samples, on_windows},
                           .verification = v,
                           .window = w,
                           .tenant = v->import->plan.tasks[w->first_task].tenant,
                           .resolution_ms = v->import->plan.tasks[w->first_task].resolution_ms,
                           .arena = tide_arena_new(0),
                           .cells = tide_mem_array(CELLS, sizeof(struct cell))};
    enum tide_err err =
        c.cells == NULL || c.arena == NULL ? TIDE_ERR_NO_MEMORY : read_both(&c, diag);
    bool differs = false;

    while (err == TIDE_OK && !differs && choose_cells(&c)) {
        c.entries = tide_mem_array(c.entry_capacity, sizeof(*c.entries));
        err = c.entries == NULL ? TIDE_ERR_NO_MEMORY : read_both(&c, diag);
        differs = err == TIDE_OK && report_differences(&c);
        tide_map_clear(&c.names, tide_mem_free);
        tide_mem_free(c.entries);
    }
    if (differs)
        printf("%s%sthe sides differ from %s to %s\n", c.tenant, c.tenant[0] != '\0' ? ": " : "",
               tide__import_time_text(w->range.start_ms).text,
               tide__import_time_text(w->range.end_ms).text);
    v->differing_windows += differs;
    if (err == TIDE_OK)
        v->import->samples += c.samples;
    tide_buf_deinit(&c.name);
    tide_arena_free(c.arena);
    tide_mem_free(c.cells);
    return err;
}

/* Covers the time from the first to the last task of a tenant and resolution, gaps included. Each
 * window ends with the longest task at its start, so no task is read more than twice. */
static void plan_windows(struct verification *v, size_t first, size_t end)
{
    const struct import_task *tasks = v->import->plan.tasks;

    for (int64_t at_ms = tasks[first].range.start_ms; first < end;) {
        struct window w = {{at_ms, at_ms}, first, first};
        const int64_t begun_ms = tide_max_i64(at_ms, tasks[first].range.start_ms);

        for (; w.end_task < end && tasks[w.end_task].range.start_ms <= begun_ms; w.end_task++)
            w.range.end_ms = tide_max_i64(w.range.end_ms, tasks[w.end_task].range.end_ms);
        TIDE_ASSERT(w.range.start_ms < w.range.end_ms);
        at_ms = w.range.end_ms;
        while (w.end_task < end && tasks[w.end_task].range.start_ms < at_ms)
            w.end_task++;
        /* Each window completes at least its first task, which bounds the number of windows. */
        TIDE_ASSERT(tasks[first].range.end_ms <= at_ms);
        TIDE_ASSERT(v->window_count < v->import->plan.task_count);
        v->windows[v->window_count++] = w;
        while (first < end && tasks[first].range.end_ms <= at_ms)
            first++;
    }
}

int tide__import_verify(struct import *import)
{
    const struct import_plan *plan = &import->plan;
    struct verification v = {
        .import = import, .windows = tide_mem_array(plan->task_count + 1, sizeof(struct window))};

    if (v.windows == NULL) {
        tide__import_fail(import, TIDE_ERR_NO_MEMORY, &(struct tide_diag){""});
        return TIDE_IMPORT_EXIT_FAILED;
    }
    for (size_t first = 0, end = 0; first < plan->task_count; first = end) {
        while (end < plan->task_count &&
               plan->tasks[first].resolution_ms == plan->tasks[end].resolution_ms &&
               strcmp(plan->tasks[first].tenant, plan->tasks[end].tenant) == 0)
            end++;
        plan_windows(&v, first, end);
    }
    tide__import_run(import, v.window_count, verify_window, &v);
    tide_mem_free(v.windows);
    /* A mistyped selector must not look like a finished migration. */
    if (import->samples == 0 && v.differing_windows == 0)
        tide__import_fail(import, TIDE_ERR_NOT_FOUND,
                          &(struct tide_diag){"neither side has a selected sample"});
    printf("%s %" PRIu64 " samples", import->has_failed ? "failed after" : "compared",
           atomic_load(&import->samples));
    if (!import->has_failed || v.differing_windows > 0) /* A failure must not look like a match. */
        printf(": %u of %zu time ranges differ", atomic_load(&v.differing_windows), v.window_count);
    return tide__import_finish(import, v.differing_windows == 0);
}
