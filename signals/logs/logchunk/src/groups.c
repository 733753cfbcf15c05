/* Groups the entries of a chunk that a query cannot tell apart.
 *
 * A query such as sum by (status) (count_over_time({app="a"} | json [5m])) looks at few fields, and
 * these have few values. So the chunk gives it one made-up entry for each combination of values,
 * the representative of a group, and the group of each real entry. The query runs its pipeline on
 * the representatives only, and no line is decoded.
 *
 * The values come from dictionary columns: those of fields (fields_private.h), and the templates of
 * metadata that has no variables. Such a column has a code for each entry. All entries begin in one
 * group, or in two if only some lines are JSON objects. Each column then refines the groups:
 *
 *   combination = group so far * radix + code, where radix is the number of possible codes
 *
 * While the combinations are few, each of them is a new group. Otherwise only those that occur get
 * a number, and a table has the combination of each. codes_of() undoes these steps from the last to
 * the first, and so finds the values with which print_group() writes a representative.
 *
 * If a column is missing, or the groups become too many, the query reads the lines instead. */
#include "fields_private.h"

#include "metadata_private.h"
#include "template_private.h"

#include "tide/base/arena.h"
#include "tide/base/ascii.h"
#include "tide/base/assert.h"

#include <math.h>

/* With more groups, running the pipeline for each of them saves little. */
#define GROUPS_MAX 2048u
/* Integers of so many digits are exact as doubles. */
#define EXACT_DIGITS_MAX 15u
/* Bounds the table of all groups with all values of the next dictionary. */
#define COMBINATIONS_MAX ((size_t)1 << 18)
/* Up to so many combinations are all groups, whether they occur or not. */
#define FEW_COMBINATIONS 8u
/* Loops take so many entries at once, and end within the padding of their arrays. */
#define LANES 8u

typedef uint16_t code_vector __attribute__((vector_size(LANES * sizeof(uint16_t))));

struct dictionary {
    struct tide_slice name;
    bool is_metadata;
    struct tide_slice *values; /* The code of a value is its index + 1, and 0 stands for none. */
    size_t count;
    /* For each group that it has made: the group before * (count + 1) + the code. NULL if that is
     * the group's own number. */
    uint32_t *combinations;
};

/* Functions that take one return false if there are no groups, or if the reader has failed. */
struct grouper {
    struct tide__logs_input *input;
    struct tide_frame_reader *reader;
    size_t entries;
    struct dictionary dictionaries[2 * TIDE_LOGS_GROUP_NAMES_MAX]; /* Sorted by name. */
    size_t dictionary_count;
    uint16_t *numbers; /* The group of each entry. A group may have no entries. */
    size_t group_count;
};

static inline code_vector codes_load(const uint16_t *from)
{
    code_vector codes;

    memcpy(&codes, from, sizeof(codes));
    return codes;
}

static inline code_vector bytes_load(const uint8_t *from)
{
    uint8_t bytes __attribute__((vector_size(LANES)));

    memcpy(&bytes, from, sizeof(bytes));
    return __builtin_convertvector(bytes, code_vector);
}

static inline void codes_store(uint16_t *to, code_vector codes)
{
    memcpy(to, &codes, sizeof(codes));
}

/* Adds a dictionary, and splits the groups by its code for each entry. Overwrites the codes. */
static bool refine(struct grouper *g, struct dictionary dictionary, uint16_t *codes)
{
    struct dictionary *d = &g->dictionaries[g->dictionary_count];
    const size_t radix = dictionary.count + 1, slots = g->group_count * radix, entries = g->entries;
    const uint16_t *before = g->numbers;
    const void *mark;
    uint16_t *refined;

    TIDE_ASSERT(g->dictionary_count < sizeof(g->dictionaries) / sizeof(g->dictionaries[0]));
    TIDE_ASSERT(dictionary.count <= TIDE__LOGS_FIELD_VALUES_MAX);
    g->dictionary_count++;
    *d = dictionary;
    g->numbers = codes;
    if (g->group_count == 1 || slots <= FEW_COMBINATIONS) {
        for (size_t i = 0; slots > radix && i < entries; i += LANES)
            codes_store(codes + i,
                        codes_load(before + i) * (uint16_t)radix + codes_load(codes + i));
        g->group_count = slots;
        return slots <= GROUPS_MAX;
    }
    if (slots > COMBINATIONS_MAX)
        return false;
    d->combinations = tide_frame_reader_array(g->reader, GROUPS_MAX, sizeof(*d->combinations));
    mark = tide_arena_mark(g->reader->arena);
    refined = tide_frame_reader_array(g->reader, slots, sizeof(*refined));
    if (d->combinations == NULL || refined == NULL)
        return false;
    memset(refined, 0xff, slots * sizeof(*refined));
    g->group_count = 0;
    for (size_t i = 0; i < entries; i++) {
        const size_t combination = before[i] * radix + codes[i];

        TIDE_ASSERT_SLOW(combination < slots);
        if (refined[combination] == UINT16_MAX) {
            if (g->group_count == GROUPS_MAX)
                return false;
            d->combinations[g->group_count] = (uint32_t)combination;
            refined[combination] = (uint16_t)g->group_count++;
        }
        codes[i] = refined[combination];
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
    const uint16_t factor = code_max > UINT8_MAX ? 256 : 0;
    code_vector exceeds = {0};

    if (codes == NULL || !tide_frame_expect(g->reader, low.len == entries && high.len == entries))
        return NULL;
    for (size_t i = 0; i < entries; i += LANES) {
        const code_vector joined = bytes_load(low.ptr + i) + bytes_load(high.ptr + i) * factor;

        exceeds |= (code_vector)(joined > (uint16_t)code_max);
        codes_store(codes + i, joined);
    }
    for (size_t i = 0; i < LANES; i++)
        tide_frame_expect(g->reader, exceeds[i] == 0);
    return tide__logs_section_close(g->input) ? codes : NULL;
}

/* Parses a text of one to four bytes, behind which there is padding. Returns false unless all are
 * digits. The processor cannot predict the lengths, so instead of a loop this works on the four
 * bytes of a word at once. The lowest byte is the first. For the text "375":
 *
 *   loaded                     '3'  '7'  '5'   ?
 *   after XOR with '0'          3    7    5    ?     Only a digit gives a byte below 10.
 *   digits                      0    3    7    5     The shift drops the padding, and adds zeros.
 *   pairs                       3    -   75    -     Each is ten times a digit, plus the next one.
 *
 * A pair is at most 99, so no byte carries into the next. Source: Langdale and Lemire, "Parsing
 * Gigabytes of JSON per Second" (2019), on parsing numbers. */
static bool parse_short_integer(struct tide_slice text, uint32_t *out)
{
    const uint32_t each_byte = 0x01010101u;
    uint32_t digits, pairs, high_halves;

    TIDE_ASSERT_SLOW(text.len > 0);
    TIDE_ASSERT_SLOW(text.len <= sizeof(digits));
    memcpy(&digits, text.ptr, sizeof(digits));
    digits ^= '0' * each_byte;
    digits <<= 8 * (sizeof(digits) - text.len);
    pairs = digits * 10 + (digits >> 8);
    *out = (pairs & 0xff) * 100 + (pairs >> 16 & 0xff);
    /* A byte is below 10 exactly if it is below 16 both as it is and with 6 added. That sum carries
     * into the next byte only from a byte that fails the first test anyway. */
    high_halves = (digits | (digits + 6 * each_byte)) & 0xf0 * each_byte;
    return high_halves == 0;
}

/* Returns the value of a field that is a short decimal without a sign, or else NaN. Padding
 * follows the text. */
static double number_of(struct tide_slice text)
{
    size_t fraction_digits = 0;
    uint64_t digits = 0;
    uint32_t integer;

    if (text.ptr[0] == '"' && text.len > 2)
        text = (struct tide_slice){text.ptr + 1, text.len - 2};
    if (text.len == 0 || text.len > EXACT_DIGITS_MAX)
        return NAN;
    if (text.len <= sizeof(integer) && parse_short_integer(text, &integer))
        return integer;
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

/* Keeps only one of the numbers below a threshold, and one of those above it. The query only
 * compares the field with the threshold, so it cannot tell the others from these. */
static void merge_numbers(struct dictionary *d, double threshold, uint16_t *codes, size_t entries)
{
    uint16_t merged[TIDE__LOGS_FIELD_VALUES_MAX + 1] = {0}, sides[2] = {0, 0}, kept = 0;

    for (size_t i = 0; i < d->count; i++) {
        const double number = number_of(d->values[i]);
        uint16_t own = 0,
                 *code = islessgreater(number, threshold) ? &sides[number > threshold] : &own;

        if (*code == 0) {
            d->values[kept++] = d->values[i];
            *code = kept;
        }
        merged[i + 1] = *code;
    }
    d->count = kept;
#pragma GCC unroll 4
    for (size_t i = 0; i < entries; i++)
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
    codes = read_codes(g, d.count);
    entries = tide_frame_entries(g->reader, values, d.count, TIDE__LOGS_FIELD_VALUE_BYTES_MAX);
    if (codes == NULL || entries == NULL)
        return false;
    d.values = entries + 1;
    if (!isnan(threshold))
        merge_numbers(&d, threshold, codes, g->entries);
    return refine(g, d, codes);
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
    codes = tide_frame_reader_array(g->reader, g->entries, sizeof(*codes));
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
    return refine(g, d, codes);
}

/* Makes the first groups: the objects, and the other lines. The first line is in group 0. */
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
    /* The division moves the bit for objects to bit 0. It is 1 if it differs from the first. */
    for (size_t i = 0; i < syntaxes.len; i += LANES)
        codes_store(g->numbers + i,
                    (bytes_load(syntaxes.ptr + i) ^ (uint16_t)out->syntax) / TIDE__LOGS_IS_OBJECT &
                        1);
    g->group_count = 2;
    return true;
}

/* ---- Representatives ---- */

/* Gets the code of a group in each dictionary, and returns its group from add_syntaxes(). */
static size_t codes_of(const struct grouper *g, size_t number, size_t *codes)
{
    for (size_t i = g->dictionary_count; i-- > 0;) {
        const struct dictionary *d = &g->dictionaries[i];
        const size_t combination = d->combinations == NULL ? number : d->combinations[number];

        codes[i] = combination % (d->count + 1);
        number = combination / (d->count + 1);
    }
    TIDE_ASSERT(number <= 1);
    return number;
}

/* Appends the line and the metadata of a group, with only what the dictionaries have. */
static void print_group(const struct grouper *g, size_t number, uint8_t first_syntax,
                        struct tide_buf *line, struct tide_buf *metadata)
{
    size_t codes[2 * TIDE_LOGS_GROUP_NAMES_MAX] = {0};
    const bool is_object =
        (codes_of(g, number, codes) == 0) == ((first_syntax & TIDE__LOGS_IS_OBJECT) != 0);
    const char *separator = is_object ? "\"" : "";

    tide_buf_str(line, is_object ? "{" : "");
    for (size_t i = 0; i < g->dictionary_count; i++) {
        const struct dictionary *d = &g->dictionaries[i];

        if (codes[i] == 0)
            continue;
        if (d->is_metadata) {
            tide_buf_bytes(metadata, d->name);
            tide_buf_bytes(metadata, d->values[codes[i] - 1]);
        } else {
            tide_buf_str(line, separator);
            tide_buf_slice(line, d->name);
            tide_buf_str(line, is_object ? "\":" : "=");
            tide_buf_slice(line, d->values[codes[i] - 1]);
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

    TIDE_ASSERT(g->group_count > 0);
    TIDE_ASSERT(g->group_count <= GROUPS_MAX);
    if (line_offsets == NULL || metadata_offsets == NULL)
        return false;
    line_offsets[0] = metadata_offsets[0] = 0;
    for (size_t i = 0; i < g->group_count; i++) {
        print_group(g, i, groups->syntax, &lines, &metadata);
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
    for (size_t i = 0; i < g.entries; i++)
        TIDE_ASSERT_SLOW(g.numbers[i] < g.group_count);
    if (print_groups(&g, out))
        out->numbers = g.numbers;
}

bool tide__logs_groups_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_decoded *metadata, size_t first, size_t end,
                            struct tide__logs_groups *groups)
{
    unsigned syntaxes = 0;

    TIDE_ASSERT(first <= end);
    TIDE_ASSERT(end <= input->directory.lines.count);
    if (!groups->is_tried)
        group(input, hints, metadata, groups);
    groups->is_tried = true;
    if (groups->numbers == NULL)
        return false;
    /* The lines of a stream mostly have one syntax, which memcmp() finds fastest. */
    if (groups->syntaxes != NULL && first < end &&
        memcmp(groups->syntaxes + first, groups->syntaxes + first + 1, end - first - 1) == 0)
        end = first + 1;
    for (size_t i = first; groups->syntaxes != NULL && i < end; i++)
        syntaxes |= groups->syntaxes[i];
    return ((groups->syntaxes == NULL ? groups->syntax : syntaxes) & hints->parsers) == 0;
}
