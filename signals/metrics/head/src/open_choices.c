/* Keeps the samples whose choice is still open out of a flush.
 *
 * A flush on request or under memory pressure takes the newest samples, too. If the preferred
 * replica is behind, it would choose those of the other one for good, and only in the series whose
 * queue or shard is behind just then. So the seal defers them, as if they had arrived after it. The
 * flush and its vacuum need to know nothing else. */
#include "head_private.h"
#include "query/replicas_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"

/* The replicas of one series, by falling priority. One more may be known only from blocks. */
struct replicas {
    uint32_t refs[TIDE__REPLICAS_MAX + 1];
    struct tide__last_point lasts[TIDE__REPLICAS_MAX + 1];
    size_t count;
};

/* Returns the type of the newest sample of a record, which has this time. */
static uint8_t newest_type(const struct tide_head *head, uint32_t ref, uint32_t traits,
                           int64_t ts_ms)
{
    const struct tide__record *r = tide__record(&head->records, ref);

    if (tide__ends_stale(head, ref, ts_ms))
        return TIDE__POINT_MARKER;
    if (r->count == 0 || tide__open_last_ms(head, r) != ts_ms)
        return TIDE__POINT_VALUE;
    return (traits & TIDE__TRAIT_UP) != 0 && tide_value(r->open.last) == 0 ? TIDE__POINT_DOWN
                                                                           : TIDE__POINT_VALUE;
}

static struct tide__last_point last_of(const struct tide_head *head, uint32_t ref, uint32_t traits)
{
    const struct tide__tail *tail = tide__tail(head->replicas, ref);
    struct tide__last_point last = {.ts_ms = INT64_MIN};

    if (tide__newest_ms(head, ref, tide__record(&head->records, ref), &last.ts_ms))
        last.type = newest_type(head, ref, traits, last.ts_ms);
    if (tail != NULL && tail->last_ms > last.ts_ms)
        last = (struct tide__last_point){.ts_ms = tail->last_ms, .type = tail->last_type};
    return last;
}

static void list_replicas(const struct tide_head *head, uint32_t series, struct replicas *out)
{
    out->count = tide__list_records(head, series, out->refs);
    for (size_t i = 0; i < out->count; i++)
        out->lasts[i] =
            last_of(head, out->refs[i], tide__replica_set(head->replicas, series)->traits);
}

/* Adds the last flushed sample of a series, unless the head knows it. An eviction forgets tails. */
static void add_flushed(const struct tide_head *head, const struct tide_head_last_flushed *flushed,
                        struct replicas *r)
{
    size_t at = 0;

    while (at < r->count && tide__replica_id(head, r->refs[at]) < flushed->replica)
        at++;
    if (at == r->count || tide__replica_id(head, r->refs[at]) != flushed->replica) {
        memmove(&r->refs[at + 1], &r->refs[at], (r->count - at) * sizeof(r->refs[0]));
        memmove(&r->lasts[at + 1], &r->lasts[at], (r->count - at) * sizeof(r->lasts[0]));
        r->count++;
        r->refs[at] = TIDE_PUSH_NEW;
    } else if (r->lasts[at].ts_ms >= flushed->ts_ms) {
        return;
    }
    r->lasts[at] = (struct tide__last_point){.ts_ms = flushed->ts_ms, .is_forgotten = true};
}

/* Returns a lower bound of the scrape interval. */
static int64_t interval_of(const struct tide_head *head, uint32_t series, int64_t max_ms)
{
    const int64_t distance_ms =
        tide_min_i64(tide__shortest_distance(head->replicas, series), max_ms);

    /* The distance is rounded up to seconds. */
    return distance_ms == 0 ? TIDE__INTERVAL_MS_MAX : distance_ms - 1000;
}

/* The results of rules belong to no scrape, so they need not choose alike. */
static bool can_wait(const struct tide__replica_set *set)
{
    return set->first != 0 && (set->traits & TIDE__TRAIT_STICKY) == 0;
}

static enum tide_err defer_series(struct tide_head *head, uint32_t series,
                                  struct tide_head_open_choices *open)
{
    struct tide_head_last_flushed flushed;
    struct replicas r;
    size_t awaited;
    enum tide_err err = TIDE_OK;

    list_replicas(head, series, &r);
    if (open->last_flushed(open->context, series, &flushed))
        add_flushed(head, &flushed, &r);
    awaited = tide__find_awaited(r.lasts, r.count, open->since_ms,
                                 interval_of(head, series, TIDE__INTERVAL_MS_MAX));
    for (size_t i = awaited + 1; err == TIDE_OK && i < r.count; i++) {
        const int64_t from_ms = r.lasts[awaited].ts_ms + 1;
        struct tide__deferred_times *times = NULL;
        int64_t newest_ms;

        if (from_ms >= open->cut_ms || r.refs[i] == TIDE_PUSH_NEW ||
            !tide__newest_ms(head, r.refs[i], tide__record(&head->records, r.refs[i]),
                             &newest_ms) ||
            newest_ms < from_ms)
            continue;
        TIDE_CODE_PROBE("head: a flush leaves the samples whose choice is open");
        open->deferred_ms = tide_min_i64(open->deferred_ms, from_ms);
        err = tide__deferred_times_begin(head->replicas, r.refs[i], from_ms, &times);
    }
    return err;
}

/* Goes on from series *ref. Returns TIDE_END after the last one. */
static enum tide_err defer_slice(struct tide_head *head, uint32_t *ref,
                                 struct tide_head_open_choices *open)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < tide_knobs.head_truncate_slice_series; i++, ++*ref) {
        const struct tide__replica_set *set =
            tide_sparse_next(&head->replicas->sets, ref, sizeof(*set));

        if (set == NULL)
            return TIDE_END;
        if (can_wait(set))
            err = defer_series(head, *ref, open);
    }
    return err;
}

enum tide_err tide_head_defer_open_choices(struct tide_head *head,
                                           struct tide_head_open_choices *open)
{
    uint32_t ref = 0;
    enum tide_err err = head->replicas == NULL ? TIDE_END : TIDE_OK;

    TIDE_ASSERT(head->truncation == NULL);
    while (err == TIDE_OK) {
        tide__head_lock_write(head);
        err = defer_slice(head, &ref, open);
        tide__head_unlock(head);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static int64_t awaited_ms_of(const struct tide_head *head, uint32_t series, int64_t since_ms)
{
    const int64_t interval_ms = interval_of(head, series, TIDE_HEAD_INTERVAL_MS_MAX);
    struct replicas r;
    size_t awaited;

    list_replicas(head, series, &r);
    awaited = tide__find_awaited(r.lasts, r.count, since_ms, interval_ms);
    return awaited < r.count ? r.lasts[awaited].ts_ms + interval_ms : INT64_MAX;
}

int64_t tide_head_awaited_ms(struct tide_head *head, int64_t since_ms)
{
    int64_t awaited_ms = INT64_MAX;
    bool goes_on = true;

    for (uint32_t ref = 0; goes_on;) {
        tide__head_lock_read(head);
        goes_on = head->replicas != NULL;
        for (size_t i = 0; goes_on && i < tide_knobs.head_truncate_slice_series; i++, ref++) {
            const struct tide__replica_set *set =
                tide_sparse_next(&head->replicas->sets, &ref, sizeof(*set));

            goes_on = set != NULL;
            if (goes_on && can_wait(set))
                awaited_ms = tide_min_i64(awaited_ms, awaited_ms_of(head, ref, since_ms));
        }
        tide__head_unlock(head);
    }
    return awaited_ms;
}
