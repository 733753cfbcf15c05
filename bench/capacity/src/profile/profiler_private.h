/* The parts of `tidemark profile`. They use only PromQL, which all stores have. One thread. */
#ifndef TIDE_CAPACITY_PROFILER_PRIVATE_H
#define TIDE_CAPACITY_PROFILER_PRIVATE_H

#include "tide/command/api.h"
#include "tide/loadgen/profile.h"

#include <jansson.h>

/* A series is active if it has a sample in this time. */
#define PROFILER_ACTIVE_S 300

struct profiler {
    struct tide_api api;      /* Of the present tenant. */
    struct tide_arena *arena; /* Has the profile. */
    struct tide_diag *diag;
    struct tide_buf query; /* The next one. */
    double at_s;           /* The time of all queries. */
};

/* ---- queries.c ---- */

/* Gets the list data[key] of the last response, or data itself if key is NULL. The caller owns
 * *out, which may be JSON's null. Errors, with diag: TIDE_ERR_INVALID, a malformed or partial
 * response. */
TIDE_CHECK_RESULT enum tide_err tide__profiler_read_list(struct profiler *profiler, const char *key,
                                                         json_t **out);
/* Sends profiler->query for the time `ago_s` before at_s, and empties it. The caller owns *out, the
 * list of series. Errors, with diag: those of tide_api_query() and tide__profiler_read_list(). */
TIDE_CHECK_RESULT enum tide_err tide__profiler_ask(struct profiler *profiler, double ago_s,
                                                   json_t **out);
/* Does the same for a query that counts. An empty result is 0. */
TIDE_CHECK_RESULT enum tide_err tide__profiler_count(struct profiler *profiler, double ago_s,
                                                     double *out);
/* Return a label of a series in a result, or ""; and its value, limited to 1 … UINT32_MAX. */
const char *tide__result_label(const json_t *series, const char *name);
uint32_t tide__result_count(const json_t *series);
/* Append a label's name as PromQL needs it; and `name="value",`. */
void tide__query_add_name(struct tide_buf *query, const char *name);
void tide__query_add_matcher(struct tide_buf *query, const char *name, const char *value);

/* ---- values.c ---- */

/* What the samples of a target's series say together. Each is a sum over the series that have two
 * samples or more. */
struct sample_sums {
    double series, samples_per_s;
    double float_series, head_bytes, block_bytes; /* The bytes are those for one value. */
};
/* Sets the kind of a metric and the shape of its values, and adds to the sums. `examples` has
 * some or all of its series, as in a range vector. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__values_describe(const json_t *examples,
                                                      struct tide_profile_metric *metric,
                                                      struct sample_sums *sums);

/* ---- target.c ---- */

/* Describes one target as an example of a job's targets, which have `series` series together.
 * Errors, with diag: those of tide__profiler_ask(). TIDE_END if the target has no series any more.
 */
TIDE_CHECK_RESULT enum tide_err tide__target_describe(struct profiler *profiler, const char *job,
                                                      const char *instance, double series,
                                                      struct tide_profile_job *out);

#endif
