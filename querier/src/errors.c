/* Explains why a call has failed, responds with the error in the form of the API that was called,
 * and counts the outcomes of all calls. */
#include "querier_private.h"

#include "tide/base/metrics.h"

TIDE_COUNTER(responses_ok, "tide_querier_requests_total", "outcome=\"success\"",
             "API requests by outcome.");
TIDE_COUNTER(responses_bad, "tide_querier_requests_total", "outcome=\"refused\"",
             "API requests by outcome.");
TIDE_COUNTER(responses_failed, "tide_querier_requests_total", "outcome=\"failed\"",
             "API requests by outcome.");

void tide__response_count(bool complete)
{
    tide_metric_add(complete ? &responses_ok : &responses_failed, 1);
}

/* Returns the status of an error in the APIs for logs and traces. */
static int status_of(enum tide_err err)
{
    const int status = tide_http_api_status(err);

    return err == TIDE_ERR_TIMEOUT    ? 504
           : err == TIDE_ERR_CANCELED ? 499
           : status == 422            ? 400
                                      : status;
}

static void respond_plain_error(struct tide_http_exchange *x, int status, const char *message)
{
    struct tide_buf body = {0};

    tide_buf_printf(&body, "%s\n", message);
    tide_http_add_header(x, "X-Content-Type-Options", "nosniff");
    tide_http_respond(x, status, "text/plain; charset=utf-8", &body);
}

bool tide__jaeger_is_v3(const struct tide_http_exchange *x)
{
    return tide_slice_starts(tide_http_path(x), TIDE_SLICE("/jaeger/api/v3/"));
}

/* Responds with an error in the envelope of one of Jaeger's APIs. */
static void respond_jaeger_error(struct tide_http_exchange *x, int status, const char *message)
{
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    if (tide__jaeger_is_v3(x)) {
        tide_json_field_object(&json, "error");
        tide_json_field_i64(&json, "httpCode", status);
        tide_json_field_str(&json, "message", message);
        tide_json_object_end(&json);
    } else {
        tide_json_key_str(&json, "data");
        tide_json_null(&json);
        tide_json_field_array(&json, "errors");
        tide_json_object_begin(&json);
        tide_json_field_i64(&json, "code", status);
        tide_json_field_str(&json, "msg", message);
        tide_json_object_end(&json);
        tide_json_array_end(&json);
    }
    tide_json_object_end(&json);
    tide_http_respond(x, status, "application/json", &body);
}

void tide__respond_error(struct tide_http_exchange *x, enum tide_err err, const char *message)
{
    const struct tide_slice path = tide_http_path(x);
    const char *text = message[0] != '\0' ? message : tide_err_text(err);

    /* Counted first, so that the client finds its request in the metrics. */
    tide_metric_add(tide_http_api_status(err) < 500 ? &responses_bad : &responses_failed, 1);
    if (tide_slice_starts(path, TIDE_SLICE("/loki/")) ||
        tide_slice_starts(path, TIDE_SLICE("/tempo/")))
        respond_plain_error(x, status_of(err), text);
    else if (tide_slice_starts(path, TIDE_SLICE("/jaeger/")))
        respond_jaeger_error(x, status_of(err), text);
    else
        tide_http_api_respond_error(x, err, message);
}

void tide_querier_respond_timed_out(struct tide_http_exchange *x)
{
    tide__respond_error(x, TIDE_ERR_TIMEOUT, "query timed out in query queue");
}

/* Adds to the text of a timeout the unavailable shard on which the call has spent its time. */
static void explain_retries(struct call *call)
{
    const struct tide_diag timeout = call->diag;

    if (call->retry_reason.text[0] == '\0')
        return;
    call->diag.text[0] = '\0';
    tide_diag_set(&call->diag, "%s; the previous attempt failed: %s",
                  timeout.text[0] != '\0' ? timeout.text : tide_err_text(TIDE_ERR_TIMEOUT),
                  call->retry_reason.text);
}

void tide__call_fail(struct call *call, enum tide_err err)
{
    err = tide_query_memory_explain(&call->limits, err, "the querier", &call->diag);
    if (err == TIDE_ERR_LIMIT)
        tide__limits_explain(call);
    if (err == TIDE_ERR_TIMEOUT)
        explain_retries(call);
    /* A source that could not charge a response has nothing to say about it. */
    if (err == TIDE_ERR_LIMIT && atomic_load(&call->limits.refused_bytes) > 0 &&
        (call->diag.text[0] == '\0' || strcmp(call->diag.text, tide_err_text(err)) == 0)) {
        call->diag.text[0] = '\0';
        err = tide__call_over_memory(call);
    }
    call->failed = true;
    tide__respond_error(call->x, err, call->diag.text);
}

enum tide_err tide__evaluation_error(struct call *call, enum tide_err err,
                                     const struct tide_diag *diag)
{
    /* The query is too large; the machine has memory. */
    if (err == TIDE_ERR_NO_MEMORY && atomic_load(&call->limits.refused_bytes) > 0)
        err = TIDE_ERR_LIMIT;
    if (err == TIDE_ERR_TIMEOUT)
        return tide_diag_err(&call->diag, err, "query timed out in expression evaluation");
    if (err == TIDE_ERR_CANCELED)
        return tide_diag_err(&call->diag, err, "query was canceled in expression evaluation");
    if (call->diag.text[0] != '\0') /* The querier's own code has explained it. */
        return err;
    call->diag = *diag;
    if (err == TIDE_ERR_LIMIT)
        tide__call_explain_memory(call);
    return err;
}

enum tide_err tide__call_over_memory(struct call *call)
{
    enum tide_err err = tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                                      "the response needs more memory than a query may use");

    tide__call_explain_memory(call);
    return err;
}

static double mib(uint64_t bytes)
{
    return (double)bytes / (1 << 20);
}

void tide__call_explain_memory(struct call *call)
{
    const struct tide_query_limits *limits = &call->limits;
    const struct tide_query_budget *budget = limits->budget;
    const struct tide_diag why = call->diag;
    uint64_t asked = atomic_load_explicit(&limits->refused_bytes, memory_order_relaxed);
    uint64_t own = atomic_load_explicit(&limits->refused_budget_bytes, memory_order_relaxed);
    uint64_t peak = atomic_load_explicit(&limits->memory_peak_bytes, memory_order_relaxed);

    if (asked == 0 || tide__call_is_restricted(call))
        return;
    call->diag.text[0] = '\0';
    tide_diag_set(&call->diag,
                  "%s: it held %.1f MiB of %.1f (%s) and asked for %.1f more; "
                  "queries of this tenant held %.1f MiB of %.1f, and all hold %.1f of %.1f "
                  "(query.max_total_memory)",
                  why.text, mib(peak), mib(limits->memory_bytes_max), tide__memory_limit_name(call),
                  mib(asked), mib(own), mib(budget->memory_bytes_max),
                  mib(budget->above->memory_bytes), mib(budget->above->memory_bytes_max));
}

enum tide_err tide__call_charged(struct call *call, enum tide_err err)
{
    return err == TIDE_ERR_LIMIT ? tide__call_over_memory(call) : err;
}
