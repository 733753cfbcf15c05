#include "tide/tracemodel/condition.h"

#include <math.h>

double tide_attribute_number(const struct tide_attribute_value *value)
{
    switch (value->type) {
    case TIDE_ATTRIBUTE_BOOL:
        return value->boolean;
    case TIDE_ATTRIBUTE_INT:
        return (double)value->integer;
    case TIDE_ATTRIBUTE_DOUBLE:
        return value->number;
    default:
        return (double)NAN;
    }
}

bool tide_attribute_list_next(enum tide_attribute_place place, struct tide_reader *field,
                              struct tide_slice *out)
{
    struct tide_span_link link;

    if (field->rest.len == 0)
        return false;
    if (place == TIDE_PLACE_EVENTS) {
        /* Spans with different starts share this field, so the time is not checked here. */
        (void)tide_get_varint(field);
        (void)tide_get_bytes(field);
        *out = tide_get_bytes(field);
        (void)tide_get_uvarint(field);
    } else if (place != TIDE_PLACE_LINKS) {
        *out = tide_get_slice(field, field->rest.len);
    } else {
        (void)tide_span_link_next(field, &link);
        *out = link.attributes;
    }
    return !field->failed;
}

static bool scalar_fits(const struct tide_attribute_test *test,
                        const struct tide_attribute_value *value)
{
    const double number = tide_attribute_number(value);

    return value->type == TIDE_ATTRIBUTE_STRING
               ? test->has_text && tide_slice_eq(value->bytes, test->text)
               : test->has_range && number >= test->min && number <= test->max;
}

static bool value_passes(const struct tide_attribute_test *test,
                         const struct tide_attribute_value *value)
{
    bool fits = (!test->has_text && !test->has_range) || scalar_fits(test, value);

    if (value->type == TIDE_ATTRIBUTE_ARRAY) {
        struct tide_reader elements = tide_reader(value->bytes);

        for (struct tide_attribute_value element;
             !fits && tide_attribute_value_next(&elements, &element);)
            fits = scalar_fits(test, &element);
    }
    return fits && (test->accepts == NULL || test->accepts(test->context, value));
}

bool tide_attribute_test_holds(const struct tide_attribute_test *test,
                               enum tide_attribute_place place, struct tide_slice field)
{
    struct tide_reader lists = tide_reader(field);
    struct tide_slice list;

    while ((test->ignored_places >> place & 1) == 0 &&
           tide_attribute_list_next(place, &lists, &list)) {
        struct tide_reader r = tide_reader(list);

        for (struct tide_attribute found; tide_attribute_next(&r, &found);)
            if (tide_slice_eq(found.key, test->key) && value_passes(test, &found.value))
                return true;
    }
    return false;
}

bool tide_span_condition_holds(const struct tide_span_condition *c, const struct tide_span *span)
{
    const struct tide_slice fields[TIDE_PLACES] = {span->attributes, span->events, span->links,
                                                   span->resource->attributes,
                                                   span->scope->attributes};
    bool holds = false;

    if (span->duration_ns < c->duration_min_ns ||
        (c->is_error && span->status != TIDE_SPAN_STATUS_ERROR) ||
        (c->name.len > 0 && !tide_slice_eq(c->name, span->name)) ||
        (c->service.len > 0 && !tide_slice_eq(c->service, span->resource->service)))
        return false;
    for (size_t i = 0; i < c->attribute_count; i++) {
        for (unsigned place = 0; place < TIDE_PLACES && !holds; place++)
            holds = tide_attribute_test_holds(&c->attributes[i], place, fields[place]);
        if (!holds && !c->attributes[i].or_next)
            return false;
        holds = holds && c->attributes[i].or_next;
    }
    return true;
}
