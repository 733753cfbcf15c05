/* OTLP points with delta temporality. Exports are delayed, overtaken and repeated. Each point must
 * be stored once, and increase() must be the sum of all, whatever has been flushed, evicted, split
 * or taken over in between. Half of the series are exponential histograms, whose counts are checked
 * in the same way. */
#include "../model.h"
#include "../protobuf.h"
#include "../protocols.h"
#include "../queries.h"
#include "../requests.h"
#include "../workload.h"
#include "workloads.h"

#include "tide/base/mem.h"

#include <inttypes.h>

#define TENANT "tenant-0"
#define SERIES 6
/* So many exports are retried in any order, as by the queue of a Collector. */
#define QUEUED_MAX 5

/* One request, with a point for each series. */
struct export
{
    int64_t time_ms;
    int64_t sent_us, acknowledged_us; /* The latter is SIM_NEVER until then. */
    int64_t deltas[SERIES];
};

static struct export *exports;
static size_t export_count, export_capacity;
static int64_t interval_us;

/* ---- Writing ---- */

static void append_metric(const struct export *export, int series, struct tide_buf *text)
{
    const int64_t delta = export->deltas[series];

    if (series % 2 == 0) {
        tide_buf_printf(text, "2{ 1'delta' 7{ 2u1 3u1 1{ 7{1'id' 2{1'%d'}} 6f%" PRId64, series,
                        delta);
    } else {
        /* The sum has to merge buckets of other scales and places. */
        tide_buf_printf(text, "2{ 1'delta' 10{ 2u1 1{ 1{1'id' 2{1'%d'}} 4f%" PRId64 " 5d1", series,
                        delta);
        tide_buf_printf(text, " 6z%d 8{1z%d 2{u%" PRId64 "}}", delta % 50 == 0 ? 1 : 2,
                        (int)(delta % 7), delta);
    }
    tide_buf_printf(text, " 3f%" PRId64 "000000 }}}", export->time_ms);
}

static void add_export(void)
{
    struct export export = {sim_wall() / SIM_MS, sim_now(), .acknowledged_us = SIM_NEVER};

    for (int series = 0; series < SERIES; series++)
        export.deltas[series] = sim_between(1, 1000);
    if (tide_mem_grow((void **)&exports, &export_capacity, export_count + 1, sizeof(export)) !=
        TIDE_OK)
        sim_fail("out of memory");
    exports[export_count++] = export;
    sim_sleep(SIM_MS); /* No two exports have the same time. */
}

static void send_export(size_t i)
{
    struct post post = {.path = "/v1/metrics", .headers = PROTOBUF_HEADERS};
    struct request request;

    tide_buf_str(&post.body, "1{ 2{");
    for (int series = 0; series < SERIES; series++)
        append_metric(&exports[i], series, &post.body);
    tide_buf_str(&post.body, "}}");
    protobuf_encode(&post.body);
    request = post_request(&post, TENANT);
    while (workload_holds_changes())
        sim_sleep(SIM_SECOND);
    json_decref(requests_send(cluster_entry(), &request).json);
    if (exports[i].acknowledged_us == SIM_NEVER)
        exports[i].acknowledged_us = sim_now();
    tide_buf_deinit(&post.body);
}

static void *send_forever(void *context)
{
    for (;; sim_sleep(sim_between(2 * SIM_MS, 2 * interval_us))) {
        const size_t first = export_count;

        for (int64_t count = sim_one_in(4) ? sim_between(2, QUEUED_MAX) : 1; count > 0; count--)
            add_export();
        /* Some are sent early, and so twice. */
        for (size_t left = export_count - first - 1; left > 0; left--)
            send_export((size_t)sim_between((int64_t)first, (int64_t)export_count - 1));
        for (size_t i = export_count; i-- > first;)
            send_export(i);
        if (sim_one_in(8))
            send_export((size_t)sim_between(0, (int64_t)export_count - 1));
    }
    return context;
}

/* ---- Checking ---- */

static const json_t *result_of(const json_t *response, int series)
{
    EACH_ELEMENT (result, json_at(response, "data.result"))
        if (json_whole_number(json_at(result, "metric.id")) == series)
            return result;
    return NULL;
}

/* Returns whether an export must be in the response to a query that was sent then. */
static bool is_promised(const struct export *export, int64_t sent_us)
{
    return export->acknowledged_us < sent_us - SIM_SECOND &&
           !model_may_have_lost(export->sent_us, export->acknowledged_us);
}

static void verify_points(const struct outcome *outcome, int series)
{
    const json_t *points =
        json_at(result_of(outcome->json, series), series % 2 == 0 ? "values" : "histograms");
    size_t at = 0;

    for (size_t i = 0; i < export_count; i++) {
        const json_t *point = json_array_get(points, at);

        if (point != NULL && json_time_ms(json_at(point, "0")) == exports[i].time_ms) {
            if (json_whole_number(json_at(point, series % 2 == 0 ? "1" : "1.count")) !=
                exports[i].deltas[series])
                sim_fail("the deltas %d have another value at %" PRId64, series,
                         exports[i].time_ms);
            at++;
        } else if (is_promised(&exports[i], outcome->sent_us)) {
            sim_fail("the deltas %d lack their point at %" PRId64, series, exports[i].time_ms);
        }
    }
    if (at < json_array_size(points))
        sim_fail("the deltas %d have a point that no export had", series);
}

static void verify_increase(const struct outcome *outcome, int series)
{
    const json_t *result = result_of(outcome->json, series);
    const int64_t increase =
        result == NULL
            ? 0
            : json_whole_number(json_at(result, series % 2 == 0 ? "value.1" : "histogram.1.count"));
    int64_t least = 0, most = 0;

    for (size_t i = 0; i < export_count; i++) {
        least += is_promised(&exports[i], outcome->sent_us) ? exports[i].deltas[series] : 0;
        most += exports[i].deltas[series];
    }
    if (increase < least || increase > most)
        sim_fail("the deltas %d increase by %" PRId64 ", not by %" PRId64 " to %" PRId64, series,
                 increase, least, most);
}

static void check(const char *query,
                  void (*verify_series)(const struct outcome *outcome, int series))
{
    struct url url = {"/api/v1/query"};
    struct outcome outcome;

    url_add(&url, "query", "%s", query);
    outcome = requests_send(cluster_entry(), &(struct request){TENANT, .path = url.text});
    for (int series = 0; series < SERIES && queries_were_expected_since(outcome.sent_us); series++)
        verify_series(&outcome, series);
    json_decref(outcome.json);
}

static void verify(void)
{
    check("{__name__=~'delta(_total)?'}[2d]", verify_points);
    check("increase({__name__=~'delta(_total)?'}[2d])", verify_increase);
}

static void start(const struct workload_plan *plan)
{
    interval_us = workloads_interval_us(plan);
    add_export();
    send_export(0);
    sim_spawn(send_forever, NULL);
}

const struct workload workload_deltas = {"deltas", 40, .start = start, .verify = verify};
