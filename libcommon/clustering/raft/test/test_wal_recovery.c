/* The writer thread of the log after a failure. */
#include "log/wal_private.h"
#include "support_raft.h"

#include "tide/base/clock.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>

#include <cmocka.h>

static atomic_bool is_pending, has_recovered;

static void on_done(void *context, struct tide__op *op)
{
    (void)context;
    (void)op;
    is_pending = false;
}

static void on_flushed(void *context)
{
    (void)context;
}

static void on_broken(void *context, enum tide_err err)
{
    (void)context;
    (void)err;
}

static void on_recovered(void *context)
{
    (void)context;
    has_recovered = true;
}

static void test_wal__reopens_while_operations_are_retried(void **state)
{
    char dir[TEST_PATH_BYTES];
    const struct tide__wal_options options = {.dir = dir,
                                              .hooks = {.done = on_done,
                                                        .flushed = on_flushed,
                                                        .broken = on_broken,
                                                        .recovered = on_recovered}};
    struct tide__op op = {0};
    struct tide__wal *wal = NULL;

    (void)state;
    test_dir_make(dir);
    assert_int_equal(tide__wal_open(&options, &wal, NULL), TIDE_OK);
    op.epoch = tide__wal_generation(wal);
    tide__wal_fail(wal, op.epoch);
    for (int i = 0; i < 3000 && !has_recovered; i++) {
        if (!atomic_exchange(&is_pending, true))
            tide__wal_submit(wal, &op, &op);
        tide_clock_sleep_ms(10);
    }
    tide__wal_stop(wal);
    tide__wal_close(wal);
    test_dir_remove(dir);
    assert_true(has_recovered);
    assert_int_equal(op.err, TIDE_ERR_UNAVAILABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wal__reopens_while_operations_are_retried),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
