/* What must hold for a plan with the built-in costs, whatever they are. */
#include "plan/capacity_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_model__plans_keep_their_headroom_and_grow_with_the_load(void **state)
{
    const struct capacity_machine machine = {.cores = 4, .memory_bytes = 16e9};
    json_t *built_in = json_loads(tide__capacity_costs_json, 0, NULL);
    struct capacity_model model = {.alone.idle_cpu = 0};
    struct costs_source source = {.changed = false};
    uint32_t nodes = 3;

    (void)state;
    assert_int_equal(tide__costs_read(built_in, &model, &source, NULL), TIDE_OK);
    json_decref(built_in);
    for (uint32_t series = 100000; series < 30000000; series *= 4) {
        const struct capacity_load load = {.series = series,
                                           .targets = series / 1000.0,
                                           .interval_s = 15,
                                           .labels = 10,
                                           .retention_s = 30 * 86400,
                                           .replicas = 3,
                                           .long_range_s = 86400,
                                           .long_step_s = 300,
                                           .long_series = 100,
                                           .long_groups = 1};
        struct capacity_plan plan;

        assert_int_equal(tide__capacity_plan(&load, &model, &machine, &plan, NULL), TIDE_OK);
        assert_true(plan.nodes >= nodes);
        assert_true(plan.degraded.cores <= 0.7 * machine.cores);
        assert_true(plan.degraded.memory_bytes <= 0.75 * machine.memory_bytes);
        assert_true(plan.nodes * plan.disk_bytes >= 3 * plan.blocks.samples_bytes);
        nodes = plan.nodes;
    }
    assert_true(nodes > 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_model__plans_keep_their_headroom_and_grow_with_the_load),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
