#include "support_blocks.h"

#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#define FILES_MAX 1000u

static char directory[64], temp_path[80], paths[FILES_MAX][80];
static size_t file_count;

int test_blocks_setup(void **state)
{
    (void)state;
    snprintf(directory, sizeof(directory), "/tmp/tide_traceblock_XXXXXX");
    assert_non_null(mkdtemp(directory));
    snprintf(temp_path, sizeof(temp_path), "%s/temp", directory);
    return 0;
}

int test_blocks_teardown(void **state)
{
    (void)state;
    while (file_count > 0)
        assert_int_equal(unlink(paths[--file_count]), 0);
    assert_int_equal(rmdir(directory), 0); /* No temporary file is left. */
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

/* ---- Writing ---- */

static enum tide_err block_add(void *context, const struct tide_block_entry *entry,
                               const char *path, struct tide_diag *diag)
{
    struct test_blocks *blocks = context;

    (void)diag;
    assert_true(blocks->count < TEST_BLOCKS_MAX && file_count < FILES_MAX);
    snprintf(paths[file_count], sizeof(*paths), "%s/%zu", directory, file_count);
    assert_int_equal(rename(path, paths[file_count]), 0);
    blocks->entries[blocks->count] = *entry;
    blocks->entries[blocks->count++].name = tide_slice_str(paths[file_count++]);
    return TIDE_OK;
}

static enum tide_err upload(const struct tide_flush *flush, const struct tide_block_entry *entry,
                            struct tide_diag *diag)
{
    return block_add(flush->context, entry, flush->path, diag);
}

enum tide_err test_blocks_flush(const struct span_model *spans, size_t first, size_t count,
                                size_t each, struct test_blocks *out)
{
    const struct tide_flush flush = {.path = temp_path, .upload = upload, .context = out};
    const size_t push_count = (count + each - 1) / each;
    struct tide_buf *pushes = calloc(push_count + 1, sizeof(*pushes));
    struct tide_traces_chunk *chunks = calloc(push_count + 1, sizeof(*chunks));
    enum tide_err err;

    for (size_t i = 0; i < push_count; i++) {
        const size_t left = count - i * each;
        struct tide_traces_push push;

        span_model_push(spans, first + i * each, left < each ? left : each, &pushes[i]);
        assert_int_equal(tide_traces_push_read(tide_buf_view(&pushes[i]), &push, NULL), TIDE_OK);
        chunks[i] = push.chunk;
    }
    err = tide_traces_flush(TIDE_SLICE("team"), chunks, push_count, &flush, NULL);
    for (size_t i = 0; i < push_count; i++)
        tide_buf_deinit(&pushes[i]);
    free(pushes);
    free(chunks);
    return err;
}

struct tide_block_output test_blocks_output(struct test_blocks *out)
{
    return (struct tide_block_output){temp_path, out, block_add};
}

/* ---- Reading ---- */

static enum tide_err blob_open(void *context, const struct tide_block_entry *entry,
                               struct tide_blob *out, struct tide_diag *diag)
{
    (void)context;
    return tide_blob_open_file((const char *)entry->name.ptr, out, diag);
}

struct tide_block_input test_blocks_input(const struct test_blocks *blocks)
{
    return (struct tide_block_input){
        .entries = blocks->entries, .count = blocks->count, .open = blob_open};
}

struct tide_blob test_block_blob(const struct tide_block_entry *entry)
{
    struct tide_blob blob;

    assert_int_equal(blob_open(NULL, entry, &blob, NULL), TIDE_OK);
    return blob;
}

struct tide_blockfile *test_block_open(const struct tide_block_entry *entry)
{
    const struct tide_blob blob = test_block_blob(entry);
    struct tide_blockfile *block;

    assert_int_equal(
        tide_blockfile_open(&tide_traces_block_format, &blob, entry, NULL, &block, NULL), TIDE_OK);
    return block;
}

struct place {
    struct tide_map_node node;
    struct tide_traces_chunk_info chunk;
};

struct reading {
    struct tide_block_index_reader reader;
    struct tide_traces_decoder *decoder;
    struct tide_traces_builder *all;
    struct tide_map places; /* The last chunk of each trace in this block. */
    size_t pieces;
    bool has_large_resources;
};

static void place_note(struct reading *r, struct tide_trace_id id,
                       const struct tide_traces_chunk_info *chunk)
{
    struct place *place = tide_map_get(&r->places, TIDE_MAP_KEY(id));

    if (place == NULL)
        place = tide_map_add(&r->places, TIDE_MAP_KEY(id), sizeof(*place));
    else if (!r->has_large_resources)
        assert_true(place->chunk.is_piece && chunk->is_piece &&
                    place->chunk.number + 1 == chunk->number);
    place->chunk = *chunk;
}

static enum tide_err chunk_read(void *context, const struct tide_traces_chunk_info *chunk)
{
    struct reading *r = context;
    struct tide_traces_chunk_pages pages = {.table = NULL};
    struct tide_trace trace;

    r->pieces += chunk->is_piece;
    assert_int_equal(tide_traces_chunk_load(&r->reader, chunk, true, &pages), TIDE_OK);
    assert_int_equal(tide_traces_decoder_open(r->decoder, pages.chunk, NULL), TIDE_OK);
    for (size_t i = 0; i < chunk->fragment_count; i++) {
        assert_int_equal(
            tide_traces_decoder_trace(r->decoder, i, TIDE_SPAN_COLUMNS_ALL, &trace, NULL), TIDE_OK);
        place_note(r, trace.id, chunk);
        for (size_t j = 0; j < trace.span_count; j++)
            assert_int_equal(tide_traces_builder_add(r->all, trace.id, &trace.spans[j]), TIDE_OK);
    }
    tide_traces_chunk_release(&pages);
    return TIDE_OK;
}

size_t test_blocks_assert(const struct test_blocks *blocks, struct span_model *expected)
{
    struct reading r = {.decoder = tide_traces_decoder_new(),
                        .all = tide_traces_builder_new(),
                        .has_large_resources = blocks->has_large_resources};
    const struct tide_trace *traces;
    size_t count, span_count = 0;

    for (size_t i = 0; i < blocks->count; i++) {
        r.reader.block = test_block_open(&blocks->entries[i]);
        assert_int_equal(tide_traces_block_verify(r.reader.block, NULL), TIDE_OK);
        assert_int_equal(tide_traces_block_chunks(&r.reader, chunk_read, &r), TIDE_OK);
        tide_map_clear(&r.places, tide_mem_free);
        tide_blockfile_unref(r.reader.block);
    }
    span_model_sort(expected);
    assert_int_equal(tide_traces_builder_finish(r.all, &traces, &count), TIDE_OK);
    for (size_t i = 0; i < count; i++) {
        span_model_assert_trace(expected, &traces[i]);
        span_count += traces[i].span_count;
    }
    assert_int_equal(span_count, expected->count);
    tide_traces_builder_free(r.all);
    tide_traces_decoder_free(r.decoder);
    return r.pieces;
}
