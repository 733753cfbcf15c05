/* NOLINTNEXTLINE(bugprone-reserved-identifier) */
#define _GNU_SOURCE /* memmem() */
#include "tide/predicate/predicate.h"

#include "tide/base/ascii.h"
#include "tide/base/search.h"

static bool contains(struct tide_slice text, struct tide_slice part, bool ignores_case)
{
    if (part.len == 0 || part.len > text.len)
        return part.len == 0;
    if (!ignores_case)
        return memmem(text.ptr, text.len, part.ptr, part.len) != NULL;
    for (size_t at = 0; at + part.len <= text.len; at++)
        if (tide_equal_fold((struct tide_slice){text.ptr + at, part.len}, part))
            return true;
    return false;
}

bool tide_predicate_allows_text(const struct tide_predicate *leaf, struct tide_slice text)
{
    size_t at;

    if (leaf->op == TIDE_PREDICATE_EXISTS || leaf->op == TIDE_PREDICATE_RANGE)
        return leaf->op == TIDE_PREDICATE_EXISTS;
    if (leaf->op == TIDE_PREDICATE_IN) {
        TIDE_FIND(at, leaf->text_count, tide_slice_cmp(leaf->texts[at], text));
        return at != SIZE_MAX;
    }
    for (size_t i = 0; i < leaf->text_count; i++)
        if (leaf->op == TIDE_PREDICATE_PREFIX ? tide_slice_starts(text, leaf->texts[i])
                                              : contains(text, leaf->texts[i], leaf->ignores_case))
            return true;
    return false;
}

bool tide_predicate_allows_range(const struct tide_predicate *leaf, double min, double max)
{
    return leaf->op == TIDE_PREDICATE_EXISTS ||
           (leaf->op == TIDE_PREDICATE_RANGE && min <= leaf->max && max >= leaf->min);
}

bool tide_predicate_has_leaf(const struct tide_predicate *tree,
                             bool (*is_wanted)(const struct tide_predicate *leaf))
{
    if (tree == NULL)
        return false;
    if (tree->op < TIDE_PREDICATE_NOT)
        return is_wanted(tree);
    for (size_t i = 0; i < tree->child_count; i++)
        if (tide_predicate_has_leaf(tree->children[i], is_wanted))
            return true;
    return false;
}
