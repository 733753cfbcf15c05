/* Which blocks an export writes. The test plays the server: it defines the functions of
 * tide/command/client.h itself. */
#define _XOPEN_SOURCE 700 /* nftw() */

#include "tide/export/export.h"

#include "support_labels.h"
#include "tide/codec/compression.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/tsdb_block.h"

#include <ftw.h>
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define HOUR_MS INT64_C(3600000)
#define YEAR_MS (365 * 24 * HOUR_MS)

/* The samples of the server's only series. Two of them lie at the edges of a block. */
static const int64_t times_ms[] = {5, 2 * HOUR_MS - 1, 2 * HOUR_MS, 7 * YEAR_MS + 3 * HOUR_MS};
static const double values[] = {1, 2, 3, 4};
static int request_count;

/* Returns the samples of a range that includes its end. */
static struct tide_series_samples samples_in(int64_t start_ms, int64_t end_ms)
{
    size_t first = 0, end = 4;

    while (first < end && times_ms[first] < start_ms)
        first++;
    while (end > first && times_ms[end - 1] > end_ms)
        end--;
    return (struct tide_series_samples){
        .times_ms = times_ms + first, .values = values + first, .count = end - first};
}

static enum tide_err respond(struct tide_slice body, const struct tide_client_sink *sink,
                             struct tide_client_answer *out, struct tide_diag *diag)
{
    const enum tide_err err = sink->begin(sink->context, diag);

    request_count++;
    *out = (struct tide_client_answer){.status = 200};
    return err == TIDE_OK && body.len > 0 ? sink->take(sink->context, body, diag) : err;
}

enum tide_err tide_client_new(const struct tide_client_options *options, struct tide_client **out,
                              struct tide_diag *diag)
{
    (void)options, (void)diag;
    *out = NULL;
    return TIDE_OK;
}

void tide_client_free(struct tide_client *client)
{
    (void)client;
}

const char *tide_client_header(const struct tide_client *client, const char *name)
{
    (void)client, (void)name;
    return "application/x-streamed-protobuf";
}

enum tide_err tide_client_get(struct tide_client *client, const char *path,
                              const struct tide_client_sink *sink, struct tide_client_answer *out,
                              struct tide_diag *diag)
{
    double start_s, end_s;

    (void)client;
    if (strstr(path, "/api/v1/query_range?") != NULL)
        return respond(TIDE_SLICE("{\"status\":\"success\"}"), sink, out, diag);
    start_s = strtod(strstr(path, "start=") + strlen("start="), NULL);
    end_s = strtod(strstr(path, "end=") + strlen("end="), NULL);
    if (samples_in(llround(start_s * 1000), llround(end_s * 1000)).count == 0)
        return respond(TIDE_SLICE("{\"status\":\"success\",\"data\":[]}"), sink, out, diag);
    return respond(TIDE_SLICE("{\"status\":\"success\",\"data\":[\"__name__\"]}"), sink, out, diag);
}

enum tide_err tide_client_post(struct tide_client *client, const char *path, struct tide_slice body,
                               const struct tide_client_sink *sink, struct tide_client_answer *out,
                               struct tide_diag *diag)
{
    const struct tide_label name = label_of("__name__", "up");
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf plain = {0}, chunks = {0}, frames = {0};
    struct tide_remote_read_request request;
    enum tide_err err;

    (void)client, (void)path;
    assert_int_equal(tide_write_decompress(TIDE_ENCODING_SNAPPY, body, 4096, &plain, diag),
                     TIDE_OK);
    assert_int_equal(tide_remote_read_request_parse(tide_buf_view(&plain), arena, &request, diag),
                     TIDE_OK);
    for (size_t i = 0; i < request.query_count; i++) {
        const struct tide_series_samples samples =
            samples_in(request.queries[i].start_ms, request.queries[i].end_ms);

        if (samples.count > 0)
            tide_read_frame((struct tide_labels){&name, 1}, &samples, 0, i, &chunks, &frames);
    }
    err = respond(tide_buf_view(&frames), sink, out, diag);
    tide_remote_read_request_release(&request);
    tide_arena_free(arena);
    tide_buf_deinit(&plain);
    tide_buf_deinit(&chunks);
    tide_buf_deinit(&frames);
    return err;
}

/* Both selectors match the series, which must still be written once. */
static enum tide_err export_ten_years(const char *dir)
{
    const struct tide_option_texts selectors = {{"up", "{__name__=~\"u.\"}"}, 2};
    const struct tide_export_options options = {.dir = dir, .to_ms = 10 * YEAR_MS};
    struct tide_export *export;
    enum tide_err err;

    assert_int_equal(tide_export_new(&selectors, &export, NULL), TIDE_OK);
    err = tide_export_run(export, &options, NULL);
    tide_export_free(export);
    return err;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status, (void)type, (void)ftw;
    return remove(path);
}

static void test_export__writes_each_sample_once_and_skips_empty_years(void **state)
{
    char dir[] = "/tmp/tide-export-XXXXXX";
    struct tide_tsdb_folders blocks;

    (void)state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(export_ten_years(dir), TIDE_OK);
    assert_true(request_count < 200); /* Ten years have 43,800 ranges of two hours. */
    assert_int_equal(export_ten_years(dir), TIDE_ERR_EXISTS);
    assert_int_equal(tide_tsdb_find(dir, &blocks, NULL), TIDE_OK);
    assert_int_equal(blocks.count, 3);
    assert_int_equal(blocks.items[0].meta.samples, 2);
    assert_int_equal(blocks.items[1].meta.samples, 1);
    assert_int_equal(blocks.items[2].meta.samples, 1);
    tide_tsdb_folders_deinit(&blocks);
    assert_int_equal(nftw(dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_export__writes_each_sample_once_and_skips_empty_years),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
