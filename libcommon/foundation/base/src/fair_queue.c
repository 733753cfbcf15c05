#include "tide/base/fair_queue.h"

static struct tide_fair_item *item_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide_fair_item, round);
}

bool tide_fair_queue_push(struct tide_fair_queue *queue, struct tide_fair_item *item,
                          struct tide_slice key, size_t key_max)
{
    struct tide_fair_item *first = item_of(queue->round.first);

    while (first != NULL && !tide_slice_eq(first->key, key))
        first = item_of(first->round.next);
    if ((first == NULL ? 0 : first->count) >= key_max)
        return false;
    *item = (struct tide_fair_item){.key = key, .last = item, .count = 1};
    if (first == NULL) {
        tide_list_push_back(&queue->round, &item->round);
    } else {
        first->last->next = item;
        first->last = item;
        first->count++;
    }
    queue->count++;
    return true;
}

/* Removes the first item of a key. Its successor, if any, enters the round before `place`. */
static void remove_first(struct tide_fair_queue *queue, struct tide_fair_item *first,
                         struct tide_list_node *place)
{
    struct tide_fair_item *next = first->next;

    tide_list_remove(&queue->round, &first->round);
    if (next != NULL) {
        next->last = first->last;
        next->count = first->count - 1;
        tide_list_insert(&queue->round, &next->round, place);
    }
    queue->count--;
}

struct tide_fair_item *tide_fair_queue_pop(struct tide_fair_queue *queue,
                                           tide_fair_queue_test is_ready, void *context)
{
    struct tide_fair_item *first = item_of(queue->round.first);

    while (first != NULL && is_ready != NULL && !is_ready(context, first))
        first = item_of(first->round.next);
    if (first != NULL)
        remove_first(queue, first, NULL);
    return first;
}

struct tide_fair_item *tide_fair_queue_remove_if(struct tide_fair_queue *queue,
                                                 tide_fair_queue_test matches, void *context)
{
    for (struct tide_fair_item *first = item_of(queue->round.first); first != NULL;
         first = item_of(first->round.next)) {
        if (matches(context, first)) {
            remove_first(queue, first, first->round.next);
            return first;
        }
        for (struct tide_fair_item *prev = first, *item; (item = prev->next) != NULL; prev = item) {
            if (!matches(context, item))
                continue;
            prev->next = item->next;
            if (first->last == item)
                first->last = prev;
            first->count--;
            queue->count--;
            return item;
        }
    }
    return NULL;
}
