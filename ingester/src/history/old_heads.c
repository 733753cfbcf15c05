/* Before a shard adopts the manifests of a copy that has had all of its pushes, its heads give up
 * what that copy has flushed or deleted since. They keep what was written to them after the disks
 * were copied. See "Old heads" in docs/design/history.md.
 *
 * Each step only takes what the store has or has deleted, so it may be interrupted and repeated. */
#include "history_private.h"

#include "tide/base/code_probe.h"

/* ---- The decision, which is pure ---- */

struct old_heads tide__old_heads_decide(const struct old_heads_facts *facts)
{
    struct old_heads decision = {
        .is_contained = facts->is_store_ahead &&
                        tide__tenures_contain(facts->foreign_tenures, &facts->own->tenures),
        .catalog_index = UINT64_MAX};

    if (decision.is_contained)
        decision.catalog_index = facts->own->catalog_index;
    /* A shorter retention has dropped items without a flush, and a takeover deletes nothing. */
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        decision.flushed_before_ms[signal] =
            facts->keeps_more ? INT64_MIN
                              : tide__covered_before(&facts->foreign_coverage->of[signal],
                                                     decision.catalog_index);
    return decision;
}

/* ---- Carrying it out ---- */

static bool is_any(const void *, const struct head *)
{
    return true;
}

static enum tide_err delete_in_head(struct tide_shard *shard, const struct head *head,
                                    const struct tide_tombstone *t)
{
    return head->signal->deletions->has_items(head->data, t) ? tide__delete_old_items(shard, t)
                                                             : TIDE_OK;
}

static enum tide_err drop_flushed(struct tide_shard *shard, const struct head *head,
                                  int64_t before_ms)
{
    if (before_ms == INT64_MIN)
        return TIDE_OK;
    TIDE_CODE_PROBE("manifest: old heads drop what the store has flushed");
    return delete_in_head(shard, head,
                          &(struct tide_tombstone){.shard = shard->id,
                                                   .signal = head->signal->id,
                                                   .tenant = head->tenant,
                                                   .min_ms = INT64_MIN,
                                                   .max_ms = before_ms - 1});
}

/* Tombstones with a step hide results of rules, which their replacements overwrite. */
static enum tide_err drop_deleted(struct tide_shard *shard, const struct head *head,
                                  const struct old_heads *decision, const struct catalog *list)
{
    const int64_t flushed_before_ms = decision->flushed_before_ms[head->signal->id];
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->tombstone_count; i++) {
        const struct tide_tombstone *t = &list->tombstones[i]->tombstone;

        if (t->index <= decision->catalog_index || t->step_ms != 0 ||
            t->signal != head->signal->id || !tide_slice_eq(t->tenant, head->tenant) ||
            t->max_ms < flushed_before_ms || flushed_before_ms == INT64_MAX)
            continue;
        TIDE_CODE_PROBE("manifest: old heads drop what the store has deleted");
        err = delete_in_head(shard, head, t);
    }
    return err;
}

enum tide_err tide__old_heads_drop(const struct adoption *adoption,
                                   const struct old_heads *decision, const struct history *foreign)
{
    struct tide_shard *shard = tide__shard_use(adoption->ingester, adoption->shard);
    struct head_list list = {.count = 0};
    enum tide_err err = shard == NULL
                            ? TIDE_ERR_NOT_LEADER
                            : tide__state_list_heads(adoption->state, is_any, NULL, &list);

    for (size_t i = 0; err == TIDE_OK && i < list.count; i++) {
        const struct head *head = list.heads[i];

        err = drop_flushed(shard, head, decision->flushed_before_ms[head->signal->id]);
        if (err == TIDE_OK)
            err = drop_deleted(shard, head, decision, &foreign->live);
        if (err == TIDE_OK)
            err = drop_deleted(shard, head, decision, &foreign->marked);
    }
    tide__head_list_deinit(&list);
    if (shard != NULL)
        tide__shard_release(shard);
    return err;
}
