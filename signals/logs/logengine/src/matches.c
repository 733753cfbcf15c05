/* Finds the ids of the entries that a log query returns. */
#include "engine_private.h"

#include "job_private.h"

#include "tide/scatter/matches.h"

static enum tide_err take_batch(void *matches, struct tide__worker *worker,
                                const struct tide_logs_batch *batch)
{
    const uint64_t stream_hash = tide_logs_stream_hash(batch->stream);
    struct tide_logql_row row;
    enum tide_err err = tide_logql_runner_begin(worker->runner, batch, 0, batch->count, false);

    while (err == TIDE_OK && (err = tide_logql_runner_next(worker->runner, &row)) == TIDE_OK) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(batch, row.index);

        /* Filters on numbers pass all lines with an error. */
        if (row.error.len > 0)
            return tide_diag_err(&worker->diag, TIDE_ERR_INVALID,
                                 "pipeline error: '%.*s'. End the query with | __error__=\"\" to "
                                 "skip such lines, or with | drop __error__ to select them",
                                 TIDE_SLICE_ARGS(row.error));
        worker->matches++;
        err = tide_matches_add(matches,
                               (struct tide_item_id){batch->key, entry.time_ns,
                                                     tide_logs_entry_hash(&entry, stream_hash)});
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static bool is_done(void *matches, int64_t bound_ns)
{
    (void)bound_ns;
    return tide_matches_overflow(matches);
}

enum tide_err tide__job_matches(struct tide__job *job)
{
    struct tide_matches matches;
    enum tide_err err = tide__scan_compile(job, &job->query.root->u.log, &TIDE_LOGQL_OUTPUT_ALL);

    /* The hash covers what the pipeline drops. */
    job->select.hints.needs_lines = job->select.hints.needs_all_metadata = true;
    tide_matches_init(&matches, job->request->limit, job->limits);
    if (err == TIDE_OK)
        err = tide__scan(job, (struct tide__consumer){take_batch, is_done, &matches, NULL});
    if (err == TIDE_OK)
        err = tide_matches_send(&matches, job->sink);
    tide_matches_deinit(&matches);
    return err;
}

enum tide_err tide_logs_matches(struct tide_logs_engine *engine,
                                const struct tide_logs_params *params,
                                struct tide_query_limits *limits, struct tide_matches *matches,
                                struct tide_diag *diag)
{
    const struct tide__request request = {.kind = TIDE__MATCHES,
                                          .expr = params->expr,
                                          .start_ns = params->start_ns,
                                          .end_ns = params->end_ns,
                                          .limit = matches->limit};
    struct tide__result *result;
    struct tide_logs_result *ended = NULL;
    enum tide_err err = tide__result_begin(engine, params, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__fetch_records(&result->query, &request, tide_matches_sink(matches));
    err = tide__result_end(result, err, &ended);
    tide_logs_result_free(ended);
    return err;
}
