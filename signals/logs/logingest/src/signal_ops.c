/* The table of the logs signal, and its operations on pushes, deletions and flushes. */
#include "logingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/logsource/block_ops.h"

#define PARTITION_MS INT64_C(1800000)
/* A flush of more than this takes much memory, so only one runs at a time in a shard. */
#define LARGE_FLUSH_BYTES ((size_t)128 << 10)
/* A sequence is at least the push's clock, shifted by this many bits. So sequences also rise past
 * those in restored blocks. Clocks after the year 2107 count as that time. */
#define SEQUENCE_SHIFT 10
#define CLOCK_MS_MAX ((INT64_C(1) << 42) - (INT64_C(1) << 36))
/* A push that is applied later than this after it was sent is being replayed. */
#define REPLAY_MS 60000
/* Most deletions that wait in a head for its flush. Each query reads them. */
#define TOMBSTONES_MAX 2500u

/* ---- The state for an ingester ---- */

static void logs_close(void *context)
{
    struct logs *logs = context;

    tide_open_blocks_free(logs->blocks);
    tide_logs_decoder_free(logs->decoder);
    pthread_mutex_destroy(&logs->decoder_lock);
    tide_mem_free(logs->flushed.records); /* They have gone with their heads. */
    pthread_mutex_destroy(&logs->flushed.lock);
    tide_mem_free(logs);
}

static enum tide_err logs_open(struct tide_ingester *ingester,
                               const struct tide_ingester_options *options, void **context)
{
    struct logs *logs = tide_mem_new(sizeof(*logs));
    enum tide_err err;

    if (logs == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&logs->decoder_lock, NULL);
    pthread_mutex_init(&logs->flushed.lock, NULL);
    atomic_init(&logs->ready.ingester, ingester);
    logs->source = tide_logs_ingester_source_when_ready(&logs->ready);
    logs->decoder = tide_logs_decoder_new();
    err = logs->decoder == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    if (err == TIDE_OK && options->objects != NULL)
        err = tide_open_blocks_new(&tide_logs_block_format, options->objects,
                                   options->bulk[TIDE_SIGNAL_LOGS].cache_bytes_max, &logs->blocks);
    if (err == TIDE_OK)
        *context = logs;
    else
        logs_close(logs);
    return err;
}

static void print(struct tide_buf *out, const char *name, const char *type, const char *help,
                  _Atomic uint64_t *value)
{
    tide_metrics_family(out, name, type, help);
    tide_metrics_sample(out, name, "", (double)atomic_load_explicit(value, memory_order_relaxed));
}

static void collect(void *context, struct tide_buf *out)
{
    struct logs *logs = context;

    print(out, "tide_logs_head_bytes", "gauge",
          "Memory of the heads of logs, as it counts towards logs.head_memory_limit.",
          &logs->head_bytes);
    print(out, "tide_logs_head_lines", "gauge", "Log lines in the heads.", &logs->head_lines);
    print(out, "tide_logs_applied_lines_total", "counter",
          "Log lines applied from the Raft log. Each replica counts its own.",
          &logs->applied_lines);
    print(out, "tide_logs_flushed_lines_total", "counter",
          "Log lines that left the heads in flushes. Each replica counts its own.",
          &logs->flushed_lines);
}

static uint64_t bulk_bytes(void *context)
{
    return atomic_load_explicit(&((struct logs *)context)->head_bytes, memory_order_relaxed);
}

/* ---- Pushes ---- */

static uint8_t push_version(void)
{
    return TIDE_LOGS_PUSH_VERSION;
}

static bool peek(struct tide_slice push, struct tide_slice *tenant, bool *has_new_series)
{
    *has_new_series = false;
    return tide_logs_push_peek(push, tenant);
}

/* Uses the buffers of the last check, unless another thread has them. */
static enum tide_err check(void *context, struct tide_slice push, struct tide_push_summary *out,
                           struct tide_diag *diag)
{
    struct logs *logs = context;
    enum tide_err err;

    if (pthread_mutex_trylock(&logs->decoder_lock) != 0)
        return tide_logs_push_check(NULL, push, out, diag);
    err = tide_logs_push_check(logs->decoder, push, out, diag);
    pthread_mutex_unlock(&logs->decoder_lock);
    return err;
}

struct applier {
    struct tide_shard *shard;
    struct tide_logs_push push; /* From `decode`. */
};

static enum tide_err applier_new(void *context, struct tide_shard *shard, void **out)
{
    struct applier *applier = tide_mem_new(sizeof(*applier));

    (void)context;
    if (applier == NULL)
        return TIDE_ERR_NO_MEMORY;
    applier->shard = shard;
    *out = applier;
    return TIDE_OK;
}

static enum tide_err decode(void *context, struct tide_apply *apply)
{
    struct applier *applier = context;

    if (tide_logs_push_read(apply->push, &applier->push, NULL) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    apply->tenant = applier->push.tenant;
    return TIDE_OK;
}

static enum tide_err apply_push(void *context, void *to, struct tide_apply *apply)
{
    const struct applier *applier = context;
    const struct tide_logs_push *push = &applier->push;
    const int64_t clock_ms = push->clock_ms < 0              ? 0
                             : push->clock_ms > CLOCK_MS_MAX ? CLOCK_MS_MAX
                                                             : push->clock_ms;
    const uint64_t by_clock = (uint64_t)clock_ms << SEQUENCE_SHIFT;
    const int64_t now_ms = tide_clock_wall_ms();
    const struct tide_push_bounds bounds =
        tide_shard_bounds(applier->shard, TIDE_SIGNAL_LOGS, push->tenant, clock_ms);
    struct log_head *head = to;
    struct record *record;

    if (push->count == 0)
        return TIDE_OK;
    record = tide__record_of_push(apply->push, push);
    if (record == NULL)
        return TIDE_ERR_NO_MEMORY;
    record->sequence = by_clock > head->last_sequence ? by_clock : head->last_sequence + 1;
    record->received_ms = now_ms < clock_ms + REPLAY_MS ? now_ms : clock_ms + REPLAY_MS;
    atomic_fetch_add_explicit(&head->logs->applied_lines, push->count, memory_order_relaxed);
    return tide__log_head_append(head, record, bounds.sealed_ms != INT64_MIN);
}

/* ---- Heads ---- */

static void usage(void *context, struct tide_head_usage *out)
{
    struct log_head *head = context;

    pthread_mutex_lock(&head->lock);
    *out = (struct tide_head_usage){.items = head->lines, .bytes = head->bytes};
    pthread_mutex_unlock(&head->lock);
}

static bool is_empty(void *head, bool keeps_metadata)
{
    (void)keeps_metadata;
    return ((struct log_head *)head)->count == 0;
}

/* Counts all lines of the pushes that have an earlier one. */
static bool count_before(void *context, int64_t before_ms, bool exact, uint64_t *items)
{
    struct log_head *head = context;

    (void)exact;
    *items = 0;
    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < head->count; i++)
        *items += tide_logs_ms(head->records[i]->min_ns) < before_ms ? head->records[i]->lines : 0;
    pthread_mutex_unlock(&head->lock);
    return *items > 0;
}

/* ---- Retention and deletion ---- */

static bool is_expired(const struct record *record, const void *before_ms)
{
    return record->kind == RECORD_PUSH &&
           tide_logs_ms(record->max_ns) < *(const int64_t *)before_ms;
}

/* A push stays until all its lines have expired. The source hides those that have. */
static enum tide_err truncate_before(void *head, int64_t before_ms)
{
    tide__log_head_drop(head, is_expired, &before_ms);
    return TIDE_OK;
}

/* Keeps the tombstone beside the pushes until their flush. Steps are for all keys. */
static enum tide_err delete_step(void *context, const struct tide_deletion *deletion)
{
    struct log_head *head = context;
    struct record *record;

    tide__flushed_forget(head); /* A tail must not show deleted lines. */
    if (!deletion->items || head->count == 0)
        return TIDE_OK;
    record = tide__record_of_tombstone(deletion->tombstone);
    if (record == NULL)
        return TIDE_ERR_NO_MEMORY;
    record->sequence = head->last_sequence + 1;
    /* A flush that has begun may miss it. The catalog has a tombstone for the blocks of that. */
    return tide__log_head_append(head, record, false);
}

static enum tide_err delete_plan(void *context, const struct tide_tombstone *tombstone,
                                 const struct tide_deletion_sink *sink)
{
    struct log_head *head = context;
    bool is_full;

    pthread_mutex_lock(&head->lock);
    is_full = head->tombstone_count >= TOMBSTONES_MAX;
    pthread_mutex_unlock(&head->lock);
    if (is_full)
        return TIDE_ERR_LIMIT;
    /* With regular expressions, the last step leaves heads out. Here they cost the applier nothing.
     */
    if (!tide_tombstone_has_regex(tombstone))
        return TIDE_OK;
    return sink->step(
        sink->context,
        &(struct tide_deletion){.tombstone = tombstone, .items = true, .keys = TIDE_KEYS_ALL});
}

/* ---- Flushes ---- */

static bool is_sealed(const struct record *record, const void *deferred_sequence)
{
    const uint64_t end = *(const uint64_t *)deferred_sequence;

    return end == 0 || record->sequence < end;
}

static enum tide_err flush_head(void *context, const struct tide_flush *flush,
                                struct tide_diag *diag)
{
    struct log_head *head = context;
    const struct tide_logs_select all = {
        .tenant = head->tenant, .end_ns = INT64_MAX, .hints = TIDE_LOGS_HINTS_NONE};
    struct tide_logs_view *view = NULL;
    struct snapshot snapshot;
    size_t sealed = 0;
    uint64_t bytes = 0;
    enum tide_err err = tide__snapshot_take(head, NULL, &snapshot);

    TIDE_ASSERT(flush->cut_ms == INT64_MAX); /* The heads of a bulk signal are flushed whole. */
    while (sealed < snapshot.count &&
           is_sealed(snapshot.records[sealed], &snapshot.deferred_sequence))
        bytes += snapshot.records[sealed++]->weight;
    if (bytes >= LARGE_FLUSH_BYTES)
        pthread_mutex_lock(flush->large);
    if (sealed > 0)
        err = tide_logs_view_new(&(struct tide_logs_view_options){.select = &all}, &view);
    if (view != NULL)
        err = tide__snapshot_fill(&snapshot, sealed, flush->shard, view);
    if (view != NULL && err == TIDE_OK)
        err = tide_logs_view_flush(view, flush, diag);
    else
        tide_logs_view_free(view);
    if (bytes >= LARGE_FLUSH_BYTES)
        pthread_mutex_unlock(flush->large);
    tide__snapshot_deinit(&snapshot);
    return err;
}

static enum tide_err flush_commit(void *context, const struct tide_flush_commit *commit)
{
    struct log_head *head = context;
    const uint64_t lines = head->lines;
    size_t sealed = 0;

    (void)commit;
    while (sealed < head->count && is_sealed(head->records[sealed], &head->deferred_sequence))
        sealed++;
    tide__flushed_keep(head, sealed);
    tide__log_head_drop(head, is_sealed, &head->deferred_sequence);
    atomic_fetch_add_explicit(&head->logs->flushed_lines, lines - head->lines,
                              memory_order_relaxed);
    return TIDE_OK;
}

static void unseal(void *context)
{
    struct log_head *head = context;

    pthread_mutex_lock(&head->lock);
    head->deferred_sequence = 0;
    pthread_mutex_unlock(&head->lock);
}

const struct tide_signal tide_logs_signal = {
    .id = TIDE_SIGNAL_LOGS,
    .name = "logs",
    .partition_ms = PARTITION_MS,
    .format_level = TIDE_FORMAT_LOGS,
    .open = logs_open,
    .close = logs_close,
    .collect = collect,
    .bulk_bytes = bulk_bytes,
    .applier_new = applier_new,
    .applier_free = tide_mem_free,
    .push_version = push_version,
    .peek = peek,
    .check = check,
    .set_clock = tide_logs_push_set_clock,
    .decode = decode,
    .apply = apply_push,
    .head_new = tide__log_head_new,
    .head_free = tide__log_head_free,
    .usage = usage,
    .is_empty = is_empty,
    .count_before = count_before,
    .invalidate = tide__log_head_invalidate,
    .digest = tide__log_head_digest,
    .split = tide__log_head_split,
    .truncate = truncate_before,
    .delete_step = delete_step,
    .delete_plan = delete_plan,
    .freeze = tide__log_head_freeze,
    .frozen_free = tide__log_head_frozen_free,
    .checkpoint_write = tide__log_head_checkpoint_write,
    .checkpoint_read = tide__log_head_checkpoint_read,
    .flush = flush_head,
    .flush_commit = flush_commit,
    .unseal = unseal,
    .blocks = &tide_logs_block_ops,
};
