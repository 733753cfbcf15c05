/* Answers the request CHECK_IDLE: runs an idle check (tide/base/idle.h) in this process, and adds
 * what the workers cannot know, namely what is still on its way through the Raft logs. */
#include "shard_requests_private.h"

#include "tide/base/idle.h"

#include "shard.pb-c.h"

/* Returns TIDE_ERR_BUSY if a replica has not applied its log up to the index in the request. */
static enum tide_err check_applied(struct tide_ingester *ingester, const Shard__Request *request,
                                   struct tide_diag *diag)
{
    for (uint32_t id = 0; id < request->n_commit_indexes && id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct tide_raft_group_stats stats;

        if (shard == NULL)
            continue;
        tide_raft_group_stats(shard->group, &stats);
        tide__shard_release(shard);
        if (stats.applied_index < request->commit_indexes[id])
            return tide_diag_err(diag, TIDE_ERR_BUSY, "the replica of shard %u is catching up", id);
    }
    return TIDE_OK;
}

static enum tide_err check_workers(struct tide_ingester *ingester, const Shard__Request *request,
                                   uint64_t *check, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    *check = request->index;
    if (*check != 0)
        err = tide_idle_check_poll(*check, diag);
    if (err == TIDE_ERR_NOT_FOUND) { /* The check begins, or this process has been restarted. */
        *diag = (struct tide_diag){""};
        *check = 0;
        /* The workers must see the entries that the leaders had committed before. */
        err = check_applied(ingester, request, diag);
        if (err != TIDE_OK)
            return err;
        *check = tide_idle_check_begin();
        err = tide_idle_check_poll(*check, diag);
    }
    if (err == TIDE_OK && atomic_load(&ingester->background_proposals) > 0)
        return tide_diag_err(diag, TIDE_ERR_BUSY, "commands are waiting for the Raft log");
    return err;
}

enum tide_err tide__handle_check_idle(struct request_call *call)
{
    struct tide_ingester *ingester = call->ingester;
    const uint32_t count = ingester->shard_count;
    Shard__IdleCheck *result = tide_arena_alloc(call->arena, sizeof(*result));
    struct tide_diag busy = {""};

    if (result == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard__idle_check__init(result);
    if (check_workers(ingester, call->request, &call->response->index, &busy) != TIDE_OK)
        result->busy = (char *)(uintptr_t)tide_arena_printf(call->arena, "%s", busy.text);
    result->commit_indexes = tide_arena_new_array(call->arena, count + 1, sizeof(uint64_t));
    if (result->busy == NULL || result->commit_indexes == NULL)
        return TIDE_ERR_NO_MEMORY;

    /* These come last, so that they include all that the workers have done for the check. */
    result->n_commit_indexes = count;
    for (uint32_t id = 0; id < count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct tide_raft_group_stats stats = {.commit_index = 0};

        result->changes += atomic_load(&ingester->history_versions[id]);
        if (shard != NULL) {
            tide_raft_group_stats(shard->group, &stats);
            tide__shard_release(shard);
        }
        result->commit_indexes[id] = stats.commit_index;
    }
    call->response->idle_check = result;
    return TIDE_OK;
}
