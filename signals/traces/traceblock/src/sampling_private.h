/* Decides which traces of a block tiered retention drops. */
#ifndef TIDE_TRACEBLOCK_SAMPLING_PRIVATE_H
#define TIDE_TRACEBLOCK_SAMPLING_PRIVATE_H

#include "sources_private.h"

struct tide__sampler;

/* Collects what is known about the traces of the only input block, from that block, its neighbours
 * and the exemplars. *out is NULL if no policy applies to the block. Errors with sources->diag:
 * those of the sources, of files and of listing exemplars. */
TIDE_CHECK_RESULT enum tide_err tide__sampler_new(const struct tide_compaction *compaction,
                                                  struct tide__sources *sources,
                                                  struct tide__sampler **out);
void tide__sampler_free(struct tide__sampler *sampler); /* NULL is allowed. */
/* Gets whether a trace of the block is dropped. Ask in ascending order of ids, once for each. */
TIDE_CHECK_RESULT enum tide_err tide__sampler_drops(struct tide__sampler *sampler,
                                                    struct tide_trace_id id, bool *out);

#endif
