/* Streams that share a TCP connection. */
#include "support_rpc.h"
#include "tcp/multiplexer_private.h"

#include "tide/base/clock.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define ECHOES "/test.Rig/Echoes"
#define SINK "/test.Rig/Sink"
#define MIB ((size_t)1 << 20)

static const uint8_t zeros[MIB];

static void start(struct rig *rig, const char *method)
{
    rig_start(rig, &(struct tide_rpc_options){0});
    rig_await_carrier(rig, method);
}

static void assert_echoes(struct rig_client *client)
{
    const uint64_t count = client->messages;

    assert_int_equal(rig_client_send(client, TIDE_SLICE("hello"), MIB), TIDE_OK);
    rig_client_wait_messages(client, count + 1);
}

static void assert_ends_with(struct rig_client *client, enum tide_err err)
{
    rig_client_wait_closed(client);
    assert_int_equal(client->err, err);
    rig_client_deinit(client);
}

static void finish(struct rig_client *client)
{
    pthread_mutex_lock(&client->gate.lock);
    tide_rpc_stream_finish(client->stream, TIDE_OK, NULL);
    pthread_mutex_unlock(&client->gate.lock);
}

static void cancel(struct rig_client *client)
{
    pthread_mutex_lock(&client->gate.lock);
    tide_rpc_stream_cancel(client->stream);
    pthread_mutex_unlock(&client->gate.lock);
}

static void test_multiplexer__keeps_streams_apart(void **state)
{
    struct rig_client clients[40];
    struct rig rig;

    (void)state;
    start(&rig, ECHOES);
    for (size_t i = 0; i < 40; i++)
        rig_client_open(&clients[i], &rig, ECHOES, 0);
    for (size_t n = 0; n < 3; n++) {
        for (size_t i = 0; i < 40; i++) {
            const uint8_t byte = (uint8_t)(3 * i + n);

            assert_int_equal(rig_client_send(&clients[i], (struct tide_slice){&byte, 1}, MIB),
                             TIDE_OK);
        }
    }
    for (size_t i = 0; i < 40; i++) {
        const uint8_t expected[] = {(uint8_t)(3 * i), (uint8_t)(3 * i + 1), (uint8_t)(3 * i + 2)};

        if (i % 2 == 0)
            finish(&clients[i]);
        else
            assert_int_equal(rig_client_send(&clients[i], TIDE_SLICE("stop"), MIB), TIDE_OK);
        rig_client_wait_closed(&clients[i]);
        assert_int_equal(clients[i].all.len, 3);
        assert_memory_equal(clients[i].all.ptr, expected, 3);
        assert_string_equal(clients[i].detail, i % 2 == 0 ? "" : "told to stop");
        assert_ends_with(&clients[i], i % 2 == 0 ? TIDE_OK : TIDE_ERR_NOT_LEADER);
    }
    rig_wait_all_closed(&rig);
    rig_stop(&rig);
}

static void test_multiplexer__a_stream_fails_alone(void **state)
{
    struct rig_client lasting, client;
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.message_bytes_max = MIB});
    rig_await_carrier(&rig, ECHOES);
    rig_client_open(&lasting, &rig, ECHOES, 0);
    rig_client_open(&client, &rig, ECHOES, 0);
    assert_echoes(&client);
    cancel(&client);
    assert_ends_with(&client, TIDE_ERR_CANCELED);
    rig_client_open(&client, &rig, ECHOES, 1);
    assert_ends_with(&client, TIDE_ERR_TIMEOUT);
    rig_client_open(&client, &rig, ECHOES, 0);
    assert_int_equal(rig_client_send(&client, (struct tide_slice){zeros, MIB}, 0),
                     TIDE_ERR_UNAVAILABLE);
    assert_ends_with(&client, TIDE_ERR_TOO_LARGE);
    assert_echoes(&lasting);
    finish(&lasting);
    assert_ends_with(&lasting, TIDE_OK);
    rig_wait_all_closed(&rig); /* The server has heard of each end. */
    rig_stop(&rig);
}

static void test_multiplexer__keeps_to_the_bound_of_the_method(void **state)
{
    struct rig_client clients[3];
    struct rig rig;

    (void)state;
    start(&rig, SINK);
    for (size_t i = 0; i < 3; i++)
        rig_client_open(&clients[i], &rig, SINK, 0);
    assert_ends_with(&clients[2], TIDE_ERR_UNAVAILABLE);
    for (size_t i = 0; i < 2; i++) {
        finish(&clients[i]);
        assert_ends_with(&clients[i], TIDE_OK);
    }
    rig_stop(&rig);
}

static void test_multiplexer__finished_streams_make_room_for_new_ones(void **state)
{
    struct rig_client clients[10];
    struct rig rig;

    (void)state;
    start(&rig, SINK);
    pthread_mutex_lock(&rig.gate.lock); /* The server waits, and then finds all frames at once. */
    for (size_t i = 0; i < 10; i++) {
        rig_client_open(&clients[i], &rig, SINK, 0);
        finish(&clients[i]);
    }
    pthread_mutex_unlock(&rig.gate.lock);
    for (size_t i = 0; i < 10; i++)
        assert_ends_with(&clients[i], TIDE_OK);
    rig_stop(&rig);
}

static void test_multiplexer__a_receiver_that_does_not_read_slows_the_sender(void **state)
{
    struct rig_client client, unsent;
    struct rig rig;
    uint64_t sent = 0;
    enum tide_err err;
    int opened;

    (void)state;
    start(&rig, SINK);
    pthread_mutex_lock(&rig.gate.lock); /* The server's thread waits for it. */
    opened = rig.streams_opened;
    rig_client_open(&client, &rig, SINK, 0);
    while ((err = rig_client_send(&client, (struct tide_slice){zeros, MIB}, 4 * MIB)) == TIDE_OK)
        assert_true(++sent < 200);
    assert_int_equal(err, TIDE_ERR_LIMIT);
    assert_in_range(tide_rpc_stream_queued(client.stream), 3 * MIB, 4 * MIB);
    rig_client_open(&unsent, &rig, SINK, 0);
    cancel(&unsent);
    while (rig.sink_messages < sent)
        rig_gate_wait(&rig.gate);
    assert_int_equal(rig.streams_opened, opened + 1);
    pthread_mutex_unlock(&rig.gate.lock);
    pthread_mutex_lock(&client.gate.lock);
    while (client.drained == 0)
        rig_gate_wait(&client.gate);
    pthread_mutex_unlock(&client.gate.lock);
    assert_ends_with(&unsent, TIDE_ERR_CANCELED);
    finish(&client);
    assert_ends_with(&client, TIDE_OK);
    rig_stop(&rig);
}

static void test_multiplexer__a_short_response_overtakes_a_long_one(void **state)
{
    static const char method[] = "/test.Rig/Count";
    static const uint8_t endless[8] = {0, 0, 0, 0, 1}, one[8] = {1};
    struct rig_client slow, quick;
    struct rig rig;

    (void)state;
    start(&rig, method);
    rig_client_open(&slow, &rig, method, 0);
    slow.forgets = true;
    assert_int_equal(rig_client_send(&slow, (struct tide_slice){endless, 8}, MIB), TIDE_OK);
    rig_client_wait_messages(&slow, 500);
    rig_client_open(&quick, &rig, method, 0);
    assert_int_equal(rig_client_send(&quick, (struct tide_slice){one, 8}, MIB), TIDE_OK);
    assert_ends_with(&quick, TIDE_OK);
    cancel(&slow);
    assert_ends_with(&slow, TIDE_ERR_CANCELED);
    rig_wait_all_closed(&rig);
    rig_stop(&rig);
}

static void test_multiplexer__a_refusal_leaves_other_tcp_streams_alone(void **state)
{
    struct tide__tcp_streams *streams;
    struct rig_client client;
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    rig.multiplexed = true;
    rig_client_open(&client, &rig, "/test.Rig/OnlyCalls", 0);
    assert_echoes(&client);
    streams = &tide__tcp_route(rig.channel)->streams;
    pthread_mutex_lock(&streams->lock);
    while (streams->first != NULL)
        pthread_cond_wait(&streams->idle, &streams->lock);
    pthread_mutex_unlock(&streams->lock);
    assert_true(tide__tcp_should_try(rig.channel));
    finish(&client);
    assert_ends_with(&client, TIDE_OK);
    rig_stop(&rig);
}

static void test_multiplexer__connects_again_after_a_restart(void **state)
{
    struct rig_client client;
    struct rig rig;

    (void)state;
    start(&rig, ECHOES);
    rig_client_open(&client, &rig, ECHOES, 0);
    assert_echoes(&client);
    tide_rpc_server_stop(rig.server, 0);
    assert_ends_with(&client, TIDE_ERR_UNAVAILABLE);
    rig_listen(&rig, rig.port);
    rig_await_carrier(&rig, ECHOES);
    rig_client_open(&client, &rig, ECHOES, 0);
    assert_echoes(&client);
    rig_stop(&rig);
    assert_ends_with(&client, TIDE_ERR_CANCELED);
}

static void test_multiplexer__a_server_that_becomes_a_node_wants_a_new_ticket(void **state)
{
    struct rig_client before, after;
    struct rig rig;

    (void)state;
    start(&rig, ECHOES);
    rig_client_open(&before, &rig, ECHOES, 0);
    assert_echoes(&before);
    tide_rpc_server_set_node(rig.server, 7);
    rig_client_open(&after, &rig, ECHOES, 0);
    assert_ends_with(&after, TIDE_ERR_UNAVAILABLE);
    assert_echoes(&before);
    finish(&before);
    assert_ends_with(&before, TIDE_OK);
    rig_stop(&rig);
}

static void test_multiplexer__an_idle_carrier_does_not_delay_a_stop(void **state)
{
    struct rig rig;
    int64_t begun_ms;

    (void)state;
    start(&rig, ECHOES);
    begun_ms = tide_clock_mono_ms();
    tide_rpc_server_stop(rig.server, 60000);
    assert_true(tide_clock_mono_ms() - begun_ms < 25000);
    rig.server = NULL;
    rig_stop(&rig);
}

static void test_multiplexer__a_carrier_is_no_call_of_grpc(void **state)
{
    struct rig_client client;
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    rig_client_open(&client, &rig, ECHOES TIDE__MUX_SUFFIX, 0);
    assert_ends_with(&client, TIDE_ERR_LIMIT);
    rig_stop(&rig);
}

/* Sends frames with these flags for the streams 0 and 1 on a carrier of its own. */
static void send_frames(struct rig_client *carrier, const uint8_t *flags, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const uint8_t frame[1 + TIDE__MUX_TRAILER_BYTES] = {'x',
                                                            flags[i] >> 7, [9] = flags[i] & 0x7f};

        (void)rig_client_send(carrier, (struct tide_slice){frame, sizeof(frame)}, MIB);
    }
}

static void test_multiplexer__a_server_survives_frames_in_any_order(void **state)
{
    static const uint8_t kinds[] = {1, 2, 3, 4, 6, 7, 8, 9, 10, 15, 0x81, 0x82, 0x84, 0x88};
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    rig.tcp = true;
    for (size_t i = 0; i < sizeof(kinds) * sizeof(kinds); i++) {
        const uint8_t unknown = 16;
        const uint8_t flags[] = {TIDE__MUX_OPEN, kinds[i / sizeof(kinds)],
                                 kinds[i % sizeof(kinds)]};
        struct rig_client carrier;

        rig_client_open(&carrier, &rig, ECHOES TIDE__MUX_SUFFIX, 0);
        send_frames(&carrier, flags, sizeof(flags));
        if (i % 2 == 0)
            send_frames(&carrier, &unknown, 1);
        else
            (void)rig_client_send(&carrier, TIDE_SLICE("short"), MIB);
        rig_client_wait_closed(&carrier);
        rig_client_deinit(&carrier);
    }
    rig_wait_all_closed(&rig);
    assert_true(rig.streams_opened >= (int)(sizeof(kinds) * sizeof(kinds)));
    rig_stop(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_multiplexer__keeps_streams_apart),
        cmocka_unit_test(test_multiplexer__a_stream_fails_alone),
        cmocka_unit_test(test_multiplexer__keeps_to_the_bound_of_the_method),
        cmocka_unit_test(test_multiplexer__finished_streams_make_room_for_new_ones),
        cmocka_unit_test(test_multiplexer__a_receiver_that_does_not_read_slows_the_sender),
        cmocka_unit_test(test_multiplexer__a_short_response_overtakes_a_long_one),
        cmocka_unit_test(test_multiplexer__a_refusal_leaves_other_tcp_streams_alone),
        cmocka_unit_test(test_multiplexer__connects_again_after_a_restart),
        cmocka_unit_test(test_multiplexer__a_server_that_becomes_a_node_wants_a_new_ticket),
        cmocka_unit_test(test_multiplexer__an_idle_carrier_does_not_delay_a_stop),
        cmocka_unit_test(test_multiplexer__a_carrier_is_no_call_of_grpc),
        cmocka_unit_test(test_multiplexer__a_server_survives_frames_in_any_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
