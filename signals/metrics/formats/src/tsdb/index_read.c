/* Reads the index of a block. Every length is compared with the remaining bytes, and the checksum
 * of every part is checked before the part is read. Source: Prometheus'
 * tsdb/docs/format/index.md. */
#include "tsdb_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

enum tide_err tide__tsdb_summed(const struct tsdb_file *file, uint64_t at, uint64_t size,
                                const char *what, struct tide_slice *out, struct tide_diag *diag)
{
    const struct tide_slice all = file->bytes;

    if (at > all.len || all.len - at < 4 || size > all.len - at - 4)
        return tide__tsdb_fail(file, at, what, "extends past the end of the file", diag);
    *out = (struct tide_slice){all.ptr + at, (size_t)size};
    if (!file->sums_ignored && tide_crc32c(0, *out) != tide__be32(all.ptr + at + size))
        return tide__tsdb_fail(file, at, what, "has a wrong checksum", diag);
    return TIDE_OK;
}

/* Reads a part that begins with its length. */
static enum tide_err read_section(const struct tsdb_file *file, uint64_t at, const char *what,
                                  struct tide_slice *out, struct tide_diag *diag)
{
    if (at > file->bytes.len || file->bytes.len - at < 4)
        return tide__tsdb_fail(file, at, what, "begins past the end of the file", diag);
    return tide__tsdb_summed(file, at + 4, tide__be32(file->bytes.ptr + at), what, out, diag);
}

static enum tide_err read_symbols(struct tsdb_index *index, uint64_t at, struct tide_diag *diag)
{
    struct tide_slice section = {NULL, 0};
    struct tide_reader r;
    enum tide_err err = read_section(&index->file, at, "the symbol table", &section, diag);
    uint32_t count;

    if (err != TIDE_OK)
        return err;
    count = section.len < 4 ? UINT32_MAX : tide__be32(section.ptr);
    /* Each symbol takes at least a byte for its length. */
    if (section.len < 4 || count > section.len - 4)
        return tide__tsdb_fail(&index->file, at, "the symbol table",
                               "has fewer symbols than its count", diag);
    index->symbols = (struct tide_slice){section.ptr + 4, section.len - 4};
    index->symbol_at = tide_mem_array((size_t)count + 1, sizeof(*index->symbol_at));
    if (index->symbol_at == NULL)
        return TIDE_ERR_NO_MEMORY;
    r = tide_reader(index->symbols);
    for (uint32_t i = 0; i < count; i++) {
        const size_t here = index->symbols.len - r.rest.len;

        index->symbol_at[i] = (uint32_t)here;
        (void)tide_get_bytes(&r);
        if (r.failed)
            return tide__tsdb_fail(&index->file, at + 8 + here, "a symbol", "is cut off", diag);
    }
    index->symbol_count = count;
    return TIDE_OK;
}

/* Gets the references of all series, which are the postings of the empty name and value. They come
 * first if the table is sorted. */
static enum tide_err read_refs(struct tsdb_index *index, uint64_t table_at, struct tide_diag *diag)
{
    const struct tsdb_file *file = &index->file;
    struct tide_slice table, name, value;
    struct tide_reader r;
    uint64_t at = 0;
    enum tide_err err = read_section(file, table_at, "the postings offset table", &table, diag);

    if (err != TIDE_OK)
        return err;
    if (table.len < 4)
        return tide__tsdb_fail(file, table_at, "the postings offset table", "is cut off", diag);
    r = tide_reader((struct tide_slice){table.ptr + 4, table.len - 4});
    do {
        if (r.rest.len == 0) /* The block has no series. */
            return TIDE_OK;
        if (tide_get_uvarint(&r) != 2)
            tide_get_fail(&r);
        name = tide_get_bytes(&r);
        value = tide_get_bytes(&r);
        at = tide_get_uvarint(&r);
        if (r.failed)
            return tide__tsdb_fail(file, table_at + 4 + (uint64_t)(r.rest.ptr - table.ptr),
                                   "an entry of the postings offset table", "is malformed", diag);
    } while (name.len > 0 || value.len > 0);
    err = read_section(file, at, "the list of all series", &index->refs, diag);
    if (err != TIDE_OK)
        return err;
    if (index->refs.len < 4 || (index->refs.len - 4) / 4 != tide__be32(index->refs.ptr) ||
        index->refs.len % 4 != 0)
        return tide__tsdb_fail(file, at, "the list of all series",
                               "does not match its declared length", diag);
    index->refs = (struct tide_slice){index->refs.ptr + 4, index->refs.len - 4};
    return TIDE_OK;
}

enum tide_err tide__tsdb_index_open(struct tsdb_file file, struct tsdb_index *out,
                                    struct tide_diag *diag)
{
    const struct tide_slice all = file.bytes;
    struct tsdb_index index = {.file = file};
    struct tide_slice toc;
    enum tide_err err;

    if (all.len < TSDB_INDEX_HEADER_BYTES + TSDB_TOC_BYTES ||
        tide__be32(all.ptr) != TSDB_INDEX_MAGIC)
        return tide__tsdb_fail(&file, 0, "the file", "is not the index of a block", diag);
    if (all.ptr[4] != TSDB_INDEX_VERSION)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: version %u of the index is not supported, only %u", file.path,
                             all.ptr[4], TSDB_INDEX_VERSION);
    err = tide__tsdb_summed(&file, all.len - TSDB_TOC_BYTES, TSDB_TOC_BYTES - 4,
                            "the table of contents", &toc, diag);
    if (err == TIDE_OK)
        err = read_symbols(&index, tide__be64(toc.ptr), diag);
    if (err == TIDE_OK)
        err = read_refs(&index, tide__be64(toc.ptr + 40), diag);
    if (err == TIDE_OK)
        *out = index;
    else
        tide__tsdb_index_close(&index);
    return err;
}

void tide__tsdb_index_close(struct tsdb_index *index)
{
    tide_mem_free(index->symbol_at);
    index->symbol_at = NULL;
}

/* ---- Series ---- */

static bool read_symbol(const struct tsdb_index *index, struct tide_reader *r,
                        struct tide_slice *out)
{
    struct tide_reader text;
    const uint64_t symbol = tide_get_uvarint(r);

    if (r->failed || symbol >= index->symbol_count)
        return false;
    text = tide_reader((struct tide_slice){index->symbols.ptr + index->symbol_at[symbol],
                                           index->symbols.len - index->symbol_at[symbol]});
    *out = tide_get_bytes(&text);
    return !text.failed;
}

static enum tide_err read_labels(const struct tsdb_index *index, struct tide_reader *r,
                                 struct tide_arena *arena, struct tsdb_series *out,
                                 struct tide_diag *diag)
{
    const size_t count = tide_get_count(r, 2);
    struct tide_label *pairs;

    if (r->failed)
        return tide__tsdb_fail(&index->file, out->at, "a series", "has fewer labels than its count",
                               diag);
    pairs = tide_arena_new_array(arena, count + 1, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        if (!read_symbol(index, r, &pairs[i].name) || !read_symbol(index, r, &pairs[i].value))
            return tide__tsdb_fail(&index->file, out->at, "a label", "refers to a missing symbol",
                                   diag);
        if (pairs[i].value.len == 0 || pairs[i].name.len == 0 ||
            (i > 0 && tide_slice_cmp(pairs[i - 1].name, pairs[i].name) >= 0))
            return tide__tsdb_fail(&index->file, out->at, "a series",
                                   "has labels that are unsorted, repeated or empty", diag);
    }
    out->labels = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

enum tide_err tide__tsdb_index_series(const struct tsdb_index *index, size_t i,
                                      struct tide_arena *arena, struct tsdb_series *out,
                                      struct tide_diag *diag)
{
    const struct tide_slice all = index->file.bytes;
    const uint32_t ref = tide__be32(index->refs.ptr + 4 * i);
    const uint64_t at = (uint64_t)ref * TSDB_SERIES_ALIGN;
    struct tide_slice content;
    struct tide_reader r;
    uint64_t len;
    enum tide_err err;

    if (i > 0 && ref <= tide__be32(index->refs.ptr + 4 * (i - 1)))
        return tide__tsdb_fail(&index->file, at, "the list of all series", "is not sorted", diag);
    if (at >= all.len)
        return tide__tsdb_fail(&index->file, at, "a series", "begins past the end of the file",
                               diag);
    r = tide_reader((struct tide_slice){all.ptr + at, (size_t)(all.len - at)});
    len = tide_get_uvarint(&r);
    if (r.failed)
        return tide__tsdb_fail(&index->file, at, "a series", "has no length", diag);
    *out = (struct tsdb_series){.ref = ref, .at = all.len - r.rest.len};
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

/* The index also has the times of each chunk, but they are not used: the samples have them. */
enum tide_err tide__tsdb_next_chunk(const struct tsdb_index *index, struct tsdb_series *series,
                                    struct tide_diag *diag)
{
    struct tide_reader *r = &series->chunks;

    if (series->chunks_left == 0)
        return TIDE_END;
    (void)tide_get_uvarint(r); /* When it starts, and how long it is. */
    (void)tide_get_uvarint(r);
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
