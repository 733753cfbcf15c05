/* Tasks that wait for the threads of a read server. Tenants take turns, and none gets all threads.
 * So the heavy queries of one do not keep those of the others waiting. */
#ifndef TIDE_SHARDRPC_READ_QUEUE_PRIVATE_H
#define TIDE_SHARDRPC_READ_QUEUE_PRIVATE_H

#include "tide/base/fair_queue.h"
#include "tide/base/slice.h"

/* Tenants are assigned to lanes by a hash. If two share a lane, they share its turns. */
#define TIDE__READ_LANES 64u
#define TIDE__READ_TASKS_MAX 1024u
/* The most tasks that have yielded and are not done. A lane has at most half of them. */
#define TIDE__READ_YIELDED_MAX 128u

struct tide__read_task {
    struct tide_fair_item queued; /* The key is `lane`. */
    uint32_t lane;
    void *call;
    struct tide_buf message;
    bool opens;       /* The message begins the call. */
    bool has_yielded; /* It no longer counts as running. */
};

/* Empty if all is 0. The caller locks it. */
struct tide__read_queue {
    struct tide_fair_queue tasks;
    /* Tasks that were taken and are not done, by lane and in all. */
    uint32_t running[TIDE__READ_LANES], running_count;
    uint32_t yielded[TIDE__READ_LANES], yielded_count;
};

/* Returns the lane for the tenant of a request (read.proto), or 0 if the message is malformed. */
uint32_t tide__read_lane_of(struct tide_slice request);
/* Adds a task, whose lane is set. Returns false if there is no room. A lane may have at most as
 * many tasks as there are free places, so that there is always room for other tenants. */
bool tide__read_queue_add(struct tide__read_queue *queue, struct tide__read_task *task);
/* Removes the next task of a lane that has fewer than running_max running ones. All lanes together
 * have one more. Returns NULL if there is none. Call tide__read_queue_done() after the task. */
struct tide__read_task *tide__read_queue_take(struct tide__read_queue *queue, uint32_t running_max);
/* Lets another task run in the place of one that waits, for the rest of that one. Returns false if
 * too many have yielded. */
bool tide__read_queue_yield(struct tide__read_queue *queue, struct tide__read_task *task);
void tide__read_queue_done(struct tide__read_queue *queue, const struct tide__read_task *task);

#endif
