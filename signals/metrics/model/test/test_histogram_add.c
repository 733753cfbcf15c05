#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/model/histogram.h"

static void test_histogram_add__merges_buckets_of_the_coarser_schema(void **state)
{
    const struct tide_bucket_span a_spans[] = {{-1, 2}, {3, 1}}, b_spans[] = {{0, 3}},
                                  c_spans[] = {{2, 1}};
    const double a_counts[] = {1, 2, 3}, b_counts[] = {10, 20, 30}, c_counts[] = {7};
    const struct tide_histogram a = {.schema = 0,
                                     .count = 6,
                                     .sum = 1.5,
                                     .positive_spans = a_spans,
                                     .positive_span_count = 2,
                                     .positive = a_counts,
                                     .positive_count = 3};
    const struct tide_histogram b = {.schema = 1,
                                     .count = 67,
                                     .sum = 2,
                                     .positive_spans = b_spans,
                                     .positive_span_count = 1,
                                     .positive = b_counts,
                                     .positive_count = 3,
                                     .negative_spans = c_spans,
                                     .negative_span_count = 1,
                                     .negative = c_counts,
                                     .negative_count = 1};
    const struct tide_histogram custom = {.schema = TIDE_HISTOGRAM_SCHEMA_CUSTOM};
    /* Buckets -1, 0 and 4 of a. Those of b become 0 (10), 1 (20 + 30). */
    const double wanted[] = {1, 12, 50, 3};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_histogram sum;

    (void)state;
    assert_true(tide_histogram_add(&a, &b, arena, &sum));
    assert_int_equal(tide_histogram_check(&sum, NULL), TIDE_OK);
    assert_int_equal(sum.schema, 0);
    assert_true(sum.count == 73 && sum.sum == 3.5);
    assert_int_equal(sum.positive_count, 4);
    assert_memory_equal(sum.positive, wanted, sizeof(wanted));
    assert_int_equal(sum.positive_span_count, 2);
    assert_int_equal(sum.positive_spans[0].offset, -1);
    assert_int_equal(sum.positive_spans[0].length, 3);
    assert_int_equal(sum.positive_spans[1].offset, 2);
    assert_int_equal(sum.negative_spans[0].offset, 1);
    assert_true(sum.negative[0] == 7);
    assert_false(tide_histogram_add(&a, &custom, arena, &sum));
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_histogram_add__merges_buckets_of_the_coarser_schema),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
