/* Keeps only the native histograms that a reader of window edges needs (tide_batch.edges). Each
 * of the others is replaced by the last one that was kept, so all timestamps stay. */
#ifndef TIDE_BLOCK_QUERY_HISTOGRAM_EDGES_PRIVATE_H
#define TIDE_BLOCK_QUERY_HISTOGRAM_EDGES_PRIVATE_H

#include "read_private.h"

/* Returns whether most histograms are likely to be unneeded. edges may be NULL. */
bool tide__histogram_edges_are_few(const struct tide_window_edges *edges);
/* Sets `count` pointers for the histograms of a chunk from index `first` on, to copies in `arena`.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__histogram_edges_copy(const struct tide_window_edges *edges,
                                                           const struct tide__decoded *chunk,
                                                           size_t first, size_t count,
                                                           struct tide_arena *arena,
                                                           const struct tide_histogram **out);

#endif
