#include "exact_sum_private.h"

#include "avx2_private.h"

#include "tide/base/assert.h"
#include "tide/model/sample.h"

/* Only smaller values go into the levels. 2^64 of them cannot overflow. */
#define LARGE 0x1p+900
/* Below this limit, the rounding error of a product may be too small for a double. */
#define SMALL 0x1p-900
/* The largest integer whose square is certainly exact. */
#define EXACT_SQUARE_MAX 0x1p+26
/* Values that are added in one piece. */
#define PIECE 64

#define SPECIAL_NAN ((uint8_t)1)
#define SPECIAL_ABOVE ((uint8_t)2)
#define SPECIAL_BELOW ((uint8_t)4)

/* Adds v to *sum and returns the rounding error. The real value of both is that of *sum + v before.
 * Source: D. Knuth, "The Art of Computer Programming", volume 2, section 4.2.2, theorem B. */
static inline double two_sum(double *sum, double v)
{
    double before = *sum;
    double after = before + v;
    double part = after - before;

    *sum = after;
    return (before - (after - part)) + (v - part);
}

bool tide_exact_init(struct tide_exact *sums, struct tide_arena *arena, size_t count)
{
    double *levels = tide_arena_new_array(arena, 2 * count, sizeof(*levels));

    *sums = (struct tide_exact){.arena = arena, .count = count};
    if (levels == NULL)
        return false;
    sums->level[0] = levels;
    sums->level[1] = levels + count;
    return true;
}

void tide_exact_clear(struct tide_exact *sums, size_t at)
{
    for (size_t level = 0; level < TIDE_EXACT_LEVELS && sums->level[level] != NULL; level++)
        sums->level[level][at] = 0;
    if (sums->wide != NULL && sums->wide[at] != NULL)
        *sums->wide[at] = (struct tide__wide){0};
    if (sums->special != NULL)
        sums->special[at] = 0;
}

/* ---- Additions ---- */

static struct tide__wide *wide_at(struct tide_exact *sums, size_t at)
{
    if (sums->wide == NULL)
        sums->wide = tide_arena_new_array(sums->arena, sums->count, sizeof(struct tide__wide *));
    if (sums->wide == NULL)
        return NULL;
    if (sums->wide[at] == NULL)
        sums->wide[at] = tide_arena_new_array(sums->arena, 1, sizeof(**sums->wide));
    return sums->wide[at];
}

static bool add_wide(struct tide_exact *sums, size_t at, double v)
{
    struct tide__wide *wide = wide_at(sums, at);

    if (wide != NULL)
        tide__wide_add(wide, v);
    return wide != NULL;
}

static bool add_special(struct tide_exact *sums, size_t at, uint8_t special)
{
    if (sums->special == NULL)
        sums->special = tide_arena_new_array(sums->arena, sums->count, 1);
    if (sums->special == NULL)
        return false;
    sums->special[at] |= special;
    return true;
}

/* Adds a value that is not below LARGE. */
static bool add_large(struct tide_exact *sums, size_t at, double v)
{
    if (isnan(v))
        return add_special(sums, at, SPECIAL_NAN);
    if (isinf(v))
        return add_special(sums, at, v > 0 ? SPECIAL_ABOVE : SPECIAL_BELOW);
    return add_wide(sums, at, v);
}

/* ---- Many sums at a time. The loops have no branches, so that they are vectorized. ---- */

/* Adds values to a level and replaces them by the rounding errors. Returns 0 if there are none. */
TIDE__TWICE uint64_t add_level(double *restrict level, double *restrict values, size_t count)
{
    uint64_t more = 0;

    for (size_t i = 0; i < count; i++) {
        values[i] = two_sum(&level[i], values[i]);
        more |= values[i] != 0 ? UINT64_MAX : 0;
    }
    return more;
}

TIDE__AVX2 static uint64_t add_level_avx2(double *restrict level, double *restrict values,
                                          size_t count)
{
    return add_level(level, values, count);
}

/* Adds values to a level, their rounding errors to the next one, and so on. Changes the values. */
static bool add_from(struct tide_exact *sums, size_t level, size_t at, double *values, size_t count)
{
    const bool has_avx2 = count > 1 && tide__has_avx2();

    for (; level < TIDE_EXACT_LEVELS; level++) {
        if (sums->level[level] == NULL)
            sums->level[level] = tide_arena_new_array(sums->arena, sums->count, sizeof(*values));
        if (sums->level[level] == NULL)
            return false;
        if ((has_avx2 ? add_level_avx2(sums->level[level] + at, values, count)
                      : add_level(sums->level[level] + at, values, count)) == 0)
            return true;
    }
    for (size_t i = 0; i < count; i++)
        if (values[i] != 0 && !add_wide(sums, at + i, values[i]))
            return false;
    return true;
}

/* Adds values to the first two levels and writes what these cannot hold to `rest`. Omits large
 * values. Returns 0 if there is neither. */
TIDE__TWICE uint64_t add_piece(double *restrict high, double *restrict low,
                               const double *restrict values, double *restrict rest, size_t count)
{
    uint64_t more = 0;

    for (size_t i = 0; i < count; i++) {
        double v = fabs(values[i]) < LARGE ? values[i] : 0;

        rest[i] = two_sum(&low[i], two_sum(&high[i], v));
        more |= (v != values[i] ? UINT64_MAX : 0) | (rest[i] != 0 ? UINT64_MAX : 0);
    }
    return more;
}

TIDE__AVX2 static uint64_t add_piece_avx2(double *restrict high, double *restrict low,
                                          const double *restrict values, double *restrict rest,
                                          size_t count)
{
    return add_piece(high, low, values, rest, count);
}

bool tide_exact_add_each(struct tide_exact *sums, size_t at, const double *values, size_t count)
{
    const bool has_avx2 = count > 1 && tide__has_avx2();
    double rest[PIECE];

    TIDE_ASSERT(at + count <= sums->count);
    for (; count > 0; at += PIECE, values += PIECE) {
        const size_t piece = count < PIECE ? count : PIECE;
        double *high = sums->level[0] + at;
        double *low = sums->level[1] + at;

        count -= piece;
        if ((has_avx2 ? add_piece_avx2(high, low, values, rest, piece)
                      : add_piece(high, low, values, rest, piece)) == 0)
            continue;
        for (size_t i = 0; i < piece; i++)
            if (!(fabs(values[i]) < LARGE) && !add_large(sums, at + i, values[i]))
                return false;
        if (!add_from(sums, 2, at, rest, piece))
            return false;
    }
    return true;
}

bool tide_exact_add(struct tide_exact *sums, size_t at, double v)
{
    double rest;

    if (!(fabs(v) < LARGE))
        return add_large(sums, at, v);
    rest = two_sum(&sums->level[1][at], two_sum(&sums->level[0][at], v));
    return rest == 0 || add_from(sums, 2, at, &rest, 1);
}

/* ---- Squares ---- */

/* Computes squares and their rounding errors. Writes 0 for those that are not the sum of two
 * doubles. Returns 0 if there are none of these. */
TIDE__TWICE uint64_t square_piece(const double *restrict values, double *restrict squares,
                                  double *restrict errors, size_t count)
{
    uint64_t more = 0;

    for (size_t i = 0; i < count; i++) {
        double square = values[i] * values[i];
        bool fits = (square > SMALL) & (square < LARGE);
        double v = fits ? values[i] : 0;

        squares[i] = fits ? square : 0;
        errors[i] = fma(v, v, -squares[i]);
        more |= v != values[i] ? UINT64_MAX : 0;
    }
    return more;
}

TIDE__AVX2 static uint64_t square_piece_avx2(const double *restrict values,
                                             double *restrict squares, double *restrict errors,
                                             size_t count)
{
    return square_piece(values, squares, errors, count);
}

bool tide_exact_add_squares(struct tide_exact *sums, size_t at, const double *values, size_t count)
{
    const bool has_avx2 = count > 1 && tide__has_avx2();
    double squares[PIECE];
    double errors[PIECE];

    for (; count > 0; at += PIECE, values += PIECE) {
        const size_t piece = count < PIECE ? count : PIECE;
        const uint64_t more = has_avx2 ? square_piece_avx2(values, squares, errors, piece)
                                       : square_piece(values, squares, errors, piece);

        count -= piece;
        for (size_t i = 0; more != 0 && i < piece; i++) {
            struct tide__wide *wide;

            /* The sum of the values knows that one is not finite. */
            if (squares[i] != 0 || values[i] == 0 || !isfinite(values[i]))
                continue;
            wide = wide_at(sums, at + i);
            if (wide == NULL)
                return false;
            tide__wide_add_square(wide, values[i]);
        }
        if (!add_from(sums, 0, at, squares, piece) || !add_from(sums, 1, at, errors, piece))
            return false;
    }
    return true;
}

/* ---- Sums into sums ---- */

static bool merge_levels(struct tide_exact *sums, size_t at, const struct tide_exact *other,
                         size_t from, size_t count)
{
    double values[PIECE];

    for (size_t level = 0; level < TIDE_EXACT_LEVELS && other->level[level] != NULL; level++) {
        for (size_t done = 0; done < count; done += PIECE) {
            const size_t piece = count - done < PIECE ? count - done : PIECE;

            memcpy(values, other->level[level] + from + done, piece * sizeof(*values));
            if (!add_from(sums, level, at + done, values, piece))
                return false;
        }
    }
    return true;
}

bool tide_exact_merge(struct tide_exact *sums, size_t at, const struct tide_exact *other,
                      size_t from, size_t count)
{
    TIDE_ASSERT(at + count <= sums->count);
    TIDE_ASSERT(from + count <= other->count);
    if (!merge_levels(sums, at, other, from, count))
        return false;
    for (size_t i = 0; other->special != NULL && i < count; i++)
        if (other->special[from + i] != 0 && !add_special(sums, at + i, other->special[from + i]))
            return false;
    for (size_t i = 0; other->wide != NULL && i < count; i++) {
        struct tide__wide *wide;

        if (other->wide[from + i] == NULL)
            continue;
        wide = wide_at(sums, at + i);
        if (wide == NULL)
            return false;
        tide__wide_merge(wide, other->wide[from + i]);
    }
    return true;
}

/* ---- Bytes ---- */

/* A sum begins with a byte that has one bit for each level that is not 0, and this bit if a byte
 * with the special values and a wide sum follow the levels. */
#define HAS_MORE ((uint8_t)(1U << TIDE_EXACT_LEVELS))

void tide_exact_write(const struct tide_exact *sums, size_t at, struct tide_buf *out)
{
    const uint8_t special = sums->special == NULL ? 0 : sums->special[at];
    const struct tide__wide *wide = sums->wide == NULL ? NULL : sums->wide[at];
    uint8_t bits = special != 0 || wide != NULL ? HAS_MORE : 0;

    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if (sums->level[level] != NULL && sums->level[level][at] != 0)
            bits |= (uint8_t)(1U << level);
    tide_buf_byte(out, bits);
    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if ((bits >> level & 1) != 0)
            tide_buf_u64(out, tide_value_bits(sums->level[level][at]));
    if ((bits & HAS_MORE) == 0)
        return;
    tide_buf_byte(out, special);
    tide__wide_write(wide == NULL ? &(struct tide__wide){0} : wide, out);
}

bool tide_exact_read(struct tide_exact *sums, size_t at, struct tide_reader *in)
{
    const uint8_t bits = tide_get_kind(in, 2 * HAS_MORE - 1);
    struct tide__wide more;
    struct tide__wide *wide;
    uint8_t special;

    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if ((bits >> level & 1) != 0) {
            double v = tide_value(tide_get_u64(in));

            if (sums != NULL && !tide_exact_add(sums, at, v))
                return false;
        }
    if ((bits & HAS_MORE) == 0)
        return true;
    special = tide_get_kind(in, SPECIAL_NAN | SPECIAL_ABOVE | SPECIAL_BELOW);
    tide__wide_read(&more, in);
    if (sums == NULL)
        return true;
    if (special != 0 && !add_special(sums, at, special))
        return false;
    if (more.low == more.high)
        return true;
    wide = wide_at(sums, at);
    if (wide != NULL)
        tide__wide_merge(wide, &more);
    return wide != NULL;
}

/* Returns 0 if all values are 0. */
static uint64_t any_value(const double *values, size_t count)
{
    uint64_t any = 0;

    for (size_t i = 0; i < count; i++)
        any |= tide_value_bits(values[i]) << 1; /* Without the sign. */
    return any;
}

void tide__exact_write_columns(const struct tide_exact *sums, size_t at, size_t count,
                               struct tide_buf *out)
{
    uint8_t bits = 0;

    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if (sums->level[level] != NULL && any_value(sums->level[level] + at, count) != 0)
            bits |= (uint8_t)(1U << level);
    tide_buf_byte(out, bits);
    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if ((bits >> level & 1) != 0)
            tide_buf_add(out, sums->level[level] + at, count * sizeof(double));
}

bool tide__exact_read_columns(struct tide_exact *sums, const struct tide__column *column,
                              struct tide_reader *in)
{
    const uint8_t bits = tide_get_kind(in, HAS_MORE - 1);

    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++) {
        struct tide_slice bytes;

        if ((bits >> level & 1) == 0)
            continue;
        bytes = tide_get_slice(in, column->count * sizeof(double));
        for (size_t i = column->first; !in->failed && i < column->end; i += PIECE) {
            const size_t piece = column->end - i < PIECE ? column->end - i : PIECE;
            double values[PIECE]; /* The doubles in the message may not be aligned. */

            memcpy(values, bytes.ptr + i * sizeof(double), piece * sizeof(double));
            if (!tide_exact_add_each(sums, column->at + i - column->first, values, piece))
                return false;
        }
    }
    return true;
}

/* ---- Results ---- */

static bool has_no_wide(const struct tide_exact *sums, size_t at)
{
    return sums->wide == NULL || sums->wide[at] == NULL;
}

/* Returns the sum of infinities and NaN. */
static double special_sum(uint8_t special)
{
    if (special == SPECIAL_ABOVE)
        return INFINITY;
    return special == SPECIAL_BELOW ? -INFINITY : NAN;
}

/* Divides the sum of all levels by n. Returns false if it is not certain how the result is
 * rounded. */
static bool quick_mean(const struct tide_exact *sums, size_t at, double n, double *out)
{
    double sum = sums->level[0][at];
    double rest = two_sum(&sum, sums->level[1][at]);
    double deeper = 0;
    double error = fabs(rest);
    double mean = sum / n;
    double remainder;

    for (size_t level = 2; level < TIDE_EXACT_LEVELS && sums->level[level] != NULL; level++) {
        rest += sums->level[level][at];
        deeper += fabs(sums->level[level][at]);
    }
    *out = mean;
    if (deeper == 0 && (n == 1 || sum == 0))
        return true;
    if (!(fabs(mean) > SMALL))
        return false;
    remainder = fma(-mean, n, sum);
    rest += remainder;
    error = (error + deeper + fabs(remainder)) * 0x1p-48; /* More than `rest` may be off. */
    *out = mean + (rest + error) / n;
    return *out == mean + (rest - error) / n;
}

/* Converts a number of values. Only corrupt states from other processes have too many. */
static uint32_t whole_count(double n)
{
    return n < UINT32_MAX ? (uint32_t)n : UINT32_MAX;
}

static void wide_of(const struct tide_exact *sums, size_t at, struct tide__wide *out)
{
    *out = (struct tide__wide){0};
    if (sums->wide != NULL && sums->wide[at] != NULL)
        *out = *sums->wide[at];
    for (size_t level = 0; level < TIDE_EXACT_LEVELS; level++)
        if (sums->level[level] != NULL)
            tide__wide_add(out, sums->level[level][at]);
}

double tide_exact_mean(const struct tide_exact *sums, size_t at, double n)
{
    struct tide__wide wide;
    double mean;

    if (sums->special != NULL && sums->special[at] != 0)
        return special_sum(sums->special[at]);
    if (has_no_wide(sums, at) && quick_mean(sums, at, n, &mean))
        return mean;
    wide_of(sums, at, &wide);
    return tide__wide_mean(&wide, whole_count(n));
}

/* Does the same for the variance (n * squares - sum^2) / n^2. */
static bool quick_variance(const struct tide_exact *sums, const struct tide_exact *squares,
                           size_t at, double n, double *out)
{
    double sum = sums->level[0][at];
    double sum_rest = two_sum(&sum, sums->level[1][at]);
    double square = squares->level[0][at];
    double square_rest = two_sum(&square, squares->level[1][at]);
    double left, right, rest, top, error, remainder;

    for (size_t level = 2; level < TIDE_EXACT_LEVELS && sums->level[level] != NULL; level++)
        sum_rest += sums->level[level][at];
    for (size_t level = 2; level < TIDE_EXACT_LEVELS && squares->level[level] != NULL; level++)
        square_rest += squares->level[level][at];
    left = n * square;
    right = sum * sum;
    if (!(left > SMALL && left < LARGE && right < LARGE) || n > EXACT_SQUARE_MAX)
        return false;
    rest = fma(n, square, -left) + n * square_rest - fma(sum, sum, -right) - 2 * sum * sum_rest;
    error = rest == 0 && sum_rest == 0 && square_rest == 0 ? 0 : left * 0x1p-98;
    top = left;
    rest += two_sum(&top, -right);
    *out = top / (n * n);
    remainder = fma(-*out, n * n, top) + rest;
    error += fabs(remainder) * 0x1p-48;
    top = *out + (remainder - error) / (n * n);
    *out += (remainder + error) / (n * n);
    return *out == top;
}

double tide_exact_variance(const struct tide_exact *sums, const struct tide_exact *squares,
                           size_t at, double n)
{
    struct tide__wide sum;
    struct tide__wide square;
    double variance;

    if (sums->special != NULL && sums->special[at] != 0)
        return NAN;
    if (n == 1)
        return 0;
    if (has_no_wide(sums, at) && has_no_wide(squares, at) &&
        quick_variance(sums, squares, at, n, &variance))
        return variance;
    wide_of(sums, at, &sum);
    wide_of(squares, at, &square);
    return tide__wide_variance(&sum, &square, whole_count(n));
}
