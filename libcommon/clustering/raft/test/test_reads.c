/* What the confirmation of reads costs. test_cluster.c and tests/sim check what they see. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/node_private.h"
#include "support_cluster.h"

#include "tide/base/clock.h"

#define GROUPS 4u
#define WAIT_MS 60000
#define READER 0u /* This node has one loop. */

static struct cluster cluster;

struct reads {
    atomic_uint done, failed, on_loop;
};

static void on_done(void *context, enum tide_err err, uint64_t applied)
{
    struct reads *reads = context;

    (void)applied;
    reads->failed += err != TIDE_OK;
    reads->on_loop += pthread_equal(pthread_self(), cluster.nodes[READER]->loops[0].thread) != 0;
    reads->done++;
}

/* Reads all groups at once, and adds the results to *reads. */
static void read_all(struct reads *reads, int64_t timeout_ms)
{
    const unsigned wanted = reads->done + GROUPS;
    struct tide_raft_read_request requests[GROUPS];

    for (uint32_t group = 0; group < GROUPS; group++)
        requests[group] = (struct tide_raft_read_request){cluster.groups[READER][group], timeout_ms,
                                                          reads, false};
    tide_raft_read(requests, GROUPS, true, on_done);
    while (reads->done < wanted)
        cluster_sleep_ms(1);
}

static uint64_t frames_sent(void)
{
    uint64_t count;

    pthread_mutex_lock(&cluster.lock);
    count = cluster.frame_count;
    pthread_mutex_unlock(&cluster.lock);
    return count;
}

static int start(void **state)
{
    (void)state;
    cluster_open_steady(&cluster, 3, 3, GROUPS);
    for (uint32_t group = 0; group < GROUPS; group++)
        while (cluster_write(&cluster, cluster_leader(&cluster, group, CLUSTER_NONE), group, 1) !=
               TIDE_OK)
            cluster_sleep_ms(5);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    cluster_close(&cluster);
    return 0;
}

static void test_reads__do_not_borrow_a_loop_that_writes(void **state)
{
    struct tide__loop *loop = &cluster.nodes[READER]->loops[0];
    const int64_t begun_ms = tide_clock_mono_ms();
    struct reads reads = {0};

    (void)state;
    while (cluster_write(&cluster, cluster_leader(&cluster, 0, CLUSTER_NONE), 0, 1) != TIDE_OK)
        cluster_sleep_ms(5);
    do { /* After a read, this node has the entry, too. */
        reads.failed = 0;
        read_all(&reads, 5000);
    } while (reads.failed > 0);
    while (!tide__loop_borrow(loop)) {
        assert_true(tide_clock_mono_ms() - begun_ms < WAIT_MS);
        cluster_sleep_ms(5);
    }
    tide__loop_give_back(loop);
    assert_true(tide_clock_mono_ms() - begun_ms >= 1000);
}

/* A peer with two loops responds with two frames, so asking both peers takes five. On a busy
 * machine a read may need more, so this waits for a series of cheap ones. */
static void test_reads__of_all_groups_take_one_exchange_and_wake_no_loop(void **state)
{
    const int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;

    (void)state;
    for (unsigned cheap = 0; cheap < 5;) {
        const uint64_t before = frames_sent();
        struct reads reads = {0};

        assert_true(tide_clock_mono_ms() < until_ms);
        read_all(&reads, 5000);
        if (reads.failed == 0 && reads.on_loop == 0 && frames_sent() - before <= 3)
            cheap++;
        else
            cheap = 0;
    }
}

/* One of the two peers is the one that is asked alone. */
static void test_reads__ask_another_voter_if_the_fast_one_is_gone(void **state)
{
    (void)state;
    for (uint32_t turn = 0; turn < 3; turn++) {
        struct reads reads = {0};

        cluster_cut(&cluster, 1 + turn % 2, true, true);
        read_all(&reads, 3000);
        assert_int_equal(reads.failed, 0);
        cluster_heal(&cluster);
    }
}

/* The loop sleeps, and must learn that it has reads to end. */
static void test_reads__fail_without_a_majority(void **state)
{
    struct reads reads = {0};

    (void)state;
    cluster_cut(&cluster, READER, true, true);
    read_all(&reads, 50);
    assert_int_equal(reads.failed, GROUPS);
    cluster_heal(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reads__do_not_borrow_a_loop_that_writes),
        cmocka_unit_test(test_reads__of_all_groups_take_one_exchange_and_wake_no_loop),
        cmocka_unit_test(test_reads__ask_another_voter_if_the_fast_one_is_gone),
        cmocka_unit_test(test_reads__fail_without_a_majority),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
