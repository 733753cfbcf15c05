/* Estimates the patterns of a large selection from a stratified sample of its parts.
 * Errors: those of the source, TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. Threads: one at a time. */
#ifndef TIDE_LOGENGINE_SAMPLER_PRIVATE_H
#define TIDE_LOGENGINE_SAMPLER_PRIVATE_H

#include "job_private.h"

struct tide__sampler {
    struct tide__job *job;
    uint64_t stratum_parts; /* 0: all parts must be read. */
    struct tide__stratum *strata;
    size_t count, capacity;
    double *by_step; /* All are 0 between calls. */
    struct tide_query_memory memory;
};

/* Decides from the indexes whether job->select needs a sample, and if so prepares it for one. The
 * request must have steps. Call deinit also after a failure. */
TIDE_CHECK_RESULT enum tide_err tide__sampler_init(struct tide__sampler *sampler,
                                                   struct tide__job *job);
void tide__sampler_deinit(struct tide__sampler *sampler);
/* Adds a stratum and gets its part, or returns TIDE_END. */
TIDE_CHECK_RESULT enum tide_err tide__sampler_next(struct tide__sampler *sampler,
                                                   const struct tide_logs_scan *scan,
                                                   struct tide_logs_part *out,
                                                   struct tide_diag *diag);
/* Appends the steps and estimated lines of a template, as a record has them. `by_stratum` has the
 * lines that were read, with the numbers of their strata in place of steps. */
void tide__sampler_write(struct tide__sampler *sampler,
                         const struct tide_logs_pattern_sample *by_stratum, size_t count,
                         struct tide_buf *out);

#endif
