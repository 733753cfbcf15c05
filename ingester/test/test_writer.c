/* What a new leader does about the manifest of a clone. */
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
/* The clone is older than any process of the test, and younger than the original. */
#define CLONE_AGE_MS (TIDE__WRITER_AGE_MAX_MS - 1)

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
    struct last_manifest last = {.term = 0};
    struct shard_state *state;

    if (shard == NULL)
        return last;
    state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&state->lock);
    last = state->manifests[TIER_HOT];
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    tide__shard_release(shard);
    return last;
}

/* Returns all zeros while the replica is not open. */
static struct tide_raft_group_stats stats_of(struct cluster *c, uint32_t node)
{
    struct tide_shard *shard = tide__shard_use(ingester_of(c, node), SHARD);
    struct tide_raft_group_stats stats = {.term = 0};

    if (shard == NULL)
        return stats;
    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    return stats;
}

/* From now on only the test makes this node look at the store. */
static void stop_worker(struct cluster *c, uint32_t node)
{
    tide__history_stop(ingester_of(c, node));
}

/* Has the leader write a manifest as an established writer. Returns whether that has worked. */
static bool writes_as_original(struct cluster *c, void *context)
{
    const uint32_t leader = cluster_leader(c, SHARD);

    (void)context;
    if (tide__history_sync(ingester_of(c, leader), SHARD, NULL) != TIDE_OK)
        return false;
    tide__history_establish(ingester_of(c, leader), SHARD);
    return tide__history_sync(ingester_of(c, leader), SHARD, NULL) == TIDE_OK &&
           last_manifest_of(c, leader).writer_age_ms == TIDE__WRITER_AGE_MAX_MS;
}

/* Returns whether a node follows a leader that has written a manifest. A slow machine may have
 * changed the leader, whose worker would have written one by itself. */
static bool follows_original(struct cluster *c, void *context)
{
    const uint32_t node = *(const uint32_t *)context;
    const struct last_manifest last = last_manifest_of(c, node);
    const struct tide_raft_group_stats stats = stats_of(c, node);

    if (stats.leader != 0 && stats.term == last.term &&
        last.writer_age_ms == TIDE__WRITER_AGE_MAX_MS)
        return true;
    (void)writes_as_original(c, NULL);
    return false;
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
    foreign.writer_age_ms = CLONE_AGE_MS;
    snprintf(path, sizeof(path), "%s/foreign", c->members[0].dir);
    assert_int_equal(tide_manifest_put(store, &foreign, path, &bytes, NULL), TIDE_OK);
    tide_mem_free(manifests.list);
    tide_arena_free(arena);
}

static bool has_compared(struct cluster *c, void *context)
{
    return takes_lead(c, context) &&
           tide__history_sync(ingester_of(c, *(const uint32_t *)context), SHARD, NULL) == TIDE_OK;
}

/* Lets a node lead when a clone has just written. Returns the age of the shard's next manifest. */
static int64_t age_after_clone(struct cluster *c, uint32_t node)
{
    struct last_manifest last;

    cluster_wait(c, has_compared, &node, "the node leads, and has looked at the store");
    last = last_manifest_of(c, node);
    assert_true(last.id.number > CLONE_NUMBER); /* It is not fenced. */
    return last.writer_age_ms;
}

static void test_writer__a_restarted_replica_of_a_running_original_fences_the_clone(void **state)
{
    struct cluster *c = *state;
    uint32_t node;

    for (node = 1; node <= 3; node++)
        stop_worker(c, node);
    cluster_wait(c, writes_as_original, NULL, "the leader is established");
    node = cluster_leader(c, SHARD) % 3 + 1;
    cluster_wait(c, follows_original, &node, "the follower has the manifest");
    assert_int_equal(tide_ingester_checkpoint(ingester_of(c, node), NULL), TIDE_OK);
    cluster_close(c, node);
    cluster_open(c, node);
    stop_worker(c, node);
    cluster_wait(c, follows_original, &node, "the follower is back");
    put_foreign_manifest(c);
    assert_int_equal(age_after_clone(c, node), TIDE__WRITER_AGE_MAX_MS);
}

/* They may have been rolled back, so the manifest may be the original's. */
static void test_writer__replicas_that_have_all_restarted_take_over(void **state)
{
    struct cluster *c = *state;

    cluster_wait(c, writes_as_original, NULL, "the leader is established");
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(tide_ingester_checkpoint(ingester_of(c, node), NULL), TIDE_OK);
        cluster_close(c, node);
    }
    put_foreign_manifest(c);
    for (uint32_t node = 1; node <= 3; node++) {
        cluster_open(c, node);
        stop_worker(c, node);
    }
    assert_true(age_after_clone(c, cluster_leader(c, SHARD) % 3 + 1) < CLONE_AGE_MS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_writer__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_restarted_replica_of_a_running_original_fences_the_clone),
        TEST(replicas_that_have_all_restarted_take_over),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
