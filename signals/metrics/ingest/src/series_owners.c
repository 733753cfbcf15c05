/* Knows the owner of each series of a head, and counts series and samples for it
 * (docs/design/cost-attribution.md).
 *
 * While the tenant has owners, each series of the head has an item in tenant.owner_slots, and is
 * counted in `series` of that owner. Whoever creates or removes a series keeps that true. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* An item is the slot of the owner plus 1, and this bit if the series is exempt from limits. */
#define EXEMPT 0x8000u
static_assert(TIDE_OWNER_SLOTS_MAX < EXEMPT, "a slot leaves room for the flag");

static uint16_t *item_of(const struct tenant *tenant, uint32_t ref)
{
    uint16_t *item = tide_sparse_find(&tenant->owner_slots, ref, sizeof(*item));

    return item == NULL || *item == 0 ? NULL : item;
}

static struct tide_owner *owner_of_item(const struct tenant *tenant, uint16_t item)
{
    return tenant->owners->slots[(item & ~EXEMPT) - 1];
}

const struct tide_owner *tide__series_owner(const struct tenant *tenant, uint32_t ref)
{
    const uint16_t *item = item_of(tenant, ref);

    return item == NULL ? NULL : owner_of_item(tenant, *item);
}

/* ---- Series that come ---- */

enum tide_err tide__owner_assign(struct tenant *tenant, uint32_t ref, struct tide_owner *owner)
{
    const bool is_exempt = tide__series_table_find(&tenant->tables[TABLE_EXEMPT], ref) != NULL;
    void *item = NULL;
    const enum tide_err err = tide_sparse_add(&tenant->owner_slots, ref, sizeof(uint16_t), &item);

    TIDE_ASSERT(ref >= tenant->assigned_refs);
    if (err != TIDE_OK)
        return err;
    *(uint16_t *)item = (uint16_t)((owner->slot + 1) | (is_exempt ? EXEMPT : 0));
    owner->series++;
    owner->exempt_series += is_exempt;
    owner->newest_ref = ref;
    tenant->assigned_refs = ref + 1;
    return TIDE_OK;
}

struct assigning {
    struct tenant *tenant;
    uint32_t refs[TIDE_KNOB_MAX(owners_slice_series)];
};

static enum tide_err assign_group(void *context, const struct tide_slice *values, size_t count)
{
    struct assigning *group = context;
    struct tide_owner *owner = NULL;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        /* The series of a scrape target are neighbours, and usually have one owner. */
        if (owner == NULL || !tide_slice_eq(values[i], values[i - 1]))
            err = tide_owners_admit(group->tenant->owners, values[i], &owner);
        if (err == TIDE_OK)
            err = tide__owner_assign(group->tenant, group->refs[i], owner);
    }
    return err;
}

enum tide_err tide__owners_assign_new(struct tenant *tenant)
{
    struct assigning group = {.tenant = tenant};
    uint32_t ref = tenant->assigned_refs;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tenant->owners != NULL && tide_head_next(tenant->head, &ref)) {
        struct tide_slice values[TIDE_KNOB_MAX(owners_slice_series)];
        size_t count = 0;

        for (; count < tide_knobs.owners_slice_series && tide_head_next(tenant->head, &ref); ref++)
            group.refs[count++] = ref;
        err = tide_head_label_values(tenant->head, group.refs, count, tenant->owners->rules.label,
                                     values, assign_group, &group);
    }
    return err;
}

enum tide_err tide__assign_owners(void *head, struct tide_owners *owners)
{
    struct tenant *tenant = head;

    tide_sparse_deinit(&tenant->owner_slots);
    tenant->owner_slots = (struct tide_sparse_array){.count = 0};
    tenant->assigned_refs = 0;
    tenant->owners = owners;
    if (owners == NULL)
        return TIDE_OK;
    TIDE_MAP_EACH (struct tide_owner, owner, &owners->by_name)
        owner->series = owner->exempt_series = 0;
    return tide__owners_assign_new(tenant);
}

/* ---- Series that change or go ---- */

void tide__owner_set_exempt(struct tenant *tenant, uint32_t ref, bool is_exempt)
{
    uint16_t *item = item_of(tenant, ref);
    struct tide_owner *owner;

    if (item == NULL || ((*item & EXEMPT) != 0) == is_exempt)
        return;
    owner = owner_of_item(tenant, *item);
    *item = (uint16_t)(*item ^ EXEMPT);
    owner->exempt_series = is_exempt ? owner->exempt_series + 1 : owner->exempt_series - 1;
    TIDE_ASSERT(owner->exempt_series <= owner->series);
}

void tide__owner_release(struct tenant *tenant, uint32_t ref)
{
    const uint16_t *item = item_of(tenant, ref);
    struct tide_owner *owner;

    if (item == NULL)
        return;
    owner = owner_of_item(tenant, *item);
    TIDE_ASSERT(owner->series > 0);
    owner->series--;
    owner->exempt_series -= (*item & EXEMPT) != 0;
    tide_sparse_remove(&tenant->owner_slots, ref, sizeof(*item));
}

void tide__owners_prune(struct tenant *tenant)
{
    for (uint32_t ref = 0; tide_sparse_next(&tenant->owner_slots, &ref, sizeof(uint16_t)) != NULL;
         ref++)
        if (!tide_head_contains(tenant->head, ref))
            tide__owner_release(tenant, ref);
}

/* ---- Samples ---- */

/* Counts samples for the owner of an item, unless that is 0. */
static void count_run(const struct tenant *tenant, uint16_t item, size_t samples)
{
    if (item != 0)
        tide_owner_count(owner_of_item(tenant, item), TIDE_SIGNAL_METRICS, samples, samples);
}

/* Counts a sample for each reference that has a series. The samples of a scrape follow each other,
 * so their owner is updated once for all of them. */
static void count_column(const struct tenant *tenant, const uint32_t *refs, size_t count)
{
    const struct tide_sparse_array slots = tenant->owner_slots; /* A copy can stay in registers. */
    uint16_t run_item = 0;
    size_t run_first = 0;

    for (size_t i = 0; i < count; i++) {
        const uint16_t *found = tide_sparse_find(&slots, refs[i], sizeof(*found));
        const uint16_t item = found == NULL ? 0 : *found;

        if (item == run_item)
            continue;
        count_run(tenant, run_item, i - run_first);
        run_item = item;
        run_first = i;
    }
    count_run(tenant, run_item, count - run_first);
}

void tide__owners_count_sample(const struct tenant *tenant, uint32_t ref)
{
    count_column(tenant, &ref, 1);
}

enum tide_err tide__owners_count_samples(struct applier *applier, const struct tenant *tenant,
                                         const struct tide_push *push,
                                         const struct tide__resolved *refs)
{
    const struct tide_head_rejects *rejects = &applier->rejects;
    const uint32_t *duplicates = (const uint32_t *)(const void *)applier->duplicate_indexes.ptr;
    const size_t count = (size_t)push->sample_count + push->histogram_count;
    uint32_t *stored;

    if (rejects->count == 0 && rejects->duplicates == 0) {
        count_column(tenant, refs->samples, push->sample_count);
        count_column(tenant, refs->histograms, push->histogram_count);
        return TIDE_OK;
    }
    if (tide_buf_ok(&applier->duplicate_indexes) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    TIDE_ASSERT(applier->duplicate_indexes.len == rejects->duplicates * sizeof(*duplicates));
    stored = tide_mem_array(count, sizeof(*stored));
    if (stored == NULL)
        return TIDE_ERR_NO_MEMORY;

    /* The samples that were not stored get a reference that no series has. */
    for (size_t i = 0; i < count; i++)
        stored[i] =
            i < push->sample_count ? refs->samples[i] : refs->histograms[i - push->sample_count];
    for (size_t i = 0; i < rejects->count; i++)
        stored[rejects->items[i].index] = TIDE_PUSH_NEW;
    for (size_t i = 0; i < rejects->duplicates; i++)
        stored[duplicates[i]] = TIDE_PUSH_NEW;
    count_column(tenant, stored, count);
    tide_mem_free(stored);
    return TIDE_OK;
}
