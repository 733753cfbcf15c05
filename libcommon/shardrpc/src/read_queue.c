#include "read_queue_private.h"

#include "tide/base/hash.h"
#include "tide/codec/protobuf.h"

/* The field `tenant` of read.Request. */
#define TENANT_TAG TIDE_WIRE_TAG(3, TIDE_WIRE_BYTES)

uint32_t tide__read_lane_of(struct tide_slice request)
{
    struct tide_wire w = tide_wire_of(request);
    struct tide_slice tenant;
    uint32_t tag;

    while (w.at < w.end && tide_wire_tag(&w, &tag)) {
        if (tag == TENANT_TAG)
            return tide_wire_bytes(&w, &tenant)
                       ? (uint32_t)(tide_hash64(tenant, 0) % TIDE__READ_LANES)
                       : 0;
        if (!tide_wire_skip(&w, tag))
            break;
    }
    return 0;
}

bool tide__read_queue_add(struct tide__read_queue *queue, struct tide__read_task *task)
{
    const uint32_t lane = task->lane;

    if (queue->lanes[lane].count >= TIDE__READ_TASKS_MAX - queue->count)
        return false;
    task->next = NULL;
    if (queue->lanes[lane].last != NULL)
        queue->lanes[lane].last->next = task;
    else
        queue->lanes[lane].first = task;
    queue->lanes[lane].last = task;
    queue->lanes[lane].count++;
    queue->count++;
    return true;
}

struct tide__read_task *tide__read_queue_take(struct tide__read_queue *queue, uint32_t running_max)
{
    for (uint32_t i = 0; queue->count > 0 && i < TIDE__READ_LANES; i++) {
        const uint32_t lane = (queue->turn + i) % TIDE__READ_LANES;
        struct tide__read_task *task = queue->lanes[lane].first;

        if (task == NULL || queue->lanes[lane].running >= running_max)
            continue;
        queue->lanes[lane].first = task->next;
        if (task->next == NULL)
            queue->lanes[lane].last = NULL;
        queue->lanes[lane].count--;
        queue->lanes[lane].running++;
        queue->count--;
        queue->turn = (lane + 1) % TIDE__READ_LANES;
        return task;
    }
    return NULL;
}

void tide__read_queue_done(struct tide__read_queue *queue, uint32_t lane)
{
    queue->lanes[lane].running--;
}
