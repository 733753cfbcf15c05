/* POSIX threads. The state of each lock is kept in the caller's object, and begins as zeros. A
 * thread may be preempted before it takes a lock, and after it has released one. */
#include "os_private.h"

#include <pthread.h>
#include <semaphore.h>

/* A mutex is a lock without readers. */
struct lock {
    struct thread *writer;
    struct tide_list waiters;
    int readers, waiting_writers;
    bool prefers_writers;
};
static_assert(sizeof(struct lock) <= sizeof(pthread_mutex_t), "a mutex is too small");

static int sim_pthread_create(pthread_t *thread, const pthread_attr_t *attributes,
                              void *(*function)(void *), void *argument)
{
    (void)attributes;
    *thread = (pthread_t)os_thread_new(os_process, function, argument);
    os_preempt();
    return 0;
}
REPLACE(pthread_create);
REPLACE_WITH_NOOP(pthread_detach);

static int sim_pthread_join(pthread_t thread, void **result)
{
    void *value = os_thread_join((struct thread *)thread);

    if (result != NULL)
        *result = value;
    return 0;
}
REPLACE(pthread_join);

static pthread_t sim_pthread_self(void)
{
    return (pthread_t)os_thread;
}
REPLACE(pthread_self);

static int sim_pthread_getcpuclockid(pthread_t thread, clockid_t *clock)
{
    *clock = os_thread_clock((struct thread *)thread);
    return 0;
}
REPLACE(pthread_getcpuclockid);

static int sim_sched_yield(void)
{
    sim_sleep(10);
    return 0;
}
REPLACE(sched_yield);

static int sim_pthread_once(pthread_once_t *once, void (*function)(void))
{
    enum { NEW, RUNNING, DONE };

    if (*once == NEW) {
        *once = RUNNING;
        function();
        *once = DONE;
    }
    while (*once != DONE)
        sim_sched_yield();
    return 0;
}
REPLACE(pthread_once);

/* ---- Read-write locks ---- */

static int sim_pthread_rwlock_init(pthread_rwlock_t *rwlock, const pthread_rwlockattr_t *attributes)
{
    int kind = PTHREAD_RWLOCK_PREFER_READER_NP;

    if (attributes != NULL)
        pthread_rwlockattr_getkind_np(attributes, &kind);
    *(struct lock *)rwlock =
        (struct lock){.prefers_writers = kind == PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP};
    return 0;
}
REPLACE(pthread_rwlock_init);

static int sim_pthread_rwlock_destroy(pthread_rwlock_t *rwlock)
{
    const struct lock *lock = (void *)rwlock;

    if (lock->writer != NULL || lock->readers > 0 || lock->waiting_writers > 0)
        sim_fail("a lock is destroyed while it is in use");
    return 0;
}
REPLACE(pthread_rwlock_destroy);

static int sim_pthread_rwlock_tryrdlock(pthread_rwlock_t *rwlock)
{
    struct lock *lock = (void *)rwlock;

    if (lock->writer != NULL || (lock->prefers_writers && lock->waiting_writers > 0))
        return EBUSY;
    lock->readers++;
    return 0;
}
REPLACE(pthread_rwlock_tryrdlock);

static int sim_pthread_rwlock_trywrlock(pthread_rwlock_t *rwlock)
{
    struct lock *lock = (void *)rwlock;

    if (lock->writer != NULL || lock->readers > 0)
        return EBUSY;
    lock->writer = os_thread;
    return 0;
}
REPLACE(pthread_rwlock_trywrlock);

static void await_unlock(struct lock *lock)
{
    if (lock->writer == os_thread)
        sim_fail("a thread waits for a lock that it holds");
    os_wait(&lock->waiters, SIM_NEVER);
}

static int sim_pthread_rwlock_rdlock(pthread_rwlock_t *rwlock)
{
    os_preempt();
    while (sim_pthread_rwlock_tryrdlock(rwlock) != 0)
        await_unlock((void *)rwlock);
    return 0;
}
REPLACE(pthread_rwlock_rdlock);

static int sim_pthread_rwlock_wrlock(pthread_rwlock_t *rwlock)
{
    struct lock *lock = (void *)rwlock;

    os_preempt();
    while (sim_pthread_rwlock_trywrlock(rwlock) != 0) {
        lock->waiting_writers++;
        await_unlock(lock);
        lock->waiting_writers--;
    }
    return 0;
}
REPLACE(pthread_rwlock_wrlock);

static void unlock(struct lock *lock)
{
    if (lock->writer == os_thread)
        lock->writer = NULL;
    else if (lock->readers-- <= 0)
        sim_fail("a thread releases a lock that it does not hold");
    if (lock->waiters.first != NULL)
        os_wake_all(&lock->waiters);
}

static int sim_pthread_rwlock_unlock(pthread_rwlock_t *rwlock)
{
    unlock((void *)rwlock);
    os_preempt();
    return 0;
}
REPLACE(pthread_rwlock_unlock);

/* ---- Mutexes ---- */

static int sim_pthread_mutex_init(pthread_mutex_t *mutex, const pthread_mutexattr_t *attributes)
{
    TIDE_ASSERT(attributes == NULL);
    return sim_pthread_rwlock_init((void *)mutex, NULL);
}
REPLACE(pthread_mutex_init);

static int sim_pthread_mutex_destroy(pthread_mutex_t *mutex)
{
    return sim_pthread_rwlock_destroy((void *)mutex);
}
REPLACE(pthread_mutex_destroy);

static int sim_pthread_mutex_lock(pthread_mutex_t *mutex)
{
    return sim_pthread_rwlock_wrlock((void *)mutex);
}
REPLACE(pthread_mutex_lock);

static int sim_pthread_mutex_trylock(pthread_mutex_t *mutex)
{
    return sim_pthread_rwlock_trywrlock((void *)mutex);
}
REPLACE(pthread_mutex_trylock);

static int sim_pthread_mutex_unlock(pthread_mutex_t *mutex)
{
    return sim_pthread_rwlock_unlock((void *)mutex);
}
REPLACE(pthread_mutex_unlock);

/* ---- Condition variables ---- */

struct condition {
    struct tide_list waiters;
    clockid_t clock;
};

static int sim_pthread_cond_init(pthread_cond_t *cond, const pthread_condattr_t *attributes)
{
    struct condition *condition = (void *)cond;

    *condition = (struct condition){.clock = CLOCK_REALTIME};
    return attributes == NULL ? 0 : pthread_condattr_getclock(attributes, &condition->clock);
}
REPLACE(pthread_cond_init);
REPLACE_WITH_NOOP(pthread_cond_destroy);

static int wait_until(struct condition *condition, pthread_mutex_t *mutex, int64_t deadline_us)
{
    bool was_woken;

    unlock((void *)mutex);
    was_woken = os_wait(&condition->waiters, deadline_us);
    sim_pthread_mutex_lock(mutex);
    return was_woken ? 0 : ETIMEDOUT;
}

static int sim_pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex)
{
    return wait_until((void *)cond, mutex, SIM_NEVER);
}
REPLACE(pthread_cond_wait);

static int sim_pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                                      const struct timespec *until)
{
    struct condition *condition = (void *)cond;

    if (condition->clock != CLOCK_MONOTONIC)
        sim_fail("a timeout depends on the wall clock");
    if (until->tv_sec >= SIM_NEVER / SIM_SECOND)
        return wait_until(condition, mutex, SIM_NEVER);
    return wait_until(condition, mutex,
                      until->tv_sec * SIM_SECOND + until->tv_nsec / 1000 - os_uptime_offset());
}
REPLACE(pthread_cond_timedwait);

static int sim_pthread_cond_signal(pthread_cond_t *cond)
{
    os_wake_one(&((struct condition *)cond)->waiters);
    return 0;
}
REPLACE(pthread_cond_signal);

static int sim_pthread_cond_broadcast(pthread_cond_t *cond)
{
    os_wake_all(&((struct condition *)cond)->waiters);
    return 0;
}
REPLACE(pthread_cond_broadcast);

/* ---- Semaphores ---- */

struct semaphore {
    unsigned count;
    struct tide_list waiters;
};
static_assert(sizeof(struct semaphore) <= sizeof(sem_t), "a semaphore is too small");

static int sim_sem_init(sem_t *semaphore, int is_shared, unsigned count)
{
    TIDE_ASSERT(!is_shared);
    *(struct semaphore *)semaphore = (struct semaphore){.count = count};
    return 0;
}
REPLACE(sem_init);
REPLACE_WITH_NOOP(sem_destroy);

static int sim_sem_wait(sem_t *semaphore)
{
    struct semaphore *state = (void *)semaphore;

    while (state->count == 0)
        os_wait(&state->waiters, SIM_NEVER);
    state->count--;
    return 0;
}
REPLACE(sem_wait);

static int sim_sem_post(sem_t *semaphore)
{
    struct semaphore *state = (void *)semaphore;

    state->count++;
    os_wake_all(&state->waiters);
    return 0;
}
REPLACE(sem_post);
