/* The messages of OTLP as tables, by which json_to_protobuf.c translates them. */
#ifndef TIDE_DISTRIBUTOR_OTLP_JSON_MESSAGES_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_JSON_MESSAGES_PRIVATE_H

#include <stddef.h>
#include <stdint.h>

/* Maximum number of fields of a message. */
#define FIELDS_MAX 16u

enum type {
    /* Messages, by what an invalid value in them costs: */
    MESSAGE,  /* the same as in the message around it, or else the whole request; */
    OPTIONAL, /* this message, which is skipped; */
    POINT,    /* this data point, log record or span, which is rejected. */
    TEXT,
    BASE64,
    ID,
    FIXED64,
    SFIXED64,
    UINT64,
    INT64,
    SINT32,
    TEMPORALITY,
    SEVERITY,
    SPAN_KIND,
    STATUS_CODE,
    DOUBLE,
    BOOL
};

/* A field of a message. */
struct field {
    const char *name;
    uint32_t number;
    enum type type;
    bool is_list;
    const struct field *message; /* The fields of a MESSAGE. */
};

/* The fields of AnyValue, and of the requests. The last one of a message has no name. */
extern const struct field tide__otlp_any_fields[], tide__otlp_metrics_fields[],
    tide__otlp_logs_fields[], tide__otlp_traces_fields[];

#endif
