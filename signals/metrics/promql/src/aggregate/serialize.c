/* Cells as bytes, for other processes and for the cache. */
#include "aggregate_private.h"

/* The first byte of a step, which is 0 if the group has no point there. */
#define HAS_FLOATS 1
#define HAS_HISTOGRAMS 2
/* Memory for reading the histograms of one step. The largest valid ones need a fifth of it. */
#define SCRATCH_BYTES_MAX ((size_t)64 << 20)

static void write_floats(enum tide_aggregate op, const struct tide__cell *cell, size_t s,
                         struct tide_buf *out)
{
    if (cell->n != NULL)
        tide_buf_uvarint(out, (uint64_t)cell->n[s]);
    if (cell->extreme != NULL)
        tide_buf_u64(out, tide_value_bits(cell->extreme[s]));
    if (cell->ranked != NULL)
        tide__ranked_write(cell->ranked[s], out);
    if (tide__cell_has_sum(op))
        tide__exact_write(&cell->sum, s, out);
    if (tide__cell_has_squares(op))
        tide__exact_write(&cell->squares, s, out);
}

void tide__cell_write(enum tide_aggregate op, const struct tide__cell *cell, size_t from,
                      size_t count, struct tide_buf *out)
{
    for (size_t s = from; s < from + count; s++) {
        const bool has_floats = tide__bit(cell->present, s);
        const struct tide__native *native = cell->native == NULL ? NULL : cell->native[s];

        tide_buf_byte(
            out, (uint8_t)((has_floats ? HAS_FLOATS : 0) | (native != NULL ? HAS_HISTOGRAMS : 0)));
        if (has_floats)
            write_floats(op, cell, s, out);
        if (native != NULL)
            tide__native_write(native, out);
    }
}

/* Reads the state of the floats at one step and adds it to step s. If `cell` is NULL, only reads
 * it. Returns false if there is no memory. */
static bool read_floats(enum tide_aggregate op, struct tide__cell *cell, size_t s,
                        struct tide_reader *in)
{
    if (tide__cell_has_count(op)) {
        uint64_t n = tide_get_uvarint_max(in, UINT32_MAX);

        if (n == 0)
            tide_get_fail(in);
        if (cell != NULL)
            cell->n[s] += (double)n;
    }
    if (op == TIDE_AGG_MIN || op == TIDE_AGG_MAX) {
        double extreme = tide_value(tide_get_u64(in));

        if (cell != NULL)
            tide__cell_extreme(op, &cell->extreme[s], extreme);
    }
    if (cell != NULL)
        tide__bit_set(cell->present, s);
    if (op == TIDE_AGG_QUANTILE)
        return cell == NULL ? tide__ranked_read(NULL, NULL, in)
                            : tide__ranked_read(&cell->ranked[s], cell->arena, in);
    return (!tide__cell_has_sum(op) || tide__exact_read(cell == NULL ? NULL : &cell->sum, s, in)) &&
           (!tide__cell_has_squares(op) ||
            tide__exact_read(cell == NULL ? NULL : &cell->squares, s, in));
}

/* Does the same for native histograms. Creates or resets the scratch arena. */
static bool read_histograms(struct tide__cell *cell, size_t s, struct tide_arena **scratch,
                            struct tide_reader *in)
{
    if (*scratch == NULL)
        *scratch = tide_arena_new(SCRATCH_BYTES_MAX);
    else
        tide_arena_reset(*scratch);
    return *scratch != NULL && tide__native_read(cell, s, *scratch, in);
}

enum tide_err tide__cell_read(enum tide_aggregate op, struct tide__cell *cell, size_t first,
                              size_t end, int64_t at, size_t count, struct tide_reader *in)
{
    const bool has_native = op == TIDE_AGG_SUM || op == TIDE_AGG_AVG;
    struct tide_arena *scratch = NULL;
    bool ok = true;

    for (size_t i = 0; ok && i < count && !in->failed; i++, at++) {
        struct tide__cell *to = at >= (int64_t)first && at < (int64_t)end ? cell : NULL;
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

bool tide__cell_has_columns(const struct tide__cell *cell)
{
    return cell->native == NULL && cell->ranked == NULL && tide__exact_has_columns(&cell->sum) &&
           tide__exact_has_columns(&cell->squares);
}

/* Returns the steps from the first to the last one that is present. Columns have their values. */
static struct tide__run span_of(const uint64_t *present, size_t word_count)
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

void tide__cell_write_columns(const struct tide__cell *cell, size_t step_count,
                              struct tide_buf *out)
{
    const size_t words = tide__word_count(step_count);
    const struct tide__run span = span_of(cell->present, words);
    const size_t count = span.end - span.first;

    tide_buf_add(out, cell->present, words * sizeof(uint64_t));
    for (size_t s = span.first; cell->n != NULL && s < span.end; s++)
        tide_buf_u32(out, (uint32_t)cell->n[s]);
    if (cell->extreme != NULL)
        tide_buf_add(out, cell->extreme + span.first, count * sizeof(double));
    if (cell->sum.count > 0)
        tide__exact_write_columns(&cell->sum, span.first, count, out);
    if (cell->squares.count > 0)
        tide__exact_write_columns(&cell->squares, span.first, count, out);
}

/* Reads the numbers of values, or the extremes. present has the steps of the column. */
static void read_values(enum tide_aggregate op, struct tide__cell *cell,
                        const struct tide__column *column, const uint64_t *present, size_t skipped,
                        struct tide_reader *in)
{
    const size_t each = cell->n != NULL ? sizeof(uint32_t) : sizeof(double);
    const struct tide_slice bytes = tide_get_slice(in, column->count * each);

    for (size_t i = column->first; !in->failed && i < column->end; i++) {
        const size_t s = column->at + i - column->first;
        uint32_t n;
        double extreme;

        if (!tide__bit(present, skipped + i))
            continue;
        if (cell->n != NULL) {
            memcpy(&n, bytes.ptr + i * each, each);
            if (n == 0)
                tide_get_fail(in);
            cell->n[s] += n;
        } else {
            memcpy(&extreme, bytes.ptr + i * each, each);
            tide__cell_extreme(op, &cell->extreme[s], extreme);
        }
    }
}

enum tide_err tide__cell_read_columns(enum tide_aggregate op, struct tide__cell *cell, size_t first,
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
    span = span_of(present, words);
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
            cell->present[w] |= present[w];
    else
        for (size_t i = column.first; i < column.end; i++)
            if (tide__bit(present, span.first + i))
                tide__bit_set(cell->present, column.at + i - column.first);
    if (cell->n != NULL || cell->extreme != NULL)
        read_values(op, cell, &column, present, span.first, in);
    if ((tide__cell_has_sum(op) && !tide__exact_read_columns(&cell->sum, &column, in)) ||
        (tide__cell_has_squares(op) && !tide__exact_read_columns(&cell->squares, &column, in)))
        return TIDE_ERR_NO_MEMORY;
    return tide_get_ok(in);
}
