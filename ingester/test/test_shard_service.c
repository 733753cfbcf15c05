/* An ingester serves requests about its shards, sent by RPC as in a cluster. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"
#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/ingester/shard_service.h"
#include "tide/shardrpc/client.h"

#include "shard.pb-c.h"

#include <string.h>

#define NODE 1
#define T 1000

static struct store store;
static struct tide_ingester_readiness readiness;
static struct tide_cluster_view *view;
static struct tide_rpc_server *server;
static struct tide_shard_service *service;

static int start(void **state)
{
    (void)state;
    store_init(&store);
    store_open(&store);
    write_one(&store, "team-a", "up", 1, T, 5);
    view = fake_view_new(STORE_SHARDS);
    fake_view_lead_all(view, NODE);
    tide_ingester_readiness_init(&readiness, NULL);
    tide_ingester_readiness_set(&readiness, store.ingester);
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_shard_service_new(server, &readiness, &service), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, NODE, tide_rpc_server_port(server));
    return 0;
}

static int stop(void **state)
{
    (void)state;
    tide_rpc_server_stop(server, 0);
    tide_shard_service_free(service);
    fake_view_free(view);
    store_deinit(&store);
    return 0;
}

static enum tide_err ask(Shard__Request__Method what, struct tide_diag *diag)
{
    Shard__Request request;

    shard__request__init(&request);
    request.ask = what;
    return tide_shard_call_node(view, NODE, &request, 5000, NULL, NULL, diag);
}

static void test_shard_service__digests_of_replicas_are_compared(void **state)
{
    struct tide_replica_digest digests[TIDE_CLUSTER_REPLICAS_MAX];
    struct tide_cluster_shard *shards = view->map.shards;
    struct tide_diag diag = {{0}};
    uint32_t count;
    bool same = false;

    (void)state;
    for (uint32_t i = 0; i < STORE_SHARDS; i++)
        shards[i] = (struct tide_cluster_shard){.replica_count = 1,
                                                .replicas = {{.id = TIDE_RAFT_REPLICA(NODE, 1)}}};
    assert_int_equal(tide_shard_digests(view, 0, 60000, digests, &count, &same, &diag), TIDE_OK);
    assert_int_equal(count, 1);
    assert_int_equal(digests[0].node, NODE);
    assert_int_equal(digests[0].err, TIDE_OK);
    assert_true(digests[0].index > 0 && digests[0].value.hi != 0);
    assert_true(same);

    shards[0].replica_count = 2; /* An unreachable node. */
    shards[0].replicas[1].id = TIDE_RAFT_REPLICA(2, 1);
    assert_int_equal(tide_shard_digests(view, 0, 5000, digests, &count, &same, &diag), TIDE_OK);
    assert_int_equal(count, 2);
    assert_int_equal(digests[1].err, TIDE_ERR_UNAVAILABLE);
    assert_false(same);
    assert_int_equal(tide_shard_digests(view, STORE_SHARDS, 100, digests, &count, &same, &diag),
                     TIDE_ERR_NOT_FOUND);
}

static void count_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    assert_int_equal(tombstone->max_ms, T);
    ++*(uint32_t *)context;
}

static void count_block(void *context, const struct tide_block_entry *block)
{
    (void)context;
    fail_msg("a block of %llu samples", (unsigned long long)block->samples);
}

static void test_shard_service__deletions_reach_the_catalog(void **state)
{
    struct tide_cluster_catalog everything = {.view = view};
    const struct tide_catalog catalog = tide_cluster_catalog(&everything);
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_EQ, .name = TIDE_SLICE("__name__"), .value = TIDE_SLICE("up")};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("team-a"), .max_ms = T, .matchers = &matcher, .matcher_count = 1};
    struct tide_arena *arena = tide_arena_new(0);
    uint32_t seen = 0;
    const struct tide_catalog_sink sink = {&seen, count_block, count_tombstone};
    Shard__Request request;
    uint64_t index = 0;

    (void)state;
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__DELETE;
    request.tombstone = tide_tombstone_to_message(&tombstone, arena);
    request.is_dry_run = true; /* Only UNDELETE has a dry run. */
    assert_int_equal(tide_shard_call_node(view, NODE, &request, 5000, NULL, NULL, NULL),
                     TIDE_ERR_INVALID);
    request.is_dry_run = false;
    assert_string_not_equal(read_all(&store, "team-a", "up"), "");
    for (; request.shard < STORE_SHARDS; request.shard++)
        assert_int_equal(tide_shard_call_leader(view, &request, 5000, tide_clock_mono_ms() + 60000,
                                                NULL, NULL, NULL),
                         TIDE_OK);
    assert_string_equal(read_all(&store, "team-a", "up"), "");
    for (uint32_t shard = 0; shard < catalog.shard_count(catalog.context); shard++) {
        assert_int_equal(catalog.list(catalog.context, shard, &sink, &index, NULL), TIDE_OK);
        assert_true(index > 0);
    }
    assert_true(seen <= STORE_SHARDS);
    tide_arena_free(arena);
}

/* Each shard is assigned to one of the compactors that send requests. */
static void test_shard_service__are_shared_out_among_compactors(void **state)
{
    struct tide_cluster_catalog compactors[] = {{view, 11}, {view, 22}};
    uint32_t seen = 0;
    const struct tide_catalog_sink sink = {&seen, count_block, count_tombstone};
    uint64_t index;

    (void)state;
    for (int round = 0; round < 2; round++) {
        for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
            int owners = 0;

            for (size_t i = 0; i < 2; i++) {
                const struct tide_catalog catalog = tide_cluster_catalog(&compactors[i]);
                const enum tide_err err = catalog.list(catalog.context, shard, &sink, &index, NULL);

                assert_true(err == TIDE_OK || err == TIDE_ERR_NOT_LEADER);
                owners += err == TIDE_OK;
            }
            if (round > 0) /* In the first round the service had not heard of the second one. */
                assert_int_equal(owners, 1);
        }
    }
    assert_false(tide_shard_service_lacks_compactor(service));
}

static bool may_publish(uint64_t upload)
{
    struct shard_state *shard = store.ingester->shards[0]->state;
    bool may;

    pthread_rwlock_rdlock(&shard->lock);
    may = tide__uploads_may_publish(&shard->uploads, upload);
    pthread_rwlock_unlock(&shard->lock);
    return may;
}

static void test_shard_service__a_large_upload_gets_more_time(void **state)
{
    Shard__Request request;

    (void)state;
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__ANNOUNCE_UPLOAD;
    for (request.upload = 1; request.upload <= 2; request.upload++) {
        request.upload_bytes = request.upload == 1 ? 1000 : UINT64_C(1) << 30;
        assert_int_equal(tide_shard_call_node(view, NODE, &request, 60000, NULL, NULL, NULL),
                         TIDE_OK);
    }
    store_pass(&store, 2 * TIDE__UPLOAD_MS);
    assert_false(may_publish(1));
    assert_true(may_publish(2));
}

static void test_shard_service__needs_the_rpc_service_for_some_requests(void **state)
{
    const struct tide_shard_client client = tide_ingester_shard_client(store.ingester);
    Shard__Request request = SHARD__REQUEST__INIT;

    (void)state;
    request.ask = SHARD__REQUEST__METHOD__COMPACTOR_STATUS;
    assert_int_equal(ask(request.ask, NULL), TIDE_OK);
    assert_int_equal(tide_shard_call(&client, &request, INT64_MAX, NULL, NULL, NULL),
                     TIDE_ERR_UNSUPPORTED);
}

static void test_shard_service__refuse_what_they_cannot_answer(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    assert_int_equal(ask((Shard__Request__Method)99, &diag), TIDE_ERR_UNSUPPORTED);
    assert_non_null(strstr(diag.text, "request 99"));
    assert_int_equal(ask(SHARD__REQUEST__METHOD__DELETE, NULL), TIDE_ERR_CORRUPT);
    assert_int_equal(ask(SHARD__REQUEST__METHOD__REPLACE, NULL), TIDE_ERR_CORRUPT);
    assert_int_equal(ask(SHARD__REQUEST__METHOD__FLUSH, NULL),
                     TIDE_ERR_UNSUPPORTED); /* No store. */

    tide_ingester_readiness_set(&readiness, NULL);
    assert_int_equal(ask(SHARD__REQUEST__METHOD__DIGEST, NULL), TIDE_ERR_UNAVAILABLE);
    tide_ingester_readiness_set(&readiness, store.ingester);
}

static void test_shard_service__without_a_leader_are_not_waited_for_until_the_deadline(void **state)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + 3600000;
    struct tide_diag diag = {{0}};
    Shard__Request request;

    (void)state;
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__DIGEST_REQUEST;
    fake_view_lead(view, 0, 0);
    assert_int_equal(tide_shard_call_leader(view, &request, 50, deadline_ms, NULL, NULL, &diag),
                     TIDE_ERR_NOT_LEADER);
    assert_string_equal(diag.text, "shard 0: it has no leader");
    fake_view_lead(view, 0, NODE);
    assert_int_equal(tide_shard_call_leader(view, &request, 50, deadline_ms, NULL, NULL, &diag),
                     TIDE_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shard_service__digests_of_replicas_are_compared),
        cmocka_unit_test(test_shard_service__deletions_reach_the_catalog),
        cmocka_unit_test(test_shard_service__are_shared_out_among_compactors),
        cmocka_unit_test(test_shard_service__a_large_upload_gets_more_time),
        cmocka_unit_test(test_shard_service__needs_the_rpc_service_for_some_requests),
        cmocka_unit_test(test_shard_service__refuse_what_they_cannot_answer),
        cmocka_unit_test(
            test_shard_service__without_a_leader_are_not_waited_for_until_the_deadline),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
