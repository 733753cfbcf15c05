/* What a signal does with the content of its blocks. The compactor, repair, backup and restore
 * decide which blocks are read and where new ones go; only these operations look inside them.
 * Threads: all operations may run at once, on any thread. */
#ifndef TIDE_SIGNAL_BLOCK_OPS_H
#define TIDE_SIGNAL_BLOCK_OPS_H

#include "tide/base/blob.h"
#include "tide/signal/catalog.h"
#include "tide/signal/query_limits.h"

/* The blocks that an operation reads. Of each, it sees only tide_block_keys(). Everything is
 * borrowed during the operation. */
struct tide_block_input {
    /* At least one. All have the same tenant, signal and resolution, and are sorted by min_ms. */
    const struct tide_block_entry *entries;
    size_t count;
    /* Tombstones of the tenant. Each applies to the blocks of its shard with a lower index. */
    const struct tide_tombstone *tombstones;
    size_t tombstone_count;
    void *context;
    /* Opens one of the entries. The operation closes the blob. */
    enum tide_err (*open)(void *context, const struct tide_block_entry *entry,
                          struct tide_blob *out, struct tide_diag *diag);
    uint64_t identity_seed; /* The blocks were written for the store with this seed. */
};

/* Longest temp_prefix in bytes. */
#define TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX 4400u

/* Receives the blocks that an operation writes. */
struct tide_block_output {
    /* The operation names its files by appending up to 32 bytes to this path. It removes those
     * that it does not pass to `add`. `compact` gives each file another name; `reshard` may reuse a
     * name once `add` has returned. */
    const char *temp_prefix;
    void *context;
    /* Takes over a complete file, also if it fails. The entry is borrowed during the call, and has
     * neither a name nor an index. An error ends the operation. */
    enum tide_err (*add)(void *context, const struct tide_block_entry *entry, const char *path,
                         struct tide_diag *diag);
};

/* Neighbouring block ranges may share a block if each has fewer bytes than this. Otherwise sparse
 * data would result in one block for each range. The compactor does not split such a block again.
 */
#define TIDE_BLOCK_SPARSE_BYTES ((uint64_t)64 << 10)

enum tide_compaction_kind {
    /* Merges the input into one block for each block range that has data. The input may also be a
     * single shared block of any resolution. */
    TIDE_COMPACTION_MERGE,
    /* Does the same with a single block, but only if a tombstone hides some of its data. */
    TIDE_COMPACTION_ERASE,
    /* Writes a block for each of the signal's resolutions from a single raw block, the finest
     * first, beginning with tide_compaction.first_resolution. They have the time range of that
     * block. */
    TIDE_COMPACTION_DOWNSAMPLE
};

/* Lists the traces that stored exemplars point to. */
struct tide_exemplar_traces {
    void *context;
    /* Calls sink for the trace id of each exemplar of a tenant from min_ms to max_ms, both
     * inclusive, in heads and blocks of all shards. Ids may be repeated, and sink is called by one
     * thread at a time. After an error the list is incomplete. NULL: exemplars cannot be read. */
    enum tide_err (*list)(void *context, struct tide_slice tenant, int64_t min_ms, int64_t max_ms,
                          struct tide_query_limits *limits,
                          void (*sink)(void *sink_context, uint64_t id_hi, uint64_t id_lo),
                          void *sink_context, struct tide_diag *diag);
};

/* Items that a merge has dropped because their series has another value at the same time. */
struct tide_conflicts {
    uint64_t count;
    int64_t first_ms;       /* The first one that was found has this time. */
    char first_series[256]; /* Its labels as text, which may be truncated. */
};

struct tide_compaction {
    enum tide_compaction_kind kind;
    uint32_t first_resolution;     /* For downsampling: an index into tide_resolutions_ms. */
    struct tide_block_input input; /* Blocks of one shard. */
    struct tide_block_output output;
    uint64_t memory_bytes;            /* Approximate memory limit. */
    struct tide_query_limits *limits; /* Cancels the compaction. */
    int64_t oldest_exemplar_ms;       /* If it is above 0, older exemplars are dropped. */
    /* For TIDE_COMPACTION_ERASE: the tenant's other blocks in the shard that are within the
     * signal's neighbour_ms of the input. input.open opens them. They stay as they are. */
    const struct tide_block_entry *neighbours;
    size_t neighbour_count;
    struct tide_exemplar_traces exemplar_traces;
    /* A signal whose blocks may repeat their own items adds how many duplicates it has dropped. May
     * be NULL. */
    uint64_t *duplicates;
    struct tide_conflicts *conflicts; /* Zeroed; the signal adds to it. May be NULL. */
};

/* How a store routes data to its shards. */
struct tide_sharding {
    uint64_t identity_seed;
    struct tide_routing routing; /* It has at least one shard. */
};

/* The size limit of the blocks that `reshard` writes. */
#define TIDE_RESHARD_BLOCK_BYTES_MAX ((size_t)32 << 20)

struct tide_reshard {
    struct tide_block_input input; /* Blocks of any shards of the old store. */
    struct tide_block_output output;
    struct tide_slice tenant; /* The tenant of the new blocks. */
    struct tide_sharding sharding;
};

/* All operations describe their errors in diag. Besides those listed, they return
 * TIDE_ERR_NO_MEMORY and the errors of files, of blobs and of callbacks. */
struct tide_block_ops {
    /* Its blocks are expensive to rewrite, and `compact` cuts them at days instead of block ranges.
     * So they are merged by size tiers within a day, and a day does not always become one block. */
    bool is_size_tiered;
    /* Above 0 if retention by selector judges items together that may be this far apart, in several
     * blocks. A block is then not judged before it has existed this long, so that items that were
     * still in a head have reached blocks. */
    int64_t neighbour_ms;

    /* Reads a whole block, and checks that it is intact and matches the entry, which may be NULL.
     * Takes over the blob, also on failure. memory_bytes is an approximate limit; 0 means a few
     * MiB. Errors: TIDE_ERR_CORRUPT; TIDE_ERR_UNSUPPORTED for another format version.
     */
    enum tide_err (*verify)(struct tide_blob *blob, const struct tide_block_entry *entry,
                            uint64_t memory_bytes, struct tide_diag *diag);

    /* Writes new blocks, in order of time and without deleted data. There are none if no data is
     * left. Returns TIDE_END if the kind is TIDE_COMPACTION_ERASE and there is nothing to erase.
     * Errors: those of `verify`, TIDE_ERR_NOT_FOUND and those of tide_query_check(). If one input
     * block is the cause, *bad is set to its entry. */
    enum tide_err (*compact)(const struct tide_compaction *compaction,
                             const struct tide_block_entry **bad, struct tide_diag *diag);
    /* Returns whether a block with this time range can be downsampled. NULL if the signal has no
     * downsampling. */
    bool (*can_downsample)(int64_t min_ms, int64_t max_ms);

    /* Rewrites blocks for another store or tenant, without deleted data. Errors: those of `verify`.
     */
    enum tide_err (*reshard)(const struct tide_reshard *reshard, struct tide_diag *diag);
    /* Verifies a block from an untrusted source, and describes it in *out, whose tenant is in
     * arena. out->keys gets the lowest and the highest key of its data. Takes over the blob, also
     * on failure. The time range of a downsampled block is undefined. Errors: those of `verify`;
     * TIDE_ERR_INVALID if the block stores keys that were derived with another seed. */
    enum tide_err (*inspect)(struct tide_blob *blob, uint64_t identity_seed,
                             struct tide_arena *arena, struct tide_block_entry *out,
                             struct tide_diag *diag);
};

#endif
