#include "tide/model/push_compression.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "support_allocations.h"

#define SERIES 600u /* More than two batches. */
#define SEED 7u

/* The dictionary has the series below `known`. Series n has the reference n + shift. */
static struct {
    uint32_t known, shift;
    char pods[SERIES][40];
    struct tide_label pairs[SERIES][2];
} model;

static struct tide_labels labels_of(uint32_t n)
{
    snprintf(model.pods[n], sizeof(model.pods[n]), "%u-checkout-7d9c5b6f4-of-a-deployment",
             n % 1000);
    model.pairs[n][0] = (struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("requests_total")};
    model.pairs[n][1] = (struct tide_label){TIDE_SLICE("pod"), tide_slice_str(model.pods[n])};
    return (struct tide_labels){model.pairs[n], 2};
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

static const struct tide_series_dictionary dictionary = {NULL, find, labels}, empty = {0};

/* Encodes a push with a sample for each of `count` series, which come in steps through all. */
static void encode(uint32_t count, uint32_t step, struct tide_buf *out)
{
    struct tide_push_builder b = {0};

    for (uint32_t i = 0; i < count; i++) {
        const struct tide_labels series = labels_of(i * step % SERIES);
        const uint32_t index =
            tide_push_add_series(&b, tide_labels_identity(TIDE_SLICE("t"), series, SEED), series);

        tide_push_add_sample(&b, index | TIDE_PUSH_NEW, 1000, 0);
    }
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 2000, out), TIDE_OK);
    tide_push_builder_deinit(&b);
}

/* Checks that a push is restored, and returns its compressed size. */
static size_t round_trip(uint32_t step, const struct tide_series_dictionary *with)
{
    struct tide_buf push = {0}, compressed = {0}, restored = {0};
    size_t bytes;

    encode(SERIES, step, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), with, &compressed), TIDE_OK);
    assert_int_equal(tide_push_decompress(tide_buf_view(&compressed), with, SEED, &restored),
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
    assert_in_range(round_trip(1, &empty), SERIES, SERIES * 8);
    model.known = SERIES / 2;
    assert_in_range(round_trip(271, &dictionary), SERIES, SERIES * 8);
    model.known = SERIES;
    assert_in_range(round_trip(1, &dictionary), 1, SERIES);
}

static void test_push_compression__leaves_few_labels_alone(void **state)
{
    struct tide_buf push = {0}, compressed = {0};

    (void)state;
    encode(3, 1, &push);
    assert_int_equal(tide_push_compress(tide_buf_view(&push), &empty, &compressed), TIDE_END);
    tide_buf_deinit(&push);
}

static enum tide_err decompressed(struct tide_slice bytes,
                                  const struct tide_series_dictionary *with)
{
    struct tide_buf out = {0};
    const enum tide_err err = tide_push_decompress(bytes, with, SEED, &out);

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

static enum tide_err compress_and_restore(void *push, uint64_t *digest)
{
    struct tide_buf compressed = {0}, restored = {0};
    enum tide_err err = tide_push_compress(tide_buf_view(push), &empty, &compressed);

    if (err == TIDE_OK)
        err = tide_push_decompress(tide_buf_view(&compressed), &empty, SEED, &restored);
    *digest = tide_hash64(tide_buf_view(&restored), 0);
    tide_buf_deinit(&compressed);
    tide_buf_deinit(&restored);
    return err;
}

static void test_push_compression__reports_a_lack_of_memory(void **state)
{
    struct tide_buf push = {0};

    (void)state;
    encode(20, 1, &push);
    fail_each_allocation(compress_and_restore, &push);
    tide_buf_deinit(&push);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push_compression__restores_the_push_whatever_is_known),
        cmocka_unit_test(test_push_compression__leaves_few_labels_alone),
        cmocka_unit_test(test_push_compression__notices_a_dictionary_that_has_changed),
        cmocka_unit_test(test_push_compression__reports_a_lack_of_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
