/* The question for parts of a query, and its answers, as bytes. docs/format/pushdown.md describes
 * them. */
#ifndef TIDE_PROMQL_PUSHDOWN_WIRE_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_WIRE_PRIVATE_H

#include "eval_private.h"

/* Most parts of one query. Further nodes are read as series. */
#define TIDE__PARTS_MAX 1000u

/* A node of the query and the steps at which it is needed. */
struct tide__part_place {
    struct tide_hash128 node; /* The hash of the subtree (struct tide__eval). */
    int64_t start_ms;
    int64_t step_ms;
    uint64_t step_count;
};

struct tide__parts_question {
    struct tide_engine_params params; /* The tenant is not sent. */
    int64_t subquery_step_ms;
    bool use_start_timestamps;
    /* tide_engine_options explains it. 0: the querier cannot split the steps into intervals. */
    uint64_t matrix_bytes_max;
    struct tide__part_place *places;
    size_t count;
    bool has_quantiles; /* A place is the aggregation quantile. Set by the sender only. */
};

/* Appends a question. Check tide_buf_ok() afterwards. */
void tide__parts_question_write(const struct tide__parts_question *question, struct tide_buf *out);
/* Reads a question, whose text is borrowed and whose places are in `arena`. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY; TIDE_ERR_NEWER if another version has written it. */
TIDE_CHECK_RESULT enum tide_err tide__parts_question_read(struct tide_slice bytes,
                                                          struct tide_arena *arena,
                                                          struct tide__parts_question *out);

/* ---- Answers ---- */

/* The first byte of an answer. */
enum tide__parts_answer {
    TIDE__PARTS_SUMMARY,  /* Counts of series and samples, and the notes. */
    TIDE__PARTS_PIECE,    /* The number of a place, then a piece of its states. */
    TIDE__PARTS_USAGE,    /* The counts of a node (sample_stats_private.h). */
    TIDE__PARTS_COST,     /* The number of a place, samples read, and nanoseconds. */
    TIDE__PARTS_NODES,    /* The costs of all nodes (node_stats_private.h). */
    TIDE__PARTS_TOO_LONG, /* The steps must be split: the load of tide__interval_too_long(). */
    TIDE__PARTS_ANSWERS
};

/* Appends the summary of an evaluation that read `series` and `samples`. */
void tide__parts_summary_write(struct tide__notes *notes, uint64_t series, uint64_t samples,
                               struct tide_buf *out);
/* Adds a summary, without its first byte, to the notes and the limits of a query. Errors:
 * TIDE_ERR_CORRUPT; TIDE_ERR_LIMIT, with a message. */
TIDE_CHECK_RESULT enum tide_err tide__parts_summary_take(struct tide__eval *eval,
                                                         struct tide_reader *r);

#endif
