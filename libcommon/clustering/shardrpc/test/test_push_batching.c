#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "push_batching_private.h"

#include "tide/base/knobs.h"

/* Adds a request with a push for each node. Returns whether the batch is sent. */
static bool request(struct tide__push_batch *batch, uint32_t nodes, size_t bytes,
                    bool awaits_responses, int64_t now_ms)
{
    const bool is_first = batch->nodes == 0;

    for (uint32_t i = 0; i < nodes; i++)
        tide__push_batch_add(batch, bytes, is_first, now_ms);
    return tide__push_batch_end_request(batch, awaits_responses);
}

/* Four senders begin at once. */
static struct tide__push_batch four_senders(uint32_t nodes)
{
    struct tide__push_batch batch = {0};

    assert_true(request(&batch, nodes, 100, false, 0));
    for (int i = 0; i < 3; i++)
        assert_false(request(&batch, nodes, 100, true, 0));
    assert_true(request(&batch, nodes, 100, false, 1)); /* The first one is back. */
    return batch;
}

static void test_batching__a_single_sender_never_waits(void **state)
{
    struct tide__push_batch batch = {0};

    (void)state;
    for (uint32_t nodes = 1; nodes <= 24; nodes++) {
        assert_true(request(&batch, 25 - nodes, 100, false, nodes));
        assert_true(tide__push_batch_left_ms(&batch, nodes) == INT64_MAX);
        assert_false(tide__push_batch_expire(&batch, 1000));
    }
}

static void test_batching__concurrent_senders_share_each_batch(void **state)
{
    struct tide__push_batch batch = four_senders(24);

    (void)state;
    for (int i = 0; i < 40; i++)
        assert_int_equal(request(&batch, 24, 100, false, 2), i % 4 == 3);
}

static void test_batching__senders_that_have_stopped_are_waited_for_once(void **state)
{
    static const struct {
        uint32_t nodes;
        int64_t wait_ms;
    } cases[] = {{3, 6}, {12, 24}, {200, 40}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__push_batch batch = four_senders(cases[i].nodes);

        assert_false(request(&batch, cases[i].nodes, 100, false, 100));
        assert_false(request(&batch, cases[i].nodes, 100, false, 103));
        assert_int_equal(tide__push_batch_left_ms(&batch, 103), cases[i].wait_ms - 3);
        assert_false(tide__push_batch_expire(&batch, 100 + cases[i].wait_ms - 1));
        assert_true(tide__push_batch_expire(&batch, 100 + cases[i].wait_ms));
        assert_false(request(&batch, cases[i].nodes, 100, false, 200));
        assert_true(request(&batch, cases[i].nodes, 100, false, 200));
    }
}

static void test_batching__large_frames_do_not_wait(void **state)
{
    struct tide__push_batch batch = four_senders(3);

    (void)state;
    assert_false(request(&batch, 3, tide_knobs.push_batch_node_bytes / 2, true, 2));
    assert_true(request(&batch, 3, tide_knobs.push_batch_node_bytes / 2, true, 2));
}

/* A request whose pushes are all for this process, or parked, must not count as a sender. */
static void test_batching__an_empty_batch_has_no_requests(void **state)
{
    struct tide__push_batch batch = {0};

    (void)state;
    assert_false(request(&batch, 0, 0, false, 0));
    assert_true(request(&batch, 3, 100, false, 0));
    assert_true(request(&batch, 3, 100, false, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_batching__a_single_sender_never_waits),
        cmocka_unit_test(test_batching__concurrent_senders_share_each_batch),
        cmocka_unit_test(test_batching__senders_that_have_stopped_are_waited_for_once),
        cmocka_unit_test(test_batching__large_frames_do_not_wait),
        cmocka_unit_test(test_batching__an_empty_batch_has_no_requests),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
