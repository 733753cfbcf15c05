#include "tide/rpc/link.h"

#include "rpc_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

/* The pauses before a new stream: after the last one has ended, and after the other side has
 * refused it, which usually lasts longer. */
#define PAUSE_MS 100
#define PAUSE_REFUSED_MS 1000
/* Shortest time between two attempts to replace a stream over gRPC by a TCP one. */
#define PROBE_MS 10000
/* A stream through a proxy checks this often whether it still needs one. */
#define ROUTE_MS 1000
/* The same error of the same node is logged again only after this time. */
#define LOG_INTERVAL_MS 30000

/* ---- Events of the stream ---- */

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct tide_rpc_link *link = context;

    if (link->owner->message(link->context, message) != TIDE_OK)
        tide_rpc_stream_cancel(stream);
}

static void on_drained(void *context, struct tide_rpc_stream *stream)
{
    struct tide_rpc_link *link = context;

    (void)stream;
    pthread_mutex_lock(link->lock);
    link->busy = false;
    tide_rpc_link_flush(link);
    pthread_mutex_unlock(link->lock);
}

static void log_closed(struct tide_rpc_link *link, enum tide_err err, const char *detail,
                       int64_t now_ms)
{
    /* It must not count as a repetition of the broken connection before it. */
    if (strcmp(detail, TIDE_RPC_WRONG_NODE) == 0)
        err = TIDE_ERR_INVALID;
    if (link->node == 0 || err == TIDE_OK || err == TIDE_ERR_CANCELED ||
        (err == link->logged_err && now_ms - link->logged_ms < LOG_INTERVAL_MS))
        return;
    link->logged_err = err;
    link->logged_ms = now_ms;
    tide_log(TIDE_LOG_WARN, "rpc", "lost the stream to a node; reconnecting",
             "node=%u method=%s error=%s", link->node, link->owner->method,
             detail[0] != '\0' ? detail : tide_err_text(err));
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide_rpc_link *link = context;
    pthread_mutex_t *lock = link->lock;
    const bool refused = err != TIDE_OK && err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_CANCELED;
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(lock);
    link->stream = NULL;
    link->busy = false;
    if (link->tcp && err == TIDE_ERR_UNSUPPORTED) { /* The next one goes over gRPC. */
        link->retry_ms = 0;
    } else {
        link->retry_ms = now_ms + (refused ? PAUSE_REFUSED_MS : PAUSE_MS);
        log_closed(link, err, detail, now_ms);
        if (refused) /* Perhaps by another cluster or program that has got the address. */
            tide__rpc_channel_suspect(link->channel);
    }
    if (link->owner->closed != NULL)
        link->owner->closed(link->context, err, detail);
    pthread_cond_signal(&link->closed);
    pthread_mutex_unlock(lock); /* The link may be gone now. */
}

static const struct tide_rpc_stream_handler handler = {
    .message = on_message, .drained = on_drained, .closed = on_closed};

/* ---- Back to a TCP stream ---- */

static void on_probed(void *context, enum tide_err err, const char *detail)
{
    struct tide_rpc_link *link = context;
    pthread_mutex_t *lock = link->lock;

    (void)detail;
    pthread_mutex_lock(lock);
    link->probe = NULL;
    if (err == TIDE_OK && !link->tcp) {
        tide_log(TIDE_LOG_INFO, "rpc",
                 "TCP transport to a node is available again; switching back from gRPC",
                 "node=%u method=%s", link->node, link->owner->method);
        tide_rpc_link_cancel(link);
    }
    pthread_cond_signal(&link->closed);
    pthread_mutex_unlock(lock); /* The link may be gone now. */
}

/* Tries a TCP stream beside the one over gRPC. A server that was halted or busy at the wrong time
 * looks like one behind a firewall, and a stream over gRPC may last for months. */
static void probe(struct tide_rpc_link *link)
{
    static const struct tide_rpc_stream_handler probing = {.closed = on_probed};
    const int64_t now_ms = tide_clock_mono_ms();

    if (link->probe != NULL || now_ms < link->probe_ms || !tide__tcp_should_try(link->channel))
        return;
    link->probe_ms = now_ms + PROBE_MS;
    if (tide__tcp_open(link->channel, link->owner->method, &probing, link, NULL, &link->probe) !=
        TIDE_OK)
        link->probe = NULL;
}

/* Ends a stream through a proxy if the owner has another route by now. */
static void check_route(struct tide_rpc_link *link)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_buf hello = {0};

    if (now_ms < link->probe_ms)
        return;
    link->probe_ms = now_ms + ROUTE_MS;
    if (link->owner->open(link->context, &hello) != link->channel)
        tide_rpc_link_cancel(link);
    tide_buf_deinit(&hello);
}

/* ---- For the owner ---- */

void tide_rpc_link_init(struct tide_rpc_link *link, const struct tide_rpc_link_owner *owner,
                        void *context, pthread_mutex_t *lock, uint32_t node)
{
    link->owner = owner;
    link->context = context;
    link->lock = lock;
    link->node = node;
    pthread_cond_init(&link->closed, NULL);
}

void tide_rpc_link_deinit(struct tide_rpc_link *link)
{
    tide_rpc_link_cancel(link);
    if (link->probe != NULL)
        tide_rpc_stream_cancel(link->probe);
    while (link->stream != NULL || link->probe != NULL)
        pthread_cond_wait(&link->closed, link->lock);
    pthread_cond_destroy(&link->closed);
}

/* Sends message and takes it over. If that fails the stream is useless and is canceled. */
static void send(struct tide_rpc_link *link, struct tide_buf *message)
{
    link->busy = true;
    if (tide_rpc_stream_send(link->stream, message, 0) != TIDE_OK)
        tide_rpc_stream_cancel(link->stream);
    else
        link->busy = tide_rpc_stream_sending(link->stream);
}

bool tide_rpc_link_open(struct tide_rpc_link *link)
{
    struct tide_buf hello = {0};
    int64_t now_ms;

    if (link->stream != NULL) {
        if (!link->owner->tcp || link->tcp)
            return true;
        if (tide__rpc_channel_is_proxied(link->channel))
            check_route(link);
        else
            probe(link);
        return true;
    }
    now_ms = tide_clock_mono_ms();
    if (now_ms < link->retry_ms)
        return false;
    link->retry_ms = now_ms + PAUSE_MS;
    link->channel = link->owner->open(link->context, &hello);
    link->tcp = link->channel != NULL && link->owner->tcp && tide__tcp_should_try(link->channel);
    /* Callbacks that come before this returns wait for the lock. */
    if (link->tcp)
        link->busy = tide__tcp_open(link->channel, link->owner->method, &handler, link, &hello,
                                    &link->stream) == TIDE_OK;
    else if (link->channel != NULL)
        link->busy = tide_rpc_stream_open(link->channel, link->owner->method, 0, &handler, link,
                                          &hello, false, &link->stream) == TIDE_OK;
    tide_buf_deinit(&hello);
    return link->stream != NULL;
}

void tide_rpc_link_flush(struct tide_rpc_link *link)
{
    bool any = true;

    while (any && link->stream != NULL && !link->busy) {
        struct tide_buf message = {0};

        link->owner->next(link->context, &message);
        any = message.len > 0 || message.failed;
        if (any)
            send(link, &message);
        tide_buf_deinit(&message);
    }
}

void tide_rpc_link_cancel(struct tide_rpc_link *link)
{
    if (link->stream != NULL)
        tide_rpc_stream_cancel(link->stream);
}

void tide_rpc_link_wake(struct tide_rpc_link *link)
{
    link->retry_ms = 0;
    if (link->channel != NULL)
        tide_rpc_channel_wake(link->channel);
}

/* ---- Connections by address ---- */

struct known {
    struct known *next;
    struct tide_rpc_channel *channel;
    struct tide_rpc_channel *proxy; /* If set, the address is empty. */
    uint32_t node;
    char address[];
};

struct tide_rpc_channels {
    struct tide_rpc_env *env;
    pthread_mutex_t lock; /* Guards first. */
    struct known *first;
};

enum tide_err tide_rpc_channels_new(struct tide_rpc_env *env, struct tide_rpc_channels **out)
{
    struct tide_rpc_channels *channels = tide_mem_new(sizeof(*channels));

    if (channels == NULL)
        return TIDE_ERR_NO_MEMORY;
    channels->env = env;
    pthread_mutex_init(&channels->lock, NULL);
    *out = channels;
    return TIDE_OK;
}

static struct known *known_new(struct tide_rpc_channels *channels, const char *address,
                               struct tide_rpc_channel *proxy, uint32_t node)
{
    const size_t bytes = strlen(address) + 1;
    struct known *known = tide_mem_new(sizeof(*known) + bytes);

    if (known == NULL)
        return NULL;
    if (tide_rpc_channel_new(channels->env, address, &known->channel) != TIDE_OK) {
        tide_mem_free(known);
        return NULL;
    }
    if (proxy != NULL)
        tide__rpc_channel_set_proxy(known->channel, proxy, node);
    else if (node != 0)
        tide__rpc_channel_set_node(known->channel, node);
    known->proxy = proxy;
    known->node = node;
    memcpy(known->address, address, bytes);
    known->next = channels->first;
    channels->first = known;
    return known;
}

static struct tide_rpc_channel *find_or_add(struct tide_rpc_channels *channels, const char *address,
                                            struct tide_rpc_channel *proxy, uint32_t node)
{
    struct known *known;

    pthread_mutex_lock(&channels->lock);
    known = channels->first;
    while (known != NULL &&
           (known->node != node || known->proxy != proxy || strcmp(known->address, address) != 0))
        known = known->next;
    if (known == NULL)
        known = known_new(channels, address, proxy, node);
    pthread_mutex_unlock(&channels->lock);
    return known == NULL ? NULL : known->channel;
}

struct tide_rpc_channel *tide_rpc_channels_get(struct tide_rpc_channels *channels,
                                               const char *address, uint32_t node)
{
    return find_or_add(channels, address, NULL, node);
}

struct tide_rpc_channel *tide_rpc_channels_get_proxied(struct tide_rpc_channels *channels,
                                                       struct tide_rpc_channel *proxy,
                                                       uint32_t node)
{
    return find_or_add(channels, "", proxy, node);
}

void tide_rpc_channels_free(struct tide_rpc_channels *channels)
{
    if (channels == NULL)
        return;
    while (channels->first != NULL) {
        struct known *known = channels->first;

        channels->first = known->next;
        tide_rpc_channel_free(known->channel);
        tide_mem_free(known);
    }
    pthread_mutex_destroy(&channels->lock);
    tide_mem_free(channels);
}
