/* The endpoints for the metrics queries of TraceQL. */
#include "tempo_private.h"

/* Tempo's defaults. */
#define STEPS 240
#define EXEMPLARS 100u
#define COMPARE_INCOMPLETE                                                                         \
    "compare() counts at most 2000 names of each scope and 2000 values of each attribute, so "     \
    "some are missing or have too low counts; narrow the query"

static void write_value(struct tide_json *json, double value)
{
    tide_json_key_str(json, "value");
    tide_attribute_json_double(json, value);
}

static void write_exemplar(struct tide_json *json, const struct tide_traces_exemplar *exemplar)
{
    tide_json_object_begin(json);
    tide_json_field_array(json, "labels");
    tide_json_object_begin(json);
    tide_json_field_str(json, "key", "trace:id");
    tide_json_field_object(json, "value");
    tide__json_trace_id(json, "stringValue", exemplar->trace_id, false);
    tide_json_object_end(json);
    tide_json_object_end(json);
    tide_json_array_end(json);
    write_value(json, exemplar->value);
    tide__json_field_int64(json, "timestampMs", exemplar->time_ms);
    tide_json_object_end(json);
}

static void write_points(struct response *response, const struct tide_traces_series *series)
{
    struct tide_json *json = &response->json;

    tide_json_field_array(json, "samples");
    for (size_t i = 0; i < series->sample_count; i++) {
        tide_json_object_begin(json);
        tide__json_field_int64(json, "timestampMs", series->samples[i].time_ms);
        write_value(json, series->samples[i].value);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_field_array(json, "exemplars");
    for (size_t i = 0; i < series->exemplar_count; i++) {
        write_exemplar(json, &series->exemplars[i]);
        tide__response_flush(response);
    }
    tide_json_array_end(json);
}

static enum tide_err read_params(struct call *call, struct traces_request *request)
{
    const struct tide_traces_params *params = &request->params;
    struct tide_traces_metrics *metrics = &request->metrics;
    enum tide_err err = tide__tempo_params(call, &request->params);

    if (err != TIDE_OK || metrics->instant)
        return err;
    metrics->exemplars_max = EXEMPLARS;
    err = tide__param_step_ns(call, params->end_ns - params->start_ns, STEPS, &metrics->step_ns);
    return err == TIDE_OK ? tide__tempo_count(call, "exemplars", &metrics->exemplars_max) : err;
}

static enum tide_err query(struct call *call, bool instant)
{
    struct traces_request request = {.kind = TIDE__TRACES_METRICS, .metrics.instant = instant};
    struct tide_traces_result *result = NULL;
    struct response response;
    struct tide_json *json = &response.json;
    enum tide_err err = read_params(call, &request);

    if (err == TIDE_OK)
        err = tide__traces_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    tide__tempo_response_begin(&response, call, result, COMPARE_INCOMPLETE);
    tide_json_field_array(json, "series");
    for (size_t i = 0; i < result->series_count; i++) {
        const struct tide_traces_series *series = &result->series[i];

        tide_json_object_begin(json);
        tide__otlp_write_attributes(&response, "labels", series->labels);
        if (instant)
            write_value(json, series->samples[0].value);
        else
            write_points(&response, series);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    if (result->stats.truncated > 0)
        tide__tempo_write_partial(json, result->is_partial ? TIDE__TRACES_TRUNCATED
                                            "; " COMPARE_INCOMPLETE
                                                           : TIDE__TRACES_TRUNCATED);
    else if (result->is_partial)
        tide__tempo_write_partial(json, COMPARE_INCOMPLETE);
    return tide__tempo_response_end(&response, result);
}

enum tide_err tide__tempo_query(struct call *call)
{
    return query(call, true);
}

enum tide_err tide__tempo_query_range(struct call *call)
{
    return query(call, false);
}
