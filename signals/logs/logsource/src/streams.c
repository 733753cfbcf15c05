/* Lists the streams that have an entry in a view, or their labels. Each question goes to the
 * cheapest thing that can answer it:
 *
 * 1. If all of a block is read, so are all its streams, and its dictionary has their labels.
 * 2. Otherwise the index has the times of each stream's first and last entry. One of them may be in
 *    the range, or both on one side of it.
 * 3. For the other streams, the same is true of each of their runs. A chunk's list of runs is only
 *    loaded if one of its streams has a text that is not listed yet.
 * 4. The timestamps of a run are decoded if the range lies strictly within it. If a tombstone may
 *    delete some of its entries, so is whatever the tombstone needs. */
#include "scan_private.h"

/* So many chunks of a remote block are read at once. */
#define REMOTE_CHUNKS_MAX 32u

struct listing {
    struct tide__read read;
    struct tide_diag *diag;
    /* Either of the two sinks. */
    tide_logs_stream_sink stream_sink;
    tide_string_sink text_sink;
    struct tide_slice name;
    void *context;
    enum tide_err sink_err; /* TIDE_END if the sink has had enough. */
    struct tide_map listed; /* The texts that the sink has got. */
    struct tide_query_memory memory;
    struct tide__part_reader *reader;

    /* The current block. */
    struct tide__stream_reader streams;
    struct tide_diag why;
    struct tide_ranges present, uncertain; /* Its streams, by their own times. */
};

/* ---- Texts and streams ---- */

static enum tide_err text_emit(struct listing *l, struct tide_slice text)
{
    const size_t count = l->listed.count;

    if (l->sink_err != TIDE_OK)
        return l->sink_err;
    (void)tide_query_memory_entry(&l->memory, &l->listed, text, sizeof(struct tide_map_node),
                                  &l->sink_err);
    if (l->sink_err == TIDE_OK && l->listed.count > count && !l->text_sink(l->context, text))
        l->sink_err = TIDE_END;
    return l->sink_err;
}

/* Returns what a label adds to the list of texts, which is empty if it is not the listed one. */
static struct tide_slice text_of(const struct listing *l, struct tide_label pair)
{
    if (l->name.len == 0)
        return pair.name;
    return tide_slice_eq(pair.name, l->name) ? pair.value : (struct tide_slice){NULL, 0};
}

static bool is_new(const struct listing *l, struct tide_slice text)
{
    return text.len > 0 && tide_map_get(&l->listed, text) == NULL;
}

/* Returns whether a stream would add to the list. */
static bool stream_is_new(const struct listing *l, struct tide_labels labels)
{
    for (size_t i = 0; l->text_sink != NULL && i < labels.count; i++)
        if (is_new(l, text_of(l, labels.pairs[i])))
            return true;
    return l->text_sink == NULL;
}

static enum tide_err stream_emit(struct listing *l, struct tide_labels labels)
{
    if (l->stream_sink != NULL && l->sink_err == TIDE_OK)
        l->sink_err =
            l->stream_sink(l->context, &(struct tide_logs_stream_stats){.stream = labels});
    for (size_t i = 0; l->text_sink != NULL && i < labels.count; i++)
        if (text_of(l, labels.pairs[i]).len > 0)
            (void)text_emit(l, text_of(l, labels.pairs[i]));
    return l->sink_err;
}

/* ---- Chunks. Errors of the sink wait in sink_err, because TIDE_END means something else here.
 * ----
 */

/* Returns whether the first or the last entry of a run is in the time range. */
static bool ends_in_range(const struct tide__run *run)
{
    return run->span.min_ns == run->whole.min_ns || run->span.max_ns == run->whole.max_ns;
}

static bool has_uncertain_run(void *context, const struct tide__chunk *chunk)
{
    (void)context;
    for (size_t i = 0; i < chunk->run_count; i++)
        if (!ends_in_range(&chunk->runs[i]))
            return true;
    return false;
}

static enum tide_err run_take(void *context, const struct tide__chunk *chunk,
                              const struct tide__run *run, struct tide_labels stream)
{
    (void)chunk;
    if (!ends_in_range(run))
        return stream_is_new(context, stream) ? TIDE_END : TIDE_OK;
    (void)stream_emit(context, stream);
    return TIDE_OK;
}

static enum tide_err batch_take(void *context, uint32_t key, const struct tide_logs_batch *batch)
{
    (void)key;
    (void)stream_emit(context, batch->stream);
    return TIDE_OK;
}

/* Lists the streams of some chunks, and releases the chunks, also if err is an error already. They
 * are not compared with others, since a duplicate shows its stream as well as the original. */
static enum tide_err chunks_list(struct listing *l, struct tide__chunk **chunks, size_t count,
                                 enum tide_err err)
{
    const struct tide_logs_hints times_only = {.needs_only_times = true};
    const struct tide__part_sink sink = {
        .context = l, .batch = batch_take, .run = run_take, .decodes = has_uncertain_run};
    struct tide__part part = {.chunks = chunks, .chunk_count = count};

    if (err == TIDE_OK && count > 0)
        err = tide__part_read(&l->read, &part, &times_only, &l->reader, &sink, l->diag);
    for (size_t i = 0; i < count; i++)
        tide__chunk_unref(chunks[i]);
    if (err == TIDE_OK)
        err = l->sink_err;
    return err == TIDE_OK ? tide__view_check(l->read.view) : err;
}

static enum tide_err pushes_list(struct listing *l)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < l->read.view->push_count; i++) {
        struct tide__chunk *chunk = NULL;

        err = tide__chunk_of_push(&l->read, i, &chunk, l->diag);
        err = chunks_list(l, &chunk, chunk != NULL, err);
    }
    return err;
}

/* ---- The index of a block ---- */

/* Returns the result of the listing, after reading the index of its block has ended with err. */
static enum tide_err result_of(struct listing *l, enum tide_err err)
{
    if (l->sink_err == TIDE_OK)
        err = tide__read_failed(&l->read, l->streams.block, err, &l->why, l->diag);
    l->why.text[0] = '\0';
    return err == TIDE_OK ? tide__view_check(l->read.view) : err;
}

/* Visits the label names, or the values of one, that some streams of the block have. */
static enum tide_err symbols_each(struct listing *l, const struct tide_ranges *streams,
                                  enum tide_err (*visit)(void *, const struct tide_block_symbol *))
{
    const struct tide_block_index_reader *reader = &l->streams.labels.reader;
    const struct tide_block_index *index = &reader->block->index;
    const bool lists_names = l->name.len == 0;
    struct tide_block_symbol name = {.pairs = {0, index->name_count}};
    struct tide_ranges ids = {.memory.limits = reader->limits};
    enum tide_err err = lists_names ? TIDE_OK : tide_block_index_name(reader, l->name, &name);

    if (err != TIDE_OK || name.id == TIDE_BLOCK_INDEX_NONE || streams->count == 0)
        return err;
    if (streams->numbers == index->series_count)
        err = tide_ranges_add(&ids, name.pairs.first, name.pairs.end);
    else
        err = tide_block_series_symbols(reader, streams, lists_names ? NULL : &name, &ids);
    if (err == TIDE_OK)
        err = tide_block_symbols_each(reader, lists_names ? &index->names : &index->pairs, &ids,
                                      visit, l);
    tide_ranges_deinit(&ids);
    return err;
}

static enum tide_err symbol_emit(void *context, const struct tide_block_symbol *symbol)
{
    return text_emit(context, symbol->text);
}

static enum tide_err symbol_stop_if_new(void *context, const struct tide_block_symbol *symbol)
{
    return is_new(context, symbol->text) ? TIDE_END : TIDE_OK;
}

/* Lists streams of the block that are known to have an entry. */
static enum tide_err streams_emit(struct listing *l, const struct tide_ranges *streams)
{
    enum tide_err err = TIDE_OK;

    if (l->text_sink != NULL)
        return symbols_each(l, streams, symbol_emit);
    for (size_t i = 0; err == TIDE_OK && i < streams->count; i++) {
        const struct tide_range range = tide_ranges_at(streams, i);

        for (uint32_t n = range.first; err == TIDE_OK && n < range.end; n++) {
            struct tide_labels labels = {NULL, 0};

            err = tide_logs_stream_read(&l->streams.labels, n, &labels, NULL);
            if (err == TIDE_OK)
                err = stream_emit(l, labels);
        }
    }
    return err;
}

/* Returns whether a span has all of a millisecond. */
static bool covers(struct tide__time_span span, int64_t time_ms)
{
    const struct tide__time_span ms = tide__span_of_ms(time_ms, time_ms);

    return span.min_ns <= ms.min_ns && ms.max_ns <= span.max_ns;
}

static enum tide_err times_test(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                struct tide_range streams)
{
    struct listing *l = context;
    const struct tide__time_span span = l->streams.block->span;
    enum tide_err err = TIDE_OK;

    for (uint32_t n = streams.first; err == TIDE_OK && n < streams.end; n++, row++) {
        const struct tide_block_time_range times = tide_block_time_range_read(leaf, row);

        if (covers(span, times.min_ms) || covers(span, times.max_ms))
            err = tide_ranges_add(&l->present, n, n + 1);
        else if (tide__spans_overlap(span, tide__span_of_ms(times.min_ms, times.max_ms)))
            err = tide_ranges_add(&l->uncertain, n, n + 1);
    }
    return err;
}

/* Lists the streams that begin or end in the range, and leaves only the uncertain ones selected. */
static enum tide_err ends_list(struct listing *l, struct tide__read_block *block)
{
    enum tide_err err =
        tide_block_series_scan(&l->streams.labels.reader, &block->selection.streams, times_test, l);

    if (err == TIDE_OK)
        err = streams_emit(l, &l->present);
    tide_ranges_clear(&l->present);
    tide_ranges_move(&block->selection.streams, &l->uncertain);
    return err;
}

/* Gets whether a selected stream among those of a chunk would add to the list. */
static enum tide_err chunk_is_new(struct listing *l, const struct tide_logs_chunk_info *chunk,
                                  bool *out)
{
    const struct tide_ranges *selected = &l->streams.block->selection.streams;
    struct tide_ranges streams = {.memory.limits = l->memory.limits};
    enum tide_err err = TIDE_OK;

    for (size_t i = tide_ranges_find(selected, 0, chunk->streams.first);
         err == TIDE_OK && i < selected->count; i++) {
        const struct tide_range range = tide_ranges_at(selected, i);

        if (range.first >= chunk->streams.end)
            break;
        err = tide_ranges_add(
            &streams, range.first > chunk->streams.first ? range.first : chunk->streams.first,
            range.end < chunk->streams.end ? range.end : chunk->streams.end);
    }
    *out = streams.count > 0;
    if (err == TIDE_OK && *out && l->text_sink != NULL) {
        err = symbols_each(l, &streams, symbol_stop_if_new);
        *out = err == TIDE_END;
    }
    tide_ranges_deinit(&streams);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Lists the selected streams of a block by their runs. */
static enum tide_err runs_list(struct listing *l, struct tide__read_block *block)
{
    const size_t count_max = block->file->blob.remote ? REMOTE_CHUNKS_MAX : 1;
    struct tide__chunk *chunks[REMOTE_CHUNKS_MAX];
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < block->selection.chunk_count; i++) {
        struct tide__chunk *chunk = NULL;
        bool is_needed = false;

        err = result_of(l, chunk_is_new(l, &block->selection.chunks[i], &is_needed));
        if (err == TIDE_OK && is_needed)
            err = tide__chunk_of_block(&l->read, block, i, &chunk, l->diag);
        if (chunk != NULL)
            chunks[count++] = chunk;
        if (count == count_max) {
            err = chunks_list(l, chunks, count, err);
            count = 0;
        }
    }
    return chunks_list(l, chunks, count, err);
}

static bool has_deletions(const struct tide__read *read, const struct tide__read_block *block)
{
    return tide__tombstones_apply(read->view, block, NULL, block->span);
}

/* Returns whether a stream of a block may be left out although it satisfies the matchers. */
static bool is_cut(const struct tide__read *read, const struct tide__read_block *block)
{
    const struct tide__time_span all = tide__span_of_ms(block->entry->min_ms, block->entry->max_ms);

    return block->span.min_ns > all.min_ns || block->span.max_ns < all.max_ns ||
           has_deletions(read, block);
}

static enum tide_err block_list(struct listing *l, struct tide__read_block *block)
{
    enum tide_err err = TIDE_OK;

    if (block->selection.streams.count == 0)
        return tide__view_check(l->read.view);
    tide__stream_reader_init(&l->streams, &l->read, block, NULL, &l->why);
    if (!is_cut(&l->read, block)) {
        err = result_of(l, streams_emit(l, &block->selection.streams));
    } else {
        if (!has_deletions(&l->read, block))
            err = result_of(l, ends_list(l, block));
        if (err == TIDE_OK)
            err = runs_list(l, block);
    }
    tide__stream_reader_deinit(&l->streams);
    return err;
}

/* ---- The view ---- */

/* Frees the view. */
static enum tide_err view_list(struct tide_logs_view *view, struct listing *l)
{
    struct tide_query_limits *limits = view->select.limits;
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(limits));
    enum tide_err err;

    view->select.hints = TIDE_LOGS_HINTS_NONE;
    l->present.memory.limits = l->uncertain.memory.limits = limits;
    tide__pushes_prune_by_streams(view, true);
    err = tide__read_init(&l->read, view, tide__view_span(view));
    l->read.needs_chunks = is_cut;
    if (err == TIDE_OK)
        err = tide_query_memory_init(&l->memory, limits);
    if (err == TIDE_OK)
        err = pushes_list(l);
    for (size_t i = 0; err == TIDE_OK && i < l->read.block_count; i++) {
        err = tide__read_open(&l->read, i, l->diag);
        if (err == TIDE_OK)
            err = block_list(l, &l->read.blocks[i]);
        tide__read_block_unref(&l->read.blocks[i]);
    }
    tide_ranges_deinit(&l->present);
    tide_ranges_deinit(&l->uncertain);
    tide_map_clear(&l->listed, NULL);
    tide_query_memory_deinit(&l->memory);
    tide__part_reader_free(l->reader);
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
