#include "tide/signal/routing.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define SHARDS 64u
#define TENANTS 5u

static uint64_t next(uint64_t *seed)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return *seed >> 32;
}

/* Tenants follow each other, so that their boundaries are tested, too. */
static uint32_t tenant(uint64_t *seed)
{
    return 1000 + (uint32_t)(next(seed) % TENANTS);
}

static void check_tenant(const struct tide_routing *routing, uint32_t hash)
{
    uint32_t shards[SHARDS];
    const uint32_t count = tide_routing_tenant_shards(routing, hash, shards);
    uint64_t key = 0;

    for (uint32_t i = 0; i < count; i++) {
        const struct tide_shard_range range = tide_routing_range(routing, shards[i]);
        const struct tide_key_range keys = tide_shard_range_keys(&range, hash);

        assert_int_equal(keys.first, key);
        assert_int_equal(tide_routing_shard(routing, hash, keys.first), shards[i]);
        assert_int_equal(tide_routing_shard(routing, hash, keys.last), shards[i]);
        key += tide_keys_count(keys);
    }
    assert_int_equal(key, UINT64_C(1) << 32);
}

/* The model keeps the range and the epoch of each shard in each version. */
static void check_splits(uint32_t initial_count, uint64_t seed)
{
    static struct tide_shard_range ranges[SHARDS + 1][SHARDS];
    static uint32_t epochs[SHARDS + 1][SHARDS];
    struct tide_routing routing = tide_routing_initial(initial_count);
    struct tide_split_table *table;

    assert_int_equal(tide_split_table_new(&table), TIDE_OK);
    routing.splits = table;
    memset(epochs, 0, sizeof(epochs));
    for (uint32_t i = 0; i < initial_count; i++)
        ranges[initial_count][i] = tide_shard_range_initial(i, initial_count);
    while (routing.shard_count < SHARDS) {
        const uint32_t n = routing.shard_count, hash = tenant(&seed);
        const uint32_t key = next(&seed) % 4 == 0 ? 0 : (uint32_t)next(&seed);
        const struct tide_split split = {tide_routing_shard(&routing, hash, key),
                                         tide_position(hash, key)};

        if (split.position == ranges[n][split.parent].first)
            continue;
        memcpy(ranges[n + 1], ranges[n], sizeof(ranges[n]));
        memcpy(epochs[n + 1], epochs[n], sizeof(epochs[n]));
        ranges[n + 1][n] = ranges[n][split.parent];
        ranges[n + 1][n].first = split.position;
        ranges[n + 1][split.parent].last = split.position - 1;
        epochs[n + 1][split.parent] = n;
        tide_split_table_add(table, n, split);
        tide_split_table_add(table, n, split);
        routing.shard_count++;
    }
    for (; routing.shard_count >= initial_count; routing.shard_count--) {
        for (uint32_t i = 0; i < routing.shard_count; i++) {
            const struct tide_shard_range range = tide_routing_range(&routing, i);

            assert_memory_equal(&range, &ranges[routing.shard_count][i], sizeof(range));
            assert_int_equal(tide_routing_epoch(&routing, i), epochs[routing.shard_count][i]);
        }
        for (uint32_t hash = 999; hash <= 1000 + TENANTS; hash++)
            check_tenant(&routing, hash);
    }
    tide_split_table_free(table);
}

static void every_version_divides_all_positions(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 12; seed++)
        check_splits(1 + (uint32_t)(seed % 3) * 3, seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_version_divides_all_positions)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
