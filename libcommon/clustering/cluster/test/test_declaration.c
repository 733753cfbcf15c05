/* The rules of docs/design/settings.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/control_private.h"

#include "cluster.pb-c.h"

#include <stdio.h>

#define NODES_MAX 5

/* Returns a new cluster whose first seed has these settings. */
static struct tide_cluster_map *new_map(uint32_t node_count, const char *settings)
{
    struct tide_cluster_node nodes[NODES_MAX] = {{0}};
    const uint8_t id[16] = {7};
    struct tide_buf declaration = {0};
    struct tide_cluster_map *map;

    for (uint32_t i = 0; i < node_count; i++) {
        nodes[i].id = i + 1;
        snprintf(nodes[i].address, sizeof(nodes[i].address), "n%u:1", i);
    }
    assert_int_equal(tide_placement_initial(nodes, node_count, 1, 3, id, 1, &map), TIDE_OK);
    tide_buf_str(&map->settings, settings);
    tide_cluster_map_effective(map, &declaration);
    assert_int_equal(tide_cluster_map_set_declared(map, tide_buf_view(&declaration), NULL),
                     TIDE_OK);
    tide_buf_deinit(&declaration);
    return map;
}

/* ---- Agreement ---- */

/* Returns whether the ingesters agree on a file. `files` has a character for each: the letter of
 * its file, '0' for a version that reports none, or '-' if it is down. */
static bool agree(const struct tide_cluster_map *map, const char *files, char file)
{
    struct tide_placement_node known[NODES_MAX];
    Cluster__Report reports[NODES_MAX];

    for (uint32_t i = 0; i < map->node_count; i++) {
        cluster__report__init(&reports[i]);
        reports[i].declaration_hash = files[i] == '0' ? 0 : (uint64_t)files[i];
        known[i] = (struct tide_placement_node){.alive = files[i] != '-', .report = &reports[i]};
    }
    return tide__ingesters_agree(map, known, (uint64_t)file);
}

static void test_agree__needs_all_that_run_and_a_majority(void **state)
{
    struct tide_cluster_map *three = new_map(3, ""), *four = new_map(4, ""), *one = new_map(1, "");

    (void)state;
    assert_true(agree(three, "bbb", 'b'));
    assert_true(agree(three, "b-b", 'b'));
    assert_false(agree(three, "bba", 'b'));
    assert_false(agree(three, "bb0", 'b'));
    assert_false(agree(three, "b--", 'b'));
    assert_false(agree(four, "bb--", 'b'));
    assert_true(agree(one, "b", 'b'));
    tide_cluster_map_free(three);
    tide_cluster_map_free(four);
    tide_cluster_map_free(one);
}

static void test_agree__ignores_nodes_that_have_left(void **state)
{
    struct tide_cluster_map *map = new_map(5, "");

    (void)state;
    map->nodes[3].state = TIDE_NODE_DRAINED;
    map->nodes[4].state = TIDE_NODE_REMOVED;
    assert_true(agree(map, "bb-aa", 'b'));
    assert_false(agree(map, "b--bb", 'b'));
    /* The survivor of a recovery does not decide alone. */
    map->nodes[1].state = map->nodes[2].state = TIDE_NODE_REMOVED;
    assert_false(agree(map, "a----", 'a'));
    tide_cluster_map_free(map);
}

static void test_agree__lets_a_scale_in_lower_the_replication_factor(void **state)
{
    struct tide_cluster_map *map = new_map(3, "");

    (void)state;
    map->nodes[2].state = TIDE_NODE_DRAINING;
    assert_true(agree(map, "bba", 'b'));
    assert_false(agree(map, "b-b", 'b'));
    map->nodes[1].state = TIDE_NODE_DRAINING;
    assert_true(agree(map, "baa", 'b'));
    assert_false(agree(map, "-aa", 'a'));
    map->nodes[1].state = TIDE_NODE_REMOVED;
    assert_false(agree(map, "b-a", 'b'));
    tide_cluster_map_free(map);
}

/* For each assignment of two files to five ingesters, at most one file can win, whichever are down.
 * So crashes and partitions alone cannot make the settings flap. */
static void test_agree__never_on_two_files(void **state)
{
    struct tide_cluster_map *map = new_map(NODES_MAX, "");

    (void)state;
    for (unsigned has_b = 0; has_b < 1u << NODES_MAX; has_b++) {
        bool a_wins = false, b_wins = false;

        for (unsigned is_down = 0; is_down < 1u << NODES_MAX; is_down++) {
            char files[NODES_MAX];

            for (unsigned i = 0; i < NODES_MAX; i++)
                files[i] = (char)((is_down >> i & 1) != 0 ? '-' : 'a' + (has_b >> i & 1));
            a_wins = a_wins || agree(map, files, 'a');
            b_wins = b_wins || agree(map, files, 'b');
        }
        assert_true(a_wins != b_wins);
    }
    tide_cluster_map_free(map);
}

/* ---- Declarations and overrides ---- */

/* Applies a change, and passes the new map through its encoding. */
static void apply(struct tide_cluster_map **map, const struct tide__settings_change *change)
{
    struct tide_cluster_map *next = NULL;
    struct tide_buf bytes = {0};

    assert_int_equal(tide__settings_apply(*map, change, &next, NULL), TIDE_OK);
    if (next == NULL)
        return;
    tide_cluster_map_encode(next, &bytes);
    tide_cluster_map_free(next);
    tide_cluster_map_free(*map);
    assert_int_equal(tide_cluster_map_decode(tide_buf_view(&bytes), map, NULL), TIDE_OK);
    tide_buf_deinit(&bytes);
}

static void declare(struct tide_cluster_map **map, const char *settings, uint32_t replication)
{
    struct tide_buf declaration = {0};

    tide_declaration_write(tide_slice_str(settings), replication, &declaration);
    apply(map, &(struct tide__settings_change){.declaration = tide_buf_view(&declaration)});
    tide_buf_deinit(&declaration);
}

static void set(struct tide_cluster_map **map, const char *changes, uint32_t replication)
{
    const struct tide_cluster_command command = {
        .what = TIDE_CLUSTER_SET, .settings = tide_slice_str(changes), .replication = replication};

    apply(map, &(struct tide__settings_change){.command = &command});
}

/* `patch` has the declared values of the overrides. */
static void expect(struct tide_cluster_map *map, const char *settings, const char *patch)
{
    struct tide_buf declared = {0};

    if (!tide_slice_eq(tide_buf_view(&map->settings), tide_slice_str(settings)) ||
        !tide_slice_eq(tide_buf_view(&map->declared_patch), tide_slice_str(patch)))
        fail_msg("settings:\n%.*spatch:\n%.*s", TIDE_SLICE_ARGS(tide_buf_view(&map->settings)),
                 TIDE_SLICE_ARGS(tide_buf_view(&map->declared_patch)));
    assert_int_equal(tide_cluster_map_declared(map, &declared), TIDE_OK);
    tide_buf_deinit(&declared);
}

static void test_declare__changes_adds_and_removes_keys_and_rolls_back(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\nb=2\n");

    (void)state;
    declare(&map, "a=5\ne=\n", 5);
    expect(map, "a=5\ne=\n", "");
    assert_int_equal(map->replication, 5);
    declare(&map, "a=1\nb=2\n", 3);
    expect(map, "a=1\nb=2\n", "");
    assert_int_equal(map->replication, 3);
    tide_cluster_map_free(map);
}

static void test_override__outlasts_files_until_it_is_dropped_or_declared(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\nb=2\ne=\n");

    (void)state;
    set(&map, "a=7\nb=8\nd=9\ne=x\n", 0);
    expect(map, "a=7\nb=8\nd=9\ne=x\n", "a=+1\nb=+2\nd=\ne=+\n");
    declare(&map, "a=3\nb=8\ne=\nf=4\n", 3);
    expect(map, "a=7\nb=8\nd=9\ne=x\nf=4\n", "a=+3\nd=\ne=+\n");
    set(&map, "a=\nd=\ne=\nf=\n", 0);
    expect(map, "a=3\nb=8\ne=\nf=4\n", "");
    declare(&map, "b=6\n", 3);
    expect(map, "b=6\n", "");
    tide_cluster_map_free(map);
}

static void test_override__of_the_replication_factor(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\n");

    (void)state;
    set(&map, "", 5);
    declare(&map, "a=2\n", 1);
    expect(map, "a=2\n", TIDE_SETTING_REPLICATION "=+1\n");
    assert_int_equal(map->replication, 5);
    set(&map, TIDE_SETTING_REPLICATION "=\n", 0);
    expect(map, "a=2\n", "");
    assert_int_equal(map->replication, 1);
    tide_cluster_map_free(map);
}

static enum tide_err check_early_store(const struct tide_cluster_map *map, const char *declaration,
                                       const char *changes)
{
    return tide__settings_check_early_store(map, tide_slice_str(declaration),
                                            tide_slice_str(changes), NULL);
}

static void test_store__is_not_confirmed_early_without_its_endpoint(void **state)
{
    struct tide_cluster_map *map = new_map(3, "blocks.s3.endpoint=old\nblocks.store=a\n");
    const char *moved = "blocks.s3.endpoint=new\nblocks.store=b\n";

    (void)state;
    assert_int_equal(check_early_store(map, moved, "blocks.store=b\n"), TIDE_ERR_INVALID);
    assert_int_equal(check_early_store(map, moved, moved), TIDE_OK);
    assert_int_equal(
        check_early_store(map, "blocks.s3.endpoint=old\nblocks.store=b\n", "blocks.store=b\n"),
        TIDE_OK);
    tide_cluster_map_free(map);
}

/* ---- Older versions ---- */

static void test_upgrade__refuses_to_restore_a_value_that_is_not_known(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\n"), *next = NULL;
    const struct tide_cluster_command drop = {.what = TIDE_CLUSTER_SET,
                                              .settings = TIDE_SLICE("a=\n")};
    const struct tide__settings_change change = {.command = &drop};

    (void)state;
    map->declared_hash = 0;
    assert_int_equal(tide__settings_apply(map, &change, &next, NULL), TIDE_ERR_INVALID);
    tide_cluster_map_free(map);
}

static void test_upgrade__keeps_each_value_of_the_older_cluster(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\nb=7\nd=9\n");

    (void)state;
    map->declared_hash = 0;
    set(&map, "f=5\n", 0);
    declare(&map, "a=1\nb=2\ne=3\n", 3);
    expect(map, "a=1\nb=7\nd=9\nf=5\n", "b=+2\nd=\ne=+3\nf=\n");
    declare(&map, "a=4\nb=2\ne=3\n", 3);
    expect(map, "a=4\nb=7\nd=9\nf=5\n", "b=+2\nd=\ne=+3\nf=\n");
    tide_cluster_map_free(map);
}

static void test_upgrade__keeps_what_an_older_leader_has_set_in_between(void **state)
{
    struct tide_cluster_map *map = new_map(3, "a=1\nb=2\n");
    struct tide_buf declared = {0};

    (void)state;
    set(&map, "a=7\n", 0);
    map->settings.len = 0;
    tide_buf_str(&map->settings, "a=7\nb=8\n");
    assert_int_equal(tide_cluster_map_declared(map, &declared), TIDE_ERR_NOT_FOUND);
    declare(&map, "a=1\nb=2\n", 3);
    expect(map, "a=7\nb=8\n", "a=+1\nb=+2\n");
    tide_cluster_map_free(map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_agree__needs_all_that_run_and_a_majority),
        cmocka_unit_test(test_agree__ignores_nodes_that_have_left),
        cmocka_unit_test(test_agree__lets_a_scale_in_lower_the_replication_factor),
        cmocka_unit_test(test_agree__never_on_two_files),
        cmocka_unit_test(test_declare__changes_adds_and_removes_keys_and_rolls_back),
        cmocka_unit_test(test_override__outlasts_files_until_it_is_dropped_or_declared),
        cmocka_unit_test(test_override__of_the_replication_factor),
        cmocka_unit_test(test_store__is_not_confirmed_early_without_its_endpoint),
        cmocka_unit_test(test_upgrade__refuses_to_restore_a_value_that_is_not_known),
        cmocka_unit_test(test_upgrade__keeps_each_value_of_the_older_cluster),
        cmocka_unit_test(test_upgrade__keeps_what_an_older_leader_has_set_in_between),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
