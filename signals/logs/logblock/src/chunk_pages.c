/* Reads the pages of a chunk. They are not compressed again, so the sizes of their frames say where
 * each begins in the chunk. */
#include "block_private.h"

#include "tide/base/text.h"

const struct tide_page_type tide_logs_chunk_page_type = {.name = "a chunk",
                                                         .parse = tide_bytes_page_parse};

static struct tide_extent extent_of(const struct tide_logs_chunk_info *chunk, size_t page)
{
    struct tide_extent extent = {chunk->offset, chunk->frame_bytes[page]};

    for (size_t i = 0; i < page; i++)
        extent.offset += chunk->frame_bytes[i];
    return extent;
}

static size_t bytes_of(const struct tide_logs_chunk_info *chunk, size_t page)
{
    const size_t bytes = chunk->frame_bytes[page];

    return bytes > TIDE_PAGE_FRAME_HEAD_BYTES ? bytes - TIDE_PAGE_FRAME_HEAD_BYTES : 0;
}

size_t tide_logs_chunk_extents(const struct tide_logs_chunk_info *chunk, bool has_text,
                               struct tide_extent out[TIDE_LOGS_PAGES])
{
    size_t count = 0;

    for (size_t i = 0; i < TIDE_LOGS_PAGES; i++)
        if (bytes_of(chunk, i) > 0 &&
            (has_text || (i != TIDE_LOGS_PAGE_IDS && i != TIDE_LOGS_PAGE_TEXT)))
            out[count++] = extent_of(chunk, i);
    return count;
}

static enum tide_err page_get(struct tide_logs_chunk_pages *pages, size_t page,
                              struct tide_slice *out)
{
    const struct tide_block_index_reader *reader = pages->reader;
    enum tide_err err = TIDE_OK;

    if (pages->loaded[page] == NULL)
        err = tide_page_load(reader->block, &tide_logs_chunk_page_type,
                             extent_of(pages->chunk, page), &pages->loaded[page], reader->diag);
    if (err != TIDE_OK)
        return err;
    *out = ((const struct tide_bytes_page *)pages->loaded[page])->bytes;
    return out->len == bytes_of(pages->chunk, page)
               ? TIDE_OK
               : tide_block_index_corrupt(reader, "a page of a chunk has a wrong size");
}

static enum tide_err pager_read(void *context, size_t offset, struct tide_slice *out)
{
    struct tide_logs_chunk_pages *pages = context;
    size_t page = 1;
    enum tide_err err;

    while (page + 1 < TIDE_LOGS_PAGES && offset >= bytes_of(pages->chunk, page))
        offset -= bytes_of(pages->chunk, page++);
    err = page_get(pages, page, out);
    if (err == TIDE_OK)
        *out = tide_slice_from(*out, offset);
    return err;
}

enum tide_err tide_logs_chunk_open(struct tide_logs_chunk_pages *pages,
                                   struct tide_logs_decoder *decoder,
                                   const struct tide_logs_hints *hints)
{
    struct tide_logs_pager pager = {.read = pager_read, .context = pages};
    struct tide_slice first = {NULL, 0};
    const enum tide_err err = page_get(pages, 0, &first);

    for (size_t i = 1; i < TIDE_LOGS_PAGES; i++)
        pager.bytes += bytes_of(pages->chunk, i);
    return err == TIDE_OK
               ? tide_logs_decoder_open_paged(decoder, first, pager, hints, pages->reader->diag)
               : err;
}

void tide_logs_chunk_close(struct tide_logs_chunk_pages *pages)
{
    for (size_t i = 0; i < TIDE_LOGS_PAGES; i++) {
        tide_page_unref(pages->loaded[i]);
        pages->loaded[i] = NULL;
    }
}

enum tide_err tide_logs_chunk_read(const struct tide_block_index_reader *reader,
                                   const struct tide_logs_chunk_info *chunk, struct tide_buf *out)
{
    struct tide_logs_chunk_pages pages = {.reader = reader, .chunk = chunk};
    enum tide_err err = TIDE_OK;

    tide_buf_reset(out);
    for (size_t i = 0; err == TIDE_OK && i < TIDE_LOGS_PAGES; i++) {
        struct tide_slice bytes = {NULL, 0};

        if (bytes_of(chunk, i) > 0 && (err = page_get(&pages, i, &bytes)) == TIDE_OK)
            tide_buf_slice(out, bytes);
    }
    tide_logs_chunk_close(&pages);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}
