/* Writes the columns of fields (fields_private.h).
 *
 * One pass over the lines gives each field a dictionary of its values, and a code for each line. A
 * field loses its column as soon as it has too many values or a long one, or occurs twice in a
 * line. Its name stays in the directory, so that a reader can tell a field without a column from
 * one that no line has. The columns are then written, those with the fewest values first. One that
 * would exceed the space for all of them is taken back. */
#include "fields_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/labels/symbols.h"

/* A column pays only if its values repeat. */
#define LINES_PER_VALUE_MIN 3u
/* Bounds the memory for many short lines with many names. */
#define CODES_MAX ((size_t)2 << 20)
/* The columns take at most this part of the other sections, or of the lines if that is more. */
#define STORED_PART 4u
#define LINES_PART 128u

struct field {
    struct tide_slice name;
    struct tide_symbols values;
    uint16_t *codes;        /* By line. NULL if the field gets no column. */
    struct tide_slice last; /* The latest value, and its code. */
    uint16_t last_code;
    struct field *successor; /* The field that followed it last time. */
};

struct splitter {
    struct tide_frame_writer *writer;
    size_t line, line_count;
    struct tide_symbols names; /* A field has the number of its name. */
    struct field *fields, *previous;
    bool has_all_names;
};

static void column_drop(struct field *field)
{
    tide_symbols_deinit(&field->values);
    field->values = (struct tide_symbols){.count = 0};
    tide_mem_free(field->codes);
    field->codes = NULL;
}

/* Returns NULL if there are too many fields, or if the writer has failed. */
static struct field *field_of(struct splitter *s, struct tide_slice name)
{
    struct field *field;
    uint32_t number;

    if (tide_symbols_find(&s->names, name, &number))
        return &s->fields[number];
    if (s->names.count == TIDE__LOGS_FIELDS_MAX) {
        s->has_all_names = false;
        return NULL;
    }
    name = tide_arena_copy(s->writer->arena, name);
    if (name.ptr == NULL || tide_symbols_add(&s->names, name, &number) != TIDE_OK) {
        s->writer->out.failed = true;
        return NULL;
    }
    TIDE_ASSERT(number + 1 == s->names.count);
    field = &s->fields[number];
    *field = (struct field){.name = name};
    if (s->names.count * s->line_count <= CODES_MAX) {
        field->codes = tide_mem_array(s->line_count, sizeof(*field->codes));
        s->writer->out.failed |= field->codes == NULL;
    }
    return field;
}

static void add_field(void *context, struct tide_slice name, struct tide_slice value)
{
    struct splitter *s = context;
    struct field *field = s->previous == NULL ? NULL : s->previous->successor;
    uint32_t number = 0;

    if (field == NULL || !tide_slice_eq(field->name, name))
        field = field_of(s, name);
    if (s->previous != NULL)
        s->previous->successor = field;
    s->previous = field;
    if (field == NULL || field->codes == NULL)
        return;
    if (field->codes[s->line] != 0 || value.len > TIDE__LOGS_FIELD_VALUE_BYTES_MAX) {
        column_drop(field);
        return;
    }
    if (field->last_code == 0 || !tide_slice_eq(field->last, value)) {
        s->writer->out.failed |= tide_symbols_add(&field->values, value, &number) != TIDE_OK;
        field->last = value;
        field->last_code = (uint16_t)(number + 1);
    }
    field->codes[s->line] = field->last_code;
    if (field->values.count > TIDE__LOGS_FIELD_VALUES_MAX ||
        field->values.count > s->line_count / LINES_PER_VALUE_MIN)
        column_drop(field);
}

static int fewest_values_first(const void *a, const void *b)
{
    const struct field *x = a, *y = b;

    if (x->values.count != y->values.count)
        return x->values.count < y->values.count ? -1 : 1;
    return tide_slice_cmp(x->name, y->name);
}

static void column_write(struct splitter *s, const struct field *field)
{
    const void *mark = tide_arena_mark(s->writer->arena);
    struct tide_buf values = {0};
    uint8_t *plane = tide_frame_writer_array(s->writer, s->line_count, 1);

    TIDE_ASSERT(field->values.count <= TIDE__LOGS_FIELD_VALUES_MAX); /* Readers check this. */
    tide_buf_uvarint(&s->writer->out, field->values.count);
    for (size_t i = 0; i < field->values.count; i++)
        tide_buf_bytes(&values, tide_symbols_text(&field->values, i));
    s->writer->out.failed |= values.failed;
    tide_frame_put(s->writer, tide_buf_view(&values));
    for (size_t i = 0; i < s->line_count; i++)
        TIDE_ASSERT_SLOW(field->codes[i] <= field->values.count || s->writer->out.failed);
    /* The low bytes of all codes are one frame, and the high bytes another if there are any. */
    s->writer->long_matches_only = true;
    for (unsigned shift = 0; plane != NULL && field->values.count >> shift > 0; shift += 8) {
        for (size_t i = 0; i < s->line_count; i++)
            plane[i] = (uint8_t)(field->codes[i] >> shift);
        tide_frame_put(s->writer, (struct tide_slice){plane, s->line_count});
    }
    s->writer->long_matches_only = false;
    tide_buf_deinit(&values);
    tide_arena_rewind(s->writer->arena, mark);
}

void tide__logs_fields_write(struct tide_frame_writer *writer,
                             const struct tide__logs_values *lines,
                             struct tide__logs_directory *directory)
{
    const size_t start = writer->out.len, by_lines = directory->lines.bytes / LINES_PART;
    const size_t end_max =
        start + (start / STORED_PART > by_lines ? start / STORED_PART : by_lines);
    struct splitter s = {.writer = writer, .line_count = lines->count, .has_all_names = true};
    uint8_t *syntaxes;

    if (lines->count < tide_knobs.log_field_lines_min)
        return;
    syntaxes = tide_frame_writer_array(writer, lines->count, 1);
    s.fields = tide_frame_writer_array(writer, TIDE__LOGS_FIELDS_MAX, sizeof(*s.fields));
    directory->fields =
        tide_frame_writer_array(writer, TIDE__LOGS_FIELDS_MAX, sizeof(*directory->fields));
    if (syntaxes == NULL || s.fields == NULL || directory->fields == NULL)
        return;
    for (; s.line < lines->count; s.line++)
        syntaxes[s.line] = (uint8_t)tide__logs_fields_scan(lines->texts[s.line], add_field, &s);
    tide_frame_put(writer, (struct tide_slice){syntaxes, lines->count});
    directory->syntaxes = tide__logs_section_end(writer, start);
    directory->has_all_fields = s.has_all_names;
    TIDE_ASSERT(s.names.count <= TIDE__LOGS_FIELDS_MAX);
    directory->field_count = s.names.count;
    tide_sort(s.fields, s.names.count, sizeof(*s.fields), fewest_values_first);
    for (size_t i = 0; i < s.names.count; i++) {
        const size_t before = writer->out.len;

        if (s.fields[i].codes != NULL)
            column_write(&s, &s.fields[i]);
        if (writer->out.len > end_max)
            writer->out.len = before;
        directory->fields[i] =
            (struct tide__logs_field){s.fields[i].name, tide__logs_section_end(writer, before)};
        column_drop(&s.fields[i]);
    }
    tide_symbols_deinit(&s.names);
}
