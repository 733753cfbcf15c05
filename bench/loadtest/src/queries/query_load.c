#include "query_load_private.h"

#include "answer_check_private.h"
#include "query_schedule_private.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdio.h>

/* There are enough threads for queries that take this long. */
#define QUERY_S 4
#define THREADS_MAX 256u
/* The queries of a recording come in bursts, however low their rate is. */
#define BURST_THREADS 16
/* Checks for each built-in query. */
#define CHECK_SHARE 0.25
/* The window of the rates in queries that must have a result. */
#define RATE_MS 300000

struct query_worker {
    struct query_load *query_load;
    struct tide_api api;
    struct tide_buf text;
    struct tide_slice origin; /* Its query comes from here, if that is a recorded one. */
    pthread_t thread;
    double due_ms; /* Its query is due then; infinity: it has none. Guarded by the lock. */
};

struct query_load {
    struct query_load_options options;
    struct query_worker askers[THREADS_MAX];
    size_t started;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. Not held during I/O. */
    pthread_cond_t changed;
    bool stop;
    double start_ms;
    struct query_schedule schedule;
    uint64_t query_turns, check_turns;
    struct query_load_stats stats;

    atomic_uint_least32_t readable_scrapes;
    atomic_bool canceled;
};

/* What a worker does next. */
struct task {
    bool is_check;
    uint64_t turn; /* Counts the checks, or the queries. */
    size_t index;  /* The query has this index in the set. */
};

static double next_check_ms_locked(const struct query_load *p)
{
    const struct query_load_options *o = &p->options;
    double per_second;

    if (o->check_each_ms == 0)
        return INFINITY;
    per_second = fmax(1000 / (double)o->check_each_ms, CHECK_SHARE * o->queries->built_in_per_s);
    return 1000 * ((double)p->check_turns + 0.3) / per_second; /* Not with the first query. */
}

/* Takes the next task, and waits until it is due. Returns false if the load has ended. */
static bool next_task(struct query_worker *worker, struct task *out)
{
    struct query_load *p = worker->query_load;
    double check_ms, query_ms;
    bool go_on;

    pthread_mutex_lock(&p->lock);
    check_ms = next_check_ms_locked(p);
    query_ms = tide__query_schedule_next_ms(&p->schedule);
    worker->due_ms = p->start_ms + fmin(check_ms, query_ms);
    if (isinf(worker->due_ms)) {
        pthread_mutex_unlock(&p->lock);
        return false;
    }
    if (check_ms < query_ms)
        *out = (struct task){.is_check = true, .turn = p->check_turns++};
    else
        *out = (struct task){.turn = p->query_turns++,
                             .index = tide__query_schedule_take(&p->schedule).index};
    /* With few viewers, a panel can be due later than a clock can say. */
    while (!p->stop && (double)tide_clock_mono_ms() < worker->due_ms)
        (void)tide_cond_wait_until(&p->changed, &p->lock,
                                   (int64_t)ceil(fmin(worker->due_ms, p->start_ms + 1e12)));
    go_on = !p->stop;
    pthread_mutex_unlock(&p->lock);
    return go_on;
}

static void note_locked(const struct query_worker *worker, const char *what, char out[256])
{
    struct tide_diag note = {""};

    tide_diag_set(
        &note, "%s, for %.*s", what,
        TIDE_SLICE_ARGS(worker->origin.len > 0 ? worker->origin : tide_buf_view(&worker->text)));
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

static enum tide_err send_query(struct query_worker *worker, uint32_t tenant,
                                const struct tide_api_range *range, bool fresh,
                                struct tide_diag *diag)
{
    const struct query_load_options *o = &worker->query_load->options;

    tide_loadtest_store_use_tenant(worker->api.client, &o->store->reader, tenant);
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
    err = send_query(worker, tide_fleet_plan(&p->options.writes->fleet, expected.target).tenant,
                     &expected.range, true, &diag);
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

/* Returns whether a built-in query must have a result. That needs an instance with all metrics. A
 * rate needs two samples of a series in its window, and a graph ends up to a step ago. */
static bool expects_result(const struct query_load_options *o,
                           const struct tide_recorded_query *query)
{
    const struct tide_fleet *fleet = &o->writes->fleet;
    const double life_ms = fleet->churn_per_hour > 0 ? 3600000 / fleet->churn_per_hour : INFINITY;
    const double needed_ms = 3 * (double)fleet->interval_ms;

    return o->filled_series >= fleet->shape_count && needed_ms <= fmin(RATE_MS, life_ms) &&
           needed_ms + (double)query->step_ms <= (double)o->filled_ms;
}

/* Writes a built-in query about a random instance that has its past. Returns its tenant. */
static uint32_t write_built_in(struct query_worker *worker, struct tide_slice text, uint64_t turn)
{
    const struct query_load_options *o = &worker->query_load->options;
    const struct tide_fleet *fleet = &o->writes->fleet;
    const uint32_t complete = o->filled_series / fleet->shape_count;
    const uint32_t index =
        complete > 0 ? (uint32_t)(tide_hash64(TIDE_SLICE("example"), turn) % complete) : 0;
    struct tide_fleet_target example;

    tide_fleet_target_init(fleet, index, 0, &example);
    tide__query_fill_template(text, &example, &worker->text);
    return example.plan.tenant;
}

static void ask(struct query_worker *worker, const struct task *task)
{
    struct query_load *p = worker->query_load;
    const struct query_load_options *o = &p->options;
    const struct tide_recorded_query *query = &o->queries->items[task->index];
    const bool is_built_in = tide__query_set_is_built_in(o->queries);
    const struct tide_api_range range =
        tide__query_range(query, tide_clock_wall_ms() + o->clock_offset_ms);
    uint32_t tenant = tide__query_tenant(query, &o->writes->fleet);
    struct tide_diag diag = {""};
    bool is_answered, has_data;
    enum tide_err err;

    if (is_built_in)
        tenant = write_built_in(worker, query->text, task->turn);
    else
        tide_buf_slice(&worker->text, query->text);
    tide_buf_byte(&worker->text, '\0');
    worker->origin = query->origin;
    err = tide_buf_ok(&worker->text);
    if (err == TIDE_OK)
        err = send_query(worker, tenant, &range, false, &diag);
    is_answered = err == TIDE_OK;
    has_data = is_answered && !tide_api_is_empty(&worker->api);
    if (is_built_in && is_answered && !has_data && expects_result(o, query))
        err = tide_diag_err(&diag, TIDE_ERR_NOT_FOUND, "the result is empty");
    /* Such a query stays unanswered, so the review after the step names it. */
    if (!is_built_in && !is_answered && tide__query_error_is_ambiguity(diag.text))
        err = TIDE_OK;

    pthread_mutex_lock(&p->lock);
    tide__latencies_observe(&p->stats.latencies,
                            tide_clock_mono_ns() - (int64_t)(worker->due_ms * 1e6));
    p->stats.queries++;
    p->stats.empty += !has_data && err == TIDE_OK;
    count_failure_locked(worker, err, &diag);
    if (o->outcomes != NULL) {
        o->outcomes[task->index].is_answered |= is_answered;
        o->outcomes[task->index].has_data |= has_data;
    }
    pthread_mutex_unlock(&p->lock);
}

static void *work(void *context)
{
    struct query_worker *worker = context;
    struct task task;

    while (next_task(worker, &task)) {
        tide_buf_reset(&worker->text);
        worker->origin = TIDE_SLICE("");
        if (task.is_check)
            check(worker, task.turn);
        else
            ask(worker, &task);
    }
    return NULL;
}

static size_t count_threads(const struct query_set *set)
{
    /* Checks add one query a second, or a small share. */
    const double steady = ceil((tide__query_set_per_second(set) + 1) * QUERY_S);

    return (size_t)fmin(THREADS_MAX,
                        steady + (tide__query_set_is_built_in(set) ? 0 : BURST_THREADS));
}

enum tide_err tide__query_load_new(const struct query_load_options *options,
                                   struct query_load **out, struct tide_diag *diag)
{
    const size_t threads = count_threads(options->queries);
    struct query_load *p = tide_mem_new(sizeof(*p));
    const struct tide_loadtest_store *store = options->store;
    struct tide_client_options client = store->reader;
    enum tide_err err;

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->options = *options;
    p->start_ms = (double)tide_clock_mono_ms();
    pthread_mutex_init(&p->lock, NULL);
    tide_cond_init(&p->changed);
    client.canceled = &p->canceled;
    for (size_t i = 0; options->outcomes != NULL && i < options->queries->count; i++)
        options->outcomes[i].is_answered = false;
    err = tide__query_schedule_init(options->queries, &p->schedule);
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
    tide__query_schedule_deinit(&p->schedule);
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
