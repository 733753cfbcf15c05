/* The most memory that a merge allocates. The program is linked so that allocations come here. */
#include "support_world.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <malloc.h>
#include <stdio.h>

#define MEMORY_BYTES ((uint64_t)2 << 20)
#define BLOCKS 3u

static _Atomic int64_t allocated, peak;

static void *counted(void *memory)
{
    const int64_t bytes = (int64_t)malloc_usable_size(memory);
    const int64_t now = atomic_fetch_add(&allocated, bytes) + bytes;

    for (int64_t seen = peak; seen < now && !atomic_compare_exchange_weak(&peak, &seen, now);)
        ;
    return memory;
}

void *__real_malloc(size_t bytes);
void *__wrap_malloc(size_t bytes);
void *__real_calloc(size_t count, size_t bytes);
void *__wrap_calloc(size_t count, size_t bytes);
void *__real_realloc(void *memory, size_t bytes);
void *__wrap_realloc(void *memory, size_t bytes);
int __real_posix_memalign(void **out, size_t alignment, size_t bytes);
int __wrap_posix_memalign(void **out, size_t alignment, size_t bytes);
void __real_free(void *memory);
void __wrap_free(void *memory);

void *__wrap_malloc(size_t bytes)
{
    return counted(__real_malloc(bytes));
}

void *__wrap_calloc(size_t count, size_t bytes)
{
    return counted(__real_calloc(count, bytes));
}

void *__wrap_realloc(void *memory, size_t bytes)
{
    allocated -= (int64_t)malloc_usable_size(memory);
    return counted(__real_realloc(memory, bytes));
}

int __wrap_posix_memalign(void **out, size_t alignment, size_t bytes)
{
    const int error = __real_posix_memalign(out, alignment, bytes);

    if (error == 0)
        counted(*out);
    return error;
}

void __wrap_free(void *memory)
{
    allocated -= (int64_t)malloc_usable_size(memory);
    __real_free(memory);
}

/* Publishes block n. It has every BLOCKS-th series, each with `samples` of a second. */
static void bring(struct world *w, uint32_t n, uint32_t series, uint32_t samples)
{
    struct tide_block_builder *builder = world_builder(w, 0, 0);

    for (uint32_t i = n; i < series; i += BLOCKS) {
        char name[16], pod[16];
        const struct tide_label pairs[] = {
            {TIDE_SLICE("__name__"),
             {(const uint8_t *)name, (size_t)snprintf(name, sizeof(name), "m%06u", i / 100)}},
            {TIDE_SLICE("pod"),
             {(const uint8_t *)pod, (size_t)snprintf(pod, sizeof(pod), "pod-%02u", i % 100)}}};
        const struct tide_labels labels = {pairs, 2};

        assert_int_equal(
            tide_block_builder_series(
                builder, tide_labels_identity(TIDE_SLICE("team-a"), labels, SEED), labels, NULL),
            TIDE_OK);
        for (uint32_t first = 0; first < samples; first += 400) {
            int64_t times_ms[400];
            double values[400];
            struct tide_series_samples some = {.times_ms = times_ms, .values = values};

            for (; some.count < 400 && first + some.count < samples; some.count++) {
                times_ms[some.count] = START_MS + (int64_t)(first + some.count) * 1000;
                values[some.count] = i;
            }
            assert_int_equal(tide_block_builder_add(builder, &some, NULL), TIDE_OK);
        }
    }
    assert_true(world_publish(w, builder));
}

/* Returns the peak of a merge of BLOCKS blocks. */
static int64_t merge_peak(uint32_t series, uint32_t samples)
{
    struct world *w = world_new(1);
    int64_t before;

    for (uint32_t n = 0; n < BLOCKS; n++)
        bring(w, n, series, samples);
    tide_knobs.compaction_memory_bytes_max = MEMORY_BYTES;
    peak = before = allocated;
    world_merge_all(w);
    before = peak - before;
    tide_knobs = tide_knobs_default;
    assert_int_equal(w->shared->entry_count, 1);
    assert_int_equal(w->shared->entries[0].entry.series, series);
    assert_int_equal(w->shared->entries[0].entry.samples, (uint64_t)series * samples);
    world_free(w);
    print_message("%u series of %u samples: %lld bytes\n", series, samples, (long long)before);
    return before;
}

static void test_memory__stays_flat_with_ten_times_the_series(void **state)
{
    const int64_t few = merge_peak(20000, 1);

    (void)state;
    assert_in_range(merge_peak(200000, 1), 0, few + few / 2);
}

static void test_memory__stays_flat_with_ten_times_the_samples(void **state)
{
    const int64_t few = merge_peak(BLOCKS, 40000);

    (void)state;
    assert_in_range(merge_peak(BLOCKS, 400000), 0, few + few / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_memory__stays_flat_with_ten_times_the_series),
        cmocka_unit_test(test_memory__stays_flat_with_ten_times_the_samples),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
