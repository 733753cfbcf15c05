#define _XOPEN_SOURCE 700 /* nftw() */

#include "support_import.h"

#include "support_labels.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/codec/compression.h"
#include "tide/codec/protobuf_writer.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/tsdb_chunk.h"
#include "tide/formats/write_encode.h"
#include "tide/proto/proto.h"
#include "tide/source/downsampled.h"

#include "backup.pb-c.h"

#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SOURCE_URL "http://source"
#define TEXT_SAMPLES_MAX 8192
/* Responses arrive in pieces that end in the middle of frames. */
#define PIECE_BYTES 23

struct server source, target;
struct tide_import_options options;
char output[16384];

static char dir[64], blocks_dir[80], state_path[80], output_path[80];
static char *paths[] = {blocks_dir};

/* ---- Samples as text ---- */

static struct tide_series_samples parse_samples(const char *text)
{
    static int64_t times_ms[TEXT_SAMPLES_MAX];
    static double values[TEXT_SAMPLES_MAX];
    size_t count = 0;

    for (text += strspn(text, " "); *text != '\0'; text += strspn(text, " ")) {
        char *equals;

        assert_true(count < TEXT_SAMPLES_MAX);
        times_ms[count] = strtoll(text, &equals, 10) * 1000;
        assert_int_equal(*equals, '=');
        values[count++] = equals[1] == 's' ? tide_value(TIDE_STALE_BITS) : strtod(equals + 1, NULL);
        text = equals + strcspn(equals, " ");
    }
    return (struct tide_series_samples){.times_ms = times_ms, .values = values, .count = count};
}

static const char *series_text(const struct server_series *series)
{
    static char text[4096];
    size_t len = 0;

    text[0] = '\0';
    for (size_t i = 0; series != NULL && i < series->count; i++) {
        char value[32] = "stale";

        if (!tide_value_is_stale(series->values[i]))
            snprintf(value, sizeof(value), "%g", series->values[i]);
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%s%" PRId64 "=%s",
                                i > 0 ? " " : "", series->times_ms[i] / 1000, value);
        assert_true(len < sizeof(text));
    }
    return text;
}

const char *stored(const char *name)
{
    return series_text(server_find(&target, "", name));
}

const char *stored_maxima(const char *name)
{
    return series_text(server_find(&target, "max", name));
}

/* ---- The data of a server. It is in memory from malloc(), whose calls no test fails. ---- */

const struct server_series *server_find(const struct server *server, const char *tenant,
                                        const char *name)
{
    for (size_t i = 0; i < server->series_count; i++)
        if (strcmp(server->series[i].tenant, tenant) == 0 &&
            strcmp(server->series[i].name, name) == 0)
            return &server->series[i];
    return NULL;
}

static void print_name(struct tide_labels labels, char name[128])
{
    int len = snprintf(name, 128, "%.*s",
                       TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC))));

    /* In these tests, __name__ sorts first. */
    for (size_t i = 1; i < labels.count; i++)
        len += snprintf(name + len, 128 - (size_t)len, "%c%.*s=\"%.*s\"%s", i == 1 ? '{' : ',',
                        TIDE_SLICE_ARGS(labels.pairs[i].name),
                        TIDE_SLICE_ARGS(labels.pairs[i].value), i + 1 == labels.count ? "}" : "");
}

static struct tide_slice duplicate(struct tide_slice text)
{
    return (struct tide_slice){(uint8_t *)strndup((const char *)text.ptr, text.len), text.len};
}

static struct server_series *find_or_add(struct server *server, const char *tenant,
                                         struct tide_labels labels)
{
    const struct server_series *found;
    struct server_series *series;
    char name[128];

    print_name(labels, name);
    found = server_find(server, tenant, name);
    if (found != NULL)
        return &server->series[found - server->series];
    assert_true(server->series_count < SERVER_SERIES_MAX);
    assert_true(labels.count <= SERIES_LABELS_MAX);
    series = &server->series[server->series_count++];
    snprintf(series->tenant, sizeof(series->tenant), "%s", tenant);
    snprintf(series->name, sizeof(series->name), "%s", name);
    for (size_t i = 0; i < labels.count; i++)
        series->pairs[i] =
            (struct tide_label){duplicate(labels.pairs[i].name), duplicate(labels.pairs[i].value)};
    series->labels = (struct tide_labels){series->pairs, labels.count};
    return series;
}

/* Makes room for so many more samples. */
static void reserve(struct server_series *series, size_t count)
{
    const size_t capacity = series->count + count + 1;
    int64_t *times_ms = realloc(series->times_ms, capacity * sizeof(*times_ms));
    double *values = realloc(series->values, capacity * sizeof(*values));

    if (times_ms == NULL || values == NULL)
        abort();
    series->times_ms = times_ms;
    series->values = values;
}

static void append(struct server *server, struct server_series *series, int64_t time_ms,
                   double value)
{
    series->times_ms[series->count] = time_ms;
    series->values[series->count++] = value;
    server->sample_count++;
}

struct server_series *server_add(struct server *server, const char *metric, const char *samples)
{
    const struct tide_label name = label_of(TIDE_LABEL_METRIC, metric);
    const struct tide_series_samples run = parse_samples(samples);
    struct server_series *series = find_or_add(server, "", (struct tide_labels){&name, 1});

    reserve(series, run.count);
    for (size_t i = 0; i < run.count; i++)
        append(server, series, run.times_ms[i], run.values[i]);
    return series;
}

void server_clear(struct server *server)
{
    for (size_t i = 0; i < server->series_count; i++) {
        struct server_series *series = &server->series[i];

        for (size_t k = 0; k < series->labels.count; k++) {
            free((void *)series->pairs[k].name.ptr);
            free((void *)series->pairs[k].value.ptr);
        }
        free(series->times_ms);
        free(series->values);
    }
    memset(server, 0, sizeof(*server));
}

/* ---- Requests. If an allocation of the server fails, the client has no memory. ---- */

struct tide_client {
    struct server *server;
    const char *tenant;
};

enum tide_err tide_client_new(const struct tide_client_options *client, struct tide_client **out,
                              struct tide_diag *diag)
{
    (void)diag;
    *out = tide_mem_new(sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    (*out)->server = strcmp(client->url, SOURCE_URL) == 0 ? &source : &target;
    (*out)->tenant = client->tenant != NULL ? client->tenant : "";
    return TIDE_OK;
}

void tide_client_free(struct tide_client *client)
{
    tide_mem_free(client);
}

const char *tide_client_header(const struct tide_client *client, const char *name)
{
    assert_string_equal(name, "Content-Type");
    return client->server->is_not_streaming ? "application/x-protobuf"
                                            : "application/x-streamed-protobuf";
}

static enum tide_err serve_write(struct tide_client *client, struct tide_slice body,
                                 struct tide_client_answer *out)
{
    struct server *server = client->server;
    struct tide_write_scanner *scanner = NULL;
    struct tide_write_item item;
    enum tide_err err = tide_write_scanner_new(&tide_write_limits_default, &scanner);

    out->status = 204;
    if (err == TIDE_OK)
        err = tide_write_scanner_start(scanner, TIDE_WRITE_V1, body, NULL);
    while (err == TIDE_OK && (err = tide_write_next(scanner, &item, NULL)) == TIDE_OK) {
        struct server_series *series;
        struct tide_labels labels;

        err = tide_write_labels(scanner, &item, &labels, NULL);
        if (err != TIDE_OK)
            break;
        series = find_or_add(server, client->tenant, labels);
        if (server->refused != NULL && strcmp(series->name, server->refused) == 0) {
            out->status = 400;
            continue;
        }
        reserve(series, item.sample_count);
        for (size_t i = 0; i < item.sample_count; i++)
            append(server, series, item.samples[i].ts_ms, tide_value(item.samples[i].bits));
        out->written += item.sample_count;
    }
    tide_write_scanner_free(scanner);
    if (err != TIDE_END && err != TIDE_ERR_NO_MEMORY)
        fail_msg("the import has sent a malformed request: %s", tide_err_text(err));
    return err == TIDE_END ? TIDE_OK : err;
}

/* Appends sample i as a frame, or as a TimeSeries. */
static void encode_sample(const struct server *server, const struct server_series *series, size_t i,
                          struct tide_buf *out)
{
    const struct tide_series_samples one = {
        .times_ms = &series->times_ms[i],
        .values = &series->values[i],
        .histograms = series->histogram != NULL ? &series->histogram : NULL,
        .count = 1};
    const struct tide_sample sample = {series->times_ms[i], tide_value_bits(series->values[i])};
    struct tide_buf chunks = {0};

    if (server->is_not_streaming)
        tide_write_encode_series(out, series->labels, &sample, 1, NULL, 0);
    else
        tide_read_frame(series->labels, &one, 0, 0, &chunks, out);
    out->failed |= chunks.failed;
    tide_buf_deinit(&chunks);
}

static enum tide_err encode_response(const struct tide_client *client,
                                     const struct tide_read_query *query, struct tide_buf *out)
{
    const struct server *server = client->server;
    struct tide_buf result = {0}, response = {0};
    struct tide_buf *samples = server->is_not_streaming ? &result : out;
    enum tide_err err;

    for (const struct server_series *s = server->series; s < server->series + server->series_count;
         s++) {
        if (strcmp(s->tenant, client->tenant) != 0 ||
            !tide_matchers_match(query->matchers, query->matcher_count, s->labels))
            continue;
        for (size_t i = 0; i < s->count; i++)
            if (s->times_ms[i] >= query->start_ms && s->times_ms[i] <= query->end_ms)
                encode_sample(server, s, i, samples);
    }
    err = tide_buf_ok(samples);
    if (err == TIDE_OK && server->is_not_streaming) {
        tide_protobuf_bytes(&response, 1, tide_buf_view(&result));
        err = response.failed ? TIDE_ERR_NO_MEMORY
                              : tide_write_compress(tide_buf_view(&response), out);
    }
    tide_buf_deinit(&result);
    tide_buf_deinit(&response);
    return err;
}

static enum tide_err send_response(struct server *server, struct tide_slice response,
                                   const struct tide_client_sink *sink, struct tide_diag *diag)
{
    const bool breaks = server->breaks_left > 0 && response.len > 0;
    enum tide_err err = sink->begin(sink->context, diag);

    if (breaks) {
        server->breaks_left--;
        response.len--;
    }
    for (size_t at = 0; err == TIDE_OK && at < response.len; at += PIECE_BYTES) {
        const size_t len = response.len - at < PIECE_BYTES ? response.len - at : PIECE_BYTES;

        err = sink->take(sink->context, (struct tide_slice){response.ptr + at, len}, diag);
    }
    return err == TIDE_OK && breaks ? TIDE_ERR_UNAVAILABLE : err;
}

static enum tide_err serve_read(struct tide_client *client, struct tide_slice body,
                                const struct tide_client_sink *sink, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_remote_read_request request;
    struct tide_buf response = {0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (arena != NULL)
        err = tide_remote_read_request_parse(body, arena, &request, diag);
    if (err == TIDE_OK) {
        assert_int_equal(request.query_count, 1);
        err = encode_response(client, &request.queries[0], &response);
        tide_remote_read_request_release(&request);
    }
    if (err == TIDE_OK)
        err = send_response(client->server, tide_buf_view(&response), sink, diag);
    tide_buf_deinit(&response);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide_client_post(struct tide_client *client, const char *path, struct tide_slice body,
                               const struct tide_client_sink *sink, struct tide_client_answer *out,
                               struct tide_diag *diag)
{
    struct server *server = client->server;
    struct tide_buf plain = {0};
    enum tide_err err;

    *out = (struct tide_client_answer){.status = 200};
    server->request_count++;
    if (server->failing_request > 0 && server->request_count >= server->failing_request)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the server is gone");
    err = tide_write_decompress(TIDE_ENCODING_SNAPPY, body, (size_t)64 << 20, &plain, diag);
    if (err == TIDE_OK && strcmp(path, "/api/v1/write") == 0)
        err = serve_write(client, tide_buf_view(&plain), out);
    else if (err == TIDE_OK)
        err = serve_read(client, tide_buf_view(&plain), sink, diag);
    tide_buf_deinit(&plain);
    return err;
}

/* ---- The target as a store of blocks, with one shard and no retention ---- */

static enum tide_err store_retention(void *context, struct tide_slice tenant, struct tide_buf *out,
                                     struct tide_diag *diag)
{
    int64_t downsampled_ms[TIDE_RESOLUTIONS] = {0, 0};
    Backup__Retention retention, *retentions = &retention;
    Backup__Backup message;

    (void)context, (void)diag;
    backup__retention__init(&retention);
    backup__backup__init(&message);
    retention.tenant = tide_proto_bytes(tenant.len > 0 ? tenant : TIDE_SLICE("anonymous"));
    retention.downsampled_ms = downsampled_ms;
    retention.n_downsampled_ms = TIDE_RESOLUTIONS;
    message.retentions = &retentions;
    message.n_retentions = 1;
    tide_proto_write(&message, out);
    return tide_buf_ok(out);
}

static enum tide_err store_list(void *context, const struct tide_backup_listing *listing,
                                struct tide_buf *out, struct tide_diag *diag)
{
    Backup__Backup message;

    (void)context, (void)listing, (void)diag;
    backup__backup__init(&message);
    message.shards = 1;
    tide_proto_write(&message, out);
    return tide_buf_ok(out);
}

bool keeps_firsts;

/* Keeps the maxima of a block's series, as samples of the tenant "max". */
static enum tide_err keep_maxima(struct tide_block *block, struct tide_batch *batch)
{
    const struct tide_select all = {.tenant = tide_slice_str(tide_block_info(block)->tenant),
                                    .mint_ms = INT64_MIN,
                                    .maxt_ms = INT64_MAX};
    struct tide_series_set *stored_set = NULL, *set = NULL;
    enum tide_err err = tide_block_select(block, &all, NULL, &stored_set);

    if (err == TIDE_OK)
        err = tide_downsampled_set(
            stored_set, keeps_firsts ? TIDE_DOWNSAMPLE_FIRST : TIDE_DOWNSAMPLE_MAX, &set);
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct server_series *series;
        struct tide_labels labels;

        err = set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, batch);
        if (err == TIDE_OK)
            err = set->ops->labels(set, i, batch->arena, &labels);
        if (err != TIDE_OK)
            break;
        series = find_or_add(&target, "max", labels);
        reserve(series, batch->series[0].count);
        for (size_t k = 0; k < batch->series[0].count; k++)
            append(&target, series, batch->series[0].times_ms[k], batch->series[0].values[k]);
    }
    if (set != NULL)
        set->ops->free(set);
    return err;
}

static enum tide_err store_add(void *context, const struct tide_backup_upload *upload,
                               struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_block *block = NULL;
    struct tide_blob blob;
    char path[96];
    enum tide_err err;

    (void)context, (void)upload;
    target.request_count++;
    snprintf(path, sizeof(path), "%s/uploaded", dir);
    err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_file_save(path, bytes, diag);
    if (err == TIDE_OK)
        err = tide_blob_open_file(path, &blob, diag);
    if (err == TIDE_OK)
        err = tide_block_open(&blob, NULL, &block, diag);
    if (err == TIDE_OK)
        err = keep_maxima(block, &batch);
    tide_block_unref(block);
    tide_arena_free(batch.arena);
    return err;
}

static const struct tide_backup_store store = {
    .list = store_list, .add = store_add, .retention = store_retention};

/* ---- Blocks ---- */

static void write_series(struct block *block, struct tide_tsdb_meta *meta)
{
    struct tide_tsdb_writer *writer;
    struct tide_buf chunk = {0};

    /* The times in meta.json are set afterwards, so a test can make them wrong. */
    assert_int_equal(tide_tsdb_writer_begin(blocks_dir, 0, INT32_MAX, &writer, NULL), TIDE_OK);
    for (const char *const *series = block->series; *series != NULL; series += 2) {
        const struct tide_label name = label_of(TIDE_LABEL_METRIC, series[0]);
        const struct tide_series_samples run = parse_samples(series[1]);

        assert_int_equal(tide_tsdb_writer_series(writer, (struct tide_labels){&name, 1}, NULL),
                         TIDE_OK);
        for (size_t at = 0; at < run.count;) {
            enum tide_tsdb_encoding encoding;

            tide_buf_reset(&chunk);
            at += tide_tsdb_chunk_encode(&run, at, &encoding, &chunk);
            assert_int_equal(tide_tsdb_writer_chunk(writer, encoding, tide_buf_view(&chunk), NULL),
                             TIDE_OK);
        }
    }
    assert_int_equal(tide_tsdb_writer_commit(writer, meta, NULL), TIDE_OK);
    tide_buf_deinit(&chunk);
}

const char *block_write(struct block block)
{
    static unsigned number;
    static char path[128];
    struct tide_tsdb_meta meta;
    char meta_path[160];
    FILE *file;

    snprintf(meta.ulid, sizeof(meta.ulid), "%026u", number++);
    if (block.series != NULL)
        write_series(&block, &meta);
    snprintf(path, sizeof(path), "%s/%s", blocks_dir, meta.ulid);
    if (block.series == NULL)
        assert_int_equal(mkdir(path, 0700), 0);
    snprintf(meta_path, sizeof(meta_path), "%s/meta.json", path);
    file = fopen(meta_path, "w");
    assert_non_null(file);
    fprintf(file,
            "{\"version\":1,\"ulid\":\"%s\",\"minTime\":%" PRId64 ",\"maxTime\":%" PRId64 ","
            "\"stats\":{\"numSeries\":%" PRIu64 ",\"numSamples\":%" PRIu64 "},"
            "\"thanos\":{\"labels\":{%s},\"downsample\":{\"resolution\":%" PRId64 "}}}",
            meta.ulid, block.start_s * 1000, block.end_s * 1000, block.series_count,
            block.sample_count, block.labels != NULL ? block.labels : "",
            block.resolution_s * 1000);
    assert_int_equal(fclose(file), 0);
    return path;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status, (void)type, (void)ftw;
    return remove(path);
}

void blocks_remove(void)
{
    assert_int_equal(nftw(blocks_dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    assert_int_equal(mkdir(blocks_dir, 0700), 0);
}

/* ---- Imports ---- */

void use_remote_source(int64_t start_s, int64_t end_s, int64_t step_s)
{
    options.path_count = 0;
    options.remote.client.url = SOURCE_URL;
    options.range = (struct tide_import_range){start_s * 1000, end_s * 1000};
    options.step_ms = step_s * 1000;
}

int run_import(void)
{
    const int original = dup(STDOUT_FILENO);
    const int file = open(output_path, O_RDWR | O_CREAT | O_TRUNC, 0600);
    ssize_t len;
    int status;

    if (original < 0 || file < 0)
        abort();
    fflush(stdout);
    dup2(file, STDOUT_FILENO);
    status = tide_import(&options);
    fflush(stdout);
    dup2(original, STDOUT_FILENO);
    len = pread(file, output, sizeof(output) - 1, 0);
    output[len > 0 ? len : 0] = '\0';
    close(file);
    close(original);
    return status;
}

void expect_output(const char *part)
{
    if (strstr(output, part) == NULL)
        fail_msg("\"%s\" is not in:\n%s", part, output);
}

int import_setup(void **state)
{
    (void)state;
    snprintf(dir, sizeof(dir), "/tmp/tide-import-XXXXXX");
    assert_non_null(mkdtemp(dir));
    snprintf(blocks_dir, sizeof(blocks_dir), "%s/blocks", dir);
    snprintf(state_path, sizeof(state_path), "%s/state", dir);
    snprintf(output_path, sizeof(output_path), "%s/output", dir);
    options = (struct tide_import_options){
        .target = {.url = "http://target"},
        .store = &store,
        .remote = {.path = "", .selectors = &options.match, .response_bytes_max = 1 << 20},
        .step_ms = TIDE_IMPORT_READ_STEP_MS,
        .paths = paths,
        .path_count = 1,
        .replica_labels = {{"replica"}, 1},
        .range = {-TIDE_IMPORT_TIME_MS_MAX, TIDE_IMPORT_TIME_MS_MAX},
        .state_path = state_path,
        .threads = 1};
    return mkdir(blocks_dir, 0700);
}

int import_teardown(void **state)
{
    (void)state;
    server_clear(&source);
    server_clear(&target);
    return nftw(dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}
