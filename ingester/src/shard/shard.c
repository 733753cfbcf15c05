/* One replica of a shard: its lifetime, its current state, and the signals' share of it. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* ---- Life ---- */

/* Sets the state before the first item of the log. A replay must begin with the same one. */
static void set_first_state(struct tide_shard *shard)
{
    const struct tide_ingester *ingester = shard->ingester;
    struct shard_state *state = shard->state;

    if (ingester->is_attached && shard->id < ingester->options.shard_count) {
        /* These splits were made before its log began. */
        const struct tide_routing routing = {ingester->splits, ingester->initial_count,
                                             ingester->options.shard_count};

        state->range = tide_routing_range(&routing, shard->id);
        state->routing_epoch = tide_routing_epoch(&routing, shard->id);
        state->incarnation = 1; /* The log of the earlier installation is lost. */
        atomic_store(&state->is_attaching, true);
    } else if (shard->id < ingester->initial_count) {
        state->range = tide_shard_range_initial(shard->id, ingester->initial_count);
    } else { /* It begins with a checkpoint, and owns nothing before it has that. */
        state->range = (struct tide_shard_range){.keys = TIDE_KEYS_NONE};
    }
}

/* Returns zeroed memory, or NULL for 0 bytes. Sets *err if there is no memory. */
static void *part_new(size_t bytes, enum tide_err *err)
{
    void *part = bytes == 0 ? NULL : tide_mem_new(bytes);

    if (bytes > 0 && part == NULL)
        *err = TIDE_ERR_NO_MEMORY;
    return part;
}

enum tide_err tide__shard_new(struct tide_ingester *ingester, uint32_t id, struct tide_shard **out)
{
    struct tide_shard *shard = tide_mem_new(sizeof(*shard));
    enum tide_err err;

    if (shard == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard->ingester = ingester;
    shard->id = id;
    atomic_init(&shard->refs, 0);
    atomic_init(&shard->clock_offset_ms, INT64_MIN);
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        atomic_init(&shard->deleted_ms[i], INT64_MIN);
    atomic_init(&shard->blocks_changed, true);
    pthread_mutex_init(&shard->state_lock, NULL);
    pthread_mutex_init(&shard->freeze_lock, NULL);
    pthread_mutex_init(&shard->files_lock, NULL);
    err = tide__state_new(ingester, &shard->state);
    shard->replica_part = part_new(ingester->part_sizes.replica, &err);
    shard->blocks_part = part_new(ingester->part_sizes.blocks, &err);
    shard->repair_part = part_new(ingester->part_sizes.repair, &err);
    shard->service_part = part_new(ingester->part_sizes.service, &err);
    if (err == TIDE_OK)
        set_first_state(shard);
    for (size_t i = 0; err == TIDE_OK && i < TIDE_SIGNALS; i++)
        if (ingester->options.signals.of[i] != NULL)
            err = ingester->options.signals.of[i]->lifecycle->applier_new(
                ingester->contexts[i], shard, &shard->appliers[i]);
    if (err != TIDE_OK) {
        tide__shard_free(shard);
        return err;
    }
    *out = shard;
    return TIDE_OK;
}

void tide__shard_free(struct tide_shard *shard)
{
    if (shard == NULL)
        return;
    TIDE_ASSERT(atomic_load(&shard->refs) == 0);
    tide__state_unref(shard->state);
    tide__state_unref(shard->prepared);
    pthread_mutex_destroy(&shard->state_lock);
    pthread_mutex_destroy(&shard->freeze_lock);
    pthread_mutex_destroy(&shard->files_lock);
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (shard->appliers[i] != NULL)
            shard->ingester->options.signals.of[i]->lifecycle->applier_free(shard->appliers[i]);
    tide_buf_deinit(&shard->record);
    tide_mem_free(shard->replica_part);
    tide_mem_free(shard->blocks_part);
    tide_mem_free(shard->repair_part);
    tide_mem_free(shard->service_part);
    tide_mem_free(shard);
}

struct shard_state *tide__shard_state(struct tide_shard *shard)
{
    struct shard_state *state;

    pthread_mutex_lock(&shard->state_lock);
    state = tide__state_ref(shard->state);
    pthread_mutex_unlock(&shard->state_lock);
    return state;
}

bool tide__shard_is_empty(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    bool empty;

    pthread_rwlock_rdlock(&state->lock);
    empty = state->head_count == 0;
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return empty;
}

void tide__shard_state_set(struct tide_shard *shard, struct shard_state *state)
{
    struct shard_state *before = shard->state;

    TIDE_ASSERT(state != before);
    TIDE_ASSERT(state->ingester == shard->ingester);
    pthread_mutex_lock(&shard->state_lock);
    atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    shard->state = state;
    pthread_mutex_unlock(&shard->state_lock);
    tide__state_unref(before);
    tide__catalog_note_change(shard);
}

/* ---- Calls from other threads ---- */

struct applier_call {
    const struct applier_use *use;
    void (*fn)(void *argument);
    void *argument;
    bool is_canceled;
};

static void call_if_fit(void *context, uint64_t applied)
{
    struct applier_call *call = context;
    const struct applier_use *use = call->use;

    (void)applied;
    call->is_canceled = use->shard->state != use->state ||
                        (use->needs_live && tide__state_is_retired(use->state)) ||
                        (use->needs_freeze && use->state->is_vacuuming);
    if (!call->is_canceled)
        call->fn(call->argument);
}

enum tide_err tide__applier_call(void *context, void (*fn)(void *argument), void *argument)
{
    struct applier_call call = {.use = context, .fn = fn, .argument = argument};
    enum tide_err err;

    if (tide_worker_stopping(call.use->worker))
        return TIDE_ERR_CANCELED;
    err = tide_raft_group_call(call.use->shard->group, call_if_fit, &call);
    return err == TIDE_OK && call.is_canceled ? TIDE_ERR_CANCELED : err;
}
