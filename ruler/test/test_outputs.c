/* The results of a rule on their way to the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "output_series_private.h"

#include "tide/base/clock.h"

#include <stdio.h>

#define LABEL_BYTES_MAX 60000

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

/* Counts the samples of a push, and gives a reference to each of its series. */
static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_result result = {.err = TIDE_OK};
    struct tide_push push;

    (void)shard;
    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &push), TIDE_OK);
    *(size_t *)context += push.sample_count;
    result.new_refs = tide_arena_new_array(arena, push.series_count + 1, sizeof(uint32_t));
    result.new_ref_count = push.series_count;
    assert_non_null(result.new_refs);
    done(done_context, &result);
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
}

static void store_series(int series, int label_bytes)
{
    static char value[LABEL_BYTES_MAX + 1];
    struct tide__outputs outputs = {.turn = 0};
    struct tide__outputs *const list = &outputs;
    const struct tide_slice tenant = TIDE_SLICE("t");
    size_t stored = 0;
    const struct tide_push_sink sink = {.context = &stored, .routing = routing, .push = push};
    const struct tide__appender store = {.sink = &sink, .identity_seed = 1};
    uint64_t refused = 0;

    tide__outputs_begin(&outputs);
    for (int i = 0; i < series; i++) {
        const struct tide_label pair = {TIDE_SLICE("id"),
                                        {(const uint8_t *)value, (size_t)label_bytes}};

        (void)snprintf(value, sizeof(value), "%0*d", label_bytes, i);
        assert_int_equal(
            tide__outputs_add(&outputs, &store, tenant, (struct tide_labels){&pair, 1}, 1, NULL),
            TIDE_OK);
    }
    assert_int_equal(
        tide__outputs_write(&list, 1, &store, tenant, tide_clock_wall_ms(), true, &refused, NULL),
        TIDE_OK);
    assert_int_equal(stored, series);
    assert_int_equal(refused, 0);
    /* A rule that has no results any more keeps no room for them. */
    tide__outputs_begin(&outputs);
    assert_int_equal(
        tide__outputs_write(&list, 1, &store, tenant, tide_clock_wall_ms(), false, &refused, NULL),
        TIDE_OK);
    assert_in_range(outputs.series.count + outputs.series.bucket_count, 0, 100);
    tide__outputs_deinit(&outputs);
}

/* 40 MB of labels do not fit into one push, whether they are many or long. */
static void test_outputs__stores_more_than_a_push_has_room_for(void **state)
{
    (void)state;
    store_series(80000, 500);
    store_series(700, LABEL_BYTES_MAX);
}

/* Shard 0 is split in halves, and the ruler hears of that after its first rejected push. */
static struct {
    struct tide_routing known, truth;
    unsigned samples[2], labels[2];
    uint32_t keys[100]; /* Each reference has a key. Only one of the shards knows it. */
    uint32_t shards[100], ref_count;
} split;

static struct tide_routing split_routing(void *context)
{
    (void)context;
    return split.known;
}

static void split_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                       void *done_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_reject rejects[100];
    uint32_t refs[100];
    struct tide_push_result result = {.new_refs = refs, .rejects = rejects};
    struct tide_push push;

    (void)context;
    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &push), TIDE_OK);
    for (uint32_t i = 0; i < push.series_count; i++)
        if (tide_routing_shard(&split.truth, tide_tenant_hash(push.tenant),
                               tide_identity_key(push.series[i].identity)) != shard)
            result.err = TIDE_ERR_STALE_ROUTING;
    for (uint32_t i = 0; result.err == TIDE_OK && i < push.series_count; i++) {
        split.keys[split.ref_count] = tide_identity_key(push.series[i].identity);
        split.shards[split.ref_count] = shard;
        split.labels[shard]++;
        refs[result.new_ref_count++] = split.ref_count++;
    }
    for (uint32_t i = 0; result.err == TIDE_OK && i < push.sample_count; i++) {
        const uint32_t ref =
            push.refs[i] >= TIDE_PUSH_NEW ? refs[push.refs[i] - TIDE_PUSH_NEW] : push.refs[i];

        assert_int_equal(split.shards[ref], shard); /* Otherwise it means another series. */
        if (tide_routing_shard(&split.truth, tide_tenant_hash(push.tenant), split.keys[ref]) ==
            shard)
            split.samples[shard]++;
        else
            rejects[result.reject_count++] = (struct tide_push_reject){i, TIDE_ERR_NOT_FOUND};
    }
    if (result.err != TIDE_OK)
        split.known = split.truth;
    done(done_context, &result);
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
}

static void write_across_split(bool is_known)
{
    const struct tide_push_sink sink = {.routing = split_routing, .push = split_push};
    const struct tide__appender store = {.sink = &sink, .identity_seed = 1};
    const struct tide_slice tenant = TIDE_SLICE("t");
    struct tide__outputs outputs = {.turn = 0};
    struct tide__outputs *const list = &outputs;
    struct tide_split_table *table;
    uint64_t refused = 0;

    assert_int_equal(tide_split_table_new(&table), TIDE_OK);
    tide_split_table_add(
        table, 1,
        (struct tide_split){0, tide_position(tide_tenant_hash(tenant), UINT32_C(1) << 31)});
    memset(&split, 0, sizeof(split));
    split.known = split.truth = (struct tide_routing){table, 1, 1};
    for (int turn = 0; turn < 2; turn++) {
        tide__outputs_begin(&outputs);
        for (uint8_t name = 'a'; name <= 'z'; name++) {
            const struct tide_label pair = {TIDE_SLICE("id"), {&name, 1}};

            assert_int_equal(tide__outputs_add(&outputs, &store, tenant,
                                               (struct tide_labels){&pair, 1}, 1, NULL),
                             TIDE_OK);
        }
        assert_int_equal(tide__outputs_write(&list, 1, &store, tenant, turn, true, &refused, NULL),
                         TIDE_OK);
        split.truth.shard_count = 2;
        if (is_known)
            split.known = split.truth;
    }
    assert_int_equal(refused, 0);
    assert_int_equal(split.samples[0] + split.samples[1], 2 * 26);
    assert_int_equal(split.labels[0], 26);
    assert_in_range(split.labels[1], 1, 25);
    tide__outputs_deinit(&outputs);
    tide_split_table_free(table);
}

static void test_outputs__follow_their_series_to_a_new_shard(void **state)
{
    (void)state;
    write_across_split(false);
    write_across_split(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_outputs__stores_more_than_a_push_has_room_for),
        cmocka_unit_test(test_outputs__follow_their_series_to_a_new_shard),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
