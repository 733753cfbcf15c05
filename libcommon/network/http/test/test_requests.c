/* Requests: heads, bodies, routes and bounds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "server_private.h"
#include "support_server.h"

static void test_requests__keeps_connections_and_gives_handlers_all(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_call(fd, "GET", "/echo?query=up%7Ba%3D%22b+c%22%7D&match[]=x&match%5B%5D=y&z", "",
                no_body, &answer);
    assert_int_equal(answer.status, 200);
    assert_string_equal(client_header(&answer, "X-Echo"), "yes");
    assert_string_equal(client_header(&answer, "X-Peer"), "127.0.0.1");
    assert_string_equal(client_header(&answer, "Content-Type"), "text/plain");
    assert_null(client_header(&answer, "Set-Cookie"));
    expect_body("echo GET /echo arg= tenant= match=x match=y query=up{a=\"b c\"} body=");

    client_call(fd, "POST", "/prometheus/echo?match[]=url&query=one",
                "X-Scope-OrgID: team-a\r\nContent-Type: application/x-www-form-urlencoded; "
                "charset=utf-8\r\n",
                TIDE_SLICE("match[]=form&query=two"), &answer);
    expect_body("echo POST /echo arg= tenant=team-a match=form match=url query=two "
                "body=match[]=form&query=two");
    /* No form: no parameters. */
    client_call(fd, "POST", "/echo", "Content-Type: text/plain\r\n", TIDE_SLICE("query=%zz"),
                &answer);
    expect_body("echo POST /echo arg= tenant= body=query=%zz");
    client_call(fd, "GET", "/label/na%2Fme%20x/values", "", no_body, &answer);
    expect_body("values GET /label/na%2Fme%20x/values arg=na/me x tenant= body=");
    client_call(fd, "GET", "//prometheus///ech%6F?query=//", "", no_body, &answer);
    expect_body("echo GET /echo arg= tenant= query=// body=");
    client_call(fd, "GET", "//label//a%2F%5fb//values", "", no_body, &answer);
    expect_body("values GET /label/a%2F_b/values arg=a/_b tenant= body=");
    client_call(fd, "PUT", "/form", "Content-Type: application/x-www-form-urlencoded\r\n",
                TIDE_SLICE("query=1"), &answer);
    expect_body("form PUT /form arg= tenant= query=1 body=query=1");
    client_call(fd, "GET", "http://somewhere:80/echo?query=1", "", no_body, &answer);
    expect_body("echo GET /echo arg= tenant= query=1 body=");
    client_call(fd, "HEAD", "/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    assert_int_equal(answer.body.len, 0);
    client_call(fd, "GET", "/later", "", no_body, &answer);
    expect_body("later");
    client_call(fd, "POST", "/write", "", TIDE_SLICE("x"), &answer);
    assert_int_equal(answer.status, 204);
    close(fd);
}

static void test_requests__tells_wrong_paths_and_methods(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_call(fd, "GET", "/none", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    assert_string_equal(client_header(&answer, "Content-Type"), "application/json");
    expect_body("{\"status\":404,\"error\":\"not found\"}");
    client_call(fd, "GET", "/write", "", no_body, &answer);
    assert_int_equal(answer.status, 405);
    assert_string_equal(client_header(&answer, "Allow"), "POST,DELETE");
    client_call(fd, "VERYLONGMETHODNAME", "/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 405);
    client_call(fd, "GET", "/label//values", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    client_call(fd, "GET", "/label/a/b/values", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    client_call(fd, "GET", "/prometheusx/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    client_call(fd, "GET", "*", "", no_body, &answer);
    assert_int_equal(answer.status, 404);
    /* A body that is not read does not break the connection. */
    client_call(fd, "POST", "/none", "", TIDE_SLICE("some body"), &answer);
    assert_int_equal(answer.status, 404);
    client_call(fd, "GET", "/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    close(fd);
}

/* Returns the response to a request whose head has this many bytes, in the target or in a
 * header. */
static int status_of_head(size_t bytes, bool in_target)
{
    static char text[(1 << 20) + 70000];
    const char *begin =
        in_target ? "GET /echo?query=" : "GET /echo HTTP/1.1\r\nHost: localhost\r\nX-A: ";
    const char *end = in_target ? " HTTP/1.1\r\nHost: localhost\r\n\r\n" : "\r\n\r\n";
    const int fd = client_connect(port);

    memset(text, 'x', bytes);
    memcpy(text, begin, strlen(begin));
    memcpy(text + bytes - strlen(end), end, strlen(end));
    client_send(fd, text, bytes); /* May be cut off before its end. */
    client_receive(fd, "GET", &answer);
    if (answer.status != 200) {
        assert_string_equal(client_header(&answer, "Content-Type"), "application/json");
        assert_true(client_closed(fd));
    }
    close(fd);
    return answer.status;
}

static void test_requests__takes_heads_up_to_a_mebibyte(void **state)
{
    static const size_t edges[] = {16384, 32768, 65536, 1 << 20};

    (void)state;
    for (size_t i = 0; i < sizeof(edges) / sizeof(edges[0]); i++)
        for (size_t bytes = edges[i] - 40; bytes <= edges[i] + 40; bytes++)
            for (int in_target = 0; in_target < 2; in_target++) {
                const int status = status_of_head(bytes, in_target != 0);

                if (bytes <= 1 << 20 ? status != 200 : status != 414 && status != 431)
                    fail_msg("%d for a head of %zu bytes", status, bytes);
            }
    assert_int_equal(status_of_head((1 << 20) + 65536, true), 414);
    assert_int_equal(status_of_head((1 << 20) + 65536, false), 431);
    expect_alive();
}

static void test_requests__refuses_malformed_percent_encoding(void **state)
{
    static const char *const bad[] = {"/echo?query=%",           "/echo?query=%4",
                                      "/echo?query=%zz",         "/echo?match[]=a&match[]=%1",
                                      "/stream?piece=1&bytes=%", "/label/%/values",
                                      "/label/%g0/values"};
    int fd = client_connect(port);

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        client_call(fd, "GET", bad[i], "", no_body, &answer);
        assert_int_equal(answer.status, 400);
        assert_non_null(strstr((const char *)answer.body.ptr, "percent-encoding"));
    }
    client_call(fd, "GET", "/echo?%=1&unread=%1&query=a", "", no_body, &answer);
    expect_body("echo GET /echo arg= tenant= query=a body=");
    client_call(fd, "POST", "/echo", "Content-Type: application/x-www-form-urlencoded\r\n",
                TIDE_SLICE("query=%e"), &answer);
    assert_int_equal(answer.status, 400);
    client_call(fd, "POST", "/echo", "Content-Type: multipart/form-data; boundary=x\r\n",
                TIDE_SLICE("--x--"), &answer);
    assert_int_equal(answer.status, 415);
    assert_non_null(strstr((const char *)answer.body.ptr, "x-www-form-urlencoded"));
    client_call(fd, "GET", "/echo?&&=&a=b=c&query=%00%ff", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    close(fd);
}

/* A parameter can be a single byte, and takes much more memory. */
static void test_requests__refuses_very_many_parameters(void **state)
{
    static uint8_t form[TIDE__HTTP_PARAMS_MAX];
    int fd = client_connect(port);

    (void)state;
    memset(form, '&', sizeof(form));
    client_call(fd, "POST", "/big", "Content-Type: application/x-www-form-urlencoded\r\n",
                (struct tide_slice){form, sizeof(form) - 1}, &answer);
    assert_int_equal(answer.status, 200);
    client_call(fd, "POST", "/big", "Content-Type: application/x-www-form-urlencoded\r\n",
                (struct tide_slice){form, sizeof(form)}, &answer);
    assert_int_equal(answer.status, 413);
    expect_body("{\"status\":413,\"error\":\"the request has more than 10000 parameters\"}");
    close(fd);
}

/* Requests that two programs could interpret differently are rejected, and the connection is
 * closed. Otherwise one of them might see a body where the other sees a request. */
static void test_requests__refuses_heads_that_are_ambiguous(void **state)
{
    static const char *const heads[] = {
        "Content-Length: 3\r\nContent-Length: 0\r\n",
        "Content-Length: 3\r\ncontent-length: 3\r\n",
        "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n",
        "X-Scope-OrgID: a\r\nX-Scope-OrgID: b\r\nContent-Length: 3\r\n",
        "Content-Type: a\r\nContent-Type: b\r\nContent-Length: 3\r\n",
        "Host: u\r\nContent-Length: 3\r\n",
        "Content-Length : 3\r\n",
        "Content-Length: +3\r\n",
        "Content-Length: 3, 3\r\n",
        "Content-Length: 0x3\r\n",
        "Content-Length:\r\n",
        "Content-Length: 3\r\nTransfer-Encoding : chunked\r\n",
        " Content-Length: 3\r\n",
        "X-A: b\r\n Content-Length: 3\r\n",
        "X-A: b\nContent-Length: 3\r\n",
        "X-A: b\rContent-Length: 3\r\n",
        "X-A: b\001\r\nContent-Length: 3\r\n",
        "Content-Length\r\n",
        ": 3\r\n",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(heads) / sizeof(heads[0]); i++) {
        int fd = client_connect(port);
        char request[256];

        snprintf(request, sizeof(request),
                 "POST /echo HTTP/1.1\r\nHost: localhost\r\n%s\r\nabcGET /echo HTTP/1.1\r\nHost: "
                 "localhost\r\n\r\n",
                 heads[i]);
        client_send_str(fd, request);
        client_receive(fd, "POST", &answer);
        assert_int_equal(answer.status, 400);
        assert_true(client_closed(fd));
        close(fd);
    }
}

static void test_requests__takes_the_same_header_twice(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_call(fd, "POST", "/echo",
                "X-Scope-OrgID: a\r\nContent-Type: t\r\nx-scope-orgid:  a\r\nContent-Type: t\r\n",
                TIDE_SLICE("abc"), &answer);
    assert_int_equal(answer.status, 200);
    assert_non_null(strstr((const char *)answer.body.ptr, "tenant=a body=abc"));
    close(fd);
}

static void test_requests__reads_chunked_uploads(void **state)
{
    struct tide_slice expected = TIDE_SLICE("big POST /big arg= tenant= body=hello, world");
    static char chunk[70000];
    int fd = client_connect(port);

    (void)state;
    client_send_str(fd,
                    "POST /big HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
                    "5\r\nhello\r\n2;x=y\r\n, \r\n5\r\n");
    sleep_ms(20);
    client_send_str(fd, "world\r\n0\r\n\r\n");
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 200);
    assert_true(tide_slice_eq(tide_buf_view(&answer.body), expected));

    memset(chunk, 'x', sizeof(chunk));
    client_send_str(fd,
                    "POST /big HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
    for (int i = 0; i < 40; i++) {
        client_send_str(fd, "11170\r\n");
        client_send(fd, chunk, sizeof(chunk));
        client_send_str(fd, "\r\n");
    }
    client_send_str(fd, "0\r\n\r\n");
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 200);
    assert_int_equal(answer.body.len, 40 * sizeof(chunk) + expected.len - strlen("hello, world"));
    close(fd);
}

static void test_requests__refuses_malformed_chunks(void **state)
{
    static const char *const bad[] = {
        "3\nabc\r\n0\r\n\r\n",          "3;x\nabc\r\n0\r\n\r\n",    "3;x\n\r\nabc\r\n0\r\n\r\n",
        "3\r\nabc\n0\r\n\r\n",          "3\r\nabcd\r\n0\r\n\r\n",   "+3\r\nabc\r\n0\r\n\r\n",
        "0x3\r\nabc\r\n0\r\n\r\n",      "3 3\r\nabc\r\n0\r\n\r\n",  "\r\nabc\r\n0\r\n\r\n",
        "00000000000000003\r\nabc\r\n", "10000000000000000\r\nabc", "3\r\nabc\r\n0\r\nX: a\n\r\n",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        const int fd = client_connect(port);

        client_send_str(
            fd, "POST /big HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
        client_send_str(fd, bad[i]);
        client_receive(fd, "POST", &answer);
        if (answer.status != 400)
            fail_msg("%d for malformed chunk %zu", answer.status, i);
        assert_true(client_closed(fd));
        close(fd);
    }
}

static void test_requests__tells_what_is_no_request(void **state)
{
    static const struct {
        const char *text;
        int status;
    } cases[] = {
        {"GET /echo HTTP/1.1\nHost: localhost\n\n",
         200}, /* Like a request that was typed by hand. */
        {"\r\n\r\nGET /echo HTTP/1.1\r\nHost: localhost\r\n\r\n", 200},
        {"GET /echo HTTP/1.0\r\n\r\n", 200},
        {"GET /echo HTTP/1.1\r\n\r\n", 400},
        {"GET /echo\r\n\r\n", 400},
        {"GET  /echo HTTP/1.1\r\nHost: localhost\r\n\r\n", 400},
        {"GET /echo HTTP/1.1 \r\nHost: localhost\r\n\r\n", 400},
        {"G\"T /echo HTTP/1.1\r\nHost: localhost\r\n\r\n", 400},
        {"GET /e\tcho HTTP/1.1\r\nHost: localhost\r\n\r\n", 400},
        {"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 505},
        {"GET /echo HTTP/1.1\r\nHost: localhost\r\nExpect: tea\r\n\r\n", 417},
        {"POST /echo HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const int fd = client_connect(port);

        client_send_str(fd, cases[i].text);
        client_receive(fd, "GET", &answer);
        if (answer.status != cases[i].status)
            fail_msg("%d for request %zu", answer.status, i);
        if (cases[i].status != 200)
            assert_true(client_closed(fd));
        close(fd);
    }
}

static void test_requests__refuses_other_transfer_encodings(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_send_str(fd,
                    "POST /big HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: gzip\r\n\r\nabc");
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 501);
    assert_true(client_closed(fd));
    close(fd);
}

static void test_requests__continues_when_the_client_expects_it(void **state)
{
    int fd = client_connect(port);
    char text[64] = "";

    (void)state;
    client_send_str(fd, "POST /echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n"
                        "Expect: 100-continue\r\n\r\n");
    assert_int_equal(recv(fd, text, 25, MSG_WAITALL), 25);
    assert_string_equal(text, "HTTP/1.1 100 Continue\r\n\r\n");
    client_send_str(fd, "abc");
    client_receive(fd, "POST", &answer);
    expect_body("echo POST /echo arg= tenant= body=abc");
    /* The client need not send a body that is too large. */
    client_send_str(fd, "POST /echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 30000000\r\n"
                        "Expect: 100-continue\r\n\r\n");
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 413);
    assert_true(client_closed(fd));
    close(fd);
}

static void test_requests__refuses_bodies_over_the_routes_bound(void **state)
{
    static char body[1100000];
    int fd = client_connect(port);

    (void)state;
    memset(body, 'x', sizeof(body));
    client_call(fd, "POST", "/echo", "", (struct tide_slice){(uint8_t *)body, 1000}, &answer);
    assert_int_equal(answer.status, 200);
    client_call(fd, "POST", "/echo", "", (struct tide_slice){(uint8_t *)body, 1001}, &answer);
    assert_int_equal(answer.status, 413);
    expect_body("{\"status\":413,\"error\":\"request body has 1001 bytes, at most 1000 are "
                "accepted\"}");
    /* In chunks, so the length is not known in advance. */
    client_send_str(fd,
                    "POST /echo HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
                    "186a0\r\n");
    client_send(fd, body, 100000);
    client_send_str(fd, "\r\n0\r\n\r\n");
    client_receive(fd, "POST", &answer);
    assert_int_equal(answer.status, 413);
    /* The connection can still be used after all of these. */
    client_call(fd, "GET", "/echo", "", no_body, &answer);
    assert_int_equal(answer.status, 200);
    /* Sent whole without waiting: cut off after a while, but never kept. */
    client_send_str(fd,
                    "POST /echo HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
    for (int i = 0; i < 100; i++)
        if (!client_send_str(fd, "10c8e0\r\n") || !client_send(fd, body, sizeof(body)) ||
            !client_send_str(fd, "\r\n"))
            break;
    client_receive(fd, "POST", &answer);
    assert_true(answer.status == 413 || answer.status == 0);
    assert_true(client_closed(fd));
    close(fd);
    /* A length that no number holds. */
    fd = client_connect(port);
    client_send_str(fd, "POST /echo HTTP/1.1\r\nHost: localhost\r\n"
                        "Content-Length: 99999999999999999999999999\r\n\r\n");
    client_receive(fd, "POST", &answer);
    assert_in_range(answer.status, 400, 413);
    close(fd);
    expect_alive();
}

/* 24 MiB, of which 12 are for writes: one tenant may hold three quarters of that. */
static void test_requests__one_tenant_leaves_memory_to_others(void **state)
{
    static const char *const paths[] = {"/write", "/big"};
    const char *evil = "X-Scope-OrgID: evil\r\n";
    int fds[8];
    int refused = 0;

    (void)state;
    for (int i = 0; i < 8; i++) {
        fds[i] = send_half("/write", evil, 5 << 19);
        sleep_ms(50);
    }
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(end_half(send_half(paths[i], "", 1 << 20)), i == 0 ? 204 : 200);
        assert_int_equal(end_half(send_half(paths[i], "X-Scope-OrgID: good\r\n", 1 << 20)),
                         i == 0 ? 204 : 200);
    }
    for (int i = 0; i < 8; i++)
        refused += end_half(fds[i]) == 503;
    assert_int_equal(refused, 5);
    /* All memory has been released. */
    for (int i = 0; i < 12; i++)
        assert_int_equal(end_half(send_half("/write", evil, 5 << 19)), 204);
}

static void test_requests__answers_pipelined_requests_in_order(void **state)
{
    int fd = client_connect(port);

    (void)state;
    client_send_str(fd,
                    "GET /echo?query=1 HTTP/1.1\r\nHost: localhost\r\n\r\n"
                    "POST /echo?query=2 HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\nab"
                    "GET /echo?query=3 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
                    "GET /echo?query=4 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    for (int i = 1; i <= 3; i++) {
        char expected[32];

        snprintf(expected, sizeof(expected), " query=%d ", i);
        client_receive(fd, "GET", &answer);
        assert_int_equal(answer.status, 200);
        assert_non_null(strstr((const char *)answer.body.ptr, expected));
    }
    assert_true(client_closed(fd));
    close(fd);
}

static void test_requests__answers_503_when_a_queue_is_full(void **state)
{
    static const char refused[] = "tide_http_queue_full_total{pool=\"query\"}";
    const double before = metric(refused);
    int fds[6];
    int full = 0;

    (void)state;
    for (int i = 0; i < 6; i++) {
        fds[i] = client_connect(port);
        client_send_str(fds[i], "GET /held HTTP/1.1\r\nHost: localhost\r\n\r\n");
        if (i < 2) /* On the two threads, not in the queue. */
            assert_true(reaches(&gate.entered, i + 1));
    }
    /* Other pools are not held up. */
    {
        int fd = client_connect(port);

        client_call(fd, "POST", "/write", "", TIDE_SLICE("x"), &answer);
        assert_int_equal(answer.status, 204);
        close(fd);
    }
    assert_true(metric_reaches(refused, before + 2));
    atomic_store(&gate.open, 1);
    for (int i = 0; i < 6; i++) {
        client_receive(fds[i], "GET", &answer);
        if (answer.status == 503) {
            assert_string_equal(client_header(&answer, "Retry-After"), "1");
            full++;
        } else {
            assert_int_equal(answer.status, 200);
            expect_body("held");
        }
    }
    assert_int_equal(full, 2); /* Two ran, two waited. */
    /* The connection can be used after a rejection, too. Wait until all requests have ended,
     * because the queue may still be full. */
    for (int i = 0; i < 6; i++) {
        client_call(fds[i], "GET", "/echo", "", no_body, &answer);
        assert_int_equal(answer.status, 200);
        close(fds[i]);
    }
}

#define WITH_SERVER(test) cmocka_unit_test_setup_teardown(test, server_setup, server_teardown)

/* An argument, a pattern with `*`, picks tests. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_SERVER(test_requests__keeps_connections_and_gives_handlers_all),
        WITH_SERVER(test_requests__tells_wrong_paths_and_methods),
        WITH_SERVER(test_requests__takes_heads_up_to_a_mebibyte),
        WITH_SERVER(test_requests__refuses_malformed_percent_encoding),
        WITH_SERVER(test_requests__refuses_very_many_parameters),
        WITH_SERVER(test_requests__refuses_heads_that_are_ambiguous),
        WITH_SERVER(test_requests__takes_the_same_header_twice),
        WITH_SERVER(test_requests__reads_chunked_uploads),
        WITH_SERVER(test_requests__refuses_malformed_chunks),
        WITH_SERVER(test_requests__tells_what_is_no_request),
        WITH_SERVER(test_requests__refuses_other_transfer_encodings),
        WITH_SERVER(test_requests__continues_when_the_client_expects_it),
        WITH_SERVER(test_requests__refuses_bodies_over_the_routes_bound),
        WITH_SERVER(test_requests__one_tenant_leaves_memory_to_others),
        WITH_SERVER(test_requests__answers_pipelined_requests_in_order),
        WITH_SERVER(test_requests__answers_503_when_a_queue_is_full),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
