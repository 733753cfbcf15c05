#include "tide/base/worker.h"

#include "idle_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <stdatomic.h>

struct tide_worker {
    tide_worker_fn turn;
    void *context;
    struct tide__idle_watch watch;
    atomic_bool stopping; /* Set under the lock; read without it by long iterations. */

    pthread_mutex_t lock; /* Guards the rest. No other lock is taken while it is held. */
    pthread_cond_t wake;
    uint64_t wakes;
    pthread_t *threads; /* None is added once `stopping` is set. */
    size_t thread_count, thread_capacity;
};

/* Waits until the worker is woken or stopped, or wait_ms have passed. Returns whether another
 * iteration is to follow. */
static bool wait_locked(struct tide_worker *worker, uint64_t wakes_seen, int64_t wait_ms)
{
    const int64_t until_ms = wait_ms == TIDE_WORKER_IDLE ? 0 : tide_clock_mono_ms() + wait_ms;
    bool due = wait_ms <= 0;

    while (!due && worker->wakes == wakes_seen && !tide_worker_stopping(worker)) {
        if (wait_ms == TIDE_WORKER_IDLE)
            pthread_cond_wait(&worker->wake, &worker->lock);
        else
            due = !tide_cond_wait_until(&worker->wake, &worker->lock, until_ms);
    }
    return wait_ms <= 0 || worker->wakes != wakes_seen || !tide_worker_stopping(worker);
}

static void *worker_main(void *context)
{
    struct tide_worker *worker = context;
    uint64_t wakes_seen;
    int64_t wait_ms;

    tide_mem_thread_init(); /* The first allocation may come much later. */
    pthread_mutex_lock(&worker->lock);
    do {
        wakes_seen = worker->wakes;
        pthread_mutex_unlock(&worker->lock);
        wait_ms = tide__idle_iterate(&worker->watch, worker->turn, worker->context);
        pthread_mutex_lock(&worker->lock);
    } while (wait_locked(worker, wakes_seen, wait_ms));
    pthread_mutex_unlock(&worker->lock);
    return NULL;
}

enum tide_err tide_worker_add_thread(struct tide_worker *worker)
{
    enum tide_err err;

    pthread_mutex_lock(&worker->lock);
    err = tide_worker_stopping(worker)
              ? TIDE_ERR_CANCELED
              : tide_mem_grow((void **)&worker->threads, &worker->thread_capacity,
                              worker->thread_count + 1, sizeof(*worker->threads));
    if (err == TIDE_OK &&
        pthread_create(&worker->threads[worker->thread_count], NULL, worker_main, worker) != 0)
        err = TIDE_ERR_NO_MEMORY;
    worker->thread_count += err == TIDE_OK;
    pthread_mutex_unlock(&worker->lock);
    return err;
}

enum tide_err tide_worker_new(tide_worker_fn turn, void *context, uint32_t thread_count,
                              struct tide_worker **out)
{
    struct tide_worker *worker = tide_mem_new(sizeof(*worker));

    *out = worker;
    if (worker == NULL)
        return TIDE_ERR_NO_MEMORY;
    worker->turn = turn;
    worker->context = context;
    tide__idle_watch_init(&worker->watch, worker);
    pthread_mutex_init(&worker->lock, NULL);
    tide_cond_init(&worker->wake);
    for (uint32_t i = 0; i < thread_count; i++) {
        if (tide_worker_add_thread(worker) != TIDE_OK) {
            tide_worker_free(worker);
            *out = NULL;
            return TIDE_ERR_NO_MEMORY;
        }
    }
    return TIDE_OK;
}

void tide_worker_watch(struct tide_worker *worker, const char *name)
{
    if (worker != NULL)
        tide__idle_watch_add(&worker->watch, name);
}

void tide_worker_wake(struct tide_worker *worker)
{
    if (worker == NULL)
        return;
    pthread_mutex_lock(&worker->lock);
    worker->wakes++;
    pthread_cond_broadcast(&worker->wake);
    pthread_mutex_unlock(&worker->lock);
}

void tide_worker_wake_one(struct tide_worker *worker)
{
    pthread_mutex_lock(&worker->lock);
    worker->wakes++;
    pthread_cond_signal(&worker->wake);
    pthread_mutex_unlock(&worker->lock);
}

bool tide_worker_stopping(const struct tide_worker *worker)
{
    /* Relaxed: the flag comes alone. */
    return atomic_load_explicit(&worker->stopping, memory_order_relaxed);
}

void tide_worker_sleep(struct tide_worker *worker, int64_t wait_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + wait_ms;

    pthread_mutex_lock(&worker->lock);
    while (!tide_worker_stopping(worker) &&
           tide_cond_wait_until(&worker->wake, &worker->lock, until_ms))
        ;
    pthread_mutex_unlock(&worker->lock);
}

void tide_worker_stop(struct tide_worker *worker)
{
    if (worker == NULL)
        return;
    tide__idle_watch_remove(&worker->watch);
    pthread_mutex_lock(&worker->lock);
    atomic_store_explicit(&worker->stopping, true, memory_order_relaxed);
    pthread_cond_broadcast(&worker->wake);
    pthread_mutex_unlock(&worker->lock);
    while (worker->thread_count > 0) {
        const pthread_t thread = worker->threads[--worker->thread_count];

        /* The join would fail, and the caller would free a worker that still runs. */
        TIDE_ASSERT(!pthread_equal(thread, pthread_self()));
        pthread_join(thread, NULL);
    }
}

void tide_worker_free(struct tide_worker *worker)
{
    if (worker == NULL)
        return;
    tide_worker_stop(worker);
    pthread_cond_destroy(&worker->wake);
    pthread_mutex_destroy(&worker->lock);
    tide_mem_free(worker->threads);
    tide_mem_free(worker);
}
