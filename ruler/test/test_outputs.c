/* The results of a rule on their way to the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "output_series_private.h"

#include "tide/base/clock.h"

#include <stdio.h>

#define LABEL_BYTES_MAX 60000

/* Counts the samples of a push, and gives a reference to each of its series. */
static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_result result = {.err = TIDE_OK};
    struct tide_push push;

    (void)shard;
    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &push), TIDE_OK);
    *(size_t *)context += push.sample_count;
    result.new_refs = tide_arena_new_array(arena, push.series_count + 1, sizeof(uint32_t));
    result.new_ref_count = push.series_count;
    assert_non_null(result.new_refs);
    done(done_context, &result);
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
}

static void store_series(int series, int label_bytes)
{
    static char value[LABEL_BYTES_MAX + 1];
    struct tide__outputs outputs = {.turn = 0};
    struct tide__outputs *const list = &outputs;
    const struct tide_slice tenant = TIDE_SLICE("t");
    size_t stored = 0;
    const struct tide_push_sink sink = {.context = &stored, .shard_count = 1, .push = push};
    const struct tide__appender store = {&sink, 1};
    uint64_t refused = 0;

    tide__outputs_begin(&outputs);
    for (int i = 0; i < series; i++) {
        const struct tide_label pair = {TIDE_SLICE("id"),
                                        {(const uint8_t *)value, (size_t)label_bytes}};

        (void)snprintf(value, sizeof(value), "%0*d", label_bytes, i);
        assert_int_equal(
            tide__outputs_add(&outputs, &store, tenant, (struct tide_labels){&pair, 1}, 1, NULL),
            TIDE_OK);
    }
    assert_int_equal(
        tide__outputs_write(&list, 1, &store, tenant, tide_clock_wall_ms(), true, &refused, NULL),
        TIDE_OK);
    assert_int_equal(stored, series);
    assert_int_equal(refused, 0);
    /* A rule that has no results any more keeps no room for them. */
    tide__outputs_begin(&outputs);
    assert_int_equal(
        tide__outputs_write(&list, 1, &store, tenant, tide_clock_wall_ms(), false, &refused, NULL),
        TIDE_OK);
    assert_in_range(outputs.series.count + outputs.series.bucket_count, 0, 100);
    tide__outputs_deinit(&outputs);
}

/* 40 MB of labels do not fit into one push, whether they are many or long. */
static void test_outputs__stores_more_than_a_push_has_room_for(void **state)
{
    (void)state;
    store_series(80000, 500);
    store_series(700, LABEL_BYTES_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_outputs__stores_more_than_a_push_has_room_for),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
