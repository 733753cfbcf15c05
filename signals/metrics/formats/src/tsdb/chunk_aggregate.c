/* Decodes the chunks of Thanos' downsampled blocks. Such a chunk has five ordinary chunks, each
 * after its length and encoding; a length of 0 stands for none. Four have the count, sum, minimum
 * and maximum of each window. The fifth, the counter, has the last value of each window as it would
 * be if the series had never dropped since the chunk began: each drop is taken for a reset. For
 * floats it also has the chunk's first raw sample in front, and its last raw value at the end.
 * Source: Thanos' pkg/compact/downsample.
 *
 * A reader needs the first and last sample of each window instead, and must not have to know
 * whether the series is a counter. So they are derived from the aggregates, under two rules:
 *
 * 1. They lie between the minimum and the maximum.
 * 2. Together with `lost` they give the growth of Thanos' counter, unless the first rule forbids
 * it.
 *
 * A window without a drop begins with its minimum and ends with its maximum, and the growth shows
 * whether a window is one of these. That makes counters exact, except in windows with several
 * resets. A gauge drops in most windows, and gets their mean, which is what Thanos shows for it. */
#include "chunk_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <math.h>

enum aggregate { COUNT, SUM, MINIMUM, MAXIMUM, COUNTER, AGGREGATES };

/* The counter is a running sum. Its growth is trusted to this part of its value. */
#define COUNTER_TOLERANCE 1e-11
/* No window has more samples than milliseconds. */
#define WINDOW_SAMPLES_MAX 1e9
/* Differences of timestamps within this bound do not overflow. */
#define TIME_MS_MAX (INT64_C(1) << 61)

struct chunk {
    struct tide_series_samples parts[AGGREGATES];
    size_t count; /* It has so many windows. */
    int64_t resolution_ms;
    /* Floats: the counter at the end of each window, or NULL if the chunk has no usable one. */
    const double *counter;
    bool has_first_sample; /* Thanos stores it since version 0.8. */
    struct tide_arena *arena;
};

/* ---- The parts of a chunk ---- */

static enum tide_err decode_parts(struct tide_slice data, struct chunk *chunk,
                                  struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(data);
    enum tide_err err = TIDE_OK;

    for (unsigned i = 0; err == TIDE_OK && i < AGGREGATES; i++) {
        const uint64_t len = tide_get_uvarint_max(&r, data.len);
        const struct tide_slice part = tide_get_slice(&r, len == 0 ? 0 : len + 1);

        if (r.failed)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "an aggregate is cut off");
        if (part.len == 0)
            continue;
        if (i == COUNTER && part.ptr[0] == TIDE_TSDB_XOR)
            err = tide__tsdb_counter_decode(tide_slice_from(part, 1), chunk->arena,
                                            &chunk->parts[i], diag);
        else
            err = tide_tsdb_chunk_decode(part.ptr[0], tide_slice_from(part, 1), NULL, chunk->arena,
                                         &chunk->parts[i], diag);
    }
    return err;
}

static bool has_floats(const struct chunk *chunk, enum aggregate aggregate)
{
    return chunk->parts[aggregate].count == chunk->count &&
           chunk->parts[aggregate].histograms == NULL;
}

static bool has_histograms(const struct chunk *chunk, enum aggregate aggregate)
{
    return chunk->parts[aggregate].count == chunk->count &&
           chunk->parts[aggregate].histograms != NULL;
}

static enum tide_err check_parts(const struct chunk *chunk, struct tide_diag *diag)
{
    const struct tide_series_samples *counts = &chunk->parts[COUNT];
    const bool is_of_floats =
        has_floats(chunk, SUM) && has_floats(chunk, MINIMUM) && has_floats(chunk, MAXIMUM);
    const bool is_of_histograms = has_histograms(chunk, SUM) && has_histograms(chunk, COUNTER);

    if (!has_floats(chunk, COUNT) || (!is_of_floats && !is_of_histograms))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "an aggregate is missing, or they differ in length");
    for (size_t i = 0; i < chunk->count; i++) {
        if (!(counts->values[i] >= 1 && counts->values[i] <= WINDOW_SAMPLES_MAX))
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a window has an impossible count");
        if (counts->times_ms[i] < -TIME_MS_MAX || counts->times_ms[i] > TIME_MS_MAX)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a window has an impossible time");
    }
    return TIDE_OK;
}

/* ---- Times ---- */

static int64_t clamp_ms(int64_t time_ms, int64_t min_ms, int64_t max_ms)
{
    return tide_max_i64(min_ms, tide_min_i64(time_ms, max_ms));
}

/* Returns window i with its count and times. Its samples are taken to be evenly spaced, with half a
 * distance at each end. The chunk has the real times of its first and its last sample. */
static struct tide_tsdb_window window_begin(const struct chunk *chunk, size_t i)
{
    const int64_t time_ms = chunk->parts[COUNT].times_ms[i];
    const int64_t start_ms = tide_floor_div(time_ms, chunk->resolution_ms) * chunk->resolution_ms;
    const bool knows_first = i == 0 && chunk->has_first_sample;
    const bool knows_last = time_ms < start_ms + chunk->resolution_ms - 1;
    struct tide_tsdb_window w = {.time_ms = time_ms,
                                 .count = (int64_t)chunk->parts[COUNT].values[i]};
    const int64_t from_ms =
        knows_first ? clamp_ms(chunk->parts[COUNTER].times_ms[0], start_ms, time_ms) : start_ms;
    const int64_t to_ms = knows_last ? time_ms : time_ms + 1;
    const int64_t halves = 2 * (w.count - 1) + !knows_first + !knows_last;
    const int64_t half_ms = halves == 0 ? 0 : (to_ms - from_ms) / halves;

    w.last_ms = clamp_ms(knows_last ? to_ms : to_ms - half_ms, start_ms + 1,
                         start_ms + chunk->resolution_ms - 1);
    w.first_ms = clamp_ms(knows_first ? from_ms : from_ms + half_ms, start_ms + 1, w.last_ms);
    if (w.count == 1)
        w.first_ms = w.last_ms;
    return w;
}

/* ---- Floats ---- */

/* Returns what a counter gains from one value to the next. */
static double gain(double before, double after)
{
    return after >= before ? after - before : after;
}

/* Returns the growth of the counter in window i, from the last sample before it on. In the first
 * window it begins with the first sample. Returns NaN if it is not known. */
static double growth_of(const struct chunk *chunk, size_t i)
{
    if (chunk->counter == NULL)
        return NAN;
    if (i > 0)
        return chunk->counter[i] - chunk->counter[i - 1];
    return chunk->counter[0] - chunk->parts[chunk->has_first_sample ? COUNTER : MINIMUM].values[0];
}

static double tolerance_of(const struct chunk *chunk, size_t i)
{
    return chunk->counter == NULL ? 0 : COUNTER_TOLERANCE * fabs(chunk->counter[i]);
}

static double clamp(double value, double min, double max)
{
    return fmax(min, fmin(value, max));
}

/* Returns whether the growth of window i is that of a rise from its minimum to its maximum. A dip
 * and a return to the value before have the same growth, and are more likely. */
static bool only_rises(const struct chunk *chunk, size_t i, const struct tide_tsdb_window *w,
                       double before)
{
    if (w->min < before && before <= w->max)
        return false;
    return fabs(gain(before, w->min) + w->max - w->min - growth_of(chunk, i)) <=
           tolerance_of(chunk, i);
}

/* Derives the last value of window i, in which the series drops. */
static double last_after_drop(const struct chunk *chunk, size_t i, const struct tide_tsdb_window *w,
                              double before)
{
    const double tolerance = tolerance_of(chunk, i), growth = growth_of(chunk, i);
    const double after_one_reset = before + growth - w->max;
    double mean = w->sum / (double)w->count;

    /* If the series only rises until the end of the next window, its growth there tells. */
    if (i + 1 < chunk->count) {
        const double last = chunk->parts[MAXIMUM].values[i + 1] - growth_of(chunk, i + 1);

        if (last >= w->min - tolerance &&
            last <= fmin(w->max, chunk->parts[MINIMUM].values[i + 1]) + tolerance)
            return clamp(last, w->min, fmin(w->max, chunk->parts[MINIMUM].values[i + 1]));
    }
    if (after_one_reset >= w->min - tolerance && after_one_reset < w->max)
        return fmax(after_one_reset, w->min);
    /* All of the last value has grown since the last reset. */
    if (w->min >= 0 && growth < mean)
        mean = growth;
    return clamp(mean, w->min, w->max);
}

/* Sets the values of window i. `before` is the last value of the window before it, or the first
 * value of the chunk. */
static void derive_floats(const struct chunk *chunk, size_t i, double before,
                          struct tide_tsdb_window *w)
{
    const struct tide_series_samples *counter = &chunk->parts[COUNTER];
    const double growth = growth_of(chunk, i);

    w->sum = chunk->parts[SUM].values[i];
    w->first = w->min = chunk->parts[MINIMUM].values[i];
    w->last = w->max = chunk->parts[MAXIMUM].values[i];
    if (w->count == 1 || w->min == w->max || only_rises(chunk, i, w, before))
        return;
    if (chunk->counter != NULL && i + 1 == chunk->count)
        w->last = clamp(counter->values[counter->count - 1], w->min, w->max);
    else
        w->last = last_after_drop(chunk, i, w, before);
    /* The nearest value to the one before adds least to the growth. After a drop at the start, any
     * value adds all of itself, and the growth may leave room only for the lowest. */
    w->first = clamp(before, w->min, w->max);
    if (before > w->max && w->min >= 0 && w->first + w->last > growth)
        w->first = w->min;
    /* The growth within a window is last - first + lost, and the first value is lost at least. */
    w->lost = growth - gain(before, w->first) - (w->last - w->first);
    if (!isfinite(w->lost) || (w->lost < w->first && w->first <= w->last && w->min >= 0))
        w->lost = 0;
}

/* ---- Histograms ---- */

/* Divides a histogram by a number. Returns NULL if there is no memory. */
static const struct tide_histogram *divide(const struct tide_histogram *from, double divisor,
                                           bool is_gauge, struct tide_arena *arena)
{
    struct tide_histogram *h = tide_arena_alloc(arena, sizeof(*h));
    double *buckets = tide_arena_new_array(
        arena, (size_t)from->positive_count + from->negative_count + 1, sizeof(*buckets));

    if (h == NULL || buckets == NULL)
        return NULL;
    *h = *from;
    h->reset = is_gauge ? TIDE_RESET_GAUGE : TIDE_RESET_UNKNOWN;
    h->count /= divisor;
    h->zero_count /= divisor;
    h->sum /= divisor;
    h->positive = buckets;
    for (uint32_t i = 0; i < h->positive_count; i++)
        *buckets++ = from->positive[i] / divisor;
    h->negative = buckets;
    for (uint32_t i = 0; i < h->negative_count; i++)
        *buckets++ = from->negative[i] / divisor;
    return h;
}

/* Errors: TIDE_ERR_CORRUPT if the histograms do not fit together; TIDE_ERR_NO_MEMORY. */
static enum tide_err add(const struct tide_histogram *a, const struct tide_histogram *b,
                         struct tide_arena *arena, const struct tide_histogram **out)
{
    struct tide_histogram *sum = tide_arena_alloc(arena, sizeof(*sum));

    if (sum == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!tide_histogram_add(a, b, arena, sum))
        return TIDE_ERR_CORRUPT;
    if (sum->positive == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = sum;
    return TIDE_OK;
}

/* What is subtracted from the counter of histograms.
 *
 * The counter exceeds the real values by all that was lost at resets. The next chunk begins with
 * real values again, which would look like one more reset. A reset shows in a mean that is below
 * the last value before it, so the series is then reset at the end of that window. Its values are
 * a little too low from there on, but never too high, and its growth in the chunk stays exact. */
struct offset {
    const struct tide_histogram *negated; /* NULL: nothing. */
    bool is_new;                          /* The next window begins at 0. */
};

/* Sets the histograms of window i. `before` is the last one of the window before it, or NULL. */
static enum tide_err derive_histograms(const struct chunk *chunk, size_t i,
                                       const struct tide_histogram *before, struct offset *offset,
                                       struct tide_tsdb_window *w, struct tide_diag *diag)
{
    const struct tide_histogram *counter = chunk->parts[COUNTER].histograms[i];
    const bool is_gauge = counter->reset == TIDE_RESET_GAUGE;
    const struct tide_histogram *mean;
    enum tide_err err = TIDE_OK;

    /* Dividing by 1 drops the hints of Thanos' chunk, which say that there is no reset. */
    w->sum_histogram = divide(chunk->parts[SUM].histograms[i], 1, is_gauge, chunk->arena);
    w->last_histogram = divide(counter, 1, is_gauge, chunk->arena);
    mean = divide(chunk->parts[SUM].histograms[i], (double)w->count, is_gauge, chunk->arena);
    if (w->sum_histogram == NULL || w->last_histogram == NULL || mean == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (offset->negated != NULL)
        err = add(offset->negated, w->last_histogram, chunk->arena, &w->last_histogram);
    if (err == TIDE_OK && offset->negated != NULL &&
        tide_histogram_check(w->last_histogram, diag) != TIDE_OK)
        err = TIDE_ERR_CORRUPT;
    if (err != TIDE_OK)
        return err;
    if (offset->is_new) {
        w->first_histogram = divide(w->last_histogram, INFINITY, false, chunk->arena);
    } else if (is_gauge) {
        w->first_histogram = mean;
    } else if (before != NULL && (i > 0 || !tide__histogram_shows_reset(before, mean))) {
        w->first_histogram = before;
    } else { /* Any lower estimate might be below the end of the block before, like a reset. */
        w->first_histogram = mean;
        w->first_ms += (w->last_ms - w->first_ms) / 2;
    }
    offset->is_new = !is_gauge && i > 0 && !offset->is_new && mean->count < before->count;
    if (offset->is_new)
        offset->negated = divide(counter, -1, false, chunk->arena);
    return w->first_histogram == NULL || (offset->is_new && offset->negated == NULL)
               ? TIDE_ERR_NO_MEMORY
               : TIDE_OK;
}

/* ---- The windows of a series ---- */

/* Adds the later part of a window to the earlier one. If they cannot be added, the later one
 * stays. */
static enum tide_err join(struct tide_tsdb_window *w, const struct tide_tsdb_window *later,
                          struct tide_arena *arena)
{
    enum tide_err err = TIDE_OK;

    if (w->sum_histogram != NULL && later->sum_histogram != NULL)
        err = add(w->sum_histogram, later->sum_histogram, arena, &w->sum_histogram);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK || (w->sum_histogram == NULL) != (later->sum_histogram == NULL)) {
        *w = *later;
        return TIDE_OK;
    }
    w->time_ms = later->time_ms;
    w->last_ms = tide_max_i64(w->last_ms, later->last_ms);
    w->count = tide_min_i64(w->count + later->count, (int64_t)WINDOW_SAMPLES_MAX);
    w->lost += later->lost + (later->first < w->last ? w->last : 0);
    w->last = later->last;
    w->last_histogram = later->last_histogram;
    w->min = fmin(w->min, later->min);
    w->max = fmax(w->max, later->max);
    w->sum += later->sum;
    return TIDE_OK;
}

/* Appends a window. Thanos cuts hourly chunks where those of five minutes were cut, so a window may
 * continue the last one. */
static enum tide_err append(struct tide_tsdb_windows *windows, const struct tide_tsdb_window *w,
                            struct tide_diag *diag)
{
    struct tide_tsdb_window *last =
        windows->count == 0 ? NULL : &windows->items[windows->count - 1];
    enum tide_err err;

    TIDE_ASSERT(w->first_ms <= w->last_ms);
    if (last != NULL && w->time_ms <= last->time_ms)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "it overlaps the chunk before it");
    if (last != NULL && tide_floor_div(last->time_ms, windows->resolution_ms) ==
                            tide_floor_div(w->time_ms, windows->resolution_ms))
        return join(last, w, windows->arena);
    err = tide_mem_grow((void **)&windows->items, &windows->capacity, windows->count + 1,
                        sizeof(*windows->items));
    if (err == TIDE_OK)
        windows->items[windows->count++] = *w;
    return err;
}

static enum tide_err append_floats(struct chunk *chunk, struct tide_tsdb_windows *windows,
                                   struct tide_diag *diag)
{
    const struct tide_series_samples *counter = &chunk->parts[COUNTER];
    double before;
    enum tide_err err = TIDE_OK;

    /* Thanos leaves windows out of the counter once infinite values have made it NaN. */
    if (counter->histograms == NULL &&
        (counter->count == chunk->count + 1 || counter->count == chunk->count + 2)) {
        chunk->has_first_sample = counter->count == chunk->count + 2;
        chunk->counter = counter->values + chunk->has_first_sample;
    }
    before = chunk->parts[chunk->has_first_sample ? COUNTER : MINIMUM].values[0];
    for (size_t i = 0; err == TIDE_OK && i < chunk->count; i++) {
        struct tide_tsdb_window w = window_begin(chunk, i);

        derive_floats(chunk, i, before, &w);
        before = w.last;
        err = append(windows, &w, diag);
    }
    return err;
}

static enum tide_err append_histograms(const struct chunk *chunk, struct tide_tsdb_windows *windows,
                                       struct tide_diag *diag)
{
    const struct tide_histogram *before =
        windows->count == 0 ? NULL : windows->items[windows->count - 1].last_histogram;
    struct offset offset = {NULL, false};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < chunk->count; i++) {
        struct tide_tsdb_window w = window_begin(chunk, i);

        err = derive_histograms(chunk, i, before, &offset, &w, diag);
        before = w.last_histogram;
        if (err == TIDE_OK)
            err = append(windows, &w, diag);
    }
    return err;
}

/* Appends each sample as a part of a window. Thanos leaves out NaN, and so stale markers. */
static enum tide_err append_samples(const struct tide_series_samples *samples,
                                    struct tide_tsdb_windows *windows, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < samples->count; i++) {
        const struct tide_histogram *h =
            samples->histograms == NULL ? NULL : samples->histograms[i];
        const double value = samples->values[i];
        struct tide_tsdb_window w = {.time_ms = samples->times_ms[i],
                                     .count = 1,
                                     .first_histogram = h,
                                     .last_histogram = h,
                                     .sum_histogram = h};

        if (w.time_ms < -TIME_MS_MAX || w.time_ms > TIME_MS_MAX)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a sample has an impossible time");
        if (h != NULL ? tide_histogram_is_stale(h) : isnan(value))
            continue;
        w.first_ms = w.last_ms = w.time_ms + (w.time_ms % windows->resolution_ms == 0);
        w.first = w.last = w.min = w.max = w.sum = value;
        err = append(windows, &w, diag);
    }
    return err;
}

enum tide_err tide__tsdb_windows_decode(unsigned encoding, struct tide_slice data,
                                        struct tide_tsdb_windows *windows, struct tide_diag *diag)
{
    struct chunk chunk = {.resolution_ms = windows->resolution_ms, .arena = windows->arena};
    enum tide_err err;

    TIDE_ASSERT(windows->resolution_ms > 1);
    if (encoding != TSDB_AGGREGATE_ENCODING) { /* Some versions of Thanos leave such chunks. */
        struct tide_series_samples samples = {.count = 0};

        err = tide_tsdb_chunk_decode(encoding, data, NULL, windows->arena, &samples, diag);
        return err == TIDE_OK ? append_samples(&samples, windows, diag) : err;
    }
    err = decode_parts(data, &chunk, diag);
    chunk.count = chunk.parts[COUNT].count;
    if (err == TIDE_OK)
        err = check_parts(&chunk, diag);
    if (err != TIDE_OK || chunk.count == 0)
        return err;
    return chunk.parts[SUM].histograms != NULL ? append_histograms(&chunk, windows, diag)
                                               : append_floats(&chunk, windows, diag);
}
