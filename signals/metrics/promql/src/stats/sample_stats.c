/* Keeps the counts of the samples that the nodes of a query use. */
#include "stats_private.h"

#include "tide/base/assert.h"

/* Series after which the deadline is checked. */
#define SERIES_AT_ONCE 8192u
/* Largest count that another process may send, so that sums cannot overflow. */
#define COUNT_MAX ((uint64_t)1 << 48)

/* Prometheus takes 168 bytes and the arrays of a histogram, in units of a float with its time. */
uint64_t tide__sample_size(const struct tide_histogram *h)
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
static struct tide__sample_stats **bucket_of(const struct tide__stats *stats,
                                             struct tide_hash128 key)
{
    return &stats->buckets[key.lo % stats->node_count];
}

struct tide__sample_stats *tide__sample_stats_find_key(const struct tide__eval *eval,
                                                       struct tide_hash128 key)
{
    struct tide__sample_stats *counts =
        eval->stats->buckets == NULL ? NULL : *bucket_of(eval->stats, key);

    while (counts != NULL && !tide_hash128_eq(counts->key, key))
        counts = counts->next_in_bucket;
    return counts;
}

const struct tide__sample_stats *tide__sample_stats_find(const struct tide__eval *eval,
                                                         const struct tide__node *node,
                                                         const struct tide__grid *grid)
{
    const struct tide__sample_stats *counts =
        tide__sample_stats_find_key(eval, tide__node_key(node, grid));

    /* An ingester may have sent counts of fewer steps. */
    return counts == NULL || counts->step_count < grid->step_count ? NULL : counts;
}

static enum tide_err make_buckets(struct tide__eval *eval)
{
    struct tide__stats *stats = eval->stats;
    const size_t bytes = stats->node_count * sizeof(struct tide__sample_stats *);

    if (stats->buckets != NULL)
        return TIDE_OK;
    stats->buckets = tide__eval_alloc_lasting(eval, bytes);
    if (stats->buckets == NULL)
        return tide__eval_no_memory(eval);
    memset(stats->buckets, 0, bytes);
    return TIDE_OK;
}

enum tide_err tide__sample_stats_get(struct tide__eval *eval, struct tide_hash128 key,
                                     size_t step_count, struct tide__sample_stats **out)
{
    struct tide__stats *stats = eval->stats;
    struct tide__sample_stats *counts = tide__sample_stats_find_key(eval, key);
    uint64_t *loaded;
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
    loaded = tide__eval_alloc_lasting(eval, step_count * sizeof(*loaded));
    if (counts == NULL || loaded == NULL)
        return tide__eval_no_memory(eval);
    memset(loaded, 0, step_count * sizeof(*loaded));
    *counts = (struct tide__sample_stats){.key = key,
                                          .next = stats->samples,
                                          .next_in_bucket = *bucket_of(stats, key),
                                          .step_count = step_count,
                                          .loaded = loaded,
                                          .request = stats->request};
    stats->samples = *bucket_of(stats, key) = counts;
    *out = counts;
    return TIDE_OK;
}

enum tide_err tide__sample_stats_of_samples(struct tide__eval *eval, const struct tide__node *node,
                                            const struct tide_result_series *series, size_t count)
{
    struct tide__sample_stats *counts;
    enum tide_err err;

    if (!eval->settings.wants_sample_stats)
        return TIDE_OK;
    err = tide__sample_stats_get(eval, tide__node_key(node, eval->grid), 1, &counts);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count; i++)
        for (size_t k = 0; k < series[i].count; k++)
            if (tide_result_has(&series[i], k))
                counts->loaded[0] += tide__sample_size(
                    series[i].histograms == NULL ? NULL : series[i].histograms[k]);
    return TIDE_OK;
}

enum tide_err tide__explain_reading(struct tide__eval *eval, const struct tide__node *node,
                                    struct tide_series_set *set, int64_t mint_ms, int64_t maxt_ms)
{
    struct tide_diag diag = {""};
    struct tide__sample_stats *counts;
    struct tide_read_size all = {0};
    enum tide_err err = tide__sample_stats_get(eval, node->hash, 1, &counts);

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        count = set->count - first < SERIES_AT_ONCE ? set->count - first : SERIES_AT_ONCE;
        err = tide__eval_check(eval);
        if (err == TIDE_OK)
            err = set->ops->count == NULL
                      ? TIDE_ERR_UNSUPPORTED
                      : set->ops->count(set, first, count, mint_ms, maxt_ms, &all, &diag);
    }
    if (err == TIDE_OK && tide_query_count_samples(eval->limits, all.samples) != TIDE_OK)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "query exceeded the limit on samples");
    if (err != TIDE_OK)
        return diag.text[0] == '\0' ? err : tide__eval_fail(eval, err, "%s", diag.text);
    counts->series += set->count;
    counts->loaded[0] += all.samples;
    counts->bytes += all.bytes;
    return TIDE_OK;
}

/* ---- Intervals ---- */

/* Copies the counts of one node. Those of a step do not depend on the other steps, so intervals of
 * a subquery may overlap. */
static enum tide_err copy_counts(struct tide__eval *eval, const struct tide__node *node,
                                 const struct tide__grid *some, const struct tide__grid *all)
{
    const struct tide__sample_stats *from = tide__sample_stats_find(eval, node, some);
    const size_t at =
        all->step_count == 1 ? 0 : (size_t)((some->start_ms - all->start_ms) / all->step_ms);
    struct tide__sample_stats *to;
    enum tide_err err;

    if (from == NULL)
        return TIDE_OK;
    TIDE_ASSERT(at + some->step_count <= all->step_count);
    err = tide__sample_stats_get(eval, tide__node_key(node, all), all->step_count, &to);
    if (err != TIDE_OK || to == from)
        return err;
    memcpy(to->loaded + at, from->loaded, some->step_count * sizeof(*to->loaded));
    to->is_counted = true;
    return TIDE_OK;
}

/* Does the same for a node and those below it, on the grids that the operators use for them. */
static enum tide_err join_node(struct tide__eval *eval, const struct tide__node *node,
                               struct tide__grid some, struct tide__grid all)
{
    const struct tide__grid *outer = eval->grid, *inner[2] = {&some, &all};
    enum tide_err err = tide__is_wrapper(node) ? TIDE_OK : copy_counts(eval, node, &some, &all);

    if (node->op == TIDE__PLAN_SUBQUERY) {
        for (size_t i = 0; err == TIDE_OK && i < 2; i++) {
            eval->grid = inner[i];
            err = tide__subquery_grid(eval, &node->expr->u.subquery, &inner[i]);
        }
        eval->grid = outer;
    } else if (node->op == TIDE__PLAN_STEP_INVARIANT) {
        some.step_count = all.step_count = 1;
    }
    if (inner[0] == NULL || inner[1] == NULL)
        return err;
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
        err = join_node(eval, node->inputs[i], *inner[0], *inner[1]);
    return err;
}

enum tide_err tide__sample_stats_join(struct tide__eval *eval, const struct tide__node *node,
                                      const struct tide__grid *all)
{
    return eval->settings.wants_sample_stats ? join_node(eval, node, *eval->grid, *all) : TIDE_OK;
}

void tide__sample_stats_forget(struct tide__eval *eval, const struct tide__sample_stats *last)
{
    struct tide__stats *stats = eval->stats;

    for (; stats->samples != last; stats->samples = stats->samples->next)
        *bucket_of(stats, stats->samples->key) = stats->samples->next_in_bucket;
}

/* ---- Between processes. The message has three columns of steps and one more number, because
 * the previous release expects them. Only the first step of the last two columns has a use. ----
 */

static void write_column(uint64_t first, size_t step_count, struct tide_buf *out)
{
    for (size_t s = 0; s < step_count; s++)
        tide_buf_uvarint(out, s == 0 ? first : 0);
}

void tide__sample_stats_write(const struct tide__sample_stats *counts, struct tide_buf *out)
{
    tide_buf_u64(out, counts->key.hi);
    tide_buf_u64(out, counts->key.lo);
    tide_buf_uvarint(out, 0);
    tide_buf_uvarint(out, counts->step_count);
    for (size_t s = 0; s < counts->step_count; s++)
        tide_buf_uvarint(out, counts->loaded[s]);
    write_column(counts->series, counts->step_count, out);
    write_column(counts->bytes, counts->step_count, out);
}

/* Reads a column, and returns its first step. */
static uint64_t get_column(struct tide_reader *r, size_t step_count)
{
    const uint64_t first = tide_get_uvarint_max(r, COUNT_MAX);

    for (size_t s = 1; s < step_count; s++)
        (void)tide_get_uvarint(r);
    return first;
}

enum tide_err tide__sample_stats_take(struct tide__eval *eval, struct tide_reader *r)
{
    struct tide_hash128 key;
    struct tide__sample_stats *counts;
    size_t steps;
    enum tide_err err;

    key.hi = tide_get_u64(r);
    key.lo = tide_get_u64(r);
    (void)tide_get_uvarint(r);
    steps = tide_get_count(r, 3);
    if (r->failed || steps == 0)
        return TIDE_ERR_CORRUPT;
    err = tide__sample_stats_get(eval, key, steps, &counts);
    if (err != TIDE_OK)
        return err;
    if (counts->request != eval->stats->request) /* An equal node has been counted. */
        return TIDE_OK;
    for (size_t s = 0; s < steps; s++)
        counts->loaded[s] += tide_get_uvarint_max(r, COUNT_MAX);
    counts->series += get_column(r, steps);
    counts->bytes += get_column(r, steps);
    counts->is_counted = true;
    return tide_get_end(r);
}
