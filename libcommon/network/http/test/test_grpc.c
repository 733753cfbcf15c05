/* gRPC calls, and how long their exchanges live. tests/api/test_grpc.py tests the program. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <nghttp2/nghttp2.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "support_server.h"

enum { DATA = 0, HEADERS = 1, RST_STREAM = 3, SETTINGS = 4, GOAWAY = 7, CONTINUATION = 9 };
enum { END_STREAM = 1, END_HEADERS = 4 };
enum { CLOSED = -1, REFUSED_STREAM = -7, CANCEL = -8 };

#define STREAMS_MAX 512u
#define MESSAGE_BYTES_MAX 1000
#define MESSAGE TIDE_SLICE("\0\0\0\0\2hi")

static char received[4096]; /* The payloads of DATA frames before the last result. */
static size_t received_len;

/* Responds with the encoding and the message. */
static void echo(void *context, struct tide_http_exchange *x)
{
    struct tide_buf out = {0};

    (void)context;
    tide_buf_slice(&out, tide_http_grpc_encoding(x));
    tide_buf_slice(&out, tide_http_body(x));
    tide_http_respond(x, 200, NULL, &out);
}

/* Responds only when the test allows it, also if the client has gone. */
static void held(void *context, struct tide_http_exchange *x)
{
    atomic_fetch_add(&gate.entered, 1);
    while (!atomic_load(&gate.open))
        sleep_ms(2);
    atomic_fetch_add(&gate.disconnected, tide_http_disconnected(x));
    echo(context, x);
}

static void begin_with(uint32_t timeout_s, uint64_t bodies_bytes_max)
{
    static const struct tide_http_route routes[] = {
        {TIDE_HTTP_GRPC, "/t/Echo", TIDE_HTTP_WRITE, TIDE_HTTP_POOL_WRITE, MESSAGE_BYTES_MAX, echo,
         NULL, TIDE_HTTP_REFUSES},
        {TIDE_HTTP_GRPC, "/t/Held", TIDE_HTTP_WRITE, TIDE_HTTP_POOL_WRITE, MESSAGE_BYTES_MAX, held,
         NULL, TIDE_HTTP_REFUSES},
        {"GET,POST", "/plain", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 100, server_no_content, NULL,
         TIDE_HTTP_REFUSES}};
    struct tide_http_options options = server_options();

    options.grpc_listen = "127.0.0.1:0";
    options.routes = routes;
    options.route_count = sizeof(routes) / sizeof(routes[0]);
    options.pool_queue_max[TIDE_HTTP_POOL_WRITE] = 1024;
    options.request_timeout_s = options.idle_timeout_s = timeout_s;
    options.bodies_bytes_max = bodies_bytes_max;
    server_begin(&options);
}

static int setup(void **state)
{
    (void)state;
    begin_with(600, 24 << 20);
    return 0;
}

/* ---- A client ---- */

static void send_frame(int fd, uint8_t type, uint8_t flags, uint32_t id, struct tide_slice payload)
{
    const uint8_t head[9] = {0, (uint8_t)(payload.len >> 8), (uint8_t)payload.len, type, flags, 0,
                             0, (uint8_t)(id >> 8),          (uint8_t)id};

    client_send(fd, (const char *)head, sizeof(head));
    client_send(fd, (const char *)payload.ptr, payload.len);
}

static int connect_grpc(void)
{
    const int fd = client_connect(tide_http_server_grpc_port(server));

    client_send_str(fd, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    send_frame(fd, SETTINGS, 0, 0, no_body);
    return fd;
}

/* Sends the head of a call, with one more header. */
static void send_head(int fd, uint8_t flags, uint32_t id, const char *path, const char *name,
                      const char *value)
{
    const char *const texts[] = {
        ":method", "POST",         ":scheme",          "http", ":path", path, ":authority",
        "t",       "content-type", "application/grpc", name,   value};
    struct tide_buf block = {0};

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (i % 2 == 0)
            tide_buf_byte(&block, 0);
        tide_buf_bytes(&block, tide_slice_str(texts[i]));
    }
    send_frame(fd, HEADERS, flags, id, tide_buf_view(&block));
    tide_buf_deinit(&block);
}

static void send_call(int fd, uint32_t id, const char *path, struct tide_slice data)
{
    send_head(fd, END_HEADERS, id, path, "te", "trailers");
    send_frame(fd, DATA, END_STREAM, id, data);
}

/* Returns grpc-status. The server has no dynamic table, so each block can be decoded alone. */
static int status_of(struct tide_slice block)
{
    nghttp2_hd_inflater *inflater;
    int status = CLOSED, flags = 0;

    assert_int_equal(nghttp2_hd_inflate_new(&inflater), 0);
    while ((flags & NGHTTP2_HD_INFLATE_FINAL) == 0) {
        nghttp2_nv field;
        const ssize_t used =
            nghttp2_hd_inflate_hd2(inflater, &field, &flags, block.ptr, block.len, 1);

        assert_true(used >= 0);
        block = (struct tide_slice){block.ptr + used, block.len - (size_t)used};
        if ((flags & NGHTTP2_HD_INFLATE_EMIT) != 0 &&
            strcmp((const char *)field.name, "grpc-status") == 0)
            status = (int)strtol((const char *)field.value, NULL, 10);
    }
    nghttp2_hd_inflate_del(inflater);
    return status;
}

/* Waits for the end of a call. Returns its status, the negative code of a reset, or CLOSED. */
static int result_of(int fd, uint32_t id)
{
    uint8_t head[9], payload[4096];

    received_len = 0;
    while (recv(fd, head, sizeof(head), MSG_WAITALL) == sizeof(head)) {
        const size_t len = (size_t)head[1] << 8 | head[2];

        assert_true(len < sizeof(payload));
        assert_true(len == 0 || recv(fd, payload, len, MSG_WAITALL) == (ssize_t)len);
        if (((uint32_t)head[7] << 8 | head[8]) != id)
            continue;
        if (head[3] == RST_STREAM)
            return -payload[3];
        if (head[3] == DATA) {
            memcpy(received + received_len, payload, len);
            received_len += len;
        }
        if (head[3] == HEADERS && (head[4] & END_STREAM) != 0)
            return status_of((struct tide_slice){payload, len});
    }
    return CLOSED;
}

/* ---- Tests ---- */

static void test_grpc__a_message_may_arrive_in_any_pieces(void **state)
{
    const struct tide_slice data = TIDE_SLICE("\1\0\0\0\2hi");
    const int fd = connect_grpc();

    (void)state;
    send_head(fd, END_HEADERS, 1, "/t/Echo", "grpc-encoding", "gzip");
    for (size_t i = 0; i < data.len; i++)
        send_frame(fd, DATA, 0, 1, (struct tide_slice){data.ptr + i, 1});
    send_frame(fd, DATA, END_STREAM, 1, no_body);
    assert_int_equal(result_of(fd, 1), 0);
    assert_int_equal(received_len, 11);
    assert_memory_equal(received, "\0\0\0\0\6gziphi", 11);
    /* The flag of a message decides whether it is compressed, not the header. */
    send_head(fd, END_HEADERS, 3, "/t/Echo", "grpc-encoding", "gzip");
    send_frame(fd, DATA, END_STREAM, 3, MESSAGE);
    assert_int_equal(result_of(fd, 3), 0);
    assert_int_equal(received_len, MESSAGE.len);
    close(fd);
}

static void test_grpc__a_wrong_call_gets_a_status_and_the_connection_goes_on(void **state)
{
    const struct {
        const char *path;
        struct tide_slice data;
        int status;
    } calls[] = {{"/t/Other", MESSAGE, 12},
                 {"/plain", MESSAGE, 12},
                 {"/t/Echo", no_body, 3},
                 {"/t/Echo", TIDE_SLICE("\0\0\0"), 3},
                 {"/t/Echo", TIDE_SLICE("\0\0\0\0\3hi"), 3},
                 {"/t/Echo", TIDE_SLICE("\0\0\0\0\2hi\0\0\0\0\0"), 3},
                 {"/t/Echo", TIDE_SLICE("\1\0\0\0\2hi"), 3},
                 {"/t/Echo", TIDE_SLICE("\0\377\377\377\377"), 8},
                 {"/t/Echo", MESSAGE, 0}};
    int fd = connect_grpc();

    (void)state;
    for (uint32_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        send_call(fd, 2 * i + 1, calls[i].path, calls[i].data);
        assert_int_equal(result_of(fd, 2 * i + 1), calls[i].status);
    }
    close(fd);
    fd = client_connect(port);
    client_call(fd, TIDE_HTTP_GRPC, "/t/Echo", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    close(fd);
}

static void test_grpc__reset_calls_count_until_their_handlers_answer(void **state)
{
    const int fd = connect_grpc();
    uint32_t id = 1;

    (void)state;
    for (; id < 2 * STREAMS_MAX; id += 2) {
        send_call(fd, id, "/t/Held", MESSAGE);
        if (id <= 3) /* Both threads of the tenant are held, so the other calls wait. */
            assert_true(reaches(&gate.entered, (int)id / 2 + 1));
        send_frame(fd, RST_STREAM, 0, id, TIDE_SLICE("\0\0\0\10"));
    }
    send_call(fd, id, "/t/Echo", MESSAGE);
    assert_int_equal(result_of(fd, id), REFUSED_STREAM);
    close(fd);
    atomic_store(&gate.open, 1);
    tide_http_server_stop(server, 60000);
    server = NULL;
    /* Those that were still waiting have never reached the handler. */
    assert_int_equal(atomic_load(&gate.entered), 2);
    assert_int_equal(atomic_load(&gate.disconnected), 2);
}

static void test_grpc__floods_end_the_connection(void **state)
{
    int fd = connect_grpc();

    (void)state;
    send_head(fd, 0, 1, "/t/Echo", "te", "trailers");
    for (int i = 0; i < 20; i++)
        send_frame(fd, CONTINUATION, 0, 1, no_body);
    send_frame(fd, CONTINUATION, END_HEADERS, 1, no_body);
    send_frame(fd, DATA, END_STREAM, 1, MESSAGE);
    assert_int_equal(result_of(fd, 1), CLOSED);
    close(fd);

    fd = connect_grpc();
    for (uint32_t id = 1; id < 60001; id += 2) {
        send_head(fd, END_HEADERS, id, "/t/Echo", "te", "trailers");
        send_frame(fd, RST_STREAM, 0, id, TIDE_SLICE("\0\0\0\10"));
    }
    send_call(fd, 60001, "/t/Echo", MESSAGE);
    assert_int_equal(result_of(fd, 60001), CLOSED);
    close(fd);

    fd = connect_grpc(); /* Trailers. */
    send_head(fd, END_HEADERS, 1, "/t/Echo", "te", "trailers");
    send_frame(fd, HEADERS, END_HEADERS | END_STREAM, 1, TIDE_SLICE("\100\1a\1b\276\276\276"));
    assert_int_equal(result_of(fd, 1), CLOSED);
    close(fd);
}

static uint32_t segments_received(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);

    assert_int_equal(getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len), 0);
    return info.tcpi_data_segs_in;
}

/* The heads arrive in one read, and expand to ten times what a turn of the event loop decodes. A
 * turn sends all its responses in one segment. */
static void test_grpc__heads_that_expand_much_take_several_turns(void **state)
{
    /* POST, http, /, an authority, and seven times the newest entry of the dynamic table. */
    const struct tide_slice block = TIDE_SLICE("\203\206\204\1\1t\276\276\276\276\276\276\276");
    const int fd = connect_grpc();
    struct tide_buf bytes = {0};
    uint32_t segments;

    (void)state;
    tide_buf_add(&bytes, block.ptr, 6);
    tide_buf_str(&bytes, "\100\1a\177"); /* A new entry, whose value has 4000 bytes. */
    tide_buf_uvarint(&bytes, 4000 - 127);
    for (int i = 0; i < 4000; i++)
        tide_buf_byte(&bytes, 'v');
    send_frame(fd, HEADERS, END_HEADERS | END_STREAM, 1, tide_buf_view(&bytes));
    assert_int_equal(result_of(fd, 1), 12);
    tide_buf_reset(&bytes);
    for (uint8_t id = 3; id < 100; id += 2) {
        const uint8_t head[9] = {
            [2] = (uint8_t)block.len, [3] = HEADERS, [4] = END_HEADERS | END_STREAM, [8] = id};

        tide_buf_add(&bytes, head, sizeof(head));
        tide_buf_slice(&bytes, block);
    }
    segments = segments_received(fd);
    client_send(fd, (const char *)bytes.ptr, bytes.len);
    for (uint32_t id = 3; id < 100; id += 2)
        assert_int_equal(result_of(fd, id), 12);
    segments = segments_received(fd) - segments;
#ifndef TEST_EMULATOR /* qemu-user returns only the first four bytes of TCP_INFO. */
    assert_in_range(segments, 5, 49);
#endif
    send_call(fd, 101, "/t/Echo", MESSAGE);
    assert_int_equal(result_of(fd, 101), 0);
    tide_buf_deinit(&bytes);
    close(fd);
}

static void test_grpc__open_calls_of_a_tenant_leave_room_for_others(void **state)
{
    int fd;

    (void)state;
    begin_with(600, 1 << 20);
    fd = connect_grpc();
    for (uint32_t id = 1; id <= 401; id += 2)
        send_head(fd, END_HEADERS, id, "/t/Echo", "x-scope-orgid", "greedy");
    assert_int_equal(result_of(fd, 401), 14);
    send_call(fd, 403, "/t/Echo", MESSAGE);
    assert_int_equal(result_of(fd, 403), 0);
    close(fd);
}

static void test_grpc__nothing_stays_open_for_ever(void **state)
{
    int fd;

    (void)state;
    begin_with(2, 24 << 20);
    fd = connect_grpc();
    send_frame(fd, SETTINGS, 0, 0, TIDE_SLICE("\0\4\0\0\0\0")); /* No window for responses. */
    send_head(fd, END_HEADERS, 1, "/t/Echo", "te", "trailers");
    send_call(fd, 3, "/t/Echo", MESSAGE);
    assert_int_equal(result_of(fd, 1), 14);
    assert_int_equal(result_of(fd, 3), CANCEL);
    send_head(fd, 0, 5, "/t/Echo", "te", "trailers");
    assert_int_equal(result_of(fd, 5), CLOSED);
    assert_true(client_closed(fd));
    close(fd);
}

static void *stop_server(void *context)
{
    tide_http_server_stop(context, 60000);
    return NULL;
}

static void test_grpc__a_stopping_server_answers_its_calls(void **state)
{
    const int fd = connect_grpc();
    uint8_t head[9] = {0}, payload[64];
    pthread_t thread;

    (void)state;
    send_call(fd, 1, "/t/Held", MESSAGE);
    assert_true(reaches(&gate.entered, 1));
    assert_int_equal(pthread_create(&thread, NULL, stop_server, server), 0);
    server = NULL;
    while (head[3] != GOAWAY) {
        assert_int_equal(recv(fd, head, sizeof(head), MSG_WAITALL), sizeof(head));
        assert_true(head[2] <= sizeof(payload));
        assert_true(head[2] == 0 || recv(fd, payload, head[2], MSG_WAITALL) == head[2]);
    }
    atomic_store(&gate.open, 1);
    assert_int_equal(result_of(fd, 1), 0);
    pthread_join(thread, NULL);
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_grpc__a_message_may_arrive_in_any_pieces, setup,
                                        server_teardown),
        cmocka_unit_test_setup_teardown(
            test_grpc__a_wrong_call_gets_a_status_and_the_connection_goes_on, setup,
            server_teardown),
        cmocka_unit_test_setup_teardown(test_grpc__reset_calls_count_until_their_handlers_answer,
                                        setup, server_teardown),
        cmocka_unit_test_setup_teardown(test_grpc__floods_end_the_connection, setup,
                                        server_teardown),
        cmocka_unit_test_setup_teardown(test_grpc__heads_that_expand_much_take_several_turns, setup,
                                        server_teardown),
        cmocka_unit_test_teardown(test_grpc__open_calls_of_a_tenant_leave_room_for_others,
                                  server_teardown),
        cmocka_unit_test_teardown(test_grpc__nothing_stays_open_for_ever, server_teardown),
        cmocka_unit_test_setup_teardown(test_grpc__a_stopping_server_answers_its_calls, setup,
                                        server_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
