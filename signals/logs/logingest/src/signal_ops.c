/* The table of the logs signal, and its operations on pushes, deletions and flushes. */
#include "logingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/logsource/block_ops.h"
#include "tide/signal/owners.h"

#define PARTITION_MS INT64_C(1800000)

static bool read_header(struct tide_slice bytes, struct tide_push_header *out)
{
    struct tide_logs_push push;

    if (tide_logs_push_read(bytes, &push, NULL) != TIDE_OK)
        return false;
    *out = (struct tide_push_header){.tenant = push.tenant,
                                     .keys = push.keys,
                                     .clock_ms = push.clock_ms,
                                     .items = push.count,
                                     .min_ns = push.min_ns,
                                     .max_ns = push.max_ns,
                                     .raw_bytes = push.bytes};
    return true;
}

static const struct tide_record_format push_format = {TIDE_SIGNAL_LOGS, read_header};

/* ---- The state for an ingester ---- */

static void logs_close(void *context)
{
    struct logs *logs = context;

    tide_open_blocks_free(logs->blocks);
    tide_logs_decoder_free(logs->decoder);
    pthread_mutex_destroy(&logs->decoder_lock);
    TIDE_ASSERT_SLOW(logs->flushed.count == 0); /* The records have gone with their heads. */
    tide_mem_free(logs->flushed.records);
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
    logs->heads.format = &push_format;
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
          &logs->heads.bytes);
    print(out, "tide_logs_head_lines", "gauge", "Log lines in the heads.", &logs->heads.items);
    print(out, "tide_logs_flushed_lines_total", "counter",
          "Log lines that left the heads in flushes. Each replica counts its own.",
          &logs->heads.flushed_items);
}

/* ---- Pushes ---- */

static uint8_t push_kind_last(void)
{
    return TIDE_LOGS_PUSH_KIND;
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

/* ---- Heads ---- */

static enum tide_err head_new(const struct tide_head_spec *spec, void **out)
{
    struct tide_push_head *head = tide_mem_alloc(sizeof(*head));

    if (head == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_push_head_init(head, spec);
    *out = head;
    return TIDE_OK;
}

static void head_free(void *head)
{
    tide__flushed_forget(head);
    tide_push_head_deinit(head);
    tide_mem_free(head);
}

static enum tide_err checkpoint_read(const struct tide_head_spec *spec, struct tide_reader *reader,
                                     void **out, struct tide_diag *diag)
{
    void *head = NULL;
    enum tide_err err = head_new(spec, &head);

    if (err == TIDE_OK)
        err = tide_push_head_restore(head, reader, diag);
    if (err == TIDE_OK)
        *out = head;
    else if (head != NULL)
        head_free(head);
    return err;
}

static enum tide_err delete_step(void *head, const struct tide_deletion *deletion)
{
    tide__flushed_forget(head); /* A tail must not show deleted lines. */
    return tide_push_head_delete_step(head, deletion);
}

/* ---- Flushes ---- */

static enum tide_err write_blocks(const struct tide_push_head *head,
                                  const struct tide_push_snapshot *sealed,
                                  const struct tide_flush *flush, struct tide_diag *diag)
{
    const struct tide_logs_select all = {
        .tenant = head->tenant, .end_ns = INT64_MAX, .hints = TIDE_LOGS_HINTS_NONE};
    struct tide_logs_view *view = NULL;
    enum tide_err err = tide_logs_view_new(&(struct tide_logs_view_options){.select = &all}, &view);

    if (err == TIDE_OK)
        err = tide__snapshot_fill(sealed, flush->shard, view);
    if (err == TIDE_OK)
        return tide_logs_view_flush(view, flush, diag);
    tide_logs_view_free(view);
    return err;
}

static enum tide_err flush_head(void *head, const struct tide_flush *flush, struct tide_diag *diag)
{
    return tide_push_head_flush(head, flush, write_blocks, diag);
}

static enum tide_err flush_commit(void *head, const struct tide_flush_commit *commit)
{
    tide__flushed_keep(head, tide_push_head_sealed_count(head));
    return tide_push_head_flush_commit(head, commit);
}

/* Returns the value that names the owner of a stream, from its packed labels. */
static struct tide_slice owner_value(const struct tide_owners *owners, struct tide_slice labels)
{
    struct tide_reader pairs = tide_reader(labels);
    struct tide_owner_search search = {.is_final = false};

    for (size_t left = tide_get_count(&pairs, 2); left > 0; left--) {
        const struct tide_slice name = tide_get_bytes(&pairs);

        tide_owner_search_add(&search, owners->rules.label, name, tide_get_bytes(&pairs));
    }
    return search.value;
}

/* Counts the lines of each stream for its owner. Their weight is their size. */
static enum tide_err count_for_owners(struct tide_owners *owners, struct tide_slice bytes)
{
    struct tide_logs_push push;
    struct tide_logs_push_stream stream;
    struct tide_reader streams;
    enum tide_err err = tide_logs_push_read(bytes, &push, NULL);

    if (err != TIDE_OK)
        return err;
    streams = tide_reader(push.streams);
    while (err == TIDE_OK && tide_logs_push_next_stream(&streams, &stream)) {
        struct tide_owner *owner = NULL;

        err = tide_owners_admit(owners, owner_value(owners, stream.labels), &owner);
        if (err == TIDE_OK)
            tide_owner_count(owner, TIDE_SIGNAL_LOGS, stream.count, stream.bytes);
    }
    return err;
}

static enum tide_err apply_push(void *applier, void *head, struct tide_apply *apply)
{
    enum tide_err err = TIDE_OK;

    if (apply->owners != NULL && !tide_push_head_is_retry(applier, head, apply))
        err = count_for_owners(apply->owners, apply->push);
    return err == TIDE_OK ? tide_push_head_apply(applier, head, apply) : err;
}

static const struct tide_lifecycle_ops lifecycle_ops = {
    .open = logs_open,
    .close = logs_close,
    .collect = collect,
    .applier_new = tide_push_head_applier_new,
    .applier_free = tide_mem_free,
};

static const struct tide_push_ops push_ops = {
    .push_kind_last = push_kind_last,
    .peek = peek,
    .check = check,
    .set_clock = tide_logs_push_set_clock,
    .decode = tide_push_head_decode,
    .apply = apply_push,
};

static const struct tide_head_ops head_ops = {
    .head_new = head_new,
    .head_free = head_free,
    .usage = tide_push_head_usage,
    .is_empty = tide_push_head_is_empty,
    .count_before = tide_push_head_count_before,
    .invalidate = tide_push_head_invalidate,
    .digest = tide_push_head_digest,
    .split = tide__log_head_split,
};

static const struct tide_deletion_ops deletion_ops = {
    .truncate = tide_push_head_truncate,
    .delete_step = delete_step,
    .delete_plan = tide_push_head_delete_plan,
    .has_items = tide_push_head_has_items,
};

static const struct tide_checkpoint_ops checkpoint_ops = {
    .freeze = tide_push_head_freeze,
    .frozen_free = tide_push_head_frozen_free,
    .checkpoint_write = tide_push_head_checkpoint_write,
    .checkpoint_read = checkpoint_read,
};

static const struct tide_flush_ops flush_ops = {
    .flush = flush_head,
    .flush_commit = flush_commit,
    .unseal = tide_push_head_unseal,
};

static const struct tide_bulk_ops bulk_ops = {
    .bulk_bytes = tide_push_heads_bulk_bytes,
};

static const struct tide_archive_ops archive_ops = {
    .record = tide_push_head_record,
    .export_record = tide_push_heads_export_record,
    .define = tide_push_heads_define,
    .import_record = tide__logs_import_record,
};

const struct tide_signal tide_logs_signal = {
    .id = TIDE_SIGNAL_LOGS,
    .name = "logs",
    .partition_ms = PARTITION_MS,
    .lifecycle = &lifecycle_ops,
    .pushes = &push_ops,
    .heads = &head_ops,
    .deletions = &deletion_ops,
    .checkpoints = &checkpoint_ops,
    .flushes = &flush_ops,
    .blocks = &tide_logs_block_ops,
    .bulk = &bulk_ops,
    .archive = &archive_ops,
};
