/* Metrics from spans. Ingesters add spans to rows of cells, and the querier merges these and turns
 * them into series. */
#ifndef TIDE_TRACEENGINE_METRICS_PRIVATE_H
#define TIDE_TRACEENGINE_METRICS_PRIVATE_H

#include "engine_private.h"

#include <math.h>

/* The last label of a row of a histogram or a quantile: its key and type, and then a double. */
#define TIDE__BUCKET_PREFIX "\x08__bucket\x04"
#define TIDE__BUCKET_BYTES (sizeof(TIDE__BUCKET_PREFIX) - 1 + 8)
/* The evaluator checks the deadline by the number of spans, so longer labels need their own check.
 */
#define TIDE__LONG_LABELS_BYTES 4096u

/* The spans of a row in one step. */
struct tide__traces_cell {
    uint64_t count; /* In the units of tide__count_of(). */
    double value;   /* Their minimum, maximum or sum, if the count is above 0. */
};

struct tide__traces_row {
    struct tide_map_node node; /* Its key is its labels. */
    struct tide__traces_cell *cells;
    uint64_t count;       /* On the querier: of all cells. */
    uint32_t value_count; /* For a total of compare(): the rows with values of its attribute. */
    size_t series;        /* On the querier: the index of the first series that is made from it. */
};

/* The range is cut into as many slots as exemplars are wanted. Each keeps the span with the lowest
 * hash, which is a uniform sample of the traces, and then of their spans, that does not depend on
 * the order of spans. */
struct tide__traces_slot {
    const struct tide__traces_row *row; /* NULL: the slot is empty. */
    uint64_t hash;
    struct tide_trace_id trace_id;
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

static inline bool tide__has_buckets(enum tide_traceql_function function)
{
    return function == TIDE_TRACEQL_QUANTILE || function == TIDE_TRACEQL_HISTOGRAM;
}

static inline bool tide__has_values(enum tide_traceql_function function)
{
    return function >= TIDE_TRACEQL_MIN && function <= TIDE_TRACEQL_AVG;
}

/* -0 is below 0. With fmin() and fmax(), the order of the spans and the processor would decide. */
static inline bool tide__is_below(double a, double b)
{
    return a < b || (a == b && signbit(a));
}

static inline void tide__row_merge(const struct tide__traces_rows *rows,
                                   struct tide__traces_row *row, size_t step,
                                   struct tide__traces_cell more)
{
    struct tide__traces_cell *cell = &row->cells[step];

    if (!tide__has_values(rows->function) || cell->count == 0)
        cell->value = more.value;
    else if (rows->function == TIDE_TRACEQL_MIN)
        cell->value = tide__is_below(more.value, cell->value) ? more.value : cell->value;
    else if (rows->function == TIDE_TRACEQL_MAX)
        cell->value = tide__is_below(cell->value, more.value) ? more.value : cell->value;
    else
        cell->value += more.value;
    cell->count += more.count;
}

/* Returns one of 2^bits slots of a cache, by Fibonacci hashing. */
static inline size_t tide__cache_slot(uint64_t key, unsigned bits)
{
    return (size_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> (64 - bits));
}

/* Returns the length of a slot. The request wants exemplars. */
static inline int64_t tide__slot_ns(const struct tide__traces_request *request)
{
    return (request->end_ns - request->start_ns - 1) / request->limit + 1;
}

static inline uint32_t tide__pair_hash(uint64_t a, uint64_t b)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15), mixed = (a * odd + b) * odd;

    return (uint32_t)((mixed ^ mixed >> 32) * odd >> 32);
}

/* Returns the least hash that a span of a trace can have. */
static inline uint64_t tide__exemplar_hash_min(struct tide_trace_id id)
{
    return (uint64_t)tide__pair_hash(id.hi, id.lo) << 32;
}

/* Spans of a trace with the same start have the same hash. */
static inline bool tide__slot_prefers(const struct tide__traces_slot *slot,
                                      const struct tide__traces_slot *offer)
{
    if (slot->row == NULL || offer->hash != slot->hash)
        return slot->row == NULL || offer->hash < slot->hash;
    return offer->row != slot->row ? tide_slice_cmp(offer->row->node.key, slot->row->node.key) < 0
                                   : tide__is_below(offer->value, slot->value);
}

static inline void tide__slot_offer(struct tide__traces_slot *slot, struct tide__traces_slot offer)
{
    offer.hash = tide__exemplar_hash_min(offer.trace_id) |
                 tide__pair_hash(offer.trace_id.lo, (uint64_t)offer.start_ns);
    if (tide__slot_prefers(slot, &offer))
        *slot = offer;
}

/* ---- metrics_compare.c. Errors: those of tide__traces_row_of(). ---- */

/* What one thread counts for compare(). */
struct tide__comparison;

/* Allocates it in the worker's memory. Returns NULL, and sets *err, on a failure. */
struct tide__comparison *tide__comparison_new(const struct tide_traceql_node *metric,
                                              struct tide__traces_worker *worker,
                                              const struct tide__traces_rows *rows,
                                              enum tide_err *err);
/* Borrows the worker's trace. `generation` is above 0, and changes whenever its epoch has ended. */
TIDE_CHECK_RESULT enum tide_err tide__comparison_load(struct tide__comparison *comparison,
                                                      const struct tide_trace *trace,
                                                      uint64_t generation);
/* Counts the fields of one of its spans. `count` is as in a cell. */
TIDE_CHECK_RESULT enum tide_err tide__comparison_add(struct tide__comparison *comparison,
                                                     uint32_t index, size_t step, uint64_t count);
/* Completes the rows unless `err` is an error, and frees what is on the heap. NULL is allowed. Sets
 * *is_partial if it has left out attributes or values. */
TIDE_CHECK_RESULT enum tide_err tide__comparison_end(struct tide__comparison *comparison,
                                                     enum tide_err err, bool *is_partial);

/* ---- metrics_rows.c ---- */

void tide__traces_pack_label(struct tide_buf *out, const struct tide_traceql_field *field,
                             struct tide_traceql_value value);
/* Finds or adds a row. Returns NULL, and sets *err, on a failure: TIDE_ERR_LIMIT,
 * TIDE_ERR_NO_MEMORY, those of tide_query_check(). */
struct tide__traces_row *tide__traces_row_of(const struct tide__traces_rows *rows,
                                             struct tide_slice labels, enum tide_err *err);
/* Sends all rows and exemplars. `record` is a buffer for reuse. Errors: those of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__traces_rows_send(const struct tide__traces_rows *rows,
                                                       struct tide_buf *record,
                                                       struct tide_record_sink sink);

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
