#include "plan/plan_private.h"
#include "support_measurements.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define assert_near(value, expected) assert_true(fabs((value) / (expected)-1) < 1e-6)

static const struct capacity_machine machine = {.cores = 4, .memory_bytes = 16 * GIB};
static struct measurements measurements; /* Plans borrow them. */

static int reset_measurements(void **state)
{
    (void)state;
    measurements = example_measurements();
    return 0;
}

static struct capacity_load load_of(double series, uint32_t replicas)
{
    return (struct capacity_load){
        .series = series, .retention_s = 90 * DAY_S, .replicas = replicas};
}

static struct capacity_plan plan_on(struct capacity_load load, struct capacity_machine on)
{
    struct capacity_plan plan;

    assert_int_equal(tide__capacity_plan(&measurements, &load, &on, &plan, NULL), TIDE_OK);
    return plan;
}

static void assert_refused(struct capacity_load load, const char *reason)
{
    struct tide_diag diag = {""};
    struct capacity_plan plan;

    assert_int_equal(tide__capacity_plan(&measurements, &load, &machine, &plan, &diag),
                     TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, reason));
}

static bool has_note(const struct notes *notes, const char *text)
{
    for (size_t i = 0; i < notes->count; i++)
        if (strstr(notes->items[i], text) != NULL)
            return true;
    return false;
}

static void test_plan__the_measured_topologies_need_what_the_fits_say(void **state)
{
    (void)state;
    for (uint32_t replicas = 1; replicas <= 3; replicas += 2) {
        const struct capacity_plan plan = plan_on(load_of(1e6, replicas), machine);

        assert_int_equal(plan.nodes, replicas);
        assert_near(plan.beyond, 10);
        assert_near(plan.normal.cores, 0.16);
        assert_near(plan.normal.memory_bytes, 3.2e8 + 7e8 + 1e8);
        /* Compaction leaves 80 %, and blocks expire up to 14 days late. */
        assert_near(plan.normal.block_bytes, 0.8 * 5e4 * 104 * DAY_S);
        assert_near(plan.machine.disk_bytes * DISK_FULL_MAX, plan.degraded.high.disk_bytes);
    }
}

static void test_plan__beyond_the_measurements_the_wal_follows_the_checkpoints(void **state)
{
    (void)state;
    assert_near(plan_on(load_of(5e4, 1), machine).normal.wal_bytes, 2000 * 5e4);
    assert_near(plan_on(load_of(1e6, 1), machine).normal.wal_bytes,
                2000 * 1e5 + 2 * (700 + 300 / 4) * 9e5);
}

/* The factors are the extremes of measured / predicted in docs/design/capacity.md. */
static void test_plan__the_range_has_the_recorded_misses_and_is_not_much_wider(void **state)
{
    const struct capacity_use use = plan_on(load_of(1e6, 3), machine).normal;

    (void)state;
    assert_true(use.high.cores >= 77.4 / 53.1 * use.cores);
    assert_true(use.high.memory_bytes >= 616.0 / 480 * use.memory_bytes);
    assert_true(use.high.disk_bytes >= 41.1 / 33.9 * use.disk_bytes);
    assert_true(use.low.cores <= 85.8 / 90.6 * use.cores);
    assert_true(use.low.memory_bytes <= 336.0 / 340 * use.memory_bytes);
    assert_true(use.low.disk_bytes <= 31.3 / 32.5 * use.disk_bytes);
    assert_true(use.low.cores >= use.high.cores / 2);
    assert_true(use.low.memory_bytes >= use.high.memory_bytes * 2 / 3);
    assert_true(use.low.disk_bytes >= use.high.disk_bytes * 2 / 3);
}

static double cores_margin(double series)
{
    const struct capacity_use use = plan_on(load_of(series, 3), machine).normal;

    return use.high.cores / use.cores - 1;
}

static void test_plan__extrapolation_and_noise_widen_the_range_and_noise_is_named(void **state)
{
    struct capacity_plan plan = plan_on(load_of(1e6, 3), machine);

    (void)state;
    assert_near(cores_margin(5e4), 0.25);
    assert_near(cores_margin(1e6), 0.5);
    assert_near(cores_margin(1e7), 0.75);
    assert_false(has_note(&plan.warnings, "quiet machine"));
    measurements.points[TOPOLOGY_CLUSTER].items[1].figures[FIGURE_WRITE_CORES] *= 2;
    measurements.disturbing_cores = 1.5;
    plan = plan_on(load_of(1e6, 3), machine);
    assert_true(cores_margin(1e6) > 0.6);
    assert_true(has_note(&plan.warnings, "writes have a residual"));
    assert_true(has_note(&plan.warnings, "took up to 1.5 cores"));
}

static void test_plan__a_failure_leaves_headroom_on_as_few_nodes_as_possible(void **state)
{
    uint32_t nodes = 3;

    (void)state;
    for (int millions = 1; millions < 400; millions *= 3) {
        struct capacity_load load = load_of(millions * 1e6, 3);
        const struct capacity_plan plan = plan_on(load, machine);
        const struct capacity_use *use = &plan.degraded;

        assert_true(plan.nodes >= nodes);
        assert_true(plan.shards >= plan.nodes);
        assert_true(use->cores > plan.normal.cores && use->high.cores <= 4 * CORES_FULL_MAX);
        assert_true(use->high.memory_bytes <= 16 * GIB * MEMORY_FULL_MAX);
        /* The nodes that are left have three copies of each chunk. */
        assert_true(plan.nodes == 3 ||
                    (plan.nodes - 1) * use->chunk_file_bytes >= 2100 * load.series);
        nodes = plan.nodes;
        load.nodes_min = nodes - 1;
        assert_int_equal(plan_on(load, machine).nodes, nodes);
    }
    assert_in_range(nodes, 90, 110);
}

static void test_plan__each_resource_can_decide(void **state)
{
    const struct capacity_load load = load_of(5e6, 3);

    (void)state;
    assert_int_equal(plan_on(load, machine).nodes, 3);
    assert_true(plan_on(load, (struct capacity_machine){1, 16 * GIB, 0}).nodes > 3);
    assert_true(plan_on(load, (struct capacity_machine){4, 4 * GIB, 0}).nodes > 3);
    assert_true(plan_on(load, (struct capacity_machine){4, 16 * GIB, 1e12}).nodes > 3);
}

static void test_plan__zones_have_equal_nodes_and_one_may_fail(void **state)
{
    struct capacity_load load = load_of(2e7, 3);
    const uint32_t without_zones = plan_on(load, machine).nodes;
    struct capacity_plan plan;

    (void)state;
    load.zones = 3;
    plan = plan_on(load, machine);
    assert_true(plan.nodes > without_zones);
    assert_int_equal(plan.nodes % 3, 0);
    assert_int_equal(plan.failing, plan.nodes / 3);
}

static void test_plan__names_the_traffic_between_zones(void **state)
{
    struct capacity_load load = load_of(2e7, 3);
    struct capacity_plan plan = plan_on(load, machine);

    (void)state;
    assert_true(plan.between_zones.node_bytes_per_s == 0);
    load.zones = 3;
    plan = plan_on(load, machine);
    assert_near(plan.between_zones.node_bytes_per_s, 2e7 / 2);
    assert_near(plan.between_zones.sender_bytes_per_s, 2 * 2e7 * 2 / 3);
}

static void test_plan__larger_machines_have_fewer_shards(void **state)
{
    struct capacity_load load = load_of(1e8, 3);

    (void)state;
    load.has_bucket = true;
    load.retention_s = 395 * DAY_S;
    assert_int_equal(plan_on(load, (struct capacity_machine){16, 64 * GIB, 0}).shards, 32);
    assert_true(plan_on(load, (struct capacity_machine){16, 8 * GIB, 0}).shards >= 64);
}

static void test_plan__a_cluster_leaves_memory_for_repair(void **state)
{
    const struct capacity_use heap_only = {.high.memory_bytes = 68};

    (void)state;
    assert_near(tide__memory_bytes_min(&heap_only, 1), 68 / MEMORY_FULL_MAX);
    assert_near(tide__memory_bytes_min(&heap_only, 3), 100);
}

static void test_plan__a_bucket_takes_all_blocks_or_the_old_ones(void **state)
{
    struct capacity_load load = load_of(1e6, 3);
    const double all_bytes = plan_on(load, machine).blocks.raw_bytes;
    struct capacity_plan plan;

    (void)state;
    assert_true(plan_on(load, machine).bucket_bytes == 0);
    load.cached_s = 30 * DAY_S;
    plan = plan_on(load, machine);
    assert_near(plan.normal.block_bytes, all_bytes * 44 / 104);
    assert_near(plan.bucket_bytes, all_bytes);
    load.cached_s = 0;
    load.has_bucket = true;
    plan = plan_on(load, machine);
    assert_true(plan.normal.block_bytes == 0);
    assert_near(plan.bucket_bytes, all_bytes);
    assert_true(has_note(&plan.not_measured, "bucket"));
}

static void test_plan__downsampled_data_has_its_own_retention(void **state)
{
    struct capacity_load load = load_of(1e6, 1);
    struct capacity_plan plan;

    (void)state;
    load.downsampled_retention_s[RESOLUTION_1H] = 986 * DAY_S;
    plan = plan_on(load, machine);
    assert_near(plan.blocks.downsampled_bytes, 0.05 * 1000 * plan.blocks.bytes_per_day);
    assert_near(plan.normal.cores, 0.17);
    measurements.history.downsampled_shares[RESOLUTION_1H] = 0;
    plan = plan_on(load, machine);
    assert_near(plan.blocks.raw_bytes, 1000 * plan.blocks.bytes_per_day);
    assert_true(has_note(&plan.warnings, "1 hour saves no space"));
    measurements.history.seconds = 0;
    assert_refused(load, "downsampling was not measured");
}

static void test_plan__what_cannot_run_or_was_not_measured_is_refused(void **state)
{
    (void)state;
    assert_refused(load_of(2e9, 3), "256 such machines are too few");
    assert_refused(load_of(2e9, 3), "--cores is 4, and would have to be 12");
    measurements.points[TOPOLOGY_CLUSTER].count = 1;
    assert_refused(load_of(1e6, 3), "measurements of a cluster at two sizes");
}

static void test_plan__warns_beyond_what_was_checked(void **state)
{
    const struct capacity_plan near = plan_on(load_of(1e6, 3), machine);
    const struct capacity_plan far = plan_on(load_of(2e8, 3), machine);

    (void)state;
    assert_false(has_note(&near.warnings, "only up to 10 times"));
    assert_true(has_note(&near.warnings, "version 0.0.1"));
    assert_true(has_note(&far.warnings, "only up to 10 times"));
    assert_true(has_note(&far.warnings, "divided among 6 distributors"));
    assert_true(has_note(&far.warnings, "more than 24 nodes"));
}

static void test_plan__warns_of_a_figure_that_did_not_grow(void **state)
{
    struct capacity_plan plan = plan_on(load_of(1e6, 3), machine);

    (void)state;
    assert_false(has_note(&plan.warnings, "did not grow"));
    measurements.points[TOPOLOGY_CLUSTER].items[0].figures[FIGURE_HEAP_BYTES] = 1e8;
    plan = plan_on(load_of(1e6, 3), machine);
    assert_true(has_note(&plan.warnings, "\"heap\" did not grow"));
    plan = plan_on(load_of(5e4, 3), machine);
    assert_false(has_note(&plan.warnings, "did not grow"));
}

static void test_plan__warns_of_what_it_assumes(void **state)
{
    struct capacity_plan plan = plan_on(load_of(1e6, 1), machine);

    (void)state;
    assert_false(has_note(&plan.warnings, "ha.replica_label"));
    assert_false(has_note(&plan.warnings, "With one replica"));
    measurements.senders = 2;
    plan = plan_on(load_of(5e7, 1), machine);
    assert_true(has_note(&plan.warnings, "ha.replica_label"));
    assert_true(has_note(&plan.warnings, "With one replica"));
}

static void test_plan__a_multiple_clones_only_what_can_be_cloned(void **state)
{
    (void)state;
    assert_near(tide__series_of_multiple(&measurements, 0.5), 5000);
    assert_near(tide__series_of_multiple(&measurements, 3), 28000);
    assert_near(tide__multiple_of_series(&measurements, 28000), 3);
}

static void assert_helm(struct capacity_load load, const char *expected)
{
    const struct capacity_plan plan = plan_on(load, machine);
    struct tide_buf text = {0};

    tide__plan_print_helm(&plan, "metrics", &text);
    tide_buf_byte(&text, '\0');
    assert_int_equal(tide_buf_ok(&text), TIDE_OK);
    assert_string_equal(strstr((const char *)text.ptr, "mode: "), expected);
    tide_buf_deinit(&text);
}

static void test_helm__one_process_with_tiering(void **state)
{
    struct capacity_load load = load_of(1e5, 1);

    (void)state;
    load.cached_s = 7 * DAY_S;
    assert_helm(load,
                "mode: single\n"
                "config:\n"
                "  retention: 90d\n"
                "  tiering:\n"
                "    store: s3://metrics\n"
                "    after: 1w\n"
                "single:\n"
                "  persistence: {size: 14Gi}\n"
                "  resources: {requests: {cpu: 250m, memory: 2048Mi}, limits: {memory: 2048Mi}}\n");
}

static void test_helm__a_cluster_with_a_bucket(void **state)
{
    struct capacity_load load = load_of(4e6, 3);

    (void)state;
    measurements.senders = 2;
    load.zones = 3;
    load.has_bucket = true;
    load.downsampled_retention_s[RESOLUTION_1H] = 730 * DAY_S;
    assert_helm(
        load,
        "mode: cluster\n"
        "config:\n"
        "  retention: 90d\n"
        "  cluster:\n"
        "    replication_factor: 3\n"
        "  ha:\n"
        "    # This is the label of the Prometheus Operator. Change it if your pair has another.\n"
        "    replica_label: prometheus_replica\n"
        "  blocks:\n"
        "    downsample: true\n"
        "    downsample_hourly_only: true\n"
        "    retention_1h: 2y\n"
        "s3:\n"
        "  bucket: \"metrics\"\n"
        "ingester:\n"
        "  replicas: 3\n"
        "  spread: DoNotSchedule\n"
        "  persistence: {size: 44Gi}\n"
        "  resources: {requests: {cpu: 2193m, memory: 8192Mi}, limits: {memory: 8192Mi}}\n"
        "distributor:\n"
        "  replicas: 3\n"
        "  resources: {requests: {cpu: 1451m, memory: 1024Mi}, limits: {memory: 1024Mi}}\n"
        "querier:\n"
        "  replicas: 2\n"
        "  resources: {requests: {cpu: 566m, memory: 2048Mi}, limits: {memory: 2048Mi}}\n"
        "ruler:\n"
        "  replicas: 2\n"
        "  resources: {requests: {cpu: 566m, memory: 2048Mi}, limits: {memory: 2048Mi}}\n"
        "compactor:\n"
        "  replicas: 2\n"
        "  resources: {requests: {cpu: 378m, memory: 2048Mi}, limits: {memory: 2048Mi}}\n");
}

#define TEST(name) cmocka_unit_test_setup(name, reset_measurements)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_plan__the_measured_topologies_need_what_the_fits_say),
        TEST(test_plan__beyond_the_measurements_the_wal_follows_the_checkpoints),
        TEST(test_plan__the_range_has_the_recorded_misses_and_is_not_much_wider),
        TEST(test_plan__extrapolation_and_noise_widen_the_range_and_noise_is_named),
        TEST(test_plan__a_failure_leaves_headroom_on_as_few_nodes_as_possible),
        TEST(test_plan__each_resource_can_decide),
        TEST(test_plan__zones_have_equal_nodes_and_one_may_fail),
        TEST(test_plan__names_the_traffic_between_zones),
        TEST(test_plan__larger_machines_have_fewer_shards),
        TEST(test_plan__a_cluster_leaves_memory_for_repair),
        TEST(test_plan__a_bucket_takes_all_blocks_or_the_old_ones),
        TEST(test_plan__downsampled_data_has_its_own_retention),
        TEST(test_plan__what_cannot_run_or_was_not_measured_is_refused),
        TEST(test_plan__warns_beyond_what_was_checked),
        TEST(test_plan__warns_of_a_figure_that_did_not_grow),
        TEST(test_plan__warns_of_what_it_assumes),
        TEST(test_plan__a_multiple_clones_only_what_can_be_cloned),
        TEST(test_helm__one_process_with_tiering),
        TEST(test_helm__a_cluster_with_a_bucket),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
