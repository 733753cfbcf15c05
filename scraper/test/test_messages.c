/* The messages between scrapers, also those to and from scrapers of 0.3.0. */
#include "messages_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <zstd.h>

/* The bytes that 0.3.0 writes for the messages of these tests. */
#define CLAIMS                                                                                     \
    TIDE_SLICE("\2"                                                                                \
               "\x09\7\0\0\0\0\0\0\0"                                                              \
               "\x10\xfe\xff\xff\xff\xff\xff\xff\xff\xff\1"                                        \
               "\x1a\x0d\x09\3\0\0\0\0\0\0\0\x10\x08\x18\x0a")
#define REQUEST_BODY "\2\x08\x10\x10\2\x1a\1p\x22\1m\x2a\1t\x32\1l"
#define REQUEST TIDE_SLICE("\x10\2\1p\1m\1t\1l" REQUEST_BODY)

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

static void test_messages__claims_have_the_bytes_of_0_3_0(void **state)
{
    const Scraper__Claims *claims = tide__claims_response_read(CLAIMS, arena);

    (void)state;
    assert_claims(claims);
    tide__claims_response_write(claims, &bytes);
    assert_true(tide_slice_eq(tide_buf_view(&bytes), CLAIMS));

    assert_null(tide__claims_response_read(TIDE_SLICE(""), arena));
    bytes.len--;
    assert_null(tide__claims_response_read(tide_buf_view(&bytes), arena));
}

static const Scraper__StatusRequest *read_request(struct tide_slice encoded)
{
    const Scraper__StatusRequest *request = tide__status_request_read(encoded, arena);

    assert_non_null(request);
    assert_int_equal(request->sections, 1u << SCRAPER__SECTION__METADATA);
    assert_int_equal(request->limit, 2);
    assert_text(request->pool, "p");
    assert_text(request->metric, "m");
    assert_text(request->match_target, "t");
    assert_text(request->labels, "l");
    return request;
}

static void test_messages__a_status_request_begins_with_the_fields_of_0_3_0(void **state)
{
    (void)state;
    tide__status_request_write(read_request(REQUEST), &bytes);
    assert_true(tide_slice_eq(tide_buf_view(&bytes), TIDE_SLICE("\0\0\0\0\0\0" REQUEST_BODY)));
    (void)read_request(tide_buf_view(&bytes));
    bytes.len--;
    assert_null(tide__status_request_read(tide_buf_view(&bytes), arena));
    assert_null(tide__status_request_read(TIDE_SLICE("\x10\2\1"), arena));
}

/* Reads a response with this content into `status`. */
static enum tide_err read_response(struct tide_slice content)
{
    uint8_t response[200] = {2};
    const size_t len =
        ZSTD_compress(response + 1, sizeof(response) - 1, content.ptr, content.len, 1);

    assert_false(ZSTD_isError(len));
    return tide__status_response_read((struct tide_slice){response, 1 + len}, &status);
}

static void test_messages__items_of_several_scrapers_are_joined(void **state)
{
    const Scraper__Status *all;
    enum tide_err err;

    (void)state;
    tide__status_add_item(SCRAPER__SECTION__POOLS, TIDE_SLICE("j"), TIDE_SLICE("\"j\""), &status);
    tide__status_add_item(SCRAPER__SECTION__ACTIVE, TIDE_SLICE("k"), TIDE_SLICE("{}"), &status);
    tide__status_response_write(tide_buf_view(&status), &bytes);
    assert_int_equal(tide__status_response_read(tide_buf_view(&bytes), &status), TIDE_OK);

    /* None of these adds an item, or spoils the others. */
    assert_int_equal(tide__status_response_read(TIDE_SLICE(""), &status), TIDE_OK);
    assert_int_equal(read_response(TIDE_SLICE("")), TIDE_OK);
    assert_int_equal(read_response(TIDE_SLICE("\x0a\x05")), TIDE_ERR_CORRUPT);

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
        TEST(claims_have_the_bytes_of_0_3_0),
        TEST(a_status_request_begins_with_the_fields_of_0_3_0),
        TEST(items_of_several_scrapers_are_joined),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
