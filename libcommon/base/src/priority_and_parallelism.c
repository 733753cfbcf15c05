#include "tide/base/thread.h"

#include "tide/base/assert.h"
#include "tide/base/waiter.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/resource.h>

/* Gives the thread a third of the share of others. With less, queries would starve beside a busy
 * neighbour. */
#define NICENESS 5
/* A third of that. */
#define BACKGROUND_NICENESS 10

static void nice_set(int niceness)
{
#ifdef __linux__
    /* On Linux, 0 means the calling thread; POSIX says it means the process. */
    (void)setpriority(PRIO_PROCESS, 0, niceness);
#else
    (void)niceness;
#endif
}

void tide_thread_lower_priority(void)
{
    nice_set(NICENESS);
}

void tide_thread_background_priority(void)
{
    nice_set(BACKGROUND_NICENESS);
}

struct one_call {
    void (*call)(void *context, unsigned i);
    void *context;
    unsigned i;
    bool started;
    pthread_t thread;
};

static void *run(void *context)
{
    const struct one_call *one = context;

    one->call(one->context, one->i);
    return NULL;
}

void tide_thread_parallel_for(unsigned count, void (*call)(void *context, unsigned i),
                              void *context)
{
    struct one_call calls[TIDE_THREAD_PARALLEL_MAX];

    TIDE_ASSERT(count <= TIDE_THREAD_PARALLEL_MAX);
    for (unsigned i = 0; i < count; i++) {
        calls[i] = (struct one_call){.call = call, .context = context, .i = i};
        calls[i].started = i > 0 && pthread_create(&calls[i].thread, NULL, run, &calls[i]) == 0;
    }
    for (unsigned i = 0; i < count; i++)
        if (!calls[i].started)
            run(&calls[i]);
    for (unsigned i = 0; i < count; i++)
        if (calls[i].started)
            pthread_join(calls[i].thread, NULL);
}

/* One call takes at most this many threads, so that others get some. */
#define IO_THREADS_EACH_MAX (TIDE_THREAD_IO_MAX / 2)
/* Less than the default, to save address space. */
#define IO_STACK_BYTES ((size_t)1 << 20)

static atomic_uint io_threads;

struct io_calls {
    void (*call)(void *context, size_t i);
    void *context;
    size_t count;
    atomic_size_t next;
    struct tide_waiter waiter;
};

static void io_calls_make(struct io_calls *calls)
{
    for (size_t i; (i = atomic_fetch_add(&calls->next, 1)) < calls->count;)
        calls->call(calls->context, i);
}

static void *io_run(void *context)
{
    struct io_calls *calls = context;

    tide_waiter_set(calls->waiter);
    io_calls_make(calls);
    atomic_fetch_sub(&io_threads, 1);
    return NULL;
}

static bool io_start(struct io_calls *calls, pthread_t *thread)
{
    pthread_attr_t attributes;
    bool started = false;

    if (atomic_fetch_add(&io_threads, 1) < TIDE_THREAD_IO_MAX &&
        pthread_attr_init(&attributes) == 0) {
        (void)pthread_attr_setstacksize(&attributes, IO_STACK_BYTES);
        started = pthread_create(thread, &attributes, io_run, calls) == 0;
        pthread_attr_destroy(&attributes);
    }
    if (!started)
        atomic_fetch_sub(&io_threads, 1);
    return started;
}

void tide_thread_parallel_for_io(size_t count, void (*call)(void *context, size_t i), void *context)
{
    struct io_calls calls = {
        .call = call, .context = context, .count = count, .waiter = tide_waiter_get()};
    pthread_t threads[IO_THREADS_EACH_MAX];
    size_t started = 0;

    /* No thread is started for the last call that is left, which the caller makes. */
    while (started < IO_THREADS_EACH_MAX && started + 1 < count &&
           atomic_load(&calls.next) + 1 < count && io_start(&calls, &threads[started]))
        started++;
    io_calls_make(&calls);
    if (started > 0)
        tide_waiter_count_wait();
    while (started > 0)
        pthread_join(threads[--started], NULL);
}
