#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "log/log_store_private.h"
#include "node/node_private.h"
#include "support_raft.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void assert_values(const struct test_app *app, uint64_t first, size_t count)
{
    assert_int_equal(app->count, count);
    for (size_t i = 0; i < count; i++)
        assert_int_equal(app->values[i], first + i);
    for (size_t i = 1; i < count; i++)
        assert_true(app->indexes[i] >= app->indexes[i - 1]);
}

static void test_node__applies_each_proposal_once_and_in_order(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_raft_group_stats stats;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 2000; i++)
        test_propose(group, i, i % 300);
    assert_true(test_app_wait(&app, 2000));
    assert_values(&app, 0, 2000);
    assert_int_equal(app.tokens, 2000);
    assert_int_equal(app.failures, 0);
    tide_raft_node_close(node);
    assert_int_equal(app.applied, app.indexes[1999]);
    assert_true(app.batches >= 1);

    /* A restart applies them again, without tokens. */
    test_app_deinit(&app);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    assert_values(&app, 0, 2000);
    assert_int_equal(app.tokens, 0);
    assert_int_equal(app.restored_index, 0);
    tide_raft_group_stats(group, &stats);
    assert_true(stats.leads);
    assert_int_equal(stats.queue_bytes, 0);
    assert_int_equal(stats.applied_index, stats.last_index);
    assert_true(stats.log_bytes > 2000 * 8);
    test_propose(group, 2000, 0);
    assert_true(test_app_wait(&app, 1));
    assert_values(&app, 0, 2001);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static thread_local size_t items_on_this_thread;

static thread_local struct tide__wal *log_to_fail;

static bool count_item(void *context, struct tide_slice item)
{
    (void)context, (void)item;
    if (log_to_fail != NULL)
        tide__wal_fail(log_to_fail, tide__wal_generation(log_to_fail));
    return ++items_on_this_thread > 0;
}

static void test_node__replays_on_the_opening_thread_even_if_the_log_fails(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_raft_group_options options = {.id = 1};

    (void)state;
    test_dir_make(dir);
    for (int life = 0; life < 3; life++) {
        test_app_init(&app);
        options.app = test_app_hooks(&app);
        options.app.readable = count_item;
        node = test_node_open(dir, 1);
        log_to_fail = life == 2 ? node->wal : NULL;
        items_on_this_thread = 0;
        assert_int_equal(tide_raft_group_open(node, &options, &group, NULL), TIDE_OK);
        assert_int_equal(tide_raft_group_wait_ready(group, 60000), TIDE_OK);
        for (uint64_t i = 0; life == 0 && i < 10; i++) {
            test_propose(group, i, 0);
            assert_true(test_app_wait(&app, i + 1));
        }
        tide_raft_node_close(node);
        assert_values(&app, 0, 10);
        test_app_deinit(&app);
        if (life == 1)
            assert_int_equal(items_on_this_thread, 9);
    }
    test_dir_remove(dir);
}

static void test_node__removes_old_files_without_further_writes(void **state)
{
    char dir[TEST_PATH_BYTES], second[TEST_PATH_BYTES + 32];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;

    (void)state;
    test_dir_make(dir);
    snprintf(second, sizeof(second), "%s/0000000002.log", dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 40; i++) {
        test_propose(group, i, 1 << 20);
        assert_true(test_app_wait(&app, i + 1));
    }
    assert_int_equal(access(second, F_OK), 0);
    assert_int_equal(tide_raft_checkpoint(group, app.indexes[39], TIDE_SLICE("x")), TIDE_OK);
    for (int i = 0; i < 6000 && access(second, F_OK) == 0; i++)
        tide_clock_sleep_ms(10);
    assert_int_equal(access(second, F_OK), -1);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__starts_from_its_checkpoint(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_raft_group_stats stats;
    uint64_t index;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 2);
    group = test_group_open(node, 7, &app);
    for (uint64_t i = 0; i < 100; i++)
        test_propose(group, i, 1000);
    assert_true(test_app_wait(&app, 100));
    index = app.indexes[99];
    assert_int_equal(tide_raft_checkpoint(group, index + 1, TIDE_SLICE("x")), TIDE_ERR_INVALID);
    assert_int_equal(tide_raft_checkpoint(group, index, TIDE_SLICE("one")), TIDE_OK);
    tide_raft_group_stats(group, &stats);
    assert_int_equal(stats.checkpoint_index, index);
    assert_int_equal(stats.log_bytes, 0);
    assert_int_equal(tide_raft_checkpoint(group, index - 1, TIDE_SLICE("x")), TIDE_ERR_INVALID);
    /* The same index again only changes the descriptor. */
    assert_int_equal(tide_raft_checkpoint(group, index, TIDE_SLICE("two")), TIDE_OK);
    for (uint64_t i = 100; i < 150; i++)
        test_propose(group, i, 10);
    assert_true(test_app_wait(&app, 150));
    tide_raft_node_close(node);

    for (int restart = 0; restart < 3; restart++) {
        test_app_deinit(&app);
        test_app_init(&app);
        node = test_node_open(dir, 2);
        group = test_group_open(node, 7, &app);
        assert_int_equal(app.restored_index, index);
        assert_memory_equal(app.restored_descriptor.ptr, "two", 3);
        assert_values(&app, 100, 50);
        tide_raft_node_close(node);
    }
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__checkpoints_below_the_last_applied(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_raft_group_stats stats;
    uint64_t index;
    size_t kept = 0;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 50; i++) {
        test_propose(group, i, 100);
        assert_true(test_app_wait(&app, i + 1));
    }
    index = app.indexes[19];
    for (size_t i = 0; i < 50; i++)
        kept += app.indexes[i] > index;
    assert_int_equal(tide_raft_checkpoint(group, index, TIDE_SLICE("")), TIDE_OK);
    tide_raft_group_stats(group, &stats);
    assert_int_equal(stats.log_bytes, kept * (8 + 100 + 1));
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    (void)test_group_open(node, 1, &app);
    assert_int_equal(app.restored_index, index);
    assert_values(&app, 50 - kept, kept);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

#define THREAD_COUNT 6
#define GROUP_COUNT 9
#define PER_THREAD 200

struct writer {
    struct tide_raft_node *node;
    struct tide_raft_group **groups;
    uint64_t number;
};

/* Odd threads propose to all groups and wake the loops once. */
static void *writer_main(void *context)
{
    struct writer *writer = context;
    const bool together = writer->number % 2 == 1;

    for (uint64_t i = 0; i < PER_THREAD; i++) {
        for (int g = 0; g < GROUP_COUNT; g++)
            (together ? test_propose_more : test_propose)(writer->groups[g],
                                                          writer->number << 32 | i, i % 50);
        if (together)
            tide_raft_flush(writer->node);
    }
    return NULL;
}

static void test_node__keeps_each_threads_order_in_many_groups(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app apps[GROUP_COUNT];
    struct tide_raft_group *groups[GROUP_COUNT];
    struct writer writers[THREAD_COUNT];
    pthread_t threads[THREAD_COUNT];
    struct tide_raft_node *node;

    (void)state;
    test_dir_make(dir);
    node = test_node_open(dir, 3);
    for (uint32_t g = 0; g < GROUP_COUNT; g++) {
        test_app_init(&apps[g]);
        groups[g] = test_group_open(node, g + 1, &apps[g]);
    }
    for (uint64_t t = 0; t < THREAD_COUNT; t++) {
        writers[t] = (struct writer){node, groups, t};
        assert_int_equal(pthread_create(&threads[t], NULL, writer_main, &writers[t]), 0);
    }
    for (int t = 0; t < THREAD_COUNT; t++)
        pthread_join(threads[t], NULL);
    for (int g = 0; g < GROUP_COUNT; g++)
        assert_true(test_app_wait(&apps[g], THREAD_COUNT * PER_THREAD));
    tide_raft_node_close(node);
    for (int g = 0; g < GROUP_COUNT; g++) {
        uint64_t next[THREAD_COUNT] = {0};

        assert_int_equal(apps[g].tokens, THREAD_COUNT * PER_THREAD);
        for (size_t i = 0; i < apps[g].count; i++) {
            uint64_t thread = apps[g].values[i] >> 32;

            assert_true(thread < THREAD_COUNT);
            assert_int_equal(apps[g].values[i] & 0xffffffff, next[thread]);
            next[thread]++;
        }
        test_app_deinit(&apps[g]);
    }
    test_dir_remove(dir);
}

static void test_node__bounds_what_waits(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_raft_options options = {.dir = dir,
                                        .loop_threads = 1,
                                        .sync = true,
                                        .queue_bytes_max = 100000,
                                        .item_bytes_max = 200000};
    struct tide_raft_group_stats stats;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct test_app app;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    assert_int_equal(tide_raft_node_open(&options, &node, NULL), TIDE_OK);
    group = test_group_open(node, 1, &app);
    test_app_block(&app, true);
    /* An item leaves the queue when it is handed to the application. The others wait behind it. */
    test_propose(group, 0, 9992);
    do
        tide_raft_group_stats(group, &stats);
    while (stats.queue_bytes > 0);
    for (uint64_t i = 1; i <= 25; i++)
        test_propose(group, i, 9992);
    tide_raft_group_stats(group, &stats);
    assert_true(stats.queue_bytes <= 100000);
    assert_int_equal(app.failures, 15);
    assert_int_equal(app.last_failure, TIDE_ERR_UNAVAILABLE);
    test_app_block(&app, false);
    assert_true(test_app_wait(&app, 26));
    assert_values(&app, 0, 11);
    tide_raft_group_stats(group, &stats);
    assert_int_equal(stats.queue_bytes, 0);
    /* There is room again, but never for a proposal that is too large. */
    test_propose(group, 11, 0);
    test_propose(group, 12, 200000);
    assert_true(test_app_wait(&app, 28));
    assert_int_equal(app.last_failure, TIDE_ERR_TOO_LARGE);
    assert_values(&app, 0, 12);
    /* Only one item that is larger than the queue may wait. */
    test_app_block(&app, true);
    test_propose(group, 12, 0);
    do
        tide_raft_group_stats(group, &stats);
    while (stats.queue_bytes > 0);
    test_propose(group, 13, 150000);
    test_propose(group, 14, 150000);
    assert_int_equal(app.last_failure, TIDE_ERR_UNAVAILABLE);
    test_app_block(&app, false);
    assert_true(test_app_wait(&app, 31));
    assert_values(&app, 0, 14);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void check_applied(void *context, uint64_t applied)
{
    struct test_app *app = context;

    /* Runs between two applies: the reported index covers everything that was applied. */
    app->restored_index = applied;
}

static void test_node__calls_between_two_applies(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct test_app app;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 300; i++) {
        test_propose(group, i, 100);
        if (i % 30 == 0) {
            assert_int_equal(tide_raft_group_call(group, check_applied, &app), TIDE_OK);
            assert_true(app.restored_index >= 1);
        }
    }
    assert_true(test_app_wait(&app, 300));
    assert_int_equal(tide_raft_group_call(group, check_applied, &app), TIDE_OK);
    assert_int_equal(app.restored_index, app.indexes[299]);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__refuses_what_it_cannot_open(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_raft_options options = {.dir = dir, .loop_threads = 0, .sync = true};
    struct tide_raft_node *node, *second;
    struct tide_raft_group *group;
    struct tide_diag diag = {""};
    struct test_app app;
    struct tide_raft_app hooks;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    hooks = test_app_hooks(&app);
    assert_int_equal(tide_raft_node_open(&options, &node, &diag), TIDE_ERR_INVALID);
    node = test_node_open(dir, 1);
    options.loop_threads = 1;
    diag.text[0] = 0;
    assert_int_equal(tide_raft_node_open(&options, &second, &diag), TIDE_ERR_BUSY);
    assert_true(diag.text[0] != 0);
    group = test_group_open(node, 3, &app);
    assert_non_null(group);
    assert_int_equal(tide_raft_group_open(node,
                                          &(struct tide_raft_group_options){.id = 3, .app = hooks},
                                          &group, NULL),
                     TIDE_ERR_EXISTS);
    assert_int_equal(
        tide_raft_group_open(node,
                             &(struct tide_raft_group_options){.id = (1u << 20) + 1, .app = hooks},
                             &group, NULL),
        TIDE_ERR_INVALID);
    assert_int_equal(tide_raft_node_health(node), TIDE_OK);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static enum tide_err refuse_restore(void *context, uint64_t index, struct tide_slice descriptor,
                                    struct tide_diag *diag)
{
    (void)context, (void)index, (void)descriptor;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the checkpoint is gone");
}

static void test_node__passes_on_what_restore_answers(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_diag diag = {""};
    struct tide_raft_app hooks;
    struct test_app app;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    test_propose(group, 0, 0);
    assert_true(test_app_wait(&app, 1));
    assert_int_equal(tide_raft_checkpoint(group, app.indexes[0], TIDE_SLICE("m")), TIDE_OK);
    tide_raft_node_close(node);
    node = test_node_open(dir, 1);
    hooks = test_app_hooks(&app);
    hooks.restore = refuse_restore;
    assert_int_equal(tide_raft_group_open(node,
                                          &(struct tide_raft_group_options){.id = 1, .app = hooks},
                                          &group, &diag),
                     TIDE_ERR_CORRUPT);
    assert_string_equal(diag.text, "the checkpoint is gone");
    /* The id is free again. */
    (void)test_group_open(node, 1, &app);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__leaks_nothing_over_many_lives(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    long live = 0;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    for (uint64_t generation = 0; generation < 8; generation++) {
        struct tide_raft_node *node = test_node_open(dir, 2);
        struct tide_raft_group *group = test_group_open(node, 1, &app);

        /* Does not wait for them. Some end when the node is closed. */
        for (uint64_t i = 0; i < 50; i++)
            test_propose(group, i, 100);
        tide_raft_node_close(node);
        assert_int_equal(app.tokens + app.failures, (generation + 1) * 50);
        if (generation == 0)
            live = tide_test_mem_live();
        assert_int_equal(tide_test_mem_live(), live);
    }
    test_app_deinit(&app);
    test_dir_remove(dir);
}

/* Writes a log like a program from before replica ids existed. */
static void write_old_log(const char *dir)
{
    static const struct tide__members self = {1, {{1, TIDE__ROLE_VOTER}}};
    struct tide_buf conf = {0};
    struct tide__op append = {.kind = TIDE__OP_APPEND, .group = 1, .first = 1, .entry_count = 1};
    struct tide__op meta = {.kind = TIDE__OP_META, .group = 1, .term = 3, .next = &append};
    struct tide__entry entry = {1, TIDE__ENTRY_CHANGE, NULL};
    struct tide_diag diag = {""};
    struct tide__db *db;

    assert_int_equal(tide__conf_encode(&self, &conf), TIDE_OK);
    entry.payload = tide__payload_of_buf(&conf);
    append.entries = &entry;
    assert_int_equal(tide__db_open(dir, NULL, true, &db, &diag), TIDE_OK);
    assert_int_equal(tide__db_write(db, &meta, NULL, &diag), TIDE_OK);
    tide__db_close(db);
    tide__payload_unref(entry.payload);
}

static void test_node__opens_a_log_without_replica_ids(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_group *group = NULL;
    struct tide_raft_node *node;
    struct tide_diag diag = {""};
    uint64_t replica = 0;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    write_old_log(dir);
    for (uint64_t round = 0; round < 2; round++) {
        node = test_node_open(dir, 1);
        assert_int_equal(tide_raft_node_group(node, 1, &replica), TIDE_OK);
        assert_int_equal(replica, TIDE_RAFT_REPLICA(0, 1));
        assert_int_equal(tide_raft_node_group(node, 2, &replica), TIDE_ERR_NOT_FOUND);
        assert_int_equal(
            tide_raft_group_open(node,
                                 &(struct tide_raft_group_options){
                                     .id = 1, .replica = 5, .app = test_app_hooks(&app)},
                                 &group, &diag),
            TIDE_ERR_EXISTS);
        group = test_group_open(node, 1, &app);
        test_propose(group, round, 0);
        assert_true(test_app_wait(&app, round + 1));
        tide_raft_node_close(node);
    }
    test_app_deinit(&app);
    test_dir_remove(dir);
}

struct read_outcome {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool done;
    enum tide_err err;
    uint64_t applied;
};

static void read_done(void *context, enum tide_err err, uint64_t applied)
{
    struct read_outcome *outcome = context;

    pthread_mutex_lock(&outcome->lock);
    outcome->done = true;
    outcome->err = err;
    outcome->applied = applied;
    pthread_cond_signal(&outcome->changed);
    pthread_mutex_unlock(&outcome->lock);
}

static enum tide_err read_now(struct tide_raft_group *group, bool needs_all_committed,
                              uint64_t *applied)
{
    struct read_outcome outcome = {.done = false};

    pthread_mutex_init(&outcome.lock, NULL);
    pthread_cond_init(&outcome.changed, NULL);
    tide_raft_read(&(struct tide_raft_read_request){group, 5000, &outcome, needs_all_committed}, 1,
                   false, read_done);
    pthread_mutex_lock(&outcome.lock);
    while (!outcome.done)
        pthread_cond_wait(&outcome.changed, &outcome.lock);
    pthread_mutex_unlock(&outcome.lock);
    pthread_mutex_destroy(&outcome.lock);
    pthread_cond_destroy(&outcome.changed);
    *applied = outcome.applied;
    return outcome.err;
}

static void test_node__answers_reads_alone_even_while_its_log_is_broken(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    uint64_t applied = 0;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 50; i++) {
        test_propose(group, i, 0);
        assert_true(test_app_wait(&app, i + 1));
        assert_int_equal(read_now(group, false, &applied), TIDE_OK);
        assert_int_equal(applied, app.indexes[i]);
    }
    tide__wal_fail(node->wal, tide__wal_generation(node->wal));
    for (int i = 0; i < 100; i++) {
        assert_int_equal(read_now(group, false, &applied), TIDE_OK);
        assert_true(applied >= app.indexes[49]);
    }
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__a_leader_without_memory_serves_no_read_that_needs_all_entries(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group;
    struct tide_raft_group_stats stats = {0};
    uint64_t applied = 0;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    test_propose(group, 1, 0);
    assert_true(test_app_wait(&app, 1));
    tide_mem_pressure_set(true);
    test_propose(group, 2, 0);
    while (stats.commit_index <= app.indexes[0]) {
        tide_clock_sleep_ms(1);
        tide_raft_group_stats(group, &stats);
    }
    assert_int_equal(read_now(group, false, &applied), TIDE_OK);
    assert_int_equal(applied, app.indexes[0]);
    assert_int_equal(read_now(group, true, &applied), TIDE_ERR_UNAVAILABLE);
    tide_mem_pressure_set(false);
    assert_true(test_app_wait(&app, 2));
    assert_int_equal(read_now(group, true, &applied), TIDE_OK);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__forgets_a_destroyed_group(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct test_app app;
    struct tide_raft_node *node;
    struct tide_raft_group *group, *other;
    struct tide_diag diag = {""};
    uint64_t replica;

    (void)state;
    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    other = test_group_open(node, 2, &app);
    for (uint64_t i = 0; i < 20; i++)
        test_propose(group, i, 100);
    assert_int_equal(tide_raft_group_destroy(group, &diag), TIDE_OK);
    assert_int_equal(app.tokens + app.failures, 20); /* Each has ended. */
    test_propose(other, 20, 0);
    assert_true(test_app_wait(&app, 21));
    assert_int_equal(tide_raft_node_group(node, 1, &replica), TIDE_ERR_NOT_FOUND);
    app.count = 0;
    (void)test_group_open(node, 1, &app);
    assert_int_equal(app.count, 0);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_node__replays_on_the_opening_thread_even_if_the_log_fails),
        cmocka_unit_test(test_node__removes_old_files_without_further_writes),
        cmocka_unit_test(test_node__applies_each_proposal_once_and_in_order),
        cmocka_unit_test(test_node__starts_from_its_checkpoint),
        cmocka_unit_test(test_node__checkpoints_below_the_last_applied),
        cmocka_unit_test(test_node__keeps_each_threads_order_in_many_groups),
        cmocka_unit_test(test_node__bounds_what_waits),
        cmocka_unit_test(test_node__calls_between_two_applies),
        cmocka_unit_test(test_node__refuses_what_it_cannot_open),
        cmocka_unit_test(test_node__passes_on_what_restore_answers),
        cmocka_unit_test(test_node__leaks_nothing_over_many_lives),
        cmocka_unit_test(test_node__opens_a_log_without_replica_ids),
        cmocka_unit_test(test_node__answers_reads_alone_even_while_its_log_is_broken),
        cmocka_unit_test(test_node__a_leader_without_memory_serves_no_read_that_needs_all_entries),
        cmocka_unit_test(test_node__forgets_a_destroyed_group),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
