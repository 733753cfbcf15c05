/* What the threads of the pool take over from the caller. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/thread_pool.h"

#include "tide/base/clock.h"
#include "tide/base/crash.h"

#include <stdatomic.h>

struct seen {
    struct tide_slice note; /* That of the pool's thread. */
    atomic_bool has_helped;
};

static void job(void *context, unsigned slot)
{
    struct seen *seen = context;

    if (slot > 0) {
        seen->note = tide_crash_scope_note();
        atomic_store(&seen->has_helped, true);
    }
    while (!atomic_load(&seen->has_helped))
        tide_clock_sleep_ms(1);
}

static void test_thread_pool__a_crash_of_a_thread_has_the_note_of_the_caller(void **state)
{
    struct seen within = {.has_helped = false}, after = {.has_helped = false};
    struct tide_crash_scope scope;
    struct tide_thread_pool *pool;

    (void)state;
    assert_int_equal(tide_thread_pool_new(2, &pool), TIDE_OK);
    tide_crash_scope_begin(&scope, TIDE_SLICE("group"));
    tide_thread_pool_run(pool, 2, job, &within);
    tide_crash_scope_end(&scope);
    tide_thread_pool_run(pool, 2, job, &after);
    tide_thread_pool_free(pool);
    assert_true(tide_slice_eq(within.note, TIDE_SLICE("group")));
    assert_int_equal(after.note.len, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_thread_pool__a_crash_of_a_thread_has_the_note_of_the_caller),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
