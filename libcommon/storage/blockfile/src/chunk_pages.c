#include "tide/blockfile/chunk_pages.h"

#include "tide/base/text.h"
#include "tide/blockfile/bloom_filter.h"

const struct tide_page_type tide_chunk_page_type = {.name = "a chunk",
                                                    .parse = tide_bytes_page_parse};

enum tide_err tide_chunk_pages_write(struct tide_page_writer *file, const uint8_t *chunk,
                                     const size_t *ends, size_t count, uint64_t *offset,
                                     uint32_t *frame_bytes, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0, at = 0; err == TIDE_OK && i < count; i++) {
        struct tide_extent frame = {0, 0};

        if (ends[i] > at) {
            err = tide_page_writer_add_uncompressed(
                file, (struct tide_slice){chunk + at, ends[i] - at}, &frame, diag);
            at = ends[i];
        }
        if (i == 0)
            *offset = frame.offset;
        frame_bytes[i] = frame.bytes;
    }
    return err;
}

static struct tide_extent extent_of(const struct tide_chunk_pages *pages, size_t page)
{
    struct tide_extent extent = {pages->offset, pages->frame_bytes[page]};

    for (size_t i = 0; i < page; i++)
        extent.offset += pages->frame_bytes[i];
    return extent;
}

static size_t bytes_of(const struct tide_chunk_pages *pages, size_t page)
{
    const size_t bytes = pages->frame_bytes[page];

    return bytes > TIDE_PAGE_FRAME_HEAD_BYTES ? bytes - TIDE_PAGE_FRAME_HEAD_BYTES : 0;
}

size_t tide_chunk_pages_extents(const struct tide_chunk_pages *pages, uint32_t wanted,
                                struct tide_extent *out)
{
    size_t count = 0;

    for (size_t i = 0; i < pages->count; i++)
        if (bytes_of(pages, i) > 0 && (wanted >> i & 1) != 0)
            out[count++] = extent_of(pages, i);
    return count;
}

static enum tide_err page_get(struct tide_chunk_pages *pages, size_t page, struct tide_slice *out)
{
    const struct tide_block_index_reader *reader = &pages->reader;
    enum tide_err err = TIDE_OK;

    if (pages->loaded[page] == NULL)
        err = tide_page_load(reader->block, &tide_chunk_page_type, extent_of(pages, page),
                             &pages->loaded[page], reader->diag);
    if (err != TIDE_OK)
        return err;
    *out = ((const struct tide_bytes_page *)pages->loaded[page])->bytes;
    return out->len == bytes_of(pages, page)
               ? TIDE_OK
               : tide_block_index_corrupt(reader, "a page of a chunk has a wrong size");
}

static enum tide_err pager_read(void *context, size_t offset, struct tide_slice *out)
{
    struct tide_chunk_pages *pages = context;
    size_t page = 1;
    enum tide_err err;

    while (page + 1 < pages->count && offset >= bytes_of(pages, page))
        offset -= bytes_of(pages, page++);
    err = page_get(pages, page, out);
    if (err == TIDE_OK)
        *out = tide_slice_from(*out, offset);
    return err;
}

enum tide_err tide_chunk_pages_open(struct tide_chunk_pages *pages, struct tide_slice *first,
                                    struct tide_pager *pager)
{
    *pager = (struct tide_pager){.read = pager_read, .context = pages};
    for (size_t i = 1; i < pages->count; i++)
        pager->bytes += bytes_of(pages, i);
    return page_get(pages, 0, first);
}

void tide_chunk_pages_close(struct tide_chunk_pages *pages)
{
    for (size_t i = 0; i < pages->count; i++) {
        tide_page_unref(pages->loaded[i]);
        pages->loaded[i] = NULL;
    }
}
