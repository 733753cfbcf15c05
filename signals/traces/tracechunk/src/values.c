/* Visits the distinct values of a chunk, for Bloom filters, lists and checks. */
#include "decoder_private.h"

#include <stdlib.h>

static_assert((int)TIDE_PLACE_EVENTS == TIDE__EVENTS && (int)TIDE_PLACE_LINKS == TIDE__LINKS,
              "these places are sections");

uint32_t tide__place_count(struct tide_traces_decoder *d, enum tide_attribute_place place)
{
    if (!tide__section_decode(d, place < TIDE_PLACE_RESOURCE    ? (enum tide__section)place
                                 : place == TIDE_PLACE_RESOURCE ? TIDE__RESOURCES
                                                                : TIDE__OPERATIONS))
        return 0;
    return place == TIDE_PLACE_RESOURCE ? d->resource_count
           : place == TIDE_PLACE_SCOPE  ? d->scope_count
                                        : d->columns[place].count;
}

struct tide_slice tide__place_field(const struct tide_traces_decoder *d,
                                    enum tide_attribute_place place, uint32_t number)
{
    return place == TIDE_PLACE_RESOURCE ? d->resources[number]->attributes
           : place == TIDE_PLACE_SCOPE  ? d->scopes[number].attributes
                                        : d->columns[place].texts[number];
}

enum tide_err tide_traces_decoder_attributes(struct tide_traces_decoder *d,
                                             enum tide_err (*visit)(void *, struct tide_slice),
                                             void *context, struct tide_diag *diag)
{
    struct tide__attributes *a = &d->attributes;
    enum tide_err err = TIDE_OK;

    if (!tide__section_decode(d, TIDE__ATTRIBUTES))
        return tide__decoder_result(d, diag);
    for (uint32_t i = 0; i < a->count && tide__column_texts(d, &a->columns[i]); i++)
        for (uint32_t number = 1; err == TIDE_OK && number <= a->columns[i].values.count; number++)
            err = visit(context, a->columns[i].values.texts[number]);
    for (unsigned place = TIDE_PLACE_EVENTS; place < TIDE_PLACES; place++)
        for (uint32_t number = 1; err == TIDE_OK && number <= tide__place_count(d, place);
             number++) {
            struct tide_reader field = tide_reader(tide__place_field(d, place, number));
            struct tide_slice list;

            while (err == TIDE_OK && tide_attribute_list_next(place, &field, &list))
                err = visit(context, list);
            (void)tide_frame_expect(&d->reader, !field.failed);
        }
    return err == TIDE_OK ? tide__decoder_result(d, diag) : err;
}

/* ---- Lists ---- */

struct lister {
    struct tide_dictionary_request request;
    tide_attribute_sink sink;
    void *context;
};

/* Passes the requested attributes in the packed field of a place. */
static enum tide_err field_list(const struct lister *l, enum tide_attribute_place place,
                                struct tide_slice packed)
{
    struct tide_reader field = tide_reader(packed);
    struct tide_slice list;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_attribute_list_next(place, &field, &list)) {
        struct tide_reader in = tide_reader(list);
        struct tide_attribute attribute;

        while (err == TIDE_OK && tide_attribute_next(&in, &attribute))
            if (l->request.key.len == 0 || tide_slice_eq(attribute.key, l->request.key))
                err = l->sink(l->context, place, &attribute);
    }
    return err;
}

static enum tide_err column_list(struct tide_traces_decoder *d, const struct lister *l,
                                 struct tide__column *column)
{
    const bool has_one_key = column->prefix.len > 0 && !l->request.lists_all_values;
    enum tide_err err = TIDE_OK;

    if (has_one_key && l->request.key.len == 0) {
        /* The prefix ends with the type. A column that no row has is empty. */
        const struct tide_attribute attribute = {
            column->key,
            {.type = (enum tide_attribute_type)column->prefix.ptr[column->prefix.len - 1]}};

        return column->start < column->end ? l->sink(l->context, TIDE_PLACE_SPAN, &attribute)
                                           : TIDE_OK;
    }
    if ((has_one_key && !tide_slice_eq(column->key, l->request.key)) ||
        !tide__column_texts(d, column))
        return TIDE_OK;
    for (uint32_t number = 1; err == TIDE_OK && number <= column->values.count; number++)
        err = field_list(l, TIDE_PLACE_SPAN, column->values.texts[number]);
    return err;
}

enum tide_err tide_traces_decoder_dictionaries(struct tide_traces_decoder *d,
                                               struct tide_dictionary_request request,
                                               tide_attribute_sink sink, void *context,
                                               struct tide_diag *diag)
{
    const struct lister l = {request, sink, context};
    enum tide_err err = TIDE_OK;

    if ((request.places >> TIDE_PLACE_SPAN & 1) != 0 && tide__section_decode(d, TIDE__ATTRIBUTES))
        for (uint32_t i = 0; err == TIDE_OK && i < d->attributes.count; i++)
            err = column_list(d, &l, &d->attributes.columns[i]);
    for (unsigned place = TIDE_PLACE_EVENTS; err == TIDE_OK && place < TIDE_PLACES; place++) {
        const uint32_t count = (request.places >> place & 1) != 0 ? tide__place_count(d, place) : 0;

        for (uint32_t number = 1; err == TIDE_OK && number <= count; number++)
            err = field_list(&l, place, tide__place_field(d, place, number));
    }
    return err == TIDE_OK ? tide__decoder_result(d, diag) : err;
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
        bytes += tide_span_resource_bytes(d->resources[i]);
        is_valid &= size_is_valid(tide_span_resource_bytes(d->resources[i]));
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
    for (uint32_t i = 0; i < d->attributes.count; i++) /* Also those that no span needs. */
        (void)tide__column_rows(d, &d->attributes.columns[i]);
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
