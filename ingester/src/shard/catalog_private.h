/* The list of a shard's blocks and tombstones. The shard's Raft log changes it. */
#ifndef TIDE_INGESTER_SHARD_CATALOG_PRIVATE_H
#define TIDE_INGESTER_SHARD_CATALOG_PRIVATE_H

#include "settings_private.h"

#include "tide/signal/catalog.h"

/* Most blocks of one shard, of all tenants together: enough for ten years of daily blocks and
 * blocks of late samples. More are rejected; then the blocks that they would replace stay. */
#define TIDE__BLOCKS_MAX 100000u
/* Most deletions that wait for a compaction: of all tenants, and of one tenant. */
#define TIDE__TOMBSTONES_MAX 10000u
#define TIDE__TOMBSTONES_TENANT_MAX 2500u
/* Limit for the matchers of all tombstones. A message with a longer list could not be read. */
#define TIDE__TOMBSTONES_BYTES_MAX (32u << 20)
#define TIDE__TOMBSTONES_TENANT_BYTES_MAX (8u << 20)

struct block;
struct tombstone;

/* All zeros but the callback is an empty list. Guarded by shard_state.lock. */
struct catalog {
    struct block **list; /* By rising name. */
    size_t count, capacity;
    uint64_t bytes;     /* Size of all blocks. Of a shared one only its part counts. */
    uint64_t hot_bytes; /* The same without the blocks in the cold store. */
    struct tombstone **tombstones;
    size_t tombstone_count, tombstone_capacity;
    /* Index for the blocks that are being built from a seal; 0: none are. Tombstones with a higher
     * index apply to these blocks, too. */
    uint64_t reserved_index;
    /* The last index that a seal, a tombstone or a change of blocks got. It is even. The odd index
     * after it is for the blocks of compactions that read the list now: see catalog_replace.c. */
    uint64_t last;
    uint64_t split_index; /* The index that the last split got; 0: there was none. */
    /* The numbers of tombstones of replaced results and of compactions since the start. */
    uint64_t overwrites, compactions;
    /* Called when blocks or tombstones change what can be read of a tenant between these times. */
    void (*changed)(void *context, enum tide_signal_id signal, struct tide_slice tenant,
                    int64_t min_ms, int64_t max_ms);
    void *changed_context;
};
void tide__catalog_deinit(struct catalog *blocks);

/* Removes all blocks but no tombstone, and gives the tombstones to a shard. For a state that nobody
 * reads yet. */
void tide__catalog_clear_blocks(struct catalog *blocks, uint32_t shard);

/* Returns what a block adds to catalog.hot_bytes. */
uint64_t tide__block_hot_bytes(const struct tide_block_entry *entry);

/* Returns the index for the next change, which is higher than all before. */
uint64_t tide__catalog_next_index(struct catalog *blocks);
/* Adds a copy of the entry. Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_EXISTS, there is a block with this
 * name. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_add(struct catalog *blocks,
                                                  const struct tide_block_entry *entry);
/* Returns the block at index i, below blocks->count. */
const struct tide_block_entry *tide__catalog_at(const struct catalog *blocks, size_t i);
/* Returns the block with this name, or NULL. */
const struct tide_block_entry *tide__catalog_find(const struct catalog *blocks,
                                                  struct tide_slice name);
bool tide__catalog_has(const struct catalog *blocks, struct tide_slice name);
/* Returns whether a block of the tenant has this index. `name` is any name that a block of the
 * tenant could have. */
bool tide__catalog_use_index(const struct catalog *blocks, struct tide_slice tenant,
                             struct tide_slice name, uint64_t index);
/* Removes only this block. Returns whether it was there. */
bool tide__catalog_remove(struct catalog *blocks, struct tide_slice name);
/* Removes a block that is being replaced, and its downsampled blocks. */
void tide__catalog_replace(struct catalog *blocks, struct tide_slice name);
/* Gives sink the blocks that tide__catalog_replace() would remove. */
void tide__catalog_list_replaced(const struct catalog *blocks, struct tide_slice name,
                                 const struct tide_catalog_sink *sink);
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

/* Removes the blocks that the settings no longer keep: those whose samples are all too old, and the
 * oldest ones of tenants that exceed their size limit. Then removes the tombstones that no block
 * needs any more. Downsampled blocks may be kept longer than raw blocks; then raw blocks stay until
 * they are downsampled. */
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
/* Removes tombstones for which there is no older block. */
void tide__tombstones_expire(struct catalog *blocks);
/* Returns whether a block that exists or is being built may have samples that the tombstone
 * deletes. */
bool tide__tombstone_needed(const struct catalog *blocks, const struct tide_tombstone *tombstone);
/* Returns whether there is room for another tombstone of the tenant, if 1/part of all room may be
 * used. */
bool tide__tombstones_accept(const struct catalog *blocks, struct tide_slice tenant, unsigned part);

/* Adds a tombstone. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tombstones_add(struct catalog *blocks,
                                                     const Store__Tombstone *message,
                                                     uint32_t shard, uint64_t index);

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

/* ---- Checkpoints ---- */

/* Fills a list from a checkpoint that has no blocks yet, but its `reserved_index` and `last`.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__catalog_restore(struct catalog *blocks, const Store__Catalog *catalog, uint32_t shard);

#endif
