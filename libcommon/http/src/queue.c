#include "server_private.h"

#include "tide/base/mem.h"

/* Each key may fill three quarters of the queue, so that others find room. */
static uint32_t reservation(const struct tide__http_queue *queue)
{
    return queue->max - queue->max / 4;
}

enum tide_err tide__http_queue_init(struct tide__http_queue *queue, uint32_t max)
{
    *queue = (struct tide__http_queue){.max = max > 0 ? max : 1};
    queue->lanes = tide_mem_array(queue->max, sizeof(*queue->lanes));
    return queue->lanes == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__http_queue_deinit(struct tide__http_queue *queue)
{
    tide_mem_free(queue->lanes);
    queue->lanes = NULL;
}

static struct tide__http_lane *lane_at(const struct tide__http_queue *queue, uint32_t i)
{
    return &queue->lanes[(queue->first + i) % queue->max];
}

bool tide__http_queue_push(struct tide__http_queue *queue, struct tide_slice key,
                           struct tide_http_exchange *x)
{
    struct tide__http_lane *lane = NULL;

    if (queue->count == queue->max)
        return false;
    /* There is one lane for each waiting tenant. So there are few lanes, or they are short. */
    for (uint32_t i = 0; i < queue->lane_count && lane == NULL; i++) {
        if (tide_slice_eq(lane_at(queue, i)->key, key))
            lane = lane_at(queue, i);
    }
    x->queue_key = key;
    x->queue_next = NULL;
    if (lane == NULL) {
        lane = lane_at(queue, queue->lane_count++);
        *lane = (struct tide__http_lane){.key = key, .head = x, .tail = x, .count = 1};
    } else {
        if (key.len > 0 && lane->count >= reservation(queue))
            return false;
        lane->tail->queue_next = x;
        lane->tail = x;
        lane->count++;
    }
    queue->count++;
    return true;
}

/* Removes lane i; later ones move up. */
static struct tide__http_lane take_lane(struct tide__http_queue *queue, uint32_t i)
{
    const struct tide__http_lane lane = *lane_at(queue, i);

    if (i == 0)
        queue->first = (queue->first + 1) % queue->max;
    else
        for (; i + 1 < queue->lane_count; i++)
            *lane_at(queue, i) = *lane_at(queue, i + 1);
    queue->lane_count--;
    return lane;
}

struct tide_http_exchange *tide__http_queue_pop(struct tide__http_queue *queue,
                                                bool (*may)(void *context, struct tide_slice key),
                                                void *context)
{
    struct tide__http_lane lane;
    struct tide_http_exchange *x;
    uint32_t i = 0;

    while (i < queue->lane_count && may != NULL && !may(context, lane_at(queue, i)->key))
        i++;
    if (i == queue->lane_count)
        return NULL;
    lane = take_lane(queue, i);
    x = lane.head;
    queue->count--;
    if (--lane.count > 0) { /* The lane goes to the end, so that other tenants are served first. */
        lane.head = x->queue_next;
        lane.key = lane.head->queue_key; /* The old key was borrowed from x. */
        *lane_at(queue, queue->lane_count++) = lane;
    }
    return x;
}

/* Removes the exchange that follows `before` from lane i. If `before` is NULL, removes the first
 * one. */
static void lane_remove(struct tide__http_queue *queue, uint32_t i,
                        struct tide_http_exchange *before)
{
    struct tide__http_lane *lane = lane_at(queue, i);
    struct tide_http_exchange *x = before == NULL ? lane->head : before->queue_next;

    if (before == NULL)
        lane->head = x->queue_next;
    else
        before->queue_next = x->queue_next;
    if (lane->tail == x)
        lane->tail = before;
    queue->count--;
    if (--lane->count > 0) {
        lane->key = lane->head->queue_key; /* The old key may have been borrowed from x. */
        return;
    }
    (void)take_lane(queue, i);
}

struct tide_http_exchange *
tide__http_queue_find(struct tide__http_queue *queue,
                      bool (*fn)(void *context, struct tide_http_exchange *x), void *context)
{
    for (uint32_t i = 0; i < queue->lane_count; i++) {
        struct tide_http_exchange *before = NULL;

        for (struct tide_http_exchange *x = lane_at(queue, i)->head; x != NULL;
             before = x, x = x->queue_next) {
            if (fn(context, x))
                continue;
            lane_remove(queue, i, before);
            return x;
        }
    }
    return NULL;
}
