/* The metrics signal in the ingester. Functions without a comment implement the operation of struct
 * tide_signal that is named beside them. After TIDE_ERR_NO_MEMORY from a function that changes a
 * tenant, the state of its shard is not used any more. */
#ifndef TIDE_INGEST_PRIVATE_H
#define TIDE_INGEST_PRIVATE_H

#include "pairs/ha_private.h"

#include "tide/base/map.h"
#include "tide/head/chunk_file.h"
#include "tide/head/exemplars.h"
#include "tide/head/head.h"
#include "tide/head/metadata.h"
#include "tide/ingest/ingest.h"
#include "tide/ingester/shard.h"
#include "tide/model/push.h"
#include "tide/signal/admission_ops.h"
#include "tide/signal/comparison_ops.h"
#include "tide/signal/owners.h"
#include "tide/source/storage.h"

#include <stdatomic.h>

/* Limit for the memory to decode one push: enough for any push that a distributor can make. */
#define TIDE__APPLY_BYTES_MAX (2 * TIDE_PUSH_DECODED_BYTES_MAX)

/* The label that stands for all series of a tenant in its quotas. */
#define TIDE__ALL_SERIES ((struct tide_label){{NULL, 0}, {NULL, 0}})

/* The signal's state for one ingester. */
struct ingest {
    struct tide_ingester *ingester;
    uint64_t identity_seed;
    uint32_t exemplars_max;             /* This limits one tenant in all shards. */
    struct tide_chunk_file *chunk_file; /* For all heads. NULL: their chunks stay on the heap. */
    struct tide_source source;
    struct tide_storage *blocks; /* For stored_samples.c. NULL: the ingester has no store. */
    struct tide__ha_counters ha_counters;
};

/* The signal's state for one replica of a shard: the push that is being applied. */
struct applier {
    struct ingest *ingest;
    struct tide_shard *shard;
    struct tide_arena *arena; /* Holds the push. */
    struct tide_push push;
    struct tide_push_bounds bounds;
    const struct tide_shard_limits *limits; /* For its new series. NULL: they are exempt. */
    struct tide_buf ref_column;             /* uint32_t */
    struct tide_buf new_refs;               /* uint32_t */
    struct tide_buf new_whys;               /* enum tide_err: why a new series has no reference. */
    struct tide_head_rejects rejects;
    size_t duplicates; /* Samples that were sent before, or by another replica of an HA pair. */
    struct tide_buf duplicate_indexes; /* uint32_t: those that the last append has found. */
    struct tide_buf explanation;       /* The text of tide_push_result.refusal. */

    bool is_replayed, is_archived;   /* As in struct tide_apply. */
    struct tide_push_builder record; /* For the WAL archive. It is empty between two pushes. */
    struct tide_buf skipped_indexes; /* uint32_t: samples that are neither stored nor rejected. */
};

/* Copies of the late samples that have arrived during a flush; see
 * flush_deferred_samples.c. Reference-counted, since a checkpoint may still read them. */
struct deferred {
    atomic_uint_fast32_t refs;
    struct tide_head *head;
};

/* The state of single series beside their samples. Checkpoints have this order. */
enum tenant_table {
    TABLE_HA,       /* Flushed time ranges of HA replicas: pairs/flushed_ranges.c. */
    TABLE_DELTAS,   /* Sums of deltas, up to format level 9: legacy/states. */
    TABLE_IDLE,     /* Series that stay without samples: idle_series.c. */
    TABLE_EXEMPT,   /* Series that count towards no limit: exempt_series.c. */
    TABLE_DEFERRED, /* Series with deferred samples: flush_deferred_samples.c. */
    TENANT_TABLES
};

/* What a flush does to series whose samples leave the head; see idle_series.c. */
struct idle_rules {
    int64_t cut_ms;
    int64_t now_ms;          /* INT64_MIN: not known. */
    int64_t active_since_ms; /* INT64_MAX: no series stays just because it is active. */
    int64_t live_since_ms;   /* INT64_MIN: no series is evicted for having ended. */
    uint32_t spared;         /* Series that have been idle since the last evicting flush. */
    bool evicts;
    bool is_limited;  /* The tenant has a limit on its series. */
    bool is_compared; /* As in struct tide_flush_commit. */
};

enum vacuum_phase {
    VACUUM_COUNT,    /* Counts idle_rules.spared for an evicting flush. VACUUM_TRUNCATE follows. */
    VACUUM_TRUNCATE, /* Drops the samples that a flush has published. */
    VACUUM_EXPIRE    /* Removes the idle series that have expired at rules.now_ms. */
};

/* A pass over the series of a head, in steps; see vacuum.c. */
struct vacuum {
    struct idle_rules rules;
    enum vacuum_phase phase;
    uint32_t next_ref;
    bool has_removed; /* In VACUUM_EXPIRE: a series is gone. */
};

/* The number of items in TABLE_EXEMPT. Only the applier writes it. */
struct exempt_counts {
    pthread_mutex_t lock; /* See docs/design/locks.md. */
    struct tide_map metrics;
    uint32_t series;
};

/* Says which series the head knows the newest sample of, also among those in blocks. A later one
 * needs no look into the blocks. It is not replicated, since it only saves work. */
struct known_series {
    pthread_mutex_t lock; /* No other lock is taken under it. */
    uint32_t ref_end;     /* The series with a lower reference have been in the head... */
    int64_t since_ms;     /* ...since before any of their samples from this time on was flushed. */
    uint32_t surprises;   /* Those of the shard. After another one, none of this holds. */
    int64_t noted_ms;     /* When these were set, by tide_clock_mono_ms(). */
};

/* The data of one tenant in one shard, which the ingester knows as a head. */
struct tenant {
    struct ingest *ingest;
    struct tide_slice name;
    uint32_t ref_base;          /* References in pushes are those of the head plus this. */
    struct tide_key_range keys; /* Those that the shard owns. */
    struct tide_head *head;
    /* NULL, which is an empty store, until the first exemplar or metadata is applied. Any thread
     * may read the pointers. */
    _Atomic(struct tide_exemplars *) exemplars;
    _Atomic(struct tide_metadata_table *) metadata;
    struct deferred *deferred;                 /* For the applier alone; NULL: there are none. */
    struct series_table tables[TENANT_TABLES]; /* For the applier alone. */
    struct tide_map evicted; /* For the applier alone: legacy/states/evicted_series.c. */
    struct vacuum *vacuum;   /* For the applier alone; NULL: there is none. */
    struct exempt_counts exempt;
    struct known_series known;
    _Atomic uint64_t table_bytes; /* What flushes have put into the tables. Relaxed: an estimate. */

    /* For the applier alone: series_owners.c. */
    struct tide_owners *owners;           /* The shard's table. NULL: the tenant has no owners. */
    struct tide_sparse_array owner_slots; /* uint16_t, for each series. */
    uint32_t assigned_refs;               /* The series from this reference on are new. */
};

/* Each warning about a tenant's data is logged at most once in this time, whatever the number of
 * its series and shards. */
#define TIDE__WARNING_INTERVAL_MS 600000

/* Returns whether a vacuum is ending a flush, and so still needs its deferred samples. */
static inline bool tide__is_truncating(const struct tenant *tenant)
{
    return tenant->vacuum != NULL && tenant->vacuum->phase != VACUUM_EXPIRE;
}

static inline struct tide_head_options tide__ingest_head_options(const struct ingest *ingest)
{
    struct tide_head_options options = tide_head_options_default;

    options.series_max = UINT32_MAX; /* Each push with new series sets the limit. */
    options.chunk_file = ingest->chunk_file;
    options.compacts_in_background = true;
    return options;
}

/* ---- tenant_head.c, head_hash.c, head_metrics.c ---- */

/* Returns a tenant whose `head` the caller must set, or NULL if there is no memory. */
struct tenant *tide__tenant_alloc(const struct tide_head_spec *spec);
/* Get a store of a tenant, and create it if necessary. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_exemplars(struct tenant *tenant,
                                                       struct tide_exemplars **out);
TIDE_CHECK_RESULT enum tide_err tide__tenant_metadata(struct tenant *tenant,
                                                      struct tide_metadata_table **out);

enum tide_err tide__tenant_new(const struct tide_head_spec *spec, void **out); /* head_new */
void tide__tenant_free(void *head);                                            /* head_free */
enum tide_err tide__tenant_split(void *head, uint32_t key, bool upper);        /* split */
enum tide_err tide__tenant_digest(void *head, struct tide_hash128 *out);       /* digest */
void tide__ingest_collect(void *context, struct tide_buf *out);                /* collect */

/* ---- push_validation.c ---- */

/* Returns the key of a metric's metadata: that of a series with only this name. */
uint32_t tide__metadata_key(const struct ingest *ingest, struct tide_slice tenant,
                            struct tide_slice metric);
/* Returns the keys that a push states: those of its new series and of its metadata. */
struct tide_key_range tide__push_keys(const struct ingest *ingest, const struct tide_push *push);
enum tide_err tide__push_check(void *context, struct tide_slice bytes,
                               struct tide_push_summary *out, struct tide_diag *diag); /* check */

/* ---- admission.c, census.c ---- */

extern const struct tide_admission_ops tide__admission_ops;
/* Returns whose a series is. The caller sets its bytes. */
struct tide_series_profile tide__series_profile(struct tide_labels labels,
                                                struct tide_slice owner_label);
enum tide_err tide__census(void *head, struct tide_head_census *census);
/* Updates tenant->table_bytes. */
void tide__tenant_count_tables(struct tenant *tenant);

/* ---- archive.c ---- */

extern const struct tide_archive_ops tide__archive_ops;
/* Adds the sum of a delta to the record of the present push. `sum` has one sample or histogram, and
 * ref is that of its series in the log. */
void tide__record_sum(struct applier *applier, uint32_t ref, const struct tide_push *sum);
/* Leaves a sample or histogram out of that record, although it is not rejected. */
void tide__record_skip(struct applier *applier, uint32_t index);

/* ---- exempt_series.c ---- */

extern const struct series_table_type tide__exempt_type;
/* Makes a series exempt, unless it is. */
enum tide_err tide__exempt_add(struct tenant *tenant, uint32_t ref, struct tide_labels labels);
/* Makes a series count again, if it is exempt. */
void tide__exempt_end(struct tenant *tenant, uint32_t ref);
/* Counts the items of a table that was read from a checkpoint. */
enum tide_err tide__exempt_count_restored(struct tenant *tenant);
bool tide__is_exempt(const struct tenant *tenant, uint32_t ref);
/* Returns the number of series that count towards a limit: that of a metric name, or the tenant's
 * if the label is empty. Threads: any. */
uint32_t tide__limited_series(struct tenant *tenant, struct tide_label label);

/* ---- new_series.c ---- */

/* The two columns of a push with references of the head. */
struct tide__resolved {
    const uint32_t *samples;
    const uint32_t *histograms;
};
/* Gets the references of all new series, and converts the columns of a push to references of the
 * head. known: creates no series. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__resolve(struct applier *applier, struct tenant *tenant,
                                              const struct tide_push *push,
                                              struct tide_head_time_range range, bool no_new_series,
                                              struct tide__resolved *out);
/* Prepares the response: gives samples whose series was rejected the reason for that, and converts
 * applier->new_refs to references of the log, which distributors use. */
void tide__resolved_answer(struct applier *applier, const struct tenant *tenant,
                           const struct tide_push *push, struct tide_head_time_range range,
                           const struct tide__resolved *refs);

/* ---- series_owners.c. The only error is TIDE_ERR_NO_MEMORY. ---- */

enum tide_err tide__assign_owners(void *head, struct tide_owners *owners); /* assign_owners */
/* Gives the series that has just been created its owner. */
TIDE_CHECK_RESULT enum tide_err tide__owner_assign(struct tenant *tenant, uint32_t ref,
                                                   struct tide_owner *owner);
/* Does that for all series that have been created since, if the tenant has owners. */
TIDE_CHECK_RESULT enum tide_err tide__owners_assign_new(struct tenant *tenant);
/* Returns the owner of a series, or NULL if it does not exist or the tenant has no owners. */
const struct tide_owner *tide__series_owner(const struct tenant *tenant, uint32_t ref);
void tide__owner_set_exempt(struct tenant *tenant, uint32_t ref, bool is_exempt);
/* Take a series that leaves the head from its owner, or all those that have left it. */
void tide__owner_release(struct tenant *tenant, uint32_t ref);
void tide__owners_prune(struct tenant *tenant);
/* Counts one sample of a series. The tenant has owners. */
void tide__owners_count_sample(const struct tenant *tenant, uint32_t ref);
/* Counts the samples of a push that the head has just stored. The tenant has owners. */
TIDE_CHECK_RESULT enum tide_err tide__owners_count_samples(struct applier *applier,
                                                           const struct tenant *tenant,
                                                           const struct tide_push *push,
                                                           const struct tide__resolved *refs);

/* ---- owner_growth.c ---- */

/* So many stored series of an owner are examined, and at most as many refused ones. */
#define TIDE__GROWTH_SERIES_MAX 128u
enum tide_err tide__owner_growth(void *head, const struct tide_owner *owner,
                                 struct tide_arena *arena, struct tide_owner_growth *out);
/* Does the same, and also examines series that the owner has tried to create. The result may borrow
 * from them. */
TIDE_CHECK_RESULT enum tide_err
tide__growth_with_refused(const struct tenant *tenant, const struct tide_owner *owner,
                          const struct tide_labels *refused, size_t refused_count,
                          struct tide_arena *arena, struct tide_owner_growth *out);

/* ---- label_limits.c ---- */

enum label_limit { LABEL_LIMIT_NONE, LABEL_LIMIT_METRIC, LABEL_LIMIT_OWNER, LABEL_LIMIT_RESERVE };
/* Returns the first limit that has no room in this shard for another series with these labels, and
 * sets *quota to the label of its quota. owner is NULL if the tenant has no owners. */
enum label_limit tide__full_label_limit(const struct applier *applier, struct tenant *tenant,
                                        struct tide_labels labels, const struct tide_owner *owner,
                                        struct tide_label *quota);
/* Sets result->refusal if a series limit has rejected samples of the push. The tenant has owners.
 * Errors: TIDE_ERR_NO_MEMORY, and the result stays as it was. */
TIDE_CHECK_RESULT enum tide_err tide__explain_refusal(struct applier *applier,
                                                      struct tenant *tenant,
                                                      struct tide_push_result *result);

/* ---- apply.c ---- */

enum tide_err tide__applier_new(void *context, struct tide_shard *shard, void **out);
void tide__applier_free(void *context);
enum tide_err tide__decode(void *context, struct tide_apply *apply);
enum tide_err tide__apply(void *context, void *head, struct tide_apply *apply);
/* Notes a push for the ingestion delays of a head, if it has samples of a client or a scraper.
 * Threads: any. */
void tide__observe_arrival(struct tide_head *head, const struct tide_push *push);
/* Appends the samples of a push, and sets applier->rejects. Errors: those of tide_head_append(). */
TIDE_CHECK_RESULT enum tide_err tide__append(struct applier *applier, struct tenant *tenant,
                                             const struct tide_push *push,
                                             const struct tide__resolved *refs,
                                             const struct tide_head_time_range *range);

/* ---- append_pairs.c ---- */

/* Does what tide__append() does for a push that names HA replicas, and also adds its exemplars. */
TIDE_CHECK_RESULT enum tide_err tide__ha_append(struct applier *applier, struct tenant *tenant,
                                                const struct tide_push *push,
                                                const struct tide__resolved *refs,
                                                const struct tide_head_time_range *range,
                                                uint32_t *exemplar_reject_count);

/* ---- comparison.c ---- */

extern const struct tide_comparison_ops tide__comparison_ops;
/* Updates tenant->known at the end of a flush. */
void tide__known_series_note(struct tenant *tenant, const struct tide_flush_commit *commit);

/* ---- tenant_exemplars.c ---- */

/* Adds the exemplars of a push, and counts those that it rejects. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_append(const struct applier *applier,
                                                       struct tenant *tenant,
                                                       const struct tide_push *push,
                                                       struct tide_head_time_range range,
                                                       uint32_t *rejected);
/* Hides the exemplars of a series before the cut of a flush whose HA replica is not chosen. Call it
 * before the series is truncated, and tide_exemplars_sweep() after all. arena is scratch memory.
 * Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_drop_unchosen(struct tenant *tenant, uint32_t ref,
                                                              int64_t cut_ms,
                                                              struct tide_arena *arena);
/* Does what tide_exemplars_collect() does for the matchers and times of a selection, but finds only
 * the exemplars of the chosen HA replicas. Threads: any. */
TIDE_CHECK_RESULT enum tide_err
tide__exemplars_find(struct tenant *tenant, const struct tide_select *select,
                     const struct tide_query_limits *limits, struct tide_arena *arena,
                     struct tide_series_exemplars **out, size_t *count);
/* Turns labels from the ring into those of the series, and returns the HA replica; 0: none. */
uint32_t tide__exemplars_take_replica(struct tide_labels *labels);

/* ---- legacy/states/delta_to_cumulative.c ---- */

extern const struct series_table_type tide__deltas_type;
/* Appends the sums that a push of deltas makes. Sets applier->rejects. Errors:
 * TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__deltas_append(struct applier *applier, struct tenant *tenant,
                                                    const struct tide_push *push,
                                                    const struct tide__resolved *refs,
                                                    const struct tide_head_time_range *range);
/* Copies the sum of a series, if it has one, before its samples leave the head. Errors: the same.
 */
TIDE_CHECK_RESULT enum tide_err tide__deltas_save_sum(struct tenant *tenant, uint32_t ref);

/* ---- overwrite.c ---- */

/* Returns TIDE_ERR_LIMIT if a push that replaces a range of rule results cannot be applied now:
 * that range is being flushed, or there are too many tombstones. Both can take long. After
 * TIDE_ERR_UNAVAILABLE clients would retry at once, and each attempt is in the Raft log. */
TIDE_CHECK_RESULT enum tide_err tide__overwrite_check(const struct applier *applier,
                                                      const struct tide_push *push);
/* Overwrites the samples that the head has just rejected as duplicates, and removes those that the
 * push deletes. refs has the references of all samples. Hides the old results that blocks have in
 * the push's rule range. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__overwrite(struct applier *applier, struct tenant *tenant,
                                                const struct tide_push *push, const uint32_t *refs,
                                                const uint32_t *histogram_refs);

/* ---- idle_series.c, idle_table.c ---- */

extern const struct series_table_type tide__idle_type;
struct idle_rules tide__idle_rules(const struct tide_flush_commit *commit);
/* Counts rules->spared from *ref on, within the budget. Returns whether the count is complete. */
bool tide__idle_count(const struct tenant *tenant, struct idle_rules *rules, uint32_t *ref,
                      int64_t *budget);
/* Decides whether a series is idle after a flush. Call it just before its samples are dropped.
 * is_in_use: an item of the log is about to change the series, so it must stay. */
TIDE_CHECK_RESULT enum tide_err tide__idle_decide(struct tenant *tenant,
                                                  const struct idle_rules *rules, uint32_t ref,
                                                  bool is_in_use);
bool tide__is_idle(const struct tenant *tenant, uint32_t ref);
/* Returns whether a flush evicts a series. Call it before its samples are dropped. */
bool tide__has_ended(const struct tenant *tenant, const struct idle_rules *rules, uint32_t ref);
/* Evicts those of some series that have no samples left. Changes refs. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__evict(struct tenant *tenant, uint32_t *refs, size_t count);
/* Tells the head the time of one series if that is idle, or of all, for the census. */
void tide__idle_note(struct tenant *tenant, uint32_t ref);
void tide__idle_note_all(struct tenant *tenant);
/* Drops the samples before a time, and the series that are then neither idle nor have others. */
TIDE_CHECK_RESULT enum tide_err tide__truncate_keeping_idle(struct tenant *tenant,
                                                            int64_t before_ms);
/* Drops what tide_head_truncate() drops, and the idle series that have no later sample. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_truncate(struct tenant *tenant, int64_t before_ms);
/* Remove all that the tenant has for one series that leaves the head, or for all that have left. */
void tide__tenant_forget(struct tenant *tenant, uint32_t ref);
void tide__tenant_prune(struct tenant *tenant);
/* Removes series like tide_head_remove(), and all that the tenant has for them. */
TIDE_CHECK_RESULT enum tide_err tide__tenant_remove(struct tenant *tenant, const uint32_t *refs,
                                                    size_t count);
/* Returns whether a series is idle, and its newest sample is between these times. */
bool tide__idle_ends_within(const struct tenant *tenant, uint32_t ref, int64_t min_ms,
                            int64_t max_ms);
/* Continues a vacuum in VACUUM_EXPIRE, within the budget. Returns TIDE_END when it is complete. */
TIDE_CHECK_RESULT enum tide_err tide__idle_expire(struct tenant *tenant, int64_t *budget);
/* Makes a series idle that has just been created. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__idle_add(struct tenant *tenant, uint32_t ref,
                                               int64_t newest_ms, int64_t expires_ms);
/* Keeps a series for a while from now on, because blocks with its samples have been restored.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__idle_restore(struct tenant *tenant, uint32_t ref,
                                                   int64_t newest_ms, int64_t now_ms);
/* Returns the time of the newest sample of a series, also of an idle one; INT64_MIN: it has none.
 */
int64_t tide__series_newest_ms(const struct tenant *tenant, uint32_t ref);

/* ---- legacy/states/series_state.c, restored_states.c: items in TABLE_HA and TABLE_DELTAS ---- */

bool tide__series_state_exists(const struct tenant *tenant, uint32_t ref);
void tide__series_state_encode(const struct tenant *tenant, uint32_t ref, struct tide_buf *out);
/* Replaces the state of a series. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__series_state_decode(struct tenant *tenant, uint32_t ref,
                                                          struct tide_slice state);
/* Checks that a state can be decoded. Errors: the same. */
TIDE_CHECK_RESULT enum tide_err tide__series_state_check(struct tide_slice state);
/* Make and free a tenant that holds only copies of states. */
void tide__state_scratch_init(struct tenant *scratch);
void tide__state_scratch_deinit(struct tenant *scratch);
/* Reads a state of a push into the series 0 of scratch. Errors: the same. */
TIDE_CHECK_RESULT enum tide_err
tide__state_read_restored(struct tide_slice bytes, struct tenant *scratch, int64_t *newest_ms);
/* Checks the states of a push. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__series_states_check(const struct tide_push *push);
/* Creates the series of a checked push, and merges its states into theirs. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__series_states_restore(struct tenant *tenant,
                                                            const struct tide_push *push);

/* ---- legacy/states/evicted_series.c ---- */

/* Saves the state of an idle series that is about to be evicted. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__evicted_add(struct tenant *tenant, uint32_t ref,
                                                  int64_t newest_ms, int64_t expires_ms);
/* Gives a series of the head the state that was saved for its identity, if there is some. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__evicted_resume(struct tenant *tenant,
                                                     struct tide_hash128 identity, uint32_t ref);
/* Counts an evicting flush, and drops the states that have seen too many. */
void tide__evicted_count_flush(struct tenant *tenant);
/* Drops the states that have expired at now_ms, or whose newest sample is before before_ms. Returns
 * whether there were some. */
bool tide__evicted_expire(struct tenant *tenant, int64_t now_ms, int64_t before_ms);
/* Drops the states of all series that the deletion may concern, as far as that is known without
 * their labels. */
void tide__evicted_delete(struct tenant *tenant, const struct tide_tombstone *t,
                          struct tide_key_range keys);
/* Drops the states of the series that the other half of a split keeps. */
void tide__evicted_split(struct tenant *tenant, struct tide_key_range other_keys);
/* Appends the states for checkpoints and digests: docs/format/checkpoint.md. */
void tide__evicted_write(const struct tenant *tenant, struct tide_buf *out);
/* Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__evicted_restore(struct tenant *tenant,
                                                      struct tide_slice bytes);

/* ---- flush.c, backfill_progress.c, flush_deferred_samples.c ---- */

enum tide_err tide__flush(void *head, const struct tide_flush *flush, struct tide_diag *diag);
enum tide_err tide__defer_open(void *head, int64_t cut_ms, int64_t since_ms, int64_t *deferred_ms);
int64_t tide__awaited_ms(void *head, int64_t since_ms);
void tide__unseal(void *head);
uint64_t tide__count_full(void *head, int64_t before_ms, int64_t *last_ms);
int64_t tide__ended_before(void *context, int64_t old_ms, uint64_t bytes_min);

/* Takes over head on TIDE_OK; NULL makes a new one. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_new(const struct ingest *ingest,
                                                   struct tide_head *head, struct deferred **out);
struct deferred *tide__deferred_ref(struct deferred *deferred);
void tide__deferred_unref(struct deferred *deferred); /* NULL is allowed. */

/* An item of TABLE_DEFERRED. */
struct deferred_series {
    uint32_t count;    /* Its deferred samples, or some more; at least 1. */
    uint32_t has_late; /* 1 if tenant.deferred has samples of the series, else 0. */
    int64_t from_ms;   /* All samples of the series from this time on arrived after the seal. */
};
extern const struct series_table_type tide__deferred_type;

/* Remember the samples of a push that are before the cut of a flush. Call the first before they are
 * appended, and the second afterwards if the first has set *has_late. */
TIDE_CHECK_RESULT enum tide_err tide__defer_begin(struct applier *applier, struct tenant *tenant,
                                                  const struct tide_push *push,
                                                  const struct tide__resolved *refs,
                                                  bool *has_late);
TIDE_CHECK_RESULT enum tide_err tide__defer_late(struct applier *applier, struct tenant *tenant,
                                                 const struct tide_push *push,
                                                 const struct tide__resolved *refs);
/* Reads the late samples of a series into batch. Returns TIDE_END if it has none. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_read_late(struct tenant *tenant, uint32_t ref,
                                                         struct tide_batch *batch);
/* Appends samples to the series with this reference, whatever their age. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__append_series(struct tide_head *head, uint32_t ref,
                                                    const struct tide_series_samples *s);
/* Returns whether a push has samples before the cut of a running flush. */
bool tide__has_sealed(const struct applier *applier, const struct tide_push *push);

/* ---- vacuum.c ---- */

/* What a series costs of tide_vacuum_step.budget if it is removed or has deferred samples. Each of
 * those costs 1 more. All replicas must count alike, so this belongs to the format of the log. */
#define TIDE__VACUUM_CHANGE_COST 16

enum tide_err tide__flush_commit(void *head, const struct tide_flush_commit *commit);
enum tide_err tide__expire(void *head, int64_t now_ms, bool *removed);
bool tide__is_vacuuming(void *head);
enum tide_err tide__vacuum_step(void *head, struct tide_vacuum_step *step); /* vacuum */
/* Truncates those of some series that the vacuum of a flush has not reached yet, so that they can
 * be changed. They stay in the head. References may be unknown or repeated. */
TIDE_CHECK_RESULT enum tide_err tide__vacuum_ahead(struct tenant *tenant, const uint32_t *refs,
                                                   size_t count);

/* ---- checkpoint.c ---- */

enum tide_err tide__freeze(void *head, void **out);
void tide__frozen_free(void *context);
enum tide_err tide__frozen_restrict(void *context, struct tide_key_range keys);
enum tide_err tide__frozen_write(const void *context, struct tide_file_writer *writer,
                                 struct tide_diag *diag); /* checkpoint_write */
enum tide_err tide__tenant_restore(const struct tide_head_spec *spec, struct tide_reader *r,
                                   void **out, struct tide_diag *diag); /* checkpoint_read */

enum tide_err tide__copy_new(void *head, const struct tide_copy_request *request, void **out,
                             struct tide_diag *diag);
enum tide_err tide__copy_update(void *context);
enum tide_err tide__copy_take(void *context, const struct tide_head_spec *spec, void **out);
void tide__copy_free(void *context);

/* ---- delete.c, delete_plan.c, delete_regex.c ---- */

/* Returns the cost of the deletion for one series, which is at least 1. */
uint64_t tide__delete_cost(struct tide_head *head, uint32_t ref, const struct tide_tombstone *t);
/* Selects the series that the tombstone is for, also idle ones. Errors: as tide_head_select(). */
TIDE_CHECK_RESULT enum tide_err tide__delete_select(struct tide_head *head,
                                                    const struct tide_tombstone *t,
                                                    struct tide_query_limits *limits,
                                                    struct tide_series_set **out);
/* Does the work of tide__delete_plan() for a tombstone with regular expressions. */
TIDE_CHECK_RESULT enum tide_err tide__delete_matched(struct tenant *tenant,
                                                     const struct tide_tombstone *t,
                                                     const struct tide_deletion_sink *sink);
bool tide__delete_has_items(void *head, const struct tide_tombstone *t);
enum tide_err tide__delete_step(void *head, const struct tide_deletion *deletion);
enum tide_err tide__delete_plan(void *head, const struct tide_tombstone *t,
                                const struct tide_deletion_sink *sink);

/* ---- retention_filter.c, series_set.c, head_source.c ---- */

/* The samples of a tenant that retention by selector hides in the heads of pinned shards. */
struct filter {
    struct tide_selector_tombstones tombstones;
    bool in_heads; /* A head may have samples that are hidden. */
    uint64_t identity_seed;
};

/* The caller releases out->tombstones, also after an error. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__filter_begin(const struct ingest *ingest,
                                                   const struct tide_select *select,
                                                   const struct tide_pinned *pinned,
                                                   struct filter *out);
/* Returns the selection on heads whose result is passed to tide__filter_apply(). */
struct tide_select tide__filter_select(const struct filter *filter,
                                       const struct tide_select *select);
/* Takes over a set of series from heads, and returns one without the hidden samples. Errors: those
 * of tide_merge_sets(). */
TIDE_CHECK_RESULT enum tide_err tide__filter_apply(const struct filter *filter,
                                                   const struct tide_select *select,
                                                   struct tide_query_limits *limits,
                                                   struct tide_series_set *set,
                                                   struct tide_series_set **out);
/* Returns whether a sample or exemplar of the series at this time is hidden. */
bool tide__filter_hides(const struct filter *filter, struct tide_labels series, int64_t ts_ms);
/* Joins the sets of all shards into one. Takes over the parts and the pinned shards, even if it
 * fails. */
TIDE_CHECK_RESULT enum tide_err tide__series_set_join(struct tide_series_set **parts,
                                                      size_t part_count, struct tide_pinned *pinned,
                                                      struct tide_series_set **out);
struct tide_source tide__source(struct ingest *ingest);

#endif
