/* Implements tide_catalog with requests to the shards of a cluster. */
#include "tide/base/clock.h"
#include "tide/proto/proto.h"
#include "tide/shardrpc/client.h"

#include "shard.pb-c.h"

/* A compactor comes back to a shard without a leader in its next round. */
#define LIST_MS 5000
/* A compaction is expensive, so its result is retried for longer. */
#define REPLACE_MS 60000

static uint32_t shard_count(void *context)
{
    const struct tide_cluster_catalog *catalog = context;

    return tide_shard_client_count(&(struct tide_shard_client){.view = catalog->view});
}

enum tide_err tide_cluster_catalog_list(const struct tide_cluster_catalog *catalog, uint32_t shard,
                                        const struct tide_catalog_sink *sink,
                                        const struct tide_catalog_sink *marks, uint64_t *index,
                                        uint32_t *routing_epoch, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Request request;
    Shard__Response *response;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    request.shard = shard;
    request.compactor = catalog->compactor;
    request.wants_marks = marks != NULL;
    err = tide_shard_call_leader(catalog->view, &request, INT64_MAX, tide_clock_mono_ms() + LIST_MS,
                                 arena, &response, diag);
    if (err == TIDE_OK) {
        *index = response->index;
        *routing_epoch = response->routing_epoch;
        err = tide_catalog_decode(tide_proto_slice(response->catalog), sink);
    }
    if (err == TIDE_OK && marks != NULL)
        err = tide_catalog_decode(tide_proto_slice(response->marks), marks);
    tide_arena_free(arena);
    /* BUSY is how a leader says that the shard is assigned to another compactor. */
    return err == TIDE_ERR_BUSY         ? TIDE_ERR_NOT_LEADER
           : err == TIDE_ERR_NOT_LEADER ? TIDE_ERR_UNAVAILABLE
                                        : err;
}

static enum tide_err list(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                          uint64_t *index, struct tide_diag *diag)
{
    uint32_t routing_epoch;

    return tide_cluster_catalog_list(context, shard, sink, NULL, index, &routing_epoch, diag);
}

static enum tide_err replace(void *context, uint32_t shard, const Store__Replace *change,
                             struct tide_diag *diag)
{
    const struct tide_cluster_catalog *catalog = context;
    const int64_t deadline_ms = tide_clock_mono_ms() + REPLACE_MS;
    Shard__Request request;
    enum tide_err err;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__REPLACE;
    request.shard = shard;
    request.replace = (Store__Replace *)(uintptr_t)change;
    err = tide_shard_call_leader(catalog->view, &request, 0, deadline_ms, NULL, NULL, diag);
    if (err == TIDE_OK || err == TIDE_ERR_CONFLICT)
        return err;
    /* A conflict of a retry proves nothing. An earlier attempt may have published the new blocks,
     * and another shard may have got links to them before this one has replaced them. */
    if (err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_UNAVAILABLE)
        err = tide_shard_call_leader(catalog->view, &request, INT64_MAX, deadline_ms, NULL, NULL,
                                     diag);
    return err == TIDE_OK ? err : TIDE_ERR_UNAVAILABLE;
}

static enum tide_err announce(void *context, uint32_t shard, uint64_t upload, uint64_t bytes,
                              struct tide_diag *diag)
{
    const struct tide_cluster_catalog *catalog = context;
    Shard__Request request;
    enum tide_err err;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__ANNOUNCE_UPLOAD;
    request.shard = shard;
    request.upload = upload;
    request.upload_bytes = bytes;
    err = tide_shard_call_leader(catalog->view, &request, INT64_MAX,
                                 tide_clock_mono_ms() + REPLACE_MS, NULL, NULL, diag);
    return err == TIDE_OK ? TIDE_OK : TIDE_ERR_UNAVAILABLE;
}

struct tide_catalog tide_cluster_catalog(struct tide_cluster_catalog *from)
{
    return (struct tide_catalog){.context = from,
                                 .shard_count = shard_count,
                                 .list = list,
                                 .replace = replace,
                                 .announce = announce};
}
