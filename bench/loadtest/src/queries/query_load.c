#include "query_load_private.h"

#include "answer_check_private.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

/* There are enough threads for queries that take this long. */
#define QUERY_S 4
#define THREADS_MAX 256u
/* Checks for each query, and at least in a second. */
#define CHECK_SHARE 0.25
#define CHECKS_PER_S_MIN 1
/* The window of the rates in queries that must have a result. */
#define RATE_MS 300000

struct query_worker {
    struct query_load *query_load;
    struct tide_api api;
    struct tide_buf text;
    pthread_t thread;
    double due_ms; /* Of its query, or infinity. Guarded by the lock. */
};

struct query_load {
    struct query_load_options options;
    struct query_worker askers[THREADS_MAX];
    size_t started;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. Not held during I/O. */
    pthread_cond_t changed;
    bool stop;
    double start_ms;
    uint64_t query_turns, check_turns;
    struct query_load_stats stats;

    atomic_uint_least32_t readable_scrapes;
    atomic_bool canceled;
};

/* Waits until the next query is due, and takes its turn. Returns false if the load has ended. */
static bool next_turn(struct query_worker *worker, bool *is_check, uint64_t *turn)
{
    struct query_load *p = worker->query_load;
    const double checks_per_s = fmax(CHECKS_PER_S_MIN, CHECK_SHARE * p->options.per_second);
    double query_s, check_s, due_ms;
    bool go_on;

    pthread_mutex_lock(&p->lock);
    query_s = (double)p->query_turns / p->options.per_second;
    check_s = ((double)p->check_turns + 0.3) / checks_per_s; /* Between two queries. */
    *is_check = check_s < query_s;
    *turn = *is_check ? p->check_turns++ : p->query_turns++;
    due_ms = p->start_ms + 1000 * fmin(query_s, check_s);
    worker->due_ms = due_ms;
    while (!p->stop && (double)tide_clock_mono_ms() < due_ms)
        (void)tide_cond_wait_until(&p->changed, &p->lock, (int64_t)ceil(due_ms));
    go_on = !p->stop;
    pthread_mutex_unlock(&p->lock);
    return go_on;
}

static void note_locked(const struct query_worker *worker, const char *what, char out[256])
{
    struct tide_diag note = {""};

    tide_diag_set(&note, "%s, for %.*s", what, TIDE_SLICE_ARGS(tide_buf_view(&worker->text)));
    (void)snprintf(out, 256, "%.*s",
                   TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_slice_str(note.text), 255)));
}

static void count_failure_locked(const struct query_worker *worker, enum tide_err err,
                                 const struct tide_diag *diag)
{
    struct query_load_stats *stats = &worker->query_load->stats;

    if (err == TIDE_OK)
        return;
    stats->failures++;
    note_locked(worker, diag->text[0] != '\0' ? diag->text : tide_err_text(err), stats->failure);
}

/* Sends the worker's query as the tenant of an instance. */
static enum tide_err send_query(struct query_worker *worker, uint32_t target,
                                const struct tide_api_range *range, bool fresh,
                                struct tide_diag *diag)
{
    const struct query_load_options *o = &worker->query_load->options;

    tide_loadtest_store_use_tenant(worker->api.client, &o->store->reader,
                                   tide_fleet_tenant(&o->writes->fleet, target));
    return tide_api_query(&worker->api, (const char *)worker->text.ptr, range, fresh, diag);
}

static void check(struct query_worker *worker, uint64_t turn)
{
    struct query_load *p = worker->query_load;
    struct tide_diag diag = {""};
    struct answer_check expected;
    enum tide_err err;
    bool is_wrong;

    if (!tide__answer_check_make(p->options.writes, atomic_load(&p->readable_scrapes), turn,
                                 &worker->text, &expected))
        return;
    err = send_query(worker, expected.target, &expected.range, true, &diag);
    is_wrong = err == TIDE_OK &&
               !tide__answer_check_passes(&expected, tide_buf_view(&worker->api.answer), &diag);
    pthread_mutex_lock(&p->lock);
    p->stats.checks++;
    p->stats.wrong += is_wrong;
    if (is_wrong)
        note_locked(worker, diag.text, p->stats.mistake);
    count_failure_locked(worker, err, &diag);
    pthread_mutex_unlock(&p->lock);
}

/* A rate needs two samples of a series in its window, and a graph ends up to a step ago. */
static bool expects_result(const struct query_load_options *o,
                           const struct tide_loadtest_query *query, uint32_t target)
{
    const struct tide_fleet *fleet = &o->writes->fleet;
    const double life_ms = fleet->churn_per_hour > 0 ? 3600000 / fleet->churn_per_hour : INFINITY;
    const double needed_ms =
        3 * (double)fleet->interval_ms * tide_fleet_schedule(fleet, target).stride;

    return query->has_result && needed_ms <= fmin(RATE_MS, life_ms) &&
           needed_ms + query->step_s * 1000 <= (double)o->filled_ms;
}

/* Knows the words of Prometheus and of VictoriaMetrics. */
static bool is_ambiguous_join(const char *error)
{
    return strstr(error, "duplicate ") != NULL || strstr(error, "multiple matches") != NULL ||
           strstr(error, "same labelset") != NULL;
}

static void ask(struct query_worker *worker, uint64_t turn)
{
    struct query_load *p = worker->query_load;
    const struct query_load_options *o = &p->options;
    struct tide_fleet filled = o->writes->fleet;
    const struct tide_loadtest_query *query = tide_loadtest_query_set_pick(o->queries, turn);
    struct tide_loadtest_query_binding binding = {.fleet = &filled,
                                                  .choice =
                                                      tide_hash64(TIDE_SLICE("example"), turn),
                                                  .scrape = atomic_load(&p->readable_scrapes)};
    struct tide_api_range range = {.end_s = (double)tide_clock_wall_ms() / 1000,
                                   .step_s = query->step_s};
    struct tide_diag diag = {""};
    enum tide_err err;
    bool is_empty;

    if (range.step_s > 0) /* Steps at round times, as Grafana sends them. */
        range.end_s = floor(range.end_s / range.step_s) * range.step_s;
    range.start_s = range.end_s - query->range_s;
    filled.series_count = o->filled_series;
    err = tide_loadtest_query_bind(query->text, &binding, &worker->text);
    if (err == TIDE_OK)
        err = send_query(worker, binding.target, &range, false, &diag);
    is_empty = err == TIDE_OK ? tide_api_is_empty(&worker->api)
                              : !query->has_result && is_ambiguous_join(diag.text);
    if (is_empty)
        err = expects_result(o, query, binding.target)
                  ? tide_diag_err(&diag, TIDE_ERR_NOT_FOUND, "the result is empty")
                  : TIDE_OK;
    pthread_mutex_lock(&p->lock);
    tide__latencies_observe(&p->stats.latencies,
                            tide_clock_mono_ns() - (int64_t)(worker->due_ms * 1e6));
    p->stats.queries++;
    p->stats.empty += is_empty && err == TIDE_OK;
    count_failure_locked(worker, err, &diag);
    pthread_mutex_unlock(&p->lock);
}

static void *work(void *context)
{
    struct query_worker *worker = context;
    uint64_t turn;
    bool is_check;

    while (next_turn(worker, &is_check, &turn)) {
        tide_buf_reset(&worker->text);
        if (is_check)
            check(worker, turn);
        else
            ask(worker, turn);
    }
    return NULL;
}

enum tide_err tide__query_load_new(const struct query_load_options *options,
                                   struct query_load **out, struct tide_diag *diag)
{
    const size_t threads =
        (size_t)fmin(THREADS_MAX, ceil((options->per_second + CHECKS_PER_S_MIN) * QUERY_S));
    struct query_load *p = tide_mem_new(sizeof(*p));
    const struct tide_loadtest_store *store = options->store;
    struct tide_client_options client = store->reader;
    enum tide_err err = TIDE_OK;

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->options = *options;
    p->start_ms = (double)tide_clock_mono_ms();
    pthread_mutex_init(&p->lock, NULL);
    tide_cond_init(&p->changed);
    client.canceled = &p->canceled;
    for (size_t i = 0; err == TIDE_OK && i < threads; i++) {
        struct query_worker *query_worker = &p->askers[i];

        query_worker->query_load = p;
        query_worker->due_ms = INFINITY;
        err = tide_api_open(&client, store->query_prefix, &query_worker->api, diag);
        if (err == TIDE_OK && pthread_create(&query_worker->thread, NULL, work, query_worker) != 0)
            err = TIDE_ERR_NO_MEMORY;
        p->started += err == TIDE_OK;
    }
    if (err == TIDE_OK)
        *out = p;
    else
        tide__query_load_free(p);
    return err;
}

void tide__query_load_free(struct query_load *p)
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
    for (size_t i = 0; i < THREADS_MAX; i++) {
        tide_api_close(&p->askers[i].api);
        tide_buf_deinit(&p->askers[i].text);
    }
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->lock);
    tide_mem_free(p);
}

void tide__query_load_expect(struct query_load *p, uint32_t scrapes)
{
    atomic_store(&p->readable_scrapes, scrapes);
}

void tide__query_load_stats(struct query_load *p, struct query_load_stats *out)
{
    pthread_mutex_lock(&p->lock);
    *out = p->stats;
    for (size_t i = 0; i < p->started; i++)
        out->waiting_s =
            fmax(out->waiting_s, ((double)tide_clock_mono_ms() - p->askers[i].due_ms) / 1000);
    pthread_mutex_unlock(&p->lock);
}

void tide__query_load_stats_since(struct query_load_stats *stats,
                                  const struct query_load_stats *earlier)
{
    stats->queries -= earlier->queries;
    stats->failures -= earlier->failures;
    stats->checks -= earlier->checks;
    stats->wrong -= earlier->wrong;
    stats->empty -= earlier->empty;
    tide__latencies_remove(&stats->latencies, &earlier->latencies);
}
