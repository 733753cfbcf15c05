/* A condition is a predicate (tide/predicate/predicate.h) on one span, with which a source skips
 * what a query cannot match. This header has the fields of its leaves. Their `accepts` gets a
 * struct tide_attribute_value. Threads: any. */
#ifndef TIDE_TRACEMODEL_CONDITION_H
#define TIDE_TRACEMODEL_CONDITION_H

#include "tide/predicate/predicate.h"
#include "tide/tracemodel/span.h"

enum tide_attribute_place {
    TIDE_PLACE_SPAN,
    TIDE_PLACE_EVENTS,
    TIDE_PLACE_LINKS,
    TIDE_PLACE_RESOURCE,
    TIDE_PLACE_SCOPE,
    TIDE_PLACES
};

/* The source of a leaf. A leaf holds if it does for one of the values that a span has there. */
enum tide_span_field {
    /* Up to this one, it is a set of 1 << tide_attribute_place, and the name is a key. The operator
     * must allow the value, or an element of its array. */
    TIDE_SPAN_FIELD_ATTRIBUTE = (1 << TIDE_PLACES) - 1,
    /* Strings. */
    TIDE_SPAN_FIELD_SERVICE,
    TIDE_SPAN_FIELD_NAME,
    TIDE_SPAN_FIELD_SCOPE_NAME,
    TIDE_SPAN_FIELD_SCOPE_VERSION,
    TIDE_SPAN_FIELD_STATUS_MESSAGE,
    TIDE_SPAN_FIELD_EVENT_NAME,
    /* Integers. Durations are in nanoseconds, and their leaves have no `accepts`. */
    TIDE_SPAN_FIELD_KIND,
    TIDE_SPAN_FIELD_STATUS,
    TIDE_SPAN_FIELD_DURATION,
    TIDE_SPAN_FIELD_TRACE_DURATION, /* From the first start to the last end of all stored spans. */
    /* Ids, as the texts of tide_span_id_text(). Their leaves have no `accepts`. */
    TIDE_SPAN_FIELD_ID,
    TIDE_SPAN_FIELD_PARENT_ID, /* A root does not have it. */
    TIDE_SPAN_FIELD_TRACE_ID,
    TIDE_SPAN_FIELD_LINK_TRACE_ID,
    TIDE_SPAN_FIELD_LINK_SPAN_ID
};

static inline bool tide_span_leaf_is_attribute(const struct tide_predicate *leaf)
{
    return leaf->source <= TIDE_SPAN_FIELD_ATTRIBUTE;
}

/* Returns the bytes of an id, which it borrows. The id of a span has a `hi` of 0. */
static inline struct tide_slice tide_span_id_text(const struct tide_trace_id *id)
{
    return (struct tide_slice){(const uint8_t *)id, sizeof(*id)};
}

/* Returns a value as ranges see it: integers are rounded, booleans are 0 or 1, and what is no
 * number is NaN. */
double tide_attribute_number(const struct tide_attribute_value *value);
/* Gets the next list of attributes from the packed field of a place. Each event and each link has
 * one. Returns false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide_attribute_list_next(enum tide_attribute_place place, struct tide_reader *field,
                              struct tide_slice *out);
/* Returns whether a leaf holds for an attribute in the packed field of a place. */
bool tide_attribute_leaf_holds(const struct tide_predicate *leaf, enum tide_attribute_place place,
                               struct tide_slice field);
/* Tests a leaf for a span, of which it reads only that field. It says maybe only for the fields of
 * the trace. */
enum tide_truth tide_span_leaf_test(const struct tide_predicate *leaf,
                                    const struct tide_span *span);
/* Returns false if a span does not satisfy a condition, whatever its trace is. */
bool tide_span_condition_holds(const struct tide_predicate *condition,
                               const struct tide_span *span);

#endif
