/* The ingester's side of a range aggregation. */
#ifndef TIDE_LOGENGINE_RANGE_AGGREGATE_PRIVATE_H
#define TIDE_LOGENGINE_RANGE_AGGREGATE_PRIVATE_H

#include "job_private.h"
#include "table_private.h"

struct tide__aggregation {
    struct tide__job *job;
    struct tide__leaf leaf;
    struct tide__windows windows;
    struct tide__range_table
        tables[TIDE_SCAN_THREADS_MAX]; /* One for each thread; zeroed until it is used. */
};

/* Adds the entries from from_ns up to, but not including, to_ns to the tables. Errors: those of
 * tide__scan() and of tables; TIDE_ERR_INVALID if an entry has __error__. */
TIDE_CHECK_RESULT enum tide_err tide__aggregation_scan(struct tide__aggregation *aggregation,
                                                       int64_t from_ns, int64_t to_ns);
/* Returns the table of a thread, or NULL and an error. */
struct tide__range_table *tide__aggregation_table(struct tide__aggregation *aggregation,
                                                  unsigned slot, enum tide_err *err);
/* Merges the tables, and passes their records to a sink. */
TIDE_CHECK_RESULT enum tide_err tide__aggregation_send(struct tide__aggregation *aggregation,
                                                       struct tide_record_sink sink);

/* ---- cache.c ---- */

/* Returns whether the results cache applies. */
bool tide__aggregation_is_cacheable(const struct tide__aggregation *aggregation);
/* Scans what the cache does not have, and sends all records to the sink of the job. */
TIDE_CHECK_RESULT enum tide_err tide__aggregation_run_cached(struct tide__aggregation *aggregation);

#endif
