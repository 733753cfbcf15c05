/* Start timestamps: since when the counters of a series have been counting, according to the
 * client. They change only when a counter is reset, so a series stores the times at which the start
 * timestamp of its samples changed. The table contains only series with start timestamps. */
#ifndef TIDE_HEAD_START_TIMESTAMPS_PRIVATE_H
#define TIDE_HEAD_START_TIMESTAMPS_PRIVATE_H

#include "tide/base/sparse_array.h"

#include <stddef.h>
#include <stdint.h>

/* Samples from from_ms up to the next change have been counted since start_ms. 0 means unknown. */
struct tide__start {
    int64_t from_ms;
    int64_t start_ms;
};

/* Consecutive changes, at least one. Their number is limited, so that an insertion moves few. */
struct tide__starts_leaf {
    struct tide__start *changes;
    uint32_t count;
    uint32_t capacity;
};

struct tide__starts_leaves {
    size_t count;
    struct tide__starts_leaf items[];
};

/* Changes rise in from_ms, and neighbours differ in start_ms. The first start_ms is not 0, since
 * samples before it have none anyway. Empty: the series has no start timestamps. */
struct tide__starts {
    struct tide__starts_leaf first;
    struct tide__starts_leaves *later; /* NULL for most series. */
};

/* A zeroed table is empty. */
struct tide__starts_table {
    struct tide_sparse_array entries; /* struct tide__starts, indexed by reference. */
    uint64_t series;
    uint64_t changes; /* Number of changes of all series. */
    uint64_t bytes;   /* Memory of the changes. */
};

/* Returns the entry of a series, or NULL if it has no start timestamps. */
static inline const struct tide__starts *tide__starts_find(const struct tide__starts_table *table,
                                                           uint32_t ref)
{
    const struct tide__starts *starts = tide_sparse_find(&table->entries, ref, sizeof(*starts));

    return starts == NULL || starts->first.count == 0 ? NULL : starts;
}
/* Returns the first entry from *ref on, and sets *ref to its series. NULL: there is none. */
const struct tide__starts *tide__starts_next(const struct tide__starts_table *table, uint32_t *ref);

/* Sets the start timestamp of the sample at ts_ms, without changing that of others. newest: the
 * series has no later sample. *any is set to whether the series has any start timestamps now.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__starts_set(struct tide__starts_table *table, uint32_t ref,
                                                 int64_t ts_ms, int64_t start_ms, bool newest,
                                                 bool *any);
/* Appends a change while a checkpoint is restored. Errors: TIDE_ERR_CORRUPT, it violates the rules
 * of struct tide__starts; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__starts_add(struct tide__starts_table *table, uint32_t ref,
                                                 struct tide__start change);
void tide__starts_remove(struct tide__starts_table *table, uint32_t ref);
/* Drops changes that only concern samples before cut_ms. Returns whether any are left. */
bool tide__starts_cut(struct tide__starts_table *table, uint32_t ref, int64_t cut_ms);
/* Returns the start timestamp that applies at ts_ms. */
int64_t tide__starts_at(const struct tide__starts *starts, int64_t ts_ms);
/* Returns the time of the first change after ts_ms, or INT64_MAX. */
int64_t tide__starts_next_change_ms(const struct tide__starts *starts, int64_t ts_ms);
/* Copies all changes to out, and returns their number. */
size_t tide__starts_copy(const struct tide__starts *starts, struct tide__start *out);
/* Gets the start timestamps of count samples at increasing times. Returns false if none has one. */
bool tide__starts_fill(const struct tide__starts *starts, const int64_t *times_ms, size_t count,
                       int64_t *out);
void tide__starts_deinit(struct tide__starts_table *table);

#endif
