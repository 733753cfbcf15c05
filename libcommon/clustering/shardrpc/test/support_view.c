#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/raft/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

struct tide_cluster_view *fake_view_new(uint32_t shard_count)
{
    struct tide_cluster_view *view = tide_mem_new(sizeof(*view));
    struct tide_rpc_options options = {0};

    assert_non_null(view);
    pthread_mutex_init(&view->lock, NULL);
    assert_int_equal(tide_rpc_env_new(&options, &view->env, NULL), TIDE_OK);
    assert_int_equal(tide_split_table_new(&view->splits), TIDE_OK);
    fake_view_route(view, shard_count);
    view->map.version = 1;
    view->map.shard_count = shard_count;
    view->leaders = tide_mem_array(shard_count, sizeof(*view->leaders));
    view->map.shards = tide_mem_array(shard_count, sizeof(*view->map.shards));
    assert_non_null(view->map.shards);
    for (uint32_t i = 0; i < shard_count; i++) {
        view->map.shards[i].replica_count = 2;
        for (uint32_t node = 1; node <= 2; node++)
            view->map.shards[i].replicas[node - 1].id = TIDE_RAFT_REPLICA(node, 1);
    }
    return view;
}

void fake_view_free(struct tide_cluster_view *view)
{
    for (uint32_t i = 0; i <= NODES_MAX; i++)
        tide_rpc_channel_free(view->channels[i]);
    tide_rpc_env_free(view->env);
    pthread_mutex_destroy(&view->lock);
    tide_split_table_free(view->splits);
    tide_mem_free(view->leaders);
    tide_mem_free(view->map.shards);
    tide_mem_free(view);
}

void fake_view_lead(struct tide_cluster_view *view, uint32_t shard, uint32_t node)
{
    pthread_mutex_lock(&view->lock);
    view->leaders[shard] = node;
    pthread_mutex_unlock(&view->lock);
}

void fake_view_lead_all(struct tide_cluster_view *view, uint32_t node)
{
    for (uint32_t i = 0; i < view->map.shard_count; i++)
        fake_view_lead(view, i, node);
}

void fake_view_route(struct tide_cluster_view *view, uint32_t initial_count)
{
    pthread_mutex_lock(&view->lock);
    view->routing = (struct tide_routing){view->splits, initial_count, initial_count};
    pthread_mutex_unlock(&view->lock);
}

void fake_view_split(struct tide_cluster_view *view, struct tide_split split)
{
    pthread_mutex_lock(&view->lock);
    tide_split_table_add(view->splits, view->routing.shard_count++, split);
    pthread_mutex_unlock(&view->lock);
}

struct tide_routing tide_cluster_view_routing(struct tide_cluster_view *view)
{
    struct tide_routing routing;

    pthread_mutex_lock(&view->lock);
    routing = view->routing;
    pthread_mutex_unlock(&view->lock);
    return routing;
}

void fake_view_show(struct tide_cluster_view *view, const struct tide_cluster_map *map)
{
    pthread_mutex_lock(&view->lock);
    view->newer = map;
    pthread_mutex_unlock(&view->lock);
}

void fake_view_address(struct tide_cluster_view *view, uint32_t node, uint16_t port)
{
    pthread_mutex_lock(&view->lock);
    assert_null(view->channels[node]);
    snprintf(view->addresses[node], sizeof(view->addresses[node]), "127.0.0.1:%u", port);
    pthread_mutex_unlock(&view->lock);
}

const struct tide_cluster_map *tide_cluster_view_map(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map;

    pthread_mutex_lock(&view->lock);
    map = view->newer != NULL ? view->newer : &view->map;
    pthread_mutex_unlock(&view->lock);
    return map;
}

void tide_cluster_view_release(struct tide_cluster_view *view, const struct tide_cluster_map *map)
{
    (void)view;
    (void)map;
}

uint32_t tide_cluster_view_leader(struct tide_cluster_view *view, uint32_t shard, uint64_t *term)
{
    uint32_t node;

    pthread_mutex_lock(&view->lock);
    node = view->leaders[shard];
    pthread_mutex_unlock(&view->lock);
    if (term != NULL)
        *term = 1;
    return node;
}

bool tide_cluster_view_lost_quorum(struct tide_cluster_view *view, uint32_t shard)
{
    (void)view;
    (void)shard;
    return false;
}

bool tide_cluster_view_is_leaderless(struct tide_cluster_view *view, uint32_t shard)
{
    return shard < 32 && (atomic_load(&view->leaderless) >> shard & 1) != 0;
}

void tide_cluster_view_probe(struct tide_cluster_view *view, uint32_t node)
{
    (void)view;
    (void)node;
}

bool tide_cluster_view_is_reachable(struct tide_cluster_view *view, uint32_t node)
{
    (void)view;
    (void)node;
    return true;
}

struct tide_rpc_channel *tide_cluster_view_proxied_channel(struct tide_cluster_view *view,
                                                           uint32_t node)
{
    (void)view;
    (void)node;
    return NULL;
}

void tide_cluster_view_suspect(struct tide_cluster_view *view, uint32_t node)
{
    atomic_fetch_or(&view->suspects, 1u << node);
}

bool tide_cluster_view_is_suspect(struct tide_cluster_view *view, uint32_t node)
{
    return (atomic_load(&view->suspects) >> node & 1) != 0;
}

int64_t tide_cluster_view_bucket_age_ms(const struct tide_cluster_view *view)
{
    (void)view;
    return INT64_MAX;
}

uint64_t tide_cluster_view_process_id(const struct tide_cluster_view *view)
{
    return (uintptr_t)view;
}

const char *tide_cluster_view_zone(const struct tide_cluster_view *view)
{
    (void)view;
    return "";
}

struct tide_rpc_channel *tide_cluster_view_channel(struct tide_cluster_view *view, uint32_t node)
{
    struct tide_rpc_channel *channel;

    pthread_mutex_lock(&view->lock);
    if (view->channels[node] == NULL && view->addresses[node][0] != '\0')
        assert_int_equal(
            tide_rpc_channel_new(view->env, view->addresses[node], &view->channels[node]), TIDE_OK);
    channel = view->channels[node];
    pthread_mutex_unlock(&view->lock);
    return channel;
}

bool tide_cluster_view_address(struct tide_cluster_view *view, uint32_t node,
                               char out[TIDE_CLUSTER_ADDRESS_BYTES])
{
    bool known = false;

    pthread_mutex_lock(&view->lock);
    if (node <= NODES_MAX && view->addresses[node][0] != '\0') {
        memcpy(out, view->addresses[node], sizeof(view->addresses[node]));
        known = true;
    }
    pthread_mutex_unlock(&view->lock);
    return known;
}

void sleep_ms(int64_t ms)
{
    const struct timespec wait = {ms / 1000, ms % 1000 * 1000000};

    nanosleep(&wait, NULL);
}

void wait_count(_Atomic uint64_t *flag, uint64_t wanted)
{
    const int64_t until = tide_clock_mono_ms() + 60000;

    while (atomic_load(flag) < wanted) {
        if (tide_clock_mono_ms() > until)
            fail_msg("only %llu of %llu in a minute", (unsigned long long)atomic_load(flag),
                     (unsigned long long)wanted);
        sleep_ms(1);
    }
}

double metric(const char *name)
{
    struct tide_buf text = {0};
    char line[128];
    char *at;
    double value = -1;

    tide_metrics_write(&text);
    tide_buf_byte(&text, '\0');
    snprintf(line, sizeof(line), "\n%s ", name);
    at = strstr((char *)text.ptr, line);
    if (at != NULL)
        value = strtod(at + strlen(line), NULL);
    tide_buf_deinit(&text);
    return value;
}
