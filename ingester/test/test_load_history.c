/* The load by which shards are split. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "service/load_history_private.h"

struct replica {
    struct load_history history;
    int64_t now_ms;
    uint64_t bytes;
};

/* Reports once a second. */
static void run(struct replica *replica, int seconds, uint64_t bytes_per_second, uint64_t series)
{
    for (int i = 0; i < seconds; i++) {
        replica->now_ms += 1000;
        replica->bytes += bytes_per_second;
        tide__load_history_observe(&replica->history, replica->now_ms, replica->bytes, series);
    }
}

static void bytes_from_before_the_first_observation_do_not_count(void **state)
{
    struct replica replica = {.bytes = 1000000000};

    (void)state;
    run(&replica, 30, 500, 0);
    assert_int_equal(replica.history.count, 0);
    assert_int_equal(tide__load_history_write_rate(&replica.history), 0);
    run(&replica, 1, 500, 0);
    assert_int_equal(replica.history.count, 1);
    assert_int_equal(tide__load_history_write_rate(&replica.history), 500);
}

static void only_a_lasting_change_moves_the_rate(void **state)
{
    static const uint64_t others[] = {0, 100000};

    (void)state;
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        struct replica replica = {.now_ms = 0};

        run(&replica, 301, 1000, 0);
        assert_int_equal(replica.history.count, TIDE__LOAD_INTERVALS);
        run(&replica, 120, others[i], 0);
        for (int seconds = 0; seconds < 300; seconds++) {
            assert_int_equal(tide__load_history_write_rate(&replica.history), 1000);
            run(&replica, 1, 1000, 0);
        }
        run(&replica, 150, others[i], 0);
        assert_int_equal(tide__load_history_write_rate(&replica.history), others[i]);
    }
}

static void the_peak_of_series_outlasts_a_flush(void **state)
{
    struct replica replica = {.now_ms = 0};

    (void)state;
    run(&replica, 1, 0, 70);
    assert_int_equal(tide__load_history_peak_series(&replica.history), 70);
    run(&replica, 270, 0, 5);
    assert_int_equal(tide__load_history_peak_series(&replica.history), 70);
    run(&replica, 30, 0, 5);
    assert_int_equal(tide__load_history_peak_series(&replica.history), 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bytes_from_before_the_first_observation_do_not_count),
        cmocka_unit_test(only_a_lasting_change_moves_the_rate),
        cmocka_unit_test(the_peak_of_series_outlasts_a_flush)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
