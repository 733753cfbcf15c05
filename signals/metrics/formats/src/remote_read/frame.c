/* Frames of a streamed remote read response: a length, a checksum, and a ChunkedReadResponse.
 * Source: Prometheus' storage/remote/chunked.go. */
#include "tide/formats/remote_read.h"

#include "tide/codec/protobuf.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/formats/tsdb_chunk.h"
#include "tide/formats/write_encode.h"
#include "tide/proto/proto.h"

#include "prometheus.pb-c.h"

/* A frame of this size takes no more samples. */
#define FRAME_BYTES (1u << 20)
#define FIELD_OMITS_STARTS 100

/* Appends a ChunkedSeries with one chunk of the samples from index i on. Returns how many it took.
 */
static size_t put_chunk(struct tide_buf *out, const struct tide_series_samples *s, size_t i)
{
    struct tide_buf data = {0};
    enum tide_tsdb_encoding encoding;
    const size_t count = tide_tsdb_chunk_encode(s, i, &encoding, &data);
    Prometheus__Chunk chunk, *chunks[] = {&chunk};
    Prometheus__ChunkedSeries series;

    prometheus__chunk__init(&chunk);
    chunk.min_ms = s->times_ms[i];
    chunk.max_ms = s->times_ms[i + count - 1];
    chunk.encoding = encoding;
    chunk.data = tide_proto_bytes(tide_buf_view(&data));
    prometheus__chunked_series__init(&series);
    series.n_chunks = 1;
    series.chunks = chunks;
    tide_proto_write(&series, out);
    if (tide_buf_ok(&data) != TIDE_OK)
        out->failed = true;
    tide_buf_deinit(&data);
    return count;
}

static bool has_starts(const struct tide_series_samples *s, size_t first, size_t end)
{
    for (size_t i = first; s->starts_ms != NULL && i < end; i++)
        if (s->starts_ms[i] != 0 && !tide_start_is_reserved(s->starts_ms[i]))
            return true;
    return false;
}

size_t tide_read_frame(struct tide_labels labels, const struct tide_series_samples *samples,
                       size_t first, size_t query_index, struct tide_buf *chunks,
                       struct tide_buf *out)
{
    struct tide_buf message = {0};
    uint32_t crc;
    size_t i = first;

    TIDE_ASSERT(first < samples->count);
    chunks->len = 0;
    /* Concatenated messages of a series are one series. */
    tide_write_encode_labels(chunks, labels);
    while (i < samples->count && (i == first || chunks->len < FRAME_BYTES))
        i += put_chunk(chunks, samples, i);
    tide_buf_uvarint(&message, TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES));
    tide_buf_bytes(&message, tide_buf_view(chunks));
    if (query_index > 0) {
        tide_buf_uvarint(&message, TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT));
        tide_buf_uvarint(&message, query_index);
    }
    if (has_starts(samples, first, i)) {
        tide_buf_uvarint(&message, TIDE_WIRE_TAG(FIELD_OMITS_STARTS, TIDE_WIRE_VARINT));
        tide_buf_uvarint(&message, 1);
    }
    tide_buf_uvarint(out, message.len);
    crc = tide_crc32c(0, tide_buf_view(&message));
    for (int shift = 24; shift >= 0; shift -= 8)
        tide_buf_byte(out, (uint8_t)(crc >> shift));
    tide_buf_slice(out, tide_buf_view(&message));
    if (tide_buf_ok(chunks) != TIDE_OK || tide_buf_ok(&message) != TIDE_OK)
        out->failed = true;
    tide_buf_deinit(&message);
    return i - first;
}

/* ---- Decoding ---- */

static enum tide_err malformed(const char *why, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "a frame of the remote read response is malformed: %s", why);
}

static enum tide_err take_series(const Prometheus__ChunkedSeries *message, struct tide_arena *arena,
                                 struct tide_read_series *out, struct tide_diag *diag)
{
    const size_t count = message->n_labels;
    struct tide_label *pairs = tide_arena_new_array(arena, count, sizeof(*pairs));

    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        pairs[i] = (struct tide_label){tide_proto_slice(message->labels[i]->name),
                                       tide_proto_slice(message->labels[i]->value)};
        if (pairs[i].name.len == 0 || pairs[i].value.len == 0)
            return malformed("a label is empty", diag);
        if (i > 0 && tide_slice_cmp(pairs[i - 1].name, pairs[i].name) >= 0)
            return malformed("labels are unsorted or repeated", diag);
    }
    *out = (struct tide_read_series){{pairs, count}, message->chunks, message->n_chunks};
    return TIDE_OK;
}

static enum tide_err take_message(struct tide_slice bytes, struct tide_arena *arena,
                                  struct tide_read_frame_content *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    const Prometheus__ChunkedReadResponse *message =
        tide_proto_read(&prometheus__chunked_read_response__descriptor, bytes, arena, &err);

    if (message == NULL)
        return err == TIDE_ERR_CORRUPT ? malformed("it is not a ChunkedReadResponse", diag) : err;
    out->query_index = message->query_index;
    out->omits_starts = message->omits_start_timestamps;
    out->series_count = message->n_series;
    out->series = tide_arena_new_array(arena, message->n_series, sizeof(*out->series));
    if (out->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < message->n_series; i++)
        err = take_series(message->series[i], arena, &out->series[i], diag);
    return err;
}

enum tide_err tide_read_frame_parse(struct tide_slice bytes, struct tide_arena *arena,
                                    struct tide_read_frame_content *out, size_t *taken,
                                    struct tide_diag *diag)
{
    struct tide_read_frame_content part = {.series_count = 0};
    struct tide_reader r = tide_reader(bytes);
    const uint64_t len = tide_get_uvarint(&r);
    struct tide_slice sum, message;
    enum tide_err err;

    if (r.failed)
        return bytes.len < TIDE_WIRE_VARINT_BYTES_MAX ? TIDE_END
                                                      : malformed("it has no length", diag);
    if (len > TIDE_READ_FRAME_BYTES_MAX)
        return malformed("it is too long", diag);
    sum = tide_get_slice(&r, 4);
    message = tide_get_slice(&r, len);
    if (r.failed)
        return TIDE_END;
    if (tide_crc32c(0, message) != ((uint32_t)sum.ptr[0] << 24 | (uint32_t)sum.ptr[1] << 16 |
                                    (uint32_t)sum.ptr[2] << 8 | sum.ptr[3]))
        return malformed("its CRC-32C does not match", diag);
    err = take_message(message, arena, &part, diag);
    if (err != TIDE_OK)
        return err;
    *out = part;
    *taken = bytes.len - r.rest.len;
    return TIDE_OK;
}
