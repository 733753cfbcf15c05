#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

/* Items that turns take one by one. */
struct queue {
    pthread_mutex_t lock;
    uint32_t waiting, done;
    uint32_t turns;
    int64_t idle_ms; /* The result of a turn without an item. */
    struct tide_worker *worker;
};

static int64_t take_one(void *context)
{
    struct queue *queue = context;
    bool took;

    pthread_mutex_lock(&queue->lock);
    queue->turns++;
    took = queue->waiting > 0;
    queue->waiting -= took;
    queue->done += took;
    pthread_mutex_unlock(&queue->lock);
    return took ? 0 : queue->idle_ms;
}

static uint32_t turns_of(struct queue *queue)
{
    uint32_t turns;

    pthread_mutex_lock(&queue->lock);
    turns = queue->turns;
    pthread_mutex_unlock(&queue->lock);
    return turns;
}

static void wait_turns(struct queue *queue, uint32_t count)
{
    const struct timespec pause = {0, 1000000};

    while (turns_of(queue) < count)
        nanosleep(&pause, NULL);
}

static void add(struct queue *queue, uint32_t count)
{
    pthread_mutex_lock(&queue->lock);
    queue->waiting += count;
    pthread_mutex_unlock(&queue->lock);
    tide_worker_wake(queue->worker);
}

static void test_worker__a_queue_is_emptied_before_it_stops(void **state)
{
    (void)state;
    for (uint32_t threads = 1; threads <= 3; threads++) {
        for (uint32_t round = 0; round < 200; round++) {
            struct queue queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .idle_ms = TIDE_WORKER_IDLE};

            assert_int_equal(tide_worker_new(take_one, &queue, threads, &queue.worker), TIDE_OK);
            if (round % 2 == 0)
                wait_turns(&queue, threads); /* All wait. */
            add(&queue, 1);
            add(&queue, round % 5);
            tide_worker_stop(queue.worker);
            assert_int_equal(queue.waiting, 0);
            assert_int_equal(queue.done, 1 + round % 5);
            assert_true(tide_worker_stopping(queue.worker));
            tide_worker_wake(queue.worker); /* No thread is running to be woken. */
            tide_worker_stop(queue.worker);
            tide_worker_free(queue.worker);
        }
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_worker__turns_come_by_period_and_by_wake(void **state)
{
    struct queue queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .idle_ms = 5};
    const int64_t start_ms = tide_clock_mono_ms();

    (void)state;
    assert_int_equal(tide_worker_new(take_one, &queue, 1, &queue.worker), TIDE_OK);
    wait_turns(&queue, 5);
    assert_true(tide_clock_mono_ms() - start_ms >= 4 * 5);
    tide_worker_free(queue.worker);
    queue.turns = 0;
    queue.idle_ms = 1000000; /* No test waits for that. */
    assert_int_equal(tide_worker_new(take_one, &queue, 1, &queue.worker), TIDE_OK);
    wait_turns(&queue, 1);
    tide_worker_wake(queue.worker);
    wait_turns(&queue, 2);
    tide_worker_free(queue.worker);
    assert_int_equal(queue.turns, 2);
    tide_worker_free(NULL);
    tide_worker_wake(NULL);
}

static void test_worker__wake_one_leaves_the_other_threads_asleep(void **state)
{
    enum { THREADS = 8, WAKES = 20 };
    struct queue queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .idle_ms = TIDE_WORKER_IDLE};

    (void)state;
    assert_int_equal(tide_worker_new(take_one, &queue, THREADS, &queue.worker), TIDE_OK);
    wait_turns(&queue, THREADS);
    for (uint32_t i = 0; i < WAKES; i++) {
        const uint32_t turns = turns_of(&queue);

        tide_worker_wake_one(queue.worker);
        wait_turns(&queue, turns + 1);
        tide_clock_sleep_ms(2); /* Other threads would run their turns now. */
    }
    /* A thread that is not asleep yet runs another turn, too. So the count is not exact. */
    assert_in_range(turns_of(&queue) - THREADS, WAKES, WAKES * THREADS / 2);
    tide_worker_free(queue.worker);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_worker__a_queue_is_emptied_before_it_stops),
        cmocka_unit_test(test_worker__turns_come_by_period_and_by_wake),
        cmocka_unit_test(test_worker__wake_one_leaves_the_other_threads_asleep),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
