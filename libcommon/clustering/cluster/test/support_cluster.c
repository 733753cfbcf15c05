#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_cluster.h"
#include "support_port.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/raft/node.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

void rig_sleep_ms(int64_t ms)
{
    struct timespec t = {.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};

    nanosleep(&t, NULL);
}

static void remove_all(const char *dir)
{
    DIR *open_dir = opendir(dir);
    struct dirent *entry;
    char path[2 * RIG_PATH_BYTES + 256];

    if (open_dir == NULL)
        return;
    while ((entry = readdir(open_dir)) != NULL) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        snprintf(path, sizeof(path), "%s/%s", dir, entry->d_name);
        if (unlink(path) != 0)
            remove_all(path);
    }
    closedir(open_dir);
    rmdir(dir);
}

static void address_choose(char out[64])
{
    snprintf(out, 64, "127.0.0.1:%u", test_port_reserve());
}

void rig_init(struct rig *rig, uint32_t seeds, uint32_t shards)
{
    const char *base = getenv("TMPDIR");

    memset(rig, 0, sizeof(*rig));
    snprintf(rig->dir, sizeof(rig->dir), "%s/tide-cluster-XXXXXX", base == NULL ? "/tmp" : base);
    assert_non_null(mkdtemp(rig->dir));
    rig->seed_count = seeds;
    rig->shard_count = shards;
    for (uint32_t i = 0; i < RIG_NODES_MAX; i++) {
        struct rig_node *node = &rig->nodes[i];

        node->rig = rig;
        node->index = i;
        snprintf(node->dir, sizeof(node->dir), "%.200s/node-%u", rig->dir, i);
        assert_int_equal(mkdir(node->dir, 0750), 0);
        address_choose(node->address);
        pthread_mutex_init(&node->raft_lock, NULL);
        if (i < seeds)
            rig->seeds[i] = node->address;
    }
}

void rig_deinit(struct rig *rig)
{
    for (uint32_t i = 0; i < RIG_NODES_MAX; i++)
        rig_down(rig, i);
    /* Until all are down they send to each other. */
    for (uint32_t i = 0; i < RIG_NODES_MAX; i++)
        pthread_mutex_destroy(&rig->nodes[i].raft_lock);
    remove_all(rig->dir);
}

/* ---- One node ---- */

static void transport_send(void *context, uint32_t to, struct tide_buf *frame)
{
    struct rig_node *from = context;
    bool sent = false; /* Two may have the same identity. */

    for (uint32_t i = 0; i < RIG_NODES_MAX && !sent; i++) {
        struct rig_node *node = &from->rig->nodes[i];

        pthread_mutex_lock(&node->raft_lock);
        sent = node->raft != NULL && node->identity.node == to;
        if (sent)
            assert_int_equal(tide_raft_receive(node->raft, from->identity.node, frame), TIDE_OK);
        pthread_mutex_unlock(&node->raft_lock);
    }
    tide_buf_deinit(frame);
}

/* The preferred node, or else the first, leads each shard, whose group is as the map wants it. */
static enum tide_err node_report(void *context, struct tide_arena *arena, Cluster__Report *out)
{
    struct rig_node *node = context;
    const struct tide_cluster_map *map = tide_cluster_view_map(node->view);

    rig_sleep_ms(node->rig->report_ms);
    out->map_version = map->version;
    if (out->shards_unchanged_since != 0 && map->version == node->reported_version) {
        tide_cluster_view_release(node->view, map);
        return TIDE_OK;
    }
    node->reported_version = map->version;
    out->shards_unchanged_since = 0;
    out->shards = tide_arena_new_array(arena, map->shard_count, sizeof(*out->shards));
    assert_non_null(out->shards);
    for (uint32_t s = 0; s < map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &map->shards[s];
        const struct tide_cluster_replica *here =
            tide_cluster_shard_replica_on(shard, node->identity.node);
        const struct tide_raft_group_stats stats = {
            .leads = shard->preferred == node->identity.node, .term = map->version};
        struct tide_raft_members members = {.settled = true};

        if (here == NULL)
            continue;
        for (uint32_t i = 0; i < shard->replica_count; i++)
            if (shard->replicas[i].state != TIDE_REPLICA_LEAVING)
                members.list[members.count++] = (struct tide_raft_member){
                    .replica = shard->replicas[i].id, .role = TIDE_RAFT_VOTER, .recent = true};
        out->shards[out->n_shards++] = tide_report_shard(s, here->id, &stats, &members, arena);
    }
    tide_cluster_view_release(node->view, map);
    return TIDE_OK;
}

static void node_changed(void *context)
{
    struct rig_node *node = context;

    atomic_fetch_add(&node->changes, 1);
}

static enum tide_err node_open(struct rig_node *node)
{
    char log_dir[RIG_PATH_BYTES + 8];
    struct tide_raft_options options = {.transport = {node, transport_send},
                                        .election_timeout_ms = 500,
                                        .dir = log_dir,
                                        .loop_threads = 1,
                                        .sync = true};
    struct tide_raft_node *raft = NULL;
    enum tide_err err = tide_control_join(node->control, &node->stop, &node->identity, &node->diag);

    if (err != TIDE_OK)
        return err;
    snprintf(log_dir, sizeof(log_dir), "%s/log", node->dir);
    options.node = node->identity.node;
    while (tide_clock_mono_ms() < atomic_load(&node->held_until_ms) && !atomic_load(&node->stop))
        rig_sleep_ms(10);
    err = tide_raft_node_open(&options, &raft, &node->diag);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&node->raft_lock);
    node->raft = raft;
    pthread_mutex_unlock(&node->raft_lock);
    return tide_control_start(node->control, raft, &node->diag);
}

static void *node_main(void *context)
{
    struct rig_node *node = context;

    node->err = node_open(node);
    return NULL;
}

void rig_up(struct rig *rig, uint32_t index)
{
    struct rig_node *node = &rig->nodes[index];
    struct tide_rpc_options rpc = {.pollers = 1};
    struct tide_cluster_view_options view = {.seeds = rig->seeds,
                                             .seed_count = rig->seed_count,
                                             .dir = node->dir,
                                             .roles = "ingester",
                                             .address = node->address,
                                             .changed = node_changed,
                                             .context = node};
    struct tide_control_options options = {.data_dir = node->dir,
                                           .advertise = node->address,
                                           .zone = "",
                                           .seeds = rig->seeds,
                                           .seed_count = rig->seed_count,
                                           .shard_count = rig->shard_count,
                                           .replication = rig->seed_count == 1 ? 1 : 3,
                                           .placement = {.moves_max = 8, .node_moves_max = 4},
                                           .dead_after_ms = rig->dead_after_ms,
                                           .report = node_report,
                                           .context = node};

    assert_null(node->env);
    memset(&node->diag, 0, sizeof(node->diag));
    atomic_store(&node->stop, false);
    assert_int_equal(tide_rpc_env_new(&rpc, &node->env, NULL), TIDE_OK);
    view.env = options.env = node->env;
    assert_int_equal(tide_cluster_view_new(&view, &node->view, NULL), TIDE_OK);
    options.view = node->view;
    assert_int_equal(tide_control_new(&options, &node->control, &node->diag), TIDE_OK);
    assert_int_equal(tide_rpc_server_new(node->env, &node->server), TIDE_OK);
    assert_int_equal(tide_control_register(node->control, node->server), TIDE_OK);
    if (tide_rpc_server_start(node->server, node->address, &node->diag) != TIDE_OK)
        fail_msg("%s", node->diag.text);
    node->opening = true;
    assert_int_equal(pthread_create(&node->thread, NULL, node_main, node), 0);
}

enum tide_err rig_joined(struct rig *rig, uint32_t index)
{
    struct rig_node *node = &rig->nodes[index];

    if (node->opening)
        pthread_join(node->thread, NULL);
    node->opening = false;
    if (node->err != TIDE_OK && node->err != TIDE_ERR_CANCELED)
        print_message("node %u: %s: %s\n", index, tide_err_text(node->err), node->diag.text);
    return node->err;
}

void rig_down(struct rig *rig, uint32_t index)
{
    struct rig_node *node = &rig->nodes[index];
    struct tide_raft_node *raft;

    if (node->env == NULL)
        return;
    atomic_store(&node->stop, true);
    (void)rig_joined(rig, index);
    tide_rpc_server_stop(node->server, 100);
    tide_control_stop(node->control);
    pthread_mutex_lock(&node->raft_lock);
    raft = node->raft;
    node->raft = NULL;
    pthread_mutex_unlock(&node->raft_lock);
    if (raft != NULL)
        tide_raft_node_close(raft);
    tide_control_free(node->control);
    tide_cluster_view_free(node->view);
    tide_rpc_env_free(node->env);
    node->env = NULL;
}

bool rig_has_identity(const struct rig *rig, uint32_t index)
{
    char path[RIG_PATH_BYTES + 32];

    snprintf(path, sizeof(path), "%s/cluster.identity", rig->nodes[index].dir);
    return access(path, F_OK) == 0;
}

void rig_forget(struct rig *rig, uint32_t index)
{
    remove_all(rig->nodes[index].dir);
    assert_int_equal(mkdir(rig->nodes[index].dir, 0750), 0);
}

void rig_forget_log(struct rig *rig, uint32_t index)
{
    char dir[RIG_PATH_BYTES + 8];

    snprintf(dir, sizeof(dir), "%s/log", rig->nodes[index].dir);
    remove_all(dir);
}

void rig_copy(struct rig *rig, uint32_t from, uint32_t to)
{
    char line[2 * RIG_PATH_BYTES + 32];

    snprintf(line, sizeof(line), "cp -r '%s/.' '%s'", rig->nodes[from].dir, rig->nodes[to].dir);
    assert_int_equal(system(line), 0); /* NOLINT(cert-env33-c): both are ours. */
}

void rig_move(struct rig *rig, uint32_t index)
{
    address_choose(rig->nodes[index].address);
}

/* ---- Waiting ---- */

bool rig_map_wait(struct rig *rig, uint32_t index, bool (*fn)(const struct tide_cluster_map *map),
                  int64_t timeout_ms)
{
    int64_t until_ms = tide_clock_mono_ms() + timeout_ms;

    for (;;) {
        struct tide_cluster_view *view = rig->nodes[index].view;
        const struct tide_cluster_map *map = tide_cluster_view_map(view);
        bool yes = map != NULL && fn(map);

        tide_cluster_view_release(view, map);
        if (yes || tide_clock_mono_ms() > until_ms)
            return yes;
        rig_sleep_ms(20);
    }
}

uint32_t rig_leader_wait(struct rig *rig, uint32_t index, int64_t timeout_ms)
{
    int64_t until_ms = tide_clock_mono_ms() + timeout_ms;

    for (;;) {
        uint32_t leader =
            tide_cluster_view_leader(rig->nodes[index].view, TIDE_CLUSTER_CONTROL, NULL);

        if (leader != 0 || tide_clock_mono_ms() > until_ms)
            return leader;
        rig_sleep_ms(20);
    }
}
