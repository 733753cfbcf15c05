/* Requests with metrics as programs expose them, also those that are made for a Pushgateway. */
#include "line_ingestion_private.h"
#include "write_request_private.h"

#include "tide/base/base64.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"
#include "tide/formats/exposition.h"
#include "tide/formats/metric_family.h"
#include "tide/formats/text_labels.h"

/* Maximum number of characters of an exemplar's labels, and most bytes of the texts of metadata, as
 * in remote_write. */
#define EXEMPLAR_CHARACTERS_MAX 128u
#define METADATA_BYTES_MAX 1024u

/* ---- The body ---- */

static enum tide_err read_labels(struct tide__lines *lines, const void *series, size_t *count,
                                 const char **why)
{
    return tide_exposition_labels(TIDE_EXPOSITION_LENIENT, *(const struct tide_slice *)series,
                                  lines->arena, lines->pairs, lines->pairs_max, count, why);
}

static size_t characters(struct tide_labels labels)
{
    size_t count = 0;

    for (size_t i = 0; i < labels.count; i++)
        count += tide_utf8_count(labels.pairs[i].name) + tide_utf8_count(labels.pairs[i].value);
    return count;
}

/* Reads the exemplar of a sample. A bad one is counted and skipped, and *has is false. */
static enum tide_err read_exemplar(struct tide__lines *lines,
                                   const struct tide_exposition_item *item, int64_t ts_ms,
                                   struct tide_arena *arena, struct tide_exemplar *out, bool *has)
{
    uint64_t *client_errors = lines->s->outcome->client_errors.counts;
    struct tide_label *pairs;
    const char *why = NULL;
    size_t count;
    enum tide_err err;

    tide_arena_reset(arena);
    pairs = tide_arena_new_array(arena, EXEMPLAR_CHARACTERS_MAX, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_exposition_labels(TIDE_EXPOSITION_LENIENT, item->exemplar, arena, pairs,
                                 EXEMPLAR_CHARACTERS_MAX, &count, &why);
    if (err == TIDE_OK)
        why = tide_text_labels_validate(pairs, &count, &lines->s->limits);
    if (err != TIDE_OK && err != TIDE_ERR_INVALID)
        return err;
    *has = false;
    if (why != NULL) {
        client_errors[TIDE__CLIENT_ERROR_EXEMPLAR_INVALID]++;
        return TIDE_OK;
    }
    *out = (struct tide_exemplar){.labels = {pairs, count},
                                  .ts_ms = item->exemplar_has_time ? item->exemplar_ts_ms : ts_ms,
                                  .bits = item->exemplar_bits};
    *has = characters(out->labels) <= EXEMPLAR_CHARACTERS_MAX;
    client_errors[TIDE__CLIENT_ERROR_EXEMPLAR_TOO_LONG] += !*has;
    return TIDE_OK;
}

static enum tide_err add_sample(struct tide__lines *lines, const struct tide_exposition_item *item,
                                uint32_t line, struct tide_arena *arena)
{
    struct tide__line_sample sample = {.series = &item->series,
                                       .key = tide_hash128(item->series, lines->seed),
                                       .line = line,
                                       .ts_ms = item->has_time ? item->ts_ms : lines->head->now_ms,
                                       .bits = item->bits};
    struct tide_exemplar exemplar;
    bool has_exemplar = false;
    enum tide_err err = TIDE_OK;

    lines->s->outcome->has_only_arrival_times &= !item->has_time;
    if (item->exemplar.len > 0)
        err = read_exemplar(lines, item, sample.ts_ms, arena, &exemplar, &has_exemplar);
    if (has_exemplar)
        sample.exemplar = &exemplar;
    return err == TIDE_OK ? tide__lines_add(lines, &sample) : err;
}

static enum tide_err add_metadata(struct tide__lines *lines, struct tide_metadata metadata)
{
    if (metadata.metric.len > METADATA_BYTES_MAX || !tide_slice_is_utf8(metadata.metric) ||
        !tide_slice_is_utf8(metadata.help) || !tide_slice_is_utf8(metadata.unit)) {
        lines->s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_METADATA_INVALID]++;
        return TIDE_OK;
    }
    metadata.help = tide_slice_cut_utf8(metadata.help, METADATA_BYTES_MAX);
    metadata.unit = tide_slice_cut_utf8(metadata.unit, METADATA_BYTES_MAX);
    return tide__stager_metadata(lines->s, &metadata, NULL);
}

static enum tide_err read_body(struct tide__lines *lines, struct tide_slice body)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_exposition in = {.rest = body};
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    lines->s->outcome->has_only_arrival_times = true;
    while (err == TIDE_OK) {
        err = tide_exposition_next(&in, &item, &why);
        lines->s->outcome->samples_received +=
            err == TIDE_ERR_INVALID || (err == TIDE_OK && !item.is_metadata);
        if (err == TIDE_ERR_INVALID) {
            tide__lines_reject(lines, in.line, 1, why);
            err = TIDE_OK;
        } else if (err == TIDE_OK) {
            err = item.is_metadata ? add_metadata(lines, item.metadata)
                                   : add_sample(lines, &item, in.line, arena);
        }
    }
    tide_buf_deinit(&in.help);
    tide_arena_free(arena);
    return err == TIDE_END ? TIDE_OK : err;
}

/* A body that may have come as protobuf messages. */
struct body {
    struct tide__lines lines; /* It comes first, so that read_with_natives() finds the rest. */
    struct tide_buf messages;
    size_t native_count; /* Histograms that have only native buckets, which the text lacks. */
};

/* Implements tide_native_histogram_sink.take. They have no line, so errors name the first. */
static enum tide_err add_native(void *context, const struct tide_exposition_item *item,
                                const struct tide_histogram *histogram)
{
    struct tide__lines *lines = context;

    if (histogram == NULL)
        return TIDE_OK;
    lines->s->outcome->samples_received++;
    if (histogram->schema > TIDE_HISTOGRAM_SCHEMA_MAX) {
        tide__lines_reject(lines, 1, 1, "a native histogram has a schema above 8");
        return TIDE_OK;
    }
    return tide__lines_add(lines, &(struct tide__line_sample){
                                      .series = &item->series,
                                      .key = tide_hash128(item->series, lines->seed),
                                      .line = 1,
                                      .ts_ms = item->has_time ? item->ts_ms : lines->head->now_ms,
                                      .histogram = histogram});
}

static enum tide_err read_with_natives(struct tide__lines *lines, struct tide_slice text)
{
    const struct body *body = (const struct body *)lines;
    const struct tide_native_histogram_sink sink = {
        .context = lines, .take = add_native, .skips_classic = true};
    struct tide_buf unused = {};
    const char *why = NULL;
    enum tide_err err = read_body(lines, text);

    if (err == TIDE_OK && body->native_count > 0)
        err = tide_metric_families_print(tide_buf_view(&body->messages),
                                         lines->s->limits.decoded_bytes_max, &sink, &unused, NULL,
                                         &why);
    tide_buf_deinit(&unused);
    return why == NULL ? err
                       : tide_diag_err(&lines->s->outcome->diag, TIDE_ERR_INVALID,
                                       "invalid protobuf message: %s", why);
}

/* Moves protobuf messages from s->decoded to the body, and puts the same metrics there as text. The
 * caller frees body->messages. diag may be NULL. */
static enum tide_err convert_to_text(struct tide__stager *s, struct body *body,
                                     struct tide_diag *diag)
{
    struct tide_buf text = {0};
    const char *why = NULL;
    enum tide_err err;

    if (!s->body->lines->is_families)
        return TIDE_OK;
    err = tide_metric_families_print(tide_buf_view(&s->decoded), s->limits.decoded_bytes_max, NULL,
                                     &text, &body->native_count, &why);
    if (err == TIDE_OK) {
        body->messages = s->decoded;
        s->decoded = text;
        text = (struct tide_buf){};
    } else if (why != NULL) {
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "invalid protobuf message: %s", why);
    }
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err stage(struct tide__stager *s, struct tide_slice)
{
    struct body body = {.lines = {.s = s, .labels = read_labels}};
    enum tide_err err = convert_to_text(s, &body, &s->outcome->diag);

    if (err == TIDE_OK)
        err = tide__lines_stage(&body.lines, tide_buf_view(&s->decoded), read_with_natives);
    tide_buf_deinit(&body.messages);
    return err;
}

/* Names a line of the text. */
static bool print(struct tide__stager *s, struct tide_slice, uint32_t index, struct tide_buf *out)
{
    struct body body = {};
    const enum tide_err err = convert_to_text(s, &body, NULL);

    tide_buf_deinit(&body.messages);
    return err == TIDE_OK && tide__lines_print(s, tide_buf_view(&s->decoded), index, out);
}

static const char *write_response(void *caller, int status, const char *text,
                                  const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    const struct tide__lines_params *head = caller;

    (void)outcome;
    if (status >= 500 || status == 429)
        tide_http_add_header(head->x, "Retry-After", "1");
    if (text != NULL) {
        tide_buf_str(body, text);
        tide_buf_byte(body, '\n');
    }
    return "text/plain; charset=utf-8";
}

static const struct tide__protocol import_protocol = {
    .stage = stage, .print = print, .respond = write_response, .status_ok = 204};
/* Clients of a Pushgateway take no other status for success. */
static const struct tide__protocol push_protocol = {
    .stage = stage, .print = print, .respond = write_response, .status_ok = 200};

/* Stages nothing for a DELETE: pushed samples are not repeated, so no series has to be ended. */
static enum tide_err stage_nothing(struct tide__stager *s, struct tide_slice body)
{
    (void)s;
    (void)body;
    return TIDE_OK;
}

static const struct tide__protocol delete_protocol = {
    .stage = stage_nothing, .print = print, .respond = write_response, .status_ok = 202};

/* ---- Heads ---- */

/* Finds out whether the body has text, or protobuf messages as clients of a Pushgateway may send
 * them. */
static enum tide_err check_type(struct tide__lines_params *head, struct tide_diag *diag)
{
    const struct tide_slice type = tide_http_header(head->x, "Content-Type");

    head->is_families = tide_slice_find(type, TIDE_SLICE("protobuf")) != SIZE_MAX;
    return !head->is_families || tide_slice_find(type, TIDE_SLICE("delimited")) != SIZE_MAX
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_MEDIA_TYPE,
                               "Content-Type %.*s is not accepted: send encoding=delimited, or the "
                               "text format",
                               TIDE_SLICE_ARGS(type));
}

/* Reads labels from the path, as a Pushgateway does: job/NAME/LABEL/VALUE…, where a value after
 * LABEL@base64 is encoded. */
static enum tide_err read_group(struct tide__lines_params *head, struct tide_diag *diag)
{
    const struct tide_slice coded = TIDE_SLICE("@base64");
    struct tide_slice rest = tide_http_path_arg(head->x);
    enum tide_err err = check_type(head, diag);

    if (tide_slice_starts(rest, TIDE_SLICE("metrics/")))
        (void)tide_slice_split(&rest, '/');
    if (err == TIDE_OK && !tide_slice_starts(rest, TIDE_SLICE("job/")) &&
        !tide_slice_starts(rest, TIDE_SLICE("job@base64/")))
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the path must continue with job/NAME");
    while (err == TIDE_OK && rest.len > 0) {
        struct tide_slice name, value;

        if (memchr(rest.ptr, '/', rest.len) == NULL)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the path has no value for label %.*s",
                                 TIDE_SLICE_ARGS(rest));
        name = tide_slice_split(&rest, '/');
        value = tide_slice_split(&rest, '/');
        if (tide_slice_ends(name, coded)) {
            name.len -= coded.len;
            if (tide_base64_decode(value, head->arena, &value) != TIDE_OK)
                return tide_diag_err(diag, TIDE_ERR_INVALID,
                                     "the value of label %.*s in the path is not base64",
                                     TIDE_SLICE_ARGS(name));
        }
        err = tide__lines_label(head, name, value, diag);
    }
    return err;
}

void tide__handle_import(void *context, struct tide_http_exchange *x)
{
    tide__lines_handle(context, x, &import_protocol, check_type);
}

void tide__handle_pushgateway(void *context, struct tide_http_exchange *x)
{
    const bool is_delete = tide_slice_eq(tide_http_method(x), TIDE_SLICE("DELETE"));

    tide__lines_handle(context, x, is_delete ? &delete_protocol : &push_protocol, read_group);
}
