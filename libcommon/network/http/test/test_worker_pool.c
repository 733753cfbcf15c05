/* The threads of a pool. test_server.c has what clients see of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <semaphore.h>

#include "server_private.h"

/* How often a thread was replaced: with one thread less than fit, and with as many as fit. */
static bool replaced[2];
static sem_t done;

/* Pretends that all threads of the pool are working, as after many slow clients have gone on. */
static void stall_when_full(void *context, struct tide_http_exchange *x)
{
    struct tide__http_pool *pool = context;
    uint32_t working, count;

    (void)x;
    pthread_mutex_lock(&pool->lock);
    working = pool->working;
    count = pool->thread_count;
    pool->working = pool->thread_count = pool->thread_max;
    pthread_mutex_unlock(&pool->lock);
    replaced[1] = tide__http_pool_stall();
    pthread_mutex_lock(&pool->lock);
    pool->working = working;
    pool->thread_count = count;
    pthread_mutex_unlock(&pool->lock);
    replaced[0] = tide__http_pool_stall();
    if (replaced[0])
        tide__http_pool_resume();
    sem_post(&done);
}

static void test_worker_pool__adds_no_more_threads_than_fit(void **state)
{
    static struct tide__http_pool pool;
    static struct tide_http_exchange x;
    const struct tide__http_route route = {.route = {.handler = stall_when_full, .context = &pool}};

    (void)state;
    tide__http_metrics_register();
    assert_int_equal(sem_init(&done, 0, 0), 0);
    x.route = &route;
    assert_int_equal(tide__http_pool_start(&pool, 1, 1, NULL), TIDE_OK);
    assert_true(tide__http_pool_push(&pool, &x));
    sem_wait(&done);
    tide__http_pool_stop(&pool);
    sem_destroy(&done);
    assert_true(replaced[0]);
    assert_false(replaced[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_worker_pool__adds_no_more_threads_than_fit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
