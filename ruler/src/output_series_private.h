/* The series that a rule writes. They are remembered from one evaluation to the next, so that a
 * series that is no longer written gets a staleness marker, and known series need no labels. */
#ifndef TIDE_RULER_OUTPUT_SERIES_PRIVATE_H
#define TIDE_RULER_OUTPUT_SERIES_PRIVATE_H

#include "push_private.h"

#include "tide/base/map.h"

struct tide__output; /* One series. */

struct tide__outputs {
    struct tide_map series; /* struct tide__output, by identity. */
    uint32_t turn;          /* Number of the current evaluation. */
    struct tide_buf names;  /* Labels that results have had: see tide__names_add(). */
};

void tide__outputs_deinit(struct tide__outputs *outputs);

/* Begins a new evaluation: all series count as missing. */
void tide__outputs_begin(struct tide__outputs *outputs);
/* Adds a value to the evaluation. The labels are copied if the series is new.
 * histogram  NULL: the value is a float. Borrowed until tide__outputs_write().
 * Errors: TIDE_ERR_EXISTS, the evaluation has this series already; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__outputs_add(struct tide__outputs *outputs,
                                                  const struct tide__appender *store,
                                                  struct tide_slice tenant,
                                                  struct tide_labels labels, double value,
                                                  const struct tide_histogram *histogram);
/* Ends an evaluation that failed: forgets series that only this one had. */
void tide__outputs_abort(struct tide__outputs *outputs);
/* Records a series that was written earlier, by the ruler before this one. */
TIDE_CHECK_RESULT enum tide_err tide__outputs_remember(struct tide__outputs *outputs,
                                                       const struct tide__appender *store,
                                                       struct tide_slice tenant,
                                                       struct tide_labels labels);
/* Writes all values of the evaluations of `count` rules with the time ts_ms, and staleness markers
 * for the series that they lack, which are forgotten then. Blocks until all shards have responded.
 * After an error the same values may be written again.
 *
 * stale   Whether to write staleness markers at all.
 * refused Grows by the number of samples that the store rejects.
 * Errors: those of pushes, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__outputs_write(struct tide__outputs *const *list, size_t count,
                                                    const struct tide__appender *store,
                                                    struct tide_slice tenant, int64_t ts_ms,
                                                    bool stale, uint64_t *refused,
                                                    struct tide_diag *diag);
/* Follows a tide__outputs_write() that has failed: writes the rest of what the available shards
 * take, and gives up the other values, which count as refused. */
void tide__outputs_write_available(struct tide__outputs *const *list, size_t count,
                                   const struct tide__appender *store, struct tide_slice tenant,
                                   int64_t ts_ms, uint64_t *refused);

#endif
