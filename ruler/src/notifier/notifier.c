#include "notifier_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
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

TIDE_COUNTER(sent_alerts, "tide_ruler_alerts_sent_total", "", "Alerts accepted by Alertmanagers.");
TIDE_COUNTER(refused_alerts, "tide_ruler_alerts_refused_total", "",
             "Alerts rejected by an Alertmanager with a non-retryable error, or dropped because "
             "the queue was full.");
TIDE_COUNTER(failed_requests, "tide_ruler_notification_failures_total", "",
             "Failed requests to Alertmanagers. They are retried.");

struct pending {
    struct tide_hash128 key;
    struct tide__alert_origin origin;
    uint64_t serial; /* Shows whether the state has changed while it was sent. */
    uint8_t *json;
    size_t len;
};

struct alertmanager {
    struct alertmanager *next;
    char *url; /* With the path of the API. */
    struct tide_worker *worker;
    bool wanted; /* For tide__notifier_set(). */

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    struct tide_ruler_settings *settings;
    const struct tide__alertmanager_config *config; /* One of the settings. */
    struct pending *list;                           /* Sorted by key. */
    size_t count, capacity;
    size_t tenant_bytes[256]; /* For each bucket. */
    uint64_t serial;
    struct tide_hash128 after; /* Key of the alert that is sent next. */

    /* For the worker alone. */
    struct tide_http_client *client;
    uint32_t failures; /* Consecutive failed requests. */
    size_t batch_max;  /* Maximum number of alerts in the next request. */
    bool refuses;      /* It has rejected an alert since the last full batch. */
};

struct tide__notifier {
    pthread_mutex_t lock; /* Guards the list. */
    struct alertmanager *alertmanagers;
};

/* ---- The list ---- */

static size_t find(const struct alertmanager *m, struct tide_hash128 key)
{
    size_t low = 0, high = m->count;

    TIDE_SEARCH(low, high, mid,
                m->list[mid].key.hi < key.hi ||
                    (m->list[mid].key.hi == key.hi && m->list[mid].key.lo < key.lo));
    return low;
}

static bool is_at(const struct alertmanager *m, size_t at, struct tide_hash128 key)
{
    return at < m->count && tide_hash128_eq(m->list[at].key, key);
}

/* Returns what an alert counts against the limit of its tenant. */
static size_t bytes_of(struct tide__alert_origin origin, size_t len)
{
    return !origin.is_managed ? 0 : len > ALERT_BYTES_MIN ? len : ALERT_BYTES_MIN;
}

static void release(struct alertmanager *m, const struct pending *p)
{
    TIDE_ASSERT(m->tenant_bytes[p->origin.bucket] >= bytes_of(p->origin, p->len));
    m->tenant_bytes[p->origin.bucket] -= bytes_of(p->origin, p->len);
    tide_mem_free(p->json);
}

static void remove_at(struct alertmanager *m, size_t at)
{
    TIDE_ASSERT(at < m->count);
    release(m, &m->list[at]);
    m->count--;
    memmove(&m->list[at], &m->list[at + 1], (m->count - at) * sizeof(*m->list));
}

static bool put_locked(struct alertmanager *m, struct tide__alert_origin origin,
                       struct tide_hash128 key, struct tide_slice json)
{
    const size_t at = find(m, key);
    const size_t bytes = bytes_of(origin, json.len);
    const size_t old_bytes = is_at(m, at, key) ? bytes_of(m->list[at].origin, m->list[at].len) : 0;
    void *list = m->list;
    uint8_t *copy;

    if (m->tenant_bytes[origin.bucket] + bytes > TENANT_BYTES_MAX + old_bytes)
        return false;
    copy = tide_mem_alloc(json.len + 1);
    if (copy == NULL)
        return false;
    memcpy(copy, json.ptr, json.len);
    if (is_at(m, at, key)) {
        release(m, &m->list[at]);
    } else {
        if (m->count >= PENDING_MAX ||
            tide_mem_grow(&list, &m->capacity, m->count + 1, sizeof(*m->list)) != TIDE_OK) {
            tide_mem_free(copy);
            return false;
        }
        m->list = list;
        memmove(&m->list[at + 1], &m->list[at], (m->count - at) * sizeof(*m->list));
        m->count++;
    }
    m->list[at] = (struct pending){key, origin, ++m->serial, copy, json.len};
    m->tenant_bytes[origin.bucket] += bytes;
    return true;
}

void tide__notifier_add(struct tide__notifier *notifier,
                        const struct tide__alertmanager_config *config,
                        struct tide__alert_origin origin, struct tide_hash128 key,
                        struct tide_slice json)
{
    pthread_mutex_lock(&notifier->lock);
    for (struct alertmanager *m = notifier->alertmanagers; m != NULL; m = m->next) {
        bool put = true;

        pthread_mutex_lock(&m->lock);
        if (config == NULL ? m->config->alert_relabel == NULL : m->config == config)
            put = put_locked(m, origin, key, json);
        pthread_mutex_unlock(&m->lock);
        tide_metric_add(&refused_alerts, !put);
        tide_worker_wake(m->worker);
    }
    pthread_mutex_unlock(&notifier->lock);
}

void tide__notifier_forget(struct tide__notifier *notifier, uint64_t group)
{
    pthread_mutex_lock(&notifier->lock);
    for (struct alertmanager *m = notifier->alertmanagers; m != NULL; m = m->next) {
        size_t kept = 0;

        pthread_mutex_lock(&m->lock);
        for (size_t i = 0; i < m->count; i++) {
            if (m->list[i].origin.group == group)
                release(m, &m->list[i]);
            else
                m->list[kept++] = m->list[i];
        }
        m->count = kept;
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
    uint64_t serials[BATCH];
    size_t count;
};

/* Takes the alerts that follow the last batch, so that each has its turn. */
static void take_batch(struct alertmanager *m, struct batch *batch)
{
    size_t first;

    TIDE_ASSERT(m->batch_max > 0 && m->batch_max <= BATCH);
    tide_buf_byte(&batch->body, '[');
    pthread_mutex_lock(&m->lock);
    first = find(m, m->after);
    for (; batch->count < m->batch_max && batch->count < m->count; batch->count++) {
        const struct pending *p = &m->list[(first + batch->count) % m->count];

        if (batch->count > 0)
            tide_buf_byte(&batch->body, ',');
        tide_buf_add(&batch->body, p->json, p->len);
        batch->keys[batch->count] = p->key;
        batch->serials[batch->count] = p->serial;
    }
    if (m->count > 0)
        m->after = m->list[(first + batch->count) % m->count].key;
    pthread_mutex_unlock(&m->lock);
    tide_buf_byte(&batch->body, ']');
}

/* Removes those alerts of a batch whose state is still the one that was sent. */
static void forget_batch(struct alertmanager *m, const struct batch *batch)
{
    pthread_mutex_lock(&m->lock);
    for (size_t i = 0; i < batch->count; i++) {
        const size_t at = find(m, batch->keys[i]);

        if (is_at(m, at, batch->keys[i]) && m->list[at].serial == batch->serials[i])
            remove_at(m, at);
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
        pthread_mutex_lock(&m->lock);
        m->after = batch->keys[0];
        pthread_mutex_unlock(&m->lock);
        m->batch_max = batch->count / 2;
        return;
    }
    forget_batch(m, batch);
    tide_metric_add(&refused_alerts, 1);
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
        forget_batch(m, &batch);
        tide_metric_add(&sent_alerts, (int64_t)batch.count);
        m->refuses = m->refuses && m->batch_max < BATCH;
        m->batch_max = 2 * m->batch_max < BATCH ? 2 * m->batch_max : BATCH;
        m->failures = 0;
    } else if (is_refusal(status)) {
        take_refusal(m, &batch, status);
        m->failures = 0;
    } else {
        back_off(m, status, &why);
    }
    tide_buf_deinit(&batch.body);
    return 0;
}

/* ---- Alertmanagers ---- */

static void alertmanager_free(struct alertmanager *m)
{
    tide_worker_free(m->worker);
    tide_http_client_free(m->client);
    while (m->count > 0)
        tide_mem_free(m->list[--m->count].json);
    tide_mem_free(m->list);
    tide_mem_free(m->url);
    tide_ruler_settings_free(m->settings);
    pthread_mutex_destroy(&m->lock);
    tide_mem_free(m);
}

static enum tide_err alertmanager_new(const struct tide__alertmanager_target *target,
                                      struct alertmanager **out)
{
    struct alertmanager *m = tide_mem_new(sizeof(*m));
    const size_t bytes = strlen(target->url) + 1;
    enum tide_err err;

    if (m == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&m->lock, NULL);
    m->batch_max = BATCH;
    m->settings = tide__settings_ref(target->settings);
    m->config = target->config;
    m->url = tide_mem_alloc(bytes);
    if (m->url != NULL)
        memcpy(m->url, target->url, bytes);
    err = m->url == NULL ? TIDE_ERR_NO_MEMORY : tide_http_client_new(&m->client);
    if (err == TIDE_OK)
        err = tide_worker_new(turn, m, 1, &m->worker);
    if (err != TIDE_OK) {
        alertmanager_free(m);
        return err;
    }
    *out = m;
    return TIDE_OK;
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

static struct alertmanager *find_alertmanager(const struct tide__notifier *notifier,
                                              const char *url)
{
    for (struct alertmanager *m = notifier->alertmanagers; m != NULL; m = m->next)
        if (strcmp(m->url, url) == 0)
            return m;
    return NULL;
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

/* Removes the Alertmanagers that are not wanted from the list, and returns them. */
static struct alertmanager *take_unwanted_locked(struct tide__notifier *notifier)
{
    struct alertmanager *unwanted = NULL;

    for (struct alertmanager **link = &notifier->alertmanagers; *link != NULL;) {
        struct alertmanager *m = *link;

        if (m->wanted) {
            link = &m->next;
            continue;
        }
        *link = m->next;
        m->next = unwanted;
        unwanted = m;
    }
    return unwanted;
}

static void free_alertmanagers(struct alertmanager *m)
{
    while (m != NULL) {
        struct alertmanager *next = m->next;

        alertmanager_free(m);
        m = next;
    }
}

enum tide_err tide__notifier_set(struct tide__notifier *notifier,
                                 const struct tide__alertmanager_target *targets, size_t count)
{
    struct alertmanager *unwanted;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&notifier->lock);
    for (struct alertmanager *m = notifier->alertmanagers; m != NULL; m = m->next)
        m->wanted = false;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct alertmanager *m = find_alertmanager(notifier, targets[i].url);

        if (m != NULL) {
            alertmanager_update(m, &targets[i]);
        } else {
            err = alertmanager_new(&targets[i], &m);
            if (err != TIDE_OK)
                break;
            m->next = notifier->alertmanagers;
            notifier->alertmanagers = m;
        }
        m->wanted = true;
    }
    unwanted = take_unwanted_locked(notifier);
    pthread_mutex_unlock(&notifier->lock);
    free_alertmanagers(unwanted); /* Waits for their threads. */
    return err;
}

void tide__notifier_free(struct tide__notifier *notifier)
{
    if (notifier == NULL)
        return;
    free_alertmanagers(notifier->alertmanagers);
    pthread_mutex_destroy(&notifier->lock);
    tide_mem_free(notifier);
}
