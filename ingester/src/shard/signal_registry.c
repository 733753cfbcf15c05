/* The signals of an ingester. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/mem.h"

/* A store that is away at the start holds up running totals for so long. */
#define ROLE_WAIT_MS 30000

struct signal_worker {
    struct signal_worker *next;
    struct tide_worker *worker;
    tide_worker_fn fn;
    void *context;
    _Atomic bool is_started; /* Set with release, so that fn sees the open ingester. */
};

static int64_t worker_turn(void *context)
{
    struct signal_worker *self = context;

    return atomic_load_explicit(&self->is_started, memory_order_acquire) &&
                   !tide_worker_stopping(self->worker)
               ? self->fn(self->context)
               : TIDE_WORKER_IDLE;
}

enum tide_err tide_ingester_add_worker(struct tide_ingester *ingester, tide_worker_fn fn,
                                       void *context, struct tide_worker **out)
{
    struct signal_worker *self = tide_mem_new(sizeof(*self));
    enum tide_err err;

    if (self == NULL)
        return TIDE_ERR_NO_MEMORY;
    self->next = ingester->signal_workers;
    self->fn = fn;
    self->context = context;
    ingester->signal_workers = self;
    err = tide_worker_new(worker_turn, self, 1, &self->worker);
    tide_worker_watch(self->worker, "the indexes of signals");
    *out = self->worker;
    return err;
}

void tide__signals_start(struct tide_ingester *ingester)
{
    for (struct signal_worker *each = ingester->signal_workers; each != NULL; each = each->next) {
        atomic_store_explicit(&each->is_started, true, memory_order_release);
        tide_worker_wake(each->worker);
    }
}

void tide__signals_stop(struct tide_ingester *ingester)
{
    for (struct signal_worker *each = ingester->signal_workers; each != NULL; each = each->next)
        tide_worker_stop(each->worker);
}

enum tide_err tide__signals_open(struct tide_ingester *ingester)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < TIDE_SIGNALS; i++) {
        const struct tide_signal *signal = ingester->options.signals.of[i];

        if (signal == NULL)
            continue;
        TIDE_ASSERT(signal->id == i);
        TIDE_ASSERT(signal->partition_ms > 0);
        TIDE_ASSERT(tide_signal_incomplete_table(signal) == NULL);
        TIDE_ASSERT(signal->pushes->push_kind_last() < TIDE_PUSH_KINDS);
        err = signal->lifecycle->open(ingester, &ingester->options, &ingester->contexts[i]);
    }
    return err;
}

void tide__signals_close(struct tide_ingester *ingester)
{
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (ingester->contexts[i] != NULL)
            ingester->options.signals.of[i]->lifecycle->close(ingester->contexts[i]);
    while (ingester->signal_workers != NULL) {
        struct signal_worker *first = ingester->signal_workers;

        ingester->signal_workers = first->next;
        tide_worker_free(first->worker);
        tide_mem_free(first);
    }
}

const struct tide_signal *tide__signal(const struct tide_ingester *ingester, uint32_t id)
{
    return id < TIDE_SIGNALS ? ingester->options.signals.of[id] : NULL;
}

const struct tide_signal *tide__push_signal(const struct tide_ingester *ingester,
                                            struct tide_slice push)
{
    return tide__signal(ingester, push.len == 0 ? 0 : push.ptr[0] / TIDE_PUSH_KINDS);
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

bool tide__shard_may_total(const struct tide_shard *shard)
{
    _Atomic int64_t *until_ms = &shard->ingester->role_open_until_ms[shard->id];
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t unset_ms = 0;

    if (shard->ingester->has_archive != NULL)
        (void)atomic_compare_exchange_strong(until_ms, &unset_ms, now_ms + ROLE_WAIT_MS);
    return now_ms >= atomic_load(until_ms) && !atomic_load(&shard->ingester->is_fenced[shard->id]);
}

static void visit_shards(struct tide_ingester *ingester, enum tide_signal_id signal,
                         const struct visitor *visitor)
{
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (visitor->any != NULL || (tide__shard_proposes(shard) && tide__shard_may_total(shard)))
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
