/* The table of checks, and the rule that a check passes only if all its evidence is there. */
#include "checks_private.h"

#define FROM(source) (1u << SOURCE_##source)

const struct check tide__doctor_checks[CHECK_COUNT] = {
    {.name = "replication",
     .run = tide__check_replication,
     .sources = FROM(CLUSTER),
     .advice = "Run three ingesters. To turn a single process into a cluster with its data, follow "
               "docs/how-to/clusters.md. In a cluster, set "
               "cluster.replication_factor to 3, and start the ingesters that are down."},
    {.name = "machines",
     .run = tide__check_machines,
     .sources = FROM(CLUSTER) | FROM(PROCESSES),
     .is_critical = true,
     .advice = "Give each ingester its own machine, and move one at a time. In the Helm chart, set "
               "ingester.spread to DoNotSchedule once there are enough machines."},
    {.name = "zones",
     .run = tide__check_zones,
     .sources = FROM(CLUSTER),
     .advice = "Spread the ingesters over three zones or racks, and set cluster.zone on each."},
    {.name = "data-directory",
     .run = tide__check_data_directory,
     .sources = FROM(PROCESSES),
     .is_critical = true,
     .advice = "Make a backup first, because a restart may lose the data. Then move the content of "
               "data_dir to a persistent volume: an empty volume would hide it. In a cluster, "
               "replace one ingester at a time, as in docs/how-to/resizing.md."},
    {.name = "object-store",
     .run = tide__check_object_store,
     .sources = FROM(SETTINGS) | FROM(PROCESSES),
     .advice = "Set blocks.store to a bucket in the files. In a cluster, confirm it with `tidemark "
               "cluster set` after the rollout. Tidemark copies the existing blocks."},
    {.name = "flushing",
     .run = tide__check_flushing,
     .sources = FROM(SETTINGS) | FROM(GAUGES) | FROM(FLUSHES),
     .is_critical = true,
     .advice = "Correct blocks.store or its credentials, or stop the unwanted copy. The ingesters "
               "log the cause. Keep blocks.read_only as long as the original installation runs."},
    {.name = "recovery-point",
     .run = tide__check_recovery_point,
     .sources = FROM(SETTINGS) | FROM(GAUGES),
     .advice = "Set blocks.store to a bucket, and keep blocks.archive_interval below a minute. The "
               "ingesters log why an upload fails. The next flush closes a gap."},
    {.name = "lost-blocks",
     .run = tide__check_lost_blocks,
     .sources = FROM(SETTINGS) | FROM(GAUGES),
     .is_critical = true,
     .advice = "Name them with `tidemark store check`, or on the ingesters' disks with `tidemark "
               "lost-blocks`."},
    {.name = "backup",
     .run = tide__check_backup,
     .sources = FROM(SETTINGS) | FROM(GAUGES),
     .is_critical = true,
     .advice = "Make a backup now with `tidemark backup`. For regular ones, set backup.store on "
               "the single process or on all queriers, and restart. If it is set, the log says why "
               "backups fail, or when they begin."},
    {.name = "backup-location",
     .run = tide__check_backup_location,
     .sources = FROM(SETTINGS) | FROM(PROCESSES),
     .is_critical = true,
     .advice =
         "Set backup.store to a bucket or a disk that has nothing else of this installation."},
    {.name = "bucket-protection",
     .run = tide__check_bucket_protection,
     .sources = FROM(SETTINGS),
     .advice = "Turn on versioning, let no lifecycle rule expire current objects, and restrict who "
               "may delete."},
    {.name = "recovery-drill",
     .run = tide__check_recovery_drill,
     .advice = "Serve a backup with blocks.read_only, and query it. Keep copies of your "
               "configuration and rule files."},
    {.name = "retention",
     .run = tide__check_retention,
     .sources = FROM(SETTINGS),
     .advice =
         "Raise the times that are listed, but leave a retention of 0, which keeps everything. Set "
         "retention_size to 0 if the store has room."},
    {.name = "pending-deletion",
     .run = tide__check_pending_deletion,
     .sources = FROM(GAUGES),
     .is_critical = true,
     .advice = "If that is not intended, set the previous retention again now. The ingesters log "
               "what they will delete."},
    {.name = "deletion-delay",
     .run = tide__check_deletion_delay,
     .sources = FROM(SETTINGS),
     .advice = "Set blocks.deletion_delay to 48h."},
    {.name = "rejected-writes",
     .run = tide__check_rejected_writes,
     .sources = FROM(REFUSALS),
     .is_critical = true,
     .advice = "Correct the sender, or raise the limit. /api/v1/status/senders has the last error "
               "of each sender."},
    {.name = "deduplication",
     .run = tide__check_deduplication,
     .sources = FROM(PAIRS),
     .advice = "Set these keys on all distributors, or for one tenant in limits.tenants, and "
               "reload. The check passes five minutes later. See docs/how-to/ha-deduplication.md."},
    {.name = "cluster-alarms",
     .run = tide__check_cluster_alarms,
     .sources = FROM(CLUSTER),
     .is_critical = true,
     .advice = "Run `tidemark cluster status`, which describes each alarm, and start the ingesters "
               "that are down."},
    {.name = "disk-space",
     .run = tide__check_disk_space,
     .sources = FROM(CLUSTER),
     .is_critical = true,
     .advice = "Enlarge the disk, add an ingester, or set blocks.store to a bucket."},
    {.name = "memory",
     .run = tide__check_memory,
     .sources = FROM(PROCESSES),
     .is_critical = true,
     .advice = "Give the processes more memory and raise storage.memory_limit if it is set, or add "
               "ingesters."},
    {.name = "series-limit",
     .run = tide__check_series_limit,
     .sources = FROM(SETTINGS),
     .advice = "Set limits.max_global_series_per_user above what a tenant needs."},
    {.name = "clocks",
     .run = tide__check_clocks,
     .sources = FROM(CLUSTER) | FROM(SETTINGS) | FROM(PROCESSES),
     .advice = "Run NTP on all machines."},
    {.name = "versions",
     .run = tide__check_versions,
     .sources = FROM(CLUSTER),
     .advice = "Finish the upgrade, or roll it back."},
    {.name = "alerts",
     .run = tide__check_alerts,
     .sources = FROM(ALERTS) | FROM(PROCESSES),
     .advice = "Follow the runbooks in docs/reference/alerts.md. The alerts need a ruler, and both "
               "intervals of self_scrape above 0s."},
    {.name = "alertmanager",
     .run = tide__check_alertmanager,
     .sources = FROM(NOTIFICATIONS),
     .advice = "Run a ruler, and set ruler.alertmanagers to Alertmanagers that it can reach."},
    {.name = "external-monitoring",
     .run = tide__check_external_monitoring,
     .sources = FROM(PROCESSES),
     .advice = "Have a Prometheus scrape /metrics of each process, and alert if `up` is 0. In the "
               "Helm chart, set serviceMonitor.enabled."},
    {.name = "authentication",
     .run = tide__check_authentication,
     .sources = FROM(PROCESSES),
     .is_critical = true,
     .advice =
         "Create users with `tidemark user add`, and name their file, with a certificate, in "
         "http.web_config_file. Give the senders their credentials first, because they drop "
         "what is refused. If all clients are on this machine, leave out http.listen instead. "
         "Only a firewall protects the UDP ports."},
    {.name = "admin-api",
     .run = tide__check_admin_api,
     .sources = FROM(PROCESSES),
     .is_critical = true,
     .advice = "Set http.admin to local, or configure users."},
    {.name = "cluster-ports",
     .run = tide__check_cluster_ports,
     .sources = FROM(CLUSTER) | FROM(PROCESSES),
     .is_critical = true,
     .advice = "Require the join token or cluster.tls, by the last of the steps in "
               "docs/how-to/cluster-security.md."},
};

int tide__doctor_check_index(struct tide_slice name)
{
    for (int i = 0; i < CHECK_COUNT; i++)
        if (tide_slice_eq(name, tide_slice_str(tide__doctor_checks[i].name)))
            return i;
    return -1;
}

/* Returns the first of the reasons that concerns a source of a check, or NULL. */
static const char *first_reason(const struct check *check,
                                const struct tide_diag reasons[SOURCE_COUNT])
{
    for (unsigned source = 0; source < SOURCE_COUNT; source++)
        if ((check->sources & (1u << source)) != 0 && reasons[source].text[0] != '\0')
            return reasons[source].text;
    return NULL;
}

struct finding tide__doctor_check_run(const struct check *check, const struct facts *facts)
{
    const char *missing = first_reason(check, facts->missing);
    const char *incomplete = first_reason(check, facts->incomplete);
    struct finding finding = missing != NULL ? UNCHECKED("%s", missing) : check->run(facts);

    /* The process that was not heard may be the one with the problem. */
    if (finding.outcome == OUTCOME_PASSED && incomplete != NULL)
        finding = UNCHECKED("%s", incomplete);

    /* The text has names from the server, which must not control a terminal or forge a line. */
    for (char *c = finding.seen.text; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || (unsigned char)*c > '~')
            *c = '?';
    return finding;
}
