/* Reads of a toy signal through real RPC servers. A shard's only result, its entry in an index and
 * its page all derive from its number. signals/metrics/readrpc tests failures and leadership. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lz4_compression_private.h"
#include "read_client_private.h"
#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/shardrpc/read_server.h"

#define SHARDS 6u
#define NODES 2u
#define TOY TIDE_SIGNAL_TRACES
/* Field 100 with an integer: a query that opens a cursor, or a result. */
#define TOY_TAG "\xa0\x06"

static struct tide_cluster_view *view;
static struct tide_rpc_server *servers[NODES];
static struct tide_read_server *reads[NODES];
static _Atomic uint64_t cursors_closed;
static atomic_bool is_overloaded;   /* For one request. */
static _Atomic int64_t received_ns; /* In the limits of the last request. */

/* ---- The server's side ---- */

struct cursor {
    const uint32_t *shards;
    size_t count, indexed;
};

static enum tide_err toy_open(const void *source, const struct tide_read_request *request,
                              struct tide_read_cursor *out, struct tide_diag *diag)
{
    struct cursor *cursor = tide_arena_alloc(request->arena, sizeof(*cursor));
    enum tide_err err = TIDE_OK;

    (void)source;
    received_ns = request->limits->received_mono_ns;
    if (atomic_exchange(&is_overloaded, false))
        return TIDE_ERR_OVERLOADED;
    if (!tide_slice_eq(request->tenant, TIDE_SLICE("team")))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "no such tenant");
    for (size_t i = 0; err == TIDE_OK && i < request->shard_count; i++) {
        tide_buf_str(request->results, "\x03" TOY_TAG);
        tide_buf_byte(request->results, (uint8_t)request->shards[i]);
        err = request->flush(request->context);
    }
    *cursor = (struct cursor){request->shards, request->shard_count, 0};
    if (err == TIDE_OK && tide_slice_find(request->message, TIDE_SLICE(TOY_TAG)) != SIZE_MAX)
        *out = (struct tide_read_cursor){cursor, cursor->count, "read toys"};
    return err;
}

static enum tide_err toy_index(void *state, bool whole, struct tide_buf *out)
{
    struct cursor *cursor = state;

    do
        tide_buf_byte(out, (uint8_t)cursor->shards[cursor->indexed++]);
    while (whole && cursor->indexed < cursor->count);
    return cursor->indexed < cursor->count ? TIDE_OK : TIDE_END;
}

static enum tide_err toy_page(void *state, struct tide_slice request, struct tide_arena *arena,
                              struct tide_buf *out, struct tide_diag *diag)
{
    const struct cursor *cursor = state;

    (void)arena;
    if (request.ptr[0] >= cursor->count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "no such page");
    tide_buf_byte(out, (uint8_t)(100 + cursor->shards[request.ptr[0]]));
    return TIDE_OK;
}

static void toy_close(void *state)
{
    (void)state;
    cursors_closed++;
}

static const struct tide_read_ops toy_ops = {toy_open, toy_index, toy_page, toy_close};

/* ---- The client's side ---- */

struct node {
    uint8_t index[SHARDS];
    size_t count;
    uint8_t page;
    enum tide_err closed;
};

static enum tide_err on_result(void *context, struct tide_slice result, struct tide_arena *arena)
{
    (void)arena;
    ((unsigned *)context)[result.ptr[2]]++;
    return TIDE_OK;
}

static enum tide_err on_index(void *state, struct tide_slice part, uint64_t *bytes)
{
    struct node *node = state;

    memcpy(node->index + node->count, part.ptr, part.len);
    *bytes = node->count += part.len;
    return TIDE_OK;
}

static enum tide_err on_page(struct tide_read_call *call, struct tide_slice page,
                             struct tide_buf *message)
{
    (void)message;
    ((struct node *)tide_read_call_state(call))->page = page.ptr[0];
    return TIDE_OK;
}

static void on_closed(void *state, enum tide_err err)
{
    ((struct node *)state)->closed = err;
}

static const struct tide_read_handler results_only = {.result = on_result};
static const struct tide_read_handler with_cursor = {.result = on_result,
                                                     .state_bytes = sizeof(struct node),
                                                     .index = on_index,
                                                     .page = on_page,
                                                     .closed = on_closed};

/* Returns the page, or 0 if the stream has ended. */
static uint8_t read_page(const struct tide_read_fanout *fanout, struct tide_read_call *call,
                         uint8_t number)
{
    struct node *node = tide_read_call_state(call);
    struct tide_buf request = {0};
    uint8_t page;

    tide_buf_byte(&request, number);
    tide_read_session_lock(fanout->session);
    node->page = 0;
    assert_int_equal(tide_read_call_send_locked(call, &request), TIDE_OK);
    while (node->page == 0 && node->closed == TIDE_OK)
        tide_read_session_wait_locked(fanout->session);
    page = node->page;
    tide_read_session_unlock(fanout->session);
    return page;
}

/* ---- Tests ---- */

static int start(void **state)
{
    const struct tide_read_server_options options = {.services[TOY].ops = &toy_ops, .threads = 1};

    (void)state;
    view = fake_view_new(SHARDS);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_int_equal(tide_rpc_server_new(view->env, &servers[i]), TIDE_OK);
        assert_int_equal(tide_read_serve(servers[i], &options, &reads[i]), TIDE_OK);
        assert_int_equal(tide_rpc_server_start(servers[i], "127.0.0.1:0", NULL), TIDE_OK);
        fake_view_address(view, i + 1, tide_rpc_server_port(servers[i]));
    }
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        fake_view_lead(view, shard, shard % NODES + 1);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < NODES; i++) {
        tide_rpc_server_stop(servers[i], 0);
        tide_read_server_free(reads[i]);
    }
    fake_view_free(view);
    return 0;
}

static struct tide_read_fanout fanout_of(const struct tide_read_handler *handler, unsigned *seen)
{
    return (struct tide_read_fanout){.view = view,
                                     .handler = handler,
                                     .signal = TOY,
                                     .tenant = TIDE_SLICE("team"),
                                     .leaders_only = true,
                                     .context = seen};
}

static void test_read__each_wanted_shard_responds_once(void **state)
{
    static const uint32_t wanted[] = {4, 1, 1, 2, SHARDS};
    unsigned seen[SHARDS] = {0};
    struct tide_read_fanout fanout = fanout_of(&results_only, seen);

    (void)state;
    fanout.shards = wanted;
    fanout.shard_count = sizeof(wanted) / sizeof(wanted[0]);
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_OK);
    assert_memory_equal(seen, ((unsigned[SHARDS]){0, 1, 1, 0, 1, 0}), sizeof(seen));
    tide_read_fanout_deinit(&fanout);
}

static void test_read__a_cursor_has_an_index_and_pages(void **state)
{
    unsigned seen[SHARDS] = {0};
    struct tide_read_fanout fanout = fanout_of(&with_cursor, seen);

    (void)state;
    fanout.query = TIDE_SLICE(TOY_TAG "\x01");
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_OK);
    assert_int_equal(fanout.call_count, NODES);
    for (size_t n = 0; n < NODES; n++) {
        const struct node *node = tide_read_call_state(fanout.calls[n]);
        const size_t count = fanout.calls[n]->shard_count;
        const uint32_t *shards = fanout.calls[n]->shards;

        assert_int_equal(node->count, SHARDS / NODES);
        for (uint8_t i = 0; i < count; i++) {
            assert_int_equal(node->index[i], shards[i]);
            assert_int_equal(read_page(&fanout, fanout.calls[n], i), 100 + shards[i]);
        }
    }
    assert_int_equal(read_page(&fanout, fanout.calls[0], SHARDS), 0);
    tide_read_fanout_deinit(&fanout);
    wait_count(&cursors_closed, NODES);
}

static void test_read__errors_of_the_server_reach_the_client(void **state)
{
    unsigned seen[SHARDS] = {0};
    struct tide_read_fanout fanout = fanout_of(&results_only, seen);
    struct tide_diag diag = {""};

    (void)state;
    fanout.signal = TIDE_SIGNAL_LOGS;
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_ERR_UNSUPPORTED);
    tide_read_fanout_deinit(&fanout);
    fanout = fanout_of(&results_only, seen);
    fanout.tenant = TIDE_SLICE("other");
    fanout.diag = &diag;
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_ERR_INVALID);
    assert_string_equal(diag.text, "no such tenant");
    tide_read_fanout_deinit(&fanout);
}

static void test_read__an_overloaded_node_is_asked_again(void **state)
{
    unsigned seen[SHARDS] = {0};
    struct tide_read_fanout fanout = fanout_of(&results_only, seen);

    (void)state;
    is_overloaded = true;
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_OK);
    assert_memory_equal(seen, ((unsigned[SHARDS]){1, 1, 1, 1, 1, 1}), sizeof(seen));
    tide_read_fanout_deinit(&fanout);
}

/* Reads a shard as a part of a read that began at begun_ns. Returns the time after which the node
 * has to confirm it. */
static int64_t confirmed_after_ns(int64_t begun_ns)
{
    static const uint32_t shard = 0;
    unsigned seen[SHARDS] = {0};
    struct tide_query_limits limits = {.received_mono_ns = begun_ns};
    struct tide_read_fanout fanout = fanout_of(&results_only, seen);

    fanout.limits = &limits;
    fanout.shards = &shard;
    fanout.shard_count = 1;
    assert_int_equal(tide_read_fanout_run(&fanout), TIDE_OK);
    tide_read_fanout_deinit(&fanout);
    return received_ns;
}

static void test_read__only_requests_of_one_read_share_a_confirmation(void **state)
{
    const int64_t before_ns = tide_clock_mono_ns();
    const int64_t future_ns = before_ns + INT64_C(3600000000000);
    const int64_t first_ns = confirmed_after_ns(1); /* The node does not compare clocks. */
    int64_t last_ns;

    (void)state;
    assert_true(first_ns >= before_ns);
    assert_true(confirmed_after_ns(1) == first_ns);
    is_overloaded = true; /* A retry is confirmed again. */
    assert_true(confirmed_after_ns(1) > first_ns);
    assert_true(confirmed_after_ns(2) > first_ns);
    last_ns = confirmed_after_ns(0);
    assert_true(confirmed_after_ns(0) > last_ns);
    last_ns = confirmed_after_ns(future_ns); /* Another read may still begin at that time. */
    assert_true(confirmed_after_ns(future_ns) > last_ns);
}

static void test_read__requests_round_trip_and_are_checked(void **state)
{
    static const struct {
        uint32_t shards[3];
        enum tide_err err;
    } cases[] = {
        {{0, 3, 4095}, TIDE_OK}, {{1, 2, 2}, TIDE_ERR_CORRUPT}, {{2, 1, 3}, TIDE_ERR_CORRUPT}};
    struct tide_query_limits limits = {.series_max = 1, .samples_max = 2};
    struct tide_read_fanout fanout = fanout_of(&results_only, NULL);

    (void)state;
    fanout.limits = &limits;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide__read_call_options options = {.shards = cases[i].shards,
                                                        .shard_count = 3,
                                                        .timeout_ms = 1234,
                                                        .memory_bytes_max = UINT64_MAX};
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_read_consistency consistency;
        const Read__Request *request;
        struct tide_buf bytes = {0};

        assert_int_equal(tide__read_request_write(&fanout, &options, &bytes), TIDE_OK);
        assert_int_equal(
            tide__read_request_read(tide_buf_view(&bytes), arena, &request, &consistency),
            cases[i].err);
        if (cases[i].err == TIDE_OK) {
            assert_int_equal(request->signal, TOY);
            assert_true(tide_slice_eq(tide_proto_slice(request->tenant), TIDE_SLICE("team")));
            assert_int_equal(request->timeout_ms, 1234);
            assert_int_equal(request->samples_max, 2);
            assert_true(request->memory_bytes_max == UINT64_MAX);
            assert_false(request->catalog);
            assert_int_equal(request->n_shards, 3);
            assert_memory_equal(request->shards, cases[i].shards, sizeof(cases[i].shards));
        }
        tide_buf_deinit(&bytes);
        tide_arena_free(arena);
    }
}

/* Long messages that do not shrink are sent as they are. */
static void test_read__long_messages_are_sampled_before_compression(void **state)
{
    static uint64_t noise[16384], text[16384];
    uint64_t v = 1;

    (void)state;
    for (size_t i = 0; i < 16384; i++) {
        v = v * 6364136223846793005ULL + 1442695040888963407ULL;
        noise[i] = v ^ v >> 29;
        text[i] = i / 3;
    }
    assert_true(tide__is_compressible((struct tide_slice){(const uint8_t *)text, sizeof(text)}));
    assert_false(tide__is_compressible((struct tide_slice){(const uint8_t *)noise, sizeof(noise)}));
    assert_true(tide__is_compressible((struct tide_slice){(const uint8_t *)noise, 1000}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_read__each_wanted_shard_responds_once),
        cmocka_unit_test(test_read__a_cursor_has_an_index_and_pages),
        cmocka_unit_test(test_read__errors_of_the_server_reach_the_client),
        cmocka_unit_test(test_read__an_overloaded_node_is_asked_again),
        cmocka_unit_test(test_read__only_requests_of_one_read_share_a_confirmation),
        cmocka_unit_test(test_read__requests_round_trip_and_are_checked),
        cmocka_unit_test(test_read__long_messages_are_sampled_before_compression),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
