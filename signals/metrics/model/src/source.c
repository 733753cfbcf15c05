#include "tide/model/source.h"

#include "tide/base/assert.h"

/* ---- Batches ---- */

static enum tide_err copy_histograms(struct tide_arena *arena, const struct tide_series_samples *s,
                                     const struct tide_histogram *const **out)
{
    const struct tide_histogram **copies =
        tide_arena_new_array(arena, s->count, sizeof(struct tide_histogram *));

    if (copies == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < s->count; i++) {
        struct tide_histogram *copy;

        if (s->histograms[i] == NULL)
            continue;
        copy = tide_arena_alloc(arena, sizeof(*copy));
        if (copy == NULL || tide_histogram_copy(arena, s->histograms[i], copy) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        copies[i] = copy;
    }
    *out = copies;
    return TIDE_OK;
}

static void *copy_column(struct tide_arena *arena, const void *column, size_t bytes)
{
    void *copy = tide_arena_alloc(arena, bytes);

    if (copy != NULL && bytes > 0) {
        TIDE_ASSERT(column != NULL);
        memcpy(copy, column, bytes);
    }
    return copy;
}

enum tide_err tide_batch_copy(struct tide_batch *batch, size_t at, const struct tide_batch *from)
{
    const int64_t *shared_from = NULL, *shared_to = NULL;
    size_t shared_count = 0;

    for (size_t i = 0; i < from->count; i++) {
        const struct tide_series_samples *s = &from->series[i];
        struct tide_series_samples *to = &batch->series[at + i];
        enum tide_err err = TIDE_OK;

        if (s->times_ms != shared_from || s->count > shared_count) {
            shared_from = s->times_ms;
            shared_to = copy_column(batch->arena, s->times_ms, s->count * sizeof(*s->times_ms));
            shared_count = s->count;
        }
        *to = (struct tide_series_samples){
            .times_ms = shared_to,
            .values = copy_column(batch->arena, s->values, s->count * sizeof(*s->values)),
            .count = s->count,
            .omitted = s->omitted};
        if (s->starts_ms != NULL)
            to->starts_ms =
                copy_column(batch->arena, s->starts_ms, s->count * sizeof(*s->starts_ms));
        if (s->weights != NULL)
            to->weights = copy_column(batch->arena, s->weights, s->count * sizeof(*s->weights));
        if (s->histograms != NULL)
            err = copy_histograms(batch->arena, s, &to->histograms);
        if (err != TIDE_OK || (s->count > 0 && to->times_ms == NULL) || to->values == NULL ||
            (s->starts_ms != NULL && to->starts_ms == NULL) ||
            (s->weights != NULL && to->weights == NULL))
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

/* ---- Responses ---- */

void tide_source_stats_add(struct tide_source_stats *sum, const struct tide_source_stats *more)
{
    sum->series += more->series;
    sum->samples += more->samples;
    sum->chunks += more->chunks;
    sum->min_ms = more->min_ms < sum->min_ms ? more->min_ms : sum->min_ms;
    sum->max_ms = more->max_ms > sum->max_ms ? more->max_ms : sum->max_ms;
}

bool tide_response_text(void *context, struct tide_slice text)
{
    const struct tide_response_sink *sink = context;

    return sink->take(sink->context, &(union tide_source_response){.text = text});
}

uint64_t tide_samples_bytes(const struct tide_series_samples *samples)
{
    uint64_t bytes = samples->count * (sizeof(int64_t) + sizeof(double));

    for (size_t i = 0; samples->histograms != NULL && i < samples->count; i++) {
        const struct tide_histogram *h = samples->histograms[i];

        if (h != NULL)
            bytes += sizeof(*h) +
                     ((uint64_t)h->positive_count + h->negative_count) * sizeof(*h->positive);
    }
    return bytes;
}
