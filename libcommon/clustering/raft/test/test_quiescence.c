#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/node_private.h"
#include "support_cluster.h"

#include "tide/base/clock.h"

#define GROUPS 4
#define WAIT_MS 60000

static void write_until_taken(struct cluster *cluster, uint32_t group, uint64_t value)
{
    while (cluster_write(cluster, cluster_leader(cluster, group, CLUSTER_NONE), group, value) !=
           TIDE_OK)
        cluster_sleep_ms(5);
}

/* Waits until all replicas of all groups on these nodes are quiescent. */
static void wait_quiescent(struct cluster *cluster, uint32_t node_count)
{
    struct tide_raft_members members;

    for (uint32_t node = 0; node < node_count; node++)
        for (uint32_t group = 0; group < cluster->group_count; group++)
            while (!tide__quiesce_members(cluster->groups[node][group], &members))
                cluster_sleep_ms(5);
}

static uint64_t complete_ms(struct cluster *cluster, uint32_t node, uint32_t group)
{
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(cluster->groups[node][group], &stats);
    return stats.complete_ms;
}

/* Returns whether the leader knows that all members are there. On a busy machine, the leader may
 * change at any time. */
static bool all_recent(struct cluster *cluster, uint32_t group)
{
    const uint32_t leader = cluster_leader(cluster, group, CLUSTER_NONE);
    struct tide_raft_members members;
    uint32_t recent = 0;

    assert_int_equal(tide_raft_members(cluster->groups[leader][group], &members), TIDE_OK);
    for (uint32_t i = 0; i < members.count; i++)
        recent += members.list[i].recent;
    return members.settled && recent == 3;
}

/* Opens three nodes whose groups have one entry, and waits until all of them are quiescent. */
static void open_quiescent(struct cluster *cluster)
{
    cluster_open(cluster, 3, 3, GROUPS);
    for (uint32_t group = 0; group < GROUPS; group++)
        write_until_taken(cluster, group, 1);
    wait_quiescent(cluster, 3);
}

/* The followers of quiescent groups still know that they are up to date. A write wakes a group. */
static void test_quiescence__groups_quiesce_until_somebody_writes(void **state)
{
    static struct cluster cluster;
    uint32_t other;
    uint64_t rested_ms;
    size_t count;

    (void)state;
    open_quiescent(&cluster);
    rested_ms = (uint64_t)tide_clock_mono_ms();
    for (uint32_t group = 0; group < GROUPS; group++) {
        /* The time of a replica that has become the leader meanwhile does not advance. */
        do {
            cluster_sleep_ms(5);
            other = (cluster_leader(&cluster, group, CLUSTER_NONE) + 1) % 3;
        } while (complete_ms(&cluster, other, group) <= rested_ms);
        while (!all_recent(&cluster, group))
            cluster_sleep_ms(5);
        while (cluster_read(&cluster, other, group, 5000, &count) != TIDE_OK)
            cluster_sleep_ms(5);
        assert_true(count >= 1); /* A write whose outcome was unknown is repeated. */
        write_until_taken(&cluster, group, 2);
        for (uint32_t node = 0; node < 3; node++)
            cluster_wait_count(&cluster, node, group, 2);
    }
    wait_quiescent(&cluster, 3);
    cluster_close(&cluster);
}

/* There are no writes or reads, so the quiescent replicas themselves must notice that a leader has
 * stopped or is cut off. */
static void test_quiescence__another_replica_leads_when_the_leader_is_gone(void **state)
{
    static struct cluster cluster;
    uint64_t known_ms[3], rested_ms;
    uint32_t leader, next;

    (void)state;
    open_quiescent(&cluster);
    rested_ms = (uint64_t)tide_clock_mono_ms();
    for (uint32_t node = 0; node < 3; node++)
        while ((known_ms[node] = complete_ms(&cluster, node, 0)) <= rested_ms &&
               node != cluster_leader(&cluster, 0, CLUSTER_NONE))
            cluster_sleep_ms(5);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster_cut(&cluster, leader, true, true);
    next = cluster_leader(&cluster, 0, leader);
    assert_true(complete_ms(&cluster, next, 0) >= known_ms[next]);
    cluster_heal(&cluster);
    wait_quiescent(&cluster, 3);
    next = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster_node_stop(&cluster, next);
    for (uint32_t group = 0; group < GROUPS; group++)
        (void)cluster_leader(&cluster, group, next);
    cluster_close(&cluster);
}

/* A replica whose log fails reports nothing, but its node leaves it out of the digest. */
static void test_quiescence__another_replica_leads_when_a_log_fails(void **state)
{
    static struct cluster cluster;
    uint32_t leader;

    (void)state;
    open_quiescent(&cluster);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster_depose_by_log_failure(&cluster, leader, 0);
    wait_quiescent(&cluster, 3);
    cluster_close(&cluster);
}

/* Without a member the leader does not quiesce. If another one quiesced alone, the digests of their
 * nodes would differ, and wake all groups that they share. */
static void test_quiescence__nobody_quiescent_while_a_member_is_gone(void **state)
{
    static struct cluster cluster;
    struct tide_raft_members members;
    uint32_t leader, gone;
    int64_t until_ms;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    write_until_taken(&cluster, 0, 1);
    wait_quiescent(&cluster, 3);
    leader = cluster_leader(&cluster, 0, CLUSTER_NONE);
    gone = (leader + 1) % 3;
    cluster_node_stop(&cluster, gone);
    until_ms = tide_clock_mono_ms() + WAIT_MS;
    for (uint32_t awake = 0; awake < 100; awake++) {
        assert_true(tide_clock_mono_ms() < until_ms);
        for (uint32_t node = 0; node < 3; node++)
            if (node != gone && tide__quiesce_members(cluster.groups[node][0], &members))
                awake = 0;
        cluster_sleep_ms(5);
    }
    cluster_close(&cluster);
}

/* Hangs until another group wakes, or for too long. */
static void hang(void *context, uint64_t applied)
{
    const int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;
    struct tide_raft_group **other = context;
    struct tide_raft_members members;

    (void)applied;
    while (*other != NULL && tide_clock_mono_ms() < until_ms) {
        cluster_sleep_ms(5);
        if (!tide__quiesce_members(*other, &members))
            *other = NULL;
    }
}

/* A node that gives no keepalives because one of its loops hangs must not lose the groups that
 * it leads on the others. */
static void test_quiescence__leaders_wake_while_another_loop_hangs(void **state)
{
    struct tide_raft_group *group, *other, *woken;
    struct tide_raft_members members;
    struct test_app apps[2];
    struct tide_raft_node *node;
    char dir[TEST_PATH_BYTES];

    (void)state;
    test_dir_make(dir);
    test_app_init(&apps[0]);
    test_app_init(&apps[1]);
    node = test_node_open(dir, 2);
    group = test_group_open(node, 0, &apps[0]);
    other = woken = test_group_open(node, 1, &apps[1]);
    while (!tide__quiesce_members(other, &members))
        cluster_sleep_ms(5);
    assert_int_equal(tide_raft_group_call(group, hang, &woken), TIDE_OK);
    assert_null(woken);
    while (!tide__quiesce_members(other, &members))
        cluster_sleep_ms(5);
    tide_raft_node_close(node);
    test_app_deinit(&apps[0]);
    test_app_deinit(&apps[1]);
    test_dir_remove(dir);
}

static void test_quiescence__digests_are_rarer_only_while_all_is_still(void **state)
{
    struct tide__heartbeat list[] = {{.node = 2, .count = 1, .digest = 7, .changed_ms = 5000},
                                     {.node = 3, .count = 1, .digest = 8}};
    struct tide__heartbeats heartbeats = {.list = list, .count = 2};

    (void)state;
    tide__heartbeats_receive(&heartbeats, 2, 7, 5900, true);
    tide__heartbeats_receive(&heartbeats, 3, 8, 5900, true);
    assert_false(
        tide__heartbeats_are_stable(&heartbeats, 5999, 1000)); /* A digest has just changed. */
    assert_true(tide__heartbeats_are_stable(&heartbeats, 6100, 1000));
    tide__heartbeats_receive(&heartbeats, 2, 7, 6100, true);
    tide__heartbeats_receive(&heartbeats, 3, 9, 6100, true);
    assert_false(
        tide__heartbeats_are_stable(&heartbeats, 6200, 1000)); /* Node 3 has another digest. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_quiescence__digests_are_rarer_only_while_all_is_still),
        cmocka_unit_test(test_quiescence__groups_quiesce_until_somebody_writes),
        cmocka_unit_test(test_quiescence__another_replica_leads_when_the_leader_is_gone),
        cmocka_unit_test(test_quiescence__another_replica_leads_when_a_log_fails),
        cmocka_unit_test(test_quiescence__nobody_quiescent_while_a_member_is_gone),
        cmocka_unit_test(test_quiescence__leaders_wake_while_another_loop_hangs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
