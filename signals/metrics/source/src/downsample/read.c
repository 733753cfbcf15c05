/* Series sets that present a downsampled block as samples: one aggregate, or samples that are
 * interpolated from several. */
#include "downsample_private.h"

#include "tide/base/arena.h"
#include "tide/base/mem.h"
#include "tide/signal/query_memory.h"

/* Series that share timestamps are near each other. This many earlier series are searched for an
 * array that was shifted already. */
#define SHIFTED_LOOKED_THROUGH 64u
/* A window of this many intervals has at least two stored samples, wherever it begins. */
#define INTERVALS_FOR_SAMPLES 2
/* With this many, one interval more or less changes a sum by a tenth at most. */
#define INTERVALS_FOR_AGGREGATES 10

struct view {
    struct tide_series_set base;
    struct tide_series_set *inner;
    unsigned aggregates; /* Those that are read, as TIDE_DOWNSAMPLE_BIT(). */
    /* Only for interpolation: */
    int64_t resolution_ms;
    struct tide_window_edges windows;
    enum tide_downsample_need need;
    enum tide_downsample_aggregate values_from;
    struct tide_query_limits *limits;
};

static struct view *view_of(struct tide_series_set *set)
{
    return (struct view *)set; /* base is its first member. */
}

/* ---- Calls that are passed on ---- */

static enum tide_err view_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->labels(inner, i, arena, out);
}

static enum tide_err view_label_values(struct tide_series_set *set, size_t first, size_t count,
                                       struct tide_slice name, struct tide_slice *out)
{
    return tide_series_label_values(view_of(set)->inner, first, count, name, out);
}

static void view_free(struct tide_series_set *set)
{
    struct tide_series_set *inner = view_of(set)->inner;

    inner->ops->free(inner);
    tide_mem_free(set);
}

static enum tide_err view_sort(struct tide_series_set *set)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->sort(inner);
}

static enum tide_err view_hashes(struct tide_series_set *set, size_t first, size_t count,
                                 uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->hashes(inner, first, count, seed, keys, fingerprints);
}

/* ---- Reading ---- */

int64_t tide_downsampled_time(int64_t ts_ms, enum tide_downsample_aggregate aggregate)
{
    const int64_t most_ms = TIDE_DOWNSAMPLE_SHIFT_MS / 2 - 1;

    return (ts_ms < -most_ms  ? -most_ms
            : ts_ms > most_ms ? most_ms
                              : ts_ms) +
           (int64_t)aggregate * TIDE_DOWNSAMPLE_SHIFT_MS;
}

void tide_downsampled_widen_tombstone(const struct tide_block_entry *downsampled,
                                      struct tide_tombstone *t)
{
    const int64_t resolution_ms = tide_level_resolution_ms(downsampled->level);

    t->min_ms = tide_downsample_interval_start(
        t->min_ms > downsampled->min_ms ? t->min_ms : downsampled->min_ms, resolution_ms);
    t->max_ms = tide_downsample_interval_end(
        t->max_ms < downsampled->max_ms ? t->max_ms : downsampled->max_ms, resolution_ms);
}

size_t tide_downsampled_tombstones(const struct tide_block_entry *downsampled,
                                   const struct tide_tombstone *tombstone,
                                   struct tide_tombstone out[TIDE_DOWNSAMPLE_AGGREGATES])
{
    struct tide_tombstone t = *tombstone;

    if (t.step_ms != 0 || t.min_ms > downsampled->max_ms || t.max_ms < downsampled->min_ms)
        return 0;
    tide_downsampled_widen_tombstone(downsampled, &t);
    for (unsigned aggregate = 0; aggregate < TIDE_DOWNSAMPLE_AGGREGATES; aggregate++) {
        out[aggregate] = t;
        out[aggregate].min_ms =
            tide_downsampled_time(t.min_ms, (enum tide_downsample_aggregate)aggregate);
        out[aggregate].max_ms =
            tide_downsampled_time(t.max_ms, (enum tide_downsample_aggregate)aggregate);
    }
    return TIDE_DOWNSAMPLE_AGGREGATES;
}

/* Shifts the timestamps back. Series that share timestamps go on sharing them. */
static enum tide_err times_shift(struct tide_batch *batch, int64_t by_ms)
{
    const int64_t **before = tide_arena_alloc(batch->arena, batch->count * sizeof(int64_t *));

    if (before == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < batch->count; i++) {
        struct tide_series_samples *s = &batch->series[i];
        const size_t from = i < SHIFTED_LOOKED_THROUGH ? 0 : i - SHIFTED_LOOKED_THROUGH;
        size_t same = from;
        int64_t *times_ms;

        before[i] = s->times_ms;
        while (same < i && (before[same] != s->times_ms || batch->series[same].count != s->count))
            same++;
        if (same < i) {
            s->times_ms = batch->series[same].times_ms;
            continue;
        }
        times_ms = tide_arena_alloc(batch->arena, s->count * sizeof(*times_ms));
        if (times_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t k = 0; k < s->count; k++)
            times_ms[k] = s->times_ms[k] - by_ms;
        s->times_ms = times_ms;
    }
    return TIDE_OK;
}

/* Turns the start timestamps of sums, in which a block stores their numbers of samples, into
 * weights. Neighbours with the same weights share them, so that they also share their windows. */
static enum tide_err weights_decode(struct tide_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        struct tide_series_samples *s = &batch->series[i];
        const struct tide_series_samples *before = i == 0 ? NULL : s - 1;
        uint32_t *weights;

        if (s->starts_ms == NULL)
            continue;
        weights = tide_arena_alloc(batch->arena, s->count * sizeof(*weights));
        if (weights == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t k = 0; k < s->count; k++) {
            const double count = tide_downsample_count(s->starts_ms[k]);

            weights[k] = count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
        }
        s->starts_ms = NULL;
        s->weights = weights;
        if (before != NULL && before->weights != NULL && before->count == s->count &&
            memcmp(before->weights, weights, s->count * sizeof(*weights)) == 0)
            s->weights = before->weights;
    }
    return TIDE_OK;
}

static enum tide_err aggregate_read(const struct view *view,
                                    enum tide_downsample_aggregate aggregate, size_t first,
                                    size_t count, int64_t mint_ms, int64_t maxt_ms,
                                    struct tide_batch *batch)
{
    enum tide_err err;

    batch->edges = NULL; /* The aggregate has other timestamps. */
    err =
        view->inner->ops->read(view->inner, first, count, tide_downsampled_time(mint_ms, aggregate),
                               tide_downsampled_time(maxt_ms, aggregate), batch);
    if (err == TIDE_OK && aggregate == TIDE_DOWNSAMPLE_SUM)
        err = weights_decode(batch);
    if (err != TIDE_OK || aggregate == 0)
        return err;
    batch->times_kept = false;
    return times_shift(batch, (int64_t)aggregate * TIDE_DOWNSAMPLE_SHIFT_MS);
}

static bool reads(const struct view *view, enum tide_downsample_aggregate aggregate)
{
    return (view->aggregates & TIDE_DOWNSAMPLE_BIT(aggregate)) != 0;
}

/* Widens a range to what is read for it: interpolation needs whole intervals. */
static void range_widen(const struct view *view, int64_t *mint_ms, int64_t *maxt_ms)
{
    if (view->windows.count == 0)
        return;
    *mint_ms = tide_downsample_interval_start(tide_downsampled_time(*mint_ms, TIDE_DOWNSAMPLE_LAST),
                                              view->resolution_ms);
    *maxt_ms = tide_downsample_interval_end(tide_downsampled_time(*maxt_ms, TIDE_DOWNSAMPLE_LAST),
                                            view->resolution_ms);
}

/* ---- Interpolation ---- */

/* Returns the aggregate from which a reader takes its values. LAST stands for the samples. */
static enum tide_downsample_aggregate values_from(const struct tide_downsample_hints *hints)
{
    for (enum tide_downsample_aggregate a = TIDE_DOWNSAMPLE_MIN; a <= TIDE_DOWNSAMPLE_SUM; a++)
        if (hints->aggregates == TIDE_DOWNSAMPLE_BIT(a))
            return a;
    return TIDE_DOWNSAMPLE_LAST;
}

static bool cuts_intervals(const struct tide_window_edges *windows, int64_t resolution_ms)
{
    for (size_t i = 0; i < windows->count; i++)
        if (windows->start_ms[i] % resolution_ms != 0 || windows->end_ms[i] % resolution_ms != 0)
            return true;
    return false;
}

/* The result of a window must not depend on the other windows, which change when a query is split
 * or cached. So the choice follows their length, unless both ways give the same result, as they do
 * for windows of whole intervals. */
bool tide_downsampled_is_interpolated(const struct tide_downsample_hints *hints,
                                      int64_t resolution_ms)
{
    const int64_t intervals = hints->window_ms / resolution_ms;

    if (hints->windows.count == 0)
        return false;
    if (hints->need == TIDE_DOWNSAMPLE_NEEDS_GROWTH)
        return true;
    if (hints->need == TIDE_DOWNSAMPLE_NEEDS_ENDS)
        return cuts_intervals(&hints->windows, resolution_ms);
    if (values_from(hints) == TIDE_DOWNSAMPLE_LAST)
        return intervals < INTERVALS_FOR_SAMPLES;
    return intervals < INTERVALS_FOR_AGGREGATES && cuts_intervals(&hints->windows, resolution_ms);
}

/* The aggregates of the last read. They are kept with the caller's batch. */
struct reader {
    struct tide_batch batches[TIDE_DOWNSAMPLE_AGGREGATES];
    struct tide_query_memory memory[TIDE_DOWNSAMPLE_AGGREGATES]; /* Each owns a batch's arena. */
};

static void reader_free(void *kept)
{
    struct reader *reader = kept;

    for (size_t i = 0; i < TIDE_DOWNSAMPLE_AGGREGATES; i++) {
        tide_batch_end(&reader->batches[i]);
        tide_query_memory_deinit(&reader->memory[i]);
    }
    tide_mem_free(reader);
}

/* Reads all aggregates of a view into the reader of a batch. */
static enum tide_err reader_fill(const struct view *view, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct reader *reader;
    enum tide_err err = TIDE_OK;

    if (batch->kept == NULL || batch->free_kept != reader_free) {
        tide_batch_end(batch);
        batch->kept = tide_mem_new(sizeof(*reader));
        batch->free_kept = reader_free;
    }
    reader = batch->kept;
    if (reader == NULL)
        return TIDE_ERR_NO_MEMORY;
    range_widen(view, &mint_ms, &maxt_ms);
    for (enum tide_downsample_aggregate a = 0; err == TIDE_OK && a < TIDE_DOWNSAMPLE_AGGREGATES;
         a++) {
        struct tide_batch *own = &reader->batches[a];

        if (!reads(view, a))
            continue;
        if (own->arena == NULL) {
            own->arena = tide_arena_new_small();
            if (own->arena == NULL)
                return TIDE_ERR_NO_MEMORY;
            reader->memory[a] =
                (struct tide_query_memory){.limits = view->limits, .arena = own->arena};
        }
        own->keeps = true;
        own->ahead = batch->ahead;
        own->diag = batch->diag;
        err = aggregate_read(view, a, first, count, mint_ms, maxt_ms, own);
        if (err == TIDE_OK)
            err = tide_query_memory_charge(&reader->memory[a], 0);
    }
    return err;
}

static enum tide_err interpolated_read(const struct view *view, size_t first, size_t count,
                                       int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct tide__interpolation options = {
        .windows = &view->windows,
        .resolution_ms = view->resolution_ms,
        .need = view->need,
        .is_counter = reads(view, TIDE_DOWNSAMPLE_RESETS),
        .values_from = view->values_from,
        .arena_bytes_max = view->limits == NULL ? 0 : view->limits->memory_bytes_max,
        .mint_ms = mint_ms,
        .maxt_ms = maxt_ms};
    enum tide_err err = reader_fill(view, first, count, mint_ms, maxt_ms, batch);
    const struct reader *reader = batch->kept;

    tide_arena_reuse(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (err == TIDE_OK && batch->series == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_series_samples aggregates[TIDE_DOWNSAMPLE_AGGREGATES] = {{.count = 0}}, samples;

        for (enum tide_downsample_aggregate a = 0; a < TIDE_DOWNSAMPLE_AGGREGATES; a++)
            if (reads(view, a))
                aggregates[a] = reader->batches[a].series[i];
        err = tide__downsample_interpolate(aggregates, &options, batch->arena, &samples);
        batch->series[i] = samples;
        if (err == TIDE_ERR_LIMIT)
            tide_diag_set(batch->diag,
                          "the samples that are estimated from downsampled data exceed "
                          "the query's memory limit: use longer windows");
        if (err == TIDE_OK && !batch->keeps) /* The histograms go with the reader. */
            err = tide_batch_copy(batch, i, &(struct tide_batch){.series = &samples, .count = 1});
    }
    if (!batch->keeps)
        tide_batch_end(batch);
    return err;
}

/* ---- The sets ---- */

static enum tide_err view_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct view *view = view_of(set);

    if (view->windows.count > 0)
        return interpolated_read(view, first, count, mint_ms, maxt_ms, batch);
    return aggregate_read(view, (enum tide_downsample_aggregate)__builtin_ctz(view->aggregates),
                          first, count, mint_ms, maxt_ms, batch);
}

static enum tide_err view_count(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag)
{
    const struct view *view = view_of(set);
    enum tide_err err = TIDE_OK;

    range_widen(view, &mint_ms, &maxt_ms);
    for (enum tide_downsample_aggregate a = 0; err == TIDE_OK && a < TIDE_DOWNSAMPLE_AGGREGATES;
         a++)
        if (reads(view, a))
            err = view->inner->ops->count(view->inner, first, count,
                                          tide_downsampled_time(mint_ms, a),
                                          tide_downsampled_time(maxt_ms, a), size, diag);
    return err;
}

static void view_prefetch(struct tide_series_set *set, size_t first, size_t count,
                          struct tide_series_prefetch prefetch)
{
    const struct view *view = view_of(set);

    range_widen(view, &prefetch.mint_ms, &prefetch.maxt_ms);
    for (enum tide_downsample_aggregate a = 0; a < TIDE_DOWNSAMPLE_AGGREGATES; a++) {
        const struct tide_series_prefetch stored = {
            .mint_ms = tide_downsampled_time(prefetch.mint_ms, a),
            .maxt_ms = tide_downsampled_time(prefetch.maxt_ms, a),
            .buffer = prefetch.buffer};

        if (reads(view, a))
            view->inner->ops->prefetch(view->inner, first, count, stored);
    }
}

/* The sets of blocks have all of these functions. */
static const struct tide_series_set_ops view_ops = {.labels = view_labels,
                                                    .label_values = view_label_values,
                                                    .read = view_read,
                                                    .free = view_free,
                                                    .sort = view_sort,
                                                    .hashes = view_hashes,
                                                    .count = view_count,
                                                    .prefetch = view_prefetch};

static enum tide_err view_new(const struct view *from, struct tide_series_set **out)
{
    struct view *view = tide_mem_new(sizeof(*view));

    if (view == NULL) {
        from->inner->ops->free(from->inner);
        return TIDE_ERR_NO_MEMORY;
    }
    *view = *from;
    view->base = (struct tide_series_set){&view_ops, from->inner->count};
    *out = &view->base;
    return TIDE_OK;
}

enum tide_err tide_downsampled_set(struct tide_series_set *downsampled,
                                   enum tide_downsample_aggregate aggregate,
                                   struct tide_series_set **out)
{
    const struct view view = {.inner = downsampled, .aggregates = TIDE_DOWNSAMPLE_BIT(aggregate)};

    return view_new(&view, out);
}

enum tide_err tide_downsampled_interpolated_set(struct tide_series_set *downsampled,
                                                int64_t resolution_ms,
                                                const struct tide_downsample_hints *hints,
                                                struct tide_query_limits *limits,
                                                struct tide_series_set **out)
{
    /* The first and last samples have the times, and the sums have the numbers of samples. */
    const struct view view = {.inner = downsampled,
                              .aggregates = hints->aggregates |
                                            TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST) |
                                            TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) |
                                            TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM),
                              .resolution_ms = resolution_ms,
                              .windows = hints->windows,
                              .need = hints->need,
                              .values_from = values_from(hints),
                              .limits = limits};

    return view_new(&view, out);
}
