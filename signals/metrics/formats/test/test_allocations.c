/* The formats of other programs are read while memory is short. Remote write and the writer of
 * blocks have such tests in their own files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_allocations.h"

#include "tide/base/file.h"
#include "tide/base/text.h"
#include "tide/codec/protobuf_writer.h"
#include "tide/formats/influx.h"
#include "tide/formats/metric_family.h"
#include "tide/formats/remote_read.h"
#include "tide/formats/tsdb_block.h"
#include "tide/formats/victoria_native.h"

#define PAIRS_MAX 8u

static void labels_digest(struct tide_labels labels, uint64_t *digest)
{
    for (size_t i = 0; i < labels.count; i++) {
        digest_add(digest, labels.pairs[i].name.ptr, labels.pairs[i].name.len);
        digest_add(digest, labels.pairs[i].value.ptr, labels.pairs[i].value.len);
    }
}

static void histogram_digest(const struct tide_histogram *h, uint64_t *digest)
{
    digest_add(digest, &h->count, sizeof(h->count));
    digest_add(digest, h->positive, h->positive_count * sizeof(*h->positive));
    digest_add(digest, h->negative, h->negative_count * sizeof(*h->negative));
}

static void samples_digest(const struct tide_series_samples *samples, uint64_t *digest)
{
    digest_add(digest, samples->times_ms, samples->count * sizeof(*samples->times_ms));
    if (samples->histograms == NULL)
        digest_add(digest, samples->values, samples->count * sizeof(*samples->values));
    for (size_t i = 0; samples->histograms != NULL && i < samples->count; i++)
        histogram_digest(samples->histograms[i], digest);
}

/* ---- Blocks of Prometheus and Thanos ---- */

static enum tide_err series_read(struct tide_tsdb_reader *reader, uint64_t *digest)
{
    struct tide_series_samples samples;
    struct tide_labels labels;
    enum tide_err err = tide_tsdb_next_series(reader, &labels, NULL);

    if (err != TIDE_OK)
        return err;
    labels_digest(labels, digest);
    /* Further chunks would take the same paths, and the time of the test is quadratic. */
    for (int chunk = 0; err == TIDE_OK && chunk < 2; chunk++) {
        err = tide_tsdb_next_samples(reader, &samples, NULL);
        if (err == TIDE_OK)
            samples_digest(&samples, digest);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err windows_read(struct tide_tsdb_reader *reader, int64_t resolution_ms,
                                  uint64_t *digest)
{
    struct tide_tsdb_windows windows = {.resolution_ms = resolution_ms, .arena = tide_arena_new(0)};
    struct tide_labels labels;
    enum tide_err err =
        windows.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_tsdb_next_series(reader, &labels, NULL);

    if (err == TIDE_OK)
        err = tide_tsdb_read_windows(reader, &windows, NULL);
    for (size_t i = 0; i < windows.count; i++) {
        digest_add(digest, &windows.items[i].last, sizeof(double));
        if (windows.items[i].last_histogram != NULL)
            histogram_digest(windows.items[i].last_histogram, digest);
    }
    tide_mem_free(windows.items);
    tide_arena_free(windows.arena);
    return err;
}

static enum tide_err folder_read(const struct tide_tsdb_folder *folder, uint64_t *digest)
{
    struct tide_tsdb_reader *reader = NULL;
    enum tide_err err;

    assert_string_equal(folder->damage.text, ""); /* An import would leave the block out. */
    labels_digest(folder->labels, digest);
    err = tide_tsdb_open(folder->path, &reader, NULL);
    while (err == TIDE_OK)
        err = folder->resolution_ms > 0 ? windows_read(reader, folder->resolution_ms, digest)
                                        : series_read(reader, digest);
    tide_tsdb_close(reader);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err blocks_read(void *path, uint64_t *digest)
{
    struct tide_tsdb_folders folders = {NULL, 0};
    enum tide_err err = tide_tsdb_find(path, &folders, NULL);

    for (size_t i = 0; err == TIDE_OK && i < folders.count; i++)
        err = folder_read(&folders.items[i], digest);
    tide_tsdb_folders_deinit(&folders);
    return err;
}

static void test_tsdb__survives_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(blocks_read, "test/golden/block");
    fail_each_allocation(blocks_read, "test/golden/xor2");
    fail_each_allocation(blocks_read, "test/golden/thanos");
}

/* ---- VictoriaMetrics ---- */

static enum tide_err records_read(void *file, uint64_t *digest)
{
    struct tide_slice rest = tide_slice_from(tide_buf_view(file), TIDE_VICTORIA_HEADER_BYTES);
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && rest.len > 0) {
        struct tide_victoria_record record;

        tide_arena_reset(arena);
        err = tide_victoria_record_parse(rest, arena, &record, NULL);
        if (err == TIDE_OK) {
            labels_digest(record.labels, digest);
            samples_digest(&record.samples, digest);
            rest = tide_slice_from(rest, record.bytes);
        }
    }
    tide_arena_free(arena);
    return err;
}

static void test_victoria__survives_each_failed_allocation(void **state)
{
    struct tide_buf file = {0};

    (void)state;
    assert_int_equal(tide_file_read("test/golden/victoria_native", 1 << 20, &file, NULL), TIDE_OK);
    fail_each_allocation(records_read, &file);
    tide_buf_deinit(&file);
}

/* ---- The protobuf messages of targets ---- */

/* Appends a LabelPair as field 1. Its value is so long that buffers have to grow for it. */
static void label_put(struct tide_buf *out, const char *name)
{
    static const char value[100] = "value";
    const size_t label = tide_protobuf_begin(out, 1);

    tide_protobuf_bytes(out, 1, tide_slice_str(name));
    tide_protobuf_bytes(out, 2, (struct tide_slice){(const uint8_t *)value, sizeof(value)});
    tide_protobuf_end(out, label);
}

/* Appends a classic bucket with an exemplar. */
static void bucket_put(struct tide_buf *out)
{
    const size_t bucket = tide_protobuf_begin(out, 3);
    size_t exemplar;

    tide_protobuf_uvarint(out, 1, 3);
    tide_protobuf_double(out, 2, 0.5);
    exemplar = tide_protobuf_begin(out, 3);
    label_put(out, "trace_id");
    tide_protobuf_double(out, 2, 0.25);
    tide_protobuf_bytes(out, 3, TIDE_SLICE("\x08\x07")); /* Its time is 7 s. */
    tide_protobuf_end(out, exemplar);
    tide_protobuf_end(out, bucket);
}

/* Appends a MetricFamily with one histogram that has both native and classic buckets. */
static void family_put(struct tide_buf *out)
{
    const struct tide_slice one_bucket = TIDE_SLICE("\x10\x01");
    size_t metric, histogram;

    tide_protobuf_bytes(out, 1, TIDE_SLICE("latency"));
    tide_protobuf_uvarint(out, 3, 4);
    metric = tide_protobuf_begin(out, 4);
    label_put(out, "path");
    histogram = tide_protobuf_begin(out, 7);
    tide_protobuf_uvarint(out, 1, 3);
    bucket_put(out);
    tide_protobuf_bytes(out, 9, one_bucket);
    tide_protobuf_sint(out, 10, 1);
    tide_protobuf_bytes(out, 12, one_bucket);
    tide_protobuf_sint(out, 13, 2);
    tide_protobuf_end(out, histogram);
    tide_protobuf_end(out, metric);
}

static enum tide_err native_take(void *digest, const struct tide_exposition_item *item,
                                 const struct tide_histogram *histogram)
{
    digest_add(digest, item->series.ptr, item->series.len);
    digest_add(digest, item->exemplar.ptr, item->exemplar.len);
    if (histogram != NULL)
        histogram_digest(histogram, digest);
    return TIDE_OK;
}

static enum tide_err families_print(void *messages, uint64_t *digest)
{
    const struct tide_native_histogram_sink sink = {
        .context = digest, .take = native_take, .keeps_classic = true};
    struct tide_buf text = {0};
    const char *why = NULL;
    const enum tide_err err =
        tide_metric_families_print(tide_buf_view(messages), 10000, &sink, &text, NULL, &why);

    assert_true(err != TIDE_OK || *digest != 0); /* The sink has been called. */
    digest_add(digest, text.ptr, text.len);
    tide_buf_deinit(&text);
    return err;
}

static void test_metric_family__survives_each_failed_allocation(void **state)
{
    struct tide_buf family = {0}, messages = {0};

    (void)state;
    family_put(&family);
    tide_buf_bytes(&messages, tide_buf_view(&family));
    fail_each_allocation(families_print, &messages);
    tide_buf_deinit(&family);
    tide_buf_deinit(&messages);
}

/* ---- Text. Only escapes need memory. ---- */

static enum tide_err exposition_read(void *text, uint64_t *digest)
{
    struct tide_exposition in = {.syntax = TIDE_EXPOSITION_TEXT, .rest = tide_slice_str(text)};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && (err = tide_exposition_next(&in, &item, &why)) == TIDE_OK) {
        struct tide_label pairs[PAIRS_MAX];
        size_t count = 0;

        if (item.is_metadata) {
            digest_add(digest, item.metadata.help.ptr, item.metadata.help.len);
            continue;
        }
        err = tide_exposition_labels(in.syntax, item.series, arena, pairs, PAIRS_MAX, &count, &why);
        if (err == TIDE_OK)
            labels_digest((struct tide_labels){pairs, count}, digest);
    }
    tide_buf_deinit(&in.help);
    tide_arena_free(arena);
    return err == TIDE_END ? TIDE_OK : err;
}

static void test_exposition__survives_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(exposition_read, "# HELP x Two\\nlines.\n# TYPE x gauge\n"
                                          "x{a=\"b\\\"\"} 1\n{\"x\\\\y\",\"c\\\\\"=\"d\"} 2\n");
}

static enum tide_err influx_read(void *text, uint64_t *digest)
{
    struct tide_influx in = {.rest = tide_slice_str(text), .unit_ns = 1};
    struct tide_arena *arena = tide_arena_new(0);
    const char *why = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : tide_influx_next(&in, &why);

    for (size_t i = 0; err == TIDE_OK && i < in.field_count; i++) {
        struct tide_label pairs[PAIRS_MAX];
        size_t count = 0;

        err =
            tide_influx_labels(in.series, in.fields[i].name, arena, pairs, PAIRS_MAX, &count, &why);
        if (err == TIDE_OK)
            labels_digest((struct tide_labels){pairs, count}, digest);
    }
    tide_influx_deinit(&in);
    tide_arena_free(arena);
    return err;
}

static void test_influx__survives_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(influx_read, "my\\ disk,pa\\=th=a\\ b a=1,b=2,c=3,d=4,e\\ f=5\n");
}

/* ---- Remote read ---- */

static enum tide_err request_round_trip(struct tide_arena *arena, uint64_t *digest)
{
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_RE, .name = TIDE_SLICE("job"), .value = TIDE_SLICE("a|b[0-9]+")};
    struct tide_read_query query = {.end_ms = 9, .matchers = &matcher, .matcher_count = 1};
    struct tide_remote_read_request request = {.queries = &query, .query_count = 1};
    struct tide_buf body = {0};
    enum tide_err err;

    tide_remote_read_request_encode(&request, &body);
    err = tide_buf_ok(&body);
    if (err == TIDE_OK)
        err = tide_remote_read_request_parse(tide_buf_view(&body), arena, &request, NULL);
    if (err == TIDE_OK) {
        const struct tide_slice value = request.queries->matchers->value;

        digest_add(digest, value.ptr, value.len);
        tide_remote_read_request_release(&request);
    }
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err frame_round_trip(struct tide_arena *arena, uint64_t *digest)
{
    static const struct tide_histogram histogram = {.count = 1, .zero_count = 1};
    const struct tide_label label = {TIDE_SLICE("job"), TIDE_SLICE("a")};
    const struct tide_series_samples samples = {
        .times_ms = (int64_t[]){1, 2, 3},
        .values = (double[]){4, 5, 0},
        .histograms = (const struct tide_histogram *[]){NULL, NULL, &histogram},
        .count = 3};
    struct tide_buf chunks = {0}, frame = {0};
    struct tide_read_frame_content content;
    size_t taken;
    enum tide_err err;

    (void)tide_read_frame((struct tide_labels){&label, 1}, &samples, 0, 0, &chunks, &frame);
    err = tide_buf_ok(&frame);
    if (err == TIDE_OK)
        err = tide_read_frame_parse(tide_buf_view(&frame), arena, &content, &taken, NULL);
    if (err == TIDE_OK) {
        digest_add(digest, frame.ptr, frame.len);
        labels_digest(content.series->labels, digest);
    }
    tide_buf_deinit(&chunks);
    tide_buf_deinit(&frame);
    return err;
}

static enum tide_err remote_read(void *context, uint64_t *digest)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : request_round_trip(arena, digest);

    (void)context;
    if (err == TIDE_OK)
        err = frame_round_trip(arena, digest);
    tide_arena_free(arena);
    return err;
}

static void test_remote_read__survives_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(remote_read, NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tsdb__survives_each_failed_allocation),
        cmocka_unit_test(test_victoria__survives_each_failed_allocation),
        cmocka_unit_test(test_metric_family__survives_each_failed_allocation),
        cmocka_unit_test(test_exposition__survives_each_failed_allocation),
        cmocka_unit_test(test_influx__survives_each_failed_allocation),
        cmocka_unit_test(test_remote_read__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
