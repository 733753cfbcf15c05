/* Where a shard is split for the size and the number of its blocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "shard/shard_private.h"

#include <stdio.h>

static struct shard_state state = {.lock = PTHREAD_RWLOCK_INITIALIZER};

/* Adds blocks, and returns the first position of their tenant. */
static uint64_t add(const char *tenant, int count, uint64_t bytes)
{
    state.range = tide_shard_range_initial(0, 1);
    for (int i = 0; i < count; i++) {
        char name[80];
        struct tide_block_entry entry = {.tenant = tide_slice_str(tenant), .bytes = bytes};

        snprintf(name, sizeof(name), "%s/0/%zu.block", tenant, state.blocks.count);
        entry.name = tide_slice_str(name);
        assert_int_equal(tide__catalog_add(&state.blocks, &entry), TIDE_OK);
    }
    return tide_position(tide_tenant_hash(tide_slice_str(tenant)), 0);
}

static void test_split_position__cuts_a_tenant_for_bytes_but_not_for_blocks(void **unused)
{
    const uint64_t many = add("many", 100, 1), large = add("large", 5, 1000000);
    uint64_t position;

    (void)unused;
    assert_in_range(tide__split_position(&state, SPLIT_BY_STORED_BYTES) - large, 0x7f000000,
                    0x81000000);
    assert_int_equal(tide__split_position(&state, SPLIT_BY_BLOCKS), 0);
    add("large", 25, 1);
    position = tide__split_position(&state, SPLIT_BY_BLOCKS);
    assert_int_equal((uint32_t)position, 0);
    assert_true((many < position) != (large < position));
    tide__catalog_deinit(&state.blocks);
}

static void test_split_position__waits_until_shared_blocks_are_rewritten(void **unused)
{
    const struct tide_block_entry shared = {.tenant = TIDE_SLICE("t"),
                                            .name = TIDE_SLICE("t/0/shared.block"),
                                            .bytes = 2000,
                                            .share = TIDE_BLOCK_SHARE_WHOLE / 2};

    (void)unused;
    state.blocks = (struct catalog){0};
    assert_int_equal(tide__catalog_add(&state.blocks, &shared), TIDE_OK);
    add("t", 1, 100);
    assert_int_equal(tide__split_position(&state, SPLIT_BY_STORED_BYTES), 0);
    add("t", 1, 900);
    assert_int_not_equal(tide__split_position(&state, SPLIT_BY_STORED_BYTES), 0);
    tide__catalog_deinit(&state.blocks);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_split_position__waits_until_shared_blocks_are_rewritten),
        cmocka_unit_test(test_split_position__cuts_a_tenant_for_bytes_but_not_for_blocks)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
