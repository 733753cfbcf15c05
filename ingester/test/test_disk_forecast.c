/* When the disk will be full: from blocks that are merged and deleted as years pass. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "service/service_private.h"

#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

#define DAY_MS ((int64_t)24 * 3600 * 1000)
#define GIB ((uint64_t)1 << 30)
#define SHARDS 4u

static const struct tide_forecast nothing_seen = {0};
static struct tide_map tenant_sizes;

static void add(struct catalog *blocks, const char *tenant, int64_t from_day, int64_t days,
                uint32_t level, uint64_t bytes)
{
    char name[80];
    struct tide_block_entry entry = {.tenant = tide_slice_str(tenant),
                                     .level = level,
                                     .min_ms = from_day * DAY_MS,
                                     .max_ms = (from_day + days) * DAY_MS - 1,
                                     .bytes = bytes};

    snprintf(name, sizeof(name), "%s/0/%06d-%d-%u.block", tenant, (int)from_day, (int)days, level);
    entry.name = tide_slice_str(name);
    assert_int_equal(tide__catalog_add(blocks, &entry), TIDE_OK);
}

/* A tenant that has written a gigabyte a day. Whole block ranges are merged, and those that are too
 * old are gone. */
static struct catalog written(int64_t days, int64_t kept_days)
{
    struct catalog blocks = {0};
    const int64_t first_day = 20000, today = first_day + days;

    for (int64_t day = first_day; day < today;) {
        const int64_t length = day % 14 == 0 && day + 14 <= today ? 14 : 1;

        if (kept_days == 0 || day + length > today - kept_days)
            add(&blocks, "a", day, length, 0, (uint64_t)length * GIB);
        day += length;
    }
    return blocks;
}

static double full_in_days(const struct catalog *blocks, struct tide_signal_retention retention,
                           const struct tide_forecast *others, uint64_t room_bytes)
{
    const struct shard_settings settings = {.retention.of[TIDE_SIGNAL_METRICS] = retention};
    const struct tide_shard_range range = tide_shard_range_initial(0, SHARDS);
    struct blocks_growth growth = {0};
    int64_t in_ms;

    tide__blocks_growth_add(blocks, &settings, &range, SHARDS, &tenant_sizes, &growth);
    in_ms = tide__disk_full_in_ms(others, &growth, room_bytes);
    return in_ms == INT64_MAX ? INFINITY : (double)in_ms / (double)DAY_MS;
}

static void assert_days(double is, double days)
{
    if (isinf(days) ? !isinf(is) : !(fabs(is - days) <= days / 20))
        fail_msg("full in %.1f days, not in %.1f", is, days);
}

static void test_disk_forecast__fills_as_fast_as_blocks_come(void **state)
{
    (void)state;
    for (int64_t days = 2; days < 800; days += 13) {
        struct catalog blocks = written(days, 0);

        assert_days(
            full_in_days(&blocks, (struct tide_signal_retention){0}, &nothing_seen, 100 * GIB),
            100);
        tide__catalog_deinit(&blocks);
    }
}

static void test_disk_forecast__never_fills_if_retention_comes_first(void **state)
{
    const struct tide_signal_retention retention = {.time_ms = 90 * DAY_MS};
    struct catalog young = written(30, 90);

    (void)state;
    /* It ends up with 104 days, since blocks are deleted when all of a block range is too old. */
    assert_days(full_in_days(&young, retention, &nothing_seen, 70 * GIB), 70);
    assert_days(full_in_days(&young, retention, &nothing_seen, 78 * GIB), INFINITY);
    tide__catalog_deinit(&young);
    for (int64_t days = 105; days < 160; days++) {
        struct catalog blocks = written(days, 90);

        assert_days(full_in_days(&blocks, retention, &nothing_seen, 20 * GIB), INFINITY);
        tide__catalog_deinit(&blocks);
    }
}

static void test_disk_forecast__never_fills_if_the_size_limit_comes_first(void **state)
{
    const struct tide_signal_retention retention = {.bytes_max = 50 * GIB * SHARDS};
    struct catalog blocks = written(30, 0);

    (void)state;
    assert_days(full_in_days(&blocks, retention, &nothing_seen, 19 * GIB), 19);
    assert_days(full_in_days(&blocks, retention, &nothing_seen, 21 * GIB), INFINITY);
    tide__catalog_deinit(&blocks);
}

static void test_disk_forecast__the_size_limit_is_for_the_total(void **state)
{
    const struct tide_signal_retention retention = {.bytes_max = 200 * GIB};
    struct tenant_size *total = tide_map_add(&tenant_sizes, TIDE_SLICE("a"), sizeof(*total));
    struct catalog blocks = written(30, 0);

    (void)state;
    total->bytes[TIDE_SIGNAL_METRICS] = 40 * GIB; /* This shard grows to 150 GiB. */
    assert_days(full_in_days(&blocks, retention, &nothing_seen, 119 * GIB), 119);
    assert_days(full_in_days(&blocks, retention, &nothing_seen, 121 * GIB), INFINITY);
    total->bytes[TIDE_SIGNAL_METRICS] = 200 * GIB;
    assert_days(full_in_days(&blocks, retention, &nothing_seen, GIB), INFINITY);
    tide_map_clear(&tenant_sizes, tide_mem_free);
    tide__catalog_deinit(&blocks);
}

/* Downsampled blocks are a tenth of the size of their raw blocks. */
static void test_disk_forecast__rows_may_be_kept_for_longer(void **state)
{
    const struct tide_signal_retention retention = {.time_ms = 90 * DAY_MS,
                                                    .rows_ms = {0, TIDE_RETENTION_FOREVER}};
    struct catalog blocks = written(400, 90);

    (void)state;
    for (int64_t day = 20006; day < 20386; day += 14)
        add(&blocks, "a", day, 14, 1u << 16, 14 * GIB / 10);
    /* Four gigabytes of samples come before the first are deleted. */
    assert_days(full_in_days(&blocks, retention, &nothing_seen, 20 * GIB), 160);
    tide__catalog_deinit(&blocks);
}

/* The list knows its size, however blocks leave it. */
static void test_disk_forecast__the_list_adds_up_its_blocks(void **state)
{
    const struct shard_settings settings = {
        .retention.of[TIDE_SIGNAL_METRICS] = {.time_ms = 10 * DAY_MS}};
    const struct expiry expiry = {.now_ms = 20030 * DAY_MS, .newest_ms = 20030 * DAY_MS};
    struct catalog blocks = written(30, 0);

    (void)state;
    assert_true(blocks.bytes == 30 * GIB);
    add(&blocks, "b", 20029, 1, 0, 7 * GIB);
    tide__catalog_replace(&blocks, TIDE_SLICE("b/0/020029-1-0.block"), MARK_COMPACTED);
    assert_true(blocks.bytes == 30 * GIB);
    tide__catalog_expire(&blocks, &settings, &expiry);
    assert_true(blocks.bytes == 10 * GIB);
    tide__catalog_deinit(&blocks);
}

/* Other programs write a gigabyte a day, too. */
static void test_disk_forecast__others_fill_it_as_well(void **state)
{
    struct catalog blocks = written(30, 0);
    struct tide_forecast others = {.step_max_ms = DAY_MS};

    (void)state;
    for (int64_t ms = 0; ms <= 5 * DAY_MS; ms += TIDE_FORECAST_STEP_MS)
        tide_forecast_observe(&others, 1 + ms, 7 * GIB + (uint64_t)ms * GIB / (uint64_t)DAY_MS);
    assert_days(full_in_days(&blocks, (struct tide_signal_retention){0}, &others, 100 * GIB), 50);
    /* Others were watched for five days only, so their growth does not count for a year. */
    assert_days(full_in_days(&blocks, (struct tide_signal_retention){0}, &others, 300 * GIB), 300);
    assert_days(full_in_days(&blocks, (struct tide_signal_retention){0}, &others, 0), 0);
    tide__catalog_deinit(&blocks);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_disk_forecast__the_size_limit_is_for_the_total),
        cmocka_unit_test(test_disk_forecast__fills_as_fast_as_blocks_come),
        cmocka_unit_test(test_disk_forecast__never_fills_if_retention_comes_first),
        cmocka_unit_test(test_disk_forecast__never_fills_if_the_size_limit_comes_first),
        cmocka_unit_test(test_disk_forecast__rows_may_be_kept_for_longer),
        cmocka_unit_test(test_disk_forecast__the_list_adds_up_its_blocks),
        cmocka_unit_test(test_disk_forecast__others_fill_it_as_well),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
