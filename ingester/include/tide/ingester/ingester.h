/* The ingester stores shards. A shard is one Raft group, whose state machine has a head for each
 * tenant and signal, and the catalog of the shard's blocks. Checkpoints of that state bound the
 * length of the Raft log. The ingester knows its data only through tide/signal/signal.h. */
#ifndef TIDE_INGESTER_INGESTER_H
#define TIDE_INGESTER_INGESTER_H

#include "tide/base/memory_policy.h"
#include "tide/object/object.h"
#include "tide/raft/node.h"
#include "tide/signal/query_limits.h"
#include "tide/signal/signal.h"
#include "tide/tenant/limits.h"

struct tide_ingester;
struct tide_cluster_map;
struct tide_fragment_reader;
struct Cluster__Report;
struct tide_quotas; /* tide/ingester/quotas.h */

/* How long and how much data of one signal is kept for a tenant. */
struct tide_signal_retention {
    int64_t time_ms;    /* Older samples are rejected and dropped. 0: kept forever. */
    uint64_t bytes_max; /* Size limit for all its blocks. 0: none. Each shard has an equal share and
                           deletes its oldest blocks first, but keeps the newest. */
    /* The retention of downsampled blocks, for each of tide_resolutions_ms. 0: the same as time_ms.
     * May be TIDE_RETENTION_FOREVER. Only metrics have such blocks. */
    int64_t rows_ms[TIDE_RESOLUTIONS];
};
struct tide_retention {
    struct tide_signal_retention of[TIDE_SIGNALS];
};
#define TIDE_RETENTION_FOREVER INT64_MAX
/* Series that are kept for a shorter time than the rest of their tenant. */
struct tide_selector_retention {
    const struct tide_matcher *matchers; /* A series has to satisfy all of them. */
    size_t matcher_count;
    int64_t time_ms; /* Above 0. No query sees older samples, and compactions erase them. */
    enum tide_signal_id signal; /* It applies only to this signal. */
};
/* If several selectors match a series, the shortest time applies. */
struct tide_selectors {
    const struct tide_selector_retention *list;
    size_t count;
};
struct tide_tenant_retention {
    struct tide_slice tenant;
    struct tide_retention retention;
    struct tide_selectors selectors;
};

/* Returns the retention of a tenant, or `others` if it is not in the list, which is sorted by name.
 */
const struct tide_retention *tide_retention_of(const struct tide_tenant_retention *tenants,
                                               size_t tenant_count,
                                               const struct tide_retention *others,
                                               struct tide_slice tenant);

/* A block on the disk of a node. */
struct tide_block_file {
    const char *name;
    uint64_t bytes;
};
/* Most blocks in one call of tide_ingester_blocks_status(). */
#define TIDE_BLOCKS_STATUS_MAX 1000u
/* Whether a replica has a block. */
enum tide_block_presence {
    TIDE_BLOCK_MISSING, /* It is live or restorable, but the node has no such file. */
    TIDE_BLOCK_PRESENT, /* Its node has a file of this name and size. */
    TIDE_BLOCK_UNLISTED /* Neither. */
};

/* Connects an ingester to its cluster. */
struct tide_ingester_cluster {
    uint32_t node;          /* The number of this node, from 1. */
    uint64_t identity_seed; /* The same in the whole cluster. */
    uint64_t writer_id;     /* Likewise, and not 0: see tide/manifest/writers.h. */
    struct tide_raft_transport transport;
    void *context;
    /* Copies the checkpoint or the block with this name from a node to path and syncs it. Blocks.
     */
    enum tide_err (*fetch)(void *context, uint32_t node, uint32_t shard, const char *name,
                           const char *path, const _Atomic bool *stop, struct tide_diag *diag);
    /* The blocks on this node's own disk, which are its part of the store "cluster" (`objects` is
     * the store of the whole cluster). Borrowed. NULL: this node keeps none. */
    struct tide_objects *own_blocks;
    /* Calls tide_ingester_blocks_status() on a node, which may be this one. Blocks. */
    enum tide_err (*blocks_status)(void *context, uint32_t node, uint32_t shard,
                                   const struct tide_block_file *files, size_t count,
                                   enum tide_block_presence *claims, struct tide_diag *diag);
    /* Gets the current wall clock time of a node, which may be this one. Returns false if it is
     * unknown. Threads: any. */
    bool (*clock_of)(void *context, uint32_t node, int64_t *clock_ms);
    /* Gets the store ID of the cluster's object store (tide/object/claim.h). If there is
     * none yet, `proposed` becomes the marker; it may be 0. Blocks. */
    enum tide_err (*store_id)(void *context, uint64_t proposed, uint64_t *store_id,
                              struct tide_diag *diag);
    /* Returns the node that leads a shard; 0: it is not known. Threads: any. */
    uint32_t (*leader)(void *context, uint32_t shard);
    /* Returns whether no leader of a shard has been known for longer than an election takes.
     * Threads: any. */
    bool (*is_leaderless)(void *context, uint32_t shard);
    /* Lists the catalog of a shard at its leader, and gets the routing epoch that the shard had
     * afterwards. marks, unless it is NULL, gets the marked blocks that it still needs. Blocks. */
    enum tide_err (*list_blocks)(void *context, uint32_t shard,
                                 const struct tide_catalog_sink *sink,
                                 const struct tide_catalog_sink *marks, uint32_t *routing_epoch,
                                 struct tide_diag *diag);
    /* Calls tide_ingester_quotas_update() on a node, which may be this one, or if `more` is set
     * tide_ingester_quotas_demand(). Blocks. */
    enum tide_err (*quotas)(void *context, uint32_t node, bool more,
                            const struct tide_quotas *request, struct tide_arena *arena,
                            struct tide_quotas *answer, struct tide_diag *diag);
    /* Asks another node to evict the series of the shards that it leads. Blocks for at most a
     * second. May be NULL. */
    enum tide_err (*evict)(void *context, uint32_t node, bool spares_live, struct tide_diag *diag);
    /* Called when this node begins to lead a shard, or no longer leads it. Runs on a loop thread
     * and must not block. */
    void (*led)(void *context, uint32_t shard, uint64_t term, bool leads);
    /* Called by a loop thread after it may have completed pushes, so that the responses for one
     * process are sent together. Must not block. May be NULL. */
    void (*answered)(void *context);
};

/* The share of a bulk signal (tide_bulk_ops.bulk_bytes). Beyond it, its pushes get
 * TIDE_ERR_OVERLOADED or TIDE_ERR_DISK_FULL, so that they never keep those of other signals out. */
struct tide_bulk_options {
    /* Limit for its heads in all shards on this node, if there is an object store. 0: none. */
    uint64_t memory_bytes_max;
    uint64_t disk_free_bytes_min; /* Its pushes are rejected while less is free. 0: a default. */
    int64_t flush_interval_ms;    /* Small heads are flushed this often. 0: once in a partition. */
    uint64_t cache_bytes_max;     /* For the pages of its blocks that queries read on this node. */
};

struct tide_ingester_options {
    struct tide_signals signals; /* What it stores. The same on all nodes of a cluster. */
    const struct tide_ingester_cluster *cluster; /* NULL: no cluster. */
    const char *data_dir;                        /* Must exist. log/ and shards/ are made in it. */
    uint32_t shard_count;  /* Fixed when the directory is first used: another number is rejected
                              later. Ignored in a cluster, whose map has the number. */
    uint32_t loop_threads; /* For the Raft groups. */
    struct tide_retention retention;             /* For tenants that are not in the list below. */
    const struct tide_tenant_retention *tenants; /* Sorted by name, each once. Copied. */
    size_t tenant_count;
    struct tide_selectors selectors; /* For tenants that are not in the list. Copied. */
    /* Compactors create downsampled blocks. If those are kept for longer than samples, samples stay
     * until they are downsampled. */
    bool downsamples;
    int64_t cache_interval_ms; /* How often the disk cache gets the blocks that it is to keep. */
    /* How long a block that retention or a deletion has removed can be undeleted. At least 0. */
    int64_t deletion_delay_ms;
    /* How often applied pushes are uploaded to the WAL archive, if a store is outside the data
     * directories (docs/design/wal-archive.md). 0: never. */
    int64_t archive_interval_ms;
    /* The writer epoch with which this installation is to take its stores over, unless they have
     * reached it already (docs/design/history.md). 0: none. */
    uint32_t take_over;
    /* The prefixes of the keys in the KV store that manifests have, too. NULL ends the list, which
     * is static. May be NULL. */
    const char *const *durable_keys;
    /* If the store is read-only and holds backups: the title of the one to serve. NULL: the newest.
     * Borrowed until close. */
    const char *backup_title;
    uint64_t checkpoint_log_bytes; /* A checkpoint of a shard is due when its log has grown by this
                                      much and by the size of the last checkpoint. */
    uint64_t disk_free_bytes_min;  /* Writes are rejected while less is free. */
    struct tide_bulk_options bulk[TIDE_SIGNALS]; /* For each bulk signal. */
    int64_t format_upgrade_delay_ms; /* Without a cluster: how long a new program runs before it
                                writes in a new format level (tide/base/format.h). */
    uint32_t tenants_max;
    int64_t future_skew_ms_max; /* Samples further ahead of the clock are rejected. 0: none are. */
    int64_t (*clock_ms)(void);  /* Without a cluster: the wall clock. NULL: tide_clock_wall_ms(). */
    struct tide_limits_table limits; /* Limits on series of each tenant. Copied. */
    uint32_t exemplars_max;       /* For the metrics signal: limit for each tenant in all shards. */
    struct tide_objects *objects; /* The object store, borrowed; the same for all nodes of a
                                     cluster. NULL: all samples stay in memory. */
    int64_t flush_delay_ms;       /* A partition of a signal is flushed this long after its end. */
    int64_t query_timeout_ms;     /* How long queries may read blocks that were replaced. */
    uint64_t copy_bytes_per_s;    /* Rate limit for repair and scrubbing. 0: 1 GiB. */
    /* Returns what the memory policy has decided. NULL: memory has no limit. Threads: any. */
    struct tide_memory_decision (*memory)(void);
    /* Without a cluster: called with the store ID of the previous object store when its
     * migration (tide/object/migration.h) is complete, and each second with 0 while there is a cold
     * store. It may block. May be NULL. */
    void (*store_copied)(void *context, uint64_t store_id);
    void *store_context;
};

/* Reads the checkpoints of all shards and replays their logs; then the shards can be used. Errors
 * with diag: TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_DISK_FULL, TIDE_ERR_INVALID (shard_count),
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_open(const struct tide_ingester_options *options,
                                                   struct tide_ingester **out,
                                                   struct tide_diag *diag);
/* Changes retention, tenants, selectors, downsamples, deletion_delay_ms, archive_interval_ms,
 * take_over, tenants_max, limits and future_skew_ms_max to those of options; its other fields are
 * ignored. The leader of each shard writes them into its log shortly afterwards, and they apply
 * from that entry on. If they would delete existing data of the shard, the previous retention
 * applies for another hour. Threads: any. Errors: TIDE_ERR_NO_MEMORY: nothing changes. */
TIDE_CHECK_RESULT enum tide_err
tide_ingester_settings_set(struct tide_ingester *ingester,
                           const struct tide_ingester_options *options);
/* Takes a checkpoint of each shard, so that the next start has nothing to replay, and closes the
 * ingester. All pushes must have completed, and no shard may be pinned. NULL is allowed. */
void tide_ingester_close(struct tide_ingester *ingester);

/* Returns the seed for hashing series: a random number that is fixed when the store is created. */
uint64_t tide_ingester_identity_seed(const struct tide_ingester *ingester);
/* Returns the store ID of the object store that a process without a cluster uses, or 0 if
 * it has used none. Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_store_id(const struct tide_ingester *ingester,
                                                       uint64_t *store_id, struct tide_diag *diag);
/* Returns the sink for the pushes of all signals, which lives as long as the ingester. In a cluster
 * it fails with TIDE_ERR_NOT_LEADER for a shard that another node leads. Threads: any. */
const struct tide_push_sink *tide_ingester_sink(const struct tide_ingester *ingester);
/* Returns TIDE_OK if writes are accepted, else the reason why they are rejected. Cheap. */
enum tide_err tide_ingester_health(const struct tide_ingester *ingester);
/* Returns how many shards have stopped, because their logs need a newer version of Tidemark. */
uint32_t tide_ingester_stopped_shards(struct tide_ingester *ingester);
/* Checks that the shards on this node have the history that is in the store. Errors with diag:
 * TIDE_ERR_UNAVAILABLE, one is still attaching; TIDE_ERR_CONFLICT, one is fenced, or is read-only
 * and cannot follow the store. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_check_history(struct tide_ingester *ingester,
                                                            struct tide_diag *diag);
/* Uploads what the WAL archive lacks, unless the last upload has failed. It is for a process that
 * is about to stop, and waits for the store. */
void tide_ingester_archive_now(struct tide_ingester *ingester);
/* Takes a checkpoint of every shard, and waits until all are taken. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_checkpoint(struct tide_ingester *ingester,
                                                         struct tide_diag *diag);

/* Flushes all heads of a shard to blocks, and waits until a manifest lists them. Errors with diag:
 * TIDE_ERR_NOT_LEADER; TIDE_ERR_UNSUPPORTED if there is no object store; those of the object store
 * and the Raft log. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_flush(struct tide_ingester *ingester, uint32_t shard,
                                                    struct tide_diag *diag);
/* Deletes data of the tombstone's signal and tenant that a shard has now. No query sees it once
 * this returns; compactions erase it from blocks later. Errors with diag: TIDE_ERR_NOT_LEADER;
 * TIDE_ERR_INVALID; TIDE_ERR_LIMIT if too many tombstones wait for compaction; those of the Raft
 * log. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_delete(struct tide_ingester *ingester, uint32_t shard,
                                                     const struct tide_tombstone *tombstone,
                                                     struct tide_diag *diag);
/* Returns the catalog for compactors, with the shards that this node leads and may compact. It
 * lives as long as the ingester. */
const struct tide_catalog *tide_ingester_catalog(const struct tide_ingester *ingester);
/* Returns a catalog that only has shard_count and list. It also lists fenced and read-only shards.
 */
struct tide_catalog tide_ingester_read_only_catalog(struct tide_ingester *ingester);

/* ---- In a cluster ---- */

/* Returns the Raft node, for group 0 and for frames of other nodes. */
struct tide_raft_node *tide_ingester_raft(const struct tide_ingester *ingester);
/* Applies a newer cluster map; older ones are ignored. Replicas that this node should have are
 * opened and others destroyed, and the members of groups that it leads are changed one by one until
 * they are those of the map. Copies the map and returns at once. Threads: any. */
void tide_ingester_map_set(struct tide_ingester *ingester, const struct tide_cluster_map *map);
/* Transfers the leadership of each shard to another replica, and waits for that for at most
 * timeout_ms. A shard without another replica that could lead keeps its leader. For a node that is
 * about to stop. */
void tide_ingester_transfer_leadership(struct tide_ingester *ingester, int64_t timeout_ms);
/* Fills an initialised report (message Report of proto/cluster.proto) with memory of arena. If the
 * caller has set `number`, `shards_unchanged_since` may be the number of the last such report. It
 * stays if no shard has changed since then, and the shards are left out; otherwise it becomes 0.
 * Only such a report has rates of writes and positions for splits.
 * Errors: TIDE_ERR_NO_MEMORY. Threads: any; one at a time if `number` is set. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_report(struct tide_ingester *ingester,
                                                     struct tide_arena *arena,
                                                     struct Cluster__Report *out);
/* Opens the checkpoint file with this name for another node; the caller closes *out.
 * TIDE_ERR_NOT_FOUND: a newer checkpoint has replaced it. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_checkpoint_file(struct tide_ingester *ingester,
                                                              uint32_t shard, const char *name,
                                                              struct tide_fragment_reader **out);
/* Gets for each of these blocks whether the shard's replica on this node has or needs it. Errors
 * with diag: TIDE_ERR_UNAVAILABLE if there is no up-to-date replica here. */
TIDE_CHECK_RESULT enum tide_err
tide_ingester_blocks_status(struct tide_ingester *ingester, uint32_t shard,
                            const struct tide_block_file *files, size_t count,
                            enum tide_block_presence *claims, struct tide_diag *diag);
/* Reports that a reader has found a local block corrupted. It is scrubbed at once, and copied from
 * another node if that confirms it. Threads: any. */
void tide_ingester_block_suspect(struct tide_ingester *ingester, const char *name);
/* Appends a digest request to the Raft log of a shard that this node leads, and gets its index.
 * Each replica then hashes its whole state at that index, logs the digest, and keeps it for
 * tide_ingester_digest(). For tests and operators: it reads all data in memory. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_digest_request(struct tide_ingester *ingester,
                                                             uint32_t shard, uint64_t *index);
/* Gets the last digest of a shard and its index in the log. TIDE_ERR_NOT_FOUND: there is none. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_digest(struct tide_ingester *ingester, uint32_t shard,
                                                     uint64_t *index, struct tide_hash128 *digest);

#endif
