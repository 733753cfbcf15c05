/* Finishes a scrape after its response has arrived, on one of several threads. */
#include "scraper_private.h"

#include "tide/base/arena.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/model/series_visitor.h"

/* A thread gives back buffers that have grown beyond this size, or that it has not used so long. */
#define KEEP_BYTES_MAX ((size_t)4 << 20)
#define KEEP_MS 5000
/* Responses that are larger when decompressed are parsed one at a time. So their memory does not
 * multiply by the number of threads, and the other threads stay free for other targets. */
#define LARGE_BODY_BYTES ((size_t)16 << 20)
#define METADATA_INTERVAL_MS 600000
/* Reading the store holds up other scrapes. After a failure, it is not tried for a while. */
#define READ_TIMEOUT_MS 1000
#define READ_PAUSE_MS 10000
/* How far back the samples of a previous owner can be, beyond two intervals. */
#define TAKEOVER_MS 60000
/* The write queue is usually much shorter. */
#define QUEUE_MS 1000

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

/* ---- Stale markers that depend on the store ----
 *
 * A scraper that takes a target over does not know its series. And the store accepts samples out of
 * order, so the markers of a removed target would cut gaps into series that another one continues.
 */

static enum tide_err see_stored(void *context, struct tide_labels labels,
                                const struct tide_series_samples *samples)
{
    struct parser *p = context;
    const struct tide__scrape *scrape = p->scrape;
    const struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    const int64_t last_ms = samples->times_ms[samples->count - 1];
    /* Results of rules have the target's labels, too, and by chance its slots. */
    const bool is_of_rule = tide_slice_find(name, TIDE_SLICE(":")) != SIZE_MAX ||
                            tide_slice_starts(name, TIDE_SLICE("ALERTS"));

    if (last_ms <= scrape->previous_ms)
        return TIDE_OK; /* The cache knows whether it is ours. */
    return tide__append_stored(
        &p->appender, labels,
        last_ms < scrape->ts_ms && last_ms == tide__slot_at(scrape->target, last_ms) &&
            !is_of_rule && !tide_samples_is_stale(samples, samples->count - 1));
}

static enum tide_err read_stored(struct parser *p, struct tide_arena *arena)
{
    struct tide_scraper *s = p->scrape->scraper;
    const struct tide__scrape_input *in = &p->appender.in;
    struct tide_matcher *matchers =
        tide_arena_new_array(arena, in->target.count, sizeof(*matchers));
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + READ_TIMEOUT_MS,
                                       .memory_bytes_max = in->bytes_max};
    struct tide_select select = {.tenant = s->options.tenant,
                                 .matchers = matchers,
                                 .any_order = true,
                                 .mint_ms =
                                     p->scrape->previous_ms > 0
                                         ? p->scrape->previous_ms + 1
                                         : in->ts_ms - 2 * in->settings.interval_ms - TAKEOVER_MS,
                                 .maxt_ms = in->ts_ms + 2 * in->settings.interval_ms};
    enum tide_err err = matchers == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (tide_clock_mono_ms() < atomic_load(&s->read_after_ms) ||
        !tide__write_queue_is_flushed(s->queue, QUEUE_MS))
        return TIDE_ERR_UNAVAILABLE;
    for (size_t i = 0; i < in->target.count && err == TIDE_OK; i++) {
        err = tide_matcher_init(&matchers[i], TIDE_MATCH_EQ, in->target.pairs[i].name,
                                in->target.pairs[i].value, arena, NULL);
        select.matcher_count += err == TIDE_OK;
    }
    if (err == TIDE_OK)
        err = tide_source_read_series(s->options.source, &select, &limits, see_stored, p,
                                      &(struct tide_diag){""});
    tide_matchers_release(matchers, select.matcher_count);
    if (err != TIDE_OK)
        atomic_store(&s->read_after_ms, tide_clock_mono_ms() + READ_PAUSE_MS);
    return err;
}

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
    return tide__append_report(&p->appender, scrape->err == TIDE_OK, scrape->duration_s,
                               scrape->err == TIDE_ERR_TOO_LARGE ? -1 : (double)body.len);
}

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
        err = scrape->is_end ? read_stored(p, arena) : append_response(p);
    if (err == TIDE_OK && scrape->is_takeover && !scrape->is_end)
        (void)read_stored(p, arena); /* Without it, series that have just ended get no marker. */
    if (err == TIDE_OK)
        err = tide__append_commit(&p->appender);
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
    bool writes_metadata = false;

    if (ok)
        tide__write_queue_add(s->queue, tide_buf_view(&p->appender.request));
    if (!scrape->is_end)
        tide_metric_add(!ok                      ? &scrapes_discarded
                        : scrape->err == TIDE_OK ? &scrapes_up
                                                 : &scrapes_down,
                        1);
    if (scrape->err != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "scraper", "a scrape has failed", "url=%.*s error=%s",
                 (int)strcspn(tide__target_url(t), "?"), tide__target_url(t), scrape->diag.text);
    pthread_mutex_lock(&s->lock);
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
        tide__write_queue_add(s->queue, tide_buf_view(metadata));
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
