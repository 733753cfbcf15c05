/* Reads a time range from a server: by remote read, or by the native export of VictoriaMetrics. */
#include "import_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/text.h"
#include "tide/codec/protobuf.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/tsdb_chunk.h"
#include "tide/formats/victoria_native.h"
#include "tide/formats/write_request.h"
#include "tide/proto/proto.h"

#include "prometheus.pb-c.h"

/* Limit for a decoded frame or chunk. Those of real servers take a few MiB. */
#define DECODED_BYTES_MAX ((size_t)128 << 20)
/* A range whose response is too large is halved down to this. */
#define RANGE_MS_MIN 1000

enum format { FORMAT_NONE, FORMAT_VICTORIA, FORMAT_CHUNKS, FORMAT_SAMPLES };

struct download {
    const struct tide_import_remote *remote;
    struct import_sink *sink;
    struct tide_client *client;
    struct tide_import_range range;
    size_t selector;         /* Each has its own request. */
    struct tide_buf pending; /* Received bytes that are not a whole record yet. */
    struct tide_arena *record;
    struct tide_arena *chunks[2]; /* In turn: a chunk needs the last histogram of the one before. */
    enum format format;
    bool has_delivered;
};

static enum tide_err begin_series(struct download *d, struct tide_labels labels,
                                  struct tide_diag *diag)
{
    if (tide__import_selects(d->remote->selectors, d->selector, labels))
        return TIDE_END; /* It has come with an earlier selector. */
    d->has_delivered = true;
    return d->sink->series(d->sink, labels, diag);
}

static enum tide_err deliver(struct download *d, const struct tide_series_samples *run,
                             struct tide_diag *diag)
{
    const struct tide_series_samples clipped = tide__import_clip(run, d->range);

    return clipped.count == 0 ? TIDE_OK : d->sink->samples(d->sink, &clipped, diag);
}

/* Decoders have errors that would be mistaken for those of the sink. */
static enum tide_err decoded(enum tide_err err)
{
    return err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_CORRUPT;
}

/* ---- Streamed responses ---- */

static enum tide_err take_chunks(struct download *d, const struct tide_read_series *series,
                                 struct tide_diag *diag)
{
    struct tide_series_samples run = {.count = 0};
    enum tide_err err = begin_series(d, series->labels, diag);

    for (size_t i = 0; err == TIDE_OK && i < series->chunk_count; i++) {
        const struct tide_histogram *before =
            run.count > 0 && run.histograms != NULL ? run.histograms[run.count - 1] : NULL;

        if (d->remote->refuses_starts &&
            tide_tsdb_chunk_has_starts(series->chunks[i]->encoding,
                                       tide_proto_slice(series->chunks[i]->data)))
            return tide_tsdb_refuse_starts(diag);
        tide_arena_reset(d->chunks[i % 2]);
        err = decoded(tide_tsdb_chunk_decode(series->chunks[i]->encoding,
                                             tide_proto_slice(series->chunks[i]->data), before,
                                             d->chunks[i % 2], &run, diag));
        if (err == TIDE_OK)
            err = deliver(d, &run, diag);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* These two return TIDE_END if the record is incomplete. */
static enum tide_err take_frame(struct download *d, struct tide_slice bytes, size_t *taken,
                                struct tide_diag *diag)
{
    struct tide_read_frame_content frame;
    enum tide_err err = tide_read_frame_parse(bytes, d->record, &frame, taken, diag);

    if (err == TIDE_OK && frame.omits_starts && d->remote->refuses_starts)
        err = tide_tsdb_refuse_starts(diag);
    for (size_t i = 0; err == TIDE_OK && i < frame.series_count; i++)
        err = take_chunks(d, &frame.series[i], diag);
    return err;
}

static enum tide_err take_victoria(struct download *d, struct tide_slice bytes, size_t *taken,
                                   struct tide_diag *diag)
{
    struct tide_victoria_record record;
    enum tide_err err;

    if (d->format == FORMAT_NONE) {
        if (bytes.len < TIDE_VICTORIA_HEADER_BYTES)
            return TIDE_END;
        d->format = FORMAT_VICTORIA;
        *taken = TIDE_VICTORIA_HEADER_BYTES;
        return TIDE_OK;
    }
    err = tide_victoria_record_parse(bytes, d->record, &record, diag);
    if (err != TIDE_OK)
        return err;
    *taken = record.bytes;
    err = begin_series(d, record.labels, diag);
    return err == TIDE_OK ? deliver(d, &record.samples, diag) : err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err on_begin(void *context, struct tide_diag *diag)
{
    struct download *d = context;

    d->pending.len = 0;
    d->format = FORMAT_NONE;
    return d->has_delivered ? tide_diag_err(diag, IMPORT_INTERRUPTED, "%s: the response broke off",
                                            tide_log_url(d->remote->client.url))
                            : TIDE_OK;
}

static enum format read_format(const struct download *d)
{
    return strstr(tide_client_header(d->client, "Content-Type"), "x-streamed-protobuf") != NULL
               ? FORMAT_CHUNKS
               : FORMAT_SAMPLES;
}

static enum tide_err on_bytes(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct download *d = context;
    size_t done = 0;
    enum tide_err err;

    if (d->format == FORMAT_NONE && !d->remote->is_victoria)
        d->format = read_format(d);
    tide_buf_slice(&d->pending, bytes);
    err = tide_buf_ok(&d->pending);
    if (d->format == FORMAT_SAMPLES)
        return d->pending.len > d->remote->response_bytes_max ? TIDE_ERR_TOO_LARGE : err;
    while (err == TIDE_OK && done < d->pending.len) {
        const struct tide_slice rest = tide_slice_from(tide_buf_view(&d->pending), done);
        size_t taken = 0;

        tide_arena_reuse(d->record);
        err = d->remote->is_victoria ? take_victoria(d, rest, &taken, diag)
                                     : take_frame(d, rest, &taken, diag);
        TIDE_ASSERT(taken <= rest.len);
        TIDE_ASSERT(taken > 0 || err != TIDE_OK); /* Otherwise this loop would never end. */
        done += taken;
    }
    if (done > 0) {
        d->pending.len -= done;
        memmove(d->pending.ptr, d->pending.ptr + done, d->pending.len);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Responses of the type SAMPLES ---- */

static enum tide_err take_time_series(struct download *d, struct tide_write_scanner *scanner,
                                      const struct tide_write_item *item, struct tide_diag *diag)
{
    struct tide_histogram histogram;
    const struct tide_histogram *pointer = &histogram;
    int64_t time_ms = 0, start_ms;
    double value = 0;
    struct tide_series_samples one = {.times_ms = &time_ms, .values = &value, .count = 1};
    struct tide_labels labels;
    enum tide_err err = decoded(tide_write_labels(scanner, item, &labels, diag));

    if (err == TIDE_OK)
        err = begin_series(d, labels, diag);
    for (size_t i = 0; err == TIDE_OK && i < item->sample_count; i++) {
        time_ms = item->samples[i].ts_ms;
        value = tide_value(item->samples[i].bits);
        err = deliver(d, &one, diag);
    }
    one.histograms = &pointer;
    for (size_t i = 0; err == TIDE_OK && i < item->histogram_count; i++) {
        err =
            decoded(tide_write_histogram(scanner, item, i, &time_ms, &start_ms, &histogram, diag));
        if (err == TIDE_OK)
            err = deliver(d, &one, diag);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* The one QueryResult in a ReadResponse has the fields of a WriteRequest. */
static enum tide_err take_samples(struct download *d, struct tide_diag *diag)
{
    const struct tide_write_limits limits = {.decoded_bytes_max = d->remote->response_bytes_max,
                                             .series_max = UINT32_MAX,
                                             .labels_per_series_max = 1024,
                                             .label_name_bytes_max = UINT16_MAX,
                                             .label_value_bytes_max = UINT16_MAX,
                                             .samples_max = UINT32_MAX};
    struct tide_write_scanner *scanner = NULL;
    struct tide_slice result = TIDE_SLICE("");
    struct tide_write_item item;
    struct tide_buf plain = {0};
    enum tide_err err = tide_write_decompress(TIDE_ENCODING_SNAPPY, tide_buf_view(&d->pending),
                                              limits.decoded_bytes_max, &plain, NULL);
    struct tide_wire wire = tide_wire_of(tide_buf_view(&plain));

    if (err == TIDE_ERR_INVALID ||
        (err == TIDE_OK && !tide_wire_next(&wire, 1, &result) && wire.why != NULL))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: the response is not that of a remote read",
                            tide_log_url(d->remote->client.url));
    if (err == TIDE_OK)
        err = tide_write_scanner_new(&limits, &scanner);
    if (err == TIDE_OK)
        err = decoded(tide_write_scanner_start(scanner, TIDE_WRITE_V1, result, diag));
    while (err == TIDE_OK && (err = decoded(tide_write_next(scanner, &item, diag))) == TIDE_OK)
        if (item.kind == TIDE_WRITE_SERIES)
            err = take_time_series(d, scanner, &item, diag);
    tide_write_scanner_free(scanner);
    tide_buf_deinit(&plain);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Requests ---- */

static enum tide_err encode_export(const struct download *d, struct tide_buf *out)
{
    const struct tide_option_texts *texts = &d->remote->selectors->texts;

    /* Whole seconds around the range, because fractions would be rounded there. */
    tide_buf_printf(out,
                    "start=%lld&end=%lld&match%%5B%%5D=", (long long)(d->range.start_ms / 1000),
                    (long long)d->range.end_ms / 1000 + 1);
    tide_buf_percent_encoded(
        out, tide_slice_str(texts->count > 0 ? texts->items[d->selector] : "{__name__!=\"\"}"));
    return tide_buf_ok(out);
}

static enum tide_err encode_read(const struct download *d, struct tide_buf *out)
{
    const struct tide_import_selectors *selectors = d->remote->selectors;
    const struct tide_matcher all = {
        .op = TIDE_MATCH_RE, .name = TIDE_SLICE(TIDE_LABEL_METRIC), .value = TIDE_SLICE(".+")};
    struct tide_read_query query = {d->range.start_ms, d->range.end_ms - 1, &all, 1};
    struct tide_buf plain = {0};
    enum tide_err err;

    if (selectors->texts.count > 0) {
        query.matchers = selectors->parsed[d->selector].root->u.selector.matchers;
        query.matcher_count = selectors->parsed[d->selector].root->u.selector.matcher_count;
    }
    /* Concatenated messages are one, which prefers chunks and accepts samples. */
    tide_remote_read_request_encode(&(struct tide_remote_read_request){&query, 1, true}, &plain);
    tide_remote_read_request_encode(&(struct tide_remote_read_request){NULL, 0, false}, &plain);
    err = plain.failed ? TIDE_ERR_NO_MEMORY : tide_write_compress(tide_buf_view(&plain), out);
    tide_buf_deinit(&plain);
    return err;
}

static enum tide_err request(struct download *d, struct tide_diag *diag)
{
    const struct tide_client_sink sink = {on_begin, on_bytes, d};
    struct tide_client_answer answer = {.status = 0};
    struct tide_buf body = {0};
    enum tide_err err = d->remote->is_victoria ? encode_export(d, &body) : encode_read(d, &body);

    d->has_delivered = false;
    if (err == TIDE_OK)
        err = tide_client_post(d->client, d->remote->path, tide_buf_view(&body), &sink, &answer,
                               diag);
    tide_buf_deinit(&body);
    if (err != TIDE_OK) /* A long response can outlast the time for retries. */
        return err == TIDE_ERR_UNAVAILABLE && d->has_delivered ? IMPORT_INTERRUPTED : err;
    if (answer.status != 200)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: status %ld for %s to %s: %s",
                             tide_log_url(d->remote->client.url), answer.status,
                             tide__import_time_text(d->range.start_ms).text,
                             tide__import_time_text(d->range.end_ms).text, answer.text);
    if (d->format == FORMAT_NONE && !d->remote->is_victoria && read_format(d) != FORMAT_CHUNKS)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response is empty, and is not a stream");
    if (d->format == FORMAT_SAMPLES)
        return take_samples(d, diag);
    if (d->pending.len > 0 || (d->remote->is_victoria && d->format == FORMAT_NONE))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response ends in the middle of a record");
    return TIDE_OK;
}

/* Reads a range for the current selector. A response that is not streamed must fit into memory, so
 * the range of a request is halved until it does. */
static enum tide_err read_selector(struct download *d, struct tide_import_range rest,
                                   struct tide_diag *diag)
{
    int64_t step_ms = rest.end_ms - rest.start_ms;

    while (rest.start_ms < rest.end_ms) {
        enum tide_err err;

        d->range = (struct tide_import_range){rest.start_ms,
                                              tide_min_i64(rest.start_ms + step_ms, rest.end_ms)};
        TIDE_ASSERT(d->range.start_ms < d->range.end_ms);
        err = request(d, diag);
        if (err == TIDE_OK)
            rest.start_ms = d->range.end_ms;
        else if (err != TIDE_ERR_TOO_LARGE || d->has_delivered)
            return err;
        else if (step_ms > RANGE_MS_MIN)
            step_ms /= 2;
        else
            return tide_diag_err(
                diag, TIDE_ERR_CORRUPT,
                "the samples of one second are too many for a response: use --match");
        diag->text[0] = '\0';
    }
    return TIDE_OK;
}

enum tide_err tide__import_read_remote(const struct tide_import_remote *remote,
                                       struct tide_import_range range, struct import_sink *sink,
                                       struct tide_diag *diag)
{
    struct tide_client_options options = remote->client;
    struct download d = {
        .remote = remote,
        .sink = sink,
        .record = tide_arena_new(DECODED_BYTES_MAX),
        .chunks = {tide_arena_new(DECODED_BYTES_MAX), tide_arena_new(DECODED_BYTES_MAX)}};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    options.body = remote->is_victoria ? TIDE_CLIENT_BODY_FORM : TIDE_CLIENT_BODY_SAMPLES;
    options.header = remote->is_victoria ? NULL : "X-Prometheus-Remote-Read-Version: 0.1.0";
    if (d.record != NULL && d.chunks[0] != NULL && d.chunks[1] != NULL)
        err = tide_client_new(&options, &d.client, diag);
    for (; err == TIDE_OK && (d.selector == 0 || d.selector < remote->selectors->texts.count);
         d.selector++)
        err = read_selector(&d, range, diag);
    tide_client_free(d.client);
    tide_buf_deinit(&d.pending);
    tide_arena_free(d.record);
    tide_arena_free(d.chunks[0]);
    tide_arena_free(d.chunks[1]);
    return err;
}
