#include "tide/maintenance/client.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/maintenance/service.h"

#include <time.h>

#define POLL_MS 20
/* Time limit for an answer about the blocks of a replica. */
#define HELD_MS 10000
/* Time limit for an answer about quotas. */
#define QUOTAS_MS 5000

enum tide_err tide_shard_call_node(struct tide_cluster_view *view, uint32_t node,
                                   const Shard__Request *request, int64_t timeout_ms,
                                   struct tide_arena *arena, Shard__Response **out,
                                   struct tide_diag *diag)
{
    struct tide_rpc_channel *channel = tide_cluster_view_channel(view, node);
    struct tide_buf bytes = {0}, response = {0};
    enum tide_err err;

    if (channel == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no node %u", node);
    tide_proto_write(request, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_rpc_call_wait(channel, TIDE_SHARD_METHOD, &bytes, timeout_ms, &response, diag);
    if (err == TIDE_OK && out != NULL)
        *out = tide_proto_read(&shard__response__descriptor, tide_buf_view(&response), arena, &err);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&response);
    return err;
}

static enum tide_err take_claims(const Shard__Response *response, uint32_t node, size_t count,
                                 enum tide_block_presence *claims, struct tide_diag *diag)
{
    TIDE_ASSERT(response != NULL);
    if (response->claims.len != count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "node %u: %zu answers about %zu blocks", node,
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
                                struct tide_quotas *answer, struct tide_diag *diag)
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
    *answer = (struct tide_quotas){response->quotas, response->n_quotas};
    return TIDE_OK;
}

/* Asks the node that leads the first of these shards, which answers for all that it leads. */
static enum tide_err look(struct tide_ingester *ingester, struct tide_cluster_view *view,
                          const struct tide_quotas *request, struct tide_arena *arena,
                          struct tide_quotas *answer, struct tide_diag *diag)
{
    const uint32_t first = request->list[0]->shard;
    const uint32_t node = ingester != NULL ? 0 : tide_cluster_view_leader(view, first, NULL);
    enum tide_err err;

    if (ingester != NULL)
        return tide_ingester_quotas_update(ingester, request, arena, answer, diag);
    err = node == 0 ? TIDE_ERR_UNAVAILABLE
                    : tide_shard_quotas(view, node, false, request, arena, answer, diag);
    return err == TIDE_OK && answer->count > 0
               ? TIDE_OK
               : tide_diag_err(diag, err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : err,
                               "shard %u has no leader that answers now", first);
}

static uint32_t count_shards(struct tide_ingester *ingester, struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map;
    uint32_t count;

    if (ingester != NULL)
        return tide_ingester_sink(ingester)->shard_count;
    map = tide_cluster_view_map(view);
    count = map->shard_count;
    tide_cluster_view_release(view, map);
    return count;
}

enum tide_err tide_shards_quota_used(struct tide_ingester *ingester, struct tide_cluster_view *view,
                                     Store__Quota *quota, struct tide_arena *arena,
                                     uint64_t *series, bool *in_force, struct tide_diag *diag)
{
    const uint32_t shards = count_shards(ingester, view);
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
        struct tide_quotas answer = {.count = 0};
        size_t kept = 0;

        err = look(ingester, view, &left, arena, &answer, diag);
        for (size_t i = 0; err == TIDE_OK && i < answer.count; i++) {
            if (answer.list[i]->shard >= shards || answer.list[i]->n_quotas != 1)
                return tide_diag_err(diag, TIDE_ERR_CORRUPT, "an odd answer about quotas");
            /* A shard whose leader changes may answer twice. */
            if (messages[answer.list[i]->shard].n_quotas == 1)
                *series += answer.list[i]->quotas[0]->used;
            *in_force = *in_force && answer.list[i]->quotas[0]->series_max == quota->series_max;
            messages[answer.list[i]->shard].n_quotas = 0;
        }
        for (size_t i = 0; i < left.count; i++)
            if (left.list[i]->n_quotas > 0)
                left.list[kept++] = left.list[i];
        if (err == TIDE_OK && kept == left.count)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "an odd answer about quotas");
        left.count = kept;
    }
    return err;
}

enum tide_err tide_shard_call_leader(struct tide_cluster_view *view, const Shard__Request *request,
                                     int64_t retry_for_ms, int64_t deadline_ms,
                                     struct tide_arena *arena, Shard__Response **out,
                                     struct tide_diag *diag)
{
    const struct timespec pause = {0, POLL_MS * 1000000L};
    int64_t waited_ms = 0; /* The time in which a leader works on the request does not count. */
    struct tide_diag cause;
    enum tide_err err;

    while (true) {
        const uint32_t leader = tide_cluster_view_leader(view, request->shard, NULL);
        const int64_t left_ms = deadline_ms - tide_clock_mono_ms();

        cause.text[0] = '\0';
        err = leader == 0 ? tide_diag_err(&cause, TIDE_ERR_NOT_LEADER, "it has no leader")
                          : tide_shard_call_node(view, leader, request, left_ms > 1 ? left_ms : 1,
                                                 arena, out, &cause);
        if ((err != TIDE_ERR_NOT_LEADER && err != TIDE_ERR_UNAVAILABLE) ||
            waited_ms >= retry_for_ms || tide_clock_mono_ms() >= deadline_ms)
            break;
        nanosleep(&pause, NULL);
        waited_ms += POLL_MS;
    }
    if (err != TIDE_OK)
        tide_diag_set(diag, "shard %u: %s", request->shard,
                      cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    return err;
}
