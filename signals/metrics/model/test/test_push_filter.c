/* A filtered push has the same bytes as one that never had the omitted series. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_labels.h"
#include "support_random.h"
#include "tide/model/push_filter.h"

#define SERIES 4u
#define ITEMS 12

static void add_item(struct tide_push_builder *builder, uint32_t ref, uint64_t bits)
{
    const int64_t ts_ms = (int64_t)(bits >> 40);
    const bool is_histogram = bits % 3 == 1, has_start = (bits >> 8) % 2 == 0;

    if (bits % 3 == 2) {
        tide_push_add_exemplar(builder, ref, &(struct tide_exemplar){.ts_ms = ts_ms, .bits = bits});
        return;
    }
    if (is_histogram)
        tide_push_add_histogram(builder, ref, ts_ms,
                                &(struct tide_histogram){.sum = (double)ts_ms});
    else
        tide_push_add_sample(builder, ref, ts_ms, bits);
    if (has_start)
        (is_histogram ? tide_push_histogram_start : tide_push_start)(builder, ts_ms + 1);
}

/* Encodes the push of a seed with the series whose bit is set in `kept`, and gets their places. */
static void encode(uint64_t seed, unsigned kept, uint32_t places[SERIES], struct tide_buf *out)
{
    static const char *const names[SERIES] = {"a", "b", "c", "d"}, *const replicas[] = {"", "x",
                                                                                        "y"};
    struct tide_push_builder builder = {.scraped = seed % 2 == 0};
    const bool has_replicas = seed % 3 == 1;

    for (uint32_t i = 0; i < SERIES; i++) {
        const struct tide_label name = label_of("__name__", names[i]);

        places[i] = (kept >> i & 1) == 0
                        ? TIDE_PUSH_NEW
                        : tide_push_add_series(&builder, (struct tide_hash128){i + 1, i + 1},
                                               (struct tide_labels){&name, 1});
    }
    for (int i = 0; i < ITEMS; i++) {
        /* The last choice stands for a series that has a reference. */
        const size_t series = random_below(&seed, SERIES + 1), replica = random_below(&seed, 3);
        const uint64_t bits = random_next(&seed);

        if (has_replicas)
            tide_push_ha_replica(&builder, TIDE_SLICE("c"), tide_slice_str(replicas[replica]));
        if (series == SERIES)
            add_item(&builder, 77, bits);
        else if (places[series] != TIDE_PUSH_NEW)
            add_item(&builder, places[series] | TIDE_PUSH_NEW, bits);
    }
    tide_push_add_metadata(&builder, &(struct tide_metadata){.metric = TIDE_SLICE("a")});
    assert_int_equal(tide_push_encode(&builder, TIDE_SLICE("t"), 5, out), TIDE_OK);
    tide_push_builder_deinit(&builder);
}

static void test_push_filter__equals_a_push_without_those_series(void **unused)
{
    (void)unused;
    for (uint64_t seed = 1; seed <= 60; seed++)
        for (unsigned kept = 0; kept < 1u << SERIES; kept++) {
            struct tide_arena *arena = tide_arena_new(0);
            struct tide_buf whole = {0}, expected = {0}, filtered = {0};
            struct tide_push push;
            uint32_t places[SERIES];

            encode(seed, ~0u, places, &whole);
            encode(seed, kept, places, &expected);
            assert_int_equal(tide_push_decode(tide_buf_view(&whole), arena, &push), TIDE_OK);
            assert_int_equal(tide_push_filter(&push, whole.ptr[0],
                                              (struct tide_push_omissions){.places = places},
                                              &filtered),
                             TIDE_OK);
            assert_int_equal(filtered.len, expected.len);
            assert_memory_equal(filtered.ptr, expected.ptr, expected.len);
            tide_buf_deinit(&whole);
            tide_buf_deinit(&expected);
            tide_buf_deinit(&filtered);
            tide_arena_free(arena);
        }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push_filter__equals_a_push_without_those_series),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
