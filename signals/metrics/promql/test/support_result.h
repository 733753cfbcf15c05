/* Compares two results of the engine bit by bit. */
#ifndef TIDE_PROMQL_SUPPORT_RESULT_H
#define TIDE_PROMQL_SUPPORT_RESULT_H

#include "tide/promql/engine.h"

struct support_result {
    enum tide_err err;
    struct tide_diag diag;
    struct tide_engine_result *result; /* NULL after an error. */
    /* Only the counter reset hint of gauges is compared with this result. The others depend on
     * whether the sample before the first window was read. */
    bool ignores_reset_hints;
    /* Equal subexpressions were evaluated each, so an annotation may be there for each of them. */
    bool repeats_annotations;
    /* As the second of two results, it may lack annotations about series, which it has not read. */
    bool omits_series;
};

/* Runs one query. limits may be NULL. */
struct support_result support_ask(struct tide_engine *engine,
                                  const struct tide_engine_params *params,
                                  const struct tide_source *source,
                                  struct tide_query_limits *limits);
void support_result_free(struct support_result *answer);

/* Returns the disabled_passes for a round of a test: every other round has none, and the others
 * have each pass in turn. The period is a prime, so that it does not follow what else a test
 * varies. */
unsigned support_pass_in_turn(uint64_t round);

/* Appends to *difference what differs first; nothing when the results are the same: error, labels,
 * times, bits of values and histograms (all NaNs count as one), warnings and infos but for their
 * places in the query. */
void support_results_compare(const struct support_result *a, const struct support_result *b,
                             struct tide_buf *difference);

#endif
