#include "scraper_private.h"

#include "tide/base/cond.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

/* How long a stop waits for scrapes that are running, and then for their writes. */
#define DRAIN_MS 5000
#define DRAIN_POLL_MS 20

TIDE_COUNTER(discovery_failures, "tide_scraper_discovery_failures_total", "",
             "Failed attempts to discover targets.");

/* Returns a number that the next process with the same files has, too. */
static uint64_t queue_id_of(const char *dir)
{
    char host[256] = "";

    (void)gethostname(host, sizeof(host) - 1);
    return tide_hash64(tide_slice_str(dir != NULL ? dir : ""),
                       tide_hash64(tide_slice_str(host), 0));
}

/* ---- The file that tells the next process whether this one was stopped ---- */

static const char *running_path(const char *dir, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/running", dir);
    return path;
}

/* A disk that fails costs only the warning, because scrapes must go on without it. */
static void running_file_create(const char *dir)
{
    char path[PATH_MAX];

    if (dir != NULL && tide_file_mkdirs(dir, NULL) == TIDE_OK)
        (void)!tide_file_save(running_path(dir, path), TIDE_SLICE(""), NULL);
}

/* Returns whether the file was there. */
static bool running_file_remove(const char *dir)
{
    char path[PATH_MAX];

    return dir != NULL && unlink(running_path(dir, path)) == 0;
}

/* ---- Life ---- */

enum tide_err tide_scraper_new(const struct tide_scraper_options *options,
                               struct tide_scraper **out)
{
    struct tide_scraper *s = tide_mem_new(sizeof(*s));

    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->options = *options;
    s->leave_ms = INT64_MAX;
    s->has_joined = options->view == NULL;
    pthread_mutex_init(&s->lock, NULL);
    pthread_mutex_init(&s->sync_lock, NULL);
    tide_cond_init(&s->has_fetched);
    tide__refusals_init(&s->refusals);
    s->queue_id = queue_id_of(options->queue_dir);
    tide_metrics_register("tide_scraper_");
    if (running_file_remove(options->queue_dir))
        tide_log(TIDE_LOG_WARN, "scraper",
                 "the previous process did not stop cleanly, so its last scrapes may be lost",
                 "path=%s", options->queue_dir);
    if (tide__queue_new(&s->options, &s->refusals, &s->queue) != TIDE_OK) {
        s->is_stopped = true;
        tide_scraper_free(s);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = s;
    return TIDE_OK;
}

static void on_change(void *context)
{
    const struct tide_scraper *s = context;

    tide_worker_wake(s->syncer);
}

/* Returns whether no samples or stale markers wait. */
static bool is_flushed(struct tide_scraper *s)
{
    bool is_empty;

    pthread_mutex_lock(&s->lock);
    is_empty = s->takeover_count == 0 && tide__queue_head(s->queue).added_ms == INT64_MAX;
    pthread_mutex_unlock(&s->lock);
    return is_empty;
}

/* Starts what does not run yet. */
static enum tide_err start(struct tide_scraper *s)
{
    const struct tide_discovery_options discovery = {"scraper", &discovery_failures, on_change, s};
    enum tide_err err = tide__queue_start(s->queue);

    if (s->syncer == NULL)
        running_file_create(s->options.queue_dir);
    if (err == TIDE_OK && s->marker == NULL && s->options.view != NULL)
        err = tide_worker_new(tide__mark_takeovers, s, 1, &s->marker);
    if (err == TIDE_OK && s->http == NULL)
        err = tide_http_client_loop_new(tide__fetch_done, &s->http);
    if (err == TIDE_OK && s->discovery == NULL)
        err = tide_discovery_new(&discovery, &s->discovery);
    if (err == TIDE_OK && s->parsers == NULL)
        err = tide_worker_new(tide__parse_fetched, s, s->options.threads, &s->parsers);
    if (err == TIDE_OK && s->fetcher == NULL)
        err = tide_worker_new(tide__fetch_due, s, 1, &s->fetcher);
    if (err == TIDE_OK && s->heartbeat == NULL && s->options.view != NULL)
        err = tide_worker_new(tide__heartbeat, s, 1, &s->heartbeat);
    if (err == TIDE_OK && s->syncer == NULL)
        err = tide_worker_new(tide__sync_targets, s, 1, &s->syncer);
    return err;
}

enum tide_err tide_scraper_apply(struct tide_scraper *s, struct tide_scrape_config *const *configs,
                                 size_t count)
{
    size_t job_count = 0;
    enum tide_err err;

    for (size_t i = 0; i < count; i++)
        job_count += configs[i]->jobs.count;
    if (s->is_stopped)
        return TIDE_OK;
    if (s->syncer == NULL && job_count == 0) /* An earlier process may have left samples. */
        return is_flushed(s) ? TIDE_OK : tide__queue_start(s->queue);
    err = start(s);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count; i++)
        TIDE_MAP_EACH (const struct tide__job, job, &configs[i]->jobs)
            (void)!tide_discovery_require(s->discovery, &job->discovery); /* The job reports it. */
    err = tide__pools_set(s, configs, count);
    tide_worker_wake(s->syncer);
    tide_discovery_prune(s->discovery);
    return err;
}

void tide_scraper_stop(struct tide_scraper *s)
{
    int64_t notice_ms;

    if (s == NULL || s->is_stopped)
        return;
    pthread_mutex_lock(&s->lock);
    notice_ms = s->peers.count > 0 ? TIDE__NOTICE_MS : 0;
    s->leave_ms = tide_clock_wall_ms() + notice_ms;
    pthread_mutex_unlock(&s->lock);
    tide_clock_sleep_ms(notice_ms > 0 ? notice_ms + DRAIN_POLL_MS : 0);
    for (int ms = 0; ms < DRAIN_MS && atomic_load(&s->scrape_count) > 0; ms += DRAIN_POLL_MS)
        tide_clock_sleep_ms(DRAIN_POLL_MS);
    tide_worker_stop(s->syncer);
    tide_worker_stop(s->heartbeat);

    pthread_mutex_lock(&s->lock);
    s->is_stopped = true;
    pthread_cond_broadcast(&s->has_fetched);
    pthread_mutex_unlock(&s->lock);
    if (s->http != NULL)
        tide_http_client_loop_wake(s->http);
    tide_worker_stop(s->fetcher);
    tide_worker_stop(s->parsers);
    tide_http_client_loop_free(s->http);
    s->http = NULL;
    tide__parse_fetched(s); /* It frees the scrapes that were canceled. */
    for (int ms = 0; ms < DRAIN_MS && !is_flushed(s); ms += DRAIN_POLL_MS)
        tide_clock_sleep_ms(DRAIN_POLL_MS);
    tide_worker_stop(s->marker);
}

void tide_scraper_free(struct tide_scraper *s)
{
    if (s == NULL)
        return;
    tide_scraper_stop(s);
    tide_worker_free(s->marker);
    tide__markers_clear_locked(s); /* While only the targets that discovery has lost are removed. */
    (void)!tide__pools_set(s, NULL, 0); /* It closes the feeds. */
    tide_discovery_free(s->discovery);
    tide__queue_free(s->queue);
    (void)running_file_remove(s->options.queue_dir);
    tide_worker_free(s->syncer);
    tide_worker_free(s->heartbeat);
    tide_worker_free(s->fetcher);
    tide_worker_free(s->parsers);
    TIDE_MAP_EACH (struct tide__target, t, &s->targets)
        tide__target_free_locked(s, t);
    tide_map_clear(&s->pools, NULL);
    tide_map_clear(&s->feeds, NULL);
    tide_map_clear(&s->targets, NULL);
    tide_map_clear(&s->metadata_sets, NULL);
    tide_map_clear(&s->peers, tide_mem_free);
    tide_mem_free(s->schedule);
    tide__refusals_deinit(&s->refusals);
    pthread_cond_destroy(&s->has_fetched);
    pthread_mutex_destroy(&s->sync_lock);
    pthread_mutex_destroy(&s->lock);
    tide_mem_free(s);
}
