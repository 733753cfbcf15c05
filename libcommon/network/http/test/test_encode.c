#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <isa-l/igzip_lib.h>
#include <stdlib.h>
#include <zstd.h>

#include "content_encoding_private.h"
#include "tide/base/mem.h"

static void test_coding__is_what_the_client_prefers(void **state)
{
    static const struct {
        const char *accept;
        enum tide__http_coding coding;
    } cases[] = {
        {"", TIDE__HTTP_IDENTITY},
        {"gzip", TIDE__HTTP_GZIP},
        {"GZIP", TIDE__HTTP_GZIP},
        {"zstd", TIDE__HTTP_ZSTD},
        {"gzip, deflate, br, zstd", TIDE__HTTP_GZIP},
        {"zstd, gzip;q=0.9", TIDE__HTTP_ZSTD},
        {"gzip;q=0.5,zstd;q=0.51", TIDE__HTTP_ZSTD},
        {"gzip ; q=0, zstd;q=0.000", TIDE__HTTP_IDENTITY},
        {"gzip;q=0.001", TIDE__HTTP_GZIP},
        {"identity", TIDE__HTTP_IDENTITY},
        {"identity;q=1, gzip;q=0.5", TIDE__HTTP_IDENTITY},
        {"identity;q=0.5, gzip", TIDE__HTTP_GZIP},
        {"*", TIDE__HTTP_GZIP},
        {"gzip;q=0, *", TIDE__HTTP_ZSTD},
        {"br, *;q=0", TIDE__HTTP_IDENTITY},
        {"gzipped, x", TIDE__HTTP_IDENTITY},
        {";;,=,q=,gzip;q=x", TIDE__HTTP_IDENTITY},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        if (tide__http_coding_of(tide_slice_str(cases[i].accept)) != cases[i].coding)
            fail_msg("%s", cases[i].accept);
}

/* Decodes with the libraries' own readers. Returns the length. */
static size_t decode(enum tide__http_coding coding, struct tide_slice bytes, uint8_t *to,
                     size_t room)
{
    struct inflate_state gzip;

    if (coding == TIDE__HTTP_ZSTD)
        return ZSTD_decompress(to, room, bytes.ptr, bytes.len);
    isal_inflate_init(&gzip);
    gzip.crc_flag = ISAL_GZIP;
    gzip.next_in = (uint8_t *)(uintptr_t)bytes.ptr;
    gzip.avail_in = (uint32_t)bytes.len;
    gzip.next_out = to;
    gzip.avail_out = (uint32_t)room;
    assert_int_equal(isal_inflate(&gzip), ISAL_DECOMP_OK);
    assert_int_equal(gzip.block_state, ISAL_BLOCK_FINISH);
    assert_int_equal(gzip.avail_in, 0);
    return gzip.total_out;
}

/* In pieces of any length, none included, of bytes that compress well and badly. */
static void test_encode__gives_back_what_went_in(void **state)
{
    static const size_t pieces[] = {1, 7, 4096, 100000, 1 << 20};
    const size_t len = 1 << 20;
    uint8_t *plain = malloc(len), *back = malloc(len);

    (void)state;
    srand(5);
    for (size_t i = 0; i < len; i++)
        plain[i] = i < len / 2 ? (uint8_t)("0123456789,."[rand() % 12]) : (uint8_t)rand();
    for (int coding = TIDE__HTTP_GZIP; coding <= TIDE__HTTP_ZSTD; coding++)
        for (size_t p = 0; p < sizeof(pieces) / sizeof(pieces[0]); p++) {
            struct tide__http_encoder *encoder =
                tide__http_encoder_new((enum tide__http_coding)coding);
            struct tide_buf out = {0};
            const size_t end = pieces[p] < 4096 ? 5000 : len;

            assert_non_null(encoder);
            for (size_t at = 0; at < end; at += pieces[p]) {
                const size_t now = end - at < pieces[p] ? end - at : pieces[p];

                assert_int_equal(
                    tide__http_encode(encoder, (struct tide_slice){plain + at, now}, false, &out),
                    TIDE_OK);
            }
            assert_int_equal(tide__http_encode(encoder, (struct tide_slice){NULL, 0}, true, &out),
                             TIDE_OK);
            assert_int_equal(decode((enum tide__http_coding)coding, tide_buf_view(&out), back, len),
                             end);
            assert_memory_equal(plain, back, end);
            tide_buf_deinit(&out);
            tide__http_encoder_free(encoder);
        }
    free(plain);
    free(back);
    assert_int_equal(tide_test_mem_live(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_coding__is_what_the_client_prefers),
        cmocka_unit_test(test_encode__gives_back_what_went_in),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
