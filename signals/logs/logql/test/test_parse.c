/* Queries with the text that they are printed as, and queries that are refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"
#include "tide/logql/parse.h"

#include <stdio.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Returns what `print` makes of a query, or the message of its error. */
static const char *reprint(struct tide_slice text,
                           void (*print)(const struct tide_logql_expr *, struct tide_buf *))
{
    static char result[2048];
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag diag = {{0}};
    struct tide_buf out = {0};
    struct tide_logql query = {0};

    if (arena != NULL && tide_logql_parse(text, NULL, arena, &query, &diag) == TIDE_OK)
        print(query.root, &out);
    (void)snprintf(result, sizeof(result), "%.*s%s", (int)out.len,
                   out.len > 0 ? (char *)out.ptr : "", diag.text);
    tide_buf_deinit(&out);
    tide_logql_release(&query);
    tide_arena_free(arena);
    return result;
}

static const char *printed(const char *text)
{
    return reprint(tide_slice_str(text), tide_logql_print);
}

/* The second text is the printed one. NULL: the same. */
static const char *const accepted[][2] = {
    {"{a=`b\\`,c!=\"\\x41\\n\",größe=~\"e|f\" , g!~\"h.+i\"}",
     "{a=\"b\\\\\", c!=\"A\\n\", größe=~\"e|f\", g!~\"h.+i\"}"},
    {"(({a!=\"\"})) # one\n /* two */ // three", "{a!=\"\"}"},
    {"{rate=\"1\", ip=\"2\", bytes=\"3\"} | sum > 1", NULL},
    {"{a=\"b\"} |= \"x\" or ip(\"::1\") != \"y\" |~ \"z\" or \"w\" !~ \"v\" |> \"<_> a\" !> \"\"",
     NULL},
    {"{a=\"b\"} | json | logfmt | unpack | decolorize | regexp \"(?P<x>.)\" | pattern \"<y> <_>\"",
     NULL},
    {"{a=\"b\"} | JSON x, y=\"a.b[0][\\\"c d\\\"]\" | logfmt --keep-empty --strict z=\"z\"",
     "{a=\"b\"} | json x, y=\"a.b[0][\\\"c d\\\"]\" | logfmt --strict --keep-empty z"},
    {"{a=\"b\"} | line_format \"{{.x}}\" | label_format x=y, z=\"y\" | drop x, y!=\"1\" | keep "
     "z=~\"2\"",
     NULL},
    {"{a=\"b\"}|x=1,y>=-2.50 z<1h30m or w!=1KiB and(v=ip(`1.2.3.4`) or u==-5s)",
     "{a=\"b\"} | x == 1 and y >= -2.5 and z < 1h30m or w != 1KiB and (v=ip(\"1.2.3.4\") or u == "
     "-5s)"},
    {"{a=\"b\"} | x=\"1\" and (y=\"2\" and z > 0B) or (w > 1d or v > 1.5µs)", NULL},
    {"rate({a=\"b\"}[90s] offset 1d |= \"x\")", "rate({a=\"b\"} |= \"x\" [1m30s] offset 1d)"},
    {"rate(((({a=\"b\"} | json)[1m])))", "rate({a=\"b\"} | json [1m])"},
    {"rate(({a=\"b\"})[1m] offset -1m | unwrap x)", "rate({a=\"b\"} | unwrap x [1m] offset -60s)"},
    {"quantile_over_time(.5,{a=\"b\"}|unwrap bytes(bytes)|x=\"\"[1m] offset 1.5us)by()",
     "quantile_over_time(0.5, {a=\"b\"} | unwrap bytes(bytes) | x=\"\" [1m] offset 1500ns) by ()"},
    {"SUM(topk(2,vector(1e3))without(x,y))BY(z)",
     "sum by (z) (topk without (x, y) (2, vector(1000)))"},
    {"label_replace(sort_desc(approx_topk(1, vector(1))), \"a\", \"$1\", \"b\", \"(.*)\")", NULL},
    {"(vector(1)+2)*3-(4-vector(5))^(vector(6)^7)",
     "(vector(1) + 2) * 3 - (4 - vector(5)) ^ vector(6) ^ 7"},
    {"vector(1) or vector(2) unless vector(3) > bool on (a) group_left () vector(4)", NULL},
    {"vector(1)/ignoring()group_right(a)(vector(2)/vector(3))",
     "vector(1) / ignoring () group_right (a) (vector(2) / vector(3))"},
    {"1 + 2 * 3 ^ 2 ^ 0 - -1 % 5 + (2 > 1)", "9"},
    {"-2 ^ 2 + 0x1p4 + 1_0-0", "30"},
    {"vector(1) + 1 / 0 + 10 ^ 400 - -10 ^ 401", "vector(1) + (0 / 0) + (2 ^ 1024) - (-2 ^ 1025)"},
};

static void test_parse__prints_what_parses_to_the_same(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT(accepted); i++) {
        const char *expected = accepted[i][accepted[i][1] != NULL];

        assert_string_equal(printed(accepted[i][0]), expected);
        assert_string_equal(printed(expected), expected);
    }
}

static void test_parse__says_what_is_wrong_and_where(void **state)
{
    static const char *const refused[][2] = {
        {"", "line 1, col 1: syntax error: unexpected end of the query"},
        {"{ä=\"b\",\n ö=5}", "line 2, col 4: syntax error: unexpected NUMBER 5, expecting STRING"},
        {"{a=\"b\",}", "unexpected }, expecting IDENTIFIER"},
        {"{on=\"b\"}", "unexpected on"},
        {"{a='b'}", "unexpected character '"},
        {"{a=\"b}", "col 4: literal not terminated"},
        {"{a=\"\\d\"}", "invalid escape"},
        {"{a=\"\xff\"}", "invalid UTF-8"},
        {"{a=\"b\"} /* c", "comment not terminated"},
        {"{}", "at least one regexp or equality matcher"},
        {"rate({a=~\".*\", b!=\"c\"}[1m])", "col 6: queries require at least one"},
        {"{a=~\"(\"}", "col 5: error parsing regexp"},
        {"{a=\"b\"} |~ \"x\" or \"[\"", "col 19: error parsing regexp"},
        {"{a=\"b\"} |~ ip(\"::1\")", "ip: invalid operation"},
        {"{a=\"b\"} |= ip(\"1.2.3.4/33\")", "ip: invalid pattern"},
        {"{a=\"b\"} | x = ip(\"1.2.3.4-1.2.3.3\")", "ip: invalid pattern"},
        {"{a=\"b\"} | x == ip(\"::1\")", "unexpected ip"},
        {"{a=\"b\"} | x == \"1\"", "unexpected STRING"},
        {"{a=\"b\"} | x =~ 1", "unexpected NUMBER"},
        {"{a=\"b\"} | x > 1mb", "unexpected end of the query"},
        {"{a=\"b\"} | x > 0x10", "unable to parse literal as a float"},
        {"{a=\"b\"} |> \"<x> y\"", "named captures are not allowed"},
        {"{a=\"b\"} | pattern \"<x><y>\"", "consecutive capture"},
        {"{a=\"b\"} | pattern \"<x> <x>\"", "duplicate capture name 'x'"},
        {"{a=\"b\"} | pattern \"<_> <1>\"", "at least one capture"},
        {"{a=\"b\"} | regexp \"(x)\"", "at least one named capture"},
        {"{a=\"b\"} | regexp \"(?P<x>.)(?P<x>.)\"", "duplicate"},
        {"{a=\"b\"} | json x=\"y[\"", "cannot parse expression [y[]"},
        {"{a=\"b\"} | json x=\"y z\"", "cannot parse expression"},
        {"{a=\"b\"} | logfmt x=\"y.z\"", "cannot parse expression"},
        {"{a=\"b\"} | json --strict", "unexpected --strict"},
        {"{a=\"b\"} | line_format \"{{ humanize 1 }}\"", "not defined"},
        {"{a=\"b\"} | line_format \"{{ $labels }}\"", "undefined variable"},
        {"{a=\"b\"} | label_format x=y, x=z", "several values for the label 'x'"},
        {"{a=\"b\"} | label_format __error__=y", "cannot be formatted"},
        {"{a=\"b\"} | keep", "expecting IDENTIFIER"},
        {"{a=\"b\"} | unwrap x", "unexpected unwrap"},
        {"{a=\"b\"}[1m]", "unexpected RANGE [1m]"},
        {"rate({a=\"b\"})", "expecting RANGE"},
        {"rate({a=\"b\"}[1.5m])", "not a valid duration"},
        {"rate({a=\"b\"}[0s])", "longer than 0"},
        {"rate({a=\"b\"} | json [1m] | json)", "unexpected |"},
        {"rate(({a=\"b\"})[1m] | json)", "inside of the parentheses"},
        {"rate({a=\"b\"} | unwrap x | json [1m])", "unexpected json"},
        {"rate({a=\"b\"}[1m]) by (a)", "grouping not allowed for rate"},
        {"rate(1, {a=\"b\"}[1m])", "parameter not supported"},
        {"bytes_rate({a=\"b\"} | unwrap x [1m])", "invalid aggregation bytes_rate with unwrap"},
        {"rate_counter({a=\"b\"}[1m])", "without unwrap"},
        {"quantile_over_time({a=\"b\"} | unwrap x [1m])", "parameter required"},
        {"sum({a=\"b\"})", "unexpected log query"},
        {"sum by (a) (vector(1)) by (a)", "unexpected by"},
        {"topk(0, vector(1))", "invalid parameter"},
        {"topk(vector(1))", "parameter required"},
        {"sort(vector(1)) by (a)", "grouping not allowed"},
        {"label_replace(vector(1), \"a\", \"b\", \"c\", \"(\")", "error parsing regexp"},
        {"-vector(1)", "expecting NUMBER"},
        {"vector(1) or 1", "unexpected literal for right leg"},
        {"{a=\"b\"} + 1", "unexpected type for left leg"},
        {"vector(1) + group_left vector(1)", "unexpected group_left"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(refused); i++) {
        const char *message = printed(refused[i][0]);

        if (strncmp(message, "parse error at line ", 20) != 0 ||
            strstr(message, refused[i][1]) == NULL)
            fail_msg("%s\n  gives %s", refused[i][0], message);
    }
}

static void test_parse__refuses_what_is_too_large(void **state)
{
    /* The start, a part that is repeated, how often, and the message. */
    static const struct {
        const char *start, *part;
        size_t count;
        const char *message;
    } queries[] = {{"", "(", 100000, "nested deeper than 500"},
                   {"", "sum(", 100000, "nested deeper than 500"},
                   {"vector(1)", "+1", 501, "nested deeper than 500"},
                   {"{a=`b`}|", "(", 100000, "nested deeper than 500"},
                   {"{a=`b`}|", "x=1 ", 502, "nested deeper than 500"},
                   {"{a=`b`}", "|json", 1001, "more than 1000 stages"},
                   {"{a=`b`}|drop x", ",x", 1000, "more than 1000 arguments"},
                   {"sum by (x", ",x", 1000, "more than 1000 labels"},
                   {"{a=`b`}", "|~`x`", 251, "more than 250 regular expressions"},
                   {"1", "        ", 70000, "at most 524288"}};

    (void)state;
    for (size_t i = 0; i < COUNT(queries); i++) {
        struct tide_buf text = {0};

        tide_buf_str(&text, queries[i].start);
        for (size_t k = 0; k < queries[i].count; k++)
            tide_buf_str(&text, queries[i].part);
        assert_non_null(
            strstr(reprint(tide_buf_view(&text), tide_logql_print), queries[i].message));
        tide_buf_deinit(&text);
    }
}

static void test_parse__takes_only_log_queries_if_asked_to(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_logql query;

    (void)state;
    assert_int_equal(tide_logql_parse_log(TIDE_SLICE("{} | json"), TIDE_LOGQL_ANY_MATCHERS, NULL,
                                          arena, &query, NULL),
                     TIDE_OK);
    assert_int_equal(query.root->u.log.stage_count, 1);
    assert_int_equal(tide_logql_parse_log(TIDE_SLICE("{a=`b`} |~ `x`"), TIDE_LOGQL_NO_PIPELINE,
                                          NULL, arena, &query, NULL),
                     TIDE_ERR_INVALID);
    assert_int_equal(tide_logql_parse_log(TIDE_SLICE("vector(1)"), 0, NULL, arena, &query, NULL),
                     TIDE_ERR_INVALID);
    assert_null(query.root);
    tide_arena_free(arena);
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_format__splits_long_queries(void **state)
{
    static const char expected[] = "sum by (route) (\n"
                                   "  rate(\n"
                                   "    {app=\"checkout\", namespace=\"production\"}\n"
                                   "      |= \"connection refused by the peer\"\n"
                                   "      | json\n"
                                   "      | status >= 500 [5m]\n"
                                   "  )\n"
                                   ")\n"
                                   "/\n"
                                   "sum(rate({app=\"checkout\"}[5m]))";
    char one_line[sizeof(expected)];

    (void)state;
    (void)snprintf(one_line, sizeof(one_line), "%s", printed(expected));
    assert_null(strchr(one_line, '\n'));
    assert_string_equal(reprint(tide_slice_str(one_line), tide_logql_format), expected);
}

static void test_format__indents_at_most_twelve_levels(void **state)
{
    struct tide_buf text = {0};
    const char *result;

    (void)state;
    for (int i = 0; i < 81; i++)
        tide_buf_str(&text, i < 40 ? "sum(" : i == 40 ? "1" : ")");
    result = reprint(tide_buf_view(&text), tide_logql_format);
    assert_non_null(strstr(result, "\n                        sum("));
    assert_null(strstr(result, "                         "));
    tide_buf_deinit(&text);
}

static void test_parse__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (size_t i = 0; i < COUNT(accepted); i++)
        for (int nth = 1;; nth++) {
            tide_test_mem_fail_nth(nth);
            (void)printed(accepted[i][0]);
            if (!tide_test_mem_fired())
                break;
            assert_int_equal(tide_test_mem_live(), 0);
        }
    tide_test_mem_fail_in_arenas(false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_parse__prints_what_parses_to_the_same),
        cmocka_unit_test(test_parse__says_what_is_wrong_and_where),
        cmocka_unit_test(test_parse__refuses_what_is_too_large),
        cmocka_unit_test(test_parse__takes_only_log_queries_if_asked_to),
        cmocka_unit_test(test_format__splits_long_queries),
        cmocka_unit_test(test_format__indents_at_most_twelve_levels),
        cmocka_unit_test(test_parse__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
