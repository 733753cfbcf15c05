/* The endpoint patterns: the kinds of lines that a query returns, and their numbers over time. */
#include "loki_private.h"

#define PATTERNS_DEFAULT 300u
/* Some hundred chunks, and about a second of CPU time. */
#define SAMPLE_MB_DEFAULT 256u
#define SECOND_NS (1000 * TIDE_NS_PER_MS)
#define ESTIMATED                                                                                  \
    "The counts are estimated from a sample, and rare patterns may be missing. For exact counts, " \
    "select fewer lines or raise sample_mb."

static enum tide_err run_patterns(struct call *call, const struct loki_request *request,
                                  struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_patterns(call->querier->options.logs, &request->params, &call->limits, out,
                              diag);
}

static void respond(struct call *call, const struct tide_logs_params *params,
                    const struct tide_logs_result *result)
{
    struct tide_slice warnings[2] = {{NULL, 0}};
    size_t warning_count = 0;
    struct response response;
    struct tide_json *json = &response.json;

    tide__response_begin(&response, call);
    tide_json_array_begin(json);
    for (size_t i = 0; i < result->pattern_count; i++) {
        const struct tide_logs_pattern *pattern = &result->patterns[i];

        tide_json_object_begin(json);
        tide_json_field_string(json, "pattern", pattern->text);
        tide_json_field_array(json, "samples");
        for (size_t k = 0; k < pattern->sample_count; k++) {
            tide_json_array_begin(json);
            tide_json_i64(json, (params->start_ns + pattern->samples[k].step * params->step_ns) /
                                    SECOND_NS);
            tide_json_u64(json, pattern->samples[k].lines);
            tide_json_array_end(json);
        }
        tide_json_array_end(json);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    if (result->stats.estimated_lines > 0)
        warnings[warning_count++] = TIDE_SLICE(ESTIMATED);
    if (result->has_more_patterns)
        warnings[warning_count++] = TIDE__TRUNCATED;
    tide__response_end(&response, warnings, warning_count, NULL, 0);
}

enum tide_err tide__loki_patterns(struct call *call)
{
    struct loki_request request = {.run = run_patterns};
    struct tide_logs_params *params = &request.params;
    struct tide_logs_result *result = NULL;
    uint32_t sample_mb = SAMPLE_MB_DEFAULT;
    enum tide_err err = tide__loki_params(call, params);

    if (err == TIDE_OK)
        err = tide__loki_step(call, params);
    if (err == TIDE_OK)
        err = tide__logql_admit(call, params, true);
    if (params->step_ns < SECOND_NS) /* The response has whole seconds. */
        params->step_ns = SECOND_NS;
    params->limit = PATTERNS_DEFAULT;
    if (err == TIDE_OK)
        err = tide__param_count(call, "limit", &params->limit);
    if (err == TIDE_OK)
        err = tide__param_count(call, "sample_mb", &sample_mb);
    params->sample_bytes = sample_mb * UINT64_C(1000000);
    if (err == TIDE_OK)
        err = tide__loki_run(call, &request, &result);
    if (err == TIDE_OK)
        respond(call, params, result);
    tide_logs_result_free(result);
    return err;
}
