/* Converted pages against the pages that they were made of. */
#include "samples_private.h"

#include "tide/base/mem.h"

#include "tide/base/file.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SAMPLES 1300u
#define SLICE_MS 300000

static uint64_t state = 7;

static uint64_t draw(void)
{
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

/* ---- Series of all kinds ---- */

enum kind {
    COUNTER,
    SLOW_COUNTER,
    FAST_COUNTER,
    RESETS,
    FALLS,
    GAUGE,
    NEGATIVE,
    CONSTANT,
    WITH_NAN,
    EXTREMES,
    DURATIONS,
    KINDS
};

static double next_value(enum kind kind, size_t i, double before)
{
    switch (kind) {
    case COUNTER:
        return before + (double)(draw() % 16);
    case SLOW_COUNTER:
        return before + (double)(draw() % 40 == 0);
    case FAST_COUNTER:
        return before + 0x1p40 + (double)(draw() % 1000);
    case RESETS:
        return draw() % 200 == 0 ? 0 : before + (double)(draw() % 3);
    case FALLS:
        return before - (double)(draw() % 9);
    case GAUGE:
        return (double)(draw() % 10000) / 100;
    case NEGATIVE:
        return -(double)(draw() % 1000) / 1000;
    case CONSTANT:
        return 42.5;
    case WITH_NAN:
        return draw() % 30 == 0 ? NAN : (double)(i % 7);
    case EXTREMES:
        return draw() % 2 == 0 ? -0x1p53 + 1 : 0x1p53 - 1;
    case DURATIONS:
    case KINDS:
        break;
    }
    return (double)draw() * 0x1p-64;
}

static struct tide_block *block_make(int64_t slice_ms)
{
    const struct tide_block_builder_options options = {
        .tenant = TIDE_SLICE("t"), .level = 1, .slice_ms = slice_ms};
    const char *path = "test_direct.tmp";
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_diag diag = {""};
    struct tide_block *block;
    struct tide_blob file;

    assert_int_equal(tide_block_builder_new(&options, path, &builder, &diag), TIDE_OK);
    for (unsigned kind = 0; kind < KINDS; kind++) {
        char name[] = {'a', (char)('a' + kind), '\0'};
        struct tide_label label = {TIDE_SLICE("__name__"), tide_slice_str(name)};
        const struct tide_labels labels = {&label, 1};
        int64_t times_ms[SAMPLES];
        double values[SAMPLES], v = 100;

        for (size_t i = 0; i < SAMPLES; i++) {
            times_ms[i] = (int64_t)i * 1000 + (kind % 2 == 0 ? 0 : (int64_t)(draw() % 900));
            values[i] = v = next_value((enum kind)kind, i, v);
        }
        assert_int_equal(
            tide_block_builder_series(builder, tide_labels_identity(TIDE_SLICE("t"), labels, kind),
                                      labels, &diag),
            TIDE_OK);
        assert_int_equal(tide_block_builder_add(builder,
                                                &(struct tide_series_samples){.times_ms = times_ms,
                                                                              .values = values,
                                                                              .count = SAMPLES},
                                                &diag),
                         TIDE_OK);
    }
    assert_int_equal(tide_block_builder_finish(builder, &info, &diag), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &file, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&file, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(unlink(path), 0);
    return block;
}

/* ---- Comparison ---- */

static void compare_picks(const struct tide__chunk *chunk, const uint64_t *bits)
{
    uint32_t places[TIDE_VALUES_MAX];
    double picked[TIDE_VALUES_MAX];
    struct tide_value_picks picks = {places, 0, 1000};

    for (uint32_t i = 0; i < chunk->count; i++)
        if (draw() % 4 == 0)
            places[picks.count++] = 1000 + i;
    tide__random_access_pick(chunk, &picks, picked);
    for (size_t i = 0; i < picks.count; i++)
        assert_memory_equal(&picked[i], &bits[places[i] - 1000], sizeof(*picked));
}

static bool rises(const uint64_t *bits, size_t count)
{
    double before = -INFINITY, v;

    for (size_t i = 0; i < count; i++, before = v) {
        memcpy(&v, &bits[i], sizeof(v));
        if (!(v >= before))
            return false;
    }
    return true;
}

/* Returns how many chunks were converted. */
static unsigned compare_pages(const struct tide__page *before, const struct tide__page *after)
{
    unsigned converted = 0;

    assert_int_equal(after->chunk_count, before->chunk_count);
    assert_memory_equal(after->columns, before->columns,
                        before->column_count * sizeof(*before->columns));
    for (uint32_t i = 0; i < before->chunk_count; i++) {
        const struct tide__chunk *chunk = &after->chunks[i];
        uint64_t a[TIDE_VALUES_MAX], b[TIDE_VALUES_MAX];
        size_t used;

        assert_int_equal(tide__floats_decode(&before->chunks[i], a, &used), TIDE_OK);
        assert_int_equal(tide__floats_decode(chunk, b, &used), TIDE_OK);
        assert_int_equal(used, chunk->bytes.len);
        assert_memory_equal(a, b, chunk->count * sizeof(*a));
        if (!chunk->is_random_access)
            continue;
        converted++;
        assert_int_equal(chunk->rises, rises(a, chunk->count));
        compare_picks(chunk, a);
    }
    return converted;
}

struct tally {
    struct tide_block *block;
    unsigned converted, chunks;
};

static enum tide_err page_check(void *context, const struct tide_block_page *entry)
{
    const struct tide_extent extent = {entry->offset, entry->stored_bytes};
    struct tally *tally = context;
    struct tide__page *page, *once, *twice;
    struct tide_cached_page *cached;

    assert_int_equal(
        tide_page_load(&tally->block->file, &tide__sample_page_type, extent, &cached, NULL),
        TIDE_OK);
    page = (struct tide__page *)cached;
    assert_int_equal(tide__page_convert(page, &once), TIDE_OK);
    assert_int_equal(tide__page_convert(once, &twice), TIDE_OK);
    tally->converted += compare_pages(page, once);
    (void)compare_pages(page, twice);
    tally->chunks += page->chunk_count;
    /* Even pages that consist of counters only must not take much more memory. */
    assert_in_range(once->base.memory_bytes, 1, 3 * page->base.memory_bytes);
    tide_page_unref(cached);
    tide_mem_free(once);
    tide_mem_free(twice);
    return TIDE_OK;
}

static void test_random_access__converted_pages_have_the_same_samples(void **unused)
{
    static const int64_t slices_ms[] = {SLICE_MS, 5000}; /* Long chunks, and plain ones. */

    (void)unused;
    for (size_t i = 0; i < 2; i++) {
        struct tally tally = {.block = block_make(slices_ms[i])};

        assert_int_equal(tide_block_pages(tally.block, page_check, &tally, NULL), TIDE_OK);
        assert_in_range(tally.converted, tally.chunks / 2, tally.chunks - 1);
        tide_block_unref(tally.block);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_access__converted_pages_have_the_same_samples),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
