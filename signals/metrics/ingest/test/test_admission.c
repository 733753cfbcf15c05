/* Which new series of a push count as a backfill. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "ingest_private.h"

#include "tide/signal/admission_ops.h"

#define SERIES 3u
#define BACKFILL_MS 1000

/* Describes a push with one sample for each series, and checks the kinds of its series. */
static void check_kinds(const int64_t times_ms[SERIES],
                        const enum tide_candidate_kind kinds[SERIES])
{
    const struct tide_label name = {TIDE_SLICE("__name__"), TIDE_SLICE("m")};
    struct tide_admission admission = {.arena = tide_arena_new(0), .backfill_ms = BACKFILL_MS};
    struct tide_push_builder builder = {};
    struct tide_buf push = {0};

    for (uint32_t i = 0; i < SERIES; i++) {
        const uint32_t ref = tide_push_add_series(&builder, (struct tide_hash128){i + 1, i + 1},
                                                  (struct tide_labels){&name, 1});

        tide_push_add_sample(&builder, ref | TIDE_PUSH_NEW, times_ms[i], 0);
    }
    assert_int_equal(tide_push_encode(&builder, TIDE_SLICE("a"), BACKFILL_MS, &push), TIDE_OK);
    admission.push = tide_buf_view(&push);
    assert_int_equal(tide__admission_ops.describe(NULL, &admission), TIDE_OK);
    for (uint32_t i = 0; i < SERIES; i++)
        assert_int_equal(admission.series[i].kind, kinds[i]);
    tide_arena_free(admission.arena);
    tide_buf_deinit(&push);
    tide_push_builder_deinit(&builder);
}

static void test_admission__old_series_are_a_backfill_only_among_mostly_old_samples(void **unused)
{
    (void)unused;
    check_kinds((int64_t[]){1, 1, BACKFILL_MS},
                (enum tide_candidate_kind[]){TIDE_CANDIDATE_BACKFILL, TIDE_CANDIDATE_BACKFILL,
                                             TIDE_CANDIDATE_NEW});
    check_kinds(
        (int64_t[]){1, BACKFILL_MS, BACKFILL_MS},
        (enum tide_candidate_kind[]){TIDE_CANDIDATE_NEW, TIDE_CANDIDATE_NEW, TIDE_CANDIDATE_NEW});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_admission__old_series_are_a_backfill_only_among_mostly_old_samples),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
