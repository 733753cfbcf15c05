/* Which shards a worker looks at. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/mem.h"

/* A worker, and a node with two shards: 0 changes in the tests, and 1 is quiescent all the time. */
struct world {
    struct tide_ingester *ingester;
    struct tide_shard *shards[2];
    struct dirty_tracker dirty;
};

static int setup(void **state)
{
    struct world *w = tide_mem_new(sizeof(*w));

    assert_non_null(w);
    w->ingester = tide_mem_new(sizeof(*w->ingester));
    assert_non_null(w->ingester);
    for (uint32_t i = 0; i < 2; i++) {
        w->shards[i] = tide_mem_new(sizeof(*w->shards[i]));
        assert_non_null(w->shards[i]);
        w->shards[i]->ingester = w->ingester;
        w->shards[i]->id = i;
    }
    tide__shard_quiescent(w->shards[1], true);
    *state = w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;

    for (uint32_t i = 0; i < 2; i++)
        tide_mem_free(w->shards[i]);
    tide_mem_free(w->ingester);
    tide_mem_free(w);
    return 0;
}

/* Takes a turn. Returns whether shard 0 is due. */
static bool turn(struct world *w)
{
    tide__dirty_begin(&w->dirty);
    (void)tide__dirty_check(&w->dirty, w->ingester, 1);
    return tide__dirty_check(&w->dirty, w->ingester, 0);
}

static void test_dirty__a_shard_is_due_until_it_rests(void **state)
{
    struct world *w = *state;

    for (int i = 0; i < 3; i++)
        assert_true(turn(w));
    tide__shard_quiescent(w->shards[0], true);
    assert_true(turn(w)); /* It sees the last change before quiescence. */
    assert_false(turn(w));
    tide__shard_quiescent(w->shards[0], false);
    assert_true(turn(w));
    assert_true(turn(w));
}

static void test_dirty__a_short_wake_between_two_turns_is_noticed(void **state)
{
    struct world *w = *state;

    tide__shard_quiescent(w->shards[0], true);
    (void)turn(w);
    assert_false(turn(w));
    tide__shard_quiescent(w->shards[0], false);
    tide__shard_quiescent(w->shards[0], true);
    assert_true(turn(w));
    assert_false(turn(w));
}

static void test_dirty__other_changes_are_noticed_once(void **state)
{
    struct world *w = *state;

    tide__shard_quiescent(w->shards[0], true);
    (void)turn(w);
    assert_false(turn(w));
    tide__shard_changed(w->shards[0]);
    assert_true(turn(w));
    assert_false(turn(w));
    /* This does not make a busy shard quiescent. */
    tide__shard_quiescent(w->shards[0], false);
    tide__shard_changed(w->shards[0]);
    assert_true(turn(w));
    assert_true(turn(w));
}

static void test_dirty__unfinished_work_makes_a_shard_due_again(void **state)
{
    struct world *w = *state;

    tide__shard_quiescent(w->shards[0], true);
    (void)turn(w);
    w->dirty.seen[0] = 0;
    assert_true(turn(w));
    assert_false(turn(w));
}

static void test_dirty__all_shards_are_due_after_a_while(void **state)
{
    struct world *w = *state;

    tide__shard_quiescent(w->shards[0], true);
    (void)turn(w);
    assert_false(turn(w));
    w->dirty.all_ms = 0;
    assert_true(turn(w));
    assert_false(turn(w));
    assert_true(w->dirty.all_ms > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_dirty__a_shard_is_due_until_it_rests, setup, teardown),
        cmocka_unit_test_setup_teardown(test_dirty__a_short_wake_between_two_turns_is_noticed,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_dirty__other_changes_are_noticed_once, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_dirty__unfinished_work_makes_a_shard_due_again, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_dirty__all_shards_are_due_after_a_while, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
