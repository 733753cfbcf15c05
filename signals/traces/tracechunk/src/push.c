#include "tide/tracechunk/push.h"

#include "tide/signal/push_start.h"

static struct tide_push_format format_of(bool is_extended)
{
    return (struct tide_push_format){
        TIDE_SIGNAL_TRACES, is_extended ? TIDE_TRACES_PUSH_KIND_EXTENDED : TIDE_TRACES_PUSH_KIND};
}

/* Only pushes of format level 6 lack the extended settings of span metrics. */
static bool is_extended(struct tide_slice push)
{
    return push.len > 0 && push.ptr[0] % TIDE_PUSH_KINDS == TIDE_TRACES_PUSH_KIND_EXTENDED;
}

static_assert(TIDE_TRACES_PUSH_BYTES_TARGET + 2 * TIDE_SPAN_BYTES_MAX < TIDE_TRACES_CHUNK_BYTES_MAX,
              "the last span of a push may not fit");

/* The table is valid. */
static struct tide_key_range keys_of(struct tide_slice bytes, uint64_t identity_seed)
{
    struct tide_key_range keys = {UINT32_MAX, 0};
    struct tide_trace_fragment fragment;
    struct tide_traces_table table;

    (void)tide_traces_table_open(bytes, &table);
    while (tide_traces_table_next(&table, &fragment)) {
        const uint32_t key = tide_trace_id_key(fragment.id, identity_seed);

        keys.first = key < keys.first ? key : keys.first;
        keys.last = key > keys.last ? key : keys.last;
    }
    return keys;
}

enum tide_err tide_traces_push_encode(struct tide_slice tenant, int64_t clock_ms,
                                      uint64_t identity_seed,
                                      struct tide_span_metrics_settings span_metrics,
                                      struct tide_traces_builder *builder,
                                      struct tide_traces_encoder *encoder, struct tide_buf *out)
{
    const struct tide_trace *traces;
    struct tide_traces_chunk chunk;
    struct tide_key_range keys;
    size_t count;
    enum tide_err err = tide_traces_builder_finish(builder, &traces, &count);

    if (err == TIDE_OK)
        err = tide_traces_encode(encoder, traces, count, TIDE_FRAME_FAST, &chunk);
    tide_traces_builder_reset(builder);
    if (err != TIDE_OK)
        return err;
    keys = keys_of(chunk.table, identity_seed);
    tide_push_start_write(format_of(true), tenant, clock_ms, out);
    tide_buf_u32(out, keys.first);
    tide_buf_u32(out, keys.last);
    tide_buf_uvarint(out, span_metrics.interval_ms);
    tide_buf_uvarint(out, span_metrics.label_sets_max);
    tide_buf_uvarint(out, span_metrics.spans_remembered);
    tide_buf_uvarint(out, span_metrics.service_label_sets_max);
    tide_buf_byte(out, span_metrics.extrapolates);
    tide_buf_bytes(out, span_metrics.dimensions);
    tide_buf_bytes(out, chunk.table);
    tide_buf_slice(out, chunk.columns);
    return tide_buf_ok(out);
}

bool tide_traces_push_peek(struct tide_slice push, struct tide_slice *tenant)
{
    return tide_push_start_peek(format_of(is_extended(push)), push, tenant);
}

enum tide_err tide_traces_push_set_clock(struct tide_buf *push, int64_t clock_ms)
{
    return tide_push_start_set_clock(format_of(is_extended(tide_buf_view(push))), push, clock_ms);
}

enum tide_err tide_traces_push_read(struct tide_slice push, struct tide_traces_push *out,
                                    struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(push);
    const enum tide_err err =
        tide_push_start_read(format_of(is_extended(push)), &r, &out->tenant, &out->clock_ms, diag);

    if (err != TIDE_OK)
        return err;
    out->keys.first = tide_get_u32(&r);
    out->keys.last = tide_get_u32(&r);
    out->span_metrics = (struct tide_span_metrics_settings){
        .interval_ms = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX)};
    out->span_metrics.label_sets_max = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX);
    out->span_metrics.spans_remembered = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX);
    if (is_extended(push)) {
        out->span_metrics.service_label_sets_max = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX);
        out->span_metrics.extrapolates = tide_get_kind(&r, 1) != 0;
        out->span_metrics.dimensions = tide_get_bytes(&r);
    }
    out->chunk = (struct tide_traces_chunk){.table = tide_get_bytes(&r)};
    out->chunk.columns = r.rest;
    if (!tide_traces_table_open(out->chunk.table, &out->table))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the table of a push of traces is invalid");
    return TIDE_OK;
}

enum tide_err tide_traces_push_check(struct tide_traces_decoder *decoder, struct tide_slice push,
                                     uint64_t identity_seed, struct tide_push_summary *out,
                                     struct tide_diag *diag)
{
    struct tide_traces_decoder *own = NULL;
    struct tide_traces_push header;
    struct tide_key_range keys;
    enum tide_err err = tide_traces_push_read(push, &header, diag);

    if (err != TIDE_OK)
        return err;
    if (decoder == NULL)
        decoder = own = tide_traces_decoder_new();
    err = decoder == NULL ? TIDE_ERR_NO_MEMORY
                          : tide_traces_decoder_open(decoder, header.chunk, diag);
    if (err == TIDE_OK)
        err = tide_traces_decoder_check(decoder, diag);
    tide_traces_decoder_free(own);
    if (err != TIDE_OK)
        return err;
    keys = keys_of(header.chunk.table, identity_seed);
    if (keys.first != header.keys.first || keys.last != header.keys.last)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the keys of a push of traces disagree with its trace ids");
    *out = (struct tide_push_summary){.tenant = header.tenant,
                                      .keys = keys,
                                      .min_ms = tide_span_ms(header.table.min_ns),
                                      .max_ms = tide_span_ms(header.table.max_ns),
                                      .clock_ms = header.clock_ms};
    return TIDE_OK;
}
