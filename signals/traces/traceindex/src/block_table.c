/* The blocks of the index in memory: by tenant, shard and name, and by number. */
#include "index_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

struct block_set *tide__set_locked(struct tide_traces_index *index, uint32_t shard,
                                   struct tide_slice tenant, bool creates)
{
    uint8_t bytes[sizeof(shard) + TIDE_BLOCK_NAME_BYTES_MAX];
    const struct tide_slice key = {bytes, sizeof(shard) + tenant.len};
    struct block_set *set;

    if (tenant.len == 0 || key.len > sizeof(bytes)) /* No block can have such a tenant. */
        return NULL;
    memcpy(bytes, &shard, sizeof(shard));
    memcpy(bytes + sizeof(shard), tenant.ptr, tenant.len);
    set = tide_map_get(&index->sets, key);
    if (set == NULL && creates && (set = tide_map_add(&index->sets, key, sizeof(*set))) != NULL)
        set->shard = shard;
    return set;
}

struct tide_slice tide__set_tenant(const struct block_set *set)
{
    return (struct tide_slice){set->node.key.ptr + sizeof(set->shard),
                               set->node.key.len - sizeof(set->shard)};
}

struct named_block *tide__named_locked(struct block_set *set, struct tide_slice name)
{
    struct named_block *block = tide_map_get(&set->blocks, name);

    return block != NULL ? block : tide_map_add(&set->blocks, name, sizeof(*block));
}

enum tide_err tide__number_add_locked(struct tide_traces_index *index,
                                      const struct numbered_block *block)
{
    const enum tide_err err = tide_mem_grow((void **)&index->numbers, &index->number_capacity,
                                            index->number_count + 1, sizeof(*block));

    TIDE_ASSERT(index->number_count == 0 ||
                index->numbers[index->number_count - 1].number < block->number);
    if (err == TIDE_OK)
        index->numbers[index->number_count++] = *block;
    return err;
}

struct numbered_block *tide__number_find_locked(struct tide_traces_index *index, uint64_t number)
{
    size_t at = 0, high = index->number_count;

    TIDE_SEARCH(at, high, mid, index->numbers[mid].number < number);
    return at < index->number_count && index->numbers[at].number == number ? &index->numbers[at]
                                                                           : NULL;
}

void tide__number_retire_locked(struct tide_traces_index *index, uint64_t number)
{
    struct numbered_block *block = tide__number_find_locked(index, number);

    TIDE_ASSERT(block != NULL && block->set != NULL);
    block->set = NULL;
    block->ticket = ++index->last_ticket;
}

bool tide__number_is_needed_locked(const struct tide_traces_index *index,
                                   const struct numbered_block *block)
{
    if (block->set != NULL)
        return true;
    for (struct tide_list_node *node = index->views.first; node != NULL; node = node->next) {
        const uint64_t ticket =
            TIDE_CONTAINER_OF(node, struct tide_traces_index_view, node)->ticket;

        if (ticket != 0 && ticket < block->ticket)
            return true;
    }
    return false;
}

static void set_free(void *entry)
{
    tide_map_clear(&((struct block_set *)entry)->blocks, tide_mem_free);
    tide_mem_free(entry);
}

void tide__table_clear_locked(struct tide_traces_index *index)
{
    tide_map_clear(&index->sets, set_free);
    tide_mem_free(index->numbers);
    index->numbers = NULL;
    index->number_count = index->number_capacity = 0;
}
