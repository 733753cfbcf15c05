/* A crash at a random time seldom falls between two steps of a checkpoint or a flush, and a crash
 * after a random step mostly hits the most frequent one. So this scenario tells the steps apart by
 * the file that they create or remove, and crashes right after one that has had no crash yet. See
 * Pillai and others, "All file systems are not created equal", OSDI 2014.
 *
 * Half of the seeds ask for no flush, because that empties the heads. They are cut by age, and go
 * through many restores with their late samples. */
#include "crash_points.h"

#include "cluster.h"
#include "faults.h"
#include "invariants.h"
#include "manifests.h"
#include "queries.h"
#include "requests.h"
#include "scenarios.h"
#include "stores.h"
#include "swarm.h"
#include "workload.h"
#include "workloads/workloads.h"

#include "tide/base/hash.h"
#include "tide/base/integer.h"

#include <ctype.h>
#include <inttypes.h>

#define CRASHES 12
/* A migration and the work beside it have fewer kinds of steps. */
#define KINDS_MAX 64
#define FILLER_SAMPLES 1000
/* If no new kind of step comes within this time, the process crashes all the same. */
#define WAIT_US (4 * SIM_SECOND)
/* After so long without a new kind of step, a migration has none left. */
#define QUIET_US (20 * SIM_SECOND)

static uint64_t crashed_kinds[KINDS_MAX];
static size_t crashed_count;
static struct client *steady, *wide;
static struct sim_machine *victim;
static bool is_over;

/* Names that differ only in their numbers are of one kind. */
static uint64_t kind_of_step(const char *name, bool is_removal)
{
    uint64_t kind = is_removal;

    for (const uint8_t *at = (const uint8_t *)name; *at != '\0'; at++)
        if (!isxdigit(*at))
            kind = tide_hash64((struct tide_slice){at, 1}, kind);
    return kind;
}

/* Implements sim_machine.pauses_after. A temporary file counts when it gets its final name. */
static bool is_crash_point(const char *name, bool is_removal)
{
    const uint64_t kind = kind_of_step(name, is_removal);

    for (size_t i = 0; i < crashed_count; i++)
        if (crashed_kinds[i] == kind)
            return false;
    if (strstr(name, ".tmp") != NULL || crashed_count == KINDS_MAX)
        return false;
    sim_log("crash after the %s of %s", is_removal ? "removal" : "creation", name);
    crashed_kinds[crashed_count++] = kind;
    return true;
}

static void await_crash_point(void)
{
    const int64_t deadline_us = sim_now() + WAIT_US;

    victim->pauses_after = is_crash_point;
    while (!victim->is_paused && sim_now() < deadline_us)
        sim_await_directory_change(victim, deadline_us);
    if (!victim->is_paused) /* All kinds get another turn. */
        crashed_count = 0;
}

/* Implements sim_machine.pauses_after, but only watches for the first block of a flush. */
static bool slow_down_upload(const char *name, bool is_removal)
{
    if (strcmp(name, "shard-0-0") == 0)
        victim->s3_fault = is_removal ? SIM_S3_HEALTHY : SIM_S3_SLOW;
    return false;
}

/* Returns when the last checkpoint is likely to have the seal and the deferred samples of a flush,
 * and the log after it the publication. The start of a backup waits for just that flush. */
static void await_slow_flush(void)
{
    const struct request flush = {"operator", "POST", "/api/v1/admin/backup", .headers = NULL};

    victim->pauses_after = slow_down_upload;
    json_decref(cluster_request(cluster_entry(), &flush, 3 * WAIT_US).json);
    faults_heal_s3();
}

static void crash_and_restart(void)
{
    victim->pauses_after = NULL;
    cluster_stop(victim, sim_one_in(3) ? sim_power_off : sim_kill);
    victim->is_paused = false;
    cluster_start(victim);
    cluster_await_ready(victim);
}

/* Repeats one request. That fills the log, but not the heads, so checkpoints stay frequent. */
static void *fill_log(void *context)
{
    struct request request = {"filler", "POST", "/api/v1/import/prometheus", .headers = NULL};
    struct tide_buf body = {0};

    for (int i = FILLER_SAMPLES; i > 0; i--)
        tide_buf_printf(&body, "filler 0.%" PRId64 " %" PRId64 "\n", sim_between(0, INT64_MAX / 2),
                        sim_wall() / SIM_MS - i);
    request.body = tide_buf_view(&body);
    for (; !is_over; sim_sleep(200 * SIM_MS))
        json_decref(cluster_request(cluster_entry(), &request, SIM_SECOND).json);
    tide_buf_deinit(&body);
    return context;
}

/* A restore builds the time ranges of a head again, and a wrong one shows at its edge. */
static void verify_oldest(struct client *client)
{
    int64_t oldest_ms = INT64_MAX;

    for (size_t i = 0; i < client->item_count; i++)
        oldest_ms = tide_min_i64(oldest_ms, client->items[i].time_ms);
    queries_verify_time(client, oldest_ms);
}

static void add_clients(void)
{
    struct client samples = {"tenant-0", .series = 2, .interval_us = 100 * SIM_MS,
                             .late_us = SIM_DAY, .uses_remote_write = true};

    samples.deletes = swarm_is_on("deletions among crashes", 60);
    steady = workload_add(samples, 6 * SIM_HOUR, 8);
    /* These series pause, so they have their newest samples at different times. */
    strcpy(samples.tenant, "pausing");
    samples.choices = 4;
    workload_add(samples, SIM_MINUTE, 2);
    samples.choices = 0;
    /* A head has a zone map only for the series after its first 64. */
    strcpy(samples.tenant, "tenant-1");
    samples.series = 70;
    samples.interval_us = SIM_SECOND;
    wide = workload_add(samples, SIM_SECOND, 1);
    sim_spawn(fill_log, NULL);
    workloads_start();
}

void crash_points_run(void)
{
    const bool asks_for_flushes = swarm_is_on("flushes among crashes", 50);

    workloads_configure((struct workload_plan){SIM_HOUR, .skips_hours = true});
    if (asks_for_flushes || sim_one_in(3))
        stores_configure();
    cluster_configure("shards=1");
    cluster_configure("storage.checkpoint_threshold=64KiB");
    /* A cluster would hide a damaged replica by replacing it. */
    cluster_create(sim_one_in(5) ? 3 : 1, false);
    add_clients();
    requests_expect_service(false);
    for (int i = 0; i < CRASHES; i++) {
        victim = cluster_random_ingester();
        if (!asks_for_flushes && !sim_one_in(3))
            faults_pass_time(SIM_MINUTE);
        if (asks_for_flushes && sim_one_in(3))
            await_slow_flush();
        else
            await_crash_point();
        crash_and_restart();
        queries_verify_all(steady);
        verify_oldest(wide);
    }
    is_over = true;
    cluster_await_stable();
    scenario_check_all();
}

/* ---- A migration ---- */

/* Lets some steps of each kind pass, so that a crash also comes in the middle of the copies. */
static bool is_step_of_migration(const char *name, bool is_removal)
{
    return !sim_one_in(3) && is_crash_point(name, is_removal);
}

/* The writer of the object is not known, so all stop before it hears of its success. */
static void pause_all_after_write(const char *key)
{
    if (!is_step_of_migration(key, false))
        return;
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].is_paused = true;
}

static void watch_steps(bool is_on)
{
    invariants_watch_writes(is_on ? pause_all_after_write : NULL);
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].pauses_after = is_on ? is_step_of_migration : NULL;
}

/* Kills the ingesters that a step has paused, and starts them again. Returns whether there were
 * any. */
static bool crash_paused(void)
{
    bool has_crashed = false;

    for (int i = 0; i < ingester_count; i++) {
        struct sim_machine *machine = &sim_machines[i];

        if (!machine->is_paused)
            continue;
        cluster_stop(machine, sim_one_in(3) ? sim_power_off : sim_kill);
        machine->is_paused = false;
        cluster_start(machine);
        has_crashed = true;
    }
    return has_crashed;
}

void crash_points_migrate(void)
{
    int64_t crashed_us;

    requests_expect_service(false);
    stores_begin_tiering();
    watch_steps(true);
    /* The first manifest says that all blocks are copied, and the old copies go after it. */
    for (crashed_us = sim_now();
         newest_manifests[0].id.number == 0 || sim_now() - crashed_us < QUIET_US;
         sim_sleep(10 * SIM_MS)) {
        if (crash_paused())
            crashed_us = sim_now();
        if (sim_now() - crashed_us > RECOVERY_US_MAX)
            sim_fail("the migration does not end");
    }
    watch_steps(false);
    (void)crash_paused();
    cluster_await_stable();
    requests_expect_service(true);
}
