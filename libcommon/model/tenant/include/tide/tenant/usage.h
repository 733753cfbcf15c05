/* Tracks the ingestion rates and recent rejections of each tenant in this process, and enforces the
 * ingestion rate limit. Threads: any. Times come from tide_clock_mono_ms(). */
#ifndef TIDE_TENANT_USAGE_H
#define TIDE_TENANT_USAGE_H

#include "tide/tenant/limits.h"

struct tide_usage;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_usage_new(struct tide_usage **out);
void tide_usage_free(struct tide_usage *usage); /* NULL is allowed. */

/* The rates that have a limit. */
enum tide_rate { TIDE_RATE_SAMPLES, TIDE_RATE_LOG_BYTES, TIDE_RATE_TRACE_BYTES, TIDE_RATES };

/* Counts a request with a body of `bytes`, and returns whether the tenant's rate limit admits it.
 * If so, pass the number of samples or of stored bytes to tide_usage_add(). That may overdraw the
 * limit; later requests are then rejected until the debt is repaid. */
bool tide_usage_admit(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                      const struct tide_tenant_limits *limits, size_t bytes, int64_t now_ms);
void tide_usage_add(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                    uint64_t amount);

/* Counts a rejection.
 * limit  The configuration key of the limit. Static.
 * count  The number of rejected samples or queries.
 * text   The error message that the client received. */
void tide_usage_reject(struct tide_usage *usage, struct tide_slice tenant, const char *limit,
                       uint64_t count, const char *text, int64_t now_ms);

#define TIDE_USAGE_LIMITS_MAX 24u
#define TIDE_USAGE_TEXT_BYTES 256u
struct tide_rejections {
    const char *limit;
    uint64_t count; /* Since the tenant was first seen. */
    int64_t last_ms;
    char text[TIDE_USAGE_TEXT_BYTES]; /* The message of the last rejection. */
};
struct tide_tenant_usage {
    struct tide_slice tenant;
    /* Averages over the last 30 seconds: of what was added, and of the bodies of all requests. */
    double per_s[TIDE_RATES], bytes_per_s[TIDE_RATES];
    const struct tide_rejections *refusals;
    size_t refusal_count;
};
typedef void (*tide_usage_sink)(void *context, const struct tide_tenant_usage *of);
/* Maximum number of listed tenants. Clients can send any tenant name, and must not be able to flood
 * memory, messages and metrics. New tenants do not displace others, and their rejections are not
 * tracked. */
#define TIDE_USAGE_LISTED_MAX 5000u
/* Calls sink with the usage of each recently active tenant, or only of `tenant` if it is not empty.
 * The sink must not call functions of the same usage. */
void tide_usage_list(struct tide_usage *usage, struct tide_slice tenant, int64_t now_ms,
                     tide_usage_sink sink, void *context);
/* Sets this process's share of the tenant's rate limit, which all distributors divide among them.
 * The initial share is 1. */
void tide_usage_share_set(struct tide_usage *usage, struct tide_slice tenant, enum tide_rate rate,
                          double share);

#endif
