/* Begins and ends a flush, and truncates the head: removes old samples and empty series. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Series checked, or removed, before the lock is released. */
#define SLICE_SERIES 8192u
#define SLICE_REMOVED 512u
/* When this many slab numbers are dead, references to them are removed from the chains, so that
 * they can be used again. That is rare, because it means walking along all chains. */
#define DEAD_SLABS_MAX (TIDE__SLABS_MAX / 4)

/* Chooses the series that stay without samples. */
struct keeping {
    bool (*keeps)(void *context, uint32_t ref); /* NULL: none do. */
    void *context;
    bool some; /* A series has stayed so. */
};

static bool is_kept(const struct keeping *keeping, uint32_t ref)
{
    return keeping->keeps != NULL && keeping->keeps(keeping->context, ref);
}

/* Drops the sealed chunks of partitions before cut_ms. Heap memory to which nothing refers any more
 * is freed without the lock. */
static enum tide_err drop_sealed(struct tide_head *head, int64_t cut_ms)
{
    struct tide__slab *slabs = NULL;
    size_t count = 0;
    enum tide_err err;

    tide__head_lock_write(head);
    err = tide__head_reserve_deferred(head, head->slab_pool.slab_count);
    if (err == TIDE_OK)
        err = tide__slab_pool_drop(&head->slab_pool, cut_ms, &slabs, &count);
    for (size_t i = 0; i < count; i++) {
        if (head->frozen != NULL || tide__is_mapped(&head->mapping, slabs[i].memory)) {
            tide__head_defer_free_chunk(head, slabs[i].memory, slabs[i].bytes,
                                        &head->slab_pool.mapped);
            slabs[i].memory = NULL;
        }
    }
    tide__map_queue_prune(head);
    tide__head_unlock(head);
    for (size_t i = 0; i < count; i++)
        tide_mem_free(slabs[i].memory);
    tide_mem_free(slabs);
    return err;
}

/* Returns whether a series has samples from cut_ms on. Its older histograms are dropped by now. */
static bool stays(const struct tide_head *head, const struct tide__record *r, int64_t cut_ms)
{
    return (r->open.owner & TIDE__HISTOGRAMS) != 0 ||
           (r->count > 0 && tide__open_start_ms(head, r) >= cut_ms);
}

/* Replaces the index by an empty one if no series stays, as after an import. Removing the series
 * one by one takes about a microsecond for each. */
static enum tide_err drop_index(struct tide_head *head, int64_t cut_ms,
                                const struct keeping *keeping)
{
    const struct tide__record *r;
    struct tide_index *empty;
    enum tide_err err;

    if (tide__index_series(head) == 0)
        return TIDE_OK;
    for (uint32_t ref = 0; (r = tide__record_next(&head->records, &ref)) != NULL; ref++)
        if (stays(head, r, cut_ms) || is_kept(keeping, ref))
            return TIDE_OK;
    err = tide_index_new_after(tide__head_index(head), &empty);
    if (err == TIDE_OK)
        tide__index_replace(head, empty);
    return err;
}

/* Drops open chunks before cut_ms together with their series: all other chunks of these series are
 * older still. Checks one slice of the series from `first` on. Returns the next reference to
 * check. */
static uint32_t drop_open(struct tide_head *head, uint32_t first, int64_t cut_ms,
                          struct keeping *keeping)
{
    uint32_t removed[SLICE_REMOVED];
    size_t count = 0;
    uint32_t ref = first;

    for (uint32_t checked = 0; checked < SLICE_SERIES && count < SLICE_REMOVED; checked++, ref++) {
        struct tide__record *r = tide__record_next(&head->records, &ref);

        if (r == NULL)
            break;
        if (r->count > 0) {
            if (tide__open_start_ms(head, r) >= cut_ms)
                continue;
            TIDE_ASSERT((r->open.owner & TIDE__OOO) == 0);
            TIDE_ASSERT(tide__slab_pool_at(&head->slab_pool, r->sealed) == NULL);
            tide__open_drop(head, r);
            r->sealed = 0;
        }
        /* The series stays, because it still has histograms. */
        if (r->open.owner & TIDE__HISTOGRAMS)
            continue;
        if (is_kept(keeping, ref)) {
            head->has_empty = keeping->some = true;
            continue;
        }
        tide__head_record_remove(head, ref);
        removed[count++] = ref;
    }
    tide__index_remove(head, removed, count);
    return ref;
}

static enum tide_err drop_columns(struct tide_head *head, int64_t cut_ms)
{
    for (size_t i = 0; i < head->columns.count; i++) {
        void *rows;
        enum tide_err err;

        if (head->columns.items[i] == NULL || head->columns.items[i]->start_ms >= cut_ms)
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

/* Cuts the chain of a series where it refers to a dropped slab. */
static enum tide_err cut_chain(struct tide_head *head, struct tide__record *r)
{
    const struct tide__sealed *chunk;
    uint32_t id = r->sealed, oldest = 0;
    enum tide_err err;

    for (; (chunk = tide__slab_pool_at(&head->slab_pool, id)) != NULL; id = chunk->older)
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

/* Makes the numbers of dropped slabs available again. There must be no frozen view. */
static enum tide_err recycle_slabs(struct tide_head *head)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t ref = 0; err == TIDE_OK && tide__record_next(&head->records, &ref) != NULL;) {
        tide__head_lock_write(head);
        for (uint32_t checked = 0; checked < SLICE_SERIES && err == TIDE_OK; checked++, ref++) {
            struct tide__record *r = tide__record_next(&head->records, &ref);

            if (r == NULL)
                break;
            err = cut_chain(head, r);
        }
        tide__head_unlock(head);
    }
    if (err != TIDE_OK)
        return err;
    tide__head_lock_write(head);
    tide__slab_pool_recycle(&head->slab_pool);
    tide__head_unlock(head);
    return TIDE_OK;
}

static void cut_starts(struct tide_head *head, int64_t cut_ms)
{
    for (uint32_t ref = 0; tide__starts_next(&head->starts, &ref) != NULL; ref++)
        if (!tide__starts_cut(&head->starts, ref, cut_ms))
            tide__record(&head->records, ref)->open.owner &= (uint8_t)~TIDE__STARTS;
}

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

enum tide_err tide_head_truncate(struct tide_head *head, int64_t before_ms)
{
    return tide_head_truncate_keeping(head, before_ms, NULL, NULL);
}

enum tide_err tide_head_truncate_keeping(struct tide_head *head, int64_t before_ms,
                                         bool (*keeps)(void *context, uint32_t ref), void *context)
{
    struct keeping keeping = {keeps, context, false};
    int64_t cut_ms;
    enum tide_err err;

    if (before_ms > TIDE_HEAD_TIME_MS_MAX)
        before_ms = TIDE_HEAD_TIME_MS_MAX;
    if (before_ms < -TIDE_HEAD_TIME_MS_MAX)
        return TIDE_OK;
    cut_ms = tide__partition_start(head, before_ms);
    /* Out-of-order samples and histograms are dropped first, because a series is removed when it
     * has nothing left. It can have out-of-order samples only while it has a newer open chunk. */
    tide__head_lock_write(head);
    head->floor_ms = cut_ms;
    head->epoch++;
    if (head->min_ms < cut_ms)
        tide_changes_mark(&head->changes, head->min_ms, cut_ms - 1);
    err = tide__ooo_truncate(head, cut_ms);
    if (err == TIDE_OK)
        err = tide__histograms_truncate(head, cut_ms);
    if (err == TIDE_OK)
        cut_starts(head, cut_ms);
    tide__head_unlock(head);
    if (err == TIDE_OK)
        err = drop_sealed(head, cut_ms);
    if (err == TIDE_OK)
        err = drop_index(head, cut_ms, &keeping);
    for (uint32_t ref = 0; err == TIDE_OK && tide__record_next(&head->records, &ref) != NULL;) {
        tide__head_lock_write(head);
        ref = drop_open(head, ref, cut_ms, &keeping);
        tide__head_unlock(head);
    }
    if (err != TIDE_OK)
        return err;
    tide__head_lock_write(head);
    err = drop_columns(head, cut_ms);
    head->has_empty = keeping.some;
    head->floor_ms = INT64_MIN; /* From now on, samples of any age are accepted again. */
    head->epoch++;
    if (head->open_samples == 0 && head->histograms.series == 0) {
        head->min_ms = INT64_MAX;
        head->max_ms = INT64_MIN;
    } else if (head->min_ms < cut_ms) {
        head->min_ms = cut_ms;
    }
    tide__head_unlock(head);
    if (err != TIDE_OK || head->slab_pool.dead_count < DEAD_SLABS_MAX || head->frozen != NULL)
        return err;
    return recycle_slabs(head);
}

void tide_head_allow_empty(struct tide_head *head)
{
    tide__head_lock_write(head);
    head->has_empty = true;
    tide__head_unlock(head);
}
