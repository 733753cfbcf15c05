/* In a cluster, the request of a small rule costs more than its evaluation. So consecutive rules
 * send their requests together, before the first of them is evaluated. A batch ends before a rule
 * that may read results which are not stored by then. It also ends before a rule that was slow or
 * failed last time. That one would delay or fail all others, and may need the memory of their
 * responses. */
#include "rule_batch_private.h"

#include "tide/base/clock.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/promql/pushdown.h"

/* A slower rule gains little. Full batches of faster ones stay well within the timeout. */
#define SMALL_NS_MAX 20000000u
/* The time of a batch that fails is lost, so it gets at most this, and a part of that of a query.
 */
#define TIMEOUT_MS_MAX 2000
#define TIMEOUT_PARTS 4
/* The cause of a failure may last, so a group then has no batches for so many intervals. */
#define PAUSE_INTERVALS 10

TIDE_COUNTER(batched_queries, "tide_ruler_batched_queries_total", "",
             "Queries of rules whose requests were sent to the ingesters together.");

static bool is_small(const struct tide__group_state *group_state, size_t i)
{
    const struct tide__rule_state *state = &group_state->rules[i];

    return state->evaluated_ns != 0 && state->error[0] == '\0' && state->took_ns <= SMALL_NS_MAX &&
           group_state->group->rules[i].logql.len == 0;
}

/* Returns whether rule i may read the results of the rules from `first` up to it, or these metrics.
 */
static bool reads_unstored(const struct tide__group *group, size_t first, size_t i,
                           const uint64_t *metrics, size_t count)
{
    for (size_t k = 0; k < count; k++)
        if (tide__rule_reads(&group->rules[i], metrics[k]))
            return true;
    for (size_t k = first; k < i; k++)
        if (tide__rule_reads(&group->rules[i], tide__rule_metric(&group->rules[k])))
            return true;
    return false;
}

static bool begin_limits(struct tide__rule_batch *batch, int64_t read_begun_ns)
{
    const int64_t part_ms = batch->env->timeout_ms / TIMEOUT_PARTS;
    const int64_t deadline_ms =
        tide_clock_mono_ms() + (part_ms < TIMEOUT_MS_MAX ? part_ms : TIMEOUT_MS_MAX);
    struct tide_diag diag = {""};

    batch->limits = (struct tide_query_limits){.received_mono_ns = read_begun_ns};
    if (tide__rule_query_begin(batch->env, &batch->limits, &diag) != TIDE_OK)
        return false;
    if (deadline_ms < batch->limits.deadline_mono_ms)
        batch->limits.deadline_mono_ms = deadline_ms;
    return true;
}

/* Sends the requests of the rules from `first` to the end of the batch. Returns whether they
 * have responses. */
static bool send_requests(struct tide__rule_batch *batch, size_t first)
{
    const struct tide__group *group = batch->state->group;
    const int64_t start_ns = tide_clock_mono_ns();
    size_t count;

    for (size_t i = first; i < batch->end; i++)
        tide_pushdown_batch_add(batch->requests, tide__rule_params(group, i, batch->data_ms));
    count = tide_pushdown_batch_count(batch->requests);
    if (count < 2)
        return false;
    if (tide_pushdown_batch_send(batch->requests) != TIDE_OK) {
        batch->state->batch_retry_ms = batch->data_ms + PAUSE_INTERVALS * group->interval_ms;
        return false;
    }
    if (atomic_load(&batch->limits.is_incomplete)) /* Each rule must find that out by itself. */
        return false;
    batch->share_ns = (uint64_t)(tide_clock_mono_ns() - start_ns) / count;
    tide_metric_add(&batched_queries, (int64_t)count);
    return true;
}

void tide__rule_batch_advance(struct tide__rule_batch *batch, size_t first,
                              const uint64_t *unstored, size_t unstored_count,
                              int64_t read_begun_ns)
{
    const struct tide__eval_context *env = batch->env;
    const struct tide__group *group = batch->state->group;
    struct tide_memory_consumer *outer_consumer;

    if (first < batch->end)
        return;
    tide__rule_batch_end(batch);
    batch->end = first + 1;
    if (env->lacks_shards != NULL) /* The group would wait for missing shards twice. */
        return;
    if (tide__sources_check(group, env, NULL) != TIDE_OK)
        return;
    if (batch->data_ms < batch->state->batch_retry_ms || !is_small(batch->state, first))
        return;
    while (batch->end < group->rule_count && batch->end - first < TIDE_PUSHDOWN_BATCH_MAX &&
           is_small(batch->state, batch->end) &&
           !reads_unstored(group, first, batch->end, unstored, unstored_count))
        batch->end++;
    if (batch->end == first + 1)
        return;
    batch->requests = tide_pushdown_batch_new(env->engine, env->source, tide__read_tenants(group),
                                              &batch->limits);
    if (batch->requests == NULL)
        return;
    outer_consumer = tide_memory_work_for(env->consumer);
    if (!begin_limits(batch, read_begun_ns) || !send_requests(batch, first))
        tide__rule_batch_end(batch);
    tide_memory_work_for(outer_consumer);
}

const struct tide_source *tide__rule_batch_source(const struct tide__rule_batch *batch)
{
    return batch->requests == NULL ? NULL : tide_pushdown_batch_source(batch->requests);
}

void tide__rule_batch_end(struct tide__rule_batch *batch)
{
    if (batch->requests == NULL)
        return;
    tide_pushdown_batch_free(batch->requests);
    batch->requests = NULL;
    tide__rule_query_end(&batch->limits, NULL);
}
