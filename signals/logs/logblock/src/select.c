/* Selects the streams of a block by their labels, and its chunks by streams, time and metadata. */
#include "block_private.h"

#include "tide/base/mem.h"

/* Up to this many streams, their own time ranges narrow that of the query. */
#define NARROWING_STREAMS_MAX 1024u
/* Pages of filters that are read at once. */
#define PREFETCH_PAGES_MAX 64u

struct selecting {
    struct tide_logs_selection *selection;
    int64_t min_ns, max_ns;
    int64_t first_ms, last_ms; /* Of the streams. */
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

static bool intersects(const struct tide_ranges *ranges, struct tide_range range)
{
    const size_t i = tide_ranges_find(ranges, 0, range.first);

    return i < ranges->count && tide_ranges_at(ranges, i).first < range.end;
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
        !intersects(&selection->streams, chunk->streams))
        return TIDE_OK;
    err = tide_query_memory_grow(&selection->memory, (void **)&selection->chunks,
                                 &selection->chunk_capacity, selection->chunk_count + 1,
                                 sizeof(*chunk));
    if (err == TIDE_OK)
        selection->chunks[selection->chunk_count++] = *chunk;
    return err;
}

/* ---- By metadata ---- */

/* Gets the selected streams that have a pair as a label. */
static enum tide_err streams_with(const struct tide_block_index_reader *reader,
                                  const struct tide_ranges *selected, struct tide_label pair,
                                  struct tide_ranges *out)
{
    const struct tide_matcher matcher = {.op = TIDE_MATCH_EQ,
                                         .name = pair.name,
                                         .value = pair.value,
                                         .kind = TIDE_MATCH_LITERALS,
                                         .literals = &pair.value,
                                         .literal_count = 1};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < selected->count; i++)
        err = tide_ranges_add(out, tide_ranges_at(selected, i).first,
                              tide_ranges_at(selected, i).end);
    return err == TIDE_OK ? tide_block_index_match(reader, &matcher, 1, out) : err;
}

/* Prefetches the pages with a pair for the chunks from *end on, and moves *end past them. */
static enum tide_err filters_prefetch(const struct tide_block_index_reader *reader,
                                      const struct tide_logs_selection *selection,
                                      const struct tide_label *pair, size_t *end)
{
    const uint64_t item = tide__logs_filter_item(pair, 0);
    struct tide_extent pages[PREFETCH_PAGES_MAX];
    size_t count = 0;

    for (; *end < selection->chunk_count && count < PREFETCH_PAGES_MAX; ++*end) {
        const struct tide_bloom_filter *filter = &selection->chunks[*end].filter;

        if (filter->pages == 0)
            continue;
        pages[count] = tide_bloom_page(filter, item);
        count += count == 0 || pages[count].offset != pages[count - 1].offset;
    }
    return tide_page_prefetch(reader->block, &tide_bloom_page_type, pages, count, reader->diag);
}

/* Keeps the chunks that may have a pair, as metadata or as a label of a selected stream. */
static enum tide_err pair_apply(const struct tide_block_index_reader *reader,
                                const struct tide_label *pair,
                                struct tide_logs_selection *selection)
{
    struct tide_ranges labeled = {.memory.limits = reader->limits};
    size_t kept = 0;
    enum tide_err err = streams_with(reader, &selection->streams, *pair, &labeled);

    if (err == TIDE_OK && labeled.numbers == selection->streams.numbers) {
        tide_ranges_deinit(&labeled);
        return TIDE_OK;
    }
    for (size_t i = 0, end = 0; err == TIDE_OK && i < selection->chunk_count; i++) {
        const struct tide_logs_chunk_info chunk = selection->chunks[i];
        bool may_have = intersects(&labeled, chunk.streams);

        if (i == end)
            err = filters_prefetch(reader, selection, pair, &end);
        if (err == TIDE_OK && !may_have)
            err = tide_bloom_test(reader, &chunk.filter, tide__logs_filter_item(pair, chunk.number),
                                  &may_have);
        if (may_have)
            selection->chunks[kept++] = chunk;
    }
    selection->chunk_count = kept;
    tide_ranges_deinit(&labeled);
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
    for (size_t i = 0; err == TIDE_OK && i < query->pair_count && selection->chunk_count > 0; i++) {
        err = tide_query_check(reader->limits);
        if (err == TIDE_OK)
            err = pair_apply(reader, &query->pairs[i], selection);
    }
    return err;
}
