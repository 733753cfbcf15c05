/* tidemark bench load: a fixed number of samples, as fast as they go or at a given rate. */
#include "bench_private.h"

#include "tide/base/clock.h"
#include "tide/command/options.h"
#include "writes/sender_private.h"

#include <math.h>
#include <stdio.h>
#include <time.h>

static const char usage[] =
    "Usage: tidemark bench load --url URL [options]\n"
    "\n"
    "Sends a fixed number of samples to a remote_write receiver, and prints the result as one\n"
    "line of JSON. Exits with 0 if all requests were acknowledged, otherwise with 1.\n";

struct arguments {
    struct sender_options sender;
    const char *metrics;
    int64_t start_ms;
    bool backdate;
    bool retry;
};

static enum tide_err read_arguments(int argc, char **argv, struct arguments *a,
                                    struct tide_diag *diag)
{
    struct sender_options *o = &a->sender;
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &o->client.url, "http://HOST:PORT/PATH of the receiver."},
        {"--series N", TIDE_OPTION_COUNT, &o->fleet.series_count,
         "Series of the fleet (default: 100k)."},
        {"--services N", TIDE_OPTION_COUNT, &o->fleet.service_count,
         "Services that they belong to (default: 100)."},
        {"--scrapes N", TIDE_OPTION_COUNT, &o->scrape_count,
         "Scrapes of each series (default: 120)."},
        {"--before N", TIDE_OPTION_COUNT, &o->fleet.scrapes_before,
         "Scrapes since --start-ms that an earlier run has sent (default: 0)."},
        {"--interval DURATION", TIDE_OPTION_DURATION, &o->fleet.interval_ms,
         "Scrape interval (default: 15s)."},
        {"--metrics NAMES", TIDE_OPTION_TEXT, &a->metrics,
         "Only these metrics of each instance, separated by commas."},
        {"--at-once N", TIDE_OPTION_COUNT, &o->scrapes_at_once,
         "Consecutive samples of a series in one request (default: 1)."},
        {"--start-ms T", TIDE_OPTION_SEED, &a->start_ms,
         "Time of the first scrape, in Unix milliseconds (default: now)."},
        {"--backdate", TIDE_OPTION_FLAG, &a->backdate,
         "Start so early that the last scrape is now."},
        {"--per-request N", TIDE_OPTION_COUNT, &o->samples_per_request,
         "Samples per request (default: 2000)."},
        {"--connections N", TIDE_OPTION_COUNT, &o->connections,
         "Each sends a fixed part of the series in time order (default: 4)."},
        {"--rate N", TIDE_OPTION_NUMBER, &o->rate, "Samples per second (default: unlimited)."},
        {"--seed N", TIDE_OPTION_SEED, &o->fleet.seed, "Seed of the fleet (default: 1)."},
        {"--replica NAME", TIDE_OPTION_TEXT, &o->fleet.replica,
         "Sent as the label __replica__, for one sender of an HA pair."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &o->client.tenant, "Sent as X-Scope-OrgID."},
        {"--retry", TIDE_OPTION_FLAG, &a->retry, "Retry after 429, 5xx and connection errors."},
        {"--retry-for DURATION", TIDE_OPTION_DURATION, &o->retry_for_ms,
         "How long a request is retried (default: 5m)."},
        {"--timeout DURATION", TIDE_OPTION_DURATION, &o->client.timeout_ms,
         "Timeout of one attempt (default: 1m)."},
    };
    enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (o->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url is missing");
    if (!tide_fleet_choose(&o->fleet, a->metrics))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--metrics has a name that no instance exposes");
    if (!a->retry)
        o->retry_for_ms = 0;
    if (a->start_ms == 0)
        a->start_ms = tide_clock_wall_ms() -
                      (a->backdate ? (int64_t)o->scrape_count * o->fleet.interval_ms : 0);
    else /* This is the time of the first of the earlier scrapes. */
        a->start_ms += (int64_t)o->fleet.scrapes_before * o->fleet.interval_ms;
    return TIDE_OK;
}

static double milliseconds(const struct latencies *latencies, double q)
{
    double seconds = tide__latencies_quantile(latencies, q);

    return isnan(seconds) ? 0 : seconds * 1000;
}

int tide__bench_load(int argc, char **argv)
{
    static struct arguments a = {.metrics = "",
                                 .sender = {.fleet = {.seed = 1,
                                                      .series_count = 100000,
                                                      .service_count = 100,
                                                      .interval_ms = 15000},
                                            .client = {.command = "bench", .timeout_ms = 60000},
                                            .path = "",
                                            .scrape_count = 120,
                                            .scrapes_at_once = 1,
                                            .samples_per_request = 2000,
                                            .connections = 4,
                                            .retry_for_ms = 300000}};
    static struct sender_stats stats;
    const struct sender_options *o = &a.sender;
    struct tide_diag diag = {{0}};
    struct sender *sender = NULL;
    struct timespec cpu[2];
    double seconds;
    enum tide_err err;

    err = read_arguments(argc, argv, &a, &diag);
    if (err == TIDE_OK)
        err = tide__sender_new(o, &sender, &diag);
    if (err != TIDE_OK) {
        fprintf(stderr, "tidemark bench load: %s\n",
                diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
        return 2;
    }
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu[0]);
    tide__sender_go(sender, a.start_ms, 0);
    while (!tide__sender_wait(sender, 60000))
        continue;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu[1]);
    seconds = tide__sender_seconds(sender);
    err = tide__sender_stop(sender, false);
    tide__sender_get_stats(sender, &stats);
    tide__sender_free(sender);
    printf("{\"bench\":\"load\",\"series\":%u,\"scrapes\":%u,\"connections\":%u,"
           "\"start_ms\":%lld,\"requests\":%llu,\"samples_acked\":%llu,\"bytes\":%llu,"
           "\"seconds\":%.3f,\"samples_per_second\":%.0f,\"cpu_seconds\":%.3f,\"failures\":%llu,"
           "\"retries\":%llu,\"latency_p50_ms\":%.3f,\"latency_p99_ms\":%.3f,"
           "\"latency_max_ms\":%.3f}\n",
           o->fleet.series_count, o->scrape_count, o->connections, (long long)a.start_ms,
           (unsigned long long)stats.requests + stats.failures, (unsigned long long)stats.samples,
           (unsigned long long)stats.bytes, seconds, (double)stats.samples / seconds,
           (double)(cpu[1].tv_sec - cpu[0].tv_sec) +
               (double)(cpu[1].tv_nsec - cpu[0].tv_nsec) / 1e9,
           (unsigned long long)stats.failures, (unsigned long long)stats.retries,
           milliseconds(&stats.latencies, 0.5), milliseconds(&stats.latencies, 0.99),
           milliseconds(&stats.latencies, 1));
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark bench load: %s\n", tide_err_text(err));
    if (stats.failures > 0)
        fprintf(stderr, "tidemark bench load: first failure: %s\n", stats.failure);
    return err == TIDE_OK && stats.failures == 0 ? 0 : 1;
}
