/* Live tail. It is a subscription (tide/http/subscription.h), so each poll is a call of its own,
 * with the queue, the deadline and the limits of a query. */
#include "loki_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/http/subscription.h"

#define POLL_MS 200
/* The same as in Loki. */
#define DELAY_MS_MAX 5000
/* The server copies a message into its frame, and that into the output of the connection. */
#define MESSAGE_COPIES 3u

TIDE_GAUGE(tails, "tide_querier_tails", "", "Open live tails of logs.");

struct tail {
    struct tide_querier *querier;
    struct share *share; /* NULL until the tail counts towards the tenant's limit. */
    struct tide_logs_tail *entries;
    struct tide_query_limits limits; /* Only the tenant's budget, and the consumer. */
    struct tide_memory_consumer consumer;
    struct tide_query_memory memory; /* For what `entries` keeps, and the last message. */
    struct tide_buf tenant;
    int64_t pause_ms;
    int64_t polled_ms; /* The last poll that succeeded; monotonic. */
    bool has_more;     /* The last poll has left entries for the next. */
};

static void tail_free(void *state)
{
    struct tail *tail = state;

    if (tail->share != NULL) {
        tide_query_memory_deinit(&tail->memory);
        tide_memory_consumer_end(&tail->consumer);
        tide__share_remove_tail(tail->querier, tail->share);
        tide_metric_add(&tails, -1);
    }
    tide_logs_tail_free(tail->entries);
    tide_buf_deinit(&tail->tenant);
    tide_mem_free(tail);
}

static enum tide_err count_tail(struct call *call, struct tail *tail)
{
    if (!tide__share_add_tail(call->querier, call->share, call->bounds.tails_max)) {
        call->refused_by = "max_concurrent_tail_requests";
        return tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                             "max concurrent tail requests limit exceeded: the limit is %llu "
                             "(max_concurrent_tail_requests in logs or limits.tenants)",
                             (unsigned long long)call->bounds.tails_max);
    }
    tail->share = call->share;
    tail->memory.limits = &tail->limits;
    tail->limits.budget = tide__share_budget(call->share);
    tide_memory_consumer_begin(&tail->consumer, TIDE_MEMORY_QUERY, &tail->limits.canceled);
    tail->limits.consumer = &tail->consumer;
    tide_metric_add(&tails, 1);
    return TIDE_OK;
}

static enum tide_err tail_init(struct call *call, struct tail *tail)
{
    /* Before the default start is set, which may be as long ago as the limit allows. */
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_logs_params params;
    enum tide_err err = tide__loki_params(call, &params);

    tail->querier = call->querier;
    call->limits.missing = NULL; /* A partial response would lose entries. */
    tide_buf_slice(&tail->tenant, call->tenant);
    if (err == TIDE_OK)
        err = tide_buf_ok(&tail->tenant);
    if (err == TIDE_OK)
        err = tide__param_duration(call, "delay_for", false, 0, &tail->pause_ms);
    if (err == TIDE_OK && (tail->pause_ms < 0 || tail->pause_ms > DELAY_MS_MAX))
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "invalid parameter \"delay_for\": it must be from 0 to 5 seconds");
    if (tail->pause_ms < POLL_MS)
        tail->pause_ms = POLL_MS;
    if (err == TIDE_OK)
        err = tide__loki_entry_limit(call, "limit", &params);
    if (err == TIDE_OK)
        err = tide__logql_admit(call, &params, true);
    if (err == TIDE_OK) /* A tail ignores `end`. */
        err = tide__range_check(call, now_ms - tide_logs_ms(params.start_ns));
    if (err == TIDE_OK)
        err = count_tail(call, tail);
    if (err == TIDE_OK)
        err = tide_logs_tail_new(call->querier->options.logs, &params, &tail->entries, &call->diag);
    return err;
}

/* Charges what a tail keeps until its next poll, which comes when the client has the message. */
static enum tide_err charge(struct tail *tail, const struct tide_buf *message,
                            struct tide_diag *diag)
{
    if (tide_query_memory_hold(&tail->memory, tide_logs_tail_bytes(tail->entries) +
                                                  MESSAGE_COPIES * message->len) == TIDE_OK)
        return TIDE_OK;
    if (atomic_load(&tail->limits.refused_verdict) != TIDE_MEMORY_GRANTED)
        return tide_diag_err(diag, TIDE_ERR_LIMIT,
                             "the querier has too little memory for the tail");
    return tide_diag_err(
        diag, TIDE_ERR_LIMIT,
        "the queries and tails of this tenant need too much memory (query.max_total_memory)");
}

struct writing {
    struct tail *tail;
    const struct tide_buf *message;
    struct tide_diag *diag;
    enum tide_err err;
};

static bool charge_entry(void *context)
{
    struct writing *writing = context;

    writing->err = charge(writing->tail, writing->message, writing->diag);
    return writing->err == TIDE_OK;
}

static enum tide_err write_message(struct call *call, struct tail *tail,
                                   const struct tide_logs_result *result, struct tide_buf *message,
                                   struct tide_diag *diag)
{
    struct tide_json json = tide_json(message);
    struct streams streams;
    struct writing writing = {tail, message, diag, tide__streams_group(call, result, &streams)};

    if (writing.err == TIDE_OK && (result->hit_count > 0 || result->misses_late_entries)) {
        tide_json_object_begin(&json);
        tide__streams_write(&streams, "streams", &json, charge_entry, &writing);
        if (writing.err == TIDE_OK && result->misses_late_entries) {
            /* Loki's dropped_entries would need the labels and the time of each. */
            tide_json_field_array(&json, "warnings");
            tide_json_str(&json, "the tail fell behind a flush, and may have missed late entries");
            tide_json_array_end(&json);
        }
        if (writing.err == TIDE_OK)
            tide_json_object_end(&json);
    }
    tide__list_deinit(&streams.entries);
    return writing.err;
}

/* Writes the new entries as a message, if there are any. Errors are explained in diag. */
static enum tide_err poll_tail(struct call *call, struct tail *tail, struct tide_buf *message,
                               struct tide_diag *diag)
{
    struct tide_logs_result *result = NULL;
    enum tide_err err;

    diag->text[0] = '\0';
    tail->has_more = false;
    err = charge(tail, message, diag); /* The last message is gone. */
    if (err == TIDE_OK)
        err = tide_logs_tail_poll(tail->entries, &call->limits, &result, &tail->has_more, diag);
    if (err != TIDE_OK)
        return err;
    tail->polled_ms = tide_clock_mono_ms();
    err = charge(tail, message, diag);
    if (err == TIDE_OK)
        err = write_message(call, tail, result, message, diag);
    tide_logs_result_free(result);
    return err;
}

/* The first poll comes before the response, so a client gets all that it writes after that. */
static enum tide_err subscribe(struct call *call, struct tail *tail, struct tide_buf *message)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = tail_init(call, tail);

    if (err != TIDE_OK)
        return err;
    do
        err = poll_tail(call, tail, message, &diag);
    while (tide__call_retry(call, &err, &diag));
    return err == TIDE_OK ? tide_http_subscribe(call->x, tail, tail_free, &call->diag)
                          : tide__evaluation_error(call, err, &diag);
}

static enum tide_err follow(struct call *call, struct tail *tail, struct tide_buf *message)
{
    struct tide_diag diag = {{0}};
    enum tide_err err;

    /* Without a header, the tenant is that of the user, which a reload may change. So may
     * the selectors that it has. */
    if (!tide_slice_eq(call->tenant, tide_buf_view(&tail->tenant)))
        return tide_diag_err(&call->diag, TIDE_ERR_FORBIDDEN,
                             "the user's tenant has changed, or its selectors");
    err = poll_tail(call, tail, message, &diag);
    /* The next poll is the retry, so no thread waits for a new leader. */
    if ((err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_NOT_LEADER) &&
        tide_clock_mono_ms() - tail->polled_ms < call->bounds.timeout_ms)
        return TIDE_OK;
    return err == TIDE_OK ? TIDE_OK : tide__evaluation_error(call, err, &diag);
}

enum tide_err tide__loki_tail(struct call *call)
{
    struct tail *tail = tide_http_subscription_state(call->x);
    const bool is_new = tail == NULL;
    struct tide_buf message = {0};
    enum tide_err err;

    if (is_new && (tail = tide_mem_new(sizeof(*tail))) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = is_new ? subscribe(call, tail, &message) : follow(call, tail, &message);
    if (err == TIDE_OK)
        tide_http_publish(call->x, &message, tail->has_more ? 0 : tail->pause_ms);
    else if (is_new)
        tail_free(tail);
    tide_buf_deinit(&message);
    return err;
}
