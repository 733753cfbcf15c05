/* Calls and streams through a proxy. The rig is node 1. */
#include "support_rpc.h"

#include "tide/rpc/proxy.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#define CHUNK ((size_t)64 << 10)

static struct rig rig;
static struct tide_rpc_server *proxy;
static struct tide_rpc_channels *channels;
static struct tide_rpc_channel *direct, *to_proxy;

static struct tide_rpc_channel *resolve(void *context, uint32_t node)
{
    (void)context;
    return node == 1 ? direct : NULL;
}

static int start(void **state)
{
    char address[64];

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 2, .tokens = "0123456789abcdef"});
    direct = rig.channel;
    assert_int_equal(tide_rpc_server_new(rig.env, &proxy), TIDE_OK);
    assert_int_equal(tide_rpc_server_proxy(proxy, resolve, NULL), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(proxy, "127.0.0.1:0", NULL), TIDE_OK);
    assert_int_equal(tide_rpc_channels_new(rig.env, &channels), TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)tide_rpc_server_port(proxy));
    to_proxy = tide_rpc_channels_get(channels, address, 2);
    rig.channel = tide_rpc_channels_get_proxied(channels, to_proxy, 1);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    tide_rpc_server_stop(proxy, 0);
    tide_rpc_channels_free(channels);
    rig.channel = direct;
    rig_stop(&rig);
    return 0;
}

static void test_proxy__passes_responses_and_errors_on(void **state)
{
    struct tide_buf response = {0};
    struct tide_diag diag = {""};

    (void)state;
    for (size_t i = 0; i < 200; i++) {
        const struct tide_slice text = tide_slice_str(i % 2 == 0 ? "text" : "");

        assert_int_equal(rig_call(&rig, "/test.Rig/Echo", text, 60000, &response, NULL), TIDE_OK);
        assert_true(tide_slice_eq(tide_buf_view(&response), text));
        tide_buf_deinit(&response);
    }
    assert_int_equal(
        rig_call(&rig, "/test.Rig/Fail", TIDE_SLICE("NOT_LEADER"), 60000, &response, &diag),
        TIDE_ERR_NOT_LEADER);
    assert_non_null(strstr(diag.text, "detail of NOT_LEADER"));
}

static enum tide_err call_through(struct tide_rpc_channel *via, uint32_t node, const char *method)
{
    struct tide_buf request = {0}, response = {0};

    return tide_rpc_call_wait(tide_rpc_channels_get_proxied(channels, via, node), method, &request,
                              60000, &response, NULL);
}

static void test_proxy__refuses_what_it_cannot_forward(void **state)
{
    (void)state;
    assert_int_equal(call_through(to_proxy, 3, "/test.Rig/Echo"), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(call_through(to_proxy, 1, "/tide.Proxy/Forward"), TIDE_ERR_INVALID);
    assert_int_equal(call_through(to_proxy, 1, "no path"), TIDE_ERR_INVALID);
    /* A server that is no proxy must not serve the call itself. */
    assert_int_equal(call_through(direct, 3, "/test.Rig/Echo"), TIDE_ERR_UNSUPPORTED);
}

/* The stream is longer than the windows of both connections. */
static void test_proxy__delivers_a_whole_stream_to_a_slow_reader(void **state)
{
    struct rig_client client;
    struct tide_buf count = {0};

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Count", 0);
    tide_rpc_stream_pause(client.stream);
    tide_buf_u64(&count, 256);
    assert_int_equal(rig_client_send(&client, tide_buf_view(&count), SIZE_MAX), TIDE_OK);
    rig_sleep_ms(300);
    pthread_mutex_lock(&client.gate.lock);
    assert_false(client.closed);
    tide_rpc_stream_resume(client.stream);
    pthread_mutex_unlock(&client.gate.lock);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    assert_int_equal(client.messages, 256);
    for (uint64_t i = 0; i < 256; i++) {
        struct tide_reader reader = tide_reader((struct tide_slice){client.all.ptr + i * CHUNK, 8});

        assert_int_equal(tide_get_u64(&reader), i);
    }
    tide_buf_deinit(&count);
    rig_client_deinit(&client);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_proxy__passes_responses_and_errors_on),
        cmocka_unit_test(test_proxy__refuses_what_it_cannot_forward),
        cmocka_unit_test(test_proxy__delivers_a_whole_stream_to_a_slow_reader),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
