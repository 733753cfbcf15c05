/* Property: any bytes are a block that can be read to its end, or are rejected with a reason. First
 * a byte that says whether sums are looked at, then the lengths of index and tombstones, 4 bytes
 * each, then these two, then the first file of chunks. */
#include "tsdb/tsdb_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tide_slice take(struct tide_reader *r, uint32_t len)
{
    return tide_get_slice(r, len < r->rest.len ? len : r->rest.len);
}

/* A reader of what is in memory, with the first file of chunks at hand. */
static enum tide_err open_parts(struct tide_reader *r, struct tide_tsdb_reader *reader,
                                struct tide_diag *diag)
{
    struct tsdb_file index = {.path = "index"}, tombstones = {.path = "tombstones"};
    uint32_t index_len, tombstones_len;
    uint8_t sums;
    enum tide_err err;

    sums = tide_get_byte(r);
    index_len = tide_get_u32(r);
    tombstones_len = tide_get_u32(r);
    if (r->failed)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "too short");
    index.sums_ignored = tombstones.sums_ignored = sums == 0;
    index.bytes = take(r, index_len);
    tombstones.bytes = take(r, tombstones_len);
    reader->segment =
        (struct tsdb_file){.path = "chunks", .bytes = r->rest, .sums_ignored = sums == 0};
    err = tide__tsdb_index_open(index, &reader->index, diag);
    return err == TIDE_OK ? tide__tsdb_tombstones_read(tombstones, &reader->tombstones, diag) : err;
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
        while (err == TIDE_OK && runs++ < 1000) {
            err = tide_tsdb_next_samples(reader, &samples, &diag);
            TIDE_ASSERT(err != TIDE_OK || samples.count > 0);
        }
        if (err == TIDE_END && reader->series_next < reader->index.refs.len / 4)
            err = TIDE_OK;
    }
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_NO_MEMORY ||
                diag.text[0] != '\0');
    tide_tsdb_close(reader);
    return 0;
}
