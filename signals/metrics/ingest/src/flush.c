/* Writes the samples of a head before a cut into a block, or into several if they lie far apart. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/search.h"
#include "tide/block/block.h"
#include "tide/block/name.h"
#include "tide/block/split.h"

#define SLICES_PER_SAMPLE 4u
/* Number of series whose last samples stand for those of all series. */
#define PROBES 256u
/* A year. Merges cut blocks into block ranges, and each of them reads all slices that it touches.
 */
#define SLICE_MS_MAX (INT64_C(365) * 24 * 3600 * 1000)
/* A series is long-lived if it lasts this long. */
#define LONG_LIVED_MS (4 * (uint64_t)TIDE_BLOCK_RANGE_MS)
/* The slices of a block of sparse series. Their few samples in a block range then fill a chunk at
 * most. */
#define SPARSE_SLICE_MS (14 * TIDE_BLOCK_RANGE_MS)
/* Regular flushes take samples before they are this much older than the newest ones. */
#define UNFLUSHED_MS_MAX (INT64_C(3) * 3600 * 1000)

/* The flush of one head. */
struct writer {
    const struct tide_flush *flush;
    struct tide_diag *diag;
    struct tide_series_exemplars *exemplars; /* Those before the cut, sorted by labels. */
    size_t exemplar_series;
};

/* Implements tide_block_set_options.exemplars. */
static size_t exemplars_of(const void *context, struct tide_labels series,
                           const struct tide_exemplar **out)
{
    const struct writer *w = context;
    size_t at = 0, high = w->exemplar_series;

    TIDE_SEARCH(at, high, mid, tide_labels_cmp(w->exemplars[mid].series, series) < 0);
    if (at == w->exemplar_series || !tide_labels_eq(w->exemplars[at].series, series))
        return 0;
    *out = w->exemplars[at].exemplars;
    return w->exemplars[at].count;
}

/* Returns the length of the slices of a block: that of the partitions of the head, or longer where
 * samples are far apart. Readers look at each slice in their range, so there should be only a few
 * times as many slices as a series has samples. */
static int64_t slice_choose(const struct tide_head_extent *all, size_t series)
{
    const int64_t shortest_ms = tide_head_options_default.partition_ms;
    const uint64_t most = all->samples * SLICES_PER_SAMPLE / series + 1;
    const uint64_t length_ms = ((uint64_t)all->last_ms - (uint64_t)all->first_ms) / most;

    if (all->samples <= most || length_ms <= (uint64_t)shortest_ms)
        return shortest_ms;
    return length_ms < SLICE_MS_MAX ? (int64_t)length_ms : SLICE_MS_MAX;
}

/* What the series of a set have. */
struct census {
    struct tide_head_extent all;
    /* The head does not know the times of the samples in open chunks. With much churn these are
     * nearly all. They are the last ones of their series, so some series show where they lie. */
    uint64_t open_samples;
    int64_t last_ms[PROBES];
    size_t probes;
    uint64_t long_lived; /* The samples of such series. */
};

static void census_take(struct tide_head *head, struct tide_series_set *set, struct census *out)
{
    struct tide_head_extent *all = &out->all;
    int64_t ignored_ms;
    const uint64_t full = tide_head_count_full(head, INT64_MIN, INT64_MAX, &ignored_ms);

    *all = (struct tide_head_extent){.first_ms = INT64_MAX, .last_ms = INT64_MIN};
    out->probes = out->long_lived = 0;
    for (size_t i = 0; i < set->count; i++) {
        struct tide_head_extent extent;

        tide_head_extent(head, tide_head_set_ref(set, i), &extent);
        if (extent.samples == 0)
            continue;
        all->samples += extent.samples;
        all->first_ms = extent.first_ms < all->first_ms ? extent.first_ms : all->first_ms;
        all->last_ms = extent.last_ms > all->last_ms ? extent.last_ms : all->last_ms;
        if ((uint64_t)extent.last_ms - (uint64_t)extent.first_ms >= LONG_LIVED_MS)
            out->long_lived += extent.samples;
        if (i * PROBES >= out->probes * set->count)
            out->last_ms[out->probes++] = extent.last_ms;
    }
    out->open_samples = all->samples > full ? all->samples - full : 0;
}

/* Returns about how many samples there are from from_ms on and before before_ms. */
static uint64_t samples_between(struct tide_head *head, const struct census *census,
                                int64_t from_ms, int64_t before_ms)
{
    uint64_t probes = 0;
    int64_t ignored_ms;

    TIDE_ASSERT(census->probes > 0); /* The head has samples. */
    for (size_t i = 0; i < census->probes; i++)
        probes += census->last_ms[i] >= from_ms && census->last_ms[i] < before_ms;
    return tide_head_count_full(head, from_ms, before_ms, &ignored_ms) +
           census->open_samples * probes / census->probes;
}

static bool has_histograms(struct tide_head *head)
{
    struct tide_head_stats stats;

    tide_head_stats(head, &stats);
    return stats.bytes_histograms > 0;
}

/* Writes a block with the samples of a set from min_ms to max_ms into the writer's file. Returns
 * TIDE_END if there are none. */
static enum tide_err write_block(struct writer *w, const struct tenant *tenant,
                                 struct tide_series_set *set, int64_t slice_ms, int64_t min_ms,
                                 int64_t max_ms, struct tide_block_info *info)
{
    const struct tide_block_set_options set_options = {
        .tenant = tenant->name,
        .in_memory = true,
        /* Two weeks of one histogram take 100 MB, and those of a float not 2. */
        .part_ms = has_histograms(tenant->head) ? slice_ms : 0,
        .identity_seed = tenant->ingest->identity_seed,
        .min_ms = min_ms,
        .max_ms = max_ms,
        .stop = w->flush->stop,
        .exemplars = w->exemplar_series > 0 ? exemplars_of : NULL,
        .context = w};
    const struct tide_block_builder_options options = {
        .tenant = tenant->name, .shard = w->flush->shard, .slice_ms = slice_ms};
    struct tide_block_builder *builder;
    enum tide_err err = tide_block_builder_new(&options, w->flush->path, &builder, w->diag);

    if (err != TIDE_OK)
        return err;
    err = tide_block_builder_add_set(builder, set, &set_options, w->diag);
    if (err == TIDE_OK)
        return tide_block_builder_finish(builder, info, w->diag);
    tide_block_builder_abort(builder);
    return err;
}

static enum tide_err make_block(struct writer *w, const struct tenant *tenant,
                                struct tide_series_set *set, int64_t slice_ms, int64_t min_ms,
                                int64_t max_ms)
{
    struct tide_block_info info;
    struct tide_block_entry entry;
    const enum tide_err err = write_block(w, tenant, set, slice_ms, min_ms, max_ms, &info);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    entry = tide_block_entry_of(&info, NULL);
    return w->flush->upload(w->flush, &entry, w->diag);
}

/* Returns the first end of a block range up to which there are tide_knobs.flush_cut_samples_min
 * from min_ms on, or a time after all samples. Bisects, because one sample may be millions of years
 * older than the others. */
static int64_t block_range_end(struct tide_head *head, const struct census *census, int64_t min_ms)
{
    int64_t low = -TIDE_HEAD_TIME_MS_MAX / TIDE_BLOCK_RANGE_MS, high = -low + 1;

    TIDE_SEARCH(low, high, mid,
                samples_between(head, census, min_ms, mid * TIDE_BLOCK_RANGE_MS) <
                    tide_knobs.flush_cut_samples_min);
    return low * TIDE_BLOCK_RANGE_MS;
}

/* Returns whether most samples are of long-lived series, and no block range has more than a few
 * samples for each series. */
static bool is_sparse(struct tide_head *head, const struct census *census, size_t series)
{
    int64_t end_ms = INT64_MIN;

    if (census->long_lived <= census->all.samples / 2 ||
        census->all.samples / series / TIDE_BLOCK_FEW_SAMPLES >
            ((uint64_t)census->all.last_ms - (uint64_t)census->all.first_ms) / TIDE_BLOCK_RANGE_MS)
        return false;
    while (end_ms <= census->all.last_ms &&
           samples_between(head, census, end_ms, INT64_MAX) >= tide_knobs.flush_cut_samples_min) {
        end_ms = block_range_end(head, census, end_ms);
        if (samples_between(head, census, end_ms - TIDE_BLOCK_RANGE_MS, end_ms) >
            series * TIDE_BLOCK_FEW_SAMPLES)
            return false;
    }
    return true;
}

/* Makes the blocks of a large tenant. A block ends with a block range where both sides have enough
 * samples, so that it need not be cut later. Sparse series get one block, because each would repeat
 * all labels: compaction cuts it once, with the blocks of other flushes, and copies the index. */
static enum tide_err make_several(struct writer *w, const struct tenant *tenant,
                                  struct tide_series_set *set, const struct census *census)
{
    const int64_t cut_ms = w->flush->cut_ms, slice_ms = slice_choose(&census->all, set->count);
    int64_t min_ms = INT64_MIN, end_ms;
    enum tide_err err = TIDE_OK;

    if (is_sparse(tenant->head, census, set->count))
        return make_block(w, tenant, set, SPARSE_SLICE_MS, min_ms, cut_ms - 1);
    while (err == TIDE_OK) {
        end_ms = block_range_end(tenant->head, census, min_ms);
        if (samples_between(tenant->head, census, end_ms, cut_ms) <
            tide_knobs.flush_cut_samples_min)
            break;
        err = make_block(w, tenant, set, slice_ms, min_ms, end_ms - 1);
        min_ms = end_ms;
    }
    return err == TIDE_OK ? make_block(w, tenant, set, slice_ms, min_ms, cut_ms - 1) : err;
}

/* Warns if the ring has lost exemplars of the time that is flushed. Late samples can be much older
 * than the last flush, which already had the exemplars of their time. */
static void warn_of_lost_exemplars(const struct tenant *tenant, const struct tide_head_extent *all)
{
    static struct tide_log_limits warnings;
    const int64_t overwritten_ms = tide_exemplars_overwritten_ms(atomic_load(&tenant->exemplars));

    if (all->samples > 0 && overwritten_ms >= all->first_ms &&
        overwritten_ms >= all->last_ms - UNFLUSHED_MS_MAX &&
        tide_log_is_due_for(&warnings, tenant->name, TIDE__WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ingester",
                 "exemplars were dropped before they could be flushed; raise "
                 "limits.max_global_exemplars_per_user",
                 "tenant=%.*s", TIDE_SLICE_ARGS(tenant->name));
}

static enum tide_err make_blocks(struct writer *w, const struct tenant *tenant,
                                 const struct tide_select *select)
{
    const int64_t cut_ms = w->flush->cut_ms;
    struct census census;
    struct tide_series_set *set;
    enum tide_err err = tide_head_select_sealed(tenant->head, select, cut_ms, &set);

    if (err != TIDE_OK)
        return err;
    census_take(tenant->head, set, &census);
    warn_of_lost_exemplars(tenant, &census.all);
    if (census.all.samples >= tide_knobs.flush_cut_samples_min) {
        TIDE_CODE_PROBE("flush: a large head may be divided");
        pthread_mutex_lock(w->flush->large);
        err = make_several(w, tenant, set, &census);
        pthread_mutex_unlock(w->flush->large);
    } else if (census.all.samples > 0) {
        err = make_block(w, tenant, set, slice_choose(&census.all, set->count), INT64_MIN,
                         cut_ms - 1);
    }
    set->ops->free(set);
    if (err == TIDE_OK && census.all.samples > 0)
        tide_head_verify(tenant->head); /* Before the blocks are published. */
    return err;
}

static enum tide_err copy_selected(struct writer *w, const struct tenant *tenant,
                                   const struct tide_select *select)
{
    struct census census;
    struct tide_series_set *set;
    enum tide_err err = tide_head_select(tenant->head, select, NULL, &set);

    if (err != TIDE_OK)
        return err;
    census_take(tenant->head, set, &census);
    if (census.all.samples > 0)
        err = make_block(w, tenant, set, slice_choose(&census.all, set->count), select->mint_ms,
                         select->maxt_ms);
    set->ops->free(set);
    return err;
}

static struct tide_select selection_of(const struct tenant *tenant, const struct tide_flush *flush)
{
    const struct tide_tombstone *only = flush->only;

    if (only == NULL)
        return (struct tide_select){.tenant = tenant->name,
                                    .mint_ms = INT64_MIN,
                                    .maxt_ms = flush->cut_ms - 1,
                                    .any_order = true};
    return (struct tide_select){.tenant = tenant->name,
                                .matchers = only->matchers,
                                .matcher_count = only->matcher_count,
                                .mint_ms = only->min_ms,
                                .maxt_ms = only->max_ms,
                                .any_order = true};
}

/* Exemplars are copied into the blocks, and stay in their ring. */
enum tide_err tide__flush(void *head, const struct tide_flush *flush, struct tide_diag *diag)
{
    struct tenant *tenant = head;
    struct tide_exemplars *ring = atomic_load(&tenant->exemplars);
    const struct tide_select select = selection_of(tenant, flush);
    struct writer writer = {.flush = flush, .diag = diag};
    struct tide_arena *arena = NULL;
    enum tide_err err = TIDE_OK;

    if (ring != NULL) {
        arena = tide_arena_new(0);
        err = arena == NULL ? TIDE_ERR_NO_MEMORY
                            : tide__exemplars_find(tenant, &select, NULL, arena, &writer.exemplars,
                                                   &writer.exemplar_series);
    }
    if (err == TIDE_OK)
        err = flush->only != NULL ? copy_selected(&writer, tenant, &select)
                                  : make_blocks(&writer, tenant, &select);
    tide_arena_free(arena);
    return err;
}
