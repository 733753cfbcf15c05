/* The client side: channels, their connections, and unary calls. */
#include "tcp/multiplexer_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <arpa/inet.h>
#include <stdio.h>

/* Limit for opening a connection: TCP, TLS and the first HTTP/2 frame. The kernel accepts
 * connections even for a process that is halted. */
#define CONNECT_TIMEOUT_MS 2000
#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 2000
/* When a connection breaks, its name is resolved again, so that a peer that comes back elsewhere is
 * found. This is the shortest interval. */
#define RESOLVE_INTERVAL_MS 1000
/* A failing connection gets a new attempt at this age. gRPC may not make one soon, whatever its
 * options say. While a name does not exist, as that of a pod that waits for a machine, it asks less
 * and less often, in the end every two minutes. And its backoff ends at a time of the wall clock,
 * so it lasts for an hour if that clock is set back by one. */
#define FAILING_AGE_MAX_MS 5000
#define DNS_SCHEME "dns:///"

/* The multiplexer for the streams of one method. It lives as long as its channel. */
struct multiplexed {
    struct multiplexed *next;
    struct tide__mux *mux;
    const char *method;
};

struct tide_rpc_channel {
    struct tide_rpc_env *env;
    char *target;
    struct tide__tcp_route route;
    grpc_metadata metadata[2]; /* Each call sends the token and the node. */
    size_t metadata_count;
    struct tide_rpc_channel *proxy; /* If set, it carries all calls, which are for proxied_node. */
    uint32_t proxied_node;

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t idle;  /* Signalled when outgoing becomes empty. */
    struct tide__rpc_connection *connection;
    int64_t connection_made_ms; /* By tide_clock_mono_ms(). */
    int64_t used_ms;            /* When the last call ended, by the same clock. */
    bool is_suspect;            /* The connection may lead to the wrong peer. */
    struct tide__rpc_outgoing *outgoing;
    struct multiplexed *multiplexed;
};

/* ---- Connections ---- */

/* Returns NULL if the channel connects in plaintext. */
static struct tide__rpc_tls *tls_of(const struct tide_rpc_channel *channel)
{
    return channel->env->connects_with_tls ? channel->env->tls : NULL;
}

static struct tide__rpc_connection *connection_new(const struct tide_rpc_channel *channel)
{
    grpc_arg room[TIDE__RPC_ARGS_MAX];
    grpc_channel_args args = {.args = room};
    struct tide__rpc_tls *tls = tls_of(channel);
    struct tide__rpc_connection *connection = tide_mem_new(sizeof(*connection));
    grpc_channel_credentials *credentials;

    if (connection == NULL)
        return NULL;
    atomic_init(&connection->refs, 1);
    tide__rpc_args_common(channel->env, false, &args);
    tide__rpc_arg(&args, GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, BACKOFF_MIN_MS);
    tide__rpc_arg(&args, GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, BACKOFF_MAX_MS);
    /* Despite its name, this is the least time that one attempt gets. */
    tide__rpc_arg(&args, GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, CONNECT_TIMEOUT_MS);
    tide__rpc_arg(&args, GRPC_ARG_DNS_MIN_TIME_BETWEEN_RESOLUTIONS_MS, RESOLVE_INTERVAL_MS);
    tide__rpc_arg(&args, GRPC_ARG_ENABLE_RETRIES, 0);
    tide__rpc_arg(&args, GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION, 1);
    tide__rpc_arg(&args, GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
    tide__rpc_arg(&args, GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    if (tls != NULL) {
        const char *name = tide__rpc_tls_server_name(tls);

        credentials = tide__rpc_tls_client(tls, &connection->generation);
        if (name != NULL)
            args.args[args.num_args++] =
                (grpc_arg){.type = GRPC_ARG_STRING,
                           .key = (char *)(uintptr_t)GRPC_SSL_TARGET_NAME_OVERRIDE_ARG,
                           .value.string = (char *)(uintptr_t)name};
    } else {
        credentials = grpc_insecure_credentials_create();
    }
    connection->channel = grpc_channel_create(channel->target, credentials, &args);
    grpc_channel_credentials_release(credentials);
    return connection;
}

static void connection_unref(struct tide__rpc_connection *connection)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (connection != NULL &&
        atomic_fetch_sub_explicit(&connection->refs, 1, memory_order_acq_rel) == 1) {
        grpc_channel_destroy(connection->channel);
        tide_mem_free(connection);
    }
}

static grpc_connectivity_state state_of(const struct tide__rpc_connection *connection)
{
    return grpc_channel_check_connectivity_state(connection->channel, 0);
}

static bool has_name(const struct tide_rpc_channel *channel)
{
    return strncmp(channel->target, DNS_SCHEME, strlen(DNS_SCHEME)) == 0;
}

static bool has_failed_long_locked(const struct tide_rpc_channel *channel)
{
    return state_of(channel->connection) == GRPC_CHANNEL_TRANSIENT_FAILURE &&
           tide_clock_mono_ms() - channel->connection_made_ms >= FAILING_AGE_MAX_MS;
}

static bool needs_new_connection_locked(const struct tide_rpc_channel *channel)
{
    struct tide__rpc_tls *tls = tls_of(channel);
    const struct tide__rpc_connection *connection = channel->connection;

    if (connection == NULL ||
        (tls != NULL && connection->generation != tide__rpc_tls_generation(tls)))
        return true;
    if (!has_name(channel))
        return false;
    /* gRPC never resolves a name again while its connection works. */
    if (channel->is_suspect)
        return tide_clock_mono_ms() - channel->connection_made_ms >= RESOLVE_INTERVAL_MS;
    return has_failed_long_locked(channel);
}

/* Returns the connection for a new call, with a reference. The caller releases *stale without the
 * lock. */
static struct tide__rpc_connection *connection_locked(struct tide_rpc_channel *channel,
                                                      struct tide__rpc_connection **stale)
{
    struct tide__rpc_connection *connection = channel->connection;

    if (needs_new_connection_locked(channel)) {
        connection = connection_new(channel);
        if (connection == NULL)
            return NULL;
        *stale = channel->connection;
        channel->connection = connection;
        channel->is_suspect = false;
        channel->connection_made_ms = tide_clock_mono_ms();
    } else if (has_failed_long_locked(channel)) {
        /* On a new connection, calls to a halted peer would wait instead of failing at once. */
        grpc_channel_reset_connect_backoff(connection->channel);
        channel->connection_made_ms = tide_clock_mono_ms();
    }
    atomic_fetch_add_explicit(&connection->refs, 1, memory_order_relaxed);
    return connection;
}

/* ---- Channels ---- */

/* Returns address as gRPC wants it. Numeric addresses are marked, so that no name server is
 * queried. */
static char *target_new(const char *address)
{
    const size_t bytes = strlen(address) + sizeof(DNS_SCHEME);
    char *target = tide_mem_alloc(bytes);
    const char *colon = strrchr(address, ':');
    const char *scheme = DNS_SCHEME;
    char host[INET_ADDRSTRLEN] = "";
    struct in_addr parsed;

    if (target == NULL)
        return NULL;
    if (colon != NULL && (size_t)(colon - address) < sizeof(host))
        memcpy(host, address, (size_t)(colon - address));
    if (address[0] == '[')
        scheme = "ipv6:";
    else if (inet_pton(AF_INET, host, &parsed) == 1)
        scheme = "ipv4:";
    snprintf(target, bytes, "%s%s", scheme, address);
    return target;
}

/* Copies the host of HOST:PORT or [IPV6]:PORT. */
static void host_of(const char *address, char out[TIDE__HOST_BYTES])
{
    const char *colon = strrchr(address, ':');
    size_t len = colon != NULL ? (size_t)(colon - address) : strlen(address);

    if (len >= 2 && address[0] == '[') {
        address++;
        len -= 2;
    }
    snprintf(out, TIDE__HOST_BYTES, "%.*s", (int)(len < TIDE__HOST_BYTES ? len : 0), address);
}

enum tide_err tide_rpc_channel_new(struct tide_rpc_env *env, const char *address,
                                   struct tide_rpc_channel **out)
{
    struct tide_rpc_channel *channel = tide_mem_new(sizeof(*channel));

    if (channel == NULL)
        return TIDE_ERR_NO_MEMORY;
    channel->env = env;
    channel->target = target_new(address);
    if (channel->target == NULL) {
        tide_mem_free(channel);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_init(&channel->lock, NULL);
    pthread_cond_init(&channel->idle, NULL);
    if (env->has_token)
        channel->metadata[channel->metadata_count++] = env->token;
    channel->route.env = env;
    host_of(address, channel->route.host);
    tide__tcp_streams_init(&channel->route.streams);
    atomic_fetch_add_explicit(&env->in_use, 1, memory_order_relaxed);
    *out = channel;
    return TIDE_OK;
}

void tide__rpc_channel_set_node(struct tide_rpc_channel *channel, uint32_t node)
{
    char text[TIDE__RPC_NODE_BYTES];

    static_assert(sizeof(text) <= GRPC_SLICE_INLINED_SIZE, "the slice is never released");
    snprintf(text, sizeof(text), "%u", node);
    channel->metadata[channel->metadata_count++] =
        (grpc_metadata){.key = grpc_slice_from_static_string(TIDE__RPC_NODE_KEY),
                        .value = grpc_slice_from_copied_string(text)};
}

void tide__rpc_channel_set_proxy(struct tide_rpc_channel *channel, struct tide_rpc_channel *proxy,
                                 uint32_t node)
{
    channel->proxy = proxy;
    channel->proxied_node = node;
    atomic_store_explicit(&channel->route.blocked_ms, INT64_MAX, memory_order_relaxed);
}

bool tide__rpc_channel_is_proxied(const struct tide_rpc_channel *channel)
{
    return channel->proxy != NULL;
}

void tide__rpc_channel_suspect(struct tide_rpc_channel *channel)
{
    pthread_mutex_lock(&channel->lock);
    channel->is_suspect = true;
    pthread_mutex_unlock(&channel->lock);
}

void tide_rpc_channel_reset(struct tide_rpc_channel *channel)
{
    struct tide__rpc_connection *connection = NULL;

    if (!has_name(channel))
        return;
    pthread_mutex_lock(&channel->lock);
    /* No peer has responded on a connection that is being made. Its lookup cannot be canceled, and
     * that of a new one would queue behind it. */
    if (channel->connection != NULL && state_of(channel->connection) != GRPC_CHANNEL_CONNECTING) {
        connection = channel->connection;
        channel->connection = NULL;
    }
    for (struct tide__rpc_outgoing *o = channel->outgoing; o != NULL; o = o->next)
        grpc_call_cancel(o->call, NULL);
    pthread_mutex_unlock(&channel->lock);
    tide__tcp_streams_cancel(&channel->route.streams);
    connection_unref(connection);
}

void tide_rpc_channel_free(struct tide_rpc_channel *channel)
{
    if (channel == NULL)
        return;
    tide__tcp_streams_cancel(&channel->route.streams);
    pthread_mutex_lock(&channel->lock);
    for (struct tide__rpc_outgoing *o = channel->outgoing; o != NULL; o = o->next)
        grpc_call_cancel(o->call, NULL);
    while (channel->outgoing != NULL)
        pthread_cond_wait(&channel->idle, &channel->lock);
    pthread_mutex_unlock(&channel->lock);
    tide__tcp_streams_deinit(&channel->route.streams);
    while (channel->multiplexed != NULL) {
        struct multiplexed *first = channel->multiplexed;

        channel->multiplexed = first->next;
        tide__mux_free(first->mux);
        tide_mem_free(first);
    }
    connection_unref(channel->connection);
    atomic_fetch_sub_explicit(&channel->env->in_use, 1, memory_order_relaxed);
    pthread_cond_destroy(&channel->idle);
    pthread_mutex_destroy(&channel->lock);
    tide_mem_free(channel->target);
    tide_mem_free(channel);
}

void tide_rpc_channel_wake(struct tide_rpc_channel *channel)
{
    pthread_mutex_lock(&channel->lock);
    if (channel->connection != NULL) {
        grpc_channel_reset_connect_backoff(channel->connection->channel);
        (void)grpc_channel_check_connectivity_state(channel->connection->channel, 1);
    }
    pthread_mutex_unlock(&channel->lock);
}

void tide_rpc_channel_close_idle(struct tide_rpc_channel *channel, int64_t idle_ms)
{
    struct tide__rpc_connection *connection = NULL;

    pthread_mutex_lock(&channel->lock);
    if (channel->connection != NULL && channel->outgoing == NULL &&
        tide_clock_mono_ms() - channel->used_ms >= idle_ms) {
        connection = channel->connection;
        channel->connection = NULL;
    }
    pthread_mutex_unlock(&channel->lock);
    connection_unref(connection);
}

enum tide_err tide__rpc_outgoing_begin(struct tide_rpc_channel *channel, const char *method,
                                       gpr_timespec deadline, struct tide__rpc_outgoing *out)
{
    struct tide__rpc_connection *stale = NULL;
    char target[TIDE__RPC_TARGET_BYTES] = "";
    grpc_slice name;

    if (channel->proxy != NULL) {
        snprintf(target, sizeof(target), "%u%s", channel->proxied_node, method);
        method = TIDE__RPC_PROXY_METHOD;
        channel = channel->proxy;
    }
    pthread_mutex_lock(&channel->lock);
    out->connection = connection_locked(channel, &stale);
    if (out->connection == NULL) {
        pthread_mutex_unlock(&channel->lock);
        return TIDE_ERR_NO_MEMORY;
    }
    name = grpc_slice_from_copied_string(method);
    out->channel = channel;
    out->call =
        grpc_channel_create_call(out->connection->channel, NULL, GRPC_PROPAGATE_DEFAULTS,
                                 tide__rpc_poller(channel->env)->queue, name, NULL, deadline, NULL);
    grpc_slice_unref(name);
    out->prev = NULL;
    out->next = channel->outgoing;
    if (out->next != NULL)
        out->next->prev = out;
    channel->outgoing = out;
    pthread_mutex_unlock(&channel->lock);
    connection_unref(stale);
    memcpy(out->metadata, channel->metadata, sizeof(channel->metadata));
    out->metadata_count = channel->metadata_count;
    if (target[0] != '\0')
        tide__rpc_outgoing_header(out, TIDE__RPC_TARGET_KEY, tide_slice_str(target));
    return TIDE_OK;
}

void tide__rpc_outgoing_header(struct tide__rpc_outgoing *outgoing, const char *key,
                               struct tide_slice value)
{
    outgoing->metadata[outgoing->metadata_count++] =
        (grpc_metadata){.key = grpc_slice_from_static_string(key),
                        .value = grpc_slice_from_copied_buffer((const char *)value.ptr, value.len)};
}

grpc_op tide__rpc_first_op(struct tide__rpc_outgoing *outgoing)
{
    return (grpc_op){.op = GRPC_OP_SEND_INITIAL_METADATA,
                     .data.send_initial_metadata = {.count = outgoing->metadata_count,
                                                    .metadata = outgoing->metadata}};
}

void tide__rpc_outgoing_end(struct tide__rpc_outgoing *outgoing)
{
    struct tide_rpc_channel *channel = outgoing->channel;

    for (size_t i = channel->metadata_count; i < outgoing->metadata_count; i++)
        grpc_slice_unref(outgoing->metadata[i].value);
    /* The lock is held to the end: tide_rpc_channel_free() cancels the calls in the list, and may
     * free the channel once the list is empty. */
    pthread_mutex_lock(&channel->lock);
    if (outgoing->prev != NULL)
        outgoing->prev->next = outgoing->next;
    else
        channel->outgoing = outgoing->next;
    if (outgoing->next != NULL)
        outgoing->next->prev = outgoing->prev;
    grpc_call_unref(outgoing->call);
    connection_unref(outgoing->connection);
    channel->used_ms = tide_clock_mono_ms();
    if (channel->outgoing == NULL)
        pthread_cond_signal(&channel->idle);
    pthread_mutex_unlock(&channel->lock);
}

/* ---- Unary calls ---- */

struct unary {
    struct tide__rpc_outgoing outgoing;
    struct tide__rpc_tag tag;
    tide_rpc_done done;
    void *context;
    grpc_byte_buffer *request;
    grpc_byte_buffer *response;
    grpc_metadata_array initial;
    grpc_metadata_array trailing;
    grpc_status_code code;
    grpc_slice message;
    char *peer; /* Receives the address of the server; NULL: it is not needed. */
};

static void unary_done(void *owner, bool ok)
{
    struct unary *call = owner;
    struct tide_diag detail = {0};
    struct tide_buf response = {0};
    enum tide_err err = tide__rpc_status_read(call->code, &call->trailing, call->message, &detail);

    (void)ok; /* Receiving the status always succeeds. */
    if (strcmp(detail.text, TIDE_RPC_WRONG_NODE) == 0)
        tide__rpc_channel_suspect(call->outgoing.channel);
    if (err == TIDE_OK && call->response == NULL)
        err = tide_diag_err(&detail, TIDE_ERR_UNAVAILABLE, "the response has no message");
    if (call->response != NULL) {
        enum tide_err unwrapped = tide__rpc_unwrap(call->response, &response);

        if (err == TIDE_OK && unwrapped != TIDE_OK)
            err = tide_diag_err(&detail, unwrapped, "the response is malformed");
    }
    grpc_byte_buffer_destroy(call->request);
    grpc_metadata_array_destroy(&call->initial);
    grpc_metadata_array_destroy(&call->trailing);
    grpc_slice_unref(call->message);
    tide__rpc_count_call(TIDE__RPC_CLIENT, err);
    if (call->peer != NULL)
        tide__rpc_peer(call->outgoing.call, call->peer, NULL);
    call->done(call->context, err, detail.text, &response);
    tide_buf_deinit(&response);
    /* This comes last, because tide_rpc_channel_free() waits for it and done() must have been
     * called by then. */
    tide__rpc_outgoing_end(&call->outgoing);
    tide_mem_free(call);
}

static void refuse(struct tide_buf *request, tide_rpc_done done, void *context, enum tide_err err)
{
    struct tide_buf nothing = {0};

    tide_buf_deinit(request);
    tide__rpc_count_call(TIDE__RPC_CLIENT, err);
    done(context, err, tide_err_text(err), &nothing);
}

void tide__rpc_call(struct tide_rpc_channel *channel, const char *method, struct tide_buf *request,
                    int64_t timeout_ms, tide_rpc_done done, void *context,
                    char peer[TIDE__RPC_ADDRESS_BYTES])
{
    struct unary *call;
    enum tide_err err = tide_buf_ok(request);

    if (err == TIDE_OK && timeout_ms <= 0)
        err = TIDE_ERR_TIMEOUT;
    if (err != TIDE_OK) {
        refuse(request, done, context, err);
        return;
    }
    call = tide_mem_new(sizeof(*call));
    err = call == NULL ? TIDE_ERR_NO_MEMORY
                       : tide__rpc_outgoing_begin(channel, method, tide__rpc_deadline(timeout_ms),
                                                  &call->outgoing);
    if (err != TIDE_OK) {
        tide_mem_free(call);
        refuse(request, done, context, err);
        return;
    }
    call->tag.fn = unary_done;
    call->tag.owner = call;
    call->done = done;
    call->context = context;
    call->peer = peer;
    call->request = tide__rpc_wrap(request);
    call->message = grpc_empty_slice();
    grpc_metadata_array_init(&call->initial);
    grpc_metadata_array_init(&call->trailing);
    {
        const grpc_op ops[] = {
            tide__rpc_first_op(&call->outgoing),
            {.op = GRPC_OP_SEND_MESSAGE, .data.send_message.send_message = call->request},
            {.op = GRPC_OP_SEND_CLOSE_FROM_CLIENT},
            {.op = GRPC_OP_RECV_INITIAL_METADATA,
             .data.recv_initial_metadata.recv_initial_metadata = &call->initial},
            {.op = GRPC_OP_RECV_MESSAGE, .data.recv_message.recv_message = &call->response},
            {.op = GRPC_OP_RECV_STATUS_ON_CLIENT,
             .data.recv_status_on_client = {.trailing_metadata = &call->trailing,
                                            .status = &call->code,
                                            .status_details = &call->message}},
        };

        tide__rpc_start(call->outgoing.call, ops, sizeof(ops) / sizeof(ops[0]), &call->tag);
    }
}

void tide_rpc_call(struct tide_rpc_channel *channel, const char *method, struct tide_buf *request,
                   int64_t timeout_ms, tide_rpc_done done, void *context)
{
    tide__rpc_call(channel, method, request, timeout_ms, done, context, NULL);
}

/* ---- Blocking calls ---- */

struct waiter {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    bool done;
    enum tide_err err;
    struct tide_buf *response;
    struct tide_diag *diag;
};

static void wake(void *context, enum tide_err err, const char *detail, struct tide_buf *response)
{
    struct waiter *waiter = context;

    pthread_mutex_lock(&waiter->lock);
    waiter->err = err;
    if (err != TIDE_OK) {
        tide_diag_set(waiter->diag, "%s", detail[0] != '\0' ? detail : tide_err_text(err));
    } else {
        *waiter->response = *response;
        *response = (struct tide_buf){0};
    }
    waiter->done = true;
    pthread_cond_signal(&waiter->cond);
    pthread_mutex_unlock(&waiter->lock);
}

enum tide_err tide_rpc_call_wait(struct tide_rpc_channel *channel, const char *method,
                                 struct tide_buf *request, int64_t timeout_ms,
                                 struct tide_buf *response, struct tide_diag *diag)
{
    struct waiter waiter = {.lock = PTHREAD_MUTEX_INITIALIZER,
                            .cond = PTHREAD_COND_INITIALIZER,
                            .response = response,
                            .diag = diag};

    tide_rpc_call(channel, method, request, timeout_ms, wake, &waiter);
    pthread_mutex_lock(&waiter.lock);
    while (!waiter.done)
        pthread_cond_wait(&waiter.cond, &waiter.lock);
    pthread_mutex_unlock(&waiter.lock);
    pthread_cond_destroy(&waiter.cond);
    pthread_mutex_destroy(&waiter.lock);
    return waiter.err;
}

/* ---- TCP streams ---- */

/* Timeout of the request for a ticket. */
#define TICKET_TIMEOUT_MS 2000

struct tide__tcp_route *tide__tcp_route(struct tide_rpc_channel *channel)
{
    return &channel->route;
}

bool tide__tcp_should_try(struct tide_rpc_channel *channel)
{
    return tide_clock_mono_ms() >=
           atomic_load_explicit(&channel->route.blocked_ms, memory_order_relaxed);
}

static void request_ticket(struct tide_rpc_channel *channel, const char *method, const char *suffix,
                           struct tide__tcp_stream *stream)
{
    struct tide_buf request = {0};

    tide_buf_str(&request, method);
    tide_buf_str(&request, suffix);
    tide__rpc_call(channel, TIDE__TICKET_METHOD, &request, TICKET_TIMEOUT_MS,
                   tide__tcp_ticket_received, stream, stream->peer);
}

enum tide_err tide__tcp_open(struct tide_rpc_channel *channel, const char *method,
                             const struct tide_rpc_stream_handler *handler, void *context,
                             struct tide_buf *first, struct tide_rpc_stream **out)
{
    struct tide__tcp_stream *stream = tide__tcp_client_new(&channel->route, handler, context, NULL);

    if (stream == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = &stream->base;
    if (first != NULL && tide_rpc_stream_send(&stream->base, first, 0) != TIDE_OK)
        tide_rpc_stream_cancel(&stream->base);
    request_ticket(channel, method, "", stream);
    return TIDE_OK;
}

/* ---- Multiplexed streams ---- */

/* Returns the multiplexer of a method, or NULL if there is no memory for it. */
static struct tide__mux *mux_of_locked(struct tide_rpc_channel *channel, const char *method)
{
    struct multiplexed *found = channel->multiplexed;

    while (found != NULL && strcmp(found->method, method) != 0)
        found = found->next;
    if (found != NULL)
        return found->mux;
    found = tide_mem_new(sizeof(*found));
    if (found == NULL)
        return NULL;
    *found = (struct multiplexed){channel->multiplexed, tide__mux_new(channel->env), method};
    if (found->mux == NULL) {
        tide_mem_free(found);
        return NULL;
    }
    channel->multiplexed = found;
    return found->mux;
}

enum tide_err tide_rpc_stream_open_multiplexed(struct tide_rpc_channel *channel, const char *method,
                                               int64_t timeout_ms,
                                               const struct tide_rpc_stream_handler *handler,
                                               void *context, struct tide_buf *first, bool last,
                                               struct tide_rpc_stream **out)
{
    struct tide__tcp_stream *carrier = NULL;
    struct tide__mux *mux;

    pthread_mutex_lock(&channel->lock);
    mux = mux_of_locked(channel, method);
    /* The gRPC connection stays open, so that a probe of a busy server needs no handshake. */
    channel->used_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&channel->lock);
    if (mux != NULL && tide__mux_stream_open(mux, timeout_ms, handler, context, first, last, out))
        return TIDE_OK;
    /* No stream waits for a carrier. So an old server or a firewall delays nothing. */
    if (mux != NULL && tide__tcp_should_try(channel))
        carrier = tide__mux_connect(mux, &channel->route);
    if (carrier != NULL)
        request_ticket(channel, method, TIDE__MUX_SUFFIX, carrier);
    return tide_rpc_stream_open(channel, method, timeout_ms, handler, context, first, last, out);
}
