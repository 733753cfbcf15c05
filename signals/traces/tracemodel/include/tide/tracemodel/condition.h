/* Conditions on spans, with which a source skips what a query cannot match. Everything is borrowed.
 * Threads: any. */
#ifndef TIDE_TRACEMODEL_CONDITION_H
#define TIDE_TRACEMODEL_CONDITION_H

#include "tide/tracemodel/span.h"

enum tide_attribute_place {
    TIDE_PLACE_SPAN,
    TIDE_PLACE_EVENTS,
    TIDE_PLACE_LINKS,
    TIDE_PLACE_RESOURCE,
    TIDE_PLACE_SCOPE,
    TIDE_PLACES
};

/* Holds for a span that has an attribute with the key and with an accepted value. */
struct tide_attribute_test {
    struct tide_slice key;
    /* With has_text or has_range, the value or an element of its array must be this string, or a
     * number in this inclusive range. Indexes can answer that. */
    struct tide_slice text;
    double min, max;
    /* A further test of the value, which any thread may call. May be NULL. */
    bool (*accepts)(const void *context, const struct tide_attribute_value *value);
    const void *context;
    struct tide_slice substring; /* Each value that it accepts contains this. May be empty. */
    unsigned ignored_places;     /* A set of 1 << tide_attribute_place. */
    bool has_text, has_range;
    bool or_next; /* It is enough if the next test holds instead. False in the last one. */
};

/* Conditions that all hold for one span. A zeroed one holds for every span. */
struct tide_span_condition {
    struct tide_slice service, name; /* Empty: any. */
    int64_t duration_min_ns;         /* Inclusive. */
    bool is_error;
    const struct tide_attribute_test *attributes;
    size_t attribute_count;
};

/* Returns a value as ranges see it: integers are rounded, booleans are 0 or 1, and what is no
 * number is NaN. */
double tide_attribute_number(const struct tide_attribute_value *value);
/* Gets the next list of attributes from the packed field of a place. Each event and each link has
 * one. Returns false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide_attribute_list_next(enum tide_attribute_place place, struct tide_reader *field,
                              struct tide_slice *out);
/* Returns whether the packed field of a place has an attribute that passes a test. */
bool tide_attribute_test_holds(const struct tide_attribute_test *test,
                               enum tide_attribute_place place, struct tide_slice field);
bool tide_span_condition_holds(const struct tide_span_condition *condition,
                               const struct tide_span *span);

#endif
