/* Quantiles, fractions, variance and trimming of one histogram. */
#include "hist_private.h"

#include "kahan_private.h"

#include <math.h>

/* Narrows a bucket to where its observations are assumed to be. If a histogram has buckets on one
 * side only, its zero bucket has no observations on the other. A first custom bucket from -Inf to a
 * positive bound starts at 0. */
static void narrow(const struct tide_histogram *h, struct tide__hist_bucket *b)
{
    if (tide_histogram_is_custom(h)) {
        if (isinf(b->lower) && b->lower < 0 && b->upper > 0)
            b->lower = 0;
        return;
    }
    if (!b->is_zero)
        return;
    if (h->negative_count == 0 && h->positive_count > 0)
        b->lower = 0;
    else if (h->positive_count == 0 && h->negative_count > 0)
        b->upper = 0;
}

/* Returns the position of v in a bucket: 0 at the lower bound, 1 at the upper bound. */
static double share_under(const struct tide_histogram *h, const struct tide__hist_bucket *b,
                          double v)
{
    double log_lower, log_upper, log_v;

    if (b->is_zero || tide_histogram_is_custom(h))
        return (v - b->lower) / (b->upper - b->lower);
    log_lower = log2(fabs(b->lower));
    log_upper = log2(fabs(b->upper));
    log_v = log2(fabs(v));
    if (v > 0)
        return (log_v - log_lower) / (log_upper - log_lower);
    return 1 - (log_v - log_upper) / (log_lower - log_upper);
}

/* ---- Quantile ---- */

/* Returns the value at the given position in a bucket. The inverse of share_under(). */
static double value_at(const struct tide_histogram *h, const struct tide__hist_bucket *b,
                       double share)
{
    double log_lower, log_upper;

    if (tide_histogram_is_custom(h) || (b->lower <= 0 && b->upper >= 0))
        return b->lower + (b->upper - b->lower) * share;
    log_lower = log2(fabs(b->lower));
    log_upper = log2(fabs(b->upper));
    /* libm's exp2() has other last bits on arm64 than on amd64, and its pow() does not. */
    if (b->lower > 0)
        return pow(2, log_lower + (log_upper - log_lower) * share);
    return -pow(2, log_upper + (log_lower - log_upper) * (1 - share));
}

double tide__hist_quantile(const struct tide_histogram *h, double q)
{
    /* NaN observations are in the total count but in no bucket, so counting must start from
     * below. */
    bool from_below = isnan(h->sum) || q < 0.5;
    struct tide__hist_bucket b = {0};
    struct tide__hist_iter it;
    double count = 0;
    double rank;

    if (q < 0)
        return -INFINITY;
    if (q > 1)
        return INFINITY;
    if (h->count == 0 || isnan(q))
        return NAN;
    rank = (from_below ? q : 1 - q) * h->count;
    tide__hist_iter_init(&it, h, !from_below);
    while (tide__hist_iter_next(&it, &b)) {
        if (b.count == 0)
            continue;
        count += b.count;
        if (count >= rank)
            break;
    }
    if (tide_histogram_is_custom(h)) {
        if (isinf(b.lower) && b.lower < 0) {
            if (b.upper <= 0)
                return b.upper;
        } else if (isinf(b.upper) && b.upper > 0) {
            return b.lower;
        }
    }
    narrow(h, &b);
    if (count > h->count) /* Possible because of rounding. */
        count = h->count;
    if (count < rank)
        return isnan(h->sum) ? NAN : b.upper;
    rank = from_below ? rank - (count - b.count) : count - rank;
    return value_at(h, &b, rank / b.count);
}

/* ---- Fraction ---- */

/* Estimates the number of observations below v. */
static double rank_under(const struct tide_histogram *h, double v)
{
    struct tide__hist_iter it;
    struct tide__hist_bucket b;
    double rank = 0;

    tide__hist_iter_init(&it, h, false);
    while (tide__hist_iter_next(&it, &b)) {
        narrow(h, &b);
        if (b.lower >= v)
            return rank;
        if (b.upper > v) {
            if (isinf(b.lower))
                return b.count; /* The distribution within the first custom bucket is unknown. */
            return rank + b.count * share_under(h, &b, v);
        }
        rank += b.count;
    }
    return isnan(h->sum) ? rank : h->count;
}

double tide__hist_fraction(const struct tide_histogram *h, double lower, double upper)
{
    double under_lower, under_upper;

    if (h->count == 0 || isnan(lower) || isnan(upper))
        return NAN;
    if (lower >= upper)
        return 0;
    under_lower = rank_under(h, lower);
    under_upper = rank_under(h, upper);
    if (under_lower > h->count)
        under_lower = h->count;
    if (under_upper > h->count)
        under_upper = h->count;
    return (under_upper - under_lower) / h->count;
}

/* ---- Deviation ---- */

double tide__hist_variance(const struct tide_histogram *h)
{
    double mean = h->sum / h->count;
    struct tide__kahan k = {0};
    struct tide__hist_iter it;
    struct tide__hist_bucket b;

    tide__hist_iter_init(&it, h, false);
    while (tide__hist_iter_next(&it, &b)) {
        double v;

        if (b.count == 0)
            continue;
        if (tide_histogram_is_custom(h))
            v = (b.upper + b.lower) / 2;
        else if (b.lower <= 0 && b.upper >= 0)
            v = 0;
        else
            v = b.upper < 0 ? -sqrt(b.upper * b.lower) : sqrt(b.upper * b.lower);
        tide__kahan_add(&k, b.count * (v - mean) * (v - mean));
    }
    return (k.sum + k.lost) / h->count;
}

/* ---- Trimming ---- */

/* The observations of a bucket that remain, and the value that they are assumed to have. */
struct kept {
    double count;
    double middle;
};

/* Returns the value that observations between two bounds are assumed to have. */
static double middle_of(const struct tide_histogram *h, double lower, double upper)
{
    if (isinf(lower)) {
        if (isinf(upper))
            return 0;
        return upper > 0 ? upper / 2 : upper;
    }
    if (isinf(upper))
        return lower;
    if (tide_histogram_is_custom(h))
        return (lower + upper) / 2;
    return upper > 0 ? sqrt(lower * upper) : -sqrt(lower * upper);
}

/* Trims a custom bucket from -Inf that contains `at`. Observations are assumed to start at 0; how
 * many are below 0 is unknown. */
static struct kept trim_first(const struct tide__hist_bucket *b, double at, bool upper)
{
    if (upper && b->upper <= 0)
        return (struct kept){b->count, at};
    if (isinf(b->upper) || at < 0 || (upper && at == 0))
        return (struct kept){0, 0};
    if (upper)
        return (struct kept){b->count * at / b->upper, at / 2};
    return (struct kept){b->count * (1 - at / b->upper), (at + b->upper) / 2};
}

static struct kept trim_bucket(const struct tide_histogram *h, const struct tide__hist_bucket *b,
                               double at, bool upper)
{
    double share;

    if (upper ? b->upper <= at : b->lower >= at)
        return (struct kept){b->count, middle_of(h, b->lower, b->upper)};
    if (!(b->lower < at && at < b->upper))
        return (struct kept){0, 0};
    if (isinf(b->lower))
        return trim_first(b, at, upper);
    if (isinf(b->upper)) /* The observations may all be above `at`. */
        return upper ? (struct kept){0, 0} : (struct kept){b->count, at};
    share = share_under(h, b, at);
    return upper ? (struct kept){b->count * share, middle_of(h, b->lower, at)}
                 : (struct kept){b->count * (1 - share), middle_of(h, at, b->upper)};
}

/* Trims the zero bucket, whose observations are assumed to be evenly distributed. */
static struct kept trim_zero(const struct tide_histogram *h, double at, bool upper,
                             bool has_negative, bool has_positive)
{
    double low = has_positive && !has_negative ? 0 : -h->zero_threshold;
    double high = has_negative && !has_positive ? 0 : h->zero_threshold;

    if (upper ? at >= high && at > low : at <= low)
        return (struct kept){h->zero_count, (low + high) / 2};
    if (upper ? at <= low : at >= high)
        return (struct kept){0, 0};
    if (upper)
        return (struct kept){h->zero_count * ((at - low) / (high - low)), (low + at) / 2};
    return (struct kept){h->zero_count * ((high - at) / (high - low)), (at + high) / 2};
}

/* Trims the buckets of one side. Writes the remaining counts to `counts` and adds them to *total.
 * *has_any is set to whether a bucket had observations. Returns true if any count changed. */
static bool trim_side(const struct tide_histogram *h, bool positive, double at, bool upper,
                      double *counts, struct kept *total, bool *has_any)
{
    struct tide__hist_side side;
    bool trimmed = false;

    *has_any = false;
    for (bool more = tide__hist_side_first(h, positive, &side); more;
         more = tide__hist_side_next(&side)) {
        double count = side.counts[side.at];
        struct tide__hist_bucket b = tide__hist_bucket_at(h, positive, side.index, count);
        struct kept kept = {0, 0};

        if (count != 0)
            kept = trim_bucket(h, &b, at, upper);
        counts[side.at] = kept.count;
        total->count += kept.count;
        total->middle += kept.middle * kept.count;
        *has_any = *has_any || count != 0;
        trimmed = trimmed || kept.count != count;
    }
    return trimmed;
}

const struct tide_histogram *tide__hist_trim(const struct tide_histogram *h, double at, bool upper,
                                             struct tide_arena *arena)
{
    struct tide_histogram trimmed = *h;
    double *positive = tide_arena_alloc(arena, h->positive_count * sizeof(*positive) + 1);
    double *negative = tide_arena_alloc(arena, h->negative_count * sizeof(*negative) + 1);
    struct kept total = {0, 0};
    struct tide__hist_sum sum;
    bool has_positive, has_negative, changed;

    if (positive == NULL || negative == NULL)
        return NULL;
    changed = trim_side(h, true, at, upper, positive, &total, &has_positive);
    changed = trim_side(h, false, at, upper, negative, &total, &has_negative) || changed;
    if (h->zero_count > 0) {
        struct kept kept = trim_zero(h, at, upper, has_negative, has_positive);

        changed = changed || kept.count != h->zero_count;
        trimmed.zero_count = kept.count;
        total.count += kept.count;
        total.middle += kept.middle * kept.count;
    }
    if (!changed)
        return h;
    trimmed.positive = positive;
    trimmed.negative = negative;
    trimmed.count = total.count;
    trimmed.sum = total.middle;
    if (!tide__hist_sum_init(&sum, arena, false, &trimmed))
        return NULL;
    return tide__hist_sum_finish(&sum, arena);
}
