#include "tide/base/thread.h"

#include "tide/base/clock.h"
#include "tide/base/crash.h"
#include "tide/base/mem.h"
#include "tide/base/waiter.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <semaphore.h>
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

/* ---- Loops ---- */

/* Long enough for a busy machine. A test only waits this long if it fails. */
#define PATIENCE_MS 20000
#define OWN_THREADS 4u
#define POOLS 4u

static struct tide_thread_pool *pools[POOLS] = {&tide_thread_pool_default, &tide_thread_pool_io};
#define OWN_POOL 2
#define POOL_WITHOUT_HELPERS 3

static int pools_new(void **state)
{
    (void)state;
    return tide_thread_pool_new(OWN_THREADS, &pools[OWN_POOL]) != TIDE_OK ||
           tide_thread_pool_new(1, &pools[POOL_WITHOUT_HELPERS]) != TIDE_OK;
}

static int pools_free(void **state)
{
    (void)state;
    tide_thread_pool_free(pools[OWN_POOL]);
    tide_thread_pool_free(pools[POOL_WITHOUT_HELPERS]);
    return 0;
}

/* Returns whether a counter has reached a value in time. */
static bool await_count(const atomic_uint *counter, unsigned value)
{
    const int64_t until_ms = tide_clock_mono_ms() + PATIENCE_MS;

    while (atomic_load(counter) < value && tide_clock_mono_ms() < until_ms)
        tide_clock_sleep_ms(1);
    return atomic_load(counter) >= value;
}

/* The counters are not atomic, so ThreadSanitizer checks that the caller may read them. */
static bool count_call(void *context, size_t index)
{
    unsigned *calls = context;

    calls[index]++;
    return true;
}

static void test_thread_parallel_for__runs_each_index_once(void **state)
{
    static const size_t counts[] = {0, 1, 2, 3, 16, 17, 65, 66, 200};

    (void)state;
    for (size_t p = 0; p < POOLS; p++) {
        for (size_t c = 0; c < sizeof(counts) / sizeof(counts[0]); c++) {
            unsigned calls[201] = {0};

            tide_thread_parallel_for(pools[p], counts[c], count_call, calls);
            for (size_t i = 0; i < 201; i++)
                assert_int_equal(calls[i], i < counts[c]);
        }
    }
}

/* What a call finds on its thread. */
struct seen {
    pthread_t thread;
    int niceness;
    int64_t deadline_ms;
    struct tide_slice note;
};

/* A loop whose calls wait until `threads` of them run. Only a test may do that. */
struct meeting {
    unsigned threads;
    atomic_uint arrived, running;
    atomic_bool was_too_few, was_too_many;
    struct seen seen[TIDE_THREAD_IO_MAX];
};

static bool meet(void *context, size_t index)
{
    struct meeting *meeting = context;

    meeting->seen[index] = (struct seen){.thread = pthread_self(),
                                         .niceness = getpriority(PRIO_PROCESS, 0),
                                         .deadline_ms = tide_waiter_deadline(INT64_MAX),
                                         .note = tide_crash_scope_note()};
    if (atomic_fetch_add(&meeting->running, 1) >= meeting->threads)
        meeting->was_too_many = true;
    meeting->arrived++;
    if (!await_count(&meeting->arrived, meeting->threads))
        meeting->was_too_few = true;
    tide_clock_sleep_ms(10); /* Gives a surplus thread the time to arrive. */
    meeting->running--;
    return true;
}

static void test_thread_parallel_for__uses_as_many_threads_as_the_pool_allows(void **state)
{
    static const unsigned threads[POOLS] = {TIDE_THREAD_PARALLEL_MAX, TIDE_THREAD_IO_LOOP_MAX + 1,
                                            OWN_THREADS, 1};

    (void)state;
    for (size_t p = 0; p < POOLS; p++) {
        struct meeting meeting = {.threads = threads[p]};
        const uint64_t waits = tide_waiter_waits();

        assert_int_equal(tide_thread_pool_threads(pools[p]), threads[p]);
        tide_thread_parallel_for(pools[p], threads[p] + 3, meet, &meeting);
        assert_false(meeting.was_too_few);
        assert_false(meeting.was_too_many);
        assert_int_equal(meeting.running, 0);
        assert_true(pthread_equal(meeting.seen[0].thread, pthread_self()));
        assert_int_equal(tide_waiter_waits() - waits, pools[p] == &tide_thread_pool_io);
    }
}

static void test_thread_parallel_for__helpers_work_on_behalf_of_the_caller(void **state)
{
    const int niceness = getpriority(PRIO_PROCESS, 0);

    (void)state;
    for (size_t p = 0; p <= OWN_POOL; p++) {
        struct meeting within = {.threads = OWN_THREADS}, after = {.threads = OWN_THREADS};
        const struct tide_waiter before =
            tide_waiter_set((struct tide_waiter){.deadline_mono_ms = 12345});
        struct tide_crash_scope scope;

        tide_crash_scope_begin(&scope, TIDE_SLICE("group"));
        tide_thread_parallel_for(pools[p], OWN_THREADS, meet, &within);
        tide_crash_scope_end(&scope);
        tide_waiter_set(before);
        tide_thread_parallel_for(pools[p], OWN_THREADS, meet, &after);
        for (size_t i = 1; i < OWN_THREADS; i++) {
            assert_false(pthread_equal(within.seen[i].thread, pthread_self()));
            assert_int_equal(within.seen[i].deadline_ms, 12345);
            assert_true(tide_slice_eq(within.seen[i].note, TIDE_SLICE("group")));
            assert_int_equal(after.seen[i].deadline_ms, INT64_MAX);
            assert_int_equal(after.seen[i].note.len, 0);
            if (niceness < 5) /* A thread may not raise its own priority. */
                assert_int_equal(within.seen[i].niceness, p == OWN_POOL ? 5 : niceness);
        }
    }
}

static bool count_and_break(void *context, size_t index)
{
    (void)index;
    atomic_fetch_add((atomic_uint *)context, 1);
    return false;
}

static void test_thread_parallel_for__a_break_skips_the_other_indexes(void **state)
{
    (void)state;
    for (size_t p = 0; p < POOLS; p++) {
        atomic_uint calls = 0;

        tide_thread_parallel_for(pools[p], 1000, count_and_break, &calls);
        assert_in_range(calls, 1, tide_thread_pool_threads(pools[p]));
    }
}

/* Two levels of this many calls want more threads than the pool for I/O has. */
#define NESTED 14u

struct nest {
    struct tide_thread_pool *pool;
    unsigned calls[NESTED][NESTED];
};

static bool run_inner_loop(void *context, size_t index)
{
    struct nest *nest = context;

    tide_thread_parallel_for(nest->pool, NESTED, count_call, nest->calls[index]);
    return true;
}

static void test_thread_parallel_for__nests(void **state)
{
    (void)state;
    for (size_t p = 0; p < POOLS; p++) {
        struct nest nest = {.pool = pools[p]};

        tide_thread_parallel_for(nest.pool, NESTED, run_inner_loop, &nest);
        for (size_t i = 0; i < NESTED; i++)
            for (size_t k = 0; k < NESTED; k++)
                assert_int_equal(nest.calls[i][k], 1);
    }
}

/* Loops that hold all threads for I/O, and another one that runs meanwhile. */
#define HOLDING_LOOPS (TIDE_THREAD_IO_MAX / TIDE_THREAD_IO_LOOP_MAX)
#define HOLDERS (TIDE_THREAD_IO_LOOP_MAX + 1)

struct shortage {
    atomic_uint holding, ended;
    sem_t released; /* Under an emulator, so many threads that poll would starve the others. */
    tide_thread_loop_fn body; /* That of the other loop, which has four indexes. */
    struct meeting meeting;
};

static bool hold(void *context, size_t index)
{
    struct shortage *shortage = context;

    (void)index;
    shortage->holding++;
    while (sem_wait(&shortage->released) != 0)
        continue;
    sem_post(&shortage->released);
    return true;
}

static bool hold_or_run_other(void *context, size_t index)
{
    struct shortage *shortage = context;

    if (index > 0) {
        tide_thread_parallel_for(&tide_thread_pool_io, HOLDERS, hold, shortage);
        shortage->ended++;
        return true;
    }
    if (await_count(&shortage->holding, HOLDING_LOOPS * HOLDERS))
        tide_thread_parallel_for(&tide_thread_pool_io, 4, shortage->body, shortage);
    sem_post(&shortage->released);
    return true;
}

static void run_in_shortage(struct shortage *shortage)
{
    assert_int_equal(sem_init(&shortage->released, 0, 0), 0);
    tide_thread_parallel_for(&tide_thread_pool_default, 1 + HOLDING_LOOPS, hold_or_run_other,
                             shortage);
    sem_destroy(&shortage->released);
}

static bool meet_in_shortage(void *context, size_t index)
{
    return meet(&((struct shortage *)context)->meeting, index);
}

static void test_thread_parallel_for__works_alone_if_the_pool_is_exhausted(void **state)
{
    struct shortage shortage = {.body = meet_in_shortage, .meeting.threads = 1};

    (void)state;
    run_in_shortage(&shortage);
    assert_int_equal(shortage.meeting.arrived, 4);
    for (size_t i = 0; i < 4; i++)
        assert_true(pthread_equal(shortage.meeting.seen[i].thread, pthread_self()));
}

static bool release_or_meet(void *context, size_t index)
{
    struct shortage *shortage = context;

    if (index > 0)
        return meet(&shortage->meeting, index);
    sem_post(&shortage->released);
    return await_count(&shortage->ended, HOLDING_LOOPS);
}

static void test_thread_parallel_for__gets_helpers_when_other_loops_end(void **state)
{
    struct shortage shortage = {.body = release_or_meet, .meeting.threads = 3};

    (void)state;
    run_in_shortage(&shortage);
    assert_int_equal(shortage.meeting.arrived, 3);
    assert_false(shortage.meeting.was_too_few);
}

static void test_thread_pool_new__survives_each_failed_allocation(void **state)
{
    const int64_t live = (int64_t)tide_test_mem_live();

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_thread_pool *pool = NULL;
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_thread_pool_new(3, &pool);
        tide_thread_pool_free(pool);
        assert_int_equal(tide_test_mem_live(), live);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
    }
    tide_test_mem_fail_nth(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_thread_lower_priority__changes_only_itself),
        cmocka_unit_test(test_thread_parallel_for__runs_each_index_once),
        cmocka_unit_test(test_thread_parallel_for__uses_as_many_threads_as_the_pool_allows),
        cmocka_unit_test(test_thread_parallel_for__helpers_work_on_behalf_of_the_caller),
        cmocka_unit_test(test_thread_parallel_for__a_break_skips_the_other_indexes),
        cmocka_unit_test(test_thread_parallel_for__nests),
        cmocka_unit_test(test_thread_parallel_for__works_alone_if_the_pool_is_exhausted),
        cmocka_unit_test(test_thread_parallel_for__gets_helpers_when_other_loops_end),
        cmocka_unit_test(test_thread_pool_new__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, pools_new, pools_free);
}
