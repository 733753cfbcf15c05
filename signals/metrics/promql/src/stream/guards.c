/* Selects the series of a scan that has guards or dynamic filters. */
#include "stream_private.h"

/* Checks that no series of `select` satisfies its last matcher. */
static enum tide_err check_guard(struct tide__storage *storage, const struct tide__node *scan,
                                 struct tide_select select, struct tide_diag *diag)
{
    const struct tide_slice label = select.matchers[select.matcher_count - 1].name;
    struct tide_series_set *set;
    enum tide_err err;

    select.limit = 1;
    err = storage->source->select(storage->source->context, &select, storage->eval->limits, &set,
                                  diag);
    if (err != TIDE_OK)
        return err;
    if (set->count > 0) {
        storage->refuted_guard = tide__guard_id(scan, label);
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION,
                            "the optimizer expected series without the label %.*s",
                            TIDE_SLICE_ARGS(label));
    }
    set->ops->free(set);
    return err;
}

enum tide_err tide__guarded_select(struct tide__storage *storage, const struct tide__node *scan,
                                   const struct tide_select *select, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct tide__eval *eval = storage->eval;
    size_t count = select->matcher_count;
    struct tide_select own = *select;
    struct tide_matcher *matchers;

    if (scan->scan->guards == NULL && scan->scan->filters == NULL)
        return storage->source->select(storage->source->context, select, eval->limits, out, diag);
    matchers = tide__eval_alloc(eval, (count + tide__matcher_list_count(scan->scan->filters) + 1) *
                                          sizeof(*matchers));
    if (matchers == NULL)
        return tide__eval_no_memory(eval);
    tide_copy(matchers, select->matchers, count * sizeof(*matchers));

    own.matchers = matchers + scan->scan->added_count;
    own.matcher_count = count - scan->scan->added_count + 1;
    for (const struct tide__matcher_list *g = scan->scan->guards; g != NULL; g = g->next) {
        enum tide_err err;

        matchers[count] = g->matcher;
        err = check_guard(storage, scan, own, diag);
        if (err != TIDE_OK)
            return err;
    }

    for (const struct tide__matcher_list *f = scan->scan->filters; f != NULL; f = f->next)
        matchers[count++] = f->matcher;
    own.matchers = matchers;
    own.matcher_count = count;
    return storage->source->select(storage->source->context, &own, eval->limits, out, diag);
}
