#include "tide/signal/query_limits.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"

/* All counters are relaxed: they limit a query but order nothing. */

enum tide_err tide_query_check(const struct tide_query_limits *limits)
{
    if (limits == NULL)
        return TIDE_OK;
    for (const struct tide_query_limits *l = limits; l != NULL; l = l->whole)
        if (atomic_load_explicit(&l->canceled, memory_order_relaxed))
            return TIDE_ERR_CANCELED;
    if (limits->deadline_mono_ms != 0 && tide_clock_mono_ms() > limits->deadline_mono_ms)
        return TIDE_ERR_TIMEOUT;
    return TIDE_OK;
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

struct tide_waiter tide_query_waiter(const struct tide_query_limits *limits)
{
    return (struct tide_waiter){limits == NULL ? 0 : limits->deadline_mono_ms, check_wait, limits};
}

static void raise_peak(_Atomic uint64_t *peak, uint64_t value)
{
    uint64_t seen = atomic_load_explicit(peak, memory_order_relaxed);

    while (seen < value && !atomic_compare_exchange_weak_explicit(
                               peak, &seen, value, memory_order_relaxed, memory_order_relaxed)) {
    }
}

/* Adds amount to *held, and sets *after to the sum. Returns false, and adds nothing, if that would
 * exceed max (0: no limit). */
static bool charge(_Atomic uint64_t *held, uint64_t max, uint64_t amount, uint64_t *after)
{
    uint64_t before = atomic_load_explicit(held, memory_order_relaxed);

    do {
        /* Subtracts, because the sum could overflow. */
        if (max != 0 && (before > max || amount > max - before))
            return false;
    } while (!atomic_compare_exchange_weak_explicit(held, &before, before + amount,
                                                    memory_order_relaxed, memory_order_relaxed));
    *after = before + amount;
    return true;
}

static void give_back(_Atomic uint64_t *held, uint64_t amount)
{
    uint64_t before = atomic_fetch_sub_explicit(held, amount, memory_order_relaxed);

    TIDE_ASSERT(before >= amount);
    (void)before;
}

/* Gives amount back to the budgets from `from` up to, but not including, `to`. NULL: to all
 * above. */
static void budgets_give_back(struct tide_query_budget *from, const struct tide_query_budget *to,
                              uint64_t amount)
{
    for (; from != to; from = from->above)
        give_back(&from->memory_bytes, amount);
}

static bool budgets_charge(struct tide_query_budget *budget, uint64_t amount)
{
    uint64_t after;

    for (struct tide_query_budget *b = budget; b != NULL; b = b->above) {
        const uint64_t max = atomic_load_explicit(&b->memory_bytes_max, memory_order_relaxed);

        if (!charge(&b->memory_bytes, max, amount, &after)) {
            budgets_give_back(budget, b, amount);
            return false;
        }
    }
    return true;
}

static enum tide_err refuse(struct tide_query_limits *limits, uint64_t amount)
{
    uint64_t all = limits->budget == NULL
                       ? 0
                       : atomic_load_explicit(&limits->budget->memory_bytes, memory_order_relaxed);

    atomic_store_explicit(&limits->refused_bytes, amount, memory_order_relaxed);
    atomic_store_explicit(&limits->refused_budget_bytes, all, memory_order_relaxed);
    return TIDE_ERR_LIMIT;
}

enum tide_err tide_query_charge(struct tide_query_limits *limits, int64_t bytes)
{
    const uint64_t amount = bytes < 0 ? 0 - (uint64_t)bytes : (uint64_t)bytes;
    uint64_t after;

    if (limits == NULL)
        return TIDE_OK;
    if (bytes < 0) {
        give_back(&limits->memory_bytes, amount);
        budgets_give_back(limits->budget, NULL, amount);
        return TIDE_OK;
    }
    if (!charge(&limits->memory_bytes, limits->memory_bytes_max, amount, &after))
        return refuse(limits, amount);
    if (!budgets_charge(limits->budget, amount)) {
        give_back(&limits->memory_bytes, amount);
        return refuse(limits, amount);
    }
    raise_peak(&limits->memory_peak_bytes, after);
    return TIDE_OK;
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
