/* For fuzz targets whose input is the file of a block, in a struct tide_buf. */
#ifndef TIDE_FUZZ_BLOCKFILE_H
#define TIDE_FUZZ_BLOCKFILE_H

#include "tide/blockfile/file.h"

static enum tide_err read_memory(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct tide_buf *all = context;

    if (offset > all->len || len > all->len - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "beyond the end");
    tide_buf_add(out, all->ptr + offset, len);
    return tide_buf_ok(out);
}

/* Corrects the checksums of all frames, so that mutations reach the parsers. */
static void checksums_correct(struct tide_buf *file)
{
    size_t at = TIDE_BLOCK_MAGIC_BYTES;

    while (at + TIDE_PAGE_FRAME_HEAD_BYTES + TIDE_BLOCK_FOOTER_BYTES <= file->len) {
        uint32_t stored, crc;

        memcpy(&stored, file->ptr + at + 4, sizeof(stored));
        if (stored > file->len - at - TIDE_PAGE_FRAME_HEAD_BYTES)
            return;
        crc = tide_crc32c(0, (struct tide_slice){file->ptr + at + 4,
                                                 TIDE_PAGE_FRAME_HEAD_BYTES - 4 + (size_t)stored});
        memcpy(file->ptr + at, &crc, sizeof(crc));
        at += TIDE_PAGE_FRAME_HEAD_BYTES + (size_t)stored;
    }
}

#endif
