/* Which shard owns which data.
 *
 * A signal derives a key of 32 bits from each item, such as a hash of its series. The position of
 * the item is the pair (hash of its tenant, key). A store begins with a fixed number of initial
 * shards, each with an equal range of keys of all tenants. A split cuts one shard at a position,
 * and a new shard takes everything from there on, as ranges are split in CockroachDB and TiKV. So a
 * small tenant stays in one shard, and only a large one is spread over many.
 *
 * Shards are split one at a time and never merged, and a new shard gets the next number. So the
 * number of shards identifies a version of the routing, and each version divides all positions
 * among its shards. */
#ifndef TIDE_SIGNAL_ROUTING_H
#define TIDE_SIGNAL_ROUTING_H

#include "tide/base/slice.h"

#define TIDE_SHARDS_MAX 4096u

/* ---- Keys and positions ---- */

/* Both ends are inclusive. The range is empty if first is above last. */
struct tide_key_range {
    uint32_t first, last;
};

#define TIDE_KEYS_ALL ((struct tide_key_range){0, UINT32_MAX})
#define TIDE_KEYS_NONE ((struct tide_key_range){1, 0})

/* Returns the number of keys in a range, from 0 to 2^32. */
static inline uint64_t tide_keys_count(struct tide_key_range keys)
{
    return keys.first > keys.last ? 0 : (uint64_t)keys.last - keys.first + 1;
}

static inline bool tide_keys_have(struct tide_key_range keys, uint32_t key)
{
    return key >= keys.first && key <= keys.last;
}

/* Returns whether all keys of `part` are in `keys`. */
static inline bool tide_keys_contain(struct tide_key_range keys, struct tide_key_range part)
{
    return part.first > part.last || (part.first >= keys.first && part.last <= keys.last);
}

static inline struct tide_key_range tide_keys_intersect(struct tide_key_range a,
                                                        struct tide_key_range b)
{
    return (struct tide_key_range){a.first > b.first ? a.first : b.first,
                                   a.last < b.last ? a.last : b.last};
}

/* Returns the smallest range with a key and with `keys`, which may be empty. */
static inline struct tide_key_range tide_keys_extend(struct tide_key_range keys, uint32_t key)
{
    if (keys.first > keys.last)
        return (struct tide_key_range){key, key};
    return (struct tide_key_range){key < keys.first ? key : keys.first,
                                   key > keys.last ? key : keys.last};
}

/* Returns the initial shard that has a key. */
static inline uint32_t tide_key_shard(uint32_t key, uint32_t initial_count)
{
    return (uint32_t)(((uint64_t)key * initial_count) >> 32);
}

/* Returns the hash of a tenant's name. It is the same in all stores. */
uint32_t tide_tenant_hash(struct tide_slice tenant);

static inline uint64_t tide_position(uint32_t tenant_hash, uint32_t key)
{
    return (uint64_t)tenant_hash << 32 | key;
}

/* What one shard owns: the positions from first to last, both inclusive, that have one of `keys`.
 */
struct tide_shard_range {
    uint64_t first, last;
    struct tide_key_range keys; /* Those of the initial shard that it descends from. */
};

/* Returns the range that an initial shard has before any split. */
struct tide_shard_range tide_shard_range_initial(uint32_t shard, uint32_t initial_count);
/* Returns the keys of a tenant that are in the range. There may be none. */
struct tide_key_range tide_shard_range_keys(const struct tide_shard_range *range,
                                            uint32_t tenant_hash);
/* Returns the shard's part of an amount that its initial shard had for a tenant, by the tenant's
 * keys. It is at least 1, unless the amount is 0. */
uint64_t tide_shard_range_part(const struct tide_shard_range *range, uint32_t tenant_hash,
                               uint64_t amount);

/* ---- The splits of a store ---- */

struct tide_split {
    uint32_t parent;   /* The shard that is split. It keeps the positions below `position`. */
    uint64_t position; /* The first one of the new shard. */
};

/* A list of splits that only grows. Threads: one at a time may add, while any others read. */
struct tide_split_table;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_split_table_new(struct tide_split_table **out);
void tide_split_table_free(struct tide_split_table *table); /* NULL is allowed. */
/* Adds the split that creates `shard`. Splits are added in the order of their shards, and one that
 * the table has already is ignored. The parent is below `shard`, which is below TIDE_SHARDS_MAX. */
void tide_split_table_add(struct tide_split_table *table, uint32_t shard, struct tide_split split);

/* One version of the routing. It is a value that stays valid as long as its table, and does not
 * change when the table grows. A request uses one version from its start to its end. With a lower
 * shard_count, down to initial_count, it is an earlier version. Threads: any. */
struct tide_routing {
    const struct tide_split_table *splits; /* May be NULL if the two counts are equal. */
    uint32_t initial_count;
    uint32_t shard_count; /* 0: the routing is not known yet, and must not be used. */
};

/* Returns the routing of a store without splits. */
static inline struct tide_routing tide_routing_initial(uint32_t shard_count)
{
    return (struct tide_routing){.initial_count = shard_count, .shard_count = shard_count};
}

/* Returns the shard that owns a key of a tenant. */
uint32_t tide_routing_shard(const struct tide_routing *routing, uint32_t tenant_hash, uint32_t key);
/* Returns the split that has created a shard, which is not an initial one. */
struct tide_split tide_routing_split(const struct tide_routing *routing, uint32_t shard);
/* Returns what a shard owns. */
struct tide_shard_range tide_routing_range(const struct tide_routing *routing, uint32_t shard);
/* Returns the epoch of a shard: the last shard that was split from it, or 0 if there is none. Two
 * parties agree on the range of a shard if they have the same epoch for it. */
uint32_t tide_routing_epoch(const struct tide_routing *routing, uint32_t shard);
/* Stores the shards that own keys of a tenant in the order of these keys, and returns their number,
 * which is at least 1. `out` has room for shard_count of them. */
uint32_t tide_routing_tenant_shards(const struct tide_routing *routing, uint32_t tenant_hash,
                                    uint32_t *out);

#endif
