/* Begins and ends a flush, and truncates the head: removes old samples and empty series.
 *
 * A truncation has three parts, of which only the second grows with the number of series:
 *
 *   1. The partitions and columns before the cut are retired. They can still be read, but nothing
 *      is added to them. The head gets a new generation, so all records await the truncation.
 *   2. Each series drops its old open chunk, out-of-order samples and histograms, and gets the new
 *      generation. From then on its chain of sealed chunks ends at the first retired one
 *      (tide__chain_at()). Samples that it keeps are appended again, to new partitions and columns.
 *   3. What was retired is freed, since no series refers to it any more.
 *
 * So at any time a series has either all its old samples or only those that it keeps, however they
 * are stored. Replicas whose chunks differ agree on that. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* When this many slab numbers are dead, references to them are removed from the chains, so that
 * they can be used again. That is rare, because it means walking along all chains. */
#define DEAD_SLABS_MAX (TIDE__SLABS_MAX / 4)

/* ---- Flushes ---- */

void tide_head_flush_begin(struct tide_head *head, int64_t before_ms)
{
    tide__head_lock_write(head);
    TIDE_ASSERT(!tide__head_is_flushing(head));
    head->flushes++;
    if (before_ms >= TIDE_HEAD_TIME_MS_MAX)
        head->flushed_all = head->flushes + 1;
    else if (before_ms > head->flushed_ms)
        head->flushed_ms = before_ms;
    tide__head_unlock(head);
}

void tide_head_flush_end(struct tide_head *head)
{
    tide__head_lock_write(head);
    TIDE_ASSERT(tide__head_is_flushing(head));
    head->flushes++;
    tide__head_unlock(head);
}

/* ---- The beginning ---- */

/* Returns the start of the first partition that stays. */
static int64_t cut_of(const struct tide_head *head, int64_t before_ms)
{
    if (before_ms > TIDE_HEAD_TIME_MS_MAX)
        before_ms = TIDE_HEAD_TIME_MS_MAX;
    if (before_ms < -TIDE_HEAD_TIME_MS_MAX)
        before_ms = -TIDE_HEAD_TIME_MS_MAX;
    return tide__partition_start(head, before_ms);
}

enum tide_err tide_head_truncate_begin(struct tide_head *head, int64_t before_ms)
{
    const int64_t cut_ms = cut_of(head, before_ms);
    struct tide__truncation *truncation = tide_mem_new(sizeof(*truncation));
    struct tide__slab_pool *slab_pool = &head->slab_pool;

    TIDE_ASSERT(head->truncation == NULL);
    if (truncation == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__head_lock_write(head);
    tide__slab_pool_retire(slab_pool, cut_ms);
    tide__columns_retire(&head->columns, cut_ms);
    *truncation = (struct tide__truncation){
        .cut_ms = cut_ms,
        .min_ms = INT64_MAX,
        .max_ms = INT64_MIN,
        .records_left = tide__index_series(head) + tide__replicas_total(head->replicas),
        /* A frozen view reads the chains in place. */
        .recycles = head->frozen == NULL &&
                    slab_pool->dead_count + slab_pool->retired_slabs >= DEAD_SLABS_MAX};
    if (head->max_ms >= cut_ms) {
        truncation->min_ms = head->min_ms > cut_ms ? head->min_ms : cut_ms;
        truncation->max_ms = head->max_ms;
    }
    head->truncation = truncation;
    head->generation ^= 1;
    tide__head_unlock(head);
    return TIDE_OK;
}

/* ---- Single series ---- */

/* Cuts the chain of a truncated series where it refers to a retired or dropped slab. */
static enum tide_err cut_chain(struct tide_head *head, struct tide__record *r)
{
    const struct tide__sealed *chunk;
    uint32_t id = r->sealed, oldest = 0;
    enum tide_err err;

    for (; (chunk = tide__chain_at(head, r, id)) != NULL; id = chunk->older)
        oldest = id;
    if (oldest == 0)
        r->sealed = 0;
    if (oldest == 0 || id == 0)
        return TIDE_OK;
    err = tide__unmap_slab(head, oldest >> TIDE__SLAB_OFFSET_BITS);
    if (err == TIDE_OK)
        tide__slab_pool_at(&head->slab_pool, oldest)->older = 0;
    return err;
}

static void cut_starts(struct tide_head *head, uint32_t ref, struct tide__record *r)
{
    if (!tide__record_has_samples(r))
        tide__starts_remove(&head->starts, ref);
    else if (tide__starts_cut(&head->starts, ref, head->truncation->cut_ms))
        return;
    r->open.owner &= (uint8_t)~TIDE__STARTS;
}

static enum tide_err drop_samples(struct tide_head *head, uint32_t ref, struct tide__record *r)
{
    struct tide__truncation *truncation = head->truncation;
    const int64_t cut_ms = truncation->cut_ms;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(r->generation != head->generation);
    r->generation = head->generation;
    truncation->records_left--;
    if (r->open.owner & TIDE__OOO) {
        TIDE_CODE_PROBE("head: a truncation meets out-of-order samples");
        err = tide__ooo_truncate(head, ref, cut_ms);
    }
    if (err == TIDE_OK && (r->open.owner & TIDE__HISTOGRAMS) != 0)
        err = tide__histograms_truncate(head, ref, cut_ms);
    if (err != TIDE_OK)
        return err;
    if (r->count > 0 && tide__open_start_ms(head, r) < cut_ms) {
        /* All other floats of the series are older still. */
        TIDE_ASSERT((r->open.owner & TIDE__OOO) == 0);
        tide__open_drop(head, r);
        r->sealed = 0;
    }
    if (r->open.owner & TIDE__STARTS)
        cut_starts(head, ref, r);
    return truncation->recycles ? cut_chain(head, r) : TIDE_OK;
}

static enum tide_err keep_samples(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                  const struct tide_series_samples *kept)
{
    if (kept == NULL || kept->count == 0)
        return TIDE_OK;
    tide__head_track_sample(head, kept->times_ms[0]);
    tide__head_track_sample(head, kept->times_ms[kept->count - 1]);
    return tide__append_again(head, ref, r, kept);
}

/* Returns what a record keeps, or NULL if no flush has said so. */
static const struct tide__record_remains *remains_of(const struct tide_head_remains *remains,
                                                     uint32_t ref)
{
    for (size_t i = 0; remains != NULL && i < remains->count; i++)
        if (remains->records[i].ref == ref)
            return &remains->records[i];
    return NULL;
}

/* Gives a record its next tail. Without a flush, samples are gone, and so are no context. */
static enum tide_err update_tail(struct tide_head *head, uint32_t ref,
                                 const struct tide__record_remains *remains)
{
    const struct tide__tail *tail = tide__tail(head->replicas, ref);

    if (remains != NULL)
        return tide__tail_set(head->replicas, ref, remains->tail);
    if (tail != NULL && tail->last_ms < head->truncation->cut_ms)
        tide__tail_remove(head->replicas, ref);
    return TIDE_OK;
}

static enum tide_err truncate_replica(struct tide_head *head, uint32_t series, uint32_t ref,
                                      const struct tide__record_remains *remains)
{
    struct tide__record *r = tide__record(&head->records, ref);
    enum tide_err err = drop_samples(head, ref, r);

    if (err == TIDE_OK && remains != NULL)
        err = keep_samples(head, ref, r, &remains->kept);
    if (remains != NULL && remains->kept.count > 0) {
        struct tide__zone *zone = tide__zone_of(&head->zones, series);

        tide__zone_extend(zone, remains->kept.times_ms[0]);
        tide__zone_extend(zone, remains->kept.times_ms[remains->kept.count - 1]);
    }
    return err == TIDE_OK ? update_tail(head, ref, remains) : err;
}

/* Removes the replica records of a series that have no samples, and no tail from since_ms on. */
static void remove_empty_replicas(struct tide_head *head, uint32_t series, int64_t since_ms)
{
    for (uint32_t ref = tide__first_replica(head->replicas, series), next; ref != 0; ref = next) {
        const struct tide__tail *tail = tide__tail(head->replicas, ref);

        next = tide__next_replica(head->replicas, ref);
        if (!tide__record_has_samples(tide__record(&head->records, ref)) &&
            (tail == NULL || tail->last_ms < since_ms))
            tide__head_record_remove(head, ref);
    }
}

/* Truncates the replica records of a series, and removes those of replicas that have long ended. */
static enum tide_err truncate_replicas(struct tide_head *head,
                                       const struct tide_head_truncated *series)
{
    int64_t newest_ms = -TIDE_HEAD_TIME_MS_MAX; /* The newest of the tails has this time. */
    enum tide_err err = update_tail(head, series->ref, remains_of(series->remains, series->ref));

    for (uint32_t ref = tide__first_replica(head->replicas, series->ref);
         err == TIDE_OK && ref != 0; ref = tide__next_replica(head->replicas, ref)) {
        const struct tide__tail *tail;

        err = truncate_replica(head, series->ref, ref, remains_of(series->remains, ref));
        tail = tide__tail(head->replicas, ref);
        if (tail != NULL && tail->last_ms > newest_ms)
            newest_ms = tail->last_ms;
    }
    /* A full series gives up its context, or no new replica could ever write it. */
    if (tide__replicas_count(head->replicas, series->ref) < TIDE_HEAD_REPLICAS_MAX)
        newest_ms -= TIDE__MARGIN_MS_MAX;
    else
        newest_ms = INT64_MAX;
    if (err == TIDE_OK)
        remove_empty_replicas(head, series->ref, newest_ms);
    return err;
}

/* Truncates at most tide_knobs.head_truncate_slice_series series. */
static enum tide_err truncate_slice(struct tide_head *head,
                                    const struct tide_head_truncated *series, size_t count)
{
    uint32_t removed[TIDE_KNOB_MAX(head_truncate_slice_series)];
    size_t removed_count = 0;
    enum tide_err err = TIDE_OK;

    tide__head_lock_write(head);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const uint32_t ref = series[i].ref;
        struct tide__record *r = tide__record(&head->records, ref);

        err = drop_samples(head, ref, r);
        for (size_t k = 0; k < 2 && err == TIDE_OK; k++)
            err = keep_samples(head, ref, r, series[i].kept[k]);
        if (err == TIDE_OK && (r->open.owner & TIDE__HAS_REPLICAS) != 0)
            err = truncate_replicas(head, &series[i]);
        if (err != TIDE_OK ||
            tide__has_since(head, ref, tide__record(&head->records, ref), INT64_MIN))
            continue;
        if (series[i].stays) {
            TIDE_CODE_PROBE("head: a series stays without samples");
            head->has_empty = head->truncation->has_empty = true;
        } else {
            remove_empty_replicas(head, ref, INT64_MAX);
            tide__head_record_remove(head, ref);
            removed[removed_count++] = ref;
        }
    }
    tide__index_remove(head, removed, removed_count);
    head->epoch++; /* Makes readers forget the chains they remember. */
    tide__head_unlock(head);
    return err;
}

enum tide_err tide_head_truncate_series(struct tide_head *head,
                                        const struct tide_head_truncated *series, size_t count)
{
    enum tide_err err = TIDE_OK;

    for (size_t first = 0; first < count && err == TIDE_OK;
         first += tide_knobs.head_truncate_slice_series)
        err = truncate_slice(head, series + first,
                             count - first < tide_knobs.head_truncate_slice_series
                                 ? count - first
                                 : tide_knobs.head_truncate_slice_series);
    return err;
}

/* ---- The end ---- */

/* Heap memory to which nothing refers any more is freed without the lock. */
static enum tide_err drop_slabs(struct tide_head *head)
{
    struct tide__slab *slabs = NULL;
    size_t count = 0;
    enum tide_err err;

    tide__head_lock_write(head);
    err = tide__head_reserve_deferred(head, head->slab_pool.retired_slabs);
    if (err == TIDE_OK)
        err = tide__slab_pool_drop_retired(&head->slab_pool, &slabs, &count);
    for (size_t i = 0; i < count; i++) {
        if (head->frozen != NULL || tide__is_mapped(&head->mapping, slabs[i].memory)) {
            TIDE_CODE_PROBE("head: a truncation drops frozen or mapped chunks");
            tide__head_defer_free_chunk(head, slabs[i].memory, slabs[i].bytes,
                                        &head->slab_pool.mapped);
            slabs[i].memory = NULL;
        }
    }
    if (err == TIDE_OK && head->truncation->recycles)
        tide__slab_pool_recycle(&head->slab_pool);
    tide__map_queue_prune(head);
    tide__head_unlock(head);
    for (size_t i = 0; i < count; i++)
        tide_mem_free(slabs[i].memory);
    tide_mem_free(slabs);
    return err;
}

static enum tide_err drop_columns_locked(struct tide_head *head)
{
    for (size_t i = 0; i < head->columns.count; i++) {
        void *rows;
        enum tide_err err;

        if (head->columns.items[i] == NULL || !head->columns.items[i]->is_retired)
            continue;
        err = tide__head_reserve_deferred(head, 1);
        if (err == TIDE_OK)
            err = tide__columns_remove(&head->columns, (uint32_t)i, &rows);
        if (err != TIDE_OK)
            return err;
        tide__head_defer_free(head, rows);
    }
    return TIDE_OK;
}

enum tide_err tide_head_truncate_end(struct tide_head *head)
{
    struct tide__truncation *truncation = head->truncation;
    enum tide_err err;

    TIDE_ASSERT(truncation->records_left == 0);
    err = drop_slabs(head);
    if (err != TIDE_OK)
        return err;
    tide__head_lock_write(head);
    err = drop_columns_locked(head);
    if (head->min_ms < truncation->cut_ms)
        tide_changes_mark(&head->changes, head->min_ms, truncation->cut_ms - 1);
    if (head->open_samples == 0 && head->histograms.series == 0) {
        head->min_ms = INT64_MAX;
        head->max_ms = INT64_MIN;
    } else {
        head->min_ms = truncation->min_ms;
        head->max_ms = truncation->max_ms;
    }
    head->has_empty = truncation->has_empty;
    head->floor_ms = INT64_MIN;
    head->truncation = NULL;
    head->epoch++;
    tide__head_unlock(head);
    tide_mem_free(truncation);
    return err;
}

void tide_head_allow_empty(struct tide_head *head)
{
    tide__head_lock_write(head);
    head->has_empty = true;
    if (head->truncation != NULL)
        head->truncation->has_empty = true;
    tide__head_unlock(head);
}

/* ---- All at once ---- */

/* Chooses the series that stay without samples. */
struct keeping {
    bool (*keeps)(void *context, uint32_t ref); /* NULL: none do. */
    void *context;
};

static bool is_kept(const struct keeping *keeping, uint32_t ref)
{
    return keeping->keeps != NULL && keeping->keeps(keeping->context, ref);
}

/* Replaces the index by an empty one if no series stays, as after an import. Removing the series
 * one by one takes about a microsecond for each. */
static enum tide_err drop_index(struct tide_head *head, const struct keeping *keeping)
{
    const struct tide__record *r;
    struct tide_index *empty;
    enum tide_err err;

    if (tide__index_series(head) == 0)
        return TIDE_OK;
    for (uint32_t ref = 0; (r = tide__record_next(&head->records, &ref)) != NULL; ref++) {
        int64_t newest_ms;

        if (is_kept(keeping, ref) ||
            (tide__newest_ms(head, ref, r, &newest_ms) && newest_ms >= head->truncation->cut_ms))
            return TIDE_OK;
    }
    err = tide_index_new_after(tide__head_index(head), &empty);
    if (err == TIDE_OK)
        tide__index_replace(head, empty);
    return err;
}

static enum tide_err truncate_all(struct tide_head *head, const struct keeping *keeping)
{
    struct tide_head_truncated slice[TIDE_KNOB_MAX(head_truncate_slice_series)];
    uint32_t ref = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && head->truncation->records_left > 0) {
        size_t count = 0;

        for (; count < tide_knobs.head_truncate_slice_series && tide_head_next(head, &ref); ref++)
            slice[count++] =
                (struct tide_head_truncated){.ref = ref, .stays = is_kept(keeping, ref)};
        TIDE_ASSERT(count > 0);
        err = truncate_slice(head, slice, count);
    }
    return err;
}

/* Makes readers ignore the samples before the cut until the end. */
static void hide_old_samples(struct tide_head *head)
{
    tide__head_lock_write(head);
    head->floor_ms = head->truncation->cut_ms;
    head->epoch++;
    if (head->min_ms < head->floor_ms)
        tide_changes_mark(&head->changes, head->min_ms, head->floor_ms - 1);
    tide__head_unlock(head);
}

enum tide_err tide_head_truncate_keeping(struct tide_head *head, int64_t before_ms,
                                         bool (*keeps)(void *context, uint32_t ref), void *context)
{
    const struct keeping keeping = {keeps, context};
    enum tide_err err;

    if (before_ms < -TIDE_HEAD_TIME_MS_MAX)
        return TIDE_OK;
    err = tide_head_truncate_begin(head, before_ms);
    if (err != TIDE_OK)
        return err;
    hide_old_samples(head);
    err = drop_index(head, &keeping);
    if (err == TIDE_OK)
        err = truncate_all(head, &keeping);
    return err == TIDE_OK ? tide_head_truncate_end(head) : err;
}

enum tide_err tide_head_truncate(struct tide_head *head, int64_t before_ms)
{
    return tide_head_truncate_keeping(head, before_ms, NULL, NULL);
}
