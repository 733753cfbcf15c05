/* Linearizable reads without writing to the log (ReadIndex: Ongaro 2014, section 6.4). A leader
 * notes its commit index and asks the voters for their terms. If a majority still has the leader's
 * term, no other leader was elected before the reads arrived, so everything committed by then is
 * known here. The reads are served when that is applied. Responses count only for their round.
 * Round numbers are never reused, not even after a restart, so a late response proves nothing. A
 * round asks the members that were current when it began: every leader elected before that had a
 * majority which overlaps theirs. Reads that arrive during a round wait for the next one.
 *
 * Another replica asks the voters for their last index, too (quorum reads: Charapko, Ailijiang and
 * Demirbas 2019). What was committed before is in the logs of a majority, which overlaps the one
 * that responds, so it comes no later than the highest of these indexes. The reads are served when
 * that is applied here. This needs no response of the leader. The majorities overlap if the members
 * are the same or differ by one. If there was a second change, a voter of the first one has the
 * entry of that change in its log. This replica then applies the entry, notices that its members
 * have changed, and fails the read.
 *
 * Any majority will do, so most rounds ask only one (thrifty rounds: Moraru, Andersen and Kaminsky
 * 2013). Once a second a round asks all voters, and the next ones ask those who responded first. If
 * they are late, the others are asked, too. A replica that has entries to apply asks all, because
 * the request makes the leader tell it when these are committed. This choice decides only how long
 * a read takes, never what it sees. */
#include "libraft_patches_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"

#define RESEND_MS 100

static void finish_reads(struct tide__group *group, struct tide__read **list, enum tide_err err)
{
    while (*list != NULL) {
        struct tide__read *read = *list;

        *list = read->next;
        read->next = NULL;
        group->hooks.read_done(group->hooks.context, read, err);
    }
}

static void append(struct tide__read **list, struct tide__read *more)
{
    while (*list != NULL)
        list = &(*list)->next;
    *list = more;
}

void tide__reads_fail(struct tide__group *group, enum tide_err err)
{
    struct tide__reads *reads = &group->reads;

    finish_reads(group, &reads->waiting, err);
    finish_reads(group, &reads->confirming, err);
    finish_reads(group, &reads->confirmed, err);
}

static void expire(struct tide__group *group, struct tide__read **list)
{
    while (*list != NULL) {
        struct tide__read *read = *list;

        if (group->now_ms < read->until_ms) {
            list = &read->next;
            continue;
        }
        *list = read->next;
        read->next = NULL;
        group->hooks.read_done(group->hooks.context, read, TIDE_ERR_UNAVAILABLE);
    }
}

/* Sends the request of the round to the voters that are fast, or to those that are not. */
static void ask(struct tide__group *group, bool fast)
{
    struct tide__reads *reads = &group->reads;

    for (uint32_t i = 0; i < reads->members.count; i++) {
        struct tide__message message = {.type = TIDE__READ_REQUEST,
                                        .from = group->raft.id,
                                        .to = reads->members.list[i].id,
                                        .term = reads->term,
                                        .round = reads->round,
                                        .with_index = !reads->leads};

        if (reads->members.list[i].role == TIDE__ROLE_VOTER && !reads->answered[i] &&
            reads->is_fast[i] == fast)
            group->hooks.send(group->hooks.context, &message, 0);
    }
}

static void send_requests(struct tide__group *group)
{
    group->reads.sent_ms = group->now_ms;
    ask(group, true);
    if (!group->reads.is_thrifty)
        ask(group, false);
}

/* Makes a thrifty round one that asks all voters. */
static void ask_the_others(struct tide__group *group)
{
    group->reads.is_thrifty = false;
    ask(group, false);
}

static bool may_be_thrifty(const struct tide__group *group)
{
    const struct tide__reads *reads = &group->reads;

    return group->now_ms < reads->thrifty_until_ms &&
           (reads->leads || group->applied >= group->raft.last_index);
}

/* Remembers the voters that have won the round, unless those of an earlier one still count. */
static void note_fast_voters(struct tide__group *group)
{
    struct tide__reads *reads = &group->reads;

    if (reads->is_thrifty || group->now_ms < reads->thrifty_until_ms ||
        !tide__patch_enabled(group, TIDE__PATCH_READ_THRIFTY))
        return;
    memcpy(reads->is_fast, reads->answered, sizeof(reads->is_fast));
    reads->thrifty_until_ms = group->now_ms + tide_knobs.raft_thrifty_ms;
}

/* Returns whether the members are still those that the read's round has asked. Before they were
 * committed, another change may have replaced them at the same index. */
static bool members_same(const struct tide__group *group, const struct tide__read *read)
{
    return read->members_index == group->raft.conf_index &&
           (read->members_term == 0 ||
            read->members_term == tide__group_term_of(group, read->members_index));
}

static void round_start(struct tide__group *group)
{
    struct tide__reads *reads = &group->reads;
    const uint64_t known =
        group->raft.state == RAFT_LEADER ? group->raft.commit_index : group->raft.last_index;

    reads->confirming = reads->waiting;
    reads->waiting = NULL;
    reads->round++;
    reads->rounds++;
    reads->term = group->raft.current_term;
    reads->leads = group->raft.state == RAFT_LEADER;
    if (reads->members_index != group->raft.conf_index)
        reads->thrifty_until_ms = 0;
    reads->members_index = group->raft.conf_index;
    reads->is_thrifty = may_be_thrifty(group);
    tide__group_members(group, &reads->members);
    for (uint32_t i = 0; i < reads->members.count; i++)
        reads->answered[i] = reads->members.list[i].id == group->raft.id;
    for (struct tide__read *read = reads->confirming; read != NULL; read = read->next) {
        read->index = known;
        read->members_index = group->raft.conf_index;
        read->members_term = tide__group_term_of(group, group->raft.uncommitted_conf_index);
    }
    send_requests(group);
}

static bool round_is_won(const struct tide__group *group)
{
    const struct tide__reads *reads = &group->reads;
    uint32_t answers = 0;

    if (!tide__patch_enabled(group, TIDE__PATCH_READ_ROUND))
        return true;
    for (uint32_t i = 0; i < reads->members.count; i++)
        answers += reads->members.list[i].role == TIDE__ROLE_VOTER && reads->answered[i];
    return answers > tide__members_voters(&reads->members) / 2;
}

static bool may_start(const struct tide__group *group)
{
    return group->raft.state != RAFT_LEADER || !tide__patch_enabled(group, TIDE__PATCH_READ_TERM) ||
           tide__group_term_of(group, group->raft.commit_index) == group->raft.current_term;
}

static void answer_applied(struct tide__group *group)
{
    struct tide__reads *reads = &group->reads;
    struct tide__read **list = &reads->confirmed;
    uint64_t applied =
        group->applied > group->applied_at_open ? group->applied : group->applied_at_open;
    /* If the application cannot continue, respond with what it has. A leader acknowledges only what
     * it has applied, and entries acknowledged by earlier leaders come before its first own
     * entry. */
    const bool all = reads->leads && group->stalled &&
                     tide__group_term_of(group, applied) == group->raft.current_term;

    while (*list != NULL) {
        struct tide__read *read = *list;
        const bool same = reads->leads || members_same(group, read) ||
                          !tide__patch_enabled(group, TIDE__PATCH_READ_MEMBERS);

        if ((!all || read->needs_all_committed) && read->index > applied) {
            list = &read->next;
            continue;
        }
        *list = read->next;
        read->next = NULL;
        group->hooks.read_done(group->hooks.context, read, same ? TIDE_OK : TIDE_ERR_UNAVAILABLE);
    }
}

void tide__reads_work(struct tide__group *group, bool tick)
{
    struct tide__reads *reads = &group->reads;

    if (!tide__reads_pending(group))
        return;
    /* In another term this replica may lead, or the highest index may belong to an entry that was
     * replaced. */
    if (group->dead || ((reads->confirming != NULL || reads->confirmed != NULL) &&
                        (reads->term != group->raft.current_term ||
                         reads->leads != (group->raft.state == RAFT_LEADER)))) {
        TIDE_CODE_PROBE("read: the term changes during a confirmation");
        tide__reads_fail(group, TIDE_ERR_UNAVAILABLE);
        return;
    }
    if (tick) {
        expire(group, &reads->waiting);
        expire(group, &reads->confirming);
        expire(group, &reads->confirmed);
        if (reads->confirming != NULL && !reads->is_thrifty &&
            group->now_ms - reads->sent_ms >= RESEND_MS) {
            TIDE_CODE_PROBE("read: a confirmation is requested again");
            send_requests(group);
        }
    }
    for (;;) {
        if (reads->confirming == NULL && reads->waiting != NULL && may_start(group))
            round_start(group);
        if (reads->confirming == NULL || !round_is_won(group))
            break;
        note_fast_voters(group);
        append(&reads->confirmed, reads->confirming);
        reads->confirming = NULL;
    }
    if (reads->confirming != NULL && reads->is_thrifty &&
        group->now_ms - reads->sent_ms >= tide_knobs.raft_thrifty_wait_ms) {
        TIDE_CODE_PROBE("read: the fastest voters are late");
        reads->thrifty_until_ms = 0;
        ask_the_others(group);
    }
    answer_applied(group);
}

void tide__reads_receive(struct tide__group *group, const struct tide__message *message)
{
    struct tide__reads *reads = &group->reads;
    struct tide__message answer = {.type = TIDE__READ_RESPONSE,
                                   .from = group->raft.id,
                                   .to = message->from,
                                   .term = group->raft.current_term,
                                   .round = message->round,
                                   .with_index = message->with_index,
                                   .log_index = group->raft.last_index};

    if (message->type == TIDE__READ_REQUEST) {
        /* No need to wait until the term is durable: a higher term can only refuse. */
        group->hooks.send(group->hooks.context, &answer, 0);
        if (message->with_index && group->raft.state == RAFT_LEADER) {
            tide__group_peer(group, message->from)->read_index = answer.log_index;
            tide__patch_send_commit(group);
        }
        return;
    }
    if (reads->confirming == NULL || message->round != reads->round ||
        (reads->leads ? message->term != reads->term : !message->with_index))
        return;
    for (struct tide__read *read = reads->confirming; !reads->leads && read != NULL;
         read = read->next)
        if (read->index < message->log_index) {
            TIDE_CODE_PROBE("read: a follower has to catch up");
            read->index = message->log_index;
        }
    for (uint32_t i = 0; i < reads->members.count; i++)
        if (reads->members.list[i].id == message->from)
            reads->answered[i] = true;
    if (reads->is_thrifty && !reads->leads && message->log_index > group->applied &&
        message->from != group->raft.leader) {
        TIDE_CODE_PROBE("read: a thrifty round needs the leader");
        ask_the_others(group);
    }
    tide__reads_work(group, false);
}

void tide__group_read(struct tide__group *group, struct tide__read *list, uint64_t now_ms)
{
    group->now_ms = now_ms;
    while (list != NULL) {
        struct tide__read *read = list;

        list = read->next;
        read->next = NULL;
        if (!group->dead && (group->raft.state == RAFT_LEADER ||
                             (read->anywhere && group->raft.configuration.n > 0)))
            append(&group->reads.waiting, read);
        else
            group->hooks.read_done(group->hooks.context, read, TIDE_ERR_NOT_LEADER);
    }
    tide__reads_work(group, false);
}
