#include "tide/block/split.h"

#include "builder_private.h"

#include "tide/base/mem.h"

struct tide_block_split {
    struct tide_block_builder *const *builders;
    size_t count;
    struct tide_block_index_base *base;
};

enum tide_err tide_block_split_new(struct tide_block_builder *const *builders, size_t count,
                                   struct tide_block *base, struct tide_query_limits *limits,
                                   struct tide_block_split **out)
{
    struct tide_block_split *split = tide_mem_new(sizeof(*split));

    if (split == NULL || tide_block_index_base_new(&base->file, limits, &split->base) != TIDE_OK) {
        tide_mem_free(split);
        return TIDE_ERR_NO_MEMORY;
    }
    split->builders = builders;
    split->count = count;
    for (size_t i = 0; i < count; i++)
        tide__builder_join(builders[i], split->base, count);
    *out = split;
    return TIDE_OK;
}

void tide_block_split_free(struct tide_block_split *split)
{
    if (split != NULL)
        tide_block_index_base_free(split->base);
    tide_mem_free(split);
}

enum tide_err tide_block_split_series(struct tide_block_split *split, uint32_t key,
                                      struct tide_labels labels, struct tide_diag *diag)
{
    for (size_t i = 0; i < split->count; i++)
        tide__builder_series_borrowed(split->builders[i],
                                      (struct tide_hash128){.hi = (uint64_t)key << 32}, labels);
    return tide_block_index_base_next(split->base, key, labels, diag);
}
