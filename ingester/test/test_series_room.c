/* Who gets the room that is left for new series, and when a refusal is final. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks/series_room_private.h"

#include <stdio.h>
#include <string.h>

/* A series takes a hundredth of a percent of the write limit. */
#define SERIES_BYTES 1000u
#define PERCENT_SERIES 100u
#define LIMIT_BYTES (UINT64_C(100) * PERCENT_SERIES * SERIES_BYTES)
#define OVERHEAD_PERCENT 10u
#define GROUPS_MAX 4096u

/* Series with the same sets. */
struct group {
    char tenant[16], namespace[16], target[16], metric[16];
    uint32_t live;
};

/* A node whose memory follows the series that it admits. All have the same job. */
static struct {
    struct series_room room;
    struct room_facts facts;
    struct group groups[GROUPS_MAX];
    uint32_t group_count, live, ended, work;
    struct refusal *cause;
} node;

static int setup(void **unused)
{
    (void)unused;
    memset(&node, 0, sizeof(node));
    node.facts.now_ms = 1000000;
    return 0;
}

static uint64_t bytes_of(uint32_t series)
{
    return (uint64_t)series * SERIES_BYTES;
}

static uint32_t live_percent(void)
{
    return OVERHEAD_PERCENT + (node.live + PERCENT_SERIES / 2) / PERCENT_SERIES;
}

static struct group *group_of(int tenant, int namespace, int target, int metric)
{
    struct group *group = &node.groups[node.group_count++];

    assert_true(node.group_count <= GROUPS_MAX);
    (void)snprintf(group->tenant, sizeof(group->tenant), "t%d", tenant);
    (void)snprintf(group->namespace, sizeof(group->namespace), "n%d", namespace);
    (void)snprintf(group->target, sizeof(group->target), "i%d", target);
    (void)snprintf(group->metric, sizeof(group->metric), "m%d", metric);
    return group;
}

static struct tide_series_profile profile_of(const struct group *group)
{
    return (struct tide_series_profile){.origin = {TIDE_SLICE("job"), TIDE_SLICE("pods")},
                                        .namespace = tide_slice_str(group->namespace),
                                        .target = tide_slice_str(group->target),
                                        .metric = tide_slice_str(group->metric),
                                        .bytes = SERIES_BYTES};
}

static void measure(void)
{
    node.facts.memory = tide_memory_decide(&(struct tide_memory_facts){
        .capacity_bytes = 2 * LIMIT_BYTES,
        .write_limit_bytes = LIMIT_BYTES,
        .resident_bytes =
            bytes_of(OVERHEAD_PERCENT * PERCENT_SERIES + node.live + node.ended + node.work),
        .work_peak_bytes = bytes_of(node.work)});
}

static void take_census(void)
{
    static struct set_sizes sizes;
    const struct census census = {.live_series = node.live,
                                  .live_bytes = bytes_of(node.live),
                                  .ended_bytes = bytes_of(node.ended),
                                  .overhead_bytes = bytes_of(OVERHEAD_PERCENT * PERCENT_SERIES)};

    memset(&sizes, 0, sizeof(sizes));
    for (const struct group *group = node.groups; group < node.groups + node.group_count; group++) {
        const struct tide_series_profile profile = profile_of(group);

        tide__set_sizes_add(&sizes, tide_slice_str(group->tenant), &profile, bytes_of(group->live));
    }
    measure();
    tide__room_update(&node.room, &node.facts, &census, &sizes);
}

static enum tide_err offer(struct group *group, enum tide_candidate_kind kind)
{
    const struct tide_series_candidate series = {.kind = kind, .profile = profile_of(group)};
    enum tide_err err;

    measure();
    err = tide__room_admit(&node.room, &node.facts, tide_slice_str(group->tenant), &series,
                           &node.cause);
    if (err == TIDE_OK && (kind == TIDE_CANDIDATE_NEW || kind == TIDE_CANDIDATE_DERIVED)) {
        group->live++;
        node.live++;
    }
    return err;
}

/* Offers up to so many new series, and returns the first refusal that a census does not end. */
static enum tide_err grow(struct group *group, uint32_t count)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        err = offer(group, TIDE_CANDIDATE_NEW);
        if (err == TIDE_ERR_MEMORY_SHORT || node.live % (PERCENT_SERIES / 4) == 0) {
            node.facts.now_ms += 2000;
            take_census();
        }
        if (err == TIDE_ERR_MEMORY_SHORT)
            err = offer(group, TIDE_CANDIDATE_NEW);
    }
    return err;
}

static void end_series(struct group *group, uint32_t count)
{
    group->live -= count;
    node.live -= count;
    node.ended += count;
}

static void flush(void)
{
    node.ended = 0;
    take_census();
}

static void test_series_room__each_flood_takes_a_third_of_what_is_left(void **unused)
{
    (void)unused;
    assert_int_equal(grow(group_of(0, 0, 0, 0), UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    assert_in_range(live_percent(), 81, 82);
    assert_int_equal(node.cause->scope, SCOPE_ORIGIN_METRIC);
    assert_int_equal(grow(group_of(1, 1, 1, 1), UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    assert_in_range(live_percent(), 85, 86);
}

/* Each of three leaders admits a third, and no census sees any of it before all have. */
static void test_series_room__a_burst_waits_for_the_next_census(void **unused)
{
    struct group *flood = group_of(0, 0, 0, 0);
    uint32_t before;

    (void)unused;
    assert_int_equal(grow(flood, 50 * PERCENT_SERIES), TIDE_OK);
    before = node.live;
    node.room.census.replicas_per_leader = 3;
    while (offer(flood, TIDE_CANDIDATE_NEW) == TIDE_OK)
        continue;
    assert_int_equal(offer(flood, TIDE_CANDIDATE_NEW), TIDE_ERR_MEMORY_SHORT);
    flood->live = node.live = before + 3 * (flood->live - before);
    assert_in_range(live_percent(), 75, 77);
    assert_int_equal(offer(group_of(0, 0, 2, 2), TIDE_CANDIDATE_DERIVED), TIDE_OK);
    node.facts.now_ms += 2000;
    take_census();
    assert_int_equal(offer(group_of(0, 0, 1, 1), TIDE_CANDIDATE_NEW), TIDE_OK);
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    assert_in_range(live_percent(), 81, 82);
}

static void test_series_room__the_neighbours_of_a_flood_go_on(void **unused)
{
    struct group *large = group_of(0, 0, 1, 1);

    (void)unused;
    assert_int_equal(grow(large, 60 * PERCENT_SERIES), TIDE_OK);
    assert_int_equal(grow(group_of(0, 0, 0, 0), UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(grow(large, PERCENT_SERIES), TIDE_OK);
    assert_int_equal(grow(group_of(0, 0, 2, 2), PERCENT_SERIES), TIDE_OK);
    assert_int_equal(grow(group_of(0, 1, 3, 0), PERCENT_SERIES), TIDE_OK);
}

static void test_series_room__requests_that_never_pause_refuse_no_neighbour(void **unused)
{
    struct group *neighbour = group_of(0, 0, 1, 1);

    (void)unused;
    assert_int_equal(grow(group_of(0, 0, 0, 0), UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    node.work = 15 * PERCENT_SERIES;
    node.room.census.overhead_bytes += bytes_of(node.work);
    assert_int_equal(offer(neighbour, TIDE_CANDIDATE_NEW), TIDE_ERR_MEMORY_SHORT);
    node.work = 10 * PERCENT_SERIES;
    assert_int_equal(offer(neighbour, TIDE_CANDIDATE_NEW), TIDE_OK);
}

/* Each way to spread a flood meets a wider set, and leaves room for whoever is outside of that. */
static void test_series_room__a_spread_flood_leaves_room(void **unused)
{
    static const struct {
        int namespace, target, metric; /* 1: it is ever new. */
        enum set_scope scope;
    } floods[] = {{0, 0, 1, SCOPE_TARGET},
                  {0, 1, 0, SCOPE_ORIGIN_METRIC},
                  {0, 1, 1, SCOPE_ORIGIN},
                  {1, 1, 0, SCOPE_METRIC},
                  {1, 1, 1, SCOPE_TENANT}};

    for (size_t i = 0; i < sizeof(floods) / sizeof(floods[0]); i++) {
        enum tide_err err = TIDE_OK;

        setup(unused);
        for (int n = 0; err == TIDE_OK; n++)
            err = grow(
                group_of(0, n * floods[i].namespace, n * floods[i].target, n * floods[i].metric),
                20);
        assert_int_equal(err, TIDE_ERR_MEMORY_LIMIT);
        assert_int_equal(node.cause->scope, floods[i].scope);
        assert_int_equal(
            grow(group_of(floods[i].scope == SCOPE_TENANT, -1, -1, -1), PERCENT_SERIES / 2),
            TIDE_OK);
    }
}

static void test_series_room__a_refusal_ends_as_soon_as_there_is_room(void **unused)
{
    struct group *flood = group_of(0, 0, 0, 0);

    (void)unused;
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    node.facts.now_ms += INT64_C(100) * TIDE__ACTIVE_MS;
    take_census();
    assert_int_equal(grow(flood, 1), TIDE_ERR_MEMORY_LIMIT);
    end_series(flood, PERCENT_SERIES);
    take_census();
    assert_int_equal(grow(flood, PERCENT_SERIES / 2), TIDE_OK);
}

static void test_series_room__the_markers_of_a_flood_make_no_series(void **unused)
{
    struct group *flood = group_of(0, 0, 0, 0);

    (void)unused;
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    end_series(flood, flood->live);
    flush();
    assert_int_equal(offer(flood, TIDE_CANDIDATE_MARKER), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(offer(group_of(0, 0, 1, 1), TIDE_CANDIDATE_MARKER), TIDE_OK);
}

static void test_series_room__a_flood_cannot_take_the_room_of_evicted_series(void **unused)
{
    struct group *other = group_of(0, 1, 1, 1), *flood = group_of(0, 0, 0, 0);

    (void)unused;
    assert_int_equal(grow(other, 50 * PERCENT_SERIES), TIDE_OK);
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    end_series(other, other->live);
    end_series(flood, flood->live);
    node.facts.awaits_evicted = true;
    flush();
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(grow(other, 50 * PERCENT_SERIES), TIDE_OK);
}

static void test_series_room__after_a_restart_a_flood_is_still_refused(void **unused)
{
    struct group *flood = group_of(0, 0, 0, 0);

    (void)unused;
    assert_int_equal(grow(flood, UINT32_MAX), TIDE_ERR_MEMORY_LIMIT);
    memset(&node.room, 0, sizeof(node.room));
    take_census();
    assert_int_equal(grow(flood, PERCENT_SERIES), TIDE_ERR_MEMORY_LIMIT);
    assert_int_equal(grow(group_of(0, 0, 1, 1), PERCENT_SERIES), TIDE_OK);
}

static void test_series_room__rules_have_room_that_senders_cannot_take(void **unused)
{
    struct group *rule = group_of(0, 0, 0, 1);
    int tenant = 0;

    (void)unused;
    while (grow(group_of(tenant++, 0, 0, 0), 20) == TIDE_OK)
        continue;
    for (uint32_t i = 0; i < 2 * PERCENT_SERIES; i++)
        assert_int_equal(offer(rule, TIDE_CANDIDATE_DERIVED), TIDE_OK);
}

static void test_series_room__a_backfill_waits_only_for_a_flush_that_helps(void **unused)
{
    struct group *import = group_of(0, 0, 0, 0);

    (void)unused;
    node.live = 82 * PERCENT_SERIES;
    take_census();
    assert_int_equal(offer(import, TIDE_CANDIDATE_BACKFILL), TIDE_OK);
    node.ended = 2 * PERCENT_SERIES;
    take_census();
    assert_int_equal(offer(import, TIDE_CANDIDATE_BACKFILL), TIDE_ERR_MEMORY_SHORT);
}

static uint32_t draw(uint64_t *bits, uint32_t bound)
{
    *bits = *bits * UINT64_C(6364136223846793005) + 1442695040888963407u;
    return (uint32_t)(*bits >> 33) % bound;
}

/* Series begin, end and are offered again in any order, with work and flushes at any moment. */
static void test_series_room__nothing_is_refused_for_good_while_the_live_series_fit(void **unused)
{
    uint32_t refusals = 0, waits = 0;

    for (uint64_t seed = 1; seed <= 20; seed++) {
        uint64_t bits = seed;

        setup(unused);
        for (uint32_t i = draw(&bits, 30); i < 30; i++)
            group_of((int)draw(&bits, 2), (int)draw(&bits, 3), (int)i, (int)draw(&bits, 4));
        for (int step = 0; step < 300; step++) {
            struct group *group = &node.groups[draw(&bits, node.group_count)];
            enum tide_err err;

            node.facts.now_ms += draw(&bits, 20000);
            node.work = draw(&bits, 4) == 0 ? draw(&bits, 15 * PERCENT_SERIES) : 0;
            if (draw(&bits, 3) == 0)
                end_series(group, draw(&bits, group->live + 1));
            take_census();
            if (draw(&bits, 10) == 0)
                flush();
            err = grow(group, draw(&bits, 8 * PERCENT_SERIES));
            if (err == TIDE_ERR_MEMORY_LIMIT)
                assert_true(live_percent() >= TIDE_MEMORY_HIGH_PERCENT);
            refusals += err == TIDE_ERR_MEMORY_LIMIT;
            waits += err == TIDE_ERR_MEMORY_SHORT;
            if (err == TIDE_ERR_MEMORY_SHORT) { /* Waiting must help. */
                node.work = 0;
                flush();
                assert_int_not_equal(grow(group, 1), TIDE_ERR_MEMORY_SHORT);
            }
        }
    }
    assert_true(refusals > 0 && waits > 0);
}

#define TEST(name) cmocka_unit_test_setup(test_series_room__##name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_flood_takes_a_third_of_what_is_left),
        TEST(a_burst_waits_for_the_next_census),
        TEST(the_neighbours_of_a_flood_go_on),
        TEST(requests_that_never_pause_refuse_no_neighbour),
        TEST(a_spread_flood_leaves_room),
        TEST(a_refusal_ends_as_soon_as_there_is_room),
        TEST(the_markers_of_a_flood_make_no_series),
        TEST(a_flood_cannot_take_the_room_of_evicted_series),
        TEST(after_a_restart_a_flood_is_still_refused),
        TEST(rules_have_room_that_senders_cannot_take),
        TEST(a_backfill_waits_only_for_a_flush_that_helps),
        TEST(nothing_is_refused_for_good_while_the_live_series_fit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
