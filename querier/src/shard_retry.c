/* Handles shards that do not respond. The query is evaluated again until they do, or the response
 * names them. */
#include "querier_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* A shard has a new leader within seconds. The pause grows, so that many waiting queries do not
 * keep the other shards busy. */
#define PAUSE_MS_MIN 10
#define PAUSE_MS_MAX 500
/* During a pause, the call is checked this often for cancellation. */
#define LOOK_MS 10

TIDE_COUNTER(again, "tide_querier_query_retries_total", "",
             "Queries retried because a shard was unavailable.");
TIDE_COUNTER(partial, "tide_querier_partial_responses_total", "",
             "Partial responses, returned without the data of unavailable shards.");

/* ---- Again ---- */

static enum tide_err wait_ms(const struct call *call, int64_t ms)
{
    enum tide_err err = TIDE_OK;

    for (; ms > 0 && err == TIDE_OK; ms -= LOOK_MS) {
        tide_clock_sleep_ms(ms < LOOK_MS ? ms : LOOK_MS);
        err = tide_query_check(&call->limits);
    }
    return err;
}

/* Resets the counts to those of a new call. */
static void forget(struct call *call)
{
    atomic_store_explicit(&call->limits.samples, 0, memory_order_relaxed);
    atomic_store_explicit(&call->limits.series, 0, memory_order_relaxed);
    atomic_store_explicit(&call->limits.refused_bytes, 0, memory_order_relaxed);
    call->diag.text[0] = '\0';
    tide__missing_forget(call);
}

bool tide__call_retry(struct call *call, enum tide_err *err, const struct tide_diag *why)
{
    enum tide_err waited;
    int64_t delay_ms;

    if ((*err != TIDE_ERR_UNAVAILABLE && *err != TIDE_ERR_NOT_LEADER) ||
        atomic_load(&call->limits.shard_lost))
        return false;
    delay_ms = tide_backoff_ms(call->retries++, PAUSE_MS_MIN, PAUSE_MS_MAX);
    /* call->diag names the shard, which says more than that the time is up. */
    if (tide_clock_mono_ms() + delay_ms >= call->limits.deadline_mono_ms)
        return false;
    waited = wait_ms(call, delay_ms);
    if (waited == TIDE_ERR_CANCELED) {
        call->diag.text[0] = '\0';
        *err = tide_diag_err(&call->diag, waited, "query was canceled in expression evaluation");
    }
    if (waited != TIDE_OK)
        return false;
    call->retry_reason = *why;
    forget(call);
    tide_metric_add(&again, 1);
    return true;
}

bool tide__call_retry_unless_replaying(struct call *call, enum tide_err *err)
{
    return !atomic_load(&call->limits.is_incomplete) && tide__call_retry(call, err, &call->diag);
}

/* ---- Missing ---- */

static void note_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct call *call = context;
    struct missing_shard *found = NULL;

    pthread_mutex_lock(&call->missing_lock);
    for (size_t i = 0; i < call->missing_count && found == NULL; i++)
        if (call->missing[i].shard == shard)
            found = &call->missing[i];
    if (found == NULL &&
        tide_mem_grow((void **)&call->missing, &call->missing_capacity, call->missing_count + 1,
                      sizeof(*call->missing)) == TIDE_OK) {
        found = &call->missing[call->missing_count++];
        *found = (struct missing_shard){.shard = shard, .why = why};
        if (detail != NULL && detail[0] != '\0')
            tide_diag_set(&found->detail, "%s", detail);
    } else if (found == NULL) {
        call->missing_overflow = true;
    }
    pthread_mutex_unlock(&call->missing_lock);
}

static void allow_missing(struct call *call)
{
    call->partial = true;
    call->limits.missing = note_missing;
    call->limits.missing_context = call;
}

enum tide_err tide__call_partial(struct call *call)
{
    enum tide_err err =
        tide_http_api_param_bool(call->x, "partial_response", &call->partial, &call->diag);

    if (err == TIDE_OK && call->partial)
        allow_missing(call);
    return err;
}

bool tide__call_retry_partial(struct call *call, enum tide_err err)
{
    if ((err != TIDE_ERR_CORRUPT && err != TIDE_ERR_IO) || call->partial ||
        tide__param_text(call, "partial_response").len > 0)
        return false;
    forget(call);
    allow_missing(call);
    return true;
}

void tide__missing_forget(struct call *call)
{
    call->missing_count = 0;
    call->missing_overflow = false;
    atomic_store(&call->limits.is_incomplete, false);
}

static int compare(const void *a, const void *b)
{
    const struct missing_shard *x = a, *y = b;

    return (x->shard > y->shard) - (x->shard < y->shard);
}

bool tide__missing_any(const struct call *call)
{
    return call->missing_count > 0 || call->missing_overflow ||
           atomic_load(&call->limits.is_incomplete);
}

enum tide_err tide__call_require_complete(struct call *call)
{
    return atomic_load(&call->limits.is_incomplete)
               ? tide_diag_err(&call->diag, TIDE_ERR_UNAVAILABLE, TIDE__STILL_REPLAYING)
               : TIDE_OK;
}

void tide__missing_write(struct call *call, struct tide_json *json)
{
    struct tide_buf text = {0};

    if (!tide__missing_any(call))
        return;
    tide_metric_add(&partial, 1);
    tide_sort(call->missing, call->missing_count, sizeof(*call->missing), compare);
    for (size_t i = 0; i < call->missing_count; i++) {
        const struct missing_shard *m = &call->missing[i];

        text.len = 0;
        tide_buf_printf(&text, "partial response: shard %u did not respond: %s", m->shard,
                        m->detail.text[0] != '\0' ? m->detail.text : tide_err_text(m->why));
        tide_json_string(json, tide_buf_view(&text));
    }
    if (call->missing_overflow)
        tide_json_str(json, "partial response: more shards did not respond");
    if (atomic_load(&call->limits.is_incomplete))
        tide_json_str(json, "partial response: " TIDE__STILL_REPLAYING);
    tide_buf_deinit(&text);
}
