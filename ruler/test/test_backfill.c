/* Results that are computed for the past, also on a machine that lacks the time for it. */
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
    size_t set;        /* Samples that got a value. */
    size_t markers;    /* Staleness markers, which `set` counts, too. */
    enum tide_err why; /* Why it refuses all samples; TIDE_OK: it does not. */
};

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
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
    (void)shard;
    for (uint32_t i = 0; i < push.sample_count; i++) {
        if (store->why != TIDE_OK)
            rejects[result.reject_count++] = (struct tide_push_reject){i, store->why};
        else
            store->set++;
        store->markers += push.bits[i] == TIDE_STALE_BITS;
    }
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

/* A group with one rule, `r`, which lacks its last results. */
struct world {
    struct support_source *data;
    struct tide_source source;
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

static int setup(void **state)
{
    static struct world w;
    const struct tide__rule_defaults defaults = {
        .tenant = TIDE_SLICE("t"), .file = TIDE_SLICE("f"), .interval_ms = INTERVAL_MS};
    const struct tide_slice text =
        TIDE_SLICE("groups: [{name: g, rules: [{record: r, expr: m + 1}]}]");
    const struct tide_label metric = {TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("r")};
    struct support_series *series;
    int64_t last_ms;

    w = (struct world){.data = support_source_new()};
    w.source = (struct tide_source){.context = &w, .select = select_series};
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &w.engine),
                     TIDE_OK);
    w.store.sink =
        (struct tide_push_sink){.context = &w.store, .routing = routing, .push = take_push};
    w.env = (struct tide__eval_context){.engine = w.engine,
                                        .source = &w.source,
                                        .store = {.sink = &w.store.sink, .identity_seed = 1},
                                        .timeout_ms = 60000,
                                        .whole = &w.whole};
    assert_int_equal(tide__rule_file_read(text, &defaults, &w.file, NULL), TIDE_OK);
    assert_int_equal(tide__rule_group_state_init(&w.state, w.file.groups), TIDE_OK);
    w.state.eval_time_ns =
        tide__rule_group_eval_time(w.file.groups, tide_clock_wall_ms() * 1000000);
    last_ms = w.state.eval_time_ns / 1000000;
    series = support_source_series(w.data, "m");
    for (int64_t i = STEPS; i > 0; i--)
        support_series_append(series, last_ms - (i - 1) * INTERVAL_MS, 1);
    tide__names_add(&w.state.rules[0].outputs.names, (struct tide_labels){&metric, 1});
    w.state.backfill = (struct tide__backfill){
        .times = {last_ms - (STEPS - 1) * INTERVAL_MS, last_ms + 1}, .steps = STEPS};
    *state = &w;
    return 0;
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

/* Returns the number of batches. */
static int fill_all(struct world *w)
{
    int calls = 0;

    for (; tide__backfill_is_pending(&w->state.backfill); calls++) {
        assert_in_range(calls, 0, 1000);
        assert_int_equal(tide__backfill_batch(&w->state.backfill, &w->state, &w->env, NULL),
                         TIDE_OK);
    }
    return calls;
}

/* Ends the process that evaluates the group, and begins another one. */
static void restart(struct world *w)
{
    struct tide_buf kv_entry = {0};

    assert_int_equal(tide__rule_group_write(&w->state, true, &kv_entry), TIDE_OK);
    tide__rule_group_state_deinit(&w->state);
    assert_int_equal(tide__rule_group_state_init(&w->state, w->file.groups), TIDE_OK);
    assert_int_equal(tide__rule_group_read(&w->state, tide_buf_view(&kv_entry)), TIDE_OK);
    tide_buf_deinit(&kv_entry);
}

static void test_backfill__writes_missing_results(void **state)
{
    struct world *w = *state;

    assert_int_equal(fill_all(w), 1);
    assert_int_equal(w->store.set, STEPS);
}

/* Other rules use half of the memory all the time. */
static void test_backfill__needs_less_memory_for_fewer_moments(void **state)
{
    struct world *w = *state;

    w->env.budget = &w->budget;
    w->env.waits_for_memory = true;
    w->budget.memory_bytes_max = w->env.memory_bytes_max = 100 << 20;
    w->budget.memory_bytes = 50 << 20;
    w->bytes_per_ms = (60 << 20) / (STEPS * INTERVAL_MS);
    fill_all(w);
    assert_int_equal(w->store.set, STEPS);
}

/* The rule fails, as in an evaluation. Otherwise all results of its group would be refused. */
static void test_backfill__labels_may_be_impossible(void **state)
{
    struct world *w = *state;

    w->file.groups[0].rules[0].query = TIDE_SLICE("label_replace(m, \"a\", \"\\xff\", \"\", \"\")");
    fill_all(w);
    assert_int_equal(w->store.set, 0);
    assert_int_equal(w->state.backfill.failed, STEPS);
}

/* The stored results have other milliseconds and three times the interval, with one gap. */
static void test_backfill__only_fills_gaps(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r");
    const int64_t first_ms = w->state.eval_time_ns / 1000000 - (STEPS - 1) * INTERVAL_MS;

    for (int64_t i = 0; i < STEPS; i += 3)
        if (i <= 30 || i >= 60)
            support_series_append(series, first_ms + i * INTERVAL_MS + 1, 1);
    fill_all(w);
    assert_int_equal(w->store.set, 59 - 32 + 1);
    assert_int_equal(w->store.markers, 0);
    assert_int_equal(w->state.backfill.skipped, 10 + 13);
}

/* Stores the results of `r` at its evaluation times, except every second one from `first` on. */
static void store_with_gaps(struct world *w, int64_t first, int64_t gap_count)
{
    struct support_series *series = support_source_series(w->data, "r");

    for (int64_t i = 0; i < STEPS; i++)
        if (i < first || i >= first + 2 * gap_count || (i - first) % 2 == 1)
            support_series_append(series, w->state.backfill.times.from_ms + i * INTERVAL_MS, 1);
}

static void test_backfill__fills_equal_gaps_in_a_row(void **state)
{
    struct world *w = *state;

    store_with_gaps(w, 21, 3);
    fill_all(w);
    assert_int_equal(w->store.set, 3);
    assert_int_equal(w->state.backfill.skipped, 0);
}

/* Four equal gaps reach beyond the lookback, which must not make them look as if they went on. */
static void test_backfill__fills_long_equal_gaps_in_small_batches(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r");
    const int64_t step = tide_engine_lookback_ms(w->env.engine) / 2 / INTERVAL_MS;

    for (int64_t i = 0; i < STEPS; i++)
        if (i < step || i >= 5 * step || i % step == 0)
            support_series_append(series, w->state.backfill.times.from_ms + i * INTERVAL_MS, 1);
    w->state.backfill.steps = 1;
    w->state.backfill.times.from_ms += 2 * step * INTERVAL_MS;
    fill_all(w);
    assert_int_equal(w->store.set, 3 * (step - 1));
    assert_int_equal(w->state.backfill.skipped, 0);
}

/* The group once had twice the interval. A batch of one evaluation time sees only a part of it. */
static void test_backfill__counts_what_it_skips_in_a_longer_interval(void **state)
{
    struct world *w = *state;

    store_with_gaps(w, 11, 40);
    w->state.backfill.steps = 1;
    fill_all(w);
    assert_int_equal(w->store.set, 0);
    assert_int_equal(w->state.backfill.skipped, 40);
}

static void test_backfill__reports_the_warning_of_a_query(void **state)
{
    struct world *w = *state;
    struct tide_diag warning = {{0}};

    w->file.groups[0].rules[0].query = TIDE_SLICE("quantile(2, m)");
    w->state.backfill.warning = &warning;
    fill_all(w);
    assert_non_null(strstr(warning.text, "rule \"r\": PromQL warning: quantile value"));
}

/* Every query is too slow, since the machine is busy. */
static void test_backfill__counts_results_that_it_cannot_compute(void **state)
{
    struct world *w = *state;

    w->env.timeout_ms = -1000;
    fill_all(w);
    assert_int_equal(w->store.set, 0);
    assert_int_equal(w->state.backfill.failed, STEPS);
}

/* The series ends between two batches. */
static void test_backfill__goes_on_after_a_restart_and_ends_series(void **state)
{
    struct world *w = *state;

    support_series_append(support_source_series(w->data, "r"),
                          w->state.backfill.times.from_ms - INTERVAL_MS, 1);
    w->file.groups[0].rules[0].query = TIDE_SLICE("m > 1");
    restart(w);
    fill_all(w);
    assert_int_equal(w->store.set, 1);
    assert_int_equal(w->store.markers, 1);
}

/* New series have to wait while memory is short. Then their results are added later. */
static void test_backfill__adds_results_that_had_to_wait(void **state)
{
    struct world *w = *state;

    w->store.why = TIDE_ERR_MEMORY_SHORT;
    assert_int_equal(tide__backfill_batch(&w->state.backfill, &w->state, &w->env, NULL),
                     TIDE_ERR_MEMORY_SHORT);
    w->store.why = TIDE_OK;
    fill_all(w);
    assert_int_equal(w->store.set, STEPS);
}

/* There is no use in trying again. */
static void test_backfill__leaves_results_that_are_refused_for_good(void **state)
{
    struct world *w = *state;

    w->store.why = TIDE_ERR_SERIES_LIMIT;
    assert_int_equal(fill_all(w), 1);
    assert_int_equal(w->state.backfill.refused, STEPS);
}

/* A rule of another group may have the same name, and other evaluation times. */
static void test_backfill__series_of_other_groups_go_on(void **state)
{
    struct world *w = *state;
    struct support_series *series = support_source_series(w->data, "r{job=\"a\"}");
    const struct tide_label job = {TIDE_SLICE("job"), TIDE_SLICE("b")};
    const int64_t last_ms = w->state.eval_time_ns / 1000000;

    for (int64_t i = 2 * STEPS; i > 0; i--)
        support_series_append(series, last_ms - i * INTERVAL_MS + 1000, 1);
    tide__names_add(&w->state.rules[0].outputs.names, (struct tide_labels){&job, 1});
    fill_all(w);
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
        cmocka_unit_test_setup_teardown(test_backfill__writes_missing_results, setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__needs_less_memory_for_fewer_moments, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_backfill__labels_may_be_impossible, setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__only_fills_gaps, setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__fills_equal_gaps_in_a_row, setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__fills_long_equal_gaps_in_small_batches,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__counts_what_it_skips_in_a_longer_interval,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__reports_the_warning_of_a_query, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_backfill__counts_results_that_it_cannot_compute, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_backfill__goes_on_after_a_restart_and_ends_series,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__adds_results_that_had_to_wait, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_backfill__leaves_results_that_are_refused_for_good,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_backfill__series_of_other_groups_go_on, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_restore_series__series_of_prometheus_go_on, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
