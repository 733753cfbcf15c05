#include "libraft_patches_private.h"

#define SHORT_MS_MAX 5000
/* After so many responses in a row with a lower index than the member has acknowledged before,
 * these are not just late. Heartbeats reach this number in five election timeouts. */
#define LOW_ANSWERS_MAX 50

bool tide__patch_refuses_leader(const struct tide__group *group,
                                const struct tide__message *message)
{
    const struct tide__message answer = {.type = TIDE__APPEND_RESULT,
                                         .from = group->raft.id,
                                         .to = message->from,
                                         .term = group->raft.current_term};

    if (!tide__patch_enabled(group, TIDE__PATCH_OLD_LEADER) ||
        message->term >= group->raft.current_term ||
        (message->type != TIDE__APPEND && message->type != TIDE__INSTALL_SNAPSHOT))
        return false;
    group->hooks.send(group->hooks.context, &answer,
                      tide__patch_enabled(group, TIDE__PATCH_SYNC_BEFORE_SEND) ? group->after_seq
                                                                               : 0);
    return true;
}

/* Returns whether entries of a message differ from those that the snapshot covers, as far as their
 * terms are known. */
static bool differs(const struct tide__group *group, const struct tide__message *message)
{
    const uint64_t snapshot_index = group->raft.snapshot_index;

    for (uint64_t i = 0; i <= message->entry_count && message->log_index + i <= snapshot_index;
         i++) {
        const uint64_t theirs = i == 0 ? message->log_term : message->entries[i - 1].term;
        const uint64_t ours = tide__group_term_of(group, message->log_index + i);

        if (ours != 0 && theirs != 0 && ours != theirs)
            return true;
    }
    return false;
}

/* Returns whether a leader has sent only messages that end before the snapshot, for several
 * seconds. A leader with the same log would have sent a later one right after its election. Single
 * messages may just be late. So are the probes of a leader that hears no responses, whose commit
 * index shows that its log is long enough. */
static bool falls_short(struct tide__group *group, const struct tide__message *message)
{
    if (message->log_index + message->entry_count >= group->raft.snapshot_index ||
        message->commit >= group->raft.snapshot_index) {
        group->short_term = 0;
        return false;
    }
    if (group->short_term != message->term) {
        group->short_term = message->term;
        group->short_since_ms = group->now_ms;
    }
    return group->now_ms - group->short_since_ms >= SHORT_MS_MAX;
}

bool tide__patch_trim_append(struct tide__group *group, struct tide__message *message)
{
    uint64_t snapshot_index = group->raft.snapshot_index;
    uint64_t below;

    if (!tide__patch_enabled(group, TIDE__PATCH_TRIM) || message->term < group->raft.current_term)
        return true;
    if (differs(group, message) || falls_short(group, message))
        return false;
    if (message->log_index >= snapshot_index)
        return true;
    /* A snapshot covers only committed entries, so these are equal to the existing ones. */
    below = snapshot_index - message->log_index;
    if (below >= message->entry_count) {
        message->entry_count = 0;
    } else {
        message->entries += below;
        message->entry_count -= (uint32_t)below;
    }
    message->log_index = snapshot_index;
    message->log_term = tide__group_term_of(group, snapshot_index);
    return true;
}

uint32_t tide__patch_append_count(const struct tide__group *group,
                                  const struct tide__message *message)
{
    if (!tide__patch_enabled(group, TIDE__PATCH_SPLIT))
        return message->entry_count;
    for (uint32_t i = 1; i < message->entry_count; i++)
        if (message->entries[i].type == TIDE__ENTRY_CHANGE)
            return i;
    return message->entry_count;
}

bool tide__patch_is_stuck(struct tide__group *group, const struct tide__message *message)
{
    struct tide__peer *peer;

    if (!tide__patch_enabled(group, TIDE__PATCH_STUCK) || message->type != TIDE__APPEND_RESULT ||
        group->raft.state != RAFT_LEADER || message->term != group->raft.current_term)
        return false;
    peer = tide__group_peer(group, message->from);
    /* While a member fetches a snapshot, it responds with index 0. */
    if (message->log_index == 0 || message->log_index >= tide__group_match(group, message->from))
        peer->low_answers = 0;
    else
        peer->low_answers++;
    return peer->low_answers >= LOW_ANSWERS_MAX;
}

uint64_t tide__patch_refused(struct tide__group *group, const struct tide__message *message)
{
    struct tide__peer *peer;
    uint64_t sent;

    if (!tide__patch_enabled(group, TIDE__PATCH_RESEND_SNAPSHOT) ||
        group->raft.state != RAFT_LEADER || message->term != group->raft.current_term ||
        message->rejected == 0 || message->rejected != group->raft.snapshot_index)
        return message->rejected;
    peer = tide__group_peer(group, message->from);
    sent = peer->sent_snapshot_index;
    /* While a member fetches a snapshot, its log ends with it. */
    if (sent == 0 || sent >= message->rejected || message->log_index >= sent)
        return message->rejected;
    peer->sent_snapshot_index = 0; /* Only once: later refusals are about other messages. */
    return sent;
}

void tide__patch_correct_vote_result(const struct tide__group *group, struct tide__message *message)
{
    if (!tide__patch_enabled(group, TIDE__PATCH_PRE_VOTE) || message->type != TIDE__VOTE_RESULT)
        return;
    if (message->pre_vote && !message->granted && message->term < group->raft.current_term)
        message->term = group->raft.current_term;
}

void tide__patch_limit_probe(struct tide__group *group, struct tide__message *message)
{
    struct tide__peer *peer;

    if (!tide__patch_enabled(group, TIDE__PATCH_PROBE) || message->type != TIDE__APPEND ||
        message->entry_count == 0)
        return;
    /* libraft repeats an index only while it probes, and then does not count entries as
     * sent. */
    peer = tide__group_peer(group, message->to);
    if (peer->unanswered_index == message->log_index + 1)
        message->entry_count = 0;
    peer->unanswered_index = message->log_index + 1;
}

void tide__patch_note_commit(struct tide__group *group, const struct tide__message *message)
{
    const uint64_t last = message->log_index + message->entry_count;

    if (message->type == TIDE__APPEND)
        tide__group_peer(group, message->to)->sent_commit =
            message->commit < last ? message->commit : last;
}

void tide__patch_send_commit(struct tide__group *group)
{
    if (!tide__patch_enabled(group, TIDE__PATCH_SEND_COMMIT) || group->raft.state != RAFT_LEADER)
        return;
    for (uint32_t i = 0; i < group->peer_count; i++) {
        struct tide__peer *peer = &group->peers[i];
        struct tide__message message = {.type = TIDE__APPEND,
                                        .from = group->raft.id,
                                        .to = peer->id,
                                        .term = group->raft.current_term,
                                        .commit = group->raft.commit_index};

        if (peer->read_index <= peer->sent_commit || message.commit <= peer->sent_commit)
            continue;
        /* It follows an entry that the member is known to have, so it is not refused. */
        message.log_index = tide__group_match(group, peer->id);
        message.log_term = tide__group_term_of(group, message.log_index);
        if (message.log_index < message.commit)
            continue;
        peer->sent_commit = message.commit;
        group->hooks.send(group->hooks.context, &message, group->after_seq);
    }
}

bool tide__patch_raises_term(const struct tide__group *group)
{
    const struct tide__raft_view *raft = &group->raft;
    unsigned voters = 0;

    if (!tide__patch_enabled(group, TIDE__PATCH_SINGLE) || raft->state != RAFT_FOLLOWER ||
        group->installing || raft_role(group->libraft) != RAFT_VOTER)
        return false;
    for (unsigned i = 0; i < raft->configuration.n; i++)
        voters += raft->configuration.servers[i].role == RAFT_VOTER;
    return voters == 1 && raft->last_stored == raft->last_index;
}
