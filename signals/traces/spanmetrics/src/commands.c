/* The commands that move counts from their shard to the aggregating shard, exactly once. */
#include "counting_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* A label set gets an exemplar at most once in so many intervals, and a tenant on average at most
 * one in this time. Each keeps its trace for longer. They must also fit into the tenant's ring of
 * exemplars until they are flushed, and leave room for others. */
#define EXEMPLAR_INTERVALS 4
#define EXEMPLAR_TENANT_MS 500
/* Native histograms need more cells: 64 MiB. From half as many on, the totals keep only the times
 * of the last intervals. */
#define TOTALS_CELLS_MAX (4 * TIDE__CELLS_MAX)
#define UNFOLDED_INTERVALS 4

/* ---- The encoded form ---- */

void tide__span_command_write(const struct command *command, struct tide_buf *out)
{
    const bool is_extended = command->service_label_sets_max > 0 || command->kind == COMMAND_FORGET;

    tide_buf_byte(
        out, (uint8_t)(TIDE_SIGNAL_TRACES * TIDE_PUSH_KINDS +
                       (is_extended ? TIDE_SPAN_COMMAND_KIND_EXTENDED : TIDE_SPAN_COMMAND_KIND)));
    tide_buf_u64(out, (uint64_t)command->clock_ms);
    tide_buf_bytes(out, command->tenant);
    tide_buf_byte(out, (uint8_t)command->kind);
    tide_buf_uvarint(out, (uint64_t)command->sequence);
    if (command->kind == COMMAND_FORGET)
        tide_buf_bytes(out, command->fingerprints);
    if (command->kind != COMMAND_ADD)
        return;
    tide_buf_uvarint(out, command->source);
    tide_buf_uvarint(out, command->interval_ms);
    tide_buf_uvarint(out, command->label_sets_max);
    tide_buf_bytes(out, command->batch);
    if (is_extended)
        tide_buf_uvarint(out, command->service_label_sets_max);
    if (is_extended && command->keeps_old_times)
        tide_buf_byte(out, 1);
}

/* Reads a command without looking into its batch. Returns false if it is invalid. */
static bool command_read(struct tide_slice push, struct command *out)
{
    struct tide_reader r = tide_reader(push);
    const bool is_extended = tide_get_byte(&r) % TIDE_PUSH_KINDS == TIDE_SPAN_COMMAND_KIND_EXTENDED;

    *out = (struct command){.clock_ms = (int64_t)tide_get_u64(&r)};
    out->tenant = tide_get_bytes(&r);
    out->kind =
        (enum command_kind)tide_get_kind(&r, is_extended ? COMMAND_FORGET : COMMAND_ACKNOWLEDGE);
    out->sequence = (int64_t)tide_get_uvarint_max(&r, TIDE__TIME_MS_MAX);
    if (out->kind == COMMAND_FORGET)
        out->fingerprints = tide_get_bytes(&r);
    if (out->kind == COMMAND_ADD) {
        out->source = (uint32_t)tide_get_uvarint_max(&r, TIDE_SHARDS_MAX - 1);
        out->interval_ms = (uint32_t)tide_get_uvarint_max(&r, TIDE__INTERVAL_MS_MAX);
        out->label_sets_max = (uint32_t)tide_get_uvarint_max(&r, TIDE__LABEL_SETS_MAX);
        out->batch = tide_get_bytes(&r);
        if (is_extended)
            out->service_label_sets_max = (uint32_t)tide_get_uvarint_max(&r, TIDE__LABEL_SETS_MAX);
        if (is_extended && r.rest.len > 0)
            out->keeps_old_times = tide_get_kind(&r, 1) == 1;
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

static enum tide_err seal_locked(struct tide_span_metrics *state, int64_t clock_ms,
                                 uint64_t identity_seed)
{
    const struct counting c = tide__counting(state, clock_ms, identity_seed);

    if (state->batch.len > 0 || state->pending.label_sets.count + state->deferred.len == 0)
        return TIDE_OK;
    if (tide__calls_resolve(&c, false) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    tide__counts_write(&state->pending, &state->batch);
    tide__counts_clear(&state->pending);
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

static enum tide_err label_set_add(struct tide_span_metrics *state, const struct command *command,
                                   struct encoded_label_set *encoded)
{
    const int64_t interval_ms = command->interval_ms;
    const struct counts_limits limits = {command->label_sets_max, command->service_label_sets_max,
                                         command->service_label_sets_max > 0 ? TOTALS_CELLS_MAX
                                                                             : TIDE__CELLS_MAX};
    struct counts *totals = &state->totals;
    const int64_t delayed_ms = command->clock_ms - TIDE__DELAYED_MS;
    /* A new series needs room for its 0 after the fold. */
    const int64_t unfolded_ms = state->folded_ms + interval_ms;
    const int64_t oldest_ms =
        tide__round_up(delayed_ms > unfolded_ms ? delayed_ms : unfolded_ms, interval_ms);
    /* Only a clock that was set back gives later times. */
    const int64_t newest_ms = tide__round_up(command->clock_ms + TIDE__MINUTE_MS, interval_ms);
    struct label_set *set = tide__counts_label_set(totals, encoded->key, &limits);
    const int64_t share_ms = (int64_t)totals->label_sets.count * EXEMPLAR_TENANT_MS;
    const int64_t distance_ms =
        share_ms > EXEMPLAR_INTERVALS * interval_ms ? share_ms : EXEMPLAR_INTERVALS * interval_ms;
    struct cell cell;
    enum tide_err err = TIDE_OK;

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && tide__cell_next(encoded, &cell)) {
        /* After a rollback, stored samples have these counts already, and no later one may lack
         * them. A label set with earlier counts needs no room for a 0. */
        const bool keeps_time =
            command->keeps_old_times && set->count > 0 && set->cells[0].time_ms <= cell.time_ms;

        if (cell.time_ms < oldest_ms)
            tide__warn_of_moved_counts(state->tenant, cell.time_ms < delayed_ms ? MOVED_BY_OUTAGE
                                                                                : MOVED_BY_LIMIT);
        if (cell.time_ms < oldest_ms && !keeps_time)
            cell.time_ms = oldest_ms;
        else if (cell.time_ms > newest_ms)
            cell.time_ms = newest_ms;
        err = tide__counts_add(totals, set, cell, limits.cells_max);
    }
    if (encoded->exemplar.time_ms >= set->exemplar.time_ms + distance_ms ||
        set->exemplar.time_ms > newest_ms)
        set->exemplar = encoded->exemplar;
    return err;
}

static void compact_totals(struct tide_span_metrics *state, const struct command *command)
{
    struct counts *totals = &state->totals;
    const bool is_full = totals->label_sets.count >= command->label_sets_max;
    const int64_t clock_ms = command->clock_ms, fold_ms = clock_ms - TIDE__FOLDED_MS;

    if (command->service_label_sets_max > 0) {
        tide__counts_evict(totals, command->service_label_sets_max / 2,
                           clock_ms - TIDE__EVICTED_MS);
        /* A fold in the future is from a clock that was wrong. */
        if (totals->cell_count >= TOTALS_CELLS_MAX / 2 || state->folded_ms > clock_ms)
            state->folded_ms = clock_ms - UNFOLDED_INTERVALS * (int64_t)command->interval_ms;
    }
    tide__counts_compact(totals, fold_ms > state->folded_ms ? fold_ms : state->folded_ms,
                         clock_ms - (is_full ? TIDE__EVICTED_MS : TIDE__FORGOTTEN_MS));
}

static enum tide_err add_locked(struct tide_span_metrics *state, const struct command *command)
{
    struct tide_reader r = tide_reader(command->batch);
    struct encoded_label_set encoded;
    enum tide_err err = added_grow(state, (size_t)command->source + 1);

    if (err != TIDE_OK || command->sequence <= state->added[command->source])
        return err;
    state->added[command->source] = command->sequence;
    state->totals_interval_ms = command->interval_ms;
    compact_totals(state, command);
    while (err == TIDE_OK && tide__label_set_next(&r, &encoded))
        err = label_set_add(state, command, &encoded);
    return err;
}

enum tide_err tide_span_metrics_apply(struct tide_span_metrics *state, struct tide_slice push,
                                      uint64_t identity_seed)
{
    struct command command;
    const bool is_valid = command_read(push, &command);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(is_valid);
    command.clock_ms = tide__clock_clamp(command.clock_ms);
    pthread_mutex_lock(&state->lock);
    if (command.kind == COMMAND_SEAL)
        err = seal_locked(state, command.clock_ms, identity_seed);
    else if (command.kind == COMMAND_ADD)
        err = add_locked(state, &command);
    else if (command.kind == COMMAND_FORGET)
        tide__forget_locked(state, (struct fingerprints){command.fingerprints, identity_seed});
    else if (command.sequence == state->sequence)
        tide_buf_deinit(&state->batch);
    pthread_mutex_unlock(&state->lock);
    return err;
}
