/* Lists the queries that run or wait for a thread, and ends one from outside. */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/metrics.h"
#include "tide/base/number.h"

#include <stdio.h>
#include <string.h>

/* Bytes of a query's text in the list: enough to recognise it. */
#define TEXT_BYTES_MAX 4096
/* Bytes of its path. It may have the name of a label. */
#define PATH_BYTES_MAX 256
/* A request that a thread took longer ago, in milliseconds, is not about to begin as a query. So no
 * client can keep the threads for health checks waiting with the id of a long merge of blocks. */
#define BEGIN_MS_MAX 5000

static void collect(void *context, struct tide_buf *out)
{
    struct tide_querier *querier = context;
    size_t count = 0;

    pthread_mutex_lock(&querier->active_lock);
    for (const struct call *call = querier->active; call != NULL; call = call->next)
        count++;
    pthread_mutex_unlock(&querier->active_lock);
    tide_metrics_family(out, "tide_querier_active_queries", "gauge", "Queries currently running.");
    tide_metrics_sample(out, "tide_querier_active_queries", "", (double)count);
    tide_metrics_family(out, "tide_querier_memory_bytes", "gauge",
                        "Memory used by running queries.");
    tide_metrics_sample(
        out, "tide_querier_memory_bytes", "",
        (double)atomic_load_explicit(&querier->budget.memory_bytes, memory_order_relaxed));
}

void tide__active_init(struct tide_querier *querier)
{
    pthread_mutex_init(&querier->active_lock, NULL);
    tide_metrics_register("tide_querier_");
    tide_metrics_collector_add(collect, querier);
}

void tide__active_deinit(struct tide_querier *querier)
{
    tide_metrics_collector_remove(collect, querier);
    pthread_mutex_destroy(&querier->active_lock);
}

/* The entry of a query in the response. */
struct shown {
    uint64_t id;
    struct tide_slice tenant;
    struct tide_slice path;
    struct tide_slice text;
    const struct tide__query_origin *origin;
    bool waits;
    int64_t begun_wall_ms;
    int64_t elapsed_ms;
    const struct tide_query_limits *limits;
};

static struct tide_slice text_of(const struct tide_http_exchange *x)
{
    /* A search in Jaeger's APIs has no query, so its service is shown. */
    static const char *const names[] = {"query",   "match[]",           "q",
                                        "service", "query.serviceName", "tags"};
    struct tide_slice text;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (tide_http_param_peek(x, names[i], &text))
            return (struct tide_slice){text.ptr,
                                       text.len < TEXT_BYTES_MAX ? text.len : TEXT_BYTES_MAX};
    return (struct tide_slice){NULL, 0};
}

/* The list has copies, since it may be read after the response was sent. */
static enum tide_err describe(struct call *call)
{
    tide_buf_slice(&call->about, call->tenant_names);
    call->about_tenant = call->about.len;
    tide_buf_slice(&call->about, tide_slice_cut_utf8(tide_http_path(call->x), PATH_BYTES_MAX));
    call->about_path = call->about.len;
    tide_buf_slice(&call->about, text_of(call->x));
    tide__query_origin_read(call->x, &call->origin);
    return tide_buf_ok(&call->about);
}

enum tide_err tide__active_add(struct call *call)
{
    struct tide_querier *querier = call->querier;
    struct tide_http_exchange *x = call->x;
    const enum tide_err err = describe(call);

    if (err != TIDE_OK)
        return err;
    tide_trace_begin_request(&call->span, tide_http_header(x, "traceparent"));
    call->limits.trace = call->span.trace;
    call->begun_mono_ns = tide_clock_mono_ns();
    call->begun_wall_ms = tide_clock_wall_ms();
    call->user_hash = tide_hash64(tide_http_user(x), 0);
    pthread_mutex_lock(&querier->active_lock);
    call->id = tide_http_id(x); /* The same id as while it waited. */
    call->next = querier->active;
    if (call->next != NULL)
        call->next->prev = call;
    querier->active = call;
    pthread_mutex_unlock(&querier->active_lock);
    return TIDE_OK;
}

static struct tide_slice part(const struct call *call, size_t from, size_t to)
{
    return (struct tide_slice){call->about.ptr + from, to - from};
}

/* Ends the span of a query, with the same texts as in the list. */
static void end_span(const struct call *call)
{
    const struct tide_label pairs[] = {
        {TIDE_SLICE("tenant"), part(call, 0, call->about_tenant)},
        {TIDE_SLICE("url.path"), part(call, call->about_tenant, call->about_path)},
        {TIDE_SLICE("query"), part(call, call->about_path, call->about.len)}};

    tide_trace_end(&call->span, "query", TIDE_TRACE_SERVER, call->failed,
                   (struct tide_labels){pairs, sizeof(pairs) / sizeof(pairs[0])});
}

void tide__active_remove(struct call *call)
{
    struct tide_querier *querier = call->querier;

    if (call->id != 0) {
        pthread_mutex_lock(&querier->active_lock);
        if (call->prev != NULL)
            call->prev->next = call->next;
        else
            querier->active = call->next;
        if (call->next != NULL)
            call->next->prev = call->prev;
        pthread_mutex_unlock(&querier->active_lock);
        tide__top_queries_add(call);
        end_span(call);
    }
    tide_buf_deinit(&call->about);
}

static bool is_of(const struct call *call, struct tide_slice tenant)
{
    return tide_slice_eq(part(call, 0, call->about_tenant), tenant);
}

/* In a cluster, an id begins with the number of the process, so that any process can cancel the
 * query. */
static struct tide_slice id_text(const struct tide_querier *querier, uint64_t id, char out[40])
{
    const struct tide_querier_peers *others = querier->options.others;
    const int len = others == NULL
                        ? snprintf(out, 40, "%llu", (unsigned long long)id)
                        : snprintf(out, 40, "%llx-%llu", (unsigned long long)others->process,
                                   (unsigned long long)id);

    return (struct tide_slice){(const uint8_t *)out, (size_t)len};
}

static void write_u64(struct tide_json *json, const char *key, const _Atomic uint64_t *value)
{
    tide_json_field_u64(json, key, atomic_load_explicit(value, memory_order_relaxed));
}

static void write_query(const struct tide_querier *querier, struct tide_json *json,
                        const struct shown *q)
{
    char id[40];

    tide_json_object_begin(json);
    tide_json_field_string(json, "id", id_text(querier, q->id, id));
    tide__process_write(querier, json);
    tide_json_field_string(json, "tenant", q->tenant);
    tide_json_field_string(json, "endpoint", q->path);
    tide_json_field_string(json, "query", q->text);
    tide__query_origin_write(q->origin, json);
    tide_json_field_str(json, "state", q->waits ? "waiting" : "running");
    tide_json_key_str(json, "start");
    tide_json_timestamp(json, q->begun_wall_ms);
    tide_json_field_number(json, "elapsedSeconds", (double)q->elapsed_ms / 1000);
    write_u64(json, "series", &q->limits->series);
    write_u64(json, "samples", &q->limits->samples);
    write_u64(json, "memoryBytes", &q->limits->memory_bytes);
    write_u64(json, "memoryPeakBytes", &q->limits->memory_peak_bytes);
    tide_json_object_end(json);
}

static void write_running(struct tide_json *json, const struct call *call)
{
    write_query(
        call->querier, json,
        &(struct shown){.id = call->id,
                        .tenant = part(call, 0, call->about_tenant),
                        .path = part(call, call->about_tenant, call->about_path),
                        .text = part(call, call->about_path, call->about.len),
                        .origin = &call->origin,
                        .begun_wall_ms = call->begun_wall_ms,
                        .elapsed_ms = (tide_clock_mono_ns() - call->begun_mono_ns) / 1000000,
                        .limits = &call->limits});
}

/* Walks over the waiting requests of a tenant. */
struct look {
    struct tide_querier *querier;
    struct tide_slice tenant;
    struct tide_json *json;
    struct tide_slice id;          /* The wanted query. */
    const struct tide_slice *user; /* The user that it must have. NULL: any. */
    bool is_foreign;               /* It runs, but for another tenant. */
    bool is_not_own;               /* It is of another user. */
};

static bool is_wanted(const struct look *look, const struct tide_http_exchange *x)
{
    struct tide_diag diag = {{0}};
    struct tide_slice tenant;

    return look->querier->options.tenant(x, &tenant, &diag) == TIDE_OK &&
           tide_slice_eq(tenant, look->tenant);
}

static bool write_waiting(void *context, const struct tide_http_exchange *x)
{
    static const struct tide_query_limits none;
    const struct look *look = context;
    int64_t waited_ms = tide_http_waited_ms(x);
    struct tide_diag diag = {{0}};
    struct tide__query_origin origin;
    struct tide_slice tenant;

    if (look->querier->options.tenant(x, &tenant, &diag) != TIDE_OK ||
        !tide__list_covers(look->tenant, tenant) || !tide__list_has_room(look->json))
        return true;
    tide__query_origin_read(x, &origin);
    write_query(look->querier, look->json,
                &(struct shown){.id = tide_http_id(x),
                                .tenant = tenant,
                                .path = tide_http_path(x),
                                .text = text_of(x),
                                .origin = &origin,
                                .waits = true,
                                .begun_wall_ms = tide_clock_wall_ms() - waited_ms,
                                .elapsed_ms = waited_ms,
                                .limits = &none});
    return true;
}

void tide__active_write(struct tide_querier *querier, struct tide_http_server *server,
                        struct tide_slice tenant, struct tide_json *json)
{
    struct look look = {.querier = querier, .tenant = tenant, .json = json};

    pthread_mutex_lock(&querier->active_lock);
    for (const struct call *c = querier->active; c != NULL && tide__list_has_room(json);
         c = c->next) {
        if (tide__list_covers(tenant, part(c, 0, c->about_tenant)))
            write_running(json, c);
    }
    pthread_mutex_unlock(&querier->active_lock);
    (void)tide_http_queue_find(server, TIDE_HTTP_POOL_QUERY, write_waiting, &look);
}

static bool has_id(const struct look *look, uint64_t id)
{
    char text[40];

    return tide_slice_eq(id_text(look->querier, id, text), look->id);
}

/* Returns whether the user of the wanted query allows canceling it. Tokens without a name are not
 * one user. */
static bool may_cancel(struct look *look, uint64_t user_hash)
{
    look->is_not_own =
        look->user != NULL && (look->user->len == 0 || tide_hash64(*look->user, 0) != user_hash);
    return !look->is_not_own;
}

static bool cancel_running(struct look *look)
{
    struct tide_querier *querier = look->querier;
    bool found = false;

    pthread_mutex_lock(&querier->active_lock);
    for (struct call *c = querier->active; c != NULL && !found; c = c->next) {
        if (!has_id(look, c->id))
            continue;
        look->is_foreign = !is_of(c, look->tenant);
        found = !look->is_foreign && may_cancel(look, c->user_hash);
        if (found)
            atomic_store_explicit(&c->limits.canceled, true, memory_order_relaxed);
    }
    pthread_mutex_unlock(&querier->active_lock);
    return found;
}

static bool is_not_that(void *context, const struct tide_http_exchange *x)
{
    struct look *look = context;

    return !has_id(look, tide_http_id(x)) || !is_wanted(look, x) ||
           !may_cancel(look, tide_hash64(tide_http_user(x), 0));
}

/* Cancels a waiting query, and responds to its request. */
static bool cancel_waiting(struct look *look, struct tide_http_server *server)
{
    struct tide_http_exchange *x =
        tide_http_queue_find(server, TIDE_HTTP_POOL_QUERY, is_not_that, look);

    if (x == NULL)
        return false;
    tide__respond_error(x, TIDE_ERR_CANCELED, "query was canceled in the queue");
    return true;
}

/* Returns whether a thread has just taken the query. The query will soon be in the list of running
 * queries. */
static bool is_taken(const struct look *look, struct tide_http_server *server)
{
    const uint8_t *dash = memchr(look->id.ptr, '-', look->id.len);
    const size_t prefix = dash == NULL ? 0 : (size_t)(dash + 1 - look->id.ptr);
    int64_t id;

    return tide_number_parse_i64((struct tide_slice){look->id.ptr + prefix, look->id.len - prefix},
                                 &id) &&
           id > 0 && has_id(look, (uint64_t)id) &&
           tide_http_is_running(server, TIDE_HTTP_POOL_QUERY, (uint64_t)id, BEGIN_MS_MAX);
}

enum tide__cancel tide__active_cancel(struct tide_querier *querier, struct tide_http_server *server,
                                      const struct tide_querier_list_request *list_request,
                                      struct tide_slice id, const struct tide_slice *user)
{
    struct look look = {.querier = querier, .tenant = list_request->tenant, .id = id, .user = user};

    while (!cancel_waiting(&look, server) && !cancel_running(&look)) {
        if (look.is_not_own)
            return TIDE__CANCEL_NOT_OWN;
        if (!list_request->may_wait || look.is_foreign || !is_taken(&look, server))
            return TIDE__CANCEL_NOT_FOUND;
        tide_clock_sleep_ms(1);
    }
    return TIDE__CANCEL_DONE;
}
