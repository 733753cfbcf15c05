/* Metrics from spans. Ingesters add spans to rows of cells, and the querier merges these and turns
 * them into series. */
#ifndef TIDE_TRACEENGINE_METRICS_PRIVATE_H
#define TIDE_TRACEENGINE_METRICS_PRIVATE_H

#include "engine_private.h"

/* The last label of a row of a histogram or a quantile: its key and type, and then a double. */
#define TIDE__BUCKET_PREFIX "\x08__bucket\x04"
#define TIDE__BUCKET_BYTES (sizeof(TIDE__BUCKET_PREFIX) - 1 + 8)

/* The spans of a row in one step. */
struct tide__traces_cell {
    uint64_t count; /* In the units of tide__count_of(). */
    double value;   /* Their minimum, maximum or sum, if the count is above 0. */
};

struct tide__traces_row {
    struct tide_map_node node; /* Its key is its labels. */
    struct tide__traces_cell *cells;
    uint64_t count;                 /* Of all cells. */
    struct tide__traces_row *total; /* For a value of compare(): the row of its attribute. */
    uint32_t value_count; /* For a total of compare(): the rows with values of its attribute. */
    size_t series;        /* On the querier: the index of the first series that is made from it. */
};

/* The range is cut into as many slots as exemplars are wanted. Each keeps the span with the lowest
 * hash, which is a uniform sample that does not depend on the order of spans. */
struct tide__traces_slot {
    const struct tide__traces_row *row; /* NULL: the slot is empty. */
    uint64_t hash;
    struct tide_trace_id trace_id;
    uint64_t span_id;
    int64_t start_ns;
    double value;
};

/* The rows of one function over time. Everything is borrowed. */
struct tide__traces_rows {
    const struct tide__traces_request *request;
    enum tide_traceql_function function;
    struct tide_query_memory *memory;
    struct tide_map *table;
    struct tide_diag *diag;
    struct tide__traces_slot *slots; /* request->limit of them, in `memory`. */
};

static inline size_t tide__step_count(const struct tide__traces_request *request)
{
    return (size_t)((request->end_ns - request->start_ns) / request->step_ns);
}

/* Returns the step of a time in the range. */
static inline size_t tide__step_of(const struct tide__traces_request *request, int64_t time_ns)
{
    return (size_t)((time_ns - request->start_ns) / request->step_ns);
}

/* Returns the number of spans that the count of a cell means. */
static inline double tide__count_of(const struct tide__traces_request *request, uint64_t count)
{
    return (double)count / (request->extrapolates ? (double)TIDE_ADJUSTED_COUNT_ONE : 1);
}

/* Returns the number of buckets for each doubling. */
static inline int tide__bucket_resolution(const struct tide__traces_rows *rows)
{
    return rows->function == TIDE_TRACEQL_QUANTILE && rows->request->fine_quantiles ? 8 : 1;
}

/* ---- metrics_rows.c ---- */

/* Implements tide_record_sink for a struct tide__traces_rows. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
enum tide_err tide__traces_rows_take(void *context, struct tide_slice record);

/* ---- metrics_series.c ---- */

struct tide__exemplar_node {
    const struct tide__exemplar_node *next;
    struct tide__traces_slot slot; /* Its row is not valid. */
};

struct tide__traces_series {
    struct tide_slice labels;                    /* Empty without a grouping. */
    double *values;                              /* One for each step. NaN: no sample. */
    const struct tide__exemplar_node *exemplars; /* By time. */
    bool has_span_values;                        /* Otherwise exemplars lie on the series. */
};

/* Sorted by labels. */
struct tide__series_list {
    struct tide__traces_series *items;
    size_t count;
};

/* Orders two struct tide__traces_series by their labels. */
int tide__traces_series_compare(const void *a, const void *b);
/* Turns rows into series, in `memory`. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY, those of
 * tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide__traces_series_of(const struct tide__traces_rows *rows,
                                                       const struct tide_traceql_node *metric,
                                                       struct tide_query_memory *memory,
                                                       struct tide__series_list *out);

#endif
