/* Flushes heads to blocks, for the shards that this node leads. One worker finds those that are
 * due, and flushes them in rounds of several at once. It costs a few percent of the
 * CPU time that ingesting the samples has cost. */
#include "flush_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/format.h"
#include "tide/base/idle.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define POLL_MS 1000
/* The pause between rounds of a bulk signal, in which requests get the lock. */
#define BULK_POLL_MS 5
/* Pause after a failure, doubled each time. Until then the heads keep all samples. */
#define RETRY_MS_MIN 2000
#define RETRY_MS_MAX 20000

TIDE_COUNTER(
    failures, "tide_ingester_flush_failures_total", "",
    "Failed flushes of heads to blocks. The samples stay in memory until a retry succeeds.");
TIDE_HISTOGRAM_SECONDS(flush_seconds, "tide_ingester_flush_duration_seconds", "",
                       "Duration of flushing the heads of one shard to blocks.");

/* ---- One shard ---- */

static enum tide_err propose_seal(const struct flush_job *m, uint64_t *index)
{
    Store__Seal seal = STORE__SEAL__INIT;
    struct tide_buf item = {0};

    seal.signal = m->signal != NULL ? m->signal->id : TIDE_SIGNAL_METRICS;
    seal.cut_ms = m->cut_ms;
    seal.upload = m->upload.id;
    seal.awaits_since_ms = m->awaits_since_ms;
    tide__item_write(TIDE__ITEM_SEAL, &seal, &item);
    return tide__shard_propose_wait(m->shard, &item, index);
}

/* Returns when each push that was checked without the blocks of a flush is in the log before them.
 */
static void begin_publication(struct tide_shard *shard, int64_t cut_ms)
{
    atomic_store(&shard->publishing_before_ms, cut_ms);
    atomic_fetch_add(&shard->publications, 1);
    while (atomic_load(&shard->proposers) > 0)
        tide_clock_sleep_ms(1);
}

static enum tide_err propose_publish(const struct flush_job *m, uint64_t seal)
{
    Store__Publish publish = STORE__PUBLISH__INIT;
    struct tide_buf item = {0};
    const bool is_compared = m->signal->comparisons != NULL;
    enum command_kind kind;
    enum tide_err err;

    TIDE_ASSERT(seal > 0);
    publish.is_compared = is_compared && tide_format() >= TIDE_FORMAT_0_5;
    publish.seal = seal;
    publish.upload = m->upload.id;
    publish.evicts = m->evicts;
    publish.is_partial = tide__flush_is_partial(m);
    publish.active_since_ms = m->live_since_ms != 0 ? m->live_since_ms : m->active_since_ms;
    kind = publish.active_since_ms != 0 ? TIDE__ITEM_PUBLISH_ACTIVE : TIDE__ITEM_PUBLISH;
    if (m->live_since_ms != 0 && tide_format() >= TIDE_FORMAT_0_5) {
        kind = TIDE__ITEM_PUBLISH_LIVE;
        publish.active_since_ms = INT64_MIN; /* Only the eviction removes series. */
        publish.live_since_ms = m->live_since_ms;
    }
    tide__item_write(kind, &publish, &item);
    tide_buf_slice(&item, tide_buf_view(&m->blocks));
    item.failed = item.failed || m->blocks.failed;
    if (is_compared)
        begin_publication(m->shard, m->cut_ms);
    err = tide__shard_propose_wait(m->shard, &item, NULL);
    atomic_fetch_add(&m->shard->publications, is_compared);
    return err;
}

/* Ends a seal without blocks, so that late samples are no longer kept apart. */
static void end_seal(struct tide_shard *shard)
{
    if (propose_seal(&(struct flush_job){.shard = shard, .cut_ms = INT64_MIN}, NULL) != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "failed to abort a flush", "shard=%u", shard->id);
}

/* Proposes steps until the shard has no vacuum left. Errors: those of the log; TIDE_ERR_CANCELED.
 */
static enum tide_err finish_vacuum(struct flusher *flusher, struct tide_shard *shard)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide__shard_is_vacuuming(shard))
        err = atomic_load_explicit(&flusher->stop, memory_order_relaxed)
                  ? TIDE_ERR_CANCELED
                  : tide__vacuum_propose(shard);
    return err;
}

/* Makes sure that the flush will end with a vacuum, and that no earlier vacuum is left. */
static enum tide_err prepare_vacuum(struct flusher *flusher, struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const bool has_vacuums = atomic_load_explicit(&state->has_vacuums, memory_order_relaxed);

    tide__state_unref(state);
    return has_vacuums ? finish_vacuum(flusher, shard) : tide__vacuum_propose(shard);
}

/* Announces the upload of large heads ahead of the seal, which would allow it only the usual time.
 * Otherwise a backlog behind a slow link would never be flushed. Adds the extra time to *until_ms.
 */
static enum tide_err announce_if_large(const struct flush_job *m, int64_t *until_ms)
{
    struct shard_state *state = tide__shard_state(m->shard);
    const struct head_totals totals = tide__state_head_totals(state, m->signal->id);
    const uint64_t bytes = totals.bytes + totals.mapped_bytes;

    tide__state_unref(state);
    if (bytes <= tide_knobs.flush_large_bytes)
        return TIDE_OK;
    TIDE_CODE_PROBE("flush: large heads get more time");
    *until_ms += tide_block_transfer_ms(bytes);
    return tide__history_announce(m->shard->ingester, m->shard->id, m->upload.id, bytes);
}

/* The store is checked before the blocks are made and before they are published, since a folder may
 * be unmounted at any time. */
enum tide_err tide__flush_shard(struct flusher *flusher, struct flush_job m, struct tide_diag *diag)
{
    struct tide_shard *shard = m.shard;
    const struct tide_signal *signal = m.signal;
    const int64_t start_ns = tide_clock_mono_ns();
    int64_t until_ms = tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS;
    uint64_t seal;
    bool may_be_published = false;
    enum tide_err err = tide__history_check_store(shard->ingester, diag);

    /* A copy must not make any head drop an item or a series. */
    TIDE_ASSERT(!tide__flush_only_copies(&m) || (m.cut_ms == EARLIEST_CUT_MS && !m.evicts));
    m.dir = flusher->dir;
    m.stop = &flusher->stop;
    if (err == TIDE_OK)
        err = tide__history_check_writer(shard->ingester, shard->id, diag);
    if (err == TIDE_OK && signal->vacuums != NULL)
        err = prepare_vacuum(flusher, shard);
    if (err == TIDE_OK)
        err = tide_upload_init(&m.upload, diag);
    if (err == TIDE_OK)
        err = announce_if_large(&m, &until_ms);
    if (err == TIDE_OK)
        err = propose_seal(&m, &seal);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(m.cut_ms != INT64_MIN); /* That would have ended the seal. */
    m.state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&shard->ingester->publish_lock);
    err = tide__flush_upload(&m, diag);
    if (err == TIDE_OK && m.count > 0)
        err = tide__history_check_store(shard->ingester, diag);
    if (err == TIDE_OK && tide_clock_mono_ms() > until_ms)
        err = tide_diag_err(diag, TIDE_ERR_TIMEOUT, "timed out uploading the blocks");
    if (err == TIDE_OK) {
        err = propose_publish(&m, seal);
        may_be_published = err != TIDE_ERR_CONFLICT;
    }
    pthread_rwlock_unlock(&shard->ingester->publish_lock);
    /* The blocks are published even if this fails. Then autovacuum.c goes on, here or elsewhere. */
    if (err == TIDE_OK && signal->vacuums != NULL)
        (void)finish_vacuum(flusher, shard);
    if (err != TIDE_OK)
        end_seal(shard);
    if (!may_be_published) {
        TIDE_CODE_PROBE("flush: a failed upload is discarded");
        tide_upload_discard(&m.upload, flusher->objects);
    }
    tide_upload_deinit(&m.upload);
    tide__state_unref(m.state);
    tide_buf_deinit(&m.blocks);
    tide_metric_observe(&flush_seconds, (double)(tide_clock_mono_ns() - start_ns) / 1e9);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "ingester", "flushed heads to blocks",
                 "shard=%u blocks=%u seconds=%.3f signal=%s", shard->id, m.count,
                 (double)(tide_clock_mono_ns() - start_ns) / 1e9, signal->name);
    return err;
}

/* ---- The shards that are due ---- */

/* Logs and counts a failed flush. Returns TIDE_OK if another replica will do it. */
static enum tide_err report_flush(uint32_t shard, enum tide_err err, const struct tide_diag *cause)
{
    if (err == TIDE_OK || err == TIDE_ERR_CANCELED || err == TIDE_ERR_NOT_LEADER)
        return TIDE_OK;
    tide_metric_add(&failures, 1);
    TIDE_CODE_PROBE("flush: it fails, and the samples stay");
    tide_log(TIDE_LOG_WARN, "ingester", "failed to flush samples to blocks; they stay in memory",
             "shard=%u error=%s", shard, cause->text[0] != '\0' ? cause->text : tide_err_text(err));
    return err;
}

/* Flushes that run at the same time, each in another shard. */
struct round {
    struct flusher *flusher;
    struct flush_job jobs[TIDE_THREAD_PARALLEL_MAX];
    enum tide_err results[TIDE_THREAD_PARALLEL_MAX];
    unsigned count;
};

/* A round has one flush for each loop thread, since those follow the number of cores. While memory
 * is short, it has one flush, because each takes memory before it frees any. */
static bool round_is_full(const struct round *round)
{
    const struct tide_ingester_options *options = &round->flusher->ingester->options;

    if (round->count == TIDE_THREAD_PARALLEL_MAX || round->count >= options->loop_threads)
        return true;
    return round->count > 0 &&
           tide__memory(round->flusher->ingester).pressure >= TIDE_PRESSURE_HIGH;
}

static bool run_job(void *context, size_t i)
{
    struct round *round = context;
    struct tide_diag cause = {{0}};

    round->results[i] = tide__flush_shard(round->flusher, round->jobs[i], &cause);
    if (round->results[i] == TIDE_OK)
        tide__flush_note_open(&round->jobs[i]);
    round->results[i] = report_flush(round->jobs[i].shard->id, round->results[i], &cause);
    tide__shard_release(round->jobs[i].shard);
    return true;
}

/* Runs the flushes of a round, releases their shards, and empties it. Returns the first error. */
static enum tide_err round_run(struct round *round)
{
    enum tide_err err = TIDE_OK;

    tide_thread_parallel_for(&tide_thread_pool_default, round->count, run_job, round);
    for (unsigned i = 0; i < round->count; i++)
        err = err != TIDE_OK ? err : round->results[i];
    round->count = 0;
    return err;
}

/* Gets the flush of the first signal that is due in a shard, except for the usual ones of bulk
 * signals. Returns false if there is none. Sets *soon if some may be due before the shard changes.
 */
static bool find_due(struct tide_shard *shard, struct flush_job *job, bool *soon)
{
    if (tide__seal_is_abandoned(shard))
        end_seal(shard);
    *soon = tide__shard_is_vacuuming(shard);
    if (*soon) /* The heads may still have samples that are in blocks already. */
        return false;
    for (uint32_t id = 0; id < TIDE_SIGNALS; id++) {
        *job = (struct flush_job){.shard = shard, .signal = tide__signal(shard->ingester, id)};
        if (job->signal != NULL && tide__flush_plan_for_archive(job))
            return true;
        if (job->signal == NULL || tide__is_bulk(job->signal))
            continue;
        *soon = tide__flush_plan(job) || *soon;
        if (job->cut_ms != INT64_MIN)
            return true;
    }
    return false;
}

/* Flushes the shards that are due. Stops at the first failure, since its cause is mostly the
 * store; the next call begins with another shard. Sets *more if its turn has ended first. */
static enum tide_err flush_due(struct flusher *flusher, bool *more)
{
    struct tide_ingester *ingester = flusher->ingester;
    const uint32_t count = ingester->shard_count, first = flusher->next;
    const int64_t until_ms = tide_clock_mono_ms() + tide_knobs.flush_turn_ms;
    struct round round = {.flusher = flusher};
    enum tide_err err = TIDE_OK;

    tide__dirty_begin(&flusher->dirty);
    for (uint32_t i = 0; i < count && err == TIDE_OK; i++) {
        const uint32_t id = (first + i) % count;
        struct tide_shard *shard = tide__dirty_use(&flusher->dirty, ingester, id);
        bool soon, is_due = false;

        if (shard == NULL)
            continue;
        if (*more) {
            flusher->dirty.seen[id] = 0;
            tide__shard_release(shard);
            continue;
        }
        flusher->next = id + 1;
        soon = tide__shard_proposes(shard);
        if (soon && !atomic_load_explicit(&flusher->stop, memory_order_relaxed) &&
            tide_raft_node_health(ingester->node) == TIDE_OK)
            is_due = find_due(shard, &round.jobs[round.count], &soon);
        /* Look at this shard again in the next turn, even if it is quiescent. */
        if (soon && !tide__shard_is_empty(shard))
            flusher->dirty.seen[id] = 0;
        if (is_due)
            round.count++;
        else
            tide__shard_release(shard);
        if (round_is_full(&round))
            err = round_run(&round);
        *more = tide_clock_mono_ms() >= until_ms;
    }
    return err == TIDE_OK ? round_run(&round) : err;
}

/* ---- Evictions ---- */

/* Flushes all samples of a signal in a shard, and evicts series. */
static enum tide_err evict_signal(struct flusher *flusher, struct tide_shard *shard,
                                  const struct tide_signal *signal, enum eviction_kind kind,
                                  struct tide_diag *diag)
{
    struct shard_state *state = tide__shard_state(shard);
    struct flush_job job = {.shard = shard,
                            .signal = signal,
                            .cut_ms = INT64_MAX,
                            .evicts = tide_format() < TIDE_FORMAT_0_5,
                            .awaits_since_ms = tide__flush_awaits_since(shard, state)};
    const bool has_heads = tide__state_head_count(state, signal->id) > 0;
    enum tide_err err;

    if (!job.evicts)
        job.live_since_ms = kind == EVICT_ALL ? INT64_MAX : tide__live_since(shard, state);
    tide__state_unref(state);
    if (!has_heads)
        return TIDE_OK;
    TIDE_CODE_PROBE("memory: series are evicted");
    err = tide__flush_shard(flusher, job, diag);
    /* Format level 9 can evict only the series that have had no sample since the last flush. */
    if (err == TIDE_OK && job.evicts && kind != EVICT_ROUTINE)
        err = tide__flush_shard(flusher, job, diag);
    if (err == TIDE_OK)
        tide__flush_note_open(&job);
    return err;
}

/* Does the part of a shard in an eviction, unless it is done. */
static enum tide_err evict_shard(struct flusher *flusher, struct tide_shard *shard,
                                 struct eviction_run run)
{
    struct tide_diag cause = {{0}};
    enum tide_err err = tide_raft_node_health(flusher->ingester->node);

    if (!tide__shard_proposes(shard) || shard->blocks_part->eviction_began_ms == run.began_ms)
        return TIDE_OK;
    for (uint32_t id = 0; err == TIDE_OK && id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(flusher->ingester, id);

        if (signal != NULL && signal->admission != NULL)
            err = evict_signal(flusher, shard, signal, run.kind, &cause);
    }
    if (err == TIDE_OK)
        shard->blocks_part->eviction_began_ms = run.began_ms;
    return report_flush(shard->id, err, &cause);
}

/* Continues the eviction of all shards, if one is running. Stops at the first failure; the next
 * call goes on with the next shard. Sets *more if its turn has ended first. */
static enum tide_err evict_due(struct flusher *flusher, bool *more)
{
    struct tide_ingester *ingester = flusher->ingester;
    const struct eviction_run run = tide__eviction_update(ingester);
    const int64_t until_ms = tide_clock_mono_ms() + tide_knobs.flush_turn_ms;
    enum tide_err err = TIDE_OK;

    if (run.kind == EVICT_NONE)
        return TIDE_OK;
    while (err == TIDE_OK && !*more && flusher->next_evicted < ingester->shard_count) {
        struct tide_shard *shard = tide__shard_use(ingester, flusher->next_evicted++);

        if (shard == NULL)
            continue;
        err = evict_shard(flusher, shard, run);
        tide__shard_release(shard);
        *more = tide_clock_mono_ms() >= until_ms;
    }
    flusher->has_eviction_failed |= err != TIDE_OK;
    if (flusher->next_evicted >= ingester->shard_count) {
        tide__eviction_passed(ingester, flusher->has_eviction_failed);
        flusher->next_evicted = 0;
        flusher->has_eviction_failed = false;
    }
    return err;
}

/* ---- Bulk signals ---- */

/* Flushes the next few shards in which a bulk signal is due. Sets *flushed if there were any. */
static enum tide_err flush_bulk(struct flusher *flusher, const struct tide_signal *signal,
                                bool *flushed)
{
    struct tide_ingester *ingester = flusher->ingester;
    const uint32_t count = ingester->shard_count, first = flusher->next_bulk[signal->id];
    struct round round = {.flusher = flusher};

    if (signal->bulk->bulk_bytes(ingester->contexts[signal->id]) == 0 ||
        atomic_load_explicit(&flusher->stop, memory_order_relaxed) ||
        tide_raft_node_health(ingester->node) != TIDE_OK)
        return TIDE_OK;
    for (uint32_t i = 0; i < count && !round_is_full(&round); i++) {
        struct flush_job job = {.shard = tide__shard_use(ingester, (first + i) % count),
                                .signal = signal,
                                .cut_ms = INT64_MAX};

        if (job.shard == NULL)
            continue;
        flusher->next_bulk[signal->id] = job.shard->id + 1;
        if (tide__shard_proposes(job.shard) &&
            tide__bulk_is_due(job.shard, signal, &job.head_bytes_min))
            round.jobs[round.count++] = job;
        else
            tide__shard_release(job.shard);
    }
    *flushed = *flushed || round.count > 0;
    return round_run(&round);
}

/* ---- The thread ---- */

static void retry_update(struct retry *retry, enum tide_err err)
{
    if (err == TIDE_OK)
        retry->failures = 0;
    else
        retry->at_ms =
            tide_clock_mono_ms() + tide_backoff_ms(retry->failures++, RETRY_MS_MIN, RETRY_MS_MAX);
}

static bool has_failed_locked(const struct flusher *flusher)
{
    for (uint32_t id = 0; id < TIDE_SIGNALS; id++)
        if (flusher->bulk_retry[id].failures > 0)
            return true;
    return flusher->retry.failures > 0 || flusher->eviction_retry.failures > 0;
}

/* Returns whether there may be more to flush. Each signal gets only one round in each turn, so
 * that other signals do not wait for long. */
static bool run_locked(struct flusher *flusher)
{
    const int64_t now_ms = tide_clock_mono_ms();
    bool flushed = false;

    if (!tide_objects_is_configured(flusher->objects) ||
        tide__stores_are_read_only(flusher->ingester))
        return false;
    if (now_ms >= flusher->eviction_retry.at_ms)
        retry_update(&flusher->eviction_retry, evict_due(flusher, &flushed));
    if (now_ms >= flusher->retry.at_ms && !flushed)
        retry_update(&flusher->retry, flush_due(flusher, &flushed));
    for (uint32_t id = 0; id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(flusher->ingester, id);

        if (signal != NULL && tide__is_bulk(signal) && now_ms >= flusher->bulk_retry[id].at_ms)
            retry_update(&flusher->bulk_retry[id], flush_bulk(flusher, signal, &flushed));
    }
    return flushed;
}

static int64_t turn(void *context)
{
    struct flusher *flusher = context;
    bool more;

    /* Writes come first. But with a lower priority than queries, memory could fill up faster than
     * samples leave it. */
    tide_thread_lower_priority();
    pthread_rwlock_wrlock(&flusher->lock);
    more = run_locked(flusher);
    if (has_failed_locked(flusher))
        tide_idle_note_busy("a flush has failed, and will be retried");
    if (more)
        tide_idle_note_busy("further shards may be due");
    pthread_rwlock_unlock(&flusher->lock);
    return more ? BULK_POLL_MS : POLL_MS;
}

/* Removes blocks that a killed process has not finished. */
static void remove_unfinished(const char *path)
{
    DIR *dir = opendir(path);
    const struct dirent *entry;

    while (dir != NULL && (entry = readdir(dir)) != NULL)
        if (strncmp(entry->d_name, "shard-", 6) == 0)
            (void)unlinkat(dirfd(dir), entry->d_name, 0);
    if (dir != NULL)
        closedir(dir);
}

enum tide_err tide__flusher_start(struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct flusher *flusher;
    enum tide_err err;

    if (ingester->options.objects == NULL)
        return TIDE_OK;
    flusher = tide_mem_new(sizeof(*flusher));
    if (flusher == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->blocks->flusher = flusher;
    flusher->ingester = ingester;
    flusher->objects = ingester->options.objects;
    pthread_rwlock_init(&flusher->lock, NULL);
    for (size_t i = 0; i < REQUESTS_MAX; i++)
        pthread_mutex_init(&flusher->requests[i], NULL);
    snprintf(flusher->dir, sizeof(flusher->dir), "%s/archive", ingester->data_dir);
    err = tide_file_mkdirs(flusher->dir, diag);
    if (err == TIDE_OK)
        remove_unfinished(flusher->dir);
    if (err == TIDE_OK)
        err = tide_worker_new(turn, flusher, 1, &flusher->worker);
    tide_worker_watch(flusher->worker, "flushes");
    return err;
}

void tide__flusher_wake(struct tide_ingester *ingester)
{
    if (ingester->blocks->flusher != NULL)
        tide_worker_wake(ingester->blocks->flusher->worker);
}

void tide__flusher_stop(struct tide_ingester *ingester)
{
    struct flusher *flusher = ingester->blocks->flusher;

    if (flusher == NULL)
        return;
    atomic_store_explicit(&flusher->stop, true, memory_order_relaxed);
    tide_worker_free(flusher->worker);
    pthread_rwlock_destroy(&flusher->lock);
    for (size_t i = 0; i < REQUESTS_MAX; i++)
        pthread_mutex_destroy(&flusher->requests[i]);
    tide_mem_free(flusher);
    ingester->blocks->flusher = NULL;
}
