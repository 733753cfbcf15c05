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

/* It is not const, because what has happened to a query is a result and no limit. Its parent notes
 * nothing, since that of a rule lives as long as the group. */
static struct tide_query_limits *results_of(const struct tide_query_limits *limits)
{
    return (struct tide_query_limits *)(uintptr_t)limits;
}

void tide_query_note_lost(const struct tide_query_limits *limits, uint32_t node)
{
    struct tide_query_lost_nodes *lost;
    uint32_t place;

    if (limits == NULL || tide_query_has_lost(limits, node))
        return;
    lost = &results_of(limits)->lost;
    place = atomic_fetch_add(&lost->count, 1);
    if (place < sizeof(lost->nodes) / sizeof(lost->nodes[0]))
        atomic_store(&lost->nodes[place], node);
}

bool tide_query_has_lost(const struct tide_query_limits *limits, uint32_t node)
{
    const struct tide_query_lost_nodes *lost = limits == NULL ? NULL : &results_of(limits)->lost;

    if (lost == NULL || atomic_load(&lost->count) == 0)
        return false;
    for (size_t i = 0; i < sizeof(lost->nodes) / sizeof(lost->nodes[0]); i++)
        if (atomic_load(&lost->nodes[i]) == node)
            return true;
    return false;
}

void tide_query_give_up(const struct tide_query_limits *limits)
{
    atomic_store(&results_of(limits)->shard_lost, true);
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

void tide_query_uncount_series(struct tide_query_limits *limits, uint64_t series)
{
    uint64_t counted = limits == NULL ? 0 : atomic_load(&limits->series);

    while (counted > 0 && !atomic_compare_exchange_weak(&limits->series, &counted,
                                                        counted > series ? counted - series : 0))
        ;
}
