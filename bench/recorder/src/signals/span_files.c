/* Records the first requests of each file with spans. The first byte of a file tells its form:
 *
 *   a line feed   An ExportTraceServiceRequest in protobuf, or several without anything between
 *                 them: this byte is the tag of their only field. They are cut into new requests.
 *   0 to 3        Such requests, each behind its length in 4 bytes, big-endian. The Collector's
 *                 file exporter writes this with `format: proto`.
 *   otherwise     Such requests in JSON, as the file exporter writes them by default. */
#include "signals_private.h"

#include "input_private.h"
#include "tide/base/ascii.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/codec/protobuf.h"
#include "tide/distributor/otlp.h"
#include "tide/recording/span_parts.h"

/* Limits a request in the file. JSON is about three times as long as protobuf. */
#define FRAME_BYTES_MAX ((size_t)64 << 20)
#define LENGTH_BYTES 4u
/* The size to which protobuf without lengths is cut: that of a batch of some hundred spans. */
#define CUT_BYTES ((size_t)256 << 10)
#define RESOURCE_SPANS_TAG TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES)
#define NS_PER_S 1e9

enum form { BARE_PROTOBUF, PROTOBUF_WITH_LENGTHS, JSON };

struct span_reader {
    struct recorder *recorder;
    struct tide_buf requests; /* This is an array of struct tide_slice. */
    struct tide_map hashes;   /* The hashes of the requests reveal those that were sent twice. */
    struct tide_buf translated;
    size_t bytes_left;
    uint64_t span_count;
    double per_s;
};

struct span_file {
    struct file_input input;
    enum form form;
    size_t bytes_left;
    struct tide_span_census census;
    uint64_t rejected_count;
    const char *first_rejection; /* Static text. */
    const char *end;             /* Why the rest of the file is left out, or NULL. */
};

/* ---- Framing ---- */

/* These return the length of the first request in the bytes, or 0 if it is not complete. */

static size_t measure_json(struct tide_slice bytes)
{
    bool is_in_string = false;
    size_t depth = 0;

    for (size_t i = 0; i < bytes.len; i++) {
        const uint8_t byte = bytes.ptr[i];

        if (is_in_string && byte == '\\')
            i++;
        else if (byte == '"')
            is_in_string = !is_in_string;
        else if (!is_in_string && byte == '{')
            depth++;
        else if (!is_in_string && byte == '}' && depth > 0 && --depth == 0)
            return i + 1;
    }
    return 0;
}

static size_t measure_with_length(struct tide_slice bytes)
{
    size_t len = 0;

    if (bytes.len < LENGTH_BYTES)
        return 0;
    for (size_t i = 0; i < LENGTH_BYTES; i++)
        len = len << 8 | bytes.ptr[i];
    return len <= bytes.len - LENGTH_BYTES ? LENGTH_BYTES + len : 0;
}

static size_t measure_bare(struct tide_slice bytes)
{
    struct tide_wire wire = tide_wire_of(bytes);
    struct tide_slice resource_spans;
    size_t len = 0;
    uint32_t tag;

    while (len < CUT_BYTES && tide_wire_tag(&wire, &tag) && tag == RESOURCE_SPANS_TAG &&
           tide_wire_bytes(&wire, &resource_spans))
        len = (size_t)(wire.at - bytes.ptr);
    return len;
}

static bool is_white_space(struct tide_slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        if (!tide_is_space(bytes.ptr[i]))
            return false;
    return true;
}

/* Gets the bytes of the next request in the file, or returns TIDE_END. */
static enum tide_err next_frame(struct span_file *file, struct tide_slice *out,
                                struct tide_diag *diag)
{
    size_t wanted = 2 * CUT_BYTES;
    struct tide_slice bytes;

    for (;; wanted *= 2) {
        const enum tide_err err = tide__file_input_peek(&file->input, wanted, &bytes, diag);
        size_t len;

        if (err != TIDE_OK)
            return err;
        len = file->form == JSON            ? measure_json(bytes)
              : file->form == BARE_PROTOBUF ? measure_bare(bytes)
                                            : measure_with_length(bytes);
        if (len > 0) {
            *out = (struct tide_slice){bytes.ptr, len};
            return TIDE_OK;
        }
        if (bytes.len < wanted || wanted >= FRAME_BYTES_MAX)
            break;
    }
    /* A Collector that is still running may not have written all of its last request. */
    if (!is_white_space(bytes))
        file->end = "a request is truncated, malformed, or longer than 64 MiB";
    return TIDE_END;
}

/* ---- Requests ---- */

static enum tide_err reject(struct span_file *file, const char *reason)
{
    if (file->rejected_count++ == 0)
        file->first_rejection = reason;
    return TIDE_OK;
}

/* Keeps or rejects a request in protobuf. Returns TIDE_END if the size is reached. */
static enum tide_err add_request(struct span_reader *reader, struct span_file *file,
                                 struct tide_slice request)
{
    const struct tide_hash128 hash = tide_hash128(request, 0);
    const size_t stored_bytes = request.len + TIDE_WIRE_VARINT_BYTES_MAX;
    struct tide_span_census census = file->census;
    const char *defect = tide_span_census_add(&census, request);
    struct tide_slice copy;

    if (defect != NULL)
        return reject(file, defect);
    if (census.span_count == file->census.span_count)
        return reject(file, "a request has no spans");
    if (tide_map_get(&reader->hashes, TIDE_MAP_KEY(hash)) != NULL)
        return reject(file, "a request repeats an earlier one");
    if (stored_bytes > file->bytes_left) {
        file->end = "--spans-size was reached, so the first spans stand for all";
        return TIDE_END;
    }
    copy = tide_arena_copy(reader->recorder->arena, request);
    if (copy.ptr == NULL ||
        tide_map_add(&reader->hashes, TIDE_MAP_KEY(hash), sizeof(struct tide_map_node)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_add(&reader->requests, &copy, sizeof(copy));
    file->census = census;
    file->bytes_left -= stored_bytes;
    reader->bytes_left -= stored_bytes;
    return tide_buf_ok(&reader->requests);
}

static enum tide_err add_frame(struct span_reader *reader, struct span_file *file,
                               struct tide_slice frame)
{
    enum tide_err err;

    if (file->form == BARE_PROTOBUF)
        return add_request(reader, file, frame);
    if (file->form == PROTOBUF_WITH_LENGTHS)
        return add_request(reader, file,
                           (struct tide_slice){frame.ptr + LENGTH_BYTES, frame.len - LENGTH_BYTES});
    tide_buf_reset(&reader->translated);
    err = tide_otlp_traces_from_json(frame, &reader->translated, NULL);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return reject(file, "a request is not valid JSON of OTLP");
    return add_request(reader, file, tide_buf_view(&reader->translated));
}

/* ---- Files ---- */

static enum tide_err read_requests(struct span_reader *reader, struct span_file *file,
                                   struct tide_diag *diag)
{
    struct tide_slice bytes;
    enum tide_err err = tide__file_input_peek(&file->input, 1, &bytes, diag);

    file->form = JSON;
    if (bytes.len > 0 && bytes.ptr[0] == RESOURCE_SPANS_TAG)
        file->form = BARE_PROTOBUF;
    else if (bytes.len > 0 && bytes.ptr[0] < FRAME_BYTES_MAX >> 24)
        file->form = PROTOBUF_WITH_LENGTHS;
    while (err == TIDE_OK) {
        err = next_frame(file, &bytes, diag);
        if (err == TIDE_OK)
            err = add_frame(reader, file, bytes);
        if (err == TIDE_OK)
            tide__file_input_consume(&file->input, bytes.len);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* Notes what a file has contributed, and what it has not. */
static enum tide_err finish_file(struct span_reader *reader, const struct span_file *file,
                                 struct tide_diag *diag)
{
    const bool needs_rate = reader->recorder->options->spans.per_s == 0;
    const struct tide_span_census *census = &file->census;
    const char *path = file->input.path;
    const double seconds = (double)(census->last_end_ns - census->first_end_ns) / NS_PER_S;
    const char *reason = file->first_rejection != NULL ? file->first_rejection : file->end;

    if (census->span_count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s has no spans of OTLP, in protobuf or JSON, to record: %s", path,
                             reason != NULL ? reason : "it is empty");
    if (needs_rate && seconds < 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the spans of %s end within one second, so their rate is unknown: "
                             "give it with --spans-per-second",
                             path);
    reader->span_count += census->span_count;
    if (needs_rate)
        reader->per_s += (double)census->span_count / seconds;
    if (file->rejected_count > 0)
        tide__omit(reader->recorder, file->first_rejection, "%llu of the requests of %s",
                   (unsigned long long)file->rejected_count, tide__file_name(path));
    if (file->end != NULL)
        tide__omit(reader->recorder, file->end, "%s after byte %llu", tide__file_name(path),
                   (unsigned long long)file->input.offset);
    return TIDE_OK;
}

static enum tide_err record_file(struct span_reader *reader, const char *path, size_t bytes_max,
                                 struct tide_diag *diag)
{
    struct span_file file = {.bytes_left = bytes_max};
    enum tide_err err = tide__file_input_open(path, &file.input, diag);

    if (err == TIDE_OK)
        err = read_requests(reader, &file, diag);
    if (err == TIDE_OK)
        err = finish_file(reader, &file, diag);
    tide__file_input_close(&file.input);
    return err;
}

enum tide_err tide__record_spans(struct recorder *recorder)
{
    const struct signal_options *options = &recorder->options->spans;
    const struct tide_option_texts *paths = &options->paths;
    struct span_reader reader = {
        .recorder = recorder, .bytes_left = options->bytes_max, .per_s = options->per_s};
    struct tide_slice *requests = NULL;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < paths->count && err == TIDE_OK; i++)
        err = record_file(&reader, paths->items[i], reader.bytes_left / (paths->count - i),
                          recorder->diag);
    if (err == TIDE_OK) {
        requests = tide_arena_alloc(recorder->arena, reader.requests.len);
        err = requests == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK) {
        tide_copy(requests, reader.requests.ptr, reader.requests.len);
        recorder->recording.spans =
            (struct tide_recorded_spans){.requests = requests,
                                         .request_count = reader.requests.len / sizeof(*requests),
                                         .span_count = reader.span_count,
                                         .per_s = reader.per_s};
    }
    tide_map_clear(&reader.hashes, tide_mem_free);
    tide_buf_deinit(&reader.requests);
    tide_buf_deinit(&reader.translated);
    return err;
}
