/* The two steps of tide_logs_builder_encode(). A push writes its header between them. */
#ifndef TIDE_LOGCHUNK_BUILDER_PRIVATE_H
#define TIDE_LOGCHUNK_BUILDER_PRIVATE_H

#include "tide/logchunk/chunk.h"

/* Sorts the entries, drops duplicates, and computes the runs. If memory is short there are no runs,
 * and the second step fails. */
void tide__logs_builder_sort(struct tide_logs_builder *builder);
/* renumbers: the stream number of each run becomes its index. */
TIDE_CHECK_RESULT enum tide_err tide__logs_builder_write(struct tide_logs_builder *builder,
                                                         enum tide_frame_compression compression,
                                                         bool renumbers, struct tide_buf *out);

#endif
