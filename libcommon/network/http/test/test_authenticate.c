#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/http/server.h"

#include "support_client.h"

/* alice has the password "secret", and bob the token "token". */
#define WEB_FILE                                                                                   \
    "basic_auth_users: {alice: "                                                                   \
    "$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW}\n"                              \
    "users:\n"                                                                                     \
    "  - {username: bob, tenants: [b, c], rights: [read],\n"                                       \
    "     bearer_token: 3c469e9d6c5875d37a43f353d4f88e61fcf812c66eee3457465a40b0da4153e0}\n"
#define ALICE "Authorization: Basic YWxpY2U6c2VjcmV0\r\n"
#define MALLORY "Authorization: Basic YWxpY2U6d3Jvbmc=\r\n"
#define BOB "Authorization: Bearer token\r\n"
#define BODY_BYTES 100000
#define THREADS 4
#define ROUNDS 4 /* Fewer wrong passwords than an address may send. */

static char path[] = "/tmp/tide_login_XXXXXX";
static struct tide_auth *access_;
static struct tide_http_server *server;

/* Responds with the user, and checks that the body is whole. */
static void tell(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)context;
    tide_buf_slice(&body, tide_http_user(x));
    tide_http_respond(x, tide_http_body(x).len % BODY_BYTES == 0 ? 200 : 500, "text/plain", &body);
}

/* Responds with the tenant that pays for the request. */
static void reply_billed_tenant(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)context;
    tide_buf_slice(&body, tide_http_tenant(x));
    tide_http_respond(x, 200, "text/plain", &body);
}

static int setup(void **state)
{
    static const struct tide_http_route routes[] = {
        {"GET,POST", "/tell", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES, tell, NULL,
         TIDE_HTTP_REFUSES},
        {"GET", "/format", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY, 0, reply_billed_tenant,
         NULL, TIDE_HTTP_REFUSES},
        {"GET", "/healthy", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, 0, reply_billed_tenant, NULL,
         TIDE_HTTP_REFUSES}};
    struct tide_http_options options = {.listen = "127.0.0.1:0",
                                        .pool_threads = {1, 1, 1, 1},
                                        .pool_queue_max = {64, 64, 64, 64},
                                        .connections_max = 100,
                                        .idle_timeout_s = 30,
                                        .request_timeout_s = 30,
                                        .bodies_bytes_max = 16 << 20,
                                        .routes = routes,
                                        .route_count = sizeof(routes) / sizeof(routes[0])};

    (void)state;
    assert_int_equal(tide_file_save(path, TIDE_SLICE(WEB_FILE), NULL), TIDE_OK);
    assert_int_equal(tide_auth_open(path, &access_, NULL), TIDE_OK);
    options.auth = access_;
    assert_int_equal(tide_http_server_start(&options, &server, NULL), TIDE_OK);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_http_server_stop(server, 1000);
    tide_auth_close(access_);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

/* Sends requests with right and wrong passwords. The body comes while the password is checked.
 * Returns how many responses were wrong. */
static void *send_some(void *context)
{
    struct client_answer answer = {0};
    char *body = calloc(1, BODY_BYTES);
    size_t failures = 0;

    (void)context;
    for (int i = 0; i < ROUNDS; i++) {
        const int fd = client_connect(tide_http_server_port(server));
        const int disconnected = client_connect(tide_http_server_port(server));

        client_send_str(fd, "POST /tell HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n" ALICE
                            "\r\n");
        client_send(fd, body, BODY_BYTES);
        client_receive(fd, "POST", &answer);
        failures += answer.status != 200 || strcmp((const char *)answer.body.ptr, "alice") != 0;
        /* The same connection does not stay logged in. */
        client_send_str(fd, "GET /tell HTTP/1.1\r\nHost: x\r\n\r\n");
        client_receive(fd, "GET", &answer);
        failures += answer.status != 401;
        client_send_str(disconnected, "GET /tell HTTP/1.1\r\nHost: x\r\n" MALLORY "\r\n");
        close(disconnected);
        close(fd);
    }
    client_answer_deinit(&answer);
    free(body);
    return (void *)(uintptr_t)failures;
}

static void test_authenticate__checks_passwords_beside_other_work(void **state)
{
    pthread_t threads[THREADS];
    void *failures;

    (void)state;
    for (int i = 0; i < THREADS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, send_some, NULL), 0);
    /* Each reload forgets what was checked before. */
    for (int i = 0; i < ROUNDS; i++)
        assert_int_equal(tide_auth_reload(access_, NULL), TIDE_OK);
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], &failures);
        assert_null(failures);
    }
}

/* Requests wait in the queue of their tenant and use its memory, also those that need no tenant. */
static void test_authenticate__nobody_else_pays(void **state)
{
    static const struct {
        const char *path, *headers;
        int status;
        const char *told;
    } cases[] = {{"/format", BOB "X-Scope-OrgID: a\r\n", 403, "no rights for tenant \"a\""},
                 {"/format", BOB "X-Scope-OrgID: c\r\n", 200, "c"},
                 {"/format", BOB, 200, "anonymous"},
                 {"/healthy", "X-Scope-OrgID: a\r\n", 200, "anonymous"}};
    struct client_answer answer = {0};
    char request[512];

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const int fd = client_connect(tide_http_server_port(server));

        snprintf(request, sizeof(request), "GET %s HTTP/1.1\r\nHost: x\r\n%s\r\n", cases[i].path,
                 cases[i].headers);
        client_send_str(fd, request);
        client_receive(fd, "GET", &answer);
        assert_int_equal(answer.status, cases[i].status);
        assert_non_null(strstr((const char *)answer.body.ptr, cases[i].told));
        close(fd);
    }
    client_answer_deinit(&answer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_authenticate__checks_passwords_beside_other_work,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_authenticate__nobody_else_pays, setup, teardown),
    };
    const int fd = mkstemp(path);
    int failed;

    if (fd < 0)
        return 1;
    close(fd);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(path);
    return failed;
}
