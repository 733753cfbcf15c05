/* Collects spans in any order, and gives them back as traces: grouped by id, sorted, and without
 * duplicates. It makes pushes, and joins the fragments of a trace. Threads: one at a time. */
#ifndef TIDE_TRACECHUNK_BUILDER_H
#define TIDE_TRACECHUNK_BUILDER_H

#include "tide/tracechunk/chunk.h"

struct tide_traces_builder;

struct tide_traces_builder *tide_traces_builder_new(void);          /* NULL: no memory. */
void tide_traces_builder_free(struct tide_traces_builder *builder); /* NULL is allowed. */
/* Drops the spans that were added, and keeps most of the memory. */
void tide_traces_builder_reset(struct tide_traces_builder *builder);

/* Copies a span with its resource and scope. It must be valid as span.h says, which is not checked.
 * Errors: TIDE_ERR_NO_MEMORY, and the builder has the same spans as before. */
TIDE_CHECK_RESULT enum tide_err tide_traces_builder_add(struct tide_traces_builder *builder,
                                                        struct tide_trace_id id,
                                                        const struct tide_span *span);
/* Promises that, until the next call or a reset, resources and scopes with the same address are
 * equal, as those of one decoded chunk are. They are then not compared for each span. */
void tide_traces_builder_begin_source(struct tide_traces_builder *builder);
/* Returns the size that a chunk of the added spans would have with their duplicates; 0 if there are
 * none. The builder takes one to three times as much memory. It has no limit of its own. */
size_t tide_traces_builder_bytes(const struct tide_traces_builder *builder);

/* Gets the traces, ordered by the start of their first span and then by id. They are borrowed until
 * the builder is reset, and no span may be added until then. Equal resources and scopes have equal
 * addresses. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_builder_finish(struct tide_traces_builder *builder,
                                                           const struct tide_trace **traces,
                                                           size_t *count);

#endif
