/* Room for requests that are not answered yet, shared fairly among tenants. A tenant that is alone
 * may use three quarters of it, so that another one finds room at once. If several tenants have
 * requests, each may use an equal share. Pure except for its lock. */
#ifndef TIDE_DISTRIBUTOR_INFLIGHT_PRIVATE_H
#define TIDE_DISTRIBUTOR_INFLIGHT_PRIVATE_H

#include "tide/base/slice.h"

struct tide__inflight;
struct tide__inflight_tenant;

TIDE_CHECK_RESULT enum tide_err tide__inflight_new(uint64_t bytes_max, struct tide__inflight **out);
void tide__inflight_free(
    struct tide__inflight *inflight); /* All requests must have left. NULL is allowed. */

/* Takes room for a request of this many bytes. A tenant's first request is accepted as long as
 * there is room at all. Errors: TIDE_ERR_LIMIT, the tenant has used its share while others have
 * requests; TIDE_ERR_UNAVAILABLE, there is no room; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__inflight_acquire(struct tide__inflight *inflight,
                                                       struct tide_slice name, uint64_t bytes,
                                                       struct tide__inflight_tenant **out);
/* Takes more room for a request that is larger than its body told: a few bytes can become many
 * pushes. It is judged as if it came only now. No request takes more than a quarter of the room, so
 * that a large one finds it, too.
 * held  The room that the request has. Raised, never lowered. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__inflight_grow(struct tide__inflight *inflight,
                                                    struct tide__inflight_tenant *tenant,
                                                    uint64_t bytes, uint64_t *held);
/* Returns whether requests may keep their room for seconds, since at least half of it is free for
 * others. */
bool tide__inflight_may_wait(struct tide__inflight *inflight);
/* Gives back the room of a request that was answered. */
void tide__inflight_release(struct tide__inflight *inflight, struct tide__inflight_tenant *tenant,
                            uint64_t bytes);

#endif
