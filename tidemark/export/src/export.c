#include "tide/export/export.h"

#include "tide/base/mem.h"
#include "tide/base/rfc3339.h"
#include "tide/base/text.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/tsdb_block.h"
#include "tide/formats/tsdb_chunk.h"
#include "tide/formats/write_encode.h"
#include "tide/promql/parse.h"
#include "tide/proto/proto.h"

#include "prometheus.pb-c.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

/* The time range of one block, as Prometheus makes them. */
#define SLICE_MS INT64_C(7200000)
/* The shortest interval of downsampled data. */
#define CHECK_STEP_MS INT64_C(300000)
/* The longest time range that is skipped at once, in slices. */
#define SLICES_MAX 65536
/* The longest response with one label name or one series. It may have a warning for each shard. */
#define JSON_BYTES_MAX ((size_t)16 << 20)

static_assert(TIDE_OPTION_TEXTS_MAX <= TIDE_READ_QUERIES_MAX, "each selector needs a query");

struct tide_export {
    struct tide_client *client;
    const char *dir;
    bool drops_starts;
    struct tide_promql selectors[TIDE_READ_QUERIES_MAX];
    struct tide_read_query queries[TIDE_READ_QUERIES_MAX]; /* Their matchers, and a slice. */
    const char *texts[TIDE_READ_QUERIES_MAX];              /* The same as text, in `matchers`. */
    size_t query_count;
    struct tide_arena *matchers;
    struct tide_buf parameters; /* The selectors for a URL, each after "&match[]=". */

    int64_t start_ms, end_ms; /* The time range of the request, without its end. */
    struct tide_buf stream;   /* Received bytes that are not a whole frame yet. */
    struct tide_arena *frame;
    struct tide_tsdb_writer *writer; /* NULL: no samples of the slice have come yet. */
    uint64_t samples, blocks;
    uint64_t warned_blocks; /* Blocks that may lack samples. */
};

/* ---- One slice ---- */

static enum tide_err begin_slice(void *context, struct tide_diag *diag)
{
    struct tide_export *export = context;

    (void)diag;
    tide_tsdb_writer_abort(export->writer);
    export->writer = NULL;
    export->stream.len = 0;
    return TIDE_OK;
}

static enum tide_err add_series(struct tide_export *export, const struct tide_read_series *series,
                                size_t query_index, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (query_index >= export->query_count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response does not match the request");
    /* A series that an earlier selector matches as well has come with that one. */
    for (size_t i = 0; i < query_index; i++)
        if (tide_matchers_match(export->queries[i].matchers, export->queries[i].matcher_count,
                                series->labels))
            return TIDE_OK;
    if (export->writer == NULL)
        err = tide_tsdb_writer_begin(export->dir, export->start_ms, export->end_ms, &export->writer,
                                     diag);
    if (err == TIDE_OK)
        err = tide_tsdb_writer_series(export->writer, series->labels, diag);
    for (size_t i = 0; err == TIDE_OK && i < series->chunk_count; i++)
        err = tide_tsdb_writer_chunk(export->writer, series->chunks[i]->encoding,
                                     tide_proto_slice(series->chunks[i]->data), diag);
    return err;
}

static enum tide_err take_bytes(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_export *export = context;
    size_t done = 0, taken = 0;
    struct tide_read_frame_content part;
    enum tide_err err;

    tide_buf_slice(&export->stream, bytes);
    err = tide_buf_ok(&export->stream);
    while (err == TIDE_OK) {
        tide_arena_reset(export->frame);
        err = tide_read_frame_parse(
            (struct tide_slice){export->stream.ptr + done, export->stream.len - done},
            export->frame, &part, &taken, diag);
        if (err == TIDE_OK && part.omits_starts && !export->drops_starts)
            err = tide_tsdb_refuse_starts(diag);
        for (size_t i = 0; err == TIDE_OK && i < part.series_count; i++)
            err = add_series(export, &part.series[i], part.query_index, diag);
        if (err == TIDE_OK)
            done += taken;
    }
    if (done > 0) {
        memmove(export->stream.ptr, export->stream.ptr + done, export->stream.len - done);
        export->stream.len -= done;
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static void print_time(int64_t ms)
{
    char text[TIDE_RFC3339_TEXT_MAX];

    printf("%s", tide_rfc3339_write(ms, 1000, 0, text));
}

static enum tide_err end_slice(struct tide_export *export, struct tide_diag *diag)
{
    struct tide_tsdb_writer *writer = export->writer;
    struct tide_tsdb_meta meta;
    enum tide_err err;

    if (export->stream.len > 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response ends in the middle of a frame");
    if (writer == NULL)
        return TIDE_OK;
    export->writer = NULL;
    err = tide_tsdb_writer_commit(writer, &meta, diag);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    print_time(export->start_ms);
    printf(" %s: %" PRIu64 " series, %" PRIu64 " samples\n", meta.ulid, meta.series, meta.samples);
    fflush(stdout);
    export->samples += meta.samples;
    export->blocks++;
    return TIDE_OK;
}

/* Requests the samples of the time range and writes them as a block. */
static enum tide_err export_slice(struct tide_export *export, struct tide_diag *diag)
{
    const struct tide_remote_read_request request = {export->queries, export->query_count, true};
    const struct tide_client_sink sink = {begin_slice, take_bytes, export};
    struct tide_client_answer answer = {.status = 0};
    struct tide_buf body = {0}, compressed = {0};
    enum tide_err err;

    for (size_t i = 0; i < export->query_count; i++) {
        export->queries[i].start_ms = export->start_ms;
        export->queries[i].end_ms = export->end_ms - 1;
    }
    tide_remote_read_request_encode(&request, &body);
    err = tide_buf_ok(&body);
    if (err == TIDE_OK)
        err = tide_write_compress(tide_buf_view(&body), &compressed);
    if (err == TIDE_OK)
        err = tide_client_post(export->client, "/api/v1/read", tide_buf_view(&compressed), &sink,
                               &answer, diag);
    if (err == TIDE_OK && answer.status != 200)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the server returned status %ld: %s",
                            answer.status, answer.text);
    if (err == TIDE_OK &&
        strstr(tide_client_header(export->client, "Content-Type"), "x-streamed-protobuf") == NULL)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response is not a stream of chunks");
    if (err == TIDE_OK)
        err = end_slice(export, diag);
    tide_buf_deinit(&body);
    tide_buf_deinit(&compressed);
    return err;
}

/* ---- All ---- */

static enum tide_err take_json(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_export *export = context;

    (void)diag;
    tide_buf_slice(&export->stream, bytes);
    return export->stream.len > JSON_BYTES_MAX ? TIDE_ERR_TOO_LARGE : tide_buf_ok(&export->stream);
}

/* Finds out whether the time range is certain to have no samples. It asks for label names, because
 * a read would make the server sort all series of the range, which may be years long. A refusal or
 * a warning leaves the question open. */
static enum tide_err check_empty(struct tide_export *export, bool *is_empty, struct tide_diag *diag)
{
    const struct tide_client_sink sink = {begin_slice, take_json, export};
    struct tide_client_answer answer = {.status = 0};
    struct tide_buf path = {0};
    enum tide_err err;

    tide_buf_printf(&path, "/api/v1/labels?limit=1&start=%.3f&end=%.3f",
                    (double)export->start_ms / 1000, (double)(export->end_ms - 1) / 1000);
    tide_buf_slice(&path, tide_buf_view(&export->parameters));
    tide_buf_byte(&path, 0);
    err = export->parameters.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_client_get(export->client, (const char *)path.ptr, &sink, &answer, diag);
    *is_empty =
        answer.status == 200 && tide_slice_eq(tide_buf_view(&export->stream),
                                              TIDE_SLICE("{\"status\":\"success\",\"data\":[]}"));
    tide_buf_deinit(&path);
    return err;
}

/* Sets `warning` if a query of the selector in the time range has one, or fails. Only a window
 * that ends within downsampled data has a warning, so one ends in each interval of the slice: a
 * millisecond before its end. */
static void find_warning(struct tide_export *export, const char *selector,
                         struct tide_diag *warning)
{
    const struct tide_client_sink sink = {begin_slice, take_json, export};
    const int64_t last_ms = export->end_ms - 1;
    const int64_t first_ms = export->start_ms + (last_ms - export->start_ms) % CHECK_STEP_MS;
    struct tide_client_answer answer = {.status = 0};
    struct tide_diag why = {{0}};
    struct tide_buf path = {0};
    const json_t *first;
    json_t *root;
    enum tide_err err;

    tide_buf_printf(&path,
                    "/api/v1/query_range?nocache=1&start=%.3f&end=%.3f&step=%" PRId64
                    "ms&query=count(last_over_time(",
                    (double)first_ms / 1000, (double)last_ms / 1000, CHECK_STEP_MS);
    tide_buf_percent_encoded(&path, tide_slice_str(selector));
    tide_buf_printf(&path, "%%5B%" PRId64 "ms%%5D))", CHECK_STEP_MS);
    tide_buf_byte(&path, 0);
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_client_get(export->client, (const char *)path.ptr, &sink, &answer, &why);
    tide_buf_deinit(&path);
    if (err != TIDE_OK || answer.status != 200) {
        tide_diag_set(warning, "cannot check for downsampled data: %s",
                      err == TIDE_OK ? answer.text : why.text);
        return;
    }
    root = json_loadb((const char *)export->stream.ptr, export->stream.len, 0, NULL);
    first = json_array_get(json_object_get(root, "warnings"), 0);
    if (json_is_string(first))
        tide_diag_set(warning, "%s", json_string_value(first));
    json_decref(root);
}

/* Counts the block that was just written if it may lack samples, and says why for the first one.
 * Remote read has no warnings, so a query asks whether only downsampled data is left. */
static void check_block(struct tide_export *export)
{
    struct tide_diag warning = {{0}};

    for (size_t i = 0; i < export->query_count && warning.text[0] == '\0'; i++)
        find_warning(export, export->texts[i], &warning);
    if (warning.text[0] == '\0')
        return;
    if (export->warned_blocks == 0)
        fprintf(stderr, "tidemark export: warning: %s\n", warning.text);
    export->warned_blocks++;
}

/* Refuses a folder that has blocks of this time range already. Otherwise the samples would be there
 * twice until Prometheus merges the blocks. */
static enum tide_err check_folder(const char *dir, int64_t from_ms, int64_t to_ms,
                                  struct tide_diag *diag)
{
    struct tide_tsdb_folders folders = {NULL, 0};
    struct tide_diag missing = {""};
    enum tide_err err = tide_tsdb_find(dir, &folders, &missing);

    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK; /* The folder will be created. */
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s", missing.text);
    for (size_t i = 0; err == TIDE_OK && i < folders.count; i++)
        if (folders.items[i].meta.start_ms < to_ms && folders.items[i].meta.end_ms > from_ms)
            err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                                "%s has samples from %" PRId64 " to %" PRId64
                                " s already: choose another directory or time range",
                                folders.items[i].path, folders.items[i].meta.start_ms / 1000,
                                folders.items[i].meta.end_ms / 1000);
    tide_tsdb_folders_deinit(&folders);
    return err;
}

/* Exports the time range in slices. They begin and end where Prometheus' blocks do, except the
 * first and the last, which are cut to the requested range. A request costs the server about as
 * much if a slice has no samples. So ranges without samples are skipped in steps that double, and
 * that are halved when there are samples again. */
static enum tide_err export_all(struct tide_export *export, int64_t from_ms, int64_t to_ms,
                                struct tide_diag *diag)
{
    enum tide_err err = check_folder(export->dir, from_ms, to_ms, diag);
    int64_t slices = 1;

    export->start_ms = from_ms;
    while (err == TIDE_OK && export->start_ms < to_ms) {
        const int64_t in_slice = (export->start_ms % SLICE_MS + SLICE_MS) % SLICE_MS;
        const uint64_t blocks = export->blocks;
        bool is_empty = true;

        export->end_ms = export->start_ms - in_slice + slices * SLICE_MS;
        if (export->end_ms > to_ms)
            export->end_ms = to_ms;
        err = slices == 1 ? export_slice(export, diag) : check_empty(export, &is_empty, diag);
        if (err != TIDE_OK)
            break; /* An export can be continued at start_ms. */
        if (!is_empty) {
            slices /= 2;
            continue;
        }
        if (export->blocks > blocks) {
            check_block(export);
            slices = 1;
        } else if (slices < SLICES_MAX) {
            slices *= 2;
        }
        export->start_ms = export->end_ms;
    }
    return err;
}

/* ---- The interface ---- */

static enum tide_err add_selector(struct tide_export *export, const char *text,
                                  struct tide_diag *diag)
{
    struct tide_promql *selector = &export->selectors[export->query_count];
    enum tide_err err;

    export->texts[export->query_count] = tide_arena_printf(export->matchers, "%s", text);
    if (export->texts[export->query_count] == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_promql_parse_selector(tide_slice_str(text), export->matchers, selector, diag);
    if (err != TIDE_OK)
        return err;
    tide_buf_str(&export->parameters, "&match%5B%5D=");
    tide_buf_percent_encoded(&export->parameters, tide_slice_str(text));
    export->queries[export->query_count++] =
        (struct tide_read_query){.matchers = selector->root->u.selector.matchers,
                                 .matcher_count = selector->root->u.selector.matcher_count};
    return TIDE_OK;
}

enum tide_err tide_export_new(const struct tide_option_texts *selectors, struct tide_export **out,
                              struct tide_diag *diag)
{
    struct tide_export *export = tide_mem_new(sizeof(*export));
    enum tide_err err = TIDE_OK;

    if (export == NULL)
        return TIDE_ERR_NO_MEMORY;
    export->matchers = tide_arena_new(0);
    export->frame = tide_arena_new(0);
    if (export->matchers == NULL || export->frame == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < selectors->count; i++)
        err = add_selector(export, selectors->items[i], diag);
    if (err == TIDE_OK && selectors->count == 0)
        err = add_selector(export, "{__name__!=\"\"}", diag);
    if (err != TIDE_OK) {
        tide_export_free(export);
        return err;
    }
    *out = export;
    return TIDE_OK;
}

void tide_export_free(struct tide_export *export)
{
    if (export == NULL)
        return;
    for (size_t i = 0; i < export->query_count; i++)
        tide_promql_release(&export->selectors[i]);
    tide_buf_deinit(&export->stream);
    tide_buf_deinit(&export->parameters);
    tide_arena_free(export->matchers);
    tide_arena_free(export->frame);
    tide_mem_free(export);
}

enum tide_err tide_export_run(struct tide_export *export, const struct tide_export_options *options,
                              struct tide_diag *diag)
{
    enum tide_err err = tide_client_new(&options->client, &export->client, diag);

    export->dir = options->dir;
    export->drops_starts = options->drops_starts;
    printf("exemplars and metadata are not exported\n");
    if (err == TIDE_OK)
        err = export_all(export, options->from_ms, options->to_ms, diag);
    tide_tsdb_writer_abort(export->writer);
    tide_client_free(export->client);
    printf("wrote %" PRIu64 " samples in %" PRIu64 " blocks\n", export->samples, export->blocks);
    if (export->warned_blocks > 0)
        fprintf(
            stderr,
            "tidemark export: %" PRIu64 " of the blocks have a warning. Of downsampled data, "
            "they have only the first and last sample of each interval; a backup has all of it\n",
            export->warned_blocks);
    if (err != TIDE_OK && export->blocks > 0) {
        printf("failed; resume with --from ");
        print_time(export->start_ms);
        printf("\n");
    }
    return err;
}
