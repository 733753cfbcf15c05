/* The network, streams, and the poller thread that runs their callbacks. */
#include "rpc_private.h"

#define WINDOW_BYTES ((size_t)4 << 20)
#define BYTES_PER_US 100
/* A client notices a silent peer after 2.5 s, and a server after 4.5 s. */
#define PING_US (250 * SIM_MS)
#define CLIENT_PINGS 10
#define SERVER_PINGS 18
#define BACKOFF_US_MIN (100 * SIM_MS)
#define BACKOFF_US_MAX (2 * SIM_SECOND)

enum packet_kind { OPEN, MESSAGE, FINISH, CANCEL, RESET };

struct packet {
    struct tide_list_node node;
    enum packet_kind kind;
    int64_t arrival_us;
    size_t len;
    uint8_t bytes[];
};

static struct tide_rpc_env envs[SIM_MACHINES_MAX];

struct tide_rpc_env *rpc_env_of(const struct sim_machine *machine)
{
    return &envs[machine - sim_machines];
}

static struct sim_machine *machine_of(const struct tide_rpc_env *env)
{
    return &sim_machines[env - envs];
}

static bool is_cut(const struct tide_rpc_env *a, const struct tide_rpc_env *b)
{
    if (machine_of(a)->network != machine_of(b)->network)
        return true;
    return a != b &&
           ((machine_of(a)->cut_off >> (b - envs) | machine_of(b)->cut_off >> (a - envs)) & 1) != 0;
}

/* Returns the delay that the link of a adds to the packets between a and b. */
static int64_t own_delay_us(const struct tide_rpc_env *a, const struct tide_rpc_env *b)
{
    return (machine_of(a)->nearby >> (b - envs) & 1) != 0 ? 0 : machine_of(a)->link_delay_us;
}

/* b is NULL if the address of a stream leads to no machine. */
static int64_t link_delay_us(const struct tide_rpc_env *a, const struct tide_rpc_env *b)
{
    return b == NULL || a == b ? 0 : own_delay_us(a, b) + own_delay_us(b, a);
}

static bool responds(const struct tide_rpc_env *from, const struct tide_rpc_env *to)
{
    return !is_cut(from, to) && !machine_of(to)->is_paused;
}

void rpc_buf_free(struct tide_buf *buf)
{
    if (buf == NULL)
        return;
    sim_free(buf->ptr);
    *buf = (struct tide_buf){0};
}

/* ---- Events ---- */

static struct tide_rpc_stream *client_of(struct tide_rpc_stream *stream)
{
    return stream->is_client ? stream : stream->peer;
}

static void unref(struct tide_rpc_stream *stream)
{
    if (--client_of(stream)->references == 0)
        free(client_of(stream));
}

/* Makes the poller look at a stream. */
static void notify(struct tide_rpc_stream *stream)
{
    if (stream->is_ready || stream->is_closed)
        return;
    stream->is_ready = true;
    tide_list_push_back(&stream->env->ready, &stream->ready_node);
    os_wake_one(&stream->env->idle_poller);
}

static void on_timer(void *stream)
{
    notify(stream);
    unref(stream);
}

static void notify_at(struct tide_rpc_stream *stream, int64_t time_us)
{
    client_of(stream)->references++;
    os_at(time_us, on_timer, stream);
}

/* ---- Sending ---- */

static struct packet *packet_new(enum packet_kind kind, size_t len)
{
    struct packet *packet = os_new(sizeof(*packet) + len);

    packet->kind = kind;
    packet->len = len;
    return packet;
}

static void drop_all(struct tide_list *packets)
{
    EACH (packet, packet, *packets)
        free(packet);
    *packets = (struct tide_list){0};
}

/* Returns the delay that the machine of one side adds to the packets of a stream. */
static int64_t method_delay_us(struct tide_rpc_stream *side)
{
    const struct sim_machine *machine = side->env == NULL ? NULL : machine_of(side->env);

    if (machine == NULL || machine->slow_method == NULL ||
        strstr(client_of(side)->method_name, machine->slow_method) == NULL)
        return 0;
    return machine->method_delay_us;
}

static void transmit(struct tide_rpc_stream *stream, struct packet *packet)
{
    struct tide_rpc_stream *peer = stream->peer;
    const struct packet *last = (void *)peer->inbox.last;
    const int64_t earliest_us = sim_now() + link_delay_us(stream->env, peer->env) +
                                method_delay_us(stream) + method_delay_us(peer);

    if (peer->is_closed) {
        free(packet);
        return;
    }
    if (last != NULL && last->arrival_us > earliest_us)
        packet->arrival_us = last->arrival_us;
    else
        packet->arrival_us = earliest_us + sim_between(20, machine_of(stream->env)->latency_us);
    packet->arrival_us += (int64_t)packet->len / BYTES_PER_US;
    peer->inbox_bytes += packet->len;
    tide_list_push_back(&peer->inbox, &packet->node);
    notify_at(peer, packet->arrival_us);
}

static void send_next(struct tide_rpc_stream *stream)
{
    struct packet *packet = (void *)stream->outbox.first;

    if (stream->is_sending || stream->is_finished)
        return;
    if (packet != NULL) {
        tide_list_remove(&stream->outbox, &packet->node);
        stream->outbox_bytes -= packet->len;
        stream->is_sending = true;
        transmit(stream, packet);
    }
    if (stream->is_finishing && stream->outbox.first == NULL) {
        stream->is_finished = true;
        stream->is_ending = !stream->is_client;
        transmit(stream, packet_new(FINISH, 0));
    }
    notify(stream);
}

static void end(struct tide_rpc_stream *stream, enum tide_err err, const char *detail)
{
    stream->is_ending = true;
    stream->err = tide_diag_err(&stream->detail, err, "%s", detail);
    notify(stream);
}

/* Ends a stream, and tells the peer with a packet. */
static void abandon(struct tide_rpc_stream *stream, enum packet_kind kind, enum tide_err err)
{
    if (stream->is_ending)
        return;
    /* A real client discards what a partition has kept in its socket. */
    if (stream->is_client && !stream->peer->is_closed && is_cut(stream->env, stream->peer->env)) {
        drop_all(&stream->peer->inbox);
        stream->peer->inbox_bytes = 0;
    }
    transmit(stream, packet_new(kind, 0));
    end(stream, err, tide_err_text(err));
}

static void back_off(struct tide_rpc_channel *channel)
{
    if (sim_now() < channel->retry_us)
        return;
    channel->backoff_us = channel->backoff_us == 0 ? BACKOFF_US_MIN : channel->backoff_us * 8 / 5;
    if (channel->backoff_us > BACKOFF_US_MAX)
        channel->backoff_us = BACKOFF_US_MAX;
    channel->retry_us = sim_now() + channel->backoff_us;
}

void rpc_disconnect(struct tide_rpc_stream *stream)
{
    if (stream->is_client)
        back_off(stream->channel);
    abandon(stream, RESET, stream->is_client ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_CANCELED);
}

void sim_reset_connections(struct sim_machine *machine)
{
    EACH (tide_rpc_stream, stream, rpc_env_of(machine)->streams)
        if (sim_one_in(2))
            rpc_disconnect(stream);
}

static enum tide_err sim_tide_rpc_stream_send(struct tide_rpc_stream *stream,
                                              struct tide_buf *message, size_t queue_bytes_max)
{
    struct packet *packet;

    TIDE_ASSERT(!stream->is_closed);
    if (stream->is_finishing || stream->is_ending)
        return TIDE_ERR_UNAVAILABLE;
    stream->outbox_bytes_max = queue_bytes_max;
    if (stream->is_sending && stream->outbox_bytes + message->len > queue_bytes_max) {
        stream->was_refused = true;
        return TIDE_ERR_LIMIT;
    }
    packet = packet_new(MESSAGE, message->len);
    tide_copy(packet->bytes, message->ptr, message->len);
    os_trace(packet->bytes, packet->len);
    rpc_buf_free(message);
    tide_list_push_back(&stream->outbox, &packet->node);
    stream->outbox_bytes += packet->len;
    send_next(stream);
    return TIDE_OK;
}
REPLACE(tide_rpc_stream_send);

void sim_tide_rpc_stream_finish(struct tide_rpc_stream *stream, enum tide_err err,
                                const char *detail)
{
    TIDE_ASSERT(!stream->is_closed);
    if (stream->is_finishing || stream->is_ending)
        return;
    stream->is_finishing = true;
    stream->err = err;
    if (err != TIDE_OK && detail != NULL)
        tide_diag_set(&stream->detail, "%s", detail);
    send_next(stream);
}
REPLACE(tide_rpc_stream_finish);

enum tide_err sim_tide_rpc_stream_send_last(struct tide_rpc_stream *stream,
                                            struct tide_buf *message, size_t queue_bytes_max)
{
    const enum tide_err err = sim_tide_rpc_stream_send(stream, message, queue_bytes_max);

    if (err == TIDE_OK)
        sim_tide_rpc_stream_finish(stream, TIDE_OK, NULL);
    return err;
}
REPLACE(tide_rpc_stream_send_last);

void sim_tide_rpc_stream_cancel(struct tide_rpc_stream *stream)
{
    TIDE_ASSERT(!stream->is_closed);
    abandon(stream, CANCEL, TIDE_ERR_CANCELED);
}
REPLACE(tide_rpc_stream_cancel);

static bool sim_tide_rpc_stream_sending(struct tide_rpc_stream *stream)
{
    return stream->is_sending;
}
REPLACE(tide_rpc_stream_sending);

static size_t sim_tide_rpc_stream_queued(const struct tide_rpc_stream *stream)
{
    return stream->outbox_bytes;
}
REPLACE(tide_rpc_stream_queued);

static void sim_tide_rpc_stream_pause(struct tide_rpc_stream *stream)
{
    stream->is_paused = true;
}
REPLACE(tide_rpc_stream_pause);

static void sim_tide_rpc_stream_resume(struct tide_rpc_stream *stream)
{
    stream->is_paused = false;
    notify(stream);
}
REPLACE(tide_rpc_stream_resume);

/* ---- Opening and closing ---- */

static void attach(struct tide_rpc_stream *stream, int64_t deadline_us)
{
    client_of(stream)->references++;
    stream->env->process->usage[SIM_STREAMS]++;
    tide_list_push_back(&stream->env->streams, &stream->node);
    stream->deadline_us = deadline_us;
}

static void detach(struct tide_rpc_stream *stream)
{
    stream->is_closed = true;
    stream->env->process->usage[SIM_STREAMS]--;
    tide_list_remove(&stream->env->streams, &stream->node);
    if (stream->is_ready)
        tide_list_remove(&stream->env->ready, &stream->ready_node);
    drop_all(&stream->inbox);
    drop_all(&stream->outbox);
    if (stream->channel != NULL)
        stream->channel->users--;
    if (stream->server != NULL) {
        stream->server->users--;
        stream->method->open_count--;
    }
    unref(stream);
}

/* Sets the timer of a deadline only when it is near, because a timer keeps the stream allocated. */
static void watch_deadline(struct tide_rpc_stream *stream)
{
    if (stream->deadline_us <= sim_now() + PING_US)
        notify_at(stream, stream->deadline_us);
}

enum tide_err sim_tide_rpc_stream_open(struct tide_rpc_channel *channel, const char *method,
                                       int64_t timeout_ms,
                                       const struct tide_rpc_stream_handler *handler, void *context,
                                       struct tide_buf *first, bool last,
                                       struct tide_rpc_stream **out)
{
    const int64_t deadline_us =
        timeout_ms == 0 || timeout_ms > INT32_MAX ? SIM_NEVER : sim_now() + timeout_ms * SIM_MS;
    struct tide_rpc_stream *client = os_new(2 * sizeof(*client)), *server = client + 1;

    if (channel->proxy != NULL) {
        snprintf(server->target, sizeof(server->target), "%u%s", channel->node, method);
        method = TIDE__RPC_PROXY_METHOD;
        channel = channel->proxy;
    }
    *client = (struct tide_rpc_stream){.env = rpc_env_of(os_process->machine),
                                       .peer = server,
                                       .is_client = true,
                                       .channel = channel,
                                       .handler = handler,
                                       .context = context};
    server->env = rpc_env_of(channel->machine);
    server->peer = client;
    server->node_wanted = channel->node;
    TIDE_ASSERT(strlen(method) < sizeof(server->method_name));
    memcpy(server->method_name, method, strlen(method) + 1);
    channel->users++;
    attach(client, deadline_us);
    watch_deadline(client);
    if (server->env->server == NULL || sim_now() < channel->retry_us ||
        (channel->backoff_us > 0 && !responds(client->env, server->env))) {
        server->is_closed = true;
        rpc_disconnect(client);
    } else {
        channel->backoff_us = 0;
        attach(server, deadline_us);
        transmit(client, packet_new(OPEN, 0));
    }
    if (first != NULL && sim_tide_rpc_stream_send(client, first, 0) != TIDE_OK)
        rpc_buf_free(first);
    if (last)
        sim_tide_rpc_stream_finish(client, TIDE_OK, NULL);
    client->is_sending = true;
    notify(client);
    *out = client;
    os_preempt();
    return TIDE_OK;
}
REPLACE(tide_rpc_stream_open);

/* There is no TCP transport here, so such a stream is an ordinary one. */
static enum tide_err sim_tide_rpc_stream_open_multiplexed(
    struct tide_rpc_channel *channel, const char *method, int64_t timeout_ms,
    const struct tide_rpc_stream_handler *handler, void *context, struct tide_buf *first, bool last,
    struct tide_rpc_stream **out)
{
    return sim_tide_rpc_stream_open(channel, method, timeout_ms, handler, context, first, last,
                                    out);
}
REPLACE(tide_rpc_stream_open_multiplexed);

void os_rpc_release(struct process *process, bool is_silent)
{
    struct tide_rpc_env *env = rpc_env_of(process->machine);

    EACH (tide_rpc_stream, stream, env->streams) {
        if (!is_silent)
            rpc_disconnect(stream);
        detach(stream);
    }
    env->process = NULL;
    env->server = NULL;
}

/* ---- The poller ---- */

static void complete_send(struct tide_rpc_stream *stream)
{
    const size_t before = stream->outbox_bytes, half = stream->outbox_bytes_max / 2;

    stream->is_sending = false;
    send_next(stream);
    if (stream->outbox_bytes > half || !(stream->was_refused || before > half || half == 0))
        return;
    stream->was_refused = false;
    if (!stream->is_finishing && stream->handler->drained != NULL)
        stream->handler->drained(stream->context, stream);
}

static void receive(struct tide_rpc_stream *stream, const struct packet *packet)
{
    if (packet->kind == RESET || (packet->kind == OPEN && stream->env->server == NULL)) {
        rpc_disconnect(stream);
    } else if (packet->kind == OPEN) {
        rpc_accept(stream->env->server, stream);
    } else if (packet->kind == CANCEL) {
        end(stream, TIDE_ERR_CANCELED, "canceled by the peer");
    } else if (packet->kind == FINISH && stream->is_client) {
        end(stream, stream->peer->err, stream->peer->detail.text);
    } else if (!stream->is_client && stream->is_finishing) {
        return;
    } else if (packet->kind == MESSAGE) {
        struct tide_buf message = {
            .ptr = sim_malloc(packet->len + 1), .len = packet->len, .capacity = packet->len + 1};

        memcpy(message.ptr, packet->bytes, packet->len);
        stream->handler->message(stream->context, stream, &message);
        rpc_buf_free(&message);
    } else if (stream->handler->end != NULL) {
        stream->handler->end(stream->context, stream);
    }
}

/* Returns the packet to handle now, or NULL. A pause does not hold back the end by an error. */
static struct packet *next_packet(const struct tide_rpc_stream *stream)
{
    struct packet *packet = (void *)(stream->is_paused ? stream->inbox.last : stream->inbox.first);

    if (packet == NULL || packet->arrival_us > sim_now() || is_cut(stream->env, stream->peer->env))
        return NULL;
    return !stream->is_paused || packet->kind == CANCEL || packet->kind == RESET ? packet : NULL;
}

/* Handles one event of a stream, if it has any. */
static void step(struct tide_rpc_stream *stream)
{
    struct packet *packet = next_packet(stream);

    if (stream->is_ending) {
        if (stream->handler != NULL)
            stream->handler->closed(stream->context, stream->err, stream->detail.text);
        detach(stream);
    } else if (sim_now() >= stream->deadline_us) {
        abandon(stream, CANCEL, TIDE_ERR_TIMEOUT);
    } else if (stream->is_sending && stream->peer->inbox_bytes <= WINDOW_BYTES) {
        notify(stream);
        complete_send(stream);
    } else if (packet != NULL) {
        notify(stream);
        if (stream->inbox_bytes > WINDOW_BYTES)
            notify(stream->peer);
        stream->inbox_bytes -= packet->len;
        tide_list_remove(&stream->inbox, &packet->node);
        receive(stream, packet);
        free(packet);
    }
}

static void ping_all(struct tide_rpc_env *env)
{
    EACH (tide_rpc_stream, stream, env->streams) {
        if (responds(env, stream->peer->env) &&
            (!stream->peer->is_closed || stream->inbox.first != NULL))
            stream->missed_pings = 0;
        else if (++stream->missed_pings >= (stream->is_client ? CLIENT_PINGS : SERVER_PINGS))
            rpc_disconnect(stream);
        if (stream->inbox.first != NULL) /* A partition may have ended. */
            notify(stream);
        watch_deadline(stream);
    }
}

static void *poller_main(void *context)
{
    struct tide_rpc_env *env = context;

    for (int64_t ping_us = 0; env->process != NULL;) {
        struct tide_rpc_stream *stream =
            TIDE_CONTAINER_OF(env->ready.first, struct tide_rpc_stream, ready_node);

        if (sim_now() >= ping_us) {
            ping_us = sim_now() + PING_US;
            ping_all(env);
        } else if (stream == NULL) {
            os_wait(&env->idle_poller, ping_us);
        } else {
            tide_list_remove(&env->ready, &stream->ready_node);
            stream->is_ready = false;
            step(stream);
        }
    }
    return NULL;
}

static enum tide_err sim_tide_rpc_env_new(const struct tide_rpc_options *options,
                                          struct tide_rpc_env **out, struct tide_diag *diag)
{
    struct tide_rpc_env *env = rpc_env_of(os_process->machine);

    if (tide_secret_is_set(&options->tls.ca))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "TLS is not simulated");
    TIDE_ASSERT(env->process == NULL);
    env->process = os_process;
    env->poller = os_thread_new(os_process, poller_main, env);
    *out = env;
    return TIDE_OK;
}
REPLACE(tide_rpc_env_new);
REPLACE_WITH_NOOP(tide_rpc_tls_check);

static void sim_tide_rpc_env_free(struct tide_rpc_env *env)
{
    if (env == NULL)
        return;
    os_rpc_release(os_process, false);
    os_wake_one(&env->idle_poller);
    os_thread_join(env->poller);
}
REPLACE(tide_rpc_env_free);
