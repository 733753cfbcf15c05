/* The usage and the limits of owners, in a store whose clock and coordinator the test controls. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

#include "tide/base/clock.h"
#include "tide/ingester/owner_usage.h"
#include "tide/ingester/shard_service.h"

#include <stdio.h>

/* An outcome has room for the rejects of so many series. */
#define REQUEST_SERIES 50

/* ---- Writing ---- */

/* Adds a sample of x{n="N", team="TEAM"}, which lacks the last label if the team is empty. */
static void add_sample(struct request *request, const char *team, int n, int64_t ts_ms)
{
    char number[16];
    struct tide_label pairs[] = {{TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("x")},
                                 {TIDE_SLICE("n"), {NULL, 0}},
                                 {TIDE_SLICE("team"), tide_slice_str(team)}};
    const struct tide_labels labels = {pairs, team[0] == '\0' ? 2 : 3};
    struct tide_push_builder *builder;
    struct tide_hash128 identity;

    snprintf(number, sizeof(number), "%d", n);
    pairs[1].value = tide_slice_str(number);
    identity = tide_labels_identity(TIDE_SLICE("t"), labels,
                                    tide_ingester_identity_seed(request->store->ingester));
    builder = &request->builders[tide_key_shard(tide_identity_key(identity), STORE_SHARDS)];
    tide_push_add_sample(builder, tide_push_add_series(builder, identity, labels) | TIDE_PUSH_NEW,
                         ts_ms, tide_value_bits(1));
}

static bool is_scarce(const struct outcome *out)
{
    for (uint32_t i = 0; i < out->reject_count; i++)
        if (out->rejects[i].why == TIDE_ERR_SERIES_SCARCE)
            return true;
    return false;
}

/* Writes a sample to each of the first `count` series of a team, until each is stored or rejected
 * for good. Returns how many were stored. */
static int offer_at(struct store *store, const char *team, int count, int64_t ts_ms)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + 60000;
    struct request request;
    int stored = count;

    request_init(&request, store, "t");
    for (int from = 0; from < count;) {
        struct outcome out;

        for (int n = from; n < from + REQUEST_SERIES && n < count; n++)
            add_sample(&request, team, n, ts_ms);
        request_send(&request, flush_now_ms, &out);
        assert_int_equal(out.err, TIDE_OK);
        assert_true(tide_clock_mono_ms() < deadline_ms);
        if (is_scarce(&out)) {
            tide_clock_sleep_ms(2);
            continue;
        }
        stored -= (int)out.reject_count;
        from += REQUEST_SERIES;
    }
    request_deinit(&request);
    return stored;
}

static int offer(struct store *store, const char *team, int count)
{
    return offer_at(store, team, count, flush_now_ms - MINUTE_MS);
}

/* Offers one series of each of some teams with made-up names. Returns how many were stored. */
static int offer_junk(struct store *store, int first, int count)
{
    int stored = 0;

    for (int n = first; n < first + count; n++) {
        char team[32];

        snprintf(team, sizeof(team), "junk-%03d", n);
        stored += offer(store, team, 1);
    }
    return stored;
}

/* ---- Settings and usage ---- */

static void set_label(struct store *store, const char *label, uint32_t owners_max)
{
    store->options.limits.attribution.label = tide_slice_str(label);
    store->options.limits.attribution.owners_max = owners_max;
    store_reload(store);
}

static void ignore_owners(void *context, const struct tide_tenant_owners *owners)
{
    (void)context, (void)owners;
}

static void coordinate(struct store *store)
{
    const struct tide_shard_client client = tide_ingester_shard_client(store->ingester);

    assert_int_equal(tide_owners_coordinate(&client, NULL, ignore_owners, NULL), TIDE_OK);
}

/* Returns the usage of an owner without its texts. If it is not listed, all is 0. Sets *count to
 * the number of owners. */
static struct tide_owner_usage usage_among(struct store *store, const char *name, size_t *count)
{
    const struct tide_shard_client client = tide_ingester_shard_client(store->ingester);
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_owner_usage usage = {.series = 0};
    struct tide_tenant_owners owners;

    assert_int_equal(
        tide_owner_usage_get(&client, TIDE_SLICE("t"), TIDE_SLICE(""), arena, &owners, NULL),
        TIDE_OK);
    for (size_t i = 0; i < owners.count; i++)
        if (tide_slice_eq(owners.owners[i].name, tide_slice_str(name)))
            usage = owners.owners[i];
    usage.name = (struct tide_slice){NULL, 0};
    *count = owners.count;
    tide_arena_free(arena);
    return usage;
}

static struct tide_owner_usage usage_of(struct store *store, const char *name)
{
    return usage_among(store, name, &(size_t){0});
}

static size_t count_owners(struct store *store)
{
    size_t count = 0;

    (void)usage_among(store, "", &count);
    return count;
}

static void restart_from_checkpoint(struct store *store)
{
    struct tide_diag diag = {{0}};

    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    store_close(store);
    store_open(store);
}

static void delete_team(struct store *store, const char *team)
{
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_EQ, .name = TIDE_SLICE("team"), .value = tide_slice_str(team)};
    const struct tide_tombstone t = {.tenant = TIDE_SLICE("t"),
                                     .min_ms = INT64_MIN,
                                     .max_ms = INT64_MAX,
                                     .matchers = &matcher,
                                     .matcher_count = 1};
    struct tide_diag diag = {{0}};

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(tide_ingester_delete(store->ingester, id, &t, &diag), TIDE_OK);
}

/* ---- Usage ---- */

static void expect_usage(struct store *store, const char *name, uint64_t series,
                         uint64_t new_series, uint64_t samples)
{
    const struct tide_owner_usage usage = usage_of(store, name);

    assert_int_equal(usage.series, series);
    assert_int_equal(usage.new_series, new_series);
    assert_int_equal(usage.items[TIDE_SIGNAL_METRICS], samples);
}

static void test_owners__each_sample_counts_once_also_after_restarts(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    assert_int_equal(offer(store, "a", 10), 10);
    set_label(store, "team", 10);
    expect_usage(store, "a", 10, 0, 0);
    assert_int_equal(offer(store, "a", 30), 30); /* Ten of them are repeated. */
    assert_int_equal(offer(store, "", 4), 4);
    assert_int_equal(offer_at(store, "a", 5, flush_now_ms), 5);
    store_close(store);
    store_open(store);
    expect_usage(store, "a", 30, 20, 25);
    restart_from_checkpoint(store);
    assert_int_equal(offer_at(store, "a", 7, flush_now_ms), 7);
    expect_usage(store, "a", 30, 20, 27);
    expect_usage(store, TIDE_OWNER_MISSING, 4, 4, 4);
    assert_int_equal(usage_of(store, "a").series_day_ago, 10);

    set_label(store, "n", 100);
    expect_usage(store, "3", 2, 0, 0);
    assert_int_equal(count_owners(store), 30);
    set_label(store, "", 0);
    assert_int_equal(count_owners(store), 0);
}

static void test_owners__lose_the_series_that_leave_the_head(void **state)
{
    struct flush_store *a = *state;
    struct store *store = &a->store;
    uint64_t old_bytes, new_bytes;

    store_clock_set(store, flush_now_ms);
    set_label(store, "team", 10);
    assert_int_equal(offer_at(store, "old", 30, flush_now_ms - 6 * HOUR_MS), 30);
    assert_int_equal(offer(store, "new", 10), 10);
    assert_int_equal(flush_all(a), TIDE_OK);
    expect_usage(store, "old", 0, 30, 30);
    expect_usage(store, "new", 10, 10, 10);

    old_bytes = usage_of(store, "old").stored_bytes[TIDE_SIGNAL_METRICS];
    new_bytes = usage_of(store, "new").stored_bytes[TIDE_SIGNAL_METRICS];
    assert_true(new_bytes > 3);
    assert_in_range(old_bytes, 3 * new_bytes - 4, 3 * new_bytes + 4);
    delete_team(store, "new");
    expect_usage(store, "new", 0, 10, 10);
}

/* ---- Limits ---- */

static void test_owners__limits_are_exact_also_if_they_come_later(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    const struct tide_owner_override overrides[] = {{TIDE_SLICE("big"), 70},
                                                    {TIDE_SLICE("free"), 0}};

    /* One shard has more of these than its part of a limit of 2 would be. */
    assert_int_equal(offer(store, "early", 2), 2);
    assert_int_equal(offer(store, "large", 12), 12);
    store->options.limits.others.shard.series_per_owner_max = 2;
    store->options.limits.attribution.overrides = overrides;
    store->options.limits.attribution.override_count = 2;
    set_label(store, "team", 10);
    assert_int_equal(offer(store, "early", 40), 2);
    assert_int_equal(offer(store, "large", 40), 12);
    assert_int_equal(offer(store, "", 40), 2);
    assert_int_equal(offer(store, "big", 100), 70);
    assert_int_equal(offer(store, "free", 100), 100);

    restart_from_checkpoint(store);
    assert_int_equal(offer(store, "big", 100), 70);
    store->options.limits.others.shard.series_per_owner_max = 25;
    store_reload(store);
    assert_int_equal(offer(store, "early", 40), 25);
    assert_int_equal(offer(store, "large", 40), 25);
}

static void test_owners__a_flush_makes_no_room_in_a_limit(void **state)
{
    struct flush_store *a = *state;
    const struct tide_owner_override override = {TIDE_SLICE("a"), 5};

    store_clock_set(&a->store, flush_now_ms);
    a->store.options.limits.attribution.overrides = &override;
    a->store.options.limits.attribution.override_count = 1;
    set_label(&a->store, "team", 10);
    assert_int_equal(offer_at(&a->store, "a", 5, flush_now_ms - 6 * HOUR_MS), 5);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(usage_of(&a->store, "a").limited_series, 5);
}

static void test_owners__junk_values_displace_nobody_and_share_one_limit(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    uint64_t samples;
    int stored;

    store->options.limits.others.shard.series_per_owner_max = 20;
    set_label(store, "team", 4);
    assert_int_equal(offer(store, "real", 1), 1); /* Two shards have not seen it. */
    coordinate(store);

    /* Each shard admits three further values, of which three remain in all. */
    stored = offer_junk(store, 0, 80);
    assert_in_range(stored, 20 + 3, 20 + 3 * STORE_SHARDS);
    samples = usage_of(store, TIDE_OWNER_OVERFLOW).items[TIDE_SIGNAL_METRICS];
    coordinate(store);
    restart_from_checkpoint(store);
    assert_int_equal(count_owners(store), 4 + 1);
    expect_usage(store, TIDE_OWNER_OVERFLOW, (uint64_t)stored - 3, (uint64_t)stored - 3, samples);
    assert_int_equal(offer_junk(store, 100, 20), 0);
    assert_int_equal(offer(store, "real", 40), 20);

    /* Room for more owners takes series out of the overflow. */
    set_label(store, "team", 200);
    assert_int_equal(usage_of(store, TIDE_OWNER_OVERFLOW).series, 0);
}

static void test_owners__a_larger_newcomer_displaces_no_confirmed_owner(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    set_label(store, "team", 2);
    assert_int_equal(offer(store, "real", 1), 1);
    coordinate(store);
    for (int n = 0; n < 12; n++) { /* The shards get different values for their last place. */
        assert_int_equal(offer_junk(store, n, 1), 1);
    }
    for (int n = 0; n < 12; n++) {
        char team[32];

        snprintf(team, sizeof(team), "junk-%03d", n);
        assert_int_equal(offer(store, team, 30), 30);
    }
    coordinate(store);
    expect_usage(store, "real", 1, 1, 1);
    assert_int_equal(usage_of(store, TIDE_OWNER_OVERFLOW).series, 11 * 30);
}

static void test_owners__idle_ones_expire_and_make_room(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    set_label(store, "team", 2);
    assert_int_equal(offer(store, "gone", 9), 9);
    assert_int_equal(offer(store, "stays", 9), 9);
    coordinate(store);
    assert_int_equal(offer(store, "waits", 30), 30);
    delete_team(store, "gone");
    store_pass(store, 50 * MINUTE_MS);
    coordinate(store);
    expect_usage(store, "gone", 0, 9, 9);

    store_pass(store, 12 * MINUTE_MS);
    coordinate(store);
    expect_usage(store, "gone", 0, 0, 0);
    expect_usage(store, "stays", 9, 9, 9);
    expect_usage(store, "waits", 30, 0, 0);
    expect_usage(store, TIDE_OWNER_OVERFLOW, 0, 30, 30);
}

/* The clock of the log would need 720 items for a day, so the test advances the tables itself. */
static void pass_a_day(void *context, uint64_t applied)
{
    (void)applied;
    for (int minute = 0; minute < 24 * 60; minute++)
        tide__owners_advance(((struct tide_shard *)context)->state, MINUTE_MS);
}

static void test_owners__remember_their_series_of_a_day_ago(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    set_label(store, "team", 2);
    assert_int_equal(offer(store, "a", 9), 9);
    assert_int_equal(usage_of(store, "a").series_day_ago, 0);
    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        struct tide_shard *shard = store->ingester->shards[id];

        assert_int_equal(tide_raft_group_call(shard->group, pass_a_day, shard), TIDE_OK);
    }
    assert_int_equal(offer(store, "a", 40), 40);
    assert_int_equal(usage_of(store, "a").series_day_ago, 9);
}

static void test_owners__a_full_tenant_keeps_room_for_small_ones(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    int large, second;

    store->options.limits.others.shard.series_max = 3000;
    set_label(store, "team", 1000);
    assert_int_equal(offer(store, "small", 3), 3);
    assert_int_equal(offer(store, "second", 3), 3);
    large = offer(store, "large", 3000);
    assert_int_equal(large, 2700 - 6);
    coordinate(store);

    /* Neither another runaway nor a burst of new values takes all that is left. */
    second = offer(store, "second", 400);
    assert_in_range(second, 50, 200);
    assert_in_range(offer_junk(store, 0, 200), 10, 110);
    assert_int_equal(offer(store, "small", 7), 7);
    assert_int_equal(offer(store, "large", 3000), large);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_owners__##name, flush_setup, flush_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(each_sample_counts_once_also_after_restarts),
                                       TEST(lose_the_series_that_leave_the_head),
                                       TEST(limits_are_exact_also_if_they_come_later),
                                       TEST(a_flush_makes_no_room_in_a_limit),
                                       TEST(junk_values_displace_nobody_and_share_one_limit),
                                       TEST(a_larger_newcomer_displaces_no_confirmed_owner),
                                       TEST(idle_ones_expire_and_make_room),
                                       TEST(remember_their_series_of_a_day_ago),
                                       TEST(a_full_tenant_keeps_room_for_small_ones)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
