/* The parser's messages, values, and traces of hostile shapes. The tests of traceengine compare the
 * evaluator with a plain one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"
#include "tide/traceql/evaluator.h"
#include "tide/traceql/parse.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static const struct tide_span_resource resource = {.service = {(const uint8_t *)"web", 3}};
static const struct tide_span_scope scope = {.version = {(const uint8_t *)"1.0", 3}};

/* Returns the message for a text, which is empty if it is valid. */
static const char *error_of(struct tide_slice text)
{
    static struct tide_diag diag;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_traceql query;
    enum tide_err err;

    diag.text[0] = '\0';
    err = tide_traceql_parse(text, NULL, arena, &query, &diag);
    assert_int_equal(err, diag.text[0] == '\0' ? TIDE_OK : TIDE_ERR_INVALID);
    tide_traceql_release(&query);
    tide_arena_free(arena);
    return diag.text;
}

/* Returns the number of spans that a query yields, or the negative error. */
static long spans_of(const char *text, const struct tide_trace *trace,
                     struct tide_query_limits *limits)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_traceql_evaluator *evaluator;
    struct tide_diag diag = {{0}};
    struct tide_traceql query;
    long count = 0;

    if (tide_traceql_parse(tide_slice_str(text), NULL, arena, &query, &diag) != TIDE_OK)
        fail_msg("%s: %s", text, diag.text);
    assert_int_equal(tide_traceql_evaluator_new(limits, &evaluator), TIDE_OK);
    tide_traceql_load(evaluator, trace);
    for (const struct tide_traceql_set *set = tide_traceql_evaluate(evaluator, query.root);
         set != NULL; set = set->next)
        count += (long)set->count;
    count -= (long)tide_traceql_evaluator_error(evaluator);
    tide_traceql_evaluator_free(evaluator);
    tide_traceql_release(&query);
    tide_arena_free(arena);
    return count;
}

static void test_parse__says_what_is_wrong_and_where(void **state)
{
    static const char *const cases[][2] = {
        {"", "line 1, col 1: unexpected end of the query, expecting {"},
        {"{ .é =\n `é` = }", "line 2, col 8: unexpected }, expecting a value"},
        {"{ http.method = 1 }", "col 3: unexpected http., expecting a value"},
        {"{ .a == 1 }", "col 6: unexpected ==, expecting an operator or }"},
        {"{ span. }", "col 8: the name of an attribute is missing"},
        {"{ span:rootName = `a` }", "unexpected span:rootName"},
        {"{ .\"a\\n\" }", "col 6: only \\\\ and \\\" are escapes"},
        {"{ name = \"a }", "col 10: the closing \" is missing"},
        {"{ name = \"\\d\" }", "invalid escape"},
        {"{} /* a", "col 4: the comment does not end"},
        {"{ name = `\xff` }", "not valid UTF-8"},
        {"{ duration > 5sec }", "5sec is no number or duration"},
        {"{ .a > 9223372036854775808 }", "is too large"},
        {"{ duration }", "col 3: a filter must be a boolean, not a duration"},
        {"{ status = `error` }", "col 10: = cannot be applied to a status and a string"},
        {"{ kind > client }", "> cannot be applied to a kind and a kind"},
        {"{ !name }", "! cannot be applied to a string"},
        {"{ kind = nil }", "cannot be nil"},
        {"{ .a =~ `(` }", "col 6: invalid regular expression"},
        {"{ .a =~ .b }", "no string literal is not supported"},
        {"{ parent.a = 1 }", "the scope parent is not supported"},
        {"{} + {}", "cannot be applied to span sets"},
        {"{} > 1", "col 6: expected span sets, not a number"},
        {"{} | count()", "col 6: an aggregate must be compared"},
        {"{} | count() > 1 && {}", "needs parentheses"},
        {"{} | sum(.a) / count() > 1", "calculating with aggregates is not supported"},
        {"{} | sum(.a) > count()", "with a number is supported"},
        {"{} | max(name) > 1", "must be a number"},
        {"{} | by(2)", "must use an attribute"},
        {"{} | select()", "expecting an attribute or an intrinsic"},
        {"coalesce()", "cannot begin with coalesce()"},
        {"{} | topk(1)", "this needs series"},
        {"{} | rate() | topk(0)", "must be at least 1"},
        {"{} | rate() | rate()", "expected span sets, not series"},
        {"{} | rate() * 2", "col 13: a pipeline needs parentheses"},
        {"({} | rate()) > ({} | rate())", "only with a number"},
        {"({} | rate()) * 1s", "calculating with durations"},
        {"({} | rate()) * (1 / 0)", "division by zero"},
        {"{} | quantile_over_time(duration, 99)", "a quantile from 0 to 1"},
        {"{} | sum_over_time(.a + 1)", "only an attribute or an intrinsic"},
        {"{} | compare({}) > 1", "the result of compare()"},
        {"{} with(1)", "the name of a hint"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++)
        if (strstr(error_of(tide_slice_str(cases[i][0])), cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], error_of(tide_slice_str(cases[i][0])));
}

static void test_parse__refuses_what_is_too_large(void **state)
{
    static const char *const cases[][3] = {
        {"", "(", "levels"},
        {"{", "!", "levels"},
        {"{", "1 ^ ", "levels"},
        {"{true", " && true", "levels"},
        {"{}", " | {}", "levels"},
        {"", "- ", "levels"},
        {"{true", " && .a =~ `a`", "too many"},
        {"{} | select(.a", ", .a", "more than 64 fields"},
        {"1", " + ({} | rate())", "more than 16 functions"},
        {"{}", "                                        ", "longer than"}};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        struct tide_buf text = {0};

        tide_buf_str(&text, cases[i][0]);
        for (int k = 0; k < 5000; k++)
            tide_buf_str(&text, cases[i][1]);
        assert_non_null(strstr(error_of(tide_buf_view(&text)), cases[i][2]));
        tide_buf_deinit(&text);
    }
}

static void test_evaluate__follows_the_rules_for_values(void **state)
{
    static const char *const holding[] = {
        "{ 1 + 2 * 3 = 7 && 10 - 2 - 3 = 5 && 2 ^ 3 ^ 2 = 512 && -2 ^ 2 = -4 && 12 / -3 * 2 = -8 }",
        "{ 7 / 2 = 3 && 7 / 2.0 = 3.5 && 7 % 4 = 3 && 1 / 0 = nil && .5 = 5e-1 }",
        "{ maxInt + 1 = minInt && minInt / -1 = minInt && minInt % -1 = 0 && maxInt - 1 != maxInt "
        "}",
        "{ 1h30m = 90m && 1.5s = 1500ms && 1d = 24h && 1µs = 1us && duration * 2 = 10 }",
        "{ !(true || true && false) && !(nil = nil) && !(.none != 1) && !(.none !~ `a`) }",
        "{ name = \"a\\tb\" && name =~ `a.b` && name !~ `a` && name < \"b\" }",
        "{ span:id = `AB` && span:id =~ `0{14}ab` && span:id != `x` && trace:id =~ `0{15}10{15}2` "
        "}",
        "{ .\"a b\".\"c\\\"\" = 1 && instrumentation:version = `1.0` && resource.service.name = "
        "`web` }",
        "{ link:traceID = `5` && link:spanID = `6` } // A comment.",
        "/* Another. */ { false } > {} || {} | { true } with(a = 1, b = `c`) with(sample = true)",
    };
    struct tide_span span = {.id = 0xab,
                             .duration_ns = 5,
                             .resource = &resource,
                             .scope = &scope,
                             .name = TIDE_SLICE("a\tb")};
    struct tide_buf attributes = {0}, links = {0};

    (void)state;
    tide_attribute_pack(&attributes, TIDE_SLICE("a b.c\""),
                        &(struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = 1});
    tide_span_link_pack(&links, &(struct tide_span_link){.trace_id = {0, 5}, .span_id = 6});
    span.attributes = tide_buf_view(&attributes);
    span.links = tide_buf_view(&links);
    for (size_t i = 0; i < COUNT(holding); i++)
        if (spans_of(holding[i],
                     &(struct tide_trace){.id = {1, 2}, .spans = &span, .span_count = 1},
                     &(struct tide_query_limits){0}) != 1)
            fail_msg("%s does not hold", holding[i]);
    tide_buf_deinit(&attributes);
    tide_buf_deinit(&links);
}

/* With a quadratic or recursive operator, this test would not end. */
static void test_evaluate__takes_large_traces_of_any_shape(void **state)
{
    enum { CHAIN, STAR, CYCLE, ONE_ID, SHAPES, N = 50000 };
    static const struct {
        const char *query;
        long counts[SHAPES];
    } cases[] = {{"{} &>> {}", {N, N, 0, N - 1}},
                 {"{} !~ {}", {N, 1, N, 2}},
                 {"by(span:id) | {} !< {}", {N, N, N, N - 1}}};
    struct tide_span *spans = tide_mem_array(N, sizeof(*spans));
    const struct tide_trace trace = {.id = {0, 1}, .spans = spans, .span_count = N};
    struct tide_query_limits limits = {0};

    (void)state;
    for (int shape = CHAIN; shape < SHAPES; shape++) {
        for (uint64_t i = 0; i < N; i++) {
            const uint64_t parents[SHAPES] = {i, i > 0, (i + 1) % N + 1, i != 1};

            spans[i] = (struct tide_span){.id = shape == ONE_ID ? 1 : i + 1,
                                          .parent_id = parents[shape],
                                          .start_ns = (int64_t)i,
                                          .resource = &resource,
                                          .scope = &scope};
        }
        for (size_t i = 0; i < COUNT(cases); i++)
            assert_int_equal(spans_of(cases[i].query, &trace, &limits), cases[i].counts[shape]);
    }
    limits.memory_bytes_max = 1u << 20;
    assert_int_equal(spans_of("{} >> {}", &trace, &limits), -(long)TIDE_ERR_LIMIT);
    assert_int_equal(limits.memory_bytes, 0);
    limits.memory_bytes_max = 0;
    limits.canceled = true;
    assert_int_equal(spans_of("{ duration = 0 }", &trace, &limits), -(long)TIDE_ERR_CANCELED);
    tide_mem_free(spans);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_parse__says_what_is_wrong_and_where),
        cmocka_unit_test(test_parse__refuses_what_is_too_large),
        cmocka_unit_test(test_evaluate__follows_the_rules_for_values),
        cmocka_unit_test(test_evaluate__takes_large_traces_of_any_shape),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
