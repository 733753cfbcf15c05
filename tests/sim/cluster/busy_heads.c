/* In the other scenarios, a flush or a split seldom meets a write: those take milliseconds, and
 * these come once a second. Here clients write, delete and query twenty times as often, and flushes
 * follow one another without end. So pushes and reads arrive in the middle of seals, vacuums,
 * checkpoints and the copies of splits. The run is short, which keeps its cost the same. */
#include "busy_heads.h"

#include "cluster.h"
#include "faults.h"
#include "requests.h"
#include "scenarios.h"
#include "stores.h"
#include "swarm.h"
#include "workload.h"
#include "workloads/workloads.h"

#include <inttypes.h>

#define EVENTS 5
#define INTERVAL_US (50 * SIM_MS)
#define MEMORY_LIMIT_BYTES (INT64_C(1) << 30)

static bool is_over;

static void add_clients(void)
{
    const struct client common = {"tenant-0", .interval_us = INTERVAL_US, .late_us = SIM_DAY,
                                  .uses_remote_write = true};
    struct client steady = common, churning = common, lines = common;

    steady.series = (int)sim_between(2, 12);
    steady.deletes = swarm_is_on("busy deletions", 60);
    workload_add(steady, sim_one_in(2) ? SIM_MINUTE : 6 * SIM_HOUR, 8);

    strcpy(churning.tenant, "tenant-1");
    churning.series = 2;
    churning.choices = 4;
    churning.deletes = steady.deletes;
    workload_add(churning, SIM_MINUTE, 2);

    lines.kind = CLIENT_LINES;
    lines.series = 1;
    lines.padding_bytes = 900;
    lines.interval_us = 2 * INTERVAL_US;
    workload_add(lines, SIM_MINUTE, 2);
    workloads_start();
}

static void *flush_until_the_end(void *context)
{
    const struct request flush = {"operator", "POST", "/api/v1/admin/compact", .headers = NULL};
    const int64_t pause_us = swarm_magnitude("busy pause of flushes", 400, 8000, 100, 0) * SIM_MS;

    for (sim_sleep(pause_us); !is_over; sim_sleep(sim_between(0, 2 * pause_us)))
        json_decref(cluster_request(cluster_entry(), &flush, 2 * SIM_SECOND).json);
    return context;
}

/* ---- Events ---- */

static void split(void)
{
    if (!cluster_is_single())
        faults_split();
}

/* The others go on for a while, so the replica may need a checkpoint when it is back. */
static void crash(void)
{
    struct sim_machine *machine = cluster_random_ingester();

    cluster_stop(machine, sim_one_in(2) ? faults_crash_in_checkpoint : sim_power_off);
    sim_sleep(cluster_is_single() ? 0 : sim_between(0, 2 * SIM_SECOND));
    cluster_start(machine);
    cluster_await_ready(machine);
}

static void inject_faults(void)
{
    faults_inject_many(SIM_MS);
    requests_expect_service(false);
}

/* Heads are flushed and evicted, and then new series and pushes are refused. */
static void press_memory(void)
{
    const int64_t percent = sim_between(75, 102);

    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].ballast_bytes = MEMORY_LIMIT_BYTES * percent / 100;
    sim_sleep(2 * SIM_SECOND);
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].ballast_bytes = 0;
}

/* A flush then keeps its seal for seconds, and many samples are deferred. */
static void slow_down_flushes(void)
{
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].s3_fault = SIM_S3_SLOW;
    sim_sleep(2 * SIM_SECOND);
    faults_heal_s3();
}

static void stall_directories(uint64_t choice)
{
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].stalled_directories = choice;
}

/* A split overtakes a flush or a compaction, or is itself overtaken. Perhaps all crash then. */
static void stall_some_work(void)
{
    const struct request flush = {"operator", "POST", "/api/v1/admin/compact?wait=true",
                                  .headers = NULL};
    const bool crashes = sim_one_in(3);

    stall_directories((uint64_t)sim_between(1, INT32_MAX));
    json_decref(cluster_request(cluster_entry(), &flush, SIM_SECOND).json);
    if (!cluster_is_single())
        (void)cluster_command("split 0");
    sim_sleep(sim_between(SIM_SECOND, 3 * SIM_SECOND));
    for (int i = 0; crashes && i < ingester_count; i++)
        cluster_stop(&sim_machines[i], sim_kill);
    stall_directories(0);
    for (int i = 0; i < ingester_count; i++)
        cluster_start(&sim_machines[i]);
}

static const struct event {
    const char *name;
    void (*run)(void);
} events[] = {
    {"busy split", split},
    {"busy split", split},
    {"busy crash", crash},
    {"busy crash", crash},
    {"busy stalls", stall_some_work},
    {"busy stalls", stall_some_work},
    {"busy faults", inject_faults},
    {"busy memory pressure", press_memory},
    {"busy slow flushes", slow_down_flushes},
};

static const char *name_of_event(size_t index)
{
    return events[index].name;
}

void busy_heads_run(void)
{
    const int ingesters = sim_one_in(3) ? 1 : 3;

    workloads_configure((struct workload_plan){.history_us = SIM_HOUR});
    if (sim_one_in(2))
        stores_configure(true, false);
    cluster_configure("shards=%" PRId64, sim_between(1, 2));
    cluster_configure("storage.checkpoint_threshold=64KiB");
    cluster_configure("storage.memory_limit=%" PRId64, MEMORY_LIMIT_BYTES);
    if (sim_one_in(3))
        cluster_configure_owners();
    cluster_create(ingesters, false);
    add_clients();
    requests_expect_service(false);
    sim_spawn(flush_until_the_end, NULL);
    for (int i = 0; i < EVENTS; i++) {
        const struct event *event =
            &events[swarm_pick(sizeof(events) / sizeof(events[0]), name_of_event)];

        sim_sleep(sim_between(0, SIM_SECOND));
        sim_log("event: %s", event->name);
        event->run();
    }
    is_over = true;
    cluster_await_stable();
    scenario_check_all();
}
