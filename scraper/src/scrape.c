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
/* A response is large if it exceeds one of these: its size when decompressed, and the memory and
 * processor time that it has taken. Large ones are parsed one at a time. So their memory does not
 * multiply by the number of threads, and the other threads stay free for other targets. */
#define LARGE_BODY_BYTES ((size_t)16 << 20)
#define LARGE_MEMORY_BYTES ((size_t)96 << 20)
#define LARGE_CPU_MS 2000
/* A large response may take this processor time, or its interval if that is longer. A few MiB of
 * gzip could otherwise keep a thread busy for hours. */
#define CPU_MS_MAX 30000
/* A scrape keeps so many bytes of labels uncompressed, which are about 150,000 series, but at most
 * this part of its memory. */
#define PLAIN_BYTES_MAX ((size_t)32 << 20)
#define PLAIN_PART 4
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
    struct tide__response_reader reader;
    int64_t cpu_start_ms; /* The thread's processor time at the scrape's first check, or -1. */
    bool has_large;       /* Its scrape is from the list of large ones. */
    bool is_deferred;     /* Its scrape has turned out to be large, and waits for its turn. */
};

/* ---- Samples ---- */

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static int64_t thread_cpu_ms(void)
{
    struct timespec now = {0};

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The `check` of a struct tide__body. TIDE_ERR_LIMIT means that the response is a large one. */
static enum tide_err check_work(void *context, struct tide_diag *diag)
{
    struct parser *p = context;
    struct tide_scraper *s = p->scrape->scraper;
    const int64_t cpu_ms_max = tide_max_i64(CPU_MS_MAX, p->appender.in.settings.interval_ms);
    const int64_t now_ms = thread_cpu_ms();
    bool is_stopped;

    if (p->cpu_start_ms < 0)
        p->cpu_start_ms = now_ms;
    if (!p->has_large)
        return p->reader.read_bytes > LARGE_BODY_BYTES || now_ms - p->cpu_start_ms > LARGE_CPU_MS
                   ? TIDE_ERR_LIMIT
                   : TIDE_OK;
    if (now_ms - p->cpu_start_ms > cpu_ms_max)
        return tide_diag_err(diag, TIDE_ERR_TIMEOUT,
                             "parsing the response takes more than %lld s of processor time",
                             (long long)(cpu_ms_max / 1000));
    pthread_mutex_lock(&s->lock);
    is_stopped = s->is_stopped;
    pthread_mutex_unlock(&s->lock);
    return is_stopped ? TIDE_ERR_CANCELED : TIDE_OK;
}

/* Returns whether a scrape is known to be large before any work is spent on it. Even without a
 * response, the series of a large target take much memory. */
static bool is_large(const struct tide__scrape *scrape)
{
    const struct tide__target *t = scrape->target;

    if (t->state.series.cold.count > 0)
        return true;
    return scrape->err == TIDE_OK &&
           (t->was_large || scrape->response.received_bytes > LARGE_BODY_BYTES);
}

/* Appends the samples of the response, and sets the scrape's error or p->is_deferred. Returns the
 * size of the body, as far as it is known. */
static uint64_t parse(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    struct tide__body *body = &p->reader.body;
    struct tide_diag why = {""};
    enum tide_err err = tide__scrape_response_open(&scrape->response, scrape->job->body_bytes_max,
                                                   &p->reader, &why);

    p->cpu_start_ms = -1;
    body->check = check_work;
    body->context = p;
    if (err == TIDE_OK && body->rest.len > 0)
        err = tide__append_body(&p->appender, scrape->protocol, body, &why);
    tide__scrape_response_close(&p->reader);
    p->is_deferred = err == TIDE_ERR_LIMIT && !p->has_large;
    if (p->is_deferred)
        return 0;
    scrape->err = err;
    scrape->diag = why;
    if (p->appender.too_old > 0)
        tide__refusals_add(&scrape->scraper->refusals, scrape->target->hash, p->appender.too_old,
                           false, "their timestamps are older than scraper.max_sample_age",
                           tide_clock_mono_ms());
    scrape->target->was_large = p->reader.read_bytes > LARGE_BODY_BYTES;
    tide__scrape_drop_response(scrape);
    return p->reader.read_bytes;
}

/* Returns an error only if nothing can be said about the target. Its own are in the scrape. */
static enum tide_err append_response(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    uint64_t body_bytes = 0;

    if (scrape->err == TIDE_OK)
        body_bytes = parse(p);
    /* The size of a plain body is known even if it cannot be parsed. */
    if (scrape->err == TIDE_ERR_INVALID && scrape->response.encoding == TIDE_ENCODING_IDENTITY)
        body_bytes = scrape->response.received_bytes;
    if (p->is_deferred)
        return TIDE_ERR_BUSY;
    if (scrape->err == TIDE_ERR_CANCELED || scrape->err == TIDE_ERR_NO_MEMORY)
        return scrape->err;
    if (scrape->err == TIDE_OK && p->appender.kept > 0 &&
        !tide__scrape_is_admitted(scrape, p->appender.kept,
                                  p->appender.earlier.unpacked_bytes + p->appender.request.len)) {
        tide__append_discard(&p->appender);
        scrape->is_takeover = false; /* All its series would seem to have ended. */
    }
    return tide__append_report(&p->appender, scrape->err == TIDE_OK, scrape->duration_s,
                               scrape->err == TIDE_ERR_TOO_LARGE ? -1 : (double)body_bytes);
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

/* Queues the records that a large scrape has compressed, and frees them. */
static void enqueue_earlier(struct parser *p)
{
    struct tide__packed_list *pieces = &p->appender.earlier;
    struct tide_buf plain = {0};

    for (size_t i = 0; i < pieces->count && !plain.failed; i++) {
        tide_buf_reset(&plain);
        tide__packed_read(&pieces->items[i], &plain);
        tide__packed_deinit(&pieces->items[i]);
        enqueue(p->scrape, tide_buf_view(&plain), (struct tide_slice){0});
    }
    if (plain.failed)
        tide_log(TIDE_LOG_ERROR, "scraper", "out of memory; a part of a scrape is lost", NULL);
    tide_buf_deinit(&plain);
    tide__packed_list_deinit(pieces);
}

/* Turns a scrape into records, and queues them. */
static enum tide_err append(struct parser *p)
{
    struct tide__scrape *scrape = p->scrape;
    const struct tide_scraper_options *options = &scrape->scraper->options;
    const size_t bytes_max = options->scrape_bytes_max;
    struct tide__scrape_input in = {
        .job = scrape->job,
        .settings = scrape->target->settings,
        .state = &scrape->target->state,
        .ts_ms = scrape->ts_ms,
        .age_ms_max = options->sample_age_ms_max,
        .bytes_max = p->has_large ? bytes_max : smaller(bytes_max, LARGE_MEMORY_BYTES),
        .plain_bytes_max = smaller(PLAIN_BYTES_MAX, bytes_max / PLAIN_PART)};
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
    if (err == TIDE_OK) {
        enqueue_earlier(p);
        enqueue(scrape, tide_buf_view(&p->appender.request), tide_buf_view(&p->appender.reports));
    }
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
    tide__target_rate_set_locked(t, 0);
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

/* Ends a scrape. ok: its records are complete. */
static void finish(struct parser *p, bool ok)
{
    struct tide__scrape *scrape = p->scrape;
    struct tide_scraper *s = scrape->scraper;
    struct tide__target *t = scrape->target;
    const struct tide_buf *metadata = &p->appender.metadata;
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
    tide__scrape_drop_response(scrape);
    atomic_fetch_sub(&s->scrape_count, 1);
    tide__job_unref(scrape->job);
    tide_mem_free(scrape);
}

/* Finishes the parser's scrape, unless that has to wait for its turn among the large ones. */
static void work(struct parser *p)
{
    enum tide_err err;

    p->is_deferred = !p->has_large && is_large(p->scrape);
    if (p->is_deferred)
        return;
    err = append(p);
    if (!p->is_deferred)
        finish(p, err == TIDE_OK);
}

/* Returns the memory that a parser keeps for its next scrape. */
static size_t kept_bytes(const struct parser *p)
{
    const struct tide__appender *a = &p->appender;

    return p->reader.window.capacity + a->earlier.bytes + a->request.capacity + a->text.capacity +
           a->metadata.capacity + a->cache.records.capacity + a->cache.seen.capacity +
           a->cache.capacity * sizeof(*a->cache.series);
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
    bool is_stopped;

    do {
        /* Waking the worker would wake all its threads for each scrape. */
        pthread_mutex_lock(&s->lock);
        if (p.is_deferred)
            tide_list_push_back(&s->large, &p.scrape->node);
        while (!take_locked(s, &p) && !s->is_stopped &&
               tide_cond_wait_ms(&s->has_fetched, &s->lock, KEEP_MS))
            continue;
        is_stopped = s->is_stopped;
        pthread_mutex_unlock(&s->lock);
        if (p.scrape != NULL)
            work(&p);
        if (p.scrape == NULL || kept_bytes(&p) > KEEP_BYTES_MAX) {
            tide__appender_deinit(&p.appender);
            tide_buf_deinit(&p.reader.window);
        }
    } while (p.scrape != NULL);
    return is_stopped ? TIDE_WORKER_IDLE : 1;
}
