#include "catalogs.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"

struct entry {
    struct tide_map_node node;
    uint64_t value;
};

static struct tide_map fingerprints, tombstone_indexes;

static struct tide_slice bytes_of(const uint64_t *number)
{
    return (struct tide_slice){(const uint8_t *)number, sizeof(*number)};
}

static void put(struct tide_map *map, uint64_t key, uint64_t value)
{
    struct entry *entry = tide_map_get(map, bytes_of(&key));

    if (entry == NULL)
        entry = tide_map_add(map, bytes_of(&key), sizeof(*entry));
    TIDE_ASSERT(entry != NULL);
    entry->value = value;
}

uint64_t catalogs_hash_range(uint64_t first, uint64_t last)
{
    return tide_hash64(bytes_of(&first), last);
}

uint64_t catalogs_hash_block(struct tide_slice name, uint64_t index, unsigned state)
{
    return tide_hash64(name, tide_hash64(bytes_of(&index), state));
}

uint64_t catalogs_hash_tombstone(uint64_t index, bool is_marked)
{
    return tide_hash64(bytes_of(&index), is_marked);
}

void catalogs_note(uint64_t fingerprint)
{
    put(&fingerprints, fingerprint, 0);
}

bool catalogs_has(uint64_t fingerprint)
{
    return tide_map_get(&fingerprints, bytes_of(&fingerprint)) != NULL;
}

void catalogs_note_tombstone(uint64_t id, uint64_t index)
{
    put(&tombstone_indexes, id, index);
}

uint64_t catalogs_tombstone_index(uint64_t id)
{
    const struct entry *entry = tide_map_get(&tombstone_indexes, bytes_of(&id));

    if (entry == NULL)
        sim_fail("a manifest removes a tombstone that no shard has had");
    return entry->value;
}
