/* The list of a shard's blocks and tombstones. The shard's Raft log changes it. */
#ifndef TIDE_INGESTER_SHARD_CATALOG_PRIVATE_H
#define TIDE_INGESTER_SHARD_CATALOG_PRIVATE_H

#include "settings_private.h"

#include "tide/signal/block_name.h"

#include <stdatomic.h>

/* Most blocks of one shard, of all tenants together: enough for ten years of daily blocks and
 * blocks of late samples. More are rejected; then the blocks that they would replace stay. */
#define TIDE__BLOCKS_MAX 100000u
/* Most deletions that wait for a compaction: of all tenants, and of one tenant. */
#define TIDE__TOMBSTONES_MAX 10000u
#define TIDE__TOMBSTONES_TENANT_MAX 2500u
/* Limit for the matchers of all tombstones. A message with a longer list could not be read. */
#define TIDE__TOMBSTONES_BYTES_MAX (32u << 20)
#define TIDE__TOMBSTONES_TENANT_BYTES_MAX (8u << 20)

/* Most ended tombstones that a shard remembers. Manifests depend on this number. */
#define TIDE__ENDED_TOMBSTONES_MAX 1024u

/* Above so many deletion marks in one shard, the oldest ones end early. A wrong retention may mark
 * a whole catalog, so there is room for one beside as many earlier marks. */
#define TIDE__MARKS_KEPT_MAX (2 * (size_t)TIDE__BLOCKS_MAX)
/* Most deletion marks, with room for another catalog while the oldest ones end. A block that gets
 * none becomes an unreferenced object. */
#define TIDE__MARKS_MAX (TIDE__MARKS_KEPT_MAX + TIDE__BLOCKS_MAX)

/* These numbers are stored. proto/history.proto explains the states and the reasons. */
enum mark_state { MARK_NONE, MARK_RESTORABLE, MARK_FINAL, MARK_DELETED };
enum mark_reason { MARK_COMPACTED, MARK_MOVED, MARK_SPLIT, MARK_RETENTION, MARK_ERASED };

/* The deletion mark of a block that has left the catalog. */
struct mark {
    enum mark_state state;
    enum mark_reason reason;
    int64_t marked_ms; /* The uptime of the catalog at that time. */
};

/* The strings of the entry follow it in memory. */
struct block {
    struct tide_block_entry entry;
    struct mark mark;
    bool expired; /* For tide__catalog_expire(). */

    /* The rest is only for marked blocks, and is not replicated. Readers of the list may set the
     * atomic fields. */
    _Atomic bool is_published; /* A manifest has given it up for good. */
    _Atomic bool is_due;       /* This shard does not need its object any more. */
    _Atomic bool is_purged;    /* An operator wants it deleted without waiting for its readers. */
    int64_t seen_ms;           /* When it was added to the list, by tide_clock_mono_ms(). */
    uint64_t readers_epoch;    /* Queries that began in a later epoch do not read it. */
};

struct tombstone {
    struct tide_tombstone tombstone;
    uint64_t id;              /* A hash of its index and content, the same in all shards. */
    int64_t added_ms;         /* The uptime of the catalog at that time. */
    struct tide_arena *arena; /* Holds its tenant and matchers. */
    size_t bytes;             /* Size of its matchers. */
};

/* See ended_tombstones.c. */
struct ended_tombstone {
    uint64_t index, id;
    bool is_reverted; /* An undelete has ended it. Otherwise no live block needed it any more. */
};

/* All zeros is an empty list. */
struct ended_tombstones {
    struct ended_tombstone *list; /* By rising index, and then id. */
    size_t count, capacity;
};

/* All zeros but the callback is an empty list. Guarded by shard_state.lock. A shard has two: that
 * of its live blocks, and that of the marked ones with the tombstones that only these need. */
struct catalog {
    struct block **list; /* By rising name. */
    size_t count, capacity;
    uint64_t bytes; /* Size of all blocks. Of a shared one only its part counts. */
    /* For each signal, the latest time of any block that has been in the list, or 0. */
    int64_t newest_ms[TIDE_SIGNALS];
    struct tombstone **tombstones;
    size_t tombstone_count, tombstone_capacity;
    struct ended_tombstones ended; /* Only in the list of marked blocks. */
    /* Likewise: records in the WAL archive may need the tombstones with a higher index. 0: the
     * shard has archived nothing. */
    uint64_t archive_floor;
    /* Index for the blocks that are being built from a seal; 0: none are. Tombstones with a higher
     * index apply to these blocks, too. */
    uint64_t reserved_index;
    /* The last index that a seal, a tombstone or a change of blocks got. It is even. The odd index
     * after it is for the blocks of compactions that read the list now: see catalog_replace.c. */
    uint64_t last;
    /* The index that the last split or edit got; 0: there was none. Compactions that read the list
     * before it are rejected. */
    uint64_t split_index;
    int64_t uptime_ms;      /* For how long the shard has had a leader, by monotonic clocks. */
    struct catalog *marked; /* Gets the blocks and tombstones that leave this list. May be NULL. */
    const _Atomic uint64_t *readers_epoch; /* See struct readers. May be NULL. */
    /* The numbers of tombstones of replaced results and of compactions since the start. */
    uint64_t overwrites, compactions;
    /* Called when blocks or tombstones change what can be read of a tenant between these times. */
    void (*changed)(void *context, enum tide_signal_id signal, struct tide_slice tenant,
                    int64_t min_ms, int64_t max_ms);
    void *changed_context;
};
void tide__catalog_deinit(struct catalog *blocks);

/* Removes all blocks and tombstones, without marks. For a state that nobody reads yet. */
void tide__catalog_clear(struct catalog *blocks);

/* Returns whether a split has left the object of a block in other shards, too. */
bool tide__block_is_shared(const struct tide_block_entry *entry);
/* Returns whether two blocks of one tenant and signal have a time in common. */
bool tide__blocks_overlap(const struct tide_block_entry *a, const struct tide_block_entry *b);

/* Returns the index for the next change, which is higher than all before. */
uint64_t tide__catalog_next_index(struct catalog *blocks);
/* Adds a copy of the entry. Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_EXISTS, there is a block with this
 * name. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_add(struct catalog *blocks,
                                                  const struct tide_block_entry *entry);
/* Does the same with a mark, and replaces a block with this name. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__catalog_put(struct catalog *blocks, const struct tide_block_entry *entry, struct mark mark);
/* Returns the block with this name, or NULL. */
struct block *tide__catalog_block(const struct catalog *blocks, struct tide_slice name);
/* Returns the block at index i, below blocks->count. */
const struct tide_block_entry *tide__catalog_at(const struct catalog *blocks, size_t i);
/* Returns the entry with this name, or NULL. */
const struct tide_block_entry *tide__catalog_find(const struct catalog *blocks,
                                                  struct tide_slice name);
bool tide__catalog_has(const struct catalog *blocks, struct tide_slice name);
/* Returns whether a block of the tenant has this index. `name` is any name that a block of the
 * tenant could have. */
bool tide__catalog_use_index(const struct catalog *blocks, struct tide_slice tenant,
                             struct tide_slice name, uint64_t index);
/* Returns the block that `entry` was downsampled from; NULL if it is not there, or `entry` is raw.
 */
const struct tide_block_entry *tide__catalog_raw_block(const struct catalog *blocks,
                                                       const struct tide_block_entry *entry);
/* Removes only this block, without a mark. Returns whether it was there. */
bool tide__catalog_remove(struct catalog *blocks, struct tide_slice name);
/* Removes only this block, which exists, and marks it. */
void tide__catalog_retire(struct catalog *blocks, struct tide_slice name, enum mark_reason reason);
/* Removes and marks a block that is being replaced, and its downsampled blocks. */
void tide__catalog_replace(struct catalog *blocks, struct tide_slice name, enum mark_reason reason);
/* Gives an unchanged block and its downsampled blocks a new index, so that they count as newer than
 * earlier tombstones. */
void tide__catalog_reindex(struct catalog *blocks, struct tide_slice name, uint64_t index);
/* Blocks of one tenant and signal that were removed for one reason. */
struct expired_blocks {
    enum tide_signal_id signal;
    uint64_t blocks, samples, bytes;
    int64_t newest_ms; /* Time of the newest of their samples. */
};

struct expiry {
    int64_t now_ms;    /* Ages are measured from this time. INT64_MIN: nothing is too old. */
    int64_t newest_ms; /* Samples after it are in the future, and make no other block an old one. */
    /* Divides size limits that have no size_factor. NULL: the shard was never split. */
    const struct tide_shard_range *range;
    /* If set, only its tenant and signal are looked at, and what is before its times does not fit.
     */
    const Store__Expire *cut;
    /* During a grace period: the settings whose blocks stay, too, unless they are downsampled. */
    const struct shard_settings *previous;
    /* Called once for each tenant, signal and reason with the blocks that were removed. May be
     * NULL. */
    void (*gone)(void *context, struct tide_slice tenant, const struct expired_blocks *gone,
                 bool by_size);
    void *context;
};

/* Removes and marks the blocks that the settings no longer keep: those whose samples are all too
 * old, and the oldest ones of tenants that exceed their size limit. Then removes the tombstones
 * that no block needs any more. Downsampled blocks may be kept longer than raw blocks; then raw
 * blocks stay until they are downsampled. */
void tide__catalog_expire(struct catalog *blocks, const struct shard_settings *settings,
                          const struct expiry *expiry);
/* Sets the times of a cut from its signal and limit. `blocks` are those of its tenant in all
 * shards, and newest_ms is as in struct expiry. Shared blocks do not count: their parts are
 * estimates, and another shard may have rewritten the same data already. Pure. */
void tide__catalog_find_cut(const struct catalog *blocks, int64_t newest_ms, Store__Expire *cut);
/* Removes nothing, but gives expiry->gone the blocks that stay only because of expiry->previous,
 * and those in which new selectors may erase samples. For the applier. */
void tide__catalog_find_at_risk(const struct catalog *blocks, const struct shard_settings *settings,
                                const struct expiry *expiry);
/* Returns whether a tombstone applies to a block. */
bool tide__tombstone_hides(const struct tide_tombstone *tombstone,
                           const struct tide_block_entry *entry);
/* Removes tombstones for which there is no older block. Those that marked blocks need go to their
 * list. */
void tide__tombstones_expire(struct catalog *blocks);
/* Returns whether a block that exists or is being built, or a record in the WAL archive, may have
 * samples that the tombstone deletes. */
bool tide__tombstone_needed(const struct catalog *blocks, const struct tide_tombstone *tombstone);
/* Returns whether a block that exists may have such samples. */
bool tide__tombstone_hides_some(const struct catalog *blocks,
                                const struct tide_tombstone *tombstone);
/* Returns whether a record in the WAL archive may. `marked` is the list of marked blocks. */
bool tide__archive_needs(const struct catalog *marked, const struct tide_tombstone *tombstone);
/* Returns whether there is room for another tombstone of the tenant, if 1/part of all room may be
 * used. */
bool tide__tombstones_accept(const struct catalog *blocks, struct tide_slice tenant, unsigned part);

/* Adds a tombstone. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tombstones_add(struct catalog *blocks,
                                                     const Store__Tombstone *message,
                                                     uint32_t shard, uint64_t index);

/* Does the same for a tombstone that was added at an earlier uptime. */
TIDE_CHECK_RESULT enum tide_err tide__tombstones_add_at(struct catalog *blocks,
                                                        const Store__Tombstone *message,
                                                        uint32_t shard, uint64_t index,
                                                        int64_t added_ms);
/* Adds a copy of a tombstone of any list under an index. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__tombstones_copy(struct catalog *blocks, const struct tombstone *stone, uint64_t index);
/* Records a new tombstone that no live block needs, if a marked one does. It takes no index,
 * because replicas may differ in their marks. */
void tide__tombstones_add_for_marked(struct catalog *blocks, const Store__Tombstone *message,
                                     uint32_t shard);
bool tide__tombstones_have(const struct catalog *blocks, uint64_t id);
/* Records in the list of marked blocks that a tombstone has ended. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__tombstone_note_end(struct catalog *marked, const struct tombstone *stone, bool is_reverted);
/* Removes the tombstone at position i, whatever it hides. */
void tide__tombstones_remove(struct catalog *blocks, size_t i);

/* Passes all blocks to sink, and all tombstones unless its callback for them is NULL. */
void tide__catalog_list(const struct catalog *blocks, const struct tide_catalog_sink *sink);

/* Selects the blocks and tombstones that overlap a time range. */
struct catalog_filter {
    enum tide_signal_id signal; /* TIDE_SIGNALS: all. */
    struct tide_slice tenant;   /* Empty: all. */
    int64_t min_ms, max_ms;
};

/* Returns whether the filter selects this signal and tenant. */
bool tide__catalog_filter_has(const struct catalog_filter *filter, enum tide_signal_id signal,
                              struct tide_slice tenant);

/* Do the same in two steps for a reader that looks at the heads in between. New results are in a
 * head before the list has the tombstone that hides the old ones in blocks. So the first step gives
 * these tombstones, and the second step everything else. Errors: TIDE_ERR_UNAVAILABLE, the reader
 * may have missed results, and must begin again. */
struct catalog_read {
    uint64_t overwrites, compactions;
};
void tide__catalog_read_begin(const struct catalog *blocks, const struct catalog_filter *filter,
                              const struct tide_catalog_sink *sink, struct catalog_read *read);
TIDE_CHECK_RESULT enum tide_err tide__catalog_read_end(const struct catalog *blocks,
                                                       const struct catalog_filter *filter,
                                                       const struct tide_catalog_sink *sink,
                                                       const struct catalog_read *read);

/* ---- ended_tombstones.c ---- */

/* Returns the entry of a tombstone, or NULL. */
const struct ended_tombstone *tide__ended_find(const struct ended_tombstones *all, uint64_t index,
                                               uint64_t id);
/* These add entries, or replace those with the same ids. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ended_put(struct ended_tombstones *all,
                                                struct ended_tombstone ended);
TIDE_CHECK_RESULT enum tide_err tide__ended_put_all(struct ended_tombstones *all,
                                                    const struct ended_tombstones *more);

/* ---- catalog_replace.c ---- */

/* Adds blocks to the list, all with this index. One that is in the list already is left as it is.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_add_all(struct catalog *blocks, uint32_t shard,
                                                      uint64_t index,
                                                      Store__BlockEntry *const *entries,
                                                      size_t count);
/* Replaces blocks by others, and removes the tombstones that no block needs any more. Returns
 * TIDE_END if the change was made before. Errors that leave everything as it was:
 * TIDE_ERR_CONFLICT, it does not fit the list any more; TIDE_ERR_LIMIT, there would be too many
 * blocks. Others: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_change(struct catalog *blocks, uint32_t shard,
                                                     const Store__Replace *change);

/* Gives a block its cold name, unless it has that already. Errors, which change nothing:
 * TIDE_ERR_CONFLICT, the block is gone; TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_move(struct catalog *blocks, const Store__Move *move);

/* ---- catalog_changes.c: messages history.Changes ---- */

/* These append one change each. */
void tide__changes_put_block(struct tide_buf *out, const struct tide_block_entry *entry,
                             struct mark mark);
void tide__changes_remove_block(struct tide_buf *out, struct tide_slice name);
/* Appends the changes that turn one list into another. Returns whether they remove a tombstone. */
bool tide__catalog_diff(const struct catalog *from, const struct catalog *to, struct tide_buf *out);
/* Applies changes to the list of a shard. It marks nothing and expires nothing. are_marks says
 * which of the two lists it is. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_apply(struct catalog *blocks, uint32_t shard,
                                                    struct tide_slice changes, bool are_marks);

/* ---- catalog_cut.c ---- */

/* Narrows the lists of a shard to a part of its range. */
struct catalog_cut {
    struct tide_shard_range from, to;
    uint32_t shard; /* The one that owns the part. */
    bool links;     /* Another shard lists the blocks as links, and not as copies. */
};
/* Returns the keys that a block may have in a range. */
struct tide_key_range tide__block_keys_in(const struct tide_block_entry *entry,
                                          const struct tide_shard_range *range);
/* Gets the name that a block has in the new shard. Returns false if it is not that of a block. */
bool tide__split_block_name(struct tide_slice name, uint32_t shard, bool links,
                            struct tide_block_name *out);
/* Fills two empty lists with what the part has of the live and the marked blocks, and of their
 * tombstones. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_cut(const struct catalog *live,
                                                  const struct catalog *marked,
                                                  const struct catalog_cut *cut,
                                                  struct catalog *live_out,
                                                  struct catalog *marked_out);

/* ---- Checkpoints ---- */

/* Fills a list from a checkpoint that has no blocks yet, but its `reserved_index` and `last`.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__catalog_restore(struct catalog *blocks, const Store__Catalog *catalog, uint32_t shard);

#endif
