/* Checks the checksum of every page of a block. */
#include "file_private.h"

#include "tide/base/hash.h"
#include "tide/base/knobs.h"

/* The part of the file that has been read but not checked: `bytes` from `at` on. */
struct window {
    const struct tide_blob *file;
    uint64_t offset, end; /* `at` is here in the file, and the last frame ends here. */
    struct tide_buf bytes;
    size_t at;
};

/* Makes the window hold at least len bytes. */
static enum tide_err window_fill(struct window *w, uint64_t len, struct tide_diag *diag)
{
    const size_t have = w->bytes.len - w->at;
    const uint64_t left = w->end - w->offset;

    if (len <= have)
        return TIDE_OK;
    if (len > left || len > TIDE_PAGE_FRAME_BYTES_MAX)
        return TIDE_ERR_CORRUPT;
    if (have > 0)
        memmove(w->bytes.ptr, w->bytes.ptr + w->at, have);
    w->bytes.len = have;
    w->at = 0;
    len = len > tide_knobs.block_verify_read_bytes    ? len
          : tide_knobs.block_verify_read_bytes < left ? tide_knobs.block_verify_read_bytes
                                                      : left;
    return tide__file_read(w->file, w->offset + have, (size_t)len - have, &w->bytes, diag);
}

/* Takes the next len bytes. They are valid until the window is filled again. */
static enum tide_err window_take(struct window *w, uint64_t len, struct tide_slice *out,
                                 struct tide_diag *diag)
{
    const enum tide_err err = window_fill(w, len, diag);

    if (err != TIDE_OK)
        return err;
    *out = (struct tide_slice){w->bytes.ptr + w->at, (size_t)len};
    w->at += out->len;
    w->offset += len;
    return TIDE_OK;
}

static enum tide_err frames_verify(const struct tide_blockfile *block, struct tide_diag *diag)
{
    struct window w = {.file = &block->blob, .end = block->entry.bytes - TIDE_BLOCK_FOOTER_BYTES};
    struct tide_slice piece;
    uint64_t hash = 0;
    enum tide_err err = window_take(&w, TIDE_BLOCK_MAGIC_BYTES, &piece, diag);

    if (err == TIDE_OK && !tide_slice_eq(piece, tide_slice_str(block->format->magic)))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: the magic bytes are missing");
    while (err == TIDE_OK && w.offset < w.end) {
        const uint64_t offset = w.offset;

        err = window_fill(&w, TIDE_PAGE_FRAME_HEAD_BYTES, diag);
        if (err == TIDE_OK)
            err = window_take(&w, tide__page_frame_bytes(w.bytes.ptr + w.at), &piece, diag);
        if (err == TIDE_OK && !tide__page_frame_is_intact(piece))
            err = TIDE_ERR_CORRUPT;
        if (err == TIDE_OK)
            hash = tide_hash64(piece, hash);
        if (err == TIDE_ERR_CORRUPT)
            tide_diag_set(diag, "block: the page at offset %llu is corrupt",
                          (unsigned long long)offset);
    }
    tide_buf_deinit(&w.bytes);
    if (err == TIDE_OK && hash != block->footer.content_hash)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: the content hash does not match");
    return err;
}

enum tide_err tide_blockfile_verify(const struct tide_blockfile *block, struct tide_diag *diag)
{
    uint64_t size;
    int tries = 0;
    enum tide_err err;

    do
        err = frames_verify(block, diag);
    while (tide__file_retries(&block->blob, err, &tries, &size));
    return err;
}
