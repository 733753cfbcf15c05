/* Writes blocks of traces, from pushes and from other blocks. It joins the fragments of each trace,
 * drops duplicates, and cuts blocks at UTC days, in bounded memory. */
#ifndef TIDE_TRACEBLOCK_BLOCK_OPS_H
#define TIDE_TRACEBLOCK_BLOCK_OPS_H

#include "tide/signal/block_ops.h"
#include "tide/signal/signal.h"
#include "tide/tracechunk/chunk.h"

/* For tide_signal.blocks. */
extern const struct tide_block_ops tide_traces_block_ops;

/* Writes the spans of chunks into blocks, and uploads them: one for each UTC day, but days with few
 * spans share a block, so that there are at most 65. The chunks have been checked, and may be in
 * any order. Ignores flush->cut_ms. Takes about 32 MiB, and up to twice the size of the chunks if
 * most have spans of many days.
 * Errors with diag: TIDE_ERR_CANCELED, TIDE_ERR_CORRUPT, those of files and of `upload`. Without
 * diag: TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_traces_flush(struct tide_slice tenant,
                                                  const struct tide_traces_chunk *chunks,
                                                  size_t count, const struct tide_flush *flush,
                                                  struct tide_diag *diag);

#endif
