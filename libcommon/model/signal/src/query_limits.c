#include "tide/signal/query_limits.h"

#include "tide/base/clock.h"
#include "tide/base/memory_budget.h"

/* All counters are relaxed: they limit a query but order nothing. */

enum tide_err tide_query_check(const struct tide_query_limits *limits)
{
    if (limits == NULL)
        return TIDE_OK;
    if (limits->consumer != NULL)
        tide_memory_poll(limits->consumer);
    for (const struct tide_query_limits *l = limits; l != NULL; l = l->whole)
        if (atomic_load_explicit(&l->canceled, memory_order_relaxed))
            return TIDE_ERR_CANCELED;
    if (limits->deadline_mono_ms != 0 && tide_clock_mono_ms() > limits->deadline_mono_ms)
        return TIDE_ERR_TIMEOUT;
    return TIDE_OK;
}

void tide_query_note_incomplete(const struct tide_query_limits *limits)
{
    if (limits != NULL)
        atomic_store_explicit((_Atomic bool *)(uintptr_t)&limits->is_incomplete, true,
                              memory_order_relaxed);
}

/* Implements tide_waiter.check; context is the limits. */
static enum tide_err check_wait(const void *context, bool stalled)
{
    const struct tide_query_limits *limits = context;
    const enum tide_err err = tide_query_check(limits);

    if (err != TIDE_OK || !stalled)
        return err;
    while (limits != NULL && limits->stalled == NULL)
        limits = limits->whole;
    return limits == NULL || limits->stalled(limits->stalled_context) ? TIDE_OK
                                                                      : TIDE_ERR_UNAVAILABLE;
}

void tide_query_yield(const struct tide_query_limits *limits)
{
    while (limits != NULL && limits->yield == NULL)
        limits = limits->whole;
    if (limits != NULL)
        limits->yield(limits->yield_context);
}

/* Implements tide_waiter.yield; context is the limits. */
static void yield(const void *context)
{
    tide_query_yield(context);
}

struct tide_waiter tide_query_waiter(const struct tide_query_limits *limits)
{
    return (struct tide_waiter){.deadline_mono_ms = limits == NULL ? 0 : limits->deadline_mono_ms,
                                .check = check_wait,
                                .yield = yield,
                                .context = limits};
}

static enum tide_err count(_Atomic uint64_t *counter, uint64_t max, uint64_t amount)
{
    uint64_t after = atomic_fetch_add_explicit(counter, amount, memory_order_relaxed) + amount;

    return max != 0 && after > max ? TIDE_ERR_LIMIT : TIDE_OK;
}

enum tide_err tide_query_count_samples(struct tide_query_limits *limits, uint64_t samples)
{
    return limits == NULL ? TIDE_OK : count(&limits->samples, limits->samples_max, samples);
}

enum tide_err tide_query_count_series(struct tide_query_limits *limits, uint64_t series)
{
    return limits == NULL ? TIDE_OK : count(&limits->series, limits->series_max, series);
}
