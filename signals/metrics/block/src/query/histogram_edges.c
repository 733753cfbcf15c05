#include "histogram_edges_private.h"

#include "tide/base/search.h"

/* With shorter steps and usual scrape intervals, copying would cost more than it saves. */
#define STEP_MS_MIN 120000

bool tide__histogram_edges_are_few(const struct tide_window_edges *edges)
{
    return edges != NULL && !edges->all_values &&
           (edges->count < 2 || edges->end_ms[1] - edges->end_ms[0] >= STEP_MS_MIN);
}

/* Histograms that were decoded with the same layout share its arrays. */
static bool shares_layout(const struct tide_histogram *a, const struct tide_histogram *b)
{
    return a->schema == b->schema && a->zero_threshold == b->zero_threshold &&
           a->positive_spans == b->positive_spans && a->positive_count == b->positive_count &&
           a->negative_spans == b->negative_spans && a->negative_count == b->negative_count &&
           a->custom_values == b->custom_values && a->custom_count == b->custom_count;
}

static bool none_fell(const double *before, const double *after, size_t count)
{
    size_t i = 0;

    while (i < count && after[i] >= before[i])
        i++;
    return i == count;
}

static bool is_counter(const struct tide_histogram *h)
{
    return h->reset != TIDE_RESET_GAUGE && !tide_histogram_is_stale(h);
}

/* Returns whether a counter has only grown from sample i to the next one. */
static bool only_grows(const struct tide__decoded *chunk, size_t i)
{
    const struct tide_histogram *a = &chunk->histograms[i], *b = a + 1;

    return is_counter(a) && is_counter(b) && shares_layout(a, b) &&
           (!chunk->has_starts || chunk->starts_ms[i] == chunk->starts_ms[i + 1]) &&
           b->count >= a->count && b->zero_count >= a->zero_count &&
           none_fell(a->positive, b->positive, a->positive_count) &&
           none_fell(a->negative, b->negative, a->negative_count);
}

/* Moves *at past the edges before a time. Returns whether there were any. */
static bool passes_edge(const int64_t *edges_ms, size_t count, int64_t time_ms, size_t *at)
{
    if (edges_ms == NULL || *at == count || edges_ms[*at] >= time_ms)
        return false;
    *at += tide_search_times(edges_ms + *at, count - *at, time_ms);
    return true;
}

enum tide_err tide__histogram_edges_copy(const struct tide_window_edges *edges,
                                         const struct tide__decoded *chunk, size_t first,
                                         size_t count, struct tide_arena *arena,
                                         const struct tide_histogram **out)
{
    struct tide_histogram *kept = NULL;
    size_t start = 0, end = 0;
    bool follows_break = true;

    for (size_t i = first; i < first + count; i++) {
        /* Both sides of a break are kept: of a reset, a marker, a new layout or the chunk's end. */
        const bool precedes_break = i + 1 == first + count || !only_grows(chunk, i);
        const bool opens_window =
            passes_edge(edges->start_ms, edges->count, chunk->times_ms[i], &start);

        if (precedes_break ||
            passes_edge(edges->end_ms, edges->count, chunk->times_ms[i + 1], &end) ||
            follows_break || opens_window) {
            kept = tide_arena_alloc(arena, sizeof(*kept));
            if (kept == NULL || tide_histogram_copy(arena, &chunk->histograms[i], kept) != TIDE_OK)
                return TIDE_ERR_NO_MEMORY;
        }
        out[i - first] = kept;
        follows_break = precedes_break;
    }
    return TIDE_OK;
}
