/* Finds the newest value of a series. It reads only the state for appending, never older samples.
 */
#include "head_private.h"

/* Restores the newest histogram from the state for appending the next one: see
 * tide_histogram_chunk. */
static enum tide_err newest_histogram(const struct tide_histogram_chunk *open,
                                      struct tide_arena *arena, struct tide_histogram **out)
{
    struct tide_reader layout = tide_reader(tide_buf_view(&open->layout));
    struct tide_histogram *h = tide_arena_alloc(arena, sizeof(*h));
    const double *counts = open->counts;
    double *buckets;
    enum tide_err err = h == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_histogram_decode_layout(&layout, arena, h);
    if (err != TIDE_OK)
        return err;
    buckets =
        tide_arena_alloc(arena, (h->positive_count + (size_t)h->negative_count) * sizeof(*buckets));
    if (buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    h->sum = tide_value(open->sum_bits);
    h->count = *counts++;
    if (h->schema != TIDE_HISTOGRAM_SCHEMA_CUSTOM)
        h->zero_count = *counts++;
    for (size_t i = 0; i < h->positive_count + (size_t)h->negative_count; i++)
        buckets[i] = counts[i];
    h->positive = buckets;
    h->negative = buckets + h->positive_count;
    *out = h;
    return TIDE_OK;
}

uint32_t tide_head_order_key(struct tide_head *head, uint32_t ref)
{
    return tide_index_order_key(tide__head_index(head), ref);
}

enum tide_err tide_head_newest(struct tide_head *head, uint32_t ref, struct tide_arena *arena,
                               struct tide_head_newest *out)
{
    const struct tide__record *r = tide__record(&head->records, ref);
    const struct tide__starts *starts = tide__starts_find(&head->starts, ref);
    const struct tide__histograms *series;
    struct tide_histogram *h = NULL;
    enum tide_err err;

    *out = (struct tide_head_newest){.is_there = false};
    if (!tide__is_series(r) || !tide__newest_ms(head, ref, r, &out->ts_ms))
        return TIDE_OK;
    out->is_there = true;
    if (starts != NULL)
        out->start_ms = tide__starts_at(starts, INT64_MAX);
    if (r->count > 0 && tide__open_last_ms(head, r) == out->ts_ms) {
        out->bits = r->open.last;
        out->has_value = out->bits != TIDE_STALE_BITS;
        return TIDE_OK;
    }
    series = tide__histograms_find(&head->histograms, ref);
    if (series->open.ends_stale)
        return TIDE_OK;
    err = newest_histogram(&series->open, arena, &h);
    out->histogram = h;
    out->has_value = err == TIDE_OK;
    return err;
}
