/* The values of TraceQL. All functions are pure. */
#ifndef TIDE_TRACEQL_VALUE_H
#define TIDE_TRACEQL_VALUE_H

#include "tide/base/number.h"
#include "tide/tracemodel/span.h"

enum tide_traceql_type {
    TIDE_TRACEQL_NIL,
    TIDE_TRACEQL_BOOL,
    TIDE_TRACEQL_INT,
    TIDE_TRACEQL_DURATION,
    TIDE_TRACEQL_FLOAT,
    TIDE_TRACEQL_STRING,
    TIDE_TRACEQL_STATUS,
    TIDE_TRACEQL_KIND,
    TIDE_TRACEQL_ARRAY,
    /* This is the id of a span or trace. In a query it is a string of hexadecimal digits. */
    TIDE_TRACEQL_ID,
    TIDE_TRACEQL_ANY /* No value has this type: it is that of attributes in a syntax tree. */
};

/* A zeroed value is nil. */
struct tide_traceql_value {
    enum tide_traceql_type type;
    union {
        /* Also 0 or 1, nanoseconds, an enum tide_span_status or an enum tide_span_kind. */
        int64_t integer;
        double number;
        struct tide_slice bytes; /* A string, or the packed values of an array. Borrowed. */
        struct tide_trace_id id; /* That of a span is in `lo`. */
    };
};

static inline struct tide_traceql_value tide_traceql_integer(enum tide_traceql_type type,
                                                             int64_t integer)
{
    return (struct tide_traceql_value){.type = type, .integer = integer};
}

static inline struct tide_traceql_value tide_traceql_float(double number)
{
    return (struct tide_traceql_value){.type = TIDE_TRACEQL_FLOAT, .number = number};
}

static inline struct tide_traceql_value tide_traceql_string(struct tide_slice text)
{
    return (struct tide_traceql_value){.type = TIDE_TRACEQL_STRING, .bytes = text};
}

static inline bool tide_traceql_is_numeric(enum tide_traceql_type type)
{
    return type >= TIDE_TRACEQL_INT && type <= TIDE_TRACEQL_FLOAT;
}

/* Converts an attribute. Maps, bytes and empty values become nil. */
struct tide_traceql_value tide_traceql_value_of(const struct tide_attribute_value *attribute);
/* Returns whether a word, such as "true", "error" or "server", is a value. */
bool tide_traceql_keyword(struct tide_slice word, struct tide_traceql_value *out);

/* Returns a number as metrics have it: a duration in seconds, and NaN for other types. */
double tide_traceql_value_sample(struct tide_traceql_value value);

/* Returns -value, or nil if it is no number. */
struct tide_traceql_value tide_traceql_negate(struct tide_traceql_value value);

/* Orders all values: by type, then by content, with NaN first. Returns <0, 0 or >0. */
int tide_traceql_value_order(struct tide_traceql_value a, struct tide_traceql_value b);

#define TIDE_TRACEQL_TEXT_BYTES TIDE_NUMBER_TEXT_MAX
/* Returns a value as a query writes it, but without quotes. It may be in `room`. An array has no
 * text. */
struct tide_slice tide_traceql_value_text(struct tide_traceql_value value,
                                          char room[TIDE_TRACEQL_TEXT_BYTES]);
/* Appends a packed value (tide/tracemodel/attributes.h). A duration becomes an integer, and a type
 * that attributes do not have becomes its text. */
void tide_traceql_value_pack(struct tide_buf *out, struct tide_traceql_value value);

#endif
