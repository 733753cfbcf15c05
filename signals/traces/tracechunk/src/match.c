/* Finds the spans of a chunk that satisfy a condition, without building any.
 *
 * tide_predicate_select() asks for one leaf at a time, and only while that can change the result,
 * so the other columns are never read. A column has few distinct values, so a leaf is tested once
 * for each entry of its dictionary. Only if one passes are the numbers of the rows decoded, and the
 * rows with a passing entry marked as found. */
#define _GNU_SOURCE /* memmem() */
#include "decoder_private.h"

#include "tide/base/assert.h"
#include "tide/base/waiter.h"

/* With more texts, a search for each of them costs more than a test of each value. */
#define SEARCHED_TEXTS_MAX 4u

struct match {
    struct tide_traces_decoder *decoder;
    size_t row_count;
    bool *found;  /* For each row: the current leaf holds. All are false unless has_found is set. */
    bool *passes; /* For each entry of a dictionary, and first for the rows without one. */
    bool has_found;
    bool has_whole_traces;
};

static void rows_mark(struct match *m, const uint32_t *numbers)
{
    for (size_t row = 0; row < m->row_count; row++)
        m->found[row] |= m->passes[numbers[row]];
    m->has_found = true;
}

/* ---- Attributes ---- */

/* One search in all values costs far less than a test of each. */
static bool may_contain(const struct tide__column *column, const struct tide_predicate *leaf)
{
    if (leaf->text_count == 0 || leaf->text_count > SEARCHED_TEXTS_MAX || leaf->ignores_case ||
        column->entries.len == 0)
        return true;
    for (const struct tide_slice *text = leaf->texts; text < leaf->texts + leaf->text_count; text++)
        if (text->len == 0 ||
            memmem(column->entries.ptr, column->entries.len, text->ptr, text->len) != NULL)
            return true;
    return false;
}

static void columns_test(struct match *m, const struct tide_predicate *leaf)
{
    struct tide_traces_decoder *d = m->decoder;

    if (!tide__section_decode(d, TIDE__ATTRIBUTES))
        return;
    for (uint32_t i = 0; i < d->attributes.count; i++) {
        struct tide__column *column = &d->attributes.columns[i];
        bool any = false;

        if ((i > 0 && !tide_slice_eq(column->key, leaf->name)) || !tide__column_open(d, column) ||
            !may_contain(column, leaf) || !tide__column_texts(d, column))
            continue;
        TIDE_ASSERT(column->values.count <= m->row_count); /* `passes` has room for them. */
        for (uint32_t number = 1; number <= column->values.count; number++) {
            m->passes[number] =
                tide_attribute_leaf_holds(leaf, TIDE_PLACE_SPAN, column->values.texts[number]);
            any |= m->passes[number];
        }
        if (any && tide__column_rows(d, column))
            rows_mark(m, column->values.rows);
    }
}

static void place_test(struct match *m, enum tide_attribute_place place,
                       const struct tide_predicate *leaf)
{
    struct tide_traces_decoder *d = m->decoder;
    const uint32_t count = tide__place_count(d, place);
    bool any = false;

    TIDE_ASSERT(count <= m->row_count);
    for (uint32_t number = 1; number <= count; number++) {
        m->passes[number] =
            tide_attribute_leaf_holds(leaf, place, tide__place_field(d, place, number));
        any |= m->passes[number];
    }
    if (any && place != TIDE_PLACE_SCOPE)
        rows_mark(m, place == TIDE_PLACE_RESOURCE ? d->row_resources : d->columns[place].rows);
    for (size_t row = 0; any && place == TIDE_PLACE_SCOPE && row < m->row_count; row++)
        m->found[row] |= m->passes[d->operations[d->columns[TIDE__OPERATIONS].rows[row]].scope];
    m->has_found |= any;
}

static void attributes_test(struct match *m, const struct tide_predicate *leaf)
{
    if ((leaf->source >> TIDE_PLACE_SPAN & 1) != 0)
        columns_test(m, leaf);
    for (unsigned place = TIDE_PLACE_EVENTS; place < TIDE_PLACES; place++)
        if ((leaf->source >> place & 1) != 0)
            place_test(m, place, leaf);
}

/* ---- Other fields ---- */

/* Sets those members of a span that an entry in the dictionary of a section has. */
static void entry_get(struct tide_traces_decoder *d, enum tide__section section, uint32_t number,
                      struct tide_span *span)
{
    if (section == TIDE__RESOURCES) {
        span->resource = d->resources[number];
    } else if (section == TIDE__OPERATIONS) {
        span->name = d->operations[number].name;
        span->kind = d->operations[number].kind;
        span->status = d->operations[number].status;
        span->scope = &d->scopes[d->operations[number].scope];
    } else if (section == TIDE__EVENTS) {
        span->events = d->columns[section].texts[number];
    } else if (section == TIDE__LINKS) {
        span->links = d->columns[section].texts[number];
    } else {
        (void)tide_frame_expect(&d->reader,
                                tide__rest_unpack(d->columns[section].texts[number], span));
    }
}

static void dictionary_test(struct match *m, const struct tide_predicate *leaf,
                            enum tide__section section)
{
    struct tide_traces_decoder *d = m->decoder;
    struct tide_span span = {.id = 0};
    uint32_t count;
    bool any;

    if (!tide__section_decode(d, section))
        return;
    count = section == TIDE__RESOURCES ? d->resource_count : d->columns[section].count;
    TIDE_ASSERT(count <= m->row_count);
    /* A span without an entry still has a status message, which is empty. */
    any = m->passes[0] = section == TIDE__REST && tide_span_leaf_test(leaf, &span) != TIDE_TRUTH_NO;
    for (uint32_t number = 1; number <= count; number++) {
        entry_get(d, section, number, &span);
        m->passes[number] = tide_span_leaf_test(leaf, &span) != TIDE_TRUTH_NO;
        any |= m->passes[number];
    }
    if (any)
        rows_mark(m, section == TIDE__RESOURCES ? d->row_resources : d->columns[section].rows);
}

static void durations_test(struct match *m, const struct tide_predicate *leaf)
{
    const struct tide_traces_decoder *d = m->decoder;
    const double min = leaf->min, max = leaf->max;

    TIDE_ASSERT(leaf->op == TIDE_PREDICATE_RANGE);
    m->has_found = tide__section_decode(m->decoder, TIDE__TIMES);
    for (size_t row = 0; m->has_found && row < m->row_count; row++)
        m->found[row] =
            ((double)d->durations_ns[row] >= min) & ((double)d->durations_ns[row] <= max);
}

static void ids_test(struct match *m, const struct tide_predicate *leaf, const bool *candidates)
{
    const struct tide_traces_decoder *d = m->decoder;
    struct tide_span span = {.id = 0};

    m->has_found = tide__section_decode(m->decoder, TIDE__IDS);
    for (size_t row = 0; m->has_found && row < m->row_count; row++) {
        memcpy(&span.id, d->ids + row * sizeof(span.id), sizeof(span.id));
        span.parent_id = d->parents[row];
        m->found[row] = candidates[row] && tide_span_leaf_test(leaf, &span) != TIDE_TRUTH_NO;
    }
}

static double fragment_duration_ns(const struct tide_traces_decoder *d, size_t fragment)
{
    int64_t end_ns = d->fragments[fragment].min_ns;

    for (size_t row = d->first_rows[fragment]; row < d->first_rows[fragment + 1]; row++)
        if (d->starts_ns[row] + d->durations_ns[row] > end_ns)
            end_ns = d->starts_ns[row] + d->durations_ns[row];
    return (double)(end_ns - d->fragments[fragment].min_ns);
}

static void traces_test(struct match *m, const struct tide_predicate *leaf)
{
    struct tide_traces_decoder *d = m->decoder;
    const bool is_id = leaf->source == TIDE_SPAN_FIELD_TRACE_ID;

    if (!is_id && !tide__section_decode(d, TIDE__TIMES))
        return;
    for (size_t i = 0; i < d->table.fragment_count; i++) {
        const double duration_ns = is_id ? 0 : fragment_duration_ns(d, i);

        if (is_id ? tide_predicate_allows_text(leaf, tide_span_id_text(&d->fragments[i].id))
                  : tide_predicate_allows_range(leaf, duration_ns, duration_ns)) {
            memset(m->found + d->first_rows[i], true, d->fragments[i].span_count);
            m->has_found = true;
        }
    }
}

/* ---- Conditions ---- */

/* Marks the rows for which a leaf holds, at least among the candidates. */
static void leaf_test(struct match *m, const struct tide_predicate *leaf, const bool *candidates)
{
    switch (leaf->source) {
    case TIDE_SPAN_FIELD_SERVICE:
        dictionary_test(m, leaf, TIDE__RESOURCES);
        break;
    case TIDE_SPAN_FIELD_NAME:
    case TIDE_SPAN_FIELD_SCOPE_NAME:
    case TIDE_SPAN_FIELD_SCOPE_VERSION:
    case TIDE_SPAN_FIELD_KIND:
    case TIDE_SPAN_FIELD_STATUS:
        dictionary_test(m, leaf, TIDE__OPERATIONS);
        break;
    case TIDE_SPAN_FIELD_STATUS_MESSAGE:
        dictionary_test(m, leaf, TIDE__REST);
        break;
    case TIDE_SPAN_FIELD_EVENT_NAME:
        dictionary_test(m, leaf, TIDE__EVENTS);
        break;
    case TIDE_SPAN_FIELD_LINK_TRACE_ID:
    case TIDE_SPAN_FIELD_LINK_SPAN_ID:
        dictionary_test(m, leaf, TIDE__LINKS);
        break;
    case TIDE_SPAN_FIELD_DURATION:
        durations_test(m, leaf);
        break;
    case TIDE_SPAN_FIELD_ID:
    case TIDE_SPAN_FIELD_PARENT_ID:
        ids_test(m, leaf, candidates);
        break;
    case TIDE_SPAN_FIELD_TRACE_ID:
    case TIDE_SPAN_FIELD_TRACE_DURATION:
        traces_test(m, leaf);
        break;
    default:
        TIDE_ASSERT(tide_span_leaf_is_attribute(leaf));
        attributes_test(m, leaf);
    }
}

static void narrow(void *context, const struct tide_predicate *leaf, enum tide_truth excluded,
                   bool *candidates)
{
    struct match *m = context;
    enum tide_err *err = &m->decoder->reader.err;
    const bool wanted = excluded == TIDE_TRUTH_NO;

    /* Each leaf may run a regular expression over the whole chunk. */
    if (*err != TIDE_OK || (*err = tide_waiter_check(false)) != TIDE_OK)
        return;
    if (leaf->source == TIDE_SPAN_FIELD_TRACE_DURATION && !m->has_whole_traces)
        return;
    m->passes[0] = false;
    leaf_test(m, leaf, candidates);
    if (!m->has_found) {
        if (wanted)
            memset(candidates, false, m->row_count);
        return;
    }
    for (size_t row = 0; row < m->row_count; row++)
        candidates[row] &= m->found[row] == wanted;
    memset(m->found, false, m->row_count);
    m->has_found = false;
}

enum tide_err tide_traces_decoder_match(struct tide_traces_decoder *d,
                                        const struct tide_predicate *condition,
                                        bool has_whole_traces, bool *matches, bool *any,
                                        struct tide_diag *diag)
{
    const size_t count = d->table.span_count;
    struct match m = {.decoder = d, .row_count = count, .has_whole_traces = has_whole_traces};
    struct tide_predicate_selector selector = {.count = count, .narrow = narrow, .context = &m};
    bool *candidates;

    if (d->marks == NULL)
        d->marks = tide_frame_reader_array(
            &d->reader, (3 + TIDE_PREDICATE_SCRATCH_ARRAYS) * count + 1, sizeof(bool));
    if (d->marks == NULL)
        return tide__decoder_result(d, diag);
    candidates = memset(d->marks, true, count);
    m.found = memset(d->marks + count, false, count);
    m.passes = d->marks + 2 * count;
    selector.scratch = m.passes + count + 1;
    *any = tide_predicate_select(condition, &selector, candidates) && d->reader.err == TIDE_OK;
    for (size_t i = 0; matches != NULL && i < d->table.fragment_count; i++)
        matches[i] =
            *any && memchr(candidates + d->first_rows[i], true, d->fragments[i].span_count) != NULL;
    return tide__decoder_result(d, diag);
}
