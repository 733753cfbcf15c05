/* Deletes samples. Source: Prometheus documentation, "TSDB Admin APIs". */
#include "deletion_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/model/downsample_overlap.h"

/* Limits the regular expressions of all selectors, which are in memory together. */
#define INSTRUCTIONS_MAX 2000000u
/* A deletion may be the remedy for a store that is slow, so it looks no longer for downsampled
 * data. */
#define LOOK_MS_MAX 10000

/* Returns whether one of `count` selections has a series. */
static bool is_selected(const struct selection *selections, size_t count, struct tide_labels labels)
{
    for (size_t i = 0; i < count; i++)
        if (tide_matchers_match(selections[i].select.matchers, selections[i].select.matcher_count,
                                labels))
            return true;
    return false;
}

/* Counts the series and samples of selection `index` that no earlier one has. */
static enum tide_err count_selection(struct deletion *deletion, const struct selection *selections,
                                     size_t index)
{
    struct call *call = deletion->call;
    const struct tide_source *source = &call->querier->source;
    struct tide_select select = selections[index].select;
    struct tide_query_memory memory = {.limits = &call->limits,
                                       .arena = tide_arena_new(call->limits.memory_bytes_max)};
    struct tide_batch batch = {.arena = memory.arena, .diag = &call->diag, .keeps = true};
    struct tide_series_set *set = NULL;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    select.present = false;
    if (memory.arena != NULL)
        err = source->select(source->context, &select, &call->limits, &set, &call->diag);
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;

        tide_arena_reset(memory.arena);
        err = set->ops->labels(set, i, memory.arena, &labels);
        if (err != TIDE_OK || is_selected(selections, index, labels))
            continue;
        batch.ahead = set->count - i - 1;
        err = set->ops->read(set, i, 1, select.mint_ms, select.maxt_ms, &batch);
        if (err == TIDE_OK)
            err = tide__call_charged(call, tide_query_memory_hold(&memory, 0));
        if (err != TIDE_OK)
            break;
        deletion->series += batch.series[0].count > 0;
        deletion->items += batch.series[0].count;
    }
    tide_batch_end(&batch);
    if (set != NULL)
        set->ops->free(set);
    tide_query_memory_deinit(&memory);
    return err;
}

static enum tide_err count_all(struct deletion *deletion, const struct selection *selections,
                               size_t count)
{
    enum tide_err err = tide__deletion_await_adoption(deletion);

    if (err != TIDE_OK)
        return err;
    do {
        err = TIDE_OK;
        deletion->series = deletion->items = 0;
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            err = count_selection(deletion, selections, i);
    } while (tide__deletion_retry(deletion, &err));
    return err;
}

static enum tide_err delete_all(const struct deletion *deletion, const struct selection *selections,
                                size_t count)
{
    struct tide_tombstone tombstone = deletion->scope;
    enum tide_err ended = TIDE_OK, err = TIDE_OK;

    /* A damaged block or a full disk can fail this, and the deletion may be their remedy. */
    for (size_t i = 0; ended == TIDE_OK && i < count; i++)
        ended = tide__span_metrics_end_series(deletion, &selections[i].select);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        tombstone.matchers = selections[i].select.matchers;
        tombstone.matcher_count = selections[i].select.matcher_count;
        err = tide__deletion_apply(deletion, &tombstone);
    }
    if (err == TIDE_OK && ended != TIDE_OK)
        return tide_diag_err(
            &deletion->call->diag, ended,
            "the samples are deleted, but span metrics among them may be written again: %s",
            tide_err_text(ended));
    return err;
}

/* ---- Downsampled data, which loses whole intervals ---- */

/* One end of the range of a deletion. */
struct bound {
    int64_t time_ms;
    int64_t resolution_ms; /* The coarsest one that the deletion may meet there, or 0. */
};

/* Raises the resolution of a bound to the coarsest one that is all that some selected series has
 * around it. */
static enum tide_err look_around(struct call *call, struct tide_select select, struct bound *bound,
                                 struct tide_diag *diag)
{
    const struct tide_source *source = &call->querier->source;
    const int64_t coarsest_ms = tide_resolutions_ms[TIDE_RESOLUTIONS - 1];
    unsigned resolutions_read[TIDE_OVERLAPS] = {0};
    struct tide_series_set *set;
    enum tide_err err;

    select.present = false;
    select.mint_ms = tide_downsample_interval_start(bound->time_ms, coarsest_ms);
    select.maxt_ms = tide_downsample_interval_end(bound->time_ms, coarsest_ms);
    select.downsample.resolutions_read = resolutions_read;
    err = source->select(source->context, &select, &call->limits, &set, diag);
    if (err != TIDE_OK)
        return err;
    set->ops->free(set);
    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        if ((resolutions_read[TIDE_OVERLAP_ANY] & 1u << i) != 0 &&
            tide_resolutions_ms[i] > bound->resolution_ms)
            bound->resolution_ms = tide_resolutions_ms[i];
    return TIDE_OK;
}

/* Sets the resolution of a bound from the catalog. That reads no block and selects no series, so it
 * works with a damaged block and in a flood. */
static enum tide_err list_resolution(struct call *call, struct bound *bound)
{
    struct tide_matcher none;
    const struct tide_select select = {.tenant = call->tenant,
                                       .matchers = &none,
                                       .matcher_count = 1,
                                       .downsample.only_lists_blocks = true};
    enum tide_err err;

    if (bound->time_ms <= -TIDE_TIME_MS_MAX || bound->time_ms >= TIDE_TIME_MS_MAX)
        return TIDE_OK; /* The range is open. */
    err = tide_matcher_init(&none, TIDE_MATCH_EQ, TIDE_SLICE("__none__"), TIDE_SLICE("none"),
                            call->memory.arena, &call->diag);
    if (err != TIDE_OK)
        return err;
    do
        err = look_around(call, select, bound, &call->diag);
    while (tide__call_retry(call, &err, &call->diag));
    tide_matcher_release(&none);
    return err;
}

/* Lowers the resolution of a bound to that of the selected series. An error leaves it, and does not
 * end the deletion, which may be the remedy. */
static void narrow_resolution(struct call *call, const struct selection *selections, size_t count,
                              struct bound *bound)
{
    struct bound narrow = {.time_ms = bound->time_ms};
    struct tide_diag ignored = {{0}};

    for (size_t i = 0; i < count && narrow.resolution_ms < bound->resolution_ms; i++)
        if (look_around(call, selections[i].select, &narrow, &ignored) != TIDE_OK)
            return;
    *bound = narrow;
}

/* Refuses a deletion that would reach beyond its range, and names the range that it would have. */
static enum tide_err check_whole_intervals(struct deletion *deletion,
                                           const struct selection *selections, size_t count)
{
    const int64_t min_ms = deletion->scope.min_ms, max_ms = deletion->scope.max_ms;
    struct tide_query_limits *limits = &deletion->call->limits;
    const int64_t deadline_mono_ms = limits->deadline_mono_ms;
    struct bound first = {.time_ms = min_ms}, last = {.time_ms = max_ms};
    int64_t start_ms = min_ms, end_ms = max_ms;
    char start[TIDE_RFC3339_TEXT_MAX], end[TIDE_RFC3339_TEXT_MAX];
    enum tide_err err = list_resolution(deletion->call, &first);

    if (err == TIDE_OK)
        err = list_resolution(deletion->call, &last);
    if (err != TIDE_OK)
        return err;
    limits->deadline_mono_ms = tide_clock_mono_ms() + LOOK_MS_MAX;
    narrow_resolution(deletion->call, selections, count, &first);
    narrow_resolution(deletion->call, selections, count, &last);
    limits->deadline_mono_ms = deadline_mono_ms;
    if (first.resolution_ms != 0)
        start_ms = tide_downsample_interval_start(min_ms, first.resolution_ms);
    if (last.resolution_ms != 0)
        end_ms = tide_downsample_interval_end(max_ms, last.resolution_ms);
    if (start_ms == min_ms && end_ms == max_ms)
        return TIDE_OK;
    return tide_diag_err(&deletion->call->diag, TIDE_ERR_INVALID,
                         "nothing was deleted: only downsampled data is left there, which loses "
                         "whole intervals. Give%s%s%s%s",
                         start_ms != min_ms ? " start=" : "",
                         start_ms != min_ms ? tide_rfc3339_write(start_ms, 1000, 3, start) : "",
                         end_ms != max_ms ? " end=" : "",
                         end_ms != max_ms ? tide_rfc3339_write(end_ms, 1000, 3, end) : "");
}

/* ---- The request ---- */

static size_t instructions_of(const struct tide_select *select)
{
    size_t instructions = 0;

    for (size_t i = 0; i < select->matcher_count; i++)
        if (select->matchers[i].kind == TIDE_MATCH_REGEX)
            instructions += tide_regex_instructions(select->matchers[i].regex);
    return instructions;
}

/* Parses all selectors first, so that a request with an invalid one deletes nothing. */
static enum tide_err serve(struct deletion *deletion)
{
    struct call *call = deletion->call;
    struct tide_tombstone *scope = &deletion->scope;
    struct list list = {.call = call, .item_bytes = sizeof(struct selection)};
    enum tide_err err = tide__param_range(call, true, &scope->min_ms, &scope->max_ms);

    if (err == TIDE_OK)
        err = tide__deletion_check_unit(call, "start");
    if (err == TIDE_OK)
        err = tide__deletion_check_unit(call, "end");
    for (size_t at = 0, instructions = 0; err == TIDE_OK;) {
        struct selection selection;

        err = tide__selection_begin(call, &at, scope->min_ms, scope->max_ms, true, &selection);
        if (err == TIDE_OK && !tide__list_add(&list, &selection)) {
            tide__selection_end(&selection);
            err = list.err;
        }
        if (err == TIDE_OK &&
            (instructions_of(&selection.select) > TIDE_TOMBSTONE_INSTRUCTIONS_MAX ||
             (instructions += instructions_of(&selection.select)) > INSTRUCTIONS_MAX))
            err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                                "the regular expressions are too large for a deletion: split them");
    }
    if (err == TIDE_END) {
        err = check_whole_intervals(deletion, list.items, list.count);
        if (err == TIDE_OK)
            err = deletion->is_dry_run ? count_all(deletion, list.items, list.count)
                                       : delete_all(deletion, list.items, list.count);
    }
    for (size_t i = 0; i < list.count; i++)
        tide__selection_end((struct selection *)list.items + i);
    tide__list_deinit(&list);
    return err;
}

void tide__handle_delete_series(void *context, struct tide_http_exchange *x)
{
    tide__deletion_handle(context, x, TIDE_SIGNAL_METRICS, serve);
}
