/* The items of the Bloom filters: the pairs of metadata that have a value, without event ids. */
#include "block_private.h"

uint64_t tide__logs_pair_hash(struct tide_label pair)
{
    return tide_label_fingerprint(pair.name, pair.value, 0);
}

enum tide_err tide__logs_pairs_add(struct tide_bloom_items *pairs, uint32_t chunk,
                                   struct tide_slice metadata)
{
    struct tide_reader r = tide_reader(metadata);
    struct tide_label pair;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_logs_metadata_next(&r, &pair))
        if (pair.value.len > 0 && !tide_logs_is_event_id(pair.name))
            err = tide_bloom_add(pairs, tide_bloom_item(tide__logs_pair_hash(pair), chunk));
    return err;
}

enum tide_err tide__logs_pairs_add_batch(struct tide_bloom_items *pairs, uint32_t chunk,
                                         const struct tide_logs_batch *batch)
{
    struct tide_slice last = {NULL, 0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && batch->metadata != NULL && i < batch->count; i++) {
        const struct tide_slice metadata = tide_logs_batch_entry(batch, i).metadata;

        if (!tide_slice_eq(metadata, last))
            err = tide__logs_pairs_add(pairs, chunk, metadata);
        last = metadata;
    }
    return err;
}
