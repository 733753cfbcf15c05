/* tidemark query: prints the result of a PromQL query. */
#include "cli.h"

#include "client.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/base/text.h"

#include <math.h>

/* The steps of a range query without --step. */
#define STEPS 250

static const char usage[] = "Usage: tidemark query QUERY [options]\n"
                            "\n"
                            "Evaluates a PromQL query now, or at --to, and prints each series with "
                            "its value. With --since\n"
                            "or --from it is a range query, and each line also has its time. "
                            "Warnings go to standard error.\n";

/* Appends the labels of a series, with the metric's name in front if PromQL allows that. */
static void add_series(struct tide_buf *out, json_t *labels)
{
    const struct tide_slice name = query_text(json_object_get(labels, "__name__"));

    if (tide_is_identifier(name, true)) {
        tide_buf_slice(out, name);
        (void)json_object_del(labels, "__name__");
    }
    if (json_object_size(labels) > 0 || out->len == 0)
        query_add_labels(out, labels);
    tide_buf_byte(out, ' ');
}

/* A bucket is [rule, lower, upper, count]. The rule says which bounds it includes. */
static void add_histogram(struct tide_buf *out, const json_t *histogram)
{
    const json_t *buckets = json_object_get(histogram, "buckets");

    tide_buf_str(out, "{count:");
    tide_buf_slice(out, query_text(json_object_get(histogram, "count")));
    tide_buf_str(out, ", sum:");
    tide_buf_slice(out, query_text(json_object_get(histogram, "sum")));
    for (size_t i = 0; i < json_array_size(buckets); i++) {
        const json_t *bucket = json_array_get(buckets, i);
        const json_int_t rule = json_integer_value(json_array_get(bucket, 0));

        tide_buf_str(out, rule == 1 || rule == 3 ? ", [" : ", (");
        tide_buf_slice(out, query_text(json_array_get(bucket, 1)));
        tide_buf_byte(out, ',');
        tide_buf_slice(out, query_text(json_array_get(bucket, 2)));
        tide_buf_str(out, rule == 0 || rule == 3 ? "]:" : "):");
        tide_buf_slice(out, query_text(json_array_get(bucket, 3)));
    }
    tide_buf_byte(out, '}');
}

/* Returns the seconds of a sample, or infinity if it is NULL. */
static double time_of(const json_t *sample)
{
    return sample == NULL ? INFINITY : json_number_value(json_array_get(sample, 0));
}

static enum tide_err print_sample(struct tide_slice series, const json_t *sample, bool with_time,
                                  struct tide_buf *line)
{
    const json_t *value = json_array_get(sample, 1);
    char time[TIDE_RFC3339_TEXT_MAX];

    tide_buf_slice(line, series);
    if (json_is_object(value))
        add_histogram(line, value);
    else
        tide_buf_slice(line, query_text(value));
    if (with_time && fabs(time_of(sample)) < 9e15)
        tide_buf_printf(
            line, " %s",
            tide_rfc3339_write(llround(time_of(sample) * 1000), 1000, TIDE_RFC3339_SHORTEST, time));
    return query_print_line(line);
}

/* Prints floats and histograms in the order of time. */
static enum tide_err print_series(const json_t *series, struct tide_buf *line)
{
    const json_t *floats = json_object_get(series, "values");
    const json_t *histograms = json_object_get(series, "histograms");
    const json_t *only = json_object_get(series, "value");
    struct tide_buf labels = {0};
    enum tide_err err;

    add_series(&labels, json_object_get(series, "metric"));
    err = tide_buf_ok(&labels);
    only = only != NULL ? only : json_object_get(series, "histogram");
    if (err == TIDE_OK && only != NULL)
        err = print_sample(tide_buf_view(&labels), only, false, line);
    for (size_t f = 0, h = 0;
         err == TIDE_OK && f + h < json_array_size(floats) + json_array_size(histograms);) {
        const bool is_float =
            time_of(json_array_get(floats, f)) < time_of(json_array_get(histograms, h));

        err = print_sample(tide_buf_view(&labels),
                           is_float ? json_array_get(floats, f++) : json_array_get(histograms, h++),
                           true, line);
    }
    tide_buf_deinit(&labels);
    return err;
}

static enum tide_err print_result(const json_t *response, struct tide_diag *diag)
{
    const json_t *result = json_object_get(json_object_get(response, "data"), "result");
    struct tide_buf line = {0};
    enum tide_err err = TIDE_OK;

    if (!json_is_array(result))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not one of Prometheus' API");
    if (json_is_number(json_array_get(result, 0))) /* A scalar or a string. */
        err = print_sample(TIDE_SLICE(""), result, false, &line);
    for (size_t i = 0; err == TIDE_OK && json_is_object(json_array_get(result, i)); i++)
        err = print_series(json_array_get(result, i), &line);
    tide_buf_deinit(&line);
    query_print_warnings(json_object_get(response, "warnings"));
    query_print_warnings(json_object_get(response, "infos"));
    return err;
}

static void add_range(struct tide_buf *form, const struct query_options *options, int64_t step_ms)
{
    int64_t start_ms, end_ms;
    double step_s = (double)step_ms / 1000;

    query_range(options, &start_ms, &end_ms);
    if (step_ms == 0)
        step_s = fmax(1, floor(((double)end_ms - (double)start_ms) / 1000 / STEPS));
    tide_buf_printf(form, "&start=%.3f&end=%.3f&step=%.3f", (double)start_ms / 1000,
                    (double)end_ms / 1000, step_s);
}

int query_cli(int argc, char **argv)
{
    int64_t step_ms = 0;
    bool as_json = false, is_range;
    const struct tide_option_row rows[] = {
        {"--step DURATION", TIDE_OPTION_DURATION, &step_ms,
         "Resolution of a range query (default: 1/250 of the range)."},
        {"--json", TIDE_OPTION_FLAG, &as_json, "Print the response of the HTTP API."},
    };
    struct query_options options;
    struct tide_diag diag = {{0}};
    struct tide_buf form = {0};
    json_t *response = NULL;
    int count = 0;
    enum tide_err err;

    if (query_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &count, &options, &diag) !=
        TIDE_OK)
        return tide_options_failure("query", diag.text);
    if (count != 1)
        return tide_options_failure("query", "expected one query in quotes, such as 'sum(up)'");
    is_range = options.since_ms != QUERY_UNSET || options.from_ms != QUERY_UNSET;
    if (step_ms != 0 && !is_range)
        return tide_options_failure("query", "--step needs --since or --from");
    tide_buf_str(&form, "query=");
    tide_buf_percent_encoded(&form, tide_slice_str(argv[1]));
    if (is_range)
        add_range(&form, &options, step_ms);
    else if (options.to_ms != QUERY_UNSET)
        tide_buf_printf(&form, "&time=%.3f", (double)options.to_ms / 1000);
    err = query_request(&options, is_range ? "/api/v1/query_range" : "/api/v1/query", &form,
                        &response, &diag);
    if (err == TIDE_OK && as_json)
        query_print_json(response);
    else if (err == TIDE_OK)
        err = print_result(response, &diag);
    json_decref(response);
    tide_buf_deinit(&form);
    return query_finish("query", err, &diag);
}
