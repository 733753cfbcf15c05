/* A parallel loop is a counter on the stack of its caller. Each thread takes the next index from
 * the counter and runs the body, until the counter has reached the end. The caller returns only
 * after its last helper has left, because helpers use that stack.
 *
 * Pools differ only in where helpers come from. A temporary helper is started for one loop and
 * joined at its end. It inherits the priority of the caller, which a thread that is used again
 * could not do: without privileges, a thread cannot raise its priority once it has lowered it.
 * Permanent helpers are the threads of a worker, and look for loops in a list. */
#include "tide/base/thread.h"

#include "mem_private.h"

#include "tide/base/assert.h"
#include "tide/base/crash.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/waiter.h"
#include "tide/base/worker.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>

/* ---- Priorities ---- */

/* Gives the thread a third of the share of others. With less, queries would starve beside a busy
 * neighbour. */
#define NICENESS 5
/* A third of that. */
#define BACKGROUND_NICENESS 10

static void nice_set(int niceness)
{
    static thread_local int last_set;

    if (niceness == last_set)
        return;
    last_set = niceness;
#ifdef __linux__
    /* On Linux, 0 means the calling thread; POSIX says it means the process. */
    (void)setpriority(PRIO_PROCESS, 0, niceness);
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

/* ---- The indexes of a loop ---- */

struct loop {
    tide_thread_loop_fn body;
    void *context;
    size_t count;
    struct tide_waiter waiter; /* That of the caller, like the next two. */
    struct tide_memory_consumer *consumer;
    struct tide_slice crash_note;
    /* Relaxed: it only hands out indexes. A join or the pool's lock orders the results. */
    atomic_size_t next_index;

    /* Only for permanent helpers, and guarded by the lock of their pool. */
    unsigned helper_count; /* Helpers that work on the loop now. */
    struct loop *older;
};

/* Takes the next index for one thread. Returns false if none is left. */
static bool loop_take(struct loop *loop, size_t *index)
{
    *index = atomic_fetch_add_explicit(&loop->next_index, 1, memory_order_relaxed);
    return *index < loop->count;
}

/* Runs the body for an index that was taken. */
static void loop_call(struct loop *loop, size_t index)
{
    TIDE_ASSERT(index < loop->count);
    if (!loop->body(loop->context, index))
        atomic_store_explicit(&loop->next_index, loop->count, memory_order_relaxed);
}

/* Runs the body for an index that was taken, and then for further ones until none is left. */
static void loop_run(struct loop *loop, size_t index)
{
    do
        loop_call(loop, index);
    while (loop_take(loop, &index));
}

/* Does the same on a helper. A crash there has the same cause as one of the caller, such as a rule
 * group, and a wait there must end with the caller's query. */
static void loop_help(struct loop *loop, size_t index)
{
    const struct tide_waiter before = tide_waiter_set(loop->waiter);
    struct tide_memory_consumer *consumer_before = tide_memory_work_for(loop->consumer);
    struct tide_crash_scope scope;

    TIDE_ASSERT(index > 0);
    if (loop->crash_note.len > 0)
        tide_crash_scope_begin(&scope, loop->crash_note);
    loop_run(loop, index);
    if (loop->crash_note.len > 0)
        tide_crash_scope_end(&scope);
    tide_memory_work_for(consumer_before);
    tide_waiter_set(before);
}

struct tide_thread_pool {
    unsigned loop_helpers_max; /* For one loop. */

    /* Temporary helpers. */
    unsigned started_max; /* For all loops together. */
    atomic_uint started;  /* Relaxed: it only counts. */
    size_t stack_bytes;   /* 0: the default of the system. */
    bool counts_as_wait;

    /* Permanent helpers. */
    struct tide_worker *worker; /* NULL if the pool has none. */
    pthread_mutex_t lock;       /* Guards the list. No other lock is taken while it is held. */
    pthread_cond_t left;        /* The last helper has left some loop. */
    struct loop *newest;
};

/* ---- Temporary helpers ---- */

#define TEMPORARY_HELPERS_MAX TIDE_THREAD_IO_LOOP_MAX
static_assert(TIDE_THREAD_PARALLEL_MAX - 1 <= TEMPORARY_HELPERS_MAX, "too many helpers");

struct tide_thread_pool tide_thread_pool_default = {
    .loop_helpers_max = TIDE_THREAD_PARALLEL_MAX - 1,
    .started_max = UINT32_MAX,
};

struct tide_thread_pool tide_thread_pool_io = {
    .loop_helpers_max = TEMPORARY_HELPERS_MAX,
    .started_max = TIDE_THREAD_IO_MAX,
    .stack_bytes = (size_t)1 << 20, /* Less than the default, to save address space. */
    .counts_as_wait = true,
};

struct temporary_helper {
    struct tide_thread_pool *pool;
    struct loop *loop;
    size_t first_index;
    pthread_t thread;
};

static void started_decrease(struct tide_thread_pool *pool)
{
    const unsigned before = atomic_fetch_sub_explicit(&pool->started, 1, memory_order_relaxed);

    TIDE_ASSERT(before > 0);
}

static void *temporary_main(void *context)
{
    const struct temporary_helper *helper = context;

    loop_help(helper->loop, helper->first_index);
    started_decrease(helper->pool);
    return NULL;
}

/* Returns false if the pool or the system has no thread left. */
static bool temporary_start(struct temporary_helper *helper)
{
    struct tide_thread_pool *pool = helper->pool;
    const unsigned others = atomic_fetch_add_explicit(&pool->started, 1, memory_order_relaxed);
    pthread_attr_t attributes;
    bool started = false;

    if (others < pool->started_max && pthread_attr_init(&attributes) == 0) {
        if (pool->stack_bytes > 0)
            (void)pthread_attr_setstacksize(&attributes, pool->stack_bytes);
        started = pthread_create(&helper->thread, &attributes, temporary_main, helper) == 0;
        pthread_attr_destroy(&attributes);
    }
    if (!started)
        started_decrease(pool);
    return started;
}

/* Starts helpers while the loop has indexes left and the pool has threads. Returns an index that
 * was taken for a helper that could not start, or 0. */
static size_t temporaries_start(struct tide_thread_pool *pool, struct loop *loop,
                                struct temporary_helper *helpers, size_t *started)
{
    size_t index;

    /* A helper gets its first index before it starts, so that no thread is started in vain. */
    while (*started < pool->loop_helpers_max && loop_take(loop, &index)) {
        helpers[*started] =
            (struct temporary_helper){.pool = pool, .loop = loop, .first_index = index};
        if (!temporary_start(&helpers[*started]))
            return index;
        ++*started;
    }
    return 0;
}

static void run_with_temporary_helpers(struct tide_thread_pool *pool, struct loop *loop)
{
    struct temporary_helper helpers[TEMPORARY_HELPERS_MAX];
    size_t started = 0;
    size_t index = temporaries_start(pool, loop, helpers, &started);

    loop_call(loop, 0);
    /* Other loops may have ended meanwhile, so it tries to start helpers before each call. */
    while (index != 0 || loop_take(loop, &index)) {
        const size_t next = temporaries_start(pool, loop, helpers, &started);

        loop_call(loop, index);
        index = next;
    }
    if (started > 0 && pool->counts_as_wait)
        tide_waiter_count_wait();
    for (size_t i = 0; i < started; i++)
        pthread_join(helpers[i].thread, NULL);
}

/* ---- Permanent helpers ---- */

/* Helps the newest loop that has an index left. Implements tide_worker_fn. */
static int64_t permanent_turn(void *context)
{
    struct tide_thread_pool *pool = context;
    struct loop *loop;
    size_t index = 0;

    tide_thread_lower_priority();
    pthread_mutex_lock(&pool->lock);
    loop = pool->newest;
    while (loop != NULL && !loop_take(loop, &index))
        loop = loop->older;
    if (loop != NULL)
        loop->helper_count++;
    pthread_mutex_unlock(&pool->lock);
    if (loop == NULL)
        return TIDE_WORKER_IDLE;

    loop_help(loop, index);

    pthread_mutex_lock(&pool->lock);
    TIDE_ASSERT(loop->helper_count > 0);
    loop->helper_count--;
    if (loop->helper_count == 0)
        pthread_cond_broadcast(&pool->left);
    pthread_mutex_unlock(&pool->lock);
    return 0;
}

static void run_with_permanent_helpers(struct tide_thread_pool *pool, struct loop *loop)
{
    struct loop **link = &pool->newest;

    pthread_mutex_lock(&pool->lock);
    loop->older = pool->newest;
    pool->newest = loop;
    pthread_mutex_unlock(&pool->lock);
    tide_worker_wake(pool->worker);

    loop_run(loop, 0);

    pthread_mutex_lock(&pool->lock);
    while (*link != loop)
        link = &(*link)->older;
    *link = loop->older;
    while (loop->helper_count > 0)
        pthread_cond_wait(&pool->left, &pool->lock);
    pthread_mutex_unlock(&pool->lock);
}

enum tide_err tide_thread_pool_new(unsigned threads, struct tide_thread_pool **out)
{
    struct tide_thread_pool *pool = tide_mem_new(sizeof(*pool));
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(threads > 0);
    if (pool == NULL)
        return TIDE_ERR_NO_MEMORY;
    pool->loop_helpers_max = threads - 1;
    pthread_mutex_init(&pool->lock, NULL);
    pthread_cond_init(&pool->left, NULL);
    if (pool->loop_helpers_max > 0)
        err = tide_worker_new(permanent_turn, pool, pool->loop_helpers_max, &pool->worker);
    if (err != TIDE_OK) {
        tide_thread_pool_free(pool);
        return err;
    }
    *out = pool;
    return TIDE_OK;
}

void tide_thread_pool_free(struct tide_thread_pool *pool)
{
    if (pool == NULL)
        return;
    TIDE_ASSERT(pool != &tide_thread_pool_default);
    TIDE_ASSERT(pool != &tide_thread_pool_io);
    tide_worker_free(pool->worker);
    TIDE_ASSERT(pool->newest == NULL);
    pthread_cond_destroy(&pool->left);
    pthread_mutex_destroy(&pool->lock);
    tide_mem_free(pool);
}

unsigned tide_thread_pool_threads(const struct tide_thread_pool *pool)
{
    return pool->loop_helpers_max + 1;
}

/* ---- Loops ---- */

static void run_with_helpers(struct tide_thread_pool *pool, size_t count, tide_thread_loop_fn body,
                             void *context)
{
    struct loop loop = {.body = body,
                        .context = context,
                        .count = count,
                        .waiter = tide_waiter_get(),
                        .consumer = tide__memory_consumer(),
                        .crash_note = tide_crash_scope_note(),
                        .next_index = 1}; /* Index 0 is the caller's. */

    if (pool->worker != NULL)
        run_with_permanent_helpers(pool, &loop);
    else
        run_with_temporary_helpers(pool, &loop);
    TIDE_ASSERT(atomic_load_explicit(&loop.next_index, memory_order_relaxed) >= count);
}

void tide_thread_parallel_for(struct tide_thread_pool *pool, size_t count, tide_thread_loop_fn body,
                              void *context)
{
    /* Small queries have one index, and must not pay for helpers. */
    if (count == 1)
        (void)body(context, 0);
    else if (count > 1)
        run_with_helpers(pool, count, body, context);
}
