/* What happens to a request between its head and its handler, in HTTP/1.1 and in gRPC: it is
 * checked, its body is stored within its tenant's share of memory, and it is passed to its pool.
 * All of this runs on the event loop. */
#include "event_loop_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/mem.h"

/* Room allocated for a body before any of it has arrived. Content-Length is only a claim of the
 * sender. */
#define BODY_BYTES_FIRST ((size_t)64 << 10)
/* Memory that an open gRPC call takes beside its head and its message. One connection can have many
 * calls, so their tenant pays for it. That bounds the open calls of each tenant. */
#define CALL_BYTES ((size_t)4 << 10)
/* A body that holds memory must bring at least this much in each sixth of the time allowed for a
 * whole request. */
#define LEAST_BYTES ((size_t)16 << 10)
#define LEAST_PARTS 6
/* While the server is stopping, requests that are being received get this much time to complete. */
#define STOP_READ_MS 1000
/* The large writes of a tenant that are read at a time have one part in this many of the write
 * limit. With their decoded copies they take a few times that, which must leave most of the room
 * between a flood of series and the write limit. */
#define TURNS_WRITE_LIMIT_PART 64u
/* Without memory pressure they have this part. The pressure is measured too late for a burst. */
#define BURST_WRITE_LIMIT_PART 8u
/* A write is large from one part in this many of the write limit on. Dozens of smaller ones fit, so
 * the scrapes of a tenant do not wait behind its imports. */
#define LARGE_WRITE_LIMIT_PART 2048u
/* A write waits for its turn for one part in this many of the time allowed for a whole request. By
 * default that is 4 s. Some senders give up after 5 s, and a slow upload may have the turn. */
#define TURN_WAIT_PART 15

/* ---- The body ---- */

enum tide__http_quotas tide__http_body_quota(const struct tide_http_exchange *x)
{
    if (x->route != NULL && x->route->route.pool == TIDE_HTTP_POOL_WRITE)
        return TIDE__HTTP_QUOTA_WRITES;
    if (x->route != NULL && x->route->route.pool == TIDE_HTTP_POOL_LOGS)
        return TIDE__HTTP_QUOTA_LOGS;
    return TIDE__HTTP_QUOTA_OTHERS;
}

bool tide__http_body_room(struct tide_http_exchange *x, size_t len)
{
    const size_t needed = x->body.len + len;
    size_t wanted = x->body.capacity * 2;
    uint8_t *moved;

    if (!tide__http_reservation_grow(&x->reservation, x->text_held + needed)) {
        tide__http_refuse(x, 503, "the memory for request bodies is used up");
        return false;
    }
    if (needed <= x->body.capacity)
        return true;
    if (wanted < BODY_BYTES_FIRST && x->stream == NULL)
        wanted = BODY_BYTES_FIRST;
    if (x->head.body_bytes > 0 && wanted > x->head.body_bytes)
        wanted = (size_t)x->head.body_bytes;
    if (wanted < needed)
        wanted = needed;
    /* Does not use the buffer's own doubling, which could exceed the announced size. */
    struct tide_memory_consumer *outer = tide_memory_work_for(x->reservation.quota->consumer);

    moved = tide_mem_realloc(x->body.ptr, wanted);
    tide_memory_work_for(outer);
    if (moved == NULL) {
        tide__http_refuse(x, 503, "out of memory");
        return false;
    }
    x->body.ptr = moved;
    x->body.capacity = wanted;
    return true;
}

/* Returns the limit of the route, or the whole memory for bodies if that is less. Larger bodies can
 * never be accepted, so their senders must not be told to try again. */
static size_t body_bytes_max(const struct tide_http_exchange *x)
{
    const uint64_t all = x->reservation.quota->bytes_max;
    const uint64_t room = all > x->text_held ? all - x->text_held : 0;
    const size_t allowed = x->route != NULL ? x->route->route.body_bytes_max : 0;

    return allowed < room ? allowed : (size_t)room;
}

void tide__http_body_check_length(struct tide_http_exchange *x)
{
    if (x->head.body_bytes > body_bytes_max(x))
        tide__http_refuse(x, 413, "request body has %llu bytes, at most %zu are accepted",
                          (unsigned long long)x->head.body_bytes, body_bytes_max(x));
}

void tide__http_body_add(struct tide_http_exchange *x, struct tide_slice bytes)
{
    if (x->refused == 0 && bytes.len > body_bytes_max(x) - x->body.len)
        tide__http_refuse(x, 413, "request body has more than %zu bytes", body_bytes_max(x));
    if (x->refused != 0 || !tide__http_body_room(x, bytes.len)) {
        x->discarded += bytes.len;
        return;
    }
    memcpy(x->body.ptr + x->body.len, bytes.ptr, bytes.len);
    x->body.len += bytes.len;
}

/* ---- Turns ----
 *
 * A sender that is behind opens dozens of requests at once. Together they could fill the memory of
 * a small process, which would then refuse all writes, and get them again. So large writes take
 * turns, unless memory is plentiful. One that waits is not read, so its body stays with the
 * sender and in the socket's buffer. */

static bool needs_turn(const struct tide_http_exchange *x, uint64_t write_limit)
{
    return x->refused == 0 && write_limit > 0 && x->head.body_bytes > BODY_BYTES_FIRST &&
           x->head.body_bytes > write_limit / LARGE_WRITE_LIMIT_PART &&
           tide__http_body_quota(x) == TIDE__HTTP_QUOTA_WRITES;
}

static bool is_turn(const struct tide_http_exchange *x, const struct tide__http_turns *turns,
                    uint64_t write_limit, int64_t now_ms)
{
    const uint64_t bytes = atomic_load_explicit(&turns->bytes, memory_order_relaxed);

    if (atomic_load_explicit(&x->server->draining_since_ms, memory_order_relaxed) > 0 ||
        (tide_memory_budget_decision().pressure < TIDE_PRESSURE_MODERATE &&
         bytes < write_limit / BURST_WRITE_LIMIT_PART) ||
        now_ms - x->started_ms >=
            (int64_t)x->server->options.request_timeout_s * 1000 / TURN_WAIT_PART)
        return true;
    /* A new request does not overtake those that wait. */
    if (x->turn == TIDE__HTTP_TURN_NONE &&
        atomic_load_explicit(&turns->waiting, memory_order_relaxed) > 0)
        return false;
    return bytes < write_limit / TURNS_WRITE_LIMIT_PART;
}

bool tide__http_turn_take(struct tide_http_exchange *x, int64_t now_ms)
{
    struct tide__http_turns *turns = &x->server->turns[x->reservation.bucket];
    const uint64_t write_limit = tide_memory_budget_stats().write_limit_bytes;

    if (!needs_turn(x, write_limit))
        return true;
    if (is_turn(x, turns, write_limit, now_ms)) {
        tide__http_turn_end(x);
        atomic_fetch_add_explicit(&turns->bytes, x->head.body_bytes, memory_order_relaxed);
        x->turn = TIDE__HTTP_TURN_TAKEN;
    } else if (x->turn == TIDE__HTTP_TURN_NONE) {
        TIDE_CODE_PROBE("memory: a large write waits for its turn");
        atomic_fetch_add_explicit(&turns->waiting, 1, memory_order_relaxed);
        x->turn = TIDE__HTTP_TURN_AWAITED;
    }
    return x->turn == TIDE__HTTP_TURN_TAKEN;
}

void tide__http_turn_end(struct tide_http_exchange *x)
{
    struct tide__http_turns *turns = &x->server->turns[x->reservation.bucket];

    if (x->turn == TIDE__HTTP_TURN_AWAITED)
        atomic_fetch_sub_explicit(&turns->waiting, 1, memory_order_relaxed);
    if (x->turn == TIDE__HTTP_TURN_TAKEN)
        atomic_fetch_sub_explicit(&turns->bytes, x->head.body_bytes, memory_order_relaxed);
    x->turn = TIDE__HTTP_TURN_NONE;
}

/* ---- From the head to the pool ---- */

bool tide__http_request_log_in(struct tide_http_exchange *x)
{
    /* Meanwhile a long head uses the share of the client's address. */
    x->reservation.quota = &x->server->quotas[TIDE__HTTP_QUOTA_OTHERS];
    x->reservation.bucket = x->conn->address;
    /* A stopping server waits for no further threads. */
    if (atomic_load_explicit(&x->server->draining_since_ms, memory_order_relaxed) > 0)
        tide__http_refuse(x, 503, "shutting down");
    else if (x->head_bytes > TIDE__HTTP_SCRATCH_BYTES &&
             !tide__http_reservation_grow(&x->reservation, x->head_bytes))
        tide__http_refuse(x, 503, "the memory for long requests is used up");
    if (x->refused != 0)
        return false;
    x->dispatched = true;
    if (tide__http_log_in(x))
        return true;
    x->dispatched = false;
    tide__http_refuse(x, 503, "too many passwords are being checked");
    return false;
}

/* Determines whose share of memory the request uses: that of its tenant. A refused one, whose
 * sender may be unauthenticated, uses that of the client's address. */
static void open_reservation(struct tide_http_exchange *x)
{
    tide__http_reservation_release(&x->reservation);
    x->reservation.quota = &x->server->quotas[tide__http_body_quota(x)];
    x->reservation.bucket =
        x->refused != 0 ? x->conn->address : tide__http_quota_bucket(tide__http_billed_tenant(x));
    if (x->stream != NULL)
        x->text_held = x->head_bytes + CALL_BYTES;
    else if (x->head_bytes > TIDE__HTTP_SCRATCH_BYTES)
        x->text_held = x->head_bytes;
    if (!tide__http_reservation_grow(&x->reservation, x->text_held))
        tide__http_refuse(x, 503, "the memory for %s is used up",
                          x->stream != NULL ? "open calls" : "long requests");
}

void tide__http_request_check(struct tide_http_exchange *x)
{
    x->state = TIDE__HTTP_READING; /* No other thread has the exchange. */
    tide__http_authorize(x);
    x->is_authorized = x->refused == 0;
    open_reservation(x);
    if (atomic_load_explicit(&x->server->draining_since_ms, memory_order_relaxed) > 0)
        tide__http_refuse(x, 503, "shutting down");
    tide__http_body_check_length(x);
}

bool tide__http_request_queue(struct tide_http_exchange *x)
{
    struct tide_http_server *server = x->server;
    enum tide_http_pool pool;

    if (x->refused != 0)
        return false;
    pool = x->route->route.pool;
    x->queued_ns = tide_clock_mono_ns();
    x->id = atomic_fetch_add_explicit(&server->last_id, 1, memory_order_relaxed) + 1;
    x->state = TIDE__HTTP_RUNNING; /* No other thread has the exchange yet. */
    x->dispatched = true;
    if (tide__http_pool_push(&server->pools[pool], x))
        return true;
    x->dispatched = false;
    x->state = TIDE__HTTP_READING;
    tide_metric_add(&tide__http_queue_full[pool], 1);
    tide__http_refuse(x, 503, "too many requests are waiting");
    return false;
}

/* ---- Timeouts ---- */

/* Returns whether a body arrives too slowly for the memory it holds, which others may need. */
static bool is_too_slow(struct tide_http_exchange *x, int64_t now_ms)
{
    const size_t came = x->body.len - x->rate_checked_len;

    if (x->rate_checked_ms == 0)
        x->rate_checked_ms = x->started_ms;
    if (now_ms - x->rate_checked_ms <
        (int64_t)x->server->options.request_timeout_s * 1000 / LEAST_PARTS)
        return false;
    x->rate_checked_ms = now_ms;
    x->rate_checked_len = x->body.len;
    return x->body.len > BODY_BYTES_FIRST && came < LEAST_BYTES;
}

int tide__http_request_timeout(const struct tide__http_conn *conn, struct tide_http_exchange *x,
                               int64_t now_ms, const char **why)
{
    const struct tide_http_server *server = conn->loop->server;
    const int64_t stopping_ms =
        atomic_load_explicit(&server->draining_since_ms, memory_order_relaxed);
    const int64_t began_ms = x != NULL ? x->started_ms : conn->since_ms;
    const bool stops = stopping_ms > 0 && now_ms - stopping_ms > STOP_READ_MS;
    const bool is_late = now_ms - began_ms > (int64_t)server->options.request_timeout_s * 1000;

    if (!stops && !is_late && (x == NULL || !is_too_slow(x, now_ms)))
        return 0;
    tide_metric_add(&tide__http_timeouts, 1);
    /* A stop is not the sender's fault, and after 503 the sender tries again. */
    *why = stops ? "shutting down" : "the request took too long to arrive";
    return stops ? 503 : 408;
}
