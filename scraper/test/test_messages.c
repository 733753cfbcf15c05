/* The messages between scrapers, also those to and from scrapers of 0.2.0. */
#include "messages_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <zstd.h>

/* The bytes that 0.2.0 writes for the messages of these tests. */
#define PACKED_CLAIMS                                                                              \
    TIDE_SLICE("\1"                                                                                \
               "\7\0\0\0\0\0\0\0"                                                                  \
               "\xff\xff\xff\xff\xff\xff\xff\x7f"                                                  \
               "\1"                                                                                \
               "\3\0\0\0\0\0\0\0"                                                                  \
               "\4\0\0\0\0\0\0\0"                                                                  \
               "\5\0\0\0\0\0\0\0")
#define PACKED_REQUEST TIDE_SLICE("\x10\2\1p\1m\1t\1l")
#define PACKED_ITEMS TIDE_SLICE("\3\1j\3\"j\"\0\1k\2{}")

static struct tide_arena *arena;
static struct tide_buf bytes, status;

static int setup(void **state)
{
    (void)state;
    arena = tide_arena_new(0);
    return arena == NULL;
}

static int teardown(void **state)
{
    (void)state;
    tide_arena_free(arena);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&status);
    bytes = status = (struct tide_buf){0};
    return 0;
}

static void assert_text(ProtobufCBinaryData field, const char *text)
{
    assert_true(tide_slice_eq(tide_proto_slice(field), tide_slice_str(text)));
}

static void assert_claims(const Scraper__Claims *claims)
{
    assert_non_null(claims);
    assert_int_equal(claims->process, 7);
    assert_int_equal(claims->leave_ms, INT64_MAX);
    assert_int_equal(claims->n_claims, 1);
    assert_int_equal(claims->claims[0]->fingerprint, 3);
    assert_int_equal(claims->claims[0]->healthy_from_ms, 4);
    assert_int_equal(claims->claims[0]->healthy_until_ms, 5);
}

static void test_messages__claims_are_sent_in_the_version_of_the_request(void **state)
{
    const Scraper__Claims *claims = tide__claims_response_read(PACKED_CLAIMS, arena);

    (void)state;
    assert_claims(claims);
    tide__claims_response_write(claims, tide__claims_request_version(TIDE_SLICE("")), &bytes);
    assert_true(tide_slice_eq(tide_buf_view(&bytes), PACKED_CLAIMS));

    tide_buf_reset(&bytes);
    tide__claims_response_write(claims, tide__claims_request_version(tide__claims_request()),
                                &bytes);
    assert_int_equal(bytes.ptr[0], TIDE__MESSAGES_PROTOBUF);
    assert_claims(tide__claims_response_read(tide_buf_view(&bytes), arena));

    for (size_t len = 0; len < PACKED_CLAIMS.len; len++)
        assert_null(tide__claims_response_read((struct tide_slice){PACKED_CLAIMS.ptr, len}, arena));
}

static const Scraper__StatusRequest *read_request(struct tide_slice encoded,
                                                  enum tide__message_version expected)
{
    enum tide__message_version version;
    const Scraper__StatusRequest *request = tide__status_request_read(encoded, arena, &version);

    assert_non_null(request);
    assert_int_equal(version, expected);
    assert_int_equal(request->sections, 1u << SCRAPER__SECTION__METADATA);
    assert_int_equal(request->limit, 2);
    assert_text(request->pool, "p");
    assert_text(request->metric, "m");
    assert_text(request->match_target, "t");
    assert_text(request->labels, "l");
    return request;
}

static void test_messages__a_status_request_begins_with_the_packed_one(void **state)
{
    enum tide__message_version version;

    (void)state;
    tide__status_request_write(read_request(PACKED_REQUEST, TIDE__MESSAGES_PACKED), &bytes);
    assert_true(tide_slice_starts(tide_buf_view(&bytes), PACKED_REQUEST));
    (void)read_request(tide_buf_view(&bytes), TIDE__MESSAGES_PROTOBUF);
    bytes.len--;
    assert_null(tide__status_request_read(tide_buf_view(&bytes), arena, &version));
    assert_null(tide__status_request_read(TIDE_SLICE("\x10\2\1"), arena, &version));
}

/* Reads a response with this content into `status`. */
static enum tide_err read_response(enum tide__message_version version, struct tide_slice content)
{
    uint8_t response[200] = {(uint8_t)version};
    const size_t len =
        ZSTD_compress(response + 1, sizeof(response) - 1, content.ptr, content.len, 1);

    assert_false(ZSTD_isError(len));
    return tide__status_response_read((struct tide_slice){response, 1 + len}, &status);
}

static void test_messages__items_of_both_versions_are_joined(void **state)
{
    const Scraper__Status *all;
    enum tide_err err;
    uint8_t plain[100];
    size_t len;

    (void)state;
    assert_int_equal(read_response(TIDE__MESSAGES_PACKED, PACKED_ITEMS), TIDE_OK);
    tide__status_response_write(tide_buf_view(&status), TIDE__MESSAGES_PACKED, &bytes);
    assert_int_equal(bytes.ptr[0], TIDE__MESSAGES_PACKED);
    len = ZSTD_decompress(plain, sizeof(plain), bytes.ptr + 1, bytes.len - 1);
    assert_true(tide_slice_eq((struct tide_slice){plain, len}, PACKED_ITEMS));

    tide_buf_reset(&bytes);
    tide__status_response_write(tide_buf_view(&status), TIDE__MESSAGES_PROTOBUF, &bytes);
    assert_int_equal(tide__status_response_read(tide_buf_view(&bytes), &status), TIDE_OK);

    /* None of these adds an item, or spoils the others. */
    assert_int_equal(tide__status_response_read(TIDE_SLICE(""), &status), TIDE_OK);
    assert_int_equal(read_response(TIDE__MESSAGES_PROTOBUF, TIDE_SLICE("")), TIDE_OK);
    assert_int_equal(read_response(TIDE__MESSAGES_PACKED, TIDE_SLICE("\3\1j\0\3\1")),
                     TIDE_ERR_CORRUPT);
    assert_int_equal(read_response(TIDE__MESSAGES_PROTOBUF, TIDE_SLICE("\x0a\x05")),
                     TIDE_ERR_CORRUPT);

    all = tide_proto_read(&scraper__status__descriptor, tide_buf_view(&status), arena, &err);
    assert_non_null(all);
    assert_int_equal(all->n_items, 4);
    for (size_t i = 0; i < 4; i += 2) {
        assert_int_equal(all->items[i]->section, SCRAPER__SECTION__POOLS);
        assert_text(all->items[i]->json, "\"j\"");
        assert_int_equal(all->items[i + 1]->section, SCRAPER__SECTION__ACTIVE);
        assert_text(all->items[i + 1]->key, "k");
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_messages__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(claims_are_sent_in_the_version_of_the_request),
        TEST(a_status_request_begins_with_the_packed_one),
        TEST(items_of_both_versions_are_joined),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
