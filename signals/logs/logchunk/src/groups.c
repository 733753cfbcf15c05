/* Groups the entries of a chunk that a query cannot tell apart.
 *
 * A query such as sum by (status) (count_over_time({app="a"} | json [5m])) looks at few fields, and
 * these have few values. So the chunk gives it one made-up entry for each combination of values,
 * the representative of a group, and the group of each real entry. The query runs its pipeline on
 * the representatives only, and no line is decoded.
 *
 * The values come from dictionary columns: those of fields (fields_private.h), and the templates of
 * metadata that has no variables. Such a column has a code for each entry. The first groups are the
 * syntaxes of the lines, of which there is mostly one. Each column then refines the groups:
 *
 *   combination = group so far * radix + code, where radix is the number of possible codes
 *
 * While the combinations are few, each of them is a new group. Otherwise only those that occur get
 * a number, and a table has the combination of each. codes_of() undoes these steps from the last to
 * the first, and so finds the values with which print_group() writes a representative.
 *
 * A group is undecided if its lines may have more than the columns say. Only its entries are then
 * read as lines. A number that the query only adds up makes no groups, but a value for each entry.
 * If a column is missing, or the groups become too many, the query reads all lines instead. */
#include "fields_private.h"

#include "code_vector_private.h"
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
/* The number of syntaxes with the bits that are defined. */
#define SYNTAXES_MAX 64u
/* In tide__logs_groups.required: no stream has enough labels. */
#define NEVER (1u << TIDE_LOGS_GROUP_NAMES_MAX)

struct dictionary {
    size_t name; /* Its index in the hints. */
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
    const struct tide_logs_hints *hints;
    size_t entries;
    /* The first groups have these syntaxes, with only the bits that matter. */
    uint8_t syntaxes[SYNTAXES_MAX];
    struct dictionary dictionaries[2 * TIDE_LOGS_GROUP_NAMES_MAX]; /* Sorted by name. */
    size_t dictionary_count;
    uint16_t *numbers; /* The group of each entry. A group may have no entries. */
    size_t group_count;
};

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

static void codes_replace(uint16_t *codes, size_t entries, const uint16_t *replacements)
{
#pragma GCC unroll 4
    for (size_t i = 0; i < entries; i++)
        codes[i] = replacements[codes[i]];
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
    codes_replace(codes, entries, merged);
}

/* Keeps only one of the values that can be converted, and gives each entry its own number. */
static bool take_values(struct grouper *g, struct dictionary *d, uint16_t *codes,
                        struct tide__logs_groups *out)
{
    const struct tide_logs_name_use *use = &g->hints->uses[d->name];
    double *numbers = tide_frame_reader_array(g->reader, d->count + 1, sizeof(*numbers));
    double *values = tide_frame_reader_array(g->reader, g->entries, sizeof(*values));
    uint16_t merged[TIDE__LOGS_FIELD_VALUES_MAX + 1] = {0}, converted = 0, kept = 0;

    if (numbers == NULL || values == NULL)
        return false;
    numbers[0] = (double)NAN;
    for (size_t i = 0; i < d->count; i++) {
        struct tide_slice text;
        uint16_t own = 0, *code;

        if (!tide__logs_field_text(d->values[i], &text) ||
            !use->convert(use->context, text, &numbers[i + 1]))
            numbers[i + 1] = (double)NAN;
        code = isnan(numbers[i + 1]) ? &own : &converted;
        if (*code == 0) {
            d->values[kept++] = d->values[i];
            *code = kept;
        }
        merged[i + 1] = *code;
    }
    for (size_t i = 0; i < g->entries; i++)
        values[i] = numbers[codes[i]];
    d->count = kept;
    codes_replace(codes, g->entries, merged);
    out->values = values;
    out->value_name = d->name;
    return true;
}

static bool add_field(struct grouper *g, size_t name, struct tide__logs_groups *out)
{
    const struct tide_slice text = g->hints->metadata_names[name];
    const struct tide_logs_name_use *use = g->hints->uses == NULL ? NULL : &g->hints->uses[name];
    struct tide__logs_field_column column;
    struct dictionary d = {.name = name};

    if (use != NULL && use->is_no_field)
        return true;
    if (!tide__logs_field_read(g->input, text, &column))
        return false;
    if (column.codes == NULL)
        return true;
    d.values = column.values;
    d.count = column.count;
    if (use != NULL && !isnan(use->threshold))
        merge_numbers(&d, use->threshold, column.codes, g->entries);
    /* Metadata of this name would take the place of the field. */
    if (use != NULL && use->convert != NULL &&
        tide__logs_metadata_find(&g->input->directory, text) == SIZE_MAX &&
        !take_values(g, &d, column.codes, out))
        return false;
    return refine(g, d, column.codes);
}

static bool add_metadata(struct grouper *g, struct tide__logs_decoded *metadata, size_t name)
{
    const size_t index =
        tide__logs_metadata_find(&g->input->directory, g->hints->metadata_names[name]);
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

/* Returns the names that a stream must have for the columns to suffice for a line, or NEVER. The
 * two sets have the names for which the line has a field, and for which its entry has metadata. */
static unsigned required_names(const struct tide_logs_hints *hints, uint8_t syntax, unsigned fields,
                               unsigned metadata)
{
    const bool is_uncovered = (syntax & hints->parsers) != 0;
    unsigned required = 0;

    /* Among the lines that a parser must read, only an object with a = has all its fields in
     * columns. */
    if (is_uncovered && ((syntax & TIDE__LOGS_IS_OBJECT) == 0 || (syntax & TIDE_LOGS_JSON) != 0 ||
                         hints->uses == NULL))
        return NEVER;
    for (size_t i = 0; hints->uses != NULL && i < hints->metadata_name_count; i++) {
        const struct tide_logs_name_use *use = &hints->uses[i];

        if (use->keyed_by != 0 &&
            !tide__logs_key_is_decided(syntax, use->keyed_by, hints->metadata_names[i],
                                       (fields >> i & 1) != 0))
            return NEVER;
        if (is_uncovered && !use->is_final)
            return NEVER;
        if (is_uncovered)
            required |= ~(fields | metadata) & 1u << i;
    }
    return required;
}

/* Returns the bits of a syntax that matter to a query. */
static uint8_t syntax_mask(const struct tide_logs_hints *hints)
{
    unsigned mask = TIDE__LOGS_IS_OBJECT | hints->parsers;

    for (size_t i = 0; hints->uses != NULL && i < hints->metadata_name_count; i++)
        mask |= hints->uses[i].keyed_by != 0 ? TIDE__LOGS_KEY_BITS : 0;
    TIDE_ASSERT(mask < SYNTAXES_MAX);
    return (uint8_t)mask;
}

/* Makes a group of each syntax, in the order of their first lines. */
static bool add_syntaxes(struct grouper *g)
{
    const uint8_t *syntaxes = tide__logs_syntaxes_read(g->input), mask = syntax_mask(g->hints);
    uint8_t numbers[SYNTAXES_MAX] = {0}; /* The group of each syntax, plus 1. */
    bool may_decide = false;
    size_t end;

    if (syntaxes == NULL)
        return false;
    /* The lines of a chunk mostly have one syntax, which memcmp() finds fastest. */
    end = memcmp(syntaxes, syntaxes + 1, g->entries - 1) == 0 ? 1 : g->entries;
    g->group_count = 0;
    for (size_t i = 0; i < end; i++) {
        const uint8_t syntax = syntaxes[i] & mask;

        if (numbers[syntax] == 0) {
            g->syntaxes[g->group_count++] = syntax;
            numbers[syntax] = (uint8_t)g->group_count;
            may_decide |= required_names(g->hints, syntax, NEVER - 1, 0) != NEVER;
        }
        g->numbers[i] = (uint16_t)(numbers[syntax] - 1);
    }
    return may_decide;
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
    TIDE_ASSERT(number < SYNTAXES_MAX);
    return number;
}

/* Appends the line and the metadata of a group, with only what the dictionaries have. Returns its
 * required names. */
static unsigned print_group(const struct grouper *g, size_t number, struct tide_buf *line,
                            struct tide_buf *metadata)
{
    size_t codes[2 * TIDE_LOGS_GROUP_NAMES_MAX] = {0};
    const uint8_t syntax = g->syntaxes[codes_of(g, number, codes)];
    const bool is_object = (syntax & TIDE__LOGS_IS_OBJECT) != 0;
    unsigned field_names = 0, metadata_names = 0;
    const char *separator = is_object ? "\"" : "";

    tide_buf_str(line, is_object ? "{" : "");
    for (size_t i = 0; i < g->dictionary_count; i++) {
        const struct dictionary *d = &g->dictionaries[i];

        if (codes[i] == 0)
            continue;
        if (d->is_metadata) {
            metadata_names |= 1u << d->name;
            tide_buf_bytes(metadata, g->hints->metadata_names[d->name]);
            tide_buf_bytes(metadata, d->values[codes[i] - 1]);
        } else {
            field_names |= 1u << d->name;
            tide_buf_str(line, separator);
            tide_buf_slice(line, g->hints->metadata_names[d->name]);
            tide_buf_str(line, is_object ? "\":" : "=");
            tide_buf_slice(line, d->values[codes[i] - 1]);
            separator = is_object ? ",\"" : " ";
        }
    }
    tide_buf_str(line, is_object ? "}\n" : "\n");
    return required_names(g->hints, syntax, field_names, metadata_names);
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
    uint16_t *required = tide_frame_reader_array(g->reader, g->group_count, sizeof(*required));
    struct tide_buf lines = {0}, metadata = {0};

    TIDE_ASSERT(g->group_count > 0);
    TIDE_ASSERT(g->group_count <= GROUPS_MAX);
    groups->decided = tide_frame_reader_array(g->reader, g->group_count, sizeof(bool));
    if (line_offsets == NULL || metadata_offsets == NULL || required == NULL ||
        groups->decided == NULL)
        return false;
    line_offsets[0] = metadata_offsets[0] = 0;
    for (size_t i = 0; i < g->group_count; i++) {
        required[i] = (uint16_t)print_group(g, i, &lines, &metadata);
        if (required[i] != 0)
            groups->required = required;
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
                        .hints = hints,
                        .entries = input->directory.lines.count,
                        .group_count = 1};

    if (hints->metadata_name_count > TIDE_LOGS_GROUP_NAMES_MAX ||
        (hints->parsers != 0 && input->directory.syntaxes.len == 0))
        return;
    g.numbers = tide_frame_reader_array(g.reader, g.entries, sizeof(*g.numbers));
    if (g.numbers == NULL)
        return;
    memset(g.numbers, 0, g.entries * sizeof(*g.numbers));
    if (hints->parsers != 0 && !add_syntaxes(&g))
        return;
    for (size_t i = 0; i < hints->metadata_name_count; i++)
        if ((hints->parsers != 0 && !add_field(&g, i, out)) || !add_metadata(&g, metadata, i))
            return;
    for (size_t i = 0; i < g.entries; i++)
        TIDE_ASSERT_SLOW(g.numbers[i] < g.group_count);
    if (print_groups(&g, out))
        out->numbers = g.numbers;
}

bool tide__logs_groups_read(struct tide__logs_input *input, const struct tide_logs_hints *hints,
                            struct tide__logs_decoded *metadata, struct tide__logs_groups *groups)
{
    if (!groups->is_tried)
        group(input, hints, metadata, groups);
    groups->is_tried = true;
    return groups->numbers != NULL;
}

bool tide__logs_groups_decide(struct tide__logs_groups *groups, const struct tide_logs_hints *hints,
                              struct tide_labels stream)
{
    unsigned labels = 0;
    bool are_all_decided = true;

    if (groups->required == NULL)
        return true;
    for (size_t i = 0; i < hints->metadata_name_count; i++)
        if (tide_labels_get(stream, hints->metadata_names[i]).len > 0)
            labels |= 1u << i;
    for (size_t i = 0; i < groups->representatives.count; i++) {
        groups->decided[i] = (groups->required[i] & ~labels) == 0;
        are_all_decided &= groups->decided[i];
    }
    groups->representatives.selected = groups->decided;
    return are_all_decided;
}
