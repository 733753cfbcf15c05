/* Keeps the targets equal to what discovery and relabeling give. */
#include "scraper_private.h"
#include "target_labels_private.h"

#include "tide/base/metrics.h"
#include "tide/base/text.h"

/* Each change in Kubernetes makes its jobs relabel all their targets. The pause after a sync is so
 * many times as long as the sync, within these bounds. */
#define PAUSE_FACTOR 20
#define PAUSE_MS_MIN 100
#define PAUSE_MS_MAX 5000
/* For the labels of a job's dropped targets. Annotations can be large. */
#define DROPPED_BYTES_MAX ((size_t)16 << 20)
/* The same for its active targets. Only the API needs them, and each port of a pod has a copy. */
#define DISCOVERED_BYTES_MAX ((size_t)64 << 20)

TIDE_GAUGE(target_count, "tide_scraper_targets", "",
           "Targets of all jobs, including those that other scrapers own.");
TIDE_GAUGE(failing_jobs, "tide_scraper_jobs_with_failing_discovery", "",
           "Jobs whose targets may be outdated, because their discovery fails.");

/* ---- Targets ---- */

enum tide_err tide__target_labels(const struct tide__target *t, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    struct tide_reader r =
        tide_reader(tide_slice_from(t->node.key, strlen(tide__target_url(t)) + 1));

    return tide_labels_unpack(&r, arena, out);
}

void tide__target_free_locked(struct tide_scraper *s, struct tide__target *t)
{
    tide__target_reset_locked(s, t);
    tide_map_remove(&s->targets, &t->node);
    tide__job_unref(t->job);
    tide_buf_deinit(&t->discovered);
    tide_mem_free(t);
}

struct sync {
    struct tide_scraper *s;
    struct tide__pool next; /* What the pool becomes. */
    struct tide_buf key;
    size_t discovered_bytes;
};

static enum tide_err keep_target_locked(struct sync *sync, const struct tide__target_spec *spec,
                                        uint64_t hash)
{
    struct tide_scraper *s = sync->s;
    struct tide__target *t = tide_map_get(&s->targets, tide_buf_view(&sync->key));

    if (t != NULL && t->sync == sync->next.sync)
        return TIDE_OK; /* Several ports of a pod are often relabeled to one address. */
    if (t == NULL) {
        if (tide_mem_grow((void **)&s->schedule, &s->schedule_capacity, s->targets.count + 1,
                          sizeof(void *)) == TIDE_OK)
            t = tide_map_add(&s->targets, tide_buf_view(&sync->key), sizeof(*t));
        if (t == NULL)
            return TIDE_ERR_NO_MEMORY;
        t->settings = spec->settings;
        t->hash = hash;
        t->slot_ms = tide__slot_at(t, tide_clock_wall_ms());
        t->was_foreign = s->options.view != NULL;
        tide__target_schedule_locked(s, t);
    }
    tide__job_unref(t->job);
    t->job = tide__job_ref(sync->next.job);
    t->sync = sync->next.sync;
    t->ended_ms = 0;
    sync->next.target_count++;
    tide_buf_deinit(&t->discovered);
    tide_labels_pack(sync->discovered_bytes < DISCOVERED_BYTES_MAX ? spec->discovered
                                                                   : (struct tide_labels){0},
                     &t->discovered);
    sync->discovered_bytes += t->discovered.len;
    return tide_buf_ok(&t->discovered);
}

static enum tide_err visit(void *context, struct tide_labels found, struct tide_arena *arena)
{
    struct sync *sync = context;
    struct tide__pool *pool = &sync->next;
    struct tide__target_spec spec;
    const struct tide__scrape_settings *settings = &spec.settings;
    struct tide_diag why = {""};
    enum tide_err err = tide__target_relabel(pool->job, found, arena, &spec, &why);
    uint64_t hash;

    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK) {
        if ((pool->dropped_count++ < pool->job->dropped_targets_max || err != TIDE_END) &&
            pool->dropped.len < DROPPED_BYTES_MAX) {
            tide_labels_pack(spec.discovered, &pool->dropped);
            tide_buf_bytes(&pool->dropped, tide_slice_str(why.text));
        }
        return tide_buf_ok(&pool->dropped);
    }
    tide_buf_reset(&sync->key);
    tide_buf_slice(&sync->key, spec.url);
    tide_buf_byte(&sync->key, '\0');
    tide_labels_pack(spec.labels, &sync->key);
    hash = tide_hash64(tide_buf_view(&sync->key), 0);
    tide_buf_printf(&sync->key, "%lld %lld %d%d%d", (long long)settings->interval_ms,
                    (long long)settings->timeout_ms, settings->native_histograms,
                    settings->always_classic, settings->convert_classic);
    tide_buf_slice(&sync->key, pool->job->name);
    pthread_mutex_lock(&sync->s->lock);
    err = sync->key.failed ? TIDE_ERR_NO_MEMORY : keep_target_locked(sync, &spec, hash);
    pthread_mutex_unlock(&sync->s->lock);
    return err;
}

/* ---- Pools ---- */

static void update_claim(struct tide__claim *claim, bool is_healthy)
{
    const int64_t from_ms = tide_clock_wall_ms() + TIDE__NOTICE_MS;

    if (is_healthy == (claim->healthy_until_ms == INT64_MAX))
        return;
    if (is_healthy && claim->healthy_until_ms < from_ms - TIDE__NOTICE_MS)
        claim->healthy_from_ms = from_ms;
    claim->healthy_until_ms = is_healthy ? INT64_MAX : from_ms;
}

static enum tide_err sync_pool(struct tide_scraper *s, struct tide__pool *pool)
{
    const struct tide_sd_configs *configs = &pool->job->discovery;
    struct sync sync = {.s = s,
                        .next = {.node = pool->node,
                                 .job = pool->job,
                                 .claim = pool->claim,
                                 .status = tide_discovery_status(s->discovery, configs),
                                 .sync = ++s->sync_count}};
    const struct tide_discovery_status *status = &sync.next.status;
    enum tide_err err;

    if (pool->sync != 0 && status->version == pool->status.version)
        return TIDE_OK;
    err = tide_discovery_targets(s->discovery, configs, visit, &sync);
    tide_buf_deinit(&sync.key);
    if (err != TIDE_OK) {
        tide_buf_deinit(&sync.next.dropped);
        return err;
    }
    update_claim(&sync.next.claim, !status->is_pending && status->error.text[0] == '\0');
    pthread_mutex_lock(&s->lock);
    tide_buf_deinit(&pool->dropped);
    *pool = sync.next;
    pthread_mutex_unlock(&s->lock);
    return TIDE_OK;
}

int64_t tide__sync_targets(void *scraper)
{
    struct tide_scraper *s = scraper;
    const int64_t start_ms = tide_clock_mono_ms();
    int64_t targets = 0, failing = 0, pause_ms;
    bool ok = true;

    if (tide_worker_stopping(s->syncer))
        return TIDE_WORKER_IDLE;
    pthread_mutex_lock(&s->sync_lock);
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools) {
        ok &= sync_pool(s, pool) == TIDE_OK;
        targets += (int64_t)pool->target_count;
        failing += pool->status.error.text[0] != '\0';
    }
    pthread_mutex_lock(&s->lock);
    TIDE_MAP_EACH (struct tide__target, t, &s->targets) {
        const struct tide__pool *pool = tide_map_get(&s->pools, t->job->name);

        /* After a reload, a provider that is new may still find the target. */
        if (pool == NULL ||
            (t->sync < pool->sync && (t->job == pool->job || !pool->status.is_pending)))
            t->sync = 0;
    }
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->sync_lock);
    tide_metric_set(&target_count, targets);
    tide_metric_set(&failing_jobs, failing);
    pause_ms = PAUSE_MS_MIN + PAUSE_FACTOR * (tide_clock_mono_ms() - start_ms);
    tide_worker_sleep(s->syncer, pause_ms < PAUSE_MS_MAX ? pause_ms : PAUSE_MS_MAX);
    return ok ? TIDE_WORKER_IDLE : PAUSE_MS_MAX;
}

static enum tide_err add_pool_locked(struct tide_scraper *s, const struct tide__job *job)
{
    struct tide__pool *pool = tide_map_get(&s->pools, job->name);

    if (pool == NULL)
        pool = tide_map_add(&s->pools, job->name, sizeof(*pool));
    if (pool == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (pool->is_configured) /* An earlier configuration has a job with this name. */
        return TIDE_OK;
    pool->is_configured = true;
    if (pool->job == job)
        return TIDE_OK;
    tide__job_unref(pool->job);
    pool->job = tide__job_ref(job);
    pool->sync = 0;
    if (pool->claim.fingerprint != job->fingerprint)
        pool->claim = (struct tide__claim){.fingerprint = job->fingerprint};
    return TIDE_OK;
}

enum tide_err tide__pools_set(struct tide_scraper *s, struct tide_scrape_config *const *configs,
                              size_t count)
{
    bool ok = true;

    pthread_mutex_lock(&s->sync_lock);
    pthread_mutex_lock(&s->lock);
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools)
        pool->is_configured = false;
    for (size_t i = 0; i < count; i++)
        TIDE_MAP_EACH (const struct tide__job, job, &configs[i]->jobs)
            ok &= add_pool_locked(s, job) == TIDE_OK;
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools)
        if (!pool->is_configured) {
            tide_map_remove(&s->pools, &pool->node);
            tide__job_unref(pool->job);
            tide_buf_deinit(&pool->dropped);
            tide_mem_free(pool);
        }
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->sync_lock);
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}
