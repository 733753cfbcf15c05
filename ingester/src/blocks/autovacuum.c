/* Proposes the steps of vacuums (shard/vacuum.c) that no flush takes care of: those that expire
 * idle series, and those that an earlier leader or process has left. Also repacks the heads of all
 * replicas on this node, once they have lost many series. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

#define POLL_MS 1000
/* Repacking frees memory in the end, so after this time without room it takes what is left. It does
 * so at once while new series wait for it. */
#define MEMORY_WAIT_MS 30000

struct autovacuum {
    struct tide_ingester *ingester;
    struct tide_worker *worker;
    struct dirty_tracker dirty;
    int64_t waiting_ms; /* The monotonic time since which a head waits for memory; 0: none does. */
    bool is_waiting;    /* One has had to wait in this turn. */
};

/* ---- Repacking ---- */

static enum tide_err take_if_sparse(void *context, struct head *head)
{
    struct head **found = context;

    if (head->signal->repacking == NULL || !head->signal->repacking->needs_repack(head->data))
        return TIDE_OK;
    *found = tide__state_head_ref(head);
    return TIDE_END;
}

/* Returns a head that needs repacking, with a reference for the caller, or NULL. */
static struct head *find_sparse_head(struct shard_state *state)
{
    struct head *found = NULL;

    (void)tide__state_each_head(state, take_if_sparse, &found);
    return found;
}

/* Reserves the memory for repacking a head. Returns false if it must be tried again later. This
 * thread does not wait for memory, because it must go on with the steps of vacuums. */
static bool reserve(struct autovacuum *autovacuum, const struct head *head,
                    struct tide_memory_consumer *memory)
{
    const uint64_t bytes = head->signal->repacking->repack_bytes(head->data);
    const int64_t now_ms = tide_clock_mono_ms();

    if (tide_memory_reserve(memory, bytes) == TIDE_MEMORY_GRANTED)
        return true;
    if (autovacuum->waiting_ms == 0)
        autovacuum->waiting_ms = now_ms;
    if (now_ms - autovacuum->waiting_ms < MEMORY_WAIT_MS &&
        tide__memory(autovacuum->ingester).pressure < TIDE_PRESSURE_CRITICAL) {
        autovacuum->is_waiting = true;
        return false;
    }
    tide_memory_reserve_wait(memory, bytes, 0, NULL);
    return true;
}

/* Repacks one head of a shard. Returns TIDE_END if none needs it, and TIDE_ERR_BUSY if one waits
 * for memory. A failure is logged, and counts as done. */
static enum tide_err repack_one(struct autovacuum *autovacuum, struct tide_shard *shard)
{
    struct applier_use use = {.shard = shard,
                              .state = tide__shard_state(shard),
                              .worker = autovacuum->worker,
                              .needs_live = true};
    struct head *head = find_sparse_head(use.state);
    struct tide_memory_consumer memory;
    enum tide_err result = TIDE_OK, err = TIDE_OK;

    tide_memory_consumer_begin(&memory, TIDE_MEMORY_COMPACTION, NULL);
    if (head == NULL)
        result = TIDE_END;
    else if (!reserve(autovacuum, head, &memory))
        result = TIDE_ERR_BUSY;
    else
        err = head->signal->repacking->repack(
            head->data, &(struct tide_applier_call){&use, tide__applier_call});
    tide_memory_consumer_end(&memory);
    if (err == TIDE_ERR_NO_MEMORY)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to free the labels of removed series; they stay until the next flush",
                 "shard=%u error=%s", shard->id, tide_err_text(err));
    tide__state_head_unref(head);
    tide__state_unref(use.state);
    return result;
}

/* ---- The thread ---- */

/* Takes one step in each shard that needs one. */
static int64_t turn(void *context)
{
    struct autovacuum *autovacuum = context;
    struct tide_ingester *ingester = autovacuum->ingester;
    bool has_more = false;

    autovacuum->is_waiting = false;
    tide__dirty_begin(&autovacuum->dirty);
    for (uint32_t i = 0; i < ingester->shard_count && !tide_worker_stopping(autovacuum->worker);
         i++) {
        struct tide_shard *shard = tide__dirty_use(&autovacuum->dirty, ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_is_vacuuming(shard)) {
            tide_idle_note_busy("shard %u", i);
            autovacuum->dirty.seen[i] = 0;
            if (tide__shard_proposes(shard) && tide__vacuum_propose(shard) == TIDE_OK)
                has_more = true;
        } else {
            const enum tide_err err = repack_one(autovacuum, shard);

            if (err != TIDE_END)
                autovacuum->dirty.seen[i] = 0;
            has_more = has_more || err == TIDE_OK;
        }
        tide__shard_release(shard);
    }
    if (autovacuum->is_waiting)
        tide_idle_note_busy("repacking a head waits for memory");
    else
        autovacuum->waiting_ms = 0;
    return has_more ? 0 : POLL_MS;
}

enum tide_err tide__autovacuum_start(struct tide_ingester *ingester)
{
    struct autovacuum *autovacuum = tide_mem_new(sizeof(*autovacuum));
    enum tide_err err;

    if (autovacuum == NULL)
        return TIDE_ERR_NO_MEMORY;
    autovacuum->ingester = ingester;
    ingester->blocks->autovacuum = autovacuum;
    err = tide_worker_new(turn, autovacuum, 1, &autovacuum->worker);
    tide_worker_watch(autovacuum->worker, "vacuums");
    return err;
}

void tide__autovacuum_stop(struct tide_ingester *ingester)
{
    if (ingester->blocks->autovacuum == NULL)
        return;
    tide_worker_free(ingester->blocks->autovacuum->worker);
    tide_mem_free(ingester->blocks->autovacuum);
    ingester->blocks->autovacuum = NULL;
}
