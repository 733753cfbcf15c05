/* What operators ask about the blocks that a shard no longer lists: to undelete them, to purge
 * them, and to remove an unreferenced object. */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/object/claim.h"
#include "tide/object/migration.h"

/* An edit is tried so often, because flushes and compactions change the catalog meanwhile. */
#define EDIT_TRIES 10u
/* How long a removal waits for blocks that are being published. Flushes wait for it. */
#define PUBLISH_WAIT_MS 5000
#define PUBLISH_POLL_MS 5

/* One attempt to change the history of a shard. */
struct attempt {
    struct tide_ingester *ingester;
    struct shard_state *state;
    const struct undelete *request;
    const struct history *before;
    struct history *after;            /* A copy of `before`, which is changed. */
    struct existence_cache existence; /* A block stays in the store while it is restorable. */
    struct undelete_result result;
    struct tide_diag *diag;
};

static bool is_of_tenant(const struct attempt *attempt, struct tide_slice tenant)
{
    return attempt->request->tenant.len == 0 || tide_slice_eq(attempt->request->tenant, tenant);
}

/* ---- Undeleting ---- */

/* Removes the blocks from a catalog that the retention in force would not keep. */
static void remove_expired(void *blocks, const struct shard_state *state)
{
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const struct expiry expiry = {.now_ms = now_ms, .newest_ms = now_ms, .range = &state->range};

    tide__catalog_expire(blocks, &state->settings, &expiry);
}

/* An undelete that takes a mount point for the store would use up its tombstones for nothing. */
static enum tide_err check_stores(struct attempt *attempt)
{
    uint64_t store_id;
    struct tide_objects *previous =
        tide_objects_previous(attempt->ingester->options.objects, &store_id);
    const enum tide_err err = tide__ownership_check(attempt->ingester, attempt->diag);

    if (err != TIDE_OK || previous == NULL)
        return err;
    return tide_objects_check_mounted(previous, attempt->diag);
}

/* Collects the wanted blocks that still exist, and that the retention would not remove again. */
static enum tide_err find_restorable(struct attempt *attempt, struct catalog *out)
{
    const struct catalog *marked = &attempt->before->marked;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < marked->count; i++)
        if (tide__undelete_wants(attempt->before, attempt->request, marked->list[i]))
            err = tide__catalog_add(out, &marked->list[i]->entry);
    attempt->result.expired_blocks = out->count;
    tide__state_read(attempt->state, remove_expired, out);
    attempt->result.expired_blocks -= out->count;
    for (size_t i = out->count; err == TIDE_OK && i-- > 0;) {
        const struct tide_slice name = tide__catalog_at(out, i)->name;
        bool exists = true;

        /* A block may only seem to be missing, as in a store that is not mounted. */
        err = tide__block_exists_cached(attempt->ingester, &attempt->existence, name, true, &exists,
                                        attempt->diag);
        if (err == TIDE_OK && !exists)
            err = check_stores(attempt);
        if (!exists)
            attempt->result.missing_blocks += tide__catalog_remove(out, name);
    }
    return err;
}

static void get_downsamples(void *out, const struct shard_state *state)
{
    *(bool *)out = state->settings.downsamples;
}

static enum tide_err undelete(struct attempt *attempt)
{
    struct history *after = attempt->after;
    struct catalog restored = {.count = 0};
    enum tide_err err = find_restorable(attempt, &restored);
    bool downsamples;

    if (err == TIDE_OK && after->live.count + restored.count > TIDE__BLOCKS_MAX)
        err = tide_diag_err(attempt->diag, TIDE_ERR_LIMIT, "the shard would have too many blocks");
    if (err == TIDE_OK)
        err = tide__undelete_apply(attempt->before, attempt->request, &restored, after,
                                   &attempt->result.tombstones);
    tide__state_read(attempt->state, get_downsamples, &downsamples);
    if (err == TIDE_OK && downsamples) /* Otherwise nothing would make them again. */
        err = tide__undelete_drop_detached(attempt->before, &restored, after);
    attempt->result.blocks = restored.count;
    attempt->result.bytes = restored.bytes;
    tide__catalog_deinit(&restored);
    return err;
}

/* ---- Purging ---- */

static enum tide_err purge(struct attempt *attempt)
{
    const struct catalog *marked = &attempt->after->marked;

    for (size_t i = 0; i < marked->count; i++) {
        struct block *block = marked->list[i];

        if (block->mark.state != MARK_RESTORABLE || !is_of_tenant(attempt, block->entry.tenant))
            continue;
        block->mark.state = MARK_FINAL;
        attempt->result.blocks++;
        attempt->result.bytes += tide_block_part(&block->entry, block->entry.bytes);
    }
    return TIDE_OK;
}

static void note_purged(void *context, const struct shard_state *state)
{
    const struct attempt *attempt = *(const struct attempt **)context;

    for (size_t i = 0; i < state->marked.count; i++) {
        struct block *block = state->marked.list[i];

        if (block->mark.state == MARK_FINAL && is_of_tenant(attempt, block->entry.tenant))
            atomic_store(&block->is_purged, true);
    }
}

/* Tells this leader's garbage collection not to wait for the readers of the final marks. A query
 * begins again if a block that it reads is gone. */
static void skip_readers(const struct attempt *attempt, uint32_t shard)
{
    struct shard_state *state = tide__history_led_state(attempt->ingester, shard);

    if (state == NULL)
        return;
    tide__state_read(state, note_purged, &attempt);
    tide__state_unref(state);
}

/* ---- All edits ---- */

static enum tide_err try_edit(struct attempt *attempt, uint32_t shard,
                              enum tide_err (*change)(struct attempt *attempt))
{
    struct history before = {.kv = {0}}, after = {.kv = {0}};
    History__Edit entry = HISTORY__EDIT__INIT;
    enum tide_err err =
        tide__confirmed_state(attempt->ingester, shard, &attempt->state, attempt->diag);

    if (err != TIDE_OK)
        return err;
    attempt->before = &before;
    attempt->after = &after;
    attempt->result = (struct undelete_result){.blocks = 0};
    err = tide__history_copy(attempt->state, shard, &before);
    if (err == TIDE_OK)
        err = tide__history_copy(attempt->state, shard, &after);
    if (err == TIDE_OK && before.live.last != after.live.last)
        err = TIDE_ERR_CONFLICT;
    if (err == TIDE_OK)
        err = change(attempt);
    /* A deletion that could make no copy has taken items that the archive still has. */
    entry.purges_archive =
        attempt->result.tombstones > 0 && !tide__store_is_private(attempt->ingester);
    if (err == TIDE_OK && !attempt->request->is_dry_run &&
        attempt->result.blocks + attempt->result.tombstones > 0)
        err = tide__history_edit(attempt->ingester, shard, &before, &after, entry);
    tide__history_deinit(&before);
    tide__history_deinit(&after);
    tide__state_unref(attempt->state);
    attempt->before = attempt->after = NULL;
    return err;
}

static enum tide_err edit(struct attempt *attempt, uint32_t shard,
                          enum tide_err (*change)(struct attempt *attempt))
{
    enum tide_err err = tide__history_check_writer(attempt->ingester, shard, attempt->diag);

    if (err != TIDE_OK)
        return err;
    err = TIDE_ERR_CONFLICT;
    for (unsigned i = 0; err == TIDE_ERR_CONFLICT && i < EDIT_TRIES; i++)
        err = try_edit(attempt, shard, change);
    return err == TIDE_OK ? tide__history_await(attempt->ingester, shard, attempt->diag) : err;
}

enum tide_err tide__undelete(struct tide_ingester *ingester, uint32_t shard,
                             const struct undelete *request, struct undelete_result *out,
                             struct tide_diag *diag)
{
    struct attempt attempt = {.ingester = ingester, .request = request, .diag = diag};
    const enum tide_err err = edit(&attempt, shard, undelete);

    tide__existence_cache_clear(&attempt.existence);
    if (err != TIDE_OK)
        return err;
    *out = attempt.result;
    if (!request->is_dry_run && out->blocks + out->tombstones > 0)
        tide_log(TIDE_LOG_INFO, "ingester", "undeleted data on request",
                 "shard=%u blocks=%llu tombstones=%llu", shard, (unsigned long long)out->blocks,
                 (unsigned long long)out->tombstones);
    return TIDE_OK;
}

enum tide_err tide__purge(struct tide_ingester *ingester, uint32_t shard, struct tide_slice tenant,
                          struct undelete_result *out, struct tide_diag *diag)
{
    const struct undelete request = {.tenant = tenant};
    struct attempt attempt = {.ingester = ingester, .request = &request, .diag = diag};
    const enum tide_err err = edit(&attempt, shard, purge);

    if (err != TIDE_OK)
        return err;
    *out = attempt.result;
    if (out->blocks > 0)
        tide_log(TIDE_LOG_INFO, "ingester",
                 "purged marked blocks on request; they can no longer be undeleted",
                 "shard=%u blocks=%llu", shard, (unsigned long long)out->blocks);
    skip_readers(&attempt, shard);
    tide__history_purge_manifests(ingester, shard);
    tide__history_sweep_soon(ingester); /* Only a sweep deletes shared blocks. */
    return TIDE_OK;
}

/* ---- Unreferenced objects ---- */

/* The caller holds publish_lock, under which leaders check that a block exists and publish it. So
 * the block is either listed by now, or its publication fails and its sources stay. */
static enum tide_err remove_locked(struct tide_ingester *ingester, uint32_t shard, const char *name,
                                   struct tide_diag *diag)
{
    const bool has_own_link = tide__store_is_replicated(ingester);
    const _Atomic bool stop = false;
    struct block_record block;
    struct shard_state *state;
    enum tide_err err = tide__confirmed_state(ingester, shard, &state, diag);

    if (err != TIDE_OK)
        return err;
    tide__block_lookup(ingester, shard, name, &block);
    block.facts.is_requested = true;
    if (!block.has_entry && !has_own_link && state->routing_epoch != 0) {
        struct links *links = tide__links_new(ingester, &stop);

        block.facts.is_used_by_other_shard =
            tide__links_find(links, shard, state->routing_epoch, name) != LINK_UNUSED;
        tide__links_free(links);
    }
    tide__state_unref(state);
    err = tide__block_delete(ingester->options.objects, name, &block.facts, diag);
    if (err == TIDE_END)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s is not unreferenced: a shard lists it, or may list it", name);
    return err;
}

enum tide_err tide__remove_unreferenced(struct tide_ingester *ingester, uint32_t shard,
                                        const char *name, struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + PUBLISH_WAIT_MS;
    uint32_t named_shard;
    enum tide_err err;

    if (!tide_block_name_shard(name, &named_shard) || named_shard != shard)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s is not a block of shard %u", name, shard);
    /* To a fenced shard, all new blocks of the writer would seem unreferenced. */
    err = tide__history_sync(ingester, shard, diag);
    if (err != TIDE_OK)
        return err;
    while (pthread_rwlock_trywrlock(&ingester->publish_lock) != 0) {
        if (tide_clock_mono_ms() >= until_ms)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "blocks are being published: try again");
        tide_clock_sleep_ms(PUBLISH_POLL_MS);
    }
    err = remove_locked(ingester, shard, name, diag);
    pthread_rwlock_unlock(&ingester->publish_lock);
    return err;
}
