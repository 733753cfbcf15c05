/* The backlog of a shard: the records that the WAL archive is not known to have.
 *
 * Each replica keeps a record of each push that it applies, until the Raft log says that a segment
 * has it. Checkpoints have the backlog, too. So whichever replica leads after a crash, a failover
 * or a split can upload what its predecessor has not. A push for which there is no room, or while
 * the archive is off, joins the gap. Only a flush protects it then.
 *
 *   record := u64 log index, u64 index, u32 ref_base, bytes      in the order of the log */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/signal/archive_ops.h"
#include "tide/tenant/tenant.h"

/* While memory is short, the backlogs get this part of their usual room. */
#define SHORT_DIVISOR 8u
/* An applier keeps no more temporary memory than this between two pushes. */
#define RECORD_KEPT_BYTES_MAX ((size_t)64 << 10)

bool tide__backlog_next(struct tide_reader *records, struct record *out)
{
    if (records->rest.len == 0)
        return false;
    out->log_index = tide_get_u64(records);
    out->index = tide_get_u64(records);
    out->ref_base = tide_get_u32(records);
    out->bytes = tide_get_bytes(records);
    return !records->failed;
}

/* The state's pointer to the ingester is const, because it may change nothing else there. */
static _Atomic uint64_t *total_bytes(const struct shard_state *state, enum tide_signal_id signal)
{
    return &((struct tide_ingester *)(uintptr_t)state->ingester)->backlog_bytes[signal];
}

/* Removes so many bytes from the start of a backlog. */
static void remove_locked(struct shard_state *state, enum tide_signal_id signal, size_t bytes)
{
    struct tide_buf *records = &state->archive.backlogs[signal].records;
    const uint64_t total =
        atomic_fetch_sub_explicit(total_bytes(state, signal), bytes, memory_order_relaxed);

    TIDE_ASSERT(bytes <= records->len);
    TIDE_ASSERT(records->len <= total); /* The total includes each backlog. */
    if (bytes == records->len) {
        tide_buf_deinit(records);
        return;
    }
    records->len -= bytes;
    memmove(records->ptr, records->ptr + bytes, records->len);
}

/* ---- Gaps ---- */

/* Adds a push to the gap, and with it all since the last upload. The time of a push would not do as
 * the start, because after a restart it is applied again. */
static void extend_gap(struct backlog *backlog, uint64_t log_index, uint64_t index)
{
    struct gap *gap = &backlog->gap;

    gap->log_index = tide_max_u64(gap->log_index, log_index);
    gap->index = tide_max_u64(gap->index, index);
    gap->until_ms = tide_max_i64(tide_clock_wall_ms(), backlog->newest_ms);
}

static void drop_locked(struct shard_state *state, enum tide_signal_id signal)
{
    struct backlog *backlog = &state->archive.backlogs[signal];
    struct tide_reader records = tide_reader(tide_buf_view(&backlog->records));
    struct record record, last = {.log_index = 0};

    while (tide__backlog_next(&records, &record))
        last = record;
    TIDE_ASSERT(!records.failed); /* Otherwise the gap would lack the later records. */
    if (last.log_index != 0)
        extend_gap(backlog, last.log_index, last.index);
    remove_locked(state, signal, backlog->records.len);
}

void tide__backlog_drop(struct shard_state *state, enum tide_signal_id signal)
{
    pthread_mutex_lock(&state->archive.backlog_lock);
    drop_locked(state, signal);
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

void tide__backlog_lose_archive(struct shard_state *state, uint64_t log_index)
{
    const uint64_t index = tide__state_summary(state).catalog_index;

    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog *backlog = &state->archive.backlogs[signal];

        if (atomic_load_explicit(&state->published_ms[signal], memory_order_relaxed) == INT64_MIN)
            continue; /* The signal has never had a head. */
        backlog->gap = (struct gap){.since_ms = 0};
        extend_gap(backlog, log_index, index);
    }
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

void tide__backlog_note_seal(struct shard_state *state, enum tide_signal_id signal)
{
    pthread_mutex_lock(&state->archive.backlog_lock);
    state->archive.backlogs[signal].newest_deferred_ms = 0;
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

void tide__backlog_note_whole_flush(struct shard_state *state, enum tide_signal_id signal)
{
    struct backlog *backlog = &state->archive.backlogs[signal];

    pthread_mutex_lock(&state->archive.backlog_lock);
    backlog->newest_ms = backlog->newest_deferred_ms;
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

void tide__backlog_note_replayed(struct shard_state *state, uint64_t index)
{
    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        state->archive.backlogs[signal].pushed_index = index + 1;
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

/* ---- Adding ---- */

bool tide__backlog_is_open(const struct tide_shard *shard, const struct tide_signal *signal)
{
    return signal->archive != NULL &&
           atomic_load_explicit(&shard->ingester->archives, memory_order_relaxed);
}

static bool has_room(const struct shard_state *state, enum tide_signal_id signal)
{
    const uint64_t bytes = atomic_load_explicit(total_bytes(state, signal), memory_order_relaxed);
    const uint64_t bytes_max = tide_knobs.archive_backlog_bytes_max;

    return bytes < bytes_max / SHORT_DIVISOR ||
           (bytes < bytes_max && tide__memory(state->ingester).pressure < TIDE_PRESSURE_HIGH);
}

/* Returns false if there is no memory for the record. */
static bool append_locked(struct shard_state *state, enum tide_signal_id signal,
                          const struct record *record)
{
    struct tide_buf *records = &state->archive.backlogs[signal].records;
    const size_t len = records->len;

    tide_buf_u64(records, record->log_index);
    tide_buf_u64(records, record->index);
    tide_buf_u32(records, record->ref_base);
    tide_buf_bytes(records, record->bytes);
    if (records->failed) {
        records->len = len;
        return false;
    }
    atomic_fetch_add_explicit(total_bytes(state, signal), records->len - len, memory_order_relaxed);
    return true;
}

void tide__backlog_add(struct tide_shard *shard, const struct tide_signal *signal,
                       const struct tide_apply *apply, uint32_t ref_base)
{
    struct shard_state *state = shard->state;
    struct backlog *backlog = &state->archive.backlogs[signal->id];
    struct record record = {state->next_index, state->blocks.last, ref_base, {NULL, 0}};
    bool is_kept = apply->is_archived && has_room(state, signal->id);
    bool needs_record;

    TIDE_ASSERT(record.log_index != 0); /* That would stand for no gap. */
    tide_buf_reset(&shard->record);
    if (is_kept)
        signal->archive->record(shard->appliers[signal->id], apply, &shard->record);
    record.bytes = tide_buf_view(&shard->record);
    /* A replayed push stays in its segment until it is flushed. */
    needs_record =
        !apply->is_replayed && (!is_kept || record.bytes.len > 0 || shard->record.failed);
    pthread_mutex_lock(&state->archive.backlog_lock);
    backlog->newest_deferred_ms = tide_max_i64(backlog->newest_deferred_ms, apply->newest_ms);
    backlog->newest_ms = tide_max_i64(backlog->newest_ms, apply->newest_ms);
    backlog->pushed_index = record.index + 1;
    if (!apply->is_replayed && !apply->is_derived &&
        !tide_slice_eq(apply->tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        backlog->has_client_writes = true;
    if (needs_record) {
        if (backlog->since_ms == 0)
            backlog->since_ms = tide_clock_wall_ms();
        is_kept = is_kept && !shard->record.failed && append_locked(state, signal->id, &record);
        if (!is_kept) { /* The older records make room, so the archive goes on with the newest. */
            if (apply->is_archived)
                TIDE_CODE_PROBE("archive: a backlog overflows");
            drop_locked(state, signal->id);
            extend_gap(backlog, record.log_index, record.index);
        }
    }
    pthread_mutex_unlock(&state->archive.backlog_lock);
    if (shard->record.capacity > RECORD_KEPT_BYTES_MAX)
        tide_buf_deinit(&shard->record);
}

/* ---- Uploads ---- */

static struct gap gap_from_message(const Archive__Gap *message)
{
    return message == NULL ? (struct gap){.log_index = 0}
                           : (struct gap){message->log_index, message->index, message->since_ms,
                                          message->until_ms};
}

void tide__gap_to_message(struct gap gap, Archive__Gap *out)
{
    archive__gap__init(out);
    out->log_index = gap.log_index;
    out->index = gap.index;
    out->since_ms = gap.since_ms;
    out->until_ms = gap.until_ms;
}

/* Up to the log index of an upload, the leader's gap counts in place of this replica's own. */
static struct gap merge_gaps(struct gap own, struct gap leaders, uint64_t log_index)
{
    if (own.log_index <= log_index)
        return leaders;
    if (leaders.log_index != 0)
        own.since_ms = tide_min_i64(own.since_ms, leaders.since_ms);
    return own;
}

void tide__backlog_note_upload(struct shard_state *state, const Archive__Uploaded *uploaded)
{
    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog *backlog = &state->archive.backlogs[signal];
        struct tide_reader records = tide_reader(tide_buf_view(&backlog->records));
        const Archive__Gap *gap = signal < uploaded->n_gaps ? uploaded->gaps[signal] : NULL;
        struct record record;
        size_t bytes = 0;
        bool has_later;

        while (tide__backlog_next(&records, &record) && record.log_index <= uploaded->log_index)
            bytes = backlog->records.len - records.rest.len;
        remove_locked(state, signal, bytes);
        has_later = backlog->records.len > 0 || backlog->gap.log_index > uploaded->log_index;
        backlog->gap = merge_gaps(backlog->gap, gap_from_message(gap), uploaded->log_index);
        if (backlog->gap.log_index == 0)
            backlog->gap.since_ms = uploaded->taken_ms;
        backlog->since_ms = has_later ? uploaded->taken_ms : 0;
    }
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

void tide__backlog_renumber(struct shard_state *state, uint64_t log_index, uint64_t index)
{
    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog *backlog = &state->archive.backlogs[signal];
        struct tide_reader records = tide_reader(tide_buf_view(&backlog->records));
        struct record record;
        size_t at = 0;

        while (tide__backlog_next(&records, &record)) {
            tide_store_le64(backlog->records.ptr + at,
                            log_index != 0 ? log_index : record.log_index);
            tide_store_le64(backlog->records.ptr + at + sizeof(uint64_t),
                            index != 0 ? index : record.index);
            at = backlog->records.len - records.rest.len;
        }
        if (log_index != 0 && backlog->gap.log_index != 0)
            backlog->gap.log_index = log_index;
        if (index != 0) {
            backlog->gap.index = index;
            backlog->pushed_index = backlog->pushed_index != 0 ? index + 1 : 0;
        }
    }
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

/* ---- Reading ---- */

void tide__backlog_copy(struct shard_state *state, enum tide_signal_id signal, bool wants_records,
                        struct backlog *out)
{
    const struct backlog *backlog = &state->archive.backlogs[signal];

    pthread_mutex_lock(&state->archive.backlog_lock);
    *out = *backlog;
    out->records = (struct tide_buf){.len = wants_records ? 0 : backlog->records.len};
    if (wants_records)
        tide_buf_slice(&out->records, tide_buf_view(&backlog->records));
    pthread_mutex_unlock(&state->archive.backlog_lock);
}

uint64_t tide__backlog_first_index(struct shard_state *state)
{
    uint64_t index = UINT64_MAX;

    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct tide_reader records =
            tide_reader(tide_buf_view(&state->archive.backlogs[signal].records));
        struct record record;

        if (tide__backlog_next(&records, &record))
            index = tide_min_u64(index, record.index);
    }
    pthread_mutex_unlock(&state->archive.backlog_lock);
    return index;
}

/* ---- Checkpoints ---- */

void tide__backlog_to_message(const struct backlog *copy, Archive__Gap *gap, Archive__Backlog *out)
{
    tide__gap_to_message(copy->gap, gap);
    archive__backlog__init(out);
    out->records = tide_proto_bytes(tide_buf_view(&copy->records));
    out->since_ms = copy->since_ms;
    out->gap = gap;
    out->newest_ms = copy->newest_ms;
    out->pushed_index = copy->pushed_index;
    out->has_client_writes = copy->has_client_writes;
}

enum tide_err tide__backlog_restore(struct shard_state *state, enum tide_signal_id signal,
                                    const Archive__Backlog *message)
{
    struct backlog *backlog = &state->archive.backlogs[signal];
    struct tide_reader records = tide_reader(tide_proto_slice(message->records));
    struct record record;

    backlog->since_ms = message->since_ms;
    backlog->gap = gap_from_message(message->gap);
    backlog->newest_ms = backlog->newest_deferred_ms = message->newest_ms;
    backlog->pushed_index = message->pushed_index;
    backlog->has_client_writes = message->has_client_writes;
    while (tide__backlog_next(&records, &record))
        if (!append_locked(state, signal, &record)) /* No other thread knows the state yet. */
            return TIDE_ERR_NO_MEMORY;
    return tide_get_end(&records);
}

void tide__backlogs_deinit(struct shard_state *state)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        remove_locked(state, signal, state->archive.backlogs[signal].records.len);
    pthread_mutex_destroy(&state->archive.backlog_lock);
}
