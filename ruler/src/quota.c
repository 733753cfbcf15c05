#include "quota_private.h"

#include "tide/base/mem.h"

#include <stdatomic.h>

/* What an alert or a series takes besides its labels, with the spare room of its list. */
#define ENTRY_BYTES 192u

struct tide__quota *tide__quota_ref(struct tide__quotas *quotas, struct tide_slice tenant,
                                    uint64_t bytes_max, struct tide_query_budget *all)
{
    const struct tide_hash128 hash = tide_hash128(tenant, 0);
    struct tide__quota **link = &quotas->lists[(uint8_t)hash.lo];

    while (*link != NULL && !tide_hash128_eq((*link)->tenant, hash))
        link = &(*link)->next;
    if (*link == NULL) {
        *link = tide_mem_new(sizeof(**link));
        if (*link == NULL)
            return NULL;
        **link = (struct tide__quota){
            .link = link,
            .tenant = hash,
            .queries = {.memory_bytes_max = all->memory_bytes_max / 4 * 3, .above = all},
            .bytes_max = bytes_max};
    }
    (*link)->uses++;
    return *link;
}

void tide__quota_unref(struct tide__quota *quota)
{
    if (quota == NULL || --quota->uses > 0)
        return;
    *quota->link = quota->next;
    if (quota->next != NULL)
        quota->next->link = quota->link;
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
