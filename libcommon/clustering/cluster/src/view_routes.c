/* How a process reaches the ingesters. If the watch of one is lost, a second watch tries other
 * ingesters as proxies, like the indirect probes of SWIM (Das, Gupta, Motivala 2002). While that
 * one gets messages, all calls to the node take its route. */
#include "view_state_private.h"

#include "tide/base/clock.h"

/* A node that hangs delays reads by a quarter of a second once in this time. */
#define SUSPECT_MS 5000
/* Long enough for the watch of an unreachable node to become lost. */
#define PROBE_MS 3000
/* So many ingesters are tried as proxies, first without a pause. The node is probably down if all
 * fail. */
#define PROXIES_MAX 4u
#define PROXY_PAUSE_MS 1000
/* By then the control leader has noticed if the node is down, which is another alarm. */
#define UNREACHABLE_MS 4500

struct watch *tide__view_watch_of(const struct tide_cluster_view *view, uint32_t node)
{
    struct watch *watch = node == 0 ? NULL : view->watches;

    while (watch != NULL && (watch->node != node || watch->obsolete))
        watch = watch->next;
    return watch;
}

/* ---- Connections ---- */

struct tide_rpc_channel *tide__view_channel(struct tide_cluster_view *view, uint32_t node)
{
    const struct tide_cluster_node *in_map =
        view->map == NULL ? NULL : tide_cluster_map_node(view->map, node);

    return in_map == NULL ? NULL : tide_rpc_channels_get(view->channels, in_map->address, node);
}

struct tide_rpc_channel *tide__cluster_view_channel_at(struct tide_cluster_view *view,
                                                       const char *address)
{
    return tide_rpc_channels_get(view->channels, address, 0);
}

struct tide_rpc_channel *tide_cluster_view_proxied_channel(struct tide_cluster_view *view,
                                                           uint32_t node)
{
    struct tide_rpc_channel *channel;
    const struct watch *watch;

    pthread_mutex_lock(&view->lock);
    watch = tide__view_watch_of(view, node);
    channel = watch != NULL && tide__watch_is_proxied(watch) ? watch->proxied->channel : NULL;
    pthread_mutex_unlock(&view->lock);
    return channel;
}

struct tide_rpc_channel *tide_cluster_view_channel(struct tide_cluster_view *view, uint32_t node)
{
    struct tide_rpc_channel *channel = tide_cluster_view_proxied_channel(view, node);

    if (channel != NULL)
        return channel;
    pthread_mutex_lock(&view->lock);
    channel = tide__view_channel(view, node);
    pthread_mutex_unlock(&view->lock);
    return channel;
}

bool tide_cluster_view_is_reachable(struct tide_cluster_view *view, uint32_t node)
{
    const struct watch *watch;
    bool is_reachable;

    pthread_mutex_lock(&view->lock);
    watch = tide__view_watch_of(view, node);
    is_reachable = watch == NULL || !watch->lost || tide__watch_is_proxied(watch);
    pthread_mutex_unlock(&view->lock);
    return is_reachable;
}

void tide_cluster_view_probe(struct tide_cluster_view *view, uint32_t node)
{
    struct watch *watch;

    pthread_mutex_lock(&view->lock);
    watch = tide__view_watch_of(view, node);
    if (watch != NULL) {
        watch->probe_until_ms = tide_clock_mono_ms() + PROBE_MS;
        if (!watch->wanted)
            tide_worker_wake(view->worker);
    }
    pthread_mutex_unlock(&view->lock);
}

void tide_cluster_view_suspect(struct tide_cluster_view *view, uint32_t node)
{
    atomic_store_explicit(&view->suspect_until_ms[node % TIDE_CLUSTER_NODES_MAX],
                          tide_clock_mono_ms() + SUSPECT_MS, memory_order_relaxed);
}

void tide__cluster_view_avoid(struct tide_cluster_view *view, const uint32_t *nodes, size_t count)
{
    pthread_mutex_lock(&view->lock);
    for (size_t i = 0; i < count; i++)
        if (nodes[i] != view->self)
            tide_cluster_view_suspect(view, nodes[i]);
    pthread_mutex_unlock(&view->lock);
}

bool tide_cluster_view_is_suspect(struct tide_cluster_view *view, uint32_t node)
{
    const int64_t until_ms = atomic_load_explicit(
        &view->suspect_until_ms[node % TIDE_CLUSTER_NODES_MAX], memory_order_relaxed);

    return until_ms != 0 && tide_clock_mono_ms() < until_ms;
}

void tide_cluster_view_set_bucket_age(struct tide_cluster_view *view, int64_t age_ms)
{
    atomic_store_explicit(&view->bucket_age_ms, age_ms, memory_order_relaxed);
}

int64_t tide_cluster_view_bucket_age_ms(const struct tide_cluster_view *view)
{
    return atomic_load_explicit(&view->bucket_age_ms, memory_order_relaxed);
}

const char *tide_cluster_view_zone(const struct tide_cluster_view *view)
{
    return view->zone;
}

bool tide_cluster_view_address(struct tide_cluster_view *view, uint32_t node,
                               char out[TIDE_CLUSTER_ADDRESS_BYTES])
{
    const struct tide_cluster_node *in_map;

    pthread_mutex_lock(&view->lock);
    in_map = view->map == NULL ? NULL : tide_cluster_map_node(view->map, node);
    if (in_map != NULL)
        memcpy(out, in_map->address, TIDE_CLUSTER_ADDRESS_BYTES);
    pthread_mutex_unlock(&view->lock);
    return in_map != NULL;
}

/* ---- Proxies ---- */

static bool is_member(const struct tide_cluster_node *node)
{
    return node != NULL && node->state != TIDE_NODE_REMOVED;
}

struct tide_rpc_channel *tide__cluster_view_resolve(void *context, uint32_t node)
{
    struct tide_cluster_view *view = context;
    struct tide_rpc_channel *channel = NULL;
    const struct watch *watch;

    pthread_mutex_lock(&view->lock);
    watch = tide__view_watch_of(view, node);
    /* A refusal lets the caller try the next proxy without waiting for a timeout. */
    if (watch != NULL && !watch->lost && view->map != NULL &&
        is_member(tide_cluster_map_node(view->map, node)))
        channel = watch->channel;
    pthread_mutex_unlock(&view->lock);
    return channel;
}

/* Lists proxies for a node, and returns their number. Those of its copyset come first: they have
 * its followers, and are in other zones. Processes begin at different nodes, to spread the load. */
static uint32_t list_proxies(const struct tide_cluster_view *view,
                             const struct tide_cluster_node *target, struct watch *out[PROXIES_MAX])
{
    const struct tide_cluster_map *map = view->map;
    const uint32_t first = (uint32_t)(view->process.message.id % map->node_count);
    uint32_t count = 0;

    for (uint32_t i = 0; i < 2 * map->node_count && count < PROXIES_MAX; i++) {
        const struct tide_cluster_node *node = &map->nodes[(first + i) % map->node_count];
        struct watch *watch;

        if ((node->copyset == target->copyset) != (i < map->node_count) || !is_member(node))
            continue;
        watch = tide__view_watch_of(view, node->id);
        if (watch != NULL && !watch->lost)
            out[count++] = watch;
    }
    return count;
}

struct tide_rpc_channel *tide__view_next_proxy(struct watch *watch, int64_t now_ms)
{
    const struct tide_cluster_view *view = watch->view;
    const struct tide_cluster_node *target =
        view->map == NULL ? NULL : tide_cluster_map_node(view->map, watch->node);
    struct watch *proxies[PROXIES_MAX], *proxy;
    const uint32_t count =
        now_ms >= watch->proxy_at_ms && is_member(target) ? list_proxies(view, target, proxies) : 0;

    if (count == 0)
        return NULL;
    for (uint32_t i = 0; i < count; i++) /* The same partition may cut them off. */
        proxies[i]->probe_until_ms = now_ms + PROBE_MS;
    proxy = proxies[watch->proxy_attempts++ % count];
    watch->proxy_at_ms = watch->proxy_attempts < PROXIES_MAX ? 0 : now_ms + PROXY_PAUSE_MS;
    return tide_rpc_channels_get_proxied(view->channels, proxy->channel, watch->node);
}

/* ---- What this process reports ---- */

Cluster__Unreachable__Cause tide__unreachable_cause(const char *detail)
{
    if (strstr(detail, TIDE_RPC_WRONG_NODE) != NULL)
        return CLUSTER__UNREACHABLE__CAUSE__ADDRESS_REUSED;
    if (strstr(detail, TIDE__OTHER_CLUSTER) != NULL)
        return CLUSTER__UNREACHABLE__CAUSE__OTHER_CLUSTER;
    if (strstr(detail, TIDE_RPC_UNRESOLVED) != NULL)
        return CLUSTER__UNREACHABLE__CAUSE__NAME_NOT_RESOLVED;
    return CLUSTER__UNREACHABLE__CAUSE__NO_CONNECTION;
}

bool tide__view_list_unreachable(struct tide_cluster_view *view, int64_t now_ms)
{
    size_t count = 0;
    bool has_changed = false;

    for (const struct watch *watch = view->watches; watch != NULL && count < TIDE__UNREACHABLE_MAX;
         watch = watch->next) {
        Cluster__Unreachable *item = &view->unreachable[count];

        if (!watch->lost || watch->obsolete || now_ms - watch->told_ms < UNREACHABLE_MS)
            continue;
        has_changed = has_changed || item->node != watch->node || item->cause != watch->cause;
        cluster__unreachable__init(item);
        item->node = watch->node;
        item->cause = watch->cause;
        count++;
    }
    has_changed = has_changed || count != view->unreachable_count;
    view->unreachable_count = count;
    return has_changed;
}

void tide__view_describe(const struct tide_cluster_view *view, struct tide__process *out)
{
    const Cluster__Process process = tide__cluster_view_process(view);

    (void)tide__process_copy(&process, out); /* It was checked when the view was made. */
    out->message.clock_error_ms = view->clock_error_ms;
    for (size_t i = 0; i < view->unreachable_count; i++)
        tide__process_add_unreachable(out, &view->unreachable[i]);
}

void tide__cluster_view_describe(struct tide_cluster_view *view, struct tide__process *out)
{
    pthread_mutex_lock(&view->lock);
    tide__view_describe(view, out);
    pthread_mutex_unlock(&view->lock);
}
