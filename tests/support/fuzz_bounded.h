/* Runs one input of a fuzz target with a small stack, and with a bound on its CPU time. */
#ifndef TIDE_TESTS_FUZZ_BOUNDED_H
#define TIDE_TESTS_FUZZ_BOUNDED_H

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/slice.h"

#include <pthread.h>
#include <time.h>

#define FUZZ_STACK_BYTES ((size_t)128 << 10)
#define FUZZ_CPU_S_MAX 2

struct fuzz_run {
    void (*check)(struct tide_slice input);
    struct tide_slice input;
};

static inline void *fuzz_run_main(void *context)
{
    const struct fuzz_run *run = context;
    struct timespec used;

    run->check(run->input);
    TIDE_ASSERT(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used) == 0 && used.tv_sec < FUZZ_CPU_S_MAX);
    return NULL;
}

/* Calls check(), which must free all memory that it allocates. */
static inline void fuzz_bounded(void (*check)(struct tide_slice input), struct tide_slice input)
{
    struct fuzz_run run = {check, input};
    const long live = tide_test_mem_live();
    pthread_attr_t attributes;
    pthread_t thread;

    pthread_attr_init(&attributes);
    TIDE_ASSERT(pthread_attr_setstacksize(&attributes, FUZZ_STACK_BYTES) == 0);
    TIDE_ASSERT(pthread_create(&thread, &attributes, fuzz_run_main, &run) == 0);
    pthread_join(thread, NULL);
    pthread_attr_destroy(&attributes);
    TIDE_ASSERT(tide_test_mem_live() == live);
}

#endif
