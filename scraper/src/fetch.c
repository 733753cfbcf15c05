/* The schedule, and the requests to the targets. One thread does this, and never waits for a
 * target. */
#include "scraper_private.h"

#include "tide/base/ascii.h"
#include "tide/base/heap.h"
#include "tide/base/integer.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

#include <stdio.h>

/* A scrape that begins within this part of its interval, or this time, has the timestamp of its
 * slot. That compresses best, and two scrapers that take the same slot write the same samples. */
#define TOLERANCE_PART 10
#define TOLERANCE_MS_MIN 500
/* A removed target may be too large to be read from the store. Its failures pause the reads for all
 * others, so it is given up after so many. */
#define FAILED_READS_MAX 3u
/* If a timeout is noticed so much too late, this process was not running. */
#define STALL_MS 1000
/* Responses that are not parsed yet may take this part of scraper.max_scrape_memory. */
#define RESPONSES_PART 4
/* A plain response is compressed when it exceeds this size, or this part of the room for all. */
#define PLAIN_BYTES_MAX ((size_t)16 << 20)
#define PLAIN_PART 8
/* Responses are read after so many requests have been started. */
#define STARTS_MAX 64

TIDE_HISTOGRAM_SECONDS(delay, "tide_scraper_delay_seconds", "",
                       "Time from when a scrape was due until it began.");

/* ---- The schedule ---- */

static bool is_earlier(const void *context, const void *a, const void *b)
{
    (void)context;
    return (*(struct tide__target *const *)a)->due_ms < (*(struct tide__target *const *)b)->due_ms;
}

int64_t tide__slot_at(const struct tide__target *t, int64_t wall_ms)
{
    const int64_t interval_ms = t->settings.interval_ms;
    const int64_t phase_ms = (int64_t)(t->hash % (uint64_t)interval_ms);

    return tide_floor_div(wall_ms - phase_ms, interval_ms) * interval_ms + phase_ms;
}

void tide__target_schedule_locked(struct tide_scraper *s, struct tide__target *t)
{
    const int64_t interval_ms = t->settings.interval_ms;

    t->slot_ms += interval_ms;
    /* The bound is for a wall clock that was set back. */
    t->due_ms = tide_clock_mono_ms() + tide_min_i64(t->slot_ms - tide_clock_wall_ms(), interval_ms);
    if (t->ended_ms != 0) /* A target that replaces it has then had its first scrape. */
        t->due_ms += interval_ms / TOLERANCE_PART / 2;
    tide_heap_push(s->schedule, s->schedule_count++, &t, sizeof(void *), is_earlier, NULL);
    if (s->schedule[0] == t && !s->is_stopped)
        tide_http_client_loop_wake(s->http);
}

/* Returns the scrape for a target that is due. NULL: there is none here in this slot, and the
 * target was scheduled again or freed. */
static struct tide__scrape *take_slot_locked(struct tide_scraper *s, struct tide__target *t)
{
    const int64_t now_ms = tide_clock_wall_ms(), interval_ms = t->settings.interval_ms;
    const int64_t tolerance_ms = tide_max_i64(interval_ms / TOLERANCE_PART, TOLERANCE_MS_MIN);
    const struct tide__pool *pool = tide_map_get(&s->pools, t->job->name);
    const size_t target_count = pool != NULL ? pool->counts.active + pool->counts.refused : 0;
    const bool is_end = t->ended_ms != 0;
    struct tide__scrape *scrape = NULL;
    bool is_own;

    if (now_ms - t->slot_ms >= interval_ms || now_ms - t->slot_ms < -tolerance_ms)
        t->slot_ms = tide__slot_at(t, now_ms);
    is_own = tide__owns_locked(s, t->job, t->hash, t->slot_ms);
    if (is_end && t->failed_reads >= FAILED_READS_MAX) {
        tide__warn_of_lost_markers("failed_read");
        tide__target_free_locked(s, t);
        return NULL;
    }
    if (is_end &&
        (!is_own || now_ms - t->ended_ms > 2 * t->end_interval_ms + TIDE__MARKER_MS_MAX)) {
        /* At the first attempt, a new owner still has the target, and writes its markers. */
        if (t->last_ms != 0 && t->slot_ms > t->ended_ms + t->end_interval_ms)
            tide__warn_of_lost_markers("outage");
        tide__target_free_locked(s, t);
        return NULL;
    }
    if (!is_own) {
        tide__target_reset_locked(s, t);
        t->was_foreign = true;
    }
    if (tide__target_is_removed(t) && !is_end) {
        /* A new target may replace it, and have a longer interval. */
        const int64_t successor_ms =
            pool == NULL ? 0 : pool->first_scrapes_ms - tide_clock_mono_ms();

        t->ended_ms = t->slot_ms;
        t->failed_reads = 0;
        t->end_interval_ms = successor_ms > interval_ms ? successor_ms + interval_ms : interval_ms;
    } else if (is_own && (!is_end || t->end_interval_ms == interval_ms ||
                          t->slot_ms >= t->ended_ms + t->end_interval_ms)) {
        scrape = tide_mem_new(sizeof(*scrape));
    }
    if (scrape == NULL) {
        tide__target_schedule_locked(s, t);
        return NULL;
    }
    *scrape = (struct tide__scrape){.scraper = s,
                                    .target = t,
                                    .job = tide__job_ref(t->job),
                                    .ts_ms = is_end                                ? t->ended_ms
                                             : now_ms - t->slot_ms <= tolerance_ms ? t->slot_ms
                                                                                   : now_ms,
                                    .previous_ms = t->last_ms,
                                    .started_ns = tide_clock_mono_ns(),
                                    .is_end = is_end,
                                    .is_takeover = t->was_foreign};
    atomic_fetch_add(&s->scrape_count, 1);
    if (is_end)
        return scrape;
    tide_list_push_back(&s->running, &scrape->running_node);
    tide_metric_observe(&delay, (double)(tide_clock_mono_ms() - t->due_ms) / 1000);
    if (t->job->targets_max > 0 && target_count > t->job->targets_max)
        scrape->err =
            tide_diag_err(&scrape->diag, TIDE_ERR_LIMIT,
                          "target_limit exceeded: the job has %zu targets, and the limit is %u",
                          target_count, t->job->targets_max);
    return scrape;
}

/* ---- Requests ---- */

void tide__scrape_drop_response(struct tide__scrape *scrape)
{
    atomic_fetch_sub(&scrape->scraper->body_bytes, tide__scrape_response_bytes(&scrape->response));
    tide__scrape_response_deinit(&scrape->response);
}

/* Counts what a response has grown or shrunk by since it had old_bytes. */
static void count_response(const struct tide__scrape *scrape, size_t old_bytes)
{
    const size_t bytes = tide__scrape_response_bytes(&scrape->response);

    if (bytes >= old_bytes)
        atomic_fetch_add(&scrape->scraper->body_bytes, bytes - old_bytes);
    else
        atomic_fetch_sub(&scrape->scraper->body_bytes, old_bytes - bytes);
}

static struct tide__scrape *receiving_scrape(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide__scrape, node);
}

/* Returns the owner whose arriving responses take the most memory, and how many owners have some.
 */
static const struct tide__owner *largest_owner(struct tide_scraper *s, size_t *owner_count)
{
    const struct tide__owner *largest = NULL;

    for (struct tide_list_node *node = s->receiving.first; node != NULL; node = node->next)
        receiving_scrape(node)->target->owner->receiving_bytes = 0;
    for (struct tide_list_node *node = s->receiving.first; node != NULL; node = node->next) {
        const size_t bytes = tide__scrape_response_bytes(&receiving_scrape(node)->response);
        struct tide__owner *owner = receiving_scrape(node)->target->owner;

        *owner_count += owner->receiving_bytes == 0 && bytes > 0;
        owner->receiving_bytes += bytes;
        if (largest == NULL || owner->receiving_bytes > largest->receiving_bytes)
            largest = owner;
    }
    return largest;
}

/* Drops the largest response that is still arriving of the owner that has the most, so that an
 * endless one costs only its own target, and many large ones only their owner. It stays if both it
 * and its owner are within an equal share: the room is then taken by those that wait for a parser.
 */
static void evict_largest(struct tide_scraper *s, size_t total_max)
{
    size_t owner_count = 0, bytes_max = 0;
    const struct tide__owner *owner = largest_owner(s, &owner_count);
    struct tide__scrape *largest = NULL;

    if (owner_count == 0)
        return;
    if (owner->receiving_bytes <= total_max / owner_count)
        bytes_max = total_max / atomic_load(&s->scrape_count);
    for (struct tide_list_node *node = s->receiving.first; node != NULL; node = node->next) {
        struct tide__scrape *scrape = receiving_scrape(node);
        const size_t bytes = tide__scrape_response_bytes(&scrape->response);

        if (scrape->target->owner == owner && bytes > bytes_max) {
            bytes_max = bytes;
            largest = scrape;
        }
    }
    if (largest == NULL)
        return;
    largest->is_evicted = true;
    tide__scrape_drop_response(largest);
}

static enum tide_err evicted(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                         "the responses of all targets exceed a quarter of "
                         "scraper.max_scrape_memory, and this was the largest");
}

static enum tide_err on_body(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide__scrape *scrape = context;
    struct tide_scraper *s = scrape->scraper;
    const uint64_t limit = scrape->job->body_bytes_max;
    const size_t total_max = s->options.scrape_bytes_max / RESPONSES_PART;
    const size_t plain_max = total_max / PLAIN_PART;
    const size_t old_bytes = tide__scrape_response_bytes(&scrape->response);
    enum tide_err err;

    if (scrape->is_evicted)
        return evicted(diag);
    if (limit > 0 && scrape->response.received_bytes + bytes.len > limit)
        return tide__scrape_response_too_large(limit, diag);
    err = tide__scrape_response_add(&scrape->response, bytes,
                                    plain_max < PLAIN_BYTES_MAX ? plain_max : PLAIN_BYTES_MAX);
    count_response(scrape, old_bytes);
    if (atomic_load(&s->body_bytes) > total_max)
        evict_largest(s, total_max);
    return err;
}

static void pass_to_parser(struct tide__scrape *scrape)
{
    struct tide_scraper *s = scrape->scraper;

    pthread_mutex_lock(&s->lock);
    /* The fault is probably in this machine's network, and another scraper has taken over. */
    if (scrape->err == TIDE_ERR_UNAVAILABLE && tide__is_isolated_locked(s))
        scrape->err = TIDE_ERR_CANCELED;
    tide_list_push_back(&s->fetched, &scrape->node);
    pthread_mutex_unlock(&s->lock);
    pthread_cond_signal(&s->has_fetched);
}

static void read_headers(struct tide__scrape *scrape, struct tide_http_client *client)
{
    struct tide_slice header = tide_slice_str(tide_http_client_header(client, "Content-Encoding"));
    const size_t old_bytes = tide__scrape_response_bytes(&scrape->response);
    enum tide_write_encoding encoding;
    struct tide_slice type;

    encoding = tide_equal_fold_str(header, "gzip")   ? TIDE_ENCODING_GZIP
               : tide_equal_fold_str(header, "zstd") ? TIDE_ENCODING_ZSTD
                                                     : TIDE_ENCODING_IDENTITY;
    scrape->err = tide__scrape_response_complete(&scrape->response, encoding, &scrape->diag);
    count_response(scrape, old_bytes);
    header = tide_slice_str(tide_http_client_header(client, "Content-Type"));
    type = tide_slice_trim(tide_slice_split(&header, ';'));
    scrape->protocol = scrape->job->fallback;
    for (size_t i = 0; i < TIDE__SCRAPE_PROTOCOLS; i++)
        if (tide_equal_fold_str(type, tide__scrape_protocols[i].media_type))
            scrape->protocol = &tide__scrape_protocols[i];
    if (scrape->protocol == NULL && scrape->response.received_bytes > 0)
        scrape->err = tide_diag_err(&scrape->diag, TIDE_ERR_INVALID,
                                    "the Content-Type \"%.*s\" is not a format of metrics: set "
                                    "fallback_scrape_protocol in the job",
                                    TIDE_SLICE_ARGS(tide_slice_cut_utf8(type, 100)));
}

void tide__fetch_done(void *context, enum tide_err err, const struct tide_diag *diag, int status,
                      struct tide_http_client *client)
{
    struct tide__scrape *scrape = context;

    tide_list_remove(&scrape->scraper->receiving, &scrape->node);
    scrape->duration_s = (double)(tide_clock_mono_ns() - scrape->started_ns) / 1e9;
    scrape->err = err;
    scrape->diag = *diag;
    if (err == TIDE_ERR_UNAVAILABLE &&
        scrape->duration_s * 1000 > (double)(scrape->target->settings.timeout_ms + STALL_MS))
        scrape->err = TIDE_ERR_CANCELED;
    else if (err == TIDE_OK && status != 200)
        scrape->err = tide_diag_err(&scrape->diag, TIDE_ERR_INVALID,
                                    "server returned HTTP status %d", status);
    else if (err == TIDE_OK && scrape->is_evicted)
        scrape->err = evicted(&scrape->diag);
    else if (err == TIDE_OK)
        read_headers(scrape, client);
    if (scrape->err != TIDE_OK)
        tide__scrape_drop_response(scrape);
    pass_to_parser(scrape);
}

static void start(struct tide__scrape *scrape)
{
    const struct tide__scrape_settings *settings = &scrape->target->settings;
    /* A target whose timeout equals its interval must not drift away from its slots. */
    const int64_t left_ms = scrape->ts_ms + settings->interval_ms - tide_clock_wall_ms();
    const struct tide_http_client_request request = {
        .url = tide__target_url(scrape->target),
        .unix_socket = scrape->target->unix_socket,
        .headers = scrape->headers,
        .header_count = 3,
        .config = &scrape->job->http,
        .timeout_ms = tide_min_i64(
            settings->timeout_ms,
            tide_max_i64(left_ms, settings->timeout_ms - settings->timeout_ms / TOLERANCE_PART)),
        .on_body = on_body,
        .context = scrape};

    if (scrape->is_end || scrape->err != TIDE_OK) {
        pass_to_parser(scrape);
        return;
    }
    snprintf(scrape->timeout_header, sizeof(scrape->timeout_header),
             "X-Prometheus-Scrape-Timeout-Seconds: %.15g", (double)settings->timeout_ms / 1000);
    scrape->headers[0] = scrape->job->accept;
    scrape->headers[1] = scrape->job->enable_compression ? "Accept-Encoding: gzip" : NULL;
    scrape->headers[2] = scrape->timeout_header;
    tide_list_push_back(&scrape->scraper->receiving, &scrape->node);
    tide_http_client_loop_start(scrape->scraper->http, &request);
}

int64_t tide__fetch_due(void *scraper)
{
    struct tide_scraper *s = scraper;
    int64_t wait_ms = 0;

    for (int i = 0; i < STARTS_MAX && wait_ms <= 0; i++) {
        struct tide__scrape *scrape = NULL;

        pthread_mutex_lock(&s->lock);
        if (s->is_stopped) {
            pthread_mutex_unlock(&s->lock);
            return TIDE_WORKER_IDLE;
        }
        wait_ms =
            s->schedule_count == 0 ? INT64_MAX : s->schedule[0]->due_ms - tide_clock_mono_ms();
        if (wait_ms <= 0) {
            struct tide__target *t = s->schedule[0];

            s->schedule_count--;
            tide_heap_replace(s->schedule, s->schedule_count, 0, &s->schedule[s->schedule_count],
                              sizeof(void *), is_earlier, NULL);
            scrape = take_slot_locked(s, t);
        }
        pthread_mutex_unlock(&s->lock);
        if (scrape != NULL)
            start(scrape);
    }
    tide_http_client_loop_run(s->http, wait_ms);
    return 0;
}
