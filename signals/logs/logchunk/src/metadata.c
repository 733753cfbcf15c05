#include "metadata_private.h"

#include "tide/base/binary.h"
#include "tide/labels/symbols.h"

/* Longer names stay in the packed column, because the directory is not compressed. */
#define NAME_BYTES_MAX 127u
/* A length up to TIDE_LOGS_CHUNK_BYTES_MAX takes at most so much as a uvarint. */
#define LENGTH_BYTES_MAX 4u
/* While columns are written, this is the number of the packed one. */
#define PACKED TIDE__LOGS_NAMED_COLUMNS_MAX

static size_t packed_bytes(struct tide_slice text)
{
    return tide_uvarint_bytes(text.len) + text.len;
}

/* Works like tide_buf_bytes(), and returns the end. */
static uint8_t *pack_text(uint8_t *to, struct tide_slice text)
{
    to = tide_store_uvarint(to, text.len);
    tide_copy(to, text.ptr, text.len);
    return to + text.len;
}

static uint8_t *pack_pair(uint8_t *to, struct tide_label pair)
{
    return pack_text(pack_text(to, pair.name), pair.value);
}

bool tide__logs_metadata_is_valid(struct tide_slice packed)
{
    struct tide_reader reader = tide_reader(packed);
    struct tide_slice previous = {NULL, 0};
    struct tide_label pair;
    size_t bytes = 0;

    while (tide_logs_metadata_next(&reader, &pair)) {
        if (tide_slice_cmp(previous, pair.name) >= 0)
            return false;
        previous = pair.name;
        bytes += packed_bytes(pair.name) + packed_bytes(pair.value);
    }
    return bytes == packed.len;
}

/* ---- Writing ---- */

struct split {
    struct tide_symbols names; /* A column has the number of its name. */
    struct tide_buf numbers;   /* The column of each pair, as a byte. */
    size_t counts[TIDE__LOGS_COLUMNS_MAX];
    size_t packed_bytes;
    struct tide_slice column_names[TIDE__LOGS_COLUMNS_MAX];
    struct tide__logs_values columns[TIDE__LOGS_COLUMNS_MAX];
};

/* Returns the column of a name. The names that come first get their own. */
static uint32_t assign_column(struct split *split, struct tide_slice name)
{
    uint32_t number = PACKED;

    if (name.len > NAME_BYTES_MAX || tide_symbols_find(&split->names, name, &number) ||
        split->names.count == TIDE__LOGS_NAMED_COLUMNS_MAX)
        return number;
    if (tide_symbols_add(&split->names, name, &number) != TIDE_OK) {
        split->numbers.failed = true;
        return PACKED;
    }
    split->column_names[number] = name;
    return number;
}

static void count_pairs(struct split *split, const struct tide__logs_values *packed)
{
    for (size_t row = 0; row < packed->count; row++) {
        struct tide_reader reader = tide_reader(packed->texts[row]);
        const size_t bytes_before = split->packed_bytes;
        struct tide_label pair;

        while (tide_logs_metadata_next(&reader, &pair)) {
            const uint32_t number = assign_column(split, pair.name);

            tide_buf_byte(&split->numbers, (uint8_t)number);
            if (number == PACKED)
                split->packed_bytes += packed_bytes(pair.name) + packed_bytes(pair.value);
            else
                split->counts[number]++;
        }
        split->counts[PACKED] += split->packed_bytes > bytes_before;
    }
}

static void column_init(struct tide_frame_writer *writer, size_t capacity,
                        const struct tide__logs_values *packed, struct tide__logs_values *out)
{
    *out = (struct tide__logs_values){
        .texts = tide_frame_writer_array(writer, capacity, sizeof(*out->texts)),
        .times_ns = packed->times_ns};
    if (capacity < packed->count)
        out->rows = tide_frame_writer_array(writer, capacity, sizeof(*out->rows));
}

static void column_add(struct tide__logs_values *column, size_t row, struct tide_slice text)
{
    if (column->rows != NULL)
        column->rows[column->count] = (uint32_t)row;
    column->texts[column->count++] = text;
}

static void split_by_name(struct tide_frame_writer *writer, const struct tide__logs_values *packed,
                          struct split *split)
{
    const uint8_t *number;
    uint8_t *to;

    count_pairs(split, packed);
    writer->out.failed |= split->numbers.failed;
    for (size_t i = 0; i < TIDE__LOGS_COLUMNS_MAX; i++)
        if (split->counts[i] > 0)
            column_init(writer, split->counts[i], packed, &split->columns[i]);
    to = tide_frame_writer_array(writer, split->packed_bytes, 1);
    number = split->numbers.ptr;
    for (size_t row = 0; row < packed->count && to != NULL; row++) {
        struct tide_reader reader = tide_reader(packed->texts[row]);
        const uint8_t *start = to;
        struct tide_label pair;

        for (; tide_logs_metadata_next(&reader, &pair); number++) {
            if (*number == PACKED)
                to = pack_pair(to, pair);
            else
                column_add(&split->columns[*number], row, pair.value);
        }
        if (to > start)
            column_add(&split->columns[PACKED], row,
                       (struct tide_slice){start, (size_t)(to - start)});
    }
}

static void write_column(struct tide_frame_writer *writer, struct tide_slice name,
                         const struct tide__logs_values *values,
                         struct tide__logs_directory *directory)
{
    struct tide__logs_column *column = &directory->metadata[directory->metadata_count++];

    column->name = name;
    tide__logs_column_write(writer, values, column);
}

static void write_by_name(struct tide_frame_writer *writer, const struct tide__logs_values *packed,
                          struct tide__logs_directory *directory)
{
    struct split split = {.packed_bytes = 0};

    split_by_name(writer, packed, &split);
    /* A selection sort by name, since there are few columns. */
    while (!writer->out.failed) {
        size_t next = SIZE_MAX;

        for (size_t i = 0; i < TIDE__LOGS_COLUMNS_MAX; i++)
            if (split.counts[i] > 0 &&
                (next == SIZE_MAX ||
                 tide_slice_cmp(split.column_names[i], split.column_names[next]) < 0))
                next = i;
        if (next == SIZE_MAX)
            break;
        split.counts[next] = 0;
        write_column(writer, split.column_names[next], &split.columns[next], directory);
    }
    tide_symbols_deinit(&split.names);
    tide_buf_deinit(&split.numbers);
}

void tide__logs_metadata_write(struct tide_frame_writer *writer,
                               const struct tide__logs_values *packed,
                               struct tide__logs_directory *directory)
{
    const bool is_dense = writer->compression == TIDE_FRAME_DENSE;
    struct tide__logs_values column;
    size_t count = 0;

    for (size_t row = 0; row < packed->count; row++)
        count += packed->texts[row].len > 0;
    if (count == 0)
        return;
    directory->metadata = tide_frame_writer_array(writer, is_dense ? TIDE__LOGS_COLUMNS_MAX : 1,
                                                  sizeof(*directory->metadata));
    if (is_dense) {
        write_by_name(writer, packed, directory);
        return;
    }
    column_init(writer, count, packed, &column);
    if (writer->out.failed)
        return;
    for (size_t row = 0; row < packed->count; row++)
        if (packed->texts[row].len > 0)
            column_add(&column, row, packed->texts[row]);
    write_column(writer, TIDE_SLICE(""), &column, directory);
}

/* ---- Reading ---- */

size_t tide__logs_metadata_find(const struct tide__logs_directory *directory,
                                struct tide_slice name)
{
    for (size_t i = 0; i < directory->metadata_count; i++)
        if (tide_slice_eq(directory->metadata[i].name, name))
            return i;
    return directory->metadata_count > 0 && directory->metadata[0].name.len == 0 ? 0 : SIZE_MAX;
}

/* Gets the value of an entry, if it has one. *next is the first value that was not taken yet. */
static bool take_value(const struct tide__logs_decoded *decoded, size_t row, uint32_t *next,
                       struct tide_slice *out)
{
    if (*next == decoded->column->count || tide__logs_row(decoded->rows, *next) != row)
        return false;
    *out = tide__logs_value(decoded, (*next)++);
    return true;
}

/* Moves the pairs of `rest` that sort before a name to `to`, and returns its end. `rest` fails if
 * it has that name too. */
static uint8_t *move_pairs_before(struct tide_reader *rest, struct tide_slice name, uint8_t *to)
{
    struct tide_reader ahead = *rest;
    struct tide_label pair;

    while (tide_logs_metadata_next(&ahead, &pair)) {
        const int order = tide_slice_cmp(pair.name, name);

        if (order == 0)
            tide_get_fail(rest);
        if (order >= 0)
            break;
        to = pack_pair(to, pair);
        *rest = ahead;
    }
    return to;
}

bool tide__logs_metadata_pack(struct tide__logs_input *input,
                              struct tide__logs_decoded *const *columns, size_t column_count,
                              struct tide__logs_packed *out)
{
    struct tide_frame_reader *reader = &input->reader;
    const size_t entries = input->directory.lines.count;
    const size_t first_named = columns[0]->column->name.len == 0;
    uint32_t next[TIDE__LOGS_COLUMNS_MAX] = {0}, *offsets;
    uint8_t *bytes, *to;
    size_t capacity = 0;

    for (size_t i = 0; i < column_count; i++) {
        const struct tide__logs_column *column = columns[i]->column;

        capacity += column->bytes + column->count * (packed_bytes(column->name) + LENGTH_BYTES_MAX);
    }
    bytes = to = tide_frame_reader_array(reader, capacity, 1);
    offsets = tide_frame_reader_array(reader, entries + 1, sizeof(*offsets));
    if (bytes == NULL || offsets == NULL)
        return false;
    offsets[0] = 0;
    for (size_t row = 0; row < entries; row++) {
        struct tide_reader rest = tide_reader((struct tide_slice){NULL, 0});

        if (first_named > 0 && take_value(columns[0], row, &next[0], &rest.rest) &&
            !tide__logs_metadata_is_valid(rest.rest))
            return tide_frame_expect(reader, false);
        for (size_t i = first_named; i < column_count; i++) {
            struct tide_label pair = {.name = columns[i]->column->name};

            if (take_value(columns[i], row, &next[i], &pair.value))
                to = pack_pair(move_pairs_before(&rest, pair.name, to), pair);
        }
        if (rest.failed)
            return tide_frame_expect(reader, false);
        tide_copy(to, rest.rest.ptr, rest.rest.len);
        to += rest.rest.len;
        offsets[row + 1] = (uint32_t)(to - bytes);
    }
    *out = (struct tide__logs_packed){bytes, offsets};
    return true;
}
