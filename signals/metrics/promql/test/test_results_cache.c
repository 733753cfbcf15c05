#include "cache/results_cache_private.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define RESULT_BYTES 1000
#define ROOM 20 /* Results that fit, or a few less. */

static struct tide_hash128 key(uint64_t tenant, uint64_t number)
{
    return (struct tide_hash128){tenant, number};
}

static void put(struct tide__results_cache *cache, uint64_t tenant, uint64_t number)
{
    struct tide__cached_result *cached = tide__cached_result_new();

    assert_non_null(cached);
    cached->key = key(tenant, number);
    cached->tenant = tenant;
    assert_non_null(tide_buf_reserve(&cached->pieces, RESULT_BYTES));
    tide__results_cache_put(cache, cached);
}

static uint64_t count(struct tide__results_cache *cache, uint64_t tenant, uint64_t numbers)
{
    uint64_t there = 0;

    for (uint64_t i = 0; i < numbers; i++) {
        struct tide__cached_result *cached = tide__results_cache_get(cache, key(tenant, i));

        there += cached != NULL;
        tide__cached_result_unref(cached);
    }
    return there;
}

static void test_results_cache__drops_what_was_not_used_for_the_longest_time(void **state)
{
    struct tide__results_cache *cache;

    (void)state;
    assert_int_equal(tide__results_cache_new(ROOM * RESULT_BYTES, &cache), TIDE_OK);
    for (uint64_t i = 0; i < 1000; i++) {
        put(cache, 1, i);
        assert_int_equal(count(cache, 1, 1), 1); /* It stays because it is used. */
    }
    assert_in_range(count(cache, 1, 1000), ROOM / 3, ROOM);
    put(cache, 1, 999); /* In the place of the first one. */
    assert_in_range(count(cache, 1, 1000), ROOM / 3, ROOM);
    tide__results_cache_clear(cache);
    assert_int_equal(count(cache, 1, 1000), 0);
    tide__results_cache_free(cache);
}

static void test_results_cache__a_tenant_cannot_displace_a_smaller_one(void **state)
{
    struct tide__results_cache *cache;

    (void)state;
    assert_int_equal(tide__results_cache_new(ROOM * RESULT_BYTES, &cache), TIDE_OK);
    for (uint64_t i = 0; i < 3; i++)
        put(cache, 1, i);
    for (uint64_t i = 0; i < 1000; i++)
        put(cache, 2, i);
    assert_int_equal(count(cache, 1, 3), 3);
    assert_in_range(count(cache, 2, 1000), ROOM / 3, ROOM - 3);
    tide__results_cache_free(cache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_results_cache__drops_what_was_not_used_for_the_longest_time),
        cmocka_unit_test(test_results_cache__a_tenant_cannot_displace_a_smaller_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
