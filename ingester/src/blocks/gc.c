/* Garbage collection: deletes objects that no catalog lists, which are the inputs of compactions
 * and blocks that were never published. Also finds listed blocks that are missing from the object
 * store. */
#include "blocks_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <stdio.h>
#include <stdlib.h>

/* Limit for the blocks that are looked up one by one if a listing lacks them: they may be newer
 * than the listing. */
#define SUSPECTS_MAX 100u
/* How long the sweep of a shard waits for blocks that are being published. Flushes wait for it. */
#define PUBLISH_WAIT_MS 500
#define PUBLISH_POLL_MS 5

TIDE_COUNTER(swept, "tide_ingester_gc_deleted_objects_total", "",
             "Unreferenced objects deleted by garbage collection.");

TIDE_GAUGE(missing, "tide_ingester_blocks_missing", "",
           "Blocks missing from the object store, in shards that this ingester leads. Checked "
           "every ten minutes; at most 100 per shard are counted.");

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct candidates *c = context;
    uint32_t shard;

    (void)size;
    if (strlen(name) > TIDE_BLOCK_NAME_BYTES_MAX || !tide_block_name_shard(name, &shard) ||
        tide_block_name_is_cold(tide_slice_str(name)) != c->is_cold)
        return true;
    c->whole =
        tide_mem_grow((void **)&c->list, &c->capacity, c->count + 1, sizeof(*c->list)) == TIDE_OK;
    if (!c->whole)
        return false; /* There is no memory for more; the next sweep finds the others. */
    c->list[c->count] = (struct candidate){.shard = shard, .modified_ms = modified_ms};
    memcpy(c->list[c->count++].name, name, strlen(name) + 1);
    return true;
}

static bool in_peerstore(const struct tide_ingester *ingester, const struct candidates *c)
{
    return !c->is_cold && tide_objects_is_peerstore(ingester->options.objects);
}

/* ---- What the store lacks ---- */

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct candidate *)a)->name, ((const struct candidate *)b)->name);
}

struct suspects {
    const struct candidates *listed;
    bool has_links; /* The store lists links, too. */
    char (*names)[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    size_t count;
};

/* Implements tide_catalog_sink.block. */
static void note_suspect(void *context, const struct tide_block_entry *block)
{
    struct suspects *suspects = context;
    struct tide_block_name target;
    struct candidate wanted;

    if (block->name.len == 0 || block->name.len > TIDE_BLOCK_NAME_BYTES_MAX ||
        suspects->count == SUSPECTS_MAX ||
        tide_block_name_is_cold(block->name) != suspects->listed->is_cold)
        return;
    snprintf(wanted.name, sizeof(wanted.name), "%.*s", TIDE_SLICE_ARGS(block->name));
    if (!suspects->has_links && tide_block_name_target(block->name, &target))
        memcpy(wanted.name, target.text, sizeof(wanted.name));
    if (suspects->listed->count == 0 ||
        bsearch(&wanted, suspects->listed->list, suspects->listed->count, sizeof(wanted),
                by_name) == NULL)
        snprintf(suspects->names[suspects->count++], sizeof(wanted.name), "%.*s",
                 TIDE_SLICE_ARGS(block->name));
}

static bool is_named(struct shard_state *state, const char *name)
{
    bool named;

    pthread_rwlock_rdlock(&state->lock);
    named = tide__catalog_has(&state->blocks, tide_slice_str(name));
    pthread_rwlock_unlock(&state->lock);
    return named;
}

/* Returns how many blocks of the shard the store lacks, and logs the first. */
static uint64_t count_missing(struct tide_ingester *ingester, uint32_t shard,
                              struct shard_state *state, const struct candidates *listed)
{
    struct suspects suspects = {.listed = listed,
                                .has_links = in_peerstore(ingester, listed),
                                .names = tide_mem_array(SUSPECTS_MAX, sizeof(*suspects.names))};
    const struct tide_catalog_sink sink = {&suspects, note_suspect, NULL};
    const char *first = NULL;
    uint64_t count = 0;

    if (suspects.names == NULL)
        return 0;
    pthread_rwlock_rdlock(&state->lock);
    tide__catalog_list(&state->blocks, &sink);
    pthread_rwlock_unlock(&state->lock);
    for (size_t i = 0; i < suspects.count; i++) {
        struct tide_blob blob;
        const enum tide_err err =
            tide_objects_get(ingester->options.objects, suspects.names[i], &blob, NULL);

        if (err == TIDE_OK)
            tide_blob_close(&blob);
        if (err != TIDE_ERR_NOT_FOUND || !is_named(state, suspects.names[i]))
            continue; /* A compaction may have replaced it just now. */
        first = first == NULL ? suspects.names[i] : first;
        count++;
    }
    if (count > 0)
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "blocks are missing from the object store; queries that need them will fail",
                 "shard=%u blocks=%llu first=%s", shard, (unsigned long long)count, first);
    tide_mem_free(suspects.names);
    return count;
}

/* ---- Unreferenced objects ---- */

/* Returns whether the object is gone. */
static bool remove_object(struct tide_ingester *ingester, const struct candidates *c, size_t i)
{
    struct tide_diag diag = {{0}};

    if (tide_objects_remove(ingester->options.objects, c->list[i].name, &diag) != TIDE_OK) {
        tide_log(TIDE_LOG_WARN, "ingester", "failed to delete an object", "error=%s", diag.text);
        return false;
    }
    tide_metric_add(&swept, !c->again);
    return true;
}

/* Returns whether another shard may need an object that the state does not list. */
static bool is_linked(const struct shard_state *state, const struct candidate *block,
                      const struct candidates *c)
{
    const uint32_t epoch = state->routing_epoch;

    return epoch != block->unshared_epoch && !in_peerstore(state->ingester, c) &&
           tide__links_may_exist(c->links, block->shard, epoch, block->name);
}

/* Removes an object that looks old, unless it has been published by now. It may in fact be new, if
 * the clock of the store is wrong. A leader checks that a block exists and publishes it under
 * publish_lock, so the block is either named here, or its publication fails and its sources stay.
 * Returns false if the rest of the shard is left to the next sweep. */
static bool remove_orphan(struct tide_ingester *ingester, struct shard_state *state,
                          const struct candidates *c, size_t i)
{
    const struct tide_pin_request select = {.shards = &c->list[i].shard, .shard_count = 1};
    const int64_t until_ms = tide_clock_mono_ms() + PUBLISH_WAIT_MS;
    struct tide_pinned pinned;
    bool is_current = false;

    if (c->is_cold) /* It cannot be published any more: see tiering.c. */
        return remove_object(ingester, c, i);
    while (pthread_rwlock_trywrlock(&ingester->publish_lock) != 0) {
        if (tide_clock_mono_ms() >= until_ms)
            return false;
        tide_clock_sleep_ms(PUBLISH_POLL_MS);
    }
    /* A sweep may take long, and another leader or state would not be bound by the lock. */
    if (tide_ingester_pin(ingester, &select, NULL, &pinned, NULL) == TIDE_OK) {
        is_current = pinned.pins[0].state == state;
        if (is_current && !is_named(state, c->list[i].name))
            remove_object(ingester, c, i);
        tide_pinned_release(&pinned);
    }
    pthread_rwlock_unlock(&ingester->publish_lock);
    return is_current;
}

/* After the store was listed, this node proves that it leads the shard. So it knows all blocks that
 * were published by then. Ages also count by the time of the Raft log, so that a clock that is
 * briefly wrong makes no object old. */
uint64_t tide__gc_shard(struct tide_ingester *ingester, uint32_t shard, const struct candidates *c)
{
    const struct tide_pin_request select = {.shards = &shard, .shard_count = 1};
    struct tide_pinned pinned;
    uint64_t lacks = 0;

    if (tide_ingester_pin(ingester, &select, NULL, &pinned, NULL) != TIDE_OK) {
        /* Leaders change with each move. The sweep would free these disks only after an hour. */
        for (size_t i = 0; i < c->count; i++)
            if (c->list[i].shard == shard && c->list[i].is_dropped && in_peerstore(ingester, c))
                remove_object(ingester, c, i);
        return 0;
    }
    TIDE_ASSERT(pinned.count == 1); /* Nothing is deleted without the catalog of the shard. */
    if (c->whole)
        lacks = count_missing(ingester, shard, pinned.pins[0].state, c);
    for (size_t i = 0; i < c->count; i++) {
        const int64_t now_ms =
            atomic_load_explicit(&pinned.pins[0].state->now_ms, memory_order_relaxed);
        const char *name = c->list[i].name;

        if (c->list[i].shard != shard || now_ms == INT64_MIN ||
            c->list[i].modified_ms >= c->before_ms ||
            c->list[i].modified_ms >= now_ms - TIDE__ORPHAN_MS)
            continue;
        if (is_named(pinned.pins[0].state, name) || is_linked(pinned.pins[0].state, &c->list[i], c))
            continue;
        if (c->list[i].modified_ms == INT64_MIN) /* It was replaced, so it had been published. */
            remove_object(ingester, c, i);
        else if (!remove_orphan(ingester, pinned.pins[0].state, c, i))
            break;
    }
    tide_pinned_release(&pinned);
    return lacks;
}

/* ---- The whole store ---- */

void tide__gc(struct tide_ingester *ingester, struct cold_fence *cold, const _Atomic bool *stop)
{
    const bool is_cold = cold != NULL;
    struct tide_objects *objects = is_cold ? cold->store : ingester->options.objects;
    struct candidates c = {
        .before_ms = tide_clock_wall_ms() - TIDE__ORPHAN_MS, .whole = true, .is_cold = is_cold};
    struct tide_diag diag = {{0}};
    uint64_t lacks = 0;

    if (tide_objects_list(objects, "", see_object, &c, &diag) != TIDE_OK) {
        c.whole = false;
        tide_log(TIDE_LOG_WARN, "ingester", "failed to list the object store", "error=%s",
                 diag.text);
    }
    tide_sort(c.list, c.count, sizeof(*c.list), by_name);
    c.links = tide__links_new(ingester, stop);
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        const bool ours = shard != NULL && tide__shard_proposes(shard);

        if (shard != NULL)
            tide__shard_release(shard);
        if (ours && !atomic_load_explicit(stop, memory_order_relaxed) &&
            (!is_cold || tide__fence_pass(cold, i)))
            lacks += tide__gc_shard(ingester, i, &c);
    }
    if (c.whole) {
        atomic_store(is_cold ? &ingester->cold_blocks_missing : &ingester->blocks_missing, lacks);
        tide_metric_set(&missing,
                        (int64_t)(ingester->blocks_missing + ingester->cold_blocks_missing));
    }
    tide__links_free(c.links);
    tide_mem_free(c.list);
}
