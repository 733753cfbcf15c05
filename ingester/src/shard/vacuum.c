/* The replicated part of vacuums (docs/design/vacuum.md).
 *
 * Ending a flush and expiring idle series are passes over all series of a head, which would keep
 * the applier from other items for seconds. So their items only begin a vacuum and take its first
 * step, and each VACUUM item takes another. Since the steps are in the log, all replicas have
 * vacuumed the same series when they apply a push.
 *
 * Logs of format level 7 and below have no such items, and that work was done at once. So a shard
 * applies its log in that way up to the first VACUUM item. A leader proposes one before it flushes.
 */
#include "shard_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

static bool is_vacuuming(const struct head *head)
{
    return head->signal->vacuums != NULL && head->signal->vacuums->is_vacuuming(head->data);
}

enum tide_err tide__vacuum(struct shard_state *state, int64_t budget)
{
    struct head **heads = tide_mem_array(state->head_count, sizeof(struct head *));
    struct tide_vacuum_step step = {.budget = budget};
    size_t count = 0, done = 0;
    enum tide_err err = TIDE_OK;

    if (heads == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE__EACH_HEAD (head, state)
        if (is_vacuuming(head))
            heads[count++] = head;
    tide__heads_sort(heads, count);

    while (err == TIDE_OK && done < count && step.budget > 0) {
        err = heads[done]->signal->vacuums->vacuum(heads[done]->data, &step);
        if (!is_vacuuming(heads[done]))
            done++;
    }
    tide_mem_free(heads);

    atomic_store_explicit(&state->is_vacuuming, done < count, memory_order_relaxed);
    if (err == TIDE_OK && step.has_removed)
        tide__state_prune(state);
    return err;
}

bool tide__shard_is_vacuuming(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const bool result = atomic_load_explicit(&state->is_vacuuming, memory_order_relaxed);

    tide__state_unref(state);
    return result;
}

enum tide_err tide__vacuum_propose(struct tide_shard *shard)
{
    Store__Vacuum vacuum = STORE__VACUUM__INIT;
    struct tide_buf item = {0};

    vacuum.budget = tide_knobs.vacuum_step_cost;
    tide__item_write(TIDE__ITEM_VACUUM, &vacuum, &item);
    return tide__shard_propose_wait(shard, &item, NULL);
}
