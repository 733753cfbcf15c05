/* The exemplars of a raw block. They belong to its series, so a series without samples in a block
 * has no exemplars there. Layout: docs/format/block.md. */
#ifndef TIDE_BLOCK_EXEMPLARS_H
#define TIDE_BLOCK_EXEMPLARS_H

#include "tide/block/cursor.h"

/* A block keeps the first exemplar of a series in each such interval since the Unix epoch. */
#define TIDE_BLOCK_EXEMPLAR_INTERVAL_MS INT64_C(300000)
/* An exemplar may be this much before the first sample of its series in the block, or after the
 * last one. Those outside of the block's time range are never read, since deletions miss them. */
#define TIDE_BLOCK_EXEMPLAR_MARGIN_MS INT64_C(600000)

/* Adds exemplars, sorted by time, to the current series, except those that the rules above exclude.
 * Call it at most once for a series, after its samples. Errors: TIDE_ERR_NO_MEMORY, those of files.
 */
TIDE_CHECK_RESULT enum tide_err tide_block_builder_add_exemplars(struct tide_block_builder *builder,
                                                                 const struct tide_exemplar *list,
                                                                 size_t count,
                                                                 struct tide_diag *diag);

bool tide_block_has_exemplars(const struct tide_block *block);
/* Appends the exemplars of the cursor's series from min_ms to max_ms, both inclusive, to `out`, an
 * array of struct tide_exemplar. Their labels are in arena. Errors: those of
 * tide_block_cursor_next(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_cursor_exemplars(struct tide_block_cursor *cursor, int64_t min_ms, int64_t max_ms,
                            struct tide_arena *arena, struct tide_buf *out, struct tide_diag *diag);

#endif
