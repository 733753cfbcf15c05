/* Reads the load of running servers from their own metrics. */
#include "capacity_private.h"
#include "tide/command/api.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"

#include <math.h>
#include <stdio.h>

/* Series come with rollouts. In a shorter time, one of them or none would decide the churn. */
#define CHURN_WATCH_S_MIN 600

struct kind {
    const char *name;
    const char *build;   /* Only servers of this kind have this metric. */
    const char *series;  /* Gauge: series with samples in memory. */
    const char *created; /* Grows with each new series. It may fall when others leave the memory. */
    /* Counters, with the beginning of the labels that count. */
    const char *samples, *queries, *samples_read;
};

static const struct kind kinds[] = {
    {"Tidemark", "tide_build_info", "tide_head_series", "tide_head_series",
     "tide_distributor_samples_total{outcome=\"stored\"",
     "tide_querier_query_duration_seconds_count", "tide_querier_samples_read_total"},
    {"VictoriaMetrics", "vm_app_version", "vm_cache_entries{type=\"storage/hour_metric_ids\"",
     "vm_new_timeseries_created_total", "vm_rows_added_to_storage_total",
     "vm_rows_read_per_query_count", "vm_rows_read_per_query_sum"},
    {"Mimir", "mimir_build_info", NULL, NULL, NULL, NULL, NULL},
    {"Mimir", "cortex_build_info", NULL, NULL, NULL, NULL, NULL},
    {"Prometheus", "prometheus_build_info", "prometheus_tsdb_head_series",
     "prometheus_tsdb_head_series_created_total", "prometheus_tsdb_head_samples_appended_total",
     "prometheus_engine_query_duration_seconds_count{slice=\"inner_eval\"",
     "prometheus_engine_query_samples_total"},
};

#define INTERVAL_S_MAX (365 * 86400.0)

struct server {
    struct tide_api api;
    const struct kind *kind;
    /* At the first look. */
    int64_t at_ms; /* tide_clock_mono_ms() */
    double samples, queries, samples_read, created;
};

/* The sums of all servers. */
struct sums {
    double series, samples_per_s, queries_per_s, samples_read_per_s;
    bool has_queries, has_samples_read;
    double created_per_s, watched_series; /* In a cluster, both count each replica. */
    double cluster_series; /* Series of the cluster that some of the servers belong to. */
    bool has_cluster;
};

/* ---- Responses ---- */

/* Adds up the values of a metric, of all lines that begin with `name`. Returns NAN if there are
 * none. */
static double sum_of(const char *page, const char *name)
{
    const size_t len = strlen(name);
    double sum = NAN;

    for (const char *line = page; line != NULL && *line != '\0';) {
        const char *end = strchr(line, '\n');
        const size_t line_len = end != NULL ? (size_t)(end - line) : strlen(line);
        size_t at = line_len;
        double value;

        while (at > 0 && line[at - 1] != ' ')
            at--;
        /* A longer name is another metric. */
        if (line_len > len && strncmp(line, name, len) == 0 &&
            (strchr(name, '{') != NULL || line[len] == '{' || line[len] == ' ') &&
            tide_number_parse((struct tide_slice){(const uint8_t *)line + at, line_len - at},
                              &value) &&
            isfinite(value))
            sum = isnan(sum) ? value : sum + value;
        line = end != NULL ? end + 1 : NULL;
    }
    return sum;
}

/* Gets a JSON response of the API. NULL if the server does not have it, or refuses it. */
static json_t *get_json(struct server *server, const char *path)
{
    struct tide_diag ignored = {{0}};

    if (tide_api_get(&server->api, path, &ignored) != TIDE_OK)
        return NULL;
    return json_loadb((const char *)server->api.answer.ptr, server->api.answer.len, 0, NULL);
}

/* ---- The load ---- */

static enum tide_err find_kind(struct server *server, struct tide_diag *diag)
{
    const char *page = (const char *)server->api.answer.ptr;

    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]) && server->kind == NULL; i++)
        if (!isnan(sum_of(page, kinds[i].build)))
            server->kind = &kinds[i];
    if (server->kind == NULL)
        return tide_diag_err(
            diag, TIDE_ERR_UNSUPPORTED,
            "its metrics are not those of a Prometheus, VictoriaMetrics, Mimir or Tidemark");
    return TIDE_OK;
}

/* Notes the counters, or, at the second look, adds their rates. */
static void look(struct server *server, struct sums *sums)
{
    const char *page = (const char *)server->api.answer.ptr;
    const struct kind *kind = server->kind;
    const int64_t now_ms = tide_clock_mono_ms();
    const double samples = sum_of(page, kind->samples), queries = sum_of(page, kind->queries),
                 samples_read = sum_of(page, kind->samples_read),
                 created = sum_of(page, kind->created);

    if (sums != NULL) {
        const double seconds = fmax((double)(now_ms - server->at_ms) / 1000, 0.001);
        const double series = sum_of(page, kind->series);

        sums->series += isnan(series) ? 0 : series;
        if (seconds >= CHURN_WATCH_S_MIN && created >= server->created && series > 0) {
            sums->created_per_s += (created - server->created) / seconds;
            sums->watched_series += series;
        }
        if (samples > server->samples)
            sums->samples_per_s += (samples - server->samples) / seconds;
        if (queries >= server->queries) {
            sums->queries_per_s += (queries - server->queries) / seconds;
            sums->has_queries = true;
        }
        if (samples_read >= server->samples_read) {
            sums->samples_read_per_s += (samples_read - server->samples_read) / seconds;
            sums->has_samples_read = true;
        }
    }
    server->at_ms = now_ms;
    /* Prometheus has some counters only after they were used. */
    server->samples = isnan(samples) ? 0 : samples;
    server->queries = queries;
    server->created = created;
    server->samples_read = samples_read;
}

/* Mimir's metrics are spread over its processes, but it reports the rate of a tenant itself. */
static enum tide_err add_mimir(struct server *server, struct sums *sums, struct tide_diag *diag)
{
    json_t *stats = get_json(server, "/api/v1/user_stats");
    const json_t *series = json_object_get(stats, "numSeries");
    const json_t *rate = json_object_get(stats, "ingestionRate");
    const bool good = json_is_number(series) && json_is_number(rate);

    if (good) {
        sums->series += json_number_value(series);
        sums->samples_per_s += json_number_value(rate);
    }
    json_decref(stats);
    return good ? TIDE_OK
                : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                "Mimir does not report its load at /api/v1/user_stats; name a "
                                "querier or a single process, and a tenant");
}

/* Reads how long the server keeps samples. */
static void read_retention(struct server *server, struct asked *asked)
{
    const bool ours = strcmp(server->kind->name, "Tidemark") == 0;
    json_t *root = get_json(server, ours ? "/api/v1/status/flags" : "/api/v1/status/runtimeinfo");
    const json_t *data = json_object_get(root, "data");
    const char *text = json_string_value(
        json_object_get(data, ours ? "storage.tsdb.retention.time" : "storageRetention"));
    int64_t ms;

    /* Prometheus writes "15d or 10GB". */
    if (text != NULL &&
        tide_duration_parse((struct tide_slice){(const uint8_t *)text, strcspn(text, " ")}, &ms) &&
        ms > 0) {
        asked->load.retention_s = (double)ms / 1000;
        asked->retention = ORIGIN_MEASURED;
    }
    json_decref(root);
}

/* ---- What only a Tidemark reports ---- */

static void add_full(struct running *running, const char *what, const char *where, double at_ms)
{
    size_t at = running->full_count;

    if (!(at_ms > 0) || at_ms > (double)TIDE_TIME_MS_MAX || at == FULL_MAX)
        return;
    for (; at > 0 && running->full[at - 1].at_ms > (int64_t)at_ms; at--)
        running->full[at] = running->full[at - 1];
    running->full[at].at_ms = (int64_t)at_ms;
    (void)snprintf(running->full[at].what, sizeof(running->full[at].what), "%s of %s", what, where);
    running->full_count++;
}

/* Reads the state of the cluster that the process belongs to, which others may have reported
 * already. Returns false if it has no cluster. */
static bool read_cluster(struct server *server, struct sums *sums, struct running *running)
{
    json_t *root = get_json(server, "/api/v1/status/cluster");
    json_t *data = json_object_get(root, "data"), *item;
    const bool is_cluster = json_is_object(data);
    size_t i;

    if (!is_cluster || sums->has_cluster) {
        json_decref(root);
        return is_cluster;
    }
    sums->has_cluster = true;
    json_array_foreach(json_object_get(data, "nodes"), i, item)
    {
        const char *address = json_string_value(json_object_get(item, "address"));

        address = address == NULL ? "a node" : address;
        add_full(running, "the disk", address,
                 json_number_value(json_object_get(item, "diskFullAtMs")));
        add_full(running, "the memory", address,
                 json_number_value(json_object_get(item, "memoryFullAtMs")));
    }
    json_array_foreach(json_object_get(data, "shards"), i, item) sums->cluster_series +=
        json_number_value(json_object_get(item, "series"));
    json_decref(root);
    return true;
}

/* ---- All servers ---- */

/* Looks at a server for the first time. */
static enum tide_err open_server(struct server *server, const char *url,
                                 const struct tide_client_options *client, struct sums *sums,
                                 struct asked *asked, struct running *running,
                                 struct tide_diag *diag)
{
    struct tide_client_options options = *client;
    enum tide_err err;

    options.url = url;
    err = tide_api_open(&options, "", &server->api, diag);
    if (err == TIDE_OK)
        err = tide_api_get(&server->api, "/metrics", diag);
    if (err == TIDE_OK)
        err = find_kind(server, diag);
    if (err != TIDE_OK)
        return err;
    running->kind = server->kind->name;
    if (server->kind->samples == NULL)
        return add_mimir(server, sums, diag);
    look(server, NULL);
    if (asked->retention == ORIGIN_ASSUMED)
        read_retention(server, asked);
    return TIDE_OK;
}

/* Looks at a server for the second time. */
static enum tide_err close_sample(struct server *server, struct sums *sums, struct running *running,
                                  struct tide_diag *diag)
{
    const double series = sums->series;
    double full_s;
    enum tide_err err;

    if (server->kind->samples == NULL)
        return TIDE_OK;
    err = tide_api_get(&server->api, "/metrics", diag);
    if (err != TIDE_OK)
        return err;
    look(server, sums);
    if (strcmp(server->kind->name, "Tidemark") != 0)
        return TIDE_OK;
    full_s = sum_of((const char *)server->api.answer.ptr, "tide_disk_full_timestamp_seconds");
    running->foresees = true;
    if (read_cluster(server, sums, running))
        sums->series = series; /* A process counts its replicas, and not the cluster's series. */
    else
        add_full(running, "the disk", "this server", full_s * 1000);
    if (running->blocks == NULL) { /* This needs the right to administer. */
        json_t *blocks = get_json(server, "/api/v1/admin/blocks");

        running->blocks = json_incref(json_object_get(blocks, "data"));
        json_decref(blocks);
    }
    return TIDE_OK;
}

/* Puts what was measured into the load. */
static enum tide_err settle(const struct sums *sums, struct asked *asked, struct tide_diag *diag)
{
    struct capacity_load *load = &asked->load;
    const double series = sums->series + sums->cluster_series;

    if (asked->queries == ORIGIN_ASSUMED && sums->has_queries) {
        load->queries_per_s = sums->queries_per_s;
        asked->queries = ORIGIN_MEASURED;
    }
    if (asked->samples_read == ORIGIN_ASSUMED && sums->has_samples_read &&
        sums->queries_per_s > 0) {
        load->samples_read = sums->samples_read_per_s / sums->queries_per_s;
        asked->samples_read = ORIGIN_MEASURED;
    }
    if (!(series >= 1) || !(sums->samples_per_s > 0))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "no samples arrived while its metrics were watched; watch for longer "
                             "with --watch, or name the process that takes the writes");
    if (!(series / sums->samples_per_s <= INTERVAL_S_MAX && series / sums->samples_per_s > 0))
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "it reports %.3g series with %.3g samples a second, which is no workload", series,
            sums->samples_per_s);
    if (asked->series == ORIGIN_ASSUMED) {
        load->series = series;
        asked->series = ORIGIN_MEASURED;
    }
    if (asked->churn == ORIGIN_ASSUMED && sums->watched_series > 0) {
        load->churn_per_hour = 3600 * sums->created_per_s / sums->watched_series;
        asked->churn = ORIGIN_MEASURED;
    }
    if (asked->interval == ORIGIN_ASSUMED) {
        load->interval_s = series / sums->samples_per_s;
        asked->interval = ORIGIN_MEASURED;
    }
    return TIDE_OK;
}

enum tide_err tide__live_usage_read(const struct tide_option_texts *urls,
                                    const struct tide_client_options *client, int64_t watch_ms,
                                    struct asked *asked, struct running *out,
                                    struct tide_diag *diag)
{
    struct server servers[TIDE_OPTION_TEXTS_MAX] = {{.kind = NULL}};
    struct sums sums = {.series = 0};
    enum tide_err err = TIDE_OK;

    *out = (struct running){.kind = NULL};
    for (size_t i = 0; i < urls->count && err == TIDE_OK; i++)
        err = open_server(&servers[i], urls->items[i], client, &sums, asked, out, diag);
    if (err == TIDE_OK)
        tide_clock_sleep_ms(watch_ms);
    for (size_t i = 0; i < urls->count && err == TIDE_OK; i++)
        err = close_sample(&servers[i], &sums, out, diag);
    if (err == TIDE_OK)
        err = settle(&sums, asked, diag);
    for (size_t i = 0; i < urls->count; i++)
        tide_api_close(&servers[i].api);
    return err;
}
