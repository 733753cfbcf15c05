#include "operations.h"

#include "cluster.h"
#include "faults.h"
#include "invariants.h"
#include "kinds/kinds.h"
#include "queries.h"
#include "reader.h"
#include "requests.h"
#include "stores.h"
#include "swarm.h"
#include "workload.h"

#define PURGE "/api/v1/admin/blocks/purge"

void operations_delete_and_flush(void)
{
    workload_await_deletions();
    stores_flush();
}

void operations_leave_tombstones(void)
{
    int64_t deleted_us;

    stores_flush(); /* It also ends the pause of a writer of manifests that has failed. */
    workload_await_deletions();
    deleted_us = sim_now();
    sim_sleep(3 * SIM_SECOND); /* The manifests follow the catalogs within a second. */
    model_publish_deletions(deleted_us);
}

void operations_undelete(void)
{
    workload_hold_deletions(true);
    model_begin_undelete();
    cluster_post("/api/v1/admin/blocks/undelete?cause=deletion&within=1y");
    model_end_undelete();
    workload_hold_deletions(false);
}

/* The deleted data is hidden by tombstones, or compactions have erased it, perhaps hours ago. */
static void delete_and_undelete(void)
{
    workload_await_deletions();
    if (!sim_one_in(4))
        operations_delete_and_flush();
    if (sim_one_in(2))
        faults_fast_forward(sim_between(SIM_HOUR, 3 * SIM_HOUR));
    if (!cluster_is_single() && sim_one_in(2)) /* Both halves need the marks. */
        faults_split();
    operations_undelete();
}

/* Lets no client be later than max_us, and notes in late_us how late each could be before. */
static void limit_lateness(int64_t max_us, int64_t late_us[CLIENTS_MAX])
{
    for (size_t i = 0; i < model_client_count; i++) {
        late_us[i] = model_clients[i].late_us;
        model_clients[i].late_us = late_us[i] < max_us ? late_us[i] : max_us;
    }
}

static void restore_lateness(const int64_t late_us[CLIENTS_MAX])
{
    for (size_t i = 0; i < model_client_count; i++)
        model_clients[i].late_us = late_us[i];
}

/* An operator sets a retention that is far too short, and notices that hours later. */
static void shorten_retention_and_undelete(void)
{
    int64_t late_us[CLIENTS_MAX] = {0};

    /* Older samples would be rejected, and those in heads would be gone for good. */
    limit_lateness(SIM_DAY, late_us);
    workload_verify();
    stores_flush();
    for (size_t i = 0; i < model_client_count; i++)
        if (kind_of(&model_clients[i])->is_metric)
            model_clients[i].retention_us = 10 * SIM_DAY;
    /* A deletion among the expired blocks has to outlast their undelete. */
    cluster_change_setting("retention=10d");
    faults_fast_forward(2 * SIM_HOUR);
    cluster_change_setting("retention=0s");
    sim_sleep(3 * SIM_SECOND); /* The leaders propose the new setting to their shards. */
    cluster_post("/api/v1/admin/blocks/undelete?cause=retention&within=1y");
    for (size_t i = 0; i < model_client_count; i++)
        model_undelete_expired(&model_clients[i]);
    restore_lateness(late_us);
}

/* All that has a mark must leave the buckets after a purge. */
static void purge(void)
{
    const char *example = NULL;
    size_t left, left_before = SIZE_MAX;

    workload_await_deletions();
    workload_hold_deletions(true);
    stores_flush();
    invariants_note_garbage();
    model_forget_restorable();
    cluster_post(PURGE);
    for (int idle_turns = 0; (left = invariants_garbage_left(&example)) > 0;) {
        /* With tiny knobs, a turn has time for only one deletion. */
        idle_turns = left < left_before ? 0 : idle_turns + 1;
        left_before = left;
        if (idle_turns == 24)
            sim_fail("%s is still there, hours after a purge", example);
        faults_fast_forward(SIM_MINUTE);
        /* Only a sweep deletes shared blocks, and it needs the leaders of the other shards. A
         * suspension makes sweeps and elections coincide, and a purge asks for another sweep. */
        cluster_post(PURGE);
        sim_sleep(1500 * SIM_MS);
    }
    workload_hold_deletions(false);
}

static void inject_faults(void)
{
    faults_inject_many(12 * SIM_SECOND);
}

/* Flushes, compactions, moves and deletions meet the faults of S3, and their deadlines pass. */
static void disturb_s3(void)
{
    const struct request compact = {"operator", "POST", "/api/v1/admin/compact", .headers = NULL};

    requests_expect_service(false);
    for (int round = 0; round < 3; round++) {
        faults_disturb_s3();
        json_decref(cluster_request(cluster_entry(), &compact, 5 * SIM_SECOND).json);
        faults_pass_time(sim_between(0, 2) * 18 * SIM_MINUTE);
    }
    faults_heal_s3();
    faults_fast_forward(SIM_MINUTE);
}

/* There are new marks, and no room for a manifest. */
static void fill_disks(void)
{
    if (stores_have_bucket()) {
        workload_hold_deletions(true);
        model_forget_restorable();
        cluster_post(PURGE);
        workload_hold_deletions(false);
    }
    faults_fill_disks();
}

static void split(void)
{
    if (!cluster_is_single())
        faults_split();
    if (sim_one_in(2))
        operations_delete_and_flush();
}

static void replace_machine(void)
{
    if (cluster_is_single())
        return;
    faults_replace(cluster_random_ingester());
    cluster_await_stable();
}

static void delete_and_attach(void)
{
    operations_leave_tombstones();
    reader_check();
}

static void maybe_split_and_flush(void)
{
    if (!cluster_is_single() && sim_one_in(2))
        faults_split();
    operations_delete_and_flush();
}

static void follow(void)
{
    reader_check_following(maybe_split_and_flush);
}

/* Marks become due, and uploads expire. */
static void wait_for_hours(void)
{
    faults_fast_forward(2 * SIM_HOUR + 30 * SIM_MINUTE);
}

static const struct operation {
    const char *name;
    void (*run)(void);
} operations[] = {
    {"delete and undelete", delete_and_undelete},
    {"delete and undelete", delete_and_undelete},
    {"shorten the retention and undelete", shorten_retention_and_undelete},
    {"purge", purge},
    {"inject faults", inject_faults},
    {"inject faults", inject_faults},
    {"fill the disks", fill_disks},
    {"disturb S3", disturb_s3},
    {"split", split},
    {"split", split},
    {"replace a machine", replace_machine},
    {"delete and attach a reader", delete_and_attach},
    {"follow with a reader", follow},
    {"wait for hours", wait_for_hours},
};

static const char *name_of_operation(size_t index)
{
    return operations[index].name;
}

void operations_run(int count)
{
    for (; count > 0; count--) {
        const struct operation *operation =
            &operations[swarm_pick(sizeof(operations) / sizeof(operations[0]), name_of_operation)];

        sim_log("operation: %s", operation->name);
        operation->run();
        workload_verify();
    }
}
