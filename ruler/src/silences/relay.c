/* Takes calls from queriers to a ruler, because only rulers need to know the Alertmanagers and
 * their credentials. Rulers serve no RPCs, and must respond to a broadcast at once. So a querier
 * chooses a ruler and repeats its call, with one id, until that ruler has the result. Format:
 * docs/format/cluster-rpc.md. */
#include "silences_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/cluster/broadcast.h"
#include "tide/http/api.h"

#include <semaphore.h>

#define ABOUT_STATUS "notifications"
#define THREADS 4
/* Further calls are accepted when they are repeated. Changes that are done count for KEEP_MS, so a
 * tenant has room for all that a script can make in that time. */
#define JOBS_BYTES_MAX ((size_t)8 << 20)
#define TENANT_JOBS_BYTES_MAX ((size_t)2 << 20)
#define TENANT_RUNNING_MAX 2u
#define CALL_MS (TIDE__SILENCE_TIMEOUT_MS + 3000)
/* A change is remembered for longer than it is repeated, so that it is made once. */
#define KEEP_MS (CALL_MS + 5000)

struct job {
    struct tide_map_node node; /* By the message, which the call borrows from. */
    struct tide__silence_call call;
    struct tide_buf response;
    int64_t arrived_ms;
    enum { QUEUED, RUNNING, DONE } state;
};

struct tide__silence_relay {
    struct tide_ruler *ruler;
    struct tide_worker *worker;

    pthread_mutex_t lock; /* Guards the jobs, except for the response of a running one. */
    struct tide_map jobs;
};

/* ---- On a ruler ---- */

static void job_free(void *entry)
{
    struct job *job = entry;

    tide_buf_deinit(&job->response);
    tide_mem_free(job);
}

static void remove_locked(struct tide__silence_relay *relay, struct job *job)
{
    tide_map_remove(&relay->jobs, &job->node);
    job_free(job);
}

static void run(struct tide_ruler *ruler, struct job *job)
{
    struct tide_buf data = {0};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__silence_execute(ruler, &job->call, &data, &diag);

    tide_buf_u64(&job->response, err == TIDE_OK ? 200 : (uint64_t)tide_http_api_status(err));
    tide_buf_slice(&job->response,
                   err == TIDE_OK ? tide_buf_view(&data) : tide_slice_str(diag.text));
    tide_buf_deinit(&data);
}

static int64_t turn(void *context)
{
    struct tide__silence_relay *relay = context;
    struct job *next = NULL;
    int64_t wait_ms;

    pthread_mutex_lock(&relay->lock);
    TIDE_MAP_EACH (struct job, job, &relay->jobs)
        if (job->state != RUNNING && tide_clock_mono_ms() - job->arrived_ms > KEEP_MS)
            remove_locked(relay, job);
        else if (job->state == QUEUED && next == NULL)
            next = job;
    if (next != NULL) {
        next->state = RUNNING;
        pthread_mutex_unlock(&relay->lock);
        run(relay->ruler, next);
        pthread_mutex_lock(&relay->lock);
        next->state = DONE;
    }
    wait_ms = next != NULL ? 0 : relay->jobs.count > 0 ? 1000 : TIDE_WORKER_IDLE;
    pthread_mutex_unlock(&relay->lock);
    return wait_ms;
}

/* Returns false if the message is malformed or for another ruler. */
static bool read_call(struct tide_slice message, uint64_t ruler_id, struct tide__silence_call *out)
{
    struct tide_reader r = tide_reader(message);
    const uint64_t recipient = tide_get_u64(&r);
    uint64_t action;

    (void)tide_get_u64(&r); /* The id only makes the message unique. */
    action = tide_get_u64(&r);
    out->action = (enum tide__silence_action)action;
    out->tenant = tide_get_bytes(&r);
    out->user = tide_get_bytes(&r);
    out->argument = tide_get_bytes(&r);
    return !r.failed && recipient == ruler_id && action <= TIDE__SILENCE_EXPIRE &&
           out->tenant.len > 0 && message.len <= (size_t)2 * TIDE__SILENCE_BYTES_MAX;
}

static void add_locked(struct tide__silence_relay *relay, struct tide_slice message)
{
    struct tide__silence_call call;
    size_t all_bytes = 0, own_bytes = 0, running = 0;
    struct job *job;

    if (!read_call(message, relay->ruler->id, &call))
        return;
    TIDE_MAP_EACH (const struct job, other, &relay->jobs) {
        const size_t bytes =
            sizeof(*other) + other->node.key.len + (other->state == DONE ? other->response.len : 0);

        all_bytes += bytes;
        if (tide_slice_eq(other->call.tenant, call.tenant)) {
            own_bytes += bytes;
            running += other->state != DONE;
        }
    }
    if (all_bytes >= JOBS_BYTES_MAX || own_bytes >= TENANT_JOBS_BYTES_MAX ||
        running >= TENANT_RUNNING_MAX)
        return;
    job = tide_map_add(&relay->jobs, message, sizeof(*job));
    if (job == NULL)
        return;
    (void)read_call(job->node.key, relay->ruler->id, &job->call);
    job->arrived_ms = tide_clock_mono_ms();
    tide_worker_wake(relay->worker);
}

static void write_status(struct tide_ruler *ruler, struct tide_buf *out)
{
    const struct tide__notifier_status status = tide__notifier_status(ruler->notifier);

    tide_buf_u64(out, ruler->id);
    tide_buf_u64(out, status.count);
    tide_buf_u64(out, status.failing);
    tide_buf_u64(out, status.dropping);
}

bool tide_ruler_respond(struct tide_ruler *ruler, const struct tide_cluster_request *request,
                        struct tide_buf *out)
{
    struct tide__silence_relay *relay = ruler->relay;
    struct job *job;

    if (relay != NULL && strcmp(request->about, ABOUT_STATUS) == 0) {
        write_status(ruler, out);
        return true;
    }
    if (relay == NULL || strcmp(request->about, TIDE_CLUSTER_ABOUT_SILENCES) != 0)
        return false;
    pthread_mutex_lock(&relay->lock);
    job = tide_map_get(&relay->jobs, request->item);
    if (job == NULL) {
        add_locked(relay, request->item);
    } else if (job->state == DONE && !job->response.failed) {
        tide_buf_slice(out, tide_buf_view(&job->response));
        if (job->call.action == TIDE__SILENCES_LIST)
            remove_locked(relay, job);
    }
    pthread_mutex_unlock(&relay->lock);
    return true;
}

enum tide_err tide__silence_relay_new(struct tide_ruler *ruler, struct tide__silence_relay **out)
{
    struct tide__silence_relay *relay = tide_mem_new(sizeof(*relay));

    if (relay == NULL)
        return TIDE_ERR_NO_MEMORY;
    relay->ruler = ruler;
    pthread_mutex_init(&relay->lock, NULL);
    *out = relay;
    return tide_worker_new(turn, relay, THREADS, &relay->worker);
}

void tide__silence_relay_free(struct tide__silence_relay *relay)
{
    if (relay == NULL)
        return;
    tide_worker_free(relay->worker);
    tide_map_clear(&relay->jobs, job_free);
    pthread_mutex_destroy(&relay->lock);
    tide_mem_free(relay);
}

/* ---- On the process that has the HTTP request ---- */

struct broadcast {
    void (*take)(void *context, struct tide_slice response);
    void *context;
    struct tide_diag *diag;
    sem_t done;
    enum tide_err err;
};

static void on_responses(void *context, enum tide_err err, const struct tide_diag *diag,
                         const struct tide_cluster_responses *responses)
{
    struct broadcast *b = context;

    b->err = err == TIDE_OK ? err
                            : tide_diag_err(b->diag, TIDE_ERR_UNAVAILABLE,
                                            "cannot reach the rulers: %s", diag->text);
    for (size_t i = 0; i < responses->text_count; i++)
        b->take(b->context, responses->texts[i]);
    sem_post(&b->done);
}

static enum tide_err ask_rulers(struct tide_ruler *ruler, const char *about, struct tide_slice item,
                                struct broadcast *b)
{
    sem_init(&b->done, 0, 0);
    tide_cluster_broadcast(
        ruler->options.cluster,
        &(struct tide_cluster_request){.role = "ruler", .about = about, .item = item}, on_responses,
        b);
    while (sem_wait(&b->done) != 0)
        continue;
    sem_destroy(&b->done);
    return b->err;
}

static void take_status(void *context, struct tide_slice response)
{
    struct tide__rulers_status *all = context;
    struct tide_reader r = tide_reader(response);
    const uint64_t id = tide_get_u64(&r), count = tide_get_u64(&r), failing = tide_get_u64(&r),
                   dropping = tide_get_u64(&r);
    /* Each ruler sends the alerts of its own groups, so an Alertmanager that one has not discovered
     * is failing, too. */
    const uint64_t known = tide_max_u64(all->highest.count, count);
    uint64_t reached = count - failing;

    if (r.failed) /* A ruler that is still starting sends an empty response. */
        return;
    if (all->ruler_count > 0 && all->highest.count - all->highest.failing < reached)
        reached = all->highest.count - all->highest.failing;
    if (all->ruler_count++ == 0 || all->best.count == 0 ||
        count - failing > all->best.count - all->best.failing) {
        all->best_id = id;
        all->best = (struct tide__notifier_status){count, failing, dropping};
    }
    all->highest = (struct tide__notifier_status){known, known - reached,
                                                  tide_max_u64(all->highest.dropping, dropping)};
}

enum tide_err tide__rulers_status(struct tide_ruler *ruler, struct tide__rulers_status *out,
                                  struct tide_diag *diag)
{
    struct tide_buf own = {0};

    *out = (struct tide__rulers_status){0};
    if (ruler->options.evaluates) {
        write_status(ruler, &own);
        take_status(out, tide_buf_view(&own));
        tide_buf_deinit(&own);
    }
    if (ruler->options.cluster == NULL)
        return TIDE_OK;
    return ask_rulers(ruler, ABOUT_STATUS, (struct tide_slice){0},
                      &(struct broadcast){.take = take_status, .context = out, .diag = diag});
}

struct result {
    struct tide_buf *data;
    struct tide_diag *diag;
    enum tide_err err; /* TIDE_END: there is no result yet. */
};

static void take_result(void *context, struct tide_slice response)
{
    struct result *result = context;
    struct tide_reader r = tide_reader(response);
    const uint64_t status = tide_get_u64(&r);

    if (r.failed || result->err != TIDE_END)
        return;
    if (status == 200) {
        tide_buf_slice(result->data, r.rest);
        result->err = tide_buf_ok(result->data);
        return;
    }
    result->err = status == 400   ? TIDE_ERR_INVALID
                  : status == 404 ? TIDE_ERR_NOT_FOUND
                  : status == 422 ? TIDE_ERR_UNSUPPORTED
                  : status == 429 ? TIDE_ERR_LIMIT
                                  : TIDE_ERR_UNAVAILABLE;
    tide_diag_set(result->diag, "%.*s", TIDE_SLICE_ARGS(r.rest));
}

static enum tide_err repeat_call(struct tide_ruler *ruler, struct tide_slice message,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + CALL_MS;
    struct result result = {out, diag, TIDE_END};

    for (uint32_t i = 0; tide_clock_mono_ms() < deadline_ms && !atomic_load(&ruler->stop); i++) {
        (void)ask_rulers(ruler, TIDE_CLUSTER_ABOUT_SILENCES, message,
                         &(struct broadcast){.take = take_result, .context = &result});
        if (result.err != TIDE_END)
            return result.err;
        tide_clock_sleep_ms(tide_backoff_ms(i, 20, 500));
    }
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE,
        "the ruler has not responded; list the silences before you repeat a change");
}

enum tide_err tide__silence_relay_call(struct tide_ruler *ruler,
                                       const struct tide__silence_call *call, struct tide_buf *out,
                                       struct tide_diag *diag)
{
    struct tide__rulers_status rulers;
    struct tide_buf message = {0};
    uint64_t id = 0;
    enum tide_err err;

    if (ruler->options.evaluates)
        return tide__silence_execute(ruler, call, out, diag);
    err = tide__rulers_status(ruler, &rulers, diag);
    if (err == TIDE_OK && rulers.ruler_count == 0)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "no ruler responds");
    if (err == TIDE_OK)
        err = tide_random_bytes(&id, sizeof(id), diag);
    if (err != TIDE_OK)
        return err;
    tide_buf_u64(&message, rulers.best_id);
    tide_buf_u64(&message, id);
    tide_buf_u64(&message, call->action);
    tide_buf_bytes(&message, call->tenant);
    tide_buf_bytes(&message, call->user);
    tide_buf_bytes(&message, call->argument);
    err = message.failed ? TIDE_ERR_NO_MEMORY
                         : repeat_call(ruler, tide_buf_view(&message), out, diag);
    tide_buf_deinit(&message);
    return err;
}
