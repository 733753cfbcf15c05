#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/formats/influx.h"
#include "tide/formats/text_labels.h"

static void put_labels(const struct tide_influx *in, struct tide_slice field, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_label pairs[4];
    const char *why = NULL;
    size_t count;

    if (tide_influx_labels(in->series, field, arena, pairs, 4, &count, &why) == TIDE_OK)
        why = tide_text_series_validate(pairs, &count, &tide_write_limits_default);
    if (why == NULL)
        tide_labels_print((struct tide_labels){pairs, count}, out);
    else
        tide_buf_printf(out, "<%s>", why);
    tide_arena_free(arena);
}

/* Compares the samples of a body, one a line, and the messages. */
static void expect(int64_t unit_ns, const char *body, const char *wanted)
{
    struct tide_influx in = {.rest = tide_slice_str(body), .unit_ns = unit_ns};
    struct tide_buf out = {0};
    const char *why = NULL;
    enum tide_err err;

    while ((err = tide_influx_next(&in, &why)) != TIDE_END) {
        if (err != TIDE_OK || in.invalid_count > 0)
            tide_buf_printf(&out, "line %u: %s\n", in.line, why);
        for (size_t i = 0; err == TIDE_OK && i < in.field_count; i++) {
            put_labels(&in, in.fields[i].name, &out);
            tide_buf_printf(&out, " %.17g", tide_value(in.fields[i].bits));
            if (in.has_time)
                tide_buf_printf(&out, " @%lld", (long long)in.ts_ms);
            tide_buf_byte(&out, '\n');
        }
    }
    tide_buf_byte(&out, '\0');
    assert_string_equal((const char *)out.ptr, wanted);
    tide_buf_deinit(&out);
    tide_influx_deinit(&in);
}

static void test_influx__fields_become_series(void **state)
{
    (void)state;
    expect(1,
           "cpu,host=a,cpu=0 idle=1.5,n=-2i,big=18446744073709551615u,on=t,off=FALSE,s=\"x, y\" "
           "1700000000123456789\r\n# comment\n\nmem free=1e3\n",
           "cpu_idle{cpu=\"0\", host=\"a\"} 1.5 @1700000000123\n"
           "cpu_n{cpu=\"0\", host=\"a\"} -2 @1700000000123\n"
           "cpu_big{cpu=\"0\", host=\"a\"} 1.8446744073709552e+19 @1700000000123\n"
           "cpu_on{cpu=\"0\", host=\"a\"} 1 @1700000000123\n"
           "cpu_off{cpu=\"0\", host=\"a\"} 0 @1700000000123\nmem_free 1000\n");
}

static void test_influx__escapes(void **state)
{
    (void)state;
    expect(1, "my\\ disk\\,1,pa\\=th=C:\\\\a\\ b,e= \"f\\ g\"=1 1",
           "{\"my disk,1_\\\"f g\\\"\", \"pa=th\"=\"C:\\\\\\\\a b\"} 1 @0\n");
    expect(1, "a s=\"x\\\"\ny z=1\n\",v=2i 5000000\nb v=3", "a_v 2 @5\nb_v 3\n");
}

static void test_influx__times_have_units(void **state)
{
    (void)state;
    expect(1000, "a v=1 1700000000123456", "a_v 1 @1700000000123\n");
    expect(1000000, "a v=1 1700000000123", "a_v 1 @1700000000123\n");
    expect(1000000000, "a v=1 -1700000000", "a_v 1 @-1700000000000\n");
    expect(INT64_C(3600000000000), "a v=1 2", "a_v 1 @7200000\n");
    expect(1, "a v=1 -1", "a_v 1 @-1\n");
    expect(1000000000, "a v=1 9223372036854775807",
           "line 1: the timestamp is not an integer, or out of range\n");
}

static void test_influx__bad_lines_are_named(void **state)
{
    (void)state;
    expect(1,
           "a v=1\na\na v\na v=\na v=x\na v=1.5i\na v=1 1.5\na v=\"x\na v=\"x\"y\na =1\na v=1,\n"
           "a v=inf7u\na v=2\n",
           "a_v 1\nline 2: there are no fields\nline 3: a field has no name, or no =\n"
           "line 4: a field value is not a float64, a boolean or a quoted string\n"
           "line 5: a field value is not a float64, a boolean or a quoted string\n"
           "line 6: a field value is not a float64, a boolean or a quoted string\n"
           "line 7: the timestamp is not an integer, or out of range\n"
           "line 8: unexpected text after a field value\n"
           "line 9: unexpected text after a field value\n"
           "line 10: a field has no name, or no =\nline 11: a field has no name, or no =\n"
           "line 12: a field value is not a float64, a boolean or a quoted string\na_v 2\n");
    expect(1, "\xef\xbb\xbfm v=1\nm v=1e400",
           "m_v 1\nline 2: a field value is not a float64, a boolean or a quoted string\n");
    expect(1, "a,b v=1\n,b=c v=1\na,b=1,b=2 v=1\na,b= v=1",
           "<a tag has no name, or no => 1\n<there is no measurement> 1\n<a label is repeated> 1\n"
           "a_v 1\n");
    expect(1, "a,b=1,c=2,d=3 v=1\na,b=1,c=2,d=3,e=4 v=1",
           "a_v{b=\"1\", c=\"2\", d=\"3\"} 1\n<there are too many labels> 1\n");
}

static void test_influx__a_bad_value_costs_only_its_field(void **state)
{
    (void)state;
    expect(1, "a u=1,v=None,w=1e400,x=,y=2i 5000000\nb v=3",
           "line 1: a field value is not a float64, a boolean or a quoted string\na_u 1 @5\na_y 2 "
           "@5\nb_v 3\n");
}

/* From each of these lines, a chain of texts leads to the end of the body. */
static void test_influx__open_texts_are_not_read_again_for_each_line(void **state)
{
    struct tide_buf body = {0};
    struct tide_influx in = {.unit_ns = 1};
    const char *why;

    (void)state;
    for (int i = 0; i < 1000; i++)
        tide_buf_str(&body, "m x=1\",y=z,g=\"\n");
    tide_buf_str(&body, "m v=2,s=\"text\"\nm v=3\n");
    in.rest = tide_buf_view(&body);
    for (uint32_t line = 1; line <= 1000; line++) {
        assert_int_equal(tide_influx_next(&in, &why), TIDE_ERR_INVALID);
        assert_int_equal(in.line, line);
        if (line > 16) /* Only its own three fields were read. */
            assert_int_equal(in.invalid_count, 3);
    }
    for (int value = 2; value <= 3; value++) {
        assert_int_equal(tide_influx_next(&in, &why), TIDE_OK);
        assert_int_equal(in.fields[0].bits, tide_value_bits(value));
    }
    assert_int_equal(tide_influx_next(&in, &why), TIDE_END);
    tide_influx_deinit(&in);
    tide_buf_deinit(&body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_influx__fields_become_series),
        cmocka_unit_test(test_influx__escapes),
        cmocka_unit_test(test_influx__times_have_units),
        cmocka_unit_test(test_influx__bad_lines_are_named),
        cmocka_unit_test(test_influx__a_bad_value_costs_only_its_field),
        cmocka_unit_test(test_influx__open_texts_are_not_read_again_for_each_line),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
