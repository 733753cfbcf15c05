#include "flush_at_once_private.h"

#include "tide/base/assert.h"

/* Drops all samples before the cut, and the series that are not idle then. */
static enum tide_err drop_flushed(struct tenant *tenant, const struct tide_flush_commit *commit)
{
    struct idle_rules rules = tide__idle_rules(commit);
    enum tide_err err = TIDE_OK;

    if (rules.evicts)
        (void)tide__idle_count(tenant, &rules, &(uint32_t){0}, &(int64_t){INT64_MAX});
    for (uint32_t ref = 0; err == TIDE_OK && tide_head_next(tenant->head, &ref); ref++)
        err = tide__idle_decide(tenant, &rules, ref, false);
    return err == TIDE_OK ? tide__truncate_keeping_idle(tenant, rules.cut_ms) : err;
}

/* Appends all late samples to the head. Series are created in the order of identity, which is the
 * same on every replica. */
static enum tide_err put_back_deferred(struct tenant *tenant)
{
    const struct tide_select all = {
        .tenant = tenant->name, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_head_select(tenant->deferred->head, &all, NULL, &set);
    tide_head_series_max_set(tenant->head, UINT32_MAX); /* The limit was checked before. */
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;
        uint32_t ref;

        tide_arena_reset(arena);
        err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            err = tide_head_series(
                tenant->head,
                tide_labels_identity(tenant->name, labels, tenant->ingest->identity_seed), labels,
                &ref);
        if (err == TIDE_OK)
            err = set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch);
        if (err == TIDE_OK)
            err = tide__append_series(tenant->head, ref, &batch.series[0]);
    }

    if (set != NULL)
        set->ops->free(set);
    tide_arena_free(arena);
    tide_arena_free(batch.arena);
    TIDE_ASSERT(err != TIDE_OK || tide_head_sample_count(tenant->head) >=
                                      tide_head_sample_count(tenant->deferred->head));
    return err;
}

enum tide_err tide__flush_commit_at_once(struct tenant *tenant,
                                         const struct tide_flush_commit *commit)
{
    enum tide_err err;

    if (commit->evicts)
        tide__evicted_count_flush(tenant);
    tide_head_flush_begin(tenant->head, commit->cut_ms);
    err = drop_flushed(tenant, commit);
    if (err == TIDE_OK && tenant->deferred != NULL)
        err = put_back_deferred(tenant);
    if (err == TIDE_OK)
        err = tide__owners_assign_new(tenant);
    tide_head_flush_end(tenant->head);
    return err == TIDE_OK ? tide_head_repack(tenant->head) : err;
}
