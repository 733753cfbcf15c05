/* Decides how much of a limited resource each of its users may have, so that the excess of one
 * costs only that one. The users are the tenants of a process, or the owners of a tenant.
 * docs/design/fair-shares.md says where each function is used. Pure. Threads: any. */
#ifndef TIDE_BASE_FAIR_SHARE_H
#define TIDE_BASE_FAIR_SHARE_H

#include <stddef.h>
#include <stdint.h>

/* Returns whether a user may hold `held` of a resource such as memory, if all users together then
 * hold `total`, which includes `held`.
 *
 * What is held cannot be taken back when another user arrives. So a user may have at most three
 * times as much as is still free. A single one gets three quarters, two get three sevenths each,
 * and the next one always finds some. Source: Choudhury and Hahne, "Dynamic queue length thresholds
 * for shared-memory packet switches" (1998). */
bool tide_fair_share_allows(uint64_t held, uint64_t total, uint64_t capacity);

/* Returns the share of each user in a resource that is renewed all the time, such as a rate.
 *
 * Each user gets its demand, but at most the share, and the share is the largest with which that
 * fits into the capacity (max-min fairness). It is UINT64_MAX if all demands fit. A rising demand
 * never raises it. */
uint64_t tide_fair_share_of(const uint64_t *demands, size_t count, uint64_t capacity);

#endif
