#include "support_rpc.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#define CHUNK ((size_t)64 << 10)

static struct rig rig;
static uint8_t chunk[CHUNK];

static int start(void **state)
{
    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 2});
    return 0;
}

/* The same with streams that do not go over gRPC. */
static int start_tcp(void **state)
{
    (void)start(state);
    rig.tcp = true;
    return 0;
}

static int stop(void **state)
{
    (void)state;
    rig_stop(&rig);
    return 0;
}

static void finish(struct rig_client *client)
{
    pthread_mutex_lock(&client->gate.lock);
    if (client->stream != NULL)
        tide_rpc_stream_finish(client->stream, TIDE_OK, NULL);
    pthread_mutex_unlock(&client->gate.lock);
}

/* Waits until the server has closed all streams, and returns how many there were. */
static int streams_closed(void)
{
    int count;

    pthread_mutex_lock(&rig.gate.lock);
    while (rig.streams_closed < rig.streams_opened)
        rig_gate_wait(&rig.gate);
    count = rig.streams_closed;
    pthread_mutex_unlock(&rig.gate.lock);
    return count;
}

/* Waits for one more; how the last one ended. */
static enum tide_err wait_streams_closed(int count)
{
    enum tide_err last;

    pthread_mutex_lock(&rig.gate.lock);
    while (rig.streams_closed < count)
        rig_gate_wait(&rig.gate);
    last = rig.sink_err;
    pthread_mutex_unlock(&rig.gate.lock);
    return last;
}

static void test_stream__echoes_in_order_and_ends_in_order(void **state)
{
    struct rig_client client;
    struct tide_buf expected = {0};
    int closed = streams_closed();

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Echoes", 20000);
    for (int i = 0; i < 500; i++) {
        char text[16];

        snprintf(text, sizeof(text), "<%d>", i);
        tide_buf_str(&expected, text);
        assert_int_equal(rig_client_send(&client, tide_slice_str(text), SIZE_MAX), TIDE_OK);
    }
    finish(&client);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("late"), SIZE_MAX), TIDE_ERR_UNAVAILABLE);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    assert_int_equal(client.messages, 500);
    assert_true(tide_slice_eq(tide_buf_view(&client.all), tide_buf_view(&expected)));
    assert_int_equal(wait_streams_closed(closed + 1), TIDE_OK);
    tide_buf_deinit(&expected);
    rig_client_deinit(&client);
}

static void test_stream__ends_with_what_the_server_says(void **state)
{
    struct rig_client client;
    int closed = streams_closed();

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Echoes", 0);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("one"), SIZE_MAX), TIDE_OK);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("stop"), SIZE_MAX), TIDE_OK);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_NOT_LEADER);
    assert_string_equal(client.detail, "told to stop");
    assert_int_equal(client.messages, 1); /* What was sent before has come. */
    assert_int_equal(wait_streams_closed(closed + 1), TIDE_ERR_NOT_LEADER);
    rig_client_deinit(&client);
}

static void test_stream__is_refused_and_unknown_as_calls_are(void **state)
{
    struct rig_client client;

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Refuse", 0);
    (void)rig_client_send(&client, TIDE_SLICE("one"), SIZE_MAX); /* It may be refused already. */
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_LIMIT);
    rig_client_deinit(&client);
    rig_client_open(&client, &rig, "/test.Rig/Nothing", 0);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_UNSUPPORTED);
    rig_client_deinit(&client);
}

/* The server sends 64 MiB through a queue of 256 KiB, and continues when drained() is called. */
static void test_stream__is_sent_as_fast_as_it_drains(void **state)
{
    struct rig_client client;
    struct tide_buf count = {0};

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Count", 0);
    tide_buf_u64(&count, 1024);
    assert_int_equal(rig_client_send(&client, tide_buf_view(&count), SIZE_MAX), TIDE_OK);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    assert_int_equal(client.messages, 1024);
    for (uint64_t i = 0; i < 1024; i++) {
        struct tide_reader reader =
            tide_reader((struct tide_slice){client.all.ptr + i * CHUNK, CHUNK});

        assert_int_equal(tide_get_u64(&reader), i);
    }
    tide_buf_deinit(&count);
    rig_client_deinit(&client);
}

static void wait_sink(bool is_open)
{
    pthread_mutex_lock(&rig.gate.lock);
    while ((rig.sink != NULL) != is_open)
        rig_gate_wait(&rig.gate);
    pthread_mutex_unlock(&rig.gate.lock);
}

static void test_stream__is_held_up_by_a_peer_that_pauses(void **state)
{
    struct rig_client client;
    uint64_t sent = 0;

    (void)state;
    rig_pause_sinks(&rig, true);
    rig_client_open(&client, &rig, "/test.Rig/Sink", 0);
    wait_sink(true);
    rig_pause_sinks(&rig, false);
    /* Until nothing has been taken for half a second: what the windows hold, a few MiB. */
    for (int refusals = 0; refusals < 100;) {
        if (rig_client_send(&client, (struct tide_slice){chunk, CHUNK}, 2 * CHUNK) == TIDE_OK) {
            sent++;
            refusals = 0;
        } else {
            refusals++;
            rig_sleep_ms(5);
        }
        assert_true(sent < 1024);
    }
    pthread_mutex_lock(&rig.gate.lock);
    assert_int_equal(rig.sink_messages, 0);
    tide_rpc_stream_resume(rig.sink);
    pthread_mutex_unlock(&rig.gate.lock);
    pthread_mutex_lock(&client.gate.lock);
    while (client.drained == 0) /* Before the end, after which no callback is called. */
        rig_gate_wait(&client.gate);
    pthread_mutex_unlock(&client.gate.lock);
    finish(&client);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    pthread_mutex_lock(&rig.gate.lock);
    assert_int_equal(rig.sink_messages, sent);
    assert_int_equal(rig.sink_bytes, sent * CHUNK);
    pthread_mutex_unlock(&rig.gate.lock);
    rig_client_deinit(&client);
}

/* What came while it was paused is delivered before the end is reported. */
static void test_stream__keeps_the_end_behind_what_was_sent(void **state)
{
    struct rig_client client;
    struct tide_buf count = {0};

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Count", 0);
    pthread_mutex_lock(&client.gate.lock);
    tide_rpc_stream_pause(client.stream);
    pthread_mutex_unlock(&client.gate.lock);
    tide_buf_u64(&count, 3);
    assert_int_equal(rig_client_send(&client, tide_buf_view(&count), SIZE_MAX), TIDE_OK);
    rig_sleep_ms(300);
    pthread_mutex_lock(&client.gate.lock);
    assert_false(client.closed);
    assert_true(client.messages <= 1);
    tide_rpc_stream_resume(client.stream);
    pthread_mutex_unlock(&client.gate.lock);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    assert_int_equal(client.messages, 3);
    tide_buf_deinit(&count);
    rig_client_deinit(&client);
}

static void test_stream__is_canceled_by_the_client(void **state)
{
    struct rig_client client;
    int closed = streams_closed();
    int64_t before;

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Sink", 0);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("one"), SIZE_MAX), TIDE_OK);
    wait_sink(true);
    before = tide_clock_mono_ms();
    pthread_mutex_lock(&client.gate.lock);
    tide_rpc_stream_cancel(client.stream);
    pthread_mutex_unlock(&client.gate.lock);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_CANCELED);
    assert_int_equal(wait_streams_closed(closed + 1), TIDE_ERR_CANCELED);
    assert_true(tide_clock_mono_ms() - before < 30000);
    rig_client_deinit(&client);
}

static void test_stream__is_canceled_by_the_server(void **state)
{
    struct rig_client client;

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Sink", 0);
    wait_sink(true);
    pthread_mutex_lock(&rig.gate.lock);
    tide_rpc_stream_cancel(rig.sink);
    pthread_mutex_unlock(&rig.gate.lock);
    rig_client_wait_closed(&client);
    assert_true(client.err == TIDE_ERR_CANCELED || client.err == TIDE_ERR_UNAVAILABLE);
    rig_client_deinit(&client);
    wait_sink(false);
}

static void test_stream__ends_at_its_deadline_on_both_sides(void **state)
{
    struct rig_client client;
    int closed = streams_closed();
    enum tide_err err;

    (void)state;
    /* A stream whose deadline comes before the connection never reaches the server. */
    for (int64_t timeout_ms = 300; streams_closed() == closed; timeout_ms *= 2) {
        assert_in_range(timeout_ms, 0, 60000);
        rig_client_open(&client, &rig, "/test.Rig/Sink", timeout_ms);
        rig_client_wait_closed(&client);
        assert_int_equal(client.err, TIDE_ERR_TIMEOUT);
        rig_client_deinit(&client);
    }
    err = wait_streams_closed(closed + 1);
    assert_true(err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_CANCELED);
}

static void test_stream__is_refused_over_the_bound(void **state)
{
    struct rig_client clients[3];
    int refused = 0;

    (void)state;
    for (int i = 0; i < 2; i++)
        rig_client_open(&clients[i], &rig, "/test.Rig/Sink", 0);
    pthread_mutex_lock(&rig.gate.lock);
    while (rig.sink_open < 2)
        rig_gate_wait(&rig.gate);
    pthread_mutex_unlock(&rig.gate.lock);
    rig_client_open(&clients[2], &rig, "/test.Rig/Sink", 0);
    rig_client_wait_closed(&clients[2]);
    assert_int_equal(clients[2].err, TIDE_ERR_UNAVAILABLE); /* The method is multiplexed. */
    for (int i = 0; i < 3; i++) {
        finish(&clients[i]);
        rig_client_wait_closed(&clients[i]);
        refused += clients[i].err != TIDE_OK;
        rig_client_deinit(&clients[i]);
    }
    assert_int_equal(refused, 1);
}

static void test_stream__messages_that_are_refused_stay_with_the_sender(void **state)
{
    struct rig_client client;
    struct tide_buf message = {0};
    enum tide_err err = TIDE_OK;

    (void)state;
    rig_pause_sinks(&rig, true);
    rig_client_open(&client, &rig, "/test.Rig/Sink", 0);
    wait_sink(true);
    rig_pause_sinks(&rig, false);
    pthread_mutex_lock(&client.gate.lock);
    while (err == TIDE_OK) { /* Larger than the bound: only ever taken when nothing travels. */
        tide_buf_deinit(&message);
        memset(tide_buf_reserve(&message, 3 * CHUNK), 'x', 3 * CHUNK);
        message.len = 3 * CHUNK;
        err = tide_rpc_stream_send(client.stream, &message, CHUNK);
    }
    assert_int_equal(err, TIDE_ERR_LIMIT);
    assert_int_equal(message.len, 3 * CHUNK);
    assert_int_equal(tide_rpc_stream_queued(client.stream), 0);
    tide_rpc_stream_cancel(client.stream);
    assert_int_equal(tide_rpc_stream_send(client.stream, &message, SIZE_MAX), TIDE_ERR_UNAVAILABLE);
    pthread_mutex_unlock(&client.gate.lock);
    tide_buf_deinit(&message);
    rig_client_wait_closed(&client);
    rig_client_deinit(&client);
    wait_sink(false);
}

static void test_stream__ends_when_the_server_stops(void **state)
{
    struct rig_client client;
    struct rig_client late;
    uint16_t port = rig.port;
    int64_t before = tide_clock_mono_ms();

    (void)state;
    rig_client_open(&client, &rig, "/test.Rig/Sink", 0);
    wait_sink(true);
    tide_rpc_server_stop(rig.server, 50);
    rig_client_wait_closed(&client);
    assert_true(client.err == TIDE_ERR_CANCELED || client.err == TIDE_ERR_UNAVAILABLE);
    rig_client_open(&late, &rig, "/test.Rig/Sink", 0);
    rig_client_wait_closed(&late);
    assert_int_equal(late.err, TIDE_ERR_UNAVAILABLE);
    assert_true(tide_clock_mono_ms() - before < 30000);
    rig_client_deinit(&client);
    rig_client_deinit(&late);
    rig_listen(&rig, port);
}

static void test_channel__ends_its_streams_as_canceled(void **state)
{
    struct rig_client clients[2];
    char address[64];

    (void)state;
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig.port);
    for (int i = 0; i < 2; i++) {
        rig_client_open(&clients[i], &rig, "/test.Rig/Echoes", 0);
        (void)rig_client_send(&clients[i], TIDE_SLICE("x"), SIZE_MAX);
    }
    tide_rpc_channel_free(rig.channel);
    for (int i = 0; i < 2; i++) {
        assert_true(clients[i].closed);
        rig_client_deinit(&clients[i]);
    }
    assert_int_equal(tide_rpc_channel_new(rig.env, address, &rig.channel), TIDE_OK);
}

struct worker {
    pthread_t thread;
    int number;
};

static void *stream_around(void *context)
{
    struct worker *worker = context;

    for (int round = 0; round < 10; round++) {
        struct rig_client client;

        rig_client_open(&client, &rig, "/test.Rig/Echoes", 0);
        for (int i = 0; i < 20; i++)
            (void)rig_client_send(&client, (struct tide_slice){chunk, (size_t)(i * 100)}, SIZE_MAX);
        if ((worker->number + round) % 3 == 0) {
            pthread_mutex_lock(&client.gate.lock);
            if (client.stream != NULL)
                tide_rpc_stream_cancel(client.stream);
            pthread_mutex_unlock(&client.gate.lock);
        }
        finish(&client);
        rig_client_wait_closed(&client);
        if (client.err == TIDE_OK && client.messages != 20)
            return "messages are missing";
        if (client.err != TIDE_OK && client.err != TIDE_ERR_CANCELED &&
            client.err != TIDE_ERR_UNAVAILABLE)
            return "another error than expected";
        rig_client_deinit(&client);
    }
    return NULL;
}

static void test_stream__many_at_once_and_some_canceled(void **state)
{
    struct worker workers[8];

    (void)state;
    for (int i = 0; i < 8; i++) {
        workers[i].number = i;
        assert_int_equal(pthread_create(&workers[i].thread, NULL, stream_around, &workers[i]), 0);
    }
    for (int i = 0; i < 8; i++) {
        void *wrong;

        pthread_join(workers[i].thread, &wrong);
        assert_null(wrong);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stream__echoes_in_order_and_ends_in_order),
        cmocka_unit_test(test_stream__ends_with_what_the_server_says),
        cmocka_unit_test(test_stream__is_refused_and_unknown_as_calls_are),
        cmocka_unit_test(test_stream__is_sent_as_fast_as_it_drains),
        cmocka_unit_test(test_stream__is_held_up_by_a_peer_that_pauses),
        cmocka_unit_test(test_stream__keeps_the_end_behind_what_was_sent),
        cmocka_unit_test(test_stream__is_canceled_by_the_client),
        cmocka_unit_test(test_stream__is_canceled_by_the_server),
        cmocka_unit_test(test_stream__is_refused_over_the_bound),
        cmocka_unit_test(test_stream__messages_that_are_refused_stay_with_the_sender),
        cmocka_unit_test(test_channel__ends_its_streams_as_canceled),
        cmocka_unit_test(test_stream__many_at_once_and_some_canceled),
        cmocka_unit_test(test_stream__ends_when_the_server_stops),
    };
    const struct CMUnitTest calls_only[] = {
        cmocka_unit_test(test_stream__ends_at_its_deadline_on_both_sides),
    };

    return cmocka_run_group_tests_name("over gRPC", tests, start, stop) +
           cmocka_run_group_tests_name("over gRPC, with a deadline", calls_only, start, stop) +
           cmocka_run_group_tests_name("direct", tests, start_tcp, stop);
}
