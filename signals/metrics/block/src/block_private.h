/* The layout of a block, shared by builder and reader: docs/format/block.md.
 *   magic, pages of all types, header, footer */
#ifndef TIDE_BLOCK_BLOCK_PRIVATE_H
#define TIDE_BLOCK_BLOCK_PRIVATE_H

#include "file/file_private.h"
#include "file/page_table_private.h"
#include "index/index_private.h"

#include <pthread.h>

#define TIDE__BLOCK_MAGIC "TIDEBLK1"
#define TIDE__BLOCK_MAGIC_BYTES 8u
#define TIDE__BLOCK_VERSION 2u

/* A corrupt block is read again from this many other copies. */
#define TIDE__OTHER_COPIES_MAX 3

/* ---- Frames: the stored form of pages, with a checksum, compressed if that saves enough ---- */

/* Header: u32 CRC-32C of everything after it, u32 stored bytes after the header, u32 uncompressed
 * bytes, u8 codec, 3 zero bytes. */
#define TIDE__PAGE_FRAME_HEAD_BYTES 16u
#define TIDE__PAGE_FRAME_BYTES_MAX (TIDE__PAGE_FRAME_HEAD_BYTES + TIDE__PAGE_FRAME_RAW_MAX)

/* Appends raw as a frame. *high_state is NULL at first, and keeps memory for high compression,
 * which the caller frees; high_state is NULL for fast compression. Errors: TIDE_ERR_TOO_LARGE,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_frame_write(struct tide_slice raw, void **high_state,
                                                       struct tide_buf *out);
/* Returns the length of a frame according to its header, which `head` points to. */
uint64_t tide__page_frame_bytes(const uint8_t *head);
/* Returns whether `in` is exactly one frame with the right checksum. */
bool tide__page_frame_is_intact(struct tide_slice in);
/* Replaces the content of out by that of the frame that takes all of `in`. TIDE_VALUES_PAD zeros
 * follow it. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_frame_read(struct tide_slice in, struct tide_buf *out);

/* ---- Header and footer ---- */

struct tide__footer {
    struct tide__extent header;
    uint64_t content_hash; /* Of all frames: the hash of each is the seed for the next. */
};
#define TIDE__FOOTER_BYTES 64u
void tide__footer_write(const struct tide__footer *footer, struct tide_buf *out);
/* Reads the footer of a file of `size` bytes, and checks that the header ends where it begins.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED, with the reason in diag. */
TIDE_CHECK_RESULT enum tide_err tide__footer_read(struct tide_slice in, uint64_t size,
                                                  struct tide__footer *out, struct tide_diag *diag);

/* The entry points of a block, each in the format of its reader. */
struct tide__roots {
    struct tide_slice samples, columns, index;
};
void tide__header_write(const struct tide_block_info *info, const struct tide__roots *roots,
                        struct tide_buf *out);
/* The roots point into `in`. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err
tide__header_read(struct tide_slice in, struct tide_block_info *info, struct tide__roots *roots);

/* ---- Writing a file (writer.c) ---- */

/* Begins a file. Errors: TIDE_ERR_NO_MEMORY, those of files. */
TIDE_CHECK_RESULT enum tide_err tide__writer_new(const char *path, bool high_compression,
                                                 struct tide__writer **out, struct tide_diag *diag);
/* Returns the bytes that have been written. */
uint64_t tide__writer_bytes(const struct tide__writer *writer);
/* Appends header and footer, gives the file its name, and sets bytes and tail_hash of info. Errors:
 * those of tide__writer_page(). */
TIDE_CHECK_RESULT enum tide_err tide__writer_finish(struct tide__writer *writer,
                                                    struct tide_block_info *info,
                                                    const struct tide__roots *roots,
                                                    struct tide_diag *diag);
/* Frees the writer, and removes the file unless it was finished. NULL is allowed. */
void tide__writer_free(struct tide__writer *writer);

/* ---- The page cache (page_cache.c) ---- */

#define TIDE__CACHE_SHARDS_MAX 16u

/* The pages that one block has in a cache. */
struct tide__cache_owner {
    struct tide_block_cache *cache;
    struct tide__cached *first[TIDE__CACHE_SHARDS_MAX]; /* Each is guarded by its shard's lock. */
};

/* Offers a page that was just parsed to the cache. The caller has a reference afterwards. */
void tide__cache_put(struct tide__cache_owner *owner, const struct tide__page_type *type,
                     uint64_t offset, bool is_used, struct tide__cached *page);
/* Drops all pages of a block that is no longer used. */
void tide__cache_drop(struct tide__cache_owner *owner);
/* Counts sets that begin (1) and end (-1). */
void tide__cache_count_sets(struct tide_block_cache *cache, int change);
/* Returns the size of the cache, divided by the number of open sets. */
uint64_t tide__cache_share_bytes(const struct tide_block_cache *cache);

/* ---- An open block ---- */

struct tide__claim;

struct tide_block {
    atomic_uint refs;
    struct tide_blob file;
    struct tide__cache_owner owner;
    bool owns_cache;
    pthread_mutex_t lock; /* Guards claims. Locks of the cache may be taken while it is held. */
    pthread_cond_t claim_ended;
    struct tide__claim *claims; /* The pages that threads are reading. */
    struct tide__footer footer;
    struct tide_block_info info;
    struct tide__table_node *samples, *columns; /* The roots of both page tables. */
    struct tide__block_index index;
};

/* Appends bytes of a file to out, and counts them. Errors: those of the file. */
TIDE_CHECK_RESULT enum tide_err tide__file_read(const struct tide_blob *file, uint64_t offset,
                                                size_t len, struct tide_buf *out,
                                                struct tide_diag *diag);
/* Returns whether a read that ended with err should be repeated, because the file now refers to
 * another copy. *tries is 0 at first. The thread that has read must call it. */
bool tide__file_retries(const struct tide_blob *file, enum tide_err err, int *tries,
                        uint64_t *size);

#endif
