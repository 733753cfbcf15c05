/* The signals of an ingester. */
#include "shard_private.h"

#include "tide/base/assert.h"

enum tide_err tide__signals_open(struct tide_ingester *ingester)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < TIDE_SIGNALS; i++) {
        const struct tide_signal *signal = ingester->options.signals.of[i];

        if (signal == NULL)
            continue;
        TIDE_ASSERT(signal->id == i);
        TIDE_ASSERT(signal->partition_ms > 0);
        TIDE_ASSERT(signal->push_version() < TIDE_PUSH_VERSIONS);
        err = signal->open(ingester, &ingester->options, &ingester->contexts[i]);
    }
    return err;
}

void tide__signals_close(struct tide_ingester *ingester)
{
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (ingester->contexts[i] != NULL)
            ingester->options.signals.of[i]->close(ingester->contexts[i]);
}

const struct tide_signal *tide__signal(const struct tide_ingester *ingester, uint32_t id)
{
    return id < TIDE_SIGNALS ? ingester->options.signals.of[id] : NULL;
}

const struct tide_signal *tide__push_signal(const struct tide_ingester *ingester,
                                            struct tide_slice push)
{
    return tide__signal(ingester, push.len == 0 ? 0 : push.ptr[0] / TIDE_PUSH_VERSIONS);
}

void *tide_ingester_context(const struct tide_ingester *ingester, enum tide_signal_id signal)
{
    TIDE_ASSERT(tide__signal(ingester, signal) != NULL);
    return ingester->contexts[signal];
}

/* One of the two functions is set. */
struct visitor {
    void (*any)(void *context, void *head);
    void (*led)(void *context, uint32_t shard, void *head);
    void *context;
};

static void visit_heads(struct tide_shard *shard, uint32_t number, enum tide_signal_id signal,
                        const struct visitor *visitor)
{
    struct shard_state *state = tide__shard_state(shard);

    pthread_rwlock_rdlock(&state->lock);
    if (state->tenant_counts[signal] > 0) {
        TIDE__EACH_HEAD (head, state) {
            if (head->signal->id == signal && visitor->any != NULL)
                visitor->any(visitor->context, head->data);
            else if (head->signal->id == signal)
                visitor->led(visitor->context, number, head->data);
        }
    }
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
}

static void visit_shards(struct tide_ingester *ingester, enum tide_signal_id signal,
                         const struct visitor *visitor)
{
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (visitor->any != NULL || tide__shard_proposes(shard))
            visit_heads(shard, i, signal, visitor);
        tide__shard_release(shard);
    }
}

void tide_ingester_each_head(struct tide_ingester *ingester, enum tide_signal_id signal,
                             void (*visit)(void *context, void *head), void *context)
{
    visit_shards(ingester, signal, &(struct visitor){.any = visit, .context = context});
}

void tide_ingester_each_led_head(struct tide_ingester *ingester, enum tide_signal_id signal,
                                 void (*visit)(void *context, uint32_t shard, void *head),
                                 void *context)
{
    visit_shards(ingester, signal, &(struct visitor){.led = visit, .context = context});
}
