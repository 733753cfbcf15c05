/* Implements tide_kv with requests to the shards. */
#include "kv_client_private.h"

#include "tide/base/clock.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#include "shard.pb-c.h"

#define REQUEST_MS 10000
/* Time limit for a stale read at one replica, which needs neither a quorum nor its disk. */
#define STALE_MS 2000

/* ---- One shard ---- */

/* Tries the replicas of a shard in turn. The leader comes last, because it has failed before. */
static enum tide_err ask_replicas(struct tide_cluster_view *view, Shard__Request request,
                                  struct tide_arena *arena, Shard__Response **out,
                                  struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    const struct tide_cluster_shard *shard = &map->shards[request.shard];
    const uint32_t leader = tide_cluster_view_leader(view, request.shard, NULL);
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    request.allows_stale = true;
    for (int asks_leader = 0; asks_leader <= 1; asks_leader++) {
        for (uint32_t i = 0; i < shard->replica_count && err != TIDE_OK; i++) {
            const uint32_t node = TIDE_RAFT_NODE_OF(shard->replicas[i].id);

            if ((node == leader) == asks_leader && tide_cluster_view_is_reachable(view, node))
                err = tide_shard_call_node(view, node, &request, STALE_MS, arena, out, NULL);
        }
    }
    tide_cluster_view_release(view, map);
    return err == TIDE_OK ? err
                          : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                          "shard %u: no replica is available", request.shard);
}

static enum tide_err ask(struct tide__kv_target *target, Shard__Request *request,
                         struct tide_arena *arena, Shard__Response **out, struct tide_diag *diag)
{
    const struct tide_shard_client *client = target->client;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    request->shard = target->shard;
    if (!target->is_stale) {
        struct tide_diag why = {""};
        const enum tide_err err = tide_shard_call(
            client, request, tide_clock_mono_ms() + target->timeout_ms, arena, out, &why);

        if (err == TIDE_OK)
            return err;
        if (!tide__kv_is_outage(err) || !client->allows_stale || client->view == NULL ||
            request->put != NULL)
            return tide_diag_err(diag, err, "%s", why.text);
        target->is_stale = true;
    }
    return ask_replicas(client->view, *request, arena, out, diag);
}

enum tide_err tide__kv_change(struct tide__kv_target target, struct tide_slice key,
                              const struct tide_slice *value, uint64_t seen, uint64_t *version,
                              struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    Store__Put put;
    enum tide_err err;

    store__put__init(&put);
    put.key = tide_proto_bytes(key);
    put.seen = seen;
    put.remove = value == NULL;
    if (value != NULL)
        put.value = tide_proto_bytes(*value);
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__KV_PUT;
    request.put = &put;
    err = ask(&target, &request, arena, &response, diag);
    if (response != NULL && version != NULL)
        *version = response->index;
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__kv_scan(struct tide__kv_target target, struct tide_slice key, bool is_prefix,
                            tide_kv_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_buf after = {0};
    Shard__Request request;
    size_t count = 0;
    enum tide_err err;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__KV_LIST;
    request.prefix = tide_proto_bytes(key);
    /* Otherwise a deposed leader would return stale entries without the warning. */
    request.confirms_leader = target.client->allows_stale;
    do { /* Some megabytes at a time. A key comes before all others that begin with it. */
        struct tide_arena *arena = tide_arena_new(0);
        Shard__Response *response = NULL;

        request.after = tide_proto_bytes(tide_buf_view(&after));
        err = ask(&target, &request, arena, &response, diag);
        count = response != NULL ? response->n_kv_entries : 0;
        for (size_t i = 0; i < count; i++) {
            const Store__KvEntry *message = response->kv_entries[i];
            const struct tide_kv_entry kv_entry = {
                tide_proto_slice(message->key), tide_proto_slice(message->value), message->version};

            if (is_prefix || tide_slice_eq(kv_entry.key, key))
                sink(context, &kv_entry);
            tide_buf_reset(&after);
            tide_buf_slice(&after, kv_entry.key);
        }
        tide_arena_free(arena);
        if (err == TIDE_OK)
            err = tide_buf_ok(&after);
    } while (err == TIDE_OK && count > 0 && is_prefix);
    tide_buf_deinit(&after);
    if (err == TIDE_OK && target.is_stale && target.client->allows_stale)
        tide_diag_set(diag, "shard %u has no available leader, and may have newer changes",
                      target.shard);
    return err;
}

/* ---- All shards ---- */

enum tide_err tide__kv_shards(const struct tide_shard_client *client, struct tide_slice key,
                              bool is_prefix, uint32_t *first, uint32_t *end,
                              struct tide_diag *diag)
{
    const uint32_t count = tide_shard_client_routing(client).initial_count;
    const bool is_one = !is_prefix || tide_kv_hash_tag(key).len > 0;

    *first = is_one ? tide_kv_shard(key, count) : 0;
    *end = is_one ? *first + 1 : count;
    return count > 0
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the cluster map is not known yet");
}

static enum tide_err change(const struct tide_shard_client *client, struct tide_slice key,
                            const struct tide_slice *value, uint64_t seen, uint64_t *version,
                            struct tide_diag *diag)
{
    struct tide__kv_target target = {.client = client, .timeout_ms = REQUEST_MS};
    uint32_t end;
    const enum tide_err err = tide__kv_shards(client, key, false, &target.shard, &end, diag);

    return err == TIDE_OK ? tide__kv_change(target, key, value, seen, version, diag) : err;
}

static enum tide_err scan(const struct tide_shard_client *client, struct tide_slice key,
                          bool is_prefix, tide_kv_sink sink, void *context, struct tide_diag *diag)
{
    struct tide__kv_target target = {.client = client, .timeout_ms = REQUEST_MS};
    uint32_t end;
    enum tide_err err = tide__kv_shards(client, key, is_prefix, &target.shard, &end, diag);

    for (; target.shard < end && err == TIDE_OK; target.shard++)
        err = tide__kv_scan(target, key, is_prefix, sink, context, diag);
    return err;
}

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    return change(context, key, &value, seen, version, diag);
}

static enum tide_err remove_entry(void *context, struct tide_slice key, uint64_t seen,
                                  struct tide_diag *diag)
{
    return change(context, key, NULL, seen, NULL, diag);
}

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    return scan(context, key, false, sink, sink_context, diag);
}

static enum tide_err list(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag)
{
    return scan(context, prefix, true, sink, sink_context, diag);
}

struct tide_kv tide_shard_client_kv(struct tide_shard_client *client)
{
    return (struct tide_kv){client, put, remove_entry, get, list};
}
