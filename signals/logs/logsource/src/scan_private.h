/* A scan divides the chunks of a read into parts, which are decoded independently. An entry is
 * dropped if a run that arrived earlier has the same one, so a part also knows the runs of other
 * parts that overlap its own. Errors with diag: those of tide_logs_source, and of sinks. */
#ifndef TIDE_LOGSOURCE_SCAN_PRIVATE_H
#define TIDE_LOGSOURCE_SCAN_PRIVATE_H

#include "view_private.h"

/* A run that overlaps one of the same stream, or at least with the same key, from another origin.
 */
struct tide__overlap {
    struct tide__chunk *chunk;
    const struct tide__run *run;
    struct tide__time_span shared; /* The other runs have no entries in the rest of its time. */
    bool is_own;                   /* Its chunk belongs to the part. */
    bool collides; /* Set by the reader: another of these runs has one of its timestamps. */
};

/* Both arrays hold references to their chunks, and are sorted by tide__chunks_cmp(). */
struct tide__part {
    struct tide__chunk **chunks;
    size_t chunk_count, chunk_capacity;
    struct tide__overlap *overlaps; /* Those of a chunk are in the order of its runs. */
    size_t overlap_count, overlap_capacity;
    int64_t bound_ns, last_ns; /* These four are as in tide_logs_part. */
    uint64_t entries, bytes;
    struct tide_query_memory memory;
};

/* Returns whether the entries of a run arrived before those of another. The order is total. */
static inline bool tide__overlap_is_earlier(const struct tide__overlap *a,
                                            const struct tide__overlap *b)
{
    return a->run->sequence != b->run->sequence ? a->run->sequence < b->run->sequence
                                                : a->chunk->origin < b->chunk->origin;
}

/* ---- Planning (scan.c, overlaps.c). One thread. ---- */

struct tide__scan;

/* Begins to scan a time range of a view, which must outlive the scan. by_arrival: the pushes come
 * in the order of their sequences, instead of that of time. */
TIDE_CHECK_RESULT enum tide_err tide__scan_new(struct tide_logs_view *view,
                                               struct tide__time_span span, bool by_arrival,
                                               struct tide__scan **out);
/* Free all parts first. NULL is allowed. */
void tide__scan_free(struct tide__scan *scan);
const struct tide__read *tide__scan_read(const struct tide__scan *scan);
/* Gets the next part, or returns TIDE_END. */
TIDE_CHECK_RESULT enum tide_err tide__scan_next(struct tide__scan *scan, struct tide__part **out,
                                                struct tide_diag *diag);
/* Threads: any. */
void tide__part_free(struct tide__part *part);

/* Orders the chunks of blocks by their place, and after them pushes by their arrival. */
int tide__chunks_cmp(const struct tide__chunk *a, const struct tide__chunk *b);
/* Fills part->overlaps. `loaded` has all chunks that overlap the part in time, and maybe more.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__overlaps_find(struct tide__part *part, struct tide__chunk *const *loaded, size_t count);

/* ---- Duplicates (duplicates.c) ---- */

/* The timestamps and entries of a part's own overlapping runs. Empty if it is zeroed.
 * Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
struct tide__duplicates {
    uint64_t seed;
    struct tide__time_slot *slots; /* A hash table of the timestamps of the part's own runs. */
    size_t slot_count, time_count;
    struct tide__entry_slot *entry_slots; /* One of their entries with a colliding timestamp. */
    size_t entry_slot_count;
    bool others_collide; /* Runs of other parts do. */
    struct tide_query_memory memory;
};

void tide__duplicates_init(struct tide__duplicates *duplicates, struct tide_query_limits *limits);
void tide__duplicates_deinit(struct tide__duplicates *duplicates);
/* Compares the timestamps of an overlapping run with those of the part's own runs, which must come
 * first, and marks the runs that collide. Those of its shared time suffice. */
TIDE_CHECK_RESULT enum tide_err tide__duplicates_add_times(struct tide__duplicates *duplicates,
                                                           struct tide__part *part,
                                                           struct tide__overlap *overlap,
                                                           const struct tide_logs_batch *batch);
/* Call it between the last timestamps and the first entries. */
TIDE_CHECK_RESULT enum tide_err tide__duplicates_end_times(struct tide__duplicates *duplicates,
                                                           const struct tide__part *part);
/* Compares the entries of a colliding run for which `kept` is set, and clears it for those that are
 * known to have arrived before. The batch has all columns. A run of another part counts only for
 * the own runs that were added before it. A run may be added again. */
void tide__duplicates_add_entries(struct tide__duplicates *duplicates,
                                  const struct tide__overlap *overlap,
                                  const struct tide_logs_batch *batch, bool *kept);

/* ---- Reading parts (part_reader.c). Threads: any, each with its own reader. ---- */

struct tide__part_sink {
    void *context;
    enum tide_err (*batch)(void *context, uint32_t key, const struct tide_logs_batch *batch);
    /* May take a chunk whose entries are all part of the result, so that it is not decoded. Returns
     * TIDE_END if it does not. Its errors count as those of the chunk's block. May be NULL. */
    enum tide_err (*whole)(void *context, const struct tide__chunk *chunk, struct tide_diag *why);
    /* Does the same for a run without duplicates and deleted entries, which may be cut. Its errors
     * are those of the sink. May be NULL. */
    enum tide_err (*run)(void *context, const struct tide__chunk *chunk,
                         const struct tide__run *run, struct tide_labels stream);
    /* Returns whether a chunk will probably be decoded, so that it is worth prefetching. NULL: all
     * will. Threads: any. */
    bool (*decodes)(void *context, const struct tide__chunk *chunk);
};

struct tide__part_reader;

void tide__part_reader_free(struct tide__part_reader *reader); /* NULL is allowed. */
/* Passes the entries of a part to a sink. *reader is NULL at first, and keeps buffers. */
TIDE_CHECK_RESULT enum tide_err
tide__part_read(const struct tide__read *read, struct tide__part *part,
                const struct tide_logs_hints *hints, struct tide__part_reader **reader,
                const struct tide__part_sink *sink, struct tide_diag *diag);

/* ---- statistics.c ---- */

/* Implements tide_logs_view_streams() for a selection with a step. */
TIDE_CHECK_RESULT enum tide_err tide__view_statistics(struct tide_logs_view *view,
                                                      tide_logs_stream_sink sink, void *context,
                                                      struct tide_diag *diag);

#endif
