#include "tide/signal/owners.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

enum tide_err tide_owners_init(struct tide_owners *owners,
                               const struct tide_cost_attribution *rules)
{
    struct tide_owner *owner = NULL;
    enum tide_err err;

    TIDE_ASSERT(owners->slot_count == 0);
    TIDE_ASSERT(rules->label.len > 0);
    owners->rules = *rules;
    err = tide_owners_add(owners, TIDE_SLICE(TIDE_OWNER_MISSING), &owner);
    return err == TIDE_OK ? tide_owners_add(owners, TIDE_SLICE(TIDE_OWNER_OVERFLOW), &owner) : err;
}

void tide_owners_deinit(struct tide_owners *owners)
{
    tide_map_clear(&owners->by_name, tide_mem_free);
    tide_mem_free(owners->slots);
}

static bool is_counted(const struct tide_owner *owner)
{
    return owner->slot > TIDE_SLOT_OVERFLOW && !owner->has_override;
}

static bool has_override(const struct tide_owners *owners, struct tide_slice name)
{
    return tide_cost_attribution_override(&owners->rules, name) != NULL;
}

void tide_owners_rules_set(struct tide_owners *owners, const struct tide_cost_attribution *rules)
{
    TIDE_ASSERT(tide_slice_eq(owners->rules.label, rules->label));
    owners->rules = *rules;
    owners->counted = 0;
    TIDE_MAP_EACH (struct tide_owner, owner, &owners->by_name) {
        owner->has_override = has_override(owners, owner->node.key);
        owners->counted += is_counted(owner);
    }
}

/* ---- Entries ---- */

bool tide_owner_name_is_valid(struct tide_slice name)
{
    if (name.len == 0 || name.len > TIDE_OWNER_BYTES_MAX)
        return false;
    for (size_t i = 0; i < name.len; i++)
        if (name.ptr[i] < ' ')
            return false;
    return tide_slice_is_utf8(name);
}

/* Returns the lowest free slot, which may be slot_count. */
static uint32_t free_slot(const struct tide_owners *owners)
{
    size_t slot = owners->by_name.count == owners->slot_count ? owners->slot_count : 0;

    while (slot < owners->slot_count && owners->slots[slot] != NULL)
        slot++;
    return (uint32_t)slot;
}

enum tide_err tide_owners_add(struct tide_owners *owners, struct tide_slice name,
                              struct tide_owner **out)
{
    struct tide_owner *owner = tide_map_get(&owners->by_name, name);
    void *slots = owners->slots;
    uint32_t slot;
    enum tide_err err;

    TIDE_ASSERT(tide_owner_name_is_valid(name));
    if (owner != NULL) {
        *out = owner;
        return TIDE_OK;
    }
    if (owners->by_name.count == TIDE_OWNER_SLOTS_MAX)
        return TIDE_ERR_LIMIT;
    slot = free_slot(owners);
    err = tide_mem_grow(&slots, &owners->slot_capacity, slot + 1, sizeof(struct tide_owner *));
    if (err != TIDE_OK)
        return err;
    owners->slots = slots;
    owner = tide_map_add(&owners->by_name, name, sizeof(*owner));
    if (owner == NULL)
        return TIDE_ERR_NO_MEMORY;

    owner->slot = slot;
    owner->has_override = has_override(owners, name);
    owners->slots[slot] = owner;
    owners->slot_count += slot == owners->slot_count;
    owners->counted += is_counted(owner);
    *out = owner;
    return TIDE_OK;
}

void tide_owners_remove(struct tide_owners *owners, struct tide_owner *owner)
{
    TIDE_ASSERT(owner->slot > TIDE_SLOT_OVERFLOW);
    TIDE_ASSERT(owners->slots[owner->slot] == owner);
    owners->counted -= is_counted(owner);
    owners->slots[owner->slot] = NULL;
    tide_map_remove(&owners->by_name, &owner->node);
    tide_mem_free(owner);
}

/* ---- The owner of an item ---- */

/* Returns the entry for a value, or NULL if it has none. */
static struct tide_owner *entry_of(const struct tide_owners *owners, struct tide_slice value)
{
    return value.len == 0 ? owners->slots[TIDE_SLOT_MISSING]
                          : tide_map_get(&owners->by_name, value);
}

struct tide_owner *tide_owners_find(const struct tide_owners *owners, struct tide_slice value)
{
    struct tide_owner *owner = entry_of(owners, value);

    return owner != NULL ? owner : owners->slots[TIDE_SLOT_OVERFLOW];
}

static bool has_room_for(const struct tide_owners *owners, struct tide_slice value)
{
    if (owners->by_name.count == TIDE_OWNER_SLOTS_MAX)
        return false;
    if (owners->counted >= owners->rules.owners_max && !has_override(owners, value))
        return false;
    return tide_owner_name_is_valid(value);
}

enum tide_err tide_owners_admit(struct tide_owners *owners, struct tide_slice value,
                                struct tide_owner **out)
{
    struct tide_owner *owner = entry_of(owners, value);

    if (owner == NULL && has_room_for(owners, value))
        return tide_owners_add(owners, value, out);
    *out = owner != NULL ? owner : owners->slots[TIDE_SLOT_OVERFLOW];
    return TIDE_OK;
}

/* Returns whether two names are equal, if dots count as underscores. */
static bool is_same_name(struct tide_slice a, struct tide_slice b)
{
    if (a.len != b.len)
        return false;
    for (size_t i = 0; i < a.len; i++)
        if ((a.ptr[i] == '.' ? '_' : a.ptr[i]) != (b.ptr[i] == '.' ? '_' : b.ptr[i]))
            return false;
    return true;
}

void tide_owner_search_add(struct tide_owner_search *search, struct tide_slice label,
                           struct tide_slice name, struct tide_slice value)
{
    if (search->is_final || value.len == 0)
        return;
    if (is_same_name(name, label))
        *search = (struct tide_owner_search){.value = value, .is_final = true};
    else if (is_same_name(name, TIDE_SLICE("k8s.namespace.name")) &&
             tide_slice_eq(label, TIDE_SLICE("namespace")))
        search->value = value;
}
