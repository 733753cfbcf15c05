/* Deletes the samples of single series. Slabs hold chunks of many series, and so does the index
 * their labels, so the memory of removed ones is freed by copying the remaining ones. */
#include "query/replicas_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/signal/signal.h"

/* Sealed chunks are copied if one in so many of their bytes is removed. A split removes about half,
 * so this is safely less. */
#define CHUNKS_REMOVED_RATIO 3u

/* ---- Removing ---- */

static enum tide_err clear_locked(struct tide_head *head, uint32_t ref, struct tide__record *r)
{
    struct tide__sealed *chunk;
    enum tide_err err = TIDE_OK;

    if (r->open.owner & TIDE__OOO) {
        TIDE_CODE_PROBE("head: a deletion clears out-of-order samples");
        err = tide__ooo_truncate(head, ref, INT64_MAX);
    }
    if (err == TIDE_OK && (r->open.owner & TIDE__HISTOGRAMS) != 0)
        err = tide__histograms_truncate(head, ref, INT64_MAX);
    if (err != TIDE_OK)
        return err;
    if (r->open.owner & TIDE__STARTS)
        tide__starts_remove(&head->starts, ref);
    r->open.owner &= (uint8_t)~TIDE__STARTS;
    for (uint32_t id = r->sealed; (chunk = tide__chain_at(head, r, id)); id = chunk->older)
        tide__slab_pool_remove(&head->slab_pool, id);
    r->sealed = 0;
    if (r->count > 0)
        tide__open_drop(head, r);
    head->epoch++; /* Makes readers forget the chains they remember. */
    return TIDE_OK;
}

static void mark_all_changed_locked(struct tide_head *head)
{
    /* The stale marker of a replica can take effect after its timestamp. */
    const int64_t reach_ms = tide__replicas_total(head->replicas) > 0 ? TIDE__SLOW_MARGIN_MS : 0;

    if (head->min_ms <= head->max_ms)
        tide_changes_mark(&head->changes, head->min_ms, head->max_ms + reach_ms);
}

/* Resets the time range if there are no samples left. */
static void forget_times_locked(struct tide_head *head)
{
    if (head->open_samples > 0 || head->histograms.series > 0)
        return;
    head->min_ms = INT64_MAX;
    head->max_ms = INT64_MIN;
}

static enum tide_err remove_record(struct tide_head *head, uint32_t ref)
{
    struct tide__record *r = tide__record(&head->records, ref);
    enum tide_err err;

    if (tide__record_has_samples(r))
        mark_all_changed_locked(head);
    err = clear_locked(head, ref, r);
    if (err == TIDE_OK)
        tide__head_record_remove(head, ref);
    return err;
}

static enum tide_err remove_series(struct tide_head *head, uint32_t ref)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide__first_replica(head->replicas, ref) != 0)
        err = remove_record(head, tide__first_replica(head->replicas, ref));
    return err == TIDE_OK ? remove_record(head, ref) : err;
}

enum tide_err tide_head_remove(struct tide_head *head, const uint32_t *refs, size_t count)
{
    enum tide_err err = TIDE_OK;
    size_t removed = 0;

    tide__head_lock_write(head);
    while (removed < count) {
        if (tide__is_series(tide__record(&head->records, refs[removed])))
            err = remove_series(head, refs[removed]);
        if (err != TIDE_OK)
            break;
        removed++;
    }
    tide__index_remove(head, refs, removed);
    forget_times_locked(head);
    tide__head_unlock(head);
    return err;
}

/* Returns the samples from `first` to before `end`. */
static struct tide_series_samples part_of(struct tide_series_samples samples, size_t first,
                                          size_t end)
{
    samples.count = end - first;
    samples.times_ms += first;
    samples.values += first;
    samples.histograms = samples.histograms == NULL ? NULL : samples.histograms + first;
    samples.starts_ms = samples.starts_ms == NULL ? NULL : samples.starts_ms + first;
    return samples;
}

static bool has_tail_in(const struct tide_head *head, const uint32_t *refs, size_t count,
                        struct tide_head_time_range range)
{
    for (size_t i = 0; i < count; i++) {
        const struct tide__tail *tail = tide__tail(head->replicas, refs[i]);

        if (tail != NULL && tide_head_time_range_check(&range, tail->last_ms) == TIDE_OK)
            return true;
    }
    return false;
}

/* Deletes a part of a record by writing the rest of it again. */
static enum tide_err cut_record(struct tide_head *head, uint32_t ref,
                                const struct tide_series_samples *all,
                                struct tide_head_time_range range)
{
    const size_t low = tide_search_times(all->times_ms, all->count, range.oldest_ms);
    struct tide__record *r = tide__record(&head->records, ref);
    struct tide_series_samples before, after;
    size_t high = low;
    enum tide_err err;

    if (has_tail_in(head, &ref, 1, range)) {
        mark_all_changed_locked(head);
        tide__tail_remove(head->replicas, ref);
        head->epoch++; /* A copy of the head cannot follow this. */
    }
    while (high < all->count && all->times_ms[high] <= range.newest_ms)
        high++;
    if (low == high)
        return TIDE_OK;
    before = part_of(*all, 0, low);
    after = part_of(*all, high, all->count);
    mark_all_changed_locked(head);
    err = clear_locked(head, ref, r);
    if (err == TIDE_OK)
        err = tide__append_again(head, ref, r, &before);
    return err == TIDE_OK ? tide__append_again(head, ref, r, &after) : err;
}

/* Returns whether a sample was chosen. One that the record did not have was moved there. */
static bool was_chosen(const struct tide__marked_samples *before, uint32_t record, int64_t ts_ms)
{
    for (size_t i = 0; i < before->count; i++) {
        const struct tide_series_samples *all = &before->samples[i];
        const size_t k = tide_search_times(all->times_ms, all->count, ts_ms);

        if (before->refs[i] == record && k < all->count && all->times_ms[k] == ts_ms)
            return before->is_chosen[i][k];
    }
    return true;
}

/* A series in which a deletion has cut the samples of several replicas. */
struct rechoice {
    struct tide_head *head;
    uint32_t ref;
    struct tide__marked_samples before, now;
    /* Priority has not sufficed, as among the results of rules. So no sample stays with its
     * replica, although only those keep their exemplars. */
    bool moves_all;
    bool has_changed;
};

/* Takes the samples out of record i whose choice has changed. Those that were chosen go into the
 * record of the series, which has the highest priority. */
static enum tide_err restore_choice(struct rechoice *c, size_t i, struct tide_arena *arena)
{
    const uint32_t record = c->now.refs[i];
    const struct tide_series_samples *all = &c->now.samples[i];
    struct tide__chosen *kept = tide_arena_new_array(arena, all->count + 1, sizeof(*kept));
    struct tide__record *r = tide__record(&c->head->records, record);
    struct tide_series_samples rest = {.count = 0};
    size_t count = 0;
    enum tide_err err = kept == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t k = 0; err == TIDE_OK && k < all->count; k++) {
        const struct tide_series_samples one = part_of(*all, k, k + 1);
        const bool is_wanted = was_chosen(&c->before, record, all->times_ms[k]);

        if (is_wanted && record == c->ref && !c->now.is_chosen[i][k] && !c->moves_all)
            c->has_changed = c->moves_all = true;
        if ((is_wanted && record == c->ref) ||
            (is_wanted == c->now.is_chosen[i][k] && !c->moves_all))
            kept[count++] = (struct tide__chosen){.ts_ms = all->times_ms[k], .index = (uint32_t)k};
        else if (is_wanted)
            err =
                tide__append_again(c->head, c->ref, tide__record(&c->head->records, c->ref), &one);
    }
    if (err != TIDE_OK || count == all->count)
        return err;
    c->has_changed = true;
    err = tide__gather(all, 1, kept, count, arena, &rest);
    if (err == TIDE_OK)
        err = clear_locked(c->head, record, r);
    return err == TIDE_OK ? tide__append_again(c->head, record, r, &rest) : err;
}

/* The samples of other replicas beside a deleted range would seem to fill a gap, and one that has
 * filled a gap there would seem to end the series. Each round puts that right for some samples, and
 * none is moved twice. */
static enum tide_err cut_replicas(struct tide_head *head, uint32_t ref,
                                  struct tide_head_time_range range, struct tide_batch *scratch)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct rechoice c = {head, ref, .has_changed = true};
    enum tide_err err;

    tide__head_lock_write(head);
    err =
        batch.arena == NULL ? TIDE_ERR_NO_MEMORY : tide__mark_chosen(head, ref, &batch, &c.before);
    for (size_t i = 0; err == TIDE_OK && i < c.before.count; i++)
        err = cut_record(head, c.before.refs[i], &c.before.samples[i], range);
    while (err == TIDE_OK && c.has_changed) {
        c.has_changed = false;
        err = tide__mark_chosen(head, ref, scratch, &c.now);
        for (size_t i = 0; err == TIDE_OK && i < c.now.count; i++)
            err = restore_choice(&c, i, scratch->arena);
    }
    forget_times_locked(head);
    tide__head_unlock(head);
    tide_arena_free(batch.arena);
    return err;
}

enum tide_err tide_head_delete(struct tide_head *head, uint32_t ref,
                               struct tide_head_time_range range, bool keeps_choice,
                               struct tide_batch *scratch)
{
    uint32_t refs[TIDE__REPLICAS_MAX];
    const size_t count = tide__list_records(head, ref, refs);
    struct tide_head_extent extent;
    bool is_touched;
    enum tide_err err;

    TIDE_ASSERT(tide_head_contains(head, ref));
    tide_head_extent(head, ref, &extent);
    is_touched = extent.samples > 0 && extent.first_ms <= range.newest_ms &&
                 extent.last_ms >= range.oldest_ms;
    /* Without samples in the range, there is nothing to read. But a tail may be in it. */
    if (!is_touched && tide__replica_set(head->replicas, ref) == NULL)
        return TIDE_OK;
    if (keeps_choice && count > 1 && (is_touched || has_tail_in(head, refs, count, range)))
        return cut_replicas(head, ref, range, scratch);
    err = tide_head_read_range(head, refs, count, is_touched ? INT64_MIN : INT64_MAX, INT64_MAX,
                               scratch);
    if (err != TIDE_OK)
        return err;
    tide__head_lock_write(head);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = cut_record(head, refs[i], &scratch->series[i], range);
    forget_times_locked(head);
    tide__head_unlock(head);
    return err;
}

/* ---- Replacing ---- */

enum tide_err tide__append_again(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                 const struct tide_series_samples *samples)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(r->generation == head->generation);
    for (size_t i = 0; i < samples->count && err == TIDE_OK; i++) {
        const struct tide_histogram *h =
            samples->histograms == NULL ? NULL : samples->histograms[i];
        const int64_t ts_ms = samples->times_ms[i];
        const int64_t start_ms = samples->starts_ms == NULL ? 0 : samples->starts_ms[i];
        const uint64_t bits = tide_value_bits(samples->values[i]);
        enum tide__outcome outcome = TIDE__STORED;

        err = h == NULL ? tide__sample_append(head, ref, r, ts_ms, bits, &outcome)
                        : tide__histogram_append(head, ref, r, ts_ms, h, &outcome);
        if (err == TIDE_OK && outcome == TIDE__STORED)
            err = tide__start_store(head, ref, r, ts_ms, start_ms);
    }
    return err;
}

enum tide_err tide_head_replace(struct tide_head *head, uint32_t ref,
                                const struct tide_series_samples *with, int64_t min_ms,
                                int64_t max_ms)
{
    struct tide__record *r = tide__record(&head->records, ref);
    enum tide_err err;

    TIDE_ASSERT(r != NULL);
    tide__head_lock_write(head);
    tide_changes_mark(&head->changes, min_ms, max_ms);
    tide__mark_choice_changed(head, (uint32_t[]){ref, ref}, (int64_t[]){min_ms, max_ms}, 2);
    err = clear_locked(head, ref, r);
    if (err == TIDE_OK)
        err = tide__append_again(head, ref, r, with);
    tide__head_unlock(head);
    return err;
}

/* ---- Freeing memory by copying ---- */

/* The newest chunk of a series in the new slab pool. */
struct moved {
    uint32_t ref;
    uint32_t sealed;
};

struct packing {
    struct tide__slab_pool slab_pool;
    struct tide__map_queue queue; /* Its full slabs. */
    struct tide_buf moved;        /* Array of struct moved. */
    struct tide_buf chain;        /* Array of uint32_t: chunks of one series, newest first. */
};

static enum tide_err pack_series(struct tide_head *head, struct packing *packing, uint32_t ref,
                                 uint32_t sealed)
{
    struct moved moved = {.ref = ref};
    struct tide__sealed *chunk;
    enum tide_err err;

    packing->chain.len = 0;
    tide__head_lock_read(head); /* Keeps the slabs from being mapped meanwhile. */
    for (uint32_t id = sealed; (chunk = tide__slab_pool_at(&head->slab_pool, id));
         id = chunk->older)
        tide_buf_add(&packing->chain, &id, sizeof(id));
    err = tide_buf_ok(&packing->chain);
    for (size_t left = packing->chain.len / sizeof(uint32_t); err == TIDE_OK && left > 0; left--) {
        const uint32_t id = ((const uint32_t *)(const void *)packing->chain.ptr)[left - 1];

        err = tide__slab_pool_copy(&packing->slab_pool, &head->slab_pool, id, moved.sealed,
                                   &moved.sealed);
        if (err == TIDE_OK)
            tide__map_slab_later(head, &packing->slab_pool, &packing->queue);
    }
    tide__head_unlock(head);
    tide__map_ahead(head, &packing->slab_pool, &packing->queue);
    tide_buf_add(&packing->moved, &moved, sizeof(moved));
    return err == TIDE_OK ? tide_buf_ok(&packing->moved) : err;
}

/* Installs the new slab pool. The memory of the old one is freed, or waits for the frozen view. */
static enum tide_err pack_end(struct tide_head *head, struct packing *packing)
{
    const struct moved *moved = (const struct moved *)(const void *)packing->moved.ptr;
    struct tide__slab_pool old;
    enum tide_err err;

    tide__head_lock_write(head);
    err = tide__head_reserve_deferred(head, head->slab_pool.slab_count);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < packing->moved.len / sizeof(*moved); i++)
            tide__record(&head->records, moved[i].ref)->sealed = moved[i].sealed;
        old = head->slab_pool;
        head->slab_pool = packing->slab_pool;
        packing->slab_pool = old;
        tide__map_queue_adopt(head, &packing->queue);
        head->epoch++; /* Makes readers forget the chunk ids they remember. */
        for (size_t i = 0; head->frozen != NULL && i < old.slab_count; i++) {
            tide__head_defer_free(head, old.slabs[i].memory);
            old.slabs[i].memory = NULL;
        }
    }
    tide__head_unlock(head);
    return err;
}

static enum tide_err repack_chunks(struct tide_head *head)
{
    struct packing packing = {.chain = {0}};
    const struct tide__record *r;
    enum tide_err err = TIDE_OK;

    if (head->slab_pool.removed < tide_knobs.head_repack_bytes_min ||
        head->slab_pool.removed < head->slab_pool.bytes / CHUNKS_REMOVED_RATIO)
        return TIDE_OK;
    for (uint32_t ref = 0; err == TIDE_OK && (r = tide__record_next(&head->records, &ref)) != NULL;
         ref++)
        if (r->sealed != 0) {
            TIDE_CODE_PROBE("head: the chunks of a series are repacked");
            err = pack_series(head, &packing, ref, r->sealed);
        }
    if (err == TIDE_OK) {
        tide_head_verify(head); /* The copies get new checksums. */
        err = pack_end(head, &packing);
    }
    tide__head_free_slab_pool(head, &packing.slab_pool);
    tide_mem_free(packing.queue.items);
    tide_buf_deinit(&packing.moved);
    tide_buf_deinit(&packing.chain);
    return err;
}

/* ---- Open chunks ---- */

/* Open chunks are copied if there is more than one free byte for so many bytes of records and open
 * chunks. Less than that is the usual rise and fall while chunks are filled and sealed. */
#define OPEN_FREE_RATIO 4u

/* The memory of all open chunks, and how much of it has been filled with copies. */
struct open_chunks {
    struct tide_segments segments;
    struct tide_pages clocks;
    uint32_t segment_count, clock_count;
};

static bool open_is_sparse(const struct tide_head *head)
{
    const uint64_t used = (uint64_t)head->segments.used * sizeof(struct tide_segment) +
                          (uint64_t)head->clocks_used * sizeof(struct tide__clock);
    const uint64_t all = (uint64_t)head->segments.pages.count * sizeof(struct tide_segment) +
                         (uint64_t)head->clocks.count * sizeof(struct tide__clock);

    return all - used > (used + head->records.bytes) / OPEN_FREE_RATIO;
}

static enum tide_err pages_new(uint32_t count, size_t item_bytes, struct tide_pages *out)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && out->count < count)
        err = tide_pages_add(out, item_bytes);
    return err;
}

/* Moves the open chunk of a record to the next free places. */
static void move_open(const struct tide_head *head, struct tide__record *r, struct open_chunks *to)
{
    uint32_t *link = &r->open.newest;

    for (uint32_t id = r->open.newest; id != 0;) {
        struct tide_segment *copy;

        TIDE_ASSERT(to->segment_count < to->segments.pages.count);
        copy = tide_segment_at(&to->segments, ++to->segment_count);
        *copy = *tide_segment_at(&head->segments, id);
        id = copy->next;
        *link = to->segment_count;
        link = &copy->next;
    }
    if (r->open.owner & TIDE__TIMED) {
        TIDE_ASSERT(to->clock_count < to->clocks.count);
        *tide__clock(&to->clocks, to->clock_count) = *tide__clock(&head->clocks, r->column);
        r->column = to->clock_count++;
    }
}

/* Frees memory of open chunks if many series have gone. Readers wait for the copy of the others. */
static enum tide_err repack_open(struct tide_head *head)
{
    struct open_chunks old = {.segments = head->segments, .clocks = head->clocks}, packed = {0};
    struct tide__record *r;
    enum tide_err err;

    if (!open_is_sparse(head))
        return TIDE_OK;
    err = pages_new(head->segments.used, sizeof(struct tide_segment), &packed.segments.pages);
    if (err == TIDE_OK)
        err = pages_new(head->clocks_used, sizeof(struct tide__clock), &packed.clocks);
    if (err != TIDE_OK) {
        tide_segments_deinit(&packed.segments);
        tide_pages_deinit(&packed.clocks);
        return err;
    }
    tide__head_lock_write(head);
    for (uint32_t ref = 0; (r = tide__record_next(&head->records, &ref)) != NULL; ref++)
        move_open(head, r, &packed);
    TIDE_ASSERT(packed.segment_count == head->segments.used);
    TIDE_ASSERT(packed.clock_count == head->clocks_used);
    packed.segments.used = packed.segment_count;
    head->segments = packed.segments;
    head->clocks = packed.clocks;
    head->clock_free = 0;
    tide__head_unlock(head);
    tide_segments_deinit(&old.segments);
    tide_pages_deinit(&old.clocks);
    return TIDE_OK;
}

/* ---- Labels ---- */

/* Replaces the index by a packed copy. */
static enum tide_err repack_labels(struct tide_head *head)
{
    struct tide_index *packed, *old = atomic_load(&head->index);
    enum tide_err err;

    if (old == NULL || tide_index_is_compact(old))
        return TIDE_OK;
    /* Also because only a packed index hibernates later. */
    if (tide__index_is_small(old)) {
        TIDE_CODE_PROBE("head: a repacked index hibernates");
        return tide__index_hibernate(head);
    }
    if (!tide_index_is_sparse(old))
        return TIDE_OK;
    if (head->options.compacts_in_background &&
        tide_index_series_count(old) > tide_knobs.head_index_copy_series_max) {
        TIDE_CODE_PROBE("head: an index is left to the background");
        atomic_store_explicit(&head->needs_compaction, true, memory_order_relaxed);
        return TIDE_OK;
    }
    err = tide_index_compact(old, &packed);
    if (err == TIDE_OK)
        tide__index_replace(head, packed);
    return err;
}

bool tide_head_needs_compaction(const struct tide_head *head)
{
    return atomic_load_explicit(&head->needs_compaction, memory_order_relaxed);
}

/* A copy of the index that has yet to replace the original. */
struct compaction {
    struct tide_head *head;
    struct tide_index *original;
    struct tide_index *copy;
    enum tide_err err; /* TIDE_END: the copy has been installed, or is not needed any more. */
};

/* Runs on the writer. */
static void catch_up(void *context)
{
    struct compaction *compaction = context;
    struct tide_head *head = compaction->head;

    if (atomic_load(&head->index) != compaction->original) {
        compaction->err = TIDE_END;
        return;
    }
    compaction->err = tide_index_catch_up(compaction->copy, compaction->original,
                                          tide_knobs.head_index_copy_series_max);
    if (compaction->err != TIDE_END)
        return;
    tide__index_replace(head, tide_index_ref(compaction->copy));
    atomic_store_explicit(&head->needs_compaction, tide_index_is_sparse(compaction->copy),
                          memory_order_relaxed);
}

enum tide_err tide_head_compact_index(struct tide_head *head,
                                      const struct tide_applier_call *writer)
{
    struct compaction compaction = {.head = head};
    struct tide_index_snapshot *snapshot = NULL;
    enum tide_err err = TIDE_OK;

    tide__head_lock_read(head);
    atomic_store_explicit(&head->needs_compaction, false, memory_order_relaxed);
    compaction.original = tide__index_hold(head);
    if (tide_index_is_sparse(compaction.original)) {
        TIDE_CODE_PROBE("head: an index is copied in the background");
        err = tide_index_snapshot_new(compaction.original, &snapshot);
    }
    tide__head_unlock(head);

    if (snapshot != NULL)
        err = tide_index_snapshot_copy(snapshot, &compaction.copy);
    tide_index_snapshot_free(snapshot);
    while (compaction.copy != NULL && err == TIDE_OK && compaction.err == TIDE_OK)
        err = writer->call(writer->context, catch_up, &compaction);

    tide_index_unref(compaction.copy);
    tide_index_unref(compaction.original); /* Freeing it takes long, too. */
    return err == TIDE_OK && compaction.err != TIDE_END ? compaction.err : err;
}

enum tide_err tide_head_repack(struct tide_head *head)
{
    enum tide_err err;

    if (head->truncation != NULL) { /* Its end frees more, and is followed by another call. */
        TIDE_CODE_PROBE("head: a repack waits for a truncation");
        return TIDE_OK;
    }
    err = repack_chunks(head);
    if (err == TIDE_OK)
        err = repack_open(head);
    return err == TIDE_OK ? repack_labels(head) : err;
}
