/* The history of a shard in the object store: its manifests, and the deletion of its blocks.
 * docs/design/history.md has the invariants. Apart from the manifests on the
 * ingesters' own disks, only the leader of a shard does anything here. */
#ifndef TIDE_INGESTER_HISTORY_HISTORY_PRIVATE_H
#define TIDE_INGESTER_HISTORY_HISTORY_PRIVATE_H

#include "replica/replica_private.h"

#include "tide/base/map.h"
#include "tide/manifest/writers.h"
#include "tide/mover/mover.h"
#include "tide/mover/upload.h"
#include "tide/object/migration.h"

/* ---- stores.c ---- */

/* Returns the store; NULL if there is none. */
struct tide_objects *tide__store(const struct tide_ingester *ingester);
/* Returns whether it is the peer store, in which each replica has its own copies. */
bool tide__store_is_replicated(const struct tide_ingester *ingester);
/* Returns whether blocks are being migrated from a previous store. */
bool tide__store_is_migrating(const struct tide_ingester *ingester);
/* Returns whether they are being migrated to tiering.store. That gets no manifest until it has all
 * blocks. A new installation goes by the earlier ones meanwhile, so nothing is deleted. */
bool tide__store_awaits_blocks(const struct tide_ingester *ingester);
/* Returns whether they are being migrated from the peer store. */
bool tide__store_leaves_peerstore(const struct tide_ingester *ingester);
/* Returns where this node writes manifests: the store, or of the peer store only the folder of this
 * node. NULL if there is no store. */
struct tide_objects *tide__manifest_store(const struct tide_ingester *ingester);
bool tide__store_has_manifests(const struct tide_ingester *ingester);
/* Returns whether the store is in the data directories, or there is none. A copy of those then has
 * its own copy of the store, and there is no WAL archive. */
bool tide__store_is_private(const struct tide_ingester *ingester);
/* Returns whether a store is in the data directories, or is NULL. */
bool tide__objects_are_private(const struct tide_ingester *ingester, struct tide_objects *store);
/* Lists the manifests of a shard that this process may adopt: see tide_manifests_list_chosen(). */
TIDE_CHECK_RESULT enum tide_err tide__store_manifests(const struct tide_ingester *ingester,
                                                      struct tide_objects *store, uint32_t shard,
                                                      struct tide_manifest_list *out,
                                                      struct tide_diag *diag);
/* Returns the store from which the WAL archive is replayed, or NULL. Segments are not migrated, so
 * during a migration it is the previous one, unless that is private. */
struct tide_objects *tide__replay_store(const struct tide_ingester *ingester);
/* The names of its segments begin so. */
#define TIDE__SEGMENT_PREFIX "store/wal/"
/* Returns whether the store is a bucket, and so on no disk of this installation. */
bool tide__store_is_bucket(const struct tide_ingester *ingester);
/* Returns whether the store is on a local disk that is running out of space. */
bool tide__store_lacks_space(const struct tide_ingester *ingester);
/* What a store has said about blocks. An edit of a catalog is refused after any flush, so a try
 * that asked for thousands of blocks again would never win. Zeroed, it is empty. */
struct existence_cache {
    struct tide_map blocks;
    int64_t used_ms; /* By tide_clock_mono_ms(). After a long pause, all is forgotten. */
};
/* Does what tide__block_exists() does, unless the cache knows the block. may_arrive: a missing
 * block is not remembered. Errors with diag: those of the store; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__block_exists_cached(const struct tide_ingester *ingester,
                                                          struct existence_cache *cache,
                                                          struct tide_slice name, bool may_arrive,
                                                          bool *exists, struct tide_diag *diag);
void tide__existence_cache_clear(struct existence_cache *cache);
/* Sets *exists to whether the object of a block is there. Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__block_exists(const struct tide_ingester *ingester,
                                                   struct tide_slice name, bool *exists,
                                                   struct tide_diag *diag);

/* ---- object_store_ownership.c ---- */

/* Checks that the store is ours and the one that was used before. A store that was never used
 * becomes ours. Errors with diag: TIDE_ERR_EXISTS, it belongs to another Tidemark or has backups;
 * TIDE_ERR_IO, it is another store than before; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__ownership_check(struct tide_ingester *ingester,
                                                      struct tide_diag *diag);
/* Writes the identity of a checked store again, so that no lifecycle rule expires it. Errors with
 * diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__ownership_renew(struct tide_ingester *ingester,
                                                      struct tide_diag *diag);

/* ---- history_copy.c ---- */

/* What a manifest says of a shard. All zeros is an empty one. */
struct history {
    struct catalog live, marked; /* live.last and live.uptime_ms are those of the shard. */
    struct kv kv;                /* Only the entries of tide_ingester_options.durable_keys. */
    struct coverage coverage;    /* Its floor is marked.archive_floor. */
};
void tide__history_deinit(struct history *history);

/* The difference between two histories. All zeros is none. */
struct history_changes {
    struct tide_buf live, marked, kv;
    uint64_t catalog_index; /* These two are values of the newer one. */
    int64_t uptime_ms;
    struct coverage coverage; /* Likewise, with the next two. */
    uint64_t archive_floor;
    uint32_t last_child;
    bool changes_coverage; /* One of those differs from that of the older one. */
    bool removes_tombstones;
};
void tide__history_changes_deinit(struct history_changes *changes);
bool tide__history_changes_are_empty(const struct history_changes *changes);

/* Gets what has changed in a state since `from`. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__history_diff(const struct history *from,
                                                   struct shard_state *state,
                                                   struct history_changes *out);
/* Gets the changes that turn an empty history into this one. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__history_as_changes(const struct history *history,
                                                         struct history_changes *out);
/* Fills an empty history with the blocks and tombstones that a split would leave to the range of a
 * shard. `written` is the range of `whole`. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__history_cut(const struct history *whole,
                                                  const Store__Range *written,
                                                  const struct tide_shard_range *range,
                                                  uint32_t shard, struct history *out);
/* Appends a description, to which it adds a range and the splits up to that of last_shard. */
void tide__description_write(History__Description description, const struct tide_routing *routing,
                             uint32_t last_shard, const struct tide_shard_range *range,
                             struct tide_buf *out);
/* Applies the changes in a manifest. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__history_apply(struct history *history,
                                                    const History__Manifest *manifest);
/* Makes a manifest refer to the changes and to `room`, which it borrows. */
void tide__history_changes_to_manifest(const struct history_changes *changes,
                                       struct coverage_message *room, History__Manifest *out);
/* Fills an empty history from a state. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__history_copy(struct shard_state *state, uint32_t shard,
                                                   struct history *out);
/* Returns whether this node has a replica of a shard, other than one that still waits for its first
 * checkpoint. */
bool tide__history_holds(struct tide_ingester *ingester, uint32_t shard);
/* Returns the state of a shard, with a reference for the caller, if this node takes itself for its
 * leader. Returns NULL otherwise. */
struct shard_state *tide__history_led_state(struct tide_ingester *ingester, uint32_t shard);
/* Gives sink the marked blocks whose objects the shard still needs. Under state->lock. */
void tide__gc_list_pending(const struct shard_state *state, const struct tide_catalog_sink *sink);
/* Gets the live blocks of any shard from its leader, and those of tide__gc_list_pending() unless
 * `pending` is NULL. Errors with diag: TIDE_ERR_NOT_LEADER, it has none; TIDE_ERR_UNAVAILABLE, it
 * is attaching or does not respond. */
TIDE_CHECK_RESULT enum tide_err tide__history_list_blocks(
    struct tide_ingester *ingester, uint32_t shard, const struct tide_catalog_sink *live,
    const struct tide_catalog_sink *pending, uint32_t *routing_epoch, struct tide_diag *diag);
/* Proposes an item to a shard, and waits for it. Errors: TIDE_ERR_NOT_LEADER; those of the log. */
TIDE_CHECK_RESULT enum tide_err tide__history_propose(struct tide_ingester *ingester,
                                                      uint32_t shard, uint8_t kind,
                                                      const void *message);
/* Logs that the WAL archive has nothing of a shard so far. Errors: those of
 * tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__history_lose_archive(struct tide_ingester *ingester,
                                                           uint32_t shard);
/* Announces an upload, unless its id is 0. It is published within TIDE__UPLOAD_MS and the time that
 * the slowest store takes for so many bytes, or never. Errors: those of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__history_announce(struct tide_ingester *ingester,
                                                       uint32_t shard, uint64_t upload,
                                                       uint64_t bytes);
/* Proposes the edit that turns `from`, a copy of the shard's state, into `to`. The caller has set
 * the fields of an adoption in it, if any. Errors: TIDE_ERR_CONFLICT, the catalog has changed since
 * the copy; those of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__history_edit(struct tide_ingester *ingester, uint32_t shard,
                                                   const struct history *from,
                                                   const struct history *to, History__Edit edit);

/* ---- chain.c ---- */

/* A shard as one manifest and those before it in its chain describe it. */
struct chain {
    struct tide_manifest_object last;
    struct history history;
    const History__Description *description;
    struct tide_arena *arena; /* Holds the description. */
    bool has_rival;           /* Its last manifest has a rival. */
    struct tenures tenures;   /* Those of its last manifest. */
};
/* Returns tide__manifest_has_rival() for a manifest that has been read. */
bool tide__stored_manifest_has_rival(const struct tide_manifest_list *manifests,
                                     const History__Manifest *manifest);
/* Reads the chain that ends with a listed manifest. Call tide__chain_deinit() also after an error.
 * Errors with diag: TIDE_ERR_NOT_FOUND, a part is missing; those of tide_manifest_get(). */
TIDE_CHECK_RESULT enum tide_err tide__chain_read(struct tide_objects *store,
                                                 const struct tide_manifest_list *manifests,
                                                 const struct tide_manifest_object *last,
                                                 struct chain *out, struct tide_diag *diag);
void tide__chain_deinit(struct chain *chain);
/* Reads only the description in a snapshot, into arena. Errors with diag: those of
 * tide_manifest_get() and tide_manifest_description(). */
TIDE_CHECK_RESULT enum tide_err
tide__snapshot_description(struct tide_objects *store, const struct tide_manifest_object *object,
                           struct tide_arena *arena, const History__Description **out,
                           struct tide_diag *diag);
/* Adds what an operator can do to the text about a missing or corrupt manifest. */
void tide__advise_repair(struct tide_diag *diag);

/* ---- deletions.c: all of it is pure ---- */

/* Returns whether a history has made a deletion, and has not reverted it. */
bool tide__deletion_is_in_force(const struct history *history, const struct tombstone *stone);
/* Adds a tombstone to the list of `out` that needs it, if the deletion is in force in `truth`.
 * `added` has the blocks that are live in `out` but not in `truth`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_place(const struct history *truth,
                                                     const struct tombstone *stone,
                                                     const struct catalog *added,
                                                     struct history *out);

struct undelete {
    struct tide_slice tenant; /* Empty: all. */
    bool of_deletions;        /* It reverts deletions. Otherwise it reverts the retention. */
    /* It reverts the deletions of this much time before now_ms, or the retention of this much
     * uptime. */
    int64_t within_ms, now_ms;
    uint64_t deletion; /* Unless it is 0, it reverts only the deletion with this id, of any age. */
    bool is_dry_run;
};
/* Returns whether an undelete asks for a marked block of the history. */
bool tide__undelete_wants(const struct history *history, const struct undelete *request,
                          const struct block *block);
/* Makes the `restored` blocks live in `after`, which is a copy of `before`, and reverts the
 * deletions that the request names. Adds their number to *reverted. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__undelete_apply(const struct history *before,
                                                     const struct undelete *request,
                                                     const struct catalog *restored,
                                                     struct history *after, uint64_t *reverted);
/* Marks the downsampled blocks in `after` that would hide a `restored` raw block. While that was
 * expired, a deletion or a split has given them another index, so queries no longer know that they
 * belong to it. The compactor makes them again. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__undelete_drop_detached(const struct history *before,
                                                             const struct catalog *restored,
                                                             struct history *after);

/* ---- merge.c ---- */

/* Makes the history in a store that of a shard, with the blocks that only the shard knows. */
struct merge {
    const struct history *own, *foreign;
    /* Sets *exists to whether the object of a block is there. */
    enum tide_err (*exists)(void *context, struct tide_slice name, bool *exists);
    void *context;

    /* The result. The caller calls tide__merge_deinit(), also after an error. */
    struct history merged;
    struct catalog added; /* The merged live blocks that are not live in the manifest. */
    struct catalog lost;  /* Live blocks of the manifest that no longer exist. */
    /* The shard has this many deletions that are not in force in the manifest. */
    size_t dropped_deletions;
};
/* Each of these three makes the result. They use neither a store nor a clock by themselves. Errors:
 * TIDE_ERR_NO_MEMORY; those of `exists`. A reader gets only what the manifest has. */
TIDE_CHECK_RESULT enum tide_err tide__merge_as_reader(struct merge *merge);
/* A writer also keeps the blocks that only it knows. */
TIDE_CHECK_RESULT enum tide_err tide__merge_as_writer(struct merge *merge);
/* A repair also replaces lost blocks by their sources, and keeps blocks that shards share. */
TIDE_CHECK_RESULT enum tide_err tide__merge_as_repair(struct merge *merge);
/* These two steps may come first. This one fills `lost`, which a repair does itself. */
TIDE_CHECK_RESULT enum tide_err tide__merge_find_lost(struct merge *merge);
/* Brings back what the retention of the manifest has marked. */
TIDE_CHECK_RESULT enum tide_err tide__merge_revive_expired(struct merge *merge);
void tide__merge_deinit(struct merge *merge);

/* ---- fencing.c: all of it is pure ---- */

enum writer_role {
    WRITER_UNKNOWN, /* This process has not compared the shard with the store yet. */
    WRITER_ACTIVE,
    WRITER_READ_ONLY, /* It is configured to follow the store. */
    /* In these roles a shard is fenced. */
    WRITER_BEHIND,     /* Another copy of its data directories has written in the same epoch. */
    WRITER_SUPERSEDED, /* The store has another writer. */
    WRITER_RELEASED    /* The store was handed over, and has no writer. */
};
static inline bool tide__role_is_fenced(enum writer_role role)
{
    return role == WRITER_BEHIND || role == WRITER_SUPERSEDED || role == WRITER_RELEASED;
}

/* Who an installation is, what its operator has asked for, and whom the store names. */
struct writer_candidate {
    uint64_t id;
    uint32_t take_over; /* See tide_ingester_options. */
    struct tide_writer_record record;
};
/* Returns whether another copy of a shard has written a manifest that sorts before or beside the
 * logged one, although its writer has not known it. Each may then lack what the other has flushed,
 * and list what the other has deleted. `manifests` is a listing of the shard. */
bool tide__manifest_has_rival(const struct tide_manifest_list *manifests,
                              const struct last_manifest *logged);
/* Returns whether another copy of a shard has written since its last manifest. `manifests` is a
 * listing of that shard. */
bool tide__store_is_ahead(const struct tide_manifest_list *manifests,
                          const struct last_manifest *known);
/* Returns what a shard logs before it writes the manifest `id`, after that listing. */
struct last_manifest tide__last_manifest_next(const struct tide_manifest_list *manifests,
                                              const struct last_manifest *known,
                                              struct tide_manifest_id id);

struct writer_facts {
    struct writer_candidate candidate;
    enum manifest_origin origin; /* These two are of the shard's last manifest. */
    uint32_t own_epoch;
    bool is_store_ahead;
    uint32_t manifest_epoch;    /* The shard's newest manifest in the store has this epoch. */
    bool is_other_shard_fenced; /* A replica on this node is. */
};
/* Returns the facts that follow from a shard's last manifest, and from a listing of its manifests.
 * The listing and the candidate must have been read before the state of the shard. */
struct writer_facts tide__writer_facts(const struct writer_candidate *candidate,
                                       const struct last_manifest *known,
                                       const struct tide_manifest_list *manifests);

/* After any action but WRITER_STOP, the leader gathers the facts again. */
enum writer_action {
    WRITER_STOP,
    WRITER_DECLARE, /* It stores the record of the installation and the epoch. */
    WRITER_ADOPT,   /* It adopts the newest manifest. */
    WRITER_WRITE    /* It may write a manifest, and delete what its manifests have marked. */
};
struct writer_decision {
    enum writer_role role; /* Active or fenced. */
    enum writer_action action;
    uint32_t epoch;      /* In which it acts. */
    bool is_takeover;    /* The shard has not written in that epoch yet. */
    uint32_t next_epoch; /* With which a fenced shard could take the store over. */
};
struct writer_decision tide__writer_decide(const struct writer_facts *facts);

/* ---- takeover.c ---- */

/* Returns tide_ingester_options.take_over as it is now. */
uint32_t tide__take_over_epoch(struct tide_ingester *ingester);
/* Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__writer_candidate_read(struct tide_ingester *ingester,
                                                            struct tide_objects *store,
                                                            struct writer_candidate *out,
                                                            struct tide_diag *diag);
/* Checks that a shard may take over from the manifest with this description. Errors with diag:
 * TIDE_ERR_EXISTS, its retention keeps less, or its shards differ; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__takeover_check(struct tide_ingester *ingester,
                                                     struct shard_state *state,
                                                     struct tide_objects *store,
                                                     const History__Description *description,
                                                     struct tide_diag *diag);
/* A retention that keeps nothing. A repair gives it to what has no blocks, if the real one is lost,
 * so that it hinders no takeover. */
#define TIDE__RETENTION_UNKNOWN_MS 1
/* Appends one line for people about what the settings keep. */
void tide__retention_print(const struct shard_settings *settings, struct tide_buf *out);

/* ---- replicas_check.c ---- */

enum replicas_verdict {
    REPLICAS_UNKNOWN, /* None is known to be fenced, but one is not open or has no leader. */
    REPLICAS_CURRENT,
    REPLICAS_FENCED /* At least one is. */
};
/* Compares all replicas on this node with a store, whether they lead or not. May wait for some
 * seconds. Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_compare(struct tide_ingester *ingester,
                                                       struct tide_objects *store,
                                                       enum replicas_verdict *out,
                                                       struct tide_diag *diag);

/* The last such comparison with the store. Threads: any. */
struct replicas_check {
    struct tide_ingester *ingester;
    _Atomic uint32_t version; /* It rises when all shards have to decide again. */

    /* Level 0, after that of a manifest_writer. Guards the rest. */
    pthread_mutex_t lock;
    enum replicas_verdict verdict;
    int64_t first_try_ms, next_ms; /* By tide_clock_mono_ms(). */
    uint32_t take_over;            /* The verdict holds for these two. */
    uint64_t generation;
};
/* Sets *is_fenced to whether any replica on this node is, and compares them again if that is due.
 * has_news: a leader has just been fenced. Errors with diag: TIDE_ERR_CONFLICT, it is too early to
 * tell; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_check(struct replicas_check *check, bool has_news,
                                                     bool *is_fenced, struct tide_diag *diag);

/* ---- adoption.c ---- */

struct adoption {
    struct tide_ingester *ingester;
    uint32_t shard;
    struct shard_state *state; /* This is the state of the shard, whose leadership is confirmed. */
    struct existence_cache *cache; /* Lasts from one try to the next. NULL: there is none. */
};
/* Makes the shard adopt the newest of its listed manifests, of which there is at least one. Returns
 * TIDE_END if that is of an ancestor, and either from the shard's own past, or in the peer store
 * and without its keys. Errors
 * with diag: TIDE_ERR_EXISTS, it is of another installation, or from after an unknown split;
 * TIDE_ERR_CONFLICT, a reader has to repeat that split first; those of tide__takeover_check(),
 * tide__chain_read(), tide__merge() and tide__history_edit(). */
TIDE_CHECK_RESULT enum tide_err tide__adopt(const struct adoption *adoption,
                                            const struct tide_manifest_list *manifests,
                                            struct tide_diag *diag);
/* Makes a shard adopt its newest manifest, or else that of its nearest ancestor, whose writer may
 * not have known the split. Returns TIDE_END if there is none with its keys. Errors with diag:
 * those of tide__adopt(). */
TIDE_CHECK_RESULT enum tide_err tide__adopt_nearest(const struct adoption *adoption,
                                                    struct tide_diag *diag);
/* Makes an attaching shard adopt the first manifest that has its keys: its own or that of an
 * ancestor. Without any it begins empty.
 * Errors with diag: those of tide__adopt(). */
TIDE_CHECK_RESULT enum tide_err tide__attach(const struct adoption *adoption,
                                             struct tide_diag *diag);

/* ---- old_heads.c ---- */

struct old_heads_facts {
    const struct lineage *own;
    const struct tenures *foreign_tenures;
    const struct coverage *foreign_coverage;
    int64_t written_ms;  /* When the foreign manifest was stored. */
    bool is_store_ahead; /* It is later than the last one of the shard. */
    /* A block is missing, or the store's retention is shorter than that of the shard. */
    bool may_lack_flushed;
};

/* What the heads of a shard give up before it adopts a manifest. */
struct old_heads {
    bool is_contained; /* The other copy has had the pushes of the shard's last tenure. */
    uint64_t tenure;
    uint64_t catalog_index; /* The heads have missed the tombstones with a higher index. */
    int64_t newest_ms;      /* Later items stay in any case. */
    int64_t flushed_before_ms[TIDE_SIGNALS]; /* The store has what is left of earlier items. */
};
struct old_heads tide__old_heads_decide(const struct old_heads_facts *facts);
/* Logs a warning if the heads have to stay as they are. Errors: TIDE_ERR_NOT_LEADER; those of
 * tide__delete_old_items() but TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__old_heads_drop(const struct adoption *adoption,
                                                     const struct old_heads *decision,
                                                     const struct history *foreign);

/* ---- follow_splits.c ---- */

/* Has a reader repeat the splits in the store. Errors with diag: TIDE_ERR_CONFLICT, one
 * is under way; TIDE_ERR_EXISTS, the store has other shards; those of tide__standalone_split() and
 * of the store. Threads: one at a time. */
TIDE_CHECK_RESULT enum tide_err tide__follow_splits(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);

/* ---- replica_manifests.c ---- */

/* Checks that the folder of a node has no manifests of another installation. Errors with diag:
 * TIDE_ERR_EXISTS, it has; those of files. */
TIDE_CHECK_RESULT enum tide_err
tide__replica_manifests_check_owner(const struct tide_ingester_cluster *cluster,
                                    const char *data_dir, struct tide_diag *diag);
/* Moves manifests of one shard to where no reader finds them, and logs that. Errors with diag:
 * those of files. */
TIDE_CHECK_RESULT enum tide_err
tide__replica_manifests_set_aside(struct tide_objects *folder,
                                  const struct tide_manifest_object *manifests, size_t count,
                                  struct tide_diag *diag);
/* Deletes the manifests in that folder whose shards have left this node. */
void tide__replica_manifests_sweep(struct tide_ingester *ingester, const _Atomic bool *stop);

/* ---- writer.c ---- */

/* What this process knows about the manifests of one shard. */
struct manifest_writer {
    struct tide_ingester *ingester;
    uint32_t shard;

    /* Other threads read these without the lock. */
    _Atomic int role;             /* enum writer_role */
    _Atomic uint32_t next_epoch;  /* See struct writer_decision. */
    _Atomic uint64_t incarnation; /* That of the state for which the role holds. */
    /* The value of tide_ingester.history_versions when the last manifest was made. */
    _Atomic uint32_t published_version;
    _Atomic uint32_t published_child; /* The last child that a manifest of this process has had. */
    /* For each signal, the index of the last flush in the coverage of that manifest. */
    _Atomic uint64_t published_flushes[TIDE_SIGNALS];

    pthread_mutex_t lock; /* Level 0 in docs/design/locks.md. Guards the rest. */
    /* Until then, by tide_clock_mono_ms(), earlier manifests are not kept: a purge has asked for
     * that, because their tombstones may name persons. */
    int64_t purged_until_ms;

    uint64_t tenure; /* The id of its last one. 0: it has had none. */

    /* The chain that this process writes. last.number is 0 if there is none. */
    struct tide_manifest_id last;
    struct history published; /* What the chain says. */
    uint64_t snapshot_number, snapshot_bytes, delta_bytes, description_hash;
    int64_t snapshot_due_ms, heartbeat_due_ms; /* By tide_clock_mono_ms(). */
    /* A follower's folder has a manifest for this id of the Raft log, and for no later one. */
    struct tide_manifest_id followed;
    struct existence_cache existence; /* For the next try of an adoption that has failed. */
};

/* A shard that this node leads, and that may write to the store. */
struct new_writer {
    struct tide_ingester *ingester;
    uint32_t shard;
    struct shard_state *state;
    uint32_t epoch;
};
/* Is called before such a shard counts as the writer, and again at each of its steps. An error
 * ends the step. */
typedef enum tide_err (*writer_preparation)(const struct new_writer *writer,
                                            struct tide_diag *diag);

struct writer_step {
    writer_preparation prepare;
    bool is_other_shard_fenced; /* See struct writer_facts. */
};
/* Compares the shard with the store, and sets the role. An active writer then writes a manifest if
 * anything has changed, and confirms that it is still the writer. The caller holds the writer's
 * lock. Errors with diag: TIDE_ERR_NOT_LEADER; those of tide__adopt(), of the store and of the log.
 */
TIDE_CHECK_RESULT enum tide_err tide__writer_step(struct manifest_writer *writer,
                                                  const struct writer_step *step,
                                                  struct tide_diag *diag);
/* Sets diag to why a writer is fenced, and to what an operator can do. Returns TIDE_ERR_FENCED. */
enum tide_err tide__writer_explain(const struct manifest_writer *writer, struct tide_diag *diag);
/* Writes the manifests of a follower into the folder of this node, up to the last number in the
 * Raft log. The store is replicated. The caller holds the writer's lock. Errors with diag: those of
 * files and of tide__replica_manifests_check_owner(). */
TIDE_CHECK_RESULT enum tide_err tide__writer_follow(struct manifest_writer *writer,
                                                    struct tide_diag *diag);
/* Frees the memory of the chain, which the writer does not continue. The caller holds its lock. */
void tide__writer_end_chain(struct manifest_writer *writer);

/* ---- lifecycle.c: what becomes of one copy of a block. Any replica may use this. ---- */

/* What the Raft log of a shard says about a block. */
enum block_status {
    BLOCK_UNKNOWN, /* This node does not have the catalog of the shard. */
    BLOCK_UNLISTED,
    BLOCK_LIVE,
    BLOCK_RESTORABLE,
    BLOCK_FINAL,
    BLOCK_ABANDONED /* It can never be published: its upload has expired, or its split was canceled.
                     */
};
/* What a store or a disk is for a block. */
enum block_place {
    PLACE_HOME,   /* The block belongs there. */
    PLACE_AWAY,   /* It belongs elsewhere. */
    PLACE_RETIRED /* No block belongs there any more. */
};
/* What is known about one copy. All zeros is a copy of which nothing is known, and which stays. */
struct block_facts {
    enum block_status status;
    enum mark_reason reason; /* The block was marked for this reason, if it has a mark. */
    enum block_place place;
    bool is_missing;    /* The place has no intact copy. */
    bool homes_have_it; /* Each home has just confirmed that it has a copy. */
    bool is_delay_over; /* A restorable mark is old enough, or has to yield. */
    bool is_requested;  /* An operator has asked for the deletion of an unlisted object. */

    /* What may still hold back a block that its shard does not need. */
    bool is_writer;              /* The store has just confirmed that the shard is its writer. */
    bool is_in_manifests;        /* The newest manifest has it as a final mark. */
    bool may_be_read;            /* A query that began before its mark may still be running. */
    bool is_used_by_other_shard; /* After a split, another shard needs the object, or may. */
};
enum block_action { BLOCK_KEEP, BLOCK_COPY, BLOCK_FINALIZE, BLOCK_DELETE };
/* Decides about a copy. Pure. */
enum block_action tide__block_decide(const struct block_facts *facts);
/* Returns whether the place would get a copy if it had none. Pure. */
bool tide__block_is_wanted(struct block_facts facts);
/* Deletes the object `name` if tide__block_decide() says so, and logs why. Returns TIDE_END if it
 * stays. Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__block_delete(struct tide_objects *store, const char *name,
                                                   const struct block_facts *facts,
                                                   struct tide_diag *diag);

/* Returns the facts that follow from the mark of a listed block, for a copy in its home. */
struct block_facts tide__block_facts(const struct block *block);
/* What a replica knows about one block. It points into itself, so it must not be copied. */
struct block_record {
    struct block_facts facts;
    struct tide_block_entry entry; /* Borrows the name from the caller. */
    bool has_entry;                /* The block is live or marked. */
    uint8_t tenant[TIDE_BLOCK_NAME_BYTES_MAX];
};
/* Looks a block up in the replica on this node, which may be behind its leader. */
void tide__block_lookup(struct tide_ingester *ingester, uint32_t shard, const char *name,
                        struct block_record *out);
typedef void (*tide__block_sink)(void *context, const struct block *block);
/* Gives sink each block that the store has to have. The sink runs under state->lock. */
void tide__blocks_list_wanted(struct shard_state *state, tide__block_sink sink, void *context);

/* ---- gc_links.c ---- */

/* What one sweep has learned about the blocks of other shards. Threads: one at a time. */
struct links;
/* Returns NULL if there is no memory. The functions below allow that. */
struct links *tide__links_new(struct tide_ingester *ingester, const _Atomic bool *stop);
void tide__links_free(struct links *links);
enum link_use {
    LINK_UNUSED,  /* No other shard needs the object, and none ever will. */
    LINK_PENDING, /* Another shard has a mark for it that is not due, or did not respond. */
    LINK_LIVE     /* Another shard lists it, and will mark it when it no longer does. */
};
/* Finds out whether other shards use the object of a block, which this shard did not list in this
 * routing epoch. May send requests to them. */
enum link_use tide__links_find(struct links *links, uint32_t shard, uint32_t routing_epoch,
                               const char *name);

/* ---- gc.c ---- */

/* What decides about the marks of one shard. */
struct gc_policy {
    int64_t uptime_ms;
    int64_t deletion_delay_ms;
    /* Restorable marks of at least this age yield to a lack of space. INT64_MAX: none do. */
    int64_t yield_age_ms;
    int64_t query_timeout_ms;
    bool has_remote_readers; /* Other processes may read the blocks. */
    bool is_local;           /* The store is on local disks. */
    bool takes_much_space;   /* The final marks do, compared with the live blocks. */
};
/* Returns whether a restorable mark has waited long enough. Pure. */
bool tide__gc_is_delay_over(const struct gc_policy *policy, struct mark mark);
/* Returns how long a block stays for its readers after it has left the catalog. is_read_here: a
 * query on this node may read it. Pure. */
int64_t tide__gc_reader_wait_ms(const struct gc_policy *policy, struct mark mark,
                                bool is_read_here);

/* A listing of a store, for a sweep. */
struct store_listing {
    uint64_t *hashes; /* These are the hashes of all names, sorted. */
    size_t count, capacity;
    struct links *links;
};
bool tide__listing_has(const struct store_listing *listing, struct tide_slice name);

struct gc_run {
    struct tide_ingester *ingester;
    uint32_t shard;
    bool needs_manifest;                 /* A mark must be in a manifest before it is due. */
    const struct store_listing *listing; /* NULL unless this is a sweep. */
    bool may_delete;                     /* The shard is the writer of the store. */

    /* The result. */
    uint64_t restorable_bytes;
    bool has_more; /* Further marks will be due soon. */
};
/* Makes the marks final whose delay is over. Errors: those of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__gc_finalize(struct gc_run *run);
/* Makes one restorable mark final, whatever its age. Errors: TIDE_ERR_NOT_FOUND, the block has no
 * such mark; TIDE_ERR_CONFLICT, the catalog has just changed; those of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__gc_finalize_block(struct tide_ingester *ingester,
                                                        uint32_t shard, struct tide_slice name);
/* Deletes the objects of the final marks that are due, and drops these marks. Errors with diag:
 * those of the store and of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__gc_delete(struct gc_run *run, struct tide_diag *diag);
/* Returns whether the final marks of a shard take much space. */
bool tide__gc_is_urgent(struct shard_state *state);
/* Sets is_published in those of a state's marked blocks that the newest manifest has given up.
 * Under state->lock. */
void tide__gc_note_published(const struct history *published, const struct catalog *marked);

/* ---- sweep.c ---- */

/* Compares a store with the catalogs of the shards that this node leads. */
struct sweep {
    struct tide_ingester *ingester;
    struct store_listing listing;
    struct tide_buf unlisted; /* Old objects that their shard lacked. A NUL follows each name. */
    uint64_t missing, unreferenced; /* Counted by tide__sweep_shard(). */
    enum tide_err err;
};
/* Lists the store. Call tide__sweep_end() also after an error. Errors with diag: those of the
 * store.
 */
TIDE_CHECK_RESULT enum tide_err tide__sweep_begin(struct sweep *sweep, const _Atomic bool *stop,
                                                  struct tide_diag *diag);
/* Counts and logs the missing blocks and the unreferenced objects of a shard, and deletes its
 * abandoned uploads. is_writer: the shard has been confirmed as the writer since the listing. */
void tide__sweep_shard(struct sweep *sweep, uint32_t shard, bool is_writer);
void tide__sweep_end(struct sweep *sweep);

/* ---- worker.c ---- */

struct store_health {
    enum tide_err err;       /* Why the object store cannot be used, or TIDE_OK. */
    uint64_t blocks_missing; /* The store lacks so many blocks of shards that this node leads. */
};
/* Returns what the worker has found last. Threads: any. */
struct store_health tide__history_health(const struct tide_ingester *ingester);

/* Makes the worker; does nothing without an object store. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__history_new(struct tide_ingester *ingester,
                                                  writer_preparation prepare);
/* Starts its thread. The shards must be open, and the flusher must have made its folder. */
TIDE_CHECK_RESULT enum tide_err tide__history_start(struct tide_ingester *ingester);
/* Stops the thread. The functions below can still be called. */
void tide__history_stop(struct tide_ingester *ingester);
void tide__history_free(struct tide_ingester *ingester);

/* Checks a store with tide__ownership_check(), and logs when flushes pause and resume. Whoever adds
 * blocks calls this, so that manifests follow at once even if the last check has failed. */
TIDE_CHECK_RESULT enum tide_err tide__history_check_store(struct tide_ingester *ingester,
                                                          struct tide_diag *diag);
/* Checks that a shard may add blocks. The first call of a leader compares the shard with
 * the store. Errors with diag: TIDE_ERR_FENCED, it is fenced;
 * TIDE_ERR_FORBIDDEN, the store is read-only; those of tide__writer_step(). */
TIDE_CHECK_RESULT enum tide_err tide__history_check_writer(struct tide_ingester *ingester,
                                                           uint32_t shard, struct tide_diag *diag);
/* Checks that a shard has been compared with the store, so that it lacks none of its blocks. Errors
 * with diag: TIDE_ERR_FENCED, it is fenced; those of tide__writer_step(). */
TIDE_CHECK_RESULT enum tide_err tide__history_check_current(struct tide_ingester *ingester,
                                                            uint32_t shard, struct tide_diag *diag);
/* Returns the role of a shard that this node leads, as far as it is known. */
enum writer_role tide__history_role(struct tide_ingester *ingester, uint32_t shard);
/* Returns whether this node has stored a manifest of a shard from after its last split, if any. */
bool tide__history_has_split(struct tide_ingester *ingester, uint32_t shard,
                             const struct shard_state *state);
/* Returns whether the manifests have all changes of a shard that this node leads. */
bool tide__history_is_published(struct tide_ingester *ingester, uint32_t shard);
/* Returns whether the manifests of a shard that this node leads have the flush with an index as the
 * last one that covers records of a signal. */
bool tide__history_has_flush(struct tide_ingester *ingester, uint32_t shard,
                             enum tide_signal_id signal, uint64_t index);
/* Returns whether a shard may not add blocks, as far as that is known. */
bool tide__history_is_blocked(struct tide_ingester *ingester, uint32_t shard);
/* Returns whether a shard refuses writes, and has found the store released. */
bool tide__history_is_handed_over(struct tide_ingester *ingester, uint32_t shard);
/* Writes the manifest of a shard now, and deletes what is due. Errors with diag:
 * those of tide__history_check_writer(). */
TIDE_CHECK_RESULT enum tide_err tide__history_sync(struct tide_ingester *ingester, uint32_t shard,
                                                   struct tide_diag *diag);
/* Waits a few seconds at most until the present state of a shard is in a manifest. Errors with
 * diag: TIDE_ERR_FENCED, it will never be, because the shard is fenced. */
TIDE_CHECK_RESULT enum tide_err tide__history_await(struct tide_ingester *ingester, uint32_t shard,
                                                    struct tide_diag *diag);
/* Has the earlier manifests of a shard deleted without the deletion delay. */
void tide__history_purge_manifests(struct tide_ingester *ingester, uint32_t shard);
/* Makes the worker sweep the store soon. */
void tide__history_sweep_soon(struct tide_ingester *ingester);

/* ---- requests.c: what operators ask of a shard that this node leads ---- */

struct undelete_result {
    uint64_t blocks, bytes, tombstones;
    uint64_t
        expired_blocks; /* The retention in force would remove them again, so they stay marked. */
    uint64_t missing_blocks; /* Their objects are gone. */
};
/* These have the errors, with diag, of tide__history_check_writer(), tide__history_check_current()
 * and tide__history_edit(). */
TIDE_CHECK_RESULT enum tide_err tide__undelete(struct tide_ingester *ingester, uint32_t shard,
                                               const struct undelete *request,
                                               struct undelete_result *out, struct tide_diag *diag);
/* Has the marked blocks of a tenant deleted now; an empty tenant stands for all. Sets blocks and
 * bytes of the result to those that were restorable. */
TIDE_CHECK_RESULT enum tide_err tide__purge(struct tide_ingester *ingester, uint32_t shard,
                                            struct tide_slice tenant, struct undelete_result *out,
                                            struct tide_diag *diag);
/* Deletes an object that no shard lists. Further error: TIDE_ERR_INVALID, one may need it. */
TIDE_CHECK_RESULT enum tide_err tide__remove_unreferenced(struct tide_ingester *ingester,
                                                          uint32_t shard, const char *name,
                                                          struct tide_diag *diag);

/* ---- legacy_cold_*.c ---- */

/* Does what tide__state_last_manifest() does, with a listing of the shard. That shows if only the
 * key of the store has changed to tiering.store. */
uint64_t tide__known_manifest(struct shard_state *state, struct tide_objects *store,
                              const struct tide_manifest_list *manifests,
                              struct last_manifest *out);
/* Returns whether a manifest may list blocks that were only on the disks of its writer. */
bool tide__is_of_cold_store(const struct tide_ingester *ingester,
                            const History__Description *description);
/* Returns whether the chain is such a one, and the shard has since taken over the hot store. */
bool tide__is_older_than_hot_store(const struct tide_ingester *ingester, const struct chain *chain,
                                   const struct last_manifest *known);

#endif
