/* The series of a target's last scrape. For the hash of a series' text, it has the final labels as
 * records of remote write, so that they are neither parsed nor relabeled again. It also knows which
 * series need a stale marker when they end.
 *
 * Between scrapes it is compressed to about 30 bytes a series. It has the order of the last scrape,
 * so that an unchanged response needs no hash table. */
#ifndef TIDE_SCRAPER_SERIES_CACHE_PRIVATE_H
#define TIDE_SCRAPER_SERIES_CACHE_PRIVATE_H

#include "tide/base/map.h"

/* A zeroed one is empty. */
struct tide__packed_cache {
    char *bytes; /* LZ4. Free it with tide_mem_free(). */
    uint32_t len, unpacked_len;
};

struct tide__cached_series {
    uint64_t key;
    uint32_t offset, len; /* Of its labels in `records`. No labels: relabeling drops it. */
    bool was_tracked;     /* It needs a marker unless it is seen. */
    bool is_seen, is_tracked;
};

/* A zeroed one is empty. It keeps its memory for the next target. */
struct tide__series_cache {
    struct tide_buf records;
    struct tide__cached_series *series;
    size_t count, capacity;
    size_t next;           /* The series that is expected next. */
    struct tide_buf seen;  /* Indexes as uint32_t, in the order of this scrape. */
    struct tide_map index; /* By key. It has the first `indexed` series. */
    size_t indexed;
    struct tide_arena *nodes;
    bool has_changed;
    bool failed; /* There was no memory. */
};

/* Replaces the content by a copy of `from`. */
void tide__series_cache_load(struct tide__series_cache *c, const struct tide__packed_cache *from);
void tide__series_cache_deinit(struct tide__series_cache *c);

/* Returns the series with a key, or NULL. Pointers are valid until a series is added. */
struct tide__cached_series *tide__series_cache_find(struct tide__series_cache *c, uint64_t key);
/* Adds a series whose labels were appended to `records` at this offset. NULL: there is no memory.
 */
struct tide__cached_series *tide__series_cache_add(struct tide__series_cache *c, uint64_t key,
                                                   size_t offset);
/* Records that a series is in this scrape. */
void tide__series_cache_see(struct tide__series_cache *c, struct tide__cached_series *s,
                            bool is_tracked);
static inline struct tide_slice tide__series_labels(const struct tide__series_cache *c,
                                                    const struct tide__cached_series *s)
{
    return (struct tide_slice){c->records.ptr + s->offset, s->len};
}

/* Ends a scrape: appends a stale marker at ts_ms for each series that has ended, and stores those
 * that were seen in `to`. keeps_all also stores the others. Errors: TIDE_ERR_NO_MEMORY; `to` is
 * unchanged. */
TIDE_CHECK_RESULT enum tide_err tide__series_cache_commit(struct tide__series_cache *c,
                                                          int64_t ts_ms, bool keeps_all,
                                                          struct tide_buf *request,
                                                          struct tide__packed_cache *to);

#endif
