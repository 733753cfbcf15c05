/* Runs the pipeline of a LogQL query over batches of entries.
 *
 *     tide_logql_pipeline_new()                   once for a query
 *       tide_logql_runner_new()                   once for each thread
 *         tide_logql_runner_begin()               for each batch
 *           tide_logql_runner_next()              until TIDE_END
 *             tide_logql_runner_labels()          if the row's labels are needed
 *
 * Source: Loki's documentation, "Log queries" and "Metric queries". */
#ifndef TIDE_LOGQL_PIPELINE_H
#define TIDE_LOGQL_PIPELINE_H

#include "tide/logmodel/entry.h"
#include "tide/logql/ast.h"
#include "tide/signal/query_limits.h"

#define TIDE_LOGQL_LABEL_ERROR "__error__"
#define TIDE_LOGQL_LABEL_ERROR_DETAILS "__error_details__"

/* What the caller needs of each row. Parsers extract only what this and later stages need. */
struct tide_logql_output {
    bool needs_lines; /* False: their lengths suffice. */
    /* The labels of a row. If it is not `written`, they are all labels. `by ()` is none. */
    struct tide_logql_grouping grouping;
};

#define TIDE_LOGQL_OUTPUT_ALL ((struct tide_logql_output){.needs_lines = true})

/* A compiled pipeline. Threads: any number may use it at once. */
struct tide_logql_pipeline;

/* Compiles the stages of `log` into `arena`, which frees the result. It borrows the stages and the
 * labels of `output`. The matchers of the selector are not applied. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logql_pipeline_new(const struct tide_logql_log *log,
                                                        const struct tide_logql_output *output,
                                                        struct tide_arena *arena,
                                                        const struct tide_logql_pipeline **out);
/* Returns what the pipeline needs of the entries. Batches must have at least that. */
struct tide_logs_hints tide_logql_pipeline_hints(const struct tide_logql_pipeline *pipeline);
/* Lets the hints allow groups if the pipeline gives an entry and its representative the same
 * labels, value and error. The caller must run it on the representatives of such batches.
 * needs_lengths: it takes the stored length of a line for that of the row. */
void tide_logql_pipeline_allow_groups(const struct tide_logql_pipeline *pipeline,
                                      bool needs_lengths, struct tide_logs_hints *hints);
/* Returns whether a template may read the current time, so that results must not be cached. */
bool tide_logql_pipeline_reads_clock(const struct tide_logql_pipeline *pipeline);

/* The state of one thread that runs a pipeline. Its buffers grow with the longest line,
 * and are reused. Threads: one at a time. */
struct tide_logql_runner;

/* Creates a runner, which borrows the pipeline and `limits`. It charges its buffers to the limits
 * and checks their deadline. `limits` may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logql_runner_new(const struct tide_logql_pipeline *pipeline,
                                                      struct tide_query_limits *limits,
                                                      struct tide_logql_runner **out);
void tide_logql_runner_free(struct tide_logql_runner *runner); /* NULL is allowed. */

/* Starts to process the entries of a batch from index `from` up to `to`, which is not included; the
 * last one first if `backward` is set. It skips those that the batch does not select. The batch is
 * borrowed until the next call, which may come before all rows were read.
 * Errors: those of tide_logql_runner_next(). */
TIDE_CHECK_RESULT enum tide_err tide_logql_runner_begin(struct tide_logql_runner *runner,
                                                        const struct tide_logs_batch *batch,
                                                        size_t from, size_t to, bool backward);

/* An entry that has passed the pipeline. It is borrowed until the runner's next row or batch. */
struct tide_logql_row {
    size_t index; /* In the batch. */
    /* After line_format, unpack and decolorize. Without `needs_lines`, only len is valid. */
    struct tide_slice line;
    double value; /* The result of unwrap, or 1 if the pipeline has none. */
    /* The value of __error__, such as "JSONParserErr", or empty. A metric query must fail for it.
     * The row then has all labels that were extracted, whatever the grouping. As in Loki, an error
     * of a parser is only a label if the grouping is `by` and the query names __error__. */
    struct tide_slice error;
    /* True only if the labels are those of the previous row of this batch, with their categories.
     * Equal labels do not always set it. It saves the caller a lookup for each row. */
    bool same_labels;
};

/* Gets the next row, or returns TIDE_END.
 * Errors: TIDE_ERR_EXECUTION, a line needs too much time or memory; TIDE_ERR_NO_MEMORY; those of
 * tide_query_check() and query_memory.h. */
TIDE_CHECK_RESULT enum tide_err tide_logql_runner_next(struct tide_logql_runner *runner,
                                                       struct tide_logql_row *out);

/* Sets diag to the reason for the runner's last error, if it knows more than the code. */
void tide_logql_runner_explain(const struct tide_logql_runner *runner, struct tide_diag *diag);

enum tide_logql_category { TIDE_LOGQL_STREAM, TIDE_LOGQL_METADATA, TIDE_LOGQL_PARSED };

struct tide_logql_labels {
    /* Sorted by name, without repeated names. Unlike in a tide_labels, values may be empty, as in
     * Loki. They may be any bytes. __error__ and __error_details__ are among the parsed labels. */
    const struct tide_label *pairs;
    const uint8_t *categories; /* An enum tide_logql_category for each pair. */
    size_t count;
};

/* Returns the labels of the current row, after the grouping. They are borrowed as the row is. The
 * label of unwrap is left out, unless `by` names it. */
struct tide_logql_labels tide_logql_runner_labels(struct tide_logql_runner *runner);

#endif
