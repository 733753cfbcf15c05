/* The writer and the reader of blocks. TIDE_GOLDEN_MAKE=1 writes the golden file again. */
#include "tide/logblock/writer.h"

#include "support_labels.h"
#include "terms_private.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/* It is also the corpus of the fuzz target. */
#define GOLDEN "fuzz/corpus/block/golden.block"
#define GOLDEN_INDEXED "fuzz/corpus/block/indexed.block"
/* The same lines at format level 6. It cannot be written again. */
#define GOLDEN_LEVEL_6 "fuzz/corpus/block/level_6.block"

static char dir[] = "/tmp/tide-logblock-XXXXXX", path[64];
static const char *lines[2] = {"line", "line"}; /* block_write() takes them in turn. */

struct file {
    struct tide_buf bytes;
    unsigned reads;
};

static enum tide_err file_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                               struct tide_diag *diag)
{
    struct file *file = context;

    (void)diag;
    assert_true(offset <= file->bytes.len && len <= file->bytes.len - offset);
    file->reads++;
    tide_buf_add(out, file->bytes.ptr + offset, len);
    return TIDE_OK;
}

static enum tide_err block_open(struct file *file, const struct tide_block_entry *entry,
                                struct tide_blockfile **out, struct tide_diag *diag)
{
    const struct tide_blob blob = {.context = file, .size = file->bytes.len, .read = file_read};

    *out = NULL;
    return tide_blockfile_open(&tide_logs_block_format, &blob, entry, NULL, out, diag);
}

/* Batch n has one entry at n ms with the sequence n, and `pairs` pairs of metadata k<i>=<n>. Its
 * stream is {pod="p<s>", service_name="s<s % 3>"} with the key s, where s is n % streams. */
static struct tide_block_entry block_write(uint32_t batches, uint32_t streams, uint32_t pairs,
                                           size_t memory_bytes, struct file *out)
{
    const struct tide_logs_writer_options options = {
        .tenant = TIDE_SLICE("t"), .shard = 3, .level = 1, .memory_bytes_max = memory_bytes};
    struct tide_logs_writer *writer;
    struct tide_block_entry entry;
    struct tide_buf metadata = {0};
    uint64_t bytes_max;

    assert_int_equal(tide_logs_writer_new(&options, path, &writer, NULL), TIDE_OK);
    for (uint32_t n = 0; n < batches; n++) {
        char pod[16], service[16];
        struct tide_label labels[2];
        const int64_t time_ns = n * TIDE_NS_PER_MS;

        snprintf(pod, sizeof(pod), "p%u", n % streams);
        snprintf(service, sizeof(service), "s%u", n % streams % 3);
        labels[0] = label_of("pod", pod);
        labels[1] = label_of("service_name", service);
        metadata.len = 0;
        for (uint32_t i = 0; i < pairs; i++)
            tide_buf_printf(&metadata, "\4k%03u\6%06u", i, n);
        assert_int_equal(
            tide_logs_writer_add(
                writer, n % streams,
                &(struct tide_logs_batch){
                    .stream = {labels, 2},
                    .sequence = n,
                    .count = 1,
                    .times_ns = &time_ns,
                    .lines = (const uint8_t *)lines[n % 2],
                    .line_offsets = (uint32_t[]){0, (uint32_t)strlen(lines[n % 2]) + 1},
                    .metadata = metadata.ptr,
                    .metadata_offsets = (uint32_t[]){0, (uint32_t)metadata.len}},
                NULL),
            TIDE_OK);
    }
    bytes_max = tide_logs_writer_bytes(writer) + 1024;
    assert_int_equal(tide_logs_writer_finish(writer, &entry, NULL), TIDE_OK);
    assert_true(entry.series == streams && entry.samples == batches && entry.bytes < bytes_max);
    *out = (struct file){.reads = 0};
    assert_int_equal(tide_file_read(path, SIZE_MAX / 2, &out->bytes, NULL), TIDE_OK);
    assert_int_equal(unlink(path), 0);
    tide_buf_deinit(&metadata);
    return entry;
}

/* Checks that the runs are those of block_write(), and returns the number of chunks. */
static size_t runs_expect(struct tide_blockfile *block, uint32_t batches, uint32_t streams)
{
    const struct tide_block_index_reader reader = {block, NULL, NULL};
    const struct tide_logs_block_query all = {.max_ns = INT64_MAX};
    struct tide_logs_selection selection;
    struct tide_block_labels labels_reader;
    uint64_t sum = 0;
    size_t chunks;

    assert_int_equal(tide_logs_block_verify(block, NULL), TIDE_OK);
    assert_int_equal(tide_logs_select_streams(&reader, &all, &selection), TIDE_OK);
    assert_int_equal(tide_logs_select_chunks(&reader, &all, &selection), TIDE_OK);
    tide_block_labels_init(&labels_reader, reader);
    for (chunks = 0; chunks < selection.chunk_count; chunks++) {
        struct tide_logs_runs_page *page;

        assert_int_equal(tide_logs_runs_load(&reader, &selection.chunks[chunks], &page), TIDE_OK);
        for (const struct tide_logs_block_run *r = page->runs; r < page->runs + page->count; r++) {
            struct tide_labels labels;
            uint32_t key;
            char pod[16];

            assert_true(r == page->runs || r->stats.stream >= r[-1].stats.stream);
            assert_int_equal(tide_logs_stream_read(&labels_reader, r->stats.stream, &labels, &key),
                             TIDE_OK);
            snprintf(pod, sizeof(pod), "p%u", key);
            assert_true(tide_slice_eq(labels.pairs[0].value, tide_slice_str(pod)));
            assert_int_equal(key, r->sequence % streams);
            assert_int_equal(tide_logs_ms(r->stats.min_ns), r->sequence);
            sum += r->sequence + 1;
        }
        tide_page_unref(&page->base);
    }
    assert_int_equal(sum, (uint64_t)batches * (batches + 1) / 2);
    tide_block_labels_deinit(&labels_reader);
    tide_logs_selection_deinit(&selection);
    return chunks;
}

static void test_writer__numbers_more_streams_than_fit_into_memory(void **unused)
{
    struct file file;
    const struct tide_block_entry entry = block_write(9000, 4000, 0, 256u << 10, &file);
    struct tide_blockfile *block;

    (void)unused;
    assert_int_equal(block_open(&file, &entry, &block, NULL), TIDE_OK);
    assert_in_range(runs_expect(block, 9000, 4000), 10, 200);
    tide_blockfile_unref(block);
    tide_buf_deinit(&file.bytes);
}

static void test_writer__bounds_the_runs_of_a_chunk(void **unused)
{
    struct file file;
    const struct tide_block_entry entry = block_write(33000, 2, 0, 32u << 20, &file);
    struct tide_blockfile *block;

    (void)unused;
    assert_int_equal(block_open(&file, &entry, &block, NULL), TIDE_OK);
    assert_int_equal(runs_expect(block, 33000, 2), 2);
    tide_blockfile_unref(block);
    tide_buf_deinit(&file.bytes);
}

static void test_select__a_pair_costs_a_page_for_many_chunks(void **unused)
{
    struct file file;
    const struct tide_block_entry entry = block_write(1200, 3, 50, 32u << 10, &file);
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    size_t chunks, filters = 0, found = 0;

    (void)unused;
    for (uint32_t n = 0; n < 1200; n += 40) {
        char value[16];
        struct tide_slice wanted;
        const struct tide_predicate pair = {TIDE_PREDICATE_IN, TIDE_LOGS_FIELD_METADATA,
                                            TIDE_SLICE("k007"), .texts = &wanted, .text_count = 1};
        const struct tide_logs_block_query query = {.max_ns = INT64_MAX, .predicate = &pair};
        struct tide_logs_selection selection;
        bool has_it = false;

        snprintf(value, sizeof(value), "%06u", n);
        wanted = tide_slice_str(value);
        assert_int_equal(block_open(&file, &entry, &reader.block, NULL), TIDE_OK);
        file.reads = 0;
        assert_int_equal(tide_logs_select_streams(&reader, &query, &selection), TIDE_OK);
        assert_int_equal(tide_logs_select_chunks(&reader, &query, &selection), TIDE_OK);
        for (size_t i = 0; i < selection.chunk_count; i++)
            has_it |= tide_logs_ms(selection.chunks[i].min_ns) <= n &&
                      tide_logs_ms(selection.chunks[i].max_ns) >= n;
        assert_true(has_it);
        found += selection.chunk_count;
        filters = file.reads > filters ? file.reads : filters;
        tide_logs_selection_deinit(&selection);
        tide_blockfile_unref(reader.block);
    }
    assert_int_equal(block_open(&file, &entry, &reader.block, NULL), TIDE_OK);
    chunks = runs_expect(reader.block, 1200, 3);
    assert_true(chunks > 200 && filters < chunks / 5);
    assert_in_range(found, 30, 30 + 30 * chunks / 500);
    tide_blockfile_unref(reader.block);
    tide_buf_deinit(&file.bytes);
}

static void test_block__the_golden_file_is_read_and_any_change_is_noticed(void **unused)
{
    struct file file = {.reads = 0};
    struct tide_blockfile *block;
    struct tide_block_entry entry;

    (void)unused;
    if (getenv("TIDE_GOLDEN_MAKE") != NULL) {
        (void)block_write(4, 3, 2, 1, &file);
        assert_int_equal(tide_file_save(GOLDEN, tide_buf_view(&file.bytes), NULL), TIDE_OK);
        tide_buf_deinit(&file.bytes);
    }
    assert_int_equal(tide_file_read(GOLDEN, 1u << 20, &file.bytes, NULL), TIDE_OK);
    assert_int_equal(block_open(&file, NULL, &block, NULL), TIDE_OK);
    assert_int_equal(runs_expect(block, 4, 3), 4);
    entry = block->entry;
    assert_true(tide_slice_eq(entry.tenant, TIDE_SLICE("t")) && entry.shard == 3 &&
                entry.level == 1 && entry.min_ms == 0 && entry.max_ms == 3);
    tide_blockfile_unref(block);
    entry.tenant = TIDE_SLICE("u");
    assert_int_equal(block_open(&file, &entry, &block, NULL), TIDE_ERR_CORRUPT);

    for (size_t i = 0; i < 2 * file.bytes.len; i++) {
        const size_t len = file.bytes.len;
        struct tide_diag diag = {""};
        enum tide_err err;

        if (i < len)
            file.bytes.ptr[i] ^= 0x10;
        else
            file.bytes.len = i - len;
        err = block_open(&file, NULL, &block, &diag);
        assert_int_equal(err == TIDE_OK ? tide_logs_block_verify(block, &diag) : err,
                         TIDE_ERR_CORRUPT);
        assert_true(diag.text[0] != '\0');
        tide_blockfile_unref(block);
        if (i < len)
            file.bytes.ptr[i] ^= 0x10;
        file.bytes.len = len;
    }
    tide_buf_deinit(&file.bytes);
}

static size_t chunks_with(struct tide_blockfile *block, const char *text,
                          struct tide_logs_chunk_info *first)
{
    const struct tide_block_index_reader reader = {block, NULL, NULL};
    const struct tide_slice needle = tide_slice_str(text);
    const struct tide_predicate contains = {TIDE_PREDICATE_CONTAINS, TIDE_LOGS_FIELD_LINE,
                                            .texts = &needle, .text_count = 1};
    const struct tide_logs_block_query query = {.max_ns = INT64_MAX, .predicate = &contains};
    struct tide_logs_selection selection;
    size_t count;

    assert_int_equal(tide_logs_select_streams(&reader, &query, &selection), TIDE_OK);
    assert_int_equal(tide_logs_select_chunks(&reader, &query, &selection), TIDE_OK);
    count = selection.chunk_count;
    if (count > 0)
        *first = selection.chunks[0];
    tide_logs_selection_deinit(&selection);
    return count;
}

/* Checks a block of the lines of the next test, and frees it. */
static void indexes_expect(struct file *file, bool has_them)
{
    const struct tide_slice names[] = {TIDE_SLICE("a_b"), TIDE_SLICE("level")};
    const struct tide_logs_hints hints = {.metadata_names = names,
                                          .metadata_name_count = 2,
                                          .allows_groups = true,
                                          .parsers = TIDE_LOGS_JSON | TIDE_LOGS_LOGFMT};
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    struct tide_logs_chunk_info chunk;
    struct tide_logs_chunk_pages pages = {.reader = &reader, .chunk = &chunk};
    struct tide_buf encoded = {0};
    struct tide_logs_batch batch;

    assert_int_equal(block_open(file, NULL, &reader.block, NULL), TIDE_OK);
    assert_int_equal(tide_logs_block_verify(reader.block, NULL), TIDE_OK);
    assert_int_equal(chunks_with(reader.block, "user-18", &chunk), !has_them);
    assert_int_equal(chunks_with(reader.block, "imeOu", &chunk), 1);
    assert_int_equal(tide_logs_chunk_read(&reader, &chunk, &encoded), TIDE_OK);
    assert_int_equal(encoded.ptr[0], 1 + has_them);
    assert_int_equal(tide_logs_chunk_open(&pages, decoder, &hints), TIDE_OK);
    assert_int_equal(tide_logs_decoder_batch(decoder, 1, (struct tide_labels){NULL, 0}, 0,
                                             INT64_MAX, &batch, NULL),
                     TIDE_OK);
    assert_int_equal(batch.groups != NULL && batch.groups[0] == 1, has_them);
    if (has_them)
        assert_string_equal((const char *)batch.representatives->lines,
                            "{\"a_b\":7,\"level\":\"warn\"}\nlevel=info\n");
    tide_logs_decoder_free(decoder);
    assert_int_equal(chunk.frame_bytes[TIDE_LOGS_PAGE_TEXT] > 0, has_them);
    assert_null(pages.stored.loaded[TIDE_LOGS_PAGE_TEXT]);
    tide_logs_chunk_close(&pages);
    tide_buf_deinit(&encoded);
    tide_blockfile_unref(reader.block);
    tide_buf_deinit(&file->bytes);
}

static void test_block__has_terms_and_fields_from_format_level_7_on(void **unused)
{
    struct file file = {.reads = 0};

    (void)unused;
    lines[0] =
        "{\"level\":\"warn\",\"a\":{\"b\":7},\"msg\":\"\\u0041\\nTimeOut gr\u00fcn \u65e5\u672c\"}";
    lines[1] = "level=info in 1.5s by user-17 "
               "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    assert_int_equal(tide_file_read(GOLDEN_LEVEL_6, 1u << 20, &file.bytes, NULL), TIDE_OK);
    indexes_expect(&file, false);
    (void)block_write(400, 1, 1, 1u << 20, &file);
    if (getenv("TIDE_GOLDEN_MAKE") != NULL)
        assert_int_equal(tide_file_save(GOLDEN_INDEXED, tide_buf_view(&file.bytes), NULL), TIDE_OK);
    indexes_expect(&file, true);
    assert_int_equal(tide_file_read(GOLDEN_INDEXED, 1u << 20, &file.bytes, NULL), TIDE_OK);
    indexes_expect(&file, true);
}

/* Encodes a chunk with fields, collects its terms, and reads its groups. */
static enum tide_err chunk_index(struct tide_logs_builder *builder,
                                 struct tide_logs_decoder *decoder)
{
    const struct tide_slice names[] = {TIDE_SLICE("a"), TIDE_SLICE("m")};
    const struct tide_logs_hints hints = {.metadata_names = names,
                                          .metadata_name_count = 2,
                                          .allows_groups = true,
                                          .parsers = TIDE_LOGS_LOGFMT};
    struct tide_logs_entry entry = {
        0, TIDE_SLICE("a=1 with enough text for the column to be worth its bytes"),
        TIDE_SLICE("\1m\1x")};
    enum tide_logs_text_index level = TIDE_LOGS_INDEX_WORDS;
    struct tide_bloom_items terms = {.count = 0};
    struct tide_logs_batch batch = {.count = 0};
    struct tide_buf chunk = {0};
    enum tide_err err = builder == NULL || decoder == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (; err == TIDE_OK && entry.time_ns < 200; entry.time_ns++)
        err = tide_logs_builder_add(builder, 0, &entry);
    if (err == TIDE_OK)
        err = tide_logs_builder_encode(builder, TIDE_FRAME_DENSE, &chunk);
    if (err == TIDE_OK)
        err = tide__logs_terms_add(
            &terms,
            &(struct tide__logs_text){.chunks = (struct tide_slice[]){tide_buf_view(&chunk)},
                                      .count = 1,
                                      .raw_bytes = 128000},
            decoder, &level, NULL);
    if (err == TIDE_OK)
        err = tide_logs_decoder_open(decoder, tide_buf_view(&chunk), &hints, NULL);
    if (err == TIDE_OK)
        err =
            tide_logs_decoder_batch(decoder, 0, (struct tide_labels){NULL, 0}, 0, 9, &batch, NULL);
    assert_true(err != TIDE_OK || (level == TIDE_LOGS_INDEX_WORDS && batch.groups != NULL));
    tide_mem_free(terms.items);
    tide_buf_deinit(&chunk);
    return err;
}

static void test_indexes__survive_each_failed_allocation(void **unused)
{
    const long live = tide_test_mem_live();
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    (void)unused;
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1; err != TIDE_OK; nth++) {
        struct tide_logs_builder *builder = tide_logs_builder_new();
        struct tide_logs_decoder *decoder = tide_logs_decoder_new();

        tide_test_mem_fail_nth(nth);
        err = chunk_index(builder, decoder);
        assert_int_equal(err, tide_test_mem_fired() ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        tide_logs_builder_free(builder);
        tide_logs_decoder_free(decoder);
        assert_int_equal(tide_test_mem_live(), live);
    }
    tide_test_mem_fail_in_arenas(false);
}

static int setup(void **unused)
{
    (void)unused;
    if (mkdtemp(dir) == NULL)
        return -1;
    snprintf(path, sizeof(path), "%s/block", dir);
    return 0;
}

static int teardown(void **unused)
{
    (void)unused;
    return rmdir(dir);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_writer__numbers_more_streams_than_fit_into_memory),
        cmocka_unit_test(test_writer__bounds_the_runs_of_a_chunk),
        cmocka_unit_test(test_select__a_pair_costs_a_page_for_many_chunks),
        cmocka_unit_test(test_block__the_golden_file_is_read_and_any_change_is_noticed),
        cmocka_unit_test(test_block__has_terms_and_fields_from_format_level_7_on),
        cmocka_unit_test(test_indexes__survive_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
