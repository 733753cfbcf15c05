/* Reads the pages of a chunk. */
#include "block_private.h"

#include "tide/base/assert.h"

static struct tide_chunk_pages pages_of(const struct tide_logs_chunk_info *chunk)
{
    return (struct tide_chunk_pages){
        .offset = chunk->offset, .frame_bytes = chunk->frame_bytes, .count = TIDE_LOGS_PAGES};
}

size_t tide_logs_chunk_extents(const struct tide_logs_chunk_info *chunk, bool has_text,
                               struct tide_extent out[TIDE_LOGS_PAGES])
{
    const struct tide_chunk_pages pages = pages_of(chunk);
    const uint32_t text = 1u << TIDE_LOGS_PAGE_IDS | 1u << TIDE_LOGS_PAGE_TEXT;

    return tide_chunk_pages_extents(&pages, has_text ? UINT32_MAX : ~text, out);
}

static enum tide_err pages_open(struct tide_logs_chunk_pages *pages, struct tide_slice *first,
                                struct tide_pager *pager)
{
    if (pages->stored.loaded[0] == NULL) /* A chunk may be opened again with other hints. */
        pages->stored = pages_of(pages->chunk);
    TIDE_ASSERT(pages->stored.offset == pages->chunk->offset); /* No other chunk is still open. */
    pages->stored.reader = *pages->reader;
    return tide_chunk_pages_open(&pages->stored, first, pager);
}

static enum tide_err may_hold(void *context, const struct tide_predicate *leaf, bool *out)
{
    const struct tide_logs_chunk_pages *pages = context;
    struct tide_logs_chunk_info chunk = *pages->chunk;
    struct tide_logs_selection selection = {.chunks = &chunk, .chunk_count = 1};
    const enum tide_err err = tide__logs_chunks_prune(
        pages->reader, &(struct tide_logs_block_query){.predicate = leaf}, &selection);

    TIDE_ASSERT(leaf->source != TIDE_LOGS_FIELD_STREAM); /* The selection has no streams. */
    *out = selection.chunk_count > 0;
    return err;
}

enum tide_err tide_logs_chunk_open(struct tide_logs_chunk_pages *pages,
                                   struct tide_logs_decoder *decoder,
                                   const struct tide_logs_hints *hints)
{
    struct tide_pager pager;
    struct tide_slice first = {NULL, 0};
    enum tide_err err = pages_open(pages, &first, &pager);

    if (err == TIDE_OK)
        err = tide_logs_decoder_open_paged(decoder, first, pager, hints, pages->reader->diag);
    if (err == TIDE_OK)
        tide_logs_decoder_set_filter(decoder, (struct tide_logs_text_filter){may_hold, pages});
    return err;
}

void tide_logs_chunk_close(struct tide_logs_chunk_pages *pages)
{
    tide_chunk_pages_close(&pages->stored);
}

enum tide_err tide_logs_chunk_read(const struct tide_block_index_reader *reader,
                                   const struct tide_logs_chunk_info *chunk, struct tide_buf *out)
{
    struct tide_logs_chunk_pages pages = {.reader = reader, .chunk = chunk};
    struct tide_pager pager;
    struct tide_slice page = {NULL, 0};
    enum tide_err err = pages_open(&pages, &page, &pager);

    tide_buf_reset(out);
    tide_buf_slice(out, page);
    for (size_t at = 0; err == TIDE_OK && at < pager.bytes; at += page.len)
        if ((err = pager.read(pager.context, at, &page)) == TIDE_OK)
            tide_buf_slice(out, page);
    tide_logs_chunk_close(&pages);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}
