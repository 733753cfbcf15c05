/* The stale markers that depend on what the store has.
 *
 * A scraper that takes a target over does not know its series, so it reads them from the store. And
 * the store accepts samples out of order, so the markers of a removed target would cut gaps into
 * series that another target continues.
 *
 * A series whose samples wait in a queue would seem to have ended. So the store is only read once
 * this scraper and its peers have written what they had at that time. */
#include "scraper_private.h"

#include "tide/base/arena.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/text.h"
#include "tide/formats/write_encode.h"
#include "tide/model/series_visitor.h"

/* How far back the samples of a previous scraper can be, beyond two intervals. */
#define TAKEOVER_MS 60000
/* The read for a removed target holds up other scrapes. After a failure, it is not tried for a
 * while. */
#define REMOVED_TIMEOUT_MS 1000
#define REMOVED_PAUSE_MS 10000
/* Takeovers have their own thread, but rules wait for them. So they are given up if reads have
 * failed for this long although the store takes writes. */
#define TAKEOVER_TIMEOUT_MS 3000
#define TAKEOVER_FAILING_MS 10000
#define TAKEOVER_RETRY_MS 500
#define TAKEOVER_POLL_MS 50
/* The limit for takeovers that wait, and the same for holds. It is far above the targets that one
 * scraper can have. */
#define WAITING_MAX 200000u
/* A queue that is so far behind has met an outage. */
#define OUTAGE_MS 5000
/* Rules wait for the next attempt for a removed target, with this margin, unless it is so far away.
 */
#define HOLD_MARGIN_MS 2000
#define HOLD_MS_MAX 30000
#define WARNING_INTERVAL_MS 300000

/* The first scrape of a target that another scraper may have had before. */
struct takeover {
    struct tide_list_node node;
    uint64_t hash;
    int64_t interval_ms, ts_ms;
    int64_t added_ms;       /* Monotonic clock: its samples were queued before. */
    struct tide_buf labels; /* Packed. */
};

/* Keeps the scraper's progress at the markers of a removed target, which an outage has delayed. */
struct hold {
    struct tide_list_node node;
    int64_t ts_ms;
    int64_t until_ms; /* Monotonic clock. */
};

static struct takeover *takeover_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct takeover, node);
}

static struct hold *hold_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct hold, node);
}

void tide__warn_of_lost_markers(const char *cause)
{
    static struct tide_log_limits warnings;

    if (tide_log_is_due_for(&warnings, tide_slice_str(cause), WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "scraper",
                 "stale markers are given up; series that have ended may stay in results for the "
                 "lookback",
                 "cause=%s", cause);
}

/* ---- Reading the store ---- */

/* A read of the series that a target may have ended at ts_ms. */
struct stored_read {
    const struct tide__target *target; /* Only its hash and its intervals are used. */
    struct tide_labels labels;
    int64_t ts_ms;
    int64_t previous_ms; /* The cache knows the series up to this time. 0: it knows none. */
    int64_t timeout_ms;
    /* Called for each series with later samples. */
    enum tide_err (*visit)(void *context, struct tide_labels labels, bool needs_marker);
    void *context;
};

static enum tide_err see_stored(void *context, struct tide_labels labels,
                                const struct tide_series_samples *samples)
{
    const struct stored_read *read = context;
    const struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    const int64_t last_ms = samples->times_ms[samples->count - 1];
    /* Results of rules have the target's labels, too, and by chance its slots. */
    const bool is_of_rule = tide_slice_find(name, TIDE_SLICE(":")) != SIZE_MAX ||
                            tide_slice_starts(name, TIDE_SLICE("ALERTS"));

    if (last_ms <= read->previous_ms)
        return TIDE_OK;
    return read->visit(read->context, labels,
                       last_ms < read->ts_ms && last_ms == tide__slot_at(read->target, last_ms) &&
                           !is_of_rule && !tide_samples_is_stale(samples, samples->count - 1));
}

static enum tide_err read_stored(const struct tide_scraper *s, struct stored_read *read,
                                 struct tide_arena *arena)
{
    const int64_t interval_ms = read->target->settings.interval_ms;
    struct tide_matcher *matchers =
        tide_arena_new_array(arena, read->labels.count, sizeof(*matchers));
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + read->timeout_ms,
                                       .memory_bytes_max = s->options.buffer_bytes_max};
    struct tide_select select = {
        .tenant = s->options.tenant,
        .matchers = matchers,
        .any_order = true,
        .mint_ms = read->previous_ms > 0 ? read->previous_ms + 1
                                         : read->ts_ms - 2 * interval_ms - TAKEOVER_MS,
        .maxt_ms = read->ts_ms + 2 * tide_max_i64(interval_ms, read->target->end_interval_ms)};
    enum tide_err err = matchers == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; i < read->labels.count && err == TIDE_OK; i++) {
        err = tide_matcher_init(&matchers[i], TIDE_MATCH_EQ, read->labels.pairs[i].name,
                                read->labels.pairs[i].value, arena, NULL);
        select.matcher_count += err == TIDE_OK;
    }
    if (err == TIDE_OK)
        err = tide_source_read_series(s->options.source, &select, &limits, see_stored, read,
                                      &(struct tide_diag){""});
    tide_matchers_release(matchers, select.matcher_count);
    return err;
}

/* Returns the time, by the monotonic clock, before which this scraper and its peers have written
 * all that they had queued. */
static int64_t written_before_locked(const struct tide_scraper *s)
{
    return tide_min_i64(tide__queue_head(s->queue).added_ms, tide__peers_backlog_locked(s));
}

/* ---- Removed targets ---- */

static void expire_holds_locked(struct tide_scraper *s, int64_t now_ms)
{
    struct hold *hold;

    while ((hold = hold_of(s->holds.first)) != NULL && hold->until_ms <= now_ms) {
        tide_list_remove(&s->holds, &hold->node);
        s->hold_count--;
        tide_mem_free(hold);
    }
}

static void add_hold_locked(struct tide_scraper *s, const struct tide__scrape *scrape,
                            int64_t now_ms)
{
    const int64_t interval_ms = scrape->target->settings.interval_ms;
    struct hold *hold;

    expire_holds_locked(s, now_ms);
    if (interval_ms > HOLD_MS_MAX || s->hold_count == WAITING_MAX)
        return;
    hold = tide_mem_new(sizeof(*hold));
    if (hold == NULL)
        return;
    hold->ts_ms = scrape->ts_ms;
    hold->until_ms = now_ms + interval_ms + HOLD_MARGIN_MS;
    tide_list_push_back(&s->holds, &hold->node);
    s->hold_count++;
}

/* Returns whether the store has all samples that decide about the markers of a removed target. */
static bool may_read_removed(const struct tide__scrape *scrape)
{
    struct tide_scraper *s = scrape->scraper;
    const int64_t now_ms = tide_clock_mono_ms();
    /* The read ends two intervals after the markers, so later samples may still wait. */
    const int64_t since_end_ms =
        tide_clock_wall_ms() - (scrape->ts_ms + 2 * scrape->target->end_interval_ms);
    int64_t behind_ms;
    bool is_written;

    pthread_mutex_lock(&s->lock);
    behind_ms = now_ms - tide_min_i64(written_before_locked(s), now_ms);
    is_written = behind_ms < tide_max_i64(since_end_ms, TIDE__SPILL_MS);
    if (!is_written && behind_ms >= OUTAGE_MS)
        add_hold_locked(s, scrape, now_ms);
    pthread_mutex_unlock(&s->lock);
    return is_written && now_ms >= atomic_load(&s->read_after_ms);
}

static enum tide_err visit_removed(void *appender, struct tide_labels labels, bool needs_marker)
{
    return tide__append_stored(appender, labels, needs_marker);
}

/* The read finds series by the labels of their target. */
static void warn_of_unread_series(const struct tide__job *job)
{
    static struct tide_log_limits warnings;

    if (tide_log_is_due_for(&warnings, job->name, WARNING_INTERVAL_MS))
        tide_log(
            TIDE_LOG_WARN, "scraper",
            "a removed target has series without its labels; if another target continues them, "
            "their stale markers hide them for up to an interval",
            "job=%.*s", TIDE_SLICE_ARGS(job->name));
}

enum tide_err tide__markers_of_removed(const struct tide__scrape *scrape, struct tide__appender *a,
                                       struct tide_arena *arena)
{
    struct stored_read read = {.target = scrape->target,
                               .labels = a->in.target,
                               .ts_ms = scrape->ts_ms,
                               .previous_ms = scrape->previous_ms,
                               .timeout_ms = REMOVED_TIMEOUT_MS,
                               .visit = visit_removed,
                               .context = a};
    enum tide_err err;

    if (!may_read_removed(scrape))
        return TIDE_ERR_UNAVAILABLE;
    /* Its own samples may have later times than their scrape. */
    read.previous_ms =
        tide_max_i64(read.previous_ms, tide_min_i64(a->in.state->newest_ms, scrape->ts_ms - 1));
    err = read_stored(scrape->scraper, &read, arena);
    if (err != TIDE_OK) {
        atomic_store(&scrape->scraper->read_after_ms, tide_clock_mono_ms() + REMOVED_PAUSE_MS);
        scrape->target->failed_reads++;
    } else if (a->in.state->lacks_target_labels) {
        warn_of_unread_series(scrape->job);
    }
    return err;
}

/* ---- Takeovers ---- */

static void takeover_free(struct takeover *takeover)
{
    tide_buf_deinit(&takeover->labels);
    tide_mem_free(takeover);
}

static void remove_first_locked(struct tide_scraper *s)
{
    struct takeover *first = takeover_of(s->takeovers.first);

    tide_list_remove(&s->takeovers, &first->node);
    s->takeover_count--;
    takeover_free(first);
}

void tide__takeover_add(const struct tide__scrape *scrape, struct tide_labels labels)
{
    struct tide_scraper *s = scrape->scraper;
    struct takeover *takeover = tide_mem_new(sizeof(*takeover));
    bool is_added;

    if (takeover == NULL) {
        tide__warn_of_lost_markers("no_memory");
        return;
    }
    takeover->hash = scrape->target->hash;
    takeover->interval_ms = scrape->target->settings.interval_ms;
    takeover->ts_ms = scrape->ts_ms;
    tide_labels_pack(labels, &takeover->labels);
    pthread_mutex_lock(&s->lock);
    takeover->added_ms = tide_clock_mono_ms();
    is_added = !takeover->labels.failed && s->takeover_count < WAITING_MAX;
    if (is_added) {
        tide_list_push_back(&s->takeovers, &takeover->node);
        if (s->takeover_count++ == 0)
            tide_worker_wake(s->marker);
    }
    pthread_mutex_unlock(&s->lock);
    if (is_added)
        return;
    takeover_free(takeover);
    tide__warn_of_lost_markers("no_memory");
}

struct markers {
    struct tide_sample marker;
    struct tide_buf records;
};

static enum tide_err visit_taken_over(void *context, struct tide_labels labels, bool needs_marker)
{
    struct markers *markers = context;

    if (needs_marker)
        tide_write_encode_series(&markers->records, labels, &markers->marker, 1, NULL, 0);
    return tide_buf_ok(&markers->records);
}

/* Queues a marker for each series that has ended before the first scrape of a takeover. */
static enum tide_err mark_ended(struct tide_scraper *s, const struct takeover *takeover)
{
    const struct tide__target target = {.hash = takeover->hash,
                                        .settings.interval_ms = takeover->interval_ms};
    struct markers markers = {.marker = {takeover->ts_ms, TIDE_STALE_BITS}};
    struct stored_read read = {.target = &target,
                               .ts_ms = takeover->ts_ms,
                               .timeout_ms = TAKEOVER_TIMEOUT_MS,
                               .visit = visit_taken_over,
                               .context = &markers};
    struct tide_reader packed = tide_reader(tide_buf_view(&takeover->labels));
    struct tide_arena *arena = tide_arena_new_small();
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide_labels_unpack(&packed, arena, &read.labels);

    if (err == TIDE_OK)
        err = read_stored(s, &read, arena);
    if (err == TIDE_OK)
        tide__queue_add(s->queue,
                        &(struct tide__scraped){.target = takeover->hash,
                                                .ts_ms = takeover->ts_ms,
                                                .records = tide_buf_view(&markers.records)});
    tide_buf_deinit(&markers.records);
    tide_arena_free(arena);
    return err;
}

/* Removes the takeovers that were added before a time. */
static void give_up_locked(struct tide_scraper *s, int64_t before_ms, const char *cause)
{
    while (s->takeovers.first != NULL && takeover_of(s->takeovers.first)->added_ms < before_ms) {
        remove_first_locked(s);
        tide__warn_of_lost_markers(cause);
    }
}

int64_t tide__mark_takeovers(void *scraper)
{
    struct tide_scraper *s = scraper;
    const int64_t now_ms = tide_clock_mono_ms();
    const struct takeover *first;
    enum tide_err err;
    bool is_ready, is_done;

    if (tide_worker_stopping(s->marker))
        return TIDE_WORKER_IDLE;
    pthread_mutex_lock(&s->lock);
    give_up_locked(s, now_ms - TIDE__MARKER_MS_MAX, "outage");
    first = takeover_of(s->takeovers.first); /* Only this thread removes it. */
    is_ready = first != NULL && first->added_ms < written_before_locked(s);
    if (!is_ready)
        s->reads_fail_ms = 0;
    pthread_mutex_unlock(&s->lock);
    if (first == NULL)
        return TIDE_WORKER_IDLE;
    if (!is_ready)
        return now_ms - first->added_ms < TIDE__SPILL_MS ? TAKEOVER_POLL_MS : TAKEOVER_RETRY_MS;

    err = mark_ended(s, first);
    /* A target that is too large to be read must not hold up the others. */
    is_done = err == TIDE_ERR_NO_MEMORY || tide_err_http_status(err) < 500;
    if (is_done && err != TIDE_OK)
        tide__warn_of_lost_markers("failed_read");
    pthread_mutex_lock(&s->lock);
    if (is_done) {
        remove_first_locked(s);
        s->reads_fail_ms = 0;
    } else if (s->reads_fail_ms == 0) {
        s->reads_fail_ms = now_ms;
    } else if (now_ms - s->reads_fail_ms >= TAKEOVER_FAILING_MS) {
        give_up_locked(s, written_before_locked(s), "failed_read");
        s->reads_fail_ms = 0;
    }
    pthread_mutex_unlock(&s->lock);
    return is_done ? 0 : TAKEOVER_RETRY_MS;
}

/* ---- All markers that wait ---- */

int64_t tide__oldest_marker_locked(const struct tide_scraper *s)
{
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t oldest_ms = INT64_MAX;

    for (struct tide_list_node *node = s->takeovers.first; node != NULL; node = node->next)
        oldest_ms = tide_min_i64(oldest_ms, takeover_of(node)->ts_ms);
    for (struct tide_list_node *node = s->holds.first; node != NULL; node = node->next)
        if (hold_of(node)->until_ms > now_ms)
            oldest_ms = tide_min_i64(oldest_ms, hold_of(node)->ts_ms);
    return oldest_ms;
}

void tide__markers_clear_locked(struct tide_scraper *s)
{
    TIDE_MAP_EACH (const struct tide__target, t, &s->targets)
        if (tide__target_is_removed(t) && t->last_ms != 0)
            tide__warn_of_lost_markers("stop");
    give_up_locked(s, INT64_MAX, "stop");
    expire_holds_locked(s, INT64_MAX);
}
