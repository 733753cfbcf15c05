/* The candidates of a selection. The set is an array if it is small or was built from small lists,
 * and a roaring bitmap otherwise. */
#ifndef TIDE_INDEX_SERIES_REF_SET_PRIVATE_H
#define TIDE_INDEX_SERIES_REF_SET_PRIVATE_H

#include "index_private.h"

/* Items processed between two checks of the deadline. */
#define TIDE__CHECK_EVERY 16384u

struct tide__set {
    const struct tide_index *index;
    struct tide_query_memory memory; /* All memory of the selection. */

    const struct roaring_bitmap_s *bitmap; /* NULL if the set is an array (refs). */
    struct roaring_bitmap_s *owned;        /* The same bitmap if it may be modified, or NULL. */
    uint32_t *refs;                        /* Sorted. */
    size_t count;
};

/* Some values of one label name, sorted by id. */
struct tide__values {
    const struct tide__name *name;
    uint32_t name_id;
    uint32_t *ids;
    size_t count;
    size_t capacity;
    /* Number of series that have one of them. A series has only one value of a name. */
    uint64_t series;
};

/* All functions may return TIDE_ERR_LIMIT or TIDE_ERR_NO_MEMORY, and long ones TIDE_ERR_TIMEOUT or
 * TIDE_ERR_CANCELED. After an error the set can only be freed. */

/* Frees the set and gives all charges back. */
void tide__set_deinit(struct tide__set *set);
/* Compares two references or numbers of values as qsort() and bsearch() want it. */
int tide__id_cmp(const void *a_id, const void *b_id);

/* Fill an empty set. */
TIDE_CHECK_RESULT enum tide_err tide__set_all(struct tide__set *set);
TIDE_CHECK_RESULT enum tide_err tide__set_of_values(struct tide__set *set,
                                                    const struct tide__values *values);
size_t tide__set_count(const struct tide__set *set);
/* Keeps the series that have one of the values. */
TIDE_CHECK_RESULT enum tide_err tide__set_and(struct tide__set *set,
                                              const struct tide__values *values);
/* Removes the series that have one of the values. */
TIDE_CHECK_RESULT enum tide_err tide__set_and_not(struct tide__set *set,
                                                  const struct tide__values *values);
/* Converts the set to an array: refs and count. */
TIDE_CHECK_RESULT enum tide_err tide__set_to_refs(struct tide__set *set);

#endif
