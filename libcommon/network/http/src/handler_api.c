/* An exchange is one request and its response. Handlers use it through these functions. */
#include "content_encoding_private.h"
#include "event_loop_private.h"
#include "server_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/http/identity.h"
#include "tide/tenant/tenant.h"

#include <stdarg.h>
#include <stdio.h>

/* A blocked write checks this often whether it must give up. */
#define WAIT_POLL_MS 100

/* ---- Creating and freeing ---- */

struct tide_http_exchange *tide__http_exchange_new(struct tide__http_conn *conn,
                                                   struct tide_slice text)
{
    struct tide_http_server *server = conn->loop->server;
    struct tide_http_exchange *x = tide_mem_alloc(sizeof(*x) + text.len);

    if (x == NULL)
        return NULL;
    memset(x, 0, sizeof(*x));
    tide_copy(x + 1, text.ptr, text.len);
    x->server = server;
    x->conn = conn;
    x->loop = conn->loop;
    x->head_bytes = text.len;
    x->started_ms = tide_clock_mono_ms();
    pthread_mutex_init(&x->lock, NULL);
    atomic_fetch_add_explicit(&server->exchanges, 1, memory_order_relaxed);
    return x;
}

struct tide_slice tide__http_exchange_text(const struct tide_http_exchange *x)
{
    return (struct tide_slice){(const uint8_t *)(x + 1), x->head_bytes};
}

static void body_free(struct tide_http_exchange *x)
{
    tide_buf_deinit(&x->body);
    tide__http_reservation_shrink(&x->reservation, x->text_held);
    tide__http_turn_end(x);
}

/* Must be the last step when an exchange is freed, because the server may be freed right
 * afterwards. */
static void count_down(struct tide_http_server *server)
{
    if (atomic_load_explicit(&server->draining_since_ms, memory_order_relaxed) == 0) {
        atomic_fetch_sub_explicit(&server->exchanges, 1, memory_order_release);
        return;
    }
    pthread_mutex_lock(&server->lock);
    atomic_fetch_sub_explicit(&server->exchanges, 1, memory_order_release);
    pthread_cond_broadcast(&server->none_left);
    pthread_mutex_unlock(&server->lock);
}

void tide__http_exchange_free(struct tide_http_exchange *x)
{
    struct tide_http_server *server = x->server;

    tide__http_audit(x);
    tide__http_subscription_free(x->subscription);
    tide_buf_deinit(&x->body);
    tide__http_turn_end(x);
    tide__http_reservation_release(&x->reservation);
    tide__http_reservation_release(&x->unsent_reservation);
    tide_identity_unref(x->identity);
    tide_buf_deinit(&x->restricted_tenants);
    tide_buf_deinit(&x->path_text);
    tide_buf_deinit(&x->path_arg_text);
    tide_buf_deinit(&x->why);
    tide_buf_deinit(&x->allow);
    tide_mem_free(x->params);
    tide_buf_deinit(&x->param_text);
    tide_buf_deinit(&x->headers);
    tide_buf_deinit(&x->response);
    tide_buf_deinit(&x->pending);
    tide_buf_deinit(&x->text);
    tide_buf_deinit(&x->sending);
    tide_buf_deinit(&x->encoded);
    if (x->state == TIDE__HTTP_STREAMING)
        pthread_cond_destroy(&x->drained);
    pthread_mutex_destroy(&x->lock);
    tide_mem_free(x);
    count_down(server);
}

static void disconnected_locked(struct tide_http_exchange *x)
{
    if (atomic_exchange_explicit(&x->disconnected, true, memory_order_relaxed))
        return;
    tide_metric_add(&tide__http_clients_disconnected, 1);
    if (x->disconnect_fn != NULL)
        x->disconnect_fn(x->disconnect_context);
    x->disconnect_fn = NULL;
    if (x->state == TIDE__HTTP_STREAMING)
        pthread_cond_broadcast(&x->drained);
}

void tide__http_exchange_disconnected(struct tide_http_exchange *x)
{
    pthread_mutex_lock(&x->lock);
    disconnected_locked(x);
    pthread_mutex_unlock(&x->lock);
}

/* ---- The request ---- */

struct tide_slice tide_http_method(const struct tide_http_exchange *x)
{
    return x->head.method;
}

struct tide_slice tide_http_path(const struct tide_http_exchange *x)
{
    return x->path;
}

struct tide_slice tide_http_raw_path(const struct tide_http_exchange *x)
{
    struct tide_slice target = x->head.target;

    return tide_slice_split(&target, '?');
}

struct tide_slice tide_http_query_string(const struct tide_http_exchange *x)
{
    return x->query;
}

struct tide_slice tide_http_path_arg(const struct tide_http_exchange *x)
{
    return x->path_arg;
}

enum tide_err tide_http_require_length(const struct tide_http_exchange *x, struct tide_diag *diag)
{
    return x->head.lacks_length
               ? tide_diag_err(diag, TIDE_ERR_INVALID,
                               "header Content-Length is missing, so the body was not read")
               : TIDE_OK;
}

struct tide_slice tide_http_body(const struct tide_http_exchange *x)
{
    return tide_buf_view(&x->body);
}

struct tide_slice tide_http_peer(const struct tide_http_exchange *x)
{
    return tide_slice_str(x->conn->peer);
}

struct tide_slice tide_http_header(const struct tide_http_exchange *x, const char *name)
{
    const struct tide_slice wanted = tide_slice_str(name);
    struct tide_slice fields = x->head.fields;
    struct tide_slice at;
    struct tide_slice value;

    while (tide__http_field_next(&fields, &at, &value))
        if (tide_equal_fold(at, wanted))
            return value;
    return (struct tide_slice){NULL, 0};
}

struct tide_slice tide_http_tenant(const struct tide_http_exchange *x)
{
    return x->tenant;
}

struct tide_slice tide__http_billed_tenant(const struct tide_http_exchange *x)
{
    struct tide_slice rest = x->tenant, first = x->tenant;

    (void)tide_tenant_next(&rest, &first);
    return first;
}

uint64_t tide__http_billed_owner(const struct tide_http_exchange *x)
{
    struct tide_slice tenants = tide_buf_view(&x->restricted_tenants);
    uint64_t hash;

    if (tenants.len == 0)
        return TIDE_FAIR_NO_OWNER;
    /* The users behind a proxy have one name, and differ only in their policies. */
    hash = tide_hash64(tide_slice_split(&tenants, '|'), tide_hash64(tide_http_user(x), 0));
    return hash != TIDE_FAIR_NO_OWNER ? hash : hash + 1;
}

const struct tide_identity *tide_http_identity(const struct tide_http_exchange *x)
{
    return x->identity;
}

struct tide_slice tide_http_user(const struct tide_http_exchange *x)
{
    return x->identity != NULL ? tide_identity_name(x->identity) : (struct tide_slice){NULL, 0};
}

bool tide_http_disconnected(const struct tide_http_exchange *x)
{
    return atomic_load_explicit(&x->disconnected, memory_order_relaxed);
}

void tide_http_on_disconnect(struct tide_http_exchange *x, void (*fn)(void *context), void *context)
{
    pthread_mutex_lock(&x->lock);
    if (atomic_load_explicit(&x->disconnected, memory_order_relaxed)) {
        fn(context);
    } else {
        x->disconnect_fn = fn;
        x->disconnect_context = context;
    }
    pthread_mutex_unlock(&x->lock);
}

/* ---- Responses: called by handlers ---- */

static bool has_control(const char *text)
{
    for (; *text != '\0'; text++)
        if ((unsigned char)*text < 0x20 && *text != '\t')
            return true;
    return false;
}

void tide_http_add_header(struct tide_http_exchange *x, const char *name, const char *value)
{
    /* A line break in a value from outside could start a header of the attacker's choice. */
    if (has_control(name) || has_control(value))
        return;
    tide_buf_str(&x->headers, name);
    tide_buf_str(&x->headers, ": ");
    tide_buf_str(&x->headers, value);
    tide_buf_str(&x->headers, "\r\n");
}

static void set_head(struct tide_http_exchange *x, int status, const char *content_type)
{
    TIDE_ASSERT(x->state != TIDE__HTTP_RESPONDED);
    TIDE_ASSERT(x->state != TIDE__HTTP_STREAMING);
    x->status = status;
    if (content_type != NULL)
        tide_http_add_header(x, "Content-Type", content_type);
}

/* Refuses the request if the handler has read a malformed parameter. Returns whether it did. */
static bool refuse_malformed(struct tide_http_exchange *x)
{
    struct tide_diag diag = {""};

    if (tide_http_params_check(x, &diag) == TIDE_OK)
        return false;
    tide_buf_reset(&x->headers); /* They describe the handler's response. */
    tide__http_cors(x);
    x->refused = 400;
    tide_buf_str(&x->why, diag.text);
    return true;
}

void tide_http_respond(struct tide_http_exchange *x, int status, const char *content_type,
                       struct tide_buf *body)
{
    body_free(x); /* Freed now, because a slow client may take long to read the response. */
    if (refuse_malformed(x)) {
        tide_buf_deinit(body);
        tide__http_respond_refusal(x);
        return;
    }
    tide__http_compress_whole(x, content_type, body);
    pthread_mutex_lock(&x->lock);
    set_head(x, status, content_type);
    x->response = *body;
    *body = (struct tide_buf){0};
    x->disconnect_fn = NULL;
    x->state = TIDE__HTTP_RESPONDED;
    tide__http_loop_wake_unlock(x); /* From here on x may have been freed. */
}

void tide_http_begin(struct tide_http_exchange *x, int status, const char *content_type)
{
    TIDE_ASSERT(x->stream == NULL);
    x->is_replaced = refuse_malformed(x);
    if (x->is_replaced)
        return;
    tide__http_compress_stream(x, content_type);
    pthread_mutex_lock(&x->lock);
    set_head(x, status, content_type);
    tide_cond_init(&x->drained);
    x->unsent_reservation.quota = &x->server->quotas[TIDE__HTTP_QUOTA_RESPONSES];
    x->unsent_reservation.bucket = x->reservation.bucket;
    x->waiting = true; /* The event loop must be woken when there is something to send. */
    x->state = TIDE__HTTP_STREAMING;
    pthread_mutex_unlock(&x->lock);
}

/* Returns how many of `wanted` bytes may be queued for the client now. 0 means that the client must
 * receive some first. */
static size_t stream_room(struct tide_http_exchange *x, size_t wanted)
{
    struct tide__http_reservation *reservation = &x->unsent_reservation;

    if (x->unsent + wanted > TIDE__HTTP_STREAM_BYTES_MAX)
        wanted =
            x->unsent < TIDE__HTTP_STREAM_BYTES_MAX ? TIDE__HTTP_STREAM_BYTES_MAX - x->unsent : 0;
    if (x->unsent + wanted <= TIDE__HTTP_STREAM_BYTES_MIN ||
        tide__http_reservation_grow(reservation, x->unsent + wanted))
        return wanted;
    return x->unsent < TIDE__HTTP_STREAM_BYTES_MIN ? TIDE__HTTP_STREAM_BYTES_MIN - x->unsent : 0;
}

/* Wakes the event loop if enough bytes are waiting. */
static void wake_locked(struct tide_http_exchange *x)
{
    if (x->waiting && x->pending.len >= TIDE__HTTP_STREAM_BYTES_WAKE) {
        x->waiting = false;
        tide__http_loop_wake(x);
    }
}

void tide_http_set_write_deadline(struct tide_http_exchange *x, int64_t deadline_ms,
                                  const _Atomic bool *canceled)
{
    x->deadline_ms = deadline_ms;
    x->canceled = canceled;
}

/* Returns why a blocked write must give up, or TIDE_OK. */
static enum tide_err check_wait(const struct tide_http_exchange *x)
{
    if (tide_http_disconnected(x) ||
        (x->canceled != NULL && atomic_load_explicit(x->canceled, memory_order_relaxed)))
        return TIDE_ERR_CANCELED;
    if (x->deadline_ms > 0 && tide_clock_mono_ms() > x->deadline_ms)
        return TIDE_ERR_TIMEOUT;
    return TIDE_OK;
}

/* Waits briefly for the client to receive something. If it does not, the thread is marked as
 * stalled, so that the pool replaces it. */
static void wait_locked(struct tide_http_exchange *x, bool *stalls)
{
    const size_t unsent = x->unsent;

    tide_cond_wait_ms(&x->drained, &x->lock, WAIT_POLL_MS);
    if (*stalls || x->unsent < unsent)
        return;
    pthread_mutex_unlock(&x->lock);
    *stalls = tide__http_pool_stall();
    pthread_mutex_lock(&x->lock);
}

/* Passes bytes to the event loop, which sends them unchanged. */
static enum tide_err enqueue_bytes(struct tide_http_exchange *x, struct tide_slice bytes)
{
    enum tide_err err = TIDE_OK;
    bool stalls = false;

    pthread_mutex_lock(&x->lock);
    TIDE_ASSERT(x->state == TIDE__HTTP_STREAMING);
    TIDE_ASSERT(!x->ended);
    while (bytes.len > 0 && err == TIDE_OK) {
        const size_t now = stream_room(x, bytes.len);

        if (tide_http_disconnected(x)) {
            err = TIDE_ERR_CANCELED;
        } else if (now == 0) {
            err = check_wait(x);
            if (err == TIDE_OK)
                wait_locked(x, &stalls);
        } else {
            tide_buf_add(&x->pending, bytes.ptr, now);
            err = tide_buf_ok(&x->pending);
            x->unsent += err == TIDE_OK ? now : 0;
            bytes = (struct tide_slice){bytes.ptr + now, bytes.len - now};
            wake_locked(x);
        }
    }
    pthread_mutex_unlock(&x->lock);
    if (stalls)
        tide__http_pool_resume();
    return err;
}

static enum tide_err encode(struct tide_http_exchange *x, struct tide_slice bytes, bool last)
{
    enum tide_err err;

    x->encoded.len = 0;
    err = tide__http_encode(x->encoder, bytes, last, &x->encoded);
    return err == TIDE_OK ? enqueue_bytes(x, tide_buf_view(&x->encoded)) : err;
}

enum tide_err tide_http_write(struct tide_http_exchange *x, struct tide_slice bytes)
{
    if (x->is_replaced)
        return TIDE_ERR_CANCELED;
    return x->encoder != NULL ? encode(x, bytes, false) : enqueue_bytes(x, bytes);
}

void tide_http_end(struct tide_http_exchange *x, bool complete)
{
    if (x->is_replaced) {
        tide__http_respond_refusal(x);
        return;
    }
    if (x->encoder != NULL && complete)
        complete = encode(x, (struct tide_slice){NULL, 0}, true) == TIDE_OK;
    tide__http_encoder_free(x->encoder);
    pthread_mutex_lock(&x->lock);
    TIDE_ASSERT(x->state == TIDE__HTTP_STREAMING);
    TIDE_ASSERT(!x->ended);
    x->ended = true;
    x->complete = complete && !x->pending.failed;
    x->disconnect_fn = NULL;
    tide__http_loop_wake_unlock(x); /* From here on x may have been freed. */
}

/* ---- Responses of the server itself ---- */

void tide__http_refuse(struct tide_http_exchange *x, int status, const char *format, ...)
{
    struct tide_diag text = {""};
    va_list args;

    if (x->refused != 0)
        return;
    va_start(args, format);
    vsnprintf(text.text, sizeof(text.text), format, args);
    va_end(args);
    x->refused = status;
    tide_buf_str(&x->why, text.text);
    body_free(x);
}

static bool has_plain_errors(const struct tide_http_exchange *x)
{
    const char *prefix = x->server->options.plain_errors_prefix;

    return prefix != NULL && tide_slice_starts(x->path, tide_slice_str(prefix));
}

/* Calls options.rejected. Returns the content type of the body that it has written, or NULL. */
static const char *report_rejection(struct tide_http_exchange *x, struct tide_buf *body)
{
    const struct tide_http_options *options = &x->server->options;
    const struct tide_http_rejection rejection = {.route =
                                                      x->route != NULL ? &x->route->route : NULL,
                                                  .status = x->refused,
                                                  .message = (const char *)x->why.ptr,
                                                  .is_authorized = x->is_authorized};

    return options->rejected == NULL || x->was_handled
               ? NULL
               : options->rejected(options->rejected_context, x, &rejection, body);
}

/* Creates headers and body of the response from x->refused and x->why. Returns the content type. */
static const char *refusal_body(struct tide_http_exchange *x, struct tide_buf *body)
{
    const char *type = "text/plain; charset=utf-8", *custom_type;

    tide_buf_byte(&x->why, '\0');
    tide_buf_byte(&x->allow, '\0');
    if ((x->refused == 405 || x->refused == 204) && !x->allow.failed)
        tide_http_add_header(x, "Allow", (const char *)x->allow.ptr);
    if (x->refused == 204)
        return NULL;
    if (x->refused == 503)
        tide_http_add_header(x, "Retry-After", "1");
    if (x->why.failed)
        return type;
    custom_type = report_rejection(x, body);
    if (custom_type != NULL)
        return custom_type;
    if (x->stream != NULL)
        tide_buf_str(body, (const char *)x->why.ptr);
    else if (x->server->options.error_body != NULL && !has_plain_errors(x))
        x->server->options.error_body(x->refused, (const char *)x->why.ptr, body, &type);
    else
        tide_buf_printf(body, "%s\n", (const char *)x->why.ptr);
    return type;
}

void tide__http_respond_refusal(struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    const char *type = refusal_body(x, &body);

    pthread_mutex_lock(&x->lock);
    set_head(x, x->refused, type);
    x->response = body;
    x->disconnect_fn = NULL;
    x->state = TIDE__HTTP_RESPONDED;
    if (x->dispatched)
        tide__http_loop_wake_unlock(x);
    else
        pthread_mutex_unlock(&x->lock);
}
