/* Parses TraceQL, the query language of Grafana Tempo. docs/reference/traceql.md describes it. */
#ifndef TIDE_TRACEQL_PARSE_H
#define TIDE_TRACEQL_PARSE_H

#include "tide/traceql/ast.h"

/* Longest query text in bytes. */
#define TIDE_TRACEQL_BYTES_MAX (128u << 10)
/* The most functions over time in a query. Each reads the spans once. */
#define TIDE_TRACEQL_METRICS_MAX 16u

struct tide_traceql {
    const struct tide_traceql_node *root; /* Span sets or series. */
    /* The nodes of the kind TIDE_TRACEQL_METRIC, in the order of the text. */
    const struct tide_traceql_node *metrics[TIDE_TRACEQL_METRICS_MAX];
    size_t metric_count;
    int64_t exemplars_max;                   /* From with(exemplars=…), or -1. */
    bool extrapolates;                       /* From with(extrapolate=true). */
    size_t body_bytes;                       /* The text before with(…) has this length. */
    struct tide_traceql_resource *resources; /* What tide_traceql_release() frees. */
};

/* Parses a query, checks its types, and compiles its regular expressions.
 * text    Borrowed by the tree.
 * limits  Ends the call at the query's deadline. May be NULL.
 * out     On TIDE_OK, release it with tide_traceql_release() before you free the arena. On failure
 *         it is zero.
 * diag    Receives, for example, "parse error at line 1, col 8: unexpected }, expecting a value".
 * Errors: TIDE_ERR_INVALID, also for what is not supported or too large; TIDE_ERR_NO_MEMORY; those
 * of tide_query_check(). Threads: any. */
TIDE_CHECK_RESULT enum tide_err
tide_traceql_parse(struct tide_slice text, const struct tide_query_limits *limits,
                   struct tide_arena *arena, struct tide_traceql *out, struct tide_diag *diag);
/* Frees the compiled regular expressions. A zeroed query is allowed, and so is a second call. */
void tide_traceql_release(struct tide_traceql *query);

#endif
