#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/tenant/usage.h"

#include "tide/base/mem.h"

#define A TIDE_SLICE("a")
static const struct tide_tenant_limits hundred = {.samples_per_s_max = 100,
                                                  .samples_burst_max = 300};

/* Sends requests of 50 samples every 10 ms. Returns how many samples were accepted. */
static uint64_t send(struct tide_usage *usage, struct tide_slice tenant, int64_t from_ms,
                     int64_t to_ms)
{
    uint64_t accepted = 0;

    for (int64_t ms = from_ms; ms < to_ms; ms += 10) {
        if (!tide_usage_admit(usage, tenant, TIDE_RATE_SAMPLES, &hundred, 1000, ms))
            continue;
        tide_usage_add(usage, tenant, TIDE_RATE_SAMPLES, 50);
        accepted += 50;
    }
    return accepted;
}

static void test_usage__keeps_a_tenant_to_its_rate_after_a_burst(void **state)
{
    struct tide_usage *usage = *state;
    uint64_t accepted = send(usage, A, 1000, 61000);

    /* The burst, the rate, and at most one request more. */
    assert_in_range(accepted, 300 + 60 * 100 - 50, 300 + 60 * 100 + 50);
    /* After a pause there is a whole burst again, and no more. */
    accepted = send(usage, A, 600000, 600100);
    assert_in_range(accepted, 300, 350);
    /* Other tenants are not concerned. */
    assert_int_equal(send(usage, TIDE_SLICE("b"), 600000, 600050), 250);
}

static void test_usage__takes_its_share_if_others_receive_samples_too(void **state)
{
    struct tide_usage *usage = *state;

    (void)send(usage, A, 0, 10000);
    tide_usage_share_set(usage, A, TIDE_RATE_SAMPLES, 0.25);
    (void)send(usage, A, 10000, 20000);
    assert_in_range(send(usage, A, 20000, 80000), 60 * 25 - 50, 60 * 25 + 50);
}

static void test_usage__without_a_limit_nothing_is_refused(void **state)
{
    static const struct tide_tenant_limits none;
    struct tide_usage *usage = *state;

    for (int64_t ms = 0; ms < 100; ms++) {
        assert_true(tide_usage_admit(usage, A, TIDE_RATE_SAMPLES, &none, 1, ms));
        tide_usage_add(usage, A, TIDE_RATE_SAMPLES, 1000000);
    }
    /* A limit that comes later begins with a burst. */
    assert_true(tide_usage_admit(usage, A, TIDE_RATE_SAMPLES, &hundred, 1, 100));
    tide_usage_add(usage, A, TIDE_RATE_SAMPLES, 301);
    assert_false(tide_usage_admit(usage, A, TIDE_RATE_SAMPLES, &hundred, 1, 101));
}

static void test_usage__logs_have_their_own_rate(void **state)
{
    const struct tide_tenant_limits limits = {
        .samples_per_s_max = 1, .logs_bytes_per_s_max = 1000, .logs_burst_bytes_max = 2000};
    struct tide_usage *usage = *state;

    assert_true(tide_usage_admit(usage, A, TIDE_RATE_LOG_BYTES, &limits, 1, 0));
    tide_usage_add(usage, A, TIDE_RATE_LOG_BYTES, 3000);
    assert_false(tide_usage_admit(usage, A, TIDE_RATE_LOG_BYTES, &limits, 1, 900));
    assert_true(tide_usage_admit(usage, A, TIDE_RATE_SAMPLES, &limits, 1, 950));
    assert_true(tide_usage_admit(usage, A, TIDE_RATE_LOG_BYTES, &limits, 1, 1010));
}

static void keep(void *context, const struct tide_tenant_usage *of)
{
    *(struct tide_tenant_usage *)context = *of;
}

static void test_usage__lists_rates_and_rejections(void **state)
{
    struct tide_usage *usage = *state;
    struct tide_tenant_usage of = {.refusal_count = 0};

    for (int64_t ms = 0; ms < 300000; ms += 1000) {
        assert_true(tide_usage_admit(usage, A, TIDE_RATE_SAMPLES, &(struct tide_tenant_limits){0},
                                     5000, ms));
        tide_usage_add(usage, A, TIDE_RATE_SAMPLES, 70);
    }
    tide_usage_reject(usage, A, "max_global_series_per_user", 3, "first", 300000);
    tide_usage_reject(usage, A, "max_global_series_per_user", 4, "second", 300001);
    tide_usage_list(usage, TIDE_SLICE("b"), 300001, keep, &of);
    assert_null(of.tenant.ptr);
    tide_usage_list(usage, A, 300001, keep, &of);
    assert_in_range((uint64_t)of.per_s[TIDE_RATE_SAMPLES], 65, 75);
    assert_in_range((uint64_t)of.bytes_per_s[TIDE_RATE_SAMPLES], 4700, 5300);
    assert_int_equal(of.refusal_count, 1);
    assert_int_equal(of.refusals[0].count, 7);
    assert_string_equal(of.refusals[0].text, "second");
    tide_usage_list(usage, A, 600000, keep, &of);
    assert_int_equal((uint64_t)of.per_s[TIDE_RATE_SAMPLES], 0);
}

static void count(void *context, const struct tide_tenant_usage *of)
{
    uint32_t *counts = context;

    counts[0]++;
    counts[1] += tide_slice_eq(of->tenant, A);
}

/* A client that may name any tenant cannot displace existing ones. */
static void test_usage__lists_a_bounded_number_of_tenants(void **state)
{
    struct tide_usage *usage = *state;
    const struct tide_slice all = {NULL, 0};
    uint32_t first[2] = {0}, later[2] = {0};
    struct tide_tenant_usage of = {.refusal_count = 0};

    (void)send(usage, A, 0, 10);
    for (uint32_t i = 0; i < 3 * TIDE_USAGE_LISTED_MAX; i++)
        (void)send(usage, (struct tide_slice){(const uint8_t *)&i, sizeof(i)}, 0, 10);
    tide_usage_list(usage, all, 10, count, first);
    assert_int_equal(first[0], TIDE_USAGE_LISTED_MAX);
    assert_int_equal(first[1], 1);
    tide_usage_reject(usage, A, "max_global_series_per_user", 1, "", 10);
    tide_usage_list(usage, A, 10, keep, &of);
    assert_int_equal(of.refusal_count, 1);
    tide_usage_reject(usage, TIDE_SLICE("late"), "max_global_series_per_user", 1, "", 10);
    tide_usage_list(usage, TIDE_SLICE("late"), 10, keep, &of);
    assert_int_equal(of.refusal_count, 0);
    /* Hours later there is room again. */
    (void)send(usage, TIDE_SLICE("b"), 10000000, 10000010);
    tide_usage_list(usage, all, 10000010, count, later);
    assert_int_equal(later[0], 1);
}

static int setup(void **state)
{
    return tide_usage_new((struct tide_usage **)state) == TIDE_OK ? 0 : -1;
}

static int teardown(void **state)
{
    tide_usage_free(*state);
    return tide_test_mem_live() == 0 ? 0 : -1;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_usage__##name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(keeps_a_tenant_to_its_rate_after_a_burst),
        TEST(takes_its_share_if_others_receive_samples_too),
        TEST(without_a_limit_nothing_is_refused),
        TEST(logs_have_their_own_rate),
        TEST(lists_rates_and_rejections),
        TEST(lists_a_bounded_number_of_tenants),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
