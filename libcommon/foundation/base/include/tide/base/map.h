/* A hash map from byte strings to entries, which can also serve as an LRU cache.
 *
 * An entry is a structure of the caller whose first member is a struct tide_map_node. Entries never
 * move. Keys are hashed with a random key of the process, so clients cannot choose keys that
 * collide. Iteration follows the order of insertion and never depends on hashes: the same calls
 * give the same order in every process. Replicas that have inserted in different orders, such as
 * after restoring a checkpoint, must still sort before the order decides anything.
 *
 * Lookup, insertion and removal take amortised constant time. Small maps allocate nothing.
 * Threads: any number may call the functions that take a const map; the caller excludes writers. */
#ifndef TIDE_BASE_MAP_H
#define TIDE_BASE_MAP_H

#include "tide/base/list.h"
#include "tide/base/slice.h"

/* Set by the map. The caller may read `key`. */
struct tide_map_node {
    struct tide_list_node order;
    struct tide_map_node *chain; /* The next node in the same bucket. */
    struct tide_slice key;
};

/* A zeroed map is empty. It may be moved by assignment. The caller may read `count`. */
struct tide_map {
    size_t count;
    struct tide_list order;
    struct tide_map_node **buckets; /* NULL while the map is small enough to be scanned. */
    size_t bucket_count;            /* A power of two, or 0. */
};

/* The key that consists of the bytes of a variable. Its type must have no padding. */
#define TIDE_MAP_KEY(variable) ((struct tide_slice){(const uint8_t *)&(variable), sizeof(variable)})

/* Returns the entry with this key, or NULL. */
void *tide_map_get(const struct tide_map *map, struct tide_slice key);
/* Appends an entry that the caller has allocated. The key must not be in the map. It is borrowed
 * until the entry is removed, so it usually points into the entry.
 * Errors: TIDE_ERR_NO_MEMORY, and the map is unchanged. */
TIDE_CHECK_RESULT enum tide_err tide_map_insert(struct tide_map *map, struct tide_map_node *node,
                                                struct tide_slice key);
/* Allocates a zeroed entry of entry_bytes, followed by a copy of the key, and appends it. The key
 * must not be in the map. After removing the entry, free it with tide_mem_free(). Returns NULL, and
 * the map is unchanged, if there is no memory. */
void *tide_map_add(struct tide_map *map, struct tide_slice key, size_t entry_bytes);
/* Removes an entry of this map without freeing it. */
void tide_map_remove(struct tide_map *map, struct tide_map_node *node);
/* Puts `node` in the place of `old`, whose key must equal `key`, and leaves freeing `old` to the
 * caller. Unlike removing and inserting, this cannot fail. */
void tide_map_replace(struct tide_map *map, struct tide_map_node *old, struct tide_map_node *node,
                      struct tide_slice key);
/* Empties the map and frees its own memory. Passes each entry to free_entry, unless that is NULL.
 */
void tide_map_clear(struct tide_map *map, void (*free_entry)(void *entry));
/* Returns the memory of the map itself in bytes, without its entries. */
static inline size_t tide_map_bytes(const struct tide_map *map)
{
    return map->bucket_count * sizeof(struct tide_map_node *);
}

/* Moves an entry to the end of the order. If each use of an entry calls this, the first entry is
 * the least recently used one. */
static inline void tide_map_touch(struct tide_map *map, struct tide_map_node *node)
{
    tide_list_move_to_back(&map->order, &node->order);
}

/* Return the first entry, and the one after `entry`; NULL if there is none, or if entry is NULL. */
static inline void *tide_map_first(const struct tide_map *map)
{
    return map->order.first;
}
static inline void *tide_map_next(const void *entry)
{
    return entry == NULL ? NULL : ((const struct tide_map_node *)entry)->order.next;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments form a declaration. */
/* Loops over all entries in order, as `type *entry`. The body may remove and free that entry, but
 * must not change the map in any other way. */
#define TIDE_MAP_EACH(type, entry, map)                                                            \
    for (type *entry = tide_map_first(map), *entry##_next = tide_map_next(entry); entry != NULL;   \
         entry = entry##_next, entry##_next = tide_map_next(entry))
/* NOLINTEND(bugprone-macro-parentheses) */

#endif
