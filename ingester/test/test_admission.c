/* While memory is short, new series are rejected first, starting with the tenants that use most
 * memory. Writes to existing series continue. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"
#include "support_memory.h"

#include <stdio.h>
#include <unistd.h>

static atomic_uint percent;

static struct tide_memory_decision memory(void)
{
    return memory_at(atomic_load(&percent));
}

static int setup(void **state)
{
    static struct store store;

    atomic_store(&percent, 0);
    store_init(&store);
    store.options.memory = memory;
    store.options.tenants_max = 1000;
    store_open(&store);
    *state = &store;
    return 0;
}

static int teardown(void **state)
{
    store_deinit(*state);
    return 0;
}

/* Returns the outcome for a sample of series n: TIDE_OK, or the error of the sample or of its
 * push. */
static enum tide_err write_as(struct store *store, const char *tenant, int n, int64_t ts_ms,
                              bool is_rule_result)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, tenant);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        request.builders[shard].results = is_rule_result;
    request_sample(&request, "x", n, ts_ms, n);
    request_send(&request, 1000, &out);
    request_deinit(&request);
    if (out.err != TIDE_OK)
        return out.err;
    return out.reject_count == 0 ? TIDE_OK : out.rejects[0].why;
}

static enum tide_err write_at(struct store *store, const char *tenant, int n, int64_t ts_ms)
{
    return write_as(store, tenant, n, ts_ms, false);
}

static void test_admission__rules_of_small_tenants_get_new_series_longest(void **state)
{
    struct store *store = *state;

    for (int n = 0; n < 1000; n++)
        assert_int_equal(write_at(store, "large", n, 1000), TIDE_OK);
    for (int n = 100; n < 150; n++)
        assert_int_equal(write_at(store, "small", n, 1000), TIDE_OK);
    atomic_store(&percent, 94);
    assert_int_equal(write_as(store, "large", 2000, 2000, true), TIDE_ERR_MEMORY_SHORT);
    atomic_store(&percent, 99);
    assert_int_equal(write_at(store, "small", 1, 2000), TIDE_ERR_MEMORY_SHORT);
    assert_int_equal(write_as(store, "small", 1, 2000, true), TIDE_OK);
    atomic_store(&percent, 100);
    assert_int_equal(write_as(store, "small", 2, 2000, true), TIDE_ERR_MEMORY_SHORT);
}

static void test_admission__new_series_and_large_tenants_go_first(void **state)
{
    struct store *store = *state;

    for (int n = 0; n < 1000; n++)
        assert_int_equal(write_at(store, "large", n, 1000), TIDE_OK);
    for (int n = 0; n < 50; n++)
        assert_int_equal(write_at(store, "small", n, 1000), TIDE_OK);
    atomic_store(&percent, 86);
    for (int n = 0; n < 20; n++) {
        assert_int_equal(write_at(store, "large", n, 2000), TIDE_OK);
        assert_int_equal(write_at(store, "large", 2000 + n, 2000), TIDE_ERR_MEMORY_SHORT);
        assert_int_equal(write_at(store, "small", 2000 + n, 2000), TIDE_OK);
    }
    atomic_store(&percent, 94);
    for (int n = 0; n < 20; n++) {
        assert_int_equal(write_at(store, "large", n, 3000), TIDE_OK);
        assert_int_equal(write_at(store, "small", n, 3000), TIDE_OK);
        assert_int_equal(write_at(store, "small", 3000 + n, 3000), TIDE_ERR_MEMORY_SHORT);
    }
    assert_int_equal(write_at(store, "tiny", 0, 3000), TIDE_OK);
    atomic_store(&percent, 98);
    for (int n = 0; n < 20; n++) {
        assert_int_equal(write_at(store, "large", n, 4000), TIDE_ERR_NO_MEMORY);
        assert_int_equal(write_at(store, "small", n, 4000), TIDE_OK);
    }
    atomic_store(&percent, 100);
    assert_int_equal(write_at(store, "new", 0, 4000), TIDE_ERR_MEMORY_SHORT);
    /* A replay decides as the first time did, whatever memory there is by then. */
    atomic_store(&percent, 0);
    store_close(store);
    store_open(store);
    assert_null(strstr(read_all(store, "small", "x"), "n=\"3001\""));
    assert_non_null(strstr(read_all(store, "small", "x"), "n=\"2001\""));
    assert_int_equal(write_at(store, "new", 1, 5000), TIDE_OK);
}

/* Returns the first number from n on whose series belongs to a shard. */
static int series_in(struct store *store, const char *tenant, uint32_t wanted, int n)
{
    for (;; n++) {
        struct request request;
        uint32_t shard;

        request_init(&request, store, tenant);
        (void)request_series(&request, "x", n, &shard);
        request_deinit(&request);
        if (shard == wanted)
            return n;
    }
}

/* After splits, a shard may have only small tenants, and another one only the large one. */
static void test_admission__tenants_are_weighed_over_all_shards(void **state)
{
    struct store *store = *state;
    int n = 0;

    for (int i = 0; i < 1000; i++) {
        n = series_in(store, "large", 0, n + 1);
        assert_int_equal(write_at(store, "large", n, 1000), TIDE_OK);
    }
    assert_int_equal(write_at(store, "a", series_in(store, "a", 1, 0), 1000), TIDE_OK);
    assert_int_equal(write_at(store, "b", series_in(store, "b", 1, 0), 1000), TIDE_OK);
    atomic_store(&percent, 86);
    assert_int_equal(write_at(store, "a", series_in(store, "a", 1, 1000), 2000), TIDE_OK);
    assert_int_equal(write_at(store, "b", series_in(store, "b", 1, 1000), 2000), TIDE_OK);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(write_at(store, "large", series_in(store, "large", shard, n + 1), 2000),
                         TIDE_ERR_MEMORY_SHORT);
}

/* There is no other tenant to make room for. */
static void test_admission__who_is_alone_is_not_large(void **state)
{
    struct store *store = *state;

    for (int n = 0; n < 20; n++)
        assert_int_equal(write_at(store, "_tidemark", n, 1000), TIDE_OK);
    for (int n = 0; n < 50; n++)
        assert_int_equal(write_at(store, "a", n, 1000), TIDE_OK);
    atomic_store(&percent, 90);
    for (int n = 0; n < 50; n++)
        assert_int_equal(write_at(store, "a", 100 + n, 1000), TIDE_OK);
    atomic_store(&percent, 99);
    for (int n = 0; n < 50; n++)
        assert_int_equal(write_at(store, "a", n, 2000), TIDE_OK);
}

/* Each has less than 1/256 of the heads, but together they fill the memory. */
static void test_admission__hundreds_of_similar_tenants_are_not_tiny(void **state)
{
    enum { TENANTS = 400 };
    struct store *store = *state;
    int accepted = 0;
    char name[16];

    for (int i = 0; i < TENANTS; i++) {
        (void)snprintf(name, sizeof(name), "t%03d", i);
        for (int n = 0; n < 1 + i % 2; n++)
            assert_int_equal(write_at(store, name, n, 1000), TIDE_OK);
    }
    atomic_store(&percent, 94);
    for (int i = 0; i < TENANTS; i += 2) {
        (void)snprintf(name, sizeof(name), "t%03d", i);
        accepted +=
            write_at(store, name, 0, 2000) == TIDE_OK && write_at(store, name, 7, 2000) == TIDE_OK;
    }
    assert_in_range(accepted, 0, TENANTS / 4);
    assert_int_equal(write_at(store, "new", 0, 2000), TIDE_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_admission__rules_of_small_tenants_get_new_series_longest, setup, teardown),
        cmocka_unit_test_setup_teardown(test_admission__new_series_and_large_tenants_go_first,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_admission__tenants_are_weighed_over_all_shards, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_admission__who_is_alone_is_not_large, setup, teardown),
        cmocka_unit_test_setup_teardown(test_admission__hundreds_of_similar_tenants_are_not_tiny,
                                        setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
