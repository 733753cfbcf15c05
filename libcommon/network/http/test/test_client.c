/* The HTTP client, against a server that sends prepared responses and records the requests. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/http/client.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define RESPONSE(status, headers, body)                                                            \
    "HTTP/1.1 " status "\r\nConnection: close\r\n" headers "\r\n" body

/* Serves one connection for each response. After the response "", it waits for the client to go. */
static struct {
    const char *const *responses; /* Ends with NULL. */
    char requests[4][2048];
    char url[64];
    int fd;
    pthread_t thread;
} peer;

static struct tide_http_client *client;
static struct tide_http_client_response response;
static struct tide_diag diag;

static void read_request(int fd, char *text, size_t bytes)
{
    size_t len = 0, wanted = SIZE_MAX;
    ssize_t got;

    while (len < wanted && (got = read(fd, text + len, bytes - 1 - len)) > 0) {
        const char *body, *length;

        len += (size_t)got;
        body = strstr(text, "\r\n\r\n");
        length = strstr(text, "Content-Length: ");
        if (body != NULL)
            wanted = (size_t)(body + 4 - text) + (length ? strtoul(length + 16, NULL, 10) : 0);
    }
}

static void *serve(void *context)
{
    int fd;

    (void)context;
    for (size_t i = 0; peer.responses[i] != NULL && (fd = accept(peer.fd, NULL, NULL)) >= 0; i++) {
        char byte;

        read_request(fd, peer.requests[i], sizeof(peer.requests[i]));
        (void)send(fd, peer.responses[i], strlen(peer.responses[i]), MSG_NOSIGNAL);
        if (peer.responses[i][0] == '\0')
            (void)!read(fd, &byte, 1);
        (void)close(fd);
    }
    return NULL;
}

/* Sends a request to a server with these responses. Afterwards, peer.requests can be read. */
static enum tide_err exchange(struct tide_http_client_request request, const char *const *responses)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    enum tide_err err;

    memset(&peer, 0, sizeof(peer));
    peer.responses = responses;
    peer.fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_true(peer.fd >= 0 && bind(peer.fd, (struct sockaddr *)&address, len) == 0 &&
                listen(peer.fd, 4) == 0 &&
                getsockname(peer.fd, (struct sockaddr *)&address, &len) == 0);
    snprintf(peer.url, sizeof(peer.url), "http://127.0.0.1:%u/path", ntohs(address.sin_port));
    assert_int_equal(pthread_create(&peer.thread, NULL, serve, NULL), 0);
    if (request.url == NULL)
        request.url = peer.url;
    diag.text[0] = '\0';
    err = tide_http_client_do(client, &request, &response, &diag);
    (void)shutdown(peer.fd, SHUT_RDWR);
    assert_int_equal(pthread_join(peer.thread, NULL), 0);
    (void)close(peer.fd);
    return err;
}

#define EXCHANGE(request, ...) exchange(request, (const char *const[]){__VA_ARGS__, NULL})

static const char ok[] = RESPONSE("200 OK", "Content-Length: 5\r\nETag: \"x\"\r\n", "hello");

static int setup(void **state)
{
    (void)state;
    return setenv("no_proxy", "*", 1) == 0 && tide_http_client_new(&client) == TIDE_OK ? 0 : -1;
}

static int teardown(void **state)
{
    (void)state;
    tide_http_client_free(client);
    return 0;
}

static void test_client__sends_a_request_and_keeps_nothing_of_it(void **state)
{
    const char *const headers[] = {NULL, "X-A: 1"};
    const struct tide_http_client_config config = {.username.text = TIDE_SLICE("u"),
                                                   .password.text = TIDE_SLICE("p\n")};
    const struct tide_http_client_request post = {.method = "POST",
                                                  .headers = headers,
                                                  .header_count = 2,
                                                  .body = TIDE_SLICE("abc"),
                                                  .config = &config};
    const struct tide_http_client_request get = {.url = NULL};

    (void)state;
    assert_int_equal(EXCHANGE(post, ok), TIDE_OK);
    assert_non_null(strstr(peer.requests[0], "POST /path HTTP/1.1\r\n"));
    assert_non_null(strstr(peer.requests[0], "\r\nX-A: 1\r\n"));
    assert_non_null(strstr(peer.requests[0], "\r\nAuthorization: Basic dTpw\r\n"));
    assert_non_null(strstr(peer.requests[0], "\r\n\r\nabc"));
    assert_int_equal(response.status, 200);
    assert_int_equal(response.content_length, 5);
    assert_int_equal(response.sent_bytes, 3);
    assert_int_equal(response.received_bytes, 5);
    assert_string_equal(tide_http_client_header(client, "etag"), "\"x\"");

    assert_int_equal(EXCHANGE(get, RESPONSE("204 No Content", "", "")), TIDE_OK);
    assert_non_null(strstr(peer.requests[0], "GET /path HTTP/1.1\r\n"));
    assert_null(strstr(peer.requests[0], "X-A"));
    assert_null(strstr(peer.requests[0], "Authorization"));
    assert_string_equal(tide_http_client_header(client, "etag"), "");
}

static void test_client__limits_the_response(void **state)
{
    struct tide_buf body = {0};
    struct tide_http_client_request request = {.into = &body, .into_bytes_max = 5};

    (void)state;
    assert_int_equal(EXCHANGE(request, ok), TIDE_OK);
    assert_int_equal(EXCHANGE(request, RESPONSE("404 Not Found", "", "no such thing")), TIDE_OK);
    assert_true(tide_slice_eq(response.error_body, TIDE_SLICE("no such thing")));
    assert_int_equal(EXCHANGE(request, RESPONSE("200 OK", "Content-Length: 5\r\n", "cut")),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(response.status, 0);
    request.into_bytes_max = 4;
    assert_int_equal(EXCHANGE(request, ok), TIDE_ERR_TOO_LARGE);
    assert_true(tide_slice_eq(tide_buf_view(&body), TIDE_SLICE("hello")));
    tide_buf_deinit(&body);
}

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");

    assert_true(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
}

static void test_client__reads_secrets_for_each_request(void **state)
{
    char path[] = "/tmp/tide_token_XXXXXX";
    const int fd = mkstemp(path);
    const struct tide_http_client_config config = {.credentials.path = tide_slice_str(path)};
    const struct tide_http_client_request request = {.config = &config};

    (void)state;
    assert_int_equal(close(fd), 0);
    write_file(path, " one\n");
    assert_int_equal(EXCHANGE(request, ok), TIDE_OK);
    assert_non_null(strstr(peer.requests[0], "\r\nAuthorization: Bearer one\r\n"));
    write_file(path, "two");
    assert_int_equal(EXCHANGE(request, ok), TIDE_OK);
    assert_non_null(strstr(peer.requests[0], "\r\nAuthorization: Bearer two\r\n"));
    write_file(path, "two\nX-Injected: 1");
    assert_int_equal(EXCHANGE(request, ok), TIDE_ERR_IO);
    assert_string_equal(diag.text, "the header Authorization has more than one line");
    assert_int_equal(unlink(path), 0);
    assert_int_equal(EXCHANGE(request, ok), TIDE_ERR_NOT_FOUND);
    assert_string_equal(peer.requests[0], "");
}

static enum tide_err record_retry(void *context, int status, struct tide_slice why,
                                  struct tide_diag *unused)
{
    (void)unused;
    tide_buf_printf(context, "%d %.*s;", status, status == 0 ? 0 : (int)why.len,
                    (const char *)why.ptr);
    return TIDE_OK;
}

static void test_client__retries_only_what_may_succeed(void **state)
{
    struct tide_buf log = {0};
    struct tide_http_client_request request = {
        .retry_for_ms = 3600000, .on_retry = record_retry, .context = &log};

    (void)state;
    assert_int_equal(EXCHANGE(request, RESPONSE("503 Unavailable", "", "busy"),
                              RESPONSE("200 OK", "Content-Length: 5\r\n", "cut"),
                              RESPONSE("400 Bad Request", "", "bad")),
                     TIDE_OK);
    assert_int_equal(response.status, 400);
    assert_int_equal(EXCHANGE(request, RESPONSE("429 Too Many", "Retry-After: 7200\r\n", "later")),
                     TIDE_OK);
    assert_int_equal(response.retry_after_ms, 7200000);
    request.url = "file:///etc/passwd";
    assert_int_equal(EXCHANGE(request, ok), TIDE_ERR_IO);
    assert_true(tide_slice_eq(tide_buf_view(&log), TIDE_SLICE("503 busy;0 ;")));
    tide_buf_deinit(&log);
}

static enum tide_err cancel_if_set(void *context, bool has_progressed)
{
    (void)has_progressed;
    return *(bool *)context ? TIDE_ERR_CANCELED : TIDE_OK;
}

static enum tide_err set_on_retry(void *context, int status, struct tide_slice why,
                                  struct tide_diag *unused)
{
    (void)status, (void)why, (void)unused;
    *(bool *)context = true;
    return TIDE_OK;
}

static void test_client__is_canceled_while_it_waits(void **state)
{
    bool canceled = false;
    const struct tide_http_client_request request = {.retry_for_ms = 7200000,
                                                     .check = cancel_if_set,
                                                     .on_retry = set_on_retry,
                                                     .context = &canceled};
    const struct tide_http_client_request timed = {.timeout_ms = 20};

    (void)state;
    assert_int_equal(EXCHANGE(request, RESPONSE("503 Unavailable", "Retry-After: 3600\r\n", "")),
                     TIDE_ERR_CANCELED);
    assert_int_equal(EXCHANGE(request, ""), TIDE_ERR_CANCELED);
    assert_int_equal(EXCHANGE(timed, ""), TIDE_ERR_UNAVAILABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_client__sends_a_request_and_keeps_nothing_of_it),
        cmocka_unit_test(test_client__limits_the_response),
        cmocka_unit_test(test_client__reads_secrets_for_each_request),
        cmocka_unit_test(test_client__retries_only_what_may_succeed),
        cmocka_unit_test(test_client__is_canceled_while_it_waits),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
