#include "column_private.h"

/* ---- Writing ---- */

static void write_rows(struct tide__logs_writer *writer, const struct tide__logs_values *values)
{
    uint64_t *gaps = tide__logs_writer_array(writer, values->count, sizeof(*gaps));

    if (gaps == NULL)
        return;
    for (size_t i = 0; i < values->count; i++)
        gaps[i] = i == 0 ? values->rows[0] : values->rows[i] - values->rows[i - 1] - 1;
    tide__logs_put_integers(writer, gaps, values->count);
}

static void write_plain(struct tide__logs_writer *writer, const struct tide__logs_values *values,
                        struct tide__logs_column *out)
{
    uint64_t *lengths = tide__logs_writer_array(writer, values->count, sizeof(*lengths));
    uint8_t *text = tide__logs_writer_array(writer, out->bytes + values->count, 1);
    size_t start = writer->out.len, len = 0;

    if (lengths == NULL || text == NULL)
        return;
    for (size_t i = 0; i < values->count; i++) {
        lengths[i] = values->texts[i].len;
        memcpy(text + len, values->texts[i].ptr, values->texts[i].len);
        len += values->texts[i].len;
        text[len++] = '\n';
    }
    tide__logs_put_integers(writer, lengths, values->count);
    out->sections[TIDE__LOGS_LENGTHS] = tide__logs_section_end(writer, start);
    start = writer->out.len;
    tide__logs_put_frame(writer, (struct tide_slice){text, len});
    out->sections[TIDE__LOGS_TEXT] = tide__logs_section_end(writer, start);
}

void tide__logs_column_write(struct tide__logs_writer *writer,
                             const struct tide__logs_values *values, struct tide__logs_column *out)
{
    const size_t start = writer->out.len;

    *out = (struct tide__logs_column){.name = out->name, .count = (uint32_t)values->count};
    for (size_t i = 0; i < values->count; i++)
        out->bytes += (uint32_t)values->texts[i].len;
    if (values->rows != NULL)
        write_rows(writer, values);
    out->sections[TIDE__LOGS_ROWS] = tide__logs_section_end(writer, start);
    write_plain(writer, values, out);
}

/* ---- Reading ---- */

static bool read_rows(struct tide__logs_input *input, struct tide__logs_decoded *decoded)
{
    struct tide__logs_reader *reader = &input->reader;
    const size_t count = decoded->column->count, entries = input->directory.lines.count;
    const uint64_t *gaps;
    uint32_t *rows;
    size_t row = 0;

    if (!tide__logs_section_open(input, &decoded->column->sections[TIDE__LOGS_ROWS]))
        return false;
    if (count == entries)
        return tide__logs_section_close(input);
    gaps = tide__logs_get_integers(reader, count);
    rows = tide__logs_reader_array(reader, count, sizeof(*rows));
    if (gaps == NULL || rows == NULL)
        return false;
    for (size_t i = 0; i < count; i++, row++) {
        if (gaps[i] >= entries - row)
            return tide__logs_expect(reader, false);
        row += gaps[i];
        rows[i] = (uint32_t)row;
    }
    decoded->rows = rows;
    return tide__logs_section_close(input);
}

bool tide__logs_column_read_lengths(struct tide__logs_input *input,
                                    struct tide__logs_decoded *decoded)
{
    struct tide__logs_reader *reader = &input->reader;
    const struct tide__logs_column *column = decoded->column;
    const uint64_t *lengths;
    uint32_t *offsets;
    uint64_t at = 0;

    if (decoded->offsets != NULL)
        return true;
    if (!tide__logs_expect(reader, !column->has_templates) || !read_rows(input, decoded) ||
        !tide__logs_section_open(input, &column->sections[TIDE__LOGS_LENGTHS]))
        return false;
    lengths = tide__logs_get_integers(reader, column->count);
    offsets = tide__logs_reader_array(reader, column->count + 1, sizeof(*offsets));
    if (lengths == NULL || offsets == NULL)
        return false;
    offsets[0] = 0;
    for (size_t i = 0; i < column->count; i++) {
        if (lengths[i] > TIDE_LOGS_ENTRY_BYTES_MAX)
            return tide__logs_expect(reader, false);
        at += lengths[i] + 1;
        offsets[i + 1] = (uint32_t)at;
    }
    decoded->offsets = offsets;
    return tide__logs_expect(reader, at == column->bytes + column->count) &&
           tide__logs_section_close(input);
}

static const uint8_t *read_plain(struct tide__logs_input *input,
                                 const struct tide__logs_decoded *decoded)
{
    const struct tide__logs_column *column = decoded->column;
    const size_t len = decoded->offsets[column->count];
    struct tide_slice text;
    bool has_newlines = true;

    if (!tide__logs_section_open(input, &column->sections[TIDE__LOGS_TEXT]))
        return NULL;
    text = tide__logs_get_frame(&input->reader, len);
    if (!tide__logs_expect(&input->reader,
                           text.len == len && column->sections[TIDE__LOGS_IDS].len == 0))
        return NULL;
    for (size_t i = 1; i <= column->count; i++)
        has_newlines &= text.ptr[decoded->offsets[i] - 1] == '\n';
    return tide__logs_expect(&input->reader, has_newlines) && tide__logs_section_close(input)
               ? text.ptr
               : NULL;
}

bool tide__logs_column_read(struct tide__logs_input *input, struct tide__logs_decoded *decoded)
{
    if (decoded->text == NULL && tide__logs_column_read_lengths(input, decoded))
        decoded->text = read_plain(input, decoded);
    return decoded->text != NULL;
}
