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

/* Gets the name and the attributes of the next event. Spans with different starts share the packed
 * events in a chunk, so the time is not checked here. */
static bool event_next(struct tide_reader *events, struct tide_span_event *out)
{
    if (events->rest.len == 0)
        return false;
    (void)tide_get_varint(events);
    out->name = tide_get_bytes(events);
    out->attributes = tide_get_bytes(events);
    (void)tide_get_uvarint(events);
    return !events->failed;
}

bool tide_attribute_list_next(enum tide_attribute_place place, struct tide_reader *field,
                              struct tide_slice *out)
{
    struct tide_span_link link;

    if (field->rest.len == 0)
        return false;
    if (place == TIDE_PLACE_EVENTS) {
        struct tide_span_event event = {.time_ns = 0};

        (void)event_next(field, &event);
        *out = event.attributes;
    } else if (place != TIDE_PLACE_LINKS) {
        *out = tide_get_slice(field, field->rest.len);
    } else {
        (void)tide_span_link_next(field, &link);
        *out = link.attributes;
    }
    return !field->failed;
}

static bool scalar_is_allowed(const struct tide_predicate *leaf,
                              const struct tide_attribute_value *value)
{
    const double number = tide_attribute_number(value);

    return value->type == TIDE_ATTRIBUTE_STRING ? tide_predicate_allows_text(leaf, value->bytes)
                                                : tide_predicate_allows_range(leaf, number, number);
}

static bool value_passes(const struct tide_predicate *leaf,
                         const struct tide_attribute_value *value)
{
    bool is_allowed = scalar_is_allowed(leaf, value);

    if (value->type == TIDE_ATTRIBUTE_ARRAY) {
        struct tide_reader elements = tide_reader(value->bytes);

        for (struct tide_attribute_value element;
             !is_allowed && tide_attribute_value_next(&elements, &element);)
            is_allowed = scalar_is_allowed(leaf, &element);
    }
    return is_allowed && (leaf->accepts == NULL || leaf->accepts(leaf->context, value));
}

bool tide_attribute_leaf_holds(const struct tide_predicate *leaf, enum tide_attribute_place place,
                               struct tide_slice field)
{
    struct tide_reader lists = tide_reader(field);
    struct tide_slice list;

    while (tide_attribute_list_next(place, &lists, &list)) {
        struct tide_reader r = tide_reader(list);

        for (struct tide_attribute found; tide_attribute_next(&r, &found);)
            if (tide_slice_eq(found.key, leaf->name) && value_passes(leaf, &found.value))
                return true;
    }
    return false;
}

static bool text_passes(const struct tide_predicate *leaf, struct tide_slice text)
{
    return value_passes(leaf, &(struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = text});
}

static bool integer_passes(const struct tide_predicate *leaf, int64_t integer)
{
    return value_passes(leaf,
                        &(struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = integer});
}

static bool id_passes(const struct tide_predicate *leaf, uint64_t hi, uint64_t lo)
{
    return tide_predicate_allows_text(leaf, tide_span_id_text(&(struct tide_trace_id){hi, lo}));
}

static bool an_attribute_passes(const struct tide_predicate *leaf, const struct tide_span *span)
{
    const struct tide_slice fields[TIDE_PLACES] = {span->attributes, span->events, span->links,
                                                   span->resource->attributes,
                                                   span->scope->attributes};

    for (unsigned place = 0; place < TIDE_PLACES; place++)
        if ((leaf->source >> place & 1) != 0 &&
            tide_attribute_leaf_holds(leaf, place, fields[place]))
            return true;
    return false;
}

static bool an_event_passes(const struct tide_predicate *leaf, struct tide_slice packed)
{
    struct tide_reader events = tide_reader(packed);
    struct tide_span_event event;

    while (event_next(&events, &event))
        if (text_passes(leaf, event.name))
            return true;
    return false;
}

static bool a_link_passes(const struct tide_predicate *leaf, struct tide_slice packed)
{
    struct tide_reader links = tide_reader(packed);
    struct tide_span_link link;

    while (tide_span_link_next(&links, &link))
        if (leaf->source == TIDE_SPAN_FIELD_LINK_SPAN_ID
                ? id_passes(leaf, 0, link.span_id)
                : id_passes(leaf, link.trace_id.hi, link.trace_id.lo))
            return true;
    return false;
}

enum tide_truth tide_span_leaf_test(const struct tide_predicate *leaf, const struct tide_span *span)
{
    switch (leaf->source) {
    case TIDE_SPAN_FIELD_SERVICE:
        return tide_truth_of(text_passes(leaf, span->resource->service));
    case TIDE_SPAN_FIELD_NAME:
        return tide_truth_of(text_passes(leaf, span->name));
    case TIDE_SPAN_FIELD_SCOPE_NAME:
        return tide_truth_of(text_passes(leaf, span->scope->name));
    case TIDE_SPAN_FIELD_SCOPE_VERSION:
        return tide_truth_of(text_passes(leaf, span->scope->version));
    case TIDE_SPAN_FIELD_STATUS_MESSAGE:
        return tide_truth_of(text_passes(leaf, span->status_message));
    case TIDE_SPAN_FIELD_EVENT_NAME:
        return tide_truth_of(an_event_passes(leaf, span->events));
    case TIDE_SPAN_FIELD_KIND:
        return tide_truth_of(integer_passes(leaf, span->kind));
    case TIDE_SPAN_FIELD_STATUS:
        return tide_truth_of(integer_passes(leaf, span->status));
    case TIDE_SPAN_FIELD_DURATION:
        return tide_truth_of(integer_passes(leaf, span->duration_ns));
    case TIDE_SPAN_FIELD_ID:
        return tide_truth_of(id_passes(leaf, 0, span->id));
    case TIDE_SPAN_FIELD_PARENT_ID:
        return tide_truth_of(span->parent_id != 0 && id_passes(leaf, 0, span->parent_id));
    case TIDE_SPAN_FIELD_LINK_TRACE_ID:
    case TIDE_SPAN_FIELD_LINK_SPAN_ID:
        return tide_truth_of(a_link_passes(leaf, span->links));
    case TIDE_SPAN_FIELD_TRACE_ID:
    case TIDE_SPAN_FIELD_TRACE_DURATION:
        return TIDE_TRUTH_MAYBE;
    default:
        return tide_truth_of(an_attribute_passes(leaf, span));
    }
}

static enum tide_truth leaf_test(void *context, const struct tide_predicate *leaf)
{
    return tide_span_leaf_test(leaf, *(const struct tide_span **)context);
}

bool tide_span_condition_holds(const struct tide_predicate *condition, const struct tide_span *span)
{
    return tide_predicate_test(condition, leaf_test, &span) != TIDE_TRUTH_NO;
}
