#include "range_windows_private.h"

#include "histogram/hist_private.h"

#include "tide/base/search.h"

/* Returns the first index whose time is after t. */
static uint32_t first_after(const int64_t *times_ms, size_t count, int64_t t)
{
    size_t lo = 0;
    size_t hi = count;

    TIDE_SEARCH(lo, hi, mid, times_ms[mid] <= t);
    return (uint32_t)lo;
}

/* Returns the first index from `from` on whose time is after t. It is probably near from + stride.
 */
static uint32_t search_after(const int64_t *times_ms, size_t count, uint32_t from, uint32_t stride,
                             int64_t t)
{
    size_t at = from;
    size_t near = count - from > 16 ? from + 16u : count;

    if (stride > 16 && count - from > stride + 8 && times_ms[from + stride - 8] <= t) {
        at = from + stride - 8;
        near = at + 16;
        if (near > count)
            near = count;
    }
    while (at < near && times_ms[at] <= t)
        at++;
    if (at == near && at < count && times_ms[at] <= t)
        at += first_after(times_ms + at, count - at, t);
    return (uint32_t)at;
}

/* Sets out[s] to the first index whose time is after bounds_ms[s], for increasing bounds. With
 * regular scrapes, the index grows by the same stride at each step, so that is tried first. */
static void all_after(const int64_t *times_ms, size_t count, const int64_t *bounds_ms, size_t steps,
                      uint32_t *out)
{
    uint32_t at = 0, stride = 0;

    for (size_t s = 0; s < steps; s++) {
        const size_t guess = (size_t)at + stride;

        if (guess < count && times_ms[guess] > bounds_ms[s] &&
            (stride == 0 || times_ms[guess - 1] <= bounds_ms[s])) {
            at = (uint32_t)guess;
        } else {
            stride = search_after(times_ms, count, at, stride, bounds_ms[s]) - at;
            at += stride;
        }
        out[s] = at;
    }
}

void tide__edges_set(struct tide__stream *stream)
{
    const bool is_range = stream->kind == TIDE__STREAM_RANGE;

    stream->ordinary.edges = (struct tide_window_edges){.count = 0};
    if (!stream->scan->uses_summaries)
        return;
    stream->ordinary.edges =
        (struct tide_window_edges){.end_ms = stream->end_ms,
                                   .start_ms = is_range ? stream->start_ms : NULL,
                                   .count = stream->grid->step_count,
                                   .summary = stream->scan->summary,
                                   .omits_buckets = stream->finds_resets};
}

/* Returns tide__windows.raw_before for reduced samples, or NULL if there is no memory. */
static const int64_t *count_raw_samples(const struct tide_series_samples *samples,
                                        struct tide_arena *arena)
{
    int64_t *before = tide_arena_alloc(arena, (samples->count + 1) * sizeof(*before));

    if (before == NULL)
        return NULL;
    before[0] = 0;
    for (size_t i = 0; i < samples->count; i++)
        before[i + 1] = before[i] + samples->weights[i];
    return before;
}

/* Returns the steps whose windows may have samples. Of a series that lived for a short time, most
 * windows lie before or after all samples. */
static struct tide__run steps_of(const struct tide__stream *stream,
                                 const struct tide_series_samples *samples)
{
    const size_t steps = stream->grid->step_count;
    size_t first, end;

    if (stream->extended) /* These selectors look beyond their windows. */
        return (struct tide__run){0, steps};
    if (samples->count == 0)
        return (struct tide__run){0, 0};
    first = tide_search_steps(stream->end_ms, steps, samples->times_ms[0]);
    end = first + tide_search_steps(stream->start_ms + first, steps - first,
                                    samples->times_ms[samples->count - 1]);
    return (struct tide__run){first, end};
}

struct tide__windows *tide__windows_make(const struct tide__stream *stream,
                                         const struct tide_series_samples *samples,
                                         struct tide_arena *arena)
{
    const struct tide__run own = steps_of(stream, samples);
    const int64_t *times_ms = samples->times_ms;
    const size_t steps = own.end - own.first, words = tide__word_count(steps);
    struct tide__windows *w = tide_arena_alloc(arena, sizeof(*w) + 2 * words * sizeof(uint64_t) +
                                                          2 * steps * sizeof(uint32_t));
    uint64_t *present;
    uint32_t *lo, *hi;

    if (w == NULL)
        return NULL;
    present = (uint64_t *)(void *)(w + 1);
    lo = (uint32_t *)(void *)(present + 2 * words);
    hi = lo + steps;
    all_after(times_ms, samples->count, stream->start_ms + own.first, steps, lo);
    all_after(times_ms, samples->count, stream->end_ms + own.first, steps, hi);
    for (size_t s = 0; s < steps;) {
        const size_t word = s / TIDE__WORD_STEPS, next = (word + 1) * TIDE__WORD_STEPS;
        uint64_t one = 0, two = 0; /* Windows with at least one and at least two samples. */

        for (; s < steps && s < next; s++) {
            one |= (uint64_t)(hi[s] > lo[s]) << s % TIDE__WORD_STEPS;
            two |= (uint64_t)(hi[s] > lo[s] + 1) << s % TIDE__WORD_STEPS;
        }
        present[word] = one;
        present[words + word] = two;
    }
    *w = (struct tide__windows){
        .times_ms = times_ms,
        .count = samples->count,
        .first_step = own.first,
        .step_count = steps,
        .word_count = words,
        .lo = lo,
        .hi = hi,
        .start_ms = stream->start_ms + own.first,
        .end_ms = stream->end_ms + own.first,
        .step_ms = stream->grid->times_ms + own.first,
        .range_ms = stream->range_ms,
        .lookback_ms = stream->eval->settings.lookback_ms,
        .present1 = present,
        .present2 = present + words,
    };
    if (samples->weights != NULL && stream->kind == TIDE__STREAM_RANGE) {
        w->raw_before = count_raw_samples(samples, arena);
        if (w->raw_before == NULL)
            return NULL;
    }
    if (steps > 0 && stream->function != NULL && stream->function->prepare != NULL) {
        w->prepared = stream->function->prepare(w, arena);
        if (w->prepared == NULL)
            return NULL;
    }
    return w;
}

/* Returns whether a value is NaN or infinite. Only these have the highest exponent, so adding 1 to
 * it carries into the sign. Written so that compilers vectorize it. */
static bool may_have_nan(const double *values, size_t count)
{
    const uint64_t exponent_one = UINT64_C(1) << 52, exponent = 0x7ff * exponent_one;
    uint64_t any = 0;

    for (size_t i = 0; i < count; i++)
        any |= (tide_value_bits(values[i]) & exponent) + exponent_one;
    return any >> 63 != 0;
}

bool tide__have_stale(const double *values, size_t count)
{
    if (count == 0 || !may_have_nan(values, count))
        return false;
    for (size_t i = 0; i < count; i++)
        if (tide_value_is_stale(values[i]))
            return true;
    return false;
}

void tide__pick_last(const struct tide__windows *w, const double *values, double *out,
                     uint64_t *present)
{
    memcpy(present, w->present1, w->word_count * sizeof(*present));
    if (w->count == 0)
        return;
    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t hi = w->hi[s];

        /* No branch is needed, because absent steps may hold any value. */
        out[s] = values[hi == 0 ? 0 : hi - 1];
    }
    if (!may_have_nan(out, w->step_count))
        return;
    for (size_t s = 0; s < w->step_count; s++)
        if (tide_value_is_stale(out[s]))
            tide__bit_clear(present, s);
}

void tide__pick_last_mixed(const struct tide__windows *w, const struct tide_series_samples *samples,
                           double *out, uint64_t *present, const struct tide_histogram **picked)
{
    tide__pick_last(w, samples->values, out, present);
    for (size_t s = 0; s < w->step_count; s++) {
        if (!tide__bit(present, s))
            continue;
        picked[s] = samples->histograms[w->hi[s] - 1];
        if (picked[s] != NULL && tide__hist_is_stale(picked[s]))
            tide__bit_clear(present, s);
    }
}

void tide__pick_time(const struct tide__windows *w, const double *values, double *out,
                     uint64_t *present)
{
    tide__pick_last(w, values, out, present);
    for (size_t s = 0; s < w->step_count; s++)
        if (tide__bit(present, s))
            out[s] = (double)w->times_ms[w->hi[s] - 1] / 1000;
}

void tide__pick_start(const struct tide__windows *w, const int64_t *starts_ms, double *out,
                      const uint64_t *present)
{
    for (size_t s = 0; s < w->step_count; s++)
        if (tide__bit(present, s))
            out[s] = starts_ms == NULL || tide_start_is_reserved(starts_ms[w->hi[s] - 1])
                         ? 0
                         : (double)starts_ms[w->hi[s] - 1] / 1000;
}

void tide__pick_smoothed(const struct tide__windows *w, const double *values, double *out,
                         uint64_t *present)
{
    memcpy(present, w->present1, w->word_count * sizeof(*present));
    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t before = w->hi[s] - 1;
        uint32_t after = w->hi[s];
        int64_t t = w->end_ms[s];

        if (!tide__bit(present, s))
            continue;
        out[s] = values[before];
        if (w->times_ms[before] != t && after < w->count &&
            w->times_ms[after] <= t + w->lookback_ms) {
            double part = (double)(t - w->times_ms[before]) /
                          (double)(w->times_ms[after] - w->times_ms[before]);

            out[s] = values[before] + (values[after] - values[before]) * part;
        }
    }
}
