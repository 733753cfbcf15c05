/* Which clients get a TCP stream, and how the others are refused. test_stream.c tests messages
 * on TCP streams. */
#define _DEFAULT_SOURCE /* syscall(), MAP_ANONYMOUS */
#include "support_clock.h"
#include "support_rpc.h"
#include "tcp/tcp_private.h"

#include "tide/base/clock.h"
#include "tide/base/listen.h"
#include "tide/base/mem.h"
#include "tide/rpc/link.h"

#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#define PING_BYTES ((size_t)TIDE__FRAME_HEAD_BYTES) /* A server sends one at once. */

/* Connects, sends the bytes, and returns how many come back before the server closes or `expected`
 * have come. */
static size_t visit(uint16_t port, struct tide_slice bytes, size_t expected)
{
    const int fd = rig_connect(port);
    uint8_t room[256];
    size_t came = 0;
    ssize_t got = 1;

    assert_int_equal(send(fd, bytes.ptr, bytes.len, MSG_NOSIGNAL), bytes.len);
    while (came < expected && got > 0) {
        got = recv(fd, room, sizeof(room), 0);
        came += got > 0 ? (size_t)got : 0;
    }
    close(fd);
    return came;
}

static void test_tcp__a_ticket_works_once(void **state)
{
    struct rig rig;
    uint8_t bytes[TIDE__GREETING_BYTES + 8];
    const struct tide_slice sent = {bytes, sizeof(bytes)};
    uint16_t port;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    port = rig_request_ticket(&rig, "/test.Rig/Echoes", bytes);
    memcpy(bytes + TIDE__GREETING_BYTES, "\3\0\0\0\1abc", 8); /* A message, which comes back. */
    assert_int_equal(visit(port, sent, PING_BYTES + 8), PING_BYTES + 8);
    assert_int_equal(visit(port, sent, 8), 0);
    (void)rig_request_ticket(&rig, "/test.Rig/Echoes", bytes);
    bytes[TIDE__GREETING_BYTES - 1] ^= 1;
    assert_int_equal(visit(port, sent, 8), 0);
    bytes[TIDE__GREETING_BYTES - 1] ^= 1;
    bytes[0] ^= 1;
    assert_int_equal(visit(port, sent, 8), 0);
    rig_stop(&rig);
}

static void test_tcp__a_wrong_frame_ends_the_stream(void **state)
{
    static const uint8_t frames[][5] = {
        {0, 0, 0, 0, 9},             /* An unknown kind. */
        {0xff, 0xff, 0xff, 0xff, 1}, /* Longer than any message. */
    };
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    for (size_t i = 0; i < sizeof(frames) / sizeof(frames[0]); i++) {
        uint8_t bytes[TIDE__GREETING_BYTES + 5];
        const uint16_t port = rig_request_ticket(&rig, "/test.Rig/Echoes", bytes);

        memcpy(bytes + TIDE__GREETING_BYTES, frames[i], 5);
        assert_int_equal(visit(port, (struct tide_slice){bytes, sizeof(bytes)}, PING_BYTES + 1),
                         PING_BYTES);
    }
    rig_stop(&rig);
}

/* Opens a stream, and sends all of a message of `len` bytes but the last one. */
static int send_unfinished(struct rig *rig, uint32_t len)
{
    uint8_t greeting[TIDE__GREETING_BYTES];
    const int fd = rig_connect(rig_request_ticket(rig, "/test.Rig/Echoes", greeting));
    struct tide_buf bytes = {0};

    tide_buf_add(&bytes, greeting, sizeof(greeting));
    tide_buf_u32(&bytes, len);
    tide_buf_byte(&bytes, TIDE__FRAME_MESSAGE);
    memset(tide_buf_reserve(&bytes, len), 0, len);
    (void)!send(fd, bytes.ptr, bytes.len + len - 1, MSG_NOSIGNAL);
    tide_buf_deinit(&bytes);
    return fd;
}

/* Sends the last byte, and closes the stream. Returns whether the message comes back. */
static bool finish(int fd)
{
    uint8_t room[4096]; /* More than its keepalives. */
    bool is_echoed;

    (void)!send(fd, "x", 1, MSG_NOSIGNAL);
    is_echoed = recv(fd, room, sizeof(room), MSG_WAITALL) == (ssize_t)sizeof(room);
    close(fd);
    return is_echoed;
}

/* Each of the messages is allowed by itself. */
static void test_tcp__unfinished_messages_have_a_common_limit(void **state)
{
    enum { STREAMS = 12, MESSAGE_BYTES = 1 << 20 };
    struct rig rig;
    int fds[STREAMS], echoed = 0;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.message_bytes_max = MESSAGE_BYTES});
    for (int i = 0; i < STREAMS; i++)
        fds[i] = send_unfinished(&rig, MESSAGE_BYTES);
    for (int i = 0; i < 40; i++) /* A turn reads 64 KiB of each stream. */
        tide__tcp_loop_wait(rig.env->tcp);
    for (int i = 0; i < STREAMS; i++)
        echoed += finish(fds[i]);
    assert_in_range(echoed, 0, STREAMS - 1);
    assert_true(finish(send_unfinished(&rig, MESSAGE_BYTES))); /* The memory is free again. */
    rig_stop(&rig);
}

/* The token decides about TCP streams as about calls. */
static void test_tcp__who_may_not_call_gets_no_ticket(void **state)
{
    struct rig rig;
    struct tide_rpc_env *env;
    struct tide_rpc_channel *ours;
    struct rig_client client;
    char address[64];

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.tokens = "right"});
    rig.tcp = true;
    rig_client_open(&client, &rig, "/test.Rig/Echoes", 0);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("stop"), SIZE_MAX), TIDE_OK);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_NOT_LEADER);
    rig_client_deinit(&client);

    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig.port);
    assert_int_equal(tide_rpc_env_new(&(struct tide_rpc_options){.tokens = "wrong"}, &env, NULL),
                     TIDE_OK);
    ours = rig.channel;
    assert_int_equal(tide_rpc_channel_new(env, address, &rig.channel), TIDE_OK);
    rig_client_open(&client, &rig, "/test.Rig/Echoes", 0);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_ERR_DENIED);
    rig_client_deinit(&client);
    tide_rpc_channel_free(rig.channel);
    rig.channel = ours;
    tide_rpc_env_free(env);
    rig_stop(&rig);
}

static bool admits_echoes(void *context, const char *method, struct tide_slice names)
{
    (void)context;
    (void)names;
    return strcmp(method, "/test.Rig/Sink") != 0;
}

static void test_tcp__the_method_decides_who_gets_a_ticket(void **state)
{
    struct rig rig;
    struct tide_buf answer = {0};

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){.admits = admits_echoes});
    assert_int_equal(
        rig_call(&rig, "/tide.Direct/Ask", TIDE_SLICE("/test.Rig/Sink"), 10000, &answer, NULL),
        TIDE_ERR_DENIED);
    assert_int_equal(
        rig_call(&rig, "/tide.Direct/Ask", TIDE_SLICE("/test.Rig/Echoes"), 10000, &answer, NULL),
        TIDE_OK);
    tide_buf_deinit(&answer);
    rig_stop(&rig);
}

/* ---- A link ---- */

struct owner {
    struct rig_gate gate;
    struct tide_rpc_channel *channel;
    int opened;
    bool said;
    bool answered;
};

static struct tide_rpc_channel *open_link(void *context, struct tide_buf *hello)
{
    struct owner *owner = context;

    owner->opened++;
    owner->said = owner->answered = false;
    tide_buf_str(hello, "hello");
    return owner->channel;
}

static void next(void *context, struct tide_buf *out)
{
    struct owner *owner = context;

    if (!owner->said)
        tide_buf_str(out, "next");
    owner->said = true;
}

static enum tide_err take(void *context, struct tide_buf *message)
{
    struct owner *owner = context;

    pthread_mutex_lock(&owner->gate.lock);
    owner->answered = tide_slice_eq(tide_buf_view(message), TIDE_SLICE("next"));
    pthread_cond_signal(&owner->gate.cond);
    pthread_mutex_unlock(&owner->gate.lock);
    return TIDE_OK;
}

/* Opens a link until a response has come, and returns how many streams that took. */
static int streams_needed(struct rig *rig, const char *method)
{
    const struct tide_rpc_link_owner kind = {
        .method = method, .tcp = true, .open = open_link, .next = next, .message = take};
    struct owner owner = {.channel = rig->channel};
    struct tide_rpc_link link = {0};

    rig_gate_init(&owner.gate);
    pthread_mutex_lock(&owner.gate.lock);
    tide_rpc_link_init(&link, &kind, &owner, &owner.gate.lock, 0);
    while (!owner.answered) {
        (void)tide_rpc_link_open(&link);
        pthread_mutex_unlock(&owner.gate.lock);
        rig_sleep_ms(1);
        pthread_mutex_lock(&owner.gate.lock);
    }
    tide_rpc_link_deinit(&link);
    pthread_mutex_unlock(&owner.gate.lock);
    rig_gate_deinit(&owner.gate);
    return owner.opened;
}

/* Old servers do not know TCP streams at all, and respond in the same way. */
static void test_tcp__a_link_uses_gRPC_if_it_must(void **state)
{
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    assert_int_equal(streams_needed(&rig, "/test.Rig/Echoes"), 1);
    assert_true(tide__tcp_should_try(rig.channel));
    assert_int_equal(streams_needed(&rig, "/test.Rig/OnlyCalls"), 2);
    assert_false(tide__tcp_should_try(rig.channel));
    /* A rolling update may replace the server soon. */
    assert_true(atomic_load(&tide__tcp_route(rig.channel)->blocked_ms) <=
                tide_clock_mono_ms() + 120000);
    assert_int_equal(streams_needed(&rig, "/test.Rig/OnlyCalls"), 1);
    rig_stop(&rig);
}

/* The server was halted just when the link opened a TCP stream. */
static void test_tcp__a_link_comes_back_from_gRPC(void **state)
{
    const struct tide_rpc_link_owner kind = {.method = "/test.Rig/Echoes",
                                             .tcp = true,
                                             .open = open_link,
                                             .next = next,
                                             .message = take};
    struct owner owner = {0};
    struct tide_rpc_link link = {0};
    struct rig rig;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    owner.channel = rig.channel;
    atomic_store(&tide__tcp_route(rig.channel)->blocked_ms, INT64_MAX);
    rig_gate_init(&owner.gate);
    pthread_mutex_lock(&owner.gate.lock);
    tide_rpc_link_init(&link, &kind, &owner, &owner.gate.lock, 0);
    for (int pauses = 0; !(owner.answered && link.tcp); pauses++) {
        assert_in_range(pauses, 0, 60000);
        (void)tide_rpc_link_open(&link);
        if (!link.tcp && owner.answered)
            atomic_store(&tide__tcp_route(rig.channel)->blocked_ms, 0);
        pthread_mutex_unlock(&owner.gate.lock);
        rig_sleep_ms(1);
        pthread_mutex_lock(&owner.gate.lock);
    }
    assert_true(owner.opened >= 2);
    tide_rpc_link_deinit(&link);
    pthread_mutex_unlock(&owner.gate.lock);
    rig_gate_deinit(&owner.gate);
    rig_stop(&rig);
}

/* Silent connections take all slots for connections without a ticket. */
static void test_tcp__a_link_uses_gRPC_if_the_server_lets_nobody_in(void **state)
{
    struct rig rig;
    int guests[64];
    uint8_t greeting[TIDE__GREETING_BYTES];
    uint16_t port;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    port = rig_request_ticket(&rig, "/test.Rig/Echoes", greeting);
    for (size_t i = 0; i < 64; i++)
        guests[i] = rig_connect(port);
    assert_in_range(streams_needed(&rig, "/test.Rig/Echoes"), 1, 2);
    for (size_t i = 0; i < 64; i++)
        close(guests[i]);
    rig_stop(&rig);
}

static void test_tcp__a_taken_port_means_gRPC(void **state)
{
    struct rig rig;
    int other;
    struct tide_rpc_options options = {0};

    (void)state;
    assert_int_equal(tide_listen("127.0.0.1:0", &other, &options.tcp_port, NULL), TIDE_OK);
    rig_start(&rig, &options);
    assert_int_equal(streams_needed(&rig, "/test.Rig/Echoes"), 2);
    rig_stop(&rig);
    close(other);
}

/* ---- Without a server ---- */

struct pair {
    struct rig rig;
    struct tide__tcp_stream *stream;
    int other;
};

/* Makes an open stream whose other side is a plain socket. The loop does not know it. */
static void pair_start(struct pair *pair)
{
    int fds[2];

    rig_start(&pair->rig, &(struct tide_rpc_options){0});
    pair->stream = tide__tcp_new(pair->rig.env);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    pair->stream->socket.fd = fds[0];
    pair->other = fds[1];
    pair->stream->listed = true;
    pair->stream->state = TIDE__TCP_OPEN;
}

static void pair_stop(struct pair *pair)
{
    close(pair->stream->socket.fd);
    close(pair->other);
    tide_buf_deinit(&pair->stream->out);
    pthread_mutex_destroy(&pair->stream->lock);
    tide_mem_free(pair->stream);
    rig_stop(&pair->rig);
}

static void test_tcp__a_ping_that_waits_refuses_no_message(void **state)
{
    struct pair pair;
    struct tide_buf message = {0};

    (void)state;
    pair_start(&pair);
    while (send(pair.stream->socket.fd, "", 1, MSG_NOSIGNAL) == 1)
        ;
    tide__tcp_ping_locked(pair.stream, TIDE__RPC_KEEPALIVE_MS);
    assert_true(tide_rpc_stream_sending(&pair.stream->base));
    tide_buf_str(&message, "a message");
    assert_int_equal(tide_rpc_stream_send(&pair.stream->base, &message, 0), TIDE_OK);
    tide_buf_str(&message, "another");
    assert_int_equal(tide_rpc_stream_send(&pair.stream->base, &message, 0), TIDE_ERR_LIMIT);
    tide_buf_deinit(&message);
    pair_stop(&pair);
}

/* A busy process may not have read it yet. */
static void test_tcp__what_was_not_read_is_a_sign_of_life(void **state)
{
    struct pair pair;

    (void)state;
    pair_start(&pair);
    assert_int_equal(send(pair.other, "", 1, MSG_NOSIGNAL), 1);
    tide__tcp_work(pair.stream, 60000);
    assert_int_equal(pair.stream->state, TIDE__TCP_OPEN);
    pair_stop(&pair);
}

static void note_closed(void *context, enum tide_err err, const char *detail)
{
    struct owner *owner = context;

    (void)detail;
    pthread_mutex_lock(&owner->gate.lock);
    owner->answered = err == TIDE_ERR_CANCELED;
    pthread_cond_signal(&owner->gate.cond);
    pthread_mutex_unlock(&owner->gate.lock);
}

/* A server that hangs must not delay the end of a process. */
static void test_tcp__is_canceled_before_there_is_a_ticket(void **state)
{
    static const struct tide_rpc_stream_handler handler = {.closed = note_closed};
    struct rig rig;
    struct owner owner = {0};
    struct tide__tcp_streams streams = {0};
    struct tide__tcp_stream *stream;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    rig_gate_init(&owner.gate);
    tide__tcp_streams_init(&streams);
    stream = tide__tcp_new(rig.env);
    stream->route = tide__tcp_route(rig.channel);
    stream->handler = &handler;
    stream->context = &owner;
    stream->awaits_ticket = true;
    stream->owner = &streams;
    streams.first = stream;
    tide_rpc_stream_cancel(&stream->base);
    pthread_mutex_lock(&owner.gate.lock);
    while (!owner.answered)
        rig_gate_wait(&owner.gate);
    pthread_mutex_unlock(&owner.gate.lock);

    pthread_mutex_lock(&stream->lock); /* The response comes. */
    stream->awaits_ticket = false;
    tide__tcp_schedule(stream);
    pthread_mutex_unlock(&stream->lock);
    tide__tcp_streams_deinit(&streams);
    rig_gate_deinit(&owner.gate);
    rig_stop(&rig);
}

/* A full receive buffer stands for a partition. */
static void test_tcp__a_failed_client_sends_nothing_more(void **state)
{
    static uint8_t bytes[65536];
    struct rig rig;
    struct tide__tcp_streams streams = {0};
    struct tide__tcp_stream *stream;
    ssize_t missing = 0, count;
    int listener, server;
    uint16_t port;

    (void)state;
    rig_start(&rig, &(struct tide_rpc_options){0});
    assert_int_equal(tide_listen("127.0.0.1:0", &listener, &port, NULL), TIDE_OK);
    tide__tcp_streams_init(&streams);
    stream = streams.first = tide__tcp_new(rig.env);
    stream->owner = &streams;
    stream->route = tide__tcp_route(rig.channel);
    stream->socket.fd = rig_connect(port);
    assert_int_equal(poll(&(struct pollfd){listener, POLLIN, 0}, 1, 60000), 1);
    server = accept(listener, NULL, NULL);
    assert_true(server >= 0);
    while ((count = send(stream->socket.fd, bytes, sizeof(bytes), MSG_DONTWAIT)) > 0)
        missing += count;
    tide_rpc_stream_cancel(&stream->base);
    tide__tcp_streams_deinit(&streams); /* It waits until the socket is closed. */
    while ((count = recv(server, bytes, sizeof(bytes), 0)) > 0)
        missing -= count;
    assert_true(missing > 0);
    close(server);
    close(listener);
    rig_stop(&rig);
}

static void count_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    (void)stream, (void)message;
    ++*(int *)context;
}

static void ignore_closed(void *context, enum tide_err err, const char *detail)
{
    (void)context, (void)err, (void)detail;
}

/* Waits for some events of a stream's socket or for its reset, and does what the loop would. */
static void handle_events(struct tide__tcp_stream *stream, short awaited)
{
    const int epoll = epoll_create1(0);
    struct epoll_event event = {.events = EPOLLIN};

    assert_int_equal(poll(&(struct pollfd){stream->socket.fd, awaited, 0}, 1, 60000), 1);
    assert_int_equal(epoll_ctl(epoll, EPOLL_CTL_ADD, stream->socket.fd, &event), 0);
    assert_int_equal(epoll_wait(epoll, &event, 1, 60000), 1);
    stream->socket.ready(&stream->socket, event.events);
    close(epoll);
}

static void test_tcp__a_stalled_server_drops_what_its_client_has_given_up(void **state)
{
    static const struct tide_rpc_stream_handler handler = {.message = count_message,
                                                           .closed = ignore_closed};
    static const uint8_t frame[] = {1, 0, 0, 0, TIDE__FRAME_MESSAGE, 'x'};
    const struct linger reset = {.l_onoff = 1};
    struct pair pair;
    int listener, client, messages = 0;
    uint16_t port;

    (void)state;
    pair_start(&pair);
    assert_int_equal(tide_listen("127.0.0.1:0", &listener, &port, NULL), TIDE_OK);
    client = rig_connect(port);
    assert_int_equal(poll(&(struct pollfd){listener, POLLIN, 0}, 1, 60000), 1);
    close(pair.stream->socket.fd);
    pair.stream->socket.fd = accept(listener, NULL, NULL);
    pair.stream->handler = &handler;
    pair.stream->context = &messages;
    pair.stream->is_kicked = true; /* So it is neither given to the loop nor freed when it ends. */

    assert_int_equal(send(client, frame, sizeof(frame), 0), sizeof(frame));
    handle_events(pair.stream, POLLIN);
    assert_int_equal(messages, 1);

    assert_int_equal(send(client, frame, sizeof(frame), 0), sizeof(frame));
    assert_int_equal(poll(&(struct pollfd){pair.stream->socket.fd, POLLIN, 0}, 1, 60000), 1);
    assert_int_equal(setsockopt(client, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)), 0);
    close(client);
    handle_events(pair.stream, 0);
    assert_int_equal(messages, 1);
    assert_int_equal(pair.stream->state, TIDE__TCP_FAILED);
    close(listener);
    tide_buf_deinit(&pair.stream->in);
    pair_stop(&pair);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tcp__a_ticket_works_once),
        cmocka_unit_test(test_tcp__a_wrong_frame_ends_the_stream),
        cmocka_unit_test(test_tcp__unfinished_messages_have_a_common_limit),
        cmocka_unit_test(test_tcp__who_may_not_call_gets_no_ticket),
        cmocka_unit_test(test_tcp__the_method_decides_who_gets_a_ticket),
        cmocka_unit_test(test_tcp__a_link_uses_gRPC_if_it_must),
        cmocka_unit_test(test_tcp__a_link_uses_gRPC_if_the_server_lets_nobody_in),
        cmocka_unit_test(test_tcp__a_link_comes_back_from_gRPC),
        cmocka_unit_test(test_tcp__a_taken_port_means_gRPC),
        cmocka_unit_test(test_tcp__a_ping_that_waits_refuses_no_message),
        cmocka_unit_test(test_tcp__what_was_not_read_is_a_sign_of_life),
        cmocka_unit_test(test_tcp__is_canceled_before_there_is_a_ticket),
        cmocka_unit_test(test_tcp__a_failed_client_sends_nothing_more),
        cmocka_unit_test(test_tcp__a_stalled_server_drops_what_its_client_has_given_up),
    };

    rig_clock_init();
    rig_clock_run(NULL);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
