/* Opens blocks: reads footer and header. */
#include "file/file_private.h"

#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* The cache of a block that was opened without one: enough to read it in order. */
#define OWN_CACHE_BYTES ((uint64_t)8 << 20)

/* Reads the footer, and the content of the header into raw. */
static enum tide_err tail_read(struct tide_blockfile *block, struct tide_buf *tail,
                               struct tide_buf *raw, struct tide_diag *diag)
{
    const struct tide_blob *file = &block->blob;
    const struct tide_extent *header = &block->footer.header;
    uint64_t offset =
        file->size < tide_knobs.block_tail_bytes ? 0 : file->size - tide_knobs.block_tail_bytes;
    struct tide_slice footer;
    enum tide_err err;

    if (file->size < TIDE_BLOCK_MAGIC_BYTES + TIDE_BLOCK_FOOTER_BYTES)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: a file of %llu bytes is too short",
                             (unsigned long long)file->size);
    err = tide__file_read(file, offset, (size_t)(file->size - offset), tail, diag);
    if (err != TIDE_OK)
        return err;
    footer = (struct tide_slice){tail->ptr + tail->len - TIDE_BLOCK_FOOTER_BYTES,
                                 TIDE_BLOCK_FOOTER_BYTES};
    block->entry.bytes = file->size;
    block->entry.tail_hash = tide_hash64(footer, 0);
    err = tide__footer_read(block->format, footer, file->size, &block->footer, diag);
    if (err == TIDE_OK && header->offset < offset) {
        offset = header->offset;
        tail->len = 0;
        err = tide__file_read(file, offset, header->bytes, tail, diag);
    }
    if (err != TIDE_OK)
        return err;
    err = tide__page_frame_read(
        (struct tide_slice){tail->ptr + (header->offset - offset), header->bytes}, raw);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the header at offset %llu is corrupt",
                      (unsigned long long)header->offset);
    return err;
}

/* The entry of a downsampled block has the times of its samples, which the block does not know.
 * After a split, the entry may be of a later shard than the one that wrote the block. */
static enum tide_err entry_check(const struct tide_block_entry *info,
                                 const struct tide_block_entry *entry, struct tide_diag *diag)
{
    const int64_t resolution_ms = tide_level_resolution_ms(entry->level);

    if (tide_slice_eq(info->tenant, entry->tenant) &&
        tide_level_resolution_ms(info->level) == resolution_ms && info->samples == entry->samples &&
        (resolution_ms > 0 || (info->min_ms == entry->min_ms && info->max_ms == entry->max_ms)) &&
        (entry->tail_hash == 0 ? info->shard <= entry->shard : info->tail_hash == entry->tail_hash))
        return TIDE_OK;
    /* The text says nothing about the content, which may be another tenant's. */
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "block: the file does not match its catalog entry");
}

/* Opens one copy of the block. If that fails, the file stays open. entry may be NULL. */
static enum tide_err open_copy(const struct tide_block_format *format, const struct tide_blob *file,
                               const struct tide_block_entry *entry, struct tide_block_cache *cache,
                               struct tide_blockfile **out, struct tide_diag *diag)
{
    struct tide_blockfile *block = tide_mem_new(format->struct_bytes);
    struct tide_buf tail = {0}, raw = {0};
    enum tide_err err = TIDE_OK;

    if (block == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&block->refs, 1);
    pthread_mutex_init(&block->lock, NULL);
    tide_cond_init(&block->fetch_ended);
    block->format = format;
    block->memory_bytes = format->struct_bytes;
    block->blob = *file;
    block->owner.cache = cache;
    block->owns_cache = cache == NULL;
    if (cache == NULL)
        err = tide_block_cache_new(OWN_CACHE_BYTES, &block->owner.cache);
    if (err == TIDE_OK)
        err = tail_read(block, &tail, &raw, diag);
    if (err == TIDE_OK)
        err = format->header_open(block, tide_buf_view(&raw), diag);
    if (err == TIDE_OK && entry != NULL) {
        err = entry_check(&block->entry, entry, diag);
        block->entry.shard = entry->shard;
    }
    tide_buf_deinit(&tail);
    tide_buf_deinit(&raw);
    if (err != TIDE_OK) {
        block->blob.close = NULL;
        tide_blockfile_unref(block);
        return err;
    }
    if (block->index.series.root != NULL) /* Blocks of traces have no index of labels. */
        block->memory_bytes += tide_block_index_memory_bytes(&block->index);
    *out = block;
    return TIDE_OK;
}

enum tide_err tide_blockfile_open(const struct tide_block_format *format,
                                  const struct tide_blob *file,
                                  const struct tide_block_entry *entry,
                                  struct tide_block_cache *cache, struct tide_blockfile **out,
                                  struct tide_diag *diag)
{
    struct tide_blob copy = *file;
    int tries = 0;
    enum tide_err err;

    do
        err = open_copy(format, &copy, entry, cache, out, diag);
    while (tide__file_retries(&copy, err, &tries, &copy.size));
    if (err != TIDE_OK)
        tide_blob_close(&copy);
    return err;
}

struct tide_blockfile *tide_blockfile_ref(struct tide_blockfile *block)
{
    atomic_fetch_add_explicit(&block->refs, 1, memory_order_relaxed);
    return block;
}

void tide_blockfile_unref(struct tide_blockfile *block)
{
    if (block == NULL || atomic_fetch_sub_explicit(&block->refs, 1, memory_order_acq_rel) != 1)
        return;
    if (block->owner.cache != NULL)
        tide_block_cache_drop(&block->owner);
    if (block->owns_cache)
        tide_block_cache_free(block->owner.cache);
    tide_block_index_close(&block->index);
    block->format->header_close(block);
    tide_blob_close(&block->blob);
    TIDE_ASSERT(block->fetch_count == 0);
    tide_mem_free(block->fetches);
    pthread_cond_destroy(&block->fetch_ended);
    pthread_mutex_destroy(&block->lock);
    tide_mem_free(block);
}
