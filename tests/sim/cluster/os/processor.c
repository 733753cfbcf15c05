/* Computation takes simulated time.
 *
 * Counting instructions would be slow, and would differ between builds. So work is estimated from
 * what a thread asks of the operating system: locks, memory, and the bytes of files. A thread
 * collects that time as a debt. At the next point where it may be preempted, it pays by waiting for
 * a core of its machine, and occupying it. It holds its locks meanwhile, as a computing thread
 * does.
 *
 * A run has a thousandth of the data of a real cluster. Slow processors make up for that, so that
 * work outlasts the time slices of the program, and other events fall into it. */
#include "os_private.h"

/* Smaller debts wait, because each payment costs the simulation a context switch. */
#define PAYMENT_NS_MIN 500000

static int64_t slowness;

void sim_set_processor_slowness(int64_t factor)
{
    slowness = factor;
}

void os_compute(int64_t duration_ns)
{
    if (!os_is_observing())
        os_thread_time(os_thread)->owed_ns += duration_ns * slowness;
}

void os_pay_for_computation(void)
{
    struct thread_time *time = os_thread_time(os_thread);
    const int64_t duration_us = time->owed_ns / 1000;
    int64_t *free_at_us;

    if (time->owed_ns < PAYMENT_NS_MIN || os_process == NULL)
        return;
    free_at_us = &os_process->cores_free_at_us[0];
    for (size_t core = 1; core < CORES; core++)
        if (os_process->cores_free_at_us[core] < *free_at_us)
            free_at_us = &os_process->cores_free_at_us[core];
    if (*free_at_us < sim_now())
        *free_at_us = sim_now();
    *free_at_us += duration_us;
    time->owed_ns = 0;
    time->used_us += duration_us;
    os_wait(NULL, *free_at_us);
}
