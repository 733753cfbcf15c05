#include "refusal_table_private.h"

enum waiting { FUTILE, HELPS };
enum reaction { DROPS, RETRIES, NEVER };

/* No sender may lose what would be stored later. And where waiting is futile, Prometheus and the
 * Collector must go on. vmagent retries until an operator has mended the cause. */
#define CHECK(name, waiting, plain, otlp_http, otlp_grpc, prometheus, vmagent, collector, reason)  \
    static_assert((waiting) == FUTILE ||                                                           \
                      ((prometheus) != DROPS && (vmagent) != DROPS && (collector) != DROPS),       \
                  #name ": a sender drops what would be stored later");                            \
    static_assert((waiting) == HELPS || ((prometheus) != RETRIES && (collector) != RETRIES),       \
                  #name ": a sender retries in vain");
TIDE__REFUSAL_MAP(CHECK)

#define ROW(name, waiting, plain, otlp_http, otlp_grpc, ...)                                       \
    [TIDE__REFUSAL_##name] = {waiting,                                                             \
                              {[TIDE__STATUSES_PLAIN] = plain,                                     \
                               [TIDE__STATUSES_OTLP_HTTP] = otlp_http,                             \
                               [TIDE__STATUSES_OTLP_GRPC] = otlp_grpc}},
static const struct {
    enum waiting waiting;
    int statuses[TIDE__STATUSES_OTLP_GRPC + 1];
} rows[] = {TIDE__REFUSAL_MAP(ROW)};

enum tide__refusal tide__request_refusal(enum tide_err err)
{
    switch (err) {
    case TIDE_ERR_NOT_FOUND:
        return TIDE__REFUSAL_UNKNOWN_PATH;
    case TIDE_ERR_MEDIA_TYPE:
        return TIDE__REFUSAL_MEDIA_TYPE;
    case TIDE_ERR_TOO_LARGE:
        return TIDE__REFUSAL_TOO_LARGE;
    case TIDE_ERR_DENIED:
        return TIDE__REFUSAL_UNAUTHENTICATED;
    case TIDE_ERR_FORBIDDEN:
        return TIDE__REFUSAL_FORBIDDEN;
    case TIDE_ERR_LIMIT:
        return TIDE__REFUSAL_TENANT_LIMIT;
    case TIDE_ERR_MEMORY_SHORT:
        return TIDE__REFUSAL_MEMORY_SHORT;
    default:
        break;
    }
    /* Each error says whether it is the client's, a failure of the server, or passing. */
    if (tide_err_http_status(err) < 500)
        return TIDE__REFUSAL_MALFORMED;
    return tide_err_http_status(err) == 500 ? TIDE__REFUSAL_INTERNAL : TIDE__REFUSAL_UNAVAILABLE;
}

enum tide__refusal tide__item_refusal(enum tide_err why)
{
    switch (why) {
    case TIDE_ERR_SERIES_LIMIT:
    case TIDE_ERR_METRIC_LIMIT:
    case TIDE_ERR_LIMIT: /* A head has a fixed limit, too. */
        return TIDE__REFUSAL_SERIES_LIMIT;
    case TIDE_ERR_MEMORY_LIMIT:
        return TIDE__REFUSAL_MEMORY_LIMIT;
    default:
        return tide_err_http_status(why) < 500 ? TIDE__REFUSAL_INVALID_ITEMS
                                               : tide__request_refusal(why);
    }
}

bool tide__waiting_helps(enum tide__refusal refusal)
{
    return rows[refusal].waiting == HELPS;
}

static int rank_of(enum tide_err err)
{
    if (err == TIDE_OK)
        return 0;
    if (err == TIDE_ERR_OVERLOADED || err == TIDE_ERR_STALE_ROUTING)
        return 2;
    return tide__waiting_helps(tide__request_refusal(err)) ? 3 : 1;
}

enum tide_err tide__deciding_error(enum tide_err earlier, enum tide_err later)
{
    return rank_of(later) > rank_of(earlier) ? later : earlier;
}

int tide__refusal_status(enum tide__refusal refusal, enum tide__statuses statuses)
{
    return rows[refusal].statuses[statuses];
}
