#include "tide/base/fair_queue.h"

#include "tide/base/fair_share.h"

static struct tide_fair_item *item_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide_fair_item, round);
}

bool tide_fair_queue_push(struct tide_fair_queue *queue, struct tide_fair_item *item,
                          struct tide_slice key, uint64_t owner, size_t key_max)
{
    struct tide_fair_item *first = NULL;
    size_t key_count = 0;

    for (struct tide_fair_item *other = item_of(queue->round.first); other != NULL;
         other = item_of(other->round.next)) {
        if (!tide_slice_eq(other->key, key))
            continue;
        key_count += other->count;
        if (other->owner == owner)
            first = other;
    }
    if (key_count >= key_max)
        return false;
    if (owner != TIDE_FAIR_NO_OWNER && first != NULL &&
        !tide_fair_share_allows(first->count + 1, key_count + 1, key_max))
        return false;
    *item = (struct tide_fair_item){.key = key, .owner = owner, .last = item, .count = 1};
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

/* Removes the first item of an owner. Its successor, if any, enters the round before `place`. */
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

/* Moves all owners of a key to the end of the round, and keeps their order. */
static void move_key_to_back(struct tide_fair_queue *queue, struct tide_slice key)
{
    const struct tide_list_node *last = queue->round.last;
    struct tide_list_node *node = queue->round.first;

    while (node != NULL) {
        struct tide_list_node *next = node == last ? NULL : node->next;

        if (tide_slice_eq(item_of(node)->key, key))
            tide_list_move_to_back(&queue->round, node);
        node = next;
    }
}

struct tide_fair_item *tide_fair_queue_pop(struct tide_fair_queue *queue,
                                           tide_fair_queue_test is_ready, void *context)
{
    struct tide_fair_item *first = item_of(queue->round.first);

    while (first != NULL && is_ready != NULL && !is_ready(context, first))
        first = item_of(first->round.next);
    if (first == NULL)
        return NULL;
    remove_first(queue, first, NULL);
    move_key_to_back(queue, first->key);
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
