/* The settings that say who owns the data of a tenant, and what each owner may use. */
#include "tide/tenant/limits.h"

#include "tide/base/search.h"

bool tide_cost_attribution_copy(struct tide_cost_attribution *attribution, struct tide_arena *arena)
{
    struct tide_owner_override *overrides;

    if (attribution->label.len > 0) {
        attribution->label = tide_arena_copy(arena, attribution->label);
        if (attribution->label.ptr == NULL)
            return false;
    }
    if (attribution->override_count == 0)
        return true;
    overrides = tide_arena_new_array(arena, attribution->override_count, sizeof(*overrides));
    if (overrides == NULL)
        return false;
    for (size_t i = 0; i < attribution->override_count; i++) {
        overrides[i].owner = tide_arena_copy(arena, attribution->overrides[i].owner);
        overrides[i].series_max = attribution->overrides[i].series_max;
        if (overrides[i].owner.ptr == NULL)
            return false;
    }
    attribution->overrides = overrides;
    return true;
}

bool tide_cost_attribution_eq(const struct tide_cost_attribution *a,
                              const struct tide_cost_attribution *b)
{
    if (!tide_slice_eq(a->label, b->label) || a->owners_max != b->owners_max ||
        a->override_count != b->override_count)
        return false;
    for (size_t i = 0; i < a->override_count; i++)
        if (!tide_slice_eq(a->overrides[i].owner, b->overrides[i].owner) ||
            a->overrides[i].series_max != b->overrides[i].series_max)
            return false;
    return true;
}

const struct tide_owner_override *
tide_cost_attribution_override(const struct tide_cost_attribution *attribution,
                               struct tide_slice owner)
{
    size_t at;

    TIDE_FIND(at, attribution->override_count,
              tide_slice_cmp(attribution->overrides[at].owner, owner));
    return at == SIZE_MAX ? NULL : &attribution->overrides[at];
}

uint32_t tide_owner_series_max(const struct tide_cost_attribution *attribution,
                               const struct tide_shard_limits *limits, struct tide_slice owner)
{
    const struct tide_owner_override *override = tide_cost_attribution_override(attribution, owner);

    return override != NULL ? override->series_max : limits->series_per_owner_max;
}
