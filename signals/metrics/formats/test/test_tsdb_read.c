/* Reading blocks: one that a real Prometheus made (golden/make.py), whole and corrupted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tsdb/tsdb_private.h"

#include "tide/base/mem.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define GOLDEN "test/golden/block"

/* ---- Samples as text, the same however they are laid out ---- */

static void print_number(struct tide_buf *out, const char *before, double v)
{
    tide_buf_printf(out, "%s%016" PRIx64, before, tide_value_bits(v));
}

static void print_buckets(struct tide_buf *out, char sign, const struct tide_bucket_span *spans,
                          uint32_t span_count, const double *counts)
{
    int64_t index = 0;
    size_t at = 0;

    for (uint32_t i = 0; i < span_count; i++) {
        index += spans[i].offset;
        for (uint32_t k = 0; k < spans[i].length; k++, index++, at++) {
            if (counts[at] == 0)
                continue;
            tide_buf_printf(out, " %c%d", sign, (int)index);
            print_number(out, ":", counts[at]);
        }
    }
}

static void print_histogram(struct tide_buf *out, const struct tide_histogram *h)
{
    if (tide_histogram_is_stale(h)) {
        tide_buf_str(out, "stale histogram");
        return;
    }
    tide_buf_printf(out, "histogram schema %d", (int)h->schema);
    print_number(out, " count ", h->count);
    print_number(out, " sum ", h->sum);
    print_number(out, " zero ", h->zero_count);
    for (uint32_t i = 0; i < h->custom_count; i++)
        print_number(out, " le ", h->custom_values[i]);
    print_buckets(out, '+', h->positive_spans, h->positive_span_count, h->positive);
    print_buckets(out, '-', h->negative_spans, h->negative_span_count, h->negative);
}

static void print_samples(struct tide_buf *out, struct tide_slice name,
                          const struct tide_series_samples *samples)
{
    for (size_t i = 0; i < samples->count; i++) {
        tide_buf_slice(out, name);
        tide_buf_printf(out, " %lld ", (long long)samples->times_ms[i]);
        if (samples->histograms != NULL)
            print_histogram(out, samples->histograms[i]);
        else
            print_number(out, "", samples->values[i]);
        tide_buf_byte(out, '\n');
    }
}

/* All there is; *out may be NULL. */
static enum tide_err read_all(const char *dir, struct tide_buf *out, size_t *series,
                              struct tide_diag *diag)
{
    struct tide_tsdb_reader *reader = NULL;
    struct tide_series_samples samples;
    struct tide_labels labels;
    enum tide_err err = tide_tsdb_open(dir, &reader, diag);

    while (err == TIDE_OK) {
        err = tide_tsdb_next_series(reader, &labels, diag);
        if (err != TIDE_OK)
            break;
        *series += 1;
        while ((err = tide_tsdb_next_samples(reader, &samples, diag)) == TIDE_OK)
            if (out != NULL)
                print_samples(out, tide_labels_get(labels, TIDE_SLICE("__name__")), &samples);
        if (err == TIDE_END)
            err = TIDE_OK;
    }
    tide_tsdb_close(reader);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Returns the length of the line at `at`, with its end. */
static size_t line_bytes(const struct tide_buf *text, size_t at)
{
    size_t end = at;

    while (end < text->len && text->ptr[end] != '\n')
        end++;
    return end < text->len ? end + 1 - at : end - at;
}

static void test_tsdb_read__what_was_sent_to_prometheus_is_there(void **state)
{
    struct tide_buf expected = {0}, got = {0};
    struct tide_diag diag = {""};
    size_t series = 0;

    (void)state;
    assert_int_equal(tide_file_read("test/golden/samples.txt", 1 << 20, &expected, &diag), TIDE_OK);
    if (read_all(GOLDEN, &got, &series, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(series, 5); /* One has no samples left. */
    for (size_t at = 0; at < expected.len; at += line_bytes(&expected, at)) {
        if (line_bytes(&expected, at) > got.len - at ||
            memcmp(expected.ptr + at, got.ptr + at, line_bytes(&expected, at)) != 0)
            fail_msg("expected %.*sgot %.*s", (int)line_bytes(&expected, at), expected.ptr + at,
                     (int)line_bytes(&got, at), got.ptr + at);
    }
    assert_int_equal(got.len, expected.len);
    tide_buf_deinit(&expected);
    tide_buf_deinit(&got);
}

static void test_tsdb_read__labels_are_those_sent(void **state)
{
    struct tide_tsdb_reader *reader;
    struct tide_labels labels;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(tide_tsdb_open(GOLDEN, &reader, &diag), TIDE_OK);
    for (int i = 0; i < 3; i++)
        assert_int_equal(tide_tsdb_next_series(reader, &labels, &diag), TIDE_OK);
    assert_int_equal(tide_tsdb_next_series(reader, &labels, &diag), TIDE_OK);
    assert_int_equal(labels.count, 2);
    assert_true(tide_slice_eq(labels.pairs[0].value, TIDE_SLICE("plain")));
    assert_true(tide_slice_eq(labels.pairs[1].name, TIDE_SLICE("job")));
    assert_true(tide_slice_eq(labels.pairs[1].value, TIDE_SLICE("a b\n\xc3\xbc")));
    tide_tsdb_close(reader);
}

/* ---- Folders ---- */

static void write_text(const char *dir, const char *name, const char *text)
{
    char path[256];
    FILE *file;

    snprintf(path, sizeof(path), "%s/%s", dir, name);
    file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

#define META_HEAD                                                                                  \
    "{\"ulid\":\"01HF000000000000000000000A\",\"minTime\":0,\"maxTime\":7,\"version\":1,"          \
    "\"thanos\":"

static void test_find__reads_what_thanos_says(void **state)
{
    struct tide_tsdb_folders folders;
    struct tide_diag diag = {""};
    char dir[] = "/tmp/tide-tsdb-XXXXXX", path[256];
    const struct tide_tsdb_folder *folder;

    (void)state;
    assert_non_null(mkdtemp(dir));
    write_text(dir, "meta.json",
               META_HEAD "{\"labels\":{\"zone\":\"b\",\"cluster\":\"eu\",\"empty\":\"\","
                         "\"__org_id__\":\"team\"},\"downsample\":{\"resolution\":300000}}}");
    write_text(dir, "deletion-mark.json", "{}");
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_OK);
    assert_int_equal(folders.count, 1);
    folder = &folders.items[0];
    assert_int_equal(folder->resolution_ms, 300000);
    assert_true(folder->is_deleted);
    assert_int_equal(folder->labels.count, 2);
    assert_true(tide_slice_eq(folder->labels.pairs[0].name, TIDE_SLICE("cluster")));
    assert_true(tide_slice_eq(folder->labels.pairs[1].value, TIDE_SLICE("b")));
    tide_tsdb_folders_deinit(&folders);

    write_text(dir, "meta.json", META_HEAD "{\"labels\":{\"cluster\":7}}}");
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "cluster"));
    snprintf(path, sizeof(path), "%s/meta.json", dir);
    assert_int_equal(unlink(path), 0);
    snprintf(path, sizeof(path), "%s/deletion-mark.json", dir);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
}

static void test_find__a_block_and_a_folder_of_blocks(void **state)
{
    struct tide_tsdb_folders folders;
    struct tide_diag diag = {""};
    char dir[] = "/tmp/tide-tsdb-XXXXXX", path[256], here[1024], target[1100];

    (void)state;
    assert_int_equal(tide_tsdb_find(GOLDEN, &folders, &diag), TIDE_OK);
    assert_int_equal(folders.count, 1);
    assert_string_equal(folders.items[0].path, GOLDEN);
    assert_int_equal(folders.items[0].meta.start_ms, 1700000000000);
    assert_int_equal(folders.items[0].meta.series, 5);

    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof(path), "%s/%s", dir, folders.items[0].meta.ulid);
    assert_non_null(getcwd(here, sizeof(here)));
    snprintf(target, sizeof(target), "%s/" GOLDEN, here);
    assert_int_equal(symlink(target, path), 0);
    tide_tsdb_folders_deinit(&folders);
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_OK);
    assert_int_equal(folders.count, 1);
    assert_string_equal(folders.items[0].path, path);
    tide_tsdb_folders_deinit(&folders);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_OK);
    assert_int_equal(folders.count, 0);
    tide_tsdb_folders_deinit(&folders);
    assert_int_equal(rmdir(dir), 0);
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_ERR_NOT_FOUND);
}

/* ---- What is corrupted ---- */

/* A copy of the golden block that may be changed. */
struct copy {
    char dir[32];
    char path[64];
    struct tide_buf whole; /* The file at path, as it was. */
};
static const char *const files[] = {"index", "chunks/000001", "tombstones", "meta.json"};

static void put_file(const char *path, const void *bytes, size_t len)
{
    FILE *file = fopen(path, "wb");

    assert_non_null(file);
    assert_int_equal(fwrite(bytes, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
}

static void copy_begin(struct copy *copy, const char *name)
{
    struct tide_diag diag = {""};

    *copy = (struct copy){.dir = "/tmp/tide-tsdb-XXXXXX"};
    assert_non_null(mkdtemp(copy->dir));
    snprintf(copy->path, sizeof(copy->path), "%s/chunks", copy->dir);
    assert_int_equal(mkdir(copy->path, 0700), 0);
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        char from[64];
        struct tide_buf bytes = {0};

        snprintf(from, sizeof(from), GOLDEN "/%s", files[i]);
        snprintf(copy->path, sizeof(copy->path), "%s/%s", copy->dir, files[i]);
        assert_int_equal(tide_file_read(from, 1 << 20, &bytes, &diag), TIDE_OK);
        put_file(copy->path, bytes.ptr, bytes.len);
        if (strcmp(files[i], name) == 0)
            copy->whole = bytes;
        else
            tide_buf_deinit(&bytes);
    }
    snprintf(copy->path, sizeof(copy->path), "%s/%s", copy->dir, name);
}

static void copy_end(struct copy *copy)
{
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        snprintf(copy->path, sizeof(copy->path), "%s/%s", copy->dir, files[i]);
        assert_int_equal(unlink(copy->path), 0);
    }
    snprintf(copy->path, sizeof(copy->path), "%s/chunks", copy->dir);
    assert_int_equal(rmdir(copy->path), 0);
    assert_int_equal(rmdir(copy->dir), 0);
    tide_buf_deinit(&copy->whole);
}

/* In place: a file that is written again waits for the disk. */
static void put_byte(const char *path, size_t at, uint8_t byte)
{
    int fd = open(path, O_WRONLY);

    assert_true(fd >= 0);
    assert_int_equal(pwrite(fd, &byte, 1, (off_t)at), 1);
    assert_int_equal(close(fd), 0);
}

/* Sums cover everything but padding and parts that are not read: a changed byte is rejected with
 * the file's name, or changes nothing. */
static void spoil(const char *name, size_t refused_min)
{
    struct copy copy;
    struct tide_buf whole = {0};
    struct tide_diag diag = {""};
    size_t series = 0, refused = 0;

    copy_begin(&copy, name);
    assert_int_equal(read_all(copy.dir, &whole, &series, &diag), TIDE_OK);
    for (size_t at = 0; at < copy.whole.len; at++) {
        struct tide_buf got = {0};

        diag.text[0] = '\0';
        put_byte(copy.path, at, copy.whole.ptr[at] ^ 0x11);
        if (read_all(copy.dir, &got, &series, &diag) == TIDE_OK) {
            assert_true(tide_slice_eq(tide_buf_view(&got), tide_buf_view(&whole)));
        } else {
            assert_non_null(strstr(diag.text, copy.path));
            refused++;
        }
        tide_buf_deinit(&got);
        put_byte(copy.path, at, copy.whole.ptr[at]);
    }
    assert_true(refused >= refused_min);
    for (size_t len = copy.whole.len - 1; len > 0; len--) {
        diag.text[0] = '\0';
        assert_int_equal(truncate(copy.path, (off_t)len), 0);
        assert_int_not_equal(read_all(copy.dir, NULL, &series, &diag), TIDE_OK);
        assert_non_null(strstr(diag.text, copy.path));
    }
    tide_buf_deinit(&whole);
    copy_end(&copy);
}

static void test_tsdb_read__a_spoiled_index_is_named(void **state)
{
    (void)state;
    spoil("index", 400);
}

static void test_tsdb_read__spoiled_chunks_are_named(void **state)
{
    (void)state;
    spoil("chunks/000001", 2000);
}

static void test_tsdb_read__spoiled_tombstones_are_named(void **state)
{
    (void)state;
    spoil("tombstones", 35);
}

static void test_tsdb_read__what_is_missing_is_named(void **state)
{
    struct copy copy;
    struct tide_diag diag = {""};
    size_t series = 0;

    (void)state;
    copy_begin(&copy, "chunks/000001");
    assert_int_equal(unlink(copy.path), 0);
    assert_int_equal(read_all(copy.dir, NULL, &series, &diag), TIDE_ERR_NOT_FOUND);
    assert_non_null(strstr(diag.text, copy.path));
    put_file(copy.path, copy.whole.ptr, copy.whole.len);
    copy_end(&copy);
}

static void test_find__a_bad_meta_is_named(void **state)
{
    static const char *const bad[][2] = {
        {"{", "line 1"},
        {"{\"version\": 2}", "version 2"},
        {"{\"version\": 1, \"ulid\": \"short\", \"minTime\": 1, \"maxTime\": 2}", "ulid"},
        {"{\"version\": 1, \"ulid\": \"01MA2ME7N4P76F81TE7KEHPFRE\", \"minTime\": 1}", "maxTime"}};
    struct tide_tsdb_folders folders;
    struct copy copy;

    (void)state;
    copy_begin(&copy, "meta.json");
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct tide_diag diag = {""};

        put_file(copy.path, bad[i][0], strlen(bad[i][0]));
        assert_int_not_equal(tide_tsdb_find(copy.dir, &folders, &diag), TIDE_OK);
        assert_non_null(strstr(diag.text, copy.path));
        assert_non_null(strstr(diag.text, bad[i][1]));
    }
    copy_end(&copy);
}

static void test_tsdb_read__survives_each_failed_allocation(void **state)
{
    struct tide_diag diag = {""};
    size_t series = 0;

    (void)state;
    for (int nth = 1;; nth++) {
        const long live = tide_test_mem_live();
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = read_all(GOLDEN, NULL, &series, &diag);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), live);
    }
    tide_test_mem_fail_nth(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tsdb_read__what_was_sent_to_prometheus_is_there),
        cmocka_unit_test(test_tsdb_read__labels_are_those_sent),
        cmocka_unit_test(test_find__a_block_and_a_folder_of_blocks),
        cmocka_unit_test(test_find__reads_what_thanos_says),
        cmocka_unit_test(test_find__a_bad_meta_is_named),
        cmocka_unit_test(test_tsdb_read__a_spoiled_index_is_named),
        cmocka_unit_test(test_tsdb_read__spoiled_chunks_are_named),
        cmocka_unit_test(test_tsdb_read__spoiled_tombstones_are_named),
        cmocka_unit_test(test_tsdb_read__what_is_missing_is_named),
        cmocka_unit_test(test_tsdb_read__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
