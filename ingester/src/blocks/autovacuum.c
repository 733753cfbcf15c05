/* Proposes the steps of vacuums (shard/vacuum.c) that no flush takes care of: those that expire
 * idle series, and those that an earlier leader or process has left. Also repacks the heads of all
 * replicas on this node, once they have lost many series. */
#include "blocks_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"

#define POLL_MS 1000

struct autovacuum {
    struct tide_ingester *ingester;
    struct tide_worker *worker;
    struct dirty_tracker dirty;
};

/* ---- Repacking ---- */

/* Returns a head that needs repacking, with a reference for the caller, or NULL. */
static struct head *find_sparse_head(struct shard_state *state)
{
    struct head *found = NULL;

    pthread_rwlock_rdlock(&state->lock);
    TIDE__EACH_HEAD (head, state)
        if (found == NULL && head->signal->needs_repack != NULL &&
            head->signal->needs_repack(head->data))
            found = tide__state_head_ref(head);
    pthread_rwlock_unlock(&state->lock);
    return found;
}

/* Repacks one head of a shard. Returns false if none needs it. */
static bool repack_one(struct autovacuum *autovacuum, struct tide_shard *shard)
{
    struct applier_use use = {.shard = shard,
                              .state = tide__shard_state(shard),
                              .worker = autovacuum->worker,
                              .needs_live = true};
    struct head *head = find_sparse_head(use.state);
    const bool is_found = head != NULL;
    enum tide_err err = TIDE_OK;

    if (is_found)
        err =
            head->signal->repack(head->data, &(struct tide_applier_call){&use, tide__applier_call});
    if (err == TIDE_ERR_NO_MEMORY)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to free the labels of removed series; they stay until the next flush",
                 "shard=%u error=%s", shard->id, tide_err_text(err));
    tide__state_head_unref(head);
    tide__state_unref(use.state);
    return is_found;
}

/* ---- The thread ---- */

/* Takes one step in each shard that needs one. */
static int64_t turn(void *context)
{
    struct autovacuum *autovacuum = context;
    struct tide_ingester *ingester = autovacuum->ingester;
    bool has_more = false;

    tide__dirty_begin(&autovacuum->dirty);
    for (uint32_t i = 0; i < ingester->shard_count && !tide_worker_stopping(autovacuum->worker);
         i++) {
        struct tide_shard *shard = tide__dirty_use(&autovacuum->dirty, ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_is_vacuuming(shard)) {
            autovacuum->dirty.seen[i] = 0;
            if (tide__shard_proposes(shard) && tide__vacuum_propose(shard) == TIDE_OK)
                has_more = true;
        } else if (repack_one(autovacuum, shard)) {
            autovacuum->dirty.seen[i] = 0;
            has_more = true;
        }
        tide__shard_release(shard);
    }
    return has_more ? 0 : POLL_MS;
}

enum tide_err tide__autovacuum_start(struct tide_ingester *ingester)
{
    struct autovacuum *autovacuum = tide_mem_new(sizeof(*autovacuum));

    if (autovacuum == NULL)
        return TIDE_ERR_NO_MEMORY;
    autovacuum->ingester = ingester;
    ingester->autovacuum = autovacuum;
    return tide_worker_new(turn, autovacuum, 1, &autovacuum->worker);
}

void tide__autovacuum_stop(struct tide_ingester *ingester)
{
    if (ingester->autovacuum == NULL)
        return;
    tide_worker_free(ingester->autovacuum->worker);
    tide_mem_free(ingester->autovacuum);
    ingester->autovacuum = NULL;
}
