/* Partitions the spans of pushes by time, in one pass.
 *
 * A flush writes a block for each range of days, and decodes all pushes that overlap the range. If
 * each push has spans of many days, each is decoded many times. Then this file first sorts the
 * spans into a builder for each range, and encodes the builders whenever they have grown large
 * together. The resulting chunks replace the pushes, and each of them overlaps only one range.
 *
 * That is only an optimization. If the chunks become much larger than the pushes, they are dropped,
 * and the flush reads the pushes. */
#include "sources_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/tracechunk/builder.h"

/* Partitioning costs about as much as decoding the pushes this often. */
#define READS_MIN 4u
/* The spans of all ranges are encoded when they have this size together. */
#define PENDING_BYTES_MAX ((size_t)8 << 20)
/* Each range needs its own copy of the resources. Beyond this growth, the pushes stay. */
#define GROWTH_MAX 2

struct partition {
    const struct tide__time_range *ranges;
    size_t count;
    struct tide_traces_builder *builders[TIDE__RANGES_MAX]; /* NULL: no span is pending. */
    size_t pending_bytes;
    int64_t bytes_left, encoded_bytes_left; /* Until the growth is too large. */
    struct tide_traces_encoder *encoder;
    struct tide_arena *arena;
    struct tide_buf
        chunks; /* An array of struct tide_traces_chunk, whose bytes are in the arena. */
};

static size_t range_of(const struct partition *p, int64_t time_ns)
{
    size_t at = 0, high = p->count - 1;

    TIDE_SEARCH(at, high, mid, p->ranges[mid].max_ns < time_ns);
    return at;
}

static enum tide_err builder_encode(struct partition *p, struct tide_traces_builder *builder)
{
    const struct tide_trace *traces;
    struct tide_traces_chunk chunk;
    size_t count;
    enum tide_err err = tide_traces_builder_finish(builder, &traces, &count);

    if (err == TIDE_OK)
        err = tide_traces_encode(p->encoder, traces, count, TIDE_FRAME_FAST, &chunk);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(chunk.resources == NULL); /* It is plain, so these two copies are all of it. */
    chunk.table = tide_arena_copy(p->arena, chunk.table);
    chunk.columns = tide_arena_copy(p->arena, chunk.columns);
    p->encoded_bytes_left -= (int64_t)(chunk.table.len + chunk.columns.len);
    tide_buf_add(&p->chunks, &chunk, sizeof(chunk));
    return chunk.table.ptr == NULL || chunk.columns.ptr == NULL ? TIDE_ERR_NO_MEMORY
                                                                : tide_buf_ok(&p->chunks);
}

/* Encodes the pending spans unless `err` is an error, and frees them. Returns TIDE_END if the
 * chunks have grown too much. */
static enum tide_err pending_end(struct partition *p, enum tide_err err)
{
    for (size_t i = 0; i < p->count; i++) {
        if (err == TIDE_OK && p->builders[i] != NULL)
            err = builder_encode(p, p->builders[i]);
        tide_traces_builder_free(p->builders[i]);
        p->builders[i] = NULL;
    }
    p->bytes_left -= (int64_t)p->pending_bytes;
    p->pending_bytes = 0;
    return err == TIDE_OK && (p->bytes_left < 0 || p->encoded_bytes_left < 0) ? TIDE_END : err;
}

static enum tide_err span_add(struct partition *p, struct tide_trace_id id,
                              const struct tide_span *span)
{
    struct tide_traces_builder **builder = &p->builders[range_of(p, span->start_ns)];
    size_t before;
    enum tide_err err;

    if (*builder == NULL) {
        *builder = tide_traces_builder_new();
        if (*builder == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide_traces_builder_begin_source(*builder);
    }
    before = tide_traces_builder_bytes(*builder);
    err = tide_traces_builder_add(*builder, id, span);
    p->pending_bytes += tide_traces_builder_bytes(*builder) - before;
    return p->pending_bytes < PENDING_BYTES_MAX ? err : pending_end(p, err);
}

static enum tide_err source_add(struct partition *p, struct tide__sources *sources, size_t number)
{
    struct tide_traces_table table;
    enum tide_err err = tide__source_load(sources, number, true, &table);

    for (size_t i = 0; i < p->count; i++)
        if (p->builders[i] != NULL)
            tide_traces_builder_begin_source(p->builders[i]);
    for (size_t i = 0; err == TIDE_OK && i < table.fragment_count; i++) {
        struct tide_trace trace;

        err = tide__source_trace(sources, i, TIDE_SPAN_COLUMNS_ALL, &trace);
        for (size_t k = 0; err == TIDE_OK && k < trace.span_count; k++)
            err = span_add(p, trace.id, &trace.spans[k]);
    }
    return err;
}

/* Sets the limits on growth, and returns whether partitioning saves work. */
static bool measure(struct partition *p, const struct tide__sources *sources)
{
    uint64_t all_bytes = 0, read_bytes = 0;

    for (size_t i = 0; i < sources->count; i++) {
        uint32_t bytes;
        const struct tide__time_range times = tide__source_times(sources, i, &bytes);

        all_bytes += bytes;
        read_bytes += (uint64_t)bytes * (range_of(p, times.max_ns) - range_of(p, times.min_ns) + 1);
        p->encoded_bytes_left +=
            GROWTH_MAX * (int64_t)(sources->pushes[i].table.len + sources->pushes[i].columns.len);
    }
    p->bytes_left = GROWTH_MAX * (int64_t)all_bytes;
    return read_bytes > READS_MIN * all_bytes;
}

enum tide_err tide__sources_partition(struct tide__sources *sources,
                                      const struct tide__time_range *ranges, size_t count)
{
    struct partition p = {.ranges = ranges, .count = count};
    struct tide_traces_chunk *chunks = NULL;
    enum tide_err err;

    TIDE_ASSERT(sources->input == NULL);
    TIDE_ASSERT(sources->partitioned == NULL);
    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(count <= TIDE__RANGES_MAX);
    for (size_t i = 1; i < count; i++)
        TIDE_ASSERT(ranges[i - 1].max_ns < ranges[i].min_ns);
    if (!measure(&p, sources))
        return TIDE_OK;
    p.encoder = tide_traces_encoder_new();
    p.arena = tide_arena_new(0);
    err = p.encoder == NULL || p.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < sources->count; i++)
        err = source_add(&p, sources, i);
    err = pending_end(&p, err);
    if (err == TIDE_OK && (chunks = tide_arena_alloc(p.arena, p.chunks.len)) == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) {
        tide_copy(chunks, p.chunks.ptr, p.chunks.len);
        sources->pushes = chunks;
        sources->count = p.chunks.len / sizeof(*chunks);
        sources->partitioned = p.arena;
    } else {
        tide_arena_free(p.arena);
    }
    tide_buf_deinit(&p.chunks);
    tide_traces_encoder_free(p.encoder);
    return err == TIDE_END ? TIDE_OK : err;
}
