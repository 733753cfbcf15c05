/* Finds the spans of a chunk that satisfy a condition, without building any.
 *
 * A condition is a list of tests that must all hold, in which some are alternatives. A column has
 * few distinct values, so a test runs once for each entry of its dictionary. Only if one passes are
 * the numbers of the rows decoded, and the rows with a passing entry marked as found. After the
 * last alternative, the rows that were not found stop being candidates. The search ends as soon as
 * none is left, and the remaining columns are never read. */
#define _GNU_SOURCE /* memmem() */
#include "decoder_private.h"

#include "tide/base/assert.h"
#include "tide/base/waiter.h"

struct match {
    struct tide_traces_decoder *decoder;
    size_t row_count;
    bool *candidates; /* For each row: it has passed all tests so far. */
    bool *found;      /* For each row: it has passed one of the current alternatives. */
    bool *passes;     /* For each entry of a dictionary, from 1. The first item stays false. */
    bool has_found;
};

static void rows_mark(struct match *m, const uint32_t *numbers)
{
    for (size_t row = 0; row < m->row_count; row++)
        m->found[row] |= m->passes[numbers[row]];
    m->has_found = true;
}

/* Keeps the candidates that were found, and returns whether there are any. */
static bool candidates_narrow(struct match *m)
{
    bool any = false;

    for (size_t row = 0; m->has_found && row < m->row_count; row++) {
        m->candidates[row] &= m->found[row];
        any |= m->candidates[row];
    }
    memset(m->found, 0, m->row_count);
    m->has_found = false;
    return any;
}

/* One search in all values costs far less than a test of each. */
static bool may_contain(const struct tide__column *column, struct tide_slice substring)
{
    return substring.len == 0 || column->entries.len == 0 ||
           memmem(column->entries.ptr, column->entries.len, substring.ptr, substring.len) != NULL;
}

static void columns_test(struct match *m, const struct tide_attribute_test *test)
{
    struct tide_traces_decoder *d = m->decoder;

    if (!tide__section_decode(d, TIDE__ATTRIBUTES))
        return;
    for (uint32_t i = 0; i < d->attributes.count; i++) {
        struct tide__column *column = &d->attributes.columns[i];
        bool any = false;

        if ((i > 0 && !tide_slice_eq(column->key, test->key)) || !tide__column_open(d, column) ||
            !may_contain(column, test->substring) || !tide__column_texts(d, column))
            continue;
        TIDE_ASSERT(column->values.count <= m->row_count); /* `passes` has room for them. */
        for (uint32_t number = 1; number <= column->values.count; number++) {
            m->passes[number] =
                tide_attribute_test_holds(test, TIDE_PLACE_SPAN, column->values.texts[number]);
            any |= m->passes[number];
        }
        if (any && tide__column_rows(d, column))
            rows_mark(m, column->values.rows);
    }
}

static void place_test(struct match *m, enum tide_attribute_place place,
                       const struct tide_attribute_test *test)
{
    struct tide_traces_decoder *d = m->decoder;
    const uint32_t count = tide__place_count(d, place);
    bool any = false;

    TIDE_ASSERT(count <= m->row_count);
    for (uint32_t number = 1; number <= count; number++) {
        m->passes[number] =
            tide_attribute_test_holds(test, place, tide__place_field(d, place, number));
        any |= m->passes[number];
    }
    if (any && place != TIDE_PLACE_SCOPE)
        rows_mark(m, place == TIDE_PLACE_RESOURCE ? d->row_resources : d->columns[place].rows);
    for (size_t row = 0; any && place == TIDE_PLACE_SCOPE && row < m->row_count; row++)
        m->found[row] |= m->passes[d->operations[d->columns[TIDE__OPERATIONS].rows[row]].scope];
    m->has_found |= any;
}

/* These three return whether candidates are left. */

static bool attributes_test(struct match *m, const struct tide_span_condition *condition)
{
    enum tide_err *err = &m->decoder->reader.err;

    for (size_t i = 0; i < condition->attribute_count; i++) {
        const struct tide_attribute_test *test = &condition->attributes[i];

        /* Each test may run a regular expression over the whole chunk. */
        if (*err != TIDE_OK || (*err = tide_waiter_check(false)) != TIDE_OK)
            return false;
        if ((test->ignored_places >> TIDE_PLACE_SPAN & 1) == 0)
            columns_test(m, test);
        for (unsigned place = TIDE_PLACE_EVENTS; place < TIDE_PLACES; place++)
            if ((test->ignored_places >> place & 1) == 0)
                place_test(m, place, test);
        if (!test->or_next && !candidates_narrow(m))
            return false;
    }
    return true;
}

static bool operations_test(struct match *m, const struct tide_span_condition *condition)
{
    struct tide_traces_decoder *d = m->decoder;

    if (!condition->is_error && condition->name.len == 0 && condition->service.len == 0)
        return true;
    if (!tide__section_decode(d, TIDE__OPERATIONS))
        return false;
    TIDE_ASSERT(d->columns[TIDE__OPERATIONS].count <= m->row_count);
    for (uint32_t i = 1; i <= d->columns[TIDE__OPERATIONS].count; i++) {
        const struct tide__operation *operation = &d->operations[i];

        m->passes[i] =
            (!condition->is_error || operation->status == TIDE_SPAN_STATUS_ERROR) &&
            (condition->name.len == 0 || tide_slice_eq(condition->name, operation->name)) &&
            (condition->service.len == 0 ||
             tide_slice_eq(condition->service, d->resources[operation->resource]->service));
    }
    rows_mark(m, d->columns[TIDE__OPERATIONS].rows);
    return candidates_narrow(m);
}

static bool durations_test(struct match *m, int64_t min_ns)
{
    if (min_ns <= 0)
        return true;
    m->has_found = tide__section_decode(m->decoder, TIDE__TIMES);
    for (size_t row = 0; m->has_found && row < m->row_count; row++)
        m->found[row] = m->decoder->durations_ns[row] >= min_ns;
    return candidates_narrow(m);
}

enum tide_err tide_traces_decoder_match(struct tide_traces_decoder *d,
                                        const struct tide_span_condition *condition, bool *matches,
                                        bool *any, struct tide_diag *diag)
{
    const size_t count = d->table.span_count;
    struct match m;

    if (d->marks == NULL &&
        (d->marks = tide_frame_reader_array(&d->reader, 3 * count + 1, sizeof(bool))) == NULL)
        return tide__decoder_result(d, diag);
    m = (struct match){d, count, d->marks, d->marks + count, d->marks + 2 * count, false};
    memset(m.candidates, true, count);
    memset(m.found, false, count);
    m.passes[0] = false;
    *any = operations_test(&m, condition) && durations_test(&m, condition->duration_min_ns) &&
           attributes_test(&m, condition);
    for (size_t i = 0; matches != NULL && i < d->table.fragment_count; i++)
        matches[i] = *any && memchr(m.candidates + d->first_rows[i], true,
                                    d->fragments[i].span_count) != NULL;
    return tide__decoder_result(d, diag);
}
