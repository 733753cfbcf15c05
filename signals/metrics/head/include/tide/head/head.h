/* The head: all series of one tenant in one shard, in memory. It is deterministic: it reads neither
 * clock nor environment, so all replicas that apply the same log hold the same state.
 * signals/metrics/head/README.md explains its structure. */
#ifndef TIDE_HEAD_HEAD_H
#define TIDE_HEAD_HEAD_H

#include "tide/base/file.h"
#include "tide/model/label_collector.h"
#include "tide/model/push.h"
#include "tide/model/source.h"
#include "tide/signal/changes.h"

struct tide_applier_call;
struct tide_chunk_file;
struct tide_copy_request;
struct tide_head;
struct tide_head_remains;

/* The default length of a time partition: two hours. */
#define TIDE_HEAD_PARTITION_MS (INT64_C(2) * 60 * 60 * 1000)

struct tide_head_options {
    /* Length of a time partition. Chunks never cross a multiple of it. 1 to INT32_MAX; default 2 h.
     */
    int64_t partition_ms;
    /* Approximate length of a chunk; it varies by series. 2 to 1,024; default 60. */
    uint32_t chunk_samples;
    uint32_t series_max; /* Further series are rejected with TIDE_ERR_LIMIT. */
    /* Sealed chunks move from the heap into this file (chunk_file.h), which must outlive the head.
     * That changes no query result and no checkpoint. Default: NULL, they stay. */
    struct tide_chunk_file *chunk_file;
    /* tide_head_repack() leaves a large index to tide_head_compact_index(). Default: false. */
    bool compacts_in_background;
};
extern const struct tide_head_options tide_head_options_default;

/* Timestamps farther than this from 1970 (146 million years) are rejected. */
#define TIDE_HEAD_TIME_MS_MAX ((int64_t)1 << 62)

/* Threads: one writer (the thread that applies the shard's log) and any number of readers. The head
 * has its own lock (docs/design/locks.md), which is held for about a millisecond at most, except by
 * tide_head_freeze(). An empty head takes about 1 KiB, because a node has one for each pair of
 * shard and tenant. */
/* Creates an empty head. Errors: TIDE_ERR_INVALID, an option is out of range;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_new(const struct tide_head_options *options,
                                              struct tide_head **out);
void tide_head_free(struct tide_head *head);

/* ---- Writer ---- */

/* Gets the reference of a series, and creates the series if necessary. References are numbered from
 * 0 and never reused. Errors: TIDE_ERR_LIMIT, there are series_max series; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_series(struct tide_head *head,
                                                 struct tide_hash128 identity,
                                                 struct tide_labels labels, uint32_t *ref);

/* Gets the reference of an existing series. Errors: TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide_head_find(struct tide_head *head, struct tide_hash128 identity,
                                               struct tide_labels labels, uint32_t *ref);

/* Changes options.series_max. Existing series stay even if there are more. */
void tide_head_series_max_set(struct tide_head *head, uint32_t series_max);

struct tide_head_rejects {
    struct tide_push_reject *items; /* Owned by the caller, who frees it with tide_mem_free(). */
    size_t count;
    size_t capacity;
    size_t duplicates; /* Samples that had no effect, because the head had them already. */
    struct tide_buf *duplicate_indexes; /* Gets the index of each as a uint32_t. May be NULL. */
};

/* Range of accepted timestamps, both inclusive. */
struct tide_head_time_range {
    int64_t oldest_ms, newest_ms;
};

/* Returns TIDE_OK, TIDE_ERR_TOO_OLD or TIDE_ERR_TOO_NEW. */
static inline enum tide_err
tide_head_time_range_check(const struct tide_head_time_range *time_range, int64_t ts_ms)
{
    if (ts_ms < time_range->oldest_ms)
        return TIDE_ERR_TOO_OLD;
    return ts_ms > time_range->newest_ms ? TIDE_ERR_TOO_NEW : TIDE_OK;
}

/* Appends count samples, given as columns, in any order of time. Repeating a stored sample has no
 * effect. Samples are added to *rejects with one of these reasons: DUPLICATE_TIMESTAMP, the series
 * has another value at that time; TOO_OLD or TOO_NEW, the timestamp is outside time_range (NULL: no
 * limits); NOT_FOUND, the reference is unknown; LIMIT, the head has no room for more chunks (up to
 * 28 GiB).
 * starts_ms  Start timestamps, 0 for none; NULL if no sample has one. A repeated sample keeps the
 * start timestamp it has.
 * Readers may see the first part of a call before it returns, because the lock is released between
 * slices.
 * Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_CORRUPT, only after a corrupt checkpoint was restored. After
 * an error the head is unusable, and the process must end. */
TIDE_CHECK_RESULT enum tide_err tide_head_append(struct tide_head *head, const uint32_t *refs,
                                                 const int64_t *times_ms, const uint64_t *bits,
                                                 const int64_t *starts_ms, size_t count,
                                                 const struct tide_head_time_range *time_range,
                                                 struct tide_head_rejects *rejects);

/* Appends native histograms, each encoded by tide_histogram_encode(). first_index is added to the
 * index of rejected ones. A series has either a float or a histogram at a timestamp; the second one
 * is rejected with DUPLICATE_TIMESTAMP. Otherwise the same as tide_head_append(). Errors: also
 * TIDE_ERR_CORRUPT if a histogram cannot be decoded. */
TIDE_CHECK_RESULT enum tide_err tide_head_append_histograms(
    struct tide_head *head, const uint32_t *refs, const int64_t *times_ms,
    const struct tide_slice *histograms, const int64_t *starts_ms, size_t count, size_t first_index,
    const struct tide_head_time_range *time_range, struct tide_head_rejects *rejects);

/* ---- HA replicas ---- */

/* A series can have samples of several HA replicas. The head keeps them apart, and selections read
 * those that are chosen (docs/design/ha-deduplication.md). Samples from the two functions above
 * count as one more replica, which has the highest priority. Each named replica of a series takes
 * one of the head's references. */

/* The most named replicas of one series. Each rollout of a Deployment brings new names, and those
 * of the last three hours are in the head. */
#define TIDE_HEAD_REPLICAS_MAX 32u

/* Floats or histograms of one replica, as columns. */
struct tide_head_replica_samples {
    uint32_t replica; /* Identifies it; not 0. A lower number has a higher priority. */
    size_t count;
    const uint32_t *refs;
    const int64_t *times_ms;
    const uint64_t *bits;                /* NULL if they are histograms. */
    const struct tide_slice *histograms; /* NULL if they are floats. */
    const int64_t *starts_ms;            /* Works as for tide_head_append(). */
    /* Only the samples with TIDE_OK are appended. Those then get the reason why they are rejected,
     * as in tide_head_append(); or UNSUPPORTED if the series has too many replicas. Or they get
     * TIDE_ERR_EXISTS, if they are accepted but do not count as usage: they are duplicates, or a
     * sample of another replica has counted for their scrape. */
    enum tide_err *whys;
    /* The cut of a running flush, or INT64_MIN. Samples before it are deferred until
     * tide_head_unseal(): tide_head_select_sealed() leaves them out, and a truncation keeps them.
     */
    int64_t sealed_ms;
    uint64_t late_count; /* Is raised for each deferred sample that is out of order. */
};
/* Appends the samples of a replica, in any order. Errors: those of tide_head_append_histograms().
 */
TIDE_CHECK_RESULT enum tide_err
tide_head_append_replica(struct tide_head *head, struct tide_head_replica_samples *samples,
                         const struct tide_head_time_range *time_range);

/* The longest scrape interval of an HA pair. */
#define TIDE_HEAD_INTERVAL_MS_MAX INT64_C(3600000)

/* The newest sample of a series in blocks. */
struct tide_head_last_flushed {
    uint32_t replica;
    int64_t ts_ms;
};
struct tide_head_open_choices {
    int64_t cut_ms;   /* That of the flush. */
    int64_t since_ms; /* A replica without a sample from this time on is away, and not behind. */
    void *context;
    /* Returns false if that sample is not known. It must not call the head. */
    bool (*last_flushed)(void *context, uint32_t ref, struct tide_head_last_flushed *out);
    int64_t deferred_ms; /* Is lowered to the time from which samples are deferred, if any are. */
};
/* Defers the samples that a flush would choose only because a replica of a higher priority is
 * behind. Call it at the seal. It looks at each series with replicas.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_defer_open_choices(struct tide_head *head,
                                                             struct tide_head_open_choices *open);
/* Returns the earliest time of a scrape for which a series waits in that way, or INT64_MAX. It
 * changes nothing. Threads: any. */
int64_t tide_head_awaited_ms(struct tide_head *head, int64_t since_ms);
/* Forgets which samples of replicas are deferred. */
void tide_head_unseal(struct tide_head *head);

/* Gets the ids of the named replicas of a series, and returns their number. Only for the writer. */
size_t tide_head_replicas(struct tide_head *head, uint32_t ref,
                          uint32_t out[TIDE_HEAD_REPLICAS_MAX]);
/* Says for some times whether the next sample of a replica from then on is the next chosen one of
 * its series. After all chosen samples, the last one decides. The result is also true if the head
 * knows no better: that sample has been flushed, or the series does not have the replica.
 * Threads: any. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_head_find_chosen(struct tide_head *head,
                                                      struct tide_hash128 identity,
                                                      struct tide_labels labels, uint32_t replica,
                                                      const int64_t *times_ms, size_t count,
                                                      bool *is_chosen);

/* ---- Truncation ---- */

/* Drops all partitions that end at or before before_ms, and the series that have no samples left. A
 * partition that contains before_ms stays whole. Errors: TIDE_ERR_NO_MEMORY, after which the head
 * is unusable. */
TIDE_CHECK_RESULT enum tide_err tide_head_truncate(struct tide_head *head, int64_t before_ms);

/* Does the same, but the series for which keeps() returns true stay without samples. They keep
 * their references and count as series, but selections omit them. */
TIDE_CHECK_RESULT enum tide_err
tide_head_truncate_keeping(struct tide_head *head, int64_t before_ms,
                           bool (*keeps)(void *context, uint32_t ref), void *context);

/* ---- Truncation in steps ---- */

/* These functions truncate one series after another, and the head can be used in between. A series
 * has all its old samples until it is truncated, so readers may see some series with them and
 * others without. Nothing may be appended to a series before it is truncated. The head cannot be
 * frozen or truncated again until the end. Errors: TIDE_ERR_NO_MEMORY, after which the head is
 * unusable. */

/* Begins to drop the partitions that end at or before before_ms. */
TIDE_CHECK_RESULT enum tide_err tide_head_truncate_begin(struct tide_head *head, int64_t before_ms);
/* Returns whether a series exists, and a truncation has yet to reach it. Only for the writer. */
bool tide_head_awaits_truncation(struct tide_head *head, uint32_t ref);

struct tide_head_truncated {
    uint32_t ref;
    bool stays; /* The series stays even if it has no samples left. */
    /* Samples of the dropped partitions that are appended again. Each is NULL, or has timestamps
     * that the other has not. Readers never miss them. */
    const struct tide_series_samples *kept[2];
    /* What its replicas keep: see tide_head_prepare_truncation(). NULL: nothing. */
    const struct tide_head_remains *remains;
};

/* Chosen samples of one replica without a gap. Stale markers are in no run. */
struct tide_head_run {
    uint32_t replica; /* 0 for samples without a replica. */
    int64_t first_ms, last_ms;
    size_t
        samples; /* With fewer than three, a gap before the run may make the interval too long. */
    int64_t interval_ms; /* The scrape interval at its end; 0: unknown. */
};
struct tide_head_run_sink {
    void *context;
    enum tide_err (*add)(void *context, const struct tide_head_run *run);
    /* Returns whether flushed samples make one of this replica at this time a duplicate. */
    bool (*covers)(void *context, uint32_t replica, int64_t ts_ms);
    bool caps_interval; /* The flush is of format level 9, which knows none above five minutes. */
};
/* Prepares the truncation of a series at the end of a flush, if it has replicas. It gives the sink
 * the runs that the flush has written, in the order of time. Then it sets series->remains to the
 * context of later choices, and to the deferred samples that the sink does not cover.
 * scratch  For reading. It may be kept for the next series.
 * arena    Gets series->remains.
 * samples  Set to the number of samples read, which depends only on the content of the head.
 * Errors: also those of the sink. */
TIDE_CHECK_RESULT enum tide_err
tide_head_prepare_truncation(struct tide_head *head, const struct tide_head_run_sink *sink,
                             struct tide_batch *scratch, struct tide_arena *arena,
                             struct tide_head_truncated *series, uint64_t *samples);
/* Truncates series that await it. Pass some hundreds at a time, because readers wait meanwhile. */
TIDE_CHECK_RESULT enum tide_err tide_head_truncate_series(struct tide_head *head,
                                                          const struct tide_head_truncated *series,
                                                          size_t count);
/* Frees the dropped partitions. No series may await the truncation any more. */
TIDE_CHECK_RESULT enum tide_err tide_head_truncate_end(struct tide_head *head);

/* ---- Single series ---- */

/* Announces that a new series may stay without samples, like one that a truncation has kept. */
void tide_head_allow_empty(struct tide_head *head);

/* Returns whether the head has a series with this reference. Only for the writer. */
bool tide_head_contains(struct tide_head *head, uint32_t ref);
/* Sets *ref to the lowest reference from *ref on that has a series. Returns false if there is none.
 * Only for the writer, or under the head's lock. */
bool tide_head_next(struct tide_head *head, uint32_t *ref);
/* Returns the order key of an existing series: the top of its identity. Only for the writer. */
uint32_t tide_head_order_key(struct tide_head *head, uint32_t ref);
/* Gets the time of the newest sample of a series, of any replica. Returns false if it has none, or
 * does not exist. Only for the writer. */
bool tide_head_newest_ms(struct tide_head *head, uint32_t ref, int64_t *ts_ms);

/* What the head remembers of the past of a series. */
struct tide_head_past {
    /* No sample that the series has got since it was created is later, also none that is flushed.
     */
    int64_t newest_ms;
    bool is_idle;     /* All of them are flushed. */
    bool is_pair;     /* HA replicas have written it. */
    bool is_frequent; /* They are known to scrape at least every five minutes. */
};
/* Returns false if the head does not have the series. Threads: any. */
bool tide_head_past(struct tide_head *head, uint32_t ref, struct tide_head_past *out);

/* Number and time range of a series' samples, of all replicas. */
struct tide_head_extent {
    uint64_t samples; /* Includes histograms. If 0, the times have no meaning. */
    int64_t first_ms, last_ms;
};
/* Gets the extent of a series by walking along its chunks. An unknown reference has no samples.
 * Threads: any. */
void tide_head_extent(struct tide_head *head, uint32_t ref, struct tide_head_extent *out);
/* Reads all samples of one series into batch, without those of named replicas. Also works between
 * tide_head_flush_begin() and tide_head_flush_end(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_read(struct tide_head *head, uint32_t ref,
                                               struct tide_batch *batch);
/* Does the same for the samples of several series from min_ms to max_ms. Other threads than the
 * writer can also get TIDE_ERR_UNAVAILABLE, if a flush ends meanwhile. */
TIDE_CHECK_RESULT enum tide_err tide_head_read_range(struct tide_head *head, const uint32_t *refs,
                                                     size_t count, int64_t min_ms, int64_t max_ms,
                                                     struct tide_batch *batch);
/* The newest sample of a series. */
struct tide_head_newest {
    bool is_there;  /* If not, the series has no samples, and nothing else is set. */
    int64_t ts_ms;  /* The time of the newest sample. */
    bool has_value; /* It is not a stale marker. */
    uint64_t bits;
    const struct tide_histogram *histogram; /* NULL: the value is a float. */
    int64_t start_ms;                       /* The start timestamp; 0: unknown. */
};
/* Gets the newest sample of a series without a named replica, in constant time. It depends on the
 * samples alone, not on how they are stored. The histogram is in arena. Only for the writer.
 * Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_CORRUPT as for tide_head_append(). */
TIDE_CHECK_RESULT enum tide_err tide_head_newest(struct tide_head *head, uint32_t ref,
                                                 struct tide_arena *arena,
                                                 struct tide_head_newest *out);
/* Deletes series with all their samples. Pass some hundreds at a time, because readers wait
 * meanwhile. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_remove(struct tide_head *head, const uint32_t *refs,
                                                 size_t count);
/* Deletes the samples of an existing series in a time range, of all replicas, by writing the others
 * again. With keeps_choice, it also deletes the samples of replicas that only the deleted ones have
 * kept from being chosen. Readers see all or none of that. scratch is for reading. Errors:
 * TIDE_ERR_NO_MEMORY, after which the head is unusable. */
TIDE_CHECK_RESULT enum tide_err tide_head_delete(struct tide_head *head, uint32_t ref,
                                                 struct tide_head_time_range range,
                                                 bool keeps_choice, struct tide_batch *scratch);
/* Replaces the samples that tide_head_read() gets of an existing series. Readers see either the old
 * ones or the new ones. min_ms and max_ms are the time range in which they differ. Errors:
 * TIDE_ERR_NO_MEMORY, after which the head is unusable. */
TIDE_CHECK_RESULT enum tide_err tide_head_replace(struct tide_head *head, uint32_t ref,
                                                  const struct tide_series_samples *with,
                                                  int64_t min_ms, int64_t max_ms);
/* Frees the memory of removed chunks and labels by copying the remaining ones. Does so only if a
 * good part is removed, so that the cost of copying follows the number of removals. Call it after
 * removals and truncations. Errors: TIDE_ERR_NO_MEMORY, and nothing is lost. */
TIDE_CHECK_RESULT enum tide_err tide_head_repack(struct tide_head *head);
/* Returns whether tide_head_repack() has left the index to the next function. Threads: any. */
bool tide_head_needs_compaction(const struct tide_head *head);
/* Frees the labels of removed series. The calling thread copies the index while the writer goes on.
 * Then the writer adds what has changed, in steps of some milliseconds. Threads: one at a time, and
 * not the writer. Errors: those of `writer`; TIDE_ERR_NO_MEMORY. Nothing is lost by them. */
TIDE_CHECK_RESULT enum tide_err tide_head_compact_index(struct tide_head *head,
                                                        const struct tide_applier_call *writer);
/* Lets the index of a small head hibernate if it is not in use: its labels and postings take a
 * sixth of the memory then. The next reader rebuilds the index, which takes up to 50 us. Call it
 * after each push. */
void tide_head_hibernate(struct tide_head *head);

/* Enclose a flush, which readers must see as atomic: samples before before_ms move into blocks, and
 * some may be appended again. In between, selections that start before before_ms, and requests for
 * labels, fail with TIDE_ERR_UNAVAILABLE. So do reads before before_ms from sets that were selected
 * earlier, even after the end: they would miss the flushed samples. */
void tide_head_flush_begin(struct tide_head *head, int64_t before_ms);
void tide_head_flush_end(struct tide_head *head);
/* Marks a time range as changed in the tenant's blocks, for tide_head_changes(). Threads: any. */
void tide_head_mark_changed(struct tide_head *head, int64_t min_ms, int64_t max_ms);
/* Returns whether there may be samples before before_ms, and about how many. Fast. Threads: any. */
bool tide_head_has_before(struct tide_head *head, int64_t before_ms, uint64_t *samples);
/* Returns the number of samples in full chunks of the partitions that start from from_ms on and
 * before before_ms, without out-of-order samples. Sets *last_ms to the start of the last such
 * partition, and leaves it as it is if there is none. Fast. Threads: any. */
uint64_t tide_head_count_full(struct tide_head *head, int64_t from_ms, int64_t before_ms,
                              int64_t *last_ms);

/* ---- Live series ---- */

/* Gets the time of the newest sample of a series that is no stale marker and is followed by none of
 * the same replica, or INT64_MIN. Returns false if the series has no samples. It depends on the
 * samples alone, not on how they are stored. Only for the writer, or under the head's lock. */
bool tide_head_live_ms(struct tide_head *head, uint32_t ref, int64_t *live_ms);
/* Gives a series without samples the time that tide_head_examine() reports for it. Nothing else
 * depends on that time, and checkpoints lack it. For the writer. */
void tide_head_note_idle(struct tide_head *head, uint32_t ref, int64_t newest_ms);

/* A walk over a pseudo-random part of the series. The same series are in it each time. */
struct tide_head_walk {
    uint32_t stride; /* It has one in so many. */
    uint64_t seed;
    uint64_t next_ref; /* Begin with 0. */
};
struct tide_head_examined {
    struct tide_labels labels;
    int64_t live_ms;
    uint32_t replica_count;
    bool has_histograms;
    uint32_t bytes; /* About its part of the memory, without samples. */
};
/* Gets the next series of a walk, with its labels in arena. Threads: any. Errors: TIDE_END, there
 * is none; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_examine(struct tide_head *head,
                                                  struct tide_head_walk *walk,
                                                  struct tide_arena *arena,
                                                  struct tide_head_examined *out);
/* The parts of tide_head_bytes() that a flush of all samples does not free. */
struct tide_head_series_bytes {
    uint64_t records, labels;
    uint64_t garbage; /* Labels of removed series, which a compaction is about to free. */
};
/* Threads: any. */
struct tide_head_series_bytes tide_head_series_bytes(struct tide_head *head);

/* ---- Ingestion delays ---- */

/* Tracks the usual ingestion delay of samples. For the writer. */
void tide_head_observe_delays(struct tide_head *head, int64_t now_ms, const int64_t *times_ms,
                              size_t count);
/* Notes that a push has arrived at now_ms, and the latest of its timestamps. Threads: any. */
void tide_head_observe_arrival(struct tide_head *head, int64_t now_ms, int64_t newest_ms);
/* Notes the latest timestamp of a push that may be held up, because memory is short. mono_ms is
 * not negative. Threads: any. */
void tide_head_observe_progress(struct tide_head *head, int64_t mono_ms, int64_t newest_ms);
/* Returns the response to TIDE_REQUEST_DELAYS. Threads: any. */
struct tide_ingestion_delays tide_head_delays(const struct tide_head *head, int64_t mono_ms);

/* ---- Readers ---- */

/* Selects the series that satisfy all matchers, sorted by identity, so that the order depends only
 * on the content. Series whose newest sample is before mint_ms are omitted. Implements
 * tide_source.select for one head, which must outlive the set. This function and the next return
 * TIDE_ERR_UNAVAILABLE during a flush: see tide_head_flush_begin(). */
TIDE_CHECK_RESULT enum tide_err tide_head_select(struct tide_head *head,
                                                 const struct tide_select *select,
                                                 struct tide_query_limits *limits,
                                                 struct tide_series_set **out);
/* Does the same for the flush with this cut: reads choose among the samples of replicas that are
 * not deferred. */
TIDE_CHECK_RESULT enum tide_err tide_head_select_sealed(struct tide_head *head,
                                                        const struct tide_select *select,
                                                        int64_t cut_ms,
                                                        struct tide_series_set **out);
/* Does what tide_head_select() does, but also selects series that have no samples. */
TIDE_CHECK_RESULT enum tide_err tide_head_select_with_empty(struct tide_head *head,
                                                            const struct tide_select *select,
                                                            struct tide_query_limits *limits,
                                                            struct tide_series_set **out);
/* Passes the values of a label, or all label names if name is empty, of the selected series to a
 * collector. Sharing a collector between heads is faster, because strings that it already has are
 * not searched for. No lock is held while its sink is called. */
TIDE_CHECK_RESULT enum tide_err
tide_head_list(struct tide_head *head, const struct tide_select *select, struct tide_slice name,
               struct tide_query_limits *limits, struct tide_label_collector *collector);
/* Calls sink with the time ranges within [min_ms, max_ms] whose samples have changed after the
 * epoch `since` (tide/signal/changes.h), here or in blocks. A new or restored head reports all
 * times as changed. */
void tide_head_changes(struct tide_head *head, uint64_t since, int64_t min_ms, int64_t max_ms,
                       const struct tide_changes_sink *sink);
/* Returns the reference of series i of a set from tide_head_select(). */
uint32_t tide_head_set_ref(const struct tide_series_set *set, size_t i);
/* Gets the reference of each series, or TIDE_PUSH_NEW if the head does not have it. It holds the
 * lock for all of them, so count should be a few hundred at most. */
void tide_head_find_all(struct tide_head *head, const struct tide_push_series *series, size_t count,
                        uint32_t *refs);
/* Gets up to refs_max series with this tide_identity_key(), and returns their number. */
size_t tide_head_find_key(struct tide_head *head, uint32_t key, uint32_t *refs, size_t refs_max);
/* Gets the tide_identity_key() of a series. Returns false if the head does not have it. */
bool tide_head_series_key(struct tide_head *head, uint32_t ref, uint32_t *out);
/* Returns the newest series that has a label pair, or TIDE_PUSH_NEW if there is none. */
uint32_t tide_head_find_pair(struct tide_head *head, struct tide_label pair);
/* Copies the labels of a series into arena. Errors: TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_labels(struct tide_head *head, uint32_t ref,
                                                 struct tide_arena *arena, struct tide_labels *out);
/* Fills `values` with the value of one label for each of some existing series, and calls `use` with
 * them, after which they are invalid. A value is empty if the series lacks the label. Returns the
 * result of `use`. Only for the writer. */
TIDE_CHECK_RESULT enum tide_err tide_head_label_values(
    struct tide_head *head, const uint32_t *refs, size_t count, struct tide_slice name,
    struct tide_slice *values,
    enum tide_err (*use)(void *context, const struct tide_slice *values, size_t count),
    void *context);

/* Returns the next reference that will be assigned. */
uint32_t tide_head_ref_count(struct tide_head *head);

struct tide_head_stats {
    uint64_t series;
    /* Includes out-of-order samples and histograms. During a truncation in steps, it also includes
     * some that have been dropped. */
    uint64_t samples;
    uint64_t chunks; /* Sealed. */
    /* INT64_MAX and INT64_MIN if empty. After tide_head_truncate(), min_ms may be as early as the
     * start of the oldest partition left. */
    int64_t min_ms, max_ms;
    /* Heap memory in bytes, by purpose. */
    uint64_t bytes_records, bytes_open, bytes_sealed, bytes_columns, bytes_out_of_order,
        bytes_histograms, bytes_labels, bytes_postings, bytes_starts;
    uint64_t bytes_mapped; /* Chunks in the chunk file. */
};
void tide_head_stats(struct tide_head *head, struct tide_head_stats *out);
/* Returns approximately how much heap memory the head uses. Fast, unlike tide_head_stats(), which
 * walks through all postings. */
uint64_t tide_head_bytes(struct tide_head *head);
/* Returns the size of its chunks in the chunk file. Fast. */
uint64_t tide_head_mapped_bytes(struct tide_head *head);
/* Returns one number of tide_head_stats(). Fast. */
uint32_t tide_head_series_count(struct tide_head *head);
uint64_t
tide_head_sample_count(struct tide_head *head); /* One number of tide_head_stats(). Fast, too. */
/* Returns how many series have this label pair. Fast. */
uint32_t tide_head_pair_count(struct tide_head *head, struct tide_slice name,
                              struct tide_slice value);
/* Serves TIDE_REQUEST_PAIRS for one label name, or for all if name is empty. No lock is held while
 * sink is called. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_count_pairs(struct tide_head *head,
                                                      struct tide_slice name,
                                                      struct tide_response_sink sink);

/* ---- Checkpoints ---- */

/* Checks the checksums of all mapped chunks, and ends the process if one has changed on the disk
 * (chunk_file.h). Call it after samples were read for a copy that replaces the Raft log, such as a
 * block. tide_head_frozen_write() does so itself. Threads: any. */
void tide_head_verify(struct tide_head *head);

/* A frozen view of the head, from which a checkpoint is written while the writer continues. It
 * copies what can change (open chunks, records, out-of-order samples), and reads the rest in place
 * (sealed chunks, labels). The writer creates it between two appends, which takes milliseconds for
 * 100,000 series. Only one view may exist at a time. */
struct tide_head_frozen;
TIDE_CHECK_RESULT enum tide_err tide_head_freeze(struct tide_head *head,
                                                 struct tide_head_frozen **out);
/* Lets the checkpoint leave out the series whose order key is not from first_key to last_key. A
 * small head keeps them. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_frozen_restrict(struct tide_head_frozen *frozen,
                                                          uint32_t first_key, uint32_t last_key);
/* Writes the checkpoint. Call it once, from any thread. Equal states give equal bytes. Layout:
 * docs/format/checkpoint.md. */
TIDE_CHECK_RESULT enum tide_err tide_head_frozen_write(struct tide_head_frozen *frozen,
                                                       struct tide_file_writer *writer,
                                                       struct tide_diag *diag);
/* Threads: any. Call it before tide_head_free(). */
void tide_head_frozen_free(struct tide_head_frozen *frozen);
/* Restores a head from what tide_head_frozen_write() wrote, and moves the reader past it.
 * Partitions keep the length they had, whatever options says. Indexes are rebuilt. All content is
 * checked and copied. Errors: TIDE_ERR_CORRUPT, with the reason in diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_restore(const struct tide_head_options *options,
                                                  struct tide_reader *reader,
                                                  struct tide_head **out, struct tide_diag *diag);

/* ---- Copies ---- */

/* A copy of the series with some order keys, which is made and kept up to date while the writer
 * continues. Threads: one at a time, and not the writer. */
struct tide_head_copy;
/* Makes a copy. The head is frozen for a while, so it may have no other frozen view, and no
 * truncation in steps. A small head is copied whole. Errors with diag: those of writing files.
 * Without: those of the applier; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_copy_new(struct tide_head *head,
                                                   const struct tide_copy_request *request,
                                                   struct tide_head_copy **out,
                                                   struct tide_diag *diag);
/* Adds the series and samples that the original has got since the last call. Errors, after which
 * the copy can only be freed: TIDE_ERR_CONFLICT, the original has changed in another way, or has
 * got millions of samples; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_head_copy_update(struct tide_head_copy *copy);
/* Returns the copied head, which the caller then owns. It must be up to date, and the writer of the
 * original is the caller. The copy can only be freed afterwards. */
struct tide_head *tide_head_copy_take(struct tide_head_copy *copy);
/* Call it before the original is freed. NULL is allowed. */
void tide_head_copy_free(struct tide_head_copy *copy);

#endif
