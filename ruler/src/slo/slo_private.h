/* Service level objectives: their queries (sli_query.c, sli_latency.c), the files that describe
 * them (slo_file.c), and the rules that they become (rule_generation.c). */
#ifndef TIDE_RULER_SLO_SLO_PRIVATE_H
#define TIDE_RULER_SLO_SLO_PRIVATE_H

#include "files/yaml_fields_private.h"

/* ---- Queries ---- */

/* The queries of an objective, in which {{.window}} is the placeholder for a range. */
struct tide__sli {
    struct tide_slice errors; /* Events that failed. */
    struct tide_slice total;  /* All events. Empty: `errors` is the share of errors itself. */

    /* Only for latency: the threshold, and a query for the bound of the classic bucket that
     * approximates it. That is the lowest among all series, or 0 if one of them has no such
     * bucket. */
    double threshold_s;
    struct tide_slice bucket;

    /* Set by tide__sli_analyze(). A query is additive if its result over a window follows from the
     * sum of its results over the minutes of that window. */
    bool is_total_additive;
    bool is_additive; /* Both queries are additive, and have the same unit. */
    /* If the errors have no result, their share is unknown, and not 0. */
    bool needs_errors;
};

/* All of these have results in arena. Errors with diag: TIDE_ERR_INVALID, the query is not valid;
 * TIDE_ERR_NO_MEMORY. */

/* Reads a query for events. If it has no ranges, its selectors are counters, and get a rate. `by`
 * is empty, or a clause such as " by (service) " for the sum of a query that is only a selector. */
TIDE_CHECK_RESULT enum tide_err tide__sli_events(struct tide_slice text, const char *by,
                                                 struct tide_arena *arena, struct tide_slice *out,
                                                 struct tide_diag *diag);
/* Makes the errors from events that were good. */
TIDE_CHECK_RESULT enum tide_err tide__sli_good(struct tide_slice good, struct tide_arena *arena,
                                               struct tide__sli *sli, struct tide_diag *diag);
/* Reads a query for the share of errors. If it is a division, its two sides are counted. */
TIDE_CHECK_RESULT enum tide_err tide__sli_ratio(struct tide_slice text, struct tide_arena *arena,
                                                struct tide__sli *out, struct tide_diag *diag);
struct tide__sli_threshold {
    double value;
    bool is_ms; /* It was written as a duration. Otherwise it has the unit of the histogram. */
};
/* Makes the queries for events that took longer than a threshold, from a selector of a histogram
 * with classic or native buckets. `by` is as above. */
TIDE_CHECK_RESULT enum tide_err tide__sli_latency(struct tide_slice selector,
                                                  struct tide__sli_threshold threshold,
                                                  const char *by, struct tide_arena *arena,
                                                  struct tide__sli *out, struct tide_diag *diag);
/* Appends a regular expression for the values of `le` from 0 to some seconds, 1e-9 to 1e9. */
void tide__sli_bounds_regex(double seconds, struct tide_buf *out);
/* Completes an indicator whose queries have been read. */
TIDE_CHECK_RESULT enum tide_err tide__sli_analyze(struct tide__sli *sli, struct tide_arena *arena,
                                                  struct tide_diag *diag);

/* Appends the share of errors over a window, such as "5m". It is never NaN. */
TIDE_CHECK_RESULT enum tide_err tide__sli_print_ratio(const struct tide__sli *sli,
                                                      const char *window, struct tide_arena *arena,
                                                      struct tide_buf *out);
/* Appends how many events there were since a minute ago. Each event counts in one minute only.
 * query  The errors or the total. It must be additive. */
TIDE_CHECK_RESULT enum tide_err tide__sli_print_minute(const struct tide__sli *sli,
                                                       struct tide_slice query,
                                                       struct tide_arena *arena,
                                                       struct tide_buf *out);
/* Appends a valid query, changed so that the first value of a new counter counts as an increase. */
TIDE_CHECK_RESULT enum tide_err
tide__sli_count_new_series(struct tide_slice text, struct tide_arena *arena, struct tide_buf *out);
/* Returns the operator that divides errors by a total. */
static inline const char *tide__sli_division(const struct tide__sli *sli)
{
    return sli->needs_errors ? "/" : "/ fill_left(0)"; /* Often there is no series of errors yet. */
}

/* ---- Objectives ---- */

struct tide__slo_alert {
    bool disabled;
    struct tide__named_texts labels, annotations;
};

struct tide__slo {
    struct tide_slice service, name;
    struct tide_slice description; /* May be empty. */
    const char *spec;              /* The form of its file, such as "prometheus/v1". */
    double objective;              /* The share of events that must succeed, between 0 and 1. */
    uint32_t days;                 /* The period of its budget. */
    uint32_t events_min;           /* With fewer events in an hour (a day), nobody is paged. */
    struct tide__sli sli;
    struct tide__named_texts labels; /* For all of its series. */
    struct tide_slice alert_name;
    struct tide__slo_alert page, ticket;
};

/* Appends the rules of an objective, as groups of a rule file. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__slo_write(const struct tide__slo *slo, struct tide_yaml *yaml,
                                                struct tide_buf *out);

/* Appends the rule file for an SLO file.
 *
 * known  The objectives of earlier files, which it must not repeat. Those of this file are added.
 * Errors with diag, which names line, column and objective: TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY.
 * Sources: the forms of sloth ("prometheus/v1", and PrometheusServiceLevel) and OpenSLO (v1 and
 * v1alpha). */
TIDE_CHECK_RESULT enum tide_err tide__slo_file_convert(struct tide_slice text,
                                                       struct tide_buf *known, struct tide_buf *out,
                                                       struct tide_diag *diag);

#endif
