/* Decides which jobs run, and runs them. Shards with jobs take turns in the order in which they
 * were queued. In its turn a shard runs the small jobs of all tenants, and then one large job, for
 * which the tenants take turns, too. So one listing serves thousands of small tenants, and no
 * tenant's backlog holds up the others. */
#include "compactor_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/thread.h"

#include <stdio.h>

/* Old and new blocks exist side by side until a merge ends. Turns run at the same time only while
 * their jobs have at most one part in DISK_DIVISOR of all blocks. */
#define DISK_DIVISOR 4u
/* The index of a large block is sorted in a temporary file. With churn that is half of the
 * block's size. The file shrinks while the index is written, but not on every file system. */
#define SORT_BYTES_PER_SERIES 32u
/* A large job takes one part in ROOM_PART of the memory that is left, from this minimum up to
 * tide_knobs.compaction_memory_bytes_max. A small job takes the minimum. */
#define MEMORY_BYTES_MIN ((uint64_t)8 << 20)
#define ROOM_PART 4u
/* Without any room a job begins after this time, because blocks must not pile up for ever. */
#define MEMORY_WAIT_MS 30000

static_assert(TIDE_COMPACTOR_THREADS_MAX <= TIDE_THREAD_PARALLEL_MAX,
              "too many small jobs at once");

struct turn {
    struct tide_compactor *compactor;
    struct tide__shard *shard;
    const struct tide__job *large; /* NULL: all jobs are small. */
    unsigned threads;              /* For the small jobs. */
    uint64_t disk_bytes;

    /* Protected by the compactor's lock. */
    size_t next;  /* The next job to look at. */
    bool retries; /* A job has failed, and has scheduled the next check of the shard. */
    bool ends;    /* No more jobs begin: the listing may be out of date, or the compactor stops. */
};

/* ---- One job ---- */

static struct tide__slot *slot_take(struct tide_compactor *c)
{
    struct tide__slot *slot = c->slots;

    pthread_mutex_lock(&c->lock);
    while (slot->busy) {
        slot++;
        /* threads * small_jobs_max does not exceed the number of slots. */
        TIDE_ASSERT(slot < c->slots + TIDE_COMPACTOR_THREADS_MAX);
    }
    TIDE_ASSERT(slot->merge.blocks == 0);
    slot->busy = true;
    pthread_mutex_unlock(&c->lock);
    return slot;
}

static void job_record_locked(struct turn *turn, const struct tide__job *job,
                              const struct tide__job_result *result, enum tide_err err,
                              const struct tide_diag *diag)
{
    struct tide__shard *shard = turn->shard;

    if (err == TIDE_OK) {
        TIDE_ASSERT(result->from_catalog);
        tide__planner_merged(&shard->planner, job, result->blocks, result->count);
    } else if (err == TIDE_END) {
        tide__planner_searched(&shard->planner, job);
    } else if (err == TIDE_ERR_CANCELED) {
        turn->ends = true;
    } else {
        if (!result->from_catalog)
            tide__planner_failed(&shard->planner, job, result->bad, tide_clock_mono_ms());
        if (!result->from_catalog || !turn->ends)
            tide__shard_retry_locked(shard, !result->from_catalog, err, diag);
        turn->retries = true;
        turn->ends = turn->ends || result->from_catalog;
    }
}

static uint64_t job_memory_bytes(const struct tide__job *job)
{
    const uint64_t limit = tide_knobs.compaction_memory_bytes_max;
    uint64_t bytes = tide_memory_room() / ROOM_PART;

    if (job->bytes <= tide_knobs.compaction_small_job_bytes || bytes < MEMORY_BYTES_MIN)
        bytes = MEMORY_BYTES_MIN;
    return bytes < limit ? bytes : limit;
}

static void job_run(struct turn *turn, const struct tide__job *job)
{
    struct tide_compactor *c = turn->compactor;
    struct tide__slot *slot = slot_take(c);
    const uint64_t memory_bytes = job_memory_bytes(job);
    struct tide_memory_consumer memory;
    char path[TIDE__TEMP_PATH_BYTES];
    struct tide__job_result result;
    struct tide_diag diag = {""};
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/" TIDE__TEMP_PREFIX "%u", c->temp_dir,
             (unsigned)(slot - c->slots));
    tide_memory_consumer_begin(&memory, TIDE_MEMORY_COMPACTION, NULL);
    tide_memory_reserve_wait(&memory, memory_bytes, MEMORY_WAIT_MS, &slot->limits.canceled);
    tide__status_begin(slot, turn->shard, job);
    err = tide__job_run(&c->env, &turn->shard->planner, job, path, memory_bytes, &slot->limits,
                        &slot->bytes_read, &result, &diag);
    tide__status_end(slot, &result, err);
    tide_memory_consumer_end(&memory);
    if (err != TIDE_OK && err != TIDE_END && err != TIDE_ERR_CANCELED) {
        tide_diag_set(&diag, "%s", tide_err_text(err));
        if (err != TIDE_ERR_CONFLICT || !result.from_catalog)
            tide__status_failure(c, turn->shard->number, job->tenant, diag.text);
    }
    pthread_mutex_lock(&c->lock);
    job_record_locked(turn, job, &result, err, &diag);
    TIDE_ASSERT(slot->busy);
    slot->busy = false;
    pthread_mutex_unlock(&c->lock);
    tide_mem_free(result.blocks);
}

/* ---- The jobs of a turn ---- */

/* Returns the next small job, or NULL. */
static const struct tide__job *small_take(struct turn *turn)
{
    const struct tide__work *work = &turn->shard->work;
    const struct tide__job *job = NULL;

    pthread_mutex_lock(&turn->compactor->lock);
    for (; job == NULL && !turn->ends && turn->next < work->job_count; turn->next++)
        if (work->jobs[turn->next].bytes <= tide_knobs.compaction_small_job_bytes)
            job = &work->jobs[turn->next];
    pthread_mutex_unlock(&turn->compactor->lock);
    return job;
}

static bool small_run(void *context, size_t thread)
{
    const struct tide__job *job;

    (void)thread;
    while ((job = small_take(context)) != NULL)
        job_run(context, job);
    return false; /* No small job is left. */
}

static uint64_t large_disk_bytes(const struct turn *turn)
{
    uint64_t bytes = turn->large->bytes;

    for (size_t i = 0; i < turn->large->count; i++)
        bytes += turn->shard->planner.blocks[turn->large->blocks[i]].entry.series *
                 SORT_BYTES_PER_SERIES;
    return bytes;
}

/* Selects the large job: that of the first tenant after the one that was served last. */
static void turn_plan(struct turn *turn)
{
    const struct tide__work *work = &turn->shard->work;
    const struct tide_slice served = tide_slice_str(turn->shard->served);
    const uint64_t jobs_that_fit = tide_memory_room() / MEMORY_BYTES_MIN;
    uint64_t small_bytes = 0;

    for (size_t i = 0; i < work->job_count; i++) {
        const struct tide__job *job = &work->jobs[i];

        if (job->bytes <= tide_knobs.compaction_small_job_bytes) {
            turn->threads +=
                turn->threads == 0 ||
                (turn->threads < turn->compactor->small_jobs_max && turn->threads < jobs_that_fit);
            small_bytes = job->bytes > small_bytes ? job->bytes : small_bytes;
        } else if (turn->large == NULL || (tide_slice_cmp(turn->large->tenant, served) <= 0 &&
                                           tide_slice_cmp(job->tenant, served) > 0)) {
            turn->large = job;
        }
    }
    turn->disk_bytes = small_bytes * turn->threads;
    if (turn->large != NULL && large_disk_bytes(turn) > turn->disk_bytes)
        turn->disk_bytes = large_disk_bytes(turn);
}

/* ---- Taking turns ---- */

struct tide__shard *tide__schedule_next_locked(const struct tide_compactor *c)
{
    struct tide__shard *first = NULL;
    uint64_t stored_bytes = 0;

    for (uint32_t i = 0; i < c->shard_count; i++) {
        struct tide__shard *shard = c->shards[i];

        stored_bytes += shard->stored_bytes;
        if (shard->ticket != 0 && (first == NULL || shard->ticket < first->ticket))
            first = shard;
    }
    if (first == NULL || c->merging == 0)
        return first;
    return c->merging < c->options.threads &&
                   c->disk_bytes + first->disk_bytes <= stored_bytes / DISK_DIVISOR
               ? first
               : NULL;
}

static bool turn_begin(struct turn *turn)
{
    struct tide_compactor *c = turn->compactor;
    struct tide__shard *shard = turn->shard;
    bool begins;

    pthread_mutex_lock(&c->lock);
    shard->disk_bytes = turn->disk_bytes;
    if (shard->ticket == 0)
        shard->ticket = ++c->tickets;
    begins = tide__schedule_next_locked(c) == shard;
    if (begins) {
        shard->ticket = 0;
        TIDE_ASSERT(c->merging < c->options.threads);
        c->merging++;
        c->disk_bytes += turn->disk_bytes;
        tide_worker_wake(c->threads); /* The next shard in the queue may begin, too. */
    }
    pthread_mutex_unlock(&c->lock);
    return begins;
}

static void turn_end(const struct turn *turn)
{
    struct tide_compactor *c = turn->compactor;

    pthread_mutex_lock(&c->lock);
    TIDE_ASSERT(c->merging > 0 && c->disk_bytes >= turn->disk_bytes);
    c->merging--;
    c->disk_bytes -= turn->disk_bytes;
    if (!turn->retries) {
        turn->shard->next_ms = tide_clock_mono_ms(); /* Other due shards come first. */
        turn->shard->errors = 0;
    }
    pthread_mutex_unlock(&c->lock);
}

bool tide__schedule_turn(struct tide_compactor *c, struct tide__shard *shard)
{
    struct turn turn = {.compactor = c, .shard = shard};

    TIDE_ASSERT(shard->work.job_count > 0);
    turn_plan(&turn);
    if (!turn_begin(&turn))
        return false;
    tide_thread_parallel_for(&tide_thread_pool_default, turn.threads, small_run, &turn);
    if (turn.large != NULL && !turn.ends) {
        snprintf(shard->served, sizeof(shard->served), "%.*s", TIDE_SLICE_ARGS(turn.large->tenant));
        job_run(&turn, turn.large);
    }
    turn_end(&turn);
    return true;
}
