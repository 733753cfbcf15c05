/* Derives alarms from the state of a cluster, logs them and exports them as metrics. */
#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"

#include "cluster.pb-c.h"
#include "cluster_status_private.h"

#include <stdlib.h>

#define CHECK_MS 2000
/* The same for a cluster with many shards that is well, because a check then takes milliseconds. */
#define CHECK_LARGE_MS 10000
#define MANY 256
/* An alarm is logged when this many checks in a row have found it, so that a restart causes none.
 */
#define CHECKS_PENDING 3u
/* Processes connect to a node that has come back within this time. */
#define RECONNECT_MS 3000
/* The alarm for a disk begins this long before it is full. */
#define FILLING_DISK_MS ((int64_t)30 * 24 * 3600 * 1000)
/* A group with fewer voters loses its quorum with any one of them. */
#define ZONE_REPLICAS_MIN 3u

static const struct {
    const char *name, *text;
} about[TIDE_ALARM_COUNT] = {
    [TIDE_ALARM_LOST_QUORUM] = {"lost_quorum",
                                "shards without a leader, unavailable for writes and queries"},
    [TIDE_ALARM_UNDER_REPLICATED] = {"under_replicated", "under-replicated shards"},
    [TIDE_ALARM_INSUFFICIENT_CAPACITY] =
        {"insufficient_capacity",
         "shards that need a replica for which no ingester has room: add an ingester"},
    [TIDE_ALARM_DISK_FULL] = {"disk_full",
                              "ingesters rejecting writes because their disk is full or failing"},
    [TIDE_ALARM_UNHEALTHY_NODE] = {"unhealthy_node", "ingesters that avoid leadership"},
    [TIDE_ALARM_UNREACHABLE_NODE] = {"unreachable_node",
                                     "broken routes from processes to ingesters"},
    [TIDE_ALARM_CLUSTER_ID_MISMATCH] = {"cluster_id_mismatch",
                                        "ingesters whose address another cluster uses: this "
                                        "cluster may have been created by accident"},
    [TIDE_ALARM_MISSING_BLOCKS] =
        {"missing_blocks",
         "blocks missing from the object store, or ingesters unable to copy them"},
    [TIDE_ALARM_STORE_UNAVAILABLE] = {"store_unavailable",
                                      "ingesters unable to use the object store"},
    [TIDE_ALARM_MEMORY_FILLING_UP] =
        {"memory_filling_up",
         "ingesters that will run out of memory because no object store is configured"},
    [TIDE_ALARM_MEMORY_EXCEEDED] = {"memory_exceeded",
                                    "ingesters whose heads are larger than their memory limit"},
    [TIDE_ALARM_DISK_FILLING_UP] = {"disk_filling_up",
                                    "ingesters whose disk will be full within 30 days"},
    [TIDE_ALARM_NO_COMPACTOR] =
        {"no_compactor",
         "ingesters not contacted by a compactor for minutes: check that one is running"},
    [TIDE_ALARM_NO_RULER] = {"no_ruler",
                             "processes with rule groups while no ruler is running: start a ruler"},
    [TIDE_ALARM_SETTINGS_MISMATCH] =
        {"settings_mismatch", "processes whose configuration differs from the cluster settings"},
    [TIDE_ALARM_WRONG_CLOCK] = {"wrong_clock",
                                "processes whose clock differs from that of most ingesters"},
    [TIDE_ALARM_QUORUM_IN_ONE_ZONE] =
        {"quorum_in_one_zone",
         "groups that would lose their quorum with one zone: add an ingester in another zone"},
    [TIDE_ALARM_INCOMPLETE_REPLICAS] =
        {"incomplete_replicas", "replicas that lack blocks: do not replace another ingester yet"},
    [TIDE_ALARM_DELETED_SAMPLES] = {"deleted_samples",
                                    "samples deleted by retention since the ingesters started"},
};

#define ALARM_HELP                                                                                 \
    "Number of shards, nodes or blocks affected by each alarm. Reported by the control leader, "   \
    "or by every ingester while there is none."
#define ALARM_GAUGE(name) TIDE_GAUGE(name, "tide_cluster_alarm", "alarm=\"" #name "\"", ALARM_HELP)
ALARM_GAUGE(lost_quorum);
ALARM_GAUGE(under_replicated);
ALARM_GAUGE(insufficient_capacity);
ALARM_GAUGE(disk_full);
ALARM_GAUGE(unhealthy_node);
ALARM_GAUGE(unreachable_node);
ALARM_GAUGE(cluster_id_mismatch);
ALARM_GAUGE(missing_blocks);
ALARM_GAUGE(store_unavailable);
ALARM_GAUGE(memory_filling_up);
ALARM_GAUGE(memory_exceeded);
ALARM_GAUGE(disk_filling_up);
ALARM_GAUGE(no_compactor);
ALARM_GAUGE(no_ruler);
ALARM_GAUGE(settings_mismatch);
ALARM_GAUGE(wrong_clock);
ALARM_GAUGE(incomplete_replicas);
ALARM_GAUGE(quorum_in_one_zone);
ALARM_GAUGE(deleted_samples);

static struct tide_metric *const gauges[TIDE_ALARM_COUNT] = {
    [TIDE_ALARM_LOST_QUORUM] = &lost_quorum,
    [TIDE_ALARM_UNDER_REPLICATED] = &under_replicated,
    [TIDE_ALARM_INSUFFICIENT_CAPACITY] = &insufficient_capacity,
    [TIDE_ALARM_DISK_FULL] = &disk_full,
    [TIDE_ALARM_UNHEALTHY_NODE] = &unhealthy_node,
    [TIDE_ALARM_UNREACHABLE_NODE] = &unreachable_node,
    [TIDE_ALARM_CLUSTER_ID_MISMATCH] = &cluster_id_mismatch,
    [TIDE_ALARM_MISSING_BLOCKS] = &missing_blocks,
    [TIDE_ALARM_STORE_UNAVAILABLE] = &store_unavailable,
    [TIDE_ALARM_MEMORY_FILLING_UP] = &memory_filling_up,
    [TIDE_ALARM_MEMORY_EXCEEDED] = &memory_exceeded,
    [TIDE_ALARM_DISK_FILLING_UP] = &disk_filling_up,
    [TIDE_ALARM_NO_COMPACTOR] = &no_compactor,
    [TIDE_ALARM_NO_RULER] = &no_ruler,
    [TIDE_ALARM_SETTINGS_MISMATCH] = &settings_mismatch,
    [TIDE_ALARM_WRONG_CLOCK] = &wrong_clock,
    [TIDE_ALARM_INCOMPLETE_REPLICAS] = &incomplete_replicas,
    [TIDE_ALARM_QUORUM_IN_ONE_ZONE] = &quorum_in_one_zone,
    [TIDE_ALARM_DELETED_SAMPLES] = &deleted_samples,
};

struct tide_alarms {
    struct tide_control *control;
    uint32_t looks[TIDE_ALARM_COUNT]; /* How many checks in a row have found each alarm. */
    struct tide_worker *worker;
};

const char *tide_alarm_name(enum tide_alarm alarm)
{
    return about[alarm].name;
}

/* Appends "; node N: CAUSE (from ADDRESS)", if all of it fits. */
static void add_route(struct tide_diag *out, uint32_t node, const char *cause, const char *from)
{
    const size_t len = strlen(out->text), room = sizeof(out->text) - len;

    if (snprintf(out->text + len, room, "; node %u: %s (from %s)", node, cause, from) >= (int)room)
        out->text[len] = '\0';
}

/* Returns the cause of a broken route, or NULL if the node is just down. */
static const char *route_fault(const struct tide_cluster_status *status,
                               const Cluster__Unreachable *item)
{
    const Cluster__NodeStatus *node = tide__status_node(status, item->node);

    if (item->cause == CLUSTER__UNREACHABLE__CAUSE__ADDRESS_REUSED)
        return "address_reused";
    if (item->cause == CLUSTER__UNREACHABLE__CAUSE__OTHER_CLUSTER)
        return "other_cluster";
    if (node == NULL || node->alive_ms < RECONNECT_MS)
        return NULL;
    return item->cause == CLUSTER__UNREACHABLE__CAUSE__NAME_NOT_RESOLVED ? "name_not_resolved"
                                                                         : "partial_partition";
}

/* Returns the number of broken routes, and appends them to a description. */
static uint64_t list_broken_routes(const struct tide_cluster_status *status, struct tide_diag *out)
{
    uint64_t count = 0;

    for (size_t i = 0; i < status->known->n_processes; i++) {
        const Cluster__Process *process = status->known->processes[i];

        for (size_t k = 0; process->silent_ms == 0 && k < process->n_unreachable; k++) {
            const char *cause = route_fault(status, process->unreachable[k]);

            if (cause != NULL)
                add_route(out, process->unreachable[k]->node, cause, process->address);
            count += cause != NULL;
        }
    }
    return count;
}

/* Does the same for the nodes that ingesters of another cluster call. */
static uint64_t list_foreign_callers(const struct tide_cluster_status *status,
                                     struct tide_diag *out)
{
    uint64_t count = 0;

    for (size_t i = 0; i < status->known->n_nodes; i++) {
        const Cluster__NodeStatus *node = status->known->nodes[i];

        if (!node->alive || node->report == NULL || node->report->foreign_caller[0] == 0)
            continue;
        add_route(out, node->id, "refused calls", node->report->foreign_caller);
        count++;
    }
    return count;
}

/* Does the same for the processes with a wrong clock. */
static uint64_t list_wrong_clocks(const struct tide_cluster_status *status, struct tide_diag *out)
{
    uint64_t count = 0;

    for (size_t i = 0; i < status->known->n_processes; i++) {
        const Cluster__Process *process = status->known->processes[i];
        const long long error_s = process->clock_error_ms / 1000;
        const size_t len = strlen(out->text), room = sizeof(out->text) - len;

        if (process->silent_ms != 0 || process->clock_error_ms == 0)
            continue;
        count++;
        if (snprintf(out->text + len, room, "; %s (%s): %lld s %s", process->address,
                     process->roles, llabs(error_s), error_s > 0 ? "ahead" : "behind") >= (int)room)
            out->text[len] = '\0';
    }
    return count;
}

/* Returns whether a cluster is meant to survive the loss of a zone. With fewer replicas, no
 * placement could. */
static bool spans_zones(const struct tide_cluster_map *map)
{
    const char *first = NULL;

    for (uint32_t i = 0; map->replication >= ZONE_REPLICAS_MIN && i < map->node_count; i++) {
        const struct tide_cluster_node *node = &map->nodes[i];

        if (node->state == TIDE_NODE_REMOVED || node->zone[0] == '\0')
            continue;
        if (first != NULL && strcmp(first, node->zone) != 0)
            return true;
        first = node->zone;
    }
    return false;
}

/* Returns the zone without which a group has no majority of its voters, or NULL. Voters that are
 * down count like the others, because another alarm reports them. A group whose members are
 * changing is not judged, since it has an even number of voters for a moment. */
static const char *critical_zone(const struct tide_cluster_map *map,
                                 const struct tide_cluster_shard *group)
{
    const char *zones[TIDE_CLUSTER_REPLICAS_MAX];
    uint32_t voters = 0;

    for (uint32_t i = 0; i < group->replica_count; i++) {
        const struct tide_cluster_replica *replica = &group->replicas[i];
        const struct tide_cluster_node *node =
            tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica->id));

        if (node == NULL || replica->state == TIDE_REPLICA_JOINING ||
            replica->state == TIDE_REPLICA_LEAVING)
            return NULL;
        zones[voters++] = node->zone;
    }
    for (uint32_t i = 0; voters >= ZONE_REPLICAS_MIN && i < voters; i++) {
        uint32_t elsewhere = 0;

        for (uint32_t k = 0; k < voters; k++)
            elsewhere += strcmp(zones[k], zones[i]) != 0;
        if (zones[i][0] != '\0' && elsewhere <= voters / 2)
            return zones[i];
    }
    return NULL;
}

/* Returns how many of the shards and the control group depend on one zone, and appends the first
 * such zone to a description. */
static uint64_t list_critical_zones(const struct tide_cluster_map *map, struct tide_diag *out)
{
    const size_t len = strlen(out->text);
    const char *control_zone;
    uint64_t count = 0;

    if (!spans_zones(map))
        return 0;
    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(map); shard++) {
        const char *zone = critical_zone(map, &map->shards[shard]);

        if (zone == NULL)
            continue;
        if (count == 0)
            snprintf(out->text + len, sizeof(out->text) - len, "; shard %u depends on the zone %s",
                     shard, zone);
        count++;
    }
    control_zone = critical_zone(map, &map->control);
    if (control_zone != NULL && count == 0)
        snprintf(out->text + len, sizeof(out->text) - len,
                 "; the control group depends on the zone %s", control_zone);
    return count + (control_zone != NULL);
}

/* A full ingester exceeds its limit a little whenever it flushes, which is no cause for alarm. */
static bool exceeds_memory(const Cluster__Report *report)
{
    return report->memory_limit_bytes != 0 &&
           report->memory_bytes > report->memory_limit_bytes + report->memory_limit_bytes / 10;
}

/* Appends "; node N: USED of LIMIT MiB" for as many of these ingesters as fit. */
static void list_exceeded_memory(const Cluster__Status *known, struct tide_diag *out)
{
    for (size_t i = 0; i < known->n_nodes; i++) {
        const Cluster__NodeStatus *node = known->nodes[i];
        const size_t len = strlen(out->text);

        if (node->alive && node->report != NULL && exceeds_memory(node->report))
            snprintf(out->text + len, sizeof(out->text) - len, "; node %u: %llu of %llu MiB",
                     node->id, (unsigned long long)(node->report->memory_bytes >> 20),
                     (unsigned long long)(node->report->memory_limit_bytes >> 20));
    }
}

/* Returns whether the file of an ingester is not the one that the cluster has applied. That also
 * shows keys that were removed from it. */
static bool has_other_file(const struct tide_cluster_map *map, const Cluster__Report *report)
{
    const struct tide_cluster_node *node = tide_cluster_map_node(map, report->node);

    return node != NULL && tide_cluster_node_declares(node) && map->declared_hash != 0 &&
           report->declaration_hash != 0 && report->declaration_hash != map->declared_hash;
}

/* Appends why the files are not applied, or which ingesters have another one. */
static void list_other_files(const struct tide_cluster_status *status, struct tide_diag *out)
{
    const Cluster__Status *known = status->known;
    size_t len = strlen(out->text);

    if (known->settings_refusal[0] != '\0') {
        const struct tide_slice reason = tide_slice_cut_utf8(
            tide_slice_str(known->settings_refusal), sizeof(out->text) - len - sizeof("; "));

        snprintf(out->text + len, sizeof(out->text) - len, "; %.*s", TIDE_SLICE_ARGS(reason));
        return;
    }
    for (size_t i = 0; i < known->n_nodes; i++) {
        const Cluster__NodeStatus *node = known->nodes[i];

        len = strlen(out->text);
        if (node->alive && node->report != NULL && has_other_file(status->map, node->report))
            snprintf(out->text + len, sizeof(out->text) - len, "; node %u has another file",
                     node->id);
    }
}

struct tide_diag tide_alarm_describe(const struct tide_cluster_status *status,
                                     enum tide_alarm alarm)
{
    struct tide_diag out = {""};

    tide_diag_set(&out, "%s", about[alarm].text);
    if (alarm == TIDE_ALARM_UNREACHABLE_NODE)
        (void)list_broken_routes(status, &out);
    if (alarm == TIDE_ALARM_CLUSTER_ID_MISMATCH)
        (void)list_foreign_callers(status, &out);
    if (alarm == TIDE_ALARM_WRONG_CLOCK)
        (void)list_wrong_clocks(status, &out);
    if (alarm == TIDE_ALARM_MEMORY_EXCEEDED)
        list_exceeded_memory(status->known, &out);
    if (alarm == TIDE_ALARM_SETTINGS_MISMATCH)
        list_other_files(status, &out);
    if (alarm == TIDE_ALARM_QUORUM_IN_ONE_ZONE)
        (void)list_critical_zones(status->map, &out);
    for (size_t i = 0; alarm == TIDE_ALARM_UNHEALTHY_NODE && i < status->known->n_nodes; i++) {
        const Cluster__NodeStatus *node = status->known->nodes[i];
        const size_t len = strlen(out.text);

        if (node->alive && node->report != NULL && node->report->fault[0] != 0)
            snprintf(out.text + len, sizeof(out.text) - len, "; node %u: %s", node->id,
                     node->report->fault);
    }
    return out;
}

/* Returns whether the settings of the cluster keep all samples in memory for ever. */
static bool only_fills(const struct tide_cluster_map *map)
{
    const struct tide_slice settings = tide_buf_view(&map->settings);

    return tide_cluster_map_store(map).len == 0 &&
           tide_slice_eq(tide_settings_get(settings, TIDE_SLICE("retention")), TIDE_SLICE("0s"));
}

static void count_nodes(const struct tide_cluster_status *status, uint64_t counts[TIDE_ALARM_COUNT])
{
    const int64_t soon_ms = tide_clock_wall_ms() + FILLING_DISK_MS;
    uint64_t alive = 0;

    for (size_t i = 0; i < status->known->n_nodes; i++) {
        const Cluster__Report *report = status->known->nodes[i]->report;

        if (report == NULL)
            continue;
        counts[TIDE_ALARM_DELETED_SAMPLES] += report->samples_deleted;
        if (!status->known->nodes[i]->alive)
            continue;
        alive++;
        counts[TIDE_ALARM_DISK_FULL] += report->write_failure[0] != 0;
        counts[TIDE_ALARM_UNHEALTHY_NODE] += report->fault[0] != 0;
        counts[TIDE_ALARM_MISSING_BLOCKS] +=
            report->blocks_missing + (report->copy_failure[0] != 0);
        counts[TIDE_ALARM_STORE_UNAVAILABLE] += report->store_failure[0] != 0;
        counts[TIDE_ALARM_MEMORY_FILLING_UP] +=
            report->memory_full_ms != 0 || only_fills(status->map);
        counts[TIDE_ALARM_MEMORY_EXCEEDED] += exceeds_memory(report);
        counts[TIDE_ALARM_DISK_FILLING_UP] +=
            report->disk_full_ms != 0 && (int64_t)report->disk_full_ms < soon_ms;
        counts[TIDE_ALARM_NO_COMPACTOR] += report->no_compactor != 0;
        counts[TIDE_ALARM_SETTINGS_MISMATCH] +=
            report->settings_mismatched > 0 || has_other_file(status->map, report);
    }
    for (size_t i = 0; i < status->known->n_processes; i++)
        counts[TIDE_ALARM_SETTINGS_MISMATCH] += status->known->processes[i]->differing > 0;
    /* A compactor contacts the leaders of shards only. */
    if (counts[TIDE_ALARM_NO_COMPACTOR] < alive)
        counts[TIDE_ALARM_NO_COMPACTOR] = 0;
}

/* Returns how many processes know of rules, or 0 if one of all processes is a ruler. */
static uint64_t count_without_ruler(const Cluster__Status *known)
{
    uint64_t count = 0;

    for (size_t i = 0; i < known->n_processes; i++) {
        const Cluster__Process *process = known->processes[i];

        /* No other name of a role contains these words. */
        if (strstr(process->roles, "ruler") != NULL || strstr(process->roles, "all") != NULL)
            return 0;
        count += process->has_rules != 0;
    }
    return count;
}

void tide_alarms_count(const struct tide_cluster_status *status, uint64_t counts[TIDE_ALARM_COUNT])
{
    memset(counts, 0, TIDE_ALARM_COUNT * sizeof(counts[0]));
    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(status->map); shard++) {
        const struct tide_shard_state state = tide_shard_state(status, shard);

        counts[TIDE_ALARM_LOST_QUORUM] += state.leader == 0;
        counts[TIDE_ALARM_UNDER_REPLICATED] += state.voters_live < status->map->replication;
        counts[TIDE_ALARM_INCOMPLETE_REPLICAS] += state.incomplete;
    }
    counts[TIDE_ALARM_INSUFFICIENT_CAPACITY] =
        (uint64_t)status->known->unplaced_for_disk + status->known->unplaced_for_memory;
    count_nodes(status, counts);
    counts[TIDE_ALARM_UNREACHABLE_NODE] = list_broken_routes(status, &(struct tide_diag){""});
    counts[TIDE_ALARM_CLUSTER_ID_MISMATCH] = list_foreign_callers(status, &(struct tide_diag){""});
    counts[TIDE_ALARM_NO_RULER] = count_without_ruler(status->known);
    counts[TIDE_ALARM_WRONG_CLOCK] = list_wrong_clocks(status, &(struct tide_diag){""});
    counts[TIDE_ALARM_QUORUM_IN_ONE_ZONE] =
        list_critical_zones(status->map, &(struct tide_diag){""});
}

bool tide_alarms_any(const struct tide_cluster_status *status)
{
    uint64_t counts[TIDE_ALARM_COUNT];
    bool any = false;

    tide_alarms_count(status, counts);
    for (int i = 0; i < TIDE_ALARM_COUNT; i++)
        any = any || (counts[i] > 0 && i < TIDE_ALARM_MEMORY_FILLING_UP);
    return any;
}

/* ---- The worker ---- */

/* Returns whether there is no alarm. */
static bool tell(struct tide_alarms *alarms, const struct tide_cluster_status *status,
                 const uint64_t counts[TIDE_ALARM_COUNT])
{
    bool well = true;

    for (int i = 0; i < TIDE_ALARM_COUNT; i++) {
        const uint32_t before = alarms->looks[i];

        tide_metric_set(gauges[i], (int64_t)counts[i]);
        alarms->looks[i] = counts[i] == 0 ? 0 : before < CHECKS_PENDING ? before + 1 : before;
        well = well && counts[i] == 0;
        if (before < CHECKS_PENDING && alarms->looks[i] == CHECKS_PENDING)
            tide_log(i < TIDE_ALARM_MEMORY_FILLING_UP ? TIDE_LOG_ERROR : TIDE_LOG_WARN, "cluster",
                     "cluster alarm raised", "alarm=%s count=%llu description=%s", about[i].name,
                     (unsigned long long)counts[i],
                     tide_alarm_describe(status, (enum tide_alarm)i).text);
        else if (before == CHECKS_PENDING && counts[i] == 0)
            tide_log(TIDE_LOG_INFO, "cluster", "cluster alarm resolved", "alarm=%s", about[i].name);
    }
    return well;
}

static int64_t look(void *context)
{
    struct tide_alarms *alarms = context;
    struct tide_cluster_status status;
    uint64_t counts[TIDE_ALARM_COUNT] = {0};
    bool is_large_and_well = false;

    const enum tide_err err = tide_control_status(alarms->control, &status, NULL);

    if (err == TIDE_OK) {
        tide_alarms_count(&status, counts);
        is_large_and_well = tell(alarms, &status, counts) && status.map->shard_count > MANY;
        tide_cluster_status_deinit(&status);
    } else if (err == TIDE_ERR_NOT_LEADER) {
        memset(alarms->looks, 0,
               sizeof(alarms->looks)); /* Forget the alarms without logging their end, since another
                                          node reports them now. */
        for (int i = 0; i < TIDE_ALARM_COUNT; i++)
            tide_metric_set(gauges[i], 0);
    }
    return is_large_and_well ? CHECK_LARGE_MS : CHECK_MS;
}

enum tide_err tide_alarms_new(struct tide_control *control, struct tide_alarms **out)
{
    struct tide_alarms *alarms = tide_mem_new(sizeof(*alarms));

    if (alarms == NULL)
        return TIDE_ERR_NO_MEMORY;
    alarms->control = control;
    for (int i = 0; i < TIDE_ALARM_COUNT; i++)
        tide_metric_register(gauges[i]);
    if (tide_worker_new(look, alarms, 1, &alarms->worker) != TIDE_OK) {
        tide_mem_free(alarms);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = alarms;
    return TIDE_OK;
}

void tide_alarms_free(struct tide_alarms *alarms)
{
    if (alarms != NULL)
        tide_worker_free(alarms->worker);
    tide_mem_free(alarms);
}
