/* The tree of a trace, and the structural operators. Nothing here is recursive, because a trace may
 * be one chain of 100,000 spans. */
#include "evaluator_private.h"

#include "tide/base/search.h"

#include <stdlib.h>

#define NONE TIDE_TRACEQL_NO_SPAN

/* ---- Parents ---- */

/* The spans with one id. Each is an index plus 1, or 0. */
struct slot {
    uint32_t first, first_client, first_server;
};

static struct slot *slot_of(const struct tide_trace *trace, struct slot *slots, size_t mask,
                            uint64_t id)
{
    size_t at = (size_t)tide_hash_keyed(TIDE_MAP_KEY(id)) & mask;

    while (slots[at].first != 0 && trace->spans[slots[at].first - 1].id != id)
        at = (at + 1) & mask;
    return &slots[at];
}

static void find_parents(const struct tide_trace *trace, struct slot *slots, size_t mask,
                         uint32_t *parents)
{
    for (uint32_t number = (uint32_t)trace->span_count; number > 0; number--) {
        const struct tide_span *span = &trace->spans[number - 1];
        struct slot *slot = slot_of(trace, slots, mask, span->id);

        slot->first = number;
        if (span->kind == TIDE_SPAN_KIND_CLIENT)
            slot->first_client = number;
        if (span->kind == TIDE_SPAN_KIND_SERVER)
            slot->first_server = number;
    }
    for (size_t i = 0; i < trace->span_count; i++) {
        const struct tide_span *span = &trace->spans[i];
        const struct slot *slot = slot_of(trace, slots, mask, span->parent_id);
        const uint32_t preferred =
            span->kind == TIDE_SPAN_KIND_SERVER ? slot->first_client : slot->first_server;
        const uint32_t number = preferred != 0 ? preferred : slot->first;
        const uint32_t own_client = span->kind == TIDE_SPAN_KIND_SERVER
                                        ? slot_of(trace, slots, mask, span->id)->first_client
                                        : 0;

        if (own_client != 0)
            parents[i] = own_client - 1;
        else
            parents[i] = span->parent_id == 0 || number == 0 ? NONE : number - 1;
    }
}

/* Walks up from each span. A walk that meets its own track has found a cycle. */
static void break_cycles(uint32_t *parents, uint32_t *walks, uint32_t count)
{
    for (uint32_t walk = 1; walk <= count; walk++) {
        uint32_t at = walk - 1;

        for (; at != NONE && walks[at] == 0; at = parents[at])
            walks[at] = walk;
        while (at != NONE && walks[at] == walk) {
            const uint32_t parent = parents[at];

            parents[at] = NONE;
            at = parent;
        }
    }
}

const uint32_t *tide_traceql_parents(struct tide_traceql_evaluator *evaluator)
{
    const size_t count = evaluator->trace->span_count;
    size_t slot_count = 4;
    struct slot *slots;
    uint32_t *parents;

    if (evaluator->known.parents != NULL)
        return evaluator->known.parents;
    while (slot_count < 2 * count)
        slot_count *= 2;
    slots = tide_traceql_scratch(evaluator, slot_count, sizeof(*slots));
    parents = tide_traceql_scratch(evaluator, 2 * count, sizeof(*parents));
    if (slots == NULL || parents == NULL)
        return NULL;
    find_parents(evaluator->trace, slots, slot_count - 1, parents);
    break_cycles(parents, parents + count, (uint32_t)count);
    evaluator->known.parents = parents;
    return parents;
}

/* ---- Nested sets ---- */

/* The children of a span that have no numbers yet. Each is an index plus 1, or 0. */
struct children {
    uint32_t first, next_sibling;
};

/* Numbers the tree of a span depth first, after `number`. Returns its last number. */
static uint32_t number_tree(const uint32_t *parents, struct children *children,
                            struct tide__nested *nested, uint32_t at, uint32_t number)
{
    nested[at].left = ++number;
    while (at != NONE) {
        const uint32_t child = children[at].first;

        if (child == 0) {
            nested[at].right = ++number;
            at = parents[at];
        } else {
            children[at].first = children[child - 1].next_sibling;
            at = child - 1;
            nested[at].left = ++number;
        }
    }
    return number;
}

const struct tide__nested *tide__traceql_nested(struct tide_traceql_evaluator *evaluator)
{
    const uint32_t count = (uint32_t)evaluator->trace->span_count;
    const uint32_t *parents;
    struct children *children;
    struct tide__nested *nested;
    uint32_t number = 0;

    if (evaluator->known.nested != NULL)
        return evaluator->known.nested;
    parents = tide_traceql_parents(evaluator);
    children = tide_traceql_scratch(evaluator, count, sizeof(*children));
    nested = tide_traceql_scratch(evaluator, count, sizeof(*nested));
    if (parents == NULL || children == NULL || nested == NULL)
        return NULL;
    for (uint32_t i = count; i-- > 0;)
        if (parents[i] != NONE) {
            children[i].next_sibling = children[parents[i]].first;
            children[parents[i]].first = i + 1;
            nested[parents[i]].child_count++;
        }
    for (uint32_t i = 0; i < count; i++)
        if (parents[i] == NONE && evaluator->trace->spans[i].parent_id == 0)
            number = number_tree(parents, children, nested, i, number);
    for (uint32_t i = 0; i < count; i++) /* Orphans. */
        if (parents[i] == NONE && nested[i].left == 0)
            number = number_tree(parents, children, nested, i, number);
    evaluator->known.nested = nested;
    return nested;
}

/* ---- Relations. Their cost depends on the operands, since by() may make many small ones. ---- */

struct join {
    const struct tide_traceql_evaluator *evaluator;
    enum tide_traceql_relation relation;
    struct tide__spans left;
    /* For descendants and ancestors: the left side by its left numbers. Each right number is the
     * highest so far. */
    struct tide__nested *ranges;
};

/* Returns the index of the mark that a span sets or reads, or NONE. */
static uint32_t mark_of(const struct join *join, uint32_t span, bool is_left)
{
    const struct tide_trace *trace = join->evaluator->trace;

    if (join->relation == (is_left ? TIDE_TRACEQL_CHILD : TIDE_TRACEQL_PARENT))
        return span;
    if (join->relation == TIDE_TRACEQL_SIBLING && trace->spans[span].parent_id == 0 &&
        join->evaluator->known.parents[span] == NONE)
        return (uint32_t)trace->span_count;
    return join->evaluator->known.parents[span];
}

/* A mark is the only span that has set it, plus 1, or NONE if several have. */
static void set_marks(const struct join *join, bool is_on)
{
    uint32_t *marks = join->evaluator->known.marks;

    for (size_t i = 0; i < join->left.count; i++) {
        const uint32_t at = mark_of(join, join->left.items[i], true);

        if (at != NONE)
            marks[at] = !is_on ? 0 : marks[at] == 0 ? join->left.items[i] + 1 : NONE;
    }
}

static int compare_left(const void *a, const void *b)
{
    const struct tide__nested *x = a, *y = b;

    return (x->left > y->left) - (x->left < y->left);
}

static void sort_ranges(const struct join *join)
{
    struct tide__nested *ranges = join->ranges;

    for (size_t i = 0; i < join->left.count; i++)
        ranges[i] = join->evaluator->known.nested[join->left.items[i]];
    qsort(ranges, join->left.count, sizeof(*ranges), compare_left);
    for (size_t i = 1; i < join->left.count; i++)
        if (ranges[i].right < ranges[i - 1].right)
            ranges[i].right = ranges[i - 1].right;
}

static bool is_related(const struct join *join, uint32_t span)
{
    size_t low = 0, high = join->left.count;
    struct tide__nested own;

    if (join->ranges == NULL) {
        const uint32_t at = mark_of(join, span, false);
        const uint32_t mark = at == NONE ? 0 : join->evaluator->known.marks[at];

        return mark != 0 && mark != span + 1;
    }
    own = join->evaluator->known.nested[span];
    if (join->relation == TIDE_TRACEQL_DESCENDANT) {
        TIDE_SEARCH(low, high, middle, join->ranges[middle].left < own.left);
        return low > 0 && join->ranges[low - 1].right > own.left;
    }
    TIDE_SEARCH(low, high, middle, join->ranges[middle].left <= own.left);
    return low < join->left.count && join->ranges[low].left < own.right;
}

struct tide__spans tide__traceql_related(struct tide_traceql_evaluator *evaluator,
                                         enum tide_traceql_relation relation, bool is_negated,
                                         struct tide__spans left, struct tide__spans right)
{
    struct join join = {.evaluator = evaluator, .relation = relation, .left = left};
    uint32_t *kept = tide_traceql_scratch(evaluator, right.count, sizeof(*kept));
    size_t count = 0;

    if (relation == TIDE_TRACEQL_DESCENDANT || relation == TIDE_TRACEQL_ANCESTOR) {
        (void)tide__traceql_nested(evaluator);
        join.ranges = tide_traceql_scratch(evaluator, left.count, sizeof(*join.ranges));
    } else if (evaluator->known.marks == NULL) {
        (void)tide_traceql_parents(evaluator);
        evaluator->known.marks =
            tide_traceql_scratch(evaluator, evaluator->trace->span_count + 1, sizeof(uint32_t));
    }
    if (kept == NULL || !tide__traceql_work(evaluator, 4 * (left.count + right.count)))
        return (struct tide__spans){0};
    if (join.ranges != NULL)
        sort_ranges(&join);
    else
        set_marks(&join, true);
    for (size_t i = 0; i < right.count; i++)
        if (is_related(&join, right.items[i]) != is_negated)
            kept[count++] = right.items[i];
    if (join.ranges == NULL)
        set_marks(&join, false);
    return (struct tide__spans){kept, count};
}
