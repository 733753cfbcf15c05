/* Formats the state of a cluster as JSON. */
#include "cluster_status_private.h"

#include "tide/base/hex.h"
#include "tide/codec/json.h"

static void json_node(const struct tide_cluster_status *status, const struct tide_cluster_node *n,
                      struct tide_json *json)
{
    const Cluster__NodeStatus *known = tide__status_node(status, n->id);

    tide_json_object_begin(json);
    tide_json_field_u64(json, "id", n->id);
    tide_json_field_str(json, "address", n->address);
    tide_json_field_str(json, "zone", n->zone);
    tide_json_field_str(json, "state", tide__node_state_name(n->state));
    tide_json_field_bool(json, "alive", known != NULL && known->alive);
    tide_json_field_u64(json, "replicas", tide__node_replicas(status->map, n->id));
    tide_json_field_u64(json, "leaders", tide__node_leads(status, n->id));
    if (known != NULL && known->report != NULL) {
        tide_json_field_u64(json, "reportedMsAgo", known->reported_ms_ago);
        tide_json_field_u64(json, "mapVersion", known->report->map_version);
        tide_json_field_u64(json, "memoryBytes", known->report->memory_bytes);
        tide_json_field_u64(json, "memoryLimitBytes", known->report->memory_limit_bytes);
        tide_json_field_u64(json, "diskBytes", known->report->disk_bytes);
        tide_json_field_u64(json, "diskFreeBytes", known->report->disk_free_bytes);
        if (known->report->disk_full_ms > 0)
            tide_json_field_u64(json, "diskFullAtMs", known->report->disk_full_ms);
        tide_json_field_u64(json, "handoffPendingBlocks", known->report->blocks_moved);
        tide_json_field_u64(json, "handoffPendingBytes", known->report->blocks_moved_bytes);
        if (known->report->memory_full_ms > 0)
            tide_json_field_u64(json, "memoryFullAtMs", known->report->memory_full_ms);
        if (known->report->fault[0] != 0)
            tide_json_field_str(json, "fault", known->report->fault);
        tide_json_field_str(json, "writes",
                            known->report->write_failure[0] == 0 ? "accepted"
                                                                 : known->report->write_failure);
    }
    tide_json_object_end(json);
}

static void json_replica(const struct tide_cluster_status *status, uint32_t shard,
                         const struct tide_cluster_replica *replica,
                         const struct tide_shard_state *state, struct tide_json *json)
{
    const uint32_t node = TIDE_RAFT_NODE_OF(replica->id);
    const Cluster__ShardReport *report = tide__report_of(status, node, shard);

    tide_json_object_begin(json);
    tide_json_field_u64(json, "node", node);
    tide_json_field_u64(json, "number", (uint32_t)replica->id);
    tide_json_field_str(json, "state", tide__replica_state_name(replica->state));
    tide_json_field_bool(json, "live", report != NULL && tide__node_alive(status, node));
    if (report != NULL) {
        tide_json_field_u64(json, "applied", report->applied_index);
        tide_json_field_u64(json, "lag",
                            state->commit_index > report->applied_index
                                ? state->commit_index - report->applied_index
                                : 0);
        tide_json_field_u64(json, "logBytes", report->log_bytes);
        tide_json_field_u64(json, "memoryBytes", report->memory_bytes);
        tide_json_field_u64(json, "diskBytes", report->disk_bytes);
        tide_json_field_u64(json, "blocksUnderReplicated", report->blocks_under_replicated);
        tide_json_field_u64(json, "blocksUnderReplicatedBytes",
                            report->blocks_under_replicated_bytes);
        tide_json_field_bool(json, "fetching", report->fetching);
        tide_json_field_bool(json, "lost", report->lost);
        tide_json_field_bool(json, "stopped", report->stopped);
    }
    tide_json_object_end(json);
}

static void json_shard(const struct tide_cluster_status *status, uint32_t shard,
                       struct tide_json *json)
{
    const struct tide_cluster_shard *wanted = &status->map->shards[shard];
    const struct tide_shard_state state = tide_shard_state(status, shard);

    tide_json_object_begin(json);
    tide_json_field_u64(json, "shard", shard);
    tide_json_field_u64(json, "leader", state.leader);
    tide_json_field_u64(json, "preferred", wanted->preferred);
    tide_json_field_u64(json, "term", state.term);
    tide_json_field_u64(json, "series", state.series);
    tide_json_field_bool(json, "moving", state.moving);
    tide_json_field_array(json, "replicas");
    for (uint32_t i = 0; i < wanted->replica_count; i++)
        json_replica(status, shard, &wanted->replicas[i], &state, json);
    tide_json_array_end(json);
    tide_json_object_end(json);
}

static void json_format(const struct tide_cluster_status *status, struct tide_json *json)
{
    const struct tide_format_state *format = &status->map->format;

    tide_json_field_object(json, "format");
    tide_json_field_u64(json, "level", format->level);
    if (format->next != 0) {
        tide_json_field_u64(json, "next", format->next);
        tide_json_field_u64(json, "upgradeInMs", status->known->format_left_ms);
    }
    tide_json_object_end(json);
}

static void json_migration(const struct tide_cluster_status *status, struct tide_json *json)
{
    const struct tide__store_migration copying = tide__store_migration(status);

    if (!copying.some)
        return;
    tide_json_field_object(json, "storeMigration");
    tide_json_field_string(json, "from", copying.from);
    tide_json_field_string(json, "to", copying.to);
    tide_json_field_u64(json, "shardsLeft", copying.shards_left);
    tide_json_field_u64(json, "blocksLeft", copying.blocks_left);
    tide_json_field_u64(json, "bytesLeft", copying.bytes_left);
    tide_json_field_str(json, "failure", copying.failure);
    tide_json_object_end(json);
}

static void json_processes(const struct tide_cluster_status *status, struct tide_json *json)
{
    tide_json_field_array(json, "processes");
    for (size_t i = 0; i < status->known->n_processes; i++) {
        const Cluster__Process *process = status->known->processes[i];

        tide_json_object_begin(json);
        tide_json_field_str(json, "roles", process->roles);
        tide_json_field_str(json, "address", process->address);
        tide_json_field_str(json, "version", process->program);
        tide_json_field_u64(json, "level", process->level);
        tide_json_field_u64(json, "lastSeenMsAgo", process->silent_ms);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

static void json_value(const char *name, struct tide_slice value, struct tide_json *json)
{
    tide_json_key_str(json, name);
    if (value.ptr == NULL)
        tide_json_null(json);
    else
        tide_json_string(json, value);
}

void tide_setting_json(const struct tide_setting_pair *pair, const char *source,
                       struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "key", pair->key);
    json_value("value", pair->left, json);
    json_value("declared", pair->right, json);
    tide_json_field_str(json, "source", source);
    tide_json_object_end(json);
}

static void json_override(const struct tide_setting_pair *pair, void *json)
{
    tide_setting_json(pair, "override", json);
}

static void json_alarms(const struct tide_cluster_status *status, struct tide_json *json)
{
    uint64_t counts[TIDE_ALARM_COUNT];

    tide_alarms_count(status, counts);
    tide_json_field_array(json, "alarms");
    for (int i = 0; i < TIDE_ALARM_COUNT; i++) {
        if (counts[i] == 0)
            continue;
        tide_json_object_begin(json);
        tide_json_field_str(json, "alarm", tide_alarm_name((enum tide_alarm)i));
        tide_json_field_u64(json, "count", counts[i]);
        tide_json_field_str(json, "description",
                            tide_alarm_describe(status, (enum tide_alarm)i).text);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

void tide_cluster_status_json(const struct tide_cluster_status *status, struct tide_buf *out)
{
    const struct tide_cluster_map *map = status->map;
    struct tide_json json = tide_json(out);
    struct tide_diag why = {{0}};
    char id[2 * sizeof(map->cluster_id) + 1];

    tide_hex_encode(map->cluster_id, sizeof(map->cluster_id), id);
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "clusterId", id);
    tide_json_field_u64(&json, "version", map->version);
    tide_json_field_u64(&json, "replicationFactor", map->replication);
    tide_json_field_u64(&json, "controlLeader", status->known->control_leader);
    tide_json_field_bool(&json, "stable", tide_cluster_is_stable(status, &why));
    tide_json_field_str(&json, "reason", why.text);
    json_alarms(status, &json);
    json_format(status, &json);
    json_migration(status, &json);
    tide_json_field_array(&json, "overrides");
    tide__overrides_visit(map, json_override, &json);
    tide_json_array_end(&json);
    json_processes(status, &json);
    tide_json_field_array(&json, "nodes");
    for (uint32_t i = 0; i < map->node_count; i++)
        json_node(status, &map->nodes[i], &json);
    tide_json_array_end(&json);
    tide_json_field_array(&json, "shards");
    for (uint32_t shard = 0; shard < map->shard_count; shard++)
        json_shard(status, shard, &json);
    tide_json_array_end(&json);
    tide_json_object_end(&json);
}

enum tide_err tide_cluster_status_response(struct tide_cluster_view *view, int64_t timeout_ms,
                                           struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_cluster_status status = {0};
    enum tide_err err = tide_cluster_status(view, timeout_ms, &status, diag);

    if (err != TIDE_OK)
        return err;
    tide_buf_str(out, "{\"status\":\"success\",\"data\":");
    tide_cluster_status_json(&status, out);
    tide_buf_str(out, "}");
    tide_cluster_status_deinit(&status);
    return tide_buf_ok(out);
}
