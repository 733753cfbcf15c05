/* The columns of the buckets of histograms. */
#include "encoding/counters_private.h"

#include "support_random.h"
#include "support_rounds.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* Encodes a column, checks some rows of it, and returns its size. */
static size_t round_trip(const uint64_t *values, uint16_t count, uint64_t *seed)
{
    static const uint8_t pad[TIDE_VALUES_PAD] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};
    const size_t gap_max = (size_t)1 << random_below(seed, 8);
    struct tide__counter_picks picks = {.row_count = count};
    double picked[TIDE_VALUES_MAX];
    struct tide_buf buf = {0};
    struct tide_reader r;
    size_t bytes;

    for (size_t row = random_below(seed, gap_max) % count; row < count;
         row += 1 + random_below(seed, gap_max))
        picks.rows[picks.count++] = (uint16_t)row;
    tide__counter_picks_finish(&picks);
    tide__counter_encode(values, count, &buf);
    bytes = buf.len;
    tide_buf_add(&buf, pad, sizeof(pad));
    r = tide_reader((struct tide_slice){buf.ptr, bytes});
    tide__counter_pick(&r, &picks, picked, 1);
    assert_int_equal(tide_get_end(&r), TIDE_OK);
    for (size_t i = 0; i < picks.count; i++)
        assert_true(picked[i] == (double)values[picks.rows[i]]);
    r = tide_reader((struct tide_slice){buf.ptr, bytes - 1});
    tide__counter_pick(&r, &picks, picked, 1);
    assert_true(r.failed);
    tide_buf_deinit(&buf);
    return bytes;
}

static void test_counters__come_back_up_to_the_largest_integer(void **state)
{
    const uint64_t max = UINT64_C(1) << 53;
    uint64_t values[TIDE_VALUES_MAX], seed = 1;

    (void)state;
    for (int round = 0; round < TEST_ROUNDS(10000); round++) {
        const uint16_t count =
            (uint16_t)(2 + random_below(&seed, round % 4 == 0 ? 9 : TIDE_VALUES_MAX - 1));
        const size_t bits = 1 + random_below(&seed, round % 2 == 0 ? 54 : 3);
        const size_t pause = (size_t)1 << random_below(&seed, 7);
        const uint64_t slope = round % 5 == 0 ? random_below(&seed, 1000) : 0;

        values[0] = max >> random_below(&seed, 64);
        for (size_t i = 1; i < count; i++) {
            values[i] = values[i - 1] + slope;
            if (random_below(&seed, pause) == 0)
                values[i] += random_next(&seed) >> (64 - bits);
            values[i] = values[i] < max ? values[i] : max;
        }
        (void)round_trip(values, count, &seed);
    }
}

static void test_counters__rare_increases_and_bursts_are_small(void **state)
{
    uint64_t rare[TIDE_VALUES_MAX], burst[TIDE_VALUES_MAX], busy[TIDE_VALUES_MAX], seed = 1;

    (void)state;
    for (size_t i = 0; i < TIDE_VALUES_MAX; i++) {
        rare[i] = i / 48;
        burst[i] = i < 200 ? 0 : 100000;
        busy[i] = burst[i] + i * 3 / 2;
    }
    assert_in_range(round_trip(rare, TIDE_VALUES_MAX, &seed), 1, 12);
    assert_in_range(round_trip(burst, TIDE_VALUES_MAX, &seed), 1, 30);
    assert_in_range(round_trip(busy, TIDE_VALUES_MAX, &seed), 1, 100);
}

/* The bytes were made from docs/format/histogram.md, not by the encoder. */
static void test_counters__bytes_are_those_of_the_specification(void **state)
{
    static const struct {
        uint64_t values[8];
        size_t len;
        uint8_t bytes[16];
    } cases[] = {
        {{7, 7, 7, 7, 7, 7, 7, 7}, 2, {0x00, 0x07}},
        {{1, 4, 7, 10, 13, 16, 19, 22}, 3, {0x01, 0x03, 0x01}},
        {{5, 5, 5, 5, 6, 6, 6, 6}, 3, {0x02, 0x05, 0x0d}},
        {{0, 0, 0, 2, 2, 2, 2, 2}, 3, {0x04, 0x00, 0x06}},
        {{0, 1, 1, 1, 2, 2, 3, 3}, 4, {0x06, 0x00, 0x6e, 0x03}},
        {{200, 210, 233, 250, 281, 300, 312, 345},
         10,
         {0x97, 0x01, 0x0a, 0xc8, 0x01, 0x15, 0x8d, 0x28, 0x23, 0x0e}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_buf buf = {0};

        tide__counter_encode(cases[i].values, 8, &buf);
        assert_int_equal(buf.len, cases[i].len);
        assert_memory_equal(buf.ptr, cases[i].bytes, buf.len);
        tide_buf_deinit(&buf);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_counters__come_back_up_to_the_largest_integer),
        cmocka_unit_test(test_counters__rare_increases_and_bursts_are_small),
        cmocka_unit_test(test_counters__bytes_are_those_of_the_specification),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
