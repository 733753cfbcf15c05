/* A sparse table with an item for some series of a head, indexed by reference. For the applier
 * alone. */
#ifndef TIDE_INGEST_SERIES_TABLE_PRIVATE_H
#define TIDE_INGEST_SERIES_TABLE_PRIVATE_H

#include "tide/base/sparse_array.h"
#include "tide/head/head.h"

/* Describes the items of a table. Each begins with a uint32_t that is 0 if the item is unused. */
struct series_table_type {
    size_t item_bytes;
    void (*deinit)(void *item); /* NULL: items own no memory. */
    void (*write)(const void *item, struct tide_buf *out);
    /* Fills a zeroed item. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*read)(struct tide_reader *r, void *item);
};

/* A table that has only its type is empty. Adding or removing an item may move the others. */
struct series_table {
    const struct series_table_type *type;
    struct tide_sparse_array items;
};

void tide__series_table_deinit(struct series_table *table);

/* Returns the item of a series, or NULL if it has none. */
static inline void *tide__series_table_find(const struct series_table *table, uint32_t ref)
{
    void *item = tide_sparse_find(&table->items, ref, table->type->item_bytes);

    return item == NULL || *(const uint32_t *)item == 0 ? NULL : item;
}
/* Returns the first item from *ref on, and sets *ref to its series. NULL: there is none. */
void *tide__series_table_next(const struct series_table *table, uint32_t *ref);
/* Gets the item of a series, which is zeroed if it was unused. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__series_table_add(struct series_table *table, uint32_t ref,
                                                       void **out);
/* Removes the item of a series, if it has one. */
void tide__series_table_remove(struct series_table *table, uint32_t ref);
/* Removes the items of series that have left the head. */
void tide__series_table_prune(struct series_table *table, struct tide_head *head);

/* Appends the items for checkpoints and digests: docs/format/checkpoint.md. */
void tide__series_table_write(const struct series_table *table, struct tide_buf *out);
/* Reads the item of a series that has none. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__series_table_read_item(struct series_table *table,
                                                             uint32_t ref, struct tide_reader *r);
/* Fills an empty table for a head with ref_count references. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__series_table_restore(struct series_table *table, struct tide_slice bytes, uint32_t ref_count);

#endif
