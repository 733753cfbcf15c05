#include "history.h"

#include "cluster.h"
#include "crash_points.h"
#include "disasters.h"
#include "faults.h"
#include "manifests.h"
#include "operations.h"
#include "reader.h"
#include "scenarios.h"
#include "stores.h"
#include "workload.h"
#include "workloads/workloads.h"

#include <inttypes.h>

/* So long a history has complete block ranges, which can be downsampled. */
#define HISTORY_US (50 * SIM_DAY)

static int64_t deletion_delay_us;

static void add_clients(void)
{
    const struct client common = {
        .interval_us = SIM_SECOND, .late_us = HISTORY_US, .deletes = true};
    struct client samples = common, others = common, lines = common;
    const struct client dashboards = {"tenant-0", CLIENT_DASHBOARDS, .series = 4,
                                      .interval_us = 3 * SIM_SECOND};

    strcpy(samples.tenant, "tenant-0");
    samples.series = (int)sim_between(3, 8);
    samples.uses_remote_write = true;
    workload_add(samples, HISTORY_US, 12);

    strcpy(others.tenant, "tenant-1");
    others.series = 2;
    others.choices = 4;
    others.interval_us = 500 * SIM_MS;
    others.uses_remote_write = sim_one_in(2);
    workload_add(others, 3 * SIM_DAY, 4);

    strcpy(lines.tenant, "tenant-0");
    lines.kind = CLIENT_LINES;
    lines.series = 2;
    workload_add(lines, 3 * SIM_DAY, 4);
    workload_add(dashboards, 0, 3);
}

static void create_with(void (*configure_stores)(void), int ingesters)
{
    deletion_delay_us = (sim_one_in(2) ? 4 : 48) * SIM_HOUR;
    configure_stores();
    cluster_configure("shards=%" PRId64, sim_between(1, 2));
    cluster_configure("blocks.deletion_delay=%" PRId64 "h", deletion_delay_us / SIM_HOUR);
    cluster_configure("blocks.downsample=%s", sim_one_in(2) ? "true" : "false");
    if (sim_one_in(2))
        cluster_configure("storage.checkpoint_threshold=64KiB");
    if (ingesters > 1) {
        /* Disks from before a split cannot be rolled back, so only the operator splits. */
        cluster_configure("cluster.split_series=0");
        cluster_configure("cluster.dead_node_timeout=20s");
    }
    if (sim_one_in(3))
        cluster_configure_owners();
    workloads_configure((struct workload_plan){HISTORY_US, .skips_hours = true});
    cluster_create(ingesters, false);
    add_clients();
    workloads_start();
}

static void create(int ingesters)
{
    create_with(stores_configure, ingesters);
}

static int random_size(void)
{
    return sim_one_in(3) ? 1 : sim_one_in(4) ? 4 : 3;
}

/* Makes the first blocks. From then on there are manifests, and deletions can be undone. */
static void begin_checks(void)
{
    model_set_deletion_delay(deletion_delay_us);
    stores_flush();
    reader_check_at_random();
}

static void check_all(void)
{
    stores_flush();
    reader_check();
    workload_hold_deletions(true);
    scenario_check_all();
}

static void live_through(void (*disaster)(void))
{
    begin_checks();
    operations_run(2);
    disaster();
    workload_verify();
    if (sim_one_in(2))
        operations_undelete();
    operations_run(1);
    check_all();
}

void history_ordinary(void)
{
    create(random_size());
    begin_checks();
    operations_run(5);
    check_all();
}

void history_all_disks_lost(void)
{
    create(random_size());
    live_through(disasters_lose_all_disks);
}

void history_rollback(void)
{
    create(random_size());
    live_through(disasters_roll_back);
}

void history_clone(void)
{
    create(random_size());
    live_through(disasters_clone);
}

void history_recover(void)
{
    create(sim_one_in(3) ? 4 : 3);
    live_through(disasters_recover);
}

/* The blocks that migrate are live, marked, shared by a split, and under tombstones. */
void history_migration(void)
{
    create_with(stores_configure_before_tiering, random_size());
    model_set_deletion_delay(deletion_delay_us);
    cluster_compact();
    workload_await_deletions();
    cluster_compact();
    if (!cluster_is_single() && sim_one_in(2))
        faults_split();
    crash_points_migrate();
    workload_verify();
    begin_checks();
    if (sim_one_in(2))
        operations_undelete();
    if (sim_one_in(2))
        disasters_lose_all_disks();
    check_all();
}

/* ---- Two versions ---- */

static void restart_as(struct sim_machine *machine, bool is_upgraded)
{
    cluster_stop(machine, sim_one_in(4) ? sim_kill : sim_terminate);
    machine->is_upgraded = is_upgraded;
    cluster_start(machine);
    cluster_await_stable();
}

/* A single process does not report its level. */
static void await_next_level(void)
{
    for (int seconds = 0; !cluster_is_single(); seconds++) {
        const json_t *format = json_object_get(cluster_status(), "format");

        if (json_number_value(json_object_get(format, "level")) == SIM_FORMAT_NEXT)
            return;
        if (seconds == 120)
            sim_fail("the next format level has not begun after the upgrade");
        sim_sleep(SIM_SECOND);
    }
}

/* The installation fills and cleans its stores. It is upgraded process by process under load, with
 * a downgrade in between, and then begins the next level. */
void history_upgrade(void)
{
    create(random_size());
    cluster_compact();
    workload_await_deletions();
    cluster_compact();
    restart_as(&sim_machines[0], true);
    if (sim_one_in(2))
        restart_as(&sim_machines[0], false);
    if (!cluster_is_single())
        faults_split();
    if (!sim_machines[ingester_count - 1].is_upgraded)
        faults_fast_forward(SIM_HOUR);
    for (int i = 0; i < ingester_count; i++) {
        restart_as(&sim_machines[i], true);
        cluster_compact();
    }
    restart_as(cluster_entry(), true);
    for (int i = 0; i < SIM_MACHINES_MAX; i++)
        sim_machines[i].is_upgraded = true;
    cluster_change_setting("format_upgrade_delay=0s");
    await_next_level();
    begin_checks();
    reader_check();
    operations_run(2);
    check_all();
}
