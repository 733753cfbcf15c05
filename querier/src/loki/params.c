/* Parses the parameters of Loki's API: times, steps and counts. */
#include "loki_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"

/* The year 2116. Later times are clamped, so that the difference of two cannot overflow. */
#define TIME_NS_MAX (INT64_MAX / 2)
#define SINCE_MS_DEFAULT 3600000
#define STEPS_DEFAULT 250
/* An integer with more digits is in nanoseconds. */
#define SECONDS_DIGITS_MAX 10

struct tide_slice tide__loki_param(const struct call *call, const char *name)
{
    struct tide_slice text;

    return tide_http_param(call->x, name, &text) ? text : TIDE_SLICE("");
}

static int64_t clamp(int64_t value, int64_t max)
{
    return value < 0 ? 0 : value > max ? max : value;
}

static int64_t ns_of(int64_t ms)
{
    return clamp(ms, TIME_NS_MAX / TIDE_NS_PER_MS) * TIDE_NS_PER_MS;
}

static enum tide_err refuse(struct call *call, const char *name, const char *expected)
{
    return tide_diag_err(
        &call->diag, TIDE_ERR_INVALID, "invalid parameter \"%s\": \"%.*s\" is not %s", name,
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide__loki_param(call, name), 100)), expected);
}

enum tide_err tide__loki_time(struct call *call, const char *name, int64_t *ns)
{
    const struct tide_slice text = tide__loki_param(call, name);
    int64_t value;

    if ((text.len > SECONDS_DIGITS_MAX && tide_number_parse_i64(text, &value)) ||
        tide_time_parse_rfc3339_ns(text, &value))
        *ns = clamp(value, TIME_NS_MAX);
    else if (tide_time_parse(text, &value))
        *ns = ns_of(value);
    else if (text.len > 0)
        return refuse(call, name, "a time in nanoseconds, in seconds or in RFC 3339");
    return TIDE_OK;
}

enum tide_err tide__loki_count(struct call *call, const char *name, uint32_t *count)
{
    const struct tide_slice text = tide__loki_param(call, name);
    int64_t value;

    if (text.len == 0)
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &value) || value <= 0 || value > UINT32_MAX)
        return refuse(call, name, "a positive integer of 32 bits");
    *count = (uint32_t)value;
    return TIDE_OK;
}

enum tide_err tide__loki_params(struct call *call, struct tide_logs_params *out)
{
    const int64_t now_ns = tide_clock_wall_ns();
    int64_t since_ms = 0;
    enum tide_err err = tide__param_duration(call, "since", false, SINCE_MS_DEFAULT, &since_ms);

    *out = (struct tide_logs_params){.tenant = call->tenant,
                                     .expr = tide__loki_param(call, "query"),
                                     .end_ns = now_ns,
                                     .threads_max = tide__call_threads(call)};
    if (err == TIDE_OK)
        err = tide__loki_time(call, "end", &out->end_ns);
    out->start_ns = clamp(clamp(out->end_ns, now_ns) - ns_of(since_ms), TIME_NS_MAX);
    if (err == TIDE_OK)
        err = tide__loki_time(call, "start", &out->start_ns);
    if (err == TIDE_OK && out->end_ns < out->start_ns)
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "end timestamp must not be before start time");
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "nocache", &out->no_cache, &call->diag);
    return err == TIDE_OK ? tide__call_partial(call) : err;
}

enum tide_err tide__loki_step(struct call *call, struct tide_logs_params *params)
{
    const int64_t range_ms = tide_logs_ms(params->end_ns - params->start_ns);
    const int64_t default_s = range_ms / 1000 / STEPS_DEFAULT;
    int64_t step_ms = 0;
    enum tide_err err = tide__param_duration(call, "step", false,
                                             default_s > 0 ? default_s * 1000 : 1000, &step_ms);

    if (err == TIDE_OK)
        err = tide__step_check(call, range_ms, step_ms);
    params->step_ns = ns_of(step_ms);
    return err;
}

enum tide_err tide__loki_entry_limit(struct call *call, const char *name,
                                     struct tide_logs_params *params)
{
    const uint64_t max = call->bounds.entries_max;

    params->limit =
        max > 0 && max < TIDE__LOKI_LIMIT_DEFAULT ? (uint32_t)max : TIDE__LOKI_LIMIT_DEFAULT;
    return tide__loki_count(call, name, &params->limit);
}
