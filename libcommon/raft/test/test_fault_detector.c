#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/fault_detector_private.h"

static const struct tide__fault_check fast = {.write_ms = 2, .commit_ms = 3, .overtaken = true};
static const struct tide__fault_check slow = {.write_ms = 400, .commit_ms = 3, .overtaken = true};

/* Repeats a check for some seconds. Returns the name of the fault. */
static const char *run(struct tide__fault_detector *detector, struct tide__fault_check check,
                       unsigned seconds)
{
    for (unsigned i = 0; i < seconds * 1000 / TIDE__FAULT_CHECK_MS; i++) {
        check.write_ms += check.write_waits ? TIDE__FAULT_CHECK_MS : 0;
        tide__fault_detector_step(detector, &check);
    }
    return tide_raft_fault_name(tide__fault_detector_fault(detector));
}

static void test_fault_detector__names_each_cause_in_time_and_recovers(void **state)
{
    const struct {
        struct tide__fault_check check;
        unsigned seconds;
        const char *name;
    } cases[] = {{slow, 3, "disk_slow"},
                 {{.write_waits = true, .overtaken = true}, 3, "disk_stalled"},
                 {{.write_waits = true}, 20, "disk_stalled"},
                 {{.read_stalled = true}, 3, "disk_stalled"},
                 {{.write_failed = true}, 3, "disk_failing"},
                 {{.loop_waits = true}, 5, "thread_stuck"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__fault_detector detector = {0};

        assert_string_equal(run(&detector, cases[i].check, cases[i].seconds - 1), "");
        assert_string_equal(run(&detector, cases[i].check, 1), cases[i].name);
        assert_string_equal(run(&detector, cases[i].check, 3600), cases[i].name);
        assert_string_equal(run(&detector, fast, 2), "recovering");
        assert_string_equal(run(&detector, fast, 3), "");
    }
}

static void test_fault_detector__is_silent_if_all_are_slow(void **state)
{
    const struct tide__fault_check all = {.write_ms = 2000, .commit_ms = 1500, .overtaken = true};
    struct tide__fault_detector detector = {0};

    (void)state;
    assert_string_equal(run(&detector, all, 3600), "");
    assert_string_equal(run(&detector, slow, 3), "disk_slow");
    assert_string_equal(run(&detector, all, 5), "");
}

static void test_fault_detector__ignores_short_stalls(void **state)
{
    const struct tide__fault_check paused = {
        .write_ms = 600000, .write_waits = true, .overtaken = true, .loop_waits = true};
    struct tide__fault_detector detector = {0};

    (void)state;
    for (int i = 0; i < 100; i++) {
        assert_string_equal(run(&detector, paused, 2), "");
        assert_string_equal(run(&detector, fast, 2), "");
    }
}

static void test_fault_detector__keeps_a_fault_near_the_limit(void **state)
{
    const struct tide__fault_check near = {.write_ms = 250, .commit_ms = 120, .overtaken = true};
    struct tide__fault_detector detector = {0};

    (void)state;
    assert_string_equal(run(&detector, near, 60), "");
    assert_string_equal(run(&detector, (struct tide__fault_check){.loop_waits = true}, 5),
                        "thread_stuck");
    assert_string_equal(run(&detector, near, 60), "");
    assert_string_equal(run(&detector, slow, 3), "disk_slow");
    assert_string_equal(run(&detector, near, 60), "disk_slow");
}

static void test_fault_detector__waits_longer_after_each_relapse(void **state)
{
    static const unsigned holds_s[] = {5, 10, 20, 40, 80, 160, 160};
    struct tide__fault_detector detector = {0};

    (void)state;
    for (int round = 0; round < 2; round++) {
        for (size_t i = 0; i < sizeof(holds_s) / sizeof(holds_s[0]); i++) {
            assert_string_equal(run(&detector, slow, 3), "disk_slow");
            assert_string_equal(run(&detector, fast, holds_s[i] - 1), "recovering");
            assert_string_equal(run(&detector, fast, 1), "");
        }
        assert_string_equal(run(&detector, fast, 300), "");
    }
}

static void test_fault_detector__does_not_blame_the_node_for_a_long_entry(void **state)
{
    const struct tide__fault_check computes = {.loop_computes = true};
    struct tide__fault_detector detector = {0};

    (void)state;
    assert_string_equal(run(&detector, computes, 100), "apply_slow");
    assert_false(tide_raft_fault_is_active(tide__fault_detector_fault(&detector)));
    assert_string_equal(run(&detector, fast, 1), "");
    assert_string_equal(run(&detector, computes, 120), "thread_stuck");
}

static void test_fault_detector__needs_a_faster_quorum_to_blame_a_disk_after_a_stall(void **state)
{
    const struct tide__fault_check stalled = {.write_waits = true, .overtaken = true};
    const struct tide__fault_check ended = {.write_ms = 10000, .commit_ms = 3};
    const struct tide__fault_check like_all = {.write_ms = 400, .commit_ms = 3};
    struct tide__fault_detector detector = {0};

    (void)state;
    assert_string_equal(run(&detector, stalled, 10), "disk_stalled");
    assert_string_equal(run(&detector, ended, 1), "disk_slow");
    assert_string_equal(run(&detector, like_all, 5), "");
    assert_string_equal(run(&detector, stalled, 10), "disk_stalled");
    assert_string_equal(run(&detector, slow, 60), "disk_slow");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fault_detector__names_each_cause_in_time_and_recovers),
        cmocka_unit_test(test_fault_detector__is_silent_if_all_are_slow),
        cmocka_unit_test(test_fault_detector__ignores_short_stalls),
        cmocka_unit_test(test_fault_detector__keeps_a_fault_near_the_limit),
        cmocka_unit_test(test_fault_detector__waits_longer_after_each_relapse),
        cmocka_unit_test(test_fault_detector__does_not_blame_the_node_for_a_long_entry),
        cmocka_unit_test(test_fault_detector__needs_a_faster_quorum_to_blame_a_disk_after_a_stall),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
