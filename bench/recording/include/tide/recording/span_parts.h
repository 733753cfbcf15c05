/* Finds the identifiers, times and texts in a request of OTLP with spans, so that a recorder can
 * check them and a replay can overwrite them in place. Threads: any.
 * Source: ExportTraceServiceRequest in OTLP's trace_service.proto, and trace.proto. */
#ifndef TIDE_RECORDING_SPAN_PARTS_H
#define TIDE_RECORDING_SPAN_PARTS_H

#include "tide/base/slice.h"

enum tide_span_part_kind {
    TIDE_SPAN_PART_RESOURCE_TEXT, /* The value of a resource's attribute that is a string. */
    TIDE_SPAN_PART_TEXT,          /* The same for a span, an event or a link. */
    TIDE_SPAN_PART_ID, /* The id of a trace or a span has 16 or 8 bytes, not all of them 0. */
    /* Times are 8 bytes: nanoseconds since 1970, little-endian, from 1 to INT64_MAX. */
    TIDE_SPAN_PART_START, /* Each span has exactly one, which comes before its other parts. */
    TIDE_SPAN_PART_TIME   /* The end of a span, or the time of an event. */
};

/* All slices point into the request. */
struct tide_span_part {
    enum tide_span_part_kind kind;
    struct tide_slice bytes;
    struct tide_slice key; /* Only an attribute has a key. */
    /* The span that has this part is in this trace. Empty for a resource. */
    struct tide_slice trace_id;
};

typedef void (*tide_span_part_visitor)(void *context, const struct tide_span_part *part);

/* Passes each part of a request to `visit`. Returns NULL, or a static text that says what is wrong;
 * the parts before the defect have then been passed. A span without its IDs or its start is a
 * defect, because a store would reject it. */
const char *tide_span_parts_visit(struct tide_slice request, tide_span_part_visitor visit,
                                  void *context);

/* The spans of one or more requests. Zeroed at first. */
struct tide_span_census {
    uint64_t span_count;
    /* A span is exported when it ends, so its start may be long before those of the others. */
    int64_t first_end_ns, last_end_ns;
};

/* Adds the spans of a request. Returns the same as tide_span_parts_visit(), and adds nothing if
 * there is a defect. */
const char *tide_span_census_add(struct tide_span_census *census, struct tide_slice request);

#endif
