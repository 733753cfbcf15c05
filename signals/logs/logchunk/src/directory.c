/* The directory states how many values and bytes each column has. Their sum is checked against
 * TIDE_LOGS_CHUNK_BYTES_MAX here, and every later allocation is bounded by these numbers. */
#include "directory_private.h"

#define VERSION_WITHOUT_FIELDS 1u
#define VERSION 2u
#define ENTRIES_MAX (TIDE_LOGS_CHUNK_BYTES_MAX / TIDE_LOGS_ENTRY_OVERHEAD_BYTES)

/* ---- Writing ---- */

struct tide__logs_section tide__logs_section_end(const struct tide_frame_writer *writer,
                                                 size_t start)
{
    struct tide__logs_section section = {start, (uint32_t)(writer->out.len - start), 0};

    if (section.len > 0)
        section.crc = tide_crc32c(0, (struct tide_slice){writer->out.ptr + start, section.len});
    return section;
}

static void put_section(struct tide_buf *out, const struct tide__logs_section *section)
{
    tide_buf_uvarint(out, section->len);
    if (section->len > 0)
        tide_buf_u32(out, section->crc);
}

static void put_column(struct tide_buf *out, const struct tide__logs_column *column)
{
    tide_buf_uvarint(out, column->bytes);
    tide_buf_byte(out, column->has_templates);
    for (size_t i = 0; i < TIDE__LOGS_PARTS; i++)
        put_section(out, &column->sections[i]);
}

static void put_fields(struct tide_buf *out, const struct tide__logs_directory *directory)
{
    put_section(out, &directory->syntaxes);
    tide_buf_byte(out, directory->has_all_fields);
    tide_buf_uvarint(out, directory->field_count);
    for (size_t i = 0; i < directory->field_count; i++) {
        tide_buf_bytes(out, directory->fields[i].name);
        put_section(out, &directory->fields[i].section);
    }
    tide_buf_byte(out, directory->lines.id_part_digits);
    tide_buf_bytes(out, directory->levels);
}

enum tide_err tide__logs_chunk_write(const struct tide__logs_directory *directory,
                                     struct tide_frame_writer *writer, struct tide_buf *out)
{
    struct tide_buf *buf = &writer->out; /* Lends the space after the sections. */
    const size_t sections_len = buf->len, start = out->len;

    if (buf->failed)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_uvarint(buf, directory->run_count);
    for (size_t i = 0; i < directory->run_count; i++) {
        const struct tide_logs_run *run = &directory->runs[i];

        tide_buf_uvarint(buf, i == 0 ? run->stream : run->stream - run[-1].stream - 1);
        tide_buf_uvarint(buf, run->count);
    }
    put_section(buf, &directory->times);
    put_column(buf, &directory->lines);
    tide_buf_uvarint(buf, directory->metadata_count);
    for (size_t i = 0; i < directory->metadata_count; i++) {
        tide_buf_bytes(buf, directory->metadata[i].name);
        tide_buf_uvarint(buf, directory->metadata[i].count);
        put_column(buf, &directory->metadata[i]);
    }
    if (directory->syntaxes.len > 0)
        put_fields(buf, directory);
    if (buf->failed)
        return TIDE_ERR_NO_MEMORY;

    tide_buf_byte(out, directory->syntaxes.len > 0 ? VERSION : VERSION_WITHOUT_FIELDS);
    tide_buf_bytes(out, (struct tide_slice){buf->ptr + sections_len, buf->len - sections_len});
    if (out->failed)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_u32(out, tide_crc32c(0, (struct tide_slice){out->ptr + start, out->len - start}));
    tide_buf_add(out, buf->ptr, sections_len);
    return tide_buf_ok(out);
}

/* ---- Reading ---- */

/* Returns bytes of the chunk, or an empty slice if the reader has failed. */
static struct tide_slice fetch(struct tide__logs_input *input, size_t offset, size_t len)
{
    return tide_frame_fetch(&input->reader, input->chunk, &input->pager, offset, len);
}

bool tide__logs_section_open(struct tide__logs_input *input,
                             const struct tide__logs_section *section)
{
    const struct tide_slice bytes =
        fetch(input, input->sections_offset + section->offset, section->len);

    if (input->reader.err != TIDE_OK)
        return false;
    if (bytes.len > 0 && tide_crc32c(0, bytes) != section->crc) {
        input->reader.err =
            tide_diag_err(input->diag, TIDE_ERR_CORRUPT,
                          "the section at byte %zu of a log chunk has a wrong checksum",
                          input->sections_offset + section->offset);
        return false;
    }
    input->reader.section = tide_reader(bytes);
    return true;
}

/* Points the reader at the checked bytes of the directory. */
static bool open_directory(struct tide__logs_input *input)
{
    struct tide_frame_reader *reader = &input->reader;
    struct tide_reader from = tide_reader(input->chunk);
    const uint8_t version = tide_get_byte(&from);
    const size_t len = (size_t)tide_get_uvarint_max(&from, input->chunk.len);
    const size_t prefix_len = input->chunk.len - from.rest.len;
    struct tide_slice covered;

    if (!tide_frame_expect(reader, !from.failed))
        return false;
    input->sections_offset = prefix_len + len + sizeof(uint32_t);
    from = tide_reader(fetch(input, 0, input->sections_offset));
    covered = tide_get_slice(&from, prefix_len + len);
    if (!tide_frame_expect(reader, !from.failed && tide_get_u32(&from) == tide_crc32c(0, covered)))
        return false;
    if (version > VERSION)
        reader->err =
            tide_diag_err(input->diag, TIDE_ERR_NEWER, "a log chunk has version %u", version);
    reader->section = tide_reader((struct tide_slice){covered.ptr + prefix_len, len});
    return tide_frame_expect(reader, version >= VERSION_WITHOUT_FIELDS);
}

static void get_section(struct tide_reader *from, size_t *offset, struct tide__logs_section *out)
{
    out->offset = *offset;
    out->len = (uint32_t)tide_get_uvarint_max(from, UINT32_MAX);
    out->crc = out->len > 0 ? tide_get_u32(from) : 0;
    *offset += out->len;
}

static void get_column(struct tide_reader *from, size_t *offset, struct tide__logs_column *out)
{
    out->bytes = (uint32_t)tide_get_uvarint_max(from, TIDE_LOGS_CHUNK_BYTES_MAX);
    out->has_templates = tide_get_kind(from, 1) != 0;
    out->id_part_digits = 0;
    for (size_t i = 0; i < TIDE__LOGS_PARTS; i++)
        get_section(from, offset, &out->sections[i]);
}

static bool get_runs(struct tide_frame_reader *reader, struct tide__logs_directory *out)
{
    const size_t count = tide_get_count(&reader->section, 2);
    uint64_t stream = 0, entries = 0;

    if (!tide_frame_expect(reader, count <= ENTRIES_MAX))
        return false;
    out->runs = tide_frame_reader_array(reader, count, sizeof(*out->runs));
    if (out->runs == NULL)
        return false;
    for (size_t i = 0; i < count; i++, stream++) {
        stream += tide_get_uvarint_max(&reader->section, UINT32_MAX);
        out->runs[i].stream = (uint32_t)stream;
        out->runs[i].count = (uint32_t)tide_get_uvarint_max(&reader->section, ENTRIES_MAX);
        entries += out->runs[i].count;
        if (!tide_frame_expect(reader, stream <= UINT32_MAX && out->runs[i].count > 0))
            return false;
    }
    out->run_count = count;
    out->lines.count = (uint32_t)entries;
    return tide_frame_expect(reader, entries <= ENTRIES_MAX);
}

static void get_fields(struct tide_frame_reader *reader, size_t *offset,
                       struct tide__logs_directory *out)
{
    struct tide_reader *from = &reader->section;

    get_section(from, offset, &out->syntaxes);
    out->has_all_fields = tide_get_kind(from, 1) != 0;
    out->field_count = (size_t)tide_get_uvarint_max(from, TIDE__LOGS_FIELDS_MAX);
    out->fields = tide_frame_reader_array(reader, out->field_count, sizeof(*out->fields));
    for (size_t i = 0; out->fields != NULL && i < out->field_count; i++) {
        out->fields[i].name = tide_get_slice(
            from, (size_t)tide_get_uvarint_max(from, TIDE__LOGS_FIELD_NAME_BYTES_MAX));
        get_section(from, offset, &out->fields[i].section);
    }
    if (from->rest.len > 0) {
        out->lines.id_part_digits = tide_get_byte(from);
        out->levels = tide_get_bytes(from);
    }
}

bool tide__logs_directory_read(struct tide__logs_input *input)
{
    struct tide_frame_reader *reader = &input->reader;
    struct tide_reader *from = &reader->section;
    struct tide__logs_directory *out = &input->directory;
    size_t offset = 0;
    uint64_t size;

    if (!open_directory(input) || !get_runs(reader, out))
        return false;
    get_section(from, &offset, &out->times);
    get_column(from, &offset, &out->lines);
    size = out->lines.bytes + (uint64_t)out->lines.count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
    out->metadata_count = (size_t)tide_get_uvarint_max(from, TIDE__LOGS_COLUMNS_MAX);
    out->metadata = tide_frame_reader_array(reader, out->metadata_count, sizeof(*out->metadata));
    if (out->metadata == NULL)
        return false;
    for (size_t i = 0; i < out->metadata_count; i++) {
        struct tide__logs_column *column = &out->metadata[i];

        column->name = tide_arena_copy(reader->arena, tide_get_bytes(from));
        if (column->name.ptr == NULL)
            reader->err = TIDE_ERR_NO_MEMORY;
        column->count = (uint32_t)tide_get_uvarint_max(from, out->lines.count);
        get_column(from, &offset, column);
        if (!tide_frame_expect(reader, i == 0 || tide_slice_cmp(column[-1].name, column->name) < 0))
            return false;
        /* A packed pair has its name and two lengths. */
        size += column->bytes + column->count * (column->name.len > 0 ? column->name.len + 2 : 0);
    }
    if (input->chunk.ptr[0] > VERSION_WITHOUT_FIELDS)
        get_fields(reader, &offset, out);
    return tide_frame_expect(reader, size <= TIDE_LOGS_CHUNK_BYTES_MAX && from->rest.len == 0 &&
                                         input->sections_offset + offset ==
                                             input->chunk.len + input->pager.bytes);
}
