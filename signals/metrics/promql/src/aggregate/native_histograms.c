/* sum() and avg() of native histograms. */
#include "aggregate_private.h"

static struct tide__native *native_at(struct tide__accumulator *accumulator, size_t s)
{
    struct tide_arena *arena = accumulator->sum.arena;

    if (accumulator->native == NULL)
        accumulator->native =
            tide_arena_new_array(arena, accumulator->sum.count, sizeof(struct tide__native *));
    if (accumulator->native == NULL)
        return NULL;
    if (accumulator->native[s] == NULL) {
        accumulator->native[s] = tide_arena_new_array(arena, 1, sizeof(**accumulator->native));
        if (accumulator->native[s] != NULL)
            accumulator->native[s]->sum.arena = arena;
    }
    return accumulator->native[s];
}

/* Keeps the first of the metric names in alphabetical order. */
static void add_name(struct tide__native *native, struct tide_slice name)
{
    if (native->sum.n == 0 || tide_slice_cmp(name, native->name) < 0)
        native->name = name;
}

bool tide__native_add(struct tide__accumulator *accumulator, const struct tide__segment *row,
                      struct tide_slice name, struct tide_arena *scratch)
{
    for (size_t s = 0; s < row->count; s++) {
        struct tide__native *native;

        if (!tide__bit(row->present, s) || row->histograms[s] == NULL)
            continue;
        native = native_at(accumulator, row->first + s);
        if (native == NULL)
            return false;
        add_name(native, name);
        tide_arena_reset(scratch);
        if (!tide__exact_hist_add(&native->sum, row->histograms[s], scratch))
            return false;
    }
    return true;
}

bool tide__native_merge(struct tide__accumulator *accumulator, size_t at,
                        const struct tide__native *other)
{
    struct tide__native *native = native_at(accumulator, at);

    if (native == NULL)
        return false;
    add_name(native, other->name);
    return tide__exact_hist_merge(&native->sum, &other->sum, other->sum.arena);
}

void tide__native_write(const struct tide__native *native, struct tide_buf *out)
{
    tide_buf_bytes(out, native->name);
    tide__exact_hist_write(&native->sum, out);
}

bool tide__native_read(struct tide__accumulator *accumulator, size_t at, struct tide_arena *scratch,
                       struct tide_reader *in)
{
    struct tide__native native = {.name = tide_get_bytes(in)};

    if (!tide__exact_hist_read(&native.sum, scratch, in))
        return false;
    if (accumulator == NULL || in->failed)
        return true;
    native.name = tide_arena_copy(accumulator->sum.arena, native.name);
    return native.name.ptr != NULL && tide__native_merge(accumulator, at, &native);
}

/* Adds the annotations about one step. Returns false if the step has no result. */
static bool annotate(struct tide__eval *eval, struct tide_promql_range pos, bool has_float,
                     const struct tide__native *native)
{
    const uint8_t resets = native->sum.resets;

    if (native->sum.incompatible)
        tide__annotate(eval, false, pos,
                       "vector contains a mix of histograms with exponential and custom buckets "
                       "schemas for metric name \"%.*s\"",
                       TIDE_SLICE_ARGS(native->name));
    if (has_float)
        tide__annotate(eval, false, pos,
                       "encountered a mix of histograms and floats for aggregation");
    if ((resets >> TIDE_RESET_YES & 1) != 0 && (resets >> TIDE_RESET_NO & 1) != 0)
        tide__annotate(eval, false, pos, "conflicting counter resets during histogram aggregation");
    if (native->sum.reconciled && !native->sum.incompatible)
        tide__annotate(eval, true, pos,
                       "mismatched custom buckets were reconciled during aggregation");
    return !native->sum.incompatible && !has_float;
}

enum tide_err tide__native_finish(struct tide__eval *eval, struct tide_promql_range pos,
                                  enum tide_aggregate op,
                                  const struct tide__accumulator *accumulator,
                                  struct tide__row *row)
{
    size_t steps = eval->grid->step_count;
    const struct tide_histogram **histograms;
    enum tide_err err;

    if (accumulator->native == NULL)
        return TIDE_OK;
    histograms = tide__eval_alloc(eval, steps * sizeof(struct tide_histogram *));
    if (histograms == NULL)
        return tide__eval_no_memory(eval);
    memset(histograms, 0, steps * sizeof(struct tide_histogram *));
    for (size_t s = 0; s < steps; s++) {
        const struct tide__native *native = accumulator->native[s];

        if (native == NULL)
            continue;
        if (!annotate(eval, pos, tide__bit(row->present, s), native)) {
            tide__bit_clear(row->present, s);
            continue;
        }
        histograms[s] =
            tide__exact_hist_finish(&native->sum, op == TIDE_AGG_AVG, eval->memory.arena);
        if (histograms[s] == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = tide_query_memory_charge(&eval->memory, 0);
        if (err != TIDE_OK)
            return err;
        row->values[s] = 0;
        tide__bit_set(row->present, s);
    }
    row->histograms = histograms;
    return TIDE_OK;
}
