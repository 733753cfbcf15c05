/* Divides the attributes of spans into a column for each key and type.
 *
 * A column has a dictionary of its values, and the number of a value for each row that has the
 * attribute (codes.c). The schema of a row has a byte for each of its attributes, in their order,
 * which names the column:
 *
 *   row   attributes               schema   column 1: method   column 2: status
 *   0     method=GET status=200    1 2      GET                200
 *   1     status=500               2                           500
 *   2     status=200 method=PUT    2 1      PUT                200
 *
 * So the schemas tell a reader which rows a column has, and how to get back the exact bytes of a
 * span. They take little space, because the spans of an operation mostly have the same one.
 *
 * Column 0 is the overflow. Its value for a row is all attributes that fit no other column: those
 * with a key that the row has already used, and those for which no column is left. */
#include "chunk_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/blockfile/dictionary.h"

struct column {
    /* Its key is the prefix: the packed key and type, borrowed from a span. */
    struct tide_map_node node;
    struct column *successor; /* The column of the attribute that came after it last time. */
    struct tide_slice last;   /* The last value. */
    uint32_t *rows, *numbers;
    size_t count, row_capacity, number_capacity;
    struct tide_buf entries; /* Its distinct values, each after its length. */
    uint32_t entry_count;
    size_t length_offset; /* Where its length is in the chunk. */
};

struct tide__attributes_writer {
    struct tide_frame_writer *frames;
    struct column columns[TIDE__COLUMNS_MAX];
    struct tide_map by_prefix;     /* All columns but the first. */
    struct tide_dictionary values; /* Pairs of a column and a value. */
    uint32_t *numbers;             /* That of each of these in its column. */
    size_t number_capacity;
    struct tide_buf schema, overflow;
    uint32_t row;
};

struct tide__attributes_writer *tide__attributes_writer_new(struct tide_frame_writer *frames)
{
    struct tide__attributes_writer *w = tide_mem_new(sizeof(*w));

    if (w != NULL) {
        w->frames = frames;
        w->values.seed = tide_hash_keyed(TIDE_SLICE("values"));
    }
    return w;
}

void tide__attributes_writer_free(struct tide__attributes_writer *w)
{
    if (w == NULL)
        return;
    for (size_t i = 0; i <= w->by_prefix.count; i++) {
        tide_mem_free(w->columns[i].rows);
        tide_mem_free(w->columns[i].numbers);
        tide_buf_deinit(&w->columns[i].entries);
    }
    tide_map_clear(&w->by_prefix, NULL);
    tide_dictionary_deinit(&w->values);
    tide_mem_free(w->numbers);
    tide_buf_deinit(&w->schema);
    tide_buf_deinit(&w->overflow);
    tide_mem_free(w);
}

/* ---- Adding ---- */

/* Makes room for an item after `count`. Returns false if there is no memory. */
static inline bool has_room(uint32_t **array, size_t *capacity, size_t count)
{
    return count < *capacity ||
           tide_mem_grow((void **)array, capacity, count + 1, sizeof(**array)) == TIDE_OK;
}

/* Returns the number of a value in its column, or 0 if there is no memory. */
static uint32_t number_of(struct tide__attributes_writer *w, struct column *column,
                          struct tide_slice value)
{
    const uint8_t index = (uint8_t)(column - w->columns);
    const size_t count = w->values.count;
    uint32_t id;

    if (column->count > 0 && tide_slice_eq(value, column->last))
        return column->numbers[column->count - 1];
    if (!has_room(&w->numbers, &w->number_capacity, count) ||
        tide_dictionary_add(&w->values, &(struct tide_label){{&index, 1}, value}, &id) != TIDE_OK)
        return 0;
    TIDE_ASSERT_SLOW(id <= count);
    if (id == count) {
        w->numbers[id] = ++column->entry_count;
        tide_buf_bytes(&column->entries, value);
    }
    column->last = w->values.entries[id].pair.value;
    return column->entries.failed ? 0 : w->numbers[id];
}

static void value_add(struct tide__attributes_writer *w, struct column *column,
                      struct tide_slice value)
{
    const uint32_t number = number_of(w, column, value);

    if (number == 0 || !has_room(&column->rows, &column->row_capacity, column->count) ||
        !has_room(&column->numbers, &column->number_capacity, column->count)) {
        w->frames->out.failed = true;
        return;
    }
    TIDE_ASSERT_SLOW(column->count == 0 || column->rows[column->count - 1] < w->row);
    column->rows[column->count] = w->row;
    column->numbers[column->count++] = number;
}

/* Returns the column with a prefix, or the first one if there is no room for it. */
static struct column *column_of(struct tide__attributes_writer *w, struct column *before,
                                struct tide_slice prefix)
{
    struct column *column = before->successor;

    if (column == NULL || !tide_slice_eq(column->node.key, prefix))
        column = before->successor = tide_map_get(&w->by_prefix, prefix);
    if (column != NULL)
        return column;
    if (w->by_prefix.count + 1 == TIDE__COLUMNS_MAX)
        return w->columns;
    column = &w->columns[w->by_prefix.count + 1];
    if (tide_map_insert(&w->by_prefix, &column->node, prefix) == TIDE_OK)
        return column;
    w->frames->out.failed = true;
    return w->columns;
}

struct tide_slice tide__attributes_add(struct tide__attributes_writer *w,
                                       struct tide_slice attributes)
{
    struct tide_reader r = tide_reader(attributes);
    struct column *column = w->columns;
    struct tide_attribute a;

    tide_buf_reset(&w->schema);
    tide_buf_reset(&w->overflow);
    for (const uint8_t *start = r.rest.ptr; tide_attribute_next(&r, &a); start = r.rest.ptr) {
        const uint8_t *after_type = a.key.ptr + a.key.len + 1;
        const struct tide_slice value = {after_type, (size_t)(r.rest.ptr - after_type)};
        /* Spans are identified by their bytes, which a column of integers would shorten. */
        const bool is_padded =
            a.value.type == TIDE_ATTRIBUTE_INT && value.len > 1 && value.ptr[value.len - 1] == 0;

        column = column_of(w, column, (struct tide_slice){start, (size_t)(after_type - start)});
        if (is_padded || (column->count > 0 && column->rows[column->count - 1] == w->row))
            column = w->columns;
        if (column == w->columns)
            tide_buf_add(&w->overflow, start, (size_t)(r.rest.ptr - start));
        else
            value_add(w, column, value);
        tide_buf_byte(&w->schema, (uint8_t)(column - w->columns));
    }
    if (w->overflow.len > 0)
        value_add(w, w->columns, tide_buf_view(&w->overflow));
    w->frames->out.failed |= w->schema.failed || w->overflow.failed;
    w->row++;
    return tide_buf_view(&w->schema);
}

/* ---- Writing ---- */

static void integers_write(struct tide_frame_writer *frames, const struct column *column)
{
    uint64_t *integers = tide_frame_writer_array(frames, column->entry_count, sizeof(*integers));
    struct tide_reader entries = tide_reader(tide_buf_view(&column->entries));

    if (integers == NULL)
        return;
    for (uint32_t i = 0; i < column->entry_count; i++) {
        (void)tide_get_byte(&entries);
        integers[i] = tide_get_uvarint(&entries);
    }
    TIDE_ASSERT(!entries.failed);
    TIDE_ASSERT(entries.rest.len == 0);
    tide_frame_put_integers(frames, integers, column->entry_count);
}

static void column_write(struct tide_frame_writer *frames, const struct column *column,
                         struct tide__rows rows)
{
    const void *mark = tide_arena_mark(frames->arena);
    const struct tide_slice prefix = column->node.key;
    const size_t start = frames->out.len;
    uint32_t len;

    TIDE_ASSERT(column->count <= rows.count);
    rows.rows = column->rows;
    rows.count = column->count;
    tide_buf_uvarint(&frames->out, column->entry_count);
    if (tide__prefix_is_of_integers(prefix))
        integers_write(frames, column);
    else
        tide_frame_put(frames, tide_buf_view(&column->entries));
    tide__codes_write(frames, rows, column->numbers, column->entry_count);
    len = (uint32_t)(frames->out.len - start);
    if (!frames->out.failed) {
        /* tide__attributes_list() has left room for the length. */
        TIDE_ASSERT(column->length_offset > 0);
        TIDE_ASSERT(column->length_offset + sizeof(len) <= start);
        memcpy(frames->out.ptr + column->length_offset, &len, sizeof(len));
    }
    tide_arena_rewind(frames->arena, mark);
}

void tide__attributes_list(struct tide__attributes_writer *w)
{
    struct tide_buf *out = &w->frames->out;

    TIDE_ASSERT(w->by_prefix.count < TIDE__COLUMNS_MAX); /* A schema names a column in a byte. */
    tide_buf_uvarint(out, w->by_prefix.count);
    for (size_t i = 0; i <= w->by_prefix.count; i++) {
        tide_buf_bytes(out, w->columns[i].node.key);
        w->columns[i].length_offset = out->len;
        tide_buf_u32(out, 0);
    }
}

void tide__attributes_write(struct tide__attributes_writer *w, struct tide__rows all)
{
    for (size_t i = 0; i <= w->by_prefix.count; i++)
        if (w->columns[i].count > 0)
            column_write(w->frames, &w->columns[i], all);
}
