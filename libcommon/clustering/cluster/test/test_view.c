/* The view by itself, and with ingesters that come and go. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_cluster.h"
#include "support_map.h"

#include "control/control_private.h"
#include "map_private.h"
#include "view_private.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define LONG_MS 60000

struct lone {
    char dir[RIG_PATH_BYTES];
    struct tide_rpc_env *env;
    struct tide_cluster_view *view;
    atomic_int changes;
};

static void changed(void *context)
{
    struct lone *lone = context;

    atomic_fetch_add(&lone->changes, 1);
}

static void lone_open(struct lone *lone, const char *const *seeds, uint32_t seed_count)
{
    struct tide_cluster_view_options options = {.seeds = seeds,
                                                .seed_count = seed_count,
                                                .dir = lone->dir[0] == 0 ? NULL : lone->dir,
                                                .changed = changed,
                                                .context = lone};

    assert_int_equal(tide_rpc_env_new(&(struct tide_rpc_options){.pollers = 1}, &lone->env, NULL),
                     TIDE_OK);
    options.env = lone->env;
    assert_int_equal(tide_cluster_view_new(&options, &lone->view, NULL), TIDE_OK);
}

static void lone_close(struct lone *lone)
{
    tide_cluster_view_free(lone->view);
    tide_rpc_env_free(lone->env);
}

/* A port without a listener. */
static const char *const nowhere[] = {"127.0.0.1:1"};

static void test_view__believes_the_highest_term(void **state)
{
    struct lone lone = {.dir = ""};
    uint64_t term = 0;

    (void)state;
    lone_open(&lone, nowhere, 1);
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, &term), 0);
    tide_cluster_view_set_leadership(lone.view, 3, 7, 5, true);
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, &term), 7);
    assert_int_equal(term, 5);
    tide_cluster_view_set_leadership(lone.view, 3, 8, 4, true); /* Late news. */
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, NULL), 7);
    tide_cluster_view_set_leadership(lone.view, 3, 8, 4, false);
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, NULL), 7);
    tide_cluster_view_set_leadership(lone.view, 3, 8, 6, true);
    tide_cluster_view_set_leadership(lone.view, 3, 7, 5, false); /* The old one finds out. */
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, NULL), 8);
    tide_cluster_view_set_leadership(lone.view, 3, 8, 6, false);
    assert_int_equal(tide_cluster_view_leader(lone.view, 3, &term), 0);
    assert_int_equal(term, 6);
    tide_cluster_view_set_leadership(lone.view, TIDE_CLUSTER_CONTROL, 2, 1, true);
    assert_int_equal(tide_cluster_view_leader(lone.view, TIDE_CLUSTER_CONTROL, NULL), 2);
    tide_cluster_view_set_leadership(lone.view, TIDE_SHARDS_MAX + 5, 2, 1, true);
    assert_int_equal(tide_cluster_view_leader(lone.view, TIDE_SHARDS_MAX + 5, NULL), 0);
    lone_close(&lone);
}

static uint64_t version_of(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    uint64_t version = map == NULL ? 0 : map->version;

    tide_cluster_view_release(view, map);
    return version;
}

static void offer(struct tide_cluster_view *view, struct tide_cluster_map *map)
{
    map->version++;
    tide_cluster_view_offer(view, map);
    assert_int_equal(tide__cluster_view_await(view, map->version, LONG_MS), TIDE_OK);
}

static void test_view__believes_a_lower_term_after_a_shard_was_leaderless(void **state)
{
    struct lone lone = {.dir = ""};
    struct tide_cluster_map *map = support_map(5);
    const int64_t until_ms = tide_clock_mono_ms() + LONG_MS;

    (void)state;
    lone_open(&lone, nowhere, 1);
    tide_cluster_view_set_leadership(lone.view, 0, 7, 1000, true);
    tide_cluster_view_set_leadership(lone.view, 0, 7, 1000, false);
    tide_cluster_view_set_leadership(lone.view, 0, 8, 5, true); /* It may be late news. */
    assert_int_equal(tide_cluster_view_leader(lone.view, 0, NULL), 0);
    offer(lone.view, map);
    while (!tide_cluster_view_is_leaderless(lone.view, 0) && tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(50);
    tide_cluster_view_set_leadership(lone.view, 0, 8, 5, true);
    assert_int_equal(tide_cluster_view_leader(lone.view, 0, NULL), 8);
    tide_cluster_view_set_leadership(lone.view, 0, 9, 4, true);
    assert_int_equal(tide_cluster_view_leader(lone.view, 0, NULL), 8);
    tide_cluster_map_free(map);
    lone_close(&lone);
}

/* A process that is cut off from the control leader hears only from nodes that no distributor
 * needs to watch. */
static void test_view__only_the_control_leader_knows_that_no_distributor_runs(void **state)
{
    struct lone lone = {.dir = ""};
    struct tide_cluster_map *map = NULL;
    uint32_t members = 0;
    int64_t start_ms, end_ms;

    (void)state;
    for (uint64_t seed = 1; members < 6; seed++) {
        tide_cluster_map_free(map);
        map = support_map(seed);
        members = 0;
        for (uint32_t i = 0; i < map->node_count; i++)
            members += map->nodes[i].state != TIDE_NODE_REMOVED;
    }
    lone_open(&lone, nowhere, 1);
    offer(lone.view, map);
    tide__cluster_view_distributor(lone.view, 1, true);
    rig_sleep_ms(1600);
    tide__cluster_view_distributor(lone.view, 0, false); /* A seed, and no leader is known. */
    tide_cluster_view_set_leadership(lone.view, TIDE_CLUSTER_CONTROL, 1000, 1, true);
    tide__cluster_view_distributor(lone.view, 2, false);
    assert_false(tide_cluster_view_distributor_outage(lone.view, &start_ms, &end_ms));
    tide__cluster_view_distributor(lone.view, 1000, false);
    assert_true(tide_cluster_view_distributor_outage(lone.view, &start_ms, &end_ms));
    tide_cluster_map_free(map);
    lone_close(&lone);
}

static void test_view__routes_to_a_new_shard_once_it_has_had_a_leader(void **state)
{
    struct lone lone = {.dir = ""};
    struct tide_cluster_map *map = support_map(5);
    const uint32_t child = map->shard_count - 1;
    struct tide_routing routing;

    (void)state;
    lone_open(&lone, nowhere, 1);
    assert_int_equal(tide_cluster_view_routing(lone.view).shard_count, 0);
    map->split_count = 1;
    map->is_splitting = true;
    map->shards[child].split = (struct tide_split){0, tide_position(9, 0)};
    offer(lone.view, map);
    routing = tide_cluster_view_routing(lone.view);
    assert_int_equal(routing.shard_count, child);
    assert_int_equal(tide_routing_shard(&routing, 9, 0), 0);
    tide_cluster_view_set_leadership(lone.view, child, 7, 2, true);
    tide_cluster_view_set_leadership(lone.view, child, 7, 2, false);
    routing = tide_cluster_view_routing(lone.view);
    assert_int_equal(routing.initial_count, child);
    assert_int_equal(tide_routing_shard(&routing, 9, 0), child);
    lone_close(&lone);

    lone_open(&lone, nowhere, 1);
    map->is_splitting = false;
    offer(lone.view, map);
    assert_int_equal(tide_cluster_view_routing(lone.view).shard_count, child + 1);
    lone_close(&lone);
    tide_cluster_map_free(map);
}

static void test_view__keeps_the_newest_map_for_the_next_start(void **state)
{
    struct lone lone = {.dir = ""};
    struct tide_cluster_map *map = support_map(5);
    const struct tide_cluster_map *held;
    const char *base = getenv("TMPDIR");
    char address[TIDE_CLUSTER_ADDRESS_BYTES], path[RIG_PATH_BYTES + 32];
    struct tide_diag diag = {""};

    (void)state;
    snprintf(lone.dir, sizeof(lone.dir), "%s/tide-view-XXXXXX", base == NULL ? "/tmp" : base);
    assert_non_null(mkdtemp(lone.dir));
    lone_open(&lone, nowhere, 1);
    assert_null(tide_cluster_view_map(lone.view));
    /* The error names the seed once the first call to it has failed. */
    for (int i = 0; i < LONG_MS / 100 && strstr(diag.text, "127.0.0.1:1") == NULL; i++) {
        diag.text[0] = '\0';
        assert_int_equal(tide_cluster_view_wait(lone.view, 100, &diag), TIDE_ERR_TIMEOUT);
    }
    assert_non_null(strstr(diag.text, "127.0.0.1:1"));
    map->version = 10;
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide__cluster_view_await(lone.view, 10, LONG_MS), TIDE_OK);
    map->version = 9; /* Older. */
    tide_cluster_view_offer(lone.view, map);
    map->version = 11;
    map->cluster_id[0] ^= 1; /* Now the map is that of another cluster. */
    tide_cluster_view_offer(lone.view, map);
    map->cluster_id[0] ^= 1;
    rig_sleep_ms(200);
    held = tide_cluster_view_map(lone.view);
    assert_true(held->version == 10);
    assert_int_equal(tide_cluster_view_wait(lone.view, 0, NULL), TIDE_OK);
    /* A map that is held stays while newer ones come. */
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide__cluster_view_await(lone.view, 11, LONG_MS), TIDE_OK);
    assert_true(held->version == 10);
    tide_cluster_view_release(lone.view, held);
    /* The listener is notified shortly after the change is visible. */
    for (int i = 0; i < 3000 && atomic_load(&lone.changes) < 2; i++)
        rig_sleep_ms(20);
    assert_true(atomic_load(&lone.changes) >= 2);
    lone_close(&lone);
    lone_open(&lone, nowhere, 1);
    held = tide_cluster_view_map(lone.view);
    assert_non_null(held);
    assert_true(held->version == 11);
    assert_true(tide_cluster_view_address(lone.view, held->nodes[0].id, address));
    assert_string_equal(address, held->nodes[0].address);
    assert_false(tide_cluster_view_address(lone.view, held->next_node, address));
    assert_non_null(tide_cluster_view_channel(lone.view, held->nodes[0].id));
    assert_ptr_equal(tide_cluster_view_channel(lone.view, held->nodes[0].id),
                     tide_cluster_view_channel(lone.view, held->nodes[0].id));
    assert_null(tide_cluster_view_channel(lone.view, held->next_node));
    tide_cluster_view_release(lone.view, held);
    /* A map that was only read from a file is replaced by that of a running cluster. */
    map->cluster_id[0] ^= 1;
    map->version = 1;
    tide_cluster_view_offer(lone.view, map);
    for (int i = 0; i < 3000 && version_of(lone.view) != 1; i++)
        rig_sleep_ms(20);
    assert_true(version_of(lone.view) == 1);
    lone_close(&lone);
    /* A corrupt file yields no map. */
    snprintf(path, sizeof(path), "%s/cluster.map", lone.dir);
    assert_int_equal(truncate(path, 20), 0);
    lone_open(&lone, nowhere, 1);
    assert_null(tide_cluster_view_map(lone.view));
    lone_close(&lone);
    unlink(path);
    rmdir(lone.dir);
    tide_cluster_map_free(map);
}

/* A process that starts from it first confirms that the cluster still exists. */
static void test_view__a_kept_map_counts_once_its_cluster_has_answered(void **state)
{
    struct lone lone = {.dir = ""};
    struct tide_cluster_map *map = support_map(5);
    struct tide__identity identity = {.node = 1};
    const char *base = getenv("TMPDIR");
    char path[RIG_PATH_BYTES + 32];

    (void)state;
    snprintf(lone.dir, sizeof(lone.dir), "%s/tide-view-XXXXXX", base == NULL ? "/tmp" : base);
    assert_non_null(mkdtemp(lone.dir));
    lone_open(&lone, nowhere, 1);
    map->version = 10;
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide_cluster_view_wait(lone.view, LONG_MS, NULL), TIDE_OK);
    lone_close(&lone);
    lone_open(&lone, nowhere, 1);
    assert_int_equal(tide_cluster_view_wait(lone.view, 200, NULL), TIDE_ERR_TIMEOUT);
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide_cluster_view_wait(lone.view, LONG_MS, NULL), TIDE_OK);
    lone_close(&lone);
    /* Another one is there. */
    lone_open(&lone, nowhere, 1);
    map->cluster_id[0] ^= 1;
    map->version = 1;
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide_cluster_view_wait(lone.view, LONG_MS, NULL), TIDE_OK);
    assert_true(version_of(lone.view) == 1);
    lone_close(&lone);
    /* A node of the cluster needs no confirmation, and takes no other map from its first moment. */
    memcpy(identity.cluster_id, map->cluster_id, sizeof(identity.cluster_id));
    assert_int_equal(tide__identity_save(lone.dir, &identity, NULL), TIDE_OK);
    lone_open(&lone, nowhere, 1);
    assert_int_equal(tide_cluster_view_wait(lone.view, 0, NULL), TIDE_OK);
    map->cluster_id[0] ^= 1;
    map->version = 2;
    tide_cluster_view_offer(lone.view, map);
    assert_int_equal(tide__cluster_view_await(lone.view, 2, 200), TIDE_ERR_TIMEOUT);
    lone_close(&lone);
    snprintf(path, sizeof(path), "%s/cluster.identity", lone.dir);
    unlink(path);
    snprintf(path, sizeof(path), "%s/cluster.map", lone.dir);
    unlink(path);
    rmdir(lone.dir);
    tide_cluster_map_free(map);
}

static void test_view__follows_whoever_is_left_and_keeps_what_it_knew(void **state)
{
    struct rig rig;
    struct lone lone = {.dir = ""};
    struct tide_diag diag = {""};
    const char *seed;
    uint64_t version;
    uint32_t leader;
    int64_t until_ms;

    (void)state;
    rig_init(&rig, 3, 4);
    for (uint32_t i = 0; i < 3; i++)
        rig_up(&rig, i);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
    seed = rig.nodes[0].address; /* It knows one of them, and hears of the others. */
    lone_open(&lone, &seed, 1);
    if (tide_cluster_view_wait(lone.view, LONG_MS, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_control_set_leadership(rig.nodes[1].control, 2, 9, true);
    until_ms = tide_clock_mono_ms() + LONG_MS;
    while (tide_cluster_view_leader(lone.view, 2, NULL) == 0 && tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(10);
    leader = tide_cluster_view_leader(lone.view, 2, NULL);
    assert_int_equal(leader, rig.nodes[1].identity.node);
    rig_down(&rig, 0); /* The seed. */
    rig_down(&rig, 1); /* It still counts as the leader: no node has reported another one. */
    assert_int_equal(tide_cluster_view_leader(lone.view, 2, NULL), leader);
    rig_up(&rig, 1);
    assert_int_equal(rig_joined(&rig, 1), TIDE_OK);
    version = version_of(lone.view);
    assert_int_equal(
        tide_cluster_command(lone.view,
                             &(struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN,
                                                            .node = rig.nodes[2].identity.node},
                             LONG_MS, &diag),
        TIDE_OK);
    until_ms = tide_clock_mono_ms() + LONG_MS;
    while (version_of(lone.view) <= version && tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(10);
    assert_true(version_of(lone.view) > version);
    lone_close(&lone);
    rig_deinit(&rig);
}

#define LARGE 7

/* Returns how many streams the running nodes serve. */
static uint32_t count_watchers(struct rig *rig)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < LARGE; i++) {
        struct tide_control *control = rig->nodes[i].control;

        if (rig->nodes[i].env == NULL)
            continue;
        pthread_mutex_lock(&control->watch_lock);
        for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
            count += w->stream != NULL;
        pthread_mutex_unlock(&control->watch_lock);
    }
    return count;
}

/* Waits until the control leader watches the other nodes, and they and the view watch only it. */
static void wait_relayed(struct rig *rig, uint32_t running)
{
    const int64_t until_ms = tide_clock_mono_ms() + LONG_MS;

    while (count_watchers(rig) != 2 * (running - 1) + 1 && tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(20);
    assert_true(tide_clock_mono_ms() < until_ms);
}

static void wait_leader(struct tide_cluster_view *view, uint32_t shard, uint32_t node)
{
    const int64_t until_ms = tide_clock_mono_ms() + LONG_MS;

    while (tide_cluster_view_leader(view, shard, NULL) != node && tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(10);
    assert_int_equal(tide_cluster_view_leader(view, shard, NULL), node);
}

static uint32_t index_of(const struct rig *rig, uint32_t node)
{
    uint32_t i = 0;

    while (rig->nodes[i].identity.node != node)
        assert_true(++i < LARGE);
    return i;
}

static void test_view__a_large_cluster_relays_its_leaders(void **state)
{
    struct rig rig;
    struct lone lone = {.dir = ""};
    const struct tide_cluster_map *map;
    struct rig_node *plain[2] = {&rig.nodes[0], &rig.nodes[0]}; /* They do not hold group 0. */
    uint32_t count = 0, down;

    (void)state;
    rig_init(&rig, LARGE, 4);
    for (uint32_t i = 0; i < LARGE; i++)
        rig_up(&rig, i);
    for (uint32_t i = 0; i < LARGE; i++)
        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
    map = tide_cluster_view_map(rig.nodes[0].view);
    for (uint32_t i = 0; i < LARGE; i++)
        if (tide_cluster_shard_replica_on(&map->control, rig.nodes[i].identity.node) == NULL)
            plain[count++ % 2] = &rig.nodes[i];
    assert_int_equal(count, 2);
    tide_control_set_leadership(plain[0]->control, 1, 5, true);
    lone_open(&lone, &(const char *){plain[1]->address}, 1);
    wait_leader(lone.view, 1, plain[0]->identity.node);
    wait_relayed(&rig, LARGE);
    tide_control_set_leadership(plain[1]->control, 2, 7, true);
    tide_control_set_leadership(plain[0]->control, 1, 5, false);
    wait_leader(lone.view, 2, plain[1]->identity.node);
    wait_leader(plain[0]->view, 2, plain[1]->identity.node);
    wait_leader(lone.view, 1, 0);

    /* The next control leader makes up for what happened in between. */
    down = rig_leader_wait(&rig, plain[0]->index, LONG_MS);
    rig_down(&rig, index_of(&rig, down));
    tide_control_set_leadership(plain[1]->control, 2, 7, false);
    tide_control_set_leadership(plain[0]->control, 3, 2, true);
    wait_leader(lone.view, 3, plain[0]->identity.node);
    wait_leader(lone.view, 2, 0);
    wait_relayed(&rig, LARGE - 1);

    /* Without a control leader, the leaders of shards are still found, and forgotten. */
    for (uint32_t i = 0; i < map->control.replica_count; i++)
        rig_down(&rig, index_of(&rig, TIDE_RAFT_NODE_OF(map->control.replicas[i].id)));
    tide_cluster_view_release(plain[0]->view, map);
    tide_control_set_leadership(plain[1]->control, 0, 3, true);
    wait_leader(lone.view, 0, plain[1]->identity.node);
    rig_down(&rig, plain[0]->index);
    wait_leader(lone.view, 3, 0);
    lone_close(&lone);
    rig_deinit(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_view__routes_to_a_new_shard_once_it_has_had_a_leader),
        cmocka_unit_test(test_view__only_the_control_leader_knows_that_no_distributor_runs),
        cmocka_unit_test(test_view__believes_the_highest_term),
        cmocka_unit_test(test_view__believes_a_lower_term_after_a_shard_was_leaderless),
        cmocka_unit_test(test_view__keeps_the_newest_map_for_the_next_start),
        cmocka_unit_test(test_view__a_kept_map_counts_once_its_cluster_has_answered),
        cmocka_unit_test(test_view__follows_whoever_is_left_and_keeps_what_it_knew),
        cmocka_unit_test(test_view__a_large_cluster_relays_its_leaders),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
