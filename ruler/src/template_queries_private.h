/* The queries that templates of a rule make. Each is evaluated once for an evaluation time, however
 * many alerts need its result. */
#ifndef TIDE_RULER_TEMPLATE_QUERIES_PRIVATE_H
#define TIDE_RULER_TEMPLATE_QUERIES_PRIVATE_H

#include "group_private.h"
#include "logs/logs_private.h"

struct tide__template_result;

struct tide__template_queries {
    const struct tide__eval_context *env;
    struct tide_slice tenant;
    int64_t time_ms;
    struct tide_arena *arena; /* Owns the results that are kept. NULL: none are. */
    struct tide__template_result *first;
    size_t count;
    struct tide__template_logs logs;
};

/* Maximum memory for the results that are kept. None is added once a quarter of it is used. */
#define TIDE__TEMPLATE_RESULTS_BYTES_MAX ((size_t)40 << 20)

/* Sets *out to the histogram of a result as templates see it, in arena, or to NULL if its value is
 * a float. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__template_histogram_of(const struct tide_result_series *series, struct tide_arena *arena,
                            const struct tide_template_histogram **out);
/* Implements tide_template_data.query; the context is a struct tide__template_queries. */
enum tide_err tide__template_query(void *context, struct tide_slice expr, struct tide_arena *arena,
                                   const struct tide_template_sample **out, size_t *count,
                                   struct tide_diag *diag);

#endif
