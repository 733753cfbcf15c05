/* Opens the next blocks of a scan and fetches its next chunks, all at once. Errors show again when
 * the scan reads them. */
#include "reader_private.h"

#include "tide/base/assert.h"
#include "tide/base/thread.h"

struct prefetch {
    const struct part *parts;
    struct tide_prefetch_buffer *buffer;
    bool *has_failed; /* For blocks: one for each part. */
};

static enum tide_err skip_chunk(void *context, const struct tide_traces_chunk_info *chunk)
{
    (void)context, (void)chunk;
    return TIDE_OK;
}

static bool block_prefetch(void *context, size_t i)
{
    const struct prefetch *prefetch = context;
    const struct part *part = &prefetch->parts[i];
    struct tide_block_index_reader reader;
    enum tide_err err = tide__view_open_block(part->shard, part->place.block, &reader, NULL);

    if (err == TIDE_OK)
        err = tide_traces_block_chunks(&reader, skip_chunk, NULL);
    tide_blockfile_unref(reader.block);
    prefetch->has_failed[i] = err != TIDE_OK;
    return true;
}

size_t tide__blocks_prefetch(const struct part *blocks, size_t count)
{
    bool has_failed[PREFETCH_PARTS_MAX];
    size_t opened = 0;

    TIDE_ASSERT(count <= PREFETCH_PARTS_MAX);
    tide_thread_parallel_for(&tide_thread_pool_io, count, block_prefetch,
                             &(struct prefetch){.parts = blocks, .has_failed = has_failed});
    while (opened < count && !has_failed[count - 1 - opened])
        opened++;
    return opened;
}

static enum tide_err chunk_fetch(const struct tide_block_index_reader *reader,
                                 const struct part *part, struct tide_prefetch_buffer *buffer)
{
    const struct tide_traces_hints *hints = &part->shard->view->select.hints;
    struct tide_traces_chunk_info chunk;
    bool may_match = true;
    enum tide_err err = tide_traces_block_chunk(reader, part->place.number, &chunk);

    for (size_t i = 0; err == TIDE_OK && may_match && i < hints->condition_count; i++)
        err = tide_traces_chunk_may_match(reader, &chunk, hints->conditions[i], &may_match);
    return err == TIDE_OK && may_match ? tide_traces_chunk_prefetch(reader, &chunk, buffer) : err;
}

/* The last part is read first, so it gets the buffer first. */
static bool chunk_prefetch(void *context, size_t i)
{
    const struct prefetch *prefetch = context;
    const struct part *part = prefetch->parts - 1 - i;
    struct tide_block_index_reader reader;
    enum tide_err err;

    if (part->place.block == IN_HEAD)
        return true;
    err = tide__view_open_block(part->shard, part->place.block, &reader, NULL);
    if (err == TIDE_OK && reader.block->blob.remote)
        err = chunk_fetch(&reader, part, prefetch->buffer);
    tide_blockfile_unref(reader.block);
    return err == TIDE_OK;
}

void tide__chunks_prefetch(const struct part *parts, size_t count,
                           struct tide_prefetch_buffer *buffer)
{
    tide_thread_parallel_for(&tide_thread_pool_io, count, chunk_prefetch,
                             &(struct prefetch){.parts = parts + count, .buffer = buffer});
}
