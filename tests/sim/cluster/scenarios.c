#include "scenarios.h"

#include "busy.h"
#include "cluster.h"
#include "corruption.h"
#include "crash_points.h"
#include "faults.h"
#include "floods.h"
#include "history.h"
#include "knobs.h"
#include "queries.h"
#include "requests.h"
#include "resources.h"
#include "settings.h"
#include "stale_reads.h"
#include "timing.h"
#include "workload.h"
#include "workloads/workloads.h"

#include "tide/base/knobs.h"

#include <inttypes.h>
#include <stdio.h>

#define MIB (INT64_C(1024) * 1024)

/* ---- Shared steps ---- */

/* For the scenarios that take minutes. */
static const struct workload_plan short_plan = {.history_us = 2 * SIM_DAY};

static void create_random_cluster(int ingesters, struct workload_plan plan)
{
    workloads_configure(plan);
    cluster_configure("shards=%" PRId64, sim_between(1, 3));
    if (sim_one_in(2))
        cluster_configure("storage.checkpoint_threshold=64KiB");
    if (sim_one_in(2))
        cluster_configure("cluster.dead_node_timeout=%" PRId64 "s", sim_between(5, 20));
    if (sim_one_in(3))
        cluster_configure("cluster.split_series=%" PRId64, sim_between(30, 100));
    if (sim_one_in(3))
        cluster_configure_owners();
    cluster_create(ingesters, sim_one_in(3));
}

static void add_random_clients(void)
{
    /* With long pauses, shards become quiescent. */
    const int64_t interval_us = sim_one_in(4) ? 2 * SIM_SECOND : 700 * SIM_MS;

    for (int i = 0; i < 3; i++) {
        struct client client = {.kind = i == 2 ? CLIENT_LINES : CLIENT_SAMPLES,
                                .series = (int)sim_between(1, i == 0 ? 30 : 5),
                                .padding_bytes = sim_one_in(3) ? 500 : 0,
                                .lifetime_us = sim_one_in(2) ? SIM_MINUTE : 0,
                                .interval_us = interval_us,
                                .uses_remote_write = sim_one_in(2),
                                .late_us = sim_one_in(2) ? SIM_DAY : 0,
                                .choices = i == 1 ? 4 : 0,
                                .deletes = i == 1 || sim_one_in(3)};

        snprintf(client.tenant, sizeof(client.tenant), "tenant-%d", i % 2);
        workload_add(client, sim_between(SIM_HOUR, 3 * SIM_DAY), 4);
    }
    workloads_start();
}

void scenario_check_all(void)
{
    int64_t sums[SIM_RESOURCES] = {0};

    workload_verify();
    workloads_finish();
    resources_check(sums);
    if (!cluster_is_single() && cluster_command("digest") != 0)
        sim_fail("the replicas differ");
}

/* ---- Scenarios ---- */

/* A query stays with the replica that has selected its series. If the link of that one becomes
 * slow, a round trip for each single series would exceed the time that a request has. So a read
 * here carries the series of a client at once, as in a release. Likewise, a tiny queue would make a
 * slow processor wake a thread for every few log lines. Other scenarios have tiny reads. */
static void keep_reads_large(void)
{
    enum { READ_SAMPLES_MIN = 256 };
    struct tide_knobs *knobs = knobs_drawn();

    if (knobs->query_read_samples < READ_SAMPLES_MIN)
        knobs->query_read_samples = READ_SAMPLES_MIN;
    knobs->query_batch_series_min = tide_knobs_default.query_batch_series_min;
    knobs->read_listed_series_max = tide_knobs_default.read_listed_series_max;
    knobs->read_served_series_max = tide_knobs_default.read_served_series_max;
    knobs->read_queue_bytes_max = tide_knobs_default.read_queue_bytes_max;
}

static void single_faults(void)
{
    keep_reads_large();
    create_random_cluster(sim_one_in(2) ? 3 : (int)sim_between(4, 6), short_plan);
    add_random_clients();
    faults_inject_one();
    faults_inject_one();
    scenario_check_all();
}

static void many_faults(void)
{
    create_random_cluster((int)sim_between(3, 5), short_plan);
    add_random_clients();
    faults_inject_many(30 * SIM_SECOND);
    scenario_check_all();
}

/* The low rate of repair stands for a large disk. */
static void rolling_replacement(void)
{
    const int64_t pause_us = sim_between(0, 1) * 2 * SIM_SECOND;
    const struct client archive = {"archive", .kind = CLIENT_LINES, .series = 4,
                                   .padding_bytes = 20000, .interval_us = SIM_HOUR};

    cluster_configure("storage.repair_rate_limit=64KiB");
    cluster_configure("shards=%" PRId64, sim_between(1, 3));
    cluster_configure("cluster.dead_node_timeout=5s");
    workloads_configure(short_plan);
    cluster_create(3, sim_one_in(3));
    add_random_clients();
    workload_add(archive, 12 * SIM_DAY, 12);
    cluster_compact();
    cluster_await_stable();
    for (int64_t i = 0, first = sim_between(0, 2); i < 3; i++) {
        faults_replace(&sim_machines[(first + i) % 3]);
        sim_sleep(pause_us);
    }
    cluster_await_stable();
    scenario_check_all();
}

/* A tenant uses two thirds of its size, all in one stream, while its shards are split. */
static void retention(void)
{
    const struct client lines = {"tenant-0", .kind = CLIENT_LINES, .series = 1,
                                 .padding_bytes = 1000, .interval_us = 20 * SIM_MINUTE};
    const struct client samples = {"tenant-0", .series = 30, .interval_us = SIM_SECOND,
                                   .retention_us = 2 * SIM_DAY};

    cluster_configure("retention=2d");
    cluster_configure("logs.retention_size=120KiB");
    create_random_cluster((int)sim_between(3, 4),
                          (struct workload_plan){SIM_DAY, .skips_hours = true});
    workload_add(lines, 100 * SIM_DAY, 100);
    workload_add(samples, 2 * SIM_DAY - SIM_HOUR, 24);
    workloads_start();
    cluster_compact();
    for (int64_t splits = sim_between(1, 3); splits > 0; splits--)
        faults_split();
    faults_fast_forward(2 * SIM_HOUR);
    faults_inject_many(5 * SIM_SECOND);
    faults_fast_forward(2 * SIM_HOUR);
    scenario_check_all();
}

/* Checkpoints follow one another within seconds, and share most of their fragments. A cluster would
 * hide a damaged one by replacing its replica, so half of the runs have a single process. */
static void checkpoints(void)
{
    const int ingesters = sim_one_in(2) ? 1 : 3;
    const struct client lines = {"busy", .kind = CLIENT_LINES, .series = 2, .padding_bytes = 2000,
                                 .interval_us = 300 * SIM_MS};
    const struct client samples = {"busy", .series = 20, .interval_us = 200 * SIM_MS,
                                   .deletes = sim_one_in(2)};

    cluster_configure("shards=1");
    cluster_configure("storage.checkpoint_threshold=64KiB");
    if (ingesters > 1)
        cluster_configure("cluster.dead_node_timeout=20s");
    cluster_create(ingesters, false);
    workload_add(lines, 0, 1);
    workload_add(samples, SIM_HOUR, 100);
    requests_expect_service(false);
    for (int round = 0; round < 10; round++) {
        struct sim_machine *machine = cluster_random_ingester();

        sim_sleep(sim_between(0, 4 * SIM_SECOND));
        cluster_stop(machine, faults_crash_in_checkpoint);
        cluster_start(machine);
        cluster_await_ready(machine);
    }
    if (!cluster_is_single()) {
        cluster_await_stable();
        faults_replace(cluster_random_ingester());
        cluster_await_stable();
        faults_split();
    }
    faults_inject_many(5 * SIM_SECOND);
    scenario_check_all();
}

/* Six ingesters in three zones use 70 % of their memory, and one dies. The other one of its zone
 * has no room for all its replicas. At 85 % an ingester begins to reject writes. */
static void repair_without_memory(void)
{
    /* Placement leaves a margin of 5 %, which must cover the 4 MiB of the buffer of the WAL. */
    const int64_t limit_bytes = 192 * MIB;
    int overloaded_seconds[6] = {0};
    struct sim_machine *dead;

    cluster_configure("storage.memory_limit=%" PRId64, limit_bytes);
    cluster_configure("shards=8");
    cluster_configure("cluster.split_series=0");
    cluster_configure("cluster.dead_node_timeout=5s");
    cluster_create(6, true);
    for (int i = 0; i < 10; i++) {
        /* The labels of each head take nearly 1 MiB. */
        struct client client = {.series = 1750, .padding_bytes = 4000, .interval_us = SIM_HOUR};

        snprintf(client.tenant, sizeof(client.tenant), "large-%d", i);
        workload_add(client, 0, 1);
    }
    add_random_clients();
    sim_sleep(3 * SIM_SECOND);
    cluster_await_stable();
    for (struct sim_machine *machine = sim_machines; machine < sim_machines + 6; machine++)
        machine->ballast_bytes = limit_bytes * 70 / 100 - sim_usage(machine, SIM_HEAP_BYTES);
    dead = cluster_random_ingester();
    cluster_stop(dead, sim_power_off);
    for (int second = 0; second < 30; second++) {
        sim_sleep(SIM_SECOND);
        for (int i = 0; i < 6; i++) {
            const struct sim_machine *machine = &sim_machines[i];
            const int64_t percent =
                100 * (machine->ballast_bytes + sim_usage(machine, SIM_HEAP_BYTES)) / limit_bytes;

            if (percent >= 85 && ++overloaded_seconds[i] >= 5)
                sim_fail("repair has filled %" PRId64 " %% of the memory of %s", percent,
                         machine->name);
        }
    }
    workload_verify();
}

static void set_memory(int ingesters, int64_t bytes)
{
    for (int i = 0; i < ingesters; i++)
        sim_machines[i].memory_bytes = bytes;
}

/* Three ingesters use 60 to 70 % of their memory, and get a query that needs more than the rest. It
 * must be refused for good. The supervisor fails the run if a process is killed. */
static void hostile_query(void)
{
    const int64_t memory_bytes = 128 * MIB;
    const struct client large = {"large", .series = 250, .choices = 1000000, .padding_bytes = 4000,
                                 .interval_us = SIM_DAY};
    const struct request query = {
        .tenant = "large",
        .path = "/api/v1/query?query=topk(10,sum%20by(id)(last_over_time(m[1h])))"};
    const int64_t percent = sim_between(60, 70);
    struct response response;

    set_memory(3, memory_bytes);
    cluster_configure("shards=%" PRId64, sim_between(1, 3));
    cluster_create(3, false);
    workload_add(large, SIM_MINUTE, 32);
    add_random_clients();
    sim_sleep(3 * SIM_SECOND);
    for (struct sim_machine *machine = sim_machines; machine < sim_machines + 3; machine++)
        machine->ballast_bytes = memory_bytes * percent / 100 - sim_usage(machine, SIM_HEAP_BYTES);
    for (int i = 0; i < 3; i++) {
        response = cluster_request(GATEWAY, &query, SIM_MINUTE);
        json_decref(response.json);
        if (response.status != 422 || strstr(response.text, "an ingester has too little") == NULL)
            sim_fail("the query is not refused: %d %s", response.status, response.text);
        sim_sleep(SIM_SECOND);
    }
    for (struct sim_machine *machine = sim_machines; machine < sim_machines + 3; machine++)
        machine->ballast_bytes = 0;
    cluster_await_stable();
}

/* All ingesters start again with less memory than their heads need, and are killed once more while
 * they recover. They must flush until they accept writes, and lose nothing. */
static void lowered_memory(void)
{
    const int ingesters = sim_one_in(2) ? 1 : 3;
    int64_t heap_bytes;

    cluster_configure("shards=%" PRId64, sim_between(1, 3));
    cluster_create(ingesters, false);
    for (int i = 0; i < 13; i++) {
        struct client client = {.series = 1400, .padding_bytes = 4000, .interval_us = SIM_DAY};

        snprintf(client.tenant, sizeof(client.tenant), "large-%d", i);
        workload_add(client, 0, 1);
    }
    sim_sleep(3 * SIM_SECOND);
    requests_expect_service(false);
    heap_bytes = sim_usage(&sim_machines[0], SIM_HEAP_BYTES);
    sim_log("the heap has %" PRId64 " bytes", heap_bytes);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < ingesters; i++)
            cluster_stop(&sim_machines[i], sim_one_in(2) ? sim_kill : sim_power_off);
        set_memory(ingesters, heap_bytes * sim_between(60, 90) / 100);
        for (int i = 0; i < ingesters; i++)
            cluster_start(&sim_machines[i]);
        sim_sleep(sim_between(0, 10 * SIM_SECOND));
    }
    cluster_await_stable();
    workload_add((struct client){"new", .series = 10, .interval_us = SIM_SECOND}, 0, 1);
    sim_sleep(SIM_MINUTE);
    scenario_check_all();
}

/* All data expires within 60 days, so the third month must need no more than the second. Machine 0
 * has no faults after the first month, so that a leak can add up. */
static void ninety_days(void)
{
    struct client *samples, *lines;
    int64_t sums[3][SIM_RESOURCES] = {{0}};

    cluster_configure("retention=30d");
    cluster_configure("blocks.downsample=true");
    cluster_configure("blocks.retention_5m=35d");
    cluster_configure("blocks.retention_1h=46d");
    cluster_configure("logs.retention=7d");
    cluster_configure("storage.checkpoint_threshold=256KiB");
    cluster_configure("cluster.dead_node_timeout=1m");
    cluster_create(3, false);
    samples =
        workload_add((struct client){"tenant-0", .series = 20, .lifetime_us = 3 * SIM_DAY,
                                     .interval_us = 15 * SIM_MINUTE, .retention_us = 30 * SIM_DAY},
                     0, 1);
    lines = workload_add((struct client){"tenant-1", .kind = CLIENT_LINES, .series = 3,
                                         .lifetime_us = SIM_DAY, .interval_us = 30 * SIM_MINUTE,
                                         .retention_us = 7 * SIM_DAY},
                         0, 1);
    for (int day = 0; day < 90; day++) {
        int64_t hour_us;

        faults_fast_forward((day + 1) * SIM_DAY - sim_now());
        sim_log("day %d", day + 1);
        resources_check(sums[day / RESOURCES_MONTH_DAYS]);
        workload_verify();
        /* Downsampled sums are exact for whole hours. */
        hour_us = sim_wall() / SIM_HOUR * SIM_HOUR;
        queries_verify_range(samples, (hour_us - 46 * SIM_DAY + 2 * SIM_HOUR) / SIM_MS,
                             (hour_us - SIM_DAY) / SIM_MS);
        if (day == 10 || day == 25)
            faults_split();
        else if (sim_one_in(10))
            faults_replace(&sim_machines[sim_between(day < 30 ? 0 : 1, 2)]);
    }
    /* A block covers up to 14 days, and is deleted as a whole. */
    queries_verify_expired(samples, (46 + 15) * SIM_DAY);
    queries_verify_expired(lines, (7 + 15) * SIM_DAY);
    resources_check_growth(sums[1], sums[2]);
    faults_inject_many(SIM_MINUTE);
    scenario_check_all();
}

const struct scenario scenarios[] = {
    {"single-faults", single_faults, .weight = 4},
    {"many-faults", many_faults, .weight = 6},
    {"rolling-replacement", rolling_replacement, .weight = 1},
    {"retention", retention, .weight = 1},
    {"busy-heads", busy_heads_run, .weight = 10},
    {"busy-splits", busy_splits_run, .weight = 12},
    {"busy-references", busy_references_run, .weight = 8},
    {"crash-points", crash_points_run, .weight = 6},
    {"stale-reads", stale_reads_run, .weight = 4},
    {"corruption", corruption_run, .weight = 4},
    {"settings", settings_run, .weight = 1},
    {"history", history_ordinary, .weight = 5},
    {"all-disks-lost", history_all_disks_lost, .weight = 5},
    {"rollback", history_rollback, .weight = 5},
    {"clone", history_clone, .weight = 2},
    {"recover", history_recover, .weight = 4},
    {"migration", history_migration, .weight = 2},
    {"upgrade", history_upgrade, .weight = 2},
    {"slow-disks", timing_slow_disks, .has_real_sizes = true},
    {"rolling-restart", timing_rolling_restart, .has_real_sizes = true},
    {"bucket-reads", timing_bucket_reads, .has_real_sizes = true},
    {"checkpoints", checkpoints, .weight = 0},
    {"repair-without-memory", repair_without_memory, .has_real_sizes = true},
    {"hostile-query", hostile_query, .has_real_sizes = true},
    {"lowered-memory", lowered_memory, .has_real_sizes = true},
    {"flood", floods_flood, .has_real_sizes = true, .needs_throughput = true},
    {"rollout", floods_rollout, .has_real_sizes = true},
    {"late-sender", floods_late_sender, .has_real_sizes = true},
    {"memory-pressure", floods_memory_pressure, .has_real_sizes = true},
    {"ninety-days", ninety_days, .has_real_sizes = true},
    {0},
};
