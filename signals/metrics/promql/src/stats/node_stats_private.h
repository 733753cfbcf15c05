/* Measures what each node of a query takes: the series of its value, the samples that it reads, and
 * the time of all threads that work on it. Does nothing unless the query requests it. */
#ifndef TIDE_PROMQL_STATS_NODE_STATS_PRIVATE_H
#define TIDE_PROMQL_STATS_NODE_STATS_PRIVATE_H

#include "stream/stream_private.h"

/* ---- The thread that walks over the tree ---- */

/* Counts the nodes of a query from now on. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__node_stats_begin(struct tide__eval *eval);

/* Begins to work on a node, whose time counts until another one begins. With NULL, the time counts
 * for no node, because other threads or processes do the work. Returns what tide__node_leave()
 * needs. */
struct tide_node_stats *tide__node_enter(struct tide__eval *eval, const struct tide_expr *expr);
/* Continues the work on the node before. */
void tide__node_leave(struct tide__eval *eval, struct tide_node_stats *before);
/* Counts the series of a node's value. */
void tide__node_series(struct tide__eval *eval, const struct tide_expr *expr,
                       const struct tide__matrix *m);
/* Surround an interval, so that each node has the most series of one interval. `before` has the
 * counts of all nodes before the first call. */
void tide__node_series_clear(struct tide__eval *eval);
void tide__node_series_raise(struct tide__eval *eval, const struct tide_node_stats *before);
/* Returns the memory of all samples that the nodes have read. */
uint64_t tide__node_bytes(const struct tide__eval *eval);
/* Counts the samples of a range selector that is the whole query. */
void tide__node_samples(struct tide__eval *eval, const struct tide_expr *expr, size_t series_count,
                        const struct tide_batch *batch);

/* ---- Threads that compute the rows of a stream ---- */

/* The counts of one thread. [0] is for the node that reads the samples, the next ones are for the
 * operations, and the one after the last operation is for the consumer of the rows. */
struct tide__row_stats {
    bool counts;
    int64_t since_ns; /* The time until then has been counted. */
    struct tide_node_stats nodes[TIDE__STREAM_OPS_MAX + 2];
};
void tide__row_stats_begin(struct tide__row_stats *stats, const struct tide__eval *eval);
/* Counts the samples of a read. */
void tide__row_stats_read(struct tide__row_stats *stats, const struct tide_batch *batch);
/* Adds the time since the last call to an entry. */
void tide__row_stats_time(struct tide__row_stats *stats, size_t entry);
/* Does the same, and counts a row. */
void tide__row_stats_row(struct tide__row_stats *stats, size_t entry, const uint64_t *present,
                         size_t word_count);
/* Ends the work of a thread, and adds its counts to those of the query. One thread at a time may
 * call this.
 * consumer  The node that uses the rows, as tide__node_enter() has returned it. */
void tide__row_stats_end(struct tide__row_stats *stats, const struct tide__stream *stream,
                         struct tide_node_stats *consumer);
/* Marks the nodes of a stream as counted, even if it has no series. */
void tide__row_stats_mark(const struct tide__stream *stream);

/* ---- Between processes ---- */

/* Appends the counts of all nodes that took time. */
void tide__node_stats_write(const struct tide__eval *eval, struct tide_buf *out);
/* Reads them, and adds them to those of the query. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__node_stats_take(struct tide__eval *eval,
                                                      struct tide_reader *r);

#endif
