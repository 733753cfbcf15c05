#include "tide/ingester/shard_service.h"

#include "service_private.h"
#include "usage_totals_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"
#include "tide/ingester/kv.h"
#include "tide/ingester/quotas.h"
#include "tide/proto/proto.h"
#include "tide/rpc/authorize.h"

#include "shard.pb-c.h"

#include <pthread.h>
#include <stdio.h>

/* Requests that wait. A compactor sends requests for several shards at a time, and an operator for
 * one. */
#define QUEUE_MAX 256
#define THREADS 4
/* A compactor that has sent no request for this long is gone. It needs less time to visit all
 * shards. */
#define COMPACTOR_MS 300000
#define COMPACTORS_MAX 64

/* ---- Requests ---- */

static enum tide_err handle_digest(struct tide_ingester *ingester, uint32_t shard,
                                   Shard__Response *response)
{
    struct tide_hash128 digest;
    enum tide_err err = tide_ingester_digest(ingester, shard, &response->index, &digest);

    if (err != TIDE_OK)
        return err;
    response->digest_high = digest.hi;
    response->digest_low = digest.lo;
    return TIDE_OK;
}

static enum tide_err handle_delete(struct tide_ingester *ingester, const Shard__Request *request,
                                   struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_tombstone tombstone;
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_tombstone_from_message(request->tombstone, arena, &tombstone);

    if (err == TIDE_OK) {
        err = tide__history_check_current(ingester, TIER_COLD, request->shard, diag);
        if (err == TIDE_OK)
            err = tide_ingester_delete(ingester, request->shard, &tombstone, diag);
        tide_tombstone_release(&tombstone);
    }
    if (err == TIDE_OK) /* The data must stay deleted if all disks are lost right now. */
        tide__history_await(ingester, request->shard);
    tide_arena_free(arena);
    return err;
}

static enum tide_err handle_put(struct tide_ingester *ingester, const Shard__Request *request,
                                Shard__Response *response, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (request->put == NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the put request has no entry");
    /* An adoption that is still to come would replace the entry by that of the manifest. */
    if (tide__kv_key_is_durable(ingester, tide_proto_slice(request->put->key)))
        err = tide__history_check_current(ingester, TIER_HOT, request->shard, diag);
    if (err != TIDE_OK)
        return err;
    return tide_ingester_kv_put(ingester, request->shard, request->put, &response->index, diag);
}

/* list gets the bytes of the catalog and of the marks, which the response borrows. */
static enum tide_err handle_catalog(struct tide_ingester *ingester, const Shard__Request *request,
                                    struct tide_buf *list, Shard__Response *response,
                                    struct tide_diag *diag)
{
    struct tide_buf marks = {0};
    const struct tide_catalog_sink sink = tide_catalog_encoder(list);
    const struct tide_catalog_sink marks_sink = tide_catalog_encoder(&marks);
    const struct mark_sinks sinks = {.pending = request->wants_marks ? &marks_sink : NULL,
                                     .restorable = request->wants_restorable ? &marks_sink : NULL};
    const enum tide_err err =
        tide__catalog_list_led(ingester, request->shard, &sink, sinks, &response->index, diag);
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

static enum tide_err handle_settings(struct tide_ingester *ingester, uint32_t shard,
                                     struct tide_arena *arena, Shard__Response *response,
                                     struct tide_diag *diag)
{
    struct tide_buf report = {0};
    enum tide_err err = tide__settings_report(ingester, shard, &report, diag);

    if (err == TIDE_OK)
        response->settings = tide_proto_bytes(tide_arena_copy(arena, tide_buf_view(&report)));
    if (err == TIDE_OK && response->settings.data == NULL)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&report);
    return err;
}

/* report gets the bytes that the response borrows. */
static enum tide_err handle_retention(struct tide_ingester *ingester, const Shard__Request *request,
                                      struct tide_buf *report, Shard__Response *response)
{
    const enum tide_err err =
        tide__retention_report(ingester, tide_proto_slice(request->tenant), report);

    response->retention = tide_proto_bytes(tide_buf_view(report));
    return err;
}

static enum tide_err handle_undelete(struct tide_ingester *ingester, const Shard__Request *request,
                                     Shard__Response *response, struct tide_diag *diag)
{
    const struct undelete undelete = {.tenant = tide_proto_slice(request->tenant),
                                      .of_deletions = request->of_deletions,
                                      .within_ms = request->within_ms,
                                      .is_dry_run = request->is_dry_run};
    struct undelete_result result = {.blocks = 0};
    const enum tide_err err =
        request->ask == SHARD__REQUEST__METHOD__PURGE
            ? tide__purge(ingester, request->shard, undelete.tenant, request->force, &result, diag)
            : tide__undelete(ingester, request->shard, &undelete, &result, diag);

    response->blocks = result.blocks;
    response->bytes = result.bytes;
    response->tombstones = result.tombstones;
    response->expired_blocks = result.expired_blocks;
    response->missing_blocks = result.missing_blocks;
    return err;
}

/* claims gets a byte for each block, which the response borrows. */
static enum tide_err handle_held(struct tide_ingester *ingester, const Shard__Request *request,
                                 struct tide_buf *claims, Shard__Response *response,
                                 struct tide_diag *diag)
{
    struct tide_block_file files[TIDE_BLOCKS_STATUS_MAX];
    enum tide_block_presence list[TIDE_BLOCKS_STATUS_MAX];
    enum tide_err err;

    if (request->n_files > TIDE_BLOCKS_STATUS_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "too many blocks in one status request: %zu",
                             request->n_files);
    for (size_t i = 0; i < request->n_files; i++)
        files[i] = (struct tide_block_file){request->files[i]->name, request->files[i]->bytes};
    err =
        tide_ingester_blocks_status(ingester, request->shard, files, request->n_files, list, diag);
    for (size_t i = 0; err == TIDE_OK && i < request->n_files; i++)
        tide_buf_byte(claims, (uint8_t)list[i]);
    response->claims = tide_proto_bytes(tide_buf_view(claims));
    return err == TIDE_OK ? tide_buf_ok(claims) : err;
}

static enum tide_err handle_quotas(struct tide_ingester *ingester, const Shard__Request *request,
                                   struct tide_arena *arena, Shard__Response *response,
                                   struct tide_diag *diag)
{
    const struct tide_quotas quotas = {request->quotas, request->n_quotas};
    struct tide_quotas now = {.count = 0};
    const enum tide_err err =
        request->ask == SHARD__REQUEST__METHOD__QUOTA_DEMAND
            ? tide_ingester_quotas_demand(ingester, &quotas)
            : tide_ingester_quotas_update(ingester, &quotas, arena, &now, diag);

    response->quotas = now.list;
    response->n_quotas = now.count;
    return err;
}

static enum tide_err dispatch(struct tide_ingester *ingester, const Shard__Request *request,
                              struct tide_arena *arena, struct tide_buf *list,
                              Shard__Response *response, struct tide_diag *diag)
{
    const struct tide_catalog *catalog = &ingester->catalog;

    switch (request->ask) {
    case SHARD__REQUEST__METHOD__DIGEST_REQUEST:
        return tide_ingester_digest_request(ingester, request->shard, &response->index);
    case SHARD__REQUEST__METHOD__DIGEST:
        return handle_digest(ingester, request->shard, response);
    case SHARD__REQUEST__METHOD__FLUSH:
        return tide_ingester_flush(ingester, request->shard, diag);
    case SHARD__REQUEST__METHOD__DELETE:
        if (request->tombstone == NULL)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the delete request has no tombstone");
        return handle_delete(ingester, request, diag);
    case SHARD__REQUEST__METHOD__AWAIT_ADOPTION:
        return tide__history_check_current(ingester, TIER_COLD, request->shard, diag);
    case SHARD__REQUEST__METHOD__CHECK_IDLE:
        return tide__idle_check_handle(ingester, request, arena, response);
    case SHARD__REQUEST__METHOD__CATALOG:
        if (request->wants_retention)
            return handle_retention(ingester, request, list, response);
        if (request->wants_settings) {
            const enum tide_err err =
                handle_settings(ingester, request->shard, arena, response, diag);

            if (err != TIDE_OK)
                return err;
        }
        return handle_catalog(ingester, request, list, response, diag);
    case SHARD__REQUEST__METHOD__ANNOUNCE_UPLOAD:
        return tide__catalog_announce(ingester, request->shard, request->upload,
                                      request->upload_bytes, diag);
    case SHARD__REQUEST__METHOD__REPLACE:
        if (request->replace == NULL)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the replace request has no blocks");
        return catalog->replace(catalog->context, request->shard, request->replace, diag);
    case SHARD__REQUEST__METHOD__FORGET_BLOCK:
        if (request->n_files != 1)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the forget request must name one block");
        return tide__block_forget(ingester, request->shard, request->files[0]->name, diag);
    case SHARD__REQUEST__METHOD__REMOVE_UNREFERENCED:
        if (request->n_files != 1)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the remove request must name one block");
        return tide__remove_unreferenced(ingester, request->shard, request->files[0]->name, diag);
    case SHARD__REQUEST__METHOD__UNDELETE:
    case SHARD__REQUEST__METHOD__PURGE:
        return handle_undelete(ingester, request, response, diag);
    case SHARD__REQUEST__METHOD__BLOCKS_STATUS:
        return handle_held(ingester, request, list, response, diag);
    case SHARD__REQUEST__METHOD__KV_PUT:
        return handle_put(ingester, request, response, diag);
    case SHARD__REQUEST__METHOD__KV_LIST:
        return tide_ingester_kv_list(ingester, request->shard, tide_proto_slice(request->prefix),
                                     tide_proto_slice(request->after), request->allows_stale, arena,
                                     &response->kv_entries, &response->n_kv_entries);
    case SHARD__REQUEST__METHOD__SERIES_STATES:
        return tide__series_states_list(ingester, request, arena, response);
    case SHARD__REQUEST__METHOD__OWNER_USAGE:
        return tide__owner_report(ingester, request, arena, response, diag);
    case SHARD__REQUEST__METHOD__OWNER_CHANGES:
        return tide__owner_changes_propose(ingester, request, diag);
    case SHARD__REQUEST__METHOD__QUOTAS:
    case SHARD__REQUEST__METHOD__QUOTA_DEMAND:
        return handle_quotas(ingester, request, arena, response, diag);
    default:
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "this version of Tidemark does not support shard request %d",
                             (int)request->ask);
    }
}

/* Sets the routing epoch and the incarnation of a response, after the request is done. Errors:
 * TIDE_ERR_NOT_LEADER, the replica has gone meanwhile. */
static enum tide_err add_epoch(struct tide_ingester *ingester, const Shard__Request *request,
                               Shard__Response *response)
{
    struct tide_shard *shard;
    struct shard_state *state;

    if (request->ask != SHARD__REQUEST__METHOD__FLUSH &&
        request->ask != SHARD__REQUEST__METHOD__DELETE &&
        request->ask != SHARD__REQUEST__METHOD__AWAIT_ADOPTION &&
        request->ask != SHARD__REQUEST__METHOD__CATALOG &&
        request->ask != SHARD__REQUEST__METHOD__UNDELETE &&
        request->ask != SHARD__REQUEST__METHOD__PURGE &&
        request->ask != SHARD__REQUEST__METHOD__COMPACT)
        return TIDE_OK;
    shard = tide__shard_use(ingester, request->shard);
    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    state = tide__shard_state(shard);
    response->routing_epoch = tide__state_last_child(state);
    pthread_rwlock_rdlock(&state->lock);
    response->incarnation = state->incarnation;
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    tide__shard_release(shard);
    return TIDE_OK;
}

static enum tide_err execute(void *ingester, const Shard__Request *request,
                             struct tide_buf *response, struct tide_diag *diag)
{
    Shard__Response message;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf list = {0};
    enum tide_err err;

    shard__response__init(&message);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY
                        : dispatch(ingester, request, arena, &list, &message, diag);
    if (err == TIDE_OK)
        err = add_epoch(ingester, request, &message);
    if (err == TIDE_OK) {
        tide_proto_write(&message, response);
        err = tide_buf_ok(response);
    }
    tide_buf_deinit(&list);
    tide_arena_free(arena);
    return err;
}

struct tide_shard_client tide_ingester_shard_client(struct tide_ingester *ingester)
{
    return (struct tide_shard_client){
        .routing = tide_ingester_routing(ingester), .context = ingester, .handle = execute};
}

/* ---- The service ---- */

struct waiting {
    struct tide_rpc_call *call;
    struct tide_buf request;
};

struct compactor {
    uint64_t id;
    int64_t seen_ms;
};

struct tide_shard_service {
    const struct tide_ingester_readiness *readiness;
    int64_t began_ms;
    struct tide_worker *worker;
    const struct tide_shard_compactor *_Atomic compactor; /* NULL: none yet. */
    struct tide__usage_totals *usages;

    pthread_mutex_t lock; /* Guards what follows. */
    struct compactor compactors[COMPACTORS_MAX];
    struct waiting queue[QUEUE_MAX];
    uint32_t count;
};

static uint64_t weight(uint64_t compactor, uint32_t shard)
{
    const uint64_t both[] = {compactor, shard};

    return tide_hash64((struct tide_slice){(const uint8_t *)both, sizeof(both)}, 0);
}

/* Records a compactor, and returns whether the shard is assigned to it. Of all recently seen
 * compactors, it is assigned to the one with the highest weight (rendezvous hashing). So compactors
 * need not know of each other, and a wrong result only costs work that is done twice. */
static bool is_assigned_to(struct tide_shard_service *service, uint32_t shard, uint64_t compactor)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct compactor *place = &service->compactors[0];
    bool highest = true;

    pthread_mutex_lock(&service->lock);
    for (size_t i = 0; i < COMPACTORS_MAX; i++) {
        struct compactor *c = &service->compactors[i];

        if (c->id == compactor || (place->id != compactor && c->seen_ms < place->seen_ms))
            place = c;
        if (c->id != 0 && c->id != compactor && now_ms - c->seen_ms < COMPACTOR_MS &&
            weight(c->id, shard) > weight(compactor, shard))
            highest = false;
    }
    *place = (struct compactor){compactor, now_ms};
    pthread_mutex_unlock(&service->lock);
    return highest;
}

static enum tide_err handle_compactor_status(struct tide_shard_service *service,
                                             struct tide_buf *response)
{
    const struct tide_shard_compactor *compactor = atomic_load(&service->compactor);
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response message;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    shard__response__init(&message);
    if (err == TIDE_OK && compactor != NULL)
        err = compactor->status(compactor->context, arena, &message.merging);
    if (err == TIDE_OK) {
        tide_proto_write(&message, response);
        err = tide_buf_ok(response);
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err handle_compact(struct tide_shard_service *service,
                                    const Shard__Request *request, struct tide_buf *response,
                                    struct tide_diag *diag)
{
    const struct tide_shard_compactor *compactor = atomic_load(&service->compactor);
    Shard__Response message;
    enum tide_err err;

    if (compactor == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the ingester is still starting");
    shard__response__init(&message);
    message.index = request->index;
    err = compactor->compact(compactor->context, request->shard, &message.index, diag);
    if (err != TIDE_OK && err != TIDE_ERR_BUSY)
        return err;
    message.merged = err == TIDE_OK;
    err = add_epoch(tide_ingester_readiness_get(service->readiness), request, &message);
    if (err != TIDE_OK)
        return err;
    tide_proto_write(&message, response);
    return tide_buf_ok(response);
}

/* Returns whether a request only reads the quotas of series, as the status of limits does. */
static bool only_reads_quotas(const Shard__Request *request)
{
    for (size_t i = 0; i < request->n_quotas; i++)
        if (request->quotas[i]->step != STORE__QUOTAS__STEP__LOOK)
            return false;
    return request->ask == SHARD__REQUEST__METHOD__QUOTAS;
}

static bool is_allowed(const struct tide_rpc_call *call, const Shard__Request *request)
{
    const int method =
        only_reads_quotas(request) ? SHARD__REQUEST__METHOD__USAGE : (int)request->ask;
    char operation[64];

    (void)snprintf(operation, sizeof(operation), TIDE_SHARD_METHOD "/%s",
                   tide_proto_enum_name(&shard__request__method__descriptor, method));
    return tide_rpc_call_admits(call, operation);
}

static enum tide_err serve(struct tide_shard_service *service, const struct tide_rpc_call *call,
                           struct tide_slice bytes, struct tide_buf *response,
                           struct tide_diag *diag)
{
    struct tide_ingester *ingester = tide_ingester_readiness_get(service->readiness);
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    const Shard__Request *request =
        arena == NULL ? NULL : tide_proto_read(&shard__request__descriptor, bytes, arena, &err);

    if (request != NULL && !is_allowed(call, request))
        err = tide_diag_err(diag, TIDE_ERR_DENIED, "the certificate does not allow this request");
    else if (request != NULL && ingester == NULL)
        err =
            tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the ingester has not opened its shards yet");
    else if (request != NULL && request->ask == SHARD__REQUEST__METHOD__CATALOG &&
             request->compactor != 0 &&
             (!is_assigned_to(service, request->shard, request->compactor) ||
              tide__history_is_blocked(ingester, request->shard)))
        err = TIDE_ERR_BUSY;
    else if (request != NULL && request->ask == SHARD__REQUEST__METHOD__COMPACT)
        err = handle_compact(service, request, response, diag);
    else if (request != NULL && request->ask == SHARD__REQUEST__METHOD__COMPACTOR_STATUS)
        err = handle_compactor_status(service, response);
    else if (request != NULL && request->ask == SHARD__REQUEST__METHOD__USAGE)
        err = tide__usage_totals_handle(service->usages, request, arena, response);
    else if (request != NULL)
        err = execute(ingester, request, response, diag);
    tide_arena_free(arena);
    return err;
}

/* Handles one request. */
static int64_t turn(void *context)
{
    struct tide_shard_service *service = context;
    struct tide_buf response = {0};
    struct tide_diag diag = {{0}};
    struct waiting first;
    enum tide_err err;

    pthread_mutex_lock(&service->lock);
    if (service->count == 0) {
        pthread_mutex_unlock(&service->lock);
        return TIDE_WORKER_IDLE;
    }
    first = service->queue[0];
    service->count--;
    memmove(&service->queue[0], &service->queue[1], service->count * sizeof(service->queue[0]));
    pthread_mutex_unlock(&service->lock);

    err = serve(service, first.call, tide_buf_view(&first.request), &response, &diag);
    tide_rpc_reply(first.call, err, diag.text[0] != '\0' ? diag.text : tide_err_text(err),
                   &response);
    tide_buf_deinit(&response);
    tide_buf_deinit(&first.request);
    return 0;
}

static void handle(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_shard_service *service = context;
    bool taken = false;

    pthread_mutex_lock(&service->lock);
    if (service->count < QUEUE_MAX) {
        service->queue[service->count++] = (struct waiting){call, *request};
        *request = (struct tide_buf){0};
        taken = true;
    }
    pthread_mutex_unlock(&service->lock);
    if (taken)
        tide_worker_wake(service->worker);
    else
        tide_rpc_reply(call, TIDE_ERR_UNAVAILABLE,
                       "too many shard requests are queued at this ingester", NULL);
}

enum tide_err tide_shard_service_new(struct tide_rpc_server *server,
                                     const struct tide_ingester_readiness *readiness,
                                     struct tide_shard_service **out)
{
    struct tide_shard_service *service = tide_mem_new(sizeof(*service));
    const struct tide_rpc_unary method = {
        .method = TIDE_SHARD_METHOD, .handle = handle, .context = service};
    enum tide_err err;

    if (service == NULL)
        return TIDE_ERR_NO_MEMORY;
    service->readiness = readiness;
    service->began_ms = tide_clock_mono_ms();
    pthread_mutex_init(&service->lock, NULL);
    err = tide__usage_totals_new(&service->usages);
    if (err == TIDE_OK)
        err = tide_worker_new(turn, service, THREADS, &service->worker);
    if (err == TIDE_OK)
        err = tide_rpc_server_unary(server, &method);
    if (err != TIDE_OK) {
        tide_shard_service_free(service);
        return err;
    }
    *out = service;
    return TIDE_OK;
}

void tide_shard_service_free(struct tide_shard_service *service)
{
    if (service == NULL)
        return;
    tide_worker_free(service->worker);
    tide__usage_totals_free(service->usages);
    pthread_mutex_destroy(&service->lock);
    tide_mem_free(service);
}

void tide_shard_service_compactor_set(struct tide_shard_service *service,
                                      const struct tide_shard_compactor *compactor)
{
    atomic_store(&service->compactor, compactor);
}

bool tide_shard_service_has_compactor(struct tide_shard_service *service)
{
    const int64_t since_ms = tide_clock_mono_ms() - COMPACTOR_MS;
    bool has = false;

    pthread_mutex_lock(&service->lock);
    for (size_t i = 0; i < COMPACTORS_MAX; i++)
        has = has || (service->compactors[i].id != 0 && service->compactors[i].seen_ms >= since_ms);
    pthread_mutex_unlock(&service->lock);
    return has;
}

bool tide_shard_service_lacks_compactor(struct tide_shard_service *service)
{
    return service->began_ms < tide_clock_mono_ms() - COMPACTOR_MS &&
           !tide_shard_service_has_compactor(service);
}
