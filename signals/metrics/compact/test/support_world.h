/* A catalog in memory, a store in a folder, and a model of every sample that counts. The catalog
 * survives a process that is killed: it is in memory that its children share. */
#ifndef TIDE_COMPACT_SUPPORT_WORLD_H
#define TIDE_COMPACT_SUPPORT_WORLD_H

#include "tide/block/block.h"
#include "tide/compactor/compactor.h"

#include <pthread.h>

#define SEED 77u
#define TENANTS 2u
#define SHARDS 2u
#define SERIES 12u /* Series of a tenant. Series i is in shard i % SHARDS. */
#define TICKS 1400u
#define TICK_MS (INT64_C(3600) * 1000)
#define START_MS (INT64_C(1400) * 14 * 24 * TICK_MS) /* The start of a block range, long ago. */
#define ENTRIES_MAX 256u
#define TOMBSTONES_MAX 16u

struct fake_entry {
    struct tide_block_entry entry; /* Its slices are set when it is listed. */
    char tenant[16];
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
};
struct fake_tombstone {
    uint64_t index;
    uint32_t tenant, shard, series; /* It hides one series. */
    int64_t min_ms, max_ms;
    int64_t step_ms;
};

/* Errors to cause. Steps are calls of the catalog and the store, before and after they take
 * effect. */
enum fault {
    /* The process ends there, with FAULT_STATUS. */
    FAULT_NONE,
    FAULT_DIE,
    FAULT_FAIL, /* The call fails: TIDE_ERR_UNAVAILABLE of the catalog, TIDE_ERR_IO of the store. */
};
#define FAULT_STATUS 42

struct fake_catalog {
    pthread_mutex_t lock;
    struct fake_entry entries[ENTRIES_MAX];
    size_t entry_count;
    struct fake_tombstone tombstones[TOMBSTONES_MAX];
    size_t tombstone_count;
    uint64_t index;
    uint32_t not_led;      /* A shard that another compactor owns; SHARDS: none. */
    uint64_t not_led_asks; /* Calls for its blocks. */
    uint64_t replaced, refused;
    bool awaits_rival; /* The next change waits until another one has replaced its blocks. */
};

struct world {
    char folder[64]; /* With the store, and temporary files. */
    struct fake_catalog *shared;
    struct tide_catalog catalog;
    struct tide_objects *objects;
    uint64_t random;
    bool downsamples;                       /* Its compactors. */
    unsigned threads;                       /* Its compactors have so many threads. */
    uint64_t model[TENANTS][SERIES][TICKS]; /* Bits; 0: no sample. */
};

extern const struct tide_signal world_signal; /* Has only the block operations of metrics. */

struct world *world_new(uint64_t seed);
void world_free(struct world *world);
uint64_t draw(struct world *world, uint64_t below);
/* The countdown-th step from now on has this fault. False: fewer were made. */
void fault_set(enum fault fault, int countdown);
bool fault_happened(void);
/* Call this after a fault has killed a process, which may have held the catalog's lock. */
void world_inherit(struct world *world);

/* Begin a block, and add it to the store and the catalog, but not to the model. False: it had no
 * samples. */
struct tide_block_builder *world_builder(struct world *world, uint32_t tenant, uint32_t shard);
bool world_publish(struct world *world, struct tide_block_builder *builder);
/* A block with some samples of some series between two ticks, the second not included. Now and then
 * one has another value than before. False: it had none. */
bool world_bring(struct world *world, uint32_t tenant, uint32_t shard, unsigned first,
                 unsigned end);
void world_bring_some(struct world *world, size_t count);
void world_delete(struct world *world, uint32_t tenant, uint32_t series, unsigned first,
                  unsigned end);

/* Leaves the blocks only some keys, as a split does, and removes the others from the model. */
void world_share(struct world *world, struct tide_key_range keys);

/* All objects that the catalog names are present and intact, and together have what the model
 * has. */
void world_check(struct world *world);
/* The same, and each block range is one block, without a deleted sample. */
void world_check_merged(struct world *world);
/* Checks that each raw block has downsampled blocks of all resolutions that were not skipped, made
 * from the same number of samples. */
void world_check_rows(struct world *world);
/* Expires all raw blocks; downsampled blocks stay. */
void world_expire_samples(struct world *world);
bool world_has(struct world *world, const char *name); /* In the catalog. */
/* Count the objects that the catalog does not list, and the temporary files. */
size_t world_orphans(struct world *world);
size_t world_temp_files(const struct world *world);

struct tide_compactor *world_compactor(struct world *world, const char *temp, uint64_t bytes_per_s);
/* Compacts everything, and expects success. */
void world_merge_all(struct world *world);

#endif
