/* In the other scenarios, a flush or a split seldom meets a write: those take milliseconds, and
 * these come once a second. Here clients write, delete and query twenty times as often, flushes
 * follow one another without end, and threads stall between any two steps. So pushes and reads
 * arrive in the middle of seals, vacuums, checkpoints and the copies of splits. The runs are short,
 * which keeps their cost the same. */
#include "busy.h"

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
#define SPLITS 4
#define BUSY_US (15 * SIM_SECOND)
#define INTERVAL_US (50 * SIM_MS)
#define MEMORY_LIMIT_BYTES (INT64_C(1) << 30)

static bool is_over, is_splitting;

/* ---- Events ---- */

static void post_once(const char *path, int64_t timeout_us)
{
    const struct request request = {"operator", "POST", path, .headers = NULL};

    json_decref(cluster_request(cluster_entry(), &request, timeout_us).json);
}

static void split(void)
{
    if (!cluster_is_single() && !is_splitting)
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

/* What has overtaken the stalled thread is then on the disks, and its own step is not. */
static void crash_all_in_a_stall(void)
{
    faults_await_end_of_stall();
    for (int i = 0; i < ingester_count; i++)
        cluster_stop(&sim_machines[i], sim_one_in(2) ? sim_kill : sim_power_off);
    for (int i = 0; i < ingester_count; i++)
        cluster_start(&sim_machines[i]);
    cluster_await_ready(&sim_machines[0]);
}

static void inject_faults(void)
{
    if (is_splitting) /* These would wait for the last split. */
        return;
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

/* Marks become final, and a sweep asks which shards still need a shared block. */
static void purge(void)
{
    post_once("/api/v1/admin/blocks/purge", SIM_SECOND);
    sim_sleep(SIM_SECOND);
}

/* Stalls, flushes and splits go on, and nothing cuts them short. */
static void pause_events(void)
{
    sim_sleep(3 * SIM_SECOND);
}

static const struct event {
    const char *name;
    void (*run)(void);
} events[] = {
    {"busy split", split},
    {"busy crash", crash},
    {"busy crash", crash},
    {"busy crash in a stall", crash_all_in_a_stall},
    {"busy crash in a stall", crash_all_in_a_stall},
    {"busy faults", inject_faults},
    {"busy memory pressure", press_memory},
    {"busy pause", pause_events},
    {"busy pause", pause_events},
    {"busy purge", purge},
};

static const char *name_of_event(size_t index)
{
    return events[index].name;
}

/* ---- What the scenarios share ---- */

static void create(int ingesters, int64_t shards)
{
    workloads_configure((struct workload_plan){.history_us = SIM_HOUR, .is_busy = true});
    if (swarm_is_on("busy bucket", 70))
        stores_configure();
    cluster_configure("shards=%" PRId64, shards);
    cluster_configure("storage.checkpoint_threshold=64KiB");
    cluster_configure("storage.memory_limit=%" PRId64, MEMORY_LIMIT_BYTES);
    if (sim_one_in(3))
        cluster_configure_owners();
    if (swarm_is_on("busy ingesters have all roles", 70))
        cluster_use_all_roles();
    cluster_create(ingesters, false);
    /* A flush then keeps its seal long after it has read the heads, and many samples are deferred.
     */
    for (int i = 0; i < ingesters; i++)
        sim_machines[i].upload_delay_us =
            swarm_magnitude("uploads in ms", 200, 1600, 80, 0) * SIM_MS;
}

/* The start of a backup flushes, but does not compact. So tombstones and small blocks add up. */
static void *flush_until_the_end(void *context)
{
    const int64_t pause_us = swarm_magnitude("busy pause of flushes", 400, 4000, 100, 0) * SIM_MS;
    const int64_t per_compaction = swarm_between("busy flushes for each compaction", 1, 4);

    for (sim_sleep(pause_us); !is_over; sim_sleep(sim_between(0, 2 * pause_us)))
        post_once(sim_one_in(per_compaction) ? "/api/v1/admin/compact" : "/api/v1/admin/backup",
                  2 * SIM_SECOND);
    return context;
}

static void calm_down(void)
{
    is_over = true;
    faults_end_stalls();
    for (size_t i = 0; i < model_client_count; i++)
        model_clients[i].interval_us = SIM_SECOND;
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].upload_delay_us = 0;
}

/* Stalls can make an event take minutes, and each check reads all that was written before it. */
static void *calm_down_in_time(void *context)
{
    sim_sleep(BUSY_US);
    calm_down();
    return context;
}

static void run_events(void)
{
    workloads_start();
    requests_expect_service(false);
    sim_spawn(calm_down_in_time, NULL);
    for (int i = 0; i < EVENTS && !is_over; i++) {
        const struct event *event =
            &events[swarm_pick(sizeof(events) / sizeof(events[0]), name_of_event)];

        faults_begin_stalls(80);
        sim_sleep(sim_between(0, SIM_SECOND));
        sim_log("event: %s", event->name);
        event->run();
    }
    calm_down();
    while (is_splitting)
        sim_sleep(100 * SIM_MS);
    cluster_await_stable();
    scenario_check_all();
}

/* ---- Heads ---- */

static const struct client busy_client = {"tenant-0", .interval_us = INTERVAL_US,
                                          .late_us = SIM_DAY, .uses_remote_write = true};

static void add_lines(int streams, bool deletes)
{
    struct client lines = busy_client;

    lines.kind = CLIENT_LINES;
    lines.series = streams;
    lines.padding_bytes = 900 / streams;
    lines.interval_us = 2 * INTERVAL_US;
    lines.deletes = deletes;
    lines.changes_per_deletion = 10;
    workload_add(lines, SIM_MINUTE, 2);
}

void busy_heads_run(void)
{
    struct client steady = busy_client, lagging = busy_client, churning = busy_client;

    create(sim_one_in(3) ? 1 : 3, sim_between(1, 2));
    steady.series = (int)sim_between(2, 12);
    steady.deletes = swarm_is_on("busy deletions", 70);
    steady.changes_per_deletion = 10;
    workload_add(steady, sim_one_in(2) ? SIM_MINUTE : 6 * SIM_HOUR, 8);

    /* Its series share a head with others whose newest samples are seconds ahead. */
    lagging.metric = "n";
    lagging.series = 2;
    lagging.lag_us = sim_between(SIM_SECOND, 10 * SIM_SECOND);
    lagging.late_us = 0;
    lagging.interval_us = 2 * INTERVAL_US;
    workload_add(lagging, SIM_MINUTE, 1);

    strcpy(churning.tenant, "tenant-1");
    churning.series = 2;
    churning.choices = 4;
    churning.deletes = steady.deletes;
    workload_add(churning, SIM_MINUTE, 2);

    add_lines(1, steady.deletes);
    sim_spawn(flush_until_the_end, NULL);
    run_events();
}

/* ---- Splits ---- */

static void *split_until_the_end(void *context)
{
    for (int i = 0; i < SPLITS && !is_over; i++) {
        sim_sleep(sim_between(SIM_MS, SIM_SECOND));
        faults_await_end_of_stall(); /* Most of the next one is then left for the split. */
        faults_split();
    }
    is_splitting = false;
    return context;
}

/* One tenant has nearly all series, so each split cuts its heads and blocks in two. */
void busy_splits_run(void)
{
    struct client samples = busy_client;

    create(3, 1);
    samples.series = (int)sim_between(6, 16);
    samples.choices = sim_one_in(2) ? 0 : 2;
    samples.interval_us = 2 * INTERVAL_US;
    samples.deletes = swarm_is_on("busy deletions", 80);
    samples.changes_per_deletion = 10;
    workload_add(samples, 6 * SIM_HOUR, 8);
    add_lines(6, samples.deletes);
    sim_spawn(flush_until_the_end, NULL);
    is_splitting = true;
    sim_spawn(split_until_the_end, NULL);
    run_events();
}

/* ---- References ---- */

/* A head is removed when its last series is deleted, unless its tenant has blocks. Two clients of
 * one tenant have the same ids, so a push of one may name a series that the other is deleting. */
void busy_references_run(void)
{
    struct client client = busy_client;

    create(sim_one_in(4) ? 1 : 3, 1);
    client.series = (int)sim_between(1, 4);
    client.choices = 4;
    client.late_us = 0;
    client.deletes = true;
    client.changes_per_deletion = (int)sim_between(2, 6);
    workload_add(client, SIM_MINUTE, 1);
    strcpy(client.tenant, "tenant-1");
    workload_add(client, SIM_MINUTE, 1);
    client.metric = "n";
    workload_add(client, SIM_MINUTE, 1);
    if (swarm_is_on("flushes among references", 30))
        sim_spawn(flush_until_the_end, NULL);
    run_events();
}
