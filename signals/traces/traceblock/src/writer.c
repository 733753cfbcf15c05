#include "writer_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/blockfile/entry_header.h"

/* A Bloom filter also ends with this many items. */
#define FILTER_ITEMS_MAX ((size_t)1 << 18)
/* A typed chunk ends at this size, or with tide_knobs.trace_chunk_spans. */
#define TYPED_BYTES_TARGET ((size_t)8 << 20)

static_assert(TYPED_BYTES_TARGET + TIDE__TRACE_BYTES_MAX < TIDE_TRACES_CHUNK_BYTES_MAX &&
                  3 * (TIDE_SPAN_BYTES_MAX + TIDE_SPAN_OVERHEAD_BYTES) <
                      TIDE_TRACES_CHUNK_BYTES_MAX,
              "a piece may not fit into a chunk");

struct tide__traces_writer {
    struct tide_block_entry entry;
    struct tide_page_writer *file;
    struct tide_traces_encoder *encoder;
    struct tide_traces_decoder *decoder; /* Gives the distinct values of a new chunk. */
    struct tide_traces_chunk_info *chunks;
    size_t chunk_count, chunk_capacity;
    struct tide_bloom_items items; /* These are the items of the chunks from filtered_count on. */
    struct tide_buf ranges;        /* These are the ranges of the same chunks. */
    size_t filtered_count;
    size_t resourced_count; /* The chunks whose table of resources is written. */
    struct tide__operations operations;
    struct tide_buf operation_pages;
};

void tide__traces_writer_free(struct tide__traces_writer *w)
{
    if (w == NULL)
        return;
    tide_page_writer_free(w->file);
    tide_traces_encoder_free(w->encoder);
    tide_traces_decoder_free(w->decoder);
    tide_mem_free(w->chunks);
    tide_mem_free(w->items.items);
    tide_buf_deinit(&w->ranges);
    tide__operations_deinit(&w->operations);
    tide_buf_deinit(&w->operation_pages);
    tide_mem_free(w);
}

enum tide_err tide__traces_writer_new(const struct tide_block_entry *entry, const char *path,
                                      struct tide__traces_writer **out, struct tide_diag *diag)
{
    struct tide__traces_writer *w;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (entry->tenant.len > TIDE_BLOCK_TENANT_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "block: the name of the tenant is too long");
    w = tide_mem_new(sizeof(*w));
    if (w == NULL)
        return TIDE_ERR_NO_MEMORY;
    w->entry = (struct tide_block_entry){.shard = entry->shard,
                                         .signal = TIDE_SIGNAL_TRACES,
                                         .level = entry->level,
                                         .tenant = entry->tenant,
                                         .min_ms = INT64_MAX};
    tide__operations_init(&w->operations);
    w->encoder = tide_traces_encoder_new();
    w->decoder = tide_traces_decoder_new();
    if (w->encoder != NULL && w->decoder != NULL)
        err = tide_page_writer_new(&tide_traces_block_format, path, false, &w->file, diag);
    if (err == TIDE_OK)
        *out = w;
    else
        tide__traces_writer_free(w);
    return err;
}

uint64_t tide__traces_writer_bytes(const struct tide__traces_writer *w)
{
    return tide_page_writer_bytes(w->file) + w->items.count * sizeof(uint16_t) +
           tide_traces_encoder_resources_bytes(w->encoder);
}

/* ---- Cutting traces into chunks ---- */

/* An upper bound on the size of a chunk. A resource or scope that was forgotten counts again. */
struct chunk_size {
    size_t bytes;
    const void *counted[256];
};

static void shared_count(struct chunk_size *size, const void *address, size_t bytes)
{
    const void **slot = &size->counted[tide_address_slot(address)];

    size->bytes += *slot == address ? 0 : bytes;
    *slot = address;
}

/* Counts spans, and returns how many of them add at most TIDE__TRACE_BYTES_MAX. */
static size_t spans_count(struct chunk_size *size, const struct tide_span *spans, size_t count)
{
    const size_t bytes_max = size->bytes + TIDE__TRACE_BYTES_MAX;

    for (size_t i = 0; i < count; i++) {
        size->bytes += tide_span_bytes(&spans[i]);
        shared_count(size, spans[i].resource, tide_span_resource_bytes(spans[i].resource));
        shared_count(size, spans[i].scope, tide_span_scope_bytes(spans[i].scope));
        if (size->bytes > bytes_max)
            return i;
    }
    return count;
}

/* Returns how many whole traces make up the next chunk; 0 if the first is too large. Adds at least
 * its size to *bytes. */
static size_t traces_that_fit(const struct tide__trace_queue *queue, size_t *bytes)
{
    struct chunk_size size = {.bytes = 0};
    size_t count = 0, span_count = 0;

    for (; count < queue->count && size.bytes < TYPED_BYTES_TARGET &&
           span_count < tide_knobs.trace_chunk_spans;
         count++) {
        const struct tide_trace *trace = &queue->traces[count];

        if (spans_count(&size, trace->spans, trace->span_count) < trace->span_count)
            break;
        span_count += trace->span_count;
    }
    *bytes += size.bytes;
    return count;
}

/* Takes the next spans of the first trace, and at least one. */
static struct tide_trace piece_take(struct tide__trace_queue *queue)
{
    const struct tide_trace *trace = queue->traces;
    struct tide_trace piece = {.id = trace->id, .spans = trace->spans + queue->spans_written};
    struct chunk_size size = {.bytes = 0};

    TIDE_ASSERT(queue->spans_written < trace->span_count); /* A finished trace leaves the queue. */
    piece.span_count = spans_count(&size, piece.spans, trace->span_count - queue->spans_written);
    piece.span_count += piece.span_count == 0;
    queue->spans_written += piece.span_count;
    if (queue->spans_written == trace->span_count) {
        queue->spans_written = 0;
        queue->traces++;
        queue->count--;
    }
    return piece;
}

bool tide__traces_prefer_one_chunk(struct tide__trace_queue queue, size_t bytes)
{
    size_t span_bytes = 0, cut_bytes = 0;

    for (size_t i = 0; i < queue.count; i++)
        for (size_t k = 0; k < queue.traces[i].span_count; k++)
            span_bytes += tide_span_bytes(&queue.traces[i].spans[k]);
    while (queue.count > 0) {
        const size_t count = queue.spans_written > 0 ? 0 : traces_that_fit(&queue, &cut_bytes);

        cut_bytes += queue.spans_written > 0 ? TIDE__TRACE_BYTES_MAX : 0;
        if (count == 0)
            (void)piece_take(&queue);
        queue.traces += count;
        queue.count -= count;
    }
    return bytes <= TIDE_TRACES_CHUNK_BYTES_MAX &&
           cut_bytes > bytes + TIDE__SHARED_FACTOR * span_bytes;
}

/* ---- Writing ---- */

static enum tide_err filter_write(struct tide__traces_writer *w, struct tide_diag *diag)
{
    struct tide_bloom_filter filter;
    struct tide_extent ranges = {0, 0};
    enum tide_err err = tide_bloom_write(&w->items, w->file, &filter, diag);

    if (err == TIDE_OK && w->ranges.len > 0)
        err = tide_page_writer_add(w->file, tide_buf_view(&w->ranges), &ranges, diag);
    tide_buf_reset(&w->ranges);
    for (; w->filtered_count < w->chunk_count; w->filtered_count++) {
        w->chunks[w->filtered_count].filter = filter;
        w->chunks[w->filtered_count].ranges = ranges;
    }
    return err;
}

/* Writes the table of resources, if it has at least this size. */
static enum tide_err resources_write(struct tide__traces_writer *w, size_t bytes_min,
                                     struct tide_diag *diag)
{
    struct tide_extent extent = {0, 0};
    struct tide_slice table;
    enum tide_err err;

    if (tide_traces_encoder_resources_bytes(w->encoder) < bytes_min)
        return TIDE_OK;
    err = tide_traces_encode_resources(w->encoder, &table);
    if (err == TIDE_OK)
        err = tide_page_writer_add_uncompressed(w->file, table, &extent, diag);
    for (; w->resourced_count < w->chunk_count; w->resourced_count++)
        w->chunks[w->resourced_count].resources = extent;
    return err;
}

/* Writes the last chunk, and leaves it open in the decoder. */
static enum tide_err pages_write(struct tide__traces_writer *w, struct tide_traces_chunk chunk,
                                 struct tide_diag *diag)
{
    struct tide_traces_chunk_info *info = &w->chunks[w->chunk_count - 1];
    size_t ends[TIDE_CHUNK_PAGES_MAX];
    uint64_t offset;
    enum tide_err err = tide_traces_decoder_open(w->decoder, chunk, diag);

    if (err == TIDE_OK)
        err = tide_traces_decoder_pages(w->decoder, ends, TIDE_CHUNK_PAGES_MAX, diag);
    if (err == TIDE_OK)
        err = tide_page_writer_add(w->file, chunk.table, &info->table, diag);
    return err == TIDE_OK
               ? tide_chunk_pages_write(w->file, chunk.columns.ptr, ends, TIDE_CHUNK_PAGES_MAX,
                                        &offset, info->frame_bytes, diag)
               : err;
}

/* Adds the values of that chunk to the Bloom filter and to the list of operations. */
static enum tide_err values_add(struct tide__traces_writer *w, struct tide_diag *diag)
{
    enum tide_err err = tide__traces_items_add(w->decoder, &w->chunks[w->chunk_count - 1],
                                               &w->items, &w->ranges, diag);

    if (err == TIDE_OK)
        err =
            tide_traces_decoder_operations(w->decoder, tide__operations_add, &w->operations, diag);
    if (err == TIDE_OK && tide__operations_are_many(&w->operations))
        err = tide__operations_write(&w->operations, w->file, &w->operation_pages, diag);
    if (err == TIDE_OK &&
        (w->chunk_count - w->filtered_count >= tide_knobs.trace_filter_chunks_max ||
         w->items.count >= FILTER_ITEMS_MAX))
        err = filter_write(w, diag);
    return err == TIDE_OK ? resources_write(w, TIDE_TRACES_RESOURCES_BYTES_TARGET, diag) : err;
}

static void entry_extend(struct tide_block_entry *entry, const struct tide_traces_table *table)
{
    const int64_t min_ms = tide_span_ms(table->min_ns), max_ms = tide_span_ms(table->max_ns);

    entry->series += table->fragment_count;
    entry->samples += table->span_count;
    entry->min_ms = min_ms < entry->min_ms ? min_ms : entry->min_ms;
    entry->max_ms = max_ms > entry->max_ms ? max_ms : entry->max_ms;
}

static enum tide_err chunk_encode(struct tide__traces_writer *w, const struct tide_trace *traces,
                                  size_t count, struct tide_traces_chunk *out)
{
    size_t span_count = 0;

    for (size_t i = 0; i < count; i++)
        span_count += traces[i].span_count;
    return span_count <= TIDE_TRACES_TYPED_SPANS_MAX
               ? tide_traces_encode_typed(w->encoder, traces, count, out)
               : tide_traces_encode(w->encoder, traces, count, TIDE_FRAME_DENSE, out);
}

static enum tide_err chunk_write(struct tide__traces_writer *w, const struct tide_trace *traces,
                                 size_t count, bool is_piece, struct tide_diag *diag)
{
    struct tide_traces_chunk_info *info;
    struct tide_traces_chunk chunk;
    struct tide_traces_table table;
    enum tide_err err =
        tide_mem_grow((void **)&w->chunks, &w->chunk_capacity, w->chunk_count + 1, sizeof(*info));

    if (err == TIDE_OK)
        err = chunk_encode(w, traces, count, &chunk);
    if (err != TIDE_OK)
        return err;
    (void)tide_traces_table_open(chunk.table, &table);
    entry_extend(&w->entry, &table);
    info = &w->chunks[w->chunk_count];
    *info = (struct tide_traces_chunk_info){.number = (uint32_t)w->chunk_count++,
                                            .fragment_count = table.fragment_count,
                                            .span_count = table.span_count,
                                            .bytes = table.bytes,
                                            .min_ns = table.min_ns,
                                            .max_ns = table.max_ns,
                                            .is_piece = is_piece,
                                            .is_typed = chunk.resources != NULL,
                                            .ranges_start = (uint32_t)w->ranges.len};
    for (size_t i = 0; i < count; i++)
        tide__traces_chunk_describe(info, &traces[i]);
    err = pages_write(w, chunk, diag);
    return err == TIDE_OK ? values_add(w, diag) : err;
}

enum tide_err tide__traces_writer_add(struct tide__traces_writer *w,
                                      struct tide__trace_queue *queue, struct tide_diag *diag)
{
    size_t bytes = 0;
    const size_t count = queue->is_one_chunk ? queue->count
                         : queue->spans_written > 0 || queue->is_piece
                             ? 0
                             : traces_that_fit(queue, &bytes);
    const struct tide_trace *traces = queue->traces;

    TIDE_ASSERT(queue->count > 0); /* A chunk is never empty. */
    if (count == 0) {
        const struct tide_trace piece = piece_take(queue);

        return chunk_write(w, &piece, 1, true, diag);
    }
    queue->traces += count;
    queue->count -= count;
    return chunk_write(w, traces, count, queue->is_piece, diag);
}

enum tide_err tide__traces_writer_finish(struct tide__traces_writer *w,
                                         struct tide_block_entry *out, struct tide_diag *diag)
{
    struct tide_buf header = {0};
    enum tide_err err = filter_write(w, diag);

    *out = w->entry;
    tide_entry_header_write(out, (uint32_t)w->chunk_count, &header);
    if (err == TIDE_OK)
        err = resources_write(w, 1, diag);
    if (err == TIDE_OK)
        err = tide__operations_write(&w->operations, w->file, &w->operation_pages, diag);
    if (err == TIDE_OK)
        err = tide__traces_chunks_write(w->file, w->chunks, w->chunk_count, &header, diag);
    tide_buf_slice(&header, tide_buf_view(&w->operation_pages));
    if (err == TIDE_OK)
        err = tide_buf_ok(&header);
    if (err == TIDE_OK)
        err = tide_page_writer_finish(w->file, tide_buf_view(&header), &out->bytes, &out->tail_hash,
                                      diag);
    tide_buf_deinit(&header);
    return err;
}
