/* Evaluates trees in three-valued logic. With no < maybe < yes, `and` is the least value of its
 * children, `or` is the greatest, and `not` exchanges no and yes.
 *
 * For many subjects at once, it only matters for which of them the tree is no. An `and` lets each
 * child narrow what the one before it has left. An `or` gives each child a copy of the candidates
 * that all earlier children have cleared, and keeps those that some child has kept. So a column is
 * read only while it can still change the result. */
#include "tide/predicate/predicate.h"

#include "tide/base/assert.h"

enum tide_truth tide_predicate_test(const struct tide_predicate *tree, tide_predicate_tester tester,
                                    void *context)
{
    enum tide_truth result, decisive;

    if (tree == NULL)
        return TIDE_TRUTH_MAYBE;
    if (tree->op < TIDE_PREDICATE_NOT)
        return tester(context, tree);
    if (tree->op == TIDE_PREDICATE_NOT) {
        result = tester(context, tree->children[0]);
        return result == TIDE_TRUTH_MAYBE ? result : tide_truth_of(result == TIDE_TRUTH_NO);
    }
    decisive = tide_truth_of(tree->op == TIDE_PREDICATE_OR);
    result = tide_truth_of(tree->op == TIDE_PREDICATE_AND);
    for (size_t i = 0; i < tree->child_count && result != decisive; i++) {
        const enum tide_truth child = tide_predicate_test(tree->children[i], tester, context);

        if (child == decisive || child == TIDE_TRUTH_MAYBE)
            result = child;
    }
    return result;
}

static bool has_any(const bool *candidates, size_t count)
{
    return count > 0 && memchr(candidates, true, count) != NULL;
}

/* Clears those candidates that are set in `removed`, eight at a time. */
static void subtract(bool *candidates, const bool *removed, size_t count)
{
    size_t i = 0;

    for (; count - i >= sizeof(uint64_t); i += sizeof(uint64_t)) {
        uint64_t kept, others;

        memcpy(&kept, candidates + i, sizeof(kept));
        memcpy(&others, removed + i, sizeof(others));
        kept &= ~others;
        memcpy(candidates + i, &kept, sizeof(kept));
    }
    for (; i < count; i++)
        candidates[i] = candidates[i] && !removed[i];
}

static bool narrow(const struct tide_predicate *tree, const struct tide_predicate_selector *s,
                   size_t used_arrays, bool *candidates);

static bool narrow_by_alternatives(const struct tide_predicate *tree,
                                   const struct tide_predicate_selector *s, size_t used_arrays,
                                   bool *candidates)
{
    bool *failed, *trial; /* The first has the candidates that each child so far has cleared. */

    if (used_arrays + 2 > TIDE_PREDICATE_SCRATCH_ARRAYS)
        return true;
    failed = s->scratch + used_arrays * s->count;
    trial = failed + s->count;
    memcpy(failed, candidates, s->count);
    for (size_t i = 0; i < tree->child_count; i++) {
        memcpy(trial, failed, s->count);
        if (!narrow(tree->children[i], s, used_arrays + 2, trial))
            continue;
        subtract(failed, trial, s->count);
        if (!has_any(failed, s->count))
            return true;
    }
    subtract(candidates, failed, s->count);
    return has_any(candidates, s->count);
}

/* Gets at least one candidate, and returns whether any is left. */
static bool narrow(const struct tide_predicate *tree, const struct tide_predicate_selector *s,
                   size_t used_arrays, bool *candidates)
{
    switch (tree->op) {
    case TIDE_PREDICATE_AND:
        for (size_t i = 0; i < tree->child_count; i++)
            if (!narrow(tree->children[i], s, used_arrays, candidates))
                return false;
        return true;
    case TIDE_PREDICATE_OR:
        return narrow_by_alternatives(tree, s, used_arrays, candidates);
    case TIDE_PREDICATE_NOT:
        TIDE_ASSERT(tree->children[0]->op < TIDE_PREDICATE_NOT);
        TIDE_ASSERT(tree->children[0]->accepts == NULL); /* It might accept too much. */
        s->narrow(s->context, tree->children[0], TIDE_TRUTH_YES, candidates);
        return has_any(candidates, s->count);
    default:
        s->narrow(s->context, tree, TIDE_TRUTH_NO, candidates);
        return has_any(candidates, s->count);
    }
}

bool tide_predicate_select(const struct tide_predicate *tree,
                           const struct tide_predicate_selector *selector, bool *candidates)
{
    return has_any(candidates, selector->count) &&
           (tree == NULL || narrow(tree, selector, 0, candidates));
}
