/* PromQL selectors for the checks of a replay, which has no label of its own to select by. */
#include "replay_private.h"

#include "tide/base/mem.h"

#include <ctype.h>
#include <math.h>

#define INSTANCE TIDE_SLICE("instance")
/* Limits the marker metrics that one tenant adds, because each is a query in each count. */
#define MARKER_METRICS_MAX 4

/* Appends a regular expression that matches only this text. */
static void print_literal(struct tide_slice text, struct tide_buf *out)
{
    static const char special[] = "\\.+*?()|[]{}^$";

    for (size_t i = 0; i < text.len; i++) {
        if (memchr(special, text.ptr[i], sizeof(special) - 1) != NULL)
            tide_buf_byte(out, '\\');
        tide_buf_byte(out, text.ptr[i]);
    }
}

/* Quotes a label name only if it must, because older stores do not know quoted names. */
static void print_name(struct tide_slice name, struct tide_buf *out)
{
    bool is_plain = !isdigit(name.ptr[0]);

    for (size_t i = 0; i < name.len; i++)
        is_plain = is_plain && (isalnum(name.ptr[i]) || name.ptr[i] == '_');
    if (is_plain)
        tide_buf_slice(out, name);
    else
        tide_print_quoted(out, name);
}

/* Appends the operator and the value of a matcher, and frees the pattern. */
static void print_pattern(struct tide_buf *pattern, struct tide_buf *out)
{
    tide_buf_str(out, "=~");
    tide_print_quoted(out, tide_buf_view(pattern));
    out->failed = out->failed || pattern->failed;
    tide_buf_deinit(pattern);
}

/* ---- One series ---- */

/* Appends a matcher for the values that a label has in all generations of a target.
 *
 * recorded, first  Its value in the recording and in generation 0. Either may be empty. */
static void print_generations(const struct tide_fleet_target *target, struct tide_slice name,
                              struct tide_slice recorded, struct tide_slice first,
                              struct tide_buf *out)
{
    const struct tide_slice host = tide__identity_host(recorded);
    struct tide_buf pattern = {0};

    print_literal(first, &pattern);
    tide_buf_byte(&pattern, '|');
    print_literal(host, &pattern);
    tide_buf_printf(&pattern, "%s%ug[0-9]+", target->fleet->replay->suffix, target->replayed.clone);
    for (size_t i = host.len; i < recorded.len; i++)
        tide_buf_byte(&pattern, recorded.ptr[i]);
    print_name(name, out);
    print_pattern(&pattern, out);
}

/* Has a matcher for each label that any series of the metric has, also for those that this one
 * lacks. Otherwise it would select the series that have further labels, too. */
void tide__replay_print_selector(const struct tide_fleet_target *target, uint32_t k,
                                 struct tide_buf *out)
{
    const struct replay_series *series = &target->replayed.source->series[k];
    const struct tide_labels recorded = series->recorded->labels;
    struct tide_fleet_target first_generation;
    struct tide_fleet_labels room;
    struct tide_labels first;

    tide_fleet_target_init(target->fleet, target->index, 0, &first_generation);
    first = tide_fleet_labels(&first_generation, k, &room);
    tide_buf_byte(out, '{');
    for (const struct label_name *l = series->metric->label_names; l != NULL; l = l->next) {
        const struct tide_slice value = tide_labels_get(first, l->name);

        if (tide_slice_eq(l->name, INSTANCE))
            continue;
        if (l->is_identity && value.len > 0) {
            print_generations(target, l->name, tide_labels_get(recorded, l->name), value, out);
        } else {
            print_name(l->name, out);
            tide_buf_byte(out, '=');
            tide_print_quoted(out, value);
        }
        tide_buf_byte(out, ',');
    }
    /* Copies may have this label even if no recorded series has it. */
    print_generations(target, INSTANCE, tide_labels_get(recorded, INSTANCE),
                      tide_labels_get(first, INSTANCE), out);
    tide_buf_byte(out, '}');
}

/* ---- Marker series ---- */

/* Makes a metric of a target a marker, unless it has one: `up` if possible, which has one series in
 * each target. Returns the metric, or NULL if it has made none. */
static struct replay_metric *add_marker(const struct tide_replay_target *target, bool is_needed)
{
    struct replay_metric *chosen = target->series[0].metric;

    /* VictoriaMetrics stores native histograms under other names, so they are the last resort. */
    if (target->regular_count == 0 && !is_needed)
        return NULL;
    for (uint32_t k = 0; k < target->recorded->series_count; k++) {
        struct replay_metric *metric = target->series[k].metric;

        if (metric->is_marker)
            return NULL;
        if (tide_slice_eq(metric->node.key, TIDE_SLICE("up")))
            chosen = metric;
    }
    chosen->is_marker = true;
    return chosen;
}

/* Returns whether each store keeps all samples of a series under its name. VictoriaMetrics drops
 * NaN. */
static bool is_countable(const struct tide_recorded_series *series)
{
    for (uint32_t i = 0; series->values != NULL && i < series->sample_count; i++)
        if (isnan(series->values[i]))
            return false;
    return series->values != NULL;
}

/* Marks the series of a marker metric, and appends a selector for them. It names their jobs, so
 * that the store may have the metric from other sources. */
static void mark_series(struct tide_replay *replay, const struct replay_metric *metric,
                        struct tide_buf *out)
{
    struct tide_map jobs = {0};
    struct tide_buf pattern = {0};

    for (size_t i = 0; i < replay->recording->target_count; i++) {
        const struct tide_replay_target *target = &replay->targets[i];

        for (uint32_t k = 0; k < target->recorded->series_count; k++) {
            struct replay_series *series = &target->series[k];
            struct tide_slice job;

            if (series->metric != metric)
                continue;
            series->is_marker = series->gaps != GAPS_STALE && is_countable(series->recorded);
            job = tide_labels_get(series->recorded->labels, TIDE_SLICE("job"));
            if (tide_map_get(&jobs, job) != NULL)
                continue;
            if (jobs.count > 0)
                tide_buf_byte(&pattern, '|');
            print_literal(job, &pattern);
            if (tide_map_add(&jobs, job, sizeof(struct tide_map_node)) == NULL)
                pattern.failed = true;
        }
    }
    tide_buf_str(out, "{__name__=");
    tide_print_quoted(out, metric->node.key);
    tide_buf_str(out, ",job");
    print_pattern(&pattern, out);
    tide_buf_byte(out, '}');
    tide_map_clear(&jobs, tide_mem_free);
}

enum tide_err tide__markers_prepare(struct tide_replay *replay, struct tide_arena *arena)
{
    const struct tide_recording *recording = replay->recording;
    const size_t target_count = recording->target_count;
    struct tide_slice *selectors = tide_arena_new_array(
        arena, (size_t)recording->tenant_count * MARKER_METRICS_MAX, sizeof(*selectors));
    uint8_t added[TIDE_RECORDED_TENANTS_MAX] = {0};
    struct tide_buf text = {0};
    enum tide_err err = selectors == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    replay->marker_selectors = selectors;
    /* Scraped targets go first: each tenant has some, and they have `up`. */
    for (size_t turn = 0; err == TIDE_OK && turn < 2 * target_count; turn++) {
        const bool is_first_pass = turn < target_count;
        const size_t index = is_first_pass ? turn : turn - target_count;
        const struct tide_replay_target *target = &replay->targets[index];
        const uint32_t tenant = target->recorded->tenant;
        const struct replay_metric *metric;

        if (target->is_cloned != is_first_pass || added[tenant] == MARKER_METRICS_MAX)
            continue;
        metric = add_marker(target, added[tenant] == 0);
        if (metric == NULL)
            continue;
        added[tenant]++;
        tide_buf_reset(&text);
        mark_series(replay, metric, &text);
        selectors[replay->marker_selector_count] = tide_arena_copy(arena, tide_buf_view(&text));
        if (text.failed || selectors[replay->marker_selector_count++].ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_buf_deinit(&text);
    return err;
}
