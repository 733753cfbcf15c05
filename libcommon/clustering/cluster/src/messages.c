#include "messages_private.h"

#include "tide/proto/proto.h"

#include <stdio.h>

#define ID_BYTES 16u

static_assert((int)TIDE_CLUSTER_NOTE_RECOVERY == CLUSTER__COMMAND__WHAT__NOTE_RECOVERY,
              "the same numbers");

static bool is_text(const char *text, size_t room)
{
    return strlen(text) < room && tide_slice_is_utf8(tide_slice_str(text));
}

bool tide__hello_valid(const Cluster__Hello *hello)
{
    return (unsigned)hello->state <= CLUSTER__HELLO__STATE__MEMBER &&
           (hello->state == CLUSTER__HELLO__STATE__EMPTY || hello->cluster_id.len == ID_BYTES) &&
           is_text(hello->zone, TIDE_CLUSTER_ZONE_BYTES);
}

bool tide__join_valid(const Cluster__JoinRequest *join)
{
    return (join->node == 0 || join->cluster_id.len == ID_BYTES) && join->address[0] != 0 &&
           is_text(join->address, TIDE_CLUSTER_ADDRESS_BYTES) &&
           is_text(join->zone, TIDE_CLUSTER_ZONE_BYTES);
}

/* ---- Commands and status ---- */

void tide__command_write(const struct tide_cluster_command *command, struct tide_buf *out)
{
    Cluster__Command message;

    cluster__command__init(&message);
    message.what = (Cluster__Command__What)command->what;
    message.node = command->node;
    message.shard_count = command->shard_count;
    message.to_node = command->to_node;
    message.shard = command->shard;
    message.force = command->force;
    message.replication = command->replication;
    message.store_id = command->store_id;
    message.settings = tide_proto_bytes(command->settings);
    tide_proto_write(&message, out);
}

bool tide__command_read(const Cluster__Command *message, struct tide_cluster_command *out)
{
    *out = (struct tide_cluster_command){.what = (enum tide_cluster_command_type)message->what,
                                         .node = message->node,
                                         .to_node = message->to_node,
                                         .shard_count = message->shard_count,
                                         .shard = message->shard,
                                         .force = message->force,
                                         .replication = message->replication,
                                         .store_id = message->store_id,
                                         .settings = tide_proto_slice(message->settings)};
    return (unsigned)message->what <= CLUSTER__COMMAND__WHAT__NOTE_RECOVERY &&
           tide_settings_valid(out->settings);
}

static enum tide_err status_check(const Cluster__Status *status, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < status->n_nodes && err == TIDE_OK; i++)
        if (status->nodes[i]->report != NULL)
            err = tide__report_check(status->nodes[i]->report, diag);
    return err;
}

enum tide_err tide__status_read(struct tide_slice bytes, struct tide_cluster_status *out,
                                struct tide_diag *diag)
{
    struct tide_cluster_status status = {0};
    enum tide_err err;

    status.known = tide_proto_read_new(&cluster__status__descriptor, bytes, &status.arena, &err);
    if (err == TIDE_OK)
        err = status_check(status.known, diag);
    if (err == TIDE_OK)
        err = tide_cluster_map_decode(tide_proto_slice(status.known->map), &status.map, diag);
    if (err != TIDE_OK) {
        tide_cluster_status_deinit(&status);
        return tide_diag_err(diag, err, "status of the cluster: %s", tide_err_text(err));
    }
    *out = status;
    return TIDE_OK;
}

void tide_cluster_status_deinit(struct tide_cluster_status *status)
{
    tide_cluster_map_free(status->map);
    tide_arena_free(status->arena);
    memset(status, 0, sizeof(*status));
}

static bool text_copy(const char *text, char *out, size_t room)
{
    return tide_slice_is_utf8(tide_slice_str(text)) && snprintf(out, room, "%s", text) < (int)room;
}

void tide__process_add_unreachable(struct tide__process *process, const Cluster__Unreachable *item)
{
    Cluster__Unreachable *copy;

    if (process->message.n_unreachable == TIDE__UNREACHABLE_MAX)
        return;
    copy = &process->unreachable[process->message.n_unreachable];
    cluster__unreachable__init(copy);
    copy->node = item->node;
    copy->cause = item->cause;
    process->unreachable_list[process->message.n_unreachable++] = copy;
}

bool tide__process_copy(const Cluster__Process *from, struct tide__process *out)
{
    if (!text_copy(from->roles, out->roles, sizeof(out->roles)) ||
        !text_copy(from->address, out->address, sizeof(out->address)) ||
        !text_copy(from->program, out->program, sizeof(out->program)))
        return false;
    out->message = *from;
    out->message.base.n_unknown_fields = 0;
    out->message.base.unknown_fields = NULL;
    out->message.roles = out->roles;
    out->message.address = out->address;
    out->message.program = out->program;
    out->message.unreachable = out->unreachable_list;
    out->message.n_unreachable = 0;
    for (size_t i = 0; i < from->n_unreachable; i++)
        tide__process_add_unreachable(out, from->unreachable[i]);
    return true;
}
