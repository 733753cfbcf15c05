/* Remembers when the samples of each time were last changed, so that results computed from
 * unchanged samples can be used again.
 *
 * "When" is a moment: a number that all threads of the process share. Writers note the current
 * moment for the times that they change. A reader ends the moment before it reads. Everything that
 * it does not see is then noted with a later moment. Moments and notes are lost when the process
 * ends, and so are the results. */
#ifndef TIDE_SIGNAL_CHANGES_H
#define TIDE_SIGNAL_CHANGES_H

#include <stddef.h>
#include <stdint.h>

/* Returns the current moment. Threads: any. */
uint64_t tide_epoch_current(void);
/* Ends the current moment and returns it. Threads: any. */
uint64_t tide_epoch_end(void);

/* Changes are noted for whole buckets of this length, which is a power of two. */
#define TIDE_CHANGES_BUCKET_MS 8192
/* Most items of one list. If there are more, times are put together, the old ones first. */
#define TIDE_CHANGES_MAX 256

/* The times from from_ms to the next item were last changed at this moment. */
struct tide_change {
    int64_t from_ms;
    uint64_t moment;
};

/* The caller's lock guards all fields. */
struct tide_changes {
    uint64_t first;           /* The moment of the times before list[0]. */
    struct tide_change *list; /* By rising time. */
    size_t count, capacity;
};

/* All times have changed just now. */
void tide_changes_init(struct tide_changes *changes);
void tide_changes_deinit(struct tide_changes *changes);
/* Notes that samples from min_ms to max_ms are changed in this moment. Call it while the lock that
 * readers of these samples take is held. If there is no memory, it notes a change of all times. */
void tide_changes_mark(struct tide_changes *changes, int64_t min_ms, int64_t max_ms);

/* Receives a range of time, both ends inclusive. */
struct tide_changes_sink {
    void *context;
    void (*take)(void *context, int64_t min_ms, int64_t max_ms);
};
/* Gives sink the ranges within [min_ms, max_ms] that were changed after the moment `since`. */
void tide_changes_since(const struct tide_changes *changes, uint64_t since, int64_t min_ms,
                        int64_t max_ms, const struct tide_changes_sink *sink);

#endif
