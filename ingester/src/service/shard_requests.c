/* Executes requests to shards. proto/shard.proto says what each of them does, and
 * tide/shardrpc/request_table.h which handler it has. */
#include "shard_requests_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/ingester/kv.h"
#include "tide/ingester/quotas.h"
#include "tide/proto/proto.h"
#include "tide/shardrpc/request_table.h"

/* ---- Heads ---- */

static enum tide_err handle_digest_request(struct request_call *call)
{
    return tide_ingester_digest_request(call->ingester, call->request->shard,
                                        &call->response->index);
}

static enum tide_err handle_digest(struct request_call *call)
{
    struct tide_hash128 digest;
    const enum tide_err err =
        tide_ingester_digest(call->ingester, call->request->shard, &call->response->index, &digest);

    if (err != TIDE_OK)
        return err;
    call->response->digest_high = digest.hi;
    call->response->digest_low = digest.lo;
    return TIDE_OK;
}

static enum tide_err handle_flush(struct request_call *call)
{
    const int64_t age_ms = (int64_t)tide_min_u64(call->request->age_ms, INT32_MAX);

    return tide__flush_requested(call->ingester, call->request->shard,
                                 tide_clock_wall_ms() - age_ms, call->diag);
}

static enum tide_err handle_evict(struct request_call *call)
{
    tide__eviction_request(call->ingester, call->request->spares_live ? EVICT_ENDED : EVICT_ALL);
    tide__flusher_wake(call->ingester);
    return TIDE_OK;
}

static enum tide_err handle_await_adoption(struct request_call *call)
{
    const uint32_t shard = call->request->shard;
    const enum tide_err err = tide__history_check_current(call->ingester, shard, call->diag);

    return err == TIDE_OK ? tide__archive_await_replay(call->ingester, shard, call->diag) : err;
}

static enum tide_err handle_delete(struct request_call *call)
{
    const Shard__Request *request = call->request;
    struct tide_tombstone tombstone;
    enum tide_err err;

    if (request->tombstone == NULL)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT, "the delete request has no tombstone");
    err = tide_tombstone_from_message(request->tombstone, call->arena, &tombstone);
    if (err != TIDE_OK)
        return err;
    err = handle_await_adoption(call);
    if (err == TIDE_OK)
        err = tide__deletion_check(call->ingester, request->shard, &tombstone, call->diag);
    if (err == TIDE_OK)
        err = tide__flush_before_deletion(call->ingester, request->shard, &tombstone, call->diag);
    if (err == TIDE_OK)
        err = tide_ingester_delete(call->ingester, request->shard, &tombstone, call->diag);
    tide_tombstone_release(&tombstone);
    if (err == TIDE_OK) /* The data must stay deleted if all disks are lost right now. */
        err = tide__history_await(call->ingester, request->shard, call->diag);
    return err;
}

/* ---- The catalog ---- */

static enum tide_err add_retention(struct request_call *call)
{
    const enum tide_err err = tide__retention_report(
        call->ingester, tide_proto_slice(call->request->tenant), &call->bytes);

    call->response->retention = tide_proto_bytes(tide_buf_view(&call->bytes));
    return err;
}

static enum tide_err add_settings(struct request_call *call)
{
    struct tide_buf report = {0};
    enum tide_err err =
        tide__settings_report(call->ingester, call->request->shard, &report, call->diag);

    if (err == TIDE_OK)
        call->response->settings =
            tide_proto_bytes(tide_arena_copy(call->arena, tide_buf_view(&report)));
    if (err == TIDE_OK && call->response->settings.data == NULL)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&report);
    return err;
}

static enum tide_err add_blocks(struct request_call *call)
{
    const Shard__Request *request = call->request;
    Shard__Response *response = call->response;
    struct tide_buf marks = {0}, *list = &call->bytes;
    const struct tide_catalog_sink sink = tide_catalog_encoder(list);
    const struct tide_catalog_sink marks_sink = tide_catalog_encoder(&marks);
    const struct mark_sinks sinks = {.pending = request->wants_marks ? &marks_sink : NULL,
                                     .restorable = request->wants_restorable ? &marks_sink : NULL};
    const enum tide_err err = tide__catalog_list_led(call->ingester, request->shard, &sink, sinks,
                                                     &response->index, call->diag);
    const size_t catalog_bytes = list->len;

    tide_buf_slice(list, tide_buf_view(&marks));
    list->failed = list->failed || marks.failed;
    if (!list->failed && list->len > 0) {
        response->catalog = tide_proto_bytes((struct tide_slice){list->ptr, catalog_bytes});
        response->marks =
            tide_proto_bytes((struct tide_slice){list->ptr + catalog_bytes, marks.len});
    }
    tide_buf_deinit(&marks);
    return err == TIDE_OK ? tide_buf_ok(list) : err;
}

static enum tide_err handle_catalog(struct request_call *call)
{
    enum tide_err err = TIDE_OK;

    if (call->request->wants_retention)
        return add_retention(call);
    if (call->request->wants_settings)
        err = add_settings(call);
    return err == TIDE_OK ? add_blocks(call) : err;
}

static enum tide_err handle_announce_upload(struct request_call *call)
{
    const Shard__Request *request = call->request;

    return tide__catalog_announce(call->ingester, request->shard, request->upload,
                                  request->upload_bytes, call->diag);
}

static enum tide_err handle_replace(struct request_call *call)
{
    const struct tide_catalog *catalog = &call->ingester->catalog;

    if (call->request->replace == NULL)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT, "the replace request has no blocks");
    return catalog->replace(catalog->context, call->request->shard, call->request->replace,
                            call->diag);
}

/* ---- Single blocks, and deletion marks ---- */

static enum tide_err handle_blocks_status(struct request_call *call)
{
    const Shard__Request *request = call->request;
    struct tide_block_file files[TIDE_BLOCKS_STATUS_MAX];
    enum tide_block_presence list[TIDE_BLOCKS_STATUS_MAX];
    enum tide_err err;

    if (request->n_files > TIDE_BLOCKS_STATUS_MAX)
        return tide_diag_err(call->diag, TIDE_ERR_TOO_LARGE,
                             "too many blocks in one status request: %zu", request->n_files);
    for (size_t i = 0; i < request->n_files; i++)
        files[i] = (struct tide_block_file){request->files[i]->name, request->files[i]->bytes};
    err = tide_ingester_blocks_status(call->ingester, request->shard, files, request->n_files, list,
                                      call->diag);
    for (size_t i = 0; err == TIDE_OK && i < request->n_files; i++)
        tide_buf_byte(&call->bytes, (uint8_t)list[i]);
    call->response->claims = tide_proto_bytes(tide_buf_view(&call->bytes));
    return err == TIDE_OK ? tide_buf_ok(&call->bytes) : err;
}

static enum tide_err handle_forget_block(struct request_call *call)
{
    const Shard__Request *request = call->request;

    if (request->n_files != 1)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT,
                             "the forget request must name one block");
    return tide__block_forget(call->ingester, request->shard, request->files[0]->name, call->diag);
}

static enum tide_err handle_remove_unreferenced(struct request_call *call)
{
    const Shard__Request *request = call->request;

    if (request->n_files != 1)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT,
                             "the remove request must name one block");
    return tide__remove_unreferenced(call->ingester, request->shard, request->files[0]->name,
                                     call->diag);
}

static void add_changed_marks(const struct undelete_result *result, Shard__Response *response)
{
    response->blocks = result->blocks;
    response->bytes = result->bytes;
    response->tombstones = result->tombstones;
    response->expired_blocks = result->expired_blocks;
    response->missing_blocks = result->missing_blocks;
}

static enum tide_err handle_undelete(struct request_call *call)
{
    const Shard__Request *request = call->request;
    const struct undelete undelete = {.tenant = tide_proto_slice(request->tenant),
                                      .of_deletions = request->of_deletions,
                                      .within_ms = request->within_ms,
                                      .now_ms = tide_clock_wall_ms(),
                                      .deletion = request->deletion,
                                      .is_dry_run = request->is_dry_run};
    struct undelete_result result = {.blocks = 0};
    const enum tide_err err =
        tide__undelete(call->ingester, request->shard, &undelete, &result, call->diag);

    add_changed_marks(&result, call->response);
    return err;
}

static enum tide_err handle_purge(struct request_call *call)
{
    const Shard__Request *request = call->request;
    struct undelete_result result = {.blocks = 0};
    const struct tide_slice tenant = tide_proto_slice(request->tenant);
    enum tide_err err = tide__purge(call->ingester, request->shard, tenant, &result, call->diag);

    if (err == TIDE_OK)
        err = tide__archive_prepare_purge(call->ingester, request->shard, request->index, tenant,
                                          &result.tombstones, call->diag);
    add_changed_marks(&result, call->response);
    return err;
}

static enum tide_err handle_purge_archive(struct request_call *call)
{
    const enum tide_err err = tide__archive_purge(call->ingester, call->request->shard);

    tide__flusher_wake(call->ingester);
    return err;
}

/* ---- A handover ---- */

static enum tide_err handle_drain(struct request_call *call)
{
    return tide__handover_drain(call->ingester, call->request->shard, call->diag);
}

static enum tide_err handle_release(struct request_call *call)
{
    uint32_t next_epoch = 0;
    const enum tide_err err =
        tide__handover_release(call->ingester, call->request->shard, &next_epoch, call->diag);

    call->response->index = next_epoch;
    return err;
}

/* ---- The compactor of this process ---- */

static enum tide_err handle_compact(struct request_call *call)
{
    const struct tide_shard_compactor *compactor = call->rpc->compactor;
    enum tide_err err;

    if (compactor == NULL)
        return tide_diag_err(call->diag, TIDE_ERR_UNAVAILABLE, "the ingester is still starting");
    call->response->index = call->request->index;
    err = compactor->compact(compactor->context, call->request->shard, &call->response->index,
                             call->diag);
    call->response->merged = err == TIDE_OK;
    return err == TIDE_ERR_BUSY ? TIDE_OK : err; /* The caller repeats the request. */
}

static enum tide_err handle_compactor_status(struct request_call *call)
{
    const struct tide_shard_compactor *compactor = call->rpc->compactor;

    if (compactor == NULL)
        return TIDE_OK;
    return compactor->status(compactor->context, call->arena, &call->response->merging);
}

/* ---- The KV store and quotas ---- */

static enum tide_err handle_kv_put(struct request_call *call)
{
    const Shard__Request *request = call->request;
    enum tide_err err = TIDE_OK;

    if (request->put == NULL)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT, "the put request has no entry");
    /* An adoption that is still to come would replace the entry by that of the manifest. */
    if (tide__kv_key_is_durable(call->ingester, tide_proto_slice(request->put->key)))
        err = tide__history_check_current(call->ingester, request->shard, call->diag);
    if (err != TIDE_OK)
        return err;
    return tide_ingester_kv_put(call->ingester, request->shard, request->put,
                                &call->response->index, call->diag);
}

static enum tide_err handle_kv_list(struct request_call *call)
{
    const Shard__Request *request = call->request;

    if (request->confirms_leader && !request->allows_stale) {
        struct shard_state *state;
        const enum tide_err err =
            tide__confirmed_state(call->ingester, request->shard, &state, call->diag);

        if (err != TIDE_OK)
            return err;
        tide__state_unref(state);
    }
    return tide_ingester_kv_list(call->ingester, request->shard, tide_proto_slice(request->prefix),
                                 tide_proto_slice(request->after), request->allows_stale,
                                 call->arena, &call->response->kv_entries,
                                 &call->response->n_kv_entries);
}

static enum tide_err handle_quotas(struct request_call *call)
{
    const struct tide_quotas quotas = {call->request->quotas, call->request->n_quotas};
    struct tide_quotas now = {.count = 0};
    const enum tide_err err =
        tide_ingester_quotas_update(call->ingester, &quotas, call->arena, &now, call->diag);

    call->response->quotas = now.list;
    call->response->n_quotas = now.count;
    return err;
}

static enum tide_err handle_quota_demand(struct request_call *call)
{
    const struct tide_quotas quotas = {call->request->quotas, call->request->n_quotas};

    return tide_ingester_quotas_demand(call->ingester, &quotas);
}

/* ---- Dispatch ---- */

/* Sets the routing epoch and the incarnation of a response, after the request is done. Errors:
 * TIDE_ERR_NOT_LEADER, the replica has gone meanwhile. */
static enum tide_err add_epoch(struct request_call *call)
{
    struct tide_shard *shard = tide__shard_use(call->ingester, call->request->shard);
    struct shard_state *state;

    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    state = tide__shard_state(shard);
    call->response->routing_epoch = tide__state_last_child(state);
    call->response->incarnation = tide__state_summary(state).incarnation;
    tide__state_unref(state);
    tide__shard_release(shard);
    return TIDE_OK;
}

enum tide_err tide__request_execute(struct tide_ingester *ingester, const struct rpc_state *rpc,
                                    const Shard__Request *request, struct tide_buf *response,
                                    struct tide_diag *diag)
{
#define HANDLER(name, handler, scope, role, transport, waiting, audit)                             \
    [SHARD__REQUEST__METHOD__##name] = (handler),
    static enum tide_err (*const handlers[])(struct request_call *) = {
        TIDE_SHARD_REQUESTS(HANDLER)};
#undef HANDLER
    const struct tide_shard_method *row = tide_shard_method_find((int)request->ask);
    Shard__Response message = SHARD__RESPONSE__INIT;
    struct request_call call = {
        .ingester = ingester, .rpc = rpc, .request = request, .response = &message, .diag = diag};
    enum tide_err err;

    if (row == NULL || (row->transport == TIDE_METHOD_RPC_ONLY && rpc == NULL))
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "this version of Tidemark does not support shard request %d",
                             (int)request->ask);
    call.arena = tide_arena_new(0);
    err = call.arena == NULL ? TIDE_ERR_NO_MEMORY : handlers[request->ask](&call);
    if (err == TIDE_OK && row->scope == TIDE_METHOD_ALL_SHARDS)
        err = add_epoch(&call);
    if (err == TIDE_OK) {
        tide_proto_write(&message, response);
        err = tide_buf_ok(response);
    }
    tide_buf_deinit(&call.bytes);
    tide_arena_free(call.arena);
    return err;
}

static enum tide_err execute_locally(void *ingester, const Shard__Request *request,
                                     struct tide_buf *response, struct tide_diag *diag)
{
    return tide__request_execute(ingester, NULL, request, response, diag);
}

struct tide_shard_client tide_ingester_shard_client(struct tide_ingester *ingester)
{
    return (struct tide_shard_client){
        .routing = tide_ingester_routing(ingester), .context = ingester, .handle = execute_locally};
}
