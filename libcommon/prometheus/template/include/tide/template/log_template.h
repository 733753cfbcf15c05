/* Templates of LogQL's line_format and label_format: the language of Go's text/template with the
 * functions that Loki adds to it. The dot is the map of an entry's labels. Source: Loki
 * documentation, "LogQL template functions". */
#ifndef TIDE_TEMPLATE_LOG_TEMPLATE_H
#define TIDE_TEMPLATE_LOG_TEMPLATE_H

#include "tide/template/template.h"

/* Parses such a template, as tide_template_new() does. Only tide_template_run_for_log() runs it. */
TIDE_CHECK_RESULT enum tide_err tide_template_new_for_logs(struct tide_slice text,
                                                           struct tide_arena *arena,
                                                           struct tide_template **out,
                                                           struct tide_diag *diag);

/* What a template may read of an entry. */
struct tide_template_inputs {
    bool line, timestamp;
    bool clock; /* Its result may differ from one run to the next. */
    bool all_labels;
    struct tide_slice *labels; /* Their names, in any order and with duplicates. */
    size_t label_count;
};
/* Returns the inputs, which are borrowed from the template. */
const struct tide_template_inputs *tide_template_inputs(const struct tide_template *t);

/* A part of the output of a simple template. */
struct tide_template_part {
    enum tide_template_part_kind {
        TIDE_TEMPLATE_TEXT,         /* It is not empty. */
        TIDE_TEMPLATE_LABEL,        /* {{ .text }} */
        TIDE_TEMPLATE_LINE,         /* {{ __line__ }} */
        TIDE_TEMPLATE_LINE_CONTAINS /* {{ contains "text" __line__ }} */
    } kind;
    struct tide_slice text; /* Borrowed from the template. */
};
/* Gets the parts of a template. Returns false if it has anything else, or more than count_max. */
bool tide_template_parts(const struct tide_template *t, struct tide_template_part *parts,
                         size_t count_max, size_t *count);

/* Keeps memory and compiled regular expressions from one run to the next. Threads: one at a time.
 */
struct tide_template_runner;
struct tide_template_runner *tide_template_runner_new(void);         /* NULL: no memory. */
void tide_template_runner_free(struct tide_template_runner *runner); /* NULL is allowed. */
/* Returns the memory that the last run has used, in bytes. */
size_t tide_template_runner_bytes(const struct tide_template_runner *runner);

/* Everything is borrowed while the template runs. */
struct tide_template_entry {
    struct tide_labels labels;    /* Values may be empty. */
    struct tide_slice line;       /* __line__ */
    int64_t time_ns;              /* __timestamp__ */
    const _Atomic bool *canceled; /* As in tide_template_data. */
    int64_t deadline_mono_ms;
};

/* Runs a template and appends its text to `out`. *steps receives the work done, also after an
 * error, in units of roughly 20 ns. Errors: those of tide_template_run(). */
TIDE_CHECK_RESULT enum tide_err tide_template_run_for_log(struct tide_template_runner *runner,
                                                          const struct tide_template *t,
                                                          const struct tide_template_entry *entry,
                                                          struct tide_buf *out, size_t *steps,
                                                          struct tide_diag *diag);

#endif
