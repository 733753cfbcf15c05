/* Sends several pushes at once, and waits for all of their responses. Threads: one at a time. */
#ifndef TIDE_SIGNAL_PUSH_GROUP_H
#define TIDE_SIGNAL_PUSH_GROUP_H

#include "tide/signal/push_sink.h"

#include <pthread.h>

/* Receives the response of a shard that has applied a push. It runs on any thread, but never twice
 * at a time for one group. */
typedef void (*tide_push_applied)(void *context, uint32_t shard,
                                  const struct tide_push_result *result);

/* Its fields are private. It must not move between begin and wait. */
struct tide_push_group {
    const struct tide_push_sink *sink;
    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t done;
    size_t pending;
    enum tide_err err;
};

void tide_push_group_begin(struct tide_push_group *group, const struct tide_push_sink *sink);
/* Sends an encoded push, and takes over its bytes. A buffer that has failed is not sent, and makes
 * the group fail. `applied` may be NULL. */
void tide_push_group_send(struct tide_push_group *group, uint32_t shard, struct tide_buf *bytes,
                          tide_push_applied applied, void *context);
/* Waits for all responses, and ends the group. Errors: that of one of the pushes that failed;
 * TIDE_ERR_NO_MEMORY. The other pushes may be stored. */
TIDE_CHECK_RESULT enum tide_err tide_push_group_wait(struct tide_push_group *group);

/* Waits until the sink's routing has more than shard_count shards, after TIDE_ERR_STALE_ROUTING.
 * Returns false if that has not happened within some seconds. */
bool tide_push_await_routing(const struct tide_push_sink *sink, uint32_t shard_count);

#endif
