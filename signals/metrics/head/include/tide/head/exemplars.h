/* The newest exemplars of one tenant in one shard, kept in a ring. They are stored under the labels
 * of their series, not in the head, so that they survive when the samples of the series move into
 * blocks. Deterministic like the head: no function reads a clock. */
#ifndef TIDE_HEAD_EXEMPLARS_H
#define TIDE_HEAD_EXEMPLARS_H

#include "tide/labels/matcher.h"
#include "tide/model/sample.h"
#include "tide/model/source.h"

/* The functions that read, write or delete take NULL for an empty store, so that tenants without
 * exemplars need none. */
struct tide_exemplars;

/* Limit for the label names and values of one exemplar, in bytes. OpenMetrics allows 128 code
 * points, each of which takes up to four bytes in UTF-8. */
#define TIDE_EXEMPLAR_LABELS_BYTES_MAX 512

/* Creates a store that keeps the newest count_max exemplars. Memory grows as it fills. Threads:
 * any. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_new(uint32_t count_max, struct tide_exemplars **out);
void tide_exemplars_free(struct tide_exemplars *store); /* NULL is allowed. */

/* In which order the timestamps of a series may arrive. */
enum tide_exemplar_order {
    TIDE_EXEMPLARS_STRICTLY_ASCENDING,
    /* Exemplars may have one timestamp if they come in the order of their values and then of their
     * labels. The order keeps a retry from adding them again. */
    TIDE_EXEMPLARS_ASCENDING,
    /* The same, and an exemplar is also inserted before up to 4,096 newer ones of its series. */
    TIDE_EXEMPLARS_ANY_ORDER
};

/* Adds an exemplar to the series with these labels. Repeating the one before it has no effect.
 * Errors: TIDE_ERR_TOO_OLD, the series has more newer exemplars than the order allows;
 * TIDE_ERR_DUPLICATE_TIMESTAMP, the series has another exemplar with this timestamp;
 * TIDE_ERR_TOO_LARGE, the labels are too long; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_add(struct tide_exemplars *store,
                                                   struct tide_labels series,
                                                   const struct tide_exemplar *exemplar,
                                                   enum tide_exemplar_order order);
/* Returns the time of the last exemplar that had to make room for a new one, or INT64_MIN.
 * Checkpoints and copies do not have it, so replicas may differ in it. */
int64_t tide_exemplars_overwritten_ms(struct tide_exemplars *store);
/* Deletes the exemplars with mint_ms <= ts <= maxt_ms of all series that satisfy the matchers.
 * Without matchers, these are all series. Errors: TIDE_ERR_NO_MEMORY, and the store must not be
 * written to a checkpoint. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_delete(struct tide_exemplars *store,
                                                      const struct tide_matcher *matchers,
                                                      size_t matcher_count, int64_t mint_ms,
                                                      int64_t maxt_ms);

/* These delete single exemplars of many series, in a time that does not grow with the store for
 * each series. No other thread may change the store between the first two. */
/* Appends the time of each exemplar of a series as an int64_t, the newest first. */
void tide_exemplars_times(struct tide_exemplars *store, struct tide_labels series,
                          struct tide_buf *times_ms);
/* Hides exemplars of a series that has some. `keeps` has an item for each of these times. */
void tide_exemplars_drop(struct tide_exemplars *store, struct tide_labels series,
                         const bool *keeps);
/* Deletes the hidden exemplars. Call it before the store is copied or written to a checkpoint.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_sweep(struct tide_exemplars *store);

/* Adds the exemplars of the series for which `keeps` returns true to an empty store, the oldest
 * first. No other thread may have either store. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_copy(const struct tide_exemplars *from,
                                                    bool (*keeps)(void *context,
                                                                  struct tide_labels series),
                                                    void *context, struct tide_exemplars *to);

/* Exemplars of one series in time order. */
struct tide_series_exemplars {
    struct tide_labels series;
    struct tide_exemplar *exemplars;
    size_t count;
};
/* Finds the exemplars with mint_ms <= ts <= maxt_ms of all series that satisfy the matchers.
 * Returns one item for each series that has any, sorted by labels, and copies everything into
 * arena. limits may be NULL. Errors: TIDE_ERR_LIMIT, the arena is full; TIDE_ERR_TIMEOUT;
 * TIDE_ERR_CANCELED; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_exemplars_collect(struct tide_exemplars *store, const struct tide_matcher *matchers,
                       size_t matcher_count, int64_t mint_ms, int64_t maxt_ms,
                       const struct tide_query_limits *limits, struct tide_arena *arena,
                       struct tide_series_exemplars **out, size_t *count);
uint32_t tide_exemplars_count(struct tide_exemplars *store);
/* Returns the memory in use, in bytes. */
uint64_t tide_exemplars_bytes(struct tide_exemplars *store);

/* Appends the content for a checkpoint. Equal content gives equal bytes. Check tide_buf_ok()
 * afterwards. Layout: docs/format/checkpoint.md. */
void tide_exemplars_write(struct tide_exemplars *store, struct tide_buf *out);
/* Fills an empty store with what tide_exemplars_write() wrote. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_exemplars_restore(struct tide_exemplars *store,
                                                       struct tide_slice bytes);

#endif
