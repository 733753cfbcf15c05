/* Checks a whole block: its checksums, its index, and each chunk against all that describes it. */
#include "block_private.h"
#include "terms_private.h"

#include "tide/base/mem.h"

struct check {
    struct tide_block_labels streams;
    struct tide_logs_decoder *decoder;
    struct tide_bloom_items terms;
    uint64_t entries;
    uint64_t end; /* The last chunk ends here in the file. */
    int64_t min_ns, max_ns;
};

static enum tide_err mismatch(const struct check *c, const struct tide_logs_chunk_info *chunk,
                              const char *what)
{
    tide_diag_set(c->streams.reader.diag, "block: chunk %u does not match %s", chunk->number, what);
    return TIDE_ERR_CORRUPT;
}

static uint64_t batch_bytes(const struct tide_logs_batch *batch)
{
    const size_t n = batch->count;

    return batch->line_offsets[n] - batch->line_offsets[0] - n +
           (batch->metadata == NULL ? 0 : batch->metadata_offsets[n] - batch->metadata_offsets[0]);
}

static enum tide_err run_verify(struct check *c, const struct tide_logs_chunk_info *chunk, size_t i,
                                const struct tide_logs_run_stats *run)
{
    struct tide_block_time_range times;
    struct tide_logs_batch batch;
    uint32_t row;
    enum tide_err err = tide_btree_seek_row(&c->streams.series, run->stream, &row);

    if (err == TIDE_OK)
        err = tide_logs_decoder_batch(c->decoder, i, (struct tide_labels){NULL, 0}, 0, INT64_MAX,
                                      &batch, c->streams.reader.diag);
    if (err != TIDE_OK)
        return err;
    if (batch.count != run->count || batch.times_ns[0] != run->min_ns ||
        batch.times_ns[batch.count - 1] != run->max_ns || batch_bytes(&batch) != run->bytes)
        return mismatch(c, chunk, "its runs");
    times = tide_block_time_range_read(c->streams.series.leaf, row);
    if (tide_logs_ms(run->min_ns) < times.min_ms || tide_logs_ms(run->max_ns) > times.max_ms)
        return mismatch(c, chunk, "the time range of a stream");
    c->entries += run->count;
    c->min_ns = run->min_ns < c->min_ns ? run->min_ns : c->min_ns;
    c->max_ns = run->max_ns > c->max_ns ? run->max_ns : c->max_ns;
    return tide__logs_pairs_add_batch(&c->terms, chunk->number, &batch);
}

static enum tide_err filter_verify(struct check *c, const struct tide_logs_chunk_info *chunk)
{
    bool found = true;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && found && i < c->terms.count; i++)
        err = tide_bloom_test(&c->streams.reader, &chunk->filter, c->terms.items[i], &found);
    c->terms.count = 0;
    return err != TIDE_OK || found ? err : mismatch(c, chunk, "its Bloom filter");
}

static enum tide_err chunk_verify(void *context, const struct tide_logs_chunk_info *chunk)
{
    struct check *c = context;
    const struct tide_block_index_reader *reader = &c->streams.reader;
    struct tide_logs_runs_page *runs = NULL;
    struct tide_logs_chunk_pages pages = {.reader = reader, .chunk = chunk};
    size_t count = 0;
    enum tide_logs_text_index level = chunk->text_index;
    enum tide_err err = chunk->offset < c->end ? mismatch(c, chunk, "its place in the file")
                                               : tide_logs_runs_load(reader, chunk, &runs);

    c->end = chunk->offset;
    for (size_t i = 0; i < TIDE_LOGS_PAGES; i++)
        c->end += chunk->frame_bytes[i];
    if (err == TIDE_OK)
        err = tide_logs_chunk_open(&pages, c->decoder, NULL);
    if (err == TIDE_OK) {
        (void)tide_logs_decoder_runs(c->decoder, &count);
        if (count != runs->count)
            err = mismatch(c, chunk, "its runs");
    }
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = run_verify(c, chunk, i, &runs->runs[i].stats);
    if (err == TIDE_OK && level != TIDE_LOGS_INDEX_NONE)
        err = tide__logs_terms_add(&c->terms,
                                   &(struct tide__logs_text){chunk->number, .raw_bytes = SIZE_MAX},
                                   c->decoder, &level, reader->diag);
    tide_page_unref((struct tide_cached_page *)runs);
    tide_logs_chunk_close(&pages);
    return err == TIDE_OK ? filter_verify(c, chunk) : err;
}

static enum tide_err chunks_verify(struct tide_blockfile *block, struct tide_diag *diag)
{
    struct check *c = tide_mem_new(sizeof(*c));
    enum tide_err err;

    if (c == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_block_labels_init(&c->streams, (struct tide_block_index_reader){block, NULL, diag});
    c->min_ns = INT64_MAX;
    c->decoder = tide_logs_decoder_new();
    err = c->decoder == NULL ? TIDE_ERR_NO_MEMORY
                             : tide__logs_chunks_each(&c->streams.reader, chunk_verify, c);
    if (err == TIDE_OK &&
        (c->entries != block->entry.samples || tide_logs_ms(c->min_ns) != block->entry.min_ms ||
         tide_logs_ms(c->max_ns) != block->entry.max_ms))
        err =
            tide_diag_err(diag, TIDE_ERR_CORRUPT,
                          "block: the content (%llu entries) or its time range does not match "
                          "the header (%llu entries)",
                          (unsigned long long)c->entries, (unsigned long long)block->entry.samples);
    tide_block_labels_deinit(&c->streams);
    tide_logs_decoder_free(c->decoder);
    tide_mem_free(c->terms.items);
    tide_mem_free(c);
    return err;
}

enum tide_err tide__logs_content_verify(struct tide_blockfile *block, struct tide_diag *diag)
{
    const enum tide_err err = tide_block_index_verify(block, true, diag);

    return err == TIDE_OK ? chunks_verify(block, diag) : err;
}

enum tide_err tide_logs_block_verify(struct tide_blockfile *block, struct tide_diag *diag)
{
    const enum tide_err err = tide_blockfile_verify(block, diag);

    return err == TIDE_OK ? tide__logs_content_verify(block, diag) : err;
}
