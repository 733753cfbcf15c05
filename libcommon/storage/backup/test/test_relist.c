/* Which of two lists a backup takes for each tenant and shard. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "relist_private.h"

#include "tide/proto/proto.h"

#include "backup.pb-c.h"

enum { OLD_INDEX = 2, NEW_INDEX = 4 };

/* Encodes a list with a block and a tombstone for each shard of the tenants a, b and c. */
static struct tide_buf list_of(uint32_t shards, uint64_t index)
{
    struct tide_buf bytes = {0};

    for (const char *tenant = "abc"; *tenant != '\0'; tenant++) {
        for (uint32_t shard = 0; shard < shards; shard++) {
            Backup__Backup list = BACKUP__BACKUP__INIT;
            Store__BlockEntry block = STORE__BLOCK_ENTRY__INIT, *blocks = &block;
            Store__Tombstone tombstone = STORE__TOMBSTONE__INIT, *tombstones = &tombstone;

            block.tenant = tombstone.tenant =
                tide_proto_bytes((struct tide_slice){(const uint8_t *)tenant, 1});
            block.shard = tombstone.shard = shard;
            block.index = tombstone.index = index;
            list.shards = shards;
            list.n_blocks = list.n_tombstones = 1;
            list.blocks = &blocks;
            list.tombstones = &tombstones;
            tide_proto_write(&list, &bytes);
        }
    }
    return bytes;
}

/* Combines an old list of two shards with a new one, after the first shard of b. Checks that the
 * first `kept` parts are old, and the others new. */
static void check(uint32_t new_shards, uint32_t kept)
{
    struct tide_buf older = list_of(2, OLD_INDEX), newer = list_of(new_shards, NEW_INDEX),
                    both = {0};
    const struct tide__backup_part unfinished = {TIDE_SLICE("b"), 1};
    struct tide_arena *arena = NULL;
    const Backup__Backup *list;
    enum tide_err err;

    assert_int_equal(
        tide__backup_relist(tide_buf_view(&older), tide_buf_view(&newer), unfinished, &both),
        TIDE_OK);
    list = tide_proto_read_new(&backup__backup__descriptor, tide_buf_view(&both), &arena, &err);
    assert_non_null(list);
    assert_int_equal(list->n_blocks, 3 * new_shards);
    assert_int_equal(list->n_tombstones, 3 * new_shards);
    for (size_t i = 0; i < list->n_blocks; i++) {
        const Store__BlockEntry *block = list->blocks[i];
        const Store__Tombstone *tombstone = list->tombstones[i];
        const uint32_t block_part = 2 * (uint32_t)(block->tenant.data[0] - 'a') + block->shard;
        const uint32_t tombstone_part =
            2 * (uint32_t)(tombstone->tenant.data[0] - 'a') + tombstone->shard;

        assert_int_equal(block->index, block_part < kept ? OLD_INDEX : NEW_INDEX);
        assert_int_equal(tombstone->index, tombstone_part < kept ? OLD_INDEX : NEW_INDEX);
    }
    tide_arena_free(arena);
    tide_buf_deinit(&both);
    tide_buf_deinit(&newer);
    tide_buf_deinit(&older);
}

static void test_relist__finished_parts_keep_their_blocks_and_tombstones(void **state)
{
    (void)state;
    check(2, 3);
}

static void test_relist__after_a_split_all_is_new(void **state)
{
    (void)state;
    check(3, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_relist__finished_parts_keep_their_blocks_and_tombstones),
        cmocka_unit_test(test_relist__after_a_split_all_is_new),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
