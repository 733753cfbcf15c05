/* Placement on nodes whose disks fill up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_placement.h"

#include "tide/raft/node.h"

#define GIB ((uint64_t)1 << 30)

static uint32_t replicas_on(const struct model *model, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t s = 0; s < model->map->shard_count; s++)
        count += tide_cluster_shard_replica_on(&model->map->shards[s], node) != NULL;
    return count;
}

/* Returns the free part of a disk, in percent. */
static int free_percent(const struct model *model, uint32_t node)
{
    return (int)(100 * (int64_t)(model->disk_bytes[node] - model_used(model, node)) /
                 (int64_t)model->disk_bytes[node]);
}

/* Four nodes with 12 replicas each, of 5 GiB each. */
static struct model four_nodes(void)
{
    struct model model;

    model_init(&model, 1, 4, 0, 16, 3);
    model_disks(&model, 200 * GIB, 5 * GIB);
    model.copy_bytes = GIB;
    assert_true(model_settle(&model, 1000));
    assert_int_equal(replicas_on(&model, 2), 12);
    return model;
}

static void test_disks__the_largest_shard_leaves_a_full_one_alone(void **state)
{
    struct model model = four_nodes();
    uint32_t large = 0;

    (void)state;
    while (tide_cluster_shard_replica_on(&model.map->shards[large], 2) == NULL)
        large++;
    model_write(&model, large, 4 * GIB);
    model.disk_bytes[2] = 70 * GIB; /* 64 GiB are in use. */
    assert_true(model_settle(&model, 1000));
    assert_int_equal(replicas_on(&model, 2), 11);
    assert_null(tide_cluster_shard_replica_on(&model.map->shards[large], 2));
    assert_true(free_percent(&model, 2) >= 10);
    model_deinit(&model);
}

static void test_disks__nothing_moves_if_nobody_has_room(void **state)
{
    struct model model = four_nodes();
    uint64_t version;

    (void)state;
    version = model.map->version;
    model.disk_bytes[1] = model.disk_bytes[3] = model.disk_bytes[4] = 76 * GIB; /* 21 % are free. */
    model.disk_bytes[2] = 61 * GIB;
    assert_true(model_settle(&model, 1000));
    assert_true(model.map->version == version);
    model_deinit(&model);
}

static void test_disks__a_full_one_gets_nothing(void **state)
{
    struct model model = four_nodes();

    (void)state;
    model.disk_bytes[2] = 67 * GIB; /* 10 % are free. */
    model_set_state(&model, 3, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 1000));
    assert_int_equal(replicas_on(&model, 2), 12);
    assert_int_equal(tide_cluster_map_node(model.map, 3)->state, TIDE_NODE_DRAINING);
    /* There is room again. */
    model.disk_bytes[2] = 200 * GIB;
    assert_true(model_settle(&model, 1000));
    assert_int_equal(replicas_on(&model, 2), 16);
    assert_int_equal(tide_cluster_map_node(model.map, 3)->state, TIDE_NODE_DRAINED);
    model_deinit(&model);
}

/* Several nodes may share a disk that other programs have nearly filled. */
static void test_disks__small_shards_are_evened_on_large_full_ones(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 1, 3, 0, 16, 3);
    model_disks(&model, 1000 * GIB, GIB);
    model.copy_bytes = GIB;
    model.others_bytes = 950 * GIB - 16 * GIB;
    model_join(&model, "");
    assert_true(model_settle(&model, 1000));
    assert_int_equal(replicas_on(&model, 4), 12);
    model_deinit(&model);
}

/* Whatever the sizes are, moving comes to an end, and no disk is overfilled for another one. */
static void test_disks__any_sizes_settle(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct model model;
        uint32_t tight = 0;

        model_init(&model, seed, 4 + (uint32_t)(seed % 4), seed % 3 == 0 ? 3 : 0, 24, 3);
        model.slow = seed % 2 == 0;
        model_disks(&model, 0, 0);
        model.copy_bytes = GIB;
        for (uint32_t s = 0; s < 24; s++)
            model_write(&model, s, model_random(&model, 20) * GIB);
        for (uint32_t n = 1; n < MODEL_NODES_MAX; n++)
            model.disk_bytes[n] =
                (n < 8 ? model_used(&model, n) + 1 : 100 * GIB) + model_random(&model, 200) * GIB;
        for (uint32_t n = 1; n < model.map->next_node; n++)
            tight += free_percent(&model, n) < 10;
        if (seed % 5 == 0)
            model_join(&model, "zone-1");
        if (seed % 7 == 0)
            model_set_state(&model, 2, TIDE_NODE_DRAINING);
        if (!model_settle(&model, 20000))
            fail_msg("seed %u does not settle", (unsigned)seed);
        for (uint32_t n = 1; n < model.map->next_node; n++)
            tight -= free_percent(&model, n) < 10;
        assert_true((int32_t)tight >= 0);
        model_deinit(&model);
    }
}

/* ---- Two years ---- */

#define HOURS (730 * 24)

struct years {
    struct model model;
    uint32_t moves;
    int left[48][MODEL_NODES_MAX]; /* The hour in which the shard has left the node; 0: it has not.
                                    */
};

/* Counts moves, and checks that no shard comes back soon to a node that it has left. */
static void note_moves(struct years *years, const struct tide_cluster_map *before, int hour)
{
    const struct tide_cluster_map *now = years->model.map;

    for (uint32_t s = 0; s < now->shard_count; s++)
        for (uint32_t n = 1; n < now->next_node; n++) {
            const bool was = tide_cluster_shard_replica_on(&before->shards[s], n) != NULL;
            const bool is = tide_cluster_shard_replica_on(&now->shards[s], n) != NULL;

            if (was && !is)
                years->left[s][n] = hour;
            if (was || !is)
                continue;
            years->moves++;
            if (years->left[s][n] > 0 && hour - years->left[s][n] < 30 * 24)
                fail_msg("shard %u comes back to node %u after %d hours", s, n,
                         hour - years->left[s][n]);
        }
}

/* Shards grow for two years, some six times as fast as others, on disks of 1 to 4 TiB. In the end
 * 70 % of all space are in use. */
static void test_disks__two_years_on_unequal_ones(void **state)
{
    static const uint64_t tib[] = {0, 1, 2, 1, 2, 4, 4};
    struct years years = {.moves = 0};
    struct model *model = &years.model;

    (void)state;
    model_init(model, 5, 6, 0, 48, 3);
    model_disks(model, 0, GIB);
    model->copy_bytes = 20 * GIB;
    for (uint32_t n = 1; n <= 6; n++)
        model->disk_bytes[n] = tib[n] << 40;
    for (int hour = 2; hour <= HOURS; hour += 2) {
        struct tide_cluster_map *before;

        assert_int_equal(tide_cluster_map_copy(model->map, &before), TIDE_OK);
        for (uint32_t s = 0; s < 48; s++)
            model_write(model, s, (1 + s % 6) * GIB / 450);
        model_tick(model);
        note_moves(&years, before, hour);
        tide_cluster_map_free(before);
        for (uint32_t n = 1; n <= 6; n++)
            if (free_percent(model, n) < 8)
                fail_msg("hour %d: %d %% of node %u are free", hour, free_percent(model, n), n);
    }
    for (uint32_t n = 1; n <= 6; n++)
        print_message("node %u: %u replicas, %d %% free\n", n, replicas_on(model, n),
                      free_percent(model, n));
    print_message("%u moves\n", years.moves);
    assert_in_range(years.moves, 5, 30);
    assert_true(model_settle(model, 200));
    model_deinit(model);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_disks__the_largest_shard_leaves_a_full_one_alone),
        cmocka_unit_test(test_disks__nothing_moves_if_nobody_has_room),
        cmocka_unit_test(test_disks__a_full_one_gets_nothing),
        cmocka_unit_test(test_disks__small_shards_are_evened_on_large_full_ones),
        cmocka_unit_test(test_disks__any_sizes_settle),
        cmocka_unit_test(test_disks__two_years_on_unequal_ones),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
