/* The replicated state of a shard. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Implements blocks.changed. A tenant has no head before its first push, but it may have blocks
 * from a backup. Then the cached results of all tenants are invalidated. */
static void blocks_changed(void *context, enum tide_signal_id signal, struct tide_slice tenant,
                           int64_t min_ms, int64_t max_ms)
{
    struct shard_state *state = context;
    const struct head *head = tide__state_head_find(state, signal, tenant);

    if (head != NULL)
        tide__state_head_invalidate(head, min_ms, max_ms);
    else
        atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    if (state->ingester->listeners.blocks_changed != NULL)
        state->ingester->listeners.blocks_changed(state->ingester);
}

enum tide_err tide__state_new(const struct tide_ingester *ingester, struct shard_state **out)
{
    struct shard_state *state = tide_mem_new(sizeof(*state));

    if (state == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&state->refs, 1);
    state->ingester = ingester;
    /* These settings apply until the log has others. */
    state->settings = (struct shard_settings){.tenants_max = TIDE__TENANTS_MAX_NONE,
                                              .series_max = TIDE__SERIES_MAX_UNSET};
    state->time = TIDE__TIME_NONE;
    atomic_init(&state->now_ms, INT64_MIN);
    atomic_init(&state->epoch, tide_epoch_current());
    state->blocks.changed = blocks_changed;
    state->blocks.changed_context = state;
    state->blocks.marked = &state->marked;
    state->marked.readers_epoch = &ingester->readers.epoch;
    state->selectors_ms = INT64_MIN;
    state->truncated_ms = INT64_MIN;
    for (size_t i = 0; i < TIDE_SIGNALS; i++) {
        atomic_init(&state->published_ms[i], INT64_MIN);
        atomic_init(&state->full_before_ms[i], INT64_MIN);
    }
    tide__archive_state_init(&state->archive);
    pthread_rwlock_init(&state->lock, NULL);
    *out = state;
    return TIDE_OK;
}

enum tide_err tide__state_new_attaching(const struct tide_ingester *ingester,
                                        const struct tide_routing *routing, uint32_t shard,
                                        uint64_t incarnation, struct shard_state **out)
{
    struct shard_state *state;
    const enum tide_err err = tide__state_new(ingester, &state);

    if (err != TIDE_OK)
        return err;
    state->range = tide_routing_range(routing, shard);
    state->routing_epoch = tide_routing_epoch(routing, shard);
    state->next_index = TIDE_RAFT_FIRST_CHECKPOINT + 1;
    state->incarnation = incarnation;
    atomic_store(&state->is_attaching, true);
    /* Distributors may have cached the series references of a lost shard, which began at 0. */
    for (size_t i = 0; i < TIDE__HEAD_BUCKETS; i++)
        state->ref_bases[i] =
            TIDE__REF_BASE_MAX / 4 + (uint32_t)(incarnation % (TIDE__REF_BASE_MAX / 2));
    *out = state;
    return TIDE_OK;
}

bool tide__state_owns(const struct shard_state *state, struct tide_slice tenant,
                      struct tide_key_range keys)
{
    const struct tide_key_range owned = tide__state_keys(state, tenant);

    return tide_keys_count(owned) > 0 && tide_keys_contain(owned, keys);
}

struct shard_state *tide__state_ref(struct shard_state *state)
{
    /* Relaxed: the caller has a reference already, or holds the lock of the pointer. */
    atomic_fetch_add_explicit(&state->refs, 1, memory_order_relaxed);
    return state;
}

void tide__state_unref(struct shard_state *state)
{
    uint_fast32_t before;

    if (state == NULL)
        return;
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    before = atomic_fetch_sub_explicit(&state->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before > 1)
        return;
    for (struct head *head = tide__state_head_next(state, NULL), *next; head != NULL; head = next) {
        next = tide__state_head_next(state, head);
        tide__state_head_unref(head);
    }
    tide__catalog_deinit(&state->blocks);
    tide__catalog_deinit(&state->marked);
    tide__uploads_deinit(&state->uploads);
    tide__backlogs_deinit(state);
    tide__kv_deinit(&state->kv);
    tide__quotas_deinit(&state->quotas);
    tide__owner_tables_deinit(state);
    tide__shard_settings_deinit(&state->settings);
    tide__shard_settings_deinit(&state->grace.previous);
    tide_buf_deinit(&state->grace.tenants);
    pthread_rwlock_destroy(&state->lock);
    tide_mem_free(state);
}
