/* Data structures of the index, shared by its source files. */
#ifndef TIDE_INDEX_INDEX_PRIVATE_H
#define TIDE_INDEX_INDEX_PRIVATE_H

#include "symbols_private.h"

#include "tide/base/assert.h"
#include "tide/base/sparse_array.h"

#include <stdatomic.h>

#define TIDE__SERIES_SHIFT 2
#define TIDE__LABELS_SHIFT 5

struct tide__series {
    uint32_t labels; /* Position of its label list, or 0 if it never had one. */
    uint32_t key;    /* Top 32 bits of the identity. */
};

/* A label list consists of a shape (uvarint) and one value id (uvarint) for each name of the
 * shape. */
struct tide_index {
    atomic_uint refcount;
    struct tide__symbols symbols;
    /* Both arrays have a struct tide__series for each reference, and their items never move once
     * the index has readers. The first has the series that the index was restored with. They may
     * be far apart, and the array does not change afterwards. The second has all that were added
     * since, whose references are consecutive from first_added on. */
    struct tide_sparse_array restored;
    struct tide__vec added;
    struct tide__vec labels; /* Label lists. Position 0 is not used. */
    uint64_t labels_used;
    uint32_t first_added;
    uint32_t ref_count;
    uint32_t series_count;
    uint32_t last_shape; /* Shape of the series added last, or TIDE_INDEX_NONE. */
    struct tide__table series_table;
    struct tide__postings postings;
    struct roaring_bitmap_s *dead; /* References without a series; NULL if there are none. */
    uint64_t dead_bytes;           /* Memory of removed series, without their values. */
    uint32_t removed_count;        /* Removed series that still take memory. */
};

/* Returns the entry of an assigned reference, or NULL if its series was removed before the index
 * was restored. */
static inline struct tide__series *tide__series_at(const struct tide_index *index, uint32_t ref)
{
    if (ref < index->first_added)
        return tide_sparse_find(&index->restored, ref, sizeof(struct tide__series));
    return tide__vec_at(&index->added, ref - index->first_added, TIDE__SERIES_SHIFT,
                        sizeof(struct tide__series));
}

/* Returns whether a bitmap with a bit for each reference is no larger than a list of all series.
 * After much churn it is not. */
static inline bool tide__refs_are_dense(const struct tide_index *index)
{
    return index->ref_count / 32 <= index->series_count;
}

/* Mixes the order key, because all series of a shard share its leading bits. The odd multiplier is
 * 2^32 divided by the golden ratio (Knuth, TAOCP 3, 6.4). */
static inline uint32_t tide__series_fingerprint(uint32_t key)
{
    key ^= key >> 16;
    key *= UINT32_C(0x9e3779b9);
    return key ^ key >> 15;
}

/* The decoded label list of a series. `values` points to the first value id. */
struct tide__label_list {
    const uint32_t *name_ids;
    uint32_t count;
    uint32_t shape;
    const uint8_t *values;
};
/* Returns the label list of a series, which must have one. */
static inline struct tide__label_list tide__label_list(const struct tide_index *index, uint32_t ref)
{
    struct tide__label_list list;
    const struct tide__shape *shape;

    list.values =
        tide__vec_at(&index->labels, tide__series_at(index, ref)->labels, TIDE__LABELS_SHIFT, 1);
    list.shape = tide__uvarint_read(&list.values);
    shape = tide__shape_at(&index->symbols, list.shape);
    list.count = shape->count;
    list.name_ids = tide__shape_ids(&index->symbols, shape);
    return list;
}

/* Adds a new series with one value id for each name of the shape. Its reference is ref_count; a
 * restore may skip references below first_added. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY, and
 * nothing is added. */
TIDE_CHECK_RESULT enum tide_err tide__series_append(struct tide_index *index, uint32_t ref,
                                                    uint32_t key, uint32_t shape,
                                                    const uint32_t *values);
/* Returns the series with this key and label list, or TIDE_INDEX_NONE. */
uint32_t tide__series_find(const struct tide_index *index, uint32_t key, uint32_t shape,
                           const uint32_t *values);

#endif
