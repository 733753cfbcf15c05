/* Property: whatever a block has, it is selected from, read and checked, or that fails cleanly. If
 * it passes the check, reading works. The checksums of the input are corrected, so that mutations
 * reach the parsers. */
#include "block_private.h"

#include "fuzz_blockfile.h"
#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err chunk_read(struct tide_block_labels *reader,
                                const struct tide_logs_chunk_info *chunk)
{
    struct tide_logs_runs_page *runs = NULL;
    struct tide_logs_chunk_pages pages = {.reader = &reader->reader, .chunk = chunk};
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_logs_batch batch;
    size_t run_count = 0;
    enum tide_err err = tide_logs_runs_load(&reader->reader, chunk, &runs);

    for (size_t i = 0; err == TIDE_OK && i < runs->count; i++) {
        const struct tide_logs_run_stats *run = &runs->runs[i].stats;
        struct tide_labels labels;
        uint32_t key;

        TIDE_ASSERT(run->min_ns >= 0 && run->stream < reader->reader.block->index.series_count);
        err = tide_logs_stream_read(reader, run->stream, &labels, &key);
    }
    if (err == TIDE_OK)
        err = tide_logs_chunk_open(&pages, decoder, NULL);
    if (err == TIDE_OK)
        (void)tide_logs_decoder_runs(decoder, &run_count);
    if (run_count > 0)
        err = tide_logs_decoder_batch(decoder, 0, (struct tide_labels){NULL, 0}, 0, INT64_MAX,
                                      &batch, NULL);
    tide_page_unref((struct tide_cached_page *)runs);
    tide_logs_chunk_close(&pages);
    tide_logs_decoder_free(decoder);
    return err;
}

static enum tide_err query_run(struct tide_blockfile *block,
                               const struct tide_logs_block_query *query)
{
    struct tide_query_limits limits = {.memory_bytes_max = 1u << 24};
    struct tide_logs_selection selection;
    struct tide_block_labels reader;
    enum tide_err err;

    tide_block_labels_init(&reader, (struct tide_block_index_reader){block, &limits, NULL});
    err = tide_logs_select_streams(&reader.reader, query, &selection);
    if (err == TIDE_OK)
        err = tide_logs_select_chunks(&reader.reader, query, &selection);
    for (size_t i = 0; err == TIDE_OK && i < selection.chunk_count; i++)
        err = chunk_read(&reader, &selection.chunks[i]);
    tide_logs_selection_deinit(&selection);
    tide_block_labels_deinit(&reader);
    TIDE_ASSERT(limits.memory_bytes == 0);
    return err;
}

static void queries_run(struct tide_blockfile *block)
{
    struct tide_slice pod = TIDE_SLICE("p0");
    const struct tide_slice value = TIDE_SLICE("000003");
    const struct tide_predicate pair = {TIDE_PREDICATE_IN, TIDE_LOGS_FIELD_METADATA,
                                        TIDE_SLICE("k001"), .texts = &value, .text_count = 1};
    const struct tide_matcher matcher = {
        .name = TIDE_SLICE("pod"), .value = pod, .literals = &pod, .literal_count = 1};
    const struct tide_slice needles[] = {TIDE_SLICE("an absent text"), TIDE_SLICE("ine")};
    const struct tide_predicate label = {TIDE_PREDICATE_EXISTS, TIDE_LOGS_FIELD_STREAM,
                                         .name = pod};
    const struct tide_predicate text = {TIDE_PREDICATE_CONTAINS, TIDE_LOGS_FIELD_PARSED,
                                        .texts = needles, .text_count = 2};
    const struct tide_predicate *const children[] = {&label, &text};
    const struct tide_predicate either = {TIDE_PREDICATE_OR, .children = children,
                                          .child_count = 2};
    const struct tide_logs_block_query queries[] = {
        {.max_ns = INT64_MAX},
        {&matcher, 1, 1, INT64_MAX, &(struct tide_key_range){0, INT32_MAX}, &pair},
        {.max_ns = INT64_MAX, .predicate = &either}};
    /* The hash of the whole content is left out, because no mutation would pass it. */
    const bool is_sound = tide__logs_content_verify(block, NULL) == TIDE_OK;

    for (size_t i = 0; i < sizeof(queries) / sizeof(*queries); i++) {
        const enum tide_err err = query_run(block, &queries[i]);

        TIDE_ASSERT(!is_sound || i > 0 || err != TIDE_ERR_CORRUPT);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf all = {0};
    const struct tide_blob blob = {.context = &all, .size = size, .read = read_memory};
    struct tide_blockfile *block = NULL;

    tide_buf_add(&all, data, size);
    checksums_correct(&all);
    if (!all.failed &&
        tide_blockfile_open(&tide_logs_block_format, &blob, NULL, NULL, &block, NULL) == TIDE_OK)
        queries_run(block);
    tide_blockfile_unref(block);
    tide_buf_deinit(&all);
    return 0;
}
