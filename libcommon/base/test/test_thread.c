#include "tide/base/thread.h"
#include "tide/base/waiter.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>

static void *give_way(void *niceness)
{
    tide_thread_lower_priority();
    *(int *)niceness = getpriority(PRIO_PROCESS, 0);
    tide_thread_background_priority();
    if (getpriority(PRIO_PROCESS, 0) <= *(int *)niceness)
        *(int *)niceness = -1;
    return NULL;
}

static void test_thread_lower_priority__changes_only_itself(void **state)
{
    int before = getpriority(PRIO_PROCESS, 0);
    int niceness = before;
    pthread_t thread;

    (void)state;
    assert_int_equal(pthread_create(&thread, NULL, give_way, &niceness), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(getpriority(PRIO_PROCESS, 0), before);
    if (before < 5) /* A thread may not raise its own priority. */
        assert_int_equal(niceness, 5);
}

static void note_call(void *context, unsigned i)
{
    atomic_uint *calls = context;

    atomic_fetch_add(&calls[i], 1);
}

static void test_thread_parallel_for__makes_each_call_once(void **state)
{
    atomic_uint calls[TIDE_THREAD_PARALLEL_MAX];

    (void)state;
    for (unsigned count = 0; count <= TIDE_THREAD_PARALLEL_MAX; count++) {
        for (unsigned i = 0; i < TIDE_THREAD_PARALLEL_MAX; i++)
            atomic_init(&calls[i], 0);
        tide_thread_parallel_for(count, note_call, calls);
        for (unsigned i = 0; i < TIDE_THREAD_PARALLEL_MAX; i++)
            assert_int_equal(atomic_load(&calls[i]), i < count);
    }
}

/* More calls at once than there are threads. */
#define NESTED 40u

static void inner_call(void *context, size_t i)
{
    atomic_uint *calls = context;

    atomic_fetch_add(&calls[i], tide_waiter_deadline(INT64_MAX) == 12345);
}

static void outer_call(void *context, size_t i)
{
    tide_thread_parallel_for_io(NESTED, inner_call, (atomic_uint *)context + i * NESTED);
}

static void test_thread_parallel_for_io__nests_and_passes_the_waiter_on(void **state)
{
    static atomic_uint calls[NESTED * NESTED];
    const struct tide_waiter before =
        tide_waiter_set((struct tide_waiter){.deadline_mono_ms = 12345});

    (void)state;
    tide_thread_parallel_for_io(0, outer_call, calls);
    tide_thread_parallel_for_io(NESTED, outer_call, calls);
    tide_waiter_set(before);
    for (unsigned i = 0; i < NESTED * NESTED; i++)
        assert_int_equal(atomic_load(&calls[i]), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_thread_lower_priority__changes_only_itself),
        cmocka_unit_test(test_thread_parallel_for__makes_each_call_once),
        cmocka_unit_test(test_thread_parallel_for_io__nests_and_passes_the_waiter_on),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
