/* Watches Consul with blocking queries.
 *
 * Each response of Consul has an index. A query that names this index blocks until the result
 * changes, or for a minute. There is one query for the names of the services, unless the
 * configuration has them, and one for the instances of each service. They all run on the provider's
 * thread, in an event loop. A query is repeated when it returns, but at most once in the refresh
 * interval, so a service that changes all the time costs little.
 *
 * Each blocking query needs a connection, and Consul allows a client 200 by default. So only so
 * many block. The others return at once, and thus poll at the refresh interval.
 *
 * A query that fails keeps its targets, and is retried on its own. */
#include "consul_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/http/client_loop.h"

#define BLOCKING_MAX 64u
#define POLLING_MAX 8u
#define WAIT_S 60
/* Consul waits up to a sixteenth longer. A query that takes more has lost its connection. */
#define TIMEOUT_MS ((WAIT_S + 20) * INT64_C(1000))
#define CONNECT_TIMEOUT_MS 10000
#define INTERVAL_MS_MIN 1000
#define RETRY_MS_MAX 15000
/* How often the loop looks for queries that are due, and whether the provider stops. */
#define TICK_MS 250
/* Each service costs a request in each interval. */
#define SERVICES_MAX 20000u

struct query {
    struct tide_map_node node; /* By the name of the service. The catalog's has the key "". */
    struct watch *watch;
    int64_t index;  /* 0: the next request does not block. */
    int64_t due_ms; /* By the monotonic clock. */
    uint32_t failure_count;
    bool is_wanted; /* Otherwise the catalog no longer has the service. */
    bool is_running, is_blocking, has_returned;
    struct tide_buf url, body;
};

struct watch {
    struct tide__provider *p;
    struct tide_http_client_loop *loop; /* NULL if the discovery is offline. */
    struct tide_buf datacenter;
    struct tide_map queries;
    size_t blocking_count, polling_count;
    bool has_news;            /* A query has returned since the last report. */
    bool has_new_failure;     /* One has failed since then. */
    struct tide_diag failure; /* The last one, while a query is failing. */
    enum tide_err err;        /* It ends the refresh. */
};

static bool is_catalog(const struct query *q)
{
    return q->node.key.len == 0;
}

/* Makes sure that there is a query for a service, or with the name "" for the catalog. */
static enum tide_err want(struct watch *w, struct tide_slice name)
{
    struct query *q = tide_map_get(&w->queries, name);

    if (q == NULL)
        q = tide_map_add(&w->queries, name, sizeof(*q));
    if (q == NULL)
        return TIDE_ERR_NO_MEMORY;
    q->watch = w;
    q->is_wanted = true;
    return TIDE_OK;
}

static void query_free(void *entry)
{
    struct query *q = entry;

    TIDE_ASSERT(!q->is_running);
    tide_buf_deinit(&q->url);
    tide_buf_deinit(&q->body);
    tide_mem_free(q);
}

/* ---- Responses ---- */

static bool list_has(struct tide_slice list, struct tide_slice text)
{
    for (struct tide_reader items = tide_reader(list); items.rest.len > 0;)
        if (tide_slice_eq(tide_get_bytes(&items), text))
            return true;
    return false;
}

static bool array_has(const struct tide_json_value *array, struct tide_slice text)
{
    TIDE_JSON_EACH_ITEM (item, array)
        if (item->type == TIDE_JSON_STRING && tide_slice_eq(item->as.text, text))
            return true;
    return false;
}

/* Returns whether the configuration selects a service, whose instances have these tags in all. */
static bool is_selected(const struct tide__provider_spec *spec, struct tide_slice name,
                        const struct tide_json_value *tags)
{
    if (name.len == 0 || !tide_slice_is_utf8(name) ||
        (spec->services.len > 0 && !list_has(spec->services, name)))
        return false;
    for (struct tide_reader wanted = tide_reader(spec->tags); wanted.rest.len > 0;)
        if (!array_has(tide__json_at(tags, "", TIDE_JSON_ARRAY), tide_get_bytes(&wanted)))
            return false;
    return true;
}

static enum tide_err read_catalog(struct watch *w, const struct tide_json_value *services,
                                  struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    size_t count = 0;

    if (services->type != TIDE_JSON_OBJECT)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not an object");
    TIDE_JSON_EACH_KEY (name, services)
        count += is_selected(&w->p->spec, name->as.text, name + 1);
    if (count > SERVICES_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "there are more than %u services: select some by services or tags",
                             SERVICES_MAX);
    TIDE_MAP_EACH (struct query, q, &w->queries)
        q->is_wanted = is_catalog(q);
    TIDE_JSON_EACH_KEY (name, services)
        if (err == TIDE_OK && is_selected(&w->p->spec, name->as.text, name + 1))
            err = want(w, name->as.text);
    /* Here p->group is empty, so storing it removes a group. */
    TIDE_MAP_EACH (struct query, q, &w->queries)
        if (err == TIDE_OK && !q->is_wanted)
            err = tide__provider_put(w->p, q->node.key);
    return err;
}

static enum tide_err read_service(struct watch *w, struct tide_slice name,
                                  const struct tide_json_value *instances, struct tide_diag *diag)
{
    if (instances->type != TIDE_JSON_ARRAY && instances->type != TIDE_JSON_NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not a list");
    tide__consul_write_service(w->p, tide_buf_view(&w->datacenter), name, instances);
    return tide__provider_put(w->p, name);
}

static enum tide_err read_response(const struct query *q, struct tide_diag *diag)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *root = NULL;
    enum tide_err err = reader == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_json_read(reader, tide_buf_view(&q->body), &root, diag);

    if (err == TIDE_OK)
        err = is_catalog(q) ? read_catalog(q->watch, root, diag)
                            : read_service(q->watch, q->node.key, root, diag);
    tide_json_reader_free(reader);
    return err;
}

static void note_failure(struct query *q, enum tide_err err, const struct tide_diag *why)
{
    struct watch *w = q->watch;
    const char *text = why->text[0] != '\0' ? why->text : tide_err_text(err);

    w->has_new_failure = true;
    w->failure = (struct tide_diag){""};
    if (is_catalog(q))
        tide_diag_set(&w->failure, "the catalog: %s", text);
    else
        tide_diag_set(&w->failure, "service %.*s: %s", TIDE_SLICE_ARGS(q->node.key), text);
    q->index = 0; /* A blocking query would show only after a minute that all is well again. */
    q->due_ms =
        tide_clock_mono_ms() + tide_backoff_ms(q->failure_count++, INTERVAL_MS_MIN, RETRY_MS_MAX);
}

/* Handles the end of a request. Without an error, its status was 200. */
static void query_end(struct query *q, enum tide_err err, struct tide_diag *why)
{
    struct watch *w = q->watch;

    q->is_running = false;
    if (q->is_blocking)
        w->blocking_count--;
    else
        w->polling_count--;
    if (!q->is_wanted) /* If the service comes back, the next request must not wait for a change. */
        q->index = 0;
    else if (err == TIDE_OK && w->err == TIDE_OK)
        err = read_response(q, why);
    tide_buf_deinit(&q->body);
    q->has_returned = true;
    w->has_news = true;
    if (err == TIDE_OK)
        q->failure_count = 0;
    else if (err == TIDE_ERR_NO_MEMORY)
        w->err = err;
    else if (q->is_wanted && err != TIDE_ERR_CANCELED)
        note_failure(q, err, why);
}

/* Implements tide_http_client_done. */
static void on_done(void *context, enum tide_err err, const struct tide_diag *diag, int status,
                    struct tide_http_client *client)
{
    struct query *q = context;
    struct tide_diag why = *diag;

    if (err == TIDE_OK && status != 200)
        err = tide_diag_err(&why, TIDE_ERR_UNAVAILABLE, "HTTP status %d", status);
    if (err == TIDE_OK &&
        !tide_number_parse_i64(tide_slice_str(tide_http_client_header(client, "X-Consul-Index")),
                               &q->index))
        q->index = 0;
    query_end(q, err, &why);
}

/* ---- Requests ---- */

static void write_path_segment(struct tide_buf *url, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (tide_is_alnum(text.ptr[i]) || tide_is_one_of(text.ptr[i], "-_.~"))
            tide_buf_byte(url, text.ptr[i]);
        else
            tide_buf_printf(url, "%%%02X", text.ptr[i]);
    }
}

static void write_url(struct query *q)
{
    const struct tide__provider_spec *spec = &q->watch->p->spec;
    const struct tide_slice filter = is_catalog(q) ? spec->filter : spec->health_filter;
    struct tide_reader tags = tide_reader(is_catalog(q) ? TIDE_SLICE("") : spec->tags);

    tide_buf_reset(&q->url);
    tide_buf_slice(&q->url, spec->location);
    tide_buf_str(&q->url, is_catalog(q) ? "/v1/catalog/services" : "/v1/health/service/");
    write_path_segment(&q->url, q->node.key);
    tide_buf_printf(&q->url, "?wait=%ds", WAIT_S);
    if (q->is_blocking)
        tide_buf_printf(&q->url, "&index=%lld", (long long)q->index);
    tide_buf_slice(&q->url, spec->query);
    while (tags.rest.len > 0) {
        tide_buf_str(&q->url, "&tag=");
        tide_buf_query_escaped(&q->url, tide_get_bytes(&tags));
    }
    if (filter.len > 0) {
        tide_buf_str(&q->url, "&filter=");
        tide_buf_query_escaped(&q->url, filter);
    }
    tide_buf_byte(&q->url, '\0');
}

/* Starts a query, unless there is no connection left for it. */
static void query_start(struct query *q, int64_t now_ms)
{
    struct watch *w = q->watch;
    struct tide_http_client_request request = {.unix_socket = w->p->spec.unix_socket,
                                               .config = &w->p->spec.http,
                                               .timeout_ms = TIMEOUT_MS,
                                               .connect_timeout_ms = CONNECT_TIMEOUT_MS,
                                               .into = &q->body,
                                               .into_bytes_max = TIDE__INPUT_BYTES_MAX,
                                               .context = q};
    struct tide_diag why = {""};

    q->is_blocking = q->index > 0 && (is_catalog(q) || w->blocking_count < BLOCKING_MAX);
    if (q->is_blocking)
        w->blocking_count++;
    else if (w->polling_count < POLLING_MAX)
        w->polling_count++;
    else
        return;
    q->is_running = true;
    q->due_ms = now_ms + tide_max_i64(w->p->spec.refresh_ms, INTERVAL_MS_MIN);
    tide_map_touch(&w->queries, &q->node); /* Those that wait for a connection take turns. */
    write_url(q);
    request.url = (const char *)q->url.ptr;
    if (q->url.failed)
        query_end(q, TIDE_ERR_NO_MEMORY, &why);
    else if (w->loop != NULL)
        tide_http_client_loop_start(w->loop, &request);
    else
        query_end(q, tide__provider_get(w->p, request, &why), &why);
}

/* Starts the queries that are due, and frees those that are no longer wanted. */
static void start_due(struct watch *w, int64_t now_ms)
{
    struct query *next = tide_map_first(&w->queries);

    /* Starting a query moves it to the end, and may add others there. */
    for (size_t left = w->queries.count; left > 0 && w->err == TIDE_OK; left--) {
        struct query *q = next;

        next = tide_map_next(q);
        if (q->is_running)
            continue;
        if (!q->is_wanted) {
            tide_map_remove(&w->queries, &q->node);
            query_free(q);
        } else if (q->due_ms <= now_ms) {
            query_start(q, now_ms);
        }
    }
}

/* ---- The refresh ---- */

/* Sets the status of the provider. It stays pending until each query has returned once. */
static void report(struct watch *w)
{
    bool is_complete = true, is_failing = false;

    TIDE_MAP_EACH (const struct query, q, &w->queries) {
        is_complete &= q->has_returned || !q->is_wanted;
        is_failing |= q->failure_count > 0 && q->is_wanted;
    }
    if (!is_complete && w->p->status.is_pending)
        return;
    if (is_failing && w->has_new_failure)
        tide__provider_report(w->p, TIDE_ERR_UNAVAILABLE, &w->failure);
    if (!is_failing && is_complete) {
        tide__provider_sweep(w->p); /* It removes the services of an earlier refresh. */
        tide__provider_report(w->p, TIDE_OK, &w->failure);
    }
    w->has_news = false;
    w->has_new_failure = false;
}

/* Sets the datacenter, which is that of the agent unless the configuration names one. */
static enum tide_err find_datacenter(struct watch *w, struct tide_diag *diag)
{
    struct tide__provider *p = w->p;
    struct tide_buf body = {0};
    struct tide_http_client_request request = {.unix_socket = p->spec.unix_socket, .into = &body};
    const struct tide_json_value *agent = NULL;
    struct tide_json_reader *reader;
    enum tide_err err;

    tide_buf_slice(&w->datacenter, p->spec.datacenter);
    if (p->spec.datacenter.len > 0)
        return tide_buf_ok(&w->datacenter);
    request.url =
        tide_arena_printf(p->labels.arena, "%.*s/v1/agent/self", TIDE_SLICE_ARGS(p->spec.location));
    reader = tide_json_reader_new();
    err = reader == NULL ? TIDE_ERR_NO_MEMORY : tide__provider_get(p, request, diag);
    if (err == TIDE_OK)
        err = tide_json_read(reader, tide_buf_view(&body), &agent, diag);
    if (err == TIDE_OK) {
        tide_buf_slice(&w->datacenter, tide__json_text(&p->labels, agent, "Config.Datacenter"));
        err = tide_buf_ok(&w->datacenter);
    }
    if (err == TIDE_OK && w->datacenter.len == 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the agent does not name its datacenter");
    tide_json_reader_free(reader);
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err add_first_queries(struct watch *w)
{
    const struct tide__provider_spec *spec = &w->p->spec;
    struct tide_reader names = tide_reader(spec->services);
    enum tide_err err = TIDE_OK;

    if (spec->services.len == 0 || spec->tags.len > 0 || spec->filter.len > 0)
        return want(w, TIDE_SLICE(""));
    while (err == TIDE_OK && names.rest.len > 0) {
        const struct tide_slice name = tide_get_bytes(&names);

        if (name.len > 0)
            err = want(w, name);
    }
    return err;
}

static enum tide_err run(struct watch *w)
{
    w->err = tide_http_client_loop_new_for_server(on_done, &w->loop);
    w->has_news = true; /* There may be no query at all. */
    while (w->err == TIDE_OK && tide__provider_check(w->p, false) == TIDE_OK) {
        start_due(w, tide_clock_mono_ms());
        tide_http_client_loop_run(w->loop, TICK_MS);
        if (w->has_news && w->err == TIDE_OK)
            report(w);
    }
    tide_http_client_loop_free(w->loop);
    return w->err;
}

/* For tests: runs each query once, first the catalog's and then those that it has added. */
static enum tide_err run_offline(struct watch *w, struct tide_diag *diag)
{
    start_due(w, 0);
    start_due(w, 0);
    if (w->err != TIDE_OK)
        return w->err;
    report(w);
    return w->failure.text[0] == '\0'
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s", w->failure.text);
}

enum tide_err tide__consul_refresh(struct tide__provider *p, struct tide_diag *diag)
{
    struct watch w = {.p = p};
    enum tide_err err = find_datacenter(&w, diag);

    if (err == TIDE_OK)
        err = add_first_queries(&w);
    if (err == TIDE_OK)
        err = p->worker != NULL ? run(&w) : run_offline(&w, diag);
    tide_map_clear(&w.queries, query_free);
    tide_buf_deinit(&w.datacenter);
    return err;
}
