/* Runs the decision logic of several nodes over a model of their links. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/health_private.h"

#include "tide/base/integer.h"

#define NODES_MAX 5
#define IN_FLIGHT_MAX 256
/* Time advances in these steps. Node i checks itself i steps after node 0. */
#define STEP_MS 50

struct node {
    struct tide__health health;
    struct tide__health_check check;
    int64_t link_ms;  /* Delays each probe from and to this node. */
    bool is_paused;   /* It makes no checks, and probes wait for it. */
    bool accuses_all; /* Its probes say that their receiver is slow. */
    unsigned faults;  /* How often it has left TIDE_RAFT_FAULT_NONE. */
};

struct packet {
    uint32_t from, to;
    int64_t arrival_ms;
    struct tide__probe probe;
};

static struct node nodes[NODES_MAX];
static struct packet packets[IN_FLIGHT_MAX];
static uint32_t node_count, packet_count;
static int64_t now_ms;

static const struct tide__health_check fast = {.cpu_ms = 1, .write_ms = 2};
static const struct tide__health_check slow_disk = {.cpu_ms = 1, .write_ms = 400};

static void check_and_send(uint32_t index)
{
    struct node *node = &nodes[index];
    const bool was_healthy = node->health.fault == TIDE_RAFT_FAULT_NONE;

    if (node->check.write_waits)
        node->check.write_ms += TIDE__HEALTH_CHECK_MS;
    if (node->check.loop_waits || node->check.loop_computes)
        node->check.cpu_ms += TIDE__HEALTH_CHECK_MS;
    tide__health_step(&node->health, &node->check, now_ms);
    node->faults += was_healthy && node->health.fault != TIDE_RAFT_FAULT_NONE;
    for (uint32_t i = 0; i < node->health.peer_count; i++) {
        struct packet packet = {.from = index, .to = node->health.peers[i].node - 1};

        packet.arrival_ms = now_ms + node->link_ms + nodes[packet.to].link_ms;
        packet.probe = tide__health_probe(&node->health, i, now_ms);
        if (node->accuses_all) {
            packet.probe.observed_ms = UINT32_MAX;
            packet.probe.quorum_ms = 0;
        }
        assert_true(packet_count < IN_FLIGHT_MAX);
        packets[packet_count++] = packet;
    }
}

static void deliver(void)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < packet_count; i++) {
        const struct packet packet = packets[i];

        if (packet.arrival_ms > now_ms || nodes[packet.to].is_paused)
            packets[kept++] = packet;
        else
            tide__health_receive(&nodes[packet.to].health, packet.from + 1, &packet.probe, now_ms);
    }
    packet_count = kept;
}

static void run_ms(int64_t duration_ms)
{
    for (const int64_t end_ms = now_ms + duration_ms; now_ms < end_ms; now_ms += STEP_MS) {
        const uint32_t due = (uint32_t)(now_ms % TIDE__HEALTH_CHECK_MS / STEP_MS);

        if (due < node_count && !nodes[due].is_paused)
            check_and_send(due);
        deliver();
    }
}

/* Starts healthy nodes that are all peers of each other. */
static void start(uint32_t count)
{
    node_count = count;
    packet_count = 0;
    now_ms = 1000;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t peers[NODES_MAX];
        uint32_t peer_count = 0;

        nodes[i] = (struct node){.health.node = i + 1, .check = fast};
        for (uint32_t k = 0; k < count; k++)
            if (k != i)
                peers[peer_count++] = k + 1;
        tide__health_set_peers(&nodes[i].health, peers, peer_count);
    }
    run_ms(2000);
}

static const char *fault_of(uint32_t index)
{
    return tide_raft_fault_name(tide__health_fault(&nodes[index].health));
}

static unsigned all_faults(void)
{
    unsigned count = 0;

    for (uint32_t i = 0; i < node_count; i++)
        count += nodes[i].faults;
    return count;
}

static void test_health__finds_and_names_one_slow_node_which_then_recovers(void **state)
{
    const struct {
        struct tide__health_check check;
        int64_t link_ms;
        int64_t found_ms;
        const char *name;
    } cases[] = {{slow_disk, 0, 3500, "disk_slow"},
                 {{.write_waits = true}, 0, 3500, "disk_stalled"},
                 {{.read_stalled = true}, 0, 3000, "disk_stalled"},
                 {{.write_failed = true}, 0, 3000, "disk_failing"},
                 {{.loop_waits = true}, 0, 3500, "thread_stuck"},
                 {{.cpu_ms = 400, .write_ms = 100}, 0, 3500, "cpu_starved"},
                 {fast, 300, 5000, "network_slow"},
                 {fast, 2000, 7000, "network_slow"}};

    (void)state;
    for (uint32_t count = 3; count <= NODES_MAX; count++) {
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
            start(count);
            nodes[1].check = cases[i].check;
            nodes[1].link_ms = cases[i].link_ms;
            run_ms(2500);
            assert_string_equal(fault_of(1), "");
            run_ms(cases[i].found_ms - 2500);
            assert_string_equal(fault_of(1), cases[i].name);
            run_ms(60000);
            assert_true(tide__health_peer_is_unhealthy(&nodes[0].health, 2));
            assert_true(tide__health_slowest_ms(&nodes[0].health) >=
                        cases[i].link_ms + cases[i].check.write_ms);
            nodes[1].check = fast;
            nodes[1].link_ms = 0;
            run_ms(6000);
            assert_string_equal(fault_of(1), "recovering");
            assert_false(tide__health_peer_is_unhealthy(&nodes[0].health, 2));
            run_ms(5000);
            assert_string_equal(fault_of(1), "");
            assert_int_equal(all_faults(), 1);
        }
    }
}

static void test_health__blames_nobody_if_all_or_most_are_slow(void **state)
{
    (void)state;
    for (uint32_t first = 0; first < 2; first++) {
        start(3);
        for (uint32_t i = first; i < 3; i++)
            nodes[i].check.write_ms = 800 + 400 * (int64_t)i;
        run_ms(60000);
        assert_int_equal(all_faults(), 0);
        start(3);
        for (uint32_t i = first; i < 3; i++)
            nodes[i].link_ms = 400;
        run_ms(60000);
        assert_int_equal(all_faults(), 0);
    }
}

static void test_health__blames_no_node_that_the_quorum_needs(void **state)
{
    (void)state;
    start(3);
    nodes[0].is_paused = true;
    nodes[1].check = slow_disk;
    run_ms(30000);
    assert_int_equal(all_faults(), 0);
}

static void test_health__a_far_zone_is_healthy_even_after_a_fault(void **state)
{
    (void)state;
    start(3);
    nodes[2].link_ms = 100;
    for (uint32_t i = 0; i < 3; i++)
        nodes[i].check.cpu_ms = 60;
    run_ms(30000);
    nodes[2].link_ms = 400; /* One delay. */
    run_ms(500);
    nodes[2].link_ms = 100;
    run_ms(30000);
    assert_int_equal(all_faults(), 0);
    nodes[2].check = slow_disk;
    run_ms(10000);
    nodes[2].check = nodes[0].check;
    run_ms(10000);
    assert_int_equal(all_faults(), 1);
    assert_string_equal(fault_of(2), "");
}

static void test_health__a_node_near_the_limit_does_not_flap(void **state)
{
    (void)state;
    start(3);
    for (int i = 0; i < 10; i++) {
        nodes[0].check.write_ms = 320;
        run_ms(20000);
        nodes[0].check.write_ms = 280;
        run_ms(20000);
        assert_string_equal(fault_of(0), "disk_slow");
    }
    assert_int_equal(all_faults(), 1);
}

static void test_health__ignores_pauses_and_rare_delays_but_not_frequent_ones(void **state)
{
    (void)state;
    start(3);
    for (int64_t pause_ms = 500; pause_ms < 30000; pause_ms *= 2) {
        nodes[0].is_paused = true;
        run_ms(pause_ms);
        nodes[0].is_paused = false;
        nodes[0].check.cpu_ms = pause_ms;
        run_ms(500);
        nodes[0].check = fast;
        run_ms(5000);
    }
    for (int64_t fast_ms = 1500; fast_ms >= 500; fast_ms -= 1000) {
        assert_int_equal(all_faults(), 0);
        for (int i = 0; i < 30; i++) {
            nodes[0].check = slow_disk;
            run_ms(500);
            nodes[0].check = fast;
            run_ms(fast_ms);
        }
    }
    assert_int_equal(all_faults(), 1);
}

static void test_health__finds_a_link_that_often_waits_for_retransmissions(void **state)
{
    (void)state;
    start(3);
    /* Without its jitter, no round trip would reach the floor. */
    for (int i = 0; i < 8; i++) {
        nodes[0].link_ms = 250;
        run_ms(500);
        nodes[0].link_ms = 0;
        run_ms(1500);
    }
    assert_string_equal(fault_of(0), "network_slow");
    assert_int_equal(all_faults(), 1);
}

static void test_health__finds_a_node_that_is_too_starved_for_most_of_its_checks(void **state)
{
    (void)state;
    start(3);
    nodes[0].check.cpu_ms = 1000;
    for (int i = 0; i < 4; i++) {
        nodes[0].is_paused = true;
        run_ms(1000);
        nodes[0].is_paused = false;
        run_ms(500);
    }
    assert_string_equal(fault_of(0), "cpu_starved");
}

/* Returns for how long node 0 is recovering after a short fault. */
static int64_t hold_ms(void)
{
    int64_t ms = 0;

    nodes[0].check = slow_disk;
    run_ms(5000);
    nodes[0].check = fast;
    for (; nodes[0].health.fault != TIDE_RAFT_FAULT_NONE; run_ms(500))
        ms += nodes[0].health.fault == TIDE_RAFT_FAULT_RECOVERING ? 500 : 0;
    return ms;
}

static void test_health__each_relapse_doubles_the_hold_until_it_is_forgotten(void **state)
{
    (void)state;
    start(3);
    for (int64_t ms = 5000; ms <= 160000; ms *= 2)
        assert_int_equal(hold_ms(), ms);
    assert_int_equal(hold_ms(), 160000);
    run_ms(300000);
    assert_int_equal(hold_ms(), 5000);
}

static void test_health__believes_no_minority_of_observers(void **state)
{
    const struct tide__probe hostile = {UINT64_MAX, UINT64_MAX, UINT32_MAX, UINT32_MAX,
                                        UINT32_MAX, 0,          true};

    (void)state;
    for (uint32_t count = 2; count <= NODES_MAX; count++) {
        start(count);
        nodes[0].accuses_all = true;
        nodes[1].accuses_all = count == 5;
        run_ms(30000);
        assert_int_equal(all_faults(), 0);
    }
    start(3);
    for (int i = 0; i < 60; i++) {
        tide__health_receive(&nodes[0].health, 3, &hostile, now_ms);
        tide__health_receive(&nodes[0].health, 9, &hostile, now_ms);
        run_ms(500);
    }
    assert_int_equal(all_faults(), 0);
}

/* Each of the two is slow at half of the checks, so both have most votes against them. */
static void test_health__only_a_minority_is_unhealthy(void **state)
{
    (void)state;
    start(3);
    for (uint32_t i = 0; i < 60; i++) {
        nodes[i % 2].check = slow_disk;
        nodes[1 - i % 2].check = fast;
        run_ms(2000);
        assert_false(tide_raft_fault_is_active(nodes[0].health.fault) &&
                     tide_raft_fault_is_active(nodes[1].health.fault));
    }
    assert_true(all_faults() > 0);
}

static void test_health__a_node_that_does_not_work_needs_no_peers(void **state)
{
    (void)state;
    start(3);
    nodes[0].check.write_waits = true;
    nodes[1].check.loop_waits = true;
    nodes[2].check.loop_computes = true;
    run_ms(19500);
    assert_string_equal(fault_of(0), "");
    assert_string_equal(fault_of(1), "apply_slow");
    run_ms(500);
    assert_string_equal(fault_of(0), "disk_stalled");
    assert_string_equal(fault_of(1), "thread_stuck");
    run_ms(99500);
    assert_string_equal(fault_of(2), "apply_slow");
    run_ms(500);
    assert_string_equal(fault_of(2), "thread_stuck");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_health__finds_and_names_one_slow_node_which_then_recovers),
        cmocka_unit_test(test_health__blames_nobody_if_all_or_most_are_slow),
        cmocka_unit_test(test_health__blames_no_node_that_the_quorum_needs),
        cmocka_unit_test(test_health__a_far_zone_is_healthy_even_after_a_fault),
        cmocka_unit_test(test_health__a_node_near_the_limit_does_not_flap),
        cmocka_unit_test(test_health__ignores_pauses_and_rare_delays_but_not_frequent_ones),
        cmocka_unit_test(test_health__finds_a_link_that_often_waits_for_retransmissions),
        cmocka_unit_test(test_health__finds_a_node_that_is_too_starved_for_most_of_its_checks),
        cmocka_unit_test(test_health__each_relapse_doubles_the_hold_until_it_is_forgotten),
        cmocka_unit_test(test_health__believes_no_minority_of_observers),
        cmocka_unit_test(test_health__only_a_minority_is_unhealthy),
        cmocka_unit_test(test_health__a_node_that_does_not_work_needs_no_peers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
