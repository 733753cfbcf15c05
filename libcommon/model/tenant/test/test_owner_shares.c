/* A sender like Prometheus, with one queue for all owners, writes to a tenant with a rate limit.
 * Time is simulated. The first owner may flood, and the others are calm. */
#include "tide/tenant/owner_shares.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define TENANT TIDE_SLICE("t")
#define RATE 1000u
#define OWNERS 4u
#define SCRAPE_MS 5000
#define BATCH 500u
#define TICK_MS 100
#define START_MS (INT64_C(1000) * TIDE_MINUTE_MS + 17000)

static const struct tide_tenant_limits limits = {.samples_per_s_max = RATE};

/* It sends the scrapes of each interval owner by owner, in batches. */
struct sender {
    struct tide_usage *usage;
    uint64_t per_s[OWNERS];
    int64_t scrape_ms; /* The head of the queue: its scrape, its owner, and what is sent of that. */
    unsigned owner;
    uint64_t sent;
    uint64_t stored[OWNERS], lost[OWNERS];
    int64_t lag_ms_max;
};

static void sender_init(struct sender *s, uint64_t first_per_s, uint64_t calm_per_s, int64_t lag_ms)
{
    *s = (struct sender){.per_s = {first_per_s}, .scrape_ms = START_MS - lag_ms};
    for (unsigned i = 1; i < OWNERS; i++)
        s->per_s[i] = calm_per_s;
    assert_int_equal(tide_usage_new(&s->usage), TIDE_OK);
}

/* Does what a distributor does with a batch of one owner. Returns false if it has to wait. */
static bool write_batch(struct sender *s, uint64_t count, int64_t now_ms)
{
    const int64_t now_minute = now_ms / TIDE_MINUTE_MS;
    const bool has_tokens =
        tide_usage_admit(s->usage, TENANT, TIDE_RATE_SAMPLES, &limits, 1, now_ms);
    struct tide_owner_demand demand = {.items = {1 + s->owner, s->scrape_ms / TIDE_MINUTE_MS}};
    enum tide_share_verdict verdict = TIDE_SHARE_WAITS;

    if (tide_usage_owners_needed(s->usage, TENANT, TIDE_RATE_SAMPLES, now_ms) !=
        TIDE_OWNERS_OF_NONE)
        verdict =
            tide_usage_judge(s->usage, TENANT, TIDE_RATE_SAMPLES, demand.items, now_minute, now_ms);
    if (verdict == TIDE_SHARE_WAITS && !has_tokens)
        return false;
    *(verdict == TIDE_SHARE_EXCEEDED ? &demand.refused : &demand.stored) = count;
    tide_usage_add_demands(s->usage, TENANT, TIDE_RATE_SAMPLES, &demand, 1, now_minute, now_ms);
    if (verdict == TIDE_SHARE_WITHIN)
        tide_usage_add_within_shares(s->usage, TENANT, TIDE_RATE_SAMPLES, demand.stored);
    else
        tide_usage_add(s->usage, TENANT, TIDE_RATE_SAMPLES, demand.stored);
    s->stored[s->owner] += demand.stored;
    s->lost[s->owner] += demand.refused;
    return true;
}

/* Sends all that was scraped until now, or until a batch has to wait. */
static void send_queue(struct sender *s, int64_t now_ms)
{
    while (s->scrape_ms <= now_ms) {
        const uint64_t left = s->per_s[s->owner] * SCRAPE_MS / 1000 - s->sent;
        const uint64_t count = left < BATCH ? left : BATCH;

        if (count > 0 && !write_batch(s, count, now_ms))
            break;
        s->sent = count < left ? s->sent + count : 0;
        if (count == left && ++s->owner == OWNERS) {
            s->owner = 0;
            s->scrape_ms += SCRAPE_MS;
        }
    }
    if (now_ms - s->scrape_ms > s->lag_ms_max)
        s->lag_ms_max = now_ms - s->scrape_ms;
}

/* Runs a sender from the start for some minutes. Returns how far it is behind then. */
static int64_t run(struct sender *s, int64_t minutes)
{
    const int64_t end_ms = START_MS + minutes * TIDE_MINUTE_MS;

    for (int64_t now_ms = START_MS; now_ms <= end_ms; now_ms += TICK_MS)
        send_queue(s, now_ms);
    tide_usage_free(s->usage);
    return end_ms - s->scrape_ms;
}

static uint64_t sum(const uint64_t counts[OWNERS], unsigned first)
{
    uint64_t total = 0;

    for (unsigned i = first; i < OWNERS; i++)
        total += counts[i];
    return total;
}

static void test_owner_shares__a_flood_costs_only_its_owner(void **state)
{
    struct sender s;

    (void)state;
    sender_init(&s, 10 * RATE, 200, 0);
    (void)run(&s, 30);
    assert_int_equal(sum(s.lost, 1), 0);
    assert_in_range(s.lag_ms_max, 0, TIDE_MINUTE_MS);
    /* The tenant stores its rate, so the flood gets all that the others leave. */
    assert_in_range(sum(s.stored, 0), 29 * 60 * RATE, 33 * 60 * RATE);
}

static void test_owner_shares__a_backlog_is_slowed_down_and_loses_nothing(void **state)
{
    struct sender s;

    (void)state;
    sender_init(&s, 500, 100, 20 * TIDE_MINUTE_MS);
    assert_in_range(run(&s, 10), 17 * TIDE_MINUTE_MS, 18 * TIDE_MINUTE_MS);
    assert_int_equal(sum(s.lost, 0), 0);
    sender_init(&s, 500, 100, 20 * TIDE_MINUTE_MS);
    assert_true(run(&s, 90) <= 0);
    assert_int_equal(sum(s.lost, 0), 0);
}

static void test_owner_shares__a_backlog_with_a_flood_catches_up(void **state)
{
    struct sender s;

    (void)state;
    sender_init(&s, 10 * RATE, 100, 10 * TIDE_MINUTE_MS);
    assert_true(run(&s, 30) <= 0);
    assert_int_equal(sum(s.lost, 1), 0);
}

static void test_owner_shares__a_single_owner_waits_and_loses_nothing(void **state)
{
    struct sender s;

    (void)state;
    sender_init(&s, 10 * RATE, 0, 0);
    (void)run(&s, 10);
    assert_int_equal(s.lost[0], 0);
    assert_in_range(s.stored[0], 600 * RATE, 611 * RATE);
}

static void pass_demand(void *usage, enum tide_rate rate, struct tide_owner_minute items,
                        uint64_t amount)
{
    tide_usage_demand_elsewhere(usage, TENANT, rate, items, amount);
}

/* The process of the calm owners has a tiny part of the bytes, and so of the token bucket. */
static void test_owner_shares__are_those_of_all_processes(void **state)
{
    struct sender s[2];

    (void)state;
    sender_init(&s[0], 20 * RATE, 1, 0);
    sender_init(&s[1], 0, 200, 0);
    for (int64_t now_ms = START_MS; now_ms <= START_MS + 30 * TIDE_MINUTE_MS; now_ms += 1000) {
        for (size_t i = 0; i < 2; i++) {
            const struct tide_owner_report_sink sink = {s[1 - i].usage, pass_demand, NULL};

            send_queue(&s[i], now_ms);
            tide_usage_share_set(s[i].usage, TENANT, TIDE_RATE_SAMPLES, i == 0 ? 0.97 : 0.03);
            tide_usage_report_owners(s[i].usage, TENANT, now_ms, &sink);
        }
    }
    assert_int_equal(sum(s[0].lost, 1) + sum(s[1].lost, 1), 0);
    assert_in_range(s[1].lag_ms_max, 0, TIDE_MINUTE_MS);
    assert_in_range(sum(s[0].stored, 0) + sum(s[1].stored, 0), 29 * 60 * RATE, 33 * 60 * RATE);
    tide_usage_free(s[0].usage);
    tide_usage_free(s[1].usage);
}

static void test_owner_shares__made_up_owners_and_times_gain_little(void **state)
{
    const int64_t minute = START_MS / TIDE_MINUTE_MS;
    struct sender s;
    uint64_t stored = 0;

    (void)state;
    sender_init(&s, 0, 0, 0);
    assert_true(write_batch(&s, 1000 * RATE, START_MS));
    assert_false(tide_usage_admit(s.usage, TENANT, TIDE_RATE_SAMPLES, &limits, 1, START_MS));
    for (uint64_t i = 0; i < 1000; i++) {
        const struct tide_owner_demand demands[] = {{{100 + i, minute}, .stored = RATE},
                                                    {{1, minute - 10 - (int64_t)i}, .stored = 1}};

        if (tide_usage_judge(s.usage, TENANT, TIDE_RATE_SAMPLES, demands[0].items, minute,
                             START_MS) != TIDE_SHARE_WITHIN)
            continue;
        tide_usage_add_demands(s.usage, TENANT, TIDE_RATE_SAMPLES, demands, 2, minute, START_MS);
        stored += RATE;
    }
    assert_int_equal(stored, 2 * 60 * RATE);
    tide_usage_free(s.usage);
}

static void count_refusals(void *context, const struct tide_owner_refusals *refusals)
{
    uint64_t *counts = context;

    counts[0]++;
    if (tide_slice_eq(refusals->owner, TIDE_SLICE("real")))
        counts[1] = refusals->counts[TIDE_REFUSED_NEW_SERIES];
}

static void test_owner_shares__refusals_are_kept_for_the_latest_owners(void **state)
{
    uint64_t counts[2] = {0, 0};
    struct tide_usage *usage;

    (void)state;
    assert_int_equal(tide_usage_new(&usage), TIDE_OK);
    for (unsigned i = 0; i < 5000; i++) {
        char name[16];

        snprintf(name, sizeof(name), "%u", i);
        tide_usage_reject_owner(usage, TENANT, tide_slice_str(name), TIDE_RATE_SAMPLES, 1, 0);
        if (i % 100 == 0)
            tide_usage_reject_owner(usage, TENANT, TIDE_SLICE("real"), TIDE_REFUSED_NEW_SERIES, 2,
                                    0);
    }
    tide_usage_report_owners(usage, TENANT, 0,
                             &(struct tide_owner_report_sink){counts, NULL, count_refusals});
    assert_int_equal(counts[0], 1000);
    assert_int_equal(counts[1], 100);
    tide_usage_free(usage);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_owner_shares__a_flood_costs_only_its_owner),
        cmocka_unit_test(test_owner_shares__a_backlog_is_slowed_down_and_loses_nothing),
        cmocka_unit_test(test_owner_shares__a_backlog_with_a_flood_catches_up),
        cmocka_unit_test(test_owner_shares__a_single_owner_waits_and_loses_nothing),
        cmocka_unit_test(test_owner_shares__are_those_of_all_processes),
        cmocka_unit_test(test_owner_shares__made_up_owners_and_times_gain_little),
        cmocka_unit_test(test_owner_shares__refusals_are_kept_for_the_latest_owners),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
