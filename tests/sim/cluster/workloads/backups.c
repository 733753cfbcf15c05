/* Backups during all that happens, by `tidemark backup` or on a schedule. A backup may fail, but
 * one that has succeeded must have all that was acknowledged before it began, and nothing that was
 * deleted by then. Each is checked in one of three ways: it is restored into a new installation
 * with other shards, restored into another tenant of the running one, or served as it is. */
#include "../cluster.h"
#include "../model.h"
#include "../queries.h"
#include "../reader.h"
#include "../swarm.h"
#include "workloads.h"

#include <inttypes.h>
#include <stdio.h>

/* So many backups begin before the last one. Each costs about a tenth of a run. */
#define ROUNDS 2
#define OPTIONS " --path-style --timeout 20s"
/* A flush may wait for a minute for an HA replica that has stopped. */
#define BACKUP_OPTIONS " --path-style --timeout 2m"
#define SCHEDULED_PLACE "s3://backups/scheduled"
/* The manifest of shard 0 is the last object of a backup. */
#define SCHEDULED_MANIFESTS "backups/scheduled/store/manifests/0/"

struct backup {
    char place[64];
    int64_t began_us;
};

static bool is_scheduled, is_busy, is_finishing;

/* ---- Making a backup. These return false if they have not made one that can be checked. ---- */

static bool back_up_by_command(struct backup *out)
{
    const int losses = model_loss_count();
    int status;

    /* After a loss the installation has a new ID, and a restore would ask which one is meant. */
    snprintf(out->place, sizeof(out->place), "s3://backups/%d", losses);
    out->began_us = sim_now();
    status = cluster_run(BACKUP_HOST, "backup --to %s --url http://%s:9009 --keep 1" BACKUP_OPTIONS,
                         out->place, cluster_entry()->name);
    return status == 0 && losses == model_loss_count() &&
           queries_were_expected_since(out->began_us);
}

static bool await_scheduled_manifest(void)
{
    const int64_t since_us = sim_wall();

    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX; sim_now() < deadline_us;) {
        if (sim_s3_last_write_us(SCHEDULED_MANIFESTS) > since_us)
            return true;
        sim_sleep(200 * SIM_MS);
    }
    return false;
}

/* The second backup from now on begins after the first one has ended. */
static bool await_scheduled_backup(struct backup *out)
{
    snprintf(out->place, sizeof(out->place), SCHEDULED_PLACE);
    if (!await_scheduled_manifest())
        return false;
    out->began_us = sim_now() - SIM_SECOND;
    return await_scheduled_manifest();
}

/* ---- Checking a backup. These return false if the restore has failed. ---- */

static bool restore_into_new_installation(const struct backup *backup)
{
    char options[64];
    bool is_restored;

    snprintf(options, sizeof(options), " --set http.admin=on --set shards=%" PRId64,
             sim_between(1, 3));
    reader_hold(true);
    reader_start_empty(options);
    is_restored = cluster_run(BACKUP_HOST, "restore --from %s --url http://reader:9009" OPTIONS,
                              backup->place) == 0;
    if (is_restored)
        queries_verify_reader(backup->began_us, 0);
    sim_kill(READER);
    reader_hold(false);
    return is_restored;
}

static bool may_lack_tenant(const struct backup *backup, const char *tenant)
{
    for (size_t i = 0; i < model_client_count; i++) {
        const struct client *client = &model_clients[i];

        for (size_t k = 0; strcmp(client->tenant, tenant) == 0 && k < client->item_count; k++)
            if (model_expectation(&client->items[k], backup->began_us) == ITEM_PRESENT)
                return false;
    }
    return true;
}

/* The restore of a tenant that has deleted all its data is rightly refused. The whole backup is
 * checked instead. */
static bool restore_into_other_tenant(const struct backup *backup)
{
    static int copy_count;
    const char *tenant = model_clients[sim_between(0, (int64_t)model_client_count - 1)].tenant;
    const int64_t restored_us = sim_now();
    char copy[16];

    snprintf(copy, sizeof(copy), "copy-%d", copy_count++);
    if (cluster_run(BACKUP_HOST,
                    "restore --from %s --url http://%s:9009 --tenant %s --as %s" OPTIONS,
                    backup->place, cluster_entry()->name, tenant, copy) != 0)
        return may_lack_tenant(backup, tenant) && restore_into_new_installation(backup);
    queries_verify_copy(tenant, copy, backup->began_us, restored_us);
    return true;
}

static bool serve(const struct backup *backup)
{
    reader_check_backup(backup->place, backup->began_us);
    return true;
}

/* Returns whether a backup was made and checked. */
static bool back_up_and_check(void)
{
    static bool (*const checks[])(const struct backup *) = {restore_into_new_installation,
                                                            restore_into_other_tenant, serve};
    struct backup backup;
    bool is_checked;

    is_busy = true;
    is_checked = (is_scheduled ? await_scheduled_backup : back_up_by_command)(&backup) &&
                 checks[sim_between(0, sizeof(checks) / sizeof(checks[0]) - 1)](&backup);
    is_busy = false;
    sim_log(is_checked ? "the backup agrees with the model" : "no backup was checked");
    return is_checked;
}

static void *back_up_at_random(void *context)
{
    for (int round = 0; round < ROUNDS; round++) {
        /* Suspensions would end a single long sleep at once. */
        for (int64_t seconds = sim_between(1, 40); seconds > 0; seconds--)
            sim_sleep(SIM_SECOND);
        if (!is_finishing)
            back_up_and_check();
    }
    return context;
}

static void configure(const struct workload_plan *plan)
{
    /* The scenarios that skip hours have clones and losses, which would share the place. */
    is_scheduled = !plan->skips_hours && swarm_is_on("backups.scheduled", 50);
    if (!is_scheduled)
        return;
    cluster_configure("backup.store=" SCHEDULED_PLACE);
    cluster_configure("backup.s3.endpoint=" SIM_S3_ENDPOINT);
    cluster_configure("backup.s3.path_style=true");
    cluster_configure("backup.interval=10s");
    cluster_configure("backup.keep=6"); /* A check takes less than a minute. */
}

static void start(const struct workload_plan *plan)
{
    (void)plan;
    sim_spawn(back_up_at_random, NULL);
}

static void finish(void)
{
    is_finishing = true;
    while (is_busy)
        sim_sleep(100 * SIM_MS);
    if (!back_up_and_check())
        sim_fail("a stable cluster cannot be backed up and restored");
}

const struct workload workload_backups = {"backups", 25, configure, start, .finish = finish};
