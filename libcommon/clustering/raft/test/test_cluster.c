#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/node_private.h"
#include "support_cluster.h"

#include "tide/base/clock.h"

#include <stdlib.h>

/* Writes count values from first on, each until it is acknowledged. */
static void write_all(struct cluster *cluster, uint32_t group, uint64_t first, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        enum tide_err err;

        do {
            err = cluster_write(cluster, cluster_leader(cluster, group, CLUSTER_NONE), group,
                                first + i);
            if (err != TIDE_OK)
                cluster_sleep_ms(5);
        } while (err != TIDE_OK);
    }
}

/* All have the same values in the same order; those from first on are there. */
static void assert_same(struct cluster *cluster, uint32_t group, const uint32_t *nodes,
                        uint32_t node_count, uint64_t first, size_t count)
{
    const struct cluster_app *one = &cluster->apps[nodes[0]][group];
    uint8_t *seen = calloc(count + 1, 1);

    /* A write that was repeated may be there twice, so no count tells that a node has all. */
    for (uint32_t i = 0; i < node_count; i++) {
        size_t applied;

        for (int tries = 0; cluster_read(cluster, nodes[i], group, 5000, &applied) != TIDE_OK;
             tries++) {
            assert_in_range(tries, 0, 6000);
            cluster_sleep_ms(10);
        }
    }
    for (uint32_t i = 1; i < node_count; i++) {
        assert_int_equal(cluster->apps[nodes[i]][group].count, one->count);
        assert_memory_equal(cluster->apps[nodes[i]][group].values, one->values,
                            one->count * sizeof(uint64_t));
    }
    for (size_t i = 0; i < one->count; i++)
        if (one->values[i] >= first && one->values[i] < first + count)
            seen[one->values[i] - first] = 1;
    for (size_t i = 0; i < count; i++)
        assert_int_equal(seen[i], 1);
    free(seen);
}

static const uint32_t all_nodes[] = {0, 1, 2, 3};

static void test_cluster__replicates_every_write(void **state)
{
    static struct cluster cluster;
    struct tide_raft_members members;
    uint32_t leader, other;
    size_t count;

    (void)state;
    cluster_open_steady(&cluster, 3, 3, 2);
    for (uint32_t group = 0; group < 2; group++) {
        write_all(&cluster, group, 0, 200);
        for (uint32_t node = 0; node < 3; node++)
            cluster_wait_count(&cluster, node, group, 200);
        assert_same(&cluster, group, all_nodes, 3, 0, 200);
    }
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    other = (leader + 1) % 3;
    assert_int_equal(cluster_write(&cluster, other, 0, 7), TIDE_ERR_NOT_LEADER);
    for (uint32_t node = 0; node < 3; node++) { /* Followers serve reads, too. */
        while (cluster_read(&cluster, node, 0, 5000, &count) != TIDE_OK) /* An election. */
            cluster_sleep_ms(1);
        assert_int_equal(count, 200);
    }
    assert_int_equal(cluster.apps[other][0].leader, cluster_replica(leader));
    assert_int_equal(tide_raft_members(cluster.groups[leader][0], &members), TIDE_OK);
    assert_int_equal(members.count, 3);
    assert_true(members.settled);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(members.list[i].role, TIDE_RAFT_VOTER);
        assert_true(members.list[i].recent);
        assert_true(members.list[i].match_index > 0);
    }
    assert_int_equal(tide_raft_members(cluster.groups[other][0], &members), TIDE_OK);
    assert_int_equal(members.list[0].match_index, 0);
    assert_int_equal(
        tide_raft_change(cluster.groups[other][0], TIDE_RAFT_REMOVE, cluster_replica(leader), 1),
        TIDE_ERR_NOT_LEADER);
    assert_int_equal(
        tide_raft_change(cluster.groups[leader][0], TIDE_RAFT_REMOVE, cluster_replica(leader), 1),
        TIDE_ERR_INVALID);
    assert_int_equal(
        tide_raft_change(cluster.groups[leader][0], TIDE_RAFT_REMOVE, cluster_replica(other), 3),
        TIDE_ERR_INVALID);
    cluster_close(&cluster);
}

static bool is_lagging(struct cluster *cluster, uint32_t leader, uint32_t node)
{
    struct tide_raft_members members;

    assert_int_equal(tide_raft_members(cluster->groups[leader][0], &members), TIDE_OK);
    for (uint32_t i = 0; i < members.count; i++)
        if (members.list[i].replica == cluster_replica(node))
            return members.list[i].lagging;
    fail();
    return false;
}

/* Reports the node that is disconnected, and not one that is catching up. */
static void test_cluster__tells_who_stays_behind(void **state)
{
    static struct cluster cluster;
    uint32_t leader, deaf, other;
    int64_t start_ms;

    (void)state;
    cluster_open_steady(&cluster, 3, 3, 1);
    (void)cluster_leader(&cluster, 0, CLUSTER_NONE);
    start_ms = tide_clock_mono_ms();
    write_all(&cluster, 0, 0, 10);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    deaf = (leader + 1) % 3;
    other = (leader + 2) % 3;
    cluster_cut(&cluster, deaf, true, true);
    write_all(&cluster, 0, 10, 10);
    for (uint64_t i = 0; !is_lagging(&cluster, leader, deaf); i++)
        write_all(&cluster, 0, 20 + i, 1);
    assert_true(tide_clock_mono_ms() - start_ms >= 1900); /* Not before two seconds. */
    assert_false(is_lagging(&cluster, leader, other));
    cluster_heal(&cluster);
    while (is_lagging(&cluster, leader, deaf))
        cluster_sleep_ms(10);
    cluster_close(&cluster);
}

static void test_cluster__goes_on_when_a_leader_dies(void **state)
{
    static struct cluster cluster;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    for (uint64_t round = 0; round < 3; round++) {
        uint32_t leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
        int64_t start_ms;

        write_all(&cluster, 0, round * 100, 50);
        cluster_cut(&cluster, leader, true, true);
        start_ms = tide_clock_mono_ms();
        cluster_node_stop(&cluster, leader);
        cluster_heal(&cluster);
        (void)cluster_leader(&cluster, 0, leader);
        print_message("led again after %lld ms\n", (long long)(tide_clock_mono_ms() - start_ms));
        write_all(&cluster, 0, round * 100 + 50, 50);
        cluster_node_start(&cluster, leader);
        cluster_group_start(&cluster, leader, 0, cluster_replica(leader), 3);
    }
    write_all(&cluster, 0, 300, 1);
    for (uint32_t node = 0; node < 3; node++)
        cluster_wait_count(&cluster, node, 0, 301);
    assert_same(&cluster, 0, all_nodes, 3, 0, 301);
    cluster_close(&cluster);
}

static void change_until_taken(struct cluster *cluster, uint32_t group,
                               enum tide_raft_change change, uint64_t replica)
{
    enum tide_err err;

    do {
        uint32_t leader = cluster_leader(cluster, group, CLUSTER_NONE);

        err = tide_raft_change(cluster->groups[leader][group], change, replica, 2);
        if (err == TIDE_ERR_INVALID)
            fail_msg("change %d of %llu makes no sense", (int)change, (unsigned long long)replica);
        cluster_sleep_ms(10);
    } while (err != TIDE_OK);
}

/* -1: not a member; else its role. */
static int role_of(struct cluster *cluster, uint32_t group, uint64_t replica, bool *settled)
{
    uint32_t leader = cluster_leader(cluster, group, CLUSTER_NONE);
    struct tide_raft_members members;

    assert_int_equal(tide_raft_members(cluster->groups[leader][group], &members), TIDE_OK);
    *settled = members.settled;
    for (uint32_t i = 0; i < members.count; i++)
        if (members.list[i].replica == replica)
            return (int)members.list[i].role;
    return -1;
}

static void wait_role(struct cluster *cluster, uint32_t group, uint64_t replica, int role)
{
    bool settled = false;

    for (int i = 0; i < 4000; i++) {
        int now = role_of(cluster, group, replica, &settled);

        if (now == role && settled)
            return;
        /* A promotion gives up when the learner is slow: it is requested again. */
        if (role == TIDE_RAFT_VOTER && now == TIDE_RAFT_LEARNER && settled)
            change_until_taken(cluster, group, TIDE_RAFT_PROMOTE, replica);
        cluster_sleep_ms(5);
    }
    fail_msg("role %d was not reached", role);
}

/* Opens a cluster whose group 0 has a checkpoint of 100 writes. Returns its leader. */
static uint32_t open_with_checkpoint(struct cluster *cluster)
{
    uint32_t leader;

    cluster_open_steady(cluster, 4, 3, 1);
    cluster->pad = 20000; /* More than a leader keeps before its checkpoint. */
    write_all(cluster, 0, 0, 100);
    leader = cluster_leader(cluster, 0, CLUSTER_NONE);
    cluster_checkpoint(cluster, leader, 0);
    return leader;
}

static uint64_t held_ticket(struct cluster_app *app)
{
    uint64_t ticket;

    pthread_mutex_lock(&app->lock);
    ticket = app->held_ticket;
    pthread_mutex_unlock(&app->lock);
    return ticket;
}

/* No node has the checkpoint any more: the leader has taken another one. */
static void test_cluster__fetches_the_next_checkpoint_if_one_is_gone(void **state)
{
    static struct cluster cluster;
    uint64_t fresh = cluster_replica(3);
    struct cluster_app *app = &cluster.apps[3][0];
    uint64_t ticket;
    uint32_t leader;

    (void)state;
    leader = open_with_checkpoint(&cluster);
    app->holds_fetch = true;
    cluster_group_start(&cluster, 3, 0, fresh, 0);
    change_until_taken(&cluster, 0, TIDE_RAFT_ADD, fresh);
    while ((ticket = held_ticket(app)) == 0)
        cluster_sleep_ms(5);
    write_all(&cluster, 0, 100, 100);
    cluster_checkpoint(&cluster, leader, 0);
    write_all(&cluster, 0, 200, 50);
    tide_raft_fetched(cluster.groups[3][0], ticket, TIDE_ERR_NOT_FOUND);
    write_all(&cluster, 0, 250, 300);
    cluster_wait_count(&cluster, 3, 0, 550);
    cluster_close(&cluster);
}

static void test_cluster__moves_a_replica_by_fetching_a_checkpoint(void **state)
{
    static struct cluster cluster;
    uint64_t fresh = cluster_replica(3), replica;
    struct tide_raft_group *group = NULL;
    struct tide_diag diag = {""};
    uint32_t leader;

    (void)state;
    leader = open_with_checkpoint(&cluster);
    write_all(&cluster, 0, 100, 20);
    cluster_checkpoint(&cluster, leader, 0);

    cluster.apps[3][0].fetch_failures_left = 1;
    cluster_group_start(&cluster, 3, 0, fresh, 0);
    change_until_taken(&cluster, 0, TIDE_RAFT_ADD, fresh);
    wait_role(&cluster, 0, fresh, TIDE_RAFT_LEARNER);
    write_all(&cluster, 0, 120, 20);
    cluster_wait_count(&cluster, 3, 0, 140);
    assert_true(cluster.apps[3][0].fetches >= 2); /* The first fails. */
    assert_true(cluster.apps[3][0].restores >= 1);
    cluster.pad = 0;
    change_until_taken(&cluster, 0, TIDE_RAFT_PROMOTE, fresh);
    wait_role(&cluster, 0, fresh, TIDE_RAFT_VOTER);

    /* The replaced replica is removed. If it leads, it first transfers leadership. */
    if (cluster_leader(&cluster, 0, CLUSTER_NONE) == 0) {
        change_until_taken(&cluster, 0, TIDE_RAFT_TRANSFER, fresh);
        (void)cluster_leader(&cluster, 0, 0);
    }
    change_until_taken(&cluster, 0, TIDE_RAFT_REMOVE, cluster_replica(0));
    wait_role(&cluster, 0, cluster_replica(0), -1);
    assert_int_equal(tide_raft_node_group(cluster.nodes[0], 0, &replica), TIDE_OK);
    assert_int_equal(replica, cluster_replica(0));
    assert_int_equal(tide_raft_group_destroy(cluster.groups[0][0], &diag), TIDE_OK);
    cluster.groups[0][0] = NULL;
    assert_int_equal(tide_raft_node_group(cluster.nodes[0], 0, &replica), TIDE_ERR_NOT_FOUND);
    write_all(&cluster, 0, 140, 20);

    /* It comes back under a new number; the old one is refused from then on. */
    cluster_group_start(&cluster, 0, 0, TIDE_RAFT_REPLICA(1, 2), 0);
    change_until_taken(&cluster, 0, TIDE_RAFT_ADD, TIDE_RAFT_REPLICA(1, 2));
    change_until_taken(&cluster, 0, TIDE_RAFT_PROMOTE, TIDE_RAFT_REPLICA(1, 2));
    wait_role(&cluster, 0, TIDE_RAFT_REPLICA(1, 2), TIDE_RAFT_VOTER);
    write_all(&cluster, 0, 160, 5);
    for (uint32_t node = 0; node < 4; node++)
        cluster_wait_count(&cluster, node, 0, 165);
    assert_same(&cluster, 0, all_nodes, 4, 0, 165);
    cluster_node_stop(&cluster, 0);
    cluster_node_start(&cluster, 0);
    assert_int_equal(tide_raft_group_open(
                         cluster.nodes[0],
                         &(struct tide_raft_group_options){.id = 0, .replica = cluster_replica(0)},
                         &group, &diag),
                     TIDE_ERR_EXISTS);
    cluster_group_start(&cluster, 0, 0, TIDE_RAFT_REPLICA(1, 2), 0);
    cluster_wait_count(&cluster, 0, 0, 165);
    cluster_close(&cluster);
}

/* After a restart, a checkpoint would keep no earlier entries. But the second one, at the same
 * index, must not remove those that the first has kept: libraft goes on offering them to node 2. */
static void test_cluster__catches_up_after_a_repeated_checkpoint(void **state)
{
    static struct cluster cluster;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    write_all(&cluster, 0, 0, 10);
    cluster_wait_value(&cluster, 2, 0, 9);
    cluster_node_stop(&cluster, 2);
    write_all(&cluster, 0, 10, 10);
    for (uint32_t node = 0; node < 2; node++)
        cluster_wait_value(&cluster, node, 0, 19);
    cluster_cut(&cluster, 0, true, true);
    for (uint32_t node = 0; node < 2; node++) {
        cluster_checkpoint(&cluster, node, 0);
        cluster_node_stop(&cluster, node);
        cluster_node_start(&cluster, node);
        cluster_group_start(&cluster, node, 0, cluster_replica(node), 3);
        cluster_checkpoint(&cluster, node, 0);
    }
    cluster_heal(&cluster);
    cluster_node_start(&cluster, 2);
    cluster_group_start(&cluster, 2, 0, cluster_replica(2), 3);
    cluster_wait_value(&cluster, 2, 0, 19);
    assert_same(&cluster, 0, all_nodes, 3, 0, 20);
    cluster_close(&cluster);
}

/* Two of three nodes are permanently lost. The third one continues alone, also after a restart, and
 * takes a new member. */
static void test_cluster__one_replica_can_continue_alone(void **state)
{
    static struct cluster cluster;
    struct tide_raft_log_end end, old;
    const uint64_t fresh = cluster_replica(3);

    (void)state;
    cluster_open(&cluster, 4, 3, 1);
    write_all(&cluster, 0, 0, 50);
    for (uint32_t node = 0; node < 3; node++)
        cluster_wait_count(&cluster, node, 0, 50);
    assert_int_equal(tide_raft_log_end(cluster.nodes[0], 7, &end), TIDE_ERR_NOT_FOUND);
    do
        assert_int_equal(tide_raft_log_end(cluster.nodes[0], 0, &end), TIDE_OK);
    while (end.leader == 0);
    assert_int_equal(tide_raft_recover(cluster.nodes[0], 0, &end), TIDE_ERR_INVALID);
    cluster_node_stop(&cluster, 1);
    cluster_node_stop(&cluster, 2);
    while (end.leader != 0)
        assert_int_equal(tide_raft_log_end(cluster.nodes[0], 0, &end), TIDE_OK);
    assert_int_equal(end.members.count, 3);
    old = end;
    old.last_index--;
    assert_int_equal(tide_raft_recover(cluster.nodes[0], 0, &old), TIDE_ERR_BUSY);
    assert_int_equal(tide_raft_recover(cluster.nodes[0], 0, &end), TIDE_OK);
    write_all(&cluster, 0, 50, 50);

    cluster_node_stop(&cluster, 0);
    cluster_node_start(&cluster, 0);
    cluster_group_start(&cluster, 0, 0, cluster_replica(0), 0);
    write_all(&cluster, 0, 100, 10);
    cluster_group_start(&cluster, 3, 0, fresh, 0);
    while (tide_raft_change(cluster.groups[0][0], TIDE_RAFT_ADD, fresh, 1) != TIDE_OK)
        cluster_sleep_ms(10);
    change_until_taken(&cluster, 0, TIDE_RAFT_PROMOTE, fresh);
    wait_role(&cluster, 0, fresh, TIDE_RAFT_VOTER);
    cluster_wait_count(&cluster, 3, 0, 110);
    assert_same(&cluster, 0, (const uint32_t[]){0, 3}, 2, 0, 110);
    cluster_close(&cluster);
}

static void test_cluster__stops_leading_while_its_log_is_broken(void **state)
{
    static struct cluster cluster;
    uint32_t leader;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    write_all(&cluster, 0, 0, 20);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster_depose_by_log_failure(&cluster, leader, 0);
    write_all(&cluster, 0, 20, 21);
    for (uint32_t node = 0; node < 3; node++)
        cluster_wait_count(&cluster, node, 0, 41);
    assert_same(&cluster, 0, all_nodes, 3, 0, 41);
    assert_int_equal(tide_raft_node_health(cluster.nodes[leader]), TIDE_OK);
    cluster_close(&cluster);
}

static void test_cluster__goes_on_when_a_new_term_is_not_stored(void **state)
{
    static struct cluster cluster;
    uint32_t leader;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    write_all(&cluster, 0, 0, 5);
    for (uint32_t node = 0; node < 3; node++) {
        cluster_wait_count(&cluster, node, 0, 5);
        atomic_store(&cluster.apps[node][0].loses_next_term, true);
    }
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster_cut(&cluster, leader, true, true);
    (void)cluster_leader(&cluster, 0, leader);
    cluster_heal(&cluster);
    write_all(&cluster, 0, 5, 5);
    for (uint32_t node = 0; node < 3; node++)
        cluster_wait_value(&cluster, node, 0, 9);
    assert_same(&cluster, 0, all_nodes, 3, 0, 10);
    cluster_close(&cluster);
}

static void test_cluster__a_full_disk_does_not_take_the_lead(void **state)
{
    static struct cluster cluster;
    uint32_t leader;

    (void)state;
    cluster_open_steady(&cluster, 3, 3, 1);
    write_all(&cluster, 0, 0, 5);
    cluster_node_stop(&cluster, 0);
    cluster.disk_free_bytes_min[0] = UINT64_MAX;
    cluster_node_start(&cluster, 0);
    cluster_group_start(&cluster, 0, 0, cluster_replica(0), 0);
    cluster_wait_count(&cluster, 0, 0, 5);
    leader = cluster_leader(&cluster, 0, 0); /* If node 0 was elected, it gives the lead away. */
    assert_int_equal(
        tide_raft_change(cluster.groups[leader][0], TIDE_RAFT_TRANSFER, cluster_replica(0), 0),
        TIDE_OK);
    cluster_sleep_ms(300);
    assert_int_equal(cluster_leader(&cluster, 0, CLUSTER_NONE), leader);
    cluster_close(&cluster);
}

/* One writer, and one reader that reads from any replica that claims to lead, while links are cut
 * and frames are lost: a read that starts after an acknowledged write sees it. */
struct readers {
    struct cluster *cluster;
    atomic_uint_fast64_t acked; /* Writes; each is one value or more. */
    atomic_bool stops;
    uint64_t reads, stale;
};

static void *reader_main(void *context)
{
    struct readers *readers = context;
    uint32_t node = 0;

    while (!atomic_load(&readers->stops)) {
        uint64_t acked = atomic_load(&readers->acked);
        size_t count;

        node = (node + 1) % 3;
        if (cluster_read(readers->cluster, node, 0, 500, &count) != TIDE_OK)
            continue;
        readers->reads++;
        readers->stale += count < acked;
    }
    return NULL;
}

static void test_cluster__reads_see_what_was_acknowledged(void **state)
{
    static struct cluster cluster;
    struct readers readers = {.cluster = &cluster};
    uint64_t value = 0;
    pthread_t thread;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    cluster_faults(&cluster, 30, 5);
    assert_int_equal(pthread_create(&thread, NULL, reader_main, &readers), 0);
    for (int round = 0; round < 6; round++) {
        uint32_t leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
        int64_t until_ms = tide_clock_mono_ms() + 600;
        size_t count;

        for (int i = 0; i < 60; i++)
            if (cluster_write(&cluster, leader, 0, value++) == TIDE_OK)
                atomic_fetch_add(&readers.acked, 1);
        /* For a while it still believes that it leads. */
        cluster_cut(&cluster, leader, round % 3 != 1, round % 3 != 2);
        assert_int_not_equal(cluster_read(&cluster, leader, 0, 50, &count), TIDE_OK);
        while (tide_clock_mono_ms() < until_ms) {
            for (uint32_t node = 0; node < 3; node++) {
                struct tide_raft_group_stats stats;

                tide_raft_group_stats(cluster.groups[node][0], &stats);
                if (node != leader && stats.leads &&
                    cluster_write(&cluster, node, 0, value++) == TIDE_OK)
                    atomic_fetch_add(&readers.acked, 1);
            }
            cluster_sleep_ms(1);
        }
        cluster_heal(&cluster);
    }
    atomic_store(&readers.stops, true);
    pthread_join(thread, NULL);
    assert_true(readers.reads > 20);
    assert_int_equal(readers.stale, 0);
    cluster_close(&cluster);
}

/* ---- Everything at once ---- */

#define STORM_SECONDS 6
#define STORM_WRITERS 2

/* Nodes are stopped only while no caller is inside one. */
struct storm {
    struct cluster *cluster;
    pthread_rwlock_t lock;
    /* Before taking the lock, so that a thread that stops a node need not wait. */
    pthread_mutex_t door;
    atomic_bool stops;
    atomic_uint_fast64_t next_value;
    pthread_mutex_t acked_lock; /* Guards the acknowledged values. */
    uint64_t *acked;
    size_t acked_count, acked_capacity;
    uint64_t reads, stale;
};

static void storm_enter(struct storm *storm, bool alone)
{
    pthread_mutex_lock(&storm->door);
    if (alone)
        pthread_rwlock_wrlock(&storm->lock);
    else
        pthread_rwlock_rdlock(&storm->lock);
    pthread_mutex_unlock(&storm->door);
}

static void storm_write(struct storm *storm, uint32_t node)
{
    uint64_t value = atomic_fetch_add(&storm->next_value, 1);
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    storm_enter(storm, false);
    if (storm->cluster->groups[node][0] != NULL)
        err = cluster_write(storm->cluster, node, 0, value);
    pthread_rwlock_unlock(&storm->lock);
    if (err == TIDE_OK) {
        pthread_mutex_lock(&storm->acked_lock);
        if (storm->acked_count == storm->acked_capacity) {
            storm->acked_capacity = storm->acked_capacity * 2 + 1024;
            storm->acked = realloc(storm->acked, storm->acked_capacity * sizeof(uint64_t));
        }
        storm->acked[storm->acked_count++] = value;
        pthread_mutex_unlock(&storm->acked_lock);
    } else {
        cluster_sleep_ms(1);
    }
}

static void *storm_writer(void *context)
{
    struct storm *storm = context;
    uint32_t node = 0;

    while (!atomic_load(&storm->stops)) {
        struct tide_raft_group_stats stats = {0};

        storm_enter(storm, false);
        if (storm->cluster->groups[node][0] != NULL)
            tide_raft_group_stats(storm->cluster->groups[node][0], &stats);
        pthread_rwlock_unlock(&storm->lock);
        if (stats.leads)
            storm_write(storm, node);
        else
            node = (node + 1) % 3;
    }
    return NULL;
}

static void *storm_reader(void *context)
{
    struct storm *storm = context;
    uint32_t node = 0;

    while (!atomic_load(&storm->stops)) {
        size_t acked, count = 0;
        enum tide_err err = TIDE_ERR_NOT_LEADER;

        pthread_mutex_lock(&storm->acked_lock);
        acked = storm->acked_count;
        pthread_mutex_unlock(&storm->acked_lock);
        storm_enter(storm, false);
        if (storm->cluster->groups[node][0] != NULL)
            err = cluster_read(storm->cluster, node, 0, 300, &count);
        pthread_rwlock_unlock(&storm->lock);
        if (err == TIDE_OK) {
            storm->reads++;
            storm->stale += count < acked;
        } else {
            node = (node + 1) % 3;
        }
        cluster_sleep_ms(1);
    }
    return NULL;
}

static void storm_restart(struct storm *storm, uint32_t node)
{
    struct cluster *cluster = storm->cluster;

    storm_enter(storm, true);
    cluster_node_stop(cluster, node);
    pthread_rwlock_unlock(&storm->lock);
    cluster_sleep_ms((int64_t)cluster_random(cluster, 500));
    storm_enter(storm, true);
    cluster_node_start(cluster, node);
    cluster_group_start(cluster, node, 0, cluster_replica(node), 3);
    pthread_rwlock_unlock(&storm->lock);
}

static void storm_act(struct storm *storm)
{
    struct cluster *cluster = storm->cluster;
    uint32_t node = (uint32_t)cluster_random(cluster, 3);
    struct tide__wal *wal = cluster->nodes[node]->wal;

    switch (cluster_random(cluster, 8)) {
    case 0:
    case 1:
        storm_restart(storm, node);
        break;
    case 2:
        tide__wal_fail(wal, tide__wal_generation(wal));
        break;
    case 3:
        cluster_cut(cluster, node, true, true);
        break;
    case 4:
        cluster_cut(cluster, node, cluster_random(cluster, 2) == 0, true);
        break;
    case 5:
        (void)!cluster_checkpoint_try(cluster, node, 0);
        break;
    case 6:
        (void)!tide_raft_change(cluster->groups[node][0], TIDE_RAFT_TRANSFER,
                                cluster_replica((node + 1) % 3), 2);
        break;
    default:
        cluster_heal(cluster);
        break;
    }
}

static int compare_values(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

    return left < right ? -1 : left > right;
}

static void test_cluster__loses_nothing_in_a_storm(void **state)
{
    static struct cluster cluster;
    const char *seconds = getenv("CLUSTER_SECONDS"), *seed = getenv("CLUSTER_SEED");
    int64_t until_ms = tide_clock_mono_ms() + (seconds ? atoi(seconds) : STORM_SECONDS) * 1000;
    struct storm storm = {.cluster = &cluster,
                          .lock = PTHREAD_RWLOCK_INITIALIZER,
                          .door = PTHREAD_MUTEX_INITIALIZER,
                          .acked_lock = PTHREAD_MUTEX_INITIALIZER};
    pthread_t threads[STORM_WRITERS + 1];
    const struct cluster_app *app = &cluster.apps[0][0];
    uint64_t *sorted;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    if (seed != NULL)
        cluster.random ^= (uint64_t)atoll(seed) * 0x9e3779b97f4a7c15u;
    cluster_faults(&cluster, 10, 3);
    cluster.pad = 20000;
    for (int i = 0; i < STORM_WRITERS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, storm_writer, &storm), 0);
    assert_int_equal(pthread_create(&threads[STORM_WRITERS], NULL, storm_reader, &storm), 0);
    while (tide_clock_mono_ms() < until_ms) {
        storm_act(&storm);
        cluster_sleep_ms((int64_t)cluster_random(&cluster, 400));
    }
    cluster_heal(&cluster);
    cluster_faults(&cluster, 0, 0);
    atomic_store(&storm.stops, true);
    for (int i = 0; i <= STORM_WRITERS; i++)
        pthread_join(threads[i], NULL);
    assert_int_equal(storm.stale, 0);
    cluster.pad = 0;
    write_all(&cluster, 0, UINT64_MAX / 2, 1);
    for (uint32_t node = 0; node < 3; node++)
        cluster_wait_value(&cluster, node, 0, UINT64_MAX / 2);
    assert_same(&cluster, 0, all_nodes, 3, UINT64_MAX / 2, 1);
    sorted = malloc(app->count * sizeof(uint64_t));
    memcpy(sorted, app->values, app->count * sizeof(uint64_t));
    qsort(sorted, app->count, sizeof(uint64_t), compare_values);
    for (size_t i = 1; i < app->count; i++)
        assert_true(sorted[i] > sorted[i - 1] || sorted[i] == UINT64_MAX / 2); /* None twice. */
    for (size_t i = 0; i < storm.acked_count; i++)
        assert_non_null(
            bsearch(&storm.acked[i], sorted, app->count, sizeof(uint64_t), compare_values));
    print_message(
        "acknowledged %zu of %llu, reads %llu, fetches %u\n", storm.acked_count,
        (unsigned long long)atomic_load(&storm.next_value), (unsigned long long)storm.reads,
        cluster.apps[0][0].fetches + cluster.apps[1][0].fetches + cluster.apps[2][0].fetches);
    free(sorted);
    free(storm.acked);
    cluster_close(&cluster);
}

static void send_vote(struct cluster *cluster, uint32_t node, uint32_t sender, uint64_t from,
                      uint64_t to, uint64_t term)
{
    struct tide__message message = {
        .type = TIDE__VOTE, .from = from, .to = to, .term = term, .disrupt = true};
    struct tide__frame frame = {{0}, 0};
    struct tide_buf bytes;
    uint32_t entry = 0;

    tide__frame_add(&frame, 0, &message, &entry);
    tide__frame_add(&frame, 99, &message, &entry); /* A group that is not here. */
    assert_int_equal(tide__frame_end(&frame, &bytes), TIDE_OK);
    assert_int_equal(tide_raft_receive(cluster->nodes[node], sender, &bytes), TIDE_OK);
}

static void test_cluster__takes_messages_for_its_replica_from_their_node_only(void **state)
{
    static struct cluster cluster;
    struct tide_raft_group_stats stats;
    struct tide_buf bytes = {0};
    uint32_t leader, node;
    uint64_t term;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    write_all(&cluster, 0, 0, 5);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    node = (leader + 1) % 3;
    /* A follower may not have heard of the first election yet. */
    tide_raft_group_stats(cluster.groups[leader][0], &stats);
    term = stats.term + 1000000000; /* Terms follow the clock. */
    send_vote(&cluster, node, 9, TIDE_RAFT_REPLICA(9, 1), TIDE_RAFT_REPLICA(node + 1, 2), term);
    send_vote(&cluster, node, 9, TIDE_RAFT_REPLICA(8, 1), cluster_replica(node), term);
    tide_buf_add(&bytes, "no frame", 8);
    assert_int_equal(tide_raft_receive(cluster.nodes[node], 9, &bytes), TIDE_ERR_CORRUPT);
    cluster_sleep_ms(50);
    tide_raft_group_stats(cluster.groups[node][0], &stats);
    assert_true(stats.term < term);
    /* The sender and the receiver matter. */
    send_vote(&cluster, node, 9, TIDE_RAFT_REPLICA(9, 1), cluster_replica(node), term);
    for (int i = 0; i < 2000 && stats.term < term; i++) {
        cluster_sleep_ms(5);
        tide_raft_group_stats(cluster.groups[node][0], &stats);
    }
    assert_true(stats.term >= term);
    cluster_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cluster__replicates_every_write),
        cmocka_unit_test(test_cluster__tells_who_stays_behind),
        cmocka_unit_test(test_cluster__goes_on_when_a_leader_dies),
        cmocka_unit_test(test_cluster__moves_a_replica_by_fetching_a_checkpoint),
        cmocka_unit_test(test_cluster__fetches_the_next_checkpoint_if_one_is_gone),
        cmocka_unit_test(test_cluster__catches_up_after_a_repeated_checkpoint),
        cmocka_unit_test(test_cluster__one_replica_can_continue_alone),
        cmocka_unit_test(test_cluster__stops_leading_while_its_log_is_broken),
        cmocka_unit_test(test_cluster__goes_on_when_a_new_term_is_not_stored),
        cmocka_unit_test(test_cluster__a_full_disk_does_not_take_the_lead),
        cmocka_unit_test(test_cluster__reads_see_what_was_acknowledged),
        cmocka_unit_test(test_cluster__loses_nothing_in_a_storm),
        cmocka_unit_test(test_cluster__takes_messages_for_its_replica_from_their_node_only),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
