/* Lets one replica go on alone after most voters of its group were permanently lost. The replica
 * adds a configuration in which it is the only member to its own log, in a new term. When its group
 * is opened again, it elects itself, and all entries before count as committed. */
#include "node_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/log.h"

enum tide_err tide__replica_log_end(const struct tide_raft_group *group,
                                    struct tide_raft_log_end *out)
{
    struct tide__group_status status;

    if (group == NULL)
        return TIDE_ERR_NOT_FOUND;
    if (atomic_load_explicit(&group->lost, memory_order_relaxed))
        return TIDE_ERR_CORRUPT;
    if (group->core == NULL || group->fetching_snapshot != NULL)
        return TIDE_ERR_UNAVAILABLE;
    tide__group_status(group->core, &status);
    *out =
        (struct tide_raft_log_end){.replica = group->replica,
                                   .last_index = status.last_index,
                                   .last_term = tide__group_term_of(group->core, status.last_index),
                                   .leader = status.leader};
    tide__replica_members(group, &out->members);
    return TIDE_OK;
}

/* Adds an entry unless it is empty, and frees bytes. */
static enum tide_err add_entry(struct tide__op *append, struct tide__entry entry,
                               struct tide_buf *bytes)
{
    enum tide_err err = tide_buf_ok(bytes);

    if (err == TIDE_OK && bytes->len > 0) {
        entry.payload = tide__payload_of_buf(bytes);
        if (entry.payload == NULL)
            err = TIDE_ERR_NO_MEMORY;
        else
            append->entries[append->entry_count++] = entry;
    }
    tide_buf_deinit(bytes);
    return err;
}

static enum tide_err add_recovery_item(const struct tide_raft_app *app, uint64_t term,
                                       struct tide__op *append)
{
    struct tide_buf item = {0}, command = {0};

    if (app->recovery_item != NULL)
        app->recovery_item(app->context, &item);
    if (item.len > 0)
        tide_buf_bytes(&command, tide_buf_view(&item));
    command.failed |= item.failed;
    tide_buf_deinit(&item);
    return add_entry(append, (struct tide__entry){term, TIDE__ENTRY_COMMAND, NULL}, &command);
}

/* Creates the operations that store the new term, the application's item and the configuration. The
 * configuration comes last, so that the replica never leads without the item. */
static enum tide_err make_ops(const struct tide_raft_group *group,
                              const struct tide_raft_log_end *end, struct tide__op **meta,
                              struct tide__op **append)
{
    const struct tide__members alone = {1, {{group->replica, TIDE__ROLE_VOTER}}};
    const uint64_t wall_ms = (uint64_t)tide_clock_wall_ms();
    struct tide__group_status status;
    struct tide_buf conf = {0};
    enum tide_err err;

    *meta = tide__op_new(group->core, TIDE__OP_META, 0);
    *append = tide__op_new(group->core, TIDE__OP_APPEND, 2);
    if (*meta == NULL || *append == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__group_status(group->core, &status);
    (*meta)->term = wall_ms > status.term ? wall_ms : status.term + 1;
    (*meta)->vote = (*meta)->replica = group->replica;
    (*append)->first = end->last_index + 1;
    (*append)->prev_term = end->last_term;
    (*append)->truncates = true;
    err = add_recovery_item(&group->app, (*meta)->term, *append);
    if (err == TIDE_OK)
        err = tide__conf_encode(&alone, &conf);
    if (err == TIDE_OK)
        err = add_entry(*append, (struct tide__entry){(*meta)->term, TIDE__ENTRY_CHANGE, NULL},
                        &conf);
    tide_buf_deinit(&conf);
    return err;
}

enum tide_err tide__replica_recover(struct tide_raft_group *group,
                                    const struct tide_raft_log_end *end)
{
    struct tide__op *meta = NULL, *append = NULL;
    struct tide_raft_log_end now;
    enum tide_err err = tide__replica_log_end(group, &now);

    if (err == TIDE_OK && now.leader != 0)
        err = TIDE_ERR_INVALID;
    if (err == TIDE_OK && (now.replica != end->replica || now.last_term != end->last_term ||
                           now.last_index != end->last_index || now.last_index == 0))
        err = TIDE_ERR_BUSY;
    if (err == TIDE_OK)
        err = make_ops(group, end, &meta, &append);
    if (err != TIDE_OK) {
        tide__op_free(meta);
        tide__op_free(append);
        return err;
    }
    TIDE_CODE_PROBE("raft: a survivor becomes the only member");
    tide_log(TIDE_LOG_WARN, "raft",
             "unsafe recovery: making this replica the only member of its Raft group",
             "group=%u replica=%u index=%llu", (unsigned)group->id,
             (unsigned)(uint32_t)group->replica, (unsigned long long)end->last_index);
    tide__replica_restart(group);
    tide__replica_persist(group, meta);
    tide__replica_persist(group, append);
    return TIDE_OK;
}

/* ---- Calls from other threads ---- */

static enum tide_err call(struct tide_raft_node *node, enum tide__call_kind kind, uint32_t group,
                          struct tide_raft_log_end *end)
{
    struct tide__call call = {.kind = kind, .id = group, .end = end};

    return tide__loop_call(&node->loops[group % node->loop_count], &call);
}

enum tide_err tide_raft_log_end(struct tide_raft_node *node, uint32_t group,
                                struct tide_raft_log_end *out)
{
    return call(node, TIDE__CALL_LOG_END, group, out);
}

enum tide_err tide_raft_recover(struct tide_raft_node *node, uint32_t group,
                                const struct tide_raft_log_end *end)
{
    struct tide_raft_log_end copy = *end;

    return call(node, TIDE__CALL_RECOVER, group, &copy);
}
