/* Encodes and decodes the header of a block, its table of chunks and its lists of runs. */
#include "block_private.h"

#include "tide/base/mem.h"
#include "tide/blockfile/entry_header.h"

#define LEADING_NAME "service_name"
#define RUN_BYTES_MIN 6u

enum {
    COLUMN_BYTES = TIDE_BTREE_COLUMNS_COMMON,
    COLUMN_MIN_NS,
    COLUMN_LENGTH_NS,
    COLUMN_FIRST_STREAM,
    COLUMN_END_STREAM,
    COLUMN_CHUNK_OFFSET,
    COLUMN_CHUNK_BYTES,
    COLUMN_RUNS_OFFSET,
    COLUMN_RUNS_BYTES,
    COLUMN_FILTER_OFFSET,
    COLUMN_FILTER_BYTES,
    COLUMN_FILTER_PAGES,
    COLUMN_TEXT_INDEX, /* From here on, only in blocks that need them. */
    COLUMN_SECOND_FRAME_BYTES,
    COLUMNS = COLUMN_SECOND_FRAME_BYTES + TIDE_LOGS_PAGES - 1
};

/* ---- Streams ---- */

int tide__logs_service_cmp(struct tide_labels a, struct tide_labels b)
{
    return tide_slice_cmp(tide_labels_get(a, TIDE_SLICE(LEADING_NAME)),
                          tide_labels_get(b, TIDE_SLICE(LEADING_NAME)));
}

int tide__logs_stream_cmp(struct tide_labels a, struct tide_labels b)
{
    const int order = tide__logs_service_cmp(a, b);

    return order != 0 ? order : tide_labels_cmp(a, b);
}

enum tide_err tide_logs_stream_read(struct tide_block_labels *reader, uint32_t stream,
                                    struct tide_labels *labels, uint32_t *key)
{
    uint32_t row;
    const enum tide_err err = tide_btree_seek_row(&reader->series, stream, &row);

    if (err == TIDE_OK && key != NULL)
        *key = (uint32_t)tide_btree_get(reader->series.leaf, TIDE_BLOCK_SERIES_HASH, row);
    return err == TIDE_OK && labels != NULL ? tide_block_labels_get(reader, row, labels) : err;
}

/* ---- The header ---- */

void tide__logs_header_write(const struct tide_block_entry *entry, uint32_t chunk_count,
                             struct tide_slice chunks, struct tide_slice index,
                             struct tide_buf *out)
{
    tide_entry_header_write(entry, chunk_count, out);
    tide_buf_slice(out, chunks);
    tide_buf_bytes(out, index);
}

static enum tide_err header_open(struct tide_blockfile *file, struct tide_slice header,
                                 struct tide_diag *diag)
{
    struct tide__logs_block *block = (struct tide__logs_block *)file;
    struct tide_block_entry *entry = &file->entry;
    struct tide_reader r = tide_reader(header);
    struct tide_slice chunks, index;
    enum tide_err err;

    entry->signal = TIDE_SIGNAL_LOGS;
    block->chunk_count = tide_entry_header_read(&r, block->tenant, entry);
    chunks = tide_get_bytes(&r);
    index = tide_get_bytes(&r);
    block->chunks.columns_min = COLUMN_TEXT_INDEX;
    err = tide_get_end(&r);
    if (err == TIDE_OK)
        err = tide_btree_parse(chunks, &block->chunks.root);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the header is inconsistent");
    if (err != TIDE_OK)
        return err;
    file->memory_bytes += block->chunks.root->cached.memory_bytes;
    return tide_block_index_open(&file->index, index, entry->series, diag);
}

static void header_close(struct tide_blockfile *file)
{
    tide_mem_free(tide__logs_block(file)->chunks.root);
}

const struct tide_block_format tide_logs_block_format = {.magic = "TIDELOG1",
                                                         .version = 1,
                                                         .leading_names = {LEADING_NAME, "", ""},
                                                         .compare = tide__logs_stream_cmp,
                                                         .struct_bytes =
                                                             sizeof(struct tide__logs_block),
                                                         .header_open = header_open,
                                                         .header_close = header_close};

/* ---- The table of chunks ---- */

enum tide_err tide__logs_chunks_write(struct tide_page_writer *file,
                                      const struct tide_logs_chunk_info *chunks, size_t count,
                                      struct tide_buf *root, struct tide_diag *diag)
{
    struct tide_btree_writer tree = {.file = file, .columns = COLUMN_TEXT_INDEX};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++)
        if (chunks[i].text_index != TIDE_LOGS_INDEX_NONE ||
            chunks[i].frame_bytes[TIDE_LOGS_PAGE_TIMES] > 0)
            tree.columns = COLUMNS;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_logs_chunk_info *c = &chunks[i];
        uint64_t values[COLUMNS] = {[TIDE_BTREE_COLUMN_KEY] = i,
                                    [COLUMN_BYTES] = c->bytes,
                                    [COLUMN_MIN_NS] = (uint64_t)c->min_ns,
                                    [COLUMN_LENGTH_NS] = (uint64_t)(c->max_ns - c->min_ns),
                                    [COLUMN_FIRST_STREAM] = c->streams.first,
                                    [COLUMN_END_STREAM] = c->streams.end,
                                    [COLUMN_CHUNK_OFFSET] = c->offset,
                                    [COLUMN_CHUNK_BYTES] = c->frame_bytes[0],
                                    [COLUMN_RUNS_OFFSET] = c->runs.offset,
                                    [COLUMN_RUNS_BYTES] = c->runs.bytes,
                                    [COLUMN_FILTER_OFFSET] = c->filter.first.offset,
                                    [COLUMN_FILTER_BYTES] = c->filter.first.bytes,
                                    [COLUMN_FILTER_PAGES] = c->filter.pages,
                                    [COLUMN_TEXT_INDEX] = c->text_index};

        for (size_t page = 1; page < TIDE_LOGS_PAGES; page++)
            values[COLUMN_SECOND_FRAME_BYTES + page - 1] = c->frame_bytes[page];
        err = tide_btree_add(&tree, values, (struct tide_slice){NULL, 0}, diag);
    }
    if (err == TIDE_OK)
        err = tide_btree_finish(&tree, root, diag);
    tide_btree_writer_deinit(&tree);
    return err;
}

static enum tide_err chunk_read(struct tide_btree_cursor *cursor, uint32_t number,
                                struct tide_logs_chunk_info *out)
{
    const struct tide_block_entry *entry = &cursor->reader->block->entry;
    uint64_t v[COLUMNS];
    uint32_t row;
    const enum tide_err err = tide_btree_seek_row(cursor, number, &row);

    if (err != TIDE_OK)
        return err;
    for (unsigned i = 0; i < COLUMNS; i++)
        v[i] = i < COLUMN_TEXT_INDEX || cursor->leaf->column_count >= COLUMNS
                   ? tide_btree_get(cursor->leaf, i, row)
                   : 0;
    *out = (struct tide_logs_chunk_info){
        .number = number,
        .bytes = (uint32_t)v[COLUMN_BYTES],
        .min_ns = (int64_t)v[COLUMN_MIN_NS],
        .max_ns = (int64_t)(v[COLUMN_MIN_NS] + v[COLUMN_LENGTH_NS]),
        .streams = {(uint32_t)v[COLUMN_FIRST_STREAM], (uint32_t)v[COLUMN_END_STREAM]},
        .offset = v[COLUMN_CHUNK_OFFSET],
        .frame_bytes = {(uint32_t)v[COLUMN_CHUNK_BYTES]},
        .runs = {v[COLUMN_RUNS_OFFSET], (uint32_t)v[COLUMN_RUNS_BYTES]},
        .filter = {{v[COLUMN_FILTER_OFFSET], (uint32_t)v[COLUMN_FILTER_BYTES]},
                   (uint32_t)v[COLUMN_FILTER_PAGES]}};
    for (size_t page = 1; page < TIDE_LOGS_PAGES; page++)
        out->frame_bytes[page] = (uint32_t)v[COLUMN_SECOND_FRAME_BYTES + page - 1];
    if (v[COLUMN_TEXT_INDEX] <= TIDE_LOGS_INDEX_WORDS) /* A later kind of index is not used. */
        out->text_index = (enum tide_logs_text_index)v[COLUMN_TEXT_INDEX];
    if (out->bytes > TIDE_LOGS_CHUNK_BYTES_MAX || out->min_ns < 0 || out->max_ns < out->min_ns ||
        tide_logs_ms(out->min_ns) < entry->min_ms || tide_logs_ms(out->max_ns) > entry->max_ms ||
        out->streams.first >= out->streams.end || out->streams.end > entry->series)
        return tide_block_index_corrupt(cursor->reader, "a chunk is out of range");
    return TIDE_OK;
}

enum tide_err tide__logs_chunks_each(const struct tide_block_index_reader *reader,
                                     enum tide_err (*visit)(void *context,
                                                            const struct tide_logs_chunk_info *),
                                     void *context)
{
    const struct tide__logs_block *block = tide__logs_block(reader->block);
    struct tide_ranges all = {.memory.limits = NULL};
    struct tide_btree_cursor cursor = {.reader = reader, .tree = &block->chunks, .wanted = &all};
    enum tide_err err = tide_ranges_add(&all, 0, block->chunk_count);

    for (uint32_t i = 0; err == TIDE_OK && i < block->chunk_count; i++) {
        struct tide_logs_chunk_info chunk;

        err = chunk_read(&cursor, i, &chunk);
        if (err == TIDE_OK)
            err = visit(context, &chunk);
    }
    tide_btree_release(&cursor);
    tide_ranges_deinit(&all);
    return err;
}

/* ---- Runs ---- */

void tide__logs_run_put(const struct tide_logs_block_run *run, struct tide_logs_block_run *last,
                        struct tide_buf *out)
{
    tide_buf_varint(out, (int64_t)run->stats.stream - last->stats.stream);
    tide_buf_uvarint(out, run->stats.count);
    tide_buf_uvarint(out, run->stats.bytes);
    tide_buf_varint(out, run->stats.min_ns - last->stats.min_ns);
    tide_buf_uvarint(out, (uint64_t)(run->stats.max_ns - run->stats.min_ns));
    tide_buf_varint(out, (int64_t)(run->sequence - last->sequence));
    *last = *run;
}

void tide__logs_run_get(struct tide_reader *r, struct tide_logs_block_run *last)
{
    struct tide_logs_run_stats *run = &last->stats;

    run->stream += (uint32_t)tide_get_varint(r);
    run->count = (uint32_t)tide_get_uvarint_max(r, TIDE_LOGS_CHUNK_BYTES_MAX);
    run->bytes = (uint32_t)tide_get_uvarint_max(r, TIDE_LOGS_CHUNK_BYTES_MAX);
    run->min_ns = (int64_t)((uint64_t)run->min_ns + (uint64_t)tide_get_varint(r));
    run->max_ns = (int64_t)((uint64_t)run->min_ns + tide_get_uvarint(r));
    last->sequence += (uint64_t)tide_get_varint(r);
    if (run->count == 0 || run->min_ns < 0 || run->max_ns < run->min_ns)
        tide_get_fail(r);
}

static enum tide_err runs_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_reader r = tide_reader(raw);
    struct tide_logs_block_run run = {.sequence = 0};
    const size_t count = tide_get_count(&r, RUN_BYTES_MIN);
    const size_t bytes = sizeof(struct tide_logs_runs_page) + count * sizeof(run);
    struct tide_logs_runs_page *page;

    if (count == 0 || count > TIDE__CHUNK_RUNS_MAX)
        return TIDE_ERR_CORRUPT;
    page = tide_mem_alloc(bytes);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->base.memory_bytes = bytes;
    page->count = count;
    for (size_t i = 0; i < count; i++) {
        tide__logs_run_get(&r, &run);
        page->runs[i] = run;
    }
    if (tide_get_end(&r) != TIDE_OK) {
        tide_mem_free(page);
        return TIDE_ERR_CORRUPT;
    }
    *out = &page->base;
    return TIDE_OK;
}

const struct tide_page_type tide_logs_runs_page_type = {.name = "a list of runs",
                                                        .parse = runs_parse};

enum tide_err tide_logs_runs_load(const struct tide_block_index_reader *reader,
                                  const struct tide_logs_chunk_info *chunk,
                                  struct tide_logs_runs_page **out)
{
    struct tide_cached_page *cached;
    struct tide_logs_runs_page *page;
    uint64_t bytes = 0;
    bool fits = true;
    const enum tide_err err = tide_page_load(reader->block, &tide_logs_runs_page_type, chunk->runs,
                                             &cached, reader->diag);

    if (err != TIDE_OK)
        return err;
    page = (struct tide_logs_runs_page *)cached;
    for (size_t i = 0; i < page->count; i++) {
        const struct tide_logs_run_stats *run = &page->runs[i].stats;

        bytes += run->bytes + (uint64_t)run->count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
        fits &= run->stream >= chunk->streams.first && run->stream < chunk->streams.end &&
                run->min_ns >= chunk->min_ns && run->max_ns <= chunk->max_ns;
    }
    if (!fits || bytes != chunk->bytes) {
        tide_page_unref(cached);
        tide_diag_set(reader->diag, "block: the runs of chunk %u do not match it", chunk->number);
        return TIDE_ERR_CORRUPT;
    }
    *out = page;
    return TIDE_OK;
}
