/* Parses request parameters: times, durations, time ranges and the query. */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/base/units.h"

#include <math.h>

/* Same as Prometheus, so that a dashboard which works there works here. */
#define RANGE_POINTS_MAX 11000

enum tide_err tide__param_time(struct call *call, const char *name, bool required,
                               int64_t fallback_ms, int64_t *out_ms)
{
    struct tide_slice text = {NULL, 0};

    if ((!tide_http_param(call->x, name, &text) || text.len == 0) && !required) {
        *out_ms = fallback_ms;
        return TIDE_OK;
    }
    if (!tide_time_parse(text, out_ms))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"%s\": %s%s%scannot parse \"%.*s\" to a valid "
                             "timestamp",
                             name, required ? "" : "invalid time value for '", required ? "" : name,
                             required ? "" : "': ", (int)(text.len > 100 ? 100 : text.len),
                             (const char *)text.ptr);
    return TIDE_OK;
}

/* Converts seconds or a duration to milliseconds. TIDE_ERR_LIMIT: it does not fit. */
static enum tide_err parse_duration(struct tide_slice text, int64_t *out_ms)
{
    double seconds;

    if (!tide_number_parse(text, &seconds))
        return tide_duration_parse(text, out_ms) ? TIDE_OK : TIDE_ERR_INVALID;
    if (fabs(seconds) * 1e9 > (double)INT64_MAX || isnan(seconds))
        return TIDE_ERR_LIMIT;
    *out_ms = tide_seconds_to_ms(seconds);
    /* A step under a millisecond would become 0. */
    if (*out_ms == 0 && seconds > 0)
        *out_ms = 1;
    return TIDE_OK;
}

int64_t tide_querier_timeout_ms(void *context, const struct tide_http_exchange *x)
{
    const int64_t longest_ms = tide__process_limits(context).timeout_ms;
    struct tide_slice text;
    int64_t timeout_ms;

    if (!tide_http_param(x, "timeout", &text) || parse_duration(text, &timeout_ms) != TIDE_OK ||
        timeout_ms > longest_ms)
        return longest_ms;
    return timeout_ms;
}

enum tide_err tide__param_duration(struct call *call, const char *name, bool required,
                                   int64_t fallback_ms, int64_t *out_ms)
{
    struct tide_slice text = {NULL, 0};
    enum tide_err err;

    if ((!tide_http_param(call->x, name, &text) || text.len == 0) && !required) {
        *out_ms = fallback_ms;
        return TIDE_OK;
    }
    err = parse_duration(text, out_ms);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                         "invalid parameter \"%s\": cannot parse \"%.*s\" to a valid duration%s",
                         name, (int)(text.len > 100 ? 100 : text.len), (const char *)text.ptr,
                         err == TIDE_ERR_LIMIT ? ". It overflows int64" : "");
}

enum tide_err tide__step_check(struct call *call, int64_t range_ms, int64_t step_ms)
{
    if (step_ms <= 0)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"step\": zero or negative query resolution step "
                             "widths are not accepted. Try a positive integer");
    if (range_ms / step_ms > RANGE_POINTS_MAX)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "exceeded maximum resolution of 11,000 points per timeseries. Try "
                             "decreasing the query resolution (?step=XX)");
    return TIDE_OK;
}

enum tide_err tide__param_query(struct call *call, struct tide_promql *out)
{
    struct tide_slice text = {NULL, 0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (!tide_http_param(call->x, "query", &text))
        text = (struct tide_slice){NULL, 0};
    err = tide_promql_parse_within(text, &call->limits, call->memory.arena, out, &diag);
    if (err != TIDE_OK)
        tide_diag_set(&call->diag, "invalid parameter \"query\": %s", diag.text);
    return err;
}

enum tide_err tide__param_range(struct call *call, bool ordered, int64_t *start_ms, int64_t *end_ms)
{
    enum tide_err err = tide__param_time(call, "start", false, -TIDE_TIME_MS_MAX, start_ms);

    if (err == TIDE_OK)
        err = tide__param_time(call, "end", false, TIDE_TIME_MS_MAX, end_ms);
    if (err == TIDE_OK && *end_ms < *start_ms) {
        int64_t later_ms = *start_ms;

        if (ordered)
            return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                                 "end timestamp must not be before start timestamp");

        *start_ms = *end_ms;
        *end_ms = later_ms;
    }
    return err;
}

/* ---- The APIs for logs and traces ---- */

#define SINCE_MS_DEFAULT 3600000
/* An integer with more digits is in nanoseconds. */
#define SECONDS_DIGITS_MAX 10

struct tide_slice tide__param_text(const struct call *call, const char *name)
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
    return clamp(ms, TIDE__TIME_NS_MAX / TIDE_NS_PER_MS) * TIDE_NS_PER_MS;
}

enum tide_err tide__param_invalid(struct call *call, const char *name, const char *expected)
{
    return tide_diag_err(
        &call->diag, TIDE_ERR_INVALID, "invalid parameter \"%s\": \"%.*s\" is not %s", name,
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide__param_text(call, name), 100)), expected);
}

enum tide_err tide__param_time_ns(struct call *call, const char *name, int64_t *ns)
{
    const struct tide_slice text = tide__param_text(call, name);
    int64_t value;

    if ((text.len > SECONDS_DIGITS_MAX && tide_number_parse_i64(text, &value)) ||
        tide_time_parse_rfc3339_ns(text, &value))
        *ns = clamp(value, TIDE__TIME_NS_MAX);
    else if (tide_time_parse(text, &value))
        *ns = ns_of(value);
    else if (text.len > 0)
        return tide__param_invalid(call, name, "a time in nanoseconds, in seconds or in RFC 3339");
    return TIDE_OK;
}

enum tide_err tide__param_count(struct call *call, const char *name, uint32_t *count)
{
    const struct tide_slice text = tide__param_text(call, name);
    int64_t value;

    if (text.len == 0)
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &value) || value <= 0 || value > UINT32_MAX)
        return tide__param_invalid(call, name, "a positive integer of 32 bits");
    *count = (uint32_t)value;
    return TIDE_OK;
}

enum tide_err tide__param_range_ns(struct call *call, int64_t *start_ns, int64_t *end_ns)
{
    const int64_t now_ns = tide_clock_wall_ns();
    int64_t since_ms = 0;
    enum tide_err err = tide__param_duration(call, "since", false, SINCE_MS_DEFAULT, &since_ms);

    *end_ns = now_ns;
    if (err == TIDE_OK)
        err = tide__param_time_ns(call, "end", end_ns);
    *start_ns = clamp(clamp(*end_ns, now_ns) - ns_of(since_ms), TIDE__TIME_NS_MAX);
    if (err == TIDE_OK)
        err = tide__param_time_ns(call, "start", start_ns);
    if (err == TIDE_OK && *end_ns < *start_ns)
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "end timestamp must not be before start time");
    return err;
}

enum tide_err tide__param_step_ns(struct call *call, int64_t range_ns, int64_t steps_default,
                                  int64_t *step_ns)
{
    const int64_t range_ms = range_ns / TIDE_NS_PER_MS;
    const int64_t default_s = range_ms / 1000 / steps_default;
    int64_t step_ms = 0;
    enum tide_err err = tide__param_duration(call, "step", false,
                                             default_s > 0 ? default_s * 1000 : 1000, &step_ms);

    if (err == TIDE_OK)
        err = tide__step_check(call, range_ms, step_ms);
    *step_ns = ns_of(step_ms);
    return err;
}
