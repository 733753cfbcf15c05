/* The only file that reads or writes the private fields of struct raft; test_layout.py checks that.
 * ../../LIBRAFT.md has the reason and the test for each write. */
#include "libraft_patches_private.h"

#include "tide/base/mem.h"

static void update_view(struct tide__group *group)
{
    struct raft *raft = group->libraft;
    const uint64_t uncommitted = raft->configuration_uncommitted_index;

    group->raft = (struct tide__raft_view){
        .id = raft->id,
        .current_term = raft->current_term,
        .voted_for = raft->voted_for,
        .state = (enum raft_state)raft->state,
        .leader = raft->state == RAFT_LEADER     ? raft->id
                  : raft->state == RAFT_FOLLOWER ? raft->follower_state.current_leader.id
                                                 : 0,
        .first_index = raft->trail.offset + 1,
        .last_index = raft_last_index(raft),
        .last_stored = raft->last_stored,
        .commit_index = raft->commit_index,
        .snapshot_index = raft->trail.snapshot.index,
        .configuration = raft->configuration,
        .conf_index = uncommitted != 0 ? uncommitted : raft->configuration_committed_index,
        .uncommitted_conf_index = uncommitted,
        .catching_up = raft->state == RAFT_LEADER && raft->leader_state.promotee_id != 0,
        .election_timeout = raft->election_timeout};
}

bool tide__libraft_new(struct tide__group *group, const struct tide__group_options *options)
{
    struct raft *raft = tide_mem_new(sizeof(*raft));
    char address[TIDE__ADDRESS_BYTES];

    tide__address(options->replica, address);
    if (raft == NULL || raft_init(raft, NULL, NULL, options->replica, address) != 0) {
        tide_mem_free(raft);
        return false;
    }
    /* The default tracer formats each step into one static buffer that all threads share. */
    raft->tracer = NULL;
    raft_seed(raft, options->seed);
    raft_set_pre_vote(raft, true);
    if (options->election_timeout_ms > 0) {
        raft_set_election_timeout(raft, options->election_timeout_ms);
        /* Slightly less than a tenth of the election timeout, so that a tick at every tenth always
         * finds it due. */
        raft_set_heartbeat_timeout(raft, options->election_timeout_ms * 9 / 100);
    }
    raft_set_max_inflight_entries(raft, TIDE__INFLIGHT_ENTRIES_MAX);
    raft_set_install_snapshot_timeout(raft, TIDE__INSTALL_TIMEOUT_MS);
    group->libraft = raft;
    update_view(group);
    return true;
}

/* libraft's trail has the index of the last entry of each term. */
uint64_t tide__group_term_of(const struct tide__group *group, uint64_t index)
{
    const struct raft_trail *trail = &((const struct raft *)group->libraft)->trail;
    unsigned count =
        trail->size == 0 ? 0 : (trail->size + trail->back - trail->front) % trail->size;

    if (index > trail->offset) {
        for (unsigned i = 0; i < count; i++) {
            unsigned at = (trail->front + i) % trail->size;

            if (index <= trail->records[at].index)
                return trail->records[at].term;
        }
    }
    return index != 0 && index == trail->snapshot.index ? trail->snapshot.term : 0;
}

/* ---- The election timer ---- */

/* libraft waits one to two election timeouts, and again after a split vote; while it follows, it
 * keeps the number that it has drawn. Here it waits 1 to 1.5 timeouts, then 0.5 to 1, which still
 * separates the replicas. */
uint64_t tide__libraft_timeout(struct tide__group *group)
{
    struct raft *raft = group->libraft;
    const unsigned whole = raft->election_timeout;

    if (raft->state == RAFT_FOLLOWER &&
        raft->follower_state.randomized_election_timeout >= whole + whole / 2)
        raft->follower_state.randomized_election_timeout -= whole / 2;
    if (raft->state == RAFT_CANDIDATE && raft->candidate_state.randomized_election_timeout >= whole)
        raft->candidate_state.randomized_election_timeout /= 2;
    return raft_timeout(raft);
}

void tide__libraft_set_timer(struct tide__group *group, unsigned timeout_ms)
{
    ((struct raft *)group->libraft)->follower_state.randomized_election_timeout = timeout_ms;
}

void tide__libraft_restart_timer(struct tide__group *group, uint64_t heard_ms)
{
    struct raft *raft = group->libraft;

    if (heard_ms > raft->election_timer_start)
        raft->election_timer_start = heard_ms;
}

/* ---- Steps ---- */

static int step_timeout(struct tide__group *group, struct raft_event *event,
                        struct raft_update *update)
{
    struct raft *raft = group->libraft;
    const unsigned heartbeat_ms = raft->heartbeat_timeout;
    int code;

    if (tide__patch_enabled(group, TIDE__PATCH_RETRY) && raft->state == RAFT_CANDIDATE) {
        raft->candidate_state.disrupt_leader = false;
        raft->candidate_state.in_pre_vote = raft->pre_vote;
    }
    /* With an interval of 0, a heartbeat is due for every member in this step. */
    if (tide__patch_enabled(group, TIDE__PATCH_HEARTBEAT))
        raft_set_heartbeat_timeout(raft, 0);
    code = raft_step(raft, event, update);
    raft_set_heartbeat_timeout(raft, heartbeat_ms);
    return code;
}

/* Processes another replica's request for a vote. */
static int step_vote(struct tide__group *group, struct raft_event *event,
                     struct raft_update *update)
{
    struct raft *raft = group->libraft;
    const struct raft_request_vote *request = &event->receive.message->request_vote;
    const struct raft_configuration members = raft->configuration;
    struct raft_server self = {raft->id, raft->address, RAFT_VOTER};
    const uint64_t last = group->raft.last_index, last_term = tide__group_term_of(group, last);
    const bool is_voter = raft_role(raft) == RAFT_VOTER;
    const bool is_behind = request->last_log_term < last_term ||
                           (request->last_log_term == last_term && request->last_log_index < last);
    int code;

    if (raft->state == RAFT_FOLLOWER &&
        group->now_ms - group->last_lead_ms >= raft->election_timeout) {
        const raft_time timeout = raft->follower_state.randomized_election_timeout;

        /* A follower that knows a leader refuses to vote. */
        raft->follower_state.current_leader.id = 0;
        /* The sender cannot win, so this replica starts an election at the next tick. */
        if (is_voter && request->pre_vote && is_behind)
            raft->election_timer_start = group->now_ms > timeout ? group->now_ms - timeout : 0;
    }
    /* The replica's own role may be outdated, so it is a voter during this step. */
    if (!is_voter && raft->state != RAFT_LEADER)
        raft->configuration = (struct raft_configuration){.servers = &self, .n = 1};
    code = raft_step(raft, event, update);
    raft->configuration = members;
    return code;
}

static int copy_configuration(const struct raft_configuration *from, struct raft_configuration *to)
{
    int code = 0;

    raft_configuration_init(to);
    for (const struct raft_server *s = from->servers; code == 0 && s < from->servers + from->n; s++)
        code = raft_configuration_add(to, s->id, s->address, s->role);
    return code;
}

/* Processes entries. A leader appends a change only after it has committed the one before. So a
 * follower that takes a second change must go back to the first if that is overwritten, although it
 * has not applied it yet. */
static int step_append(struct raft *raft, struct raft_event *event, struct raft_update *update)
{
    const struct raft_append_entries *append = &event->receive.message->append_entries;
    const raft_index first = raft->configuration_uncommitted_index;
    struct raft_configuration members;
    int code;

    if (first == 0 || append->prev_log_index < first || append->n_entries == 0 ||
        append->entries[0].type != RAFT_CHANGE)
        return raft_step(raft, event, update);
    code = copy_configuration(&raft->configuration, &members);
    if (code == 0) {
        const raft_index second = append->prev_log_index + 1;

        code = raft_step(raft, event, update);
        if (raft->configuration_uncommitted_index == second) {
            raft_configuration_close(&raft->configuration_committed);
            raft->configuration_committed = members;
            raft->configuration_committed_index = first;
            return code;
        }
    }
    raft_configuration_close(&members);
    return code;
}

/* Processes a response to entries. libraft sends its only TimeoutNow at any acknowledgement of the
 * transferee, which ignores it unless it has the whole log. */
static int step_result(struct raft *raft, struct raft_event *event, struct raft_update *update)
{
    const struct raft_message *message = event->receive.message;
    const bool is_early = raft->state == RAFT_LEADER && !raft->leader_state.transferring &&
                          raft->leader_state.transferee == message->server_id &&
                          message->append_entries_result.last_log_index < raft_last_index(raft);
    int code;

    if (is_early)
        raft->leader_state.transferring = true;
    code = raft_step(raft, event, update);
    if (is_early && raft->state == RAFT_LEADER)
        raft->leader_state.transferring = false;
    return code;
}

uint64_t tide__libraft_next_term(const struct tide__group *group, uint64_t term)
{
    const uint64_t now =
        group->hooks.wall_ms == NULL ? 0 : group->hooks.wall_ms(group->hooks.context);

    return now > term ? now : term + 1;
}

/* Replaces the term of a new candidate, which libraft has increased by 1. */
static void choose_term(struct tide__group *group, const struct raft_update *update,
                        uint64_t term_before)
{
    struct raft *raft = group->libraft;

    if (raft->state != RAFT_CANDIDATE || raft->voted_for != raft->id ||
        raft->current_term != term_before + 1)
        return;
    raft->current_term = tide__libraft_next_term(group, term_before);
    for (unsigned i = 0; i < update->messages.n; i++) {
        struct raft_message *message = &update->messages.batch[i];

        if (message->type == RAFT_REQUEST_VOTE && !message->request_vote.pre_vote)
            message->request_vote.term = raft->current_term;
    }
}

int tide__libraft_step(struct tide__group *group, struct raft_event *event,
                       struct raft_update *update)
{
    struct raft *raft = group->libraft;
    const struct tide__raft_view *before = &group->raft;
    int code;

    if (event->type == RAFT_TIMEOUT)
        code = step_timeout(group, event, update);
    else if (event->type == RAFT_RECEIVE && event->receive.message->type == RAFT_REQUEST_VOTE &&
             event->receive.message->server_id != raft->id &&
             tide__patch_enabled(group, TIDE__PATCH_ROLE))
        code = step_vote(group, event, update);
    else if (event->type == RAFT_RECEIVE && event->receive.message->type == RAFT_APPEND_ENTRIES)
        code = step_append(raft, event, update);
    else if (event->type == RAFT_RECEIVE &&
             event->receive.message->type == RAFT_APPEND_ENTRIES_RESULT)
        code = step_result(raft, event, update);
    else
        code = raft_step(raft, event, update);
    if (tide__patch_enabled(group, TIDE__PATCH_COMMIT) && raft->commit_index < before->commit_index)
        raft->commit_index = before->commit_index;
    if (code == 0 && (update->flags & (RAFT_UPDATE_CURRENT_TERM)) != 0)
        choose_term(group, update, before->current_term);
    update_view(group);
    return code;
}
