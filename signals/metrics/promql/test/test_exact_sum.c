/* Exact sums against a naive reference that counts single bits, for values of any size in any
 * order and division. */
#include "aggregate/exact_sum_private.h"

#include "tide/model/sample.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_rounds.h"
#include <float.h>
#include <stdlib.h>

#define ROUNDS TEST_ROUNDS(2000)
#define VALUES_MAX 24
#define PARTS_MAX 4

static uint64_t state_of_chance;

static uint64_t chance(void)
{
    state_of_chance ^= state_of_chance << 13;
    state_of_chance ^= state_of_chance >> 7;
    state_of_chance ^= state_of_chance << 17;
    return state_of_chance;
}

static size_t below(size_t n)
{
    return (size_t)((chance() >> 11) % n);
}

static int begin(void **state)
{
    *state = tide_arena_new(0);
    state_of_chance = 0x5eed1234;
    return *state == NULL;
}

static int end(void **state)
{
    tide_arena_free(*state);
    return 0;
}

/* ---- The reference ---- */

/* One number for each power of two from 2^-2200 on. The value is their sum. */
#define BITS 4500
#define LOWEST 2200

struct bits {
    int64_t at[BITS];
};

static uint64_t mantissa(double v, int *exponent)
{
    uint64_t integer = (uint64_t)ldexp(frexp(fabs(v), exponent), 53);

    *exponent -= 53;
    return integer;
}

/* Adds sign * a * b. */
static void add_product(struct bits *bits, double a, double b, int sign)
{
    int ea;
    int eb;
    uint64_t ma = mantissa(a, &ea);
    uint64_t mb = mantissa(b, &eb);

    if (signbit(a) != signbit(b))
        sign = -sign;
    for (size_t i = 0; i < 53; i++)
        for (size_t j = 0; j < 53 && (ma >> i & 1) != 0; j++)
            if ((mb >> j & 1) != 0)
                bits->at[(size_t)(ea + eb + LOWEST) + i + j] += sign;
}

/* Makes all numbers 0 or 1, or 0 or -1. Returns the sign of the value. */
static int normalize(struct bits *bits)
{
    int sign = 0;

    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i + 1 < BITS; i++) { /* Keeps the sign of the number above. */
            int64_t rest = bits->at[i] % 2;

            bits->at[i + 1] += bits->at[i] / 2;
            bits->at[i] = rest;
        }
        for (size_t i = BITS; i-- > 0 && sign == 0;)
            sign = (bits->at[i] > 0) - (bits->at[i] < 0);
        for (size_t i = 0; i + 1 < BITS; i++) {
            while (bits->at[i] * sign < 0) {
                bits->at[i] += 2 * sign;
                bits->at[i + 1] -= sign;
            }
        }
    }
    return sign;
}

/* Compares the absolute values. */
static int compare(struct bits *a, struct bits *b)
{
    int sign_a = normalize(a);
    int sign_b = normalize(b);

    for (size_t i = BITS; i-- > 0;) {
        int64_t difference = a->at[i] * sign_a - b->at[i] * sign_b;

        if (difference != 0)
            return difference > 0 ? 1 : -1;
    }
    return 0;
}

/* Fails unless `result` is the double nearest to `dividend` / n. */
static void expect_nearest(const struct bits *dividend, double n, double result)
{
    struct bits distance = *dividend;

    if (isinf(result)) { /* From DBL_MAX and half of its last bit on. */
        add_product(&distance, copysign(DBL_MAX, result), n, -1);
        add_product(&distance, copysign(0x1p+970, result), n, -1);
        assert_true(normalize(&distance) * (result > 0 ? 1 : -1) >= 0);
        return;
    }
    add_product(&distance, result, n, -1);
    for (int direction = -1; direction <= 1; direction += 2) {
        struct bits other = *dividend;
        double neighbour = nextafter(result, direction < 0 ? -INFINITY : INFINITY);
        int order;

        if (isinf(neighbour))
            continue;
        add_product(&other, neighbour, n, -1);
        order = compare(&distance, &other);
        if (order > 0)
            fail_msg("%a is not nearest for n = %g, %a is nearer", result, n, neighbour);
        if (order == 0)
            assert_true((tide_value_bits(result) & 1) == 0);
    }
}

/* ---- Values ---- */

static double any_double(void)
{
    double v = tide_value(chance());

    return isfinite(v) ? v : 1;
}

static void some_values(double *values, size_t count)
{
    const size_t kind = below(6);

    for (size_t i = 0; i < count; i++) {
        size_t other = below(i + 1);

        switch (below(8)) {
        case 0:
            values[i] = other < i ? -values[other] : -0.0;
            break;
        case 1:
            values[i] = other < i ? nextafter(values[other], 0) : 0.0;
            break;
        case 2:
            values[i] = below(2) == 0 ? 1e100 : 1;
            break;
        case 3:
            values[i] = ldexp((double)below(1000), -1074);
            break;
        case 4:
            values[i] = below(2) == 0 ? DBL_MAX : -1e308;
            break;
        default:
            values[i] = any_double();
        }
        if (kind < 4) /* Values of similar size. */
            values[i] = (double)(chance() >> 11) * (kind == 0 ? 1 : 0x1p-60) * (double)below(30);
        if (kind == 1)
            values[i] = floor(values[i] * 100);
    }
}

static void shuffle(double *values, size_t count)
{
    for (size_t i = count; i > 1; i--) {
        size_t other = below(i);
        double v = values[i - 1];

        values[i - 1] = values[other];
        values[other] = v;
    }
}

/* Divides the values among several sums and merges these. The sums are at index 1 of 3. */
static void add_up(struct tide_arena *arena, const double *values, size_t count,
                   struct tide_exact *sum, struct tide_exact *squares)
{
    struct tide_exact pushdowns[PARTS_MAX][2];
    const size_t pushdown_count = 1 + below(PARTS_MAX);

    for (size_t p = 0; p < pushdown_count; p++)
        for (size_t k = 0; k < 2; k++)
            assert_true(tide_exact_init(&pushdowns[p][k], arena, 3));
    for (size_t i = 0; i < count; i++) {
        struct tide_exact *part = pushdowns[below(pushdown_count)];
        double three[3] = {1, values[i], -0.5};

        assert_true(below(2) == 0 ? tide_exact_add(&part[0], 1, values[i])
                                  : tide_exact_add_each(&part[0], 0, three, 3));
        assert_true(tide_exact_add_squares(&part[1], 1, &values[i], 1));
    }
    assert_true(tide_exact_init(sum, arena, 3));
    assert_true(tide_exact_init(squares, arena, 3));
    for (size_t p = 0; p < pushdown_count; p++) {
        assert_true(tide_exact_merge(sum, 1, &pushdowns[p][0], 1, 1));
        assert_true(tide_exact_merge(squares, 1, &pushdowns[p][1], 1, 1));
    }
}

static void test_exact_sum__rounds_the_real_sum_once_in_any_order(void **state)
{
    for (size_t round = 0; round < ROUNDS; round++) {
        double values[VALUES_MAX];
        const size_t count = 1 + below(VALUES_MAX);
        struct bits bits = {0};
        double sum = 0;
        double mean = 0;
        double variance = 0;

        some_values(values, count);
        for (int order = 0; order < 4; order++) {
            struct tide_exact sums;
            struct tide_exact squares;
            double again[3];

            tide_arena_reset(*state);
            add_up(*state, values, count, &sums, &squares);
            again[0] = tide_exact_mean(&sums, 1, 1);
            again[1] = tide_exact_mean(&sums, 1, (double)count);
            again[2] = tide_exact_variance(&sums, &squares, 1, (double)count);
            if (order == 0) {
                sum = again[0];
                mean = again[1];
                variance = again[2];
            }
            assert_int_equal(tide_value_bits(again[0]), tide_value_bits(sum));
            assert_int_equal(tide_value_bits(again[1]), tide_value_bits(mean));
            assert_int_equal(tide_value_bits(again[2]), tide_value_bits(variance));
            shuffle(values, count);
        }
        for (size_t i = 0; i < count; i++)
            add_product(&bits, values[i], 1, 1);
        expect_nearest(&bits, 1, sum);
        expect_nearest(&bits, (double)count, mean);
        if (round % 16 != 0)
            continue;
        bits = (struct bits){0};
        for (size_t i = 0; i < count; i++) {
            for (size_t j = 0; j < count; j++) {
                add_product(&bits, values[i], values[i], 1);
                add_product(&bits, values[i], values[j], -1);
            }
        }
        expect_nearest(&bits, (double)(count * count), variance);
    }
}

/* ---- Values that are not finite ---- */

static void test_exact_sum__adds_infinities_and_nan_in_any_order(void **state)
{
    static const double values[] = {1, INFINITY, 1e308, -INFINITY, NAN, 1e308, -1};

    for (size_t chosen = 0; chosen < 1U << 7; chosen++) {
        struct tide_exact sums;
        struct tide_exact squares;
        double some[7];
        double naive = 0;
        size_t count = 0;

        tide_arena_reset(*state);
        for (size_t i = 0; i < 7; i++)
            if ((chosen >> i & 1) != 0)
                some[count++] = values[i];
        for (size_t i = 0; i < count; i++)
            naive += some[i] * 0x1p-10;
        shuffle(some, count);
        add_up(*state, some, count, &sums, &squares);
        if (isfinite(naive))
            continue;
        assert_true(isnan(naive) ? isnan(tide_exact_mean(&sums, 1, 1))
                                 : tide_exact_mean(&sums, 1, 1) == naive);
        assert_true(isnan(tide_exact_variance(&sums, &squares, 1, (double)count)));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_exact_sum__rounds_the_real_sum_once_in_any_order),
        cmocka_unit_test(test_exact_sum__adds_infinities_and_nan_in_any_order),
    };

    return cmocka_run_group_tests(tests, begin, end);
}
