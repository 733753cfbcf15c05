/* Decodes single columns of attributes, and puts the attributes of spans together again.
 * attributes_write.c describes columns and schemas.
 *
 * A column is decoded in three stages, each only when it is needed. Opening decompresses its
 * dictionary, which is enough to search for a substring. Then each entry becomes a text, a packed
 * attribute with its key, which is enough to test the distinct values. Last come the numbers of the
 * rows, which need the schemas.
 *
 * A projection is the attributes that a query wants: all, or those with some keys. If one column
 * has them, a span points to that column's text. Otherwise the texts of a row are copied together
 * in the order of its schema, when the row is first read. The coded form avoids these copies: it is
 * one dictionary for all columns, and a list of numbers for each row. */
#include "decoder_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"

#define VARINT_BYTES_MAX 10u

void tide__attributes_open(struct tide_traces_decoder *d)
{
    struct tide__attributes *a = &d->attributes;
    struct tide_reader *section = &d->reader.section;
    const bool is_plain = d->resource_table == NULL;
    size_t end = d->offsets[TIDE__VALUES];

    a->count = is_plain ? 1 : 1 + (uint32_t)tide_get_uvarint_max(section, TIDE__COLUMNS_MAX - 1);
    a->columns = tide_frame_reader_array(&d->reader, a->count, sizeof(*a->columns));
    TIDE_ASSERT(a->count <= TIDE__COLUMNS_MAX);
    if (a->columns == NULL)
        return;
    if (is_plain) {
        a->columns[0] =
            (struct tide__column){.is_open = true, .values = d->columns[TIDE__ATTRIBUTES]};
        return;
    }
    for (uint32_t i = 0; i < a->count; i++) {
        struct tide_reader prefix = tide_reader(tide_get_bytes(section));

        a->columns[i] = (struct tide__column){.prefix = prefix.rest, .start = end};
        a->columns[i].end = end += tide_get_u32(section);
        if (i > 0)
            a->columns[i].key = tide_get_bytes(&prefix);
        (void)tide_frame_expect(&d->reader, prefix.rest.len == (i > 0));
    }
    (void)tide_frame_expect(&d->reader, end == d->offsets[TIDE__SECTIONS]);
}

/* ---- Columns ---- */

static struct tide_slice varint_of(uint64_t value, uint8_t room[VARINT_BYTES_MAX])
{
    size_t len = 0;

    for (; value >= 0x80; value >>= 7)
        room[len++] = (uint8_t)(value | 0x80);
    room[len++] = (uint8_t)value;
    return (struct tide_slice){room, len};
}

bool tide__column_open(struct tide_traces_decoder *d, struct tide__column *column)
{
    struct tide_frame_reader *reader = &d->reader;

    if (column->is_open || column->start == column->end ||
        !tide__bytes_open(d, column->start, column->end))
        return reader->err == TIDE_OK;
    column->is_open = true;
    column->values.count = (uint32_t)tide_get_uvarint_max(&reader->section, d->table.span_count);
    if (!tide__prefix_is_of_integers(column->prefix))
        column->entries = tide_frame_get(reader, d->table.bytes);
    column->encoded = reader->section.rest;
    /* Each entry is part of a span, and its length takes less room than that part. */
    d->attributes.text_bytes += column->values.count * column->prefix.len + column->entries.len;
    return tide_frame_expect(reader, d->attributes.text_bytes <= 2 * (size_t)d->table.bytes);
}

bool tide__column_texts(struct tide_traces_decoder *d, struct tide__column *column)
{
    struct tide_frame_reader *reader = &d->reader;
    struct tide__texts *values = &column->values;
    struct tide_reader entries;
    const uint64_t *integers = NULL;
    uint8_t *to, room[VARINT_BYTES_MAX];
    size_t bytes;

    if (values->texts != NULL || !tide__column_open(d, column))
        return reader->err == TIDE_OK;
    reader->section = tide_reader(column->encoded);
    if (values->count > 0 && tide__prefix_is_of_integers(column->prefix))
        integers = tide_frame_get_integers(reader, values->count);
    column->encoded = reader->section.rest;
    entries = tide_reader(column->entries);
    bytes = values->count * column->prefix.len + entries.rest.len;
    to = tide_frame_reader_array(
        reader, bytes + (integers == NULL ? 0 : values->count * VARINT_BYTES_MAX), 1);
    values->texts = tide_frame_reader_array(reader, values->count + 1, sizeof(*values->texts));
    if (to == NULL || values->texts == NULL)
        return false;
    values->texts[0] = (struct tide_slice){NULL, 0};
    for (uint32_t i = 0; i < values->count; i++) {
        const struct tide_slice value =
            integers != NULL ? varint_of(integers[i], room) : tide_get_bytes(&entries);

        values->texts[i + 1] = (struct tide_slice){to, column->prefix.len + value.len};
        tide_copy(to, column->prefix.ptr, column->prefix.len);
        tide_copy(to + column->prefix.len, value.ptr, value.len);
        to += column->prefix.len + value.len;
    }
    return tide_frame_expect(reader, tide_get_end(&entries) == TIDE_OK);
}

/* Returns the rows whose schema has a column. */
static struct tide__rows rows_of(struct tide_traces_decoder *d, int column)
{
    const struct tide__texts schemas = d->attributes.schemas, groups = d->columns[TIDE__OPERATIONS];
    const uint32_t span_count = d->table.span_count;
    bool *has = tide_frame_reader_array(&d->reader, schemas.count + 1, sizeof(*has));
    uint32_t *rows = tide_frame_reader_array(&d->reader, span_count, sizeof(*rows));
    size_t count = 0;

    TIDE_ASSERT(d->resource_table != NULL); /* A plain chunk has the rows of its only column. */
    if (has == NULL || rows == NULL)
        return (struct tide__rows){.count = 0};
    for (uint32_t i = 1; i <= schemas.count; i++)
        has[i] = schemas.texts[i].len > 0 &&
                 memchr(schemas.texts[i].ptr, column, schemas.texts[i].len) != NULL;
    for (uint32_t row = 0; row < span_count; row++) {
        rows[count] = row;
        count += has[schemas.rows[row]];
    }
    return (struct tide__rows){rows, count, groups.rows, groups.count};
}

bool tide__column_rows(struct tide_traces_decoder *d, struct tide__column *column)
{
    struct tide__texts *values = &column->values;
    const void *mark;

    if (values->rows != NULL || !tide__column_texts(d, column) ||
        !tide__section_decode(d, TIDE__SCHEMAS))
        return d->reader.err == TIDE_OK;
    values->rows = tide_frame_reader_array(&d->reader, d->table.span_count, sizeof(*values->rows));
    if (values->rows == NULL)
        return false;
    memset(values->rows, 0, d->table.span_count * sizeof(*values->rows));
    mark = tide_arena_mark(d->reader.arena);
    d->reader.section = tide_reader(column->encoded);
    (void)tide__codes_read(&d->reader, rows_of(d, (int)(column - d->attributes.columns)),
                           values->count, values->rows);
    tide_arena_rewind(d->reader.arena, mark);
    return tide_frame_expect(&d->reader, d->reader.section.rest.len == 0);
}

/* ---- Spans ---- */

void tide_traces_decoder_set_keys(struct tide_traces_decoder *d, const struct tide_slice *keys,
                                  size_t count)
{
    d->attributes.keys = keys;
    d->attributes.key_count = count;
}

static bool is_wanted(const struct tide__attributes *a, const struct tide__projection *p,
                      struct tide_slice key)
{
    for (size_t i = 0; p == &a->named && i < a->key_count; i++)
        if (tide_slice_eq(a->keys[i], key))
            return true;
    return p == &a->all;
}

static inline struct tide_slice text_at(const struct tide__texts *values, size_t row)
{
    return values->texts[values->rows[row]];
}

static inline struct tide_slice schema_of(const struct tide_traces_decoder *d, size_t row)
{
    return d->resource_table == NULL ? (struct tide_slice){NULL, 0}
                                     : text_at(&d->attributes.schemas, row);
}

/* Counts the attributes in the schemas of all rows. The check bounds the time for reading them. */
static size_t attributes_count(struct tide_traces_decoder *d)
{
    size_t count = 0;

    for (size_t row = 0; d->reader.err == TIDE_OK && row < d->table.span_count; row++)
        count += schema_of(d, row).len;
    (void)tide_frame_expect(&d->reader, count <= d->table.bytes / 2);
    return count;
}

/* Chooses the columns of a projection. It has neither `only` nor `rows` if there are none. */
static void projection_prepare(struct tide_traces_decoder *d, struct tide__projection *p)
{
    struct tide__attributes *a = &d->attributes;
    struct tide__column *last = NULL;
    size_t count = 0;

    p->is_ready = true;
    if (!tide__section_decode(d, TIDE__ATTRIBUTES) || !tide__column_texts(d, a->columns))
        return;
    for (uint32_t i = 0; i < a->count; i++) {
        p->has_column[i] =
            i == 0 ? a->columns[0].values.count > 0 : is_wanted(a, p, a->columns[i].key);
        if (p->has_column[i]) {
            last = &a->columns[i];
            count++;
        }
    }
    if (last == NULL || (d->resource_table != NULL && !tide__section_decode(d, TIDE__SCHEMAS)) ||
        (p->has_column[0] && !tide__column_rows(d, a->columns)))
        return;
    if (count == 1 && (p == &a->all || !p->has_column[0])) {
        p->only = tide__column_rows(d, last) ? &last->values : NULL;
        return;
    }
    (void)attributes_count(d);
    p->rows = tide_frame_reader_array(&d->reader, d->table.span_count, sizeof(*p->rows));
    if (p->rows != NULL)
        memset(p->rows, 0, d->table.span_count * sizeof(*p->rows));
}

struct tide__projection *tide__projection_of(struct tide_traces_decoder *d, bool all)
{
    struct tide__projection *p = all ? &d->attributes.all : &d->attributes.named;

    if (!p->is_ready)
        projection_prepare(d, p);
    return p;
}

/* Takes the next attribute of column 0, and returns it if it is wanted. */
static struct tide_slice overflow_next(const struct tide__attributes *a,
                                       const struct tide__projection *p,
                                       struct tide_reader *overflow)
{
    const struct tide_slice before = overflow->rest;
    struct tide_attribute attribute;

    return tide_attribute_next(overflow, &attribute) && is_wanted(a, p, attribute.key)
               ? (struct tide_slice){before.ptr, before.len - overflow->rest.len}
               : (struct tide_slice){NULL, 0};
}

/* Returns the text of a row whose schema has the column. It decodes no more than that needs,
 * because a lookup reads few rows. */
static inline struct tide_slice column_text(struct tide_traces_decoder *d,
                                            struct tide__column *column, size_t row)
{
    const struct tide__texts *values = &column->values;

    if (d->reader.err != TIDE_OK || (values->texts == NULL && !tide__column_texts(d, column)) ||
        (values->rows == NULL && values->count != 1 && !tide__column_rows(d, column)))
        return (struct tide_slice){NULL, 0};
    return values->texts[values->rows == NULL ? 1 : values->rows[row]];
}

/* Returns the length of a row's attributes, and copies them unless `to` is NULL. */
static inline size_t row_copy(struct tide_traces_decoder *d, const struct tide__projection *p,
                              size_t row, uint8_t *to)
{
    const struct tide__attributes *a = &d->attributes;
    const struct tide_slice none = {NULL, 0};
    const struct tide_slice schema = schema_of(d, row);
    struct tide_reader overflow =
        tide_reader(p->has_column[0] ? text_at(&a->columns[0].values, row) : none);
    size_t len = 0;

    for (size_t i = 0; i < schema.len || overflow.rest.len > 0; i++) {
        const uint8_t column = i < schema.len ? schema.ptr[i] : 0;
        struct tide_slice text;

        if (!p->has_column[column])
            continue;
        text =
            column == 0 ? overflow_next(a, p, &overflow) : column_text(d, &a->columns[column], row);
        if (to != NULL && text.ptr != NULL)
            memcpy(to + len, text.ptr, text.len);
        len += text.len;
    }
    return len;
}

static struct tide_slice row_get(struct tide_traces_decoder *d, struct tide__projection *p,
                                 size_t row)
{
    size_t len;
    uint8_t *to;

    if (p->rows[row].ptr != NULL)
        return p->rows[row];
    len = row_copy(d, p, row, NULL);
    p->bytes += len;
    (void)tide_frame_expect(&d->reader, p->bytes <= d->table.bytes);
    to = len == 0 ? NULL : tide_frame_reader_array(&d->reader, len, 1);
    if (to != NULL)
        p->rows[row] = (struct tide_slice){to, row_copy(d, p, row, to)};
    return p->rows[row];
}

void tide__attributes_get(struct tide_traces_decoder *d, bool all, size_t first_row, size_t count,
                          struct tide_span *spans)
{
    struct tide__projection *p = tide__projection_of(d, all);

    if (d->reader.err != TIDE_OK)
        return;
    TIDE_ASSERT(first_row + count <= d->table.span_count);
    TIDE_ASSERT(p->only == NULL || p->rows == NULL);
    for (size_t i = 0; p->only != NULL && i < count; i++)
        spans[i].attributes = text_at(p->only, first_row + i);
    for (size_t i = 0; p->rows != NULL && i < count; i++)
        spans[i].attributes = row_get(d, p, first_row + i);
}

/* Joins the dictionaries of all columns, and gets what to add to the numbers of each. A column with
 * one value needs no numbers, and has those of the empty column 0. */
static void coded_texts_make(struct tide_traces_decoder *d, uint32_t *firsts, const uint32_t **rows)
{
    struct tide__attributes *a = &d->attributes;
    struct tide_slice *texts;

    for (uint32_t i = 0; i < a->count && tide__column_texts(d, &a->columns[i]); i++)
        if (a->columns[i].values.count == 1 || tide__column_rows(d, &a->columns[i]))
            a->coded.text_count += a->columns[i].values.count + 1;
    a->coded.texts = texts =
        tide_frame_reader_array(&d->reader, a->coded.text_count, sizeof(*texts));
    for (uint32_t i = 0; i < TIDE__COLUMNS_MAX; i++) /* A schema may name any column. */
        rows[i] = a->columns[0].values.rows;
    for (uint32_t i = 0, first = 0; texts != NULL && i < a->count; i++) {
        const struct tide__texts *values = &a->columns[i].values;

        TIDE_ASSERT(first + values->count < a->coded.text_count);
        memcpy(texts + first, values->texts, (values->count + 1) * sizeof(*texts));
        firsts[i] = first + (values->count == 1);
        if (values->count > 1)
            rows[i] = values->rows;
        first += values->count + 1;
    }
}

static void coded_make(struct tide_traces_decoder *d)
{
    struct tide__attributes *a = &d->attributes;
    uint32_t firsts[TIDE__COLUMNS_MAX] = {0}, *numbers, *starts, count = 0;
    const uint32_t *rows[TIDE__COLUMNS_MAX];

    coded_texts_make(d, firsts, rows);
    a->coded.numbers = numbers =
        tide_frame_reader_array(&d->reader, attributes_count(d), sizeof(*numbers));
    a->coded.starts = starts =
        tide_frame_reader_array(&d->reader, d->table.span_count + 1, sizeof(*starts));
    if (numbers == NULL || starts == NULL)
        return;
    starts[0] = 0;
    for (size_t row = 0; row < d->table.span_count; starts[++row] = count) {
        const struct tide_slice schema = schema_of(d, row);

        for (size_t i = 0; i < schema.len; i++)
            numbers[count++] = firsts[schema.ptr[i]] + rows[schema.ptr[i]][row];
    }
}

const struct tide_coded_attributes *tide__attributes_coded(struct tide_traces_decoder *d)
{
    struct tide__attributes *a = &d->attributes;

    if (!tide__section_decode(d, TIDE__ATTRIBUTES) || !tide__column_texts(d, a->columns) ||
        a->columns[0].values.count > 0)
        return NULL;
    if (a->coded.texts == NULL)
        coded_make(d);
    return d->reader.err == TIDE_OK ? &a->coded : NULL;
}
