/* Runs functions over range vectors so that the deadline of a query is checked in time. A subquery
 * may have millions of steps with long windows. A function that slides checks it itself, and others
 * are called for some steps at a time (docs/design/windows.md). */
#ifndef TIDE_PROMQL_FUNCTIONS_RANGE_EVAL_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_RANGE_EVAL_PRIVATE_H

#include "functions_private.h"

/* Maximum number of samples that a function processes between two checks of the deadline. This
 * takes a few milliseconds, or more for quantiles and histograms. */
#define TIDE__WORK_SAMPLES_MAX (UINT64_C(1) << 20)

/* The samples that a sliding function has processed since it checked the deadline. */
struct tide__work {
    struct tide__eval *eval;
    uint64_t samples;
};
/* Counts samples, and checks the deadline if they are many. Errors: those of tide__eval_check(). */
TIDE_CHECK_RESULT static inline enum tide_err tide__work_add(struct tide__work *work,
                                                             uint64_t samples)
{
    work->samples += samples;
    if (work->samples < TIDE__WORK_SAMPLES_MAX)
        return TIDE_OK;
    work->samples = 0;
    return tide__eval_check(work->eval);
}

/* Returns the number of samples in the longest window. */
uint32_t tide__longest_window(const struct tide__windows *w);

/* Computes all steps of `args`. Returns false if there is no memory. */
typedef bool (*tide__range_kernel)(const struct tide__function *function,
                                   const struct tide__range_args *args);

/* Checks the parameters and calls the function for all steps, in several parts if there is much
 * work. Errors: TIDE_ERR_NO_MEMORY, without a message; TIDE_ERR_EXECUTION, TIDE_ERR_TIMEOUT and
 * TIDE_ERR_CANCELED, with a message. */
TIDE_CHECK_RESULT enum tide_err tide__range_run(const struct tide__function *function,
                                                tide__range_kernel kernel,
                                                const struct tide__range_args *args);

#endif
