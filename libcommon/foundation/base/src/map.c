/* Separate chaining, with all nodes also in one list. Resizing walks that list. */
#include "tide/base/map.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* Comparing this many keys takes about as long as hashing one. */
#define SCAN_MAX 4u
#define BUCKETS_MIN 16u
/* The table shrinks when it has more than this many buckets per entry. */
#define SPARSE_FACTOR 8u

static struct tide_map_node **bucket_of(const struct tide_map *map, struct tide_slice key)
{
    return &map->buckets[tide_hash_keyed(key) & (map->bucket_count - 1)];
}

static void bucket_add(struct tide_map *map, struct tide_map_node *node)
{
    struct tide_map_node **bucket = bucket_of(map, node->key);

    node->chain = *bucket;
    *bucket = node;
}

static enum tide_err resize(struct tide_map *map, size_t bucket_count)
{
    struct tide_map_node **buckets = tide_mem_array(bucket_count, sizeof(struct tide_map_node *));

    if (buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_mem_free(map->buckets);
    map->buckets = buckets;
    map->bucket_count = bucket_count;
    TIDE_MAP_EACH (struct tide_map_node, node, map)
        bucket_add(map, node);
    return TIDE_OK;
}

void *tide_map_get(const struct tide_map *map, struct tide_slice key)
{
    const bool scans = map->buckets == NULL;
    struct tide_map_node *node = scans ? tide_map_first(map) : *bucket_of(map, key);

    while (node != NULL && !tide_slice_eq(node->key, key))
        node = scans ? tide_map_next(node) : node->chain;
    return node;
}

enum tide_err tide_map_insert(struct tide_map *map, struct tide_map_node *node,
                              struct tide_slice key)
{
    TIDE_ASSERT_SLOW(tide_map_get(map, key) == NULL);
    if (map->count >= SCAN_MAX && map->count >= map->bucket_count &&
        resize(map, map->buckets == NULL ? BUCKETS_MIN : 2 * map->bucket_count) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    node->key = key;
    if (map->buckets != NULL)
        bucket_add(map, node);
    tide_list_push_back(&map->order, &node->order);
    map->count++;
    return TIDE_OK;
}

void *tide_map_add(struct tide_map *map, struct tide_slice key, size_t entry_bytes)
{
    void *entry = tide_mem_new(entry_bytes + key.len);
    uint8_t *copy;

    TIDE_ASSERT(entry_bytes >= sizeof(struct tide_map_node));
    if (entry == NULL)
        return NULL;
    copy = (uint8_t *)entry + entry_bytes;
    tide_copy(copy, key.ptr, key.len);
    if (tide_map_insert(map, entry, (struct tide_slice){copy, key.len}) == TIDE_OK)
        return entry;
    tide_mem_free(entry);
    return NULL;
}

static void unlink_node(struct tide_map *map, struct tide_map_node *node)
{
    TIDE_ASSERT_SLOW(tide_map_get(map, node->key) == node);
    if (map->buckets != NULL) {
        struct tide_map_node **link = bucket_of(map, node->key);

        while (*link != node)
            link = &(*link)->chain;
        *link = node->chain;
    }
    tide_list_remove(&map->order, &node->order);
}

void tide_map_remove(struct tide_map *map, struct tide_map_node *node)
{
    unlink_node(map, node);
    if (--map->count == 0)
        tide_map_clear(map, NULL);
    else if (map->bucket_count > BUCKETS_MIN && map->count < map->bucket_count / SPARSE_FACTOR)
        (void)resize(map, map->bucket_count / 2); /* Without memory, the larger table stays. */
}

void tide_map_replace(struct tide_map *map, struct tide_map_node *old, struct tide_map_node *node,
                      struct tide_slice key)
{
    TIDE_ASSERT(tide_slice_eq(old->key, key));
    unlink_node(map, old);
    node->key = key;
    if (map->buckets != NULL)
        bucket_add(map, node);
    tide_list_insert(&map->order, &node->order, old->order.next);
}

void tide_map_clear(struct tide_map *map, void (*free_entry)(void *entry))
{
    if (free_entry != NULL) {
        TIDE_MAP_EACH (struct tide_map_node, node, map)
            free_entry(node);
    }
    tide_mem_free(map->buckets);
    *map = (struct tide_map){0};
}
