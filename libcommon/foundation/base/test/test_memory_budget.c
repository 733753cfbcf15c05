/* The budget in a model of a process of 1,000 MiB, whose write limit is 850 MiB. */
#include "tide/base/memory_budget.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/regex.h"
#include "tide/base/thread.h"

#define MIB ((uint64_t)1 << 20)

struct query {
    struct tide_memory_consumer consumer;
    _Atomic bool canceled;
};

/* The resident memory is the sum of the first four fields. */
static struct model {
    uint64_t heads, cached, touched;
    uint64_t freed; /* The allocator keeps it until it is purged. */
    struct tide_memory_cache cache;
    struct query a, b, rule, write, flush, checkpoint, compaction;
} model;

static uint64_t measure(void)
{
    return model.heads + model.cached + model.touched + model.freed;
}

static void purge(void)
{
    if (model.freed > 0) /* Two threads call this in a test without freed memory. */
        model.freed = 0;
}

static uint64_t cached_bytes(void *context)
{
    (void)context;
    return model.cached;
}

static void shrink(void *context, uint64_t bytes_max)
{
    (void)context;
    assert_true(bytes_max <= model.cached);
    model.freed += model.cached - bytes_max;
    model.cached = bytes_max;
}

static int setup(void **state)
{
    (void)state;
    model = (struct model){.heads = 600 * MIB, .cache = {.bytes = cached_bytes, .shrink = shrink}};
    tide_memory_budget_set(&(struct tide_memory_budget_options){.capacity_bytes = 1000 * MIB,
                                                                .write_limit_bytes = 850 * MIB,
                                                                .measure = measure,
                                                                .purge = purge});
    tide_memory_cache_add(&model.cache);
    tide_memory_consumer_begin(&model.a.consumer, TIDE_MEMORY_QUERY, &model.a.canceled);
    tide_memory_consumer_begin(&model.b.consumer, TIDE_MEMORY_QUERY, &model.b.canceled);
    tide_memory_consumer_begin(&model.rule.consumer, TIDE_MEMORY_RULE, NULL);
    tide_memory_consumer_begin(&model.write.consumer, TIDE_MEMORY_WRITE, NULL);
    tide_memory_consumer_begin(&model.flush.consumer, TIDE_MEMORY_FLUSH, NULL);
    tide_memory_consumer_begin(&model.checkpoint.consumer, TIDE_MEMORY_FLUSH, NULL);
    tide_memory_consumer_begin(&model.compaction.consumer, TIDE_MEMORY_COMPACTION, NULL);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_memory_consumer_end(&model.a.consumer);
    tide_memory_consumer_end(&model.b.consumer);
    tide_memory_consumer_end(&model.rule.consumer);
    tide_memory_consumer_end(&model.write.consumer);
    tide_memory_consumer_end(&model.flush.consumer);
    tide_memory_consumer_end(&model.checkpoint.consumer);
    tide_memory_consumer_end(&model.compaction.consumer);
    tide_memory_cache_remove(&model.cache);
    return tide_memory_budget_stats().reserved_bytes + tide_memory_budget_stats().work_bytes == 0
               ? 0
               : -1;
}

/* Waits until the next call of a consumer measures the memory. */
static void await_measurement(void)
{
    tide_clock_sleep_ms(3);
}

/* Reserves memory, and uses it if it is granted. */
static enum tide_memory_verdict take(struct query *query, uint64_t mib)
{
    enum tide_memory_verdict verdict;

    await_measurement();
    verdict = tide_memory_reserve(&query->consumer, mib * MIB);
    if (verdict == TIDE_MEMORY_GRANTED)
        model.touched += mib * MIB;
    return verdict;
}

static void give_back(struct query *query, uint64_t mib)
{
    model.touched -= mib * MIB;
    model.freed += mib * MIB;
    tide_memory_release(&query->consumer, mib * MIB);
}

static void test_memory_budget__a_query_gets_what_is_left(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 290), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.a, 20), TIDE_MEMORY_TOO_LARGE);
    assert_false(model.a.canceled);
    assert_int_equal(take(&model.a, 5), TIDE_MEMORY_GRANTED);
    /* What it frees is available again, although the allocator has kept it. */
    give_back(&model.a, 295);
    assert_int_equal(take(&model.b, 290), TIDE_MEMORY_GRANTED);
    assert_int_equal(model.freed, 0);
}

static void test_memory_budget__untouched_reservations_keep_their_room(void **state)
{
    (void)state;
    assert_int_equal(tide_memory_reserve(&model.a.consumer, 200 * MIB), TIDE_MEMORY_GRANTED);
    tide_memory_budget_tick(0);
    assert_int_equal(take(&model.a, 200), TIDE_MEMORY_TOO_LARGE);
}

static void test_memory_budget__caches_shrink_before_a_query_is_refused(void **state)
{
    (void)state;
    model.cached = 250 * MIB;
    assert_int_equal(take(&model.a, 40), TIDE_MEMORY_GRANTED);
    assert_int_equal(model.cached, 250 * MIB);
    assert_int_equal(take(&model.a, 100000), TIDE_MEMORY_TOO_LARGE);
    assert_int_equal(model.cached, 250 * MIB);
    assert_int_equal(take(&model.b, 150), TIDE_MEMORY_GRANTED);
    assert_in_range(model.cached, 90 * MIB, 110 * MIB);
    assert_false(model.a.canceled);
}

static void test_memory_budget__caches_shrink_near_the_write_limit(void **state)
{
    (void)state;
    model.cached = 250 * MIB;
    tide_memory_budget_tick(0);
    assert_in_range(measure(), 783 * MIB, 808 * MIB);
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 600 * MIB);
}

static void test_memory_budget__free_pages_never_make_the_pressure_critical(void **state)
{
    (void)state;
    for (int tick = 0; tick < 3; tick++) {
        model.freed = 240 * MIB;
        tide_memory_budget_tick(0);
        assert_int_equal(tide_memory_budget_decision().pressure, TIDE_PRESSURE_MODERATE);
    }
}

static void test_memory_budget__the_largest_query_makes_room(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 280), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.b, 40), TIDE_MEMORY_GRANTED);
    assert_true(model.a.canceled);
    assert_int_equal(take(&model.a, 1), TIDE_MEMORY_TOO_LARGE);
    /* Until the canceled one has ended, only the margin is left. */
    assert_int_equal(take(&model.b, 40), TIDE_MEMORY_EXHAUSTED);
    give_back(&model.a, 280);
    assert_int_equal(take(&model.b, 40), TIDE_MEMORY_GRANTED);
    assert_false(model.b.canceled);
}

static void test_memory_budget__a_hopeless_request_cancels_nobody(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 100), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.rule, 400), TIDE_MEMORY_TOO_LARGE);
    assert_false(model.a.canceled);
}

static void test_memory_budget__small_queries_and_then_rules_are_refused_last(void **state)
{
    (void)state;
    assert_int_equal(take(&model.rule, 250), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.a, 40), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.rule, 30), TIDE_MEMORY_GRANTED);
    assert_true(model.a.canceled);
    give_back(&model.a, 40);
    assert_int_equal(take(&model.rule, 46), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.b, 3), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.b, 3), TIDE_MEMORY_EXHAUSTED);
    assert_int_equal(take(&model.rule, 15), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.rule, 15), TIDE_MEMORY_TOO_LARGE);
}

static void test_memory_budget__memory_without_a_reservation_counts(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 20), TIDE_MEMORY_GRANTED);
    model.touched += 290 * MIB;
    await_measurement();
    tide_memory_poll(&model.b.consumer);
    assert_true(model.a.canceled);
    assert_false(model.b.canceled);
    /* The growth goes on, so the query that reserves nothing may be its cause. */
    model.touched += 50 * MIB;
    await_measurement();
    tide_memory_poll(&model.b.consumer);
    assert_int_equal(tide_memory_verdict(&model.b.consumer), TIDE_MEMORY_EXHAUSTED);
}

static void test_memory_budget__queries_never_count_against_writes(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 290), TIDE_MEMORY_GRANTED);
    tide_memory_budget_tick(0);
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 600 * MIB);
    give_back(&model.a, 100);
    tide_memory_budget_tick(0);
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 600 * MIB);
    /* Heads that grow displace the query. */
    model.heads += 150 * MIB;
    tide_memory_budget_tick(0);
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 750 * MIB);
    assert_true(model.a.canceled);
}

/* Allocates 20 MiB, and counts a failure. Implements tide_thread_loop_fn. */
static bool allocate(void *failures, size_t index)
{
    void *memory = tide_mem_alloc(20 * MIB);

    (void)index;
    atomic_fetch_add((atomic_int *)failures, memory == NULL);
    tide_mem_free(memory);
    return true;
}

static void test_memory_budget__a_query_cannot_allocate_the_last_memory(void **state)
{
    atomic_int failures = 0;
    struct tide_thread_pool *pool = &tide_thread_pool_default;

    (void)state;
    model.heads = 940 * MIB;
    tide_thread_parallel_for(pool, 1, allocate, &failures);
    tide_memory_work_for(&model.a.consumer);
    tide_mem_nofail(true);
    tide_thread_parallel_for(pool, 1, allocate, &failures);
    tide_mem_nofail(false);
    assert_int_equal(failures, 0);
    tide_thread_parallel_for(pool, 1, allocate, &failures);
    tide_memory_work_for(NULL);
    assert_int_equal(failures, 1);
    assert_int_equal(tide_memory_verdict(&model.a.consumer), TIDE_MEMORY_TOO_LARGE);

    /* The second index runs on a helper. */
    tide_memory_work_for(&model.b.consumer);
    tide_thread_parallel_for(pool, 2, allocate, &failures);
    tide_memory_work_for(NULL);
    assert_int_equal(failures, 3);
}

static void test_memory_budget__regular_expressions_reserve_their_automata(void **state)
{
    struct tide_regex *regexes[1000];
    size_t count = 0;

    (void)state;
    tide_memory_work_for(&model.a.consumer);
    while (count < 1000 && tide_regex_new(TIDE_SLICE("a+b"), &regexes[count], NULL) == TIDE_OK)
        count++;
    assert_in_range(count, 290, 320);
    assert_int_equal(tide_memory_verdict(&model.a.consumer), TIDE_MEMORY_TOO_LARGE);
    tide_memory_work_for(&model.b.consumer);
    tide_regex_free(regexes[--count]); /* This one has outlived its query. */
    for (size_t i = count; i < 1000; i++)
        assert_int_equal(tide_regex_restore(TIDE_SLICE("a+b"), &regexes[i], NULL), TIDE_OK);
    for (size_t i = count; i < 1000; i++)
        tide_regex_free(regexes[i]);
    tide_memory_work_for(&model.a.consumer);
    while (count > 0)
        tide_regex_free(regexes[--count]);
    tide_memory_work_for(NULL);
    assert_int_equal(tide_memory_budget_stats().reserved_bytes, MIB);
}

static void test_memory_budget__a_compaction_displaces_caches_but_no_query(void **state)
{
    (void)state;
    model.cached = 100 * MIB;
    assert_int_equal(take(&model.a, 180), TIDE_MEMORY_GRANTED);
    tide_memory_budget_tick(0);
    assert_in_range(tide_memory_room(), 110 * MIB, 120 * MIB);
    assert_int_equal(take(&model.compaction, 100), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.compaction, 50), TIDE_MEMORY_EXHAUSTED);
    assert_false(model.a.canceled);
    /* It does not wait for ever. */
    tide_memory_reserve_wait(&model.compaction.consumer, 50 * MIB, 10, NULL);
    assert_int_equal(tide_memory_budget_stats().work_bytes, 150 * MIB);
    assert_true(model.a.canceled);
}

static void test_memory_budget__one_flush_at_a_time_runs_without_room(void **state)
{
    (void)state;
    assert_int_equal(take(&model.flush, 50), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.checkpoint, 50), TIDE_MEMORY_GRANTED);
    give_back(&model.flush, 50);
    give_back(&model.checkpoint, 50);
    model.heads = 840 * MIB;
    assert_int_equal(take(&model.compaction, 10), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.a, 40), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.flush, 70), TIDE_MEMORY_GRANTED);
    assert_true(model.a.canceled);
    give_back(&model.a, 40);
    assert_int_equal(take(&model.checkpoint, 70), TIDE_MEMORY_EXHAUSTED);
    model.touched -= 70 * MIB;
    tide_memory_release(&model.flush.consumer, model.flush.consumer.bytes);
    assert_int_equal(take(&model.checkpoint, 70), TIDE_MEMORY_GRANTED);
}

static void test_memory_budget__the_estimate_of_a_flush_leaves_room_for_small_queries(void **state)
{
    (void)state;
    assert_int_equal(tide_memory_reserve(&model.flush.consumer, 500 * MIB), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.a, 5), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.rule, 40), TIDE_MEMORY_GRANTED);
}

static void test_memory_budget__work_keeps_queries_and_heads_out_of_its_memory(void **state)
{
    (void)state;
    assert_int_equal(tide_memory_reserve(&model.flush.consumer, 200 * MIB), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.a, 150), TIDE_MEMORY_TOO_LARGE);
    model.touched += 200 * MIB;
    tide_memory_budget_tick(0);
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 800 * MIB);
    /* It does not count twice, as reserved and as measured. */
    assert_int_equal(take(&model.a, 90), TIDE_MEMORY_GRANTED);
}

static void test_memory_budget__writes_displace_queries_and_small_ones_go_on_longest(void **state)
{
    (void)state;
    assert_int_equal(take(&model.a, 280), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.write, 100), TIDE_MEMORY_GRANTED);
    assert_true(model.a.canceled);
    give_back(&model.a, 280);
    assert_int_equal(take(&model.write, 190), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.write, 20), TIDE_MEMORY_EXHAUSTED);
    assert_int_equal(tide_memory_reserve(&model.flush.consumer, 200 * MIB), TIDE_MEMORY_GRANTED);
    assert_int_equal(take(&model.write, 5), TIDE_MEMORY_GRANTED);
    model.heads += 80 * MIB;
    tide_memory_budget_tick(0);
    assert_int_equal(take(&model.write, 5), TIDE_MEMORY_EXHAUSTED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_memory_budget__a_query_gets_what_is_left),
        TEST(test_memory_budget__untouched_reservations_keep_their_room),
        TEST(test_memory_budget__caches_shrink_before_a_query_is_refused),
        TEST(test_memory_budget__caches_shrink_near_the_write_limit),
        TEST(test_memory_budget__free_pages_never_make_the_pressure_critical),
        TEST(test_memory_budget__the_largest_query_makes_room),
        TEST(test_memory_budget__a_hopeless_request_cancels_nobody),
        TEST(test_memory_budget__small_queries_and_then_rules_are_refused_last),
        TEST(test_memory_budget__memory_without_a_reservation_counts),
        TEST(test_memory_budget__queries_never_count_against_writes),
        TEST(test_memory_budget__a_query_cannot_allocate_the_last_memory),
        TEST(test_memory_budget__regular_expressions_reserve_their_automata),
        TEST(test_memory_budget__a_compaction_displaces_caches_but_no_query),
        TEST(test_memory_budget__one_flush_at_a_time_runs_without_room),
        TEST(test_memory_budget__the_estimate_of_a_flush_leaves_room_for_small_queries),
        TEST(test_memory_budget__work_keeps_queries_and_heads_out_of_its_memory),
        TEST(test_memory_budget__writes_displace_queries_and_small_ones_go_on_longest),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
