/* Finishes a scrape after its response has arrived, on one of several threads. */
#include "scraper_private.h"

#include "tide/base/arena.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

/* A thread gives back buffers that have grown beyond this size, or that it has not used so long. */
#define KEEP_BYTES_MAX ((size_t)4 << 20)
#define KEEP_MS 5000
/* Responses that are larger when decompressed are parsed one at a time. So their memory does not
 * multiply by the number of threads, and the other threads stay free for other targets. */
#define LARGE_BODY_BYTES ((size_t)16 << 20)
#define METADATA_INTERVAL_MS 600000

#define SCRAPES "tide_scraper_scrapes_total"
#define SCRAPES_HELP "Scrapes by outcome."
TIDE_COUNTER(scrapes_up, SCRAPES, "outcome=\"up\"", SCRAPES_HELP);
TIDE_COUNTER(scrapes_down, SCRAPES, "outcome=\"down\"", SCRAPES_HELP);
TIDE_COUNTER(scrapes_discarded, SCRAPES, "outcome=\"discarded\"", SCRAPES_HELP);

/* The memory of a thread. */
struct parser {
    struct tide__scrape *scrape;
    struct tide__appender appender;
    struct tide_buf decoded;
    bool has_large; /* Its scrape is from the list of large ones. */
};

/* ---- Samples ---- */

/* Decompresses the response. Returns false if it has to wait for its turn among the large ones. */
static bool decode(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    const size_t bytes_max = tide__body_bytes_max(scrape);
    const bool may_wait = !p->has_large && bytes_max > LARGE_BODY_BYTES;
    struct tide_diag why = {""};
    enum tide_err err;

    tide_buf_reset(&p->decoded);
    if (scrape->err != TIDE_OK)
        return true;
    if (scrape->encoding == TIDE_ENCODING_IDENTITY)
        return !may_wait || scrape->body.len <= LARGE_BODY_BYTES;
    err = tide_write_decompress(scrape->encoding, tide_buf_view(&scrape->body),
                                may_wait ? LARGE_BODY_BYTES : bytes_max, &p->decoded, &why);
    if (err == TIDE_ERR_TOO_LARGE && may_wait)
        return false;
    scrape->err = err == TIDE_ERR_TOO_LARGE ? tide__body_too_large(scrape, &scrape->diag) : err;
    tide_diag_set(&scrape->diag, "%s", why.text);
    return true;
}

/* Returns an error only if nothing can be said about the target. Its own are in the scrape. */
static enum tide_err append_response(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    const struct tide_slice body =
        tide_buf_view(scrape->encoding == TIDE_ENCODING_IDENTITY ? &scrape->body : &p->decoded);

    if (scrape->err == TIDE_OK && body.len > 0)
        scrape->err = tide__append_body(&p->appender, scrape->protocol, body, &scrape->diag);
    if (scrape->err == TIDE_ERR_CANCELED || scrape->err == TIDE_ERR_NO_MEMORY)
        return scrape->err;
    if (scrape->err == TIDE_OK && p->appender.kept > 0 &&
        !tide__scrape_is_admitted(scrape, p->appender.kept, p->appender.request.len)) {
        tide__append_discard(&p->appender);
        scrape->is_takeover = false; /* All its series would seem to have ended. */
    }
    return tide__append_report(&p->appender, scrape->err == TIDE_OK, scrape->duration_s,
                               scrape->err == TIDE_ERR_TOO_LARGE ? -1 : (double)body.len);
}

static void enqueue(const struct tide__scrape *scrape, struct tide_slice records,
                    struct tide_slice reports)
{
    /* Rules have stopped waiting for a slow scrape, and are not to begin again. */
    const struct tide__scraped scraped = {
        .target = scrape->target->hash,
        .ts_ms = tide_max_i64(scrape->ts_ms, tide_clock_wall_ms() - TIDE__SLOW_SCRAPE_MS),
        .records = records,
        .reports = reports};

    tide__queue_add(scrape->scraper->queue, &scraped);
}

/* Turns a scrape into records, and queues them. */
static enum tide_err append(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    struct tide__scrape_input in = {.job = scrape->job,
                                    .settings = scrape->target->settings,
                                    .state = &scrape->target->state,
                                    .ts_ms = scrape->ts_ms,
                                    .bytes_max = scrape->scraper->options.buffer_bytes_max};
    struct tide_arena *arena = tide_arena_new_small();
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide__target_labels(scrape->target, arena, &in.target);

    if (err == TIDE_OK)
        err = tide__append_begin(&p->appender, &in);
    if (err == TIDE_OK)
        err = scrape->is_end ? tide__markers_of_removed(scrape, &p->appender, arena)
                             : append_response(p);
    if (err == TIDE_OK)
        err = tide__append_commit(&p->appender);
    if (err == TIDE_OK)
        enqueue(scrape, tide_buf_view(&p->appender.request), tide_buf_view(&p->appender.reports));
    if (err == TIDE_OK && scrape->is_takeover && !scrape->is_end)
        tide__takeover_add(scrape, in.target);
    tide_arena_free(arena);
    return err;
}

/* ---- The status of a target ---- */

static void metadata_unref_locked(struct tide_scraper *s, struct tide__metadata_set *set)
{
    if (set == NULL || --set->refs > 0)
        return;
    tide_map_remove(&s->metadata_sets, &set->node);
    tide_buf_deinit(&set->records);
    tide_mem_free(set);
}

/* Returns whether the metadata is to be written now. */
static bool metadata_set_locked(struct tide_scraper *s, struct tide__target *t,
                                const struct tide_buf *records, uint64_t hash)
{
    struct tide__metadata_set *set = tide_map_get(&s->metadata_sets, TIDE_MAP_KEY(hash));

    if (set == NULL) {
        set = tide_map_add(&s->metadata_sets, TIDE_MAP_KEY(hash), sizeof(*set));
        if (set == NULL)
            return false;
        tide_buf_slice(&set->records, tide_buf_view(records));
    }
    set->refs++;
    metadata_unref_locked(s, t->metadata);
    t->metadata = set;
    if (tide_clock_mono_ms() < set->write_ms)
        return false;
    set->write_ms = tide_clock_mono_ms() + METADATA_INTERVAL_MS;
    return true;
}

void tide__target_reset_locked(struct tide_scraper *s, struct tide__target *t)
{
    tide__scrape_state_deinit(&t->state);
    tide__target_rate_set_locked(s, t, 0);
    metadata_unref_locked(s, t->metadata);
    tide_mem_free(t->last_error);
    t->metadata = NULL;
    t->last_error = NULL;
    t->last_ms = 0;
}

static void record_locked(const struct tide__scrape *scrape)
{
    struct tide__target *t = scrape->target;

    tide_mem_free(t->last_error);
    t->last_error = scrape->err == TIDE_OK
                        ? NULL
                        : tide_strdup(scrape->diag.text[0] != '\0' ? scrape->diag.text
                                                                   : tide_err_text(scrape->err));
    t->last_ms = scrape->ts_ms;
    t->last_duration_s = scrape->duration_s;
    t->was_foreign = false;
}

static void finish(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    struct tide_scraper *s = scrape->scraper;
    struct tide__target *t = scrape->target;
    const struct tide_buf *metadata = &p->appender.metadata;
    const bool ok = append(p) == TIDE_OK;
    const uint64_t metadata_hash = tide_hash_keyed(tide_buf_view(metadata));
    const struct tide__scraped metadata_records = {
        .target = t->hash, .ts_ms = tide_clock_wall_ms(), .records = tide_buf_view(metadata)};
    bool writes_metadata = false;

    if (!scrape->is_end)
        tide_metric_add(!ok                      ? &scrapes_discarded
                        : scrape->err == TIDE_OK ? &scrapes_up
                                                 : &scrapes_down,
                        1);
    if (scrape->err != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "scraper", "a scrape has failed", "url=%.*s error=%s",
                 (int)strcspn(tide__target_url(t), "?"), tide__target_url(t), scrape->diag.text);
    pthread_mutex_lock(&s->lock);
    if (!scrape->is_end)
        tide_list_remove(&s->running, &scrape->running_node);
    if (ok && metadata->len > 0 && !metadata->failed)
        writes_metadata = metadata_set_locked(s, t, metadata, metadata_hash);
    if (ok && !scrape->is_end)
        record_locked(scrape);
    if (ok && scrape->is_end && tide__target_is_removed(t))
        tide__target_free_locked(s, t);
    else
        tide__target_schedule_locked(s, t);
    pthread_mutex_unlock(&s->lock);
    if (writes_metadata)
        tide__queue_add(s->queue, &metadata_records);
    atomic_fetch_sub(&s->body_bytes, scrape->body.len);
    atomic_fetch_sub(&s->scrape_count, 1);
    tide__job_unref(scrape->job);
    tide_buf_deinit(&scrape->body);
    tide_mem_free(scrape);
}

/* Gives a parser its next scrape. Returns false if there is none. */
static bool take_locked(struct tide_scraper *s, struct parser *p)
{
    const bool is_other_busy = s->is_parsing_large && !p->has_large;
    struct tide_list *list;

    p->has_large = !is_other_busy && s->large.first != NULL;
    s->is_parsing_large = is_other_busy || p->has_large;
    list = p->has_large ? &s->large : &s->fetched;
    p->scrape = TIDE_CONTAINER_OF(list->first, struct tide__scrape, node);
    if (p->scrape == NULL)
        return false;
    tide_list_remove(list, &p->scrape->node);
    if (p->has_large && s->is_stopped)
        p->scrape->err = TIDE_ERR_CANCELED;
    return true;
}

int64_t tide__parse_fetched(void *scraper)
{
    struct tide_scraper *s = scraper;
    struct parser p = {0};
    const struct tide__appender *a = &p.appender;
    bool is_stopped, is_deferred = false;

    do {
        /* Waking the worker would wake all its threads for each scrape. */
        pthread_mutex_lock(&s->lock);
        if (is_deferred)
            tide_list_push_back(&s->large, &p.scrape->node);
        while (!take_locked(s, &p) && !s->is_stopped &&
               tide_cond_wait_ms(&s->has_fetched, &s->lock, KEEP_MS))
            continue;
        is_stopped = s->is_stopped;
        pthread_mutex_unlock(&s->lock);
        is_deferred = p.scrape != NULL && !decode(&p);
        if (p.scrape != NULL && !is_deferred)
            finish(&p);
        if (p.scrape == NULL || p.decoded.capacity + a->request.capacity + a->text.capacity +
                                        a->metadata.capacity + a->cache.records.capacity +
                                        a->cache.seen.capacity >
                                    KEEP_BYTES_MAX) {
            tide__appender_deinit(&p.appender);
            tide_buf_deinit(&p.decoded);
        }
    } while (p.scrape != NULL);
    return is_stopped ? TIDE_WORKER_IDLE : 1;
}
