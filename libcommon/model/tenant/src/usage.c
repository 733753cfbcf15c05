#include "usage_private.h"

#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

/* Other tenants are not counted, and not kept to their rate, until one has been idle for long. */
#define TENANTS_MAX 100000u
#define SILENT_MS 600000
/* If no burst is configured, it is the rate limit for this time. */
#define BURST_S 10

enum tide_err tide_usage_new(struct tide_usage **out)
{
    struct tide_usage *usage = tide_mem_new(sizeof(*usage));

    if (usage == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&usage->lock, NULL);
    *out = usage;
    return TIDE_OK;
}

static void entry_free(struct tide_usage *usage, struct tide__tenant_entry *entry)
{
    for (int i = 0; i < TIDE_RATES; i++)
        tide__bucket_forget_shares(&entry->buckets[i]);
    usage->refused_owner_count -= entry->refused_owners.count;
    tide_map_clear(&entry->refused_owners, tide_mem_free);
    tide_mem_free(entry->refusals);
    tide_mem_free(entry);
}

/* Forgets the tenants that were idle since before_ms. */
static void sweep(struct tide_usage *usage, int64_t before_ms)
{
    TIDE_MAP_EACH (struct tide__tenant_entry, entry, &usage->tenants)
        if (entry->seen_ms < before_ms) {
            tide_map_remove(&usage->tenants, &entry->node);
            usage->listed_count -= entry->is_listed;
            entry_free(usage, entry);
        }
}

void tide_usage_free(struct tide_usage *usage)
{
    if (usage == NULL)
        return;
    sweep(usage, INT64_MAX);
    pthread_mutex_destroy(&usage->lock);
    tide_mem_free(usage);
}

/* Gives a tenant a slot for tide_usage_list(), if one is free. */
static struct tide__tenant_entry *take_slot(struct tide_usage *usage,
                                            struct tide__tenant_entry *entry)
{
    if (!entry->is_listed && usage->listed_count < TIDE_USAGE_LISTED_MAX) {
        entry->is_listed = true;
        usage->listed_count++;
    }
    return entry;
}

struct tide__tenant_entry *tide__usage_entry(struct tide_usage *usage, struct tide_slice tenant,
                                             int64_t now_ms)
{
    struct tide__tenant_entry *entry = tide_map_get(&usage->tenants, tenant);

    if (entry != NULL)
        return take_slot(usage, entry);
    if (now_ms - usage->swept_ms >= SILENT_MS) {
        sweep(usage, now_ms - SILENT_MS);
        usage->swept_ms = now_ms;
    }
    entry = usage->tenants.count < TENANTS_MAX
                ? tide_map_add(&usage->tenants, tenant, sizeof(*entry))
                : NULL;
    if (entry == NULL)
        return NULL;
    entry->seen_ms = now_ms;
    for (int i = 0; i < TIDE_RATES; i++) /* With a whole burst. */
        entry->buckets[i] = (struct tide__bucket){.seen_ms = now_ms, .left = INFINITY, .share = 1};
    return take_slot(usage, entry);
}

/* Returns the factor by which the averages have decayed. */
static double decayed(const struct tide__bucket *bucket, int64_t now_ms)
{
    return now_ms <= bucket->seen_ms ? 1
                                     : exp(-(double)(now_ms - bucket->seen_ms) / TIDE__AVERAGE_MS);
}

/* Refills a bucket at `rate` up to `burst`, and counts the body of a request. */
static void advance(struct tide__bucket *bucket, double rate, double burst, size_t bytes,
                    int64_t now_ms)
{
    const double passed_s = (double)(now_ms - bucket->seen_ms) / 1000;
    const double fade = decayed(bucket, now_ms);

    if (burst == 0)
        burst = rate * BURST_S;
    if (rate > 0 && passed_s > 0)
        bucket->left += passed_s * rate * bucket->share;
    if (bucket->left > burst * bucket->share || rate == 0)
        bucket->left = rate == 0 ? INFINITY : burst * bucket->share;
    bucket->per_s *= fade;
    bucket->bytes_per_s = bucket->bytes_per_s * fade + (double)bytes * 1000 / TIDE__AVERAGE_MS;
    if (now_ms > bucket->seen_ms)
        bucket->seen_ms = now_ms;
}

bool tide_usage_admit(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                      const struct tide_tenant_limits *limits, size_t bytes, int64_t now_ms)
{
    const struct {
        uint64_t per_s, burst;
    } max[TIDE_RATES] = {
        [TIDE_RATE_SAMPLES] = {limits->samples_per_s_max, limits->samples_burst_max},
        [TIDE_RATE_LOG_BYTES] = {limits->logs_bytes_per_s_max, limits->logs_burst_bytes_max},
        [TIDE_RATE_TRACE_BYTES] = {limits->traces_bytes_per_s_max, limits->traces_burst_bytes_max}};
    struct tide__tenant_entry *entry;
    bool admits = true;

    pthread_mutex_lock(&usage->lock);
    entry = tide__usage_entry(usage, tenant, now_ms);
    if (entry != NULL) {
        struct tide__bucket *bucket = &entry->buckets[rate];

        advance(bucket, (double)max[rate].per_s, (double)max[rate].burst, bytes, now_ms);
        admits = bucket->left >= 1;
        bucket->per_s_max = max[rate].per_s;
        if (!admits)
            bucket->at_limit_until_ms = now_ms + TIDE__AT_LIMIT_MS;
        else if (bucket->per_s_max == 0)
            bucket->at_limit_until_ms = 0;
        if (bucket->shares != NULL && now_ms >= bucket->at_limit_until_ms)
            tide__bucket_forget_shares(bucket);
        if (now_ms > entry->seen_ms)
            entry->seen_ms = now_ms;
    }
    pthread_mutex_unlock(&usage->lock);
    return admits;
}

void tide_usage_add(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                    uint64_t amount)
{
    struct tide__tenant_entry *entry;

    pthread_mutex_lock(&usage->lock);
    entry = tide_map_get(&usage->tenants, tenant);
    if (entry != NULL) {
        entry->buckets[rate].left -= (double)amount;
        entry->buckets[rate].per_s += (double)amount * 1000 / TIDE__AVERAGE_MS;
    }
    pthread_mutex_unlock(&usage->lock);
}

/* Returns the counter of rejections by this limit, or NULL if there is no memory. */
static struct tide_rejections *refusals_of(struct tide__tenant_entry *entry, const char *limit)
{
    if (entry->refusals == NULL)
        entry->refusals = tide_mem_array(TIDE_USAGE_LIMITS_MAX, sizeof(*entry->refusals));
    for (uint32_t i = 0; entry->refusals != NULL && i < entry->refusal_count; i++)
        if (strcmp(entry->refusals[i].limit, limit) == 0)
            return &entry->refusals[i];
    if (entry->refusals == NULL || entry->refusal_count == TIDE_USAGE_LIMITS_MAX)
        return NULL;
    entry->refusals[entry->refusal_count].limit = limit;
    return &entry->refusals[entry->refusal_count++];
}

void tide_usage_reject(struct tide_usage *usage, struct tide_slice tenant, const char *limit,
                       uint64_t count, const char *text, int64_t now_ms)
{
    struct tide__tenant_entry *entry;
    struct tide_rejections *refusals;

    pthread_mutex_lock(&usage->lock);
    entry = tide__usage_entry(usage, tenant, now_ms);
    /* The texts of all tenants would take half a gigabyte. */
    refusals = entry == NULL || !entry->is_listed ? NULL : refusals_of(entry, limit);
    if (refusals != NULL) {
        refusals->count += count;
        refusals->last_ms = now_ms;
        snprintf(refusals->text, sizeof(refusals->text), "%s", text);
    }
    pthread_mutex_unlock(&usage->lock);
}

void tide_usage_list(struct tide_usage *usage, struct tide_slice tenant, int64_t now_ms,
                     tide_usage_sink sink, void *context)
{
    pthread_mutex_lock(&usage->lock);
    TIDE_MAP_EACH (const struct tide__tenant_entry, entry, &usage->tenants) {
        struct tide_tenant_usage of = {.tenant = entry->node.key,
                                       .refusals = entry->refusals,
                                       .refusal_count = entry->refusal_count};

        for (int i = 0; i < TIDE_RATES; i++) {
            const double fade = decayed(&entry->buckets[i], now_ms);

            of.per_s[i] = entry->buckets[i].per_s * fade;
            of.bytes_per_s[i] = entry->buckets[i].bytes_per_s * fade;
        }
        if (tenant.len == 0 ? entry->is_listed : tide_slice_eq(tenant, entry->node.key))
            sink(context, &of);
    }
    pthread_mutex_unlock(&usage->lock);
}

void tide_usage_share_set(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                          double share)
{
    struct tide__tenant_entry *entry;

    pthread_mutex_lock(&usage->lock);
    entry = tide_map_get(&usage->tenants, tenant);
    if (entry != NULL)
        entry->buckets[rate].share = share;
    pthread_mutex_unlock(&usage->lock);
}
