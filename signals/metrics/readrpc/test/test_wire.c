#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "wire_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include "store.pb-c.h"

#include <stdio.h>

/* ---- Requests ---- */

static void test_wire__requests_come_back(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_source_request source_request = {.kind = TIDE_REQUEST_LABELS,
                                                 .name = TIDE_SLICE("job")},
                               same;
    struct tide_matcher matcher;
    struct tide_buf bytes = {0};

    (void)state;
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_NRE, TIDE_SLICE("a"),
                                       TIDE_SLICE("x.*y"), arena, NULL),
                     TIDE_OK);
    source_request.select = (struct tide_select){.mint_ms = INT64_MIN,
                                                 .maxt_ms = INT64_MAX,
                                                 .limit = 9,
                                                 .matchers = &matcher,
                                                 .matcher_count = 1};
    assert_int_equal(tide__query_write(&source_request, &bytes), TIDE_OK);
    assert_int_equal(tide__query_read(tide_buf_view(&bytes), arena, &same, NULL), TIDE_OK);
    assert_int_equal(same.kind, TIDE_REQUEST_LABELS);
    assert_true(tide_slice_eq(same.name, TIDE_SLICE("job")));
    assert_true(same.select.mint_ms == INT64_MIN && same.select.maxt_ms == INT64_MAX);
    assert_int_equal(same.select.limit, 9);
    assert_int_equal(same.select.matchers[0].op, TIDE_MATCH_NRE);
    assert_false(tide_matcher_match(&same.select.matchers[0], TIDE_SLICE("x--y")));
    tide_matcher_release((struct tide_matcher *)(uintptr_t)&same.select.matchers[0]);
    tide_matcher_release(&matcher);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

static void test_wire__impossible_requests_are_refused(void **state)
{
    static const struct {
        unsigned kind, op;
        const char *pattern;
        enum tide_err err;
    } cases[] = {{TIDE_REQUEST_PAIRS, TIDE_MATCH_RE, "a.*b", TIDE_OK},
                 {TIDE_REQUEST_DELAYS + 1, 0, "", TIDE_ERR_UNSUPPORTED},
                 {UINT32_MAX, 0, "", TIDE_ERR_UNSUPPORTED},
                 {0, TIDE_MATCH_NRE + 1, "", TIDE_ERR_CORRUPT},
                 {0, UINT32_MAX, "", TIDE_ERR_CORRUPT},
                 {0, TIDE_MATCH_RE, "(", TIDE_ERR_INVALID}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        Series__Query request = SERIES__QUERY__INIT;
        Store__Matcher good = STORE__MATCHER__INIT, matcher = good, *matchers[] = {&good, &matcher};
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_buf bytes = {0};
        struct tide_source_request source_request;
        enum tide_err err;

        request.n_matchers = 2;
        request.matchers = matchers;
        request.kind = (Series__Query__Kind)cases[i].kind;
        good.op = STORE__MATCHER__OP__RE;
        good.value = tide_proto_bytes(TIDE_SLICE("x[ab]*c"));
        matcher.op = (Store__Matcher__Op)cases[i].op;
        matcher.value = tide_proto_bytes(tide_slice_str(cases[i].pattern));
        tide_proto_write(&request, &bytes);
        err = tide__query_read(tide_buf_view(&bytes), arena, &source_request, NULL);
        assert_int_equal(err, cases[i].err);
        for (size_t k = 0; err == TIDE_OK && k < 2; k++)
            tide_matcher_release(
                (struct tide_matcher *)(uintptr_t)&source_request.select.matchers[k]);
        tide_buf_deinit(&bytes);
        tide_arena_free(arena);
    }
}

/* ---- Responses ---- */

static void test_wire__responses_are_to_their_question(void **state)
{
    static const struct tide_label pairs[] = {
        {{(const uint8_t *)"a", 1}, {(const uint8_t *)"1", 1}},
        {{(const uint8_t *)"b", 1}, {NULL, 0}}};
    const union tide_source_response response = {
        .exemplar = {{pairs, 2}, {{pairs, 1}, -5, TIDE_STALE_BITS}}};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0};
    union tide_source_response same;
    struct tide_reader r;
    struct tide_slice message;
    Series__Result *found;
    enum tide_err err;

    (void)state;
    assert_int_equal(tide__read_response_write(TIDE_REQUEST_EXEMPLARS, &response, arena, &bytes),
                     TIDE_OK);
    r = tide_reader(tide_buf_view(&bytes));
    message = tide_get_bytes(&r);
    assert_int_equal(tide_get_end(&r), TIDE_OK);
    found = tide_proto_read(&series__result__descriptor, message, arena, &err);
    assert_non_null(found);
    assert_int_equal(tide__read_response_of(TIDE_REQUEST_EXEMPLARS, found, arena, &same), TIDE_OK);
    assert_true(tide_labels_eq(same.exemplar.series, response.exemplar.series));
    assert_true(tide_labels_eq(same.exemplar.exemplar.labels, response.exemplar.exemplar.labels));
    assert_true(same.exemplar.exemplar.ts_ms == -5);
    assert_true(same.exemplar.exemplar.bits == TIDE_STALE_BITS);
    for (unsigned kind = TIDE_REQUEST_SERIES; kind <= TIDE_REQUEST_DELAYS; kind++)
        assert_int_equal(tide__read_response_of((enum tide_request_kind)kind, found, arena, &same),
                         kind == TIDE_REQUEST_EXEMPLARS ? TIDE_OK : TIDE_ERR_CORRUPT);
    found->exemplar->n_labels--; /* A name without a value. */
    assert_int_equal(tide__read_response_of(TIDE_REQUEST_EXEMPLARS, found, arena, &same),
                     TIDE_ERR_CORRUPT);
    found->value_case =
        SERIES__RESULT__VALUE__NOT_SET; /* A part that this version does not know. */
    assert_int_equal(tide__read_response_of(TIDE_REQUEST_EXEMPLARS, found, arena, &same),
                     TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

/* ---- Label sets ---- */

static void test_wire__label_sets_come_back_in_parts(void **state)
{
    enum { COUNT = 500 };
    struct tide_labels_encoder *encoder = tide_labels_encoder_new();
    struct tide_label_table table = {0};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0};
    char text[32];

    (void)state;
    for (uint32_t i = 0; i < COUNT; i++) {
        struct tide_label pairs[] = {{.name = TIDE_SLICE("a")},
                                     {TIDE_SLICE("job"), TIDE_SLICE("one")}};

        snprintf(text, sizeof(text), "value %u", i % 300);
        pairs[0].value = tide_slice_str(text);
        assert_int_equal(tide_labels_encoder_add(encoder, (struct tide_labels){pairs, i % 2 + 1}),
                         TIDE_OK);
        if (i % 100 != 99)
            continue;
        bytes.len = 0;
        assert_int_equal(tide_labels_encoder_take(encoder, &bytes), TIDE_OK);
        if (i == 499) /* All texts are known by now. */
            assert_in_range(bytes.len, 1, 100 * 7);
        assert_int_equal(tide_label_table_add(&table, tide_buf_view(&bytes)), TIDE_OK);
    }
    assert_int_equal(table.series_count, COUNT);
    assert_int_equal(table.value_count, 301);
    for (uint32_t i = 0; i < COUNT; i++) {
        struct tide_labels labels;

        snprintf(text, sizeof(text), "value %u", i % 300);
        assert_int_equal(tide_label_table_get(&table, i, arena, &labels), TIDE_OK);
        assert_int_equal(labels.count, i % 2 + 1);
        assert_true(tide_slice_eq(labels.pairs[0].value, tide_slice_str(text)));
        assert_int_equal(tide_label_table_value(&table, i, TIDE_SLICE("job")).len,
                         i % 2 == 1 ? 3 : 0);
    }
    /* A number that no text has. */
    bytes.len = 0;
    tide_buf_add(&bytes, (const uint8_t[]){0, 0, 1, 1, 0, 0xff, 0x7f}, 7);
    assert_int_equal(tide_label_table_add(&table, tide_buf_view(&bytes)), TIDE_ERR_CORRUPT);
    tide_label_table_deinit(&table);
    tide_labels_encoder_free(encoder);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

/* ---- Samples ---- */

static void test_wire__shared_columns_stay_shared(void **state)
{
    static const int64_t times[] = {INT64_MIN, 0, 15000, 30000, INT64_MAX};
    static const int64_t own[] = {7};
    static const double values[] = {1, 1, 1, -0.0, 1};
    struct tide_series_samples series[] = {{.times_ms = times, .values = values, .count = 5},
                                           {.times_ms = own, .values = values, .count = 1},
                                           {.count = 0},
                                           {.times_ms = times, .values = values, .count = 5},
                                           {.times_ms = times, .values = values, .count = 4}};
    struct tide_batch batch = {.series = series, .count = 5};
    struct tide_series_samples same[5];
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__read_samples response;
    struct tide_buf bytes = {0};
    size_t done;

    (void)state;
    assert_int_equal(tide__read_batch_encode(42, &batch, &bytes, &done), TIDE_OK);
    assert_int_equal(done, 5);
    assert_int_equal(tide__read_samples_open(tide_buf_view(&bytes), &response), TIDE_OK);
    assert_int_equal(response.id, 42);
    assert_int_equal(response.series_count, 5);
    assert_int_equal(tide__read_samples_decode(&response, arena, same), TIDE_OK);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(same[i].count, series[i].count);
        if (series[i].count > 0) {
            assert_memory_equal(same[i].times_ms, series[i].times_ms, series[i].count * 8);
            assert_memory_equal(same[i].values, series[i].values, series[i].count * 8);
        }
    }
    assert_ptr_equal(same[0].times_ms, same[3].times_ms);
    assert_ptr_not_equal(same[0].times_ms, same[4].times_ms);
    for (size_t len = 1; len <= bytes.len; len++) {
        uint8_t *copy = tide_mem_alloc(len);
        enum tide_err err;

        memcpy(copy, bytes.ptr, len - 1);
        err = tide__read_samples_open((struct tide_slice){copy, len - 1}, &response);
        if (err == TIDE_OK)
            err = tide__read_samples_decode(&response, arena, same);
        assert_int_equal(err, TIDE_ERR_CORRUPT);
        tide_mem_free(copy);
    }
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

static void test_wire__a_batch_that_is_too_large_is_told_in_parts(void **state)
{
    const size_t count = tide_knobs.read_message_samples / 2 + 1;
    int64_t *times = tide_mem_array(count, sizeof(*times));
    double *values = tide_mem_array(count, sizeof(*values));
    struct tide_series_samples series[3];
    struct tide_batch batch = {.series = series, .count = 3};
    struct tide_buf bytes = {0};
    size_t done;

    (void)state;
    for (size_t i = 0; i < 3; i++)
        series[i] = (struct tide_series_samples){
            .times_ms = times, .values = values, .count = i == 2 ? 2 : count};
    assert_int_equal(tide__read_batch_encode(1, &batch, &bytes, &done), TIDE_OK);
    assert_int_equal(done, 1);
    assert_in_range(bytes.len, 1, count); /* All zeros: they are packed. */
    tide_buf_deinit(&bytes);
    tide_mem_free(times);
    tide_mem_free(values);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wire__requests_come_back),
        cmocka_unit_test(test_wire__impossible_requests_are_refused),
        cmocka_unit_test(test_wire__responses_are_to_their_question),
        cmocka_unit_test(test_wire__label_sets_come_back_in_parts),
        cmocka_unit_test(test_wire__shared_columns_stay_shared),
        cmocka_unit_test(test_wire__a_batch_that_is_too_large_is_told_in_parts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
