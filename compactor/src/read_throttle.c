/* Limits the rate at which merges read blocks, and counts what they read. */
#include "job_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <time.h>

/* Sleep in short intervals, so that a canceled merge ends soon. */
#define SLEEP_NS INT64_C(50000000)

struct throttled {
    struct tide_blob inner;
    struct tide__throttle *throttle;
    const struct tide_query_limits *limits;
    _Atomic uint64_t *bytes_read;
};

/* Waits until `bytes` may be read. Errors: those of tide_query_check(). */
static enum tide_err wait_for(struct tide__throttle *throttle, uint64_t bytes,
                              const struct tide_query_limits *limits)
{
    int64_t now_ns = tide_clock_mono_ns(), free_ns, turn_ns, cost_ns;
    enum tide_err err = tide_query_check(limits);

    if (throttle->bytes_per_s == 0)
        return err;
    cost_ns = (int64_t)((double)bytes * 1e9 / (double)throttle->bytes_per_s);
    free_ns = atomic_load_explicit(&throttle->free_ns, memory_order_relaxed);
    do
        turn_ns = free_ns > now_ns ? free_ns : now_ns;
    while (!atomic_compare_exchange_weak_explicit(&throttle->free_ns, &free_ns, turn_ns + cost_ns,
                                                  memory_order_relaxed, memory_order_relaxed));
    for (; err == TIDE_OK && now_ns < turn_ns; now_ns = tide_clock_mono_ns()) {
        const struct timespec interval = {0, turn_ns - now_ns < SLEEP_NS ? turn_ns - now_ns
                                                                         : SLEEP_NS};

        nanosleep(&interval, NULL);
        err = tide_query_check(limits);
    }
    return err;
}

static enum tide_err throttled_read(void *context, uint64_t offset, size_t len,
                                    struct tide_buf *out, struct tide_diag *diag)
{
    struct throttled *t = context;
    enum tide_err err = wait_for(t->throttle, len, t->limits);

    if (err == TIDE_OK)
        err = t->inner.read(t->inner.context, offset, len, out, diag);
    if (err == TIDE_OK)
        atomic_fetch_add_explicit(t->bytes_read, len, memory_order_relaxed);
    return err;
}

static bool throttled_try_other_copy(void *context, uint64_t *size)
{
    struct throttled *t = context;

    return t->inner.try_other_copy != NULL && t->inner.try_other_copy(t->inner.context, size);
}

static void throttled_close(void *context)
{
    struct throttled *t = context;

    tide_blob_close(&t->inner);
    tide_mem_free(t);
}

enum tide_err tide__throttle_wrap(struct tide__throttle *throttle,
                                  const struct tide_query_limits *limits,
                                  _Atomic uint64_t *bytes_read, struct tide_blob *blob)
{
    struct throttled *t = tide_mem_alloc(sizeof(*t));

    if (t == NULL) {
        tide_blob_close(blob);
        return TIDE_ERR_NO_MEMORY;
    }
    *t = (struct throttled){*blob, throttle, limits, bytes_read};
    *blob = (struct tide_blob){.context = t,
                               .size = t->inner.size,
                               .read = throttled_read,
                               .try_other_copy = throttled_try_other_copy,
                               .close = throttled_close,
                               .name = t->inner.name,
                               .remote = t->inner.remote};
    return TIDE_OK;
}
