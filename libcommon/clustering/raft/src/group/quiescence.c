/* Groups without writes quiesce: their replicas send no heartbeats and start no elections until
 * something happens. Safety never depends on heartbeats, so all that matters is that a group wakes
 * in time.
 *
 * When nothing was written for a short time and all members have the whole log, the leader offers
 * in its heartbeats to quiesce. A follower that has applied the whole log accepts in its response,
 * and quiesces. When all have accepted, the leader quiesces, too.
 *
 * Any message except those for reads wakes a replica, and so does any event that libraft must
 * process. It also wakes if, according to hooks.heard, the others have been silent for too long.
 * For a leader this is half an election timeout, so that its heartbeats arrive before followers
 * start an election without need. For a follower it is a whole election timeout, and then it starts
 * an election. */
#include "libraft_patches_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"

/* Returns whether this replica has applied its whole log, and waits for nothing. */
static bool is_done(const struct tide__group *group)
{
    const struct tide__raft_view *raft = &group->raft;
    const uint64_t last = group->raft.last_index;

    return group->hooks.heard != NULL && !group->dead && !group->abstains && !group->installing &&
           !tide__reads_pending(group) && raft->uncommitted_conf_index == 0 &&
           raft->last_stored == last && raft->commit_index == last && group->applied == last;
}

/* Returns whether the leader may offer quiescence. If a member is gone, the others would quiesce
 * without the leader, and the digests of their nodes would differ from its own. Only responses to
 * heartbeats tell it that full followers have space again. */
static bool may_offer(const struct tide__group *group)
{
    const struct raft_configuration *conf = &group->raft.configuration;
    const uint64_t last = group->raft.last_index;

    if (group->now_ms - group->quiesce.busy_ms < tide_knobs.raft_quiesce_after_ms ||
        !is_done(group) || tide__group_term_of(group, last) != group->raft.current_term ||
        group->promoting != 0 || group->raft.catching_up || raft_transferee(group->libraft) != 0 ||
        tide__group_quorum_is_full(group))
        return false;
    for (unsigned i = 0; i < conf->n; i++)
        if (conf->servers[i].role != RAFT_VOTER ||
            !tide__group_has_contact(group, conf->servers[i].id) ||
            (conf->servers[i].id != group->raft.id &&
             tide__group_match(group, conf->servers[i].id) < last))
            return false;
    return true;
}

/* Begins the leader's quiescence if all others have accepted the last offer. */
static void begin_if_all_quiesce(struct tide__group *group)
{
    const struct raft_configuration *conf = &group->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++)
        if (conf->servers[i].id != group->raft.id &&
            tide__group_peer(group, conf->servers[i].id)->quiesce_ms < group->quiesce.offer_ms)
            return;
    group->quiesce.offer_ms = 0;
    group->quiesce.on = true;
}

void tide__quiesce_offer(struct tide__group *group)
{
    if (group->raft.state != RAFT_LEADER)
        return;
    group->quiesce.offer_ms = may_offer(group) ? group->now_ms : 0;
    if (group->quiesce.offer_ms != 0)
        begin_if_all_quiesce(group); /* A single member sends no requests. */
}

void tide__quiesce_mark(struct tide__group *group, struct tide__message *message)
{
    if (message->type == TIDE__APPEND)
        message->quiescent = group->quiesce.offer_ms != 0 && message->entry_count == 0;
    if (message->type == TIDE__APPEND_RESULT) {
        message->quiescent = group->quiesce.offered && group->raft.state == RAFT_FOLLOWER &&
                             message->rejected == 0 &&
                             message->log_index == group->raft.last_index && is_done(group);
        group->quiesce.accepted = message->quiescent;
    }
}

/* Returns whether the message says that its sender is quiescent, with the log of this leader. */
static bool accepts(const struct tide__group *group, const struct tide__message *message)
{
    return message->type == TIDE__APPEND_RESULT && message->quiescent && message->rejected == 0 &&
           group->raft.state == RAFT_LEADER && message->term == group->raft.current_term &&
           message->log_index == group->raft.last_index;
}

bool tide__quiesce_receive(struct tide__group *group, const struct tide__message *message)
{
    if (group->quiesce.on && accepts(group, message))
        return false;
    tide__quiesce_end(group);
    group->quiesce.offered = message->type == TIDE__APPEND && message->quiescent;
    group->quiesce.accepted = false;
    return true;
}

void tide__quiesce_received(struct tide__group *group, const struct tide__message *message)
{
    if (group->quiesce.accepted && !group->dead) {
        TIDE_CODE_PROBE("raft: a follower quiesces");
        group->quiesce.on = true;
    }
    group->quiesce.offered = group->quiesce.accepted = false;
    if (group->quiesce.offer_ms == 0 || !accepts(group, message))
        return;
    tide__group_peer(group, message->from)->quiesce_ms = group->now_ms;
    begin_if_all_quiesce(group);
}

void tide__quiesce_note_activity(struct tide__group *group)
{
    group->quiesce.busy_ms = group->now_ms;
    group->quiesce.offer_ms = 0;
}

void tide__quiesce_end(struct tide__group *group)
{
    const struct tide__raft_view *raft = &group->raft;
    uint64_t heard_ms;

    if (!group->quiesce.on)
        return;
    group->quiesce.on = false;
    tide__quiesce_note_activity(group);
    for (uint32_t i = 0; raft->state == RAFT_LEADER && i < group->peer_count; i++) {
        struct tide__peer *peer = &group->peers[i];

        heard_ms = group->hooks.heard(group->hooks.context, peer->id);
        if (heard_ms > peer->contact_ms)
            peer->contact_ms = heard_ms;
    }
    if (raft->state != RAFT_FOLLOWER)
        return;
    heard_ms = group->hooks.heard(group->hooks.context, raft->leader);
    if (heard_ms > group->last_lead_ms)
        group->last_lead_ms = heard_ms;
    tide__libraft_restart_timer(group, heard_ms);
}

void tide__group_wake(struct tide__group *group, uint64_t now_ms)
{
    group->now_ms = now_ms;
    tide__quiesce_end(group);
}

bool tide__quiesce_check(struct tide__group *group)
{
    const struct tide__raft_view *raft = &group->raft;
    const bool leads = raft->state == RAFT_LEADER;
    const uint64_t silence_ms =
        leads ? TIDE__QUIESCE_SILENCE_MS(raft->election_timeout) : raft->election_timeout;

    for (unsigned i = 0; group->quiesce.on && tide__patch_enabled(group, TIDE__PATCH_WAKE) &&
                         i < raft->configuration.n;
         i++) {
        const uint64_t id = raft->configuration.servers[i].id;

        if (id != raft->id && (leads || id == raft->leader) &&
            group->now_ms >= group->hooks.heard(group->hooks.context, id) + silence_ms) {
            TIDE_CODE_PROBE("raft: a silent peer ends quiescence");
            tide__quiesce_end(group);
        }
    }
    return group->quiesce.on;
}
