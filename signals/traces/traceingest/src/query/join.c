/* Joins the traces with several fragments. They are read in batches, for each of which a chunk is
 * decoded once. A larger trace is read alone, and is cut while it is read. */
#include "reader_private.h"

#include <stdlib.h>

#include "tide/base/assert.h"

#define BATCH_BYTES ((uint64_t)8 << 20)

static int by_batch_and_place(const void *a, const void *b)
{
    const struct reference *x = a, *y = b;
    const uint64_t x_order = tide__place_order(x->place), y_order = tide__place_order(y->place);

    if (x->batch != y->batch)
        return x->batch < y->batch ? -1 : 1;
    if (x_order != y_order)
        return x_order < y_order ? -1 : 1;
    return (x->fragment > y->fragment) - (x->fragment < y->fragment);
}

/* Leaves only the references of fragments that are to be joined, sorted. */
static void make_batches(struct reader *reader)
{
    uint64_t bytes = 0;
    uint32_t batch = 0;
    size_t kept = 0;

    for (size_t i = 0; i < reader->trace_count; i++) {
        struct planned_trace *trace = &reader->traces[i];

        trace->is_done = trace->is_done || trace->unmet != 0;
        if (trace->is_done)
            continue;
        if (bytes + trace->bytes > BATCH_BYTES) {
            batch++;
            bytes = 0;
        }
        bytes += trace->bytes;
        trace->batch = batch;
    }
    for (size_t i = 0; i < reader->reference_count; i++) {
        struct reference reference = reader->references[i];

        reference.batch = reader->traces[reference.trace].batch;
        if (!reader->traces[reference.trace].is_done && reference.fragment != NO_FRAGMENT)
            reader->references[kept++] = reference;
    }
    reader->reference_count = kept;
    if (kept > 1)
        qsort(reader->references, kept, sizeof(*reader->references), by_batch_and_place);
}

/* Adds the spans that start no later than last_ns to a builder, and counts them. */
static enum tide_err add_spans(struct tide_traces_builder *builder, const struct tide_trace *trace,
                               int64_t last_ns, size_t *added)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0;
         err == TIDE_OK && i < trace->span_count && trace->spans[i].start_ns <= last_ns;
         i++, (*added)++)
        err = tide_traces_builder_add(builder, trace->id, &trace->spans[i]);
    return err;
}

/* ---- Batches ---- */

static enum tide_err fill(struct reader *reader, const struct reference *references, size_t count,
                          unsigned columns, size_t *added)
{
    enum tide_err err = TIDE_OK, of_place = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_trace fragment;

        if (i == 0 ||
            tide__place_order(references[i].place) != tide__place_order(references[i - 1].place))
            of_place = tide__cursor_move(reader, references[i].place);
        if (of_place == TIDE_OK)
            of_place = tide__cursor_spans(reader, references[i].fragment, columns, &fragment);
        err = of_place == TIDE_OK ? add_spans(reader->builder, &fragment, INT64_MAX, added)
                                  : tide__cursor_failure(reader, of_place);
    }
    return err;
}

/* Gets the traces of a batch, and whether some of their spans were duplicates. */
static enum tide_err build(struct reader *reader, const struct reference *references, size_t count,
                           unsigned columns, const struct tide_trace **traces, size_t *trace_count,
                           bool *has_duplicates)
{
    size_t added = 0, distinct = 0;
    enum tide_err err = fill(reader, references, count, columns, &added);

    *trace_count = 0;
    if (err == TIDE_OK && added > 0)
        err = tide_traces_builder_finish(reader->builder, traces, trace_count);
    for (size_t i = 0; i < *trace_count; i++)
        distinct += (*traces)[i].span_count;
    TIDE_ASSERT(distinct <= added); /* The builder has no spans of an earlier batch. */
    *has_duplicates = distinct < added;
    return err;
}

static enum tide_err join_batch(struct reader *reader, const struct reference *references,
                                size_t count)
{
    const unsigned columns = reader->select->hints.columns & ~(unsigned)TIDE_SPAN_COLUMN_CODED;
    const struct tide_trace *traces = NULL;
    size_t trace_count;
    bool has_duplicates;
    enum tide_err err =
        build(reader, references, count, columns, &traces, &trace_count, &has_duplicates);

    /* Spans that look equal may differ in the other columns. */
    if (err == TIDE_OK && has_duplicates && (~columns & TIDE_SPAN_COLUMNS_ALL) != 0) {
        tide_traces_builder_reset(reader->builder);
        err = build(reader, references, count, TIDE_SPAN_COLUMNS_ALL, &traces, &trace_count,
                    &has_duplicates);
    }
    for (size_t i = 0; err == TIDE_OK && i < trace_count; i++)
        if (tide__reader_selects(reader, &traces[i]))
            err = tide__reader_emit(reader, traces[i]);
    tide_traces_builder_reset(reader->builder);
    return err;
}

/* ---- Large traces ---- */

struct large_trace {
    size_t span_count; /* In the builder. */
    int64_t last_ns;   /* Later spans are beyond the limits. */
    int64_t first_ns;  /* The first span so far has this time. Set with is_truncated. */
    bool is_selected, is_truncated;
};

/* Drops the spans beyond the limits, except the first of them, which shows that there are more. */
static enum tide_err shrink(struct reader *reader, struct large_trace *large)
{
    struct tide_traces_builder *full = reader->builder;
    const struct tide_trace *traces;
    struct tide_trace trace;
    size_t count;
    enum tide_err err = tide_traces_builder_finish(full, &traces, &count);

    if (err != TIDE_OK)
        return err;
    trace = traces[0];
    trace.is_truncated = large->is_truncated;
    err = tide__reader_skip_early(reader, &trace);
    if (err != TIDE_OK)
        return err;
    large->is_truncated = trace.is_truncated;
    large->first_ns = trace.spans[0].start_ns;
    /* The first span does not count here, because a smaller one may still replace it. */
    count = trace.span_count == 1
                ? 1
                : 1 + tide__reader_spans_allowed(
                          reader, &(struct tide_trace){.spans = trace.spans + 1,
                                                       .span_count = trace.span_count - 1});
    if (count < trace.span_count) {
        trace.span_count = count + 1;
        large->last_ns = trace.spans[count].start_ns;
    }
    large->span_count = 0;
    err = add_spans(reader->spare, &trace, INT64_MAX, &large->span_count);
    if (err == TIDE_OK)
        err = tide__reader_check(reader);
    tide_traces_builder_reset(full);
    reader->builder = reader->spare;
    reader->spare = full;
    return err;
}

static enum tide_err add_large_fragment(struct reader *reader, const struct reference *reference,
                                        struct large_trace *large)
{
    const struct tide_traces_select *select = reader->select;
    struct tide_trace fragment;
    enum tide_err err;

    if (large->is_truncated && reference->min_ns > large->first_ns &&
        reference->max_ns < select->start_ns)
        return TIDE_OK;
    if (reference->min_ns > large->last_ns &&
        (large->is_selected || reference->max_ns < select->start_ns ||
         reference->min_ns >= select->end_ns))
        return TIDE_OK;
    err = tide__cursor_move(reader, reference->place);
    if (err == TIDE_OK)
        err = tide__cursor_spans(reader, reference->fragment, TIDE_SPAN_COLUMNS_ALL, &fragment);
    if (err != TIDE_OK)
        return tide__cursor_failure(reader, err);
    large->is_selected = large->is_selected || tide__reader_selects(reader, &fragment);
    err = add_spans(reader->builder, &fragment, large->last_ns, &large->span_count);
    /* With half as many again, each span is copied a few times at most. */
    if (err == TIDE_OK &&
        (large->span_count / 3 * 2 > select->per_trace.spans_max ||
         tide_traces_builder_bytes(reader->builder) / 3 * 2 > select->per_trace.bytes_max))
        err = shrink(reader, large);
    return err;
}

static enum tide_err join_large(struct reader *reader, const struct reference *references,
                                size_t count)
{
    struct large_trace large = {.last_ns = INT64_MAX};
    const struct tide_trace *traces;
    size_t trace_count;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(references[0].trace == references[count - 1].trace); /* It has its own batch. */
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = add_large_fragment(reader, &references[i], &large);
    if (err == TIDE_OK && large.is_selected &&
        (err = tide_traces_builder_finish(reader->builder, &traces, &trace_count)) == TIDE_OK) {
        struct tide_trace trace = traces[0];

        trace.is_truncated = large.is_truncated;
        err = tide__reader_emit(reader, trace);
    }
    tide_traces_builder_reset(reader->builder);
    return err;
}

enum tide_err tide__reader_join(struct reader *reader)
{
    const struct reference *references;
    enum tide_err err = TIDE_OK;

    make_batches(reader);
    references = reader->references;
    for (size_t first = 0, end = 0; err == TIDE_OK && first < reader->reference_count;
         first = end) {
        while (end < reader->reference_count && references[end].batch == references[first].batch)
            end++;
        if (reader->traces[references[first].trace].bytes > BATCH_BYTES)
            err = join_large(reader, &references[first], end - first);
        else
            err = join_batch(reader, &references[first], end - first);
    }
    return err;
}
