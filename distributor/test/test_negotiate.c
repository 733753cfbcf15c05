#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "content_negotiation_private.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define V2 "io.prometheus.write.v2.Request"

static void test_negotiate__reads_types_as_rfc_9110_has_them(void **state)
{
    static const struct {
        const char *type;
        enum tide_write_version version;
    } good[] = {
        {"", TIDE_WRITE_V1},
        {" ", TIDE_WRITE_V1},
        {"application/x-protobuf", TIDE_WRITE_V1},
        {"Application/X-Protobuf ", TIDE_WRITE_V1},
        {"application/x-protobuf;", TIDE_WRITE_V1},
        {"application/x-protobuf; charset=utf-8", TIDE_WRITE_V1},
        {"application/x-protobuf; charset", TIDE_WRITE_V1},
        {"application/x-protobuf;proto=prometheus.WriteRequest", TIDE_WRITE_V1},
        {"application/x-protobuf;proto=" V2, TIDE_WRITE_V2},
        {"application/x-protobuf ;\tPROTO=\"" V2 "\" ; charset=utf-8", TIDE_WRITE_V2},
        {"application/x-protobuf; note=\"a;proto=none\\\";\"; proto=" V2, TIDE_WRITE_V2},
        {"application/x-protobuf; proto=\"io.\\prometheus.write.v2.Request\"", TIDE_WRITE_V2},
    };
    static const char *const bad[] = {
        "application/json",
        "application/x-protobuf2",
        "; proto=" V2,
        "application/x-protobuf, application/x-protobuf",
        "application/x-protobuf; proto=",
        "application/x-protobuf; proto=some.Other",
        "application/x-protobuf; proto=\"",
        "application/x-protobuf; proto=\"" V2 " and a name that is longer than any of a message\"",
    };
    enum tide_write_version version;

    (void)state;
    for (size_t i = 0; i < COUNT(good); i++) {
        assert_int_equal(tide__negotiate_type(tide_slice_str(good[i].type), &version, NULL),
                         TIDE_OK);
        assert_int_equal(version, good[i].version);
    }
    for (size_t i = 0; i < COUNT(bad); i++) {
        struct tide_diag diag = {""};

        assert_int_equal(tide__negotiate_type(tide_slice_str(bad[i]), &version, &diag),
                         TIDE_ERR_MEDIA_TYPE);
        assert_non_null(strstr(diag.text, "is not accepted: send "));
    }
}

static void test_negotiate__reads_encodings_as_rfc_9110_has_them(void **state)
{
    static const struct {
        const char *encoding;
        enum tide_write_encoding expected;
    } good[] = {
        {"", TIDE_ENCODING_SNAPPY},
        {"snappy", TIDE_ENCODING_SNAPPY},
        {"Snappy", TIDE_ENCODING_SNAPPY},
        {" snappy\t", TIDE_ENCODING_SNAPPY},
        {"ZSTD", TIDE_ENCODING_ZSTD},
        {"gzip", TIDE_ENCODING_GZIP},
        {"x-gzip", TIDE_ENCODING_GZIP},
        {"identity", TIDE_ENCODING_IDENTITY},
        {"identity, snappy", TIDE_ENCODING_SNAPPY},
        {",snappy , identity,", TIDE_ENCODING_SNAPPY},
    };
    static const char *const bad[] = {"br", "snappy, gzip", "snappy, snappy", "snappy;q=1",
                                      "snappy gzip"};
    enum tide_write_encoding encoding;

    (void)state;
    for (size_t i = 0; i < COUNT(good); i++) {
        assert_int_equal(tide__negotiate_remote_write_encoding(tide_slice_str(good[i].encoding),
                                                               &encoding, NULL),
                         TIDE_OK);
        assert_int_equal(encoding, good[i].expected);
    }
    for (size_t i = 0; i < COUNT(bad); i++) {
        struct tide_diag diag = {""};

        assert_int_equal(
            tide__negotiate_remote_write_encoding(tide_slice_str(bad[i]), &encoding, &diag),
            TIDE_ERR_MEDIA_TYPE);
        assert_non_null(strstr(diag.text, bad[i]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_negotiate__reads_types_as_rfc_9110_has_them),
        cmocka_unit_test(test_negotiate__reads_encodings_as_rfc_9110_has_them),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
