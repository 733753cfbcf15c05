/* Calls for operators: write blocks now, delete samples. Source: Prometheus documentation, "TSDB
 * Admin APIs". Prometheus needs a switch for them; here the HTTP server checks who may call them.
 */
#include "querier_private.h"

#include "tide/base/clock.h"

/* These calls have no deadline; they end when the client goes. */
#define DEADLINE_MS 3600000

/* Responds with the result of the store. Returns false if it is a failure. */
static void respond(struct call *call, enum tide_err err)
{
    struct tide_buf empty = {0};

    if (err != TIDE_OK)
        tide__call_fail(call, err);
    else
        tide_http_respond(call->x, 204, "application/json", &empty);
}

static bool begin(struct call *call, void *context, struct tide_http_exchange *x)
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

    if (!begin(&call, context, x))
        return;
    admin = call.querier->options.admin;
    if (tide_http_param(x, "wait", &text) && !tide_http_api_parse_bool(text, &wait))
        err = tide_diag_err(&call.diag, TIDE_ERR_INVALID, "invalid parameter \"wait\": \"%.*s\"",
                            TIDE_SLICE_ARGS(text));
    if (err == TIDE_OK)
        err = admin->compact(admin->context, wait, tide_clock_mono_ms() + DEADLINE_MS, &call.diag);
    respond(&call, err);
    tide__call_finish(&call);
}

void tide__handle_clean_tombstones(void *context, struct tide_http_exchange *x)
{
    const struct tide_querier_admin *admin;
    struct call call;

    if (!begin(&call, context, x))
        return;
    admin = call.querier->options.admin;
    respond(&call, admin->clean_tombstones(admin->context, tide_clock_mono_ms() + DEADLINE_MS,
                                           &call.diag));
    tide__call_finish(&call);
}

/* Reads the next match[]. Returns TIDE_END if there is none. */
static enum tide_err delete_next(struct call *call, size_t *at, struct tide_tombstone *tombstone)
{
    const struct tide_querier_admin *admin = call->querier->options.admin;
    struct tide_promql query;
    struct tide_slice text;
    struct tide_diag cause = {{0}};
    const bool first = *at == 0;
    enum tide_err err;

    if (tide_http_disconnected(call->x))
        return TIDE_ERR_CANCELED;
    if (!tide_http_param_next(call->x, "match[]", at, &text))
        return !first
                   ? TIDE_END
                   : tide_diag_err(&call->diag, TIDE_ERR_INVALID, "no match[] parameter provided");
    err = tide_promql_parse_selector(text, call->memory.arena, &query, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(&call->diag, err, "invalid parameter \"match[]\": %s", cause.text);
    tombstone->matchers = query.root->u.selector.matchers;
    tombstone->matcher_count = query.root->u.selector.matcher_count;
    err = admin->delete_series(admin->context, tombstone, tide_clock_mono_ms() + DEADLINE_MS,
                               &call->diag);
    tide_promql_release(&query);
    return err;
}

void tide__handle_delete_series(void *context, struct tide_http_exchange *x)
{
    struct tide_tombstone tombstone = {0};
    struct call call;
    size_t at = 0;
    enum tide_err err;

    if (!begin(&call, context, x))
        return;
    tombstone.tenant = call.tenant;
    err = tide_tenant_check("X-Scope-OrgID", call.tenant, &call.diag); /* Only one. */
    if (err == TIDE_OK)
        err = tide_tenant_writable(call.tenant, &call.diag);
    if (err == TIDE_OK)
        err = tide__param_range(&call, true, &tombstone.min_ms, &tombstone.max_ms);
    while (err == TIDE_OK)
        err = delete_next(&call, &at, &tombstone);
    respond(&call, err == TIDE_END ? TIDE_OK : err);
    tide__call_finish(&call);
}
