/* Makes a shard adopt a manifest that another copy of it has written. merge.c decides what the
 * shard has afterwards, and this file reads the manifest and proposes the result. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/rfc3339.h"
#include "tide/mover/mover.h"

#include <stdio.h>

TIDE_COUNTER(adoptions, "tide_ingester_manifest_adoptions_total", "",
             "Manifests that shards have adopted: after an attach, a rollback or a recovery, or "
             "while they follow another installation.");

/* Limit for the lost blocks of a shard that are logged one by one. */
#define LOST_LOGGED_MAX 100u

static bool is_reader(const struct adoption *adoption)
{
    return tide__stores_are_read_only(adoption->ingester);
}

/* Returns whether the shard has been a writer with pushes of its own. */
static bool has_heads(const struct adoption *adoption)
{
    return !is_reader(adoption) && !atomic_load(&adoption->state->is_attaching);
}

static struct last_manifest known_manifest(const struct adoption *adoption)
{
    struct last_manifest known;

    (void)tide__state_last_manifest(adoption->state, tide__store(adoption->ingester), &known);
    return known;
}

/* ---- The range ---- */

/* Cuts the history of a chain to the keys of the shard, as a split would have done. */
static enum tide_err restrict_chain(const struct adoption *adoption, struct chain *chain,
                                    struct tide_diag *diag)
{
    const Store__Range *written = chain->description->range;
    const struct tide_shard_range *own = &adoption->state->range;
    struct history part = {.kv = {0}};
    enum tide_err err;

    if (chain->description->identity_seed != adoption->ingester->identity_seed ||
        written->first_key != own->keys.first || written->last_key != own->keys.last)
        return tide_diag_err(diag, TIDE_ERR_EXISTS,
                             "the manifests of shard %u belong to another installation",
                             chain->last.shard);
    /* On the ingesters' disks, an ancestor's manifests may outlive those of the shard. */
    if ((written->first > own->first || written->last < own->last) &&
        chain->last.shard != adoption->shard && tide__store_is_replicated(adoption->ingester))
        return TIDE_END;
    if (written->first == own->first && written->last < own->last && is_reader(adoption))
        return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                             "the manifests of shard %u are from after a split that this reader "
                             "has not repeated yet",
                             chain->last.shard);
    if (written->first > own->first || written->last < own->last)
        return tide_diag_err(diag, TIDE_ERR_EXISTS,
                             "the manifests of shard %u are from after a split that this "
                             "installation does not know: start it with empty data directories "
                             "(docs/how-to/disaster-recovery.md)",
                             chain->last.shard);
    if (written->first == own->first && written->last == own->last)
        return TIDE_OK;
    err = tide__history_cut(&chain->history, written, own, adoption->shard, &part);
    if (chain->last.shard == adoption->shard) { /* The KV store stays in the initial shards. */
        part.kv = chain->history.kv;
        chain->history.kv = (struct kv){0};
    }
    tide__history_deinit(&chain->history);
    chain->history = part;
    return err;
}

/* ---- Rules and dashboards ---- */

struct present_key {
    struct tide_slice key;
    uint64_t log_index; /* That of the shard's last manifest. */
    uint64_t version;   /* 0: the shard lacks the key. */
    bool is_newer;      /* It has changed since the last manifest. */
};

static void find_key(void *context, const struct shard_state *state)
{
    struct present_key *present = context;
    const struct kv_entry *entry = tide__kv_find(&state->kv, present->key);

    present->version = entry == NULL ? 0 : entry->version;
    present->is_newer = entry != NULL && entry->version >= present->log_index;
}

/* Writes a KV entry, or removes it if `entry` is NULL. Unless it `overwrites`, an own entry stays
 * that is newer than the shard's last manifest. That is decided for the version which the put
 * replaces, because clients go on writing during an adoption. */
static enum tide_err propose_put(const struct adoption *adoption, struct tide_slice key,
                                 const struct kv_entry *entry, bool overwrites)
{
    Store__Put put = STORE__PUT__INIT;
    struct present_key present = {.key = key, .log_index = known_manifest(adoption).log_index};

    tide__state_read(adoption->state, find_key, &present);
    put.seen = present.version;
    if ((present.is_newer && !overwrites) || (present.version == 0 && entry == NULL)) {
        TIDE_CODE_PROBE("manifest: an adoption leaves a key alone");
        return TIDE_OK;
    }
    put.key = tide_proto_bytes(key);
    put.remove = entry == NULL;
    if (entry != NULL)
        put.value = tide_proto_bytes(entry->value);
    return tide__history_propose(adoption->ingester, adoption->shard, TIDE__ITEM_PUT, &put);
}

/* Each entry is an item of its own, because together they may be too large for one. */
static enum tide_err adopt_kv(const struct adoption *adoption, const struct kv *own,
                              const struct kv *foreign, bool is_read_only)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < foreign->count; i++) {
        const struct kv_entry *entry = foreign->list[i], *present = tide__kv_find(own, entry->key);

        if (present == NULL || !tide_slice_eq(present->value, entry->value))
            err = propose_put(adoption, entry->key, entry, true);
    }
    /* If the shard's last manifest had an entry that the other copy lacks, that has removed it. */
    for (size_t i = 0; err == TIDE_OK && i < own->count; i++)
        if (tide__kv_find(foreign, own->list[i]->key) == NULL)
            err = propose_put(adoption, own->list[i]->key, NULL, is_read_only);
    return err;
}

/* ---- Adopting ---- */

struct lookup {
    const struct adoption *adoption;
    const struct catalog *listed; /* The live blocks of the manifest. */
    struct tide_diag *diag;
};

/* Implements merge.exists. */
static enum tide_err exists_in_store(void *context, struct tide_slice name, bool *exists)
{
    const struct lookup *lookup = context;
    const struct adoption *adoption = lookup->adoption;

    /* What a cold store has got is not lost with the disks. */
    *exists = !is_reader(adoption) && tide_block_name_is_cold(name) &&
              tide__catalog_has(lookup->listed, name);
    if (*exists)
        return TIDE_OK;
    if (adoption->cache == NULL)
        return tide__block_exists(adoption->ingester, name, exists, lookup->diag);
    /* The objects of a reader's bucket may be replicated late. */
    return tide__block_exists_cached(adoption->ingester, adoption->cache, name, is_reader(adoption),
                                     exists, lookup->diag);
}

static void log_lost(uint32_t shard, const struct tide_block_entry *entry)
{
    char from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];

    TIDE_CODE_PROBE("manifest: an adoption finds a block lost");
    tide_log(TIDE_LOG_WARN, "ingester", "gave up a block that is missing or damaged",
             "shard=%u tenant=%.*s signal=%s from=%s to=%s", shard, TIDE_SLICE_ARGS(entry->tenant),
             tide_signal_name(entry->signal), tide_rfc3339_write(entry->min_ms, 1000, 0, from),
             tide_rfc3339_write(entry->max_ms, 1000, 0, to));
}

static void log_adopted(const struct adoption *adoption, const struct chain *chain,
                        const struct merge *merge)
{
    const struct catalog *live = &merge->merged.live;
    char newest[TIDE_RFC3339_TEXT_MAX] = "none";
    int64_t newest_ms = INT64_MIN;

    for (size_t i = 0; i < live->count; i++)
        newest_ms = tide_max_i64(newest_ms, tide__catalog_at(live, i)->max_ms);
    if (live->count > 0)
        (void)tide_rfc3339_write(newest_ms, 1000, 0, newest);
    tide_metric_add(&adoptions, 1);
    tide_log(is_reader(adoption) ? TIDE_LOG_DEBUG : TIDE_LOG_WARN, "ingester",
             "adopted the blocks in the object store",
             "shard=%u manifest=%llu blocks=%zu lost_blocks=%zu newest=%s", adoption->shard,
             (unsigned long long)chain->last.id.number, live->count, merge->lost.count, newest);
    for (size_t i = 0; !is_reader(adoption) && i < merge->lost.count && i < LOST_LOGGED_MAX; i++)
        log_lost(adoption->shard, tide__catalog_at(&merge->lost, i));
    if (!is_reader(adoption) && merge->foreign == &chain->history && merge->dropped_deletions > 0)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "dropped deletions that the object store does not have, or has undone; repeat "
                 "those that are still wanted",
                 "shard=%u deletions=%zu", adoption->shard, merge->dropped_deletions);
}

/* Returns whether an adoption begins a replay of the WAL archive. That of a reader goes on. */
static bool begins_replay(const struct adoption *adoption)
{
    return !tide__store_is_private(adoption->ingester) &&
           (!is_reader(adoption) || atomic_load(&adoption->state->is_attaching));
}

/* Returns whether a live block goes without a trace. Then only earlier backups may have its data.
 */
static bool gives_up_blocks(const struct history *own, const struct history *merged)
{
    for (size_t i = 0; i < own->live.count; i++) {
        const struct tide_slice name = tide__catalog_at(&own->live, i)->name;

        if (!tide__catalog_has(&merged->live, name) && !tide__catalog_has(&merged->marked, name))
            return true;
    }
    return false;
}

/* Proposes the merged history, and that the shard knows the manifest from now on. old_heads is NULL
 * if no other copy has gone on from its heads. */
static enum tide_err propose(const struct adoption *adoption, const struct chain *chain,
                             const struct history *own, const struct merge *merge,
                             const struct old_heads *old_heads)
{
    struct last_manifest adopted = {.origin = is_reader(adoption) ? MANIFEST_FOLLOWED
                                                                  : MANIFEST_RECOVERING,
                                    .epoch = tide_manifest_epoch(chain->last.id),
                                    .catalog_index = merge->merged.live.last};
    History__Edit edit = HISTORY__EDIT__INIT;
    struct last_manifest_message room;
    struct coverage_message coverage;

    if (chain->last.shard == adoption->shard) /* The numbers of an ancestor are not its own. */
        adopted.id = chain->last.id;
    tide__last_manifest_to_message(&adopted, &room);
    room.message.ends_cold_store = tide_objects_keep_ms(tide__store(adoption->ingester)) > 0;
    edit.adopted = &room.message;
    edit.uptime_ms = merge->merged.live.uptime_ms;
    edit.coverage = tide__coverage_to_message(&merge->merged.coverage,
                                              merge->merged.marked.archive_floor, &coverage);
    edit.replays = begins_replay(adoption);
    edit.restarts_totals = old_heads != NULL && tide_format() >= TIDE_FORMAT_0_5;
    edit.is_contained = edit.restarts_totals && old_heads->is_contained;
    if (!is_reader(adoption)) {
        edit.settings = chain->description->settings;
        edit.begins_incarnation =
            tide_format() >= TIDE_FORMAT_0_5 && gives_up_blocks(own, &merge->merged);
    }
    return tide__history_edit(adoption->ingester, adoption->shard, own, &merge->merged, edit);
}

/* Returns the manifest to adopt. The objects of a replicated bucket arrive in any order, so a
 * reader that has a state moves on to the newest complete chain. Nobody else may: a writer would
 * abandon the blocks of the others, and a new reader would serve a part as if it were all. */
static const struct tide_manifest_object *choose(const struct tide_manifest_list *manifests,
                                                 bool is_following)
{
    for (size_t i = manifests->count; is_following && i-- > 0;)
        if (tide_manifests_find_snapshot(manifests, &manifests->list[i]) != NULL)
            return &manifests->list[i];
    return &manifests->list[manifests->count - 1];
}

/* Sets *out to whether the shard's retention keeps something that that of the chain does not. */
static enum tide_err keeps_more(struct shard_state *state, const struct chain *chain, bool *out)
{
    struct shard_settings stored;
    const enum tide_err err =
        tide__shard_settings_from_message(chain->description->settings, &stored);

    if (err != TIDE_OK)
        return err;
    *out = tide__state_keeps_more_than(state, &stored);
    tide__shard_settings_deinit(&stored);
    return TIDE_OK;
}

static bool is_takeover(const struct adoption *adoption, const struct chain *chain)
{
    return !is_reader(adoption) &&
           tide__take_over_epoch(adoption->ingester) > tide_manifest_epoch(chain->last.id);
}

/* Copies the history of the shard at a time when no flush is under way, and aborts one that is.
 * A flush has reserved a catalog index for its blocks. The merge cannot raise that index, so the
 * deletions of the manifest would hide samples that the shard has accepted after them. A flush
 * that begins later changes the catalog, which makes the edit fail. */
static enum tide_err copy_without_flush(const struct adoption *adoption, struct history *out)
{
    struct state_summary summary = tide__state_summary(adoption->state);
    enum tide_err err = TIDE_OK;

    if (summary.is_sealed) {
        Store__Seal end = STORE__SEAL__INIT;

        TIDE_CODE_PROBE("manifest: an adoption aborts a flush");
        end.cut_ms = INT64_MIN;
        err = tide__history_propose(adoption->ingester, adoption->shard, TIDE__ITEM_SEAL, &end);
        summary = tide__state_summary(adoption->state);
    }
    if (err == TIDE_OK)
        err = tide__history_copy(adoption->state, adoption->shard, out);
    if (err == TIDE_OK && (summary.is_sealed || out->live.last != summary.catalog_index))
        return TIDE_ERR_CONFLICT;
    return err;
}

/* Sets *out if a block is missing that may have been made since an index of the catalog. */
static enum tide_err find_lost_since(struct lookup *lookup, uint64_t index, bool *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && !*out && i < lookup->listed->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(lookup->listed, i);
        bool exists = true;

        if (entry->index > index)
            err = exists_in_store(lookup, entry->name, &exists);
        *out = !exists;
    }
    return err;
}

/* Makes the heads give up what the other copy has flushed or deleted of them. */
static enum tide_err drop_old_heads(const struct adoption *adoption, const struct chain *chain,
                                    struct lookup *lookup, struct old_heads *out)
{
    const struct lineage lineage = tide__state_lineage(adoption->state);
    struct old_heads_facts facts = {.own = &lineage,
                                    .foreign_tenures = &chain->tenures,
                                    .foreign_coverage = &chain->history.coverage,
                                    .written_ms = chain->last.modified_ms,
                                    .is_store_ahead =
                                        chain->last.id.number > known_manifest(adoption).id.number};
    enum tide_err err = keeps_more(adoption->state, chain, &facts.may_lack_flushed);

    if (err == TIDE_OK && tide__old_heads_decide(&facts).is_contained)
        err = find_lost_since(lookup, lineage.catalog_index, &facts.may_lack_flushed);
    *out = tide__old_heads_decide(&facts);
    return err == TIDE_OK ? tide__old_heads_drop(adoption, out, &chain->history) : err;
}

static enum tide_err merge_to_follow(const struct adoption *adoption, const struct chain *chain,
                                     struct merge *merge, struct tide_diag *diag)
{
    const bool may_lose = tide__is_of_cold_store(adoption->ingester, chain->description);
    /* A reader keeps its last state until the next one is complete. An attach has none. */
    const enum tide_err err =
        may_lose || merge->own->live.count > 0 ? tide__merge_find_lost(merge) : TIDE_OK;

    if (err == TIDE_OK && !may_lose && merge->lost.count > 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "a block of the newest manifest has not arrived in the store yet");
    return err == TIDE_OK ? tide__merge_as_reader(merge) : err;
}

static enum tide_err merge_to_write(const struct adoption *adoption, const struct chain *chain,
                                    struct merge *merge)
{
    bool keeps_expired = false;
    enum tide_err err = TIDE_OK;

    /* A new installation has had nothing that it could want back. */
    if (is_takeover(adoption, chain) && !atomic_load(&adoption->state->is_attaching))
        err = keeps_more(adoption->state, chain, &keeps_expired);
    if (err == TIDE_OK && keeps_expired)
        err = tide__merge_revive_expired(merge);
    if (err != TIDE_OK)
        return err;
    return tide__is_of_cold_store(adoption->ingester, chain->description)
               ? tide__merge_as_repair(merge)
               : tide__merge_as_writer(merge);
}

static enum tide_err adopt_chain(const struct adoption *adoption, const struct chain *chain,
                                 struct tide_diag *diag)
{
    struct lookup lookup = {adoption, &chain->history.live, diag};
    struct history own = {.kv = {0}};
    struct merge merge = {
        .own = &own, .foreign = &chain->history, .exists = exists_in_store, .context = &lookup};
    const bool had_heads = has_heads(adoption);
    struct old_heads old_heads;
    enum tide_err err = copy_without_flush(adoption, &own);

    if (err == TIDE_OK)
        err = is_reader(adoption) ? merge_to_follow(adoption, chain, &merge, diag)
                                  : merge_to_write(adoption, chain, &merge);
    if (err == TIDE_OK)
        err = adopt_kv(adoption, &own.kv, &chain->history.kv, is_reader(adoption));
    if (err == TIDE_OK && had_heads)
        err = drop_old_heads(adoption, chain, &lookup, &old_heads);
    if (err == TIDE_OK)
        err = propose(adoption, chain, &own, &merge, had_heads ? &old_heads : NULL);
    if (err == TIDE_OK)
        log_adopted(adoption, chain, &merge);
    tide__merge_deinit(&merge);
    tide__history_deinit(&own);
    return err;
}

/* ---- Adopting a repair ---- */

/* Returns whether the chain is of a repair, and the shard has written the last manifest before it,
 * or a later one. Then it still knows what the lost manifests had. That of an ancestor is from
 * before the shard began. */
static bool knows_more_than_repair(const struct adoption *adoption, const struct chain *chain)
{
    const History__ManifestId *repaired = chain->description->repaired;
    const struct last_manifest known = known_manifest(adoption);

    if (tide__is_older_than_hot_store(adoption->ingester, chain, &known))
        return true;
    return repaired != NULL && !is_reader(adoption) && known.origin == MANIFEST_WRITTEN &&
           (chain->last.shard != adoption->shard || known.id.number >= repaired->number);
}

struct repair_lookup {
    const struct adoption *adoption;
    const struct history *own, *repair;
    struct tide_diag *diag;
};

/* Implements merge.exists. A block that the repair has left out may be damaged, or it may have
 * been flushed since. Only reading it tells which. */
static enum tide_err is_intact(void *context, struct tide_slice name, bool *out)
{
    const struct repair_lookup *lookup = context;
    struct tide_ingester *ingester = lookup->adoption->ingester;
    const struct tide_block_entry *entry = tide__catalog_find(&lookup->own->live, name);
    struct tide_mover mover = {.signals = &ingester->options.signals};
    struct tide_diag why = {{0}};
    struct tide_block_name text;
    enum tide_err err;

    if (tide__catalog_has(&lookup->repair->live, name) ||
        tide__catalog_has(&lookup->repair->marked, name))
        return tide__block_exists(ingester, name, out, lookup->diag);
    snprintf(text.text, sizeof(text.text), "%.*s", TIDE_SLICE_ARGS(name));
    err = tide_mover_verify(&mover, ingester->options.objects, text.text, entry, &why);
    *out = err == TIDE_OK;
    if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
        return TIDE_OK;
    return tide_diag_err(lookup->diag, err, "%s", why.text);
}

/* Merges the other way round. The shard keeps its marks, deletions, undeletes and KV entries. It
 * gives up the blocks that are lost, and gets those that only the repair has found.
 * The repair of an ancestor gives it none, because it may have rewritten them since the split. */
static enum tide_err adopt_repair(const struct adoption *adoption, const struct chain *chain,
                                  struct tide_diag *diag)
{
    struct history own = {.kv = {0}};
    const struct history nothing = {.kv = {0}};
    struct repair_lookup lookup = {adoption, &own, &chain->history, diag};
    struct merge merge = {.own = chain->last.shard == adoption->shard ? &chain->history : &nothing,
                          .foreign = &own,
                          .exists = is_intact,
                          .context = &lookup};
    enum tide_err err = copy_without_flush(adoption, &own);

    if (err == TIDE_OK)
        err = tide__merge_as_repair(&merge);
    if (err == TIDE_OK)
        err = propose(adoption, chain, &own, &merge, NULL);
    if (err == TIDE_OK)
        log_adopted(adoption, chain, &merge);
    tide__merge_deinit(&merge);
    tide__history_deinit(&own);
    return err;
}

/* ---- Choosing and checking ---- */

/* A data directory is made at the first start, even if its takeover is then refused. A store of
 * format level 8 has no record that would fence it at a later start without the setting. */
static enum tide_err check_declared(const struct adoption *adoption, const struct chain *chain,
                                    struct tide_diag *diag)
{
    if (!adoption->ingester->is_attached || !atomic_load(&adoption->state->is_attaching) ||
        is_reader(adoption) || is_takeover(adoption, chain))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_EXISTS,
                         "this data directory has not taken the store over yet: start with "
                         "blocks.read_only=true, or with the blocks.take_over that `tidemark store "
                         "show` prints (docs/how-to/disaster-recovery.md)");
}

/* Returns whether the shard was split from the very copy that has written the chain. Its own blocks
 * are newer then. */
static bool is_of_own_ancestor(const struct adoption *adoption, const struct chain *chain)
{
    const struct lineage lineage = tide__state_lineage(adoption->state);

    return chain->last.shard != adoption->shard && has_heads(adoption) &&
           tide_manifest_epoch(chain->last.id) <= known_manifest(adoption).epoch &&
           chain->description->repaired == NULL &&
           !tide__tenures_are_foreign(&chain->tenures, &lineage.tenures);
}

static bool is_known(const struct adoption *adoption, const struct tide_manifest_object *object)
{
    return object->shard == adoption->shard &&
           tide_manifest_id_compare(object->id, known_manifest(adoption).id) <= 0;
}

enum tide_err tide__adopt(const struct adoption *adoption,
                          const struct tide_manifest_list *manifests, struct tide_diag *diag)
{
    struct tide_objects *store = tide__store(adoption->ingester);
    const bool is_following = is_reader(adoption) && !atomic_load(&adoption->state->is_attaching);
    /* The replicas on the ingesters' disks write under the same numbers, and have no pointers. */
    const bool needs_whole_store = !is_following && !tide__store_is_replicated(adoption->ingester);
    const struct tide_manifest_object *last;
    struct chain chain = {.arena = NULL};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(manifests->count > 0);
    if (store == NULL || !tide__state_summary(adoption->state).has_settings)
        return TIDE_ERR_CONFLICT;
    last = choose(manifests, is_following);
    if (is_following && is_known(adoption, last))
        return TIDE_OK;
    if (needs_whole_store)
        err = tide_manifests_check_complete(store, manifests, last->shard, diag);
    if (err == TIDE_OK)
        err = tide__chain_read(store, manifests, last, &chain, diag);
    if (err == TIDE_OK && needs_whole_store && chain.has_rival)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "two copies of shard %u have written at once",
                            last->shard);
    if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
        tide__advise_repair(diag);
    if (err == TIDE_OK)
        err = is_of_own_ancestor(adoption, &chain) ? TIDE_END
                                                   : restrict_chain(adoption, &chain, diag);
    if (err == TIDE_OK)
        err = check_declared(adoption, &chain, diag);
    if (err == TIDE_OK && is_takeover(adoption, &chain))
        err = tide__takeover_check(adoption->ingester, adoption->state, store, chain.description,
                                   diag);
    if (err == TIDE_OK)
        err = knows_more_than_repair(adoption, &chain) ? adopt_repair(adoption, &chain, diag)
                                                       : adopt_chain(adoption, &chain, diag);
    tide__chain_deinit(&chain);
    return err;
}

/* ---- Shards without manifests ---- */

/* Lists the manifests of the shard, or else those of its nearest ancestor that has any. That one
 * was split, and has not written a manifest since. The list stays empty if there are none. */
static enum tide_err list_nearest(const struct adoption *adoption, struct tide_objects *store,
                                  struct tide_manifest_list *out, struct tide_diag *diag)
{
    const struct tide_routing routing = tide_ingester_routing(adoption->ingester);
    uint32_t shard = adoption->shard;
    enum tide_err err = tide__store_manifests(adoption->ingester, store, shard, out, diag);

    while (err == TIDE_OK && out->count == 0 && shard >= routing.initial_count) {
        if (shard >= routing.shard_count) /* This node has not routed to it yet. */
            return TIDE_ERR_CONFLICT;
        shard = tide_routing_split(&routing, shard).parent;
        err = tide__store_manifests(adoption->ingester, store, shard, out, diag);
    }
    return err;
}

enum tide_err tide__adopt_nearest(const struct adoption *adoption, struct tide_diag *diag)
{
    struct tide_objects *store = tide__store(adoption->ingester);
    struct tide_manifest_list manifests = {0};
    enum tide_err err = store == NULL ? TIDE_END : list_nearest(adoption, store, &manifests, diag);

    if (err == TIDE_OK)
        err = manifests.count == 0 ? TIDE_END : tide__adopt(adoption, &manifests, diag);
    tide_mem_free(manifests.list);
    return err;
}

static enum tide_err begin_empty(const struct adoption *adoption)
{
    const struct last_manifest none = {.origin = MANIFEST_RECOVERING};
    History__Edit edit = HISTORY__EDIT__INIT;
    struct last_manifest_message room;
    enum tide_err err;

    tide__last_manifest_to_message(&none, &room);
    edit.adopted = &room.message;
    edit.seen = tide__state_summary(adoption->state).catalog_index;
    edit.replays = begins_replay(adoption) && !is_reader(adoption);
    err = tide__history_propose(adoption->ingester, adoption->shard, TIDE__ITEM_EDIT, &edit);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "the store has no manifest of the shard; it begins empty", "shard=%u",
                 adoption->shard);
    return err;
}

enum tide_err tide__attach(const struct adoption *adoption, struct tide_diag *diag)
{
    const struct tide_objects *store = tide__store(adoption->ingester);
    const enum tide_err err = tide__adopt_nearest(adoption, diag);

    if (err == TIDE_END && store != NULL &&
        tide_objects_cold(adoption->ingester->options.objects) != NULL)
        return TIDE_ERR_CONFLICT; /* That may have a manifest, and is about to become the store. */
    return err == TIDE_END ? begin_empty(adoption) : err;
}
