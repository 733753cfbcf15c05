#include "tide/scatter/scan.h"

#include "tide/base/assert.h"

unsigned tide_scan_threads(unsigned available, unsigned wanted)
{
    if (wanted == 0 || wanted > TIDE_SCAN_THREADS_MAX)
        wanted = TIDE_SCAN_THREADS_MAX;
    return available < wanted ? available : wanted;
}

void tide_scan_init(struct tide_scan *scan, const struct tide_job *job,
                    const struct tide_scan_ops *ops)
{
    *scan = (struct tide_scan){.job = job, .ops = ops};
    pthread_mutex_init(&scan->lock, NULL);
}

static enum tide_err next_part(struct tide_scan *scan, void *reader)
{
    enum tide_err err = tide_query_check(scan->job->limits);

    if (err == TIDE_OK)
        err = tide_job_check_shards(scan->job);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&scan->lock);
    err = scan->has_ended ? TIDE_END : scan->ops->next(reader);
    scan->has_ended = err != TIDE_OK;
    pthread_mutex_unlock(&scan->lock);
    return err;
}

void tide_scan_work(struct tide_scan *scan, void *reader, enum tide_err err,
                    const struct tide_diag *diag)
{
    while (err == TIDE_OK && (err = next_part(scan, reader)) == TIDE_OK)
        err = scan->ops->read(reader);
    pthread_mutex_lock(&scan->lock);
    scan->ops->finish(reader, err);
    scan->has_ended = true;
    if (err != TIDE_END && scan->err == TIDE_OK) {
        scan->err = err;
        atomic_store_explicit(&scan->has_failed, true, memory_order_relaxed);
        tide_diag_set(scan->job->diag, "%s", diag->text);
    }
    pthread_mutex_unlock(&scan->lock);
}

enum tide_err tide_scan_finish(struct tide_scan *scan)
{
    TIDE_ASSERT(scan->has_ended); /* Else no thread has run, and the result would be empty. */
    /* Threads that stop early leave a partial result, which must not pass as complete. */
    TIDE_ASSERT(tide_scan_has_failed(scan) == (scan->err != TIDE_OK));
    pthread_mutex_destroy(&scan->lock);
    return scan->err;
}
