/* The schedule of an interval that ends at the time T:
 *
 *   T + 2/3 of an interval  Most spans have arrived. Shards seal their counts and send them.
 *   two steps later         All batches have arrived. The samples of T are written.
 *
 * What comes later than that revises these samples with the next ones. */
#include "writer_private.h"

#include "tide/base/format.h"
#include "tide/base/mem.h"
#include "tide/signal/push_group.h"

#define WRITE_DELAY_MS (INT64_C(2) * TIDE_SPAN_GENERATOR_STEP_MS)

struct tide_span_generator {
    struct tide_span_generator_options options;
    struct tide_map writers; /* struct writer */
};

/* A command that waits to be sent. Nothing is sent during a visit, which holds locks. */
struct outgoing {
    uint32_t shard;
    struct tide_buf push;
    /* For a batch: the acknowledgement, and the shard that gets it once the batch is added. */
    uint32_t source;
    struct tide_buf acknowledgement;
    bool is_applied;
};

struct step {
    struct tide_span_generator *generator;
    int64_t now_ms;
    struct outgoing *commands;
    size_t count, capacity;
    enum tide_err err; /* One of the errors so far. */
};

/* A split is no error: the next step uses the new routing. */
static void note(struct step *step, enum tide_err err)
{
    step->err = err != TIDE_OK && err != TIDE_ERR_STALE_ROUTING ? err : step->err;
}

/* ---- Batches ---- */

/* Returns the queued command, or NULL if there is no memory. */
static struct outgoing *enqueue(struct step *step, uint32_t shard, const struct command *command)
{
    const enum tide_err err = tide_mem_grow((void **)&step->commands, &step->capacity,
                                            step->count + 1, sizeof(*step->commands));
    struct outgoing *out;

    note(step, err);
    if (err != TIDE_OK)
        return NULL;
    out = &step->commands[step->count++];
    *out = (struct outgoing){.shard = shard};
    tide__span_command_write(command, &out->push);
    return out;
}

static void queue_seal(void *context, uint32_t shard, struct tide_span_metrics *state)
{
    struct step *step = context;
    const struct command seal = {
        .tenant = state->tenant, .clock_ms = step->now_ms, .kind = COMMAND_SEAL};

    pthread_mutex_lock(&state->lock);
    if (state->batch.len == 0 && state->pending.label_sets.count + state->deferred.len > 0 &&
        tide__last_due(step->now_ms, state->interval_ms) !=
            tide__last_due(state->sequence, state->interval_ms))
        (void)enqueue(step, shard, &seal);
    pthread_mutex_unlock(&state->lock);
}

/* Returns the shard under whose number a shard sends the batches of a tenant. If the tenant has
 * moved to it whole, that is still the number of its parent, which may have sent the waiting batch
 * already. Under another number it would be added again. */
static uint32_t source_of(const struct tide_routing *routing, uint32_t tenant_hash, uint32_t shard)
{
    const uint64_t first =
        tide_position(tenant_hash, tide_routing_range(routing, shard).keys.first);

    while (shard >= routing->initial_count && tide_routing_split(routing, shard).position <= first)
        shard = tide_routing_split(routing, shard).parent;
    return shard;
}

static void queue_batch(void *context, uint32_t shard, struct tide_span_metrics *state)
{
    struct step *step = context;
    const struct tide_span_generator_options *options = &step->generator->options;
    const uint32_t key = tide__aggregating_key(state->tenant, options->identity_seed);
    const uint32_t tenant_hash = tide_tenant_hash(state->tenant);
    const struct tide_routing routing = options->sink->routing(options->sink->context);
    struct command command = {.tenant = state->tenant,
                              .clock_ms = step->now_ms,
                              .kind = COMMAND_ADD,
                              .keeps_old_times = tide_format() >= TIDE_FORMAT_0_5};
    struct outgoing *out = NULL;

    if (shard >= routing.shard_count) /* It has just been split off. */
        return;
    pthread_mutex_lock(&state->lock);
    command.sequence = state->sequence;
    command.interval_ms = state->interval_ms;
    command.label_sets_max = state->label_sets_max;
    command.service_label_sets_max = state->service_label_sets_max;
    command.batch = tide_buf_view(&state->batch);
    if (command.batch.len > 0) {
        command.source = source_of(&routing, tenant_hash, shard);
        out = enqueue(step, tide_routing_shard(&routing, tenant_hash, key), &command);
    }
    pthread_mutex_unlock(&state->lock);
    if (out == NULL)
        return;
    command.kind = COMMAND_ACKNOWLEDGE;
    out->source = shard;
    tide__span_command_write(&command, &out->acknowledgement);
}

static void mark_applied(void *context, uint32_t shard, const struct tide_push_result *result)
{
    (void)shard;
    (void)result;
    ((struct outgoing *)context)->is_applied = true;
}

/* Sends the commands that `queue` finds in the states, and then their acknowledgements. */
static void send_commands(struct step *step, tide_span_metrics_visit queue)
{
    const struct tide_span_generator_options *options = &step->generator->options;
    struct tide_push_group group;

    step->count = 0;
    options->each_state(options->context, queue, step);
    if (step->count == 0)
        return;
    tide_push_group_begin(&group, options->sink);
    for (size_t i = 0; i < step->count; i++)
        tide_push_group_send(&group, step->commands[i].shard, &step->commands[i].push, mark_applied,
                             &step->commands[i]);
    note(step, tide_push_group_wait(&group));

    tide_push_group_begin(&group, options->sink);
    for (size_t i = 0; i < step->count; i++) {
        struct outgoing *out = &step->commands[i];

        if (out->is_applied && out->acknowledgement.len > 0)
            tide_push_group_send(&group, out->source, &out->acknowledgement, NULL, NULL);
        else
            tide_buf_deinit(&out->acknowledgement);
    }
    note(step, tide_push_group_wait(&group));
}

/* ---- Samples ---- */

static void take_totals_locked(struct step *step, struct tide_span_metrics *state)
{
    struct tide_map *writers = &step->generator->writers;
    const int64_t newest_ms =
        tide__last_due(step->now_ms - WRITE_DELAY_MS, state->totals_interval_ms);
    struct writer *writer = tide_map_get(writers, state->tenant);

    if (writer == NULL)
        writer = tide_map_add(writers, state->tenant, sizeof(*writer));
    if (writer == NULL) {
        note(step, TIDE_ERR_NO_MEMORY);
        return;
    }
    writer->is_led = true;
    writer->is_due = newest_ms != writer->newest_ms;
    if (writer->is_due)
        tide__writer_take(writer, state, newest_ms);
}

static void take_totals(void *context, uint32_t shard, struct tide_span_metrics *state)
{
    (void)shard;
    pthread_mutex_lock(&state->lock);
    if (state->totals.label_sets.count > 0)
        take_totals_locked(context, state);
    pthread_mutex_unlock(&state->lock);
}

static void write_samples(struct step *step)
{
    struct tide_span_generator *generator = step->generator;

    generator->options.each_state(generator->options.context, take_totals, step);
    TIDE_MAP_EACH (struct writer, writer, &generator->writers) {
        if (!writer->is_led) {
            tide_map_remove(&generator->writers, &writer->node);
            tide__writer_free(writer);
            continue;
        }
        writer->is_led = false;
        if (writer->is_due)
            note(step, tide__writer_write(writer, &generator->options, step->now_ms));
    }
}

/* ---- The generator ---- */

struct tide_span_generator *
tide_span_generator_new(const struct tide_span_generator_options *options)
{
    struct tide_span_generator *generator = tide_mem_new(sizeof(*generator));

    if (generator != NULL)
        generator->options = *options;
    return generator;
}

void tide_span_generator_free(struct tide_span_generator *generator)
{
    if (generator == NULL)
        return;
    tide_map_clear(&generator->writers, tide__writer_free);
    tide_mem_free(generator);
}

enum tide_err tide_span_generator_step(struct tide_span_generator *generator, int64_t now_ms)
{
    struct step step = {.generator = generator, .now_ms = tide__clock_clamp(now_ms)};

    send_commands(&step, queue_seal);
    send_commands(&step, queue_batch);
    tide_mem_free(step.commands);
    write_samples(&step);
    return step.err;
}
