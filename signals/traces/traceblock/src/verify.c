/* Checks a whole block: its checksums, and each chunk against all that describes it. */
#include "block_private.h"

#include "tide/base/mem.h"

struct check {
    struct tide_block_index_reader reader;
    struct tide_traces_decoder *decoder;
    struct tide_traces_chunk_pages pages;
    struct tide_bloom_items items;
    struct tide_buf ranges;
    struct tide_block_entry found; /* Its counts and times. */
    uint64_t end;                  /* The last chunk ends here in the file. */
};

static enum tide_err chunk_expect(const struct check *c, const struct tide_traces_chunk_info *chunk,
                                  bool matches, const char *what)
{
    return matches ? TIDE_OK
                   : tide_diag_err(c->reader.diag, TIDE_ERR_CORRUPT,
                                   "block: chunk %u does not match %s", chunk->number, what);
}

static enum tide_err spans_verify(struct check *c, const struct tide_traces_chunk_info *chunk)
{
    struct tide_traces_chunk_info found = {.last_first_ns = 0};
    enum tide_err err = tide_traces_decoder_check(c->decoder, c->reader.diag);

    for (size_t i = 0; err == TIDE_OK && i < chunk->fragment_count; i++) {
        struct tide_trace trace;

        err = tide_traces_decoder_trace(c->decoder, i, 0, &trace, c->reader.diag);
        if (err == TIDE_OK)
            tide__traces_chunk_describe(&found, &trace);
    }
    return err != TIDE_OK ? err
                          : chunk_expect(c, chunk,
                                         found.last_first_ns == chunk->last_first_ns &&
                                             found.duration_max_ns == chunk->duration_max_ns &&
                                             found.has_error == chunk->has_error &&
                                             (!chunk->is_piece || chunk->fragment_count == 1),
                                         "its row in the table");
}

/* Compares the stored ranges with c->ranges, and empties these. */
static enum tide_err ranges_verify(struct check *c, const struct tide_traces_chunk_info *chunk)
{
    struct tide_reader found = tide_reader(tide_buf_view(&c->ranges));
    struct tide_cached_page *page = NULL;
    struct tide_slice stored;
    enum tide_err err = tide__traces_ranges_load(&c->reader, chunk, &page, &stored);

    if (err == TIDE_OK)
        err = chunk_expect(c, chunk, tide_slice_eq(stored, tide_get_bytes(&found)), "its ranges");
    tide_page_unref(page);
    tide_buf_reset(&c->ranges);
    return err;
}

static enum tide_err items_verify(struct check *c, const struct tide_traces_chunk_info *chunk)
{
    bool found = true;
    enum tide_err err =
        tide__traces_items_add(c->decoder, chunk, &c->items, &c->ranges, c->reader.diag);

    if (err == TIDE_OK && chunk->is_typed)
        err = ranges_verify(c, chunk);
    while (err == TIDE_OK && found && c->items.count > 0)
        err = tide_bloom_test(&c->reader, &chunk->filter, c->items.items[--c->items.count], &found);
    return err != TIDE_OK ? err : chunk_expect(c, chunk, found, "its Bloom filter");
}

static enum tide_err chunk_verify(void *context, const struct tide_traces_chunk_info *chunk)
{
    struct check *c = context;
    enum tide_err err =
        chunk_expect(c, chunk, chunk->table.offset >= c->end, "its place in the file");

    c->end = chunk->table.offset + chunk->table.bytes;
    for (size_t i = 0; i < TIDE_CHUNK_PAGES_MAX; i++)
        c->end += chunk->frame_bytes[i];
    c->found.series += chunk->fragment_count;
    c->found.samples += chunk->span_count;
    if (tide_span_ms(chunk->min_ns) < c->found.min_ms)
        c->found.min_ms = tide_span_ms(chunk->min_ns);
    if (tide_span_ms(chunk->max_ns) > c->found.max_ms)
        c->found.max_ms = tide_span_ms(chunk->max_ns);
    if (err == TIDE_OK)
        err = tide_traces_chunk_load(&c->reader, chunk, true, &c->pages);
    if (err == TIDE_OK)
        err = tide_traces_decoder_open(c->decoder, c->pages.chunk, c->reader.diag);
    if (err == TIDE_OK)
        err = spans_verify(c, chunk);
    return err == TIDE_OK ? items_verify(c, chunk) : err;
}

static enum tide_err operation_ignore(void *context, const struct tide_span_operation *operation)
{
    (void)context;
    (void)operation;
    return TIDE_OK;
}

enum tide_err tide__traces_content_verify(struct tide_blockfile *block, struct tide_diag *diag)
{
    const struct tide_block_entry *entry = &block->entry;
    struct check *c = tide_mem_new(sizeof(*c));
    enum tide_err err;

    if (c == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->reader = (struct tide_block_index_reader){block, NULL, diag};
    c->found.min_ms = INT64_MAX;
    c->decoder = tide_traces_decoder_new();
    err = c->decoder == NULL ? TIDE_ERR_NO_MEMORY
                             : tide_traces_block_chunks(&c->reader, chunk_verify, c);
    if (err == TIDE_OK && (c->found.series != entry->series || c->found.samples != entry->samples ||
                           c->found.min_ms != entry->min_ms || c->found.max_ms != entry->max_ms))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "block: the counts or times of the chunks do not match the header");
    if (err == TIDE_OK)
        err = tide_traces_block_operations(&c->reader, TIDE_SLICE(""), operation_ignore, NULL);
    tide_traces_chunk_release(&c->pages);
    tide_traces_decoder_free(c->decoder);
    tide_mem_free(c->items.items);
    tide_buf_deinit(&c->ranges);
    tide_mem_free(c);
    return err;
}

enum tide_err tide_traces_block_verify(struct tide_blockfile *block, struct tide_diag *diag)
{
    const enum tide_err err = tide_blockfile_verify(block, diag);

    return err == TIDE_OK ? tide__traces_content_verify(block, diag) : err;
}
