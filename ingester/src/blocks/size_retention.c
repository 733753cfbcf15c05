/* Enforces the size limits of tenants that are in several shards. A shard on its own deletes only
 * what exceeds the whole limit. So its leader lists the blocks of the tenant in all shards, finds
 * the time from which on they fit, and writes that time into the Raft log. If a shard does not
 * respond, nothing of its tenants is deleted.
 *
 * Leaders need not agree: whether a block fits depends only on the blocks that are newer.
 *
 * The totals also go to the forecast of the disk, which needs them for followers, too. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

/* The pause after a round is this many times as long as the round, within the limits below. */
#define PAUSE_FACTOR 50
#define PAUSE_MS_MIN 1000
#define PAUSE_MS_MAX 60000
/* The time between two rounds on a node that leads nothing. */
#define IDLE_MS 600000

struct tenant {
    struct tide_map_node node;
    struct catalog blocks; /* These are its blocks in all shards that were listed. */
};

/* The limit for one tenant and signal, in a shard on this node. */
struct limit {
    struct tenant *tenant;
    enum tide_signal_id signal;
    uint32_t shard;
    bool leads;
    uint64_t bytes_max;
    int64_t now_ms;    /* The time of the shard's log. */
    int64_t oldest_ms; /* The earliest end of a block in the shard. */
};

enum listing { NOT_LISTED, LISTED, LISTING_FAILED };

struct round {
    struct tide_ingester *ingester;
    struct tide_routing routing;
    struct tide_map tenants;
    struct limit *limits;
    size_t limit_count, limit_capacity;
    enum tide_err err; /* An error ends the round. */
    enum listing listings[TIDE_SHARDS_MAX];
};

/* ---- The limits ---- */

/* Notes the limit of a block, if it has one that involves other shards. */
static enum tide_err limit_add(struct round *round, const struct shard_state *state, bool leads,
                               const struct tide_block_entry *block)
{
    struct limit limit = {.leads = leads,
                          .signal = block->signal,
                          .shard = block->shard,
                          .bytes_max =
                              tide__retention_total_size(state, block->signal, block->tenant),
                          .now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed),
                          .oldest_ms = block->max_ms};

    if (limit.bytes_max == 0 ||
        tide_keys_contain(tide__state_keys(state, block->tenant), TIDE_KEYS_ALL))
        return TIDE_OK;
    limit.tenant = tide_map_get(&round->tenants, block->tenant);
    /* The blocks of a tenant stand together, so its limits are the last ones. */
    for (size_t i = round->limit_count; i-- > 0 && round->limits[i].tenant == limit.tenant;) {
        struct limit *known = &round->limits[i];

        if (known->shard == limit.shard && known->signal == limit.signal) {
            known->oldest_ms = tide_min_i64(known->oldest_ms, limit.oldest_ms);
            return TIDE_OK;
        }
    }
    if (limit.tenant == NULL)
        limit.tenant = tide_map_add(&round->tenants, block->tenant, sizeof(struct tenant));
    if (limit.tenant == NULL || tide_mem_grow((void **)&round->limits, &round->limit_capacity,
                                              round->limit_count + 1, sizeof(limit)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    round->limits[round->limit_count++] = limit;
    return TIDE_OK;
}

struct limit_search {
    struct round *round;
    bool leads;
};

static void add_limits(void *context, const struct shard_state *state)
{
    const struct limit_search *search = context;
    struct round *round = search->round;

    for (size_t i = 0; round->err == TIDE_OK && i < state->blocks.count; i++)
        round->err = limit_add(round, state, search->leads, tide__catalog_at(&state->blocks, i));
}

static void find_limits(struct round *round, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(round->ingester, id);

    if (shard == NULL)
        return;
    if (!shard->is_discarded) {
        struct limit_search search = {round, tide__shard_proposes(shard)};
        struct shard_state *state = tide__shard_state(shard);

        tide__state_read(state, add_limits, &search);
        tide__state_unref(state);
    }
    tide__shard_release(shard);
}

/* ---- The blocks of all shards ---- */

static void add_block(void *context, const struct tide_block_entry *block)
{
    struct round *round = context;
    struct tenant *tenant = tide_map_get(&round->tenants, block->tenant);

    if (tenant != NULL && round->err == TIDE_OK)
        round->err = tide__catalog_add(&tenant->blocks, block);
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static enum listing list_shard(struct round *round, uint32_t shard)
{
    const struct tide_catalog_sink sink = {round, add_block, skip_tombstone};
    struct tide_diag diag = {{0}};
    uint32_t epoch;
    enum tide_err err;

    if (tide_worker_stopping(round->ingester->blocks->sizes.worker))
        return LISTING_FAILED;
    err = tide__history_list_blocks(round->ingester, shard, &sink, NULL, &epoch, &diag);
    if (err == TIDE_OK)
        return LISTED;
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to list the blocks of a shard; the retention size of its tenants waits",
             "shard=%u error=%s", shard, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return LISTING_FAILED;
}

/* Returns whether all blocks of a tenant are known. Each shard is listed once in a round. */
static bool list_tenant(struct round *round, struct tide_slice tenant)
{
    uint32_t shards[TIDE_SHARDS_MAX];
    const uint32_t count =
        tide_routing_tenant_shards(&round->routing, tide_tenant_hash(tenant), shards);

    for (uint32_t i = 0; i < count; i++) {
        if (round->listings[shards[i]] == NOT_LISTED)
            round->listings[shards[i]] = list_shard(round, shards[i]);
        if (round->listings[shards[i]] != LISTED)
            return false;
    }
    return round->err == TIDE_OK;
}

/* ---- Rounds ---- */

static void enforce(struct tide_ingester *ingester, const struct limit *limit)
{
    Store__Expire cut = STORE__EXPIRE__INIT;
    struct tide_buf item = {0};
    struct tide_shard *shard;

    cut.tenant = tide_proto_bytes(limit->tenant->node.key);
    cut.signal = limit->signal;
    cut.bytes_max = limit->bytes_max;
    tide__catalog_find_cut(&limit->tenant->blocks, limit->now_ms, &cut);
    shard = cut.samples_ms > limit->oldest_ms ? tide__shard_use(ingester, limit->shard) : NULL;
    if (shard == NULL)
        return;
    tide__item_write(TIDE__ITEM_EXPIRE, &cut, &item);
    /* After a failure, the next round finds the same blocks. */
    if (tide_buf_ok(&item) == TIDE_OK)
        tide__shard_propose_background(shard, &item, NULL, NULL);
    tide_buf_deinit(&item);
    tide__shard_release(shard);
}

static void publish_sizes(struct round *round)
{
    struct tide_ingester *ingester = round->ingester;
    struct tide_map sizes = {0};

    TIDE_MAP_EACH (struct tenant, tenant, &round->tenants) {
        struct tenant_size *size = list_tenant(round, tenant->node.key)
                                       ? tide_map_add(&sizes, tenant->node.key, sizeof(*size))
                                       : NULL;

        for (size_t i = 0; size != NULL && i < tenant->blocks.count; i++) {
            const struct tide_block_entry *block = tide__catalog_at(&tenant->blocks, i);

            if (block->signal < TIDE_SIGNALS)
                size->bytes[block->signal] += tide_block_part(block, block->bytes);
        }
    }
    pthread_mutex_lock(&ingester->blocks->sizes.lock);
    tide_map_clear(&ingester->blocks->sizes.tenant_sizes, tide_mem_free);
    ingester->blocks->sizes.tenant_sizes = sizes;
    pthread_mutex_unlock(&ingester->blocks->sizes.lock);
}

void tide__tenant_sizes_copy(struct tide_ingester *ingester, struct tide_map *out)
{
    pthread_mutex_lock(&ingester->blocks->sizes.lock);
    TIDE_MAP_EACH (const struct tenant_size, size, &ingester->blocks->sizes.tenant_sizes) {
        struct tenant_size *copy = tide_map_add(out, size->node.key, sizeof(*copy));

        if (copy != NULL)
            memcpy(copy->bytes, size->bytes, sizeof(copy->bytes));
    }
    pthread_mutex_unlock(&ingester->blocks->sizes.lock);
}

static void tenant_free(void *entry)
{
    struct tenant *tenant = entry;

    tide__catalog_deinit(&tenant->blocks);
    tide_mem_free(tenant);
}

static void run_round(struct tide_ingester *ingester)
{
    struct round round = {.ingester = ingester, .routing = tide_ingester_routing(ingester)};

    /* Until a split is complete, the parent may still list the blocks of the new shard. */
    if (ingester->complete_count < round.routing.shard_count)
        round.routing.shard_count = ingester->complete_count;
    for (uint32_t i = 0; i < round.routing.shard_count; i++)
        find_limits(&round, i);
    for (size_t i = 0; round.err == TIDE_OK && i < round.limit_count; i++)
        if (round.limits[i].leads && list_tenant(&round, round.limits[i].tenant->node.key))
            enforce(ingester, &round.limits[i]);
    publish_sizes(&round);
    tide_map_clear(&round.tenants, tenant_free);
    tide_mem_free(round.limits);
}

/* A leader wakes the worker whenever it applies the retention: after a flush, after a change of
 * the settings, and every ten minutes. */
static int64_t turn(void *context)
{
    struct tide_ingester *ingester = context;
    const int64_t began_ms = tide_clock_mono_ms();
    int64_t now_ms;

    if (ingester->blocks->sizes.worker == NULL ||
        tide_worker_stopping(ingester->blocks->sizes.worker))
        return TIDE_WORKER_IDLE;
    if (began_ms < ingester->blocks->sizes.round_ms && tide_idle_check() == 0)
        return ingester->blocks->sizes.round_ms - began_ms;
    run_round(ingester);
    now_ms = tide_clock_mono_ms();
    ingester->blocks->sizes.round_ms =
        now_ms + tide_min_i64(PAUSE_MS_MIN + PAUSE_FACTOR * (now_ms - began_ms), PAUSE_MS_MAX);
    return IDLE_MS;
}

enum tide_err tide__size_retention_start(struct tide_ingester *ingester)
{
    struct tide_worker *worker;
    const enum tide_err err = tide_worker_new(turn, ingester, 1, &worker);

    ingester->blocks->sizes.worker = worker;
    tide_worker_watch(worker, "retention by size");
    tide_worker_wake(worker);
    return err;
}

void tide__size_retention_stop(struct tide_ingester *ingester)
{
    tide_worker_stop(ingester->blocks->sizes.worker);
}
