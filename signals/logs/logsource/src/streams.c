/* Lists the streams of a view and their labels, from the indexes of blocks and the headers of
 * pushes. */
#include "scan_private.h"

/* The selected runs of a stream in a block. */
struct totals {
    struct tide__time_span span;
    uint64_t runs, entries, bytes;
};

struct listing {
    struct tide__read read;
    struct tide_diag *diag;
    /* Either of the two sinks. */
    tide_logs_stream_sink stream_sink;
    tide_string_sink text_sink;
    struct tide_slice name;
    void *context;
    enum tide_err sink_err; /* TIDE_END if the sink has had enough. */

    /* The current block, or pushes. */
    struct tide__stream_reader streams;
    struct tide_diag why;
    struct totals *totals; /* For the streams from `first` on. */
    uint32_t first, end;
    struct tide_query_memory memory; /* Owns the totals. */
};

static enum tide_err text_emit(struct listing *l, struct tide_slice text)
{
    return l->sink_err = l->text_sink(l->context, text) ? TIDE_OK : TIDE_END;
}

static enum tide_err stream_emit(struct listing *l, struct tide_labels labels,
                                 const struct totals *totals)
{
    const struct tide_logs_stream_stats stats = {
        labels,       totals->span.min_ns, totals->span.max_ns,
        totals->runs, totals->entries,     totals->bytes};
    enum tide_err err = TIDE_OK;

    if (l->stream_sink != NULL)
        return l->sink_err = l->stream_sink(l->context, &stats);
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        if (l->name.len == 0)
            err = text_emit(l, labels.pairs[i].name);
        else if (tide_slice_eq(labels.pairs[i].name, l->name))
            err = text_emit(l, labels.pairs[i].value);
    }
    return err;
}

/* Returns the result of the listing, after a block or a push has ended with err. */
static enum tide_err result_of(struct listing *l, enum tide_err err)
{
    if (l->sink_err == TIDE_OK)
        err = tide__read_failed(&l->read, l->streams.block, err, &l->why, l->diag);
    l->why.text[0] = '\0';
    return err == TIDE_OK ? tide__view_check(l->read.view) : err;
}

/* Emits the runs of a push, or adds those of a block to its totals. */
static enum tide_err runs_list(struct listing *l, const struct tide__chunk *chunk)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < chunk->run_count; i++) {
        const struct tide__run *run = &chunk->runs[i];
        struct tide_labels labels = {NULL, 0};
        struct totals *sum;

        if (chunk->block == NULL) {
            err = tide__stream_reader_get(&l->streams, run, &labels);
            if (err == TIDE_OK)
                err =
                    stream_emit(l, labels, &(struct totals){run->whole, 1, run->count, run->bytes});
            continue;
        }
        sum = &l->totals[run->stream - l->first];
        *sum = (struct totals){sum->runs == 0 ? run->whole : tide__span_join(sum->span, run->whole),
                               sum->runs + 1, sum->entries + run->count, sum->bytes + run->bytes};
    }
    return err;
}

static enum tide_err pushes_list(struct listing *l)
{
    enum tide_err err = TIDE_OK;

    tide__stream_reader_init(&l->streams, &l->read, NULL, l->read.arena, &l->why);
    for (size_t i = 0; err == TIDE_OK && i < l->read.view->push_count; i++) {
        struct tide__chunk *chunk;

        err = tide__chunk_of_push(&l->read, i, &chunk, l->diag);
        if (err == TIDE_OK)
            err = result_of(l, chunk == NULL ? TIDE_OK : runs_list(l, chunk));
        tide__chunk_unref(chunk);
    }
    tide__stream_reader_deinit(&l->streams);
    return err;
}

/* ---- Blocks ---- */

/* Returns whether the runs decide which streams of a block are listed. Otherwise all are that
 * satisfy the matchers. */
static bool runs_decide(const struct tide__read *read, const struct tide__read_block *block)
{
    const struct tide__time_span all = tide__span_of_ms(block->entry->min_ms, block->entry->max_ms);

    return block->span.min_ns > all.min_ns || block->span.max_ns < all.max_ns ||
           tide__tombstones_apply(read->view, block, NULL, block->span);
}

static enum tide_err totals_compute(struct listing *l, struct tide__read_block *block)
{
    const struct tide_ranges *streams = &block->selection.streams;
    enum tide_err err = TIDE_OK;

    l->first = tide_ranges_at(streams, 0).first;
    l->end = tide_ranges_at(streams, streams->count - 1).end;
    l->memory.limits = l->read.memory.limits;
    l->totals = tide_query_memory_calloc(&l->memory, l->end - l->first, sizeof(*l->totals), &err);
    for (size_t i = 0; err == TIDE_OK && i < block->selection.chunk_count; i++) {
        struct tide__chunk *chunk;

        err = tide__chunk_of_block(&l->read, block, i, &chunk, l->diag);
        if (err == TIDE_OK)
            err = result_of(l, chunk == NULL ? TIDE_OK : runs_list(l, chunk));
        tide__chunk_unref(chunk);
    }
    return err;
}

static enum tide_err totals_emit(struct listing *l)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t n = l->first; err == TIDE_OK && n < l->end; n++) {
        struct tide_labels labels;

        if (l->totals[n - l->first].runs == 0)
            continue;
        err = tide_logs_stream_read(&l->streams.labels, n, &labels, NULL);
        if (err == TIDE_OK)
            err = stream_emit(l, labels, &l->totals[n - l->first]);
    }
    return err;
}

static enum tide_err symbol_emit(void *context, const struct tide_block_symbol *symbol)
{
    return text_emit(context, symbol->text);
}

/* Emits the label names, or the values of one, that some streams of the block have. */
static enum tide_err symbols_emit(struct listing *l, const struct tide_ranges *streams)
{
    const struct tide_block_index_reader *reader = &l->streams.labels.reader;
    const struct tide_block_index *index = &reader->block->index;
    const bool lists_names = l->name.len == 0;
    struct tide_block_symbol name = {.pairs = {0, index->name_count}};
    struct tide_ranges ids = {.memory.limits = reader->limits};
    enum tide_err err = lists_names ? TIDE_OK : tide_block_index_name(reader, l->name, &name);

    if (err != TIDE_OK || name.id == TIDE_BLOCK_INDEX_NONE)
        return err;
    if (streams->numbers == index->series_count)
        err = tide_ranges_add(&ids, name.pairs.first, name.pairs.end);
    else
        err = tide_block_series_symbols(reader, streams, lists_names ? NULL : &name, &ids);
    if (err == TIDE_OK)
        err = tide_block_symbols_each(reader, lists_names ? &index->names : &index->pairs, &ids,
                                      symbol_emit, l);
    tide_ranges_deinit(&ids);
    return err;
}

static enum tide_err labels_emit(struct listing *l, const struct tide__read_block *block)
{
    struct tide_ranges streams = {.memory.limits = l->read.memory.limits};
    enum tide_err err = TIDE_OK;

    if (l->totals == NULL)
        return symbols_emit(l, &block->selection.streams);
    for (uint32_t n = l->first; err == TIDE_OK && n < l->end; n++)
        if (l->totals[n - l->first].runs > 0)
            err = tide_ranges_add(&streams, n, n + 1);
    if (err == TIDE_OK)
        err = symbols_emit(l, &streams);
    tide_ranges_deinit(&streams);
    return err;
}

static enum tide_err block_list(struct listing *l, struct tide__read_block *block)
{
    enum tide_err err = TIDE_OK;

    if (block->selection.streams.count == 0)
        return tide__view_check(l->read.view);
    tide__stream_reader_init(&l->streams, &l->read, block, NULL, &l->why);
    if (l->stream_sink != NULL || runs_decide(&l->read, block))
        err = totals_compute(l, block);
    if (err == TIDE_OK)
        err = result_of(l, l->stream_sink != NULL ? totals_emit(l) : labels_emit(l, block));
    tide__stream_reader_deinit(&l->streams);
    l->totals = NULL;
    tide_query_memory_deinit(&l->memory);
    return err;
}

/* Frees the view. */
static enum tide_err view_list(struct tide_logs_view *view, struct listing *l)
{
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(view->select.limits));
    enum tide_err err;

    view->select.hints = TIDE_LOGS_HINTS_NONE;
    err = tide__read_init(&l->read, view, tide__view_span(view));
    l->read.needs_chunks = l->stream_sink != NULL ? NULL : runs_decide;
    if (err == TIDE_OK)
        err = pushes_list(l);
    for (size_t i = 0; err == TIDE_OK && i < l->read.block_count; i++) {
        err = tide__read_open(&l->read, i, l->diag);
        if (err == TIDE_OK)
            err = block_list(l, &l->read.blocks[i]);
        tide__read_block_unref(&l->read.blocks[i]);
    }
    tide__read_deinit(&l->read);
    tide_logs_view_free(view);
    tide_waiter_set(before);
    return err;
}

enum tide_err tide_logs_view_streams(struct tide_logs_view *view, tide_logs_stream_sink sink,
                                     void *context, struct tide_diag *diag)
{
    struct listing l = {.diag = diag, .stream_sink = sink, .context = context};

    return view->select.step_ns > 0 ? tide__view_statistics(view, sink, context, diag)
                                    : view_list(view, &l);
}

enum tide_err tide_logs_view_labels(struct tide_logs_view *view, struct tide_slice name,
                                    tide_string_sink sink, void *context, struct tide_diag *diag)
{
    struct listing l = {.diag = diag, .text_sink = sink, .name = name, .context = context};
    const enum tide_err err = view_list(view, &l);

    return err == TIDE_END ? TIDE_OK : err;
}
