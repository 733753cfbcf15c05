/* Adds up how much of their limits tenants use in all processes. Runs on the leader of the first
 * available shard. */
#ifndef TIDE_INGESTER_USAGE_TOTALS_PRIVATE_H
#define TIDE_INGESTER_USAGE_TOTALS_PRIVATE_H

#include "tide/base/slice.h"

struct tide__usage_totals;
TIDE_CHECK_RESULT enum tide_err tide__usage_totals_new(struct tide__usage_totals **out);
void tide__usage_totals_free(struct tide__usage_totals *usages); /* NULL is allowed. */

#endif
