#include "tenant_memory_quota_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdatomic.h>

/* What an alert or a series takes besides its labels, with the spare room of its list. */
#define ENTRY_BYTES 192u

struct tide__quota *tide__quota_ref(struct tide__quotas *quotas, struct tide_slice tenant,
                                    uint64_t bytes_max, struct tide_query_budget *all)
{
    struct tide__quota *quota = tide_map_get(&quotas->tenants, tenant);

    if (quota == NULL) {
        quota = tide_map_add(&quotas->tenants, tenant, sizeof(*quota));
        if (quota == NULL)
            return NULL;
        quota->owner = quotas;
        quota->queries.memory_bytes_max = all->memory_bytes_max / 4 * 3;
        quota->queries.above = all;
        quota->bytes_max = bytes_max;
    }
    quota->uses++;
    return quota;
}

void tide__quota_unref(struct tide__quota *quota)
{
    if (quota == NULL || --quota->uses > 0)
        return;
    tide_map_remove(&quota->owner->tenants, &quota->node);
    tide_mem_free(quota);
}

bool tide__charge_raise(struct tide__charge *charge, uint64_t bytes, unsigned percent)
{
    struct tide__quota *quota = charge->quota;
    uint64_t used;

    if (quota == NULL || bytes <= charge->bytes)
        return true;
    used = atomic_load_explicit(&quota->bytes, memory_order_relaxed);
    do {
        if (used + (bytes - charge->bytes) > quota->bytes_max / 100 * percent)
            return false;
    } while (!atomic_compare_exchange_weak_explicit(&quota->bytes, &used,
                                                    used + (bytes - charge->bytes),
                                                    memory_order_relaxed, memory_order_relaxed));
    charge->bytes = bytes;
    return true;
}

void tide__charge_lower(struct tide__charge *charge, uint64_t bytes)
{
    if (bytes >= charge->bytes)
        return;
    TIDE_ASSERT(atomic_load_explicit(&charge->quota->bytes, memory_order_relaxed) >= charge->bytes);
    atomic_fetch_sub_explicit(&charge->quota->bytes, charge->bytes - bytes, memory_order_relaxed);
    charge->bytes = bytes;
}

uint64_t tide__labels_bytes(struct tide_labels labels)
{
    uint64_t bytes = ENTRY_BYTES + labels.count * sizeof(*labels.pairs);

    for (size_t i = 0; i < labels.count; i++)
        bytes += labels.pairs[i].name.len + labels.pairs[i].value.len;
    return bytes;
}
