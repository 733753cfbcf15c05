/* Reads stored series one by one, for callers without a query engine. Threads: any. */
#ifndef TIDE_MODEL_SERIES_VISITOR_H
#define TIDE_MODEL_SERIES_VISITOR_H

#include "tide/model/source.h"

/* Returns whether sample i of a series is a staleness marker. */
static inline bool tide_samples_is_stale(const struct tide_series_samples *s, size_t i)
{
    return s->histograms == NULL || s->histograms[i] == NULL
               ? tide_value_is_stale(s->values[i])
               : tide_histogram_is_stale(s->histograms[i]);
}

/* Receives a series with at least one sample. Both are borrowed. An error ends the reading. */
typedef enum tide_err (*tide_series_visitor)(void *context, struct tide_labels labels,
                                             const struct tide_series_samples *samples);
/* Reads the selected series. Errors with diag: those of the source and of `take`. */
TIDE_CHECK_RESULT enum tide_err tide_source_read_series(const struct tide_source *source,
                                                        const struct tide_select *select,
                                                        struct tide_query_limits *limits,
                                                        tide_series_visitor take, void *context,
                                                        struct tide_diag *diag);

#endif
