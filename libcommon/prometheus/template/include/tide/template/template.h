/* Templates of alerts: the language of Go's text/template with the functions that Prometheus adds
 * to it. Source: Go documentation of text/template and fmt; Prometheus documentation, "Template
 * reference". */
#ifndef TIDE_TEMPLATE_TEMPLATE_H
#define TIDE_TEMPLATE_TEMPLATE_H

#include "tide/labels/labels.h"

/* Longest text of a template, and longest text that one may write, in bytes. */
#define TIDE_TEMPLATE_BYTES_MAX (256u << 10)
#define TIDE_TEMPLATE_OUTPUT_BYTES_MAX (1u << 20)

/* The most lines that one call of logs() may ask for. */
#define TIDE_TEMPLATE_LINES_MAX 100

/* A parsed template. Threads: any number may run it at once. */
struct tide_template;

struct tide_template_span {
    int32_t offset;
    uint32_t length;
};

/* The positive or the negative buckets of a native histogram. */
struct tide_template_buckets {
    const struct tide_template_span *spans;
    size_t span_count;
    const double *counts;
    size_t count;
};

/* What a template sees of a native histogram: the fields of Prometheus' FloatHistogram. */
struct tide_template_histogram {
    struct tide_slice text; /* How it is printed. */
    uint8_t counter_reset_hint;
    int32_t schema;
    bool uses_custom_buckets;
    double zero_threshold, zero_count, count, sum;
    struct tide_template_buckets positive, negative;
    const double *custom_values;
    size_t custom_count;
};

/* One element of the result of query(). */
struct tide_template_sample {
    struct tide_labels labels;
    double value;
    const struct tide_template_histogram *histogram; /* If not NULL, it is the value. */
};

/* The values that a template may use. All are borrowed while it runs. */
struct tide_template_data {
    struct tide_labels labels;                       /* $labels */
    struct tide_labels external_labels;              /* $externalLabels */
    struct tide_slice external_url;                  /* $externalURL */
    double value;                                    /* $value */
    const struct tide_template_histogram *histogram; /* If not NULL, it is $value. */
    int64_t now_ms;                                  /* The time of the evaluation. */
    /* Evaluates an expression for query(), and allocates the result in `arena`. NULL: query() is an
     * error. */
    enum tide_err (*query)(void *context, struct tide_slice expr, struct tide_arena *arena,
                           const struct tide_template_sample **out, size_t *count,
                           struct tide_diag *diag);
    /* Gets the newest `count` log lines for logs(), as one text that is borrowed during the run. An
     * empty query stands for the lines behind the series with these labels. NULL: logs() is an
     * error. */
    enum tide_err (*logs)(void *context, struct tide_labels labels, struct tide_slice query,
                          uint32_t count, struct tide_slice *out, struct tide_diag *diag);
    void *context;
    const _Atomic bool *canceled; /* Set to end the run. NULL: never. */
    int64_t deadline_mono_ms;     /* The run ends at this time of tide_clock_mono_ms(). 0: never. */
};

/* Parses a template into `arena`, which frees it. The text is copied.
 * diag  Receives the line and the reason, in the wording of text/template.
 * Errors: TIDE_ERR_INVALID, also for unknown functions and variables; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_template_new(struct tide_slice text, struct tide_arena *arena,
                                                  struct tide_template **out,
                                                  struct tide_diag *diag);
/* Returns whether a template may call query() or logs(). */
bool tide_template_reads_store(const struct tide_template *t);
/* Runs a template and appends its text to `out`, which is incomplete after an error.
 * Errors: TIDE_ERR_EXECUTION with the reason in diag, such as a value of the wrong type, or a text
 * that is too long; TIDE_ERR_NO_MEMORY; TIDE_ERR_CANCELED; TIDE_ERR_TIMEOUT with diag; the errors
 * of `query` and `logs`. */
TIDE_CHECK_RESULT enum tide_err tide_template_run(const struct tide_template *t,
                                                  const struct tide_template_data *data,
                                                  struct tide_buf *out, struct tide_diag *diag);

#endif
