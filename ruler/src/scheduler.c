/* Chooses the group that a thread looks at next. Groups are in blocks, and a block is skipped
 * until the first of its groups is due: there may be 100,000 groups, and many threads that choose.
 */
#include "ruler_private.h"

#include "tide/base/assert.h"

#define NS_MS INT64_C(1000000)
/* Groups of a block. */
#define BLOCK 128u

/* Returns when a run is due. If that is far away, the clock has been set back since. */
static int64_t due_of(const struct tide__run *run, int64_t now_ns)
{
    const int64_t interval_ns = run->state.group->interval_ms * NS_MS;

    return run->due_ns > now_ns + 2 * interval_ns +
                             (TIDE__STARTUP_DELAY_MS + TIDE__INGESTION_WAIT_MS_MAX) * NS_MS
               ? now_ns
               : run->due_ns;
}

static struct tide__queue_item item_of(const struct tide_ruler *ruler, const struct tide__run *run,
                                       int64_t now_ns)
{
    return (struct tide__queue_item){
        due_of(run, now_ns), run->bucket, run->next_ns > now_ns,
        tide__rule_queue_start(&ruler->owner_queue, run->owner_bucket)};
}

static bool has_taken_long(const struct tide__run *run)
{
    return run->state.took_ns > TIDE__LONG_NS || run->failures > 0;
}

bool tide__run_may_take_long(const struct tide__run *run)
{
    return run->state.evaluated_ns == 0 || has_taken_long(run);
}

/* Returns whether the run has to wait although it is due. The last thread is not for a
 * tenant that has one already. Any evaluation may turn out to be long, and other tenants, also new
 * ones, would wait for its timeouts. Half of the spare threads are not for groups that are known to
 * be slow, so quick ones continue however many of those there are. The first half is also for the
 * quick groups of an owner without a thread, whatever the other owners of its tenant do. */
static bool has_to_wait(const struct tide_ruler *ruler, const struct tide__run *run)
{
    const uint32_t busy = ruler->fair_queue.busy_all, threads = ruler->options.threads;
    const bool is_half_used = busy >= threads + TIDE__SPARE_THREADS / 2;
    const bool is_first_of_owner =
        run->owner_bucket != 0 && ruler->owner_queue.busy[run->owner_bucket] == 0;

    if (is_first_of_owner && !is_half_used && !has_taken_long(run))
        return false;
    return (busy + 1 >= threads && ruler->fair_queue.busy[run->bucket] > 0) ||
           (is_half_used && has_taken_long(run));
}

/* Looks at the runs of a block. Returns when the first one is due. */
static int64_t look_at(const struct tide_ruler *ruler, size_t first, int64_t now_ns,
                       struct tide__run **next, int64_t *due_ns)
{
    int64_t first_ns = INT64_MAX;

    for (size_t i = first; i < first + BLOCK && i < ruler->set.group_count; i++) {
        struct tide__run *run = ruler->runs[i];
        int64_t run_ns;

        if (run->busy || run->held || (!run->owned && !run->hands_over))
            continue;
        run_ns = due_of(run, now_ns);
        first_ns = run_ns < first_ns ? run_ns : first_ns;
        if (has_to_wait(ruler, run))
            continue;
        *due_ns = run_ns < *due_ns ? run_ns : *due_ns;
        if (run_ns <= now_ns &&
            (*next == NULL ||
             tide__rule_queue_before(&ruler->fair_queue, item_of(ruler, run, now_ns),
                                     item_of(ruler, *next, now_ns), now_ns)))
            *next = run;
    }
    return first_ns;
}

struct tide__run *tide__scheduler_next(struct tide_ruler *ruler, int64_t now_ns, int64_t *due_ns)
{
    const bool is_back = now_ns < ruler->chosen_ns; /* The clock was set back. */
    struct tide__run *next = NULL;

    ruler->chosen_ns = now_ns;
    *due_ns = INT64_MAX;
    for (size_t i = 0; i < ruler->set.group_count; i += BLOCK) {
        int64_t *quiet_ns = &ruler->runs[i]->quiet_ns;

        if (is_back || *quiet_ns <= now_ns)
            *quiet_ns = look_at(ruler, i, now_ns, &next, due_ns);
        else if (*quiet_ns < *due_ns)
            *due_ns = *quiet_ns;
    }
    return next;
}

void tide__run_begin(struct tide_ruler *ruler, const struct tide__run *run)
{
    tide__rule_queue_begin(&ruler->fair_queue, run->bucket);
    if (run->owner_bucket != 0)
        tide__rule_queue_begin(&ruler->owner_queue, run->owner_bucket);
}

void tide__run_end(struct tide_ruler *ruler, const struct tide__run *run, uint64_t took_ns)
{
    tide__rule_queue_end(&ruler->fair_queue, run->bucket, took_ns);
    if (run->owner_bucket != 0)
        tide__rule_queue_end(&ruler->owner_queue, run->owner_bucket, took_ns);
}

void tide__run_done(struct tide_ruler *ruler, struct tide__run *run)
{
    run->busy = false;
    if (run->block < ruler->set.group_count) /* The runs may just be changed. */
        ruler->runs[run->block]->quiet_ns = 0;
}

void tide__runs_changed(struct tide_ruler *ruler)
{
    for (size_t i = 0; i < ruler->set.group_count; i++) {
        ruler->runs[i]->block = i / BLOCK * BLOCK;
        ruler->runs[i]->quiet_ns = 0;
    }
}

/* ---- Readers of the groups, for which a reload waits ---- */

void tide__ruler_read_begin(struct tide_ruler *ruler)
{
    pthread_mutex_lock(&ruler->lock);
    while (ruler->paused)
        pthread_cond_wait(&ruler->idle, &ruler->lock);
    ruler->reader_count++;
    pthread_mutex_unlock(&ruler->lock);
}

void tide__ruler_read_end(struct tide_ruler *ruler)
{
    pthread_mutex_lock(&ruler->lock);
    TIDE_ASSERT(ruler->reader_count > 0);
    ruler->reader_count--;
    pthread_cond_broadcast(&ruler->idle);
    pthread_mutex_unlock(&ruler->lock);
}
