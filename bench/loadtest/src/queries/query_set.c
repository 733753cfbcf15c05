#include "tide/loadtest/query_set.h"

#include "tide/base/mem.h"
#include "tide/promql/parse.h"

#include <math.h>

/* The time range and the steps of a default graph. */
#define GRAPH_S 1800
#define STEP_S 15
/* Default queries over metrics that are not the built-in ones. */
#define SAMPLED_METRICS 8
/* Series of an instance whose labels are compared with a selector. */
#define CANDIDATES_MAX 256

/* ---- Binding ---- */

static bool is_metric(const struct tide_matcher *matcher)
{
    return tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC));
}

static bool selects_metric(const struct tide_selector *selector, struct tide_slice metric)
{
    for (size_t i = 0; i < selector->matcher_count; i++)
        if (is_metric(&selector->matchers[i]) &&
            !tide_matcher_match(&selector->matchers[i], metric))
            return false;
    return true;
}

/* Returns the series of the selector's metric that fits most matchers, or UINT32_MAX. */
static uint32_t nearest_series(const struct tide_selector *selector,
                               const struct tide_fleet_target *target)
{
    const uint32_t series = tide_fleet_series_of(target->fleet, target->index);
    uint32_t best = UINT32_MAX, tried = 0;
    size_t most = 0;

    for (uint32_t k = 0; k < series && tried < CANDIDATES_MAX && most < selector->matcher_count;
         k++) {
        struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
        struct tide_labels labels = {pairs, 0};
        size_t fitting = 0;

        if (!selects_metric(selector, tide_fleet_metric(target, k))) {
            k = tide_fleet_skip_metric(target, k) - 1;
            continue;
        }
        tried++;
        labels.count = tide_fleet_labels(target, k, pairs);
        for (size_t i = 0; i < selector->matcher_count; i++)
            fitting += tide_matchers_match(&selector->matchers[i], 1, labels);
        if (best == UINT32_MAX || fitting > most) {
            best = k;
            most = fitting;
        }
    }
    return best;
}

/* Returns a matcher that can only be printed. */
static struct tide_matcher equal_to(struct tide_labels labels, struct tide_slice name,
                                    struct tide_arena *arena)
{
    return (struct tide_matcher){.op = TIDE_MATCH_EQ,
                                 .name = name,
                                 .value = tide_arena_copy(arena, tide_labels_get(labels, name))};
}

/* Looks in all jobs. Without a result, *out is still an instance. */
static uint32_t find_example(const struct tide_selector *selector,
                             const struct tide_loadtest_query_binding *b,
                             struct tide_fleet_target *out)
{
    const uint32_t jobs = tide_fleet_job_count(b->fleet);
    uint32_t k = UINT32_MAX;

    tide_fleet_target_init(b->fleet, 0, 0, out);
    for (uint32_t i = 0; k == UINT32_MAX && i < jobs; i++) {
        const uint32_t target = tide_fleet_example(
            b->fleet, (uint32_t)((b->choice % jobs + i) % jobs), b->choice / jobs);

        if (target == UINT32_MAX)
            continue;
        tide_fleet_target_init(b->fleet, target, tide_fleet_generation(b->fleet, target, b->scrape),
                               out);
        k = nearest_series(selector, out);
    }
    return k;
}

static enum tide_err bind_selector(struct tide_selector *selector,
                                   struct tide_loadtest_query_binding *binding,
                                   struct tide_arena *arena, bool *has_series)
{
    struct tide_fleet_target example;
    const uint32_t k = find_example(selector, binding, &example);
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    const struct tide_labels labels = {pairs,
                                       tide_fleet_labels(&example, k == UINT32_MAX ? 0 : k, pairs)};
    struct tide_matcher *bound =
        tide_arena_new_array(arena, selector->matcher_count + 1, sizeof(*bound));
    size_t count = 0;

    if (bound == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!*has_series)
        binding->target = example.index;
    *has_series = *has_series || k != UINT32_MAX;
    bound[count++] = equal_to(labels, TIDE_SLICE("cluster"), arena);
    for (size_t i = 0; i < selector->matcher_count; i++) {
        struct tide_matcher *m = &selector->matchers[i];

        if (is_metric(m) || tide_matchers_match(m, 1, labels)) {
            bound[count++] = *m;
            continue;
        }
        if (m->op == TIDE_MATCH_EQ || m->op == TIDE_MATCH_RE)
            bound[count++] = equal_to(labels, m->name, arena);
        tide_matcher_release(m);
    }
    selector->matchers = bound;
    selector->matcher_count = count;
    for (size_t i = 0; i < count; i++)
        if (bound[i].value.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
    return TIDE_OK;
}

enum tide_err tide_loadtest_query_bind(struct tide_slice text,
                                       struct tide_loadtest_query_binding *binding,
                                       struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_promql query;
    bool has_series = false;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide_promql_parse(text, arena, &query, NULL);

    if (err == TIDE_OK) {
        for (size_t i = 0; err == TIDE_OK && i < query.selector_count; i++)
            err = bind_selector(&query.selectors[i]->u.selector, binding, arena, &has_series);
        if (err == TIDE_OK) {
            tide_promql_print(query.root, out);
            tide_buf_byte(out, '\0');
            err = has_series ? tide_buf_ok(out) : TIDE_ERR_NOT_FOUND;
        }
        tide_promql_release(&query);
    }
    tide_arena_free(arena);
    return err;
}

/* ---- The set ---- */

void tide_loadtest_query_set_deinit(struct tide_loadtest_query_set *set)
{
    tide_arena_free(set->arena);
    tide_mem_free(set->items);
}

enum tide_err tide_loadtest_query_set_add(struct tide_loadtest_query_set *set,
                                          const struct tide_fleet *fleet,
                                          struct tide_loadtest_query query)
{
    struct tide_buf bound = {0};
    enum tide_err err;

    err = tide_loadtest_query_bind(query.text,
                                   &(struct tide_loadtest_query_binding){.fleet = fleet}, &bound);
    tide_buf_deinit(&bound);
    set->invalid_count += err == TIDE_ERR_INVALID;
    set->unbound_count += err == TIDE_ERR_NOT_FOUND;
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
    if (set->arena == NULL)
        set->arena = tide_arena_new(0);
    if (set->arena == NULL || tide_mem_grow((void **)&set->items, &set->capacity, set->count + 1,
                                            sizeof(*set->items)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    query.text = tide_arena_copy(set->arena, query.text);
    if (query.text.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    set->items[set->count++] = query;
    set->per_second += query.per_second;
    return TIDE_OK;
}

/* Returns a number from 0 to 1. Multiples of the golden ratio cover this range evenly, however few
 * they are. */
static double spread(uint64_t turn)
{
    return fmod((double)turn * 0.6180339887498949, 1);
}

const struct tide_loadtest_query *
tide_loadtest_query_set_pick(const struct tide_loadtest_query_set *set, uint64_t turn)
{
    double left = spread(turn) * set->per_second;
    size_t i = 0;

    for (; i + 1 < set->count && left >= set->items[i].per_second; i++)
        left -= set->items[i].per_second;
    return &set->items[i];
}

/* ---- Defaults ---- */

static enum tide_err add_default(struct tide_loadtest_query_set *set,
                                 const struct tide_fleet *fleet, struct tide_slice text,
                                 bool is_graph, bool has_result)
{
    return tide_loadtest_query_set_add(
        set, fleet,
        (struct tide_loadtest_query){.text = text,
                                     .per_second = 1,
                                     .range_s = is_graph ? GRAPH_S : 0,
                                     .step_s = is_graph ? STEP_S : 0,
                                     .has_result = has_result});
}

/* Metrics from all over the fleet, in turn for all services and as a graph of one. */
static enum tide_err add_sampled(struct tide_loadtest_query_set *set,
                                 const struct tide_fleet *fleet)
{
    const char *group = fleet->replay != NULL ? "job" : "service";
    const double series = fmin(fleet->series_count, fleet->shape_count);
    struct tide_fleet_target target;
    struct tide_buf text = {0};
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < SAMPLED_METRICS; i++) {
        const uint32_t k = tide_fleet_locate(fleet, (uint32_t)(spread(i) * series), &target);
        const bool is_histogram = tide_fleet_is_histogram(&target, k);
        const struct tide_slice name = tide_fleet_metric(&target, k);
        const bool is_rate = is_histogram || tide_slice_ends(name, TIDE_SLICE("_total")) ||
                             tide_slice_ends(name, TIDE_SLICE("_bucket")) ||
                             tide_slice_ends(name, TIDE_SLICE("_count"));

        tide_buf_reset(&text);
        tide_buf_printf(
            &text, is_rate ? "sum by (%s) (rate({__name__=" : "avg by (%s) ({__name__=", group);
        tide_print_quoted(&text, name);
        if (i % 2 == 1)
            tide_buf_printf(&text, ",%s='$one'", group);
        tide_buf_str(&text, is_rate ? "}[5m]))" : "})");
        /* VictoriaMetrics stores native histograms under other names. */
        err = text.failed
                  ? TIDE_ERR_NO_MEMORY
                  : add_default(set, fleet, tide_buf_view(&text), i % 2 == 1, !is_histogram);
    }
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide_loadtest_query_set_add_defaults(struct tide_loadtest_query_set *set,
                                                   const struct tide_fleet *fleet)
{
    static const struct {
        const char *text;
        bool is_graph;
    } list[] = {
        {"sum by (service) (rate(http_requests_total[5m]))", false},
        {"sum by (code) (rate(http_requests_total{service='$service'}[5m]))", true},
        {"histogram_quantile(0.99, sum by (service, le) "
         "(rate(http_request_duration_seconds_bucket[5m])))",
         false},
        {"histogram_quantile(0.95, sum by (le) "
         "(rate(http_request_duration_seconds_bucket{service='$service'}[5m])))",
         true},
        {"topk(5, process_resident_memory_bytes{service='$service'})", true},
        {"sum by (namespace) (container_memory_working_set_bytes)", true},
    };
    enum tide_err err = TIDE_OK;

    if (fleet->recording != NULL || fleet->replay != NULL)
        return add_sampled(set, fleet);
    for (size_t i = 0; err == TIDE_OK && i < sizeof(list) / sizeof(list[0]); i++)
        err = add_default(set, fleet, tide_slice_str(list[i].text), list[i].is_graph, true);
    return err;
}
