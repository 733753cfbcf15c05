/* The minima and maxima of overlapping windows, and their times, in linear time.
 *
 * The borders of all windows divide the samples into runs, which enter and leave a window as a
 * whole. A queue holds the runs that may still have the maximum: a run is dropped when a later one
 * has a greater value, because that one stays longer. So the values in the queue do not rise, and
 * its first run has the maximum of the window. Each run is added and removed once. Source: Lemire,
 * "Streaming Maximum-Minimum Filter Using No More than Three Comparisons per Element" (2006). */
#include "over_time_private.h"

#include "tide/base/assert.h"

/* A run, and its extreme, which is not NaN. */
struct run {
    double value;
    uint32_t first; /* The index of its first sample. */
    uint32_t best;  /* That of the extreme, if its time is needed. */
};

struct queue {
    const double *values;
    double sign; /* 1 for the maximum, -1 for the minimum. */
    /* Among equal values the last one counts. Otherwise the first: it may be -0. */
    bool finds_time;
    struct run *runs;
    size_t head, tail;
};

/* Adds the run of the samples from `first` to end - 1. */
static void queue_add(struct queue *q, uint32_t first, uint32_t end)
{
    struct run run = {.value = q->values[first], .first = first, .best = first};

    if (q->finds_time) {
        run.best = tide__last_extreme(q->values, first, end, q->sign);
        run.value = q->values[run.best];
    } else if (end - first > 1) {
        run.value = tide__window_reduce(q->sign > 0 ? TIDE__REDUCE_MAX : TIDE__REDUCE_MIN,
                                        q->values + first, end - first);
    }
    if (isnan(run.value))
        return;
    for (; q->tail > q->head; q->tail--) {
        const double before = q->runs[q->tail - 1].value;

        if (q->sign * before > q->sign * run.value || (before == run.value && !q->finds_time))
            break;
    }
    q->runs[q->tail++] = run;
}

static enum tide_err slide(const struct tide__range_args *args, double sign, bool finds_time)
{
    const struct tide__windows *w = args->windows;
    struct queue q = {
        .values = args->values, .sign = sign, .finds_time = finds_time, .runs = args->scratch};
    uint32_t next = 0; /* The first sample that has not entered. */
    size_t later = 0;  /* The first step whose window begins after that sample. */

    if (args->histograms != NULL)
        return TIDE_ERR_UNSUPPORTED;
    for (size_t s = 0; s < w->step_count; s++) {
        struct run best;

        if (w->hi[s] == w->lo[s])
            continue;
        if (next < w->lo[s])
            next = w->lo[s];
        while (next < w->hi[s]) {
            uint32_t end = w->hi[s];

            while (later < w->step_count && w->lo[later] <= next)
                later++;
            if (later < w->step_count && w->lo[later] < end)
                end = w->lo[later];
            queue_add(&q, next, end);
            next = end;
        }
        while (q.head < q.tail && q.runs[q.head].first < w->lo[s])
            q.head++;
        /* If the queue is empty, all values are NaN. */
        best = q.head < q.tail ? q.runs[q.head]
                               : (struct run){.value = args->values[next - 1], .best = next - 1};
        args->out[s] = finds_time ? (double)w->times_ms[best.best] / 1000 : best.value;
    }
    TIDE_ASSERT(q.tail <= w->count); /* The scratch memory has room for that many. */
    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
    return TIDE_OK;
}

enum tide_err tide__slide_min_over_time(const struct tide__function *function,
                                        const struct tide__range_args *args)
{
    (void)function;
    return slide(args, -1, false);
}

enum tide_err tide__slide_max_over_time(const struct tide__function *function,
                                        const struct tide__range_args *args)
{
    (void)function;
    return slide(args, 1, false);
}

enum tide_err tide__slide_ts_of_min_over_time(const struct tide__function *function,
                                              const struct tide__range_args *args)
{
    (void)function;
    return slide(args, -1, true);
}

enum tide_err tide__slide_ts_of_max_over_time(const struct tide__function *function,
                                              const struct tide__range_args *args)
{
    (void)function;
    return slide(args, 1, true);
}
