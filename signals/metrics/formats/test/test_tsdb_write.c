/* Writing blocks: what the reader finds in them. That a real Prometheus finds the same:
 * tests/api/test_tsdb.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tsdb/tsdb_private.h"

#include "tide/base/mem.h"
#include "tide/formats/tsdb_chunk.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SERIES 300
#define SAMPLES 500

/* Series i: two labels, one of them of every third series only. */
struct made {
    char text[3][16];
    struct tide_label pairs[3];
    struct tide_labels labels;
    int64_t times[SAMPLES];
    double values[SAMPLES];
    const struct tide_histogram *histograms[SAMPLES];
    struct tide_series_samples samples;
};

static void make(struct made *m, unsigned i)
{
    static const struct tide_histogram histogram = {.count = 3, .zero_count = 3, .sum = 1.5};

    snprintf(m->text[0], sizeof(m->text[0]), "m%u", i % 10);
    snprintf(m->text[1], sizeof(m->text[1]), "%u", i / 10 % 20);
    snprintf(m->text[2], sizeof(m->text[2]), "%u", i);
    m->pairs[0] = (struct tide_label){TIDE_SLICE("__name__"), tide_slice_str(m->text[0])};
    m->pairs[1] = (struct tide_label){TIDE_SLICE("job"), tide_slice_str(m->text[1])};
    m->pairs[2] = (struct tide_label){TIDE_SLICE("n"), tide_slice_str(m->text[2])};
    m->labels = (struct tide_labels){m->pairs, i < 200 && i % 3 > 0 ? 2 : 3};
    for (unsigned k = 0; k < SAMPLES; k++) {
        m->times[k] = 1000 * (int64_t)k + i;
        m->values[k] = (double)(k * i);
        m->histograms[k] = i % 7 == 3 && k % 50 > 20 ? &histogram : NULL;
        if (m->histograms[k] != NULL)
            m->values[k] = 0;
    }
    m->samples = (struct tide_series_samples){.times_ms = m->times,
                                              .values = m->values,
                                              .histograms = i % 7 == 3 ? m->histograms : NULL,
                                              .count = i % 50 == 9 ? 1 : SAMPLES};
}

static enum tide_err add(struct tide_tsdb_writer *writer, const struct made *m,
                         struct tide_diag *diag)
{
    enum tide_err err = tide_tsdb_writer_series(writer, m->labels, diag);
    struct tide_buf chunk = {0};

    for (size_t at = 0; err == TIDE_OK && at < m->samples.count;) {
        enum tide_tsdb_encoding encoding;

        chunk.len = 0;
        at += tide_tsdb_chunk_encode(&m->samples, at, &encoding, &chunk);
        err = tide_buf_ok(&chunk);
        if (err == TIDE_OK)
            err = tide_tsdb_writer_chunk(writer, encoding, tide_buf_view(&chunk), diag);
        if (err == TIDE_OK) /* Going on with the same series. */
            err = tide_tsdb_writer_series(writer, m->labels, diag);
    }
    tide_buf_deinit(&chunk);
    return err;
}

/* A whole block of `count` series, the last of them first. */
static enum tide_err write_block(const char *dir, unsigned count, struct tide_tsdb_meta *meta,
                                 struct tide_diag *diag)
{
    static struct made m;
    struct tide_tsdb_writer *writer;
    enum tide_err err = tide_tsdb_writer_begin(dir, 0, 1000000, &writer, diag);

    if (err != TIDE_OK)
        return err;
    for (unsigned i = count; err == TIDE_OK && i > 0; i--) {
        make(&m, i - 1);
        err = add(writer, &m, diag);
    }
    if (err == TIDE_OK)
        return tide_tsdb_writer_commit(writer, meta, diag);
    tide_tsdb_writer_abort(writer);
    return err;
}

static unsigned count_entries(const char *path)
{
    DIR *dir = opendir(path);
    unsigned count = 0;

    assert_non_null(dir);
    while (readdir(dir) != NULL)
        count++;
    closedir(dir);
    return count - 2; /* . and .. */
}

static void remove_block(const char *dir, const char *ulid)
{
    static const char *const names[] = {"chunks/000001", "chunks", "index", "meta.json", "."};
    char path[256];

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        snprintf(path, sizeof(path), "%s/%s/%s", dir, ulid, names[i]);
        if (i + 1 == sizeof(names) / sizeof(names[0]))
            snprintf(path, sizeof(path), "%s/%s", dir, ulid);
        assert_int_equal(remove(path), 0);
    }
}

static void test_tsdb_write__the_reader_finds_the_same(void **state)
{
    static struct made m[SERIES];
    struct tide_labels labels, before = {NULL, 0};
    struct tide_series_samples run;
    struct tide_tsdb_reader *reader;
    struct tide_tsdb_folders folders;
    struct tide_tsdb_meta meta;
    struct tide_diag diag = {""};
    char dir[] = "/tmp/tide-tsdb-XXXXXX";
    size_t samples = 0, series = 0;

    (void)state;
    assert_non_null(mkdtemp(dir));
    for (unsigned i = 0; i < SERIES; i++)
        make(&m[i], i);
    if (write_block(dir, SERIES, &meta, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(count_entries(dir), 1);
    assert_int_equal(tide_tsdb_find(dir, &folders, &diag), TIDE_OK);
    assert_int_equal(folders.count, 1);
    assert_string_equal(folders.items[0].meta.ulid, meta.ulid);
    assert_int_equal(folders.items[0].meta.end_ms, 1000000);
    assert_int_equal(tide_tsdb_open(folders.items[0].path, &reader, &diag), TIDE_OK);
    while (tide_tsdb_next_series(reader, &labels, &diag) == TIDE_OK) {
        const struct made *found = NULL;
        size_t at = 0;

        for (unsigned i = 0; i < SERIES && found == NULL; i++)
            if (tide_labels_eq(labels, m[i].labels))
                found = &m[i];
        assert_non_null(found);
        assert_true(series == 0 || tide_labels_cmp(before, found->labels) < 0);
        before = found->labels;
        while (tide_tsdb_next_samples(reader, &run, &diag) == TIDE_OK) {
            assert_memory_equal(run.times_ms, found->times + at, run.count * sizeof(int64_t));
            assert_memory_equal(run.values, found->values + at, run.count * sizeof(double));
            for (size_t i = 0; run.histograms != NULL && i < run.count; i++)
                assert_true(tide_histogram_eq(run.histograms[i], found->histograms[at + i]));
            at += run.count;
        }
        assert_int_equal(at, found->samples.count);
        samples += at;
        series++;
    }
    assert_string_equal(diag.text, "");
    assert_int_equal(series, SERIES);
    assert_int_equal(meta.series, SERIES);
    assert_int_equal(meta.samples, samples);
    tide_tsdb_close(reader);
    tide_tsdb_folders_deinit(&folders);
    remove_block(dir, meta.ulid);
    assert_int_equal(rmdir(dir), 0);
}

/* Checks the label pairs of the table. They must be sorted, and each list must have the series with
 * that pair. */
static void check_table(struct tsdb_index *index, struct tide_slice all)
{
    const uint8_t *toc = all.ptr + all.len - TSDB_TOC_BYTES;
    const uint8_t *table = all.ptr + tide__be64(toc + 40);
    struct tide_reader r = tide_reader((struct tide_slice){table + 8, tide__be32(table) - 4});
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_slice name = {NULL, 0}, value = {NULL, 0}, next_name, next_value;
    struct tide_diag diag = {""};
    uint64_t at, pairs = 0, labels = 0;

    for (uint32_t i = 0; i < tide__be32(table + 4); i++) {
        const uint8_t *list;
        size_t found = 0;

        assert_int_equal(tide_get_uvarint(&r), 2); /* A name and a value. */
        next_name = tide_get_bytes(&r);
        next_value = tide_get_bytes(&r);
        at = tide_get_uvarint(&r);
        assert_int_equal(tide_get_ok(&r), TIDE_OK);
        assert_true(i == 0 || tide_slice_cmp(name, next_name) < 0 ||
                    (tide_slice_eq(name, next_name) && tide_slice_cmp(value, next_value) < 0));
        name = next_name;
        value = next_value;
        list = all.ptr + at;
        for (size_t k = 0; k < index->refs.count; k++) {
            struct tsdb_series series;

            tide_arena_reset(arena);
            assert_int_equal(tide__tsdb_index_series(index, k, arena, &series, &diag), TIDE_OK);
            if (i == 0)
                labels += series.labels.count;
            if (name.len > 0 && !tide_slice_eq(tide_labels_get(series.labels, name), value))
                continue;
            assert_true(found < tide__be32(list + 4));
            assert_int_equal(tide__be32(list + 8 + 4 * found), series.ref);
            found++;
        }
        assert_int_equal(tide__be32(list + 4), found);
        pairs += name.len > 0 ? found : 0;
    }
    assert_int_equal(r.rest.len, 0);
    assert_int_equal(pairs, labels);
    tide_arena_free(arena);
}

static void check_postings(struct tsdb_index *index)
{
    struct tide_file_map map;

    assert_int_equal(tide_file_map(index->file.path, &map, NULL), TIDE_OK);
    check_table(index, map.bytes);
    tide_file_unmap(&map);
}

static void test_tsdb_write__parts_with_tiny_buffers_read_the_same(void **state)
{
    struct tide_tsdb_read_options options = {
        .end_ms = INT64_MAX, .buffer_bytes = 100, .part_count = 7};
    struct tide_tsdb_reader *whole, *part;
    struct tide_labels expected, got;
    struct tide_tsdb_meta meta;
    char dir[] = "/tmp/tide-tsdb-XXXXXX", path[128];

    (void)state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(write_block(dir, 300, &meta, &(struct tide_diag){""}), TIDE_OK);
    snprintf(path, sizeof(path), "%s/%s", dir, meta.ulid);
    assert_int_equal(tide_tsdb_open(path, &whole, NULL), TIDE_OK);
    for (; options.part < options.part_count; options.part++) {
        assert_int_equal(tide_tsdb_open_with(path, &options, &part, NULL), TIDE_OK);
        while (tide_tsdb_next_series(part, &got, NULL) == TIDE_OK) {
            assert_int_equal(tide_tsdb_next_series(whole, &expected, NULL), TIDE_OK);
            assert_true(tide_labels_eq(got, expected));
        }
        tide_tsdb_close(part);
    }
    assert_int_equal(tide_tsdb_series_left(whole), 0);
    tide_tsdb_close(whole);
    remove_block(dir, meta.ulid);
    assert_int_equal(rmdir(dir), 0);
}

static void test_tsdb_write__postings_are_those_of_the_labels(void **state)
{
    struct tide_tsdb_reader *reader;
    struct tide_tsdb_meta meta;
    struct tide_diag diag = {""};
    char dir[] = "/tmp/tide-tsdb-XXXXXX", path[128];

    (void)state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(write_block(dir, 100, &meta, &diag), TIDE_OK);
    snprintf(path, sizeof(path), "%s/%s", dir, meta.ulid);
    assert_int_equal(tide_tsdb_open(path, &reader, &diag), TIDE_OK);
    check_postings(&reader->index);
    tide_tsdb_close(reader);
    assert_int_equal(tide_tsdb_open("test/golden/block", &reader, &diag), TIDE_OK);
    check_postings(&reader->index); /* The check itself, on one of Prometheus'. */
    tide_tsdb_close(reader);
    remove_block(dir, meta.ulid);
    assert_int_equal(rmdir(dir), 0);
}

static void test_tsdb_write__what_cannot_be_leaves_nothing(void **state)
{
    static const uint8_t chunk[] = {0, 1, 20, 0, 0, 0, 0, 0, 0, 0, 0}; /* 0 at 10 ms. */
    static const struct tide_slice data = {chunk, sizeof(chunk)};
    static struct made a, b;
    struct tide_tsdb_writer *writer;
    struct tide_tsdb_meta meta;
    struct tide_diag diag = {""};
    char dir[] = "/tmp/tide-tsdb-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(dir));
    make(&a, 0);
    make(&b, 1);
    /* No samples. */
    assert_int_equal(tide_tsdb_writer_begin(dir, 0, 100, &writer, &diag), TIDE_OK);
    assert_int_equal(tide_tsdb_writer_series(writer, a.labels, &diag), TIDE_OK);
    assert_int_equal(tide_tsdb_writer_commit(writer, &meta, &diag), TIDE_END);
    /* The same series twice, in turn with another one. */
    assert_int_equal(tide_tsdb_writer_begin(dir, 0, 100, &writer, &diag), TIDE_OK);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(tide_tsdb_writer_series(writer, i == 1 ? a.labels : b.labels, &diag),
                         TIDE_OK);
        assert_int_equal(tide_tsdb_writer_chunk(writer, TIDE_TSDB_XOR, data, &diag), TIDE_OK);
    }
    assert_int_equal(tide_tsdb_writer_commit(writer, &meta, &diag), TIDE_ERR_EXISTS);
    /* The same time again, and one outside the block. */
    for (int i = 0; i < 2; i++) {
        assert_int_equal(tide_tsdb_writer_begin(dir, 0, i == 0 ? 11 : 10, &writer, &diag), TIDE_OK);
        assert_int_equal(tide_tsdb_writer_series(writer, a.labels, &diag), TIDE_OK);
        if (i == 0)
            assert_int_equal(tide_tsdb_writer_chunk(writer, TIDE_TSDB_XOR, data, &diag), TIDE_OK);
        assert_int_equal(tide_tsdb_writer_chunk(writer, TIDE_TSDB_XOR, data, &diag),
                         TIDE_ERR_INVALID);
        tide_tsdb_writer_abort(writer);
    }
    assert_int_equal(rmdir(dir), 0); /* Empty. */
}

static void test_tsdb_write__survives_each_failed_allocation(void **state)
{
    struct tide_tsdb_meta meta;
    struct tide_diag diag;
    char dir[] = "/tmp/tide-tsdb-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(dir));
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        diag.text[0] = '\0';
        err = write_block(dir, 3, &meta, &diag);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), 0);
    }
    tide_test_mem_fail_nth(0);
    remove_block(dir, meta.ulid);
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tsdb_write__the_reader_finds_the_same),
        cmocka_unit_test(test_tsdb_write__parts_with_tiny_buffers_read_the_same),
        cmocka_unit_test(test_tsdb_write__postings_are_those_of_the_labels),
        cmocka_unit_test(test_tsdb_write__what_cannot_be_leaves_nothing),
        cmocka_unit_test(test_tsdb_write__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
