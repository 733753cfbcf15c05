/* Turns the chunks of Thanos' downsampled blocks into one sample for each window. Such a chunk has
 * five ordinary chunks, each after its length and encoding; a length of 0 stands for none.
 * Source: Thanos' pkg/compact/downsample. */
#include "chunk_private.h"

#include "tide/base/assert.h"
#include "tide/base/text.h"

enum aggregate { COUNT, SUM, MINIMUM, MAXIMUM, COUNTER };

static enum tide_err decode_part(struct tide_slice data, enum aggregate wanted,
                                 struct tide_arena *arena, struct tide_series_samples *out,
                                 struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(data);
    struct tide_slice part = {NULL, 0};

    for (unsigned i = 0; i <= wanted; i++) {
        const uint64_t len = tide_get_uvarint_max(&r, data.len);

        part = tide_get_slice(&r, len == 0 ? 0 : len + 1);
    }
    if (r.failed || part.len == 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "an aggregate is missing or cut off");
    return tide_tsdb_chunk_decode(part.ptr[0], tide_slice_from(part, 1), NULL, arena, out, diag);
}

/* Blocks do not have the type of a metric. */
static bool is_counter_name(struct tide_slice metric)
{
    return tide_slice_ends(metric, TIDE_SLICE("_total")) ||
           tide_slice_ends(metric, TIDE_SLICE("_count")) ||
           tide_slice_ends(metric, TIDE_SLICE("_sum")) ||
           tide_slice_ends(metric, TIDE_SLICE("_bucket"));
}

/* Returns NULL if there is no memory. */
static const struct tide_histogram *divide(const struct tide_histogram *sum, double count,
                                           bool is_gauge, struct tide_arena *arena)
{
    struct tide_histogram *h = tide_arena_alloc(arena, sizeof(*h));
    double *buckets = tide_arena_new_array(
        arena, (size_t)sum->positive_count + sum->negative_count + 1, sizeof(*buckets));

    if (h == NULL || buckets == NULL)
        return NULL;
    *h = *sum;
    h->reset = is_gauge ? TIDE_RESET_GAUGE : TIDE_RESET_UNKNOWN;
    h->count /= count;
    h->zero_count /= count;
    h->sum /= count;
    h->positive = buckets;
    for (uint32_t i = 0; i < h->positive_count; i++)
        *buckets++ = sum->positive[i] / count;
    h->negative = buckets;
    for (uint32_t i = 0; i < h->negative_count; i++)
        *buckets++ = sum->negative[i] / count;
    return h;
}

/* Replaces sums by averages. The average of a window with a counter reset lies between those of its
 * neighbours, and would count as a second reset, so it is left out. */
static enum tide_err average_histograms(struct tide_series_samples *s, const double *counts,
                                        bool is_gauge, struct tide_arena *arena)
{
    const struct tide_histogram **kept =
        tide_arena_new_array(arena, s->count, sizeof(struct tide_histogram *));
    int64_t *times_ms = tide_arena_new_array(arena, s->count, sizeof(*times_ms));
    size_t n = 0;

    TIDE_ASSERT(s->histograms != NULL);
    if (kept == NULL || times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < s->count; i++) {
        const struct tide_histogram *h = divide(s->histograms[i], counts[i], is_gauge, arena);

        if (h == NULL)
            return TIDE_ERR_NO_MEMORY;
        if (!is_gauge && n >= 2 && kept[n - 2]->count > kept[n - 1]->count &&
            kept[n - 1]->count > h->count)
            n--;
        times_ms[n] = s->times_ms[i];
        kept[n++] = h;
    }
    s->times_ms = times_ms;
    s->histograms = kept;
    s->count = n;
    return TIDE_OK;
}

enum tide_err tide__tsdb_aggregate_decode(struct tide_slice data, struct tide_slice metric,
                                          struct tide_arena *arena, struct tide_series_samples *out,
                                          struct tide_diag *diag)
{
    struct tide_series_samples counts = {.count = 0}, counter = {.count = 0};
    double *averages;
    enum tide_err err = decode_part(data, SUM, arena, out, diag);

    if (err != TIDE_OK || out->count == 0)
        return err;
    /* The maximum is a counter's last value, or the one before its reset. COUNTER hides resets only
     * within a chunk, and would make a false one at its end. */
    if (out->histograms == NULL && is_counter_name(metric))
        return decode_part(data, MAXIMUM, arena, out, diag);
    err = decode_part(data, COUNT, arena, &counts, diag);
    if (err == TIDE_OK && out->histograms != NULL)
        err = decode_part(data, COUNTER, arena, &counter, diag);
    if (err != TIDE_OK)
        return err;
    if (counts.count != out->count || counts.values == NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "its aggregates differ in length");
    if (out->histograms != NULL)
        return average_histograms(out, counts.values,
                                  counter.count > 0 && counter.histograms != NULL &&
                                      counter.histograms[0]->reset == TIDE_RESET_GAUGE,
                                  arena);
    averages = tide_arena_new_array(arena, out->count, sizeof(*averages));
    if (averages == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < out->count; i++)
        averages[i] = out->values[i] / counts.values[i];
    out->values = averages;
    return TIDE_OK;
}
