/* Property: any file is checked and searched within its bounds, or that fails cleanly. All chunks
 * of one that passes the check can be loaded. Checksums are corrected first, as a hostile peer
 * would. */
#include "block_private.h"

#include "fuzz_blockfile.h"
#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err batch_read(struct tide_traces_decoder *decoder)
{
    static const bool none[TIDE_TRACES_CHUNK_BYTES_MAX / TIDE_SPAN_OVERHEAD_BYTES];
    const struct tide_traces_hints hints = {.columns =
                                                TIDE_SPAN_COLUMN_NAMED | TIDE_SPAN_COLUMN_REST,
                                            .batch_parts = TIDE_BATCH_RESOURCE};
    struct tide_span_batch batch;

    return tide_traces_decoder_batch(decoder, &hints, none, &batch, NULL);
}

/* Queries read chunks that were not checked, and other parts of them than the check does. */
static void chunk_read(struct tide_traces_chunk chunk, const struct tide_predicate *leaf)
{
    struct tide_traces_decoder *decoder = tide_traces_decoder_new();
    struct tide_trace trace;
    bool any;
    enum tide_err err = tide_traces_decoder_open(decoder, chunk, NULL);

    tide_traces_decoder_set_keys(decoder, &leaf->name, 1);
    if (err == TIDE_OK)
        err = tide_traces_decoder_match(decoder, leaf, true, NULL, &any, NULL);
    if (err == TIDE_OK)
        err = batch_read(decoder);
    if (err == TIDE_OK)
        err = tide_traces_decoder_trace(decoder, 0, TIDE_SPAN_COLUMN_NAMED, &trace, NULL);
    if (err == TIDE_OK)
        err = tide_traces_decoder_trace(decoder, 0, TIDE_SPAN_COLUMNS_ALL | TIDE_SPAN_COLUMN_CODED,
                                        &trace, NULL);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
    tide_traces_decoder_free(decoder);
}

static enum tide_err chunk_search(void *context, const struct tide_traces_chunk_info *chunk)
{
    const struct tide_predicate condition = {TIDE_PREDICATE_RANGE, TIDE_SPAN_FIELD_ATTRIBUTE,
                                             TIDE_SLICE("db"), .max = 1};
    struct tide_traces_chunk_pages pages = {.table = NULL};
    bool may_match;
    const enum tide_err err = tide_traces_chunk_load(context, chunk, true, &pages);

    if (err == TIDE_OK)
        chunk_read(pages.chunk, &condition);
    tide_traces_chunk_release(&pages);
    /* The check reads only those pages of a filter that have items of the chunk. */
    if (tide_traces_chunk_may_match(context, chunk, &condition, &may_match) != TIDE_OK)
        TIDE_ASSERT(!may_match);
    return err;
}

static enum tide_err operation_check(void *context, const struct tide_span_operation *operation)
{
    (void)context;
    TIDE_ASSERT(operation->kind <= TIDE_SPAN_KIND_CONSUMER);
    return TIDE_OK;
}

static void block_read(struct tide_block_index_reader *reader)
{
    const enum tide_err verdict = tide__traces_content_verify(reader->block, NULL);

    if (tide_traces_block_chunks(reader, chunk_search, reader) != TIDE_OK ||
        tide_traces_block_operations(reader, TIDE_SLICE("api"), operation_check, NULL) != TIDE_OK)
        TIDE_ASSERT(verdict != TIDE_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    struct tide_buf file = {0};

    tide_buf_add(&file, data, size);
    checksums_correct(&file);
    if (tide_blockfile_open(
            &tide_traces_block_format,
            &(struct tide_blob){.context = &file, .size = size, .read = read_memory}, NULL, NULL,
            &reader.block, NULL) == TIDE_OK)
        block_read(&reader);
    tide_blockfile_unref(reader.block);
    tide_buf_deinit(&file);
    return 0;
}
