/* Out-of-order samples. They are older than the newest sample of their series, or so far from
 * others that a chunk of their own would cost more than the samples. At first they are stored
 * uncompressed, sorted by time. When a partition has many, they are compressed into out-of-order
 * chunks, which may overlap the other chunks of the series but never repeat a timestamp. The table
 * contains only series with out-of-order samples. */
#ifndef TIDE_HEAD_OUT_OF_ORDER_OOO_PRIVATE_H
#define TIDE_HEAD_OUT_OF_ORDER_OOO_PRIVATE_H

#include "mmap/mapping_private.h"

#include "tide/base/sparse_array.h"
#include "tide/chunk/chunk.h"
#include "tide/model/sample.h"

struct tide__ooo_chunk {
    int64_t start_ms; /* Start of the partition. */
    uint32_t first;   /* Offsets of the first and the last sample. */
    uint32_t last;
    uint32_t count;
    uint32_t bytes;
    uint8_t data[]; /* A timed stream, followed by TIDE_CHUNK_PAD bytes. */
};

/* The out-of-order samples of one series. Entries never move. */
struct tide__ooo {
    /* NULL if the entry is not in use. Most series have one leaf at most. Then this points to
     * only_leaf, which saves an allocation, and a cache miss for each sample. */
    struct tide__ooo_leaf **leaves;
    struct tide__ooo_leaf *only_leaf;
    struct tide__ooo_chunk **chunks; /* Sorted by time. No two overlap. */
    /* The series has no samples between these two times (both excluded), apart from out-of-order
     * ones. This saves most searches during a backfill. */
    int64_t gap_low_ms;
    int64_t gap_high_ms;
    uint32_t ref;
    uint32_t count; /* Number of samples in the leaves. */
    uint32_t leaf_count, leaf_capacity;
    uint32_t chunk_count, chunk_capacity;
};
static_assert(sizeof(struct tide__ooo) == 64, "an entry is one cache line");

/* Entries of neighbouring references are allocated together. Single ones would lie between the
 * first leaves, which are as large and soon freed, and would keep that memory from other uses. */
#define TIDE__OOO_GROUP 4u

/* A zeroed table is empty. */
struct tide__ooo_table {
    /* Pointers to groups of entries, indexed by reference divided by TIDE__OOO_GROUP. */
    struct tide_sparse_array groups;
    size_t count;    /* Number of entries in use. */
    uint64_t bytes;  /* Without those of `groups`. */
    uint64_t mapped; /* The part of bytes that is in the chunk file. */
    uint64_t samples;
    uint64_t chunks;
    int64_t last_ms; /* No sample is later than this, or than 1970. */
};

/* Returns where the table points to the group of a series, or NULL if it has no such place. */
static inline struct tide__ooo **tide__ooo_slot(const struct tide__ooo_table *table, uint32_t ref)
{
    return tide_sparse_find(&table->groups, ref / TIDE__OOO_GROUP, sizeof(void *));
}
/* Returns the place of a series' entry, which may not be in use. NULL if its group is missing. */
static inline struct tide__ooo *tide__ooo_at(const struct tide__ooo_table *table, uint32_t ref)
{
    struct tide__ooo *const *slot = tide__ooo_slot(table, ref);

    return slot == NULL || *slot == NULL ? NULL : &(*slot)[ref % TIDE__OOO_GROUP];
}
/* Returns the entry with the lowest reference from ref on, or NULL if there is none. */
struct tide__ooo *tide__ooo_from(const struct tide__ooo_table *table, uint32_t ref);
/* Gets the entry of a series, and creates it if necessary. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_get(struct tide__ooo_table *table, uint32_t ref,
                                              struct tide__ooo **out);
/* Removes and frees an entry, which must have no chunks and no samples. */
void tide__ooo_remove(struct tide__ooo_table *table, struct tide__ooo *ooo);
/* Returns the index of the first chunk of this partition or a later one. */
size_t tide__ooo_chunk_at(const struct tide__ooo *ooo, int64_t start_ms);
/* Encodes increasing samples of one partition as a chunk. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_encode(struct tide_segments *segments, int64_t start_ms,
                                                 const struct tide_sample *samples, size_t count,
                                                 struct tide__ooo_chunk **out);
/* Appends a chunk to the array, unsorted, and counts it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_add_chunk(struct tide__ooo_table *table,
                                                    struct tide__ooo *ooo,
                                                    struct tide__ooo_chunk *chunk);
/* Extends the table's time range to this sample. */
void tide__ooo_reach(struct tide__ooo_table *table, int64_t ts_ms);
size_t tide__ooo_chunk_bytes(const struct tide__ooo_chunk *chunk);
/* Sorts samples by time. */
void tide__ooo_sort(struct tide_sample *samples, size_t count);
/* Frees everything but the mapped chunks. mapping may be NULL if there are no chunks. */
void tide__ooo_deinit(struct tide__ooo_table *table, const struct tide__mapping *mapping);

/* ---- buffer.c: uncompressed samples ---- */

struct tide__ooo_place {
    size_t leaf;
    uint32_t at;
};
/* Returns the position of the first sample at or after ts_ms. */
struct tide__ooo_place tide__ooo_seek(const struct tide__ooo *ooo, int64_t ts_ms);
/* Returns the sample at a position and moves to the next one. Returns NULL at the end. */
const struct tide_sample *tide__ooo_next(const struct tide__ooo *ooo,
                                         struct tide__ooo_place *place);
/* Returns the last sample before ts_ms, or NULL. */
const struct tide_sample *tide__ooo_before(const struct tide__ooo *ooo, int64_t ts_ms);
/* Returns the number of samples between two times, both included. */
uint32_t tide__ooo_count_between(const struct tide__ooo *ooo, int64_t min_ms, int64_t max_ms);
/* Prefetches the samples of a series that has only one leaf. */
void tide__ooo_prefetch(const struct tide__ooo *ooo);
/* Inserts a sample. Its timestamp must be new. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_insert(struct tide__ooo_table *table,
                                                 struct tide__ooo *ooo, struct tide_sample sample);
/* Removes count samples, beginning with the first one at or after from_ms. That many must exist. */
void tide__ooo_take(struct tide__ooo_table *table, struct tide__ooo *ooo, int64_t from_ms,
                    size_t count);

#endif
