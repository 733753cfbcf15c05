/* Accumulators of aggregations: add series, merge accumulators, and compute the result. */
#include "aggregate_private.h"
#include "avx2_private.h"

#include "tide/base/assert.h"

/* From this many present steps of a word on, it is quicker to add all steps at once. */
#define MANY_STEPS 12

bool tide__accumulator_new(enum tide_aggregate op, size_t step_count, struct tide_arena *arena,
                           struct tide__accumulator *accumulator)
{
    const size_t words = tide__word_count(step_count);
    const bool is_extreme = op == TIDE_AGG_MIN || op == TIDE_AGG_MAX;
    const bool has_values = tide__accumulator_has_count(op) || is_extreme;
    double *values = tide_arena_new_array(arena, words + (has_values ? step_count : 0), 8);

    *accumulator = (struct tide__accumulator){0};
    if (values == NULL)
        return false;
    static_assert(sizeof(double) == 8 && sizeof(uint64_t) == 8, "one block holds both");
    accumulator->present = (uint64_t *)(void *)values;
    if (tide__accumulator_has_count(op))
        accumulator->n = values + words;
    if (is_extreme)
        accumulator->extreme = values + words;
    for (size_t s = 0; is_extreme && s < step_count; s++)
        accumulator->extreme[s] = NAN;
    if (op == TIDE_AGG_QUANTILE) {
        accumulator->ranked =
            tide_arena_new_array(arena, step_count, sizeof(struct tide__rank_set *));
        accumulator->arena = arena;
        return accumulator->ranked != NULL;
    }
    return (!tide__accumulator_has_sum(op) ||
            tide_exact_init(&accumulator->sum, arena, step_count)) &&
           (!tide__accumulator_has_squares(op) ||
            tide_exact_init(&accumulator->squares, arena, step_count));
}

/* ---- Minimum and maximum ---- */

/* Any number replaces NaN. -0 is less than 0. The loop has no branches, so that it is vectorized.
 */
TIDE__TWICE void take_extremes(bool is_max, double *restrict extreme, const double *restrict values,
                               size_t count)
{
    for (size_t i = 0; i < count; i++) {
        double before = extreme[i];
        double v = values[i];
        /* If both are 0: for the maximum -0 if both are -0, for the minimum 0 if both are 0. */
        double zero = is_max ? before + v : -(-before - v);
        bool is_zero = (before == 0) & (v == 0);
        bool replaces = (is_max ? v > before : v < before) | (before != before);

        extreme[i] = is_zero ? zero : replaces ? v : before;
    }
}

TIDE__AVX2 static void take_extremes_avx2(bool is_max, double *restrict extreme,
                                          const double *restrict values, size_t count)
{
    if (is_max)
        take_extremes(true, extreme, values, count);
    else
        take_extremes(false, extreme, values, count);
}

static void extremes_add(enum tide_aggregate op, double *restrict extreme,
                         const double *restrict values, size_t count)
{
    if (count > 1 && tide__has_avx2())
        take_extremes_avx2(op == TIDE_AGG_MAX, extreme, values, count);
    else
        take_extremes(op == TIDE_AGG_MAX, extreme, values, count);
}

void tide__accumulator_extreme(enum tide_aggregate op, double *extreme, double v)
{
    extremes_add(op, extreme, &v, 1);
}

/* ---- Additions ---- */

/* Adds one value to each step in [at, at + count). */
static bool add_each(enum tide_aggregate op, struct tide__accumulator *accumulator, size_t at,
                     const double *values, size_t count)
{
    for (size_t i = 0; accumulator->n != NULL && i < count; i++)
        accumulator->n[at + i]++;
    if (accumulator->extreme != NULL)
        extremes_add(op, accumulator->extreme + at, values, count);
    if (tide__accumulator_has_squares(op) &&
        !tide_exact_add_squares(&accumulator->squares, at, values, count))
        return false;
    return !tide__accumulator_has_sum(op) ||
           tide_exact_add_each(&accumulator->sum, at, values, count);
}

/* Adds the values at the steps that are present, one by one. */
static bool add_some(enum tide_aggregate op, struct tide__accumulator *accumulator, size_t at,
                     const double *values, uint64_t present)
{
    for (; present != 0; present &= present - 1) {
        const size_t i = (size_t)__builtin_ctzll(present);

        if (op == TIDE_AGG_SUM ? !tide_exact_add(&accumulator->sum, at + i, values[i])
                               : !add_each(op, accumulator, at + i, values + i, 1))
            return false;
    }
    return true;
}

/* Adds the values at the steps that are present, all at once. At the other steps it adds values
 * that change nothing. */
static bool add_many(enum tide_aggregate op, struct tide__accumulator *accumulator, size_t at,
                     const double *values, size_t count, uint64_t present)
{
    const double neutral = accumulator->extreme != NULL ? NAN : 0;
    double all[TIDE__WORD_STEPS];

    memcpy(all, values, count * sizeof(*all));
    for (uint64_t absent = ~present & tide__last_word_mask(count); absent != 0;
         absent &= absent - 1) {
        const size_t i = (size_t)__builtin_ctzll(absent);

        all[i] = neutral;
        if (accumulator->n != NULL)
            accumulator->n[at + i]--; /* add_each() adds 1. */
    }
    return add_each(op, accumulator, at, all, count);
}

bool tide__accumulator_add(enum tide_aggregate op, struct tide__accumulator *accumulator,
                           const struct tide__segment *row)
{
    tide__bits_add(accumulator->present, row->first, row->present, row->count);
    for (size_t s = 0; s < row->count; s += TIDE__WORD_STEPS) {
        const size_t count = row->count - s < TIDE__WORD_STEPS ? row->count - s : TIDE__WORD_STEPS;
        const size_t at = row->first + s;
        const uint64_t bits = row->present[s / TIDE__WORD_STEPS];
        const bool all = bits == tide__last_word_mask(count);
        bool ok;

        if (count < MANY_STEPS || (!all && __builtin_popcountll(bits) < MANY_STEPS))
            ok = add_some(op, accumulator, at, row->values + s, bits);
        else if (all)
            ok = add_each(op, accumulator, at, row->values + s, count);
        else
            ok = add_many(op, accumulator, at, row->values + s, count, bits);
        if (!ok)
            return false;
    }
    return true;
}

/* Sets the bits [at, at + count) of `to` that are set in `from` from bit `first` on. */
static void present_merge(uint64_t *to, size_t at, const uint64_t *from, size_t first, size_t count)
{
    size_t s = 0;

    if (at % TIDE__WORD_STEPS == 0 && first % TIDE__WORD_STEPS == 0)
        for (; s + TIDE__WORD_STEPS <= count; s += TIDE__WORD_STEPS)
            to[(at + s) / TIDE__WORD_STEPS] |= from[(first + s) / TIDE__WORD_STEPS];
    for (; s < count; s++)
        if (tide__bit(from, first + s))
            tide__bit_set(to, at + s);
}

bool tide__accumulator_merge(enum tide_aggregate op, struct tide__accumulator *accumulator,
                             size_t at, const struct tide__accumulator *other, size_t from,
                             size_t count)
{
    present_merge(accumulator->present, at, other->present, from, count);
    for (size_t s = 0; accumulator->n != NULL && s < count; s++)
        accumulator->n[at + s] += other->n[from + s];
    if (accumulator->extreme != NULL)
        extremes_add(op, accumulator->extreme + at, other->extreme + from, count);
    for (size_t s = 0; other->native != NULL && s < count; s++)
        if (other->native[from + s] != NULL &&
            !tide__native_merge(accumulator, at + s, other->native[from + s]))
            return false;
    return (!tide__accumulator_has_sum(op) ||
            tide_exact_merge(&accumulator->sum, at, &other->sum, from, count)) &&
           (!tide__accumulator_has_squares(op) ||
            tide_exact_merge(&accumulator->squares, at, &other->squares, from, count));
}

/* ---- Results ---- */

static double step_finish(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                          size_t s)
{
    switch (op) {
    case TIDE_AGG_SUM:
        return tide_exact_mean(&accumulator->sum, s, 1);
    case TIDE_AGG_AVG:
        return tide_exact_mean(&accumulator->sum, s, accumulator->n[s]);
    case TIDE_AGG_COUNT:
        return accumulator->n[s];
    case TIDE_AGG_MIN:
    case TIDE_AGG_MAX:
        return isnan(accumulator->extreme[s]) ? NAN
                                              : accumulator->extreme[s]; /* Always the same NaN. */
    case TIDE_AGG_GROUP:
        return 1;
    case TIDE_AGG_STDVAR:
        return tide_exact_variance(&accumulator->sum, &accumulator->squares, s, accumulator->n[s]);
    case TIDE_AGG_STDDEV:
        return sqrt(
            tide_exact_variance(&accumulator->sum, &accumulator->squares, s, accumulator->n[s]));
    default:
        TIDE_ASSERT(false); /* Other operators do not use accumulators. */
    }
    return 0;
}

void tide__accumulator_finish(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                              size_t step_count, double *out)
{
    for (size_t s = 0; s < step_count; s++)
        if (tide__bit(accumulator->present, s))
            out[s] = step_finish(op, accumulator, s);
}
