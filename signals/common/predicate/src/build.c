/* Builds trees without constants inside, and without an `and` in an `and` or an `or` in an `or`. */
#include "tide/predicate/predicate.h"

#include "tide/base/assert.h"

const struct tide_predicate tide_predicate_never = {.op = TIDE_PREDICATE_OR};

void *tide_predicate_array(struct tide_predicate_builder *builder, size_t count, size_t bytes_each)
{
    void *items = tide_arena_new_array(builder->arena, count, bytes_each);

    builder->failed |= items == NULL;
    return items;
}

static const struct tide_predicate *node_new(struct tide_predicate_builder *builder,
                                             struct tide_predicate node)
{
    struct tide_predicate *copy = tide_predicate_array(builder, 1, sizeof(*copy));

    if (copy != NULL)
        *copy = node;
    return copy;
}

const struct tide_predicate *tide_predicate_leaf(struct tide_predicate_builder *builder,
                                                 struct tide_predicate leaf)
{
    TIDE_ASSERT(leaf.op < TIDE_PREDICATE_NOT);
    /* After a failure, the leaf may point to an array that is missing. */
    if (builder->failed || builder->leaf_count == TIDE_PREDICATE_LEAVES_MAX)
        return NULL;
    builder->leaf_count++;
    return node_new(builder, leaf);
}

const struct tide_predicate *tide_predicate_absent(struct tide_predicate_builder *builder,
                                                   struct tide_predicate field)
{
    const struct tide_predicate exists = {.op = TIDE_PREDICATE_EXISTS,
                                          .source = field.source,
                                          .name = field.name,
                                          .cost = field.cost};
    const struct tide_predicate *leaf = tide_predicate_leaf(builder, exists);
    const struct tide_predicate **children =
        leaf == NULL ? NULL : tide_predicate_array(builder, 1, sizeof(const void *));

    if (children == NULL)
        return NULL;
    children[0] = leaf;
    return node_new(builder, (struct tide_predicate){.op = TIDE_PREDICATE_NOT,
                                                     .children = children,
                                                     .child_count = 1,
                                                     .cost = field.cost});
}

/* Appends a tree to the children of a node, or its own children if it has the same operator. */
static void children_add(struct tide_predicate *node, const struct tide_predicate **children,
                         const struct tide_predicate *tree)
{
    size_t at = node->child_count;

    if (tree->op == node->op) {
        for (size_t i = 0; i < tree->child_count; i++)
            children_add(node, children, tree->children[i]);
        return;
    }
    /* This is an insertion sort, which keeps the order of equal costs. */
    for (; node->op == TIDE_PREDICATE_AND && at > 0 && children[at - 1]->cost > tree->cost; at--)
        children[at] = children[at - 1];
    children[at] = tree;
    node->child_count++;
    if (tree->cost > node->cost)
        node->cost = tree->cost;
}

static const struct tide_predicate *join(struct tide_predicate_builder *builder,
                                         enum tide_predicate_op op, const struct tide_predicate *a,
                                         const struct tide_predicate *b)
{
    const size_t count = (a->op == op ? a->child_count : 1) + (b->op == op ? b->child_count : 1);
    const struct tide_predicate **children =
        tide_predicate_array(builder, count, sizeof(const void *));
    struct tide_predicate node = {.op = op, .children = children};

    if (children == NULL)
        return NULL;
    children_add(&node, children, a);
    children_add(&node, children, b);
    TIDE_ASSERT(node.child_count == count);
    return node_new(builder, node);
}

const struct tide_predicate *tide_predicate_and(struct tide_predicate_builder *builder,
                                                const struct tide_predicate *a,
                                                const struct tide_predicate *b)
{
    if (a == NULL || b == &tide_predicate_never)
        return b;
    if (b == NULL || a == &tide_predicate_never)
        return a;
    return join(builder, TIDE_PREDICATE_AND, a, b);
}

const struct tide_predicate *tide_predicate_or(struct tide_predicate_builder *builder,
                                               const struct tide_predicate *a,
                                               const struct tide_predicate *b)
{
    if (a == NULL || b == &tide_predicate_never)
        return a;
    if (b == NULL || a == &tide_predicate_never)
        return b;
    return join(builder, TIDE_PREDICATE_OR, a, b);
}
