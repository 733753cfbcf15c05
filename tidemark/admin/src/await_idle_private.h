#ifndef TIDE_ADMIN_AWAIT_IDLE_PRIVATE_H
#define TIDE_ADMIN_AWAIT_IDLE_PRIVATE_H

#include "tide/shardrpc/client.h"

/* Implements tide_querier_admin.await_idle. Returns TIDE_ERR_CANCELED once *stop or *canceled is
 * set. */
TIDE_CHECK_RESULT enum tide_err tide__await_idle(const struct tide_shard_client *client,
                                                 const _Atomic bool *stop,
                                                 const _Atomic bool *canceled, int64_t deadline_ms,
                                                 struct tide_diag *diag);

#endif
