/* Admission control while memory is low. New series are rejected first, since they take the most
 * memory and stay; then the largest tenants, which fill most of it. Samples of existing series, and
 * the results of the other tenants' rules, are accepted as long as possible, while older samples
 * are flushed. tide/base/memory_budget.h has the thresholds.
 *
 * Tenants are weighed over all shards of the node, because memory belongs to the node. Splits
 * separate the tenants, so a shard may well have only small ones. */
#include "service_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>

/* From these percentages of the write limit on, the largest tenants get no new series, no tenant
 * gets any, and all pushes of the largest tenants are rejected. */
#define LARGE_TENANTS_PERCENT 85u
#define NEW_SERIES_PERCENT 93u
#define LARGE_PUSHES_PERCENT 97u
/* How long the sizes of the tenants are valid. */
#define WEIGH_MS 500
/* A tenant is tiny below one part in this many of all heads. */
#define TINY_PART 256u
/* All tiny tenants together have at most one part in this many. Otherwise, with hundreds of similar
 * tenants, new series would not end before all writes do. */
#define ALL_TINY_PART 16u

TIDE_COUNTER(known_only, "tide_ingester_pushes_memory_limited_total", "rejected=\"new_series\"",
             "Pushes rejected in whole or in part because of the memory limit.");
TIDE_COUNTER(refused, "tide_ingester_pushes_memory_limited_total", "rejected=\"all\"",
             "Pushes rejected in whole or in part because of the memory limit.");

enum size_class { SIZE_TINY, SIZE_MEDIUM, SIZE_LARGE };

struct tenant_memory {
    struct tide_map_node node;
    uint64_t bytes;
    enum size_class size;
};

/* Adds the heads of a shard to a map of struct tenant_memory. Tidemark's own metrics are left out.
 * Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err weigh_shard(struct tide_shard *shard, struct tide_map *tenants)
{
    struct shard_state *state = tide__shard_state(shard);
    enum tide_err err = TIDE_OK;

    pthread_rwlock_rdlock(&state->lock);
    TIDE__EACH_HEAD (head, state) {
        struct tenant_memory *tenant;

        if (tide__is_bulk(head->signal) ||
            tide_slice_eq(head->tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
            continue;
        tenant = tide_map_get(tenants, head->tenant);
        if (tenant == NULL)
            tenant = tide_map_add(tenants, head->tenant, sizeof(*tenant));
        if (tenant == NULL)
            err = TIDE_ERR_NO_MEMORY;
        else
            tenant->bytes += tide__state_head_usage(head).bytes;
    }
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return err;
}

/* Returns the memory of the smallest tenant among the largest ones that together hold half of all.
 * A tenant that is alone is never large, since there is nobody to make room for. */
static uint64_t large_from(const uint64_t *sorted_bytes, size_t count, uint64_t sum)
{
    uint64_t large = UINT64_MAX;

    if (count <= 1)
        return large;
    for (uint64_t half = 0; half < sum / 2; half += large)
        large = sorted_bytes[--count];
    return large;
}

/* Returns the memory below which a tenant is tiny. */
static uint64_t tiny_below(const uint64_t *sorted_bytes, size_t count, uint64_t sum)
{
    uint64_t together = 0;

    for (size_t i = 0; i < count && sorted_bytes[i] < sum / TINY_PART; i++) {
        together += sorted_bytes[i];
        if (together > sum / ALL_TINY_PART)
            return sorted_bytes[i];
    }
    return sum / TINY_PART;
}

/* Gives each tenant its class, and removes the tiny ones. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err classify(struct tide_map *tenants)
{
    uint64_t *bytes = tide_mem_array(tenants->count + 1, sizeof(*bytes));
    uint64_t sum = 0, large, tiny;
    size_t count = 0;

    if (bytes == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (const struct tenant_memory, tenant, tenants) {
        bytes[count++] = tenant->bytes;
        sum += tenant->bytes;
    }
    qsort(bytes, count, sizeof(*bytes), tide_compare_u64);
    large = large_from(bytes, count, sum);
    tiny = tiny_below(bytes, count, sum);
    tide_mem_free(bytes);

    TIDE_MAP_EACH (struct tenant_memory, tenant, tenants) {
        tenant->size = tenant->bytes >= large ? SIZE_LARGE : SIZE_MEDIUM;
        if (tenant->size == SIZE_LARGE || tenant->bytes >= tiny)
            continue;
        tide_map_remove(tenants, &tenant->node);
        tide_mem_free(tenant);
    }
    return TIDE_OK;
}

/* Fills an empty map with the tenants of the node that are not tiny. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err weigh_tenants(struct tide_ingester *ingester, struct tide_map *tenants)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);

        if (shard == NULL)
            continue;
        err = weigh_shard(shard, tenants);
        tide__shard_release(shard);
    }
    return err == TIDE_OK ? classify(tenants) : err;
}

/* Renews the sizes of the tenants if they are old. Other writes use the old ones meanwhile, so that
 * they do not wait for shards that they have nothing to do with. */
static void weigh_if_due(struct tide_ingester *ingester)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_map tenants = {0};
    bool is_due;

    pthread_mutex_lock(&ingester->weigh_lock);
    is_due = now_ms >= ingester->weigh_ms;
    if (is_due)
        ingester->weigh_ms = now_ms + WEIGH_MS;
    pthread_mutex_unlock(&ingester->weigh_lock);
    if (is_due && weigh_tenants(ingester, &tenants) == TIDE_OK) {
        struct tide_map old;

        pthread_mutex_lock(&ingester->weigh_lock);
        old = ingester->weighed_tenants;
        ingester->weighed_tenants = tenants;
        pthread_mutex_unlock(&ingester->weigh_lock);
        tenants = old;
    }
    tide_map_clear(&tenants, tide_mem_free);
}

static enum size_class size_of(struct tide_ingester *ingester, struct tide_slice name)
{
    const struct tenant_memory *tenant;
    enum size_class size;

    weigh_if_due(ingester);
    pthread_mutex_lock(&ingester->weigh_lock);
    tenant = tide_map_get(&ingester->weighed_tenants, name);
    size = tenant == NULL ? SIZE_TINY : tenant->size;
    pthread_mutex_unlock(&ingester->weigh_lock);
    return size;
}

/* Marks a push so that every replica leaves out its new series. */
static enum tide_err leave_out_new(struct tide_buf *push)
{
    struct tide_buf item = {0};
    enum tide_err err;

    tide_buf_byte(&item, TIDE__ITEM_NO_NEW_SERIES);
    tide_buf_slice(&item, tide_buf_view(push));
    err = tide_buf_ok(&item);
    if (err != TIDE_OK) {
        tide_buf_deinit(&item);
        return err;
    }
    tide_buf_deinit(push);
    *push = item;
    tide_metric_add(&known_only, 1);
    return TIDE_OK;
}

/* Returns from which percentage on a push gets no new series. Tiny tenants go on longest, because
 * the flushes that a flood causes take their series out of the heads, too. So do rules: each new
 * alert is a new series, and alerts matter most during a flood. */
static uint32_t new_series_percent(const struct tide_signal *signal, struct tide_slice push,
                                   enum size_class size)
{
    if (size == SIZE_LARGE)
        return LARGE_TENANTS_PERCENT;
    if (size == SIZE_TINY || (signal->rules != NULL && signal->rules->is_rule_result(push)))
        return 100;
    return NEW_SERIES_PERCENT;
}

enum tide_err tide__admit(struct tide_shard *shard, const struct tide_signal *signal,
                          struct tide_buf *push)
{
    const uint32_t used = tide__memory(shard->ingester).percent;
    struct tide_slice tenant;
    enum size_class size;
    bool some_new;

    if (used < LARGE_TENANTS_PERCENT ||
        !signal->pushes->peek(tide_buf_view(push), &tenant, &some_new))
        return TIDE_OK;
    size = size_of(shard->ingester, tenant);
    if (size == SIZE_LARGE && used >= LARGE_PUSHES_PERCENT) {
        TIDE_CODE_PROBE("memory: a push of a large tenant is refused");
        tide_metric_add(&refused, 1);
        return TIDE_ERR_NO_MEMORY;
    }
    if (some_new && used >= new_series_percent(signal, tide_buf_view(push), size)) {
        TIDE_CODE_PROBE("memory: new series are left out");
        return leave_out_new(push);
    }
    return TIDE_OK;
}
