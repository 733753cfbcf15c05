/* Who gets the room that is left for new series, and when a refusal becomes final. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "service/series_shares_private.h"

#include <stdio.h>

#define PERCENT_BYTES UINT64_C(100000)
#define SERIES_BYTES 1000u
#define SECOND_MS 1000
#define SETTLE_MS 10000

/* A node whose pinned memory follows the series that it admits. */
static struct {
    struct series_shares shares;
    struct shares_facts facts;
    uint64_t pinned_bytes, work_bytes;
    const struct shortage *cause;
} node;

static int setup(void **unused)
{
    (void)unused;
    memset(&node, 0, sizeof(node));
    node.facts = (struct shares_facts){.now_ms = 1000000, .replicas_per_leader = 1};
    return 0;
}

static uint64_t percent(void)
{
    return (node.pinned_bytes + PERCENT_BYTES / 2) / PERCENT_BYTES;
}

static struct tide_series_candidate series_of(enum tide_candidate_kind kind, const char *job,
                                              const char *metric)
{
    return (struct tide_series_candidate){.kind = kind,
                                          .origin = {TIDE_SLICE("job"), tide_slice_str(job)},
                                          .metric = tide_slice_str(metric),
                                          .bytes = SERIES_BYTES};
}

static enum tide_err offer_to(const char *tenant, struct tide_series_candidate series)
{
    enum tide_err err;

    node.facts.memory = tide_memory_decide(
        &(struct tide_memory_facts){.capacity_bytes = 200 * PERCENT_BYTES,
                                    .write_limit_bytes = 100 * PERCENT_BYTES,
                                    .resident_bytes = node.pinned_bytes + node.work_bytes,
                                    .work_peak_bytes = node.work_bytes});
    tide__shares_update(&node.shares, &node.facts);
    err =
        tide__shares_admit(&node.shares, &node.facts, tide_slice_str(tenant), &series, &node.cause);
    if (err == TIDE_OK)
        node.pinned_bytes += (uint64_t)series.bytes * node.facts.replicas_per_leader;
    return err;
}

static enum tide_err offer(const char *job)
{
    return offer_to("a", series_of(TIDE_CANDIDATE_NEW, job, job));
}

/* Offers new series until one is refused, and returns why. */
static enum tide_err flood(const char *job)
{
    enum tide_err err;

    while ((err = offer(job)) == TIDE_OK)
        assert_true(percent() <= 100);
    return err;
}

/* Lets a sender retry once a second, and returns the seconds until the refusal is final. */
static int seconds_until_final(const char *job)
{
    int seconds = 0;

    for (; flood(job) == TIDE_ERR_MEMORY_SHORT; seconds++) {
        node.facts.now_ms += SECOND_MS;
        assert_true(seconds <= 100);
    }
    return seconds;
}

static void evict(void)
{
    assert_true(node.shares.wants_eviction);
    node.shares.wants_eviction = false;
    node.pinned_bytes = 0;
    node.facts.eviction = (struct eviction_times){.ended_ms = node.facts.now_ms,
                                                  .settled_ms = node.facts.now_ms + SETTLE_MS};
    node.facts.awaits_evicted = true;
}

/* Floods until the node has evicted. */
static void flood_until_evicted(const char *job)
{
    assert_int_equal(flood(job), TIDE_ERR_MEMORY_SHORT);
    assert_false(node.shares.wants_eviction);
    node.facts.now_ms += 2 * SECOND_MS;
    assert_int_equal(flood(job), TIDE_ERR_MEMORY_SHORT);
    evict();
}

static void test_series_shares__each_flood_takes_half_of_what_is_left(void **unused)
{
    (void)unused;
    for (uint32_t replicas = 1; replicas <= 3; replicas += 2) {
        setup(NULL);
        node.facts.replicas_per_leader = replicas;
        assert_int_equal(flood("first"), TIDE_ERR_MEMORY_SHORT);
        assert_int_equal(percent(), 85);
        assert_true(tide_slice_eq(tide__shortage_name(&node.cause->origin), TIDE_SLICE("first")));
        assert_int_equal(flood("second"), TIDE_ERR_MEMORY_SHORT);
        assert_int_equal(percent(), 90);
        assert_int_equal(offer("small"), TIDE_OK);
        assert_int_equal(offer("first"), TIDE_ERR_MEMORY_SHORT);
    }
}

static void test_series_shares__growth_before_the_pressure_does_not_count(void **unused)
{
    (void)unused;
    while (percent() < 70)
        assert_int_equal(offer("large"), TIDE_OK);
    flood("flood");
    assert_int_equal(offer("large"), TIDE_OK);
}

static void test_series_shares__ever_new_origins_leave_room_for_others(void **unused)
{
    char name[32];
    int n = 0;

    (void)unused;
    do
        snprintf(name, sizeof(name), "junk-%d", n++);
    while (offer_to("a", series_of(TIDE_CANDIDATE_NEW, name, "one")) == TIDE_OK);
    assert_int_equal(node.cause->scope, SCOPE_METRIC);
    assert_int_equal(offer("small"), TIDE_OK);
    do
        snprintf(name, sizeof(name), "junk-%d", n++);
    while (offer(name) == TIDE_OK);
    assert_int_equal(node.cause->scope, SCOPE_TENANT);
    assert_int_equal(percent(), 91);
    assert_int_equal(offer_to("b", series_of(TIDE_CANDIDATE_NEW, "small", "one")), TIDE_OK);
    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_DERIVED, name, "ALERTS")), TIDE_OK);
}

static void test_series_shares__without_an_eviction_a_sender_waits_for_a_minute(void **unused)
{
    (void)unused;
    assert_int_equal(seconds_until_final("flood"), 60);
}

static void test_series_shares__a_flood_that_outgrows_the_reserve_loses_series(void **unused)
{
    const struct tide_series_candidate evicted =
        series_of(TIDE_CANDIDATE_EVICTED, "flood", "flood");

    (void)unused;
    flood_until_evicted("flood");
    (void)seconds_until_final("flood");
    node.pinned_bytes = 97 * PERCENT_BYTES;
    assert_int_equal(offer("flood"), TIDE_ERR_MEMORY_LIMIT);
    node.facts.now_ms += SECOND_MS;
    evict();
    while (offer_to("a", evicted) == TIDE_OK)
        assert_true(percent() <= 75);
    assert_int_equal(offer_to("a", evicted), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED, "other", "flood")), TIDE_OK);

    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED, "flood", "up")), TIDE_OK);

    /* What it has lost may be older than the flood, and is not locked out for good. */
    node.pinned_bytes = 87 * PERCENT_BYTES;
    for (int seconds = 0; seconds < 150; seconds += 10, node.facts.now_ms += 10 * SECOND_MS)
        assert_int_equal(offer("flood"), TIDE_ERR_MEMORY_LIMIT);
    node.facts.awaits_evicted = false;
    assert_int_equal(flood("flood"), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(percent(), 91);
}

static void test_series_shares__a_partial_eviction_is_repeated_once(void **unused)
{
    (void)unused;
    flood_until_evicted("flood");
    node.facts.eviction.is_partial = true;
    node.facts.now_ms += SETTLE_MS;
    for (int i = 0; i < 2; i++, node.facts.now_ms += SECOND_MS)
        assert_int_equal(flood("flood"), TIDE_ERR_MEMORY_SHORT);
    evict();
    node.facts.eviction.is_partial = true;
    assert_int_equal(seconds_until_final("flood"), SETTLE_MS / SECOND_MS);
}

static void test_series_shares__an_eviction_in_vain_ends_the_wait(void **unused)
{
    (void)unused;
    flood_until_evicted("flood");
    assert_int_equal(seconds_until_final("flood"), SETTLE_MS / SECOND_MS);

    /* The memory that the flood has borrowed goes back to the evicted series. */
    evict();
    assert_int_equal(offer("flood"), TIDE_ERR_MEMORY_LIMIT);
    while (percent() < 85)
        assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED, "flood", "flood")),
                         TIDE_OK);
    assert_int_equal(offer("small"), TIDE_OK);
    assert_false(node.shares.wants_eviction);
}

static void test_series_shares__a_rule_that_floods_keeps_its_earlier_results(void **unused)
{
    const struct tide_series_candidate result = series_of(TIDE_CANDIDATE_DERIVED, "", "r");

    (void)unused;
    for (enum tide_err err = TIDE_OK; err != TIDE_ERR_MEMORY_LIMIT; err = offer_to("a", result))
        node.facts.now_ms += err == TIDE_OK ? 0 : SECOND_MS;
    evict();
    assert_int_equal(offer_to("a", result), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED_DERIVED, "", "r")), TIDE_OK);
}

static void test_series_shares__a_rollout_has_not_grown_after_an_eviction(void **unused)
{
    (void)unused;
    node.pinned_bytes = 80 * PERCENT_BYTES;
    flood_until_evicted("shop");
    node.pinned_bytes = 80 * PERCENT_BYTES;
    node.facts.now_ms += 30 * SECOND_MS;
    while (percent() < 87)
        assert_int_equal(offer("shop"), TIDE_OK);
}

static void test_series_shares__who_has_not_grown_waits_for_the_whole_minute(void **unused)
{
    (void)unused;
    node.pinned_bytes = 96 * PERCENT_BYTES;
    flood_until_evicted("small");
    node.pinned_bytes = 96 * PERCENT_BYTES;
    assert_int_equal(seconds_until_final("small"), 58);
    assert_int_equal(node.cause->scope, SCOPE_NODE);
    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_DERIVED, "", "ALERTS")), TIDE_OK);
    assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED_DERIVED, "", "r")), TIDE_OK);
    node.pinned_bytes = 94 * PERCENT_BYTES;
    assert_int_equal(offer("small"), TIDE_OK);
}

/* The requests of a flood take memory for as long as it lasts. */
static void test_series_shares__work_refuses_only_a_flood_for_good(void **unused)
{
    (void)unused;
    seconds_until_final("flood");
    node.work_bytes = 12 * PERCENT_BYTES;
    for (int second = 0; second < 200; second++, node.facts.now_ms += SECOND_MS) {
        assert_int_equal(offer("flood"), TIDE_ERR_MEMORY_LIMIT);
        assert_int_equal(offer("small"), TIDE_ERR_MEMORY_SHORT);
        assert_int_equal(offer_to("a", series_of(TIDE_CANDIDATE_EVICTED, "flood", "up")), TIDE_OK);
    }
    node.work_bytes = 0;
    assert_int_equal(offer("small"), TIDE_OK);
}

/* The retries of a sender with a backlog are work for as long as it is behind. */
static void test_series_shares__work_does_not_prolong_a_moment_without_room(void **unused)
{
    (void)unused;
    seconds_until_final("flood");
    for (int i = 0; i < 150; i++)
        assert_int_equal(offer("small"), TIDE_OK);
    node.pinned_bytes = 94 * PERCENT_BYTES;
    assert_int_equal(offer("small"), TIDE_ERR_MEMORY_SHORT);
    node.pinned_bytes = 87 * PERCENT_BYTES;
    node.work_bytes = 10 * PERCENT_BYTES;
    for (int second = 0; second < 200; second++, node.facts.now_ms += SECOND_MS)
        assert_int_equal(offer("small"), TIDE_ERR_MEMORY_SHORT);
    node.work_bytes = 0;
    assert_int_equal(offer("small"), TIDE_OK);
}

/* Some memory of requests is not reserved, and looks as if it were that of series. */
static void
test_series_shares__beside_a_flood_only_a_shortage_without_a_break_is_final(void **unused)
{
    const struct tide_series_candidate others[] = {series_of(TIDE_CANDIDATE_NEW, "small", "up"),
                                                   series_of(TIDE_CANDIDATE_EVICTED, "small", "up"),
                                                   series_of(TIDE_CANDIDATE_NEW, "small", "flood")};
    /* The room ends for the flood's tenant, for the node, and for the flood's metric. */
    const uint64_t percents[] = {93, 96, 91};

    (void)unused;
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        setup(NULL);
        seconds_until_final("flood");
        for (int second = 0; second < 600; second++, node.facts.now_ms += SECOND_MS) {
            node.pinned_bytes = 85 * PERCENT_BYTES;
            assert_int_equal(flood("flood"), TIDE_ERR_MEMORY_LIMIT);
            node.pinned_bytes = percents[i] * PERCENT_BYTES;
            assert_int_equal(offer_to("a", others[i]), TIDE_ERR_MEMORY_SHORT);
        }
        node.facts.now_ms += 2 * SECOND_MS;
        assert_int_equal(offer_to("a", others[i]), TIDE_ERR_MEMORY_SHORT);
        node.facts.now_ms += TIDE__SHORTAGE_MS - SECOND_MS;
        assert_int_equal(offer_to("a", others[i]), TIDE_ERR_MEMORY_LIMIT);
    }
}

static void test_series_shares__a_flood_stays_known_while_its_sender_is_behind(void **unused)
{
    (void)unused;
    seconds_until_final("flood");
    node.facts.now_ms += 10 * TIDE__ACTIVE_MS;
    node.facts.behind_ms = 10 * TIDE__ACTIVE_MS;
    assert_int_equal(flood("flood"), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(percent(), 85);
}

static void test_series_shares__work_does_not_hide_a_flood_after_an_eviction(void **unused)
{
    (void)unused;
    flood_until_evicted("flood");
    node.pinned_bytes = 80 * PERCENT_BYTES;
    node.work_bytes = 8 * PERCENT_BYTES;
    assert_int_equal(seconds_until_final("flood"), SETTLE_MS / SECOND_MS);
}

static void test_series_shares__a_flood_gains_nothing_by_lasting(void **unused)
{
    (void)unused;
    seconds_until_final("flood");
    for (int minute = 0; minute < 600; minute++) {
        node.facts.now_ms += 60 * SECOND_MS;
        assert_int_equal(flood("flood"), TIDE_ERR_MEMORY_LIMIT);
        /* Another job replaces some of its series all the time. */
        for (int i = 0; i < 50; i++)
            assert_int_equal(offer("churning"), TIDE_OK);
        node.pinned_bytes -= 50 * SERIES_BYTES;
    }
    assert_int_equal(percent(), 85);
}

static void test_series_shares__a_shortage_ends_when_nothing_is_refused(void **unused)
{
    (void)unused;
    seconds_until_final("flood");
    node.facts.now_ms += TIDE__ACTIVE_MS;
    assert_int_equal(seconds_until_final("flood"), 60);
}

static void test_series_shares__a_backfill_is_never_refused_for_good(void **unused)
{
    const struct tide_series_candidate old = series_of(TIDE_CANDIDATE_BACKFILL, "shop", "m");

    (void)unused;
    while (offer_to("a", old) == TIDE_OK)
        assert_true(percent() <= 90);
    for (int second = 0; second < 600; second++, node.facts.now_ms += SECOND_MS)
        assert_int_equal(offer_to("a", old), TIDE_ERR_MEMORY_SHORT);
    assert_int_equal(offer("shop"), TIDE_OK);
}

static void test_series_shares__what_outlasts_an_eviction_is_bounded(void **unused)
{
    struct tide_series_candidate with_state = series_of(TIDE_CANDIDATE_NEW, "flood", "flood");
    uint64_t staying_bytes = 0;

    (void)unused;
    flood_until_evicted("flood");
    with_state.evicted_bytes = SERIES_BYTES / 4;
    while (offer_to("a", with_state) == TIDE_OK)
        staying_bytes += with_state.evicted_bytes;
    assert_int_equal(staying_bytes, 5 * PERCENT_BYTES);
}

#define TEST(name) cmocka_unit_test_setup(test_series_shares__##name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_flood_takes_half_of_what_is_left),
        TEST(growth_before_the_pressure_does_not_count),
        TEST(ever_new_origins_leave_room_for_others),
        TEST(without_an_eviction_a_sender_waits_for_a_minute),
        TEST(a_flood_that_outgrows_the_reserve_loses_series),
        TEST(a_partial_eviction_is_repeated_once),
        TEST(an_eviction_in_vain_ends_the_wait),
        TEST(a_rule_that_floods_keeps_its_earlier_results),
        TEST(a_rollout_has_not_grown_after_an_eviction),
        TEST(who_has_not_grown_waits_for_the_whole_minute),
        TEST(work_refuses_only_a_flood_for_good),
        TEST(work_does_not_prolong_a_moment_without_room),
        TEST(beside_a_flood_only_a_shortage_without_a_break_is_final),
        TEST(a_flood_stays_known_while_its_sender_is_behind),
        TEST(work_does_not_hide_a_flood_after_an_eviction),
        TEST(a_flood_gains_nothing_by_lasting),
        TEST(a_shortage_ends_when_nothing_is_refused),
        TEST(a_backfill_is_never_refused_for_good),
        TEST(what_outlasts_an_eviction_is_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
