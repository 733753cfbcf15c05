#include "row_stats_private.h"

#include "tide/base/clock.h"

/* Returns the node of an entry, or NULL if the entry is that of the consumer or of a matrix. */
static struct tide_node_stats *node_of(const struct tide__stream *stream, size_t entry)
{
    const struct tide_expr *expr = NULL;

    if (entry == 0 && stream->node != NULL)
        expr = stream->node->expr;
    else if (entry > 0 && entry <= stream->op_count)
        expr = stream->ops[entry - 1].expr;
    return expr == NULL ? NULL : &stream->eval->stats->nodes[expr->id];
}

enum tide_err tide__stream_stats_begin(struct tide__stream *stream)
{
    struct tide__eval *eval = stream->eval;
    struct tide__sample_stats *counts;
    enum tide_err err;

    /* A node counts even if the stream has no series. */
    for (size_t i = 0; eval->stats->nodes != NULL && i <= stream->op_count; i++)
        if (node_of(stream, i) != NULL)
            node_of(stream, i)->counted = true;
    if (!eval->settings.wants_sample_stats || stream->set == NULL)
        return TIDE_OK;
    err = tide__sample_stats_get(eval, tide__node_key(stream->node, stream->grid),
                                 stream->grid->step_count, &counts);
    if (err != TIDE_OK)
        return err;
    stream->sample_stats = counts->is_counted ? NULL : counts;
    counts->is_counted = true;
    return TIDE_OK;
}

enum tide_err tide__row_stats_begin(struct tide__row_stats *stats,
                                    const struct tide__stream *stream,
                                    struct tide_query_memory *memory)
{
    enum tide_err err = TIDE_OK;

    stats->counts_nodes = stream->eval->stats->nodes != NULL;
    if (stats->counts_nodes)
        stats->since_ns = tide_clock_mono_ns();
    if (stream->sample_stats != NULL)
        stats->loaded =
            tide_query_memory_calloc(memory, stream->grid->step_count, sizeof(uint64_t), &err);
    return err;
}

void tide__row_stats_read(struct tide__row_stats *stats, const struct tide_batch *batch)
{
    if (stats->counts_nodes)
        tide__node_stats_add_batch(&stats->nodes[0], batch);
}

void tide__row_stats_windows(struct tide__row_stats *stats, const struct tide__windows *windows,
                             const struct tide_histogram *const *histograms)
{
    uint64_t size = 0;

    for (size_t s = 0, lo = 0, hi = 0; s < windows->step_count; s++) {
        if (histograms == NULL) {
            size = windows->hi[s] - windows->lo[s];
        } else {
            while (hi < windows->hi[s])
                size += tide__sample_size(histograms[hi++]);
            while (lo < windows->lo[s])
                size -= tide__sample_size(histograms[lo++]);
        }
        stats->loaded[windows->first_step + s] += size;
    }
}

void tide__row_stats_points(struct tide__row_stats *stats, const struct tide__segment *row)
{
    for (size_t s = 0; s < row->count; s++)
        if (tide__bit(row->present, s))
            stats->loaded[row->first + s] +=
                tide__sample_size(row->histograms == NULL ? NULL : row->histograms[s]);
}

void tide__row_stats_time(struct tide__row_stats *stats, size_t entry)
{
    const int64_t now_ns = tide_clock_mono_ns();

    stats->nodes[entry].own_ns += now_ns - stats->since_ns;
    stats->since_ns = now_ns;
}

void tide__row_stats_row(struct tide__row_stats *stats, size_t entry,
                         const struct tide__segment *row)
{
    tide__row_stats_time(stats, entry);
    stats->nodes[entry].series += tide__segment_has_points(row);
}

void tide__row_stats_end(struct tide__row_stats *stats, const struct tide__stream *stream,
                         struct tide_node_stats *consumer)
{
    for (size_t s = 0; stats->loaded != NULL && s < stream->grid->step_count; s++)
        stream->sample_stats->loaded[s] += stats->loaded[s];
    if (!stats->counts_nodes)
        return;
    tide__row_stats_time(stats, stream->op_count + 1);
    for (size_t i = 0; i < stream->op_count + 2; i++) {
        struct tide_node_stats *node = node_of(stream, i);

        tide__node_stats_add(node == NULL ? consumer : node, &stats->nodes[i]);
    }
}
