/* The table of operations, and those that only read a block. */
#include "tide/logsource/block_ops.h"

#include "rewrite_private.h"

static enum tide_err verify(struct tide_blob *blob, const struct tide_block_entry *entry,
                            uint64_t memory_bytes, struct tide_diag *diag)
{
    struct tide_blockfile *block = NULL;
    enum tide_err err =
        tide_blockfile_open(&tide_logs_block_format, blob, entry, NULL, &block, diag);

    (void)memory_bytes; /* The block's own cache suffices, because each chunk is read once. */
    if (err == TIDE_OK)
        err = tide_logs_block_verify(block, diag);
    tide_blockfile_unref(block);
    return err;
}

/* Checks that all streams have the identities of this store, and extends *keys by their keys. */
static enum tide_err streams_check(struct tide_blockfile *block, uint64_t identity_seed,
                                   struct tide_key_range *keys, struct tide_diag *diag)
{
    struct tide_block_labels reader;
    enum tide_err err = TIDE_OK;

    tide_block_labels_init(&reader, (struct tide_block_index_reader){block, NULL, diag});
    for (uint32_t n = 0; err == TIDE_OK && n < block->index.series_count; n++) {
        struct tide_hash128 identity;
        struct tide_labels labels;
        uint32_t key;

        err = tide_logs_stream_read(&reader, n, &labels, &key);
        if (err != TIDE_OK)
            break;
        identity = tide_labels_identity(block->entry.tenant, labels, identity_seed);
        if (key != tide_identity_key(identity))
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "the block was made for another store");
        *keys = tide_keys_extend(*keys, key);
    }
    tide_block_labels_deinit(&reader);
    return err;
}

static enum tide_err inspect(struct tide_blob *blob, uint64_t identity_seed,
                             struct tide_arena *arena, struct tide_block_entry *out,
                             struct tide_diag *diag)
{
    struct tide_blockfile *block;
    enum tide_err err =
        tide_blockfile_open(&tide_logs_block_format, blob, NULL, NULL, &block, diag);

    if (err != TIDE_OK)
        return err;
    *out = block->entry;
    out->keys = TIDE_KEYS_NONE;
    out->tenant = tide_arena_copy(arena, out->tenant);
    err = out->tenant.ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_logs_block_verify(block, diag);
    if (err == TIDE_OK)
        err = streams_check(block, identity_seed, &out->keys, diag);
    tide_blockfile_unref(block);
    return err;
}

const struct tide_block_ops tide_logs_block_ops = {.is_size_tiered = true,
                                                   .verify = verify,
                                                   .compact = tide__logs_compact,
                                                   .reshard = tide__logs_reshard,
                                                   .inspect = inspect};
