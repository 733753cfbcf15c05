/* What the leader of a shard does about its blocks: it flushes heads, publishes compactions, and
 * migrates blocks to another object store. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H

#include "archive/archive_private.h"
#include "series_room_private.h"

/* ---- blocks_state.c ---- */

/* The size of tide_shard.blocks_part. */
extern const size_t tide__blocks_part_bytes;
/* Creates the state of this folder, before a shard is opened. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__blocks_new(struct tide_ingester *ingester);
/* Frees it, if there is one. Its threads must have stopped, and the Raft node must be closed. */
void tide__blocks_free(struct tide_ingester *ingester);

/* ---- flush.c ---- */

/* Starts moving samples into blocks; does nothing without an object store. The shards must be
 * open. */
TIDE_CHECK_RESULT enum tide_err tide__flusher_start(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);
void tide__flusher_stop(struct tide_ingester *ingester);
/* Makes the flusher look for due shards now. Threads: any. */
void tide__flusher_wake(struct tide_ingester *ingester);

/* ---- flush_requests.c ---- */

/* Puts the items that a deletion would take from a head into a block, where its tombstone only
 * hides them. Errors, with diag: TIDE_ERR_NOT_LEADER, TIDE_ERR_FENCED, TIDE_ERR_FORBIDDEN,
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__flush_before_deletion(struct tide_ingester *ingester,
                                                            uint32_t id,
                                                            const struct tide_tombstone *t,
                                                            struct tide_diag *diag);
/* Does tide_ingester_flush() for a request of an earlier time. It waits only for the scrapes that
 * were due then, so the waits of several shards for a replica that lags do not add up. */
TIDE_CHECK_RESULT enum tide_err tide__flush_requested(struct tide_ingester *ingester, uint32_t id,
                                                      int64_t requested_ms, struct tide_diag *diag);
/* Waits as a requested flush does for HA replicas that are behind, if this node leads the shard. */
void tide__flush_await_replicas(struct tide_ingester *ingester, uint32_t id);

/* ---- sender_progress.c. Threads: any. Times are those of tide_clock_mono_ms(). ---- */

/* Notes that a sender has offered a push whose newest item is late_ms old. */
void tide__senders_note(struct tide_ingester *ingester, int64_t now_ms, int64_t late_ms);
/* Returns how long before now_ms the time is up to which the slowest sender has got. */
int64_t tide__senders_behind_ms(const struct tide_ingester *ingester, int64_t now_ms);

/* ---- census.c. Threads: any. ---- */

struct room_facts tide__room_facts(const struct tide_ingester *ingester);
/* Returns the last census, after taking one if that is due. The caller holds no lock of a shard. */
struct census tide__census_get(struct tide_ingester *ingester, const struct room_facts *facts);
/* No other lock may be taken between these two. */
struct series_room *tide__room_lock(struct tide_ingester *ingester);
void tide__room_unlock(struct tide_ingester *ingester);

/* ---- eviction.c. Threads: any. Times are those of tide_clock_mono_ms(). ---- */

enum eviction_kind {
    EVICT_NONE,
    EVICT_ROUTINE, /* It takes the ended series, but nobody needs their room yet. */
    EVICT_ENDED,
    EVICT_ALL
};
/* Makes the flusher evict series for a follower, unless it has just done so. */
void tide__eviction_request(struct tide_ingester *ingester, enum eviction_kind kind);
/* Notes that a sender has been told to wait for room. */
void tide__eviction_note_waiting(struct tide_ingester *ingester, int64_t now_ms);

/* ---- autovacuum.c ---- */

/* The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__autovacuum_start(struct tide_ingester *ingester);
void tide__autovacuum_stop(struct tide_ingester *ingester);

/* ---- checkpoints.c ---- */

/* Takes the checkpoints that are due, and logs failures. The caller holds the ingester's lock. */
void tide__checkpoints_take_due(struct tide_ingester *ingester);

/* ---- flush_policy_bulk.c ---- */

/* Returns how much memory the heads of a bulk signal may have on this node now. Threads: any. */
uint64_t tide__bulk_share(const struct tide_ingester *ingester, enum tide_signal_id signal);
/* Returns the size at which the heads of a bulk signal in one shard are flushed. Threads: any. */
uint64_t tide__bulk_flush_bytes(const struct tide_ingester *ingester, enum tide_signal_id signal);

/* ---- compactor_catalog.c ---- */

struct tide_catalog tide__compaction_catalog(struct tide_ingester *ingester);
/* Where the marked blocks of a listing go. NULL: they are left out. */
struct mark_sinks {
    const struct tide_catalog_sink *pending;    /* Those whose objects the shard still needs. */
    const struct tide_catalog_sink *restorable; /* Those that can be undeleted. */
};
/* Lists a shard as tide_catalog.list does, but also if it may not be compacted. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_list_led(struct tide_ingester *ingester,
                                                       uint32_t shard,
                                                       const struct tide_catalog_sink *sink,
                                                       struct mark_sinks marks, uint64_t *index,
                                                       struct tide_diag *diag);
/* Announces an upload as tide_catalog.announce does, with more time for so many bytes. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_announce(struct tide_ingester *ingester,
                                                       uint32_t shard, uint64_t upload,
                                                       uint64_t bytes, struct tide_diag *diag);

/* ---- forget.c ---- */

/* Gives up a lost block, live or restorable, of a shard that this node leads. Errors with diag:
 * TIDE_ERR_INVALID, the store has the block; TIDE_ERR_NOT_FOUND,
 * the shard does not list it; TIDE_ERR_NOT_LEADER; those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__block_forget(struct tide_ingester *ingester, uint32_t shard,
                                                   const char *name, struct tide_diag *diag);

/* ---- object_store_migration.c ---- */

/* Starts copying blocks from the previous store whenever there is one. The
 * shards must be open. */
TIDE_CHECK_RESULT enum tide_err tide__migration_start(struct tide_ingester *ingester);
void tide__migration_stop(struct tide_ingester *ingester);
/* Returns why blocks cannot be copied from the previous store, or TIDE_OK. Threads: any. */
enum tide_err tide__migration_error(const struct tide_ingester *ingester);
/* Adds to the report of a leader how much of its shard is left to copy. Threads: any. */
void tide__migration_report_shard(const struct tide_shard *shard, struct Cluster__ShardReport *out);

/* ---- recent_blocks.c ---- */

/* Returns whether a block belongs into the disk cache, because rules may read it, or because it is
 * within tide_objects_options.keep_ms. */
bool tide__block_is_recent(const struct tide_block_entry *entry, int64_t keep_ms);
/* Starts the worker. The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__recent_blocks_start(struct tide_ingester *ingester);
void tide__recent_blocks_stop(struct tide_ingester *ingester);

/* ---- size_retention.c ---- */

/* The blocks of a tenant with a size limit, in all shards. */
struct tenant_size {
    struct tide_map_node node;
    uint64_t bytes[TIDE_SIGNALS];
};

/* Starts the worker. The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__size_retention_start(struct tide_ingester *ingester);
void tide__size_retention_stop(struct tide_ingester *ingester);
/* Adds a struct tenant_size to an empty map for each tenant whose total the last round has found,
 * as far as there is memory. Free them with tide_mem_free(). Threads: any. */
void tide__tenant_sizes_copy(struct tide_ingester *ingester, struct tide_map *out);

/* ---- handover.c ---- */

/* Makes a shard that this node leads refuse pushes, and flushes it. Errors with diag:
 * TIDE_ERR_UNSUPPORTED, the store cannot be handed over; those of tide_ingester_flush(). */
TIDE_CHECK_RESULT enum tide_err tide__handover_drain(struct tide_ingester *ingester, uint32_t shard,
                                                     struct tide_diag *diag);
/* Releases the store, after all shards are drained. Gets the epoch for the next takeover. Errors
 * with diag: those of tide__handover_drain() and of the store. */
TIDE_CHECK_RESULT enum tide_err tide__handover_release(struct tide_ingester *ingester,
                                                       uint32_t shard, uint32_t *next_epoch,
                                                       struct tide_diag *diag);

#endif
