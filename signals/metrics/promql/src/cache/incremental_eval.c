/* Evaluates a node only at those steps whose samples have changed since its result was cached.
 *
 * 1. The current epoch ends (tide/signal/changes.h). Changes that the evaluation does not see
 *    belong to a later epoch, so the result will be valid for this one.
 * 2. The source reports which time ranges have changed since the epoch of the cached result, and
 *    tide_promql_sample_range() gives the steps that depend on them.
 * 3. These steps and new ones are evaluated, and merged with the cached states of all others.
 * 4. The states of all steps replace those in the cache.
 *
 * Annotations do not say at which steps they arose. So they are cached together with one step that
 * produces all of them on its own. If that step is still valid, a later query has these
 * annotations. If it is not, or if other annotations arise, all steps are evaluated. */
#include "incremental_eval_private.h"

#include "context/interval_private.h"
#include "matrix/matrix_sparse_private.h"
#include "results_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/metrics.h"
#include "tide/labels/policy.h"
#include "tide/promql/sample_range.h"

TIDE_COUNTER(steps_computed, "tide_promql_cache_miss_steps_total", "",
             "Steps of cacheable queries and subqueries not found in the results cache.");
TIDE_COUNTER(steps_reused, "tide_promql_cache_hit_steps_total", "",
             "Steps of queries and subqueries served from the results cache.");

/* Typical size of a row's labels. */
#define LABELS_BYTES 64
/* Subqueries deeper than this within others do without earlier results. Each level evaluates a step
 * more for its annotations, and with it all levels below, so the work would double with each
 * level. */
#define DEPTH_MAX 3
/* Results for times beyond these are not cached. */
#define TIME_MS_MAX ((int64_t)1 << 60)

struct incremental {
    struct tide__execution *x;
    struct tide__eval *eval;
    struct tide__node *node;
    const struct tide_expr *aggregation; /* See partial_private.h. */
    const struct tide__grid *grid;
    struct tide_promql_sample_range needs;
    /* Annotations of other nodes. eval->annotations has those of this one. */
    struct tide__annotations annotations;
    struct tide__cached_result *old; /* NULL: every step is evaluated. */
    struct tide__cached_result *made;
    uint64_t *valid;                    /* The steps whose states are taken from `old`. */
    uint64_t series_read, samples_read; /* By the query before this node. */
    int64_t old_at;    /* The index of the first step of `old` in the grid. It may be negative. */
    bool is_too_large; /* `made` is not kept. */
};

/* ---- What is valid ---- */

/* Returns a hash of everything that the value of a step depends on, except the step and the
 * samples. The positions in the text are a part of the annotations. Queries of different length do
 * not share results, since a short one would replace the result of a long one. */
static enum tide_err key_of(const struct incremental *r, struct tide_hash128 *out)
{
    const struct tide__eval *eval = r->eval;
    const struct tide__grid *grid = r->grid;
    struct tide_buf buf = {0};
    enum tide_err err;

    tide_buf_bytes(&buf, eval->settings.tenant);
    tide_buf_u64(&buf, r->x->cache->scope);
    tide_buf_bytes(&buf, eval->settings.text);
    tide_buf_u64(&buf, r->node->hash.hi);
    tide_buf_u64(&buf, r->node->hash.lo);
    tide_buf_u64(&buf, tide__matcher_list_hash(tide__lineage_filters(r->node), 0));
    tide_buf_byte(&buf, r->aggregation != NULL);
    tide_buf_u64(&buf, (uint64_t)grid->step_ms);
    tide_buf_u64(
        &buf, (uint64_t)eval->settings.times.step_ms); /* In a subquery, step() is not its own. */
    tide_buf_u64(&buf, (uint64_t)(grid->start_ms % grid->step_ms));
    tide_buf_byte(&buf, (uint8_t)__builtin_clzll(grid->step_count));
    tide_buf_byte(&buf, eval->settings.use_start_timestamps);
    tide_buf_u32(&buf, r->x->cache->disabled_passes);
    tide_buf_u64(&buf, (uint64_t)eval->settings.lookback_ms);
    tide_buf_u64(&buf, (uint64_t)eval->settings.subquery_step_ms);
    tide_buf_u64(&buf, (uint64_t)eval->settings.resolution_max_ms);
    err = tide_buf_ok(&buf);
    if (err == TIDE_OK)
        *out = tide_hash128(tide_buf_view(&buf), 0);
    tide_buf_deinit(&buf);
    return err;
}

/* Returns the index of the first step at or after a time, or step_count. */
static size_t step_from(const struct tide__grid *grid, int64_t time_ms)
{
    const int64_t last_ms = grid->times_ms[grid->step_count - 1];

    if (time_ms <= grid->start_ms)
        return 0;
    if (time_ms > last_ms)
        return grid->step_count;
    return (size_t)((time_ms - grid->start_ms + grid->step_ms - 1) / grid->step_ms);
}

/* Implements tide_changes_sink.take. */
static void take_change(void *context, int64_t min_ms, int64_t max_ms)
{
    struct incremental *r = context;
    const struct tide__grid *grid = r->grid;
    const int64_t last_ms = grid->times_ms[grid->step_count - 1];
    size_t from = 0, end = grid->step_count;

    if (min_ms > grid->start_ms)
        from = step_from(grid, min_ms - r->needs.after_ms);
    if (max_ms < last_ms)
        end = step_from(grid, max_ms + r->needs.before_ms + 1);
    for (size_t s = from; s < end; s++)
        tide__bit_clear(r->valid, s);
}

/* Marks the steps that `old` has and whose samples have not changed. */
static enum tide_err find_valid(struct incremental *r)
{
    struct tide__eval *eval = r->eval;
    const struct tide__grid *grid = r->grid;
    const struct tide_select select = {.tenant = eval->settings.tenant,
                                       .mint_ms = grid->start_ms - r->needs.before_ms,
                                       .maxt_ms = grid->times_ms[grid->step_count - 1] +
                                                  r->needs.after_ms};
    const struct tide_changes_sink sink = {r, take_change};
    const struct tide_source *source = r->x->storage->source;

    r->old_at = (r->old->start_ms - grid->start_ms) / grid->step_ms;
    for (size_t s = 0; s < grid->step_count; s++)
        if ((int64_t)s >= r->old_at && (int64_t)s < r->old_at + (int64_t)r->old->step_count)
            tide__bit_set(r->valid, s);
    return source->changes(source->context, &select, r->old->epoch, eval->limits, &sink,
                           &eval->diag);
}

/* ---- Evaluation ---- */

/* Finds the next steps to evaluate, from `from` on. Short runs of valid steps between them are
 * evaluated as well, so that there are at most eight runs. A run has two steps or more, so that the
 * evaluator sees the distance of the steps. No two runs share a step, and a valid step follows
 * each. Returns false if there are none. */
static bool next_run(const struct incremental *r, size_t from, size_t *first, size_t *end)
{
    const size_t count = r->grid->step_count, gap_max = count / 8;

    while (from < count && tide__bit(r->valid, from))
        from++;
    if (from == count)
        return false;
    *first = from;
    *end = from + 2;
    for (size_t s = *end; s < count && s <= *end + gap_max; s++)
        if (!tide__bit(r->valid, s))
            *end = s + 1;
    if (*end > count) { /* Only the last step. The one before it is in no other run. */
        --*first;
        --*end;
    }
    return true;
}

/* A destination for the states of some steps. */
struct place {
    struct tide__partial *partial;
    size_t at;
};

static enum tide_err take_states(void *context, struct tide_slice piece)
{
    const struct place *place = context;

    return tide__partial_add(place->partial, (int64_t)place->at, piece);
}

static enum tide_err exclude_steps(void *context, struct tide_slice piece)
{
    (void)context;
    (void)piece;
    return TIDE_OK;
}

static enum tide_err eval_steps(struct incremental *r, size_t first, size_t end,
                                struct tide__partial_sink sink)
{
    enum tide_err err = tide__grid_new(r->eval, r->grid->times_ms[first], r->grid->step_ms,
                                       end - first, &r->eval->grid);

    if (err == TIDE_OK)
        err = tide__evaluate_partial(r->x, r->node, r->aggregation, sink);
    r->eval->grid = r->grid;
    return err;
}

/* Adds the valid steps of the earlier result. */
static enum tide_err add_cached(struct incremental *r, struct tide__partial *partial)
{
    enum tide_err err = TIDE_OK;

    for (size_t s = 0, end; err == TIDE_OK && s < r->grid->step_count; s = end) {
        struct tide_reader pieces = tide_reader(tide_buf_view(&r->old->pieces));

        end = s + 1;
        if (!tide__bit(r->valid, s))
            continue;
        while (end < r->grid->step_count && tide__bit(r->valid, end))
            end++;
        tide_metric_add(&steps_reused, (int64_t)(end - s));
        while (err == TIDE_OK && pieces.rest.len > 0)
            err = tide__partial_add_steps(partial, r->old_at, s, end, tide_get_bytes(&pieces));
    }
    return err;
}

/* Evaluates the steps that are not valid, and adds the others. */
static enum tide_err join(struct incremental *r, struct tide__partial *partial)
{
    enum tide_err err = TIDE_OK;

    for (size_t first, end = 0; err == TIDE_OK && next_run(r, end, &first, &end);) {
        struct place place = {partial, first};

        for (size_t s = first; s < end; s++)
            tide__bit_clear(r->valid, s);
        tide_metric_add(&steps_computed, (int64_t)(end - first));
        err = eval_steps(r, first, end, (struct tide__partial_sink){&place, take_states});
    }
    return err == TIDE_OK ? add_cached(r, partial) : err;
}

/* Makes everything be evaluated. What was read until now does not count towards the limits. */
static void drop_cached(struct incremental *r)
{
    struct tide__eval *eval = r->eval;

    tide__cached_result_unref(r->old);
    r->old = NULL;
    tide__annotations_clear(&eval->annotations);
    eval->diag.text[0] = '\0';
    atomic_store(&eval->limits->series, r->series_read);
    atomic_store(&eval->limits->samples, r->samples_read);
}

/* Returns whether the annotations of the earlier result are certainly those of its valid steps. */
static bool has_same_annotations(const struct incremental *r)
{
    const struct tide__grid *grid = r->grid;
    const int64_t step = (r->old->annotations_ms - grid->start_ms) / grid->step_ms;

    return r->old->annotations.count == 0 ||
           (step >= 0 && step < (int64_t)grid->step_count && tide__bit(r->valid, (size_t)step));
}

/* Makes the states of all steps from the cached result and an evaluation of the others. *out is
 * NULL if everything must be evaluated. */
static enum tide_err use_cached(struct incremental *r, struct tide__partial **out)
{
    struct tide__eval *eval = r->eval;
    struct tide__partial *partial = NULL;
    size_t annotation_count;
    enum tide_err err;

    *out = NULL;
    if (r->old == NULL)
        return TIDE_OK;
    err = find_valid(r);
    if (err != TIDE_OK)
        return err;
    if (!tide__any_present(r->valid, r->grid->word_count) || !has_same_annotations(r)) {
        drop_cached(r);
        return TIDE_OK;
    }
    tide__annotations_join(&eval->annotations, &r->old->annotations);
    annotation_count = eval->annotations.count;
    err = tide__partial_new(eval, r->aggregation, &partial);
    if (err == TIDE_OK)
        err = join(r, partial);
    /* If the query fails, the message must be that of a whole evaluation, which may need less
     * memory. */
    if (err == TIDE_ERR_EXECUTION || err == TIDE_ERR_LIMIT ||
        (err == TIDE_OK && eval->annotations.count != annotation_count)) {
        drop_cached(r);
        err = TIDE_OK;
    }
    if (err == TIDE_OK && r->old != NULL)
        *out = partial;
    else
        tide__partial_free(partial);
    return err;
}

/* ---- The new result ---- */

/* Returns whether states of this size have room in the cache and are worth it. A single step is
 * rarely requested again, so it is only cached if it is smaller than the samples behind it. */
static bool is_worth_it(const struct incremental *r, uint64_t bytes)
{
    const uint64_t samples = atomic_load(&r->eval->limits->samples) - r->samples_read;

    return bytes <= tide__results_cache_item_bytes_max(r->x->cache->results) &&
           (r->grid->step_count > 1 || bytes <= samples * sizeof(double));
}

static enum tide_err keep_states(void *context, struct tide_slice piece)
{
    struct incremental *r = context;

    r->is_too_large = r->is_too_large || !is_worth_it(r, r->made->pieces.len + piece.len);
    if (r->is_too_large)
        tide_buf_deinit(&r->made->pieces);
    else
        tide_buf_bytes(&r->made->pieces, piece);
    return TIDE_OK;
}

/* Finds a step that has all annotations on its own: that of the earlier result, or one in the last
 * eighth, whose samples will hardly change. Returns false if there is none. What is read for it
 * does not count towards the limits. */
static bool find_annotations_step(struct incremental *r)
{
    struct tide__eval *eval = r->eval;
    const uint64_t series = atomic_load(&eval->limits->series);
    const uint64_t samples = atomic_load(&eval->limits->samples);
    const size_t count = r->grid->step_count, step = count - 1 - count / 8;
    struct tide__annotations all;
    bool found = r->old != NULL;

    if (count == 1) {
        r->made->annotations_ms = r->grid->start_ms;
        return true;
    }
    r->made->annotations_ms = r->old == NULL ? 0 : r->old->annotations_ms;
    if (found && r->made->annotations_ms > r->grid->times_ms[count / 2])
        return true;
    tide__annotations_init(&all);
    tide__annotations_swap(&eval->annotations, &all);
    if (eval_steps(r, step, step + 1, (struct tide__partial_sink){NULL, exclude_steps}) ==
            TIDE_OK &&
        tide__annotations_equal(&eval->annotations, &all)) {
        r->made->annotations_ms = r->grid->times_ms[step];
        found = true;
    }
    tide__annotations_swap(&eval->annotations, &all);
    tide__annotations_deinit(&all);
    eval->diag.text[0] = '\0'; /* The query itself has not failed. */
    atomic_store(&eval->limits->series, series);
    atomic_store(&eval->limits->samples, samples);
    return found;
}

/* Puts the states of all steps into the cache, if that is possible. */
static void keep(struct incremental *r)
{
    struct tide__annotations *annotations = &r->eval->annotations;
    bool may_keep = !r->is_too_large && !r->x->storage->reads_downsampled &&
                    annotations->count < TIDE__ANNOTATIONS_MAX &&
                    !atomic_load_explicit(&r->x->storage->is_incomplete, memory_order_relaxed) &&
                    tide_buf_ok(&r->made->pieces) == TIDE_OK;

    if (may_keep && annotations->count > 0) {
        tide__annotations_join(&r->made->annotations, annotations);
        may_keep = r->made->annotations.count == annotations->count && find_annotations_step(r);
    }
    if (!may_keep)
        return;
    tide__results_cache_put(r->x->cache->results, r->made);
    r->made = NULL;
}

/* ---- Both ---- */

static void incremental_end(struct incremental *r)
{
    struct tide__annotations *annotations = &r->eval->annotations;

    r->x->cache->depth--;
    tide__annotations_swap(annotations, &r->annotations);
    tide__annotations_join(annotations, &r->annotations);
    tide__annotations_deinit(&r->annotations);
    tide__cached_result_unref(r->old);
    tide__cached_result_unref(r->made);
}

static enum tide_err incremental_begin(struct incremental *r)
{
    struct tide__eval *eval = r->eval;
    enum tide_err err = TIDE_OK;

    r->x->cache->depth++;
    tide__annotations_init(&r->annotations);
    tide__annotations_swap(&eval->annotations, &r->annotations);
    r->series_read = atomic_load(&eval->limits->series);
    r->samples_read = atomic_load(&eval->limits->samples);
    r->made = tide__cached_result_new();
    r->valid = tide__eval_alloc(eval, r->grid->word_count * sizeof(*r->valid));
    if (r->valid == NULL)
        err = tide__eval_no_memory(eval);
    if (r->made == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = key_of(r, &r->made->key);
    if (err != TIDE_OK) {
        incremental_end(r);
        return err;
    }
    TIDE_ASSERT(r->valid != NULL);
    memset(r->valid, 0, r->grid->word_count * sizeof(*r->valid));
    r->made->tenant = tide_hash64(tide_policy_tenant_name(eval->settings.tenant), 0);
    r->made->start_ms = r->grid->start_ms;
    r->made->step_count = r->grid->step_count;
    r->made->epoch =
        r->x->cache->epoch; /* Not a later one: the query may have kept values since. */
    r->old = tide__results_cache_get(r->x->cache->results, r->made->key);
    return TIDE_OK;
}

/* Prepares the evaluation of a node. Returns false if it cannot use the cache now. */
static bool may_use_cache(struct incremental *r, struct tide__execution *x, struct tide__node *node)
{
    const struct tide__grid *grid = x->eval->grid;

    *r = (struct incremental){.x = x, .eval = x->eval, .node = node, .grid = grid};
    /* Intervals would replace each other in the cache. */
    return x->cache->results != NULL && x->cache->depth < DEPTH_MAX &&
           x->eval->splitting.depth == 0 && grid->start_ms > -TIME_MS_MAX &&
           grid->times_ms[grid->step_count - 1] < TIME_MS_MAX &&
           tide_promql_sample_range(node->expr, x->eval->settings.lookback_ms, &r->needs);
}

static uint64_t bytes_of(const struct tide__matrix *m)
{
    return m->row_count * (LABELS_BYTES + m->step_count * sizeof(double));
}

/* Puts the value of a node into the cache. */
static enum tide_err keep_rows(struct incremental *r, const struct tide__matrix *m)
{
    const enum tide_err err = tide__partial_of_rows(m, (struct tide__partial_sink){r, keep_states});

    if (err == TIDE_OK)
        keep(r);
    return err;
}

enum tide_err tide__cache_evaluate(struct tide__execution *x, struct tide__node *node,
                                   struct tide__matrix **out)
{
    struct tide__node *input = node->inputs[0];
    struct incremental r;
    struct tide__partial *partial;
    enum tide_err err;

    /* States have no order, but the result of an instant query may have one. */
    if ((x->eval->grid->step_count == 1 && tide__is_ordered(node->expr)) ||
        !may_use_cache(&r, x, input))
        return tide__evaluate(x, input, out);
    err = incremental_begin(&r);
    if (err != TIDE_OK)
        return err;
    err = use_cached(&r, &partial);
    if (err == TIDE_OK && partial != NULL) {
        err = tide__partial_finish(partial, NULL, out);
    } else if (err == TIDE_OK) {
        tide_metric_add(&steps_computed, (int64_t)r.grid->step_count);
        err = tide__evaluate(x, input, out);
    }
    tide__partial_free(partial);
    if (err == TIDE_OK && is_worth_it(&r, bytes_of(*out))) {
        err = keep_rows(&r, *out);
        if (err != TIDE_OK)
            tide__matrix_free(*out);
    }
    incremental_end(&r);
    return err;
}

static bool has_cache(const struct tide__node *node)
{
    while (tide__is_wrapper(node) && node->op != TIDE__PLAN_CACHE)
        node = node->inputs[0];
    return node->op == TIDE__PLAN_CACHE;
}

enum tide_err tide__cache_keep(struct tide__execution *x, struct tide__node *node,
                               enum tide_err (*make)(void *context, struct tide__matrix **out),
                               void *context, struct tide__matrix **out)
{
    struct incremental r;
    struct tide__matrix *dense = NULL;
    enum tide_err err;

    if (!has_cache(node) || !may_use_cache(&r, x, node))
        return make(context, out);
    err = incremental_begin(&r);
    if (err != TIDE_OK)
        return err;
    tide__cached_result_unref(r.old);
    r.old = NULL;
    err = make(context, out);
    /* A larger result would be split again as it is read from the cache. */
    if (err == TIDE_OK && bytes_of(*out) <= tide__interval_small_bytes(x->eval) &&
        is_worth_it(&r, bytes_of(*out))) {
        err = tide__sparse_to_dense(*out, &dense);
        if (err == TIDE_OK)
            err = keep_rows(&r, dense);
        tide__matrix_free(dense);
        if (err != TIDE_OK)
            tide__matrix_free(*out);
    }
    incremental_end(&r);
    return err;
}

struct passing {
    struct incremental *r;
    struct tide__partial_sink sink;
};

/* Keeps a piece, and passes it on. */
static enum tide_err pass_states(void *context, struct tide_slice piece)
{
    const struct passing *passing = context;
    enum tide_err err = keep_states(passing->r, piece);

    return err == TIDE_OK ? passing->sink.take(passing->sink.context, piece) : err;
}

enum tide_err tide__cache_partial(struct tide__execution *x, struct tide__node *node,
                                  struct tide__partial_sink sink)
{
    const struct tide_expr *aggregation = tide__aggregation_of(node);
    struct incremental r;
    struct passing passing = {&r, sink};
    struct tide__partial *partial;
    enum tide_err err;

    if (!may_use_cache(&r, x, node))
        return tide__evaluate_partial(x, node, aggregation, sink);
    r.aggregation = aggregation;
    err = incremental_begin(&r);
    if (err != TIDE_OK)
        return err;
    err = use_cached(&r, &partial);
    sink = (struct tide__partial_sink){&passing, pass_states};
    if (err == TIDE_OK && partial != NULL) {
        err = tide__partial_write(partial, sink);
    } else if (err == TIDE_OK) {
        tide_metric_add(&steps_computed, (int64_t)r.grid->step_count);
        err = tide__evaluate_partial(x, node, aggregation, sink);
    }
    tide__partial_free(partial);
    if (err == TIDE_OK)
        keep(&r);
    incremental_end(&r);
    return err;
}
