#include "column_private.h"

#include "prefilter_private.h"
#include "template_private.h"
#include "times_private.h"

#include "tide/base/arena.h"
#include "tide/base/knobs.h"

/* A template's number takes at most so much as a uvarint. */
#define NUMBER_BYTES_MAX 3u

/* ---- Writing ---- */

static void write_rows(struct tide_frame_writer *writer, const struct tide__logs_values *values)
{
    uint64_t *gaps = tide_frame_writer_array(writer, values->count, sizeof(*gaps));

    if (gaps == NULL)
        return;
    for (size_t i = 0; i < values->count; i++)
        gaps[i] = i == 0 ? values->rows[0] : values->rows[i] - values->rows[i - 1] - 1;
    tide_frame_put_integers(writer, gaps, values->count);
}

/* Ends a section, which begins where the one before it ends. */
static void end_section(const struct tide_frame_writer *writer, struct tide__logs_column *column,
                        enum tide__logs_part part)
{
    const struct tide__logs_section *before = &column->sections[part - 1];

    column->sections[part] = tide__logs_section_end(writer, before->offset + before->len);
}

static void write_plain(struct tide_frame_writer *writer, const struct tide__logs_values *values,
                        struct tide__logs_column *out)
{
    uint64_t *lengths = tide_frame_writer_array(writer, values->count, sizeof(*lengths));
    uint8_t *text = tide_frame_writer_array(writer, out->bytes + values->count, 1);
    size_t len = 0;

    if (lengths == NULL || text == NULL)
        return;
    for (size_t i = 0; i < values->count; i++) {
        lengths[i] = values->texts[i].len;
        memcpy(text + len, values->texts[i].ptr, values->texts[i].len);
        len += values->texts[i].len;
        text[len++] = '\n';
    }
    tide_frame_put_integers(writer, lengths, values->count);
    end_section(writer, out, TIDE__LOGS_LENGTHS);
    end_section(writer, out, TIDE__LOGS_IDS);
    tide_frame_put(writer, (struct tide_slice){text, len});
    end_section(writer, out, TIDE__LOGS_TEXT);
}

static void write_templates(struct tide_frame_writer *writer,
                            const struct tide__logs_templates *templates,
                            struct tide__logs_column *out)
{
    out->id_part_digits = tide__logs_id_part_digits(templates->text);
    tide_buf_uvarint(&writer->out, templates->count);
    tide_frame_put_integers(writer, templates->lengths, templates->count);
    /* As bytes, so that zstd finds the sequences in which a program writes its messages. */
    tide_frame_put(writer, tide_buf_view(&templates->numbers));
    end_section(writer, out, TIDE__LOGS_LENGTHS);
    tide_frame_put(writer, tide_buf_view(&templates->variables.ids));
    end_section(writer, out, TIDE__LOGS_IDS);
    tide_frame_put(writer, templates->text);
    end_section(writer, out, TIDE__LOGS_TEXT);
    tide__logs_variables_write(writer, &templates->variables);
    end_section(writer, out, TIDE__LOGS_VARIABLES);
}

void tide__logs_column_write(struct tide_frame_writer *writer,
                             const struct tide__logs_values *values, struct tide__logs_column *out)
{
    const size_t start = writer->out.len;
    const void *mark = tide_arena_mark(writer->arena);
    struct tide__logs_templates templates = {.count = 0};

    *out = (struct tide__logs_column){.name = out->name, .count = (uint32_t)values->count};
    for (size_t i = 0; i < values->count; i++)
        out->bytes += (uint32_t)values->texts[i].len;
    if (values->rows != NULL)
        write_rows(writer, values);
    out->sections[TIDE__LOGS_ROWS] = tide__logs_section_end(writer, start);
    out->has_templates = writer->compression == TIDE_FRAME_DENSE &&
                         values->count >= tide_knobs.log_template_values_min &&
                         tide__logs_templates_extract(writer, values, out->bytes, &templates);
    if (out->has_templates)
        write_templates(writer, &templates, out);
    else
        write_plain(writer, values, out);
    tide__logs_templates_deinit(&templates);
    tide_arena_rewind(writer->arena, mark);
}

/* ---- Reading ---- */

static bool read_rows(struct tide__logs_input *input, struct tide__logs_decoded *decoded)
{
    struct tide_frame_reader *reader = &input->reader;
    const size_t count = decoded->column->count, entries = input->directory.lines.count;
    const uint64_t *gaps;
    uint32_t *rows;
    size_t row = 0;

    if (!tide__logs_section_open(input, &decoded->column->sections[TIDE__LOGS_ROWS]))
        return false;
    if (count == entries)
        return tide__logs_section_close(input);
    gaps = tide_frame_get_integers(reader, count);
    rows = tide_frame_reader_array(reader, count, sizeof(*rows));
    if (gaps == NULL || rows == NULL)
        return false;
    for (size_t i = 0; i < count; i++, row++) {
        if (gaps[i] >= entries - row)
            return tide_frame_expect(reader, false);
        row += gaps[i];
        rows[i] = (uint32_t)row;
    }
    decoded->rows = rows;
    return tide__logs_section_close(input);
}

/* Returns the offsets of texts whose lengths come next, or NULL if the reader has failed. */
static const uint32_t *read_offsets(struct tide_frame_reader *reader, size_t count,
                                    size_t bytes_max)
{
    const uint64_t *lengths = tide_frame_get_integers(reader, count);
    uint32_t *offsets = tide_frame_reader_array(reader, count + 1, sizeof(*offsets));
    uint64_t at = 0;
    bool is_too_long = false;

    if (lengths == NULL || offsets == NULL)
        return NULL;
    offsets[0] = 0;
    for (size_t i = 0; i < count; i++) {
        is_too_long |= lengths[i] > TIDE_LOGS_ENTRY_BYTES_MAX;
        at += lengths[i] + 1;
        offsets[i + 1] = (uint32_t)at;
    }
    return tide_frame_expect(reader, !is_too_long && at <= bytes_max + count) ? offsets : NULL;
}

/* Reads the template of each value, from which its offset follows. */
static const uint32_t *read_template_numbers(struct tide_frame_reader *reader,
                                             struct tide__logs_decoded *decoded)
{
    const size_t count = decoded->column->count;
    struct tide_reader from = tide_reader(tide_frame_get(reader, count * NUMBER_BYTES_MAX));
    uint32_t *numbers = tide_frame_reader_array(reader, count, sizeof(*numbers));
    uint32_t *offsets = tide_frame_reader_array(reader, count + 1, sizeof(*offsets));
    size_t seen = 0;
    uint64_t at = 0;

    if (numbers == NULL || offsets == NULL)
        return NULL;
    offsets[0] = 0;
    for (size_t i = 0; i < count; i++) {
        const uint64_t code = tide_frame_code(&from);
        const uint64_t number = code == 0 ? seen++ : code - 1;

        if (number >= seen || seen > decoded->template_count) {
            tide_get_fail(&from);
            break;
        }
        numbers[i] = (uint32_t)number;
        at += decoded->template_offsets[number + 1] - decoded->template_offsets[number];
        offsets[i + 1] = (uint32_t)at;
    }
    decoded->template_numbers = numbers;
    return tide_frame_expect(reader, tide_get_end(&from) == TIDE_OK &&
                                         seen == decoded->template_count && at <= UINT32_MAX)
               ? offsets
               : NULL;
}

bool tide__logs_column_read_lengths(struct tide__logs_input *input,
                                    struct tide__logs_decoded *decoded)
{
    struct tide_frame_reader *reader = &input->reader;
    const struct tide__logs_column *column = decoded->column;
    const uint32_t *offsets;

    if (decoded->offsets != NULL)
        return true;
    if (!read_rows(input, decoded) ||
        !tide__logs_section_open(input, &column->sections[TIDE__LOGS_LENGTHS]))
        return false;
    decoded->template_count = column->has_templates
                                  ? (size_t)tide_get_uvarint_max(&reader->section, column->count)
                                  : column->count;
    offsets = decoded->template_offsets =
        read_offsets(reader, decoded->template_count, column->bytes);
    if (offsets != NULL && column->has_templates)
        offsets = read_template_numbers(reader, decoded);
    if (offsets == NULL ||
        !tide_frame_expect(reader, offsets[column->count] == column->bytes + column->count))
        return false;
    decoded->offsets = offsets;
    return tide__logs_section_close(input);
}

bool tide__logs_column_read_templates(struct tide__logs_input *input,
                                      struct tide__logs_decoded *decoded)
{
    struct tide_slice text;
    bool has_newlines = true;
    size_t len;

    if (decoded->templates != NULL)
        return true;
    if (!tide__logs_column_read_lengths(input, decoded) ||
        !tide__logs_section_open(input, &decoded->column->sections[TIDE__LOGS_TEXT]))
        return false;
    len = decoded->template_offsets[decoded->template_count];
    text = tide_frame_get(&input->reader, len);
    if (!tide_frame_expect(&input->reader, text.ptr != NULL && text.len == len))
        return false;
    for (size_t i = 1; i <= decoded->template_count; i++)
        has_newlines &= text.ptr[decoded->template_offsets[i] - 1] == '\n';
    decoded->templates = text.ptr;
    return tide_frame_expect(&input->reader, has_newlines) && tide__logs_section_close(input);
}

bool tide__logs_column_read_ids(struct tide__logs_input *input, struct tide__logs_decoded *decoded)
{
    if (decoded->ids.ptr != NULL)
        return true;
    if (!tide__logs_section_open(input, &decoded->column->sections[TIDE__LOGS_IDS]))
        return false;
    /* At worst, 17 digits take 9 bytes. */
    decoded->ids = tide_frame_get(&input->reader, (size_t)decoded->column->bytes * 9 / 17);
    return tide__logs_section_close(input);
}

bool tide__logs_column_read(struct tide__logs_input *input, struct tide__logs_decoded *decoded)
{
    const struct tide__logs_column *column = decoded->column;
    const struct tide__logs_section *variables = &column->sections[TIDE__LOGS_VARIABLES];

    if (decoded->text != NULL)
        return true;
    if (column->has_templates && !tide__logs_times_read(input))
        return false;
    if (!tide__logs_column_read_templates(input, decoded))
        return false;
    if (!column->has_templates) {
        decoded->text = decoded->templates;
        return tide_frame_expect(&input->reader,
                                 column->sections[TIDE__LOGS_IDS].len == 0 && variables->len == 0);
    }
    if (!tide__logs_column_read_ids(input, decoded) || !tide__logs_section_open(input, variables))
        return false;
    decoded->text = tide__logs_templates_render(&input->reader, decoded, input->times_ns);
    return decoded->text != NULL && tide__logs_section_close(input);
}
