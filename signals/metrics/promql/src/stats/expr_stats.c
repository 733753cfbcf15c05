/* Collects the statistics of each node of a query: series, samples, memory and time. */
#include "node_stats_private.h"

#include "tide/base/clock.h"

/* Largest count that another process may send, so that sums cannot overflow. It is a week in
 * nanoseconds. */
#define COUNT_MAX (UINT64_C(604800) * 1000000000)

static void add(struct tide_node_stats *to, const struct tide_node_stats *more)
{
    to->counted = to->counted || more->counted;
    to->series += more->series;
    to->samples += more->samples;
    to->bytes += more->bytes;
    /* Unsigned, because another process may send anything. */
    to->own_ns = (int64_t)((uint64_t)to->own_ns + (uint64_t)more->own_ns);
}

static void samples_add(struct tide_node_stats *node, const struct tide_series_samples *samples)
{
    node->samples += tide_samples_all(samples);
    node->bytes += tide_samples_bytes(samples);
}

/* ---- The thread that walks over the tree ---- */

/* Adds the time since the last call to the current node, and continues with another one. */
static void work_on(struct tide__eval *eval, struct tide_node_stats *node)
{
    const int64_t now_ns = tide_clock_mono_ns();

    if (eval->node != NULL)
        eval->node->own_ns += now_ns - eval->node_since_ns;
    eval->node_since_ns = now_ns;
    eval->node = node;
}

enum tide_err tide__node_stats_begin(struct tide__eval *eval)
{
    const size_t bytes = eval->query.node_count * sizeof(*eval->nodes);

    eval->nodes = tide__eval_alloc(eval, bytes);
    if (eval->nodes == NULL)
        return tide__eval_no_memory(eval);
    memset(eval->nodes, 0, bytes);
    /* Work that belongs to no node, such as sorting the result, counts for the root. */
    (void)tide__node_enter(eval, tide_expr_unparen(eval->query.root));
    return TIDE_OK;
}

struct tide_node_stats *tide__node_enter(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_node_stats *before = eval->node;

    if (eval->nodes == NULL)
        return NULL;
    work_on(eval, expr == NULL ? NULL : &eval->nodes[expr->id]);
    return before;
}

void tide__node_leave(struct tide__eval *eval, struct tide_node_stats *before)
{
    if (eval->nodes != NULL)
        work_on(eval, before);
}

void tide__node_series(struct tide__eval *eval, const struct tide_expr *expr,
                       const struct tide__matrix *m)
{
    struct tide_node_stats *node;

    if (eval->nodes == NULL)
        return;
    node = &eval->nodes[expr->id];
    node->counted = true;
    node->series = 0;
    for (size_t i = 0; i < m->row_count; i++)
        node->series += m->is_sparse || tide__any_present(m->rows[i].present, m->word_count);
}

void tide__node_series_clear(struct tide__eval *eval)
{
    for (uint32_t id = 0; eval->nodes != NULL && id < eval->query.node_count; id++)
        eval->nodes[id].series = 0;
}

void tide__node_series_raise(struct tide__eval *eval, const struct tide_node_stats *before)
{
    for (uint32_t id = 0; eval->nodes != NULL && id < eval->query.node_count; id++)
        if (eval->nodes[id].series < before[id].series)
            eval->nodes[id].series = before[id].series;
}

uint64_t tide__node_bytes(const struct tide__eval *eval)
{
    uint64_t bytes = 0;

    for (uint32_t id = 0; eval->nodes != NULL && id < eval->query.node_count; id++)
        bytes += eval->nodes[id].bytes;
    return bytes;
}

void tide__node_samples(struct tide__eval *eval, const struct tide_expr *expr, size_t series_count,
                        const struct tide_batch *batch)
{
    struct tide_node_stats *node;

    if (eval->nodes == NULL)
        return;
    node = &eval->nodes[expr->id];
    node->counted = true;
    node->series = series_count;
    for (size_t i = 0; i < batch->count; i++)
        samples_add(node, &batch->series[i]);
}

/* ---- Threads that compute the rows of a stream ---- */

void tide__row_stats_begin(struct tide__row_stats *stats, const struct tide__eval *eval)
{
    stats->counts = eval->nodes != NULL;
    if (stats->counts)
        stats->since_ns = tide_clock_mono_ns();
}

void tide__row_stats_time(struct tide__row_stats *stats, size_t entry)
{
    int64_t now_ns;

    if (!stats->counts)
        return;
    now_ns = tide_clock_mono_ns();
    stats->nodes[entry].own_ns += now_ns - stats->since_ns;
    stats->since_ns = now_ns;
}

void tide__row_stats_row(struct tide__row_stats *stats, size_t entry, const uint64_t *present,
                         size_t word_count)
{
    tide__row_stats_time(stats, entry);
    if (stats->counts)
        stats->nodes[entry].series += tide__any_present(present, word_count);
}

void tide__row_stats_read(struct tide__row_stats *stats, const struct tide_batch *batch)
{
    for (size_t i = 0; stats->counts && i < batch->count; i++)
        samples_add(&stats->nodes[0], &batch->series[i]);
}

/* Returns the node of an entry, or NULL if the entry is that of the consumer or of a matrix. */
static struct tide_node_stats *node_of(const struct tide__stream *stream, size_t entry)
{
    const struct tide_expr *expr = entry == 0                  ? stream->expr
                                   : entry <= stream->op_count ? stream->ops[entry - 1].expr
                                                               : NULL;

    return expr == NULL ? NULL : &stream->eval->nodes[expr->id];
}

void tide__row_stats_end(struct tide__row_stats *stats, const struct tide__stream *stream,
                         struct tide_node_stats *consumer)
{
    tide__row_stats_time(stats, stream->op_count + 1);
    for (size_t i = 0; stats->counts && i < stream->op_count + 2; i++) {
        struct tide_node_stats *node = node_of(stream, i);

        if (node == NULL)
            node = consumer;
        add(node, &stats->nodes[i]);
    }
}

void tide__row_stats_mark(const struct tide__stream *stream)
{
    for (size_t i = 0; stream->eval->nodes != NULL && i <= stream->op_count; i++) {
        struct tide_node_stats *node = node_of(stream, i);

        if (node != NULL)
            node->counted = true;
    }
}

/* ---- Between processes ---- */

void tide__node_stats_write(const struct tide__eval *eval, struct tide_buf *out)
{
    for (uint32_t id = 0; id < eval->query.node_count; id++) {
        const struct tide_node_stats *node = &eval->nodes[id];

        if (!node->counted && node->own_ns == 0)
            continue;
        tide_buf_uvarint(out, id);
        tide_buf_u64(out, eval->hashes[id].lo);
        tide_buf_byte(out, node->counted);
        tide_buf_uvarint(out, node->series);
        tide_buf_uvarint(out, node->samples);
        tide_buf_uvarint(out, node->bytes);
        tide_buf_uvarint(out, (uint64_t)node->own_ns);
    }
}

enum tide_err tide__node_stats_take(struct tide__eval *eval, struct tide_reader *r)
{
    while (eval->nodes != NULL && !r->failed && r->rest.len > 0) {
        const uint64_t id = tide_get_uvarint(r), hash = tide_get_u64(r);
        const struct tide_node_stats more = {
            .counted = tide_get_kind(r, 1) == 1,
            .series = tide_get_uvarint_max(r, COUNT_MAX),
            .samples = tide_get_uvarint_max(r, COUNT_MAX),
            .bytes = tide_get_uvarint_max(r, COUNT_MAX),
            .own_ns = (int64_t)tide_get_uvarint_max(r, COUNT_MAX),
        };

        /* Another version may number the nodes differently. */
        if (!r->failed && id < eval->query.node_count && eval->hashes[id].lo == hash)
            add(&eval->nodes[id], &more);
    }
    return r->failed ? TIDE_ERR_CORRUPT : TIDE_OK;
}
