/* Calls for operators: write blocks now, erase deleted data. Source: Prometheus documentation,
 * "TSDB Admin APIs". Prometheus needs a switch for them; here the HTTP server checks who may call
 * them.
 */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"

/* These calls have no deadline; they end when the client goes. */
#define DEADLINE_MS 3600000
/* The default timeout of a wait for background work. */
#define AWAIT_IDLE_MS 60000

void tide__admin_respond(struct call *call, enum tide_err err)
{
    struct tide_buf empty = {0};

    if (err != TIDE_OK)
        tide__call_fail(call, err);
    else
        tide_http_respond(call->x, 204, "application/json", &empty);
}

bool tide__admin_begin(struct call *call, void *context, struct tide_http_exchange *x)
{
    if (tide__call_begin(call, context, x) != TIDE_OK)
        return false;
    if (call->querier->options.admin != NULL)
        return true;
    tide_diag_set(&call->diag, "no object store is configured (blocks.store)");
    tide__call_fail(call, TIDE_ERR_UNSUPPORTED);
    tide__call_finish(call);
    return false;
}

void tide__handle_compact(void *context, struct tide_http_exchange *x)
{
    const struct tide_querier_admin *admin;
    struct tide_slice text;
    struct call call;
    bool wait = false;
    enum tide_err err = TIDE_OK;

    if (!tide__admin_begin(&call, context, x))
        return;
    admin = call.querier->options.admin;
    if (tide_http_param(x, "wait", &text) && !tide_http_api_parse_bool(text, &wait))
        err = tide_diag_err(&call.diag, TIDE_ERR_INVALID, "invalid parameter \"wait\": \"%.*s\"",
                            TIDE_SLICE_ARGS(text));
    if (err == TIDE_OK)
        err = admin->compact(admin->context, wait, tide_clock_mono_ms() + DEADLINE_MS, &call.diag);
    tide__admin_respond(&call, err);
    tide__call_finish(&call);
}

void tide__handle_await_idle(void *context, struct tide_http_exchange *x)
{
    const struct tide_querier_admin *admin;
    struct call call;
    int64_t timeout_ms;
    enum tide_err err;

    if (!tide__admin_begin(&call, context, x))
        return;
    admin = call.querier->options.admin;
    /* The limit of queries does not apply. */
    err = tide__param_duration(&call, "timeout", false, AWAIT_IDLE_MS, &timeout_ms);
    if (err == TIDE_OK)
        err = admin->await_idle(admin->context, &call.limits.canceled,
                                tide_clock_mono_ms() + tide_min_i64(timeout_ms, DEADLINE_MS),
                                &call.diag);
    tide__admin_respond(&call, err);
    tide__call_finish(&call);
}

void tide__handle_clean_tombstones(void *context, struct tide_http_exchange *x)
{
    const struct tide_querier_admin *admin;
    struct call call;

    if (!tide__admin_begin(&call, context, x))
        return;
    admin = call.querier->options.admin;
    tide__admin_respond(&call, admin->clean_tombstones(
                                   admin->context, tide_clock_mono_ms() + DEADLINE_MS, &call.diag));
    tide__call_finish(&call);
}
