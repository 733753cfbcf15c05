/* The streams on which a view watches ingesters, and the leaders that it learns from them. */
#include "view_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/proto/proto.h"
#include "tide/rpc/link.h"

#include <stdlib.h>

/* The time between ticks while all nodes send their messages in time. A stream that ends wakes the
 * thread. */
#define QUIET_TICK_MS 1000
/* Servers send a message every second. */
#define SILENCE_MS 5000
/* The same for a node whose connection is broken. If the node still works, a new stream has brought
 * a message by then. */
#define BROKEN_MS 2000
/* Up to this many ingesters, each process watches all of them: a relay would save little. */
#define DIRECT_NODES_MAX 5u
/* If the control leader has relayed nothing for this long, the nodes that could succeed it are
 * watched. An election takes about as long. */
#define RELAY_LATE_MS 1500
/* A node that no control leader has relayed for this long is watched. It is longer than a change of
 * the control leader takes, so that this does not make all processes connect to all nodes. */
#define RELAY_LOST_MS 4000
/* The connection to a node that is not watched is closed after this time without a call. */
#define IDLE_MS 10000
/* If one ingester has a distributor, it says so within this time after another one has none. */
#define DISTRIBUTOR_MS 1500
/* After this many ticks without a message a node counts as lost. Ticks are counted instead of time,
 * since a halt of this process says nothing about other nodes. */
#define LOST_TICKS (10000 / TICK_MS)
/* An election, or the search for a proxy, takes less than this. */
#define LEADERLESS_MS 3000

TIDE_GAUGE(leaderless, "tide_cluster_leaderless_shards", "",
           "Shards without a known leader for 3 s. They are unavailable for writes and queries.");
TIDE_GAUGE(watched, "tide_cluster_watched_nodes", "",
           "Ingesters from which this process receives cluster updates.");

/* ---- Leaders ---- */

static uint32_t leader_slot(uint32_t shard)
{
    return shard == TIDE_CLUSTER_CONTROL ? LEADERS - 1 : shard;
}

uint32_t tide_cluster_view_leader(struct tide_cluster_view *view, uint32_t shard, uint64_t *term)
{
    struct leader leader = {0};

    if (leader_slot(shard) >= LEADERS)
        return 0;
    pthread_mutex_lock(&view->lock);
    leader = view->leaders[leader_slot(shard)];
    pthread_mutex_unlock(&view->lock);
    if (term != NULL)
        *term = leader.term;
    return leader.node;
}

/* The highest term wins, unless the shard has been without a leader for longer than an election
 * takes. Terms follow the wall clock, and that of a lost leader may have been far ahead. A
 * recovered shard then continues with a lower term.
 *
 * A relay sends only the last state of a shard. So if that has no leader, it also ends the
 * leadership of other nodes in earlier terms. */
static void set_leadership(struct tide_cluster_view *view, uint32_t shard, uint32_t node,
                           uint64_t term, bool leads, bool is_relayed)
{
    struct leader *leader, next;

    if (leader_slot(shard) >= LEADERS)
        return;
    pthread_mutex_lock(&view->lock);
    leader = &view->leaders[leader_slot(shard)];
    next = *leader;
    if (leads && (term >= leader->term || tide_cluster_view_is_leaderless(view, shard)))
        next = (struct leader){.node = node, .term = term};
    else if (!leads &&
             (leader->node == node ? term >= leader->term : is_relayed && term > leader->term))
        next = (struct leader){.former = node, .term = term};
    if (next.node != leader->node || next.term != leader->term) {
        if (next.node != 0)
            atomic_store_explicit(&view->is_leaderless[leader_slot(shard)], false,
                                  memory_order_relaxed);
        *leader = next;
        leader->change = ++view->leader_changes;
        view->dirty = true;
        tide_worker_wake(view->worker);
    }
    pthread_mutex_unlock(&view->lock);
}

void tide_cluster_view_set_leadership(struct tide_cluster_view *view, uint32_t shard, uint32_t node,
                                      uint64_t term, bool leads)
{
    set_leadership(view, shard, node, term, leads, false);
}

bool tide_cluster_view_is_leaderless(struct tide_cluster_view *view, uint32_t shard)
{
    return shard < TIDE_SHARDS_MAX &&
           atomic_load_explicit(&view->is_leaderless[shard], memory_order_relaxed);
}

static bool is_unreachable_locked(const struct tide_cluster_view *view, uint32_t node)
{
    const struct watch *watch = tide__view_watch_of(view, node);

    return watch != NULL && watch->unreachable_ticks >= LOST_TICKS;
}

bool tide_cluster_view_lost_quorum(struct tide_cluster_view *view, uint32_t shard)
{
    uint32_t voters = 0, unreachable = 0;

    pthread_mutex_lock(&view->lock);
    if (view->map != NULL && shard < view->map->shard_count && view->leaders[shard].node == 0) {
        const struct tide_cluster_shard *in_map = &view->map->shards[shard];

        for (uint32_t i = 0; i < in_map->replica_count; i++) {
            if (in_map->replicas[i].state == TIDE_REPLICA_JOINING ||
                in_map->replicas[i].state == TIDE_REPLICA_LEAVING)
                continue;
            voters++;
            unreachable += is_unreachable_locked(view, TIDE_RAFT_NODE_OF(in_map->replicas[i].id));
        }
    }
    pthread_mutex_unlock(&view->lock);
    return unreachable > 0 && 2 * unreachable >= voters;
}

bool tide_cluster_view_connected(struct tide_cluster_view *view)
{
    bool connected = false;

    pthread_mutex_lock(&view->lock);
    for (const struct watch *watch = view->watches; watch != NULL; watch = watch->next)
        connected |= watch->node != 0 && watch->connected;
    pthread_mutex_unlock(&view->lock);
    return connected;
}

/* ---- The relay of leaders ---- */

static bool is_large_locked(const struct tide_cluster_view *view)
{
    uint32_t count = 0;

    for (uint32_t i = 0; view->map != NULL && i < view->map->node_count; i++)
        count += view->map->nodes[i].state != TIDE_NODE_REMOVED;
    return count > DIRECT_NODES_MAX;
}

static bool leads_control_locked(const struct tide_cluster_view *view)
{
    return view->self != 0 && view->leaders[LEADERS - 1].node == view->self;
}

/* Returns whether a node of a large cluster must be watched. */
static bool needs_watch_locked(const struct tide_cluster_view *view, const struct watch *watch,
                               int64_t now_ms)
{
    const uint32_t relay = view->leaders[LEADERS - 1].node;

    /* A relay would not repeat what this process has forgotten about a lost node. */
    if (leads_control_locked(view) || watch->node == relay || watch->lost ||
        now_ms < watch->probe_until_ms || now_ms - watch->relayed_ms > RELAY_LOST_MS)
        return true;
    return (relay == 0 || now_ms - view->relay_ms > RELAY_LATE_MS) &&
           tide_cluster_shard_replica_on(&view->map->control, watch->node) != NULL;
}

static void take_relayed(struct tide_cluster_view *view, const Cluster__WatchResponse *update)
{
    const int64_t now_ms = tide_clock_mono_ms();

    for (size_t i = 0; i < update->n_relayed_leads; i++) {
        const Cluster__Leadership *lead = update->relayed_leads[i];

        set_leadership(view, lead->shard, lead->node, lead->term, lead->leads, true);
    }
    if (update->n_relayed_nodes == 0 || update->n_relayed_nodes > TIDE_CLUSTER_NODES_MAX)
        return;
    pthread_mutex_lock(&view->lock);
    view->relay_ms = now_ms;
    for (struct watch *watch = view->watches; watch != NULL; watch = watch->next)
        for (size_t i = 0; i < update->n_relayed_nodes; i++)
            if (update->relayed_nodes[i] == watch->node)
                watch->relayed_ms = now_ms;
    pthread_mutex_unlock(&view->lock);
}

/* Returns false if there is no memory. */
static bool relay_leads_locked(const struct tide_cluster_view *view, uint64_t since,
                               struct tide_arena *arena, Cluster__WatchResponse *out)
{
    out->relayed_leads = tide_arena_alloc(arena, LEADERS * sizeof(Cluster__Leadership *));
    if (out->relayed_leads == NULL)
        return false;
    for (uint32_t i = 0; i < LEADERS; i++) {
        const struct leader *leader = &view->leaders[i];
        Cluster__Leadership *lead;

        /* That a node is silent is not relayed: others may still hear it. */
        if (leader->change <= since || (leader->node == 0 && leader->former == 0))
            continue;
        lead = tide_arena_alloc(arena, sizeof(*lead));
        if (lead == NULL)
            return false;
        cluster__leadership__init(lead);
        lead->shard = i == LEADERS - 1 ? TIDE_CLUSTER_CONTROL : i;
        lead->term = leader->term;
        lead->leads = leader->node != 0;
        lead->node = lead->leads ? leader->node : leader->former;
        out->relayed_leads[out->n_relayed_leads++] = lead;
    }
    return true;
}

void tide__cluster_view_relay(struct tide_cluster_view *view, uint64_t *relayed,
                              struct tide_arena *arena, Cluster__WatchResponse *out)
{
    pthread_mutex_lock(&view->lock);
    if (leads_control_locked(view) && is_large_locked(view) &&
        (*relayed == view->leader_changes || relay_leads_locked(view, *relayed, arena, out)))
        out->relayed_nodes = tide_arena_alloc(arena, TIDE_CLUSTER_NODES_MAX * sizeof(uint32_t));
    if (out->relayed_nodes != NULL) {
        *relayed = view->leader_changes;
        out->relayed_nodes[out->n_relayed_nodes++] = view->self;
        for (const struct watch *watch = view->watches; watch != NULL; watch = watch->next)
            if (watch->node != 0 && watch->heard && watch->connected &&
                out->n_relayed_nodes < TIDE_CLUSTER_NODES_MAX)
                out->relayed_nodes[out->n_relayed_nodes++] = watch->node;
    }
    pthread_mutex_unlock(&view->lock);
}

/* ---- Streams ---- */

static enum tide_err apply_update(const struct watch *watch, struct tide_slice bytes,
                                  struct tide_diag *diag)
{
    struct tide_cluster_view *view = watch->view;
    struct tide_cluster_map *map;
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__WatchResponse *update =
        tide_proto_read_new(&cluster__watch_response__descriptor, bytes, &arena, &err);

    if (update == NULL) {
        tide_diag_set(diag, "%s", tide_err_text(err));
    } else if (update->map.len > 0) {
        err = tide_cluster_map_decode(tide_proto_slice(update->map), &map, diag);
        /* The stream was opened before this process knew its cluster. The next one names it. */
        if (err == TIDE_OK && !tide__view_offer_owned(view, map))
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s", TIDE__OTHER_CLUSTER);
    }
    for (size_t i = 0; update != NULL && err == TIDE_OK && i < update->n_leads; i++)
        tide_cluster_view_set_leadership(view, update->leads[i]->shard, update->node,
                                         update->leads[i]->term, update->leads[i]->leads);
    if (update != NULL && err == TIDE_OK)
        take_relayed(view, update);
    if (update != NULL && err == TIDE_OK)
        tide__cluster_view_observe_time(view, update->cluster_time_ms);
    if (update != NULL && err == TIDE_OK)
        tide__cluster_view_avoid(view, update->unhealthy_nodes, update->n_unhealthy_nodes);
    if (update != NULL && update->question != NULL)
        tide__broadcast_receive(view, watch->channel, update->question);
    if (update != NULL && update->map.len == 0 && update->node == 0 && update->question == NULL)
        /* It is a keepalive. */
        tide__cluster_view_distributor(view, watch->node, !update->no_distributor);
    /* Nodes that have not joined yet accept calls that are meant for others. */
    if (update != NULL && update->node != 0 && watch->node != 0 && update->node != watch->node)
        tide_rpc_channel_reset(watch->channel);
    tide_arena_free(arena);
    return err;
}

static enum tide_err watch_message(void *context, struct tide_buf *message)
{
    struct watch *watch = context;
    struct tide_cluster_view *view = watch->view;
    struct tide_diag diag = {""};
    enum tide_err err;

    /* This comes first, or the leaders in the message could be forgotten at once. */
    pthread_mutex_lock(&view->lock);
    watch->heard = true;
    watch->connected = watch->wanted;
    watch->lost = false;
    watch->unreachable_ticks = 0;
    watch->heard_ms = watch->told_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&view->lock);
    err = apply_update(watch, tide_buf_view(message), &diag);
    if (err == TIDE_ERR_NEWER || err == TIDE_ERR_UNSUPPORTED)
        tide__cluster_view_exclude(view, &diag);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "cluster", "rejected a cluster update", "node=%u error=%s",
                 watch->node, diag.text);
    return err;
}

static void watch_closed(void *context, enum tide_err err, const char *detail)
{
    struct watch *watch = context;
    struct tide_cluster_view *view = watch->view;
    struct tide_diag diag = {""};

    tide_diag_set(&diag, "%s: %s", watch->address != NULL ? watch->address : "ingester",
                  detail[0] != 0 ? detail : tide_err_text(err));
    watch->heard = false;
    watch->cause = tide__unreachable_cause(detail);
    if (watch->node != 0 && watch->node == view->leaders[LEADERS - 1].node)
        view->relay_ms = 0;
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        view->last_error = diag;
    tide_worker_wake(view->worker);
}

/* Says which cluster is meant and what this process is, unless the ingester has heard it. */
static void watch_request(void *context, struct tide_buf *out)
{
    struct watch *watch = context;
    const struct tide_cluster_view *view = watch->view;
    const uint8_t *cluster = view->pinned                             ? view->pin
                             : view->map != NULL && !view->map_is_old ? view->map->cluster_id
                                                                      : NULL;
    struct tide__process process;
    Cluster__WatchRequest request;

    if (watch->registered)
        return;
    cluster__watch_request__init(&request);
    if (cluster != NULL)
        request.cluster_id = tide_proto_bytes((struct tide_slice){cluster, sizeof(view->pin)});
    tide__view_describe(view, &process);
    /* An ingester includes this in its reports. */
    process.message.differing = view->self == 0 ? view->differing : 0;
    if (process.message.id != 0)
        request.process = &process.message;
    tide_proto_write(&request, out);
    watch->registered = true;
}

static struct tide_rpc_channel *watch_open(void *context, struct tide_buf *hello)
{
    struct watch *watch = context;

    watch->heard = false;
    watch->heard_ms = tide_clock_mono_ms();
    watch->registered = false;
    watch_request(watch, hello);
    return watch->channel;
}

static const struct tide_rpc_link_owner watch_owner = {.method = TIDE__CLUSTER_WATCH,
                                                       .open = watch_open,
                                                       .next = watch_request,
                                                       .message = watch_message,
                                                       .closed = watch_closed};

/* Sends the description of this process to all ingesters again. */
static void send_process_locked(struct tide_cluster_view *view)
{
    for (struct watch *watch = view->watches; watch != NULL; watch = watch->next) {
        for (struct watch *each = watch; each != NULL; each = each->proxied) {
            each->registered = false;
            tide_rpc_link_flush(&each->link);
        }
    }
}

void tide_cluster_view_set_mismatched_settings(struct tide_cluster_view *view, uint32_t count)
{
    pthread_mutex_lock(&view->lock);
    if (view->differing != count) {
        view->differing = count;
        send_process_locked(view);
    }
    pthread_mutex_unlock(&view->lock);
}

void tide_cluster_view_set_has_rules(struct tide_cluster_view *view, bool has_rules)
{
    pthread_mutex_lock(&view->lock);
    if (atomic_exchange(&view->has_rules, has_rules) != has_rules)
        send_process_locked(view);
    pthread_mutex_unlock(&view->lock);
}

void tide__cluster_view_observe_time(struct tide_cluster_view *view, int64_t cluster_time_ms)
{
    pthread_mutex_lock(&view->lock);
    tide__cluster_time_observe(&view->time, cluster_time_ms, tide_clock_mono_ms());
    pthread_mutex_unlock(&view->lock);
}

int64_t tide__cluster_view_time(struct tide_cluster_view *view)
{
    int64_t time_ms;

    pthread_mutex_lock(&view->lock);
    time_ms = view->time.is_known ? tide_clock_mono_ms() + view->time.offset_ms : 0;
    pthread_mutex_unlock(&view->lock);
    return time_ms;
}

static int64_t clock_error_locked(struct tide_cluster_view *view)
{
    return tide__cluster_time_check(&view->time, tide_clock_wall_ms(), tide_clock_mono_ms());
}

bool tide_cluster_view_has_wrong_clock(struct tide_cluster_view *view)
{
    bool is_wrong;

    pthread_mutex_lock(&view->lock);
    is_wrong = clock_error_locked(view) != 0;
    pthread_mutex_unlock(&view->lock);
    return is_wrong;
}

/* Tells the ingesters and the log if the wall clock has become wrong or right, or has jumped again.
 */
static void report_clock_locked(struct tide_cluster_view *view)
{
    const int64_t error_ms = clock_error_locked(view);

    if (llabs(error_ms - view->clock_error_ms) < TIDE__CLOCK_RIGHT_MS)
        return;
    if (error_ms != 0)
        tide_log(TIDE_LOG_WARN, "cluster",
                 "the clock differs from that of most ingesters: correct it", "ahead_seconds=%lld",
                 (long long)(error_ms / 1000));
    else
        tide_log(TIDE_LOG_INFO, "cluster", "the clock agrees with that of most ingesters again",
                 NULL);
    view->clock_error_ms = error_ms;
    send_process_locked(view);
}

/* Returns whether distributors watch a node. In a large cluster they need only the control leader,
 * so it means nothing if another node has none. */
static bool is_watched_by_all_locked(const struct tide_cluster_view *view, uint32_t node)
{
    return !is_large_locked(view) || (node != 0 && node == view->leaders[LEADERS - 1].node);
}

void tide__cluster_view_distributor(struct tide_cluster_view *view, uint32_t node,
                                    bool is_connected)
{
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(&view->lock);
    if (is_connected) {
        view->distributor_ms = now_ms;
    } else if (view->distributor_ms != 0 && now_ms - view->distributor_ms > DISTRIBUTOR_MS &&
               is_watched_by_all_locked(view, node)) {
        view->outage_start_ms = view->distributor_ms;
        view->outage_end_ms = now_ms;
    }
    pthread_mutex_unlock(&view->lock);
}

bool tide_cluster_view_distributor_outage(struct tide_cluster_view *view, int64_t *start_ms,
                                          int64_t *end_ms)
{
    pthread_mutex_lock(&view->lock);
    *start_ms = view->outage_start_ms;
    *end_ms = view->outage_end_ms;
    pthread_mutex_unlock(&view->lock);
    return *end_ms != 0;
}

static struct watch *watch_new_locked(struct tide_cluster_view *view, uint32_t node,
                                      const char *address)
{
    struct watch *watch = tide_mem_new(sizeof(*watch));

    if (watch == NULL)
        return NULL;
    watch->view = view;
    watch->node = node;
    watch->address = address;
    watch->relayed_ms = tide_clock_mono_ms();
    watch->channel = address == NULL ? tide__view_channel(view, node)
                                     : tide_rpc_channels_get(view->channels, address, 0);
    if (watch->channel == NULL) {
        tide_mem_free(watch);
        return NULL;
    }
    tide_rpc_link_init(&watch->link, &watch_owner, watch, &view->lock, node);
    watch->next = view->watches;
    view->watches = watch;
    return watch;
}

/* Releases the lock while it waits for streams to end. NULL is allowed. */
static void watch_free_locked(struct watch *watch)
{
    while (watch != NULL) {
        struct watch *proxied = watch->proxied;

        tide_rpc_link_deinit(&watch->link);
        tide_mem_free(watch);
        watch = proxied;
    }
}

/* Watches a lost node through a proxy, until it responds directly again. */
static void keep_proxied_locked(struct watch *watch, int64_t now_ms)
{
    const bool is_needed = watch->lost && watch->wanted;
    struct watch *proxied = watch->proxied;

    if (proxied == NULL && is_needed && (proxied = tide_mem_new(sizeof(*proxied))) != NULL) {
        *proxied = (struct watch){.view = watch->view, .node = watch->node};
        tide_rpc_link_init(&proxied->link, &watch_owner, proxied, &watch->view->lock, 0);
        watch->proxied = proxied;
    }
    if (proxied == NULL)
        return;
    if (is_needed && proxied->heard && watch->proxy_attempts > 0) {
        tide_log(TIDE_LOG_INFO, "cluster", "reaching a node through another ingester", "node=%u",
                 watch->node);
        tide_rpc_channel_wake(watch->channel); /* It may only have restarted. */
    }
    if (!is_needed || proxied->heard)
        watch->proxy_attempts = watch->unreachable_ticks = 0;
    if (proxied->link.stream != NULL) {
        if (!is_needed || now_ms - proxied->heard_ms > SILENCE_MS)
            tide_rpc_link_cancel(&proxied->link);
    } else if (is_needed && (proxied->channel = tide__view_next_proxy(watch, now_ms)) != NULL) {
        tide_rpc_link_wake(&proxied->link); /* Its pause was meant for the last proxy. */
        (void)tide_rpc_link_open(&proxied->link);
    }
}

/* Gives each node of the map a watch, and drops those of nodes that have left or moved. */
static void follow_map_locked(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map = view->map;

    for (struct watch *watch = view->watches; watch != NULL; watch = watch->next) {
        const struct tide_cluster_node *node = tide_cluster_map_node(map, watch->node);

        if (watch->node != 0 &&
            (node == NULL || node->state == TIDE_NODE_REMOVED || watch->node == view->self ||
             tide__view_channel(view, watch->node) != watch->channel))
            watch->obsolete = true;
    }
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide_cluster_node *node = &map->nodes[i];

        if (node->state != TIDE_NODE_REMOVED && node->id != view->self &&
            tide__view_watch_of(view, node->id) == NULL)
            (void)watch_new_locked(view, node->id, NULL);
    }
}

/* Forgets which shards an unreachable node leads. Once it is back, it reports them again. */
static void forget_silent_locked(struct tide_cluster_view *view, struct watch *watch,
                                 int64_t now_ms)
{
    const int64_t patience_ms = watch->heard ? SILENCE_MS : BROKEN_MS;

    if (watch->node == 0 || !watch->wanted || now_ms - watch->told_ms <= patience_ms)
        return;
    watch->connected = false;
    watch->lost = true;
    if (tide__watch_is_proxied(watch))
        return;
    for (uint32_t i = 0; i < LEADERS; i++) {
        if (view->leaders[i].node != watch->node)
            continue;
        view->leaders[i].node = 0;
        view->dirty = true;
    }
}

static void count_leaderless_locked(struct tide_cluster_view *view, int64_t now_ms)
{
    int64_t count = 0;

    for (uint32_t i = 0; view->map != NULL && i < tide_cluster_map_settled_count(view->map); i++) {
        struct leader *leader = &view->leaders[i];

        if (leader->node != 0)
            continue;
        if (leader->missing_ms == 0)
            leader->missing_ms = now_ms;
        /* A process that has just started knows no leader. If that counted, a rolling restart
         * would look like a long outage to the alert. */
        if (now_ms - leader->missing_ms < LEADERLESS_MS)
            continue;
        count++;
        atomic_store_explicit(&view->is_leaderless[i], true, memory_order_relaxed);
    }
    tide_metric_set(&leaderless, count);
}

/* Returns whether the map has nodes at the addresses of seeds, and all are decommissioned. */
static bool seeds_removed_locked(const struct tide_cluster_view *view)
{
    bool some = false;

    for (uint32_t i = 0; i < view->map->node_count; i++) {
        for (uint32_t k = 0; k < view->seed_count; k++) {
            if (strcmp(view->map->nodes[i].address, view->seeds[k]) != 0)
                continue;
            if (view->map->nodes[i].state != TIDE_NODE_REMOVED)
                return false;
            some = true;
        }
    }
    return some;
}

/* Returns whether to contact the seeds: no node of the map has been connected for a while, or
 * successors of the seeds have to learn that the cluster exists (control/join.c). */
static bool seeds_wanted_locked(struct tide_cluster_view *view, int64_t now_ms)
{
    int64_t connected = 0;
    bool is_replaced = false;

    for (struct watch *watch = view->watches; watch != NULL; watch = watch->next) {
        connected += watch->node != 0 && watch->heard;
        is_replaced |= watch->lost && watch->cause == CLUSTER__UNREACHABLE__CAUSE__ADDRESS_REUSED;
    }
    tide_metric_set(&watched, connected);
    if (connected > 0)
        view->connected_ms = now_ms;
    return view->map == NULL || now_ms - view->connected_ms > SILENCE_MS ||
           (view->self != 0 && (is_replaced || seeds_removed_locked(view)));
}

static void set_wanted_locked(struct watch *watch, bool wanted, int64_t now_ms)
{
    if (wanted == watch->wanted)
        return;
    watch->wanted = wanted;
    watch->connected = false;
    watch->told_ms = now_ms;
    watch->unreachable_ticks = 0;
}

void tide__view_keep_watches(struct tide_cluster_view *view)
{
    int64_t now_ms = tide_clock_mono_ms();
    bool seeds, is_large;

    pthread_mutex_lock(&view->lock);
    if (view->map != NULL)
        follow_map_locked(view);
    seeds = seeds_wanted_locked(view, now_ms);
    is_large = is_large_locked(view);
    for (struct watch **at = &view->watches; *at != NULL;) {
        struct watch *watch = *at;
        const bool wanted =
            !watch->obsolete &&
            (watch->node == 0 ? seeds : !is_large || needs_watch_locked(view, watch, now_ms));

        set_wanted_locked(watch, wanted, now_ms);
        if (!wanted)
            tide_rpc_channel_close_idle(watch->channel, IDLE_MS);
        watch->unreachable_ticks += wanted && !watch->heard;
        forget_silent_locked(view, watch, now_ms);
        keep_proxied_locked(watch, now_ms);
        if (watch->link.stream != NULL) {
            if (!wanted || now_ms - watch->heard_ms > SILENCE_MS)
                tide_rpc_link_cancel(&watch->link);
        } else if (watch->obsolete) {
            *at = watch->next;
            watch_free_locked(watch);
            continue;
        } else if (wanted) {
            (void)tide_rpc_link_open(&watch->link);
        }
        at = &watch->next;
    }
    count_leaderless_locked(view, now_ms);
    report_clock_locked(view);
    if (tide__view_list_unreachable(view, now_ms))
        send_process_locked(view);
    pthread_mutex_unlock(&view->lock);
}

int64_t tide__view_next_tick_ms(struct tide_cluster_view *view)
{
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t late_ms;
    bool quiet;

    pthread_mutex_lock(&view->lock);
    quiet = view->map != NULL && view->pending == NULL;
    for (const struct watch *watch = view->watches; watch != NULL; watch = watch->next)
        if ((watch->node != 0 && watch->wanted) || watch->link.stream != NULL)
            quiet = quiet && watch->heard && now_ms - watch->heard_ms < SILENCE_MS - QUIET_TICK_MS;
    late_ms = view->relay_ms + RELAY_LATE_MS - now_ms;
    pthread_mutex_unlock(&view->lock);
    if (!quiet)
        return TICK_MS;
    return late_ms >= 0 && late_ms < QUIET_TICK_MS ? late_ms + 1 : QUIET_TICK_MS;
}

struct tide_rpc_channel *tide__cluster_view_contact(struct tide_cluster_view *view)
{
    struct tide_rpc_channel *channel;
    int64_t heard_ms = 0;
    uint32_t relay;

    pthread_mutex_lock(&view->lock);
    channel = view->self == 0 ? NULL : tide__view_channel(view, view->self);
    for (const struct watch *watch = view->watches; view->self == 0 && watch != NULL;
         watch = watch->next)
        if (watch->heard && watch->heard_ms > heard_ms) {
            heard_ms = watch->heard_ms;
            channel = watch->channel;
        }
    relay = is_large_locked(view) ? view->leaders[LEADERS - 1].node : 0;
    pthread_mutex_unlock(&view->lock);
    return relay != 0 ? tide_cluster_view_channel(view, relay) : channel;
}

enum tide_err tide__view_watches_init(struct tide_cluster_view *view)
{
    tide_metric_register(&watched);
    tide_metric_register(&leaderless);
    for (uint32_t i = 0; i < view->seed_count; i++)
        if (watch_new_locked(view, 0, view->seeds[i]) == NULL)
            return TIDE_ERR_NO_MEMORY;
    return TIDE_OK;
}

void tide__view_watches_deinit(struct tide_cluster_view *view)
{
    pthread_mutex_lock(&view->lock);
    while (view->watches != NULL) {
        struct watch *watch = view->watches;

        view->watches = watch->next;
        watch_free_locked(watch);
    }
    pthread_mutex_unlock(&view->lock);
}
