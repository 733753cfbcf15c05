/* A crash at a random time seldom falls between two steps of a checkpoint or a flush, and a crash
 * after a random step mostly hits the most frequent one. So this scenario tells the steps apart by
 * the file that they create or remove, and crashes right after one that has had no crash yet. See
 * Pillai and others, "All file systems are not created equal", OSDI 2014.
 *
 * Nothing asks for a flush here, because that would empty the heads. They are cut by age, and go
 * through many restores with their late samples. */
#include "crash_points.h"

#include "cluster.h"
#include "faults.h"
#include "queries.h"
#include "requests.h"
#include "scenarios.h"
#include "stores.h"
#include "swarm.h"
#include "workload.h"
#include "workloads/workloads.h"

#include "tide/base/hash.h"

#include <ctype.h>

#define CRASHES 12
/* If no new kind of step comes within this time, the process crashes all the same. */
#define WAIT_US (4 * SIM_SECOND)
#define CHECKED_TIMES 3

static uint64_t crashed_kinds[CRASHES];
static size_t crashed_count;
static struct client *steady, *wide;

/* Names that differ only in their numbers are of one kind. */
static uint64_t kind_of_step(const char *name, bool is_removal)
{
    uint64_t kind = is_removal;

    for (const uint8_t *at = (const uint8_t *)name; *at != '\0'; at++)
        if (!isxdigit(*at))
            kind = tide_hash64((struct tide_slice){at, 1}, kind);
    return kind;
}

/* Implements sim_machine.pauses_after. It lets some steps pass, so that later ones get a turn. */
static bool is_crash_point(const char *name, bool is_removal)
{
    const uint64_t kind = kind_of_step(name, is_removal);

    for (size_t i = 0; i < crashed_count; i++)
        if (crashed_kinds[i] == kind)
            return false;
    if (sim_one_in(2))
        return false;
    sim_log("crash after the %s of %s", is_removal ? "removal" : "creation", name);
    crashed_kinds[crashed_count++] = kind;
    return true;
}

static void crash_and_restart(struct sim_machine *machine)
{
    const int64_t deadline_us = sim_now() + WAIT_US;

    machine->pauses_after = is_crash_point;
    while (!machine->is_paused && sim_now() < deadline_us)
        sim_await_directory_change(machine, deadline_us);
    machine->pauses_after = NULL;
    cluster_stop(machine, sim_one_in(2) ? sim_kill : sim_power_off);
    machine->is_paused = false;
    faults_heal_s3();
    cluster_start(machine);
    cluster_await_ready(machine);
}

static void add_clients(void)
{
    /* The lines only fill the log, so that checkpoints follow one another within seconds. */
    const struct client lines = {"tenant-0", CLIENT_LINES, .series = 1, .padding_bytes = 12000,
                                 .interval_us = 400 * SIM_MS};
    struct client samples = {"tenant-0", .series = 2, .interval_us = 100 * SIM_MS,
                             .late_us = SIM_DAY, .uses_remote_write = true};

    samples.deletes = swarm_is_on("deletions among crashes", 40);
    steady = workload_add(samples, 6 * SIM_HOUR, 8);
    /* A head has a zone map only for the series after its first 64. */
    strcpy(samples.tenant, "tenant-1");
    samples.series = 70;
    samples.interval_us = 2 * SIM_SECOND;
    wide = workload_add(samples, SIM_SECOND, 1);
    workload_add(lines, 0, 1);
    workloads_start();
}

void crash_points_run(void)
{
    workloads_configure((struct workload_plan){SIM_HOUR, .skips_hours = true});
    if (sim_one_in(2))
        stores_configure(true, false);
    cluster_configure("shards=1");
    cluster_configure("storage.checkpoint_threshold=64KiB");
    /* A cluster would hide a damaged replica by replacing it. */
    cluster_create(sim_one_in(5) ? 3 : 1, false);
    add_clients();
    requests_expect_service(false);
    for (int i = 0; i < CRASHES; i++) {
        struct sim_machine *machine = cluster_random_ingester();

        if (sim_one_in(2)) /* A flush then lasts long enough for a checkpoint. */
            machine->s3_fault = SIM_S3_SLOW;
        if (!sim_one_in(3))
            faults_pass_time(SIM_MINUTE);
        crash_and_restart(machine);
        queries_verify_all(steady);
        for (int k = 0; k < CHECKED_TIMES; k++)
            queries_verify_time(wide,
                                wide->items[sim_between(0, (int64_t)wide->item_count - 1)].time_ms);
    }
    cluster_await_stable();
    scenario_check_all();
}
