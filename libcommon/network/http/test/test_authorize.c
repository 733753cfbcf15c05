#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <unistd.h>

#include "tide/base/mem.h"
#include "tide/http/server.h"

#include "support_client.h"

static struct tide_http_server *server;
static struct client_answer answer;

static void ok(void *context, struct tide_http_exchange *x)
{
    struct tide_buf none = {0};

    (void)context;
    tide_http_respond(x, 204, NULL, &none);
}

static void start(enum tide_http_admin admin)
{
    static const struct tide_http_route routes[] = {
        {"GET,POST", "/admin/delete", TIDE_HTTP_ADMIN, TIDE_HTTP_POOL_QUERY, 100, ok, NULL,
         TIDE_HTTP_REFUSES},
        {"GET,POST", "/query", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 100, ok, NULL,
         TIDE_HTTP_REFUSES},
        {"GET", "/ready", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_QUERY, 100, ok, NULL, TIDE_HTTP_SHARED},
        {"POST", "/write", TIDE_HTTP_WRITE, TIDE_HTTP_POOL_WRITE, 100, ok, NULL, TIDE_HTTP_REFUSES},
    };
    static const char *const hosts[] = {"a", "metrics.example:443"};
    const struct tide_http_options options = {
        .hosts = hosts,
        .host_count = sizeof(hosts) / sizeof(hosts[0]),
        .listen = "127.0.0.1:0",
        .prefix = "/prometheus",
        .pool_threads = {1, 1, 1, 1},
        .pool_queue_max = {4, 4, 4, 4},
        .connections_max = 100,
        .idle_timeout_s = 30,
        .request_timeout_s = 30,
        .bodies_bytes_max = 1 << 20,
        .routes = routes,
        .route_count = sizeof(routes) / sizeof(routes[0]),
        .admin = admin,
    };

    assert_int_equal(tide_http_server_start(&options, &server, NULL), TIDE_OK);
}

static int teardown(void **state)
{
    (void)state;
    tide_http_server_stop(server, 1000);
    client_answer_deinit(&answer);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

/* The status of a request whose first line and headers are these. */
static int ask(const char *line, const char *headers)
{
    const int fd = client_connect(tide_http_server_port(server));
    char request[1024];

    snprintf(request, sizeof(request), "%s\r\n%s\r\n", line, headers);
    client_send_str(fd, request);
    client_receive(fd, "POST", &answer);
    close(fd);
    return answer.status;
}

static void test_authorize__local_admin_calls_are_answered(void **state)
{
    static const char *const headers[] = {
        "Host: localhost\r\n",
        "Host: LOCALHOST:9009\r\n",
        "Host: 127.0.0.1:9009\r\n",
        "Host: 127.1.2.3\r\n",
        "Host: [::1]:9009\r\n",
        "Host: localhost:9009\r\nOrigin: http://localhost:9009\r\n",
        "Host: 127.0.0.1:9009\r\nOrigin: http://localhost:9009\r\n",
        "Host: [::1]:9009\r\nOrigin: http://127.0.0.1:9009\r\n",
    };

    (void)state;
    start(TIDE_HTTP_ADMIN_LOCAL);
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++) {
        if (ask("POST /admin/delete HTTP/1.1", headers[i]) != 204)
            fail_msg("%s%s", headers[i], (const char *)answer.body.ptr);
    }
}

static void test_authorize__others_are_refused_by_name(void **state)
{
    static const struct {
        const char *line, *headers, *told;
    } cases[] = {
        {"POST /admin/delete HTTP/1.1", "Host: evil.example:9009\r\n", "evil.example"},
        {"POST /prometheus/admin/delete HTTP/1.1", "Host: evil.example\r\n", "evil.example"},
        {"GET /admin/delete HTTP/1.1", "Host: localhost.evil.example\r\n", "evil.example"},
        {"POST /admin/delete HTTP/1.1", "Host: 127.0.0.1.evil.example\r\n", "evil.example"},
        {"POST /admin/delete HTTP/1.1", "Host: 127.0.0.1@evil.example\r\n", "evil.example"},
        {"POST /admin/delete HTTP/1.1", "Host: 0.0.0.0:9009\r\n", "0.0.0.0"},
        {"POST /admin/delete HTTP/1.1", "Host: \r\n", "localhost"},
        {"POST http://evil.example/admin/delete HTTP/1.1", "Host: localhost\r\n", "localhost"},
        {"POST /admin/delete HTTP/1.0", "Host: localhost\r\n", "HTTP/1.0"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nForwarded: for=::1\r\n", "Forwarded"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nX-Forwarded-For:\r\n", "X-Forwarded-"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nx-forwarded-host: a\r\n", "x-forw"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nVia: 1.1 a\r\n", "Via"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nOrigin: https://evil.example\r\n",
         "evil.example"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost\r\nOrigin: null\r\n", "null"},
        {"POST /admin/delete HTTP/1.1", "Host: localhost:9009\r\nOrigin: http://localhost:80\r\n",
         "localhost:80"},
    };

    (void)state;
    start(TIDE_HTTP_ADMIN_LOCAL);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        if (ask(cases[i].line, cases[i].headers) != 403)
            fail_msg("%d: %s\n%s", answer.status, cases[i].line, cases[i].headers);
        assert_non_null(strstr((const char *)answer.body.ptr, cases[i].told));
    }
}

static void test_authorize__admin_calls_can_be_switched_off(void **state)
{
    (void)state;
    start(TIDE_HTTP_ADMIN_OFF);
    assert_int_equal(ask("POST /admin/delete HTTP/1.1", "Host: localhost\r\n"), 403);
    assert_int_equal(ask("GET /query HTTP/1.1", "Host: localhost\r\n"), 204);
}

static void test_authorize__admin_calls_can_be_open(void **state)
{
    (void)state;
    start(TIDE_HTTP_ADMIN_ON);
    assert_int_equal(ask("POST /admin/delete HTTP/1.1",
                         "Host: metrics.example\r\nX-Forwarded-For: 192.0.2.7\r\n"),
                     204);
    /* Even then, a page must not be able to delete data through a user's browser. */
    assert_int_equal(ask("POST /admin/delete HTTP/1.1",
                         "Host: metrics.example\r\nOrigin: https://evil.example\r\n"),
                     403);
}

static void test_authorize__pages_of_other_sites_write_nothing(void **state)
{
    (void)state;
    start(TIDE_HTTP_ADMIN_OFF);
    assert_int_equal(ask("POST /write HTTP/1.1", "Host: a\r\nOrigin: https://evil.example\r\n"),
                     403);
    assert_int_equal(ask("POST /write HTTP/1.1", "Host: a\r\nOrigin: http://a\r\n"), 204);
    assert_int_equal(ask("POST /write HTTP/1.1", "Host: a\r\n"), 204);
    /* Queries look like this when a proxy has changed Host. */
    assert_int_equal(ask("POST /query HTTP/1.1", "Host: a\r\nOrigin: https://public.example\r\n"),
                     204);
}

static void test_authorize__only_own_names_are_served(void **state)
{
    static const struct {
        const char *headers;
        int status;
    } cases[] = {
        {"Host: LocalHost:9009\r\n", 204},
        {"Host: [::1]\r\n", 204},
        {"Host: 127.0.0.9:1\r\n", 204},
        {"Host: METRICS.example\r\n", 204},
        {"Host: a:9009\r\n", 204},
        {"Host: evil.example:9009\r\nOrigin: http://evil.example:9009\r\n", 403},
        {"Host: localhost.evil.example\r\n", 403},
        {"Host: 127.0.0.1.evil.example\r\n", 403},
        {"Host: a.evil.example\r\n", 403},
        {"Host: 0.0.0.0:9009\r\n", 403},
        {"Host: evil.example\r\nX-Forwarded-Host: localhost\r\n", 403},
    };

    (void)state;
    start(TIDE_HTTP_ADMIN_ON);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(ask("GET /ready HTTP/1.1", cases[i].headers), 204);
        assert_int_equal(ask("POST /write HTTP/1.1", cases[i].headers), cases[i].status);
        assert_int_equal(ask("POST /admin/delete HTTP/1.1", cases[i].headers), cases[i].status);
        assert_int_equal(ask("GET /query HTTP/1.1", cases[i].headers), cases[i].status);
    }
    assert_non_null(strstr((const char *)answer.body.ptr, "http.allowed_hosts"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_authorize__local_admin_calls_are_answered, teardown),
        cmocka_unit_test_teardown(test_authorize__others_are_refused_by_name, teardown),
        cmocka_unit_test_teardown(test_authorize__admin_calls_can_be_switched_off, teardown),
        cmocka_unit_test_teardown(test_authorize__admin_calls_can_be_open, teardown),
        cmocka_unit_test_teardown(test_authorize__pages_of_other_sites_write_nothing, teardown),
        cmocka_unit_test_teardown(test_authorize__only_own_names_are_served, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
