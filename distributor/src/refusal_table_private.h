/* The table of refusals: each reason for which a write is not stored, or not all of it. The code
 * takes its statuses from here, scripts/refusals.py makes docs/reference/refusals.md from it, and
 * tests/clients/test_refusals.py checks the last three columns against the real senders.
 *
 *   name        The member of enum tide__refusal.
 *   waiting     HELPS if the same request will be stored later, without anybody's doing. Otherwise
 *               FUTILE.
 *   plain       The status in remote write, and in all protocols without a column of their own.
 *   otlp_http   The status in OTLP over HTTP and in bulk requests of Elasticsearch. With 200, the
 *               body says what was refused.
 *   otlp_grpc   The HTTP status that the server turns into the code of OTLP over gRPC.
 *   prometheus, vmagent, collector
 *               Whether that sender RETRIES the request, DROPS it, or is NEVER refused for this
 *               reason. The Collector does the same over HTTP and gRPC.
 *   reason      What the reference says.
 *
 * A sender that retries sends nothing else on that queue meanwhile. */
#ifndef TIDE_DISTRIBUTOR_REFUSAL_TABLE_PRIVATE_H
#define TIDE_DISTRIBUTOR_REFUSAL_TABLE_PRIVATE_H

#include "tide/base/err.h"

/* clang-format off */
#define TIDE__REFUSAL_MAP(X)                                                                       \
    X(MALFORMED, FUTILE, 400, 400, 400, DROPS, DROPS, DROPS,                                       \
      "The request is malformed. Nothing is stored.")                                              \
    X(UNKNOWN_PATH, FUTILE, 404, 404, 404, DROPS, RETRIES, DROPS,                                  \
      "Its path is unknown.")                                                                      \
    X(MEDIA_TYPE, FUTILE, 415, 415, 415, DROPS, DROPS, DROPS,                                      \
      "Its type or encoding is not supported. Nothing is stored.")                                 \
    X(TOO_LARGE, FUTILE, 413, 413, 413, DROPS, RETRIES, DROPS,                                     \
      "It is too large. Nothing is stored.")                                                       \
    X(UNAUTHENTICATED, FUTILE, 401, 401, 401, DROPS, RETRIES, DROPS,                               \
      "Its credentials are missing or wrong.")                                                     \
    X(FORBIDDEN, FUTILE, 403, 403, 403, DROPS, RETRIES, DROPS,                                     \
      "Its user may not write this.")                                                              \
    X(TENANT_LIMIT, FUTILE, 400, 400, 400, DROPS, DROPS, DROPS,                                    \
      "Its tenant is new, and exceeds `limits.max_tenants`.")                                      \
    X(INVALID_ITEMS, FUTILE, 400, 200, 200, DROPS, DROPS, DROPS,                                   \
      "Some items are invalid or out of time, or exceed a limit or a share. The rest is stored.")  \
    X(SERIES_LIMIT, FUTILE, 400, 200, 200, DROPS, DROPS, DROPS,                                    \
      "New series exceed a series limit. The other samples are stored.")                           \
    X(MEMORY_LIMIT, FUTILE, 400, 200, 200, DROPS, DROPS, DROPS,                                    \
      "New series do not fit beside the live ones. The other samples are stored.")     \
    X(MEMORY_SHORT, HELPS, 503, 503, 503, RETRIES, RETRIES, RETRIES,                               \
      "New series fit, but wait until a flush has made room.")                      \
    X(SAMPLE_RATE, HELPS, 503, 503, 503, RETRIES, RETRIES, RETRIES,                                \
      "The tenant exceeds its rate of samples.")                                                   \
    X(BYTE_RATE, HELPS, 429, 429, 503, NEVER, NEVER, RETRIES,                                      \
      "The tenant exceeds its rate of lines or spans.")                                            \
    X(UNAVAILABLE, HELPS, 503, 503, 503, RETRIES, RETRIES, RETRIES,                                \
      "A shard has no leader, a queue, the memory or a disk is full, or the clock is wrong.")      \
    X(INTERNAL, HELPS, 500, 503, 503, RETRIES, RETRIES, RETRIES,                                   \
      "A disk or the program has failed.")
/* clang-format on */

enum tide__refusal {
#define TIDE__REFUSAL_ENUM(name, ...) TIDE__REFUSAL_##name,
    TIDE__REFUSAL_MAP(TIDE__REFUSAL_ENUM)
#undef TIDE__REFUSAL_ENUM
};

/* The column from which a protocol takes its statuses. */
enum tide__statuses { TIDE__STATUSES_PLAIN, TIDE__STATUSES_OTLP_HTTP, TIDE__STATUSES_OTLP_GRPC };

/* Returns the reason for an error that has failed a request or a push as a whole. TIDE_ERR_LIMIT is
 * that of tenants. */
enum tide__refusal tide__request_refusal(enum tide_err err);
/* Returns the reason for an error that has rejected a single item. */
enum tide__refusal tide__item_refusal(enum tide_err why);
/* Returns whether the sender is asked to retry. */
bool tide__waiting_helps(enum tide__refusal refusal);
/* Returns which of two errors of the pushes of one request decides its response. An error that asks
 * the sender to retry goes first, because otherwise it would drop what can still be stored. Those
 * for which the request itself waits go second. Either may be TIDE_OK. */
enum tide_err tide__deciding_error(enum tide_err earlier, enum tide_err later);
int tide__refusal_status(enum tide__refusal refusal, enum tide__statuses statuses);

#endif
