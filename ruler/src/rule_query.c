/* Runs one query for a rule, within the time and the memory of its evaluation. */
#include "group_private.h"

#include "tide/base/clock.h"
#include "tide/base/memory_budget.h"
#include "tide/signal/query_memory.h"

struct tide_engine_params tide__rule_params(const struct tide__group *group, size_t i,
                                            int64_t data_ms)
{
    return (struct tide_engine_params){.expr = group->rules[i].query,
                                       .tenant = tide__read_tenants(group),
                                       .instant = true,
                                       .start_ms = data_ms};
}

int64_t tide__rule_deadline(const struct tide__eval_context *env)
{
    const int64_t own_ms = tide_clock_mono_ms() + env->timeout_ms;

    return env->deadline_mono_ms != 0 && env->deadline_mono_ms < own_ms ? env->deadline_mono_ms
                                                                        : own_ms;
}

/* Returns whether a query failed only because other queries of its budget use memory. */
static bool has_to_share(const struct tide_query_limits *limits)
{
    const uint64_t refused = atomic_load_explicit(&limits->refused_bytes, memory_order_relaxed);
    const uint64_t most = atomic_load_explicit(&limits->memory_peak_bytes, memory_order_relaxed);

    return refused > 0 && most <= limits->memory_bytes_max &&
           refused <= limits->memory_bytes_max - most;
}

static void note_missing(void *lacks_shards, uint32_t shard, enum tide_err why, const char *detail)
{
    (void)shard, (void)why, (void)detail;
    /* Relaxed: it is read after the threads of the query have finished. */
    atomic_store_explicit((_Atomic bool *)lacks_shards, true, memory_order_relaxed);
}

void tide__rule_allow_partial(const struct tide__eval_context *env,
                              struct tide_query_limits *limits)
{
    if (env->lacks_shards == NULL)
        return;
    /* The engine neither reads nor fills its results cache for such a query. */
    limits->missing = note_missing;
    limits->missing_context = (void *)env->lacks_shards;
}

bool tide__rule_lacks_shards(const struct tide__eval_context *env)
{
    return env->lacks_shards != NULL &&
           atomic_load_explicit(env->lacks_shards, memory_order_relaxed);
}

enum tide_err tide__rule_query_begin(const struct tide__eval_context *env,
                                     struct tide_query_limits *limits, struct tide_diag *diag)
{
    if (atomic_load_explicit(&env->whole->canceled, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    if (env->queries_begun != NULL)
        atomic_fetch_add_explicit(env->queries_begun, 1, memory_order_relaxed);
    limits->whole = env->whole;
    limits->deadline_mono_ms = tide__rule_deadline(env);
    if (env->deadline_mono_ms != 0 && env->deadline_mono_ms <= tide_clock_mono_ms()) {
        tide_diag_set(diag, "the evaluation of the rule group timed out");
        return TIDE_ERR_TIMEOUT;
    }
    limits->memory_bytes_max = env->memory_bytes_max;
    limits->budget = env->budget;
    tide__rule_allow_partial(env, limits);
    limits->consumer = env->consumer;
    return TIDE_OK;
}

/* Data that is still being replayed counts like that of an unavailable shard. */
static enum tide_err handle_incomplete(const struct tide__eval_context *env,
                                       struct tide_query_limits *limits,
                                       struct tide_engine_result **result, struct tide_diag *diag)
{
    if (env->lacks_shards != NULL) {
        atomic_store_explicit(env->lacks_shards, true, memory_order_relaxed);
        return TIDE_OK;
    }
    tide__rule_query_end(limits, *result);
    *result = NULL;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "some of its data is still being replayed from the WAL archive");
}

enum tide_err tide__rule_query(const struct tide__eval_context *env,
                               const struct tide_engine_params *params,
                               struct tide_query_limits *limits, struct tide_engine_result **out,
                               struct tide_diag *diag)
{
    struct tide_memory_consumer *outer_consumer;
    enum tide_err err = tide__rule_query_begin(env, limits, diag);

    if (err != TIDE_OK)
        return err;
    outer_consumer = tide_memory_work_for(env->consumer);
    err = tide_engine_query(env->engine, params, env->source, limits, out, diag);
    tide_memory_work_for(outer_consumer);
    if (err == TIDE_OK && atomic_load(&limits->is_incomplete))
        return handle_incomplete(env, limits, out, diag);
    if (err == TIDE_OK)
        return TIDE_OK;
    err = tide_query_memory_explain(limits, err, "the ruler", diag);
    if (err == TIDE_ERR_NO_MEMORY && limits->refused_bytes > 0)
        err = TIDE_ERR_LIMIT;
    if (err == TIDE_ERR_LIMIT && env->waits_for_memory && has_to_share(limits))
        err =
            tide_diag_err(diag, TIDE_ERR_MEMORY_SHORT, "the query memory is in use by other rules");
    tide__rule_query_end(limits, NULL);
    return err;
}

void tide__rule_query_end(struct tide_query_limits *limits, struct tide_engine_result *result)
{
    tide_engine_result_free(result);
    tide_query_memory_release_all(limits);
}

bool tide__rule_error_is_transient(enum tide_err err)
{
    return err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_CANCELED ||
           err == TIDE_ERR_OVERLOADED || err == TIDE_ERR_MEMORY_SHORT ||
           err == TIDE_ERR_SERIES_SCARCE || err == TIDE_ERR_NO_MEMORY;
}
