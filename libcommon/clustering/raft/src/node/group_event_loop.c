/* A loop thread repeats these steps: calls from other threads, messages from other nodes, new
 * proposals, completed operations, ticks, and a part of each group's backlog. Proposals come before
 * completed operations, because those lead to applying entries: so the log already has its next
 * batch, and other nodes have their messages, while the application works.
 *
 * Waking a thread costs more CPU time than all else that the confirmation of a read takes. So a
 * thread that starts reads or receives their messages borrows a loop that sleeps, and does these
 * steps itself. They change neither the log nor the term, and apply nothing. If the loop's thread
 * wakes meanwhile, it waits. If it is awake already, it gets the work as usual.
 *
 * Queries run at a lower priority, so on a busy machine one may hold the loop for long. Writes must
 * not wait for that. So a thread that starts reads borrows no loop that has written lately. */
#include "node_private.h"

#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#define TICK_MS 20
/* Longest time that the thread sleeps if all groups are quiescent. */
#define IDLE_MS_MAX 200
#define DISK_CHECK_MS 200
#define HOUSEKEEPING_MS 1000
/* A node whose disk gets full transfers leadership away at the next housekeeping, and tries again
 * after this many rounds. */
#define TRANSFER_EVERY 5
/* The same after a gray failure. It is more urgent, because writes wait instead of failing. */
#define FAULT_TRANSFER_EVERY 2
/* Limit for received messages that wait for a loop. Further ones are dropped; their senders repeat
 * them. */
#define RECEIVED_BYTES_MAX ((size_t)64 << 20)

/* Limit for received entries that are not durable yet. Further ones are dropped; the leader repeats
 * them. Reached when the disk stalls. */
#define UNSYNCED_BYTES_MAX ((uint64_t)128 << 20)
/* With less free space nothing is proposed, because a failed write would stop reads, too. */
#define RESERVE_BYTES_MIN ((uint64_t)256 << 10)
/* After a longer time without a turn, this process was paused, or very busy. Messages that it then
 * finds may be old, and more of them come for a while. */
#define PAUSE_MS_MAX 500
#define OLD_MESSAGES_MS 2000

TIDE_COUNTER(received_total, "tide_raft_received_messages_total", "",
             "Raft messages received for replicas on this node.");
TIDE_COUNTER(dropped_total, "tide_raft_dropped_messages_total", "",
             "Received Raft messages dropped because their replica is not on this node or a queue "
             "was full.");
TIDE_GAUGE(
    lag_entries, "tide_raft_lag_entries", "",
    "Highest replication lag of any follower in the groups that this node leads, in entries.");

/* Threads are woken after the lock has been released. Otherwise they often wait for it at once, and
 * have to be woken again. */

/* ---- Hooks of the log; called on its writer thread ---- */

static void wal_done(void *context, struct tide__op *op)
{
    struct tide_raft_group *group = op->context;
    struct tide__loop *loop = group->loop;

    (void)context;
    pthread_mutex_lock(&loop->lock);
    *loop->done_next = op;
    loop->done_next = &op->next;
    pthread_mutex_unlock(&loop->lock);
}

static void wal_flushed(void *context)
{
    struct tide_raft_node *node = context;

    for (uint32_t i = 0; i < node->loop_count; i++) {
        struct tide__loop *loop = &node->loops[i];
        bool any;

        pthread_mutex_lock(&loop->lock);
        any = loop->done != NULL;
        pthread_mutex_unlock(&loop->lock);
        if (any)
            pthread_cond_signal(&loop->wake);
    }
}

static void wal_broken(void *context, enum tide_err err)
{
    struct tide_raft_node *node = context;

    atomic_store_explicit(&node->write_err, (int)err, memory_order_relaxed);
    for (uint32_t i = 0; i < node->loop_count; i++) {
        struct tide__loop *loop = &node->loops[i];

        pthread_mutex_lock(&loop->lock);
        loop->broken = true;
        loop->recovered = false;
        pthread_cond_signal(&loop->wake);
        pthread_mutex_unlock(&loop->lock);
    }
}

static void wal_recovered(void *context)
{
    struct tide_raft_node *node = context;

    atomic_store_explicit(&node->write_err, (int)TIDE_OK, memory_order_relaxed);
    for (uint32_t i = 0; i < node->loop_count; i++) {
        struct tide__loop *loop = &node->loops[i];

        pthread_mutex_lock(&loop->lock);
        loop->recovered = true;
        pthread_cond_signal(&loop->wake);
        pthread_mutex_unlock(&loop->lock);
    }
}

const struct tide__wal_hooks tide__loop_wal_hooks = {
    .done = wal_done, .flushed = wal_flushed, .broken = wal_broken, .recovered = wal_recovered};

/* ---- Calls ---- */

void tide__loop_call_end(struct tide__loop *loop, struct tide__call *call, enum tide_err err)
{
    pthread_mutex_lock(&loop->lock);
    call->err = err;
    call->done = true;
    pthread_cond_broadcast(&loop->call_done);
    pthread_mutex_unlock(&loop->lock);
}

static struct tide_raft_group **bucket_of(struct tide__loop *loop, uint32_t id)
{
    return &loop->buckets[id / loop->node->loop_count % TIDE__BUCKETS];
}

static void attach(struct tide__loop *loop, struct tide_raft_group *group)
{
    struct tide_raft_group **bucket = bucket_of(loop, group->id);

    group->attached = true;
    group->next = loop->groups;
    loop->groups = group;
    group->next_in_bucket = *bucket;
    *bucket = group;
}

static void detach(struct tide__loop *loop, struct tide_raft_group *group)
{
    struct tide_raft_group **at = bucket_of(loop, group->id);

    while (*at != group)
        at = &(*at)->next_in_bucket;
    *at = group->next_in_bucket;
    for (at = &loop->groups; *at != group;)
        at = &(*at)->next;
    *at = group->next;
    tide__quiesce_detach(loop, group);
    loop->work_next = NULL;
    pthread_mutex_lock(&loop->lock);
    for (at = &loop->ready; *at != NULL && *at != group;)
        at = &(*at)->next_ready;
    if (*at == group)
        *at = group->next_ready;
    pthread_mutex_unlock(&loop->lock);
}

static void destroy(struct tide__loop *loop, struct tide__call *call)
{
    struct tide_raft_group *group = call->group;
    struct tide__op *op;

    if (group->destroy != NULL) {
        tide__loop_call_end(loop, call, TIDE_ERR_BUSY);
        return;
    }
    pthread_mutex_lock(&group->lock);
    group->failed = TIDE_ERR_UNAVAILABLE;
    pthread_cond_broadcast(&group->changed);
    pthread_mutex_unlock(&group->lock);
    group->destroyed = true;
    tide__replica_close(group, TIDE_ERR_UNAVAILABLE);
    op = tide_mem_new(sizeof(*op));
    if (op == NULL) {
        tide__loop_call_end(loop, call, TIDE_ERR_NO_MEMORY);
        return;
    }
    op->kind = TIDE__OP_DESTROY;
    op->group = group->id;
    op->epoch = tide__wal_generation(loop->node->wal);
    op->context = group;
    /* The call ends when the operation is durable. All earlier operations have ended by then. */
    group->destroy = call;
    tide__replica_persist(group, op);
}

static void destroy_ended(struct tide__loop *loop, struct tide_raft_group *group, enum tide_err err)
{
    struct tide__call *call = group->destroy;

    group->destroy = NULL;
    if (err == TIDE_OK)
        detach(loop, group); /* From now on the group belongs to the caller, who frees it. */
    tide__loop_call_end(loop, call, err);
}

/* Returns the group with this id, or NULL. */
static struct tide_raft_group *find_group(struct tide__loop *loop, uint32_t id)
{
    struct tide_raft_group *group = *bucket_of(loop, id);

    while (group != NULL && group->id != id)
        group = group->next_in_bucket;
    return group;
}

static void call_run(struct tide__loop *loop, struct tide__call *call)
{
    struct tide_raft_group *group = call->group;
    enum tide_err err = TIDE_OK;

    switch (call->kind) {
    case TIDE__CALL_ATTACH:
        /* If the log's generation has ended in the meantime, that was already announced, so the
         * group must not wait for it. */
        if (group->generation != tide__wal_generation(loop->node->wal)) {
            err = TIDE_END;
            break;
        }
        /* Attached even if starting fails, because some of its operations may be in progress. */
        attach(loop, group);
        *call->out = group;
        err = tide__replica_start(group, call->stored, call->diag);
        if (err != TIDE_OK) {
            group->failed = err;
            tide__replica_close(group, err);
        }
        break;
    case TIDE__CALL_ATTACH_LOST:
        group->generation = tide__wal_generation(loop->node->wal);
        attach(loop, group);
        *call->out = group;
        tide__replica_abandon(group);
        break;
    case TIDE__CALL_RUN:
        call->fn(call->context, group->applied);
        if (group->starved) { /* The application may have ended its pause. */
            group->starved = false;
            tide__replica_after_step(group);
        }
        break;
    case TIDE__CALL_CHECKPOINT:
        err = tide__replica_checkpoint(group, call);
        if (err == TIDE_OK)
            return; /* The call ends when the checkpoint is durable. */
        break;
    case TIDE__CALL_MEMBERS:
        tide__replica_members(group, call->members);
        err = group->core == NULL ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
        break;
    case TIDE__CALL_CHANGE:
        err = tide__replica_change(group, call);
        break;
    case TIDE__CALL_ABANDON:
        tide__replica_abandon(group);
        break;
    case TIDE__CALL_LOG_END:
        err = tide__replica_log_end(find_group(loop, call->id), call->end);
        break;
    case TIDE__CALL_RECOVER:
        err = tide__replica_recover(find_group(loop, call->id), call->end);
        break;
    case TIDE__CALL_DESTROY:
        destroy(loop, call);
        return; /* The call ends when the deletion is durable. */
    }
    tide__loop_call_end(loop, call, err);
}

/* ---- Steps of a turn ---- */

static void check_disk(struct tide__loop *loop)
{
    struct tide_raft_node *node = loop->node;
    uint64_t free_bytes;
    bool full, was_full;

    if (tide__wal_free_bytes(node->wal, &free_bytes) != TIDE_OK)
        return;
    full = free_bytes < node->options.disk_free_bytes_min;
    atomic_store_explicit(&node->reserve_exhausted, free_bytes < RESERVE_BYTES_MIN,
                          memory_order_relaxed);
    was_full = atomic_exchange_explicit(&node->disk_full, full, memory_order_relaxed);
    if (full != was_full)
        tide_log(TIDE_LOG_WARN, "raft",
                 full ? "writes are refused: free disk space is below the limit"
                      : "writes are accepted again: free disk space is above the limit",
                 "free_bytes=%llu limit_bytes=%llu", (unsigned long long)free_bytes,
                 (unsigned long long)node->options.disk_free_bytes_min);
}

/* The work of one turn, taken under the lock. */
struct turn {
    struct tide__op *done;
    struct tide_raft_group *ready;
    struct tide__call *calls;
    struct tide__received *received;
    bool broken;
    bool recovered;
    bool stopping;
};

/* Returns how long the loop may wait for the next turn. */
static int64_t idle_ms(const struct tide__loop *loop, uint64_t beat_each)
{
    const uint64_t passed_ms = tide__now_ms() - loop->beat_ms;

    if (loop->ticking == NULL && tide__quiesce_is_stable(loop->node))
        beat_each *= 2;
    for (const struct tide_raft_group *group = loop->ticking; group != NULL;
         group = group->next_ticking)
        if (group->has_work)
            return 0;
    if (loop->ticking != NULL || passed_ms + TICK_MS >= beat_each)
        return TICK_MS;
    return beat_each - passed_ms < IDLE_MS_MAX ? (int64_t)(beat_each - passed_ms) : IDLE_MS_MAX;
}

/* Returns whether something other than received messages needs a turn. */
static bool has_events_locked(const struct tide__loop *loop)
{
    return loop->done != NULL || loop->ready != NULL || loop->calls != NULL || loop->broken ||
           loop->recovered || loop->stopping || loop->probed_ms != 0;
}

static struct tide__received *take_received_locked(struct tide__loop *loop)
{
    struct tide__received *received = loop->received;

    loop->received = NULL;
    loop->received_next = &loop->received;
    loop->received_bytes = 0;
    return received;
}

static void sleep_locked(struct tide__loop *loop, int64_t wait_ms)
{
    loop->sleep_ms = wait_ms;
    (void)tide_cond_wait_ms(&loop->wake, &loop->lock, wait_ms);
    loop->sleep_ms = 0;
    while (loop->is_borrowed)
        pthread_cond_wait(&loop->wake, &loop->lock);
}

/* wait_ms: how long to wait if there is nothing to do. */
static void turn_take(struct tide__loop *loop, int64_t wait_ms, struct turn *turn)
{
    pthread_mutex_lock(&loop->lock);
    if (loop->probe_taken) {
        loop->probe_ms = tide__now_ms() - loop->probed_ms;
        loop->probed_ms = 0;
    }
    if (wait_ms > 0 && loop->received == NULL && !has_events_locked(loop))
        sleep_locked(loop, wait_ms);
    loop->probe_taken = loop->probed_ms != 0;
    *turn = (struct turn){loop->done,   loop->ready,     loop->calls,   take_received_locked(loop),
                          loop->broken, loop->recovered, loop->stopping};
    loop->done = NULL;
    loop->done_next = &loop->done;
    loop->ready = NULL;
    for (struct tide_raft_group *group = turn->ready; group != NULL; group = group->next_ready) {
        group->listed = false; /* From now on the group may be listed again. */
        group->next_taken = group->next_ready;
    }
    loop->calls = NULL;
    loop->calls_next = &loop->calls;
    loop->broken = false;
    loop->recovered = false;
    pthread_mutex_unlock(&loop->lock);
}

static void dispatch(struct tide__loop *loop)
{
    struct tide__op *first = loop->out;
    struct tide__op *last = first;

    if (first == NULL)
        return;
    while (last->next != NULL)
        last = last->next;
    loop->out = NULL;
    loop->out_next = &loop->out;
    loop->writing_until_ms = tide__now_ms() + tide_knobs.raft_writing_ms;
    tide__wal_submit(loop->node->wal, first, last);
}

static struct tide_raft_group *group_of(struct tide__loop *loop,
                                        const struct tide__received *received)
{
    struct tide_raft_group *group = find_group(loop, received->group);

    return group != NULL && group->replica == received->message.to ? group : NULL;
}

/* Returns whether this node would refuse or delay all writes as a leader. */
static bool is_unfit(const struct tide_raft_node *node)
{
    return atomic_load_explicit(&node->disk_full, memory_order_relaxed) ||
           tide_raft_fault_is_active(tide_raft_node_fault(node));
}

/* Returns whether the message is dropped. An unfit node does not let others make it a leader. It
 * still leads if it is elected: reads need a leader even when all disks are full. */
static bool is_dropped(const struct tide__loop *loop, const struct tide__message *message)
{
    return (message->entry_count > 0 && loop->unsynced_bytes > UNSYNCED_BYTES_MAX) ||
           (message->type == TIDE__TIMEOUT_NOW && is_unfit(loop->node));
}

static bool is_for_reads(const struct tide__message *message)
{
    return message->type == TIDE__READ_REQUEST || message->type == TIDE__READ_RESPONSE;
}

static void receive(struct tide__loop *loop, struct tide__received *received)
{
    struct tide_raft_group *touched = NULL;

    while (received != NULL) {
        struct tide_raft_group *group = group_of(loop, received);
        struct tide__received *next = received->next;

        if (received->message.type == TIDE__COALESCED_HEARTBEAT) {
            tide__quiesce_receive_heartbeat(loop->node, &received->message);
        } else if (group != NULL && group->core != NULL && !is_dropped(loop, &received->message)) {
            tide__group_receive(group->core, &received->message, tide__now_ms());
            tide__replica_note_leader_commit(group, &received->message);
            tide_metric_add(&received_total, 1);
            if (is_for_reads(&received->message)) {
                tide__replica_after_read_step(group);
            } else if (!group->touched) {
                group->touched = true;
                group->next_touched = touched;
                touched = group;
            }
        } else {
            tide_metric_add(&dropped_total, 1);
        }
        tide__received_free(received);
        received = next;
    }
    for (; touched != NULL; touched = touched->next_touched) {
        touched->touched = false;
        tide__replica_after_step(touched);
    }
}

static void op_ended(struct tide__loop *loop, struct tide__op *op)
{
    struct tide_raft_group *group = op->context;

    if (op->err == TIDE_OK)
        loop->durable_seq = op->seq;
    loop->unsynced_bytes -= tide__op_bytes(op);
    tide__replica_op_ended(group, op);
    if (op->kind == TIDE__OP_DESTROY)
        destroy_ended(loop, group, op->err);
    tide__op_free(op);
}

static void broken(struct tide__loop *loop)
{
    enum tide_err err = tide__node_write_err(loop->node) == TIDE_ERR_DISK_FULL
                            ? TIDE_ERR_DISK_FULL
                            : TIDE_ERR_UNAVAILABLE;

    /* Held messages refer to operations that will never be durable. */
    tide__outbox_drop_held(loop);
    for (struct tide_raft_group *group = loop->groups; group != NULL; group = group->next)
        tide__replica_close(group, err);
}

/* Passes operations to the log, and messages to the other nodes. Messages that depend on an
 * operation are held until it is durable. */
static void dispatch_all(struct tide__loop *loop)
{
    dispatch(loop);
    tide__outbox_flush(loop);
}

/* Continues the backlog of each group until the time is up. The next turn begins with the next
 * group. */
static void work(struct tide__loop *loop)
{
    struct tide_raft_group *start = loop->work_next != NULL ? loop->work_next : loop->ticking;
    struct tide_raft_group *group = start;
    const uint64_t until_ms = tide__now_ms() + tide_knobs.raft_backlog_turn_ms;
    bool lagging = false;

    if (group == NULL)
        return;
    do {
        struct tide_raft_group *next =
            group->next_ticking != NULL ? group->next_ticking : loop->ticking;

        if (group->core != NULL && group->has_work) {
            (void)tide__group_work(group->core, tide__now_ms());
            tide__replica_after_step(group);
            lagging = tide__now_ms() >= until_ms;
        }
        group = next;
    } while (group != start && !lagging);
    loop->work_next = group;
}

static void turn_run(struct tide__loop *loop, struct turn *turn, bool tick, bool beat)
{
    struct tide_raft_group *ready = turn->ready;

    if (turn->broken)
        broken(loop);
    if (turn->recovered)
        for (struct tide_raft_group *group = loop->groups; group != NULL; group = group->next)
            if (group->core == NULL && group->failed == TIDE_OK)
                tide__replica_reopen(group);
    while (turn->calls != NULL) {
        struct tide__call *call = turn->calls;

        turn->calls = call->next;
        call_run(loop, call);
    }
    receive(loop, turn->received);
    while (ready != NULL) {
        struct tide_raft_group *group = ready;

        ready = group->next_taken;
        tide__replica_process_submitted(group);
    }
    dispatch_all(loop);
    while (turn->done != NULL) {
        struct tide__op *op = turn->done;

        turn->done = op->next;
        op_ended(loop, op);
    }
    if (tick)
        tide__quiesce_tick(loop, beat);
    if (beat)
        tide__quiesce_send_heartbeats(loop);
    work(loop);
    dispatch_all(loop);
    if (loop->node->options.turn_ended != NULL)
        loop->node->options.turn_ended(loop->node->options.turn_context);
}

static void housekeeping(struct tide__loop *loop)
{
    struct tide_raft_node *node = loop->node;
    const bool full = atomic_load_explicit(&node->disk_full, memory_order_relaxed);
    const uint32_t every = full ? TRANSFER_EVERY : FAULT_TRANSFER_EVERY;
    uint64_t lag = 0;

    loop->unfit_rounds = is_unfit(node) ? loop->unfit_rounds + 1 : 0;
    if (loop->unfit_rounds % every == 1)
        for (struct tide_raft_group *group = loop->groups; group != NULL; group = group->next)
            tide__replica_resign(group, loop->unfit_rounds / every);
    /* Members of a quiescent group lack nothing. */
    for (struct tide_raft_group *group = loop->ticking; group != NULL;
         group = group->next_ticking) {
        uint64_t lacks = tide__replica_housekeeping(group);

        lag = lacks > lag ? lacks : lag;
    }
    atomic_store_explicit(&loop->lag, lag, memory_order_relaxed);
    for (uint32_t i = 0; loop->number == 0 && i < node->options.loop_threads; i++) {
        uint64_t other = atomic_load_explicit(&node->loops[i].lag, memory_order_relaxed);

        lag = other > lag ? other : lag;
    }
    if (loop->number == 0)
        tide_metric_set(&lag_entries, (int64_t)lag);
}

static void *loop_main(void *context)
{
    struct tide__loop *loop = context;
    uint64_t beat_each = (uint64_t)loop->node->options.election_timeout_ms / 10;
    uint64_t tick_ms = 0, disk_ms = 0, kept_ms = 0;
    struct turn turn;

    tide_mem_nofail(true); /* A committed entry must not be applied only in part. */
    (void)pthread_getcpuclockid(pthread_self(), &loop->cpu_clock);
    do {
        uint64_t now, turn_ms;
        bool tick, beat;

        turn_take(loop, idle_ms(loop, beat_each), &turn);
        now = tide__now_ms();
        turn_ms = atomic_load_explicit(&loop->turn_ms, memory_order_relaxed);
        if (turn_ms != 0 && now - turn_ms > PAUSE_MS_MAX)
            atomic_store_explicit(&loop->fresh_ms, now + OLD_MESSAGES_MS, memory_order_relaxed);
        atomic_store_explicit(&loop->turn_ms, now, memory_order_release);
        tick = now - tick_ms >= TICK_MS;
        if (tick)
            tick_ms = now;
        beat = tick && now - loop->beat_ms >= beat_each;
        if (beat)
            loop->beat_ms = now;
        if (loop->number == 0 && now - disk_ms >= DISK_CHECK_MS) {
            disk_ms = now;
            check_disk(loop);
        }
        if (now - kept_ms >= HOUSEKEEPING_MS) {
            kept_ms = now;
            housekeeping(loop);
        }
        turn_run(loop, &turn, tick, beat);
    } while (!turn.stopping);
    for (struct tide_raft_group *group = loop->groups; group != NULL; group = group->next)
        tide__replica_close(group, TIDE_ERR_UNAVAILABLE);
    return NULL;
}

/* ---- Borrowing a loop ---- */

/* Returns whether the loop's thread sleeps, and has no work but messages of reads. */
static bool may_sleep_on_locked(const struct tide__loop *loop)
{
    if (loop->sleep_ms == 0 || has_events_locked(loop))
        return false;
    for (const struct tide__received *received = loop->received; received != NULL;
         received = received->next)
        if (!is_for_reads(&received->message))
            return false;
    return true;
}

static bool borrow_locked(struct tide__loop *loop)
{
    if (loop->is_borrowed || !may_sleep_on_locked(loop))
        return false;
    loop->is_borrowed = true;
    return true;
}

bool tide__loop_borrow(struct tide__loop *loop)
{
    const uint64_t now_ms = tide__now_ms();
    bool is_borrowed;

    pthread_mutex_lock(&loop->lock);
    /* The loop's thread sets the time without the lock, so it may be read only while that sleeps.
     */
    is_borrowed = loop->sleep_ms != 0 && now_ms >= loop->writing_until_ms && borrow_locked(loop);
    pthread_mutex_unlock(&loop->lock);
    return is_borrowed;
}

void tide__loop_give_back(struct tide__loop *loop)
{
    bool wakes;

    for (int turns = 0;; turns++) {
        struct tide__received *received;

        tide__outbox_flush(loop);
        pthread_mutex_lock(&loop->lock);
        TIDE_ASSERT(loop->is_borrowed);
        if (turns == tide_knobs.raft_borrowed_turns_max || loop->received == NULL ||
            !may_sleep_on_locked(loop))
            break;
        received = take_received_locked(loop);
        pthread_mutex_unlock(&loop->lock);
        receive(loop, received);
    }
    /* The thread may wait for the loop, have messages, or sleep too long for the ticks of reads. */
    wakes = loop->sleep_ms == 0 || loop->received != NULL ||
            (loop->ticking != NULL && loop->sleep_ms > TICK_MS);
    loop->is_borrowed = false;
    pthread_mutex_unlock(&loop->lock);
    if (wakes)
        pthread_cond_signal(&loop->wake);
}

/* ---- Called from other threads ---- */

bool tide__loop_is_fresh(const struct tide__loop *loop, uint64_t now_ms)
{
    /* After a pause, other threads may run before the loop has noticed it. */
    return now_ms <= atomic_load_explicit(&loop->turn_ms, memory_order_acquire) + PAUSE_MS_MAX &&
           now_ms >= atomic_load_explicit(&loop->fresh_ms, memory_order_relaxed);
}

void tide__loop_receive(struct tide__loop *loop, struct tide__received *list)
{
    struct tide__received *dropped = NULL;
    bool first, is_borrowed;

    pthread_mutex_lock(&loop->lock);
    first = loop->received == NULL && !loop->is_borrowed; /* A borrower looks at the queue. */
    while (list != NULL) {
        struct tide__received *received = list;
        const size_t bytes = sizeof(*received) + received->bytes;

        list = received->next;
        received->next = NULL;
        if (!loop->stopping && loop->received_bytes + bytes <= RECEIVED_BYTES_MAX) {
            loop->received_bytes += bytes;
            *loop->received_next = received;
            loop->received_next = &received->next;
        } else {
            received->next = dropped;
            dropped = received;
        }
    }
    is_borrowed = first && borrow_locked(loop);
    pthread_mutex_unlock(&loop->lock);
    if (is_borrowed)
        tide__loop_give_back(loop);
    else if (first)
        pthread_cond_signal(&loop->wake);
    while (dropped != NULL) {
        struct tide__received *next = dropped->next;

        tide_metric_add(&dropped_total, 1);
        tide__received_free(dropped);
        dropped = next;
    }
}

enum tide_err tide__loop_start(struct tide_raft_node *node, uint32_t number)
{
    struct tide__loop *loop = &node->loops[number];

    loop->node = node;
    loop->number = number;
    loop->done_next = &loop->done;
    loop->calls_next = &loop->calls;
    loop->out_next = &loop->out;
    loop->received_next = &loop->received;
    loop->held_next = &loop->held;
    pthread_mutex_init(&loop->lock, NULL);
    tide_cond_init(&loop->wake);
    tide_cond_init(&loop->call_done);
    node->loop_count = number + 1;
    loop->started = pthread_create(&loop->thread, NULL, loop_main, loop) == 0;
    return loop->started ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

void tide__loop_stop(struct tide__loop *loop)
{
    struct turn rest;

    pthread_mutex_lock(&loop->lock);
    loop->stopping = true;
    pthread_cond_signal(&loop->wake);
    pthread_mutex_unlock(&loop->lock);
    if (loop->started)
        pthread_join(loop->thread, NULL);
    pthread_mutex_lock(&loop->lock);
    pthread_mutex_unlock(&loop->lock);
    /* Calls that arrived after the last turn. */
    turn_take(loop, 0, &rest);
    while (rest.calls != NULL) {
        struct tide__call *call = rest.calls;

        rest.calls = call->next;
        tide__loop_call_end(loop, call, TIDE_ERR_UNAVAILABLE);
    }
    for (struct tide_raft_group *group = loop->groups; group != NULL; group = group->next)
        tide__replica_fail_all(group, TIDE_ERR_UNAVAILABLE);
    while (rest.done != NULL) {
        struct tide__op *op = rest.done;

        rest.done = op->next;
        if (op->kind == TIDE__OP_DESTROY && ((struct tide_raft_group *)op->context)->destroy)
            destroy_ended(loop, op->context, TIDE_ERR_UNAVAILABLE);
        tide__op_free(op);
    }
    while (rest.received != NULL) {
        struct tide__received *received = rest.received;

        rest.received = received->next;
        tide__received_free(received);
    }
}

void tide__loop_deinit(struct tide__loop *loop)
{
    while (loop->groups != NULL) {
        struct tide_raft_group *group = loop->groups;

        loop->groups = group->next;
        tide__replica_free(group);
    }
    tide__outbox_deinit(loop);
    pthread_mutex_destroy(&loop->lock);
    pthread_cond_destroy(&loop->wake);
    pthread_cond_destroy(&loop->call_done);
}

void tide__loop_list_group(struct tide__loop *loop, struct tide_raft_group *group, bool wakes)
{
    pthread_mutex_lock(&loop->lock);
    if (!group->listed) {
        group->listed = true;
        group->next_ready = loop->ready;
        loop->ready = group;
    }
    pthread_mutex_unlock(&loop->lock);
    if (wakes)
        pthread_cond_signal(&loop->wake);
}

bool tide__loop_probe(struct tide__loop *loop, uint64_t *out_ms)
{
    bool has_ended;

    pthread_mutex_lock(&loop->lock);
    has_ended = loop->probed_ms == 0;
    *out_ms = has_ended ? loop->probe_ms : tide__now_ms() - loop->probed_ms;
    if (has_ended)
        loop->probed_ms = tide__now_ms();
    pthread_mutex_unlock(&loop->lock);
    pthread_cond_signal(&loop->wake);
    return has_ended;
}

void tide__loop_wake(struct tide__loop *loop)
{
    bool any;

    pthread_mutex_lock(&loop->lock);
    any = loop->ready != NULL;
    pthread_mutex_unlock(&loop->lock);
    if (any)
        pthread_cond_signal(&loop->wake);
}

/* Fails a call, unless the loop has taken it. */
static void call_cancel_locked(struct tide__loop *loop, struct tide__call *call)
{
    struct tide__call **at = &loop->calls;

    while (*at != NULL && *at != call)
        at = &(*at)->next;
    if (*at == NULL)
        return;
    *at = call->next;
    if (*at == NULL)
        loop->calls_next = at;
    call->err = TIDE_ERR_UNAVAILABLE;
    call->done = true;
}

enum tide_err tide__loop_call(struct tide__loop *loop, struct tide__call *call)
{
    /* The thread would wait for itself. */
    TIDE_ASSERT(!pthread_equal(pthread_self(), loop->thread));
    call->next = NULL;
    pthread_mutex_lock(&loop->lock);
    if (loop->stopping) {
        pthread_mutex_unlock(&loop->lock);
        return TIDE_ERR_UNAVAILABLE;
    }
    *loop->calls_next = call;
    loop->calls_next = &call->next;
    pthread_cond_signal(&loop->wake);
    while (!call->done) {
        (void)tide_cond_wait_ms(&loop->call_done, &loop->lock, TIDE__HEALTH_CHECK_MS);
        /* The thread that asks for the members must go on, because it also reports the fault. */
        if (call->kind == TIDE__CALL_MEMBERS &&
            tide_raft_fault_blocks_loop(tide_raft_node_fault(loop->node)))
            call_cancel_locked(loop, call);
    }
    pthread_mutex_unlock(&loop->lock);
    return call->err;
}
