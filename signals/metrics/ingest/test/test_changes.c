/* Everything that changes what a query reads is noted with the times that it changes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

/* The test looks at the times of these hours before now, in minutes. */
#define HOURS 12
#define MINUTES (HOURS * 60)

static int64_t minute_ms(int minute)
{
    return flush_now_ms - (MINUTES - minute) * MINUTE_MS;
}

struct changed_minutes {
    bool minutes[MINUTES];
    int count;
};

static void take(void *context, int64_t min_ms, int64_t max_ms)
{
    struct changed_minutes *changes = context;

    for (int i = 0; i < MINUTES; i++) {
        if (changes->minutes[i] || minute_ms(i) < min_ms || minute_ms(i) > max_ms)
            continue;
        changes->minutes[i] = true;
        changes->count++;
    }
}

static const struct changed_minutes *changes_since(struct flush_store *a, const char *tenant,
                                                   uint64_t since)
{
    static struct changed_minutes changes;
    const struct tide_source *source = tide_ingest_source(a->store.ingester);
    const struct tide_select select = {
        .tenant = tide_slice_str(tenant), .mint_ms = minute_ms(0), .maxt_ms = flush_now_ms};
    struct tide_diag diag = {{0}};

    changes = (struct changed_minutes){.count = 0};
    assert_int_equal(source->changes(source->context, &select, since, NULL,
                                     &(struct tide_changes_sink){&changes, take}, &diag),
                     TIDE_OK);
    return &changes;
}

static void write_at(struct flush_store *a, const char *name, int minute, double value)
{
    write_one(&a->store, "t", name, 1, minute_ms(minute), value);
}

static void delete_name(struct flush_store *a, const char *name, int from, int to)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    struct tide_diag diag = {{0}};

    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("__name__"),
                                       tide_slice_str(name), arena, NULL),
                     TIDE_OK);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(a->store.ingester, shard,
                                              &(struct tide_tombstone){.tenant = TIDE_SLICE("t"),
                                                                       .min_ms = minute_ms(from),
                                                                       .max_ms = minute_ms(to),
                                                                       .matchers = &matcher,
                                                                       .matcher_count = 1},
                                              &diag),
                         TIDE_OK);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static void test_changes__samples_of_any_age_are_noted(void **state)
{
    struct flush_store *a = *state;
    struct request request;
    struct outcome out;
    uint64_t since;

    for (int minute = 60; minute < MINUTES; minute++)
        write_at(a, "x", minute, minute);
    write_at(a, "h", 70, 1); /* Its shard knows the tenant from now on. */
    since = tide_epoch_end();
    assert_int_equal(changes_since(a, "t", since)->count, 0);
    write_at(a, "x", 30, 1);
    assert_int_equal(changes_since(a, "t", since)->count, 1);
    assert_true(changes_since(a, "t", since)->minutes[30]);
    assert_int_equal(changes_since(a, "other", since)->count, 0);

    since = tide_epoch_end();
    request_init(&request, &a->store, "t");
    request_histogram(&request, "h", 1, minute_ms(100), 1, 2);
    request_histogram(&request, "h", 1, minute_ms(90), 1, 2);
    request_sample(&request, "x", 1, minute_ms(200), 200);  /* It is there. */
    request_sample(&request, "x", 1, minute_ms(201), 1234); /* Refused. */
    request_send(&request, flush_now_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.reject_count, 1);
    assert_int_equal(changes_since(a, "t", since)->count, 2);
    assert_true(changes_since(a, "t", since)->minutes[90]);
    assert_true(changes_since(a, "t", since)->minutes[100]);
}

static void test_changes__deletions_are_noted(void **state)
{
    struct flush_store *a = *state;
    uint64_t since;

    for (int minute = 0; minute < MINUTES; minute += 10)
        write_at(a, "x", minute, minute);
    write_at(a, "y", 0, 1);
    since = tide_epoch_end();
    delete_name(a, "x", 100, 200); /* A part of the series. */
    assert_true(changes_since(a, "t", since)->minutes[100]);
    assert_true(changes_since(a, "t", since)->minutes[200]);
    since = tide_epoch_end();
    delete_name(a, "x", 0, MINUTES);
    assert_true(changes_since(a, "t", since)->minutes[0]);
    assert_true(changes_since(a, "t", since)->minutes[MINUTES - 10]);
    /* Now the tenant has nothing left in the shard of y. */
    since = tide_epoch_end();
    delete_name(a, "y", 0, MINUTES);
    assert_int_equal(changes_since(a, "t", since)->count, MINUTES);
}

static void test_changes__blocks_and_tombstones_are_noted(void **state)
{
    struct flush_store *a = *state;
    uint64_t since;

    for (int minute = 0; minute < MINUTES; minute += 10)
        write_at(a, "x", minute, minute);
    since = tide_epoch_end();
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_string_equal(read_all(&a->store, "t", "x"), "");
    assert_true(changes_since(a, "t", since)->minutes[0]);
    assert_true(changes_since(a, "t", since)->minutes[MINUTES - 10]);

    since = tide_epoch_end();
    delete_name(a, "x", 300, 310);
    assert_true(changes_since(a, "t", since)->minutes[300]);
    assert_true(changes_since(a, "t", since)->minutes[310]);
    assert_false(changes_since(a, "t", since)->minutes[100]);

    /* After a restart nothing is known of earlier times. */
    since = tide_epoch_end();
    store_close(&a->store);
    store_open(&a->store);
    assert_int_equal(changes_since(a, "t", since)->count, MINUTES);
}

static void test_changes__blocks_that_go_are_noted(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct tide_shard *shard;
    Store__Replace change = STORE__REPLACE__INIT;
    ProtobufCBinaryData name;
    uint64_t since;
    uint32_t id = 0;

    write_at(a, "x", 50, 1);
    assert_int_equal(flush_all(a), TIDE_OK);
    shard = tide__shard_use(a->store.ingester, id);
    while (shard->state->blocks.count == 0) {
        tide__shard_release(shard);
        shard = tide__shard_use(a->store.ingester, ++id);
    }
    name = tide_proto_bytes(tide__catalog_at(&shard->state->blocks, 0)->name);
    change.seen = shard->state->blocks.last + 1;
    change.names = &name;
    change.n_names = 1;
    write_at(a, "x", 600, 1); /* The tenant stays. */
    since = tide_epoch_end();
    assert_int_equal(catalog->replace(catalog->context, id, &change, NULL), TIDE_OK);
    assert_true(changes_since(a, "t", since)->minutes[50]);
    assert_false(changes_since(a, "t", since)->minutes[300]);
    tide__shard_release(shard);
}

static void test_changes__blocks_of_a_tenant_without_pushes_are_noted(void **state)
{
    struct flush_store *a = *state;
    uint64_t since = tide_epoch_end();

    assert_int_equal(changes_since(a, "restored", since)->count, 0);
    flush_add_block(a, "restored", minute_ms(50), minute_ms(60));
    assert_true(changes_since(a, "restored", since)->minutes[50]);
}

struct replacing {
    struct tide_shard *shard;
    struct shard_state *state;
};

/* Replaces the state of a shard. Like a restored checkpoint, this is the work of the loop's thread.
 */
static void replace_state(void *context, uint64_t applied)
{
    const struct replacing *replacing = context;

    replacing->state->next_index = applied + 1;
    tide__shard_state_set(replacing->shard, replacing->state);
}

/* Another replica's checkpoint is read before it replaces the state. */
static void test_changes__another_state_has_changed_everywhere(void **state)
{
    struct flush_store *a = *state;
    struct shard_state *prepared[STORE_SHARDS];
    struct head *head;
    uint64_t since;

    write_at(a, "x", 50, 1);
    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        assert_int_equal(tide__state_new(a->store.ingester, &prepared[id]), TIDE_OK);
        assert_int_equal(
            tide__state_head_new(prepared[id], &tide_metrics_signal, TIDE_SLICE("t"), &head),
            TIDE_OK);
    }
    since = tide_epoch_end();
    assert_int_equal(changes_since(a, "t", since)->count, 0);
    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        struct replacing replacing = {tide__shard_use(a->store.ingester, id), prepared[id]};

        assert_int_equal(tide_raft_group_call(replacing.shard->group, replace_state, &replacing),
                         TIDE_OK);
        tide__shard_release(replacing.shard);
    }
    assert_int_equal(changes_since(a, "t", since)->count, MINUTES);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, flush_setup, flush_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_changes__samples_of_any_age_are_noted),
        TEST(test_changes__deletions_are_noted),
        TEST(test_changes__blocks_and_tombstones_are_noted),
        TEST(test_changes__blocks_that_go_are_noted),
        TEST(test_changes__blocks_of_a_tenant_without_pushes_are_noted),
        TEST(test_changes__another_state_has_changed_everywhere),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
