/* Requests to all shards, of which this process knows only the first. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_view.h"

#include "tide/admin/admin.h"
#include "tide/base/clock.h"
#include "tide/cluster/control.h"
#include "tide/proto/proto.h"

#include "shard.pb-c.h"

#define SHARDS 4u

static _Atomic unsigned asked[SHARDS];

/* The real function needs the real view, which this test replaces. No case asks for the status. */
enum tide_err tide_cluster_status(struct tide_cluster_view *view, int64_t timeout_ms,
                                  struct tide_cluster_status *out, struct tide_diag *diag)
{
    (void)view;
    (void)timeout_ms;
    (void)out;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "this cluster has no control group");
}

/* Shard 1 was split from shard 0, and shard 2 from shard 1. Shard 3 is not split off yet. */
static void handle(void *context, struct tide_rpc_call *call, struct tide_buf *bytes)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err;
    const Shard__Request *request =
        tide_proto_read(&shard__request__descriptor, tide_buf_view(bytes), arena, &err);
    struct tide_buf out = {0};
    Shard__Response response;

    (void)context;
    shard__response__init(&response);
    asked[request->shard]++;
    response.routing_epoch = request->shard < 2 ? request->shard + 1 : 0;
    tide_proto_write(&response, &out);
    tide_rpc_reply(call, TIDE_OK, "", &out);
    tide_buf_deinit(&out);
    tide_arena_free(arena);
}

static void test_broadcast__a_deletion_reaches_the_shards_that_responses_name(void **state)
{
    const struct tide_rpc_unary method = {.method = TIDE_SHARD_METHOD, .handle = handle};
    const struct tide_tombstone tombstone = {.tenant = TIDE_SLICE("t")};
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    const struct tide_querier_admin *calls;
    struct tide_rpc_server *server;
    struct tide_admin *admin;

    (void)state;
    fake_view_route(view, 1);
    fake_view_lead_all(view, 1);
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(server, &method), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, 1, tide_rpc_server_port(server));
    assert_int_equal(tide_admin_new(&(struct tide_admin_options){.view = view}, &admin, NULL),
                     TIDE_OK);
    calls = tide_admin_api(admin);
    assert_int_equal(
        calls->delete_series(calls->context, &tombstone, tide_clock_mono_ms() + 300000, NULL),
        TIDE_OK);
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(asked[shard], shard < 3);
    tide_admin_free(admin);
    tide_rpc_server_stop(server, 0);
    fake_view_free(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_broadcast__a_deletion_reaches_the_shards_that_responses_name)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
