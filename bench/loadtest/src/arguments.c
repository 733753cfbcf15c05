#include "arguments_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/memory_limit.h"
#include "tide/loadgen/replay.h"

#include <math.h>

#define FILL_SCRAPES_MAX 1000000
#define SERIES_MAX_DEFAULT 20000000
/* By default a step lasts until each query was due, but not longer than this for that reason. */
#define STEP_FOR_QUERIES_MS_MAX 60000
#define HOUR_MS 3600000.0
/* A history begins after 1970. */
#define HISTORY_MS_MAX (INT64_C(50) * 365 * 86400000)

static const char usage[] =
    "Usage: tidemark bench http://HOST:PORT [options]\n"
    "       tidemark bench COMMAND [options]\n"
    "\n"
    "Load-tests Prometheus, VictoriaMetrics, Mimir or Tidemark with the samples of a\n"
    "simulated fleet and with dashboard and rule queries. Raises the number of series in\n"
    "steps until an objective is missed, narrows the limit to 10 %, and reports what ran out.\n"
    "Ctrl-C stops early and keeps the results. Do not run it against a production system.\n"
    "\n"
    "Exits with 0 if the run completed, with 1 after an error, and with 3 if acknowledged\n"
    "samples are missing, an answer was wrong, or the store did not recover.\n";

static const struct bench_arguments defaults = {
    .run = {.store = {.client = {.command = "bench", .timeout_ms = 30000}},
            .fleet = {.service_count = 120},
            .objectives = {.write_p99_ms = 1000, .query_p99_ms = 2000, .lag_ms = 30000},
            .grow = 2,
            .protocol_name = "rw1",
            .recovery_ms_max = 1800000,
            .connections = 8},
    .queries_per_second = NAN,
    .viewers = NAN,
    .multiple = NAN,
    .fill_ms = -1};

static bool runs_here(const char *url)
{
    const char *host = strstr(url, "://") + 3;

    return strncmp(host, "127.", 4) == 0 || strncmp(host, "localhost", 9) == 0 ||
           strncmp(host, "[::1]", 5) == 0;
}

/* Sets the series of the first step of a replay. */
static enum tide_err size_replay(struct bench_arguments *a, struct tide_diag *diag)
{
    struct tide_fleet *fleet = &a->run.fleet;
    const uint32_t series_min = tide_replay_summary(fleet->replay)->series_min;
    const double series =
        fleet->series_count > 0
            ? fleet->series_count
            : tide_replay_series(fleet->replay, isnan(a->multiple) ? 1 : a->multiple);

    if (series < series_min)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a replay has each recorded target, so give at least --series %u or "
                             "--multiple %g",
                             series_min,
                             ceil(1000 * tide_replay_multiple(fleet->replay, series_min)) / 1000);
    if (series > INT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--multiple gives more than %d series",
                             INT32_MAX);
    fleet->series_count = (uint32_t)series;
    return TIDE_OK;
}

/* Makes the fleet the replay of --recording. */
static enum tide_err read_recording(struct bench_arguments *a, struct tide_diag *diag)
{
    const struct tide_replay *replay;
    enum tide_err err;

    if (a->run.fleet.tenant_count > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--tenants is for the built-in fleet; a recording has its own");
    err = tide_recording_load(a->recording_path, a->arena, &a->recording, diag);
    if (err == TIDE_OK && a->recording.target_count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the recording has no series; `bench logs` and `bench traces` replay "
                             "lines and spans alone");
    if (err == TIDE_OK)
        err = tide_replay_new(&a->recording, a->arena, &replay, diag);
    if (err != TIDE_OK)
        return err;
    if (a->run.protocol == TIDE_REQUEST_OTLP && !tide_replay_summary(replay)->fits_otlp)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the recording has native histograms that OTLP cannot carry, such as "
                             "those with custom buckets; use --protocol rw1 or rw2");
    a->run.recording = &a->recording;
    tide_fleet_replay(&a->run.fleet, replay);
    return size_replay(a, diag);
}

static void use_built_in_fleet(struct run_options *o)
{
    (void)tide_fleet_choose(&o->fleet, "");
    o->fleet.churn_per_hour = 0.02;
    if (o->fleet.interval_ms == 0)
        o->fleet.interval_ms = o->history_ms > 0 ? 300000 : 15000;
}

/* Sets the defaults that depend on the kind of run. churn: NAN if not given. */
static enum tide_err configure_fleet(struct bench_arguments *a, double churn, int64_t lifetime_ms,
                                     struct tide_diag *diag)
{
    struct run_options *o = &a->run;
    struct tide_fleet *fleet = &o->fleet;
    enum tide_err err = TIDE_OK;

    if (!isnan(a->multiple) && (a->recording_path == NULL || fleet->series_count > 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--multiple needs --recording, and replaces --series");
    if (a->recording_path != NULL)
        err = read_recording(a, diag);
    else
        use_built_in_fleet(o);
    if (err != TIDE_OK)
        return err;
    if (fleet->series_count == 0)
        fleet->series_count = o->history_ms > 0 ? 10000 : 50000;
    if (o->samples_per_request == 0)
        o->samples_per_request = o->history_ms > 0 ? 100000 : 2000;
    if (fleet->tenant_count == 0)
        fleet->tenant_count = 1;
    if (lifetime_ms > 0 && !isnan(churn))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "give either --churn or --lifetime");
    if (lifetime_ms > 0)
        churn = HOUR_MS / (double)lifetime_ms;
    fleet->has_one_churn = !isnan(churn);
    if (fleet->has_one_churn)
        fleet->churn_per_hour = churn;
    if (!isnan(churn) && churn * tide_fleet_mean_interval_ms(fleet) > HOUR_MS)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "an instance must live for at least one --interval");
    if (o->history_ms == 0)
        return TIDE_OK;
    if (o->history_ms / fleet->interval_ms < 2 || o->history_ms / fleet->interval_ms > INT32_MAX ||
        o->history_ms > HISTORY_MS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--history must have from 2 to %d intervals, and at most 50y",
                             INT32_MAX);
    return TIDE_OK;
}

static enum tide_err configure_queries(struct bench_arguments *a, struct tide_diag *diag)
{
    struct run_options *o = &a->run;

    if (o->recording != NULL && !isnan(a->queries_per_second))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--queries is for the built-in fleet; the queries of a recording have "
                             "their own intervals, and --viewers multiplies its dashboards");
    if (o->recording == NULL && !isnan(a->viewers))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--viewers needs --recording");
    if (a->queries_per_second == 0 || a->queries_per_second > QUERIES_PER_S_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--queries must be above 0, up to %d",
                             QUERIES_PER_S_MAX);
    if (o->recording == NULL) {
        o->queries =
            tide__query_set_built_in(isnan(a->queries_per_second) ? 2 : a->queries_per_second);
        return TIDE_OK;
    }
    o->queries = tide__query_set_recorded(o->recording, isnan(a->viewers) ? 1 : a->viewers);
    if (tide__query_set_per_second(&o->queries) > QUERIES_PER_S_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the recording and --viewers give %.3g queries a second, but at most "
                             "%d can be sent",
                             tide__query_set_per_second(&o->queries), QUERIES_PER_S_MAX);
    return TIDE_OK;
}

static int64_t default_step_ms(const struct run_options *o)
{
    int64_t step_ms = tide_max_i64(30000, 2 * (int64_t)tide_fleet_mean_interval_ms(&o->fleet));

    for (size_t i = 0; i < o->queries.count; i++) {
        const double period_ms = tide__query_set_period_ms(&o->queries, i);

        if (isfinite(period_ms))
            step_ms = tide_max_i64(step_ms, (int64_t)fmin(period_ms, STEP_FOR_QUERIES_MS_MAX));
    }
    return step_ms;
}

/* has_size: the user has given the size of the first step. */
static enum tide_err configure_steps(struct run_options *o, bool has_size, struct tide_diag *diag)
{
    if (o->step_ms == 0)
        o->step_ms = default_step_ms(o);
    if (o->series_max == 0)
        o->series_max = (uint32_t)tide_max_i64(SERIES_MAX_DEFAULT, o->fleet.series_count);
    if (o->fleet.series_count <= o->series_max)
        return TIDE_OK;
    if (has_size)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the first step has %u series, more than --series-max; for one step "
                             "only, give --steps 1",
                             o->fleet.series_count);
    o->fleet.series_count = o->series_max;
    return TIDE_OK;
}

static enum tide_err check_modes(const struct bench_arguments *a, struct tide_diag *diag)
{
    const struct run_options *o = &a->run;
    const int64_t spans_ms[] = {a->fill_ms, o->catch_up_ms, o->rollout_ms};

    if ((o->history_ms > 0) + (o->overload_ms > 0) + (o->rollout_ms > 0 || o->catch_up_ms > 0) > 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "give either --history, or --overload, or --catch-up and --rollout");
    if (o->history_ms > 0 && o->generators.count > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--history takes no --generator");
    for (size_t i = 0; i < sizeof(spans_ms) / sizeof(spans_ms[0]); i++)
        if (spans_ms[i] > 0 &&
            (spans_ms[i] < o->fleet.interval_ms || spans_ms[i] > HISTORY_MS_MAX / 2 ||
             spans_ms[i] / o->fleet.interval_ms > FILL_SCRAPES_MAX))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "--fill, --catch-up and --rollout must have from 1 to %d "
                                 "intervals, and at most 25y",
                                 FILL_SCRAPES_MAX);
    return TIDE_OK;
}

static enum tide_err read_arguments(int argc, char **argv, struct bench_arguments *a,
                                    struct tide_diag *diag)
{
    struct run_options *o = &a->run;
    uint64_t memory = UINT64_MAX;
    double churn = NAN;
    int64_t lifetime_ms = 0;
    bool has_size;
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Commands"),
        {"report", TIDE_OPTION_COMMAND, NULL, "Compare saved runs in an HTML page."},
        {"load", TIDE_OPTION_COMMAND, NULL, "Send a fixed number of samples."},
        {"logs", TIDE_OPTION_COMMAND, NULL,
         "Write a history of logs, and measure queries over it."},
        {"traces", TIDE_OPTION_COMMAND, NULL, "Do the same with traces."},
        TIDE_OPTION_SECTION("Workload"),
        {"--series N", TIDE_OPTION_COUNT, &o->fleet.series_count,
         "Series in the first step (default: 50k)."},
        {"--recording FILE", TIDE_OPTION_TEXT, &a->recording_path,
         "Replay this file of `tidemark record` instead of the built-in fleet."},
        {"--multiple FACTOR", TIDE_OPTION_NUMBER, &a->multiple,
         "Instead of --series: so many times the recorded workload (default: 1)."},
        {"--grow FACTOR", TIDE_OPTION_NUMBER, &o->grow,
         "Growth of the series from step to step (default: 2)."},
        {"--series-max N", TIDE_OPTION_COUNT, &o->series_max,
         "No step has more series (default: 20M)."},
        {"--steps N", TIDE_OPTION_COUNT, &o->steps_max, "End after so many steps."},
        {"--interval DURATION", TIDE_OPTION_DURATION, &o->fleet.interval_ms,
         "Scrape interval (default: 15s, or the recorded ones)."},
        {"--step DURATION", TIDE_OPTION_DURATION, &o->step_ms,
         "Measuring time per step (default: 30s, at least two intervals; up to 1m if recorded "
         "queries are due less often)."},
        {"--fill DURATION", TIDE_OPTION_TIME, &a->fill_ms,
         "Recent past that new series get before their step (default: 720 intervals, at most 3h; "
         "30m if the store rejects older samples)."},
        {"--fill-time DURATION", TIDE_OPTION_TIME, &o->fill_time_ms,
         "Take at least this long to write it (default: as fast as possible)."},
        {"--services N", TIDE_OPTION_COUNT, &o->fleet.service_count,
         "Services that the series belong to (default: 120)."},
        {"--churn FRACTION", TIDE_OPTION_FRACTION, &churn,
         "Instances that are replaced per hour (default: 2%, or as recorded)."},
        {"--lifetime DURATION", TIDE_OPTION_DURATION, &lifetime_ms,
         "Instead of --churn: the lifetime of an instance."},
        {"--queries N", TIDE_OPTION_NUMBER, &a->queries_per_second,
         "Queries per second over the built-in fleet (default: 2)."},
        {"--viewers N", TIDE_OPTION_NUMBER, &a->viewers,
         "People who have each dashboard of a recording open, such as 0, 0.2 or 5 (default: 1)."},
        {"--generator COMMAND", TIDE_OPTION_TEXTS, &o->generators,
         "Share the writes with another generator, such as 'ssh HOST tidemark'. May be repeated."},
        {"--protocol rw1|rw2|otlp", TIDE_OPTION_TEXT, &o->protocol_name,
         "Remote write 1.0 (the default) or 2.0, or OTLP over HTTP."},
        {"--tenants N", TIDE_OPTION_COUNT, &o->fleet.tenant_count,
         "Tenants that share the instances equally (default: 1)."},
        {"--connections N", TIDE_OPTION_COUNT, &o->connections,
         "Concurrent write connections of each generator (default: 8)."},
        {"--per-request N", TIDE_OPTION_COUNT, &o->samples_per_request,
         "Samples per request (default: 2000)."},
        {"--seed N", TIDE_OPTION_SEED, &o->fleet.seed,
         "Seed of the fleet (default: a new one for each run)."},
        TIDE_OPTION_SECTION("Objectives (0 disables one)"),
        {"--write-p99 DURATION", TIDE_OPTION_TIME, &o->objectives.write_p99_ms,
         "99th percentile of the write latency (default: 1s)."},
        {"--query-p99 DURATION", TIDE_OPTION_TIME, &o->objectives.query_p99_ms,
         "99th percentile of the query latency (default: 2s)."},
        {"--lag DURATION", TIDE_OPTION_TIME, &o->objectives.lag_ms,
         "Age of the newest readable sample (default: 30s)."},
        {"--memory SIZE", TIDE_OPTION_BYTES, &memory,
         "Memory of the store, such as 8GB (default: 70 % of this machine's, if the store runs "
         "here)."},
        TIDE_OPTION_SECTION("Store"),
        {"--tenant NAME", TIDE_OPTION_TEXT, &o->store.client.tenant, "Sent as X-Scope-OrgID."},
        TIDE_CLIENT_LOGIN_OPTION(&o->store.client.login),
        {"--write-path PATH", TIDE_OPTION_TEXT, &o->store.write_path,
         "Path of the remote_write receiver."},
        {"--otlp-path PATH", TIDE_OPTION_TEXT, &o->store.otlp_path, "Path of the OTLP receiver."},
        {"--query-url URL", TIDE_OPTION_TEXT, &o->store.query_url,
         "Address for queries (default: the one for writes)."},
        {"--process [ROLE=]PID|FILE|URL", TIDE_OPTION_TEXTS, &o->processes,
         "A process of the store, its PID file, or its /metrics page. May be repeated (default: "
         "the store's "
         "/metrics)."},
        {"--data-dir [ROLE=]DIR", TIDE_OPTION_TEXTS, &o->data_dirs,
         "Data directory of the process with this role."},
        {"--reset COMMAND", TIDE_OPTION_TEXT, &o->reset,
         "A shell command that restarts the store without data. Runs before each step."},
        TIDE_OPTION_SECTION("Output"),
        {"--label TEXT", TIDE_OPTION_TEXT, &o->label,
         "Name of this run in reports (default: the kind of store)."},
        {"--save FILE", TIDE_OPTION_TEXT, &a->save,
         "Write the results as JSON, for `bench report`."},
        {"--report FILE", TIDE_OPTION_TEXT, &a->report, "Write an HTML report."},
        TIDE_OPTION_SECTION("Other modes"),
        {"--history DURATION", TIDE_OPTION_DURATION, &o->history_ms,
         "Write this much history, then query all of it. The defaults become --per-request 100k, "
         "and without a recording --series 10k --interval 5m."},
        {"--overload DURATION", TIDE_OPTION_DURATION, &o->overload_ms,
         "Send twice the store's capacity for this long, then check that it recovers."},
        {"--catch-up DURATION", TIDE_OPTION_DURATION, &o->catch_up_ms,
         "Let the senders of --series catch up after an outage of this length, and measure the "
         "recovery."},
        {"--rollout DURATION", TIDE_OPTION_DURATION, &o->rollout_ms,
         "Replace every instance within this time, and measure the recovery."},
        {"--recovery DURATION", TIDE_OPTION_DURATION, &o->recovery_ms_max,
         "How long these two wait for the recovery (default: 30m)."},
    };
    int rest_count = 0;
    enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &rest_count, diag);

    if (err != TIDE_OK)
        return err;
    if (rest_count != 1 || strstr(argv[1], "://") == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected one URL, such as http://localhost:9090");
    o->store.client.url = argv[1];
    if (strcmp(o->protocol_name, "rw2") == 0)
        o->protocol = TIDE_REQUEST_REMOTE_WRITE_2;
    else if (strcmp(o->protocol_name, "otlp") == 0)
        o->protocol = TIDE_REQUEST_OTLP;
    else if (strcmp(o->protocol_name, "rw1") != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--protocol must be rw1, rw2 or otlp");
    if (o->grow <= 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--grow must be above 1");
    o->is_here = runs_here(o->store.client.url);
    if (memory != UINT64_MAX)
        o->objectives.memory_bytes = memory;
    else if (o->is_here)
        o->objectives.memory_bytes = tide_memory_limit("") / 10 * 7;
    has_size = o->fleet.series_count > 0 || a->recording_path != NULL;
    err = configure_fleet(a, churn, lifetime_ms, diag);
    if (err == TIDE_OK)
        err = configure_queries(a, diag);
    if (err == TIDE_OK)
        err = configure_steps(o, has_size, diag);
    return err == TIDE_OK ? check_modes(a, diag) : err;
}

enum tide_err tide__bench_arguments_read(int argc, char **argv, struct bench_arguments *a,
                                         struct tide_diag *diag)
{
    size_t count;

    *a = defaults;
    a->run.fleet.seed = (uint64_t)tide_clock_wall_ms() / 1000 % 1000000;
    a->arena = tide_arena_new(0);
    if (a->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    a->is_generator = argc == 2 && strcmp(argv[1], "generator") == 0;
    a->run.arguments = a->is_generator ? tide__generator_read_arguments() : json_array();
    if (!a->is_generator) {
        for (int i = 0; i < argc; i++)
            json_array_append_new(a->run.arguments, json_string_nocheck(argv[i]));
        return read_arguments(argc, argv, a, diag);
    }
    count = json_array_size(a->run.arguments);
    if (count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a generator must be started by --generator of version " TIDE_VERSION);
    argv = tide_arena_new_array(a->arena, count + 1, sizeof(*argv));
    for (size_t i = 0; argv != NULL && i < count; i++) {
        const char *text = json_string_value(json_array_get(a->run.arguments, i));

        argv[i] = tide_arena_printf(a->arena, "%s", text != NULL ? text : "");
        if (argv[i] == NULL)
            argv = NULL;
    }
    return argv == NULL ? TIDE_ERR_NO_MEMORY : read_arguments((int)count, argv, a, diag);
}
