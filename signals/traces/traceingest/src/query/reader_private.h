/* Reads whole traces of a view, in three steps:
 *
 * 1. plan.c lists the traces, and for each the places that may have its fragments. Most traces of a
 * block have only one, and are passed on at once.
 * 2. visit.c goes to each place once. It finds the fragments, drops traces that another part owns
 * or that fail a condition, and passes on those with a single fragment.
 * 3. join.c joins the others, some MiB at a time.
 *
 * In a scan, a trace belongs to the last of its places (tide__place_order()) that the scan reads.
 * Each part decides this alone, so a scan need not remember what it has passed on. */
#ifndef TIDE_TRACEINGEST_READER_PRIVATE_H
#define TIDE_TRACEINGEST_READER_PRIVATE_H

#include "view_private.h"

#include "tide/base/waiter.h"
#include "tide/signal/query_memory.h"

/* Further conditions of the hints are ignored. */
#define CONDITIONS_MAX 32u
/* Resources and scopes are stored once, but queries compare and encode them for each span. So each
 * span counts this part of them towards the size of its trace. */
#define SHARED_DIVISOR 64u

struct planned_trace {
    uint64_t owner;       /* The order of the place at which it was found. */
    uint64_t bytes;       /* The fragments that were found have this size. */
    uint32_t place_count; /* Its number of references. */
    uint32_t unmet;       /* A bit for each condition that no fragment has met so far. */
    uint32_t batch;
    bool is_done; /* It was dropped or passed on. */
};

#define NO_FRAGMENT UINT32_MAX

/* A place that may have a fragment of a trace. */
struct reference {
    struct tide_trace_id id;
    struct place place;
    uint32_t trace;    /* The position in reader.traces. */
    uint32_t fragment; /* The position in the chunk, or NO_FRAGMENT. */
    uint32_t batch;
    int64_t min_ns, max_ns; /* The fragment is within these times. */
};

/* The chunk that a reader is at. */
struct cursor {
    struct place place;
    struct tide_block_index_reader block; /* Its block is NULL for a push. */
    struct tide_traces_chunk_info info;   /* For a push, only the times are set. */
    struct tide_traces_chunk_pages pages;
    bool is_decoding;
    struct tide_diag cause;
};

/* The state of one thread. Its buffers stay between reads. */
struct reader {
    /* These are for one read. */
    const struct shard_view *shard;
    const struct tide_traces_select *select;
    const struct id_table *ids; /* NULL unless a scan probes blocks. */
    size_t condition_count;
    tide_trace_sink sink;
    void *sink_context;
    struct tide_diag *diag;
    struct tide_waiter outer_waiter;
    struct cursor cursor;
    struct tide_query_memory memory; /* The most that the buffers have had. */

    struct planned_trace *traces;
    size_t trace_count, trace_capacity;
    struct reference *references;
    size_t reference_count, reference_capacity;
    struct reference **found; /* At one place, in the order of their fragments. */
    size_t found_capacity;
    bool *matches;
    size_t match_capacity;
    struct tide_span *visible;
    size_t visible_capacity;
    struct tide_buf split_traces, locations;
    struct tide_traces_decoder *decoder;
    struct tide_traces_builder *builder, *spare;
};

/* ---- reader.c. Errors: those of tide_traces_source. ---- */

/* Begins a read. *scratch is NULL or a reader. After TIDE_OK, call tide__reader_finish(). */
TIDE_CHECK_RESULT enum tide_err tide__reader_begin(void **scratch, const struct shard_view *shard,
                                                   tide_trace_sink sink, void *context,
                                                   struct tide_diag *diag);
/* Reads the planned traces, unless planning has failed with `err`, and ends the read. */
TIDE_CHECK_RESULT enum tide_err tide__reader_finish(struct reader *reader, enum tide_err err);
void tide__reader_free(void *reader); /* NULL is allowed. */
/* Checks the limits of the query, and charges it with the reader's present memory. */
TIDE_CHECK_RESULT enum tide_err tide__reader_check(struct reader *reader);

/* The following have errors of the cursor's chunk, which tide__cursor_failure() turns into those of
 * the query. */

TIDE_CHECK_RESULT enum tide_err tide__cursor_move(struct reader *reader, struct place place);
TIDE_CHECK_RESULT enum tide_err tide__cursor_table(struct reader *reader,
                                                   struct tide_traces_table *out);
/* Opens the chunk in reader->decoder, if it is not open yet. */
TIDE_CHECK_RESULT enum tide_err tide__cursor_decode(struct reader *reader);
TIDE_CHECK_RESULT enum tide_err tide__cursor_may_match(struct reader *reader, size_t condition,
                                                       bool *out);
/* Tests the conditions from `first` to before `end`. Unless *any is false, reader->matches then
 * says which fragments meet all of them. With has_whole_traces, that holds only for fragments that
 * are whole traces. */
TIDE_CHECK_RESULT enum tide_err tide__cursor_match(struct reader *reader, size_t first, size_t end,
                                                   bool has_whole_traces, bool *any);
/* Gets the visible spans of a fragment, which may be none. They are valid until the next call. */
TIDE_CHECK_RESULT enum tide_err tide__cursor_spans(struct reader *reader, uint32_t fragment,
                                                   unsigned columns, struct tide_trace *out);
TIDE_CHECK_RESULT enum tide_err tide__cursor_failure(struct reader *reader, enum tide_err err);

/* Returns whether one of the spans starts in the selected time. */
bool tide__reader_selects(const struct reader *reader, const struct tide_trace *trace);
/* Returns how many of the first spans are within the limits. That is at least one. */
size_t tide__reader_spans_allowed(const struct reader *reader, const struct tide_trace *trace);
/* Sets is_truncated if a trace exceeds the limits. A truncated trace then loses its spans before
 * the time range and those that the query ignores, except the first, by which searches order it.
 * The rest may be in reader->visible.
 */
TIDE_CHECK_RESULT enum tide_err tide__reader_skip_early(struct reader *reader,
                                                        struct tide_trace *trace);
/* Truncates a trace if necessary, and passes it to the sink. */
TIDE_CHECK_RESULT enum tide_err tide__reader_emit(struct reader *reader, struct tide_trace trace);

/* ---- plan.c ---- */

/* Plan the traces that belong to a push or to a chunk of a block, in a scan. */
TIDE_CHECK_RESULT enum tide_err tide__plan_push(struct reader *reader, uint32_t record);
TIDE_CHECK_RESULT enum tide_err tide__plan_chunk(struct reader *reader, struct place place);
/* Plans one trace, wherever it is. It probes the blocks that are not in the index. */
TIDE_CHECK_RESULT enum tide_err tide__plan_lookup(struct reader *reader, struct tide_trace_id id);

/* ---- prefetch.c. These obey the thread's waiter. ---- */

/* The most blocks of a remote store that are opened at once, and the most chunks that are fetched.
 * A scan begins with one and doubles the number, so it fetches at most twice what it needs. */
#define PREFETCH_PARTS_MAX 64u

/* Opens up to PREFETCH_PARTS_MAX blocks, which are parts without a chunk, and loads their lists of
 * chunks. Returns how many of the last ones have all succeeded. */
size_t tide__blocks_prefetch(const struct part *blocks, size_t count);
/* Fetches those of some parts that are remote chunks and may match, until the buffer is full. */
void tide__chunks_prefetch(const struct part *parts, size_t count,
                           struct tide_prefetch_buffer *buffer);

/* ---- dictionaries.c ---- */

/* Reads a push or a chunk of a block at once, in a scan with an attribute_sink. */
TIDE_CHECK_RESULT enum tide_err tide__reader_list(struct reader *reader, struct place place);

/* ---- visit.c, join.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__reader_visit(struct reader *reader);
TIDE_CHECK_RESULT enum tide_err tide__reader_join(struct reader *reader);

/* ---- push_summary.c ---- */

/* Passes the requested attributes of all spans of the cursor's push to a sink. *is_complete is
 * false if some values are only in its chunk. Errors: those of the chunk and of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__push_summary_list(struct reader *reader,
                                                        tide_attribute_sink sink, void *context,
                                                        bool *is_complete);

#endif
