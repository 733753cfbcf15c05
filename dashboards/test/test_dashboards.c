/* Parsing of dashboards, and the limits of the store. tests/api/test_dashboards.py has the API. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "dashboards_private.h"

#include <stdio.h>

static int make_reader(void **state)
{
    *state = tide_json_reader_new();
    return *state == NULL;
}

static int free_reader(void **state)
{
    tide_json_reader_free(*state);
    return 0;
}

static void test_dashboard__is_written_as_valid_json(void **state)
{
    const struct tide_slice text = TIDE_SLICE("{\"dashboard\": {\"title\": \"T\", \"tags\": "
                                              "[\"a\", 1], \"x\": [NaN, 0.5, \"\xff\", {}]}}");
    const struct tide_slice expected =
        TIDE_SLICE("{\"title\":\"T\",\"tags\":[\"a\",1],\"x\":[null,0.5,\"\\ufffd\",{}]}");
    struct tide__dashboard dashboard;
    struct tide_buf out = {0};

    assert_int_equal(tide__dashboard_parse(*state, text, &dashboard, NULL), TIDE_OK);
    assert_int_equal(dashboard.summary.uid.len, 16);
    assert_int_equal(dashboard.summary.tag_count, 1);
    tide__dashboard_write(&dashboard, &out);
    assert_true(tide_slice_eq(tide_buf_view(&out), expected));
    tide_buf_deinit(&out);
}

static void test_dashboard__may_be_a_resource(void **state)
{
    const struct tide_slice text =
        TIDE_SLICE("{\"metadata\":{\"name\":\"n\"},\"spec\":{\"title\":\"T\",\"tags\":[\"a\"]}}");
    const struct tide_slice unnamed = TIDE_SLICE("{\"spec\":{\"title\":\"T\",\"uid\":\"u\"}}");
    struct tide__dashboard dashboard;
    struct tide_buf out = {0};

    assert_int_equal(tide__dashboard_parse(*state, text, &dashboard, NULL), TIDE_OK);
    assert_true(tide_slice_eq(dashboard.summary.uid, TIDE_SLICE("n")));
    assert_true(tide_slice_eq(dashboard.summary.title, TIDE_SLICE("T")));
    assert_int_equal(dashboard.summary.tag_count, 1);
    tide__dashboard_write(&dashboard, &out);
    assert_true(tide_slice_eq(tide_buf_view(&out), text));
    tide_buf_deinit(&out);

    assert_int_equal(tide__dashboard_parse(*state, unnamed, &dashboard, NULL), TIDE_OK);
    assert_true(tide_slice_eq(dashboard.summary.uid, TIDE_SLICE("u")));
}

static void test_dashboard__says_what_is_wrong(void **state)
{
    static const char *const cases[][2] = {
        {"[]", "\"title\""},
        {"{\"title\": 1}", "\"title\""},
        {"{\"title\": \"T\", \"uid\": \"a/b\"}", "\"uid\""},
        {"{\"title\": \"T\", \"uid\": \"12345678901234567890123456789012345678901\"}", "\"uid\""},
        {"{\"kind\": \"Dashboard\", \"spec\": {}}", "\"title\""},
        {"{\"metadata\": {\"name\": \"a/b\"}, \"spec\": {\"title\": \"T\"}}", "\"uid\""},
        {"{\"title\": \"T\", \"x\": "
         "[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]"
         "]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]}",
         "nested"}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__dashboard dashboard;
        struct tide_diag diag = {""};

        assert_int_equal(
            tide__dashboard_parse(*state, tide_slice_str(cases[i][0]), &dashboard, &diag),
            TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, cases[i][1]));
    }
}

/* A KV store with `count` entries of one tenant, whose uids are numbers. */
struct filled {
    const char *tenant;
    size_t count, bytes_each;
    int conflicts; /* So many writes fail as if another client had been quicker. */
    enum tide_err expected;
};

static enum tide_err list_filled(void *context, struct tide_slice prefix, tide_kv_sink sink,
                                 void *sink_context, struct tide_diag *diag)
{
    static const uint8_t zeros[1 << 20];
    const struct filled *filled = context;

    (void)diag;
    for (size_t i = 0; i < filled->count; i++) {
        char key[64];

        snprintf(key, sizeof(key), TIDE_DASHBOARDS_KEYS "%s/%zu", filled->tenant, i + 1);
        if (tide_slice_starts(tide_slice_str(key), prefix))
            sink(sink_context,
                 &(struct tide_kv_entry){tide_slice_str(key), {zeros, filled->bytes_each}, 7});
    }
    return TIDE_OK;
}

static enum tide_err put_filled(void *context, struct tide_slice key, struct tide_slice value,
                                uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    (void)key, (void)value, (void)diag;
    *version = seen + 1;
    return ((struct filled *)context)->conflicts-- > 0 ? TIDE_ERR_CONFLICT : TIDE_OK;
}

static enum tide_err upload(struct tide_json_reader *reader, struct filled filled, const char *text)
{
    const struct tide_kv kv = {.context = &filled, .put = put_filled, .list = list_filled};
    struct tide__dashboard dashboard;
    uint64_t version;

    assert_int_equal(tide__dashboard_parse(reader, tide_slice_str(text), &dashboard, NULL),
                     TIDE_OK);
    return tide__dashboard_store_put(&kv, TIDE_SLICE("a"), &dashboard, TIDE__DASHBOARD_ANY_VERSION,
                                     &version, NULL);
}

static void test_store__keeps_to_its_limits(void **state)
{
    static const struct filled cases[] = {
        {"a", 499, 1, 0, TIDE_OK},       {"a", 500, 1, 0, TIDE_ERR_INVALID},
        {"a", 3, 1 << 20, 0, TIDE_OK},   {"a", 4, 1 << 20, 0, TIDE_ERR_INVALID},
        {"ab", 63, 1 << 20, 0, TIDE_OK}, {"ab", 64, 1 << 20, 0, TIDE_ERR_INVALID},
        {"ab", 19999, 1, 0, TIDE_OK},    {"ab", 20000, 1, 0, TIDE_ERR_INVALID},
        {"a", 0, 0, 4, TIDE_OK},         {"a", 0, 0, 5, TIDE_ERR_CONFLICT}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_int_equal(upload(*state, cases[i], "{\"title\": \"new\"}"), cases[i].expected);
    /* A tenant at its limit can still replace a dashboard. */
    assert_int_equal(upload(*state, cases[1], "{\"title\": \"T\", \"uid\": \"500\"}"), TIDE_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_dashboard__is_written_as_valid_json),
        cmocka_unit_test(test_dashboard__may_be_a_resource),
        cmocka_unit_test(test_dashboard__says_what_is_wrong),
        cmocka_unit_test(test_store__keeps_to_its_limits),
    };

    return cmocka_run_group_tests(tests, make_reader, free_reader);
}
