/* What lines and spans add to a plan, and how their measurements are saved. */
#include "plan/plan_private.h"
#include "support_measurements.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define assert_near(value, expected) assert_true(fabs((value) / (expected)-1) < 1e-6)
#define MB 1e6

static const struct capacity_machine machine = {.cores = 4, .memory_bytes = 16 * GIB};

/* A MB of lines takes 0.03 CPU seconds on each node, 200 kB of heads and 100 kB of blocks. */
static struct measurements with_logs(void)
{
    struct measurements m = example_measurements();

    for (int topology = 0; topology < TOPOLOGY_COUNT; topology++) {
        struct signal_points *points = &m.signals[SIGNAL_LOGS].points[topology];
        const double nodes = topology == TOPOLOGY_CLUSTER ? MEASURED_NODES : 1;

        for (; points->count < 2; points->count++) {
            const double mb = points->count == 0 ? 25 : 100;

            points->items[points->count] =
                (struct signal_point){mb * MB,
                                      {[SIGNAL_WRITE_CPU_S] = 0.02 * mb * nodes,
                                       [SIGNAL_MERGE_CPU_S] = 0.01 * mb * nodes,
                                       [SIGNAL_HEAD_BYTES] = 0.2 * mb * MB,
                                       [SIGNAL_MEMORY_BYTES] = 10 * MB * sqrt(mb),
                                       [SIGNAL_BLOCK_BYTES] = 0.1 * mb * MB}};
        }
    }
    return m;
}

static struct capacity_load load_of(double series, double bytes_per_s, uint32_t replicas)
{
    return (struct capacity_load){.series = series,
                                  .signals = {[SIGNAL_LOGS] = {bytes_per_s, 9 * DAY_S}},
                                  .retention_s = 90 * DAY_S,
                                  .replicas = replicas};
}

static struct capacity_plan plan_of(const struct measurements *m, struct capacity_load load)
{
    struct capacity_plan plan;

    assert_int_equal(tide__capacity_plan(m, &load, &machine, &plan, NULL), TIDE_OK);
    return plan;
}

static void test_signal_plan__lines_add_to_the_needs_of_the_series(void **state)
{
    const struct measurements m = with_logs();
    const struct capacity_plan without = plan_of(&m, load_of(1e6, 0, 3));
    const struct capacity_plan with = plan_of(&m, load_of(1e6, 0.125 * MB, 3));
    struct capacity_load in_bucket = load_of(0, 0.125 * MB, 3);

    (void)state;
    assert_near(with.normal.cores - without.normal.cores, 0.03 * 0.125);
    /* Half an hour has 225 MB. Blocks are kept for 9 days and one more, and a day is merged. */
    assert_near(with.normal.memory_bytes - without.normal.memory_bytes, 150 * MB);
    assert_near(with.normal.block_bytes - without.normal.block_bytes, 10 * 0.0125 * MB * DAY_S);
    assert_true(with.normal.compaction_bytes >= without.normal.compaction_bytes + 1080 * MB);
    in_bucket.has_bucket = true;
    assert_near(plan_of(&m, in_bucket).bucket_bytes, 10 * 0.0125 * MB * DAY_S);
}

static void test_signal_plan__cores_decide_the_nodes_and_full_heads_bound_the_memory(void **state)
{
    const struct measurements m = with_logs();
    const struct capacity_plan plan = plan_of(&m, load_of(0, 200 * MB, 3));

    (void)state;
    /* Up to 27 cores, of which a node may have 2.8, need 10 nodes and one that may fail. */
    assert_int_equal(plan.nodes, 11);
    assert_near(plan.normal.memory_bytes, 10 * MB * sqrt(64 * 1024 * 1024 / 0.2 / MB));
}

static void test_signal_plan__measurements_are_saved_and_must_cover_the_load(void **state)
{
    const struct measurements m = with_logs();
    struct capacity_load load = load_of(0, MB, 1);
    json_t *json = tide__measurements_json(&m);
    char *text = json_dumps(json, 0);
    struct tide_diag diag = {""};
    struct measurements read;
    struct capacity_plan plan;

    (void)state;
    assert_int_equal(tide__measurements_parse(tide_slice_str(text), &read, NULL), TIDE_OK);
    assert_near(plan_of(&read, load).normal.cores, 0.03);
    load.signals[SIGNAL_SPANS] = (struct signal_load){100, DAY_S};
    assert_int_equal(tide__capacity_plan(&read, &load, &machine, &plan, &diag), TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, "lack spans"));
    tide__measurements_deinit(&read);
    free(text);
    json_decref(json);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_signal_plan__lines_add_to_the_needs_of_the_series),
        cmocka_unit_test(test_signal_plan__cores_decide_the_nodes_and_full_heads_bound_the_memory),
        cmocka_unit_test(test_signal_plan__measurements_are_saved_and_must_cover_the_load),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
