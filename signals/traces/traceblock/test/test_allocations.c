/* Pushes are partitioned by time while memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sources_private.h"
#include "support_allocations.h"
#include "support_spans.h"

/* So many that partitioning pays. */
#define RANGES 5u
#define RANGE_NS 1000
#define SPANS 100u

static enum tide_err partition(void *push, uint64_t *digest)
{
    struct tide__sources sources = {.pushes = push, .count = 1};
    struct tide__time_range ranges[RANGES];
    enum tide_err err = tide__sources_open(&sources, 1u << 20);

    for (int64_t i = 0; i < RANGES; i++)
        ranges[i] = (struct tide__time_range){i * RANGE_NS, (i + 1) * RANGE_NS - 1};
    if (err == TIDE_OK)
        err = tide__sources_partition(&sources, ranges, RANGES);
    assert_int_equal(sources.count, err == TIDE_OK ? RANGES : 1);
    for (size_t i = 0; err == TIDE_OK && i < RANGES; i++) {
        struct tide_traces_table table;

        assert_true(tide_traces_table_open(sources.pushes[i].table, &table));
        assert_int_equal(table.span_count, SPANS / RANGES);
        assert_true(table.min_ns >= ranges[i].min_ns && table.max_ns <= ranges[i].max_ns);
        digest_add(digest, sources.pushes[i].columns.ptr, sources.pushes[i].columns.len);
    }
    tide__sources_close(&sources);
    return err;
}

static void test_partition__survives_each_failed_allocation(void **state)
{
    struct span_model model = {.count = 0};
    struct tide_traces_push push;
    struct tide_buf bytes = {0};

    (void)state;
    for (uint64_t i = 0; i < SPANS; i++) {
        const struct tide_span span =
            plain_span(1 + i, (int64_t)(i * RANGES * RANGE_NS / SPANS), 5);

        span_model_add(&model, (struct tide_trace_id){1, 1 + i / 10}, &span);
    }
    span_model_push(&model, 0, model.count, &bytes);
    assert_int_equal(tide_traces_push_read(tide_buf_view(&bytes), &push, NULL), TIDE_OK);
    fail_each_allocation(partition, &push.chunk);
    tide_buf_deinit(&bytes);
    span_model_deinit(&model);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_partition__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
