/* The table of the traces signal. Most of its operations are those of a head of pushes. */
#include "traceingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/traceblock/block_ops.h"

#include <stdio.h>

#define PARTITION_MS INT64_C(1800000)
/* The index of trace ids gets this part of the memory that the heads may have. */
#define INDEX_MEMORY_DIVISOR 4u
/* They take 40 to 90 MB. With fewer, a long scan reads the ids of unindexed blocks more often. */
#define SCAN_IDS_MAX 2000000u

static bool read_header(struct tide_slice bytes, struct tide_push_header *out)
{
    struct tide_traces_push push;

    if (tide_traces_push_read(bytes, &push, NULL) != TIDE_OK)
        return false;
    *out = (struct tide_push_header){.tenant = push.tenant,
                                     .keys = push.keys,
                                     .clock_ms = push.clock_ms,
                                     .items = push.table.span_count,
                                     .min_ns = push.table.min_ns,
                                     .max_ns = push.table.max_ns,
                                     .raw_bytes = push.table.bytes,
                                     .index_bytes = (uint64_t)push.table.fragment_count *
                                                        HEAD_INDEX_FRAGMENT_BYTES +
                                                    bytes.len / HEAD_INDEX_FILTER_DIVISOR};
    return true;
}

static const struct tide_record_format push_format = {TIDE_SIGNAL_TRACES, read_header};

struct tide_traces_push tide__push_of(const struct tide_push_record *record)
{
    struct tide_traces_push push;
    const enum tide_err err = tide_traces_push_read(tide_push_record_bytes(record), &push, NULL);

    TIDE_ASSERT(err == TIDE_OK);
    return push;
}

/* ---- The state for an ingester ---- */

static void traces_close(void *context)
{
    struct traces *traces = context;

    tide_traces_index_free(traces->index);
    tide_open_blocks_free(traces->blocks);
    tide_traces_decoder_free(traces->decoder);
    pthread_mutex_destroy(&traces->decoder_lock);
    tide_mem_free(traces);
}

static enum tide_err traces_open(struct tide_ingester *ingester,
                                 const struct tide_ingester_options *options, void **context)
{
    const struct tide_bulk_options *share = &options->bulk[TIDE_SIGNAL_TRACES];
    struct traces *traces = tide_mem_new(sizeof(*traces));
    char dir[4200];
    enum tide_err err;

    if (traces == NULL)
        return TIDE_ERR_NO_MEMORY;
    traces->heads.format = &push_format;
    traces->ingester = ingester;
    traces->scan_ids_max = SCAN_IDS_MAX;
    pthread_mutex_init(&traces->decoder_lock, NULL);
    atomic_init(&traces->ready.ingester, ingester);
    traces->source = tide_traces_ingester_source_when_ready(&traces->ready);
    traces->decoder = tide_traces_decoder_new();
    err = traces->decoder == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    if (err == TIDE_OK && options->objects != NULL)
        err = tide_open_blocks_new(&tide_traces_block_format, options->objects,
                                   share->cache_bytes_max, &traces->blocks);
    snprintf(dir, sizeof(dir), "%s/trace-index", options->data_dir);
    if (err == TIDE_OK)
        err = tide_traces_index_new(dir, traces->blocks,
                                    share->memory_bytes_max / INDEX_MEMORY_DIVISOR, &traces->index);
    if (err == TIDE_OK && options->objects != NULL)
        err = tide_ingester_add_worker(ingester, tide__indexer_turn, traces, &traces->indexer);
    if (err == TIDE_OK)
        *context = traces;
    else
        traces_close(traces);
    return err;
}

static void add_span_metrics_bytes(void *sum, void *head)
{
    *(uint64_t *)sum += tide_span_metrics_bytes(((struct trace_head *)head)->span_metrics);
}

static uint64_t span_metrics_bytes(struct traces *traces)
{
    uint64_t sum = 0;

    tide_ingester_each_head(traces->ingester, TIDE_SIGNAL_TRACES, add_span_metrics_bytes, &sum);
    return sum;
}

static void collect(void *context, struct tide_buf *out)
{
    struct traces *traces = context;
    const struct tide_traces_index_usage index = tide_traces_index_usage(traces->index);
    const struct {
        const char *name, *type, *help;
        uint64_t value;
    } metrics[] = {
        {"tide_traces_head_bytes", "gauge",
         "Memory of the heads of traces, as it counts towards traces.head_memory_limit.",
         traces->heads.bytes},
        {"tide_traces_head_spans", "gauge", "Spans in the heads.", traces->heads.items},
        {"tide_traces_flushed_spans_total", "counter",
         "Spans that left the heads in flushes. Each replica counts its own.",
         traces->heads.flushed_items},
        {"tide_traces_index_blocks", "gauge", "Blocks in the index of trace ids.", index.blocks},
        {"tide_traces_index_disk_bytes", "gauge", "Size of the files of the index of trace ids.",
         index.disk_bytes},
        {"tide_traces_index_memory_bytes", "gauge",
         "Memory of the write buffers and the cache of the index of trace ids.",
         index.memory_bytes},
        {"tide_span_metrics_memory_bytes", "gauge",
         "Memory of the remembered spans and the counts of span metrics.",
         span_metrics_bytes(traces)},
    };

    for (size_t i = 0; i < sizeof(metrics) / sizeof(metrics[0]); i++) {
        tide_metrics_family(out, metrics[i].name, metrics[i].type, metrics[i].help);
        tide_metrics_sample(out, metrics[i].name, "", (double)metrics[i].value);
    }
}

/* ---- Pushes ---- */

static uint8_t push_kind_last(void)
{
    static_assert(TIDE_SPAN_COMMAND_KIND_EXTENDED > TIDE_TRACES_PUSH_KIND_EXTENDED,
                  "return the newer one");
    return TIDE_SPAN_COMMAND_KIND_EXTENDED;
}

static bool peek(struct tide_slice push, struct tide_slice *tenant, bool *has_new_series)
{
    *has_new_series = false;
    return tide_span_command_is(push) ? tide_span_command_peek(push, tenant)
                                      : tide_traces_push_peek(push, tenant);
}

/* Uses the buffers of the last check, unless another thread has them. */
static enum tide_err check(void *context, struct tide_slice push, struct tide_push_summary *out,
                           struct tide_diag *diag)
{
    struct traces *traces = context;
    const uint64_t seed = tide_ingester_identity_seed(traces->ingester);
    enum tide_err err;

    if (tide_span_command_is(push))
        return tide_span_command_check(push, seed, out) == TIDE_OK
                   ? TIDE_OK
                   : tide_diag_err(diag, TIDE_ERR_CORRUPT, "a command of span metrics is invalid");
    if (pthread_mutex_trylock(&traces->decoder_lock) != 0)
        return tide_traces_push_check(NULL, push, seed, out, diag);
    err = tide_traces_push_check(traces->decoder, push, seed, out, diag);
    pthread_mutex_unlock(&traces->decoder_lock);
    return err;
}

static enum tide_err set_clock(struct tide_buf *push, int64_t clock_ms)
{
    return tide_span_command_is(tide_buf_view(push)) ? tide_span_command_set_clock(push, clock_ms)
                                                     : tide_traces_push_set_clock(push, clock_ms);
}

/* ---- Heads ---- */

static enum tide_err head_new(const struct tide_head_spec *spec, void **out)
{
    struct trace_head *head = tide_mem_new(sizeof(*head));

    if (head == NULL || (head->span_metrics = tide_span_metrics_new(spec->tenant)) == NULL) {
        tide_mem_free(head);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_push_head_init(&head->pushes, spec);
    *out = head;
    return TIDE_OK;
}

static void head_free(void *context)
{
    struct trace_head *head = context;

    tide__head_index_drop(head);
    tide_span_metrics_free(head->span_metrics);
    tide_push_head_deinit(&head->pushes);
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
        err = tide_span_metrics_read(((struct trace_head *)head)->span_metrics,
                                     tide_get_bytes(reader));
    if (err == TIDE_OK)
        *out = head;
    else if (head != NULL)
        head_free(head);
    return err;
}

/* No results are cached, but the tenant's blocks may have changed. */
static void invalidate(void *head, int64_t min_ms, int64_t max_ms)
{
    (void)min_ms;
    (void)max_ms;
    tide_worker_wake(((struct traces *)((struct tide_push_head *)head)->heads)->indexer);
}

static enum tide_err truncate_before(void *context, int64_t before_ms)
{
    struct trace_head *head = context;
    const uint64_t generation = head->pushes.generation;
    const enum tide_err err = tide_push_head_truncate(head, before_ms);

    if (head->pushes.generation != generation)
        tide__head_index_drop(head);
    return err;
}

static enum tide_err flush_commit(void *head, const struct tide_flush_commit *commit)
{
    const enum tide_err err = tide_push_head_flush_commit(head, commit);

    tide__head_index_drop(head);
    return err;
}

/* Span metrics are archived as samples, so their commands need no record. */
static void record(void *applier, const struct tide_apply *apply, struct tide_buf *out)
{
    if (!tide_span_command_is(apply->push))
        tide_push_head_record(applier, apply, out);
}

static const struct tide_lifecycle_ops lifecycle_ops = {
    .open = traces_open,
    .close = traces_close,
    .collect = collect,
    .applier_new = tide__trace_applier_new,
    .applier_free = tide__trace_applier_free,
};

static const struct tide_push_ops push_ops = {
    .push_kind_last = push_kind_last,
    .peek = peek,
    .check = check,
    .set_clock = set_clock,
    .decode = tide__trace_decode,
    .apply = tide__trace_apply,
};

static const struct tide_head_ops head_ops = {
    .head_new = head_new,
    .head_free = head_free,
    .usage = tide_push_head_usage,
    .is_empty = tide__trace_head_is_empty,
    .count_before = tide_push_head_count_before,
    .invalidate = invalidate,
    .digest = tide__trace_head_digest,
    .split = tide__trace_head_split,
};

static const struct tide_deletion_ops deletion_ops = {
    .truncate = truncate_before,
    .delete_step = tide_push_head_delete_step,
    .delete_plan = tide_push_head_delete_plan,
    .has_items = tide_push_head_has_items,
};

static const struct tide_checkpoint_ops checkpoint_ops = {
    .freeze = tide__trace_head_freeze,
    .frozen_free = tide__trace_head_frozen_free,
    .checkpoint_write = tide__trace_head_checkpoint_write,
    .checkpoint_read = checkpoint_read,
};

static const struct tide_flush_ops flush_ops = {
    .flush = tide__trace_head_flush,
    .flush_commit = flush_commit,
    .unseal = tide_push_head_unseal,
};

static const struct tide_bulk_ops bulk_ops = {
    .bulk_bytes = tide_push_heads_bulk_bytes,
};

static const struct tide_expiry_ops expiry_ops = {
    .expire = tide__trace_head_expire,
};

static void restart_totals(void *head, int64_t counted_before_ms)
{
    tide_span_metrics_restart(((struct trace_head *)head)->span_metrics, counted_before_ms);
}

static const struct tide_total_ops total_ops = {.is_command = tide_span_command_is,
                                                .restart = restart_totals};

static const struct tide_archive_ops archive_ops = {
    .record = record,
    .export_record = tide_push_heads_export_record,
    .define = tide_push_heads_define,
    .import_record = tide__traces_import_record,
};

const struct tide_signal tide_traces_signal = {
    .id = TIDE_SIGNAL_TRACES,
    .name = "traces",
    .partition_ms = PARTITION_MS,
    .lifecycle = &lifecycle_ops,
    .pushes = &push_ops,
    .heads = &head_ops,
    .deletions = &deletion_ops,
    .checkpoints = &checkpoint_ops,
    .flushes = &flush_ops,
    .blocks = &tide_traces_block_ops,
    .bulk = &bulk_ops,
    .expiry = &expiry_ops,
    .totals = &total_ops,
    .archive = &archive_ops,
};
