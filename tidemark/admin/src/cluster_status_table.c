/* Formats the state of a cluster as text tables. */
#include "cluster_status_private.h"

#include "tide/base/number.h"

#include <time.h>

#define GIB ((double)(1 << 30))

static void table_replica(const struct tide_cluster_status *status, uint32_t shard,
                          const struct tide_cluster_replica *replica,
                          const struct tide_shard_state *state, FILE *out)
{
    const uint32_t node = TIDE_RAFT_NODE_OF(replica->id);
    const Cluster__ShardReport *report = tide__report_of(status, node, shard);

    fprintf(out, " %u", node);
    if (replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING)
        fprintf(out, " %s", tide__replica_state_name(replica->state));
    if (report == NULL || !tide__node_alive(status, node))
        fprintf(out, " down");
    else if (report->lost)
        fprintf(out, " lost its log");
    else if (report->stopped)
        fprintf(out, " needs a newer version");
    else if (report->fetching)
        fprintf(out, " fetching");
    else if (state->commit_index > report->applied_index)
        fprintf(out, " -%llu", (unsigned long long)(state->commit_index - report->applied_index));
    if (report != NULL && report->blocks_under_replicated > 0)
        fprintf(out, " missing %llu blocks (%llu MiB)",
                (unsigned long long)report->blocks_under_replicated,
                (unsigned long long)report->blocks_under_replicated_bytes >> 20);
    fputc(',', out);
}

/* Prints which nodes have blocks of shards that have moved away from them. */
static void table_moved(const struct tide_cluster_status *status, FILE *out)
{
    for (size_t i = 0; i < status->known->n_nodes; i++) {
        const Cluster__NodeStatus *node = status->known->nodes[i];

        if (node->report != NULL && node->report->blocks_moved > 0)
            fprintf(out, "node %u keeps %llu blocks (%llu MiB) until other nodes have them\n",
                    node->id, (unsigned long long)node->report->blocks_moved,
                    (unsigned long long)node->report->blocks_moved_bytes >> 20);
    }
}

static void table_alarms(const struct tide_cluster_status *status, FILE *out)
{
    uint64_t counts[TIDE_ALARM_COUNT];

    tide_alarms_count(status, counts);
    if (status->known->control_leader == 0)
        fprintf(out, "\nthe control group has no quorum: this status comes from the reachable "
                     "ingesters and may be incomplete\n");
    for (int i = 0; i < TIDE_ALARM_COUNT; i++)
        if (counts[i] > 0)
            fprintf(out, "%s: %llu %s\n", tide_alarm_name((enum tide_alarm)i),
                    (unsigned long long)counts[i],
                    tide_alarm_describe(status, (enum tide_alarm)i).text);
}

/* Writes the day when a disk will be full, in UTC. */
static void day_format(uint64_t full_ms, char text[16])
{
    const time_t seconds = (time_t)(full_ms / 1000);
    struct tm day;

    if (full_ms == 0 || gmtime_r(&seconds, &day) == NULL || strftime(text, 16, "%F", &day) == 0)
        snprintf(text, 16, "-");
}

/* Prints what a node cannot do for lack of disk space. */
static void full_disk(const Cluster__Report *report, FILE *out)
{
    const uint64_t keep = report->disk_reserve_bytes, free_bytes = report->disk_free_bytes;
    const double room = free_bytes > keep ? (double)(free_bytes - keep) : 0;
    double under_replicated = 0;

    for (size_t i = 0; i < report->n_shards; i++)
        under_replicated += (double)report->shards[i]->blocks_under_replicated_bytes;
    if (report->write_failure[0] != '\0')
        fprintf(out, "node %u is read-only: %s\n", report->node, report->write_failure);
    else if (under_replicated > room)
        fprintf(out,
                "node %u has too little disk space for its missing blocks: %.1f GiB needed, %.1f "
                "GiB available\n",
                report->node, under_replicated / GIB, room / GIB);
}

static void table_nodes(const struct tide_cluster_status *status, FILE *out)
{
    const struct tide_cluster_map *map = status->map;

    fprintf(out, "%-5s %-28s %-12s %-9s %-6s %9s %8s %12s %14s %9s  %s\n", "node", "address",
            "zone", "state", "alive", "replicas", "leaders", "memory MiB", "disk free GiB",
            "of GiB", "full on");
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide_cluster_node *n = &map->nodes[i];
        const Cluster__NodeStatus *known = tide__status_node(status, n->id);
        const Cluster__Report *report = known == NULL ? NULL : known->report;
        char full_on[16];

        if (n->state == TIDE_NODE_REMOVED)
            continue;
        day_format(report == NULL ? 0 : report->disk_full_ms, full_on);
        fprintf(out, "%-5u %-28s %-12s %-9s %-6s %9u %8u %12llu %14.1f %9.1f  %s\n", n->id,
                n->address, n->zone, tide__node_state_name(n->state),
                known != NULL && known->alive ? "yes" : "no", tide__node_replicas(map, n->id),
                tide__node_leads(status, n->id),
                report == NULL ? 0 : (unsigned long long)(report->memory_bytes >> 20),
                report == NULL ? 0 : (double)report->disk_free_bytes / GIB,
                report == NULL ? 0 : (double)report->disk_bytes / GIB, full_on);
    }
    for (size_t i = 0; i < status->known->n_nodes; i++)
        if (status->known->nodes[i]->alive && status->known->nodes[i]->report != NULL)
            full_disk(status->known->nodes[i]->report, out);
}

static void table_migration(const struct tide_cluster_status *status, FILE *out)
{
    const struct tide__store_migration copying = tide__store_migration(status);

    if (!copying.some)
        return;
    fprintf(out,
            "blocks are being copied from %.*s to %.*s: %llu blocks (%llu MiB) are left, %u shards "
            "are not complete\n",
            TIDE_SLICE_ARGS(copying.from), TIDE_SLICE_ARGS(copying.to),
            (unsigned long long)copying.blocks_left, (unsigned long long)copying.bytes_left >> 20,
            copying.shards_left);
    if (copying.failure[0] != '\0')
        fprintf(out, "some blocks cannot be copied, see the logs of the ingesters: %s\n",
                copying.failure);
}

static void table_override(const struct tide_setting_pair *pair, void *out)
{
    fprintf(out, "override: %.*s=%.*s (the files have %.*s)\n", TIDE_SLICE_ARGS(pair->key),
            TIDE_SLICE_ARGS(tide_setting_text(pair->left)),
            TIDE_SLICE_ARGS(tide_setting_text(pair->right)));
}

static void table_processes(const struct tide_cluster_status *status, FILE *out)
{
    const struct tide_format_state *format = &status->map->format;
    uint32_t highest = format->level;
    char left[65] = "";

    fprintf(out, "\n%-28s %-28s %-12s %6s  %s\n", "process", "address", "version", "level", "seen");
    for (size_t i = 0; i < status->known->n_processes; i++) {
        const Cluster__Process *process = status->known->processes[i];

        highest = process->level > highest ? process->level : highest;
        fprintf(out, "%-28s %-28s %-12s %6u  ", process->roles, process->address, process->program,
                process->level);
        if (process->silent_ms == 0)
            fprintf(out, "now\n");
        else
            fprintf(out, "%s%llu s ago\n", process->id == 0 ? "more than " : "",
                    (unsigned long long)process->silent_ms / 1000);
    }
    fprintf(out, "format level %u is active", format->level);
    (void)tide_duration_format((int64_t)(status->known->format_left_ms / 1000 * 1000), left);
    if (format->next != 0)
        fprintf(out, "; upgrading to level %u in %s unless a process is rolled back", format->next,
                left);
    else if (highest > format->level)
        fprintf(out, "; the upgrade waits until all processes support the next level");
    fputc('\n', out);
}

void tide_cluster_status_table(const struct tide_cluster_status *status, FILE *out)
{
    const struct tide_cluster_map *map = status->map;
    struct tide_diag why = {{0}};

    fprintf(out, "map %llu, %u shards of %u replicas, control leader is node %u\n\n",
            (unsigned long long)map->version, map->shard_count, map->replication,
            status->known->control_leader);
    table_nodes(status, out);
    table_moved(status, out);
    table_processes(status, out);
    tide__overrides_visit(map, table_override, out);
    fprintf(out, "\n%-6s %-7s %6s %10s  %s\n", "shard", "leader", "term", "series",
            "replicas (node, lag)");
    for (uint32_t shard = 0; shard < map->shard_count; shard++) {
        const struct tide_cluster_shard *wanted = &map->shards[shard];

        const struct tide_shard_state state = tide_shard_state(status, shard);

        fprintf(out, "%-6u ", shard);
        if (state.leader != 0)
            fprintf(out, "%-7u", state.leader);
        else
            fprintf(out, "%-7s", "none");
        fprintf(out, " %6llu %10llu ", (unsigned long long)state.term,
                (unsigned long long)state.series);
        for (uint32_t i = 0; i < wanted->replica_count; i++)
            table_replica(status, shard, &wanted->replicas[i], &state, out);
        fputc('\n', out);
    }
    if (tide_cluster_is_stable(status, &why))
        fprintf(out,
                "\nthe cluster is stable: all replicas are up to date and none is being moved\n");
    else
        fprintf(out, "\n%s\n", why.text);
    table_migration(status, out);
    table_alarms(status, out);
}
