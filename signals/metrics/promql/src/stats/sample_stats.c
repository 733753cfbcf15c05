#include "sample_stats_private.h"

#include "tide/base/assert.h"

/* Returns the size of a point in units of a float with its time, as Prometheus computes it: 168
 * bytes and the arrays of a histogram, in units of 16 bytes. */
static uint64_t size_of(const struct tide_histogram *h)
{
    if (h == NULL)
        return 1;
    return (168 + 8 +
            8 * ((uint64_t)h->positive_span_count + h->negative_span_count + h->positive_count +
                 h->negative_count + h->custom_count)) /
           16;
}

/* ---- The counts of a query ---- */

/* There are as many buckets as the query has nodes. */
static struct tide__sample_stats **bucket_of(const struct tide__eval *eval, struct tide_hash128 key)
{
    return &eval->sample_stats_buckets[key.lo % eval->query.node_count];
}

struct tide__sample_stats *tide__sample_stats_find_key(const struct tide__eval *eval,
                                                       struct tide_hash128 key)
{
    struct tide__sample_stats *counts =
        eval->sample_stats_buckets == NULL ? NULL : *bucket_of(eval, key);

    while (counts != NULL && !tide_hash128_eq(counts->key, key))
        counts = counts->next_in_bucket;
    return counts;
}

const struct tide__sample_stats *tide__sample_stats_find(const struct tide__eval *eval,
                                                         const struct tide_expr *expr,
                                                         const struct tide__grid *grid)
{
    const struct tide__sample_stats *counts =
        tide__sample_stats_find_key(eval, tide__node_key(eval, expr, grid));

    /* An ingester may have sent counts of fewer steps. */
    return counts == NULL || counts->step_count < grid->step_count ? NULL : counts;
}

static enum tide_err make_buckets(struct tide__eval *eval)
{
    const size_t bytes = eval->query.node_count * sizeof(struct tide__sample_stats *);

    if (eval->sample_stats_buckets != NULL)
        return TIDE_OK;
    eval->sample_stats_buckets = tide__eval_alloc_lasting(eval, bytes);
    if (eval->sample_stats_buckets == NULL)
        return tide__eval_no_memory(eval);
    memset(eval->sample_stats_buckets, 0, bytes);
    return TIDE_OK;
}

/* Lets the three arrays of a usage share `block`. */
static void arrays_set(struct tide__sample_stats *counts, uint64_t *block, size_t step_count)
{
    counts->step_count = step_count;
    counts->loaded = block;
    counts->points = block + step_count;
    counts->sizes = block + 2 * step_count;
}

enum tide_err tide__sample_stats_get(struct tide__eval *eval, struct tide_hash128 key,
                                     size_t step_count, struct tide__sample_stats **out)
{
    struct tide__sample_stats *counts = tide__sample_stats_find_key(eval, key);
    uint64_t *block;
    enum tide_err err;

    *out = counts;
    if (counts != NULL && counts->step_count != step_count)
        return tide__eval_fail(eval, TIDE_ERR_CORRUPT,
                               "an ingester sent statistics of %zu steps instead of %zu",
                               counts->step_count, step_count);
    if (counts != NULL)
        return TIDE_OK;
    err = make_buckets(eval);
    if (err != TIDE_OK)
        return err;
    counts = tide__eval_alloc_lasting(eval, sizeof(*counts));
    block = tide__eval_alloc_lasting(eval, 3 * step_count * sizeof(*block));
    if (counts == NULL || block == NULL)
        return tide__eval_no_memory(eval);
    memset(block, 0, 3 * step_count * sizeof(*block));
    *counts = (struct tide__sample_stats){.key = key,
                                          .next = eval->sample_stats,
                                          .next_in_bucket = *bucket_of(eval, key),
                                          .request = eval->pushdown_state.requests};
    arrays_set(counts, block, step_count);
    eval->sample_stats = *bucket_of(eval, key) = counts;
    *out = counts;
    return TIDE_OK;
}

/* ---- Rows of a stream ---- */

enum tide_err tide__sample_stats_begin(struct tide__stream *stream)
{
    struct tide__eval *eval = stream->eval;

    for (size_t i = 0; eval->wants_sample_stats && i <= stream->op_count; i++) {
        const struct tide_expr *expr = i == 0 ? stream->expr : stream->ops[i - 1].expr;
        struct tide__sample_stats *counts;
        enum tide_err err;

        if (expr == NULL) /* The rows of a matrix were counted before. */
            continue;
        err = tide__sample_stats_get(eval, tide__node_key(eval, expr, stream->grid),
                                     stream->grid->step_count, &counts);
        if (err != TIDE_OK)
            return err;
        stream->sample_stats[i] = counts->is_counted ? NULL : counts;
        counts->is_counted = true;
    }
    return TIDE_OK;
}

enum tide_err tide__tally_new(const struct tide__stream *stream, struct tide_query_memory *memory,
                              struct tide__sample_stats **out)
{
    const size_t count = stream->op_count + 1, steps = stream->grid->step_count;
    enum tide_err err = TIDE_OK;
    uint64_t *blocks = tide_query_memory_calloc(memory, count, 3 * steps * sizeof(*blocks), &err);

    *out = tide_query_memory_calloc(memory, count, sizeof(**out), &err);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count; i++)
        arrays_set(&(*out)[i], blocks + 3 * i * steps, steps);
    return TIDE_OK;
}

void tide__tally_windows(struct tide__sample_stats *tally, const struct tide__windows *windows,
                         const struct tide_histogram *const *histograms)
{
    uint64_t size = 0, largest = 0;

    for (size_t s = 0, lo = 0, hi = 0; s < windows->step_count; s++) {
        if (histograms == NULL) {
            size = windows->hi[s] - windows->lo[s];
        } else {
            while (hi < windows->hi[s])
                size += size_of(histograms[hi++]);
            while (lo < windows->lo[s])
                size -= size_of(histograms[lo++]);
        }
        tally->loaded[windows->first_step + s] += size;
        if (size > largest)
            largest = size;
    }
    tally->row_window = windows->first_step + windows->step_count == tally->step_count ? size : 0;
    tally->row_largest = largest;
}

void tide__tally_points(struct tide__sample_stats *tally, const struct tide__segment *segment)
{
    const struct tide_histogram *const *histograms = segment->histograms;
    uint64_t row = 0;

    for (size_t s = 0; s < segment->count; s++) {
        const uint64_t there = tide__bit(segment->present, s) ? 1 : 0;
        const uint64_t size = there != 0 && histograms != NULL ? size_of(histograms[s]) : there;

        tally->points[segment->first + s] += there;
        tally->sizes[segment->first + s] += size;
        row += size;
    }
    /* Until the last step, the points of this row were not held yet. */
    if (tally->row_largest > row && tally->row_largest - row > tally->row_window)
        tally->row_window = tally->row_largest - row;
    if (tally->row_window > tally->window)
        tally->window = tally->row_window;
    tally->row_window = tally->row_largest = 0;
}

void tide__tally_merge(const struct tide__stream *stream, const struct tide__sample_stats *tally)
{
    const bool has_windows = stream->kind == TIDE__STREAM_RANGE;

    for (size_t i = 0; i <= stream->op_count; i++) {
        struct tide__sample_stats *counts = stream->sample_stats[i];

        if (counts == NULL)
            continue;
        for (size_t s = 0; s < counts->step_count; s++) {
            counts->loaded[s] += i > 0 ? 0 : has_windows ? tally[i].loaded[s] : tally[i].sizes[s];
            counts->points[s] += tally[i].points[s];
            counts->sizes[s] += tally[i].sizes[s];
        }
        if (tally[i].window > counts->window)
            counts->window = tally[i].window;
    }
}

/* ---- Values ---- */

enum tide_err tide__sample_stats_of_value(struct tide__eval *eval, const struct tide_expr *expr,
                                          const struct tide__matrix *m)
{
    struct tide__sample_stats *counts;
    enum tide_err err;

    if (!eval->wants_sample_stats)
        return TIDE_OK;
    err = tide__sample_stats_get(eval, tide__node_key(eval, expr, eval->grid), m->step_count,
                                 &counts);
    if (err != TIDE_OK || counts->is_counted)
        return err;
    for (size_t i = 0; i < m->row_count; i++) {
        const struct tide__segment segment = tide__row_segment(&m->rows[i], m->step_count);

        tide__tally_points(counts, &segment);
    }
    counts->is_counted = true;
    return TIDE_OK;
}

enum tide_err tide__sample_stats_of_partial(struct tide__eval *eval, const struct tide_expr *expr,
                                            const struct tide__matrix *m)
{
    struct tide__sample_stats *counts =
        tide__sample_stats_find_key(eval, tide__node_key(eval, expr, eval->grid));

    if (counts != NULL) {
        memset(counts->points, 0,
               2 * counts->step_count * sizeof(*counts->points)); /* And sizes. */
        counts->is_counted = false;
    }
    return tide__sample_stats_of_value(eval, expr, m);
}

enum tide_err tide__sample_stats_of_samples(struct tide__eval *eval, const struct tide_expr *expr,
                                            const struct tide_result_series *series, size_t count)
{
    struct tide__sample_stats *counts;
    enum tide_err err;

    if (!eval->wants_sample_stats)
        return TIDE_OK;
    err = tide__sample_stats_get(eval, tide__node_key(eval, expr, eval->grid), 1, &counts);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count; i++)
        for (size_t k = 0; k < series[i].count; k++)
            if (tide_result_has(&series[i], k))
                counts->loaded[0] +=
                    size_of(series[i].histograms == NULL ? NULL : series[i].histograms[k]);
    counts->sizes[0] = counts->loaded[0];
    return TIDE_OK;
}

/* ---- Intervals ---- */

/* Copies the counts of one node. Those of a step do not depend on the other steps, so intervals of
 * a subquery may overlap. */
static enum tide_err copy_counts(struct tide__eval *eval, const struct tide_expr *expr,
                                 const struct tide__grid *some, const struct tide__grid *all)
{
    const struct tide__sample_stats *from = tide__sample_stats_find(eval, expr, some);
    const size_t bytes = some->step_count * sizeof(uint64_t);
    const size_t at =
        all->step_count == 1 ? 0 : (size_t)((some->start_ms - all->start_ms) / all->step_ms);
    struct tide__sample_stats *to;
    enum tide_err err;

    if (from == NULL)
        return TIDE_OK;
    TIDE_ASSERT(at + some->step_count <= all->step_count);
    err = tide__sample_stats_get(eval, tide__node_key(eval, expr, all), all->step_count, &to);
    if (err != TIDE_OK || to == from)
        return err;
    memcpy(to->loaded + at, from->loaded, bytes);
    memcpy(to->points + at, from->points, bytes);
    memcpy(to->sizes + at, from->sizes, bytes);
    if (from->window > to->window)
        to->window = from->window;
    to->is_counted = true;
    return TIDE_OK;
}

/* Does the same for a node and those below it, on the grids that the evaluator uses for them. */
static enum tide_err join_node(struct tide__eval *eval, const struct tide_expr *expr,
                               struct tide__grid some, struct tide__grid all)
{
    const struct tide__grid *outer = eval->grid, *inner[2] = {&some, &all};
    const struct tide_expr *child;
    enum tide_err err = copy_counts(eval, expr, &some, &all);

    if (expr->kind == TIDE_EXPR_SUBQUERY) {
        for (size_t i = 0; err == TIDE_OK && i < 2; i++) {
            eval->grid = inner[i];
            err = tide__subquery_grid(eval, expr, &inner[i]);
        }
        eval->grid = outer;
    } else if (err == TIDE_OK && eval->is_fixed[expr->id]) {
        some.step_count = all.step_count = 1;
        err = copy_counts(eval, expr, &some, &all);
    }
    if (inner[0] == NULL || inner[1] == NULL)
        return err;
    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
        err = join_node(eval, child, *inner[0], *inner[1]);
    return err;
}

enum tide_err tide__sample_stats_join(struct tide__eval *eval, const struct tide_expr *expr,
                                      const struct tide__grid *all)
{
    return eval->wants_sample_stats ? join_node(eval, expr, *eval->grid, *all) : TIDE_OK;
}

void tide__sample_stats_forget(struct tide__eval *eval,
                               const struct tide__sample_stats *sample_stats)
{
    for (; eval->sample_stats != sample_stats; eval->sample_stats = eval->sample_stats->next)
        *bucket_of(eval, eval->sample_stats->key) = eval->sample_stats->next_in_bucket;
}

/* ---- Between processes ---- */

void tide__sample_stats_write(const struct tide__sample_stats *counts, struct tide_buf *out)
{
    tide_buf_u64(out, counts->key.hi);
    tide_buf_u64(out, counts->key.lo);
    tide_buf_uvarint(out, counts->window);
    tide_buf_uvarint(out, counts->step_count);
    for (size_t i = 0; i < 3 * counts->step_count; i++)
        tide_buf_uvarint(out, counts->loaded[i]);
}

enum tide_err tide__sample_stats_take(struct tide__eval *eval, struct tide_reader *r)
{
    struct tide_hash128 key;
    struct tide__sample_stats *counts;
    uint64_t window;
    size_t steps;
    enum tide_err err;

    key.hi = tide_get_u64(r);
    key.lo = tide_get_u64(r);
    window = tide_get_uvarint_max(r, INT64_MAX);
    steps = tide_get_count(r, 3);
    if (r->failed || steps == 0)
        return TIDE_ERR_CORRUPT;
    err = tide__sample_stats_get(eval, key, steps, &counts);
    if (err != TIDE_OK)
        return err;
    if (counts->step_count != steps)
        return TIDE_ERR_CORRUPT;
    if (counts->request != eval->pushdown_state.requests) /* An equal node has been counted. */
        return TIDE_OK;
    for (size_t i = 0; i < 3 * steps; i++)
        counts->loaded[i] += tide_get_uvarint_max(r, (uint64_t)1 << 48);
    if (window > counts->window)
        counts->window = window;
    counts->is_counted = true;
    return tide_get_end(r);
}
