/* Selects the series of a scan that has guards or dynamic filters. */
#include "stream_private.h"

static enum tide_err selects_any(struct tide__storage *storage, struct tide_select select,
                                 bool *out, struct tide_diag *diag)
{
    struct tide_series_set *set;
    enum tide_err err;

    select.limit = 1;
    err = storage->source->select(storage->source->context, &select, storage->eval->limits, &set,
                                  diag);
    if (err != TIDE_OK)
        return err;
    *out = set->count > 0;
    set->ops->free(set);
    return TIDE_OK;
}

/* Checks that no series of `select` satisfies its last matcher. */
static enum tide_err check_guard(struct tide__storage *storage, const struct tide__node *scan,
                                 struct tide_select select, struct tide_diag *diag)
{
    const struct tide_slice label = select.matchers[select.matcher_count - 1].name;
    bool is_refuted = false;
    const enum tide_err err = selects_any(storage, select, &is_refuted, diag);

    if (err != TIDE_OK || !is_refuted)
        return err;
    storage->refuted_guard = tide__guard_id(scan, label);
    return tide_diag_err(diag, TIDE_ERR_EXECUTION,
                         "the optimizer expected series without the label %.*s",
                         TIDE_SLICE_ARGS(label));
}

/* Declines a pushdown if a series of `select` has the label. `last` is its last matcher, which this
 * function sets. */
static enum tide_err decline_label(struct tide__storage *storage, struct tide_select select,
                                   struct tide_matcher *last, struct tide_slice label,
                                   struct tide_diag *diag)
{
    bool has_label = false;
    enum tide_err err = tide_matcher_init(last, TIDE_MATCH_NE, label, TIDE_SLICE(""),
                                          storage->eval->memory.arena, NULL);

    if (err == TIDE_OK)
        err = selects_any(storage, select, &has_label, diag);
    if (err != TIDE_OK || !has_label)
        return err;
    return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                         "series with the label %.*s may join series of other shards",
                         TIDE_SLICE_ARGS(label));
}

enum tide_err tide__guarded_select(struct tide__storage *storage, const struct tide__node *scan,
                                   const struct tide_select *select, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct tide__eval *eval = storage->eval;
    size_t count = select->matcher_count;
    struct tide_select own = *select;
    struct tide_matcher *matchers;
    enum tide_err err = TIDE_OK;

    if (scan->scan->guards == NULL && scan->scan->filters == NULL && !storage->serves_self_join)
        return storage->source->select(storage->source->context, select, eval->limits, out, diag);
    matchers = tide__eval_alloc(eval, (count + tide__matcher_list_count(scan->scan->filters) + 1) *
                                          sizeof(*matchers));
    if (matchers == NULL)
        return tide__eval_no_memory(eval);
    tide_copy(matchers, select->matchers, count * sizeof(*matchers));

    own.matchers = matchers + scan->scan->added_count;
    own.matcher_count = count - scan->scan->added_count + 1;
    for (const struct tide__matcher_list *g = scan->scan->guards; err == TIDE_OK && g != NULL;
         g = g->next) {
        matchers[count] = g->matcher;
        err = check_guard(storage, scan, own, diag);
    }
    if (err == TIDE_OK && storage->serves_self_join)
        err = decline_label(storage, own, &matchers[count], TIDE_SLICE("__type__"), diag);
    if (err == TIDE_OK && storage->serves_self_join)
        err = decline_label(storage, own, &matchers[count], TIDE_SLICE("__unit__"), diag);
    if (err != TIDE_OK)
        return err;

    for (const struct tide__matcher_list *f = scan->scan->filters; f != NULL; f = f->next)
        matchers[count++] = f->matcher;
    own.matchers = matchers;
    own.matcher_count = count;
    return storage->source->select(storage->source->context, &own, eval->limits, out, diag);
}
