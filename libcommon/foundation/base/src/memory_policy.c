#include "tide/base/memory_policy.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

/* Reserved work may exceed the write limit by one part in this many. Its estimate can be far too
 * high, and its memory is soon free again. */
#define WORK_MARGIN_PART 16u
/* A process that expects to spill keeps this percentage of its capacity resident, so that the
 * kernel has memory to cache the file. */
#define EARLY_SPILL_PERCENT 20u

#define ASSERT_BELOW(lower, higher)                                                                \
    static_assert((int)(lower) < (int)(higher), #lower " must be below " #higher)
ASSERT_BELOW(TIDE_MEMORY_MODERATE_PERCENT, TIDE_MEMORY_HIGH_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_HIGH_PERCENT, TIDE_MEMORY_CRITICAL_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_CRITICAL_PERCENT, 100);
/* Full heads leave memory to a query, and each class of consumers to the next. */
ASSERT_BELOW(EARLY_SPILL_PERCENT, TIDE_MEMORY_WRITE_LIMIT_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_WRITE_LIMIT_PERCENT, TIDE_MEMORY_LARGE_QUERIES_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_LARGE_QUERIES_PERCENT, TIDE_MEMORY_QUERIES_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_QUERIES_PERCENT, TIDE_MEMORY_RULES_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_RULES_PERCENT, TIDE_MEMORY_APPLY_PERCENT);
ASSERT_BELOW(TIDE_MEMORY_APPLY_PERCENT, 100);

static uint64_t part_of(uint64_t bytes, uint32_t percent)
{
    return bytes * percent / 100;
}

static enum tide_memory_pressure pressure_of(const struct tide_memory_facts *facts,
                                             uint64_t pinned_bytes, uint32_t percent)
{
    const uint64_t limit = facts->write_limit_bytes;
    const uint64_t margin = tide_min_u64(facts->work_bytes, limit / WORK_MARGIN_PART);

    if (pinned_bytes > limit + margin || facts->address_percent >= 100)
        return TIDE_PRESSURE_FULL;
    if (percent >= TIDE_MEMORY_CRITICAL_PERCENT)
        return TIDE_PRESSURE_CRITICAL;
    if (percent >= TIDE_MEMORY_HIGH_PERCENT)
        return TIDE_PRESSURE_HIGH;
    return percent >= TIDE_MEMORY_MODERATE_PERCENT ? TIDE_PRESSURE_MODERATE : TIDE_PRESSURE_NONE;
}

/* Returns the least that stays pinned when all work has ended. */
static uint64_t pinned_after_work(const struct tide_memory_facts *facts, uint64_t pinned_bytes)
{
    return tide_max_u64(tide_excess_u64(pinned_bytes, facts->work_peak_bytes),
                        facts->spilled_bytes);
}

static uint64_t series_room(const struct tide_memory_facts *facts, uint64_t pinned_bytes)
{
    const uint64_t limit = facts->write_limit_bytes;
    const uint64_t address_bytes =
        part_of(limit, (uint32_t)tide_min_u64(facts->address_percent, 100));
    const uint64_t used = tide_max_u64(pinned_bytes, address_bytes);

    return tide_excess_u64(part_of(limit, TIDE_MEMORY_CRITICAL_PERCENT),
                           tide_max_u64(used, part_of(limit, TIDE_MEMORY_HIGH_PERCENT)));
}

/* Decides what is admitted and flushed. */
static void decide_writes(const struct tide_memory_facts *facts, struct tide_memory_decision *out)
{
    const uint64_t limit = facts->write_limit_bytes;
    const uint64_t percent = out->pinned_bytes * 100 / tide_max_u64(limit, 1);

    out->percent =
        (uint32_t)tide_max_u64(tide_min_u64(percent, UINT32_MAX), facts->address_percent);
    out->write_limit_bytes = limit;
    out->pressure = pressure_of(facts, out->pinned_bytes, out->percent);
    out->series_reserve_bytes =
        part_of(limit, TIDE_MEMORY_CRITICAL_PERCENT) - part_of(limit, TIDE_MEMORY_HIGH_PERCENT);
    out->series_room_bytes = series_room(facts, out->pinned_bytes);
    out->series_room_after_work_bytes =
        series_room(facts, pinned_after_work(facts, out->pinned_bytes));
    out->write_room_bytes = tide_excess_u64(limit, out->pinned_bytes);
}

/* Decides what is shrunk. Unlike writes, caches also give way to queries. */
static void decide_caches(const struct tide_memory_facts *facts, struct tide_memory_decision *out)
{
    const uint64_t limit = facts->write_limit_bytes;

    out->reclaims =
        facts->address_percent >= TIDE_MEMORY_HIGH_PERCENT ||
        facts->resident_bytes + facts->spilled_bytes >= part_of(limit, TIDE_MEMORY_HIGH_PERCENT);
    out->reclaim_to_bytes =
        facts->address_percent >= TIDE_MEMORY_CRITICAL_PERCENT
            ? 0
            : tide_excess_u64(part_of(limit, TIDE_MEMORY_CRITICAL_PERCENT), facts->spilled_bytes);
}

/* Returns the pinned memory from which on a process spills: its write limit, within bounds. A low
 * limit would leave memory unused, and a high one would leave the kernel no cache. */
static uint64_t spill_threshold(const struct tide_memory_facts *facts)
{
    const uint64_t lowest = part_of(facts->capacity_bytes, TIDE_MEMORY_WRITE_LIMIT_PERCENT);
    const uint64_t highest = part_of(facts->capacity_bytes, TIDE_MEMORY_LARGE_QUERIES_PERCENT);

    if (facts->expects_spill)
        return part_of(facts->capacity_bytes, EARLY_SPILL_PERCENT);
    return tide_min_u64(tide_max_u64(facts->write_limit_bytes, lowest), highest);
}

/* Decides what is spilled. */
static void decide_spilling(const struct tide_memory_facts *facts, struct tide_memory_decision *out)
{
    /* Work has been granted its memory, which is soon free again. It must not make heads spill. */
    const uint64_t without_work = pinned_after_work(facts, out->pinned_bytes);

    /* Heads can grow faster than caches and queries give way, so this room bounds theirs, too. */
    out->reserved_room_bytes = tide_excess_u64(
        part_of(facts->capacity_bytes, TIDE_MEMORY_RULES_PERCENT), facts->resident_bytes);
    out->heap_room_bytes = tide_min_u64(tide_excess_u64(spill_threshold(facts), without_work),
                                        out->reserved_room_bytes);
    out->applies_logs =
        facts->resident_bytes <= part_of(facts->capacity_bytes, TIDE_MEMORY_APPLY_PERCENT);
}

struct tide_memory_decision tide_memory_decide(const struct tide_memory_facts *facts)
{
    const uint64_t reclaimable = facts->query_peak_bytes + facts->cache_bytes;
    struct tide_memory_decision decision = {
        .pinned_bytes = tide_excess_u64(facts->resident_bytes, reclaimable) + facts->spilled_bytes,
        .series_room_bytes = UINT64_MAX,
        .series_reserve_bytes = UINT64_MAX,
        .series_room_after_work_bytes = UINT64_MAX,
        .write_room_bytes = UINT64_MAX,
        .reserved_room_bytes = UINT64_MAX,
        .heap_room_bytes = UINT64_MAX,
        .applies_logs = true};

    if (facts->capacity_bytes == 0)
        return decision;
    decide_writes(facts, &decision);
    decide_caches(facts, &decision);
    decide_spilling(facts, &decision);
    TIDE_ASSERT(decision.series_room_bytes <= decision.series_room_after_work_bytes);
    TIDE_ASSERT(decision.series_room_bytes <= decision.write_room_bytes);
    TIDE_ASSERT(decision.pressure < TIDE_PRESSURE_CRITICAL || decision.series_room_bytes == 0);
    return decision;
}
