/* Serves "/tide.Cluster/Watch": sends every watcher the newest map, and which shards this node
 * leads. The control leader of a large cluster also relays what the others lead. Streams are used
 * and closed under watch_lock only, so none is used after its end. */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include <stdio.h>

#define QUEUE_BYTES_MAX ((size_t)8 << 20)
#define WATCHERS_MAX 1024u

/* Sends a message, which it takes over. A watcher that does not keep up is cut off, and begins
 * again. */
static void send_locked(struct tide__watcher *watcher, struct tide_buf *message)
{
    if (tide_rpc_stream_send(watcher->stream, message, QUEUE_BYTES_MAX) != TIDE_OK)
        tide_rpc_stream_cancel(watcher->stream);
    tide_buf_deinit(message);
}

void tide__watcher_send_locked(struct tide__watcher *watcher, const Cluster__WatchResponse *update)
{
    struct tide_buf message = {0};

    tide_proto_write(update, &message);
    send_locked(watcher, &message);
}

/* Encodes an update of a map once for all watchers. map may be NULL. */
static void map_update(const struct tide_cluster_map *map, struct tide_buf *out)
{
    struct tide_buf bytes = {0};
    Cluster__WatchResponse update;

    if (map == NULL)
        return;
    cluster__watch_response__init(&update);
    tide_cluster_map_encode(map, &bytes);
    update.map = tide_proto_bytes(tide_buf_view(&bytes));
    tide_proto_write(&update, out);
    out->failed = out->failed || bytes.failed;
    tide_buf_deinit(&bytes);
}

static void send_map_locked(struct tide__watcher *watcher, const struct tide_cluster_map *map,
                            const struct tide_buf *update)
{
    struct tide_buf message = {0};

    if (map == NULL || map->version <= watcher->map_version)
        return;
    watcher->map_version = map->version;
    tide_buf_slice(&message, tide_buf_view(update));
    message.failed = message.failed || update->failed;
    send_locked(watcher, &message);
}

static void send_leads_locked(struct tide__watcher *watcher)
{
    struct tide_control *control = watcher->control;
    Cluster__WatchResponse update;

    cluster__watch_response__init(&update);
    update.node = control->identity.node;
    update.leads = tide_mem_array(TIDE_SHARDS_MAX + 1u, sizeof(Cluster__Leadership *));
    if (update.leads == NULL) {
        tide_rpc_stream_cancel(watcher->stream);
        return;
    }
    /* With those that it leads no longer, which a relay may have failed to pass on. */
    for (uint32_t i = 0; i <= TIDE_SHARDS_MAX; i++)
        if (control->leads[i].term > 0)
            update.leads[update.n_leads++] = &control->leads[i];
    tide__watcher_send_locked(watcher, &update);
    tide_mem_free(update.leads);
}

static bool has_distributor_locked(const struct tide_control *control)
{
    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        if (w->stream != NULL && tide__has_role(w->process.roles, "distributor"))
            return true;
    return tide__has_role(tide__cluster_view_process(control->view).roles, "distributor");
}

/* What a keepalive says to all watchers. */
struct keepalive {
    bool is_due;
    bool has_distributor;
    int64_t cluster_time_ms; /* May be 0. */
    uint32_t *unhealthy_nodes;
    size_t unhealthy_count;
};

/* Sends a keepalive if it is due, or if there are leaders to relay or a time to tell. */
static void send_keepalive_locked(struct tide__watcher *watcher, const struct keepalive *keepalive)
{
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__WatchResponse update;

    cluster__watch_response__init(&update);
    update.no_distributor = !keepalive->has_distributor;
    update.cluster_time_ms = keepalive->cluster_time_ms;
    update.unhealthy_nodes = keepalive->unhealthy_nodes;
    update.n_unhealthy_nodes = keepalive->unhealthy_count;
    if (arena != NULL)
        tide__cluster_view_relay(watcher->control->view, &watcher->relayed, arena, &update);
    if (keepalive->is_due || update.n_relayed_leads > 0 || update.cluster_time_ms != 0)
        tide__watcher_send_locked(watcher, &update);
    tide_arena_free(arena);
}

/* Notes that a cluster expects one of its nodes here. Other roles prove nothing: they may have
 * outlived all ingesters. */
static void note_caller(struct tide_control *control, const Cluster__WatchRequest *request,
                        bool is_foreign)
{
    if (request->cluster_id.len == 0 || request->process == NULL ||
        !tide__has_role(request->process->roles, "ingester") ||
        strlen(request->process->address) >= sizeof(control->caller) ||
        !tide_slice_is_utf8(tide_slice_str(request->process->address)))
        return;
    pthread_mutex_lock(&control->lock);
    snprintf(control->caller, sizeof(control->caller), "%s", request->process->address);
    control->caller_is_foreign = is_foreign;
    control->called_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&control->lock);
}

static void watcher_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct tide__watcher *watcher = context;
    struct tide_control *control = watcher->control;
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__WatchRequest *request = tide_proto_read_new(
        &cluster__watch_request__descriptor, tide_buf_view(message), &arena, &err);

    if (request == NULL) {
        tide_rpc_stream_finish(stream, TIDE_ERR_INVALID, "malformed watch request");
    } else if (map != NULL && request->cluster_id.len > 0 &&
               !tide_slice_eq(tide_proto_slice(request->cluster_id),
                              (struct tide_slice){map->cluster_id, sizeof(map->cluster_id)})) {
        note_caller(control, request, true);
        tide_rpc_stream_finish(stream, TIDE_ERR_INVALID, TIDE__OTHER_CLUSTER);
    } else {
        /* A ruler must know whether its clock is right before it evaluates anything. */
        struct keepalive keepalive = {.cluster_time_ms = tide__control_cluster_time(control)};
        struct tide_buf update = {0};

        if (map == NULL)
            note_caller(control, request, false);
        map_update(map, &update);
        pthread_mutex_lock(&control->watch_lock);
        tide__process_register_locked(watcher, request->process);
        if (!watcher->ready) {
            watcher->ready = true;
            send_map_locked(watcher, map, &update);
            send_leads_locked(watcher);
            keepalive.has_distributor = has_distributor_locked(control);
            send_keepalive_locked(watcher, &keepalive);
        }
        pthread_mutex_unlock(&control->watch_lock);
        tide_buf_deinit(&update);
    }
    tide_arena_free(arena);
    tide_cluster_view_release(control->view, map);
}

static void watcher_end(void *context, struct tide_rpc_stream *stream)
{
    (void)context;
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void watcher_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide__watcher *watcher = context;
    struct tide_control *control = watcher->control;

    (void)err, (void)detail;
    pthread_mutex_lock(&control->watch_lock);
    watcher->ready = false;
    watcher->stream = NULL;
    watcher->gone_ms = tide_clock_mono_ms();
    tide__processes_forget_locked(control, TIDE__FORGET_MS);
    pthread_mutex_unlock(&control->watch_lock);
}

static const struct tide_rpc_stream_handler handler = {
    .message = watcher_message, .end = watcher_end, .closed = watcher_closed};

static void *watcher_open(void *context, struct tide_rpc_stream *stream,
                          const struct tide_rpc_stream_handler **out)
{
    struct tide_control *control = context;
    struct tide__watcher *watcher = tide_mem_new(sizeof(*watcher));

    if (watcher == NULL)
        return NULL;
    watcher->control = control;
    watcher->stream = stream;
    *out = &handler;
    pthread_mutex_lock(&control->watch_lock);
    if (control->watching_ended) {
        pthread_mutex_unlock(&control->watch_lock);
        tide_mem_free(watcher);
        return NULL;
    }
    watcher->next = control->watchers;
    control->watchers = watcher;
    pthread_mutex_unlock(&control->watch_lock);
    return watcher;
}

enum tide_err tide__watch_register(struct tide_control *control, struct tide_rpc_server *server)
{
    return tide_rpc_server_streaming(server,
                                     &(struct tide_rpc_streaming){.method = TIDE__CLUSTER_WATCH,
                                                                  .open = watcher_open,
                                                                  .context = control,
                                                                  .open_max = WATCHERS_MAX});
}

void tide__watch_map(void *context)
{
    struct tide_control *control = context;
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    struct tide_buf update = {0};
    struct keepalive keepalive = {.is_due = false};

    map_update(map, &update);
    pthread_mutex_lock(&control->watch_lock);
    keepalive.has_distributor = has_distributor_locked(control);
    for (struct tide__watcher *watcher = control->watchers; watcher != NULL;
         watcher = watcher->next) {
        if (!watcher->ready)
            continue;
        send_map_locked(watcher, map, &update);
        send_keepalive_locked(watcher, &keepalive);
    }
    pthread_mutex_unlock(&control->watch_lock);
    tide_buf_deinit(&update);
    tide_cluster_view_release(control->view, map);
}

void tide__watch_alive(struct tide_control *control)
{
    uint32_t unhealthy_nodes[TIDE_CLUSTER_NODES_MAX];
    struct keepalive keepalive = {.is_due = true, .unhealthy_nodes = unhealthy_nodes};

    keepalive.cluster_time_ms = tide__control_cluster_time(control);
    keepalive.unhealthy_count = tide__control_unhealthy_nodes(control, unhealthy_nodes);
    /* This process does not watch itself. */
    tide__cluster_view_observe_time(control->view, keepalive.cluster_time_ms);
    tide__cluster_view_avoid(control->view, unhealthy_nodes, keepalive.unhealthy_count);
    pthread_mutex_lock(&control->watch_lock);
    keepalive.has_distributor = has_distributor_locked(control);
    tide__cluster_view_distributor(control->view, control->identity.node,
                                   keepalive.has_distributor);
    tide__processes_forget_locked(control, TIDE__FORGET_MS);
    for (struct tide__watcher *watcher = control->watchers; watcher != NULL;
         watcher = watcher->next)
        /* Messages that still wait are a keepalive already. */
        if (watcher->ready && tide_rpc_stream_queued(watcher->stream) == 0)
            send_keepalive_locked(watcher, &keepalive);
    pthread_mutex_unlock(&control->watch_lock);
}

void tide__watch_end(struct tide_control *control)
{
    pthread_mutex_lock(&control->watch_lock);
    control->watching_ended = true;
    for (struct tide__watcher *watcher = control->watchers; watcher != NULL;
         watcher = watcher->next)
        if (watcher->stream != NULL)
            tide_rpc_stream_finish(watcher->stream, TIDE_ERR_UNAVAILABLE, "this node is stopping");
    pthread_mutex_unlock(&control->watch_lock);
    tide__relay_end_all(control);
}

void tide_control_set_leadership(struct tide_control *control, uint32_t shard, uint64_t term,
                                 bool leads)
{
    const uint32_t slot = shard == TIDE_CLUSTER_CONTROL ? TIDE_SHARDS_MAX : shard;
    Cluster__Leadership *lead;
    Cluster__WatchResponse update;

    if (slot > TIDE_SHARDS_MAX)
        return;
    lead = &control->leads[slot];
    cluster__watch_response__init(&update);
    update.n_leads = 1;
    update.leads = &lead;
    pthread_mutex_lock(&control->watch_lock);
    update.node = control->identity.node;
    /* A shard that a recovery has created again may have a lower term than the lost one. */
    if (leads || term >= lead->term) {
        cluster__leadership__init(lead);
        lead->shard = shard;
        lead->term = term;
        lead->leads = leads;
        tide_cluster_view_set_leadership(control->view, shard, update.node, term, leads);
        for (struct tide__watcher *watcher = control->watchers; watcher != NULL;
             watcher = watcher->next)
            if (watcher->ready)
                tide__watcher_send_locked(watcher, &update);
    }
    pthread_mutex_unlock(&control->watch_lock);
}
