/* The transport of Raft.
 *
 * Frames for a node are gathered in batches, and each batch becomes one message. The link takes the
 * next batch only when no message is being sent. So frames that come in the meantime share a
 * message: a busy link sends fewer and larger messages, and no timer is needed.
 *
 * Frames for a node that cannot be reached are dropped, because Raft repeats those that still
 * matter. */
#include "tide/shardrpc/raft_transport.h"

#include "handshake_private.h"
#include "raft_wire_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/rpc/link.h"

#include <stdatomic.h>

#define METHOD "/tide.Raft/Frames"
#define QUEUE_BYTES_MAX ((size_t)16 << 20)
/* How often a node sends its clock to others, and how long a received clock is used. */
#define CLOCK_MS 1000
#define CLOCK_OLD_MS 10000
/* A stream is opened again if other calls have not reached its node for this long. */
#define UNREACHABLE_MS 1500

TIDE_COUNTER(frames_dropped, "tide_replication_frames_dropped_total", "",
             "Raft frames dropped because their node was unreachable or too slow.");
TIDE_COUNTER(
    refused, "tide_replication_streams_refused_total", "",
    "Refused streams of Raft frames: from another cluster, for another node, or unreadable.");

struct batch {
    struct batch *next;
    struct tide_buf bytes;
    int64_t frames;
};

/* A node that frames are sent to. Lives as long as peers. */
struct peer {
    struct peer *next;
    struct tide_raft_rpc *peers;
    uint32_t node;

    pthread_mutex_t lock; /* Guards what follows; then the stream's own lock. */
    struct tide_rpc_link link;
    struct batch *first; /* Batches that wait to be sent. */
    struct batch *last;
    size_t queued;           /* Bytes in these batches. */
    int64_t clock_sent_ms;   /* Monotonic, like the next two. */
    int64_t clock_heard_ms;  /* 0: never. */
    int64_t clock_offset_ms; /* The node's wall clock, less our monotonic one. */
    int64_t unreachable_ms;  /* Since when only this stream has reached the node; 0: others do. */
};

struct tide_raft_rpc {
    struct tide_rpc_channels *channels; /* Used for frames only, so that heartbeats never wait
                                           behind pushes or queries. */
    struct tide_cluster_view *view;
    tide_raft_rpc_receive_func receive;
    void *context;
    atomic_uint_fast32_t node; /* This node; 0: not known yet. Relaxed: it orders nothing else. */

    pthread_mutex_t lock; /* Guards what follows. A peer's lock is taken without it. */
    struct peer *first;   /* Peers are only added until the end. */
};

/* ---- Batches ---- */

static void drop_all_locked(struct peer *peer)
{
    while (peer->first != NULL) {
        struct batch *batch = peer->first;

        peer->first = batch->next;
        tide_metric_add(&frames_dropped, batch->frames);
        tide_buf_deinit(&batch->bytes);
        tide_mem_free(batch);
    }
    peer->last = NULL;
    peer->queued = 0;
}

static bool gather_locked(struct peer *peer, struct tide_slice frame)
{
    struct batch *batch = peer->last;
    size_t before;

    /* The last frame may exceed the limit, because one entry can be larger than the whole queue. If
     * it were always dropped, its group could commit nothing more. */
    if (peer->queued >= QUEUE_BYTES_MAX)
        return false;
    if (batch == NULL || batch->bytes.len + frame.len > tide_knobs.raft_transport_batch_bytes) {
        batch = tide_mem_new(sizeof(*batch));
        if (batch == NULL)
            return false;
        if (peer->last == NULL)
            peer->first = batch;
        else
            peer->last->next = batch;
        peer->last = batch;
    }
    before = batch->bytes.len;
    tide_buf_bytes(&batch->bytes, frame);
    batch->frames++;
    peer->queued += batch->bytes.len - before;
    return true;
}

/* A stream may outlive the DNS record or the firewall rule that it was opened with. Its node would
 * then go on leading, although no client can reach it. A new stream fails as their calls do. */
static void check_route_locked(struct peer *peer, int64_t now_ms)
{
    if (tide_cluster_view_is_reachable(peer->peers->view, peer->node)) {
        peer->unreachable_ms = 0;
    } else if (peer->unreachable_ms == 0) {
        struct tide_rpc_channel *channel = tide_cluster_view_channel(peer->peers->view, peer->node);

        peer->unreachable_ms = now_ms;
        if (channel != NULL) /* The node may only have restarted. */
            tide_rpc_channel_wake(channel);
    } else if (now_ms - peer->unreachable_ms >= UNREACHABLE_MS) {
        tide_rpc_channel_reset(peer->link.channel);
        tide_rpc_link_cancel(&peer->link);
    }
}

static void clock_add_locked(struct peer *peer, struct tide_buf *message)
{
    const int64_t now = tide_clock_mono_ms();

    if (peer->clock_sent_ms != 0 && now - peer->clock_sent_ms < CLOCK_MS)
        return;
    tide__raft_wire_clock_add(message, tide_clock_wall_ms());
    peer->clock_sent_ms = now;
    check_route_locked(peer, now);
}

/* ---- The link ---- */

/* Makes the first batch the next message. */
static void next_batch(void *context, struct tide_buf *out)
{
    struct peer *peer = context;
    struct batch *batch = peer->first;

    if (batch == NULL)
        return;
    peer->first = batch->next;
    if (peer->first == NULL)
        peer->last = NULL;
    peer->queued -= batch->bytes.len;
    *out = batch->bytes;
    tide_mem_free(batch);
    clock_add_locked(peer, out);
    tide__raft_wire_compress(out);
}

static enum tide_err refuse_message(void *context, struct tide_buf *message)
{
    (void)context;
    (void)message;
    return TIDE_ERR_INVALID; /* Servers send no messages on this stream. */
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct peer *peer = context;

    (void)detail;
    if (err == TIDE_ERR_UNAVAILABLE)
        tide_cluster_view_probe(peer->peers->view, peer->node);
    peer->unreachable_ms = 0;
    drop_all_locked(peer);
}

static struct tide_rpc_channel *send_hello(void *context, struct tide_buf *hello)
{
    const struct peer *peer = context;
    struct tide_raft_rpc *peers = peer->peers;
    const uint32_t from = (uint32_t)atomic_load_explicit(&peers->node, memory_order_relaxed);
    struct tide_rpc_channel *proxied = tide_cluster_view_proxied_channel(peers->view, peer->node);
    char address[TIDE_CLUSTER_ADDRESS_BYTES];

    if (!tide_cluster_view_address(peers->view, peer->node, address) ||
        !tide__hello_write(peers->view, from, peer->node, hello))
        return NULL;
    return proxied != NULL ? proxied : tide_rpc_channels_get(peers->channels, address, peer->node);
}

static const struct tide_rpc_link_owner link_owner = {.method = METHOD,
                                                      .tcp = true,
                                                      .open = send_hello,
                                                      .next = next_batch,
                                                      .message = refuse_message,
                                                      .closed = on_closed};

/* ---- Sending ---- */

static struct peer *peer_of(struct tide_raft_rpc *peers, uint32_t node, bool make)
{
    struct peer *peer;

    pthread_mutex_lock(&peers->lock);
    for (peer = peers->first; peer != NULL && peer->node != node; peer = peer->next)
        ;
    if (peer == NULL && make) {
        peer = tide_mem_new(sizeof(*peer));
        if (peer != NULL) {
            peer->peers = peers;
            peer->node = node;
            pthread_mutex_init(&peer->lock, NULL);
            tide_rpc_link_init(&peer->link, &link_owner, peer, &peer->lock, node);
            peer->next = peers->first;
            peers->first = peer;
        }
    }
    pthread_mutex_unlock(&peers->lock);
    return peer;
}

static void send_frame(void *context, uint32_t node, struct tide_buf *frame)
{
    struct peer *peer = peer_of(context, node, true);
    bool taken = false;

    if (peer != NULL) {
        pthread_mutex_lock(&peer->lock);
        taken = tide_rpc_link_open(&peer->link) && gather_locked(peer, tide_buf_view(frame));
        tide_rpc_link_flush(&peer->link);
        pthread_mutex_unlock(&peer->lock);
    }
    tide_buf_deinit(frame);
    if (!taken)
        tide_metric_add(&frames_dropped, 1);
}

/* ---- The server's side ---- */

struct inbound {
    struct tide_raft_rpc *peers;
    uint32_t from; /* 0: it has not said hello yet. */
};

/* A node that was away has connected to us, so connect to it at once. It would stand for election
 * if its first heartbeat had to wait for the next attempt. */
static void node_is_there(struct tide_raft_rpc *peers, uint32_t node)
{
    struct peer *peer = peer_of(peers, node, false);

    if (peer == NULL)
        return;
    pthread_mutex_lock(&peer->lock);
    tide_rpc_link_wake(&peer->link);
    pthread_mutex_unlock(&peer->lock);
}

static enum tide_err accept_hello(struct inbound *inbound, struct tide_slice message,
                                  struct tide_diag *diag)
{
    struct tide_raft_rpc *peers = inbound->peers;
    const uint32_t us = (uint32_t)atomic_load_explicit(&peers->node, memory_order_relaxed);
    const struct tide_cluster_map *map;
    const struct tide_cluster_node *node;
    struct tide__hello hello;
    enum tide_err err;

    if (us == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "this node has not joined a cluster yet");
    err = tide__hello_read(peers->view, message, &hello, diag);
    if (err != TIDE_OK)
        return err;
    if (hello.to != us)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "node %u wants to reach node %u, but this is node %u", hello.from,
                             hello.to, us);
    map = tide_cluster_view_map(peers->view);
    /* A node that is not in this map may be in the next one. */
    node = tide_cluster_map_node(map, hello.from);
    if (hello.from == 0 || hello.from == us || (node != NULL && node->state == TIDE_NODE_REMOVED))
        err =
            tide_diag_err(diag, TIDE_ERR_INVALID, "node %u cannot be a peer of %u", hello.from, us);
    tide_cluster_view_release(peers->view, map);
    if (err == TIDE_OK)
        inbound->from = hello.from;
    return err;
}

static void take_clock(const struct inbound *inbound, int64_t clock_ms)
{
    struct peer *peer = peer_of(inbound->peers, inbound->from, true);
    const int64_t now = tide_clock_mono_ms();

    if (peer == NULL)
        return;
    pthread_mutex_lock(&peer->lock);
    peer->clock_heard_ms = now;
    peer->clock_offset_ms = clock_ms - now;
    pthread_mutex_unlock(&peer->lock);
}

static enum tide_err take_frames(const struct inbound *inbound, struct tide_buf *message)
{
    const struct tide_raft_rpc *peers = inbound->peers;
    struct tide_reader reader;
    struct tide_slice frame;
    enum tide_err err = tide__raft_wire_decompress(message);

    if (err != TIDE_OK)
        return err;
    reader = tide_reader(tide_buf_view(message));
    while ((err = tide__raft_wire_frame_next(&reader, &frame)) == TIDE_OK) {
        struct tide_buf copy = {0};
        int64_t clock_ms;

        if (tide__raft_wire_clock_read(frame, &clock_ms)) {
            take_clock(inbound, clock_ms);
            continue;
        }
        tide_buf_slice(&copy, frame);
        if (tide_buf_ok(&copy) == TIDE_OK)
            peers->receive(peers->context, inbound->from, &copy);
        tide_buf_deinit(&copy);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static void server_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct inbound *inbound = context;
    struct tide_diag diag = {0};
    enum tide_err err;

    if (inbound->from != 0) {
        err = take_frames(inbound, message);
        if (err != TIDE_OK)
            tide_diag_set(&diag, "failed to decode the Raft frames");
    } else {
        err = accept_hello(inbound, tide_buf_view(message), &diag);
        if (err == TIDE_OK)
            node_is_there(inbound->peers, inbound->from);
    }
    if (err == TIDE_OK)
        return;
    if (err != TIDE_ERR_UNAVAILABLE) {
        tide_metric_add(&refused, 1);
        tide_log(TIDE_LOG_WARN, "shardrpc", "refused a stream of Raft frames", "error=%s",
                 diag.text);
    }
    tide_rpc_stream_finish(stream, err, diag.text);
}

static void server_end(void *context, struct tide_rpc_stream *stream)
{
    (void)context;
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void server_closed(void *context, enum tide_err err, const char *detail)
{
    (void)err;
    (void)detail;
    tide_mem_free(context);
}

static void *server_open(void *context, struct tide_rpc_stream *stream,
                         const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler server_handler = {
        .message = server_message, .end = server_end, .closed = server_closed};
    struct inbound *inbound = tide_mem_new(sizeof(*inbound));

    (void)stream;
    if (inbound == NULL)
        return NULL;
    inbound->peers = context;
    *handler = &server_handler;
    return inbound;
}

/* ---- From the outside ---- */

enum tide_err tide_raft_rpc_new(struct tide_rpc_env *env, struct tide_cluster_view *view,
                                tide_raft_rpc_receive_func receive, void *context,
                                struct tide_raft_rpc **out)
{
    struct tide_raft_rpc *peers = tide_mem_new(sizeof(*peers));
    enum tide_err err;

    if (peers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_metrics_register("tide_replication_");
    err = tide_rpc_channels_new(env, &peers->channels);
    if (err != TIDE_OK) {
        tide_mem_free(peers);
        return err;
    }
    peers->view = view;
    peers->receive = receive;
    peers->context = context;
    pthread_mutex_init(&peers->lock, NULL);
    *out = peers;
    return TIDE_OK;
}

enum tide_err tide_raft_rpc_serve(struct tide_rpc_server *server, struct tide_raft_rpc *peers)
{
    const struct tide_rpc_streaming streaming = {
        .method = METHOD, .open = server_open, .context = peers, .tcp = true};

    return tide_rpc_server_streaming(server, &streaming);
}

struct tide_raft_transport tide_raft_rpc_transport(struct tide_raft_rpc *peers, uint32_t node)
{
    TIDE_ASSERT(node != 0);
    atomic_store_explicit(&peers->node, node, memory_order_relaxed);
    return (struct tide_raft_transport){.context = peers, .send = send_frame};
}

bool tide_raft_rpc_clock(struct tide_raft_rpc *peers, uint32_t node, int64_t *clock_ms)
{
    const int64_t now = tide_clock_mono_ms();
    struct peer *peer = peer_of(peers, node, false);
    bool known;

    if (peer == NULL)
        return false;
    pthread_mutex_lock(&peer->lock);
    known = peer->clock_heard_ms != 0 && now - peer->clock_heard_ms < CLOCK_OLD_MS;
    *clock_ms = peer->clock_offset_ms + now;
    pthread_mutex_unlock(&peer->lock);
    return known;
}

void tide_raft_rpc_free(struct tide_raft_rpc *peers)
{
    if (peers == NULL)
        return;
    while (peers->first != NULL) {
        struct peer *peer = peers->first;

        peers->first = peer->next;
        pthread_mutex_lock(&peer->lock);
        tide_rpc_link_deinit(&peer->link);
        drop_all_locked(peer);
        pthread_mutex_unlock(&peer->lock);
        pthread_mutex_destroy(&peer->lock);
        tide_mem_free(peer);
    }
    tide_rpc_channels_free(peers->channels);
    pthread_mutex_destroy(&peers->lock);
    tide_mem_free(peers);
}
