#include "support_rpc.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/rpc/link.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

/* Sends numbers up to `upto` to a server that echoes them. */
struct sender {
    struct rig_gate gate; /* Guards what follows. */
    struct tide_rpc_link link;
    struct tide_rpc_channels *channels;
    char address[32];
    int upto, sent, came, opened, closed;
    struct tide_buf echoes;
    const char *say; /* Instead of the next number; NULL: nothing. */
    enum tide_err err;
};

static struct tide_rpc_channel *open_one(void *context, struct tide_buf *hello)
{
    struct sender *s = context;

    s->opened++;
    tide_buf_str(hello, "hello ");
    return tide_rpc_channels_get(s->channels, s->address, 0);
}

static void next(void *context, struct tide_buf *out)
{
    struct sender *s = context;

    if (s->say != NULL)
        tide_buf_str(out, s->say);
    else if (s->sent < s->upto)
        tide_buf_printf(out, "%d ", ++s->sent);
    s->say = NULL;
}

static enum tide_err message(void *context, struct tide_buf *bytes)
{
    struct sender *s = context;

    pthread_mutex_lock(&s->gate.lock);
    tide_buf_slice(&s->echoes, tide_buf_view(bytes));
    s->came++;
    pthread_cond_signal(&s->gate.cond);
    pthread_mutex_unlock(&s->gate.lock);
    return TIDE_OK;
}

static void closed(void *context, enum tide_err err, const char *detail)
{
    struct sender *s = context;

    assert_non_null(detail);
    s->err = err;
    s->closed++;
    pthread_cond_signal(&s->gate.cond);
}

static const struct tide_rpc_link_owner owner = {.method = "/test.Rig/Echoes",
                                                 .open = open_one,
                                                 .next = next,
                                                 .message = message,
                                                 .closed = closed};

static void test_link__sends_in_order_and_reopens(void **state)
{
    struct sender s = {.upto = 20};
    struct rig rig;
    int64_t stop_ms;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 2});
    rig_gate_init(&s.gate);
    snprintf(s.address, sizeof(s.address), "127.0.0.1:%u", rig.port);
    assert_int_equal(tide_rpc_channels_new(rig.env, &s.channels), TIDE_OK);
    assert_ptr_equal(tide_rpc_channels_get(s.channels, s.address, 0),
                     tide_rpc_channels_get(s.channels, s.address, 0));
    pthread_mutex_lock(&s.gate.lock);
    tide_rpc_link_init(&s.link, &owner, &s, &s.gate.lock, 7);
    tide_rpc_link_flush(&s.link); /* There is no stream yet. */
    assert_int_equal(s.sent, 0);
    assert_true(tide_rpc_link_open(&s.link));
    assert_true(tide_rpc_link_open(&s.link));
    while (s.came < 21)
        rig_gate_wait(&s.gate);
    assert_true(tide_slice_starts(tide_buf_view(&s.echoes), TIDE_SLICE("hello 1 2 3 4 5 6 7 8 ")));

    /* The server ends the stream with an error, and is left alone for a while. */
    stop_ms = tide_clock_mono_ms();
    s.say = "stop";
    tide_rpc_link_flush(&s.link);
    while (s.closed < 1)
        rig_gate_wait(&s.gate);
    assert_int_equal(s.err, TIDE_ERR_NOT_LEADER);
    assert_int_equal(s.opened, 1);
    assert_true(s.link.retry_ms >= stop_ms + 100);
    s.link.retry_ms += 3600000; /* The pause may be over before this thread runs again. */
    assert_false(tide_rpc_link_open(&s.link));
    assert_int_equal(s.opened, 1);
    tide_rpc_link_wake(&s.link);
    s.echoes.len = 0;
    s.came = 0;
    s.upto++;
    assert_true(tide_rpc_link_open(&s.link));
    while (s.came < 2)
        rig_gate_wait(&s.gate);
    assert_true(tide_slice_eq(tide_buf_view(&s.echoes), TIDE_SLICE("hello 21 ")));

    tide_rpc_link_deinit(&s.link);
    assert_int_equal(s.closed, 2);
    assert_int_equal(s.err, TIDE_ERR_CANCELED);
    pthread_mutex_unlock(&s.gate.lock);
    tide_rpc_channels_free(s.channels);
    tide_buf_deinit(&s.echoes);
    rig_gate_deinit(&s.gate);
    rig_stop(&rig);
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_link__only_the_wanted_node_responds(void **state)
{
    struct tide_rpc_channels *channels;
    char address[32];
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 1});
    snprintf(address, sizeof(address), "127.0.0.1:%u", rig.port);
    assert_int_equal(tide_rpc_channels_new(rig.env, &channels), TIDE_OK);
    tide_rpc_server_set_node(rig.server, 2);
    for (uint32_t node = 0; node <= 2; node++) {
        struct tide_buf request = {0}, response = {0};

        assert_int_equal(tide_rpc_call_wait(tide_rpc_channels_get(channels, address, node),
                                            "/test.Rig/Echo", &request, 60000, &response, NULL),
                         node == 1 ? TIDE_ERR_UNAVAILABLE : TIDE_OK);
        tide_buf_deinit(&response);
    }
    tide_rpc_channels_free(channels);
    rig_stop(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_link__sends_in_order_and_reopens),
        cmocka_unit_test(test_link__only_the_wanted_node_responds),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
