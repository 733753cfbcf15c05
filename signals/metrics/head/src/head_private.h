/* Data structures and functions that the files of the head share. */
#ifndef TIDE_HEAD_HEAD_PRIVATE_H
#define TIDE_HEAD_HEAD_PRIVATE_H

#include "tide/head/head.h"

#include "histograms/histograms_private.h"
#include "index_hibernation_private.h"
#include "out_of_order/ooo_private.h"
#include "replicas/table_private.h"
#include "slab_pool_private.h"
#include "start_timestamps_private.h"
#include "timestamp_columns_private.h"
#include "write_queue_private.h"
#include "zone_map_private.h"

#include "tide/base/memory_budget.h"
#include "tide/base/sparse_array.h"
#include "tide/index/index.h"
#include "tide/signal/changes.h"

#include <pthread.h>

/* A chunk that had to be closed with fewer samples than this, because the series no longer matched
 * its column, counts as a misfit. */
#define TIDE__MISFIT_SAMPLES 8u
/* A chunk with at least this many samples resets the number of misfits. */
#define TIDE__FIT_SAMPLES 32u
/* After this many misfits a series tries another column, or gets timed chunks. */
#define TIDE__MISFITS_MOVE 3u
#define TIDE__MISFITS_TIMED 6u

enum tide__record_flags {
    TIDE__LIVE = 1,          /* The record is in use. */
    TIDE__TIMED = 2,         /* The open chunk is timed, so `column` is the id of a clock. */
    TIDE__OOO = 4,           /* The series has an entry in the table of out-of-order samples. */
    TIDE__HISTOGRAMS = 8,    /* The series has an entry in the table of histograms. */
    TIDE__STARTS = 16,       /* The series has an entry in the table of start timestamps. */
    TIDE__HAS_REPLICAS = 32, /* The series has replica records: replicas/table_private.h. */
    TIDE__IS_REPLICA = 64,   /* It is such a record, and no series of the index. */
};

/* The frequently used state of a series. open.owner holds the flags. A live series without an open
 * chunk has no float samples: a chunk is sealed only when the first sample of the next one has
 * arrived. */
struct tide__record {
    struct tide_chunk_open open;
    union {
        uint32_t column; /* Column of the open chunk, or its clock. */
        uint32_t idle_s; /* Without an open chunk: see tide_head_note_idle(). In Unix seconds. */
    };
    uint32_t sealed; /* Id of the newest sealed chunk, or 0. */
    uint16_t row;    /* Row of the open chunk's first sample. */
    uint16_t count;  /* Number of samples in the open chunk. */
    uint16_t cut;    /* Number of samples at which it is sealed. */
    uint8_t misfits;
    uint8_t generation; /* That of the head, or the one before if it awaits a truncation. */
};
static_assert(sizeof(struct tide__record) == 64, "a sample touches one cache line");

/* The clock of an open timed chunk: state for encoding its timestamps. */
struct tide__clock {
    int64_t start_ms; /* Start of the chunk's partition. */
    /* Offset of the first sample. In a free clock: id of the next free one, plus 1. */
    uint32_t first;
    struct tide_chunk_clock clock;
};

/* Buffers for decoding any one chunk: 90 KiB. The writer has them on its stack, because one for
 * each head would be most of the memory of small tenants. */
struct tide__scratch {
    uint8_t bytes[TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX) + TIDE_CHUNK_PAD];
    uint8_t packed[TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX)];
    int64_t times[TIDE_CHUNK_SAMPLES_MAX];
    double values[TIDE_CHUNK_SAMPLES_MAX];
};

/* A truncation that has begun: see truncate.c. */
struct tide__truncation {
    int64_t cut_ms;
    int64_t min_ms, max_ms; /* The time range that the head will have at the end. */
    uint32_t records_left;  /* Those that await it. */
    bool has_empty;         /* A series stays without samples. */
    bool recycles;          /* Chains are cut, so that dead slab numbers can be used again. */
};

/* What the records of a series with replicas keep at the end of a flush. */
struct tide_head_remains {
    size_t count;
    struct tide__record_remains {
        uint32_t ref;
        struct tide__tail tail;
        struct tide_series_samples kept;
    } records[];
};

/* A sample in a journal. The encoding of a histogram follows it. */
struct tide__journal_entry {
    uint32_t ref;
    uint32_t histogram_bytes; /* 0 for a float. */
    int64_t ts_ms;
    int64_t start_ms;
    uint64_t bits;
};

/* The samples that a copy of the head lacks: see checkpoint/copy.c. */
struct tide__journal {
    struct tide_buf entries; /* It fails if it grows too long, or beyond the memory budget. */
    struct tide_memory_consumer memory;
    size_t reserved_bytes; /* The part of `memory` that is for `entries`. */
    struct tide__journal *next;
};

#define TIDE__DELAY_PERIODS 3u

struct tide_head {
    struct tide_head_options options;
    /* Level 4 in docs/design/locks.md. Prefers writers. Guards all fields below. Only the writer
     * changes them, so it reads them without the lock. The exceptions are `frozen`, `deferred`,
     * `mapping`, and the pointers to chunks that write_queue.c replaces. */
    pthread_rwlock_t lock;
    /* NULL while the index hibernates. Use tide__head_index() or tide__index_hold(). */
    _Atomic(struct tide_index *) index;
    struct tide__hibernation hibernation;
    struct tide_sparse_array records; /* struct tide__record, indexed by reference. */
    struct tide_sparse_array zones;   /* struct tide__zone. */
    struct tide_segments segments;
    struct tide_pages clocks; /* struct tide__clock. */
    uint32_t clock_free;      /* Id of the first free clock, plus 1, or 0. */
    uint32_t clocks_used;
    struct tide__slab_pool slab_pool;
    struct tide__columns columns;
    uint32_t epoch;                /* Changes whenever columns are removed or floor_ms changes. */
    uint8_t generation;            /* Each truncation flips it between 0 and 1. */
    _Atomic bool needs_compaction; /* See tide_head_needs_compaction(). Relaxed: a hint. */
    struct tide__truncation *truncation; /* NULL: none has begun. */
    /* Readers ignore samples before this time. It is set during tide_head_truncate(), which works
     * in slices, so that no reader sees half of it. Otherwise INT64_MIN. */
    int64_t floor_ms;
    uint64_t flushes; /* Incremented when a flush begins and when it ends: odd in between. */
    /* Value of moves at the end of the last move that could contain samples of any time. */
    uint64_t flushed_all;
    int64_t flushed_ms; /* All later moves contained only samples before this time. */
    struct tide__ooo_table ooo;
    /* The long chains in which old samples are being looked up: the ids of each, the newest first,
     * and by reference where they are. Both last until the lock is next taken for writing. */
    struct tide_buf chain_ids;
    struct tide_sparse_array chain_indexes;
    uint64_t open_samples;
    bool has_empty;              /* The index may have series without samples. */
    int64_t min_ms, max_ms;      /* INT64_MAX and INT64_MIN if there are no samples. */
    struct tide_changes changes; /* Also of the tenant's blocks: see tide_head_mark_changed(). */

    struct tide__journal *journals; /* A list. Other threads change it, and empty its items. */

    /* While this is set, freeing memory that the view may read is deferred. */
    struct tide_head_frozen *frozen;
    void **deferred;
    size_t deferred_count;
    size_t deferred_capacity;

    struct tide__histogram_table histograms; /* Guarded by the lock as well. */
    struct tide__starts_table starts;
    struct tide__replica_table *replicas; /* NULL until there is one, so small heads stay small. */
    struct tide__mapping mapping;

    /* Ingestion delays in the current period and in the two before it. Relaxed: statistics. */
    _Atomic uint64_t delays[TIDE__DELAY_PERIODS];
    int64_t delays_since_ms; /* The start of the current period. For the writer alone. */
    _Atomic int64_t arrived_ms, newest_ms; /* See struct tide_ingestion_delays. Relaxed as well. */
    /* The slowest pushes of the last two periods, by their parity. Relaxed as well. */
    struct {
        _Atomic int64_t period, ts_ms;
    } progress[2];
};

/* Does what tide_head_new() does, except for tide__mapping_start(). */
TIDE_CHECK_RESULT enum tide_err tide__head_new(const struct tide_head_options *options,
                                               struct tide_head **out);
void tide__head_lock_read(struct tide_head *head);
void tide__head_lock_write(struct tide_head *head);
void tide__head_unlock(struct tide_head *head);
/* Returns the index for a short use by the writer, and wakes it if necessary
 * (index_hibernation_private.h). It may hibernate again at once. */
static inline struct tide_index *tide__head_index_briefly(struct tide_head *head)
{
    struct tide_index *index = atomic_load_explicit(&head->index, memory_order_acquire);

    return index != NULL ? index : tide__index_wake(head);
}
/* Returns the index for the writer, which may soon need it again. Readers use
 * tide__index_hold(). */
static inline struct tide_index *tide__head_index(struct tide_head *head)
{
    if (!atomic_load_explicit(&head->hibernation.used, memory_order_relaxed))
        atomic_store_explicit(&head->hibernation.used, true, memory_order_relaxed);
    return tide__head_index_briefly(head);
}
/* Returns whether a flush is in progress. The caller holds the lock. */
static inline bool tide__head_is_flushing(const struct tide_head *head)
{
    return head->flushes % 2 != 0;
}
/* Returns whether samples from mint_ms on have moved since `moves` was read. The caller holds the
 * lock. */
static inline bool tide__head_has_flushed(const struct tide_head *head, uint64_t flushes,
                                          int64_t mint_ms)
{
    return (flushes != head->flushes || tide__head_is_flushing(head)) &&
           (flushes < head->flushed_all || mint_ms < head->flushed_ms);
}

/* Adds a sample that was stored to all journals. The caller holds the lock. */
void tide__journals_add(struct tide_head *head, const struct tide__journal_entry *entry,
                        const uint8_t *histogram);

/* Updates the time range and the changes for a sample that was stored. The caller holds the
 * lock. */
void tide__head_track_sample(struct tide_head *head, int64_t ts_ms);

/* Returns the record of a series. For a reference without a series it returns NULL or a zeroed
 * record. Records move when a series is added or removed. */
static inline struct tide__record *tide__record(const struct tide_sparse_array *records,
                                                uint32_t ref)
{
    return tide_sparse_find(records, ref, sizeof(struct tide__record));
}
/* Returns whether a record, which may be NULL, is that of a series. */
static inline bool tide__is_series(const struct tide__record *r)
{
    return r != NULL && (r->open.owner & (TIDE__LIVE | TIDE__IS_REPLICA)) == TIDE__LIVE;
}
static inline bool tide__record_has_samples(const struct tide__record *r)
{
    /* A record has out-of-order samples only while it has a newer open chunk. */
    return r->count > 0 || (r->open.owner & TIDE__HISTOGRAMS) != 0;
}
/* Returns the first record from *ref on, which may be a replica record, and sets *ref to its
 * reference. Returns NULL if there is none. */
struct tide__record *tide__record_next(const struct tide_sparse_array *records, uint32_t *ref);

/* Returns a chunk in the chain of a series, or NULL where the chain ends. For a truncated series,
 * it ends at the first retired partition. */
static inline struct tide__sealed *tide__chain_at(const struct tide_head *head,
                                                  const struct tide__record *r, uint32_t id)
{
    struct tide__sealed *chunk = tide__slab_pool_at(&head->slab_pool, id);

    if (chunk != NULL && head->truncation != NULL && r->generation == head->generation &&
        tide__slab_pool_slab(&head->slab_pool, id)->partition->is_retired)
        return NULL;
    return chunk;
}

static inline struct tide__clock *tide__clock(const struct tide_pages *clocks, uint32_t id)
{
    return tide_pages_at(clocks, id, sizeof(struct tide__clock));
}

/* Returns the start of the partition that contains ts_ms. */
static inline int64_t tide__partition_start(const struct tide_head *head, int64_t ts_ms)
{
    int64_t rest = ts_ms % head->options.partition_ms;

    return ts_ms - (rest < 0 ? rest + head->options.partition_ms : rest);
}

/* Return the first and the last timestamp of the open chunk, which must have samples. */
int64_t tide__open_first_ms(const struct tide_head *head, const struct tide__record *r);
int64_t tide__open_last_ms(const struct tide_head *head, const struct tide__record *r);
/* Returns the start of the open chunk's partition. */
int64_t tide__open_start_ms(const struct tide_head *head, const struct tide__record *r);
/* Gets the first and the last timestamp of a sealed chunk. */
void tide__sealed_range(const struct tide_head *head, uint32_t id, struct tide__sealed *chunk,
                        int64_t *first_ms, int64_t *last_ms);
/* Returns the stream of a sealed chunk. */
static inline struct tide_slice tide__sealed_stream(struct tide__sealed *chunk)
{
    size_t skip = chunk->timed ? sizeof(uint32_t) : 0;

    return (struct tide_slice){tide__sealed_data(chunk) + skip, chunk->bytes - skip};
}

/* Decodes the values first … first+n-1 of a chunk that is not timed. scratch has room for a whole
 * chunk.
 * Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT static inline enum tide_err tide__decode_values(struct tide_slice stream,
                                                                  bool packed, size_t first,
                                                                  size_t n, double *scratch,
                                                                  double *values)
{
    enum tide_err err;

    if (packed)
        return tide_chunk_unpack(stream, first, n, values);
    if (first == 0)
        return tide_chunk_decode(stream, n, values);
    err = tide_chunk_decode(stream, first + n, scratch);
    if (err == TIDE_OK)
        memcpy(values, scratch + first, n * sizeof(*values));
    return err;
}

/* Add and remove a record. One that is removed has no samples, and no replica records. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__head_record_add(struct tide_head *head, uint32_t ref);
void tide__head_record_remove(struct tide_head *head, uint32_t ref);
/* Take the next reference under the lock: for nothing, or for a new replica record of a series.
 * Errors: TIDE_ERR_LIMIT, and nothing has changed; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__head_reserve_ref(struct tide_head *head, uint32_t *ref);
TIDE_CHECK_RESULT enum tide_err tide__replica_record_add(struct tide_head *head, uint32_t series,
                                                         uint32_t id, uint32_t *ref);
/* Does what tide_head_extent() does. The caller holds the lock. */
void tide__series_extent(const struct tide_head *head, uint32_t ref, struct tide_head_extent *out);
/* Gets an uninitialised clock. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__clock_take(struct tide_head *head, uint32_t *id);
/* Drops the open chunk with its samples. */
void tide__open_drop(struct tide_head *head, struct tide__record *r);
/* Free memory that a frozen view may still read. If there is a view, tide__head_defer_free() keeps
 * the memory until the view is freed. Call tide__head_reserve_deferred() first to reserve space for
 * count pieces, so that nothing fails halfway. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__head_reserve_deferred(struct tide_head *head, size_t count);
/* NULL is allowed. */
void tide__head_defer_free(struct tide_head *head, void *memory);
/* Does the same for an out-of-order chunk or a histogram chunk. If it is mapped, subtracts its
 * bytes from *mapped. */
void tide__head_defer_free_chunk(struct tide_head *head, void *chunk, size_t bytes,
                                 uint64_t *mapped);
/* Frees a slab pool that has no readers. Takes the lock. */
void tide__head_free_slab_pool(struct tide_head *head, struct tide__slab_pool *slab_pool);

/* The result of adding a sample: stored, already there, another value is there, or no room. */
enum tide__outcome { TIDE__STORED, TIDE__DUPLICATE, TIDE__CONFLICT, TIDE__FULL };

/* Append one sample under the lock, without checking its series and its time. The histogram must
 * not be in the writer's arena. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__sample_append(struct tide_head *head, uint32_t ref,
                                                    struct tide__record *r, int64_t ts_ms,
                                                    uint64_t bits, enum tide__outcome *outcome);
TIDE_CHECK_RESULT enum tide_err tide__histogram_append(struct tide_head *head, uint32_t ref,
                                                       struct tide__record *r, int64_t ts_ms,
                                                       const struct tide_histogram *h,
                                                       enum tide__outcome *outcome);
/* Append one sample under the lock, with all that tracks it: an encoded histogram to any record,
 * and a float or such a histogram to a replica record. *why is TIDE_OK, TIDE_ERR_EXISTS for a
 * duplicate, or the reason to reject it. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__histogram_take(struct tide_head *head, struct tide__record *r,
                                                     const struct tide__journal_entry *sample,
                                                     const uint8_t *histogram, enum tide_err *why);
TIDE_CHECK_RESULT enum tide_err tide__replica_append(struct tide_head *head,
                                                     const struct tide__journal_entry *sample,
                                                     const uint8_t *histogram, enum tide_err *why);
/* Tells the results cache that samples without a replica may have changed the choice in those of
 * their series that have replicas. The caller holds the lock. */
void tide__mark_choice_changed(struct tide_head *head, const uint32_t *refs,
                               const int64_t *times_ms, size_t count);
/* Appends a sample that is older than the newest one of its series. Errors: TIDE_ERR_NO_MEMORY;
 * TIDE_ERR_CORRUPT, a chunk from a corrupt checkpoint cannot be decoded. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_append(struct tide_head *head, uint32_t ref,
                                                 struct tide__record *r, int64_t ts_ms,
                                                 uint64_t bits, enum tide__outcome *outcome);
/* Stores a sample among the out-of-order ones. The series must have none with this timestamp, and a
 * newer sample must follow. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_put(struct tide_head *head, uint32_t ref,
                                              struct tide__record *r, int64_t ts_ms, uint64_t bits);
/* Sets *there to whether the series has a float sample at ts_ms. Errors: like
 * tide__ooo_append(). */
TIDE_CHECK_RESULT enum tide_err tide__sample_exists(struct tide_head *head, uint32_t ref,
                                                    const struct tide__record *r, int64_t ts_ms,
                                                    bool *exists);
/* Seals the open histogram chunk of a series. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__head_seal_histograms(struct tide_head *head, uint32_t ref,
                                                           struct tide__histograms *series);
/* Sets *there to whether the series has a histogram at ts_ms. Errors: like tide__ooo_append(). */
TIDE_CHECK_RESULT enum tide_err tide__histogram_exists(struct tide_head *head, uint32_t ref,
                                                       int64_t ts_ms, bool *exists);
/* Gets the newest timestamp of floats and histograms. Returns false if the series has no
 * samples. */
bool tide__newest_ms(const struct tide_head *head, uint32_t ref, const struct tide__record *r,
                     int64_t *ts_ms);
/* Returns whether the newest sample of a record, which has this time, is a stale marker. */
bool tide__ends_stale(const struct tide_head *head, uint32_t ref, int64_t ts_ms);
/* Returns whether a series has a sample from mint_ms on in any of its records. */
bool tide__has_since(const struct tide_head *head, uint32_t ref, const struct tide__record *r,
                     int64_t mint_ms);
/* Stores the start timestamp (0: none) of a sample that was just appended. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__start_store(struct tide_head *head, uint32_t ref,
                                                  struct tide__record *r, int64_t ts_ms,
                                                  int64_t start_ms);
TIDE_CHECK_RESULT enum tide_err tide__head_reject(struct tide_head_rejects *rejects, size_t index,
                                                  enum tide_err why);
/* Counts the sample with this index as one that the head had already. */
void tide__head_duplicate(struct tide_head_rejects *rejects, size_t index);
/* Limits time_range, which may be NULL, to timestamps within TIDE_HEAD_TIME_MS_MAX. */
struct tide_head_time_range tide__head_time_range(const struct tide_head_time_range *time_range);
/* Drop the histograms, or the out-of-order samples, of the partitions before cut_ms. The series
 * must have some. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_truncate(struct tide_head *head, uint32_t ref,
                                                          int64_t cut_ms);
TIDE_CHECK_RESULT enum tide_err tide__ooo_truncate(struct tide_head *head, uint32_t ref,
                                                   int64_t cut_ms);
/* Makes the out-of-order chunks of a series disjoint. In checkpoints of 0.3.0 they may overlap.
 * Errors: TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__ooo_merge_overlaps(struct tide_head *head,
                                                         struct tide__ooo *ooo);
/* Appends samples under the lock, to a series that has none at their times. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__append_again(struct tide_head *head, uint32_t ref,
                                                   struct tide__record *r,
                                                   const struct tide_series_samples *samples);

#endif
