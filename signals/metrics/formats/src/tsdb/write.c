/* Writes a new block: chunks as they are added, then the index and meta.json, and finally renames
 * the folder. Source: Prometheus' tsdb/docs/format/chunks.md; github.com/ulid/spec. */
#include "tsdb_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/formats/tsdb_chunk.h"

#include <stdio.h>
#include <unistd.h>

#define SEGMENT_BYTES_MAX ((uint64_t)512 << 20)
#define CHUNK_SAMPLES_BYTES_MAX ((size_t)256 << 20)
/* Ending that Prometheus gives to unfinished blocks. */
#define UNFINISHED ".tmp-for-creation"

/* ---- Beginning ---- */

/* Creates a ULID: 48 bits of time and 80 random bits, with five bits per letter. */
static enum tide_err make_ulid(char *out, struct tide_diag *diag)
{
    static const char letters[] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    const uint64_t now_ms = (uint64_t)tide_clock_wall_ms();
    uint8_t random[16];
    enum tide_err err = tide_random_bytes(random, sizeof(random), diag);

    for (unsigned i = 0; i < 10; i++)
        out[i] = letters[now_ms >> (45 - 5 * i) & 31];
    for (unsigned i = 0; i < 16; i++)
        out[10 + i] = letters[random[i] & 31];
    out[TIDE_TSDB_ULID_LEN] = '\0';
    return err;
}

enum tide_err tide_tsdb_writer_begin(const char *dir, int64_t start_ms, int64_t end_ms,
                                     struct tide_tsdb_writer **out, struct tide_diag *diag)
{
    struct tide_tsdb_writer *writer = tide_mem_new(sizeof(*writer));
    char name[TIDE_TSDB_ULID_LEN + sizeof("/chunks") + sizeof(UNFINISHED)];
    char *chunks = NULL;
    enum tide_err err;

    if (writer == NULL)
        return TIDE_ERR_NO_MEMORY;
    writer->meta = (struct tide_tsdb_meta){.start_ms = start_ms, .end_ms = end_ms};
    err = make_ulid(writer->meta.ulid, diag);
    if (err != TIDE_OK)
        goto done;
    snprintf(name, sizeof(name), "%s" UNFINISHED, writer->meta.ulid);
    writer->path = tide__tsdb_path(dir, name);
    writer->dir = tide__tsdb_path(dir, NULL);
    writer->arena = tide_arena_new(CHUNK_SAMPLES_BYTES_MAX);
    chunks = writer->path == NULL ? NULL : tide__tsdb_path(writer->path, "chunks");
    if (chunks == NULL || writer->dir == NULL || writer->arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    else
        err = tide_file_mkdirs(chunks, diag);

done:
    tide_mem_free(chunks);
    if (err == TIDE_OK)
        *out = writer;
    else
        tide_tsdb_writer_abort(writer);
    return err;
}

/* ---- Series ---- */

static bool same_labels(const struct tide_tsdb_writer *w, const struct tsdb_written *a,
                        const struct tsdb_written *b)
{
    return a->label_count == b->label_count &&
           memcmp(w->labels + a->labels_at, w->labels + b->labels_at,
                  2 * sizeof(*w->labels) * a->label_count) == 0;
}

enum tide_err tide_tsdb_writer_series(struct tide_tsdb_writer *writer, struct tide_labels labels,
                                      struct tide_diag *diag)
{
    struct tsdb_written series = {.labels_at = writer->label_count,
                                  .label_count = (uint32_t)labels.count,
                                  .chunks_at = writer->chunks.len};
    enum tide_err err =
        tide_mem_grow((void **)&writer->labels, &writer->label_capacity,
                      writer->label_count + 2 * labels.count + 1, sizeof(*writer->labels));

    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        uint32_t *pair = writer->labels + series.labels_at + 2 * i;

        err = tide_symbols_add(&writer->symbols, labels.pairs[i].name, &pair[0]);
        if (err == TIDE_OK)
            err = tide_symbols_add(&writer->symbols, labels.pairs[i].value, &pair[1]);
    }
    if (err == TIDE_OK && writer->series_count > 0 &&
        same_labels(writer, &writer->series[writer->series_count - 1], &series))
        return TIDE_OK;
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&writer->series, &writer->series_capacity,
                            writer->series_count + 1, sizeof(*writer->series));
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s: %s", writer->path, tide_err_text(err));
    writer->label_count += 2 * labels.count;
    writer->series[writer->series_count++] = series;
    return TIDE_OK;
}

/* ---- Chunks ---- */

static enum tide_err end_segment(struct tide_tsdb_writer *writer, struct tide_diag *diag)
{
    struct tide_file_writer *segment = writer->segment;

    writer->segment = NULL;
    return segment == NULL ? TIDE_OK : tide_file_writer_commit(segment, diag);
}

/* Makes sure that the open chunk file has room for this many bytes. */
static enum tide_err turn_to_room(struct tide_tsdb_writer *writer, size_t bytes,
                                  struct tide_diag *diag)
{
    struct tide_buf header = {0};
    char name[32], *path;
    enum tide_err err;

    if (writer->segment != NULL &&
        tide_file_writer_bytes(writer->segment) + bytes <= SEGMENT_BYTES_MAX)
        return TIDE_OK;
    err = end_segment(writer, diag);
    if (err != TIDE_OK)
        return err;
    snprintf(name, sizeof(name), "chunks/%06" PRIu32, ++writer->segment_count);
    path = tide__tsdb_path(writer->path, name);
    err = path == NULL ? TIDE_ERR_NO_MEMORY : tide_file_writer_begin(path, &writer->segment, diag);
    tide__put_be32(&header, TSDB_SEGMENT_MAGIC);
    tide__put_be32(&header, TSDB_SEGMENT_VERSION << 24);
    if (err == TIDE_OK)
        err = tide_buf_ok(&header);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer->segment, tide_buf_view(&header), diag);
    tide_buf_deinit(&header);
    tide_mem_free(path);
    return err;
}

/* Adds the index entry of a chunk: times and position, as differences to the previous chunk. */
static enum tide_err add_entry(struct tide_tsdb_writer *writer, int64_t first_ms, int64_t last_ms,
                               uint64_t chunk)
{
    struct tsdb_written *series = &writer->series[writer->series_count - 1];

    if (series->chunk_count++ == 0) {
        tide_buf_varint(&writer->chunks, first_ms);
        tide_buf_uvarint(&writer->chunks, (uint64_t)last_ms - (uint64_t)first_ms);
        tide_buf_uvarint(&writer->chunks, chunk);
    } else {
        tide_buf_uvarint(&writer->chunks, (uint64_t)first_ms - (uint64_t)writer->last_ms);
        tide_buf_uvarint(&writer->chunks, (uint64_t)last_ms - (uint64_t)first_ms);
        tide_buf_varint(&writer->chunks, (int64_t)(chunk - writer->last_chunk));
    }
    series->chunks_len = writer->chunks.len - series->chunks_at;
    writer->last_ms = last_ms;
    writer->last_chunk = chunk;
    writer->chunk_count++;
    return tide_buf_ok(&writer->chunks);
}

enum tide_err tide_tsdb_writer_chunk(struct tide_tsdb_writer *writer, unsigned encoding,
                                     struct tide_slice data, struct tide_diag *diag)
{
    const bool first = writer->series[writer->series_count - 1].chunk_count == 0;
    struct tide_series_samples samples;
    int64_t first_ms, last_ms;
    uint64_t chunk;
    enum tide_err err;

    tide_arena_reset(writer->arena);
    err = tide_tsdb_chunk_decode(encoding, data, NULL, writer->arena, &samples, diag);
    if (err != TIDE_OK || samples.count == 0)
        return err;
    first_ms = samples.times_ms[0];
    last_ms = samples.times_ms[samples.count - 1];
    if (first_ms < writer->meta.start_ms || last_ms >= writer->meta.end_ms ||
        (!first && first_ms <= writer->last_ms))
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "a chunk from %" PRId64 " to %" PRId64
            " ms is outside the block's time range, or overlaps the previous chunk",
            first_ms, last_ms);
    writer->record.len = 0;
    tide_buf_uvarint(&writer->record, data.len);
    chunk = writer->record.len;
    tide_buf_byte(&writer->record, (uint8_t)encoding);
    tide_buf_slice(&writer->record, data);
    err = tide_buf_ok(&writer->record);
    if (err != TIDE_OK)
        return err;
    tide__put_be32(&writer->record,
                   tide_crc32c(0, (struct tide_slice){writer->record.ptr + chunk,
                                                      writer->record.len - chunk}));
    err = tide_buf_ok(&writer->record);
    if (err == TIDE_OK)
        err = turn_to_room(writer, writer->record.len, diag);
    if (err != TIDE_OK)
        return err;
    chunk = (uint64_t)(writer->segment_count - 1) << 32 | tide_file_writer_bytes(writer->segment);
    err = tide_file_writer_add(writer->segment, tide_buf_view(&writer->record), diag);
    writer->meta.samples += samples.count;
    return err == TIDE_OK ? add_entry(writer, first_ms, last_ms, chunk) : err;
}

/* ---- Ending ---- */

static enum tide_err write_meta(const struct tide_tsdb_writer *writer, struct tide_diag *diag)
{
    const struct tide_tsdb_meta *meta = &writer->meta;
    struct tide_buf text = {0};
    char *path = tide__tsdb_path(writer->path, "meta.json");
    enum tide_err err;

    tide_buf_printf(&text,
                    "{\n\t\"ulid\": \"%s\",\n\t\"minTime\": %" PRId64 ",\n\t\"maxTime\": %" PRId64
                    ",\n\t\"stats\": {\n\t\t\"numSamples\": %" PRIu64
                    ",\n\t\t\"numSeries\": %" PRIu64 ",\n\t\t\"numChunks\": %" PRIu64
                    "\n\t},\n\t\"compaction\": {\n\t\t\"level\": 1,"
                    "\n\t\t\"sources\": [\n\t\t\t\"%s\"\n\t\t]\n\t},\n\t\"version\": 1\n}\n",
                    meta->ulid, meta->start_ms, meta->end_ms, meta->samples, meta->series,
                    writer->chunk_count, meta->ulid);
    err = path == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = tide_file_save(path, tide_buf_view(&text), diag);
    tide_buf_deinit(&text);
    tide_mem_free(path);
    return err;
}

/* Removes the ending from the folder's name. */
static enum tide_err give_name(struct tide_tsdb_writer *writer, struct tide_diag *diag)
{
    char *name = tide__tsdb_path(writer->dir, writer->meta.ulid);
    const enum tide_err err =
        name == NULL ? TIDE_ERR_NO_MEMORY : tide_file_rename(writer->path, name, diag);

    tide_mem_free(name);
    if (err != TIDE_OK)
        return err;
    tide_mem_free(writer->path);
    writer->path = NULL; /* Nothing is left to delete. */
    return tide_file_sync_dir(writer->dir, diag);
}

enum tide_err tide_tsdb_writer_commit(struct tide_tsdb_writer *writer, struct tide_tsdb_meta *out,
                                      struct tide_diag *diag)
{
    enum tide_err err = writer->chunk_count == 0 ? TIDE_END : end_segment(writer, diag);

    writer->meta.series = writer->series_count;
    if (err == TIDE_OK)
        err = tide__tsdb_index_write(writer, diag);
    if (err == TIDE_OK)
        err = write_meta(writer, diag);
    if (err == TIDE_OK)
        err = give_name(writer, diag);
    if (err == TIDE_OK)
        *out = writer->meta;
    tide_tsdb_writer_abort(writer);
    return err;
}

static void remove_file(const struct tide_tsdb_writer *writer, const char *name)
{
    char *path = tide__tsdb_path(writer->path, name);

    if (path != NULL)
        (void)remove(path);
    tide_mem_free(path);
}

static void remove_files(const struct tide_tsdb_writer *writer)
{
    char name[32];

    for (uint32_t i = 1; i <= writer->segment_count; i++) {
        snprintf(name, sizeof(name), "chunks/%06" PRIu32, i);
        remove_file(writer, name);
    }
    remove_file(writer, "chunks");
    remove_file(writer, "index");
    remove_file(writer, "meta.json");
    remove_file(writer, NULL);
}

void tide_tsdb_writer_abort(struct tide_tsdb_writer *writer)
{
    if (writer == NULL)
        return;
    tide_file_writer_abort(writer->segment);
    if (writer->path != NULL)
        remove_files(writer);
    tide_symbols_deinit(&writer->symbols);
    tide_mem_free(writer->labels);
    tide_mem_free(writer->series);
    tide_buf_deinit(&writer->chunks);
    tide_buf_deinit(&writer->record);
    tide_arena_free(writer->arena);
    tide_mem_free(writer->dir);
    tide_mem_free(writer->path);
    tide_mem_free(writer);
}
