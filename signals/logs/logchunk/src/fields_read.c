/* Reads the columns of fields, and says for which lines they stand for a parser. */
#include "fields_private.h"

#include "code_vector_private.h"

const uint8_t *tide__logs_syntaxes_read(struct tide__logs_input *input)
{
    struct tide_slice syntaxes;

    if (input->syntaxes != NULL || input->directory.syntaxes.len == 0 ||
        !tide__logs_section_open(input, &input->directory.syntaxes))
        return input->syntaxes;
    syntaxes = tide_frame_get(&input->reader, input->directory.lines.count);
    if (tide_frame_expect(&input->reader,
                          syntaxes.len == input->directory.lines.count && syntaxes.len > 0) &&
        tide__logs_section_close(input))
        input->syntaxes = syntaxes.ptr;
    return input->syntaxes;
}

/* Reads the codes at the end of a section. Returns NULL if the reader has failed. */
static uint16_t *read_codes(struct tide__logs_input *input, size_t code_max)
{
    struct tide_frame_reader *reader = &input->reader;
    const size_t entries = input->directory.lines.count;
    uint16_t *codes = tide_frame_reader_array(reader, entries, sizeof(*codes));
    const struct tide_slice low = tide_frame_get(reader, entries);
    const struct tide_slice high = code_max > UINT8_MAX ? tide_frame_get(reader, entries) : low;
    const uint16_t factor = code_max > UINT8_MAX ? 256 : 0;
    code_vector exceeds = {0};

    if (codes == NULL || !tide_frame_expect(reader, low.len == entries && high.len == entries))
        return NULL;
    for (size_t i = 0; i < entries; i += LANES) {
        const code_vector joined = bytes_load(low.ptr + i) + bytes_load(high.ptr + i) * factor;

        exceeds |= (code_vector)(joined > (uint16_t)code_max);
        codes_store(codes + i, joined);
    }
    for (size_t i = 0; i < LANES; i++)
        tide_frame_expect(reader, exceeds[i] == 0);
    return tide__logs_section_close(input) ? codes : NULL;
}

bool tide__logs_field_read(struct tide__logs_input *input, struct tide_slice name,
                           struct tide__logs_field_column *out)
{
    const struct tide__logs_directory *directory = &input->directory;
    struct tide_frame_reader *reader = &input->reader;
    struct tide_slice values, *entries;
    size_t i = 0;

    *out = (struct tide__logs_field_column){.count = 0};
    while (i < directory->field_count && !tide_slice_eq(directory->fields[i].name, name))
        i++;
    if (i == directory->field_count)
        return directory->has_all_fields;
    if (directory->fields[i].section.len == 0 ||
        !tide__logs_section_open(input, &directory->fields[i].section))
        return false;
    out->count = (size_t)tide_get_uvarint_max(&reader->section, TIDE__LOGS_FIELD_VALUES_MAX);
    values = tide_frame_get(reader, out->count * (TIDE__LOGS_FIELD_VALUE_BYTES_MAX + 2));
    out->codes = read_codes(input, out->count);
    entries = tide_frame_entries(reader, values, out->count, TIDE__LOGS_FIELD_VALUE_BYTES_MAX);
    if (out->codes == NULL || entries == NULL)
        return false;
    out->values = entries + 1;
    return true;
}

bool tide__logs_field_text(struct tide_slice written, struct tide_slice *out)
{
    const bool is_quoted =
        written.len >= 2 && written.ptr[0] == '"' && written.ptr[written.len - 1] == '"';

    *out = is_quoted ? (struct tide_slice){written.ptr + 1, written.len - 2} : written;
    for (size_t i = 0; i < out->len; i++) {
        const uint8_t c = out->ptr[i];

        /* logfmt skips a pair with a second equals sign. */
        if (c >= 0x80 || c == '\\' || c == '"' || (c == '=' && !is_quoted))
            return false;
    }
    return true;
}

bool tide__logs_key_is_decided(uint8_t syntax, unsigned parsers, struct tide_slice key,
                               bool has_value)
{
    const unsigned parser =
        (syntax & TIDE__LOGS_IS_OBJECT) != 0 ? TIDE_LOGS_JSON : TIDE_LOGS_LOGFMT;

    if (parsers != parser || (syntax & parser) != 0)
        return false;
    if (parser == TIDE_LOGS_LOGFMT || !has_value)
        return (syntax & TIDE__LOGS_HAS_ONLY_FIELDS) != 0;
    /* A name without an underscore can only come from the same key of the outermost object. */
    return (syntax & TIDE__LOGS_HIDES_NO_KEY) != 0 &&
           ((syntax & TIDE__LOGS_KEYS_ARE_NAMES) != 0 || memchr(key.ptr, '_', key.len) == NULL);
}
