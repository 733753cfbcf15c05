/* The querier's side of a query. */
#ifndef TIDE_TRACEENGINE_ENGINE_PRIVATE_H
#define TIDE_TRACEENGINE_ENGINE_PRIVATE_H

#include "job_private.h"

struct tide_traces_engine {
    struct tide_traces_engine_options options;
};

struct tide__traces_result {
    struct tide_traces_result base;
    struct tide_query_memory memory;     /* Holds what `base` points to, except for whole traces. */
    struct tide_traces_builder *builder; /* Holds these. NULL until there is one. */

    /* Not valid after tide__traces_end(). */
    const struct tide_traces_engine *engine;
    struct tide_slice tenant;
    struct tide_diag *diag;
    struct tide__traces_request request;
    struct tide_traceql query;
    struct tide_map table; /* Its entries are in `memory`. */
    struct tide_traces_decoder *decoder;
};

/* ---- engine.c ---- */

/* Creates a result, whose request has the parameters. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__traces_begin(const struct tide_traces_engine *engine, const struct tide_traces_params *params,
                   enum tide__traces_kind kind, struct tide_query_limits *limits,
                   struct tide__traces_result **out, struct tide_diag *diag);
/* Sets *out, or frees the result if err is an error. Returns err. */
enum tide_err tide__traces_end(struct tide__traces_result *result, enum tide_err err,
                               struct tide_traces_result **out);
/* Parses a text into result->query, in the place of an earlier one. Errors: those of
 * tide_traceql_parse(). */
TIDE_CHECK_RESULT enum tide_err tide__traces_parse(struct tide__traces_result *result,
                                                   struct tide_slice text, struct tide_diag *diag);
/* Runs result->request where the traces are, and takes the statistics itself. Errors: those of
 * tide__traces_request_check(), tide__traces_job_run() and tide_scatter_run(). */
TIDE_CHECK_RESULT enum tide_err tide__traces_fetch(struct tide__traces_result *result,
                                                   struct tide_record_sink sink);

/* ---- spans.c ---- */

/* Appends the spans of a trace. Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_TOO_LARGE for a span above the
 * limit. */
TIDE_CHECK_RESULT enum tide_err tide__traces_spans_write(struct tide__traces_worker *worker,
                                                         const struct tide_trace *trace,
                                                         struct tide_buf *out);
/* Reads them into result->builder, and adds to *is_truncated. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__traces_spans_read(struct tide__traces_result *result,
                                                        struct tide_trace_id id,
                                                        struct tide_reader *in, bool *is_truncated);

/* ---- summary.c ---- */

/* The fields that the spans of a span set list. */
#define TIDE__SHOWN_FIELDS_MAX 128u
struct tide__shown_fields {
    const struct tide_traceql_field *fields[TIDE__SHOWN_FIELDS_MAX];
    size_t count;
    uint32_t spans_per_set_max;
    bool has_more; /* The query reads more fields than these. */
};

/* Adds the fields that a query reads. */
void tide__traces_shown_fields_add(struct tide__shown_fields *shown,
                                   const struct tide_traceql_node *node);
/* Appends the summary of the worker's trace to its first buffer, and uses the second. `sets` may be
 * NULL. The caller checks the buffer and the evaluator. Returns false if it has had to leave
 * something out. */
bool tide__traces_summary_write(struct tide__traces_worker *worker, const struct tide_trace *trace,
                                const struct tide__shown_fields *shown,
                                const struct tide_traceql_set *sets);
/* Reads a summary, which borrows from the reader's bytes. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_LIMIT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__traces_summary_read(struct tide_query_memory *memory,
                                                          struct tide_reader *in,
                                                          struct tide_traces_summary *out);

/* ---- counts.c: tables that count how often each key occurs ---- */

struct tide__count {
    struct tide_map_node node;
    uint64_t count;
};

/* Counts the key in the worker's first buffer, and empties that. Errors: TIDE_ERR_LIMIT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__traces_count(struct tide__traces_worker *worker);
/* Sends the counts of all workers. Errors: those of tide_record_send(). */
TIDE_CHECK_RESULT enum tide_err tide__traces_counts_send(struct tide__traces_job *job);

/* How the querier turns counts into the items of a result. */
struct tide__count_items {
    size_t bytes_each;
    /* Reads an item from its key, and makes the reader fail if that is invalid. */
    void (*read)(struct tide_reader *key, uint64_t count, void *item);
    int (*compare)(const void *a, const void *b);
};

/* Fetches the counts of the request into result->table, and returns all its items, sorted. Returns
 * NULL, and sets *err, on a failure. Does nothing if *err is an error already. */
void *tide__traces_counts_fetch(struct tide__traces_result *result,
                                const struct tide__count_items *items, enum tide_err *err);

#endif
