/* Property: any bytes are a block that can be read to its end, or are rejected with a reason. First
 * a byte that says whether sums are looked at, then the lengths of index and tombstones, 4 bytes
 * each, then these two, then the first file of chunks. */
#include "tsdb/tsdb_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tide_slice take(struct tide_reader *r, uint32_t len)
{
    return tide_get_slice(r, len < r->rest.len ? len : r->rest.len);
}

static enum tide_err read_memory(void *bytes, uint64_t at, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    (void)diag;
    tide_buf_add(out, (const uint8_t *)bytes + at, len);
    return tide_buf_ok(out);
}

static struct tsdb_file file_of(struct tide_slice bytes, uint8_t sums)
{
    return (struct tsdb_file){
        .path = tide_strdup("file"),
        .blob = {.context = (void *)bytes.ptr, .size = bytes.len, .read = read_memory},
        .ahead_bytes = 64,
        .sums_ignored = sums == 0};
}

/* A reader of what is in memory, with the first file of chunks at hand. */
static enum tide_err open_parts(struct tide_reader *r, struct tide_tsdb_reader *reader,
                                struct tide_diag *diag)
{
    struct tsdb_file tombstones;
    uint32_t index_len, tombstones_len;
    uint8_t sums;
    enum tide_err err;

    sums = tide_get_byte(r);
    index_len = tide_get_u32(r);
    tombstones_len = tide_get_u32(r);
    if (r->failed)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "too short");
    reader->index.file = file_of(take(r, index_len), sums);
    tombstones = file_of(take(r, tombstones_len), sums);
    reader->segment = file_of(r->rest, sums);
    reader->options.end_ms = INT64_MAX;
    err = tide__tsdb_index_open(&reader->index, diag);
    reader->series_end = reader->index.refs.count;
    if (err == TIDE_OK)
        err = tide__tsdb_tombstones_read(&tombstones, &reader->tombstones, diag);
    tide__tsdb_file_close(&tombstones);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_reader input = tide_reader((struct tide_slice){data, size});
    struct tide_tsdb_reader *reader = tide_mem_new(sizeof(*reader));
    struct tide_series_samples samples;
    struct tide_labels labels;
    struct tide_diag diag = {""};
    enum tide_err err;

    TIDE_ASSERT(reader != NULL);
    reader->labels = tide_arena_new((size_t)16 << 20);
    for (int i = 0; i < 2; i++)
        reader->chunks[i] = tide_arena_new((size_t)16 << 20);
    err = open_parts(&input, reader, &diag);
    /* Many series may refer to one chunk. This bounds the work, since speed is not under test. */
    for (int runs = 0; err == TIDE_OK && runs < 1000;) {
        err = tide_tsdb_next_series(reader, &labels, &diag);
        if (err == TIDE_OK && size % 4 == 0) { /* Any block can be read as a downsampled one. */
            struct tide_tsdb_windows windows = {.resolution_ms = 300000,
                                                .arena = reader->chunks[0]};

            tide_arena_reset(windows.arena);
            err = tide_tsdb_read_windows(reader, &windows, &diag);
            tide_mem_free(windows.items);
            runs += 100;
            continue;
        }
        while (err == TIDE_OK && runs++ < 1000) {
            err = tide_tsdb_next_samples(reader, &samples, &diag);
            TIDE_ASSERT(err != TIDE_OK || samples.count > 0);
        }
        if (err == TIDE_END && tide_tsdb_series_left(reader) > 0)
            err = TIDE_OK;
    }
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_NO_MEMORY ||
                diag.text[0] != '\0');
    tide_tsdb_close(reader);
    return 0;
}
