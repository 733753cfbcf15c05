/* Checks how many copies of the data there are, and whether one event could destroy them all. */
#include "checks_private.h"

#include <inttypes.h>
#include <math.h>

/* With fewer replicas, a shard has no majority without any one of them. */
#define REPLICAS_MIN 3
/* As in the alert TidemarkBackupTooOld, for backups without a schedule. */
#define UNSCHEDULED_BACKUP_AGE_MS_MAX (2 * DAY_MS)

/* ---- Replicas ---- */

struct finding tide__check_replication(const struct facts *facts)
{
    const struct cluster *cluster = facts->cluster;

    if (cluster == NULL)
        return FAILED("This is a single process, so the newest writes are on one disk only.");
    if (cluster->replication_factor < REPLICAS_MIN)
        return FAILED("cluster.replication_factor is %" PRId64 ".", cluster->replication_factor);
    for (size_t i = 0; i < cluster->shard_count; i++) {
        const struct shard *shard = &cluster->shards[i];
        int64_t live = 0;

        for (size_t k = 0; k < shard->voter_count; k++)
            live += shard->voters[k]->is_alive;
        if (live < cluster->replication_factor)
            return FAILED("Only %" PRId64 " of the %" PRId64 " replicas of shard %" PRId64
                          " are running.",
                          live, cluster->replication_factor, shard->id);
    }
    return PASSED("Each shard has %" PRId64 " replicas.", cluster->replication_factor);
}

/* Returns the name of the machine or the zone that has an ingester, or "" if that is unknown. */
typedef const char *(*domain_function)(const struct facts *facts, const struct node *node);

static const char *machine_of(const struct facts *facts, const struct node *node)
{
    for (size_t i = 0; i < facts->process_count; i++)
        if (strcmp(facts->processes[i].address, node->address) == 0)
            return facts->processes[i].machine;
    return "";
}

static const char *zone_of(const struct facts *facts, const struct node *node)
{
    (void)facts;
    return node->zone;
}

/* Lists the replicas of a shard that share a domain, if the others are no majority. */
static struct offenders shared_domain(const struct facts *facts, const struct shard *shard,
                                      domain_function domain_of)
{
    const char *domains[SHARD_VOTERS_MAX];

    for (size_t i = 0; i < shard->voter_count; i++)
        domains[i] = domain_of(facts, shard->voters[i]);
    for (size_t i = 0; i < shard->voter_count; i++) {
        struct offenders together = {0};

        for (size_t k = 0; k < shard->voter_count; k++)
            if (domains[i][0] != '\0' && strcmp(domains[i], domains[k]) == 0)
                tide__offenders_add(&together, "%s", shard->voters[k]->address);
        if (together.count > 1 && shard->voter_count - together.count <= shard->voter_count / 2)
            return together;
    }
    return (struct offenders){0};
}

static bool has_replicas(const struct facts *facts)
{
    return facts->cluster != NULL && facts->cluster->replication_factor > 1;
}

struct finding tide__check_machines(const struct facts *facts)
{
    const struct cluster *cluster = facts->cluster;

    if (!has_replicas(facts))
        return NOT_APPLICABLE("There is only one replica.");
    for (size_t i = 0; i < cluster->shard_count; i++) {
        const struct offenders together = shared_domain(facts, &cluster->shards[i], machine_of);

        if (together.count > 0)
            return FAILED("These replicas of shard %" PRId64 " are on one machine: %s.",
                          cluster->shards[i].id, together.text);
    }
    for (size_t i = 0; i < cluster->node_count; i++)
        if (machine_of(facts, &cluster->nodes[i])[0] == '\0')
            return UNCHECKED("The machine of %.100s is unknown.", cluster->nodes[i].address);
    return PASSED("Each shard keeps its majority without any one machine.");
}

struct finding tide__check_zones(const struct facts *facts)
{
    const struct cluster *cluster = facts->cluster;
    const struct alarm *alarm = tide__alarm_find(facts, "quorum_in_one_zone");
    struct offenders unnamed = {0};

    if (!has_replicas(facts))
        return NOT_APPLICABLE("There is only one replica.");
    for (size_t i = 0; i < cluster->node_count; i++)
        if (cluster->nodes[i].zone[0] == '\0')
            tide__offenders_add(&unnamed, "%s", cluster->nodes[i].address);
    if (unnamed.count > 0)
        return FAILED("These ingesters name no zone: %s.", unnamed.text);
    for (size_t i = 0; i < cluster->shard_count; i++) {
        const struct offenders together = shared_domain(facts, &cluster->shards[i], zone_of);

        if (together.count > 0)
            return FAILED("These replicas of shard %" PRId64 " are in one zone: %s.",
                          cluster->shards[i].id, together.text);
    }
    if (alarm != NULL) /* It also covers the control group, which is not among the shards. */
        return FAILED("The cluster reports %s.", alarm->description);
    return PASSED("Each shard keeps its majority without any one zone.");
}

/* ---- Stores ---- */

static bool is_set(const struct place *place)
{
    return place->url[0] != '\0';
}

static bool is_bucket(const struct place *place)
{
    return strstr(place->url, "://") != NULL;
}

static bool is_directory(const struct place *place)
{
    return is_set(place) && !is_bucket(place) && strcmp(place->url, "cluster") != 0;
}

static bool is_examined(const struct place *directory)
{
    return directory->file_system[0] != '\0' && directory->device[0] != '\0';
}

static bool is_volatile(const struct place *directory)
{
    return is_examined(directory) && strcmp(directory->file_system, "other") != 0;
}

static bool on_one_file_system(const struct place *a, const struct place *b)
{
    return is_examined(a) && is_examined(b) && strcmp(a->device, b->device) == 0;
}

static bool is_beside_data(const struct facts *facts, const struct place *directory)
{
    for (size_t i = 0; i < facts->process_count; i++)
        if (on_one_file_system(directory, &facts->processes[i].data))
            return true;
    return false;
}

/* Returns a URL without its prefix. For Azure that is the account, which has the keys. */
static struct tide_slice bucket_of(const struct place *place)
{
    const char *name = strstr(place->url, "://") + strlen("://");

    return (struct tide_slice){(const uint8_t *)place->url,
                               (size_t)(name - place->url) + strcspn(name, "/")};
}

static bool have_one_bucket_name(const struct place *a, const struct place *b)
{
    return is_bucket(a) && is_bucket(b) && tide_slice_eq(bucket_of(a), bucket_of(b));
}

static bool in_one_bucket(const struct place *a, const struct place *b)
{
    /* An empty endpoint comes from the environment, and may be the same as the other one. */
    const bool have_different_endpoints =
        a->endpoint[0] != '\0' && b->endpoint[0] != '\0' && strcmp(a->endpoint, b->endpoint) != 0;

    return have_one_bucket_name(a, b) && !have_different_endpoints;
}

struct finding tide__check_data_directory(const struct facts *facts)
{
    struct offenders volatiles = {0}, unknown = {0};

    for (size_t i = 0; i < facts->process_count; i++) {
        const struct process *process = &facts->processes[i];

        if (is_volatile(&process->data))
            tide__offenders_add(&volatiles, "%s of %s (%s)", process->data.url, process->address,
                                process->data.file_system);
        else if (is_set(&process->data) && !is_examined(&process->data))
            tide__offenders_add(&unknown, "%s", process->address);
    }
    if (volatiles.count > 0)
        return FAILED("These directories end with their machine or container: %s.", volatiles.text);
    if (unknown.count > 0)
        return UNCHECKED("These ingesters cannot examine their file system: %s.", unknown.text);
    return PASSED("No data directory is in memory or in the layer of a container.");
}

/* Judges a directory that should outlive the ingesters' disks. key is its configuration key. */
static struct finding judge_directory(const struct facts *facts, const char *key,
                                      const struct place *directory)
{
    if (!is_examined(directory))
        return UNCHECKED("The process that was asked cannot examine %s, %.200s.", key,
                         directory->url);
    if (is_volatile(directory))
        return FAILED("%s, %.200s, is on %.20s, which ends with its machine or container.", key,
                      directory->url, directory->file_system);
    if (is_beside_data(facts, directory))
        return FAILED("%s, %.200s, is on the same file system as a data directory.", key,
                      directory->url);
    return PASSED("%s, %.200s, has a file system of its own.", key, directory->url);
}

struct finding tide__check_object_store(const struct facts *facts)
{
    const struct settings *settings = &facts->settings;

    if (!is_set(&settings->blocks))
        return FAILED("blocks.store is none, so no blocks are written.");
    if (settings->is_migrating)
        return FAILED(
            "Blocks are still being copied to %.200s. Keep the old store until that ends.",
            settings->blocks.url);
    if (is_bucket(&settings->blocks))
        return PASSED("The blocks are in %.200s.", settings->blocks.url);
    if (is_directory(&settings->blocks))
        return judge_directory(facts, "blocks.store", &settings->blocks);
    return FAILED("The blocks are only on the ingesters' disks.");
}

/* ---- Backups ---- */

struct finding tide__check_backup(const struct facts *facts)
{
    const struct settings *settings = &facts->settings;
    const double last_s = facts->gauges[GAUGE_LAST_BACKUP_S];
    const int64_t age_ms_max = is_set(&settings->backup)
                                   ? 2 * settings->backup_interval_ms + HOUR_MS
                                   : UNSCHEDULED_BACKUP_AGE_MS_MAX;
    double age_ms;

    if (isnan(last_s))
        return tide__finding_without_gauge(GAUGE_LAST_BACKUP_S);
    /* Only the replicas of one shard know of the last backup, and they may be the silent ones. */
    if (last_s <= 0 && facts->incomplete[SOURCE_GAUGES].text[0] != '\0')
        return UNCHECKED("%s", facts->incomplete[SOURCE_GAUGES].text);
    if (last_s <= 0 && is_set(&settings->backup))
        return FAILED("Backups to %.200s are scheduled, but none has been completed.",
                      settings->backup.url);
    if (last_s <= 0)
        return FAILED("No backup of all tenants is recorded, and none is scheduled.");
    age_ms = (double)settings->time_ms - last_s * 1000;
    if (age_ms < (double)-HOUR_MS)
        return UNCHECKED("The last backup has a time in the future, so its age is unknown.");
    return tide__finding(age_ms > (double)age_ms_max ? OUTCOME_FAILED : OUTCOME_PASSED,
                         "The last complete backup is %s old.",
                         tide__duration_text((int64_t)age_ms).text);
}

struct finding tide__check_backup_location(const struct facts *facts)
{
    const struct settings *settings = &facts->settings;
    const struct place *backup = &settings->backup;
    const struct place *store = &settings->blocks;

    if (!settings->is_querier)
        return UNCHECKED("Only a querier knows where the backups go.");
    if (!is_set(backup))
        return UNCHECKED("backup.store is not set, and the server does not know where "
                         "`tidemark backup` writes.");
    if (in_one_bucket(backup, store) || on_one_file_system(backup, store))
        return FAILED("The backups in %.200s share their %s with the blocks in %.200s.",
                      backup->url, is_bucket(backup) ? "bucket" : "file system", store->url);
    if (have_one_bucket_name(backup, store))
        return UNCHECKED("The buckets of the backups and the blocks have the same name, and "
                         "%.150s may be the same server as %.150s.",
                         backup->endpoint, store->endpoint);
    if (is_bucket(backup))
        return PASSED("The backups in %.200s have a bucket of their own.", backup->url);
    return judge_directory(facts, "backup.store", backup);
}

struct finding tide__check_bucket_protection(const struct facts *facts)
{
    const struct settings *settings = &facts->settings;

    if (settings->is_querier && !is_bucket(&settings->blocks) && !is_bucket(&settings->backup))
        return NOT_APPLICABLE("No bucket is configured.");
    return UNCHECKED("Tidemark cannot see the versioning, lifecycle rules and users of a bucket.");
}

struct finding tide__check_recovery_drill(const struct facts *facts)
{
    (void)facts;
    return UNCHECKED("Tidemark cannot see whether you have tried a recovery.");
}
