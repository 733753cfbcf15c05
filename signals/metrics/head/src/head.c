#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

const struct tide_head_options tide_head_options_default = {
    .partition_ms = TIDE_HEAD_PARTITION_MS,
    .chunk_samples = 60,
    .series_max = 10u * 1000 * 1000,
};

/* ---- Lock ---- */

void tide__head_lock_read(struct tide_head *head)
{
    int rc = pthread_rwlock_rdlock(&head->lock);

    TIDE_ASSERT(rc == 0);
}

static void drop_chain_indexes(struct tide_head *head)
{
    tide_buf_deinit(&head->chain_ids);
    tide_sparse_deinit(&head->chain_indexes);
}

void tide__head_lock_write(struct tide_head *head)
{
    int rc = pthread_rwlock_wrlock(&head->lock);

    TIDE_ASSERT(rc == 0);
    drop_chain_indexes(head);
}

void tide__head_unlock(struct tide_head *head)
{
    int rc = pthread_rwlock_unlock(&head->lock);

    TIDE_ASSERT(rc == 0);
}

/* Prefers writers: readers come all the time, and with the default kind they could keep the writer
 * out for ever. No thread takes this lock twice. */
static enum tide_err lock_init(pthread_rwlock_t *lock)
{
    pthread_rwlockattr_t attr;
    int rc = pthread_rwlockattr_init(&attr);

    if (rc != 0)
        return TIDE_ERR_NO_MEMORY;
#ifdef __GLIBC__
    rc = pthread_rwlockattr_setkind_np(&attr, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    TIDE_ASSERT(rc == 0);
#endif
    rc = pthread_rwlock_init(lock, &attr);
    (void)pthread_rwlockattr_destroy(&attr);
    return rc == 0 ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- Creating and freeing ---- */

static bool are_valid(const struct tide_head_options *options)
{
    return options->partition_ms > 0 && options->partition_ms <= INT32_MAX &&
           options->chunk_samples >= 2 && options->chunk_samples <= TIDE_CHUNK_SAMPLES_MAX / 2;
}

enum tide_err tide__head_new(const struct tide_head_options *options, struct tide_head **out)
{
    struct tide_index *index;
    struct tide_head *head;
    enum tide_err err;

    if (!are_valid(options))
        return TIDE_ERR_INVALID;
    head = tide_mem_new(sizeof(*head));
    if (head == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = lock_init(&head->lock);
    if (err != TIDE_OK) {
        tide_mem_free(head);
        return err;
    }
    head->options = *options;
    head->epoch = 1;
    head->floor_ms = INT64_MIN;
    head->flushed_ms = INT64_MIN;
    head->min_ms = INT64_MAX;
    head->max_ms = INT64_MIN;
    tide_changes_init(&head->changes);
    err = tide_index_new(&index);
    if (err != TIDE_OK) {
        tide_head_free(head);
        return err;
    }
    atomic_init(&head->index, index);
    *out = head;
    return TIDE_OK;
}

enum tide_err tide_head_new(const struct tide_head_options *options, struct tide_head **out)
{
    const enum tide_err err = tide__head_new(options, out);

    if (err == TIDE_OK)
        tide__mapping_start(*out);
    return err;
}

void tide_head_free(struct tide_head *head)
{
    if (head == NULL)
        return;
    TIDE_ASSERT(head->frozen == NULL);
    TIDE_ASSERT(head->journals == NULL);
    tide__mapping_stop(head);
    tide__ooo_deinit(&head->ooo, &head->mapping);
    tide__histograms_deinit(&head->histograms, &head->mapping);
    tide__head_free_slab_pool(head, &head->slab_pool);
    tide__mapping_deinit(head);
    drop_chain_indexes(head);
    tide__starts_deinit(&head->starts);
    tide__replica_table_free(head->replicas);
    tide__columns_deinit(&head->columns);
    tide_segments_deinit(&head->segments);
    tide_pages_deinit(&head->clocks);
    tide_sparse_deinit(&head->records);
    tide_sparse_deinit(&head->zones);
    tide_mem_free(head->truncation);
    tide_changes_deinit(&head->changes);
    tide_index_unref(atomic_load(&head->index));
    tide_mem_free(head->hibernation.bytes);
    (void)pthread_rwlock_destroy(&head->lock);
    tide_mem_free(head);
}

/* ---- Changes ---- */

void tide__head_track_sample(struct tide_head *head, int64_t ts_ms)
{
    head->min_ms = ts_ms < head->min_ms ? ts_ms : head->min_ms;
    head->max_ms = ts_ms > head->max_ms ? ts_ms : head->max_ms;
    tide_changes_mark(&head->changes, ts_ms, ts_ms);
    if (head->truncation != NULL) {
        struct tide__truncation *truncation = head->truncation;

        truncation->min_ms = ts_ms < truncation->min_ms ? ts_ms : truncation->min_ms;
        truncation->max_ms = ts_ms > truncation->max_ms ? ts_ms : truncation->max_ms;
    }
}

/* Returns whether a journal may grow by so many bytes. The writer must not wait for memory, and can
 * do without: a journal that fails only makes its copy useless. */
static bool journal_reserve(struct tide__journal *journal, size_t bytes)
{
    const size_t needed = journal->entries.len + bytes,
                 more = bytes + tide_knobs.head_journal_step_bytes;

    if (needed <= journal->reserved_bytes)
        return true;
    if (needed > tide_knobs.head_journal_bytes_max ||
        tide_memory_reserve(&journal->memory, more) != TIDE_MEMORY_GRANTED)
        return false;
    TIDE_CODE_PROBE("split: the journal of a copy is full");
    journal->reserved_bytes += more;
    return true;
}

void tide__journals_add(struct tide_head *head, const struct tide__journal_entry *entry,
                        const uint8_t *histogram)
{
    for (struct tide__journal *journal = head->journals; journal != NULL; journal = journal->next) {
        if (!journal->entries.failed &&
            !journal_reserve(journal, sizeof(*entry) + entry->histogram_bytes))
            journal->entries.failed = true;
        if (journal->entries.failed)
            continue;
        tide_buf_add(&journal->entries, entry, sizeof(*entry));
        if (entry->histogram_bytes > 0)
            tide_buf_add(&journal->entries, histogram, entry->histogram_bytes);
    }
}

void tide_head_mark_changed(struct tide_head *head, int64_t min_ms, int64_t max_ms)
{
    tide__head_lock_write(head);
    tide_changes_mark(&head->changes, min_ms, max_ms);
    tide__head_unlock(head);
}

void tide_head_changes(struct tide_head *head, uint64_t since, int64_t min_ms, int64_t max_ms,
                       const struct tide_changes_sink *sink)
{
    tide__head_lock_read(head);
    tide_changes_since(&head->changes, since, min_ms, max_ms, sink);
    tide__head_unlock(head);
}

/* ---- Memory of the writer ---- */

enum tide_err tide__head_reserve_deferred(struct tide_head *head, size_t count)
{
    if (head->frozen == NULL)
        return TIDE_OK;
    return tide_mem_grow((void **)&head->deferred, &head->deferred_capacity,
                         head->deferred_count + count, sizeof(*head->deferred));
}

void tide__head_defer_free(struct tide_head *head, void *memory)
{
    if (head->frozen == NULL || memory == NULL) {
        if (!tide__mapping_release(head, memory))
            tide_mem_free(memory);
        return;
    }
    TIDE_ASSERT(head->deferred_count < head->deferred_capacity);
    head->deferred[head->deferred_count++] = memory;
}

void tide__head_defer_free_chunk(struct tide_head *head, void *chunk, size_t bytes,
                                 uint64_t *mapped)
{
    if (tide__is_mapped(&head->mapping, chunk)) {
        TIDE_CODE_PROBE("head: a mapped chunk is freed");
        *mapped -= bytes;
    }
    tide__head_defer_free(head, chunk);
}

void tide__head_free_slab_pool(struct tide_head *head, struct tide__slab_pool *slab_pool)
{
    tide__head_lock_write(head);
    for (size_t i = 0; i < slab_pool->slab_count; i++)
        if (tide__mapping_release(head, slab_pool->slabs[i].memory))
            slab_pool->slabs[i].memory = NULL;
    tide__head_unlock(head);
    tide__slab_pool_deinit(slab_pool);
}

/* ---- Records and clocks ---- */

struct tide__record *tide__record_next(const struct tide_sparse_array *records, uint32_t *ref)
{
    struct tide__record *r;

    while ((r = tide_sparse_next(records, ref, sizeof(*r))) != NULL &&
           (r->open.owner & TIDE__LIVE) == 0)
        ++*ref;
    return r;
}

bool tide_head_awaits_truncation(struct tide_head *head, uint32_t ref)
{
    const struct tide__record *r = tide__record(&head->records, ref);

    return tide__is_series(r) && r->generation != head->generation;
}

bool tide_head_contains(struct tide_head *head, uint32_t ref)
{
    return tide__is_series(tide__record(&head->records, ref));
}

bool tide_head_next(struct tide_head *head, uint32_t *ref)
{
    const struct tide__record *r;

    while ((r = tide__record_next(&head->records, ref)) != NULL && !tide__is_series(r))
        ++*ref;
    return r != NULL;
}

enum tide_err tide__head_record_add(struct tide_head *head, uint32_t ref)
{
    struct tide__record *r;
    void *item;
    const enum tide_err err = tide_sparse_add(&head->records, ref, sizeof(*r), &item);

    if (err != TIDE_OK)
        return err;
    r = item;
    TIDE_ASSERT(r->open.owner == 0);
    r->open.owner = TIDE__LIVE;
    r->generation = head->generation;
    return TIDE_OK;
}

/* Forgets the zone of a removed series, if that was its last. */
static void zone_release(struct tide_head *head, uint32_t ref)
{
    const uint32_t number = ref / TIDE__ZONE_REFS;
    uint32_t next = number * TIDE__ZONE_REFS;

    if (tide__zone_of(&head->zones, ref) != NULL &&
        (tide__record_next(&head->records, &next) == NULL || next / TIDE__ZONE_REFS != number))
        tide_sparse_remove(&head->zones, number, sizeof(struct tide__zone));
}

void tide__head_record_remove(struct tide_head *head, uint32_t ref)
{
    const struct tide__record *r = tide__record(&head->records, ref);

    TIDE_ASSERT(r != NULL);
    TIDE_ASSERT(r->count == 0);
    TIDE_ASSERT((r->open.owner & TIDE__HAS_REPLICAS) == 0);
    if (r->generation != head->generation)
        head->truncation->records_left--;
    if (r->open.owner & TIDE__IS_REPLICA) {
        const uint32_t series = tide__replica(head->replicas, ref)->series;

        tide__replicas_remove(head->replicas, ref);
        if (tide__first_replica(head->replicas, series) == 0)
            tide__record(&head->records, series)->open.owner &= (uint8_t)~TIDE__HAS_REPLICAS;
    }
    if (r->open.owner & TIDE__STARTS)
        tide__starts_remove(&head->starts, ref);
    tide_sparse_remove(&head->records, ref, sizeof(*r));
    zone_release(head, ref);
}

enum tide_err tide__clock_take(struct tide_head *head, uint32_t *id)
{
    enum tide_err err = TIDE_OK;

    if (head->clock_free != 0) {
        *id = head->clock_free - 1;
        head->clock_free = tide__clock(&head->clocks, *id)->first;
    } else {
        *id = head->clocks.count;
        err = tide_pages_add(&head->clocks, sizeof(struct tide__clock));
    }
    if (err == TIDE_OK)
        head->clocks_used++;
    return err;
}

static void clock_give(struct tide_head *head, uint32_t id)
{
    *tide__clock(&head->clocks, id) = (struct tide__clock){.first = head->clock_free};
    head->clock_free = id + 1;
    head->clocks_used--;
}

void tide__open_drop(struct tide_head *head, struct tide__record *r)
{
    if (r->open.owner & TIDE__TIMED)
        clock_give(head, r->column);
    r->open.owner &= (uint8_t)~TIDE__TIMED;
    tide_chunk_drop(&head->segments, &r->open);
    head->open_samples -= r->count;
    r->count = 0;
    r->column = 0;
}

/* ---- Time ranges of chunks ---- */

int64_t tide__open_start_ms(const struct tide_head *head, const struct tide__record *r)
{
    return r->open.owner & TIDE__TIMED ? tide__clock(&head->clocks, r->column)->start_ms
                                       : head->columns.items[r->column]->start_ms;
}

int64_t tide__open_first_ms(const struct tide_head *head, const struct tide__record *r)
{
    const struct tide__clock *clock;

    if ((r->open.owner & TIDE__TIMED) == 0)
        return tide__column_ms(head->columns.items[r->column], r->row);
    clock = tide__clock(&head->clocks, r->column);
    return clock->start_ms + clock->first;
}

int64_t tide__open_last_ms(const struct tide_head *head, const struct tide__record *r)
{
    const struct tide__clock *clock;

    if ((r->open.owner & TIDE__TIMED) == 0)
        return tide__column_ms(head->columns.items[r->column], r->row + r->count - 1u);
    clock = tide__clock(&head->clocks, r->column);
    return clock->start_ms + clock->clock.last;
}

void tide__sealed_range(const struct tide_head *head, uint32_t id, struct tide__sealed *chunk,
                        int64_t *first_ms, int64_t *last_ms)
{
    if (chunk->timed) {
        int64_t start_ms = tide__slab_pool_start(&head->slab_pool, id);
        uint32_t last;

        memcpy(&last, tide__sealed_data(chunk), sizeof(last));
        *first_ms = start_ms + chunk->first;
        *last_ms = start_ms + last;
    } else {
        const struct tide__column *column = head->columns.items[chunk->first];

        *first_ms = tide__column_ms(column, chunk->row);
        *last_ms = tide__column_ms(column, chunk->row + chunk->count - 1u);
    }
}

/* ---- Series, labels, statistics ---- */

enum tide_err tide_head_find(struct tide_head *head, struct tide_hash128 identity,
                             struct tide_labels labels, uint32_t *ref)
{
    /* No lock: only the writer changes the index, and it is the caller. */
    return tide_index_find(tide__head_index(head), identity, labels, ref);
}

enum tide_err tide_head_series(struct tide_head *head, struct tide_hash128 identity,
                               struct tide_labels labels, uint32_t *ref)
{
    bool created = false;
    enum tide_err err;

    if (tide__index_series(head) >= head->options.series_max)
        return tide_head_find(head, identity, labels, ref) == TIDE_OK ? TIDE_OK : TIDE_ERR_LIMIT;
    tide__head_lock_write(head);
    err = tide_index_add(tide__head_index(head), identity, labels, ref, &created);
    if (err != TIDE_OK || created)
        tide__index_changed(head);
    if (err == TIDE_OK && created)
        err = tide__head_record_add(head, *ref);
    if (err == TIDE_OK && created)
        err = tide__zone_begin(&head->zones, *ref);
    tide__head_unlock(head);
    return err;
}

void tide_head_series_max_set(struct tide_head *head, uint32_t series_max)
{
    head->options.series_max = series_max; /* No lock: only the writer reads it. */
}

void tide_head_find_all(struct tide_head *head, const struct tide_push_series *series, size_t count,
                        uint32_t *refs)
{
    struct tide_index *index;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    for (size_t i = 0; i < count; i++)
        if (tide_index_find(index, series[i].identity, series[i].labels, &refs[i]) != TIDE_OK)
            refs[i] = TIDE_PUSH_NEW;
    tide__head_unlock(head);
    tide_index_unref(index);
}

size_t tide_head_find_key(struct tide_head *head, uint32_t key, uint32_t *refs, size_t refs_max)
{
    struct tide_index *index;
    size_t count;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    count = tide_index_find_key(index, key, refs, refs_max);
    tide__head_unlock(head);
    tide_index_unref(index);
    return count;
}

bool tide_head_series_key(struct tide_head *head, uint32_t ref, uint32_t *out)
{
    struct tide_index *index;
    bool is_there;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    is_there = tide_index_contains(index, ref);
    if (is_there)
        *out = tide_index_order_key(index, ref);
    tide__head_unlock(head);
    tide_index_unref(index);
    return is_there;
}

uint32_t tide_head_find_pair(struct tide_head *head, struct tide_label pair)
{
    struct tide_index *index;
    uint32_t ref;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    ref = tide_index_pair_newest(index, pair);
    tide__head_unlock(head);
    tide_index_unref(index);
    return ref == TIDE_INDEX_NONE ? TIDE_PUSH_NEW : ref;
}

enum tide_err tide_head_labels(struct tide_head *head, uint32_t ref, struct tide_arena *arena,
                               struct tide_labels *out)
{
    struct tide_index *index;
    struct tide_labels labels;
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    if (tide_index_contains(index, ref))
        err = tide_index_labels(index, ref, arena, &labels);
    tide__head_unlock(head);
    if (err == TIDE_OK)
        err = tide_labels_copy(arena, labels, out);
    tide_index_unref(index);
    return err;
}

enum tide_err tide_head_label_values(struct tide_head *head, const uint32_t *refs, size_t count,
                                     struct tide_slice name, struct tide_slice *values,
                                     enum tide_err (*use)(void *context,
                                                          const struct tide_slice *values,
                                                          size_t count),
                                     void *context)
{
    struct tide_index *index;
    enum tide_err err;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    tide__head_unlock(head);
    tide_index_label_values(index, refs, count, name, values);
    err = use(context, values, count);
    tide_index_unref(index);
    return err;
}

uint32_t tide_head_ref_count(struct tide_head *head)
{
    uint32_t count;

    tide__head_lock_read(head);
    count = tide__index_refs(head);
    tide__head_unlock(head);
    return count;
}

static uint64_t mapped_bytes_locked(const struct tide_head *head)
{
    return head->slab_pool.mapped + head->ooo.mapped + head->histograms.mapped;
}

/* Returns all statistics except those of an index that is awake. */
static struct tide_head_stats own_stats_locked(const struct tide_head *head)
{
    const struct tide__index_bytes *bytes = head->hibernation.bytes;
    const struct tide__mapping *mapping = &head->mapping;

    return (struct tide_head_stats){
        .series = tide__index_series(head),
        .bytes_labels = bytes == NULL ? 0 : sizeof(*bytes) + bytes->len,
        .samples = head->open_samples + head->slab_pool.samples + head->ooo.samples +
                   head->histograms.samples,
        .chunks = head->slab_pool.chunks + head->ooo.chunks + head->histograms.chunks,
        .min_ms = head->min_ms,
        .max_ms = head->max_ms,
        .bytes_records = head->records.bytes + tide__replicas_bytes(head->replicas) + sizeof(*head),
        .bytes_open = tide_segments_bytes(&head->segments) +
                      tide_pages_bytes(&head->clocks, sizeof(struct tide__clock)),
        .bytes_sealed = head->slab_pool.bytes - head->slab_pool.mapped +
                        head->slab_pool.slab_capacity * sizeof(*head->slab_pool.slabs) +
                        mapping->extent_capacity * sizeof(*mapping->extents) +
                        mapping->queue.capacity * sizeof(*mapping->queue.items),
        .bytes_columns = head->columns.bytes +
                         head->columns.capacity * sizeof(struct tide__column *) +
                         head->columns.slot_count * sizeof(*head->columns.slots),
        .bytes_out_of_order = head->ooo.groups.bytes + head->ooo.bytes - head->ooo.mapped,
        .bytes_histograms =
            head->histograms.entries.bytes + head->histograms.bytes - head->histograms.mapped,
        .bytes_starts = head->starts.entries.bytes + head->starts.bytes,
        .bytes_mapped = mapped_bytes_locked(head),
    };
}

void tide_head_stats(struct tide_head *head, struct tide_head_stats *out)
{
    const struct tide_index *index;
    struct tide_index_stats labels = {0};

    tide__head_lock_read(head);
    index = atomic_load(&head->index);
    if (index != NULL)
        tide_index_stats(index, &labels);
    *out = own_stats_locked(head);
    tide__head_unlock(head);
    out->bytes_labels += labels.bytes_labels + labels.bytes_table + labels.bytes_symbols;
    out->bytes_postings = labels.bytes_postings;
}

uint64_t tide_head_bytes(struct tide_head *head)
{
    const struct tide_index *index;
    struct tide_head_stats own;
    uint64_t bytes;

    tide__head_lock_read(head);
    own = own_stats_locked(head);
    index = atomic_load(&head->index);
    bytes = index == NULL ? 0 : tide_index_bytes(index);
    tide__head_unlock(head);
    return bytes + own.bytes_labels + own.bytes_records + own.bytes_open + own.bytes_sealed +
           own.bytes_columns + own.bytes_out_of_order + own.bytes_histograms + own.bytes_starts;
}

uint64_t tide_head_mapped_bytes(struct tide_head *head)
{
    uint64_t bytes;

    tide__head_lock_read(head);
    bytes = mapped_bytes_locked(head);
    tide__head_unlock(head);
    return bytes;
}

bool tide_head_has_before(struct tide_head *head, int64_t before_ms, uint64_t *samples)
{
    bool has;

    *samples = 0;
    tide__head_lock_read(head);
    has = head->min_ms < before_ms;
    for (size_t i = 0; has && i < head->slab_pool.partition_count; i++)
        if (head->slab_pool.partitions[i]->start_ms < before_ms)
            *samples += head->slab_pool.partitions[i]->samples;
    if (has)
        *samples += head->ooo.samples;
    /* How many of the other samples are older cannot be said quickly. */
    if (has && head->max_ms < before_ms)
        *samples += head->open_samples + head->histograms.samples;
    tide__head_unlock(head);
    return has;
}

uint64_t tide_head_sample_count(struct tide_head *head)
{
    uint64_t count;

    tide__head_lock_read(head);
    count =
        head->open_samples + head->slab_pool.samples + head->ooo.samples + head->histograms.samples;
    tide__head_unlock(head);
    return count;
}

uint64_t tide_head_count_full(struct tide_head *head, int64_t from_ms, int64_t before_ms,
                              int64_t *last_ms)
{
    uint64_t samples = 0;

    tide__head_lock_read(head);
    for (size_t i = 0; i < head->slab_pool.partition_count; i++) {
        const struct tide__partition *partition = head->slab_pool.partitions[i];

        if (partition->start_ms < from_ms || partition->start_ms >= before_ms)
            continue;
        samples += partition->samples;
        *last_ms = partition->start_ms;
    }
    tide__head_unlock(head);
    return samples;
}

uint32_t tide_head_series_count(struct tide_head *head)
{
    uint32_t count;

    tide__head_lock_read(head);
    count = tide__index_series(head);
    tide__head_unlock(head);
    return count;
}

/* Adds a pair to a buffer. Its texts borrow from the index. */
static bool keep_pair(void *context, struct tide_slice name, struct tide_slice value,
                      uint64_t series)
{
    const struct tide_pair_count pair = {{name, value}, series};
    struct tide_buf *found = context;

    tide_buf_add(found, &pair, sizeof(pair));
    return !found->failed;
}

uint32_t tide_head_pair_count(struct tide_head *head, struct tide_slice name,
                              struct tide_slice value)
{
    struct tide_index *index;
    uint32_t count;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    count = tide_index_pair_count(index, name, value);
    tide__head_unlock(head);
    tide_index_unref(index);
    return count;
}

enum tide_err tide_head_count_pairs(struct tide_head *head, struct tide_slice name,
                                    struct tide_response_sink sink)
{
    struct tide_buf found = {0};
    struct tide_index *index;
    union tide_source_response response;
    enum tide_err err;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    tide_index_each_pair(index, name, keep_pair, &found);
    tide__head_unlock(head);
    err = tide_buf_ok(&found);
    /* The receiver may wait for another process, so it must not do so under the lock. */
    for (size_t at = 0; err == TIDE_OK && at < found.len; at += sizeof(response.pair)) {
        memcpy(&response.pair, found.ptr + at, sizeof(response.pair));
        if (!sink.take(sink.context, &response))
            break;
    }
    tide_buf_deinit(&found);
    tide_index_unref(index);
    return err;
}
