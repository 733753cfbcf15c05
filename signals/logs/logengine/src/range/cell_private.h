/* The partial aggregate of one series in one pane. Merging cells in any order gives the same
 * bits. */
#ifndef TIDE_LOGENGINE_RANGE_CELL_PRIVATE_H
#define TIDE_LOGENGINE_RANGE_CELL_PRIVATE_H

#include "tide/logql/ast.h"
#include "tide/promql/exact_sum.h"
#include "tide/signal/query_memory.h"

/* What a cell keeps beside its count. */
enum tide__state {
    TIDE__STATE_COUNT,
    TIDE__STATE_BYTES,
    TIDE__STATE_MIN,
    TIDE__STATE_MAX,
    TIDE__STATE_SUM,
    TIDE__STATE_SQUARES, /* The sum, and the sum of the squares. */
    TIDE__STATE_FIRST,
    TIDE__STATE_LAST,
    TIDE__STATE_VALUES, /* All values, in no order. */
    TIDE__STATE_SAMPLES /* All samples, in no order. */
};
enum tide__state tide__state_of(const struct tide_logql_range *range);

/* The value of an entry. The other members order the entries. */
struct tide__sample {
    double value;
    int64_t time_ns;
    uint64_t stream; /* The fingerprint of its labels. */
    uint64_t sequence, row;
};
/* Compares two samples for qsort(). */
int tide__samples_compare(const void *a, const void *b);
static inline bool tide__state_is_ordered(enum tide__state state)
{
    return state == TIDE__STATE_FIRST || state == TIDE__STATE_LAST || state == TIDE__STATE_SAMPLES;
}
static inline bool tide__state_is_list(enum tide__state state)
{
    return state >= TIDE__STATE_VALUES;
}

struct tide__cell {
    uint32_t pane;
    uint32_t capacity; /* Only a list has a capacity. */
    uint64_t count;    /* Entries. */
    union {
        uint64_t bytes;
        double extreme;
        struct tide_exact *sums;   /* One or two, in the arena. */
        struct tide__sample *edge; /* In the arena. */
        void *list;                /* This is an array of doubles or samples, on the heap. */
    } u;
};

/* Errors of the functions below: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */

TIDE_CHECK_RESULT enum tide_err tide__cell_init(struct tide__cell *cell, enum tide__state state,
                                                struct tide_query_memory *memory);
void tide__cell_deinit(struct tide__cell *cell, enum tide__state state,
                       struct tide_query_memory *memory);
/* Adds an entry. The value of TIDE__STATE_BYTES is the length of the line. */
TIDE_CHECK_RESULT enum tide_err tide__cell_add(struct tide__cell *cell, enum tide__state state,
                                               const struct tide__sample *sample,
                                               struct tide_query_memory *memory);
/* These two are not for lists. */
void tide__cell_clear(struct tide__cell *cell, enum tide__state state);
TIDE_CHECK_RESULT enum tide_err tide__cell_merge(struct tide__cell *cell, enum tide__state state,
                                                 const struct tide__cell *other);

/* Appends the entries from number `from` on, and returns how many. A long list takes several calls.
 */
uint64_t tide__cell_write(const struct tide__cell *cell, enum tide__state state, uint64_t from,
                          struct tide_buf *out);
/* Adds what one call has written; only skips it if cell is NULL. Corrupt bytes make `in` fail or
 * change the value. */
TIDE_CHECK_RESULT enum tide_err tide__cell_read(struct tide__cell *cell, enum tide__state state,
                                                struct tide_reader *in,
                                                struct tide_query_memory *memory);

#endif
