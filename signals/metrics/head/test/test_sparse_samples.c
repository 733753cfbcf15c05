/* Series whose samples are far from each other, in whatever order they come. */
#include "support_model.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define SAMPLES 30000u
#define PARTITION_MS 1000

enum order { RISING, FALLING, RANDOM, ORDERS };

static uint32_t add_series(struct tide_head *head, size_t i)
{
    struct model_series s = {.kind = MODEL_STEADY};
    struct tide_labels labels = model_labels(i, &s);
    uint32_t ref;

    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_OK);
    return ref;
}

static enum tide_err append(struct tide_head *head, uint32_t ref, int64_t ts_ms, uint64_t bits)
{
    struct tide_head_rejects rejects = {0};
    enum tide_err why = TIDE_OK;

    assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects), TIDE_OK);
    if (rejects.count > 0)
        why = rejects.items[0].why;
    tide_mem_free(rejects.items);
    return why;
}

/* Sample k: mostly one or two in a partition, and now and then a dense one. From before 1970 on. */
static int64_t time_of(uint32_t k)
{
    const int64_t partition = ((int64_t)k / 50 * 40 + (k % 50 < 25 ? k % 50 : 30)) - 10000;

    return partition * PARTITION_MS + (k % 50 < 25 ? 7 : k % 50 * 3);
}

static uint32_t number_of(enum order order, uint32_t i)
{
    /* A multiplier without a common factor visits each once. */
    return order == RISING ? i : order == FALLING ? SAMPLES - 1 - i : i * 7919u % SAMPLES;
}

static void check_samples(struct tide_head *head, uint32_t from, uint32_t to)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    bool found = false;

    assert_int_equal(tide_head_select(head, &select, NULL, &set), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, set->count, time_of(from), time_of(to - 1), &batch),
                     TIDE_OK);
    for (size_t i = 0; i < batch.count; i++) {
        if (batch.series[i].count < 2) /* The other series. */
            continue;
        found = true;
        assert_int_equal(batch.series[i].count, to - from);
        for (uint32_t k = from; k < to; k++) {
            assert_true(batch.series[i].times_ms[k - from] == time_of(k));
            assert_true(batch.series[i].values[k - from] == (double)k);
        }
    }
    assert_true(found);
    set->ops->free(set);
    tide_arena_free(batch.arena);
}

static struct tide_head *restored(struct tide_head *head, const struct tide_head_options *options)
{
    struct tide_buf bytes = model_checkpoint(head);
    struct tide_reader reader = tide_reader(tide_buf_view(&bytes));
    struct tide_head *copy;

    assert_int_equal(tide_head_restore(options, &reader, &copy, NULL), TIDE_OK);
    tide_buf_deinit(&bytes);
    return copy;
}

static void check_same(struct tide_head *a, struct tide_head *b)
{
    struct tide_buf left = model_checkpoint(a), right = model_checkpoint(b);

    assert_true(tide_slice_eq(tide_buf_view(&left), tide_buf_view(&right)));
    tide_buf_deinit(&left);
    tide_buf_deinit(&right);
}

static void check_order(enum order order)
{
    struct tide_head_options options = tide_head_options_default;
    struct tide_head *head, *copy = NULL;
    struct tide_head_stats stats;
    uint32_t ref, other;

    options.partition_ms = PARTITION_MS;
    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    ref = add_series(head, 0);
    other = add_series(head, 1);
    for (uint32_t i = 0; i < SAMPLES; i++) {
        const uint32_t k = number_of(order, i);

        if (i == SAMPLES / 2) /* A replica that comes from a checkpoint does as the others do. */
            copy = restored(head, &options);
        assert_int_equal(append(head, ref, time_of(k), tide_value_bits(k)), TIDE_OK);
        if (copy != NULL)
            assert_int_equal(append(copy, ref, time_of(k), tide_value_bits(k)), TIDE_OK);
    }
    assert_int_equal(append(head, other, time_of(SAMPLES), tide_value_bits(1)), TIDE_OK);
    assert_int_equal(append(copy, other, time_of(SAMPLES), tide_value_bits(1)), TIDE_OK);
    check_same(head, copy);
    tide_head_stats(head, &stats);
    assert_int_equal(stats.samples, SAMPLES + 1);
    assert_true(stats.bytes_open + stats.bytes_sealed + stats.bytes_columns +
                    stats.bytes_out_of_order <
                SAMPLES * 40 + 100000);
    for (uint32_t k = 0; k < SAMPLES; k += 97) {
        assert_int_equal(append(head, ref, time_of(k), tide_value_bits(k)), TIDE_OK);
        assert_int_equal(append(head, ref, time_of(k), tide_value_bits(-1)),
                         TIDE_ERR_DUPLICATE_TIMESTAMP);
    }
    check_samples(head, 0, SAMPLES);
    check_samples(head, 1234, 5678);
    assert_int_equal(tide_head_truncate(head, time_of(SAMPLES / 2)), TIDE_OK);
    check_samples(head, SAMPLES / 2, SAMPLES);
    assert_int_equal(tide_head_truncate(head, INT64_MAX), TIDE_OK);
    tide_head_stats(head, &stats);
    assert_int_equal(stats.samples, 0);
    tide_head_free(copy);
    tide_head_free(head);
}

static void test_sparse_samples__samples_cost_little_in_any_order(void **state)
{
    (void)state;
    for (enum order order = RISING; order < ORDERS; order++)
        check_order(order);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sparse_samples__samples_cost_little_in_any_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
