#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/control_private.h"

static struct tide_slice text(const char *s)
{
    return tide_slice_str(s);
}

static void expect_merged(const char *settings, const char *changes, const char *merged)
{
    struct tide_buf out = {0};

    tide_settings_merge(text(settings), text(changes), &out);
    assert_int_equal(tide_buf_ok(&out), TIDE_OK);
    if (!tide_slice_eq(tide_buf_view(&out), text(merged)))
        fail_msg("%.*s", TIDE_SLICE_ARGS(tide_buf_view(&out)));
    assert_true(tide_settings_valid(tide_buf_view(&out)));
    tide_buf_deinit(&out);
}

static void test_settings__changes_go_over_what_there_is(void **state)
{
    (void)state;
    expect_merged("", "", "");
    expect_merged("a=1\nc=3\n", "", "a=1\nc=3\n");
    expect_merged("", "a=1\n", "a=1\n");
    expect_merged("a=1\nc=3\n", "b=2\n", "a=1\nb=2\nc=3\n");
    expect_merged("a=1\nc=3\n", "a=\nc=4=5\nd=6\n", "c=4=5\nd=6\n");
    expect_merged("a=1\n", "b=\n", "a=1\n");
}

static void test_settings__finds_values(void **state)
{
    const struct tide_slice settings = text("a=1\nab=\nb=x=y\n");

    (void)state;
    assert_true(tide_slice_eq(tide_settings_get(settings, text("a")), text("1")));
    assert_true(tide_slice_eq(tide_settings_get(settings, text("b")), text("x=y")));
    assert_non_null(tide_settings_get(settings, text("ab")).ptr);
    assert_null(tide_settings_get(settings, text("c")).ptr);
}

static void test_settings__sound_text_only(void **state)
{
    static const char *const bad[] = {"a",          "a=1",      "=1\n",         "a=1\na=2\n",
                                      "b=1\na=2\n", "a=1\n\n",  "a b=1\n",      "a=\t\n",
                                      "\n",         "a=\xff\n", "a=1\nb\nc=1\n"};

    (void)state;
    assert_true(tide_settings_valid(text("")));
    assert_true(tide_settings_valid(text("a=1\nb=\xc3\xa4 2\n")));
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        if (tide_settings_valid(text(bad[i])))
            fail_msg("%s", bad[i]);
}

/* ---- Commands ---- */

static struct tide_cluster_map *new_map(void)
{
    const struct tide_cluster_node nodes[1] = {
        {.id = 1, .address = "a:1", .level = TIDE_FORMAT_FIRST}};
    const uint8_t id[16] = {7};
    struct tide_cluster_map *map;

    assert_int_equal(tide_placement_initial(nodes, 1, 1, 3, id, 1, &map), TIDE_OK);
    tide_buf_str(&map->settings, "a=1\nb=2\n");
    return map;
}

/* Refuses c, and writes d always. */
static enum tide_err validate_settings(void *context, const struct tide_cluster_map *map,
                                       const struct tide_cluster_command *command,
                                       struct tide_cluster_map *next, struct tide_diag *diag)
{
    struct tide_buf settled = {0};

    (void)context, (void)map, (void)command;
    if (tide_settings_get(tide_buf_view(&next->settings), text("c")).ptr != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "no c");
    tide_settings_merge(tide_buf_view(&next->settings), text("d=4\n"), &settled);
    tide_buf_deinit(&next->settings);
    next->settings = settled;
    return TIDE_OK;
}

static enum tide_err set(struct tide_cluster_map **map, const struct tide_cluster_command *command)
{
    struct tide_cluster_map *next = NULL;
    struct tide_diag diag = {""};
    const struct tide__settings_change change = {.command = command, .validate = validate_settings};
    const enum tide_err err = tide__settings_apply(*map, &change, &next, &diag);

    if (err != TIDE_OK || next == NULL)
        return err != TIDE_OK ? err : TIDE_END;
    assert_true(next->version == (*map)->version + 1);
    tide_cluster_map_free(*map);
    *map = next;
    return TIDE_OK;
}

static void test_set__changes_the_map_once_and_refuses_nonsense(void **state)
{
    struct tide_cluster_map *map = new_map();
    struct tide_cluster_command command = {.what = TIDE_CLUSTER_SET, .settings = text("b=3\n")};

    (void)state;
    assert_int_equal(set(&map, &command), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&map->settings), text("a=1\nb=3\nd=4\n")));
    assert_int_equal(set(&map, &command), TIDE_END);
    command.settings = text("c=3\n");
    assert_int_equal(set(&map, &command), TIDE_ERR_INVALID);
    command = (struct tide_cluster_command){.what = TIDE_CLUSTER_SET, .replication = 4};
    assert_int_equal(set(&map, &command), TIDE_ERR_INVALID);
    command.replication = 5;
    assert_int_equal(set(&map, &command), TIDE_OK);
    assert_int_equal(map->replication, 5);
    tide_cluster_map_free(map);
}

static void test_mark__the_first_counts_until_it_is_given_up(void **state)
{
    struct tide_cluster_map *map = new_map(), *next = NULL;
    struct tide_cluster_command command = {.what = TIDE_CLUSTER_SET_STORE_ID, .store_id = 77};

    (void)state;
    assert_int_equal(tide__command_apply(map, &command, NULL, NULL, &next, NULL), TIDE_OK);
    assert_true(next->store_id == 77);
    tide_cluster_map_free(map);
    map = next;
    command.store_id = 78;
    next = NULL;
    assert_int_equal(tide__command_apply(map, &command, NULL, NULL, &next, NULL), TIDE_OK);
    assert_null(next);
    command = (struct tide_cluster_command){.what = TIDE_CLUSTER_SET, .settings = text("a=2\n")};
    assert_int_equal(set(&map, &command), TIDE_OK);
    assert_true(map->store_id == 77);
    command.force = true;
    assert_int_equal(set(&map, &command), TIDE_OK);
    assert_true(map->store_id == 0);
    tide_cluster_map_free(map);
}

/* ---- Another block store ---- */

static void test_store_change__ends_when_every_leader_is_done(void **state)
{
    struct tide_cluster_map *map = new_map(), *next = NULL;
    struct tide_cluster_command command = {.what = TIDE_CLUSTER_SET, .force = true};
    Cluster__ShardReport shard, *shards = &shard;
    Cluster__Report report;
    const struct tide_placement_node known[1] = {{.id = 1, .alive = true, .report = &report}};

    (void)state;
    cluster__report__init(&report);
    cluster__shard_report__init(&shard);
    report.n_shards = 1;
    report.shards = &shards;
    shard.leads = shard.store_done = true;
    assert_int_equal(tide__store_migration_decide(map, known, &next), TIDE_OK);
    assert_null(next);

    tide_buf_str(&map->previous_store, "blocks.store=/before\n");
    map->previous_store_id = 7;
    shard.previous_store_id = 6; /* It was done with the store before that. */
    assert_int_equal(tide__store_migration_decide(map, known, &next), TIDE_OK);
    assert_null(next);
    shard.previous_store_id = 7;
    shard.store_done = false;
    assert_int_equal(tide__store_migration_decide(map, known, &next), TIDE_OK);
    assert_null(next);
    shard.store_done = true;
    assert_int_equal(tide__store_migration_decide(map, known, &next), TIDE_OK);
    assert_true(next->version == map->version + 1);
    assert_true(next->previous_store_id == 0 && next->previous_store.len == 0);
    tide_cluster_map_free(next);

    /* An operator gives up what is in the previous store. */
    assert_int_equal(set(&map, &command), TIDE_OK);
    assert_true(map->previous_store_id == 0 && map->previous_store.len == 0);
    tide_cluster_map_free(map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_settings__changes_go_over_what_there_is),
        cmocka_unit_test(test_settings__finds_values),
        cmocka_unit_test(test_settings__sound_text_only),
        cmocka_unit_test(test_set__changes_the_map_once_and_refuses_nonsense),
        cmocka_unit_test(test_mark__the_first_counts_until_it_is_given_up),
        cmocka_unit_test(test_store_change__ends_when_every_leader_is_done),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
