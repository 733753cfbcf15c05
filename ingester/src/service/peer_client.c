/* The requests that an ingester sends to other ingesters. */
#include "tide/ingester/shard_service.h"

#include "service_private.h"

#include "tide/base/assert.h"

#include "shard.pb-c.h"

/* Time limit for a response about the blocks of a replica. */
#define HELD_MS 10000
/* Time limit for a response about quotas. */
#define QUOTAS_MS 5000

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

enum tide_err tide_shards_quota_used(struct tide_ingester *ingester, struct tide_cluster_view *view,
                                     Store__Quota *quota, struct tide_arena *arena,
                                     uint64_t *series, bool *in_force, struct tide_diag *diag)
{
    const uint32_t shards =
        ingester != NULL ? ingester->shard_count
                         : tide_shard_client_count(&(struct tide_shard_client){.view = view});
    Store__Quotas *messages = tide_arena_new_array(arena, shards + 1, sizeof(*messages));
    struct tide_quotas left = {tide_arena_new_array(arena, shards + 1, sizeof(Store__Quotas *)), 0};
    enum tide_err err = messages == NULL || left.list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    *series = 0;
    *in_force = true;
    for (uint32_t s = 0; err == TIDE_OK && s < shards; s++) {
        store__quotas__init(&messages[s]);
        messages[s].step = STORE__QUOTAS__STEP__LOOK;
        messages[s].shard = s;
        messages[s].quotas = &quota;
        messages[s].n_quotas = 1;
        left.list[left.count++] = &messages[s];
    }
    while (err == TIDE_OK && left.count > 0) {
        struct tide_quotas response_quotas = {.count = 0};
        size_t kept = 0;

        err = read_quotas(ingester, view, &left, arena, &response_quotas, diag);
        for (size_t i = 0; err == TIDE_OK && i < response_quotas.count; i++) {
            if (response_quotas.list[i]->shard >= shards || response_quotas.list[i]->n_quotas != 1)
                return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid quota response");
            /* A shard whose leader changes may respond twice. */
            if (messages[response_quotas.list[i]->shard].n_quotas == 1)
                *series += response_quotas.list[i]->quotas[0]->used;
            *in_force =
                *in_force && response_quotas.list[i]->quotas[0]->series_max == quota->series_max;
            messages[response_quotas.list[i]->shard].n_quotas = 0;
        }
        for (size_t i = 0; i < left.count; i++)
            if (left.list[i]->n_quotas > 0)
                left.list[kept++] = left.list[i];
        if (err == TIDE_OK && kept == left.count)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid quota response");
        left.count = kept;
    }
    return err;
}
