#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/node_private.h"
#include "support_cluster.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define ELECTION_TIMEOUT_MS 300
#define STEADY_ELECTION_TIMEOUT_MS 5000
#define WAIT_MS 60000

void cluster_sleep_ms(int64_t ms)
{
    struct timespec pause = {ms / 1000, ms % 1000 * 1000000};

    nanosleep(&pause, NULL);
}

uint64_t cluster_replica(uint32_t node)
{
    return TIDE_RAFT_REPLICA(node + 1, 1);
}

static uint64_t random_locked(struct cluster *cluster, uint64_t below)
{
    cluster->random ^= cluster->random >> 12;
    cluster->random ^= cluster->random << 25;
    cluster->random ^= cluster->random >> 27;
    return (cluster->random * 2685821657736338717u >> 11) % below;
}

uint64_t cluster_random(struct cluster *cluster, uint64_t below)
{
    uint64_t value;

    pthread_mutex_lock(&cluster->lock);
    value = random_locked(cluster, below);
    pthread_mutex_unlock(&cluster->lock);
    return value;
}

/* ---- The network ---- */

struct sender {
    struct cluster *cluster;
    uint32_t node;
};

static void net_send(void *context, uint32_t node, struct tide_buf *bytes)
{
    const struct sender *sender = context;
    struct cluster *cluster = sender->cluster;
    struct cluster_frame *frame = malloc(sizeof(*frame));
    uint32_t to = node - 1;

    *frame = (struct cluster_frame){0, sender->node, to, *bytes, NULL};
    memset(bytes, 0, sizeof(*bytes));
    pthread_mutex_lock(&cluster->lock);
    cluster->frame_count++;
    cluster->frame_bytes += frame->bytes.len;
    if (to >= cluster->node_count || cluster->cut[sender->node][to] ||
        random_locked(cluster, 1000) < cluster->drop_per_mille) {
        tide_buf_deinit(&frame->bytes);
        free(frame);
    } else {
        struct cluster_frame **at = &cluster->frames;

        frame->due_ms =
            tide_clock_mono_ms() + (int64_t)random_locked(cluster, cluster->delay_ms_max + 1);
        while (*at != NULL && (*at)->due_ms <= frame->due_ms)
            at = &(*at)->next;
        frame->next = *at;
        *at = frame;
        pthread_cond_signal(&cluster->posted);
    }
    pthread_mutex_unlock(&cluster->lock);
}

/* A node may respond to a frame while it receives it, which is under the lock of the cluster. */
static void recursive_lock_init(pthread_mutex_t *lock)
{
    pthread_mutexattr_t attributes;

    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_RECURSIVE);
    pthread_mutex_init(lock, &attributes);
    pthread_mutexattr_destroy(&attributes);
}

static void deliver_locked(struct cluster *cluster)
{
    struct cluster_frame *frame = cluster->frames;

    cluster->frames = frame->next;
    /* The node is closed under the same lock. */
    if (cluster->up[frame->to] && !cluster->cut[frame->from][frame->to]) {
        enum tide_err err =
            tide_raft_receive(cluster->nodes[frame->to], frame->from + 1, &frame->bytes);

        assert_int_equal(err, TIDE_OK);
    }
    tide_buf_deinit(&frame->bytes);
    free(frame);
}

static void *network_main(void *context)
{
    struct cluster *cluster = context;

    pthread_mutex_lock(&cluster->lock);
    while (!cluster->stopping) {
        if (cluster->frames == NULL) {
            pthread_cond_wait(&cluster->posted, &cluster->lock);
        } else if (cluster->frames->due_ms <= tide_clock_mono_ms()) {
            deliver_locked(cluster);
        } else {
            pthread_mutex_unlock(&cluster->lock);
            cluster_sleep_ms(1);
            pthread_mutex_lock(&cluster->lock);
        }
    }
    while (cluster->frames != NULL) {
        struct cluster_frame *frame = cluster->frames;

        cluster->frames = frame->next;
        tide_buf_deinit(&frame->bytes);
        free(frame);
    }
    pthread_mutex_unlock(&cluster->lock);
    return NULL;
}

void cluster_cut(struct cluster *cluster, uint32_t node, bool from, bool to)
{
    pthread_mutex_lock(&cluster->lock);
    for (uint32_t other = 0; other < cluster->node_count; other++) {
        cluster->cut[node][other] |= from;
        cluster->cut[other][node] |= to;
    }
    pthread_mutex_unlock(&cluster->lock);
}

void cluster_faults(struct cluster *cluster, uint32_t drop_per_mille, uint32_t delay_ms_max)
{
    pthread_mutex_lock(&cluster->lock);
    cluster->drop_per_mille = drop_per_mille;
    cluster->delay_ms_max = delay_ms_max;
    pthread_mutex_unlock(&cluster->lock);
}

void cluster_heal(struct cluster *cluster)
{
    pthread_mutex_lock(&cluster->lock);
    memset(cluster->cut, 0, sizeof(cluster->cut));
    pthread_mutex_unlock(&cluster->lock);
}

/* ---- The application ---- */

struct outcome {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool done;
    enum tide_err err;
    size_t count;
    struct cluster_app *app;
};

static void outcome_init(struct outcome *outcome, struct cluster_app *app)
{
    memset(outcome, 0, sizeof(*outcome));
    pthread_mutex_init(&outcome->lock, NULL);
    pthread_cond_init(&outcome->changed, NULL);
    outcome->app = app;
}

static void outcome_set(struct outcome *outcome, enum tide_err err, size_t count)
{
    pthread_mutex_lock(&outcome->lock);
    assert_false(outcome->done);
    outcome->done = true;
    outcome->err = err;
    outcome->count = count;
    pthread_cond_signal(&outcome->changed);
    pthread_mutex_unlock(&outcome->lock);
}

static enum tide_err outcome_wait(struct outcome *outcome)
{
    pthread_mutex_lock(&outcome->lock);
    while (!outcome->done)
        pthread_cond_wait(&outcome->changed, &outcome->lock);
    pthread_mutex_unlock(&outcome->lock);
    pthread_mutex_destroy(&outcome->lock);
    pthread_cond_destroy(&outcome->changed);
    return outcome->err;
}

static enum tide_err app_apply(void *context, uint64_t index, struct tide_slice item, void *token)
{
    struct cluster_app *app = context;
    uint64_t value;

    assert_true(item.len >= sizeof(value));
    memcpy(&value, item.ptr, sizeof(value));
    pthread_mutex_lock(&app->lock);
    assert_true(index >= app->applied);
    app->applied = index;
    if (app->count == app->capacity) {
        app->capacity = app->capacity * 2 + 64;
        app->values = realloc(app->values, app->capacity * sizeof(uint64_t));
    }
    app->values[app->count++] = value;
    pthread_mutex_unlock(&app->lock);
    if (token != NULL)
        outcome_set(token, TIDE_OK, 0);
    return TIDE_OK;
}

static bool app_readable(void *context, struct tide_slice item)
{
    const struct cluster_app *app = context;
    uint64_t value;

    memcpy(&value, item.ptr, sizeof(value));
    return app->reads_below == 0 || value < app->reads_below;
}

static void app_failed(void *context, void *token, enum tide_err err)
{
    (void)context;
    outcome_set(token, err, 0);
}

static enum tide_err app_restore(void *context, uint64_t index, struct tide_slice descriptor,
                                 struct tide_diag *diag)
{
    struct cluster_app *app = context;
    struct cluster_checkpoint *checkpoint;
    size_t number;

    (void)diag;
    assert_int_equal(descriptor.len, sizeof(number));
    memcpy(&number, descriptor.ptr, sizeof(number));
    pthread_mutex_lock(&app->cluster->lock);
    checkpoint = &app->cluster->checkpoints[number];
    pthread_mutex_unlock(&app->cluster->lock);
    pthread_mutex_lock(&app->lock);
    app->values = realloc(app->values, (checkpoint->count + 1) * sizeof(uint64_t));
    app->capacity = checkpoint->count + 1;
    if (checkpoint->count > 0)
        memcpy(app->values, checkpoint->values, checkpoint->count * sizeof(uint64_t));
    app->count = checkpoint->count;
    app->applied = index;
    app->restores++;
    pthread_mutex_unlock(&app->lock);
    return TIDE_OK;
}

/* The named files already exist, because all nodes are in this process. */
static void app_fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                      struct tide_slice descriptor)
{
    struct cluster_app *app = context;
    enum tide_err err = TIDE_OK;
    bool held;

    (void)index;
    assert_int_equal(descriptor.len, sizeof(size_t));
    assert_int_not_equal(from, 0);
    pthread_mutex_lock(&app->lock);
    app->fetches++;
    if (app->fetch_failures_left > 0) {
        app->fetch_failures_left--;
        err = TIDE_ERR_UNAVAILABLE;
    }
    held = app->holds_fetch;
    app->holds_fetch = false;
    app->held_ticket = held ? ticket : 0;
    pthread_mutex_unlock(&app->lock);
    if (held)
        return;
    tide_raft_fetched(app->cluster->groups[app->node][app->group], ticket - 1, TIDE_OK);
    tide_raft_fetched(app->cluster->groups[app->node][app->group], ticket, err);
}

static void app_leadership(void *context, bool leads, uint64_t term, uint64_t leader)
{
    struct cluster_app *app = context;

    pthread_mutex_lock(&app->lock);
    assert_true(term >= app->term);
    if (term > app->term && atomic_exchange(&app->loses_next_term, false)) {
        struct tide__wal *wal = app->cluster->nodes[app->node]->wal;

        tide__wal_fail(wal, tide__wal_generation(wal));
    }
    app->leads = leads;
    app->term = term;
    app->leader = leader;
    pthread_mutex_unlock(&app->lock);
}

/* ---- Nodes ---- */

void cluster_group_start(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t replica,
                         uint32_t voters)
{
    struct cluster_app *app = &cluster->apps[node][group];
    uint64_t list[CLUSTER_NODES_MAX];
    struct tide_raft_group_options options = {.id = group,
                                              .replica = replica,
                                              .voters = list,
                                              .voter_count = voters,
                                              .app = {.context = app,
                                                      .apply = app_apply,
                                                      .readable = app_readable,
                                                      .restore = app_restore,
                                                      .failed = app_failed,
                                                      .fetch = app_fetch,
                                                      .leadership = app_leadership}};
    struct tide_diag diag = {""};
    enum tide_err err;

    for (uint32_t i = 0; i < voters; i++)
        list[i] = cluster_replica(i);
    app->count = 0;
    app->applied = 0;
    app->term = 0;
    app->leads = false;
    err =
        tide_raft_group_open(cluster->nodes[node], &options, &cluster->groups[node][group], &diag);
    if (err != TIDE_OK)
        print_error("%s: %s\n", tide_err_text(err), diag.text);
    assert_int_equal(err, TIDE_OK);
}

void cluster_node_start(struct cluster *cluster, uint32_t node)
{
    static struct sender senders[CLUSTER_NODES_MAX];
    struct tide_raft_options options = {.node = node + 1,
                                        .transport = {&senders[node], net_send},
                                        .election_timeout_ms = cluster->election_timeout_ms,
                                        .dir = cluster->dirs[node],
                                        .loop_threads = 1 + node % 2,
                                        .disk_free_bytes_min = cluster->disk_free_bytes_min[node],
                                        .sync = true};
    struct tide_diag diag = {""};

    senders[node] = (struct sender){cluster, node};
    assert_int_equal(tide_raft_node_open(&options, &cluster->nodes[node], &diag), TIDE_OK);
    pthread_mutex_lock(&cluster->lock);
    cluster->up[node] = true;
    pthread_mutex_unlock(&cluster->lock);
}

void cluster_node_stop(struct cluster *cluster, uint32_t node)
{
    pthread_mutex_lock(&cluster->lock);
    cluster->up[node] = false;
    pthread_mutex_unlock(&cluster->lock);
    tide_raft_node_close(cluster->nodes[node]);
    cluster->nodes[node] = NULL;
    for (uint32_t group = 0; group < cluster->group_count; group++)
        cluster->groups[node][group] = NULL;
}

static void open_with(struct cluster *cluster, uint32_t node_count, uint32_t voters,
                      uint32_t group_count, int64_t election_timeout_ms)
{
    memset(cluster, 0, sizeof(*cluster));
    cluster->election_timeout_ms = election_timeout_ms;
    cluster->node_count = node_count;
    cluster->group_count = group_count;
    cluster->random = 88172645463325252u;
    recursive_lock_init(&cluster->lock);
    pthread_cond_init(&cluster->posted, NULL);
    assert_int_equal(pthread_create(&cluster->network_thread, NULL, network_main, cluster), 0);
    for (uint32_t node = 0; node < node_count; node++) {
        test_dir_make(cluster->dirs[node]);
        for (uint32_t group = 0; group < group_count; group++) {
            cluster->apps[node][group].cluster = cluster;
            cluster->apps[node][group].node = node;
            cluster->apps[node][group].group = group;
            pthread_mutex_init(&cluster->apps[node][group].lock, NULL);
        }
        cluster_node_start(cluster, node);
        for (uint32_t group = 0; group < group_count && node < voters; group++)
            cluster_group_start(cluster, node, group, cluster_replica(node), voters);
    }
}

void cluster_open(struct cluster *cluster, uint32_t node_count, uint32_t voters,
                  uint32_t group_count)
{
    open_with(cluster, node_count, voters, group_count, ELECTION_TIMEOUT_MS);
}

void cluster_open_steady(struct cluster *cluster, uint32_t node_count, uint32_t voters,
                         uint32_t group_count)
{
    open_with(cluster, node_count, voters, group_count, STEADY_ELECTION_TIMEOUT_MS);
}

void cluster_close(struct cluster *cluster)
{
    for (uint32_t node = 0; node < cluster->node_count; node++)
        if (cluster->nodes[node] != NULL)
            cluster_node_stop(cluster, node);
    pthread_mutex_lock(&cluster->lock);
    cluster->stopping = true;
    pthread_cond_signal(&cluster->posted);
    pthread_mutex_unlock(&cluster->lock);
    pthread_join(cluster->network_thread, NULL);
    for (uint32_t node = 0; node < cluster->node_count; node++) {
        test_dir_remove(cluster->dirs[node]);
        for (uint32_t group = 0; group < cluster->group_count; group++) {
            pthread_mutex_destroy(&cluster->apps[node][group].lock);
            free(cluster->apps[node][group].values);
        }
    }
    for (size_t i = 0; i < cluster->checkpoint_count; i++)
        free(cluster->checkpoints[i].values);
    pthread_mutex_destroy(&cluster->lock);
    pthread_cond_destroy(&cluster->posted);
}

/* ---- What tests do ---- */

/* Keeps the log `broken` from working meanwhile, unless it is NULL. */
static uint32_t await_leader(struct cluster *cluster, uint32_t group, uint32_t not_this,
                             struct tide__wal *broken)
{
    int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;

    while (tide_clock_mono_ms() < until_ms) {
        if (broken != NULL)
            tide__wal_fail(broken, tide__wal_generation(broken));
        for (uint32_t node = 0; node < cluster->node_count; node++) {
            struct tide_raft_group_stats stats;

            if (node == not_this || cluster->groups[node][group] == NULL)
                continue;
            tide_raft_group_stats(cluster->groups[node][group], &stats);
            if (stats.leads)
                return node;
        }
        cluster_sleep_ms(2);
    }
    fail_msg("group %u has no leader", group);
    return 0;
}

uint32_t cluster_leader(struct cluster *cluster, uint32_t group, uint32_t not_this)
{
    return await_leader(cluster, group, not_this, NULL);
}

void cluster_depose_by_log_failure(struct cluster *cluster, uint32_t node, uint32_t group)
{
    (void)await_leader(cluster, group, node, cluster->nodes[node]->wal);
}

enum tide_err cluster_write(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t value)
{
    struct outcome outcome;
    struct tide_buf item = {0};

    outcome_init(&outcome, NULL);
    tide_buf_add(&item, &value, sizeof(value));
    if (cluster->pad > 0) {
        memset(tide_buf_reserve(&item, cluster->pad), 0x5a, cluster->pad);
        item.len += cluster->pad;
    }
    tide_raft_propose(cluster->groups[node][group], &item, &outcome);
    return outcome_wait(&outcome);
}

static void read_done(void *context, enum tide_err err, uint64_t applied)
{
    struct outcome *outcome = context;
    size_t count;

    (void)applied;
    pthread_mutex_lock(&outcome->app->lock);
    count = outcome->app->count;
    pthread_mutex_unlock(&outcome->app->lock);
    outcome_set(outcome, err, count);
}

enum tide_err cluster_read(struct cluster *cluster, uint32_t node, uint32_t group,
                           int64_t timeout_ms, size_t *count)
{
    struct outcome outcome;
    enum tide_err err;

    outcome_init(&outcome, &cluster->apps[node][group]);
    tide_raft_read(
        &(struct tide_raft_read_request){cluster->groups[node][group], timeout_ms, &outcome, false},
        1, true, read_done);
    err = outcome_wait(&outcome);
    *count = outcome.count;
    return err;
}

void cluster_wait_count(struct cluster *cluster, uint32_t node, uint32_t group, size_t count)
{
    struct cluster_app *app = &cluster->apps[node][group];
    int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;
    size_t reached = 0;

    while (tide_clock_mono_ms() < until_ms) {
        pthread_mutex_lock(&app->lock);
        reached = app->count;
        pthread_mutex_unlock(&app->lock);
        if (reached >= count)
            return;
        cluster_sleep_ms(2);
    }
    fail_msg("node %u group %u has %zu values of %zu", node, group, reached, count);
}

/* Between two applies. */
static void take_checkpoint(void *context, uint64_t applied)
{
    struct cluster_app *app = context;
    struct cluster *cluster = app->cluster;
    struct cluster_checkpoint *checkpoint;

    pthread_mutex_lock(&cluster->lock);
    assert_true(cluster->checkpoint_count < CLUSTER_CHECKPOINTS_MAX);
    checkpoint = &cluster->checkpoints[cluster->checkpoint_count];
    pthread_mutex_lock(&app->lock);
    checkpoint->count = app->count;
    checkpoint->values = malloc((app->count + 1) * sizeof(uint64_t));
    if (app->count > 0)
        memcpy(checkpoint->values, app->values, app->count * sizeof(uint64_t));
    app->checkpoint_index = applied;
    pthread_mutex_unlock(&app->lock);
    pthread_mutex_unlock(&cluster->lock);
}

enum tide_err cluster_checkpoint_try(struct cluster *cluster, uint32_t node, uint32_t group)
{
    struct tide_raft_group *handle = cluster->groups[node][group];
    size_t number = cluster->checkpoint_count;
    struct tide_slice descriptor = {(const uint8_t *)&number, sizeof(number)};
    enum tide_err err = tide_raft_group_call(handle, take_checkpoint, &cluster->apps[node][group]);

    if (err != TIDE_OK)
        return err;
    cluster->checkpoint_count++;
    return tide_raft_checkpoint(handle, cluster->apps[node][group].checkpoint_index, descriptor);
}

void cluster_checkpoint(struct cluster *cluster, uint32_t node, uint32_t group)
{
    assert_int_equal(cluster_checkpoint_try(cluster, node, group), TIDE_OK);
}

static void print_replicas(const struct cluster *cluster, uint32_t group)
{
    for (uint32_t node = 0; node < cluster->node_count; node++) {
        struct tide_raft_group_stats stats;

        if (cluster->groups[node][group] == NULL)
            continue;
        tide_raft_group_stats(cluster->groups[node][group], &stats);
        print_error("node %u: leads %d, term %llu, checkpoint %llu, applied %llu, last %llu\n",
                    node, stats.leads, (unsigned long long)stats.term,
                    (unsigned long long)stats.checkpoint_index,
                    (unsigned long long)stats.applied_index, (unsigned long long)stats.last_index);
    }
}

void cluster_wait_value(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t value)
{
    struct cluster_app *app = &cluster->apps[node][group];
    int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;

    while (tide_clock_mono_ms() < until_ms) {
        bool reached;

        pthread_mutex_lock(&app->lock);
        reached = app->count > 0 && app->values[app->count - 1] == value;
        pthread_mutex_unlock(&app->lock);
        if (reached)
            return;
        cluster_sleep_ms(2);
    }
    print_replicas(cluster, group);
    fail_msg("node %u group %u does not come to the end", node, group);
}
