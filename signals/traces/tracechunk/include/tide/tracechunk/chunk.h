/* Chunks: the spans of many traces, compressed in columns that are decoded separately. Pushes,
 * heads and blocks all store chunks. Layout: docs/format/trace-chunk.md.
 *
 * A fragment is the spans of one trace in a chunk. They are in the order of tide_span_compare(),
 * without duplicates. The fragments of a chunk are ordered by the start of their first span.
 *
 * A plain chunk is complete in itself, and is quick to write. A typed chunk, for blocks, has a
 * column for each attribute, and shares a table of resources with other chunks.
 *
 * Threads: one at a time for each encoder and decoder. Reuse them, because each has a context of
 * zstd. A decoder holds less than the size of the open chunk as a rule, and six times at worst,
 * plus up to 1 KiB for each span of a typed chunk. */
#ifndef TIDE_TRACECHUNK_CHUNK_H
#define TIDE_TRACECHUNK_CHUNK_H

#include "tide/codec/column_frames.h"
#include "tide/tracemodel/source.h"

/* ---- Sizes. That of a chunk is the sum of those of its spans, and of its distinct resources and
 * scopes. It is about the memory that they take when they are decoded. ---- */

#define TIDE_SPAN_OVERHEAD_BYTES 192u
/* Plain chunks of blocks have about this size: at most 5,500 spans. */
#define TIDE_TRACES_CHUNK_BYTES_TARGET ((size_t)1 << 20)
/* No typed chunk has more spans. This bounds the memory of its columns. */
#define TIDE_TRACES_TYPED_SPANS_MAX 32768u
/* No chunk is larger. This bounds the memory that a decoder spends on bytes from outside. */
#define TIDE_TRACES_CHUNK_BYTES_MAX ((size_t)16 << 20)

/* Returns the size of a span without its resource and scope. */
static inline size_t tide_span_bytes(const struct tide_span *span)
{
    return TIDE_SPAN_OVERHEAD_BYTES + span->name.len + span->attributes.len + span->events.len +
           span->links.len + span->status_message.len + span->trace_state.len;
}

static inline size_t tide_span_resource_bytes(const struct tide_span_resource *resource)
{
    return TIDE_SPAN_OVERHEAD_BYTES + resource->attributes.len + resource->schema_url.len;
}

static inline size_t tide_span_scope_bytes(const struct tide_span_scope *scope)
{
    return TIDE_SPAN_OVERHEAD_BYTES + scope->name.len + scope->version.len + scope->attributes.len +
           scope->schema_url.len;
}

/* Returns a slot for the address of a resource or scope, in a cache with 256 of them. */
static inline uint8_t tide_address_slot(const void *address)
{
    return (uint8_t)((uint64_t)(uintptr_t)address * UINT64_C(0x9e3779b97f4a7c15) >> 56);
}

/* The resources of consecutive typed chunks. */
struct tide_traces_resources {
    struct tide_span_resource *items;
    size_t count;
};
/* End a table when it has this size: that of some 3,500 pods, which the default cache of pages
 * still keeps. */
#define TIDE_TRACES_RESOURCES_BYTES_TARGET ((size_t)3 << 20)

/* An encoded chunk, borrowed. It has no checksum. */
struct tide_traces_chunk {
    struct tide_slice table; /* Lists the fragments. It is not compressed. */
    struct tide_slice columns;
    const struct tide_traces_resources *resources; /* NULL: the chunk is plain. */
    struct tide_pager pager;                       /* For the rest of the columns. */
};

/* ---- The table. These functions do not allocate. ---- */

struct tide_trace_fragment {
    struct tide_trace_id id;
    int64_t min_ns, max_ns; /* The starts of its first and its last span. */
    uint32_t span_count;    /* Above 0. */
    uint32_t bytes;         /* The sum of tide_span_bytes(). */
};

struct tide_traces_table {
    uint32_t fragment_count; /* Above 0. */
    uint32_t span_count;
    uint32_t bytes;         /* The size of the chunk. */
    uint32_t shared_bytes;  /* The part of it for resources and scopes. */
    int64_t min_ns, max_ns; /* The earliest and the latest start of a span. */
    /* The state of tide_traces_table_next(). Copy the structure to read it several times. */
    struct tide_reader rows;
    int64_t previous_ns;
};

/* Reads the start of a table, in constant time. Returns false if it is invalid. */
bool tide_traces_table_open(struct tide_slice table, struct tide_traces_table *out);
/* Reads the next fragment; the first has the index 0. Returns false at the end, or if the row is
 * invalid; table->rows has then failed. */
bool tide_traces_table_next(struct tide_traces_table *table, struct tide_trace_fragment *out);
/* Reads all rows, and returns whether they are valid and agree with the start of the table. */
bool tide_traces_table_is_valid(struct tide_slice table);

/* ---- Writing ---- */

struct tide_traces_encoder;

struct tide_traces_encoder *tide_traces_encoder_new(void);          /* NULL: no memory. */
void tide_traces_encoder_free(struct tide_traces_encoder *encoder); /* NULL is allowed. */

/* Encodes at least one trace. The traces are as tide_traces_builder_finish() gives them. *out is
 * borrowed until the next call. The same traces give the same bytes with the same version of zstd.
 * Errors: TIDE_ERR_TOO_LARGE, above TIDE_TRACES_CHUNK_BYTES_MAX; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_encode(struct tide_traces_encoder *encoder,
                                                   const struct tide_trace *traces, size_t count,
                                                   enum tide_frame_compression compression,
                                                   struct tide_traces_chunk *out);

/* Does the same for a typed chunk, which has at most TIDE_TRACES_TYPED_SPANS_MAX spans. It adds new
 * resources to a table in the encoder. After an error, only freeing is allowed. */
TIDE_CHECK_RESULT enum tide_err tide_traces_encode_typed(struct tide_traces_encoder *encoder,
                                                         const struct tide_trace *traces,
                                                         size_t count,
                                                         struct tide_traces_chunk *out);
/* Returns the size of that table; 0 if it is empty. */
size_t tide_traces_encoder_resources_bytes(const struct tide_traces_encoder *encoder);
/* Encodes that table, and begins a new one. *out is borrowed until the next call of the encoder.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_encode_resources(struct tide_traces_encoder *encoder,
                                                             struct tide_slice *out);
/* Decodes a table into an arena. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_resources_read(struct tide_slice bytes,
                                                           struct tide_arena *arena,
                                                           struct tide_traces_resources *out);

/* ---- Reading. A column is decoded when it is first needed. Errors with diag: TIDE_ERR_CORRUPT.
 * Without diag: TIDE_ERR_NO_MEMORY. Also those of the pager. After an error, only opening a chunk
 * is allowed. ---- */

struct tide_traces_decoder;

struct tide_traces_decoder *tide_traces_decoder_new(void);          /* NULL: no memory. */
void tide_traces_decoder_free(struct tide_traces_decoder *decoder); /* NULL is allowed. */
/* Returns the heap memory of the decoder. */
size_t tide_traces_decoder_bytes(const struct tide_traces_decoder *decoder);

/* Begins to read a chunk, which is borrowed until the next one is opened, and reads its table. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_open(struct tide_traces_decoder *decoder,
                                                         struct tide_traces_chunk chunk,
                                                         struct tide_diag *diag);
/* Borrows the keys for TIDE_SPAN_COLUMN_NAMED. Call it after each opening, before spans are read.
 */
void tide_traces_decoder_set_keys(struct tide_traces_decoder *decoder,
                                  const struct tide_slice *keys, size_t count);
/* Returns the fragments of the open chunk, borrowed until the next one is opened. */
const struct tide_trace_fragment *
tide_traces_decoder_fragments(const struct tide_traces_decoder *decoder, size_t *count);

/* Gets the spans of a fragment. Fragments may be requested in any order, and again.
 *
 * columns  A set of tide_span_column. The other parts of the spans are empty.
 * out      Its array of spans is valid until the next call of this function. What the spans point
 *          to is valid until the next chunk is opened. Equal resources and scopes have equal
 *          addresses. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_trace(struct tide_traces_decoder *decoder,
                                                          size_t index, unsigned columns,
                                                          struct tide_trace *out,
                                                          struct tide_diag *diag);

/* Gets the fragments i with selected[i] as a batch, which is valid until the next chunk is opened.
 * Call it once for a chunk. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_batch(struct tide_traces_decoder *decoder,
                                                          const struct tide_traces_hints *hints,
                                                          const bool *selected,
                                                          struct tide_span_batch *out,
                                                          struct tide_diag *diag);

/* Divides the columns of the open chunk into at most `count` pages, and gets the offset at which
 * each ends; 0 for those that are left over. `count` is at least 3. A plain chunk has one page. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_pages(struct tide_traces_decoder *decoder,
                                                          size_t *ends, size_t count,
                                                          struct tide_diag *diag);

/* Sets matches[i] to whether fragment i has a span that satisfies a condition, for all fragments.
 * It tests each distinct value once, builds no spans, and decodes no further column once no span is
 * left. `matches` may be NULL. *any is whether some fragment has such a span. With has_whole_traces
 * it takes each fragment for a whole trace; otherwise any duration of a trace is possible. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_match(struct tide_traces_decoder *decoder,
                                                          const struct tide_predicate *condition,
                                                          bool has_whole_traces, bool *matches,
                                                          bool *any, struct tide_diag *diag);

/* Passes the operations of the open chunk to sink, some of them several times. It decodes only
 * their column. Errors: also those of sink. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_operations(struct tide_traces_decoder *decoder,
                                                               tide_span_operation_sink sink,
                                                               void *context,
                                                               struct tide_diag *diag);

/* Passes the packed attributes of all resources, scopes, spans, events and links of the open chunk
 * to visit, without most repetitions. Errors: also those of visit. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_decoder_attributes(struct tide_traces_decoder *decoder,
                               enum tide_err (*visit)(void *context, struct tide_slice attributes),
                               void *context, struct tide_diag *diag);

/* Passes the requested attributes of the open chunk to sink, some of them several times. It builds
 * no spans, and of a typed chunk it decodes no column of another key. Errors: also those of sink.
 */
TIDE_CHECK_RESULT enum tide_err
tide_traces_decoder_dictionaries(struct tide_traces_decoder *decoder,
                                 struct tide_dictionary_request request, tide_attribute_sink sink,
                                 void *context, struct tide_diag *diag);

/* Decodes all of the open chunk, and checks that its spans are valid and sorted, as span.h says.
 * The texts of a span, of a resource and of a scope may each take TIDE_SPAN_BYTES_MAX.
 * The functions above rely on that for their results, but not for the safety of memory. */
TIDE_CHECK_RESULT enum tide_err tide_traces_decoder_check(struct tide_traces_decoder *decoder,
                                                          struct tide_diag *diag);

#endif
