/* The layout of a chunk, shared by its encoder and its decoder: docs/format/trace-chunk.md. */
#ifndef TIDE_TRACECHUNK_CHUNK_PRIVATE_H
#define TIDE_TRACECHUNK_CHUNK_PRIVATE_H

#include "tide/tracechunk/chunk.h"

#define TIDE__SPANS_MAX (TIDE_TRACES_CHUNK_BYTES_MAX / TIDE_SPAN_OVERHEAD_BYTES)

/* The sections of the columns, in their order. The first ones are columns of texts. */
enum tide__section {
    TIDE__ATTRIBUTES,
    TIDE__EVENTS,
    TIDE__LINKS,
    TIDE__REST,
    TIDE__OPERATIONS,
    TIDE__TEXT_SECTIONS,
    TIDE__TIMES = TIDE__TEXT_SECTIONS,
    TIDE__IDS,
    TIDE__SECTIONS
};

/* The code of a row in a column of texts. Higher ones repeat the text with the number code - 1. */
enum { TIDE__TEXT_EMPTY, TIDE__TEXT_NEW };
/* The code of a span's parent. From TIDE__PARENT_ROW on, it has the distance to the parent's row.
 */
enum { TIDE__PARENT_NONE, TIDE__PARENT_ID, TIDE__PARENT_ROW };
/* The times of a fragment count in nanoseconds, microseconds or milliseconds. */
enum { TIDE__UNIT_NS, TIDE__UNIT_US, TIDE__UNIT_MS };

/* Appends the table of traces whose distinct resources and scopes have the size shared_bytes. */
void tide__traces_table_write(const struct tide_trace *traces, size_t count, size_t shared_bytes,
                              struct tide_buf *out);

/* ---- The parts of a span that are stored as one text (packing.c) ---- */

void tide__resource_pack(struct tide_buf *out, const struct tide_span_resource *resource);
void tide__scope_pack(struct tide_buf *out, const struct tide_span_scope *scope);
/* Appends nothing if all of TIDE_SPAN_COLUMN_REST is zero. */
void tide__rest_pack(struct tide_buf *out, const struct tide_span *span);
/* The results borrow from `packed`. These return false if it is invalid. */
bool tide__resource_unpack(struct tide_slice packed, struct tide_span_resource *out);
bool tide__scope_unpack(struct tide_slice packed, struct tide_span_scope *out);
bool tide__rest_unpack(struct tide_slice packed, struct tide_span *out);

#endif
