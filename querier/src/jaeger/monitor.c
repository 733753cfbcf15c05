/* The endpoints of Jaeger's Monitor tab. They evaluate PromQL over the span metrics, and respond
 * with a MetricFamily of OpenMetrics in JSON. */
#include "jaeger_private.h"

#include "tide/base/rfc3339.h"

#include <stdio.h>

#define CALLS "traces_span_metrics_calls_total"
#define DURATIONS "traces_span_metrics_duration_milliseconds_bucket"
#define NATIVE_DURATIONS "traces_spanmetrics_latency" /* In seconds, with the label service. */
/* Jaeger's defaults. */
#define LOOKBACK_MS 3600000
#define STEP_MS 5000
#define RATE_RANGE_MS 600000

/* What a request selects, and the query that is built for it. */
struct monitor {
    struct tide_buf matchers; /* Without the name of the first label, which has the service. */
    struct tide_buf expr;
    bool by_operation;
    int64_t rate_range_ns;
    struct tide_engine_params params;
};

/* ---- Parameters ---- */

static enum tide_err read_services(struct call *call, struct tide_buf *matchers)
{
    struct tide_buf regex = {0};
    struct tide_slice name;

    if (tide__param_text(call, "service").len == 0)
        return tide__param_invalid(call, "service", "the name of a service");
    for (size_t at = 0; tide_http_param_next(call->x, "service", &at, &name);) {
        tide_buf_str(&regex, regex.len > 0 ? "|" : "");
        tide__regex_literal(name, &regex);
    }
    tide_buf_str(matchers, "=~");
    tide_print_quoted(matchers, tide_buf_view(&regex));
    matchers->failed |= regex.failed;
    tide_buf_deinit(&regex);
    return TIDE_OK;
}

static enum tide_err read_kinds(struct call *call, struct tide_buf *matchers)
{
    struct tide_slice name;
    size_t count = 0;

    tide_buf_str(matchers, ",span_kind=~\"");
    for (size_t at = 0; tide_http_param_next(call->x, "spanKind", &at, &name); count++) {
        uint8_t kind;
        enum tide_err err = tide__jaeger_kind(call, name, &kind);

        if (err != TIDE_OK)
            return err;
        tide_buf_printf(matchers, "%s%s", count > 0 ? "|" : "", tide__span_kind_otlp_name(kind));
    }
    tide_buf_printf(matchers, "%s\"",
                    count == 0 ? tide__span_kind_otlp_name(TIDE_SPAN_KIND_SERVER) : "");
    return TIDE_OK;
}

static enum tide_err read_params(struct call *call, struct monitor *m)
{
    int64_t start_ns = 0, end_ns = 0, step_ns = STEP_MS * TIDE_NS_PER_MS;
    enum tide_err err = tide__jaeger_lookback(call, LOOKBACK_MS, &start_ns, &end_ns);

    m->rate_range_ns = RATE_RANGE_MS * TIDE_NS_PER_MS;
    if (err == TIDE_OK)
        err = tide__jaeger_time(call, "step", TIDE_NS_PER_MS, &step_ns);
    if (err == TIDE_OK)
        err = tide__jaeger_time(call, "ratePer", TIDE_NS_PER_MS, &m->rate_range_ns);
    if (err == TIDE_OK && m->rate_range_ns == 0)
        err = tide__param_invalid(call, "ratePer", "above 0");
    m->params = (struct tide_engine_params){.start_ms = start_ns / TIDE_NS_PER_MS,
                                            .end_ms = end_ns / TIDE_NS_PER_MS,
                                            .step_ms = step_ns / TIDE_NS_PER_MS,
                                            .resolution_max_ms = call->bounds.resolution_max_ms};
    if (err == TIDE_OK)
        err = tide__step_check(call, m->params.end_ms - m->params.start_ms, m->params.step_ms);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "groupByOperation", &m->by_operation, &call->diag);
    if (err == TIDE_OK)
        err = read_services(call, &m->matchers);
    if (err == TIDE_OK)
        err = read_kinds(call, &m->matchers);
    if (err == TIDE_OK)
        err = tide_buf_ok(&m->matchers);
    return err == TIDE_OK ? tide__call_partial(call) : err;
}

/* ---- Queries ---- */

/* Appends the sum of the rates of a counter, with further labels to group by and matchers. */
static void print_rate(struct monitor *m, const char *metric, const char *by, const char *matchers)
{
    const char *service = strcmp(metric, NATIVE_DURATIONS) == 0 ? "service" : "service_name";

    tide_buf_printf(&m->expr, "sum by (%s%s%s) (rate(%s{%s%.*s%s}[%lldms]))", service,
                    m->by_operation ? ",span_name" : "", by, metric, service,
                    TIDE_SLICE_ARGS(tide_buf_view(&m->matchers)), matchers,
                    (long long)(m->rate_range_ns / TIDE_NS_PER_MS));
}

static void print_calls(struct monitor *m, double quantile)
{
    (void)quantile;
    print_rate(m, CALLS, "", "");
}

/* An operation without errors has no series for them, but its ratio is 0. */
static void print_errors(struct monitor *m, double quantile)
{
    tide_buf_str(&m->expr, "(");
    print_rate(m, CALLS, "", ",status_code=\"STATUS_CODE_ERROR\"");
    tide_buf_str(&m->expr, " or 0 * ");
    print_calls(m, quantile);
    tide_buf_str(&m->expr, ") / ");
    print_calls(m, quantile);
}

/* A Collector's histogram comes first, because it may have seen spans that were not stored. The
 * native one is more precise than the classic one, but 0.1.0 did not write it. */
static void print_latencies(struct monitor *m, double quantile)
{
    tide_buf_printf(&m->expr, "histogram_quantile(%.17g, ", quantile);
    print_rate(m, DURATIONS, ",le", ",job!=\"\"");
    tide_buf_printf(&m->expr,
                    ") or sum without (service) (label_replace(1000 * histogram_quantile(%.17g, ",
                    quantile);
    print_rate(m, NATIVE_DURATIONS, "", "");
    tide_buf_printf(
        &m->expr,
        ") >= 0, \"service_name\", \"$1\", \"service\", \"(.*)\")) or histogram_quantile(%.17g, ",
        quantile);
    print_rate(m, DURATIONS, ",le", "");
    tide_buf_str(&m->expr, ")");
}

/* ---- Responses ---- */

struct family {
    const char *name, *help; /* The name follows "service_" or "service_operation_". */
    void (*print)(struct monitor *m, double quantile);
    double quantile;
};

static void write_series(struct tide_json *json, const struct tide_result_series *series)
{
    char time[TIDE_RFC3339_TEXT_MAX];

    tide_json_object_begin(json);
    tide_json_field_array(json, "labels");
    for (size_t i = 0; i < series->labels.count; i++) {
        const struct tide_label *label = &series->labels.pairs[i];
        const bool is_operation = tide_slice_eq(label->name, TIDE_SLICE("span_name"));

        tide_json_object_begin(json);
        tide_json_field_string(json, "name", is_operation ? TIDE_SLICE("operation") : label->name);
        tide_json_field_string(json, "value", label->value);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_field_array(json, "metricPoints");
    for (size_t i = 0; i < series->count; i++) {
        if (!tide_result_has(series, i))
            continue;
        tide_json_object_begin(json);
        tide_json_field_object(json, "gaugeValue");
        tide_json_key_str(json, "doubleValue");
        tide_attribute_json_double(json, series->values[i]);
        tide_json_object_end(json);
        tide_json_field_str(json, "timestamp",
                            tide_rfc3339_format(series->times_ms[i] * TIDE_NS_PER_MS, time));
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_object_end(json);
}

static enum tide_err evaluate(struct call *call, struct monitor *m, const struct family *family)
{
    struct tide_engine_result *result = NULL;
    struct tide_diag diag = {{0}};
    struct response response;
    char name[64];
    enum tide_err err = tide__query_admit(call, &m->params);

    if (err != TIDE_OK)
        return err;
    err = tide__promql_run(call, &m->params, &result, &diag);
    if (err != TIDE_OK)
        return tide__evaluation_error(call, err, &diag);
    (void)snprintf(name, sizeof(name), "service_%s%s", m->by_operation ? "operation_" : "",
                   family->name);
    tide__response_begin_bare(&response, call);
    tide_json_field_str(&response.json, "name", name);
    tide_json_field_str(&response.json, "type", "GAUGE");
    tide_json_field_str(&response.json, "help", family->help);
    tide_json_field_array(&response.json, "metrics");
    for (size_t i = 0; i < result->series_count; i++) {
        write_series(&response.json, &result->series[i]);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide_engine_result_free(result);
    return TIDE_OK;
}

static enum tide_err serve(struct call *call, const struct family *family)
{
    struct monitor m = {.by_operation = false};
    enum tide_err err = read_params(call, &m);

    if (err == TIDE_OK) {
        family->print(&m, family->quantile);
        m.params.expr = tide_buf_view(&m.expr);
        err = tide_buf_ok(&m.expr);
    }
    if (err == TIDE_OK)
        err = evaluate(call, &m, family);
    tide_buf_deinit(&m.matchers);
    tide_buf_deinit(&m.expr);
    return err;
}

enum tide_err tide__jaeger_calls(struct call *call)
{
    return serve(call, &(struct family){"call_rate", "Calls per second.", print_calls, 0});
}

enum tide_err tide__jaeger_errors(struct call *call)
{
    return serve(call,
                 &(struct family){"error_rate", "Share of calls that fail.", print_errors, 0});
}

enum tide_err tide__jaeger_latencies(struct call *call)
{
    struct family family = {"latencies", "Quantile of durations, in milliseconds.", print_latencies,
                            0};

    if (!tide_units_parse_number(tide__param_text(call, "quantile"), &family.quantile) ||
        !(family.quantile >= 0 && family.quantile <= 1))
        return tide__param_invalid(call, "quantile", "a number from 0 to 1");
    return serve(call, &family);
}

enum tide_err tide__jaeger_min_step(struct call *call)
{
    struct response response;

    tide__response_begin_bare(&response, call);
    tide_json_field_i64(&response.json, "data", 1); /* PromQL counts in milliseconds. */
    tide__response_end(&response, NULL, 0, NULL, 0);
    return TIDE_OK;
}
