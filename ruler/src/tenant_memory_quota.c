#include "tenant_memory_quota_private.h"

#include "tide/base/assert.h"
#include "tide/base/fair_share.h"
#include "tide/base/mem.h"

#include <stdatomic.h>

/* What an alert or a series takes besides its labels, with the spare room of its list. */
#define ENTRY_BYTES 192u

/* Returns the quota with a name in a map, with one more user, or NULL if there is no memory. */
static struct tide__quota *find_or_add(struct tide_map *map, struct tide_slice name,
                                       uint64_t bytes_max, struct tide_query_budget *above)
{
    struct tide__quota *quota = tide_map_get(map, name);

    if (quota == NULL) {
        quota = tide_map_add(map, name, sizeof(*quota));
        if (quota == NULL)
            return NULL;
        quota->map = map;
        quota->queries.memory_bytes_max = above->memory_bytes_max / 4 * 3;
        quota->queries.above = above;
        quota->bytes_max = bytes_max;
    }
    quota->uses++;
    return quota;
}

struct tide__quota *tide__quota_ref(struct tide__quotas *quotas, struct tide_slice tenant,
                                    struct tide_slice owner, uint64_t bytes_max,
                                    struct tide_query_budget *all)
{
    struct tide__quota *whole = find_or_add(&quotas->tenants, tenant, bytes_max, all);
    struct tide__quota *share;

    if (whole == NULL || owner.len == 0)
        return whole;
    share = find_or_add(&whole->owners, owner, whole->bytes_max, &whole->queries);
    if (share == NULL)
        tide__quota_unref(whole);
    else
        share->tenant = whole;
    return share;
}

void tide__quota_unref(struct tide__quota *quota)
{
    while (quota != NULL) {
        struct tide__quota *tenant = quota->tenant;

        if (--quota->uses == 0) {
            TIDE_ASSERT(quota->owners.count == 0); /* Each user of an owner uses its tenant. */
            tide_map_remove(quota->map, &quota->node);
            tide_mem_free(quota);
        }
        quota = tenant;
    }
}

bool tide__charge_raise(struct tide__charge *charge, uint64_t bytes, unsigned percent)
{
    struct tide__quota *quota = charge->quota, *tenant;
    uint64_t more, capacity, total;

    if (quota == NULL || bytes <= charge->bytes)
        return true;
    tenant = quota->tenant != NULL ? quota->tenant : quota;
    more = bytes - charge->bytes;
    capacity = tenant->bytes_max / 100 * percent;
    total = atomic_load_explicit(&tenant->bytes, memory_order_relaxed);
    do {
        const uint64_t held = atomic_load_explicit(&quota->bytes, memory_order_relaxed) + more;

        if (quota == tenant ? total + more > capacity
                            : !tide_fair_share_allows(held, total + more, capacity))
            return false;
    } while (!atomic_compare_exchange_weak_explicit(&tenant->bytes, &total, total + more,
                                                    memory_order_relaxed, memory_order_relaxed));
    if (quota != tenant)
        atomic_fetch_add_explicit(&quota->bytes, more, memory_order_relaxed);
    charge->bytes = bytes;
    return true;
}

void tide__charge_lower(struct tide__charge *charge, uint64_t bytes)
{
    if (bytes >= charge->bytes)
        return;
    for (struct tide__quota *quota = charge->quota; quota != NULL; quota = quota->tenant) {
        TIDE_ASSERT(atomic_load_explicit(&quota->bytes, memory_order_relaxed) >= charge->bytes);
        atomic_fetch_sub_explicit(&quota->bytes, charge->bytes - bytes, memory_order_relaxed);
    }
    charge->bytes = bytes;
}

uint64_t tide__labels_bytes(struct tide_labels labels)
{
    uint64_t bytes = ENTRY_BYTES + labels.count * sizeof(*labels.pairs);

    for (size_t i = 0; i < labels.count; i++)
        bytes += labels.pairs[i].name.len + labels.pairs[i].value.len;
    return bytes;
}
