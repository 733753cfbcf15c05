#include "read_queue_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/codec/protobuf.h"
#include "tide/labels/policy.h"

/* The field `tenant` of read.Request. */
#define TENANT_FIELD 3

uint32_t tide__read_lane_of(struct tide_slice request)
{
    struct tide_wire w = tide_wire_of(request);
    struct tide_slice tenant;

    if (!tide_wire_next(&w, TENANT_FIELD, &tenant))
        return 0;
    return (uint32_t)(tide_hash64(tide_policy_tenant_name(tenant), 0) % TIDE__READ_LANES);
}

bool tide__read_queue_add(struct tide__read_queue *queue, struct tide__read_task *task)
{
    const struct tide_slice key = {(const uint8_t *)&task->lane, sizeof(task->lane)};

    return tide_fair_queue_push(&queue->tasks, &task->queued, key, TIDE_FAIR_NO_OWNER,
                                TIDE__READ_TASKS_MAX - queue->tasks.count);
}

struct limit {
    const struct tide__read_queue *queue;
    uint32_t running_max;
};

static bool is_below_limit(void *context, struct tide_fair_item *item)
{
    const struct limit *limit = context;
    const struct tide__read_task *task = TIDE_CONTAINER_OF(item, struct tide__read_task, queued);

    return limit->queue->running[task->lane] < limit->running_max;
}

struct tide__read_task *tide__read_queue_take(struct tide__read_queue *queue, uint32_t running_max)
{
    struct limit limit = {queue, running_max};
    struct tide_fair_item *item = queue->running_count > running_max
                                      ? NULL
                                      : tide_fair_queue_pop(&queue->tasks, is_below_limit, &limit);
    struct tide__read_task *task = TIDE_CONTAINER_OF(item, struct tide__read_task, queued);

    if (task != NULL) {
        queue->running[task->lane]++;
        queue->running_count++;
    }
    return task;
}

bool tide__read_queue_yield(struct tide__read_queue *queue, struct tide__read_task *task)
{
    TIDE_ASSERT(!task->has_yielded);
    if (queue->yielded_count == TIDE__READ_YIELDED_MAX ||
        queue->yielded[task->lane] == TIDE__READ_YIELDED_MAX / 2)
        return false;
    tide__read_queue_done(queue, task);
    task->has_yielded = true;
    queue->yielded[task->lane]++;
    queue->yielded_count++;
    return true;
}

void tide__read_queue_done(struct tide__read_queue *queue, const struct tide__read_task *task)
{
    uint32_t *of_lane = &(task->has_yielded ? queue->yielded : queue->running)[task->lane];
    uint32_t *of_all = task->has_yielded ? &queue->yielded_count : &queue->running_count;

    TIDE_ASSERT(*of_lane > 0 && *of_all >= *of_lane);
    --*of_lane;
    --*of_all;
}
