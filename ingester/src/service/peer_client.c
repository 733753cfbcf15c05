/* The requests that an ingester sends to other ingesters. */
#include "tide/ingester/shard_service.h"

#include "service_private.h"

#include "tide/base/assert.h"

#include "shard.pb-c.h"

/* Time limit for a response about the blocks of a replica. */
#define HELD_MS 10000
/* Time limit for a response about quotas. */
#define QUOTAS_MS 5000
/* Flushes wait for this request. */
#define EVICT_MS 1000

static enum tide_err take_claims(const Shard__Response *response, uint32_t node, size_t count,
                                 enum tide_block_presence *claims, struct tide_diag *diag)
{
    TIDE_ASSERT(response != NULL);
    if (response->claims.len != count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "node %u: received the status of %zu blocks instead of %zu", node,
                             response->claims.len, count);
    for (size_t i = 0; i < count; i++)
        claims[i] = response->claims.data[i] <= TIDE_BLOCK_UNLISTED
                        ? (enum tide_block_presence)response->claims.data[i]
                        : TIDE_BLOCK_MISSING;
    return TIDE_OK;
}

enum tide_err tide_shard_blocks_held(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                                     const struct tide_block_file *files, size_t count,
                                     enum tide_block_presence *claims, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__File *list = arena == NULL ? NULL : tide_arena_new_array(arena, count, sizeof(*list));
    Shard__File **items =
        list == NULL ? NULL : tide_arena_new_array(arena, count, sizeof(Shard__File *));
    Shard__Request request;
    Shard__Response *response = NULL;
    enum tide_err err;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__BLOCKS_STATUS;
    request.shard = shard;
    request.n_files = count;
    request.files = items;
    for (size_t i = 0; items != NULL && i < count; i++) {
        shard__file__init(&list[i]);
        list[i].name = (char *)(uintptr_t)files[i].name;
        list[i].bytes = files[i].bytes;
        items[i] = &list[i];
    }
    err = items == NULL
              ? TIDE_ERR_NO_MEMORY
              : tide_shard_call_node(view, node, &request, HELD_MS, arena, &response, diag);
    if (err == TIDE_OK)
        err = take_claims(response, node, count, claims, diag);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide_shard_evict(struct tide_cluster_view *view, uint32_t node, bool spares_live,
                               struct tide_diag *diag)
{
    Shard__Request request;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__EVICT;
    request.spares_live = spares_live;
    return tide_shard_call_node(view, node, &request, EVICT_MS, NULL, NULL, diag);
}

enum tide_err tide_shard_quotas(struct tide_cluster_view *view, uint32_t node, bool more,
                                const struct tide_quotas *request, struct tide_arena *arena,
                                struct tide_quotas *response_quotas, struct tide_diag *diag)
{
    Shard__Request message;
    Shard__Response *response = NULL;
    enum tide_err err;

    shard__request__init(&message);
    message.ask = more ? SHARD__REQUEST__METHOD__QUOTA_DEMAND : SHARD__REQUEST__METHOD__QUOTAS;
    message.quotas = request->list;
    message.n_quotas = request->count;
    err = tide_shard_call_node(view, node, &message, QUOTAS_MS, arena, &response, diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(response != NULL);
    *response_quotas = (struct tide_quotas){response->quotas, response->n_quotas};
    return TIDE_OK;
}

/* Sends the request to the node that leads the first of these shards, which responds for all that
 * it leads. */
static enum tide_err read_quotas(struct tide_ingester *ingester, struct tide_cluster_view *view,
                                 const struct tide_quotas *request, struct tide_arena *arena,
                                 struct tide_quotas *response_quotas, struct tide_diag *diag)
{
    const uint32_t first = request->list[0]->shard;
    const uint32_t node = ingester != NULL ? 0 : tide_cluster_view_leader(view, first, NULL);
    enum tide_err err;

    if (ingester != NULL)
        return tide_ingester_quotas_update(ingester, request, arena, response_quotas, diag);
    err = node == 0 ? TIDE_ERR_UNAVAILABLE
                    : tide_shard_quotas(view, node, false, request, arena, response_quotas, diag);
    return err == TIDE_OK && response_quotas->count > 0
               ? TIDE_OK
               : tide_diag_err(diag, err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : err,
                               "shard %u has no reachable leader", first);
}

/* Returns the requests for the shards of the quota's tenant. The list is NULL without memory. */
static struct tide_quotas looks_new(const struct tide_routing *routing, Store__Quota **quota,
                                    struct tide_arena *arena)
{
    uint32_t *shards = tide_arena_new_array(arena, routing->shard_count, sizeof(*shards));
    const uint32_t tenant = tide_tenant_hash(tide_proto_slice((*quota)->tenant));
    const uint32_t count = shards == NULL ? 0 : tide_routing_tenant_shards(routing, tenant, shards);
    Store__Quotas *messages = tide_arena_new_array(arena, count, sizeof(*messages));
    Store__Quotas **list = tide_arena_new_array(arena, count, sizeof(Store__Quotas *));

    if (shards == NULL || messages == NULL || list == NULL)
        return (struct tide_quotas){NULL, 0};
    for (uint32_t i = 0; i < count; i++) {
        store__quotas__init(&messages[i]);
        messages[i].step = STORE__QUOTAS__STEP__LOOK;
        messages[i].shard = shards[i];
        messages[i].quotas = quota;
        messages[i].n_quotas = 1;
        list[i] = &messages[i];
    }
    return (struct tide_quotas){list, count};
}

/* Removes the request that a response is for. Errors: TIDE_ERR_CORRUPT; TIDE_ERR_UNAVAILABLE, the
 * shard has other keys of the tenant than in the routing. */
static enum tide_err look_finish(const struct tide_routing *routing, struct tide_quotas *left,
                                 const Store__Quotas *response, struct tide_diag *diag)
{
    struct tide_shard_range range;
    struct tide_key_range keys;
    size_t at = 0;

    while (at < left->count && left->list[at]->shard != response->shard)
        at++;
    if (at == left->count || response->n_quotas != 1)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid quota response");
    range = tide_routing_range(routing, response->shard);
    keys = tide_shard_range_keys(
        &range, tide_tenant_hash(tide_proto_slice(left->list[at]->quotas[0]->tenant)));
    if (response->quotas[0]->other_keys != tide_keys_count(range.keys) - tide_keys_count(keys))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is being split",
                             response->shard);
    left->list[at] = left->list[--left->count];
    return TIDE_OK;
}

enum tide_err tide_shards_quota_used(struct tide_ingester *ingester, struct tide_cluster_view *view,
                                     Store__Quota *quota, struct tide_arena *arena,
                                     uint64_t *series, bool *in_force, struct tide_diag *diag)
{
    const struct tide_routing routing =
        ingester != NULL ? tide_ingester_routing(ingester) : tide_cluster_view_routing(view);
    struct tide_quotas left;
    enum tide_err err;

    *series = 0;
    *in_force = true;
    if (routing.shard_count == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    left = looks_new(&routing, &quota, arena);
    err = left.list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    while (err == TIDE_OK && left.count > 0) {
        struct tide_quotas responses = {.count = 0};

        err = read_quotas(ingester, view, &left, arena, &responses, diag);
        if (err == TIDE_OK && responses.count == 0)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid quota response");
        for (size_t i = 0; err == TIDE_OK && i < responses.count; i++) {
            err = look_finish(&routing, &left, responses.list[i], diag);
            if (err != TIDE_OK)
                break;
            *series += responses.list[i]->quotas[0]->used;
            *in_force = *in_force && responses.list[i]->quotas[0]->series_max == quota->series_max;
        }
    }
    return err;
}
