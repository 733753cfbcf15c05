#include "input_blocks_private.h"

#include "tide/base/mem.h"
#include "tide/block/name.h"
#include "tide/source/downsampled.h"

#include <stdio.h>
#include <unistd.h>

static enum tide_err source_open(const struct tide_block_input *from,
                                 const struct tide_block_entry *entry,
                                 struct tide_block_cache *cache, struct tide_block **out,
                                 struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    struct tide_blob blob;
    enum tide_err err = from->open(from->context, entry, &blob, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_block_open_entry(&blob, entry, cache, out, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%.*s: %s", TIDE_SLICE_ARGS(entry->name),
                             cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return TIDE_OK;
}

/* Adds a tombstone once if it applies to any raw block, or once for each downsampled block. */
static enum tide_err tombstone_add(struct tide__input *input, const struct tide_tombstone *t)
{
    for (size_t i = 0; i < input->count; i++) {
        const struct tide_block_entry *entry = &input->entries[i];

        if (t->shard != entry->shard || t->index <= entry->index)
            continue;
        if (tide_mem_grow((void **)&input->tombstones, &input->tombstone_capacity,
                          input->tombstone_count + TIDE_DOWNSAMPLE_AGGREGATES,
                          sizeof(*input->tombstones)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        if (input->resolution_ms == 0) {
            input->tombstones[input->tombstone_count++] = *t;
            break;
        }
        input->tombstone_count +=
            tide_downsampled_tombstones(entry, t, &input->tombstones[input->tombstone_count]);
    }
    return TIDE_OK;
}

enum tide_err tide__input_open(const struct tide_block_input *from, uint64_t cache_bytes,
                               struct tide__input *out, const struct tide_block_entry **bad,
                               struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide__input){.entries = from->entries,
                                .count = from->count,
                                .resolution_ms = tide_level_resolution_ms(from->entries[0].level),
                                .min_ms = from->entries[0].min_ms,
                                .max_ms = INT64_MIN,
                                .sources = tide_mem_array(from->count, sizeof(*out->sources))};
    err =
        out->sources == NULL ? TIDE_ERR_NO_MEMORY : tide_block_cache_new(cache_bytes, &out->cache);
    if (err == TIDE_OK)
        tide_block_cache_set_readers(out->cache, from->count);
    for (size_t i = 0; err == TIDE_OK && i < from->count; i++) {
        const struct tide_block_entry *entry = &from->entries[i];

        out->max_ms = entry->max_ms > out->max_ms ? entry->max_ms : out->max_ms;
        out->sources[i].shard = entry->shard;
        out->sources[i].index = entry->index;
        out->sources[i].keys = tide_block_select_keys(entry);
        err = source_open(from, entry, out->cache, &out->sources[i].block, diag);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NOT_FOUND)
            *bad = entry;
    }
    for (size_t i = 0; err == TIDE_OK && i < from->tombstone_count; i++)
        err = tombstone_add(out, &from->tombstones[i]);
    return err;
}

void tide__input_close(struct tide__input *input)
{
    for (size_t i = 0; input->sources != NULL && i < input->count; i++)
        tide_block_unref(input->sources[i].block);
    tide_block_cache_free(input->cache);
    tide_mem_free(input->tombstones);
    tide_mem_free(input->sources);
}

void tide__output_path(const struct tide_block_output *output, size_t number,
                       char out[TIDE__PATH_BYTES])
{
    snprintf(out, TIDE__PATH_BYTES, "%s-%zu", output->temp_prefix, number);
}

/* Removes the file if it cannot be opened. */
static enum tide_err output_open(const char *path, struct tide_block_cache *cache,
                                 struct tide_block **block, struct tide_diag *diag)
{
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    tide_block_unref(*block);
    *block = NULL;
    if (err == TIDE_OK)
        err = tide_block_open(&file, cache, block, diag);
    if (err != TIDE_OK)
        (void)unlink(path);
    return err;
}

enum tide_err tide__output_finish(const struct tide_block_output *output,
                                  const struct tide__input *input,
                                  struct tide_block_builder *builder, const char *path,
                                  struct tide_block **opened, struct tide_diag *diag)
{
    struct tide_block_info info;
    struct tide_block_entry entry;
    enum tide_err err = tide_block_builder_finish(builder, &info, diag);

    if (err == TIDE_OK && opened != NULL)
        err = output_open(path, input->cache, opened, diag);
    if (err != TIDE_OK)
        return err;
    entry = tide_block_entry_of(&info, NULL);
    /* In the file, the timestamps of aggregates are shifted. */
    if (tide_level_resolution_ms(entry.level) > 0) {
        entry.min_ms = input->min_ms;
        entry.max_ms = input->max_ms;
    }
    return output->add(output->context, &entry, path, diag);
}
