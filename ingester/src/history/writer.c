/* Writes the manifests of one shard into one store. Before each, and again after it, it gathers the
 * facts for tide__writer_decide(), and obeys. The id of each manifest is in the Raft log before the
 * manifest is written, so a shard knows all of its own.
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
             "Manifests written to the object store.");
TIDE_COUNTER(written_bytes, "tide_ingester_manifest_written_bytes_total", "",
             "Bytes of the manifests written to the object store.");

/* A takeover declares, adopts, writes and confirms. More rounds mean that another copy interferes.
 */
#define ROUNDS_MAX 6u
/* Limit for the manifests of a shard that are kept beside its chain. Each step lists them. */
#define EARLIER_MANIFESTS_MAX 900u
#define PATH_BYTES 4200u

/* One comparison of a shard with the store. */
struct comparison {
    struct manifest_writer *writer;
    struct tide_objects *store;
    struct tide_manifest_list manifests;
    struct shard_state *state;
    struct last_manifest known; /* These two are from the state. */
    uint64_t incarnation;
    struct writer_candidate candidate;
    struct writer_decision decision;
    bool is_replicated; /* The store is the folder of this node. */
    bool is_tiering;    /* It is tiering.store. */
    bool is_follower;
    uint64_t generation; /* That of the store. */
    struct tide_diag *diag;
};

static void read_state(struct comparison *comparison)
{
    comparison->incarnation = tide__known_manifest(comparison->state, comparison->store,
                                                   &comparison->manifests, &comparison->known);
}

static const struct tide_manifest_object *newest_of(const struct comparison *comparison)
{
    return tide_manifests_last(&comparison->manifests);
}

/* A migration changes the address of the store at any time. A step then ends, because the store
 * that it has pinned is no longer the one that counts. */
static enum tide_err check_same_store(const struct comparison *comparison)
{
    struct tide_objects *objects = comparison->writer->ingester->options.objects;

    return comparison->generation == tide_objects_generation(objects) ? TIDE_OK : TIDE_ERR_CONFLICT;
}

static bool has_foreign(const struct comparison *comparison)
{
    const struct tide_manifest_object *newest = newest_of(comparison);

    if (newest == NULL)
        return false;
    if (comparison->is_replicated) /* The chains of followers are not in the Raft log. */
        return newest->id.number > comparison->known.id.number;
    return tide__store_is_ahead(&comparison->manifests, &comparison->known);
}

void tide__writer_end_chain(struct manifest_writer *writer)
{
    tide__history_deinit(&writer->published);
    writer->last = (struct tide_manifest_id){0, 0};
}

/* After a crash, the flusher removes the files with this prefix. */
static const char *temp_path(const struct manifest_writer *writer, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s/archive/shard-%u-manifest", writer->ingester->data_dir,
             writer->shard);
    return out;
}

static enum tide_err put_record(const struct comparison *comparison)
{
    const struct tide_writer_record record = {true, comparison->decision.epoch,
                                              comparison->candidate.id};
    char path[PATH_BYTES];
    /* The store may have been changed in the configuration since the last check. */
    enum tide_err err = tide__ownership_check(comparison->writer->ingester, comparison->diag);

    if (err == TIDE_OK)
        err = check_same_store(comparison);
    if (err != TIDE_OK)
        return err;
    return tide_writer_record_put(comparison->store, record, temp_path(comparison->writer, path),
                                  comparison->diag);
}

/* ---- The description ---- */

/* Returns the shard whose split was the last one that has made or changed this one. */
static uint32_t last_split(const struct comparison *comparison, const struct tide_routing *routing)
{
    const uint32_t last_child = tide__state_last_child(comparison->state);

    /* check_children() refuses a manifest while this node does not know that child. */
    return last_child > comparison->writer->shard && last_child < routing->shard_count
               ? last_child
               : comparison->writer->shard;
}

static void copy_cluster_settings(const struct manifest_writer *writer, struct tide_buf *out)
{
    if (writer->ingester->replicas != NULL && writer->shard == 0)
        tide__map_settings_write(writer->ingester, out);
}

struct describing {
    const struct comparison *comparison;
    History__Description description;
    struct tide_arena *arena;
    struct tide_buf *out;
};

static void write_description(void *context, const struct shard_state *state)
{
    struct describing *d = context;
    const struct tide_routing routing = tide_ingester_routing(d->comparison->writer->ingester);

    d->description.settings = tide__shard_settings_to_message(&state->settings, 1, d->arena);
    if (d->description.settings == NULL)
        d->out->failed = true;
    else
        tide__description_write(d->description, &routing, last_split(d->comparison, &routing),
                                &state->range, d->out);
}

/* Appends the message history.Description of the shard. */
static enum tide_err describe(const struct comparison *comparison, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    History__Description description = HISTORY__DESCRIPTION__INIT;
    struct tide_buf settings = {0};

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    description.identity_seed = comparison->writer->ingester->identity_seed;
    description.is_of_tiering_store = comparison->is_tiering;
    copy_cluster_settings(comparison->writer, &settings);
    description.cluster_settings = tide_proto_bytes(tide_buf_view(&settings));
    out->failed = settings.failed;
    tide__state_read(comparison->state, write_description,
                     &(struct describing){comparison, description, arena, out});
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
    enum tide_err err = is_intact(comparison) || comparison->is_replicated
                            ? TIDE_OK
                            : tide__ownership_check(writer->ingester, comparison->diag);

    if (err == TIDE_OK)
        err = check_children(comparison);
    if (err == TIDE_OK)
        err = tide_random_bytes(&out->chain, sizeof(out->chain), comparison->diag);
    out->number = tide_max_u64(comparison->known.id.number, comparison->known.hot_id.number) +
                  (comparison->is_follower ? 0 : 1);
    if (newest != NULL && newest->id.number >= out->number) {
        TIDE_CODE_PROBE("manifest: a chain begins after a foreign number");
        out->number = newest->id.number + 1;
    }
    if (out->number < tide_manifest_first_number(comparison->decision.epoch))
        out->number = tide_manifest_first_number(comparison->decision.epoch);
    tide__writer_end_chain(writer);
    return err;
}

/* A new format level needs a new snapshot, by which older programs find that they cannot read on.
 */
static uint64_t hash_of(struct tide_slice description)
{
    return tide_hash64(description, tide_format());
}

static bool is_in_tenure(const struct manifest_writer *writer, const struct lineage *lineage)
{
    return lineage->tenures.count > 0 && lineage->tenures.ids[0] == writer->tenure;
}

/* Returns the tenures of a manifest. That of this process goes on unless the log has another. */
static struct tenures next_tenures(const struct comparison *comparison, struct tide_manifest_id id)
{
    struct manifest_writer *writer = comparison->writer;
    const struct lineage lineage = tide__state_lineage(comparison->state);

    if (comparison->is_replicated || tide_format() < TIDE_FORMAT_0_5)
        return (struct tenures){.count = 0};
    if (!is_in_tenure(writer, &lineage))
        writer->tenure = tide_hash64(TIDE_MAP_KEY(id), 0);
    return tide__tenures_next(&lineage.tenures, writer->tenure);
}

/* Logs the id of a manifest, stores it, and applies it to the writer's copy. */
static enum tide_err put(const struct comparison *comparison, struct tide_manifest_id id,
                         const struct history_changes *changes, struct tide_slice description)
{
    struct manifest_writer *writer = comparison->writer;
    struct last_manifest last =
        tide__last_manifest_next(&comparison->manifests, &comparison->known, id);
    const struct tide_manifest_object object = {
        .shard = writer->shard, .id = id, .is_snapshot = description.len > 0};
    const struct tide_manifest_object none = {.shard = writer->shard};
    const struct tenures tenures = next_tenures(comparison, id);
    History__Manifest manifest;
    History__Tenures tenures_message;
    struct last_manifest_message item;
    struct coverage_message coverage;
    uint64_t bytes = 0;
    char path[PATH_BYTES];
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(comparison->is_replicated || tide_manifest_epoch(id) == comparison->decision.epoch);
    /* Only tiering.store goes on from another store, and its first manifest follows the last there.
     */
    TIDE_ASSERT(comparison->is_tiering || comparison->known.hot_id.number == 0);
    TIDE_ASSERT(id.number > comparison->known.hot_id.number);
    last.catalog_index = changes->catalog_index;
    tide__last_manifest_to_message(&last, &item);
    item.message.ends_cold_store = comparison->is_tiering;
    tide__tenures_to_message(&tenures, &tenures_message);
    item.message.tenures = tenures.count == 0 ? NULL : &tenures_message;
    history__manifest__init(&manifest);
    manifest.format_level = tide_format();
    manifest.program = (char *)(uintptr_t)tide_format_program_version();
    manifest.shard = writer->shard;
    manifest.id = &item.id;
    manifest.logged = comparison->is_replicated ? NULL : &item.message;
    manifest.description = tide_proto_bytes(description);
    tide__history_changes_to_manifest(changes, &coverage, &manifest);
    (void)temp_path(writer, path);
    if (!comparison->is_follower)
        err = tide__history_propose(writer->ingester, writer->shard, TIDE__ITEM_LAST_MANIFEST,
                                    &item.message);
    if (err == TIDE_OK)
        err = check_same_store(comparison);
    if (err == TIDE_OK && !comparison->is_replicated && comparison->manifests.count == 0)
        err = tide_manifest_pointer_put(comparison->store, &none, path, comparison->diag);
    if (err == TIDE_OK)
        err = tide_manifest_put(comparison->store, &manifest, path, &bytes, comparison->diag);
    if (err == TIDE_OK)
        err = check_same_store(comparison);
    /* The other replicas on the ingesters' disks have manifests of their own, and need no pointer.
     */
    if (err == TIDE_OK && !comparison->is_replicated)
        err = tide_manifest_pointer_put(comparison->store, &object, path, comparison->diag);
    if (err == TIDE_OK)
        err = tide__history_apply(&writer->published, &manifest);
    if (err == TIDE_ERR_DISK_FULL)
        TIDE_CODE_PROBE("manifest: there is no room for one");
    if (err != TIDE_OK) {
        tide__writer_end_chain(writer); /* The number may be used up, and a chain has no gaps. */
        return err;
    }
    atomic_store(&writer->published_child, changes->last_child);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        atomic_store(&writer->published_flushes[signal], changes->coverage.of[signal].index);
    if (description.len > 0) {
        writer->snapshot_number = id.number;
        writer->snapshot_bytes = bytes;
        writer->snapshot_due_ms = tide_clock_mono_ms() + tide_knobs.manifest_chain_ms;
        writer->description_hash = hash_of(description);
    }
    writer->delta_bytes = description.len > 0 ? 0 : writer->delta_bytes + bytes;
    if (changes->removes_tombstones) {
        TIDE_CODE_PROBE("manifest: a tombstone shortens the chain");
        writer->snapshot_due_ms = tide_min_i64(
            writer->snapshot_due_ms, tide_clock_mono_ms() + tide_knobs.manifest_tombstone_chain_ms);
    }
    writer->last = id;
    writer->heartbeat_due_ms = tide_clock_mono_ms() + TIDE_WRITER_HEARTBEAT_MS;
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

    if (!is_intact(comparison) || hash_of(description) != writer->description_hash ||
        tide_manifest_epoch(writer->last) < comparison->decision.epoch)
        return true;
    if (!comparison->is_follower)
        return is_chain_full(writer);
    /* A follower begins a new chain when its leader does. */
    return known.chain != writer->followed.chain || deltas >= tide_knobs.manifest_chain_max ||
           known.number - writer->last.number > tide_knobs.manifest_follower_gap_max;
}

/* Returns whether a manifest is due although nothing has changed. It shows operators that the
 * writer runs, and it puts the store ahead of any snapshot of a volume that is some minutes old. */
static bool needs_heartbeat(const struct manifest_writer *writer)
{
    return !tide__store_is_private(writer->ingester) &&
           tide_clock_mono_ms() >= writer->heartbeat_due_ms;
}

/* Writes a manifest. Returns TIDE_END if the last one still says all. */
static enum tide_err write_manifest(const struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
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
    if (err == TIDE_OK && !is_snapshot && !comparison->is_follower && !needs_heartbeat(writer) &&
        tide__history_changes_are_empty(&changes))
        err = TIDE_END;
    if (err == TIDE_OK)
        err = put(comparison, id, &changes, tide_buf_view(&description));
    tide__history_changes_deinit(&changes);
    tide_buf_deinit(&description);
    return err;
}

static void note_published_marks(void *published, const struct shard_state *state)
{
    tide__gc_note_published(published, &state->marked);
}

/* Returns the number of the oldest manifest that stays. A repair can fall back on earlier chains,
 * so those stay that were the newest within the deletion delay. */
static uint64_t first_kept_number(const struct comparison *comparison)
{
    const struct manifest_writer *writer = comparison->writer;
    const struct tide_manifest_list *manifests = &comparison->manifests;
    struct desired_settings *desired = tide__desired_settings_use(writer->ingester);
    const int64_t delay_ms = desired->options.deletion_delay_ms;
    size_t earlier_count = 0;

    tide__desired_settings_unref(desired);
    if (comparison->is_replicated || delay_ms == 0 ||
        tide_clock_mono_ms() < writer->purged_until_ms)
        return writer->snapshot_number;
    for (size_t i = manifests->count; i-- > 0;) {
        const struct tide_manifest_object *object = &manifests->list[i];

        if (object->id.number > writer->snapshot_number)
            continue;
        if (earlier_count++ == EARLIER_MANIFESTS_MAX ||
            (object->is_snapshot && object->modified_ms <= tide_clock_wall_ms() - delay_ms))
            return object->id.number;
    }
    return 0;
}

/* Deletes earlier manifests. The next step goes on with what is left. */
static void prune(const struct comparison *comparison)
{
    const int64_t until_ms = tide_clock_mono_ms() + tide_knobs.manifest_prune_turn_ms;
    const uint64_t first_kept = first_kept_number(comparison);

    TIDE_ASSERT(comparison->writer->last.number > 0); /* Else no manifest would be left. */
    TIDE_ASSERT(first_kept <= comparison->writer->snapshot_number);
    for (size_t i = 0; i < comparison->manifests.count && tide_clock_mono_ms() < until_ms; i++) {
        const struct tide_manifest_object *object = &comparison->manifests.list[i];

        if (object->id.number >= first_kept ||
            tide_manifest_remove(comparison->store, object, NULL) != TIDE_OK)
            return;
    }
}

/* ---- Other copies ---- */

enum tide_err tide__writer_explain(const struct manifest_writer *writer, struct tide_diag *diag)
{
    const enum writer_role role = (enum writer_role)atomic_load(&writer->role);
    const char *cause = "another installation is its writer";

    if (role == WRITER_BEHIND)
        cause = "it has changed since this data directory was copied or restored";
    if (role == WRITER_RELEASED)
        cause = "it was handed over";
    return tide_diag_err(
        diag, TIDE_ERR_FENCED,
        "shard %u is fenced, and changes nothing in its store: %s. If this installation "
        "is to be the writer, stop any other one, and %s blocks.take_over=%u "
        "(docs/how-to/disaster-recovery.md)",
        writer->shard, cause,
        writer->ingester->replicas == NULL ? "restart with --set" : "run tidemark cluster set",
        atomic_load(&writer->next_epoch));
}

static void fence(const struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
    const enum writer_role role = comparison->decision.role;
    const uint32_t next_epoch = comparison->decision.next_epoch;
    const bool has_handed_over =
        role == WRITER_RELEASED && atomic_load(&comparison->state->refuses_writes);
    const bool has_new_epoch = atomic_exchange(&writer->next_epoch, next_epoch) != next_epoch;
    const bool has_new_role = atomic_exchange(&writer->role, role) != (int)role;
    struct tide_diag advice = {{0}};

    tide__writer_end_chain(writer);
    if (!has_new_role && !has_new_epoch)
        return;
    TIDE_CODE_PROBE("manifest: a writer is fenced");
    (void)tide__writer_explain(writer, &advice);
    tide_log(has_handed_over ? TIDE_LOG_INFO : TIDE_LOG_ERROR, "ingester",
             "this installation is not the writer of the object store; samples stay in memory",
             "error=%s", advice.text);
}

/* A virtual machine that goes back to a snapshot with its memory continues the tenure, but with
 * other pushes than the first time. So a tenure in which the shard is fenced vouches for nothing.
 */
static enum tide_err end_lineage(const struct comparison *comparison)
{
    const struct manifest_writer *writer = comparison->writer;
    const struct lineage lineage = tide__state_lineage(comparison->state);
    History__Edit edit = HISTORY__EDIT__INIT;

    if (!is_in_tenure(writer, &lineage))
        return TIDE_OK;
    edit.seen = tide__state_summary(comparison->state).catalog_index;
    edit.ends_lineage = true;
    return tide__history_propose(writer->ingester, writer->shard, TIDE__ITEM_EDIT, &edit);
}

static enum tide_err adopt(struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;
    const struct adoption adoption = {writer->ingester, writer->shard, comparison->state,
                                      &writer->existence};
    const enum tide_err err = comparison->manifests.count > 0
                                  ? tide__adopt(&adoption, &comparison->manifests, comparison->diag)
                                  : tide__adopt_nearest(&adoption, comparison->diag);
    /* A reader begins again if the writer has deleted a block meanwhile. */
    const bool was_overtaken =
        err == TIDE_ERR_CONFLICT ||
        (err == TIDE_ERR_UNAVAILABLE && tide__stores_are_read_only(writer->ingester));

    if (!was_overtaken)
        tide__existence_cache_clear(&writer->existence);
    read_state(comparison);
    return err;
}

/* Checks the description in the newest snapshot among some manifests, if there is one. */
static enum tide_err check_description(const struct comparison *comparison,
                                       const struct tide_manifest_list *manifests)
{
    const struct tide_manifest_object *newest = tide_manifests_last(manifests);
    const struct tide_manifest_object *snapshot =
        newest == NULL ? NULL : tide_manifests_find_snapshot(manifests, newest);
    const History__Description *description;
    struct tide_arena *arena;
    enum tide_err err;

    if (snapshot == NULL)
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__snapshot_description(comparison->store, snapshot, arena, &description,
                                     comparison->diag);
    if (err == TIDE_OK)
        err = tide__takeover_check(comparison->writer->ingester, comparison->state,
                                   comparison->store, description, comparison->diag);
    tide_arena_free(arena);
    return err;
}

/* Checks what the adoptions will check, so that a takeover that cannot end fences nobody. The
 * record counts for all shards, so the first one to store it has to check them all. */
static enum tide_err check_takeover(const struct comparison *comparison)
{
    const uint32_t shard_count = comparison->writer->ingester->shard_count;
    struct tide_manifest_list all = {0};
    enum tide_err err =
        tide_manifests_list(comparison->store, TIDE_MANIFEST_ALL_SHARDS, &all, comparison->diag);

    for (uint32_t shard = 0; err == TIDE_OK && shard < shard_count; shard++)
        if (tide_manifests_of_shard(&all, shard).count > 0)
            err = tide_manifests_check_complete(comparison->store, &all, shard, comparison->diag);
    if (err == TIDE_ERR_NOT_FOUND)
        tide__advise_repair(comparison->diag);
    if (err == TIDE_OK)
        err = check_description(comparison,
                                comparison->manifests.count > 0 ? &comparison->manifests : &all);
    tide_mem_free(all.list);
    return err;
}

static enum tide_err declare_takeover(const struct comparison *comparison)
{
    struct tide_writer_status before;
    enum tide_err err = check_takeover(comparison);

    if (err == TIDE_OK)
        err = tide_writer_status_read(comparison->store, &before, comparison->diag);
    if (err == TIDE_OK)
        err = put_record(comparison);
    if (err != TIDE_OK || before.active_ms == 0 || before.epoch >= comparison->decision.epoch)
        return err;
    TIDE_CODE_PROBE("manifest: a writer takes over");
    tide_log(before.may_be_running ? TIDE_LOG_WARN : TIDE_LOG_INFO, "ingester",
             before.may_be_running
                 ? "took over the object store from a writer that was active lately; if that still "
                   "runs, it is fenced now, and keeps the samples that it has not flushed"
                 : "took over the object store",
             "epoch=%u writer=%016llx last_active_minutes_ago=%lld", comparison->decision.epoch,
             (unsigned long long)comparison->candidate.id,
             (long long)((tide_clock_wall_ms() - before.active_ms) / 60000));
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
static enum tide_err handle_salvaged(struct comparison *comparison)
{
    enum tide_err err;

    if (comparison->known.origin == MANIFEST_WRITTEN)
        return set_aside(comparison);
    err = adopt(comparison);
    if (check_same_store(comparison) != TIDE_OK) /* It may have looked into the next store. */
        return TIDE_ERR_CONFLICT;
    if (err == TIDE_ERR_EXISTS || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND) {
        tide_log(TIDE_LOG_WARN, "ingester", "cannot adopt the salvaged manifests of a shard",
                 "shard=%u error=%s", comparison->writer->shard, comparison->diag->text);
        return set_aside(comparison);
    }
    return err;
}

/* ---- Steps ---- */

/* Sets the decision from the listing and from the state. */
static void decide(struct comparison *comparison, const struct writer_step *step)
{
    struct writer_facts facts;

    read_state(comparison);
    facts = tide__writer_facts(&comparison->candidate, &comparison->known, &comparison->manifests);
    facts.is_other_shard_fenced = step->is_other_shard_fenced;
    comparison->decision = tide__writer_decide(&facts);
}

/* Lists the store, and then gets the state. So the state knows all listed manifests of its own,
 * provided that this node still leads the shard, which is confirmed if it matters. */
static enum tide_err compare(struct comparison *comparison, const struct writer_step *step)
{
    struct manifest_writer *writer = comparison->writer;
    enum tide_err err = TIDE_OK;

    comparison->is_tiering = tide_objects_keep_ms(comparison->store) > 0;
    tide__state_unref(comparison->state);
    comparison->state = NULL;
    comparison->manifests.count = 0;
    if (!comparison->is_replicated && !tide__stores_are_read_only(writer->ingester))
        err = tide__writer_candidate_read(writer->ingester, comparison->store,
                                          &comparison->candidate, comparison->diag);
    if (err == TIDE_OK)
        err = tide__store_manifests(writer->ingester, comparison->store, writer->shard,
                                    &comparison->manifests, comparison->diag);
    if (err != TIDE_OK)
        return err;
    if (check_same_store(comparison) != TIDE_OK)
        return TIDE_ERR_CONFLICT;
    comparison->state = tide__history_led_state(writer->ingester, writer->shard);
    if (comparison->state == NULL)
        return TIDE_ERR_NOT_LEADER;
    decide(comparison, step);
    if (has_foreign(comparison) ||
        (!comparison->is_replicated && comparison->decision.action != WRITER_WRITE)) {
        tide__state_unref(comparison->state);
        comparison->state = NULL;
        err = tide__confirmed_state(writer->ingester, writer->shard, &comparison->state,
                                    comparison->diag);
        if (err != TIDE_OK)
            return err;
        decide(comparison, step);
    }
    if (tide_manifest_id_compare(writer->last, comparison->known.id) != 0)
        tide__writer_end_chain(writer); /* Another leader has written since. */
    if (atomic_load(&writer->incarnation) != comparison->incarnation) {
        atomic_store(&writer->role, WRITER_UNKNOWN);
        atomic_store(&writer->incarnation, comparison->incarnation);
        tide__writer_end_chain(writer);
    }
    /* An empty manifest would hide the history that the shard is about to adopt. */
    if (atomic_load(&comparison->state->is_attaching)) {
        TIDE_CODE_PROBE("manifest: a shard is still attaching");
        return TIDE_ERR_CONFLICT;
    }
    return tide__state_is_retired(comparison->state) ? TIDE_ERR_CONFLICT : TIDE_OK;
}

static enum tide_err step_as_reader(struct comparison *comparison)
{
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err;

    atomic_store(&comparison->writer->role, WRITER_READ_ONLY);
    tide__writer_end_chain(comparison->writer);
    if (!has_foreign(comparison))
        return TIDE_OK;
    err = adopt(comparison);
    if (err == TIDE_OK && has_foreign(comparison))
        return tide_diag_err(comparison->diag, TIDE_ERR_UNAVAILABLE,
                             "a manifest before %s has not arrived in the store yet",
                             tide_manifest_name(newest_of(comparison), name));
    return err;
}

/* Lets garbage collection act on the manifests of a writer that has been confirmed. */
static enum tide_err finish(const struct comparison *comparison)
{
    if (tide__store_awaits_blocks(comparison->writer->ingester))
        return TIDE_OK;
    if (comparison->writer->last.number == 0) /* The leader has changed twice meanwhile. */
        return TIDE_ERR_CONFLICT;
    tide__state_read(comparison->state, note_published_marks, &comparison->writer->published);
    prune(comparison);
    return TIDE_OK;
}

/* A copy of the ingesters' disks has its own store, so there is nobody to fence, and no record. */
static enum tide_err step_on_own_disks(struct comparison *comparison)
{
    const uint32_t take_over = tide__take_over_epoch(comparison->writer->ingester);
    enum tide_err err = has_foreign(comparison) ? handle_salvaged(comparison) : TIDE_OK;

    if (err != TIDE_OK)
        return err;
    comparison->decision.epoch =
        take_over > comparison->known.epoch ? take_over : comparison->known.epoch;
    atomic_store(&comparison->writer->role, WRITER_ACTIVE);
    err = write_manifest(comparison);
    return err == TIDE_OK || err == TIDE_END ? finish(comparison) : err;
}

static enum tide_err activate(const struct comparison *comparison, const struct writer_step *step)
{
    struct manifest_writer *writer = comparison->writer;
    const struct new_writer new_writer = {.ingester = writer->ingester,
                                          .shard = writer->shard,
                                          .state = comparison->state,
                                          .epoch = comparison->decision.epoch};
    const enum tide_err err = step->prepare(&new_writer, comparison->diag);

    if (err == TIDE_OK)
        atomic_store(&writer->role, WRITER_ACTIVE);
    return err;
}

/* Carries out a decision other than WRITER_STOP. Returns TIDE_END if there is nothing to do. */
static enum tide_err act(struct comparison *comparison, const struct writer_step *step,
                         bool *has_written)
{
    const struct writer_decision decision = comparison->decision;

    if (decision.action == WRITER_DECLARE && decision.is_takeover)
        return declare_takeover(comparison);
    if (decision.action == WRITER_ADOPT && comparison->manifests.count > 0)
        return adopt(comparison);
    /* Another writer may have had the keys of a shard that it did not know, and a repair may have
     * given up its blocks. */
    if (decision.is_takeover && comparison->manifests.count == 0 &&
        comparison->known.origin == MANIFEST_WRITTEN) {
        const enum tide_err err = adopt(comparison);

        if (err != TIDE_END)
            return err;
    }
    /* On a full disk, garbage collection has to make room before a record or a manifest fits. */
    if (decision.action != WRITER_DECLARE || !has_foreign(comparison)) {
        const enum tide_err err = activate(comparison, step);

        if (err != TIDE_OK)
            return err;
    }
    if (decision.action == WRITER_DECLARE)
        return put_record(comparison);
    if (*has_written || tide__store_awaits_blocks(comparison->writer->ingester))
        return TIDE_END;
    *has_written = true;
    return write_manifest(comparison);
}

static enum tide_err step_as_writer(struct comparison *comparison, const struct writer_step *step)
{
    bool has_written = false;

    for (unsigned round = 0; round < ROUNDS_MAX; round++) {
        const struct writer_decision decision = comparison->decision;
        enum tide_err err;

        if (decision.action == WRITER_STOP) {
            fence(comparison);
            return end_lineage(comparison);
        }
        err = act(comparison, step, &has_written);
        if (err == TIDE_END)
            return finish(comparison);
        /* The shard must not count as the writer while it lacks what the store has. */
        if (err != TIDE_OK && !has_written && (decision.is_takeover || has_foreign(comparison)))
            atomic_store(&comparison->writer->role,
                         err == TIDE_ERR_EXISTS ? WRITER_BEHIND : WRITER_UNKNOWN);
        if (err == TIDE_OK)
            err = compare(comparison, step);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_ERR_CONFLICT;
}

static struct comparison comparison_of(struct manifest_writer *writer, struct tide_diag *diag)
{
    const uint64_t generation = tide_objects_generation(writer->ingester->options.objects);

    return (struct comparison){.writer = writer,
                               .generation = generation,
                               .store = tide__manifest_store(writer->ingester),
                               .is_replicated = tide__store_is_replicated(writer->ingester),
                               .diag = diag};
}

enum tide_err tide__writer_step(struct manifest_writer *writer, const struct writer_step *step,
                                struct tide_diag *diag)
{
    struct comparison comparison = comparison_of(writer, diag);
    /* A manifest that lands in another store than it was numbered for fences the shard there. */
    enum tide_err err = comparison.store == NULL
                            ? TIDE_ERR_CONFLICT
                            : tide_objects_pin(comparison.store, &comparison.store, diag);

    if (err == TIDE_OK)
        err = compare(&comparison, step);
    if (err == TIDE_OK && tide__stores_are_read_only(writer->ingester))
        err = step_as_reader(&comparison);
    else if (err == TIDE_OK && comparison.is_replicated)
        err = step_on_own_disks(&comparison);
    else if (err == TIDE_OK)
        err = step_as_writer(&comparison, step);
    tide__state_unref(comparison.state);
    tide_mem_free(comparison.manifests.list);
    tide_objects_unpin(comparison.store);
    /* A migration has begun during the step. The peer store, for one, refuses manifests. */
    if (err == TIDE_ERR_INVALID && check_same_store(&comparison) != TIDE_OK)
        return TIDE_ERR_CONFLICT;
    return err;
}

/* ---- Followers ---- */

/* A follower waits so long for a quorum, and otherwise compares again at its next visit. */
#define CONFIRM_MS 2000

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
    const struct manifest_writer *writer = comparison->writer;
    struct shard_state *confirmed;

    /* After a restart of all replicas, even the leader's commit index may be behind for a moment.
     * So only a read that a quorum has confirmed shows what the log has. */
    if (!is_current(writer) ||
        tide__current_state(writer->ingester, writer->shard, CONFIRM_MS, &confirmed) != TIDE_OK) {
        TIDE_CODE_PROBE("manifest: a follower replays behind its folder");
        return TIDE_END;
    }
    tide__state_unref(comparison->state);
    comparison->state = confirmed;
    read_state(comparison);
    return has_foreign(comparison) && comparison->known.origin == MANIFEST_WRITTEN
               ? set_aside(comparison)
               : TIDE_END;
}

/* Writes manifests until the folder has the last number of the Raft log. Returns TIDE_END if it is
 * too early for that. */
static enum tide_err catch_up(struct comparison *comparison)
{
    struct manifest_writer *writer = comparison->writer;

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
