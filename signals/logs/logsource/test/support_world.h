/* One tenant's heads, catalogs and object store in memory, and a plain list of what they should
 * hold. Failures of the functions that change it are test failures. */
#ifndef TIDE_LOGSOURCE_SUPPORT_WORLD_H
#define TIDE_LOGSOURCE_SUPPORT_WORLD_H

#include "tide/logsource/block_ops.h"
#include "tide/logsource/view.h"
#include "tide/object/backend.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define WORLD_ITEMS_MAX 1024u
#define TENANT TIDE_SLICE("t")
#define HOUR_NS INT64_C(3600000000000)
#define DAY_NS (24 * HOUR_NS)

/* Stream n is {pod="pN", service_name="sM"}, where M is n % 5. Stream 0 also has user="u1". */
struct record {
    uint32_t stream;
    struct tide_logs_entry entry;
    uint64_t sequence, row; /* Only a result has these. */
};

struct records {
    struct record *of;
    size_t count, capacity;
};
/* Copies a record. */
void records_add(struct records *records, struct record record);
void records_deinit(struct records *records);

struct world_object {
    struct world *world;
    struct tide_buf bytes;
    size_t damaged_at; /* If it is not 0, the first copy has a wrong byte there. */
    bool has_other_copy, is_missing;
};

struct world {
    struct tide_objects objects;
    char dir[64], path[80];
    struct tide_sharding sharding;
    struct tide_split_table *splits;
    uint32_t key_mask; /* Fewer bits make the keys of streams collide. */
    bool is_remote;
    uint64_t index; /* The last one, for pushes, blocks and tombstones. */
    struct tide_arena *arena;
    struct records model; /* In the order of arrival, with duplicates. */

    struct tide_logs_head_push pushes[WORLD_ITEMS_MAX];
    struct tide_push_indexes indexes[4 * WORLD_ITEMS_MAX]; /* Flushed pushes keep theirs. */
    size_t index_count;
    bool adds_oldest_first; /* This is the order of the pushes of a view. */
    struct tide_block_entry blocks[WORLD_ITEMS_MAX];
    struct tide_tombstone tombstones[WORLD_ITEMS_MAX], head_tombstones[WORLD_ITEMS_MAX];
    struct world_object stored[WORLD_ITEMS_MAX];
    size_t push_count, block_count, tombstone_count, head_tombstone_count, stored_count;
    struct tide_open_blocks *open;
    _Atomic uint64_t opens, reads, read_bytes;
};

struct world *world_new(uint32_t shard_count);
void world_free(struct world *world);
/* Closes all blocks, and sets the counters to zero. */
void world_cool(struct world *world, uint64_t cache_bytes);
struct tide_labels world_labels(struct tide_arena *arena, uint32_t stream);
struct tide_matcher world_matcher(struct world *world, enum tide_match_op op, const char *name,
                                  const char *value);

void world_push(struct world *world, const struct record *records, size_t count);
/* The tombstone needs only its times, matchers and line filters, which stay valid. */
void world_delete(struct world *world, struct tide_tombstone tombstone);
/* Flushes the first pushes of a shard. */
enum tide_err world_flush(struct world *world, uint32_t shard, size_t push_count);
/* Replaces the blocks whose bits are set, which are of one shard, unless that fails. */
enum tide_err world_compact(struct world *world, uint64_t blocks, enum tide_compaction_kind kind,
                            uint64_t memory_bytes, struct tide_diag *diag);
/* Splits a shard at a key, as an ingester does with its catalog. All pushes must be flushed. */
void world_split(struct world *world, uint32_t parent, uint32_t key);
/* Flushes everything, and replaces all blocks by those for another sharding. */
void world_reshard(struct world *world, struct tide_sharding sharding);
struct tide_blob world_blob(struct world *world, const struct tide_block_entry *entry);

/* Returns a view of everything, or NULL if there is no memory. Sets the tenant of the selection. */
struct tide_logs_view *world_view(struct world *world, struct tide_logs_select *select);
/* Appends the entries of a scan to out, and checks the bounds of its parts. */
enum tide_err world_scan(struct world *world, struct tide_logs_select select, struct records *out,
                         struct tide_diag *diag);
/* Compares a scan with the model, and returns the number of entries. */
size_t world_expect(struct world *world, struct tide_logs_select select);

#endif
