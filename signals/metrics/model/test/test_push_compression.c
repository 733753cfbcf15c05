#include "tide/model/push_compression.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "support_allocations.h"

#define SERIES 600u /* More than two batches. */
#define SEED 7u
#define ZONE "a-zone-whose-name-takes-more-bytes-than-all-else-in-a-small-push-does-together-"

/* The dictionary has the series below `known`. Series n has the reference n + shift. */
static struct {
    uint32_t known, shift;
    char pods[SERIES][40];
    struct tide_label pairs[SERIES][3];
} model;

static struct tide_labels labels_of(uint32_t n)
{
    snprintf(model.pods[n], sizeof(model.pods[n]), "%u-checkout-7d9c5b6f4-of-a-deployment",
             n % 1000);
    model.pairs[n][0] = (struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("requests_total")};
    model.pairs[n][1] = (struct tide_label){TIDE_SLICE("pod"), tide_slice_str(model.pods[n])};
    model.pairs[n][2] = (struct tide_label){TIDE_SLICE("zone"), n % 2 == 0 ? TIDE_SLICE(ZONE "a")
                                                                           : TIDE_SLICE(ZONE "b")};
    return (struct tide_labels){model.pairs[n], 3};
}

static void find(void *context, const struct tide_push_series *series, size_t count, uint32_t *refs)
{
    (void)context;
    for (size_t i = 0; i < count; i++) {
        refs[i] = TIDE_PUSH_NEW;
        for (uint32_t n = 0; n < model.known; n++)
            if (tide_slice_eq(series[i].labels.pairs[1].value, tide_slice_str(model.pods[n])))
                refs[i] = n + model.shift;
    }
}

static enum tide_err labels(void *context, uint32_t ref, struct tide_arena *arena,
                            struct tide_labels *out)
{
    (void)context, (void)arena;
    if (ref - model.shift >= model.known)
        return TIDE_ERR_NOT_FOUND;
    *out = labels_of(ref - model.shift);
    return TIDE_OK;
}

/* The series with the key comes last, after two whose keys seem to collide with it. */
static size_t find_key(void *context, uint32_t key, uint32_t *refs, size_t refs_max)
{
    size_t count = 0;

    (void)context;
    refs[count++] = model.shift;
    refs[count++] = model.shift + SERIES - 1;
    for (uint32_t n = 0; n < model.known && count < refs_max; n++)
        if (tide_identity_key(tide_labels_identity(TIDE_SLICE("t"), labels_of(n), SEED)) == key)
            refs[count++] = n + model.shift;
    return count;
}

static bool key_of(void *context, uint32_t ref, uint32_t *out)
{
    (void)context;
    if (ref - model.shift >= model.known)
        return false;
    *out = tide_identity_key(
        tide_labels_identity(TIDE_SLICE("t"), labels_of(ref - model.shift), SEED));
    return true;
}

static uint32_t find_pair(void *context, struct tide_label pair)
{
    (void)context;
    for (uint32_t n = model.known; n-- > 0;)
        if (tide_slice_eq(tide_labels_get(labels_of(n), pair.name), pair.value))
            return n + model.shift;
    return TIDE_PUSH_NEW;
}

static const struct tide_series_dictionary dictionary = {NULL,      find,   find_key,
                                                         find_pair, key_of, labels};
static const struct tide_series_dictionary empty = {0};

/* Encodes a push with a sample for each of `count` series, which come in steps through all. */
static void encode_from(uint32_t first, uint32_t count, uint32_t step, struct tide_buf *out)
{
    struct tide_push_builder b = {0};

    for (uint32_t i = 0; i < count; i++) {
        const struct tide_labels series = labels_of((first + i * step) % SERIES);
        const uint32_t index =
            tide_push_add_series(&b, tide_labels_identity(TIDE_SLICE("t"), series, SEED), series);

        tide_push_add_sample(&b, index | TIDE_PUSH_NEW, 1000, 0);
    }
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 2000, out), TIDE_OK);
    tide_push_builder_deinit(&b);
}

static void encode(uint32_t count, uint32_t step, struct tide_buf *out)
{
    encode_from(0, count, step, out);
}

/* Checks that a push is restored, and returns its compressed size. */
static size_t round_trip(uint32_t first, uint32_t count, uint32_t step,
                         const struct tide_series_dictionary *with)
{
    struct tide_buf push = {0}, compressed = {0}, restored = {0};
    size_t bytes;

    encode_from(first, count, step, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), with, &compressed), TIDE_OK);
    assert_int_equal(tide_push_decompress(tide_buf_view(&compressed), with, SEED,
                                          TIDE_KNOWN_SERIES_RESTORED, &restored),
                     TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&push), tide_buf_view(&restored)));
    bytes = compressed.len;
    tide_buf_deinit(&push);
    tide_buf_deinit(&compressed);
    tide_buf_deinit(&restored);
    return bytes;
}

static void test_push_compression__restores_the_push_whatever_is_known(void **state)
{
    (void)state;
    model.shift = TIDE_PUSH_NEW - SERIES;
    assert_in_range(round_trip(0, SERIES, 1, &empty), SERIES, SERIES * 8);
    model.known = SERIES / 2;
    assert_in_range(round_trip(0, SERIES, 271, &dictionary), SERIES, SERIES * 8);
    model.known = SERIES;
    assert_in_range(round_trip(0, SERIES, 1, &dictionary), 1, SERIES);
}

static void test_push_compression__a_single_series_takes_its_labels_from_others(void **state)
{
    (void)state;
    model.shift = 100000;
    model.known = 10;
    assert_in_range(round_trip(20, 1, 1, &empty), sizeof(ZONE) + 80, 220);
    assert_in_range(round_trip(20, 1, 1, &dictionary), 60, 85); /* Only its pod is new. */
    assert_in_range(round_trip(5, 1, 1, &dictionary), 20, 36);
}

/* Returns the result of expanding an abbreviated push with the series 3 to 12. */
static enum tide_err expanded(const struct tide_series_dictionary *with, uint64_t seed, size_t cut)
{
    struct tide_buf push = {0}, abbreviated = {0}, out = {0};
    enum tide_err err;

    encode_from(3, 10, 1, &push);
    assert_true(tide_push_abbreviate(tide_buf_view(&push), &abbreviated));
    assert_in_range(abbreviated.len, 10 * 16, 10 * 16 + 40);
    abbreviated.len -= cut;
    err = tide_push_expand(tide_buf_view(&abbreviated), with, seed, &out);
    assert_true(err != TIDE_OK || tide_slice_eq(tide_buf_view(&push), tide_buf_view(&out)));
    tide_buf_deinit(&push);
    tide_buf_deinit(&abbreviated);
    tide_buf_deinit(&out);
    return err;
}

static void test_push_compression__expands_a_push_only_if_all_identities_match(void **state)
{
    (void)state;
    model.shift = 7;
    model.known = 13;
    assert_int_equal(expanded(&dictionary, SEED, 0), TIDE_OK);
    assert_int_equal(expanded(&dictionary, SEED, 50), TIDE_ERR_CORRUPT);
    /* All keys are found, but the rest of each identity differs. */
    assert_int_equal(expanded(&dictionary, SEED + 1, 0), TIDE_ERR_NOT_FOUND);
    assert_int_equal(expanded(&empty, SEED, 0), TIDE_ERR_NOT_FOUND);
    model.known = 12;
    assert_int_equal(expanded(&dictionary, SEED, 0), TIDE_ERR_NOT_FOUND);
}

/* The table of label pairs is full after 65,536 of them. */
static void test_push_compression__restores_more_pairs_than_its_table_holds(void **state)
{
    struct tide_buf push = {0}, compressed = {0}, restored = {0};
    struct tide_push_builder b = {0};

    (void)state;
    for (uint32_t i = 0; i < 140000; i++) {
        char value[16];
        const struct tide_label pair = {
            TIDE_SLICE("n"),
            {(uint8_t *)value, (size_t)snprintf(value, sizeof(value), "%u", i % 70000)}};
        const struct tide_labels series = {&pair, 1};

        (void)tide_push_add_series(&b, tide_labels_identity(TIDE_SLICE("t"), series, SEED), series);
    }
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 2000, &push), TIDE_OK);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), &empty, &compressed), TIDE_OK);
    assert_int_equal(tide_push_decompress(tide_buf_view(&compressed), &empty, SEED,
                                          TIDE_KNOWN_SERIES_RESTORED, &restored),
                     TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&push), tide_buf_view(&restored)));
    tide_push_builder_deinit(&b);
    tide_buf_deinit(&push);
    tide_buf_deinit(&compressed);
    tide_buf_deinit(&restored);
}

static enum tide_err decompressed(struct tide_slice bytes,
                                  const struct tide_series_dictionary *with)
{
    struct tide_buf out = {0};
    const enum tide_err err =
        tide_push_decompress(bytes, with, SEED, TIDE_KNOWN_SERIES_RESOLVED, &out);

    assert_int_equal(tide_push_decompress(bytes, with, SEED, TIDE_KNOWN_SERIES_RESTORED, &out),
                     err);
    tide_buf_deinit(&out);
    return err;
}

static void test_push_compression__notices_a_dictionary_that_has_changed(void **state)
{
    struct tide_buf push = {0}, compressed = {0};

    (void)state;
    model.known = SERIES;
    model.shift = 1;
    encode(100, 1, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), &dictionary, &compressed), TIDE_OK);
    assert_int_equal(decompressed(tide_buf_view(&compressed), &empty), TIDE_ERR_NOT_FOUND);
    model.shift = 0; /* Each reference now stands for another series. */
    assert_int_equal(decompressed(tide_buf_view(&compressed), &dictionary), TIDE_ERR_NOT_FOUND);
    model.shift = 1;
    model.known = 99;
    assert_int_equal(decompressed(tide_buf_view(&compressed), &dictionary), TIDE_ERR_NOT_FOUND);
    for (size_t len = 0; len < 16; len++)
        assert_int_equal(decompressed((struct tide_slice){compressed.ptr, len}, &dictionary),
                         TIDE_ERR_CORRUPT);
    tide_buf_deinit(&push);
    tide_buf_deinit(&compressed);
}

static void test_push_compression__notices_a_donor_that_has_changed(void **state)
{
    struct tide_buf push = {0}, compressed = {0};

    (void)state;
    model.known = 10;
    model.shift = 0;
    encode_from(21, 1, 1, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), &dictionary, &compressed), TIDE_OK);
    assert_int_equal(decompressed(tide_buf_view(&compressed), &dictionary), TIDE_OK);
    model.shift = 1; /* The donor is now in the other zone. */
    assert_int_equal(decompressed(tide_buf_view(&compressed), &dictionary), TIDE_ERR_NOT_FOUND);
    model.known = 1;
    assert_int_equal(decompressed(tide_buf_view(&compressed), &dictionary), TIDE_ERR_NOT_FOUND);
    tide_buf_deinit(&push);
    tide_buf_deinit(&compressed);
}

/* Logs have these bytes, so they must never change. */
static void test_push_compression__writes_the_documented_bytes(void **state)
{
    const struct tide_slice golden =
        TIDE_SLICE("\x04\x03\x01t\xa0\x1f\x02" /* Kind, parts, tenant, time and two series. */
                   "\x5e"                      /* A frame of 47 bytes. */
                   "\x13"                      /* Reference 9. */
                   "\x00\x03"                  /* Three labels follow. */
                   "\x01\x09\x02"              /* Donor 9, and its first pair. */
                   "\x05\x00\x25" /* The name of its second pair, with another value. */
                   "11-checkout-7d9c5b6f4-of-a-deployment"
                   "\x06"                             /* Its third pair. */
                   "\x11\x19\xf2\x61\xa7\x61\x97\xa8" /* The checksum, and then the samples. */
                   "\x02\x00\x80\x80\x80\x80\x10\x02\x00\xd0\x0f\x02\x00\x00");
    struct tide_buf push = {0}, compressed = {0};

    (void)state;
    model.known = 10;
    model.shift = 0;
    encode_from(9, 2, 2, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), &dictionary, &compressed), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&compressed), golden));
    tide_buf_deinit(&push);
    tide_buf_deinit(&compressed);
}

static enum tide_err compress_and_restore(void *push, uint64_t *digest)
{
    struct tide_buf compressed = {0}, restored = {0};
    enum tide_err err = tide_push_compress(tide_buf_view(push), &dictionary, &compressed);

    if (err == TIDE_OK)
        err = tide_push_decompress(tide_buf_view(&compressed), &dictionary, SEED,
                                   TIDE_KNOWN_SERIES_RESTORED, &restored);
    *digest = tide_hash64(tide_buf_view(&restored), 0);
    tide_buf_deinit(&compressed);
    tide_buf_deinit(&restored);
    return err;
}

static void test_push_compression__reports_a_lack_of_memory(void **state)
{
    struct tide_buf push = {0};

    (void)state;
    model.known = 5;
    model.shift = 0;
    encode(20, 1, &push);
    fail_each_allocation(compress_and_restore, &push);
    tide_buf_deinit(&push);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push_compression__restores_the_push_whatever_is_known),
        cmocka_unit_test(test_push_compression__a_single_series_takes_its_labels_from_others),
        cmocka_unit_test(test_push_compression__expands_a_push_only_if_all_identities_match),
        cmocka_unit_test(test_push_compression__restores_more_pairs_than_its_table_holds),
        cmocka_unit_test(test_push_compression__notices_a_donor_that_has_changed),
        cmocka_unit_test(test_push_compression__notices_a_dictionary_that_has_changed),
        cmocka_unit_test(test_push_compression__writes_the_documented_bytes),
        cmocka_unit_test(test_push_compression__reports_a_lack_of_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
