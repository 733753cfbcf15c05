/* Collects the statistics of each node of a query: series, samples, memory and time. */
#include "stats_private.h"

#include "tide/base/clock.h"

/* Largest count that another process may send, so that sums cannot overflow. It is a week in
 * nanoseconds. */
#define COUNT_MAX (UINT64_C(604800) * 1000000000)

void tide__node_stats_add(struct tide_node_stats *to, const struct tide_node_stats *more)
{
    to->counted = to->counted || more->counted;
    to->series += more->series;
    to->samples += more->samples;
    to->bytes += more->bytes;
    /* Unsigned, because another process may send anything. */
    to->own_ns = (int64_t)((uint64_t)to->own_ns + (uint64_t)more->own_ns);
}

void tide__node_stats_add_batch(struct tide_node_stats *to, const struct tide_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        to->samples += tide_samples_all(&batch->series[i]);
        to->bytes += tide_samples_bytes(&batch->series[i]);
    }
}

/* ---- The thread that executes the plan ---- */

/* Adds the time since the last call to the current node, and continues with another one. */
static void work_on(struct tide__eval *eval, struct tide_node_stats *node)
{
    const int64_t now_ns = tide_clock_mono_ns();

    if (eval->stats->node != NULL)
        eval->stats->node->own_ns += now_ns - eval->stats->node_since_ns;
    eval->stats->node_since_ns = now_ns;
    eval->stats->node = node;
}

enum tide_err tide__node_stats_begin(struct tide__eval *eval, const struct tide__plan *plan)
{
    const size_t bytes = eval->stats->node_count * sizeof(*eval->stats->nodes);

    eval->stats->nodes = tide__eval_alloc(eval, bytes);
    if (eval->stats->nodes == NULL)
        return tide__eval_no_memory(eval);
    memset(eval->stats->nodes, 0, bytes);
    /* Work that belongs to no node, such as sorting the result, counts for the root. */
    (void)tide__node_enter(eval, plan->root->expr);
    return TIDE_OK;
}

struct tide_node_stats *tide__node_enter(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_node_stats *before = eval->stats->node;

    if (eval->stats->nodes == NULL)
        return NULL;
    work_on(eval, expr == NULL ? NULL : &eval->stats->nodes[expr->id]);
    return before;
}

void tide__node_leave(struct tide__eval *eval, struct tide_node_stats *before)
{
    if (eval->stats->nodes != NULL)
        work_on(eval, before);
}

void tide__node_series(struct tide__eval *eval, const struct tide_expr *expr,
                       const struct tide__matrix *m)
{
    struct tide_node_stats *node;

    if (eval->stats->nodes == NULL)
        return;
    node = &eval->stats->nodes[expr->id];
    node->counted = true;
    node->series = 0;
    for (size_t i = 0; i < m->row_count; i++)
        node->series += m->is_sparse || tide__any_present(m->rows[i].present, m->word_count);
}

void tide__node_series_clear(struct tide__eval *eval)
{
    for (uint32_t id = 0; eval->stats->nodes != NULL && id < eval->stats->node_count; id++)
        eval->stats->nodes[id].series = 0;
}

void tide__node_series_raise(struct tide__eval *eval, const struct tide_node_stats *before)
{
    for (uint32_t id = 0; eval->stats->nodes != NULL && id < eval->stats->node_count; id++)
        if (eval->stats->nodes[id].series < before[id].series)
            eval->stats->nodes[id].series = before[id].series;
}

uint64_t tide__node_bytes(const struct tide__eval *eval)
{
    uint64_t bytes = 0;

    for (uint32_t id = 0; eval->stats->nodes != NULL && id < eval->stats->node_count; id++)
        bytes += eval->stats->nodes[id].bytes;
    return bytes;
}

void tide__node_samples(struct tide__eval *eval, const struct tide_expr *expr, size_t series_count,
                        const struct tide_batch *batch)
{
    struct tide_node_stats *node;

    if (eval->stats->nodes == NULL)
        return;
    node = &eval->stats->nodes[expr->id];
    node->counted = true;
    node->series = series_count;
    tide__node_stats_add_batch(node, batch);
}

/* ---- Between processes ---- */

void tide__node_stats_write(const struct tide__eval *eval, const struct tide__plan *plan,
                            struct tide_buf *out)
{
    for (uint32_t id = 0; id < eval->stats->node_count; id++) {
        const struct tide_node_stats *node = &eval->stats->nodes[id];

        if (!node->counted && node->own_ns == 0)
            continue;
        tide_buf_uvarint(out, id);
        tide_buf_u64(out, plan->nodes[id].hash.lo);
        tide_buf_byte(out, node->counted);
        tide_buf_uvarint(out, node->series);
        tide_buf_uvarint(out, node->samples);
        tide_buf_uvarint(out, node->bytes);
        tide_buf_uvarint(out, (uint64_t)node->own_ns);
    }
}

enum tide_err tide__node_stats_take(struct tide__eval *eval, const struct tide__plan *plan,
                                    struct tide_reader *r)
{
    while (eval->stats->nodes != NULL && !r->failed && r->rest.len > 0) {
        const uint64_t id = tide_get_uvarint(r), hash = tide_get_u64(r);
        const struct tide_node_stats more = {
            .counted = tide_get_kind(r, 1) == 1,
            .series = tide_get_uvarint_max(r, COUNT_MAX),
            .samples = tide_get_uvarint_max(r, COUNT_MAX),
            .bytes = tide_get_uvarint_max(r, COUNT_MAX),
            .own_ns = (int64_t)tide_get_uvarint_max(r, COUNT_MAX),
        };

        /* Another version may number the nodes differently. */
        if (!r->failed && id < eval->stats->node_count && plan->nodes[id].hash.lo == hash)
            tide__node_stats_add(&eval->stats->nodes[id], &more);
    }
    return r->failed ? TIDE_ERR_CORRUPT : TIDE_OK;
}
