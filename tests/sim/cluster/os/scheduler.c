/* Threads are coroutines. The next one is chosen at random from those that are runnable. If there
 * is none, the clock advances to the next timer. */
#include "os_private.h"

#include "tide/base/hash.h"
#include "tide/base/heap.h"
#include "tide/base/mem.h"

#include <link.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <ucontext.h>

#define THREADS_MAX 2048
#define STACK_BYTES ((size_t)1 << 20)
#define GUARD_BYTES ((size_t)64 << 10)
/* 2027-01-01. */
#define EPOCH_US (INT64_C(1798761600) * SIM_SECOND)
/* So many context switches while some thread is always runnable are a livelock. */
#define BUSY_SWITCHES_MAX 3000000
/* A lock or a call of the file system, with the work that lies between two of them. */
#define STEP_NS 100
/* The clocks of threads follow those that POSIX names. */
#define FIRST_THREAD_CLOCK 1000

struct thread {
    struct tide_list_node node; /* In queue. */
    struct tide_list *queue;
    enum { UNUSED, RUNNABLE, WAITING, ENDED } state;
    int64_t deadline_us;
    int64_t timer_us; /* A timer will look at deadline_us at this time, if it is in the future. */
    bool has_begun, has_timed_out, is_observing;
    struct process *process;
    struct thread_kind *kind; /* NULL in a main thread, and outside of processes. */
    struct thread_time time;
    void *locals; /* Its thread-local variables, while another thread runs. */
    jmp_buf context;
    void *(*function)(void *);
    void *value; /* The argument, and then the result. */
    struct tide_list joiners;
    char *stack;
};

struct timer {
    int64_t time_us;
    void (*function)(void *);
    void *argument;
};

struct thread *os_thread;
struct process *os_process;

static struct thread threads[THREADS_MAX], *runnable[THREADS_MAX];
static size_t runnable_count;
static struct timer *timers;
static size_t timer_count, timer_capacity;
static jmp_buf scheduler;
static int64_t now_us, suspended_us, start_wall_us, preempt_interval, until_preempt;
static uint64_t random_state, trace_hash;
/* The thread-local variables of all images, and their initial values. */
static void *locals, *initial_locals;
static size_t locals_bytes;

void *os_new(size_t bytes)
{
    void *memory = calloc(1, bytes);

    TIDE_ASSERT(memory != NULL);
    return memory;
}

/* ---- Randomness and output ---- */

int64_t sim_between(int64_t min, int64_t max)
{
    const uint64_t bits =
        tide_hash64((struct tide_slice){(const uint8_t *)&random_state, sizeof(random_state)}, 0);

    random_state++;
    return min + (int64_t)(bits % (uint64_t)(max - min + 1));
}

bool sim_one_in(int64_t count)
{
    return sim_between(1, count) == 1;
}

void os_trace(const void *bytes, size_t len)
{
    trace_hash = tide_hash64((struct tide_slice){bytes, len}, trace_hash);
}

static void print(const char *prefix, const char *format, va_list arguments)
{
    char name[32] = "==";

    /* A clone has the name of its original, in another network. */
    if (os_process != NULL && os_process->machine->network != 0)
        snprintf(name, sizeof(name), "%s/%d", os_process->machine->name,
                 os_process->machine->network);
    else if (os_process != NULL)
        snprintf(name, sizeof(name), "%s", os_process->machine->name);
    printf("%10.3f %-8s %s", (double)now_us / SIM_SECOND, name, prefix);
    vprintf(format, arguments);
    putchar('\n');
}

void sim_log(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    print("", format, arguments);
    va_end(arguments);
}

void sim_fail(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    print("FAILED: ", format, arguments);
    va_end(arguments);
    abort();
}

/* ---- Time ---- */

int64_t sim_now(void)
{
    return now_us;
}

int64_t sim_wall(void)
{
    return start_wall_us + now_us;
}

void sim_suspend(int64_t duration_us)
{
    now_us += duration_us;
    suspended_us += duration_us;
}

int64_t sim_running_time(void)
{
    return now_us - suspended_us;
}

static bool is_earlier(const void *context, const void *a, const void *b)
{
    (void)context;
    return ((const struct timer *)a)->time_us < ((const struct timer *)b)->time_us;
}

void os_at(int64_t time_us, void (*function)(void *), void *argument)
{
    const struct timer timer = {time_us, function, argument};

    if (tide_mem_grow((void **)&timers, &timer_capacity, timer_count + 1, sizeof(timer)) != TIDE_OK)
        sim_fail("out of memory");
    tide_heap_push(timers, timer_count++, &timer, sizeof(timer), is_earlier, NULL);
}

static void fire_next_timer(void)
{
    const struct timer timer = timers[0];

    timer_count--;
    tide_heap_replace(timers, timer_count, 0, &timers[timer_count], sizeof(timer), is_earlier,
                      NULL);
    if (timer.time_us > now_us)
        now_us = timer.time_us;
    timer.function(timer.argument);
}

/* ---- Waiting ---- */

static void dequeue(struct thread *thread)
{
    if (thread->queue != NULL)
        tide_list_remove(thread->queue, &thread->node);
    thread->queue = NULL;
}

static void wake(struct thread *thread)
{
    dequeue(thread);
    thread->state = RUNNABLE;
    runnable[runnable_count++] = thread;
}

void os_wake_one(struct tide_list *queue)
{
    if (queue->first != NULL)
        wake((struct thread *)queue->first);
}

void os_wake_all(struct tide_list *queue)
{
    while (queue->first != NULL)
        os_wake_one(queue);
}

/* Most waits end early. The next one then uses the same timer, if that is not too late for it. */
static void check_deadline(void *argument)
{
    struct thread *thread = argument;

    if (thread->state != WAITING || thread->deadline_us == SIM_NEVER)
        return;
    if (thread->deadline_us <= now_us) {
        thread->has_timed_out = true;
        wake(thread);
    } else if (thread->timer_us <= now_us || thread->timer_us > thread->deadline_us) {
        thread->timer_us = thread->deadline_us;
        os_at(thread->timer_us, check_deadline, thread);
    }
}

static bool block(struct tide_list *queue, int64_t deadline_us)
{
    const int saved_errno = errno;

    os_thread->state = WAITING;
    os_thread->queue = queue;
    os_thread->deadline_us = deadline_us;
    os_thread->has_timed_out = false;
    if (queue != NULL)
        tide_list_push_back(queue, &os_thread->node);
    check_deadline(os_thread);
    memcpy(os_thread->locals, locals, locals_bytes);
    if (_setjmp(os_thread->context) == 0)
        _longjmp(scheduler, 1);
    errno = saved_errno;
    return !os_thread->has_timed_out;
}

bool os_wait(struct tide_list *queue, int64_t deadline_us)
{
    const bool was_woken = block(queue, deadline_us);

    if (os_process != NULL && queue != NULL && os_process->machine->wake_delay_us > 0)
        block(NULL, now_us + os_process->machine->wake_delay_us);
    while (os_process != NULL && os_process->machine->is_paused)
        block(NULL, now_us + FAULT_POLL_US);
    return was_woken;
}

void sim_sleep(int64_t duration_us)
{
    os_wait(NULL, now_us + duration_us);
}

void os_preempt(void)
{
    if (os_thread->is_observing)
        return;
    os_compute(STEP_NS);
    os_pay_for_computation();
    os_stall_if_chosen(os_thread->kind);
    if (--until_preempt > 0 && (os_process == NULL || !os_process->machine->is_paused))
        return;
    until_preempt = sim_between(1, 2 * preempt_interval);
    sim_sleep(sim_one_in(16) ? sim_between(0, 10 * SIM_MS) : 0);
}

/* ---- Observations ---- */

void sim_begin_observation(void)
{
    os_thread->is_observing = true;
}

void sim_end_observation(void)
{
    os_thread->is_observing = false;
    os_observation_disk_sync();
}

bool os_is_observing(void)
{
    return os_thread->is_observing;
}

/* ---- Threads ---- */

struct thread *os_thread_new(struct process *process, void *(*function)(void *), void *argument)
{
    struct thread *thread = threads;

    while (thread->state != UNUSED)
        if (++thread == threads + THREADS_MAX)
            sim_fail("more than %d threads", THREADS_MAX);
    if (thread->stack == NULL) {
        thread->stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE,
                             MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (thread->stack == MAP_FAILED || mprotect(thread->stack, GUARD_BYTES, PROT_NONE) != 0)
            sim_fail("cannot map a stack");
        thread->locals = os_new(locals_bytes);
    }
    memcpy(thread->locals, initial_locals, locals_bytes);
    thread->has_begun = thread->is_observing = false;
    thread->time = (struct thread_time){0};
    thread->process = process;
    thread->kind = process != NULL && process == os_process ? os_kind_of_new_thread() : NULL;
    thread->function = function;
    thread->value = argument;
    if (process != NULL)
        process->usage[SIM_THREADS]++;
    wake(thread);
    return thread;
}

struct thread_time *os_thread_time(struct thread *thread)
{
    return &thread->time;
}

bool os_is_on_stack(const void *address, size_t bytes)
{
    const uintptr_t offset = (uintptr_t)address - (uintptr_t)os_thread->stack;

    return offset >= GUARD_BYTES && offset <= STACK_BYTES - bytes;
}

int os_thread_clock(const struct thread *thread)
{
    return FIRST_THREAD_CLOCK + (int)(thread - threads);
}

struct thread *os_clock_thread(int clock)
{
    return clock >= FIRST_THREAD_CLOCK ? &threads[clock - FIRST_THREAD_CLOCK] : NULL;
}

void sim_spawn(void *(*function)(void *), void *argument)
{
    os_thread_new(NULL, function, argument);
}

void *os_thread_join(struct thread *thread)
{
    while (thread->state != ENDED)
        os_wait(&thread->joiners, SIM_NEVER);
    thread->state = UNUSED;
    thread->process->usage[SIM_THREADS]--;
    return thread->value;
}

void os_threads_kill(struct process *process)
{
    for (size_t i = runnable_count; i-- > 0;)
        if (runnable[i]->process == process)
            runnable[i] = runnable[--runnable_count];
    for (size_t i = 0; i < THREADS_MAX && threads[i].stack != NULL; i++) {
        if (threads[i].process != process)
            continue;
        dequeue(&threads[i]);
        threads[i].state = UNUSED;
    }
    if (os_process == process)
        _longjmp(scheduler, 1);
}

static void thread_main(void)
{
    os_thread->value = os_thread->function(os_thread->value);
    os_thread->state = os_process == NULL ? UNUSED : ENDED;
    os_wake_all(&os_thread->joiners);
    _longjmp(scheduler, 1);
}

/* Only the first switch uses setcontext(), because that makes a system call. */
static void resume(void)
{
    ucontext_t first;

    memcpy(locals, os_thread->locals, locals_bytes);
    if (_setjmp(scheduler) != 0)
        return;
    if (os_thread->has_begun)
        _longjmp(os_thread->context, 1);
    os_thread->has_begun = true;
    getcontext(&first);
    /* Stacks that begin at the same offset of a page would compete for a few sets of the cache. */
    first.uc_stack = (stack_t){.ss_sp = os_thread->stack,
                               .ss_size = STACK_BYTES - (size_t)(os_thread - threads) % 32 * 128};
    first.uc_link = NULL;
    makecontext(&first, thread_main, 0);
    setcontext(&first);
}

/* The first object is the executable. */
static int find_locals(struct dl_phdr_info *info, size_t size, void *context)
{
    (void)size;
    (void)context;
    locals = info->dlpi_tls_data;
    for (size_t i = 0; i < info->dlpi_phnum; i++)
        if (info->dlpi_phdr[i].p_type == PT_TLS)
            locals_bytes = info->dlpi_phdr[i].p_memsz;
    TIDE_ASSERT(locals_bytes > 0);
    initial_locals = memcpy(os_new(locals_bytes), locals, locals_bytes);
    return 1;
}

static void *scenario_main(void *scenario)
{
    (*(void (**)(void))scenario)();
    return NULL;
}

uint64_t sim_run(uint64_t seed, void (*scenario)(void))
{
    const struct thread *first;

    dl_iterate_phdr(find_locals, NULL);
    random_state = seed << 36;
    start_wall_us = EPOCH_US + sim_between(0, 28 * SIM_DAY);
    preempt_interval = INT64_C(1) << sim_between(4, 9);
    first = os_thread_new(NULL, scenario_main, &scenario);
    for (int busy_switches = 0; first->state != UNUSED; busy_switches++) {
        size_t next;

        if (runnable_count == 0)
            busy_switches = 0;
        while (timer_count > 0 && (runnable_count == 0 || timers[0].time_us <= now_us))
            fire_next_timer();
        TIDE_ASSERT(runnable_count > 0);
        next = runnable_count == 1 ? 0 : (size_t)sim_between(0, (int64_t)runnable_count - 1);
        os_thread = runnable[next];
        os_process = os_thread->process;
        runnable[next] = runnable[--runnable_count];
        if (busy_switches > BUSY_SWITCHES_MAX)
            sim_fail("livelock: a thread never waits");
        now_us++;
        trace_hash = trace_hash * 31 + (uint64_t)(now_us ^ (os_thread - threads));
        resume();
    }
    return trace_hash;
}
