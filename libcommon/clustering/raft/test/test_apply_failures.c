/* Tests that no process stops because of corrupt entries, entries of a newer version, or logs
 * restored from copies of different times. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "log/log_store_private.h"
#include "node/node_private.h"
#include "support_cluster.h"

#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* ---- Broken entries ---- */

struct skipped {
    struct test_app app;
    uint64_t index;
    struct tide_buf bytes;
};

static void app_skipped(void *context, uint64_t index, struct tide_slice bytes)
{
    struct skipped *skipped = context; /* Its first member is the application's context. */

    skipped->index = index;
    tide_buf_slice(&skipped->bytes, bytes);
}

static struct tide__payload *command(uint64_t value)
{
    struct tide__item item = {{0}, NULL};
    struct tide__payload *payload;

    tide_buf_add(&item.data, &value, sizeof(value));
    payload = tide__payload_of_items(&item, 1);
    assert_non_null(payload);
    return payload;
}

/* Appends entries to the log of group 1, which ends at last, as its leader of this term would. */
static void append(const char *dir, uint64_t last, uint64_t term, struct tide__payload **payloads,
                   uint32_t count)
{
    struct tide__entry entries[8];
    struct tide__op op = {.kind = TIDE__OP_APPEND,
                          .group = 1,
                          .first = last + 1,
                          .prev_term = term,
                          .entry_count = count,
                          .entries = entries};
    struct tide_diag diag = {""};
    struct tide__db *db;

    for (uint32_t i = 0; i < count; i++)
        entries[i] = (struct tide__entry){term, TIDE__ENTRY_COMMAND, payloads[i]};
    assert_int_equal(tide__db_open(dir, NULL, true, &db, &diag), TIDE_OK);
    assert_int_equal(tide__db_write(db, &op, NULL, &diag), TIDE_OK);
    tide__db_close(db);
    for (uint32_t i = 0; i < count; i++)
        tide__payload_unref(payloads[i]);
}

/* The bytes of a command of two numbers, one of which was altered. */
static struct tide__payload *spoilt(size_t at)
{
    struct tide__item items[2] = {{{0}, NULL}, {{0}, NULL}};
    const uint64_t value = 77;
    struct tide__payload *payload, *copy;
    struct tide_buf bytes = {0};

    for (int i = 0; i < 2; i++)
        tide_buf_add(&items[i].data, &value, sizeof(value));
    payload = tide__payload_of_items(items, 2);
    assert_non_null(payload);
    for (uint32_t i = 0; i < payload->part_count; i++)
        tide_buf_slice(&bytes, payload->parts[i]);
    tide__payload_unref(payload);
    assert_true(at < bytes.len);
    bytes.ptr[at] ^= 0x40;
    copy = tide__payload_of_buf(&bytes);
    assert_non_null(copy);
    return copy;
}

static void test_apply_failures__broken_entries_are_skipped_whole(void **state)
{
    struct skipped skipped = {.index = 0};
    struct tide_raft_group_options options = {.id = 1};
    struct tide_raft_group_stats stats;
    struct tide__payload *payloads[5];
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_diag diag = {""};
    char dir[TEST_PATH_BYTES];

    (void)state;
    test_dir_make(dir);
    test_app_init(&skipped.app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &skipped.app);
    test_propose(group, 1, 0);
    assert_true(test_app_wait(&skipped.app, 1));
    tide_raft_group_stats(group, &stats);
    tide_raft_node_close(node);

    payloads[0] = spoilt(0); /* The length of the first item. */
    /* The length of the second item. The first must not be applied either. */
    payloads[1] = spoilt(9);
    payloads[2] = command(2);
    payloads[3] = tide__payload_copy(TIDE_SLICE("\x80")); /* Half a length. */
    payloads[4] = command(3);
    append(dir, stats.last_index, stats.term, payloads, 5);

    test_app_deinit(&skipped.app);
    test_app_init(&skipped.app);
    options.app = test_app_hooks(&skipped.app);
    options.app.skipped = app_skipped;
    node = test_node_open(dir, 1);
    assert_int_equal(tide_raft_group_open(node, &options, &group, &diag), TIDE_OK);
    assert_int_equal(tide_raft_group_wait_ready(group, 10000), TIDE_OK);
    test_propose(group, 4, 0); /* The replica still works. */
    assert_true(test_app_wait(&skipped.app, 1));
    assert_int_equal(skipped.app.count, 4);
    for (uint64_t i = 0; i < 4; i++)
        assert_int_equal(skipped.app.values[i], i + 1);
    assert_int_equal(skipped.index, stats.last_index + 4);
    assert_int_equal(skipped.bytes.len, 2 * 2 * 9 + 1);
    tide_raft_node_close(node);
    tide_buf_deinit(&skipped.bytes);
    test_app_deinit(&skipped.app);
    test_dir_remove(dir);
}

/* ---- No memory ---- */

static void test_apply_failures__entries_wait_for_memory(void **state)
{
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct test_app app;
    char dir[TEST_PATH_BYTES];

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    tide_mem_pressure_set(true);
    test_propose(group, 1, 0);
    cluster_sleep_ms(100);
    assert_int_equal(app.count, 0);
    assert_int_equal(app.failures, 0);
    tide_mem_pressure_set(false);
    assert_true(test_app_wait(&app, 1));
    assert_int_equal(app.count, 1);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

/* ---- Newer versions ---- */

#define NEWER 1000u

static void write_some(struct cluster *cluster, uint64_t first, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        enum tide_err err = TIDE_ERR_UNAVAILABLE;

        while (err != TIDE_OK)
            err = cluster_write(cluster, cluster_leader(cluster, 0, CLUSTER_NONE), 0, first + i);
    }
}

static void test_apply_failures__a_replica_stops_before_what_a_newer_program_wrote(void **state)
{
    static struct cluster cluster;
    struct tide_raft_group_stats stats;
    uint32_t old, leader;

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    old = cluster_leader(&cluster, 0, CLUSTER_NONE);
    cluster.apps[old][0].reads_below = NEWER;
    assert_int_equal(cluster_write(&cluster, old, 0, 1), TIDE_OK);
    /* It was stored, although no proposer is notified. */
    assert_int_equal(cluster_write(&cluster, old, 0, NEWER), TIDE_ERR_UNAVAILABLE);
    leader = cluster_leader(&cluster, 0, old);
    write_some(&cluster, 2, 1);
    cluster_wait_count(&cluster, leader, 0, 3);
    tide_raft_group_stats(cluster.groups[old][0], &stats);
    assert_true(stats.stopped_index > 0);
    assert_int_equal(stats.applied_index, stats.stopped_index - 1);
    assert_int_equal(cluster.apps[old][0].count, 1);
    assert_int_equal(cluster_checkpoint_try(&cluster, old, 0), TIDE_ERR_UNAVAILABLE);

    /* It still stores what others write, so that one of them may be lost; but it does not lead. */
    cluster_node_stop(&cluster, 3 - old - leader);
    write_some(&cluster, 3, 1);
    cluster_node_stop(&cluster, leader);
    cluster_node_start(&cluster, 3 - old - leader);
    cluster_group_start(&cluster, 3 - old - leader, 0, cluster_replica(3 - old - leader), 3);
    cluster_sleep_ms(1000);
    tide_raft_group_stats(cluster.groups[old][0], &stats);
    assert_false(stats.leads);

    /* After an upgrade it continues from there. */
    cluster_node_start(&cluster, leader);
    cluster_group_start(&cluster, leader, 0, cluster_replica(leader), 3);
    cluster_node_stop(&cluster, old);
    cluster.apps[old][0].reads_below = 0;
    cluster_node_start(&cluster, old);
    cluster_group_start(&cluster, old, 0, cluster_replica(old), 3);
    write_some(&cluster, 4, 1);
    cluster_wait_value(&cluster, old, 0, 4);
    cluster_wait_count(&cluster, old, 0, 5);
    cluster_close(&cluster);
}

/* ---- Restored copies ---- */

static void copy_dir(const char *from, const char *to)
{
    char command_line[4096];

    snprintf(command_line, sizeof(command_line), "rm -rf '%s' && cp -r '%s' '%s'", to, from, to);
    assert_int_equal(system(command_line), 0);
}

static void node_up(struct cluster *cluster, uint32_t node)
{
    cluster_node_start(cluster, node);
    cluster_group_start(cluster, node, 0, cluster_replica(node), 3);
}

/* Nodes are copied one after the other while writes go on, then all copies are restored. The one of
 * the newest copy comes last: it holds what the others have never heard of, or have replaced. */
static void test_apply_failures__a_restored_log_that_conflicts_is_given_up(void **state)
{
    static struct cluster cluster;
    char copies[3][TEST_PATH_BYTES + 8], saved[TEST_PATH_BYTES + 8];
    struct tide_raft_group_stats stats = {.lost = false};
    struct tide_diag diag = {""};

    (void)state;
    cluster_open(&cluster, 3, 3, 1);
    for (uint32_t node = 0; node < 3; node++) {
        write_some(&cluster, 100 * node, 20);
        cluster_wait_value(&cluster, node, 0, 100 * node + 19); /* The quorum may not include it. */
        cluster_checkpoint(&cluster, node, 0);
        cluster_node_stop(&cluster, node);
        snprintf(copies[node], sizeof(copies[node]), "%s-copy", cluster.dirs[node]);
        copy_dir(cluster.dirs[node], copies[node]);
        node_up(&cluster, node);
    }
    write_some(&cluster, 300, 5);
    for (uint32_t node = 0; node < 3; node++)
        cluster_node_stop(&cluster, node);
    for (uint32_t node = 0; node < 3; node++)
        copy_dir(copies[node], cluster.dirs[node]);
    node_up(&cluster, 0);
    node_up(&cluster, 1);
    write_some(&cluster, 1000, 40);
    node_up(&cluster, 2);
    for (int i = 0; i < 2000 && !stats.lost; i++) {
        cluster_sleep_ms(10);
        tide_raft_group_stats(cluster.groups[2][0], &stats);
    }
    assert_true(stats.lost);
    write_some(&cluster, 2000, 5); /* The others go on. */

    /* Its old data can be saved, and another replica replaces it. */
    snprintf(saved, sizeof(saved), "%s-saved", cluster.dirs[2]);
    assert_int_equal(tide_raft_group_dump(cluster.groups[2][0], saved, &diag), TIDE_OK);
    assert_int_equal(unlink(saved), 0);
    assert_int_equal(tide_raft_group_destroy(cluster.groups[2][0], &diag), TIDE_OK);
    cluster_group_start(&cluster, 2, 0, TIDE_RAFT_REPLICA(3, 2), 0);
    while (tide_raft_change(cluster.groups[cluster_leader(&cluster, 0, CLUSTER_NONE)][0],
                            TIDE_RAFT_ADD, TIDE_RAFT_REPLICA(3, 2), 1) != TIDE_OK)
        cluster_sleep_ms(10);
    /* A repeated write may be there twice; a read sees all of them. */
    for (uint32_t node = 1; node < 3; node++) {
        size_t count;

        cluster_wait_value(&cluster, node, 0, 2004);
        while (cluster_read(&cluster, node, 0, 5000, &count) != TIDE_OK)
            cluster_sleep_ms(10);
    }
    assert_int_equal(cluster.apps[2][0].count, cluster.apps[1][0].count);
    assert_memory_equal(cluster.apps[2][0].values, cluster.apps[1][0].values,
                        cluster.apps[1][0].count * sizeof(uint64_t));
    cluster_close(&cluster);
    for (uint32_t node = 0; node < 3; node++)
        test_dir_remove(copies[node]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_apply_failures__broken_entries_are_skipped_whole),
        cmocka_unit_test(test_apply_failures__entries_wait_for_memory),
        cmocka_unit_test(test_apply_failures__a_replica_stops_before_what_a_newer_program_wrote),
        cmocka_unit_test(test_apply_failures__a_restored_log_that_conflicts_is_given_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
