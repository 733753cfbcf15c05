/* The settings of the configuration, which may be reloaded. Those in force are in the Raft log of
 * each shard. */
#include "shard_private.h"

#include "tide/base/mem.h"
#include "tide/base/slice.h"

/* Copies the retention of tenants, and their limits, into memory. Returns false if there is no
 * room. */
static bool copy_tenants(struct tide_arena *memory, const struct tide_ingester_options *options,
                         struct tide_tenant_retention *tenants, struct tide_limits_override *limits)
{
    bool copied = tenants != NULL && limits != NULL;

    for (size_t i = 0; copied && i < options->tenant_count; i++) {
        tenants[i] = options->tenants[i];
        tenants[i].selectors = (struct tide_selectors){.list = NULL}; /* In the selector set. */
        tenants[i].tenant = tide_arena_copy(memory, options->tenants[i].tenant);
        copied = tenants[i].tenant.ptr != NULL;
    }
    for (size_t i = 0; copied && i < options->limits.count; i++) {
        limits[i] = (struct tide_limits_override){
            .tenant = tide_arena_copy(memory, options->limits.tenants[i].tenant),
            .limits = options->limits.tenants[i].limits,
            .attribution = options->limits.tenants[i].attribution};
        copied = limits[i].tenant.ptr != NULL &&
                 tide_cost_attribution_copy(&limits[i].attribution, memory);
    }
    return copied;
}

/* Replaces the lists in the options by copies. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err copy_lists(struct desired_settings *desired)
{
    struct tide_ingester_options *options = &desired->options;
    struct tide_tenant_retention *tenants =
        tide_arena_new_array(desired->arena, options->tenant_count + 1, sizeof(*tenants));
    struct tide_limits_override *limits =
        tide_arena_new_array(desired->arena, options->limits.count + 1, sizeof(*limits));

    if (!copy_tenants(desired->arena, options, tenants, limits) ||
        !tide_cost_attribution_copy(&options->limits.attribution, desired->arena) ||
        tide__selector_retention_new(options, &desired->selector_set) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    options->tenants = tenants;
    options->selectors = (struct tide_selectors){.list = NULL}; /* In the selector set. */
    options->limits = (struct tide_limits_table){.others = options->limits.others,
                                                 .tenants = limits,
                                                 .count = options->limits.count,
                                                 .attribution = options->limits.attribution};
    return TIDE_OK;
}

enum tide_err tide__desired_settings_set(struct tide_ingester *ingester,
                                         const struct tide_ingester_options *options)
{
    struct desired_settings *desired = tide_mem_new(sizeof(*desired)), *before;

    if (desired == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&desired->refs, 1);
    desired->options = *options;
    desired->arena = tide_arena_new(0);
    if (desired->arena == NULL || copy_lists(desired) != TIDE_OK) {
        tide__desired_settings_unref(desired);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&ingester->settings_lock);
    before = ingester->desired;
    ingester->desired = desired;
    pthread_mutex_unlock(&ingester->settings_lock);
    tide__desired_settings_unref(before);
    return TIDE_OK;
}

struct desired_settings *tide__desired_settings_use(struct tide_ingester *ingester)
{
    struct desired_settings *desired;

    pthread_mutex_lock(&ingester->settings_lock);
    desired = ingester->desired;
    atomic_fetch_add_explicit(&desired->refs, 1, memory_order_relaxed); /* The lock orders it. */
    pthread_mutex_unlock(&ingester->settings_lock);
    return desired;
}

void tide__desired_settings_unref(struct desired_settings *desired)
{
    /* acq_rel: the thread that frees them comes after all that have read them. */
    if (desired == NULL || atomic_fetch_sub_explicit(&desired->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide__selector_retention_unref(desired->selector_set);
    tide_arena_free(desired->arena);
    tide_mem_free(desired);
}

struct shard_settings tide__desired_shard_settings(const struct tide_ingester *ingester,
                                                   const struct desired_settings *desired)
{
    const struct tide_ingester_options *options = &desired->options;
    struct shard_settings settings = {.retention = options->retention,
                                      .tenants = options->tenants,
                                      .tenant_count = options->tenant_count,
                                      .selectors =
                                          tide__selector_retention_table(desired->selector_set),
                                      .series = options->limits};

#define SET(type, name, value, merged, level) settings.name = (value);
    TIDE__SHARD_SETTINGS(SET)
#undef SET
    return settings;
}

void tide__desired_settings_write(struct tide_ingester *ingester, struct tide_buf *out)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const struct shard_settings settings = tide__desired_shard_settings(ingester, desired);

    tide__shard_settings_write_for(&settings, ingester->initial_count, tide_format(), out);
    tide__desired_settings_unref(desired);
}
