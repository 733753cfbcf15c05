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
    TIDE__PLAIN_SECTIONS, /* Only a typed chunk has the others. */
    TIDE__GROUPS = TIDE__PLAIN_SECTIONS,
    TIDE__SCHEMAS,
    TIDE__RESOURCES,
    TIDE__VALUES, /* The columns of attributes. */
    TIDE__SECTIONS
};

/* The code of a row in a column of texts. Higher ones repeat the text with the number code - 1. */
enum { TIDE__TEXT_EMPTY, TIDE__TEXT_NEW };
/* The code of a span's parent. From TIDE__PARENT_ROW on, it has the distance to the parent's row.
 */
enum { TIDE__PARENT_NONE, TIDE__PARENT_ID, TIDE__PARENT_ROW };
/* The times of a fragment count in nanoseconds, microseconds or milliseconds. */
enum { TIDE__UNIT_NS, TIDE__UNIT_US, TIDE__UNIT_MS };

/* A typed chunk has at most this many columns of attributes. Column 0 has, for each span, all
 * attributes that have no column of their own. */
#define TIDE__COLUMNS_MAX 256u

/* The prefix of a column is the packed key and type of its attributes. Column 0 has none. */
static inline bool tide__prefix_is_of_integers(struct tide_slice prefix)
{
    return prefix.len > 0 && prefix.ptr[prefix.len - 1] == TIDE_ATTRIBUTE_INT;
}

/* ---- Which entry of a dictionary each row has (codes.c) ---- */

/* The rows that have a value in a column of a typed chunk. */
struct tide__rows {
    const uint32_t *rows; /* Ascending. NULL: all. */
    size_t count;
    const uint32_t *groups; /* The group of each row of the chunk, from 1 to group_count. */
    uint32_t group_count;
};

/* numbers has one item for each of these rows. Entries are numbered from 1 to entry_count, in the
 * order of their first use. */
void tide__codes_write(struct tide_frame_writer *writer, struct tide__rows rows,
                       const uint32_t *numbers, uint32_t entry_count);
/* Sets out[row] for each of these rows. Returns false if the reader has failed. */
bool tide__codes_read(struct tide_frame_reader *reader, struct tide__rows rows,
                      uint32_t entry_count, uint32_t *out);

/* ---- Columns of attributes (attributes_write.c). A lack of memory makes the frame writer fail.
 * ---- */

struct tide__attributes_writer;

struct tide__attributes_writer *tide__attributes_writer_new(struct tide_frame_writer *frames);
void tide__attributes_writer_free(struct tide__attributes_writer *writer); /* NULL is allowed. */
/* Adds the attributes of the next row, and returns their schema: a byte with the column of each. It
 * is valid until the next call. */
struct tide_slice tide__attributes_add(struct tide__attributes_writer *writer,
                                       struct tide_slice attributes);
/* Writes the list of the columns, and later the columns, which fills in their lengths. */
void tide__attributes_list(struct tide__attributes_writer *writer);
void tide__attributes_write(struct tide__attributes_writer *writer, struct tide__rows all);

/* ---- table.c ---- */

/* Reads all rows of an open table into `out`, which may be NULL. Returns whether it is valid. */
bool tide__traces_table_read(struct tide_traces_table table, struct tide_trace_fragment *out);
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
/* Also sets the fingerprint, which pays for a resource of many chunks. */
bool tide__table_resource_unpack(struct tide_slice packed, struct tide_span_resource *out);
bool tide__scope_unpack(struct tide_slice packed, struct tide_span_scope *out);
bool tide__rest_unpack(struct tide_slice packed, struct tide_span *out);

#endif
