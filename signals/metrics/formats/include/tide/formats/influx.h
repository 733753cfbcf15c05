/* Reads InfluxDB's line protocol, in which Telegraf and many devices write. Each numeric field of a
 * point becomes a sample of the series MEASUREMENT_FIELD{tags}, as in VictoriaMetrics; booleans are
 * 1 and 0, and strings are only counted. Source: InfluxDB 1.8, "Line protocol reference". */
#ifndef TIDE_FORMATS_INFLUX_H
#define TIDE_FORMATS_INFLUX_H

#include "tide/model/sample.h"

struct tide_influx_field {
    struct tide_slice name; /* The name as it appears in the body. */
    uint64_t bits;
};

/* Reads a body line by line. Set rest to the body and unit_ns, and the others to 0. */
struct tide_influx {
    struct tide_slice rest; /* Not read yet. */
    uint32_t line;          /* The number of the line read last, from 1. */
    int64_t unit_ns;        /* The unit of timestamps: 1 to 3.6e12. */
    uint32_t overruns;      /* Malformed points that were read beyond their first line. */

    /* The point read last. Borrows from the body. */
    struct tide_slice series;         /* Measurement and tags as they appear in the body. */
    struct tide_influx_field *fields; /* Fields with a number. Freed by tide_influx_deinit(). */
    size_t field_count, field_capacity;
    size_t invalid_count; /* Further fields, whose values are malformed. */
    size_t string_count;  /* Further fields, whose values are strings. */
    bool has_time;
    int64_t ts_ms;
    uint32_t fraction_ns; /* The part of the timestamp below a millisecond. */
};

void tide_influx_deinit(struct tide_influx *in);
/* Reads the next point. Returns TIDE_END after the last one. TIDE_ERR_INVALID means that one line
 * is malformed, as the static text *why says; the next call continues after it. A point that has
 * numbers beside malformed values is returned, and *why describes these values. Strings may contain
 * newlines, until 16 points with such strings were malformed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_influx_next(struct tide_influx *in, const char **why);

/* Gets the labels of a field's series, whose texts may be in arena. They are not checked: see
 * tide_text_series_validate(). Errors: TIDE_ERR_INVALID, with static text in *why, also if there
 * are more than pairs_max labels; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_influx_labels(struct tide_slice series, struct tide_slice field, struct tide_arena *arena,
                   struct tide_label *pairs, size_t pairs_max, size_t *count, const char **why);

#endif
