/* Chooses among the samples of HA replicas.
 *
 * The samples of all replicas are visited in the order of time. Each is judged by its neighbours:
 * the samples of every replica just before and just after it. It does not matter which of those
 * were chosen. So the choice at a time needs only the samples around it, and any two series that
 * have the same timestamps there choose alike, whatever happened to them before.
 *
 *     a   x       x       .       .       x       x       a has the higher priority
 *     b     x       x       x       x       x       x
 *           |       |       |       |       |
 *           |       |       |       |       a has values on both sides, and no gap
 *           |       |       chosen: no value of a is within half an interval
 *           |       too near to a value of a
 *           a has values on both sides, and no gap
 *
 * Replicas scrape at the same interval, but at different offsets. A gap of n scrapes in one replica
 * has n + 1 samples of the other. One of them is within half an interval of an end of the gap,
 * whatever the offset is. Leaving that one out gives n samples for n scrapes. */
#include "choice_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"

/* rate() extrapolates by up to 1.1 times the mean distance. With more distances than this, one that
 * is half as long cannot lower that below the interval. */
#define SHORT_RANGE_INTERVALS 7

/* The state of a pass over the points. */
struct scan {
    struct tide__choice *choice;
    int64_t ts_ms;
    size_t passed[TIDE__REPLICAS_MAX]; /* The number of points of each replica up to ts_ms. */
    int64_t interval_ms;               /* At ts_ms. */
};

/* ---- Neighbours ---- */

/* Returns the last point of a replica up to the time of the scan, or NULL. */
static const struct tide__point *before(const struct scan *scan, size_t replica)
{
    const size_t passed = scan->passed[replica];

    return passed == 0 ? NULL : &scan->choice->replicas[replica].items[passed - 1];
}

/* Returns the first point of a replica after the time of the scan, or NULL. */
static const struct tide__point *after(const struct scan *scan, size_t replica)
{
    const struct tide__points *points = &scan->choice->replicas[replica];

    return scan->passed[replica] == points->count ? NULL : &points->items[scan->passed[replica]];
}

/* Returns the point before the one that a replica has at the time of the scan, or NULL. */
static const struct tide__point *previous(const struct scan *scan, size_t replica)
{
    return scan->passed[replica] < 2 ? NULL : before(scan, replica) - 1;
}

static bool is_value(const struct tide__point *point)
{
    return point != NULL && point->type == TIDE__POINT_VALUE;
}

/* Returns how far a point is from the time of the scan. NULL is farther than any point. */
static int64_t distance_to(const struct scan *scan, const struct tide__point *point)
{
    if (point == NULL)
        return INT64_MAX;
    return point->ts_ms < scan->ts_ms ? tide__distance(point->ts_ms, scan->ts_ms)
                                      : tide__distance(scan->ts_ms, point->ts_ms);
}

/* Returns whether there is no gap between the time of the scan and a point, which may be NULL. */
static bool is_adjacent(const struct scan *scan, const struct tide__point *point)
{
    return !tide__is_gap(distance_to(scan, point), scan->interval_ms);
}

static bool outranks(const struct scan *scan, size_t replica, size_t other)
{
    const size_t leader = scan->choice->leader;

    return replica != other && (replica == leader || (other != leader && replica < other));
}

/* Returns whether a replica has values on both sides of the time of the scan, without a gap. */
static bool bridges(const struct scan *scan, size_t replica, int64_t interval_ms)
{
    const struct tide__point *first = before(scan, replica), *second = after(scan, replica);

    return is_value(first) && is_value(second) &&
           !tide__is_gap(tide__distance(first->ts_ms, second->ts_ms), interval_ms);
}

/* ---- The scrape interval ---- */

/* Returns the interval of a target that is scraped more rarely than TIDE__INTERVAL_MS_MAX, or else
 * that. It takes two distances that are about equal, since one long one is usually a gap. */
static int64_t estimate_slow_interval(const struct scan *scan)
{
    int64_t shortest_ms = INT64_MAX, second_ms = INT64_MAX;

    for (size_t replica = 0; replica < scan->choice->replica_count; replica++) {
        const struct tide__points *points = &scan->choice->replicas[replica];
        const size_t passed = scan->passed[replica], end = passed + TIDE__CONTEXT_SAMPLES;
        const size_t first = passed < TIDE__CONTEXT_SAMPLES ? 0 : passed - TIDE__CONTEXT_SAMPLES;

        for (size_t i = first; i + 1 < end && i + 1 < points->count; i++) {
            const struct tide__point *from = &points->items[i], *to = from + 1;
            const int64_t far_ms = tide_max_i64(distance_to(scan, from), distance_to(scan, to));
            const int64_t distance_ms = tide__distance(from->ts_ms, to->ts_ms);

            if (to->type == TIDE__POINT_MARKER || from->type == TIDE__POINT_MARKER ||
                distance_ms <= TIDE__INTERVAL_MS_MAX ||
                far_ms >
                    TIDE__CONTEXT_SAMPLES * tide_min_i64(distance_ms, TIDE_HEAD_INTERVAL_MS_MAX))
                continue;
            second_ms = tide_min_i64(second_ms, tide_max_i64(shortest_ms, distance_ms));
            shortest_ms = tide_min_i64(shortest_ms, distance_ms);
        }
    }
    if (second_ms == INT64_MAX || second_ms - shortest_ms > shortest_ms / 16)
        return TIDE__INTERVAL_MS_MAX;
    return tide_min_i64(second_ms, TIDE_HEAD_INTERVAL_MS_MAX);
}

/* Returns the second shortest distance between the points around the time of the scan. A distance
 * counts as no shorter than a third of how far away it is. That bounds what the result depends on:
 * nothing that is more than three intervals away. The distance to a marker can confirm the
 * shortest one, but is never the shortest: vmagent sends the markers of a removed target at once.
 */
static int64_t estimate_interval(const struct scan *scan)
{
    int64_t shortest_ms = TIDE__INTERVAL_MS_MAX, second_ms = TIDE__INTERVAL_MS_MAX;
    int64_t to_marker_ms = TIDE__INTERVAL_MS_MAX;

    for (size_t replica = 0; replica < scan->choice->replica_count; replica++) {
        const struct tide__points *points = &scan->choice->replicas[replica];
        const size_t passed = scan->passed[replica], end = passed + TIDE__CONTEXT_SAMPLES;
        const size_t first = passed < TIDE__CONTEXT_SAMPLES ? 0 : passed - TIDE__CONTEXT_SAMPLES;

        for (size_t i = first; i + 1 < end && i + 1 < points->count; i++) {
            const struct tide__point *from = &points->items[i], *to = from + 1;
            const int64_t far_ms = tide_max_i64(distance_to(scan, from), distance_to(scan, to));
            const int64_t distance_ms =
                tide_max_i64(tide__distance(from->ts_ms, to->ts_ms),
                             (far_ms + TIDE__CONTEXT_SAMPLES - 1) / TIDE__CONTEXT_SAMPLES);

            if (to->type == TIDE__POINT_MARKER) {
                to_marker_ms = tide_min_i64(to_marker_ms, distance_ms);
                continue;
            }
            second_ms = tide_min_i64(second_ms, tide_max_i64(shortest_ms, distance_ms));
            shortest_ms = tide_min_i64(shortest_ms, distance_ms);
        }
    }
    second_ms = tide_min_i64(second_ms, tide_max_i64(shortest_ms, to_marker_ms));
    TIDE_ASSERT(second_ms > 0);
    return second_ms < TIDE__INTERVAL_MS_MAX || scan->choice->caps_interval
               ? second_ms
               : estimate_slow_interval(scan);
}

int64_t tide__interval_at(const struct tide__choice *choice, int64_t ts_ms)
{
    struct scan scan = {.choice = (struct tide__choice *)choice, .ts_ms = ts_ms};

    for (size_t replica = 0; replica < choice->replica_count; replica++) {
        const struct tide__points *points = &choice->replicas[replica];
        size_t low = 0, high = points->count;

        TIDE_SEARCH(low, high, mid, points->items[mid].ts_ms <= ts_ms);
        scan.passed[replica] = low;
    }
    return estimate_interval(&scan);
}

/* Returns a lower bound of the interval at any time of the range, given the shortest distance
 * within the margin. Points beyond the margin could only give a third of that. */
static int64_t interval_bound(const struct tide__choice *choice, int64_t distance_min_ms)
{
    const int64_t beyond_ms = choice->margin_ms / TIDE__CONTEXT_SAMPLES;

    return tide_min_i64(tide_min_i64(distance_min_ms, beyond_ms), TIDE__INTERVAL_MS_MAX);
}

/* ---- Values ---- */

enum side { EARLIER, LATER };

static const struct tide__point *neighbour(const struct scan *scan, size_t replica, enum side side)
{
    return side == EARLIER ? before(scan, replica) : after(scan, replica);
}

static const struct tide__point *own_neighbour(const struct scan *scan, size_t replica,
                                               enum side side)
{
    return side == EARLIER ? previous(scan, replica) : after(scan, replica);
}

/* Returns whether the series goes on beyond the value of a replica, towards one side. */
static bool goes_on(const struct scan *scan, size_t replica, enum side side)
{
    const struct tide__point *own = own_neighbour(scan, replica, side);

    if (is_adjacent(scan, own))
        return is_value(own);
    for (size_t other = 0; other < scan->choice->replica_count; other++) {
        const struct tide__point *point = neighbour(scan, other, side);

        if (outranks(scan, other, replica) && is_value(point) && is_adjacent(scan, point))
            return true;
    }
    return false;
}

/* Returns how far a value must be from one of a higher priority, on that side of it, to begin or
 * end a series. That is an interval, with room for jitter.
 *
 * At the beginning of a series, the distance is a little more than an interval. Two replicas may
 * scrape a moment apart, and only the later one see the new series. It would then overlap with the
 * one that it replaces. Replicas evaluate a rule at the same times: the first result that arrives
 * for a time is an interval after the last one, and must not count as a gap yet. */
static int64_t edge_distance(const struct tide__choice *choice, int64_t interval_ms, enum side side)
{
    if (choice->is_sticky)
        return interval_ms + interval_ms / 8;
    return side == LATER ? interval_ms + interval_ms / 16 : interval_ms - interval_ms / 16;
}

/* This is a little less than a half, so that jitter rather adds a sample than loses one. */
static int64_t half_of(int64_t interval_ms)
{
    return interval_ms * 7 / 16;
}

/* Returns whether a query ends so near to the present that it sees all later samples. */
static bool reads_present(const struct tide__choice *choice, int64_t interval_ms)
{
    return choice->present_ms != INT64_MAX &&
           choice->maxt_ms >= choice->present_ms - TIDE__CONTEXT_SAMPLES * interval_ms;
}

/* Returns whether a query of the present ends after the next scrape of a replica was due, whose
 * last one was at last_ms. That replica may have been stopped. */
static bool is_overdue(const struct tide__choice *choice, int64_t last_ms, int64_t interval_ms)
{
    return reads_present(choice, interval_ms) && last_ms < choice->maxt_ms &&
           tide__distance(last_ms, choice->maxt_ms) > interval_ms + interval_ms / 16;
}

/* Returns whether a query reads the present, and a replica has the newest value of the series,
 * while a higher one is overdue. Nothing shows yet that the series goes on. But without that value,
 * the series would seem to have ended, and rates would dip. */
static bool stands_in(const struct scan *scan, size_t replica, size_t higher)
{
    return after(scan, replica) == NULL && after(scan, higher) == NULL &&
           is_overdue(scan->choice, before(scan, higher)->ts_ms, scan->interval_ms) &&
           !is_overdue(scan->choice, scan->ts_ms, scan->interval_ms);
}

/* Returns whether the value of a replica is too near to a value of one that outranks it. */
static bool is_too_near(const struct scan *scan, size_t replica, size_t higher, enum side side)
{
    const struct tide__point *other = neighbour(scan, higher, side);
    const struct tide__point *own = own_neighbour(scan, replica, side);
    const int64_t distance_ms = distance_to(scan, other), interval_ms = scan->interval_ms;

    if (!is_value(other) || distance_ms >= edge_distance(scan->choice, interval_ms, side))
        return false;
    if (distance_ms <= half_of(interval_ms))
        return true;
    /* With few samples, the estimate of the interval can be a gap. But if two scrapes of this
     * replica fit into the distance, the other one has missed some. */
    if (is_value(own) && distance_to(scan, own) <= distance_ms / 2)
        return false;
    if (side == EARLIER && stands_in(scan, replica, higher))
        return false;
    return !goes_on(scan, replica, side == EARLIER ? LATER : EARLIER);
}

/* Returns whether a point, which may be NULL, stands for a scrape, even one that has failed. */
static bool is_scrape(const struct tide__point *point)
{
    return point != NULL && point->type != TIDE__POINT_MARKER;
}

/* Returns whether the scrape of a replica has arrived for a time that another one has flushed all
 * around. It was then stored only because it fills a gap in the blocks. The few flushed points that
 * the head has kept must not overrule that, because they show neither the interval nor that the
 * series goes on before them. */
static bool fills_flushed_gap(const struct scan *scan, size_t replica, size_t other)
{
    const struct tide__point *first = before(scan, other), *second = after(scan, other);

    if (!is_scrape(second) || second->index != TIDE__POINT_FLUSHED)
        return false;
    if (first != NULL && first->index != TIDE__POINT_FLUSHED)
        return false;
    return is_scrape(before(scan, replica)) && before(scan, replica)->index != TIDE__POINT_FLUSHED;
}

static bool is_value_chosen(const struct scan *scan, size_t replica)
{
    for (size_t other = 0; other < scan->choice->replica_count; other++) {
        if (!outranks(scan, other, replica) || fills_flushed_gap(scan, replica, other))
            continue;
        if (bridges(scan, other, scan->interval_ms) || is_too_near(scan, replica, other, EARLIER) ||
            is_too_near(scan, replica, other, LATER))
            return false;
    }
    return true;
}

/* ---- Failures ---- */

/* Returns whether a replica has a value shortly before the time of the scan, and has not said yet
 * how its next scrape went. */
static bool is_undecided(const struct scan *scan, size_t replica)
{
    const struct tide__point *last = before(scan, replica), *next = after(scan, replica);

    if (!is_value(last) || !is_adjacent(scan, last))
        return false;
    return next == NULL ||
           tide__is_gap(tide__distance(last->ts_ms, next->ts_ms), scan->interval_ms);
}

/* Returns whether a point of a higher priority, which may be NULL, stands for the same scrape as a
 * failure. A target that stays down has one for each scrape, so these fill gaps as values do. */
static bool is_same_scrape(const struct scan *scan, const struct tide__point *failure,
                           const struct tide__point *higher)
{
    if (higher != NULL && higher->type == TIDE__POINT_DOWN && failure->type == TIDE__POINT_DOWN)
        return distance_to(scan, higher) <= half_of(scan->interval_ms);
    return distance_to(scan, higher) < scan->interval_ms;
}

/* Returns whether another replica makes the failure of a replica needless. */
static bool overrules(const struct scan *scan, size_t other, size_t replica)
{
    const struct tide__point *first = before(scan, other), *second = after(scan, other);
    const struct tide__point *failure = before(scan, replica), *own = previous(scan, replica);

    if (bridges(scan, other, scan->interval_ms))
        return true;
    if (is_value(first) && first->ts_ms == scan->ts_ms)
        return true;
    if (!outranks(scan, other, replica) || is_undecided(scan, other))
        return false;
    if (is_same_scrape(scan, failure, second))
        return true;
    if (failure->type == TIDE__POINT_DOWN && first != NULL && second != NULL &&
        !tide__is_gap(tide__distance(first->ts_ms, second->ts_ms), scan->interval_ms))
        return true;
    /* An earlier failure has not ended the series if this replica had a value since. */
    return is_same_scrape(scan, failure, first) && (!is_value(own) || own->ts_ms < first->ts_ms);
}

static bool has_value_soon(const struct scan *scan)
{
    for (size_t replica = 0; replica < scan->choice->replica_count; replica++)
        if (is_value(after(scan, replica)) && is_adjacent(scan, after(scan, replica)))
            return true;
    return false;
}

/* Returns whether a failure is chosen, and sets *ts_ms to the time at which it takes effect. */
static bool is_failure_chosen(const struct scan *scan, size_t replica, int64_t *ts_ms)
{
    *ts_ms = scan->ts_ms;
    for (size_t other = 0; other < scan->choice->replica_count; other++) {
        if (other == replica || fills_flushed_gap(scan, replica, other))
            continue;
        if (overrules(scan, other, replica))
            return false;
        if (is_undecided(scan, other))
            *ts_ms = tide_max_i64(*ts_ms,
                                  before(scan, other)->ts_ms + tide__gap_after(scan->interval_ms));
    }
    if (*ts_ms == scan->ts_ms)
        return true;
    if (scan->ts_ms < scan->choice->cut_ms)
        *ts_ms = tide_min_i64(*ts_ms, scan->choice->cut_ms - 1);
    /* A marker is sent only once, so it must take effect if the other replica never says more.
     * A target that is down is reported again at the next scrape. */
    return before(scan, replica)->type == TIDE__POINT_MARKER && !has_value_soon(scan);
}

/* ---- The pass ---- */

struct pass {
    struct scan scan;
    int64_t interval_min_ms; /* A lower bound of the interval. */
    bool is_certain;
    const struct tide__point *last; /* The point that was chosen last, or NULL. */
    size_t last_replica;
    int64_t last_ms; /* When it took effect. */
    struct tide__chosen *out;
    size_t count;
};

static int64_t shortest_distance(const struct tide__choice *choice)
{
    int64_t shortest_ms = INT64_MAX;

    for (size_t replica = 0; replica < choice->replica_count; replica++) {
        const struct tide__point *items = choice->replicas[replica].items;

        for (size_t i = 1; i < choice->replicas[replica].count; i++)
            shortest_ms =
                tide_min_i64(shortest_ms, tide__distance(items[i - 1].ts_ms, items[i].ts_ms));
    }
    return shortest_ms;
}

/* Moves the scan to the next time at which there is a point. Returns false at the end. */
static bool advance(struct scan *scan)
{
    const size_t count = scan->choice->replica_count;
    int64_t next_ms = INT64_MAX;

    for (size_t replica = 0; replica < count; replica++)
        if (after(scan, replica) != NULL)
            next_ms = tide_min_i64(next_ms, after(scan, replica)->ts_ms);
    if (next_ms == INT64_MAX || next_ms > scan->choice->maxt_ms)
        return false;
    scan->ts_ms = next_ms;
    for (size_t replica = 0; replica < count; replica++)
        if (after(scan, replica) != NULL && after(scan, replica)->ts_ms == next_ms)
            scan->passed[replica]++;
    return true;
}

/* Notes whether the margin has all the context of a point that matters for the range. An earlier
 * one can be a marker that takes effect within it, or the last value before a change of replica. */
static void check_margin(struct pass *pass, const struct tide__point *point)
{
    const struct scan *scan = &pass->scan;
    const struct tide__choice *choice = scan->choice;
    /* Points beyond the margin may prove a longer interval. */
    const int64_t interval_ms =
        scan->interval_ms < TIDE__INTERVAL_MS_MAX ? scan->interval_ms : TIDE_HEAD_INTERVAL_MS_MAX;
    int64_t early_ms = 0;

    if (point->ts_ms < choice->mint_ms) {
        early_ms = tide__distance(point->ts_ms, choice->mint_ms);
        if (tide__is_gap(early_ms, scan->interval_ms))
            return;
    }
    if (early_ms + TIDE__CONTEXT_SAMPLES * interval_ms > choice->margin_ms)
        pass->is_certain = false;
}

/* Returns whether the value of a replica would be a counter reset after the last chosen one, which
 * is of another replica, although neither has seen one. The two were then read in the wrong order,
 * because a scrape was slow or the clocks differ.
 *
 * It is the later value that is left out. The series of the scrape in which it is not lower have
 * the same value in both samples, so all of them show the same moment. */
static bool is_false_reset(const struct pass *pass, size_t replica)
{
    const struct scan *scan = &pass->scan;
    const struct tide__points *others = &scan->choice->replicas[pass->last_replica];
    const struct tide__point *point = before(scan, replica), *own = previous(scan, replica);
    const struct tide__point *last = pass->last, *next = last + 1;

    if (distance_to(scan, last) >= scan->interval_ms)
        return false;
    if (is_value(own) && is_adjacent(scan, own) && point->value < own->value)
        return false;
    return next == others->items + others->count || !is_value(next) || !is_adjacent(scan, next) ||
           next->value >= last->value;
}

/* Returns whether the point of a replica at the time of the scan is chosen, and sets *ts_ms to the
 * time at which it takes effect. Most points are decided without an estimate of the interval. */
static bool is_chosen(struct pass *pass, size_t replica, int64_t *ts_ms)
{
    struct scan *scan = &pass->scan;
    const struct tide__point *point = before(scan, replica);
    const size_t leader = scan->choice->leader;
    const bool falls = point->is_counter && is_value(point) && is_value(pass->last) &&
                       pass->last_replica != replica && point->value < pass->last->value;

    *ts_ms = point->ts_ms;
    if (replica == leader && is_value(point) && !falls)
        return true;
    if (replica != leader && bridges(scan, leader, pass->interval_min_ms) &&
        !fills_flushed_gap(scan, replica, leader))
        return false;
    scan->interval_ms = estimate_interval(scan);
    check_margin(pass, point);
    if (!is_value(point))
        return is_failure_chosen(scan, replica, ts_ms);
    return is_value_chosen(scan, replica) && !(falls && is_false_reset(pass, replica));
}

static void take(struct pass *pass, size_t replica, int64_t ts_ms)
{
    struct tide__choice *choice = pass->scan.choice;
    const struct tide__point *point = before(&pass->scan, replica);
    const bool is_flushed = point->index == TIDE__POINT_FLUSHED;
    const bool breaks_sequence = pass->last != NULL && pass->last != previous(&pass->scan, replica);

    pass->last = point;
    pass->last_replica = replica;
    pass->last_ms = ts_ms;
    if (is_flushed)
        return;
    if (choice->is_sticky && is_value(point))
        choice->leader = replica;
    if (ts_ms >= choice->mint_ms && ts_ms <= choice->maxt_ms)
        pass->out[pass->count++] =
            (struct tide__chosen){ts_ms, point->index, (uint8_t)replica, breaks_sequence};
}

/* Chooses at most one of the points at the time of the scan. */
static void choose_at(struct pass *pass)
{
    const struct scan *scan = &pass->scan;

    for (size_t replica = 0; replica < scan->choice->replica_count; replica++) {
        const struct tide__point *point = before(scan, replica);

        if (point != NULL && point->leads && point->ts_ms == scan->ts_ms)
            scan->choice->leader = replica;
    }
    for (size_t replica = 0; replica < scan->choice->replica_count; replica++) {
        const struct tide__point *point = before(scan, replica);
        int64_t ts_ms;

        if (point == NULL || point->ts_ms != scan->ts_ms || !is_chosen(pass, replica, &ts_ms))
            continue;
        /* A marker that takes effect later has been overtaken by this point. */
        if (pass->last != NULL && pass->last_ms >= ts_ms) {
            if (!is_value(point))
                continue;
            while (pass->count > 0 && pass->out[pass->count - 1].ts_ms >= ts_ms)
                pass->count--;
        }
        take(pass, replica, ts_ms);
        return;
    }
}

/* Returns whether a replica has values without a gap from before the range until its end, which is
 * the present. The range has few scrapes. */
static bool fills_short_range(const struct tide__choice *choice, const struct tide__points *points,
                              int64_t interval_ms)
{
    const struct tide__point *point = &points->items[points->count - 1];

    if (!reads_present(choice, interval_ms) || point->ts_ms > choice->maxt_ms ||
        is_overdue(choice, point->ts_ms, interval_ms) ||
        tide__distance(choice->mint_ms, choice->maxt_ms) > SHORT_RANGE_INTERVALS * interval_ms)
        return false;
    for (; is_value(point) && point->ts_ms >= choice->mint_ms && point > points->items; point--)
        if (tide__is_gap(tide__distance(point[-1].ts_ms, point->ts_ms), interval_ms))
            return false;
    return is_value(point) && point->ts_ms < choice->mint_ms;
}

/* Returns the replica that gets the first place. A change of replica shortens one distance. Among
 * few samples, rate() then takes the interval for shorter than it is, and does not extrapolate to
 * the start of its window. So once the leader has stopped, a short query of the present follows
 * another replica from its start. */
static size_t leader_of(const struct tide__choice *choice)
{
    const struct tide__points *leading = &choice->replicas[choice->leader];

    if (choice->is_sticky || choice->present_ms == INT64_MAX || leading->count == 0)
        return choice->leader;
    for (size_t i = 0; i < choice->replica_count; i++) {
        const struct tide__points *points = &choice->replicas[i];
        const int64_t stopped_ms = leading->items[leading->count - 1].ts_ms;
        const int64_t last_ms =
            points->count == 0 ? INT64_MIN : points->items[points->count - 1].ts_ms;
        int64_t interval_ms;

        if (last_ms <= stopped_ms || stopped_ms < choice->mint_ms)
            continue;
        interval_ms = tide__interval_at(choice, last_ms);
        if (tide__distance(stopped_ms, last_ms) > interval_ms &&
            fills_short_range(choice, points, interval_ms))
            return i;
    }
    return choice->leader;
}

bool tide__choose(struct tide__choice *choice, struct tide__chosen *out, size_t *count)
{
    struct pass pass = {.scan.choice = choice,
                        .interval_min_ms = interval_bound(choice, shortest_distance(choice)),
                        .is_certain = true,
                        .out = out};

    TIDE_ASSERT(choice->replica_count <= TIDE__REPLICAS_MAX);
    TIDE_ASSERT(choice->leader < choice->replica_count);
    choice->leader = leader_of(choice);
    while (advance(&pass.scan))
        choose_at(&pass);
    TIDE_ASSERT(pass.is_certain || choice->margin_ms < TIDE__SLOW_MARGIN_MS);
    *count = pass.count;
    return pass.is_certain;
}

/* ---- Open choices ---- */

size_t tide__find_awaited(const struct tide__last_point *lasts, size_t count, int64_t since_ms,
                          int64_t interval_ms)
{
    const int64_t edge_ms = edge_distance(&(struct tide__choice){0}, interval_ms, EARLIER);
    size_t first = 0;

    while (first < count && lasts[first].ts_ms < since_ms)
        first++;
    for (size_t i = first + 1; i < count && lasts[first].type == TIDE__POINT_VALUE; i++)
        if (lasts[i].type != TIDE__POINT_MARKER && lasts[i].ts_ms > lasts[first].ts_ms &&
            (lasts[first].is_forgotten ||
             tide__distance(lasts[first].ts_ms, lasts[i].ts_ms) >= edge_ms))
            return first;
    return count;
}

/* ---- Series without gaps ---- */

void tide__spacing_add(struct tide__spacing *spacing, const int64_t *times_ms, size_t count)
{
    size_t i = 0;

    if (spacing->count == 0 && count > 0)
        *spacing = (struct tide__spacing){.first_ms = times_ms[0],
                                          .second_ms = INT64_MAX,
                                          .before_last_ms = INT64_MIN,
                                          .last_ms = times_ms[i++],
                                          .distance_min_ms = INT64_MAX};
    if (i < count && spacing->second_ms == INT64_MAX)
        spacing->second_ms = times_ms[i];
    spacing->count += count;
    for (; i < count; i++) {
        const int64_t distance_ms = tide__distance(spacing->last_ms, times_ms[i]);

        spacing->distance_min_ms = tide_min_i64(spacing->distance_min_ms, distance_ms);
        spacing->distance_max_ms = tide_max_i64(spacing->distance_max_ms, distance_ms);
        spacing->before_last_ms = spacing->last_ms;
        spacing->last_ms = times_ms[i];
    }
}

/* Returns whether nothing is chosen in the range before the first value of the first replica. One
 * other replica may have begun the series just before it. */
static bool begins_steadily(const struct tide__spacing *replicas, size_t count,
                            const struct tide__choice *choice, int64_t interval_ms)
{
    const int64_t first_ms = replicas[0].first_ms;
    size_t earlier = 0;

    /* A value of another replica before it could make the first value a false reset. */
    if (first_ms < choice->mint_ms)
        return true;
    for (size_t i = 1; i < count; i++) {
        if (replicas[i].first_ms >= first_ms)
            continue;
        if (replicas[i].second_ms < first_ms || tide__distance(replicas[i].first_ms, first_ms) >=
                                                    edge_distance(choice, interval_ms, LATER))
            return false;
        earlier++;
    }
    return earlier <= 1;
}

/* Returns whether nothing is chosen in the range after the last value of the first replica. One
 * other replica may have scraped since. */
static bool ends_steadily(const struct tide__spacing *replicas, size_t count,
                          const struct tide__choice *choice, int64_t interval_ms)
{
    const int64_t last_ms = replicas[0].last_ms;
    size_t later = 0;

    if (last_ms >= choice->maxt_ms)
        return true;
    for (size_t i = 1; i < count; i++) {
        const struct tide__spacing *other = &replicas[i];

        if (other->last_ms <= last_ms)
            continue;
        if (other->before_last_ms > last_ms ||
            tide__distance(last_ms, other->last_ms) >= edge_distance(choice, interval_ms, EARLIER))
            return false;
        if (is_overdue(choice, last_ms, interval_ms) &&
            tide__distance(last_ms, other->last_ms) > half_of(interval_ms))
            return false;
        /* A marker would take effect more than an interval after the last value. */
        if (!other->ends_with_value && tide__distance(last_ms, choice->maxt_ms) >= interval_ms)
            return false;
        later++;
    }
    return later <= 1;
}

bool tide__is_steady(const struct tide__spacing *replicas, size_t count,
                     const struct tide__choice *choice, int64_t *interval_ms)
{
    int64_t distance_min_ms = INT64_MAX;

    /* With fewer points, the interval could be so long that points beyond the margin matter. */
    if (replicas[0].count < TIDE__CONTEXT_SAMPLES)
        return false;
    for (size_t i = 0; i < count; i++)
        distance_min_ms = tide_min_i64(distance_min_ms, replicas[i].distance_min_ms);
    *interval_ms = interval_bound(choice, distance_min_ms);
    return !tide__is_gap(replicas[0].distance_max_ms, *interval_ms) &&
           begins_steadily(replicas, count, choice, *interval_ms) &&
           ends_steadily(replicas, count, choice, *interval_ms);
}
