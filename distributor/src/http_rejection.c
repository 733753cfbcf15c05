/* Writes that the HTTP server rejects by itself: for their size, their credentials or their path,
 * or because it is overloaded. */
#include "content_negotiation_private.h"
#include "logs/routes_private.h"
#include "otlp/response_private.h"

static bool is_otlp(struct tide_slice pattern)
{
    return tide_slice_find(pattern, TIDE_SLICE("/v1/metrics")) != SIZE_MAX ||
           tide_slice_find(pattern, TIDE_SLICE("/v1/logs")) != SIZE_MAX ||
           tide_slice_find(pattern, TIDE_SLICE("/v1/traces")) != SIZE_MAX;
}

const char *tide_distributor_http_rejected(void *context, struct tide_http_exchange *x,
                                           const struct tide_http_rejection *rejection,
                                           struct tide_buf *body)
{
    const struct tide_http_route *route = rejection->route;
    const struct tide_slice pattern = tide_slice_str(route != NULL ? route->path : "");

    if (route != NULL && route->context != context)
        return NULL;
    tide__rejection_report(context, x, rejection);
    if (route != NULL && route->handler == tide__handle_elasticsearch)
        return tide__elasticsearch_error(x, rejection->status, rejection->message, body);
    if (!is_otlp(pattern))
        return NULL;
    return tide__is_media_type(tide_http_header(x, "Content-Type"), "application/json")
               ? tide__otlp_respond_json(rejection->status, rejection->message, "", 0, body)
               : tide__otlp_respond_protobuf(rejection->status, rejection->message, 0, body);
}
