/* Keeps the targets equal to what discovery and relabeling give, with work in proportion to what
 * changes. docs/design/discovery.md has the whole picture.
 *
 * Pools whose jobs have the same discovery share a feed, which reports each label set that appears
 * or vanishes, with an id. A pool relabels a new label set once. Unless a rule drops it, the pool
 * keeps the result as a finding under that id, so that it knows which target to remove when the id
 * vanishes. Several findings may have one target, because the ports of a pod are often relabeled to
 * one address. A target is removed with its last finding.
 *
 * Of a dropped label set, only the count is kept: an id without a finding was dropped. With
 * hundreds of jobs, nearly all are. The API computes them when it is asked (status.c).
 *
 * A pool starts over when its job changes, or after a lack of memory. Its findings are outdated
 * then, and it asks the feed for all label sets. The outdated findings keep their targets until
 * that is complete, so a target that the new job has, too, is not interrupted.
 *
 * A target whose owner has its share of the memory is refused: its finding has no target. The pool
 * starts over as soon as there is room for one of these. */
#include "scraper_private.h"
#include "target_labels_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/discovery/feed.h"

/* The pause after a sync is so many times as long as the sync, within these bounds. It lets changes
 * of the same object add up. */
#define PAUSE_FACTOR 20
#define PAUSE_MS_MIN 100
#define PAUSE_MS_MAX 5000
/* For the labels of a job's targets before relabeling. Only the API needs them, annotations can be
 * large, and each port of a pod has a copy. */
#define DISCOVERED_BYTES_MAX ((size_t)64 << 20)

TIDE_GAUGE(target_count, "tide_scraper_targets", "",
           "Targets of all jobs, including those that other scrapers own.");
TIDE_GAUGE(refused_targets, "tide_scraper_refused_targets", "",
           "Targets that are left out, because their namespace has its share of the memory.");
TIDE_GAUGE(failing_jobs, "tide_scraper_jobs_with_failing_discovery", "",
           "Jobs whose targets may be outdated, because their discovery fails.");

/* The pools whose jobs have the same discovery. There is at least one. */
struct tide__feed {
    struct tide_map_node node; /* By tide_sd_configs_hash(). */
    struct tide_discovery_feed *changes;
    struct tide_list pools;
};

/* A label set from discovery that a job does not drop. */
struct tide__finding {
    struct tide_map_node node; /* If it is outdated, node.order is in the pool's list of those. */
    uint64_t id;
    size_t count; /* The feed has so many equal label sets. */
    bool is_outdated;
    bool is_refused;
    struct tide__target *target; /* NULL: it is refused, or the result of relabeling is invalid. */
    /* Guarded by the scraper's lock. A target's findings are either all outdated, or none is. */
    struct tide_list_node in_target;
    size_t discovered_bytes;
    uint8_t discovered[]; /* Packed labels. */
};

#define POOL_OF(node) TIDE_CONTAINER_OF(node, struct tide__pool, in_feed)

/* ---- Targets ---- */

enum tide_err tide__target_labels(const struct tide__target *t, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    struct tide_reader r =
        tide_reader(tide_slice_from(t->node.key, strlen(tide__target_url(t)) + 1));

    return tide_labels_unpack(&r, arena, out);
}

static struct tide__finding *first_finding(const struct tide__target *t)
{
    return TIDE_CONTAINER_OF(t->findings.first, struct tide__finding, in_target);
}

struct tide_slice tide__target_discovered(const struct tide__target *t)
{
    const struct tide__finding *finding = first_finding(t);

    TIDE_ASSERT(finding != NULL);
    return (struct tide_slice){finding->discovered, finding->discovered_bytes};
}

static size_t target_bytes(size_t key_bytes)
{
    return sizeof(struct tide__target) + key_bytes;
}

void tide__target_free_locked(struct tide_scraper *s, struct tide__target *t)
{
    TIDE_ASSERT(tide__target_is_removed(t));
    tide__target_reset_locked(s, t);
    tide__owner_release_locked(s, t->owner, target_bytes(t->node.key.len));
    tide__owner_unref_locked(s, t->owner);
    tide_map_remove(&s->targets, &t->node);
    tide__job_unref(t->job);
    tide_mem_free(t);
}

/* Writes the key of a target, and returns its hash. */
static uint64_t write_key(const struct tide__job *job, const struct tide__target_spec *spec,
                          struct tide_buf *key)
{
    const struct tide__scrape_settings *settings = &spec->settings;
    uint64_t hash;

    tide_buf_slice(key, spec->url);
    tide_buf_byte(key, '\0');
    tide_labels_pack(spec->labels, key);
    hash = tide_hash64(tide_buf_view(key), 0);
    if (spec->unix_socket.len > 0)
        hash = tide_hash64(spec->unix_socket, hash);
    tide_buf_printf(key, "%lld %lld %d%d%d", (long long)settings->interval_ms,
                    (long long)settings->timeout_ms, settings->native_histograms,
                    settings->always_classic, settings->convert_classic);
    tide_buf_slice(key, job->name);
    if (spec->unix_socket.len > 0)
        tide_buf_byte(key, '\0');
    tide_buf_slice(key, spec->unix_socket);
    return hash;
}

/* Adds a target, which needs a finding before the lock is released. Returns NULL if there is no
 * memory. */
static struct tide__target *target_add_locked(struct tide_scraper *s, const struct tide__job *job,
                                              const struct tide__target_spec *spec,
                                              struct tide_slice key, uint64_t hash)
{
    struct tide__owner *owner;
    struct tide__target *t;

    if (tide_mem_grow((void **)&s->schedule, &s->schedule_capacity, s->targets.count + 1,
                      sizeof(void *)) != TIDE_OK)
        return NULL;
    owner = tide__owner_ref_locked(s, job);
    if (owner == NULL)
        return NULL;
    t = tide_map_add(&s->targets, key, sizeof(*t));
    if (t == NULL) {
        tide__owner_unref_locked(s, owner);
        return NULL;
    }
    tide__owner_charge_locked(s, owner, target_bytes(key.len));
    t->owner = owner;
    t->settings = spec->settings;
    t->unix_socket = tide_slice_from(t->node.key, key.len - spec->unix_socket.len);
    t->hash = hash;
    t->slot_ms = tide__slot_at(t, tide_clock_wall_ms());
    t->was_foreign = s->options.view != NULL;
    tide__target_schedule_locked(s, t);
    return t;
}

static void target_set_job_locked(struct tide__target *t, const struct tide__job *job)
{
    const struct tide__job *previous = t->job;

    t->job = tide__job_ref(job);
    tide__job_unref(previous);
}

/* ---- Findings ---- */

/* Adds a finding without a target. Returns NULL if there is no memory. */
static struct tide__finding *finding_add(struct tide__pool *pool, uint64_t id,
                                         struct tide_labels discovered)
{
    struct tide__finding *finding = NULL;
    struct tide_buf packed = {0};

    tide_labels_pack(discovered, &packed);
    if (!packed.failed)
        finding = tide_mem_new(sizeof(*finding) + packed.len);
    if (finding != NULL) {
        finding->id = id;
        finding->discovered_bytes = packed.len;
        tide_copy(finding->discovered, packed.ptr, packed.len);
        if (tide_map_insert(&pool->findings, &finding->node, TIDE_MAP_KEY(finding->id)) ==
            TIDE_OK) {
            pool->discovered_bytes += packed.len;
        } else {
            tide_mem_free(finding);
            finding = NULL;
        }
    }
    tide_buf_deinit(&packed);
    return finding;
}

static size_t finding_bytes(const struct tide__finding *finding)
{
    return sizeof(*finding) + finding->discovered_bytes;
}

static void finding_free_locked(struct tide_scraper *s, struct tide__pool *pool,
                                struct tide__finding *finding)
{
    struct tide__target *t = finding->target;

    if (t != NULL) {
        tide_list_remove(&t->findings, &finding->in_target);
        tide__owner_release_locked(s, t->owner, finding_bytes(finding));
    }
    if (finding->is_outdated) {
        tide_list_remove(&pool->outdated, &finding->node.order);
    } else {
        tide_map_remove(&pool->findings, &finding->node);
        pool->discovered_bytes -= finding->discovered_bytes;
        if (t != NULL && tide__target_is_removed(t))
            pool->next_counts.active--;
    }
    tide_mem_free(finding);
}

static void finding_attach_locked(struct tide_scraper *s, struct tide__pool *pool,
                                  struct tide__finding *finding, struct tide__target *t)
{
    while (!tide__target_is_removed(t) && first_finding(t)->is_outdated)
        finding_free_locked(s, pool, first_finding(t));
    if (tide__target_is_removed(t))
        pool->next_counts.active++;
    finding->target = t;
    tide__owner_charge_locked(s, t->owner, finding_bytes(finding));
    tide_list_push_back(&t->findings, &finding->in_target);
    target_set_job_locked(t, pool->job);
    t->ended_ms = 0;
    if (t->last_ms == 0 && t->due_ms > pool->first_scrapes_ms)
        pool->first_scrapes_ms = t->due_ms;
}

/* Adds the finding of a target that would take `bytes`, for which its owner has no room. */
static enum tide_err refuse(struct tide__pool *pool, uint64_t id, size_t bytes,
                            struct tide__finding **out)
{
    *out = finding_add(pool, id, (struct tide_labels){0});
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    (*out)->is_refused = true;
    if (pool->refused_bytes_min == 0 || bytes < pool->refused_bytes_min)
        pool->refused_bytes_min = bytes;
    return TIDE_OK;
}

/* Returns whether the labels from before relabeling are kept for the API. */
static bool keeps_discovered_locked(const struct tide_scraper *s, const struct tide__pool *pool,
                                    struct tide_labels discovered)
{
    size_t bytes = 0;

    for (size_t i = 0; i < discovered.count; i++)
        bytes += discovered.pairs[i].name.len + discovered.pairs[i].value.len;
    return pool->discovered_bytes < DISCOVERED_BYTES_MAX &&
           tide__owner_has_spare_room_locked(s, pool->job, bytes);
}

/* Adds the finding of a valid label set, and gives it the target with a key, which may be new. */
static enum tide_err find_target_locked(struct tide_scraper *s, struct tide__pool *pool,
                                        uint64_t id, const struct tide__target_spec *spec,
                                        struct tide_slice key, uint64_t hash,
                                        struct tide__finding **out)
{
    struct tide__target *t = tide_map_get(&s->targets, key);
    struct tide_labels discovered = spec->discovered;

    if (t == NULL && !tide__owner_has_room_locked(s, pool->job, target_bytes(key.len)))
        return refuse(pool, id, target_bytes(key.len), out);
    if (!keeps_discovered_locked(s, pool, discovered))
        discovered.count = 0;
    *out = finding_add(pool, id, discovered);
    if (*out != NULL && t == NULL)
        t = target_add_locked(s, pool->job, spec, key, hash);
    if (*out == NULL || t == NULL)
        return TIDE_ERR_NO_MEMORY;
    finding_attach_locked(s, pool, *out, t);
    return TIDE_OK;
}

/* Relabels a label set that the pool has no finding for. *out stays NULL if it is dropped. */
static enum tide_err relabel(struct tide_scraper *s, struct tide__pool *pool,
                             const struct tide_target_event *event, struct tide_arena *arena,
                             struct tide__finding **out)
{
    struct tide__target_spec spec;
    struct tide_labels unused;
    struct tide_buf key = {0};
    uint64_t hash;
    enum tide_err err;

    if (pool->prefilter != NULL &&
        tide_relabel_apply(pool->prefilter, event->labels, arena, &unused) == TIDE_END)
        return TIDE_OK;
    err = tide__target_relabel(pool->job, event->labels, arena, &spec, NULL);
    if (err == TIDE_END || err == TIDE_ERR_NO_MEMORY)
        return err == TIDE_END ? TIDE_OK : err;
    if (err != TIDE_OK) {
        *out = finding_add(pool, event->id, (struct tide_labels){0});
        return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    hash = write_key(pool->job, &spec, &key);
    err = tide_buf_ok(&key);
    if (err == TIDE_OK) {
        pthread_mutex_lock(&s->lock);
        err = find_target_locked(s, pool, event->id, &spec, tide_buf_view(&key), hash, out);
        pthread_mutex_unlock(&s->lock);
    }
    tide_buf_deinit(&key);
    return err;
}

static enum tide_err add_label_set(struct tide_scraper *s, struct tide__pool *pool,
                                   const struct tide_target_event *event, struct tide_arena *arena)
{
    struct tide__finding *finding = tide_map_get(&pool->findings, TIDE_MAP_KEY(event->id));
    const enum tide_err err = finding != NULL ? TIDE_OK : relabel(s, pool, event, arena, &finding);

    if (err != TIDE_OK)
        return err;
    if (finding != NULL && finding->is_refused) {
        pool->next_counts.refused++;
    } else if (finding == NULL || finding->target == NULL) {
        pool->next_counts.dropped++;
        pool->next_counts.invalid += finding != NULL;
    }
    if (finding != NULL)
        finding->count++;
    return TIDE_OK;
}

static void remove_label_set(struct tide_scraper *s, struct tide__pool *pool, uint64_t id)
{
    struct tide__finding *finding = tide_map_get(&pool->findings, TIDE_MAP_KEY(id));

    if (finding != NULL && finding->is_refused) {
        pool->next_counts.refused--;
    } else if (finding == NULL || finding->target == NULL) {
        TIDE_ASSERT(pool->next_counts.dropped > 0); /* The pool has seen it appear. */
        pool->next_counts.dropped--;
        pool->next_counts.invalid -= finding != NULL;
    }
    if (finding == NULL || --finding->count > 0)
        return;
    pthread_mutex_lock(&s->lock);
    finding_free_locked(s, pool, finding);
    pthread_mutex_unlock(&s->lock);
}

static void start_over(struct tide__pool *pool)
{
    TIDE_MAP_EACH (struct tide__finding, finding, &pool->findings) {
        tide_map_remove(&pool->findings, &finding->node);
        finding->is_outdated = true;
        tide_list_push_back(&pool->outdated, &finding->node.order);
    }
    pool->is_following = false;
    pool->next_counts = (struct tide__target_counts){0};
    pool->discovered_bytes = pool->refused_bytes_min = 0;
}

static void free_outdated_locked(struct tide_scraper *s, struct tide__pool *pool)
{
    while (pool->outdated.first != NULL)
        finding_free_locked(
            s, pool, TIDE_CONTAINER_OF(pool->outdated.first, struct tide__finding, node.order));
}

/* ---- Syncs ---- */

static void update_claim(struct tide__claim *claim, bool is_healthy)
{
    const int64_t from_ms = tide_clock_wall_ms() + TIDE__NOTICE_MS;

    if (is_healthy == (claim->healthy_until_ms == INT64_MAX))
        return;
    if (is_healthy && claim->healthy_until_ms < from_ms - TIDE__NOTICE_MS)
        claim->healthy_from_ms = from_ms;
    claim->healthy_until_ms = is_healthy ? INT64_MAX : from_ms;
}

struct sync {
    struct tide_scraper *s;
    const struct tide__feed *feed;
};

static enum tide_err on_event(void *context, const struct tide_target_event *event,
                              struct tide_arena *arena)
{
    const struct sync *sync = context;
    const void *mark = tide_arena_mark(arena);
    enum tide_err err = TIDE_OK;

    for (struct tide_list_node *node = sync->feed->pools.first; node != NULL && err == TIDE_OK;
         node = node->next) {
        struct tide__pool *pool = POOL_OF(node);

        if (event->kind == TIDE_TARGET_REMOVED) {
            if (pool->is_following)
                remove_label_set(sync->s, pool, event->id);
        } else if (event->kind == TIDE_TARGET_ADDED || !pool->is_following) {
            err = add_label_set(sync->s, pool, event, arena);
            tide_arena_rewind(arena, mark);
        }
    }
    return err;
}

/* Lets other threads see the result of a sync. */
static void publish(struct tide_scraper *s, struct tide__pool *pool,
                    const struct tide_discovery_status *status)
{
    if (pool->counts.refused == 0 && pool->next_counts.refused > 0)
        tide_log(TIDE_LOG_WARN, "scraper",
                 "a namespace has its share of the memory for targets; further ones are left out "
                 "until there is room",
                 "job=%.*s targets=%zu", TIDE_SLICE_ARGS(pool->job->name),
                 pool->next_counts.refused);
    pthread_mutex_lock(&s->lock);
    /* After a reload, a provider that is new may still find the outdated targets. */
    if (!status->is_pending)
        free_outdated_locked(s, pool);
    update_claim(&pool->claim, !status->is_pending && status->error.text[0] == '\0');
    pool->status = *status;
    pool->counts = pool->next_counts;
    pthread_mutex_unlock(&s->lock);
}

static enum tide_err sync_feed(struct tide_scraper *s, const struct tide__feed *feed)
{
    const struct tide_sd_configs *configs = &POOL_OF(feed->pools.first)->job->discovery;
    /* The status comes first. If it is no longer pending, the read has all targets. */
    const struct tide_discovery_status status = tide_discovery_status(s->discovery, configs);
    bool with_unchanged = false;
    enum tide_err err;

    for (struct tide_list_node *node = feed->pools.first; node != NULL; node = node->next)
        with_unchanged |= !POOL_OF(node)->is_following;
    err = tide_discovery_feed_read(feed->changes, configs, with_unchanged, on_event,
                                   &(struct sync){s, feed});
    for (struct tide_list_node *node = feed->pools.first; node != NULL; node = node->next) {
        struct tide__pool *pool = POOL_OF(node);

        if (err == TIDE_OK) {
            pool->is_following = true;
            publish(s, pool, &status);
        } else {
            start_over(pool);
        }
    }
    return err;
}

/* Gives a pool the feed for its job. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err join_feed(struct tide_scraper *s, struct tide__pool *pool)
{
    const uint64_t hash = tide_sd_configs_hash(&pool->job->discovery);
    struct tide__feed *feed = tide_map_get(&s->feeds, TIDE_MAP_KEY(hash));

    TIDE_ASSERT(!pool->is_following);
    if (pool->prefilter == NULL && tide__prefilter_new(pool->job, &pool->prefilter) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    if (feed == NULL) {
        struct tide_discovery_feed *changes = NULL;

        if (tide_discovery_feed_open(s->discovery, &pool->job->discovery, &changes) == TIDE_OK)
            feed = tide_map_add(&s->feeds, TIDE_MAP_KEY(hash), sizeof(*feed));
        if (feed == NULL) {
            tide_discovery_feed_close(changes);
            return TIDE_ERR_NO_MEMORY;
        }
        feed->changes = changes;
    }
    tide_list_push_back(&feed->pools, &pool->in_feed);
    pool->feed = feed;
    return TIDE_OK;
}

static void leave_feed(struct tide_scraper *s, struct tide__pool *pool)
{
    struct tide__feed *feed = pool->feed;

    start_over(pool);
    tide_relabel_free(pool->prefilter);
    pool->prefilter = NULL;
    if (feed == NULL)
        return;
    pool->feed = NULL;
    tide_list_remove(&feed->pools, &pool->in_feed);
    if (feed->pools.first != NULL)
        return;
    tide_map_remove(&s->feeds, &feed->node);
    tide_discovery_feed_close(feed->changes);
    tide_mem_free(feed);
}

/* Returns whether a pool has refused a target for which there is room now. */
static bool has_got_room(struct tide_scraper *s, const struct tide__pool *pool)
{
    bool has_room;

    if (pool->next_counts.refused == 0)
        return false;
    pthread_mutex_lock(&s->lock);
    has_room = tide__owner_has_room_locked(s, pool->job, pool->refused_bytes_min);
    pthread_mutex_unlock(&s->lock);
    return has_room;
}

int64_t tide__sync_targets(void *scraper)
{
    struct tide_scraper *s = scraper;
    const int64_t start_ms = tide_clock_mono_ms();
    int64_t targets = 0, refused = 0, failing = 0, pause_ms;
    bool ok = true;

    if (tide_worker_stopping(s->syncer))
        return TIDE_WORKER_IDLE;
    pthread_mutex_lock(&s->sync_lock);
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools) {
        if (pool->feed == NULL)
            ok &= join_feed(s, pool) == TIDE_OK;
        else if (has_got_room(s, pool))
            start_over(pool);
    }
    TIDE_MAP_EACH (const struct tide__feed, feed, &s->feeds)
        ok &= sync_feed(s, feed) == TIDE_OK;
    TIDE_MAP_EACH (const struct tide__pool, pool, &s->pools) {
        targets += (int64_t)pool->counts.active;
        refused += (int64_t)pool->counts.refused;
        failing += pool->status.error.text[0] != '\0';
    }
    pthread_mutex_unlock(&s->sync_lock);
    tide_metric_set(&target_count, targets);
    tide_metric_set(&refused_targets, refused);
    tide_metric_set(&failing_jobs, failing);
    pause_ms = PAUSE_MS_MIN + PAUSE_FACTOR * (tide_clock_mono_ms() - start_ms);
    tide_worker_sleep(s->syncer, pause_ms < PAUSE_MS_MAX ? pause_ms : PAUSE_MS_MAX);
    /* Other threads free the targets that have ended, and do not wake this one. */
    return ok && refused == 0 ? TIDE_WORKER_IDLE : PAUSE_MS_MAX;
}

/* ---- Pools ---- */

/* Returns whether two versions of a job have the same targets. Equal YAML is not enough, because
 * relative paths in it start at the folder of its file. */
static bool has_same_targets(const struct tide__job *a, const struct tide__job *b)
{
    return a->fingerprint == b->fingerprint &&
           tide_sd_configs_hash(&a->discovery) == tide_sd_configs_hash(&b->discovery);
}

static enum tide_err set_pool(struct tide_scraper *s, const struct tide__job *job)
{
    struct tide__pool *pool = tide_map_get(&s->pools, job->name);

    if (pool != NULL && pool->is_configured) /* An earlier configuration has a job of this name. */
        return TIDE_OK;
    if (pool != NULL && pool->job != job && !has_same_targets(pool->job, job))
        leave_feed(s, pool);
    pthread_mutex_lock(&s->lock);
    if (pool == NULL)
        pool = tide_map_add(&s->pools, job->name, sizeof(*pool));
    if (pool != NULL && pool->job != job) {
        tide__job_unref(pool->job);
        pool->job = tide__job_ref(job);
        TIDE_MAP_EACH (const struct tide__finding, finding, &pool->findings)
            if (finding->target != NULL)
                target_set_job_locked(finding->target, job);
        if (pool->claim.fingerprint != job->fingerprint)
            pool->claim = (struct tide__claim){.fingerprint = job->fingerprint};
    }
    if (pool != NULL)
        pool->is_configured = true;
    pthread_mutex_unlock(&s->lock);
    return pool != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static void remove_pool(struct tide_scraper *s, struct tide__pool *pool)
{
    leave_feed(s, pool);
    pthread_mutex_lock(&s->lock);
    free_outdated_locked(s, pool);
    tide_map_remove(&s->pools, &pool->node);
    pthread_mutex_unlock(&s->lock);
    tide_map_clear(&pool->findings, NULL);
    tide__job_unref(pool->job);
    tide_mem_free(pool);
}

enum tide_err tide__pools_set(struct tide_scraper *s, struct tide_scrape_config *const *configs,
                              size_t count)
{
    bool ok = true;

    pthread_mutex_lock(&s->sync_lock);
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools)
        pool->is_configured = false;
    for (size_t i = 0; i < count; i++)
        TIDE_MAP_EACH (const struct tide__job, job, &configs[i]->jobs)
            ok &= set_pool(s, job) == TIDE_OK;
    TIDE_MAP_EACH (struct tide__pool, pool, &s->pools)
        if (!pool->is_configured)
            remove_pool(s, pool);
    pthread_mutex_unlock(&s->sync_lock);
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}
