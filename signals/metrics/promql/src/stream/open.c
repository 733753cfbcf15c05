/* Creates streams from expressions and selects their samples. */
#include "optimizer/optimizer_private.h"
#include "range_windows_private.h"
#include "split_by_interval_private.h"
#include "stats/explain_private.h"
#include "stats/node_stats_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <stdio.h>

/* Number of series in a batch. It is large enough to spread the cost of a read, and small enough
 * that a batch of long rows fits in the cache. */
#define BATCH_SERIES_MIN 32
#define BATCH_POINTS 262144
/* Assumed scrape interval, to estimate the number of samples in a series. */
#define SCRAPE_MS 15000

/* Maximum number of steps of one subquery. Its value needs at least 8 bytes for each point. */
#define SUBQUERY_STEPS_MAX (16u << 20)

static int64_t sub_sat(int64_t a, int64_t b)
{
    int64_t difference;

    if (__builtin_sub_overflow(a, b, &difference))
        return b < 0 ? INT64_MAX : INT64_MIN;
    return difference;
}

int64_t tide__shifted(const struct tide_shift *shift, int64_t time_ms)
{
    int64_t t = sub_sat(shift->at == TIDE_AT_NONE ? time_ms : shift->at_ms, shift->offset_ms);

    if (t > TIDE_TIME_MS_MAX)
        return TIDE_TIME_MS_MAX;
    return t < -TIDE_TIME_MS_MAX ? -TIDE_TIME_MS_MAX : t;
}

/* ---- Where samples come from ---- */

static bool is_same_use(struct tide_downsample_hints a, struct tide_downsample_hints b)
{
    /* Steps are evenly spaced, so the first window and their number tell all windows in a range. */
    return a.aggregates == b.aggregates && a.resolution_max_ms == b.resolution_max_ms &&
           a.need == b.need && a.window_ms == b.window_ms && a.windows.count == b.windows.count &&
           (a.windows.count == 0 || (a.windows.start_ms[0] == b.windows.start_ms[0] &&
                                     a.windows.end_ms[0] == b.windows.end_ms[0]));
}

/* Warns of each resolution that is too coarse for the windows of some series. So the warnings are
 * the same whether these series are selected together or on several ingesters. */
static void warn_resolution(struct tide__eval *eval, const struct tide_expr *selector,
                            const struct tide__set_entry *entry)
{
    const bool is_linear = entry->downsample.need == TIDE_DOWNSAMPLE_NEEDS_GROWTH ||
                           entry->downsample.need == TIDE_DOWNSAMPLE_NEEDS_SLOPES;
    char window[65], resolution[65];

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        if ((entry->too_coarse & 1u << i) == 0)
            continue;
        window[tide_duration_format(entry->downsample.window_ms, window)] = '\0';
        resolution[tide_duration_format(tide_resolutions_ms[i], resolution)] = '\0';
        /* The warning belongs to no single step, so the result is not kept. */
        eval->reads_downsampled = true;
        tide__annotate(
            eval, false, selector->pos,
            "only downsampled data with a resolution of %s is available for part of this "
            "time range; the window of %s is too short for it, so %s",
            resolution, window,
            is_linear ? "the result is interpolated" : "it is widened to whole intervals");
    }
}

/* Fails the query with an error of its source. `counted` names the limit that the source checks
 * besides that on memory, which has the same error. */
static enum tide_err source_failed(struct tide__eval *eval, enum tide_err err,
                                   const struct tide_diag *diag, const char *counted)
{
    /* The end of the query reports this limit, unless it was that of another process. */
    if (tide__is_memory_limit(eval, err) && (tide__eval_over_limit(eval) || diag->text[0] == '\0'))
        return err;
    if (diag->text[0] != '\0')
        return tide__eval_fail(eval, err, "%s", diag->text);
    return err == TIDE_ERR_LIMIT
               ? tide__eval_fail(eval, err, "query exceeded the limit on %s", counted)
               : err;
}

enum tide_err tide__select(struct tide__eval *eval, const struct tide_expr *expr, int64_t mint_ms,
                           int64_t maxt_ms, struct tide_downsample_hints downsample,
                           struct tide_series_set **out)
{
    const struct tide_selector *selector = &expr->u.selector;
    const struct tide__optimized *optimized = tide__optimized_of(eval, expr);
    struct tide__set_entry *entry;
    struct tide_hash128 key;
    struct tide_diag diag = {""};
    struct tide_select select = {
        .tenant = eval->tenant,
        .matchers = selector->matchers,
        .matcher_count = selector->matcher_count,
        .mint_ms = mint_ms,
        .maxt_ms = maxt_ms,
        .any_order = true, /* No operator depends on it. */
        .downsample = downsample,
    };
    enum tide_err err = tide__selector_hash(selector, &key);

    if (err != TIDE_OK)
        return err;
    key.hi = tide__guards_hash(optimized, key.hi);
    key.lo = tide__matcher_list_hash(optimized->filters, key.lo);
    eval->reads_downsampled = eval->reads_downsampled || downsample.resolution_max_ms > 0;
    /* Equal selectors share one selection. */
    for (entry = eval->sets; entry != NULL; entry = entry->next) {
        if (tide_hash128_eq(entry->key, key) && entry->mint_ms == mint_ms &&
            entry->maxt_ms == maxt_ms && is_same_use(entry->downsample, downsample)) {
            warn_resolution(eval, expr, entry);
            *out = entry->set;
            return TIDE_OK;
        }
    }
    entry = tide__eval_alloc(eval, sizeof(*entry));
    if (entry == NULL)
        return tide__eval_no_memory(eval);
    entry->too_coarse = 0;
    select.downsample.too_coarse = &entry->too_coarse;
    err = tide__optimized_select(eval, expr, &select, &entry->set, &diag);
    if (err != TIDE_OK)
        return source_failed(eval, err, &diag, "series");
    entry->key = key;
    entry->mint_ms = mint_ms;
    entry->maxt_ms = maxt_ms;
    entry->downsample = downsample;
    entry->next = eval->sets;
    eval->sets = entry;
    warn_resolution(eval, expr, entry);
    *out = entry->set;
    return TIDE_OK;
}

enum tide_err tide__read(struct tide__eval *eval, struct tide_series_set *set, size_t first,
                         size_t count, int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide_diag diag;
    enum tide_err err;

    diag.text[0] = '\0';
    batch->diag = &diag;
    err = set->ops->read(set, first, count, mint_ms, maxt_ms, batch);
    batch->diag = NULL;
    return err == TIDE_OK ? TIDE_OK : source_failed(eval, err, &diag, "samples");
}

/* Returns the first multiple of `step` after t. */
static int64_t multiple_after(int64_t t, int64_t step)
{
    return tide_saturating_add(tide_floor_div(t, step) * step, step);
}

/* Makes the grid of a subquery's steps in (start_ms, end_ms]. *out is NULL if there are none. */
static enum tide_err subquery_grid(struct tide__eval *eval, const struct tide_subquery *subquery,
                                   int64_t start_ms, int64_t end_ms, const struct tide__grid **out)
{
    int64_t step = subquery->step == NULL ? eval->subquery_step_ms : subquery->step_ms;
    int64_t first;
    uint64_t steps;

    TIDE_ASSERT(step > 0);
    *out = NULL;
    first = multiple_after(start_ms, step);
    if (first > end_ms || first < start_ms)
        return TIDE_OK;
    steps = (uint64_t)(end_ms - first) / (uint64_t)step + 1;
    if (steps > SUBQUERY_STEPS_MAX)
        return tide__eval_fail(eval, TIDE_ERR_EXECUTION,
                               "subquery has too many steps: %llu, at most %u are possible",
                               (unsigned long long)steps, SUBQUERY_STEPS_MAX);
    return tide__grid_new(eval, first, step, (size_t)steps, out);
}

enum tide_err tide__subquery_grid(struct tide__eval *eval, const struct tide_expr *expr,
                                  const struct tide__grid **out)
{
    const struct tide_subquery *subquery = &expr->u.subquery;
    const struct tide__grid *outer = eval->grid;

    return subquery_grid(
        eval, subquery,
        sub_sat(tide__shifted(&subquery->shift, outer->times_ms[0]), subquery->range_ms),
        tide__shifted(&subquery->shift, outer->times_ms[outer->step_count - 1]), out);
}

enum tide_err tide__subquery(struct tide__eval *eval, const struct tide_expr *expr,
                             int64_t start_ms, int64_t end_ms, const struct tide__grid **grid,
                             struct tide__matrix **out)
{
    const enum tide_err err = subquery_grid(eval, &expr->u.subquery, start_ms, end_ms, grid);

    if (err != TIDE_OK)
        return err;
    if (*grid == NULL)
        return tide__matrix_new(eval, 0, out);
    return tide__subquery_intervals(eval, expr, *grid, out);
}

/* ---- Streams ---- */

static enum tide_err stream_new(struct tide__eval *eval, enum tide__stream_kind kind,
                                struct tide__stream **out)
{
    struct tide__stream *stream = tide_mem_new(sizeof(*stream));

    if (stream == NULL)
        return TIDE_ERR_NO_MEMORY;
    stream->eval = eval;
    stream->grid = eval->grid;
    stream->kind = kind;
    stream->batch_series = TIDE__BATCH_SERIES_MAX;
    *out = stream;
    return TIDE_OK;
}

void tide__stream_close(struct tide__stream *stream)
{
    if (stream == NULL)
        return;
    if (stream->owns_rows)
        tide__matrix_free(stream->rows);
    tide__call_deinit(&stream->call);
    for (size_t i = 0; i < stream->op_count; i++)
        tide__call_deinit(&stream->ops[i].call);
    tide_mem_free(stream);
}

size_t tide__stream_samples(const struct tide__stream *stream)
{
    uint64_t samples = 0;

    if (stream->maxt_ms > stream->mint_ms)
        samples = ((uint64_t)stream->maxt_ms - (uint64_t)stream->mint_ms) / SCRAPE_MS;
    return samples > BATCH_POINTS ? BATCH_POINTS : (size_t)samples;
}

/* Returns the number of series in a batch if each has this many points. */
static size_t batch_of(size_t points)
{
    const size_t series = BATCH_POINTS / (points + 1);

    if (series > TIDE__BATCH_SERIES_MAX)
        return TIDE__BATCH_SERIES_MAX;
    return series < BATCH_SERIES_MIN ? BATCH_SERIES_MIN : series;
}

static void choose_batch(struct tide__stream *stream)
{
    const size_t steps = stream->grid->step_count, samples = tide__stream_samples(stream);

    stream->batch_series = batch_of(steps);
    stream->batch_series_min = batch_of(samples > steps ? samples : steps);
}

enum tide_err tide__stream_of(struct tide__eval *eval, struct tide__matrix *m,
                              struct tide__stream **out)
{
    enum tide_err err = stream_new(eval, TIDE__STREAM_ROWS, out);

    if (err != TIDE_OK) {
        tide__matrix_free(m);
        return err;
    }
    (*out)->rows = m;
    (*out)->owns_rows = true;
    (*out)->series_count = m->row_count;
    choose_batch(*out);
    return TIDE_OK;
}

/* Sets the windows (t - range, t] of all steps. t is the step's time with the shift applied. */
static enum tide_err set_windows(struct tide__stream *stream, const struct tide_shift *shift,
                                 int64_t range_ms)
{
    const struct tide__grid *grid = stream->grid;
    int64_t *start = tide__eval_alloc(stream->eval, 2 * grid->step_count * sizeof(*start));
    int64_t *end;

    if (start == NULL)
        return tide__eval_no_memory(stream->eval);
    end = start + grid->step_count;
    for (size_t s = 0; s < grid->step_count; s++) {
        end[s] = tide__shifted(shift, grid->times_ms[s]);
        start[s] = sub_sat(end[s], range_ms);
    }
    stream->range_ms = range_ms;
    stream->start_ms = start;
    stream->end_ms = end;
    stream->mint_ms = tide_saturating_add(start[0], 1);
    stream->maxt_ms = end[grid->step_count - 1];
    return TIDE_OK;
}

/* Selects the series of a stream. If the query is only explained, it continues as if there were
 * none. */
static enum tide_err select_series(struct tide__stream *stream, const struct tide_expr *selector)
{
    struct tide__eval *eval = stream->eval;
    enum tide_err err;

    choose_batch(stream);
    tide__edges_set(stream);
    err = tide__select(eval, selector, stream->mint_ms, stream->maxt_ms,
                       tide__downsample_hints(stream), &stream->set);

    if (err == TIDE_OK && eval->explains)
        return tide__explain_reading(eval, stream->expr, stream->set, stream->mint_ms,
                                     stream->maxt_ms);
    if (err == TIDE_OK)
        stream->series_count = stream->set->count;
    return err;
}

static enum tide_err open_selector(struct tide__eval *eval, const struct tide_expr *expr,
                                   enum tide__stream_kind kind, struct tide__stream **out)
{
    const struct tide_selector *selector = &expr->u.selector;
    struct tide__stream *stream;
    enum tide_err err = stream_new(eval, kind, &stream);

    if (err != TIDE_OK)
        return err;
    stream->expr = expr;
    stream->smoothed = selector->smoothed;
    stream->extended = selector->smoothed;
    stream->counter_pos = expr->pos;
    stream->finds_resets = kind == TIDE__STREAM_INSTANT && eval->finds_resets[expr->id];
    stream->drop_name = kind != TIDE__STREAM_INSTANT;
    err = set_windows(stream, &selector->shift, eval->lookback_ms);
    if (err == TIDE_OK && stream->smoothed)
        stream->maxt_ms = tide_saturating_add(stream->maxt_ms, eval->lookback_ms);
    if (err == TIDE_OK)
        err = select_series(stream, expr);
    if (err != TIDE_OK) {
        tide__stream_close(stream);
        return err;
    }
    *out = stream;
    return TIDE_OK;
}

enum tide_err tide__stream_times(struct tide__eval *eval, const struct tide_expr *selector,
                                 struct tide__matrix **out)
{
    struct tide__stream *stream;
    enum tide_err err = open_selector(eval, selector, TIDE__STREAM_TIMESTAMP, &stream);

    if (err != TIDE_OK)
        return err;
    stream->floats_only = true;
    return tide__stream_collect(stream, out);
}

static const struct tide_expr *range_argument(const struct tide_expr *call, size_t *index)
{
    for (size_t i = 0; i < call->u.call.arg_count; i++) {
        if (call->u.call.args[i]->type == TIDE_PROMQL_MATRIX) {
            *index = i;
            return tide_expr_unparen(call->u.call.args[i]);
        }
    }
    TIDE_ASSERT(false); /* The parser's type check excludes calls without a range vector. */
    return NULL;
}

/* Checks that the function supports the `anchored` or `smoothed` modifier of its argument. */
static enum tide_err check_extended(struct tide__eval *eval, const struct tide_selector *selector,
                                    enum tide_fn fn)
{
    const enum tide_fn_modifiers needed = selector->smoothed   ? TIDE_MODIFIERS_SMOOTHED
                                          : selector->anchored ? TIDE_MODIFIERS_ANCHORED
                                                               : TIDE_MODIFIERS_PLAIN;
    char names[256] = "";
    size_t len = 0;

    if (tide_fn_properties(fn)->modifiers >= needed)
        return TIDE_OK;
    for (enum tide_fn other = 0; other < TIDE_FN_ROWS && len < sizeof(names); other++)
        if (tide_fn_properties(other)->modifiers >= needed)
            len += (size_t)snprintf(names + len, sizeof(names) - len, "%s%s", len > 0 ? ", " : "",
                                    tide_fn_signature(other).name);
    return tide__eval_fail(
        eval, TIDE_ERR_EXECUTION, "%s modifier can only be used with: %s - not with %s",
        selector->smoothed ? "smoothed" : "anchored", names, tide_fn_signature(fn).name);
}

static enum tide_err open_range_samples(struct tide__stream *stream, const struct tide_expr *range)
{
    struct tide__eval *eval = stream->eval;
    const struct tide_expr *selector;
    enum tide_err err;

    if (range->kind == TIDE_EXPR_SUBQUERY) {
        err = set_windows(stream, &range->u.subquery.shift, range->u.subquery.range_ms);
        if (err != TIDE_OK)
            return err;
        err = tide__subquery(eval, range, stream->start_ms[0], stream->maxt_ms, &stream->rows_grid,
                             &stream->rows);
        if (err != TIDE_OK)
            return err;
        stream->owns_rows = true;
        stream->series_count = stream->rows->row_count;
        choose_batch(stream);
        return TIDE_OK;
    }
    TIDE_ASSERT(range->kind == TIDE_EXPR_MATRIX);
    selector = range->u.matrix.selector;
    err = check_extended(eval, &selector->u.selector, stream->call.expr->u.call.fn);
    if (err != TIDE_OK)
        return err;
    err = set_windows(stream, &selector->u.selector.shift, range->u.matrix.range_ms);
    if (err != TIDE_OK)
        return err;
    stream->extended = selector->u.selector.anchored || selector->u.selector.smoothed;
    if (stream->extended)
        stream->mint_ms = sub_sat(stream->mint_ms, eval->lookback_ms);
    if (selector->u.selector.smoothed)
        stream->maxt_ms = tide_saturating_add(stream->maxt_ms, eval->lookback_ms);
    stream->finds_resets = eval->finds_resets[selector->id];
    /* Sums warn about a mix of reset hints in a window. They need the sample before the window to
     * get the hint of the first histogram. */
    if (stream->finds_resets && !stream->extended &&
        tide_call_properties(stream->call.expr)->reads == TIDE_READS_SUM)
        stream->mint_ms = sub_sat(stream->mint_ms, eval->lookback_ms);
    stream->counter_one_name = selector->u.selector.name.len > 0;
    return select_series(stream, selector);
}

enum tide_err tide__stream_range(struct tide__eval *eval, const struct tide_expr *call,
                                 const struct tide__function *function, struct tide__stream **out)
{
    struct tide__stream *stream;
    size_t range_index = 0;
    const struct tide_expr *range = range_argument(call, &range_index);
    enum tide_err err = stream_new(eval, TIDE__STREAM_RANGE, &stream);

    if (err != TIDE_OK)
        return err;
    stream->expr = call;
    stream->function = function;
    stream->drop_name = tide_call_properties(call)->series != TIDE_SERIES_NAMED;
    atomic_init(&stream->counter_check, tide_call_properties(call)->notes == TIDE_NOTES_NAME);
    stream->counter_pos = call->u.call.args[range_index]->pos;
    err = tide__call_init(eval, call, true, &stream->call);
    if (err == TIDE_OK)
        err = open_range_samples(stream, range);
    if (err != TIDE_OK) {
        tide__stream_close(stream);
        return err;
    }
    *out = stream;
    return TIDE_OK;
}

enum tide_err tide__stream_operand(struct tide__eval *eval, const struct tide_expr *expr,
                                   struct tide__stream **out)
{
    struct tide__matrix *m;
    enum tide_err err;

    *out = NULL;
    expr = tide_expr_unparen(expr);
    if (!eval->is_shared[expr->id]) {
        err = tide__stream_open(eval, expr, out);
        if (err != TIDE_OK)
            return err;
        if (*out != NULL && (*out)->op_count < TIDE__STREAM_OPS_MAX)
            return TIDE_OK;
    }
    err = *out == NULL ? tide__eval_vector(eval, expr, &m) : tide__stream_collect(*out, &m);
    return err != TIDE_OK ? err : tide__stream_of(eval, m, out);
}

static enum tide_err open_map(struct tide__eval *eval, const struct tide_expr *expr,
                              const struct tide__function *function, struct tide__stream **out)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide_expr *operand = NULL;
    struct tide__row_op op = {.kind = TIDE__ROW_MAP, .expr = expr, .function = function};
    enum tide_err err;

    for (size_t i = 0; i < call->arg_count && operand == NULL; i++)
        if (call->args[i]->type == TIDE_PROMQL_VECTOR)
            operand = call->args[i];
    if (operand == NULL) {
        /* hour() and similar functions without an argument. eval_node.c evaluates them. */
        *out = NULL;
        return TIDE_OK;
    }
    err = tide__stream_operand(eval, operand, out);
    if (err != TIDE_OK)
        return err;
    err = tide__call_init(eval, expr, true, &op.call);
    if (err == TIDE_OK && function->check != NULL)
        err = function->check(&op.call);
    if (err != TIDE_OK) {
        tide__call_deinit(&op.call);
        tide__stream_close(*out);
        return err;
    }
    (*out)->ops[(*out)->op_count++] = op;
    if (tide_call_properties(expr)->series != TIDE_SERIES_NAMED)
        (*out)->drop_name = true;
    return TIDE_OK;
}

static enum tide_err open_scalar_binary(struct tide__eval *eval, const struct tide_expr *expr,
                                        struct tide__stream **out)
{
    const struct tide_binary *binary = &expr->u.binary;
    bool swapped = binary->lhs->type == TIDE_PROMQL_SCALAR;
    struct tide__row_op op = {.kind = TIDE__ROW_BINARY,
                              .pos = expr->pos,
                              .expr = expr,
                              .op = binary->op,
                              .return_bool = binary->return_bool,
                              .swapped = swapped};
    enum tide_err err = tide__eval_scalar(eval, swapped ? binary->lhs : binary->rhs, &op.scalar);

    if (err == TIDE_OK)
        err = tide__stream_operand(eval, swapped ? binary->rhs : binary->lhs, out);
    if (err != TIDE_OK)
        return err;
    (*out)->ops[(*out)->op_count++] = op;
    /* Comparisons and trim operators only select, so the metric name remains valid. */
    if (binary->op <= TIDE_OP_ATAN2 || binary->return_bool)
        (*out)->drop_name = true;
    return TIDE_OK;
}

static enum tide_err open_call(struct tide__eval *eval, const struct tide_expr *expr,
                               struct tide__stream **out)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide__function *function = tide__function(call->fn);
    const enum tide_fn_reads reads = tide_call_properties(expr)->reads;

    if (reads == TIDE_READS_SAMPLE_TIME || reads == TIDE_READS_SAMPLE_START) {
        const struct tide_expr *arg = tide_expr_unparen(call->args[0]);

        if (arg->kind == TIDE_EXPR_SELECTOR && !arg->u.selector.smoothed)
            return open_selector(
                eval, arg,
                reads == TIDE_READS_SAMPLE_TIME ? TIDE__STREAM_TIMESTAMP : TIDE__STREAM_START, out);
    }
    if (function->range != NULL)
        return tide__stream_range(eval, expr, function, out);
    if (function->map != NULL || function->of_histogram != NULL)
        return open_map(eval, expr, function, out);
    *out = NULL;
    return TIDE_OK;
}

static enum tide_err open_node(struct tide__eval *eval, const struct tide_expr *expr,
                               struct tide__stream **out)
{
    enum tide_err err;

    *out = NULL;
    /* tide__eval_vector() evaluates expressions that are the same at all steps only once. */
    if (eval->is_fixed[expr->id] && eval->grid->step_count > 1)
        return TIDE_OK;
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        return open_selector(eval, expr, TIDE__STREAM_INSTANT, out);
    case TIDE_EXPR_CALL:
        return open_call(eval, expr, out);
    case TIDE_EXPR_UNARY:
        if (!expr->u.unary.negate)
            return tide__stream_open(eval, expr->u.unary.expr, out);
        err = tide__stream_operand(eval, expr->u.unary.expr, out);
        if (err != TIDE_OK)
            return err;
        (*out)->ops[(*out)->op_count++] =
            (struct tide__row_op){.kind = TIDE__ROW_NEGATE, .expr = expr};
        (*out)->drop_name = true;
        return TIDE_OK;
    case TIDE_EXPR_BINARY:
        if (expr->type != TIDE_PROMQL_VECTOR || expr->u.binary.has_matching ||
            tide_binary_op_is_set(expr->u.binary.op))
            return TIDE_OK;
        return open_scalar_binary(eval, expr, out);
    default:
        return TIDE_OK;
    }
}

/* Merges the rows of a stream that become one when their names are removed. */
static enum tide_err merge_named(struct tide__stream **stream)
{
    struct tide__stream *s = *stream;
    const struct tide__grid *outer = s->eval->grid;
    enum tide_err err;

    s->eval->grid = s->rows_grid != NULL ? s->rows_grid : outer;
    err = tide__matrix_merge_named(&s->rows);
    s->eval->grid = outer;
    s->series_count = s->rows->row_count;
    if (err != TIDE_OK) {
        tide__stream_close(s);
        *stream = NULL;
    }
    return err;
}

enum tide_err tide__stream_open(struct tide__eval *eval, const struct tide_expr *expr,
                                struct tide__stream **out)
{
    struct tide_node_stats *before;
    enum tide_err err;

    expr = tide_expr_unparen(expr);
    before = tide__node_enter(eval, expr);
    err = open_node(eval, expr, out);
    if (err == TIDE_OK && *out != NULL && (*out)->drop_name && (*out)->rows != NULL)
        err = merge_named(out);
    tide__node_leave(eval, before);
    return err;
}
