/* Counts how much tenants use of their limits in this process, and what was refused lately.
 * It also keeps tenants to their limit of samples per second. Threads: any. Times are by
 * tide_clock_mono_ms(). */
#ifndef TIDE_TENANT_USAGE_H
#define TIDE_TENANT_USAGE_H

#include "tide/tenant/limits.h"

struct tide_usage;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_usage_new(struct tide_usage **out);
void tide_usage_free(struct tide_usage *usage); /* NULL is allowed. */

/* Notes that a tenant sends a request with a body of so many bytes. Returns whether its limit of
 * samples per second allows that now. If so, pass the number of samples to tide_usage_add(); it may
 * exceed what is left, and the next requests wait until that is made up for. */
bool tide_usage_admit(struct tide_usage *usage, struct tide_slice tenant,
                      const struct tide_tenant_limits *limits, size_t bytes, int64_t now_ms);
void tide_usage_add(struct tide_usage *usage, struct tide_slice tenant, uint64_t samples);

/* Notes that something was refused.
 *
 * limit    The key of the limit in limits.tenants. Static.
 * count    How many samples or queries.
 * text     What the sender was told. */
void tide_usage_reject(struct tide_usage *usage, struct tide_slice tenant, const char *limit,
                       uint64_t count, const char *text, int64_t now_ms);

#define TIDE_USAGE_LIMITS_MAX 16u
#define TIDE_USAGE_TEXT_BYTES 256u
struct tide_rejections {
    const char *limit;
    uint64_t count; /* Since the tenant was first seen. */
    int64_t last_ms;
    char text[TIDE_USAGE_TEXT_BYTES]; /* The message of the last refusal. */
};
struct tide_tenant_usage {
    struct tide_slice tenant;
    double samples_per_s, bytes_per_s; /* Averages of the last half minute. */
    const struct tide_rejections *refusals;
    size_t refusal_count;
};
typedef void (*tide_usage_sink)(void *context, const struct tide_tenant_usage *of);
/* Senders may name any tenant. So that they cannot fill memory, messages and metrics, so many are
 * told at most, and new ones do not displace others. Refusals of further ones are not noted. */
#define TIDE_USAGE_LISTED_MAX 5000u
/* Tells what each tenant uses that has been active lately; or only one, if tenant is not empty. The
 * sink must not call functions of the same usage. */
void tide_usage_list(struct tide_usage *usage, struct tide_slice tenant, int64_t now_ms,
                     tide_usage_sink sink, void *context);
/* Sets the part of the limit of samples per second that this process may use, as others receive
 * samples of the tenant, too. At first it is 1. */
void tide_usage_share_set(struct tide_usage *usage, struct tide_slice tenant, double share);

#endif
