/* Texts that are passed through once, or noted until they are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/model/label_collector.h"

#include "tide/base/mem.h"

#include <stdio.h>

/* Puts each text behind the others, and has enough after "stop". */
static bool take(void *context, struct tide_slice text)
{
    tide_buf_printf(context, "%.*s ", TIDE_SLICE_ARGS(text));
    return !tide_slice_eq(text, TIDE_SLICE("stop"));
}

static void check(struct tide_buf *taken, const char *expected)
{
    assert_int_equal(tide_buf_ok(taken), TIDE_OK);
    assert_int_equal(taken->len, strlen(expected));
    assert_memory_equal(taken->ptr, expected, taken->len);
}

static void test_label_collector__hands_on_each_text_once(void **state)
{
    struct tide_buf taken = {0};
    struct tide_label_collector collector = {.sink = take, .sink_context = &taken};

    (void)state;
    assert_false(tide_label_collector_has_emitted(&collector, TIDE_SLICE("a")));
    assert_true(tide_label_collector_emit(&collector, TIDE_SLICE("a")));
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("a")));
    assert_int_equal(collector.open, 0);
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("b")));
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("c")));
    assert_int_equal(collector.open, 2);
    check(&taken, "a ");
    assert_true(tide_label_collector_has_emitted(&collector, TIDE_SLICE("a")));
    assert_false(tide_label_collector_has_emitted(&collector, TIDE_SLICE("b")));
    assert_false(tide_label_collector_has_emitted(&collector, TIDE_SLICE("d")));
    assert_true(tide_label_collector_emit(&collector, TIDE_SLICE("c")));
    assert_true(tide_label_collector_emit(&collector, TIDE_SLICE("c")));
    assert_int_equal(collector.open, 1);
    assert_false(tide_label_collector_emit(&collector, TIDE_SLICE("stop")));
    assert_false(tide_label_collector_emit(&collector, TIDE_SLICE("b")));
    check(&taken, "a c stop ");
    tide_label_collector_deinit(&collector);
    tide_buf_deinit(&taken);
}

static void test_label_collector__narrows_to_what_is_open(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf taken = {0};
    struct tide_label_collector collector = {.sink = take, .sink_context = &taken};
    struct tide_select select = {.matcher_count = 0};

    (void)state;
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("z")));
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("m")));
    assert_true(tide_label_collector_add_candidate(&collector, TIDE_SLICE("a")));
    assert_true(tide_label_collector_emit(&collector, TIDE_SLICE("m")));
    assert_int_equal(tide_label_collector_narrow(&collector, TIDE_SLICE("pod"), arena, &select),
                     TIDE_OK);
    assert_int_equal(select.matcher_count, 1);
    assert_true(tide_slice_eq(select.matchers[0].name, TIDE_SLICE("pod")));
    assert_true(tide_matcher_match(&select.matchers[0], TIDE_SLICE("a")));
    assert_true(tide_matcher_match(&select.matchers[0], TIDE_SLICE("z")));
    assert_false(tide_matcher_match(&select.matchers[0], TIDE_SLICE("m")));
    assert_false(tide_matcher_match(&select.matchers[0], TIDE_SLICE("")));
    tide_label_collector_deinit(&collector);
    tide_buf_deinit(&taken);
    tide_arena_free(arena);
}

static void test_label_collector__is_bounded_by_the_memory_of_the_query(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 1 << 20};
    struct tide_buf taken = {0};
    struct tide_label_collector collector = {
        .sink = take, .sink_context = &taken, .memory.limits = &limits};
    char text[64];
    int count = 0;

    (void)state;
    do
        snprintf(text, sizeof(text), "%060d", count++);
    while (count < 100000 && tide_label_collector_emit(&collector, tide_slice_str(text)));
    assert_int_equal(collector.err, TIDE_ERR_LIMIT);
    assert_in_range(count, 1000, (1 << 20) / 60);
    tide_label_collector_deinit(&collector);
    assert_int_equal(limits.memory_bytes, 0);
    tide_buf_deinit(&taken);
}

static void test_label_collector__survives_each_failed_allocation(void **state)
{
    const long live = tide_test_mem_live();

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_buf taken = {0};
        struct tide_label_collector collector = {.sink = take, .sink_context = &taken};
        bool fired;

        tide_test_mem_fail_nth(nth);
        tide_label_collector_add_candidate(&collector, TIDE_SLICE("a"));
        tide_label_collector_emit(&collector, TIDE_SLICE("b"));
        fired = tide_test_mem_fired();
        if (fired && !taken.failed)
            assert_int_equal(collector.err, TIDE_ERR_NO_MEMORY);
        tide_label_collector_deinit(&collector);
        tide_buf_deinit(&taken);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_label_collector__hands_on_each_text_once),
        cmocka_unit_test(test_label_collector__narrows_to_what_is_open),
        cmocka_unit_test(test_label_collector__is_bounded_by_the_memory_of_the_query),
        cmocka_unit_test(test_label_collector__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
