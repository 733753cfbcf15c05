/* Adds up how much of their limits tenants use in all processes. Runs on the leader of shard 0. */
#ifndef TIDE_MAINTENANCE_USAGE_TOTALS_PRIVATE_H
#define TIDE_MAINTENANCE_USAGE_TOTALS_PRIVATE_H

#include "tide/base/slice.h"

#include "shard.pb-c.h"

struct tide__usages;
TIDE_CHECK_RESULT enum tide_err tide__usages_new(struct tide__usages **out);
void tide__usages_free(struct tide__usages *usages); /* NULL is allowed. */
/* Answers a request USAGE. Threads: any. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__usages_answer(struct tide__usages *usages,
                                                    const Shard__Request *request,
                                                    struct tide_arena *arena,
                                                    struct tide_buf *response);

#endif
