/* For fuzz targets whose inputs come from tenants: a check runs on a small stack, and must keep to
 * bounds of time and memory. */
#ifndef TIDE_FUZZ_LIMITS_H
#define TIDE_FUZZ_LIMITS_H

#include "tide/base/assert.h"
#include "tide/base/slice.h"

#include <pthread.h>
#include <sys/resource.h>
#include <time.h>

/* The address sanitizer needs several times the stack and the time, and holds freed memory back. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define FUZZ_FACTOR 8
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define FUZZ_FACTOR 8
#endif
#endif
#ifndef FUZZ_FACTOR
#define FUZZ_FACTOR 1
#endif

/* Processor time, which does not depend on other programs, and growth of the resident memory. */
#define FUZZ_SECONDS_MAX 10
#define FUZZ_KIB_MAX (128 << 10)

struct fuzz_call {
    void (*check)(struct tide_slice input);
    struct tide_slice input;
};

static void *fuzz_thread(void *context)
{
    const struct fuzz_call *call = context;
    struct timespec used;

    call->check(call->input);
    TIDE_ASSERT(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used) == 0);
    TIDE_ASSERT(used.tv_sec < FUZZ_SECONDS_MAX * FUZZ_FACTOR);
    return NULL;
}

static long fuzz_peak_kib(void)
{
    struct rusage usage = {.ru_maxrss = 0};

    (void)getrusage(RUSAGE_SELF, &usage);
    return usage.ru_maxrss;
}

/* Calls check on a stack of stack_kib. Ends the program if a bound is exceeded. */
static void fuzz_with_limits(void (*check)(struct tide_slice input), struct tide_slice input,
                             size_t stack_kib)
{
    struct fuzz_call call = {check, input};
    const long before_kib = fuzz_peak_kib();
    pthread_attr_t attributes;
    pthread_t thread;
    int failure = pthread_attr_init(&attributes);

    if (failure == 0)
        failure = pthread_attr_setstacksize(&attributes, stack_kib * 1024 * FUZZ_FACTOR);
    if (failure == 0)
        failure = pthread_create(&thread, &attributes, fuzz_thread, &call);
    if (failure == 0)
        failure = pthread_join(thread, NULL);
    TIDE_ASSERT(failure == 0);
    pthread_attr_destroy(&attributes);
    TIDE_ASSERT(fuzz_peak_kib() - before_kib < FUZZ_KIB_MAX * FUZZ_FACTOR);
}

#endif
