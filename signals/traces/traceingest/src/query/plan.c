/* Lists the traces of a read, and the places that may have their fragments. */
#include "reader_private.h"

#include "tide/base/mem.h"

/* The limits of the query are checked each time that the plan has grown by this much. */
#define CHECK_REFERENCES 1024u
/* A batch costs as much as building the spans of about this part of its chunk. */
#define BATCH_PART 8u

/* A trace that is being added. */
struct adding {
    struct reader *reader;
    struct tide_trace_id id;
    uint64_t owner;
    size_t first; /* Its first reference. */
};

static struct adding adding_begin(struct reader *reader, struct tide_trace_id id, uint64_t owner)
{
    return (struct adding){reader, id, owner, reader->reference_count};
}

static enum tide_err add_place(const struct adding *adding, struct place place)
{
    struct reader *reader = adding->reader;
    const enum tide_err err =
        tide_mem_grow((void **)&reader->references, &reader->reference_capacity,
                      reader->reference_count + 1, sizeof(*reader->references));

    if (err == TIDE_OK)
        reader->references[reader->reference_count++] =
            (struct reference){.id = adding->id,
                               .place = place,
                               .trace = (uint32_t)reader->trace_count,
                               .fragment = NO_FRAGMENT};
    return err;
}

/* Returns TIDE_END if the trace belongs to this push instead. */
static enum tide_err add_push(void *context, uint32_t record)
{
    const struct adding *adding = context;
    const struct place place = {IN_HEAD, record};

    if (tide__place_order(place) > adding->owner &&
        tide__view_scans_record(adding->reader->shard, record))
        return TIDE_END;
    return add_place(adding, place);
}

static enum tide_err add_pushes(struct adding *adding)
{
    const struct shard_view *shard = adding->reader->shard;

    return tide__head_index_find(shard->head_index, &shard->head, adding->id, add_push, adding);
}

static enum tide_err add_chunk(void *context, size_t block, uint32_t chunk)
{
    return add_place(context, (struct place){(uint32_t)block, chunk});
}

static enum tide_err add_chunks(struct adding *adding, struct tide_diag *diag)
{
    struct reader *reader = adding->reader;

    return tide_traces_index_find(&reader->shard->catalog, adding->id, &reader->locations,
                                  add_chunk, adding, diag);
}

/* Keeps the trace, unless adding its places has ended with `err`. TIDE_END is no error. */
static enum tide_err adding_end(const struct adding *adding, enum tide_err err)
{
    struct reader *reader = adding->reader;
    const size_t place_count = reader->reference_count - adding->first;

    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&reader->traces, &reader->trace_capacity,
                            reader->trace_count + 1, sizeof(*reader->traces));
    if (err != TIDE_OK) {
        reader->reference_count = adding->first;
        return err == TIDE_END ? TIDE_OK : err;
    }
    reader->traces[reader->trace_count++] =
        (struct planned_trace){.owner = adding->owner,
                               .place_count = (uint32_t)place_count,
                               .unmet = (uint32_t)((UINT64_C(1) << reader->condition_count) - 1)};
    return reader->reference_count / CHECK_REFERENCES > adding->first / CHECK_REFERENCES
               ? tide__reader_check(reader)
               : TIDE_OK;
}

/* ---- Scans ---- */

/* The index has all traces of a shared block, so that it need not change at a split. */
static bool owns(const struct shard_view *shard, uint32_t block, struct tide_trace_id id)
{
    return tide_traces_block_owns(&shard->catalog.blocks[block].entry, id,
                                  tide_ingester_identity_seed(shard->view->traces->ingester));
}

static bool overlaps(const struct reader *reader, const struct tide_trace_fragment *fragment)
{
    return fragment->max_ns >= reader->select->start_ns &&
           fragment->min_ns < reader->select->end_ns;
}

static enum tide_err add_other_chunk(void *context, size_t block, uint32_t chunk)
{
    const struct adding *adding = context;
    const struct place place = {(uint32_t)block, chunk};

    return tide__place_order(place) == adding->owner ? TIDE_OK : add_place(adding, place);
}

/* Adds the places that the node's index does not know, except the chunk that is being planned. */
static enum tide_err add_unindexed(struct adding *adding)
{
    const struct id_table *ids = adding->reader->ids;
    const enum tide_err err = add_pushes(adding);

    return err != TIDE_OK || ids == NULL
               ? err
               : tide__id_table_find(ids, adding->id, add_other_chunk, adding);
}

static bool is_indexed(const struct reader *reader, struct place place)
{
    return place.block < reader->shard->catalog.indexed_count;
}

static enum tide_err add_chunks_of_head_trace(struct adding *adding)
{
    struct reader *reader = adding->reader;
    const struct shard_view *shard = reader->shard;
    const size_t before = reader->reference_count;
    enum tide_err err;

    if (shard->blocks_tag == 0 ||
        tide__head_index_is_absent(shard->head_index, adding->id, shard->blocks_tag))
        return TIDE_OK;
    err = add_chunks(adding, reader->diag);
    if (err == TIDE_OK && reader->reference_count == before)
        tide__head_index_set_absent(shard->head_index, adding->id, shard->blocks_tag);
    return err;
}

enum tide_err tide__plan_push(struct reader *reader, uint32_t record)
{
    struct tide_traces_table table = tide__push_of(reader->shard->head.records[record]).table;
    struct tide_trace_fragment fragment;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_traces_table_next(&table, &fragment)) {
        struct adding adding =
            adding_begin(reader, fragment.id, tide__place_order((struct place){IN_HEAD, record}));

        err = add_unindexed(&adding);
        if (err == TIDE_OK)
            err = add_chunks_of_head_trace(&adding);
        err = adding_end(&adding, err);
    }
    return err;
}

/* Plans a trace that has other fragments. Sets *is_whole if it has none. */
static enum tide_err plan_fragment(struct reader *reader, struct tide_trace_id id, bool *is_whole)
{
    const struct cursor *cursor = &reader->cursor;
    struct adding adding = adding_begin(reader, id, tide__place_order(cursor->place));
    enum tide_err err = add_unindexed(&adding);

    if (err == TIDE_OK &&
        (cursor->info.is_piece || !is_indexed(reader, cursor->place) ||
         tide_traces_index_is_split(&reader->shard->catalog, &reader->split_traces, id)))
        err = tide_traces_index_find(&reader->shard->catalog, id, &reader->locations,
                                     add_other_chunk, &adding, reader->diag);
    if (err != TIDE_OK)
        return adding_end(&adding, err);
    *is_whole = reader->reference_count == adding.first && !cursor->info.is_piece;
    return *is_whole ? TIDE_OK : adding_end(&adding, add_place(&adding, cursor->place));
}

/* Returns whether a trace is within the limits, whichever resources and scopes of its chunk it has.
 */
static bool is_small(const struct reader *reader, const struct tide_trace_fragment *trace,
                     uint64_t shared_bytes)
{
    return trace->span_count <= reader->select->per_trace.spans_max &&
           trace->bytes + trace->span_count * shared_bytes / SHARED_DIVISOR <=
               reader->select->per_trace.bytes_max;
}

/* Returns whether the matching traces of the cursor's chunk should be passed on as a batch. */
static bool prefers_batch(const struct reader *reader)
{
    const struct tide_traces_chunk_info *chunk = &reader->cursor.info;
    size_t count = 0;

    if (reader->select->hints.batch_sink == NULL ||
        tide__view_hides(reader->shard, reader->cursor.place, chunk->min_ns, chunk->max_ns) !=
            HIDDEN_NONE)
        return false;
    for (size_t i = 0; i < chunk->fragment_count; i++)
        count += reader->matches[i];
    return count > chunk->fragment_count / BATCH_PART;
}

/* Passes on the fragments in reader->matches. */
static enum tide_err emit_batch(struct reader *reader)
{
    const struct tide_traces_hints *hints = &reader->select->hints;
    struct tide_span_batch batch;
    const enum tide_err err = tide_traces_decoder_batch(reader->decoder, hints, reader->matches,
                                                        &batch, &reader->cursor.cause);

    return err == TIDE_OK ? hints->batch_sink(reader->sink_context, &batch)
                          : tide__cursor_failure(reader, err);
}

/* Plans the traces of the cursor's chunk, and passes on those that are whole and match. */
static enum tide_err plan_fragments(struct reader *reader, bool has_matches)
{
    struct tide_traces_table table;
    struct tide_trace_fragment fragment;
    size_t count;
    const struct tide_trace_fragment *decoded =
        reader->cursor.is_decoding ? tide_traces_decoder_fragments(reader->decoder, &count) : NULL;
    const bool has_batch = has_matches && prefers_batch(reader);
    enum tide_err err = tide__cursor_table(reader, &table);

    if (err != TIDE_OK)
        return tide__cursor_failure(reader, err);
    for (uint32_t i = 0; err == TIDE_OK && i < table.fragment_count; i++) {
        struct tide_trace trace;
        bool is_whole = false;

        if (decoded != NULL)
            fragment = decoded[i];
        else if (!tide_traces_table_next(&table, &fragment))
            break;
        if (owns(reader->shard, reader->cursor.place.block, fragment.id))
            err = plan_fragment(reader, fragment.id, &is_whole);
        if (!has_matches)
            continue;
        reader->matches[i] &= is_whole && overlaps(reader, &fragment);
        if (!reader->matches[i] || (has_batch && is_small(reader, &fragment, table.shared_bytes)))
            continue;
        reader->matches[i] = false; /* Those that stay are the batch. */
        err = tide__cursor_spans(reader, i, reader->select->hints.columns, &trace);
        if (err != TIDE_OK)
            return tide__cursor_failure(reader, err);
        if (tide__reader_selects(reader, &trace))
            err = is_small(reader, &fragment, table.shared_bytes)
                      ? reader->sink(reader->sink_context, &trace)
                      : tide__reader_emit(reader, trace);
    }
    return err == TIDE_OK && has_batch ? emit_batch(reader) : err;
}

/* A chunk that cannot meet the conditions still counts for those of its traces that have other
 * fragments. For an indexed chunk, the index knows those in indexed blocks. Those with another
 * place that the scan reads belong to that. */
enum tide_err tide__plan_chunk(struct reader *reader, struct place place)
{
    const struct shard_view *shard = reader->shard;
    bool may_match = true;
    enum tide_err err = TIDE_OK;

    if (is_indexed(reader, place))
        err = tide_traces_index_split_traces(&shard->catalog, place.block, place.number,
                                             &reader->split_traces, reader->diag);
    if (err != TIDE_OK)
        return err;
    err = tide__cursor_move(reader, place);
    for (size_t i = 0; err == TIDE_OK && may_match && i < reader->condition_count; i++)
        err = tide__cursor_may_match(reader, i, &may_match);
    may_match = may_match && !reader->cursor.info.is_piece; /* A piece is never whole. */
    if (err == TIDE_OK && may_match)
        err = tide__cursor_match(reader, 0, reader->condition_count, true, &may_match);
    if (err != TIDE_OK)
        return tide__cursor_failure(reader, err);
    return may_match || !is_indexed(reader, place) || reader->split_traces.len > 0 ||
                   reader->cursor.info.is_piece || shard->skips_unindexed
               ? plan_fragments(reader, may_match)
               : TIDE_OK;
}

/* ---- Lookups ---- */

static enum tide_err add_all_chunks(struct adding *adding, uint32_t block)
{
    struct reader *reader = adding->reader;
    enum tide_err err = tide__cursor_move(reader, (struct place){block, 0});
    uint32_t count;

    if (err != TIDE_OK)
        return tide__cursor_failure(reader, err);
    count = tide_traces_block_chunk_count(reader->cursor.block.block);
    for (uint32_t i = 0; err == TIDE_OK && i < count; i++)
        err = add_chunk(adding, block, i);
    return err;
}

enum tide_err tide__plan_lookup(struct reader *reader, struct tide_trace_id id)
{
    const struct shard_view *shard = reader->shard;
    struct adding adding = adding_begin(reader, id, UINT64_MAX);
    enum tide_err err = add_chunks(&adding, NULL);
    const bool probes_all = err == TIDE_ERR_UNAVAILABLE; /* The index has just failed. */

    if (probes_all) {
        reader->reference_count = adding.first;
        err = TIDE_OK;
    }
    for (uint32_t i = 0; err == TIDE_OK && i < shard->catalog.block_count; i++)
        if ((probes_all || shard->catalog.blocks[i].number == 0) &&
            tide__view_scans_block(shard, i))
            err = add_all_chunks(&adding, i);
    return adding_end(&adding, err == TIDE_OK ? add_pushes(&adding) : err);
}
