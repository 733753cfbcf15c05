/* The parts of the ingester: opening and closing (ingester.c), its store file (data_dir.c), which
 * shards are here (registry.c) and which of them have changed (dirty.c), one shard and how it
 * applies its log (shard.c, new_series.c, commands.c), what applying makes (state.c) under which
 * rules (settings.c, settings_desired.c), its checkpoint files (checkpoint.c, checkpoint_read.c),
 * and reading over all shards (pin.c, source.c, series_set.c). In a cluster also: replicas that
 * come and go (lifecycle.c), what a leader does about its members (membership.c, reconcile.c,
 * leadership_transfer.c), which pushes of others it takes (push_check.c), checkpoints of others
 * (checkpoint_fetch.c), reports (report.c), digests (digest.c). What leaves the heads: the list of
 * blocks (catalog.c), how the log changes it (deferred.c), who builds them (flush.c), what is
 * deleted (delete.c, delete_regex.c), what is taken while memory is short (admission.c) and while
 * queries run (throttle.c), what merges them sees (compaction.c), whose the object store is
 * (ownership.c), and what is removed there (gc.c), and what is copied from a former one
 * (migration.c). What services keep here (kv.c), and results of rules, which may change
 * (overwrite.c), limits of series (quota_private.h). Series with several senders: which samples
 * count (ha_tracker.c), what is left of a push (ha_dedup.c). repair_private.h has the parts that
 * look after the blocks on the disk of a cluster's node.
 */
#ifndef TIDE_INGESTER_SHARD_SHARD_PRIVATE_H
#define TIDE_INGESTER_SHARD_SHARD_PRIVATE_H

#include "catalog_private.h"
#include "kv_private.h"
#include "log_time_private.h"
#include "metrics/ha_private.h"
#include "quota/quota_private.h"
#include "service/disk_forecast_private.h"

#include "tide/base/format.h"
#include "tide/base/worker.h"
#include "tide/block/name.h"
#include "tide/cluster/report.h"
#include "tide/head/exemplars.h"
#include "tide/head/head.h"
#include "tide/head/metadata.h"
#include "tide/ingester/ingester.h"
#include "tide/raft/node.h"

#include <pthread.h>
#include <stdatomic.h>

/* Samples that came with a time before the seal; see deferred.c. Reference-counted, since a
 * checkpoint may still read them. */
struct deferred {
    atomic_uint_fast32_t refs;
    struct tide_head *head;
};

/* What a tenant has for single series, beside their samples. Checkpoints have this order. */
enum tenant_table {
    TABLE_MERGED, /* Series that several senders write: ha_tracker.c. */
    TABLE_DELTAS, /* Sums of deltas: deltas.c. */
    TABLE_IDLE,   /* Series that stay without samples: idle.c. */
    TENANT_TABLES
};

/* The data of one tenant in one shard. It begins with the first push of the tenant and ends when
 * nothing is left in memory or in blocks. Reference-counted: the state and all readers have one
 * each. */
struct tenant {
    atomic_uint_fast32_t refs;
    struct tenant *next; /* In its bucket. */
    struct tide_slice name;
    /* The log counts the references of the head from here. A tenant that comes again gets a higher
     * one, since distributors may remember its old references. */
    uint32_t ref_base;
    bool in_blocks; /* For tide__state_prune(). */
    struct tide_head *head;
    /* NULL, which is an empty store, until the applier gets the first exemplar or metadata. Any
     * thread may read the pointers; their order is the default one, because that happens rarely. */
    _Atomic(struct tide_exemplars *) exemplars;
    _Atomic(struct tide_metadata_table *) metadata;
    struct deferred *deferred;                 /* For the applier alone; NULL: there are none. */
    struct series_table tables[TENANT_TABLES]; /* For the applier alone. */
};

/* Samples that are on their way into blocks. */
struct seal {
    uint64_t index; /* Log index of the seal; 0: there is none. */
    int64_t cut_ms; /* Samples before it. */
    uint64_t deferred_samples;
};

/* The hour in which a change of the retention deletes nothing; see retention_grace.c. */
struct grace {
    bool active;
    struct shard_rules previous; /* What these rules keep stays, too. */
    bool reported;               /* This process has logged what will be deleted. */
    /* For metrics. Relaxed. */
    _Atomic int64_t left_ms;
    _Atomic uint64_t samples;
};

#define TENANT_BUCKETS 256u
/* Limit for ref_base. A tenant whose successor would exceed it is kept, even if it is empty. */
#define TIDE__REF_BASE_MAX (TIDE_PUSH_NEW / 2)

/* The state of a shard, which is the result of applying its log. A checkpoint holds all of it.
 * Reference-counted: a checkpoint of another replica may replace it while it is read. */
struct shard_state {
    atomic_uint_fast32_t refs;
    uint32_t exemplars_max;             /* Limit for one tenant. */
    struct tide_chunk_file *chunk_file; /* That of the ingester. */

    /* The moment (tide/signal/changes.h) when the shard got this state, or when a tenant was last
     * removed, or blocks of one changed that has no head. Relaxed: the locks of what has changed
     * order it. */
    _Atomic uint64_t moment;

    pthread_rwlock_t tenants_lock; /* Level 3 in docs/LOCKS.md. The applier writes, readers read. */
    struct tenant *tenants[TENANT_BUCKETS];
    uint32_t ref_bases[TENANT_BUCKETS]; /* ref_base of the next tenant in each bucket. */
    uint32_t tenant_count;
    struct blocks blocks;
    int64_t standing_ms; /* The time by which retention by selector goes; INT64_MIN: not known. */
    struct documents documents;
    struct quotas quotas;

    /* For the applier alone: the loop thread of the shard, or the thread that restores it before
     * that. */
    uint64_t next_index; /* The next item is of this entry of the log, or of a later one. */
    /* These two change under tenants_lock, so that readers may look at their selectors. */
    struct shard_rules rules;
    struct grace grace;
    struct shard_time time;
    int64_t truncated_ms; /* Time of the log when retention last deleted samples, in steps of ten
                             minutes. */
    struct seal seal;
    /* Other threads read these two as statistics. Relaxed. */
    _Atomic int64_t now_ms; /* time.now_ms. */
    /* now_ms when blocks were published last, or when the first push came; INT64_MIN: neither has
     * happened, or the time was not known. */
    _Atomic int64_t published_ms;
    /* Pushes with samples before this time are refused for now; INT64_MIN: none are. Relaxed: the
     * log decides. */
    _Atomic int64_t full_before_ms;
};

#define TIDE__CHECKPOINT_NAME_BYTES 64u

/* A manifest takes 16 bytes; newer programs may write more into it. */
#define TIDE__MANIFEST_BYTES_MAX 128u

/* A checkpoint of another replica that this replica needs. */
struct fetch {
    uint64_t ticket;
    uint64_t from; /* A replica. */
    uint64_t index;
    uint8_t manifest[TIDE__MANIFEST_BYTES_MAX];
    size_t manifest_bytes; /* 0: it was too long. */
};

/* The last change in the number of a shard's old samples. */
struct due_wait {
    uint64_t samples;   /* Their number when it last changed considerably. */
    int64_t changed_ms; /* Monotonic time of that change. */
};

/* One replica of a shard, on this node. */
struct shard {
    struct tide_ingester *ingester;
    uint64_t replica; /* 0 without a cluster. */
    uint32_t id;      /* From 0; its Raft group is id + 1. */
    bool doomed;      /* Open only to be destroyed: it restores and applies nothing. */

    /* The rules of the options must be written into the log again. Relaxed. */
    _Atomic bool rules_failed;
    _Atomic bool leads;     /* Relaxed: a hint, since the log decides. */
    _Atomic uint32_t needs; /* First byte of the log item of a newer program before which the shard
                               has stopped; 0: it has not. Relaxed. */
    /* The checkpoint that is being fetched is no longer needed. Relaxed. */
    _Atomic bool fetch_stop;
    _Atomic uint64_t term; /* The term when the leader last changed. Relaxed. */
    /* Its list of blocks has changed since the keeper last looked. Relaxed, like the next three,
     * which say what this node lacks and how much of that no node has. */
    _Atomic bool blocks_changed;
    _Atomic uint64_t lacking_blocks, lacking_bytes, lost_blocks;
    /* In a cluster: the time that the clocks of most replicas have reached, minus
     * tide_clock_mono_ms(). INT64_MIN: too few clocks are known. Relaxed. */
    _Atomic int64_t clock_offset_ms;

    /* While the store of blocks is being changed, for reports. Marks are those of the former store.
     */
    struct {
        _Atomic uint64_t counted; /* The mark for which the next two fields were counted. */
        _Atomic uint64_t blocks_left, bytes_left;
        _Atomic uint64_t done; /* The mark of the last store that is no longer needed. */
    } copying;

    int64_t archived_ms; /* tide_clock_mono_ms() when this node last moved its samples into blocks;
                            0: never. Guarded by archive.lock, like the next two. */
    struct due_wait due_wait;
    int64_t sealed_ms; /* Time of the log when tide__seal_is_abandoned() first saw the seal; 0:
                          there was none. */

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

    pthread_mutex_t weigh_lock; /* Level 2. Guards the fields up to the blank line. */
    int64_t weigh_ms;           /* tide_clock_mono_ms() until which large_bytes is valid. */
    uint64_t large_bytes;       /* Tenants with at least this much in memory are large. */

    /* For the applier alone. */
    struct tide_arena *arena;
    struct tide_buf ref_column; /* uint32_t */
    struct tide_buf new_refs;   /* uint32_t */
    struct tide_buf new_whys;   /* enum tide_err: why a new series has no reference. */
    uint64_t answering; /* Index of the push that is applied; 0: nobody waits for its answer. */
    struct tide_head_rejects rejects;

    pthread_mutex_t files_lock; /* Level 2. Guards the fields up to the blank line. */
    uint64_t checkpoint_index;  /* Index of the last checkpoint; 0: none. */
    uint64_t checkpoint_bytes;  /* Size of its file. */
    /* The state in a fetched checkpoint that the log does not name yet. */
    struct shard_state *prepared;
    uint64_t prepared_index;
    uint32_t prepared_crc;
    bool leftovers; /* There may be files of other checkpoints than the last. */
    bool unsure;    /* The last checkpoint failed, but the log may name its file after a restart. No
                       file is removed before the next checkpoint. */
    uint64_t digest_index; /* Index of the last digest; 0: none. */
    struct tide_hash128 digest;

    /* Guarded by replicas.fetch_lock. */
    struct fetch fetch;
    bool fetch_wanted, fetch_runs;
};

/* The replicas of one shard on this node, and those that the map wants here. */
struct place {
    uint64_t wanted[2]; /* Replicas on this node in the map: first the one that joins, then the one
                           that leaves. */
    enum tide_replica_state states[2]; /* Their states. */
    uint32_t wanted_count;
    uint32_t initial_count; /* The first voters of the group. */
    uint64_t initial[TIDE_CLUSTER_REPLICAS_MAX];
    bool checked;          /* held is valid. */
    uint64_t held;         /* The replica that the log has; 0: none. */
    uint32_t next_replica; /* The map knows only replicas with lower numbers. */
    uint64_t unknown;      /* A replica here that a map did not know; 0: there was none. */
    uint64_t lost;         /* See tide__slot_lost(). */
    bool open;
    bool busy;           /* A worker is opening or destroying a replica. */
    struct shard *dying; /* No longer used, but not destroyed yet; or NULL. */
    int64_t retry_ms;    /* No new try before this time, by tide_clock_mono_ms(). */
};

/* Call it when the map or `held` has changed. If most nodes were restored from older copies, their
 * map does not know replicas that were made later. One of these may have samples that no other
 * replica has, so its files must be kept. */
void tide__slot_note_unknown(struct place *place);
/* Returns the voter that the map has on this node although the log does not know it; 0: there is
 * none. The data directory was restored from a copy that is older than this replica, or has lost
 * its log. */
uint64_t tide__slot_lost(const struct place *place);

/* Transfers of the leadership of one shard. */
struct handing {
    int64_t led_ms;   /* Since when this node is known to lead it; 0: it does not. */
    int64_t start_ms; /* Time of the last try; 0: none since this node leads. */
    int64_t after_ms; /* No new try before this time. */
    uint32_t tries;   /* In a row. */
};

/* Numbers the changes of shards; see dirty.c. */
struct changes {
    _Atomic uint32_t last;
    /* The last change of each shard; 0: its group does not rest, so it may change at any time. */
    _Atomic uint32_t numbers[TIDE_CLUSTER_SHARDS_MAX];
};

/* Remembers which changes of the shards a worker has seen. */
struct looks {
    int64_t all_ms; /* When it looks at all shards again, by tide_clock_mono_ms(). 0: now. */
    bool all;       /* It is doing so. */
    /* The last change of each shard that it has seen. 0: it looks at the shard again. */
    uint32_t seen[TIDE_CLUSTER_SHARDS_MAX];
};

#define TIDE__WORKERS_MAX 16u
#define TIDE__FETCHERS 2u

/* The part of an ingester that only members of a cluster have. */
struct replicas {
    struct tide_ingester_cluster cluster;

    pthread_mutex_t lock; /* Level 0 in docs/LOCKS.md. Guards the fields up to the blank line. */
    bool stale;           /* The map is older than another one that this node has followed. */
    struct tide_cluster_map *newest; /* The next map to follow; or NULL. */
    uint64_t map_version;            /* Version of the map that is followed; 0: none. */
    struct place *places;            /* One for each shard; NULL before the first map. */
    struct tide_cluster_map *map;    /* The map that is followed. Only the leading worker changes
                                        it, and reads it without the lock. */

    /* For the leading worker alone. */
    uint64_t seen_version;    /* The highest version ever followed; also in DATA/map-seen. */
    struct handing *handings; /* One for each shard. */
    struct looks looks;
    /* The clocks of the map's nodes minus tide_clock_mono_ms(); 0: not known. */
    int64_t clock_offsets_ms[TIDE_CLUSTER_NODES_MAX];

    /* For reports with a number. */
    struct looks report_looks;
    uint64_t reported; /* Hash of shards_version and the lost replicas at the last one. */

    pthread_mutex_t fetch_lock; /* Level 0; never with the lock above. Guards fetches of shards. */
    bool fetch_stopping;
    uint32_t fetches_wanted; /* Shards whose request was not taken yet. */

    struct tide_worker *leading;  /* Takes new maps, and hands leadership on. */
    struct tide_worker *openers;  /* Open and destroy replicas. */
    struct tide_worker *fetchers; /* Bring checkpoints of other replicas. */
};

/* Counts the selections that may read blocks; see gc_replaced.c. */
struct readers {
    _Atomic uint64_t epoch;
    _Atomic uint64_t counts[2]; /* For the epochs with even and odd numbers. */
};

struct tide_ingester {
    pthread_mutex_t
        rules_lock; /* Level 5; nothing is taken under it. Guards those of the options
                       that tide_ingester_settings_set() sets, and the next two fields. */
    struct tide_arena *rules_memory;
    struct standing *standing; /* NULL: no tenant has a retention by selector. */
    struct tide_ingester_options options;
    char *data_dir;
    uint64_t identity_seed;
    struct tide_raft_node *node;
    struct tide_push_sink sink;
    struct tide_source source;
    struct tide_catalog catalog;
    struct archive *archive;   /* NULL: everything stays in memory. */
    struct replaced *replaced; /* NULL like archive. */
    struct readers readers;
    /* Up to when rules have read the samples of the tenants with a hash; 0: none have. */
    _Atomic int64_t watched_ms[256];
    struct pace *pace; /* Pushes of old samples that wait for queries. */
    /* When old samples were last applied, by tide_clock_mono_ms(); 0: never. Relaxed: a hint. */
    _Atomic int64_t old_ms;
    struct copier *copier;
    /* Level 0. Held by readers from putting blocks into the store until they are published.
     * migration.c takes it for a moment, to wait for them. */
    pthread_rwlock_t publish_lock;
    struct keeper *keeper; /* NULL: this node keeps no blocks on its disk. */

    /* For reports. Relaxed: statistics. */
    _Atomic uint32_t store_err;       /* enum tide_err: why the store of blocks cannot be used. */
    _Atomic uint32_t copy_err;        /* Why blocks cannot be copied from the former store. */
    _Atomic uint64_t blocks_missing;  /* Missing blocks of shards that this node leads. */
    _Atomic uint64_t samples_deleted; /* By retention, in shards that this node leads. */

    pthread_rwlock_t shards_lock; /* Level 1. Guards the pointers and their version. */
    struct shard **shards;        /* NULL: not here. */
    uint64_t shards_version;      /* Rises when a shard is added or taken away. */
    _Atomic uint32_t shard_count; /* In a cluster 0 until the first map. */
    struct changes changes;
    struct replicas *replicas;   /* NULL: no cluster. */
    _Atomic int64_t complain_ms; /* No other refused push is logged before this time, by
                                    tide_clock_mono_ms(). Relaxed. */

    pthread_mutex_t drained_lock; /* Level 2. Guards nothing: it is for waiting. */
    pthread_cond_t drained;       /* The last user of a shard has released it. */

    pthread_mutex_t lock;            /* Level 0: held while a checkpoint is taken. */
    struct tide_worker *background;  /* Checkpoints that are due, and the time. */
    struct tide_format_state format; /* Its own. */
    uint32_t rules_level;            /* Its own: the format level when rules were last written. */
    struct looks tell_looks;         /* Its own: for the time and the rules. */
    struct looks checkpoint_looks;   /* Its own. */
    int64_t format_ms;         /* tide_clock_mono_ms() up to which the wait in format is counted. */
    int64_t wall_offset_ms;    /* Its own: the wall clock less the monotonic one. 0: not known. */
    struct tide_forecast fill; /* Its own: of memory. */
    _Atomic int64_t full_ms;   /* Wall clock time when memory will be full; 0: not soon. Relaxed. */
    struct disk disk;
    struct tide_chunk_file *chunk_file; /* For all heads. NULL: their chunks stay on the heap. */
    struct tide__ha_counters sender_counts;
    struct quota_needs *quota_needs;
    struct quota_rounds *quota_rounds;
    struct tide_worker *quota_worker;
};

/* Returns whether this node writes items of its own into the log of the shard. In a cluster only
 * the leader does. */
static inline bool tide__shard_proposes(const struct shard *shard)
{
    return shard->ingester->replicas == NULL ||
           atomic_load_explicit(&shard->leads, memory_order_relaxed);
}

/* Tells the keeper that the list of blocks has changed. */
static inline void tide__catalog_note_change(struct shard *shard)
{
    atomic_store_explicit(&shard->blocks_changed, true, memory_order_relaxed);
}

/* ---- data_dir.c ---- */

/* Sets identity_seed from the file DATA/store, which says what may never change about the
 * directory. Makes the file in a new directory. */
TIDE_CHECK_RESULT enum tide_err tide__data_dir_open(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);

/* The text files of the data directory have a line with their name and version, then lines of a key
 * and a value, then a checksum. */
#define TIDE__TEXT_BYTES 4096u
/* Replaces the file DATA/name. */
TIDE_CHECK_RESULT enum tide_err tide__text_write(const struct tide_ingester *ingester,
                                                 const char *name, const char *lines,
                                                 struct tide_diag *diag);
/* Reads the lines of keys and values, and the checksum; "" when there is no such file. */
TIDE_CHECK_RESULT enum tide_err tide__text_read(const struct tide_ingester *ingester,
                                                const char *name, char lines[TIDE__TEXT_BYTES],
                                                struct tide_diag *diag);

/* Remembers the mark of the store of blocks that a process without a cluster uses. */
TIDE_CHECK_RESULT enum tide_err tide__store_mark_write(const struct tide_ingester *ingester,
                                                       uint64_t mark, struct tide_diag *diag);

/* The highest version of the cluster map that was followed in this directory; 0: none. */
TIDE_CHECK_RESULT enum tide_err tide__map_version_read(const struct tide_ingester *ingester,
                                                       uint64_t *version, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__map_version_write(const struct tide_ingester *ingester,
                                                        uint64_t version, struct tide_diag *diag);

/* ---- format_level.c: the format level of a store of one process ---- */

/* Puts the level of the store in force. Errors with diag: TIDE_ERR_NEWER, this program does not
 * read it; TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__format_open(struct tide_ingester *ingester,
                                                  struct tide_diag *diag);
/* Begins the next level when it is time. The background thread. */
void tide__format_keep(struct tide_ingester *ingester);

/* ---- registry.c ---- */

#define TIDE__SHARDS_MAX_STANDALONE 1024u

/* Opens all shards of a process without a cluster in parallel, and waits until they can be used. */
TIDE_CHECK_RESULT enum tide_err tide__shards_open(struct tide_ingester *ingester,
                                                  struct tide_diag *diag);
/* Returns the shard, which stays until tide__shard_release(); NULL if it is not on this node.
 * Threads: any. */
struct shard *tide__shard_use(struct tide_ingester *ingester, uint32_t id);
void tide__shard_release(struct shard *shard);
/* Lets tide__shard_use() find the shard. Its group must be open. */
void tide__shard_register(struct shard *shard);
/* Hides the shard from tide__shard_use(), cancels what is fetched for it, and waits until its last
 * user has released it. */
void tide__shard_take_away(struct shard *shard);
/* Frees all shards. The Raft node must be closed. */
void tide__shards_free(struct tide_ingester *ingester);

/* ---- dirty.c ---- */

/* Implements tide_raft_app.quiescent; context is the shard. */
void tide__shard_quiescent(void *context, bool rests);
/* Makes all workers look at the shard again. Call this after a change that does not come from the
 * log. Threads: any. */
void tide__shard_changed(struct shard *shard);
/* Returns whether a shard may have changed since *seen, and updates that. 0: nothing was seen.
 * context is the ingester. Takes no lock. Threads: any. */
bool tide__shard_has_changed(void *context, uint32_t id, uint32_t *seen);
/* Begins a turn of a worker. */
void tide__dirty_begin(struct looks *looks);
/* Returns whether the worker should look at the shard: it may have changed since the last time, or
 * all shards are due. Unless seen[id] is set to 0 afterwards, the worker has done all that it can
 * until the shard changes again. */
bool tide__dirty_check(struct looks *looks, struct tide_ingester *ingester, uint32_t id);
/* Returns the shard like tide__shard_use(), but NULL also if the worker can skip it. */
struct shard *tide__dirty_use(struct looks *looks, struct tide_ingester *ingester, uint32_t id);

/* ---- state.c ---- */

/* Makes the empty state of a new shard, with one reference for the caller. */
TIDE_CHECK_RESULT enum tide_err tide__state_new(const struct tide_ingester *ingester,
                                                struct shard_state **out);
struct shard_state *tide__state_ref(struct shard_state *state);
void tide__state_unref(struct shard_state *state); /* NULL is allowed. */
/* Returns the tenant, or NULL if the shard has nothing of it. For the applier. */
struct tenant *tide__state_tenant(struct shard_state *state, struct tide_slice name);
/* Does the same and takes a reference for the caller. Threads: any. */
struct tenant *tide__state_tenant_use(struct shard_state *state, struct tide_slice name);
struct tenant *tide__tenant_ref(struct tenant *tenant);
void tide__tenant_unref(struct tenant *tenant); /* NULL is allowed. */
/* Get the store of a tenant, and create it if necessary. For the applier. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_exemplars(const struct shard_state *state,
                                                       struct tenant *tenant,
                                                       struct tide_exemplars **out);
TIDE_CHECK_RESULT enum tide_err tide__tenant_metadata(struct tenant *tenant,
                                                      struct tide_metadata_table **out);
/* Removes the tenants that have nothing left, so that others may have their places. For the
 * applier, after the log may have removed the last samples of a tenant. */
void tide__state_prune(struct shard_state *state);
/* Adds a new tenant; the caller checks limits. Takes over head on TIDE_OK; NULL makes an empty
 * head. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__state_tenant_add(struct shard_state *state,
                                                       struct tide_slice name,
                                                       struct tide_head *head, struct tenant **out);
struct tide_head_options tide__state_head_options(const struct shard_state *state);

/* ---- shard.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__shard_new(struct tide_ingester *ingester, uint32_t id,
                                                struct shard **out);
/* The group must be closed, and the shard unused. NULL is allowed. */
void tide__shard_free(struct shard *shard);
/* Returns the callbacks for the Raft group of the shard. */
struct tide_raft_app tide__shard_app(struct shard *shard);
/* Returns the state of the shard, with a reference for the caller. Threads: any. */
struct shard_state *tide__shard_state(struct shard *shard);
/* Returns whether the shard has no data of any tenant. Threads: any. */
bool tide__shard_is_empty(struct shard *shard);
/* Replaces the state and takes over the reference to the new one. For the applier. */
void tide__shard_state_set(struct shard *shard, struct shard_state *state);
/* Appends the samples of a push. Sets shard->rejects. For the applier. Errors: those of
 * tide_head_append(). */
struct tide__resolved;
TIDE_CHECK_RESULT enum tide_err tide__shard_append(struct shard *shard, struct tenant *tenant,
                                                   const struct tide_push *push,
                                                   const struct tide__resolved *refs,
                                                   const struct tide_head_time_range *span);
/* Proposes a push or another item. Calls done once. If the item was applied, *index is its log
 * index by then; index may be NULL. */
void tide__shard_propose(struct shard *shard, struct tide_buf *item, tide_push_done done,
                         void *done_context, uint64_t *index);
/* Does the same and waits for the outcome. index may be NULL. */
TIDE_CHECK_RESULT enum tide_err tide__shard_propose_wait(struct shard *shard, struct tide_buf *item,
                                                         uint64_t *index);
/* Implement push and flush of tide_push_sink; context is the ingester. */
void tide__shard_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                      void *done_context);
/* Does not let old samples wait for queries. */
void tide__shard_push_now(struct tide_ingester *ingester, uint32_t shard, struct tide_buf *bytes,
                          tide_push_done done, void *done_context);
void tide__shard_flush(void *context);

/* ---- new_series.c ---- */

/* The two columns of a push with references of the head. */
struct tide__resolved {
    const uint32_t *samples;
    const uint32_t *histograms;
};
/* Gets the references of all new series, and converts the columns of a push to references of the
 * head. known: creates no series. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__resolve(struct shard *shard, struct tenant *tenant,
                                              const struct tide_push *push,
                                              struct tide_head_time_range span, bool known,
                                              struct tide__resolved *out);
/* Prepares the answer: gives samples whose series was refused the reason for that, and converts
 * shard->new_refs to references of the log, which distributors use. */
void tide__resolved_answer(struct shard *shard, const struct tenant *tenant,
                           const struct tide_push *push, struct tide_head_time_range span,
                           const struct tide__resolved *refs);

/* ---- series_counts.c ---- */

/* Appends a metric with the series of each tenant that has a limit. */
void tide__series_counts_print(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- commands.c ---- */

/* The first bytes of items that are no pushes: those begin with their version. A message of
 * proto/store.proto follows. */
#define TIDE__ITEM_SETTINGS 0x80u         /* Rules */
#define TIDE__ITEM_DIGEST 0x81u           /* Digest */
#define TIDE__ITEM_SEAL 0x82u             /* Seal */
#define TIDE__ITEM_PUBLISH 0x83u          /* Publish */
#define TIDE__ITEM_REPLACE 0x84u          /* Replace */
#define TIDE__ITEM_DELETE 0x85u           /* Deletion: in memory and in blocks, exemplars too */
#define TIDE__ITEM_CLOCK 0x86u            /* Clock */
#define TIDE__ITEM_DELETE_PART 0x87u      /* Deletion: in memory, of some series */
#define TIDE__ITEM_NO_NEW_SERIES 0x88u    /* a push, of which new series are left out */
#define TIDE__ITEM_DELETE_EXEMPLARS 0x89u /* Deletion: of exemplars alone */
#define TIDE__ITEM_DELETE_BLOCKS 0x8au    /* Deletion: in blocks alone */
#define TIDE__ITEM_PUT 0x8bu              /* Put */
#define TIDE__ITEM_TENANT_SETTINGS 0x8cu  /* Rules, with limits of series */
#define TIDE__ITEM_QUOTAS 0x8du           /* Quotas */
/* The last of those that this program knows: items of later kinds are of a newer one. */
#define TIDE__ITEM_LAST TIDE__ITEM_QUOTAS
/* In tests of format levels (tide/base/format.h) the next level writes Clock under this number,
 * which tests/cluster/test_rolling.py looks for. */
#define TIDE__ITEM_NEXT (TIDE__ITEM_LAST + 1)

void tide__item_write(uint8_t kind, const void *message, struct tide_buf *out);
/* Returns TIDE_ERR_INVALID if replicas could not read the message of an item, and would stop at it:
 * one that came from outside may be denser than it was there. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__item_check(struct tide_slice item);
/* Applies an item that is no push. *outcome: what its proposer hears. Errors: TIDE_ERR_CORRUPT,
 * nothing has changed; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__item_apply(struct shard *shard, uint64_t index,
                                                 struct tide_slice item, enum tide_err *outcome);
/* Returns whether the options ask for other rules than those in force. For the applier, or before
 * the first push. */
bool tide__shard_settings_differ(const struct shard *shard);
/* Writes the rules of the options into the log. They decide about all later pushes. */
void tide__shard_settings_propose(struct shard *shard);
/* Sets published_ms of a shard that has samples and no blocks yet: its time begins with the first
 * that it knows. */
void tide__published_begin(struct shard_state *state);

/* ---- clock.c ---- */

/* Learns the time from the clocks of the members, for a shard that this node leads in a cluster. */
void tide__clock_learn(struct shard *shard, const struct tide_raft_members *members);
/* Returns the time by this machine's clock, or in a cluster by those of most replicas; INT64_MIN:
 * too few clocks are known. Threads: any. */
int64_t tide__clock_now(const struct shard *shard);
/* Writes the time into the shard's log, passed_ms after it was last written. */
void tide__clock_propose(struct shard *shard, int64_t passed_ms);
/* Does the same if this node leads the shard: at once when leadership is new or the clock was set
 * back or if `now` is set, else once a minute. Returns false if that was not possible yet because
 * the time is not known. For the background worker. */
bool tide__clock_propose_due(struct shard *shard, bool now);
/* Returns whether the clock of a node has been set, or is known or unknown since the last call. For
 * the leading worker. */
bool tide__clocks_were_set(struct replicas *replicas);
/* Logs jumps of this machine's clock. For the background worker. */
void tide__clock_watch(struct tide_ingester *ingester);

/* ---- memory_forecast.c ---- */

/* Estimates when memory will be full, if there is no store of blocks. For the background worker. */
void tide__memory_forecast_update(struct tide_ingester *ingester);

/* ---- disk_forecast.c ---- */

/* Returns whether this node keeps blocks in its data directory. */
bool tide__disk_has_blocks(const struct tide_ingester *ingester);
/* Notes how much of the disk is free, and estimates once a minute when it will be full. For the
 * background worker. */
void tide__disk_forecast_update(struct tide_ingester *ingester);

/* ---- retention.c ---- */

/* Returns the time before which samples of the tenant are refused, given what the clock shows;
 * INT64_MIN: all are kept. A clock that is behind the time of the log refuses no samples that are
 * young by the log. */
int64_t tide__retention_oldest(const struct shard_state *state, struct tide_slice tenant,
                               int64_t clock_ms);
/* Returns the time before which these rules delete the tenant's samples in memory; INT64_MIN: they
 * keep all. */
int64_t tide__retention_head_cut(const struct shard_rules *rules, struct tide_slice tenant,
                                 int64_t now_ms);
/* Deletes samples that retention no longer keeps. Does nothing within ten minutes of the last time.
 */
TIDE_CHECK_RESULT enum tide_err tide__retention_apply(struct shard *shard);
/* Deletes blocks that retention no longer keeps. */
void tide__retention_blocks(struct shard *shard);

/* Samples are deleted in steps of this length. Between two steps retention costs nothing. */
#define TIDE__RETENTION_STEP_MS 600000
/* Returns the last step; INT64_MIN: the time is not known. */
int64_t tide__retention_step(int64_t now_ms);

/* ---- retention_grace.c ---- */

/* Puts new rules in force, and begins, continues or ends the grace period. Takes over rules. For
 * the applier. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__grace_settings_set(struct shard *shard,
                                                         struct shard_rules *rules);
/* Ends the grace period if its time is over. For the applier, after the time has advanced. */
void tide__grace_advance(struct shard *shard);
/* Appends the metrics of the grace periods of all shards. */
void tide__grace_print(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- retention_selectors.c: retention by selector ---- */

/* Copies the selectors of the options. *out is NULL if there are none. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err
tide__selector_retention_new(const struct tide_ingester_options *options, struct standing **out);
/* Returns the selectors in force with a reference for the caller; NULL: there are none. */
struct standing *tide__selector_retention_use(struct tide_ingester *ingester);
void tide__selector_retention_unref(struct standing *standing); /* NULL is allowed. */
/* Returns the selectors, which are borrowed. standing may be NULL. */
struct selector_table tide__selector_retention_table(const struct standing *standing);
/* Returns a hash of the selectors of the options; 0: there are none. */
uint64_t tide__selector_retention_hash(struct tide_ingester *ingester);
/* Moves the tombstones of a shard on with the time in its log. For the applier. */
void tide__selector_retention_advance(struct shard *shard);
/* Gives sink the tombstones that follow from the selectors, for a tenant that has blocks, if they
 * hide samples from min_ms on. An empty tenant stands for all. standing may be NULL. Under
 * state->tenants_lock. */
void tide__selector_retention_list(const struct standing *standing, const struct shard_state *state,
                                   struct tide_slice tenant, int64_t min_ms,
                                   const struct tide_catalog_sink *sink);

struct cover;
/* The samples of a tenant that retention by selector hides in the heads of a cover. */
struct hiding {
    struct standing *standing;         /* Holds the matchers; NULL: there are none. */
    struct tide_tombstone *tombstones; /* All of shard 0. */
    size_t count;
    bool in_heads; /* A head may have samples that are hidden. */
    uint64_t identity_seed;
};
/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__filter_begin(struct tide_ingester *ingester,
                                                   const struct tide_select *select,
                                                   const struct cover *cover, struct hiding *out);
void tide__filter_end(struct hiding *hiding); /* Also after begin has failed. */
/* Returns how to select from heads what tide__filter_apply() gets. */
struct tide_select tide__filter_select(const struct hiding *hiding,
                                       const struct tide_select *select);
/* Takes over a set of series from heads, and returns one without the hidden samples. Errors: those
 * of tide_merge_sets(). */
TIDE_CHECK_RESULT enum tide_err tide__filter_apply(const struct hiding *hiding,
                                                   const struct tide_select *select,
                                                   struct tide_query_limits *limits,
                                                   struct tide_series_set *set,
                                                   struct tide_series_set **out);
/* Returns whether a sample or exemplar of the series at this time is hidden. */
bool tide__filter_hides(const struct hiding *hiding, struct tide_labels series, int64_t ts_ms);

/* ---- unreadable.c ---- */

/* Implements tide_raft_app.readable and .skipped; context is the shard. */
bool tide__item_readable(void *context, struct tide_slice item);
void tide__entry_skipped(void *context, uint64_t index, struct tide_slice bytes);
/* Returns whether the shard has stopped before an entry that this program cannot apply. Threads:
 * any. */
bool tide__shard_has_stopped(const struct shard *shard);

/* ---- push_check.c ---- */

/* Limit for the memory to decode one push: enough for any push that a distributor can make. */
#define TIDE__APPLY_BYTES_MAX (2 * TIDE_PUSH_DECODED_BYTES_MAX)
/* Checks that every replica will be able to apply a push from another process. Errors with diag:
 * TIDE_ERR_CORRUPT; TIDE_ERR_NEWER; TIDE_ERR_INVALID: only the leader itself may write such an
 * item. TIDE_ERR_NO_MEMORY, without diag. */
TIDE_CHECK_RESULT enum tide_err tide__push_check(const struct tide_ingester *ingester,
                                                 uint32_t shard, struct tide_slice bytes,
                                                 struct tide_diag *diag);

/* ---- settings_desired.c ---- */

/* Copies retention, selectors and limits from options. */
TIDE_CHECK_RESULT enum tide_err
tide__desired_settings_set(struct tide_ingester *ingester,
                           const struct tide_ingester_options *options);
/* Appends the rules of the options in the form that they have in the log. */
void tide__desired_settings_write(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- throttle.c ---- */

/* Starts the thread that releases pushes. Comes before the shards are opened. */
TIDE_CHECK_RESULT enum tide_err tide__throttle_start(struct tide_ingester *ingester);
/* Releases all pushes. No further ones may come. */
void tide__throttle_stop(struct tide_ingester *ingester);
/* Comes after the Raft node was closed, which answers all pushes. */
void tide__throttle_free(struct tide_ingester *ingester);
/* Takes over a push with old samples if it has to wait for queries. Returns false if it has not;
 * then nothing has changed. Threads: any. */
bool tide__throttle_hold(struct tide_ingester *ingester, uint32_t shard, struct tide_buf *bytes,
                         tide_push_done done, void *done_context);
/* Notes that a push is applied, which may have old samples. */
void tide__throttle_note(struct tide_ingester *ingester, const struct tide_push *push);

/* ---- deferred.c ---- */

/* Takes over head on TIDE_OK; NULL makes a new one. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_new(const struct shard_state *state,
                                                   struct tide_head *head, struct deferred **out);
struct deferred *tide__deferred_ref(struct deferred *deferred);
void tide__deferred_unref(struct deferred *deferred); /* NULL is allowed. */
/* Returns whether the push must be refused until the sealed samples are in blocks. */
bool tide__defer_is_full(struct shard_state *state, const struct tide_push *push);
/* Returns TIDE_ERR_BUSY for a push that would be refused for this reason, so that the log does not
 * get it each time that it is tried. Threads: any. Other errors: those of tide_push_decode(). */
TIDE_CHECK_RESULT enum tide_err tide__defer_check(struct shard *shard, struct tide_slice bytes);
/* Keeps a copy of those samples of a push that are older than the seal. The push has just been
 * applied. */
TIDE_CHECK_RESULT enum tide_err tide__defer(struct shard *shard, struct tenant *tenant,
                                            const struct tide_push *push, const uint32_t *refs,
                                            const uint32_t *histogram_refs);
/* Appends samples to the series with this reference, whatever their age. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__append_series(struct tide_head *head, uint32_t ref,
                                                    const struct tide_series_samples *s);
/* Apply items about blocks. *outcome: what the proposer hears. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_seal(struct shard *shard, uint64_t index,
                                                 const Store__Seal *seal);
TIDE_CHECK_RESULT enum tide_err
tide__apply_publish(struct shard *shard, const Store__Publish *publish, enum tide_err *outcome);
TIDE_CHECK_RESULT enum tide_err
tide__apply_replace(struct shard *shard, const Store__Replace *change, enum tide_err *outcome);

/* ---- deltas.c ---- */

extern const struct series_table_type tide__deltas_type;
/* Appends the sums that a push of increments makes. Sets shard->rejects. Errors:
 * TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__deltas_append(struct shard *shard, struct tenant *tenant,
                                                    const struct tide_push *push,
                                                    const struct tide__resolved *refs,
                                                    const struct tide_head_time_range *span);
/* Copies the sum of a series, if it has one, before its samples leave the head. Errors: the same.
 */
TIDE_CHECK_RESULT enum tide_err tide__deltas_save_sum(struct tenant *tenant, uint32_t ref);

/* ---- idle.c: for the applier. After TIDE_ERR_NO_MEMORY the state is unusable. ---- */

extern const struct series_table_type tide__idle_type;
/* Drops the samples before the seal, which are in blocks now. Keeps the series that later writes
 * depend on. evicts: memory is short, so idle series are evicted. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_flush(const struct shard_state *state,
                                                   struct tenant *tenant, bool evicts);
/* Drops what tide_head_truncate() drops, and the idle series that have no later sample. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_truncate(struct tenant *tenant, int64_t before_ms);
/* Removes series like tide_head_remove(), and all that the tenant has for them. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_remove(struct tenant *tenant, const uint32_t *refs,
                                                    size_t count);
/* Returns whether a series is idle, and its newest sample is between these times. */
bool tide__idle_ends_within(const struct tenant *tenant, uint32_t ref, int64_t min_ms,
                            int64_t max_ms);
/* Removes the idle series that have expired by the time of the log. */
TIDE_CHECK_RESULT enum tide_err tide__idle_expire(struct shard_state *state);

/* ---- overwrite.c ---- */

/* Returns the item of tide_ingester.watched_ms for a tenant. */
_Atomic int64_t *tide__watched_ms(struct tide_ingester *ingester, struct tide_slice tenant);
/* Makes a new head note late samples from its first push on, if rules read its tenant. */
void tide__watch_new_head(struct shard *shard, struct tenant *tenant);
/* Returns TIDE_ERR_LIMIT if a push with a span cannot be applied now: blocks with its time are
 * being built, or there are too many tombstones. Both can take long. After TIDE_ERR_UNAVAILABLE,
 * clients would repeat the push at once, and each attempt is in the log. */
TIDE_CHECK_RESULT enum tide_err tide__overwrite_check(const struct shard_state *state,
                                                      const struct tide_push *push);
/* Gives those samples their new value that the head has just refused because another one is there,
 * and removes those that are to go. refs has the references of all samples. Hides the old results
 * that blocks have in the push's span. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__overwrite(struct shard *shard, struct tenant *tenant,
                                                const struct tide_push *push, const uint32_t *refs,
                                                const uint32_t *histogram_refs);

/* ---- kv.c ---- */

/* Applies an item that writes a document. *outcome: TIDE_ERR_BUSY if it has changed; TIDE_ERR_LIMIT
 * if the shard has too many. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_put(struct shard *shard, uint64_t index,
                                                const Store__Put *put, enum tide_err *outcome);

/* ---- admission.c ---- */

/* From this percentage of the memory limit on, new series are refused, and idle ones evicted. */
#define TIDE__MEMORY_REFUSES_PERCENT 85u
/* Returns TIDE_OK if a push may be proposed. While memory is short, it may mark the push so that it
 * brings no new series. Errors: TIDE_ERR_UNAVAILABLE: try later; TIDE_ERR_NO_MEMORY. Threads: any.
 */
TIDE_CHECK_RESULT enum tide_err tide__admit(struct shard *shard, struct tide_buf *push);

/* ---- delete.c ---- */

/* Applies a deletion; the kind of its item says what it is for. *outcome: what the proposer hears.
 * Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_deletion(struct shard *shard, uint8_t kind,
                                                     const Store__Deletion *deletion,
                                                     enum tide_err *outcome);
/* Writes the item of a deletion; the keys are for TIDE__ITEM_DELETE_PART. */
void tide__deletion_write(uint8_t kind, const struct tide_tombstone *t, uint32_t first_key,
                          uint32_t last_key, struct tide_buf *item);

/* Limit for the cost of one part of a deletion, in samples that are read and written again: some
 * milliseconds. */
#define TIDE__DELETE_PART_COST 100000u
/* Returns the cost of the deletion for one series, which is at least 1. */
uint64_t tide__delete_cost(struct tide_head *head, uint32_t ref, const struct tide_tombstone *t);
/* Selects the series that the tombstone is for, also idle ones. Errors: as tide_head_select(). */
TIDE_CHECK_RESULT enum tide_err tide__delete_select(struct tide_head *head,
                                                    const struct tide_tombstone *t,
                                                    struct tide_query_limits *limits,
                                                    struct tide_series_set **out);

/* ---- delete_regex.c ---- */

/* Returns whether the tombstone has regular expressions that need the regex engine. */
bool tide__delete_has_patterns(const struct tide_tombstone *t);
/* Deletes the samples and exemplars in memory that such a tombstone matches, in several log items.
 * For the leader. Errors: as tide_head_select(), and those of proposing. */
TIDE_CHECK_RESULT enum tide_err tide__delete_matched(struct shard *shard, struct tenant *tenant,
                                                     const struct tide_tombstone *t);

/* ---- ownership.c, gc.c ---- */

/* Checks that the store of blocks is ours and the one that was used before. A store that was never
 * used becomes ours. Errors with diag: TIDE_ERR_EXISTS: it belongs to another Tidemark;
 * TIDE_ERR_IO: it is another store than before; errors of the store itself. */
TIDE_CHECK_RESULT enum tide_err tide__ownership_check(const struct tide_ingester *ingester,
                                                      struct tide_diag *diag);
/* Age at which an object that no log names is removed. Until then somebody may be about to publish
 * it; publishing gives up after half of this time. */
#define TIDE__ORPHAN_MS (2 * TIDE_BLOCK_PUBLISH_MS)
/* Removes unused objects, and counts blocks that the store lacks, for the shards that this node
 * leads. The store must be ours. */
void tide__gc(struct tide_ingester *ingester, const _Atomic bool *stop);

/* ---- gc_replaced.c ---- */

/* Counts a selection that may read blocks. Returns its epoch, for tide__readers_end(). */
uint64_t tide__readers_begin(struct readers *readers);
void tide__readers_end(struct readers *readers, uint64_t epoch);
/* Returns whether there are such selections now. */
bool tide__readers_any(struct readers *readers);
/* Returns whether all selections have ended that began in this epoch or before. */
bool tide__readers_gone(struct readers *readers, uint64_t epoch);

TIDE_CHECK_RESULT enum tide_err tide__replaced_new(struct replaced **out);
void tide__replaced_free(struct replaced *replaced); /* NULL is allowed. */
struct candidates;
/* Adds the blocks that the change will replace to out. */
void tide__replaced_find(struct shard *shard, const Store__Replace *change, struct candidates *out);
/* Takes over these blocks after the change. */
void tide__replaced_add(struct tide_ingester *ingester, struct candidates *found);
/* Removes those that no query reads any more, or that have waited for long. */
void tide__replaced_gc(struct tide_ingester *ingester);

/* ---- repair.c ---- */

/* Starts looking after the blocks on the disk of this node. Does nothing if it keeps none. */
TIDE_CHECK_RESULT enum tide_err tide__repair_start(struct tide_ingester *ingester);
void tide__repair_stop(struct tide_ingester *ingester);
/* Returns whether the blocks of this node's shards belong on its disk. */
bool tide__repair_has_blocks(const struct tide_ingester *ingester);
/* Adds what other nodes need of this one to the report. */
void tide__repair_report(const struct tide_ingester *ingester, struct Cluster__Report *out);

/* ---- ingester.c ---- */

/* Returns whether the log of the shard is long enough for a checkpoint. */
bool tide__checkpoint_is_due(struct shard *shard, uint64_t log_bytes_min);

/* ---- flush_policy.c ---- */

/* Returns the time before which samples should go into blocks now; INT64_MIN: none should. Sets
 * *soon to whether samples are due, or may become due before the shard changes, and *evicts to
 * whether this flush has to evict idle series (idle.c). The caller holds archive.lock. */
int64_t tide__flush_cut(struct shard *shard, bool *soon, bool *evicts);
/* Returns whether the shard has a seal of a leader that has died, or that no longer leads it. Until
 * such a seal ends, samples are kept apart, and at some point refused. The caller holds
 * archive.lock, so no blocks are being built. */
bool tide__seal_is_abandoned(struct shard *shard);
/* Returns whether the shard has so many old samples that they go into blocks within minutes. May be
 * called for any replica, without a lock. */
bool tide__flush_is_near(struct shard *shard);
/* Returns the end of the last whole fortnight of a backfill, if series of a tenant that take at
 * least bytes_min, which is above 0, have ended before it. Otherwise returns INT64_MIN. */
int64_t tide__flush_backfill_cut(struct shard_state *state, int64_t old_ms, uint64_t bytes_min);
/* Returns whether more old samples will probably follow, because their number still changes.
 * samples: their present number. */
bool tide__flush_waits(struct due_wait *wait, uint64_t samples, int64_t mono_ms);

/* ---- flush.c, compaction.c ---- */

/* Starts moving samples into blocks; does nothing without a store of blocks. The shards must be
 * open. */
TIDE_CHECK_RESULT enum tide_err tide__flusher_start(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);
void tide__flusher_stop(struct tide_ingester *ingester);
struct tide_catalog tide__compaction_catalog(struct tide_ingester *ingester);

/* ---- migration.c ---- */

/* Starts copying blocks from the former store, whenever there is one. The shards must be open. */
TIDE_CHECK_RESULT enum tide_err tide__migration_start(struct tide_ingester *ingester);
void tide__migration_stop(struct tide_ingester *ingester);

/* ---- checkpoint.c ---- */

#define TIDE__CHECKPOINT_MAGIC "TIDECKPT"
#define TIDE__CHECKPOINT_VERSION 1u
#define TIDE__CHECKPOINT_PREFIX "checkpoint-"
/* Bits that say which parts follow the head of a tenant in a checkpoint. */
#define TIDE__TENANT_DEFERRED 1u
#define TIDE__TENANT_LEGACY_MERGED 2u /* Only read. */
#define TIDE__TENANT_TABLE(table) (4u << (table))

/* Appends all that a checkpoint holds beside the tenants: a State and a Catalog, each behind its
 * length. Equal states give equal bytes. The applier. */
void tide__state_write(const struct shard_state *state, uint32_t shard, uint64_t index,
                       struct tide_buf *out);
/* Writes the file name of the checkpoint at index. */
void tide__checkpoint_name(uint64_t index, char name[TIDE__CHECKPOINT_NAME_BYTES]);
/* Writes the path of a file in the folder of the shard. */
void tide__shard_path(const struct shard *shard, const char *name, char *path, size_t path_bytes);
/* Writes a checkpoint of the shard's state at its applied index and drops the log before it. Under
 * ingester->lock. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_take(struct shard *shard, struct tide_diag *diag);

/* ---- checkpoint_read.c ---- */

/* Reads a manifest. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__manifest_read(struct tide_slice bytes, Store__Manifest *out);

/* Implements tide_raft_app.restore; context is the shard. */
enum tide_err tide__checkpoint_restore(void *context, uint64_t index, struct tide_slice manifest,
                                       struct tide_diag *diag);
/* Returns TIDE_ERR_CORRUPT if there is a checkpoint that is newer than the end of the log: then the
 * log has lost entries. Must run before the sweep, which would delete the file. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_check(const struct shard *shard,
                                                       uint64_t last_index, struct tide_diag *diag);
#define TIDE__FETCHED_PREFIX "fetched-"
/* Writes the path of a fetched checkpoint, which it has until the log names it. */
void tide__fetched_path(const struct shard *shard, uint64_t index, char *path, size_t path_bytes);
/* Reads the checkpoint at path into a new state, if it fits the manifest. Errors with diag:
 * TIDE_ERR_NOT_FOUND, TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__checkpoint_read(const struct shard *shard, uint64_t index,
                                                      const Store__Manifest *manifest,
                                                      const char *path, struct shard_state **out,
                                                      struct tide_diag *diag);
/* Removes checkpoint files that the log does not name: a crash or a newer checkpoint has left them.
 * fetched: also fetched files; then nothing may be under way. Under ingester->lock, or before the
 * shard can be used. */
void tide__checkpoint_cleanup(struct shard *shard, bool fetched);

/* ---- pin.c, source.c, series_set.c ---- */

/* The states that a query reads. */
struct cover {
    struct shard_state **states; /* In the order of their shards. */
    struct tenant **tenants;     /* The tenant in each of them, or NULL. */
    size_t count;
    struct readers *readers; /* Not NULL: the query was told which blocks there are. */
    uint64_t epoch;
};
/* Takes the states of the selected shards, or of all. In a cluster each shard first proves that
 * this node leads it, so that its state has all samples acknowledged before the call; shards
 * without that proof are reported to limits->missing and left out. Errors with diag:
 * TIDE_ERR_NOT_LEADER, TIDE_ERR_UNAVAILABLE, TIDE_ERR_TIMEOUT. */
TIDE_CHECK_RESULT enum tide_err tide__cover(struct tide_ingester *ingester,
                                            const struct tide_select *select,
                                            const struct tide_query_limits *limits,
                                            struct cover *out, struct tide_diag *diag);
void tide__cover_release(struct cover *cover);

struct tide_source tide__source(struct tide_ingester *ingester);
/* Joins the sets of all shards into one. Takes over the parts and their cover, even if it fails. */
TIDE_CHECK_RESULT enum tide_err tide__series_set_join(struct tide_series_set **parts,
                                                      size_t part_count, struct cover *cover,
                                                      struct tide_series_set **out);

/* ---- lifecycle.c ---- */

/* Prepares the part for a cluster; the Raft node is not open yet. After a failure, too, the caller
 * calls tide__replicas_free(). Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__replicas_new(struct tide_ingester *ingester,
                                                   const struct tide_ingester_cluster *cluster,
                                                   struct tide_diag *diag);
/* Starts the threads; nothing is open before the first map. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_start(struct tide_ingester *ingester);
/* Ends the threads: nothing is opened, destroyed, changed or fetched after it. NULL replicas are
 * allowed. */
void tide__replicas_stop(struct tide_ingester *ingester);
void tide__replicas_free(struct tide_ingester *ingester);

/* ---- membership.c ---- */

/* The next change of its members that a group needs. */
struct members_step {
    bool some;          /* A change is due. */
    bool wait;          /* No change is due now, but one will be. */
    bool by_preference; /* Leadership only moves to the preferred node. */
    enum tide_raft_change change;
    uint64_t replica;
    uint32_t voters_min;
};
/* Decides by the map what the leader own, whose log ends at last_index, does next about shard. */
struct members_step tide__membership_step(const struct tide_cluster_map *map, uint32_t shard,
                                          const struct tide_raft_members *members, uint64_t own,
                                          uint64_t last_index);

/* ---- reconcile.c ---- */

/* Returns a copy of the map that this node follows, which the caller frees. Returns NULL if it is
 * not newer than the given one (NULL: none), or if this node has followed a newer one before. */
struct tide_cluster_map *tide__map_newer(struct tide_ingester *ingester,
                                         const struct tide_cluster_map *than);

/* The turn of the thread that follows the map. */
int64_t tide__reconcile_turn(void *context);
/* Implements tide_raft_app.leadership; context is the shard. */
void tide__shard_leadership(void *context, bool leads, uint64_t term, uint64_t leader);

/* ---- checkpoint_fetch.c ---- */

/* Implements tide_raft_app.fetch; context is the shard. */
void tide__shard_fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                       struct tide_slice manifest);
/* Cancels the fetch for a shard, because it is no longer needed. */
void tide__shard_fetch_cancel(struct shard *shard);
/* Returns TIDE_ERR_DISK_FULL if a file of this size would use space that is kept free for the log.
 * what names it in diag. */
TIDE_CHECK_RESULT enum tide_err tide__disk_space_check(const struct tide_ingester *ingester,
                                                       uint64_t bytes, const char *what,
                                                       struct tide_diag *diag);
int64_t tide__fetch_turn(void *context);

/* ---- digest.c ---- */

/* Computes the digest of the whole state. For the applier, so that nothing changes in the meantime.
 */
TIDE_CHECK_RESULT enum tide_err tide__digest(struct shard_state *state, struct tide_hash128 *out);

#endif
