/* Checks the promises of the memory policy for each combination of facts in a grid. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/memory_policy.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* With this capacity, each threshold of each limit below is a multiple of STEP. */
#define CAPACITY 2000u
#define STEP 5u

/* Calls check with each set of facts. The resident memory takes all values. */
static void for_all_facts(void (*check)(const struct tide_memory_facts *facts))
{
    static const uint64_t limits[] = {400, 1700, 1900}, sizes[] = {0, 60, 900};
    static const uint32_t addresses[] = {0, 75, 95, 100};
    const size_t size_count = COUNT(sizes);
    const size_t combinations =
        COUNT(limits) * COUNT(addresses) * size_count * size_count * size_count * size_count * 2;

    for (size_t combination = 0; combination < combinations; combination++) {
        struct tide_memory_facts facts = {.capacity_bytes = CAPACITY};
        uint64_t *const sized[] = {&facts.spilled_bytes, &facts.cache_bytes,
                                   &facts.query_peak_bytes, &facts.work_bytes};
        size_t digits = combination;

        for (size_t i = 0; i < COUNT(sized); i++, digits /= size_count)
            *sized[i] = sizes[digits % size_count];
        facts.work_peak_bytes = facts.work_bytes;
        facts.write_limit_bytes = limits[digits % COUNT(limits)];
        digits /= COUNT(limits);
        facts.address_percent = addresses[digits % COUNT(addresses)];
        facts.expects_spill = digits / COUNT(addresses) == 1;
        for (; facts.resident_bytes <= CAPACITY; facts.resident_bytes += STEP)
            check(&facts);
    }
}

static void check_monotony(const struct tide_memory_facts *facts)
{
    struct tide_memory_facts fuller = *facts;
    const struct tide_memory_decision before = tide_memory_decide(facts);
    struct tide_memory_decision after;

    fuller.resident_bytes += STEP;
    after = tide_memory_decide(&fuller);
    assert_true(after.pressure >= before.pressure);
    assert_true(after.series_room_bytes <= before.series_room_bytes);
    assert_true(after.series_room_after_work_bytes <= before.series_room_after_work_bytes);
    assert_true(after.write_room_bytes <= before.write_room_bytes);
    assert_true(after.heap_room_bytes <= before.heap_room_bytes);
    assert_true(after.reserved_room_bytes <= before.reserved_room_bytes);
    assert_true(after.reclaims >= before.reclaims);
    assert_true(after.applies_logs <= before.applies_logs);
}

static void test_memory_policy__more_memory_never_allows_more(void **unused)
{
    (void)unused;
    for_all_facts(check_monotony);
}

static void check_reclaimable(const struct tide_memory_facts *facts)
{
    struct tide_memory_facts busier = *facts;
    const struct tide_memory_decision before = tide_memory_decide(facts);
    struct tide_memory_decision after;

    busier.cache_bytes += 100;
    busier.query_peak_bytes += 200;
    busier.resident_bytes += 300;
    after = tide_memory_decide(&busier);
    assert_int_equal(after.pressure, before.pressure);
    assert_int_equal(after.series_room_bytes, before.series_room_bytes);
    assert_int_equal(after.write_room_bytes, before.write_room_bytes);
}

static void test_memory_policy__queries_and_caches_cost_no_write(void **unused)
{
    (void)unused;
    for_all_facts(check_reclaimable);
}

static void check_order(const struct tide_memory_facts *facts)
{
    const struct tide_memory_decision decision = tide_memory_decide(facts);

    if (decision.pressure < TIDE_PRESSURE_HIGH)
        assert_int_equal(decision.series_room_bytes, decision.series_reserve_bytes);
    else
        assert_true(decision.reclaims);
    assert_int_equal(decision.series_room_bytes == 0, decision.pressure >= TIDE_PRESSURE_CRITICAL);
    assert_true(decision.reclaim_to_bytes < facts->write_limit_bytes);
    assert_true(decision.heap_room_bytes <= decision.reserved_room_bytes);
    if (!decision.applies_logs)
        assert_int_equal(decision.reserved_room_bytes, 0);
    if (decision.pressure == TIDE_PRESSURE_FULL && facts->address_percent < 100)
        assert_int_equal(decision.write_room_bytes, 0);
    /* Heads that spill by their own size must be flushed, or they would spill for good. */
    if (decision.heap_room_bytes == 0 && decision.reserved_room_bytes > 0 && !facts->expects_spill)
        assert_true(decision.pressure >= TIDE_PRESSURE_HIGH);
}

static void test_memory_policy__the_milder_remedy_comes_first(void **unused)
{
    (void)unused;
    for_all_facts(check_order);
}

static enum tide_memory_pressure pressure_at(uint64_t pinned_bytes, uint64_t work_bytes)
{
    return tide_memory_decide(&(struct tide_memory_facts){.capacity_bytes = CAPACITY,
                                                          .write_limit_bytes = 1600,
                                                          .resident_bytes = pinned_bytes,
                                                          .work_bytes = work_bytes})
        .pressure;
}

static void test_memory_policy__has_the_documented_thresholds(void **unused)
{
    (void)unused;
    assert_int_equal(pressure_at(799, 0), TIDE_PRESSURE_NONE);
    assert_int_equal(pressure_at(800, 0), TIDE_PRESSURE_MODERATE);
    assert_int_equal(pressure_at(1199, 0), TIDE_PRESSURE_MODERATE);
    assert_int_equal(pressure_at(1200, 0), TIDE_PRESSURE_HIGH);
    assert_int_equal(pressure_at(1519, 0), TIDE_PRESSURE_HIGH);
    assert_int_equal(pressure_at(1520, 0), TIDE_PRESSURE_CRITICAL);
    assert_int_equal(pressure_at(1600, 0), TIDE_PRESSURE_CRITICAL);
    assert_int_equal(pressure_at(1601, 0), TIDE_PRESSURE_FULL);
    assert_int_equal(pressure_at(1700, 500), TIDE_PRESSURE_CRITICAL);
    assert_int_equal(pressure_at(1701, 500), TIDE_PRESSURE_FULL);
}

static void test_memory_policy__without_a_capacity_nothing_is_short(void **unused)
{
    const struct tide_memory_decision decision =
        tide_memory_decide(&(struct tide_memory_facts){.resident_bytes = UINT64_C(1) << 56});

    (void)unused;
    assert_int_equal(decision.pressure, TIDE_PRESSURE_NONE);
    assert_int_equal(decision.heap_room_bytes, UINT64_MAX);
    assert_true(decision.applies_logs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_memory_policy__more_memory_never_allows_more),
        cmocka_unit_test(test_memory_policy__queries_and_caches_cost_no_write),
        cmocka_unit_test(test_memory_policy__the_milder_remedy_comes_first),
        cmocka_unit_test(test_memory_policy__has_the_documented_thresholds),
        cmocka_unit_test(test_memory_policy__without_a_capacity_nothing_is_short),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
