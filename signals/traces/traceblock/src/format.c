/* Encodes and decodes the header of a block and its table of chunks, and loads chunks. */
#include "block_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/blockfile/entry_header.h"

enum {
    COLUMN_FRAGMENTS = TIDE_BTREE_COLUMNS_COMMON,
    COLUMN_SPANS,
    COLUMN_SIZE,
    COLUMN_MIN_NS,
    COLUMN_MAX_NS,
    COLUMN_LAST_FIRST_NS,
    COLUMN_DURATION_NS,
    COLUMN_FLAGS,
    COLUMN_OFFSET,
    COLUMN_TABLE_BYTES,
    COLUMN_COLUMNS_BYTES,
    COLUMN_BLOOM_OFFSET,
    COLUMN_BLOOM_BYTES,
    COLUMN_BLOOM_PAGES,
    PLAIN_COLUMNS, /* Blocks without typed chunks end here. */
    COLUMN_RESOURCES_OFFSET = PLAIN_COLUMNS,
    COLUMN_RESOURCES_BYTES,
    COLUMN_RANGES_OFFSET,
    COLUMN_RANGES_BYTES,
    COLUMN_RANGES_START,
    COLUMN_SECOND_FRAME_BYTES,
    COLUMNS = COLUMN_SECOND_FRAME_BYTES + TIDE_CHUNK_PAGES_MAX - 1
};
enum { FLAG_ERROR = 1, FLAG_PIECE = 2, FLAG_TYPED = 4 };

/* ---- The header ---- */

static enum tide_err operation_pages_read(struct tide__traces_block *block, struct tide_reader *r)
{
    const size_t count = r->rest.len / TIDE__EXTENT_BYTES;

    block->operation_pages = tide_mem_array(count, sizeof(*block->operation_pages));
    if (block->operation_pages == NULL)
        return TIDE_ERR_NO_MEMORY;
    block->operation_page_count = count;
    block->file.memory_bytes += count * sizeof(*block->operation_pages);
    for (size_t i = 0, end = 0; i < count; i++) {
        struct tide_extent *page = &block->operation_pages[i];

        page->offset = tide_get_u64(r);
        page->bytes = tide_get_u32(r);
        if (page->offset < end) /* Else a small file could take long to read. */
            tide_get_fail(r);
        end = (size_t)page->offset + page->bytes;
    }
    return tide_get_end(r);
}

static enum tide_err header_open(struct tide_blockfile *file, struct tide_slice header,
                                 struct tide_diag *diag)
{
    struct tide__traces_block *block = (struct tide__traces_block *)file;
    struct tide_reader r = tide_reader(header);
    struct tide_slice root;
    enum tide_err err;

    file->entry.signal = TIDE_SIGNAL_TRACES;
    block->chunk_count = tide_entry_header_read(&r, block->tenant, &file->entry);
    block->chunks.columns_min = PLAIN_COLUMNS;
    root = tide_get_bytes(&r);
    err = operation_pages_read(block, &r);
    if (err == TIDE_OK)
        err = tide_btree_parse(root, &block->chunks.root);
    if (err == TIDE_OK)
        file->memory_bytes += block->chunks.root->cached.memory_bytes;
    else if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "block: the header is inconsistent");
    return err;
}

static void header_close(struct tide_blockfile *file)
{
    tide_mem_free(tide__traces_block(file)->chunks.root);
    tide_mem_free(tide__traces_block(file)->operation_pages);
}

/* It has no index of labels, and so no order of series. */
const struct tide_block_format tide_traces_block_format = {.magic = "TIDETRC1",
                                                           .version = 1,
                                                           .struct_bytes =
                                                               sizeof(struct tide__traces_block),
                                                           .header_open = header_open,
                                                           .header_close = header_close};

/* ---- The table of chunks ---- */

void tide__traces_chunk_describe(struct tide_traces_chunk_info *chunk,
                                 const struct tide_trace *trace)
{
    if (trace->spans[0].start_ns > chunk->last_first_ns)
        chunk->last_first_ns = trace->spans[0].start_ns;
    for (size_t i = 0; i < trace->span_count; i++) {
        if (trace->spans[i].duration_ns > chunk->duration_max_ns)
            chunk->duration_max_ns = trace->spans[i].duration_ns;
        chunk->has_error |= trace->spans[i].status == TIDE_SPAN_STATUS_ERROR;
    }
}

static void row_of(const struct tide_traces_chunk_info *c, uint64_t row[COLUMNS])
{
    row[TIDE_BTREE_COLUMN_KEY] = c->number;
    row[COLUMN_FRAGMENTS] = c->fragment_count;
    row[COLUMN_SPANS] = c->span_count;
    row[COLUMN_SIZE] = c->bytes;
    row[COLUMN_MIN_NS] = (uint64_t)c->min_ns;
    row[COLUMN_MAX_NS] = (uint64_t)c->max_ns;
    row[COLUMN_LAST_FIRST_NS] = (uint64_t)c->last_first_ns;
    row[COLUMN_DURATION_NS] = (uint64_t)c->duration_max_ns;
    row[COLUMN_FLAGS] = (c->has_error ? FLAG_ERROR : 0u) | (c->is_piece ? FLAG_PIECE : 0u) |
                        (c->is_typed ? FLAG_TYPED : 0u);
    row[COLUMN_OFFSET] = c->table.offset;
    row[COLUMN_TABLE_BYTES] = c->table.bytes;
    row[COLUMN_COLUMNS_BYTES] = c->frame_bytes[0];
    row[COLUMN_BLOOM_OFFSET] = c->filter.first.offset;
    row[COLUMN_BLOOM_BYTES] = c->filter.first.bytes;
    row[COLUMN_BLOOM_PAGES] = c->filter.pages;
    row[COLUMN_RESOURCES_OFFSET] = c->resources.offset;
    row[COLUMN_RESOURCES_BYTES] = c->resources.bytes;
    row[COLUMN_RANGES_OFFSET] = c->ranges.offset;
    row[COLUMN_RANGES_BYTES] = c->ranges.bytes;
    row[COLUMN_RANGES_START] = c->ranges_start;
    for (size_t i = 1; i < TIDE_CHUNK_PAGES_MAX; i++)
        row[COLUMN_SECOND_FRAME_BYTES + i - 1] = c->frame_bytes[i];
}

static struct tide_traces_chunk_info chunk_of(const uint64_t row[COLUMNS])
{
    return (struct tide_traces_chunk_info){
        .number = (uint32_t)row[TIDE_BTREE_COLUMN_KEY],
        .fragment_count = (uint32_t)row[COLUMN_FRAGMENTS],
        .span_count = (uint32_t)row[COLUMN_SPANS],
        .bytes = (uint32_t)row[COLUMN_SIZE],
        .min_ns = (int64_t)row[COLUMN_MIN_NS],
        .max_ns = (int64_t)row[COLUMN_MAX_NS],
        .last_first_ns = (int64_t)row[COLUMN_LAST_FIRST_NS],
        .duration_max_ns = (int64_t)row[COLUMN_DURATION_NS],
        .has_error = (row[COLUMN_FLAGS] & FLAG_ERROR) != 0,
        .is_piece = (row[COLUMN_FLAGS] & FLAG_PIECE) != 0,
        .is_typed = (row[COLUMN_FLAGS] & FLAG_TYPED) != 0,
        .resources = {row[COLUMN_RESOURCES_OFFSET], (uint32_t)row[COLUMN_RESOURCES_BYTES]},
        .ranges = {row[COLUMN_RANGES_OFFSET], (uint32_t)row[COLUMN_RANGES_BYTES]},
        .ranges_start = (uint32_t)row[COLUMN_RANGES_START],
        .table = {row[COLUMN_OFFSET], (uint32_t)row[COLUMN_TABLE_BYTES]},
        .frame_bytes = {(uint32_t)row[COLUMN_COLUMNS_BYTES]},
        .filter = {{row[COLUMN_BLOOM_OFFSET], (uint32_t)row[COLUMN_BLOOM_BYTES]},
                   (uint32_t)row[COLUMN_BLOOM_PAGES]}};
}

enum tide_err tide__traces_chunks_write(struct tide_page_writer *file,
                                        const struct tide_traces_chunk_info *chunks, size_t count,
                                        struct tide_buf *root, struct tide_diag *diag)
{
    struct tide_btree_writer tree = {.file = file, .columns = PLAIN_COLUMNS};
    uint64_t row[COLUMNS] = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++)
        if (chunks[i].is_typed)
            tree.columns = COLUMNS;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        row_of(&chunks[i], row);
        err = tide_btree_add(&tree, row, (struct tide_slice){NULL, 0}, diag);
    }
    if (err == TIDE_OK)
        err = tide_btree_finish(&tree, root, diag);
    tide_btree_writer_deinit(&tree);
    return err;
}

uint32_t tide_traces_block_chunk_count(const struct tide_blockfile *block)
{
    return tide__traces_block(block)->chunk_count;
}

static enum tide_err chunk_read(struct tide_btree_cursor *cursor, uint32_t number,
                                struct tide_traces_chunk_info *out)
{
    const struct tide_blockfile *block = cursor->reader->block;
    uint64_t row[COLUMNS];
    uint32_t index;
    const enum tide_err err = tide_btree_seek_row(cursor, number, &index);

    if (err != TIDE_OK)
        return err;
    for (unsigned column = 0; column < COLUMNS; column++)
        row[column] =
            column < cursor->leaf->column_count ? tide_btree_get(cursor->leaf, column, index) : 0;
    *out = chunk_of(row);
    for (size_t i = 1; i < TIDE_CHUNK_PAGES_MAX; i++)
        out->frame_bytes[i] = (uint32_t)row[COLUMN_SECOND_FRAME_BYTES + i - 1];
    if (out->is_typed && cursor->leaf->column_count < COLUMNS)
        return tide_block_index_corrupt(cursor->reader,
                                        "a chunk has the layout of an unreleased version");
    if (out->number != number || number >= tide_traces_block_chunk_count(block) ||
        out->bytes > TIDE_TRACES_CHUNK_BYTES_MAX ||
        out->span_count > out->bytes / TIDE_SPAN_OVERHEAD_BYTES ||
        out->fragment_count > out->span_count || out->min_ns < 0 ||
        out->last_first_ns < out->min_ns || out->max_ns < out->last_first_ns ||
        tide_span_ms(out->min_ns) < block->entry.min_ms ||
        tide_span_ms(out->max_ns) > block->entry.max_ms)
        return tide_block_index_corrupt(cursor->reader, "a chunk is out of range");
    return TIDE_OK;
}

enum tide_err tide_traces_block_chunk(const struct tide_block_index_reader *reader, uint32_t number,
                                      struct tide_traces_chunk_info *out)
{
    struct tide_btree_cursor cursor = {.reader = reader,
                                       .tree = &tide__traces_block(reader->block)->chunks};
    const enum tide_err err = chunk_read(&cursor, number, out);

    tide_btree_release(&cursor);
    return err;
}

enum tide_err tide_traces_block_chunks(
    const struct tide_block_index_reader *reader,
    enum tide_err (*visit)(void *context, const struct tide_traces_chunk_info *), void *context)
{
    const struct tide__traces_block *block = tide__traces_block(reader->block);
    struct tide_ranges all = {.memory.limits = NULL};
    struct tide_btree_cursor cursor = {.reader = reader, .tree = &block->chunks, .wanted = &all};
    struct tide_traces_chunk_info chunk;
    enum tide_err err = tide_ranges_add(&all, 0, block->chunk_count);

    for (uint32_t number = 0; err == TIDE_OK && number < block->chunk_count; number++)
        if ((err = chunk_read(&cursor, number, &chunk)) == TIDE_OK)
            err = visit(context, &chunk);
    tide_btree_release(&cursor);
    tide_ranges_deinit(&all);
    return err;
}

/* ---- Chunks ---- */

static enum tide_err table_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    return tide_traces_table_is_valid(raw) ? tide_bytes_page_parse(raw, out) : TIDE_ERR_CORRUPT;
}

const struct tide_page_type tide_traces_table_page_type = {.name = "a table of traces",
                                                           .parse = table_parse};

struct resources_page {
    struct tide_cached_page base;
    struct tide_arena *arena; /* Also has this structure. */
    struct tide_traces_resources resources;
};

static enum tide_err resources_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_arena *arena = tide_arena_new_small();
    struct resources_page *page =
        arena == NULL ? NULL : tide_arena_new_array(arena, 1, sizeof(*page));
    const enum tide_err err = page == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide_traces_resources_read(raw, arena, &page->resources);

    if (err != TIDE_OK) {
        tide_arena_free(arena);
        return err;
    }
    page->arena = arena;
    page->base.memory_bytes = tide_arena_bytes(arena);
    *out = &page->base;
    return TIDE_OK;
}

static void resources_free(struct tide_cached_page *page)
{
    tide_arena_free(((struct resources_page *)page)->arena);
}

static const struct tide_page_type resources_page_type = {"a table of resources", resources_parse,
                                                          resources_free};

static struct tide_chunk_pages columns_of(const struct tide_block_index_reader *reader,
                                          const struct tide_traces_chunk_info *chunk)
{
    return (struct tide_chunk_pages){.reader = *reader,
                                     .offset = chunk->table.offset + chunk->table.bytes,
                                     .frame_bytes = chunk->frame_bytes,
                                     .count = TIDE_CHUNK_PAGES_MAX};
}

enum tide_err tide_traces_chunk_prefetch(const struct tide_block_index_reader *reader,
                                         const struct tide_traces_chunk_info *chunk,
                                         struct tide_prefetch_buffer *buffer)
{
    const struct tide_chunk_pages columns = columns_of(reader, chunk);
    struct tide_extent extents[TIDE_CHUNK_PAGES_MAX + 2];
    size_t count = tide_chunk_pages_extents(&columns, UINT32_MAX, extents);
    struct tide_cached_page *first =
        count == 0 ? NULL : tide_page_peek(reader->block, &tide_chunk_page_type, extents[0]);

    tide_page_unref(first);
    if (first != NULL)
        return TIDE_OK;
    /* A buffer parses nothing, so pages of other types can come with the same request. */
    TIDE_ASSERT(buffer != NULL);
    extents[count++] = chunk->table;
    if (chunk->is_typed)
        extents[count++] = chunk->resources;
    return tide_prefetch_buffer_fill(buffer, reader->block, &tide_chunk_page_type, extents, count,
                                     reader->diag);
}

static enum tide_err columns_open(const struct tide_block_index_reader *reader,
                                  const struct tide_traces_chunk_info *chunk,
                                  struct tide_traces_chunk_pages *pages)
{
    struct tide_extent extents[TIDE_CHUNK_PAGES_MAX];
    enum tide_err err = TIDE_OK;

    pages->columns = columns_of(reader, chunk);
    /* One request for all pages is faster than one after another for those that are needed. */
    if (reader->block->blob.remote && chunk->frame_bytes[1] > 0)
        err = tide_page_prefetch(reader->block, &tide_chunk_page_type, extents,
                                 tide_chunk_pages_extents(&pages->columns, UINT32_MAX, extents),
                                 reader->diag);
    return err == TIDE_OK
               ? tide_chunk_pages_open(&pages->columns, &pages->chunk.columns, &pages->chunk.pager)
               : err;
}

enum tide_err tide_traces_chunk_load(const struct tide_block_index_reader *reader,
                                     const struct tide_traces_chunk_info *chunk, bool columns,
                                     struct tide_traces_chunk_pages *pages)
{
    struct tide_traces_table table;
    enum tide_err err;

    tide_traces_chunk_release(pages);
    err = tide_page_load(reader->block, &tide_traces_table_page_type, chunk->table, &pages->table,
                         reader->diag);
    if (err != TIDE_OK)
        return err;
    pages->chunk.table = ((const struct tide_bytes_page *)pages->table)->bytes;
    if (!tide_traces_table_open(pages->chunk.table, &table) ||
        table.fragment_count != chunk->fragment_count || table.span_count != chunk->span_count ||
        table.bytes != chunk->bytes || table.min_ns != chunk->min_ns ||
        table.max_ns != chunk->max_ns)
        return tide_diag_err(reader->diag, TIDE_ERR_CORRUPT,
                             "block: the table of chunk %u does not match it", chunk->number);
    if (columns && chunk->is_typed) {
        err = tide_page_load(reader->block, &resources_page_type, chunk->resources,
                             &pages->resources, reader->diag);
        if (err != TIDE_OK)
            return err;
        pages->chunk.resources = &((struct resources_page *)pages->resources)->resources;
    }
    return columns ? columns_open(reader, chunk, pages) : TIDE_OK;
}

void tide_traces_chunk_release(struct tide_traces_chunk_pages *pages)
{
    tide_page_unref(pages->table);
    tide_chunk_pages_close(&pages->columns);
    tide_page_unref(pages->resources);
    *pages = (struct tide_traces_chunk_pages){.table = NULL};
}

/* ---- Deletions ---- */

bool tide_traces_tombstone_applies(const struct tide_tombstone *tombstone,
                                   const struct tide_block_entry *block)
{
    return tombstone->signal == TIDE_SIGNAL_TRACES && tombstone->shard == block->shard &&
           tombstone->index > block->index && tombstone->min_ms <= block->max_ms &&
           tombstone->max_ms >= block->min_ms &&
           tide_matchers_match(tombstone->matchers, tombstone->matcher_count,
                               (struct tide_labels){NULL, 0});
}
