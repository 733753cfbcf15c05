/* Timestamp columns. A column holds the scrape times of one target in one time partition, and the
 * chunks of all its series share it. Each row is a timestamp; rows rise. If several clients write
 * the same job and instance at different times, the target has one column ("track") for each. */
#ifndef TIDE_HEAD_TIMESTAMP_COLUMNS_PRIVATE_H
#define TIDE_HEAD_TIMESTAMP_COLUMNS_PRIVATE_H

#include "tide/base/search.h"
#include "tide/base/slice.h"

#define TIDE__COLUMN_NONE UINT32_MAX
/* Row numbers and counts fit into 16 bits. */
#define TIDE__COLUMN_ROWS_MAX 65535u
#define TIDE__TRACKS_MAX 4u

struct tide__column {
    int64_t start_ms; /* Start of the partition. */
    uint64_t target;  /* Hash that identifies the target; never 0. */
    /* Milliseconds from start_ms for each row, increasing. NULL while the column is regular, which
     * it is if the target is scraped on time: then row k is first + k * step. */
    uint32_t *offsets;
    uint32_t first;
    uint32_t step; /* 0 if there are fewer than two rows. */
    uint32_t count;
    uint32_t capacity;
    uint32_t id;
    /* Id of the next higher track of the same target and partition, or TIDE__COLUMN_NONE. */
    uint32_t next_track;
    uint32_t track;
    bool is_retired; /* It is no longer found, and is removed soon. */
};

/* A zeroed table is empty. */
struct tide__columns {
    struct tide__column **items; /* Indexed by id; NULL if the id is free. */
    size_t count;
    size_t capacity;
    uint32_t *free_ids;
    size_t free_count;
    size_t free_capacity;
    /* Hash table by target and start_ms. Holds the id of the lowest track, plus 1; 0 if empty. */
    uint32_t *slots;
    size_t slot_count;
    size_t slot_used;
    uint64_t bytes;
};

static inline uint32_t tide__column_offset(const struct tide__column *column, uint32_t row)
{
    return column->offsets == NULL ? column->first + row * column->step : column->offsets[row];
}

static inline int64_t tide__column_ms(const struct tide__column *column, uint32_t row)
{
    return column->start_ms + tide__column_offset(column, row);
}

/* Returns the first row, from low on, whose offset is at least offset. */
static inline uint32_t tide__column_row(const struct tide__column *column, uint32_t low,
                                        uint32_t offset)
{
    uint32_t high = column->count;

    TIDE_SEARCH(low, high, mid, tide__column_offset(column, mid) < offset);
    return low;
}

/* Returns the lowest track of a target in a partition, or NULL. The others follow through
 * next_track. They are sorted by track, so that their order does not depend on the history. */
struct tide__column *tide__columns_find(const struct tide__columns *columns, uint64_t target,
                                        int64_t start_ms);
/* Adds an empty column for a track that the target does not have in this partition.
 * Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_EXISTS. */
TIDE_CHECK_RESULT enum tide_err tide__columns_add(struct tide__columns *columns, uint64_t target,
                                                  int64_t start_ms, uint32_t track,
                                                  struct tide__column **out);
/* Appends a row. If the rows had to be moved, the caller frees *old; otherwise it is NULL.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__columns_add_row(struct tide__columns *columns,
                                                      struct tide__column *column, uint32_t offset,
                                                      void **old);
/* Retires the columns of the partitions before cut_ms. Their rows can still be read, but later
 * chunks of the same times get new columns. */
void tide__columns_retire(struct tide__columns *columns, int64_t cut_ms);
/* Removes a retired column. The caller frees *rows. Errors: TIDE_ERR_NO_MEMORY, and the column
 * stays. */
TIDE_CHECK_RESULT enum tide_err tide__columns_remove(struct tide__columns *columns, uint32_t id,
                                                     void **rows);
void tide__columns_deinit(struct tide__columns *columns);

#endif
