/* The encoding of pushdown requests and responses: docs/format/pushdown.md. */
#ifndef TIDE_PROMQL_PUSHDOWN_WIRE_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_WIRE_PRIVATE_H

#include "plan/plan_private.h"

#include "tide/promql/pushdown.h"

/* Maximum number of pushed-down subexpressions of one query. Further nodes are read as series. */
#define TIDE__PUSHDOWN_MAX 1000u

/* A node of the query and the steps at which it is needed. */
struct tide__pushdown_target {
    struct tide_hash128 node; /* tide__node.hash. */
    int64_t start_ms;
    int64_t step_ms;
    uint64_t step_count;
    /* The following are not in requests of TIDE__PUSHDOWN_AS_WRITTEN. */
    const struct tide__matcher_list *filters; /* For the selector at the end of its lineage. */
    struct tide_slice broadcast;              /* See broadcast_private.h. Empty if there is none. */
};

/* The first byte of a request. A new layout or a changed meaning of states gets a new version.
 * Version 4 belonged to 0.2.0. */
enum tide__pushdown_version {
    TIDE__PUSHDOWN_AS_WRITTEN = 3, /* The optimizer has not changed the plan. */
    TIDE__PUSHDOWN_BATCH = 5,      /* Several requests of the other versions. */
    TIDE__PUSHDOWN_OPTIONS = 6     /* It has the options of the planner. */
};

struct tide__pushdown_request {
    enum tide__pushdown_version version;
    /* Only TIDE__PUSHDOWN_OPTIONS sends these. Otherwise reading disables the optimizer. */
    struct tide__plan_options options;
    struct tide_engine_params params; /* The tenant is not sent. */
    int64_t subquery_step_ms;
    bool use_start_timestamps;
    /* tide_engine_options explains it. 0: the querier cannot split the steps into intervals. */
    uint64_t matrix_bytes_max;
    struct tide__pushdown_target *targets;
    size_t count;
};

/* Appends a request. Check tide_buf_ok() afterwards. */
void tide__pushdown_request_write(const struct tide__pushdown_request *request,
                                  struct tide_buf *out);
/* Reads a request, whose text is borrowed and whose targets are in `arena`. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY; TIDE_ERR_NEWER if another version has written it. */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_request_read(struct tide_slice bytes,
                                                            struct tide_arena *arena,
                                                            struct tide__pushdown_request *out);

/* Appends a batch of encoded requests. Check tide_buf_ok() afterwards. */
void tide__pushdown_batch_write(const struct tide_slice *requests, size_t count,
                                struct tide_buf *out);
/* Finds the requests of a batch, which are borrowed. *count is 0 if the bytes are no batch. Errors:
 * TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err
tide__pushdown_batch_read(struct tide_slice bytes,
                          struct tide_slice requests[TIDE_PUSHDOWN_BATCH_MAX], size_t *count);

/* ---- Responses ---- */

/* The first byte of a response. */
enum tide__pushdown_response {
    TIDE__PUSHDOWN_SUMMARY,  /* Counts of series and samples, and the annotations. */
    TIDE__PUSHDOWN_PIECE,    /* The number of a target, then a piece of its states. */
    TIDE__PUSHDOWN_USAGE,    /* The counts of a node (stats_private.h). */
    TIDE__PUSHDOWN_COST,     /* The number of a target, samples read, and nanoseconds. */
    TIDE__PUSHDOWN_NODES,    /* The costs of all nodes (stats_private.h). */
    TIDE__PUSHDOWN_TOO_LONG, /* The steps must be split: the load of the interval, or 0. */
    TIDE__PUSHDOWN_REFUTED,  /* A guard has failed: tide__guard_id(). */
    TIDE__PUSHDOWN_RESPONSES
};

/* Appends the summary of an evaluation that read `series` and `samples`. */
void tide__pushdown_summary_write(struct tide__annotations *annotations, uint64_t series,
                                  uint64_t samples, struct tide_buf *out);
/* Adds a summary, without its first byte, to the annotations and the limits of a query. Errors:
 * TIDE_ERR_CORRUPT; TIDE_ERR_LIMIT, with a message. */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_summary_take(struct tide__eval *eval,
                                                            struct tide_reader *r);

#endif
