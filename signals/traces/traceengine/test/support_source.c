#include "support_source.h"

#include "support_spans.h"

#include "tide/base/assert.h"

#include <stdlib.h>

/* Its memory is not Tidemark's, so that tests of failed allocations see only the engine. */
struct scan {
    const struct fake_traces *fake;
    const struct tide_traces_select *select;
    size_t next;
};

static enum tide_err pass(const struct tide_traces_select *select, struct tide_trace trace,
                          tide_trace_sink sink, void *context)
{
    const unsigned columns = select->hints.columns;
    struct tide_span *spans = calloc(trace.span_count, sizeof(*spans));
    const struct tide_slice none = {0};
    enum tide_err err;

    if (spans == NULL)
        return TIDE_ERR_NO_MEMORY;
    trace.is_truncated = trace.span_count > select->per_trace.spans_max;
    if (trace.is_truncated)
        trace.span_count = select->per_trace.spans_max;
    for (size_t i = 0; i < trace.span_count; i++) {
        spans[i] = trace.spans[i];
        spans[i].attributes = columns & (TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_NAMED)
                                  ? spans[i].attributes
                                  : none;
        spans[i].events = columns & TIDE_SPAN_COLUMN_EVENTS ? spans[i].events : none;
        spans[i].links = columns & TIDE_SPAN_COLUMN_LINKS ? spans[i].links : none;
        spans[i].status_message = columns & TIDE_SPAN_COLUMN_REST ? spans[i].status_message : none;
    }
    trace.spans = spans;
    err = sink(context, &trace);
    free(spans);
    return err;
}

static bool is_selected(const struct tide_traces_select *select, const struct tide_trace *trace)
{
    bool is_found = false;

    for (size_t i = 0; i < trace->span_count; i++)
        is_found |= trace->spans[i].start_ns >= select->start_ns &&
                    trace->spans[i].start_ns < select->end_ns;
    for (size_t k = 0; is_found && k < select->hints.condition_count; k++) {
        is_found = false;
        for (size_t i = 0; i < trace->span_count && !is_found; i++)
            is_found = tide_span_condition_holds(select->hints.conditions[k], &trace->spans[i]);
    }
    return is_found;
}

static enum tide_err next(void *state, struct tide_traces_part *out, struct tide_diag *diag)
{
    struct scan *scan = state;
    const struct tide_trace *first;

    (void)diag;
    if (scan->next >= scan->fake->count)
        return TIDE_END;
    first = &scan->fake->traces[scan->next];
    *out = (struct tide_traces_part){first->spans[0].start_ns, (void *)(uintptr_t)first};
    scan->next += scan->fake->part_size;
    return TIDE_OK;
}

static void scratch_free(void *decoder)
{
    tide_traces_decoder_free(decoder);
}

static bool is_in_range(const struct tide_traces_select *select, struct tide_traces_chunk chunk)
{
    struct tide_traces_table table;

    return tide_traces_table_open(chunk.table, &table) && table.min_ns >= select->start_ns &&
           table.max_ns < select->end_ns;
}

static enum tide_err read_chunk(const struct scan *scan, size_t first, void **decoder,
                                tide_trace_sink sink, void *context)
{
    const struct fake_traces *fake = scan->fake;
    const struct tide_traces_hints *hints = &scan->select->hints;
    const size_t count =
        fake->count - first < fake->part_size ? fake->count - first : fake->part_size;
    struct tide_traces_encoder *encoder = tide_traces_encoder_new();
    struct tide_trace traces[64], trace;
    struct tide_traces_chunk chunk;
    struct tide_span_batch batch;
    bool matches[64], is_skipped[64] = {false}, is_batched[64] = {false}, any;
    enum tide_err err;

    *decoder = *decoder != NULL ? *decoder : tide_traces_decoder_new();
    for (size_t i = 0; i < 64; i++)
        traces[i] = fake->traces[i < count ? first + count - 1 - i : first];
    err = fake->storage == FAKE_TYPED_CHUNKS
              ? tide_traces_encode_typed(encoder, traces, count, &chunk)
              : tide_traces_encode(encoder, traces, count, TIDE_FRAME_FAST, &chunk);
    TIDE_ASSERT(err == TIDE_OK);
    err = tide_traces_decoder_open(*decoder, chunk, NULL);
    tide_traces_decoder_set_keys(*decoder, hints->keys, hints->key_count);
    if (err == TIDE_OK && hints->attribute_sink != NULL && is_in_range(scan->select, chunk)) {
        err = tide_traces_decoder_dictionaries(*decoder, hints->dictionaries, hints->attribute_sink,
                                               context, NULL);
        tide_traces_encoder_free(encoder);
        return err;
    }
    for (size_t k = 0; err == TIDE_OK && k < hints->condition_count; k++) {
        err = tide_traces_decoder_match(*decoder, hints->conditions[k], true, matches, &any, NULL);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            is_skipped[i] |= !matches[i];
    }
    /* As in a block, some traces come by themselves. */
    for (size_t i = 0; i < count; i++)
        is_batched[i] = !is_skipped[i] && hints->batch_sink != NULL && i % 8 != 7;
    for (size_t i = count; err == TIDE_OK && i-- > 0;)
        if (!is_skipped[i] && !is_batched[i] &&
            (err = tide_traces_decoder_trace(*decoder, i, hints->columns, &trace, NULL)) == TIDE_OK)
            err = sink(context, &trace);
    if (err == TIDE_OK && hints->batch_sink != NULL &&
        (err = tide_traces_decoder_batch(*decoder, hints, is_batched, &batch, NULL)) == TIDE_OK)
        err = hints->batch_sink(context, &batch);
    tide_traces_encoder_free(encoder);
    return err;
}

static enum tide_err read_part(void *state, struct tide_traces_part *part, void **scratch,
                               tide_trace_sink sink, void *context, struct tide_diag *diag)
{
    const struct scan *scan = state;
    const struct fake_traces *fake = scan->fake;
    const size_t first = (size_t)((const struct tide_trace *)part->state - fake->traces);
    enum tide_err err = TIDE_OK;

    (void)diag;
    if (sink != NULL && fake->storage >= FAKE_PLAIN_CHUNKS)
        return read_chunk(scan, first, scratch, sink, context);
    for (size_t i = first + fake->part_size; sink != NULL && err == TIDE_OK && i-- > first;)
        if (i < fake->count && fake->storage == FAKE_UNHINTED)
            err = sink(context, &fake->traces[i]);
        else if (i < fake->count && is_selected(scan->select, &fake->traces[i]))
            err = pass(scan->select, fake->traces[i], sink, context);
    return err;
}

static enum tide_err open_scan(void *context, const struct tide_traces_select *select,
                               struct tide_traces_scan *out, struct tide_diag *diag)
{
    struct scan *scan = malloc(sizeof(*scan));

    (void)diag;
    if (scan == NULL)
        return TIDE_ERR_NO_MEMORY;
    *scan = (struct scan){context, select, 0};
    *out = (struct tide_traces_scan){scan, next, read_part, scratch_free, free};
    return TIDE_OK;
}

static enum tide_err lookup(void *context, const struct tide_traces_select *select,
                            struct tide_trace_id id, tide_trace_sink sink, void *sink_context,
                            struct tide_diag *diag)
{
    const struct fake_traces *fake = context;

    (void)diag;
    for (size_t i = 0; i < fake->count; i++)
        if (tide_trace_id_eq(fake->traces[i].id, id))
            return pass(select, fake->traces[i], sink, sink_context);
    return TIDE_OK;
}

static enum tide_err operations(void *context, const struct tide_traces_select *select,
                                struct tide_slice service, tide_span_operation_sink sink,
                                void *sink_context, struct tide_diag *diag)
{
    const struct fake_traces *fake = context;
    enum tide_err err = TIDE_OK;

    (void)select;
    (void)diag;
    for (const struct tide_trace *trace = fake->traces; trace < fake->traces + fake->count; trace++)
        for (const struct tide_span *span = trace->spans;
             err == TIDE_OK && span < trace->spans + trace->span_count; span++)
            if (service.len == 0 || tide_slice_eq(service, span->resource->service))
                err = sink(sink_context, &(struct tide_span_operation){span->resource->service,
                                                                       span->name, span->kind});
    return err;
}

static uint32_t key_of(void *context, struct tide_trace_id id)
{
    (void)context;
    return tide_trace_id_key(id, 0);
}

void fake_init(struct fake_traces *fake, const struct tide_trace *traces, size_t count,
               size_t part_size)
{
    *fake = (struct fake_traces){
        {fake, open_scan, lookup, operations, key_of}, traces, count, part_size, FAKE_HINTED};
}
