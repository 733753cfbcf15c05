/* Creates streams and selects their samples. */
#include "range_windows_private.h"

#include "stats/stats_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <stdio.h>

/* Assumed scrape interval, to estimate the number of samples in a series. */
#define SCRAPE_MS 15000

/* ---- Where samples come from ---- */

static bool is_same_use(struct tide_downsample_hints a, struct tide_downsample_hints b)
{
    /* Steps are evenly spaced, so the first window and their number tell all windows in a range. */
    return a.aggregates == b.aggregates && a.resolution_max_ms == b.resolution_max_ms &&
           a.need == b.need && a.window_ms == b.window_ms && a.windows.count == b.windows.count &&
           (a.windows.count == 0 || (a.windows.start_ms[0] == b.windows.start_ms[0] &&
                                     a.windows.end_ms[0] == b.windows.end_ms[0]));
}

/* Warns of each resolution that some series have and that does not determine the result. So the
 * warnings are the same whether these series are selected together or on several ingesters. */
static void warn_resolution(struct tide__storage *storage, const struct tide_expr *selector,
                            const struct tide__stream *stream, const struct tide__set_entry *entry)
{
    char resolution[65];

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        if (!tide__is_estimate(stream, entry->resolutions_read, i))
            continue;
        resolution[tide_duration_format(tide_resolutions_ms[i], resolution)] = '\0';
        /* The warning belongs to no single step, so the result is not kept. */
        storage->reads_downsampled = true;
        /* web/src/api.ts recognizes the first words. */
        tide__annotate(storage->eval, false, selector->pos,
                       "only downsampled data with a resolution of %s is available for part of "
                       "this time range, so %s",
                       resolution,
                       stream != NULL ? "the result is an estimate"
                                      : "each interval has only its first and last sample");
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

/* Selects series, unless the query has done the same before. `key` stands for the matchers. */
static enum tide_err select_once(struct tide__storage *storage, const struct tide__node *scan,
                                 const struct tide__stream *stream, struct tide_select select,
                                 struct tide_hash128 key, struct tide_series_set **out)
{
    const struct tide_downsample_hints downsample = select.downsample;
    const int64_t mint_ms = select.mint_ms, maxt_ms = select.maxt_ms;
    struct tide__eval *eval = storage->eval;
    struct tide__set_entry *entry;
    struct tide_diag diag = {""};
    enum tide_err err;

    select.tenant = eval->settings.tenant;
    select.any_order = true; /* No operator depends on it. */
    storage->reads_downsampled = storage->reads_downsampled || downsample.resolution_max_ms > 0;
    for (entry = storage->sets; entry != NULL; entry = entry->next) {
        if (tide_hash128_eq(entry->key, key) && entry->mint_ms == mint_ms &&
            entry->maxt_ms == maxt_ms && is_same_use(entry->downsample, downsample)) {
            warn_resolution(storage, scan->expr, stream, entry);
            *out = entry->set;
            return TIDE_OK;
        }
    }
    entry = tide__eval_alloc(eval, sizeof(*entry));
    if (entry == NULL)
        return tide__eval_no_memory(eval);
    memset(entry->resolutions_read, 0, sizeof(entry->resolutions_read));
    select.downsample.resolutions_read = entry->resolutions_read;
    err = tide__guarded_select(storage, scan, &select, &entry->set, &diag);
    if (err != TIDE_OK)
        return source_failed(eval, err, &diag, "series");
    entry->key = key;
    entry->mint_ms = mint_ms;
    entry->maxt_ms = maxt_ms;
    entry->downsample = downsample;
    entry->next = storage->sets;
    storage->sets = entry;
    warn_resolution(storage, scan->expr, stream, entry);
    *out = entry->set;
    return TIDE_OK;
}

enum tide_err tide__select(struct tide__storage *storage, const struct tide__node *scan,
                           int64_t mint_ms, int64_t maxt_ms, const struct tide__stream *stream,
                           struct tide_series_set **out)
{
    const struct tide_select select = {.matchers = scan->scan->selector.matchers,
                                       .matcher_count = scan->scan->selector.matcher_count,
                                       .mint_ms = mint_ms,
                                       .maxt_ms = maxt_ms,
                                       .downsample = stream != NULL
                                                         ? tide__downsample_hints(stream)
                                                         : (struct tide_downsample_hints){0}};
    struct tide_hash128 key;
    const enum tide_err err = tide__selection_hash(scan->scan, &key);

    return err == TIDE_OK ? select_once(storage, scan, stream, select, key, out) : err;
}

enum tide_err tide__select_part(struct tide__storage *storage, const struct tide__node *scan,
                                const struct tide__stream *stream,
                                const struct tide_matcher *matcher,
                                struct tide_downsample_hints downsample,
                                struct tide_series_set **out)
{
    const struct tide_selector *selector = &scan->scan->selector;
    struct tide_matcher *matchers =
        tide__eval_alloc(storage->eval, (selector->matcher_count + 1) * sizeof(*matchers));
    const struct tide_select select = {.matchers = matchers,
                                       .matcher_count = selector->matcher_count + 1,
                                       .mint_ms = stream->mint_ms,
                                       .maxt_ms = stream->maxt_ms,
                                       .downsample = downsample};
    struct tide_hash128 key;
    const enum tide_err err = matchers == NULL ? tide__eval_no_memory(storage->eval)
                                               : tide__selection_hash(scan->scan, &key);

    if (err != TIDE_OK)
        return err;
    tide_copy(matchers, selector->matchers, selector->matcher_count * sizeof(*matchers));
    matchers[selector->matcher_count] = *matcher;
    key.lo = tide_hash64(matcher->value, tide_hash64(matcher->name, key.lo + matcher->op));
    return select_once(storage, scan, stream, select, key, out);
}

void tide__storage_drop(struct tide__storage *storage, const struct tide__set_entry *last)
{
    for (; storage->sets != last; storage->sets = storage->sets->next)
        storage->sets->set->ops->free(storage->sets->set);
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
    return samples > tide_knobs.query_batch_points ? tide_knobs.query_batch_points
                                                   : (size_t)samples;
}

/* Returns the number of series in a batch if each has this many points. */
static size_t batch_of(size_t points)
{
    const size_t series = tide_knobs.query_batch_points / (points + 1);

    if (series > TIDE__BATCH_SERIES_MAX)
        return TIDE__BATCH_SERIES_MAX;
    return series < tide_knobs.query_batch_series_min ? tide_knobs.query_batch_series_min : series;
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
        start[s] = tide__saturating_sub(end[s], range_ms);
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
static enum tide_err select_series(struct tide__stream *stream, struct tide__storage *storage,
                                   const struct tide__node *scan)
{
    struct tide__eval *eval = stream->eval;
    enum tide_err err;

    stream->scan = scan->scan;
    choose_batch(stream);
    tide__edges_set(stream);
    err = tide__select(storage, scan, stream->mint_ms, stream->maxt_ms, stream, &stream->set);

    if (err == TIDE_OK && eval->settings.explains)
        return tide__explain_reading(eval, stream->node, stream->set, stream->mint_ms,
                                     stream->maxt_ms);
    stream->ordinary.set = stream->set;
    if (err == TIDE_OK && stream->function != NULL && stream->function->of_deltas != NULL)
        err = tide__stream_split_deltas(stream, storage, scan);
    if (err == TIDE_OK)
        stream->series_count = stream->set->count;
    return err;
}

enum tide_err tide__stream_scan(struct tide__storage *storage, const struct tide__node *scan,
                                enum tide__stream_kind kind, struct tide__stream **out)
{
    struct tide__eval *eval = storage->eval;
    const struct tide_selector *selector = &scan->scan->selector;
    struct tide__stream *stream;
    enum tide_err err = stream_new(eval, kind, &stream);

    if (err != TIDE_OK)
        return err;
    stream->node = scan;
    stream->smoothed = selector->smoothed;
    stream->extended = selector->smoothed;
    stream->counter_pos = scan->expr->pos;
    stream->finds_resets = kind == TIDE__STREAM_INSTANT && scan->scan->finds_resets;
    stream->drop_name = kind != TIDE__STREAM_INSTANT;
    err = set_windows(stream, &selector->shift, eval->settings.lookback_ms);
    if (err == TIDE_OK && stream->smoothed)
        stream->maxt_ms = tide_saturating_add(stream->maxt_ms, eval->settings.lookback_ms);
    if (err == TIDE_OK)
        err = select_series(stream, storage, scan);
    if (err != TIDE_OK) {
        tide__stream_close(stream);
        return err;
    }
    *out = stream;
    return TIDE_OK;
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

enum tide_err tide__stream_read_subquery(struct tide__stream *stream,
                                         const struct tide_subquery *subquery,
                                         const struct tide__grid *grid, struct tide__matrix *rows)
{
    enum tide_err err;

    stream->rows = rows;
    stream->rows_grid = grid;
    stream->owns_rows = true;
    stream->series_count = rows->row_count;
    err = set_windows(stream, &subquery->shift, subquery->range_ms);
    if (err == TIDE_OK)
        choose_batch(stream);
    return err;
}

enum tide_err tide__stream_read_range(struct tide__stream *stream, struct tide__storage *storage,
                                      const struct tide__node *range)
{
    struct tide__eval *eval = stream->eval;
    const struct tide__node *scan = range->inputs[0];
    const struct tide_expr *selector = scan->expr;
    enum tide_err err;

    TIDE_ASSERT(scan->op == TIDE__PLAN_SCAN);
    err = check_extended(eval, &selector->u.selector, stream->call.expr->u.call.fn);
    if (err != TIDE_OK)
        return err;
    err = set_windows(stream, &selector->u.selector.shift, range->expr->u.matrix.range_ms);
    if (err != TIDE_OK)
        return err;
    stream->extended = selector->u.selector.anchored || selector->u.selector.smoothed;
    if (stream->extended)
        stream->mint_ms = tide__saturating_sub(stream->mint_ms, eval->settings.lookback_ms);
    if (selector->u.selector.smoothed)
        stream->maxt_ms = tide_saturating_add(stream->maxt_ms, eval->settings.lookback_ms);
    stream->finds_resets = scan->scan->finds_resets;
    /* Sums warn about a mix of reset hints in a window. They need the sample before the window to
     * get the hint of the first histogram. */
    if (stream->finds_resets && !stream->extended &&
        tide_call_properties(stream->call.expr)->reads == TIDE_READS_SUM)
        stream->mint_ms = tide__saturating_sub(stream->mint_ms, eval->settings.lookback_ms);
    stream->counter_one_name = selector->u.selector.name.len > 0;
    return select_series(stream, storage, scan);
}

enum tide_err tide__stream_of_function(struct tide__eval *eval, const struct tide__node *node,
                                       const struct tide__function *function,
                                       struct tide__stream **out)
{
    const struct tide_call *call = &node->expr->u.call;
    const struct tide_fn_properties *properties = tide_call_properties(node->expr);
    const enum tide_err err = stream_new(eval, TIDE__STREAM_RANGE, out);

    if (err != TIDE_OK)
        return err;
    (*out)->node = node;
    (*out)->function = function;
    (*out)->drop_name = properties->series != TIDE_SERIES_NAMED;
    atomic_init(&(*out)->counter_check, properties->notes == TIDE_NOTES_NAME);
    for (size_t i = 0; i < call->arg_count; i++)
        if (call->args[i]->type == TIDE_PROMQL_MATRIX)
            (*out)->counter_pos = call->args[i]->pos;
    return TIDE_OK;
}

enum tide_err tide__stream_merge_named(struct tide__stream **stream)
{
    struct tide__stream *s = *stream;
    const struct tide__grid *outer = s->eval->grid;
    enum tide_err err;

    if (!s->drop_name || s->rows == NULL)
        return TIDE_OK;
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
