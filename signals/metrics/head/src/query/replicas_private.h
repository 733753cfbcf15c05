/* Reads the records of series that HA replicas write, and chooses among their samples. All these
 * functions need the lock of the head. Their errors are those of tide__head_read(). */
#ifndef TIDE_HEAD_QUERY_REPLICAS_PRIVATE_H
#define TIDE_HEAD_QUERY_REPLICAS_PRIVATE_H

#include "reader_private.h"

/* The records of one series, by falling priority, and their samples. */
struct tide__replica_samples {
    uint32_t traits; /* enum tide__traits */
    size_t count;
    const uint32_t *refs;
    const struct tide_series_samples *samples;
};

/* Gets the records of a series by falling priority, and returns their number. It has at least one.
 */
size_t tide__list_records(const struct tide_head *head, uint32_t ref,
                          uint32_t out[TIDE__REPLICAS_MAX]);

/* Returns the id of the replica of a record; 0 for the record of a series. */
static inline uint32_t tide__replica_id(const struct tide_head *head, uint32_t ref)
{
    const struct tide__replica *replica = tide__replica(head->replicas, ref);

    return replica == NULL ? 0 : replica->id;
}

/* Copies the samples of a record that are deferred, or those that are not, into arena. cut_ms is
 * that of the flush. Samples without values stay so. */
TIDE_CHECK_RESULT enum tide_err tide__filter_deferred(const struct tide_head *head, uint32_t ref,
                                                      int64_t cut_ms, bool keeps_deferred,
                                                      struct tide_arena *arena,
                                                      struct tide_series_samples *samples);

/* Copies chosen samples into arena. */
TIDE_CHECK_RESULT enum tide_err tide__gather(const struct tide_series_samples *replicas,
                                             size_t replica_count,
                                             const struct tide__chosen *chosen, size_t count,
                                             struct tide_arena *arena,
                                             struct tide_series_samples *out);

/* The summary of an array of timestamps, which the next series may share. */
struct tide__known_spacing {
    const int64_t *times_ms;
    struct tide__spacing spacing;
};

/* Memory for choosing in one series after another. A zeroed one is empty. */
struct tide__chooser {
    struct tide__choice choice; /* The caller sets its time range and margin. */
    struct tide__point *points;
    size_t point_capacity;
    struct tide__chosen *chosen;
    size_t chosen_capacity, chosen_count;
    struct tide__known_spacing known[2]; /* For a pair. Valid while the samples are. */
};
void tide__chooser_deinit(struct tide__chooser *chooser);

/* What tide__find_steady() has found. */
struct tide__steady {
    size_t replica; /* All its samples are chosen, and no others. */
    int64_t interval_ms;
    bool has_nan;
};
/* Returns whether the choice is simply one replica. It needs only the values of the first record
 * that has samples. */
bool tide__find_steady(const struct tide_head *head, struct tide__chooser *chooser,
                       const struct tide__replica_samples *series, struct tide__steady *out);

/* Gets the points of a record: its tail, which may be NULL, and its samples from `first` to before
 * `end`. `out` has room for both. Returns their number. */
size_t tide__points_of(const struct tide_series_samples *samples, size_t first, size_t end,
                       const struct tide__tail *tail, uint32_t traits, struct tide__point *out);

/* Chooses among all samples, which have their values, and sets chooser->chosen. *is_certain is the
 * result of tide__choose(). */
TIDE_CHECK_RESULT enum tide_err tide__choose_samples(const struct tide_head *head,
                                                     struct tide__chooser *chooser,
                                                     const struct tide__replica_samples *series,
                                                     bool *is_certain);

/* All samples of a series with replicas, and which of them are chosen. */
struct tide__marked_samples {
    size_t count; /* Its records, by falling priority. */
    uint32_t refs[TIDE__REPLICAS_MAX];
    struct tide_series_samples samples[TIDE__REPLICAS_MAX];
    bool *is_chosen[TIDE__REPLICAS_MAX];
};
/* Gets them in the arena of the batch, which it resets first. It is in chosen_replicas.c. */
TIDE_CHECK_RESULT enum tide_err tide__mark_chosen(struct tide_head *head, uint32_t ref,
                                                  struct tide_batch *batch,
                                                  struct tide__marked_samples *out);

/* Return the times that a margin adds to a range, without overflow. */
static inline int64_t tide__window_min(const struct tide__choice *choice)
{
    return choice->mint_ms < INT64_MIN + choice->margin_ms ? INT64_MIN
                                                           : choice->mint_ms - choice->margin_ms;
}

static inline int64_t tide__window_max(const struct tide__choice *choice)
{
    return choice->maxt_ms > INT64_MAX - choice->margin_ms ? INT64_MAX
                                                           : choice->maxt_ms + choice->margin_ms;
}

#endif
