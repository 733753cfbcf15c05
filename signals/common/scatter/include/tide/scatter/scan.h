/* Lets several threads read the parts of a scan. The first error stops all of them. */
#ifndef TIDE_SCATTER_SCAN_H
#define TIDE_SCATTER_SCAN_H

#include "tide/scatter/scatter.h"

#include <pthread.h>

/* The most threads that work on a job. */
#define TIDE_SCAN_THREADS_MAX 64u

/* Returns how many threads a job uses. `wanted` is the query's limit; 0 means none. */
unsigned tide_scan_threads(unsigned available, unsigned wanted);

/* `reader` is the state of one thread. */
struct tide_scan_ops {
    /* Takes the next part that is needed, or returns TIDE_END. Runs with the scan locked. */
    enum tide_err (*next)(void *reader);
    enum tide_err (*read)(void *reader); /* Reads that part. */
    /* The thread has ended with err, which may be TIDE_END. Runs with the scan locked. */
    void (*finish)(void *reader, enum tide_err err);
};

/* Its members are private. */
struct tide_scan {
    const struct tide_job *job;
    const struct tide_scan_ops *ops;
    atomic_bool has_failed; /* Relaxed: it only makes the other threads stop early. */

    pthread_mutex_t lock; /* Guards the members below, and the job's diag. */
    bool has_ended;
    enum tide_err err; /* The first error. */
};

/* Borrows both until the scan is finished. */
void tide_scan_init(struct tide_scan *scan, const struct tide_job *job,
                    const struct tide_scan_ops *ops);
/* Reads parts until none is left. Each thread calls it once. `err` is the result of preparing the
 * reader, and `diag` is where the reader describes its errors. */
void tide_scan_work(struct tide_scan *scan, void *reader, enum tide_err err,
                    const struct tide_diag *diag);
/* Ends a scan after all threads have returned. Errors, in the job's diag: those of the operations,
 * of tide_query_check() and of tide_job_check_shards(). */
TIDE_CHECK_RESULT enum tide_err tide_scan_finish(struct tide_scan *scan);

/* Returns whether a thread has failed, so that the others can stop within a part. */
static inline bool tide_scan_has_failed(const struct tide_scan *scan)
{
    return atomic_load_explicit(&scan->has_failed, memory_order_relaxed);
}

#endif
