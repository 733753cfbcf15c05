#include "notifier_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/http/client.h"

#include <pthread.h>

/* Maximum number of alerts in one request. */
#define BATCH 256u
/* Maximum number of alerts that wait for one Alertmanager. */
#define PENDING_MAX 200000u
/* Maximum number of bytes of the alerts that wait there for the managed groups of one tenant. Each
 * counts as at least a KiB, so that the tenant leaves most places to others. */
#define TENANT_BYTES_MAX ((size_t)32 << 20)
#define ALERT_BYTES_MIN 1024u
#define RETRY_MS_MIN 500
#define RETRY_MS_MAX 15000
#define DROPPING_MS 300000

TIDE_COUNTER(sent_alerts, "tide_ruler_alerts_sent_total", "", "Alerts accepted by Alertmanagers.");
TIDE_COUNTER(refused_alerts, "tide_ruler_alerts_refused_total", "",
             "Alerts rejected by an Alertmanager with a non-retryable error, or dropped because "
             "the queue was full.");
TIDE_COUNTER(failed_requests, "tide_ruler_notification_failures_total", "",
             "Failed requests to Alertmanagers. They are retried.");

struct pending {
    struct tide_map_node node;
    struct tide_hash128 key;
    struct tide__alert_origin origin;
    bool is_sent; /* This state has been in a request. */
    size_t len;
    uint8_t json[];
};

struct alertmanager {
    struct tide_map_node node;
    const char *url; /* With the path of the API. The key begins with it, and its NUL. */
    struct tide_worker *worker;
    struct alertmanager *next_unwanted; /* These two are for tide__notifier_set(). */
    bool wanted;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    struct tide_ruler_settings *settings;
    const struct tide__alertmanager_config *config; /* One of the settings. */
    struct tide_map queue;    /* struct pending by its key, in the order in which they are sent. */
    size_t tenant_bytes[256]; /* For each bucket. */

    _Atomic int64_t dropping_until_ms; /* Monotonic clock. */
    _Atomic uint32_t failures;         /* Consecutive failed requests. */

    /* For the worker alone. */
    struct tide_http_client *client;
    size_t batch_max; /* Maximum number of alerts in the next request. */
    bool refuses;     /* It has rejected an alert since the last full batch. */
};

struct tide__notifier {
    pthread_mutex_t lock; /* Guards the list. */
    struct tide_map alertmanagers;
};

/* ---- The queue ---- */

/* Returns what an alert counts against the limit of its tenant. */
static size_t bytes_of(struct tide__alert_origin origin, size_t len)
{
    return !origin.is_managed ? 0 : len > ALERT_BYTES_MIN ? len : ALERT_BYTES_MIN;
}

static void count_dropped(struct alertmanager *m)
{
    tide_metric_add(&refused_alerts, 1);
    m->dropping_until_ms = tide_clock_mono_ms() + DROPPING_MS;
}

static void remove_locked(struct alertmanager *m, struct pending *p)
{
    TIDE_ASSERT(m->tenant_bytes[p->origin.bucket] >= bytes_of(p->origin, p->len));
    m->tenant_bytes[p->origin.bucket] -= bytes_of(p->origin, p->len);
    tide_map_remove(&m->queue, &p->node);
    tide_mem_free(p);
}

static bool put_locked(struct alertmanager *m, struct tide__alert_origin origin,
                       struct tide_hash128 key, struct tide_slice json)
{
    struct pending *old = tide_map_get(&m->queue, TIDE_MAP_KEY(key)), *p;
    const size_t bytes = bytes_of(origin, json.len);
    const size_t old_bytes = old == NULL ? 0 : bytes_of(old->origin, old->len);

    if (m->tenant_bytes[origin.bucket] + bytes > TENANT_BYTES_MAX + old_bytes ||
        (old == NULL && m->queue.count >= PENDING_MAX))
        return false;
    p = tide_mem_alloc(sizeof(*p) + json.len);
    if (p == NULL)
        return false;
    *p = (struct pending){.key = key, .origin = origin, .len = json.len};
    memcpy(p->json, json.ptr, json.len);
    if (old != NULL) { /* It keeps its place, so that each alert has its turn. */
        tide_map_replace(&m->queue, &old->node, &p->node, TIDE_MAP_KEY(p->key));
        m->tenant_bytes[old->origin.bucket] -= old_bytes;
        tide_mem_free(old);
    } else if (tide_map_insert(&m->queue, &p->node, TIDE_MAP_KEY(p->key)) != TIDE_OK) {
        tide_mem_free(p);
        return false;
    }
    m->tenant_bytes[origin.bucket] += bytes;
    return true;
}

void tide__notifier_add(struct tide__notifier *notifier,
                        const struct tide__alertmanager_config *config,
                        struct tide__alert_origin origin, struct tide_hash128 key,
                        struct tide_slice json)
{
    pthread_mutex_lock(&notifier->lock);
    TIDE_MAP_EACH (struct alertmanager, m, &notifier->alertmanagers) {
        bool put = true;

        pthread_mutex_lock(&m->lock);
        if (config == NULL ? m->config->alert_relabel == NULL : m->config == config)
            put = put_locked(m, origin, key, json);
        pthread_mutex_unlock(&m->lock);
        if (!put)
            count_dropped(m);
        tide_worker_wake(m->worker);
    }
    pthread_mutex_unlock(&notifier->lock);
}

void tide__notifier_forget(struct tide__notifier *notifier, uint64_t group)
{
    pthread_mutex_lock(&notifier->lock);
    TIDE_MAP_EACH (struct alertmanager, m, &notifier->alertmanagers) {
        pthread_mutex_lock(&m->lock);
        TIDE_MAP_EACH (struct pending, p, &m->queue)
            if (p->origin.group == group)
                remove_locked(m, p);
        pthread_mutex_unlock(&m->lock);
    }
    pthread_mutex_unlock(&notifier->lock);
}

/* ---- Sending ---- */

/* Returns whether the Alertmanager will never take these alerts. Other errors pass, such as a proxy
 * without a server or an old password. */
static bool is_refusal(int status)
{
    return status == 400 || status == 413 || status == 422;
}

/* The alerts of one request. */
struct batch {
    struct tide_buf body;
    struct tide_hash128 keys[BATCH];
    size_t count;
};

static void take_batch(struct alertmanager *m, struct batch *batch)
{
    TIDE_ASSERT(m->batch_max > 0 && m->batch_max <= BATCH);
    pthread_mutex_lock(&m->lock);
    for (struct pending *p = tide_map_first(&m->queue); p != NULL && batch->count < m->batch_max;
         p = tide_map_next(p)) {
        tide_buf_byte(&batch->body, batch->count == 0 ? '[' : ',');
        tide_buf_add(&batch->body, p->json, p->len);
        batch->keys[batch->count++] = p->key;
        p->is_sent = true;
    }
    pthread_mutex_unlock(&m->lock);
    tide_buf_byte(&batch->body, ']');
}

/* If the batch is done, removes those alerts whose state is still the one that was sent. The others
 * go to the end of the queue. */
static void end_batch(struct alertmanager *m, const struct batch *batch, bool is_done)
{
    pthread_mutex_lock(&m->lock);
    for (size_t i = 0; i < batch->count; i++) {
        struct pending *p = tide_map_get(&m->queue, TIDE_MAP_KEY(batch->keys[i]));

        if (p != NULL && p->is_sent && is_done)
            remove_locked(m, p);
        else if (p != NULL)
            tide_map_touch(&m->queue, &p->node);
    }
    pthread_mutex_unlock(&m->lock);
}

static enum tide_err check_stopping(void *worker, bool has_progressed)
{
    (void)has_progressed;
    return tide_worker_stopping(worker) ? TIDE_ERR_CANCELED : TIDE_OK;
}

/* Returns the HTTP status, or 0 with `why` if there was no response. */
static int post(struct alertmanager *m, struct tide_slice body, struct tide_diag *why)
{
    static const char *const content_type = "Content-Type: application/json";
    struct tide_http_client_request request = {.method = "POST",
                                               .url = m->url,
                                               .headers = &content_type,
                                               .header_count = 1,
                                               .body = body,
                                               .check = check_stopping,
                                               .context = m->worker};
    struct tide_http_client_response response;
    struct tide_ruler_settings *settings;
    enum tide_err err;

    pthread_mutex_lock(&m->lock);
    settings = tide__settings_ref(m->settings); /* Keeps the config valid during a reload. */
    request.config = &m->config->http;
    request.timeout_ms = m->config->timeout_ms;
    pthread_mutex_unlock(&m->lock);
    err = tide_http_client_do(m->client, &request, &response, why);
    tide_ruler_settings_free(settings);
    if (err == TIDE_OK && response.status / 100 == 2 && tide_http_client_is_html(m->client))
        err = tide_diag_err(why, TIDE_ERR_INVALID,
                            "the response is a web page, perhaps the login of a proxy");
    return err == TIDE_OK ? response.status : 0;
}

static void back_off(struct alertmanager *m, int status, const struct tide_diag *why)
{
    if (m->failures == 0)
        tide_log(TIDE_LOG_WARN, "ruler", "failed to send alerts to an Alertmanager; retrying",
                 "url=%s status=%d error=%s", m->url, status, why->text);
    tide_metric_add(&failed_requests, 1);
    tide_worker_sleep(m->worker, tide_backoff_ms(m->failures++, RETRY_MS_MIN, RETRY_MS_MAX));
}

/* An Alertmanager or a proxy rejects a whole request for one bad alert, or for its size. So a batch
 * is sent again in smaller ones, until only those alerts are given up that are rejected alone. */
static void take_refusal(struct alertmanager *m, const struct batch *batch, int status)
{
    if (batch->count > 1) {
        m->batch_max = batch->count / 2;
        return;
    }
    end_batch(m, batch, true);
    count_dropped(m);
    if (!m->refuses)
        tide_log(TIDE_LOG_ERROR, "ruler", "an Alertmanager rejected an alert; dropping it",
                 "url=%s status=%d", m->url, status);
    m->refuses = true;
}

/* Sends one batch. */
static int64_t turn(void *context)
{
    struct alertmanager *m = context;
    struct batch batch = {.count = 0};
    struct tide_diag why = {{0}};
    int status;

    take_batch(m, &batch);
    if (batch.count == 0 || tide_worker_stopping(m->worker)) {
        tide_buf_deinit(&batch.body);
        return TIDE_WORKER_IDLE;
    }
    status = tide_buf_ok(&batch.body) == TIDE_OK ? post(m, tide_buf_view(&batch.body), &why) : 0;
    if (status / 100 == 2) {
        end_batch(m, &batch, true);
        tide_metric_add(&sent_alerts, (int64_t)batch.count);
        m->refuses = m->refuses && m->batch_max < BATCH;
        m->batch_max = 2 * m->batch_max < BATCH ? 2 * m->batch_max : BATCH;
        m->failures = 0;
    } else if (is_refusal(status)) {
        take_refusal(m, &batch, status);
        m->failures = 0;
    } else {
        end_batch(m, &batch, false);
        back_off(m, status, &why);
    }
    tide_buf_deinit(&batch.body);
    return 0;
}

/* ---- Alertmanagers ---- */

static void alertmanager_free(void *entry)
{
    struct alertmanager *m = entry;

    tide_worker_free(m->worker);
    tide_http_client_free(m->client);
    tide_map_clear(&m->queue, tide_mem_free);
    tide_ruler_settings_free(m->settings);
    pthread_mutex_destroy(&m->lock);
    tide_mem_free(m);
}

/* Finds the Alertmanager with a key, or adds one without settings. It is not wanted yet. */
static enum tide_err find_locked(struct tide__notifier *notifier, struct tide_slice key,
                                 struct alertmanager **out)
{
    struct alertmanager *m;
    enum tide_err err;

    *out = tide_map_get(&notifier->alertmanagers, key);
    if (*out != NULL)
        return TIDE_OK;
    *out = m = tide_map_add(&notifier->alertmanagers, key, sizeof(*m));
    if (m == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&m->lock, NULL);
    m->batch_max = BATCH;
    m->url = (const char *)m->node.key.ptr;
    err = tide_http_client_new(&m->client);
    return err == TIDE_OK ? tide_worker_new(turn, m, 1, &m->worker) : err;
}

/* Gives an Alertmanager the settings of a target. */
static void alertmanager_update(struct alertmanager *m,
                                const struct tide__alertmanager_target *target)
{
    struct tide_ruler_settings *before;

    pthread_mutex_lock(&m->lock);
    before = m->settings;
    m->settings = tide__settings_ref(target->settings);
    m->config = target->config;
    pthread_mutex_unlock(&m->lock);
    tide_ruler_settings_free(before);
}

enum tide_err tide__notifier_new(struct tide__notifier **out)
{
    struct tide__notifier *notifier = tide_mem_new(sizeof(*notifier));

    if (notifier == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&notifier->lock, NULL);
    *out = notifier;
    return TIDE_OK;
}

enum tide_err tide__notifier_set(struct tide__notifier *notifier,
                                 const struct tide__alertmanager_target *targets, size_t count)
{
    struct alertmanager *unwanted = NULL, *next;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&notifier->lock);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_buf key = {0};
        struct alertmanager *m;

        tide_buf_printf(&key, "%s%c%zu", targets[i].url, '\0', targets[i].entry);
        err = key.failed ? TIDE_ERR_NO_MEMORY : find_locked(notifier, tide_buf_view(&key), &m);
        tide_buf_deinit(&key);
        if (err == TIDE_OK) {
            alertmanager_update(m, &targets[i]);
            m->wanted = true;
        }
    }
    TIDE_MAP_EACH (struct alertmanager, m, &notifier->alertmanagers) {
        if (!m->wanted) {
            tide_map_remove(&notifier->alertmanagers, &m->node);
            m->next_unwanted = unwanted;
            unwanted = m;
        }
        m->wanted = false;
    }
    pthread_mutex_unlock(&notifier->lock);
    for (; unwanted != NULL; unwanted = next) {
        next = unwanted->next_unwanted;
        alertmanager_free(unwanted); /* Waits for its thread. */
    }
    return err;
}

size_t tide__notifier_targets(struct tide__notifier *notifier, struct tide_arena *arena,
                              struct tide__alertmanager_target out[TIDE__ALERTMANAGERS_MAX])
{
    size_t count = 0, healthy = 0;

    pthread_mutex_lock(&notifier->lock);
    TIDE_MAP_EACH (struct alertmanager, m, &notifier->alertmanagers) {
        const char *url = tide_arena_printf(arena, "%s", m->url);
        size_t at;

        if (url == NULL || count == TIDE__ALERTMANAGERS_MAX)
            break;
        at = m->failures == 0 ? healthy++ : count;
        memmove(&out[at + 1], &out[at], (count++ - at) * sizeof(*out));
        pthread_mutex_lock(&m->lock);
        out[at] = (struct tide__alertmanager_target){
            .url = url, .settings = tide__settings_ref(m->settings), .config = m->config};
        pthread_mutex_unlock(&m->lock);
    }
    pthread_mutex_unlock(&notifier->lock);
    return count;
}

struct tide__notifier_status tide__notifier_status(struct tide__notifier *notifier)
{
    struct tide__notifier_status status = {0};

    pthread_mutex_lock(&notifier->lock);
    TIDE_MAP_EACH (struct alertmanager, m, &notifier->alertmanagers) {
        pthread_mutex_lock(&m->lock);
        status.count++;
        status.failing += m->failures > 0 && m->queue.count > 0;
        status.dropping += m->dropping_until_ms > tide_clock_mono_ms();
        pthread_mutex_unlock(&m->lock);
    }
    pthread_mutex_unlock(&notifier->lock);
    return status;
}

void tide__notifier_free(struct tide__notifier *notifier)
{
    if (notifier == NULL)
        return;
    tide_map_clear(&notifier->alertmanagers, alertmanager_free);
    pthread_mutex_destroy(&notifier->lock);
    tide_mem_free(notifier);
}
