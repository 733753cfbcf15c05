/* Writes the manifests of one shard into one store, and makes sure that only one copy of the shard
 * does so.
 *
 * The id of each manifest is in the Raft log before the manifest is written. So a newer manifest in
 * the store is from another copy: a clone, or this shard itself before its volume was rolled back.
 * A process that has just started cannot tell which. It takes over: it adopts the manifest, and
 * writes one of its own. If the original is running, it sees that within a minute, and answers with
 * a manifest that says that it was there first. Then the newcomer yields. Until it has gone
 * unanswered for TIDE__WRITER_AGE_MAX_MS, a newcomer deletes nothing, so it has done no harm.
 *
 * On the ingesters' own disks there is no common store, and so no other copy to exclude. The leader
 * writes into the folder of its node. Each follower writes its own state into its own folder, under
 * the numbers in the Raft log. So each folder has complete chains, and the highest number among all
 * folders is the newest manifest. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/object/migration.h"

#include <stdio.h>

TIDE_COUNTER(written, "tide_ingester_manifests_written_total", "",
             "Manifests written to the object stores.");
TIDE_COUNTER(written_bytes, "tide_ingester_manifest_written_bytes_total", "",
             "Bytes of the manifests written to the object stores.");

/* One comparison of a shard with the store. */
struct comparison {
    struct manifest_writer *writer;
    struct tide_objects *store;
    struct tide_manifest_list manifests;
    struct shard_state *state;
    struct last_manifest known; /* These three are from the state. */
    int64_t witnessed_ms;
    uint64_t incarnation;
    bool is_replicated; /* The store is the folder of this node. */
    bool is_follower;
    struct tide_diag *diag;
};

static void read_state(struct comparison *comparison)
{
    pthread_rwlock_rdlock(&comparison->state->lock);
    comparison->known = comparison->state->manifests[comparison->writer->tier];
    comparison->witnessed_ms = comparison->state->witnessed_ms[comparison->writer->tier];
    comparison->incarnation = comparison->state->incarnation;
    pthread_rwlock_unlock(&comparison->state->lock);
}

static const struct tide_manifest_object *newest_of(const struct comparison *comparison)
{
    const struct tide_manifest_list *manifests = &comparison->manifests;

    return manifests->count == 0 ? NULL : &manifests->list[manifests->count - 1];
}

static bool has_foreign(const struct comparison *comparison)
{
    const struct tide_manifest_object *newest = newest_of(comparison);

    if (newest == NULL)
        return false;
    if (comparison->is_replicated) /* The chains of followers are not in the Raft log. */
        return newest->id.number > comparison->known.id.number;
    return tide_manifest_id_compare(newest->id, comparison->known.id) > 0;
}

void tide__writer_end_chain(struct manifest_writer *writer)
{
    tide__history_deinit(&writer->published);
    writer->last = (struct tide_manifest_id){0, 0};
}

bool tide__writer_is_established(const struct manifest_writer *writer)
{
    return atomic_load(&writer->role) == WRITER_ACTIVE &&
           (writer->age_ms >= TIDE__WRITER_AGE_MAX_MS ||
            tide__tier_is_private(writer->ingester, writer->tier));
}

/* ---- The description ---- */

/* Adds the splits up to the last one that has made or changed the shard. */
static bool add_splits(const struct comparison *comparison, struct tide_arena *arena,
                       History__Description *out)
{
    const struct tide_routing routing = tide_ingester_routing(comparison->writer->ingester);
    const uint32_t last_child = tide__state_last_child(comparison->state);
    /* check_children() refuses a manifest while this node does not know that child. */
    const uint32_t last = last_child > comparison->writer->shard && last_child < routing.shard_count
                              ? last_child
                              : comparison->writer->shard;
    const size_t count = last < routing.initial_count ? 0 : last + 1 - routing.initial_count;
    History__Split *splits = tide_arena_new_array(arena, count + 1, sizeof(*splits));

    out->initial_shards = routing.initial_count;
    out->splits = tide_arena_new_array(arena, count + 1, sizeof(History__Split *));
    if (splits == NULL || out->splits == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct tide_split split =
            tide_routing_split(&routing, routing.initial_count + (uint32_t)i);

        history__split__init(&splits[i]);
        splits[i].parent = split.parent;
        splits[i].position = split.position;
        out->splits[out->n_splits++] = &splits[i];
    }
    return true;
}

static void copy_cluster_settings(const struct manifest_writer *writer, struct tide_buf *out)
{
    if (writer->ingester->replicas != NULL && writer->shard == 0)
        tide__map_settings_write(writer->ingester, out);
}

/* Appends the message history.Description of the shard. */
static enum tide_err describe(const struct comparison *comparison, struct tide_buf *out)
{
    struct shard_state *state = comparison->state;
    struct tide_arena *arena = tide_arena_new(0);
    History__Description description = HISTORY__DESCRIPTION__INIT;
    Store__Range range = STORE__RANGE__INIT;
    struct tide_buf settings = {0};

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    range.first = state->range.first;
    range.last = state->range.last;
    range.first_key = state->range.keys.first;
    range.last_key = state->range.keys.last;
    description.range = &range;
    description.identity_seed = comparison->writer->ingester->identity_seed;
    copy_cluster_settings(comparison->writer, &settings);
    description.cluster_settings = tide_proto_bytes(tide_buf_view(&settings));
    out->failed = settings.failed || !add_splits(comparison, arena, &description);
    pthread_rwlock_rdlock(&state->lock);
    description.settings = tide__shard_settings_to_message(&state->settings, 1, arena);
    if (description.settings != NULL)
        tide_proto_write(&description, out);
    pthread_rwlock_unlock(&state->lock);
    out->failed = out->failed || description.settings == NULL;
    tide_buf_deinit(&settings);
    tide_arena_free(arena);
    return tide_buf_ok(out);
}

/* ---- Writing ---- */

/* Returns whether the store has the whole chain of this writer, and nothing after it. */
static bool is_intact(const struct comparison *comparison)
{
    const struct tide_manifest_object *newest = newest_of(comparison);

    return newest != NULL && tide_manifest_id_compare(newest->id, comparison->writer->last) == 0 &&
           tide_manifests_find_snapshot(&comparison->manifests, newest) != NULL;
}

/* The deltas are never much larger than their snapshot. So all snapshots together cost about as
 * much as the deltas, and a change costs bytes in proportion to its size. */
static bool is_chain_full(const struct manifest_writer *writer)
{
    const uint64_t deltas = writer->last.number - writer->snapshot_number;

    return deltas + 1 >= tide_knobs.manifest_chain_max ||
           (deltas >= tide_knobs.manifest_deltas_min &&
            writer->delta_bytes >= writer->snapshot_bytes) ||
           tide_clock_mono_ms() >= writer->snapshot_due_ms;
}

/* Checks that the shards that were split from this one have manifests. Until then, only the last
 * manifest of this shard has their blocks. */
static enum tide_err check_children(const struct comparison *comparison)
{
    const struct tide_routing routing = tide_ingester_routing(comparison->writer->ingester);
    const uint32_t last_child = tide__state_last_child(comparison->state);
    enum tide_err err = last_child < routing.shard_count ? TIDE_OK : TIDE_ERR_CONFLICT;

    for (uint32_t child = routing.initial_count; err == TIDE_OK && child <= last_child; child++) {
        struct tide_manifest_list manifests = {0};

        if (tide_routing_split(&routing, child).parent != comparison->writer->shard)
            continue;
        if (comparison->is_replicated &&
            !tide__history_holds(comparison->writer->ingester, child)) {
            TIDE_CODE_PROBE("manifest: the child of a split has moved away");
            continue; /* It has moved to other nodes, which have its manifests. */
        }
        err = tide_manifests_list(comparison->store, child, &manifests, comparison->diag);
        if (err == TIDE_OK && manifests.count == 0) {
            TIDE_CODE_PROBE("manifest: a parent waits for that of its child");
            err = tide_diag_err(comparison->diag, TIDE_ERR_CONFLICT,
                                "shard %u was split from it, and has no manifest yet", child);
        }
        tide_mem_free(manifests.list);
    }
    return err;
}

/* Gets the id of the snapshot with which a new chain begins. */
static enum tide_err begin_chain(const struct comparison *comparison, struct tide_manifest_id *out)
{
    struct manifest_writer *writer = comparison->writer;
    const struct tide_manifest_object *newest = newest_of(comparison);
    /* Without its own chain, this may be another store, such as an empty mount point. */
    enum tide_err err =
        is_intact(comparison) || comparison->is_replicated
            ? TIDE_OK
            : tide__ownership_check(writer->ingester, writer->tier, comparison->diag);

    if (err == TIDE_OK)
        err = check_children(comparison);
    if (err == TIDE_OK)
        err = tide_random_bytes(&out->chain, sizeof(out->chain), comparison->diag);
    out->number = comparison->known.id.number + (comparison->is_follower ? 0 : 1);
    if (newest != NULL && newest->id.number >= out->number) {
        TIDE_CODE_PROBE("manifest: a chain begins after a foreign number");
        out->number = newest->id.number + 1;
    }
    tide__writer_end_chain(writer);
    return err;
}

/* Returns the present Raft term of the shard, or 0 if this node no longer has it. */
static uint64_t term_of(const struct manifest_writer *writer)
{
    struct tide_shard *shard = tide__shard_use(writer->ingester, writer->shard);
    struct tide_raft_group_stats stats;

    if (shard == NULL)
        return 0;
    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    return stats.term;
}

/* Logs the id of a manifest, stores it, and applies it to the writer's copy. */
static enum tide_err put(const struct comparison *comparison, struct tide_manifest_id id,
                         const struct history_changes *changes, struct tide_slice description)
{
    struct manifest_writer *writer = comparison->writer;
    const struct last_manifest last = {.id = id,
                                       .writer_age_ms = writer->age_ms,
                                       .catalog_index = changes->catalog_index,
                                       .term = term_of(writer)};
    History__Manifest manifest;
    History__ManifestId id_message, adopted = HISTORY__MANIFEST_ID__INIT;
    History__LastManifest item;
    uint64_t bytes = 0;
    char path[4200];
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(writer->age_ms > 0); /* In the log, 0 stands for an adopted manifest. */
    tide__last_manifest_to_message(writer->tier, &last, &item, &id_message);
    adopted.number = writer->adopted.number;
    adopted.chain = writer->adopted.chain;
    history__manifest__init(&manifest);
    manifest.format_level = tide_format();
    manifest.program = (char *)(uintptr_t)tide_format_program_version();
    manifest.shard = writer->shard;
    manifest.id = &id_message;
    manifest.writer_age_ms = writer->age_ms;
    manifest.adopted = &adopted;
    manifest.description = tide_proto_bytes(description);
    tide__history_changes_to_manifest(changes, &manifest);
    /* After a crash, the flusher removes files of this prefix. */
    snprintf(path, sizeof(path), "%s/archive/shard-%u-manifest-%d", writer->ingester->data_dir,
             writer->shard, (int)writer->tier);
    if (!comparison->is_follower)
        err =
            tide__history_propose(writer->ingester, writer->shard, TIDE__ITEM_LAST_MANIFEST, &item);
    if (err == TIDE_OK)
        err = tide_manifest_put(comparison->store, &manifest, path, &bytes, comparison->diag);
    if (err == TIDE_OK)
        err = tide__history_apply(&writer->published, &manifest);
    if (err == TIDE_ERR_DISK_FULL) {
        TIDE_CODE_PROBE("manifest: there is no room for one");
        writer->no_room = id;
    }
    if (err != TIDE_OK) {
        tide__writer_end_chain(writer); /* The number may be used up, and a chain has no gaps. */
        return err;
    }
    if (description.len > 0) {
        writer->snapshot_number = id.number;
        writer->snapshot_bytes = bytes;
        writer->snapshot_due_ms = tide_clock_mono_ms() + tide_knobs.manifest_chain_ms;
        writer->description_hash = tide_hash64(description, 0);
    }
    writer->delta_bytes = description.len > 0 ? 0 : writer->delta_bytes + bytes;
    if (changes->removes_tombstones) {
        TIDE_CODE_PROBE("manifest: a tombstone shortens the chain");
        writer->snapshot_due_ms = tide_min_i64(
            writer->snapshot_due_ms, tide_clock_mono_ms() + tide_knobs.manifest_tombstone_chain_ms);
    }
    writer->last = id;
    writer->published_age_ms = writer->age_ms;
    tide_metric_add(&written, 1);
    tide_metric_add(&written_bytes, (int64_t)bytes);
    return TIDE_OK;
}

/* Returns whether the next manifest is a snapshot. */
static bool needs_snapshot(const struct comparison *comparison, struct tide_slice description)
{
    const struct manifest_writer *writer = comparison->writer;
    const struct tide_manifest_id known = comparison->known.id;
    const uint64_t deltas = known.number - writer->snapshot_number;

    if (!is_intact(comparison) || tide_hash64(description, 0) != writer->description_hash)
        return true;
    if (!comparison->is_follower)
        return is_chain_full(writer);
    /* A follower begins a new chain when its leader does. */
    return known.chain != writer->followed.chain || deltas >= tide_knobs.manifest_chain_max ||
           known.number - writer->last.number > tide_knobs.manifest_follower_gap_max;
}

/* Writes a manifest, unless the last one still says all. */
static enum tide_err write_manifest(const struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
    /* Other copies must learn that this one may begin to delete. */
    const bool became_established = !comparison->is_replicated &&
                                    writer->age_ms >= TIDE__WRITER_AGE_MAX_MS &&
                                    writer->published_age_ms < TIDE__WRITER_AGE_MAX_MS;
    struct tide_manifest_id id = {writer->last.number + 1, writer->last.chain};
    struct history_changes changes = {.catalog_index = 0};
    struct tide_buf description = {0};
    enum tide_err err = describe(comparison, &description);
    const bool is_snapshot = needs_snapshot(comparison, tide_buf_view(&description));

    if (err == TIDE_OK && is_snapshot)
        err = begin_chain(comparison, &id);
    if (err == TIDE_OK)
        err = tide__history_diff(&writer->published, comparison->state, &changes);
    if (!is_snapshot)
        description.len = 0;
    if (err == TIDE_OK && (is_snapshot || became_established || comparison->is_follower ||
                           !tide__history_changes_are_empty(&changes)))
        err = put(comparison, id, &changes, tide_buf_view(&description));
    tide__history_changes_deinit(&changes);
    tide_buf_deinit(&description);
    return err;
}

/* Tells garbage collection which final marks the manifests of this tier have. */
static void note_published_marks(const struct comparison *comparison)
{
    const struct catalog *published = &comparison->writer->published.marked;
    struct shard_state *state = comparison->state;

    pthread_rwlock_rdlock(&state->lock);
    for (size_t i = 0; i < published->count; i++) {
        struct block *block;

        if (published->list[i]->mark.state != MARK_FINAL)
            continue;
        block = tide__catalog_block(&state->marked, published->list[i]->entry.name);
        if (block != NULL)
            atomic_store(&block->is_published[comparison->writer->tier], true);
    }
    pthread_rwlock_unlock(&state->lock);
}

/* Deletes the manifests before the writer's chain. The next step goes on with what is left. */
static void prune(const struct comparison *comparison)
{
    const int64_t until_ms = tide_clock_mono_ms() + tide_knobs.manifest_prune_turn_ms;

    TIDE_ASSERT(comparison->writer->last.number > 0); /* Else no manifest would be left. */
    for (size_t i = 0; i < comparison->manifests.count && tide_clock_mono_ms() < until_ms; i++) {
        const struct tide_manifest_object *object = &comparison->manifests.list[i];

        if (object->id.number >= comparison->writer->snapshot_number ||
            tide_manifest_remove(comparison->store, object, NULL) != TIDE_OK)
            return;
    }
}

/* ---- Other copies ---- */

enum conflict_resolution tide__conflict_resolve(const struct writer_conflict *conflict)
{
    /* An established copy may have deleted blocks that only this one still lists. */
    const bool is_newcomer = conflict->foreign_age_ms < TIDE__WRITER_AGE_MAX_MS;

    if (conflict->is_first)
        return is_newcomer && conflict->is_successor ? CONFLICT_RECLAIM : CONFLICT_TAKE_OVER;
    return is_newcomer && conflict->age_ms > conflict->foreign_age_ms ? CONFLICT_OVERRIDE
                                                                      : CONFLICT_YIELD;
}

static enum tide_err resolve_conflict(const struct comparison *comparison,
                                      enum conflict_resolution *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    const History__Manifest *foreign;
    const enum tide_err err = arena == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide_manifest_get(comparison->store, newest_of(comparison),
                                                      arena, &foreign, comparison->diag);

    if (err == TIDE_OK) {
        /* A replica that has followed a writer of manifests continues that work as the leader.
         * Otherwise a change of leaders would make a running original adopt those of its clone. */
        const bool has_started = atomic_load(&comparison->writer->role) == WRITER_UNKNOWN &&
                                 comparison->witnessed_ms == 0;
        const struct writer_conflict conflict = {
            .is_first = has_started,
            .is_successor = comparison->known.writer_age_ms > 0 && foreign->adopted != NULL &&
                            foreign->adopted->number == comparison->known.id.number &&
                            foreign->adopted->chain == comparison->known.id.chain &&
                            comparison->known.id.number > 0,
            .age_ms = comparison->writer->age_ms,
            .foreign_age_ms = foreign->writer_age_ms};

        *out = tide__conflict_resolve(&conflict);
    }
    tide_arena_free(arena);
    return err;
}

static struct adoption adoption_of(const struct comparison *comparison,
                                   const struct writer_step *step, bool follows)
{
    const struct manifest_writer *writer = comparison->writer;

    return (struct adoption){writer->ingester, writer->shard, comparison->state,
                             writer->tier,     follows,       step->first_index};
}

static void yield(struct manifest_writer *writer)
{
    TIDE_CODE_PROBE("manifest: a writer is fenced");
    tide_log(TIDE_LOG_ERROR, "ingester",
             "another copy of this installation writes to the object store; this one neither "
             "flushes nor deletes until it is restarted (docs/how-to/disaster-recovery.md)",
             "shard=%u store=%s", writer->shard, writer->tier == TIER_HOT ? "hot" : "cold");
    atomic_store(&writer->role, WRITER_FENCED);
    tide__writer_end_chain(writer);
}

static enum tide_err take_over(struct comparison *comparison, const struct writer_step *step)
{
    const struct adoption adoption = adoption_of(comparison, step, false);
    enum tide_err err = TIDE_OK;

    if (step->may_adopt) {
        TIDE_CODE_PROBE("manifest: a writer takes over");
        err = tide__adopt(&adoption, &comparison->manifests, comparison->diag);
    }
    if (err != TIDE_OK)
        return err;
    read_state(comparison);
    comparison->writer->adopted = newest_of(comparison)->id;
    comparison->writer->age_ms = 1;
    return TIDE_OK;
}

static enum tide_err handle_foreign(struct comparison *comparison, const struct writer_step *step)
{
    struct manifest_writer *writer = comparison->writer;
    enum conflict_resolution outcome = CONFLICT_YIELD;
    enum tide_err err = resolve_conflict(comparison, &outcome);

    if (err == TIDE_OK && (outcome == CONFLICT_TAKE_OVER || outcome == CONFLICT_RECLAIM))
        err = take_over(comparison, step);
    if (err == TIDE_ERR_EXISTS || (err == TIDE_OK && outcome == CONFLICT_YIELD))
        yield(writer);
    if (err != TIDE_OK || outcome == CONFLICT_TAKE_OVER || outcome == CONFLICT_YIELD)
        return err;
    TIDE_CODE_PROBE("manifest: the original answers a clone");
    tide_log(TIDE_LOG_WARN, "ingester",
             "another copy of this installation has started on the object store; fencing it",
             "shard=%u store=%s", writer->shard, writer->tier == TIER_HOT ? "hot" : "cold");
    writer->age_ms = TIDE__WRITER_AGE_MAX_MS; /* No writer is older, so the other copy yields. */
    return TIDE_OK;
}

static enum tide_err set_aside(struct comparison *comparison)
{
    const enum tide_err err =
        tide__replica_manifests_set_aside(comparison->store, comparison->manifests.list,
                                          comparison->manifests.count, comparison->diag);

    if (err == TIDE_OK)
        comparison->manifests.count = 0;
    return err;
}

/* Only an operator can have put a foreign manifest into the folder of a node, from a salvaged disk.
 * It continues the shard's history only if the shard has written none since its recovery. */
static enum tide_err handle_salvaged(struct comparison *comparison, const struct writer_step *step)
{
    enum tide_err err;

    if (comparison->known.writer_age_ms > 0)
        return set_aside(comparison);
    err = take_over(comparison, step);
    if (err == TIDE_ERR_EXISTS || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND) {
        tide_log(TIDE_LOG_WARN, "ingester", "cannot adopt the salvaged manifests of a shard",
                 "shard=%u error=%s", comparison->writer->shard, comparison->diag->text);
        return set_aside(comparison);
    }
    return err;
}

/* ---- Steps ---- */

/* Returns the age that the last leader would have by now, as far as this replica has seen it. */
static int64_t inherited_age_ms(const struct comparison *comparison)
{
    const struct tide_manifest_list *manifests = &comparison->manifests;
    const struct last_manifest *known = &comparison->known;

    if (known->writer_age_ms == 0 || comparison->witnessed_ms == 0)
        return known->writer_age_ms;
    for (size_t i = 0; i < manifests->count; i++)
        if (tide_manifest_id_compare(manifests->list[i].id, known->id) == 0) {
            TIDE_CODE_PROBE("manifest: a new leader inherits the age of the writer");
            return tide_saturating_add(known->writer_age_ms,
                                       tide_clock_mono_ms() - comparison->witnessed_ms);
        }
    return known->writer_age_ms; /* It was never written, so no other copy could have answered. */
}

/* Advances the age of the writer. A new leader has that of the last one, but no more than its
 * process has been running: it may be a clone that has started from the very same state. An age
 * that it has seen a running leader log is its own in any case. Otherwise a change of leaders would
 * make the original younger than its clone. */
static void update_age(const struct comparison *comparison, int64_t usable_ms)
{
    struct manifest_writer *writer = comparison->writer;
    const struct last_manifest *known = &comparison->known;

    /* Time without a manifest does not count, because no other copy could have answered. A full
     * disk is the exception: it would otherwise stay full. */
    if (known->id.number > 0 && (tide_manifest_id_compare(writer->last, known->id) == 0 ||
                                 tide_manifest_id_compare(writer->no_room, known->id) == 0)) {
        writer->age_ms += usable_ms - writer->credited_ms;
    } else {
        tide__writer_end_chain(writer);
        writer->age_ms = known->id.number == 0
                             ? known->writer_age_ms
                             : tide_min_i64(inherited_age_ms(comparison), usable_ms);
        if (comparison->witnessed_ms != 0)
            writer->age_ms = tide_max_i64(writer->age_ms, known->writer_age_ms);
        if (known->writer_age_ms == 0)
            writer->adopted = known->id;
    }
    writer->age_ms = tide_max_i64(1, tide_min_i64(writer->age_ms, TIDE__WRITER_AGE_MAX_MS));
    writer->credited_ms = usable_ms;
}

/* Lists the manifests, and then gets the state. So the state knows all listed manifests of its own,
 * provided that this node still leads the shard, which is confirmed if it matters. */
static enum tide_err comparison_begin(struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
    enum tide_err err = tide__store_manifests(writer->ingester, comparison->store, writer->shard,
                                              &comparison->manifests, comparison->diag);

    if (err != TIDE_OK)
        return err;
    comparison->state = tide__history_led_state(writer->ingester, writer->shard);
    if (comparison->state == NULL)
        return TIDE_ERR_NOT_LEADER;
    read_state(comparison);
    if (has_foreign(comparison)) {
        tide__state_unref(comparison->state);
        comparison->state = NULL;
        err = tide__confirmed_state(writer->ingester, writer->shard, &comparison->state,
                                    comparison->diag);
    }
    if (err != TIDE_OK)
        return err;
    read_state(comparison);
    return tide__state_is_retired(comparison->state) ? TIDE_ERR_CONFLICT : TIDE_OK;
}

static void reset_role(const struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
    const bool is_read_only = tide__stores_are_read_only(writer->ingester);

    if (is_read_only || atomic_load(&writer->role) == WRITER_READ_ONLY ||
        atomic_load(&writer->incarnation) != comparison->incarnation) {
        atomic_store(&writer->role, is_read_only ? WRITER_READ_ONLY : WRITER_UNKNOWN);
        atomic_store(&writer->incarnation, comparison->incarnation);
        tide__writer_end_chain(writer);
    }
}

static bool only_follows(const struct manifest_writer *writer)
{
    const int role = atomic_load(&writer->role);

    return role == WRITER_FENCED || role == WRITER_READ_ONLY;
}

static enum tide_err step_with(struct comparison *comparison, const struct writer_step *step)
{
    struct manifest_writer *writer = comparison->writer;
    const bool has_met_foreign = has_foreign(comparison);
    enum tide_err err = TIDE_OK;

    reset_role(comparison);
    update_age(comparison, step->usable_ms);
    if (has_met_foreign && !only_follows(writer))
        err = comparison->is_replicated ? handle_salvaged(comparison, step)
                                        : handle_foreign(comparison, step);
    if (err != TIDE_OK)
        return err;
    if (only_follows(writer)) {
        const struct adoption adoption = adoption_of(comparison, step, true);

        return has_foreign(comparison) && step->may_adopt
                   ? tide__adopt(&adoption, &comparison->manifests, comparison->diag)
                   : TIDE_OK;
    }
    atomic_store(&writer->role, WRITER_ACTIVE);
    err = write_manifest(comparison);
    if (err != TIDE_OK)
        return err;
    note_published_marks(comparison);
    /* Another copy may be adding a delta to its chain, which could yet become the newest manifest.
     * So that chain stays until a listing shows that the copy has yielded. */
    if (tide__writer_is_established(writer) && !has_met_foreign)
        prune(comparison);
    return TIDE_OK;
}

static struct comparison comparison_of(struct manifest_writer *writer, struct tide_diag *diag)
{
    return (struct comparison){.writer = writer,
                               .store = tide__tier_manifest_store(writer->ingester, writer->tier),
                               .is_replicated =
                                   tide__tier_is_replicated(writer->ingester, writer->tier),
                               .diag = diag};
}

enum tide_err tide__writer_step(struct manifest_writer *writer, const struct writer_step *step,
                                struct tide_diag *diag)
{
    struct tide_objects *objects = writer->ingester->options.objects;
    const uint64_t generation = tide_objects_generation(objects);
    struct comparison comparison = comparison_of(writer, diag);
    enum tide_err err =
        comparison.store == NULL ? TIDE_ERR_CONFLICT : comparison_begin(&comparison);

    /* An empty manifest would hide the history that the shard is about to adopt. */
    if (err == TIDE_OK && atomic_load(&comparison.state->is_attaching)) {
        TIDE_CODE_PROBE("manifest: a shard is still attaching");
        err = TIDE_ERR_CONFLICT;
    }
    if (err == TIDE_OK)
        err = step_with(&comparison, step);
    tide__state_unref(comparison.state);
    tide_mem_free(comparison.manifests.list);
    /* A migration has begun during the step. The peer store, for one, refuses manifests. */
    if (err == TIDE_ERR_INVALID && generation != tide_objects_generation(objects))
        return TIDE_ERR_CONFLICT;
    return err;
}

/* ---- Followers ---- */

/* Returns whether a follower has applied all that its leader has committed. */
static bool is_current(const struct manifest_writer *writer)
{
    struct tide_shard *shard = tide__shard_use(writer->ingester, writer->shard);
    struct tide_raft_group_stats stats;

    if (shard == NULL)
        return false;
    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    return stats.leader != 0 && stats.complete_ms != 0 && stats.applied_index >= stats.commit_index;
}

/* A follower whose folder has a higher number than its log is usually still replaying. If it is
 * not, the manifests are salvaged ones that its leader did not have. */
static enum tide_err handle_higher(struct comparison *comparison)
{
    if (!is_current(comparison->writer)) {
        TIDE_CODE_PROBE("manifest: a follower replays behind its folder");
        return TIDE_END;
    }
    read_state(comparison);
    return has_foreign(comparison) && comparison->known.writer_age_ms > 0 ? set_aside(comparison)
                                                                          : TIDE_END;
}

/* Writes manifests until the folder has the last number of the Raft log. Returns TIDE_END if it is
 * too early for that. */
static enum tide_err catch_up(struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;

    writer->age_ms = tide_max_i64(1, comparison->known.writer_age_ms);
    for (uint32_t count = 0;; count++) {
        const struct tide_manifest_object *newest;
        enum tide_err err;

        comparison->manifests.count = 0;
        err = tide_manifests_list(comparison->store, writer->shard, &comparison->manifests,
                                  comparison->diag);
        if (err == TIDE_OK && has_foreign(comparison))
            err = handle_higher(comparison);
        if (err != TIDE_OK)
            return err;
        newest = newest_of(comparison);
        if (newest != NULL && newest->id.number >= comparison->known.id.number) {
            if (count > 0)
                prune(comparison);
            return TIDE_OK;
        }
        if (count > tide_knobs.manifest_follower_gap_max)
            return tide_diag_err(comparison->diag, TIDE_ERR_IO,
                                 "the manifests that were written are gone");
        err = write_manifest(comparison);
        if (err != TIDE_OK)
            return err;
    }
}

enum tide_err tide__writer_follow(struct manifest_writer *writer, struct tide_diag *diag)
{
    struct comparison comparison = comparison_of(writer, diag);
    struct tide_shard *shard = tide__shard_use(writer->ingester, writer->shard);
    enum tide_err err = TIDE_OK;

    if (shard == NULL)
        return TIDE_OK;
    comparison.is_follower = true;
    comparison.state = tide__shard_state(shard);
    tide__shard_release(shard);
    read_state(&comparison);
    if (comparison.is_replicated && comparison.known.id.number > 0 &&
        tide_manifest_id_compare(comparison.known.id, writer->followed) != 0 &&
        !tide__state_is_retired(comparison.state) &&
        !atomic_load(&comparison.state->is_attaching)) {
        err = catch_up(&comparison);
        if (err == TIDE_OK)
            writer->followed = comparison.known.id;
    }
    tide__state_unref(comparison.state);
    tide_mem_free(comparison.manifests.list);
    return err == TIDE_END ? TIDE_OK : err;
}
