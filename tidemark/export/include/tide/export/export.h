/* Writes the samples of a running Tidemark as blocks of Prometheus' TSDB. Threads: one at a time.
 */
#ifndef TIDE_EXPORT_EXPORT_H
#define TIDE_EXPORT_EXPORT_H

#include "tide/command/client.h"
#include "tide/command/options.h"

struct tide_export;

/* Prepares an export of the series that one of the selectors matches, or of all series if there are
 * none. The texts are borrowed. Errors: those of tide_promql_parse_selector(), with diag. */
TIDE_CHECK_RESULT enum tide_err tide_export_new(const struct tide_option_texts *selectors,
                                                struct tide_export **out, struct tide_diag *diag);
void tide_export_free(struct tide_export *export); /* NULL is allowed. */

struct tide_export_options {
    struct tide_client_options client;
    const char *dir;        /* Gets the blocks. It is created if necessary. */
    int64_t from_ms, to_ms; /* The end is exclusive. */
    bool drops_starts;      /* Otherwise samples with start timestamps end the export. */
};

/* Writes a block for each two hours that have samples. Prints each block and a summary on standard
 * output, and after a failure the time at which to resume. May be called once.
 *
 * Errors, with diag: TIDE_ERR_EXISTS, the folder has blocks of this time range; TIDE_ERR_INVALID,
 * the server refuses a request; TIDE_ERR_CORRUPT, its response is malformed; those of
 * tide_client_post() and of the writer in tide/formats/tsdb_block.h. */
TIDE_CHECK_RESULT enum tide_err tide_export_run(struct tide_export *export,
                                                const struct tide_export_options *options,
                                                struct tide_diag *diag);

#endif
