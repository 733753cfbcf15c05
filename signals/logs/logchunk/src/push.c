#include "tide/logchunk/push.h"

#include "builder_private.h"

#include "tide/signal/push_start.h"

static const struct tide_push_format format = {TIDE_SIGNAL_LOGS, TIDE_LOGS_PUSH_KIND};

enum tide_err tide_logs_push_encode(struct tide_slice tenant, int64_t clock_ms,
                                    const struct tide_logs_push_stream *streams,
                                    struct tide_logs_builder *builder, struct tide_buf *out)
{
    const struct tide_logs_run_stats *runs;
    size_t count;

    tide__logs_builder_sort(builder);
    runs = tide_logs_builder_runs(builder, &count);
    tide_push_start_write(format, tenant, clock_ms, out);
    tide_buf_uvarint(out, count);
    for (size_t i = 0; i < count; i++) {
        tide_buf_u32(out, streams[runs[i].stream].key);
        tide_buf_bytes(out, streams[runs[i].stream].labels);
        tide_buf_uvarint(out, runs[i].count);
        tide_buf_uvarint(out, runs[i].bytes);
        tide_buf_u64(out, (uint64_t)runs[i].min_ns);
        tide_buf_uvarint(out, (uint64_t)(runs[i].max_ns - runs[i].min_ns));
    }
    return tide__logs_builder_write(builder, TIDE_FRAME_FAST, true, out);
}

/* ---- The header ---- */

bool tide_logs_push_peek(struct tide_slice push, struct tide_slice *tenant)
{
    return tide_push_start_peek(format, push, tenant);
}

bool tide_logs_push_next_stream(struct tide_reader *streams, struct tide_logs_push_stream *out)
{
    uint64_t min_ns;

    if (streams->rest.len == 0)
        return false;
    out->key = tide_get_u32(streams);
    out->labels = tide_get_bytes(streams);
    out->count = (uint32_t)tide_get_uvarint_max(streams, TIDE_LOGS_CHUNK_BYTES_MAX);
    out->bytes = (uint32_t)tide_get_uvarint_max(streams, TIDE_LOGS_CHUNK_BYTES_MAX);
    min_ns = tide_get_u64(streams);
    if (min_ns > INT64_MAX || out->count == 0) {
        tide_get_fail(streams);
        return false;
    }
    out->min_ns = (int64_t)min_ns;
    out->max_ns = (int64_t)(min_ns + tide_get_uvarint_max(streams, INT64_MAX - min_ns));
    return !streams->failed;
}

/* Returns whether tide_labels_unpack() would read at least one pair, and leave nothing. */
static bool labels_are_valid(struct tide_slice packed)
{
    struct tide_reader reader = tide_reader(packed);
    const size_t count = tide_get_count(&reader, 1);
    struct tide_slice previous = {NULL, 0};

    for (size_t i = 0; i < count; i++) {
        const struct tide_slice name = tide_get_bytes(&reader);

        if (tide_get_bytes(&reader).len == 0 || tide_slice_cmp(previous, name) >= 0)
            return false;
        previous = name;
    }
    return count > 0 && tide_get_end(&reader) == TIDE_OK;
}

static void add_stream(struct tide_logs_push *push, const struct tide_logs_push_stream *stream)
{
    if (stream->key < push->keys.first)
        push->keys.first = stream->key;
    if (stream->key > push->keys.last)
        push->keys.last = stream->key;
    if (stream->min_ns < push->min_ns)
        push->min_ns = stream->min_ns;
    if (stream->max_ns > push->max_ns)
        push->max_ns = stream->max_ns;
    push->count += stream->count;
    push->bytes += stream->bytes;
}

static enum tide_err header_read(struct tide_slice push, bool checks_labels,
                                 struct tide_logs_push *out, struct tide_diag *diag)
{
    struct tide_reader reader = tide_reader(push);
    struct tide_logs_push header = {
        .keys = {UINT32_MAX, 0}, .min_ns = INT64_MAX, .max_ns = INT64_MIN};
    const enum tide_err err =
        tide_push_start_read(format, &reader, &header.tenant, &header.clock_ms, diag);

    if (err != TIDE_OK)
        return err;
    header.stream_count = tide_get_count(&reader, 1);
    header.streams = reader.rest;
    for (size_t i = 0; i < header.stream_count; i++) {
        struct tide_logs_push_stream stream;

        if (!tide_logs_push_next_stream(&reader, &stream) ||
            (checks_labels && !labels_are_valid(stream.labels)))
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "stream %zu of a push of logs is invalid",
                                 i);
        add_stream(&header, &stream);
    }
    header.streams.len -= reader.rest.len;
    header.chunk = reader.rest;
    if (header.chunk.len == 0 ||
        header.bytes + header.count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES > TIDE_LOGS_CHUNK_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a push of logs is truncated or too large");
    *out = header;
    return TIDE_OK;
}

enum tide_err tide_logs_push_read(struct tide_slice push, struct tide_logs_push *out,
                                  struct tide_diag *diag)
{
    return header_read(push, true, out, diag);
}

enum tide_err tide_logs_push_reread(struct tide_slice push, struct tide_logs_push *out,
                                    struct tide_diag *diag)
{
    return header_read(push, false, out, diag);
}

enum tide_err tide_logs_push_set_clock(struct tide_buf *push, int64_t clock_ms)
{
    return tide_push_start_set_clock(format, push, clock_ms);
}

/* ---- The full check ---- */

/* Also checks the size of each entry, because a flush adds them to a builder again. */
static bool batch_agrees(const struct tide_logs_batch *batch,
                         const struct tide_logs_push_stream *stream)
{
    size_t total = 0;

    if (batch->count != stream->count || batch->times_ns[0] != stream->min_ns ||
        batch->times_ns[batch->count - 1] != stream->max_ns)
        return false;
    for (size_t i = 0; i < batch->count; i++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(batch, i);

        if (entry.line.len + entry.metadata.len > TIDE_LOGS_ENTRY_BYTES_MAX)
            return false;
        total += entry.line.len + entry.metadata.len;
    }
    return total == stream->bytes;
}

static enum tide_err check_chunk(struct tide_logs_decoder *decoder,
                                 const struct tide_logs_push *push, struct tide_diag *diag)
{
    struct tide_reader streams = tide_reader(push->streams);
    struct tide_logs_push_stream stream;
    const struct tide_logs_run *runs;
    size_t count;
    enum tide_err err = tide_logs_decoder_open(decoder, push->chunk, NULL, diag);

    if (err != TIDE_OK)
        return err;
    runs = tide_logs_decoder_runs(decoder, &count);
    if (count != push->stream_count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "a push of logs has %zu streams, but its chunk has %zu",
                             push->stream_count, count);
    for (size_t i = 0; tide_logs_push_next_stream(&streams, &stream); i++) {
        struct tide_logs_batch batch;

        err = tide_logs_decoder_batch(decoder, i, (struct tide_labels){NULL, 0}, 0, INT64_MAX,
                                      &batch, diag);
        if (err != TIDE_OK)
            return err;
        if (runs[i].stream != i || !batch_agrees(&batch, &stream))
            return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                 "stream %zu of a push of logs disagrees with its chunk", i);
    }
    return TIDE_OK;
}

enum tide_err tide_logs_push_check(struct tide_logs_decoder *decoder, struct tide_slice push,
                                   struct tide_push_summary *out, struct tide_diag *diag)
{
    struct tide_logs_decoder *own = NULL;
    struct tide_logs_push header = {.stream_count = 0};
    enum tide_err err = tide_logs_push_read(push, &header, diag);

    if (err != TIDE_OK)
        return err;
    if (decoder == NULL)
        decoder = own = tide_logs_decoder_new();
    err = decoder == NULL ? TIDE_ERR_NO_MEMORY : check_chunk(decoder, &header, diag);
    tide_logs_decoder_free(own);
    if (err != TIDE_OK)
        return err;
    *out = (struct tide_push_summary){.tenant = header.tenant,
                                      .keys = header.keys,
                                      .min_ms = INT64_MAX,
                                      .max_ms = INT64_MIN,
                                      .clock_ms = header.clock_ms};
    if (header.count > 0) {
        out->min_ms = tide_logs_ms(header.min_ns);
        out->max_ms = tide_logs_ms(header.max_ns);
    }
    return TIDE_OK;
}
