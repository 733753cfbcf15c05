/* Reads the text formats in which programs expose metrics: Prometheus 0.0.4 and OpenMetrics 1.0.
 * Source: Prometheus, "Exposition formats"; the OpenMetrics specification. */
#ifndef TIDE_FORMATS_EXPOSITION_H
#define TIDE_FORMATS_EXPOSITION_H

#include "tide/model/sample.h"

enum tide_exposition_syntax {
    /* Either format, for pushes. A timestamp with a decimal point, or one that would lie in the
     * first weeks of 1970, has seconds as in OpenMetrics; others have milliseconds. */
    TIDE_EXPOSITION_LENIENT,
    /* For scrapes. These accept what Prometheus 3.16 accepts. */
    TIDE_EXPOSITION_TEXT,
    TIDE_EXPOSITION_OPENMETRICS
};

/* Reads a body line by line. Set syntax, rest to the body, and the others to 0.
 *
 * A body can also be read in pieces. While has_more is set, tide_exposition_next() returns TIDE_END
 * at the last line of `rest`, which may be incomplete. The caller then replaces `rest` by those
 * bytes and the ones that follow. Nothing is borrowed from the piece before. */
struct tide_exposition {
    enum tide_exposition_syntax syntax;
    bool has_more;                 /* The body goes on after `rest`. */
    bool has_ended;                /* The end of OpenMetrics was read, or reported as missing. */
    struct tide_slice rest;        /* Not read yet. */
    uint32_t line;                 /* The number of the line read last, from 1. */
    struct tide_metadata metadata; /* Gathered from the lines of one metric family. */
    struct tide_buf help;          /* Its text, if it has escapes. Freed by the caller. */
    struct tide_buf kept; /* Its texts from earlier pieces. Freed by a caller that sets has_more. */
};

/* A sample, or the metadata of a metric family. Borrows from the body. */
struct tide_exposition_item {
    bool is_metadata;
    struct tide_metadata metadata;

    struct tide_slice series; /* Name and labels as they appear in the body, never empty. */
    uint64_t bits;
    int64_t ts_ms;
    bool has_time;
    struct tide_slice exemplar; /* Its labels as they appear in the body. Empty: there is none. */
    uint64_t exemplar_bits;
    int64_t exemplar_ts_ms;
    bool exemplar_has_time;
};

/* Reads the next item. Returns TIDE_END after the last one. TIDE_ERR_INVALID means that one line is
 * malformed, as the static text *why says; the next call continues after it. Labels are not
 * parsed. In a scrape, a quoted name may have line breaks, and so may a value in
 * TIDE_EXPOSITION_TEXT. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_exposition_next(struct tide_exposition *in,
                                                     struct tide_exposition_item *out,
                                                     const char **why);

/* Reads labels such as x{a="b"}, {"x", a="b"} or {a="b"}, whose texts may be in arena. They are not
 * checked: see tide_text_series_validate(). Errors: TIDE_ERR_INVALID, with static text in *why,
 * also if there are more than pairs_max labels; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_exposition_labels(enum tide_exposition_syntax syntax,
                                                       struct tide_slice text,
                                                       struct tide_arena *arena,
                                                       struct tide_label *pairs, size_t pairs_max,
                                                       size_t *count, const char **why);

#endif
