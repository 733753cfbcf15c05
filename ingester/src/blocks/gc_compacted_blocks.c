/* Deletes the blocks that compactions have replaced, as soon as no query reads them. A query reads
 * the blocks that were listed when it pinned its shards, and shard/block_reader_epochs.c knows when
 * it has ended. The queries of other nodes are not known, so a cluster waits for their timeout. */
#include "blocks_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <stdio.h>

/* Blocks wait for queries this long, or for the query timeout if that is longer. If they take more
 * than one part in REPLACED_PART of the space of all blocks on the ingesters' own disks, that time
 * is shorter. A query begins again if a block that it reads is gone. */
#define REPLACED_MS 150000
#define REPLACED_MS_MIN 10000
#define REPLACED_PART 32u
/* If the cluster keeps blocks on its own disks, a slow replica may get its copy of a block when the
 * others have removed theirs. So each block is removed a second time after this. */
#define AGAIN_MS 20000
/* Further replaced blocks are left to the sweep. */
#define REPLACED_MAX 4096u

/* ---- The list ---- */

struct replaced {
    pthread_mutex_t lock;      /* Guards the rest. No other lock is taken under it. */
    struct candidates list;    /* In the order of time; modified_ms is monotonic. */
    uint64_t bytes;            /* Size of all listed blocks. */
    struct candidates removed; /* In the same order. They are removed once more. */
};

enum tide_err tide__replaced_new(struct replaced **out)
{
    struct replaced *replaced = tide_mem_new(sizeof(*replaced));

    if (replaced == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&replaced->lock, NULL);
    *out = replaced;
    return TIDE_OK;
}

void tide__replaced_free(struct replaced *replaced)
{
    if (replaced == NULL)
        return;
    pthread_mutex_destroy(&replaced->lock);
    tide_mem_free(replaced->list.list);
    tide_mem_free(replaced->removed.list);
    tide_mem_free(replaced);
}

/* Appends a block. Without memory it is left to the sweep. */
static void append(struct candidates *to, const struct candidate *block)
{
    if (to->count < REPLACED_MAX && tide_mem_grow((void **)&to->list, &to->capacity, to->count + 1,
                                                  sizeof(*to->list)) == TIDE_OK)
        to->list[to->count++] = *block;
}

struct search {
    struct candidates *out;
    uint32_t routing_epoch;
};

/* Implements tide_catalog_sink.block. */
static void note(void *context, const struct tide_block_entry *block)
{
    const struct search *search = context;
    struct candidate found = {.shard = block->shard,
                              .bytes = block->bytes,
                              .unshared_epoch = block->share == 0 ? search->routing_epoch : 0};

    if (tide_block_name_is_cold(block->name))
        return; /* Left to the sweep, so that flushes never wait for the cold store. */
    snprintf(found.name, sizeof(found.name), "%.*s", TIDE_SLICE_ARGS(block->name));
    append(search->out, &found);
}

static struct search search_in(const struct shard_state *state, struct candidates *out)
{
    const uint32_t epoch = state->routing_epoch;

    /* All retired states have the same epoch. */
    return (struct search){out, epoch == TIDE__EPOCH_RETIRED ? 0 : epoch};
}

void tide__replaced_find_one(struct tide_shard *shard, const char *name, struct candidates *out)
{
    struct shard_state *state = tide__shard_state(shard);
    struct search search = search_in(state, out);
    const struct tide_block_entry *block;

    pthread_rwlock_rdlock(&state->lock);
    block = tide__catalog_find(&state->blocks, tide_slice_str(name));
    if (block != NULL)
        note(&search, block);
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
}

void tide__replaced_find(struct tide_shard *shard, const Store__Replace *change,
                         struct candidates *out)
{
    struct search search = {.out = out};
    const struct tide_catalog_sink sink = {&search, note, NULL};
    struct shard_state *state;

    if (change->n_with > 0 && change->n_names == 1 &&
        tide_slice_eq(tide_proto_slice(change->with[0]->name), tide_proto_slice(change->names[0])))
        return; /* The block stays. */
    state = tide__shard_state(shard);
    search = search_in(state, out);
    pthread_rwlock_rdlock(&state->lock);
    for (size_t i = 0; i < change->n_names; i++)
        tide__catalog_list_replaced(&state->blocks, tide_proto_slice(change->names[i]), &sink);
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
}

static void mark_dropped(struct tide_shard *shard, struct candidates *found)
{
    struct shard_state *state = tide__shard_state(shard);

    pthread_rwlock_rdlock(&state->lock);
    for (size_t i = 0; i < found->count; i++)
        found->list[i].is_dropped =
            !tide__catalog_has(&state->blocks, tide_slice_str(found->list[i].name));
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
}

void tide__replaced_add(struct tide_shard *shard, struct candidates *found)
{
    struct tide_ingester *ingester = shard->ingester;
    struct replaced *replaced = ingester->replaced;
    const uint64_t epoch = atomic_load(&ingester->readers.epoch);
    const int64_t now_ms = tide_clock_mono_ms();

    mark_dropped(shard, found);
    if (replaced != NULL) {
        pthread_mutex_lock(&replaced->lock);
        for (size_t i = 0; i < found->count; i++) {
            const size_t before = replaced->list.count;

            found->list[i].modified_ms = now_ms;
            found->list[i].epoch = epoch;
            append(&replaced->list, &found->list[i]);
            if (replaced->list.count > before)
                replaced->bytes += found->list[i].bytes;
        }
        pthread_mutex_unlock(&replaced->lock);
    }
    tide_mem_free(found->list);
}

/* ---- Removing ---- */

/* Returns the size of the hot blocks in the shards that this node leads. */
static uint64_t led_bytes(struct tide_ingester *ingester)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_proposes(shard)) {
            struct shard_state *state = tide__shard_state(shard);

            pthread_rwlock_rdlock(&state->lock);
            bytes += state->blocks.hot_bytes;
            pthread_rwlock_unlock(&state->lock);
            tide__state_unref(state);
        }
        tide__shard_release(shard);
    }
    return bytes;
}

int64_t tide__replaced_wait_ms(const struct replaced_use *use)
{
    if (!use->in_cluster && !use->is_read_here)
        return 0;
    if (use->takes_much_space && (!use->in_cluster || use->in_peerstore))
        return REPLACED_MS_MIN;
    return use->query_timeout_ms > REPLACED_MS ? use->query_timeout_ms : REPLACED_MS;
}

static bool is_due(struct tide_ingester *ingester, const struct candidate *block, int64_t now_ms,
                   uint64_t bytes_max, bool in_peerstore)
{
    const struct replaced_use use = {.in_cluster = ingester->replicas != NULL,
                                     .in_peerstore = in_peerstore,
                                     .is_read_here =
                                         !tide__readers_gone(&ingester->readers, block->epoch),
                                     .takes_much_space = ingester->replaced->bytes > bytes_max,
                                     .query_timeout_ms = ingester->options.query_timeout_ms};

    return now_ms - block->modified_ms >= tide__replaced_wait_ms(&use);
}

/* Moves the first blocks of a list to another, which is empty. */
static void take(struct candidates *from, size_t count, struct candidates *to)
{
    TIDE_ASSERT(count <= from->count && to->count == 0);
    to->list = tide_mem_array(count, sizeof(*to->list));
    if (count == 0)
        return;
    if (to->list != NULL) { /* Else the sweep finds them. */
        memcpy(to->list, from->list, count * sizeof(*from->list));
        to->count = count;
    }
    from->count -= count;
    memmove(from->list, &from->list[count], from->count * sizeof(*from->list));
}

static void take_due(struct tide_ingester *ingester, uint64_t bytes_max, struct candidates *due,
                     struct candidates *again)
{
    struct replaced *replaced = ingester->replaced;
    const int64_t now_ms = tide_clock_mono_ms();
    const bool in_peerstore = tide_objects_is_peerstore(ingester->options.objects);
    size_t count = 0;

    pthread_mutex_lock(&replaced->lock);
    while (count < replaced->list.count &&
           is_due(ingester, &replaced->list.list[count], now_ms, bytes_max, in_peerstore))
        replaced->bytes -= replaced->list.list[count++].bytes;
    take(&replaced->list, count, due);
    for (count = 0; count < replaced->removed.count &&
                    replaced->removed.list[count].modified_ms < now_ms - AGAIN_MS;)
        count++;
    take(&replaced->removed, count, again);
    pthread_mutex_unlock(&replaced->lock);
}

static void remove_all(struct tide_ingester *ingester, struct candidates *due)
{
    due->before_ms = INT64_MAX;
    for (size_t i = 0; i < due->count; i++)
        due->list[i].modified_ms = INT64_MIN; /* The shard named it, so its age does not matter. */
    for (uint32_t shard = 0; due->count > 0 && shard < ingester->shard_count; shard++) {
        bool some = false;

        for (size_t i = 0; i < due->count && !some; i++)
            some = due->list[i].shard == shard;
        if (some)
            (void)tide__gc_shard(ingester, shard, due);
    }
}

/* Has the blocks removed once more after a while. */
static void remember(struct replaced *replaced, const struct candidates *removed)
{
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(&replaced->lock);
    for (size_t i = 0; i < removed->count; i++) {
        removed->list[i].modified_ms = now_ms;
        append(&replaced->removed, &removed->list[i]);
    }
    pthread_mutex_unlock(&replaced->lock);
}

void tide__replaced_gc(struct tide_ingester *ingester)
{
    struct replaced *replaced = ingester->replaced;
    struct candidates due = {.count = 0}, again = {.again = true};
    bool some;

    if (replaced == NULL)
        return;
    pthread_mutex_lock(&replaced->lock);
    some = replaced->list.count + replaced->removed.count > 0;
    pthread_mutex_unlock(&replaced->lock);
    if (!some)
        return;
    take_due(ingester, led_bytes(ingester) / REPLACED_PART, &due, &again);
    remove_all(ingester, &due);
    remove_all(ingester, &again);
    if (tide_objects_is_peerstore(ingester->options.objects))
        remember(replaced, &due);
    tide_mem_free(due.list);
    tide_mem_free(again.list);
}
