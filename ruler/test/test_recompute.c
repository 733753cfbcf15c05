/* Results that are computed again, also on a machine that lacks the time for it. */
#include "support_source.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "group_private.h"
#include "labels_private.h"

#include "tide/base/clock.h"
#include "tide/signal/query_memory.h"

#define STEPS 100
#define INTERVAL_MS INT64_C(10000)

/* A store that notes what it is sent. */
struct store {
    struct tide_push_sink sink;
    size_t set;          /* Samples that got a value. */
    size_t markers;      /* Staleness markers, which `set` counts, too. */
    enum tide_err why;   /* Why it refuses all samples; TIDE_OK: it does not. */
    bool has_blocks;     /* Blocks have results of all times. */
    size_t spans;        /* Pushes that replaced them, */
    size_t span_samples; /* their samples, */
    double span_sum;     /* and the sum of these. */
    size_t lacking;      /* Labels that their series must not have. */
    int64_t first_ms, last_ms;
    /* Unless it is NULL, the first of these pushes is rejected, and the routing gets this split. */
    struct tide_split_table *splits;
    bool is_split;
};

static struct tide_routing routing(void *context)
{
    const struct store *store = context;

    return (struct tide_routing){store->splits, 1, store->is_split ? 2 : 1};
}

static void take_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                      void *done_context)
{
    struct store *store = context;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_reject rejects[2 * STEPS];
    struct tide_push_result result = {.err = TIDE_OK, .rejects = rejects};
    struct tide_push push;

    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &push), TIDE_OK);
    for (uint32_t i = 0; i < push.series_count; i++) /* A shard would refuse the whole push. */
        assert_true(tide_push_labels_are_valid(push.series[i].labels));
    if (push.rule_range != NULL && store->splits != NULL && !store->is_split) {
        tide_split_table_add(store->splits, 1, (struct tide_split){0, 1});
        store->is_split = true;
        result.err = TIDE_ERR_STALE_ROUTING;
    } else if (push.rule_range != NULL) {
        assert_int_equal(shard, store->is_split);
        assert_true(tide_slice_eq(push.rule_range->labels.pairs[0].value, TIDE_SLICE("r")));
        store->lacking = push.rule_range->labels.count - 1;
        for (size_t i = 1; i < push.rule_range->labels.count; i++)
            assert_int_equal(push.rule_range->labels.pairs[i].value.len, 0);
        assert_int_equal(push.rule_range->step_ms, INTERVAL_MS);
        store->first_ms = push.rule_range->min_ms;
        store->last_ms = push.rule_range->max_ms;
        store->spans++;
        store->span_samples += push.sample_count;
        for (uint32_t i = 0; i < push.sample_count; i++)
            store->span_sum += tide_value(push.bits[i]);
    }
    for (uint32_t i = 0; i < push.sample_count && push.rule_range == NULL; i++) {
        if (store->why != TIDE_OK)
            rejects[result.reject_count++] = (struct tide_push_reject){i, store->why};
        else
            store->set++;
        store->markers += push.bits[i] == TIDE_STALE_BITS;
        if (store->has_blocks && store->why == TIDE_OK)
            rejects[result.reject_count++] = (struct tide_push_reject){i, TIDE_ERR_EXISTS};
    }
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

/* A group with one rule, `r`, whose last results are 1 instead of m + 1. */
struct world {
    struct support_source *data;
    struct tide_source source; /* The data, in other processes. */
    size_t parts_asked;        /* Number of pushdown requests that they have received. */
    struct tide_engine *engine;
    struct store store;
    struct tide__rule_file file;
    struct tide__group_state state;
    struct tide_query_limits whole;
    struct tide_query_budget budget;
    int64_t bytes_per_ms; /* Memory of queries, by the length of their range. */
    struct tide__eval_context env;
};

static enum tide_err select_series(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct world *w = context;
    const struct tide_source *data = &w->data->source;
    const int64_t bytes = w->bytes_per_ms * (select->maxt_ms - select->mint_ms);
    const enum tide_err err =
        tide_query_memory_charge(&(struct tide_query_memory){.limits = limits}, (uint64_t)bytes);

    return err == TIDE_OK ? data->select(data->context, select, limits, out, diag) : err;
}

static enum tide_err ask(void *context, const struct tide_source_request *source_request,
                         struct tide_query_limits *limits, struct tide_response_sink sink,
                         struct tide_diag *diag)
{
    (void)limits;
    (void)sink;
    (void)diag;
    ((struct world *)context)->parts_asked += source_request->kind == TIDE_REQUEST_PUSHDOWN;
    return TIDE_ERR_TOO_LARGE; /* The engine evaluates the query itself. */
}

/* age_ms  How old the last result is.
 * m       The value of `m`; 0: there is no such series. */
static int set_up(void **state, int64_t age_ms, double m)
{
    static struct world w;
    const struct tide__rule_defaults defaults = {
        .tenant = TIDE_SLICE("t"), .file = TIDE_SLICE("f"), .interval_ms = INTERVAL_MS};
    const struct tide_slice text =
        TIDE_SLICE("groups: [{name: g, rules: [{record: r, expr: m + 1}]}]");
    const struct tide_label metric = {TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("r")};
    struct support_series *series;
    struct tide_late_samples late;
    int64_t last_ms;

    w = (struct world){.data = support_source_new()};
    w.source = (struct tide_source){.context = &w, .select = select_series, .request = ask};
    assert_int_equal(
        tide_engine_new(&(struct tide_engine_options){.threads = 1, .uses_pushdown = true},
                        &w.engine),
        TIDE_OK);
    w.store.sink =
        (struct tide_push_sink){.context = &w.store, .routing = routing, .push = take_push};
    w.env = (struct tide__eval_context){.engine = w.engine,
                                        .source = &w.source,
                                        .store = {&w.store.sink, 1},
                                        .timeout_ms = 60000,
                                        .backfill_window_ms = 3600000,
                                        .whole = &w.whole};
    assert_int_equal(tide__rule_file_read(text, &defaults, &w.file, NULL), TIDE_OK);
    assert_int_equal(tide__rule_group_state_init(&w.state, w.file.groups), TIDE_OK);
    w.state.eval_time_ns =
        tide__rule_group_eval_time(w.file.groups, (tide_clock_wall_ms() - age_ms) * 1000000);
    last_ms = w.state.eval_time_ns / 1000000;
    series = m == 0 ? NULL : support_source_series(w.data, "m");
    for (int64_t i = STEPS; i > 0 && series != NULL; i--)
        support_series_append(series, last_ms - (i - 1) * INTERVAL_MS, m);
    series = support_source_series(w.data, "r");
    for (int64_t i = STEPS; i > 0; i--)
        support_series_append(series, last_ms - (i - 1) * INTERVAL_MS, 1);
    tide__names_add(&w.state.rules[0].outputs.names, (struct tide_labels){&metric, 1});
    late = (struct tide_late_samples){0, last_ms - (STEPS - 1) * INTERVAL_MS, last_ms, false};
    assert_int_equal(tide__rule_group_late(&w.state, &w.env, &late, 1), TIDE_OK);
    *state = &w;
    return 0;
}

static int setup(void **state)
{
    return set_up(state, 0, 1);
}

static int setup_raised(void **state)
{
    return set_up(state, 3 * 3600000, 1);
}

static int setup_lowered(void **state)
{
    return set_up(state, 3 * 3600000, -1);
}

static int setup_gone(void **state)
{
    return set_up(state, 0, 0);
}

static int teardown(void **state)
{
    struct world *w = *state;

    tide__rule_group_state_deinit(&w->state);
    tide__rule_file_deinit(&w->file);
    tide_engine_free(w->engine);
    support_source_free(w->data);
    return 0;
}

/* Repairs until nothing is wrong, with this much time for each call. Returns the number of calls.
 */
static int recompute_all(struct world *w, int64_t pause_ms)
{
    int calls = 0;

    for (; tide__rule_group_is_outdated(&w->state); calls++) {
        assert_in_range(calls, 0, 1000);
        assert_int_equal(
            tide__rule_group_recompute(&w->state, &w->env, tide_clock_mono_ms() + pause_ms, NULL),
            TIDE_OK);
    }
    return calls;
}

/* Ends the process that evaluates the group, and begins another one. */
static void restart(struct world *w)
{
    struct tide_buf kv_entry = {0};

    assert_int_equal(tide__rule_group_write(&w->state, 1, true, &kv_entry), TIDE_OK);
    tide__rule_group_state_deinit(&w->state);
    assert_int_equal(tide__rule_group_state_init(&w->state, w->file.groups), TIDE_OK);
    assert_int_equal(tide__rule_group_read(&w->state, tide_buf_view(&kv_entry)), TIDE_OK);
    tide_buf_deinit(&kv_entry);
}

static void test_recompute__corrects_results(void **state)
{
    struct world *w = *state;

    assert_int_equal(recompute_all(w, 60000), 1);
    assert_int_equal(w->store.set, STEPS);
}

/* Other rules use half of the memory all the time. */
static void test_recompute__needs_less_memory_for_fewer_moments(void **state)
{
    struct world *w = *state;

    w->env.budget = &w->budget;
    w->env.waits_for_memory = true;
    w->env.memory_bytes_max = w->budget.memory_bytes_max = 100 << 20;
    w->budget.memory_bytes = 50 << 20;
    w->bytes_per_ms = (60 << 20) / (STEPS * INTERVAL_MS);
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, STEPS);
}

/* These results may be in blocks, where the higher one of two values counts. */
static void test_recompute__raises_old_results(void **state)
{
    struct world *w = *state;

    w->store.has_blocks = true;
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, STEPS);
    assert_int_equal(w->store.spans, 0);
}

static void test_recompute__lowers_results_in_blocks(void **state)
{
    struct world *w = *state;
    const int64_t last_ms = w->state.eval_time_ns / 1000000;

    w->store.has_blocks = true;
    recompute_all(w, 60000);
    assert_int_equal(w->store.spans, 1);
    assert_int_equal(w->store.span_samples, STEPS);
    assert_int_equal(w->store.first_ms, last_ms - (STEPS - 1) * INTERVAL_MS);
    assert_int_equal(w->store.last_ms, last_ms);
    assert_int_equal(w->store.lacking, 0);
}

static void test_recompute__lowers_results_that_move_to_a_new_shard(void **state)
{
    struct world *w = *state;

    assert_int_equal(tide_split_table_new(&w->store.splits), TIDE_OK);
    w->store.has_blocks = true;
    assert_int_equal(recompute_all(w, 60000), 1);
    assert_true(w->store.is_split);
    assert_int_equal(w->store.spans, 1);
    assert_int_equal(w->store.span_samples, STEPS);
    tide_split_table_free(w->store.splits);
}

/* Prometheus evaluates the same rule at the same times, and sends the results with its external
 * labels. */
static void test_recompute__results_of_prometheus_stay(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r{cluster=\"a\"}");
    const int64_t last_ms = w->state.eval_time_ns / 1000000;

    for (int64_t i = STEPS; i > 0; i--)
        support_series_append(series, last_ms - (i - 1) * INTERVAL_MS, 1);
    w->store.has_blocks = true;
    recompute_all(w, 60000);
    assert_int_equal(w->store.span_samples, STEPS);
    assert_int_equal(w->store.lacking, 1);
}

/* The input has been deleted, and then other samples come late. */
static void test_recompute__results_outlive_their_input(void **state)
{
    struct world *w = *state;

    recompute_all(w, 60000);
    assert_int_equal(w->store.set, 0);
}

/* The tombstone for lower results also hides a series whose input is gone. */
static void test_recompute__a_tombstone_hides_no_result_that_stays(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r{job=\"gone\"}");
    const struct tide_label job = {TIDE_SLICE("job"), TIDE_SLICE("gone")};
    const int64_t last_ms = w->state.eval_time_ns / 1000000;

    for (int64_t i = 10; i > 0; i--)
        support_series_append(series, last_ms - i * INTERVAL_MS, 7);
    tide__names_add(&w->state.rules[0].outputs.names, (struct tide_labels){&job, 1});
    w->store.has_blocks = true;
    recompute_all(w, 60000);
    assert_int_equal(w->store.span_samples, STEPS + 10);
    assert_int_equal(w->store.span_sum, 10 * 7);
}

/* The rule fails, as in an evaluation. Otherwise all corrections of its group would be refused. */
static void test_recompute__labels_may_be_impossible(void **state)
{
    struct world *w = *state;

    w->file.groups[0].rules[0].query = TIDE_SLICE("label_replace(m, \"a\", \"\\xff\", \"\", \"\")");
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, 0);
    assert_int_equal(w->state.recomputed.failed, STEPS);
}

static void come_late(struct world *w, const char *metric)
{
    const int64_t last_ms = w->state.eval_time_ns / 1000000;
    const struct tide_late_samples late = {tide_late_metric(tide_slice_str(metric)),
                                           last_ms - (STEPS - 1) * INTERVAL_MS, last_ms, true};

    assert_int_equal(tide__rule_group_late(&w->state, &w->env, &late, 1), TIDE_OK);
}

/* The expression was changed ten evaluations ago. */
static void test_recompute__results_of_another_expression_stay(void **state)
{
    struct world *w = *state;

    w->state.rules[0].outdated.count = 0;
    w->state.rules[0].since_ms = w->state.eval_time_ns / 1000000 - 10 * INTERVAL_MS + 1;
    restart(w);
    come_late(w, "m");
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, 10);
}

/* They have the series and the evaluation times of the rule. */
static void test_recompute__imported_results_stay(void **state)
{
    struct world *w = *state;

    come_late(w, "r");
    for (int i = 0; i < 2; i++) {
        restart(w);
        come_late(w, "m");
        recompute_all(w, 60000);
        assert_int_equal(w->store.set, 0);
    }
}

/* The stored results have other milliseconds and three times the interval, with one gap. */
static void test_recompute__a_backfill_only_fills_gaps(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r");
    const int64_t first_ms = w->state.eval_time_ns / 1000000 - (STEPS - 1) * INTERVAL_MS;

    series->count = 0;
    for (int64_t i = 0; i < STEPS; i += 3)
        if (i <= 30 || i >= 60)
            support_series_append(series, first_ms + i * INTERVAL_MS + 1, 1);
    w->state.rules[0].foreign = w->state.rules[0].outdated;
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, 59 - 32 + 1);
    assert_int_equal(w->store.markers, 0);
}

/* Every query is too slow, since the machine is busy. That says nothing about the results that are
 * stored. */
static void test_recompute__keeps_results_that_it_cannot_compute(void **state)
{
    struct world *w = *state;

    w->env.timeout_ms = -1000;
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, 0);
    assert_int_equal(w->state.recomputed.failed, STEPS);
}

/* Without any time it goes on in small steps, so that evaluations do not wait for it. */
static void test_recompute__ends_in_time_and_goes_on_later(void **state)
{
    struct world *w = *state;

    assert_in_range(recompute_all(w, -1), STEPS, 2 * STEPS);
    assert_int_equal(w->store.set, STEPS);
}

/* New series have to wait while memory is short. Then their results are added later. */
static void test_recompute__adds_results_that_had_to_wait(void **state)
{
    struct world *w = *state;
    const int64_t next_ns = w->state.eval_time_ns + INTERVAL_MS * 1000000;

    w->store.why = TIDE_ERR_MEMORY_SHORT;
    assert_int_equal(
        tide__rule_group_recompute(&w->state, &w->env, tide_clock_mono_ms() + 60000, NULL),
        TIDE_ERR_MEMORY_SHORT);
    assert_true(tide__rule_group_is_outdated(&w->state));
    w->store.why = TIDE_OK;
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, STEPS);

    w->store.why = TIDE_ERR_SERIES_SCARCE;
    assert_int_equal(tide__rule_group_evaluate(&w->state, &w->env, next_ns, NULL), TIDE_OK);
    w->store.why = TIDE_OK;
    assert_int_equal(recompute_all(w, 60000), 1);
    assert_int_equal(w->store.set, STEPS + 1);
}

/* There is no use in trying again. */
static void test_recompute__leaves_results_that_are_refused_for_good(void **state)
{
    struct world *w = *state;

    w->store.why = TIDE_ERR_SERIES_LIMIT;
    assert_int_equal(recompute_all(w, 60000), 1);
    assert_int_equal(tide__rule_group_evaluate(&w->state, &w->env,
                                               w->state.eval_time_ns + INTERVAL_MS * 1000000, NULL),
                     TIDE_OK);
    assert_false(tide__rule_group_is_outdated(&w->state));
}

/* Single evaluation times are computed without pushdown. All other queries still use it. */
static void test_recompute__other_queries_still_have_parts(void **state)
{
    struct world *w = *state;
    const struct tide_engine_params params = {
        .expr = TIDE_SLICE("sum(m)"), .tenant = TIDE_SLICE("t"), .instant = true};
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result;

    recompute_all(w, -1);
    w->parts_asked = 0;
    assert_int_equal(tide__rule_query(&w->env, &params, w->env.source, &limits, &result, NULL),
                     TIDE_OK);
    tide__rule_query_end(&limits, result);
    assert_int_equal(w->parts_asked, 1);
}

/* A rule of another group may have the same name, and other evaluation times. */
static void test_recompute__series_of_other_groups_go_on(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r{job=\"a\"}");
    const struct tide_label job = {TIDE_SLICE("job"), TIDE_SLICE("b")};
    const int64_t last_ms = w->state.eval_time_ns / 1000000;

    for (int64_t i = 2 * STEPS; i > 0; i--)
        support_series_append(series, last_ms - i * INTERVAL_MS + 1000, 1);
    tide__names_add(&w->state.rules[0].outputs.names, (struct tide_labels){&job, 1});
    recompute_all(w, 60000);
    assert_int_equal(w->store.set, STEPS);
    assert_int_equal(w->store.markers, 0);
}

/* After a restart, the series that have a sample at the last evaluation time are looked up. Those
 * that the rule no longer has end, but not those that a Prometheus with the same rule has sent. */
static void test_restore_series__series_of_prometheus_go_on(void **state)
{
    static const char *const stored[] = {
        "r{job=\"a\"}", "r{job=\"b\"}", "r{cluster=\"c\",job=\"a\"}", "r{cluster=\"c\",job=\"b\"}"};
    struct world *w = *state;
    const int64_t last_ms = w->state.eval_time_ns / 1000000;
    const int64_t interval_ns = INTERVAL_MS * 1000000;

    support_series_append(support_source_series(w->data, "m{job=\"a\"}"), last_ms, 1);
    assert_int_equal(
        tide__rule_group_evaluate(&w->state, &w->env, w->state.eval_time_ns + interval_ns, NULL),
        TIDE_OK);
    for (size_t i = 0; i < sizeof(stored) / sizeof(stored[0]); i++)
        support_series_append(support_source_series(w->data, stored[i]), last_ms + INTERVAL_MS, 1);
    restart(w);
    assert_int_equal(tide__rule_group_restore_series(&w->state, &w->env, NULL), TIDE_OK);
    assert_int_equal(w->store.markers, 0);
    assert_int_equal(
        tide__rule_group_evaluate(&w->state, &w->env, w->state.eval_time_ns + interval_ns, NULL),
        TIDE_OK);
    assert_int_equal(w->store.markers, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_recompute__corrects_results, setup, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__needs_less_memory_for_fewer_moments, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__raises_old_results, setup_raised, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__lowers_results_that_move_to_a_new_shard,
                                        setup_lowered, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__lowers_results_in_blocks, setup_lowered,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__results_of_prometheus_stay, setup_lowered,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__results_outlive_their_input, setup_gone,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__a_tombstone_hides_no_result_that_stays,
                                        setup_lowered, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__results_of_another_expression_stay, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__imported_results_stay, setup, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__a_backfill_only_fills_gaps, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__labels_may_be_impossible, setup, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__keeps_results_that_it_cannot_compute, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__ends_in_time_and_goes_on_later, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__adds_results_that_had_to_wait, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__leaves_results_that_are_refused_for_good,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_recompute__other_queries_still_have_parts, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_recompute__series_of_other_groups_go_on, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_restore_series__series_of_prometheus_go_on, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
