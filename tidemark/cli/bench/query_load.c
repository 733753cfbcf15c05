#include "query_load.h"

#include "api.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

/* There are enough threads for queries that take this long. */
#define QUERY_S 4
#define THREADS_MAX 64u
#define PANELS_MAX 8
/* The time range and the steps of a graph. */
#define GRAPH_S 1800
#define STEP_S 15
#define RATE_S 300

/* A query in which %s stands for matchers: always the cluster, and a service if it is about one. */
struct panel {
    char query[320];
    double series_share; /* Share of all series of the fleet. 0: there is no such panel. */
    bool one_service;
    bool is_graph;
    bool is_rate;
};

struct query_worker {
    struct query_load *query_load;
    struct api api;
    pthread_t thread;
    double due_ms; /* Of its query, or infinity. Guarded by the lock. */
};

struct query_load {
    struct tide_fleet fleet;
    struct panel items[PANELS_MAX];
    size_t count;
    double per_second;
    /* Those of the first step. A later instance may lack a metric, or the past of its series. */
    uint32_t complete_targets;
    struct query_worker askers[THREADS_MAX];
    size_t started;

    pthread_mutex_t lock; /* Guards the fields below and fleet. Not held during I/O. */
    pthread_cond_t changed;
    bool stop;
    uint64_t turn;
    double next_ms;
    int64_t start_ms; /* There are no samples before. */
    bool expects_results;
    uint64_t queries, failures;
    char failure[256];
    double samples_read;

    struct latencies latencies;
    atomic_bool canceled;
};

/* ---- Query expressions ---- */

static struct tide_slice metric_of(const struct tide_fleet_target *target, uint32_t k)
{
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    struct tide_labels labels = {pairs, tide_fleet_labels(target, k, pairs)};

    return tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
}

/* Returns the share of an instance's series that belong to a metric. */
static double share_of(const struct tide_fleet_target *target, struct tide_slice metric)
{
    const uint32_t all = target->fleet->shape_count;
    uint32_t found = 0;

    for (uint32_t k = 0; k < all; k++)
        found += tide_slice_eq(metric_of(target, k), metric);
    return (double)found / all;
}

static void add_panel(struct query_load *p, const struct tide_fleet_target *target,
                      const struct panel *panel, const char *metric)
{
    double share = share_of(target, tide_slice_str(metric));

    if (share <= 0 || p->count == PANELS_MAX)
        return;
    p->items[p->count] = *panel;
    p->items[p->count++].series_share = share;
}

/* Rules look at all services, dashboards mostly at one. */
static void add_built_in(struct query_load *p, const struct tide_fleet_target *target)
{
    static const struct {
        struct panel panel;
        const char *metric;
    } list[] = {
        {{.query = "sum by (service) (rate(http_requests_total{%s}[5m]))", .is_rate = true},
         "http_requests_total"},
        {{.query = "sum by (code) (rate(http_requests_total{%s}[5m]))",
          .one_service = true,
          .is_graph = true,
          .is_rate = true},
         "http_requests_total"},
        {{.query = "histogram_quantile(0.99, sum by (service, le) "
                   "(rate(http_request_duration_seconds_bucket{%s}[5m])))",
          .is_rate = true},
         "http_request_duration_seconds_bucket"},
        {{.query = "histogram_quantile(0.95, sum by (le) "
                   "(rate(http_request_duration_seconds_bucket{%s}[5m])))",
          .one_service = true,
          .is_graph = true,
          .is_rate = true},
         "http_request_duration_seconds_bucket"},
        {{.query = "topk(5, process_resident_memory_bytes{%s})",
          .one_service = true,
          .is_graph = true},
         "process_resident_memory_bytes"},
        {{.query = "sum by (namespace) (container_memory_working_set_bytes{%s})", .is_graph = true},
         "container_memory_working_set_bytes"},
    };

    for (size_t i = 0; i < sizeof(list) / sizeof(list[0]); i++)
        add_panel(p, target, &list[i].panel, list[i].metric);
}

/* Metrics from all over the recording, in turn for all services and as a graph of one. */
static void add_recorded(struct query_load *p, const struct tide_fleet_target *target)
{
    for (uint32_t i = 0; i < PANELS_MAX; i++) {
        uint32_t k = (uint32_t)((uint64_t)i * target->fleet->shape_count / PANELS_MAX);
        struct tide_slice name = metric_of(target, k);
        bool is_rate = tide_slice_ends(name, TIDE_SLICE("_total")) ||
                       tide_slice_ends(name, TIDE_SLICE("_bucket")) ||
                       tide_slice_ends(name, TIDE_SLICE("_count"));
        struct panel panel = {
            .is_rate = is_rate, .is_graph = i % 2 == 1, .one_service = i % 2 == 1};
        char metric[200];

        if (name.len >= sizeof(metric))
            continue;
        (void)snprintf(metric, sizeof(metric), "%.*s", TIDE_SLICE_ARGS(name));
        (void)snprintf(panel.query, sizeof(panel.query),
                       is_rate ? "sum by (service) (rate(%s{%%s}[5m]))"
                               : "avg by (service) (%s{%%s})",
                       metric);
        add_panel(p, target, &panel, metric);
    }
}

/* ---- Sending queries ---- */

struct question {
    char text[512];
    struct api_range range;
    double samples;
    bool expects_result;
};

/* Replaces %s. */
static void put_matchers(const char *query, const char *matchers, char *out, size_t size)
{
    const char *gap = strstr(query, "%s");

    (void)snprintf(out, size, "%.*s%s%s", (int)(gap - query), query, matchers, gap + 2);
}

static void make_query_locked(const struct query_load *p, uint64_t turn, struct question *out)
{
    const struct tide_fleet *fleet = &p->fleet;
    const uint32_t complete = p->complete_targets;
    const struct panel *panel = &p->items[turn % p->count];
    const double now_s = (double)tide_clock_wall_ms() / 1000;
    struct tide_fleet_target target;
    char matchers[160];
    double window_s = panel->is_rate ? RATE_S : 0;
    double series = panel->series_share * fleet->series_count;
    int len;

    out->expects_result = p->expects_results && complete > 0;
    tide_fleet_target_init(
        fleet, complete == 0 ? 0 : (uint32_t)(turn * 7 % fleet->service_count % complete), 0,
        &target);
    len = snprintf(matchers, sizeof(matchers), "cluster=\"bench-%llu\"",
                   (unsigned long long)fleet->seed);
    if (panel->one_service) {
        (void)snprintf(matchers + len, sizeof(matchers) - (size_t)len, ",service=\"%s\"",
                       target.text[7]);
        series /= fleet->service_count;
    }
    put_matchers(panel->query, matchers, out->text, sizeof(out->text));
    out->range = (struct api_range){.end_s = now_s};
    if (panel->is_graph) { /* Steps at round times, as Grafana sends them. */
        out->range.end_s = floor(now_s / STEP_S) * STEP_S;
        out->range.start_s = out->range.end_s - GRAPH_S;
        out->range.step_s = STEP_S;
        window_s += GRAPH_S;
    }
    window_s = fmin(window_s, now_s - (double)p->start_ms / 1000);
    out->samples = series * fmax(1, window_s * 1000 / (double)fleet->interval_ms);
}

/* Waits until the next query is due, and takes it. Returns false if the load has ended. */
static bool next_query(struct query_worker *worker, struct question *out)
{
    struct query_load *p = worker->query_load;
    bool go_on;

    pthread_mutex_lock(&p->lock);
    while (!p->stop && (double)tide_clock_mono_ms() < p->next_ms)
        (void)tide_cond_wait_until(&p->changed, &p->lock, (int64_t)ceil(p->next_ms));
    go_on = !p->stop;
    worker->due_ms = p->next_ms;
    p->next_ms += 1000 / p->per_second;
    make_query_locked(p, p->turn++, out);
    pthread_mutex_unlock(&p->lock);
    return go_on;
}

static void ask(struct query_worker *worker, const struct question *question)
{
    struct query_load *p = worker->query_load;
    struct tide_diag diag = {{0}};
    enum tide_err err = api_query(&worker->api, question->text, &question->range, false, &diag);

    if (err == TIDE_ERR_CANCELED)
        return;
    if (err == TIDE_OK && question->expects_result &&
        strstr((const char *)worker->api.answer.ptr, "\"result\":[]") != NULL)
        err = tide_diag_err(&diag, TIDE_ERR_NOT_FOUND, "the result of %s is empty", question->text);
    pthread_mutex_lock(&p->lock);
    latencies_observe(&p->latencies, tide_clock_mono_ns() - (int64_t)(worker->due_ms * 1e6));
    worker->due_ms = INFINITY;
    p->queries++;
    p->samples_read += question->samples;
    if (err != TIDE_OK) {
        p->failures++;
        (void)snprintf(p->failure, sizeof(p->failure), "%.255s",
                       diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&p->lock);
}

static void *work(void *worker)
{
    struct question question;

    while (next_query(worker, &question))
        ask(worker, &question);
    return NULL;
}

enum tide_err query_load_new(const struct store *store, const struct tide_fleet *fleet,
                             double per_second, struct query_load **out, struct tide_diag *diag)
{
    const size_t threads = (size_t)fmin(THREADS_MAX, ceil(per_second * QUERY_S) + 1);
    struct query_load *p = tide_mem_new(sizeof(*p));
    struct http_client_options client = store->reader;
    struct tide_fleet_target target;
    enum tide_err err = TIDE_OK;

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->fleet = *fleet;
    p->per_second = per_second;
    p->complete_targets = fleet->series_count / fleet->shape_count;
    p->start_ms = tide_clock_wall_ms();
    p->next_ms = (double)tide_clock_mono_ms();
    pthread_mutex_init(&p->lock, NULL);
    tide_cond_init(&p->changed);
    client.canceled = &p->canceled;
    tide_fleet_target_init(fleet, 0, 0, &target);
    if (fleet->recording == NULL)
        add_built_in(p, &target);
    else
        add_recorded(p, &target);
    for (size_t i = 0; err == TIDE_OK && p->count > 0 && i < threads; i++) {
        struct query_worker *query_worker = &p->askers[i];

        query_worker->query_load = p;
        query_worker->due_ms = INFINITY;
        err = api_open(&client, store->query_prefix, &query_worker->api, diag);
        if (err == TIDE_OK && pthread_create(&query_worker->thread, NULL, work, query_worker) != 0)
            err = TIDE_ERR_NO_MEMORY;
        p->started += err == TIDE_OK;
    }
    if (err == TIDE_OK)
        *out = p;
    else
        query_load_free(p);
    return err;
}

void query_load_free(struct query_load *p)
{
    if (p == NULL)
        return;
    atomic_store(&p->canceled, true);
    pthread_mutex_lock(&p->lock);
    p->stop = true;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
    for (size_t i = 0; i < p->started; i++)
        pthread_join(p->askers[i].thread, NULL);
    for (size_t i = 0; i < THREADS_MAX; i++)
        api_close(&p->askers[i].api);
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->lock);
    tide_mem_free(p);
}

void query_load_set_fleet(struct query_load *p, const struct tide_fleet *fleet, int64_t filled_ms)
{
    /* A rate needs two samples of a series in its window. */
    const double life_ms = fleet->churn_per_hour > 0 ? 3600000 / fleet->churn_per_hour : INFINITY;
    const double needed_ms = 3 * (double)fleet->interval_ms;

    pthread_mutex_lock(&p->lock);
    p->fleet = *fleet;
    p->next_ms = fmax(p->next_ms, (double)tide_clock_mono_ms());
    p->start_ms = tide_min_i64(p->start_ms, tide_clock_wall_ms() - filled_ms);
    /* The last step of a graph is up to STEP_S ago. */
    p->expects_results =
        needed_ms <= fmin(RATE_S * 1000, life_ms) && needed_ms + STEP_S * 1000 <= (double)filled_ms;
    pthread_mutex_unlock(&p->lock);
}

void query_load_stats(struct query_load *p, struct query_load_stats *out)
{
    memset(out, 0, sizeof(*out));
    latencies_add(&out->latencies, &p->latencies);
    pthread_mutex_lock(&p->lock);
    out->queries = p->queries;
    out->failures = p->failures;
    memcpy(out->failure, p->failure, sizeof(out->failure));
    for (size_t i = 0; i < p->started; i++)
        out->waiting_s =
            fmax(out->waiting_s, ((double)tide_clock_mono_ms() - p->askers[i].due_ms) / 1000);
    out->samples_read = p->samples_read;
    pthread_mutex_unlock(&p->lock);
}

void query_load_stats_since(struct query_load_stats *stats, const struct query_load_stats *earlier)
{
    stats->queries -= earlier->queries;
    stats->failures -= earlier->failures;
    stats->samples_read -= earlier->samples_read;
    latencies_remove(&stats->latencies, &earlier->latencies);
}
