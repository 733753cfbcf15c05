/* Writes the index of a new block. Source: Prometheus' tsdb/docs/format/index.md. It has no label
 * indices: Prometheus has not read them since 2.15, and does not write them any more either. */
#include "tsdb_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/sort.h"

#include <stdlib.h>

#define POSTINGS_ALIGN 4u

struct ranked_symbol {
    struct tide_slice text;
    uint32_t number; /* Index in the writer's symbols. */
};

struct ranked_series {
    const uint32_t *labels;
    const struct tsdb_written *written;
};

/* The file being written. The first error is kept. */
struct index_file {
    struct tide_tsdb_writer *writer;
    struct tide_file_writer *file;
    struct tide_diag *diag;
    enum tide_err err;
    struct tide_buf scratch;

    struct ranked_symbol *symbols; /* Sorted by text. */
    struct ranked_series *series;  /* Sorted by labels. */
    uint32_t *refs;                /* References of the series, in the same order. */
    struct tide_buf table;         /* Positions of the postings. */
    uint32_t table_count;
};

static uint64_t position(const struct index_file *f)
{
    return tide_file_writer_bytes(f->file);
}

static void put(struct index_file *f, struct tide_slice bytes)
{
    if (f->err == TIDE_OK)
        f->err = tide_file_writer_add(f->file, bytes, f->diag);
}

static void put_padding(struct index_file *f, unsigned align)
{
    static const uint8_t zeros[TSDB_SERIES_ALIGN];

    put(f, (struct tide_slice){zeros, (align - position(f) % align) % align});
}

/* Writes the content of a buffer, followed by its checksum. */
static void put_summed(struct index_file *f, struct tide_buf *content)
{
    tide__put_be32(content, tide_crc32c(0, tide_buf_view(content)));
    if (f->err == TIDE_OK)
        f->err = tide_buf_ok(content);
    put(f, tide_buf_view(content));
}

static void put_section(struct index_file *f, struct tide_buf *content)
{
    uint8_t len[4];

    if (f->err == TIDE_OK && content->len > UINT32_MAX)
        f->err = tide_diag_err(f->diag, TIDE_ERR_LIMIT,
                               "the index would be too large: too many series for one block");
    tide__store_be32(len, (uint32_t)content->len);
    put(f, (struct tide_slice){len, sizeof(len)});
    put_summed(f, content);
}

/* ---- Symbols ---- */

static int compare_symbols(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct ranked_symbol *)a)->text,
                          ((const struct ranked_symbol *)b)->text);
}

/* Sorts the symbols, and replaces the numbers in all labels by their new ones. */
static enum tide_err rank_symbols(struct index_file *f)
{
    struct tide_tsdb_writer *w = f->writer;
    uint32_t *ranks = tide_mem_array(w->symbols.count + 1, sizeof(*ranks));

    f->symbols = tide_mem_array(w->symbols.count + 1, sizeof(*f->symbols));
    if (ranks == NULL || f->symbols == NULL) {
        tide_mem_free(ranks);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < w->symbols.count; i++)
        f->symbols[i] = (struct ranked_symbol){tide_symbols_text(&w->symbols, i), (uint32_t)i};
    qsort(f->symbols, w->symbols.count, sizeof(*f->symbols), compare_symbols);
    for (size_t i = 0; i < w->symbols.count; i++)
        ranks[f->symbols[i].number] = (uint32_t)i;
    for (size_t i = 0; i < w->label_count; i++)
        w->labels[i] = ranks[w->labels[i]];
    tide_mem_free(ranks);
    return TIDE_OK;
}

static void put_symbols(struct index_file *f)
{
    const size_t count = f->writer->symbols.count;
    struct tide_buf table = {0};

    tide__put_be32(&table, (uint32_t)count);
    for (size_t i = 0; i < count; i++)
        tide_buf_bytes(&table, f->symbols[i].text);
    put_section(f, &table);
    tide_buf_deinit(&table);
}

/* ---- Series ---- */

/* Compares two label sets pair by pair, name before value. If one is the beginning of the other,
 * the shorter one comes first. */
static int compare_series(const void *a, const void *b)
{
    const struct ranked_series *x = a, *y = b;
    const uint32_t x_count = x->written->label_count, y_count = y->written->label_count;
    const size_t shared = 2 * (size_t)(x_count < y_count ? x_count : y_count);

    for (size_t i = 0; i < shared; i++)
        if (x->labels[i] != y->labels[i])
            return x->labels[i] < y->labels[i] ? -1 : 1;
    return x_count < y_count ? -1 : x_count > y_count;
}

static enum tide_err rank_series(struct index_file *f)
{
    const struct tide_tsdb_writer *w = f->writer;

    f->series = tide_mem_array(w->series_count, sizeof(*f->series));
    f->refs = tide_mem_array(w->series_count, sizeof(*f->refs));
    if (f->series == NULL || f->refs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < w->series_count; i++)
        f->series[i] = (struct ranked_series){w->labels + w->series[i].labels_at, &w->series[i]};
    qsort(f->series, w->series_count, sizeof(*f->series), compare_series);
    for (size_t i = 1; i < w->series_count; i++)
        if (compare_series(&f->series[i - 1], &f->series[i]) == 0)
            return tide_diag_err(f->diag, TIDE_ERR_EXISTS, "a series was added twice");
    return TIDE_OK;
}

static void put_series(struct index_file *f)
{
    const struct tide_tsdb_writer *w = f->writer;
    struct tide_buf *content = &f->scratch;
    struct tide_buf len = {0};

    for (size_t i = 0; f->err == TIDE_OK && i < w->series_count; i++) {
        const struct ranked_series *s = &f->series[i];

        put_padding(f, TSDB_SERIES_ALIGN);
        if (position(f) / TSDB_SERIES_ALIGN > UINT32_MAX) {
            f->err = tide_diag_err(f->diag, TIDE_ERR_LIMIT, "too many series for one block");
            break;
        }
        f->refs[i] = (uint32_t)(position(f) / TSDB_SERIES_ALIGN);
        content->len = len.len = 0;
        tide_buf_uvarint(content, s->written->label_count);
        for (size_t k = 0; k < 2 * (size_t)s->written->label_count; k++)
            tide_buf_uvarint(content, s->labels[k]);
        tide_buf_uvarint(content, s->written->chunk_count);
        tide_buf_add(content, w->chunks.ptr + s->written->chunks_at, s->written->chunks_len);
        tide_buf_uvarint(&len, content->len);
        if (f->err == TIDE_OK)
            f->err = tide_buf_ok(&len);
        put(f, tide_buf_view(&len));
        put_summed(f, content);
    }
    tide_buf_deinit(&len);
}

/* ---- Postings ---- */

/* Writes the postings of one label pair, or of all series if name and value are empty. The
 * references are the lower halves of items. */
static void put_postings(struct index_file *f, struct tide_slice name, struct tide_slice value,
                         const uint64_t *items, size_t count)
{
    put_padding(f, POSTINGS_ALIGN);
    tide_buf_uvarint(&f->table, 2);
    tide_buf_bytes(&f->table, name);
    tide_buf_bytes(&f->table, value);
    tide_buf_uvarint(&f->table, position(f));
    f->table_count++;
    f->scratch.len = 0;
    tide__put_be32(&f->scratch, (uint32_t)count);
    for (size_t i = 0; i < count; i++)
        tide__put_be32(&f->scratch, (uint32_t)items[i]);
    put_section(f, &f->scratch);
}

/* Writes the postings of all values of a name. The upper half of each item is the value. */
static void put_name(struct index_file *f, uint32_t name, uint64_t *items, uint64_t *spare,
                     size_t count)
{
    tide_sort_by_key(items, spare, count);
    for (size_t i = 0, end; f->err == TIDE_OK && i < count; i = end) {
        const uint64_t value = items[i] >> 32;

        for (end = i + 1; end < count && items[end] >> 32 == value; end++)
            continue;
        put_postings(f, f->symbols[name].text, f->symbols[value].text, items + i, end - i);
    }
}

/* Writes all postings. They are sorted, because the series are visited in order. */
static enum tide_err put_all_postings(struct index_file *f)
{
    const struct tide_tsdb_writer *w = f->writer;
    const size_t pair_count = w->label_count / 2, symbol_count = w->symbols.count;
    const size_t item_count = pair_count > w->series_count ? pair_count : w->series_count;
    /* End of the items of each name. */
    size_t *ends = tide_mem_array(symbol_count + 1, sizeof(*ends));
    uint64_t *items = tide_mem_array(item_count, sizeof(*items));
    /* Large enough, because a series has each name only once. */
    uint64_t *spare = tide_mem_array(w->series_count, sizeof(*spare));
    enum tide_err err =
        ends == NULL || items == NULL || spare == NULL ? TIDE_ERR_NO_MEMORY : f->err;

    if (err != TIDE_OK)
        goto done;
    for (size_t i = 0; i < w->series_count; i++)
        items[i] = f->refs[i];
    put_postings(f, (struct tide_slice){NULL, 0}, (struct tide_slice){NULL, 0}, items,
                 w->series_count);
    for (size_t i = 0; i < w->label_count; i += 2)
        ends[w->labels[i] + 1]++;
    for (size_t name = 0; name < symbol_count; name++)
        ends[name + 1] += ends[name];
    for (size_t i = 0; i < w->series_count; i++)
        for (size_t k = 0; k < f->series[i].written->label_count; k++)
            items[ends[f->series[i].labels[2 * k]]++] =
                (uint64_t)f->series[i].labels[2 * k + 1] << 32 | f->refs[i];
    for (size_t name = 0, at = 0; name < symbol_count; at = ends[name++])
        put_name(f, (uint32_t)name, items + at, spare, ends[name] - at);
    err = f->err;

done:
    tide_mem_free(ends);
    tide_mem_free(items);
    tide_mem_free(spare);
    return err;
}

static void put_table(struct index_file *f)
{
    struct tide_buf section = {0};

    tide__put_be32(&section, f->table_count);
    tide_buf_slice(&section, tide_buf_view(&f->table));
    section.failed = section.failed || f->table.failed;
    put_section(f, &section);
    tide_buf_deinit(&section);
}

/* ---- The file ---- */

static enum tide_err put_all(struct index_file *f)
{
    struct tide_buf toc = {0};
    uint64_t at[6];
    enum tide_err err;

    tide__put_be32(&f->scratch, TSDB_INDEX_MAGIC);
    tide_buf_byte(&f->scratch, TSDB_INDEX_VERSION);
    put(f, tide_buf_view(&f->scratch));
    at[0] = position(f);
    put_symbols(f);
    at[1] = position(f);
    put_series(f);
    at[2] = at[4] = position(f); /* There are no label indices, */
    err = put_all_postings(f);
    if (err != TIDE_OK)
        return err;
    at[3] = at[5] = position(f); /* and no table of them. */
    put_table(f);
    for (size_t i = 0; i < sizeof(at) / sizeof(at[0]); i++) {
        tide__put_be32(&toc, (uint32_t)(at[i] >> 32));
        tide__put_be32(&toc, (uint32_t)at[i]);
    }
    put_summed(f, &toc);
    tide_buf_deinit(&toc);
    return f->err;
}

enum tide_err tide__tsdb_index_write(struct tide_tsdb_writer *writer, struct tide_diag *diag)
{
    struct index_file f = {.writer = writer, .diag = diag};
    char *path = tide__tsdb_path(writer->path, "index");
    enum tide_err err =
        path == NULL ? TIDE_ERR_NO_MEMORY : tide_file_writer_begin(path, &f.file, diag);

    if (err == TIDE_OK)
        err = rank_symbols(&f);
    if (err == TIDE_OK)
        err = rank_series(&f);
    if (err == TIDE_OK)
        err = put_all(&f);
    if (err == TIDE_OK)
        err = tide_file_writer_commit(f.file, diag);
    else
        tide_file_writer_abort(f.file);
    tide_buf_deinit(&f.scratch);
    tide_buf_deinit(&f.table);
    tide_mem_free(f.symbols);
    tide_mem_free(f.series);
    tide_mem_free(f.refs);
    tide_mem_free(path);
    return err;
}
