/* Metrics share their shards with another signal, and their heads can be split. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"
#include "support_toy.h"

#include <stdio.h>
#include <stdlib.h>

#define SERIES 60

/* ---- Two signals ---- */

static void count_block(void *context, const struct tide_block_entry *block)
{
    assert_int_equal(block->signal, TIDE_SIGNAL_METRICS);
    *(uint64_t *)context += block->samples;
}

static void no_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context;
    fail_msg("a query of metrics got a tombstone of signal %d", tombstone->signal);
}

static uint64_t samples_in_blocks(struct store *store)
{
    const struct tide_source *source = tide_ingest_source(store->ingester);
    uint64_t samples = 0;
    const struct tide_catalog_sink sink = {&samples, count_block, no_tombstone};
    const struct tide_select select = {
        .tenant = TIDE_SLICE("t"), .maxt_ms = INT64_MAX, .catalog = &sink};
    struct tide_series_set *set;

    assert_int_equal(source->select(source->context, &select, NULL, &set, NULL), TIDE_OK);
    set->ops->free(set);
    return samples;
}

static void expect_records(struct flush_store *a, size_t in_heads, size_t in_blocks)
{
    struct toy_contents contents = {.blocks = 0};

    assert_int_equal(toy_read(a->store.ingester, a->objects, 0, "t", &contents), TIDE_OK);
    assert_int_equal(contents.in_heads.len, in_heads * sizeof(struct toy_record));
    assert_int_equal(contents.in_blocks.len, in_blocks * sizeof(struct toy_record));
    toy_contents_deinit(&contents);
}

static void write_both(struct flush_store *a, int64_t time_ms)
{
    for (int n = 0; n < 10; n++)
        write_one(&a->store, "t", "x", n, time_ms, n);
    assert_int_equal(toy_push(a->store.ingester, 0, "t", &(struct toy_record){1, time_ms, 2}, 1),
                     TIDE_OK);
}

static void test_signal__two_signals_share_a_shard(void **state)
{
    struct flush_store *a = *state;
    const struct tide_tombstone all = {
        .signal = TOY_SIGNAL, .tenant = TIDE_SLICE("t"), .max_ms = INT64_MAX};
    struct tide_diag diag;
    char *before;

    assert_int_equal(
        toy_push(a->store.ingester, 0, "t", &(struct toy_record){1, flush_now_ms, 2}, 1),
        TIDE_ERR_NEWER);
    store_close(&a->store);
    a->store.options.signals.of[TOY_SIGNAL] = &toy_signal;
    a->store.options.tenants_max = 1; /* It counts for each signal. */
    store_open(&a->store);
    write_both(a, flush_now_ms);
    assert_int_equal(flush_all(a), TIDE_OK);
    write_both(a, flush_now_ms + 1);
    before = strdup(read_all(&a->store, "t", "x"));
    store_close(&a->store);

    /* A process that lacks a signal does not start without its data. */
    a->store.options.signals.of[TOY_SIGNAL] = NULL;
    store_open_err(&a->store, &diag);
    assert_non_null(strstr(diag.text, "signal 1"));
    a->store.options.signals.of[TOY_SIGNAL] = &toy_signal;
    store_open(&a->store);
    expect_records(a, 1, 1);

    assert_int_equal(tide_ingester_delete(a->store.ingester, 0, &all, NULL), TIDE_OK);
    expect_records(a, 0, 0);
    assert_int_equal(samples_in_blocks(&a->store), 10);
    assert_string_equal(read_all(&a->store, "t", "x"), before);
    free(before);
}

/* ---- Splitting ---- */

/* Reads the last checkpoint of shard 0 into a new state. */
static struct shard_state *read_checkpoint(struct store *store)
{
    const struct tide_shard *shard = store->ingester->shards[0];
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    struct tide_buf bytes = {0};
    struct shard_state *copy;
    char path[512];

    shard_file(store, 0, TIDE__CHECKPOINT_PREFIX, path, sizeof(path));
    assert_int_equal(tide_file_read(path, 1u << 20, &bytes, NULL), TIDE_OK);
    descriptor.bytes = bytes.len;
    descriptor.crc = tide_crc32c(0, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
    assert_int_equal(
        tide__checkpoint_read(shard, shard->checkpoint_index, &descriptor, path, &copy, NULL),
        TIDE_OK);
    return copy;
}

static struct tenant *tenant_of(struct shard_state *state)
{
    return tide__state_head_find(state, TIDE_SIGNAL_METRICS, TIDE_SLICE("t"))->data;
}

static uint32_t key_of(struct tenant *tenant, uint32_t ref)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_labels labels;
    uint32_t key;

    assert_int_equal(tide_head_labels(tenant->head, ref, arena, &labels), TIDE_OK);
    key = (uint32_t)(tide_labels_identity(tenant->name, labels, tenant->ingest->identity_seed).hi >>
                     32);
    tide_arena_free(arena);
    return key;
}

static void expect_half(struct store *store, struct tenant *whole, uint32_t key, bool upper)
{
    struct shard_state *state = read_checkpoint(store);
    struct tenant *half = tenant_of(state);
    const struct tide_label name = {TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("m")};
    const struct tide_hash128 identity = tide_labels_identity(
        half->name, (struct tide_labels){&name, 1}, half->ingest->identity_seed);
    const bool owns_name = tide_keys_have(half->keys, tide_identity_key(identity)) &&
                           (tide_identity_key(identity) >= key) == upper;
    struct tide_metadata_table *metadata;
    uint32_t series = 0, empty;

    /* This series has neither samples nor an entry in the table of idle ones. */
    assert_int_equal(tide_head_series(half->head, identity, (struct tide_labels){&name, 1}, &empty),
                     TIDE_OK);
    assert_int_equal(tide__tenant_metadata(half, &metadata), TIDE_OK);
    assert_int_equal(
        tide_metadata_table_set(metadata, &(struct tide_metadata){.metric = name.value}), TIDE_OK);
    assert_int_equal(tide_metrics_signal.heads->split(half, key, upper), TIDE_OK);
    assert_int_equal(tide_head_contains(half->head, empty), owns_name);
    assert_int_equal(tide_metadata_table_count(metadata), owns_name);
    for (uint32_t ref = 0; ref < tide_head_ref_count(whole->head); ref++) {
        const bool stays = (key_of(whole, ref) >= key) == upper;

        assert_int_equal(tide_head_contains(half->head, ref), stays);
        if (stays)
            assert_int_equal(key_of(half, ref), key_of(whole, ref));
        series += stays;
    }
    assert_int_equal(tide_head_sample_count(half->head), 2 * series);
    assert_int_equal(tide_exemplars_count(half->exemplars), series);
    tide__state_unref(state);
}

static void test_signal__a_head_is_split_at_a_key(void **state)
{
    struct store *store = *state;
    struct shard_state *whole;
    struct request request;
    struct outcome out;

    store->options.exemplars_max = UINT32_MAX; /* Any range of keys has room for all. */
    store_open(store);
    request_init(&request, store, "t");
    for (int n = 0; n < SERIES; n++) {
        uint32_t shard;
        const uint32_t ref = request_series(&request, "x", n, &shard);

        tide_push_add_sample(&request.builders[shard], ref, 1000, tide_value_bits(n));
        tide_push_add_sample(&request.builders[shard], ref, 2000, tide_value_bits(n));
        tide_push_add_exemplar(&request.builders[shard], ref,
                               &(struct tide_exemplar){.ts_ms = 2000});
    }
    request_send(&request, 2000, &out);
    request_deinit(&request);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(tide_ingester_checkpoint(store->ingester, NULL), TIDE_OK);

    whole = read_checkpoint(store);
    for (int upper = 0; upper < 2; upper++) {
        expect_half(store, tenant_of(whole), 0, upper);
        expect_half(store, tenant_of(whole), key_of(tenant_of(whole), 0), upper);
        expect_half(store, tenant_of(whole), UINT32_MAX / STORE_SHARDS / 2, upper);
    }
    tide__state_unref(whole);
}

/* Otherwise a sender that does not know of a split would leave it in the wrong half. */
static void test_signal__a_push_states_the_key_of_its_metadata(void **state)
{
    struct store *store = *state;
    struct tide_metadata metadata = {.kind = TIDE_KIND_GAUGE};
    struct tide_push_summary summary;
    struct tide_buf push = {0};
    struct request request;

    store_open(store);
    request_init(&request, store, "t");
    metadata.metric = request_metric_of(&request, 1);
    request_metadata(&request, &metadata);
    assert_int_equal(tide_push_encode(&request.builders[1], TIDE_SLICE("t"), 0, &push), TIDE_OK);
    assert_int_equal(tide_metrics_signal.pushes->check(
                         tide_ingester_context(store->ingester, TIDE_SIGNAL_METRICS),
                         tide_buf_view(&push), &summary, NULL),
                     TIDE_OK);
    assert_int_equal(tide_keys_count(summary.keys), 1);
    assert_int_equal(tide_key_shard(summary.keys.first, STORE_SHARDS), 1);
    tide_buf_deinit(&push);
    request_deinit(&request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_signal__two_signals_share_a_shard, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_signal__a_head_is_split_at_a_key, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_signal__a_push_states_the_key_of_its_metadata,
                                        store_setup, store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
