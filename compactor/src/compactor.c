/* The compactor's threads. Each takes a free shard, checks its blocks, runs one turn of its jobs
 * (scheduler.c) and releases the shard. The shard that has been due longest is next. There is one
 * thread more than turns may run, because a merge may take an hour. The extra thread keeps checking
 * shards, which also shows their owners that the shards are being served. */
#include "compactor_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/file.h"
#include "tide/base/idle.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

/* The same for MOVING_MS after a replica was added, which may wait for rewritten blocks. */
#define CHECK_MOVING_MS 2000
#define MOVING_MS 120000
/* A check costs messages to other replicas, so the interval grows with the number of shards. */
#define CHECK_PER_SHARD_MS 300
#define CHECK_MS_MAX 300000
/* Delay after an error of the catalog. It doubles with each further error. */
#define ERROR_WAIT_MS 100
#define ERROR_DOUBLINGS_MAX 8u
/* The block of one day may be this many times as large as other blocks, because a day that stays in
 * several blocks is not downsampled as a whole. That is enough for a shard of 4 million series with
 * a sample of 5 bytes every 15 s. */
#define DAY_BLOCK_FACTOR 8u

/* ---- One shard ---- */

void tide__shard_retry_locked(struct tide__shard *shard, bool is_failure, enum tide_err err,
                              const struct tide_diag *diag)
{
    shard->next_ms =
        tide_clock_mono_ms() + tide_backoff_ms(is_failure ? 0 : shard->errors, ERROR_WAIT_MS,
                                               ERROR_WAIT_MS << ERROR_DOUBLINGS_MAX);
    /* Failed blocks have their own delay. */
    if (!is_failure)
        shard->errors++;
    if (is_failure || shard->failure == TIDE_OK) {
        shard->failure = err;
        shard->failure_text = *diag;
    }
}

/* Returns how long a shard without work is left alone. A compactor in a process of its own waits
 * at most tide_knobs.compaction_check_ms, because its checks show the ingesters that it is running.
 */
static int64_t pause_ms(const struct tide_compactor *c)
{
    const int64_t all_ms = (int64_t)c->shard_count * CHECK_PER_SHARD_MS;

    if (tide_clock_mono_ms() < c->moving_until_ms && all_ms < tide_knobs.compaction_check_ms)
        return all_ms > CHECK_MOVING_MS ? all_ms : CHECK_MOVING_MS;
    if (c->env.catalog->changed == NULL || all_ms < tide_knobs.compaction_check_ms)
        return tide_knobs.compaction_check_ms;
    return all_ms < CHECK_MS_MAX ? all_ms : CHECK_MS_MAX;
}

static void nothing_to_do(struct tide_compactor *c, struct tide__shard *shard)
{
    pthread_mutex_lock(&c->lock);
    TIDE_ASSERT(shard->busy && shard->work.job_count == 0);
    if (shard->merged < shard->until)
        shard->merged = shard->until;
    shard->next_ms = tide_clock_mono_ms() + (shard->requested > shard->merged ? 0 : pause_ms(c));
    shard->errors = 0;
    shard->is_done = shard->work.failed == 0;
    if (shard->work.failed == 0)
        shard->failure = TIDE_OK;
    c->changes++;
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
}

/* Reads the blocks of a shard. Leaves the planner empty if the shard is not assigned to this
 * compactor now. */
static enum tide_err planner(struct tide_compactor *c, struct tide__shard *shard, int64_t mono_ms,
                             struct tide_diag *diag)
{
    const bool on_demand = shard->until == 0 && c->options.on_demand != NULL &&
                           c->options.on_demand(c->options.on_demand_context);
    const struct tide_catalog *catalog = c->env.catalog;
    enum tide_err err;

    if (catalog->changed != NULL) /* Later changes are noticed. */
        (void)catalog->changed(catalog->context, shard->number, &shard->seen);
    err = on_demand ? TIDE_ERR_NOT_LEADER
                    : tide__planner_refresh(&shard->planner, catalog, shard->number, mono_ms,
                                            shard->until != 0, diag);
    shard->is_empty = !on_demand && (err == TIDE_ERR_NOT_LEADER ||
                                     (err == TIDE_OK && shard->planner.block_count == 0));

    if (err != TIDE_ERR_NOT_LEADER)
        return err;
    tide__planner_deinit(&shard->planner);
    pthread_mutex_lock(&c->lock);
    /* Forgets the request. The caller may never poll again, and it would keep this thread busy
     * forever. */
    shard->unserved = shard->until != 0;
    if (shard->unserved)
        shard->requested = 0;
    shard->until = 0;
    pthread_mutex_unlock(&c->lock);
    return TIDE_OK;
}

static enum tide_err check_shard(struct tide_compactor *c, struct tide__shard *shard,
                                 struct tide_diag *diag)
{
    struct tide__plan_options options = {.now_ms = tide_clock_wall_ms(),
                                         .mono_ms = tide_clock_mono_ms(),
                                         .bytes_max = tide_knobs.compaction_block_bytes_max,
                                         .day_bytes_max = DAY_BLOCK_FACTOR *
                                                          tide_knobs.compaction_block_bytes_max,
                                         .blocks_max = tide_knobs.compaction_merge_blocks_max};
    bool clear_backoff;
    enum tide_err err;

    pthread_mutex_lock(&c->lock);
    shard->until = shard->requested > shard->merged ? shard->requested : 0;
    options.unshares = c->placement_version != 0;
    clear_backoff = shard->clear_backoff;
    shard->clear_backoff = false;
    pthread_mutex_unlock(&c->lock);
    if (clear_backoff) /* The user may have fixed the cause of earlier failures, so try again. */
        tide__planner_clear_backoff(&shard->planner);
    err = planner(c, shard, options.mono_ms, diag);
    options.all = shard->until != 0;
    if (err == TIDE_OK)
        err = tide__planner_plan(&shard->planner, &c->options, &options,
                                 options.all ? shard->until : UINT64_MAX, &shard->work);
    if (err != TIDE_OK)
        tide__work_deinit(&shard->work);
    pthread_mutex_lock(&c->lock);
    shard->stored_bytes = shard->planner.bytes;
    if (shard->work.job_count == 0 && shard->ticket != 0) {
        shard->ticket = 0;
        tide_worker_wake(c->threads); /* The next shard in the queue may begin. */
    }
    shard->waiting_merges = shard->work.merges;
    shard->waiting_bytes = shard->work.bytes;
    tide__status_waiting_locked(c);
    pthread_mutex_unlock(&c->lock);
    return err;
}

static void visit(struct tide_compactor *c, struct tide__shard *shard)
{
    struct tide_diag diag = {""};
    enum tide_err err = check_shard(c, shard, &diag);

    if (err != TIDE_OK) {
        tide_diag_set(&diag, "%s", tide_err_text(err));
        /* A few errors are normal when a leader changes. Report only if they continue. */
        if (shard->errors >= ERROR_DOUBLINGS_MAX)
            tide__status_failure(c, shard->number, (struct tide_slice){NULL, 0}, diag.text);
        pthread_mutex_lock(&c->lock);
        tide__shard_retry_locked(shard, false, err, &diag);
        pthread_mutex_unlock(&c->lock);
    } else if (shard->work.job_count == 0) {
        nothing_to_do(c, shard);
    } else if (!tide__schedule_turn(c, shard)) {
        pthread_mutex_lock(&c->lock);
        shard->next_ms = tide_clock_mono_ms() + tide_knobs.compaction_check_ms;
        pthread_mutex_unlock(&c->lock);
    }
}

/* ---- Threads ---- */

/* Adds the shards that are new. Returns false if there is no memory. */
static bool shards_add_locked(struct tide_compactor *c, uint32_t count)
{
    TIDE_ASSERT(count <= TIDE_SHARDS_MAX);
    while (c->shard_count < count) {
        struct tide__shard *shard = tide_mem_new(sizeof(*shard));

        if (shard == NULL)
            return false;
        shard->number = c->shard_count;
        c->shards[c->shard_count++] = shard;
        c->changes++;
        pthread_cond_broadcast(&c->changed);
    }
    return true;
}

/* Returns whether a check of the shard would find nothing, as the last one did. */
static bool is_still_empty(const struct tide_compactor *c, const struct tide__shard *shard)
{
    const struct tide_catalog *catalog = c->env.catalog;
    uint32_t seen = shard->seen; /* A copy: only a check of the shard counts as having seen it. */

    return shard->is_empty && shard->requested <= shard->merged && catalog->changed != NULL &&
           !catalog->changed(catalog->context, shard->number, &seen);
}

struct tide__shard *tide__shard_next_locked(struct tide_compactor *c, int64_t now_ms)
{
    struct tide__shard *next = tide__schedule_next_locked(c);

    if (next != NULL && !next->busy) {
        next->next_ms = now_ms;
        return next;
    }
    next = NULL;
    for (uint32_t i = 0; i < c->shard_count; i++) {
        struct tide__shard *shard = c->shards[i];

        /* Also those that are due later: else each shard would wake a thread at its own time. */
        if (!shard->busy && is_still_empty(c, shard))
            shard->next_ms = now_ms + pause_ms(c);
        if (!shard->busy && (next == NULL || shard->next_ms < next->next_ms))
            next = shard;
    }
    return next;
}

static void placement_set_locked(struct tide_compactor *c, uint32_t version, int64_t now_ms)
{
    if (version != 0 && version != c->placement_version) {
        for (uint32_t i = 0; now_ms >= c->moving_until_ms && i < c->shard_count; i++)
            c->shards[i]->next_ms = now_ms;
        c->moving_until_ms = now_ms + MOVING_MS;
    }
    c->placement_version = version;
}

/* Makes each shard due once for an idle check, and tells the check about those that are not done.
 */
static void answer_idle_check_locked(struct tide_compactor *c, uint64_t check, int64_t now_ms)
{
    for (uint32_t i = 0; i < c->shard_count; i++) {
        struct tide__shard *shard = c->shards[i];

        if (!shard->busy && shard->idle_check < check) {
            shard->idle_check = check;
            if (shard->is_done)
                shard->next_ms = now_ms;
            shard->is_done = false;
            shard->is_empty = false; /* Otherwise its visit would be postponed. */
        }
        if (shard->busy || !shard->is_done)
            tide_idle_note_busy("shard %u%s%s", i, shard->failure != TIDE_OK ? ": " : "",
                                shard->failure != TIDE_OK ? shard->failure_text.text : "");
    }
}

static int64_t turn(void *context)
{
    struct tide_compactor *c = context;
    const int64_t now_ms = tide_clock_mono_ms();
    /* Without the lock, because the catalog has its own. */
    const uint32_t count = c->env.catalog->shard_count(c->env.catalog->context);
    const bool watches = c->options.placement_version != NULL;
    const uint32_t version =
        watches ? c->options.placement_version(c->options.on_demand_context) : 0;
    struct tide__shard *shard;

    tide_thread_background_priority();
    pthread_mutex_lock(&c->lock);
    if (!shards_add_locked(c, count) || c->shard_count == 0) {
        pthread_mutex_unlock(&c->lock);
        return ERROR_WAIT_MS;
    }
    placement_set_locked(c, version, now_ms);
    if (tide_idle_check() != 0)
        answer_idle_check_locked(c, tide_idle_check(), now_ms);
    shard = tide__shard_next_locked(c, now_ms);
    if (c->stopping || shard == NULL || shard->next_ms > now_ms) {
        const int64_t wait_ms =
            c->stopping || shard == NULL ? tide_knobs.compaction_check_ms : shard->next_ms - now_ms;

        pthread_mutex_unlock(&c->lock);
        return watches && wait_ms > CHECK_MOVING_MS ? CHECK_MOVING_MS : wait_ms;
    }
    TIDE_ASSERT(!shard->busy);
    shard->busy = true;
    shard->is_done = false;
    pthread_mutex_unlock(&c->lock);
    visit(c, shard);
    pthread_mutex_lock(&c->lock);
    TIDE_ASSERT(shard->busy);
    shard->busy = false;
    pthread_mutex_unlock(&c->lock);
    return 0;
}

/* ---- Merging everything ---- */

static void ignore_block(void *context, const struct tide_block_entry *block)
{
    (void)context;
    (void)block;
}

static void ignore_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context;
    (void)tombstone;
}

static enum tide_err merge_locked(struct tide_compactor *c, uint32_t number, uint64_t index,
                                  bool begins, struct tide_diag *diag)
{
    struct tide__shard *shard;

    if (c->stopping)
        return tide_diag_err(diag, TIDE_ERR_CANCELED, "the compactor is stopping");
    if (number >= c->shard_count) {
        tide_worker_wake(c->threads);
        return tide_diag_err(diag, TIDE_ERR_BUSY, "shard %u is not known yet", number);
    }
    shard = c->shards[number];
    if (begins && shard->failure != TIDE_OK) /* Another request tries again. */
        shard->merged = shard->requested = 0;
    if (begins) /* The catalog has just responded: this process serves the shard again. */
        shard->unserved = false;
    if (shard->merged >= index)
        return shard->failure == TIDE_OK ? TIDE_OK
                                         : tide_diag_err(diag, shard->failure, "shard %u: %s",
                                                         number, shard->failure_text.text);
    if (shard->unserved) {
        shard->unserved = false;
        return TIDE_ERR_NOT_LEADER;
    }
    if (shard->requested < index) {
        shard->requested = index;
        shard->clear_backoff = true;
        shard->failure = TIDE_OK;
        shard->next_ms = 0;
        tide_worker_wake(c->threads);
    }
    return tide_diag_err(diag, TIDE_ERR_BUSY, "shard %u still has blocks to merge%s%s", number,
                         shard->failure != TIDE_OK ? ": " : "",
                         shard->failure != TIDE_OK ? shard->failure_text.text : "");
}

enum tide_err tide_compactor_merge(struct tide_compactor *c, uint32_t shard, uint64_t *index,
                                   struct tide_diag *diag)
{
    const struct tide_catalog *catalog = c->env.catalog;
    const struct tide_catalog_sink nothing = {NULL, ignore_block, ignore_tombstone};
    const bool begins = *index == 0;
    enum tide_err err = TIDE_OK;

    if (begins)
        err = catalog->list(catalog->context, shard, &nothing, index, diag);
    if (err != TIDE_OK) {
        *index = 0;
        return err == TIDE_ERR_NOT_LEADER ? err : TIDE_ERR_BUSY;
    }
    pthread_mutex_lock(&c->lock);
    err = merge_locked(c, shard, *index, begins, diag);
    pthread_mutex_unlock(&c->lock);
    return err;
}

/* A request to merge all shards. */
struct request {
    uint32_t count;
    /* For each shard, see tide_compactor_merge(). FINISHED: the shard is done. */
    uint64_t *indexes;
    enum tide_err failure;
    struct tide_diag failure_text;
};
#define FINISHED UINT64_MAX

/* Returns TIDE_ERR_BUSY if some shard is not finished yet; diag has the first. */
static enum tide_err request_poll(struct tide_compactor *c, struct request *request,
                                  struct tide_diag *diag)
{
    enum tide_err all = request->count == 0 ? TIDE_ERR_BUSY : TIDE_OK;

    for (uint32_t i = 0; i < request->count; i++) {
        struct tide_diag cause = {""};
        enum tide_err err;

        if (request->indexes[i] == FINISHED)
            continue;
        err = tide_compactor_merge(c, i, &request->indexes[i], &cause);
        if (err == TIDE_ERR_CANCELED)
            return tide_diag_err(diag, err, "%s", cause.text);
        if (err == TIDE_ERR_BUSY) {
            if (all == TIDE_OK)
                *diag = cause;
            all = err;
            continue;
        }
        request->indexes[i] = FINISHED;
        if (err != TIDE_OK && err != TIDE_ERR_NOT_LEADER) {
            request->failure = err;
            request->failure_text = cause;
        }
    }
    return all;
}

/* Learns how many shards there are, and returns the number of changes so far. */
static uint64_t request_begin(struct tide_compactor *c, struct request *request)
{
    uint64_t changes;

    pthread_mutex_lock(&c->lock);
    changes = c->changes;
    if (request->count == 0 && c->shard_count > 0) {
        request->indexes = tide_mem_array(c->shard_count, sizeof(*request->indexes));
        request->count = request->indexes == NULL ? 0 : c->shard_count;
    }
    pthread_mutex_unlock(&c->lock);
    return changes;
}

/* Waits for a change of any shard, but not for long: the catalog may have returned an error. */
static void request_wait(struct tide_compactor *c, uint64_t changes, int64_t deadline_mono_ms)
{
    const int64_t soon_ms = tide_clock_mono_ms() + ERROR_WAIT_MS;

    pthread_mutex_lock(&c->lock);
    if (c->changes == changes)
        tide_cond_wait_until(&c->changed, &c->lock,
                             soon_ms < deadline_mono_ms ? soon_ms : deadline_mono_ms);
    pthread_mutex_unlock(&c->lock);
}

enum tide_err tide_compactor_compact_all(struct tide_compactor *c, int64_t deadline_mono_ms,
                                         struct tide_diag *diag)
{
    struct request request = {.count = 0};
    struct tide_diag waiting = {"the number of shards is not known yet"};
    enum tide_err err = TIDE_ERR_BUSY;

    while (err == TIDE_ERR_BUSY && tide_clock_mono_ms() < deadline_mono_ms) {
        const uint64_t changes = request_begin(c, &request);

        err = request_poll(c, &request, &waiting);
        if (err == TIDE_ERR_BUSY)
            request_wait(c, changes, deadline_mono_ms);
    }
    tide_mem_free(request.indexes);
    if (err == TIDE_ERR_BUSY)
        return tide_diag_err(diag, TIDE_ERR_TIMEOUT, "%s", waiting.text);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", waiting.text);
    return request.failure == TIDE_OK
               ? TIDE_OK
               : tide_diag_err(diag, request.failure, "%s", request.failure_text.text);
}

/* ---- Creating and freeing ---- */

/* Creates and locks the directory, and removes old files. The lock is necessary because two
 * compactors in one directory could upload each other's files. */
static enum tide_err temp_prepare(const char *folder, int *lock, struct tide_diag *diag)
{
    enum tide_err err = tide_file_mkdirs(folder, diag);
    const struct dirent *entry;
    DIR *dir;

    if (err == TIDE_OK)
        err = tide_file_lock(folder, lock, diag);
    if (err != TIDE_OK)
        return err;
    dir = opendir(folder);
    if (dir == NULL) {
        err = tide_file_failure(diag, "open directory", folder, errno);
        tide_file_unlock(*lock);
        return err;
    }
    while ((entry = readdir(dir)) != NULL) {
        if (strncmp(entry->d_name, TIDE__TEMP_PREFIX, sizeof(TIDE__TEMP_PREFIX) - 1) == 0)
            unlinkat(dirfd(dir), entry->d_name, 0);
    }
    closedir(dir);
    return TIDE_OK;
}

void tide_compactor_stop(struct tide_compactor *c)
{
    pthread_mutex_lock(&c->lock);
    c->stopping = true;
    c->changes++;
    for (unsigned i = 0; i < TIDE_COMPACTOR_THREADS_MAX; i++)
        atomic_store_explicit(&c->slots[i].limits.canceled, true, memory_order_relaxed);
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
}

void tide_compactor_free(struct tide_compactor *c)
{
    if (c == NULL)
        return;
    tide_compactor_stop(c);
    tide_worker_free(c->threads);
    TIDE_ASSERT(c->merging == 0 && c->disk_bytes == 0);
    for (uint32_t i = 0; i < c->shard_count; i++) {
        tide__planner_deinit(&c->shards[i]->planner);
        tide__work_deinit(&c->shards[i]->work);
        tide_mem_free(c->shards[i]);
    }
    tide_file_unlock(c->folder_lock);
    pthread_cond_destroy(&c->changed);
    pthread_mutex_destroy(&c->lock);
    tide_mem_free(c);
}

static void init(struct tide_compactor *c, const struct tide_compactor_options *options)
{
    c->options = *options;
    snprintf(c->temp_dir, sizeof(c->temp_dir), "%s", options->temp_dir);
    c->options.temp_dir = c->temp_dir;
    c->options.threads = options->threads == 0 ? 1 : options->threads;
    c->small_jobs_max = TIDE_COMPACTOR_THREADS_MAX / c->options.threads;
    c->env.catalog = options->catalog;
    c->env.objects = options->objects;
    c->env.signals = options->signals;
    c->env.identity_seed = options->identity_seed;
    c->env.oldest_exemplar = options->oldest_exemplar;
    c->env.downsamples_hourly_only = options->downsamples_hourly_only;
    c->env.context = options->context;
    c->env.exemplar_traces = options->exemplar_traces;
    c->env.throttle.bytes_per_s = options->bytes_per_s;
}

enum tide_err tide_compactor_new(const struct tide_compactor_options *options,
                                 struct tide_compactor **out, struct tide_diag *diag)
{
    struct tide_compactor *c;
    enum tide_err err;
    int lock;

    if (options->threads > TIDE_COMPACTOR_THREADS_MAX ||
        strlen(options->temp_dir) > TIDE__TEMP_PATH_BYTES / 2)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "compactor: too many threads, or the path of the temporary directory is too long");
    err = temp_prepare(options->temp_dir, &lock, diag);
    if (err != TIDE_OK)
        return err;
    c = tide_mem_new(sizeof(*c));
    if (c == NULL) {
        tide_file_unlock(lock);
        return TIDE_ERR_NO_MEMORY;
    }
    init(c, options);
    pthread_mutex_init(&c->lock, NULL);
    tide_cond_init(&c->changed);
    c->folder_lock = lock;
    tide_metrics_register("tide_compactor_");
    for (unsigned i = 0; i < TIDE_COMPACTOR_THREADS_MAX; i++)
        c->slots[i].compactor = c;
    if (tide_worker_new(turn, c, c->options.threads + 1, &c->threads) != TIDE_OK) {
        tide_compactor_free(c);
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "compactor: failed to start a thread");
    }
    tide_worker_watch(c->threads, "compactions");
    *out = c;
    return TIDE_OK;
}
