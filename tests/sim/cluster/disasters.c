#include "disasters.h"

#include "cluster.h"
#include "faults.h"
#include "invariants.h"
#include "manifests.h"
#include "operations.h"
#include "queries.h"
#include "reader.h"
#include "requests.h"
#include "stores.h"
#include "swarm.h"
#include "workload.h"

#include <stdio.h>

/* A clone has up to three ingesters, on the last machines. */
#define CLONES_MAX 3
#define CLONES (&sim_machines[INGESTERS_MAX - CLONES_MAX])
/* A write reaches the WAL archive within this time. */
#define ARCHIVE_DELAY_US (15 * SIM_SECOND)

/* Sends a request to which any response will do. */
static void try_post(struct sim_machine *machine, const char *tenant, const char *path,
                     int64_t timeout_us)
{
    const struct request request = {.tenant = tenant, .method = "POST", .path = path};
    const struct response response = cluster_request(machine, &request, timeout_us);

    sim_log("POST %s at %s: %d %s", path, machine->name, response.status, response.text);
    json_decref(response.json);
}

/* Returns at a random moment of a flush and its compactions, or without one. */
static void await_bad_moment(void)
{
    if (sim_one_in(3))
        sim_sleep(sim_between(0, 3 * SIM_SECOND));
    else
        try_post(cluster_entry(), "operator", "/api/v1/admin/compact?wait=true",
                 sim_between(1, SIM_MS << sim_between(3, 11)));
}

/* Returns when nothing that the stopped processes have sent is on its way any more. */
static void await_silence(void)
{
    sim_sleep(SIM_SECOND);
    sim_s3_await_late_requests();
}

/* The gateway stops, too, and gets an empty disk. */
static void stop_all(void)
{
    requests_expect_service(false);
    for (int i = 0; i < ingester_count; i++)
        cluster_stop(&sim_machines[i], sim_power_off);
    cluster_stop(GATEWAY, sim_power_off);
    sim_disk_replace(GATEWAY);
    await_silence();
}

static void start_all(void)
{
    for (int i = 0; i < ingester_count; i++)
        cluster_start(&sim_machines[i]);
    cluster_start(cluster_entry());
    cluster_await_stable();
}

/* Returns the setting for the next takeover. It stays in the configuration afterwards, where clones
 * and restored volumes find it. */
static const char *next_takeover(void)
{
    static char setting[32];
    static int epoch;

    snprintf(setting, sizeof(setting), "blocks.take_over=%d", ++epoch);
    return setting;
}

/* ---- Attaching ---- */

/* A new installation refuses reads until it has adopted, and warns until it has replayed. So its
 * results always count. It must have the writes before archived_us, unless that is 0. */
static void lose_disks_and_attach(int64_t archived_us)
{
    int64_t point_us;
    bool is_spoiled;

    sim_log("disaster: all disks are lost");
    stop_all();
    faults_heal_s3();
    for (int i = 0; i < ingester_count; i++)
        sim_disk_replace(&sim_machines[i]);
    is_spoiled = archived_us == 0 && swarm_is_on("a spoiled segment", 30) &&
                 sim_s3_spoil_segment(STORES_BUCKET, sim_one_in(2));
    point_us = stores_recovery_point(is_spoiled ? "check" : "show");
    /* An ingester without writes uploads nothing, so the point of its shards may be older. */
    if (cluster_is_single() && archived_us != 0 && point_us < archived_us)
        sim_fail("the WAL archive lacks writes before %.3f", (double)archived_us / SIM_SECOND);
    model_lose_disks(point_us > archived_us ? point_us : archived_us);
    if (!cluster_is_single())
        ingester_count = (int)sim_between(3, 4);
    cluster_configure("%s", next_takeover());
    start_all();
    requests_expect_service(true);
}

/* The new shard gets another leader, which cannot reach the store. So the parent goes on uploading
 * to the WAL archive, but neither shard has a manifest from after the split. */
static void split_unknown_to_the_store(void)
{
    size_t count;

    requests_expect_service(false);
    /* A split is refused while a node reports that the store fails. Such a report from an earlier
     * outage would last through this one. */
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;
         cluster_has_alarm("store_unavailable"); sim_sleep(SIM_SECOND))
        if (sim_now() > deadline_us)
            sim_fail("an ingester goes on reporting that the store fails");
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].s3_fault = SIM_S3_DOWN;
    faults_split();
    count = json_array_size(json_object_get(cluster_status(), "shards"));
    for (size_t shard = 0; shard < count; shard++)
        (void)cluster_command("transfer-leader %zu n%d:9095", shard, shard + 1 == count);
    sim_sleep(SIM_SECOND);
    sim_machines[0].s3_fault = SIM_S3_HEALTHY;
    sim_sleep(ARCHIVE_DELAY_US);
}

void disasters_lose_all_disks(void)
{
    int64_t archived_us = 0;

    if (sim_one_in(2))
        operations_leave_tombstones();
    /* Without a fault since the last flush there is no gap. */
    if (sim_one_in(3)) {
        stores_flush();
        archived_us = sim_now();
        sim_sleep(ARCHIVE_DELAY_US);
    }
    if (!cluster_is_single() && swarm_is_on("a split before the loss", 25))
        split_unknown_to_the_store();
    await_bad_moment();
    lose_disks_and_attach(archived_us);
}

/* ---- Older copies ---- */

static void take_snapshots(struct disk *snapshots[INGESTERS_MAX])
{
    sim_log("take snapshots of the disks");
    for (int i = 0; i < ingester_count; i++)
        snapshots[i] = sim_disk_snapshot(&sim_machines[i]);
}

/* Changes the history, and may delete the blocks that an older copy lists. */
static void move_on(void)
{
    for (int64_t rounds = sim_between(0, 2); rounds > 0; rounds--) {
        operations_delete_and_flush();
        if (sim_one_in(3))
            operations_undelete();
        if (sim_one_in(2))
            faults_pass_time(2 * SIM_HOUR + 30 * SIM_MINUTE);
    }
    if (sim_one_in(3))
        operations_leave_tombstones();
}

/* A flush waits for a takeover or a recovery, and with them for the adoption of the manifests. */
static void await_adoption(void)
{
    stores_flush();
    cluster_expect_fences(false);
    cluster_await_stable();
    queries_expect_results(true);
    requests_expect_service(true);
}

void disasters_roll_back(void)
{
    struct disk *snapshots[INGESTERS_MAX] = {0};
    const bool is_recent = swarm_is_on("a recent snapshot", 40);
    const bool is_written = is_recent || swarm_is_on("writes to a fenced snapshot", 50);
    int64_t snapshot_us, archived_us;

    /* A deletion that is in the snapshot but in no manifest would be applied after all later
     * writes, and the model does not follow that. */
    workload_hold_deletions(true);
    stores_flush();
    await_bad_moment();
    if (is_recent) /* The compactions end, and with them the manifests. */
        sim_sleep(ARCHIVE_DELAY_US);
    snapshot_us = sim_now();
    take_snapshots(snapshots);
    workload_hold_deletions(is_recent);
    requests_expect_service(false);
    if (is_recent) {
        sim_sleep(sim_between(0, 2 * ARCHIVE_DELAY_US));
    } else {
        move_on();
        if (sim_one_in(2)) /* No flush may follow these, so only their tombstones tell of them. */
            workload_await_deletions();
        await_bad_moment();
    }
    sim_log("disaster: all disks are rolled back");
    workload_hold_changes(!is_written);
    stop_all();
    workload_hold_deletions(false);
    faults_heal_s3();
    archived_us = stores_recovery_point("show");
    for (int i = 0; i < ingester_count; i++)
        sim_disk_restore(&sim_machines[i], snapshots[i]);
    queries_expect_results(false);
    model_roll_back(snapshot_us, archived_us, is_written);
    cluster_expect_fences(true);
    start_all();
    if (sim_one_in(3))
        faults_fast_forward(SIM_HOUR);
    cluster_change_setting(next_takeover());
    await_adoption();
    workload_hold_changes(false);
}

/* ---- Clones ---- */

static void start_clone(struct sim_machine *clone, const struct sim_machine *original,
                        const struct disk *snapshot)
{
    snprintf(clone->name, sizeof(clone->name), "%s", original->name);
    clone->network = NETWORK_CLONE;
    clone->clock_offset_us = original->clock_offset_us;
    sim_disk_restore(clone, snapshot);
    cluster_start(clone);
}

static void remove_clone(struct sim_machine *clone)
{
    cluster_stop(clone, sim_kill);
    sim_disk_replace(clone);
    clone->network = NETWORK_ORIGINAL;
    snprintf(clone->name, sizeof(clone->name), "n%d", (int)(clone - sim_machines));
}

/* Somebody takes the clone for a staging system, and empties it. */
static void empty_clone(bool purges)
{
    try_post(CLONES, model_clients[0].tenant, "/api/v1/admin/tsdb/delete_series?match[]=m",
             3 * SIM_SECOND);
    try_post(CLONES, "operator", "/api/v1/admin/compact?wait=true", 3 * SIM_SECOND);
    if (purges)
        try_post(CLONES, "operator", "/api/v1/admin/blocks/purge", 3 * SIM_SECOND);
}

static int clone_count(void)
{
    return ingester_count < CLONES_MAX ? ingester_count : CLONES_MAX;
}

static void start_clones(struct disk *const snapshots[INGESTERS_MAX])
{
    sim_log("disaster: a clone starts");
    for (int i = 0; i < clone_count(); i++)
        start_clone(&CLONES[i], &sim_machines[i], snapshots[i]);
    cluster_await_ready(CLONES);
}

/* The clone is fenced, and tries to do harm for hours. */
static void outlive_clones(void)
{
    empty_clone(true);
    faults_fast_forward(2 * SIM_HOUR + 30 * SIM_MINUTE);
    empty_clone(true);
    stores_flush(); /* The clone has not stopped the original. */
    faults_fast_forward(30 * SIM_MINUTE);
    for (int i = 0; i < clone_count(); i++)
        remove_clone(&CLONES[i]);
    stores_flush();
}

/* Returns when shard 0 has a manifest that was logged after this call. A heartbeat is one. */
static void await_later_manifest(void)
{
    const struct newest_manifest *newest = &newest_manifests[0];

    for (int i = 0; i < 2; i++) { /* The first one may have been on its way already. */
        const uint64_t number = newest->id.number;

        for (int turns = 0; newest->id.number == number; turns++) {
            if (turns == 20)
                sim_fail("the writer has written no manifest for hours");
            faults_pass_time(SIM_MINUTE);
        }
    }
}

static void run_older_clone(void)
{
    struct disk *snapshots[INGESTERS_MAX] = {0};

    take_snapshots(snapshots);
    requests_expect_service(false);
    move_on();
    await_later_manifest();
    start_clones(snapshots);
    outlive_clones();
}

/* The store is away, so it shows nothing of the last seconds. Only the heads have their writes. */
static void take_snapshots_and_go_on(struct disk *snapshots[INGESTERS_MAX])
{
    requests_expect_service(false);
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].s3_fault = SIM_S3_DOWN;
    sim_sleep(ARCHIVE_DELAY_US);
    take_snapshots(snapshots);
    model_clone();
    sim_sleep(5 * SIM_SECOND);
    stop_all();
    faults_heal_s3();
}

/* Nothing tells an exact clone from its original, so it becomes the writer if it comes first. */
static void run_exact_clone_first(void)
{
    struct disk *snapshots[INGESTERS_MAX] = {0};

    reader_hold(true);
    workload_hold_deletions(true);
    stores_flush();
    if (swarm_is_on("writes that the clone lacks", 50)) {
        take_snapshots_and_go_on(snapshots);
    } else {
        await_bad_moment();
        stop_all();
        take_snapshots(snapshots);
        model_clone();
    }
    queries_expect_results(false);
    invariants_expect_writer(NETWORK_CLONE);
    start_clones(snapshots);
    await_later_manifest();
    empty_clone(false);
    cluster_expect_fences(true);
    start_all();
    invariants_expect_writer(INVARIANTS_ANY_WRITER);
    cluster_change_setting(next_takeover());
    operations_undelete(); /* It lets the clients delete again. */
    await_adoption();
    requests_expect_service(false);
    await_silence();
    invariants_expect_writer(NETWORK_ORIGINAL);
    reader_hold(false);
    outlive_clones();
}

void disasters_clone(void)
{
    if (sim_machines + ingester_count > CLONES)
        return;
    /* A clone of a part of the ingesters may lack the quorum of some shards. */
    if (ingester_count <= CLONES_MAX && sim_one_in(2))
        run_exact_clone_first();
    else
        run_older_clone();
}

/* ---- Recovery from quorum loss ---- */

/* Returns whether `tidemark cluster recover` has recovered all shards. It may need two runs. */
static bool recover_without_all_but(const struct sim_machine *survivor)
{
    struct tide_buf lost = {0};
    bool has_recovered = false;

    for (int i = 0; i < ingester_count; i++)
        if (&sim_machines[i] != survivor)
            tide_buf_printf(&lost, " %s:9095", sim_machines[i].name);
    for (int runs = 0; runs < 3 && !has_recovered; runs++) {
        sim_sleep(5 * SIM_SECOND);
        has_recovered =
            cluster_command("recover%.*s --force", TIDE_SLICE_ARGS(tide_buf_view(&lost))) == 0;
    }
    tide_buf_deinit(&lost);
    return has_recovered;
}

void disasters_recover(void)
{
    struct sim_machine *survivor = &sim_machines[sim_between(0, 2)]; /* New nodes need a seed. */
    int64_t current_us;

    workload_hold_deletions(true); /* See disasters_roll_back(). */
    stores_flush();
    current_us = sim_now();
    sim_sleep(2 * SIM_SECOND); /* A follower of a stable cluster is not further behind. */
    requests_expect_service(false);
    survivor->cut_off = UINT32_MAX;
    workload_hold_deletions(false);
    move_on();
    await_bad_moment();
    sim_log("disaster: all ingesters but %s are lost", survivor->name);
    for (int i = 0; i < ingester_count; i++) {
        if (&sim_machines[i] == survivor)
            continue;
        cluster_stop(&sim_machines[i], sim_power_off);
        sim_disk_replace(&sim_machines[i]);
    }
    await_silence();
    survivor->cut_off = 0;
    queries_expect_results(false);
    await_silence(); /* Its late response may complete a write whose other part is lost. */
    model_roll_back(current_us, stores_recovery_point("show"), true);
    if (ingester_count > 3) /* It lacks some shards. */
        model_lose_disks(0);
    if (!recover_without_all_but(survivor)) {
        if (ingester_count == 3)
            sim_fail("the cluster cannot be recovered");
        /* The survivor may lack the cluster map. Then a new cluster has to attach. */
        lose_disks_and_attach(0);
        requests_expect_service(false);
    }
    start_all();
    await_adoption();
}
