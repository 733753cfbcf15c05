/* OTLP points with delta temporality, which the shards add up. Each stored value must be the one
 * before it plus its own delta, so a retry that counts twice shows, and so does a sum that a
 * restart, a flush or a split has forgotten. Half of the series are exponential histograms, whose
 * counts are checked in the same way. */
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
/* A sum is kept for at least this long without a new point: see docs/reference/limits.md. */
#define IDLE_US SIM_HOUR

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

static void send_export(void)
{
    struct export export = {sim_wall() / SIM_MS, sim_now(), .acknowledged_us = SIM_NEVER};
    struct post post = {.path = "/v1/metrics", .headers = PROTOBUF_HEADERS};
    struct request request;

    tide_buf_str(&post.body, "1{ 2{");
    for (int series = 0; series < SERIES; series++) {
        export.deltas[series] = sim_between(1, 1000);
        append_metric(&export, series, &post.body);
    }
    tide_buf_str(&post.body, "}}");
    protobuf_encode(&post.body);
    if (tide_mem_grow((void **)&exports, &export_capacity, export_count + 1, sizeof(export)) !=
        TIDE_OK)
        sim_fail("out of memory");
    exports[export_count++] = export;
    request = post_request(&post, TENANT);
    request.waits_for_replay = true; /* The replay may bring the sums that they add to. */
    /* A sender also repeats a request if only the response was lost. */
    for (int64_t times = sim_one_in(8) ? 2 : 1; times > 0; times--)
        json_decref(requests_send(cluster_entry(), &request).json);
    exports[export_count - 1].acknowledged_us = sim_now();
    tide_buf_deinit(&post.body);
}

static void *send_forever(void *context)
{
    for (;; sim_sleep(sim_between(2 * SIM_MS, 2 * interval_us)))
        if (!workload_holds_changes())
            send_export();
    return context;
}

/* ---- Checking ---- */

/* Returns the value that a series has for each export, or 0. The caller frees that. */
static int64_t *values_of(const json_t *response, int series)
{
    int64_t *values = tide_mem_new(export_count * sizeof(*values));

    EACH_ELEMENT (result, json_at(response, "data.result")) {
        size_t place = 0;

        if (json_whole_number(json_at(result, "metric.id")) != series)
            continue;
        EACH_ELEMENT (point, json_at(result, series % 2 == 0 ? "values" : "histograms")) {
            const int64_t time_ms = json_time_ms(json_at(point, "0"));

            while (place < export_count && exports[place].time_ms < time_ms)
                place++;
            if (place == export_count || exports[place].time_ms != time_ms)
                sim_fail("the sum of deltas %d has a point at %" PRId64 ", but no export had one",
                         series, time_ms);
            values[place] = json_whole_number(json_at(point, series % 2 == 0 ? "1" : "1.count"));
        }
    }
    return values;
}

static void verify_series(const json_t *response, int series, int64_t since_us)
{
    int64_t *values = values_of(response, series);

    for (size_t i = 0; i < export_count && exports[i].acknowledged_us < since_us; i++) {
        const struct export *export = &exports[i], *previous = i == 0 ? export : export - 1;
        const int64_t expected = (i == 0 ? 0 : values[i - 1]) + export->deltas[series];
        const bool may_restart = export->acknowledged_us - previous->sent_us > IDLE_US;

        if (model_may_have_lost(previous->sent_us, export->acknowledged_us))
            continue;
        if (values[i] != expected && !(may_restart && values[i] == export->deltas[series]))
            sim_fail("the sum of deltas %d is %" PRId64 ", not %" PRId64 ", after %" PRId64
                     " was sent at %.3f",
                     series, values[i], expected, export->deltas[series],
                     (double)export->sent_us / SIM_SECOND);
    }
    tide_mem_free(values);
}

static void verify(void)
{
    struct url url = {"/api/v1/query"};
    struct outcome outcome;

    url_add(&url, "query", "{__name__=~'delta(_total)?'}[2d]");
    outcome = requests_send(cluster_entry(), &(struct request){TENANT, .path = url.text});
    for (int series = 0; series < SERIES && queries_were_expected_since(outcome.sent_us); series++)
        verify_series(outcome.json, series, outcome.sent_us - SIM_SECOND);
    json_decref(outcome.json);
}

static void configure(const struct workload_plan *plan)
{
    (void)plan;
    cluster_configure("otlp.delta=cumulative");
}

static void start(const struct workload_plan *plan)
{
    interval_us = workloads_interval_us(plan);
    send_export();
    sim_sleep(SIM_MS); /* No two exports have the same time. */
    sim_spawn(send_forever, NULL);
}

const struct workload workload_deltas = {"deltas", 40, configure, start, .verify = verify};
