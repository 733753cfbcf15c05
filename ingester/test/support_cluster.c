#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_cluster.h"

#include "replica/replica_state_private.h"
#include "support_dir.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/fragments/fragments.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static void pause_ms(int64_t ms)
{
    const struct timespec time = {ms / 1000, ms % 1000 * 1000000};

    nanosleep(&time, NULL);
}

void cluster_pause(void)
{
    pause_ms(500);
}

/* ---- What a member is given ---- */

static void send_frame(void *context, uint32_t node, struct tide_buf *frame)
{
    const struct member *from = context;
    struct cluster *c = from->cluster;

    pthread_rwlock_rdlock(&c->lock);
    /* A frame for an unknown node is lost, and so is one that cannot be read. */
    if (node >= 1 && node <= CLUSTER_NODES && c->members[node - 1].ingester != NULL &&
        tide_raft_receive(tide_ingester_raft(c->members[node - 1].ingester), from->node, frame) !=
            TIDE_OK)
        fail_msg("a frame that cannot be read");
    pthread_rwlock_unlock(&c->lock);
    tide_buf_deinit(frame);
}

static enum tide_err copy_file(struct tide_fragment_reader *file, const char *path, bool spoil,
                               struct tide_diag *diag)
{
    const uint64_t size = tide_fragment_reader_bytes(file);
    struct tide_file_writer *writer;
    uint8_t bytes[4096];
    enum tide_err err = tide_file_writer_begin(path, &writer, diag);

    if (err != TIDE_OK)
        return err;
    for (uint64_t at = 0; err == TIDE_OK && at < size; at += sizeof(bytes)) {
        const size_t len = size - at < sizeof(bytes) ? (size_t)(size - at) : sizeof(bytes);

        err = tide_fragment_reader_read(file, at, bytes, len, diag);
        if (err == TIDE_OK)
            err = tide_file_writer_add(writer, (struct tide_slice){bytes, len}, diag);
    }
    if (err == TIDE_OK && spoil)
        err = tide_file_writer_add(writer, TIDE_SLICE("x"), diag);
    if (err == TIDE_OK)
        return tide_file_writer_commit(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

/* Opens a checkpoint or a block of a member. */
static enum tide_err open_file(const struct member *from, uint32_t shard, const char *name,
                               struct tide_fragment_reader **out)
{
    char path[TIDE_BLOCK_NAME_BYTES_MAX + 100];

    if (from->ingester == NULL)
        return TIDE_ERR_UNAVAILABLE;
    if (strchr(name, '/') == NULL)
        return tide_ingester_checkpoint_file(from->ingester, shard, name, out);
    snprintf(path, sizeof(path), "%s/blocks/%s", from->dir, name);
    return tide_fragment_reader_open(path, out, NULL);
}

static enum tide_err fetch_file(void *context, uint32_t node, uint32_t shard, const char *name,
                                const char *path, const _Atomic bool *stop, struct tide_diag *diag)
{
    struct member *to = context;
    struct cluster *c = to->cluster;
    struct tide_fragment_reader *file = NULL;
    enum tide_err err;

    pthread_rwlock_rdlock(&c->lock);
    err = open_file(&c->members[node - 1], shard, name, &file);
    pthread_rwlock_unlock(&c->lock);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "node %u does not have it", node);
    if (atomic_load(stop))
        err = TIDE_ERR_CANCELED;
    if (err == TIDE_OK && atomic_load(&to->spoils) > 0) {
        atomic_fetch_sub(&to->spoils, 1);
        err = copy_file(file, path, true, diag);
    } else if (err == TIDE_OK) {
        err = copy_file(file, path, false, diag);
    }
    tide_fragment_reader_close(file);
    if (err == TIDE_OK)
        atomic_fetch_add(&to->fetches, 1);
    return err;
}

static void led(void *context, uint32_t shard, uint64_t term, bool leads)
{
    (void)context;
    (void)shard;
    (void)term;
    (void)leads;
}

static bool clock_of(void *context, uint32_t node, int64_t *clock_ms)
{
    const struct member *self = context;

    *clock_ms =
        tide_clock_wall_ms() + atomic_load(&self->cluster->members[node - 1].clock_wrong_ms);
    return true;
}

/* The shards of these tests always get a leader again. */
static bool is_leaderless(void *context, uint32_t shard)
{
    (void)context, (void)shard;
    return false;
}

static uint32_t leader_of(void *context, uint32_t shard)
{
    const struct member *self = context;
    struct cluster *c = self->cluster;
    uint32_t leader = 0;

    pthread_rwlock_rdlock(&c->lock);
    for (uint32_t node = 1; node <= CLUSTER_NODES; node++) {
        struct tide_ingester *ingester = c->members[node - 1].ingester;
        struct tide_shard *here = ingester == NULL ? NULL : tide__shard_use(ingester, shard);

        if (here == NULL)
            continue;
        if (tide__shard_proposes(here))
            leader = node;
        tide__shard_release(here);
    }
    pthread_rwlock_unlock(&c->lock);
    return leader;
}

static enum tide_err ask_quotas(void *context, uint32_t node, bool more,
                                const struct tide_quotas *request, struct tide_arena *arena,
                                struct tide_quotas *answer, struct tide_diag *diag)
{
    const struct member *self = context;
    struct cluster *c = self->cluster;
    struct tide_ingester *ingester;
    enum tide_err err;

    pthread_rwlock_rdlock(&c->lock);
    ingester = c->members[node - 1].ingester;
    if (ingester == NULL)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "node %u is closed", node);
    else
        err = more ? tide_ingester_quotas_demand(ingester, request)
                   : tide_ingester_quotas_update(ingester, request, arena, answer, diag);
    pthread_rwlock_unlock(&c->lock);
    return err;
}

/* Returns false if the leader has changed meanwhile. */
static bool clock_hold(struct cluster *c, uint32_t shard, int64_t *now_ms)
{
    const uint32_t node = cluster_leader(c, shard);
    struct tide_ingester *ingester = c->members[node - 1].ingester;
    struct tide_shard *led = tide__shard_use(ingester, shard);
    struct tide_raft_members members;
    uint64_t index, term;
    bool held;

    assert_non_null(led);
    term = atomic_load(&led->term);
    assert_int_equal(tide_raft_members(led->group, &members), TIDE_OK);
    tide__clock_learn(led, &members);
    for (int64_t ms = 0; ms <= TIDE__TIME_HELD_MS; ms += TIDE__TIME_STEP_MS_MAX)
        tide__clock_propose(led, TIDE__TIME_STEP_MS_MAX);
    held = tide_ingester_digest_request(ingester, shard, &index) == TIDE_OK &&
           atomic_load(&led->term) == term;
    *now_ms = atomic_load(&led->state->now_ms);
    tide__shard_release(led);
    return held;
}

int64_t cluster_clock_hold(struct cluster *c, uint32_t shard)
{
    const int64_t until_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS;
    int64_t now_ms;

    while (!clock_hold(c, shard, &now_ms)) {
        assert_true(tide_clock_mono_ms() < until_ms);
        pause_ms(20);
    }
    return now_ms;
}

/* ---- Life ---- */

void cluster_init(struct cluster *c, const struct tide_signal *signal)
{
    *c = (struct cluster){.map = {.version = 1,
                                  .identity_seed = CLUSTER_SEED,
                                  .replication = 3,
                                  .next_node = CLUSTER_NODES + 1,
                                  .next_replica = 1,
                                  .node_count = CLUSTER_NODES,
                                  .nodes = c->nodes,
                                  .shard_count = CLUSTER_SHARDS,
                                  .shards = c->shards}};
    c->reports = tide_arena_new(0);
    pthread_rwlock_init(&c->lock, NULL);
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
        struct member *m = &c->members[i];

        c->nodes[i].id = i + 1;
        m->cluster = c;
        m->node = i + 1;
        snprintf(m->dir, sizeof(m->dir), "/tmp/tidemark-member-XXXXXX");
        assert_non_null(mkdtemp(m->dir));
        m->self = (struct tide_ingester_cluster){.node = m->node,
                                                 .identity_seed = CLUSTER_SEED,
                                                 .writer_id = 1,
                                                 .transport = {m, send_frame},
                                                 .context = m,
                                                 .fetch = fetch_file,
                                                 .clock_of = clock_of,
                                                 .leader = leader_of,
                                                 .is_leaderless = is_leaderless,
                                                 .quotas = ask_quotas,
                                                 .led = led};
        m->options = (struct tide_ingester_options){.cluster = &m->self,
                                                    .data_dir = m->dir,
                                                    .loop_threads = 1,
                                                    .checkpoint_log_bytes = 64u << 20,
                                                    .disk_free_bytes_min = 1,
                                                    .tenants_max = 100,
                                                    .exemplars_max = 100};
        m->options.signals.of[signal->id] = signal;
    }
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++) {
        struct tide_cluster_shard *shard = &c->shards[i];

        for (uint32_t node = 1; node <= 3; node++) {
            const uint64_t id = TIDE_RAFT_REPLICA(node, c->map.next_replica++);

            shard->replicas[shard->replica_count++] =
                (struct tide_cluster_replica){.id = id, .state = TIDE_REPLICA_INITIAL};
            shard->initial[shard->initial_count++] = id;
        }
    }
}

void cluster_deinit(struct cluster *c)
{
    for (uint32_t node = 1; node <= CLUSTER_NODES; node++) {
        if (c->members[node - 1].ingester != NULL)
            cluster_close(c, node);
        remove_tree(c->members[node - 1].dir);
    }
    tide_arena_free(c->reports);
    pthread_rwlock_destroy(&c->lock);
}

void cluster_open(struct cluster *c, uint32_t node)
{
    cluster_open_by(c, node, &c->map);
}

void cluster_open_by(struct cluster *c, uint32_t node, const struct tide_cluster_map *map)
{
    struct member *m = &c->members[node - 1];
    struct tide_ingester *ingester;
    struct tide_diag diag = {{0}};

    if (tide_ingester_open(&m->options, &ingester, &diag) != TIDE_OK)
        fail_msg("opening node %u: %s", node, diag.text);
    pthread_rwlock_wrlock(&c->lock);
    m->ingester = ingester;
    pthread_rwlock_unlock(&c->lock);
    tide_ingester_map_set(ingester, map);
}

void cluster_close(struct cluster *c, uint32_t node)
{
    struct member *m = &c->members[node - 1];
    struct tide_ingester *ingester = m->ingester;

    pthread_rwlock_wrlock(&c->lock);
    m->ingester = NULL;
    pthread_rwlock_unlock(&c->lock);
    tide_ingester_close(ingester);
}

void cluster_map_next(struct cluster *c)
{
    c->map.version++;
    for (uint32_t i = 0; i < CLUSTER_NODES; i++)
        if (c->members[i].ingester != NULL)
            tide_ingester_map_set(c->members[i].ingester, &c->map);
}

void cluster_wait(struct cluster *c, bool (*ready)(struct cluster *c, void *context), void *context,
                  const char *what)
{
    const int64_t until_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS;

    while (!ready(c, context)) {
        if (tide_clock_mono_ms() > until_ms)
            fail_msg("waited in vain until %s", what);
        pause_ms(10);
    }
}

/* ---- Looking ---- */

const Cluster__ShardReport *cluster_report(struct cluster *c, uint32_t node, uint32_t shard)
{
    struct tide_ingester *ingester = c->members[node - 1].ingester;
    Cluster__Report report;

    if (ingester == NULL)
        return NULL;
    tide_arena_reset(c->reports);
    cluster__report__init(&report);
    assert_int_equal(tide_ingester_report(ingester, c->reports, &report), TIDE_OK);
    assert_int_equal(report.node, node);
    return tide_report_find_shard(&report, shard);
}

struct leader_of {
    uint32_t shard, node;
};

static bool some_leads(struct cluster *c, void *context)
{
    struct leader_of *leader = context;

    for (uint32_t node = 1; node <= CLUSTER_NODES; node++) {
        const Cluster__ShardReport *report = cluster_report(c, node, leader->shard);

        if (report == NULL || !report->leads)
            continue;
        leader->node = node;
        return true;
    }
    return false;
}

uint32_t cluster_leader(struct cluster *c, uint32_t shard)
{
    struct leader_of leader = {.shard = shard};

    cluster_wait(c, some_leads, &leader, "a shard is led");
    return leader.node;
}

/* ---- Writing ---- */

struct pushing {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    bool done;
    enum tide_err err;
    uint32_t rejects;
};

static void pushed(void *context, const struct tide_push_result *result)
{
    struct pushing *pushing = context;

    pthread_mutex_lock(&pushing->lock);
    pushing->err = result->err;
    pushing->rejects = result->reject_count;
    pushing->done = true;
    pthread_cond_signal(&pushing->wake);
    pthread_mutex_unlock(&pushing->lock);
}

static enum tide_err push_to(struct tide_ingester *ingester, uint32_t shard, struct tide_slice item)
{
    const struct tide_push_sink *sink = tide_ingester_sink(ingester);
    struct pushing pushing = {.done = false};
    struct tide_buf bytes = {0};

    tide_buf_slice(&bytes, item);
    assert_int_equal(tide_buf_ok(&bytes), TIDE_OK);
    pthread_mutex_init(&pushing.lock, NULL);
    pthread_cond_init(&pushing.wake, NULL);
    sink->push(sink->context, shard, &bytes, pushed, &pushing);
    sink->flush(sink->context);
    pthread_mutex_lock(&pushing.lock);
    while (!pushing.done)
        pthread_cond_wait(&pushing.wake, &pushing.lock);
    pthread_mutex_unlock(&pushing.lock);
    pthread_cond_destroy(&pushing.wake);
    pthread_mutex_destroy(&pushing.lock);
    tide_buf_deinit(&bytes);
    assert_int_equal(pushing.rejects, 0);
    return pushing.err;
}

void cluster_push(struct cluster *c, uint32_t shard, struct tide_slice item)
{
    const int64_t until_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS;

    for (uint32_t i = 0;; i++) {
        struct tide_ingester *ingester = c->members[i % CLUSTER_NODES].ingester;
        enum tide_err err = TIDE_ERR_NOT_LEADER;

        if (ingester != NULL)
            err = push_to(ingester, shard, item);
        if (err == TIDE_OK)
            return;
        assert_true(err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_UNAVAILABLE);
        if (tide_clock_mono_ms() > until_ms)
            fail_msg("nobody takes a push for shard %u", shard);
        if (i % CLUSTER_NODES == CLUSTER_NODES - 1)
            pause_ms(20);
    }
}

/* ---- Reading ---- */

struct digest_of {
    uint32_t shard;
    const uint32_t *nodes;
    uint32_t count;
    uint64_t index;
    struct tide_hash128 digest;
};

static bool all_digested(struct cluster *c, void *context)
{
    struct digest_of *of = context;
    uint64_t index;

    for (uint32_t i = 0; i < of->count; i++) {
        struct tide_ingester *ingester = c->members[of->nodes[i] - 1].ingester;
        struct tide_hash128 digest;

        if (tide_ingester_digest(ingester, of->shard, &index, &digest) != TIDE_OK ||
            index != of->index)
            return false;
        if (i > 0 && !tide_hash128_eq(digest, of->digest))
            fail_msg("shard %u: nodes %u and %u differ at index %llu", of->shard, of->nodes[0],
                     of->nodes[i], (unsigned long long)index);
        of->digest = digest;
    }
    return true;
}

void cluster_digest(struct cluster *c, uint32_t shard, const uint32_t *nodes, uint32_t count)
{
    const int64_t until_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS;
    struct digest_of of = {.shard = shard, .nodes = nodes, .count = count};

    while (tide_ingester_digest_request(c->members[cluster_leader(c, shard) - 1].ingester, shard,
                                        &of.index) != TIDE_OK) {
        if (tide_clock_mono_ms() > until_ms)
            fail_msg("nobody takes a mark for shard %u", shard);
        pause_ms(20);
    }
    assert_true(of.index > 0);
    cluster_wait(c, all_digested, &of, "all replicas have the digest");
}

/* ---- Moving ---- */

bool cluster_is_voter_of_all(struct cluster *c, void *context)
{
    const struct seat *seat = context;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        const Cluster__ShardReport *report = cluster_report(c, cluster_leader(c, shard), shard);
        bool voter = false;

        if (report == NULL)
            return false;
        for (size_t i = 0; i < report->n_members; i++)
            voter = voter || (TIDE_RAFT_NODE_OF(report->members[i]->replica) == seat->node &&
                              report->members[i]->voter);
        if (!voter)
            return false;
    }
    return true;
}

bool cluster_is_member_of_none(struct cluster *c, void *context)
{
    const struct seat *seat = context;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        const Cluster__ShardReport *report = cluster_report(c, cluster_leader(c, shard), shard);

        if (report == NULL || report->n_members != 3 || !report->settled)
            return false;
        for (size_t i = 0; i < report->n_members; i++)
            if (TIDE_RAFT_NODE_OF(report->members[i]->replica) == seat->node)
                return false;
    }
    return true;
}

bool cluster_has_nothing(struct cluster *c, void *context)
{
    const struct seat *seat = context;
    uint64_t replica;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        if (cluster_report(c, seat->node, shard) != NULL ||
            tide_raft_node_group(tide_ingester_raft(c->members[seat->node - 1].ingester), shard + 1,
                                 &replica) != TIDE_ERR_NOT_FOUND)
            return false;
    return true;
}

void cluster_map_move(struct cluster *c, uint32_t from, uint32_t to)
{
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++) {
        struct tide_cluster_shard *shard = &c->shards[i];

        for (uint32_t k = 0; k < shard->replica_count; k++)
            if (TIDE_RAFT_NODE_OF(shard->replicas[k].id) == from)
                shard->replicas[k].state = TIDE_REPLICA_LEAVING;
        shard->replicas[shard->replica_count++] = (struct tide_cluster_replica){
            .id = TIDE_RAFT_REPLICA(to, c->map.next_replica++), .state = TIDE_REPLICA_JOINING};
    }
    cluster_map_next(c);
}

void cluster_map_forget(struct cluster *c, uint32_t node)
{
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++) {
        struct tide_cluster_shard *shard = &c->shards[i];

        for (uint32_t k = 0; k < shard->replica_count; k++)
            if (TIDE_RAFT_NODE_OF(shard->replicas[k].id) == node)
                shard->replicas[k--] = shard->replicas[--shard->replica_count];
    }
    cluster_map_next(c);
}
