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

uint32_t tide_kv_shard(struct tide_slice key, uint32_t initial_count)
{
    const struct tide_slice tag = tide_kv_hash_tag(key);

    return (uint32_t)(((tide_hash64(tag.len > 0 ? tag : key, 0) >> 32) * initial_count) >> 32);
}

static void take_version(void *context, const struct tide_kv_entry *entry)
{
    *(uint64_t *)context = entry->version;
}

enum tide_err tide_kv_replace(const struct tide_kv *kv, struct tide_slice key,
                              const struct tide_slice *value, struct tide_diag *diag)
{
    const int tries = 5; /* Other clients may write the entry at the same time. */
    enum tide_err err = TIDE_ERR_CONFLICT;

    for (int i = 0; i < tries && err == TIDE_ERR_CONFLICT; i++) {
        uint64_t version = 0;

        err = kv->get(kv->context, key, take_version, &version, diag);
        if (err != TIDE_OK)
            break;
        /* The first read may be stale, so it does not prove that the entry is missing. A removal
         * with its version then fails, but passes through the log before the second read. */
        if (value != NULL)
            err = kv->put(kv->context, key, *value, version, &version, diag);
        else if (version != 0 || i == 0)
            err = kv->remove(kv->context, key, version, diag);
        else
            err = TIDE_ERR_NOT_FOUND;
    }
    return err;
}
