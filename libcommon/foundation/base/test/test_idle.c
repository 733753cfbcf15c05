#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/worker.h"

#include <stdatomic.h>

/* A worker that does one item in each iteration, and sleeps until it is woken. */
struct job {
    _Atomic uint32_t items;
    _Atomic bool is_failing; /* It calls itself busy, and tries again after a millisecond. */
    _Atomic bool is_held;    /* Iterations do not end. */
    _Atomic uint32_t begun;
    _Atomic uint64_t check; /* What the last iteration has seen. */
    struct tide_worker *worker;
};

static int64_t turn(void *context)
{
    struct job *job = context;
    const uint32_t items = job->items;

    job->check = tide_idle_check();
    job->begun++;
    while (job->is_held)
        tide_clock_sleep_ms(1);
    if (job->is_failing) {
        tide_idle_note_busy("item %d has failed", 7);
        tide_idle_note_busy("a later cause");
        return 1;
    }
    if (items == 0)
        return TIDE_WORKER_IDLE;
    job->items--;
    return 0;
}

static void await_iterations(const struct job *job, uint32_t count)
{
    while (job->begun < count)
        tide_clock_sleep_ms(1);
}

static void start(struct job *job, const char *name)
{
    assert_int_equal(tide_worker_new(turn, job, 1, &job->worker), TIDE_OK);
    if (name != NULL)
        tide_worker_watch(job->worker, name);
    await_iterations(job, 1);
}

static void await_passed(uint64_t check)
{
    while (tide_idle_check_poll(check, NULL) == TIDE_ERR_BUSY)
        tide_clock_sleep_ms(1);
    assert_int_equal(tide_idle_check_poll(check, NULL), TIDE_OK);
}

static void test_idle__wakes_a_worker_and_waits_for_all_its_items(void **state)
{
    struct job job = {.items = 0};
    uint64_t check;

    (void)state;
    start(&job, "job");
    job.items = 100000;
    check = tide_idle_check_begin();
    await_passed(check);
    assert_int_equal(job.items, 0);
    assert_int_equal(job.check, check);

    job.begun = 0;
    tide_worker_wake(job.worker);
    await_iterations(&job, 1);
    assert_int_equal(job.check, 0); /* The check is over. */
    tide_worker_free(job.worker);
}

static void test_idle__does_not_count_an_iteration_that_began_earlier(void **state)
{
    struct job job = {.is_held = true};
    uint64_t check;

    (void)state;
    start(&job, "job");
    job.items = 100000; /* The iteration that is held has seen none. */
    check = tide_idle_check_begin();
    assert_int_equal(tide_idle_check_poll(check, NULL), TIDE_ERR_BUSY);
    job.is_held = false;
    await_passed(check);
    assert_int_equal(job.items, 0);
    tide_worker_free(job.worker);
}

static void test_idle__names_the_busy_workers(void **state)
{
    struct job failing = {.is_failing = true}, held = {.is_held = true};
    struct tide_diag diag = {""};
    uint64_t check;

    (void)state;
    start(&failing, "flushes");
    start(&held, "repair");
    check = tide_idle_check_begin();
    await_iterations(&failing, failing.begun + 3);
    assert_int_equal(tide_idle_check_poll(check, &diag), TIDE_ERR_BUSY);
    assert_string_equal(diag.text, "repair (running), flushes (item 7 has failed)");
    failing.is_failing = false;
    held.is_held = false;
    await_passed(check);
    tide_worker_free(failing.worker);
    tide_worker_free(held.worker);
}

static void test_idle__ignores_workers_that_are_unwatched_or_stopped(void **state)
{
    struct job unwatched = {.is_failing = true}, stopped = {.is_failing = true};
    uint64_t check;

    (void)state;
    start(&unwatched, NULL);
    start(&stopped, "stopped");
    check = tide_idle_check_begin();
    tide_worker_stop(stopped.worker);
    assert_int_equal(tide_idle_check_poll(check, NULL), TIDE_OK);
    assert_int_equal(tide_idle_check_poll(check + 1, NULL), TIDE_ERR_NOT_FOUND);
    tide_worker_free(unwatched.worker);
    tide_worker_free(stopped.worker);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_idle__wakes_a_worker_and_waits_for_all_its_items),
        cmocka_unit_test(test_idle__does_not_count_an_iteration_that_began_earlier),
        cmocka_unit_test(test_idle__names_the_busy_workers),
        cmocka_unit_test(test_idle__ignores_workers_that_are_unwatched_or_stopped),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
