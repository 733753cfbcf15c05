/* Flushes, splits and replays. Each encodes a push again if only some of its spans stay. */
#include "traceingest_private.h"

#include "tide/base/mem.h"
#include "tide/traceblock/block_ops.h"

struct filter {
    uint64_t identity_seed;
    struct tide_key_range keys;
    struct tide_span_deletion *tombstones;
    size_t tombstone_count;
    /* These are created when they are first needed. */
    struct tide_traces_decoder *decoder;
    struct tide_traces_builder *builder;
    struct tide_traces_encoder *encoder;
};

static void filter_deinit(struct filter *filter)
{
    tide_traces_decoder_free(filter->decoder);
    tide_traces_builder_free(filter->builder);
    tide_traces_encoder_free(filter->encoder);
}

struct tide_span_deletion tide__deletion_of(const struct tide_push_record *record)
{
    return (struct tide_span_deletion){tide_span_ms(record->min_ns),
                                       record->max_ns < 0 ? -1 : tide_span_ms(record->max_ns),
                                       record->item_ids};
}

/* Returns whether a tombstone may delete spans of a push. */
static bool has_deleted(const struct filter *filter, const struct tide_push_record *record)
{
    struct tide_traces_table table = tide__push_of(record).table;
    struct tide_trace_fragment fragment;

    while (filter->tombstone_count > 0 && tide_traces_table_next(&table, &fragment)) {
        const uint32_t key = tide_trace_id_key(fragment.id, filter->identity_seed);

        for (size_t i = 0; i < filter->tombstone_count; i++)
            if (tide_span_deletion_overlaps(&filter->tombstones[i], key, fragment.min_ns,
                                            fragment.max_ns))
                return true;
    }
    return false;
}

static bool is_deleted(const struct filter *filter, uint32_t key, struct tide_trace_id id,
                       const struct tide_span *span)
{
    for (size_t i = 0; i < filter->tombstone_count; i++)
        if (tide_span_deletion_has(&filter->tombstones[i], key, id, span))
            return true;
    return false;
}

static enum tide_err add_kept(const struct filter *filter, const struct tide_trace *trace)
{
    const uint32_t key = tide_trace_id_key(trace->id, filter->identity_seed);
    enum tide_err err = TIDE_OK;

    if (key < filter->keys.first || key > filter->keys.last)
        return TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < trace->span_count; i++)
        if (!is_deleted(filter, key, trace->id, &trace->spans[i]))
            err = tide_traces_builder_add(filter->builder, trace->id, &trace->spans[i]);
    return err;
}

/* Implements tide_push_cut_fn. */
static enum tide_err filter_push(void *context, struct tide_slice bytes, struct tide_buf *out)
{
    struct filter *filter = context;
    struct tide_traces_push push;
    enum tide_err err = tide_traces_push_read(bytes, &push, NULL);

    if (filter->decoder == NULL) {
        filter->decoder = tide_traces_decoder_new();
        filter->builder = tide_traces_builder_new();
        filter->encoder = tide_traces_encoder_new();
    }
    if (filter->decoder == NULL || filter->builder == NULL || filter->encoder == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide_traces_decoder_open(filter->decoder, push.chunk, NULL);
    for (size_t i = 0; err == TIDE_OK && i < push.table.fragment_count; i++) {
        struct tide_trace trace;

        err = tide_traces_decoder_trace(filter->decoder, i, TIDE_SPAN_COLUMNS_ALL, &trace, NULL);
        if (err == TIDE_OK)
            err = add_kept(filter, &trace);
    }
    if (err != TIDE_OK || tide_traces_builder_bytes(filter->builder) == 0)
        return err;
    return tide_traces_push_encode(push.tenant, push.clock_ms, filter->identity_seed,
                                   push.span_metrics, filter->builder, filter->encoder, out);
}

enum tide_err tide__trace_head_split(void *context, uint32_t key, bool upper)
{
    struct trace_head *whole = context;
    struct tide_push_head *head = &whole->pushes;
    struct filter filter = {
        .identity_seed = tide_ingester_identity_seed(((struct traces *)head->heads)->ingester),
        .keys = {upper ? key : 0, upper ? UINT32_MAX : key - 1}};
    const enum tide_err err = tide_push_head_split(head, key, upper, filter_push, &filter);

    filter_deinit(&filter);
    tide_span_metrics_split(whole->span_metrics, filter.identity_seed, key, upper);
    return err;
}

enum tide_err tide__traces_import_record(void *context, struct tide_record_import *request)
{
    const struct traces *traces = context;
    struct filter filter = {.identity_seed = tide_ingester_identity_seed(traces->ingester),
                            .keys = request->keys,
                            .tombstones =
                                tide_arena_new_array(request->arena, request->tombstone_count + 1,
                                                     sizeof(struct tide_span_deletion)),
                            .tombstone_count = request->tombstone_count};
    enum tide_err err;

    if (filter.tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < request->tombstone_count; i++) {
        const struct tide_tombstone *t = request->tombstones[i];

        filter.tombstones[i] = (struct tide_span_deletion){t->min_ms, t->max_ms, t->item_ids};
    }
    err = tide_push_heads_import_record(&traces->heads, request, filter_push, &filter);
    filter_deinit(&filter);
    return err;
}

/* Gets the chunk of a push without its deleted spans, in arena if it has any. It is empty if no
 * span is left. */
static enum tide_err chunk_of(struct filter *filter, const struct tide_push_record *record,
                              struct tide_arena *arena, struct tide_traces_chunk *out)
{
    struct tide_traces_push push = {.clock_ms = 0};
    struct tide_buf bytes = {0};
    enum tide_err err;

    if (!has_deleted(filter, record)) {
        *out = tide__push_of(record).chunk;
        return TIDE_OK;
    }
    err = filter_push(filter, tide_push_record_bytes(record), &bytes);
    if (err == TIDE_OK && bytes.len > 0) {
        const struct tide_slice copy = tide_arena_copy(arena, tide_buf_view(&bytes));

        err = copy.ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_traces_push_read(copy, &push, NULL);
    }
    tide_buf_deinit(&bytes);
    *out = push.chunk;
    return err;
}

/* Implements tide_push_write_fn. It goes from the newest record to the oldest, because a tombstone
 * applies to the pushes before it. */
static enum tide_err write_blocks(const struct tide_push_head *head,
                                  const struct tide_push_snapshot *sealed,
                                  const struct tide_flush *flush, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_traces_chunk *chunks = tide_mem_array(sealed->count, sizeof(*chunks));
    struct filter filter = {
        .identity_seed =
            tide_ingester_identity_seed(((const struct traces *)head->heads)->ingester),
        .keys = TIDE_KEYS_ALL,
        .tombstones = tide_mem_array(sealed->count, sizeof(struct tide_span_deletion))};
    size_t first = sealed->count;
    enum tide_err err =
        arena == NULL || chunks == NULL || filter.tombstones == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = sealed->count; err == TIDE_OK && i > 0; i--) {
        const struct tide_push_record *record = sealed->records[i - 1];

        if (atomic_load_explicit(flush->stop, memory_order_relaxed))
            err = TIDE_ERR_CANCELED;
        else if (record->kind == TIDE_RECORD_TOMBSTONE)
            filter.tombstones[filter.tombstone_count++] = tide__deletion_of(record);
        else if ((err = chunk_of(&filter, record, arena, &chunks[first - 1])) == TIDE_OK)
            first -= chunks[first - 1].table.len > 0;
    }
    filter_deinit(&filter);
    if (err == TIDE_OK && first < sealed->count)
        err = tide_traces_flush(head->tenant, chunks + first, sealed->count - first, flush, diag);
    tide_mem_free(filter.tombstones);
    tide_mem_free(chunks);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__trace_head_flush(void *head, const struct tide_flush *flush,
                                     struct tide_diag *diag)
{
    return tide_push_head_flush(head, flush, write_blocks, diag);
}
