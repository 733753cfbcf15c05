/* Which rules of a group send their requests to the shards together. */
#include "support_sharded.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "group_private.h"

#include "tide/base/clock.h"

#define INTERVAL_MS INT64_C(10000)

struct world {
    struct support_source *data;
    struct support_sharded sharded;
    struct tide_engine *of_shards;
    struct tide_push_sink sink;
    struct tide_query_limits whole;
    struct tide_query_budget budget;
    struct tide__eval_context env;
    struct tide__rule_file file;
    struct tide__group_state state;
    int64_t eval_time_ns;
};

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    (void)context, (void)shard;
    tide_buf_deinit(bytes);
    done(done_context, &(struct tide_push_result){.err = TIDE_OK});
}

/* Makes a group, and two shards with the series `m`. */
static void world_init(struct world *w, const char *text)
{
    const struct tide__rule_defaults defaults = {
        .tenant = TIDE_SLICE("t"), .file = TIDE_SLICE("f"), .interval_ms = INTERVAL_MS};
    const struct tide_engine_options pushes_down = {.threads = 1, .uses_pushdown = true};

    *w = (struct world){.data = support_source_new(), .sink = {.routing = routing, .push = push}};
    w->env = (struct tide__eval_context){.source = &w->sharded.source,
                                         .store = {.sink = &w->sink, .identity_seed = 1},
                                         .timeout_ms = 60000,
                                         .budget = &w->budget,
                                         .whole = &w->whole};
    assert_int_equal(tide_engine_new(&pushes_down, &w->env.engine), TIDE_OK);
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &w->of_shards),
                     TIDE_OK);
    assert_int_equal(tide__rule_file_read(tide_slice_str(text), &defaults, &w->file, NULL),
                     TIDE_OK);
    assert_int_equal(tide__rule_group_state_init(&w->state, w->file.groups), TIDE_OK);
    w->eval_time_ns = tide__rule_group_eval_time(w->file.groups, tide_clock_wall_ms() * 1000000);
    support_series_append(support_source_series(w->data, "m"), w->eval_time_ns / 1000000, 1);
    support_sharded_init(&w->sharded, w->data, 2, w->of_shards);
}

static void world_deinit(struct world *w)
{
    assert_int_equal(atomic_load(&w->budget.memory_bytes), 0);
    tide__rule_group_state_deinit(&w->state);
    tide__rule_file_deinit(&w->file);
    support_sharded_deinit(&w->sharded);
    tide_engine_free(w->env.engine);
    tide_engine_free(w->of_shards);
    support_source_free(w->data);
}

/* Evaluates the group, and returns the number of requests that this took. Afterwards all rules
 * count as fast, also on a busy machine. */
static size_t evaluate(struct world *w, enum tide_err expected)
{
    w->sharded.requests = 0;
    w->eval_time_ns += INTERVAL_MS * 1000000;
    assert_int_equal(tide__rule_group_evaluate(&w->state, &w->env, w->eval_time_ns, NULL),
                     expected);
    for (size_t i = 0; i < w->state.group->rule_count; i++)
        w->state.rules[i].took_ns = 1;
    return w->sharded.requests;
}

static void test_rule_batch__ends_before_a_rule_that_reads_unstored_results(void **state)
{
    struct world w;

    (void)state;
    world_init(&w, "groups: [{name: g, rules: ["
                   "{record: a, expr: sum(m)}, {record: b, expr: count(m)},"
                   "{record: c, expr: sum(a)}, {record: d, expr: max(m)},"
                   "{record: e, expr: sum(b)},"
                   "{record: f, expr: 'sum({__name__=~\"c|x\"})'}]}]");
    assert_int_equal(evaluate(&w, TIDE_OK), 6); /* Their cost is not known yet. */
    assert_int_equal(evaluate(&w, TIDE_OK), 3);
    assert_int_equal(w.state.rules[1].outputs.series.count, 1);
    assert_int_equal(w.state.rules[2].outputs.series.count, 0);
    assert_int_equal(w.state.rules[3].outputs.series.count, 1);
    world_deinit(&w);
}

static void test_rule_batch__minds_the_results_of_rules_before_it(void **state)
{
    struct world w;

    (void)state;
    world_init(&w, "groups: [{name: g, rules: [{record: a, expr: sum(m)},"
                   "{record: b, expr: count(m)}, {record: c, expr: sum(a)}]}]");
    evaluate(&w, TIDE_OK);
    w.state.rules[0].took_ns = 1000000000; /* It runs alone, and its result waits. */
    assert_int_equal(evaluate(&w, TIDE_OK), 3);
    world_deinit(&w);
}

static void test_rule_batch__ends_before_a_slow_or_failing_rule(void **state)
{
    struct world w;

    (void)state;
    world_init(&w, "groups: [{name: g, rules: [{record: a, expr: sum(m)},"
                   "{record: b, expr: count(m)}, {record: c, expr: max(m)},"
                   "{record: d, expr: min(m)}, {record: e, expr: avg(m)}]}]");
    evaluate(&w, TIDE_OK);
    w.state.rules[2].took_ns = 1000000000;
    assert_int_equal(evaluate(&w, TIDE_OK), 3);
    w.state.rules[2].error[0] = 'x';
    assert_int_equal(evaluate(&w, TIDE_OK), 3);
    assert_int_equal(evaluate(&w, TIDE_OK), 1);
    world_deinit(&w);
}

static void test_rule_batch__pauses_after_a_failure(void **state)
{
    struct world w;

    (void)state;
    world_init(&w, "groups: [{name: g, rules: [{record: a, expr: sum(m)},"
                   "{record: b, expr: count(m)}, {record: c, expr: max(m)}]}]");
    evaluate(&w, TIDE_OK);
    w.sharded.last = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(evaluate(&w, TIDE_ERR_UNAVAILABLE), 1 + 3);
    w.sharded.last = TIDE_OK;
    for (int i = 1; i < 10; i++)
        assert_int_equal(evaluate(&w, TIDE_OK), 3);
    assert_int_equal(evaluate(&w, TIDE_OK), 1);
    world_deinit(&w);
}

static void test_rule_batch__does_not_confirm_the_change_of_an_alert(void **state)
{
    struct world w;

    (void)state;
    world_init(&w, "groups: [{name: g, rules: [{alert: A, expr: 'count_over_time(m[25s])'},"
                   "{record: b, expr: 'count_over_time(m[25s])'}]}]");
    evaluate(&w, TIDE_OK);
    assert_int_equal(evaluate(&w, TIDE_OK), 1);
    assert_int_equal(evaluate(&w, TIDE_OK), 2); /* The sample has left the window. */
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rule_batch__ends_before_a_rule_that_reads_unstored_results),
        cmocka_unit_test(test_rule_batch__minds_the_results_of_rules_before_it),
        cmocka_unit_test(test_rule_batch__ends_before_a_slow_or_failing_rule),
        cmocka_unit_test(test_rule_batch__pauses_after_a_failure),
        cmocka_unit_test(test_rule_batch__does_not_confirm_the_change_of_an_alert),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
