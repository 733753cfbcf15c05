/* Frames, the footer, and reads of a block file: docs/format/block.md. */
#ifndef TIDE_BLOCKFILE_FILE_FILE_PRIVATE_H
#define TIDE_BLOCKFILE_FILE_FILE_PRIVATE_H

#include "tide/blockfile/file.h"

/* A corrupt block is read again from this many other copies. */
#define TIDE__OTHER_COPIES_MAX 3

/* Appends raw as a frame. *high_state is NULL at first, and keeps memory for high compression,
 * which the caller frees; high_state is NULL for fast compression. Errors: TIDE_ERR_TOO_LARGE,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_frame_write(struct tide_slice raw, void **high_state,
                                                       struct tide_buf *out);
/* Does the same without compression. */
TIDE_CHECK_RESULT enum tide_err tide__page_frame_store(struct tide_slice raw, struct tide_buf *out);
/* Returns the length of a frame according to its header, which `head` points to. */
uint64_t tide__page_frame_bytes(const uint8_t *head);
/* Returns whether `in` is exactly one frame with the right checksum. */
bool tide__page_frame_is_intact(struct tide_slice in);
/* Replaces the content of out by that of the frame that takes all of `in`. TIDE_PAGE_PADDING zeros
 * follow it. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_frame_read(struct tide_slice in, struct tide_buf *out);

void tide__footer_write(const struct tide_block_format *format,
                        const struct tide_block_footer *footer, struct tide_buf *out);
/* Reads the footer of a file of `size` bytes, and checks that the header ends where it begins.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED, with the reason in diag. */
TIDE_CHECK_RESULT enum tide_err tide__footer_read(const struct tide_block_format *format,
                                                  struct tide_slice in, uint64_t size,
                                                  struct tide_block_footer *out,
                                                  struct tide_diag *diag);

/* ---- Reading (fetch.c) ---- */

/* Appends bytes of a file to out, and counts them. Errors: those of the file. */
TIDE_CHECK_RESULT enum tide_err tide__file_read(const struct tide_blob *file, uint64_t offset,
                                                size_t len, struct tide_buf *out,
                                                struct tide_diag *diag);
/* Returns whether a read that ended with err should be repeated, because the file now refers to
 * another copy. *tries is 0 at first. The thread that has read must call it. */
bool tide__file_retries(const struct tide_blob *file, enum tide_err err, int *tries,
                        uint64_t *size);

/* Returns whether a thread that has waited for the read of another one since a time of
 * tide_clock_mono_ms() should take the store for stalled. It may only be busy. */
bool tide__file_has_stalled(int64_t since_ms);

struct tide__byte_range {
    uint64_t begin, end;
};
/* Widens extents to the alignment of a file, and joins those that are near. They are sorted, do not
 * overlap, and are within the file. `out` has room for `count` ranges. Returns their number. */
size_t tide__extents_coalesce(const struct tide_blob *file, const struct tide_extent *extents,
                              size_t count, struct tide__byte_range *out);

/* References to fetches of a block, which must stay open until they are released. */
struct tide__fetch_list {
    struct tide_blockfile *block;
    struct tide_fetch **fetches;
    size_t count, capacity;
    uint64_t bytes; /* The size of all of them. */
};
/* Gets the fetches that have the bytes of sorted ranges, and reads what no other thread does. After
 * an error *out is empty. Errors: TIDE_ERR_CORRUPT without diag, TIDE_ERR_NO_MEMORY, those of the
 * file and of the waiter. */
TIDE_CHECK_RESULT enum tide_err tide__ranges_fetch(struct tide_blockfile *block,
                                                   const struct tide__byte_range *ranges,
                                                   size_t count, struct tide__fetch_list *out,
                                                   struct tide_diag *diag);
void tide__fetch_list_release(struct tide__fetch_list *list); /* Leaves it empty. */
/* Replaces the content of out by the bytes of an extent, and returns true, if any list has them. */
bool tide__fetched_copy(struct tide_blockfile *block, struct tide_extent extent,
                        struct tide_buf *out);

/* ---- Pages that the cache lacks (page_load.c) ---- */

struct tide__missing_pages {
    size_t count;
    struct tide__byte_range *ranges; /* They have all of these pages. The caller frees them. */
    size_t range_count;
    uint64_t bytes; /* The size of the ranges. */
};
/* Moves the valid extents whose pages are not in the cache to the front, in order and each once.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__missing_pages_find(struct tide_blockfile *block,
                                                         const struct tide_page_type *type,
                                                         struct tide_extent *extents, size_t count,
                                                         struct tide__missing_pages *out);

#endif
