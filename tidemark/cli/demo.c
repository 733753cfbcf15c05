/* Runs a single process in a temporary directory, and a thread that sends it the data of the shop
 * over HTTP. Rules and span metrics are off until the history is stored: rules would see only a
 * part of it, and its spans would all count at their arrival. */
#define _XOPEN_SOURCE 700 /* nftw() */

#include "cli.h"

#include "run.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/worker.h"
#include "tide/codec/compression.h"
#include "tide/command/client.h"
#include "tide/demo/files.h"
#include "tide/demo/traffic.h"

#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define MINUTE_MS INT64_C(60000)
#define HISTORY_MS (60 * MINUTE_MS)
#define INCIDENT_AGE_MS (15 * MINUTE_MS)
/* The most time whose data is sent in one request. */
#define BATCH_MS (3 * MINUTE_MS)
/* A step is sent when even its slowest trace has ended. */
#define SEND_DELAY_MS 3000

static const char usage[] =
    "Usage: tidemark demo [options]\n"
    "\n"
    "Runs Tidemark with a simulated shop of over 100 services: an hour of metrics, logs and\n"
    "traces, live data, a dashboard, alerts and SLOs. One service has begun to fail. All data\n"
    "is in a new directory in TMPDIR or /tmp, which is removed at the end.\n";

struct demo {
    const char *listen, *alertmanager, *rule_file; /* The last two may be NULL. */
    char dir[PATH_MAX / 2];
    char config_path[PATH_MAX];
    char url[300];

    struct tide_worker *worker;
    atomic_bool is_stopping;
    /* While the worker runs, only it uses these. */
    struct tide_client *client;
    struct tide_demo_traffic *traffic;
    int64_t sent_ms, history_end_ms;
    enum tide_err err; /* Why the demo has stopped itself. */
    struct tide_diag diag;
};

/* ---- Files ---- */

static enum tide_err save(struct demo *d, const char *name, struct tide_slice text)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), "%s/%s", d->dir, name);
    return tide_file_save(path, text, &d->diag);
}

/* Appends a YAML string between two texts, unless the string is NULL. */
static void add_quoted(struct tide_buf *out, const char *before, const char *text,
                       const char *after)
{
    if (text == NULL)
        return;
    tide_buf_str(out, before);
    tide_print_quoted(out, tide_slice_str(text));
    tide_buf_str(out, after);
}

static enum tide_err save_config(struct demo *d, bool has_history)
{
    struct tide_buf text = {0};
    char path[PATH_MAX];
    enum tide_err err;

    (void)snprintf(path, sizeof(path), "%s/data", d->dir);
    add_quoted(&text, "data_dir: ", path, "\n");
    add_quoted(&text, "dashboards: {directory: ", d->dir, "}\n");
    tide_buf_str(&text, "log: {level: warn}\nlogs: {retention: 1d}\ntraces: {retention: 1d}\n");
    tide_buf_printf(&text, "span_metrics: {interval: %dms}\n",
                    has_history ? (int)TIDE_DEMO_SCRAPE_MS : 0);
    tide_buf_str(&text, "ruler:\n  evaluation_interval: 15s\n");
    add_quoted(&text, "  alertmanagers: [", d->alertmanager, "]\n");
    tide_buf_str(&text, "  rule_files: [");
    add_quoted(&text, "", d->rule_file, ", ");
    tide_buf_str(&text, has_history ? "alerts.yml]\n  slo_files: [slos.yml]\n" : "]\n");
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = tide_file_save(d->config_path, tide_buf_view(&text), &d->diag);
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err save_files(struct demo *d)
{
    enum tide_err err = save(d, "alerts.yml", tide_slice_str(tide_demo_alerts_yml));

    if (err == TIDE_OK)
        err = save(d, "slos.yml", tide_slice_str(tide_demo_slos_yml));
    if (err == TIDE_OK)
        err = save(d, "dashboard.json", tide_slice_str(tide_demo_dashboard_json));
    (void)snprintf(d->config_path, sizeof(d->config_path), "%s/tidemark.yaml", d->dir);
    return err == TIDE_OK ? save_config(d, false) : err;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status, (void)type, (void)ftw;
    return remove(path);
}

/* ---- Sending ---- */

static enum tide_err post(struct demo *d, const char *path, struct tide_slice body)
{
    struct tide_client_answer answer;
    const enum tide_err err = tide_client_post(d->client, path, body, NULL, &answer, &d->diag);

    if (err == TIDE_OK && answer.status >= 300)
        return tide_diag_err(&d->diag, TIDE_ERR_EXECUTION, "%s: %.200s", path, answer.text);
    return err;
}

/* Sends a body, unless it is empty or `err` is an error, and frees it. */
static enum tide_err send_body(struct demo *d, enum tide_err err, const char *path,
                               struct tide_buf *body)
{
    struct tide_buf compressed = {0};

    if (err == TIDE_OK && body->len > 0)
        err = tide_write_compress(tide_buf_view(body), &compressed);
    if (err == TIDE_OK && body->len > 0)
        err = post(d, path, tide_buf_view(&compressed));
    tide_buf_deinit(&compressed);
    tide_buf_deinit(body);
    return err;
}

static enum tide_err send_until(struct demo *d, int64_t end_ms)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && d->sent_ms < end_ms && !atomic_load(&d->is_stopping)) {
        struct tide_demo_bodies bodies = {0};

        d->sent_ms = end_ms - d->sent_ms < BATCH_MS ? end_ms : d->sent_ms + BATCH_MS;
        err = tide_demo_traffic_advance(d->traffic, d->sent_ms, &bodies);
        /* In this order, the links of exemplars and spans always lead somewhere. */
        err = send_body(d, err, "/v1/logs", &bodies.logs);
        err = send_body(d, err, "/v1/traces", &bodies.traces);
        err = send_body(d, err, "/api/v1/write", &bodies.metrics);
    }
    return err;
}

static enum tide_err send_history(struct demo *d)
{
    struct tide_buf slos = {0};
    enum tide_err err = tide_demo_traffic_slo_history(d->sent_ms, &slos);

    err = send_body(d, err, "/api/v1/write", &slos);
    if (err == TIDE_OK)
        err = send_until(d, d->history_end_ms);
    if (err == TIDE_OK)
        err = save_config(d, true);
    if (err == TIDE_OK)
        err = post(d, "/-/reload", TIDE_SLICE(""));
    if (err == TIDE_OK)
        printf(
            "The shop is running, and one of its services has begun to fail. Find out why:\n\n"
            "    %s/\n\n"
            "The first alerts fire within a minute. Ctrl-C stops the demo and removes its data.\n",
            d->url);
    (void)fflush(stdout);
    return err;
}

/* Stops the process, unless it is stopping anyway. */
static void give_up(struct demo *d, enum tide_err err)
{
    if (atomic_load(&d->is_stopping))
        return;
    d->err = err;
    (void)kill(getpid(), SIGTERM);
}

static int64_t tick(void *context)
{
    struct demo *d = context;
    enum tide_err err = d->sent_ms < d->history_end_ms ? send_history(d) : TIDE_OK;
    const int64_t due_ms = tide_clock_wall_ms() - SEND_DELAY_MS;

    if (err == TIDE_OK)
        err = send_until(d, due_ms - due_ms % TIDE_DEMO_STEP_MS);
    if (err == TIDE_OK)
        return TIDE_DEMO_STEP_MS - due_ms % TIDE_DEMO_STEP_MS;
    give_up(d, err);
    return TIDE_WORKER_IDLE;
}

static void start(void *context, uint16_t port)
{
    struct demo *d = context;
    const int64_t now_ms = tide_clock_wall_ms() - SEND_DELAY_MS;
    const char *colon = strrchr(d->listen, ':');
    const int host_len = colon != NULL ? (int)(colon - d->listen) : 0;
    const struct tide_client_options client = {.command = "demo",
                                               .url = d->url,
                                               .body = TIDE_CLIENT_BODY_SAMPLES,
                                               .is_anonymous = true,
                                               .retry_for_ms = 5 * MINUTE_MS,
                                               .canceled = &d->is_stopping};
    enum tide_err err;

    (void)snprintf(d->url, sizeof(d->url), "http://%.*s%s:%u", host_len, d->listen,
                   host_len == 0 ? "localhost" : "", port);
    puts("Writing an hour of metrics, logs and traces...");
    (void)fflush(stdout);
    d->history_end_ms = now_ms - now_ms % TIDE_DEMO_SCRAPE_MS;
    d->sent_ms = d->history_end_ms - HISTORY_MS;
    err = tide_demo_traffic_new(d->sent_ms, d->history_end_ms - INCIDENT_AGE_MS, d->history_end_ms,
                                &d->traffic);
    if (err == TIDE_OK)
        err = tide_client_new(&client, &d->client, &d->diag);
    if (err == TIDE_OK)
        err = tide_worker_new(tick, d, 1, &d->worker);
    if (err != TIDE_OK)
        give_up(d, err);
}

static void stop(void *context)
{
    struct demo *d = context;

    atomic_store(&d->is_stopping, true);
    tide_worker_free(d->worker);
    tide_client_free(d->client);
    tide_demo_traffic_free(d->traffic);
}

/* ---- The command ---- */

static enum tide_err serve(struct demo *d)
{
    struct tide_config_flags flags = {.config_path = d->config_path};
    struct tide_diag diag = {{0}};
    struct tide_config config;
    enum tide_err err = save_files(d);

    *tide_config_flag(&flags, "http.listen") = d->listen;
    if (err == TIDE_OK)
        err = tide_config_load(&flags, &config, &d->diag);
    if (err != TIDE_OK)
        return err;
    d->listen = config.http_listen;
    err = run(&flags, &config, &(struct run_companion){start, stop, d}, &diag);
    tide_config_deinit(&config);
    if (err != TIDE_OK)
        d->diag = diag;
    return err != TIDE_OK ? err : d->err;
}

int demo_cli(int argc, char **argv)
{
    struct demo d = {.listen = NULL};
    const struct tide_option_row rows[] = {
        {"--web.listen-address ADDRESS", TIDE_OPTION_TEXT, &d.listen,
         "Where the web UI and the API listen (default: 127.0.0.1:9009, or TIDEMARK_LISTEN)."},
        {"--alertmanager URL", TIDE_OPTION_TEXT, &d.alertmanager,
         "An Alertmanager that gets the alerts."},
        {"--rule-file FILE", TIDE_OPTION_TEXT, &d.rule_file, "Further rules."},
    };
    const char *parent = getenv("TMPDIR"); /* NOLINT(concurrency-mt-unsafe): no threads yet. */
    char rule_path[PATH_MAX];
    enum tide_err err;

    if (tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, &d.diag) != TIDE_OK)
        return tide_options_failure(argv[0], d.diag.text);
    /* A relative path in the configuration would start at the temporary directory. */
    if (d.rule_file != NULL && realpath(d.rule_file, rule_path) != NULL)
        d.rule_file = rule_path;
    (void)snprintf(d.dir, sizeof(d.dir), "%s/tidemark-demo-XXXXXX",
                   parent != NULL && parent[0] == '/' ? parent : "/tmp");
    if (mkdtemp(d.dir) == NULL) {
        err = tide_file_failure(&d.diag, "create", d.dir, errno);
    } else {
        err = serve(&d);
        /* NOLINTNEXTLINE(concurrency-mt-unsafe): it does not change the working directory. */
        if (nftw(d.dir, remove_entry, 16, FTW_DEPTH | FTW_PHYS) != 0 && err == TIDE_OK)
            err = tide_file_failure(&d.diag, "remove", d.dir, errno);
    }
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark demo: %s\n",
                d.diag.text[0] != '\0' ? d.diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}
