/* The table of operations, and those that only read a block. */
#include "input_blocks_private.h"

#include "tide/block/cursor.h"
#include "tide/block/name.h"

static enum tide_err verify(struct tide_blob *blob, const struct tide_block_entry *entry,
                            uint64_t memory_bytes, struct tide_diag *diag)
{
    struct tide_block_cache *cache = NULL; /* The block then has its own. */
    struct tide_block *block = NULL;
    enum tide_err err =
        memory_bytes == 0 ? TIDE_OK : tide_block_cache_new(memory_bytes / 2, &cache);

    if (err == TIDE_OK)
        err = tide_block_open_entry(blob, entry, cache, &block, diag);
    else
        tide_blob_close(blob);
    if (err == TIDE_OK)
        err = tide_block_verify(block, diag);
    tide_block_unref(block);
    tide_block_cache_free(cache);
    return err;
}

/* The time ranges of the aggregates must not overlap in the file. */
static bool can_downsample(int64_t min_ms, int64_t max_ms)
{
    return min_ms > -TIDE_DOWNSAMPLE_SHIFT_MS / 4 && max_ms < TIDE_DOWNSAMPLE_SHIFT_MS / 4;
}

/* Checks that all series have the identities of this store, and extends *keys by their keys. */
static enum tide_err check_series(struct tide_block *block, uint64_t identity_seed,
                                  struct tide_key_range *keys, struct tide_diag *diag)
{
    const struct tide_block_info *info = tide_block_info(block);
    const struct tide_slice tenant = tide_slice_str(info->tenant);
    const struct tide_select all = {.tenant = tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_block_cursor *cursor = NULL;
    struct tide_block_series series;
    struct tide_labels labels;
    enum tide_err err = tide_block_cursor_new(block, &all, NULL, &cursor);

    while (err == TIDE_OK &&
           (err = tide_block_cursor_next(cursor, &labels, &series, diag)) == TIDE_OK) {
        const struct tide_hash128 identity = tide_labels_identity(tenant, labels, identity_seed);

        if (series.key != tide_identity_key(identity))
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "the block was made for another store");
        *keys = tide_keys_extend(*keys, series.key);
    }
    tide_block_cursor_free(cursor);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err inspect(struct tide_blob *blob, uint64_t identity_seed,
                             struct tide_arena *arena, struct tide_block_entry *out,
                             struct tide_diag *diag)
{
    struct tide_block *block;
    enum tide_err err = tide_block_open(blob, NULL, &block, diag);

    if (err != TIDE_OK)
        return err;
    *out = tide_block_entry_of(tide_block_info(block), NULL);
    out->keys = TIDE_KEYS_NONE;
    out->tenant = tide_arena_copy(arena, out->tenant);
    err = out->tenant.ptr == NULL && out->tenant.len > 0 ? TIDE_ERR_NO_MEMORY
                                                         : tide_block_verify(block, diag);
    if (err == TIDE_OK)
        err = check_series(block, identity_seed, &out->keys, diag);
    tide_block_unref(block);
    return err;
}

const struct tide_block_ops tide_metrics_block_ops = {.verify = verify,
                                                      .compact = tide__compact,
                                                      .can_downsample = can_downsample,
                                                      .reshard = tide__reshard,
                                                      .inspect = inspect};
