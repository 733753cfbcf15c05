/* Counts the rows of a stream for the statistics of a query. Each thread has its own counts, and
 * adds them to those of the query when it is done. Does nothing unless the query requests it. */
#ifndef TIDE_PROMQL_STREAM_ROW_STATS_PRIVATE_H
#define TIDE_PROMQL_STREAM_ROW_STATS_PRIVATE_H

#include "stats/stats_private.h"
#include "stream_private.h"

struct tide__row_stats {
    uint64_t *loaded; /* By step. NULL: samples are not counted. */
    bool counts_nodes;
    int64_t since_ns; /* The time until then has been counted. */
    /* [0] is for the node that reads the samples, the next entries are for the operations, and the
     * one after the last operation is for the consumer of the rows. */
    struct tide_node_stats nodes[TIDE__STREAM_OPS_MAX + 2];
};

/* Prepares the counts of a stream's nodes before it runs. Errors: as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__stream_stats_begin(struct tide__stream *stream);

/* Begins the zeroed counts of one thread. `memory` owns them. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__row_stats_begin(struct tide__row_stats *stats,
                                                      const struct tide__stream *stream,
                                                      struct tide_query_memory *memory);
/* Counts the samples of a read. */
void tide__row_stats_read(struct tide__row_stats *stats, const struct tide_batch *batch);
/* Counts the samples in the windows of one series. histograms may be NULL. */
void tide__row_stats_windows(struct tide__row_stats *stats, const struct tide__windows *windows,
                             const struct tide_histogram *const *histograms);
/* Counts the points of one row as the samples that its steps use. */
void tide__row_stats_points(struct tide__row_stats *stats, const struct tide__segment *row);
/* Adds the time since the last call to an entry. Nodes must be counted. */
void tide__row_stats_time(struct tide__row_stats *stats, size_t entry);
/* Does the same, and counts a row. */
void tide__row_stats_row(struct tide__row_stats *stats, size_t entry,
                         const struct tide__segment *row);
/* Ends the work of a thread, and adds its counts to those of the query. One thread at a time may
 * call this.
 * consumer  The node that uses the rows, as tide__node_enter() has returned it. */
void tide__row_stats_end(struct tide__row_stats *stats, const struct tide__stream *stream,
                         struct tide_node_stats *consumer);

#endif
