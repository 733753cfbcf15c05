/* The scrapers share three targets, each with another format and kind of discovery. A target
 * numbers its responses. Each stored sample must be another one of these, with a time that is not
 * after its interval. A fault may cost scrapes, but a stable cluster must store each. */
#include "../model.h"
#include "../protobuf.h"
#include "../protocols.h"
#include "../requests.h"
#include "workloads.h"

#include <inttypes.h>

#define TENANT "scraped"
#define INTERVAL_MS 4000
#define TARGETS 3

static const char configuration[] =
    "global: {scrape_interval: 4s, scrape_timeout: 2s}\n"
    "scrape_configs:\n"
    "- job_name: static\n"
    "  static_configs: [{targets: ['target-0:80', 'dropped:80'], labels: {zone: east}}]\n"
    "  relabel_configs:\n"
    "  - {source_labels: [__address__], regex: 'dropped.*', action: drop}\n"
    "  - {source_labels: [zone, job], separator: '-', target_label: place}\n"
    "  metric_relabel_configs: [{source_labels: [__name__], regex: unwanted, action: drop}]\n"
    "- job_name: file\n"
    "  file_sd_configs: [{files: [/targets.json]}]\n"
    "  sample_limit: 100\n"
    "- job_name: http\n"
    "  http_sd_configs: [{url: 'http://directory/targets', refresh_interval: 10s}]\n"
    "  scrape_native_histograms: true\n";

struct scrape {
    int target;
    int64_t time_ms; /* By the clock of its scraper. */
};
/* The number of a response is its place here. */
static struct tide_buf scrapes;

static int64_t scrape_count(void)
{
    return (int64_t)(scrapes.len / sizeof(struct scrape));
}

static const struct scrape *scrape_at(int64_t number)
{
    return (const struct scrape *)(const void *)scrapes.ptr + number;
}

/* ---- The targets ---- */

static int64_t note_scrape(int target, const struct sim_service_request *request)
{
    const struct scrape scrape = {target, (sim_wall() + request->sender->clock_offset_us) / SIM_MS};

    tide_buf_add(&scrapes, &scrape, sizeof(scrape));
    return scrape_count() - 1;
}

static int respond_with_text(const struct sim_service_request *request, struct tide_buf *out)
{
    const int64_t number = note_scrape(0, request);

    tide_buf_printf(out, "# HELP response Its number.\n# TYPE response gauge\n");
    tide_buf_printf(out, "response %" PRId64 "\nunwanted 1\n", number);
    tide_buf_printf(out, "passing{turn=\"%" PRId64 "\",job=\"own\"} 1\n", number / 8);
    return 200;
}

static int respond_with_openmetrics(const struct sim_service_request *request, struct tide_buf *out)
{
    const int64_t number = note_scrape(1, request);

    tide_buf_printf(out, "# TYPE response gauge\nresponse %" PRId64 "\n", number);
    tide_buf_printf(out, "# TYPE calls counter\ncalls_total %" PRId64 " # {trace_id=\"1\"} 1\n",
                    number);
    tide_buf_str(out, "calls_created 1700000000\n# EOF\n");
    return 200;
}

/* Each message MetricFamily has its length before it. */
static int respond_with_protobuf(const struct sim_service_request *request, struct tide_buf *out)
{
    tide_buf_printf(out, "{ 1'response' 3u1 4{2{1d%" PRId64 "}} }", note_scrape(2, request));
    tide_buf_str(out, "{ 1'native' 3u4 4{1{1'a' 2'b'} 7{1u3 2d1 5z0 6d0.001 12{1z0 2u1} 13z3}} }");
    tide_buf_str(out, "{ 1'classic' 3u4 4{7{1u3 2d1 3{1u2 2d0.5}}} }");
    tide_buf_str(out, "{ 1'summary' 3u2 4{4{1u3 2d1 3{1d0.5 2d1}}} }");
    protobuf_encode(out);
    return 200;
}

static int respond_with_targets(const struct sim_service_request *request, struct tide_buf *out)
{
    (void)request;
    tide_buf_str(out, "[{\"targets\": [\"target-2:80\"], \"labels\": {\"zone\": \"west\"}}]");
    return 200;
}

static void configure(const struct workload_plan *plan)
{
    static const struct sim_service services[] = {
        {"target-0", "text/plain; version=0.0.4", respond_with_text},
        {"target-1", "application/openmetrics-text; version=1.0.0", respond_with_openmetrics},
        {"target-2",
         "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; "
         "encoding=delimited",
         respond_with_protobuf},
        {"directory", "application/json", respond_with_targets},
    };

    (void)plan;
    for (size_t i = 0; i < sizeof(services) / sizeof(services[0]); i++)
        sim_serve(&services[i]);
    cluster_provide_file("prometheus.yml", configuration);
    cluster_provide_file("targets.json", "[{\"targets\": [\"target-1:80\"]}]");
    cluster_configure("scraper.config_file=/prometheus.yml");
    cluster_configure("scraper.tenant=" TENANT);
    cluster_add_gateway_role("scraper");
}

/* ---- Checks ---- */

/* Checks the samples of one target, and returns how many have a number from first to before end. */
static int64_t check_series(const json_t *series, int64_t first, int64_t end)
{
    const char *instance = json_text(json_at(series, "metric.instance"));
    int64_t previous = -1, count = 0;

    EACH_ELEMENT (point, json_at(series, "values")) {
        const int64_t time_ms = json_time_ms(json_at(point, "0"));
        const int64_t number = json_whole_number(json_at(point, "1"));

        if (number < 0 || number >= scrape_count() ||
            scrape_at(number)->target != atoi(instance + strlen("target-")) ||
            scrape_at(number)->time_ms < time_ms - INTERVAL_MS)
            sim_fail("%s has not sent response %" PRId64 " at %" PRId64, instance, number, time_ms);
        if (number == previous)
            sim_fail("response %" PRId64 " of %s is stored twice", number, instance);
        previous = number;
        count += number >= first && number < end;
    }
    return count;
}

static int64_t check_samples(int64_t first, int64_t end)
{
    struct url url = {"/api/v1/query"};
    json_t *response;
    int64_t count = 0;

    url_add(&url, "query", "{__name__=~'response|unwanted'}[2d]");
    response = requests_send(cluster_entry(), &(struct request){TENANT, .path = url.text}).json;
    EACH_ELEMENT (series, json_at(response, "data.result")) {
        if (strcmp(json_text(json_at(series, "metric.__name__")), "response") != 0)
            sim_fail("a series is stored that relabeling drops");
        count += check_series(series, first, end);
    }
    json_decref(response);
    return count;
}

static void verify(void)
{
    check_samples(0, 0);
}

static bool are_all_targets_up(void)
{
    const json_t *targets = json_at(cluster_get(TENANT, "/api/v1/targets"), "activeTargets");
    int count = 0;

    EACH_ELEMENT (target, targets)
        count += strcmp(json_text(json_at(target, "health")), "up") == 0;
    return count == TARGETS && json_array_size(targets) == TARGETS;
}

static void finish(void)
{
    const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;
    int64_t first, end;

    while (!are_all_targets_up()) {
        if (sim_now() > deadline_us)
            sim_fail("the targets are not up");
        sim_sleep(SIM_SECOND);
    }
    first = scrape_count();
    end = first + TARGETS;
    while (check_samples(first, end) < TARGETS) {
        if (sim_now() > deadline_us)
            sim_fail("one of the responses %" PRId64 " to %" PRId64 " is not stored", first,
                     end - 1);
        sim_sleep(SIM_SECOND);
    }
}

const struct workload workload_scrapes = {"scrapes", 20, configure, .verify = verify, finish};
