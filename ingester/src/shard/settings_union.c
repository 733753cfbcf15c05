/* Combines two retention settings into one that keeps whatever either of them keeps. */
#include "settings_private.h"

#include <stdlib.h>

#include "tide/base/compare.h"

/* Returns the higher of two limits. 0 means no limit. */
static uint64_t higher(uint64_t a, uint64_t b)
{
    return a == 0 || b == 0 ? 0 : a > b ? a : b;
}

static int64_t longer(int64_t a_ms, int64_t b_ms)
{
    return (int64_t)higher((uint64_t)a_ms, (uint64_t)b_ms);
}

static struct tide_signal_retention retention_union(struct tide_signal_retention a,
                                                    struct tide_signal_retention b)
{
    struct tide_signal_retention out = {.time_ms = longer(a.time_ms, b.time_ms),
                                        .bytes_max = higher(a.bytes_max, b.bytes_max)};

    /* Downsampled data without a retention of its own has that of the samples. */
    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        const int64_t time_ms = longer(a.rows_ms[i] == 0 ? a.time_ms : a.rows_ms[i],
                                       b.rows_ms[i] == 0 ? b.time_ms : b.rows_ms[i]);

        if (a.rows_ms[i] != 0 || b.rows_ms[i] != 0)
            out.rows_ms[i] = time_ms == 0 ? TIDE_RETENTION_FOREVER : time_ms;
    }
    return out;
}

/* Returns copies of the names of all tenants with settings of their own, sorted, after an empty
 * name for the other tenants. Returns NULL if there is no memory. */
static struct tide_slice *tenant_names(const struct shard_settings *const both[2],
                                       struct tide_arena *arena, size_t *count)
{
    const size_t most = 1 + both[0]->tenant_count + both[0]->selectors.count +
                        both[1]->tenant_count + both[1]->selectors.count;
    struct tide_slice *names = tide_arena_new_array(arena, most, sizeof(*names));
    size_t n = 1;

    if (names == NULL)
        return NULL;
    names[0] = TIDE_SLICE("");
    for (size_t k = 0; k < 2; k++) {
        for (size_t i = 0; i < both[k]->tenant_count; i++)
            names[n++] = both[k]->tenants[i].tenant;
        for (size_t i = 1; i < both[k]->selectors.count; i++)
            names[n++] = both[k]->selectors.list[i].tenant;
    }
    qsort(names + 1, n - 1, sizeof(*names), tide_compare_slices);
    *count = 1;
    for (size_t i = 1; i < n; i++) {
        if (tide_slice_eq(names[i], names[*count - 1]))
            continue;
        names[*count] = tide_arena_copy(arena, names[i]);
        if (names[(*count)++].ptr == NULL)
            return NULL;
    }
    return names;
}

/* A selector only hides what it hides in both. Returns false if there is no memory. */
static bool selectors_union(const struct shard_settings *const both[2], struct tide_slice tenant,
                            struct tide_arena *arena, struct tenant_selectors *out)
{
    const struct tenant_selectors *a = tide__selectors_of(&both[0]->selectors, tenant),
                                  *b = tide__selectors_of(&both[1]->selectors, tenant);

    *out = (struct tenant_selectors){
        .tenant = tenant, .list = tide_arena_new_array(arena, a->count, sizeof(*out->list))};
    for (size_t i = 0; out->list != NULL && i < a->count; i++) {
        const uint64_t hash = a->list[i].hash;
        const int64_t time_ms = longer(a->list[i].time_ms, tide__selector_time(b, hash));

        if (time_ms > 0)
            out->list[out->count++] = (struct selector_rule){
                .hash = hash, .signal = a->list[i].signal, .time_ms = time_ms};
    }
    return out->list != NULL;
}

static bool tenants_union(const struct shard_settings *const both[2], struct shard_settings *out)
{
    size_t count = 0;
    const struct tide_slice *names = tenant_names(both, out->arena, &count);
    struct tide_tenant_retention *tenants =
        tide_arena_new_array(out->arena, count, sizeof(*tenants));
    struct tenant_selectors *selectors =
        tide_arena_new_array(out->arena, count, sizeof(*selectors));

    if (names == NULL || tenants == NULL || selectors == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        tenants[i] = (struct tide_tenant_retention){.tenant = names[i]};
        for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
            tenants[i].retention.of[signal] =
                retention_union(tide__shard_settings_retention(both[0], signal, names[i]),
                                tide__shard_settings_retention(both[1], signal, names[i]));
        if (!selectors_union(both, names[i], out->arena, &selectors[i]))
            return false;
    }
    out->retention = tenants[0].retention;
    out->tenants = tenants + 1;
    out->tenant_count = count - 1;
    if (both[0]->selectors.count > 0 && both[1]->selectors.count > 0)
        out->selectors = (struct selector_table){selectors, count};
    return true;
}

/* The values of the column `merged`. */
#define FIRST(a, b) (a)
#define EITHER(a, b) ((a) || (b))
#define ZERO(a, b) 0

enum tide_err tide__shard_settings_union(const struct shard_settings *a,
                                         const struct shard_settings *b, struct shard_settings *out)
{
    const struct shard_settings *const both[] = {a, b};

    *out = (struct shard_settings){.arena = tide_arena_new(0)};
#define MERGE(type, name, desired, merged, level) out->name = merged(a->name, b->name);
    TIDE__SHARD_SETTINGS(MERGE)
#undef MERGE
    if (out->arena != NULL && tenants_union(both, out))
        return TIDE_OK;
    tide__shard_settings_deinit(out);
    return TIDE_ERR_NO_MEMORY;
}
