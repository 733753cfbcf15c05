#include "arrival_tracker_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* Late samples that are remembered until all groups have processed them. Then the older half
 * becomes one item. */
#define LATE_MAX 65536u
/* Minimum time between two requests to the shards. */
#define PAUSE_MS 100
/* After a request that got no response for a long time, rules are evaluated for this time without
 * further requests. Otherwise each group of the tenant would wait for the timeout, one after the
 * other. */
#define SILENCE_MS 10000
/* Requests to the shards cover times at most this far from now, also while missed evaluations are
 * caught up. */
#define BEHIND_MS 30000
#define AHEAD_MS 30000
/* Others take the groups of a ruler over within this time. */
#define RECENT_MS 30000

struct tide__arrival_tracker {
    struct tide__arrival_tracker *next;
    struct tide_buf tenant;

    pthread_mutex_t lock;   /* Guards the fields below. Held during requests to the shards. */
    int64_t until_ms;       /* Late samples are known up to this time. */
    int64_t asked_ms;       /* Monotonic clock. */
    int64_t silent_ms;      /* Monotonic clock: no requests until then. */
    bool has_failed;        /* The last request got no response. */
    uint64_t delays;        /* Copied from struct tide_arrivals. */
    struct tide_buf places; /* struct tide_arrivals_cursor, of the last responses. */
    struct tide_late_samples *late;
    size_t late_count, late_capacity;
    uint64_t late_first; /* How many were found before late[0]. */
    /* How many had been found at two times that are at least RECENT_MS apart, older first. */
    uint64_t recent[2];
    int64_t recent_ms; /* Monotonic clock: the second of them. */
};

struct tide__arrival_trackers {
    pthread_mutex_t lock;
    struct tide__arrival_tracker *first;
};

enum tide_err tide__arrival_trackers_new(struct tide__arrival_trackers **out)
{
    struct tide__arrival_trackers *trackers = tide_mem_new(sizeof(*trackers));

    if (trackers == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&trackers->lock, NULL);
    *out = trackers;
    return TIDE_OK;
}

void tide__arrival_trackers_free(struct tide__arrival_trackers *trackers)
{
    struct tide__arrival_tracker *next;

    if (trackers == NULL)
        return;
    for (struct tide__arrival_tracker *tracker = trackers->first; tracker != NULL; tracker = next) {
        next = tracker->next;
        pthread_mutex_destroy(&tracker->lock);
        tide_mem_free(tracker->late);
        tide_buf_deinit(&tracker->places);
        tide_buf_deinit(&tracker->tenant);
        tide_mem_free(tracker);
    }
    pthread_mutex_destroy(&trackers->lock);
    tide_mem_free(trackers);
}

struct tide__arrival_tracker *tide__arrival_tracker_of(struct tide__arrival_trackers *trackers,
                                                       struct tide_slice tenant)
{
    struct tide__arrival_tracker *tracker;

    pthread_mutex_lock(&trackers->lock);
    for (tracker = trackers->first; tracker != NULL; tracker = tracker->next)
        if (tide_slice_eq(tide_buf_view(&tracker->tenant), tenant))
            break;
    if (tracker == NULL && (tracker = tide_mem_new(sizeof(*tracker))) != NULL) {
        tide_buf_slice(&tracker->tenant, tenant);
        pthread_mutex_init(&tracker->lock, NULL);
        tracker->next = trackers->first;
        trackers->first = tracker;
    }
    pthread_mutex_unlock(&trackers->lock);
    return tracker;
}

int64_t tide__arrivals_wait_ms(struct tide__arrival_tracker *tracker, int64_t wait_max_ms,
                               bool *is_partial)
{
    const uint64_t in_time = ((uint64_t)1 << (wait_max_ms / TIDE_DELAY_MS)) - 1;
    int64_t wait_ms = 0;
    uint64_t delays;

    pthread_mutex_lock(&tracker->lock);
    delays = tracker->delays;
    pthread_mutex_unlock(&tracker->lock);
    /* Waiting is of no use for samples that come later still. */
    *is_partial = (delays & ~in_time) != 0;
    for (delays &= in_time; delays != 0; delays >>= 1)
        wait_ms += TIDE_DELAY_MS;
    return wait_ms;
}

int64_t tide__arrivals_pause_ms(struct tide__arrival_tracker *tracker, int64_t data_ms)
{
    int64_t pause_ms;

    pthread_mutex_lock(&tracker->lock);
    pause_ms =
        data_ms <= tracker->until_ms ? 0 : tracker->asked_ms + PAUSE_MS - tide_clock_mono_ms();
    pthread_mutex_unlock(&tracker->lock);
    return pause_ms > 0 ? pause_ms : 0;
}

/* ---- Requests to the shards ---- */

struct asking {
    struct tide__arrival_tracker *tracker;
    struct tide_buf places;
    uint64_t delays;
};

/* Joins the oldest late samples into one item for any metrics. count is above 0. */
static void join_late(struct tide__arrival_tracker *tracker, size_t count)
{
    struct tide_late_samples *all = &tracker->late[count - 1];

    for (size_t i = 0; i + 1 < count; i++) {
        all->min_ms = tracker->late[i].min_ms < all->min_ms ? tracker->late[i].min_ms : all->min_ms;
        all->max_ms = tracker->late[i].max_ms > all->max_ms ? tracker->late[i].max_ms : all->max_ms;
    }
    all->metric = 0;
    tracker->late_first += count - 1;
    tracker->late_count -= count - 1;
    memmove(tracker->late, all, tracker->late_count * sizeof(*tracker->late));
}

/* Without memory, the samples lead to no corrections. */
static void add_late(struct tide__arrival_tracker *tracker, struct tide_late_samples late)
{
    if (tracker->late_count == LATE_MAX)
        join_late(tracker, LATE_MAX / 2);
    if (tide_mem_grow((void **)&tracker->late, &tracker->late_capacity, tracker->late_count + 1,
                      sizeof(late)) == TIDE_OK)
        tracker->late[tracker->late_count++] = late;
}

static bool take_arrivals(void *context, const union tide_source_response *answer)
{
    struct asking *asking = context;
    const struct tide_arrivals *a = &answer->arrivals;
    const struct tide_arrivals_cursor place = {a->memory, a->place};

    tide_buf_add(&asking->places, &place, sizeof(place));
    asking->delays |= a->delays;
    for (size_t i = 0; i < a->late_count; i++)
        add_late(asking->tracker, a->late[i]);
    return true;
}

static void note_recent(struct tide__arrival_tracker *tracker, int64_t now_ms)
{
    if (now_ms - tracker->recent_ms < RECENT_MS)
        return;
    tracker->recent[0] = tracker->recent[1];
    tracker->recent[1] = tracker->late_first + tracker->late_count;
    tracker->recent_ms = now_ms;
}

static enum tide_err ask(struct tide__arrival_tracker *tracker, const struct tide_source *source,
                         int64_t until_ms, int64_t timeout_ms, struct tide_diag *diag)
{
    const struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_ARRIVALS,
        .select = {.tenant = tide_buf_view(&tracker->tenant), .maxt_ms = until_ms},
        .name = tide_buf_view(&tracker->places)};
    struct asking asking = {.tracker = tracker};
    const int64_t start_ms = tide_clock_mono_ms();
    struct tide_query_limits limits = {.deadline_mono_ms = start_ms + timeout_ms};
    const struct tide_response_sink sink = {&asking, take_arrivals};
    enum tide_err err;

    note_recent(tracker, start_ms);
    err = source->request(source->context, &source_request, &limits, sink, diag);
    if (err == TIDE_OK)
        err = tide_buf_ok(&asking.places);
    if (err != TIDE_OK) {
        if (tide_clock_mono_ms() - start_ms >= timeout_ms / 2)
            tracker->silent_ms = tide_clock_mono_ms() + SILENCE_MS;
        tracker->has_failed = true;
        tide_buf_deinit(&asking.places);
        return err;
    }
    tide_buf_deinit(&tracker->places);
    tracker->places = asking.places;
    tracker->delays = asking.delays;
    tracker->has_failed = false;
    tracker->until_ms = until_ms;
    tracker->asked_ms = tide_clock_mono_ms();
    return TIDE_OK;
}

enum tide_err tide__arrivals_begin(struct tide__arrival_tracker *tracker,
                                   const struct tide_source *source, int64_t data_ms,
                                   int64_t timeout_ms, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_wall_ms();
    const int64_t until_ms = data_ms > now_ms - BEHIND_MS ? data_ms : now_ms - BEHIND_MS;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&tracker->lock);
    if (tide_clock_mono_ms() < tracker->silent_ms)
        err = TIDE_ERR_UNAVAILABLE;
    /* The clock may have been ahead. */
    else if (data_ms > tracker->until_ms || tracker->until_ms > now_ms + AHEAD_MS)
        err = ask(tracker, source, until_ms, timeout_ms, diag);
    pthread_mutex_unlock(&tracker->lock);
    return err;
}

enum tide_err tide__arrivals_refresh(struct tide__arrival_tracker *tracker,
                                     const struct tide_source *source, int64_t timeout_ms,
                                     struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    pthread_mutex_lock(&tracker->lock);
    if (tracker->asked_ms != 0 && !tracker->has_failed)
        err = ask(tracker, source, tracker->until_ms, timeout_ms, diag);
    pthread_mutex_unlock(&tracker->lock);
    return err;
}

uint64_t tide__arrivals_recent(struct tide__arrival_tracker *tracker)
{
    uint64_t seen;

    pthread_mutex_lock(&tracker->lock);
    seen = tracker->recent[0];
    pthread_mutex_unlock(&tracker->lock);
    return seen;
}

void tide__arrivals_late(struct tide__arrival_tracker *tracker, uint64_t *seen,
                         struct tide_buf *out)
{
    pthread_mutex_lock(&tracker->lock);
    if (*seen < tracker->late_first)
        *seen = tracker->late_first;
    if (*seen < tracker->late_first + tracker->late_count)
        tide_buf_add(out, tracker->late + (*seen - tracker->late_first),
                     (tracker->late_first + tracker->late_count - *seen) * sizeof(*tracker->late));
    *seen = tracker->late_first + tracker->late_count;
    pthread_mutex_unlock(&tracker->lock);
}
