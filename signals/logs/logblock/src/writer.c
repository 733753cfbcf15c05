/* Batches are collected in a segment. A full segment is sorted by stream and written as chunks. The
 * numbers of the streams are known only at the end, so the runs wait in a spill file until then. */
#include "tide/logblock/writer.h"

#include "stream_table_private.h"
#include "terms_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Parts of the memory limit. The index is written when the segment has been freed. */
#define SEGMENT_PART 2u
#define STREAMS_PART 4u
#define SPILL_PART 16u
#define FILTER_PART 8u
/* A chunk of this size ends with its service, because most queries select few services. */
#define SERVICE_CHUNK_BYTES_MIN (tide_knobs.log_chunk_bytes / 4)
/* The most bytes that the file takes for a run, with its share of a stream in the index. */
#define RUN_BYTES_MAX 96u

/* A batch in the segment. */
struct piece {
    uint64_t sequence;
    size_t offset;
    uint32_t bytes; /* Its size in the segment, and in a chunk. */
    uint32_t next;  /* The next piece of the stream, plus 1. */
};

/* Precedes the line and the metadata of an entry in the segment. */
struct entry_head {
    int64_t time_ns;
    uint32_t line_bytes, metadata_bytes;
};
static_assert(sizeof(struct entry_head) == TIDE_LOGS_ENTRY_OVERHEAD_BYTES,
              "a piece has the same size in a chunk");

/* A run of the chunk that is being built. */
struct slot {
    struct tide__logs_stream *stream;
    uint64_t sequence;
};

struct tide_logs_writer {
    struct tide_logs_writer_options options;
    struct tide_page_writer *file;
    struct tide_block_index_writer *index;
    struct tide__logs_stream_table streams;
    struct tide_block_entry entry;

    /* The segment. */
    struct tide_buf entries;
    struct piece *pieces;
    size_t piece_count, piece_capacity;
    struct tide__logs_stream **used;
    size_t used_count, used_capacity;

    /* The current chunk. */
    struct tide_logs_builder *builder;
    struct tide_logs_decoder *decoder;
    struct slot *slots;
    size_t slot_count, slot_capacity;
    struct tide_buf encoded;
    struct tide_logs_block_run last_run;

    struct tide_logs_chunk_info *chunks;
    size_t chunk_count, chunk_capacity;
    /* For each chunk: its generation, the number of its runs, and the runs with the streams' ids.
     */
    struct tide_spill_stream runs;
    uint64_t run_count;
    struct tide_bloom_items terms; /* These are the terms of the chunks from filtered_count on. */
    size_t filtered_count;
};

void tide_logs_writer_abort(struct tide_logs_writer *w)
{
    if (w == NULL)
        return;
    tide_buf_deinit(&w->entries);
    tide_page_writer_free(w->file);
    tide_block_index_writer_free(w->index);
    tide__logs_stream_table_deinit(&w->streams);
    tide_spill_stream_deinit(&w->runs);
    tide_spill_free(w->streams.spill);
    tide_logs_decoder_free(w->decoder);
    tide_buf_deinit(&w->encoded);
    tide_mem_free(w->pieces);
    tide_mem_free(w->used);
    tide_mem_free(w->slots);
    tide_mem_free(w->chunks);
    tide_mem_free(w->terms.items);
    tide_mem_free(w);
}

enum tide_err tide_logs_writer_new(const struct tide_logs_writer_options *options, const char *path,
                                   struct tide_logs_writer **out, struct tide_diag *diag)
{
    const struct tide_block_index_options index = {
        .format = &tide_logs_block_format,
        .memory_bytes_max = options->memory_bytes_max / SEGMENT_PART + 1};
    struct tide_logs_writer *w;
    enum tide_err err;

    if (options->tenant.len > TIDE_BLOCK_TENANT_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: the tenant name is too long");
    w = tide_mem_new(sizeof(*w));
    if (w == NULL)
        return TIDE_ERR_NO_MEMORY;
    w->options = *options;
    w->entry = (struct tide_block_entry){.signal = TIDE_SIGNAL_LOGS,
                                         .tenant = options->tenant,
                                         .shard = options->shard,
                                         .level = options->level,
                                         .min_ms = INT64_MAX};
    err = tide_block_index_writer_new(&index, path, &w->index);
    if (err == TIDE_OK)
        err = tide_spill_new(path, options->memory_bytes_max / SPILL_PART, &w->streams.spill);
    if (err == TIDE_OK)
        err = tide_page_writer_new(&tide_logs_block_format, path, false, &w->file, diag);
    if (err != TIDE_OK) {
        tide_logs_writer_abort(w);
        return err;
    }
    *out = w;
    return TIDE_OK;
}

uint64_t tide_logs_writer_bytes(const struct tide_logs_writer *w)
{
    return tide_page_writer_bytes(w->file) + w->entries.len + w->terms.count * sizeof(uint16_t) +
           2 * w->streams.label_bytes + (w->run_count + w->piece_count) * RUN_BYTES_MAX;
}

/* ---- Chunks ---- */

static enum tide_err filter_write(struct tide_logs_writer *w, struct tide_diag *diag)
{
    struct tide_bloom_filter filter;
    const enum tide_err err = tide_bloom_write(&w->terms, w->file, &filter, diag);

    while (w->filtered_count < w->chunk_count)
        w->chunks[w->filtered_count++].filter = filter;
    return err;
}

/* Begins the chunk in w->encoded. Its runs follow, then chunk_write() and chunk_end(). */
static enum tide_err chunk_begin(struct tide_logs_writer *w, size_t run_count,
                                 struct tide_diag *diag)
{
    struct tide_logs_chunk_info *chunk;

    if (w->chunk_count == UINT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "block: too many chunks");
    if (tide_mem_grow((void **)&w->chunks, &w->chunk_capacity, w->chunk_count + 1,
                      sizeof(*chunk)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    chunk = &w->chunks[w->chunk_count];
    *chunk = (struct tide_logs_chunk_info){.number = (uint32_t)w->chunk_count, .min_ns = INT64_MAX};
    tide_buf_uvarint(&w->runs.buf, w->streams.ended_count);
    tide_buf_uvarint(&w->runs.buf, run_count);
    return TIDE_OK;
}

static enum tide_err run_add(struct tide_logs_writer *w, struct tide__logs_stream *stream,
                             struct tide_logs_block_run run, struct tide_diag *diag)
{
    struct tide_logs_chunk_info *chunk = &w->chunks[w->chunk_count];
    const int64_t min_ns = run.stats.min_ns, max_ns = run.stats.max_ns;

    stream->min_ns = min_ns < stream->min_ns ? min_ns : stream->min_ns;
    stream->max_ns = max_ns > stream->max_ns ? max_ns : stream->max_ns;
    chunk->min_ns = min_ns < chunk->min_ns ? min_ns : chunk->min_ns;
    chunk->max_ns = max_ns > chunk->max_ns ? max_ns : chunk->max_ns;
    chunk->bytes += run.stats.bytes + run.stats.count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
    w->entry.samples += run.stats.count;
    w->run_count++;
    run.stats.stream = stream->id;
    tide__logs_run_put(&run, &w->last_run, &w->runs.buf);
    return tide_spill_put(w->streams.spill, &w->runs, diag);
}

/* Adds the terms of the current chunk, and divides it into pages, unless it is small. */
static enum tide_err chunk_index(struct tide_logs_writer *w, size_t page_ends[TIDE_LOGS_PAGES],
                                 struct tide_diag *diag)
{
    struct tide_logs_chunk_info *chunk = &w->chunks[w->chunk_count];
    const struct tide_slice encoded = tide_buf_view(&w->encoded);
    const struct tide__logs_text text = {
        .number = chunk->number, .chunks = &encoded, .count = 1, .raw_bytes = chunk->bytes};
    struct tide_logs_decoder *decoder;
    enum tide_err err;

    if (chunk->bytes < tide_knobs.log_indexed_chunk_bytes_min)
        return TIDE_OK;
    decoder = tide_logs_decoder_new(); /* It is not kept, because a flush has many writers. */
    if (decoder == NULL)
        return TIDE_ERR_NO_MEMORY;
    chunk->text_index = TIDE_LOGS_INDEX_WORDS;
    err = tide__logs_terms_add(&w->terms, &text, decoder, &chunk->text_index, diag);
    if (err == TIDE_OK)
        tide_logs_decoder_pages(decoder, page_ends);
    tide_logs_decoder_free(decoder);
    return err;
}

static enum tide_err chunk_write(struct tide_logs_writer *w, struct tide_diag *diag)
{
    struct tide_logs_chunk_info *chunk = &w->chunks[w->chunk_count];
    size_t ends[TIDE_LOGS_PAGES] = {w->encoded.len};
    const enum tide_err err = chunk_index(w, ends, diag);

    return err == TIDE_OK ? tide_chunk_pages_write(w->file, w->encoded.ptr, ends, TIDE_LOGS_PAGES,
                                                   &chunk->offset, chunk->frame_bytes, diag)
                          : err;
}

static enum tide_err chunk_end(struct tide_logs_writer *w, struct tide_diag *diag)
{
    const struct tide_logs_chunk_info *chunk = &w->chunks[w->chunk_count++];
    const int64_t min_ms = tide_logs_ms(chunk->min_ns), max_ms = tide_logs_ms(chunk->max_ns);

    w->entry.min_ms = min_ms < w->entry.min_ms ? min_ms : w->entry.min_ms;
    w->entry.max_ms = max_ms > w->entry.max_ms ? max_ms : w->entry.max_ms;
    if (w->chunk_count - w->filtered_count < tide_knobs.log_filter_chunks_max &&
        w->terms.count * sizeof(*w->terms.items) < w->options.memory_bytes_max / FILTER_PART)
        return TIDE_OK;
    return filter_write(w, diag);
}

/* Writes the entries of the builder as a chunk. */
static enum tide_err builder_write(struct tide_logs_writer *w, struct tide_diag *diag)
{
    const struct tide_logs_run_stats *runs;
    size_t count;
    enum tide_err err;

    tide_buf_reset(&w->encoded);
    err = tide_logs_builder_encode(w->builder, TIDE_FRAME_DENSE, &w->encoded);
    if (err != TIDE_OK)
        return err;
    runs = tide_logs_builder_runs(w->builder, &count);
    TIDE_ASSERT(count == w->slot_count);
    TIDE_ASSERT(count <= TIDE__CHUNK_RUNS_MAX); /* builder_is_full() keeps the limit of readers. */
    err = chunk_begin(w, count, diag);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = run_add(w, w->slots[i].stream,
                      (struct tide_logs_block_run){runs[i], w->slots[i].sequence}, diag);
    w->slot_count = 0;
    if (err == TIDE_OK)
        err = chunk_write(w, diag);
    return err == TIDE_OK ? chunk_end(w, diag) : err;
}

/* ---- The segment ---- */

/* Moves a piece to the builder. */
static enum tide_err piece_build(struct tide_logs_writer *w, struct tide__logs_stream *stream,
                                 const struct piece *piece)
{
    const uint8_t *at = w->entries.ptr + piece->offset, *end = at + piece->bytes;
    struct tide_slice last = {NULL, 0};
    enum tide_err err = TIDE_OK;

    if (w->options.joins_batches && w->slot_count > 0 &&
        w->slots[w->slot_count - 1].stream == stream)
        w->slot_count--;
    if (tide_mem_grow((void **)&w->slots, &w->slot_capacity, w->slot_count + 1,
                      sizeof(*w->slots)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    w->slots[w->slot_count++] = (struct slot){stream, piece->sequence};
    while (err == TIDE_OK && at < end) {
        struct tide_logs_entry entry;
        struct entry_head head;

        memcpy(&head, at, sizeof(head));
        at += sizeof(head);
        entry = (struct tide_logs_entry){
            head.time_ns, {at, head.line_bytes}, {at + head.line_bytes, head.metadata_bytes}};
        at += head.line_bytes + head.metadata_bytes;
        err = tide_logs_builder_add(w->builder, (uint32_t)w->slot_count - 1, &entry);
        if (err == TIDE_OK && !tide_slice_eq(entry.metadata, last))
            err = tide__logs_pairs_add(&w->terms, (uint32_t)w->chunk_count, entry.metadata);
        last = entry.metadata;
    }
    TIDE_ASSERT(err != TIDE_OK || at == end); /* A piece consists of whole entries. */
    return err;
}

/* Returns whether the builder is written before it gets a piece. `left` counts the bytes of both,
 * and of the following pieces. They are divided evenly, so that the last chunk is not small. */
static bool builder_is_full(const struct tide_logs_writer *w,
                            const struct tide__logs_stream *stream, const struct piece *piece,
                            size_t left)
{
    const size_t bytes = tide_logs_builder_bytes(w->builder);
    const size_t chunks = (left + tide_knobs.log_chunk_bytes / 2) / tide_knobs.log_chunk_bytes;

    if (bytes >= SERVICE_CHUNK_BYTES_MIN && left - bytes >= SERVICE_CHUNK_BYTES_MIN &&
        w->slots[w->slot_count - 1].stream != stream &&
        tide__logs_service_cmp(w->slots[w->slot_count - 1].stream->labels, stream->labels) != 0)
        return true;
    return w->slot_count == TIDE__CHUNK_RUNS_MAX ||
           bytes + piece->bytes > TIDE_LOGS_CHUNK_BYTES_MAX ||
           (bytes > 0 && chunks > 1 && bytes + piece->bytes / 2 > left / chunks);
}

static enum tide_err segment_write(struct tide_logs_writer *w, struct tide_diag *diag)
{
    size_t left = w->entries.len;
    enum tide_err err = TIDE_OK;

    if (w->used_count == 0)
        return TIDE_OK;
    /* It lives only as long as this call, because a flush has a writer for each day. */
    w->builder = tide_logs_builder_new();
    if (w->builder == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__logs_streams_sort(w->used, w->used_count);
    for (size_t i = 0; i < w->used_count; i++) {
        struct tide__logs_stream *stream = w->used[i];

        for (uint32_t n = stream->first_piece; err == TIDE_OK && n != 0;
             n = w->pieces[n - 1].next) {
            if (builder_is_full(w, stream, &w->pieces[n - 1], left)) {
                left -= tide_logs_builder_bytes(w->builder);
                err = builder_write(w, diag);
            }
            if (err == TIDE_OK)
                err = piece_build(w, stream, &w->pieces[n - 1]);
        }
        stream->first_piece = stream->last_piece = 0;
    }
    /* Every piece has gone into exactly one chunk. */
    TIDE_ASSERT(err != TIDE_OK || left == tide_logs_builder_bytes(w->builder));
    w->entries.len = w->piece_count = w->used_count = 0;
    if (err == TIDE_OK)
        err = builder_write(w, diag);
    tide_logs_builder_free(w->builder);
    w->builder = NULL;
    return err;
}

/* Writes the segment and the streams if they have reached their part of the memory. */
static enum tide_err memory_bound(struct tide_logs_writer *w, struct tide_diag *diag)
{
    const size_t bytes_max = w->options.memory_bytes_max;
    const bool spills = tide__logs_stream_table_bytes(&w->streams) >= bytes_max / STREAMS_PART;
    enum tide_err err = TIDE_OK;

    if (spills || w->entries.len + w->piece_count * sizeof(*w->pieces) >= bytes_max / SEGMENT_PART)
        err = segment_write(w, diag);
    TIDE_ASSERT(!spills || err != TIDE_OK ||
                w->used_count == 0); /* A spill frees the streams that pieces use. */
    return err == TIDE_OK && spills ? tide__logs_stream_table_spill(&w->streams, diag) : err;
}

static enum tide_err entries_append(struct tide_buf *out, const struct tide_logs_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(batch, i);
        const struct entry_head head = {entry.time_ns, (uint32_t)entry.line.len,
                                        (uint32_t)entry.metadata.len};

        tide_buf_add(out, &head, sizeof(head));
        tide_buf_slice(out, entry.line);
        tide_buf_slice(out, entry.metadata);
    }
    return tide_buf_ok(out);
}

enum tide_err tide_logs_writer_add(struct tide_logs_writer *w, uint32_t key,
                                   const struct tide_logs_batch *batch, struct tide_diag *diag)
{
    const size_t offset = w->entries.len;
    struct tide__logs_stream *stream = NULL;
    enum tide_err err;

    if (batch->count == 0)
        return TIDE_OK;
    err = tide__logs_stream_table_get(&w->streams, batch->stream, key, &stream);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&w->pieces, &w->piece_capacity, w->piece_count + 1,
                            sizeof(*w->pieces));
    if (err == TIDE_OK)
        err =
            tide_mem_grow((void **)&w->used, &w->used_capacity, w->used_count + 1, sizeof(void *));
    if (err == TIDE_OK)
        err = entries_append(&w->entries, batch);
    if (err != TIDE_OK)
        return err;
    w->pieces[w->piece_count++] =
        (struct piece){batch->sequence, offset, (uint32_t)(w->entries.len - offset), 0};
    if (stream->first_piece == 0) {
        stream->first_piece = (uint32_t)w->piece_count;
        w->used[w->used_count++] = stream;
    } else {
        TIDE_ASSERT(!w->options.joins_batches ||
                    w->pieces[stream->last_piece - 1].sequence <= batch->sequence);
        w->pieces[stream->last_piece - 1].next = (uint32_t)w->piece_count;
    }
    stream->last_piece = (uint32_t)w->piece_count;
    return memory_bound(w, diag);
}

/* ---- Copies ---- */

static enum tide_err runs_copy(struct tide_logs_writer *w,
                               const struct tide_block_index_reader *from,
                               const struct tide_logs_runs_page *runs)
{
    struct tide_block_labels reader;
    enum tide_err err = TIDE_OK;

    tide_block_labels_init(&reader, *from);
    for (size_t i = 0; err == TIDE_OK && i < runs->count; i++) {
        struct tide__logs_stream *stream = NULL;
        struct tide_logs_batch batch;
        struct tide_labels labels;
        uint32_t key;

        err = tide_logs_stream_read(&reader, runs->runs[i].stats.stream, &labels, &key);
        if (err == TIDE_OK)
            err = tide_logs_decoder_batch(w->decoder, i, labels, 0, INT64_MAX, &batch, from->diag);
        if (err == TIDE_OK)
            err = tide__logs_pairs_add_batch(&w->terms, (uint32_t)w->chunk_count, &batch);
        if (err == TIDE_OK)
            err = tide__logs_stream_table_get(&w->streams, labels, key, &stream);
        if (err == TIDE_OK)
            err = run_add(w, stream, runs->runs[i], from->diag);
    }
    tide_block_labels_deinit(&reader);
    return err;
}

enum tide_err tide_logs_writer_copy(struct tide_logs_writer *w,
                                    const struct tide_block_index_reader *from,
                                    const struct tide_logs_chunk_info *chunk)
{
    static const struct tide_logs_hints metadata_only = {.needs_all_metadata = true};
    struct tide_logs_runs_page *runs = NULL;
    size_t count = 0;
    enum tide_err err;

    if (w->decoder == NULL && (w->decoder = tide_logs_decoder_new()) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_logs_runs_load(from, chunk, &runs);
    if (err == TIDE_OK)
        err = tide_logs_chunk_read(from, chunk, &w->encoded);
    if (err == TIDE_OK)
        err = tide_logs_decoder_open(w->decoder, tide_buf_view(&w->encoded), &metadata_only,
                                     from->diag);
    if (err == TIDE_OK) {
        (void)tide_logs_decoder_runs(w->decoder, &count);
        err = count == runs->count
                  ? chunk_begin(w, count, from->diag)
                  : tide_block_index_corrupt(from, "a chunk has other runs than its list");
    }
    if (err == TIDE_OK)
        err = runs_copy(w, from, runs);
    if (err == TIDE_OK)
        err = chunk_write(w, from->diag);
    tide_page_unref((struct tide_cached_page *)runs);
    if (err == TIDE_OK)
        err = chunk_end(w, from->diag);
    return err == TIDE_OK ? memory_bound(w, from->diag) : err;
}

/* ---- Finishing ---- */

/* Writes the list of a chunk's runs, with the numbers of their streams. */
static enum tide_err runs_write(struct tide_logs_writer *w, struct tide_logs_chunk_info *chunk,
                                struct tide_diag *diag)
{
    struct tide_reader *r = &w->runs.rest;
    struct tide_logs_block_run written = {.sequence = 0};
    const uint32_t *numbers;
    uint64_t count;
    enum tide_err err = tide_spill_get(w->streams.spill, &w->runs, diag);

    if (err != TIDE_OK)
        return err;
    numbers = w->streams.ended[tide_get_uvarint(r)].numbers;
    count = tide_get_uvarint(r);
    chunk->streams = (struct tide_range){UINT32_MAX, 0};
    tide_buf_reset(&w->encoded);
    tide_buf_uvarint(&w->encoded, count);
    for (uint64_t i = 0; i < count; i++) {
        struct tide_logs_block_run run;
        uint32_t number;

        err = tide_spill_get(w->streams.spill, &w->runs, diag);
        if (err != TIDE_OK)
            return err;
        tide__logs_run_get(r, &w->last_run);
        run = w->last_run;
        run.stats.stream = number = numbers[run.stats.stream];
        chunk->streams.first = number < chunk->streams.first ? number : chunk->streams.first;
        chunk->streams.end = number >= chunk->streams.end ? number + 1 : chunk->streams.end;
        tide__logs_run_put(&run, &written, &w->encoded);
    }
    return w->encoded.failed
               ? TIDE_ERR_NO_MEMORY
               : tide_page_writer_add(w->file, tide_buf_view(&w->encoded), &chunk->runs, diag);
}

/* Writes all that follows the chunks. */
static enum tide_err tables_write(struct tide_logs_writer *w, struct tide_diag *diag)
{
    struct tide_buf chunks = {0}, index = {0}, header = {0};
    uint64_t index_bytes;
    enum tide_err err = filter_write(w, diag);

    TIDE_ASSERT(w->piece_count == 0); /* No entry is left in the segment or the builder. */
    TIDE_ASSERT(w->slot_count == 0);
    if (err == TIDE_OK)
        err = tide_spill_close(w->streams.spill, &w->runs, diag);
    if (err == TIDE_OK)
        err = tide__logs_stream_table_spill(&w->streams, diag);
    if (err == TIDE_OK)
        err = tide__logs_stream_table_merge(&w->streams, w->index, &w->entry.series, diag);
    w->last_run = (struct tide_logs_block_run){.sequence = 0};
    for (size_t i = 0; err == TIDE_OK && i < w->chunk_count; i++)
        err = runs_write(w, &w->chunks[i], diag);
    if (err == TIDE_OK)
        err = tide_block_index_writer_finish(w->index, w->file, &index, &index_bytes, diag);
    if (err == TIDE_OK)
        err = tide__logs_chunks_write(w->file, w->chunks, w->chunk_count, &chunks, diag);
    if (err == TIDE_OK) {
        tide__logs_header_write(&w->entry, (uint32_t)w->chunk_count, tide_buf_view(&chunks),
                                tide_buf_view(&index), &header);
        err = tide_buf_ok(&header);
    }
    if (err == TIDE_OK)
        err = tide_page_writer_finish(w->file, tide_buf_view(&header), &w->entry.bytes,
                                      &w->entry.tail_hash, diag);
    tide_buf_deinit(&chunks);
    tide_buf_deinit(&index);
    tide_buf_deinit(&header);
    return err;
}

enum tide_err tide_logs_writer_finish(struct tide_logs_writer *w, struct tide_block_entry *out,
                                      struct tide_diag *diag)
{
    enum tide_err err = segment_write(w, diag);

    tide_buf_deinit(&w->entries);
    if (err == TIDE_OK)
        err = w->chunk_count == 0 ? TIDE_END : tables_write(w, diag);
    if (err == TIDE_OK)
        *out = w->entry;
    tide_logs_writer_abort(w);
    return err;
}
