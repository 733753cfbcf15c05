/* An intrusive doubly linked list. It allocates nothing, and every operation takes constant time.
 * For LRU order, push new and used elements to the back and evict from the front.
 * Threads: the caller synchronises access. */
#ifndef TIDE_BASE_LIST_H
#define TIDE_BASE_LIST_H

#include <stddef.h>

/* A member of each element. A node is in at most one list at a time. */
struct tide_list_node {
    struct tide_list_node *prev, *next; /* NULL at the ends. */
};

/* A zeroed list is empty. It does not own its elements, and may be moved by assignment. */
struct tide_list {
    struct tide_list_node *first, *last;
};

static inline void *tide_container_at(void *member, size_t offset)
{
    return member == NULL ? NULL : (char *)member - offset;
}
/* Returns the structure of this type whose member `pointer` points to; NULL if pointer is NULL. */
#define TIDE_CONTAINER_OF(pointer, type, member)                                                   \
    ((type *)tide_container_at(pointer, offsetof(type, member)))

/* Inserts node before `next`, or at the back if next is NULL. */
static inline void tide_list_insert(struct tide_list *list, struct tide_list_node *node,
                                    struct tide_list_node *next)
{
    node->next = next;
    node->prev = next != NULL ? next->prev : list->last;
    *(node->prev != NULL ? &node->prev->next : &list->first) = node;
    *(next != NULL ? &next->prev : &list->last) = node;
}

static inline void tide_list_push_back(struct tide_list *list, struct tide_list_node *node)
{
    tide_list_insert(list, node, NULL);
}

/* Removes a node, which must be in this list. */
static inline void tide_list_remove(struct tide_list *list, struct tide_list_node *node)
{
    *(node->prev != NULL ? &node->prev->next : &list->first) = node->next;
    *(node->next != NULL ? &node->next->prev : &list->last) = node->prev;
}

static inline void tide_list_move_to_back(struct tide_list *list, struct tide_list_node *node)
{
    tide_list_remove(list, node);
    tide_list_push_back(list, node);
}

#endif
