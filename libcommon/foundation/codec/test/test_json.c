#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <math.h>

#include "tide/base/mem.h"
#include "tide/codec/json.h"
#include "tide/codec/json_reader.h"

static struct tide_buf out;

static void expect(const char *expected)
{
    if (!tide_slice_eq(tide_buf_view(&out), tide_slice_str(expected)))
        fail_msg("got %.*s, expected %s", TIDE_SLICE_ARGS(tide_buf_view(&out)), expected);
    tide_buf_deinit(&out);
}

static void test_json__sets_commas_by_itself(void **state)
{
    struct tide_json json = tide_json(&out);

    (void)state;
    tide_json_object_begin(&json);
    tide_json_key_str(&json, "a");
    tide_json_array_begin(&json);
    tide_json_array_end(&json);
    tide_json_key_str(&json, "b");
    tide_json_array_begin(&json);
    tide_json_i64(&json, INT64_MIN);
    tide_json_u64(&json, UINT64_MAX);
    tide_json_object_begin(&json);
    tide_json_object_end(&json);
    tide_json_object_begin(&json);
    tide_json_key_str(&json, "c");
    tide_json_bool(&json, true);
    tide_json_key_str(&json, "d");
    tide_json_null(&json);
    tide_json_object_end(&json);
    tide_json_raw(&json, TIDE_SLICE("[1]"));
    tide_json_number(&json, 1.5);
    tide_json_number(&json, (double)NAN);
    tide_json_bool(&json, false);
    tide_json_array_end(&json);
    tide_json_key_str(&json, "e");
    tide_json_str(&json, "");
    tide_json_object_end(&json);
    expect("{\"a\":[],\"b\":[-9223372036854775808,18446744073709551615,{},"
           "{\"c\":true,\"d\":null},[1],1.5,null,false],\"e\":\"\"}");
}

static void test_json__escapes_as_go_does(void **state)
{
    struct tide_json json = tide_json(&out);

    (void)state;
    tide_json_string(&json, TIDE_SLICE("plain <>& \x7f"));
    expect("\"plain <>& \x7f\"");
    tide_json_string(&json, TIDE_SLICE("\"\\\b\f\n\r\t/\x01\x1f\0"));
    expect("\"\\\"\\\\\\b\\f\\n\\r\\t/\\u0001\\u001f\\u0000\"");
    tide_json_string(&json, TIDE_SLICE("\xc3\xa9\xe2\x80\xa7\xe2\x80\xa8\xe2\x80\xa9\xe2\x80\xaa"
                                       "\xf0\x9f\x98\x80"));
    expect("\"\xc3\xa9\xe2\x80\xa7\\u2028\\u2029\xe2\x80\xaa\xf0\x9f\x98\x80\"");
    tide_json_string(&json, TIDE_SLICE("a\xff\xc3(\xed\xa0\x80\xe2\x80"));
    expect("\"a\\ufffd\\ufffd(\\ufffd\\ufffd\\ufffd\\ufffd\\ufffd\"");
}

/* Several bytes of a string are checked together. What one byte becomes must not depend on its
 * place or on the length. */
static void test_json__escapes_a_byte_at_each_place(void **state)
{
    struct tide_json json = tide_json(&out);
    struct tide_buf expected = {0};
    uint8_t text[20];

    (void)state;
    for (unsigned byte = 0; byte < 256; byte++) {
        const uint8_t c = (uint8_t)byte;
        struct tide_buf alone = {0};
        struct tide_json json_alone = tide_json(&alone);

        tide_json_string(&json_alone, (struct tide_slice){&c, 1});
        assert_int_equal(tide_buf_ok(&alone), TIDE_OK);
        for (size_t len = 1; len <= sizeof(text); len++)
            for (size_t at = 0; at < len; at++) {
                memset(text, 'a', len);
                text[at] = c;
                out.len = expected.len = 0;
                tide_json_string(&json, (struct tide_slice){text, len});
                tide_buf_printf(&expected, "\"%.*s", (int)at, "aaaaaaaaaaaaaaaaaaaa");
                tide_buf_add(&expected, alone.ptr + 1, alone.len - 2);
                tide_buf_printf(&expected, "%.*s\"", (int)(len - at - 1), "aaaaaaaaaaaaaaaaaaaa");
                assert_int_equal(out.len, expected.len);
                assert_memory_equal(out.ptr, expected.ptr, out.len);
            }
        tide_buf_deinit(&alone);
    }
    tide_buf_deinit(&expected);
    tide_buf_deinit(&out);
}

static void test_json__writes_times_values_and_samples(void **state)
{
    static const int64_t times[] = {1435781451781, 0, -1500, 1, 20, 1000, INT64_MIN, INT64_MAX};
    static const double values[] = {
        1, -0.0, 0.1, 1e21, 1e-7, 5e-324, -1.7976931348623157e308, -1.2345678901234567e-6};
    struct tide_json json = tide_json(&out);

    (void)state;
    tide_json_array_begin(&json);
    tide_json_samples(&json, times, values, 8);
    tide_json_sample(&json, 2000, (double)NAN);
    tide_json_samples(&json, times, values, 0);
    tide_json_timestamp(&json, 100);
    tide_json_value(&json, -(double)INFINITY);
    tide_json_array_end(&json);
    expect("[[1435781451.781,\"1\"],[0,\"-0\"],[-1.500,\"0.1\"],[0.001,\"1e+21\"],"
           "[0.020,\"1e-07\"],[1,\"5e-324\"],"
           "[-9223372036854775.808,\"-1.7976931348623157e+308\"],"
           "[9223372036854775.807,\"-0.0000012345678901234567\"],[2,\"NaN\"],0.100,\"-Inf\"]");
}

/* In pieces of all sizes around the block's, against one at a time. */
static void test_json__many_samples_equal_single_ones(void **state)
{
    static int64_t times[5000];
    static double values[5000];

    (void)state;
    for (int i = 0; i < 5000; i++) {
        times[i] = 1700000000000 + i * 137;
        values[i] = i * 0.37 - 100;
    }
    for (size_t count = 0; count < 5000; count += count < 3 ? 1 : 1019) {
        struct tide_buf singles = {0};
        struct tide_json one = tide_json(&singles);
        struct tide_json json = tide_json(&out);

        tide_json_array_begin(&json);
        tide_json_samples(&json, times, values, count);
        tide_json_array_end(&json);
        tide_json_array_begin(&one);
        for (size_t i = 0; i < count; i++) {
            tide_json_array_begin(&one);
            tide_json_timestamp(&one, times[i]);
            tide_json_value(&one, values[i]);
            tide_json_array_end(&one);
        }
        tide_json_array_end(&one);
        assert_true(tide_slice_eq(tide_buf_view(&out), tide_buf_view(&singles)));
        tide_buf_deinit(&out);
        tide_buf_deinit(&singles);
    }
}

static void test_json__a_failed_allocation_is_kept_by_the_buffer(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_json json = tide_json(&out);
        bool fired;

        tide_test_mem_fail_nth(nth);
        tide_json_array_begin(&json);
        for (int i = 0; i < 100; i++)
            tide_json_sample(&json, i, i);
        tide_json_array_end(&json);
        fired = tide_test_mem_fired();
        assert_int_equal(tide_buf_ok(&out), fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        tide_buf_deinit(&out);
        if (!fired)
            break;
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

/* ---- Reading ---- */

/* Appends a value in a form that shows its type and its bytes. */
static void describe(const struct tide_json_value *value)
{
    if (value->type == TIDE_JSON_ARRAY) {
        tide_buf_str(&out, "[");
        TIDE_JSON_EACH_ITEM (item, value)
            describe(item);
        tide_buf_str(&out, "]");
    } else if (value->type == TIDE_JSON_OBJECT) {
        tide_buf_str(&out, "{");
        TIDE_JSON_EACH_KEY (key, value) {
            describe(key);
            describe(key + 1);
        }
        tide_buf_str(&out, "}");
    } else if (value->type == TIDE_JSON_STRING) {
        tide_buf_printf(&out, "<%.*s>", TIDE_SLICE_ARGS(value->as.text));
    } else if (value->type == TIDE_JSON_INTEGER) {
        tide_buf_printf(&out, "i%lld", (long long)value->as.integer);
    } else if (value->type == TIDE_JSON_REAL) {
        tide_buf_printf(&out, "r%g", value->as.real);
    } else {
        tide_buf_str(&out, value->type == TIDE_JSON_NULL ? "N" : value->as.boolean ? "T" : "F");
    }
}

static void test_json_read__gives_the_values_or_the_place_of_the_error(void **state)
{
    static const char *const cases[][2] = {
        {" {\"a\":[1,-2.5,true,false,null,[]],\"\":{\"b\":\"\\n\\u00e4\\ud83d\\ude00\"}} ",
         "{<a>[i1r-2.5TFN[]]<>{<b><\n\xc3\xa4\xf0\x9f\x98\x80>}}"},
        {"[9223372036854775807,9223372036854775808]", "[i9223372036854775807r9.22337e+18]"},
        {"{\"a\":[\"\xff\t\\n\\q\\ud83d\\ude00\\ud83d!\",true],\"b\":{}}",
         "{<a>[<\xff\t\n\\q\xf0\x9f\x98\x80\xef\xbf\xbd!>T]<b>{}}"},
        {"[1e999,-Infinity,100000000000000000000,7,null]", "[rinfr-infr1e+20i7N]"},
        {"", "invalid JSON at byte 0: expected a value"},
        {"[1,]", "invalid JSON at byte 3: expected a value"},
        {"{\"a\" 1}", "invalid JSON at byte 5: expected a colon"},
        {"{1:1}", "invalid JSON at byte 1: expected a key"},
        {"[1}", "invalid JSON at byte 2: expected a comma or a closing bracket"},
        {"\"a\\", "invalid JSON at byte 3: a string has no end"},
        {"{} {}", "invalid JSON at byte 3: there is more after the value"},
    };
    struct tide_json_reader *reader = tide_json_reader_new();

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_json_value *root;
        struct tide_diag diag = {{0}};

        if (tide_json_read(reader, tide_slice_str(cases[i][0]), &root, &diag) == TIDE_OK)
            describe(root);
        tide_buf_str(&out, diag.text);
        expect(cases[i][1]);
    }
    tide_json_reader_free(reader);
}

static void test_json_read__bounds_depth_and_values(void **state)
{
    const size_t bytes = 3 * TIDE_JSON_READER_VALUES_MAX + 2;
    struct tide_json_reader *reader = tide_json_reader_new();
    uint8_t *text = tide_mem_alloc(bytes);
    const struct tide_json_value *root;

    (void)state;
    memset(text, '[', bytes);
    assert_int_equal(tide_json_read(reader, (struct tide_slice){text, 100000}, &root, NULL),
                     TIDE_ERR_INVALID);
    for (size_t at = 1; at + 3 < bytes; at += 3)
        memcpy(text + at, "\"\",", 3);
    assert_int_equal(tide_json_read(reader, (struct tide_slice){text, bytes}, &root, NULL),
                     TIDE_ERR_TOO_LARGE);
    tide_mem_free(text);
    tide_json_reader_free(reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_json__sets_commas_by_itself),
        cmocka_unit_test(test_json__escapes_as_go_does),
        cmocka_unit_test(test_json__escapes_a_byte_at_each_place),
        cmocka_unit_test(test_json__writes_times_values_and_samples),
        cmocka_unit_test(test_json__many_samples_equal_single_ones),
        cmocka_unit_test(test_json__a_failed_allocation_is_kept_by_the_buffer),
        cmocka_unit_test(test_json_read__gives_the_values_or_the_place_of_the_error),
        cmocka_unit_test(test_json_read__bounds_depth_and_values),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
