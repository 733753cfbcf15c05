/* The calls between the node that rebalances quotas and the leaders of the shards. */
#include "quota_state_private.h"

#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* How long the logs of the shards may take. */
#define WAIT_MS 5000

/* ---- At the leaders of the shards ---- */

/* Items that are on their way into the logs. Their proposer may give up waiting. */
struct proposals {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    uint32_t refs; /* One for the proposer, and one for each item that has no outcome yet. */
};

static void proposals_unref(struct proposals *proposals)
{
    uint32_t left;

    pthread_mutex_lock(&proposals->lock);
    left = --proposals->refs;
    pthread_cond_signal(&proposals->wake);
    pthread_mutex_unlock(&proposals->lock);
    if (left > 0)
        return;
    pthread_cond_destroy(&proposals->wake);
    pthread_mutex_destroy(&proposals->lock);
    tide_mem_free(proposals);
}

static void done(void *context, const struct tide_push_result *result)
{
    (void)result; /* The shard reports which round it knows. */
    proposals_unref(context);
}

static void propose(struct tide_shard *shard, const Store__Quotas *quotas,
                    struct proposals *proposals)
{
    struct tide_buf item = {0};

    tide__item_write(TIDE__ITEM_QUOTAS, quotas, &item);
    if (tide_buf_ok(&item) == TIDE_OK && tide__item_check(tide_buf_view(&item)) == TIDE_OK) {
        pthread_mutex_lock(&proposals->lock);
        proposals->refs++;
        pthread_mutex_unlock(&proposals->lock);
        tide__shard_propose(shard, &item, done, proposals, NULL);
    }
    tide_buf_deinit(&item);
}

/* Waits until all items have an outcome, but not forever: a shard may have lost its majority. */
static void await(struct proposals *proposals)
{
    const int64_t until_ms = tide_clock_mono_ms() + WAIT_MS;

    pthread_mutex_lock(&proposals->lock);
    while (proposals->refs > 1 &&
           tide_cond_wait_until(&proposals->wake, &proposals->lock, until_ms))
        ;
    pthread_mutex_unlock(&proposals->lock);
    proposals_unref(proposals);
}

struct question {
    struct tide_shard *shard;
    const Store__Quotas *request;
    struct tide_arena *arena;
    Store__Quotas *answer; /* NULL: no memory. */
};

/* Runs on the loop thread of the shard's group, between two applies. */
static void answer(void *context, uint64_t applied)
{
    struct question *question = context;

    (void)applied;
    question->answer = tide__quotas_report(question->shard, question->request, question->arena);
}

/* Returns whether the item would change anything. */
static bool has_effect(const Store__Quotas *quotas)
{
    bool has = quotas->step == STORE__QUOTAS__STEP__TAKE;

    for (size_t i = 0; quotas->step == STORE__QUOTAS__STEP__GIVE && i < quotas->n_quotas; i++)
        has = has || quotas->quotas[i]->series > 0;
    return has;
}

/* Reports what the shard has after its part of the request. */
static enum tide_err conclude(struct tide_shard *shard, const Store__Quotas *request,
                              struct tide_arena *arena, struct tide_quotas *out)
{
    struct question question = {shard, request, arena, NULL};
    enum tide_err err = tide_raft_group_call(shard->group, answer, &question);

    if (err == TIDE_OK && question.answer == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK)
        return err;
    out->list[out->count++] = question.answer;
    for (size_t i = 0; request->step == STORE__QUOTAS__STEP__GIVE && i < request->n_quotas; i++)
        tide__quota_granted(shard->ingester, shard->id, request->quotas[i]);
    return TIDE_OK;
}

enum tide_err tide_ingester_quotas_update(struct tide_ingester *ingester,
                                          const struct tide_quotas *request,
                                          struct tide_arena *arena, struct tide_quotas *answers,
                                          struct tide_diag *diag)
{
    struct tide_shard **led =
        tide_arena_new_array(arena, request->count + 1, sizeof(struct tide_shard *));
    struct proposals *proposals = tide_mem_new(sizeof(*proposals));
    enum tide_err err = TIDE_OK;

    *answers = (struct tide_quotas){
        tide_arena_new_array(arena, request->count + 1, sizeof(Store__Quotas *)), 0};
    if (led == NULL || proposals == NULL || answers->list == NULL) {
        tide_mem_free(proposals);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_init(&proposals->lock, NULL);
    tide_cond_init(&proposals->wake);
    proposals->refs = 1;
    for (size_t i = 0; i < request->count; i++) {
        led[i] = tide__shard_use(ingester, request->list[i]->shard);
        if (led[i] != NULL && tide__shard_proposes(led[i]) && has_effect(request->list[i]))
            propose(led[i], request->list[i], proposals);
    }
    await(proposals);
    for (size_t i = 0; i < request->count; i++) {
        if (led[i] == NULL)
            continue;
        if (err == TIDE_OK && tide__shard_proposes(led[i]))
            err = conclude(led[i], request->list[i], arena, answers);
        tide__shard_release(led[i]);
    }
    return err == TIDE_OK
               ? TIDE_OK
               : tide_diag_err(diag, err, "failed to update series quotas: %s", tide_err_text(err));
}

/* ---- At the node that divides ---- */

uint32_t tide__quotas_leader(const struct tide_ingester *ingester, uint32_t shard)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;

    return ingester->replicas == NULL ? 1 : cluster->leader(cluster->context, shard);
}

enum tide_err tide__quotas_call(struct tide_ingester *ingester, uint32_t node,
                                const struct tide_quotas *request, struct tide_arena *arena,
                                struct tide_quotas *answer)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    struct tide_diag diag = {{0}};

    if (ingester->replicas != NULL)
        return cluster->quotas(cluster->context, node, false, request, arena, answer, &diag);
    return tide_ingester_quotas_update(ingester, request, arena, answer, &diag);
}
