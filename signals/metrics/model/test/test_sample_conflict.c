/* Between any two samples, one wins regardless of their order. The winner of three samples does not
 * depend on the order either. */
#include "tide/model/histogram.h"
#include "tide/model/sample.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>

static const struct tide_bucket_span span = {0, 2};
static const double few[] = {2, 1}, many[] = {1, 2};
static const struct tide_histogram first = {.count = 3,
                                            .sum = 4,
                                            .positive_spans = &span,
                                            .positive_span_count = 1,
                                            .positive = few,
                                            .positive_count = 2},
                                   second = {.count = 3,
                                             .sum = 4,
                                             .positive_spans = &span,
                                             .positive_span_count = 1,
                                             .positive = many,
                                             .positive_count = 2},
                                   larger = {.count = 5, .sum = -1};

struct sample {
    double value;
    const struct tide_histogram *histogram;
};

static void test_sample_conflict__is_a_total_order(void **state)
{
    struct tide_histogram stale = {.count = 9};
    /* From the one that loses against all to the one that wins. */
    const struct sample rising[] = {
        {tide_value(TIDE_STALE_BITS), NULL},
        {tide_value(TIDE_NAN_BITS), NULL},
        {tide_value(UINT64_MAX), NULL},
        {-INFINITY, NULL},
        {-1.5, NULL},
        {-0.0, NULL},
        {0.0, NULL},
        {1e-300, NULL},
        {7, NULL},
        {INFINITY, NULL},
        {0, &first},
        {0, &second},
        {0, &larger},
    };
    const size_t count = sizeof(rising) / sizeof(rising[0]);

    (void)state;
    stale.sum = tide_value(TIDE_STALE_BITS);
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < count; k++)
            assert_int_equal(tide_sample_wins(rising[i].value, rising[i].histogram, rising[k].value,
                                              rising[k].histogram),
                             i > k);
        assert_int_equal(tide_sample_wins(rising[i].value, rising[i].histogram, 0, &stale), i > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sample_conflict__is_a_total_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
