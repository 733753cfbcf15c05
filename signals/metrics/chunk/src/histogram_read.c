#include "tide/chunk/histogram_read.h"

#include "tide/base/search.h"

struct tide_histogram_picker tide_histogram_picker(const struct tide_histogram_read *read)
{
    const struct tide_window_edges *edges = read->edges;

    if (edges == NULL || (edges->start_ms != NULL && !tide_window_edges_find_resets(edges)))
        return (struct tide_histogram_picker){.edges = NULL};
    return (struct tide_histogram_picker){.edges = edges,
                                          .marks = edges->start_ms != NULL,
                                          .omits_buckets =
                                              edges->start_ms != NULL && edges->omits_buckets};
}

/* Returns whether an edge is in [times_ms[0], times_ms[1]), and moves *at past the earlier ones. */
static inline bool has_edge(const int64_t *edges_ms, size_t count, const int64_t *times_ms,
                            size_t *at)
{
    if (*at < count && edges_ms[*at] < times_ms[0])
        ++*at; /* That is enough as a rule. */
    if (*at < count && edges_ms[*at] < times_ms[0])
        *at += tide_search_times(edges_ms + *at, count - *at, times_ms[0]);
    return *at < count && edges_ms[*at] < times_ms[1];
}

bool tide_histogram_picker_needs(struct tide_histogram_picker *picker, const int64_t *times_ms)
{
    const struct tide_window_edges *edges = picker->edges;

    return edges == NULL || has_edge(edges->end_ms, edges->count, times_ms, &picker->end) ||
           (edges->start_ms != NULL &&
            has_edge(edges->start_ms, edges->count, times_ms - 1, &picker->start));
}
