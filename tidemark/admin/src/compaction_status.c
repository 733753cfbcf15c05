/* The merges of compactors: as messages between processes, and as JSON for people. */
#include "compaction_status_private.h"

#include "tide/admin/admin.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/shardrpc/client.h"

/* Time limit for one ingester, and for all that do not respond. */
#define REQUEST_MS 1000
#define UNREACHABLE_MS 2000

/* ---- One compactor ---- */

static Shard__Compaction *merge_message(const struct tide_compactor_merge *merge,
                                        struct tide_arena *arena)
{
    Shard__Compaction *message = tide_arena_alloc(arena, sizeof(*message));

    if (message == NULL)
        return NULL;
    shard__compaction__init(message);
    message->tenant = (char *)(uintptr_t)merge->tenant;
    message->shard = merge->shard;
    message->blocks = merge->blocks;
    message->min_ms = merge->min_ms;
    message->max_ms = merge->max_ms;
    message->bytes = merge->bytes;
    message->bytes_read = merge->bytes_read;
    message->since_ms = merge->since_ms;
    return message;
}

static Shard__CompactionFailure *failure_message(const struct tide_compactor_failure *failure,
                                                 struct tide_arena *arena)
{
    Shard__CompactionFailure *message = tide_arena_alloc(arena, sizeof(*message));

    if (message == NULL)
        return NULL;
    shard__compaction_failure__init(message);
    message->at_ms = failure->at_ms;
    message->shard = failure->shard;
    message->tenant = (char *)(uintptr_t)failure->tenant;
    message->text = (char *)(uintptr_t)failure->text;
    return message;
}

/* Gets the status in arena, or NULL if the compactor only works on demand. */
static enum tide_err status_message(void *compactor, struct tide_arena *arena,
                                    Shard__CompactorStatus **out)
{
    struct tide_compactor_status *status = tide_arena_alloc(arena, sizeof(*status));
    Shard__CompactorStatus *message = tide_arena_alloc(arena, sizeof(*message));

    if (status == NULL || message == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_compactor_status(compactor, status);
    shard__compactor_status__init(message);
    message->waiting_merges = status->waiting_merges;
    message->waiting_bytes = status->waiting_bytes;
    message->running =
        tide_arena_new_array(arena, status->running_count, sizeof(Shard__Compaction *));
    message->failures =
        tide_arena_new_array(arena, status->failure_count, sizeof(Shard__CompactionFailure *));
    if (message->running == NULL || message->failures == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < status->running_count; i++) {
        message->running[i] = merge_message(&status->running[i], arena);
        if (message->running[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
        message->n_running++;
    }
    for (size_t i = 0; i < status->failure_count; i++) {
        message->failures[i] = failure_message(&status->failures[i], arena);
        if (message->failures[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
        message->n_failures++;
    }
    *out = status->on_demand ? NULL : message;
    return TIDE_OK;
}

static enum tide_err compact_shard(void *compactor, uint32_t shard, uint64_t *index,
                                   struct tide_diag *diag)
{
    return tide_compactor_merge(compactor, shard, index, diag);
}

struct tide_shard_compactor tide_admin_shard_compactor(struct tide_compactor *compactor)
{
    return (struct tide_shard_compactor){compactor, compact_shard, status_message};
}

/* ---- All compactors of a cluster ---- */

static enum tide_err add(struct tide__compactor_statuses *all, Shard__CompactorStatus *merging)
{
    enum tide_err err = tide_mem_grow((void **)&all->list, &all->capacity, all->count + 1,
                                      sizeof(Shard__CompactorStatus *));

    if (err == TIDE_OK)
        all->list[all->count++] = merging;
    return err;
}

/* Requests the status from the ingesters of a cluster. Those that do not respond are left out. */
static enum tide_err collect_ingesters(struct tide__compactor_statuses *all,
                                       struct tide_cluster_view *view, struct tide_arena *arena)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    int64_t silent_ms = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && map != NULL && i < map->node_count; i++) {
        const int64_t start_ms = tide_clock_mono_ms();
        Shard__Response *response;
        Shard__Request request;

        if (map->nodes[i].state == TIDE_NODE_REMOVED || silent_ms >= UNREACHABLE_MS)
            continue;
        shard__request__init(&request);
        request.ask = SHARD__REQUEST__METHOD__COMPACTOR_STATUS;
        if (tide_shard_call_node(view, map->nodes[i].id, &request, REQUEST_MS, arena, &response,
                                 NULL) != TIDE_OK)
            silent_ms += tide_clock_mono_ms() - start_ms;
        else if (response->merging != NULL)
            err = add(all, response->merging);
    }
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return err;
}

enum tide_err tide__compactor_statuses_collect(struct tide__compactor_statuses *all,
                                               struct tide_cluster_view *view,
                                               struct tide_compactor *compactor,
                                               struct tide_arena *arena)
{
    Shard__CompactorStatus *own = NULL;
    enum tide_err err = TIDE_OK;

    if (compactor != NULL)
        err = status_message(compactor, arena, &own);
    if (err == TIDE_OK && own != NULL)
        err = add(all, own);
    return err == TIDE_OK && view != NULL ? collect_ingesters(all, view, arena) : err;
}

/* ---- As JSON ---- */

static void json_merge(struct tide_json *json, const Shard__Compaction *merge)
{
    tide_json_object_begin(json);
    tide_json_field_str(json, "tenant", merge->tenant);
    tide_json_field_u64(json, "shard", merge->shard);
    tide_json_field_u64(json, "blocks", merge->blocks);
    tide_json_field_u64(json, "bytes", merge->bytes);
    tide_json_field_u64(json, "bytesRead", merge->bytes_read);
    tide_json_field_i64(json, "minTimeMs", merge->min_ms);
    tide_json_field_i64(json, "maxTimeMs", merge->max_ms);
    tide_json_field_i64(json, "sinceMs", merge->since_ms);
    tide_json_object_end(json);
}

static void json_failure(struct tide_json *json, const Shard__CompactionFailure *failure)
{
    tide_json_object_begin(json);
    tide_json_field_i64(json, "atMs", failure->at_ms);
    tide_json_field_str(json, "tenant", failure->tenant);
    tide_json_field_u64(json, "shard", failure->shard);
    tide_json_field_str(json, "error", failure->text);
    tide_json_object_end(json);
}

static int by_time_descending(const void *a, const void *b)
{
    const Shard__CompactionFailure *x = *(const Shard__CompactionFailure *const *)a;
    const Shard__CompactionFailure *y = *(const Shard__CompactionFailure *const *)b;

    return x->at_ms > y->at_ms ? -1 : x->at_ms < y->at_ms;
}

/* Writes the newest failures of all compactors. */
static enum tide_err json_failures(const struct tide__compactor_statuses *all,
                                   struct tide_json *json)
{
    const Shard__CompactionFailure **list;
    size_t count = 0;

    for (size_t i = 0; i < all->count; i++)
        count += all->list[i]->n_failures;
    list = tide_mem_array(count, sizeof(Shard__CompactionFailure *));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = 0;
    for (size_t i = 0; i < all->count; i++)
        for (size_t k = 0; k < all->list[i]->n_failures; k++)
            list[count++] = all->list[i]->failures[k];
    tide_sort(list, count, sizeof(Shard__CompactionFailure *), by_time_descending);
    for (size_t i = 0; i < count && i < TIDE_COMPACTOR_FAILURES_KEPT; i++)
        json_failure(json, list[i]);
    tide_mem_free(list);
    return TIDE_OK;
}

enum tide_err tide__compactor_statuses_json(const struct tide__compactor_statuses *all,
                                            struct tide_json *json)
{
    uint64_t merges = 0, bytes = 0;
    enum tide_err err;

    if (all->count == 0) {
        tide_json_null(json);
        return TIDE_OK;
    }
    for (size_t i = 0; i < all->count; i++) {
        merges += all->list[i]->waiting_merges;
        bytes += all->list[i]->waiting_bytes;
    }
    tide_json_object_begin(json);
    tide_json_field_u64(json, "pendingCompactions", merges);
    tide_json_field_u64(json, "pendingBytes", bytes);
    tide_json_field_array(json, "running");
    for (size_t i = 0; i < all->count; i++)
        for (size_t k = 0; k < all->list[i]->n_running; k++)
            json_merge(json, all->list[i]->running[k]);
    tide_json_array_end(json);
    tide_json_field_array(json, "failures");
    err = json_failures(all, json);
    tide_json_array_end(json);
    tide_json_object_end(json);
    return err;
}
