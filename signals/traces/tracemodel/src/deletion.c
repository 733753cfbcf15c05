#include "tide/tracemodel/deletion.h"

#include "tide/base/binary.h"
#include "tide/signal/item_ids.h"

uint64_t tide_span_hash(struct tide_trace_id trace_id, const struct tide_span *span)
{
    /* All that a query can tell apart: spans may share their ids. */
    const uint64_t numbers[] = {
        trace_id.hi, trace_id.lo, span->id, span->parent_id, (uint64_t)span->duration_ns,
        span->kind,  span->status};
    const struct tide_slice texts[] = {span->name,
                                       span->attributes,
                                       span->events,
                                       span->links,
                                       span->status_message,
                                       span->trace_state,
                                       span->resource->attributes,
                                       span->scope->name,
                                       span->scope->version,
                                       span->scope->attributes};
    uint8_t bytes[sizeof(numbers)];
    uint64_t hash;

    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        tide_store_le64(bytes + 8 * i, numbers[i]);
    hash = tide_hash64((struct tide_slice){bytes, sizeof(bytes)}, 0);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        hash = tide_hash64(texts[i], hash);
    return hash;
}

bool tide_span_deletion_overlaps(const struct tide_span_deletion *deletion, uint32_t key,
                                 int64_t min_ns, int64_t max_ns)
{
    return deletion->min_ms <= tide_span_ms(max_ns) && deletion->max_ms >= tide_span_ms(min_ns) &&
           (deletion->item_ids.len == 0 ||
            tide_item_ids_between(deletion->item_ids, key, min_ns, max_ns).len > 0);
}

bool tide_span_deletion_has(const struct tide_span_deletion *deletion, uint32_t key,
                            struct tide_trace_id trace_id, const struct tide_span *span)
{
    return tide_span_deletion_overlaps(deletion, key, span->start_ns, span->start_ns) &&
           (deletion->item_ids.len == 0 ||
            tide_item_ids_have(
                deletion->item_ids,
                (struct tide_item_id){key, span->start_ns, tide_span_hash(trace_id, span)}));
}
