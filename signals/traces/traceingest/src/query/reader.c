/* The state of a read, and its access to pushes and chunks of blocks alike. */
#include "reader_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

/* A builder takes one to three times the size of its spans. */
#define BUILDER_FACTOR 2u
/* For the values that most pushes have, however small they are. */
#define FILTER_BYTES_MIN 256u

void tide__reader_free(void *context)
{
    struct reader *reader = context;

    if (reader == NULL)
        return;
    tide_mem_free(reader->traces);
    tide_mem_free(reader->references);
    tide_mem_free(reader->found);
    tide_mem_free(reader->matches);
    tide_mem_free(reader->visible);
    tide_buf_deinit(&reader->split_traces);
    tide_buf_deinit(&reader->locations);
    tide_traces_decoder_free(reader->decoder);
    tide_traces_builder_free(reader->builder);
    tide_traces_builder_free(reader->spare);
    tide_mem_free(reader);
}

static struct reader *reader_new(void)
{
    struct reader *reader = tide_mem_new(sizeof(*reader));

    if (reader == NULL)
        return NULL;
    reader->decoder = tide_traces_decoder_new();
    reader->builder = tide_traces_builder_new();
    reader->spare = tide_traces_builder_new();
    if (reader->decoder != NULL && reader->builder != NULL && reader->spare != NULL)
        return reader;
    tide__reader_free(reader);
    return NULL;
}

enum tide_err tide__reader_begin(void **scratch, const struct shard_view *shard,
                                 tide_trace_sink sink, void *context, struct tide_diag *diag)
{
    const struct tide_traces_select *select = &shard->view->select;
    struct reader *reader = *scratch != NULL ? *scratch : reader_new();

    if (reader == NULL)
        return TIDE_ERR_NO_MEMORY;
    *scratch = reader;
    reader->shard = shard;
    reader->select = select;
    reader->memory.limits = select->limits;
    reader->condition_count = select->hints.condition_count < CONDITIONS_MAX
                                  ? select->hints.condition_count
                                  : CONDITIONS_MAX;
    reader->sink = sink;
    reader->sink_context = context;
    reader->diag = diag;
    reader->trace_count = reader->reference_count = 0;
    reader->outer_waiter = tide_waiter_set(tide_query_waiter(select->limits));
    return TIDE_OK;
}

enum tide_err tide__reader_finish(struct reader *reader, enum tide_err err)
{
    if (err == TIDE_OK && reader->trace_count > 0)
        err = tide__reader_visit(reader);
    if (err == TIDE_OK && reader->trace_count > 0)
        err = tide__reader_join(reader);
    tide_traces_chunk_release(&reader->cursor.pages);
    tide_blockfile_unref(reader->cursor.block.block);
    reader->cursor.block.block = NULL;
    tide_query_memory_deinit(&reader->memory);
    (void)tide_waiter_set(reader->outer_waiter);
    return err;
}

enum tide_err tide__reader_check(struct reader *reader)
{
    const uint64_t bytes = reader->trace_capacity * sizeof(*reader->traces) +
                           reader->reference_capacity * sizeof(*reader->references) +
                           tide_traces_decoder_bytes(reader->decoder) +
                           BUILDER_FACTOR * (tide_traces_builder_bytes(reader->builder) +
                                             tide_traces_builder_bytes(reader->spare));
    const enum tide_err err = tide_query_check(reader->memory.limits);

    if (err != TIDE_OK || bytes <= reader->memory.heap_bytes)
        return err;
    return tide_query_memory_hold(&reader->memory, bytes);
}

/* ---- The cursor ---- */

enum tide_err tide__cursor_move(struct reader *reader, struct place place)
{
    struct cursor *cursor = &reader->cursor;
    enum tide_err err = tide__reader_check(reader);

    tide_traces_chunk_release(&cursor->pages);
    if (place.block != cursor->place.block) {
        tide_blockfile_unref(cursor->block.block);
        cursor->block.block = NULL;
    }
    cursor->place = place;
    cursor->is_decoding = false;
    cursor->cause.text[0] = '\0';
    if (place.block == IN_HEAD) {
        const struct tide_push_record *record = reader->shard->head.records[place.number];

        cursor->info =
            (struct tide_traces_chunk_info){.min_ns = record->min_ns, .max_ns = record->max_ns};
        cursor->pages.chunk = tide__push_of(record).chunk;
        return err;
    }
    if (err == TIDE_OK && cursor->block.block == NULL)
        err = tide__view_open_block(reader->shard, place.block, &cursor->block, &cursor->cause);
    return err == TIDE_OK ? tide_traces_block_chunk(&cursor->block, place.number, &cursor->info)
                          : err;
}

static enum tide_err load(struct cursor *cursor, bool columns)
{
    return cursor->place.block == IN_HEAD || cursor->is_decoding
               ? TIDE_OK
               : tide_traces_chunk_load(&cursor->block, &cursor->info, columns, &cursor->pages);
}

enum tide_err tide__cursor_table(struct reader *reader, struct tide_traces_table *out)
{
    const enum tide_err err = load(&reader->cursor, false);

    if (err != TIDE_OK)
        return err;
    return tide_traces_table_open(reader->cursor.pages.chunk.table, out) ? TIDE_OK
                                                                         : TIDE_ERR_CORRUPT;
}

enum tide_err tide__cursor_decode(struct reader *reader)
{
    struct cursor *cursor = &reader->cursor;
    enum tide_err err;

    if (cursor->is_decoding)
        return TIDE_OK;
    err = load(cursor, true);
    if (err == TIDE_OK)
        err = tide_traces_decoder_open(reader->decoder, cursor->pages.chunk, &cursor->cause);
    tide_traces_decoder_set_keys(reader->decoder, reader->select->hints.keys,
                                 reader->select->hints.key_count);
    cursor->is_decoding = err == TIDE_OK;
    return err;
}

/* The first search for attributes builds the filter of a push, since it decodes them anyway. */
static enum tide_err push_may_match(struct reader *reader, const struct tide_predicate *condition,
                                    bool *out)
{
    struct head_index *index = reader->shard->head_index;
    const uint32_t record = reader->cursor.place.number;
    const struct tide_traces_filter *filter = tide__head_index_filter(index, record);
    const size_t bytes =
        FILTER_BYTES_MIN + reader->shard->head.records[record]->len / HEAD_INDEX_FILTER_DIVISOR;
    struct tide_traces_filter *built;
    enum tide_err err;

    *out = filter == NULL || tide_traces_filter_may_match(filter, condition);
    if (filter != NULL || !tide_predicate_has_leaf(condition, tide_span_leaf_is_attribute))
        return TIDE_OK;
    err = tide__cursor_decode(reader);
    if (err == TIDE_OK)
        err =
            tide_traces_filter_new(reader->decoder, (uint32_t)bytes, &built, &reader->cursor.cause);
    if (err != TIDE_OK)
        return err;
    *out = tide_traces_filter_may_match(built, condition);
    tide__head_index_set_filter(index, record, built);
    return TIDE_OK;
}

enum tide_err tide__cursor_may_match(struct reader *reader, size_t condition, bool *out)
{
    const struct cursor *cursor = &reader->cursor;
    const struct tide_predicate *wanted = reader->select->hints.conditions[condition];

    return cursor->place.block == IN_HEAD
               ? push_may_match(reader, wanted, out)
               : tide_traces_chunk_may_match(&cursor->block, &cursor->info, wanted, out);
}

enum tide_err tide__cursor_match(struct reader *reader, size_t first, size_t end,
                                 bool has_whole_traces, bool *any)
{
    size_t count = 0;
    enum tide_err err = tide__cursor_decode(reader);

    if (err == TIDE_OK) {
        (void)tide_traces_decoder_fragments(reader->decoder, &count);
        err = tide_mem_grow((void **)&reader->matches, &reader->match_capacity, 2 * count,
                            sizeof(*reader->matches));
    }
    *any = err == TIDE_OK;
    if (*any)
        memset(reader->matches, true, count);
    for (; *any && err == TIDE_OK && first < end; first++) {
        err = tide_traces_decoder_match(reader->decoder, reader->select->hints.conditions[first],
                                        has_whole_traces, reader->matches + count, any,
                                        &reader->cursor.cause);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            reader->matches[i] &= reader->matches[count + i];
    }
    return err;
}

/* Keeps the spans that the policy allows, and returns their number. This is the only place that
 * decides which spans a restricted user sees. */
static size_t keep_allowed(const struct view *view, struct tide_span *spans, size_t count)
{
    const struct tide_span_resource *tested = NULL; /* Consecutive spans mostly share it. */
    bool is_allowed = false;
    size_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        if (spans[i].resource != tested) {
            tested = spans[i].resource;
            is_allowed = tide__view_allows(view, tested);
        }
        if (is_allowed)
            spans[kept++] = spans[i];
    }
    return kept;
}

enum tide_err tide__cursor_spans(struct reader *reader, uint32_t fragment, unsigned columns,
                                 struct tide_trace *out)
{
    struct cursor *cursor = &reader->cursor;
    size_t count = 0;
    struct tide_trace complete;
    bool has_deletions;
    enum tide_err err = tide__cursor_decode(reader);

    if (err == TIDE_OK)
        err = tide_traces_decoder_trace(reader->decoder, fragment, columns, out, &cursor->cause);
    if (err != TIDE_OK || tide__view_hides(reader->shard, cursor->place, cursor->info.min_ns,
                                           cursor->info.max_ns) == HIDDEN_NONE)
        return err;
    err = tide_mem_grow((void **)&reader->visible, &reader->visible_capacity, out->span_count,
                        sizeof(*reader->visible));
    if (err != TIDE_OK)
        return err;
    /* Deletions need all columns. The result must not have them, or its spans would differ from
     * their duplicates in other fragments. */
    memcpy(reader->visible, out->spans, out->span_count * sizeof(*out->spans));
    has_deletions = tide__view_may_delete(reader->shard, cursor->place, out);
    complete = *out;
    if (has_deletions)
        err = tide_traces_decoder_trace(reader->decoder, fragment, TIDE_SPAN_COLUMNS_ALL, &complete,
                                        &cursor->cause);
    for (size_t i = 0; err == TIDE_OK && i < out->span_count; i++)
        if (complete.spans[i].start_ns >= reader->shard->view->oldest_ns &&
            !(has_deletions &&
              tide__view_deletes(reader->shard, cursor->place, out->id, &complete.spans[i])))
            reader->visible[count++] = reader->visible[i];
    if (reader->shard->view->policy.restricts)
        count = keep_allowed(reader->shard->view, reader->visible, count);
    out->spans = reader->visible;
    out->span_count = count;
    return err;
}

enum tide_err tide__cursor_failure(struct reader *reader, enum tide_err err)
{
    return tide__view_failure(reader->shard, reader->cursor.place.block, err, &reader->cursor.cause,
                              reader->diag);
}

/* ---- Results ---- */

bool tide__reader_selects(const struct reader *reader, const struct tide_trace *trace)
{
    for (size_t i = 0; i < trace->span_count; i++)
        if (trace->spans[i].start_ns >= reader->select->start_ns)
            return trace->spans[i].start_ns < reader->select->end_ns;
    return false;
}

size_t tide__reader_spans_allowed(const struct reader *reader, const struct tide_trace *trace)
{
    size_t count = 1, bytes = tide_span_bytes(&trace->spans[0]);

    for (; count < trace->span_count && count < reader->select->per_trace.spans_max; count++) {
        const struct tide_span *span = &trace->spans[count];
        const size_t shared =
            tide_span_resource_bytes(span->resource) + tide_span_scope_bytes(span->scope);

        bytes += tide_span_bytes(span) + shared / SHARED_DIVISOR;
        if (bytes > reader->select->per_trace.bytes_max)
            break;
    }
    return count;
}

enum tide_err tide__reader_skip_early(struct reader *reader, struct tide_trace *trace)
{
    const struct tide_traces_hints *hints = &reader->select->hints;
    size_t first = 1, end = trace->span_count, count = 1;
    bool has_root = trace->spans[0].parent_id == 0;

    trace->is_truncated =
        trace->is_truncated || tide__reader_spans_allowed(reader, trace) < trace->span_count;
    if (!trace->is_truncated)
        return TIDE_OK;
    TIDE_SEARCH(first, end, middle, trace->spans[middle].start_ns < reader->select->start_ns);
    if (first == 1 && !hints->ignores_other_spans)
        return TIDE_OK;
    /* If the spans are in this array already, it has room and does not move. */
    if (tide_mem_grow((void **)&reader->visible, &reader->visible_capacity,
                      1 + trace->span_count - first, sizeof(*reader->visible)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    memmove(reader->visible, trace->spans, sizeof(*trace->spans));
    for (size_t i = first; i < trace->span_count; i++) {
        const struct tide_span span = trace->spans[i];
        /* Each test may read a large resource again, and no limit bounds these spans yet. */
        const enum tide_err err = tide_query_check(reader->select->limits);

        if (err != TIDE_OK)
            return err;
        /* The root names the trace in results. With skewed clocks, it is not the first span. */
        if (!hints->ignores_other_spans || (span.parent_id == 0 && !has_root) ||
            tide_span_condition_holds(hints->conditions[0], &span))
            reader->visible[count++] = span;
        has_root |= span.parent_id == 0;
    }
    trace->spans = reader->visible;
    trace->span_count = count;
    return TIDE_OK;
}

static bool meets_conditions(const struct reader *reader, const struct tide_trace *trace)
{
    for (size_t k = 0; k < reader->condition_count; k++) {
        const struct tide_predicate *condition = reader->select->hints.conditions[k];
        size_t i = 0;

        while (i < trace->span_count && !tide_span_condition_holds(condition, &trace->spans[i]))
            i++;
        if (i == trace->span_count)
            return false;
    }
    return true;
}

enum tide_err tide__reader_emit(struct reader *reader, struct tide_trace trace)
{
    enum tide_err err;

    /* Hidden spans may have met the conditions. The query then finds nothing in the trace, but it
     * would warn that the trace was truncated, which would give them away. */
    if (reader->shard->view->policy.restricts && !trace.is_truncated &&
        tide__reader_spans_allowed(reader, &trace) < trace.span_count &&
        !meets_conditions(reader, &trace))
        return TIDE_OK;
    err = tide__reader_skip_early(reader, &trace);
    if (err != TIDE_OK)
        return err;
    if (trace.is_truncated)
        trace.span_count = tide__reader_spans_allowed(reader, &trace);
    return reader->sink(reader->sink_context, &trace);
}
