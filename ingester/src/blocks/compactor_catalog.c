/* Implements tide_catalog: lets compactors see and replace the blocks of the shards that this node
 * leads. */
#include "blocks_state_private.h"

#include "tide/object/migration.h"

#include <stdio.h>

static uint32_t catalog_shard_count(void *context)
{
    const struct tide_ingester *ingester = context;

    return atomic_load(&ingester->shard_count);
}

static void list_restorable(const struct catalog *marked, const struct tide_catalog_sink *sink)
{
    for (size_t i = 0; i < marked->count; i++)
        if (marked->list[i]->mark.state == MARK_RESTORABLE)
            sink->block(sink->context, &marked->list[i]->entry);
}

struct catalog_listing {
    const struct tide_selector_set *selector_set;
    const struct tide_catalog_sink *sink;
    struct mark_sinks marks;
    uint64_t *index;
};

static void list_state(void *context, const struct shard_state *state)
{
    const struct catalog_listing *listing = context;

    tide__catalog_list(&state->blocks, listing->sink);
    tide__selector_retention_list(
        listing->selector_set, state,
        &(struct catalog_filter){.signal = TIDE_SIGNALS, .min_ms = INT64_MIN}, listing->sink);
    if (listing->marks.pending != NULL)
        tide__gc_list_pending(state, listing->marks.pending);
    if (listing->marks.restorable != NULL)
        list_restorable(&state->marked, listing->marks.restorable);
    *listing->index = state->blocks.last + 1;
}

enum tide_err tide__catalog_list_led(struct tide_ingester *ingester, uint32_t shard_id,
                                     const struct tide_catalog_sink *sink, struct mark_sinks marks,
                                     uint64_t *index, struct tide_diag *diag)
{
    const struct tide_pin_request select = {.shards = &shard_id, .shard_count = 1};
    struct tide_selector_set *selector_set;
    struct tide_pinned pinned;
    enum tide_err err = tide_ingester_pin(ingester, &select, NULL, &pinned, diag);

    if (err != TIDE_OK)
        return err;
    selector_set = tide__selector_retention_use(ingester);
    for (size_t i = 0; i < pinned.count; i++)
        tide__state_read(pinned.pins[i].state, list_state,
                         &(struct catalog_listing){selector_set, sink, marks, index});
    tide__selector_retention_unref(selector_set);
    tide_pinned_release(&pinned);
    return TIDE_OK;
}

static enum tide_err list_for_reader(void *context, uint32_t shard_id,
                                     const struct tide_catalog_sink *sink, uint64_t *index,
                                     struct tide_diag *diag)
{
    return tide__catalog_list_led(context, shard_id, sink, (struct mark_sinks){NULL, NULL}, index,
                                  diag);
}

struct tide_catalog tide_ingester_read_only_catalog(struct tide_ingester *ingester)
{
    return (struct tide_catalog){
        .context = ingester, .shard_count = catalog_shard_count, .list = list_for_reader};
}

static enum tide_err catalog_list(void *context, uint32_t shard_id,
                                  const struct tide_catalog_sink *sink, uint64_t *index,
                                  struct tide_diag *diag)
{
    if (tide__history_is_blocked(context, shard_id))
        return tide_diag_err(diag, TIDE_ERR_NOT_LEADER,
                             "shard %u is not compacted here: it does not write to its store",
                             shard_id);
    return list_for_reader(context, shard_id, sink, index, diag);
}

struct source_search {
    const Store__Replace *change;
    bool has_all;
};

static void find_sources(void *context, const struct shard_state *state)
{
    struct source_search *search = context;

    for (size_t i = 0; search->has_all && i < search->change->n_names; i++)
        search->has_all =
            tide__catalog_has(&state->blocks, tide_proto_slice(search->change->names[i]));
}

/* Called if a new block is not in the store. Returns TIDE_OK if the shard no longer has all old
 * blocks. Then the change may have been made before, and a later compaction has replaced the new
 * block: the log decides. Returns TIDE_ERR_CONFLICT if the change surely was not made. */
static enum tide_err check_made(struct tide_ingester *ingester, uint32_t shard_id,
                                const Store__Replace *change, struct tide_diag *diag)
{
    const struct tide_pin_request select = {.shards = &shard_id, .shard_count = 1};
    struct tide_pinned pinned;
    enum tide_err err = tide_ingester_pin(ingester, &select, NULL, &pinned, diag);
    struct source_search search = {change, true};

    if (err != TIDE_OK)
        return err;
    tide__state_read(pinned.pins[0].state, find_sources, &search);
    tide_pinned_release(&pinned);
    return search.has_all ? TIDE_ERR_CONFLICT : TIDE_OK;
}

/* Checks that the new blocks are valid and in the newest store. A compactor that was suspended for
 * long may come back after an operator has removed its objects, or after the store was changed. */
static enum tide_err check_new(struct tide_ingester *ingester, uint32_t shard_id,
                               const Store__Replace *change, struct tide_diag *diag)
{
    struct tide_objects *objects = ingester->options.objects;
    enum tide_err err = objects == NULL ? TIDE_ERR_UNSUPPORTED : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < change->n_with; i++) {
        char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
        struct tide_block_entry entry;
        struct tide_blob blob;

        err = tide_block_entry_from_message(change->with[i], &entry);
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "new block %zu has an invalid name or time range", i);
        if (tide_objects_is_cold(objects, entry.name)) /* It only replaces itself. */
            continue;
        snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(entry.name));
        err = tide_objects_get(tide_objects_current(objects), name, &blob, diag);
        if (err == TIDE_OK)
            tide_blob_close(&blob);
    }
    return err == TIDE_ERR_NOT_FOUND ? check_made(ingester, shard_id, change, diag) : err;
}

/* Deletes the sources of a compaction on a local disk now if they take much space, so that the next
 * compaction has it. */
static void free_space(struct tide_shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;
    struct shard_state *state = tide__shard_state(shard);

    if (ingester->replicas == NULL &&
        !tide_objects_is_remote(tide_objects_current(ingester->options.objects)) &&
        tide__gc_is_urgent(state))
        (void)!tide__history_sync(ingester, shard->id, NULL); /* It has logged what is wrong. */
    tide__state_unref(state);
}

static enum tide_err catalog_replace(void *context, uint32_t shard_id, const Store__Replace *change,
                                     struct tide_diag *diag)
{
    struct tide_shard *shard = tide__shard_use(context, shard_id);
    struct tide_buf item = {0};
    enum tide_err err;

    if (shard == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is not on this node", shard_id);
    err = tide__history_check_writer(context, shard_id, diag);
    if (err == TIDE_ERR_FENCED) /* The compactor may delete what it has uploaded. */
        err = check_made(context, shard_id, change, diag) == TIDE_ERR_CONFLICT ? TIDE_ERR_CONFLICT
                                                                               : err;
    pthread_rwlock_rdlock(&shard->ingester->publish_lock);
    if (err == TIDE_OK)
        err = check_new(context, shard_id, change, diag);
    if (err != TIDE_OK) {
        pthread_rwlock_unlock(&shard->ingester->publish_lock);
        tide__shard_release(shard);
        return err == TIDE_ERR_CONFLICT ? err : TIDE_ERR_UNAVAILABLE;
    }
    tide__item_write(TIDE__ITEM_REPLACE, change, &item);
    err = tide__shard_propose_wait(shard, &item, NULL);
    pthread_rwlock_unlock(&shard->ingester->publish_lock);
    if (err == TIDE_OK)
        free_space(shard);
    tide__shard_release(shard);
    if (err == TIDE_ERR_NOT_LEADER)
        err = TIDE_ERR_UNAVAILABLE;
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "shard %u: %s", shard_id, tide_err_text(err));
}

enum tide_err tide__catalog_announce(struct tide_ingester *ingester, uint32_t shard,
                                     uint64_t upload, uint64_t bytes, struct tide_diag *diag)
{
    struct tide_objects *store = tide__store(ingester);
    enum tide_err err;

    /* A folder takes no block without its claim, and a new one gets that only now. */
    if (store != NULL && !tide_objects_is_remote(store) &&
        tide__ownership_check(ingester, diag) != TIDE_OK)
        return TIDE_ERR_UNAVAILABLE;
    err = tide__history_announce(ingester, shard, upload, bytes);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u: %s", shard, tide_err_text(err));
}

static enum tide_err catalog_announce(void *context, uint32_t shard, uint64_t upload,
                                      uint64_t bytes, struct tide_diag *diag)
{
    return tide__catalog_announce(context, shard, upload, bytes, diag);
}

struct tide_catalog tide__compaction_catalog(struct tide_ingester *ingester)
{
    return (struct tide_catalog){.context = ingester,
                                 .shard_count = catalog_shard_count,
                                 .list = catalog_list,
                                 .replace = catalog_replace,
                                 .changed = tide__shard_has_changed,
                                 .announce = catalog_announce};
}
