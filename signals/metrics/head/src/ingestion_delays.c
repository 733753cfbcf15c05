/* Tracks how long after their time samples arrive, so that rules can wait for them. Replicas may
 * differ in it. Checkpoints have the usual delays all the same: after a restart or a split, rules
 * would otherwise read scrapes that have arrived in part, until the delays are known again. */
#include "head_private.h"

#include "tide/base/integer.h"

/* How often delays are summed up. */
#define DELAYS_MS 20000
/* About this many samples of each push are looked at. */
#define DELAY_SAMPLES 16
/* The slowest push counts for one to two such periods. Prometheus retries every 5 s. */
#define PROGRESS_PERIOD_MS 10000

/* Returns by how much to_ms is later than from_ms, if it is. Any times may come from outside. */
static uint64_t distance(int64_t from_ms, int64_t to_ms)
{
    return (uint64_t)to_ms - (uint64_t)from_ms;
}

static uint64_t usual_delays(const struct tide_head *head)
{
    uint64_t delays[TIDE__DELAY_PERIODS];

    for (size_t i = 0; i < TIDE__DELAY_PERIODS; i++)
        delays[i] = atomic_load_explicit(&head->delays[i], memory_order_relaxed);
    /* The delays of a client that was disconnected for a while are in one period only.
     * And any one period may lack the usual ones, because an outage has cut it short. */
    return (delays[1] & (delays[0] | delays[2])) | (delays[0] & delays[2]);
}

void tide_head_observe_delays(struct tide_head *head, int64_t now_ms, const int64_t *times_ms,
                              size_t count)
{
    uint64_t delays = 0;

    if (now_ms < head->delays_since_ms || distance(head->delays_since_ms, now_ms) > DELAYS_MS) {
        for (size_t i = TIDE__DELAY_PERIODS - 1; i > 0; i--)
            atomic_store_explicit(&head->delays[i],
                                  atomic_load_explicit(&head->delays[i - 1], memory_order_relaxed),
                                  memory_order_relaxed);
        atomic_store_explicit(&head->delays[0], 0, memory_order_relaxed);
        head->delays_since_ms = now_ms;
    }
    for (size_t i = 0; i < count; i += 1 + count / DELAY_SAMPLES) {
        const uint64_t units = distance(times_ms[i], now_ms) / TIDE_DELAY_MS;

        if (now_ms > times_ms[i])
            delays |= (uint64_t)1 << (units < 63 ? units : 63);
    }
    atomic_fetch_or_explicit(&head->delays[0], delays, memory_order_relaxed);
}

void tide_head_observe_arrival(struct tide_head *head, int64_t now_ms, int64_t newest_ms)
{
    /* Neither a sample nor a clock that was ahead may make later pushes look as if on time. */
    const int64_t before_ms =
        tide_min_i64(atomic_load_explicit(&head->newest_ms, memory_order_relaxed), now_ms);

    if (newest_ms < before_ms && distance(newest_ms, before_ms) > TIDE_PUSH_DISORDER_MS)
        return;
    atomic_store_explicit(&head->newest_ms,
                          tide_min_i64(tide_max_i64(before_ms, newest_ms), now_ms),
                          memory_order_relaxed);
    atomic_store_explicit(&head->arrived_ms, now_ms, memory_order_relaxed);
}

/* No period has the number 0, which a new head has. */
static int64_t period_of(int64_t mono_ms)
{
    return mono_ms / PROGRESS_PERIOD_MS + 1;
}

/* One of two concurrent pushes may be overlooked, and its queue is then seen with the next. */
void tide_head_observe_progress(struct tide_head *head, int64_t mono_ms, int64_t newest_ms)
{
    const int64_t period = period_of(mono_ms);
    _Atomic int64_t *noted_period = &head->progress[period % 2].period;
    _Atomic int64_t *noted_ms = &head->progress[period % 2].ts_ms;

    if (atomic_exchange_explicit(noted_period, period, memory_order_relaxed) != period ||
        newest_ms < atomic_load_explicit(noted_ms, memory_order_relaxed))
        atomic_store_explicit(noted_ms, newest_ms, memory_order_relaxed);
}

static int64_t slowest_at(const struct tide_head *head, int64_t mono_ms)
{
    int64_t slowest_ms = 0;

    for (size_t i = 0; i < 2; i++) {
        const int64_t period =
            atomic_load_explicit(&head->progress[i].period, memory_order_relaxed);
        const int64_t ts_ms = atomic_load_explicit(&head->progress[i].ts_ms, memory_order_relaxed);

        if (period + 1 >= period_of(mono_ms))
            slowest_ms = tide_slowest_min(slowest_ms, ts_ms);
    }
    return slowest_ms;
}

struct tide_ingestion_delays tide_head_delays(const struct tide_head *head, int64_t mono_ms)
{
    return (struct tide_ingestion_delays){
        .usual = usual_delays(head),
        .arrived_ms = atomic_load_explicit(&head->arrived_ms, memory_order_relaxed),
        .newest_ms = atomic_load_explicit(&head->newest_ms, memory_order_relaxed),
        .slowest_ms = slowest_at(head, mono_ms)};
}
