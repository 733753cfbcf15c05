/* The rules that readers rely on:
 *
 * 1. All live blocks of a tenant and shard have been compared with each other, so a trace that two
 *    of them have is marked in both. A view takes the numbers of live blocks at one moment.
 * 2. The record of a block is written after its entries, and deleted before any of them is dropped
 *    or another block is added without comparing with it. Writes survive a crash in their order, so
 *    after one the recorded blocks are complete, and satisfy the first rule.
 * 3. A number is never used twice. Entries with an unknown number mean nothing. */
#ifndef TIDE_TRACEINDEX_INDEX_PRIVATE_H
#define TIDE_TRACEINDEX_INDEX_PRIVATE_H

#include "lsm_private.h"

#include "tide/base/map.h"
#include "tide/signal/block_name.h"
#include "tide/traceindex/index.h"

/* The blocks of a tenant in a shard. Its key is the shard's number and the tenant's name. Only
 * tide_traces_index_update() changes it, and so reads it without the lock. */
struct block_set {
    struct tide_map_node node;
    uint32_t shard;
    struct tide_map blocks; /* Its entries are struct named_block, by tide_block_name_hot(). */
    uint64_t digest;        /* The sum of tide__name_hash() of those with a number. */
};

struct named_block {
    struct tide_map_node node;
    uint64_t number; /* 0: reading it has failed. */
    enum tide_err failure;
    int64_t retry_ms; /* By tide_clock_mono_ms(). */
    bool is_listed;   /* For the thread that updates the set. */
};

/* A number whose entries compactions must keep. */
struct numbered_block {
    uint64_t number;
    uint64_t fragments;
    const struct block_set *set; /* NULL: it is retired. */
    uint64_t ticket;             /* Once it is retired, only views with a lower ticket read it. */
};

enum index_state { INDEX_CLOSED, INDEX_OPENING, INDEX_OPEN, INDEX_FAILED };

struct tide_traces_index {
    char *dir;
    struct tide_open_blocks *blocks;
    uint64_t memory_bytes;

    /* These change only while the state is INDEX_OPENING, and no view is attached. */
    struct lsm *lsm;
    uint64_t seed;

    pthread_mutex_t header_lock; /* Held while the header is written. Guards the next two. */
    uint64_t last_number;
    uint64_t garbage; /* Fragments of the blocks that were dropped since the last compaction. */

    pthread_mutex_t lock;   /* Never held during a call of RocksDB. Guards the rest. */
    pthread_cond_t changed; /* The state has changed. */
    enum index_state state;
    bool is_corrupt;
    int64_t reopen_ms;      /* No sooner than this, by tide_clock_mono_ms(). */
    struct tide_list views; /* Those that are attached. */
    uint64_t last_ticket;
    struct tide_map sets;
    struct numbered_block *numbers; /* Sorted. */
    size_t number_count, number_capacity;
    int64_t changed_ms; /* When the oldest change that is only in memory was made; 0: none is. */

    /* For tide_traces_index_maintain() alone. */
    bool has_looked;
    uint32_t slice, slice_count; /* The progress of a compaction of everything. */
};

/* ---- keys.c ---- */

enum key_kind { KEY_HEADER = 'A', KEY_BLOCK = 'B', KEY_SPLIT = 'S', KEY_TRACE = 'T' };

#define HASH_BYTES 6u
#define NUMBER_BYTES 8u

struct key {
    uint8_t bytes[1 + NUMBER_BYTES + 4 + HASH_BYTES];
    size_t len;
};

static inline struct tide_slice tide__key_view(const struct key *key)
{
    return (struct tide_slice){key->bytes, key->len};
}

struct key tide__key_new(enum key_kind kind);
/* Appends the lowest bytes of a value, big-endian, so that keys sort like their numbers. */
void tide__key_add(struct key *key, uint64_t value, size_t bytes);
struct key tide__block_key(uint64_t number);
/* Returns the start of the keys of the split traces of a chunk. Their hashes follow it. */
struct key tide__split_key(uint64_t number, uint32_t chunk);
/* Returns the number in the key of a block or of a split trace; 0 if it is too short. */
uint64_t tide__key_number(struct tide_slice key);
/* Each tenant has its own keys. Otherwise a tenant could lengthen the values that the lookups of
 * another read. */
static inline uint64_t tide__tenant_seed(const struct tide_traces_index *index,
                                         struct tide_slice tenant)
{
    return tide_hash64(tenant, index->seed);
}
/* Returns the key of a trace. Its last HASH_BYTES are the hash. */
struct key tide__trace_key(uint64_t tenant_seed, struct tide_trace_id id);

/* Consecutive chunks of a block with spans of a trace. The value of a trace is a list of these. */
struct location {
    uint64_t number;
    uint32_t chunk, chunk_count;
};

void tide__location_write(struct tide_buf *out, const struct location *location);
/* Returns false at the end, or if the reader fails. */
bool tide__location_next(struct tide_reader *locations, struct location *out);

static inline uint64_t tide__name_hash(struct tide_slice name)
{
    return tide_hash_keyed(name);
}

/* ---- database.c ---- */

/* Lets a view use the database, which is opened if necessary. Errors: TIDE_ERR_UNAVAILABLE with
 * diag, those of the waiter. */
TIDE_CHECK_RESULT enum tide_err tide__index_attach(struct tide_traces_index *index,
                                                   struct tide_traces_index_view *view,
                                                   struct tide_diag *diag);
void tide__index_detach(struct tide_traces_index_view *view);
/* Passes on the result of a call of the database. If the database has failed, that is logged and
 * remembered, and the result is TIDE_ERR_UNAVAILABLE with diag. */
TIDE_CHECK_RESULT enum tide_err tide__index_check(struct tide_traces_index *index,
                                                  enum tide_err err, const struct tide_diag *cause,
                                                  struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__index_write(struct tide_traces_index *index,
                                                  struct lsm_batch *batch, struct tide_diag *diag);
/* Writes a batch together with the header, which the caller has changed under header_lock. */
TIDE_CHECK_RESULT enum tide_err tide__index_write_header(struct tide_traces_index *index,
                                                         struct lsm_batch *batch,
                                                         struct tide_diag *diag);

/* ---- block_table.c. The caller holds index->lock. ---- */

/* Returns a set. NULL: there is none and `creates` is false, or there is no memory. */
struct block_set *tide__set_locked(struct tide_traces_index *index, uint32_t shard,
                                   struct tide_slice tenant, bool creates);
struct tide_slice tide__set_tenant(const struct block_set *set);
/* Returns the block with this name, which is added if necessary. NULL: no memory. */
struct named_block *tide__named_locked(struct block_set *set, struct tide_slice name);
/* Adds a number that is higher than all others. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__number_add_locked(struct tide_traces_index *index,
                                                        const struct numbered_block *block);
struct numbered_block *tide__number_find_locked(struct tide_traces_index *index, uint64_t number);
void tide__number_retire_locked(struct tide_traces_index *index, uint64_t number);
/* Returns whether the block is live, or a view may still read it. */
bool tide__number_is_needed_locked(const struct tide_traces_index *index,
                                   const struct numbered_block *block);
void tide__table_clear_locked(struct tide_traces_index *index);

/* ---- add_block.c ---- */

/* Reads the trace ids of a block, writes its entries and its record, and makes it live in a set,
 * which the caller updates. If the block cannot be read, it gets a failure instead. Errors:
 * TIDE_ERR_NO_MEMORY, TIDE_ERR_UNAVAILABLE with diag, those of the waiter. */
TIDE_CHECK_RESULT enum tide_err tide__index_add_block(struct tide_traces_index *index,
                                                      struct block_set *set,
                                                      const struct tide_block_entry *entry,
                                                      struct tide_diag *diag);

#endif
