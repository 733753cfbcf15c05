/* What the leaders of a shard do about the manifest of a clone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_blocks.h"
#include "support_ingester.h"

#include "tide/base/mem.h"

#include <stdio.h>

#define SHARD 0u
#define CLONE_NUMBER 1000u

static int setup(void **state)
{
    static struct cluster c;

    cluster_init(&c, &tide_metrics_signal);
    blocks_init(&c);
    for (uint32_t node = 1; node <= 3; node++)
        cluster_open(&c, node);
    *state = &c;
    return 0;
}

static int teardown(void **state)
{
    struct cluster *c = *state;

    for (uint32_t node = 1; node <= 3; node++)
        cluster_close(c, node);
    blocks_deinit(c);
    cluster_deinit(c);
    return 0;
}

static struct tide_ingester *ingester_of(struct cluster *c, uint32_t node)
{
    return c->members[node - 1].ingester;
}

static struct last_manifest last_manifest_of(struct cluster *c, uint32_t node)
{
    struct tide_shard *shard = tide__shard_use(ingester_of(c, node), SHARD);
    struct last_manifest last = {.epoch = 0};
    struct shard_state *state;

    if (shard == NULL)
        return last;
    state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&state->lock);
    last = state->manifest;
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    tide__shard_release(shard);
    return last;
}

/* From now on only the test makes this node look at the store. */
static void stop_worker(struct cluster *c, uint32_t node)
{
    tide__history_stop(ingester_of(c, node));
}

/* Asks for a transfer of the leadership. Returns whether the node leads. */
static bool takes_lead(struct cluster *c, void *context)
{
    const uint32_t node = *(const uint32_t *)context, leader = cluster_leader(c, SHARD);
    struct tide_shard *shard;

    if (leader == node)
        return true;
    shard = tide__shard_use(ingester_of(c, leader), SHARD);
    (void)!tide_raft_change(shard->group, TIDE_RAFT_TRANSFER,
                            tide_cluster_shard_replica_on(&c->shards[SHARD], node)->id, 1);
    tide__shard_release(shard);
    return false;
}

/* Stores the first manifest of the shard again, as the newest one of a clone. */
static void put_foreign_manifest(struct cluster *c)
{
    struct tide_objects *store = c->members[0].options.objects;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_manifest_list manifests = {0};
    History__ManifestId id = HISTORY__MANIFEST_ID__INIT;
    const History__Manifest *own = NULL;
    History__Manifest foreign;
    char path[128];
    uint64_t bytes;

    assert_int_equal(tide_manifests_list(store, SHARD, &manifests, NULL), TIDE_OK);
    assert_true(manifests.count > 0 && manifests.list[0].is_snapshot);
    assert_int_equal(tide_manifest_get(store, &manifests.list[0], arena, &own, NULL), TIDE_OK);
    id.number = CLONE_NUMBER;
    id.chain = 1;
    foreign = *own;
    foreign.id = &id;
    snprintf(path, sizeof(path), "%s/foreign", c->members[0].dir);
    assert_int_equal(tide_manifest_put(store, &foreign, path, &bytes, NULL), TIDE_OK);
    tide_mem_free(manifests.list);
    tide_arena_free(arena);
}

struct expected_sync {
    uint32_t node;
    enum tide_err err;
};

static bool has_synced(struct cluster *c, void *context)
{
    struct expected_sync *expected = context;

    return takes_lead(c, &expected->node) &&
           tide__history_sync(ingester_of(c, expected->node), SHARD, NULL) == expected->err;
}

static void await_sync(struct cluster *c, uint32_t node, enum tide_err err)
{
    struct expected_sync expected = {node, err};

    cluster_wait(c, has_synced, &expected, "the node leads, and has looked at the store");
}

static void fence_by_clone(struct cluster *c)
{
    for (uint32_t node = 1; node <= 3; node++)
        stop_worker(c, node);
    await_sync(c, 1, TIDE_OK);
    put_foreign_manifest(c);
    await_sync(c, 1, TIDE_ERR_FENCED);
}

static void test_writer__stays_fenced_under_other_leaders_and_after_restarts(void **state)
{
    struct cluster *c = *state;

    fence_by_clone(c);
    await_sync(c, 2, TIDE_ERR_FENCED);
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(tide_ingester_checkpoint(ingester_of(c, node), NULL), TIDE_OK);
        cluster_close(c, node);
    }
    for (uint32_t node = 1; node <= 3; node++)
        cluster_open(c, node);
    await_sync(c, 3, TIDE_ERR_FENCED);
    assert_true(last_manifest_of(c, 3).id.number < CLONE_NUMBER);
}

static void take_over(struct cluster *c, uint32_t epoch)
{
    struct tide_ingester_options options = c->members[0].options;

    options.take_over = epoch;
    for (uint32_t node = 1; node <= 3; node++)
        assert_int_equal(tide_ingester_settings_set(ingester_of(c, node), &options), TIDE_OK);
    await_sync(c, 1, TIDE_OK);
}

static void test_writer__the_epoch_of_a_takeover_passes_to_later_leaders(void **state)
{
    struct cluster *c = *state;

    fence_by_clone(c);
    take_over(c, 4);
    assert_int_equal(last_manifest_of(c, 1).epoch, 4);
    await_sync(c, 2, TIDE_OK);
    assert_in_range(last_manifest_of(c, 2).id.number, tide_manifest_first_number(4) + 1,
                    tide_manifest_first_number(5) - 1);
}

static bool is_sealed(struct cluster *c, uint32_t node)
{
    struct tide_shard *shard = tide__shard_use(ingester_of(c, node), SHARD);
    struct shard_state *state = tide__shard_state(shard);
    const bool sealed = tide__state_summary(state).is_sealed;

    tide__state_unref(state);
    tide__shard_release(shard);
    return sealed;
}

static void test_writer__an_adoption_aborts_a_flush(void **state)
{
    struct cluster *c = *state;
    Store__Seal seal = STORE__SEAL__INIT;

    fence_by_clone(c);
    seal.cut_ms = 1;
    assert_int_equal(tide__history_propose(ingester_of(c, 1), SHARD, TIDE__ITEM_SEAL, &seal),
                     TIDE_OK);
    assert_true(is_sealed(c, 1));
    take_over(c, 1);
    assert_false(is_sealed(c, 1));
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_writer__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(stays_fenced_under_other_leaders_and_after_restarts),
        TEST(the_epoch_of_a_takeover_passes_to_later_leaders),
        TEST(an_adoption_aborts_a_flush),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
