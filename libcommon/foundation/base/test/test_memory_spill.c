/* Spilling in a model of a process of 1,000 MiB, whose write limit is 850 MiB. */
#include "tide/base/memory_spill.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MIB ((uint64_t)1 << 20)
/* An allocation of this size is counted at once. */
#define STEP_BYTES ((size_t)64 << 10)

static struct model {
    uint64_t heads, cached; /* Their sum is the resident memory. */
    uint64_t spilled;
    unsigned measurements, spilled_allocations, verifications;
    void *in_file; /* The last allocation from the file, until it is freed. */
    bool is_disk_full;
    struct tide_memory_cache cache;
} model;

static uint64_t measure(void)
{
    model.measurements++;
    return model.heads + model.cached;
}

static void purge(void)
{
}

static uint64_t cached_bytes(void *context)
{
    (void)context;
    return model.cached;
}

static void shrink(void *context, uint64_t bytes_max)
{
    (void)context;
    model.cached = bytes_max;
}

static void *file_allocate(size_t bytes, bool is_zeroed)
{
    if (model.is_disk_full)
        return NULL;
    model.spilled_allocations++;
    model.in_file = is_zeroed ? calloc(1, bytes) : malloc(bytes);
    return model.in_file;
}

static bool file_has(const void *memory)
{
    return memory == model.in_file;
}

static void file_free(void *memory)
{
    free(memory);
    model.in_file = NULL;
}

static void file_verify(void)
{
    model.verifications++;
}

static uint64_t file_bytes(void)
{
    return model.spilled;
}

static int setup(void **state)
{
    static const struct tide_spill_file file = {.allocate = file_allocate,
                                                .bytes = file_bytes,
                                                .has = file_has,
                                                .free = file_free,
                                                .verify = file_verify};

    (void)state;
    model = (struct model){.heads = 100 * MIB, .cache = {.bytes = cached_bytes, .shrink = shrink}};
    tide_memory_budget_set(&(struct tide_memory_budget_options){.capacity_bytes = 1000 * MIB,
                                                                .write_limit_bytes = 850 * MIB,
                                                                .measure = measure,
                                                                .purge = purge});
    tide_memory_cache_add(&model.cache);
    tide_memory_budget_tick(0);
    tide_memory_spill_to(&file);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_memory_spill_to(NULL);
    tide_memory_cache_remove(&model.cache);
    return 0;
}

/* Allocates and frees some memory, and returns whether it was in the file. */
static bool spills(size_t bytes)
{
    const unsigned before = model.spilled_allocations;
    void *memory = tide_mem_alloc(bytes);

    assert_non_null(memory);
    tide_mem_free(memory);
    return model.spilled_allocations > before;
}

/* Lets the heads grow without any tick, until they spill. */
static void grow_until_spilling(void)
{
    while (!spills(STEP_BYTES)) {
        model.heads += STEP_BYTES;
        assert_true(model.heads < 1000 * MIB);
    }
}

static void test_memory_spill__begins_at_the_write_limit_with_few_measurements(void **state)
{
    (void)state;
    grow_until_spilling();
    assert_in_range(model.heads, 849 * MIB, 850 * MIB);
    assert_in_range(model.measurements, 1, 100);
}

static void test_memory_spill__ends_when_the_spilled_memory_fits_too(void **state)
{
    (void)state;
    model.heads = 850 * MIB;
    tide_memory_budget_tick(0);
    assert_true(spills(1));

    model.heads = 300 * MIB;
    model.spilled = 600 * MIB;
    tide_memory_budget_tick(0);
    assert_true(spills(1));
    assert_int_equal(tide_memory_budget_stats().pinned_bytes, 900 * MIB);

    model.spilled = 500 * MIB;
    tide_memory_budget_tick(0);
    assert_false(spills(STEP_BYTES));
}

static void test_memory_spill__takes_what_is_too_large_for_the_room(void **state)
{
    (void)state;
    model.heads = 830 * MIB;
    assert_true(spills(10 * MIB));
    assert_false(spills(MIB));
}

static void test_memory_spill__does_not_wait_for_caches_to_shrink(void **state)
{
    (void)state;
    model.cached = 600 * MIB;
    tide_memory_budget_tick(0);
    grow_until_spilling();
    assert_in_range(model.heads + model.cached, 949 * MIB, 950 * MIB);
}

static void test_memory_spill__leaves_the_memory_of_caches_to_the_kernel(void **state)
{
    (void)state;
    tide_memory_spill_expect(2000 * MIB);
    model.heads = 200 * MIB;
    grow_until_spilling();
    model.cached = 400 * MIB;
    tide_memory_budget_tick(0);
    assert_in_range(model.cached, 99 * MIB, 100 * MIB);
}

static void test_memory_spill__begins_early_if_the_heads_will_not_fit(void **state)
{
    (void)state;
    tide_memory_spill_expect(860 * MIB);
    assert_false(tide_memory_spill_is_expected());
    tide_memory_spill_expect(1100 * MIB);
    grow_until_spilling();
    assert_in_range(model.heads, 199 * MIB, 200 * MIB);

    model.spilled = 900 * MIB;
    tide_memory_budget_tick(0);
    assert_false(tide_memory_spill_is_expected());
    assert_true(spills(1));
    model.spilled = 100 * MIB;
    tide_memory_budget_tick(0);
    assert_false(spills(STEP_BYTES));
}

static void test_memory_spill__takes_the_memory_of_queries_last(void **state)
{
    struct tide_memory_consumer rule;

    (void)state;
    tide_memory_consumer_begin(&rule, TIDE_MEMORY_RULE, NULL);
    (void)tide_memory_work_for(&rule);
    model.heads = 900 * MIB;
    tide_memory_budget_tick(0);
    assert_true(tide_memory_is_spilling());
    assert_false(spills(STEP_BYTES));
    grow_until_spilling();
    assert_in_range(model.heads, 949 * MIB, 950 * MIB);
    (void)tide_memory_work_for(NULL);
    tide_memory_consumer_end(&rule);
}

static void test_memory_spill__moves_memory_that_grows(void **state)
{
    char *text = tide_mem_alloc(sizeof("kept"));

    (void)state;
    assert_non_null(text);
    memcpy(text, "kept", sizeof("kept"));
    model.heads = 850 * MIB;
    tide_memory_budget_tick(0);
    text = tide_mem_realloc(text, STEP_BYTES);
    assert_int_equal(model.spilled_allocations, 1);
    assert_string_equal(text, "kept");

    model.heads = 100 * MIB;
    tide_memory_budget_tick(0);
    text = tide_mem_realloc(text, 2 * STEP_BYTES);
    assert_null(model.in_file);
    assert_string_equal(text, "kept");
    tide_mem_free(text);
}

static void test_memory_spill__does_not_begin_because_of_granted_work(void **state)
{
    struct tide_memory_consumer flush;

    (void)state;
    model.heads = 750 * MIB;
    tide_memory_budget_tick(0);
    tide_memory_consumer_begin(&flush, TIDE_MEMORY_FLUSH, NULL);
    assert_int_equal(tide_memory_reserve(&flush, 120 * MIB), TIDE_MEMORY_GRANTED);
    model.heads += 120 * MIB;
    tide_memory_budget_tick(0);
    assert_false(spills(STEP_BYTES));
    tide_memory_consumer_end(&flush);
}

static void test_memory_spill__is_verified_before_a_file_is_committed(void **state)
{
    char path[] = "/tmp/tidemark-test-spill-XXXXXX";

    (void)state;
    assert_int_equal(close(mkstemp(path)), 0);
    assert_int_equal(tide_file_save(path, TIDE_SLICE("a"), NULL), TIDE_OK);
    assert_int_equal(model.verifications, 0);
    grow_until_spilling();
    assert_null(model.in_file); /* The file has freed it. */
    model.heads = 100 * MIB;
    tide_memory_budget_tick(0);
    assert_int_equal(tide_file_save(path, TIDE_SLICE("b"), NULL), TIDE_OK);
    assert_int_equal(model.verifications, 1);
    assert_int_equal(unlink(path), 0);
}

static void test_memory_spill__fails_before_the_process_is_killed(void **state)
{
    (void)state;
    model.is_disk_full = true;
    model.heads = 960 * MIB;
    tide_memory_budget_tick(0);
    assert_false(spills(MIB));
    assert_null(tide_mem_alloc(20 * MIB));
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_memory_spill__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(begins_at_the_write_limit_with_few_measurements),
        TEST(ends_when_the_spilled_memory_fits_too),
        TEST(takes_what_is_too_large_for_the_room),
        TEST(does_not_wait_for_caches_to_shrink),
        TEST(leaves_the_memory_of_caches_to_the_kernel),
        TEST(begins_early_if_the_heads_will_not_fit),
        TEST(takes_the_memory_of_queries_last),
        TEST(moves_memory_that_grows),
        TEST(does_not_begin_because_of_granted_work),
        TEST(is_verified_before_a_file_is_committed),
        TEST(fails_before_the_process_is_killed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
