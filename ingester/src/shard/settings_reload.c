/* Takes the settings of a reloaded configuration, and makes the shards notice them. */
#include "shard_private.h"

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
