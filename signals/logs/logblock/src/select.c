/* Selects the streams of a block by their labels, and its chunks by streams and time. */
#include "block_private.h"

#include "tide/base/mem.h"

/* Up to this many streams, their own time ranges narrow that of the query. */
#define NARROWING_STREAMS_MAX 1024u

struct selecting {
    struct tide_logs_selection *selection;
    int64_t min_ns, max_ns;
    int64_t first_ms, last_ms; /* The streams are within these times. */
};

void tide_logs_selection_deinit(struct tide_logs_selection *selection)
{
    tide_query_memory_deinit(&selection->memory);
    tide_ranges_deinit(&selection->streams);
    tide_mem_free(selection->chunks);
    *selection = (struct tide_logs_selection){.chunks = NULL};
}

struct key_filter {
    struct tide_key_range keys;
    struct tide_ranges kept;
};

static enum tide_err keys_test(void *context, const struct tide_btree_node *leaf, uint32_t row,
                               struct tide_range streams)
{
    struct key_filter *filter = context;
    enum tide_err err = TIDE_OK;

    for (uint32_t n = streams.first; err == TIDE_OK && n < streams.end; n++, row++)
        if (tide_keys_have(filter->keys,
                           (uint32_t)tide_btree_get(leaf, TIDE_BLOCK_SERIES_HASH, row)))
            err = tide_ranges_add(&filter->kept, n, n + 1);
    return err;
}

static enum tide_err keys_apply(const struct tide_block_index_reader *reader,
                                struct tide_key_range keys, struct tide_ranges *streams)
{
    struct key_filter filter = {keys, {.memory.limits = reader->limits}};
    const enum tide_err err = tide_block_series_scan(reader, streams, keys_test, &filter);

    tide_ranges_move(streams, &filter.kept);
    return err;
}

enum tide_err tide_logs_select_streams(const struct tide_block_index_reader *reader,
                                       const struct tide_logs_block_query *query,
                                       struct tide_logs_selection *out)
{
    enum tide_err err;

    *out = (struct tide_logs_selection){.streams.memory.limits = reader->limits,
                                        .memory.limits = reader->limits};
    err = tide_ranges_add(&out->streams, 0, reader->block->index.series_count);
    if (err == TIDE_OK)
        err = tide_block_index_match(reader, query->matchers, query->matcher_count, &out->streams);
    return err == TIDE_OK && query->keys != NULL ? keys_apply(reader, *query->keys, &out->streams)
                                                 : err;
}

/* ---- By time and streams ---- */

static enum tide_err times_gather(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                  struct tide_range streams)
{
    struct selecting *s = context;

    for (uint32_t n = streams.first; n < streams.end; n++) {
        const struct tide_block_time_range times = tide_block_time_range_read(leaf, row++);

        s->first_ms = times.min_ms < s->first_ms ? times.min_ms : s->first_ms;
        s->last_ms = times.max_ms > s->last_ms ? times.max_ms : s->last_ms;
    }
    return TIDE_OK;
}

static enum tide_err chunk_select(void *context, const struct tide_logs_chunk_info *chunk)
{
    const struct selecting *s = context;
    struct tide_logs_selection *selection = s->selection;
    enum tide_err err = TIDE_OK;

    if (chunk->max_ns < s->min_ns || chunk->min_ns > s->max_ns ||
        tide_logs_ms(chunk->max_ns) < s->first_ms || tide_logs_ms(chunk->min_ns) > s->last_ms ||
        !tide__logs_ranges_intersect(&selection->streams, chunk->streams))
        return TIDE_OK;
    err = tide_query_memory_grow(&selection->memory, (void **)&selection->chunks,
                                 &selection->chunk_capacity, selection->chunk_count + 1,
                                 sizeof(*chunk));
    if (err == TIDE_OK)
        selection->chunks[selection->chunk_count++] = *chunk;
    return err;
}

enum tide_err tide_logs_select_chunks(const struct tide_block_index_reader *reader,
                                      const struct tide_logs_block_query *query,
                                      struct tide_logs_selection *selection)
{
    struct selecting s = {selection, query->min_ns, query->max_ns, 0, INT64_MAX};
    enum tide_err err = TIDE_OK;

    if (selection->streams.count == 0)
        return TIDE_OK;
    if (selection->streams.numbers <= NARROWING_STREAMS_MAX &&
        selection->streams.numbers < reader->block->index.series_count) {
        s.first_ms = INT64_MAX;
        s.last_ms = 0;
        err = tide_block_series_scan(reader, &selection->streams, times_gather, &s);
    }
    if (err == TIDE_OK)
        err = tide__logs_chunks_each(reader, chunk_select, &s);
    return err == TIDE_OK ? tide__logs_chunks_prune(reader, query, selection) : err;
}
