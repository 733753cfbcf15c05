/* Visits the distinct values of a chunk, for conditions, Bloom filters and checks. */
#include "decoder_private.h"

#include "tide/base/arena.h"

#include <stdlib.h>

/* The places of attributes: three columns, and then resources and scopes. */
enum { RESOURCES = TIDE__LINKS + 1, SCOPES, PLACES };

/* Returns the number of the last text of a place, whose section is decoded. */
static uint32_t text_count(const struct tide_traces_decoder *d, unsigned place)
{
    return place == RESOURCES ? d->resource_count
           : place == SCOPES  ? d->scope_count
                              : d->columns[place].count;
}

static bool place_decode(struct tide_traces_decoder *d, unsigned place)
{
    return tide__section_decode(d, place < RESOURCES ? place : TIDE__OPERATIONS);
}

static struct tide_reader lists_open(const struct tide_traces_decoder *d, unsigned place,
                                     uint32_t number)
{
    return tide_reader(place == RESOURCES ? d->resources[number].attributes
                       : place == SCOPES  ? d->scopes[number].attributes
                                          : d->columns[place].texts[number]);
}

/* Gets the next list of attributes of a text. Each event and each link has one. */
static bool list_next(unsigned place, struct tide_reader *text, struct tide_slice *out)
{
    struct tide_span_link link;

    if (text->rest.len == 0)
        return false;
    if (place == TIDE__EVENTS) {
        /* Spans with different starts share this text, so the time is not checked here. */
        (void)tide_get_varint(text);
        (void)tide_get_bytes(text);
        *out = tide_get_bytes(text);
        (void)tide_get_uvarint(text);
    } else if (place != TIDE__LINKS) {
        *out = tide_get_slice(text, text->rest.len);
    } else {
        (void)tide_span_link_next(text, &link);
        *out = link.attributes;
    }
    return !text->failed;
}

enum tide_err tide_traces_decoder_attributes(struct tide_traces_decoder *d,
                                             enum tide_err (*visit)(void *, struct tide_slice),
                                             void *context, struct tide_diag *diag)
{
    for (unsigned place = 0; place < PLACES && place_decode(d, place); place++)
        for (uint32_t number = 1; number <= text_count(d, place); number++) {
            struct tide_reader text = lists_open(d, place, number);
            struct tide_slice list;

            while (list_next(place, &text, &list)) {
                const enum tide_err err = visit(context, list);

                if (err != TIDE_OK)
                    return err;
            }
            (void)tide_frame_expect(&d->reader, !text.failed);
        }
    return tide__decoder_result(d, diag);
}

/* ---- Conditions ---- */

/* The spans that have satisfied all tests so far. */
struct candidates {
    uint32_t *rows;
    size_t count;
};

static bool text_has(const struct tide_traces_decoder *d, unsigned place, uint32_t number,
                     const struct tide_attribute *wanted)
{
    struct tide_reader text = lists_open(d, place, number);
    struct tide_slice list;

    while (list_next(place, &text, &list)) {
        struct tide_reader r = tide_reader(list);
        struct tide_attribute found;

        while (tide_attribute_next(&r, &found))
            if (tide_slice_eq(found.key, wanted->key) &&
                (wanted->value.type != TIDE_ATTRIBUTE_STRING ||
                 found.value.type != TIDE_ATTRIBUTE_STRING ||
                 tide_slice_eq(found.value.bytes, wanted->value.bytes)))
                return true;
    }
    return false;
}

static uint32_t text_number(const struct tide_traces_decoder *d, unsigned place, uint32_t row)
{
    const struct tide__operation *operation =
        &d->operations[d->columns[TIDE__OPERATIONS].rows[row]];

    return place == RESOURCES ? operation->resource
           : place == SCOPES  ? operation->scope
                              : d->columns[place].rows[row];
}

/* Moves the candidates from `first` on that have an attribute in a place to the front. Returns the
 * index of the first other one. */
static size_t place_test(struct tide_traces_decoder *d, unsigned place,
                         const struct tide_attribute *wanted, struct candidates *c, size_t first)
{
    enum { UNKNOWN, NO, YES };
    const size_t count = (size_t)text_count(d, place) + 1;
    const void *mark = tide_arena_mark(d->reader.arena);
    uint8_t *answers = tide_frame_reader_array(&d->reader, count, 1);

    if (answers == NULL)
        return first;
    memset(answers, UNKNOWN, count);
    for (size_t i = first; i < c->count; i++) {
        const uint32_t row = c->rows[i], number = text_number(d, place, row);

        if (answers[number] == UNKNOWN)
            answers[number] = text_has(d, place, number, wanted) ? YES : NO;
        if (answers[number] == YES) {
            c->rows[i] = c->rows[first];
            c->rows[first++] = row;
        }
    }
    tide_arena_rewind(d->reader.arena, mark);
    return first;
}

static void attribute_test(struct tide_traces_decoder *d, const struct tide_attribute *wanted,
                           struct candidates *c)
{
    /* Resources and scopes come first, because they are decoded already. */
    static const unsigned places[] = {RESOURCES, SCOPES, TIDE__ATTRIBUTES, TIDE__EVENTS,
                                      TIDE__LINKS};
    size_t found = 0;

    for (unsigned i = 0; i < PLACES && found < c->count && place_decode(d, places[i]); i++)
        found = place_test(d, places[i], wanted, c, found);
    c->count = found;
}

static void operations_test(struct tide_traces_decoder *d,
                            const struct tide_span_condition *condition, struct candidates *c)
{
    const struct tide__texts *column = &d->columns[TIDE__OPERATIONS];
    const void *mark = tide_arena_mark(d->reader.arena);
    bool *fits = tide_frame_reader_array(&d->reader, column->count + 1, sizeof(*fits));

    if (fits == NULL)
        return;
    for (uint32_t i = 1; i <= column->count; i++) {
        const struct tide__operation *operation = &d->operations[i];

        fits[i] = (!condition->is_error || operation->status == TIDE_SPAN_STATUS_ERROR) &&
                  (condition->name.len == 0 || tide_slice_eq(condition->name, operation->name)) &&
                  (condition->service.len == 0 ||
                   tide_slice_eq(condition->service, d->resources[operation->resource].service));
    }
    for (uint32_t row = 0; row < d->table.span_count; row++) {
        c->rows[c->count] = row;
        c->count += fits[column->rows[row]];
    }
    tide_arena_rewind(d->reader.arena, mark);
}

static void durations_test(struct tide_traces_decoder *d, int64_t min_ns, struct candidates *c)
{
    size_t kept = 0;

    if (c->count == 0 || min_ns <= 0 || !tide__section_decode(d, TIDE__TIMES))
        return;
    for (size_t i = 0; i < c->count; i++)
        if (d->durations_ns[c->rows[i]] >= min_ns)
            c->rows[kept++] = c->rows[i];
    c->count = kept;
}

/* Returns the fragment that has a row. */
static size_t fragment_of(const struct tide_traces_decoder *d, uint32_t row)
{
    size_t first = 0, end = d->table.fragment_count;

    while (end - first > 1) {
        const size_t middle = first + (end - first) / 2;

        *(d->first_rows[middle] <= row ? &first : &end) = middle;
    }
    return first;
}

enum tide_err tide_traces_decoder_match(struct tide_traces_decoder *d,
                                        const struct tide_span_condition *condition, bool *matches,
                                        bool *any, struct tide_diag *diag)
{
    struct candidates c = {NULL, 0};

    if (d->candidates == NULL)
        d->candidates = tide_frame_reader_array(&d->reader, d->table.span_count, sizeof(*c.rows));
    if (d->candidates == NULL || !tide__section_decode(d, TIDE__OPERATIONS))
        return tide__decoder_result(d, diag);
    c.rows = d->candidates;
    operations_test(d, condition, &c);
    durations_test(d, condition->duration_min_ns, &c);
    for (size_t i = 0; i < condition->attribute_count; i++)
        attribute_test(d, &condition->attributes[i], &c);
    *any = c.count > 0;
    if (matches != NULL)
        memset(matches, 0, d->table.fragment_count * sizeof(*matches));
    for (size_t i = 0, fragment = 0; matches != NULL && i < c.count; i++) {
        if (c.rows[i] < d->first_rows[fragment] || c.rows[i] >= d->first_rows[fragment + 1])
            fragment = fragment_of(d, c.rows[i]);
        matches[fragment] = true;
    }
    return tide__decoder_result(d, diag);
}

/* ---- Checking ---- */

/* With this limit on each of the three, a span with its resource and scope fits into a chunk. */
static bool size_is_valid(size_t bytes)
{
    return bytes <= TIDE_SPAN_BYTES_MAX + TIDE_SPAN_OVERHEAD_BYTES;
}

static bool shared_are_valid(const struct tide_traces_decoder *d)
{
    size_t bytes = 0;
    bool is_valid = true;

    for (uint32_t i = 1; i <= d->resource_count; i++) {
        bytes += tide_span_resource_bytes(&d->resources[i]);
        is_valid &= size_is_valid(tide_span_resource_bytes(&d->resources[i]));
    }
    for (uint32_t i = 1; i <= d->scope_count; i++) {
        bytes += tide_span_scope_bytes(&d->scopes[i]);
        is_valid &= size_is_valid(tide_span_scope_bytes(&d->scopes[i]));
    }
    return is_valid && bytes == d->table.shared_bytes;
}

static bool trace_is_valid(const struct tide_trace *trace, size_t bytes_left)
{
    for (const struct tide_span *span = trace->spans; span < trace->spans + trace->span_count;
         span++) {
        const size_t bytes = tide_span_bytes(span);
        struct tide_reader events = tide_reader(span->events);
        struct tide_span_event event;

        /* The size comes first, because it bounds the time for the rest. */
        if (bytes > bytes_left || !size_is_valid(bytes) ||
            (span > trace->spans && tide_span_compare(span - 1, span) >= 0))
            return false;
        bytes_left -= bytes;
        while (events.rest.len > 0 && tide_span_event_next(&events, span->start_ns, &event))
            continue;
        if (events.failed)
            return false;
    }
    return bytes_left == 0;
}

static enum tide_err list_check(void *context, struct tide_slice attributes)
{
    struct tide_traces_decoder *d = context;

    (void)tide_frame_expect(&d->reader, tide_attributes_are_valid(attributes));
    return TIDE_OK;
}

static int fragments_compare(const void *a, const void *b)
{
    return tide_trace_id_compare(*(const struct tide_trace_id *)a,
                                 *(const struct tide_trace_id *)b);
}

static void ids_check(struct tide_traces_decoder *d)
{
    const size_t count = d->table.fragment_count;
    struct tide_trace_id *ids = tide_frame_reader_array(&d->reader, count, sizeof(*ids));

    if (ids == NULL)
        return;
    for (size_t i = 0; i < count; i++)
        ids[i] = d->fragments[i].id;
    qsort(ids, count, sizeof(*ids), fragments_compare);
    for (size_t i = 1; i < count; i++)
        (void)tide_frame_expect(&d->reader, !tide_trace_id_eq(ids[i - 1], ids[i]));
}

enum tide_err tide_traces_decoder_check(struct tide_traces_decoder *d, struct tide_diag *diag)
{
    enum tide_err err = tide_traces_decoder_attributes(d, list_check, d, diag);

    if (err != TIDE_OK)
        return err;
    if (tide_frame_expect(&d->reader, shared_are_valid(d)))
        ids_check(d);
    for (size_t i = 0; i < d->table.fragment_count; i++) {
        struct tide_trace trace;

        err = tide_traces_decoder_trace(d, i, TIDE_SPAN_COLUMNS_ALL, &trace, diag);
        if (err != TIDE_OK)
            return err;
        (void)tide_frame_expect(&d->reader, trace_is_valid(&trace, d->fragments[i].bytes));
    }
    return tide__decoder_result(d, diag);
}
