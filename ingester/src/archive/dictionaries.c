/* The dictionaries of one period. A reference names a series only within one head, so each head has
 * its own. Its shard, signal, tenant and ref_base tell it from all others. */
#include "archive_parts_private.h"

#include "tide/base/mem.h"

struct entry {
    struct tide_map_node node;
    struct tide_archive_dictionary dictionary;
};

struct tide_archive_dictionary *tide__dictionary_of(struct tide_map *dictionaries,
                                                    const struct extent *extent,
                                                    struct tide_slice tenant, uint32_t ref_base)
{
    struct tide_buf key = {0};
    struct entry *entry = NULL;

    tide_buf_u32(&key, extent->shard);
    tide_buf_u32(&key, ref_base);
    tide_buf_byte(&key, (uint8_t)extent->signal);
    tide_buf_slice(&key, tenant);
    if (!key.failed)
        entry = tide_map_get(dictionaries, tide_buf_view(&key));
    if (!key.failed && entry == NULL)
        entry = tide_map_add(dictionaries, tide_buf_view(&key), sizeof(*entry));
    tide_buf_deinit(&key);
    if (entry == NULL)
        return NULL;
    entry->dictionary.ref_base = ref_base;
    if (entry->dictionary.arena == NULL)
        entry->dictionary.arena = tide_arena_new(0);
    return entry->dictionary.arena == NULL ? NULL : &entry->dictionary;
}

static void entry_free(void *context)
{
    struct entry *entry = context;

    tide_sparse_deinit(&entry->dictionary.items);
    tide_arena_free(entry->dictionary.arena);
    tide_mem_free(entry);
}

void tide__dictionaries_clear(struct tide_map *dictionaries)
{
    tide_map_clear(dictionaries, entry_free);
}
