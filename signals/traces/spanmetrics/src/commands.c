/* The commands that move counts from their shard to the aggregating shard, exactly once. */
#include "state_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* A label set gets an exemplar at most once in so many intervals, and a tenant on average at most
 * one in this time. Each keeps its trace for longer. They must also fit into the tenant's ring of
 * exemplars until they are flushed, and leave room for others. */
#define EXEMPLAR_INTERVALS 4
#define EXEMPLAR_TENANT_MS 500

/* ---- The encoded form ---- */

void tide__span_command_write(const struct command *command, struct tide_buf *out)
{
    tide_buf_byte(out, TIDE_SIGNAL_TRACES * TIDE_PUSH_KINDS + TIDE_SPAN_COMMAND_KIND);
    tide_buf_u64(out, (uint64_t)command->clock_ms);
    tide_buf_bytes(out, command->tenant);
    tide_buf_byte(out, (uint8_t)command->kind);
    tide_buf_uvarint(out, (uint64_t)command->sequence);
    if (command->kind != COMMAND_ADD)
        return;
    tide_buf_uvarint(out, command->source);
    tide_buf_uvarint(out, command->interval_ms);
    tide_buf_uvarint(out, command->label_sets_max);
    tide_buf_bytes(out, command->batch);
}

/* Reads a command without looking into its batch. Returns false if it is invalid. */
static bool command_read(struct tide_slice push, struct command *out)
{
    struct tide_reader r = tide_reader(push);

    (void)tide_get_byte(&r);
    *out = (struct command){.clock_ms = (int64_t)tide_get_u64(&r)};
    out->tenant = tide_get_bytes(&r);
    out->kind = (enum command_kind)tide_get_kind(&r, COMMAND_ACKNOWLEDGE);
    out->sequence = (int64_t)tide_get_uvarint_max(&r, TIDE__TIME_MS_MAX);
    if (out->kind == COMMAND_ADD) {
        out->source = (uint32_t)tide_get_uvarint_max(&r, TIDE_SHARDS_MAX - 1);
        out->interval_ms = (uint32_t)tide_get_uvarint_max(&r, TIDE__INTERVAL_MS_MAX);
        out->label_sets_max = (uint32_t)tide_get_uvarint_max(&r, TIDE__LABEL_SETS_MAX);
        out->batch = tide_get_bytes(&r);
        if (out->interval_ms == 0 || out->interval_ms % 1000 != 0)
            return false;
    }
    return tide_span_command_is(push) && tide_get_end(&r) == TIDE_OK;
}

bool tide_span_command_peek(struct tide_slice push, struct tide_slice *tenant)
{
    struct command command;
    const bool is_valid = command_read(push, &command);

    *tenant = command.tenant;
    return is_valid;
}

enum tide_err tide_span_command_check(struct tide_slice push, uint64_t identity_seed,
                                      struct tide_push_summary *out)
{
    struct command command;

    if (!command_read(push, &command) || !tide__counts_are_valid(command.batch))
        return TIDE_ERR_CORRUPT;
    *out = (struct tide_push_summary){.tenant = command.tenant,
                                      .keys = {UINT32_MAX, 0},
                                      .min_ms = INT64_MAX,
                                      .max_ms = INT64_MIN,
                                      .clock_ms = command.clock_ms};
    if (command.kind == COMMAND_ADD)
        out->keys.first = out->keys.last = tide__aggregating_key(command.tenant, identity_seed);
    return TIDE_OK;
}

enum tide_err tide_span_command_set_clock(struct tide_buf *push, int64_t clock_ms)
{
    if (push->len < 1 + sizeof(clock_ms))
        return TIDE_ERR_CORRUPT;
    tide_store_le64(push->ptr + 1, (uint64_t)clock_ms);
    return TIDE_OK;
}

/* ---- In the shard that has counted ---- */

static enum tide_err seal_locked(struct tide_span_metrics *state, int64_t clock_ms)
{
    if (state->batch.len > 0 || state->pending.label_sets.count == 0)
        return TIDE_OK;
    tide__counts_write(&state->pending, &state->batch);
    tide__counts_clear(&state->pending);
    TIDE_ASSERT(state->batch.len > 0 || state->batch.failed); /* Else the counts are lost. */
    state->sequence = clock_ms > state->sequence ? clock_ms : state->sequence + 1;
    return tide_buf_ok(&state->batch);
}

/* ---- In the aggregating shard ---- */

static enum tide_err added_grow(struct tide_span_metrics *state, size_t count)
{
    int64_t *added;

    if (count <= state->added_count)
        return TIDE_OK;
    added = tide_mem_realloc(state->added, count * sizeof(*added));
    if (added == NULL)
        return TIDE_ERR_NO_MEMORY;
    memset(added + state->added_count, 0, (count - state->added_count) * sizeof(*added));
    state->added = added;
    state->added_count = count;
    return TIDE_OK;
}

static enum tide_err label_set_add(struct counts *totals, const struct command *command,
                                   struct encoded_label_set *encoded)
{
    const int64_t interval_ms = command->interval_ms;
    const int64_t oldest_ms = tide__round_up(command->clock_ms - TIDE__DELAYED_MS, interval_ms);
    /* Only a clock that was set back gives later times. */
    const int64_t newest_ms = tide__round_up(command->clock_ms + TIDE__MINUTE_MS, interval_ms);
    struct label_set *set = tide__counts_label_set(totals, encoded->key, command->label_sets_max);
    const int64_t share_ms = (int64_t)totals->label_sets.count * EXEMPLAR_TENANT_MS;
    const int64_t distance_ms =
        share_ms > EXEMPLAR_INTERVALS * interval_ms ? share_ms : EXEMPLAR_INTERVALS * interval_ms;
    struct cell cell;
    enum tide_err err = TIDE_OK;

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && tide__cell_next(encoded, &cell)) {
        cell.time_ms = cell.time_ms < oldest_ms   ? oldest_ms
                       : cell.time_ms > newest_ms ? newest_ms
                                                  : cell.time_ms;
        err = tide__counts_add(totals, set, cell);
    }
    if (encoded->exemplar.time_ms >= set->exemplar.time_ms + distance_ms ||
        set->exemplar.time_ms > newest_ms)
        set->exemplar = encoded->exemplar;
    return err;
}

static enum tide_err add_locked(struct tide_span_metrics *state, const struct command *command)
{
    struct counts *totals = &state->totals;
    const bool is_full = totals->label_sets.count >= command->label_sets_max;
    struct tide_reader r = tide_reader(command->batch);
    struct encoded_label_set encoded;
    enum tide_err err = added_grow(state, (size_t)command->source + 1);

    if (err != TIDE_OK || command->sequence <= state->added[command->source])
        return err;
    state->added[command->source] = command->sequence;
    state->totals_interval_ms = command->interval_ms;
    tide__counts_compact(totals, command->clock_ms - TIDE__FOLDED_MS,
                         command->clock_ms - (is_full ? TIDE__EVICTED_MS : TIDE__FORGOTTEN_MS));
    while (err == TIDE_OK && tide__label_set_next(&r, &encoded))
        err = label_set_add(totals, command, &encoded);
    return err;
}

enum tide_err tide_span_metrics_apply(struct tide_span_metrics *state, struct tide_slice push)
{
    struct command command;
    const bool is_valid = command_read(push, &command);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(is_valid);
    command.clock_ms = tide__clock_clamp(command.clock_ms);
    pthread_mutex_lock(&state->lock);
    if (command.kind == COMMAND_SEAL)
        err = seal_locked(state, command.clock_ms);
    else if (command.kind == COMMAND_ADD)
        err = add_locked(state, &command);
    else if (command.sequence == state->sequence)
        tide_buf_deinit(&state->batch);
    pthread_mutex_unlock(&state->lock);
    return err;
}
