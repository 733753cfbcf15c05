/* Reads a block, series by series and chunk by chunk. Source: Prometheus'
 * tsdb/docs/format/chunks.md. */
#include "tsdb_private.h"

#include "chunk_private.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <stdio.h>

/* Memory limit for the samples of one chunk: thirty times as much as Prometheus' largest chunks
 * need. */
#define CHUNK_SAMPLES_BYTES_MAX ((size_t)256 << 20)
#define BUFFER_BYTES_DEFAULT ((size_t)16 << 20)

/* ---- Opening ---- */

/* Three buffers get an eighth of the memory each, and the symbols get half. */
static enum tide_err open_file(const struct tide_tsdb_reader *reader, const char *name,
                               struct tsdb_file *out, struct tide_diag *diag)
{
    return tide__tsdb_file_open(reader->options.bucket, reader->dir, name,
                                reader->options.buffer_bytes / 8 + 1, out, diag);
}

static enum tide_err open_index(struct tide_tsdb_reader *reader, struct tide_diag *diag)
{
    const struct tide_tsdb_read_options *options = &reader->options;
    enum tide_err err = open_file(reader, "index", &reader->index.file, diag);

    reader->index.symbols.bytes_max = options->buffer_bytes / 2;
    if (err == TIDE_OK)
        err = tide__tsdb_index_open(&reader->index, diag);
    reader->series_next = reader->index.refs.count * options->part / options->part_count;
    reader->series_end = reader->index.refs.count * (options->part + 1) / options->part_count;
    return err;
}

/* Reads the tombstones. Without the file, nothing was deleted. */
static enum tide_err open_tombstones(struct tide_tsdb_reader *reader, struct tide_diag *diag)
{
    struct tide_diag missing = {""};
    struct tsdb_file file;
    enum tide_err err = open_file(reader, "tombstones", &file, &missing);

    if (err == TIDE_OK)
        err = tide__tsdb_tombstones_read(&file, &reader->tombstones, diag);
    else if (err == TIDE_ERR_NOT_FOUND)
        err = TIDE_OK;
    else
        tide_diag_set(diag, "%s", missing.text);
    tide__tsdb_file_close(&file);
    return err;
}

enum tide_err tide_tsdb_open(const char *dir, struct tide_tsdb_reader **out, struct tide_diag *diag)
{
    const struct tide_tsdb_read_options all = {.start_ms = INT64_MIN,
                                               .end_ms = INT64_MAX,
                                               .buffer_bytes = BUFFER_BYTES_DEFAULT,
                                               .part_count = 1};

    return tide_tsdb_open_with(dir, &all, out, diag);
}

enum tide_err tide_tsdb_open_with(const char *dir, const struct tide_tsdb_read_options *options,
                                  struct tide_tsdb_reader **out, struct tide_diag *diag)
{
    struct tide_tsdb_reader *reader = tide_mem_new(sizeof(*reader));
    enum tide_err err;

    TIDE_ASSERT(options->part < options->part_count);
    if (reader == NULL)
        return TIDE_ERR_NO_MEMORY;
    reader->options = *options;
    reader->segment_number = UINT64_MAX;
    reader->labels = tide_arena_new(0);
    for (int i = 0; i < 2; i++)
        reader->chunks[i] = tide_arena_new(CHUNK_SAMPLES_BYTES_MAX);
    reader->dir = tide__tsdb_path(dir, NULL);
    err = reader->labels == NULL || reader->chunks[0] == NULL || reader->chunks[1] == NULL ||
                  reader->dir == NULL
              ? TIDE_ERR_NO_MEMORY
              : TIDE_OK;
    if (err == TIDE_OK)
        err = open_index(reader, diag);
    if (err == TIDE_OK)
        err = open_tombstones(reader, diag);
    if (err == TIDE_OK)
        *out = reader;
    else
        tide_tsdb_close(reader);
    return err;
}

void tide_tsdb_close(struct tide_tsdb_reader *reader)
{
    if (reader == NULL)
        return;
    tide__tsdb_index_close(&reader->index);
    tide__tsdb_file_close(&reader->segment);
    tide_mem_free(reader->tombstones.items);
    tide_arena_free(reader->labels);
    for (int i = 0; i < 2; i++)
        tide_arena_free(reader->chunks[i]);
    tide_mem_free(reader->dir);
    tide_mem_free(reader);
}

/* ---- Series ---- */

uint64_t tide_tsdb_series_left(const struct tide_tsdb_reader *reader)
{
    return reader->series_end - reader->series_next;
}

enum tide_err tide_tsdb_next_series(struct tide_tsdb_reader *reader, struct tide_labels *out,
                                    struct tide_diag *diag)
{
    const struct tsdb_tombstones *stones = &reader->tombstones;
    enum tide_err err;

    if (reader->series_next == reader->series_end)
        return TIDE_END;
    tide_arena_reset(reader->labels);
    err = tide__tsdb_index_series(&reader->index, reader->series_next++, reader->labels,
                                  &reader->series, diag);
    if (err != TIDE_OK)
        return err;
    reader->samples = (struct tide_series_samples){.count = 0};
    reader->sample_next = 0;
    while (reader->series_tombstone < stones->count &&
           stones->items[reader->series_tombstone].ref < reader->series.ref)
        reader->series_tombstone++;
    *out = reader->series.labels;
    return TIDE_OK;
}

/* ---- Chunks ---- */

/* Opens the chunk file with this number, unless it is open. */
static enum tide_err turn_to_segment(struct tide_tsdb_reader *reader, uint64_t number,
                                     struct tide_diag *diag)
{
    struct tide_slice header;
    char name[40];
    enum tide_err err;

    if (number == reader->segment_number)
        return TIDE_OK;
    if (reader->dir == NULL)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "a chunk file is missing");
    tide__tsdb_file_close(&reader->segment);
    reader->segment_number = UINT64_MAX;
    snprintf(name, sizeof(name), "chunks/%06" PRIu64, number + 1);
    err = open_file(reader, name, &reader->segment, diag);
    if (err == TIDE_OK)
        err = tide__tsdb_peek(&reader->segment, 0, TSDB_SEGMENT_HEADER_BYTES, &header, diag);
    if (err != TIDE_OK)
        return err;
    if (header.len < TSDB_SEGMENT_HEADER_BYTES || tide__be32(header.ptr) != TSDB_SEGMENT_MAGIC)
        return tide__tsdb_fail(&reader->segment, 0, "the file", "is not a chunk file", diag);
    if (header.ptr[4] != TSDB_SEGMENT_VERSION)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: version %u of chunk files is not supported, only %u",
                             reader->segment.path, header.ptr[4], TSDB_SEGMENT_VERSION);
    reader->segment_number = number;
    return TIDE_OK;
}

/* Reads the encoding and the data of the chunk at this position. */
static enum tide_err read_chunk(struct tsdb_file *file, uint64_t at, struct tide_slice *out,
                                struct tide_diag *diag)
{
    uint64_t len;
    const enum tide_err err = tide__tsdb_length(file, &at, "a chunk", &len, diag);

    return err == TIDE_OK ? tide__tsdb_summed(file, at, len + 1, "a chunk", out, diag) : err;
}

/* Goes to the next chunk that may have samples in the time range. */
static enum tide_err seek_chunk(struct tide_tsdb_reader *reader, struct tide_diag *diag)
{
    struct tsdb_series *s = &reader->series;
    enum tide_err err;

    do
        err = tide__tsdb_next_chunk(&reader->index, s, diag);
    while (err == TIDE_OK && s->first_ms <= s->last_ms &&
           (s->last_ms < reader->options.start_ms || s->first_ms >= reader->options.end_ms));
    return err;
}

/* Gets the encoding and the data of that chunk. */
static enum tide_err load_chunk(struct tide_tsdb_reader *reader, struct tide_slice *out,
                                struct tide_diag *diag)
{
    enum tide_err err = seek_chunk(reader, diag);

    if (err == TIDE_OK)
        err = turn_to_segment(reader, reader->series.chunk >> 32, diag);
    if (err == TIDE_OK)
        err = read_chunk(&reader->segment, (uint32_t)reader->series.chunk, out, diag);
    return err;
}

static enum tide_err fail_chunk(const struct tide_tsdb_reader *reader, enum tide_err err,
                                const struct tide_diag *why, struct tide_diag *diag)
{
    return tide_diag_err(diag, err, "%s, byte %" PRIu32 ": cannot decode a chunk: %s",
                         reader->segment.path, (uint32_t)reader->series.chunk,
                         why->text[0] != '\0' ? why->text : tide_err_text(err));
}

static enum tide_err next_chunk(struct tide_tsdb_reader *reader, struct tide_diag *diag)
{
    const struct tide_series_samples last = reader->samples;
    const struct tide_histogram *before =
        last.count == 0 || last.histograms == NULL ? NULL : last.histograms[last.count - 1];
    struct tide_slice chunk = {NULL, 0};
    struct tide_diag why = {""};
    enum tide_err err = load_chunk(reader, &chunk, diag);

    if (err != TIDE_OK)
        return err;
    if (reader->options.refuses_starts &&
        tide_tsdb_chunk_has_starts(chunk.ptr[0], tide_slice_from(chunk, 1)))
        return tide_tsdb_refuse_starts(diag);
    reader->turn ^= 1;
    tide_arena_reset(reader->chunks[reader->turn]);
    err = tide_tsdb_chunk_decode(chunk.ptr[0], tide_slice_from(chunk, 1), before,
                                 reader->chunks[reader->turn], &reader->samples, &why);
    if (err != TIDE_OK)
        return fail_chunk(reader, err, &why, diag);
    reader->tombstone = reader->series_tombstone;
    return TIDE_OK;
}

/* Returns whether a sample is deleted. It is called in time order, so tombstones that have ended
 * can be skipped. */
static bool is_deleted(struct tide_tsdb_reader *reader, int64_t time_ms)
{
    const struct tsdb_tombstones *stones = &reader->tombstones;
    const struct tsdb_tombstone *stone;

    while (reader->tombstone < stones->count) {
        stone = &stones->items[reader->tombstone];
        if (stone->ref != reader->series.ref || stone->end_ms >= time_ms)
            return stone->ref == reader->series.ref && stone->start_ms <= time_ms;
        reader->tombstone++;
    }
    return false;
}

/* Returns the index of the first sample from i on that is not deleted, or, if `deleted` is false,
 * of the first that is. */
static size_t pass(struct tide_tsdb_reader *reader, size_t i, bool deleted)
{
    const size_t from = i;

    if (reader->tombstones.count == 0)
        return deleted ? i : reader->samples.count;
    while (i < reader->samples.count && is_deleted(reader, reader->samples.times_ms[i]) == deleted)
        i++;
    if (deleted)
        reader->deleted_samples += i - from;
    return i;
}

uint64_t tide_tsdb_deleted_samples(const struct tide_tsdb_reader *reader)
{
    return reader->deleted_samples;
}

enum tide_err tide_tsdb_next_samples(struct tide_tsdb_reader *reader,
                                     struct tide_series_samples *out, struct tide_diag *diag)
{
    const struct tide_series_samples *all = &reader->samples;
    size_t first = pass(reader, reader->sample_next, true);

    while (first == all->count) {
        const enum tide_err err = next_chunk(reader, diag);

        if (err != TIDE_OK)
            return err;
        first = pass(reader, 0, true);
    }
    reader->sample_next = pass(reader, first, false);
    TIDE_ASSERT(reader->sample_next > first); /* Otherwise the caller would never end. */
    *out = (struct tide_series_samples){
        .times_ms = all->times_ms + first,
        .values = all->values + first,
        .histograms = all->histograms == NULL ? NULL : all->histograms + first,
        .count = reader->sample_next - first};
    return TIDE_OK;
}

enum tide_err tide_tsdb_read_windows(struct tide_tsdb_reader *reader,
                                     struct tide_tsdb_windows *windows, struct tide_diag *diag)
{
    struct tide_slice chunk = {NULL, 0};
    size_t kept = 0;
    enum tide_err err;

    windows->count = 0;
    while ((err = load_chunk(reader, &chunk, diag)) == TIDE_OK) {
        struct tide_diag why = {""};

        err = tide__tsdb_windows_decode(chunk.ptr[0], tide_slice_from(chunk, 1), windows, &why);
        if (err != TIDE_OK) {
            err = fail_chunk(reader, err, &why, diag);
            break;
        }
    }
    reader->tombstone = reader->series_tombstone;
    for (size_t i = 0; err == TIDE_END && i < windows->count; i++) {
        if (is_deleted(reader, windows->items[i].time_ms))
            reader->deleted_samples++;
        else
            windows->items[kept++] = windows->items[i];
    }
    windows->count = kept;
    return err == TIDE_END ? TIDE_OK : err;
}
