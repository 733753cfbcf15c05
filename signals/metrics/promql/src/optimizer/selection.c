/* Selects the series of a selector that has guards or dynamic filters. */
#include "optimizer_private.h"

uint64_t tide__guards_hash(const struct tide__optimized *node, uint64_t seed)
{
    return node->guards == NULL ? seed
                                : tide__matcher_list_hash(node->guards, seed + node->added_count);
}

/* Checks that no series of `select` satisfies its last matcher. */
static enum tide_err check_guard(struct tide__eval *eval, struct tide_select select,
                                 struct tide_diag *diag)
{
    const struct tide_slice label = select.matchers[select.matcher_count - 1].name;
    struct tide_series_set *set;
    enum tide_err err;

    select.limit = 1;
    err = eval->source->select(eval->source->context, &select, eval->limits, &set, diag);
    if (err != TIDE_OK)
        return err;
    if (set->count > 0)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION,
                            "the optimizer expected series without the label %.*s",
                            TIDE_SLICE_ARGS(label));
    set->ops->free(set);
    return err;
}

enum tide_err tide__optimized_select(struct tide__eval *eval, const struct tide_expr *selector,
                                     const struct tide_select *select, struct tide_series_set **out,
                                     struct tide_diag *diag)
{
    const struct tide__optimized *node = tide__optimized_of(eval, selector);
    size_t count = select->matcher_count;
    struct tide_select own = *select;
    struct tide_matcher *matchers;

    if (node->guards == NULL && node->filters == NULL)
        return eval->source->select(eval->source->context, select, eval->limits, out, diag);
    matchers = tide__eval_alloc(eval, (count + tide__matcher_list_count(node->filters) + 1) *
                                          sizeof(*matchers));
    if (matchers == NULL)
        return tide__eval_no_memory(eval);
    tide_copy(matchers, select->matchers, count * sizeof(*matchers));

    own.matchers = matchers + node->added_count;
    own.matcher_count = count - node->added_count + 1;
    for (const struct tide__matcher_list *g = node->guards; g != NULL; g = g->next) {
        enum tide_err err;

        matchers[count] = g->matcher;
        err = check_guard(eval, own, diag);
        if (err != TIDE_OK)
            return err;
    }

    for (const struct tide__matcher_list *f = node->filters; f != NULL; f = f->next)
        matchers[count++] = f->matcher;
    own.matchers = matchers;
    own.matcher_count = count;
    return eval->source->select(eval->source->context, &own, eval->limits, out, diag);
}
