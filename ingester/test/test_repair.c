/* Ingesters keep blocks on their disks. Each replica gets the blocks that it is missing, damaged
 * ones are copied again, and a block leaves a node only when all replicas have it. */
#include "tide/block/block.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_blocks.h"
#include "support_ingester.h"

#include "repair/repair_state_private.h"
#include "support_samples.h"

#include <stdio.h>
#include <unistd.h>

static const uint32_t first_two[] = {1, 2}, first_three[] = {1, 2, 3};

static int setup(void **state)
{
    static struct cluster c;

    cluster_init(&c, &tide_metrics_signal);
    blocks_init(&c);
    for (uint32_t node = 1; node <= 3; node++)
        cluster_open(&c, node);
    for (int n = 0; n < 12; n++)
        cluster_write(&c, n, 1000 + n, 300);
    *state = &c;
    return 0;
}

static int teardown(void **state)
{
    struct cluster *c = *state;

    for (uint32_t node = 1; node <= CLUSTER_NODES; node++)
        if (c->members[node - 1].ingester != NULL)
            cluster_close(c, node);
    blocks_deinit(c);
    cluster_deinit(c);
    return 0;
}

struct goal {
    uint32_t node, blocks;
};

static bool has_blocks(struct cluster *c, void *context)
{
    const struct goal *goal = context;

    return blocks_of(c, goal->node) == goal->blocks;
}

static uint64_t lacking(struct cluster *c, uint32_t node)
{
    uint64_t count = 0;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        const Cluster__ShardReport *report = cluster_report(c, node, shard);

        count += report == NULL ? 0 : report->blocks_under_replicated;
    }
    return count;
}

/* Returns whether the third node expects the time that its missing blocks take at 10 bytes a
 * second. */
static bool has_estimate(struct cluster *c, void *context)
{
    const struct repair_totals totals = tide__repair_totals(c->members[2].ingester->repair);

    (void)context;
    return totals.missing_bytes > 0 && totals.remaining_s == (totals.missing_bytes + 9) / 10;
}

static bool lacks_as_many(struct cluster *c, void *context)
{
    const struct goal *goal = context;

    return lacking(c, goal->node) == goal->blocks;
}

/* Returns the time in the name of a block: TENANT/SHARD/MIN-MAX-… */
static long long newest_of(const char *name)
{
    long long min_ms, max_ms;

    assert_int_equal(sscanf(strrchr(name, '/'), "/%lld-%lld-", &min_ms, &max_ms), 2);
    return max_ms;
}

static void test_repair__a_replica_gets_what_it_lacks_newest_first(void **state)
{
    struct cluster *c = *state;
    struct goal goal = {.node = 3, .blocks = 1}, none = {.node = 3, .blocks = 0};
    char path[600], name[500];

    cluster_close(c, 3);
    blocks_make(c, first_two, 2);
    for (int n = 0; n < 12; n++)
        cluster_write(c, n, 1000000 + n, 300);
    blocks_make(c, first_two, 2);                /* Each shard has an old and a new one. */
    c->members[2].options.copy_bytes_per_s = 10; /* A block takes a minute. */
    cluster_open(c, 3);
    cluster_wait(c, has_blocks, &goal, "the third node has a block");
    cluster_pause();
    assert_int_equal(blocks_of(c, 3), 1);
    blocks_some(c, 3, path, name);
    assert_true(newest_of(name) >= 1000000);
    cluster_wait(c, has_estimate, NULL, "it knows how long the other blocks will take");
    cluster_close(c, 3);
    c->members[2].options.copy_bytes_per_s = 0;
    cluster_open(c, 3);
    goal.blocks = blocks_all(c);
    cluster_wait(c, has_blocks, &goal, "it has all blocks");
    cluster_wait(c, lacks_as_many, &none, "it reports that it lacks none");
}

/* The disk was replaced, and a file was cut. */
static void test_repair__what_vanished_comes_back(void **state)
{
    struct cluster *c = *state;
    struct goal goal = {.node = 3};
    char path[600], name[500];

    blocks_make(c, first_three, 3);
    goal.blocks = blocks_all(c);
    cluster_close(c, 3);
    blocks_some(c, 3, path, name);
    assert_int_equal(truncate(path, 10), 0);
    blocks_some(c, 2, path, name);
    snprintf(path, sizeof(path), "%s/blocks/a", c->members[2].dir);
    assert_true(blocks_of(c, 3) < goal.blocks);
    cluster_open(c, 3);
    cluster_wait(c, has_blocks, &goal, "the cut block is whole");
    cluster_close(c, 3);
    remove_tree(path);
    assert_int_equal(blocks_of(c, 3), 0);
    cluster_open(c, 3);
    cluster_wait(c, has_blocks, &goal, "all blocks are back");
}

static enum tide_err verify(struct cluster *c, uint32_t node, const char *name)
{
    struct tide_block *block;
    struct tide_blob blob;
    enum tide_err err;

    assert_int_equal(tide_objects_get(c->members[node - 1].blocks, name, &blob, NULL), TIDE_OK);
    err = tide_block_open(&blob, NULL, &block, NULL);
    if (err != TIDE_OK)
        return err;
    err = tide_block_verify(block, NULL);
    tide_block_unref(block);
    return err;
}

struct sound {
    uint32_t node;
    const char *name;
};

static bool is_sound(struct cluster *c, void *context)
{
    const struct sound *sound = context;

    return verify(c, sound->node, sound->name) == TIDE_OK;
}

static bool has_lost_one(struct cluster *c, void *context)
{
    const struct goal *goal = context;
    uint64_t count = 0;

    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++) {
        struct tide_shard *shard = tide__shard_use(c->members[goal->node - 1].ingester, i);

        count += atomic_load(&shard->repair_part->lost_blocks);
        tide__shard_release(shard);
    }
    return count == 1;
}

static void test_repair__damage_that_a_reader_found_is_repaired(void **state)
{
    struct cluster *c = *state;
    char path[600], name[500];
    struct sound sound = {.node = 3, .name = name};
    struct goal one = {.node = 3, .blocks = 1};

    cluster_open(c, 4); /* Only a node that responds is known to have no copy. */
    blocks_make(c, first_three, 3);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        cluster_digest(c, shard, first_three, 3); /* Now all know the blocks. */
    blocks_some(c, 3, path, name);
    blocks_flip(path);
    assert_int_equal(verify(c, 3, name), TIDE_ERR_CORRUPT);
    tide_ingester_block_suspect(c->members[2].ingester, name);
    cluster_wait(c, is_sound, &sound, "the block is sound again");
    /* If no node has a good copy, the damaged one stays. */
    for (uint32_t node = 1; node <= 3; node++) {
        snprintf(path, sizeof(path), "%s/blocks/%s", c->members[node - 1].dir, name);
        blocks_flip(path);
    }
    tide_ingester_block_suspect(c->members[2].ingester, name);
    cluster_wait(c, lacks_as_many, &one, "the damage is reported");
    cluster_wait(c, has_lost_one, &one, "it is known that nobody has a good copy");
    assert_int_equal(verify(c, 3, name), TIDE_ERR_CORRUPT);
}

static bool is_needed(struct cluster *c, uint32_t node, uint64_t *moved)
{
    Cluster__Report report;

    tide_arena_reset(c->reports);
    cluster__report__init(&report);
    assert_int_equal(tide_ingester_report(c->members[node - 1].ingester, c->reports, &report),
                     TIDE_OK);
    *moved = report.blocks_moved;
    return report.blocks_needed;
}

static bool is_free(struct cluster *c, void *context)
{
    const struct goal *goal = context;
    uint64_t moved;

    return !is_needed(c, goal->node, &moved);
}

static bool keeps_as_many(struct cluster *c, void *context)
{
    const struct goal *goal = context;
    uint64_t moved;

    return is_needed(c, goal->node, &moved) && moved == goal->blocks;
}

static void test_repair__a_block_stays_until_its_new_replicas_have_it(void **state)
{
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};
    struct goal goal = {.node = 4}, none = {.node = 1, .blocks = 0}, kept = {.node = 1};
    uint64_t moved;

    /* Only the node that is to be drained has the blocks, and the new one finds no room for them.
     */
    blocks_make(c, first_three, 1);
    goal.blocks = blocks_all(c);
    c->members[3].options.disk_free_bytes_min = UINT64_MAX;
    cluster_open(c, 4);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas are members no more");
    cluster_map_forget(c, 1);
    cluster_wait(c, cluster_has_nothing, &from, "the old replicas are gone");
    cluster_wait(c, lacks_as_many, &goal, "the new node reports what it lacks");
    kept.blocks = goal.blocks;
    cluster_wait(c, keeps_as_many, &kept, "the old node reports what it keeps");
    cluster_pause();
    cluster_pause();
    cluster_pause();
    assert_int_equal(blocks_of(c, 1), goal.blocks);
    assert_int_equal(blocks_of(c, 4), 0);
    assert_true(is_needed(c, 1, &moved));
    assert_int_equal(moved, goal.blocks);
    cluster_close(c, 4);
    c->members[3].options.disk_free_bytes_min = 1;
    cluster_open(c, 4);
    cluster_wait(c, has_blocks, &goal, "the new node has all blocks");
    cluster_wait(c, has_blocks, &none, "the old node has removed them");
    cluster_wait(c, is_free, &none, "nobody needs the old node");
}

static void take_name(void *context, const struct tide_block_entry *block)
{
    struct tide_block_name *name = context;

    snprintf(name->text, sizeof(name->text), "%.*s", TIDE_SLICE_ARGS(block->name));
}

/* Gives the only block of a shard a restorable mark. */
static void erase_block(struct cluster *c, uint32_t shard)
{
    const struct tide_catalog *catalog =
        tide_ingester_catalog(c->members[cluster_leader(c, shard) - 1].ingester);
    struct tide_block_name name = {""};
    const struct tide_catalog_sink sink = {&name, take_name, NULL};
    Store__Replace change = STORE__REPLACE__INIT;
    ProtobufCBinaryData bytes;

    assert_int_equal(catalog->list(catalog->context, shard, &sink, &change.seen, NULL), TIDE_OK);
    bytes = tide_proto_bytes(tide_slice_str(name.text));
    change.erases = true;
    change.n_names = 1;
    change.names = &bytes;
    assert_int_equal(catalog->replace(catalog->context, shard, &change, NULL), TIDE_OK);
}

static void test_repair__a_restorable_block_is_handed_off_too(void **state)
{
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};
    struct goal goal = {.node = 4}, none = {.node = 1, .blocks = 0};

    blocks_make(c, first_three, 3);
    goal.blocks = blocks_all(c);
    erase_block(c, 0);
    cluster_open(c, 4);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas are members no more");
    cluster_map_forget(c, 1);
    cluster_wait(c, has_blocks, &goal, "the new node has all blocks");
    cluster_wait(c, has_blocks, &none, "the old node has removed them");
}

/* Whatever the names, about a seventh of the blocks is due each day, and each of them once. */
static void test_repair__all_are_read_in_a_week(void **state)
{
    const int64_t day_ms = (int64_t)24 * 3600 * 1000;
    struct repair repair = {.due_ms = 0};
    struct files files = {0};

    (void)state;
    for (uint32_t i = 0; i < 7000; i++) {
        char name[64];

        snprintf(name, sizeof(name), "a/0/%u-%u-0-%016x.block", i, i, i);
        assert_int_equal(tide__files_add(&files, tide_slice_str(name), 10, 0), TIDE_OK);
    }
    tide__scrub_plan(&repair, &files);
    assert_int_equal(repair.due.count, 0); /* A start alone makes none due. */
    repair.due_ms -= day_ms;
    tide__scrub_plan(&repair, &files);
    assert_in_range(repair.due.count, 800, 1200);
    /* While some are left, no others are added: a slow disk takes longer. */
    repair.due_ms -= 3 * day_ms;
    repair.due.count = 1;
    tide__scrub_plan(&repair, &files);
    assert_int_equal(repair.due.count, 1);
    repair.due.count = 0;
    repair.due_ms -= 100 * day_ms;
    tide__scrub_plan(&repair, &files);
    assert_int_equal(repair.due.count, 7000);
    tide__files_clear(&repair.due);
    tide__files_clear(&files);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_repair__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(a_replica_gets_what_it_lacks_newest_first),
                                       TEST(what_vanished_comes_back),
                                       TEST(a_restorable_block_is_handed_off_too),
                                       cmocka_unit_test(test_repair__all_are_read_in_a_week),
                                       TEST(damage_that_a_reader_found_is_repaired),
                                       TEST(a_block_stays_until_its_new_replicas_have_it)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
