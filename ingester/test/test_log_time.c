/* The time that a shard's log knows, whatever clocks show. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "shard/log_time_private.h"

#include <stdlib.h>

#define MINUTE_MS ((int64_t)60000)
#define HOUR_MS (60 * MINUTE_MS)
#define YEAR_MS (365 * 24 * HOUR_MS)
#define START_MS ((int64_t)1800000000000)

/* A minute passes, at whose end the clock shows real_ms + wrong_ms. */
static void pass(struct shard_time *time, int64_t *real_ms, int minutes, int64_t wrong_ms)
{
    for (int i = 0; i < minutes; i++) {
        *real_ms += MINUTE_MS;
        tide__time_update(time, *real_ms + wrong_ms, MINUTE_MS);
    }
}

static void begin(struct shard_time *time, int64_t *real_ms)
{
    *time = TIDE__TIME_NONE;
    *real_ms = START_MS;
    tide__time_update(time, *real_ms, 0);
    assert_true(time->now_ms == START_MS);
}

static void test_log_time__goes_with_a_clock_that_is_right(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    pass(&time, &real_ms, 500, 0);
    assert_true(time.now_ms == real_ms);
    assert_true(time.newest_ms == real_ms);
}

static void test_log_time__a_drift_hides_no_jump(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    pass(&time, &real_ms, 1, 2);
    tide__time_forget_drift(&time, real_ms + MINUTE_MS + 3);
    assert_int_equal(time.ahead_ms, 2);
    tide__time_forget_drift(&time, real_ms + YEAR_MS);
    tide__time_update(&time, real_ms + YEAR_MS, 0);
    assert_true(time.ahead_ms == YEAR_MS);
    tide__time_forget_drift(&time, real_ms + YEAR_MS + MINUTE_MS);
    assert_true(time.ahead_ms == YEAR_MS);
    tide__time_forget_drift(&time, real_ms + 2 * YEAR_MS);
    assert_int_equal(time.ahead_ms, 0);
}

static void test_log_time__a_jump_ahead_counts_after_an_hour(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    pass(&time, &real_ms, 1, YEAR_MS); /* Briefly. */
    assert_true(time.now_ms == real_ms);
    pass(&time, &real_ms, 1, 0);
    for (int round = 0; round < 3; round++) { /* Three times nearly an hour are not one. */
        pass(&time, &real_ms, 59, YEAR_MS);
        assert_true(time.now_ms == real_ms);
        pass(&time, &real_ms, 1, 0);
        assert_true(time.now_ms == real_ms);
    }
    pass(&time, &real_ms, 61, YEAR_MS);
    assert_true(time.now_ms == real_ms + YEAR_MS);
}

/* A leader or a process ends: its successor has measured nothing yet. */
static void test_log_time__what_nobody_measured_does_not_count(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    pass(&time, &real_ms, 30, YEAR_MS);
    real_ms += 100 * HOUR_MS; /* No leader was running. */
    tide__time_update(&time, real_ms + YEAR_MS, 0);
    assert_true(time.now_ms == START_MS + 30 * MINUTE_MS);
    /* One reading that claims a day counts for two minutes. */
    real_ms += 24 * HOUR_MS;
    tide__time_update(&time, real_ms + YEAR_MS, 24 * HOUR_MS);
    assert_true(time.now_ms == START_MS + 30 * MINUTE_MS + TIDE__TIME_STEP_MS_MAX);
    /* What was held before the gap still counts, and the gap itself after another hour. */
    pass(&time, &real_ms, 29, YEAR_MS);
    assert_true(time.now_ms == START_MS + 61 * MINUTE_MS + YEAR_MS);
    pass(&time, &real_ms, 61, YEAR_MS);
    assert_true(time.now_ms == real_ms + YEAR_MS);
}

static void test_log_time__goes_back_at_once_and_stays_known(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    pass(&time, &real_ms, 10, 0);
    pass(&time, &real_ms, 1, -50 * YEAR_MS);
    assert_true(time.now_ms == real_ms - 50 * YEAR_MS);
    assert_true(time.newest_ms == real_ms);
    assert_true(tide__time_is_behind(&time, real_ms - 24 * HOUR_MS));
    assert_false(tide__time_is_behind(&time, real_ms));
    assert_false(tide__time_is_behind(&time, real_ms - 30000)); /* Clocks differ a little. */
    pass(&time, &real_ms, 62, 0);
    assert_true(time.now_ms == real_ms);
}

static void test_log_time__a_clock_that_stands_still_is_behind(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    for (int i = 0; i < 10; i++)
        tide__time_update(&time, START_MS, MINUTE_MS);
    assert_true(time.now_ms == START_MS);
    assert_true(tide__time_is_behind(&time, START_MS));
}

/* A store that began while the clock was a year ahead, or a wrong time that held. */
static void test_log_time__a_time_that_was_wrong_is_forgotten_after_a_day(void **state)
{
    struct shard_time time = TIDE__TIME_NONE;
    int64_t real_ms = START_MS;

    (void)state;
    tide__time_update(&time, real_ms + YEAR_MS, 0);
    pass(&time, &real_ms, 24 * 60 - 1, 0);
    assert_true(tide__time_is_behind(&time, real_ms));
    pass(&time, &real_ms, 1, 0);
    assert_false(tide__time_is_behind(&time, real_ms));
    assert_true(time.newest_ms == real_ms);
}

static void test_log_time__before_there_was_a_tidemark_is_behind(void **state)
{
    const struct shard_time time = TIDE__TIME_NONE;

    (void)state;
    assert_true(tide__time_is_behind(&time, 0));
    assert_false(tide__time_is_behind(&time, START_MS));
}

static void test_log_time__clocks_at_the_ends_of_their_range_do_no_harm(void **state)
{
    static const int64_t ends[] = {INT64_MAX, INT64_MIN, INT64_MIN + 1, 0, -1};
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        for (size_t k = 0; k < sizeof(ends) / sizeof(ends[0]); k++)
            for (int n = 0; n < 70; n++)
                tide__time_update(&time, ends[i], ends[k]);
        assert_true(time.now_ms > INT64_MIN / 2 && time.now_ms < INT64_MAX / 2);
    }
}

/* Random clock jumps and gaps. The time never advances by more than the elapsed time, except to a
 * time that each reading of the last hour had reached. It does reach that time. */
static void test_log_time__against_all_readings_of_the_last_hour(void **state)
{
    static int64_t clocks_ms[3000], at_ms[3000];

    (void)state;
    srand(7);
    for (int round = 0; round < 200; round++) {
        struct shard_time time;
        int64_t real_ms, wrong_ms = 0, passed_ms = 0;

        begin(&time, &real_ms);
        for (int i = 0; i < 3000; i++) {
            const int64_t step_ms = rand() % 20 == 0 ? 0 : rand() % TIDE__TIME_STEP_MS_MAX;
            const int64_t before_ms = time.now_ms;

            if (rand() % 60 == 0)
                wrong_ms = rand() % 3 == 0 ? 0 : (int64_t)(rand() - RAND_MAX / 2) * 1000;
            real_ms += step_ms + (step_ms == 0 ? rand() % HOUR_MS : 0);
            passed_ms += step_ms;
            clocks_ms[i] = real_ms + wrong_ms;
            at_ms[i] = passed_ms;
            tide__time_update(&time, clocks_ms[i], step_ms);
            assert_true(time.now_ms <= clocks_ms[i]);
            if (time.now_ms <= before_ms + step_ms)
                continue;
            for (int k = i; k >= 0 && at_ms[k] >= passed_ms - TIDE__TIME_HELD_MS; k--)
                assert_true(clocks_ms[k] + (passed_ms - at_ms[k]) >= time.now_ms);
        }
        pass(&time, &real_ms, 125, wrong_ms);
        assert_true(time.now_ms == real_ms + wrong_ms);
    }
}

static void test_log_time__most_clocks_have_to_agree(void **state)
{
    int64_t three[] = {START_MS, START_MS + YEAR_MS, START_MS + 5};
    int64_t two_ahead[] = {START_MS + YEAR_MS, START_MS, START_MS + YEAR_MS + 5};
    int64_t back[] = {START_MS - YEAR_MS, START_MS};
    int64_t alone[] = {START_MS + YEAR_MS};

    (void)state;
    assert_true(tide__time_of_quorum(three, 3, 3) == START_MS + 5);
    assert_true(tide__time_of_quorum(two_ahead, 3, 3) == START_MS + YEAR_MS);
    assert_true(tide__time_of_quorum(back, 2, 3) == START_MS - YEAR_MS); /* One is not heard. */
    assert_true(tide__time_of_quorum(alone, 1, 3) == INT64_MIN);
    assert_true(tide__time_of_quorum(alone, 1, 1) == START_MS + YEAR_MS);
    assert_true(tide__time_of_quorum(back, 2, 2) == START_MS - YEAR_MS);
}

static void test_log_time__a_pause_ends_when_an_hour_has_passed(void **state)
{
    struct shard_time time;
    int64_t real_ms;

    (void)state;
    begin(&time, &real_ms);
    tide__time_pause(&time);
    pass(&time, &real_ms, 59, 0);
    assert_true(time.pause_ms == MINUTE_MS);
    pass(&time, &real_ms, 2, 0);
    assert_true(time.pause_ms == 0);
}

#define TEST(name) cmocka_unit_test(test_log_time__##name)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(goes_with_a_clock_that_is_right),
        TEST(a_jump_ahead_counts_after_an_hour),
        TEST(what_nobody_measured_does_not_count),
        TEST(goes_back_at_once_and_stays_known),
        TEST(a_clock_that_stands_still_is_behind),
        TEST(a_time_that_was_wrong_is_forgotten_after_a_day),
        TEST(before_there_was_a_tidemark_is_behind),
        TEST(clocks_at_the_ends_of_their_range_do_no_harm),
        TEST(against_all_readings_of_the_last_hour),
        TEST(a_drift_hides_no_jump),
        TEST(most_clocks_have_to_agree),
        TEST(a_pause_ends_when_an_hour_has_passed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
