/* Adds a block to the index. It reads only the tables of the chunks. */
#include "index_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"
#include "tide/blockfile/disk_reserve.h"

/* When a block that could not be read is tried again. */
#define RETRY_MS 1000
#define RETRY_CORRUPT_MS 60000
/* What a fragment takes on disk until obsolete entries are dropped. */
#define FRAGMENT_BYTES 34u

TIDE_COUNTER(added, "tide_traces_index_added_fragments_total", "",
             "Fragments of traces that were added to the index of trace ids.");

struct adding {
    struct tide_traces_index *index;
    const struct block_set *set;
    struct tide_slice name; /* The key of the block in the set. */
    uint64_t seed, number, fragments;
    struct lsm_batch *batch;
    struct tide_buf before, after; /* The value of a trace. */
    bool has_index_failed;
    struct tide_diag *diag;
};

static void mark_split(struct adding *adding, const struct key *trace, uint64_t number,
                       uint32_t chunk)
{
    struct key key = tide__split_key(number, chunk);

    memcpy(key.bytes + key.len, trace->bytes + 1, HASH_BYTES);
    key.len += HASH_BYTES;
    tide__lsm_put(adding->batch, tide__key_view(&key), TIDE_SLICE(""));
}

/* Copies the locations that are still needed from adding->before to adding->after, except one that
 * `own` continues, which is joined with it. Returns how many of them are in live blocks of the set,
 * and sets *other to one of those. */
static size_t keep_locations(struct adding *adding, bool is_piece, struct location *own,
                             struct location *other)
{
    struct tide_traces_index *index = adding->index;
    struct tide_reader locations = tide_reader(tide_buf_view(&adding->before));
    struct location location;
    size_t live = 0;

    pthread_mutex_lock(&index->lock);
    while (tide__location_next(&locations, &location)) {
        const struct numbered_block *block = tide__number_find_locked(index, location.number);

        if (block == NULL || !tide__number_is_needed_locked(index, block))
            continue;
        if (is_piece && location.number == own->number &&
            location.chunk + location.chunk_count == own->chunk) {
            own->chunk = location.chunk;
            own->chunk_count += location.chunk_count;
            continue;
        }
        if (block->set == adding->set) {
            *other = location;
            live++;
        }
        tide__location_write(&adding->after, &location);
    }
    pthread_mutex_unlock(&index->lock);
    return live;
}

static enum tide_err add_trace(struct adding *adding, const struct tide_traces_chunk_info *chunk,
                               struct tide_trace_id id)
{
    struct tide_traces_index *index = adding->index;
    const struct key key = tide__trace_key(adding->seed, id);
    struct location own = {adding->number, chunk->number, 1}, other = own;
    struct tide_diag cause;
    size_t live = 0;
    enum tide_err err;

    cause.text[0] = '\0';
    err = tide__lsm_get(index->lsm, tide__key_view(&key), &adding->before, &cause);
    if (err != TIDE_OK)
        return tide__index_check(index, err, &cause, adding->diag);
    tide_buf_reset(&adding->after);
    if (adding->before.len > 0)
        live = keep_locations(adding, chunk->is_piece, &own, &other);
    if (live > 0)
        mark_split(adding, &key, own.number, chunk->number);
    if (live == 1) /* If there are more, they were marked when the second came. */
        mark_split(adding, &key, other.number, other.chunk);
    tide__location_write(&adding->after, &own);
    err = tide_buf_ok(&adding->after);
    if (err == TIDE_OK)
        tide__lsm_put(adding->batch, tide__key_view(&key), tide_buf_view(&adding->after));
    return err;
}

static enum tide_err add_chunk(void *context, const struct tide_traces_chunk_info *chunk,
                               struct tide_traces_table table)
{
    struct adding *adding = context;
    struct tide_trace_fragment fragment;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_traces_table_next(&table, &fragment))
        err = add_trace(adding, chunk, fragment.id);
    if (err == TIDE_OK)
        err = tide__index_write(adding->index, adding->batch, adding->diag);
    adding->has_index_failed = err != TIDE_OK;
    tide_metric_add(&added, table.fragment_count);
    return err;
}

/* The header has the number before any entry does. */
static enum tide_err take_number(struct adding *adding)
{
    struct tide_traces_index *index = adding->index;
    enum tide_err err;

    pthread_mutex_lock(&index->header_lock);
    index->last_number++;
    err = tide__index_write_header(index, adding->batch, adding->diag);
    pthread_mutex_lock(&index->lock);
    if (err == TIDE_OK)
        err = tide__number_add_locked(
            index, &(struct numbered_block){index->last_number, adding->fragments, adding->set, 0});
    pthread_mutex_unlock(&index->lock);
    adding->number = err == TIDE_OK ? index->last_number : 0;
    pthread_mutex_unlock(&index->header_lock);
    adding->has_index_failed = err != TIDE_OK;
    return err;
}

static enum tide_err write_record(struct adding *adding)
{
    const struct key key = tide__block_key(adding->number);
    struct tide_buf *value = &adding->after;
    enum tide_err err;

    tide_buf_reset(value);
    tide_buf_uvarint(value, adding->set->shard);
    tide_buf_bytes(value, tide__set_tenant(adding->set));
    tide_buf_bytes(value, adding->name);
    tide_buf_uvarint(value, adding->fragments);
    err = tide_buf_ok(value);
    if (err == TIDE_OK) {
        tide__lsm_put(adding->batch, tide__key_view(&key), tide_buf_view(value));
        err = tide__index_write(adding->index, adding->batch, adding->diag);
    }
    adding->has_index_failed = err != TIDE_OK;
    return err;
}

static enum tide_err add(struct adding *adding, const struct tide_block_entry *entry,
                         struct tide_diag *cause)
{
    struct tide_block_index_reader reader = {.diag = cause};
    /* RocksDB writes later, and cannot be stopped then. */
    enum tide_err err = tide_disk_reserve_check(
        adding->index->dir, 0,
        adding->fragments * FRAGMENT_BYTES + tide__lsm_compaction_bytes(adding->index->lsm), cause);

    if (err == TIDE_OK)
        err = tide_open_blocks_get(adding->index->blocks, entry, &reader.block, cause);
    if (err != TIDE_OK)
        return err;
    adding->batch = tide__lsm_batch_new();
    err = take_number(adding);
    if (err == TIDE_OK)
        err = tide_traces_block_tables(&reader, 0, tide_traces_block_chunk_count(reader.block),
                                       add_chunk, adding);
    if (err == TIDE_OK)
        err = write_record(adding);
    tide__lsm_batch_free(adding->batch);
    tide_buf_deinit(&adding->before);
    tide_buf_deinit(&adding->after);
    tide_blockfile_unref(reader.block);
    tide_open_blocks_trim(adding->index->blocks);
    return err;
}

enum tide_err tide__index_add_block(struct tide_traces_index *index, struct block_set *set,
                                    const struct tide_block_entry *entry, struct tide_diag *diag)
{
    struct tide_block_name room;
    struct adding adding = {.index = index,
                            .set = set,
                            .name = tide_block_name_hot(entry->name, &room),
                            .seed = tide__tenant_seed(index, entry->tenant),
                            .fragments = entry->series,
                            .diag = diag};
    struct tide_diag cause = {{0}};
    struct named_block *named;
    bool is_of_block, is_news;
    enum tide_err err;

    pthread_mutex_lock(&index->lock);
    named = tide__named_locked(set, adding.name);
    pthread_mutex_unlock(&index->lock);
    err = named == NULL ? TIDE_ERR_NO_MEMORY : add(&adding, entry, &cause);
    is_of_block = err != TIDE_OK && err != TIDE_ERR_NO_MEMORY && !adding.has_index_failed &&
                  tide_waiter_check(false) == TIDE_OK;
    /* A block that is not found has mostly just been replaced. */
    is_news = is_of_block && err != named->failure && err != TIDE_ERR_NOT_FOUND;

    pthread_mutex_lock(&index->lock);
    if (err == TIDE_OK) {
        TIDE_ASSERT(named->number == 0); /* Else the digest would count the block twice. */
        named->number = adding.number;
        named->failure = TIDE_OK;
        set->digest += tide__name_hash(adding.name);
    } else if (adding.number != 0) {
        tide__number_retire_locked(index, adding.number);
    }
    if (is_of_block) {
        named->failure = err;
        named->retry_ms =
            tide_clock_mono_ms() + (err == TIDE_ERR_CORRUPT ? RETRY_CORRUPT_MS : RETRY_MS);
    }
    pthread_mutex_unlock(&index->lock);
    if (is_news)
        tide_log(TIDE_LOG_WARN, "traces",
                 "failed to index a block; it will be tried again, and until then searches may "
                 "lack its spans that are over a day from their range",
                 "block=%.*s error=%s", TIDE_SLICE_ARGS(entry->name),
                 cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return is_of_block ? TIDE_OK : err;
}
