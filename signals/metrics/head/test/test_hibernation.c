/* When the index of a head hibernates, and what that changes. The tests of the model check that
 * query results and checkpoints stay the same. */
#include "support_model.h"

#include "tide/base/knobs.h"

#include "head_private.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define T0_MS INT64_C(1700000000000)

static struct tide_head *head_new(void)
{
    struct tide_head *head;

    assert_int_equal(tide_head_new(&tide_head_options_default, &head), TIDE_OK);
    return head;
}

/* Sends one sample of each series, with labels (as after a restart of the distributor) or without.
 */
static void push(struct tide_head *head, uint32_t series, int64_t ts_ms, bool with_labels)
{
    const struct model_series s = {.kind = MODEL_STEADY};
    struct tide_head_rejects rejects = {0};

    for (uint32_t i = 0; i < series; i++) {
        const struct tide_labels labels = model_labels(i, &s);
        const uint64_t bits = tide_value_bits(1);
        uint32_t ref = i;

        if (with_labels)
            assert_int_equal(tide_head_series(head,
                                              tide_labels_identity(TIDE_SLICE("t"), labels, 0),
                                              labels, &ref),
                             TIDE_OK);
        assert_int_equal(ref, i);
        assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                         TIDE_OK);
        assert_int_equal(rejects.count, 0);
    }
    tide_head_hibernate(head);
}

static bool is_awake(struct tide_head *head)
{
    return atomic_load(&head->index) != NULL;
}

static void test_hibernation__begins_with_the_first_push_of_a_small_head(void **state)
{
    struct tide_head *head = head_new(), *large = head_new();
    struct tide_head_stats stats;

    (void)state;
    push(head, 12, T0_MS, true);
    assert_false(is_awake(head));
    tide_head_stats(head, &stats);
    assert_int_equal(stats.series, 12);
    assert_in_range(stats.bytes_labels, 100, 400);
    assert_int_equal(stats.bytes_postings, 0);
    assert_int_equal(tide_head_ref_count(head), 12);
    /* The first sample of a partition needs the labels only briefly. */
    push(head, 12, T0_MS + 2 * tide_head_options_default.partition_ms, false);
    assert_false(is_awake(head));

    push(large, tide_knobs.head_hibernation_series_max + 1, T0_MS, true);
    push(large, tide_knobs.head_hibernation_series_max + 1, T0_MS + 1, false);
    assert_true(is_awake(large));
    tide_head_free(head);
    tide_head_free(large);
}

/* Queries the head `queries` times before every nth push. Returns the number of pushes after which
 * the index was awake. */
static int count_awake(struct tide_head *head, int64_t from_ms, int pushes, int nth, int queries)
{
    int awake = 0;

    for (int i = 0; i < pushes; i++) {
        for (int k = 0; i % nth == 0 && k < queries; k++)
            assert_int_equal(tide_head_pair_count(head, TIDE_SLICE("job"), TIDE_SLICE("test")), 3);
        push(head, 3, from_ms + i, false);
        awake += is_awake(head);
    }
    return awake;
}

static void test_hibernation__is_for_what_is_used_rarely(void **state)
{
    struct tide_head *head = head_new();

    (void)state;
    push(head, 3, T0_MS, true);
    assert_int_equal(count_awake(head, T0_MS + 1000, 40, 4, 1), 0);
    assert_int_equal(count_awake(head, T0_MS + 2000, 200, 50, 9), 0);
    /* A dashboard that is refreshed every minute, and later no more. */
    count_awake(head, T0_MS + 3000, 40, 4, 9);
    assert_int_equal(count_awake(head, T0_MS + 4000, 40, 4, 9), 40);
    assert_in_range(count_awake(head, T0_MS + 5000, 200, 200, 9), 1, 16);
    tide_head_free(head);
}

static void test_hibernation__is_not_for_large_labels(void **state)
{
    static uint8_t text[TIDE__HIBERNATION_BYTES_MAX];
    struct tide_label pair = {TIDE_SLICE("a"), {text, sizeof(text)}};
    const struct tide_labels labels = {&pair, 1};
    struct tide_head *head = head_new();
    uint32_t ref;

    (void)state;
    memset(text, 'x', sizeof(text));
    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_OK);
    tide_head_hibernate(head);
    assert_true(is_awake(head));
    tide_head_free(head);
}

static void test_hibernation__leaves_out_series_that_are_gone(void **state)
{
    const uint32_t gone[] = {1, 2, 3};
    struct tide_head *head = head_new();

    (void)state;
    push(head, 5, T0_MS, true);
    assert_int_equal(tide_head_remove(head, gone, 3), TIDE_OK);
    tide_head_hibernate(head); /* Not packed: a value that came back would get a different id. */
    assert_true(is_awake(head));
    assert_int_equal(tide_head_repack(head), TIDE_OK);
    assert_false(is_awake(head));
    assert_int_equal(tide_head_series_count(head), 2);
    assert_int_equal(tide_head_ref_count(head), 5);
    assert_int_equal(tide_head_pair_count(head, TIDE_SLICE("job"), TIDE_SLICE("test")), 2);
    tide_head_free(head);
}

/* A tenant that had many series once, and has few now. */
static void test_hibernation__is_not_for_many_references(void **state)
{
    const struct model_series s = {.kind = MODEL_STEADY};
    struct tide_head *head = head_new();
    uint32_t ref;

    (void)state;
    for (size_t i = 0; i <= TIDE__HIBERNATION_REFS_MAX; i++) {
        const struct tide_labels labels = model_labels(i, &s);

        assert_int_equal(
            tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
            TIDE_OK);
        if (i > 3)
            assert_int_equal(tide_head_remove(head, &ref, 1), TIDE_OK);
    }
    assert_int_equal(tide_head_repack(head), TIDE_OK);
    assert_true(is_awake(head));
    push(head, 4, T0_MS, false);
    push(head, 4, T0_MS + 1, false);
    assert_true(is_awake(head));
    assert_int_equal(tide_head_series_count(head), 4);
    tide_head_free(head);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hibernation__begins_with_the_first_push_of_a_small_head),
        cmocka_unit_test(test_hibernation__is_for_what_is_used_rarely),
        cmocka_unit_test(test_hibernation__is_not_for_large_labels),
        cmocka_unit_test(test_hibernation__leaves_out_series_that_are_gone),
        cmocka_unit_test(test_hibernation__is_not_for_many_references),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
