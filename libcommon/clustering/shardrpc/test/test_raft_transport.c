#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "handshake_private.h"
#include "support_view.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/shardrpc/raft_transport.h"

#include <stdlib.h>

struct node {
    struct tide_raft_rpc *peers;
    struct tide_rpc_server *server;
    struct tide_raft_transport transport;
    uint32_t id;
    _Atomic uint64_t received;
    _Atomic uint64_t bytes;
    _Atomic uint64_t wrong;   /* Frames from another node, or out of order. */
    _Atomic uint64_t next;    /* Number the next frame should have. */
    _Atomic uint32_t expects; /* From whom. */
};

static struct tide_cluster_view *view;

static void receive(void *context, uint32_t from, struct tide_buf *frame)
{
    struct node *node = context;
    struct tide_reader reader = tide_reader(tide_buf_view(frame));
    const uint64_t number = tide_get_u64(&reader);
    const bool wrong =
        from != atomic_load(&node->expects) || reader.failed || number < atomic_load(&node->next);

    atomic_fetch_add(&node->wrong, wrong);
    atomic_fetch_add(&node->bytes, frame->len);
    atomic_fetch_add(&node->received, 1);
    if (!wrong) /* Last: who sees it also sees the counts. */
        atomic_store(&node->next, number + 1);
}

static void listen_on(struct node *node, struct tide_cluster_view *of)
{
    assert_int_equal(tide_rpc_server_new(of->env, &node->server), TIDE_OK);
    assert_int_equal(tide_raft_rpc_serve(node->server, node->peers), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(node->server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, node->id, tide_rpc_server_port(node->server));
}

static void node_start(struct node *node, struct tide_cluster_view *of, uint32_t id,
                       uint32_t expects)
{
    *node = (struct node){.id = id};
    atomic_store(&node->expects, expects);
    assert_int_equal(tide_raft_rpc_new(of->env, of, receive, node, &node->peers), TIDE_OK);
    listen_on(node, of);
    node->transport = tide_raft_rpc_transport(node->peers, id);
}

static void node_stop(struct node *node)
{
    tide_rpc_server_stop(node->server, 0);
    tide_raft_rpc_free(node->peers);
}

/* Bytes that do not compress; otherwise hardly anything would be sent. Made once: an instrumented
 * build takes its time for each. */
static uint8_t noise[3 << 20];

static int make_noise(void **state)
{
    uint64_t next = 1;

    (void)state;
    for (size_t i = 0; i < sizeof(noise); i++) {
        next = next * 6364136223846793005u + 1442695040888963407u;
        noise[i] = (uint8_t)(next >> 56);
    }
    return 0;
}

static void send_frame(struct node *node, uint32_t to, uint64_t number, size_t len)
{
    struct tide_buf frame = {0};

    tide_buf_u64(&frame, number);
    while (len > frame.len && !frame.failed)
        tide_buf_add(&frame, noise,
                     len - frame.len < sizeof(noise) ? len - frame.len : sizeof(noise));
    node->transport.send(node->transport.context, to, &frame);
    assert_null(frame.ptr);
}

/* Sends until one arrives: nothing is kept while there is no connection. */
static uint64_t send_until_received(struct node *node, struct node *to, uint64_t number)
{
    uint64_t before = atomic_load(&to->received);
    int64_t until = tide_clock_mono_ms() + 120000;

    while (atomic_load(&to->received) == before) {
        assert_true(tide_clock_mono_ms() < until);
        send_frame(node, to->id, number++, 8);
        sleep_ms(5);
    }
    return number;
}

static int start(void **state)
{
    (void)state;
    view = fake_view_new(1);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    fake_view_free(view);
    return 0;
}

static void test_raft_transport__carry_frames_both_ways_in_order(void **state)
{
    struct node a, b;

    (void)state;
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    send_until_received(&a, &b, 0);
    send_until_received(&b, &a, 0);
    sleep_ms(50);
    atomic_store(&b.received, 0);
    atomic_store(&a.received, 0);
    for (uint64_t i = 0; i < 5000; i++) {
        send_frame(&a, 2, 100000 + i, 100);
        if (i % 5 == 0)
            send_frame(&b, 1, 100000 + i, 2000);
    }
    wait_count(&b.received, 5000);
    wait_count(&a.received, 1000);
    assert_int_equal(atomic_load(&a.wrong), 0);
    assert_int_equal(atomic_load(&b.wrong), 0);
    node_stop(&a);
    node_stop(&b);
}

static void test_raft_transport__tell_each_other_their_clocks(void **state)
{
    const int64_t until_ms = tide_clock_mono_ms() + 120000;
    struct node a, b;
    int64_t clock_ms;

    (void)state;
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    assert_false(tide_raft_rpc_clock(b.peers, 1, &clock_ms));
    for (uint64_t number = 0; !tide_raft_rpc_clock(b.peers, 1, &clock_ms);) {
        assert_true(tide_clock_mono_ms() < until_ms);
        number = send_until_received(&a, &b, number);
    }
    assert_true(llabs(clock_ms - tide_clock_wall_ms()) < 5000);
    assert_int_equal(atomic_load(&b.wrong), 0); /* It is no frame of Raft. */
    node_stop(&a);
    node_stop(&b);
}

static void test_raft_transport__carry_large_frames_whole(void **state)
{
    struct node a, b;

    (void)state;
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    send_until_received(&a, &b, 0);
    send_frame(&a, 2, 100000, 8); /* Behind all that are still on their way. */
    wait_count(&b.next, 100001);
    atomic_store(&b.received, 0);
    atomic_store(&b.bytes, 0);
    send_frame(&a, 2, 100001, 3 << 20);
    send_frame(&a, 2, 100002, 8);
    send_frame(&a, 2, 100003, 1 << 20);
    wait_count(&b.received, 3);
    assert_int_equal(atomic_load(&b.bytes), (4 << 20) + 8);
    send_frame(&a, 2, 100004, 33 << 20); /* It is larger than the queue, and than any push. */
    wait_count(&b.received, 4);
    assert_int_equal(atomic_load(&b.wrong), 0);
    node_stop(&a);
    node_stop(&b);
}

static void test_raft_transport__find_a_node_that_came_back_elsewhere(void **state)
{
    struct node a, b;
    uint64_t number;

    (void)state;
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    number = send_until_received(&a, &b, 0);
    for (int round = 0; round < 3; round++) {
        tide_rpc_server_stop(b.server, 0);
        for (int i = 0; i < 20; i++) { /* Neither blocks nor is kept. */
            send_frame(&a, 2, number++, 8);
            sleep_ms(10);
        }
        listen_on(&b, view);
        number = send_until_received(&a, &b, number);
    }
    assert_int_equal(atomic_load(&b.wrong), 0);
    node_stop(&a);
    node_stop(&b);
}

static void test_raft_transport__drop_what_is_for_a_node_without_an_address(void **state)
{
    struct node a;
    double before;

    (void)state;
    node_start(&a, view, 1, 2);
    before = metric("tide_replication_frames_dropped_total");
    for (uint64_t i = 0; i < 100; i++)
        send_frame(&a, 4, i, 1000);
    node_stop(&a);
    assert_true(metric("tide_replication_frames_dropped_total") - before == 100);
}

/* Sends for half a second, and until a stream was refused; nothing may come. */
static void expect_refused(struct node *from, struct node *to, uint32_t id)
{
    double before = metric("tide_replication_streams_refused_total");

    for (uint64_t i = 0; i < 50 || metric("tide_replication_streams_refused_total") <= before;
         i++) {
        assert_in_range(i, 0, 6000);
        send_frame(from, id, i, 8);
        sleep_ms(10);
    }
    assert_int_equal(atomic_load(&to->received), 0);
}

static void test_raft_transport__refuse_nodes_of_another_cluster(void **state)
{
    struct tide_cluster_view *other = fake_view_new(1);
    struct node a, b;

    (void)state;
    memset(other->map.cluster_id, 9, sizeof(other->map.cluster_id));
    node_start(&b, view, 2, 1);
    fake_view_address(other, 2, tide_rpc_server_port(b.server));
    node_start(&a, other, 1, 2);
    expect_refused(&a, &b, 2);
    node_stop(&a);
    node_stop(&b);
    fake_view_free(other);
}

static void test_raft_transport__refuse_who_means_another_node(void **state)
{
    struct node a, b;

    (void)state;
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    fake_view_address(view, 3, tide_rpc_server_port(b.server));
    expect_refused(&a, &b, 3);
    node_stop(&a);
    node_stop(&b);
}

static void test_raft_transport__refuse_a_node_that_was_removed(void **state)
{
    struct tide_cluster_node removed = {.id = 1, .state = TIDE_NODE_REMOVED};
    struct tide_cluster_node draining = {.id = 1, .state = TIDE_NODE_DRAINING};
    struct tide_cluster_map first = view->map, hedge = view->map;
    struct node a, b;

    (void)state;
    first.nodes = &removed;
    hedge.nodes = &draining;
    first.node_count = hedge.node_count = 1;
    fake_view_show(view, &first);
    node_start(&a, view, 1, 2);
    node_start(&b, view, 2, 1);
    expect_refused(&a, &b, 2);
    fake_view_show(view, &hedge);
    send_until_received(&a, &b, 10000);
    node_stop(&a);
    node_stop(&b);
    fake_view_show(view, NULL);
}

static void test_raft_transport__take_nothing_before_they_have_a_name(void **state)
{
    struct node a, b = {.id = 2};

    (void)state;
    assert_int_equal(tide_raft_rpc_new(view->env, view, receive, &b, &b.peers), TIDE_OK);
    atomic_store(&b.expects, 1);
    listen_on(&b, view);
    node_start(&a, view, 1, 2);
    for (uint64_t i = 0; i < 30; i++) {
        send_frame(&a, 2, i, 8);
        sleep_ms(10);
    }
    assert_int_equal(atomic_load(&b.received), 0);
    b.transport = tide_raft_rpc_transport(b.peers, 2);
    send_until_received(&a, &b, 1000);
    node_stop(&a);
    node_stop(&b);
}

static void ignore_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    (void)context;
    (void)stream;
    (void)message;
}

static void ignore_closed(void *context, enum tide_err err, const char *detail)
{
    (void)context;
    (void)err;
    (void)detail;
}

static void *open_paused(void *context, struct tide_rpc_stream *stream,
                         const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler ignores = {.message = ignore_message,
                                                           .closed = ignore_closed};

    tide_rpc_stream_pause(stream);
    *handler = &ignores;
    return context;
}

static void test_raft_transport__are_bounded_and_never_wait(void **state)
{
    const struct tide_rpc_streaming paused = {
        .method = "/tide.Raft/Frames", .open = open_paused, .context = view};
    struct tide_rpc_server *server;
    struct node a;
    double before;

    (void)state;
    node_start(&a, view, 1, 2);
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_rpc_server_streaming(server, &paused), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, 2, tide_rpc_server_port(server));
    before = metric("tide_replication_frames_dropped_total");
    /* A blocking send would never return: the peer does not read. */
    for (uint64_t i = 0; i < 64; i++)
        send_frame(&a, 2, i, 1 << 20);
    assert_true(metric("tide_replication_frames_dropped_total") - before >= 20);
    tide_rpc_server_stop(server, 0);
    node_stop(&a);
}

static void test_hello__is_read_with_fields_of_later_versions(void **state)
{
    static const uint8_t more[] = {0x7a, 3, 'n', 'e', 'w'}; /* Field 15. */
    struct tide_diag diag = {{0}};
    struct tide_buf bytes = {0};
    struct tide__hello hello;

    (void)state;
    assert_true(tide__hello_write(view, 7, 0xfffffffe, &bytes));
    tide_buf_add(&bytes, more, sizeof(more));
    assert_int_equal(tide__hello_read(view, tide_buf_view(&bytes), &hello, &diag), TIDE_OK);
    assert_int_equal(hello.from, 7);
    assert_int_equal(hello.to, 0xfffffffe);
    assert_true(hello.places);
    assert_int_equal(tide__hello_read(view, TIDE_SLICE(""), &hello, &diag), TIDE_ERR_CORRUPT);
    bytes.ptr[2] ^= 1; /* In the cluster's id. */
    assert_int_equal(tide__hello_read(view, tide_buf_view(&bytes), &hello, &diag),
                     TIDE_ERR_INVALID);
    bytes.ptr[0] = 0xff;
    assert_int_equal(tide__hello_read(view, tide_buf_view(&bytes), &hello, NULL), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_raft_transport__carry_frames_both_ways_in_order, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__tell_each_other_their_clocks, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__carry_large_frames_whole, start, stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__find_a_node_that_came_back_elsewhere,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_raft_transport__drop_what_is_for_a_node_without_an_address, start, stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__refuse_nodes_of_another_cluster, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__refuse_who_means_another_node, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__refuse_a_node_that_was_removed, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__take_nothing_before_they_have_a_name,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_raft_transport__are_bounded_and_never_wait, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_hello__is_read_with_fields_of_later_versions, start,
                                        stop),
    };

    return cmocka_run_group_tests(tests, make_noise, NULL);
}
