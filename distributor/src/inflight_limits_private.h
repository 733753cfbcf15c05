/* Limits the bytes of in-flight requests, fairly among tenants. A tenant that is alone may use
 * three quarters of the capacity, so that another one is admitted at once. If several tenants have
 * requests, each may use an equal share. Pure except for its lock. */
#ifndef TIDE_DISTRIBUTOR_INFLIGHT_LIMITS_PRIVATE_H
#define TIDE_DISTRIBUTOR_INFLIGHT_LIMITS_PRIVATE_H

#include "tide/base/slice.h"

struct tide__inflight;
struct tide__inflight_tenant;

TIDE_CHECK_RESULT enum tide_err tide__inflight_new(uint64_t bytes_max, struct tide__inflight **out);
void tide__inflight_free(
    struct tide__inflight *inflight); /* All requests must have ended. NULL is allowed. */

/* Reserves capacity for a request of this many bytes. A tenant's first request is accepted as long
 * as any capacity is left. Errors: TIDE_ERR_LIMIT, the tenant has used its share while others have
 * requests; TIDE_ERR_UNAVAILABLE, no capacity is left; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__inflight_acquire(struct tide__inflight *inflight,
                                                       struct tide_slice name, uint64_t bytes,
                                                       struct tide__inflight_tenant **out);
/* Reserves more capacity for a request that is larger than its body suggested: a few bytes can
 * become many pushes. It is checked like a new request. No request reserves more than a quarter of
 * the capacity, so that a large one can be admitted, too.
 * held  The bytes that the request has. Raised, never lowered. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__inflight_grow(struct tide__inflight *inflight,
                                                    struct tide__inflight_tenant *tenant,
                                                    uint64_t bytes, uint64_t *held);
/* Returns whether requests may keep their reservations for seconds, since at least half of the
 * capacity is free for others. */
bool tide__inflight_may_wait(struct tide__inflight *inflight);
/* Releases the reservation of a completed request. */
void tide__inflight_release(struct tide__inflight *inflight, struct tide__inflight_tenant *tenant,
                            uint64_t bytes);

#endif
