/* Trace context, and a collector that never responds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "trace_private.h"

#include "tide/base/metrics.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static void test_traceparent__is_read_if_it_is_valid(void **state)
{
    static const char *const invalid[] = {
        "",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
        "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        "00-00000000000000000000000000000000-b7ad6b7169203331-01",
        "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-x",
        "01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01x",
        "00_0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"};
    struct tide_trace_context parent;

    (void)state;
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_false(tide__traceparent_read(tide_slice_str(invalid[i]), &parent));
    assert_true(tide__traceparent_read(
        TIDE_SLICE("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"), &parent));
    assert_true(parent.id[0] == 0x0af7651916cd43ddu && parent.id[1] == 0x8448eb211c80319cu);
    assert_true(parent.span == 0xb7ad6b7169203331u);
    assert_true(tide__traceparent_read(
        TIDE_SLICE("01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-03-more"), &parent));
    assert_true(tide_trace_is_recorded(&parent));
    assert_true(tide__traceparent_read(
        TIDE_SLICE("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"), &parent));
    assert_false(tide_trace_is_recorded(&parent));
}

/* Returns the value of a metric, which is at the beginning of a line. */
static long long metric(const char *name)
{
    struct tide_buf text = {0};
    long long value = -1;
    size_t at;

    tide_metrics_write(&text);
    at = tide_slice_find(tide_buf_view(&text), tide_slice_str(name));
    tide_buf_byte(&text, '\0');
    assert_int_equal(tide_buf_ok(&text), TIDE_OK);
    if (at != SIZE_MAX)
        assert_int_equal(sscanf((const char *)text.ptr + at + strlen(name), " %lld", &value), 1);
    tide_buf_deinit(&text);
    return value;
}

/* 30 MB of spans end while the collector reads nothing. No thread blocks, and all are counted. */
static void test_tracing__drops_spans_if_the_collector_hangs(void **state)
{
    static uint8_t text[1000];
    const struct tide_label pair = {TIDE_SLICE("a"), {text, sizeof(text)}};
    struct sockaddr_in address = {.sin_family = AF_INET};
    socklen_t len = sizeof(address);
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    char endpoint[64];
    struct tide_tracing_options options = {
        .endpoint = endpoint, .instance = "a:1", .sampling_fraction = 1};
    struct tide_trace_span span, child;

    (void)state;
    memset(text, 'x', sizeof(text));
    tide_trace_begin_request(&span, TIDE_SLICE(""));
    assert_false(tide_trace_is_recorded(&span.trace)); /* It is off. */
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    snprintf(endpoint, sizeof(endpoint), "http://127.0.0.1:%u", ntohs(address.sin_port));
    assert_int_equal(tide_tracing_start(&options), TIDE_OK);
    tide_trace_begin_request(&span, TIDE_SLICE(""));
    assert_true(tide_trace_is_recorded(&span.trace));
    for (int i = 0; i < 24000; i++) {
        tide_trace_begin(&child, &span.trace);
        assert_true(child.trace.id[0] == span.trace.id[0] && child.parent == span.trace.span);
        tide_trace_end(&child, "work", TIDE_TRACE_INTERNAL, false, (struct tide_labels){&pair, 1});
    }
    assert_true(metric("tide_tracing_spans_total{outcome=\"dropped\"}") > 0);
    tide_tracing_stop();
    assert_int_equal(metric("tide_tracing_spans_total{outcome=\"dropped\"}"), 24000);
    assert_int_equal(metric("tide_tracing_spans_total{outcome=\"sent\"}"), 0);
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_traceparent__is_read_if_it_is_valid),
        cmocka_unit_test(test_tracing__drops_spans_if_the_collector_hangs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
