#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/formats/exposition.h"
#include "tide/formats/text_labels.h"

/* Writes the labels of a series, or what is wrong with them. */
static void put_labels(struct tide_slice text, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_label pairs[3];
    const char *why = NULL;
    size_t count;

    if (tide_exposition_labels(TIDE_EXPOSITION_LENIENT, text, arena, pairs, 3, &count, &why) ==
        TIDE_OK)
        why = tide_text_series_validate(pairs, &count, &tide_write_limits_default);
    if (why == NULL)
        tide_labels_print((struct tide_labels){pairs, count}, out);
    else
        tide_buf_printf(out, "<%s>", why);
    tide_arena_free(arena);
}

/* Writes all items of a body, one a line. */
static void read_all(const char *body, struct tide_buf *out)
{
    struct tide_exposition in = {.rest = tide_slice_str(body)};
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err;

    while ((err = tide_exposition_next(&in, &item, &why)) != TIDE_END) {
        if (err != TIDE_OK) {
            tide_buf_printf(out, "line %u: %s\n", in.line, why);
            continue;
        }
        if (item.is_metadata) {
            tide_buf_printf(
                out, "%.*s is a %s, %.*s, %.*s\n", TIDE_SLICE_ARGS(item.metadata.metric),
                tide_metric_kind_text(item.metadata.kind), TIDE_SLICE_ARGS(item.metadata.help),
                TIDE_SLICE_ARGS(item.metadata.unit));
            continue;
        }
        put_labels(item.series, out);
        tide_buf_printf(out, " %g", tide_value(item.bits));
        if (item.has_time)
            tide_buf_printf(out, " @%lld", (long long)item.ts_ms);
        if (item.exemplar.len > 0)
            tide_buf_printf(out, " # %.*s %g", TIDE_SLICE_ARGS(item.exemplar),
                            tide_value(item.exemplar_bits));
        if (item.exemplar_has_time)
            tide_buf_printf(out, " @%lld", (long long)item.exemplar_ts_ms);
        tide_buf_byte(out, '\n');
    }
    tide_buf_deinit(&in.help);
    tide_buf_byte(out, '\0');
}

static void expect(const char *body, const char *wanted)
{
    struct tide_buf out = {0};

    read_all(body, &out);
    assert_string_equal((const char *)out.ptr, wanted);
    tide_buf_deinit(&out);
}

static void test_exposition__samples(void **state)
{
    (void)state;
    expect("up 1\r\n\n  up\t2  1700000000123 \nx{} NaN\n", "up 1\nup 2 @1700000000123\nx nan\n");
    expect("x {b=\"2\", a = \"1\",} +Inf", "x{a=\"1\", b=\"2\"} inf\n");
    expect("x{a=\"}\\\"\\\\\\n\\t\"} 0x", "line 1: the value is not a number of type float64\n");
    expect("x -1e400\nx -Infinity\nx 1e-400",
           "line 1: the value is not a number of type float64\nx -inf\nx 0\n");
    expect("\xef\xbb\xbfup 1", "up 1\n");
    expect("\xff\xfeu", "line 1: the text is in UTF-16: save it as UTF-8\n");
    expect("\xef\xbb\xbf# TYPE up gauge\nup 1", "up is a gauge, , \nup 1\n");
    expect("x{a=\"}\\\"\\\\\\n\\t\"} 1", "x{a=\"}\\\"\\\\\\n\\\\t\"} 1\n");
    expect("{\"a.b\", \"c d\"=\"e\", f=\"\"} 1", "{\"a.b\", \"c d\"=\"e\"} 1\n");
    expect("{a=\"b\", __name__=\"x\"} 1", "x{a=\"b\"} 1\n");
}

static void test_exposition__openmetrics(void **state)
{
    (void)state;
    expect("# TYPE h histogram\n# UNIT h seconds\n# HELP h A \\\"b\\\"\\n\\c\n"
           "h_bucket{le=\"1\"} 4 1700000000.5 # {trace=\"}x\"} 0.5 1700000000\n"
           "h_bucket{le=\"2\"} 5 # {trace=\"y\"} 2\n# EOF\n",
           "h is a histogram, A \"b\"\n\\c, seconds\n"
           "h_bucket{le=\"1\"} 4 @1700000000500 # {trace=\"}x\"} 0.5 @1700000000000\n"
           "h_bucket{le=\"2\"} 5 # {trace=\"y\"} 2\n");
}

static void test_exposition__metadata_belongs_to_families(void **state)
{
    (void)state;
    expect("# HELP a A.\n# HELP b B.\n# TYPE b untyped\n# a comment\nb 1\n#\n# TYPE c counter",
           "a is a unknown, A., \nb is a unknown, B., \nb 1\nc is a counter, , \n");
}

static void test_exposition__bad_lines_are_named(void **state)
{
    (void)state;
    expect("good 1\nbad\nx{a=\"b\" 1\nx 1 2 3\nx 1 y\nx 1 # 2\ngood 2\n",
           "good 1\nline 2: the value is missing\nline 3: the labels have no closing brace\n"
           "line 4: unexpected text after the timestamp\n"
           "line 5: the timestamp is not a number, or out of range\n"
           "line 6: the exemplar has no labels in braces\ngood 2\n");
    expect("a-b 1", "<the metric name is invalid> 1\n");
    expect("x{a=\"b\"c=\"d\"} 1", "<there is no comma between two labels> 1\n");
    expect("x{a=\"b\", c} 1", "<a label has no => 1\n");
    expect("x{a=b} 1", "<the value of a label is not quoted> 1\n");
    expect("x{1a=\"b\"} 1", "<the name of a label is invalid> 1\n");
    expect("x{a=\"b\", a=\"\"} 1", "<a label is repeated> 1\n");
    expect("{a=\"b\"} 1", "<the series has no metric name> 1\n");
    expect("x{a=\"1\", b=\"\\\"\\\"\"} 1\nx{a=\"1\", b=\"2\", c=\"3\"} 1",
           "x{a=\"1\", b=\"\\\"\\\"\"} 1\n<there are too many labels> 1\n");
    expect("x{a=\"\xff\"} 1", "<a label is not valid UTF-8> 1\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_exposition__samples),
        cmocka_unit_test(test_exposition__openmetrics),
        cmocka_unit_test(test_exposition__metadata_belongs_to_families),
        cmocka_unit_test(test_exposition__bad_lines_are_named),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
