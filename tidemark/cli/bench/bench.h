/* The parts of `tidemark bench` that have a command line of their own. Each returns the exit code
 * of the process. argv[0] is "load", "logs", "traces" or "report". */
#ifndef TIDEMARK_BENCH_H
#define TIDEMARK_BENCH_H

#include "tide/base/slice.h"

#include <jansson.h>

/* Prometheus, Mimir and Tidemark keep the samples of up to this time in memory. */
#define BENCH_HEAD_MS 10800000

/* Sends a fixed number of samples. */
int bench_load(int argc, char **argv);
/* Writes a history of logs, and measures queries over it. */
int bench_logs(int argc, char **argv);
/* Does the same with traces. */
int bench_traces(int argc, char **argv);
/* Writes a page that compares the profiles of several runs. */
int bench_report(int argc, char **argv);

/* Appends a sentence of plain text that says which loads the run of a profile has not tried. */
void report_untried(const json_t *profile, struct tide_buf *out);
/* Appends sentences about the range of the limit, and of the figures in the last step that held. */
void report_spread(const json_t *profile, struct tide_buf *out);
/* Appends sentences about an item of `incidents`. */
void report_incident(const json_t *incident, struct tide_buf *out);

/* Appends that page. profiles: a list of them. `wanted` is the number of series that the reader
 * is interested in, or 0: then one is chosen that distinguishes the stores.
 * Errors, with diag: TIDE_ERR_INVALID, a profile is malformed. */
TIDE_CHECK_RESULT enum tide_err report_write(const json_t *profiles, double wanted,
                                             struct tide_buf *out, struct tide_diag *diag);

#endif
