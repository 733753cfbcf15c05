/* Runs a request over the logs of this process. */
#ifndef TIDE_LOGENGINE_JOB_PRIVATE_H
#define TIDE_LOGENGINE_JOB_PRIVATE_H

#include "request_private.h"

#include "tide/labels/policy.h"
#include "tide/logql/parse.h"
#include "tide/logql/pipeline.h"
#include "tide/scatter/scan.h"
#include "tide/signal/query_memory.h"

struct tide__job {
    const struct tide_logs_local *local;
    const struct tide__request *request;
    const struct tide_job *shared; /* The next three are its members. */
    struct tide_query_limits *limits;
    struct tide_record_sink sink;
    struct tide_diag *diag;
    struct tide_query_memory memory;
    struct tide_logql query;
    /* The request's tenant has this policy, with at most one selector. */
    struct tide_policy policy;
    struct tide_logs_select select;
    const struct tide_logql_pipeline *pipeline;
    unsigned threads;         /* From 1 to TIDE_SCAN_THREADS_MAX. */
    bool misses_late_entries; /* As in tide_logs_select. */
    struct tide_logs_stats stats;
};

/* A request, and the logs of this process. */
struct tide__task {
    const struct tide_logs_local *local;
    const struct tide__request *request; /* Its tenant and shards are taken from the job. */
};

/* Implements tide_job_runner for a struct tide__task. Errors, with diag: those of tide_logs_query()
 * and of the sink. */
enum tide_err tide__log_job_run(void *context, const struct tide_job *shared);

/* Each kind of request has one of these. job->select is complete except for its hints. */
TIDE_CHECK_RESULT enum tide_err tide__job_hits(struct tide__job *job);
TIDE_CHECK_RESULT enum tide_err tide__job_aggregate(struct tide__job *job);
TIDE_CHECK_RESULT enum tide_err tide__job_volumes(struct tide__job *job);
TIDE_CHECK_RESULT enum tide_err tide__job_labels(struct tide__job *job);
TIDE_CHECK_RESULT enum tide_err tide__job_matches(struct tide__job *job);
TIDE_CHECK_RESULT enum tide_err tide__job_patterns(struct tide__job *job);

/* Adds the label of the tenant if the request is federated. It may reset `scratch`, and use it for
 * the result. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__job_stream(const struct tide__job *job,
                                                 struct tide_arena *scratch,
                                                 struct tide_labels *stream);

/* ---- scan.c ---- */

/* Sets job->pipeline and the hints of job->select. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__scan_compile(struct tide__job *job,
                                                   const struct tide_logql_log *log,
                                                   const struct tide_logql_output *output);
/* Then applies tide_logql_pipeline_allow_groups() to these hints. */
void tide__scan_allow_groups(struct tide__job *job, bool needs_lengths);

/* One thread of a scan. */
struct tide__worker {
    unsigned slot; /* Below job->threads. */
    struct tide_logql_runner *runner;
    struct tide_buf buffers[3]; /* For the consumer, between its calls as well. */
    uint64_t matches;           /* Counted by the consumer. */
    struct tide_diag diag;
};

/* Threads: any. */
struct tide__consumer {
    enum tide_err (*take)(void *context, struct tide__worker *worker,
                          const struct tide_logs_batch *batch);
    /* Returns whether no entry at this time or beyond it is needed. May be NULL. */
    bool (*is_done)(void *context, int64_t bound_ns);
    void *context;
    /* Replaces scan->next(), and is called by one thread at a time. May be NULL. */
    enum tide_err (*next)(void *context, struct tide__worker *worker,
                          const struct tide_logs_scan *scan, struct tide_logs_part *out);
};

/* Reads the parts of job->select on several threads. Errors: those of the source, of
 * tide_query_check() and of the consumer. */
TIDE_CHECK_RESULT enum tide_err tide__scan(struct tide__job *job, struct tide__consumer consumer);

/* Returns the first row of a batch whose time is not before time_ns, or the number of rows. */
size_t tide__batch_search(const struct tide_logs_batch *batch, int64_t time_ns);

#endif
