/* The RPC service for requests to shards: it queues them, checks the certificate of their sender,
 * and shares the shards out among compactors. shard_requests.c executes them. */
#include "tide/ingester/shard_service.h"

#include "shard_requests_private.h"
#include "usage_totals_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"
#include "tide/proto/proto.h"
#include "tide/rpc/authorize.h"
#include "tide/shardrpc/request_table.h"

#include "shard.pb-c.h"

#include <pthread.h>
#include <stdio.h>

/* Requests that wait. A compactor sends requests for several shards at a time, and an operator for
 * one. */
#define QUEUE_MAX 256
#define THREADS 4
/* Further threads, for flushes that wait. Beyond so many, requests queue behind them. */
#define FLUSH_THREADS_MAX 32u
/* A compactor that has sent no request for this long is gone. It needs less time to visit all
 * shards. */
#define COMPACTOR_MS 300000
#define COMPACTORS_MAX 64
/* The audit log has so much of the name of a tenant or block. */
#define AUDITED_NAME_BYTES_MAX 500u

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
    uint32_t flushes, flush_threads; /* Those that run, and the threads that were added for them. */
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

/* Returns whether a compactor asks for the catalog of a shard that it should leave alone. */
static bool is_for_other_compactor(struct tide_shard_service *service,
                                   struct tide_ingester *ingester, const Shard__Request *request)
{
    return request->ask == SHARD__REQUEST__METHOD__CATALOG && request->compactor != 0 &&
           (!is_assigned_to(service, request->shard, request->compactor) ||
            tide__history_is_blocked(ingester, request->shard));
}

/* Returns whether a request asks for a dry run, and its method has one. */
static bool is_dry_run(const Shard__Request *request)
{
    return request->is_dry_run && request->ask == SHARD__REQUEST__METHOD__UNDELETE;
}

static enum tide_err serve_request(struct tide_shard_service *service,
                                   const struct tide_rpc_call *call, const Shard__Request *request,
                                   struct tide_buf *response, struct tide_diag *diag)
{
    struct tide_ingester *ingester = tide_ingester_readiness_get(service->readiness);
    const struct rpc_state rpc = {atomic_load(&service->compactor), service->usages};

    if (!is_allowed(call, request))
        return tide_diag_err(diag, TIDE_ERR_DENIED, "the certificate does not allow this request");
    if (request->is_dry_run && !is_dry_run(request))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "this request cannot be a dry run");
    if (ingester == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "the ingester has not opened its shards yet");
    if (is_for_other_compactor(service, ingester, request))
        return TIDE_ERR_BUSY;
    return tide__request_execute(ingester, &rpc, request, response, diag);
}

/* Logs a change with its caller, which may have bypassed the HTTP API and its audit log. Like that
 * log, it leaves out the matchers of a deletion, since they have the text that is deleted. */
static void audit(const struct tide_rpc_call *call, const Shard__Request *request,
                  enum tide_err err)
{
    const struct tide_shard_method *row = tide_shard_method_find((int)request->ask);
    const Store__Tombstone *deleted = request->tombstone;
    const struct tide_slice tenant =
        tide_proto_slice(deleted != NULL ? deleted->tenant : request->tenant);
    const struct tide_slice block =
        tide_slice_str(request->n_files > 0 ? request->files[0]->name : "");
    struct tide_rpc_caller caller;

    /* A caller tries one ingester after another until it has found the leader. */
    if (row == NULL || row->audit != TIDE_METHOD_AUDITED || is_dry_run(request) ||
        err == TIDE_ERR_NOT_LEADER)
        return;
    caller = tide_rpc_call_caller(call);
    tide_log(TIDE_LOG_INFO, "audit", "received a request to a shard",
             "user=%s address=%s request=%s shard=%u tenant=%.*s signal=%s min_ms=%lld max_ms=%lld "
             "block=%.*s result=%s",
             caller.name, caller.address,
             tide_proto_enum_name(&shard__request__method__descriptor, (int)request->ask),
             request->shard, TIDE_SLICE_ARGS(tide_slice_cut_utf8(tenant, AUDITED_NAME_BYTES_MAX)),
             deleted != NULL && deleted->signal < TIDE_SIGNALS
                 ? tide_signal_name((enum tide_signal_id)deleted->signal)
                 : "",
             deleted != NULL ? (long long)deleted->min_ms : 0,
             deleted != NULL ? (long long)deleted->max_ms : 0,
             TIDE_SLICE_ARGS(tide_slice_cut_utf8(block, AUDITED_NAME_BYTES_MAX)),
             tide_err_name(err));
}

/* A flush may wait a minute for an HA replica or a store, and rules and quotas must not wait with
 * it. So each one that runs has a thread of its own. */
static void count_flushes(struct tide_shard_service *service, int change)
{
    bool needs_thread;

    pthread_mutex_lock(&service->lock);
    service->flushes += (uint32_t)change;
    needs_thread =
        service->flushes > service->flush_threads && service->flush_threads < FLUSH_THREADS_MAX;
    service->flush_threads += needs_thread;
    pthread_mutex_unlock(&service->lock);
    if (needs_thread)
        (void)!tide_worker_add_thread(service->worker); /* Without it, the others only wait. */
}

static enum tide_err serve(struct tide_shard_service *service, const struct tide_rpc_call *call,
                           struct tide_slice bytes, struct tide_buf *response,
                           struct tide_diag *diag)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Shard__Request *request =
        tide_proto_read_new(&shard__request__descriptor, bytes, &arena, &err);

    if (request != NULL) {
        const bool flushes = request->ask == SHARD__REQUEST__METHOD__FLUSH ||
                             request->ask == SHARD__REQUEST__METHOD__DRAIN ||
                             request->ask == SHARD__REQUEST__METHOD__DELETE;

        if (flushes)
            count_flushes(service, 1);
        err = serve_request(service, call, request, response, diag);
        if (flushes)
            count_flushes(service, -1);
        audit(call, request, err);
    }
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
