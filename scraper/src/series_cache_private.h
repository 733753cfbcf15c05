/* The series of a target's last scrape. For the hash of a series' text, it has the final labels as
 * records of remote write, so that they are neither parsed nor relabeled again. It also knows which
 * series need a stale marker when they end.
 *
 * Between scrapes it is compressed to about 30 bytes a series. It has the order of the last scrape,
 * so that an unchanged response needs no hash table.
 *
 * During a scrape, only a bounded part of the labels is unpacked: those of the **hot** series. For
 * nearly all targets, that is all of them. The labels of the other, **cold** series stay in
 * compressed pages, and are only read in one pass at the end, for stale markers. The caller makes
 * them again from the text. That is cheaper than unpacking a page for each series, and the largest
 * targets, such as kube-state-metrics, have another order in each scrape. */
#ifndef TIDE_SCRAPER_SERIES_CACHE_PRIVATE_H
#define TIDE_SCRAPER_SERIES_CACHE_PRIVATE_H

#include "packed_private.h"

/* A zeroed one is empty. */
struct tide__packed_cache {
    struct tide__packed hot;
    struct tide__packed_list cold;
};
void tide__packed_cache_deinit(struct tide__packed_cache *packed);

struct tide__cached_series {
    uint32_t offset;  /* Its labels begin here in `records`, unless it is cold. */
    uint32_t len;     /* Its labels have this length. 0: relabeling drops it. */
    bool was_tracked; /* It needs a marker unless it is seen. */
    bool is_seen, is_tracked, is_cold;
};

/* Finds a place in an array of hashes. It takes about 8 bytes for each, where a struct tide_map
 * would take 70: a target can have millions of series. A zeroed one is empty. */
struct tide__hash_index {
    uint32_t *slots; /* A place plus 1, or 0. Collisions go to the next slot. */
    size_t count, capacity;
};

/* A zeroed one is empty. It keeps its memory for the next target. */
struct tide__series_cache {
    struct tide_buf records; /* The entries of the hot series. */
    size_t hot_bytes_max;
    struct tide__cached_series *series;
    uint64_t *keys; /* One for each of `series`. */
    size_t count, capacity, key_capacity;
    size_t next;                   /* The series that is expected next. */
    struct tide_buf seen;          /* Indexes as uint32_t, in the order of this scrape. */
    struct tide__hash_index index; /* Into `keys`. It has the first `indexed` series. */
    size_t indexed;

    /* The entries of the cold series have the order of `series`. They are in the cold pages of the
     * packed cache after the first `promoted` ones, then in new_pages, and then in new_page. */
    size_t cold_count, promoted;
    struct tide__packed_list new_pages;
    struct tide_buf new_page;

    size_t loaded_bytes; /* The length of `records` before any series was added. */
    bool has_changed;    /* The hot series have. */
    bool failed;         /* There was no memory. */
};

/* Replaces the content by a copy of `from`. The hot series may take hot_bytes_max, which is less
 * than 1 GiB. */
void tide__series_cache_load(struct tide__series_cache *c, const struct tide__packed_cache *from,
                             size_t hot_bytes_max);
void tide__series_cache_deinit(struct tide__series_cache *c);
/* Returns about how much memory the series of this scrape take. Those that are only left from the
 * last scrape do not count, so that they cannot keep a target from replacing them. */
size_t tide__series_cache_bytes(const struct tide__series_cache *c);

/* Returns the series with a key, or NULL. Pointers are valid until a series is added. */
struct tide__cached_series *tide__series_cache_find(struct tide__series_cache *c, uint64_t key);
/* Adds a series with a copy of its labels. NULL: there is no memory. */
struct tide__cached_series *tide__series_cache_add(struct tide__series_cache *c, uint64_t key,
                                                   struct tide_slice labels);
/* Records that a series is in this scrape. */
void tide__series_cache_see(struct tide__series_cache *c, struct tide__cached_series *s,
                            bool is_tracked);
static inline uint64_t tide__series_key(const struct tide__series_cache *c,
                                        const struct tide__cached_series *s)
{
    return c->keys[s - c->series];
}
/* The series must not be cold. */
static inline struct tide_slice tide__series_labels(const struct tide__series_cache *c,
                                                    const struct tide__cached_series *s)
{
    return (struct tide_slice){c->records.ptr + s->offset, s->len};
}

/* Where stale markers go. */
struct tide__marker_sink {
    int64_t ts_ms;
    struct tide_buf *request;         /* For those of hot series. */
    struct tide__packed_list *pieces; /* For those of cold ones, as whole records. */
};

/* Ends a scrape: writes a stale marker for each series that has ended, and stores those that were
 * seen in `to`, from which the cache was loaded. keeps_all also stores the others.
 * Errors: TIDE_ERR_NO_MEMORY; `to` is then unchanged or, if it has cold series, may be empty. */
TIDE_CHECK_RESULT enum tide_err tide__series_cache_commit(struct tide__series_cache *c,
                                                          const struct tide__marker_sink *markers,
                                                          bool keeps_all,
                                                          struct tide__packed_cache *to);

#endif
