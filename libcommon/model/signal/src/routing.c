/* The splits form a tree for each initial shard. The children of a shard are linked in the order in
 * which they were created, so their positions descend. */
#include "tide/signal/routing.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <stdatomic.h>

/* Links are shards, and 0 ends a list: shard 0 is nobody's child. They are relaxed, because a
 * reader follows only links below its shard_count, and got that count after they were added. */
struct node {
    struct tide_split split;
    _Atomic uint16_t first_child, next_sibling;
};

struct tide_split_table {
    uint32_t end; /* The last shard that was added, plus one. For the thread that adds. */
    struct node nodes[TIDE_SHARDS_MAX];
};

/* ---- Ranges ---- */

uint32_t tide_tenant_hash(struct tide_slice tenant)
{
    return (uint32_t)(tide_hash64(tenant, 0) >> 32);
}

/* Returns the first key of an initial shard, or 2^32 for the one after the last. */
static uint64_t first_key(uint32_t shard, uint32_t initial_count)
{
    return (((uint64_t)shard << 32) + initial_count - 1) / initial_count;
}

struct tide_shard_range tide_shard_range_initial(uint32_t shard, uint32_t initial_count)
{
    TIDE_ASSERT(shard < initial_count);
    return (struct tide_shard_range){.last = UINT64_MAX,
                                     .keys = {(uint32_t)first_key(shard, initial_count),
                                              (uint32_t)(first_key(shard + 1, initial_count) - 1)}};
}

struct tide_key_range tide_shard_range_keys(const struct tide_shard_range *range,
                                            uint32_t tenant_hash)
{
    const uint64_t first = tide_position(tenant_hash, 0),
                   last = tide_position(tenant_hash, UINT32_MAX);

    if (range->first > last || range->last < first)
        return TIDE_KEYS_NONE;
    return tide_keys_intersect(
        range->keys,
        (struct tide_key_range){(uint32_t)(range->first > first ? range->first : first),
                                (uint32_t)(range->last < last ? range->last : last)});
}

uint64_t tide_shard_range_part(const struct tide_shard_range *range, uint32_t tenant_hash,
                               uint64_t amount)
{
    const uint64_t keys = tide_keys_count(tide_shard_range_keys(range, tenant_hash));
    const uint64_t all = tide_keys_count(range->keys);
    uint64_t part;

    if (all == 0 || keys == all || amount == 0)
        return amount;
    part = amount / all * keys + amount % all * keys / all;
    return part > 0 ? part : 1;
}

/* ---- The table ---- */

enum tide_err tide_split_table_new(struct tide_split_table **out)
{
    *out = tide_mem_new(sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide_split_table_free(struct tide_split_table *table)
{
    tide_mem_free(table);
}

void tide_split_table_add(struct tide_split_table *table, uint32_t shard, struct tide_split split)
{
    _Atomic uint16_t *link;

    TIDE_ASSERT(split.parent < shard && shard < TIDE_SHARDS_MAX);
    if (shard < table->end)
        return;
    table->end = shard + 1;
    table->nodes[shard].split = split;
    link = &table->nodes[split.parent].first_child;
    for (uint16_t child; (child = atomic_load_explicit(link, memory_order_relaxed)) != 0;)
        link = &table->nodes[child].next_sibling;
    atomic_store_explicit(link, (uint16_t)shard, memory_order_relaxed);
}

/* ---- One version ---- */

/* Returns the shard that a link points to, or 0 if this version does not have it. */
static uint32_t follow(const struct tide_routing *routing, const _Atomic uint16_t *link)
{
    const uint32_t shard = atomic_load_explicit(link, memory_order_relaxed);

    return shard < routing->shard_count ? shard : 0;
}

static uint32_t first_child(const struct tide_routing *routing, uint32_t shard)
{
    return routing->shard_count == routing->initial_count
               ? 0
               : follow(routing, &routing->splits->nodes[shard].first_child);
}

static uint32_t next_sibling(const struct tide_routing *routing, uint32_t shard)
{
    return follow(routing, &routing->splits->nodes[shard].next_sibling);
}

struct tide_split tide_routing_split(const struct tide_routing *routing, uint32_t shard)
{
    return routing->splits->nodes[shard].split;
}

uint32_t tide_routing_shard(const struct tide_routing *routing, uint32_t tenant_hash, uint32_t key)
{
    const uint64_t position = tide_position(tenant_hash, key);
    uint32_t shard = tide_key_shard(key, routing->initial_count);

    for (uint32_t child = first_child(routing, shard); child != 0;) {
        if (position >= tide_routing_split(routing, child).position) {
            shard = child;
            child = first_child(routing, shard);
        } else {
            child = next_sibling(routing, child);
        }
    }
    return shard;
}

uint32_t tide_routing_epoch(const struct tide_routing *routing, uint32_t shard)
{
    uint32_t last = 0;

    for (uint32_t child = first_child(routing, shard); child != 0;
         child = next_sibling(routing, child))
        last = child;
    return last;
}

/* Lowers the end of a range to what a shard had left when it had its children below `before`. */
static void range_cut(const struct tide_routing *routing, uint32_t shard, uint32_t before,
                      struct tide_shard_range *range)
{
    for (uint32_t child = first_child(routing, shard); child != 0 && child < before;
         child = next_sibling(routing, child))
        if (tide_routing_split(routing, child).position - 1 < range->last)
            range->last = tide_routing_split(routing, child).position - 1;
}

struct tide_shard_range tide_routing_range(const struct tide_routing *routing, uint32_t shard)
{
    struct tide_shard_range range = {.last = UINT64_MAX};

    TIDE_ASSERT(shard < routing->shard_count);
    if (shard >= routing->initial_count)
        range.first = tide_routing_split(routing, shard).position;
    range_cut(routing, shard, routing->shard_count, &range);
    for (; shard >= routing->initial_count; shard = tide_routing_split(routing, shard).parent)
        range_cut(routing, tide_routing_split(routing, shard).parent, shard, &range);
    range.keys = tide_shard_range_initial(shard, routing->initial_count).keys;
    return range;
}

uint32_t tide_routing_tenant_shards(const struct tide_routing *routing, uint32_t tenant_hash,
                                    uint32_t *out)
{
    uint32_t count = 0;

    /* The bound on count matters only if a map has splits outside of their parents. */
    for (uint64_t key = 0; key <= UINT32_MAX && count < routing->shard_count; count++) {
        struct tide_shard_range range;

        out[count] = tide_routing_shard(routing, tenant_hash, (uint32_t)key);
        range = tide_routing_range(routing, out[count]);
        key = (uint64_t)tide_shard_range_keys(&range, tenant_hash).last + 1;
    }
    return count;
}
