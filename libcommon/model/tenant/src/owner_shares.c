/* Finds the shares of a tenant under the lock of the usage, and keeps them only while the tenant is
 * at its limit. minute_shares.c has the decisions. */
#include "usage_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* The owner of the first item of a request is looked up once in this time. */
#define FIRST_OWNER_MS 1000
/* A tenant counts as having several owners for this long after two different ones were seen. */
#define SEVERAL_OWNERS_MS (10 * TIDE_MINUTE_MS)
/* Senders can make up owners, so those with refusals have a limit: in a tenant, and in all. */
#define TENANT_REFUSED_OWNERS_MAX 1000u
#define REFUSED_OWNERS_MAX 20000u

struct refused_owner {
    struct tide_map_node node; /* The key is the name. */
    struct tide_owner_refusals refusals;
};

/* Takes the lock, and returns the bucket of a tenant. NULL: the tenant is not tracked. */
static struct tide__bucket *lock_bucket(struct tide_usage *usage, struct tide_slice tenant,
                                        enum tide_rate rate)
{
    struct tide__tenant_entry *entry;

    pthread_mutex_lock(&usage->lock);
    entry = tide_map_get(&usage->tenants, tenant);
    return entry == NULL ? NULL : &entry->buckets[rate];
}

/* ---- Shares ---- */

void tide__bucket_forget_shares(struct tide__bucket *bucket)
{
    if (bucket->shares != NULL)
        tide__minute_shares_deinit(bucket->shares);
    tide_mem_free(bucket->shares);
    bucket->shares = NULL;
}

/* Returns the shares of a bucket, which may be NULL. Returns NULL if its tenant is not at its
 * limit, or if there is no memory. */
static struct tide__minute_shares *shares_of(struct tide_usage *usage, struct tide__bucket *bucket)
{
    const uint64_t minute_s = TIDE_MINUTE_MS / 1000;

    if (bucket == NULL || bucket->seen_ms >= bucket->at_limit_until_ms)
        return NULL;
    if (bucket->shares == NULL)
        bucket->shares = tide_mem_new(sizeof(*bucket->shares));
    if (bucket->shares != NULL) {
        bucket->shares->entry_count = &usage->share_entry_count;
        bucket->shares->capacity =
            bucket->per_s_max > UINT64_MAX / minute_s ? UINT64_MAX : bucket->per_s_max * minute_s;
    }
    return bucket->shares;
}

enum tide_owners_needed tide_usage_owners_needed(struct tide_usage *usage, struct tide_slice tenant,
                                                 enum tide_rate rate, int64_t now_ms)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);
    enum tide_owners_needed needed = TIDE_OWNERS_OF_NONE;

    if (bucket != NULL && now_ms < bucket->at_limit_until_ms) {
        needed = TIDE_OWNERS_OF_ALL;
    } else if (bucket != NULL && bucket->per_s_max != 0 && now_ms >= bucket->first_owner_due_ms) {
        bucket->first_owner_due_ms = now_ms + FIRST_OWNER_MS;
        needed = TIDE_OWNERS_OF_FIRST;
    }
    pthread_mutex_unlock(&usage->lock);
    return needed;
}

/* Notes that the tenant has an owner, and returns whether it has several. */
static bool note_owner(struct tide__bucket *bucket, uint64_t owner, int64_t now_ms)
{
    if (bucket->last_owner != 0 && bucket->last_owner != owner)
        bucket->several_owners_until_ms = now_ms + SEVERAL_OWNERS_MS;
    bucket->last_owner = owner;
    return now_ms < bucket->several_owners_until_ms;
}

enum tide_share_verdict tide_usage_judge(struct tide_usage *usage, struct tide_slice tenant,
                                         enum tide_rate rate, struct tide_owner_minute items,
                                         int64_t now_minute, int64_t now_ms)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);
    struct tide__minute_shares *shares = shares_of(usage, bucket);
    /* A single owner holds up nobody else, so it waits and loses nothing. */
    const bool has_others = bucket != NULL && note_owner(bucket, items.owner, now_ms);
    enum tide_share_verdict verdict = TIDE_SHARE_WAITS;

    TIDE_ASSERT(items.minute <= now_minute);
    if (has_others && shares != NULL)
        verdict = tide__minute_shares_judge(shares, items, now_minute);
    if (verdict == TIDE_SHARE_EXCEEDED)
        bucket->at_limit_until_ms = now_ms + TIDE__AT_LIMIT_MS;
    pthread_mutex_unlock(&usage->lock);
    return verdict;
}

double tide_usage_share_per_s(struct tide_usage *usage, struct tide_slice tenant,
                              enum tide_rate rate, struct tide_owner_minute items)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);
    struct tide__minute_shares *shares = shares_of(usage, bucket);
    double per_s = bucket == NULL ? 0 : (double)bucket->per_s_max;

    if (shares != NULL)
        per_s = (double)tide__minute_shares_of(shares, items) * 1000 / TIDE_MINUTE_MS;
    pthread_mutex_unlock(&usage->lock);
    return per_s;
}

void tide_usage_add_demands(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                            const struct tide_owner_demand *demands, size_t count,
                            int64_t now_minute, int64_t now_ms)
{
    struct tide__minute_shares *shares = shares_of(usage, lock_bucket(usage, tenant, rate));

    for (size_t i = 0; shares != NULL && i < count; i++)
        tide__minute_shares_add(shares, &demands[i], now_minute, now_ms);
    pthread_mutex_unlock(&usage->lock);
}

void tide_usage_add_within_shares(struct tide_usage *usage, struct tide_slice tenant,
                                  enum tide_rate rate, uint64_t amount)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);

    if (bucket != NULL) {
        if (bucket->left > 0)
            bucket->left = bucket->left > (double)amount ? bucket->left - (double)amount : 0;
        bucket->per_s += (double)amount * 1000 / TIDE__AVERAGE_MS;
    }
    pthread_mutex_unlock(&usage->lock);
}

void tide_usage_refund(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                       uint64_t amount)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);
    const double per_s = (double)amount * 1000 / TIDE__AVERAGE_MS;

    if (bucket != NULL) {
        bucket->left += (double)amount; /* The next request cuts that to the burst. */
        bucket->per_s = bucket->per_s > per_s ? bucket->per_s - per_s : 0;
    }
    pthread_mutex_unlock(&usage->lock);
}

/* ---- Refusals ---- */

/* Returns NULL if there is no room or no memory. */
static struct refused_owner *find_or_add_refused(struct tide_usage *usage, struct tide_map *owners,
                                                 struct tide_slice name)
{
    struct refused_owner *owner = tide_map_get(owners, name), *oldest = tide_map_first(owners);

    if (owner != NULL)
        return owner;
    if (owners->count == TENANT_REFUSED_OWNERS_MAX ||
        usage->refused_owner_count == REFUSED_OWNERS_MAX) {
        if (oldest == NULL)
            return NULL;
        tide_map_remove(owners, &oldest->node);
        tide_mem_free(oldest);
        usage->refused_owner_count--;
    }
    owner = tide_map_add(owners, name, sizeof(*owner));
    if (owner != NULL) {
        owner->refusals.owner = owner->node.key;
        usage->refused_owner_count++;
    }
    return owner;
}

void tide_usage_reject_owner(struct tide_usage *usage, struct tide_slice tenant,
                             struct tide_slice name, unsigned kind, uint64_t count, int64_t now_ms)
{
    struct tide__tenant_entry *entry;
    struct refused_owner *owner = NULL;

    TIDE_ASSERT(kind < TIDE_REFUSED_KINDS);
    pthread_mutex_lock(&usage->lock);
    entry = tide__usage_entry(usage, tenant, now_ms);
    if (entry != NULL)
        owner = find_or_add_refused(usage, &entry->refused_owners, name);
    if (owner != NULL) {
        owner->refusals.counts[kind] += count;
        owner->refusals.last_ms = now_ms;
        tide_map_touch(&entry->refused_owners, &owner->node);
    }
    pthread_mutex_unlock(&usage->lock);
}

/* ---- Other processes ---- */

void tide_usage_report_owners(struct tide_usage *usage, struct tide_slice tenant, int64_t now_ms,
                              const struct tide_owner_report_sink *sink)
{
    const struct tide__tenant_entry *entry;

    pthread_mutex_lock(&usage->lock);
    entry = tide_map_get(&usage->tenants, tenant);
    if (entry != NULL) {
        for (enum tide_rate rate = 0; rate < TIDE_RATES; rate++)
            if (entry->buckets[rate].shares != NULL)
                tide__minute_shares_report(entry->buckets[rate].shares, rate, now_ms, sink);
        TIDE_MAP_EACH (const struct refused_owner, owner, &entry->refused_owners)
            sink->refusals(sink->context, &owner->refusals);
    }
    pthread_mutex_unlock(&usage->lock);
}

void tide_usage_demand_elsewhere(struct tide_usage *usage, struct tide_slice tenant,
                                 enum tide_rate rate, struct tide_owner_minute items,
                                 uint64_t amount)
{
    struct tide__bucket *bucket = lock_bucket(usage, tenant, rate);

    if (bucket != NULL && bucket->shares != NULL)
        tide__minute_shares_elsewhere(bucket->shares, items, amount);
    pthread_mutex_unlock(&usage->lock);
}
