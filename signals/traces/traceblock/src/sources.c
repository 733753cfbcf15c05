#include "sources_private.h"

#include "tide/base/mem.h"
#include "tide/tracemodel/deletion.h"

struct tide__source_block {
    const struct tide_block_entry *entry;
    struct tide_blockfile *file;
    struct tide_span_deletion *tombstones; /* Those that apply to it. */
    size_t tombstone_count;
};

struct tide__source_chunk {
    struct tide__source_block *block;
    struct tide_traces_chunk_info info;
};

/* Notes the current block as the cause of an error that is about its content. */
static enum tide_err blame(struct tide__sources *s, enum tide_err err)
{
    if (s->block != NULL &&
        (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NOT_FOUND))
        s->bad = s->block->entry;
    return err;
}

static struct tide_block_index_reader reader_of(const struct tide__sources *s)
{
    return (struct tide_block_index_reader){s->block->file, s->limits, s->diag};
}

/* ---- Opening ---- */

static enum tide_err chunk_add(void *context, const struct tide_traces_chunk_info *info)
{
    struct tide__sources *s = context;
    const enum tide_err err =
        tide_mem_grow((void **)&s->chunks, &s->chunk_capacity, s->count + 1, sizeof(*s->chunks));

    if (err == TIDE_OK)
        s->chunks[s->count++] = (struct tide__source_chunk){s->block, *info};
    return err;
}

static enum tide_err block_open(struct tide__sources *s)
{
    const struct tide_block_input *input = s->input;
    struct tide__source_block *block = s->block;
    struct tide_block_index_reader reader;
    struct tide_blob blob;
    enum tide_err err;

    block->tombstones = tide_mem_array(input->tombstone_count, sizeof(*block->tombstones));
    if (block->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < input->tombstone_count; i++)
        if (tide_traces_tombstone_applies(&input->tombstones[i], block->entry))
            block->tombstones[block->tombstone_count++] = (struct tide_span_deletion){
                input->tombstones[i].min_ms, input->tombstones[i].max_ms,
                input->tombstones[i].item_ids};
    err = input->open(input->context, block->entry, &blob, s->diag);
    if (err == TIDE_OK)
        err = tide_blockfile_open(&tide_traces_block_format, &blob, block->entry, s->cache,
                                  &block->file, s->diag);
    if (err != TIDE_OK)
        return err;
    reader = reader_of(s);
    return tide_traces_block_chunks(&reader, chunk_add, s);
}

enum tide_err tide__sources_open(struct tide__sources *s, uint64_t cache_bytes)
{
    enum tide_err err;

    s->decoder = tide_traces_decoder_new();
    if (s->decoder == NULL || s->input == NULL)
        return s->decoder == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    s->blocks = tide_mem_array(s->input->count, sizeof(*s->blocks));
    err = s->blocks == NULL ? TIDE_ERR_NO_MEMORY : tide_block_cache_new(cache_bytes, &s->cache);
    for (size_t i = 0; err == TIDE_OK && i < s->input->count; i++) {
        s->block = &s->blocks[i];
        s->block->entry = &s->input->entries[i];
        err = blame(s, block_open(s));
    }
    return err;
}

void tide__sources_close(struct tide__sources *s)
{
    tide_traces_chunk_release(&s->pages);
    for (size_t i = 0; s->blocks != NULL && i < s->input->count; i++) {
        tide_blockfile_unref(s->blocks[i].file);
        tide_mem_free(s->blocks[i].tombstones);
    }
    tide_mem_free(s->blocks);
    tide_mem_free(s->chunks);
    tide_arena_free(s->partitioned);
    tide_block_cache_free(s->cache);
    tide_traces_decoder_free(s->decoder);
}

/* ---- Reading ---- */

struct tide__time_range tide__source_times(const struct tide__sources *s, size_t number,
                                           uint32_t *bytes)
{
    struct tide_traces_table table;

    if (s->input != NULL) {
        const struct tide_traces_chunk_info *info = &s->chunks[number].info;

        *bytes = info->bytes;
        return (struct tide__time_range){info->min_ns, info->max_ns};
    }
    /* The times are valid even if the table is not. Loading it then fails. */
    (void)tide_traces_table_open(s->pushes[number].table, &table);
    *bytes = table.bytes;
    return (struct tide__time_range){table.min_ns, table.max_ns};
}

static enum tide_err chunk_get(struct tide__sources *s, size_t number, bool columns,
                               struct tide_traces_chunk *out)
{
    struct tide_block_index_reader reader;
    enum tide_err err;

    if (s->input == NULL) {
        *out = s->pushes[number];
        return tide_traces_table_is_valid(out->table)
                   ? TIDE_OK
                   : tide_diag_err(s->diag, TIDE_ERR_CORRUPT, "the table of a push is invalid");
    }
    s->block = s->chunks[number].block;
    reader = reader_of(s);
    err = tide_traces_chunk_load(&reader, &s->chunks[number].info, columns, &s->pages);
    *out = s->pages.chunk;
    return err;
}

enum tide_err tide__source_load(struct tide__sources *s, size_t number, bool decodes,
                                struct tide_traces_table *out)
{
    struct tide_traces_chunk chunk;
    enum tide_err err = s->limits == NULL ? TIDE_OK : tide_query_check(s->limits);

    if (s->stop != NULL && atomic_load_explicit(s->stop, memory_order_relaxed))
        err = tide_diag_err(s->diag, TIDE_ERR_CANCELED, "the flush was stopped");
    if (err == TIDE_OK)
        err = chunk_get(s, number, decodes, &chunk);
    if (err == TIDE_OK && decodes)
        err = tide_traces_decoder_open(s->decoder, chunk, s->diag);
    if (err == TIDE_OK)
        (void)tide_traces_table_open(chunk.table, out);
    return blame(s, err);
}

enum tide_err tide__source_trace(struct tide__sources *s, size_t index, unsigned columns,
                                 struct tide_trace *out)
{
    return blame(s, tide_traces_decoder_trace(s->decoder, index, columns, out, s->diag));
}

bool tide__source_owns(const struct tide__sources *s, struct tide_trace_id id)
{
    return s->block == NULL || tide_traces_block_owns(s->block->entry, id, s->input->identity_seed);
}

bool tide__source_may_delete(const struct tide__sources *s, struct tide_trace_id id, int64_t min_ns,
                             int64_t max_ns)
{
    const size_t count = s->block == NULL ? 0 : s->block->tombstone_count;
    const uint32_t key = count == 0 ? 0 : tide_trace_id_key(id, s->input->identity_seed);

    for (size_t i = 0; i < count; i++)
        if (tide_span_deletion_overlaps(&s->block->tombstones[i], key, min_ns, max_ns))
            return true;
    return false;
}

bool tide__source_deletes(const struct tide__sources *s, struct tide_trace_id id,
                          const struct tide_span *span)
{
    const size_t count = s->block == NULL ? 0 : s->block->tombstone_count;
    const uint32_t key = count == 0 ? 0 : tide_trace_id_key(id, s->input->identity_seed);

    for (size_t i = 0; i < count; i++)
        if (tide_span_deletion_has(&s->block->tombstones[i], key, id, span))
            return true;
    return false;
}
