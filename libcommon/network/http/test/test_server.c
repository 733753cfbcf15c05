/* Clients that disconnect or are slow, and the start and stop of the server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tide/base/clock.h"
#include "tide/base/memory_budget.h"

#include "support_server.h"

#define LARGE_WRITE_BYTES 100000
#define WRITE_LIMIT_BYTES (UINT64_C(4) << 20)

/* ---- Clients that disconnect or are slow ---- */

static void test_server__notices_a_client_that_goes_during_a_query(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_send_str(fd, "GET /held HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 1));
    sleep_ms(150);
    assert_int_equal(gate.disconnected, 0);
    close(fd);
    assert_true(reaches(&gate.disconnected, 1));
    expect_alive();
    assert_int_equal(gate.disconnected, 1);
}

static void test_server__streams_answers_whole(void **state)
{
    static const struct {
        size_t bytes;
        size_t piece;
    } cases[] = {{0, 1}, {1, 1}, {5000, 7}, {65536, 65536}, {3000000, 10007}, {5000000, 5000000}};
    int fd = client_connect(port);

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char target[100];

        snprintf(target, sizeof(target), "/stream?bytes=%zu&piece=%zu", cases[i].bytes,
                 cases[i].piece);
        client_call(fd, "GET", target, "", no_body, &answer);
        assert_int_equal(answer.status, 200);
        assert_string_equal(client_header(&answer, "X-Stream"), "1");
        assert_true(answer.complete);
        assert_int_equal(answer.body.len, cases[i].bytes);
        for (size_t at = 0; at < answer.body.len; at++)
            if (answer.body.ptr[at] != pattern_at(at))
                fail_msg("byte %zu differs", at);
    }
    client_call(fd, "HEAD", "/stream?bytes=5000000&piece=1000", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    /* The connection can still be used. */
    client_call(fd, "GET", "/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    close(fd);
}

static void test_server__a_broken_stream_is_seen_as_broken(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_call(fd, "GET", "/stream?bytes=200000&piece=1000&cut=1", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    assert_false(answer.complete);
    close(fd);
    expect_alive();
}

static void test_server__resets_a_broken_stream_of_http_1_0(void **state)
{
    const int fd = client_connect(port);
    static char bytes[200000];
    ssize_t got;

    (void)state;
    client_send_str(fd, "GET /stream?bytes=200000&piece=1000&cut=1 HTTP/1.0\r\n\r\n");
    do
        got = recv(fd, bytes, sizeof(bytes), 0);
    while (got > 0);
    assert_int_equal(got, -1);
    assert_int_equal(errno, ECONNRESET);
    close(fd);
}

static void test_server__a_slow_reader_holds_the_writer_back(void **state)
{
    int fd = client_connect(port);
    int small = 65536;
    size_t total = 0;
    static char bytes[200000];
    ssize_t got;

    (void)state;
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof(small));
    client_send_str(fd,
                    "GET /stream?bytes=8000000&piece=50000 HTTP/1.0\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 1));
    sleep_ms(300);
    while ((got = recv(fd, bytes, sizeof(bytes), 0)) > 0)
        total += (size_t)got;
    assert_int_equal(got, 0);
    assert_true(total > 8000000);
    assert_true(total < 8001000);
    assert_int_equal(stream_canceled, 0);
    close(fd);
}

/* More than there is room for: its writer has to wait. */
static int ask_and_not_read(const char *headers, int timeout_ms)
{
    const int fd = client_connect(port);
    char request[200];

    snprintf(
        request, sizeof(request),
        "GET /stream?bytes=90000000&piece=50000&timeout=%d HTTP/1.1\r\nHost: localhost\r\n%s\r\n",
        timeout_ms, headers);
    client_send_str(fd, request);
    return fd;
}

static void test_server__a_stalled_reader_holds_no_writer(void **state)
{
    const int64_t start_ms = tide_clock_mono_ms();
    int fd = ask_and_not_read("", 300);

    (void)state;
    assert_true(reaches(&stream_late, 1));
    assert_true(tide_clock_mono_ms() - start_ms >= 250);
    close(fd);
    fd = ask_and_not_read("", 60000);
    assert_true(reaches(&gate.entered, 2));
    sleep_ms(100);
    assert_int_equal(stream_canceled, 0);
    stream_stop = true;
    assert_true(reaches(&stream_canceled, 1));
    close(fd);
    /* Data that fits is accepted at once. The writer finishes before its client has read
     * anything. */
    fd = client_connect(port);
    stream_stop = false;
    client_send_str(
        fd,
        "GET /stream?bytes=3500000&piece=50000&timeout=20000 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&stream_done, 3));
    assert_int_equal(stream_late, 1);
    client_receive(fd, "GET", &answer);
    assert_true(answer.complete);
    assert_int_equal(answer.body.len, 3500000);
    close(fd);
}

/* More of them than there are threads, of one tenant and of several. */
static void test_server__stalled_readers_leave_all_threads_to_others(void **state)
{
    int fds[12];

    (void)state;
    for (int i = 0; i < 12; i++) {
        char headers[40];

        snprintf(headers, sizeof(headers), "X-Scope-OrgID: t%d\r\n", i % 6);
        fds[i] = ask_and_not_read(headers, 60000);
        assert_true(reaches(&gate.entered, i + 1));
    }
    for (int i = 0; i < 20; i++)
        expect_alive();
    for (int i = 0; i < 12; i++)
        close(fds[i]);
    assert_true(reaches(&stream_canceled, 12));
    expect_alive();
}

/* Both threads work for one tenant, and more of it waits. */
static void test_server__a_tenant_leaves_a_thread_to_others(void **state)
{
    struct tide_http_options options = server_options();
    double disconnected;
    int fds[4];
    int other;

    (void)state;
    options.pool_queue_max[TIDE_HTTP_POOL_QUERY] = 8;
    server_begin(&options);
    for (int i = 0; i < 4; i++) {
        fds[i] = client_connect(port);
        client_send_str(fds[i],
                        "GET /held HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: evil\r\n\r\n");
        if (i < 2) /* On the threads; the others wait. */
            assert_true(reaches(&gate.entered, i + 1));
    }
    other = client_connect(port);
    client_call(other, "GET", "/echo", "X-Scope-OrgID: good\r\n", no_body, &answer);
    assert_int_equal(answer.status, 200);
    close(other);
    assert_int_equal(gate.entered, 2);
    disconnected = metric("tide_http_client_disconnects_total");
    for (int i = 2; i < 4; i++)
        close(fds[i]);
    assert_true(metric_reaches("tide_http_client_disconnects_total", disconnected + 2));
    atomic_store(&gate.open, 1);
    for (int i = 0; i < 2; i++) {
        client_receive(fds[i], "GET", &answer);
        assert_int_equal(answer.status, 200);
        close(fds[i]);
    }
    expect_alive();
    assert_int_equal(gate.entered, 2); /* Nothing was done for clients that had disconnected. */
}

/* Each of two tenants holds all threads that it may; a third one, and a fourth, are served. */
static void test_server__greedy_tenants_leave_a_thread_to_each_other_one(void **state)
{
    static const char *const greedy[] = {"a", "b"}, *const modest[] = {"c", "d"};
    struct tide_http_options options = server_options();
    int fds[2][3];

    (void)state;
    options.pool_queue_max[TIDE_HTTP_POOL_QUERY] = 8;
    server_begin(&options);
    for (int t = 0; t < 2; t++) {
        for (int i = 0; i < 3; i++) {
            char request[128];

            snprintf(request, sizeof(request),
                     "GET /held HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: %s\r\n\r\n",
                     greedy[t]);
            fds[t][i] = client_connect(port);
            client_send_str(fds[t][i], request);
        }
        assert_true(reaches(&gate.entered, t == 0 ? 2 : 3));
    }
    for (int t = 0; t < 2; t++) {
        char header[64];
        const int other = client_connect(port);

        snprintf(header, sizeof(header), "X-Scope-OrgID: %s\r\n", modest[t]);
        client_call(other, "GET", "/echo", header, no_body, &answer);
        assert_int_equal(answer.status, 200);
        close(other);
    }
    assert_int_equal(gate.entered, 3);
    atomic_store(&gate.open, 1);
    for (int i = 0; i < 6; i++) {
        client_receive(fds[i / 3][i % 3], "GET", &answer);
        assert_int_equal(answer.status, 200);
        close(fds[i / 3][i % 3]);
    }
}

static void test_server__a_writer_hears_that_its_client_has_gone(void **state)
{
    int fd = client_connect(port);

    (void)state;
    /* Blocked on a client that does not read. */
    client_send_str(fd,
                    "GET /stream?bytes=90000000&piece=50000 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 1));
    sleep_ms(100);
    close(fd);
    assert_true(reaches(&stream_canceled, 1));
    assert_int_equal(gate.disconnected, 1);
    /* Between writes, with nothing to send. */
    fd = client_connect(port);
    client_send_str(
        fd, "GET /stream?bytes=200000&piece=1000&pause=100 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 2));
    close(fd);
    assert_true(reaches(&stream_canceled, 2));
    assert_int_equal(gate.disconnected, 2);
    expect_alive();
}

static void test_server__cuts_slow_senders(void **state)
{
    struct tide_http_options options = server_options();
    int body;
    int head;
    char text[16] = "";

    (void)state;
    options.request_timeout_s = 1;
    options.idle_timeout_s = 1;
    server_begin(&options);
    body = client_connect(port);
    head = client_connect(port);
    client_send_str(body, "POST /echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500\r\n\r\n");
    client_send_str(head, "GET /ec");
    /* A byte now and then keeps both from being idle. */
    for (int sent = 0; recv(body, text, 12, MSG_PEEK | MSG_DONTWAIT) < 12; sent++) {
        assert_true(sent < 400);
        client_send_str(body, "x");
        client_send_str(head, "x");
        sleep_ms(100);
    }
    client_receive(body, "POST", &answer);
    assert_int_equal(answer.status, 408);
    expect_body("{\"status\":408,\"error\":\"the request took too long to arrive\"}");
    assert_true(client_closed(body));
    close(body);
    client_receive(head, "GET", &answer);
    assert_int_equal(answer.status, 408);
    assert_true(client_closed(head));
    close(head);
    expect_alive();
}

/* It would keep the memory for those that come. */
static void test_server__cuts_bodies_that_stand_still(void **state)
{
    struct tide_http_options options = server_options();
    const int64_t start_ms = tide_clock_mono_ms();
    int fds[2];

    (void)state;
    options.request_timeout_s = 30;
    server_begin(&options);
    fds[0] = send_half("/write", "", 100); /* This one costs nothing. */
    fds[1] = send_half("/write", "", 1 << 20);
    client_receive(fds[1], "POST", &answer);
    assert_int_equal(answer.status, 408);
    assert_in_range(tide_clock_mono_ms() - start_ms, 4500, 30000);
    close(fds[1]);
    assert_int_equal(end_half(fds[0]), 204);
}

/* Sends the head of a large write, which the server answers when it is ready for the body. */
static int announce_write(const char *tenant)
{
    const int fd = client_connect(port);
    char head[200];

    snprintf(
        head, sizeof(head),
        "POST /write HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: %s\r\nContent-Length: %d\r\n"
        "Expect: 100-continue\r\n\r\n",
        tenant, LARGE_WRITE_BYTES);
    client_send_str(fd, head);
    return fd;
}

static void expect_turn(int fd)
{
    char text[32] = "";

    assert_int_equal(recv(fd, text, 25, MSG_WAITALL), 25);
    assert_string_equal(text, "HTTP/1.1 100 Continue\r\n\r\n");
}

static void end_write(int fd)
{
    static const char body[LARGE_WRITE_BYTES - 1];

    client_send(fd, body, sizeof(body));
    assert_int_equal(end_half(fd), 204);
}

static uint64_t resident_bytes;

static uint64_t measure_resident(void)
{
    return resident_bytes;
}

static void purge_nothing(void)
{
}

static void fill_memory(uint64_t percent)
{
    resident_bytes = WRITE_LIMIT_BYTES * percent / 100;
    tide_memory_budget_tick(0);
}

/* Without memory pressure, nobody waits until an eighth of the write limit is announced. */
static void expect_bounded_burst(void)
{
    enum { BURST = WRITE_LIMIT_BYTES / 8 / LARGE_WRITE_BYTES + 1 };
    int burst[BURST], next, other;
    char byte;

    for (int i = 0; i < BURST; i++) {
        burst[i] = announce_write("a");
        expect_turn(burst[i]);
    }
    next = announce_write("a");
    other = announce_write("b");
    expect_turn(other);
    end_write(other);
    assert_int_equal(recv(next, &byte, 1, MSG_DONTWAIT), -1);
    end_write(burst[0]);
    expect_turn(next);
    end_write(next);
    for (int i = 1; i < BURST; i++)
        end_write(burst[i]);
}

static void test_server__large_writes_of_a_tenant_take_turns(void **state)
{
    struct tide_http_options options = server_options();
    int first, second, gone, other;
    char byte;

    (void)state;
    options.request_timeout_s = 3600;
    tide_memory_budget_set(
        &(struct tide_memory_budget_options){.capacity_bytes = UINT64_C(1) << 30,
                                             .write_limit_bytes = WRITE_LIMIT_BYTES,
                                             .measure = measure_resident,
                                             .purge = purge_nothing});
    server_begin(&options);
    fill_memory(10);
    expect_bounded_burst();

    fill_memory(60);
    first = announce_write("a");
    expect_turn(first);
    gone = announce_write("a");
    second = announce_write("a");
    close(gone);
    /* Small writes and other tenants do not wait. */
    assert_int_equal(end_half(send_half("/write", "X-Scope-OrgID: a\r\n", 1000)), 204);
    other = announce_write("b");
    expect_turn(other);
    end_write(other);
    assert_int_equal(recv(second, &byte, 1, MSG_DONTWAIT), -1);
    end_write(first);
    expect_turn(second);
    end_write(second);
    fill_memory(0);
    tide_memory_write_limit_set(0);
}

static void test_server__closes_idle_connections_but_not_busy_ones(void **state)
{
    struct tide_http_options options = server_options();
    int idle;
    int busy;

    (void)state;
    options.idle_timeout_s = 1;
    server_begin(&options);
    idle = client_connect(port);
    busy = client_connect(port);
    client_send_str(busy, "GET /held HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 1));
    assert_true(client_closed(idle));
    sleep_ms(1500);
    atomic_store(&gate.open, 1);
    client_receive(busy, "GET", &answer);
    assert_int_equal(answer.status, 200);
    close(idle);
    close(busy);
}

static void test_server__holds_many_idle_connections(void **state)
{
    int fds[400];

    (void)state;
    for (int i = 0; i < 400; i++) {
        fds[i] = client_connect(port);
        assert_true(fds[i] >= 0);
    }
    for (int i = 0; i < 400; i += 7) {
        client_call(fds[i], "POST", "/write", "", TIDE_SLICE("x"), &answer);
        assert_int_equal(answer.status, 204);
    }
    for (int i = 0; i < 400; i++)
        close(fds[i]);
    expect_alive();
}

/* Random bytes, broken requests, connections cut at any place. */
static void test_server__survives_garbage(void **state)
{
    static const char whole[] =
        "POST /echo?query=%41 HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: "
        "chunked\r\nX-A: b\r\n\r\n3\r\nabc\r\n0\r\n\r\n";
    struct tide_http_options options = server_options();
    uint32_t random = 4711;

    (void)state;
    server_begin(&options);
    for (size_t cut = 0; cut < sizeof(whole) - 1; cut++) {
        int fd = client_connect(port);

        client_send(fd, whole, cut);
        close(fd);
    }
    for (int round = 0; round < 200; round++) {
        char text[sizeof(whole)];
        int fd = client_connect(port);

        memcpy(text, whole, sizeof(whole));
        for (int i = 0; i < 4; i++) {
            random = random * 1664525 + 1013904223;
            text[(random >> 8) % (sizeof(whole) - 1)] = (char)(random >> 24);
        }
        client_send(fd, text, sizeof(whole) - 1);
        shutdown(fd, SHUT_WR);
        close(fd);
    }
    expect_alive();
}

/* ---- Start and stop ---- */

static void test_server__stop_lets_exchanges_finish(void **state)
{
    struct tide_http_server *stopping = server;
    int fd = client_connect(port);

    (void)state;
    client_send_str(
        fd, "GET /stream?bytes=500000&piece=50000&pause=20 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_true(reaches(&gate.entered, 1));
    server = NULL;
    tide_http_server_stop(stopping, 10000);
    client_receive(fd, "GET", &answer);
    assert_true(answer.complete);
    assert_int_equal(answer.body.len, 500000);
    assert_true(client_closed(fd));
    close(fd);
    assert_int_equal(client_connect(port), -1);
}

static void test_server__stop_cuts_what_takes_too_long(void **state)
{
    struct tide_http_server *stopping = server;
    int64_t start_ms = tide_clock_mono_ms();
    int held_fd = client_connect(port);
    int stream_fd = client_connect(port);
    int half_fd = client_connect(port);

    (void)state;
    client_send_str(held_fd, "GET /held HTTP/1.1\r\nHost: localhost\r\n\r\n");
    client_send_str(stream_fd,
                    "GET /stream?bytes=90000000&piece=50000 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    client_send_str(half_fd,
                    "POST /echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nx");
    assert_true(reaches(&gate.entered, 2));
    server = NULL;
    tide_http_server_stop(stopping, 200);
    assert_true(tide_clock_mono_ms() - start_ms < 30000); /* The handlers would wait longer. */
    assert_int_equal(gate.disconnected, 2);
    assert_int_equal(stream_canceled, 1);
    close(held_fd);
    close(stream_fd);
    close(half_fd);
}

/* Otherwise a client that sends a byte now and then would delay the end for the whole grace
 * period. */
static void test_server__stop_does_not_wait_for_half_a_body(void **state)
{
    struct tide_http_server *stopping = server;
    int64_t start_ms = tide_clock_mono_ms();
    int fd = client_connect(port);
    char go_on[sizeof("HTTP/1.1 100 Continue\r\n\r\n") - 1];

    (void)state;
    client_send_str(fd, "POST /echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n"
                        "Expect: 100-continue\r\n\r\n");
    /* Its head has to be read before the end begins; if it is not, it gets no response. */
    assert_int_equal(recv(fd, go_on, sizeof(go_on), MSG_WAITALL), sizeof(go_on));
    client_send_str(fd, "x");
    server = NULL;
    tide_http_server_stop(stopping, 120000);
    assert_true(tide_clock_mono_ms() - start_ms < 30000); /* Before any timeout. */
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 503);
    close(fd);
}

static void test_server__start_tells_what_is_wrong(void **state)
{
    static const char *const bad[] = {
        "", "127.0.0.1", "127.0.0.1:", "::1:9009", "127.0.0.1:x", "[::1:9", "nosuchhost.invalid:1"};
    struct tide_http_options options = server_options();
    struct tide_http_server *other = NULL;
    struct tide_diag diag = {""};
    char taken[32];

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        diag.text[0] = '\0';
        options.listen = bad[i];
        assert_int_equal(tide_http_server_start(&options, &other, &diag), TIDE_ERR_INVALID);
        assert_string_not_equal(diag.text, "");
    }
    snprintf(taken, sizeof(taken), "127.0.0.1:%u", (unsigned)port);
    options.listen = taken;
    assert_int_equal(tide_http_server_start(&options, &other, &diag), TIDE_ERR_BUSY);
    assert_null(other);
    options.listen = ":0";
    options.loop_threads = 1;
    options.prefix = NULL;
    options.error_body = NULL;
    assert_int_equal(tide_http_server_start(&options, &other, NULL), TIDE_OK);
    {
        int fd = client_connect(tide_http_server_port(other));

        client_call(fd, "GET", "/prometheus/echo", "", no_body, &answer);
        assert_int_equal(answer.status, 404);
        expect_body("not found\n");
        close(fd);
    }
    tide_http_server_stop(other, 1000);
}

static void test_server__refuses_routes_that_do_not_declare_their_needs(void **state)
{
    const struct tide_http_route forgotten = {
        "GET", "/new",           TIDE_HTTP_UNDECLARED, TIDE_HTTP_POOL_QUERY, 0, server_no_content,
        NULL,  TIDE_HTTP_REFUSES};
    struct tide_http_options options = server_options();
    struct tide_diag diag = {""};

    (void)state;
    options.routes = &forgotten;
    options.route_count = 1;
    assert_int_equal(tide_http_server_start(&options, &server, &diag), TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, "\"/new\" does not declare what it needs"));
}

#define WITH_SERVER(test) cmocka_unit_test_setup_teardown(test, server_setup, server_teardown)

/* An argument, a pattern with `*`, picks tests. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_SERVER(test_server__notices_a_client_that_goes_during_a_query),
        WITH_SERVER(test_server__streams_answers_whole),
        WITH_SERVER(test_server__a_broken_stream_is_seen_as_broken),
        WITH_SERVER(test_server__resets_a_broken_stream_of_http_1_0),
        WITH_SERVER(test_server__a_slow_reader_holds_the_writer_back),
        WITH_SERVER(test_server__a_stalled_reader_holds_no_writer),
        WITH_SERVER(test_server__stalled_readers_leave_all_threads_to_others),
        cmocka_unit_test_teardown(test_server__a_tenant_leaves_a_thread_to_others, server_teardown),
        cmocka_unit_test_teardown(test_server__greedy_tenants_leave_a_thread_to_each_other_one,
                                  server_teardown),
        WITH_SERVER(test_server__a_writer_hears_that_its_client_has_gone),
        cmocka_unit_test_teardown(test_server__cuts_bodies_that_stand_still, server_teardown),
        cmocka_unit_test_teardown(test_server__large_writes_of_a_tenant_take_turns,
                                  server_teardown),
        cmocka_unit_test_teardown(test_server__cuts_slow_senders, server_teardown),
        cmocka_unit_test_teardown(test_server__closes_idle_connections_but_not_busy_ones,
                                  server_teardown),
        WITH_SERVER(test_server__holds_many_idle_connections),
        cmocka_unit_test_teardown(test_server__survives_garbage, server_teardown),
        WITH_SERVER(test_server__stop_lets_exchanges_finish),
        WITH_SERVER(test_server__stop_cuts_what_takes_too_long),
        WITH_SERVER(test_server__stop_does_not_wait_for_half_a_body),
        WITH_SERVER(test_server__start_tells_what_is_wrong),
        cmocka_unit_test_teardown(test_server__refuses_routes_that_do_not_declare_their_needs,
                                  server_teardown),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
