/* The settings of the configuration, which may be reloaded. Those in force are in the Raft log of
 * each shard. */
#include "shard_private.h"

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

enum tide_err tide__desired_settings_set(struct tide_ingester *ingester,
                                         const struct tide_ingester_options *options)
{
    struct tide_arena *memory = tide_arena_new(0), *before;
    struct tide_tenant_retention *tenants = NULL;
    struct tide_limits_override *limits = NULL;
    struct tide_selector_set *selector_set = NULL, *selector_set_before;
    struct tide_cost_attribution attribution = options->limits.attribution;

    if (memory != NULL) {
        tenants = tide_arena_new_array(memory, options->tenant_count + 1, sizeof(*tenants));
        limits = tide_arena_new_array(memory, options->limits.count + 1, sizeof(*limits));
    }
    if (!copy_tenants(memory, options, tenants, limits) ||
        !tide_cost_attribution_copy(&attribution, memory) ||
        tide__selector_retention_new(options, &selector_set) != TIDE_OK) {
        tide_arena_free(memory);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&ingester->settings_lock);
    before = ingester->settings_memory;
    ingester->settings_memory = memory;
    selector_set_before = ingester->selector_set;
    ingester->selector_set = selector_set;
    ingester->options.retention = options->retention;
    ingester->options.downsamples = options->downsamples;
    ingester->options.tiering = options->tiering;
    ingester->options.deletion_delay_ms = options->deletion_delay_ms;
    ingester->options.tenant_count = options->tenant_count;
    ingester->options.tenants = tenants;
    ingester->options.tenants_max = options->tenants_max;
    ingester->options.limits = (struct tide_limits_table){.others = options->limits.others,
                                                          .tenants = limits,
                                                          .count = options->limits.count,
                                                          .attribution = attribution};
    ingester->options.future_skew_ms_max = options->future_skew_ms_max;
    pthread_mutex_unlock(&ingester->settings_lock);
    tide_arena_free(before);
    tide__selector_retention_unref(selector_set_before);
    return TIDE_OK;
}

void tide__desired_settings_write(struct tide_ingester *ingester, struct tide_buf *out)
{
    const struct tide_ingester_options *options = &ingester->options;
    struct shard_settings settings = {.series_max = TIDE__SERIES_MAX};

    pthread_mutex_lock(&ingester->settings_lock);
    settings.retention = options->retention;
    settings.tenants_max = options->tenants_max;
    settings.future_skew_ms_max = options->future_skew_ms_max;
    settings.tenants = options->tenants;
    settings.tenant_count = options->tenant_count;
    settings.selectors = tide__selector_retention_table(ingester->selector_set);
    settings.downsamples = options->downsamples;
    settings.has_grace_for_parts = true;
    settings.size_factor = ingester->initial_count;
    settings.series = options->limits;
    tide__shard_settings_write(&settings, ingester->initial_count, out);
    pthread_mutex_unlock(&ingester->settings_lock);
}

/* Makes all results that were computed from the shard count as old. */
static void note_all_changed(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);

    pthread_rwlock_wrlock(&state->lock);
    atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
}

enum tide_err tide_ingester_settings_set(struct tide_ingester *ingester,
                                         const struct tide_ingester_options *options)
{
    const uint64_t before = tide__selector_retention_hash(ingester);
    const enum tide_err err = tide__desired_settings_set(ingester, options);
    const bool hides_others = tide__selector_retention_hash(ingester) != before;

    /* The background thread writes the settings into the logs of shards that this node leads. A new
     * leader compares them with those in its log. */
    for (uint32_t i = 0; err == TIDE_OK && i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_proposes(shard))
            atomic_store_explicit(&shard->settings_failed, true, memory_order_relaxed);
        if (hides_others)
            note_all_changed(shard);
        tide__shard_changed(shard);
        tide__shard_release(shard);
    }
    return err;
}
