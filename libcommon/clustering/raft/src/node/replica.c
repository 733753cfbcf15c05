/* Runs a group on its loop thread: provides the hooks of its core, processes what other threads
 * have submitted, and closes the group and opens it again after failures. */
#include "node_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <time.h>

#define REOPEN_MS 200

TIDE_COUNTER(restarts_total, "tide_raft_group_restarts_total", "",
             "Raft groups reopened after a failed write or a failed checkpoint fetch.");
TIDE_COUNTER(elections_total, "tide_raft_elections_won_total", "",
             "Elections won by replicas on this node.");
TIDE_GAUGE(leaders, "tide_raft_leaders", "", "Groups that this node leads.");
TIDE_COUNTER(fetches_total, "tide_raft_checkpoint_fetches_total", "",
             "Checkpoint fetches from other replicas.");
TIDE_COUNTER(fetch_failures_total, "tide_raft_checkpoint_fetch_failures_total", "",
             "Failed checkpoint fetches from other replicas.");
TIDE_COUNTER(reads_total, "tide_raft_reads_total", "", "Linearizable reads requested.");
TIDE_COUNTER(read_failures_total, "tide_raft_read_failures_total", "",
             "Linearizable reads that failed because this replica was not the leader or no quorum "
             "responded.");
TIDE_COUNTER(read_rounds_total, "tide_raft_read_rounds_total", "",
             "ReadIndex rounds. One round confirms all pending reads of a group.");

/* ---- Sizes of entries in the log ---- */

void tide__sizes_add(struct tide_raft_group *group, uint64_t index, size_t bytes)
{
    size_t live = group->sizes_count - group->sizes_front;

    if (live == 0)
        group->sizes_first = index;
    if (group->sizes_front > 0 && live <= group->sizes_count / 2) {
        memmove(group->sizes, group->sizes + group->sizes_front, live * sizeof(*group->sizes));
        group->sizes_front = 0;
        group->sizes_count = live;
    }
    if (tide_mem_grow((void **)&group->sizes, &group->sizes_capacity, group->sizes_count + 1,
                      sizeof(*group->sizes)) != TIDE_OK)
        return; /* Only the statistic will be wrong. */
    group->sizes[group->sizes_count++] = (uint32_t)bytes;
    atomic_fetch_add_explicit(&group->log_bytes, (uint32_t)bytes, memory_order_relaxed);
}

/* Updates the sizes after a checkpoint at index. Entries from keep on stay in the log. */
static void sizes_drop(struct tide_raft_group *group, uint64_t index, uint64_t keep)
{
    uint64_t from =
        group->counted_from > group->sizes_first ? group->counted_from : group->sizes_first;
    uint64_t end = group->sizes_first + (group->sizes_count - group->sizes_front);
    uint64_t bytes = 0;

    for (uint64_t i = from; i <= index && i < end; i++)
        bytes += group->sizes[group->sizes_front + (size_t)(i - group->sizes_first)];
    if (group->counted_from <= index)
        group->counted_from = index + 1;
    while (group->sizes_front < group->sizes_count && group->sizes_first < keep) {
        group->sizes_front++;
        group->sizes_first++;
    }
    atomic_fetch_sub_explicit(&group->log_bytes, bytes, memory_order_relaxed);
}

/* Returns how many entries before index to keep when a checkpoint is taken. */
static uint64_t trailing(const struct tide_raft_group *group, uint64_t index)
{
    uint64_t end = group->sizes_first + (group->sizes_count - group->sizes_front);
    uint64_t first = index + 1, bytes = 0, needed;
    struct tide__members members;

    tide__group_members(group->core, &members);
    if (members.count < 2 || index >= end)
        return 0;
    needed = tide__group_first_needed_index(group->core);
    while (first > group->sizes_first && first - 1 > atomic_load(&group->expired_index)) {
        bytes += group->sizes[group->sizes_front + (size_t)(first - 1 - group->sizes_first)];
        if (bytes > (first > needed ? tide_knobs.raft_trailing_bytes_max
                                    : tide_knobs.raft_trailing_bytes_min))
            break;
        first--;
    }
    return index + 1 - first;
}

/* ---- Hooks of a group ---- */

void tide__replica_persist(void *context, struct tide__op *op)
{
    struct tide_raft_group *group = context;
    struct tide__loop *loop = group->loop;

    op->seq = ++loop->seq;
    op->next = NULL;
    *loop->out_next = op;
    loop->out_next = &op->next;
    group->ops_in_flight++;
    loop->unsynced_bytes += tide__op_bytes(op);
}

static void hook_send(void *context, const struct tide__message *message, uint64_t after_seq)
{
    struct tide_raft_group *group = context;
    struct tide__message sent = *message;

    if (message->to == group->replica)
        return;
    sent.disk_full = message->type == TIDE__APPEND_RESULT &&
                     atomic_load_explicit(&group->node->disk_full, memory_order_relaxed);
    tide__outbox_send(group->loop, group->id, &sent, after_seq);
}

static void readers_close(struct tide_raft_group *group)
{
    tide__wal_reader_close(group->node->wal, group->reader);
    tide__wal_reader_close(group->node->wal, group->peer_reader);
    group->reader = NULL;
    group->peer_reader = NULL;
}

static enum tide_err load_with(struct tide_raft_group *group, struct tide__db_reader **reader,
                               uint64_t index, struct tide__entry *out, struct tide_diag *diag)
{
    struct tide_raft_node *node = group->node;
    enum tide_err err = TIDE_END;

    for (int attempt = 0; err == TIDE_END && attempt < 2; attempt++) {
        /* A reader sees only entries that existed when it was opened, so a second attempt uses a
         * new one. */
        if (*reader == NULL || attempt > 0 || tide__db_reader_index(*reader) != index) {
            tide__wal_reader_close(node->wal, *reader);
            *reader = NULL;
            err = tide__wal_reader_open(node->wal, group->generation, group->id, index, reader);
            if (err != TIDE_OK)
                return err;
        }
        err = tide__db_reader_next(*reader, out, diag);
    }
    return err;
}

static enum tide_err hook_load(void *context, uint64_t index, struct tide__entry *out)
{
    struct tide_raft_group *group = context;
    bool for_peer = index <= group->applied;
    struct tide_diag diag = {""};
    enum tide_err err =
        load_with(group, for_peer ? &group->peer_reader : &group->reader, index, out, &diag);

    group->peer_reader_used = group->peer_reader_used || for_peer;
    /* A checkpoint has removed the entry. The core will learn of it next. */
    if (err == TIDE_END && for_peer)
        return TIDE_ERR_NOT_FOUND;
    if (err == TIDE_END) {
        tide_diag_set(&diag, "raft log: group %u: entry %llu is missing", (unsigned)group->id,
                      (unsigned long long)index);
        err = TIDE_ERR_CORRUPT;
    }
    if (err != TIDE_OK) {
        TIDE_CODE_PROBE("raft: an entry cannot be read");
        tide_log(TIDE_LOG_ERROR, "raft", "failed to read a Raft log entry", "group=%u error=%s",
                 (unsigned)group->id, diag.text);
        tide_diag_set(group->diag, "%s", diag.text);
    }
    return err;
}

static bool hook_yields(void *context)
{
    const struct tide_raft_group *group = context;
    const uint64_t turn_ms = atomic_load_explicit(&group->loop->turn_ms, memory_order_relaxed);

    return tide__now_ms() > turn_ms + tide_knobs.raft_apply_turn_ms;
}

static void hook_fetch(void *context, struct tide__snapshot *snapshot)
{
    struct tide_raft_group *group = context;
    struct tide__group_status status;

    tide__group_status(group->core, &status);
    group->fetching_snapshot = snapshot;
    atomic_store_explicit(&group->fetching, true, memory_order_relaxed);
    group->ticket++;
    tide_metric_add(&fetches_total, 1);
    TIDE_CODE_PROBE("raft: a replica fetches a checkpoint");
    tide_log(TIDE_LOG_INFO, "raft", "fetching a checkpoint: this replica is too far behind",
             "group=%u index=%llu from=%llu", (unsigned)group->id,
             (unsigned long long)snapshot->index, (unsigned long long)status.leader);
    TIDE_ASSERT(group->app.fetch != NULL);
    group->app.fetch(group->app.context, group->ticket, status.leader, snapshot->index,
                     tide_buf_view(&snapshot->descriptor));
}

static enum tide_err restore(struct tide_raft_group *group, const struct tide__snapshot *snapshot)
{
    struct tide_diag diag = {""};
    enum tide_err err = group->app.restore(group->app.context, snapshot->index,
                                           tide_buf_view(&snapshot->descriptor), &diag);

    if (err != TIDE_OK) {
        tide_log(TIDE_LOG_ERROR, "raft", "failed to restore a checkpoint",
                 "group=%u index=%llu error=%s", (unsigned)group->id,
                 (unsigned long long)snapshot->index, diag.text);
        return err;
    }
    group->applied = snapshot->index;
    group->applied_term = snapshot->term;
    group->sizes_front = group->sizes_count = 0;
    group->counted_from = snapshot->index + 1;
    atomic_store_explicit(&group->log_bytes, 0, memory_order_relaxed);
    return TIDE_OK;
}

static enum tide_err hook_restore(void *context, struct tide__snapshot *snapshot)
{
    struct tide_raft_group *group = context;

    tide__proposals_fail_after(group, 0, TIDE_ERR_UNAVAILABLE);
    group->applied_some = true;
    return restore(group, snapshot);
}

static void reading_done(struct tide_raft_group *group, struct tide__read *read, enum tide_err err)
{
    struct tide__reading *reading = (struct tide__reading *)(void *)read;

    if (err != TIDE_OK)
        tide_metric_add(&read_failures_total, 1);
    reading->done(reading->context, err, group->applied);
    tide_mem_free(reading);
}

/* Returns the result of reads that find the group closed. A single voter can still serve them:
 * nothing is acknowledged while the log is broken, so what it has applied is up to date. */
static enum tide_err closed_read_err(const struct tide_raft_group *group)
{
    return group->alone && group->ready && group->failed == TIDE_OK ? TIDE_OK
                                                                    : TIDE_ERR_UNAVAILABLE;
}

static void hook_read_done(void *context, struct tide__read *read, enum tide_err err)
{
    struct tide_raft_group *group = context;

    reading_done(group, read, group->closes ? closed_read_err(group) : err);
}

static void fail_permanently(struct tide_raft_group *group, enum tide_err err)
{
    pthread_mutex_lock(&group->lock);
    if (group->failed == TIDE_OK)
        group->failed = err;
    pthread_cond_broadcast(&group->changed);
    pthread_mutex_unlock(&group->lock);
}

static void hook_dead(void *context, enum tide_err err, const char *reason)
{
    struct tide_raft_group *group = context;

    tide_log(TIDE_LOG_ERROR, "raft", "Raft group failed", "group=%u error=%s", (unsigned)group->id,
             reason[0] != '\0' ? reason : tide_err_text(err));
    group->dead = true;
    if (err == TIDE_ERR_CORRUPT)
        fail_permanently(group, err);
}

/* ---- Closing and opening ---- */

static struct tide__read *reads_take(struct tide_raft_group *group)
{
    struct tide__read *reads;

    pthread_mutex_lock(&group->lock);
    reads = group->reads;
    group->reads = NULL;
    pthread_mutex_unlock(&group->lock);
    return reads;
}

static void reads_end(struct tide_raft_group *group, struct tide__read *reads, enum tide_err err)
{
    while (reads != NULL) {
        struct tide__read *next = reads->next;

        reading_done(group, reads, err);
        reads = next;
    }
}

void tide__replica_fail_all(struct tide_raft_group *group, enum tide_err err)
{
    tide__proposals_fail_after(group, 0, err);
    tide__proposals_refuse(group, err);
    reads_end(group, reads_take(group), closed_read_err(group));
    if (group->checkpoint != NULL)
        tide__loop_call_end(group->loop, group->checkpoint, err);
    group->checkpoint = NULL;
}

static void notify_leadership(struct tide_raft_group *group, bool leads, uint64_t term,
                              uint64_t leader)
{
    if (group->announced.leads == leads && group->announced.term == term &&
        group->announced.leader == leader)
        return;
    tide_metric_add(&leaders, (int64_t)leads - (int64_t)group->announced.leads);
    group->announced.leads = leads;
    group->announced.term = term;
    group->announced.leader = leader;
    atomic_store_explicit(&group->leads, leads, memory_order_relaxed);
    atomic_store_explicit(&group->leader, leader, memory_order_relaxed);
    if (group->app.leadership != NULL)
        group->app.leadership(group->app.context, leads, term, leader);
}

void tide__replica_close(struct tide_raft_group *group, enum tide_err err)
{
    const struct tide__group_status closed = {.quiescent = false};

    if (group->core != NULL) {
        struct tide__members members;
        const struct tide__member *own;

        tide__group_members(group->core, &members);
        own = tide__members_find(&members, group->replica);
        group->alone =
            own != NULL && own->role == TIDE__ROLE_VOTER && tide__members_voters(&members) == 1;
    }
    readers_close(group);
    group->closes = true;
    tide__group_close(group->core);
    group->closes = false;
    group->core = NULL;
    group->heard_ms = 0;
    tide__quiesce_update(group, &closed);
    group->has_work = false;
    group->ticket++; /* The result of a fetch in progress will be ignored. */
    tide__snapshot_unref(group->fetching_snapshot);
    group->fetching_snapshot = NULL;
    atomic_store_explicit(&group->fetching, false, memory_order_relaxed);
    tide__replica_fail_all(group, err);
    notify_leadership(group, false, group->announced.term, 0);
}

void tide__replica_restart(struct tide_raft_group *group)
{
    tide__replica_close(group, TIDE_ERR_UNAVAILABLE);
    group->reopens = true;
    group->retry_ms = tide__now_ms() + REOPEN_MS;
}

/* Excludes the replica from the group. It must be replaced. */
static void abandon_log(struct tide_raft_group *group)
{
    atomic_store_explicit(&group->lost, true, memory_order_relaxed);
    group->reopens = false;
    TIDE_CODE_PROBE("raft: a replica with a damaged log is closed");
    tide__replica_close(group, TIDE_ERR_UNAVAILABLE);
}

void tide__replica_abandon(struct tide_raft_group *group)
{
    fail_permanently(group, TIDE_ERR_CORRUPT);
    abandon_log(group);
}

/* Only for damage that this module has found. The application also abandons healthy replicas, and
 * reports its own reasons. */
static void report_damage(const struct tide_raft_group *group)
{
    tide_log(
        TIDE_LOG_ERROR, "raft",
        "closed a replica that must be replaced: its log is damaged or conflicts with its leader's",
        "group=%u replica=%u", (unsigned)group->id, (unsigned)(uint32_t)group->replica);
}

static void after_death(struct tide_raft_group *group)
{
    enum tide_err failed = group->failed; /* Only this thread sets it. */

    if (failed == TIDE_OK) {
        tide__replica_restart(group);
    } else if (failed == TIDE_ERR_CORRUPT) {
        report_damage(group);
        abandon_log(group);
    } else {
        tide__replica_close(group, failed);
    }
}

static void group_ready(struct tide_raft_group *group)
{
    pthread_mutex_lock(&group->lock);
    group->ready = true;
    pthread_cond_broadcast(&group->changed);
    pthread_mutex_unlock(&group->lock);
}

/* Gives up leadership after stopping before an entry, because other replicas may be able to
 * continue. Also ends all waiting for this replica. */
static void abstain(struct tide_raft_group *group)
{
    group->abstains = true;
    tide__group_abstain(group->core, tide__now_ms());
    tide__proposals_fail_after(group, 0, TIDE_ERR_UNAVAILABLE);
    group_ready(group);
}

void tide__replica_note_leader_commit(struct tide_raft_group *group,
                                      const struct tide__message *message)
{
    const uint64_t now_ms = tide__now_ms();
    struct tide__group_status status;

    if (message->type != TIDE__APPEND || group->core == NULL || group->heard_ms != 0 ||
        !tide__loop_is_fresh(group->loop, now_ms))
        return;
    tide__group_status(group->core, &status);
    if (message->term != status.term)
        return;
    group->heard_commit = message->commit;
    group->heard_ms = now_ms;
}

static void count_read_rounds(struct tide_raft_group *group,
                              const struct tide__group_status *status)
{
    if (status->read_rounds == group->read_rounds)
        return;
    tide_metric_add(&read_rounds_total, (int64_t)(status->read_rounds - group->read_rounds));
    group->read_rounds = status->read_rounds;
}

void tide__replica_after_read_step(struct tide_raft_group *group)
{
    struct tide__group_status status;

    tide__group_status(group->core, &status);
    count_read_rounds(group, &status);
    if (status.reading) /* Ticks repeat the requests, and end reads that take too long. */
        tide__quiesce_need_ticks(group);
}

void tide__replica_after_step(struct tide_raft_group *group)
{
    const bool stopped = atomic_load_explicit(&group->stopped_index, memory_order_relaxed) != 0;
    struct tide__group_status status;

    if (group->core == NULL)
        return;
    if (stopped && !group->abstains)
        abstain(group);
    tide__group_status(group->core, &status);
    atomic_store_explicit(&group->term, status.term, memory_order_relaxed);
    atomic_store_explicit(&group->last_index, status.last_index, memory_order_relaxed);
    atomic_store_explicit(&group->commit_index, status.commit_index, memory_order_relaxed);
    atomic_store_explicit(&group->applied_index, group->applied, memory_order_relaxed);
    atomic_store_explicit(&group->checkpoint_index, status.snapshot_index, memory_order_relaxed);
    atomic_store_explicit(&group->quorum_is_full, tide__group_quorum_is_full(group->core),
                          memory_order_relaxed);
    group->has_work = group->applied < status.commit_index &&
                      group->applied < status.stored_index && !status.installing && !group->dead &&
                      !stopped && !group->starved;
    /* Another leader decides about entries that are not committed yet. Nor do proposers wait for
     * the end of a pause or a fault, which may never come. */
    if (status.state != TIDE__LEADER) {
        const bool waits =
            group->starved || tide_raft_fault_is_active(tide_raft_node_fault(group->node));

        tide__proposals_fail_after(group, waits ? group->applied : status.commit_index,
                                   TIDE_ERR_UNAVAILABLE);
    }
    if (group->applied_some) {
        group->applied_some = false;
        if (group->app.applied != NULL)
            group->app.applied(group->app.context, group->applied);
    }
    if (!group->has_work && group->reader != NULL) {
        tide__wal_reader_close(group->node->wal, group->reader);
        group->reader = NULL;
    }
    count_read_rounds(group, &status);
    if (status.state == TIDE__LEADER && status.term != group->elected_term) {
        group->elected_term = status.term;
        tide_metric_add(&elections_total, 1);
    }
    /* The current term may not be stored yet. If the log fails, a leader of a lower term can
     * follow, which those who know the higher one would ignore. */
    notify_leadership(group, status.state == TIDE__LEADER && group->applied_term == status.term,
                      group->applied_term > group->announced.term ? group->applied_term
                                                                  : group->announced.term,
                      status.leader);
    tide__quiesce_update(group, &status);
    if (group->heard_ms != 0 && group->applied >= group->heard_commit) {
        atomic_store_explicit(&group->complete_ms, group->heard_ms, memory_order_relaxed);
        group->heard_ms = 0;
    } else if (group->ready &&
               atomic_load_explicit(&group->complete_ms, memory_order_relaxed) == 0) {
        /* A leader has been complete, but may be deposed by now. So it claims the earliest time. */
        atomic_store_explicit(&group->complete_ms, 1, memory_order_relaxed);
    }
    if (!group->ready && status.state == TIDE__LEADER && group->applied >= group->ready_index)
        group_ready(group);
    if (group->dead)
        after_death(group);
}

static uint64_t hook_wall_ms(void *context)
{
    (void)context;
    return (uint64_t)tide_clock_wall_ms();
}

/* Returns the time in microseconds. Used for round numbers of reads, which must be higher after
 * each restart. They are, unless the clock is set back by more than the lifetime of a process; and
 * even then a response counts only if it has the term of the new leadership. */
static uint64_t realtime_us(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Returns a seed that differs between replicas, so that they do not start elections at the same
 * time. */
static unsigned timer_seed(const struct tide_raft_group *group)
{
    uint64_t mixed = group->replica * 0x9e3779b97f4a7c15u + group->id;

    mixed = (mixed ^ mixed >> 32) * 0xd6e8feb86659fd93u + realtime_us();
    mixed = (mixed ^ mixed >> 32) * 0xd6e8feb86659fd93u;
    return (unsigned)(mixed >> 32);
}

enum tide_err tide__replica_start(struct tide_raft_group *group, const struct tide__stored *stored,
                                  struct tide_diag *diag)
{
    const struct tide_raft_options *node_options = &group->node->options;
    struct tide__group_options options = {
        .hooks = {.context = group,
                  .persist = tide__replica_persist,
                  .send = hook_send,
                  .load = hook_load,
                  .apply = tide__apply_entry,
                  .yields = hook_yields,
                  .fetch = hook_fetch,
                  .restore = hook_restore,
                  .read_done = hook_read_done,
                  .wall_ms = hook_wall_ms,
                  .heard = tide__quiesce_last_contact,
                  .dead = hook_dead},
        .id = group->id,
        .replica = group->replica,
        .patches = TIDE__PATCHES_ALL,
        .seed = timer_seed(group),
        .epoch = group->generation,
        .applied = group->applied,
        .election_timeout_ms = (uint32_t)node_options->election_timeout_ms,
        .read_round = realtime_us(),
    };
    enum tide_err err = TIDE_OK;

    /* Fetched before a restart that interrupted its installation. */
    if (stored->snapshot != NULL && stored->snapshot->index > group->applied)
        err = restore(group, stored->snapshot);
    if (err != TIDE_OK)
        return err;
    if (stored->last < group->applied)
        return tide_diag_err(
            diag, TIDE_ERR_CORRUPT,
            "raft log: group %u: entries up to %llu were applied, but the log ends at %llu",
            (unsigned)group->id, (unsigned long long)group->applied,
            (unsigned long long)stored->last);
    group->dead = false;
    group->reopens = false;
    group->abstains = false;
    group->read_rounds = 0;
    group->applied_term = 0;
    group->diag = diag;
    err = tide__group_open(&options, stored, group->voters.count > 0 ? &group->voters : NULL,
                           tide__now_ms(), &group->core, diag);
    group->diag = NULL;
    if (err == TIDE_OK) {
        struct tide__group_status status;

        tide__group_status(group->core, &status);
        group->ready_index = status.last_index;
        tide__replica_after_step(group);
    }
    return err;
}

void tide__replica_reopen(struct tide_raft_group *group)
{
    struct tide_raft_node *node = group->node;
    struct tide__stored stored = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    group->generation = tide__wal_generation(node->wal);
    err = tide__wal_load(node->wal, group->generation, group->id, TIDE__LOAD_ALL, &stored, &diag);
    if (err == TIDE_OK) {
        tide__stored_begin(&stored, group->first_snapshot);
        err = tide__replica_start(group, &stored, &diag);
        tide__stored_deinit(&stored);
    }
    if (err == TIDE_OK) {
        tide_metric_add(&restarts_total, 1);
        return;
    }
    tide_log(TIDE_LOG_ERROR, "raft", "failed to reopen a Raft group", "group=%u error=%s",
             (unsigned)group->id, diag.text);
    if (err == TIDE_ERR_CORRUPT) {
        report_damage(group);
        tide__replica_abandon(group);
        return;
    }
    if (err == TIDE_ERR_IO)
        tide__wal_fail(node->wal, group->generation);
    group->reopens = true; /* Tries again later. */
    group->retry_ms = tide__now_ms() + REOPEN_MS;
}

void tide__replica_free(struct tide_raft_group *group)
{
    pthread_mutex_destroy(&group->lock);
    pthread_cond_destroy(&group->changed);
    tide__snapshot_unref(group->first_snapshot);
    tide_mem_free(group->waiting);
    tide_mem_free(group->taken);
    tide_mem_free(group->pending);
    tide_mem_free(group->sizes);
    tide_mem_free(group);
}

/* ---- Submissions from other threads ---- */

void tide__replica_start_reads(struct tide_raft_group *group)
{
    struct tide__read *reads = reads_take(group);

    if (reads == NULL)
        return;
    for (const struct tide__read *read = reads; read != NULL; read = read->next)
        tide_metric_add(&reads_total, 1);
    if (group->core != NULL) {
        tide__group_read(group->core, reads, tide__now_ms());
        tide__replica_after_read_step(group);
    } else {
        reads_end(group, reads, closed_read_err(group));
    }
}

static void end_fetch(struct tide_raft_group *group)
{
    struct tide__snapshot *snapshot = group->fetching_snapshot;
    uint64_t ticket;
    enum tide_err err;

    pthread_mutex_lock(&group->lock);
    ticket = group->fetched_ticket;
    err = group->fetched_err;
    group->fetched_ticket = 0;
    pthread_mutex_unlock(&group->lock);
    if (ticket == 0 || ticket != group->ticket || snapshot == NULL || group->core == NULL)
        return;
    group->fetching_snapshot = NULL;
    atomic_store_explicit(&group->fetching, false, memory_order_relaxed);
    if (err == TIDE_OK) {
        tide__group_fetched(group->core, snapshot);
        tide__replica_after_step(group);
        return;
    }
    tide__snapshot_unref(snapshot);
    tide_metric_add(&fetch_failures_total, 1);
    tide_log(TIDE_LOG_WARN, "raft", "failed to fetch a checkpoint; retrying", "group=%u error=%s",
             (unsigned)group->id, tide_err_text(err));
    tide__replica_restart(group);
}

void tide__replica_process_submitted(struct tide_raft_group *group)
{
    end_fetch(group);
    tide__replica_start_reads(group);
    tide__proposals_submit(group);
}

/* ---- Events ---- */

void tide__replica_op_ended(struct tide_raft_group *group, struct tide__op *op)
{
    group->ops_in_flight--;
    /* A failed operation ends the generation of the log, which closes the group anyway. */
    if (op->err == TIDE_OK && group->core != NULL && op->epoch == group->generation) {
        struct tide__call *checkpoint = op->kind == TIDE__OP_SNAPSHOT ? group->checkpoint : NULL;

        tide__group_persisted(group->core, op, tide__now_ms());
        if (op->kind == TIDE__OP_SNAPSHOT) {
            group->checkpoint = NULL;
            sizes_drop(group, op->snapshot->index, op->keep);
        }
        tide__replica_after_step(group);
        if (checkpoint != NULL) /* Comes last, because the caller may then read the statistics. */
            tide__loop_call_end(group->loop, checkpoint, TIDE_OK);
    }
}

void tide__replica_tick(struct tide_raft_group *group, bool beat)
{
    if (group->peer_reader != NULL && !group->peer_reader_used) {
        tide__wal_reader_close(group->node->wal, group->peer_reader);
        group->peer_reader = NULL;
    }
    group->peer_reader_used = false;
    if (group->core == NULL) {
        if (group->reopens && group->ops_in_flight == 0 && !group->destroyed &&
            tide__now_ms() >= group->retry_ms &&
            atomic_load_explicit(&group->node->write_err, memory_order_relaxed) == TIDE_OK)
            tide__replica_reopen(group);
        return;
    }
    /* All leaders tick at the same time, so that their heartbeats to a node share a frame. */
    if (group->announced.leader == group->replica && !beat) {
        tide__group_read(group->core, NULL, tide__now_ms()); /* A read may ask more voters now. */
        return;
    }
    group->starved = false; /* Memory may be available again. */
    tide__group_tick(group->core, tide__now_ms());
    tide__replica_after_step(group);
}

uint64_t tide__replica_housekeeping(struct tide_raft_group *group)
{
    struct tide__group_status status;
    struct tide__members members;
    uint64_t lag = 0;

    if (group->core == NULL || !group->announced.leads || group->idles)
        return 0;
    tide__group_status(group->core, &status);
    tide__group_members(group->core, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        uint64_t match = tide__group_match(group->core, members.list[i].id);

        if (members.list[i].id != group->replica && status.last_index - match > lag)
            lag = status.last_index - match;
    }
    return lag;
}

/* Gets the replicas that could lead instead of this one. Returns their number, or 0 if the other
 * voters are no quorum. */
static uint32_t find_successors(const struct tide_raft_group *group, bool is_full,
                                uint64_t out[TIDE_RAFT_MEMBERS_MAX])
{
    /* Behind a slow link, all other members seem to lag. */
    const bool ignores_lag = tide_raft_node_fault(group->node) == TIDE_RAFT_FAULT_NETWORK_SLOW;
    struct tide_raft_members members;
    uint32_t voters = 0, working = 0, count = 0;

    tide__replica_members(group, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const struct tide_raft_member *member = &members.list[i];

        if (member->role != TIDE_RAFT_VOTER)
            continue;
        voters++;
        if (member->replica == group->replica || !member->recent ||
            (member->lagging && !ignores_lag))
            continue;
        working++;
        if (!tide__watchdog_is_unhealthy(group->node, member->replica))
            out[count++] = member->replica;
    }
    /* A successor needs a quorum of votes, and a faulty disk may never store this node's. */
    return working + is_full > voters / 2 ? count : 0;
}

void tide__replica_resign(struct tide_raft_group *group, uint32_t attempt)
{
    const bool full = atomic_load_explicit(&group->node->disk_full, memory_order_relaxed);
    const uint64_t term = atomic_load_explicit(&group->term, memory_order_relaxed);
    uint64_t successors[TIDE_RAFT_MEMBERS_MAX];
    uint32_t count;

    /* Not announced.leads: the disk may have stalled before the first entry of the term. */
    if (group->announced.leader != group->replica)
        return;
    if (attempt == 0)
        group->resign_term = 0;
    count = find_successors(group, full, successors);
    if (count == 0)
        return;
    /* A transfer must end within an election timeout, which a very slow node may never manage. It
     * is refused while another one is in progress. */
    if (!full && group->resign_term == term) {
        tide_log(TIDE_LOG_INFO, "raft",
                 "stepping down: this node is unhealthy and failed to transfer leadership",
                 "group=%u", (unsigned)group->id);
        tide__group_step_down(group->core, tide__now_ms());
    } else if (tide__group_transfer(group->core, successors[(group->id + attempt) % count],
                                    tide__now_ms()) == TIDE_OK) {
        TIDE_CODE_PROBE("raft: an unhealthy leader hands over");
        group->resign_term = term;
        tide_log(TIDE_LOG_INFO, "raft",
                 full ? "transferring leadership: this node has no disk space"
                      : "transferring leadership: this node is unhealthy",
                 "group=%u", (unsigned)group->id);
    }
    tide__replica_after_step(group);
}

enum tide_err tide__replica_checkpoint(struct tide_raft_group *group, struct tide__call *call)
{
    enum tide_err err;

    /* A stopped replica may have applied a part of the entry at which it stopped. */
    if (group->core == NULL ||
        atomic_load_explicit(&group->stopped_index, memory_order_relaxed) != 0)
        return TIDE_ERR_UNAVAILABLE;
    if (group->checkpoint != NULL)
        return TIDE_ERR_BUSY;
    err = tide__group_snapshot(group->core, call->index, call->descriptor,
                               trailing(group, call->index));
    if (err == TIDE_OK)
        group->checkpoint = call; /* Ends when the checkpoint is durable. */
    return err;
}

void tide__replica_members(const struct tide_raft_group *group, struct tide_raft_members *out)
{
    struct tide__group_status status;
    struct tide__members members;

    memset(out, 0, sizeof(*out));
    if (group->core == NULL)
        return;
    tide__group_status(group->core, &status);
    tide__group_members(group->core, &members);
    out->count = members.count;
    out->settled = !status.changing;
    for (uint32_t i = 0; i < members.count; i++) {
        const struct tide__member *member = &members.list[i];

        out->list[i] = (struct tide_raft_member){
            .replica = member->id,
            .role = member->role == TIDE__ROLE_VOTER ? TIDE_RAFT_VOTER : TIDE_RAFT_LEARNER,
            .match_index = tide__group_match(group->core, member->id),
            .recent =
                status.state == TIDE__LEADER && tide__group_has_contact(group->core, member->id),
            .lagging = tide__group_is_lagging(group->core, member->id)};
    }
}

enum tide_err tide__replica_change(struct tide_raft_group *group, const struct tide__call *call)
{
    struct tide__group_status status;
    enum tide_err err = TIDE_ERR_INVALID;
    uint64_t now = tide__now_ms();

    if (group->core == NULL)
        return TIDE_ERR_UNAVAILABLE;
    tide__group_status(group->core, &status);
    if (status.state != TIDE__LEADER)
        return TIDE_ERR_NOT_LEADER;
    switch (call->change) {
    case TIDE_RAFT_ADD:
        err = tide__group_change(group->core, call->replica, TIDE__ADD_STANDBY, call->voters_min,
                                 now);
        break;
    case TIDE_RAFT_PROMOTE:
        err = tide__group_promote(group->core, call->replica, call->voters_min, now);
        break;
    case TIDE_RAFT_REMOVE:
        err = tide__group_change(group->core, call->replica, TIDE__REMOVE, call->voters_min, now);
        break;
    case TIDE_RAFT_TRANSFER:
        /* An unhealthy node would ignore the transfer, and writes would wait until it fails. */
        if (tide__watchdog_is_unhealthy(group->node, call->replica))
            return TIDE_ERR_UNAVAILABLE;
        err = tide__group_transfer(group->core, call->replica, now);
        break;
    }
    tide__replica_after_step(group);
    return err;
}
