/* The series that exemplars belong to, identified by labels alone, so that exemplars survive when
 * the samples of their series move into blocks and the head drops the series. */
#ifndef TIDE_HEAD_EXEMPLARS_EXEMPLAR_SERIES_PRIVATE_H
#define TIDE_HEAD_EXEMPLARS_EXEMPLAR_SERIES_PRIVATE_H

#include "tide/base/map.h"
#include "tide/labels/labels.h"

/* A label name or value. Each is stored once, however many labels use it. */
struct tide__text {
    struct tide_map_node node; /* The key is the text. */
    uint32_t uses;
};

struct tide__exemplar_series {
    struct tide_map_node node;
    struct tide_hash128 identity; /* The key. */
    uint32_t refs; /* One reference for the table, and one for each reader of the labels. */
    /* This field and the next two belong to the caller; they are 0 in a new series. */
    uint32_t exemplar_count;
    uint32_t newest;
    uint32_t number;
    uint32_t label_count;
    struct tide__text *texts[]; /* Name and value of each label in turn. */
};

struct tide__exemplar_table {
    struct tide_map series, texts;
    uint64_t bytes; /* Memory of the series and texts. */
};

void tide__exemplar_table_deinit(struct tide__exemplar_table *table);
/* Returns the series with these labels, or NULL. */
struct tide__exemplar_series *tide__exemplar_series_find(const struct tide__exemplar_table *table,
                                                         struct tide_labels labels);
/* Adds a new series and copies its labels. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__exemplar_series_add(struct tide__exemplar_table *table,
                                                          struct tide_labels labels,
                                                          struct tide__exemplar_series **out);
/* Removes a series from the table and drops the table's reference. */
void tide__exemplar_series_remove(struct tide__exemplar_table *table,
                                  struct tide__exemplar_series *series);
/* Drops a reference. The last one frees the series. */
void tide__exemplar_series_unref(struct tide__exemplar_table *table,
                                 struct tide__exemplar_series *series);
/* Gets the labels. The array is in arena; the texts borrow from the series. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__exemplar_series_labels(const struct tide__exemplar_series *series, struct tide_arena *arena,
                             struct tide_labels *out);

#endif
