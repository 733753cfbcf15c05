/* Tombstones as manifests and the Raft log have them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/regex.h"
#include "tide/signal/catalog.h"

static void test_tombstones__open_with_a_pattern_that_a_request_may_not_have(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf pattern = {};
    struct tide_matcher matcher = {.op = TIDE_MATCH_RE, .name = TIDE_SLICE("app")}, refused;
    struct tide_line_filter filter = {.op = TIDE_MATCH_RE};
    const struct tide_tombstone stored = {.signal = TIDE_SIGNAL_LOGS,
                                          .tenant = TIDE_SLICE("t"),
                                          .matchers = &matcher,
                                          .matcher_count = 1,
                                          .line_filters = &filter,
                                          .line_filter_count = 1};
    struct tide_tombstone opened;

    (void)state;
    for (int i = 0; i <= 5000; i++)
        tide_buf_printf(&pattern, "%s%d-[a-z]+", i == 0 ? "" : "|", i);
    matcher.value = filter.text = tide_buf_view(&pattern);
    assert_int_equal(
        tide_matcher_init(&refused, matcher.op, matcher.name, matcher.value, arena, NULL),
        TIDE_ERR_INVALID);
    assert_int_equal(
        tide_tombstone_from_message(tide_tombstone_to_message(&stored, arena), arena, &opened),
        TIDE_OK);
    assert_true(tide_regex_match(opened.matchers[0].regex, TIDE_SLICE("5000-x")));
    assert_true(tide_regex_found(opened.line_filters[0].regex, TIDE_SLICE("at 17-x")));
    tide_tombstone_release(&opened);
    tide_buf_deinit(&pattern);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tombstones__open_with_a_pattern_that_a_request_may_not_have),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
