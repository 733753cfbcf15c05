/* Tracks when each time range of the data was last changed, to invalidate cached results.
 *
 * "When" is an epoch: a counter that all threads of the process share. Writers mark the time ranges
 * that they change with the current epoch. A reader ends the epoch before it reads, so every change
 * that it does not see gets a later epoch. Epochs are lost when the process ends, and so are the
 * cached results. */
#ifndef TIDE_SIGNAL_CHANGES_H
#define TIDE_SIGNAL_CHANGES_H

#include <stddef.h>
#include <stdint.h>

/* Returns the current epoch. Threads: any. */
uint64_t tide_epoch_current(void);
/* Ends the current epoch and returns it. Threads: any. */
uint64_t tide_epoch_end(void);

/* Changes are tracked in buckets of this length, which is a power of two. */
#define TIDE_CHANGES_BUCKET_MS 8192
/* Maximum length of a list. Beyond it, adjacent ranges are merged, the oldest first. */
#define TIDE_CHANGES_MAX 256

/* The range from from_ms to the next item was last changed in this epoch. */
struct tide_change {
    int64_t from_ms;
    uint64_t epoch;
};

/* The caller's lock guards all fields. */
struct tide_changes {
    uint64_t first;           /* The epoch of the times before list[0]. */
    struct tide_change *list; /* Sorted by time. */
    size_t count, capacity;
};

/* Marks all times as changed in the current epoch. */
void tide_changes_init(struct tide_changes *changes);
void tide_changes_deinit(struct tide_changes *changes);
/* Marks the range from min_ms to max_ms as changed in the current epoch. The caller holds the lock
 * that readers of this data take. If there is no memory, all times are marked. */
void tide_changes_mark(struct tide_changes *changes, int64_t min_ms, int64_t max_ms);

/* Receives a time range, both ends inclusive. */
struct tide_changes_sink {
    void *context;
    void (*take)(void *context, int64_t min_ms, int64_t max_ms);
};
/* Calls sink with the ranges within [min_ms, max_ms] that were changed after the epoch `since`. */
void tide_changes_since(const struct tide_changes *changes, uint64_t since, int64_t min_ms,
                        int64_t max_ms, const struct tide_changes_sink *sink);

#endif
