/* Describes saved runs in sentences, and compares them on a page of HTML. */
#ifndef TIDE_LOADTEST_REPORT_PRIVATE_H
#define TIDE_LOADTEST_REPORT_PRIVATE_H

#include "tide/base/slice.h"

#include <jansson.h>

/* Prometheus, Mimir and Tidemark keep the samples of up to this time in memory. */
#define BENCH_HEAD_MS 10800000

/* Runs `tidemark bench report`, which writes a page that compares the profiles of several runs.
 * Returns the exit code of the process. */
int tide__bench_report(int argc, char **argv);

/* Appends a sentence of plain text that says which loads the run of a profile has not tried. */
void tide__report_untried(const json_t *profile, struct tide_buf *out);
/* Appends sentences about the range of the limit, and of the figures in the last step that held. */
void tide__report_spread(const json_t *profile, struct tide_buf *out);
/* Appends sentences about an item of `incidents`. */
void tide__report_incident(const json_t *incident, struct tide_buf *out);

/* Appends that page. profiles: a list of them. `wanted` is the number of series that the reader
 * is interested in, or 0: then one is chosen that distinguishes the stores.
 * Errors, with diag: TIDE_ERR_INVALID, a profile is malformed. */
TIDE_CHECK_RESULT enum tide_err tide__report_write(const json_t *profiles, double wanted,
                                                   struct tide_buf *out, struct tide_diag *diag);

#endif
