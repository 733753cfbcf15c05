/* Runs a request over the traces of this process. */
#ifndef TIDE_TRACEENGINE_JOB_PRIVATE_H
#define TIDE_TRACEENGINE_JOB_PRIVATE_H

#include "request_private.h"

#include "tide/scatter/scatter.h"
#include "tide/signal/query_memory.h"
#include "tide/traceql/evaluator.h"
#include "tide/traceql/parse.h"

/* One thread of a job. It lives as long as the job. */
struct tide__traces_worker {
    struct tide_traceql_evaluator *evaluator; /* Has the current trace. */
    struct tide_query_memory memory;
    struct tide_map table; /* What the thread has found. Its entries are in `memory`. */
    void *state;           /* For the consumer, also in `memory`. */
    struct tide_buf buffers[2];
    struct tide_traces_encoder *encoder; /* NULL until it is needed. */
    struct tide_diag diag;
};

struct tide__traces_job {
    const struct tide_traces_local *local;
    const struct tide__traces_request *request;
    const struct tide_job *shared;
    struct tide_query_memory memory;
    struct tide_traceql query;
    struct tide_traces_select select;
    struct tide__traces_worker *workers;
    unsigned threads; /* The number of workers. */
    struct tide_traces_stats stats;
    bool is_partial;
};

/* A request, and the traces of this process. */
struct tide__traces_task {
    const struct tide_traces_local *local;
    const struct tide__traces_request *request;
};

/* ---- job.c ---- */

/* Implements tide_job_runner for a struct tide__traces_task. Errors, with diag: those of the public
 * functions, and of the sink. */
enum tide_err tide__traces_job_run(void *context, const struct tide_job *shared);
/* Parses the request's text into job->query. It must yield span sets. */
TIDE_CHECK_RESULT enum tide_err tide__traces_job_parse(struct tide__traces_job *job);

/* Each kind of request has one of these. job->select is complete except for its hints. */
TIDE_CHECK_RESULT enum tide_err tide__traces_job_lookup(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_search(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_operations(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_tags(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_dependencies(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_metric(struct tide__traces_job *job);
TIDE_CHECK_RESULT enum tide_err tide__traces_job_matches(struct tide__traces_job *job);

/* ---- scan.c ---- */

/* Threads: all workers of the job. */
struct tide__traces_consumer {
    enum tide_err (*take)(void *context, struct tide__traces_worker *worker,
                          const struct tide_trace *trace);
    /* Returns whether no trace that starts at this time or earlier is needed. May be NULL. */
    bool (*is_done)(void *context, int64_t bound_ns);
    void *context;
    const struct tide_traceql_node
        *query;           /* Traces that cannot match may be skipped. May be NULL. */
    unsigned columns;     /* What is needed beyond that. */
    unsigned batch_parts; /* As in the hints. */
    /* Takes traces like `take`, while the evaluator has the representatives. May be NULL. */
    enum tide_err (*take_batch)(void *context, struct tide__traces_worker *worker,
                                const struct tide_span_batch *batch);
    /* Takes the entries of the dictionaries that `dictionaries` asks for. May be NULL. */
    enum tide_err (*take_attribute)(void *context, struct tide__traces_worker *worker,
                                    enum tide_attribute_place place,
                                    const struct tide_attribute *attribute);
    struct tide_dictionary_request dictionaries;
};

/* Reads the selected traces. Errors: those of the source, of tide_query_check(), of the evaluators
 * and of the consumer. */
TIDE_CHECK_RESULT enum tide_err tide__traces_scan(struct tide__traces_job *job,
                                                  struct tide__traces_consumer consumer);
void tide__traces_stats_count(struct tide_traces_stats *stats, const struct tide_trace *trace);

static inline bool tide__starts_in(const struct tide_span *span,
                                   const struct tide_traces_select *select)
{
    return span->start_ns >= select->start_ns && span->start_ns < select->end_ns;
}

/* ---- batches.c ---- */

/* Add the parts of a batch that a field needs, or an expression, which may be NULL. Return false if
 * its value may differ within a class. */
bool tide__batch_add_field(const struct tide_traceql_field *field, unsigned *parts);
bool tide__batch_add_expression(const struct tide_traceql_node *node, unsigned *parts);

/* Returns the rows of a trace that start in the range. Starts ascend. */
static inline struct tide_batch_trace tide__batch_clip(const struct tide_span_batch *batch,
                                                       size_t index,
                                                       const struct tide_traces_select *select)
{
    struct tide_batch_trace trace = batch->traces[index];

    while (trace.first_row < trace.end_row && batch->starts_ns[trace.first_row] < select->start_ns)
        trace.first_row++;
    while (trace.first_row < trace.end_row && batch->starts_ns[trace.end_row - 1] >= select->end_ns)
        trace.end_row--;
    return trace;
}

/* ---- jaeger_filter.c ---- */

/* Builds the TraceQL of a request with a filter. Errors: TIDE_ERR_INVALID, with diag, for too many
 * tags; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__traces_jaeger_filter(const struct tide__traces_request *request, struct tide_arena *arena,
                           const struct tide_traceql_node **out, struct tide_diag *diag);

#endif
