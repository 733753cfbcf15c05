/* Has blocks verified by their signals. */
#include "blocks_private.h"

#include "tide/signal/block_ops.h"

#include <string.h>

/* Gets the entry of a block, whose tenant is copied to `tenant`. Returns false if no shard on this
 * node lists it. */
static bool entry_find(struct tide_ingester *ingester, uint32_t shard_id, const char *name,
                       uint8_t tenant[TIDE_BLOCK_NAME_BYTES_MAX], struct tide_block_entry *out)
{
    struct tide_shard *shard = tide__shard_use(ingester, shard_id);
    const struct tide_block_entry *entry;
    struct shard_state *state;
    bool found;

    if (shard == NULL)
        return false;
    state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&state->lock);
    entry = tide__catalog_find(&state->blocks, tide_slice_str(name));
    found = entry != NULL && entry->tenant.len <= TIDE_BLOCK_NAME_BYTES_MAX;
    if (found) {
        memcpy(tenant, entry->tenant.ptr, entry->tenant.len);
        *out = *entry;
        out->tenant.ptr = tenant;
        out->name = tide_slice_str(name);
    }
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    tide__shard_release(shard);
    return found;
}

enum tide_err tide__block_verify(struct tide_ingester *ingester, uint32_t shard, const char *name,
                                 struct tide_blob *file, struct tide_diag *diag)
{
    uint8_t tenant[TIDE_BLOCK_NAME_BYTES_MAX];
    struct tide_block_entry entry;
    const struct tide_signal *signal = NULL;
    const bool is_listed = entry_find(ingester, shard, name, tenant, &entry);

    if (is_listed)
        signal = tide__signal(ingester, entry.signal);
    else
        signal = tide__signal(ingester, tide_block_name_signal(name));
    if (signal != NULL)
        return signal->blocks->verify(file, is_listed ? &entry : NULL, 0, diag);
    tide_blob_close(file);
    return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                         "%s is of a signal that this process does not store", name);
}
