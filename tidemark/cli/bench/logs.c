/* tidemark bench logs: writes a history of logs through Loki's API, and measures queries over it.
 */
#include "bench.h"

#include "api.h"
#include "run.h"
#include "tide/base/clock.h"
#include "tide/codec/compression.h"
#include "tide/loadgen/log_fleet.h"

#include <math.h>
#include <pthread.h>
#include <unistd.h>

#define HOUR_MS INT64_C(3600000)
#define CONNECTIONS_MAX 256

static const char usage[] =
    "Usage: tidemark bench logs --url URL [options]\n"
    "\n"
    "Writes the logs of a simulated fleet to Loki or Tidemark as fast as it takes them, and\n"
    "measures queries over all of them. Do not run it against a production system.\n"
    "\n"
    "Options:\n"
    "  --url URL                The store, such as http://localhost:9009.\n"
    "  --bytes SIZE             Size of all lines (default: 1GB).\n"
    "  --history DURATION       Time range of the lines (default: 1d).\n"
    "  --end TIME               Its end (default: the last full hour).\n"
    "  --pods N                 Streams at one time (default: 2000).\n"
    "  --streams N              Streams in all; pods are replaced for that (default: 20k).\n"
    "  --services N             Services that the pods belong to (default: 100).\n"
    "  --seed N                 Seed of the fleet (default: 1).\n"
    "  --connections N          Concurrent write connections (default: 4).\n"
    "  --compact                Make a Tidemark flush and compact before the queries.\n"
    "  --no-writes              Only query the lines of an earlier run with the same options.\n"
    "  --no-queries             Only write.\n"
    "  --tenant NAME            Sent as X-Scope-OrgID.\n"
    "  --http-config-file FILE  Credentials and TLS settings, in promtool's format.\n"
    "  --process [ROLE=]PID|URL  A process of the store, or its /metrics page. May be repeated\n"
    "                           (default: the store's /metrics).\n"
    "\n"
    "Exits with 0 if the run completed, with 1 after an error, and with 3 if a result is wrong.\n";

struct logs_run {
    struct http_client_options client;
    struct option_texts processes;
    struct tide_log_fleet fleet;
    uint32_t connections;
    bool compacts, no_writes, no_queries;

    /* Shared by the senders. Relaxed: only `failure` needs an order, which joining them gives. */
    atomic_uint_fast64_t next_push, pushes_done, bytes;
    atomic_bool has_failed;
    struct tide_diag failure; /* Written by the sender that has set has_failed. */
};

static enum tide_err read_arguments(int argc, char **argv, struct logs_run *run,
                                    struct tide_diag *diag)
{
    struct tide_log_fleet *fleet = &run->fleet;
    uint64_t bytes = 1000000000, rounds;
    int64_t history_ms = 24 * HOUR_MS, end_ms = tide_clock_wall_ms() / HOUR_MS * HOUR_MS;
    uint32_t pods = 2000, streams = 20000;
    const struct option_row rows[] = {
        {"--url", OPTION_TEXT, &run->client.url},
        {"--bytes", OPTION_BYTES, &bytes},
        {"--history", OPTION_DURATION, &history_ms},
        {"--end", OPTION_TIMESTAMP, &end_ms},
        {"--pods", OPTION_COUNT, &pods},
        {"--streams", OPTION_COUNT, &streams},
        {"--services", OPTION_COUNT, &fleet->service_count},
        {"--seed", OPTION_SEED, &fleet->seed},
        {"--connections", OPTION_COUNT, &run->connections},
        {"--compact", OPTION_FLAG, &run->compacts},
        {"--no-writes", OPTION_FLAG, &run->no_writes},
        {"--no-queries", OPTION_FLAG, &run->no_queries},
        {"--tenant", OPTION_TEXT, &run->client.tenant},
        {"--http-config-file", OPTION_TEXT, &run->client.login},
        {"--process", OPTION_TEXTS, &run->processes},
    };
    const enum tide_err err =
        options_read(rows, sizeof(rows) / sizeof(rows[0]), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (run->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url is required");
    if (run->connections > CONNECTIONS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--connections must be at most %d",
                             CONNECTIONS_MAX);
    if (end_ms < history_ms || end_ms > INT64_MAX / 1000000)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the history must be between 1970 and 2262");
    fleet->node_count = (pods - 1) / TIDE_LOG_FLEET_PODS_PER_NODE + 1;
    rounds = bytes / (TIDE_LOG_FLEET_BYTES_PER_PUSH * fleet->node_count) + 1;
    if (rounds > INT32_MAX || (int64_t)rounds > history_ms)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--bytes is too much for --history and --pods");
    fleet->round_count = (uint32_t)rounds;
    fleet->generation_count = (streams - 1) / pods + 1;
    if (fleet->generation_count > rounds)
        fleet->generation_count = fleet->round_count;
    fleet->start_ns = (end_ms - history_ms) * 1000000;
    fleet->end_ns = end_ms * 1000000;
    return TIDE_OK;
}

/* ---- Writes ---- */

static void *send_pushes(void *context)
{
    struct logs_run *run = context;
    struct tide_buf message = {0}, body = {0};
    struct tide_diag diag = {{0}};
    struct http_client *client = NULL;
    enum tide_err err = http_client_new(&run->client, &client, &diag);
    uint64_t push;

    while (err == TIDE_OK && !run->has_failed &&
           (push = run->next_push++) < tide_log_fleet_push_count(&run->fleet)) {
        struct http_answer answer;

        message.len = body.len = 0;
        run->bytes += tide_log_fleet_push(&run->fleet, push, &message);
        err = tide_buf_ok(&message);
        if (err == TIDE_OK)
            err = tide_write_compress(tide_buf_view(&message), &body);
        if (err == TIDE_OK)
            err = http_client_post(client, "/loki/api/v1/push", tide_buf_view(&body), NULL, &answer,
                                   &diag);
        if (err == TIDE_OK && answer.status >= 300)
            err = tide_diag_err(&diag, TIDE_ERR_EXECUTION, "a push failed: status %ld: %.400s",
                                answer.status, answer.text);
        if (++run->pushes_done % 100 == 0 && isatty(STDERR_FILENO))
            fprintf(stderr, "\r\033[Kwriting: %.1f GB", (double)run->bytes / 1e9);
    }
    if (err != TIDE_OK && !atomic_exchange(&run->has_failed, true))
        tide_diag_set(&run->failure, "%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    http_client_free(client);
    tide_buf_deinit(&message);
    tide_buf_deinit(&body);
    return NULL;
}

static double seconds_since(int64_t start_ns)
{
    return (double)(tide_clock_mono_ns() - start_ns) / 1e9;
}

static void print_usage_of(struct processes *processes)
{
    const struct processes_sum used = processes_sum(processes);

    if (!isnan(used.cpu_s))
        printf("  The store used %.1f CPU s, and at most %.0f MiB.\n", used.cpu_s,
               used.rss_bytes_max / (1 << 20));
}

static enum tide_err write_history(struct logs_run *run, struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    pthread_t threads[CONNECTIONS_MAX];
    uint32_t count = 0;

    while (count < run->connections && pthread_create(&threads[count], NULL, send_pushes, run) == 0)
        count++;
    if (count == 0)
        return TIDE_ERR_NO_MEMORY;
    while (count > 0)
        pthread_join(threads[--count], NULL);
    if (isatty(STDERR_FILENO))
        fputs("\r\033[K", stderr);
    if (run->has_failed)
        return tide_diag_err(diag, TIDE_ERR_EXECUTION, "%s", run->failure.text);
    printf("Wrote %.3f GB in %.1f s: %.1f MB/s.\n", (double)run->bytes / 1e9,
           seconds_since(start_ns), (double)run->bytes / 1e6 / seconds_since(start_ns));
    return TIDE_OK;
}

/* ---- Queries ---- */

/* Returns the number of label values or entries in a response, or its first sample. */
static double count_results(const struct api *api)
{
    json_t *root = json_loadb((const char *)api->answer.ptr, api->answer.len, 0, NULL);
    const json_t *data = json_object_get(root, "data");
    const json_t *streams = json_object_get(data, "result");
    const double sample = api_value(api);
    size_t count = json_array_size(data);

    for (size_t i = 0; i < json_array_size(streams); i++)
        count += json_array_size(json_object_get(json_array_get(streams, i), "values"));
    json_decref(root);
    return isnan(sample) ? (double)count : sample;
}

struct log_query {
    const char *name, *path;
    /* The text before the selector, that after its first matcher, and that after `argument`. */
    const char *before, *after, *argument, *end;
    double expected;
};

/* Sends a query twice, and prints the times. Counts it in *wrong if its result is. */
static enum tide_err measure(const struct tide_log_fleet *fleet, const struct log_query *query,
                             struct api *api, unsigned *wrong, struct tide_diag *diag)
{
    struct tide_buf path = {0};
    char text[256];
    double seconds[2] = {0, 0};
    enum tide_err err;

    (void)snprintf(text, sizeof(text), "%s{cluster=\"bench-%llu\"%s%s%s", query->before,
                   (unsigned long long)fleet->seed, query->after, query->argument, query->end);
    tide_buf_printf(&path,
                    "/loki/api/v1/%s?nocache=1&start=%lld&end=%lld&time=%lld&query=", query->path,
                    (long long)fleet->start_ns, (long long)fleet->end_ns, (long long)fleet->end_ns);
    api_escape(&path, text);
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    for (int i = 0; i < 2 && err == TIDE_OK; i++) {
        const int64_t start_ns = tide_clock_mono_ns();

        err = api_post(api, (const char *)path.ptr, diag);
        seconds[i] = seconds_since(start_ns);
    }
    tide_buf_deinit(&path);
    if (err != TIDE_OK)
        return err;
    printf("%-32s %8.0f ms %8.0f ms", query->name, seconds[0] * 1000, seconds[1] * 1000);
    if (count_results(api) != query->expected) {
        printf("   wrong: %.0f instead of %.0f", count_results(api), query->expected);
        ++*wrong;
    }
    putchar('\n');
    return TIDE_OK;
}

static enum tide_err measure_all(const struct tide_log_fleet *fleet, struct api *api,
                                 unsigned *wrong, struct tide_diag *diag)
{
    const uint64_t pushes = tide_log_fleet_push_count(fleet);
    const double pods = (double)fleet->node_count * TIDE_LOG_FLEET_PODS_PER_NODE;
    const double of_service =
        ceil(pods / fleet->service_count) * fleet->round_count * TIDE_LOG_FLEET_ENTRIES_PER_POD;
    char trace_id[33], range[32];
    const struct log_query queries[] = {
        {"newest lines of one service", "query_range", "", ", service_name=\"service-0\"}", "", "",
         fmin(100, of_service)},
        {"values of service_name", "label/service_name/values", "", "}", "", "",
         fmin(pods, fleet->service_count)},
        {"trace ID as metadata", "query_range", "", "} | trace_id=\"", trace_id, "\"", 1},
        {"trace ID as a substring", "query_range", "", "} |= \"", trace_id, "\"", 1},
        {"count of all lines", "query", "sum(count_over_time(", "}[", range, "]))",
         (double)(pushes * TIDE_LOG_FLEET_ENTRIES_PER_PUSH)},
    };
    enum tide_err err = TIDE_OK;

    tide_log_fleet_trace_id(fleet, pushes / 3, 7, trace_id);
    (void)snprintf(range, sizeof(range), "%lldms",
                   (long long)(fleet->end_ns - fleet->start_ns) / 1000000 + 1);
    printf("\n%-32s %11s %11s\n", "query over all of it", "first", "repeated");
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]) && err == TIDE_OK; i++)
        err = measure(fleet, &queries[i], api, wrong, diag);
    return err;
}

/* ---- The run ---- */

static enum tide_err run_steps(struct logs_run *run, struct processes *processes, struct api *api,
                               unsigned *wrong, struct tide_diag *diag)
{
    const struct tide_log_fleet *fleet = &run->fleet;
    enum tide_err err = TIDE_OK;
    char lines[32], streams[32];

    printf("%s lines in about %s streams, with --end %lld.\n",
           number_text((double)(tide_log_fleet_push_count(fleet) * TIDE_LOG_FLEET_ENTRIES_PER_PUSH),
                       lines),
           number_text((double)fleet->node_count * TIDE_LOG_FLEET_PODS_PER_NODE *
                           fleet->generation_count,
                       streams),
           (long long)(fleet->end_ns / 1000000000));
    if (!run->no_writes) {
        processes_mark(processes);
        err = write_history(run, diag);
        print_usage_of(processes);
    }
    if (err == TIDE_OK && run->compacts) {
        const int64_t start_ns = tide_clock_mono_ns();

        processes_mark(processes);
        err = api_post(api, "/api/v1/admin/compact?wait=true", diag);
        printf("Flush and compaction took %.1f s.\n", seconds_since(start_ns));
        print_usage_of(processes);
    }
    if (err == TIDE_OK && !run->no_queries) {
        processes_mark(processes);
        err = measure_all(fleet, api, wrong, diag);
        print_usage_of(processes);
    }
    return err;
}

int bench_logs(int argc, char **argv)
{
    static struct logs_run run = {.client = {.command = "bench logs", .retry_for_ms = 300000},
                                  .fleet = {.seed = 1, .service_count = 100},
                                  .connections = 4};
    struct http_client_options reader;
    struct processes *processes = NULL;
    struct tide_diag diag = {{0}};
    struct api api = {0};
    unsigned wrong = 0;
    enum tide_err err;

    if (options_help(argc, argv, usage))
        return 0;
    if (read_arguments(argc, argv, &run, &diag) != TIDE_OK)
        return options_failure("bench logs", diag.text);
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    reader = run.client;
    reader.retry_for_ms = 0;
    reader.timeout_ms = 6 * HOUR_MS; /* A compaction sends nothing until it is done. */
    err = api_open(&reader, "", &api, &diag);
    if (err == TIDE_OK)
        err = processes_new(&run.processes, &(struct option_texts){.count = 0}, &reader, &processes,
                            &diag);
    if (err == TIDE_OK)
        err = run_steps(&run, processes, &api, &wrong, &diag);
    processes_free(processes);
    api_close(&api);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark bench logs: %s\n",
                diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    return err != TIDE_OK ? 1 : wrong > 0 ? 3 : 0;
}
