/* Counts and logs a write that was rejected before it became a request of the distributor. */
#include "request_private.h"

#include "tide/tenant/tenant.h"

static bool has(struct tide_slice text, const char *part)
{
    return tide_slice_find(text, tide_slice_str(part)) != SIZE_MAX;
}

/* Returns whether a request without a route seems to come from a sender with a wrong URL. */
static bool looks_like_a_write(const struct tide_http_exchange *x)
{
    const struct tide_slice type = tide_http_header(x, "Content-Type"), path = tide_http_path(x);

    return path.len > 0 && !tide_slice_eq(tide_http_method(x), TIDE_SLICE("GET")) &&
           (has(type, "protobuf") || has(type, "json") || has(path, "/Export") ||
            tide_http_header(x, "Content-Encoding").len > 0);
}

static enum tide_signal_id signal_of(const struct tide_http_route *route)
{
    if (route == NULL)
        return TIDE_SIGNALS;
    if (route->pool == TIDE_HTTP_POOL_WRITE)
        return TIDE_SIGNAL_METRICS;
    return has(tide_slice_str(route->path), "trace") || has(tide_slice_str(route->path), "spans")
               ? TIDE_SIGNAL_TRACES
               : TIDE_SIGNAL_LOGS;
}

void tide__rejection_report(struct tide_distributor *distributor,
                            const struct tide_http_exchange *x,
                            const struct tide_http_rejection *rejection)
{
    const struct tide_slice named = tide_http_header(x, "X-Scope-OrgID");
    const struct tide__client_errors errors = {.counts[TIDE__CLIENT_ERROR_REQUEST_INVALID] =
                                                   rejection->status != 429};
    struct tide__sender sender = {.address = tide_http_peer(x),
                                  .agent = tide_http_header(x, "User-Agent"),
                                  .tenant = named.len > 0 ? named : tide_http_tenant(x),
                                  .is_unverified = !rejection->is_authorized};
    struct tide_diag text = {{0}};

    if (rejection->route == NULL && !looks_like_a_write(x))
        return;
    if (tide_tenant_check("X-Scope-OrgID", sender.tenant, NULL) != TIDE_OK)
        sender.tenant = TIDE_SLICE("");
    tide_diag_set(&text, "%.*s: %s%s", TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_http_path(x), 100)),
                  rejection->message, rejection->status == 413 ? " (write.max_recv_msg_size)" : "");
    tide__request_report(distributor, &sender,
                         &(struct tide__sent){.signal = signal_of(rejection->route),
                                              .status = rejection->status,
                                              .text = text.text,
                                              .has_failed = true,
                                              .errors = &errors});
}
