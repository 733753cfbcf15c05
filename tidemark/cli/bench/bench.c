/* tidemark bench: finds out how much load a store bears. */
#include "bench.h"

#include "api.h"
#include "cli.h"
#include "run.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/memory_limit.h"
#include "tide/loadgen/recording.h"

#include <math.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

/* The default of --fill: the range of the graphs. Prometheus takes samples that are up to an hour
 * old. */
#define FILL_MS 1800000
#define FILL_SCRAPES 120
#define FILL_SCRAPES_MAX 1000000
/* A recorded program is scraped that often, once a second. */
#define LIKE_SCRAPES 20
#define HOUR_MS 3600000.0
/* A history begins after 1970. */
#define HISTORY_MS_MAX (INT64_C(50) * 365 * 86400000)
#define RECORDING_BYTES_MAX ((size_t)1 << 30)

static const char usage[] =
    "Usage: tidemark bench http://HOST:PORT [options]\n"
    "       tidemark bench COMMAND [options]\n"
    "\n"
    "Load-tests Prometheus, VictoriaMetrics, Mimir or Tidemark with the samples of a\n"
    "simulated fleet and with dashboard and rule queries. Raises the number of series in\n"
    "steps until an objective is missed, and reports which one and why. Ctrl-C stops early\n"
    "and keeps the results. Do not run it against a production system.\n"
    "\n"
    "Exits with 0 if the run completed, with 1 after an error, and with 3 if acknowledged\n"
    "samples are missing or the store did not recover.\n";

/* Static, because a signal handler has no context. */
static atomic_bool interrupted;

static void on_signal(int number)
{
    (void)number;
    atomic_store(&interrupted, true);
}

struct arguments {
    struct run_options run;
    const char *like;
    const char *save;
    const char *report;
};

/* ---- Options ---- */

static bool runs_here(const char *url)
{
    const char *host = strstr(url, "://") + 3;

    return strncmp(host, "127.", 4) == 0 || strncmp(host, "localhost", 9) == 0 ||
           strncmp(host, "[::1]", 5) == 0;
}

/* Sets the defaults that depend on the kind of run. churn: NAN if not given. */
static enum tide_err configure_fleet(struct run_options *o, double churn, int64_t lifetime_ms,
                                     struct tide_diag *diag)
{
    struct tide_fleet *fleet = &o->fleet;

    if (fleet->series_count == 0)
        fleet->series_count = o->history_ms > 0 ? 10000 : 50000;
    if (fleet->interval_ms == 0)
        fleet->interval_ms = o->history_ms > 0 ? 300000 : 15000;
    if (o->samples_per_request == 0)
        o->samples_per_request = o->history_ms > 0 ? 100000 : 2000;
    if (lifetime_ms > 0 && !isnan(churn))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "give either --churn or --lifetime");
    if (lifetime_ms > 0)
        churn = HOUR_MS / (double)lifetime_ms;
    fleet->churn_per_hour = isnan(churn) ? 0.02 : churn;
    if (!isnan(churn) && churn * (double)fleet->interval_ms > HOUR_MS)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "an instance must live for at least one --interval");
    if (o->history_ms == 0)
        return TIDE_OK;
    if (o->overload_ms > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "give either --history or --overload");
    if (o->history_ms / fleet->interval_ms < 2 || o->history_ms / fleet->interval_ms > INT32_MAX ||
        o->history_ms > HISTORY_MS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--history must have from 2 to %d intervals, and at most 50y",
                             INT32_MAX);
    return TIDE_OK;
}

static enum tide_err read_arguments(int argc, char **argv, struct arguments *a,
                                    struct tide_diag *diag)
{
    struct run_options *o = &a->run;
    uint64_t memory = UINT64_MAX;
    double churn = NAN;
    int64_t lifetime_ms = 0, fill_ms = -1;
    const struct option_row rows[] = {
        OPTION_SECTION("Commands"),
        {"report", OPTION_COMMAND, NULL, "Compare saved runs in an HTML page."},
        {"load", OPTION_COMMAND, NULL, "Send a fixed number of samples."},
        {"logs", OPTION_COMMAND, NULL, "Write a history of logs, and measure queries over it."},
        {"traces", OPTION_COMMAND, NULL, "Do the same with traces."},
        OPTION_SECTION("Workload"),
        {"--series N", OPTION_COUNT, &o->fleet.series_count,
         "Series in the first step (default: 50k)."},
        {"--grow FACTOR", OPTION_NUMBER, &o->grow,
         "Growth of the series from step to step (default: 2)."},
        {"--series-max N", OPTION_COUNT, &o->series_max,
         "Maximum number of series (default: 20M)."},
        {"--interval DURATION", OPTION_DURATION, &o->fleet.interval_ms,
         "Scrape interval (default: 15s)."},
        {"--step DURATION", OPTION_DURATION, &o->step_ms,
         "Measuring time per step, after one interval (default: 30s)."},
        {"--fill DURATION", OPTION_TIME, &fill_ms,
         "Recent past that new series get before their step (default: 120 intervals, at most "
         "30m)."},
        {"--services N", OPTION_COUNT, &o->fleet.service_count,
         "Services that the series belong to (default: 120)."},
        {"--churn FRACTION", OPTION_FRACTION, &churn,
         "Instances that are replaced per hour (default: 2%)."},
        {"--lifetime DURATION", OPTION_DURATION, &lifetime_ms,
         "Instead of --churn: the lifetime of an instance."},
        {"--like FILE|URL", OPTION_TEXT, &a->like,
         "Give each instance the series of this /metrics page."},
        {"--queries N", OPTION_NUMBER, &o->queries_per_second, "Queries per second (default: 2)."},
        {"--connections N", OPTION_COUNT, &o->connections,
         "Concurrent write connections (default: 8)."},
        {"--per-request N", OPTION_COUNT, &o->samples_per_request,
         "Samples per request (default: 2000)."},
        {"--seed N", OPTION_SEED, &o->fleet.seed,
         "Seed of the fleet (default: a new one for each run)."},
        OPTION_SECTION("Objectives (0 disables one)"),
        {"--write-p99 DURATION", OPTION_TIME, &o->objectives.write_p99_ms,
         "99th percentile of the write latency (default: 1s)."},
        {"--query-p99 DURATION", OPTION_TIME, &o->objectives.query_p99_ms,
         "99th percentile of the query latency (default: 2s)."},
        {"--lag DURATION", OPTION_TIME, &o->objectives.lag_ms,
         "Age of the newest readable sample (default: 30s)."},
        {"--memory SIZE", OPTION_BYTES, &memory,
         "Memory of the store, such as 8GB (default: 70 % of this machine's, if the store runs "
         "here)."},
        OPTION_SECTION("Store"),
        {"--tenant NAME", OPTION_TEXT, &o->store.client.tenant, "Sent as X-Scope-OrgID."},
        HTTP_CLIENT_LOGIN_OPTION(&o->store.client.login),
        {"--write-path PATH", OPTION_TEXT, &o->store.write_path,
         "Path of the remote_write receiver."},
        {"--query-url URL", OPTION_TEXT, &o->store.query_url,
         "Address for queries (default: the one for writes)."},
        {"--process [ROLE=]PID|URL", OPTION_TEXTS, &o->processes,
         "A process of the store, or its /metrics page. May be repeated (default: the store's "
         "/metrics)."},
        {"--data-dir [ROLE=]DIR", OPTION_TEXTS, &o->data_dirs,
         "Data directory of the process with this role."},
        OPTION_SECTION("Output"),
        {"--label TEXT", OPTION_TEXT, &o->label,
         "Name of this run in reports (default: the kind of store)."},
        {"--save FILE", OPTION_TEXT, &a->save,
         "Write the results as JSON, for `bench report` and `capacity`."},
        {"--report FILE", OPTION_TEXT, &a->report, "Write an HTML report."},
        OPTION_SECTION("Other modes"),
        {"--history DURATION", OPTION_DURATION, &o->history_ms,
         "Write this much history, then query all of it. The defaults become --series 10k "
         "--interval 5m --per-request 100k."},
        {"--overload DURATION", OPTION_DURATION, &o->overload_ms,
         "Send twice the store's capacity for this long, then check that it recovers."},
    };
    int rest_count = 0;
    enum tide_err err = options_read(OPTIONS(usage, rows), argc, argv, &rest_count, diag);

    if (err != TIDE_OK)
        return err;
    if (rest_count != 1 || strstr(argv[1], "://") == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected one URL, such as http://localhost:9090");
    o->store.client.url = argv[1];
    if (o->grow <= 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--grow must be above 1");
    if (o->queries_per_second <= 0 || o->queries_per_second > 1000)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--queries must be above 0, up to 1000");
    o->is_here = runs_here(o->store.client.url);
    if (memory != UINT64_MAX)
        o->objectives.memory_bytes = memory;
    else if (o->is_here)
        o->objectives.memory_bytes = tide_memory_limit("") / 10 * 7;
    err = configure_fleet(o, churn, lifetime_ms, diag);
    if (fill_ms / o->fleet.interval_ms > FILL_SCRAPES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--fill must be at most %d intervals",
                             FILL_SCRAPES_MAX);
    o->fill_scrapes =
        (uint32_t)(fill_ms >= 0 ? fill_ms / o->fleet.interval_ms
                                : tide_min_i64(FILL_SCRAPES, FILL_MS / o->fleet.interval_ms));
    return err;
}

/* ---- Recordings ---- */

static enum tide_err scrape(const char *url, struct tide_recording *recording,
                            struct tide_diag *diag)
{
    const struct http_client_options options = {
        .command = "bench", .url = url, .is_anonymous = true, .timeout_ms = 30000};
    struct api api = {0};
    enum tide_err err = api_open(&options, "", &api, diag);

    fprintf(stderr, "Recording %s for %d s\n", tide_log_url(url), LIKE_SCRAPES);
    for (int i = 0; err == TIDE_OK && i < LIKE_SCRAPES && !atomic_load(&interrupted); i++) {
        if (i > 0)
            nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
        err = api_get(&api, "", diag);
        if (err == TIDE_OK)
            err = tide_recording_add(recording, tide_buf_view(&api.answer), diag);
    }
    api_close(&api);
    return err;
}

/* Reads a page of metrics, or a file with one or more of them. */
static enum tide_err record(const char *like, struct tide_recording **out, struct tide_diag *diag)
{
    struct tide_recording *recording = tide_recording_new();
    struct tide_buf text = {0};
    enum tide_err err;

    if (recording == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (strstr(like, "://") != NULL) {
        err = scrape(like, recording, diag);
    } else {
        err = tide_file_read(like, RECORDING_BYTES_MAX, &text, diag);
        if (err == TIDE_OK)
            err = tide_recording_add(recording, tide_buf_view(&text), diag);
        tide_buf_deinit(&text);
    }
    if (err == TIDE_OK)
        *out = recording;
    else
        tide_recording_free(recording);
    return err;
}

/* ---- Results ---- */

static enum tide_err save_text(const char *path, struct tide_slice text, struct tide_diag *diag)
{
    FILE *file = strcmp(path, "-") == 0 ? stdout : fopen(path, "w");
    bool written = file != NULL && fwrite(text.ptr, 1, text.len, file) == text.len;

    if (file != NULL && (file == stdout ? fflush(file) : fclose(file)) != 0)
        written = false;
    return written ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_IO, "cannot write %s", path);
}

static enum tide_err save(const struct arguments *a, const json_t *profile, struct tide_diag *diag)
{
    struct tide_buf page = {0};
    enum tide_err err = TIDE_OK;

    if (a->save != NULL) {
        char *text = json_dumps(profile, JSON_INDENT(2) | JSON_REAL_PRECISION(9));

        err = text == NULL ? TIDE_ERR_NO_MEMORY : save_text(a->save, tide_slice_str(text), diag);
        free(text);
    }
    if (err == TIDE_OK && a->report != NULL) {
        json_t *list = json_pack("[O]", profile);

        err = list == NULL ? TIDE_ERR_NO_MEMORY : report_write(list, 0, &page, diag);
        if (err == TIDE_OK)
            err = save_text(a->report, tide_buf_view(&page), diag);
        json_decref(list);
        tide_buf_deinit(&page);
    }
    return err;
}

/* Returns whether the store has lost samples, or has not recovered. */
static bool has_failed(const json_t *profile)
{
    const json_t *overload = json_object_get(profile, "overload");

    return json_integer_value(json_object_get(json_object_get(profile, "check"), "missing")) > 0 ||
           (json_is_object(overload) && json_is_null(json_object_get(overload, "recovered_s")));
}

static void print_untried(const json_t *profile, FILE *out)
{
    struct tide_buf text = {0};

    report_untried(profile, &text);
    if (tide_buf_ok(&text) == TIDE_OK)
        fprintf(out, "\nNot tried: %.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

static enum tide_err bench(struct arguments *a, bool *failed, struct tide_diag *diag)
{
    struct run_options *o = &a->run;
    FILE *out = a->save != NULL && strcmp(a->save, "-") == 0 ? stderr : stdout;
    struct tide_recording *recording = NULL;
    json_t *profile = NULL;
    enum tide_err err = TIDE_OK;

    (void)tide_fleet_choose(&o->fleet, "");
    if (a->like != NULL)
        err = record(a->like, &recording, diag);
    if (err == TIDE_OK)
        err = store_find(&o->store, diag);
    if (err == TIDE_OK) {
        if (recording != NULL)
            tide_fleet_record(&o->fleet, recording);
        if (o->label == NULL)
            o->label = o->store.name;
        fprintf(out, "%s %s\n\n", o->store.name, o->store.version);
        err = run_all(o, &interrupted, out, &profile, diag);
    }
    if (profile != NULL) {
        enum tide_err saved = save(a, profile, diag);

        if (err == TIDE_OK)
            print_untried(profile, out);
        *failed = has_failed(profile);
        err = err == TIDE_OK ? saved : err;
    }
    json_decref(profile);
    tide_recording_free(recording);
    return err;
}

int bench_cli(int argc, char **argv)
{
    static struct arguments a = {
        .run = {.store = {.client = {.command = "bench", .timeout_ms = 30000}},
                .fleet = {.service_count = 120},
                .objectives = {.write_p99_ms = 1000, .query_p99_ms = 2000, .lag_ms = 30000},
                .series_max = 20000000,
                .grow = 2,
                .step_ms = 30000,
                .queries_per_second = 2,
                .connections = 8}};
    struct tide_diag diag = {{0}};
    bool failed = false;
    enum tide_err err;

    if (argc > 1 && strcmp(argv[1], "load") == 0)
        return bench_load(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "logs") == 0)
        return bench_logs(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "traces") == 0)
        return bench_traces(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "report") == 0)
        return bench_report(argc - 1, argv + 1);
    a.run.fleet.seed = (uint64_t)tide_clock_wall_ms() / 1000 % 1000000;
    err = read_arguments(argc, argv, &a, &diag);
    if (err != TIDE_OK)
        return options_failure("bench", diag.text);
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* Each step is shown at once, also in a pipe. */
    (void)signal(SIGINT, on_signal);
    (void)signal(SIGTERM, on_signal);
    err = bench(&a, &failed, &diag);
    if (err != TIDE_OK) {
        fprintf(stderr, "tidemark bench: %s\n",
                diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
        return 1;
    }
    return failed ? 3 : 0;
}
