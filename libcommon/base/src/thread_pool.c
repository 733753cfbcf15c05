#include "tide/base/thread_pool.h"

#include "tide/base/assert.h"
#include "tide/base/crash.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"

#include <pthread.h>

struct pool_job {
    void (*run)(void *context, unsigned slot);
    void *context;
    struct tide_slice crash_note; /* That of the calling thread. */
    unsigned slot_next;           /* The slot for the next thread that joins. */
    unsigned slot_end;            /* No thread joins once slot_next reaches this value. */
    unsigned active;              /* Number of pool threads that are in run() now. */
    struct pool_job *next;
};

struct tide_thread_pool {
    /* Protects the members below. No other lock is taken while it is held; see docs/LOCKS.md. */
    pthread_mutex_t lock;
    pthread_cond_t work; /* Signals a new job, or `stop`. */
    pthread_cond_t done; /* Signals that a job's `active` decreased. */
    struct pool_job *jobs;
    bool stop;

    unsigned thread_count; /* Started threads. The calling thread is not counted. */
    pthread_t *threads;
};

static struct pool_job *open_job_locked(struct tide_thread_pool *pool)
{
    for (struct pool_job *job = pool->jobs; job != NULL; job = job->next)
        if (job->slot_next < job->slot_end)
            return job;
    return NULL;
}

/* A crash here has the same cause as one of the calling thread, such as a rule group. */
static void help(const struct pool_job *job, unsigned slot)
{
    struct tide_crash_scope scope;

    if (job->crash_note.len > 0)
        tide_crash_scope_begin(&scope, job->crash_note);
    job->run(job->context, slot);
    if (job->crash_note.len > 0)
        tide_crash_scope_end(&scope);
}

static void *pool_thread(void *argument)
{
    struct tide_thread_pool *pool = argument;

    tide_thread_lower_priority();
    (void)pthread_mutex_lock(&pool->lock);
    while (!pool->stop) {
        struct pool_job *job = open_job_locked(pool);
        unsigned slot;

        if (job == NULL) {
            (void)pthread_cond_wait(&pool->work, &pool->lock);
            continue;
        }
        slot = job->slot_next++;
        job->active++;
        (void)pthread_mutex_unlock(&pool->lock);
        help(job, slot);
        (void)pthread_mutex_lock(&pool->lock);
        /* This thread found no work left, so no other thread needs to join. */
        job->slot_end = job->slot_next;
        job->active--;
        if (job->active == 0)
            (void)pthread_cond_broadcast(&pool->done);
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return NULL;
}

enum tide_err tide_thread_pool_new(unsigned threads, struct tide_thread_pool **out)
{
    struct tide_thread_pool *pool = tide_mem_new(sizeof(*pool));

    if (pool == NULL)
        return TIDE_ERR_NO_MEMORY;
    pool->threads = tide_mem_array(threads, sizeof(*pool->threads));
    if (pool->threads == NULL) {
        tide_mem_free(pool);
        return TIDE_ERR_NO_MEMORY;
    }
    (void)pthread_mutex_init(&pool->lock, NULL);
    (void)pthread_cond_init(&pool->work, NULL);
    (void)pthread_cond_init(&pool->done, NULL);
    for (unsigned i = 0; i + 1 < threads; i++) {
        if (pthread_create(&pool->threads[i], NULL, pool_thread, pool) != 0) {
            tide_thread_pool_free(pool);
            return TIDE_ERR_UNAVAILABLE;
        }
        pool->thread_count++;
    }
    *out = pool;
    return TIDE_OK;
}

void tide_thread_pool_free(struct tide_thread_pool *pool)
{
    if (pool == NULL)
        return;
    TIDE_ASSERT(pool->jobs == NULL);
    (void)pthread_mutex_lock(&pool->lock);
    pool->stop = true;
    (void)pthread_cond_broadcast(&pool->work);
    (void)pthread_mutex_unlock(&pool->lock);
    for (unsigned i = 0; i < pool->thread_count; i++)
        (void)pthread_join(pool->threads[i], NULL);
    (void)pthread_cond_destroy(&pool->work);
    (void)pthread_cond_destroy(&pool->done);
    (void)pthread_mutex_destroy(&pool->lock);
    tide_mem_free(pool->threads);
    tide_mem_free(pool);
}

unsigned tide_thread_pool_threads(const struct tide_thread_pool *pool)
{
    return pool->thread_count + 1;
}

void tide_thread_pool_run(struct tide_thread_pool *pool, unsigned threads_max,
                          void (*job)(void *context, unsigned slot), void *context)
{
    struct pool_job mine = {.run = job,
                            .context = context,
                            .crash_note = tide_crash_scope_note(),
                            .slot_next = 1,
                            .slot_end = threads_max};
    struct pool_job **at;

    if (threads_max <= 1 || pool->thread_count == 0) {
        job(context, 0);
        return;
    }
    (void)pthread_mutex_lock(&pool->lock);
    mine.next = pool->jobs;
    pool->jobs = &mine;
    (void)pthread_cond_broadcast(&pool->work);
    (void)pthread_mutex_unlock(&pool->lock);

    job(context, 0);

    (void)pthread_mutex_lock(&pool->lock);
    for (at = &pool->jobs; *at != &mine; at = &(*at)->next)
        continue;
    *at = mine.next;
    while (mine.active > 0)
        (void)pthread_cond_wait(&pool->done, &pool->lock);
    (void)pthread_mutex_unlock(&pool->lock);
}
