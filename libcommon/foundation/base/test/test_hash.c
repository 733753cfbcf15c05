#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/hash_local.h"

#include "tide/base/hash.h"

#include <stdio.h>
#include <stdlib.h>

static uint32_t crc32c_bitwise(struct tide_slice s)
{
    uint32_t crc = UINT32_MAX;

    for (size_t i = 0; i < s.len; i++) {
        crc ^= s.ptr[i];
        for (int bit = 0; bit < 8; bit++)
            crc = crc >> 1 ^ ((crc & 1) != 0 ? 0x82f63b78U : 0);
    }
    return ~crc;
}

static void test_hash__is_xxh3(void **state)
{
    struct tide_hash128 a = tide_hash128(TIDE_SLICE(""), 0);

    (void)state;
    /* Known values of the xxHash 0.8 specification's empty input, and of "abc" by xxhsum -H3. */
    assert_true(tide_hash64(TIDE_SLICE(""), 0) == 0x2d06800538d394c2U);
    assert_true(a.hi == 0x99aa06d3014798d8U);
    assert_true(a.lo == 0x6001c324468d497fU);
    assert_true(tide_hash64(TIDE_SLICE("abc"), 0) == 0x78af5f94892f3950U);
    assert_false(tide_hash64(TIDE_SLICE("abc"), 1) == tide_hash64(TIDE_SLICE("abc"), 0));
    assert_true(tide_hash128_eq(a, tide_hash128(TIDE_SLICE(""), 0)));
    assert_false(tide_hash128_eq(a, tide_hash128(TIDE_SLICE(""), 1)));
}

static void test_hash__has_xxh64(void **state)
{
    (void)state;
    /* By xxhsum -H1. */
    assert_true(tide_hash_xxh64(TIDE_SLICE("")) == 0xef46db3751d8e999U);
    assert_true(tide_hash_xxh64(TIDE_SLICE("abc")) == 0x44bc2cf5ad770999U);
}

static int compare(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

/* Keys like labels: they differ in a few digits, which are 64 bytes apart for one half of them. */
static void test_hash_local__tells_similar_keys_apart(void **state)
{
    enum { KEYS = 20000, BITS = 32 };
    static uint64_t halves[2][KEYS];
    size_t same_part = 0;

    (void)state;
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[300];
        struct tide_hash128 hash;
        int len;

        memset(key, 'x', sizeof(key));
        len = snprintf(key + 40, 32, "%04u", i / 2 % 100);
        key[40 + len] = 'x';
        len = snprintf(key + 104 + i % 2 * 16, 32, "%04u", i / 2 / 100);
        key[104 + i % 2 * 16 + (size_t)len] = 'x';
        hash = tide_hash_local((struct tide_slice){(uint8_t *)key, 200 + i % 100}, 7);
        halves[0][i] = hash.hi;
        halves[1][i] = hash.lo;
    }
    for (int half = 0; half < 2; half++) {
        qsort(halves[half], KEYS, sizeof(halves[half][0]), compare);
        for (size_t i = 1; i < KEYS; i++) {
            assert_true(halves[half][i] != halves[half][i - 1]);
            same_part += halves[half][i] >> BITS == halves[half][i - 1] >> BITS;
        }
    }
    assert_true(same_part <= 2); /* Random numbers would have 0.1. */
}

static void test_hash_local__depends_on_each_bit_and_the_length(void **state)
{
    uint8_t key[200] = {0};

    (void)state;
    for (size_t len = 0; len <= sizeof(key); len++) {
        const struct tide_slice s = {key, len};
        const struct tide_hash128 hash = tide_hash_local(s, 1);

        assert_true(tide_hash128_eq(hash, tide_hash_local(s, 1)));
        assert_true(hash.hi != tide_hash_local(s, 2).hi);
        if (len > 0)
            assert_true(hash.hi != tide_hash_local((struct tide_slice){key, len - 1}, 1).hi);
        for (size_t bit = 0; bit < len * 8; bit += 5) {
            key[bit / 8] ^= (uint8_t)(1u << bit % 8);
            assert_true(hash.hi != tide_hash_local(s, 1).hi);
            assert_true(hash.lo != tide_hash_local(s, 1).lo);
            key[bit / 8] ^= (uint8_t)(1u << bit % 8);
        }
    }
}

static void test_crc32c__gives_the_values_of_rfc_3720(void **state)
{
    uint8_t bytes[32];

    (void)state;
    memset(bytes, 0, sizeof(bytes));
    assert_int_equal(tide_crc32c(0, (struct tide_slice){bytes, 32}), 0x8a9136aa);
    memset(bytes, 0xff, sizeof(bytes));
    assert_int_equal(tide_crc32c(0, (struct tide_slice){bytes, 32}), 0x62a8ab43);
    for (uint8_t i = 0; i < 32; i++)
        bytes[i] = i;
    assert_int_equal(tide_crc32c(0, (struct tide_slice){bytes, 32}), 0x46dd794e);
    assert_int_equal(tide_crc32c(0, TIDE_SLICE("123456789")), 0xe3069283);
    assert_int_equal(crc32c_bitwise(TIDE_SLICE("123456789")), 0xe3069283);
    assert_int_equal(tide_crc32c(77, (struct tide_slice){NULL, 0}), 77);
}

/* Many sizes at every alignment, whole and in two parts. */
static void test_crc32c__agrees_with_the_definition(void **state)
{
    static uint8_t bytes[20000];
    uint32_t random = 12345;

    (void)state;
    for (size_t i = 0; i < sizeof(bytes); i++) {
        random = random * 1664525 + 1013904223;
        bytes[i] = (uint8_t)(random >> 24);
    }
    for (size_t len = 0; len < 9000; len += len < 1000 ? 1 : 97) {
        struct tide_slice s = {bytes + len % 8, len};
        size_t cut = len / 3;
        uint32_t expected = crc32c_bitwise(s);

        assert_int_equal(tide_crc32c(0, s), expected);
        assert_int_equal(tide_crc32c(tide_crc32c(0, (struct tide_slice){s.ptr, cut}),
                                     (struct tide_slice){s.ptr + cut, len - cut}),
                         expected);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hash__is_xxh3),
        cmocka_unit_test(test_hash__has_xxh64),
        cmocka_unit_test(test_hash_local__tells_similar_keys_apart),
        cmocka_unit_test(test_hash_local__depends_on_each_bit_and_the_length),
        cmocka_unit_test(test_crc32c__gives_the_values_of_rfc_3720),
        cmocka_unit_test(test_crc32c__agrees_with_the_definition),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
