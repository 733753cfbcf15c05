/* Accumulators as bytes, for other processes and for the cache. */
#include "aggregate_private.h"

/* The first byte of a step, which is 0 if the group has no point there. */
#define HAS_FLOATS 1
#define HAS_HISTOGRAMS 2
/* Memory for reading the histograms of one step. The largest valid ones need a fifth of it. */
#define SCRATCH_BYTES_MAX ((size_t)64 << 20)

static void write_floats(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                         size_t s, struct tide_buf *out)
{
    if (accumulator->n != NULL)
        tide_buf_uvarint(out, (uint64_t)accumulator->n[s]);
    if (accumulator->extreme != NULL)
        tide_buf_u64(out, tide_value_bits(accumulator->extreme[s]));
    if (accumulator->ranked != NULL)
        tide__rank_set_write(accumulator->ranked[s], out);
    if (tide__accumulator_has_sum(op))
        tide_exact_write(&accumulator->sum, s, out);
    if (tide__accumulator_has_squares(op))
        tide_exact_write(&accumulator->squares, s, out);
}

void tide__accumulator_write(enum tide_aggregate op, const struct tide__accumulator *accumulator,
                             size_t from, size_t count, struct tide_buf *out)
{
    for (size_t s = from; s < from + count; s++) {
        const bool has_floats = tide__bit(accumulator->present, s);
        const struct tide__native *native =
            accumulator->native == NULL ? NULL : accumulator->native[s];

        tide_buf_byte(
            out, (uint8_t)((has_floats ? HAS_FLOATS : 0) | (native != NULL ? HAS_HISTOGRAMS : 0)));
        if (has_floats)
            write_floats(op, accumulator, s, out);
        if (native != NULL)
            tide__native_write(native, out);
    }
}

/* Reads the state of the floats at one step and adds it to step s. If `cell` is NULL, only reads
 * it. Returns false if there is no memory. */
static bool read_floats(enum tide_aggregate op, struct tide__accumulator *accumulator, size_t s,
                        struct tide_reader *in)
{
    if (tide__accumulator_has_count(op)) {
        uint64_t n = tide_get_uvarint_max(in, UINT32_MAX);

        if (n == 0)
            tide_get_fail(in);
        if (accumulator != NULL)
            accumulator->n[s] += (double)n;
    }
    if (op == TIDE_AGG_MIN || op == TIDE_AGG_MAX) {
        double extreme = tide_value(tide_get_u64(in));

        if (accumulator != NULL)
            tide__accumulator_extreme(op, &accumulator->extreme[s], extreme);
    }
    if (accumulator != NULL)
        tide__bit_set(accumulator->present, s);
    if (op == TIDE_AGG_QUANTILE)
        return accumulator == NULL
                   ? tide__rank_set_read(NULL, NULL, in)
                   : tide__rank_set_read(&accumulator->ranked[s], accumulator->arena, in);
    return (!tide__accumulator_has_sum(op) ||
            tide_exact_read(accumulator == NULL ? NULL : &accumulator->sum, s, in)) &&
           (!tide__accumulator_has_squares(op) ||
            tide_exact_read(accumulator == NULL ? NULL : &accumulator->squares, s, in));
}

/* Does the same for native histograms. Creates or resets the scratch arena. */
static bool read_histograms(struct tide__accumulator *accumulator, size_t s,
                            struct tide_arena **scratch, struct tide_reader *in)
{
    if (*scratch == NULL)
        *scratch = tide_arena_new(SCRATCH_BYTES_MAX);
    else
        tide_arena_reset(*scratch);
    return *scratch != NULL && tide__native_read(accumulator, s, *scratch, in);
}

enum tide_err tide__accumulator_read(enum tide_aggregate op, struct tide__accumulator *accumulator,
                                     size_t first, size_t end, int64_t at, size_t count,
                                     struct tide_reader *in)
{
    const bool has_native = op == TIDE_AGG_SUM || op == TIDE_AGG_AVG;
    struct tide_arena *scratch = NULL;
    bool ok = true;

    for (size_t i = 0; ok && i < count && !in->failed; i++, at++) {
        struct tide__accumulator *to =
            at >= (int64_t)first && at < (int64_t)end ? accumulator : NULL;
        uint8_t kinds = tide_get_kind(in, HAS_FLOATS | (has_native ? HAS_HISTOGRAMS : 0));

        if ((kinds & HAS_FLOATS) != 0)
            ok = read_floats(op, to, (size_t)at, in);
        if (ok && (kinds & HAS_HISTOGRAMS) != 0)
            ok = read_histograms(to, (size_t)at, &scratch, in);
    }
    tide_arena_free(scratch);
    return ok ? tide_get_ok(in) : TIDE_ERR_NO_MEMORY;
}

/* ---- Columns ---- */

bool tide__accumulator_has_columns(const struct tide__accumulator *accumulator)
{
    return accumulator->native == NULL && accumulator->ranked == NULL &&
           tide__exact_has_columns(&accumulator->sum) &&
           tide__exact_has_columns(&accumulator->squares);
}

/* Returns the steps from the first to the last one that is present. Columns have their values. */
static struct tide__run steps_of(const uint64_t *present, size_t word_count)
{
    size_t first = 0, last = word_count;

    while (first < word_count && present[first] == 0)
        first++;
    while (last > first && present[last - 1] == 0)
        last--;
    if (first == last)
        return (struct tide__run){0, 0};
    return (struct tide__run){
        first * TIDE__WORD_STEPS + (size_t)__builtin_ctzll(present[first]),
        last * TIDE__WORD_STEPS - (size_t)__builtin_clzll(present[last - 1]),
    };
}

void tide__accumulator_write_columns(const struct tide__accumulator *accumulator, size_t step_count,
                                     struct tide_buf *out)
{
    const size_t words = tide__word_count(step_count);
    const struct tide__run span = steps_of(accumulator->present, words);
    const size_t count = span.end - span.first;

    tide_buf_add(out, accumulator->present, words * sizeof(uint64_t));
    for (size_t s = span.first; accumulator->n != NULL && s < span.end; s++)
        tide_buf_u32(out, (uint32_t)accumulator->n[s]);
    if (accumulator->extreme != NULL)
        tide_buf_add(out, accumulator->extreme + span.first, count * sizeof(double));
    if (accumulator->sum.count > 0)
        tide__exact_write_columns(&accumulator->sum, span.first, count, out);
    if (accumulator->squares.count > 0)
        tide__exact_write_columns(&accumulator->squares, span.first, count, out);
}

/* Reads the numbers of values, or the extremes. present has the steps of the column. */
static void read_values(enum tide_aggregate op, struct tide__accumulator *accumulator,
                        const struct tide__column *column, const uint64_t *present, size_t skipped,
                        struct tide_reader *in)
{
    const size_t each = accumulator->n != NULL ? sizeof(uint32_t) : sizeof(double);
    const struct tide_slice bytes = tide_get_slice(in, column->count * each);

    for (size_t i = column->first; !in->failed && i < column->end; i++) {
        const size_t s = column->at + i - column->first;
        uint32_t n;
        double extreme;

        if (!tide__bit(present, skipped + i))
            continue;
        if (accumulator->n != NULL) {
            memcpy(&n, bytes.ptr + i * each, each);
            if (n == 0)
                tide_get_fail(in);
            accumulator->n[s] += n;
        } else {
            memcpy(&extreme, bytes.ptr + i * each, each);
            tide__accumulator_extreme(op, &accumulator->extreme[s], extreme);
        }
    }
}

enum tide_err tide__accumulator_read_columns(enum tide_aggregate op,
                                             struct tide__accumulator *accumulator, size_t first,
                                             size_t end, int64_t at, size_t count,
                                             struct tide_arena *scratch, struct tide_reader *in)
{
    const size_t words = tide__word_count(count);
    uint64_t *present = tide_arena_alloc(scratch, words * sizeof(*present));
    struct tide__column column;
    struct tide__run span;
    int64_t from, to;

    if (present == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_get_copy(in, present, words * sizeof(*present));
    if (in->failed || (present[words - 1] & ~tide__last_word_mask(count)) != 0)
        return TIDE_ERR_CORRUPT;
    span = steps_of(present, words);
    from = at + (int64_t)span.first > (int64_t)first ? at + (int64_t)span.first : (int64_t)first;
    to = at + (int64_t)span.end < (int64_t)end ? at + (int64_t)span.end : (int64_t)end;
    column = (struct tide__column){.count = span.end - span.first};
    if (from < to) {
        column.at = (size_t)from;
        column.first = (size_t)(from - at) - span.first;
        column.end = (size_t)(to - at) - span.first;
    }
    if (at == 0 && first == 0 && end >= count) /* The usual case: all steps. */
        for (size_t w = 0; w < words; w++)
            accumulator->present[w] |= present[w];
    else
        for (size_t i = column.first; i < column.end; i++)
            if (tide__bit(present, span.first + i))
                tide__bit_set(accumulator->present, column.at + i - column.first);
    if (accumulator->n != NULL || accumulator->extreme != NULL)
        read_values(op, accumulator, &column, present, span.first, in);
    if ((tide__accumulator_has_sum(op) &&
         !tide__exact_read_columns(&accumulator->sum, &column, in)) ||
        (tide__accumulator_has_squares(op) &&
         !tide__exact_read_columns(&accumulator->squares, &column, in)))
        return TIDE_ERR_NO_MEMORY;
    return tide_get_ok(in);
}
