/* Before a shard adopts the manifests of a copy that has had all of its pushes, its heads give up
 * what that copy has flushed or deleted since. They keep what was written to them after the disks
 * were copied. See "Old heads" in docs/design/history.md.
 *
 * Each step only takes what the store has or has deleted, so it may be interrupted and repeated. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"

/* ---- The decision, which is pure ---- */

struct old_heads tide__old_heads_decide(const struct old_heads_facts *facts)
{
    const struct lineage *own = facts->own;
    struct old_heads decision = {
        .is_contained =
            facts->is_store_ahead && tide__tenures_contain(facts->foreign_tenures, &own->tenures),
        .tenure = own->tenures.ids[0],
        .catalog_index = own->catalog_index,
        /* A resumed virtual machine may have been stopped before it could end its lineage. */
        .newest_ms = facts->written_ms};

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        decision.flushed_before_ms[signal] =
            decision.is_contained && !facts->may_lack_flushed
                ? tide__covered_before(&facts->foreign_coverage->of[signal], own->catalog_index)
                : INT64_MIN;
    return decision;
}

/* ---- Carrying it out ---- */

struct dropping {
    struct tide_shard *shard;
    const struct old_heads *decision;
    const struct head *head;
    int64_t flushed_before_ms; /* That of its signal. */
};

static enum tide_err drop(const struct dropping *d, struct tide_tombstone t)
{
    TIDE_ASSERT(d->decision->is_contained); /* Otherwise the heads may have the only copy. */
    t.max_ms = tide_min_i64(t.max_ms, d->decision->newest_ms);
    return t.min_ms <= t.max_ms && d->head->signal->deletions->has_items(d->head->data, &t)
               ? tide__delete_old_items(d->shard, d->decision->tenure, &t)
               : TIDE_OK;
}

static enum tide_err drop_flushed(const struct dropping *d)
{
    if (d->flushed_before_ms == INT64_MIN)
        return TIDE_OK;
    TIDE_CODE_PROBE("manifest: old heads drop what the store has flushed");
    return drop(d, (struct tide_tombstone){.shard = d->shard->id,
                                           .signal = d->head->signal->id,
                                           .tenant = d->head->tenant,
                                           .min_ms = INT64_MIN,
                                           .max_ms = d->flushed_before_ms - 1});
}

/* Tombstones with a step hide results of rules, which their replacements overwrite. */
static enum tide_err drop_deleted(const struct dropping *d, const struct catalog *list)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->tombstone_count; i++) {
        const struct tide_tombstone *t = &list->tombstones[i]->tombstone;

        if (t->index <= d->decision->catalog_index || t->step_ms != 0 ||
            t->signal != d->head->signal->id || !tide_slice_eq(t->tenant, d->head->tenant) ||
            tide_min_i64(t->max_ms, d->decision->newest_ms) < d->flushed_before_ms)
            continue;
        TIDE_CODE_PROBE("manifest: old heads drop what the store has deleted");
        err = drop(d, *t);
    }
    return err;
}

static bool is_any(const void *, const struct head *)
{
    return true;
}

static enum tide_err drop_all(const struct adoption *adoption, const struct old_heads *decision,
                              const struct history *foreign)
{
    struct dropping d = {tide__shard_use(adoption->ingester, adoption->shard),
                         .decision = decision};
    struct head_list list = {.count = 0};
    enum tide_err err;

    if (d.shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    err = tide__state_list_heads(adoption->state, is_any, NULL, &list);
    for (size_t i = 0; err == TIDE_OK && i < list.count; i++) {
        d.head = list.heads[i];
        d.flushed_before_ms = decision->flushed_before_ms[d.head->signal->id];
        err = drop_flushed(&d);
        if (err == TIDE_OK)
            err = drop_deleted(&d, &foreign->live);
        if (err == TIDE_OK)
            err = drop_deleted(&d, &foreign->marked);
    }
    tide__head_list_deinit(&list);
    tide__shard_release(d.shard);
    return err;
}

static bool has_client_writes(struct shard_state *state)
{
    struct backlog backlog = {.has_client_writes = false};

    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS && !backlog.has_client_writes; id++)
        tide__backlog_copy(state, id, false, &backlog);
    return backlog.has_client_writes;
}

enum tide_err tide__old_heads_drop(const struct adoption *adoption,
                                   const struct old_heads *decision, const struct history *foreign)
{
    const enum tide_err err =
        decision->is_contained ? drop_all(adoption, decision, foreign) : TIDE_END;

    /* Only a flush makes room for the tombstones of a head, and that needs the adoption. */
    if (err != TIDE_END && err != TIDE_ERR_LIMIT)
        return err;
    TIDE_CODE_PROBE("manifest: heads stay whole at an adoption");
    if (has_client_writes(adoption->state))
        tide_log(TIDE_LOG_WARN, "ingester",
                 "a shard keeps its heads, which may have writes that the store lacks; repeat the "
                 "deletions that they have missed",
                 "shard=%u", adoption->shard);
    return TIDE_OK;
}
