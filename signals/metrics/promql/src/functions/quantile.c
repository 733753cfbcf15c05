/* The functions quantile_over_time and mad_over_time. */
#include "over_time_private.h"

#include "range_eval_private.h"
#include "rank_set_private.h"

#include "tide/base/number.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* Up to this count insertion sort is faster than qsort(). */
#define INSERTION_SORT_MAX 24

/* ---- Quantiles ---- */

/* Sorts NaN before all other values. */
static bool precedes(double a, double b)
{
    return isnan(a) ? !isnan(b) : a < b;
}

static int compare(const void *a, const void *b)
{
    double x, y;

    memcpy(&x, a, sizeof(x));
    memcpy(&y, b, sizeof(y));
    return precedes(x, y) ? -1 : precedes(y, x) ? 1 : 0;
}

static void sort(double *values, size_t count)
{
    if (count > INSERTION_SORT_MAX) {
        qsort(values, count, sizeof(*values), compare);
        return;
    }
    for (size_t i = 1; i < count; i++) {
        double v = values[i];
        size_t at = i;

        for (; at > 0 && precedes(v, values[at - 1]); at--)
            values[at] = values[at - 1];
        values[at] = v;
    }
}

/* Returns the index of the first value that is not less than v. */
static size_t lower_bound(const double *sorted, size_t count, double v)
{
    size_t low = 0;

    TIDE_SEARCH(low, count, mid, precedes(sorted[mid], v));
    return low;
}

/* Puts -0 before 0 in a sorted array, so that the quantile does not depend on how these equal
 * values were ordered. */
static void sort_zeros(double *sorted, size_t count)
{
    size_t first = lower_bound(sorted, count, 0);
    size_t negative = 0;

    for (size_t i = first; i < count && sorted[i] == 0; i++)
        negative += signbit(sorted[i]) != 0;
    for (size_t i = first; negative > 0 && i < count && sorted[i] == 0; i++)
        sorted[i] = i - first < negative ? -0.0 : 0.0;
}

/* Returns the quantile q in [0, 1] of at least one value. The values are sorted with NaN first.
 * Interpolates linearly between the two nearest ranks. */
static double quantile_sorted(double q, const double *sorted, size_t count)
{
    const struct tide__rank rank = tide__rank_of(q, count);
    const size_t high = rank.low + 1 < count ? rank.low + 1 : count - 1;

    return tide__rank_value(rank, (double[2]){sorted[rank.low], sorted[high]});
}

/* Sets *out and returns true if q is not in [0, 1]. */
static bool decided_by_q(double q, double *out)
{
    if (tide__quantile_is_valid(q))
        return false;
    *out = isnan(q) ? NAN : q < 0 ? -INFINITY : INFINITY;
    return true;
}

void tide__quantile_warn(const struct tide__call *call, size_t arg, double q)
{
    char text[TIDE_NUMBER_TEXT_MAX];
    size_t len = tide_number_format_g(q, text);

    tide__call_warn(call, arg, "quantile value should be between 0 and 1, got %.*s", (int)len,
                    text);
}

/* An insertion moves half of the window on average, so more insertions take longer than sorting. */
#define INSERTIONS_MAX 500u

/* Returns true if the new window should be sorted from scratch, because too little of the old one
 * remains. */
static bool is_another(uint32_t lo_before, uint32_t hi_before, uint32_t lo, uint32_t hi)
{
    const uint32_t most = (hi_before - lo_before) / 4 + 1;

    return lo >= hi_before ||
           (lo - lo_before) + (hi - hi_before) > (most < INSERTIONS_MAX ? most : INSERTIONS_MAX);
}

/* ---- Quantiles without sorting ---- */

/* Up to this count sorting is as fast as selecting. */
#define SELECT_MIN 12
#define ROUNDS_MAX 64

/* Returns true if there is no NaN and no -0. Equal values then have equal bits, and each rank has
 * one possible value. */
static bool is_plain(const double *values, size_t count)
{
    const double negative_zero = -0.0;
    uint64_t odd = tide_value_bits(negative_zero);
    unsigned found = 0;

    for (size_t i = 0; i < count; i++)
        found |= (unsigned)(tide_value_bits(values[i]) == odd) | (unsigned)(values[i] != values[i]);
    return found == 0;
}

static double median_of_three(double a, double b, double c)
{
    double low = a < b ? a : b, high = a < b ? b : a;

    return c < low ? low : c > high ? high : c;
}

/* Moves the values less than the pivot (or equal to it, if or_equal) to the front and returns their
 * number. Has no branches, because they would be unpredictable. */
static size_t partition(double *values, size_t count, double pivot, bool or_equal)
{
    size_t front = 0;

    for (size_t i = 0; i < count; i++) {
        double v = values[i];

        values[i] = values[front];
        values[front] = v;
        front += or_equal ? v <= pivot : v < pivot;
    }
    return front;
}

/* Moves the value of the given rank to its place, with no greater value before it and no smaller
 * one after it. */
static void select_rank(double *values, size_t count, size_t rank)
{
    /* Each round usually removes a third of the values or more. Some orders of values defeat the
     * choice of the pivot; then the rest is sorted. */
    for (unsigned rounds = 0; count > SELECT_MIN && rounds < ROUNDS_MAX; rounds++) {
        double pivot = median_of_three(values[0], values[count / 2], values[count - 1]);
        size_t less = partition(values, count, pivot, false);

        if (rank < less) {
            count = less;
            continue;
        }
        values += less;
        count -= less;
        rank -= less;
        less = partition(values, count, pivot, true);
        if (rank < less)
            return; /* All of these are equal to the pivot. */
        values += less;
        count -= less;
        rank -= less;
    }
    sort(values, count);
}

/* Does the same as tide__rank_pair() for values for which is_plain() is true. */
static void select_pair(double *values, size_t count, size_t low, double pair[2])
{
    double next;

    select_rank(values, count, low);
    next = low + 1 < count ? values[low + 1] : values[low];
    for (size_t i = low + 2; i < count; i++)
        next = values[i] < next ? values[i] : next;
    pair[0] = values[low];
    pair[1] = next;
}

static double quantile_selected(double q, double *values, size_t count)
{
    const struct tide__rank rank = tide__rank_of(q, count);
    double pair[2];

    select_pair(values, count, rank.low, pair);
    return tide__rank_value(rank, pair);
}

void tide__rank_pair(double *values, size_t count, size_t low, double pair[2])
{
    if (count > SELECT_MIN && is_plain(values, count)) {
        select_pair(values, count, low, pair);
        return;
    }
    sort(values, count);
    sort_zeros(values, count);
    pair[0] = values[low];
    pair[1] = values[low + 1 < count ? low + 1 : low];
}

void tide__select_ranks(double *values, size_t count, size_t first, size_t end)
{
    if (first == 0 && end == count)
        return;
    if (!is_plain(values, count)) {
        sort(values, count);
        sort_zeros(values, count);
        return;
    }
    if (first > 0)
        select_rank(values, count, first);
    if (end < count)
        select_rank(values + first, count - first, end - first);
}

double tide__quantile(double q, double *values, size_t count)
{
    struct tide__rank rank;
    double pair[2];
    double out;

    if (count == 0)
        return NAN;
    if (decided_by_q(q, &out))
        return out;
    rank = tide__rank_of(q, count);
    tide__rank_pair(values, count, rank.low, pair);
    return tide__rank_value(rank, pair);
}

/* Returns true if consecutive windows overlap so little that keeping them sorted does not pay. */
static bool jumps(const struct tide__windows *w)
{
    for (size_t s = 1; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s] && !is_another(w->lo[s - 1], w->hi[s - 1], w->lo[s], w->hi[s]))
            return false;
    return true;
}

/* ---- quantile_over_time ---- */

/* The sorted values of a window. They are updated as the window slides. */
struct sorted_window {
    double *sorted;
    uint32_t lo;
    uint32_t hi;
};

/* Moves the window to [lo, hi). Neither bound may decrease. */
static void slide(struct sorted_window *window, const double *values, uint32_t lo, uint32_t hi)
{
    size_t count = window->hi - window->lo;

    if (is_another(window->lo, window->hi, lo, hi)) {
        memcpy(window->sorted, values + lo, (hi - lo) * sizeof(*values));
        sort(window->sorted, hi - lo);
    } else {
        for (uint32_t i = window->lo; i < lo; i++, count--) {
            size_t at = lower_bound(window->sorted, count, values[i]);

            memmove(window->sorted + at, window->sorted + at + 1,
                    (count - at - 1) * sizeof(*values));
        }
        for (uint32_t i = window->hi; i < hi; i++, count++) {
            size_t at = lower_bound(window->sorted, count, values[i]);

            memmove(window->sorted + at + 1, window->sorted + at, (count - at) * sizeof(*values));
            window->sorted[at] = values[i];
        }
    }
    window->lo = lo;
    window->hi = hi;
}

/* Sets the result of step s and returns true if its q is not in [0, 1]. *warned is the q of the
 * last warning, or NULL. */
static bool step_is_decided(const struct tide__range_args *args, size_t s, const double **warned)
{
    const double *q = &args->call->args[0].scalar[s];

    if (!decided_by_q(*q, &args->out[s]))
        return false;
    if (*warned == NULL || tide_value_bits(**warned) != tide_value_bits(*q))
        tide__quantile_warn(args->call, 0, *q);
    *warned = q;
    return true;
}

void tide__fn_quantile_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    const double *q = args->call->args[0].scalar;
    struct sorted_window window = {.sorted = args->scratch};
    const double *warned = NULL;
    bool selects = jumps(w) && is_plain(args->values, w->count);

    for (size_t s = 0; s < w->step_count; s++) {
        if (w->hi[s] <= w->lo[s] || step_is_decided(args, s, &warned))
            continue;
        if (selects) {
            size_t count = w->hi[s] - w->lo[s];

            memcpy(window.sorted, args->values + w->lo[s], count * sizeof(*window.sorted));
            args->out[s] = quantile_selected(q[s], window.sorted, count);
            continue;
        }
        slide(&window, args->values, w->lo[s], w->hi[s]);
        args->out[s] = quantile_sorted(q[s], window.sorted, w->hi[s] - w->lo[s]);
    }
    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
}

/* From this length of windows on, sorting the series once is faster than moving the values of a
 * sorted window. */
#define RANK_SET_WINDOW_MIN 1024u

static bool has_negative_zero(const double *values, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (values[i] == 0 && signbit(values[i]))
            return true;
    return false;
}

enum tide_err tide__slide_quantile_over_time(const struct tide__function *function,
                                             const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    struct tide__work work = {.eval = args->call->eval};
    struct tide__rank_set set;
    const double *warned = NULL;
    enum tide_err err = TIDE_OK;

    (void)function;
    /* 0 and -0 are equal, so a rank does not tell which of them a sorted window has there. */
    if (args->histograms != NULL || tide__longest_window(w) < RANK_SET_WINDOW_MIN ||
        has_negative_zero(args->values, w->count))
        return TIDE_ERR_UNSUPPORTED;
    tide__rank_set_init(&set, args->values, w->count, args->scratch);
    for (size_t s = 0; err == TIDE_OK && s < w->step_count; s++) {
        struct tide__rank rank;
        double pair[2];

        if (w->hi[s] <= w->lo[s] || step_is_decided(args, s, &warned))
            continue;
        rank = tide__rank_of(args->call->args[0].scalar[s], w->hi[s] - w->lo[s]);
        tide__rank_set_move(&set, w->lo[s], w->hi[s]);
        pair[0] = tide__rank_set_select(&set, rank.low);
        pair[1] = rank.weight == 0 ? pair[0] : tide__rank_set_select(&set, rank.low + 1);
        args->out[s] = tide__rank_value(rank, pair);
        err = tide__work_add(&work, tide__rank_set_select_work(&set));
    }
    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
    return err;
}

/* ---- mad_over_time: the median of the distances from the median ---- */

void tide__fn_mad_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    struct sorted_window window = {.sorted = args->scratch};
    double *distances = window.sorted + w->count;

    for (size_t s = 0; s < w->step_count; s++) {
        size_t count = w->hi[s] - w->lo[s];
        double median;

        if (w->hi[s] <= w->lo[s])
            continue;
        slide(&window, args->values, w->lo[s], w->hi[s]);
        if (isnan(window.sorted[0])) { /* The window contains a NaN, so the median is NaN. */
            args->out[s] = NAN;
            continue;
        }
        median = quantile_sorted(0.5, window.sorted, count);
        for (size_t i = 0; i < count; i++)
            distances[i] = fabs(args->values[w->lo[s] + i] - median);
        args->out[s] = tide__quantile(0.5, distances, count);
    }
    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
}
