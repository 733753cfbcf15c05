/* Measures one size of the fleet in the steady state. */
#ifndef TIDE_LOADTEST_STEP_PRIVATE_H
#define TIDE_LOADTEST_STEP_PRIVATE_H

#include "verdict_private.h"

/* A step is also measured in this many parts, which show the spread of its figures. */
#define STEP_PARTS 5
enum step_figure {
    STEP_WRITE_P99_S,
    STEP_QUERY_P99_S,
    STEP_MEMORY_BYTES,
    STEP_CORES,
    STEP_FIGURES
};

struct step {
    uint32_t series;
    struct load load; /* This is the load of the fill, unless is_filled. */
    bool is_filled, has_flushed;
    double lowest[STEP_FIGURES], highest[STEP_FIGURES]; /* Among the parts. NAN: unknown. */
    struct verdict verdict;
    struct bottleneck bottleneck; /* Only with a broken objective. */
    /* The caller owns these two. */
    json_t *without_data; /* This is the result of tide__review_queries(), or NULL. */
    json_t *json;         /* For saved runs. */
};

/* Fills the past of run->fleet, measures it with a flush, and counts its samples. What the store
 * does wrong is a result. Errors: those of tide__traffic_stop(). */
TIDE_CHECK_RESULT enum tide_err tide__step_run(struct run *run, struct step *out,
                                               struct tide_diag *diag);
/* Print the head and a row of a table. */
void tide__step_print_head(FILE *out);
void tide__step_print(const struct step *step, FILE *out);

#endif
