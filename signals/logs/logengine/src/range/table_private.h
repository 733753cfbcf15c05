/* The partial result of a range aggregation: for each series, the cells of those panes in which it
 * has entries. Threads: one at a time. */
#ifndef TIDE_LOGENGINE_RANGE_TABLE_PRIVATE_H
#define TIDE_LOGENGINE_RANGE_TABLE_PRIVATE_H

#include "cell_private.h"
#include "leaf_private.h"
#include "request_private.h"

struct tide__series {
    struct tide_map_node node; /* The key is its packed labels. */
    struct tide__cell *cells;  /* Sorted by pane. */
    size_t count, capacity;
    size_t recent; /* The cell that was used last. */
};

struct tide__range_table {
    struct tide_query_memory memory;
    enum tide__state state;
    uint32_t pane_count;
    struct tide_map series;
};

#define TIDE__PANE_NONE UINT32_MAX

/* Errors of all functions: TIDE_ERR_NO_MEMORY; TIDE_ERR_LIMIT, with diag if the table has more
 * series than the query may have. */

/* Call deinit also after a failure. */
TIDE_CHECK_RESULT enum tide_err tide__range_table_init(struct tide__range_table *table,
                                                       const struct tide_logql_range *range,
                                                       const struct tide__windows *windows,
                                                       struct tide_query_limits *limits);
/* Leaves a zeroed table, for which it may be called again. */
void tide__range_table_deinit(struct tide__range_table *table);
/* Finds or adds the series with these packed labels. */
TIDE_CHECK_RESULT enum tide_err tide__range_table_series(struct tide__range_table *table,
                                                         struct tide_slice labels,
                                                         struct tide__series **out,
                                                         struct tide_diag *diag);
/* Finds or adds a cell, which is valid until the series gets another one. The caller adds an entry
 * to it. Errors: also those of tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide__range_table_cell(struct tide__range_table *table,
                                                       struct tide__series *series, uint32_t pane,
                                                       struct tide__cell **out);
/* Frees the cells of a series. */
void tide__series_clear(struct tide__range_table *table, struct tide__series *series);

/* Passes all cells to a sink as records, and frees them. Errors: also those of the sink and of
 * tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide__range_table_drain(struct tide__range_table *table,
                                                        struct tide_record_sink sink);

/* Adds records to a table. */
struct tide__merge {
    struct tide__range_table *table;
    /* For each pane of the records: its pane in the table, or TIDE__PANE_NONE to leave it out.
     * NULL: the panes are the same. */
    const uint32_t *panes;
    uint32_t pane_count;
    /* If this is not NULL, labels with empty values are removed, and it is used for the others. */
    struct tide_buf *nonempty;
    struct tide_diag *diag;
};
/* Implements tide_record_sink.take for a struct tide__merge. Errors: also TIDE_ERR_CORRUPT. */
enum tide_err tide__merge_take(void *merge, struct tide_slice record);

#endif
