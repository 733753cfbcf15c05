#include "encoding/values_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>
#include <stdlib.h>

static uint64_t state;

static uint64_t draw(void)
{
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

static uint64_t bits_of(double v)
{
    uint64_t bits;

    memcpy(&bits, &v, sizeof(bits));
    return bits;
}

/* Encodes and decodes by all kernels of this processor; returns the encoded size. */
static size_t check(const uint64_t *bits, size_t count)
{
    const struct tide__kernels *avx2 = tide__kernels_avx2();
    struct tide_buf buf = {0};
    uint64_t scalar[TIDE__VALUES_ROOM], vector[TIDE__VALUES_ROOM];
    size_t used, bytes;
    uint8_t *in;

    tide_values_encode(bits, count, &buf);
    assert_int_equal(tide_buf_ok(&buf), TIDE_OK);
    bytes = buf.len;
    /* Has exactly this size, so that the sanitizer detects a read beyond the padding. */
    in = malloc(bytes + TIDE_VALUES_PAD);
    assert_non_null(in);
    memcpy(in, buf.ptr, bytes);
    memset(in + bytes, 0xa5, TIDE_VALUES_PAD);
    assert_int_equal(tide__values_decode(&tide__kernels_scalar, (struct tide_slice){in, bytes},
                                         count, scalar, &used),
                     TIDE_OK);
    assert_int_equal(used, bytes);
    for (size_t i = 0; i < count; i++)
        if (scalar[i] != bits[i])
            fail_msg("value %zu of %zu: %016llx, should be %016llx", i, count,
                     (unsigned long long)scalar[i], (unsigned long long)bits[i]);
    if (avx2 != NULL) {
        assert_int_equal(
            tide__values_decode(avx2, (struct tide_slice){in, bytes}, count, vector, &used),
            TIDE_OK);
        assert_int_equal(used, bytes);
        assert_memory_equal(vector, scalar, count * sizeof(*scalar));
    }
    free(in);
    tide_buf_deinit(&buf);
    return bytes;
}

static void test_values__constants_take_a_few_bytes(void **unused)
{
    static const double constants[] = {0,       1,    -1,       0.5,       42,    1e6,
                                       123.456, -0.0, INFINITY, -INFINITY, 1e300, 5e-324};
    uint64_t bits[TIDE_VALUES_MAX];

    (void)unused;
    for (size_t c = 0; c < sizeof(constants) / sizeof(*constants); c++) {
        for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
            bits[i] = bits_of(constants[c]);
        assert_in_range(check(bits, TIDE_VALUES_MAX), 2, 9);
        check(bits, 1);
    }
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
        bits[i] = UINT64_C(0x7ff0000000000002); /* Stale. */
    assert_int_equal(check(bits, TIDE_VALUES_MAX), 9);
}

static void test_values__counters_take_the_bits_of_their_increase(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX];
    double v = 1e9;

    (void)unused;
    state = 1;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++) {
        bits[i] = bits_of(v);
        v += (double)(draw() % 16);
    }
    /* Four bits each, and a little for the mini-blocks. */
    assert_in_range(check(bits, TIDE_VALUES_MAX), TIDE_VALUES_MAX / 2 - 16,
                    TIDE_VALUES_MAX / 2 + 24);
}

static void test_values__common_divisor_is_taken_out(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX];

    (void)unused;
    state = 2;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
        bits[i] = bits_of(7e9 + 4096.0 * (double)(draw() % 4));
    assert_in_range(check(bits, TIDE_VALUES_MAX), TIDE_VALUES_MAX / 4, TIDE_VALUES_MAX / 4 + 24);
}

static void test_values__rounded_twice_is_near_a_decimal(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX];
    uint64_t us = 123456789;

    (void)unused;
    state = 3;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++) {
        bits[i] = bits_of((double)us / 1000.0 / 1000.0);
        us += draw() % 1000;
    }
    /* Ten bits for the increase, up to two for the place. */
    assert_in_range(check(bits, TIDE_VALUES_MAX), 1, TIDE_VALUES_MAX * 13 / 8);
}

/* Returns the duration of an operation, which is sometimes much longer. */
static double duration(void)
{
    unsigned bits = 10;

    while (bits < 40 && draw() % 4 == 0)
        bits += 3;
    return (double)(1024 + draw() % (UINT64_C(1) << bits)) / 1e9;
}

static void test_values__outliers_cost_little_but_their_own_bits(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX];

    (void)unused;
    state = 4;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
        bits[i] = bits_of(duration());
    /* Eleven bits each on average; where the long ones are takes one or two more. */
    assert_in_range(check(bits, TIDE_VALUES_MAX), 1, TIDE_VALUES_MAX * 13 / 8);
}

/* Series of every sort and length, corrupted with every special value, come back to the bit. */
static void test_values__every_bit_comes_back(void **unused)
{
    static const uint64_t specials[] = {
        UINT64_C(0x7ff0000000000002), UINT64_C(0x7ff8000000000001), UINT64_C(0x7ff8000000000000),
        UINT64_C(0xfff8000000000123), UINT64_C(0x7ff0000000000000), UINT64_C(0xfff0000000000000),
        UINT64_C(0x8000000000000000), UINT64_C(0x0000000000000000), UINT64_C(0x0000000000000001),
        UINT64_C(0x800fffffffffffff), UINT64_C(0x4340000000000000), UINT64_C(0x4340000000000001),
        UINT64_C(0x433fffffffffffff), UINT64_C(0xc340000000000000), UINT64_C(0x7fefffffffffffff),
        UINT64_C(0xffffffffffffffff), UINT64_C(0x7fffffffffffffff)};
    uint64_t bits[TIDE_VALUES_MAX];

    (void)unused;
    for (unsigned round = 0; round < 3000; round++) {
        const size_t count =
            1 + (round < 480 ? round : (state = round + 1, draw() % TIDE_VALUES_MAX));
        const double steps[] = {1, 0.001, 1e-6, 4096, 1.0 / 3, 1e-9, 0.1, 1e12};
        double v, step;
        unsigned sort, spoil;

        state = round * UINT64_C(0x9e3779b97f4a7c15) + 1;
        for (int i = 0; i < 8; i++)
            draw();
        sort = (unsigned)(draw() % 7);
        spoil = (unsigned)(draw() % 4);
        step = steps[draw() % 8];
        v = step * (double)(draw() % 1000000);
        for (size_t i = 0; i < count; i++) {
            uint64_t r = draw();

            switch (sort) {
            case 0: /* Counter. */
                v += step * (double)(r % 100);
                break;
            case 1: /* Gauge. */
                v = step * (double)(r % 1000);
                break;
            case 2: /* Mostly the same, with outliers. */
                v = r % 50 == 0 ? step * (double)(r >> 20) : 3 * step;
                break;
            case 3: /* Noise. */
                v = (double)r * 0x1p-64;
                break;
            case 4: /* Rarely changes. */
                v = r % 20 == 0 ? v + step : v;
                break;
            case 5: /* Many outliers, of very different sizes. */
                v = duration();
                break;
            default:
                break;
            }
            bits[i] = sort == 6 ? r : bits_of(v);
            if (spoil == 1 && draw() % 40 == 0)
                bits[i] = specials[draw() % (sizeof(specials) / sizeof(*specials))];
            if (spoil == 2)
                bits[i] = specials[draw() % (sizeof(specials) / sizeof(*specials))];
            if (spoil == 3)
                bits[i] += draw() % 3;
        }
        check(bits, count);
    }
}

/* Noise is stored as it is, with little beside it. */
static void test_values__never_much_larger_than_raw(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX];

    (void)unused;
    state = 77;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
        bits[i] = draw();
    assert_in_range(check(bits, TIDE_VALUES_MAX), 1, TIDE_VALUES_MAX * 8 + 64);
}

static void test_values__cut_off_is_corrupt(void **unused)
{
    uint64_t bits[TIDE_VALUES_MAX], out[TIDE__VALUES_ROOM];
    struct tide_buf buf = {0};
    size_t used, whole;

    (void)unused;
    state = 5;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++)
        bits[i] = bits_of((double)(draw() % 100) + (i % 100 == 7 ? 1e15 : 0));
    bits[9] = UINT64_C(0x7ff0000000000002);
    tide_values_encode(bits, TIDE_VALUES_MAX, &buf);
    whole = buf.len;
    assert_non_null(tide_buf_reserve(&buf, TIDE_VALUES_PAD));
    memset(buf.ptr + whole, 0, TIDE_VALUES_PAD);
    for (size_t len = 0; len < whole; len++)
        assert_int_equal(
            tide_values_decode((struct tide_slice){buf.ptr, len}, TIDE_VALUES_MAX, out, &used),
            TIDE_ERR_CORRUPT);
    assert_int_equal(tide_values_decode((struct tide_slice){buf.ptr, whole}, 0, out, &used),
                     TIDE_ERR_CORRUPT);
    assert_int_equal(
        tide_values_decode((struct tide_slice){buf.ptr, whole}, TIDE_VALUES_MAX + 1, out, &used),
        TIDE_ERR_CORRUPT);
    tide_buf_deinit(&buf);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values__constants_take_a_few_bytes),
        cmocka_unit_test(test_values__counters_take_the_bits_of_their_increase),
        cmocka_unit_test(test_values__common_divisor_is_taken_out),
        cmocka_unit_test(test_values__rounded_twice_is_near_a_decimal),
        cmocka_unit_test(test_values__outliers_cost_little_but_their_own_bits),
        cmocka_unit_test(test_values__every_bit_comes_back),
        cmocka_unit_test(test_values__never_much_larger_than_raw),
        cmocka_unit_test(test_values__cut_off_is_corrupt),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
