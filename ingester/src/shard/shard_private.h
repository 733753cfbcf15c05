/* A shard: its replicated state, and all that the Raft log does to it. This folder is the bottom of
 * the ingester, and calls none of the others (README.md).
 *
 * "The applier" is the thread that applies the log of a shard: the loop thread of its Raft group,
 * or the thread that restores the shard before that. Only the applier changes the state. */
#ifndef TIDE_INGESTER_SHARD_SHARD_PRIVATE_H
#define TIDE_INGESTER_SHARD_SHARD_PRIVATE_H

#include "archive_records_private.h"
#include "catalog_private.h"
#include "command_table_private.h"
#include "kv_private.h"
#include "lineage_private.h"
#include "log_time_private.h"
#include "owner_tables_private.h"
#include "quota_table_private.h"
#include "state_readers_private.h"

#include "tide/base/format.h"
#include "tide/base/map.h"
#include "tide/base/worker.h"
#include "tide/cluster/report.h"
#include "tide/ingester/shard.h"
#include "tide/manifest/manifest.h"
#include "tide/raft/node.h"
#include "tide/signal/block_name.h"
#include "tide/signal/changes.h"

#include "history.pb-c.h"

#include <stdatomic.h>

/* The recent data of one signal and tenant in one shard. It begins with the tenant's first push and
 * ends when nothing is left in memory or in blocks. Reference-counted: the state and all readers
 * have one reference each. */
struct head {
    atomic_uint_fast32_t refs;
    const struct tide_signal *signal;
    struct tide_slice tenant;
    void *data;                 /* The signal's. */
    struct tide_owners *owners; /* The table of its tenant, or NULL. For the applier alone. */
    uint32_t ref_base;          /* See struct tide_head_spec. */
    uint32_t bucket;
    struct head *next; /* In its bucket. */
    bool is_copied;    /* In a retired state: the halves of the split do not need its checkpoint. */
    bool has_blocks;   /* For tide__state_prune(). */
    _Atomic uint64_t written_bytes; /* The pushes that this process has applied have this size.
                                       Relaxed: a statistic. */
    /* For rulers: see head_arrivals.c. Replicas differ in these. */
    pthread_mutex_t arrivals_lock; /* A leaf. Guards the rest. */
    struct tide_arrivals items, results;
    int64_t deleted_ms; /* Wall clock: the last deletion. 0: there was none. */
};

/* Call these after a push has been applied to a head, and before a deletion is, whose head may be
 * NULL. */
void tide__head_note_push(struct head *head, const struct tide_apply *apply);
void tide__head_note_deletion(struct head *head);
/* Gives a head that nobody uses yet what has arrived at the one that it was made of. */
void tide__head_inherit_arrivals(struct head *head, struct head *from);

/* A flush that has begun; see flush_seal.c. */
struct seal {
    uint64_t index;             /* Log index of the seal; 0: there is none. */
    enum tide_signal_id signal; /* One signal is flushed at a time. */
    int64_t cut_ms;             /* Items before this time are flushed. */
    uint64_t deferred_samples;
    /* From this time on, items stay in the heads because their choice among HA replicas is open;
     * 0: none do. It is written under state->lock, and lasts until the next seal. */
    int64_t open_ms;
};

/* The hour in which a change of the retention deletes nothing; see retention_grace.c. */
struct grace {
    bool active;
    struct shard_settings previous; /* What these settings keep stays, too. */
    bool reported;                  /* This process has logged what will be deleted. */
    /* For metrics. Relaxed. */
    _Atomic int64_t left_ms;
    _Atomic uint64_t samples;
    struct tide_buf tenants; /* Some that will lose data, each by tide_buf_bytes(). Needs lock. */
};

/* How a shard has come by its last manifest. */
enum manifest_origin {
    MANIFEST_WRITTEN,    /* It has written that manifest, or has none yet. */
    MANIFEST_RECOVERING, /* It has attached, taken over or been recovered, and written none since.
                          */
    MANIFEST_FOLLOWED    /* It has adopted that manifest as a reader. */
};

#define TIDE__MANIFEST_ATTEMPTS_MAX 16u

/* The last manifest that a shard has written or adopted: the message history.LastManifest. */
struct last_manifest {
    struct tide_manifest_id id;
    enum manifest_origin origin;
    uint32_t epoch; /* The writer epoch of the shard. A split passes it on. */
    uint64_t catalog_index, log_index;
    /* The highest number that the shard had seen in the store when it logged this manifest, and the
     * ones that it has logged in between. They have failed, or are still on their way. */
    uint64_t stored_number;
    struct tide_manifest_id attempts[TIDE__MANIFEST_ATTEMPTS_MAX];
    uint32_t attempt_count;
    struct tide_manifest_id hot_id; /* See tide__manifest_in_tiering_store(). Otherwise zeros. */
};

/* The value of history.LastManifest.tier for the cold store of a version up to 0.4.0. */
#define TIDE__COLD_TIER 1u

/* The time within which an upload is published. Its writer gives up after half of that. */
#define TIDE__UPLOAD_MS TIDE_BLOCK_UNREFERENCED_MS

/* The announced uploads that were not published, the oldest first: see uploads.c. */
struct uploads {
    struct upload {
        uint64_t id;
        int64_t left_ms;  /* The uptime until it expires. */
        bool is_in_doubt; /* Another copy of the shard may have published it. */
    } * list;
    size_t count, capacity;
};

/* Checkpoints have a ref_base for each bucket, so this is part of their format. */
#define TIDE__HEAD_BUCKETS 256u
/* Most series of one tenant in one shard, whatever its limits are. */
#define TIDE__SERIES_MAX 100000000u
/* The limit until the log has settings. Applying the log depends on it, so it must not change. */
#define TIDE__SERIES_MAX_UNSET 10000000u
/* Limit for ref_base. A tenant whose successor would exceed it is kept, even if it is empty. */
#define TIDE__REF_BASE_MAX (UINT32_C(1) << 30)

/* The state of a shard, which is the result of applying its log. A checkpoint holds all of it.
 * Reference-counted: a checkpoint of another replica may replace it while it is read. */
struct shard_state {
    atomic_uint_fast32_t refs;
    const struct tide_ingester *ingester;

    /* The epoch (tide/signal/changes.h) when the shard got this state, or when a tenant was last
     * removed, or blocks of one changed that has no head. Relaxed: the locks of what has changed
     * order it. */
    _Atomic uint64_t epoch;

    /* What the shard owns, and its epoch (tide/signal/routing.h). A split gives the shard a new
     * state. In the old one, it sets the three fields below and then TIDE__EPOCH_RETIRED. */
    struct tide_shard_range range;
    _Atomic uint32_t routing_epoch;
    uint32_t split_shard;
    uint64_t split_position;
    bool split_links;
    _Atomic bool is_copied_ahead; /* The splitter has begun to copy heads. Relaxed: for reports. */

    /* Level 3 in docs/design/locks.md. The applier writes, readers read. Other folders do not take
     * it, but call state_readers_private.h. */
    pthread_rwlock_t lock;
    struct head *heads[TIDE__HEAD_BUCKETS];
    uint32_t ref_bases[TIDE__HEAD_BUCKETS]; /* ref_base of the next tenant in each bucket. */
    uint32_t head_count;
    uint32_t tenant_counts[TIDE_SIGNALS]; /* Heads of each signal. */
    struct catalog blocks, marked;
    struct uploads uploads;
    struct last_manifest manifest;
    struct last_manifest cold_manifest; /* See legacy_cold_store.c. */
    struct lineage lineage;
    /* It changes when the log may have lost entries, and with them the ids of manifests. */
    uint64_t incarnation;
    _Atomic bool refuses_writes; /* A handover has begun: see blocks/handover.c. */
    _Atomic bool is_attaching; /* It has not adopted its first manifest yet, and serves no reads. */
    int64_t selectors_ms; /* The reference time of retention by selector; INT64_MIN: not known. */
    struct kv kv;
    struct quotas quotas;
    struct archive_state archive;

    /* For the applier alone: the loop thread of the shard, or the thread that restores it before
     * that. */
    uint64_t next_index; /* The next item is of this entry of the log, or of a later one. */
    struct {
        uint64_t log_index, catalog_index;
    } last_push; /* For the lineage. */
    /* These two change under lock, so that readers may look at their selectors. */
    struct shard_settings settings;
    struct grace grace;
    struct shard_time time;
    int64_t truncated_ms; /* Time of the log when retention last deleted samples, in steps of ten
                             minutes. */
    struct seal seal;
    struct tide_map owner_tables; /* Its entries are struct owner_table. */
    /* Other threads read these two as hints; see vacuum.c. Relaxed. */
    _Atomic bool has_vacuums;  /* The log has had a VACUUM item. */
    _Atomic bool is_vacuuming; /* A head waits for the next one. */
    /* Other threads read these two as statistics. Relaxed. */
    _Atomic int64_t now_ms; /* time.now_ms. */
    /* now_ms when blocks were published last, or when the first push came; INT64_MIN: neither has
     * happened, or the time was not known. */
    _Atomic int64_t published_ms[TIDE_SIGNALS];
    /* Pushes with samples before this time are rejected for now; INT64_MIN: none are. Relaxed: the
     * log decides. */
    _Atomic int64_t full_before_ms[TIDE_SIGNALS];
};

/* Returns the keys of a tenant that the shard owns. There may be none. */
static inline struct tide_key_range tide__state_keys(const struct shard_state *state,
                                                     struct tide_slice tenant)
{
    return tide_shard_range_keys(&state->range, tide_tenant_hash(tenant));
}

#define TIDE__EPOCH_RETIRED UINT32_MAX

/* Returns whether the state has been split, and will never change again. */
static inline bool tide__state_is_retired(const struct shard_state *state)
{
    return state->routing_epoch == TIDE__EPOCH_RETIRED;
}

/* Returns the last shard that was split from the state, also if it is retired; 0: none. */
static inline uint32_t tide__state_last_child(const struct shard_state *state)
{
    const uint32_t epoch = state->routing_epoch;

    return epoch == TIDE__EPOCH_RETIRED ? state->split_shard : epoch;
}

#define TIDE__CHECKPOINT_NAME_BYTES 64u

/* The descriptor of a checkpoint takes 16 bytes; newer programs may write more into it. */
#define TIDE__DESCRIPTOR_BYTES_MAX 128u

/* One replica of a shard, on this node. */
struct tide_shard {
    struct tide_ingester *ingester;
    uint64_t replica;  /* 0 without a cluster. */
    uint32_t id;       /* From 0; its Raft group is id + 1. */
    bool is_discarded; /* Open only to be destroyed: it restores and applies nothing. */

    /* This leader has proposed a split, and not applied it yet. The new shard may take writes on
     * other nodes already, so reads must not be served from before that entry. */
    _Atomic bool proposes_split;
    /* The settings of the options must be written into the log again. Relaxed. */
    _Atomic bool settings_failed;
    _Atomic bool leads;     /* Relaxed: a hint, since the log decides. */
    _Atomic uint32_t needs; /* First byte of the log item of a newer program before which the shard
                               has stopped; 0: it has not. Relaxed. */
    _Atomic uint64_t term;  /* The term when the leader last changed. Relaxed. */
    uint64_t applied_term;  /* That of the entry that is being applied. For the applier alone. */
    /* The replica has applied all that was acknowledged before this time of tide_clock_mono_ns().
     */
    _Atomic int64_t confirmed_ns;
    /* Its list of blocks has changed since the repair worker last looked. Relaxed. */
    _Atomic bool blocks_changed;
    /* In a cluster: the time that the clocks of most replicas have reached, minus
     * tide_clock_mono_ms(). INT64_MIN: too few clocks are known. Relaxed. */
    _Atomic int64_t clock_offset_ms;
    /* When this process has last completed a deletion as the leader, by tide__clock_now().
     * INT64_MIN: it has not, or the time was not known. Relaxed. */
    _Atomic int64_t deleted_ms[TIDE_SIGNALS];
    _Atomic uint32_t deleted_tenants[TIDE_SIGNALS]; /* The hash of its tenant. Relaxed. */

    /* The pushes that this process has applied have this size. Relaxed. */
    _Atomic uint64_t written_bytes;
    /* Those since the last checkpoint were decompressed to this size. Relaxed. */
    _Atomic uint64_t decompressed_bytes;

    /* For the background worker alone. */
    int64_t clock_told_ms; /* tide_clock_mono_ms() when the time was last written into the log; 0:
                              never. */
    uint64_t clock_term;   /* Raft term of that. */
    int64_t clock_lead_ms; /* By how much the written time was ahead of tide_clock_mono_ms(). */

    struct tide_raft_group *group;
    atomic_uint_fast32_t refs; /* Users of the group, without the ingester itself. */

    pthread_mutex_t state_lock; /* Level 2. Guards the pointer. Only the applier changes it, and
                                   reads it without the lock. */
    struct shard_state *state;

    /* For the applier alone. */
    void *appliers[TIDE_SIGNALS];
    uint64_t client_index;  /* Index of the push that is applied; 0: no client waits for it. */
    struct tide_buf record; /* Temporary memory of archive_backlog.c. */

    pthread_mutex_t freeze_lock; /* Level 1. Held while heads are frozen: each has one snapshot. */

    pthread_mutex_t files_lock; /* Level 2. Guards the fields up to the blank line. */
    uint64_t checkpoint_index;  /* Index of the last checkpoint; 0: none. */
    /* Size of its content. Reports read it without the lock, whose holder may wait for the disk. */
    atomic_uint_fast64_t checkpoint_bytes;
    uint64_t split_index; /* Index of the last split that this process has applied; 0: none. */
    /* The state in a fetched checkpoint that the log does not name yet. */
    struct shard_state *prepared;
    uint64_t prepared_index;
    uint32_t prepared_crc;
    bool leftovers; /* There may be files of other checkpoints than the last. */
    bool unsure;    /* The last checkpoint failed, but the log may name its file after a restart. No
                       file is removed before the next checkpoint. */
    uint64_t digest_index; /* Index of the last digest; 0: none. */
    struct tide_hash128 digest;

    /* What the folders above keep for each replica. Only they see these structs, which begin as all
     * zeros and are freed with the shard. */
    struct replica_part *replica_part;
    /* Is incremented before this node proposes the blocks of a flush whose items are compared, and
     * again when it has the result. So it is odd while items are about to leave the heads. */
    _Atomic uint32_t publications;
    _Atomic int64_t publishing_before_ms; /* The cut of that flush. */
    /* Threads that have read `publications`, and may propose a push that relies on it. */
    _Atomic uint32_t proposers;
    /* Counts the events after which blocks may have items that the heads have not seen on their way
     * there: changes of the leader, and blocks that a restore, an import or an undelete has added.
     */
    _Atomic uint32_t surprises;
    struct blocks_part *blocks_part;
    struct repair_part *repair_part;
    struct service_part *service_part;
};

/* The sequence numbers of the shards' changes; see dirty_shards.c. */
struct changes {
    _Atomic uint32_t last;
    /* The last change of each shard; 0: its group is not quiescent, so it may change at any time.
     */
    _Atomic uint32_t numbers[TIDE_SHARDS_MAX];
};

/* Remembers which changes of the shards a worker has seen. */
struct dirty_tracker {
    int64_t all_ms; /* When it looks at all shards again, by tide_clock_mono_ms(). 0: now. */
    bool all;       /* It is doing so. */
    /* The last change of each shard that it has seen. 0: it looks at the shard again. */
    uint32_t seen[TIDE_SHARDS_MAX];
};

/* Counts the selections that may read blocks; see block_reader_epochs.c. */
struct readers {
    _Atomic uint64_t epoch;
    _Atomic uint64_t counts[2]; /* For the epochs with even and odd numbers. */
};

/* The settings of the configuration as of one reload. They never change. Reference-counted. */
struct desired_settings {
    atomic_uint_fast32_t refs;
    /* Only the fields that tide_ingester_settings_set() changes may be read. */
    struct tide_ingester_options options;
    struct tide_selector_set *selector_set; /* NULL: no tenant has a retention by selector. */
    struct tide_arena *arena;               /* Holds the lists of the options. */
};

/* The sizes of the last fields of struct tide_shard. With 0, the field stays NULL. */
struct part_sizes {
    size_t replica, blocks, repair, service;
};

/* What appliers tell the folders above. These are set before a shard is opened, and may be NULL. */
struct shard_listeners {
    /* The limits on series of a shard have changed. */
    void (*limits_changed)(struct tide_ingester *ingester, uint32_t shard);
    /* A shard that this node leads has applied its retention to its blocks. */
    void (*retention_applied)(struct tide_ingester *ingester);
    /* The catalog of a shard is being changed, under its lock. */
    void (*blocks_changed)(const struct tide_ingester *ingester);
    /* A flush that may evict live series is published in a shard, whoever leads it. */
    void (*evicting)(struct tide_ingester *ingester);
    /* A split has retired the state of a shard. */
    void (*state_retired)(struct tide_ingester *ingester);
};

struct tide_ingester {
    /* ---- These are set while the ingester opens, and then stay. ---- */

    struct tide_ingester_options options; /* As at the start. `desired` has what may be reloaded. */
    struct tide_ingester_cluster cluster; /* A copy of the option. All zeros without a cluster. */
    char *data_dir;
    uint64_t identity_seed;
    uint64_t writer_id; /* Writer records name this installation by it (tide/manifest/writers.h). */
    bool is_attached;   /* Without a cluster: the data directory began on an existing store. */
    struct tide_raft_node *node;
    struct tide_push_sink sink;
    struct tide_catalog catalog;
    void *contexts[TIDE_SIGNALS]; /* From tide_lifecycle_ops.open. */
    struct part_sizes part_sizes;
    struct shard_listeners listeners;

    /* ---- The state of each folder above, which only that folder sees. ---- */

    struct replicas *replicas; /* NULL: no cluster. */
    struct quota_state *quota;
    struct history_worker *history; /* NULL without an object store. */
    struct archive *archive;        /* NULL without an object store. */
    struct blocks_state *blocks;
    struct repair *repair; /* NULL: this node keeps no blocks on its disk. */
    struct service_state *service;
    struct maintenance *maintenance; /* The state of the next worker, which ingester.c has. */
    struct tide_worker *background;

    /* ---- The routing of keys to shards ---- */

    /* In a cluster 0 until the first map. It rises with each split, and in a cluster it includes a
     * shard that is being split off. The next two are set before it. */
    _Atomic uint32_t shard_count;
    uint32_t initial_count;
    struct tide_split_table *splits; /* Without a cluster, only those that its store has had. */
    _Atomic uint32_t complete_count; /* shard_count without a shard that is being split off. */
    /* For each shard: the first of its children that is not durable yet; 0: all are. */
    _Atomic uint16_t pending_children[TIDE_SHARDS_MAX];

    /* ---- The state of this folder ---- */

    pthread_rwlock_t shards_lock; /* Level 1. Guards the pointers and their version. */
    struct tide_shard **shards;   /* NULL: not here. */
    uint64_t shards_version;      /* Rises when a shard is added or taken away. */
    _Atomic uint32_t local_count; /* The shards that are here. Relaxed: a hint. */
    pthread_mutex_t drained_lock; /* Level 2. Guards nothing: it is for waiting. */
    pthread_cond_t drained;       /* The last user of a shard has released it. */
    struct changes changes;
    struct readers readers;
    struct signal_worker *signal_workers; /* A list. */

    pthread_mutex_t settings_lock; /* Level 5; nothing is taken under it. Guards the pointer. */
    struct desired_settings *desired;

    _Atomic uint32_t background_proposals; /* See tide__shard_propose_background(). */
    /* For each shard: it rises with each change that its manifests should get. */
    _Atomic uint32_t history_versions[TIDE_SHARDS_MAX];
    /* Returns whether it has a WAL archive. It is set before a shard is opened, and may be NULL. */
    bool (*has_archive)(struct tide_ingester *ingester);
    /* For each shard: this node has compared it with the store since the start. */
    _Atomic bool is_compared[TIDE_SHARDS_MAX];
    /* Until when its reads wait for that, by tide_clock_mono_ms(). 0: none has come yet. */
    _Atomic int64_t comparison_ms[TIDE_SHARDS_MAX];
    /* When those first comparisons have last got on, by the same clock. Reads then wait again. */
    _Atomic int64_t comparison_progress_ms;
    /* When old samples were last applied, by tide_clock_mono_ms(); 0: never. Relaxed: a hint. */
    _Atomic int64_t backfill_ms;
    /* Retention has deleted so many in shards that this node leads. Relaxed: a statistic. */
    _Atomic uint64_t samples_deleted;

    /* Appliers keep records for the WAL archive. Relaxed: a push without one becomes a gap. */
    _Atomic bool archives;
    /* The size of the records of each signal in all backlogs. Relaxed: it only bounds memory. */
    _Atomic uint64_t backlog_bytes[TIDE_SIGNALS];

    /* ---- Locks that keep the work of several folders apart ---- */

    pthread_mutex_t lock; /* Level 0: held while a checkpoint is taken. */
    /* Level 0. Held by readers from putting blocks into the store until they are published.
     * object_store_migration.c takes it briefly, to wait for them. */
    pthread_rwlock_t publish_lock;

    /* ---- What history/ shares with other folders ---- */

    /* For each shard that this node leads: it may not write to the store. Relaxed: a hint. */
    _Atomic bool is_fenced[TIDE_SHARDS_MAX];
    /* Until when that is taken for open, by tide_clock_mono_ms(). 0: nobody has asked yet. */
    _Atomic int64_t role_open_until_ms[TIDE_SHARDS_MAX];
    pthread_mutex_t ownership_lock; /* Level 0. Held while a store is checked or claimed. */
};

/* Returns whether this node writes items of its own into the log of the shard. In a cluster only
 * the leader does. */
static inline bool tide__shard_proposes(const struct tide_shard *shard)
{
    return shard->ingester->replicas == NULL ||
           atomic_load_explicit(&shard->leads, memory_order_relaxed);
}

/* Notifies the writers of manifests that the shard has something new for them. */
static inline void tide__history_note_change(struct tide_shard *shard)
{
    atomic_fetch_add(&shard->ingester->history_versions[shard->id], 1);
}

/* Notifies them and the repair worker that the list of blocks has changed. */
static inline void tide__catalog_note_change(struct tide_shard *shard)
{
    tide__history_note_change(shard);
    atomic_store_explicit(&shard->blocks_changed, true, memory_order_relaxed);
}

/* ---- read_only.c ---- */

/* Returns whether this process only reads the object stores. Threads: any. */
bool tide__stores_are_read_only(const struct tide_ingester *ingester);

/* ---- data_dir_metadata.c ---- */

/* Sets identity_seed from the file DATA/store, which says what may never change about the
 * directory. Makes the file in a new directory. */
TIDE_CHECK_RESULT enum tide_err tide__data_dir_open(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);

/* Adds the splits that a single process has repeated as a reader to its table, and gets the number
 * of shards with them. Errors with diag: TIDE_ERR_CORRUPT; those of files. */
TIDE_CHECK_RESULT enum tide_err tide__repeated_splits_read(struct tide_ingester *ingester,
                                                           uint32_t *shard_count,
                                                           struct tide_diag *diag);
/* Stores those that lead to a routing. Errors with diag: those of files. */
TIDE_CHECK_RESULT enum tide_err tide__repeated_splits_write(const struct tide_ingester *ingester,
                                                            const struct tide_routing *routing,
                                                            struct tide_diag *diag);

/* The text files of the data directory have a line with their name and version, then lines of a key
 * and a value, then a checksum. */
#define TIDE__TEXT_BYTES 4096u
#define TIDE__SHARDS_MAX_STANDALONE 1024u
/* Replaces the file DATA/name. */
TIDE_CHECK_RESULT enum tide_err tide__text_write(const char *dir, const char *name,
                                                 const char *lines, struct tide_diag *diag);
/* Reads the lines of keys and values, and the checksum; "" when there is no such file. */
TIDE_CHECK_RESULT enum tide_err tide__text_read(const char *dir, const char *name,
                                                char lines[TIDE__TEXT_BYTES],
                                                struct tide_diag *diag);
/* Reads the file `format`. Returns TIDE_END, and the newest level, for a new directory. Errors with
 * diag: TIDE_ERR_CORRUPT; those of tide__text_read() and of tide_format_check(). */
TIDE_CHECK_RESULT enum tide_err tide__format_read(const char *dir, struct tide_format_state *out,
                                                  struct tide_diag *diag);

/* Sets the ingester's writer_id. A process without a cluster has it in a file, which is made if it
 * is missing. Errors with diag: TIDE_ERR_CORRUPT; those of files. */
TIDE_CHECK_RESULT enum tide_err tide__writer_id_open(struct tide_ingester *ingester,
                                                     struct tide_diag *diag);
/* Remembers the store ID of the object store that a process without a cluster uses. */
TIDE_CHECK_RESULT enum tide_err tide__store_id_write(const struct tide_ingester *ingester,
                                                     uint64_t store_id, struct tide_diag *diag);

/* Writes the path of a file in the folder of the shard. */
void tide__shard_path(const struct tide_shard *shard, const char *name, char *path,
                      size_t path_bytes);
/* Writes the file name of the checkpoint at index. */
void tide__checkpoint_name(uint64_t index, char name[TIDE__CHECKPOINT_NAME_BYTES]);

/* The highest version of the cluster map that was followed in this directory; 0: none. */
TIDE_CHECK_RESULT enum tide_err tide__map_version_read(const struct tide_ingester *ingester,
                                                       uint64_t *version, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__map_version_write(const struct tide_ingester *ingester,
                                                        uint64_t version, struct tide_diag *diag);

/* ---- format_level.c: the format level of a store of one process ---- */

/* The level of the store, and its wait for the next one. */
struct format_progress {
    struct tide_format_state state;
    int64_t counted_ms; /* tide_clock_mono_ms() up to which that wait is counted. */
};

/* Puts the level of the store in force. Errors with diag: TIDE_ERR_NEWER, this program does not
 * read it; TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__format_open(const struct tide_ingester *ingester,
                                                  struct format_progress *out,
                                                  struct tide_diag *diag);
/* Begins the next level when it is time. The background thread. */
void tide__format_keep(const struct tide_ingester *ingester, struct format_progress *progress);

/* ---- registry.c ---- */

/* Returns the shard, which stays until tide__shard_release(); NULL if it is not on this node.
 * Threads: any. */
struct tide_shard *tide__shard_use(struct tide_ingester *ingester, uint32_t id);
void tide__shard_release(struct tide_shard *shard);
/* Lets tide__shard_use() find the shard. Its group must be open. */
void tide__shard_register(struct tide_shard *shard);
/* Hides the shard from tide__shard_use(). */
void tide__shard_unregister(struct tide_shard *shard);
/* Waits until the last user of an unregistered shard has released it. */
void tide__shard_drain(struct tide_shard *shard);
/* Frees all shards. The Raft node must be closed. */
void tide__shards_free(struct tide_ingester *ingester);

/* ---- dirty_shards.c ---- */

/* Implements tide_raft_app.quiescent; context is the shard. */
void tide__shard_quiescent(void *context, bool rests);
/* Makes all workers look at the shard again. Call this after a change that does not come from the
 * log. Threads: any. */
void tide__shard_changed(struct tide_shard *shard);
/* Returns whether a shard may have changed since *seen, and updates that. 0: nothing was seen.
 * context is the ingester. Takes no lock. Threads: any. */
bool tide__shard_has_changed(void *context, uint32_t id, uint32_t *seen);
/* Begins a scan of a worker. */
void tide__dirty_begin(struct dirty_tracker *dirty);
/* Returns whether the worker should examine the shard: it may have changed since the last scan, or
 * a full scan is due. Set seen[id] to 0 afterwards if work is left although the shard may not
 * change. */
bool tide__dirty_check(struct dirty_tracker *dirty, struct tide_ingester *ingester, uint32_t id);
/* Returns the shard like tide__shard_use(), but NULL also if the worker can skip it. */
struct tide_shard *tide__dirty_use(struct dirty_tracker *dirty, struct tide_ingester *ingester,
                                   uint32_t id);

/* ---- state.c ---- */

/* Makes the empty state of a new shard, with one reference for the caller. */
TIDE_CHECK_RESULT enum tide_err tide__state_new(const struct tide_ingester *ingester,
                                                struct shard_state **out);
/* Makes the first state of a shard that begins from its manifests, with its range in a routing.
 * `incarnation` is the same on all replicas, and differs from that of any earlier such state. */
TIDE_CHECK_RESULT enum tide_err tide__state_new_attaching(const struct tide_ingester *ingester,
                                                          const struct tide_routing *routing,
                                                          uint32_t shard, uint64_t incarnation,
                                                          struct shard_state **out);
/* Returns whether the shard owns some keys of a tenant, and all of `keys`. */
bool tide__state_owns(const struct shard_state *state, struct tide_slice tenant,
                      struct tide_key_range keys);
struct shard_state *tide__state_ref(struct shard_state *state);
void tide__state_unref(struct shard_state *state); /* NULL is allowed. */
/* ---- head_table.c ---- */

/* Removes the heads that have nothing left, so that they no longer count towards the limit on
 * tenants. For the applier, after it may have removed the last items of a head. */
void tide__state_prune(struct shard_state *state);
/* Invalidates all references that clients have cached, also those that lost replicas have given out
 * after this state. For the applier. */
void tide__state_invalidate_refs(struct shard_state *state);
/* Removes a head. A later one of its tenant could repeat its references, unless ref_bases is
 * raised. */
void tide__state_head_remove(struct shard_state *state, struct head *head);
/* Adds a head for a tenant that has none of this signal: an empty one, or the one in a checkpoint.
 * The caller checks limits, and calls tide__owners_attach(). Errors: those of
 * tide_head_ops.head_new and of tide_checkpoint_ops.checkpoint_read. */
TIDE_CHECK_RESULT enum tide_err tide__state_head_new(struct shard_state *state,
                                                     const struct tide_signal *signal,
                                                     struct tide_slice tenant, struct head **out);
TIDE_CHECK_RESULT enum tide_err
tide__state_head_restore(struct shard_state *state, const struct tide_signal *signal,
                         struct tide_slice tenant, uint32_t ref_base,
                         struct tide_reader *checkpoint, struct tide_diag *diag);
/* Adds the head that tide_split_copy_ops.copy_take makes of a copy of `original`. */
TIDE_CHECK_RESULT enum tide_err tide__state_head_take(struct shard_state *state,
                                                      const struct head *original, void *copy);
/* Returns a head, or NULL. For the applier, or under state->lock. */
struct head *tide__state_head_find(const struct shard_state *state, enum tide_signal_id signal,
                                   struct tide_slice tenant);
/* Does the same and takes a reference for the caller. Threads: any. */
struct head *tide__state_head_use(struct shard_state *state, enum tide_signal_id signal,
                                  struct tide_slice tenant);
struct head *tide__state_head_ref(struct head *head);
/* Sorts heads by tenant and signal. Unlike their order in the table, that is equal on all replicas.
 */
void tide__heads_sort(struct head **heads, size_t count);
void tide__state_head_unref(struct head *head); /* NULL is allowed. */
/* Returns the head after this one, or the first for NULL. For the applier, or under state->lock. */
struct head *tide__state_head_next(const struct shard_state *state, const struct head *head);
#define TIDE__EACH_HEAD(name, state)                                                               \
    for (struct head * (name) = tide__state_head_next(state, NULL); (name) != NULL;                \
         (name) = tide__state_head_next(state, name))
struct tide_head_usage tide__state_head_usage(const struct head *head);
/* Invalidates the cached query results of a time range. */
void tide__state_head_invalidate(const struct head *head, int64_t min_ms, int64_t max_ms);
/* Returns how many series of a tenant count towards the limit for a label. For the applier. */
uint32_t tide__state_series(const struct shard_state *state, struct tide_slice tenant,
                            struct tide_label label);

/* ---- signal_registry.c ---- */

/* Opens the signals of the options. Close them also after an error, when all shards are freed. */
TIDE_CHECK_RESULT enum tide_err tide__signals_open(struct tide_ingester *ingester);
/* Start and stop the threads of tide_ingester_add_worker(). */
void tide__signals_start(struct tide_ingester *ingester);
void tide__signals_stop(struct tide_ingester *ingester);
void tide__signals_close(struct tide_ingester *ingester);
/* Return the signal with an id, or that of a push; NULL if this process does not store it. */
const struct tide_signal *tide__signal(const struct tide_ingester *ingester, uint32_t id);
const struct tide_signal *tide__push_signal(const struct tide_ingester *ingester,
                                            struct tide_slice push);
/* See tide_bulk_ops.bulk_bytes. */
static inline bool tide__is_bulk(const struct tide_signal *signal)
{
    return signal->bulk != NULL;
}

/* ---- shard.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__shard_new(struct tide_ingester *ingester, uint32_t id,
                                                struct tide_shard **out);
/* The group must be closed, and the shard unused. NULL is allowed. */
void tide__shard_free(struct tide_shard *shard);
/* Returns the state of the shard, with a reference for the caller. Threads: any. */
struct shard_state *tide__shard_state(struct tide_shard *shard);
/* Returns whether the shard has no data of any tenant. Threads: any. */
bool tide__shard_is_empty(struct tide_shard *shard);
/* Replaces the state and takes over the reference to the new one. For the applier. */
void tide__shard_state_set(struct tide_shard *shard, struct shard_state *state);

/* The context of tide__applier_call(). */
struct applier_use {
    struct tide_shard *shard;
    struct shard_state *state;
    const struct tide_worker *worker; /* That of the calling thread. */
    bool needs_live;                  /* The state must not be retired. */
    bool needs_freeze;                /* The state must not be in a vacuum. */
};
/* Implements tide_applier_call.call. Returns TIDE_ERR_CANCELED if the shard has another state or
 * the worker is stopping, and if the state is not as needed. */
enum tide_err tide__applier_call(void *context, void (*fn)(void *argument), void *argument);

/* ---- apply.c ---- */

/* Returns the callbacks for the Raft group of the shard. */
struct tide_raft_app tide__shard_app(struct tide_shard *shard);
/* Returns the time before which items count as a backfill: their partition is due for a flush. */
int64_t tide__backfill_before(const struct tide_ingester *ingester,
                              const struct tide_signal *signal, int64_t clock_ms);

/* ---- propose.c ---- */

/* Appends a command: its kind, and a message of proto/store.proto. */
void tide__item_write(uint8_t kind, const void *message, struct tide_buf *out);
/* Returns TIDE_ERR_INVALID if replicas could not read the message of an item, and would stop at it:
 * one that came from outside may be denser than it was there. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__item_check(struct tide_slice item);
/* Returns the type of the message in a command of this kind; NULL: there is no such kind. */
const ProtobufCMessageDescriptor *tide__item_type(uint8_t kind);
/* Delivers the result of a proposal, and frees its token. NULL is allowed. */
struct push_token;
void tide__proposal_done(struct push_token *token, uint64_t index,
                         const struct tide_push_result *result);
/* Proposes a push like tide__shard_propose(), but may hold it back until tide_raft_flush(). */
void tide__shard_propose_more(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                              void *done_context);

/* Proposes a push or another item. Calls done once. If the item was applied, *index is its log
 * index by then; index may be NULL. */
void tide__shard_propose(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                         void *done_context, uint64_t *index);
/* Does the same for a command that no caller waits for, so that idle checks do. done may be NULL.
 */
void tide__shard_propose_background(struct tide_shard *shard, struct tide_buf *item,
                                    tide_push_done done, void *done_context);
/* Proposes an item and waits for the outcome. index may be NULL. */
TIDE_CHECK_RESULT enum tide_err tide__shard_propose_wait(struct tide_shard *shard,
                                                         struct tide_buf *item, uint64_t *index);

/* ---- compressed_push.c ---- */

/* Works like tide__shard_propose_more() for an item with a push, which it compresses if it can. */
void tide__shard_propose_push(struct tide_shard *shard, struct tide_buf *item, tide_push_done done,
                              void *done_context);
/* Fills an empty buffer with the push in an item that begins with TIDE__ITEM_COMPRESSED. For the
 * applier. Errors: TIDE_ERR_NOT_FOUND and TIDE_ERR_CORRUPT, as of tide_reference_ops.decompress. */
TIDE_CHECK_RESULT enum tide_err tide__push_decompress(struct tide_shard *shard,
                                                      struct tide_slice item, struct tide_buf *out);

/* ---- apply_commands.c ---- */

/* Applies an item that is not a push. *outcome: the result for its proposer. Errors:
 * TIDE_ERR_CORRUPT, nothing has changed; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__item_apply(struct tide_shard *shard, uint64_t index,
                                                 struct tide_slice item, enum tide_err *outcome);
/* Returns whether the options specify other settings than those in force. For the applier, or
 * before the first push. */
bool tide__shard_settings_differ(const struct tide_shard *shard);
/* Writes the settings of the options into the log. They decide about all later pushes. */
void tide__shard_settings_propose(struct tide_shard *shard);
/* Sets published_ms for signals that have heads but no flush yet, once the time is known. */
void tide__published_begin(struct shard_state *state);

/* ---- log_time_proposal.c ---- */

/* Returns the time by this machine's clock, or in a cluster by those of most replicas; INT64_MIN:
 * too few clocks are known. Threads: any. */
int64_t tide__clock_now(const struct tide_shard *shard);
/* Writes the time into the shard's Raft log, passed_ms after it was last written. */
void tide__clock_propose(struct tide_shard *shard, int64_t passed_ms);
/* Does the same if this node leads the shard: at once when leadership is new or the clock was set
 * back or if `now` is set, else once a minute. Returns false if that was not possible yet because
 * the time is not known. For the background worker. */
bool tide__clock_propose_due(struct tide_shard *shard, bool now);
/* Logs jumps of this machine's clock. *last_offset_ms, which begins as 0, remembers the wall clock
 * minus the monotonic one. */
void tide__clock_watch(int64_t *last_offset_ms);

/* ---- retention.c ---- */

/* Returns the time before which samples of the tenant are rejected, given what the clock shows;
 * INT64_MIN: all are kept. A clock that is behind the time of the Raft log rejects no samples that
 * are young by the log. */
int64_t tide__retention_oldest(const struct shard_state *state, enum tide_signal_id signal,
                               struct tide_slice tenant, int64_t clock_ms);
/* Deletes samples that retention no longer keeps. Does nothing within ten minutes of the last time.
 */
TIDE_CHECK_RESULT enum tide_err tide__retention_apply(struct tide_shard *shard);
/* Deletes blocks that retention no longer keeps. */
void tide__retention_blocks(struct tide_shard *shard);
/* Returns the size limit in force for all shards of a tenant together; 0: there is none. For the
 * applier, or with the lock of the state. */
uint64_t tide__retention_total_size(const struct shard_state *state, enum tide_signal_id signal,
                                    struct tide_slice tenant);
/* Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__apply_expire(struct tide_shard *shard,
                                                   const Store__Expire *cut);

/* Samples are deleted in steps of this length. Between two steps retention costs nothing. */
#define TIDE__RETENTION_STEP_MS 600000
/* Returns the last step; INT64_MIN: the time is not known. */
int64_t tide__retention_step(int64_t now_ms);

/* ---- retention_grace.c ---- */

/* Puts new settings in force, and begins, continues or ends the grace period. Takes over settings.
 * For the applier. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__grace_settings_set(struct tide_shard *shard,
                                                         struct shard_settings *settings);
/* Begins a grace period for what other settings keep, if those in force would delete some of it.
 * For the applier. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__grace_begin(struct tide_shard *shard,
                                                  const struct shard_settings *previous);
/* Ends the grace period if its time is over. For the applier, after the time has advanced. */
void tide__grace_advance(struct tide_shard *shard);
/* Begins a grace period in which the size limits of a tenant delete nothing, if it has any. For the
 * applier. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__grace_suspend_size_limits(struct shard_state *state,
                                                                struct tide_slice tenant);
/* Divides owners and quotas between the two states that a split makes, and suspends the size limits
 * of a tenant that is in both. They have their own ranges, heads and catalogs, and otherwise equal
 * content. No other thread knows them yet. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__limits_split(struct shard_state *parent,
                                                   struct shard_state *child);
/* Appends the metrics of the grace periods of all shards. */
void tide__grace_print(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- retention_selectors.c: retention by selector ---- */

/* Copies the selectors of the options. *out is NULL if there are none. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err
tide__selector_retention_new(const struct tide_ingester_options *options,
                             struct tide_selector_set **out);
/* Returns the selectors in force with a reference for the caller; NULL: there are none. */
struct tide_selector_set *tide__selector_retention_use(struct tide_ingester *ingester);
void tide__selector_retention_unref(struct tide_selector_set *selector_set); /* NULL is allowed. */
/* Returns the selectors, which are borrowed. selector_set may be NULL. */
struct selector_table tide__selector_retention_table(const struct tide_selector_set *selector_set);
/* Returns a hash of the selectors of the options; 0: there are none. */
uint64_t tide__selector_retention_hash(struct tide_ingester *ingester);
/* Advances the tombstones of a shard to the time in its log. For the applier. */
void tide__selector_retention_advance(struct tide_shard *shard);
/* Gives sink the tombstones that follow from the selectors, for a tenant that has blocks, if they
 * hide samples from min_ms on. An empty tenant stands for all. selector_set may be NULL. Under
 * state->lock. */
void tide__selector_retention_list(const struct tide_selector_set *selector_set,
                                   const struct shard_state *state,
                                   const struct catalog_filter *filter,
                                   const struct tide_catalog_sink *sink);

/* ---- unreadable_entries.c ---- */

/* Implements tide_raft_app.readable and .skipped; context is the shard. */
bool tide__item_readable(void *context, struct tide_slice item);
void tide__entry_skipped(void *context, uint64_t index, struct tide_slice bytes);
/* Returns whether the shard has stopped before an entry that this program cannot apply. Threads:
 * any. */
bool tide__shard_has_stopped(const struct tide_shard *shard);

/* ---- settings_desired.c ---- */

/* Makes a copy of the options the desired settings. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__desired_settings_set(struct tide_ingester *ingester,
                           const struct tide_ingester_options *options);
/* Returns the settings of the last reload, with a reference for the caller. Threads: any. */
struct desired_settings *tide__desired_settings_use(struct tide_ingester *ingester);
void tide__desired_settings_unref(struct desired_settings *desired); /* NULL is allowed. */
/* Returns them as the settings of a shard, which borrow from `desired`. Their sizes are those of
 * all shards together. */
struct shard_settings tide__desired_shard_settings(const struct tide_ingester *ingester,
                                                   const struct desired_settings *desired);
/* Appends the settings of the options in the form that they have in the log. */
void tide__desired_settings_write(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- flush_seal.c ---- */

/* Returns the time before which items of the signal are being flushed; INT64_MIN: none are. */
int64_t tide__sealed_before(const struct shard_state *state, enum tide_signal_id signal);
/* Returns whether each replica keeps the blocks of this time on its disk. */
bool tide__time_is_recent(int64_t ts_ms);
/* Returns a time from which on no block of the shard has an item. Threads: any. */
int64_t tide__flushed_before(struct tide_shard *shard, enum tide_signal_id signal);
/* Returns whether pushes with such items must be rejected until the flush has ended. */
bool tide__defer_is_full(const struct shard_state *state);
/* Notes that a push was rejected for this reason, so that others are rejected before the log. */
void tide__defer_rejected(struct shard_state *state);
/* Apply items about blocks. *outcome: the result for the proposer. Errors: as
 * tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_seal(struct tide_shard *shard, uint64_t index,
                                                 const Store__Seal *seal);
TIDE_CHECK_RESULT enum tide_err tide__apply_vacuum(struct tide_shard *shard,
                                                   const Store__Vacuum *vacuum);
TIDE_CHECK_RESULT enum tide_err tide__apply_publish(struct tide_shard *shard,
                                                    const Store__Publish *publish,
                                                    enum tide_err *outcome);
TIDE_CHECK_RESULT enum tide_err
tide__apply_replace(struct tide_shard *shard, const Store__Replace *change, enum tide_err *outcome);

/* ---- vacuum.c ---- */

/* The budget of a step that ends the vacuum. Other steps have tide_knobs.vacuum_step_cost. Items
 * that begin a vacuum take the first step themselves, so all replicas must have the same number. */
#define TIDE__VACUUM_ALL INT64_MAX

/* Continues the vacuums of the heads. For the applier. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__vacuum(struct shard_state *state, int64_t budget);
/* Returns whether the shard waits for a VACUUM item. Threads: any. */
bool tide__shard_is_vacuuming(struct tide_shard *shard);
/* Proposes one step, and waits for it. Errors: those of the log. */
TIDE_CHECK_RESULT enum tide_err tide__vacuum_propose(struct tide_shard *shard);

/* ---- split.c ---- */

enum split_measure { SPLIT_BY_BYTES, SPLIT_BY_SERIES, SPLIT_BY_STORED_BYTES, SPLIT_BY_BLOCKS };
/* Returns the position that divides the shard most evenly without cutting a small tenant; 0: there
 * is none. Threads: any. */
uint64_t tide__split_position(struct shard_state *state, enum split_measure measure);
/* Gives sink, which may be NULL, the blocks that have keys from a position on, and returns the hash
 * of their names. Sink also gets the restorable ones. For the applier, or under state->lock. */
uint64_t tide__split_blocks(const struct shard_state *state, uint64_t position,
                            const struct tide_catalog_sink *sink);
/* Retires the state. *outcome: TIDE_ERR_CONFLICT if other blocks were copied than are needed now,
 * or during a vacuum. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err
tide__apply_split(struct tide_shard *shard, const Store__Split *split, enum tide_err *outcome);
/* Returns the range of one half of a split at a position. */
struct tide_shard_range tide__split_range(const struct shard_state *state, uint64_t position,
                                          bool upper);
/* Turns a copy of the retired state of a shard into its next state, or with `upper` into the first
 * one of the new shard. tide__limits_split() completes both. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_CORRUPT. Threads: one for each half. */
TIDE_CHECK_RESULT enum tide_err tide__split_half(const struct shard_state *whole, uint32_t shard,
                                                 bool upper, struct shard_state *half);

/* ---- history_state.c ---- */

/* A message history.LastManifest with the parts that it refers to. It must not be copied. */
struct last_manifest_message {
    History__LastManifest message;
    History__ManifestId id;
    uint64_t attempt_numbers[TIDE__MANIFEST_ATTEMPTS_MAX];
    uint64_t attempt_chains[TIDE__MANIFEST_ATTEMPTS_MAX];
};
void tide__last_manifest_to_message(const struct last_manifest *last,
                                    struct last_manifest_message *room);
/* Returns whether the message is valid, and only then sets *out. */
bool tide__last_manifest_from_message(const History__LastManifest *message,
                                      struct last_manifest *out);
/* *outcome: TIDE_ERR_CONFLICT if the item is outdated. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_last_manifest(struct tide_shard *shard, uint64_t index,
                                                          const History__LastManifest *message,
                                                          enum tide_err *outcome);
TIDE_CHECK_RESULT enum tide_err tide__apply_edit(struct tide_shard *shard,
                                                 const History__Edit *edit, enum tide_err *outcome);
/* Appends a message history.State. For the applier. */
void tide__history_state_write(struct shard_state *state, struct tide_buf *out);
/* Reads it into a state that has its catalog already. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err
tide__history_state_restore(struct shard_state *state, uint32_t shard, struct tide_slice bytes);

/* ---- uploads.c. The applier changes the list under state->lock. ---- */

/* These add an upload, unless its id is 0 or on the list. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__uploads_add(struct uploads *uploads, struct upload upload);
TIDE_CHECK_RESULT enum tide_err tide__uploads_add_message(struct uploads *uploads,
                                                          const History__Upload *message);
/* Returns whether a publication may name this upload. It may always name 0, which is none. */
bool tide__uploads_may_publish(const struct uploads *uploads, uint64_t id);
/* Takes such an upload off the list. */
void tide__uploads_publish(struct uploads *uploads, uint64_t id);
void tide__uploads_advance(struct uploads *uploads, int64_t passed_ms);
/* Notes that another copy of the shard may have published any upload on the list. */
void tide__uploads_doubt(struct uploads *uploads);
enum upload_state tide__uploads_state(const struct uploads *uploads, uint64_t id);
/* Appends the list as a part of a message history.State. */
void tide__uploads_write(const struct uploads *uploads, struct tide_buf *out);
void tide__uploads_deinit(struct uploads *uploads);

/* ---- kv.c ---- */

/* Returns whether the manifests have the KV entry with this key. */
bool tide__kv_key_is_durable(const struct tide_ingester *ingester, struct tide_slice key);

/* Applies an item that writes a KV entry. *outcome: TIDE_ERR_CONFLICT if it has changed;
 * TIDE_ERR_LIMIT if the shard has too many. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_put(struct tide_shard *shard, uint64_t index,
                                                const Store__Put *put, enum tide_err *outcome);

/* ---- signal_registry.c ---- */

/* Returns whether a leader may work on running totals (tide_total_ops). Those of a snapshot would
 * contradict what the store has since, and its adoption ends them. */
bool tide__shard_may_total(const struct tide_shard *shard);

/* ---- delete.c ---- */

/* Applies a deletion; the kind of its item says what it is for. *outcome: the result for the
 * proposer. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_deletion(struct tide_shard *shard, uint8_t kind,
                                                     const Store__Deletion *deletion,
                                                     enum tide_err *outcome);
/* Deletes the items of a tombstone in the shard's heads alone, and waits for that. Errors: those of
 * tide_deletion_ops.delete_plan and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__delete_in_heads(struct tide_shard *shard,
                                                      const struct tide_tombstone *t);
/* Does the same, but only before lineage.written_from_ms, as that is when a step is applied.
 * Errors: also TIDE_ERR_CONFLICT, this is no longer the last tenure. */
TIDE_CHECK_RESULT enum tide_err tide__delete_old_items(struct tide_shard *shard, uint64_t tenure,
                                                       const struct tide_tombstone *t);
/* Refuses what tide_ingester_delete() would, before anything is done for it. Errors, with diag:
 * TIDE_ERR_INVALID, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__deletion_check(struct tide_ingester *ingester, uint32_t id,
                                                     const struct tide_tombstone *tombstone,
                                                     struct tide_diag *diag);
/* Writes the item of a deletion in all keys. */
void tide__deletion_write(uint8_t kind, const struct tide_tombstone *t, struct tide_buf *item);

/* ---- block_reader_epochs.c ---- */

/* Counts a selection that may read blocks. Returns its epoch, for tide__readers_end(). */
uint64_t tide__readers_begin(struct readers *readers);
void tide__readers_end(struct readers *readers, uint64_t epoch);
/* Returns whether there are such selections now. */
bool tide__readers_any(struct readers *readers);
/* Returns whether all selections have ended that began in this epoch or before. */
bool tide__readers_gone(struct readers *readers, uint64_t epoch);

/* ---- memory_estimate.c ---- */

/* Returns what the memory policy has decided for the process. Threads: any. */
struct tide_memory_decision tide__memory(const struct tide_ingester *ingester);
/* Return about how much memory the work takes beside the heads. Threads: any. */
uint64_t tide__flush_memory_bytes(struct shard_state *state, const struct tide_signal *signal);
uint64_t tide__checkpoint_memory_bytes(struct shard_state *state);
uint64_t tide__split_memory_bytes(struct shard_state *state);

/* ---- checkpoint_write.c ---- */

#define TIDE__CHECKPOINT_MAGIC "TIDECKPT"
#define TIDE__CHECKPOINT_VERSION 2u
#define TIDE__CHECKPOINT_PREFIX "checkpoint-"

/* Appends all that a checkpoint holds beside the tenants: a State and a Catalog, each behind its
 * length. history is a message history.State. Without it, equal states give equal bytes. The
 * applier. */
void tide__state_write(const struct shard_state *state, uint32_t shard, uint64_t index,
                       struct tide_slice history, struct tide_buf *out);
/* Writes a checkpoint file of a state that does not change meanwhile, and fills its descriptor.
 * half is NULL, or one half of a split. The file then lacks the heads that are marked as copied,
 * may lack other keys, and is not synced. */
TIDE_CHECK_RESULT enum tide_err
tide__checkpoint_save(struct shard_state *state, uint32_t shard, uint64_t index,
                      const struct tide_shard_range *half, const char *path,
                      Store__CheckpointDescriptor *descriptor, struct tide_diag *diag);
/* Writes a checkpoint of the shard's state at its applied index and drops the log before it. Does
 * nothing while the shard is being split. Returns TIDE_ERR_BUSY during a vacuum. Under
 * ingester->lock. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_take(struct tide_shard *shard,
                                                      struct tide_diag *diag);

/* ---- checkpoint_read.c ---- */

/* Reads the descriptor of a checkpoint. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__descriptor_read(struct tide_slice bytes,
                                                      Store__CheckpointDescriptor *out);

/* Implements tide_raft_app.restore; context is the shard. */
enum tide_err tide__checkpoint_restore(void *context, uint64_t index, struct tide_slice descriptor,
                                       struct tide_diag *diag);
/* Gets the highest index of the checkpoints in the shard's directory, or 0. Call it before the
 * group is opened, so that a failure can be retried. Errors with diag: TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_newest(const struct tide_shard *shard,
                                                        uint64_t *out, struct tide_diag *diag);
/* Returns TIDE_ERR_CORRUPT if that checkpoint is newer than the end of the log: then the log has
 * lost entries. Must run before the sweep, which would delete the file. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_check(const struct tide_shard *shard,
                                                       uint64_t newest, uint64_t last_index,
                                                       struct tide_diag *diag);
#define TIDE__FETCHED_PREFIX "fetched-"
/* Writes the path of a fetched checkpoint, which it has until the log names it. */
void tide__fetched_path(const struct tide_shard *shard, uint64_t index, char *path,
                        size_t path_bytes);
/* Reads the plain file at path into a new state, if it fits the descriptor. Errors with diag:
 * TIDE_ERR_CORRUPT, also for an unreadable sector; TIDE_ERR_NEWER, it is intact, but has an unknown
 * version or signal; TIDE_ERR_NOT_FOUND, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_read(const struct tide_shard *shard,
                                                      uint64_t index,
                                                      const Store__CheckpointDescriptor *descriptor,
                                                      const char *path, struct shard_state **out,
                                                      struct tide_diag *diag);
/* Removes checkpoint files that the log does not name, and their fragments: a crash or a newer
 * checkpoint has left them. fetched: also fetched files; then nothing may be under way. Under
 * ingester->lock, or before the shard can be used. */
void tide__checkpoint_cleanup(struct tide_shard *shard, bool fetched);

/* ---- query_pinning.c ---- */

/* One shard of a struct tide_pinned. */
struct tide_pin {
    uint32_t shard;
    struct shard_state *state;
    struct head *head; /* NULL: the tenant has none here. */
    struct catalog_read read;
};

/* Confirms that this node leads a shard, and gets its state with a reference for the caller, even
 * if it is attaching. Errors with diag: those of tide_ingester_pin(). */
TIDE_CHECK_RESULT enum tide_err tide__confirmed_state(struct tide_ingester *ingester,
                                                      uint32_t shard, struct shard_state **out,
                                                      struct tide_diag *diag);
/* Does the same on any replica, within timeout_ms. A follower first applies all that its leader has
 * committed. */
TIDE_CHECK_RESULT enum tide_err tide__current_state(struct tide_ingester *ingester, uint32_t shard,
                                                    int64_t timeout_ms, struct shard_state **out);

/* ---- state_hash.c ---- */

/* Computes the digest of the whole state. For the applier, so that nothing changes in the meantime.
 */
TIDE_CHECK_RESULT enum tide_err tide__digest(struct shard_state *state, struct tide_hash128 *out);

/* ---- legacy_cold_store.c ---- */

/* Returns the last manifest of a shard in tiering.store. If that is one of its time as a cold
 * store, the next one must also follow hot_id, in its number and its epoch. Under state->lock. */
struct last_manifest tide__manifest_in_tiering_store(const struct shard_state *state);

#endif
