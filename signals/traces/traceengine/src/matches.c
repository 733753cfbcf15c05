/* Finds the ids of the spans that a query matches. */
#include "engine_private.h"

#include "tide/scatter/matches.h"
#include "tide/tracemodel/deletion.h"

struct search {
    const struct tide__traces_job *job;
    struct tide_matches matches;
};

static enum tide_err take_trace(void *context, struct tide__traces_worker *worker,
                                const struct tide_trace *trace)
{
    struct search *search = context;
    const struct tide__traces_job *job = search->job;
    const struct tide_traces_source *source = job->local->source;
    const uint32_t key = source->key(source->context, trace->id);
    enum tide_err err = TIDE_OK;

    if (trace->is_truncated)
        return tide_diag_err(&worker->diag, TIDE_ERR_LIMIT,
                             "a trace is too large to be read whole");
    for (const struct tide_traceql_set *set =
             tide_traceql_evaluate(worker->evaluator, job->query.root);
         set != NULL; set = set->next)
        for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
            const struct tide_span *span = &trace->spans[set->spans[i]];

            if (tide__starts_in(span, &job->select))
                err = tide_matches_add(
                    &search->matches,
                    (struct tide_item_id){key, span->start_ns, tide_span_hash(trace->id, span)});
        }
    return err;
}

static bool is_done(void *context, int64_t bound_ns)
{
    (void)bound_ns;
    return tide_matches_overflow(&((struct search *)context)->matches);
}

enum tide_err tide__traces_job_matches(struct tide__traces_job *job)
{
    struct search search = {.job = job};
    enum tide_err err = tide__traces_job_parse(job);

    if (err != TIDE_OK)
        return err;
    tide_matches_init(&search.matches, job->request->limit, job->shared->limits);
    err = tide__traces_scan(job, (struct tide__traces_consumer){.take = take_trace,
                                                                .is_done = is_done,
                                                                .context = &search,
                                                                .query = job->query.root,
                                                                .columns = TIDE_SPAN_COLUMNS_ALL});
    if (err == TIDE_OK)
        err = tide_matches_send(&search.matches, job->shared->sink);
    tide_matches_deinit(&search.matches);
    return err;
}

enum tide_err tide_traces_matches(struct tide_traces_engine *engine,
                                  const struct tide_traces_params *params,
                                  struct tide_query_limits *limits, struct tide_matches *matches,
                                  struct tide_diag *diag)
{
    struct tide__traces_result *result;
    struct tide_traces_result *ended = NULL;
    enum tide_err err = tide__traces_begin(engine, params, TIDE__MATCHES, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    result->request.limit = matches->limit;
    /* Only the memory of the query limits a trace. */
    result->request.per_trace = (struct tide_trace_limits){UINT32_MAX, UINT32_MAX};
    err = tide__traces_parse(result, result->request.expr, diag);
    if (err == TIDE_OK && result->query.metric_count > 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "this is a metrics query, which selects no spans");
    if (err == TIDE_OK)
        err = tide__traces_fetch(result, tide_matches_sink(matches));
    err = tide__traces_end(result, err, &ended);
    tide_traces_result_free(ended);
    return err;
}
