/* Collects which shards of this node have exceeded a quota, and requests more from the leader of
 * the first available shard. */
#include "quota_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <pthread.h>

#define NEEDS_MAX 100000u
/* Demand is reported again after this time. */
#define ASK_MS 1000
/* If no shard has quota left, series are rejected permanently for this long, */
#define FULL_MS 15000
/* and more quota is requested again after this long, as series may have ended. */
#define FULL_ASK_MS 5000
/* A need is forgotten if nothing was rejected for so long. */
#define FORGET_MS 60000
#define RETRY_MS 100

struct need {
    struct tide_map_node node;
    struct quota_key key; /* Its texts follow this structure. */
    uint32_t shard;
    uint32_t series;    /* The largest shortfall of a single push since the last response. */
    uint32_t in_push;   /* How many the last push has lacked. */
    uint64_t push;      /* Index of that push. */
    int64_t refused_ms; /* When that was. */
    int64_t asked_ms;   /* When quota was requested; 0: not since the last response. */
    int64_t full_ms;    /* When a response said that no quota is left; 0: the last one did not. */
};

struct quota_demand {
    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct tide_map map;
};

enum tide_err tide__quota_demand_new(struct quota_demand **out)
{
    struct quota_demand *needs = tide_mem_new(sizeof(*needs));

    if (needs == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&needs->lock, NULL);
    *out = needs;
    return TIDE_OK;
}

void tide__quota_demand_free(struct quota_demand *needs)
{
    if (needs == NULL)
        return;
    tide_map_clear(&needs->map, tide_mem_free);
    pthread_mutex_destroy(&needs->lock);
    tide_mem_free(needs);
}

/* Returns the need of a shard, or NULL. */
static struct need *find(const struct quota_demand *needs, uint32_t shard,
                         const struct quota_key *key)
{
    const struct tide_hash128 id = tide__quota_key_id(key, shard);

    return tide_map_get(&needs->map, TIDE_MAP_KEY(id));
}

/* Returns a new need, or NULL if there is no memory. */
static struct need *need_add(struct quota_demand *needs, uint32_t shard,
                             const struct quota_key *key)
{
    const struct tide_hash128 id = tide__quota_key_id(key, shard);
    struct need *need =
        tide_map_add(&needs->map, TIDE_MAP_KEY(id), sizeof(*need) + tide__quota_key_bytes(key));

    if (need != NULL) {
        need->key = tide__quota_key_copy(key, (uint8_t *)(need + 1));
        need->shard = shard;
    }
    return need;
}

/* Notes that the push being applied has exceeded a quota. Returns whether the shard may get a
 * larger one soon; if not, the limit is used up in all shards. */
static bool demand_add(struct tide_shard *shard, const struct quota_key *key)
{
    struct quota_demand *needs = shard->ingester->quota->demand;
    const int64_t now_ms = tide_clock_mono_ms();
    struct need *need;
    bool is_scarce = true, asks = false;

    pthread_mutex_lock(&needs->lock);
    need = find(needs, shard->id, key);
    if (need == NULL && needs->map.count < NEEDS_MAX)
        need = need_add(needs, shard->id, key);
    if (need != NULL) {
        if (need->push != shard->client_index)
            need->in_push = 0;
        need->push = shard->client_index;
        need->refused_ms = now_ms;
        asks = need->in_push++ == 0 && need->asked_ms == 0;
        if (need->series < need->in_push)
            need->series = need->in_push;
        is_scarce = need->full_ms == 0 || now_ms - need->full_ms >= FULL_MS;
    }
    pthread_mutex_unlock(&needs->lock);
    if (asks)
        tide_worker_wake(shard->ingester->quota->worker);
    return is_scarce;
}

enum tide_err tide_shard_quota_exceeded(struct tide_shard *shard, struct tide_slice tenant,
                                        struct tide_label label)
{
    const struct quota_key key = {tenant, label.name, label.value};
    const bool of_tenant = label.name.len == 0;

    if (of_tenant &&
        (tide_shard_limits(shard, tenant)->series_max == 0 || shard->client_index == 0))
        return TIDE_ERR_LIMIT;
    if (shard->client_index != 0 && demand_add(shard, &key))
        return TIDE_ERR_SERIES_SCARCE;
    return tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC)) ? TIDE_ERR_METRIC_LIMIT
                                                                    : TIDE_ERR_SERIES_LIMIT;
}

void tide__quota_granted(struct tide_ingester *ingester, uint32_t shard, const Store__Quota *quota)
{
    const struct quota_key key = tide__quota_key(quota);
    struct quota_demand *needs = ingester->quota->demand;
    struct need *need;

    pthread_mutex_lock(&needs->lock);
    need = find(needs, shard, &key);
    if (need != NULL) {
        need->series = 0;
        need->asked_ms = 0;
        need->full_ms = quota->is_full ? tide_clock_mono_ms() : 0;
    }
    pthread_mutex_unlock(&needs->lock);
}

void tide__quota_demand_reset(struct tide_ingester *ingester, uint32_t shard)
{
    struct quota_demand *needs = ingester->quota->demand;

    pthread_mutex_lock(&needs->lock);
    TIDE_MAP_EACH (struct need, need, &needs->map)
        if (need->shard == shard)
            need->full_ms = need->asked_ms = 0;
    pthread_mutex_unlock(&needs->lock);
}

/* ---- Requests ---- */

static bool is_due(const struct need *need, int64_t now_ms)
{
    /* Only another refusal shows that this node still leads. A former leader gets no response, and
     * its demand would keep the last places from the shards that need them. */
    const bool asks_again = need->refused_ms > need->asked_ms && now_ms - need->asked_ms >= ASK_MS;

    return need->series > 0 && (need->asked_ms == 0 || asks_again) &&
           (need->full_ms == 0 || now_ms - need->full_ms >= FULL_ASK_MS);
}

/* The message for the node that divides. */
struct request {
    struct tide_arena *arena;
    struct tide_quotas quotas;
    Store__Quotas **of_shards; /* NULL: nothing is needed there. */
    uint32_t shard_count;
    uint32_t count; /* Needs in it. */
};

static enum tide_err request_init(struct request *request, uint32_t shard_count)
{
    *request = (struct request){.arena = tide_arena_new(0), .shard_count = shard_count};
    if (request->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    request->of_shards = tide_arena_new_array(request->arena, shard_count, sizeof(Store__Quotas *));
    request->quotas.list =
        tide_arena_new_array(request->arena, shard_count, sizeof(Store__Quotas *));
    return request->of_shards == NULL || request->quotas.list == NULL ? TIDE_ERR_NO_MEMORY
                                                                      : TIDE_OK;
}

static Store__Quotas *of_shard(struct request *request, uint32_t shard)
{
    Store__Quotas *quotas = request->of_shards[shard];

    if (quotas != NULL)
        return quotas;
    quotas = tide_arena_alloc(request->arena, sizeof(*quotas));
    if (quotas == NULL)
        return NULL;
    store__quotas__init(quotas);
    quotas->shard = shard;
    quotas->quotas = tide_arena_new_array(request->arena, tide_knobs.quota_request_needs_max,
                                          sizeof(Store__Quota *));
    if (quotas->quotas == NULL)
        return NULL;
    request->of_shards[shard] = quotas;
    request->quotas.list[request->quotas.count++] = quotas;
    return quotas;
}

static enum tide_err add(struct request *request, const struct need *need)
{
    uint8_t *texts = tide_arena_alloc(request->arena, tide__quota_key_bytes(&need->key) + 1);
    Store__Quota *quota = tide_arena_alloc(request->arena, sizeof(*quota));
    Store__Quotas *quotas = of_shard(request, need->shard);
    struct quota_key key;

    if (texts == NULL || quota == NULL || quotas == NULL)
        return TIDE_ERR_NO_MEMORY;
    key = tide__quota_key_copy(&need->key, texts);
    tide__quota_message(&key, quota);
    quota->series = need->series;
    quotas->quotas[quotas->n_quotas++] = quota;
    request->count++;
    return TIDE_OK;
}

/* Forgets old needs, and puts those into the request that are due. */
static enum tide_err gather(struct quota_demand *needs, struct request *request)
{
    const int64_t now_ms = tide_clock_mono_ms();
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&needs->lock);
    TIDE_MAP_EACH (struct need, need, &needs->map) {
        if (now_ms - need->refused_ms >= FORGET_MS) {
            tide_map_remove(&needs->map, &need->node);
            tide_mem_free(need);
        } else if (err == TIDE_OK && request->count < tide_knobs.quota_request_needs_max &&
                   need->shard < request->shard_count && is_due(need, now_ms)) {
            err = add(request, need);
            need->asked_ms = err == TIDE_OK ? now_ms : 0;
        }
    }
    pthread_mutex_unlock(&needs->lock);
    return err;
}

/* Schedules the demand in a request to be reported again soon. */
static void forget_asked(struct quota_demand *needs, const struct tide_quotas *asked)
{
    pthread_mutex_lock(&needs->lock);
    for (size_t s = 0; s < asked->count; s++)
        for (size_t i = 0; i < asked->list[s]->n_quotas; i++) {
            const struct quota_key key = tide__quota_key(asked->list[s]->quotas[i]);
            struct need *need = find(needs, asked->list[s]->shard, &key);

            if (need != NULL)
                need->asked_ms = 0;
        }
    pthread_mutex_unlock(&needs->lock);
}

int64_t tide__quota_demand_send(struct tide_ingester *ingester, tide__demand_sender send)
{
    struct quota_demand *needs = ingester->quota->demand;
    struct request request = {.arena = NULL};
    enum tide_err err = TIDE_OK;
    size_t count;

    pthread_mutex_lock(&needs->lock);
    count = needs->map.count;
    pthread_mutex_unlock(&needs->lock);
    if (count == 0)
        return TIDE_WORKER_IDLE;
    err = request_init(&request, ingester->shard_count);
    if (err == TIDE_OK)
        err = gather(needs, &request);
    if (err == TIDE_OK && request.count > 0)
        err = send(ingester, &request.quotas, request.arena);
    if (err != TIDE_OK && request.quotas.list != NULL)
        forget_asked(needs, &request.quotas);
    tide_arena_free(request.arena);
    return err == TIDE_OK ? ASK_MS : RETRY_MS;
}
