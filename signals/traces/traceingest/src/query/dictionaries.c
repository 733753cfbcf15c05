/* Reads a part for a query that only asks which attributes occur. It need not see a trace as a
 * whole or only once, so each chunk is read by itself. If all its spans count, its dictionaries are
 * the answer. Spans are built only at the edges of the time range, and where some are not visible.
 */
#include "reader_private.h"

struct listing {
    struct reader *reader;
    enum tide_err sink_err; /* So that it is not taken for a failure of a block. */
};

static enum tide_err pass_attribute(void *context, enum tide_attribute_place place,
                                    const struct tide_attribute *attribute)
{
    struct listing *listing = context;
    const struct reader *reader = listing->reader;

    listing->sink_err =
        reader->select->hints.attribute_sink(reader->sink_context, place, attribute);
    return listing->sink_err;
}

/* Returns the entry of the cursor's block if that also has traces of another shard, or else NULL.
 */
static const struct tide_block_entry *shared_block(const struct reader *reader)
{
    const uint32_t block = reader->cursor.place.block;

    if (block == IN_HEAD || reader->shard->catalog.blocks[block].entry.share == 0)
        return NULL;
    return &reader->shard->catalog.blocks[block].entry;
}

static bool all_spans_count(const struct reader *reader)
{
    const struct tide_traces_chunk_info *chunk = &reader->cursor.info;

    return chunk->min_ns >= reader->select->start_ns && chunk->max_ns < reader->select->end_ns &&
           shared_block(reader) == NULL &&
           tide__view_hides(reader->shard, reader->cursor.place, chunk->min_ns, chunk->max_ns) ==
               HIDDEN_NONE;
}

static enum tide_err pass_fragments(struct listing *listing)
{
    struct reader *reader = listing->reader;
    const struct tide_traces_select *select = reader->select;
    const struct tide_block_entry *shared = shared_block(reader);
    const uint64_t seed = tide_ingester_identity_seed(reader->shard->view->traces->ingester);
    size_t count = 0;
    const struct tide_trace_fragment *fragments =
        tide_traces_decoder_fragments(reader->decoder, &count);
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_trace trace = {.span_count = 0};

        if (fragments[i].max_ns < select->start_ns || fragments[i].min_ns >= select->end_ns ||
            (shared != NULL && !tide_traces_block_owns(shared, fragments[i].id, seed)))
            continue;
        err = tide__cursor_spans(reader, i, select->hints.columns, &trace);
        if (err == TIDE_OK && trace.span_count > 0)
            err = listing->sink_err = reader->sink(reader->sink_context, &trace);
    }
    return err;
}

static enum tide_err chunk_list(struct listing *listing)
{
    struct reader *reader = listing->reader;
    const enum tide_err err = tide__cursor_decode(reader);

    if (err != TIDE_OK)
        return err;
    if (!all_spans_count(reader))
        return pass_fragments(listing);
    return tide_traces_decoder_dictionaries(reader->decoder, reader->select->hints.dictionaries,
                                            pass_attribute, listing, &reader->cursor.cause);
}

enum tide_err tide__reader_list(struct reader *reader, struct place place)
{
    struct listing listing = {.reader = reader};
    bool is_listed = false;
    enum tide_err err = tide__cursor_move(reader, place);

    if (err == TIDE_OK && place.block == IN_HEAD && all_spans_count(reader))
        err = tide__push_summary_list(reader, pass_attribute, &listing, &is_listed);
    if (err == TIDE_OK && !is_listed)
        err = chunk_list(&listing);
    return listing.sink_err != TIDE_OK ? listing.sink_err : tide__cursor_failure(reader, err);
}
