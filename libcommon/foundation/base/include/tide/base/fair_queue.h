/* A queue that serves its keys, usually tenants, round robin. Within a key, its owners take turns
 * in the same way, and the items of each owner are served in order of arrival. So an item waits for
 * at most one item of each other key per item of its own key, however many owners they have.
 *
 * The queue is intrusive and allocates nothing. Pushing and popping take time linear in the number
 * of owners that have items, which the caller's limit on `count` bounds.
 * Threads: the caller synchronises access. */
#ifndef TIDE_BASE_FAIR_QUEUE_H
#define TIDE_BASE_FAIR_QUEUE_H

#include "tide/base/list.h"
#include "tide/base/slice.h"

/* The items of a key that have no owner take their turns as if they had the same one. */
#define TIDE_FAIR_NO_OWNER 0u

/* A member of each item; see TIDE_CONTAINER_OF(). Set by the queue. The caller may read `key` and
 * `owner`. */
struct tide_fair_item {
    struct tide_slice key;
    uint64_t owner;
    struct tide_fair_item *next; /* The next item with the same key and owner. */
    /* Valid in the first item of each owner: */
    struct tide_list_node round;
    struct tide_fair_item *last;
    size_t count;
};

/* A zeroed queue is empty. The caller may read `count`. */
struct tide_fair_queue {
    size_t count;
    struct tide_list round; /* The first item of each owner of each key, in the order of service. */
};

/* Appends an item. The key is borrowed until the item is removed. `owner` is any number that tells
 * the owners of a key apart. Returns false, and changes nothing, if the queue has key_max items
 * with this key already, or if the owner has its fair share of these places. */
TIDE_CHECK_RESULT bool tide_fair_queue_push(struct tide_fair_queue *queue,
                                            struct tide_fair_item *item, struct tide_slice key,
                                            uint64_t owner, size_t key_max);

/* A test of a queued item. It must not change the queue. */
typedef bool (*tide_fair_queue_test)(void *context, struct tide_fair_item *item);

/* Removes and returns the oldest item of the next owner of the next key. Both then go to the end of
 * their rounds. Owners whose oldest item fails is_ready are skipped and keep their place; NULL
 * accepts all. Returns NULL if no item is ready. */
struct tide_fair_item *tide_fair_queue_pop(struct tide_fair_queue *queue,
                                           tide_fair_queue_test is_ready, void *context);
/* Tests all items until one matches, then removes and returns that one. Its owner keeps its place
 * in the round. Returns NULL if none matches. */
struct tide_fair_item *tide_fair_queue_remove_if(struct tide_fair_queue *queue,
                                                 tide_fair_queue_test matches, void *context);

#endif
