/* Writes the entries of a view into new blocks. Errors with diag: those of scans, of
 * tide/logblock/writer.h and of callbacks. One thread. */
#ifndef TIDE_LOGSOURCE_REWRITE_PRIVATE_H
#define TIDE_LOGSOURCE_REWRITE_PRIVATE_H

#include "scan_private.h"

#include "tide/logblock/writer.h"

#define TIDE__PATH_BYTES (TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX + 33u)

/* Passes the entries of a time range to a sink. Pushes come in the order of their arrival. */
TIDE_CHECK_RESULT enum tide_err tide__view_each(struct tide_logs_view *view,
                                                struct tide__time_span span,
                                                const struct tide_logs_hints *hints,
                                                const struct tide__part_sink *sink,
                                                struct tide_diag *diag);

/* These are the operations of tide_logs_block_ops. */
enum tide_err tide__logs_compact(const struct tide_compaction *compaction,
                                 const struct tide_block_entry **bad, struct tide_diag *diag);
enum tide_err tide__logs_reshard(const struct tide_reshard *reshard, struct tide_diag *diag);

#endif
