/* Tests the leaves of a predicate against the columns of a chunk.
 *
 * The tree is evaluated for each run, because the labels of streams differ. Any other leaf is
 * tested once for the whole chunk, when the first run needs it, and gives a truth for each entry:
 *
 * - Metadata is decoded, so it is always yes or no.
 * - A field with a column is tested once for each value of its dictionary. It is maybe for the odd
 *   lines that the column does not cover, and for values with escapes.
 * - The text of lines is searched in their ids and templates. That gives no for all entries if it
 *   is absent. Otherwise the query searches the lines, which is as fast as it would be here. */
#include "select_private.h"

#include "fields_private.h"
#include "metadata_private.h"
#include "prefilter_private.h"
#include "template_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/hex.h"
#include "tide/base/waiter.h"

/* Further leaves are maybe, so that they cannot multiply the work and memory for a chunk. */
#define LEAVES_MAX 64u
/* Each takes a pass over the templates. */
#define SEARCHED_TEXTS_MAX 8u
#define SEARCHED_PIECES_MAX 3u
/* A test of a value may run a regular expression. The deadline is checked after so many. */
#define VALUES_PER_CHECK 64u

struct tide__logs_leaf_result {
    const struct tide_predicate *leaf;
    const uint8_t *truths; /* An enum tide_truth for each entry. NULL: all have `truth`. */
    enum tide_truth truth;
};

static struct tide__logs_leaf_result for_all(enum tide_truth truth)
{
    return (struct tide__logs_leaf_result){.truth = truth};
}

static enum tide_truth value_test(const struct tide_predicate *leaf, struct tide_slice value)
{
    return tide_truth_of(tide_predicate_allows_text(leaf, value) &&
                         (leaf->accepts == NULL || leaf->accepts(leaf->context, &value)));
}

/* Returns whether to go on with value i of a column. */
static bool may_go_on(struct tide_frame_reader *reader, const struct tide_predicate *leaf, size_t i)
{
    if (leaf->accepts != NULL && i % VALUES_PER_CHECK == 0 && reader->err == TIDE_OK)
        reader->err = tide_waiter_check(false);
    return reader->err == TIDE_OK;
}

static bool can_search(const struct tide_predicate *leaf)
{
    return leaf->op != TIDE_PREDICATE_EXISTS && !leaf->ignores_case &&
           leaf->text_count <= SEARCHED_TEXTS_MAX;
}

/* ---- The text of lines ---- */

/* Notes the bytes that the escape behind a backslash may stand for. Padding follows the text. */
static void escape_note(const uint8_t *escape, bool *escaped)
{
    uint64_t code;

    if (*escape == '"' || *escape == '\\' || *escape == '/' || *escape == '\'')
        escaped[*escape] = true;
    if (*escape != 'u')
        return;
    /* A variable may have overwritten the digits. */
    if (!tide_hex_parse_u64((struct tide_slice){escape + 1, 4}, &code))
        memset(escaped, true, UINT8_MAX + 1);
    else if (code < 0x80)
        escaped[code] = true;
    else
        memset(escaped + 0x80, true, 0x80);
}

/* Sets s->escaped. Returns false if the reader has failed. */
static bool escapes_find(struct tide__logs_selector *s)
{
    const uint8_t *at, *end;
    bool *escaped;

    if (s->escaped != NULL)
        return true;
    escaped = tide_frame_reader_array(&s->input->reader, UINT8_MAX + 1, sizeof(*escaped));
    if (escaped == NULL || !tide__logs_column_read_templates(s->input, s->lines))
        return false;
    /* Letters stand for control bytes, and each invalid byte becomes a space. */
    for (unsigned c = 0; c <= UINT8_MAX; c++)
        escaped[c] = c <= ' ';
    at = s->lines->templates;
    end = at + s->lines->template_offsets[s->lines->template_count];
    while ((at = memchr(at, '\\', (size_t)(end - at))) != NULL)
        escape_note(++at, escaped);
    s->escaped = escaped;
    return true;
}

static bool lines_may_contain(struct tide__logs_selector *s, struct tide_slice text)
{
    return tide__logs_ids_may_contain(s->input, s->lines, text) &&
           tide__logs_templates_may_contain(s->input, s->lines, text);
}

/* Returns false if no parser can take a text from a line. The pieces between the bytes that may
 * have been escaped are in the line as they are. Longer ones are searched first. */
static bool values_may_contain(struct tide__logs_selector *s, struct tide_slice text)
{
    struct tide_slice pieces[SEARCHED_PIECES_MAX] = {{NULL, 0}};

    if (!escapes_find(s))
        return false;
    for (size_t start = 0, end = 0; start < text.len; start = ++end) {
        struct tide_slice piece;

        while (end < text.len && !s->escaped[text.ptr[end]])
            end++;
        piece = (struct tide_slice){text.ptr + start, end - start};
        for (size_t i = 0; i < SEARCHED_PIECES_MAX; i++) {
            const struct tide_slice other = pieces[i];

            if (piece.len > other.len) {
                pieces[i] = piece;
                piece = other;
            }
        }
    }
    for (size_t i = 0; i < SEARCHED_PIECES_MAX && pieces[i].len > 0; i++)
        if (!lines_may_contain(s, pieces[i]))
            return false;
    return true;
}

/* Returns false if no line has a text of a leaf. */
static bool text_may_occur(struct tide__logs_selector *s, const struct tide_predicate *leaf)
{
    enum tide_err *err = &s->input->reader.err;
    bool may_hold = true;

    /* Templates say little about a number, which is what fields often are. */
    if (leaf->source != TIDE_LOGS_FIELD_LINE && s->filter.may_hold != NULL && *err == TIDE_OK)
        *err = s->filter.may_hold(s->filter.context, leaf, &may_hold);
    if (!may_hold || *err != TIDE_OK)
        return false;
    if (!can_search(leaf) || !s->lines->column->has_templates)
        return true;
    for (size_t i = 0; i < leaf->text_count; i++)
        if (leaf->source == TIDE_LOGS_FIELD_LINE ? lines_may_contain(s, leaf->texts[i])
                                                 : values_may_contain(s, leaf->texts[i]))
            return true;
    return false;
}

/* ---- Fields ---- */

/* Returns the truth of a leaf for a line, from that for its value in the column. */
static uint8_t field_truth(const struct tide_predicate *leaf, uint8_t syntax, bool has_value,
                           uint8_t of_value)
{
    const unsigned parsers = leaf->source & (TIDE_LOGS_JSON | TIDE_LOGS_LOGFMT);
    const unsigned parser =
        (syntax & TIDE__LOGS_IS_OBJECT) != 0 ? TIDE_LOGS_JSON : TIDE_LOGS_LOGFMT;

    if ((leaf->source & TIDE_LOGS_FIELD_BY_KEY) != 0)
        return tide__logs_key_is_decided(syntax, parsers, leaf->name, has_value) ? of_value
                                                                                 : TIDE_TRUTH_MAYBE;
    if ((syntax & parsers) != 0)
        return TIDE_TRUTH_MAYBE;
    return (parsers & parser) != 0 ? of_value : TIDE_TRUTH_NO;
}

/* Gets the truth for each entry. Returns false if there is no column, or the reader has failed. */
static bool column_test(struct tide__logs_input *input, const struct tide_predicate *leaf,
                        uint8_t *truths)
{
    uint8_t by_code[TIDE__LOGS_FIELD_VALUES_MAX + 1] = {TIDE_TRUTH_NO};
    struct tide__logs_field_column column;

    if (!tide__logs_field_read(input, leaf->name, &column))
        return false;
    for (size_t i = 0; i < column.count; i++) {
        struct tide_slice text;

        if (!may_go_on(&input->reader, leaf, i))
            return false;
        by_code[i + 1] =
            (uint8_t)(tide__logs_field_text(column.values[i], &text) ? value_test(leaf, text)
                                                                     : TIDE_TRUTH_MAYBE);
    }
    for (size_t i = 0; i < input->directory.lines.count; i++) {
        const uint16_t code = column.codes == NULL ? 0 : column.codes[i];

        truths[i] = field_truth(leaf, input->syntaxes[i], code != 0, by_code[code]);
    }
    return true;
}

static struct tide__logs_leaf_result field_test(struct tide__logs_selector *s,
                                                const struct tide_predicate *leaf)
{
    struct tide_frame_reader *reader = &s->input->reader;
    const size_t entries = s->input->directory.lines.count;
    uint8_t *truths = tide__logs_syntaxes_read(s->input) == NULL
                          ? NULL
                          : tide_frame_reader_array(reader, entries, sizeof(*truths));
    const void *mark = tide_arena_mark(reader->arena);
    const bool has_column = truths != NULL && column_test(s->input, leaf, truths);

    tide_arena_rewind(reader->arena, mark);
    if (!has_column)
        return for_all(text_may_occur(s, leaf) ? TIDE_TRUTH_MAYBE : TIDE_TRUTH_NO);
    /* The templates are worth a search only if odd lines are all that would need them. */
    if (memchr(truths, TIDE_TRUTH_YES, entries) == NULL &&
        memchr(truths, TIDE_TRUTH_MAYBE, entries) != NULL && !text_may_occur(s, leaf))
        return for_all(TIDE_TRUTH_NO);
    return (struct tide__logs_leaf_result){.truths = truths};
}

/* ---- Metadata ---- */

static bool ids_may_have_text(struct tide__logs_input *input, struct tide__logs_decoded *decoded,
                              const struct tide_predicate *leaf)
{
    if (!can_search(leaf))
        return true;
    for (size_t i = 0; i < leaf->text_count; i++)
        if (tide__logs_ids_may_contain(input, decoded, leaf->texts[i]))
            return true;
    return false;
}

static bool template_has_variables(const struct tide__logs_decoded *decoded, uint32_t number)
{
    const uint32_t *offsets = decoded->template_offsets + number;

    return memchr(decoded->templates + offsets[0], TIDE__LOGS_FILLER, offsets[1] - offsets[0]) !=
           NULL;
}

/* Tests value i of a column. `known` has the truth of each template, or maybe. A template without
 * variables is the value itself, so it is tested only once. */
static uint8_t metadata_value_test(const struct tide_predicate *leaf,
                                   const struct tide__logs_decoded *decoded, size_t i,
                                   uint8_t *known)
{
    struct tide_slice value = tide__logs_value(decoded, i);
    const uint32_t number = decoded->template_numbers == NULL ? 0 : decoded->template_numbers[i];
    uint8_t truth = known[number];

    if (truth != TIDE_TRUTH_MAYBE)
        return truth;
    if (decoded->column->name.len > 0 || tide_logs_metadata_get(value, leaf->name, &value))
        truth = (uint8_t)value_test(leaf, value);
    else
        truth = TIDE_TRUTH_NO;
    if (leaf->accepts != NULL && decoded->template_numbers != NULL &&
        !template_has_variables(decoded, number))
        known[number] = truth;
    return truth;
}

static struct tide__logs_leaf_result metadata_test(struct tide__logs_selector *s,
                                                   const struct tide_predicate *leaf)
{
    struct tide_frame_reader *reader = &s->input->reader;
    const size_t entries = s->input->directory.lines.count;
    const size_t index = tide__logs_metadata_find(&s->input->directory, leaf->name);
    struct tide__logs_decoded *decoded = index == SIZE_MAX ? NULL : &s->metadata[index];
    const void *mark;
    uint8_t *truths, *known;

    if (decoded == NULL || !ids_may_have_text(s->input, decoded, leaf) ||
        !tide__logs_column_read(s->input, decoded))
        return for_all(TIDE_TRUTH_NO);
    truths = tide_frame_reader_array(reader, entries, sizeof(*truths));
    mark = tide_arena_mark(reader->arena);
    known = tide_frame_reader_array(reader, decoded->template_count + 1, sizeof(*known));
    if (truths == NULL || known == NULL)
        return for_all(TIDE_TRUTH_NO);
    memset(truths, TIDE_TRUTH_NO, entries);
    memset(known, TIDE_TRUTH_MAYBE, decoded->template_count + 1);
    for (size_t i = 0; i < decoded->column->count && may_go_on(reader, leaf, i); i++)
        truths[tide__logs_row(decoded->rows, i)] = metadata_value_test(leaf, decoded, i, known);
    tide_arena_rewind(reader->arena, mark);
    return (struct tide__logs_leaf_result){.truths = truths};
}

/* ---- Runs ---- */

struct run {
    struct tide__logs_selector *selector;
    struct tide_labels stream;
    size_t first, count;
};

static struct tide__logs_leaf_result leaf_test(struct run *run, const struct tide_predicate *leaf)
{
    struct tide__logs_selector *s = run->selector;
    struct tide__logs_leaf_result result;

    if (leaf->source == TIDE_LOGS_FIELD_STREAM) {
        const struct tide_slice value = tide_labels_get(run->stream, leaf->name);

        return for_all(value.len > 0 && may_go_on(&s->input->reader, leaf, 0)
                           ? value_test(leaf, value)
                           : TIDE_TRUTH_NO);
    }
    for (size_t i = 0; i < s->result_count; i++)
        if (s->results[i].leaf == leaf)
            return s->results[i];
    if (s->result_count == LEAVES_MAX || s->input->reader.err != TIDE_OK)
        return for_all(TIDE_TRUTH_MAYBE);
    if (leaf->source == TIDE_LOGS_FIELD_METADATA)
        result = metadata_test(s, leaf);
    else if (leaf->source == TIDE_LOGS_FIELD_LINE || leaf->source == TIDE_LOGS_FIELD_PARSED)
        result = for_all(text_may_occur(s, leaf) ? TIDE_TRUTH_MAYBE : TIDE_TRUTH_NO);
    else
        result = field_test(s, leaf);
    result.leaf = leaf;
    s->results[s->result_count++] = result;
    return result;
}

static void narrow(void *context, const struct tide_predicate *leaf, enum tide_truth excluded,
                   bool *candidates)
{
    struct run *run = context;
    const struct tide__logs_leaf_result result = leaf_test(run, leaf);

    if (result.truths == NULL && result.truth == excluded)
        memset(candidates, false, run->count);
    for (size_t i = 0; result.truths != NULL && i < run->count; i++)
        candidates[i] &= result.truths[run->first + i] != excluded;
}

bool *tide__logs_select_all(struct tide__logs_selector *s, size_t first, size_t end)
{
    struct tide_frame_reader *reader = &s->input->reader;
    const size_t entries = s->input->directory.lines.count;

    TIDE_ASSERT(first <= end);
    TIDE_ASSERT(end <= entries);
    if (s->candidates == NULL) {
        s->results = tide_frame_reader_array(reader, LEAVES_MAX, sizeof(*s->results));
        s->scratch = tide_frame_reader_array(reader, entries, TIDE_PREDICATE_SCRATCH_ARRAYS);
        s->candidates = tide_frame_reader_array(reader, entries, sizeof(*s->candidates));
    }
    if (reader->err != TIDE_OK)
        return NULL;
    memset(s->candidates + first, true, end - first);
    return s->candidates;
}

bool tide__logs_select(struct tide__logs_selector *s, const struct tide_predicate *predicate,
                       struct tide_labels stream, size_t first, size_t end)
{
    struct run run = {s, stream, first, end - first};
    const struct tide_predicate_selector selector = {run.count, s->scratch, narrow, &run};

    return tide_predicate_select(predicate, &selector, s->candidates + first) &&
           s->input->reader.err == TIDE_OK;
}
