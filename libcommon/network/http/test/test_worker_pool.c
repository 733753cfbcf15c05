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

static sem_t begun, may_end;

static void wait_for_test(void *context, struct tide_http_exchange *x)
{
    (void)context, (void)x;
    sem_post(&begun);
    sem_wait(&may_end);
}

static void test_worker_pool__a_restricted_user_leaves_a_thread_to_the_others(void **state)
{
    static struct tide__http_pool pool;
    static struct tide_http_exchange all[7];
    const struct tide__http_route route = {.route = {.handler = wait_for_test}};
    struct tide_http_exchange *other = &all[6];
    bool is_running = false;

    (void)state;
    assert_int_equal(sem_init(&begun, 0, 0), 0);
    assert_int_equal(sem_init(&may_end, 0, 0), 0);
    assert_int_equal(tide__http_pool_start(&pool, 4, 100, NULL), TIDE_OK);
    for (size_t i = 0; i < 7; i++) {
        all[i].route = &route;
        all[i].id = 1 + i;
        all[i].tenant = TIDE_SLICE("t");
        tide_buf_str(&all[i].restricted_tenants, &all[i] == other ? "t{a=\"2\"}" : "t{a=\"1\"}");
    }
    for (size_t i = 0; i < 6; i++)
        assert_true(tide__http_pool_push(&pool, &all[i]));
    for (size_t i = 0; i < 3; i++)
        sem_wait(&begun);
    assert_true(tide__http_pool_push(&pool, other));
    sem_wait(&begun);
    pthread_mutex_lock(&pool.lock);
    for (uint32_t i = 0; i < pool.thread_count; i++)
        is_running |= pool.threads[i].taken == other->id;
    pthread_mutex_unlock(&pool.lock);

    for (size_t i = 0; i < 7; i++)
        sem_post(&may_end);
    for (size_t i = 4; i < 7; i++)
        sem_wait(&begun);
    tide__http_pool_stop(&pool);
    for (size_t i = 0; i < 7; i++)
        tide_buf_deinit(&all[i].restricted_tenants);
    assert_true(is_running);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_worker_pool__adds_no_more_threads_than_fit),
        cmocka_unit_test(test_worker_pool__a_restricted_user_leaves_a_thread_to_the_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
