/* Lists of matchers: the guards and the dynamic filters of scans. */
#include "plan_private.h"

#include "tide/base/arena.h"

enum tide_err tide__filter_add(const struct tide__matcher_list **list, struct tide_slice name,
                               struct tide_slice pattern, struct tide_arena *arena)
{
    struct tide__matcher_list *filter = tide_arena_alloc(arena, sizeof(*filter));
    const enum tide_err err = filter == NULL ? TIDE_ERR_NO_MEMORY
                                             : tide_matcher_init(&filter->matcher, TIDE_MATCH_RE,
                                                                 name, pattern, arena, NULL);

    if (err != TIDE_OK)
        return err;
    tide_matcher_release(&filter->matcher);
    if (filter->matcher.kind != TIDE_MATCH_LITERALS)
        return TIDE_ERR_INVALID;
    filter->next = *list;
    *list = filter;
    return TIDE_OK;
}

size_t tide__matcher_list_count(const struct tide__matcher_list *list)
{
    size_t count = 0;

    for (; list != NULL; list = list->next)
        count++;
    return count;
}

uint64_t tide__matcher_list_hash(const struct tide__matcher_list *list, uint64_t seed)
{
    for (; list != NULL; list = list->next)
        seed = tide_hash64(list->matcher.value, tide_hash64(list->matcher.name, seed));
    return seed;
}

bool tide__is_same_matcher(const struct tide_matcher *a, const struct tide_matcher *b)
{
    return a->op == b->op && tide_slice_eq(a->name, b->name) && tide_slice_eq(a->value, b->value);
}
