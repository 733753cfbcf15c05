/* Writes a long history with churn, and measures queries over all of it. */
#include "run_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/command/api.h"

#include <math.h>

#define HOUR_MS 3600000.0
/* Samples of one series in a request, and of all series in the bodies that the sender keeps. */
#define SCRAPES_AT_ONCE_MAX 120
#define BODY_SAMPLES_MAX 16e6
#define QUERY_TIMEOUT_MS 600000
#define COMPACT_TIMEOUT_MS (6 * INT64_C(3600000))
#define GRAPH_STEPS 720
/* The window of rate() has at least this many scrapes, like Grafana's $__rate_interval. */
#define WINDOW_SCRAPES 4
#define TICK_MS 200
#define REPETITIONS 2

struct long_query {
    const char *name;
    /* The text before the selector, and the text after its range. `$` stands for the label that
     * names a service. */
    const char *before, *after;
    const char *suffix; /* The metric's name ends with this. */
    bool one_service, is_graph;
};

static const struct long_query long_queries[] = {
    {"one service", "sum(rate(", "))", "_total", true, true},
    {"one metric of all services", "sum by ($) (rate(", "))", "_total", false, true},
    {"p99 by service", "histogram_quantile(0.99, sum by ($, le) (rate(", ")))", "_bucket", false,
     true},
    {"max_over_time", "max by ($) (max_over_time(", "))", "_bytes", false, false},
};

/* ---- Writing ---- */

/* Instances are only replaced between two requests, so a request is not longer than their life. */
static uint32_t scrapes_at_once(const struct tide_fleet *fleet)
{
    const double series = fleet->series_count * fmax(1, fleet->sender_count);
    const double samples_each = fmin(SCRAPES_AT_ONCE_MAX, BODY_SAMPLES_MAX / series);
    double most_ms = samples_each * tide_fleet_mean_interval_ms(fleet);

    for (uint32_t t = tide_fleet_target_count(fleet); t-- > 0;) {
        const double churn_per_hour = tide_fleet_plan(fleet, t).churn_per_hour;

        if (churn_per_hour > 0)
            most_ms = fmin(most_ms, round(HOUR_MS / churn_per_hour));
    }
    return (uint32_t)fmax(1, most_ms / (double)fleet->interval_ms);
}

static struct sender_options history_options(const struct run *run)
{
    struct sender_options options = tide__run_sender_options(run->options, &run->fleet);

    options.scrape_count = (uint32_t)(run->options->history_ms / run->fleet.interval_ms);
    options.scrapes_at_once = scrapes_at_once(&run->fleet);
    options.on_time = false;
    return options;
}

/* Returns the number of series that the sender creates. */
static double count_series(const struct sender_options *o)
{
    double series = 0;

    for (uint32_t t = tide_fleet_target_count(&o->fleet); t-- > 0;) {
        const struct tide_fleet_plan plan = tide_fleet_plan(&o->fleet, t);
        const int64_t each_request =
            tide_max_i64(1, o->scrapes_at_once / plan.stride) * plan.stride;
        const int64_t requests_after_first =
            ((int64_t)o->scrape_count - 1 - plan.phase) / each_request;
        const uint32_t replaced =
            tide_fleet_generation(&o->fleet, t, plan.phase + requests_after_first * each_request) -
            tide_fleet_generation(&o->fleet, t, plan.phase);

        series += (1 + fmin(replaced, (double)requests_after_first)) * plan.series_count;
    }
    return series;
}

/* Sends all samples, and stops at the first request that is refused. *whole says whether all were
 * acknowledged. */
static enum tide_err write_samples(struct run *run, const struct sender_options *options,
                                   json_t *history, bool *whole, struct tide_diag *diag)
{
    struct sender *sender = NULL;
    struct sender_stats sent;
    bool finished;
    enum tide_err err = tide__sender_new(options, &sender, diag);

    if (err != TIDE_OK)
        return err;
    tide__sender_go(sender, run->start_ms, 0);
    do {
        finished = tide__sender_wait(sender, TICK_MS);
        tide__sender_get_stats(sender, &sent);
        tide__progress_set(run->progress, "writing the history, %.0f %%",
                           100 * (double)sent.scrapes_done / options->scrape_count);
    } while (!finished && sent.failures == 0 && !atomic_load(run->interrupted));
    tide__progress_clear(run->progress);
    err = tide__sender_stop(sender, !finished);
    tide__sender_get_stats(sender, &sent);
    tide__set_figure(history, "write_s", tide__sender_seconds(sender));
    tide__set_figure(history, "samples", (double)sent.stored);
    tide__sender_free(sender);
    run->samples = sent.stored;
    run->counted = sent.counted;
    *whole = finished && sent.failures == 0;
    if (sent.failures > 0) {
        fprintf(run->out, "The store did not take the history: %s\n", sent.failure);
        json_object_set_new(history, "failure", json_string(sent.failure));
    }
    return err;
}

/* Compacts the tenant of the API, and adds the samples and the bytes of its blocks to the sums. */
static bool compact_tenant(struct tide_api *api, double *samples, double *bytes,
                           struct tide_diag *diag)
{
    const json_t *data;
    json_t *root;

    if (tide_api_post(api, "/api/v1/admin/compact?wait=true", diag) != TIDE_OK ||
        tide_api_get(api, "/api/v1/status/blocks", diag) != TIDE_OK)
        return false;
    root = json_loadb((const char *)api->answer.ptr, api->answer.len, 0, NULL);
    data = json_object_get(root, "data");
    *samples += json_number_value(json_object_get(data, "samples"));
    *bytes += json_number_value(json_object_get(data, "bytes"));
    json_decref(root);
    return true;
}

/* Lets a Tidemark flush and compact everything, and notes the size of its blocks. Other stores have
 * no call that reports when they have finished. */
static void compact(struct run *run, json_t *history)
{
    struct tide_client_options client = run->options->store.reader;
    struct tide_diag cause = {{0}};
    struct tide_api api = {0};
    double samples = 0, bytes = 0;
    bool is_compacted;

    if (strcmp(run->options->store.kind->name, "tidemark") != 0)
        return;
    client.timeout_ms = COMPACT_TIMEOUT_MS;
    client.canceled = run->interrupted;
    tide__progress_set(run->progress, "compacting");
    is_compacted = tide_api_open(&client, "", &api, &cause) == TIDE_OK;
    for (uint32_t tenant = 0; is_compacted && tenant < run->fleet.tenant_count; tenant++) {
        tide_loadtest_store_use_tenant(api.client, &client, tenant);
        is_compacted = compact_tenant(&api, &samples, &bytes, &cause);
    }
    tide__progress_clear(run->progress);
    if (is_compacted) {
        /* Blocks with other samples as well, or with downsampled data, do not show the size of the
         * history. */
        if (samples == (double)(run->samples + run->probe_samples)) {
            json_object_set_new(history, "blocks_bytes", json_real(bytes));
            fprintf(run->out, "After compaction its blocks have %.1f MB, %.2f bytes a sample.\n",
                    bytes / 1e6, bytes / samples);
        } else {
            fprintf(run->out, "The size of the history is unknown, because the blocks of the "
                              "tenant have other samples, too.\n");
        }
    } else {
        fprintf(run->out, "It was not compacted: %s\n", cause.text);
    }
    tide_api_close(&api);
}

/* ---- Queries ---- */

static bool is_suitable(const struct tide_fleet_target *target, uint32_t k, const char *suffix)
{
    struct tide_fleet_labels room;

    if (!tide_slice_ends(tide_fleet_metric(target, k), tide_slice_str(suffix)))
        return false;
    /* The buckets of VictoriaMetrics' own libraries have another label than `le`. */
    return strcmp(suffix, "_bucket") != 0 ||
           tide_labels_get(tide_fleet_labels(target, k, &room), TIDE_SLICE("le")).len > 0;
}

/* Finds a metric whose name has the suffix, in the first target that has one. That is a target of a
 * common kind. Returns false if there is none. */
static bool find_metric(const struct tide_fleet *fleet, const char *suffix,
                        struct tide_fleet_target *target, uint32_t *k)
{
    const uint32_t target_count = tide_fleet_target_count(fleet);

    for (uint32_t t = 0; t < target_count; t++) {
        tide_fleet_target_init(fleet, t, 0, target);
        for (*k = target->plan.regular_count; (*k)-- > 0;)
            if (is_suitable(target, *k, suffix))
                return true;
    }
    return false;
}

static void print_matcher(struct tide_labels labels, const char *name, struct tide_buf *out)
{
    tide_buf_printf(out, "%s=", name);
    tide_print_quoted(out, tide_labels_get(labels, tide_slice_str(name)));
    tide_buf_byte(out, ',');
}

/* Appends the query up to its range. In a recording, a job stands for a service. */
static void print_up_to_range(const struct long_query *query,
                              const struct tide_fleet_target *target, uint32_t k,
                              struct tide_buf *out)
{
    const bool is_replay = target->fleet->replay != NULL;
    const char *service = is_replay ? "job" : "service";
    struct tide_fleet_labels room;
    const struct tide_labels labels = tide_fleet_labels(target, k, &room);

    for (const char *at = query->before; *at != '\0'; at++) {
        if (*at == '$')
            tide_buf_str(out, service);
        else
            tide_buf_byte(out, (uint8_t)*at);
    }
    tide_buf_byte(out, '{');
    if (!is_replay)
        print_matcher(labels, "cluster", out);
    if (query->one_service)
        print_matcher(labels, service, out);
    tide_buf_str(out, TIDE_LABEL_METRIC "=");
    tide_print_quoted(out, tide_fleet_metric(target, k));
    tide_buf_byte(out, '}');
}

/* Makes a query about the metric of series k. */
static void make_query(const struct run *run, const struct long_query *query,
                       const struct tide_fleet_target *target, uint32_t k, struct tide_buf *text,
                       struct tide_api_range *range)
{
    const double history_s = (double)run->options->history_ms / 1000;
    const double interval_s = (double)run->fleet.interval_ms * target->plan.stride / 1000;
    const double step_s = ceil(fmax(history_s / GRAPH_STEPS, interval_s));

    *range = (struct tide_api_range){.start_s = (double)run->start_ms / 1000,
                                     .end_s = (double)run->start_ms / 1000 + history_s,
                                     .step_s = query->is_graph ? step_s : 0};
    tide_buf_reset(text);
    print_up_to_range(query, target, k, text);
    tide_buf_printf(text, "[%.0fs]%s",
                    ceil(query->is_graph ? fmax(step_s, WINDOW_SCRAPES * interval_s) : history_s),
                    query->after);
    tide_buf_byte(text, '\0');
}

/* Sends a query without the cache of results. An empty result is an error, because it would be fast
 * for the wrong reason. */
static enum tide_err time_query(struct tide_api *api, const char *text,
                                const struct tide_api_range *range, double *seconds,
                                struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    const enum tide_err err = tide_api_query(api, text, range, true, diag);

    *seconds = (double)(tide_clock_mono_ns() - start_ns) / 1e9;
    if (err == TIDE_OK && tide_api_is_empty(api))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the result is empty");
    return err;
}

/* Prints and appends the result of a query, unless it was interrupted. */
static void measure_query(struct run *run, struct tide_api *api, const char *name, const char *text,
                          const struct tide_api_range *range, json_t *results)
{
    struct tide_diag cause = {{0}};
    double first_s, repeated_s = INFINITY, seconds;
    json_t *result;
    enum tide_err err;

    tide__progress_set(run->progress, "querying: %s", name);
    err = time_query(api, text, range, &first_s, &cause);
    for (int i = 0; err == TIDE_OK && i < REPETITIONS; i++) {
        err = time_query(api, text, range, &seconds, &cause);
        repeated_s = fmin(repeated_s, seconds);
    }
    tide__progress_clear(run->progress);
    if (err == TIDE_ERR_CANCELED)
        return;
    result = json_pack("{s:s,s:s}", "name", name, "query", text);
    if (err == TIDE_OK) {
        fprintf(run->out, "%-28s %7.0f ms %7.0f ms\n", name, first_s * 1000, repeated_s * 1000);
        json_object_set_new(result, "first_s", json_real(first_s));
        json_object_set_new(result, "repeated_s", json_real(repeated_s));
    } else {
        fprintf(run->out, "%-28s %s\n", name, cause.text);
        json_object_set_new(result, "failure", json_string(cause.text));
    }
    json_array_append_new(results, result);
}

static enum tide_err measure_queries(struct run *run, json_t *history, struct tide_diag *diag)
{
    const struct tide_loadtest_store *store = &run->options->store;
    struct tide_client_options client = store->reader;
    struct tide_buf text = {0};
    struct tide_api api = {0};
    double memory;
    enum tide_err err;

    client.timeout_ms = QUERY_TIMEOUT_MS;
    client.canceled = run->interrupted;
    err = tide_api_open(&client, store->query_prefix, &api, diag);
    fprintf(run->out, "\n%-28s %10s %10s\n", "query over all of it", "first", "repeated");
    tide__processes_mark(run->processes);
    for (size_t i = 0; err == TIDE_OK && i < sizeof(long_queries) / sizeof(long_queries[0]); i++) {
        struct tide_api_range range;
        struct tide_fleet_target target;
        uint32_t k;

        if (!find_metric(&run->fleet, long_queries[i].suffix, &target, &k))
            continue;
        make_query(run, &long_queries[i], &target, k, &text, &range);
        tide_loadtest_store_use_tenant(api.client, &client, target.plan.tenant);
        err = tide_buf_ok(&text);
        if (err == TIDE_OK)
            measure_query(run, &api, long_queries[i].name, (const char *)text.ptr, &range,
                          json_object_get(history, "queries"));
    }
    memory = tide__processes_sum(run->processes).rss_bytes_max;
    if (!isnan(memory))
        json_object_set_new(history, "queries_rss_bytes_max", json_real(memory));
    tide_buf_deinit(&text);
    tide_api_close(&api);
    return err;
}

/* ---- The run ---- */

enum tide_err tide__history_run(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    const struct sender_options options = history_options(run);
    const double interval_ms = tide_fleet_mean_interval_ms(&run->fleet);
    const double scrapes = floor((double)o->history_ms / interval_ms);
    const double series = count_series(&options);
    json_t *history =
        json_pack("{s:f,s:I,s:f,s:f,s:f,s:[]}", "range_s", (double)o->history_ms / 1000, "series",
                  (json_int_t)run->fleet.series_count, "series_total", series, "interval_s",
                  interval_ms / 1000, "churn_per_hour", run->fleet.churn_per_hour, "queries");
    char active[32], total[32], samples[32];
    bool whole = false;
    enum tide_err err;

    if (json_object_set_new(run->profile, "history", history) != 0)
        return TIDE_ERR_NO_MEMORY;
    fprintf(run->out, "Writing a history of %s samples: %s series, %s of them at one time.\n",
            tide__number_text(scrapes * run->fleet.series_count, samples),
            tide__number_text(series, total), tide__number_text(run->fleet.series_count, active));
    run->start_ms -= o->history_ms + HISTORY_ENDED_MS;
    tide__processes_mark(run->processes);
    err = write_samples(run, &options, history, &whole, diag);
    if (err != TIDE_OK || !whole)
        return err;
    compact(run, history);
    json_object_set_new(history, "processes", tide__processes_json(run->processes));
    /* This also waits for stores that show new samples only after some seconds. */
    if (!atomic_load(run->interrupted))
        tide__run_print_check(run);
    return measure_queries(run, history, diag);
}
