/* Reads the index of a block. Every length is compared with the remaining bytes, and the checksum
 * of every part is checked before the part is read. Source: Prometheus'
 * tsdb/docs/format/index.md. */
#include "tsdb_private.h"

#include "tide/base/integer.h"

/* Limits for an entry of the postings offset table, and for a series. No server accepts as much. */
#define ENTRY_BYTES_MAX 65536u
#define LABELS_MAX 4096u
#define LABELS_BYTES_MAX ((size_t)4 << 20)

/* Gets the references of all series, which are the postings of the empty name and value. They come
 * first if the table is sorted. */
static enum tide_err read_refs(struct tsdb_index *index, uint64_t table_at, struct tide_diag *diag)
{
    struct tsdb_file *file = &index->file;
    struct tide_slice entry, name, value;
    struct tsdb_section table;
    struct tide_reader r;
    uint64_t at = 0;
    enum tide_err err =
        tide__tsdb_section(file, table_at, "the postings offset table", &table, diag);

    do {
        if (err == TIDE_OK)
            err = tide__tsdb_peek(file, table.at, ENTRY_BYTES_MAX, &entry, diag);
        if (err != TIDE_OK || table.at == table.end) /* At the end, the block has no series. */
            return err;
        r = tide_reader(entry);
        if (tide_get_uvarint(&r) != 2)
            tide_get_fail(&r);
        name = tide_get_bytes(&r);
        value = tide_get_bytes(&r);
        at = tide_get_uvarint(&r);
        table.at += entry.len - r.rest.len;
        if (r.failed || table.at > table.end)
            return tide__tsdb_fail(file, table.at, "an entry of the postings offset table",
                                   "is malformed", diag);
    } while (name.len > 0 || value.len > 0);
    err = tide__tsdb_section(&index->refs_file, at, "the list of all series", &index->refs, diag);
    if (err == TIDE_OK && index->refs.end - index->refs.at != 4 * index->refs.count)
        return tide__tsdb_fail(file, at, "the list of all series",
                               "does not match its declared length", diag);
    return err;
}

enum tide_err tide__tsdb_index_open(struct tsdb_index *index, struct tide_diag *diag)
{
    struct tsdb_file *file = &index->file;
    struct tide_slice header, toc;
    uint64_t table_at;
    enum tide_err err;

    index->refs_file = *file;
    err = tide__tsdb_peek(file, 0, TSDB_INDEX_HEADER_BYTES, &header, diag);
    if (err != TIDE_OK)
        return err;
    if (file->blob.size < TSDB_INDEX_HEADER_BYTES + TSDB_TOC_BYTES ||
        tide__be32(header.ptr) != TSDB_INDEX_MAGIC)
        return tide__tsdb_fail(file, 0, "the file", "is not the index of a block", diag);
    if (header.ptr[4] != TSDB_INDEX_VERSION)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: version %u of the index is not supported, only %u", file->path,
                             header.ptr[4], TSDB_INDEX_VERSION);
    err = tide__tsdb_summed(file, file->blob.size - TSDB_TOC_BYTES, TSDB_TOC_BYTES - 4,
                            "the table of contents", &toc, diag);
    if (err != TIDE_OK)
        return err;
    table_at = tide__be64(toc.ptr + 40);
    err = tide__tsdb_symbols_open(&index->symbols, file, tide__be64(toc.ptr), diag);
    return err == TIDE_OK ? read_refs(index, table_at, diag) : err;
}

void tide__tsdb_index_close(struct tsdb_index *index)
{
    tide__tsdb_symbols_close(&index->symbols);
    tide_buf_deinit(&index->refs_file.buffer);
    tide__tsdb_file_close(&index->file);
}

/* ---- Series ---- */

static enum tide_err read_labels(struct tsdb_index *index, struct tide_reader *r,
                                 struct tide_arena *arena, struct tsdb_series *out,
                                 struct tide_diag *diag)
{
    const size_t count = tide_get_count(r, 2);
    struct tide_label *pairs;
    size_t bytes = 0;

    if (r->failed)
        return tide__tsdb_fail(&index->file, out->at, "a series", "has fewer labels than its count",
                               diag);
    if (count > LABELS_MAX)
        return tide__tsdb_fail(&index->file, out->at, "a series", "has too many labels", diag);
    pairs = tide_arena_new_array(arena, count + 1, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const uint64_t name = tide_get_uvarint(r), value = tide_get_uvarint(r);
        enum tide_err err;

        if (r->failed || name >= index->symbols.table.count || value >= index->symbols.table.count)
            return tide__tsdb_fail(&index->file, out->at, "a label", "refers to a missing symbol",
                                   diag);
        err = tide__tsdb_symbol(&index->symbols, name, &pairs[i].name, diag);
        if (err == TIDE_OK)
            err = tide__tsdb_symbol(&index->symbols, value, &pairs[i].value, diag);
        if (err != TIDE_OK)
            return err;
        /* Labels can repeat one long symbol, and their pages stay until the next series. */
        bytes += pairs[i].name.len + pairs[i].value.len;
        if (bytes > LABELS_BYTES_MAX ||
            index->symbols.bytes > index->symbols.bytes_max + TSDB_RECORD_BYTES_MAX)
            return tide__tsdb_fail(&index->file, out->at, "a series",
                                   "has labels that are too long", diag);
        if (pairs[i].value.len == 0 || pairs[i].name.len == 0 ||
            (i > 0 && tide_slice_cmp(pairs[i - 1].name, pairs[i].name) >= 0))
            return tide__tsdb_fail(&index->file, out->at, "a series",
                                   "has labels that are unsorted, repeated or empty", diag);
    }
    out->labels = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

enum tide_err tide__tsdb_index_series(struct tsdb_index *index, size_t i, struct tide_arena *arena,
                                      struct tsdb_series *out, struct tide_diag *diag)
{
    struct tide_slice refs, content;
    struct tide_reader r;
    uint64_t len;
    /* With the previous reference. The count is in its place before the first. */
    enum tide_err err =
        tide__tsdb_peek(&index->refs_file, index->refs.at + 4 * i - 4, 8, &refs, diag);

    if (err != TIDE_OK)
        return err;
    *out = (struct tsdb_series){.ref = tide__be32(refs.ptr + 4)};
    out->at = (uint64_t)out->ref * TSDB_SERIES_ALIGN;
    if (i > 0 && out->ref <= tide__be32(refs.ptr))
        return tide__tsdb_fail(&index->file, out->at, "the list of all series", "is not sorted",
                               diag);
    tide__tsdb_symbols_evict(&index->symbols);
    err = tide__tsdb_length(&index->file, &out->at, "a series", &len, diag);
    if (err == TIDE_OK)
        err = tide__tsdb_summed(&index->file, out->at, len, "a series", &content, diag);
    if (err != TIDE_OK)
        return err;
    r = tide_reader(content);
    err = read_labels(index, &r, arena, out, diag);
    out->chunks_left = tide_get_uvarint(&r);
    if (err == TIDE_OK && r.failed)
        err = tide__tsdb_fail(&index->file, out->at, "a series", "has no number of chunks", diag);
    out->chunks = r;
    return err;
}

enum tide_err tide__tsdb_next_chunk(const struct tsdb_index *index, struct tsdb_series *series,
                                    struct tide_diag *diag)
{
    struct tide_reader *r = &series->chunks;

    if (series->chunks_left == 0)
        return TIDE_END;
    series->first_ms = series->begun
                           ? tide_wrapping_add(series->last_ms, (int64_t)tide_get_uvarint(r))
                           : tide_get_varint(r);
    series->last_ms = tide_wrapping_add(series->first_ms, (int64_t)tide_get_uvarint(r));
    if (series->begun)
        series->chunk += (uint64_t)tide_get_varint(r);
    else
        series->chunk = tide_get_uvarint(r);
    if (r->failed)
        return tide__tsdb_fail(&index->file, series->at, "a series",
                               "has fewer chunks than its count", diag);
    series->begun = true;
    series->chunks_left--;
    return TIDE_OK;
}
