/* Decides which spans a tombstone deletes, for queries, flushes and compactions. Threads: any. */
#ifndef TIDE_TRACEMODEL_DELETION_H
#define TIDE_TRACEMODEL_DELETION_H

#include "tide/tracemodel/span.h"

/* Returns the hash for the id of a span (tide/signal/item_ids.h), which has all its columns.
 * Tombstones store it, so it must never change. */
uint64_t tide_span_hash(struct tide_trace_id trace_id, const struct tide_span *span);

/* The spans that start from min_ms to max_ms, both inclusive. Unless item_ids is empty, only those
 * in this sorted list, which is borrowed. */
struct tide_span_deletion {
    int64_t min_ms, max_ms;
    struct tide_slice item_ids;
};

/* Returns whether it may have spans of a trace that start from min_ns to max_ns, both inclusive.
 * key is that of the trace. */
bool tide_span_deletion_overlaps(const struct tide_span_deletion *deletion, uint32_t key,
                                 int64_t min_ns, int64_t max_ns);
/* Returns whether it has a span. With item_ids, the span must have all its columns. */
bool tide_span_deletion_has(const struct tide_span_deletion *deletion, uint32_t key,
                            struct tide_trace_id trace_id, const struct tide_span *span);

#endif
