/* The queries that templates of a rule make. Each is evaluated once for an evaluation time, however
 * many alerts need its result. */
#ifndef TIDE_RULER_TEMPLATE_QUERIES_PRIVATE_H
#define TIDE_RULER_TEMPLATE_QUERIES_PRIVATE_H

#include "group_private.h"

#include "tide/logql/parse.h"

/* ---- template_logs.c: the template function logs ---- */

/* The most log queries of one evaluation of a rule. Each may read as much as the rule itself. */
#define TIDE__TEMPLATE_LOGS_MAX 20u

/* The state of the function during one evaluation of a rule. Set the first two members. */
struct tide__template_logs {
    struct tide_slice logql; /* That of the rule. */
    int64_t data_ms;

    struct tide_arena *arena; /* NULL until the first call. */
    struct tide_logql parsed;
    struct tide__template_lines {
        struct tide_slice query;
        uint32_t count;
        struct tide_slice text;
    } results[TIDE__TEMPLATE_LOGS_MAX];
    size_t result_count;
};

/* Implements tide_template_data.logs; the context is a struct tide__template_queries. */
enum tide_err tide__template_logs(void *context, struct tide_labels labels, struct tide_slice query,
                                  uint32_t count, struct tide_slice *out, struct tide_diag *diag);
void tide__template_logs_deinit(struct tide__template_logs *logs);

/* ---- template_queries.c ---- */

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
