#include "support_spans.h"

#include "support_random.h"

#include "tide/base/mem.h"
#include "tide/base/waiter.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define START_NS INT64_C(1700000000000000000)

static struct tide_traces_decoder *decoder;
static struct span_model model;
static struct tide_buf push;

static int setup(void **state)
{
    (void)state;
    decoder = tide_traces_decoder_new();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_traces_decoder_free(decoder);
    span_model_deinit(&model);
    tide_buf_deinit(&push);
    return tide_test_mem_live() != 0;
}

static enum tide_err push_check(void)
{
    struct tide_push_summary summary;

    return tide_traces_push_check(decoder, tide_buf_view(&push), 0, &summary, NULL);
}

static enum tide_err model_encode(void)
{
    tide_buf_reset(&push);
    span_model_push(&model, 0, model.count, &push);
    return push_check();
}

static size_t push_open(void)
{
    struct tide_traces_push header;

    assert_int_equal(tide_traces_push_read(tide_buf_view(&push), &header, NULL), TIDE_OK);
    assert_int_equal(tide_traces_decoder_open(decoder, header.chunk, NULL), TIDE_OK);
    return header.table.fragment_count;
}

static struct tide_trace trace_get(size_t index, unsigned columns)
{
    struct tide_trace trace;

    assert_int_equal(tide_traces_decoder_trace(decoder, index, columns, &trace, NULL), TIDE_OK);
    return trace;
}

static void assert_push_has_model(void)
{
    size_t spans = 0;

    span_model_sort(&model);
    for (size_t i = push_open(); i-- > 0;) {
        const struct tide_trace trace = trace_get(i, TIDE_SPAN_COLUMNS_ALL);

        span_model_assert_trace(&model, &trace);
        spans += trace.span_count;
    }
    assert_int_equal(spans, model.count);
}

static void test_chunk__gives_back_sorted_traces_without_duplicates(void **state)
{
    (void)state;
    for (uint64_t round = 0, seed = 1; round < 60; round++) {
        span_model_fill(&model, &seed, 1 + random_below(&seed, round < 30 ? 10 : 1000),
                        1 + random_below(&seed, 50), START_NS, round % 2 == 0 ? 3 : 10000000000);
        assert_int_equal(model_encode(), TIDE_OK);
        assert_push_has_model();
        span_model_deinit(&model);
    }
}

static void test_chunk__keeps_extreme_times_and_colliding_ids(void **state)
{
    const struct tide_trace_id id = {0, 1};
    const struct tide_span extremes[] = {plain_span(0, 0, INT64_MAX), plain_span(1, INT64_MAX, 0)};

    (void)state;
    span_model_add(&model, id, &extremes[0]);
    span_model_add(&model, id, &extremes[1]);
    for (uint64_t i = 1; i < 100; i++) {
        /* The inverse of the encoder's multiplier gives all these ids one slot. */
        struct tide_span span = plain_span(i * UINT64_C(0xf1de83e19937733d), 5, 5);

        span.parent_id = (100 - i) * UINT64_C(0xf1de83e19937733d);
        span_model_add(&model, id, &span);
    }
    assert_int_equal(model_encode(), TIDE_OK);
    assert_push_has_model();
}

static void test_chunk__leaves_out_columns(void **state)
{
    uint64_t seed = 2;

    (void)state;
    span_model_fill(&model, &seed, 200, 1, START_NS, 10000000000);
    assert_int_equal(model_encode(), TIDE_OK);
    push_open();
    for (unsigned columns = 0; columns <= TIDE_SPAN_COLUMNS_ALL; columns++) {
        const struct tide_trace trace = trace_get(0, columns);
        unsigned seen = 0;

        for (const struct tide_span *s = trace.spans; s < trace.spans + trace.span_count; s++)
            seen |= (s->attributes.len > 0 ? TIDE_SPAN_COLUMN_ATTRIBUTES : 0u) |
                    (s->events.len > 0 ? TIDE_SPAN_COLUMN_EVENTS : 0u) |
                    (s->links.len > 0 ? TIDE_SPAN_COLUMN_LINKS : 0u) |
                    (s->flags + s->trace_state.len > 0 ? TIDE_SPAN_COLUMN_REST : 0u);
        assert_int_equal(seen, columns);
    }
}

static void test_chunk__stores_little_more_than_the_random_bits(void **state)
{
    uint64_t seed = 3, parent = 0;

    (void)state;
    for (uint64_t i = 0; i < 2000; i++) {
        struct tide_span span = plain_span(random_next(&seed), START_NS + (int64_t)i * 1000000,
                                           (int64_t)random_below(&seed, 256) * 1000);

        span.parent_id = i % 50 == 0 ? 0 : parent;
        span.name = TIDE_SLICE("GET /api/v1/orders");
        parent = span.id;
        span_model_add(&model, (struct tide_trace_id){7, 1 + i / 50}, &span);
    }
    assert_int_equal(model_encode(), TIDE_OK);
    /* Eight for the id, one for the duration, and a share of the trace id and of the starts. */
    assert_in_range(push.len, 9 * model.count, 11 * model.count);
}

static void test_match__agrees_with_the_spans(void **state)
{
    uint64_t seed = 4;
    size_t count, hits = 0;

    (void)state;
    span_model_fill(&model, &seed, 150, 40, START_NS, 10000000000);
    assert_int_equal(model_encode(), TIDE_OK);
    for (unsigned round = 0; round < 500; round++) {
        const struct tide_predicate *condition = random_condition(&model, &seed);
        bool matches[40], any, expects_any = false;

        count = push_open();
        assert_int_equal(tide_traces_decoder_match(decoder, condition, false, matches, &any, NULL),
                         TIDE_OK);
        for (size_t i = 0; i < count; i++) {
            const struct tide_trace trace = trace_get(i, TIDE_SPAN_COLUMNS_ALL);
            bool expected = false;

            for (size_t j = 0; j < trace.span_count; j++)
                expected |= tide_span_condition_holds(condition, &trace.spans[j]);
            assert_int_equal(matches[i], expected);
            expects_any |= expected;
        }
        assert_int_equal(any, expects_any);
        hits += any;
    }
    assert_in_range(hits, 100, 450);
}

static void test_match__ends_at_the_deadline(void **state)
{
    const struct tide_predicate condition = {.source = TIDE_SPAN_FIELD_ATTRIBUTE,
                                             .name = TIDE_SLICE("key")};
    const struct tide_span span = plain_span(1, START_NS, 9);
    struct tide_waiter outer;
    enum tide_err err;
    bool any;

    (void)state;
    span_model_add(&model, (struct tide_trace_id){3, 4}, &span);
    assert_int_equal(model_encode(), TIDE_OK);
    (void)push_open();
    outer = tide_waiter_set((struct tide_waiter){.deadline_mono_ms = 1});
    err = tide_traces_decoder_match(decoder, &condition, false, NULL, &any, NULL);
    (void)tide_waiter_set(outer);
    assert_int_equal(err, TIDE_ERR_TIMEOUT);
}

static void test_push__describes_its_spans(void **state)
{
    const struct tide_span early = plain_span(1, 5000000, 9), late = plain_span(2, 8999999, 9);
    const struct tide_trace_id id = {3, 4};
    struct tide_trace_fragment fragment;
    struct tide_push_summary summary;
    struct tide_traces_push header;

    (void)state;
    span_model_add(&model, id, &late);
    span_model_add(&model, id, &early);
    assert_int_equal(model_encode(), TIDE_OK);
    assert_int_equal(tide_traces_push_set_clock(&push, -5), TIDE_OK);
    assert_int_equal(tide_traces_push_check(NULL, tide_buf_view(&push), 0, &summary, NULL),
                     TIDE_OK);
    assert_true(tide_slice_eq(summary.tenant, TIDE_SLICE("team")));
    assert_true(summary.clock_ms == -5 && summary.min_ms == 5 && summary.max_ms == 8);
    assert_int_equal(summary.keys.first, tide_trace_id_key(id, 0));
    assert_int_equal(tide_traces_push_read(tide_buf_view(&push), &header, NULL), TIDE_OK);
    assert_int_equal(header.span_metrics.spans_remembered, 3);
    assert_true(tide_traces_table_next(&header.table, &fragment));
    assert_true(tide_trace_id_eq(fragment.id, id) && fragment.span_count == 2);
    assert_false(tide_traces_table_next(&header.table, &fragment));

    assert_int_equal(tide_traces_push_check(NULL, tide_buf_view(&push), 1, &summary, NULL),
                     TIDE_ERR_CORRUPT);
    push.ptr[0] += 9;
    assert_int_equal(push_check(), TIDE_ERR_NEWER);
}

static void test_check__rejects_invalid_spans(void **state)
{
    uint8_t *large = calloc(TIDE_SPAN_BYTES_MAX + 1, 1);
    struct tide_span spans[6];

    (void)state;
    for (size_t i = 0; i < 6; i++)
        spans[i] = plain_span(1, 5, 5);
    spans[0].attributes = TIDE_SLICE("\1k\77");
    spans[1].events = TIDE_SLICE("\13\0\0\0"); /* 6 ns before the start. */
    spans[2].links = TIDE_SLICE("short");
    spans[3].kind = 9;
    spans[4].duration_ns = INT64_MAX;
    spans[5].name = (struct tide_slice){large, TIDE_SPAN_BYTES_MAX + 1};
    for (size_t i = 0; i < 6; i++) {
        span_model_add(&model, (struct tide_trace_id){0, 1}, &spans[i]);
        assert_int_equal(model_encode(), TIDE_ERR_CORRUPT);
        span_model_deinit(&model);
    }
    free(large);
}

static void test_check__survives_each_damaged_byte(void **state)
{
    uint64_t seed = 5;

    (void)state;
    span_model_fill(&model, &seed, 20, 3, START_NS, 10000000000);
    assert_int_equal(model_encode(), TIDE_OK);
    for (size_t i = 0; i < push.len; i++)
        for (unsigned bit = 0; bit < 8; bit += 7) {
            push.ptr[i] ^= (uint8_t)(1u << bit);
            assert_int_not_equal(push_check(), TIDE_ERR_NO_MEMORY);
            push.ptr[i] ^= (uint8_t)(1u << bit);
        }
    while (push.len-- > 0)
        assert_int_equal(push_check(), TIDE_ERR_CORRUPT);
}

static enum tide_err round_trip(void)
{
    struct tide_traces_builder *builder = tide_traces_builder_new();
    struct tide_traces_encoder *encoder = tide_traces_encoder_new();
    enum tide_err err = builder == NULL || encoder == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    tide_buf_deinit(&push);
    for (size_t i = 0; err == TIDE_OK && i < model.count; i++)
        err = tide_traces_builder_add(builder, model.spans[i].trace, &model.spans[i].span);
    if (err == TIDE_OK)
        err = tide_traces_push_encode(TIDE_SLICE("team"), 0, 0,
                                      (struct tide_span_metrics_settings){0}, builder, encoder,
                                      &push);
    tide_traces_builder_free(builder);
    tide_traces_encoder_free(encoder);
    return err == TIDE_OK ? push_check() : err;
}

static void test_push__survives_each_failed_allocation(void **state)
{
    uint64_t seed = 6;

    (void)state;
    span_model_fill(&model, &seed, 30, 12, START_NS, 10000000000);
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = round_trip();
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
    }
    tide_test_mem_fail_in_arenas(false);
    assert_push_has_model();
}

/* The push is of format level 6, and cannot be written again. */
static void test_golden__push_is_read(void **state)
{
    const char *path = "test/golden/push.bin";
    uint64_t seed = 7;

    (void)state;
    span_model_fill(&model, &seed, 40, 4, START_NS, 10000000000);
    assert_int_equal(model_encode(), TIDE_OK);
    tide_buf_reset(&push);
    assert_int_equal(tide_file_read(path, 1 << 20, &push, NULL), TIDE_OK);
    assert_int_equal(push_check(), TIDE_OK);
    assert_push_has_model();
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_chunk__gives_back_sorted_traces_without_duplicates),
        TEST(test_chunk__keeps_extreme_times_and_colliding_ids),
        TEST(test_chunk__leaves_out_columns),
        TEST(test_chunk__stores_little_more_than_the_random_bits),
        TEST(test_match__agrees_with_the_spans),
        TEST(test_match__ends_at_the_deadline),
        TEST(test_push__describes_its_spans),
        TEST(test_check__rejects_invalid_spans),
        TEST(test_check__survives_each_damaged_byte),
        TEST(test_push__survives_each_failed_allocation),
        TEST(test_golden__push_is_read),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
