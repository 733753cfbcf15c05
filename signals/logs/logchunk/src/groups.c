/* Groups the entries of a chunk by their codes in some dictionary columns: those of fields, and the
 * templates of metadata that has no variables. */
#include "fields_private.h"

#include "metadata_private.h"
#include "template_private.h"

#include "tide/base/arena.h"
#include "tide/base/ascii.h"

#include <math.h>

/* With more groups, running the pipeline for each of them saves little. */
#define GROUPS_MAX 2048u
/* Integers of so many digits are exact as doubles. */
#define EXACT_DIGITS_MAX 15u
/* Bounds the table of all groups with all values of the next dictionary. */
#define COMBINATIONS_MAX ((size_t)1 << 18)

struct dictionary {
    struct tide_slice name;
    bool is_metadata;
    const uint16_t *codes; /* By entry: 0, or the index of its value + 1. */
    struct tide_slice *values;
    size_t count;
};

/* Functions that take one return false if there are no groups, or if the reader has failed. */
struct grouper {
    struct tide__logs_input *input;
    struct tide_frame_reader *reader;
    size_t entries;
    struct dictionary dictionaries[2 * TIDE_LOGS_GROUP_NAMES_MAX]; /* Sorted by name. */
    size_t dictionary_count;
    uint16_t *numbers;           /* The group of each entry. */
    uint32_t firsts[GROUPS_MAX]; /* The first entry of each group. */
    size_t group_count;
};

/* Splits the groups by a code for each entry. */
static bool refine(struct grouper *g, const uint16_t *codes, size_t code_max)
{
    const void *mark = tide_arena_mark(g->reader->arena);
    const size_t slots = g->group_count * (code_max + 1), entries = g->entries;
    uint16_t *refined = slots > COMBINATIONS_MAX
                            ? NULL
                            : tide_frame_reader_array(g->reader, slots, sizeof(*refined));

    if (refined == NULL)
        return false;
    memset(refined, 0xff, slots * sizeof(*refined));
    g->group_count = 0;
    for (size_t i = 0; i < entries; i++) {
        uint16_t *number;

        if (codes[i] > code_max)
            return tide_frame_expect(g->reader, false);
        number = &refined[g->numbers[i] * (code_max + 1) + codes[i]];
        if (*number == UINT16_MAX) {
            if (g->group_count == GROUPS_MAX)
                return false;
            g->firsts[g->group_count] = (uint32_t)i;
            *number = (uint16_t)g->group_count++;
        }
        g->numbers[i] = *number;
    }
    tide_arena_rewind(g->reader->arena, mark);
    return true;
}

/* Reads the codes at the end of a section. Returns NULL if the reader has failed. */
static uint16_t *read_codes(struct grouper *g, size_t code_max)
{
    const size_t entries = g->entries;
    uint16_t *codes = tide_frame_reader_array(g->reader, entries, sizeof(*codes));
    const struct tide_slice low = tide_frame_get(g->reader, entries);
    const struct tide_slice high = code_max > UINT8_MAX ? tide_frame_get(g->reader, entries) : low;
    const unsigned factor = code_max > UINT8_MAX ? 256 : 0;

    if (codes == NULL || !tide_frame_expect(g->reader, low.len == entries && high.len == entries))
        return NULL;
    for (size_t i = 0; i < entries; i++)
        codes[i] = (uint16_t)(low.ptr[i] + factor * high.ptr[i]);
    return tide__logs_section_close(g->input) ? codes : NULL;
}

/* Returns the value of a field that is a short decimal without a sign, or else NaN. */
static double number_of(struct tide_slice text)
{
    size_t fraction_digits = 0;
    uint64_t digits = 0;

    if (text.len > 2 && text.ptr[0] == '"')
        text = (struct tide_slice){text.ptr + 1, text.len - 2};
    if (text.len == 0 || text.len > EXACT_DIGITS_MAX)
        return NAN;
    for (size_t i = 0; i < text.len; i++) {
        if (tide_is_digit(text.ptr[i]))
            digits = 10 * digits + (uint64_t)(text.ptr[i] - '0');
        else if (text.ptr[i] == '.' && fraction_digits == 0 && i > 0 && i + 1 < text.len)
            fraction_digits = text.len - i - 1;
        else
            return NAN;
    }
    return (double)digits / (double)tide__logs_powers_of_ten[fraction_digits];
}

/* Gives one code to all numbers below a threshold, and one to all above it. */
static void merge_numbers(const struct dictionary *d, double threshold, uint16_t *codes,
                          size_t entries)
{
    uint16_t merged[TIDE__LOGS_FIELD_VALUES_MAX + 1] = {0}, sides[2] = {0, 0};

    for (size_t code = 1; code <= d->count; code++) {
        const double number = number_of(d->values[code - 1]);
        uint16_t *side = &sides[number > threshold];

        merged[code] = (uint16_t)code;
        if (islessgreater(number, threshold))
            merged[code] = *side = *side == 0 ? (uint16_t)code : *side;
    }
    for (size_t i = 0; i < entries; i++)
        if (codes[i] <= d->count) /* refine() reports the others. */
            codes[i] = merged[codes[i]];
}

static bool add_field(struct grouper *g, struct tide_slice name, double threshold)
{
    const struct tide__logs_directory *directory = &g->input->directory;
    struct dictionary d = {.name = name};
    struct tide_slice values, *entries;
    uint16_t *codes;
    size_t i = 0;

    while (i < directory->field_count && !tide_slice_eq(directory->fields[i].name, name))
        i++;
    if (i == directory->field_count)
        return directory->has_all_fields;
    if (directory->fields[i].section.len == 0 ||
        !tide__logs_section_open(g->input, &directory->fields[i].section))
        return false;
    d.count = (size_t)tide_get_uvarint_max(&g->reader->section, TIDE__LOGS_FIELD_VALUES_MAX);
    values = tide_frame_get(g->reader, d.count * (TIDE__LOGS_FIELD_VALUE_BYTES_MAX + 2));
    d.codes = codes = read_codes(g, d.count);
    entries = tide_frame_entries(g->reader, values, d.count, TIDE__LOGS_FIELD_VALUE_BYTES_MAX);
    if (d.codes == NULL || entries == NULL)
        return false;
    d.values = entries + 1;
    if (!isnan(threshold))
        merge_numbers(&d, threshold, codes, g->entries);
    g->dictionaries[g->dictionary_count++] = d;
    return refine(g, d.codes, d.count);
}

static bool add_metadata(struct grouper *g, struct tide__logs_decoded *metadata,
                         struct tide_slice name)
{
    const size_t index = tide__logs_metadata_find(&g->input->directory, name);
    struct dictionary d = {.name = name, .is_metadata = true};
    struct tide__logs_decoded *decoded;
    uint16_t *codes;

    if (index == SIZE_MAX)
        return true;
    decoded = &metadata[index];
    if (decoded->column->name.len == 0 || !tide__logs_column_read_lengths(g->input, decoded) ||
        decoded->template_count > TIDE__LOGS_FIELD_VALUES_MAX ||
        !tide__logs_column_read_templates(g->input, decoded))
        return false;
    d.codes = codes = tide_frame_reader_array(g->reader, g->entries, sizeof(*codes));
    d.values = tide_frame_reader_array(g->reader, decoded->template_count, sizeof(*d.values));
    if (codes == NULL || d.values == NULL)
        return false;
    for (; d.count < decoded->template_count; d.count++) {
        const uint32_t *offsets = decoded->template_offsets + d.count;
        const struct tide_slice value = {decoded->templates + offsets[0],
                                         offsets[1] - offsets[0] - 1};

        /* Each variable has a filler. */
        if (value.len > TIDE__LOGS_FIELD_VALUE_BYTES_MAX ||
            memchr(value.ptr, TIDE__LOGS_FILLER, value.len) != NULL)
            return false;
        d.values[d.count] = value;
    }
    memset(codes, 0, g->entries * sizeof(*codes));
    for (size_t i = 0; i < decoded->column->count; i++)
        codes[tide__logs_row(decoded->rows, i)] =
            (uint16_t)(1 + (decoded->template_numbers == NULL ? i : decoded->template_numbers[i]));
    g->dictionaries[g->dictionary_count++] = d;
    return refine(g, codes, d.count);
}

/* Makes the first groups: the objects, and the other lines. */
static bool add_syntaxes(struct grouper *g, struct tide__logs_groups *out)
{
    struct tide_slice syntaxes;

    if (!tide__logs_section_open(g->input, &g->input->directory.syntaxes))
        return false;
    syntaxes = tide_frame_get(g->reader, g->entries);
    if (!tide_frame_expect(g->reader, syntaxes.len == g->entries && syntaxes.len > 0) ||
        !tide__logs_section_close(g->input))
        return false;
    out->syntax = syntaxes.ptr[0];
    if (memcmp(syntaxes.ptr, syntaxes.ptr + 1, syntaxes.len - 1) == 0)
        return true;
    out->syntaxes = syntaxes.ptr;
    for (size_t i = syntaxes.len; i-- > 0;) {
        g->numbers[i] = ((syntaxes.ptr[i] ^ out->syntax) & TIDE__LOGS_IS_OBJECT) != 0;
        g->firsts[g->numbers[i]] = (uint32_t)i;
    }
    g->group_count += g->firsts[1] > 0;
    return true;
}

/* ---- Representatives ---- */

/* Appends the line and the metadata of an entry, with only what the dictionaries have. */
static void print_entry(const struct grouper *g, size_t entry, bool is_object,
                        struct tide_buf *line, struct tide_buf *metadata)
{
    const char *separator = is_object ? "\"" : "";

    tide_buf_str(line, is_object ? "{" : "");
    for (const struct dictionary *d = g->dictionaries; d < g->dictionaries + g->dictionary_count;
         d++) {
        if (d->codes[entry] == 0)
            continue;
        if (d->is_metadata) {
            tide_buf_bytes(metadata, d->name);
            tide_buf_bytes(metadata, d->values[d->codes[entry] - 1]);
        } else {
            tide_buf_str(line, separator);
            tide_buf_slice(line, d->name);
            tide_buf_str(line, is_object ? "\":" : "=");
            tide_buf_slice(line, d->values[d->codes[entry] - 1]);
            separator = is_object ? ",\"" : " ";
        }
    }
    tide_buf_str(line, is_object ? "}\n" : "\n");
}

/* Moves a buffer into the arena, with padding. Returns NULL if the reader has failed. */
static const uint8_t *keep(struct tide_frame_reader *reader, struct tide_buf *buffer)
{
    uint8_t *copy;

    if (buffer->failed)
        reader->err = TIDE_ERR_NO_MEMORY;
    copy = tide_frame_reader_array(reader, buffer->len, 1);
    if (copy != NULL)
        tide_copy(copy, buffer->ptr, buffer->len);
    tide_buf_deinit(buffer);
    return copy;
}

static bool print_groups(const struct grouper *g, struct tide__logs_groups *groups)
{
    static const int64_t no_times[GROUPS_MAX];
    struct tide_logs_batch *out = &groups->representatives;
    uint32_t *line_offsets =
        tide_frame_reader_array(g->reader, g->group_count + 1, sizeof(uint32_t));
    uint32_t *metadata_offsets =
        tide_frame_reader_array(g->reader, g->group_count + 1, sizeof(uint32_t));
    struct tide_buf lines = {0}, metadata = {0};

    if (line_offsets == NULL || metadata_offsets == NULL)
        return false;
    line_offsets[0] = metadata_offsets[0] = 0;
    for (size_t i = 0; i < g->group_count; i++) {
        const uint8_t syntax =
            groups->syntaxes == NULL ? groups->syntax : groups->syntaxes[g->firsts[i]];

        print_entry(g, g->firsts[i], (syntax & TIDE__LOGS_IS_OBJECT) != 0, &lines, &metadata);
        line_offsets[i + 1] = (uint32_t)lines.len;
        metadata_offsets[i + 1] = (uint32_t)metadata.len;
    }
    *out = (struct tide_logs_batch){.count = g->group_count,
                                    .times_ns = no_times,
                                    .line_offsets = line_offsets,
                                    .metadata_offsets = metadata_offsets};
    out->lines = keep(g->reader, &lines);
    out->metadata = keep(g->reader, &metadata);
    return g->reader->err == TIDE_OK;
}

static void group(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                  struct tide__logs_decoded *metadata, struct tide__logs_groups *out)
{
    struct grouper g = {.input = input,
                        .reader = &input->reader,
                        .entries = input->directory.lines.count,
                        .group_count = 1};

    if (hints->metadata_name_count > TIDE_LOGS_GROUP_NAMES_MAX ||
        (hints->parsers != 0 && input->directory.syntaxes.len == 0))
        return;
    g.numbers = tide_frame_reader_array(g.reader, g.entries, sizeof(*g.numbers));
    if (g.numbers == NULL)
        return;
    memset(g.numbers, 0, g.entries * sizeof(*g.numbers));
    if (hints->parsers != 0 && !add_syntaxes(&g, out))
        return;
    for (size_t i = 0; i < hints->metadata_name_count; i++)
        if ((hints->parsers != 0 &&
             !add_field(&g, hints->metadata_names[i],
                        hints->thresholds == NULL ? (double)NAN : hints->thresholds[i])) ||
            !add_metadata(&g, metadata, hints->metadata_names[i]))
            return;
    if (print_groups(&g, out))
        out->numbers = g.numbers;
}

bool tide__logs_groups_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_decoded *metadata, size_t first, size_t end,
                            struct tide__logs_groups *groups)
{
    unsigned syntaxes = 0;

    if (!groups->is_tried)
        group(input, hints, metadata, groups);
    groups->is_tried = true;
    if (groups->numbers == NULL)
        return false;
    for (size_t i = first; groups->syntaxes != NULL && i < end; i++)
        syntaxes |= groups->syntaxes[i];
    return ((groups->syntaxes == NULL ? groups->syntax : syntaxes) & hints->parsers) == 0;
}
