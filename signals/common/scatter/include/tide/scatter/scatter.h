/* Scatter and gather: runs a request where the data is, and passes the records that it yields to
 * the querier. A single process passes the same records, so it has the same results as a cluster.
 * The signal defines the content of requests and records. Threads: any. */
#ifndef TIDE_SCATTER_SCATTER_H
#define TIDE_SCATTER_SCATTER_H

#include "tide/signal/read_ops.h"

struct tide_cluster_view;

struct tide_record_sink {
    /* The record is borrowed, and may come from another process. An error ends the request. */
    enum tide_err (*take)(void *context, struct tide_slice record);
    void *context;
};

/* Passes the record in a buffer to a sink, and empties the buffer. Errors: TIDE_ERR_NO_MEMORY if an
 * append has failed; those of the sink. */
TIDE_CHECK_RESULT enum tide_err tide_record_send(struct tide_record_sink sink,
                                                 struct tide_buf *record);

/* A request for one tenant, over shards of this process. Everything is borrowed. */
struct tide_job {
    struct tide_slice tenant;
    const uint32_t *shards; /* NULL: all. */
    size_t shard_count;
    struct tide_query_limits *limits;
    struct tide_record_sink sink;
    struct tide_diag *diag;
    struct tide__lost_shards *lost; /* Private; NULL at first. */
};

struct tide_job_runner {
    /* Runs the signal's request. It may use the sink only after it has read its source without an
     * error, and only from the calling thread. */
    enum tide_err (*run)(void *context, const struct tide_job *job);
    void *context;
};

/* Runs a job. If it names shards, and one is reported as missing, it starts again without that one.
 * So the records have nothing of a shard that the querier will read again. Errors, with diag: those
 * of the runner; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_job_execute(const struct tide_job *job,
                                                 struct tide_job_runner runner);
/* For runners. Errors: TIDE_ERR_UNAVAILABLE if a shard went missing, so that the job will start
 * again. */
TIDE_CHECK_RESULT enum tide_err tide_job_check_shards(const struct tide_job *job);
/* Executes the request of another process, for tide_read_ops.open. */
TIDE_CHECK_RESULT enum tide_err tide_job_serve(const struct tide_read_request *read,
                                               struct tide_job_runner runner,
                                               struct tide_diag *diag);

/* Everything is borrowed. */
struct tide_scatter {
    struct tide_job job; /* Its tenant may be a list such as "a|b". */
    struct tide_job_runner runner;
    struct tide_cluster_view *view; /* NULL: there is no cluster, and the rest is not used. */
    uint32_t local_node;            /* The node of this process, or 0. */
    bool has_local;                 /* The runner reads the shards of that node. */
    bool leaders_only;              /* No other replica may run the job. */
    enum tide_signal_id signal;
    const uint32_t *key;     /* Unless it is NULL, only the shard that owns this key is read. */
    struct tide_slice query; /* The signal's fields of a read.Request, encoded. */
};

/* Runs a job for each tenant, in this process or on a replica of each shard. The sink gets the
 * records in the calling thread. Errors: those of tide_job_execute() and tide_read_fanout_run(). */
TIDE_CHECK_RESULT enum tide_err tide_scatter_run(const struct tide_scatter *scatter);

#endif
