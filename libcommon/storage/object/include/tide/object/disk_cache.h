/* A bounded cache of remote objects on a local disk, which survives a restart. Its files may be
 * deleted or damaged at any time: no failure of the cache makes a read fail, or return other bytes.
 * The format is in docs/format/disk-cache.md.
 *
 * Threads: any. */
#ifndef TIDE_OBJECT_DISK_CACHE_H
#define TIDE_OBJECT_DISK_CACHE_H

#include "tide/base/blob.h"
#include "tide/object/object.h"

/* Objects are fetched and cached in aligned pages. With its checksum, a page takes 64 KiB. */
#define TIDE_DISK_CACHE_PAGE_BYTES ((size_t)65528)

struct tide_disk_cache;

struct tide_disk_cache_options {
    const char *dir;    /* Created when it is needed. No other process may use it. Copied. */
    uint64_t bytes_max; /* Each read may briefly exceed it. 0: it is emptied. */
    uint64_t disk_free_bytes_min; /* The cache shrinks while less is free on its disk. */
};

/* Opens a cache. Pages of an earlier process are served at once. New ones are stored when a thread
 * has counted those. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_disk_cache_open(const struct tide_disk_cache_options *options,
                                                     struct tide_disk_cache **out);
/* Closes it. Its blobs may be closed afterwards, but not read. NULL is allowed. */
void tide_disk_cache_close(struct tide_disk_cache *cache);
/* Makes a blob read through the cache. Its name and size must identify its content forever. Does
 * nothing if cache is NULL, the blob is not remote, or there is no memory. */
void tide_disk_cache_wrap(struct tide_disk_cache *cache, struct tide_blob *blob);

/* Returns the most that a cache may hold. NULL has no room. */
uint64_t tide_disk_cache_bytes_max(const struct tide_disk_cache *cache);
/* Makes the pages of a remote blob the last ones to be evicted. Those that the cache lacks are read
 * from `source`, which has the same bytes, unless that is NULL. Errors: those of its reads;
 * TIDE_ERR_BUSY, the cache takes no pages yet. */
TIDE_CHECK_RESULT enum tide_err tide_disk_cache_keep(struct tide_disk_cache *cache,
                                                     const struct tide_blob *remote,
                                                     const struct tide_blob *source);
/* Appends a range of a remote blob if the cache has it. Errors: TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide_disk_cache_read(struct tide_disk_cache *cache,
                                                     const struct tide_blob *remote,
                                                     uint64_t offset, size_t len,
                                                     struct tide_buf *out);

/* Gives sink all objects that may be cached. Only the part after the last slash of a name counts.
 */
typedef enum tide_err (*tide_disk_cache_lister)(void *context, tide_objects_sink sink,
                                                void *sink_context);
/* Has the pages of deleted objects erased. While the cache has pages, its thread calls `list` every
 * 20 minutes. Call it at most once. */
void tide_disk_cache_set_lister(struct tide_disk_cache *cache, tide_disk_cache_lister list,
                                void *context);

#endif
