/* The series of a response, gathered before it begins. Each label with its value is kept once, and
 * a series is a list of their numbers. So sorting compares numbers, and each pair becomes JSON only
 * once. */
#ifndef TIDE_QUERIER_PROMETHEUS_SERIES_LIST_PRIVATE_H
#define TIDE_QUERIER_PROMETHEUS_SERIES_LIST_PRIVATE_H

#include "querier_private.h"

#include "tide/labels/symbols.h"

/* Set call and memory.limits; the rest starts as zeros. */
struct series_list {
    struct call *call;
    struct tide_symbols pairs; /* Name and value, packed. */
    struct tide_query_memory memory;
    uint32_t *numbers; /* For each series its origin, the count of its pairs, and their numbers. */
    size_t number_count, number_capacity;
    uint64_t
        *items; /* The position of each series in numbers. The upper 32 bits are for sorting. */
    size_t count, capacity;
    struct tide_buf packed; /* The pair that is being added. */
    struct ranked_pair
        *ranked; /* Set by tide__series_list_sort(): the pairs by their new numbers. */
    struct tide_label *labels; /* The last result of tide__series_list_get(). */
    size_t label_capacity;
    /* Set by tide__series_list_encode(): the JSON of all pairs, each after a comma, and where each
     * of them begins. */
    struct tide_buf json;
    size_t *starts;
};

/* Adds the series of a set, and copies their labels. Errors: TIDE_ERR_LIMIT, explained in the
 * call; TIDE_ERR_NO_MEMORY; those of the set and of tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide__series_list_add(struct series_list *list,
                                                      struct tide_series_set *set);
/* Adds one series, with the origin that the caller gives it. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__series_list_add_one(struct series_list *list,
                                                          struct tide_labels labels, size_t origin);
/* Sorts the series like tide_labels_cmp(), and keeps each once. None can be added afterwards.
 * Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__series_list_sort(struct series_list *list);
/* Returns the number that series i of a sorted list had in its set. */
size_t tide__series_list_origin(const struct series_list *list, size_t i);
/* Gets its labels, which are valid until the next call. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__series_list_get(struct series_list *list, size_t i,
                                                      struct tide_labels *out);
/* Prepares a sorted list for writing. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__series_list_encode(struct series_list *list);
/* Writes series i as an object. */
void tide__series_list_write(const struct series_list *list, size_t i, struct tide_json *json);
/* Empties the list, and gives back what the call was charged for it. */
void tide__series_list_deinit(struct series_list *list);

#endif
