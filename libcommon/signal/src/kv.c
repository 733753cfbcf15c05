#include "tide/signal/kv.h"

#include "tide/base/hash.h"

struct tide_slice tide_kv_hash_tag(struct tide_slice key)
{
    const size_t open = tide_slice_find(key, TIDE_SLICE("{"));
    const size_t close = tide_slice_find(key, TIDE_SLICE("}"));

    if (open == SIZE_MAX || close == SIZE_MAX || close < open)
        return (struct tide_slice){0};
    return (struct tide_slice){key.ptr + open + 1, close - open - 1};
}

uint32_t tide_kv_shard(struct tide_slice key, uint32_t shard_count)
{
    const struct tide_slice tag = tide_kv_hash_tag(key);

    return (uint32_t)(((tide_hash64(tag.len > 0 ? tag : key, 0) >> 32) * shard_count) >> 32);
}
