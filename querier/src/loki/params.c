/* Reads the parameters that the calls of Loki's API share. */
#include "loki_private.h"

#define STEPS_DEFAULT 250

enum tide_err tide__loki_params(struct call *call, struct tide_logs_params *out)
{
    enum tide_err err;

    *out = (struct tide_logs_params){.tenant = call->tenant,
                                     .expr = tide__param_text(call, "query"),
                                     .threads_max = tide__call_threads(call)};
    err = tide__param_range_ns(call, &out->start_ns, &out->end_ns);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "nocache", &out->no_cache, &call->diag);
    return err == TIDE_OK ? tide__call_partial(call) : err;
}

enum tide_err tide__loki_step(struct call *call, struct tide_logs_params *params)
{
    return tide__param_step_ns(call, params->end_ns - params->start_ns, STEPS_DEFAULT,
                               &params->step_ns);
}

enum tide_err tide__loki_entry_limit(struct call *call, const char *name,
                                     struct tide_logs_params *params)
{
    const uint64_t max = call->bounds.entries_max;

    params->limit =
        max > 0 && max < TIDE__LOKI_LIMIT_DEFAULT ? (uint32_t)max : TIDE__LOKI_LIMIT_DEFAULT;
    return tide__param_count(call, name, &params->limit);
}
