#include "node_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#define ELECTION_TIMEOUT_MS_DEFAULT 1000
#define ELECTION_TIMEOUT_MS_MIN 50
#define ELECTION_TIMEOUT_MS_MAX 60000
#define QUEUE_BYTES_MAX_DEFAULT ((uint64_t)32 << 20)
#define GROUP_ID_MAX (1u << 20)
#define DESCRIPTOR_BYTES_MAX ((size_t)256 << 10)
/* A single process cannot start without a group, so it waits this long for a log that has failed.
 * A cluster opens the group again later. */
#define RECOVERY_WAIT_MS 30000
#define RECOVERY_POLL_MS 50

TIDE_COUNTER(proposals_total, "tide_raft_proposals_total", "", "Raft proposals submitted.");
TIDE_COUNTER(proposal_failures_total, "tide_raft_proposal_failures_total", "",
             "Raft proposals that were rejected or whose outcome is unknown.");
TIDE_COUNTER(received_bytes_total, "tide_raft_received_bytes_total", "",
             "Bytes of Raft frames received from other nodes.");
TIDE_GAUGE(queue_bytes, "tide_raft_queue_bytes", "", "Bytes of proposals waiting or in flight.");

/* ---- Opening and closing ---- */

static enum tide_err options_check(const struct tide_raft_options *options, struct tide_diag *diag)
{
    if (options->loop_threads < 1 || options->loop_threads > TIDE__LOOPS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "raft: loop_threads must be 1 to %d",
                             TIDE__LOOPS_MAX);
    if (options->election_timeout_ms != 0 &&
        (options->election_timeout_ms < ELECTION_TIMEOUT_MS_MIN ||
         options->election_timeout_ms > ELECTION_TIMEOUT_MS_MAX))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "raft: election_timeout_ms must be %d to %d",
                             ELECTION_TIMEOUT_MS_MIN, ELECTION_TIMEOUT_MS_MAX);
    return TIDE_OK;
}

enum tide_err tide_raft_node_open(const struct tide_raft_options *options,
                                  struct tide_raft_node **out, struct tide_diag *diag)
{
    struct tide__wal_options wal_options = {.dir = options->dir,
                                            .segment_list = options->segment_list,
                                            .sync = options->sync,
                                            .hooks = tide__loop_wal_hooks};
    enum tide_err err = options_check(options, diag);
    struct tide_raft_node *node;

    if (err != TIDE_OK)
        return err;
    node = tide_mem_new(sizeof(*node));
    if (node == NULL)
        return TIDE_ERR_NO_MEMORY;
    node->options = *options;
    /* Borrowed from the caller; the log has its own copies. */
    node->options.dir = node->options.segment_list = NULL;
    if (node->options.queue_bytes_max == 0)
        node->options.queue_bytes_max = QUEUE_BYTES_MAX_DEFAULT;
    if (node->options.item_bytes_max == 0)
        node->options.item_bytes_max = node->options.queue_bytes_max;
    if (node->options.election_timeout_ms == 0)
        node->options.election_timeout_ms = ELECTION_TIMEOUT_MS_DEFAULT;
    atomic_init(&node->closing, false);
    atomic_init(&node->disk_full, false);
    atomic_init(&node->reserve_exhausted, false);
    atomic_init(&node->write_err, TIDE_OK);
    tide_metrics_register("tide_raft_");
    wal_options.hooks.context = node;
    err = tide__wal_open(&wal_options, &node->wal, diag);
    if (err != TIDE_OK) {
        tide_mem_free(node);
        return err;
    }
    pthread_mutex_init(&node->lock, NULL);
    pthread_mutex_init(&node->heartbeat_lock, NULL);
    pthread_mutex_init(&node->watchdog.lock, NULL);
    node->watchdog.health.node = options->node;
    node->heartbeats.replica_bits = 32;
    for (uint32_t i = 0; err == TIDE_OK && i < options->loop_threads; i++)
        err = tide__loop_start(node, i);
    if (err == TIDE_OK && options->node != 0)
        err = tide_worker_new(tide__watchdog_check, node, 1, &node->watchdog.worker);
    if (err != TIDE_OK) {
        tide_raft_node_close(node);
        return err;
    }
    *out = node;
    return TIDE_OK;
}

void tide_raft_node_close(struct tide_raft_node *node)
{
    if (node == NULL)
        return;
    atomic_store_explicit(&node->closing, true, memory_order_relaxed);
    tide_worker_free(node->watchdog.worker);
    /* Stops the log first. The loops can then still apply what it has written. */
    tide__wal_stop(node->wal);
    for (uint32_t i = 0; i < node->loop_count; i++)
        tide__loop_stop(&node->loops[i]);
    tide__wal_close(node->wal);
    for (uint32_t i = 0; i < node->loop_count; i++)
        tide__loop_deinit(&node->loops[i]);
    pthread_mutex_destroy(&node->lock);
    pthread_mutex_destroy(&node->heartbeat_lock);
    pthread_mutex_destroy(&node->watchdog.lock);
    tide__heartbeats_deinit(&node->heartbeats);
    tide_mem_free(node->ids.list);
    tide_mem_free(node);
}

/* Reserves a group id. Returns TIDE_ERR_EXISTS if it is in use. */
static enum tide_err id_take(struct tide_raft_node *node, uint32_t id)
{
    struct tide__ids *ids = &node->ids;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&node->lock);
    for (size_t i = 0; i < ids->count; i++)
        if (ids->list[i] == id)
            err = TIDE_ERR_EXISTS;
    if (err == TIDE_OK)
        err =
            tide_mem_grow((void **)&ids->list, &ids->capacity, ids->count + 1, sizeof(*ids->list));
    if (err == TIDE_OK)
        ids->list[ids->count++] = id;
    pthread_mutex_unlock(&node->lock);
    return err;
}

static void id_release(struct tide_raft_node *node, uint32_t id)
{
    struct tide__ids *ids = &node->ids;

    pthread_mutex_lock(&node->lock);
    for (size_t i = 0; i < ids->count; i++) {
        if (ids->list[i] == id) {
            ids->list[i] = ids->list[--ids->count];
            break;
        }
    }
    pthread_mutex_unlock(&node->lock);
}

static struct tide_raft_group *group_new(struct tide_raft_node *node,
                                         const struct tide_raft_group_options *options)
{
    struct tide_raft_group *group = tide_mem_new(sizeof(*group));

    if (group == NULL)
        return NULL;
    group->node = node;
    group->id = options->id;
    group->loop = &node->loops[options->id % node->loop_count];
    group->app = options->app;
    group->replica = options->replica != 0 ? options->replica : TIDE__REPLICA_ALONE;
    for (uint32_t i = 0; i < options->voter_count; i++)
        group->voters.list[group->voters.count++] =
            (struct tide__member){options->voters[i], TIDE__ROLE_VOTER};
    if (options->replica == 0 && options->voter_count == 0)
        group->voters = (struct tide__members){1, {{TIDE__REPLICA_ALONE, TIDE__ROLE_VOTER}}};
    pthread_mutex_init(&group->lock, NULL);
    tide_cond_init(&group->changed);
    return group;
}

static enum tide_err group_options_check(const struct tide_raft_group_options *options,
                                         struct tide_diag *diag)
{
    if (options->id > GROUP_ID_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "raft: group ids are 0 to %u", GROUP_ID_MAX);
    if (options->voter_count > TIDE_RAFT_MEMBERS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "raft: group %u: more than %d voters",
                             (unsigned)options->id, TIDE_RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < options->voter_count; i++) {
        bool twice = false;

        for (uint32_t j = 0; j < i; j++)
            twice = twice || options->voters[j] == options->voters[i];
        if (options->voters[i] == 0 || twice)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "raft: group %u: bad list of voters",
                                 (unsigned)options->id);
    }
    return TIDE_OK;
}

static uint64_t stored_replica(const struct tide__stored *stored)
{
    return stored->replica != 0 ? stored->replica : TIDE__REPLICA_ALONE;
}

/* Loads what the log has of a group. Uses up *wait_ms while the log is being opened again. */
static enum tide_err group_load(struct tide_raft_group *group, int64_t *wait_ms,
                                struct tide__stored *stored, struct tide_diag *diag)
{
    for (;; *wait_ms -= RECOVERY_POLL_MS) {
        struct tide_diag cause = {""};
        enum tide_err err;

        group->generation = tide__wal_generation(group->node->wal);
        err = tide__wal_load(group->node->wal, group->generation, group->id, TIDE__LOAD_ALL, stored,
                             &cause);
        if (err != TIDE_ERR_UNAVAILABLE || *wait_ms <= 0)
            return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
        tide_clock_sleep_ms(RECOVERY_POLL_MS);
    }
}

enum tide_err tide_raft_group_open(struct tide_raft_node *node,
                                   const struct tide_raft_group_options *options,
                                   struct tide_raft_group **out, struct tide_diag *diag)
{
    const uint32_t id = options->id;
    struct tide__call call = {.kind = TIDE__CALL_ATTACH, .diag = diag, .out = out};
    struct tide__stored stored = {0};
    struct tide_raft_group *group = NULL;
    int64_t wait_ms = options->replica == 0 ? RECOVERY_WAIT_MS : 0;
    enum tide_err err = group_options_check(options, diag);

    if (err != TIDE_OK)
        return err;
    err = id_take(node, id);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "raft: group %u: %s", (unsigned)id, tide_err_text(err));
    group = group_new(node, options);
    if (group == NULL) {
        err = TIDE_ERR_NO_MEMORY;
        goto fail;
    }
    err = group_load(group, &wait_ms, &stored, diag);
    if (err != TIDE_OK)
        goto fail;
    if (stored.term > 0 && stored_replica(&stored) != group->replica) {
        err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                            "raft: group %u: the log has its replica %llu, not %llu", (unsigned)id,
                            (unsigned long long)stored_replica(&stored),
                            (unsigned long long)group->replica);
        goto fail;
    }
    if (options->descriptor.len > 0) {
        group->first_snapshot = tide__snapshot_first(&group->voters, options->descriptor);
        if (group->first_snapshot == NULL) {
            err = TIDE_ERR_NO_MEMORY;
            goto fail;
        }
    }
    tide__stored_begin(&stored, group->first_snapshot);
    if (stored.snapshot != NULL) {
        group->applied = stored.snapshot->index;
        group->counted_from = group->applied + 1;
        /* Waits for memory, because the entries that follow in the log do so as well. */
        tide_mem_nofail(true);
        err = group->app.restore(group->app.context, stored.snapshot->index,
                                 tide_buf_view(&stored.snapshot->descriptor), diag);
        tide_mem_nofail(false);
        if (err != TIDE_OK)
            goto fail;
    }
    /* There are fewer loops than cores, but a single process opens all its groups at once. The last
     * entry is left to the loop, which makes the group ready when that is committed. */
    if (options->replica == 0 && tide__stored_is_committed(&stored, group->replica))
        tide__replay(group, stored.last);
    call.group = group;
    call.stored = &stored;
    /* A write of another group may have failed meanwhile. What was replayed stays applied. */
    while ((err = tide__loop_call(group->loop, &call)) == TIDE_END) {
        call.done = false;
        tide__stored_deinit(&stored);
        err = group_load(group, &wait_ms, &stored, diag);
        if (err != TIDE_OK)
            goto fail;
        tide__stored_begin(&stored, group->first_snapshot);
    }
    if (err != TIDE_OK)
        goto fail;
    tide__stored_deinit(&stored);
    return TIDE_OK;

fail:
    tide__stored_deinit(&stored);
    if (group != NULL && group->attached)
        *out = NULL; /* The loop keeps the group until the loop ends. */
    else if (group != NULL)
        tide__replica_free(group);
    id_release(node, id);
    return err;
}

enum tide_err tide_raft_group_open_lost(struct tide_raft_node *node,
                                        const struct tide_raft_group_options *options,
                                        struct tide_raft_group **out, struct tide_diag *diag)
{
    struct tide__call call = {.kind = TIDE__CALL_ATTACH_LOST, .out = out};
    enum tide_err err = group_options_check(options, diag);

    if (err != TIDE_OK)
        return err;
    err = id_take(node, options->id);
    if (err == TIDE_OK) {
        call.group = group_new(node, options);
        err = call.group == NULL ? TIDE_ERR_NO_MEMORY : tide__loop_call(call.group->loop, &call);
        if (err != TIDE_OK && call.group != NULL)
            tide__replica_free(call.group);
        if (err != TIDE_OK)
            id_release(node, options->id);
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "raft: group %u: %s", (unsigned)options->id,
                             tide_err_text(err));
    return TIDE_OK;
}

enum tide_err tide_raft_group_destroy(struct tide_raft_group *group, struct tide_diag *diag)
{
    struct tide__call call = {.kind = TIDE__CALL_DESTROY, .group = group};
    struct tide_raft_node *node = group->node;
    const uint32_t id = group->id;
    enum tide_err err = tide__loop_call(group->loop, &call);

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "raft: group %u cannot be destroyed: %s", (unsigned)id,
                             tide_err_text(err));
    tide__replica_free(group);
    id_release(node, id);
    return TIDE_OK;
}

enum tide_err tide_raft_node_group(struct tide_raft_node *node, uint32_t id, uint64_t *replica)
{
    struct tide__stored stored = {0};
    struct tide_diag diag = {""};
    enum tide_err err = tide__wal_load(node->wal, tide__wal_generation(node->wal), id,
                                       TIDE__LOAD_RECORDS, &stored, &diag);

    if (err == TIDE_OK && stored.term == 0)
        err = TIDE_ERR_NOT_FOUND;
    if (err == TIDE_OK)
        *replica = stored_replica(&stored);
    tide__stored_deinit(&stored);
    return err;
}

enum tide_err tide_raft_receive(struct tide_raft_node *node, uint32_t from, struct tide_buf *frame)
{
    struct tide__received *parts[TIDE__LOOPS_MAX] = {NULL}; /* The messages for each loop. */
    struct tide__received **ends[TIDE__LOOPS_MAX];
    struct tide__received *list;
    struct tide__probe probe;
    enum tide_err err;

    tide_metric_add(&received_bytes_total, (int64_t)frame->len);
    /* A probe goes to no loop, because the node must hear the votes while its loops are stuck. */
    if (tide__probe_read(tide_buf_view(frame), &probe)) {
        tide__watchdog_receive(node, from, &probe);
        tide_buf_deinit(frame);
        return TIDE_OK;
    }
    err = tide__frame_read(frame, &list);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(node->loop_count > 0);
    for (uint32_t i = 0; i < node->loop_count; i++)
        ends[i] = &parts[i];
    while (list != NULL) {
        struct tide__received *received = list;
        const uint32_t loop = received->group % node->loop_count;

        list = received->next;
        received->next = NULL;
        /* Trust only what the transport knows about the sender. */
        if (TIDE_RAFT_NODE_OF(received->message.from) != from || received->group > GROUP_ID_MAX) {
            tide__received_free(received);
        } else if (received->message.type == TIDE__COALESCED_HEARTBEAT && parts[loop] == NULL) {
            /* No need to wake a loop. But a digest that follows other messages in its frame waits
             * for them, because they may change the digest of this node. */
            tide__quiesce_receive_heartbeat(node, &received->message);
            tide__received_free(received);
        } else {
            *ends[loop] = received;
            ends[loop] = &received->next;
        }
    }
    for (uint32_t i = 0; i < node->loop_count; i++)
        if (parts[i] != NULL)
            tide__loop_receive(&node->loops[i], parts[i]);
    return TIDE_OK;
}

enum tide_err tide_raft_group_wait_ready(struct tide_raft_group *group, int64_t timeout_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + timeout_ms;
    enum tide_err err = TIDE_OK;
    bool in_time = true;

    pthread_mutex_lock(&group->lock);
    while (!group->ready && group->failed == TIDE_OK && in_time)
        in_time = tide_cond_wait_until(&group->changed, &group->lock, until_ms);
    if (group->failed != TIDE_OK)
        err = group->failed;
    else if (!group->ready)
        err = TIDE_ERR_TIMEOUT;
    pthread_mutex_unlock(&group->lock);
    return err;
}

/* ---- Proposals ---- */

void tide__queue_bytes_add(struct tide_raft_group *group, int64_t bytes)
{
    atomic_fetch_add_explicit(&group->queue_bytes, (uint_fast64_t)bytes, memory_order_relaxed);
    tide_metric_add(&queue_bytes, bytes);
}

void tide__proposals_failed(struct tide_raft_group *group, struct tide__item *items, size_t count,
                            enum tide_err err)
{
    for (size_t i = 0; i < count; i++) {
        void *token = items[i].token;

        tide__queue_bytes_add(group, -(int64_t)items[i].data.len);
        tide_buf_deinit(&items[i].data);
        tide_metric_add(&proposal_failures_total, 1);
        group->app.failed(group->app.context, token, err);
    }
}

enum tide_err tide__node_write_err(const struct tide_raft_node *node)
{
    int err = atomic_load_explicit(&node->write_err, memory_order_relaxed);

    if (err == TIDE_OK)
        return TIDE_OK;
    return err == TIDE_ERR_DISK_FULL ? TIDE_ERR_DISK_FULL : TIDE_ERR_UNAVAILABLE;
}

/* Returns why a proposal cannot be accepted now, or TIDE_OK. */
static enum tide_err refusal(const struct tide_raft_group *group, struct tide_slice item)
{
    const struct tide_raft_node *node = group->node;
    const uint64_t queue_bytes_max = node->options.queue_bytes_max;
    /* An item that is larger than the queue is taken unless the queue holds another such item. */
    const size_t len = item.len > queue_bytes_max ? 0 : item.len;

    if (item.len > node->options.item_bytes_max)
        return TIDE_ERR_TOO_LARGE;
    if (atomic_load_explicit(&node->closing, memory_order_relaxed))
        return TIDE_ERR_UNAVAILABLE;
    /* Followers do not refuse entries. If they used up their reserves, the group would lose its
     * quorum, also for reads and for the entries that free space. */
    if ((atomic_load_explicit(&node->disk_full, memory_order_relaxed) ||
         atomic_load_explicit(&group->quorum_is_full, memory_order_relaxed)) &&
        (atomic_load_explicit(&node->reserve_exhausted, memory_order_relaxed) ||
         group->app.uses_reserve == NULL || !group->app.uses_reserve(item)))
        return TIDE_ERR_DISK_FULL;
    if (tide__node_write_err(node) != TIDE_OK)
        return tide__node_write_err(node);
    if (atomic_load_explicit(&group->queue_bytes, memory_order_relaxed) > queue_bytes_max - len)
        return TIDE_ERR_UNAVAILABLE;
    return TIDE_OK;
}

static void propose(struct tide_raft_group *group, struct tide_buf *item, void *token, bool wakes)
{
    struct tide__item taken = {*item, token};
    enum tide_err err = refusal(group, tide_buf_view(item));
    bool first = false;

    TIDE_ASSERT(token != NULL);
    memset(item, 0, sizeof(*item));
    tide_metric_add(&proposals_total, 1);
    tide__queue_bytes_add(group, (int64_t)taken.data.len);
    if (err == TIDE_OK) {
        pthread_mutex_lock(&group->lock);
        err = group->failed;
        if (err == TIDE_OK)
            err = tide_mem_grow((void **)&group->waiting, &group->waiting_capacity,
                                group->waiting_count + 1, sizeof(*group->waiting));
        if (err == TIDE_OK) {
            first = group->waiting_count == 0;
            group->waiting[group->waiting_count++] = taken;
        }
        pthread_mutex_unlock(&group->lock);
    }
    if (err != TIDE_OK)
        tide__proposals_failed(group, &taken, 1, err);
    else if (first)
        tide__loop_list_group(group->loop, group, wakes);
}

void tide_raft_propose(struct tide_raft_group *group, struct tide_buf *item, void *token)
{
    propose(group, item, token, true);
}

void tide_raft_propose_more(struct tide_raft_group *group, struct tide_buf *item, void *token)
{
    propose(group, item, token, false);
}

void tide_raft_flush(struct tide_raft_node *node)
{
    for (uint32_t i = 0; i < node->loop_count; i++)
        tide__loop_wake(&node->loops[i]);
}

/* ---- Calls ---- */

void tide_raft_group_abandon(struct tide_raft_group *group)
{
    struct tide__call call = {.kind = TIDE__CALL_ABANDON, .group = group};

    /* Fails only if the loop is ending. */
    (void)!tide__loop_call(group->loop, &call);
}

enum tide_err tide_raft_group_call(struct tide_raft_group *group,
                                   void (*fn)(void *context, uint64_t applied), void *context)
{
    struct tide__call call = {.kind = TIDE__CALL_RUN, .group = group, .fn = fn, .context = context};

    return tide__loop_call(group->loop, &call);
}

enum tide_err tide_raft_checkpoint(struct tide_raft_group *group, uint64_t index,
                                   struct tide_slice descriptor)
{
    struct tide__call call = {
        .kind = TIDE__CALL_CHECKPOINT, .group = group, .index = index, .descriptor = descriptor};

    if (descriptor.len > DESCRIPTOR_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    return tide__loop_call(group->loop, &call);
}

void tide_raft_expire_entries(struct tide_raft_group *group)
{
    atomic_store(&group->expired_index, atomic_load(&group->applied_index));
}

void tide_raft_purge(struct tide_raft_node *node)
{
    tide__wal_purge(node->wal);
}

/* Adds a read to the new ones of its group, or fails it and returns false. */
static bool submit_read(const struct tide_raft_read_request *request, bool anywhere,
                        tide_raft_read_done done)
{
    struct tide_raft_group *group = request->group;
    struct tide__reading *reading = tide_mem_new(sizeof(*reading));
    enum tide_err err = reading == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK) {
        reading->done = done;
        reading->context = request->context;
        reading->read.anywhere = anywhere;
        reading->read.needs_all_committed = request->needs_all_committed;
        reading->read.until_ms =
            tide__now_ms() + (uint64_t)(request->timeout_ms > 0 ? request->timeout_ms : 0);
        pthread_mutex_lock(&group->lock);
        if (group->failed != TIDE_OK ||
            atomic_load_explicit(&group->node->closing, memory_order_relaxed)) {
            err = TIDE_ERR_UNAVAILABLE;
        } else {
            reading->read.next = group->reads;
            group->reads = &reading->read;
        }
        pthread_mutex_unlock(&group->lock);
    }
    if (err != TIDE_OK) {
        tide_mem_free(reading);
        done(request->context, err, 0);
    }
    return err == TIDE_OK;
}

/* Starts the reads of the groups of one loop. requests[0] is one of them. */
static void read_on_loop(const struct tide_raft_read_request *requests, size_t count, bool anywhere,
                         tide_raft_read_done done)
{
    struct tide__loop *loop = requests[0].group->loop;
    const bool is_borrowed = tide__loop_borrow(loop);

    for (size_t i = 0; i < count; i++) {
        struct tide_raft_group *group = requests[i].group;

        if (group->loop != loop || !submit_read(&requests[i], anywhere, done))
            continue;
        if (is_borrowed)
            tide__replica_start_reads(group);
        else
            tide__loop_list_group(loop, group, false);
    }
    if (is_borrowed)
        tide__loop_give_back(loop);
    else
        tide__loop_wake(loop);
}

void tide_raft_read(const struct tide_raft_read_request *requests, size_t count, bool anywhere,
                    tide_raft_read_done done)
{
    bool is_started[TIDE__LOOPS_MAX] = {false};

    for (size_t i = 0; i < count; i++) {
        const uint32_t loop = requests[i].group->loop->number;

        TIDE_ASSERT(requests[i].group->node == requests[0].group->node);
        if (!is_started[loop])
            read_on_loop(requests + i, count - i, anywhere, done);
        is_started[loop] = true;
    }
}

void tide_raft_fetched(struct tide_raft_group *group, uint64_t ticket, enum tide_err err)
{
    pthread_mutex_lock(&group->lock);
    if (ticket > group->fetched_ticket) {
        group->fetched_ticket = ticket;
        group->fetched_err = err;
    }
    pthread_mutex_unlock(&group->lock);
    tide__loop_list_group(group->loop, group, true);
}

enum tide_err tide_raft_members(struct tide_raft_group *group, struct tide_raft_members *out)
{
    struct tide__call call = {.kind = TIDE__CALL_MEMBERS, .group = group, .members = out};
    const enum tide_err err =
        tide__quiesce_members(group, out) ? TIDE_OK : tide__loop_call(group->loop, &call);

    for (uint32_t i = 0; err == TIDE_OK && i < out->count; i++)
        out->list[i].is_unhealthy = tide__watchdog_is_unhealthy(group->node, out->list[i].replica);
    return err;
}

enum tide_err tide_raft_change(struct tide_raft_group *group, enum tide_raft_change change,
                               uint64_t replica, uint32_t voters_min)
{
    struct tide__call call = {.kind = TIDE__CALL_CHANGE,
                              .group = group,
                              .change = change,
                              .replica = replica,
                              .voters_min = voters_min};

    return tide__loop_call(group->loop, &call);
}

void tide_raft_group_stats(const struct tide_raft_group *group, struct tide_raft_group_stats *out)
{
    uint64_t quiescence_ms;

    out->term = atomic_load_explicit(&group->term, memory_order_relaxed);
    out->last_index = atomic_load_explicit(&group->last_index, memory_order_relaxed);
    out->commit_index = atomic_load_explicit(&group->commit_index, memory_order_relaxed);
    out->applied_index = atomic_load_explicit(&group->applied_index, memory_order_relaxed);
    out->checkpoint_index = atomic_load_explicit(&group->checkpoint_index, memory_order_relaxed);
    out->log_bytes = atomic_load_explicit(&group->log_bytes, memory_order_relaxed);
    out->queue_bytes = atomic_load_explicit(&group->queue_bytes, memory_order_relaxed);
    out->leader = atomic_load_explicit(&group->leader, memory_order_relaxed);
    out->lost = atomic_load_explicit(&group->lost, memory_order_relaxed);
    out->stopped_index = atomic_load_explicit(&group->stopped_index, memory_order_relaxed);
    out->complete_ms = atomic_load_explicit(&group->complete_ms, memory_order_relaxed);
    quiescence_ms = tide__quiesce_complete_ms(group);
    if (quiescence_ms > out->complete_ms)
        out->complete_ms = quiescence_ms;
    out->leads = atomic_load_explicit(&group->leads, memory_order_relaxed);
    out->fetching = atomic_load_explicit(&group->fetching, memory_order_relaxed);
}

enum tide_err tide_raft_node_health(const struct tide_raft_node *node)
{
    enum tide_err err = tide__node_write_err(node);

    if (atomic_load_explicit(&node->disk_full, memory_order_relaxed) || err == TIDE_ERR_DISK_FULL)
        return TIDE_ERR_DISK_FULL;
    return err == TIDE_OK ? TIDE_OK : TIDE_ERR_IO;
}
