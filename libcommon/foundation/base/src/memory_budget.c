/* The budget has two sources. Reservations are early but incomplete: they precede an allocation,
 * and heads make none. The measured resident memory is complete but late: a page counts from
 * its first use until the allocator returns it to the system. The memory in use is therefore
 *
 *     unreserved + reserved,
 *
 * where each measurement corrects `unreserved`, and a reservation changes `reserved` at once.
 *
 * A measurement cannot tell how much of the resident memory belongs to reservations. It is anything
 * from none, if their pages are untouched, to `reserved_peak`, the most that was reserved since the
 * allocator last returned its free pages. So the rest lies between `resident - reserved_peak` and
 * `resident`. Writes are admitted by the lower end, since no query may make them fail. Queries are
 * admitted by the previous estimate, moved into that range, so that an untouched reservation keeps
 * its room however often memory is measured.
 *
 * Writes and background work reserve in an account of their own, `work`. It counts like `reserved`,
 * except that its pages are pinned: nobody can cancel a flush, so heads must not grow into them.
 *
 * If a reservation does not fit, its thread makes room: it shrinks the caches, purges the
 * allocator, and cancels the largest queries. It does not wait for them to end, because it may hold
 * a lock that they need. It takes its memory from the margin above the line for large queries.
 *
 * Code that allocates without a reservation is caught twice. A running query measures every few
 * milliseconds, which finds steady growth. Each large allocation on its threads measures, too,
 * because a table that doubles can cross the whole margin at once.
 *
 * Source: the arbitration follows Velox's SharedArbitrator, which reclaims first and then aborts
 * the largest query; the accounts of queries follow CockroachDB's pkg/util/mon. */
#include "tide/base/memory_budget.h"
#include "tide/base/code_probe.h"

#include "mem_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/memory_spill.h"

#include <pthread.h>

/* While queries run, memory is measured this often. A thread touches some MiB in that time. */
#define MEASURE_MS 2
/* Near the write limit, ticks shrink the caches and purge the allocator this often. */
#define RECLAIM_MS 1000
/* A reservation that does not fit does so this often, unless much has been released since. */
#define RECLAIM_URGENT_MS 50
/* The allocator returns free pages by itself within this time. */
#define DECAY_MS 60000
/* Less than one part in this many of the capacity is not worth a cancellation or a purge. */
#define SMALL_PART 128u
/* Background work that waits tries again this often. */
#define WAIT_POLL_MS 50
/* While memory is spilled, the caches may have this percentage of the capacity. */
#define SPILLING_CACHES_PERCENT 10u

/* The atomic fields of the budget are relaxed, because they order nothing. */
static struct {
    _Atomic uint64_t capacity, write_limit;
    _Atomic uint64_t reserved, reserved_peak; /* By queries and rules. */
    _Atomic uint64_t work, work_peak;         /* By all other consumers. */
    _Atomic uint64_t flushing;                /* The part of `work` with TIDE_MEMORY_FLUSH. */
    /* These are written under `lock`. */
    _Atomic uint64_t resident, unreserved, cached, pinned;
    _Atomic int64_t measured_ms;
    uint64_t (*measure)(void); /* These two do not change while there are consumers. */
    void (*purge)(void);

    /* Guards the fields up to the blank line. It is held while room is made, so threads that want
     * more memory wait for that. */
    pthread_mutex_t lock;
    struct tide_list caches;
    uint64_t baseline; /* The estimate for queries: resident memory that was never reserved. */
    int64_t reclaimed_ms, peak_reset_ms;

    pthread_mutex_t consumers_lock; /* Guards the list. No lock is taken while it is held. */
    struct tide_list consumers;

    pthread_mutex_t decision_lock; /* Guards the decision. No lock is taken while it is held. */
    struct tide_memory_decision decision;
} budget = {.lock = PTHREAD_MUTEX_INITIALIZER,
            .consumers_lock = PTHREAD_MUTEX_INITIALIZER,
            .decision_lock = PTHREAD_MUTEX_INITIALIZER};

static thread_local struct tide_memory_consumer *current;

static uint64_t get(const _Atomic uint64_t *value)
{
    return atomic_load_explicit(value, memory_order_relaxed);
}

static void set(_Atomic uint64_t *value, uint64_t to)
{
    atomic_store_explicit(value, to, memory_order_relaxed);
}

static uint64_t of_capacity(unsigned percent)
{
    const uint64_t capacity = get(&budget.capacity);

    return capacity == 0 ? UINT64_MAX : capacity / 100 * percent;
}

static uint64_t small_bytes(void)
{
    return get(&budget.capacity) / SMALL_PART;
}

static uint64_t all_reserved(void)
{
    return get(&budget.reserved) + get(&budget.work);
}

static uint64_t all_reserved_peak(void)
{
    return get(&budget.reserved_peak) + get(&budget.work_peak);
}

/* Returns how much of released reservations may still be resident. */
static uint64_t released_bytes(void)
{
    return tide_excess_u64(all_reserved_peak(), all_reserved());
}

static uint64_t used_bytes(void)
{
    return get(&budget.unreserved) + all_reserved();
}

/* ---- Measuring ---- */

static struct tide_memory_facts facts_of(uint64_t resident_bytes, uint32_t address_percent)
{
    return (struct tide_memory_facts){.capacity_bytes = get(&budget.capacity),
                                      .write_limit_bytes = get(&budget.write_limit),
                                      .resident_bytes = resident_bytes,
                                      .spilled_bytes = tide_memory_spilled_bytes(),
                                      .cache_bytes = get(&budget.cached),
                                      .query_peak_bytes = get(&budget.reserved_peak),
                                      .work_peak_bytes = get(&budget.work_peak),
                                      .work_bytes = get(&budget.work),
                                      .address_percent = address_percent};
}

/* Returns the decision for the last measurement. */
static struct tide_memory_decision decide_locked(uint32_t address_percent)
{
    const struct tide_memory_facts facts = facts_of(get(&budget.resident), address_percent);

    return tide_memory_decide(&facts);
}

static void measure_locked(void)
{
    const uint64_t resident = budget.measure();
    const uint64_t reserved = all_reserved();

    budget.baseline = tide_max_u64(budget.baseline, tide_excess_u64(resident, all_reserved_peak()));
    if (budget.baseline > resident)
        budget.baseline = resident;
    set(&budget.resident, resident);
    /* Freed pages that the allocator still has are in use, too, until it is purged. */
    set(&budget.unreserved, tide_max_u64(budget.baseline, tide_excess_u64(resident, reserved)));
    atomic_store_explicit(&budget.measured_ms, tide_clock_mono_ms(), memory_order_relaxed);
}

static bool is_measurement_due(void)
{
    const int64_t measured_ms = atomic_load_explicit(&budget.measured_ms, memory_order_relaxed);

    return get(&budget.capacity) != 0 && tide_clock_mono_ms() - measured_ms >= MEASURE_MS;
}

static void reset_peak_locked(void)
{
    set(&budget.reserved_peak, get(&budget.reserved));
    set(&budget.work_peak, get(&budget.work));
    budget.peak_reset_ms = tide_clock_mono_ms();
}

/* ---- Caches and the allocator ---- */

static struct tide_memory_cache *cache_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide_memory_cache, node);
}

static uint64_t cached_bytes_locked(void)
{
    uint64_t bytes = 0;

    for (struct tide_list_node *node = budget.caches.first; node != NULL; node = node->next)
        bytes += cache_of(node)->bytes(cache_of(node)->context);
    return bytes;
}

/* Frees `wanted` bytes if the caches have as many. Each gives the same fraction of its size. */
static void shrink_caches_locked(uint64_t wanted)
{
    const uint64_t all = cached_bytes_locked();
    const double kept = all == 0 ? 0 : (double)tide_excess_u64(all, wanted) / (double)all;

    for (struct tide_list_node *node = budget.caches.first; node != NULL; node = node->next) {
        const struct tide_memory_cache *cache = cache_of(node);

        cache->shrink(cache->context, (uint64_t)((double)cache->bytes(cache->context) * kept));
    }
}

static void purge_locked(void)
{
    const uint64_t before = budget.measure();
    const uint64_t released = released_bytes();
    uint64_t purged;

    reset_peak_locked(); /* First, because what is released during the purge may stay resident. */
    budget.purge();
    purged = tide_excess_u64(before, budget.measure());
    budget.baseline = tide_excess_u64(budget.baseline, tide_excess_u64(purged, released));
    measure_locked();
}

/* Takes back memory that nobody needs, until `bytes` more fit below `line`. */
static void reclaim_locked(uint64_t bytes, uint64_t line)
{
    purge_locked();
    if (used_bytes() + bytes > line && cached_bytes_locked() > 0) {
        TIDE_CODE_PROBE("memory: caches are shrunk");
        /* Some more, so that the next reservation does not have to come here again. */
        shrink_caches_locked(tide_excess_u64(used_bytes() + bytes, line) + small_bytes());
        purge_locked();
    }
    budget.reclaimed_ms = tide_clock_mono_ms();
}

void tide_memory_cache_add(struct tide_memory_cache *cache)
{
    pthread_mutex_lock(&budget.lock);
    tide_list_push_back(&budget.caches, &cache->node);
    pthread_mutex_unlock(&budget.lock);
}

void tide_memory_cache_remove(struct tide_memory_cache *cache)
{
    pthread_mutex_lock(&budget.lock);
    tide_list_remove(&budget.caches, &cache->node);
    pthread_mutex_unlock(&budget.lock);
}

/* ---- Canceling queries ---- */

enum tide_memory_verdict tide_memory_verdict(const struct tide_memory_consumer *consumer)
{
    return (enum tide_memory_verdict)atomic_load(&consumer->verdict);
}

static bool is_canceled(const struct tide_memory_consumer *consumer)
{
    return tide_memory_verdict(consumer) != TIDE_MEMORY_GRANTED;
}

static void cancel(struct tide_memory_consumer *consumer, enum tide_memory_verdict verdict)
{
    TIDE_ASSERT(consumer->priority == TIDE_MEMORY_QUERY);
    /* In this order, so that a thread that sees the cancellation also finds its reason. */
    atomic_store(&consumer->verdict, (int)verdict);
    atomic_store(consumer->canceled, true);
}

/* Returns the largest query that is worth canceling, or NULL. The requester counts with `bytes`
 * more. Sets *leaving to the memory of those that have been canceled already. */
static struct tide_memory_consumer *find_largest(const struct tide_memory_consumer *requester,
                                                 uint64_t bytes, uint64_t *leaving)
{
    struct tide_memory_consumer *largest = NULL;
    uint64_t largest_bytes = small_bytes();

    *leaving = 0;
    for (struct tide_list_node *node = budget.consumers.first; node != NULL; node = node->next) {
        struct tide_memory_consumer *consumer =
            TIDE_CONTAINER_OF(node, struct tide_memory_consumer, node);
        const uint64_t size = get(&consumer->bytes) + (consumer == requester ? bytes : 0);

        if (is_canceled(consumer)) {
            *leaving += get(&consumer->bytes);
        } else if (consumer->priority == TIDE_MEMORY_QUERY && size > largest_bytes) {
            largest = consumer;
            largest_bytes = size;
        }
    }
    return largest;
}

/* Cancels the largest queries until `bytes` more will fit once they have ended. Returns false if it
 * is the turn of the requester, which may be NULL. That one is not canceled, since it may be able
 * to do with less. */
static bool cancel_largest_locked(const struct tide_memory_consumer *requester, uint64_t bytes)
{
    const uint64_t line = of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT);
    bool is_spared = true;

    pthread_mutex_lock(&budget.consumers_lock);
    while (is_spared) {
        uint64_t leaving;
        struct tide_memory_consumer *largest = find_largest(requester, bytes, &leaving);

        if (largest == NULL || tide_excess_u64(used_bytes() + bytes, leaving) <= line)
            break;
        if (largest == requester)
            is_spared = false;
        else
            cancel(largest, TIDE_MEMORY_TOO_LARGE);
    }
    pthread_mutex_unlock(&budget.consumers_lock);
    return is_spared;
}

/* ---- Reservations ---- */

static bool is_work(const struct tide_memory_consumer *consumer)
{
    return consumer->priority != TIDE_MEMORY_QUERY && consumer->priority != TIDE_MEMORY_RULE;
}

/* Returns the memory in use up to which a query or a rule can get more. */
static uint64_t last_line(const struct tide_memory_consumer *consumer)
{
    return of_capacity(consumer->priority == TIDE_MEMORY_RULE ? TIDE_MEMORY_RULES_PERCENT
                                                              : TIDE_MEMORY_QUERIES_PERCENT);
}

/* Reserves `bytes` if the memory in use stays within `line`. */
static bool try_reserve(struct tide_memory_consumer *consumer, uint64_t bytes, uint64_t line)
{
    _Atomic uint64_t *account = is_work(consumer) ? &budget.work : &budget.reserved;
    _Atomic uint64_t *account_peak = is_work(consumer) ? &budget.work_peak : &budget.reserved_peak;
    const uint64_t others = get(is_work(consumer) ? &budget.reserved : &budget.work);
    const uint64_t room = tide_excess_u64(line, get(&budget.unreserved) + others);
    uint64_t before = get(account), peak = get(account_peak);

    do {
        if (bytes > tide_excess_u64(room, before))
            return false;
    } while (!atomic_compare_exchange_weak_explicit(account, &before, before + bytes,
                                                    memory_order_relaxed, memory_order_relaxed));
    while (peak < before + bytes &&
           !atomic_compare_exchange_weak_explicit(account_peak, &peak, before + bytes,
                                                  memory_order_relaxed, memory_order_relaxed)) {
    }
    atomic_fetch_add_explicit(&consumer->bytes, bytes, memory_order_relaxed);
    if (consumer->priority == TIDE_MEMORY_FLUSH)
        atomic_fetch_add_explicit(&budget.flushing, bytes, memory_order_relaxed);
    return true;
}

/* Reclaims memory for a reservation, unless that was just done and would free little. */
static void reclaim_urgently_locked(uint64_t bytes)
{
    const uint64_t line = of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT);

    if (used_bytes() + bytes > line &&
        (released_bytes() + cached_bytes_locked() > small_bytes() ||
         tide_clock_mono_ms() - budget.reclaimed_ms >= RECLAIM_URGENT_MS))
        reclaim_locked(bytes, line);
}

/* Returns whether a consumer would not fit with `bytes` more even if it were the only one. */
static bool never_fits_locked(const struct tide_memory_consumer *consumer, uint64_t bytes)
{
    const uint64_t size = get(&consumer->bytes) + bytes;
    /* So much would be resident if all consumers ended and the caches were emptied. */
    const uint64_t remaining = tide_excess_u64(budget.baseline, cached_bytes_locked());

    return size > small_bytes() && remaining + size > last_line(consumer);
}

static enum tide_memory_verdict arbitrate_query_locked(struct tide_memory_consumer *consumer,
                                                       uint64_t bytes)
{
    /* No cache is emptied for a request that exceeds the whole process. */
    if (bytes > last_line(consumer))
        return TIDE_MEMORY_TOO_LARGE;
    reclaim_urgently_locked(bytes);
    if (never_fits_locked(consumer, bytes) || !cancel_largest_locked(consumer, bytes)) {
        TIDE_CODE_PROBE("memory: a query can never fit");
        return TIDE_MEMORY_TOO_LARGE;
    }
    return try_reserve(consumer, bytes, last_line(consumer)) ? TIDE_MEMORY_GRANTED
                                                             : TIDE_MEMORY_EXHAUSTED;
}

/* Reserves `bytes` whatever is in use, and cancels as many queries as that displaces. The estimate
 * of background work is cut at the line for large queries. Beyond it, only the memory that the work
 * really uses may keep small queries and rules out. */
static void force_locked(struct tide_memory_consumer *consumer, uint64_t bytes)
{
    const uint64_t room = tide_excess_u64(of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT),
                                          tide_excess_u64(used_bytes(), get(&budget.reserved)));

    if (consumer->priority != TIDE_MEMORY_WRITE && bytes > room)
        bytes = tide_max_u64(room, 1); /* The one byte shows that a flush is running. */
    (void)cancel_largest_locked(NULL, bytes);
    (void)try_reserve(consumer, bytes, UINT64_MAX);
}

/* Returns whether a write or background work may take memory that queries have, or beyond the line
 * for large queries. */
static bool has_precedence(const struct tide_memory_consumer *consumer, uint64_t bytes)
{
    const unsigned write_percent =
        bytes > small_bytes() ? TIDE_MEMORY_LARGE_QUERIES_PERCENT : TIDE_MEMORY_APPLY_PERCENT;
    /* The estimate of a flush must not make small writes fail, so only touched memory counts. */
    const uint64_t used = bytes > small_bytes() ? used_bytes() : get(&budget.resident);

    if (consumer->priority == TIDE_MEMORY_WRITE)
        return tide_excess_u64(used, get(&budget.reserved)) + bytes <= of_capacity(write_percent);
    return consumer->priority == TIDE_MEMORY_FLUSH && get(&budget.flushing) == 0;
}

static enum tide_memory_verdict arbitrate_work_locked(struct tide_memory_consumer *consumer,
                                                      uint64_t bytes)
{
    reclaim_urgently_locked(bytes);
    if (try_reserve(consumer, bytes, of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT)))
        return TIDE_MEMORY_GRANTED;
    if (!has_precedence(consumer, bytes))
        return TIDE_MEMORY_EXHAUSTED;
    force_locked(consumer, bytes);
    return TIDE_MEMORY_GRANTED;
}

enum tide_memory_verdict tide_memory_reserve(struct tide_memory_consumer *consumer, uint64_t bytes)
{
    enum tide_memory_verdict verdict;

    /* A measurement takes the lock, for which a small write should not wait. */
    if (consumer->priority != TIDE_MEMORY_WRITE || bytes > small_bytes())
        tide_memory_poll(consumer);
    verdict = tide_memory_verdict(consumer);
    if (verdict != TIDE_MEMORY_GRANTED || bytes == 0 ||
        try_reserve(consumer, bytes, of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT)))
        return verdict;
    if (get(&budget.capacity) == 0)
        return TIDE_MEMORY_TOO_LARGE; /* The sum would overflow. */
    pthread_mutex_lock(&budget.lock);
    verdict = is_work(consumer) ? arbitrate_work_locked(consumer, bytes)
                                : arbitrate_query_locked(consumer, bytes);
    pthread_mutex_unlock(&budget.lock);
    return verdict;
}

void tide_memory_reserve_wait(struct tide_memory_consumer *consumer, uint64_t bytes,
                              int64_t wait_ms, const _Atomic bool *stop)
{
    const int64_t until_ms = tide_clock_mono_ms() + wait_ms;

    TIDE_ASSERT(is_work(consumer));
    while (tide_memory_reserve(consumer, bytes) != TIDE_MEMORY_GRANTED) {
        if (tide_clock_mono_ms() >= until_ms || (stop != NULL && atomic_load(stop))) {
            pthread_mutex_lock(&budget.lock);
            force_locked(consumer, bytes);
            pthread_mutex_unlock(&budget.lock);
            return;
        }
        tide_clock_sleep_ms(WAIT_POLL_MS);
    }
}

uint64_t tide_memory_room(void)
{
    const uint64_t below_limit = tide_excess_u64(get(&budget.write_limit), get(&budget.pinned));
    const uint64_t unused =
        tide_excess_u64(of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT),
                        tide_excess_u64(used_bytes(), get(&budget.cached) + released_bytes()));

    if (get(&budget.capacity) == 0)
        return UINT64_MAX;
    return below_limit < unused ? below_limit : unused;
}

void tide_memory_release(struct tide_memory_consumer *consumer, uint64_t bytes)
{
    const uint64_t held = atomic_fetch_sub_explicit(&consumer->bytes, bytes, memory_order_relaxed);

    TIDE_ASSERT(held >= bytes);
    atomic_fetch_sub_explicit(is_work(consumer) ? &budget.work : &budget.reserved, bytes,
                              memory_order_relaxed);
    if (consumer->priority == TIDE_MEMORY_FLUSH)
        atomic_fetch_sub_explicit(&budget.flushing, bytes, memory_order_relaxed);
}

/* Makes room if memory has grown without reservations. */
static void enforce_locked(void)
{
    /* The kernel needs the memory for the pages of the spill file, which are as dear to read. */
    if (tide_memory_is_spilling()) {
        TIDE_CODE_PROBE("memory: caches yield while heads spill");
        shrink_caches_locked(
            tide_excess_u64(cached_bytes_locked(), of_capacity(SPILLING_CACHES_PERCENT)));
    }
    if (used_bytes() <= of_capacity(TIDE_MEMORY_LARGE_QUERIES_PERCENT))
        return;
    reclaim_urgently_locked(0);
    (void)cancel_largest_locked(NULL, 0);
}

void tide_memory_poll(struct tide_memory_consumer *consumer)
{
    if (!is_measurement_due())
        return;
    pthread_mutex_lock(&budget.lock);
    if (is_measurement_due()) { /* Another thread may have measured meanwhile. */
        measure_locked();
        enforce_locked();
    }
    /* The process is about to be killed. Whatever this query has reserved, it is running, and so
     * may be the one that allocates. */
    if (consumer->priority == TIDE_MEMORY_QUERY && !is_canceled(consumer) &&
        used_bytes() > of_capacity(TIDE_MEMORY_RULES_PERCENT))
        cancel(consumer, TIDE_MEMORY_EXHAUSTED);
    pthread_mutex_unlock(&budget.lock);
}

void tide_memory_consumer_begin(struct tide_memory_consumer *consumer,
                                enum tide_memory_priority priority, _Atomic bool *canceled)
{
    static uint64_t serials; /* Guarded by consumers_lock. */

    TIDE_ASSERT(canceled != NULL || priority != TIDE_MEMORY_QUERY);
    *consumer = (struct tide_memory_consumer){.priority = priority, .canceled = canceled};
    pthread_mutex_lock(&budget.consumers_lock);
    consumer->serial = ++serials;
    tide_list_push_back(&budget.consumers, &consumer->node);
    pthread_mutex_unlock(&budget.consumers_lock);
}

void tide_memory_consumer_end(struct tide_memory_consumer *consumer)
{
    tide_memory_release(consumer, get(&consumer->bytes));
    pthread_mutex_lock(&budget.consumers_lock);
    tide_list_remove(&budget.consumers, &consumer->node);
    pthread_mutex_unlock(&budget.consumers_lock);
}

/* ---- Allocations ---- */

struct tide_memory_consumer *tide_memory_work_for(struct tide_memory_consumer *consumer)
{
    struct tide_memory_consumer *before = current;

    current = consumer;
    return before;
}

struct tide_memory_consumer *tide__memory_consumer(void)
{
    return current;
}

bool tide_memory_reserve_here(uint64_t bytes, struct tide_memory_reservation *out)
{
    constexpr uint64_t free_bytes = 8 << 20;
    enum tide_memory_verdict verdict;

    *out = (struct tide_memory_reservation){0};
    if (current == NULL || current->priority != TIDE_MEMORY_QUERY ||
        atomic_fetch_add_explicit(&current->asked_bytes, bytes, memory_order_relaxed) < free_bytes)
        return true;
    verdict = tide_memory_reserve(current, bytes);
    if (verdict == TIDE_MEMORY_GRANTED)
        *out = (struct tide_memory_reservation){current->serial, bytes};
    else if (!is_canceled(current))
        cancel(current, verdict);
    return verdict == TIDE_MEMORY_GRANTED;
}

void tide_memory_release_here(struct tide_memory_reservation reservation)
{
    if (current != NULL && current->serial == reservation.serial)
        tide_memory_release(current, reservation.bytes);
}

/* Caches are not shrunk here, because the caller may be one of them, and hold its lock. */
bool tide__memory_budget_allows(size_t bytes)
{
    const uint64_t line = of_capacity(TIDE_MEMORY_RULES_PERCENT);
    /* Other writes may still fill what they have reserved, so free pages must go in time for that.
     */
    const uint64_t coming = bytes > small_bytes() ? get(&budget.work) : 0;

    if (current == NULL || get(&budget.capacity) == 0 ||
        bytes <= tide_excess_u64(line, budget.measure() + coming))
        return true;
    budget.purge();
    if (bytes <= tide_excess_u64(line, budget.measure()))
        return true;
    if (current->priority == TIDE_MEMORY_QUERY && !is_canceled(current))
        cancel(current, bytes > tide_excess_u64(small_bytes(), get(&current->bytes))
                            ? TIDE_MEMORY_TOO_LARGE
                            : TIDE_MEMORY_EXHAUSTED);
    return false;
}

/* ---- Spilling ---- */

struct tide_memory_decision tide__memory_budget_decide(bool expects_spill)
{
    struct tide_memory_facts facts = facts_of(budget.measure(), 0);

    facts.expects_spill = expects_spill;
    return tide_memory_decide(&facts);
}

bool tide__memory_budget_survives(size_t bytes)
{
    return bytes <= tide_excess_u64(of_capacity(TIDE_MEMORY_APPLY_PERCENT), budget.measure());
}

/* ---- The budget ---- */

static void publish(struct tide_memory_decision decision)
{
    set(&budget.pinned, decision.pinned_bytes);
    pthread_mutex_lock(&budget.decision_lock);
    budget.decision = decision;
    pthread_mutex_unlock(&budget.decision_lock);
}

struct tide_memory_decision tide_memory_budget_decision(void)
{
    struct tide_memory_decision decision;

    if (get(&budget.capacity) == 0)
        return tide_memory_decide(&(struct tide_memory_facts){.capacity_bytes = 0});
    pthread_mutex_lock(&budget.decision_lock);
    decision = budget.decision;
    pthread_mutex_unlock(&budget.decision_lock);
    return decision;
}

void tide_memory_budget_set(const struct tide_memory_budget_options *options)
{
    pthread_mutex_lock(&budget.lock);
    TIDE_ASSERT(all_reserved() == 0);
    budget.measure = options->measure;
    budget.purge = options->purge;
    budget.baseline = 0;
    budget.reclaimed_ms = tide_clock_mono_ms() - RECLAIM_MS;
    reset_peak_locked();
    set(&budget.unreserved, 0);
    set(&budget.write_limit, options->write_limit_bytes);
    set(&budget.capacity, options->capacity_bytes);
    if (options->capacity_bytes != 0) {
        measure_locked();
        publish(decide_locked(0));
    }
    pthread_mutex_unlock(&budget.lock);
}

void tide_memory_write_limit_set(uint64_t bytes)
{
    set(&budget.write_limit, bytes);
}

void tide_memory_budget_tick(uint32_t address_percent)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_memory_decision measured;

    pthread_mutex_lock(&budget.lock);
    TIDE_ASSERT(get(&budget.capacity) != 0);
    if (now_ms - budget.peak_reset_ms >= DECAY_MS) {
        /* Free pages that a large query has just left would otherwise count as never reserved. */
        if (released_bytes() > small_bytes())
            purge_locked();
        else
            reset_peak_locked();
    }
    measure_locked();
    measured = decide_locked(address_percent);
    /* Large requests leave many free pages within a second. No write is refused for those. */
    if (measured.reclaims &&
        (now_ms - budget.reclaimed_ms >= RECLAIM_MS || measured.pressure >= TIDE_PRESSURE_CRITICAL))
        reclaim_locked(0, measured.reclaim_to_bytes);
    enforce_locked();
    set(&budget.cached, cached_bytes_locked());
    tide__memory_spill_tick();
    publish(decide_locked(address_percent));
    pthread_mutex_unlock(&budget.lock);
}

struct tide_memory_stats tide_memory_budget_stats(void)
{
    return (struct tide_memory_stats){.capacity_bytes = get(&budget.capacity),
                                      .write_limit_bytes = get(&budget.write_limit),
                                      .resident_bytes = get(&budget.resident),
                                      .reserved_bytes = get(&budget.reserved),
                                      .work_bytes = get(&budget.work),
                                      .cache_bytes = get(&budget.cached),
                                      .pinned_bytes = get(&budget.pinned)};
}
