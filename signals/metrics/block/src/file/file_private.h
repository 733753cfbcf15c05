/* A block file as a sequence of pages: how they are written, loaded, prefetched and cached. What a
 * page contains is up to its type. Layout: docs/format/block.md. */
#ifndef TIDE_BLOCK_FILE_FILE_PRIVATE_H
#define TIDE_BLOCK_FILE_FILE_PRIVATE_H

#include "tide/base/list.h"
#include "tide/block/block.h"
#include "tide/block/values.h"

#include <stdatomic.h>

/* The most bytes of a page before compression. */
#define TIDE__PAGE_FRAME_RAW_MAX ((size_t)4 << 20)

/* The place of a page in the file, including its checksum. */
struct tide__extent {
    uint64_t offset;
    uint32_t bytes;
};

/* ---- Writing (writer.c). One thread. ---- */

struct tide__writer;

/* Compresses raw if that pays, and appends it with a checksum. Consecutive calls give adjacent
 * extents. Errors: TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY, those of files. */
TIDE_CHECK_RESULT enum tide_err tide__writer_page(struct tide__writer *writer,
                                                  struct tide_slice raw, struct tide__extent *out,
                                                  struct tide_diag *diag);
/* Does the same for packed numbers, which LZ4HC would not make smaller than LZ4 does. */
TIDE_CHECK_RESULT enum tide_err tide__writer_packed_page(struct tide__writer *writer,
                                                         struct tide_slice raw,
                                                         struct tide__extent *out,
                                                         struct tide_diag *diag);

/* ---- Reading (page_load.c, page_cache.c). Threads: any. ---- */

struct tide__page_type;

/* The first member of every parsed page. The page is immutable once it is parsed. */
struct tide__cached {
    uint64_t memory_bytes; /* Set by `parse`: all that the page holds. */
    /* The other fields belong to the cache. */
    const struct tide__page_type *type;
    atomic_uint refs;
    atomic_uchar uses; /* How often it was requested, up to 255. */
    bool used_again, is_protected;
    uint64_t offset;
    struct tide__cache_owner *owner;
    struct tide_list_node queued;
    struct tide__cached *next, *owner_next, **owner_link;
};

struct tide__page_type {
    const char *name; /* For errors, such as "a page of postings". */
    /* Parses the content of a page, whose checksum was right. raw is borrowed during the call, and
     * TIDE_VALUES_PAD readable bytes follow it. The result must depend only on raw and on the
     * block's header. It must not load other pages. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY.
     */
    enum tide_err (*parse)(const struct tide_block *block, struct tide_slice raw,
                           struct tide__cached **out);
    /* Frees a page. NULL: it is a single allocation, for tide_mem_free(). */
    void (*free)(struct tide__cached *page);
};

/* Gets a page from the cache, or reads, checks and parses it; a corrupt page is read again from
 * other copies. The extent may come from the file unchecked. *out holds a reference, and stays
 * valid if the cache evicts the page. Reads obey the thread's waiter (tide/base/waiter.h), which
 * the caller sets. Errors: TIDE_ERR_CORRUPT, with the type and offset in diag; TIDE_ERR_NO_MEMORY;
 * those of the file and of the waiter. */
TIDE_CHECK_RESULT enum tide_err tide__page_load(struct tide_block *block,
                                                const struct tide__page_type *type,
                                                struct tide__extent extent,
                                                struct tide__cached **out, struct tide_diag *diag);
/* Returns a reference to the page if it is in the cache, or NULL. */
struct tide__cached *tide__page_find(struct tide_block *block, const struct tide__page_type *type,
                                     uint64_t offset);
/* Does the same for a reader that only looks ahead: the page does not count as used. */
struct tide__cached *tide__page_peek(struct tide_block *block, const struct tide__page_type *type,
                                     uint64_t offset);
void tide__page_unref(struct tide__cached *page); /* NULL is allowed. */
/* Puts another form of a page in its place, if the page is still in the cache. `other` is as
 * `parse` returns it, and the caller then has a reference to both. */
void tide__page_replace(struct tide_block *block, struct tide__cached *page,
                        struct tide__cached *other);

/* Brings pages into the cache, and returns when they are there. Neighbours are read with one
 * request, and requests to a remote store run in parallel. Reorders extents, which may have
 * duplicates. Pass at most about tide__prefetch_bytes() at once. Corrupt pages are omitted, so that
 * tide__page_load() deals with them. Errors: TIDE_ERR_NO_MEMORY, those of the file and of the
 * waiter. */
TIDE_CHECK_RESULT enum tide_err tide__pages_prefetch(struct tide_block *block,
                                                     const struct tide__page_type *type,
                                                     struct tide__extent *extents, size_t count,
                                                     struct tide_diag *diag);
/* Returns how many stored bytes a reader should prefetch at once: few enough to stay in the cache
 * until they are used, even if all open sets do the same. May be less than a page. */
uint64_t tide__prefetch_bytes(const struct tide_block *block);

#endif
