/* Requests to the leader of a shard, through a real RPC server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/shardrpc/client.h"

#include "shard.pb-c.h"

static _Atomic enum tide_err reply_err;

static void reply(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)context;
    (void)request;
    tide_rpc_reply(call, reply_err, NULL, NULL);
}

static void test_client__tells_a_conflict_from_a_busy_catalog(void **state)
{
    static const struct {
        Shard__Request__Method method;
        enum tide_err sent, received;
    } cases[] = {
        {SHARD__REQUEST__METHOD__KV_PUT, TIDE_ERR_CONFLICT, TIDE_ERR_CONFLICT},
        {SHARD__REQUEST__METHOD__CATALOG, TIDE_ERR_BUSY, TIDE_ERR_BUSY},
    };
    const struct tide_rpc_unary method = {.method = TIDE_SHARD_METHOD, .handle = reply};
    struct tide_cluster_view *view = fake_view_new(1);
    struct tide_rpc_server *server;

    (void)state;
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(server, &method), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, 1, tide_rpc_server_port(server));
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        Shard__Request request = SHARD__REQUEST__INIT;

        request.ask = cases[i].method;
        reply_err = cases[i].sent;
        assert_int_equal(tide_shard_call_node(view, 1, &request, 60000, NULL, NULL, NULL),
                         cases[i].received);
    }
    tide_rpc_server_stop(server, 0);
    fake_view_free(view);
}

/* Replies with reply_err once, and then with conflicts. */
static void reply_then_conflict(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)context, (void)request;
    tide_rpc_reply(call, atomic_exchange(&reply_err, TIDE_ERR_CONFLICT), NULL, NULL);
}

/* After a conflict, a compactor deletes its new blocks. */
static void test_client__a_replacement_is_in_doubt_after_a_lost_response(void **state)
{
    const struct tide_rpc_unary method = {.method = TIDE_SHARD_METHOD,
                                          .handle = reply_then_conflict};
    struct tide_cluster_catalog cluster = {.view = fake_view_new(1)};
    const struct tide_catalog catalog = tide_cluster_catalog(&cluster);
    const Store__Replace change = STORE__REPLACE__INIT;
    struct tide_rpc_server *server;

    (void)state;
    assert_int_equal(tide_rpc_server_new(cluster.view->env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(server, &method), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(cluster.view, 1, tide_rpc_server_port(server));
    fake_view_lead(cluster.view, 0, 1);
    reply_err = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(catalog.replace(catalog.context, 0, &change, NULL), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(catalog.replace(catalog.context, 0, &change, NULL), TIDE_ERR_CONFLICT);
    tide_rpc_server_stop(server, 0);
    fake_view_free(cluster.view);
}

static struct tide_rpc_call *_Atomic held;

/* Keeps the first call, and lets node 2 take over. */
static void hang_once(void *view, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)request;
    if (held != NULL) {
        tide_rpc_reply(call, TIDE_OK, NULL, NULL);
        return;
    }
    held = call;
    fake_view_lead(view, 0, 2);
}

static void test_client__a_kv_write_follows_the_successor_of_a_stuck_leader(void **state)
{
    struct tide_cluster_view *view = fake_view_new(1);
    const struct tide_rpc_unary method = {
        .method = TIDE_SHARD_METHOD, .handle = hang_once, .context = view};
    Shard__Request request = SHARD__REQUEST__INIT;
    struct tide_rpc_server *server;

    (void)state;
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(server, &method), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, 1, tide_rpc_server_port(server));
    fake_view_address(view, 2, tide_rpc_server_port(server));
    fake_view_lead(view, 0, 1);
    request.ask = SHARD__REQUEST__METHOD__KV_PUT;
    assert_int_equal(tide_shard_call_leader(view, &request, INT64_MAX, tide_clock_mono_ms() + 60000,
                                            NULL, NULL, NULL),
                     TIDE_OK);
    tide_rpc_reply(held, TIDE_ERR_NOT_LEADER, NULL, NULL);
    tide_rpc_server_stop(server, 0);
    fake_view_free(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_client__tells_a_conflict_from_a_busy_catalog),
        cmocka_unit_test(test_client__a_replacement_is_in_doubt_after_a_lost_response),
        cmocka_unit_test(test_client__a_kv_write_follows_the_successor_of_a_stuck_leader),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
