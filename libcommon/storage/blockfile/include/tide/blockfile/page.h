/* A block file as a sequence of pages: how they are written, loaded, prefetched and cached. What a
 * page contains is up to its type. Layout: docs/format/block.md. */
#ifndef TIDE_BLOCKFILE_PAGE_H
#define TIDE_BLOCKFILE_PAGE_H

#include "tide/base/list.h"
#include "tide/base/slice.h"

#include <stdatomic.h>

struct tide_blockfile;
struct tide_block_format;

/* The most bytes of a page before compression, and of one that is written without. */
#define TIDE_PAGE_FRAME_RAW_MAX ((size_t)4 << 20)
#define TIDE_PAGE_UNCOMPRESSED_BYTES_MAX ((size_t)32 << 20)
/* This many zeros follow a page that is parsed. */
#define TIDE_PAGE_PADDING 64u

/* A frame is the stored form of a page. Its header: u32 CRC-32C of everything after it, u32 stored
 * bytes after the header, u32 uncompressed bytes, u8 codec, 3 zero bytes. */
#define TIDE_PAGE_FRAME_HEAD_BYTES 16u
#define TIDE_PAGE_FRAME_BYTES_MAX (TIDE_PAGE_FRAME_HEAD_BYTES + TIDE_PAGE_UNCOMPRESSED_BYTES_MAX)

/* The place of a page in the file, including its checksum. */
struct tide_extent {
    uint64_t offset;
    uint32_t bytes;
};

/* ---- Writing (writer.c). One thread. ---- */

struct tide_page_writer;

/* Begins a file. Nothing exists under path until it is finished. high_compression: use LZ4HC.
 * Errors: TIDE_ERR_NO_MEMORY, those of files. */
TIDE_CHECK_RESULT enum tide_err tide_page_writer_new(const struct tide_block_format *format,
                                                     const char *path, bool high_compression,
                                                     struct tide_page_writer **out,
                                                     struct tide_diag *diag);
/* Frees the writer, and removes the file unless it was finished. NULL is allowed. */
void tide_page_writer_free(struct tide_page_writer *writer);
/* Returns the bytes that have been written. */
uint64_t tide_page_writer_bytes(const struct tide_page_writer *writer);

/* Compresses raw if that pays, and appends it with a checksum. Consecutive calls give adjacent
 * extents. Errors: TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY, those of files. */
TIDE_CHECK_RESULT enum tide_err tide_page_writer_add(struct tide_page_writer *writer,
                                                     struct tide_slice raw, struct tide_extent *out,
                                                     struct tide_diag *diag);
/* Does the same for packed numbers, which LZ4HC would not make smaller than LZ4 does. */
TIDE_CHECK_RESULT enum tide_err tide_page_writer_add_packed(struct tide_page_writer *writer,
                                                            struct tide_slice raw,
                                                            struct tide_extent *out,
                                                            struct tide_diag *diag);
/* Does the same without trying to compress. The frame has a fixed number of bytes more than raw. */
TIDE_CHECK_RESULT enum tide_err tide_page_writer_add_uncompressed(struct tide_page_writer *writer,
                                                                  struct tide_slice raw,
                                                                  struct tide_extent *out,
                                                                  struct tide_diag *diag);
/* Appends the header and the footer, and gives the file its name. It is not synced. Gets its size
 * and the hash of its footer. Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide_page_writer_finish(struct tide_page_writer *writer,
                                                        struct tide_slice header, uint64_t *bytes,
                                                        uint64_t *tail_hash,
                                                        struct tide_diag *diag);

/* ---- Reading (page_load.c, page_cache.c). Threads: any. ---- */

struct tide_page_type;

/* The first member of every parsed page. The page is immutable once it is parsed. */
struct tide_cached_page {
    uint64_t memory_bytes; /* Set by `parse`: all that the page holds. */
    /* The other fields belong to the cache. */
    const struct tide_page_type *type;
    atomic_uint refs;
    atomic_uchar uses; /* How often it was requested, up to 255. */
    bool used_again, is_protected;
    uint64_t offset;
    struct tide_block_cache_owner *owner;
    struct tide_list_node queued;
    struct tide_cached_page *next, *owner_next, **owner_link;
};

struct tide_page_type {
    const char *name; /* For errors, such as "a page of postings". */
    /* Parses the content of a page, whose checksum was right. raw is borrowed during the call, and
     * TIDE_PAGE_PADDING readable bytes follow it. It must not load other pages. Errors:
     * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*parse)(struct tide_slice raw, struct tide_cached_page **out);
    /* Frees a page. NULL: it is a single allocation, for tide_mem_free(). */
    void (*free)(struct tide_cached_page *page);
};

/* Gets a page from the cache, or reads, checks and parses it; a corrupt page is read again from
 * other copies. The extent may come from the file unchecked. *out holds a reference, and stays
 * valid if the cache evicts the page. Reads obey the thread's waiter (tide/base/waiter.h), which
 * the caller sets. Errors: TIDE_ERR_CORRUPT, with the type and offset in diag; TIDE_ERR_NO_MEMORY;
 * those of the file and of the waiter. */
TIDE_CHECK_RESULT enum tide_err
tide_page_load(struct tide_blockfile *block, const struct tide_page_type *type,
               struct tide_extent extent, struct tide_cached_page **out, struct tide_diag *diag);
/* Returns a reference to the page if that takes no read, or NULL: it is in the cache, or in a
 * prefetch buffer (prefetch_buffer.h). */
struct tide_cached_page *tide_page_find(struct tide_blockfile *block,
                                        const struct tide_page_type *type,
                                        struct tide_extent extent);
/* Does the same for a reader that only looks ahead: the page does not count as used. */
struct tide_cached_page *tide_page_peek(struct tide_blockfile *block,
                                        const struct tide_page_type *type,
                                        struct tide_extent extent);
void tide_page_unref(struct tide_cached_page *page); /* NULL is allowed. */
/* Puts another form of a page in its place, if the page is still in the cache. `other` is as
 * `parse` returns it, and the caller then has a reference to both. */
void tide_page_replace(struct tide_blockfile *block, struct tide_cached_page *page,
                       struct tide_cached_page *other);

/* Brings pages into the cache, and returns when they are there. Neighbours are read with one
 * request, and requests to a remote store run in parallel. Reorders extents, which may have
 * duplicates. Pass at most about tide_page_prefetch_bytes() at once. Corrupt pages are omitted, so
 * that tide_page_load() deals with them. Errors: TIDE_ERR_NO_MEMORY, those of the file and of the
 * waiter. */
TIDE_CHECK_RESULT enum tide_err tide_page_prefetch(struct tide_blockfile *block,
                                                   const struct tide_page_type *type,
                                                   struct tide_extent *extents, size_t count,
                                                   struct tide_diag *diag);
/* Returns how many stored bytes a reader should prefetch into the cache at once, if it reads
 * block_count blocks in turns. May be less than a page. */
uint64_t tide_page_prefetch_bytes(const struct tide_blockfile *block, size_t block_count);

/* ---- The page cache (page_cache.c). Threads: any. ---- */

/* A cache of pages that were read, shared by many blocks. When it exceeds bytes_max, pages that
 * were used only once are evicted first. A small cache makes reads slower, but fails none. */
struct tide_block_cache;
TIDE_CHECK_RESULT enum tide_err tide_block_cache_new(uint64_t bytes_max,
                                                     struct tide_block_cache **out);
/* Free all blocks first. NULL is allowed. */
void tide_block_cache_free(struct tide_block_cache *cache);
/* Returns the memory of the cached pages. */
uint64_t tide_block_cache_bytes(struct tide_block_cache *cache);
/* Says that the cache of a merge has so many blocks that are read in turns, each of which then
 * reads that much less ahead. Call it before the cache is used. */
void tide_block_cache_set_readers(struct tide_block_cache *cache, size_t count);
/* Returns the size of the cache, divided by that number. */
uint64_t tide_block_cache_reader_bytes(const struct tide_block_cache *cache);
/* Evicts pages until at most bytes_max are cached. Those in use are freed by their last user. */
void tide_block_cache_shrink(struct tide_block_cache *cache, uint64_t bytes_max);

#define TIDE_BLOCK_CACHE_SHARDS_MAX 16u

/* The pages that one block has in a cache. */
struct tide_block_cache_owner {
    struct tide_block_cache *cache;
    struct tide_cached_page
        *first[TIDE_BLOCK_CACHE_SHARDS_MAX]; /* Each is guarded by its shard's lock. */
};

/* Returns a reference to a cached page, or NULL. */
struct tide_cached_page *tide_block_cache_get(struct tide_block_cache_owner *owner,
                                              const struct tide_page_type *type, uint64_t offset,
                                              bool is_used);
/* Offers a page that was just parsed to the cache. The caller has a reference afterwards. */
void tide_block_cache_put(struct tide_block_cache_owner *owner, const struct tide_page_type *type,
                          uint64_t offset, bool is_used, struct tide_cached_page *page);
/* Drops all pages of a block that is no longer used. */
void tide_block_cache_drop(struct tide_block_cache_owner *owner);

#endif
