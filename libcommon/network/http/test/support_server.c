#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "support_server.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

struct tide_http_server *server;
uint16_t port;
struct client_answer answer;

void sleep_ms(int ms)
{
    struct timespec time = {.tv_sec = ms / 1000, .tv_nsec = (ms % 1000) * 1000000L};

    nanosleep(&time, NULL);
}

bool reaches(atomic_int *counter, int value)
{
    for (int i = 0; i < 10000; i++) {
        if (atomic_load(counter) >= value)
            return true;
        sleep_ms(5);
    }
    return false;
}

double metric(const char *name)
{
    struct tide_buf text = {0};
    char line[128];
    const char *at;
    double value = -1;

    tide_metrics_write(&text);
    tide_buf_byte(&text, '\0');
    snprintf(line, sizeof(line), "\n%s ", name);
    at = strstr((const char *)text.ptr, line);
    if (at != NULL)
        value = strtod(at + strlen(line), NULL);
    tide_buf_deinit(&text);
    return value;
}

bool metric_reaches(const char *name, double value)
{
    for (int i = 0; i < 10000; i++) {
        if (metric(name) >= value)
            return true;
        sleep_ms(5);
    }
    return false;
}

/* ---- Handlers ---- */

/* Echoes the whole request. */
static void echo(void *context, struct tide_http_exchange *x)
{
    struct tide_buf out = {0};
    struct tide_slice value = {NULL, 0};

    tide_buf_printf(&out, "%s %.*s %.*s arg=%.*s tenant=%.*s", (const char *)context,
                    TIDE_SLICE_ARGS(tide_http_method(x)), TIDE_SLICE_ARGS(tide_http_path(x)),
                    TIDE_SLICE_ARGS(tide_http_path_arg(x)),
                    TIDE_SLICE_ARGS(tide_http_header(x, "x-scope-orgid")));
    for (size_t at = 0; tide_http_param_next(x, "match[]", &at, &value);)
        tide_buf_printf(&out, " match=%.*s", TIDE_SLICE_ARGS(value));
    if (tide_http_param(x, "query", &value))
        tide_buf_printf(&out, " query=%.*s", TIDE_SLICE_ARGS(value));
    tide_buf_str(&out, " body=");
    tide_buf_slice(&out, tide_http_body(x));
    tide_http_add_header(x, "X-Echo", "yes");
    tide_http_add_header(x, "X-Peer", (const char *)tide_http_peer(x).ptr);
    tide_http_add_header(x, "X-Forged", "a\r\nSet-Cookie: b");
    tide_http_respond(x, 200, "text/plain", &out);
}

void server_no_content(void *context, struct tide_http_exchange *x)
{
    struct tide_buf none = {0};

    (void)context;
    tide_http_respond(x, 204, NULL, &none);
}

struct gate gate;

static void count_gone(void *context)
{
    atomic_fetch_add(&((struct gate *)context)->disconnected, 1);
}

/* Holds its exchanges until `open` is set. */
static void held(void *context, struct tide_http_exchange *x)
{
    struct tide_buf out = {0};

    (void)context;
    tide_http_on_disconnect(x, count_gone, &gate);
    atomic_fetch_add(&gate.entered, 1);
    while (!atomic_load(&gate.open) && !tide_http_disconnected(x))
        sleep_ms(2);
    tide_buf_str(&out, tide_http_disconnected(x) ? "gone" : "held");
    tide_http_respond(x, 200, "text/plain", &out);
}

static size_t number_param(const struct tide_http_exchange *x, const char *name)
{
    struct tide_slice text;
    char digits[24] = "0";

    if (tide_http_param(x, name, &text))
        snprintf(digits, sizeof(digits), "%.*s", TIDE_SLICE_ARGS(text));
    return strtoul(digits, NULL, 10);
}

uint8_t pattern_at(size_t i)
{
    return (uint8_t)('a' + (i * 7 + i / 1000) % 26);
}

atomic_int stream_canceled, stream_late, stream_done;
_Atomic bool stream_stop;

static void stream(void *context, struct tide_http_exchange *x)
{
    size_t left = number_param(x, "bytes");
    size_t piece = number_param(x, "piece");
    size_t at = 0;
    uint8_t *bytes = malloc(piece);
    enum tide_err err = TIDE_OK;

    (void)context;
    tide_http_on_disconnect(x, count_gone, &gate);
    tide_http_add_header(x, "X-Stream", "1");
    tide_http_begin(x, 200, "text/plain");
    atomic_fetch_add(&gate.entered, 1);
    if (number_param(x, "timeout") > 0)
        tide_http_set_write_deadline(x, tide_clock_mono_ms() + (int64_t)number_param(x, "timeout"),
                                     &stream_stop);
    while (at < left && err == TIDE_OK) {
        size_t now = left - at < piece ? left - at : piece;

        for (size_t i = 0; i < now; i++)
            bytes[i] = pattern_at(at + i);
        err = tide_http_write(x, (struct tide_slice){bytes, now});
        at += now;
        if (number_param(x, "pause") > 0)
            sleep_ms((int)number_param(x, "pause"));
    }
    if (err == TIDE_ERR_CANCELED)
        atomic_fetch_add(&stream_canceled, 1);
    if (err == TIDE_ERR_TIMEOUT)
        atomic_fetch_add(&stream_late, 1);
    free(bytes);
    tide_http_end(x, number_param(x, "cut") == 0);
    atomic_fetch_add(&stream_done, 1);
}

/* Responds from a thread of its own, after the handler has returned. */
static void *answer_later(void *argument)
{
    struct tide_buf out = {0};

    sleep_ms(20);
    tide_buf_str(&out, "later");
    tide_http_respond(argument, 200, "text/plain", &out);
    return NULL;
}

static void later(void *context, struct tide_http_exchange *x)
{
    pthread_t thread;

    (void)context;
    if (pthread_create(&thread, NULL, answer_later, x) == 0)
        pthread_detach(thread);
}

/* ---- The server under test ---- */

static void error_body(int status, const char *message, struct tide_buf *out,
                       const char **content_type)
{
    *content_type = "application/json";
    tide_buf_printf(out, "{\"status\":%d,\"error\":\"%s\"}", status, message);
}

static struct tide_http_route routes[] = {
    {"GET,POST", "/echo", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 1000, echo,
     (void *)(uintptr_t) "echo", TIDE_HTTP_REFUSES},
    {"PUT", "/form", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 1000, echo, (void *)(uintptr_t) "form",
     TIDE_HTTP_REFUSES},
    {"GET", "/label/*/values", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, echo,
     (void *)(uintptr_t) "values", TIDE_HTTP_REFUSES},
    {"POST", "/write", TIDE_HTTP_WRITE, TIDE_HTTP_POOL_WRITE, 4 << 20, server_no_content, NULL,
     TIDE_HTTP_REFUSES},
    {"DELETE", "/write", TIDE_HTTP_READ, TIDE_HTTP_POOL_ADMIN, 0, server_no_content, NULL,
     TIDE_HTTP_REFUSES},
    {"POST", "/big", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 4 << 20, echo, (void *)(uintptr_t) "big",
     TIDE_HTTP_REFUSES},
    {"GET", "/held", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, held, NULL, TIDE_HTTP_REFUSES},
    {"GET,POST", "/stream", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 1000, stream, NULL,
     TIDE_HTTP_REFUSES},
    {"GET", "/later", TIDE_HTTP_READ, TIDE_HTTP_POOL_ADMIN, 0, later, NULL, TIDE_HTTP_REFUSES},
};

struct tide_http_options server_options(void)
{
    return (struct tide_http_options){
        .listen = "127.0.0.1:0",
        .prefix = "/prometheus",
        .loop_threads = 2,
        .pool_threads = {2, 2, 1, 1},
        .pool_queue_max = {16, 2, 16, 16},
        .connections_max = 2000,
        .idle_timeout_s = 30,
        .request_timeout_s = 30,
        .bodies_bytes_max = 24 << 20,
        .routes = routes,
        .route_count = sizeof(routes) / sizeof(routes[0]),
        .error_body = error_body,
    };
}

void server_begin(const struct tide_http_options *options)
{
    struct tide_diag diag = {""};

    gate.entered = gate.disconnected = gate.open = 0;
    stream_canceled = stream_late = stream_done = 0;
    stream_stop = false;
    if (tide_http_server_start(options, &server, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    port = tide_http_server_port(server);
    assert_int_not_equal(port, 0);
}

int server_setup(void **state)
{
    struct tide_http_options options = server_options();

    (void)state;
    server_begin(&options);
    return 0;
}

int server_teardown(void **state)
{
    (void)state;
    atomic_store(&gate.open, 1);
    if (server != NULL)
        tide_http_server_stop(server, 5000);
    server = NULL;
    client_answer_deinit(&answer);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

void expect_body(const char *expected)
{
    assert_string_equal((const char *)answer.body.ptr, expected);
}

void expect_alive(void)
{
    int fd = client_connect(port);

    client_call(fd, "GET", "/echo", "", (struct tide_slice){NULL, 0}, &answer);
    for (int i = 0; i < 200 && answer.status == 503; i++) {
        sleep_ms(5);
        client_call(fd, "GET", "/echo", "", (struct tide_slice){NULL, 0}, &answer);
    }
    assert_int_equal(answer.status, 200);
    close(fd);
}

int send_half(const char *path, const char *headers, size_t bytes)
{
    static char body[4 << 20];
    const int fd = client_connect(port);
    char head[200];

    snprintf(head, sizeof(head),
             "POST %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %zu\r\n\r\n", path, headers,
             bytes);
    client_send_str(fd, head);
    client_send(fd, body, bytes - 1);
    return fd;
}

int end_half(int fd)
{
    client_send(fd, "x", 1);
    client_receive(fd, "POST", &answer);
    if (answer.status == 503)
        assert_string_equal(client_header(&answer, "Retry-After"), "1");
    close(fd);
    return answer.status;
}
