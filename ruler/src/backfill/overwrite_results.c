/* Writes new results of a rule in place of those that are stored.
 *
 * First, only the differences are written. The shards replace results that are in memory, and
 * report if old ones may be in blocks. There, the higher one of two values counts, so a correction
 * that lowers a result has no effect. In this case, all results of the rule for this
 * time are written again, and the shards hide those in blocks. */
#include "recompute_private.h"

enum change { KEEP, SET, END };

/* Returns what must be done with a series at an evaluation time.
 * had_value  It had a value at the last evaluation time without a failure. */
static enum change change_of(const struct tide__recompute *r, const struct tide__column *column,
                             size_t m, bool had_value)
{
    const uint8_t flags = column->flags[m];

    if (r->failed[m] || (flags & TIDE__IS_COVERED) != 0)
        return KEEP;
    if ((flags & TIDE__HAS_RESULT) != 0)
        return (flags & TIDE__IS_SAME) != 0 ? KEEP : SET;
    /* A marker in place of a stored result would delete it. */
    return had_value && (flags & TIDE__IS_STORED) == 0 ? END : KEEP;
}

/* Returns whether a change in memory is not enough if a block has the stored result. */
static bool is_held_by_blocks(const struct tide__column *column, size_t m, enum change change)
{
    return change == SET &&
           (column->flags[m] & (TIDE__IS_STORED | TIDE__IS_LOWER)) == TIDE__IS_STORED;
}

struct writing {
    const struct tide__recompute *r;
    uint8_t *changes;                   /* enum change: each column has all evaluation times. */
    struct tide_tenant_routing routing; /* The following have an item for each of its shards. */
    struct tide_push_builder *builders; /* The pushes. */
    int64_t *old_ms; /* Blocks may have other results up to this time; INT64_MIN: they have none. */
    struct tide_push_rule_range
        *spans;          /* Results that are written again. step_ms is 0 if none are. */
    enum tide_err waits; /* Why some results have to wait. */
};

/* Returns the index of a series' shard in the routing. */
static uint32_t shard_of(const struct writing *w, const struct tide__column *column)
{
    return tide_tenant_routing_find(&w->routing, tide_identity_key(column->identity));
}

static enum tide_err begin(struct writing *w)
{
    const struct tide__recompute *r = w->r;

    w->changes = tide_arena_new_array(r->arena, r->column_count + 1, r->steps);
    w->builders = tide_arena_new_array(r->arena, w->routing.count, sizeof(*w->builders));
    w->old_ms = tide_arena_new_array(r->arena, w->routing.count, sizeof(*w->old_ms));
    w->spans = tide_arena_new_array(r->arena, w->routing.count, sizeof(*w->spans));
    if (w->changes == NULL || w->builders == NULL || w->old_ms == NULL || w->spans == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t s = 0; s < w->routing.count; s++)
        w->old_ms[s] = INT64_MIN;
    for (size_t i = 0; i < r->column_count; i++) {
        const struct tide__column *column = &r->columns[i];
        bool had_value = column->had_value;

        for (size_t m = 0; m < r->steps; m++) {
            const enum change change = change_of(r, column, m, had_value);

            w->changes[i * r->steps + m] = (uint8_t)change;
            r->counts->written += change == SET;
            if (!r->failed[m])
                had_value =
                    (column->flags[m] & (TIDE__HAS_RESULT | TIDE__IS_COVERED)) == TIDE__HAS_RESULT;
        }
    }
    return TIDE_OK;
}

/* Returns the time of sample i, or INT64_MIN if there is none. */
static int64_t sample_time(const struct tide_push_builder *builder, uint32_t i)
{
    const bool is_float = i < builder->sample_count;
    const struct tide_buf *times = is_float ? &builder->times : &builder->histogram_times;

    if (!is_float)
        i -= builder->sample_count;
    return i < times->len / sizeof(int64_t) ? ((const int64_t *)(const void *)times->ptr)[i]
                                            : INT64_MIN;
}

static void take_result(void *context, uint32_t shard, const struct tide_push_result *result)
{
    struct writing *w = context;
    const uint32_t s = tide_tenant_routing_index(&w->routing, shard);

    for (size_t i = 0; i < result->reject_count; i++) {
        const enum tide_err why = result->rejects[i].why;

        if (tide__push_error_is_transient(why)) {
            w->waits = why;
        } else if (why == TIDE_ERR_EXISTS || why == TIDE_ERR_DUPLICATE_TIMESTAMP) {
            const int64_t ts_ms = sample_time(&w->builders[s], result->rejects[i].index);

            w->old_ms[s] = ts_ms > w->old_ms[s] ? ts_ms : w->old_ms[s];
        } else {
            w->r->counts->refused++;
        }
    }
}

/* Adds the changes of a series from evaluation time `first` to `last` to the push. If `all` is set,
 * also adds the stored samples that stay. */
static void add_column(const struct writing *w, size_t i, size_t first, size_t last, bool all)
{
    const struct tide__recompute *r = w->r;
    const struct tide__column *column = &r->columns[i];
    struct tide_push_builder *builder = &w->builders[shard_of(w, column)];
    uint32_t ref = 0;

    for (size_t m = first; m <= last; m++) {
        const enum change change = (enum change)w->changes[i * r->steps + m];
        const int64_t time_ms = tide__recompute_time(r, m);
        const bool is_value =
            change == SET || (change == KEEP && (column->flags[m] & TIDE__IS_MARKER) == 0);

        if (change == KEEP && (!all || (column->flags[m] & TIDE__IS_STORED) == 0))
            continue;
        if (ref == 0)
            ref = tide_push_add_series(builder, column->identity, column->labels) | TIDE_PUSH_NEW;
        if (is_value && column->histograms[m] != NULL)
            tide_push_add_histogram(builder, ref, time_ms, column->histograms[m]);
        else
            tide_push_add_sample(builder, ref, time_ms,
                                 is_value ? column->bits[m] : TIDE_STALE_BITS);
    }
}

/* ---- Results in blocks ---- */

/* Finds the times for which blocks keep a wrong result. Returns whether there are any. */
static bool find_ranges(const struct writing *w)
{
    const struct tide__recompute *r = w->r;
    bool some = false;

    for (size_t i = 0; i < r->column_count; i++) {
        const uint32_t shard = shard_of(w, &r->columns[i]);
        struct tide_push_rule_range *span = &w->spans[shard];

        for (size_t m = 0; m < r->steps && tide__recompute_time(r, m) <= w->old_ms[shard]; m++) {
            const int64_t time_ms = tide__recompute_time(r, m);

            if (!is_held_by_blocks(&r->columns[i], m, (enum change)w->changes[i * r->steps + m]))
                continue;
            if (span->step_ms == 0 || time_ms < span->min_ms)
                span->min_ms = time_ms;
            if (span->step_ms == 0 || time_ms > span->max_ms)
                span->max_ms = time_ms;
            span->step_ms = r->group->interval_ms;
            some = true;
        }
    }
    return some;
}

/* Gets the labels that all series of the rule have. */
static enum tide_err span_labels(const struct tide__recompute *r, struct tide_labels *out)
{
    const struct tide__rule *rule = &r->group->rules[r->rule];
    const struct tide_reader foreign = tide_reader(tide_buf_view(&r->foreign_names));
    size_t count = 1 + rule->label_count;
    struct tide_label *pairs;

    for (struct tide_reader names = foreign; names.rest.len > 0; count++)
        (void)tide_get_bytes(&names);
    pairs = tide_arena_new_array(r->arena, count, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    pairs[0] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), rule->name};
    for (size_t i = 0; i < rule->label_count; i++)
        pairs[1 + i] = (struct tide_label){rule->labels[i].name, rule->labels[i].text};
    count = 1 + rule->label_count;
    for (struct tide_reader names = foreign; names.rest.len > 0;) /* The results lack these. */
        pairs[count++] = (struct tide_label){.name = tide_get_bytes(&names)};
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

static enum tide_err write_ranges(struct writing *w)
{
    const struct tide__recompute *r = w->r;
    struct tide_labels labels;
    enum tide_err err = span_labels(r, &labels);

    if (err != TIDE_OK)
        return err;
    for (uint32_t s = 0; s < w->routing.count; s++) {
        tide_push_builder_reset(&w->builders[s]);
        w->spans[s].labels = labels;
        w->builders[s].rule_range = &w->spans[s];
    }
    for (size_t i = 0; i < r->column_count; i++) {
        const struct tide_push_rule_range *span = &w->spans[shard_of(w, &r->columns[i])];
        const int64_t interval_ms = r->group->interval_ms;

        if (span->step_ms != 0)
            add_column(w, i, (size_t)((span->min_ms - r->first_ms) / interval_ms),
                       (size_t)((span->max_ms - r->first_ms) / interval_ms), true);
    }
    return tide__push_all(&r->env->store, r->group->tenant, &w->routing, true, w->builders,
                          take_result, w);
}

/* ---- All of it ---- */

static enum tide_err write_once(struct writing *w)
{
    const struct tide__recompute *r = w->r;
    enum tide_err err = begin(w);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < r->column_count; i++)
        add_column(w, i, 0, r->steps - 1, false);
    err = tide__push_all(&r->env->store, r->group->tenant, &w->routing, true, w->builders,
                         take_result, w);
    /* Below this format level, only results in memory can be replaced. */
    if (err == TIDE_OK && !r->is_foreign && tide__names_complete(&r->foreign_names) &&
        find_ranges(w))
        err = write_ranges(w);
    for (uint32_t s = 0; s < w->routing.count; s++)
        tide_push_builder_deinit(&w->builders[s]);
    return err == TIDE_OK ? w->waits : err;
}

enum tide_err tide__recompute_write(const struct tide__recompute *r)
{
    const uint64_t written = r->counts->written, refused = r->counts->refused;
    enum tide_err err;

    do {
        struct writing w = {.r = r};

        r->counts->written = written;
        r->counts->refused = refused;
        err = tide__push_routing(r->env->store.sink, r->group->tenant, &w.routing);
        if (err == TIDE_OK)
            err = write_once(&w);
        tide_tenant_routing_deinit(&w.routing);
    } while (err == TIDE_ERR_STALE_ROUTING);
    return err;
}
