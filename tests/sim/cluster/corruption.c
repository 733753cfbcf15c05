/* One disk corrupts bytes of any of its files, and the installation must keep the promises of
 * docs/reference/failures.md. No query may ever return a wrong result.
 *
 * - A cluster serves throughout. It repairs blocks and replaces damaged replicas by itself. An
 *   ingester may refuse to start, and is then replaced by its operator.
 * - A single process may fail requests, and refuse to start. But it must not spread the damage:
 *   once the bytes are right again, all data is there.
 *
 * The disk does not lose power meanwhile. After that, a corrupted last batch of the WAL cannot be
 * told from a torn one (docs/format/raft-log.md). */
#include "corruption.h"

#include "cluster.h"
#include "faults.h"
#include "requests.h"
#include "scenarios.h"
#include "workload.h"

#include <inttypes.h>

#define ROUNDS 4
#define CORRUPTIONS_MAX 12
/* Without its cluster map, an ingester asks the others for ten seconds before it gives up. */
#define START_SECONDS_MAX 15

/* Those of one round. */
static struct sim_corruption corruptions[CORRUPTIONS_MAX];
static int64_t corruption_count;

static void corrupt(struct sim_machine *machine)
{
    /* Each kind of file gets its share, however many there are of it. A round has only one kind,
     * because a process that refuses to start reads no further. */
    static const char *const path_parts[] = {".block", ".block", "/shards/", "/log/", "/"};
    const int64_t kind = sim_between(0, sizeof(path_parts) / sizeof(path_parts[0]) - 1);

    cluster_allow_exit(machine);
    /* Most blocks are the sources of past compactions, which nobody reads. */
    corruption_count =
        sim_between(1, strcmp(path_parts[kind], ".block") == 0 ? CORRUPTIONS_MAX : 2);
    for (int64_t i = 0; i < corruption_count; i++)
        corruptions[i] = sim_disk_corrupt(machine, path_parts[kind]);
}

/* Makes the process read its blocks. The request fails if one is corrupted. */
static void try_compaction(void)
{
    const struct request compact = {"operator", "POST", "/api/v1/admin/compact?wait=true",
                                    .headers = NULL};

    json_decref(cluster_request(cluster_entry(), &compact, 3 * SIM_SECOND).json);
}

/* Makes the process read its checkpoints and its log. Returns false if it refuses to start. */
static bool restart(struct sim_machine *machine)
{
    const struct request ready = {.tenant = "operator", .path = "/-/ready"};

    /* A process that is killed writes no last checkpoint, which would replace the damaged one. */
    cluster_stop(machine, sim_one_in(4) ? sim_terminate : sim_kill);
    cluster_start(machine);
    cluster_allow_exit(machine);
    for (int seconds = 0; seconds < START_SECONDS_MAX && machine->is_running; seconds++) {
        struct response response;

        sim_sleep(SIM_SECOND);
        response = cluster_request(machine, &ready, SIM_SECOND);
        json_decref(response.json);
        if (response.status == 200)
            break;
    }
    if (!machine->is_running && machine->exit_status == 0)
        sim_fail("%s refuses to start, but reports no error", machine->name);
    return machine->is_running;
}

/* Corrupts bytes, and has them read in some of the ways that may spread them. */
static void corrupt_and_use(struct sim_machine *machine)
{
    corrupt(machine);
    sim_sleep(sim_between(0, 2 * SIM_SECOND));
    if (sim_one_in(2))
        try_compaction();
    if (sim_one_in(4) || !restart(machine))
        return;
    sim_sleep(sim_between(0, 2 * SIM_SECOND)); /* The queries now find its caches empty. */
    if (sim_one_in(2))
        try_compaction();
}

static void corrupt_single_process(struct sim_machine *machine)
{
    requests_expect_service(false);
    corrupt_and_use(machine);
    cluster_stop(machine, sim_kill);
    while (corruption_count > 0)
        sim_disk_repair(machine, corruptions[--corruption_count]);
    cluster_start(machine);
    cluster_await_stable();
    requests_expect_service(true);
}

static void corrupt_ingester(struct sim_machine *machine)
{
    corrupt_and_use(machine);
    if (machine->is_running)
        cluster_await_ready(machine);
    else
        faults_replace(machine);
    cluster_await_stable();
}

void corruption_run(void)
{
    const struct client samples = {"tenant-0",
                                   .series = 12,
                                   .interval_us = 400 * SIM_MS,
                                   .late_us = SIM_DAY,
                                   .uses_remote_write = true,
                                   .deletes = true};
    const struct client lines = {"tenant-0", .kind = CLIENT_LINES, .series = 2,
                                 .padding_bytes = 500, .interval_us = 400 * SIM_MS};
    const int ingesters = sim_one_in(2) ? 1 : 3;
    struct sim_machine *machine;

    cluster_configure("shards=%" PRId64, sim_between(1, 2));
    cluster_configure("storage.checkpoint_threshold=64KiB");
    if (ingesters > 1)
        cluster_configure("cluster.dead_node_timeout=20s");
    cluster_create(ingesters, false);
    workload_add(samples, 2 * SIM_DAY, 8);
    workload_add(lines, 2 * SIM_DAY, 8);
    machine = cluster_random_ingester();
    for (int round = 0; round < ROUNDS; round++) {
        if (round == 0 || sim_one_in(2))
            cluster_compact();
        if (round == 0) { /* This makes the first checkpoints. */
            cluster_stop(machine, sim_terminate);
            cluster_start(machine);
        }
        cluster_await_stable();
        (cluster_is_single() ? corrupt_single_process : corrupt_ingester)(machine);
        workload_verify();
    }
    scenario_check_all();
}
