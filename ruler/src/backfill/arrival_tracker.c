#include "arrival_tracker_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* Late samples that are remembered until all groups have heard of them. Then the older half
 * becomes one item. */
#define LATE_MAX 65536u
/* Shards are not asked more often than this. */
#define PAUSE_MS 100
/* After a question that was long without an answer, rules are evaluated for this time without
 * asking. Otherwise each group of the tenant would wait for the timeout, one after the other. */
#define SILENCE_MS 10000
/* Shards are asked about times that are at most so far from now, also when moments are made up. */
#define BEHIND_MS 30000
#define AHEAD_MS 30000
/* Others take the groups of a ruler over within this time. */
#define RECENT_MS 30000

struct tide__watch {
    struct tide__watch *next;
    struct tide_buf tenant;

    pthread_mutex_t lock;   /* Guards the fields below. Held while the shards are asked. */
    int64_t until_ms;       /* Late samples are known up to this time. */
    int64_t asked_ms;       /* Monotonic clock. */
    int64_t silent_ms;      /* Monotonic clock: no questions until then. */
    bool has_failed;        /* The last question got no answer. */
    uint64_t delays;        /* Copied from struct tide_arrivals. */
    struct tide_buf places; /* struct tide_arrivals_place, of the last answers. */
    struct tide_late_samples *late;
    size_t late_count, late_capacity;
    uint64_t late_first; /* How many were found before late[0]. */
    /* How many had been found at two times that are at least RECENT_MS apart, older first. */
    uint64_t recent[2];
    int64_t recent_ms; /* Monotonic clock: the second of them. */
};

struct tide__watches {
    pthread_mutex_t lock;
    struct tide__watch *first;
};

enum tide_err tide__watches_new(struct tide__watches **out)
{
    struct tide__watches *watches = tide_mem_new(sizeof(*watches));

    if (watches == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&watches->lock, NULL);
    *out = watches;
    return TIDE_OK;
}

void tide__watches_free(struct tide__watches *watches)
{
    struct tide__watch *next;

    if (watches == NULL)
        return;
    for (struct tide__watch *watch = watches->first; watch != NULL; watch = next) {
        next = watch->next;
        pthread_mutex_destroy(&watch->lock);
        tide_mem_free(watch->late);
        tide_buf_deinit(&watch->places);
        tide_buf_deinit(&watch->tenant);
        tide_mem_free(watch);
    }
    pthread_mutex_destroy(&watches->lock);
    tide_mem_free(watches);
}

struct tide__watch *tide__watch_of(struct tide__watches *watches, struct tide_slice tenant)
{
    struct tide__watch *watch;

    pthread_mutex_lock(&watches->lock);
    for (watch = watches->first; watch != NULL; watch = watch->next)
        if (tide_slice_eq(tide_buf_view(&watch->tenant), tenant))
            break;
    if (watch == NULL && (watch = tide_mem_new(sizeof(*watch))) != NULL) {
        tide_buf_slice(&watch->tenant, tenant);
        pthread_mutex_init(&watch->lock, NULL);
        watch->next = watches->first;
        watches->first = watch;
    }
    pthread_mutex_unlock(&watches->lock);
    return watch;
}

int64_t tide__watch_wait_ms(struct tide__watch *watch, int64_t wait_max_ms, bool *is_partial)
{
    const uint64_t in_time = ((uint64_t)1 << (wait_max_ms / TIDE_DELAY_MS)) - 1;
    int64_t wait_ms = 0;
    uint64_t delays;

    pthread_mutex_lock(&watch->lock);
    delays = watch->delays;
    pthread_mutex_unlock(&watch->lock);
    /* Waiting is of no use for samples that come later still. */
    *is_partial = (delays & ~in_time) != 0;
    for (delays &= in_time; delays != 0; delays >>= 1)
        wait_ms += TIDE_DELAY_MS;
    return wait_ms;
}

int64_t tide__watch_pause_ms(struct tide__watch *watch, int64_t data_ms)
{
    int64_t pause_ms;

    pthread_mutex_lock(&watch->lock);
    pause_ms = data_ms <= watch->until_ms ? 0 : watch->asked_ms + PAUSE_MS - tide_clock_mono_ms();
    pthread_mutex_unlock(&watch->lock);
    return pause_ms > 0 ? pause_ms : 0;
}

/* ---- Asking the shards ---- */

struct asking {
    struct tide__watch *watch;
    struct tide_buf places;
    uint64_t delays;
};

/* Joins the oldest late samples into one item for any metrics. count is above 0. */
static void join_late(struct tide__watch *watch, size_t count)
{
    struct tide_late_samples *all = &watch->late[count - 1];

    for (size_t i = 0; i + 1 < count; i++) {
        all->min_ms = watch->late[i].min_ms < all->min_ms ? watch->late[i].min_ms : all->min_ms;
        all->max_ms = watch->late[i].max_ms > all->max_ms ? watch->late[i].max_ms : all->max_ms;
    }
    all->metric = 0;
    watch->late_first += count - 1;
    watch->late_count -= count - 1;
    memmove(watch->late, all, watch->late_count * sizeof(*watch->late));
}

/* Without memory, the samples lead to no corrections. */
static void add_late(struct tide__watch *watch, struct tide_late_samples late)
{
    if (watch->late_count == LATE_MAX)
        join_late(watch, LATE_MAX / 2);
    if (tide_mem_grow((void **)&watch->late, &watch->late_capacity, watch->late_count + 1,
                      sizeof(late)) == TIDE_OK)
        watch->late[watch->late_count++] = late;
}

static bool take_answer(void *context, const union tide_answer *answer)
{
    struct asking *asking = context;
    const struct tide_arrivals *a = &answer->arrivals;
    const struct tide_arrivals_place place = {a->memory, a->place};

    tide_buf_add(&asking->places, &place, sizeof(place));
    asking->delays |= a->delays;
    for (size_t i = 0; i < a->late_count; i++)
        add_late(asking->watch, a->late[i]);
    return true;
}

static void note_recent(struct tide__watch *watch, int64_t now_ms)
{
    if (now_ms - watch->recent_ms < RECENT_MS)
        return;
    watch->recent[0] = watch->recent[1];
    watch->recent[1] = watch->late_first + watch->late_count;
    watch->recent_ms = now_ms;
}

static enum tide_err ask(struct tide__watch *watch, const struct tide_source *source,
                         int64_t until_ms, int64_t timeout_ms, struct tide_diag *diag)
{
    const struct tide_question question = {
        .ask = TIDE_ASK_ARRIVALS,
        .select = {.tenant = tide_buf_view(&watch->tenant), .maxt_ms = until_ms},
        .name = tide_buf_view(&watch->places)};
    struct asking asking = {.watch = watch};
    const int64_t start_ms = tide_clock_mono_ms();
    struct tide_query_limits limits = {.deadline_mono_ms = start_ms + timeout_ms};
    const struct tide_answer_sink sink = {&asking, take_answer};
    enum tide_err err;

    note_recent(watch, start_ms);
    err = source->ask(source->context, &question, &limits, sink, diag);
    if (err == TIDE_OK)
        err = tide_buf_ok(&asking.places);
    if (err != TIDE_OK) {
        if (tide_clock_mono_ms() - start_ms >= timeout_ms / 2)
            watch->silent_ms = tide_clock_mono_ms() + SILENCE_MS;
        watch->has_failed = true;
        tide_buf_deinit(&asking.places);
        return err;
    }
    tide_buf_deinit(&watch->places);
    watch->places = asking.places;
    watch->delays = asking.delays;
    watch->has_failed = false;
    watch->until_ms = until_ms;
    watch->asked_ms = tide_clock_mono_ms();
    return TIDE_OK;
}

enum tide_err tide__watch_begin(struct tide__watch *watch, const struct tide_source *source,
                                int64_t data_ms, int64_t timeout_ms, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_wall_ms();
    const int64_t until_ms = data_ms > now_ms - BEHIND_MS ? data_ms : now_ms - BEHIND_MS;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&watch->lock);
    if (tide_clock_mono_ms() < watch->silent_ms)
        err = TIDE_ERR_UNAVAILABLE;
    /* The clock may have been ahead. */
    else if (data_ms > watch->until_ms || watch->until_ms > now_ms + AHEAD_MS)
        err = ask(watch, source, until_ms, timeout_ms, diag);
    pthread_mutex_unlock(&watch->lock);
    return err;
}

enum tide_err tide__watch_again(struct tide__watch *watch, const struct tide_source *source,
                                int64_t timeout_ms, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    pthread_mutex_lock(&watch->lock);
    if (watch->asked_ms != 0 && !watch->has_failed)
        err = ask(watch, source, watch->until_ms, timeout_ms, diag);
    pthread_mutex_unlock(&watch->lock);
    return err;
}

uint64_t tide__watch_recent(struct tide__watch *watch)
{
    uint64_t seen;

    pthread_mutex_lock(&watch->lock);
    seen = watch->recent[0];
    pthread_mutex_unlock(&watch->lock);
    return seen;
}

void tide__watch_late(struct tide__watch *watch, uint64_t *seen, struct tide_buf *out)
{
    pthread_mutex_lock(&watch->lock);
    if (*seen < watch->late_first)
        *seen = watch->late_first;
    if (*seen < watch->late_first + watch->late_count)
        tide_buf_add(out, watch->late + (*seen - watch->late_first),
                     (watch->late_first + watch->late_count - *seen) * sizeof(*watch->late));
    *seen = watch->late_first + watch->late_count;
    pthread_mutex_unlock(&watch->lock);
}
